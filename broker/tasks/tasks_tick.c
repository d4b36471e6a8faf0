/* broker/tasks/tasks_tick.c: what happens to tasks because time passes: delays end, tasks expire, attempts overrun,
 * silent cancels are overruled.
 *
 *   loop timer -> TASKS_TICK -> lanes, or REC_SETTLE -> log
 *
 * Invariants
 *  1. Time alone changes no durable state here: it leads to a proposal.
 *  2. At most TICK_ITEMS_MAX tasks per call; tasks_next_ms says whether more are due.
 *  3. What a call proposed is applied before the next proposes more: else all that is due would become one entry, however many. */
#include "after.h"
#include "lease/roster.h"
#include "edit/freeze.h"
#include "finished/details.h"
#include "flow/hooks.h"
#include "lease/lease.h"
#include "life.h"
#include "lease/start.h"
#include "wire/msg/failure_text.h"

static uint64_t timers_next_ms(const struct tasks *t)
{
	if (t->applies < t->tick_applies)
		return NEVER;
	uint64_t due = t->timers.count ? t->timers.items[0].due : NEVER;
	if (t->orphans.first || groups_busy(t))
		due = 0;
	due = MIN_OF(due, t->leases.due_ms);
	return due == NEVER ? NEVER : MAX_OF(due, t->retry_ms);
}

/* Flow control does not wait for the last tick's records: that would slow a rate limit down. */
uint64_t tasks_next_ms(const struct tasks *t)
{
	uint64_t due = timers_next_ms(t), flow_due = t->flow ? flow_next_ms(t) : NEVER;
	return MIN_OF(due, flow_due);
}

/* The settlement a due task has come to; false where it only becomes ready. */
static bool due_item(struct tasks *t, struct hot *h, uint64_t now_ms, struct outcome *item)
{
	bool held = h->state == TASK_LEASED || h->state == TASK_STARTED;
	if (held) {
		detached_excuse_silence(t, h, now_ms);
		return lease_timer_fired(t, h, now_ms, item);
	}
	outcome_begin(item, h, OUTCOME_CANCELLED, ERR_CANCELLED);
	if (h->cancelling) {
		item->kind = h->superseded && !h->cancel_noted ? OUTCOME_SUPERSEDED : OUTCOME_CANCELLED;
		return true;
	}
	if (h->life && h->life->close_ms && h->life->close_ms <= now_ms) {
		item->kind = OUTCOME_EXPIRED;
		item->code = ERR_TIMEOUT;
		return true;
	}
	if (task_expired(h, now_ms)) {
		outcome_of_expiry(h, item);
		return true;
	}
	if (h->blocked) {
		item->code = wait_find(t, h->task)->doom;
		ENSURE(item->code != ERR_OK);
		return true;
	}
	ENSURE(h->state == TASK_SCHEDULED && h->ready_ms <= now_ms);
	return false;
}

/* Of the items in the scratch buffers, for which there is room. */
static void propose_settles(struct tasks *t, struct log *log, uint32_t count, const char *worker)
{
	struct buf *details = &t->details.scratch;
	buf_append(&t->scratch_texts, details->data, details->len);
	bool appended = settle_propose_texts(log, APPLIED_INTERNAL, (const void *)t->scratch_items.data, count,
					     buf_span(&t->scratch_texts), worker);
	ENSURE(appended);
	t->scratch_items.len = t->scratch_texts.len = details->len = 0;
}

static void timers_tick(struct tasks *t, struct log *log, uint64_t now_ms)
{
	size_t room = log_append_room(log), fixed = SETTLE_HEAD_BYTES + LOG_RECORD_HEADER + 64;
	size_t each = SETTLE_ITEM_BYTES + END_TEXT_MAX;
	struct buf *details = &t->details.scratch;
	uint32_t settles = 0;
	const char *worker = "";
	t->scratch_items.len = t->scratch_texts.len = details->len = 0;
	for (uint32_t n = 0; n < TICK_ITEMS_MAX && t->timers.count > 0 && t->timers.items[0].due <= now_ms; n++) {
		struct hot *h = t->timers.items[0].hot;
		struct outcome item;
		ENSURE(!h->settling);
		if (t->queues[class_queue(h->class) - 1]->freeze == FREEZE_ALL) {
			heap_set(t, &t->timers, h, NEVER);
			continue;
		}
		if (!due_item(t, h, now_ms, &item)) {
			if (h->state == TASK_LEASED || h->state == TASK_STARTED)
				view_timer(t, h);
			else if (h->state == TASK_SCHEDULED)
				view_ripe(t, h, now_ms);
			continue;
		}
		if (item.code != ERR_TIMEOUT && withhold_timer(t, h)) /* the total timeout also ends a running task */
			continue;
		const bool follows_failure = h->blocked && item.code == ERR_DEPENDENCY;
		uint8_t cause[STORED_CAUSE_BYTES_MAX] __attribute__((uninitialized));
		struct attempt_detail detail = detail_of(h->holder, h, &item);
		if (follows_failure)
			detail.log = after_cause(t, h->task, cause);

		/* This is how the death of an HTTP worker shows, so the record names it. A record has one name. */
		const char *name = h->holder && h->holder->detached ? h->holder->name : "";
		if (settles > 0 && strcmp(name, worker) != 0) {
			propose_settles(t, log, settles, worker);
			settles = 0;
			room = log_append_room(log);
		}
		worker = name;

		if (fixed + (settles + 1) * each + details->len + rec_detail_size(&detail) > room) {
			t->retry_ms = now_ms + 10;
			break;
		}
		char text[END_TEXT_MAX];
		item.size = follows_failure ? after_text(t, h->task, text) : lease_timer_text(h, &item, now_ms, text);
		if (item.size == 0 && detail.log.len > 0)
			item.size = (uint32_t)snprintf(text, sizeof text, FAILURE_NO_TEXT);
		buf_append(&t->scratch_texts, text, item.size);
		if (h->holder || follows_failure || details->len > 0) /* an empty detail ends the process of the one before */
			rec_detail_put(details, settles, &detail);
		h->settling = true;
		if (h->place != PLACE_HELD)
			view_take(t, h);
		view_timer(t, h);
		buf_append(&t->scratch_items, &item, sizeof item);
		settles++;
	}
	if (settles > 0)
		propose_settles(t, log, settles, worker);
}

void tasks_tick(struct tasks *t, struct log *log, uint64_t now_ms)
{
	ENSURE(t->begun);
	t->peeked.count = 0;
	if (t->flow)
		flow_tick(t, log, now_ms);
	if (now_ms < t->retry_ms || t->applies < t->tick_applies)
		return;
	t->retry_ms = 0;
	size_t room = log_append_room(log);
	orphans_propose(t, log, NULL, "", now_ms);
	if (groups_busy(t))
		groups_tick(t, log, now_ms);
	leases_tick(t, log, now_ms);
	timers_tick(t, log, now_ms);
	if (log_append_room(log) != room)
		t->tick_applies = t->applies + 1;
}
