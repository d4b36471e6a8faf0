/* tools/cmd/login/provider.h: requests to an OpenID Connect provider. libcurl is loaded at the first one, not at startup.
 *
 * 1. Only https:// URLs are requested, and http:// to this machine. Redirects are not followed.
 * 2. `why` holds printable ASCII only, because most of it comes from the provider. It never quotes the client secret. */
#pragma once

#include "tools/cmd/cli.h"

enum { WHY_BYTES = 400 };

struct provider_answer {
	json_t *body;        /* of a success; the caller's. Otherwise NULL */
	long status;         /* of HTTP; 0 or less if no answer came */
	bool passing;        /* the provider is unreachable or overloaded: a later request may work */
	char error[64];      /* the OAuth error code, such as slow_down, or "" */
	char why[WHY_BYTES];
};

bool provider_built(void); /* false in a build without libcurl, where every request fails */
/* Replaces each byte that is not printable ASCII with '?'. Returns `text`. */
char *make_printable(char *text);

/* Appends the members of `form` as NAME=VALUE&..., and a zero byte. */
void provider_encode_form(json_t *form, struct buf *out);
/* The value of the parameter `scope`, for scopes with commas between them. */
json_t *provider_scope(const char *scopes);
/* Does the list `name` of a discovery document contain that value? */
bool provider_lists(const json_t *document, const char *name, const char *value);
/* If `result` is an OAuth error, sets `error` and `why` and returns true. */
bool provider_take_error(const json_t *result, struct provider_answer *a);

/* `ca` is a file, or "" for the system's CAs. */
struct provider_answer provider_get(const char *url, const char *ca);

struct provider_client {
	const char *id, *ca;
	const char *secret; /* "": it has none */
	bool uses_basic;    /* the secret goes by HTTP Basic, and not in the form */
};

/* The first value of `uses_basic`, by the discovery document. */
bool provider_prefers_basic(const json_t *document);
/* POSTs the members of `form`, which it takes. A provider can tie a client to one method for its secret, and the discovery document does
 * not show which. So if it refuses the client, this tries the other method, and leaves the one that works in `uses_basic`. */
struct provider_answer provider_post_as(struct provider_client *client, const char *url, json_t *form);
/* The same, to an endpoint that `login` names, and with its client. */
struct provider_answer provider_post(json_t *login, const char *endpoint, json_t *form);
