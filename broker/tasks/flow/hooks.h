/* broker/tasks/flow/hooks.h: what the task state machine calls in flow control. Private to broker/tasks.
 *
 * A queue has flow state (queue.flow) once it has a limit, `fair = key`, or a task with a flow key or a cost. */
#pragma once

#include "broker/tasks/life.h"

/* hot.lease_mark: the lane slot of a leased task, and what flow control has counted it as. */
enum { MARK_SLOT = 0xffff, MARK_COUNTED = 1 << 16, MARK_LENDS = 1 << 17 };
/* With MARK_REPORTED, the highest bits are the time of the report that ends the lease, modulo REPORT_TIME_MS. */
enum { MARK_WORKING = 1 << 18, MARK_REPORTED = 1 << 19, MARK_TIME_SHIFT = 20, REPORT_TIME_MS = 1 << (32 - MARK_TIME_SHIFT) };
static inline void flow_lease_reported(struct hot *h, uint64_t now_ms)
{
	h->unattended = false;
	if (h->lease_mark & MARK_COUNTED)
		h->lease_mark = (h->lease_mark & (MARK_REPORTED - 1)) | MARK_REPORTED | (uint32_t)(now_ms % REPORT_TIME_MS) << MARK_TIME_SHIFT;
}

/* ---- what lane.c and lane_slot.c offer to flow control ---- */

struct lane *lane_open(struct tasks *t, struct queue *q, uint32_t slot, uint8_t priority); /* found or made, and marked as filled */
void lane_close(struct queue *q, uint32_t slot, uint32_t priority); /* it has nothing that can start */
void lane_close_priority(struct queue *q, uint32_t priority);       /* if all its lanes are closed */
void lane_rejoin(struct tasks *t, struct lane *lane);
bool lane_has(struct tasks *t, const struct hot *h);                /* is the task in a lane? */
/* Returns the lane, which has the task already. */
struct lane *lane_move_to_front(struct tasks *t, struct queue *q, struct hot *h);
bool lane_peek(struct tasks *t, struct peek_filter *filter, struct lane *lane, uint32_t slot, uint32_t most, struct ready_run *out);
/* `filter` may be NULL. */
static inline bool lane_filter_takes(const struct peek_filter *filter, uint32_t slot, uint64_t task)
{
	uint64_t bin;
	return !filter || filter->takes(filter->ctx, slot, task, &bin);
}
bool lane_may_pass(struct peek_filter *filter);
/* The slot whose turn it is, and how many of its tasks may go. */
bool lane_next_slot(const struct queue *q, uint32_t priority, const uint64_t *slots, uint32_t words, uint32_t *slot, uint32_t *run);
const uint64_t *lane_mask_without(struct tasks *t, const uint64_t *mask, uint32_t words, uint32_t slot);
/* A task that waited as a number in a range is leaving. It may have been waiting for its ordering key instead. */
void lane_number_leaves(struct tasks *t, uint64_t task, uint32_t class);
static inline void lane_uncount(struct lane *lane, uint64_t count) { lane->count -= MIN_OF(lane->count, count); }

/* ---- runs.c: the flow key and the cost of each task ---- */

/* Adds the head's flow key or its cost above 1 to a record that is about to be proposed. */
void flow_describe(struct submit_view *v, const struct task_head *head);
void segment_flows_append(struct tasks *t, struct task_segment *s, const struct submit_view *v); /* for the last tasks of `s` */
bool segment_flows_within(const struct task_segment *s, uint32_t first, uint32_t end);
bool segment_flows_stored(const struct task_segment *s); /* would segment_flows_put write any? */
void segment_flows_put(const struct task_segment *s, struct buf *out);
bool segment_flows_get(struct tasks *t, struct task_segment *s, struct reader *r);
void segment_flows_take(struct tasks *t, struct task_segment *to, struct task_segment *from);
void segment_flows_prune(struct tasks *t, struct task_segment *s); /* forgets the keys of tasks that are gone */
void segment_flows_free(struct tasks *t, struct task_segment *s);

/* ---- queues.c ---- */

/* May a record with SUBMIT_FLOW be proposed? */
enum err flow_admit(struct tasks *t, const struct submit_view *v, char text[256]) MUST_CHECK;
void flow_enable(struct tasks *t, uint32_t queue, uint64_t now_ms); /* before a task with a flow key or a cost enters its lane */
void flow_begin(struct tasks *t, uint64_t now_ms); /* before the first task does */
void flow_settings_changed(struct tasks *t, uint32_t queue);
void flow_queue_free(struct tasks *t, struct queue *q);
void flow_free(struct tasks *t);
void flow_shrink(struct tasks *t);
uint64_t flow_next_ms(const struct tasks *t); /* this one and the next need t->flow */
void flow_tick(struct tasks *t, struct log *log, uint64_t now_ms);

/* ---- waiting.c: tasks enter and leave their lanes. `home` is the lane of their slot and priority. ---- */

/* The lane in which the task waits or is to wait: that of its flow key, or `home`. */
struct lane *flow_lane_of(struct tasks *t, struct queue *q, struct lane *home, uint32_t slot, uint8_t priority, uint64_t task);
/* One of these follows each flow_lane_of, when the lane has been changed. */
void flow_entered(struct tasks *t, struct queue *q, struct lane *lane, uint64_t first, uint32_t count);
void flow_left(struct tasks *t, struct queue *q, struct lane *lane, uint64_t task);
void flow_rejoin_passed(struct tasks *t, struct queue *q);
/* The oldest task of the next flow key to be served in this lane; 0 = none. */
uint64_t flow_front(const struct queue *q, uint32_t slot, uint32_t priority);

/* ---- peek.c, leases.c, woken.c ---- */

void flow_woken(struct tasks *t, struct queue *q, const struct hot *h); /* a task with hot.suspended has entered its lane */
bool flow_peek(struct tasks *t, struct queue *q, const uint64_t *slots, uint32_t words, uint32_t most, struct peek_terms terms,
	       struct ready_run *out);
void flow_leased(struct tasks *t, struct queue *q, uint32_t count, uint64_t now_ms); /* the first `count` of t->peeked */
void flow_lease_claimed(struct tasks *t, struct queue *q, struct hot *h, uint64_t now_ms);
void flow_lease_restored(struct tasks *t, struct queue *q, struct hot *h, uint64_t now_ms);
void flow_lease_started(struct tasks *t, struct hot *h); /* does nothing unless it is counted, has started and goes on */
void flow_lease_abandoned(struct tasks *t, const struct hot *h); /* an unattended one, while it still has its holder */
void flow_lease_ended(struct tasks *t, struct queue *q, const struct hot *h);

/* ---- demand.c ---- */

enum { PACE_GAP_MAX_MS = 10000, PACE_GAPS_MIN = 3 };
/* Keeps the longest recent gap between two deliveries, and counts the gaps up to the number that makes a pace. */
static inline void flow_note_pace(struct queue *q, uint32_t slot, uint64_t now_ms)
{
	uint64_t gap_ms = now_ms - q->pace.last_ms;
	if (gap_ms > PACE_GAP_MAX_MS) {
		q->pace.gap_ms = q->pace.gaps = 0;
	} else if (gap_ms > 0) {
		q->pace.gap_ms = MAX_OF((uint32_t)gap_ms, q->pace.gap_ms - (q->pace.gap_ms + 7) / 8);
		q->pace.gaps += q->pace.gaps < PACE_GAPS_MIN;
	}
	q->pace.last_ms = now_ms;
	q->pace.slot = slot;
}

/* ---- parents.c ---- */

void flow_child_finished(struct tasks *t, struct life *child); /* one that is awaited or has adopters */
/* In apply: `parent` has submitted a duplicate of `task`. Does nothing unless both are open. */
void flow_adopt(struct tasks *t, uint64_t parent, uint64_t task);
void flow_child_replaced(struct tasks *t, uint64_t child, uint64_t replacement); /* in apply, before the child ends */
void flow_adopter_add(struct tasks *t, struct life *child, uint64_t parent);     /* without checks, for a checkpoint */

/* ---- levels.c, exceptions.c ---- */

/* Pauses the flow key of a leased task, or its queue if it has none. Returns true if the pause is sure to hold the task for the whole
 * delay. The task then needs no delay of its own, which `queue resume` would not end. */
bool flow_pause(struct tasks *t, const struct hot *h, uint64_t delay_ms, uint64_t now_ms);
void flow_resume(struct tasks *t, struct queue *q); /* in apply: ends all those pauses */
/* Proposes the bucket levels and pauses that the log does not have yet. Returns false if some did not fit. Needs t->flow. */
bool flow_propose_levels(struct tasks *t, struct log *log);
void flow_expire_levels(struct tasks *t); /* in apply, when time has advanced. Needs t->flow */
void apply_flow_levels(struct tasks *t, const struct log_record *record, bool live);
void apply_flow_exception(struct tasks *t, const struct log_record *record, struct applied *out);

/* ---- verify.c ---- */

/* Counts everything again that a machine derives once it has begun. It visits every task, so it is for tests. */
enum err flow_verify(struct tasks *t, char text[256]) MUST_CHECK;
