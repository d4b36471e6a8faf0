/* broker/admin/admin_permit.h: what a verb of REQUEST needs. In the flow: frame -> ROUTE -> admin -> PERMIT -> its handler. */
#pragma once

#include "broker/session/permit.h"
#include "broker/work/http/workers.h"

/* Judges what can be judged before the handler runs, and puts the name under which a queue or schedule is kept in place of the one that
 * was said; `room` outlives the request. ERR_OK; ERR_PERMISSION or ERR_INVALID_INPUT with text. What the handler judges itself: single
 * tasks, and what a list leaves out. ERR_EXISTS: the request is allowed only because it changes nothing, so skip the handler. */
enum err admin_permit(const struct session *session, struct msg_request *m, struct vnet_name *room, char text[256]) MUST_CHECK;
/* Does this name or number select `worker`, in the caller's vnet? A session that polls is selected only as a part of its HTTP worker. */
bool worker_is_selected(const struct session *caller, const struct session *worker, struct span name);
bool http_worker_is_selected(const struct session *caller, const struct http_worker *worker, struct span name);
/* A worker is judged by its name, its identity and all that it serves. `control` also needs the tasks that it holds. Silent. */
bool permit_worker(const struct session *session, enum access_verb verb, const struct session *worker);
bool permit_http_worker(const struct session *session, enum access_verb verb, const struct http_worker *worker);
/* True where the table has a row for the verb: for the test that holds it to the list of verbs. */
bool admin_permit_knows(uint32_t verb);
