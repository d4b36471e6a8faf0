/* clientlib/client/environment.c: see environment.h. In the flow: hlk_open without a URL, or the command -> ENVIRONMENT. */
#include "environment.h"

#include "client.h"

#define OPTION(name) offsetof(struct hlk_options, name)

static const struct variable {
	const char *name;
	size_t offset;
} variables[] = {
	{ "HILLOCK_URL", OPTION(url) },
	{ "HILLOCK_VNET", OPTION(vnet) },
	{ "HILLOCK_PRINCIPAL", OPTION(principal) },
	{ "HILLOCK_TOKEN_FILE", OPTION(token_file) },
	{ "HILLOCK_TOKEN", OPTION(token) },
	{ "HILLOCK_TLS_CA", OPTION(tls_ca) },
	{ "HILLOCK_TLS_CERT", OPTION(tls_cert) },
	{ "HILLOCK_TLS_KEY", OPTION(tls_key) },
	{ "HILLOCK_TLS_CRL", OPTION(tls_crl) },
	{ "HILLOCK_TLS_SERVER_NAME", OPTION(tls_server_name) },
};
static const char ocsp_variable[] = "HILLOCK_TLS_OCSP_REQUIRED";

static const char *option_of(const struct hlk_options *o, const struct variable *v)
{
	const char *value;
	memcpy(&value, (const char *)o + v->offset, sizeof value);
	return value;
}

const char *environment_value(const char *name)
{
	const char *value = secure_getenv(name);
	return value && value[0] ? value : NULL;
}

void environment_fill(struct hlk_options *o)
{
	/* A client with `peer` speaks for a remote user, who must not get the token or the principal of this process. */
	const bool keeps_token = o->token || o->token_file || o->peer;
	for (const struct variable *v = variables; v < variables + COUNT_OF(variables); v++) {
		bool is_token = v->offset == OPTION(token);
		if (option_of(o, v) || (keeps_token && (is_token || v->offset == OPTION(token_file))))
			continue;
		if (o->peer && v->offset == OPTION(principal))
			continue;
		/* An empty token is kept, so that a refused login can name that as its cause. */
		const char *value = is_token ? secure_getenv(v->name) : environment_value(v->name);
		memcpy((char *)o + v->offset, &value, sizeof value);
	}
	o->tls_ocsp_required = o->tls_ocsp_required || environment_value(ocsp_variable);
}

bool environment_download_max(struct hlk_options *o, struct hlk_error *error)
{
	enum { DIGITS_MAX = 18 }; /* they fit an int64_t */
	const char *text = o->download_max == 0 ? environment_value("HILLOCK_DOWNLOAD_MAX") : NULL;
	if (!text)
		return true;

	const size_t digits = strspn(text, "0123456789");
	if (text[digits] != 0 || digits > DIGITS_MAX) {
		error_fill(error, HLK_INVALID_INPUT, "invalid HILLOCK_DOWNLOAD_MAX \"%.40s\": expected a number of bytes, or 0 for no downloads", text);
		return false;
	}

	const int64_t bytes = strtoll(text, NULL, 10);
	o->download_max = bytes > 0 ? bytes : HLK_NO_DOWNLOADS;
	return true;
}

void environment_explain(const struct hlk_options *given, const struct hlk_options *filled, struct hlk_error *error)
{
	const char *separator = "; the environment sets ";
	for (size_t i = 0; error && i <= COUNT_OF(variables); i++) {
		const struct variable *v = i < COUNT_OF(variables) ? &variables[i] : NULL;
		if (v ? option_of(given, v) == option_of(filled, v) : given->tls_ocsp_required == filled->tls_ocsp_required)
			continue;
		size_t len = strlen(error->text);
		(void)snprintf(error->text + len, sizeof error->text - len, "%s%s", separator, v ? v->name : ocsp_variable);
		separator = ", ";
	}
}
