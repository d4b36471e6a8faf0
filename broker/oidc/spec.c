/* broker/oidc/spec.c: see spec.h. */
#include "spec.h"

#include <stdio.h>

#include "wire/base/units.h"

enum { REFRESH_MS = 30000, REFRESH_MIN_MS = 100, REFRESH_MAX_MS = 3600000 };
#define SPACE " \t\r\n"

bool oidc_url_is_safe(const char *url)
{
	static const char *const local[] = { "http://127.0.0.1", "http://localhost", "http://[::1]" };
	for (size_t i = 0; i < COUNT_OF(local); i++) {
		if (strncmp(url, local[i], strlen(local[i])) != 0)
			continue;
		const char *rest = url + strlen(local[i]);
		rest += *rest == ':' ? 1 + strspn(rest + 1, "0123456789") : 0;
		return *rest == '\0' || *rest == '/';
	}
	return strncmp(url, "https://", 8) == 0 && url[8] != '\0';
}

static const char *read_option(struct provider_spec *p, const char *name, const char *value)
{
	const struct { const char *name, **value; } texts[] = {
		{ "issuer", &p->issuer }, { "audience", &p->audience }, { "keys", &p->keys }, { "ca", &p->ca }, { "token_file", &p->token_file } };
	char why[UNITS_WHY];
	for (size_t i = 0; i < COUNT_OF(texts); i++) {
		if (strcmp(name, texts[i].name) != 0)
			continue;
		if (*texts[i].value)
			return "an option is given twice";
		*texts[i].value = value;
		return NULL;
	}
	if (strcmp(name, "refresh") != 0)
		return "the options are issuer, audience, keys, ca, token_file and refresh";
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
	if (!p->issuer || !p->audience)
		return "issuer and audience are required";
	for (const struct provider_spec *other = spec->at; other < p; other++)
		if (strcmp(other->name, name) == 0 || (strcmp(other->issuer, p->issuer) == 0 && strcmp(other->audience, p->audience) == 0))
			return "an earlier provider has the same name, or the same issuer and audience";
	if (!(p->keys && p->keys[0] == '/') && !oidc_url_is_safe(p->keys ? p->keys : p->issuer))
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
			fault = "this hillockd was built without libjose or libcurl";
		if (fault) {
			(void)snprintf(why, 256, "provider \"%.40s\": %s", name, fault);
			return ERR_INVALID_INPUT;
		}
	}
	return ERR_OK;
}
