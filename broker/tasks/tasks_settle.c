/* broker/tasks/tasks_settle.c: the apply of REC_SETTLE: how a task leaves, waits for another try, or dies; and what is
 * remembered of it.
 *
 *   report, tick, admin -> log ... commit -> TASKS_SETTLE apply -> reported, settled hook, lanes
 *
 * Invariants
 *  1. A task gets one terminal state; an item for a task that is not open changes nothing and answers LATE_RESULT.
 *  2. The durable half of each function reads durable fields only; the view half is under `begun`.
 *  3. A result is pinned exactly while its task is final and in memory. */
#include "after.h"
#include "broker/state/blob_index.h"
#include "dedup/exclusive.h"
#include "finished/details.h"
#include "flow/hooks.h"
#include "lease/lease.h"
#include "lease/start.h"
#include "life.h"
#include "steps/journal.h"
#include "wire/msg/failure_text.h"

bool task_open(struct tasks *t, uint64_t task, uint32_t *class, struct hot **h)
{
	uint32_t index;
	const struct task_segment *s = segment_of(t, task, &index);
	*h = hot_find(t, task);
	if (!s || !segment_is_live(s, index) || (*h && (*h)->final != TASK_UNKNOWN))
		return false;
	if (!t->begun && *h) /* the caller is about to change it */
		task_unprepare(t, *h);
	*class = segment_class(s, index);
	return true;
}

void task_signal(const struct tasks *t, const struct hot *h, enum signal_kind kind, uint16_t code)
{
	task_signal_left(t, h, kind, code, 0);
}

void task_signal_left(const struct tasks *t, const struct hot *h, enum signal_kind kind, uint16_t code, uint64_t left_ms)
{
	if (!h->holder || !t->config.hooks.signal)
		return;
	struct signal_item item = { .ref = { h->task, h->acquired, h->epoch }, .signal = (uint8_t)kind, .code = code,
				    .left_ms = (uint32_t)MIN_OF(left_ms, UINT32_MAX) };
	t->config.hooks.signal(t->config.hooks.ctx, h->holder, &item);
}

static void recent_note(struct tasks *t, uint32_t class, uint32_t failed, uint64_t time_ms, const struct outcome *i)
{
	t->recent[i->task & t->recent_mask] = (struct recent){
		.task = i->task, .settled_ms = time_ms, .attempt = i->attempt, .epoch = i->epoch, .holder = i->holder,
		.app_code = i->app_code, .code = i->code, .queue = (uint16_t)class_queue(class), .state = (uint8_t)outcome_state(i),
		.verb = i->verb, .failed = (uint8_t)MIN_OF(failed, 255), .priority = class_priority(class) & LIMIT_PRIORITY,
	};
}

/* Done tasks are entered only here, so a task that succeeds costs nothing. */
static struct queue_outcomes outcomes_of(const struct queue *q)
{
	struct queue_outcomes o = q->outcomes;
	uint32_t done = (uint32_t)MIN_OF(q->done - o.done, (uint64_t)64);
	o.failed = done < 64 ? o.failed << done : 0;
	o.count = MIN_OF(o.count + done, 64u);
	o.done = q->done;
	return o;
}

struct queue_outcomes tasks_queue_outcomes(const struct tasks *t, uint32_t queue)
{
	return outcomes_of(t->queues[queue - 1]);
}

static void note_failure(struct queue *q, uint64_t time_ms)
{
	struct queue_outcomes o = outcomes_of(q);
	q->outcomes = (struct queue_outcomes){ o.failed << 1 | 1, MIN_OF(o.count + 1, 64u), o.done, time_ms };
}

static void count_outcome(struct tasks *t, struct queue *q, uint8_t state)
{
	switch ((enum task_state)state) {
	case TASK_DONE: q->done++; t->done_total++; return;
	case TASK_LOST:
	case TASK_FAILED: q->failed++; t->failed_total++; return;
	case TASK_DEAD: q->dead_total++; t->dead_total++; t->failed_total++; return;
	case TASK_EXPIRED: q->expired++; t->expired_total++; return;
	case TASK_CANCELLED: q->cancelled++; t->cancelled_total++; return;
	case TASK_UNKNOWN:
	case TASK_SCHEDULED:
	case TASK_READY:
	case TASK_LEASED:
	case TASK_STARTED:
	case TASK_STATES: break;
	}
	ensure_failed("a settled task has a terminal state", __FILE__, __LINE__);
}

/* An open task leaves its place in the view. A bare number was ready: its range skips it from now on. */
static void leave(struct tasks *t, uint64_t task, struct hot *h, uint32_t class)
{
	if (!t->begun) {
		if (h)
			task_unprepare(t, h);
		return;
	}
	if (h) {
		view_leave(t, h);
		return;
	}
	struct queue *q = queue_at(t, class_queue(class));
	ENSURE(q->ready > 0);
	q->ready--;
	lane_number_leaves(t, task, class);
}

struct blob *task_blob(const struct tasks *t, uint32_t class, struct span payload)
{
	const struct queue *q = queue_at(t, class_queue(class));
	struct blob_ref ref;
	if (!q || payload.len != BLOB_REF_BYTES)
		return NULL;
	blob_ref_read(payload, &ref);
	struct blob *b = blobs_find(t->blobs, queue_vnet(q), ref.digest);
	return b && b->size == ref.size ? b : NULL;
}

void task_forget(struct tasks *t, struct hot *h)
{
	ENSURE(h->final != TASK_UNKNOWN);
	if (!h->packed)
		archive_forgotten(t, h);
	owner_let_go(t, h);
	if (h->result_addr)
		pin_drop_result(t, h);
	blobs_drop_task(t->blobs, BLOB_OF_RESULT, h->task, t->time_ms);
	if (h->final == TASK_DEAD) {
		struct queue *q = queue_at(t, class_queue(h->class));
		ENSURE(q->alive > 0);
		q->alive--;
		if (t->begun)
			view_leave(t, h);
	} else {
		if (retained_is_input(t, h))
			blobs_unspare(t->blobs, h->spared_blob);
		retained_remove(t, h);
	}
	uint64_t task = h->task;
	if (t->dedup)
		exclusive_forget(t, task);
	if (t->readers.count > 0)
		inputs_unlink(t, task);
	if (h->packed) /* it has neither object nor payload */
		return;
	hot_free(t, h);
	task_drop_payload(t, task);
}

void forget_due(struct tasks *t, uint32_t max)
{
	for (; max > 0 && retained_due(t, &t->retained); max--)
		inputs_keep_or_forget(t, retained_due(t, &t->retained));
}

/* The object of a final task that is kept: for its result, for a retry by hand, or as a dead letter. */
static void retain(struct tasks *t, struct hot *h, const struct settlement *s, uint64_t retention_ms, uint64_t owner)
{
	if (s->outcome.verb == REPORT_FAIL || s->outcome.verb == REPORT_REJECT || s->outcome.kind == OUTCOME_LOST)
		history_add(t, h, s);
	if (h->life) {
		lease_drop(t, h->life);
		log_tail_free(t, h->life);
	}
	h->final = (uint8_t)outcome_state(&s->outcome);
	h->settled_ms = s->time_ms;
	h->code = s->outcome.code;
	h->app_code = s->outcome.app_code;
	h->attempts = MAX_OF(h->attempts, s->outcome.attempt);
	h->result_size = s->outcome.size;
	h->result_addr = s->outcome.size ? s->result_addr : 0;
	h->ready_ms = h->expires_ms = 0;
	h->cancelling = h->cancel_noted = false;
	if (h->result_addr)
		pin_add_new_result(t, h);
	h->owner = owner;
	owner_kept(t, h);
	if (s->kind == PAYLOAD_BLOB)
		blobs_hold_task(t->blobs, BLOB_OF_RESULT, h->task, task_blob(t, h->class, s->text));
	if (t->before.count > 0)
		after_link_readers(t, h->task);
	if (h->final == TASK_DEAD) {
		if (t->begun)
			view_enter(t, h, s->time_ms, false);
		return;
	}
	h->settling = false;
	h->state = h->final;
	h->retention_ms = retention_ms;

	const uint64_t task = h->task, until_ms = ms_after(s->time_ms, retention_ms);
	const bool keeps_payload = s->keep_ms > 0;
	if (keeps_payload || !retained_add_packed(t, h, until_ms))
		retained_add(t, &t->retained, h, until_ms);
	if (!keeps_payload)
		task_drop_payload(t, task);

	const uint64_t surplus = retained_surplus(t, &t->retained);
	if (surplus)
		inputs_keep_or_forget(t, surplus);
	if (t->paced)
		forget_due(t, 2); /* so that they go faster than they come */
}

/* The hash of its ordering key; 0 = none. Asked while its payload is still there. */
static uint64_t task_order(struct tasks *t, uint64_t task, uint32_t class)
{
	uint32_t index;
	struct task_segment *s = class_extra(class) ? segment_of(t, task, &index) : NULL;
	return s ? segment_extra(s, index)->order : 0;
}

void task_finish(struct tasks *t, uint64_t task, struct hot *h, uint32_t class, const struct settlement *s)
{
	if (t->dedup && exclusive_finish(t, task, h, class, s))
		return;
	struct queue *q = queue_at(t, class_queue(class));
	ENSURE(q && q->alive > 0);
	ENSURE(!h || h->final == TASK_UNKNOWN);
	uint8_t state = (uint8_t)outcome_state(&s->outcome);
	uint64_t order = task_order(t, task, class), owner = owner_of(t, task);
	bool counted = t->groups.count > 0 && h && h->counted; /* a plain task is not looked at further than need be */
	if (h && h->has_journal)
		steps_ended(t, h, s);
	if (state != TASK_DONE || may_archive_success(t, class))
		archive_finished(t, task, h, class, s);
	leave(t, task, h, class);
	if (t->waits.count > 0 && h && h->blocked)
		after_leave(t, h);
	count_outcome(t, q, state);
	if (state != TASK_DONE && state != TASK_CANCELLED)
		note_failure(q, s->time_ms);
	owner_closed(t, owner, class_queue(class));
	if (state != TASK_DEAD)
		q->alive--;
	recent_note(t, class, h ? h->failed : 0, s->time_ms, &s->outcome);
	uint64_t retention_ms = h ? h->retention_ms : t->options[class_options(class)].retention_ms;
	if (h && (h->has_journal || (h->life && h->life->yields > 0)))
		retention_ms = MAX_OF(retention_ms, RETENTION_DEFAULT_MS);
	if (h && h->life) {
		if (h->life->awaited || h->life->adopter_count > 0)
			flow_child_finished(t, h->life);
		steps_child_ended(t, h, s);
	}
	retention_ms = MAX_OF(retention_ms, s->keep_ms);
	if (state == TASK_DEAD || retention_ms > 0) {
		retain(t, h ? h : hot_new(t, task, class), s, retention_ms, owner);
	} else {
		if (h)
			hot_free(t, h);
		task_drop_payload(t, task);
		if (t->readers.count > 0)
			inputs_unlink(t, task);
	}
	if (order && t->begun)
		order_done(t, order, task);
	if (t->before.count > 0)
		after_settled(t, task, state);
	if (t->groups.count > 0)
		group_settled(t, task, state, counted);
	if (s->live && t->config.hooks.settled)
		t->config.hooks.settled(t->config.hooks.ctx, task);
}

/* Another try, at once or later. */
static void again(struct tasks *t, struct hot *h, uint32_t class, const struct settlement *s)
{
	leave(t, s->outcome.task, h, class);
	if (!h)
		h = hot_new(t, s->outcome.task, class);
	if (h->life)
		lease_drop(t, h->life);
	h->ready_ms = s->outcome.not_before_ms;
	h->attempts = MAX_OF(h->attempts, s->outcome.attempt);
	lease_follow_attempts(h);
	h->failed += s->outcome.verb == REPORT_FAIL;
	if (s->outcome.verb == REPORT_FAIL) {
		history_add(t, h, s);
		note_failure(t->queues[class_queue(class) - 1], s->time_ms);
	}
	h->code = s->outcome.code;
	h->app_code = s->outcome.app_code;
	h->result_size = s->outcome.size;
	h->result_addr = s->outcome.size ? s->result_addr : 0; /* not pinned: only the last words of the dead are kept for sure */
	recent_note(t, class, h->failed, s->time_ms, &s->outcome);
	if (h->has_steps)
		steps_again(t, h, s);
	if (t->begun && h->unsure)
		lease_note_unsure(t, h, s->time_ms);
	if (t->begun)
		view_enter(t, h, s->time_ms, is_logged_return(&s->outcome));
	else if (t->begin.prepares)
		task_prepare(t, h, s->time_ms);
	if (s->live && s->outcome.verb == REPORT_FAIL)
		phase_say(t, h, PHASE_RETRY, s->outcome.code, failure_shown(s->text, true));
}

/* An attempt is over. One that was worked on without a word of its start began when it was handed out. */
static void count_run(struct tasks *t, struct hot *h, const struct settlement *s)
{
	enum run_outcome outcome = RUN_DONE;
	if (s->outcome.kind != OUTCOME_DONE) {
		if (s->outcome.verb == REPORT_RELEASE || (!h->started_after && s->outcome.verb != REPORT_FAIL))
			return;
		outcome = outcome_state(&s->outcome) == TASK_CANCELLED ? RUN_CANCELLED : RUN_FAILED;
	}
	if (!h->started_after)
		lease_count_start(t, h, h->leased_ms);
	struct queue_waits *of_queue = &t->queues[class_queue(h->class) - 1]->waits;
	uint64_t run_ms = ms_between(h->leased_ms + h->started_after - 1, s->time_ms);
	of_queue->ended[outcome]++;
	of_queue->run_ms += run_ms;
	histogram_add(&t->times.run[outcome], &histogram_long_ms, run_ms);
}

static void request_cancel(struct tasks *t, struct hot *h, const struct settlement *s)
{
	if (s->outcome.size > 0)
		history_add(t, h, s); /* its worker has the last word: why it was asked is kept here */

	if (s->outcome.kind == OUTCOME_COMPENSATION_REQUESTED && h->has_steps) {
		steps_cancel(t, h);
		return;
	}

	h->cancel_noted = h->cancelling = true;
	lease_store_cancel_deadline(h, s->outcome.cancel_by_ms);
	if (t->begun)
		view_timer(t, h);
}

static enum err apply_item(struct tasks *t, const struct settlement *s)
{
	uint32_t class;
	struct hot *h;
	if (!task_open(t, s->outcome.task, &class, &h) || task_in_doubt(t, s->outcome.task))
		return ERR_LATE_RESULT;
	if (s->kind == PAYLOAD_BLOB && !task_blob(t, class, s->text)) { /* gone between the proposal and this: the lease stays */
		if (h)
			h->settling = false;
		return ERR_NOT_FOUND;
	}
	if (s->outcome.kind == OUTCOME_CANCEL_REQUESTED || s->outcome.kind == OUTCOME_COMPENSATION_REQUESTED) {
		request_cancel(t, h ? h : hot_new(t, s->outcome.task, class), s);
		return ERR_OK;
	}
	if (h && h->leased_ms)
		count_run(t, h, s);
	if (t->begun && h && s->origin != APPLIED_REPORT)
		task_signal(t, h, SIGNAL_LEASE_LOST, s->outcome.code);
	if (s->outcome.worker_lost) {
		h = h ? h : hot_new(t, s->outcome.task, class);
		h->lost_worker = true;
	}
	if (s->outcome.kind == OUTCOME_READY || s->outcome.kind == OUTCOME_DELAYED || s->outcome.kind == OUTCOME_SUSPENDED) {
		again(t, h, class, s);
		return ERR_OK;
	}
	if (h && s->outcome.verb == REPORT_FAIL)
		h->failed++;
	else if (s->outcome.verb == REPORT_FAIL)
		(h = hot_new(t, s->outcome.task, class))->failed = 1;
	if (s->outcome.code == ERR_DAMAGED && s->origin == APPLIED_INTERNAL) {
		t->losses.set_aside++;
		t->losses.time_ms = s->time_ms;
	}
	task_finish(t, s->outcome.task, h, class, s);
	return ERR_OK;
}

void reported_reserve(struct tasks *t, uint32_t count)
{
	if (count <= t->reported_cap)
		return;
	size_t size = sizeof *t->reported;
	t->reported = mem_resize(t, t->reported, t->reported_cap * size, count * size);
	t->reported_cap = count;
}

void apply_settle(struct tasks *t, const struct log_entry *entry, const struct log_record *record, bool live,
		  struct applied *out)
{
	struct settle_view v;
	enum err e = rec_settle_read(record->body, &v);
	ENSURE(e == ERR_OK);
	struct settlement s = { .time_ms = entry->time_ms, .result_addr = record->addr, .live = live,
				.origin = v.origin };
	out->origin = s.origin;
	if (s.origin == APPLIED_REPORT)
		reported_reserve(t, v.count);
	size_t at = 0;
	bool requeues = false;
	s.record = &v;
	for (uint32_t i = 0; i < v.count; i++) {
		settle_outcome(&v, i, &s.outcome);
		const uint8_t state = (uint8_t)outcome_state(&s.outcome);
		s.kind = v.kinds ? v.kinds[i] : PAYLOAD_INLINE;
		s.text = s.outcome.size ? span_sub(v.results, at, s.outcome.size) : (struct span){ NULL, 0 };
		at += s.outcome.size;
		s.keep_ms = state == TASK_FAILED || state == TASK_CANCELLED ? RETENTION_DEFAULT_MS : 0;
		if (state == TASK_LOST && v.lost_can_be_retried)
			s.keep_ms = RETENTION_LOST_MS;
		enum err code = apply_item(t, &s);
		out->affected += code == ERR_OK;
		requeues |= state == TASK_READY;
		if (s.origin == APPLIED_REPORT)
			t->reported[i] = (struct reported_item){
				{ s.outcome.task, s.outcome.attempt, s.outcome.epoch }, (uint16_t)code, s.outcome.verb, state, 0 };
	}
	if (requeues && t->begun)
		lanes_sort_returns(t, &v);
	if (s.origin == APPLIED_REPORT) {
		out->reported = t->reported;
		out->reported_count = v.count;
	}
}
