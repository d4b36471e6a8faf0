/* tools/cmd/login/provider.h: requests to an OpenID Connect provider. libcurl is loaded at the first one, not at startup.
 *
 * 1. Only https:// URLs are requested, and http:// to this machine. Redirects are not followed.
 * 2. `why` holds printable ASCII only, because most of it comes from the provider. */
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
bool provider_url_is_safe(const char *url);
/* POSTs the members of `form`, which it takes. With NULL it is a GET. `ca` is a file, or "" for the system's CAs. */
struct provider_answer provider_ask(const char *url, const char *ca, json_t *form);
/* The same, to an endpoint that `login` names, and with the client's id and secret. */
struct provider_answer provider_post(const json_t *login, const char *endpoint, json_t *form);
