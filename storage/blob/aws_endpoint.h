/* storage/blob/aws_endpoint.h: the endpoint that the environment names for a service of AWS, by the rules of the AWS SDKs. */
#pragma once

#include <strings.h>

#include "wire/base/base.h"

#define AWS_S3_VARIABLE "AWS_ENDPOINT_URL_S3"

struct aws_endpoint { const char *variable, *url; }; /* both NULL: there is none */

/* `lookup` is getenv, or a replacement. The service's own variable goes before the one for all services. An empty one does not count. */
static inline struct aws_endpoint aws_endpoint_find(char *(*lookup)(const char *name), const char *own_variable)
{
	const char *const variables[] = { own_variable, "AWS_ENDPOINT_URL" };
	const char *ignore = lookup("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS");
	const bool are_ignored = ignore && strcasecmp(ignore, "true") == 0;

	for (size_t i = 0; i < COUNT_OF(variables) && !are_ignored; i++) {
		const char *url = lookup(variables[i]);
		if (url && url[0])
			return (struct aws_endpoint){ variables[i], url };
	}
	return (struct aws_endpoint){ NULL, NULL };
}
