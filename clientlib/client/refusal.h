/* clientlib/client/refusal.h: a client that the broker has refused for good: revoked or expired credentials, a disabled principal, an
 * unsupported version, another client in its place, a failed TLS check.
 *
 * 1. session.refused_code is set where the refusal is seen. Every blocking call returns it (client_wait).
 * 2. After a refused login the client redials slowly, because each attempt counts against its address at the broker.
 * 3. A changed token file or TLS file lifts the refusal, and the client redials at once. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "wire/base/cause.h"

struct hlk;

struct refusal {
	char *text;                      /* the cause; later failures to connect do not replace it */
	struct kept_cause cause;         /* goes with that text */
	char *plain_text;                /* the same without the URL and the number of attempts */
	uint32_t node;                   /* that has refused it */
	uint32_t pauses;                 /* since the last session */
	bool evicted;                    /* the broker ended the last session because of its credentials */
	int64_t until_ms;                /* a blocking call that starts after this makes a new attempt */
	int64_t look_ms;                 /* when to check the files next; 0: never */
	uint64_t token_stamp, tls_stamp; /* of the files, from before the last attempt read them */
};

void refusal_attempt(struct hlk *c);              /* an attempt to connect starts, and no other is open */
void refusal_down(struct hlk *c, bool was_ready); /* it has failed, or the session has; may postpone dial.due_ms */
void refusal_timers(struct hlk *c);
void refusal_review(struct hlk *c);               /* a blocking call starts: lifts a refusal that may be out of date */
/* Why the last login was refused, or "". It does not name the broker, so the gateway can show it to a caller without a login. */
const char *refusal_plain_text(const struct hlk *c);
