/* broker/settings/aws_endpoint.h: the endpoints that the environment names for S3 and STS, by the rules of the AWS SDKs. */
#pragma once

#include <strings.h>

#include "config_override.h"

struct aws_endpoint { const char *variable, *url; }; /* both NULL: there is none */

/* NULL if it is unset or empty. */
static inline const char *aws_variable(const struct config *c, const char *name)
{
	const char *value = config_getenv(c, span_str(name));
	return value && value[0] ? value : NULL;
}

static inline bool aws_ignores_endpoints(const struct config *c)
{
	const char *ignore = aws_variable(c, "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS");
	return ignore && strcasecmp(ignore, "true") == 0;
}

/* The variable for S3 goes before the one for all services. */
static inline struct aws_endpoint aws_endpoint_find(const struct config *c)
{
	const char *const variables[] = { "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL" };
	for (size_t i = 0; i < COUNT_OF(variables) && !aws_ignores_endpoints(c); i++)
		if (aws_variable(c, variables[i]))
			return (struct aws_endpoint){ variables[i], aws_variable(c, variables[i]) };
	return (struct aws_endpoint){ NULL, NULL };
}

/* The SDKs send the web identity token to AWS_ENDPOINT_URL. We send it to AWS, because released setups rely on that.
 * Returns the warning for an environment in which the two differ, or NULL. */
static inline const char *aws_sts_warning(const struct config *c)
{
	const bool has_fixed_keys = c->blob_s3_credentials[0] || aws_variable(c, "AWS_ACCESS_KEY_ID") || aws_variable(c, "AWS_SECRET_ACCESS_KEY");
	const bool uses_sts = !has_fixed_keys && aws_variable(c, "AWS_WEB_IDENTITY_TOKEN_FILE");
	const bool sdks_differ = aws_variable(c, "AWS_ENDPOINT_URL") && !aws_variable(c, "AWS_ENDPOINT_URL_STS") && !aws_ignores_endpoints(c);
	if (!uses_sts || !sdks_differ)
		return NULL;
	return "AWS_ENDPOINT_URL is ignored for STS, so the web identity token goes to AWS; set AWS_ENDPOINT_URL_STS to choose the service";
}
