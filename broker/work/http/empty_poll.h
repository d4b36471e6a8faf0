/* broker/work/http/empty_poll.h: answers a gateway's question whether a task is still coming for its credit (protocol, 7.15).
 *
 *   CREDIT with a correlation -> the turn's deliveries -> nothing is under way for the session -> REPLY
 *
 * 1. A REPLY with OK follows every DELIVER that the credit leads to. A gateway that has got no task by then knows that there is none.
 * 2. A busy queue keeps a question waiting only while it may have a task for that session. After a limited time, the answer is AGAIN.
 * 3. Tenants share the room for questions as in portion.h. */
#pragma once

#include "broker/session/session.h"

enum { EMPTY_POLL_LOOK_MS = 50 }; /* while a question waits, there is a turn at least this often */

enum err empty_poll_ask(const struct request *r);
void empty_polls_answer(struct shard *s); /* after the deliveries of a turn, if any question waits */
void empty_polls_free(struct shard *s);
