/* tools/cmd/login/loopback.h: the small HTTP server to which the provider redirects the browser (RFC 8252, section 7.3).
 *
 * 1. It listens only on a loopback address, and only during one login.
 * 2. Any program or page on this machine can reach it. So a request without the expected `state` neither ends nor delays the wait.
 * 3. No page contains anything from a request. */
#pragma once

#include "provider.h"

#define LOOPBACK_DEFAULT_URI "http://127.0.0.1/callback"

enum { LOOPBACK_URI_BYTES = 256, LOOPBACK_CONNECTIONS = 16 };

struct loopback {
	char uri[LOOPBACK_URI_BYTES + sizeof ":65535"]; /* the redirect URI, with its port */
	const char *path;                               /* in `uri`, or "/" */
	int listener;
	struct loopback_connection {
		int fd; /* -1: unused */
		struct buf request;
	} connections[LOOPBACK_CONNECTIONS];
	uint32_t accepted;
	int browser; /* the connection that loopback_wait has left unanswered, or -1 */
};

/* True for http://HOST[:PORT][/PATH], where HOST is 127.0.0.1, [::1] or localhost. */
bool loopback_uri_is_valid(const char *uri);
/* The URI must be valid. If it has no port, the system chooses one. Call loopback_close also after a failure. */
bool loopback_open(struct loopback *l, const char *uri, char why[WHY_BYTES]);
void loopback_close(struct loopback *l);

/* Returns the query parameters of the first request with this `state`, or NULL once clock_ms has reached `end_ms`. The browser then waits
 * for one of the two answers below. */
json_t *loopback_wait(struct loopback *l, const char *state, uint64_t end_ms);
void loopback_show(struct loopback *l, const char *text);
void loopback_redirect(struct loopback *l, const char *url);
