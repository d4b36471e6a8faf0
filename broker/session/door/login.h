/* broker/session/door/login.h: gives a session its credentials: with HELLO, and later with SessionRenew. See docs/protocol.md, 15.1.
 *
 *   HELLO -> session_hello -> LOGIN -> access_login;   REQUEST SessionRenew -> admin_access -> LOGIN -> access_login */
#pragma once

#include "broker/session/session.h"

struct login {
	struct who who;
	struct span vnet;
	struct login_report report;
};

/* ERR_PERMISSION says nothing about a token that may be a guess. ERR_AGAIN: the HELLO waits for an identity provider.
 * `resumed` is the session that the HELLO names, or NULL. `is_repeated`: this HELLO has passed before, and the audit log has that. */
enum err login_hello(struct conn *c, const struct msg_hello *m, const struct session *resumed, bool is_repeated, struct login *out,
		     struct kept_cause *cause, char text[256])
	MUST_CHECK;
/* The session goes on with these credentials. Call permit_begin next. */
void login_take(struct session *session, const struct login *login);
/* Replaces the session's credentials with a token of the same principal. After a refusal the session is as it was. */
enum err login_renew_session(struct session *session, struct span token, struct kept_cause *cause, char text[256]) MUST_CHECK;
/* For how long the session's credentials are still valid: at least 1, or 0 if they have no end. */
uint64_t login_left_ms(const struct session *session);
