/* broker/work/detached.h: reports about leases that no session holds (protocol, 7.14). In the flow: REPORT -> DETACHED -> propose -> log
 * ... applied -> REPLY.
 *
 * 1. Each frame gets one REPLY, when all that it has changed is durable. Renewing a lease changes nothing in the log.
 * 2. A wrong secret, principal or namespace gets the same answer as a lease that has ended.
 * 3. Back pressure ends no lease. A renewal needs no room in the log. A report that has to wait renews its lease, and pauses its
 *    connection only for a moment, because the renewals of other workers come behind it. Then it gets AGAIN. */
#pragma once

#include "broker/session/session.h"
#include "wire/msg/detached.h"

static inline bool report_is_detached(const struct msg_report *m)
{
	return m->items[0].verb == REPORT_START && m->items[0].flags & REPORT_FLAG_DETACHED;
}

enum err detached_report(const struct request *r);
void detached_lease_applied(struct shard *s, uint64_t addr); /* of each REC_LEASE */
bool detached_reply_is_due(const struct session *session);   /* one of its frames waits for a REC_LEASE */

/* The registrations that serve the queue, and the HTTP workers that have none at the moment, for people and metrics. The worker of a
 * detached lease may be unknown, so such a lease makes it at least 1. */
uint32_t workers_serving(struct shard *s, uint32_t queue);

/* The holder of the task's detached lease, if it has this secret and the session may report on it. Otherwise NULL. */
const struct holder *detached_holder(const struct session *session, uint64_t task, uint64_t secret);
