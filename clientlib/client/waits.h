/* clientlib/client/waits.h: blocking calls in the handlers of hlk_worker_run and hlk_worker_run_pool. Private; see ADR 96.
 *
 * 1. The owner takes steps under its handler while it waits. A pool thread sleeps until another thread has taken one.
 * 2. Results and answers wait for the running handler to return (handlers.h), so those that a handler waits for are picked out early.
 *    The frame is then run a second time for the others.
 * 3. The callback that ends such a wait is direct: it runs at once, on any thread, and keeps the lock. So it cannot meet a waiter that
 *    has just given up. */
#pragma once

#include "wire/base/span.h"
#include "wire/msg/msg.h"

struct hlk;
struct transit_timer;

/* What a blocking call lends to the program until the next one of its kind. */
enum lent_kind { LENT_RESULT, LENT_ANSWER, LENT_BLOB, LENT_PUBLISHED, LENT_KINDS };
struct lent {
	struct buf bytes;
	struct kept_cause *cause; /* see cause_hold */
	struct blob_origin *origin; /* of the blob that `bytes` start with; NULL: they were not downloaded */
};

struct lent *lent_of(struct hlk *c, enum lent_kind kind); /* that of the calling thread */
void lent_free(struct lent all[LENT_KINDS]);

/* client_may_block for the calls that also work in a handler. */
int client_may_wait(struct hlk *c);
int wait_refused(struct hlk *c); /* sets the error of a blocking call in a callback that cannot make it */
int wait_in_handler(struct hlk *c, int64_t deadline_ms); /* client_wait there */
int wait_for_probe(struct hlk *c, struct transit_timer *timer); /* until probe_passed */

/* Gives waiting handlers what the frame has for them. True: it has nothing else. */
bool waits_take(struct hlk *c, const struct frame *frame, struct span bytes);

/* HLK_WRONG_STATE if only the thread that is about to wait could run that task, or answer that service. */
int wait_check_task(struct hlk *c, uint64_t id);
int wait_check_service(struct hlk *c, const char *service);
