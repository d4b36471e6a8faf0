/* clientlib/client/worker/report_timing.h: lets a worker's reports and acknowledgements share packets with other frames. Private; see ADR
 * 70.
 *
 * 1. A batch of reports is held for at most REPORT_HOLD_MS, and only while each of its items may wait. Any other item releases it.
 * 2. A Complete asks for a late acknowledgement only if nothing waits for it. If something begins to wait, the next flush sends a PING. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct hlk;
struct hlk_task;

enum { REPORT_HOLD_MS = 3 };

struct report_timing {
	int64_t held_until_ms; /* when the collected reports must leave; 0: they are not held */
	bool late_allowed;     /* by hlk_allow_late_acks */
	bool late_sent;        /* the broker may be delaying an acknowledgement */
};

/* hlk_start for a task that probably ends within REPORT_HOLD_MS. The loop must keep running meanwhile. Defined in report.c. */
void report_start_held(struct hlk_task *task);
void report_hold(struct hlk *c);
void report_release(struct hlk *c);

bool report_acks_awaited(const struct hlk *c);
void report_request_acks(struct hlk *c); /* queues a PING if the broker may be delaying an acknowledgement */
void report_flush_due(struct hlk *c);    /* queues the reports unless they are held, and the PING of invariant 2 */
