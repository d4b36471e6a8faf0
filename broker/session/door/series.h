/* broker/session/door/series.h: recognizes the other attempts of a client whose attempts to connect overlap (protocol, 3.8).
 *
 * 1. A series is over when its client uses a connection. A HELLO of that series or an earlier one is then late, also if the session has
 *    ended since.
 * 2. The attempts of a series that show the same wrong credentials are one failed login, unless they are more than a client makes.
 * 3. The memory is a fixed table of hashes, in which a new entry can replace an old one. A HELLO whose entry was replaced is treated
 *    like one without a series. Sessions with an identity have their own part, so that short commands cannot replace their entries. */
#pragma once

#include "broker/session/session.h"

bool series_is_late(struct shard *s, const struct msg_hello *m);
/* The session's client has sent a frame that it sends only on the connection that it keeps. */
void series_end(struct session *session);
/* Records that the HELLO's credentials were refused. Returns true if that has happened to its series before. */
bool series_repeats_failure(struct shard *s, const struct msg_hello *m);
