/* clientlib/client/session_renewal.h: gives an open session the next token of its token file (docs/protocol.md 15.1, SessionRenew).
 * renew.c reads that file, and renews access tokens. Private; included by client.h.
 *
 * 1. It runs on the session's timers, so it works wherever heartbeats do.
 * 2. It never waits for a reply: a client that has paused reading still sends each new token.
 * 3. A refusal changes nothing. The broker ends the session when the old token ends. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct hlk;
struct msg_reply;

/* Tokens are known by their hlk.token_file_hash. */
struct session_renewal {
	int64_t look_ms;         /* when to read the file next; 0: never */
	int64_t sent_ms;         /* of the last request */
	int64_t retry_ms;        /* a refused token is not sent again before this */
	uint32_t correlation;    /* of the last request; 0: it has been answered */
	uint32_t sent_count;     /* how often sent_token has been sent */
	uint64_t session_token;  /* the one that the broker has accepted */
	uint64_t sent_token, warned_token;
};

void session_renewal_welcome(struct hlk *c);
void session_renewal_timers(struct hlk *c);
bool session_renewal_reply(struct hlk *c, uint32_t correlation, const struct msg_reply *m); /* true: it was ours */
/* True if the file has had a newer token than the one of the session. */
bool session_renewal_is_pending(const struct hlk *c);
