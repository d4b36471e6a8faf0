/* broker/guests/guest_blobs.h: which blobs of a vnet a guest has: those that it has uploaded, that its tasks hold, and that answers have
 * named to it. Every other one is as one that is not there. */
#pragma once

#include "broker/session/session.h"

struct blob;
/* For any session: a member has them all. */
bool guest_has_blob(const struct session *session, const struct blob *b);
void guest_gets_blob(const struct session *session, const struct blob *b);
/* `refs`: payloads of the kind blob, one after the other. */
bool guest_may_name(const struct session *session, struct span refs, char text[256]);
void guest_gets_named(const struct session *session, struct span ref);
static inline void guest_is_told(const struct session *session, uint8_t kind, struct span bytes)
{
	if (kind == PAYLOAD_BLOB && session->who.guest)
		guest_gets_named(session, bytes);
}
