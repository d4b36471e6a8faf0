/* broker/admin/admin_flow.h: the verbs and texts of flow control. */
#pragma once

#include "admin.h"
#include "broker/tasks/flow/flow.h"

/* VERB_QUEUE_LIMIT sets or removes an exception for flow keys. VERB_QUEUE_LIMITS lists the exceptions and the busiest keys. */
enum err admin_queue_limit(struct conn *c, const struct msg_request *m, uint32_t correlation);
enum err admin_queue_pause_key(struct conn *c, const struct msg_request *m, uint32_t correlation) MUST_CHECK;
enum err admin_queue_limits(struct conn *c, const struct msg_request *m, uint32_t correlation);

/* A sentence for `task why` that names the limit and gives its numbers. */
enum { FLOW_HOLD_TEXT = 512 };
void flow_hold_text(const struct flow_hold *hold, uint64_t now_ms, char out[FLOW_HOLD_TEXT]);
