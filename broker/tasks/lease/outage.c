/* broker/tasks/lease/outage.c: see outage.h. */
#include "outage.h"

#include "broker/state/blob_marks.h"
#include "lease.h"
#include "broker/tasks/life.h"
#include "wire/base/backoff.h"

/* UPLOAD_EXCUSE_MS: how long after a refused upload a Fail is excused. UPLOAD_RETRY_MS: the longest that clients wait between tries. */
enum { DELAY_MIN_MS = 1000, DELAY_MAX_MS = 15000, UPLOAD_EXCUSE_MS = 5000, UPLOAD_RETRY_MS = 2000 };

enum payload_use tasks_payload_use(const struct holder *holder, const struct blob *b)
{
	enum payload_use use = PAYLOAD_OF_NO_TASK;
	for (const struct hot *h = holder->held.first; h && use != PAYLOAD_OF_NEVER_AGAIN_TASK; h = h->next)
		if (!h->settling && blob_of_payload(holder->tasks->blobs, h->task) == b)
			use = is_at_most_once(h) ? PAYLOAD_OF_NEVER_AGAIN_TASK : PAYLOAD_OF_TASK;
	return use;
}

void tasks_extend_deadlines(struct holder *holder, const struct blob *payload, enum store_wait wait, uint64_t waited_ms,
			    uint64_t now_ms)
{
	struct tasks *t = holder->tasks;
	/* Backwards, because lease_changed moves a task to the end of the list. */
	for (struct hot *h = holder->held.last, *before; h; h = before) {
		before = h->prev;
		if (h->settling || (payload && blob_of_payload(t->blobs, h->task) != payload))
			continue;
		struct life *l = life_of(t, h);
		const uint64_t ms = MIN_OF(waited_ms, ms_between(l->postponed_ms, now_ms)); /* waits that overlap count once */
		if (ms == 0)
			continue;
		l->postponed_ms = now_ms;
		lease_postpone(t, h, ms, now_ms);
		if (h->state == TASK_STARTED) /* the worker has its own clock, and may know a limit that the broker does not */
			task_signal_left(t, h, SIGNAL_POSTPONED, (uint16_t)wait, ms);
	}
}

void tasks_upload_failed(struct holder *holder, uint64_t now_ms)
{
	struct blobs *x = holder->tasks->blobs;
	uint64_t since = ms_between(blob_mark_time(x, BLOB_MARK_UPLOAD, holder->number), now_ms);
	tasks_extend_deadlines(holder, NULL, WAIT_FOR_UPLOAD, since <= UPLOAD_EXCUSE_MS ? since : UPLOAD_RETRY_MS, now_ms);
	blob_mark_set(x, BLOB_MARK_UPLOAD, holder->number, now_ms);
}

static bool is_excused(const struct holder *holder, const struct hot *h, uint64_t now_ms)
{
	const struct blobs *x = holder->tasks->blobs;
	if (!blob_marks_any(x) || h->cancelling || is_at_most_once(h))
		return false;
	const struct blob *payload = blob_of_payload(x, h->task);
	uint64_t read_ms = payload ? blob_mark_time(x, BLOB_MARK_READ, payload->number) : 0;
	uint64_t upload_ms = blob_mark_time(x, BLOB_MARK_UPLOAD, holder->number);
	return (read_ms != 0 && read_ms >= h->leased_ms) ||
	       (upload_ms != 0 && upload_ms >= h->leased_ms && ms_between(upload_ms, now_ms) <= UPLOAD_EXCUSE_MS);
}

/* Doubles with each delivery that was not counted as an attempt. */
static uint64_t delay_of(const struct hot *h)
{
	uint32_t uncounted = h->acquired - MIN_OF(h->acquired, h->failed + 1);
	return backoff_double(DELAY_MIN_MS, uncounted, DELAY_MAX_MS);
}

bool outcome_of_outage(const struct hot *h, uint64_t now_ms, struct outcome *item)
{
	if (!h->holder || !is_excused(h->holder, h, now_ms))
		return false;
	outcome_begin(item, h, OUTCOME_DELAYED, ERR_UNAVAILABLE);
	item->verb = REPORT_RELEASE;
	item->not_before_ms = now_ms + delay_of(h);
	return true;
}

void tasks_excuse_failures(struct holder *holder, struct log *log, const struct msg_report *m, uint64_t now_ms)
{
	struct tasks *t = holder->tasks;
	if (!blob_marks_any(t->blobs))
		return;
	t->scratch_items.len = 0;
	for (const struct report_item *i = m->items; i < m->items + m->count; i++) {
		struct hot *h = i->verb == REPORT_FAIL ? hot_find(t, i->ref.task) : NULL;
		bool held = h && h->holder == holder && !h->settling && h->final == TASK_UNKNOWN;
		struct outcome item;
		if (!held || h->acquired != i->ref.attempt || h->epoch != i->ref.epoch || !outcome_of_outage(h, now_ms, &item))
			continue;
		buf_append(&t->scratch_items, &item, sizeof item);
		h->settling = true;
		view_timer(t, h);
	}
	uint32_t count = (uint32_t)(t->scratch_items.len / sizeof(struct outcome));
	const struct outcome *items = (const void *)t->scratch_items.data;
	if (count == 0 || settle_propose_texts(log, APPLIED_INTERNAL, items, count, span_of(NULL, 0), ""))
		return;
	/* The disk is full. The report finds no room either, so it is refused and the worker repeats it. */
	for (uint32_t i = 0; i < count; i++) {
		struct hot *h = hot_find(t, items[i].task);
		h->settling = false;
		view_timer(t, h);
	}
}
