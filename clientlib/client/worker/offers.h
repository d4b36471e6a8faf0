/* clientlib/client/worker/offers.h: tasks that wait while the worker's thread is busy with something else. Private; see ADR 121.
 *
 * 1. A registration whose handler has had no turn for OFFER_AFTER_MS offers its oldest waiting task. The broker moves it to an idle worker,
 *    or declines. A declined offer changes nothing, and is repeated.
 * 2. A task does not start while its offer is open. If the connection ends then, the task is dropped, because another worker may have it.
 * 3. A task that waits behind its own handler is a prefetch that the program has chosen. It stays, like those of pools and batches. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct hlk;
struct hlk_task;
struct reported_item;

/* These two apply while the owner is in a callback. */
int64_t offers_due_ms(const struct hlk *c);
void offers_run(struct hlk *c);

/* Offers a task at once, unless that was declined before. Returns true while an answer is outstanding. */
bool offer_now(struct hlk_task *task);

bool offer_answered(struct hlk *c, const struct reported_item *item); /* false: it answers an ordinary Release */
bool offer_refused(struct hlk *c, uint32_t correlation);              /* false: that frame was no offer */
void offers_down(struct hlk *c);
