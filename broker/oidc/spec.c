/* broker/oidc/spec.c: see spec.h. */
#include "spec.h"

#include <stdio.h>

#include "wire/base/local_address.h"
#include "wire/base/units.h"

enum { REFRESH_MS = 30000, REFRESH_MIN_MS = 100, REFRESH_MAX_MS = 3600000 };
#define SPACE " \t\r\n"

static bool has_audience(const struct provider_spec *p, const char *audience)
{
	for (uint32_t i = 0; i < p->audience_count; i++)
		if (strcmp(p->audiences[i], audience) == 0)
			return true;
	return false;
}

/* Could one token belong to both? */
static bool overlap(const struct provider_spec *a, const struct provider_spec *b)
{
	for (uint32_t i = 0; i < a->audience_count; i++)
		if (has_audience(b, a->audiences[i]))
			return strcmp(a->issuer, b->issuer) == 0;
	return false;
}

static const char *read_option(struct provider_spec *p, const char *name, const char *value)
{
	const struct { const char *name, **value; } texts[] = {
		{ "issuer", &p->issuer }, { "keys", &p->keys }, { "ca", &p->ca }, { "token_file", &p->token_file } };
	char why[UNITS_WHY];
	for (size_t i = 0; i < COUNT_OF(texts); i++) {
		if (strcmp(name, texts[i].name) != 0)
			continue;
		if (*texts[i].value)
			return "an option is given twice";
		*texts[i].value = value;
		return NULL;
	}

	if (strcmp(name, "audience") == 0) {
		if (p->audience_count == OIDC_AUDIENCES_MAX)
			return "a provider can have at most 8 audiences";
		p->audiences[p->audience_count++] = value;
		return NULL;
	}
	if (strcmp(name, "trust_email") == 0) {
		p->trusts_email = strcmp(value, "yes") == 0;
		return p->trusts_email || strcmp(value, "no") == 0 ? NULL : "trust_email must be yes or no";
	}

	if (strcmp(name, "refresh") != 0)
		return "the options are issuer, audience, keys, ca, token_file, refresh and trust_email";
	bool good = units_parse(UNIT_MS, value, &p->refresh_ms, why) && p->refresh_ms >= REFRESH_MIN_MS && p->refresh_ms <= REFRESH_MAX_MS;
	return good ? NULL : "refresh must be a duration from 100ms to 1h";
}

/* Returns what is wrong, or NULL. */
static const char *read_provider(struct oidc_spec *spec, const char *name, char **words)
{
	if (spec->count == OIDC_PROVIDERS_MAX)
		return "there can be at most 8 providers";
	if (strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789-_") != strlen(name) || strlen(name) > 32)
		return "a provider begins with its name: up to 32 lowercase letters, digits, - and _";
	struct provider_spec *p = &spec->at[spec->count++];
	*p = (struct provider_spec){ .name = name, .refresh_ms = REFRESH_MS };
	for (char *word; (word = strtok_r(NULL, SPACE, words)) != NULL;) {
		char *equals = strchr(word, '=');
		if (!equals || !equals[1])
			return "write each option as NAME=VALUE, and separate providers with ;";
		*equals = '\0';
		const char *fault = read_option(p, word, equals + 1);
		if (fault)
			return fault;
	}
	if (!p->issuer || p->audience_count == 0)
		return "issuer and audience are required";
	if (strstr(p->issuer, "{tenantid}"))
		return "replace {tenantid} in the issuer with the id of your tenant";
	for (const struct provider_spec *other = spec->at; other < p; other++)
		if (strcmp(other->name, name) == 0 || overlap(other, p))
			return "an earlier provider has the same name, or the same issuer and audience";
	if (!(p->keys && p->keys[0] == '/') && !url_is_https_or_loopback(p->keys ? p->keys : p->issuer))
		return p->keys ? "keys must be an https:// URL or an absolute path" : "issuer must be an https:// URL, unless you give keys";
	return p->token_file && !p->keys ? "token_file needs keys, so that the token goes only to that URL" : NULL;
}

enum err oidc_spec_read(const char *setting, struct oidc_spec *out, char why[256])
{
	char *providers, *words;
	out->count = 0;
	if ((size_t)snprintf(out->text, sizeof out->text, "%s", setting) >= sizeof out->text) {
		(void)snprintf(why, 256, "it is longer than %d bytes", OIDC_SPEC_BYTES - 1);
		return ERR_INVALID_INPUT;
	}
	for (char *one = strtok_r(out->text, ";", &providers); one; one = strtok_r(NULL, ";", &providers)) {
		const char *name = strtok_r(one, SPACE, &words), *fault = name ? read_provider(out, name, &words) : NULL;
		if (name && !fault && !oidc_built())
			fault = "this hillockd was built without single sign-on";
		if (fault) {
			(void)snprintf(why, 256, "provider \"%.40s\": %s", name, fault);
			return ERR_INVALID_INPUT;
		}
	}
	return ERR_OK;
}
