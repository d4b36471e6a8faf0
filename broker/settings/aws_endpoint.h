/* broker/settings/aws_endpoint.h: the endpoint that the environment names for S3, by the rules of the AWS SDKs. */
#pragma once

#include <strings.h>

#include "config_override.h"

struct aws_endpoint { const char *variable, *url; }; /* both NULL: there is none */

/* The variable for S3 goes before the one for all services. An empty one does not count. */
static inline struct aws_endpoint aws_endpoint_find(const struct config *c)
{
	const char *const variables[] = { "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL" };
	const char *ignore = config_getenv(c, span_str("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"));
	const bool are_ignored = ignore && strcasecmp(ignore, "true") == 0;

	for (size_t i = 0; i < COUNT_OF(variables) && !are_ignored; i++) {
		const char *url = config_getenv(c, span_str(variables[i]));
		if (url && url[0])
			return (struct aws_endpoint){ variables[i], url };
	}
	return (struct aws_endpoint){ NULL, NULL };
}
