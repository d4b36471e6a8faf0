/* broker/session/door/spare.h: the sessions of HTTP workers that end when their tenant needs the room (protocol, 7.16).
 *
 * 1. A session between polls is spare. So in effect only open polls count against a limit on sessions.
 * 2. A session with FEATURE_LEASES_ONLY is spare unless it is busy. It has an allowance of its own (quota.h), and can start no new work.
 * 3. No limit is ever exceeded: one session ends for each that is admitted in this way. */
#pragma once

#include "broker/session/session.h"

/* The session may be ended whenever it is not busy. The one that was offered longest ago goes first. */
void spare_offer(struct session *session);
struct session *spare_find(struct shard *s, const struct tenant *tenant, enum spare_kind kind); /* NULL: there is none */
void spare_end(struct session *session);

/* May a session with FEATURE_LEASES_ONLY not send this kind of frame? */
bool spare_refuses(uint16_t frame_kind);
