/* clientlib/client/worker/offers.h: tasks that wait while the worker's thread is busy with something else. Private; see ADR 120.
 *
 * 1. A registration whose handler has had no turn for OFFER_AFTER_MS asks whether a worker is idle for its oldest waiting task. The
 *    question gives nothing up, and is repeated. Only after a yes is the task offered. The broker moves it, or declines. A task with a
 *    large payload waits longer.
 * 2. While its offer is open, another worker may have the task with the same token. So it does not start, and its reports are deferred
 *    until the offer is declined. If the connection ends first, the task is dropped with them.
 * 3. A task that waits behind its own handler is a prefetch that the program has chosen. It stays, like those of pools and batches. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "wire/base/span.h"

struct hlk;
struct hlk_task;
struct report_item;
struct reported_item;

/* These two apply while the owner is in a callback. */
int64_t offers_due_ms(const struct hlk *c);
void offers_run(struct hlk *c);

/* Tries to move a task at once, unless that was declined before. Returns true while an answer is outstanding. */
bool offer_now(struct hlk_task *task);
void offer_defer(struct hlk_task *task, const struct report_item *item, struct span text); /* in place of a report during its offer */

bool offer_answered(struct hlk *c, const struct reported_item *item); /* false: it answers an ordinary Release */
bool offer_refused(struct hlk *c, uint32_t correlation);              /* false: that frame was no offer or question */
void offers_down(struct hlk *c);
