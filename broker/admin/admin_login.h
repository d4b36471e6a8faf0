/* broker/admin/admin_login.h: stored logins. A gateway keeps a browser's login here, so that all gateways agree on it.
 *
 *   REQUEST AccessToken or CertificateToken with a `text` -> admin_access -> admin_login -> (propose ->) REPLY
 *
 * 1. A login is a token record that names what it was made from (state/access.h), and is valid only as long as that is.
 * 2. It expires unless it is renewed. A renewal changes the record only if it still exists, so it cannot undo a logout.
 * 3. The cookie of a certificate's login is no token. Only an administrator who names that certificate can exchange it for one. */
#pragma once

#include "broker/session/session.h"

/* A login lasts LOGIN_IDLE_MS after its last renewal, and up to LOGIN_SLACK_MS more: the log gets one record in that time at most. */
enum { LOGIN_IDLE_MS = 30 * 60000, LOGIN_SLACK_MS = 5 * 60000, LOGINS_MAX = 4096, PRINCIPAL_LOGINS_MAX = 256 };

enum { PROVIDER_LOGIN_MS = 60 * 60000 }; /* after this time at the latest, a user's identity provider is asked again */

struct login_request {
	struct conn *c;
	uint32_t correlation;
	struct span operation;   /* "login", "resume", "renew" or "logout" */
	struct span certificate; /* of CertificateToken; else empty */
	struct span cookie;      /* the login to resume, end or replace; may be empty */
	struct who who;          /* the caller, or the principal of the certificate; final_ms is when a new login ends at the latest */
};

/* Answers the request. Returns false, without an answer, for any other operation or if a new login cannot be stored. The caller then gets
 * a plain access token. */
bool admin_login(const struct login_request *q);
