/* broker/oidc/mismatch.c: see mismatch.h. */
#include "mismatch.h"

#include <stdio.h>

#include "jwt.h"

#define ELLIPSIS "..."

enum { LIST_BYTES = 80 }; /* enough for a client id of Google */

/* Appends to the text in `out`, which has `room` bytes. A text that is cut ends with ELLIPSIS. */
static void append(char *out, size_t room, const char *text)
{
	size_t size = strlen(out);
	for (; *text && size + 1 < room; text++)
		out[size++] = (char)(*text < ' ' || *text > '~' ? '?' : *text);

	out[size] = '\0';
	if (*text)
		memcpy(out + room - sizeof ELLIPSIS, ELLIPSIS, sizeof ELLIPSIS);
}

static void add_to_list(char *list, size_t room, const char *value)
{
	if (!value)
		return;

	append(list, room, list[0] ? ", \"" : "\"");
	append(list, room, value);
	append(list, room, "\"");
}

static void list_values(const json_t *claim, char list[LIST_BYTES])
{
	add_to_list(list, LIST_BYTES, json_string_value(claim));
	for (size_t i = 0; i < json_array_size(claim); i++)
		add_to_list(list, LIST_BYTES, json_string_value(json_array_get(claim, i)));
}

void mismatch_of_issuer(const json_t *claims, char out[MISMATCH_BYTES])
{
	(void)snprintf(out, MISMATCH_BYTES, "the setting oidc does not name the JWT's issuer \"");
	append(out, MISMATCH_BYTES, jwt_text(claims, "iss"));
	append(out, MISMATCH_BYTES, "\"");
}

void mismatch_of_audience(const json_t *claims, const struct oidc_spec *spec, const char *issuer, char out[MISMATCH_BYTES])
{
	char given[LIST_BYTES] = "";
	list_values(json_object_get(claims, "aud"), given);

	char wanted[MISMATCH_BYTES] = "";
	for (const struct provider_spec *p = spec->at; p < spec->at + spec->count; p++)
		for (uint32_t i = 0; i < p->audience_count && strcmp(p->issuer, issuer) == 0; i++)
			add_to_list(wanted, sizeof wanted, p->audiences[i]);

	(void)snprintf(out, MISMATCH_BYTES, "the JWT %s%s; the setting oidc has ",
		       given[0] ? "is meant for another audience, " : "has no audience", given);
	append(out, MISMATCH_BYTES, wanted);
}

void mismatch_of_userinfo(const json_t *claims, bool is_issuer, char out[MISMATCH_BYTES])
{
	char given[LIST_BYTES] = "";
	list_values(json_object_get(claims, is_issuer ? "iss" : "aud"), given);
	(void)snprintf(out, MISMATCH_BYTES, "answers with a JWT %s, %s", is_issuer ? "of another issuer" : "for another audience", given);
}
