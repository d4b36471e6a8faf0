/* broker/tasks/tasks_admin.c: what an operator changes: queues, redrive, retry, cancel.
 *
 *   admin verbs -> TASKS_ADMIN propose -> one record -> log ... commit -> apply -> answer
 *
 * A proposal appends one record or none; its apply works on durable state alone and says how many tasks it changed. */
#include "after.h"
#include "broker/refusals/refuse.h"
#include "broker/state/blob_index.h"
#include "lease/claims.h"
#include "lease/lease.h"
#include "dedup/exclusive.h"
#include "flow/hooks.h"
#include "life.h"
#include "limits/closed.h"
#include "steps/journal.h"
#include "wire/base/rate.h"

static enum err no_queue(struct span name, char text[256])
{
	(void)snprintf(text, 256, "queue \"%.*s\" not found", (int)MIN_OF(name.len, 200), name.len ? (const char *)name.data : "");
	return ERR_NOT_FOUND;
}

enum err tasks_propose_queue(struct tasks *t, struct log *log, struct span name, const struct queue_settings *settings,
			     bool create, uint32_t *records, char text[256])
{
	*records = 0;
	if (!queue_full_name_ok(name, text))
		return ERR_INVALID_INPUT;
	uint32_t id = queue_lookup(t, name);
	if (!id && !create)
		return no_queue(name, text);
	struct queue_settings base = id ? t->queues[id - 1]->settings : t->config.defaults;
	struct queue_settings s = queue_settings_over(base, rates_completed(*settings));
	if (!queue_settings_ok(&s, text) || !rates_ok(&s, text))
		return ERR_INVALID_INPUT;
	if (queue_settings_need_format_6(&s) && !tasks_may_write(t, FORMAT_QUEUES)) {
		(void)snprintf(text, 256, "%s needs version 0.6.0 on every node of the cluster; finish the upgrade first",
			       s.scratch ? "a scratch queue" : "the selection recent");
		return ERR_UNSUPPORTED;
	}
	if (queue_settings_need_format_3(&s) && !tasks_may_write(t, FORMAT_FLOW)) {
		(void)snprintf(text, 256, "these queue settings need version 0.3.0 on every node of the cluster; finish the upgrade first");
		return ERR_UNSUPPORTED;
	}
	if (id && create) {
		if (memcmp(&s, &base, sizeof s) != 0) {
			(void)snprintf(text, 256, "queue \"%.*s\" already exists with different settings; use queue set to change them",
				       (int)name.len, name.data);
			return ERR_EXISTS;
		}
		if (!t->queues[id - 1]->casual)
			return ERR_OK;
		create = false; /* it was made on first use: now it is wanted, and stays */
	}
	if (!id) {
		id = queue_slot_new(t, 0, name);
		if (!id) {
			(void)snprintf(text, 256, "cannot create another queue: there are %u, and queues_max or this namespace's share of it is reached",
				       t->queue_names.count);
			return ERR_RESOURCE_EXHAUSTED;
		}
		t->queues[id - 1]->proposed_create = true;
		t->queues[id - 1]->casual = false;
		t->queues[id - 1]->settings = s;
	}
	enum rec_queue_op op = create ? QUEUE_OP_CREATE : QUEUE_OP_SET;
	if (!queue_propose(t, log, name, id, op, &s, APPLIED_ADMIN)) {
		if (create) {
			t->queues[id - 1]->proposed_create = false;
			queue_names_set(t, id, (struct span){ NULL, 0 });
		}
		return refuse_batch_full(text);
	}
	*records = 1;
	return ERR_OK;
}

enum err tasks_propose_weight(struct tasks *t, struct log *log, struct span name, struct span pattern, uint32_t weight,
			      uint32_t *records, char text[256])
{
	uint32_t id = queue_lookup(t, name);
	*records = 0;
	if (!id)
		return no_queue(name, text);
	if (!shares_ok(&t->queues[id - 1]->shares, pattern, weight, text))
		return ERR_INVALID_INPUT;
	struct rec_queue rec = { .version = REC_QUEUE_VERSION, .origin = APPLIED_ADMIN, .op = QUEUE_OP_WEIGH,
				 .name_size = (uint8_t)name.len, .queue = id, .weight = weight };
	uint64_t addr;
	uint8_t *body = log_append(log, REC_QUEUE, sizeof rec + name.len + pattern.len, &addr);
	if (!body)
		return refuse_batch_full(text);
	memcpy(body, &rec, sizeof rec);
	memcpy(body + sizeof rec, name.data, name.len);
	memcpy(body + sizeof rec + name.len, pattern.data, pattern.len);
	*records = 1;
	return ERR_OK;
}

static enum err propose_op(struct tasks *t, struct log *log, struct span name, enum rec_queue_op op, uint32_t *records,
			   char text[256])
{
	uint32_t id = queue_lookup(t, name);
	*records = 0;
	if (!id)
		return no_queue(name, text);
	if (!queue_propose(t, log, name, id, op, NULL, APPLIED_ADMIN))
		return refuse_batch_full(text);
	*records = 1;
	return ERR_OK;
}

enum err tasks_propose_pause(struct tasks *t, struct log *log, struct span name, bool paused, uint32_t *records,
			     char text[256])
{
	return propose_op(t, log, name, paused ? QUEUE_OP_PAUSE : QUEUE_OP_RESUME, records, text);
}

enum err tasks_propose_close(struct tasks *t, struct log *log, struct span name, bool closed, uint32_t *records, char text[256])
{
	struct queue *q = queue_at(t, queue_lookup(t, name));
	*records = 0;

	/* A request that changes nothing must not raise the store's format. */
	if (q && !closed && !queue_is_closing(q))
		return ERR_OK;
	if (q && closed && !tasks_may_write(t, FORMAT_CLOSED))
		return refuse_with(text, ERR_UNSUPPORTED,
				   "closing a queue needs version 0.7.0 on every node of the cluster; finish the upgrade first");

	const enum err e = propose_op(t, log, name, closed ? QUEUE_OP_CLOSE : QUEUE_OP_OPEN, records, text);
	if (q && closed && e == ERR_OK)
		q->closes_proposed++;
	return e;
}

enum err tasks_propose_remove(struct tasks *t, struct log *log, struct span name, uint32_t *records, char text[256])
{
	const struct queue *q = queue_at(t, queue_lookup(t, name));
	*records = 0;
	if (q && (q->alive > 0 || q->proposed > 0)) {
		(void)snprintf(text, 256, "queue \"%.*s\" is not empty: %llu waiting or leased, %llu dead; purge it first", (int)name.len, name.data,
			       (unsigned long long)(q->alive - q->dead + q->proposed), (unsigned long long)q->dead);
		return ERR_WRONG_STATE;
	}
	return propose_op(t, log, name, QUEUE_OP_REMOVE, records, text);
}

/* ---- redrive, retry, cancel ---- */

static bool redrive_append(const struct tasks *t, struct log *log, const uint64_t *tasks, uint32_t count, bool checks_keys,
			   bool keeps_cancellations)
{
	struct rec_redrive rec = { .version = REC_VERSION, .count = count };
	if ((checks_keys || keeps_cancellations) && tasks_may_write(t, FORMAT_KEPT_KEYS)) {
		rec.version = REC_REDRIVE_KEYS;
		rec.keeps_cancellations = keeps_cancellations;
	}

	uint64_t addr;
	uint8_t *body = log_append(log, REC_REDRIVE, sizeof rec + count * sizeof *tasks, &addr);
	if (!body)
		return false;
	memcpy(body, &rec, sizeof rec);
	memcpy(body + sizeof rec, tasks, count * sizeof *tasks);
	return true;
}

static bool is_retriable(const struct hot *h)
{
	return h->final == TASK_DEAD || h->final == TASK_FAILED || h->final == TASK_CANCELLED || h->final == TASK_LOST;
}

static enum err settled_reason(struct tasks *t, uint64_t task, char text[256])
{
	if (!tasks_issued(t, task)) {
		(void)snprintf(text, 256, "task %llu not found", (unsigned long long)task);
		return ERR_NOT_FOUND;
	}
	const uint64_t successor = tasks_result_source(t, task);
	if (successor != task)
		(void)snprintf(text, 256, "task %llu was moved or replaced, and is now task %llu", (unsigned long long)task,
			       (unsigned long long)successor);
	else
		(void)snprintf(text, 256, "task %llu has already finished", (unsigned long long)task);
	return ERR_WRONG_STATE;
}

enum err task_propose_retry(struct tasks *t, struct log *log, uint64_t task, enum retry_kind kind, uint32_t *records, char text[256])
{
	const struct hot *h = hot_find(t, task);
	uint32_t class;
	struct hot *open;
	*records = 0;
	bool kept = h && is_retriable(h);
	bool delayed = h && h->final == TASK_UNKNOWN && h->state == TASK_SCHEDULED && !h->settling && !h->blocked;
	if (!kept && !delayed) {
		if (!task_open(t, task, &class, &open))
			return settled_reason(t, task, text);
		(void)snprintf(text, 256, h && h->blocked ? "task %llu waits for other tasks (%s)" : "task %llu is already %s",
			       (unsigned long long)task, task_state_name(h ? h->state : TASK_READY));
		return ERR_WRONG_STATE;
	}
	uint64_t addr;
	uint32_t item;
	if (!task_locate(t, task, &addr, &item) || !queue_at(t, class_queue(h->class))) {
		(void)snprintf(text, 256, "the payload or the queue of task %llu no longer exists", (unsigned long long)task);
		return ERR_WRONG_STATE;
	}
	if (delayed && kind != RETRY_WAKE && steps_waits_for_attempt(t, h) && tasks_may_write(t, FORMAT_STEPS_3)) {
		const enum err e = steps_propose_run_now(t, log, task, text);
		*records = e == ERR_OK;
		return e;
	}

	const bool keeps_cancellation = kind != RETRY_FORCED && repair_keeps_cancellation(t, task);
	if (!redrive_append(t, log, &task, 1, kept && exclusive_parked_hash(t, task), keeps_cancellation))
		return refuse_batch_full(text);
	*records = 1;
	return ERR_OK;
}

enum err tasks_propose_retry(struct tasks *t, struct log *log, uint64_t task, uint32_t *records, char text[256])
{
	return task_propose_retry(t, log, task, RETRY_PLAIN, records, text);
}

enum err tasks_propose_run_now(struct tasks *t, struct log *log, uint64_t task, bool ends_step_backoff, uint32_t *records, char text[256])
{
	uint32_t class;
	struct hot *h;
	*records = 0;
	if (!task_open(t, task, &class, &h))
		return settled_reason(t, task, text);
	return task_propose_retry(t, log, task, ends_step_backoff ? RETRY_PLAIN : RETRY_WAKE, records, text);
}

bool task_can_redrive(struct tasks *t, uint64_t task)
{
	const struct hot *h = task ? hot_find(t, task) : NULL;
	uint64_t addr;
	uint32_t item;
	return h && is_retriable(h) && task_locate(t, task, &addr, &item) && queue_applied(t, class_queue(h->class));
}

void task_reopen(struct tasks *t, struct hot *h, uint64_t now_ms)
{
	const uint64_t task = h->task;
	ENSURE(is_retriable(h));
	uint32_t index;
	const struct task_segment *s = segment_of(t, task, &index);
	if (s->flows && segment_flows_within(s, index, index + 1)) /* its queue may have been removed and created again */
		flow_enable(t, class_queue(h->class), now_ms);
	if (h->final == TASK_DEAD && t->begun)
		view_leave(t, h);
	if (h->final != TASK_DEAD) {
		retained_remove(t, h);
		queue_at(t, class_queue(h->class))->alive++;
	}
	owner_let_go(t, h);
	owner_opened(t, owner_of(t, task), class_queue(h->class), 1);
	if (h->result_addr)
		pin_drop(t, h->result_addr);
	blobs_drop_task(t->blobs, BLOB_OF_RESULT, task, t->time_ms);
	h->result_addr = 0;
	h->result_size = 0;
	h->settled_ms = 0; /* what a checkpoint leaves out of an object that is plain again must be as it was at first */
	h->code = 0;
	h->app_code = 0;
	if (!h->fixed)
		h->retention_ms = t->options[class_options(h->class)].retention_ms;
	h->lost_worker = h->lost_worker && h->final == TASK_DEAD; /* it may kill the next one too. Only a dead letter stores the mark */
	h->final = TASK_UNKNOWN;
	h->counted = (uint8_t)group_recalled(t, task, (enum counted)h->counted);
	h->failed = 0;
	lease_forget_runs(h);
	if (t->dedup)
		exclusive_redriven(t, task);
	if (h->life) /* its time begins anew */
		h->life->close_ms = 0;
	lease_follow_attempts(h);
	if (h->has_steps)
		steps_redriven(t, h);
	steps_child_retried(t, h);
}

bool redrive_task(struct tasks *t, uint64_t task, uint64_t now_ms)
{
	struct hot *h = hot_find(t, task);
	uint64_t addr;
	uint32_t item;
	if (!h || !task_locate(t, task, &addr, &item) || !queue_applied(t, class_queue(h->class)))
		return false;
	if (h->final == TASK_UNKNOWN) { /* a delayed one */
		if (h->ready_ms <= now_ms || h->blocked)
			return false;
		h->ready_ms = 0;
		if (!t->begun)
			task_unprepare(t, h);
		if (t->begun && h->state == TASK_SCHEDULED && !h->settling) {
			view_leave(t, h);
			view_enter(t, h, now_ms, false);
		}
		return true;
	}
	task_reopen(t, h, now_ms);
	if (t->begun)
		view_enter(t, h, now_ms, false);
	return true;
}

void apply_redrive(struct tasks *t, const struct log_entry *entry, const struct log_record *record, struct applied *out)
{
	struct reader r = { .rest = record->body };
	struct rec_redrive rec;
	read_into(&r, &rec, sizeof rec);
	ENSURE(!r.failed && rec.version >= REC_VERSION && rec.version <= REC_REDRIVE_KEYS);
	out->origin = APPLIED_ADMIN;
	for (uint32_t i = 0; i < rec.count; i++) {
		uint64_t task = read_u64(&r);
		ENSURE(!r.failed);
		if (rec.version == REC_REDRIVE_KEYS && tasks_unique_rival(t, task))
			out->code = rec.count == 1 ? ERR_WRONG_STATE : ERR_OK;
		else if (rec.keeps_cancellations)
			out->affected += repair_redrive_cancelled(t, task, entry->time_ms);
		else
			out->affected += redrive_task(t, task, entry->time_ms);
	}
}

uint64_t tasks_dead_next(const struct tasks *t, uint32_t queue, uint64_t task)
{
	const struct queue *q = queue_at(t, queue);
	const struct hot *h = task ? hot_find(t, task) : NULL;
	if (!q)
		return 0;
	bool there = h && h->place == PLACE_DEAD && class_queue(h->class) == queue;
	h = there ? h->next : q->dead_letters.first;
	return h ? h->task : 0;
}

bool tasks_redrive_dead(struct tasks *t, uint64_t task, uint32_t queue, uint64_t before_ms, uint64_t now_ms, bool keeps_cancellation)
{
	const struct hot *h = task ? hot_find(t, task) : NULL;
	if (!h || h->final != TASK_DEAD || class_queue(h->class) != queue || h->settled_ms > before_ms)
		return false;
	return keeps_cancellation ? repair_redrive_cancelled(t, task, now_ms) : redrive_task(t, task, now_ms);
}

enum err tasks_propose_cancel(struct tasks *t, struct log *log, uint64_t task, struct span reason, uint64_t now_ms, uint32_t *records,
			      char text[256])
{
	return task_cancel(t, log, task, reason, now_ms, APPLIED_ADMIN, records, text);
}

static enum err terminate(struct tasks *t, struct log *log, uint64_t task, struct span reason, uint64_t now_ms, enum applied_origin origin,
			  uint32_t *records, char text[256])
{
	uint32_t class;
	struct hot *h;
	*records = 0;
	if (!task_open(t, task, &class, &h))
		return settled_reason(t, task, text);
	if (h && h->settling) {
		(void)snprintf(text, 256, "task %llu is just finishing", (unsigned long long)task);
		return ERR_WRONG_STATE;
	}
	bool held = h && (h->place == PLACE_HELD || h->place == PLACE_ORPHAN || h->place == PLACE_LIMBO);
	if (h && h->cancelling && (held || h->cancel_noted)) /* otherwise it is only superseded, which can still be undone */
		return ERR_OK;
	struct outcome item = { .task = task, .kind = OUTCOME_CANCELLED, .code = ERR_CANCELLED };
	const bool may_be_held = tasks_is_withheld(t, task);
	if (held || may_be_held) {
		item.kind = OUTCOME_CANCEL_REQUESTED;
		item.attempt = h ? h->acquired : 0;
		item.cancel_by_ms = now_ms + t->config.cancel_grace_ms;
	}
	item.size = (uint32_t)reason.len;
	if (!settle_propose_texts(log, origin, &item, 1, reason, ""))
		return refuse_batch_full(text);
	*records = 1;
	t->peeked.count = 0;
	if (held) {
		h->cancelling = true;
		lease_set_cancel_deadline(h, now_ms + t->config.cancel_grace_ms);
		view_timer(t, h);
		task_signal_left(t, h, SIGNAL_CANCEL, ERR_CANCELLED, t->config.cancel_grace_ms);
		phase_say(t, h, PHASE_CANCELLING, ERR_OK, reason);
		return ERR_OK;
	}
	if (may_be_held) { /* the worker that claims it gets the signal; without one, its timer ends it */
		h = task_object(t, task);
		view_take(t, h);
		h->cancelling = true;
		view_timer(t, h);
		return ERR_OK;
	}
	task_withhold(t, h ? h : hot_new(t, task, class));
	return ERR_OK;
}

/* A task with steps learns of the cancellation from its journal, and has all the time that it needs to compensate. */
enum err task_cancel(struct tasks *t, struct log *log, uint64_t task, struct span reason, uint64_t now_ms, enum applied_origin origin,
		     uint32_t *records, char text[256])
{
	struct hot *h = task ? hot_find(t, task) : NULL;
	if (!h || !(h->has_steps || h->begins_steps) || h->final != TASK_UNKNOWN || h->cancelling)
		return terminate(t, log, task, reason, now_ms, origin, records, text);
	const struct outcome item = { .task = task, .kind = OUTCOME_COMPENSATION_REQUESTED, .code = ERR_CANCELLED,
				      .attempt = h->acquired, .size = (uint32_t)reason.len };
	*records = 0;
	if (h->compensates)
		return ERR_OK;
	if (!settle_propose_texts(log, origin, &item, 1, reason, ""))
		return refuse_batch_full(text);
	*records = 1;
	h->compensates = true;
	return ERR_OK;
}

void task_withhold(struct tasks *t, struct hot *h)
{
	t->peeked.count = 0;
	view_take(t, h);
	h->settling = true;
	view_timer(t, h);
}

uint32_t tasks_group_held(const struct tasks *t, struct span name)
{
	uint64_t members[256], cursor = 0;
	uint32_t count = 0;
	do {
		for (uint32_t i = tasks_group_members(t, name, cursor, COUNT_OF(members), members, &cursor); i-- > 0;) {
			const struct hot *h = hot_find(t, members[i]);
			count += h && h->final == TASK_UNKNOWN && (h->place == PLACE_HELD || h->place == PLACE_ORPHAN || h->place == PLACE_LIMBO);
		}
	} while (cursor != 0);
	return count;
}

bool tasks_is_asked(const struct tasks *t, uint64_t task)
{
	const struct hot *h = task ? hot_find(t, task) : NULL;
	return h && (h->cancelling || h->compensates) && h->final == TASK_UNKNOWN;
}

enum err tasks_propose_interrupt(struct tasks *t, struct log *log, uint64_t task, struct span reason, uint64_t now_ms, uint32_t *records,
				 char text[256])
{
	enum err e = terminate(t, log, task, reason, now_ms, APPLIED_ADMIN, records, text);
	struct hot *h = hot_find(t, task);
	if (e != ERR_OK || !h || !h->cancelling || !h->holder)
		return e;
	task_signal_left(t, h, SIGNAL_INTERRUPT, ERR_CANCELLED, h->cancel_ms - MIN_OF(h->cancel_ms, now_ms));
	phase_say(t, h, PHASE_INTERRUPTING, ERR_OK, reason);
	return ERR_OK;
}

enum err tasks_control(struct tasks *t, uint64_t task, enum signal_kind signal, char text[256])
{
	struct hot *h = task ? hot_find(t, task) : NULL;
	uint32_t class;
	struct hot *open;
	if (!h || !h->holder || h->settling) {
		if (!task_open(t, task, &class, &open))
			return settled_reason(t, task, text);
		(void)snprintf(text, 256, "task %llu is not running on a worker", (unsigned long long)task);
		return ERR_WRONG_STATE;
	}
	if (h->holder->detached) {
		(void)snprintf(text, 256, "task %llu runs on an HTTP worker, which cannot pause", (unsigned long long)task);
		return ERR_WRONG_STATE;
	}
	if (h->cancelling) {
		(void)snprintf(text, 256, "task %llu is being cancelled", (unsigned long long)task);
		return ERR_WRONG_STATE;
	}
	task_signal(t, h, signal, ERR_OK);
	phase_set(t, h, signal == SIGNAL_PAUSE ? PHASE_PAUSING : signal == SIGNAL_STEP ? PHASE_STEPPING : PHASE_RESUMING, ERR_OK);
	return ERR_OK;
}

enum err tasks_propose_redrive(struct tasks *t, struct log *log, struct span name, uint16_t code, uint32_t limit,
			       uint32_t *records, char text[256])
{
	return tasks_propose_redrive_except(t, log, name, code, limit, (struct spared){ NULL, NULL }, records, text);
}

enum err tasks_propose_redrive_except(struct tasks *t, struct log *log, struct span name, uint16_t code, uint32_t limit,
				      struct spared spared, uint32_t *records, char text[256])
{
	enum { READS_MAX = 64 }; /* that one call starts */
	const struct queue *q = queue_at(t, queue_lookup(t, name));
	*records = 0;
	if (!q)
		return no_queue(name, text);
	t->scratch_items.len = 0;
	struct repair_batch batch = { .needs_format_6 = false };
	uint32_t count = 0, reading = 0;
	for (const struct hot *h = q->dead_letters.first; h && count < MIN_OF(limit, LIMIT_FRAME_ITEMS) && reading < READS_MAX; h = h->next) {
		if ((code != 0 && h->code != code) || (spared.spares && spared.spares(spared.ctx, h->task)))
			continue;

		const enum err e = repair_batch_add(t, log, &batch, h->task);
		reading += e == ERR_AGAIN;
		if (e != ERR_OK)
			continue;
		buf_append(&t->scratch_items, &h->task, sizeof h->task);
		count++;
	}
	map64_free(&batch.keys, NULL);

	if (reading > 0)
		return ERR_AGAIN;
	if (count == 0)
		return ERR_OK;
	if (!redrive_append(t, log, (const void *)t->scratch_items.data, count, batch.needs_format_6, batch.needs_format_6))
		return refuse_batch_full(text);
	*records = 1;
	return ERR_OK;
}
