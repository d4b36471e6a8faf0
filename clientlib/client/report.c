/* clientlib/client/report.c: what workers say about their tasks. In the flow: hlk_complete -> REPORT -> link.out, and
 * REPORTED -> REPORT -> hlk_on_settled.
 *
 * 1. Reports leave in the order in which they were made, many in one frame. A frame with settling verbs or yields is kept until each of
 *    them is acknowledged or refused, and is sent again, as it is, after every reconnect.
 * 2. The lease of a report that is kept may be gone when it arrives; the broker's answer decides.
 * 3. A full broker (a retryable refusal) refuses nothing for good: the frame is sent again a little later. */
#include "blob_impl.h"
#include "clientlib/client/admin/key_pause.h"
#include "clientlib/client/worker/give_back.h"
#include "wire/msg/failure_text.h"
#include "steps/hooks.h"
#include "wire/msg/late_ack.h"
#include "steps/blame.h"
#include "worker/report_cause.h"

/* These are answered, and kept until they are: settling verbs and yields. */
static bool is_kept(uint8_t verb)
{
	return verb != REPORT_START && verb != REPORT_EXTEND && verb != REPORT_PROGRESS && verb != REPORT_LOG &&
	       verb != REPORT_PAUSED && verb != REPORT_RESUMED;
}

static uint32_t number_of(const struct report_item *item)
{
	return item->verb == REPORT_YIELD ? item->app_code : 0;
}

static bool same_ref(const struct task_ref *a, const struct task_ref *b)
{
	return a->task == b->task && a->attempt == b->attempt && a->epoch == b->epoch;
}

/* ---- making reports ---- */

static struct report_frame *keep_frame(struct worker *w)
{
	struct report_frame *f = malloc(sizeof *f + w->item_kept * sizeof f->keys[0]); /* glibc's calloc skips its fast path */
	ENSURE(f != NULL);
	*f = (struct report_frame){ 0 };
	for (uint32_t i = 0; i < w->item_count; i++)
		if (is_kept(w->items[i].verb))
			f->keys[f->count++] = (struct report_key){ .ref = w->items[i].ref, .verb = w->items[i].verb,
								     .blob = w->items[i].flags & REPORT_FLAG_BLOB,
								     .number = number_of(&w->items[i]) };
	f->undone = f->count;
	w->undone += f->count;
	*(w->last ? &w->last->next : &w->first) = f;
	w->last = f;
	return f;
}

/* Returns whether there is a Complete among the items. */
static bool mark_late(struct worker *w)
{
	bool any = false;
	for (uint32_t i = 0; i < w->item_count; i++) {
		if (w->items[i].verb == REPORT_COMPLETE) {
			w->items[i].flags |= REPORT_FLAG_LATE_ACK;
			any = true;
		}
	}
	return any;
}

static void queue_report(struct hlk *c, const struct buf *bytes, bool late)
{
	c->worker.timing.late_sent |= late;
	net_queue(c, buf_span(bytes));
}

void report_flush(struct hlk *c)
{
	struct worker *w = &c->worker;
	if (w->item_count == 0)
		return;
	bool late = !report_acks_awaited(c) && !c->mock && mark_late(w);
	const struct msg_report m = { .items = w->items, .count = w->item_count };
	struct buf bytes = spare_take(&c->loop->spares.report);
	report_encode(c, m, buf_span(&w->payload), &bytes);
	uint32_t correlation = client_correlation(c);
	frame_set_correlation(&bytes, 0, correlation);
	struct report_frame *f = w->item_kept ? keep_frame(w) : NULL;
	w->item_count = w->item_kept = 0;
	w->payload.len = 0;
	w->timing.held_until_ms = 0;
	if (net_ready(c) && !w->returning) {
		producer_ahead(c);
		queue_report(c, &bytes, late);
	}
	if (!f) {
		spare_return(&c->loop->spares.report, &bytes); /* starts that find no connection are said again by worker_up */
		return;
	}
	f->bytes = bytes;
	f->late = late;
	f->correlation = correlation;
	w->kept_bytes += bytes.len;
}

/* A place for the next item, which the caller fills at once. */
static struct report_item *item_new(struct hlk *c, uint8_t verb, struct span data, bool may_wait)
{
	struct worker *w = &c->worker;
	size_t batch_max = MIN_OF((size_t)BATCH_BYTES, (size_t)c->session.frame_payload_max);
	if (w->item_count == BATCH_TASKS || (w->item_count > 0 && w->payload.len + data.len > batch_max))
		report_flush(c);
	if (may_wait && w->item_count == 0)
		report_hold(c);
	else if (!may_wait && (w->item_count == 0 || w->timing.held_until_ms))
		report_release(c);
	w->items = array_room(w->items, &w->item_cap, w->item_count, sizeof *w->items);
	buf_append(&w->payload, data.data, data.len);
	w->item_kept += is_kept(verb);
	return &w->items[w->item_count++];
}

void report_put(struct hlk *c, const struct task_ref *ref, const struct report_item *item, struct span data)
{
	struct report_item *to = item_new(c, item->verb, data, false);
	*to = *item;
	to->ref = *ref;
	to->size = (uint32_t)data.len;
}

static struct task_ref ref_of(const struct hlk_task *task)
{
	return (struct task_ref){ task->info.id, task->info.attempt, task->epoch };
}

void report_add(struct hlk_task *task, const struct report_item *item, struct span data)
{
	const struct task_ref ref = ref_of(task);
	if (task->offer != 0)
		offer_defer(task, item, data);
	else if (task->client->worker.spills && report_waits(&task->client->worker, &ref))
		report_behind(task->client, &ref, NULL, item, data);
	else
		report_put(task->client, &ref, item, data);
}

/* What nearly every task says, built where it stays: a copy of what was just written has to wait for that. */
static inline void add_plain(struct hlk_task *task, uint8_t verb, struct span data, bool may_wait)
{
	if (task->client->worker.spills) {
		report_add(task, &(struct report_item){ .verb = verb }, data);
		return;
	}
	struct report_item *to = item_new(task->client, verb, data, may_wait);
	*to = (struct report_item){ .ref = ref_of(task), .size = (uint32_t)data.len, .verb = verb };
}

void report_up(struct hlk *c)
{
	if (c->worker.first)
		producer_ahead(c);
	for (struct report_frame *f = c->worker.first; f; f = f->next) {
		f->again_ms = 0;
		f->resent = true;
		queue_report(c, &f->bytes, f->late);
	}
	c->worker.again_ms = 0;
}

void report_drop(struct hlk *c, uint64_t task, uint32_t attempt)
{
	struct worker *w = &c->worker;
	if (w->dropped_count == w->dropped_cap) {
		w->dropped_cap = w->dropped_cap ? w->dropped_cap * 2 : 16;
		struct dropped *dropped = realloc(w->dropped, w->dropped_cap * sizeof *dropped);
		ENSURE(dropped != NULL);
		w->dropped = dropped;
	}
	w->dropped[w->dropped_count++] = (struct dropped){ task, attempt };
	client_touch(c);
}

/* ---- the verbs ---- */

static void settle_later(struct hlk_task *task, const struct report_item *item, struct span data)
{
	const struct task_ref ref = ref_of(task);
	entry_hold(task->client, task->entry, 1);
	report_behind(task->client, &ref, task->entry, item, data);
}

static int settle(struct hlk_task *task, const struct report_item *item, struct span data)
{
	struct hlk *c = task->client;
	ENSURE(c != NULL); /* settled twice */
	if (client_inherited(c))
		return fork_error(c);
	if (task->steps)
		steps_overrule(task, (enum report_verb)item->verb);
	if (task->ended)
		return HLK_OK; /* by its handler or its signal callback, while the other was running */
	if (task->offer != 0) {
		offer_defer(task, item, data);
		return HLK_OK;
	}

	if (task->lost)
		report_drop(c, task->info.id, task->info.attempt);
	else if (report_parts_wait(c))
		settle_later(task, item, data);
	else if (item->verb == REPORT_COMPLETE && !item->flags)
		add_plain(task, REPORT_COMPLETE, data, c->worker.timing.held_until_ms && task->users > 0); /* its credit follows */
	else
		report_add(task, item, data);
	task_free(task);
	return HLK_OK;
}

int report_settle(struct hlk_task *task, const struct report_item *item, struct span data)
{
	return settle(task, item, data);
}

static inline void start(struct hlk_task *task, bool may_wait)
{
	if (task->started || task->lost || task->offer != 0)
		return;
	task->started = true;
	if (task->info.execution_ms > 0)
		time_limit_start(task);
	if (task->start_answer == START_ASKED)
		report_add(task, &(struct report_item){ .verb = REPORT_START, .flags = REPORT_FLAG_AWAIT }, (struct span){ NULL, 0 });
	else
		add_plain(task, REPORT_START, (struct span){ NULL, 0 }, may_wait);
}

void report_start(struct hlk_task *task)
{
	start(task, false);
}

void report_start_held(struct hlk_task *task)
{
	start(task, !task->client->mock && !start_is_urgent(task, true));
}

int hlk_extend(struct hlk_task *task, uint32_t lease_ms)
{
	const struct report_item item = { .verb = REPORT_EXTEND, .flags = lease_ms ? REPORT_FLAG_DELAY : 0, .delay_ms = lease_ms };
	if (client_inherited(task->client))
		return fork_error(task->client);
	signals_run_own(task);
	if (task->lost)
		return error_set(task->client, HLK_STALE_LEASE, "the lease of task %llu is lost",
				 (unsigned long long)task->info.id);
	time_limit_extend(task, lease_ms);
	report_add(task, &item, (struct span){ NULL, 0 });
	return HLK_OK;
}

static int lost(const struct hlk_task *task, const char *what)
{
	return error_set(task->client, HLK_STALE_LEASE, "%s failed: the lease of task %llu is lost", what,
			 (unsigned long long)task->info.id);
}

static int say_text(struct hlk_task *task, struct report_item item, const char *text, const char *what)
{
	char room[LIMIT_TEXT_BYTES] __attribute__((uninitialized));
	const struct span s = span_of(room, text_shorten(room, sizeof room, span_str(text)));
	if (client_inherited(task->client))
		return fork_error(task->client);
	if (task->lost)
		return lost(task, what);
	report_add(task, &item, s);
	return HLK_OK;
}

int hlk_progress(struct hlk_task *task, double done, const char *text)
{
	if (!(done >= 0 && done <= 1))
		return error_set(task->client, HLK_INVALID_INPUT, "invalid progress %g: use 0 to 1", done);
	const struct report_item item = { .verb = REPORT_PROGRESS, .app_code = (uint32_t)(done * 1e6 + 0.5) };
	signals_run_own(task);
	task->progress = item.app_code;
	return say_text(task, item, text, "progress");
}

int hlk_log(struct hlk_task *task, int level, const char *text)
{
	if (level < 0 || level >= LOG_LEVELS)
		return error_set(task->client, HLK_INVALID_INPUT, "invalid log level %d: use 0 to %d", level, LOG_LEVELS - 1);
	signals_run_own(task);
	return say_text(task, (struct report_item){ .verb = REPORT_LOG, .class_code = (uint16_t)level }, text, "log");
}

int hlk_paused(struct hlk_task *task)
{
	task->paused = true;
	return say_text(task, (struct report_item){ .verb = REPORT_PAUSED }, NULL, "paused");
}

int hlk_resumed(struct hlk_task *task)
{
	task->paused = false;
	return say_text(task, (struct report_item){ .verb = REPORT_RESUMED }, NULL, "resumed");
}

int hlk_yield_on(struct hlk_task *task)
{
	if (task->next_yield != 0)
		return error_set(task->client, HLK_WRONG_STATE, "%u items were already yielded", task->next_yield);
	task->next_yield = task->info.yielded;
	return HLK_OK;
}

static int yield(struct hlk_task *task, uint8_t flags, struct span data)
{
	struct hlk *c = task->client;
	const struct worker *w = &c->worker;
	struct handler_wait wait = { .must = false };
	if (client_inherited(c))
		return fork_error(c);
	while (!task->lost && (w->undone + w->item_kept + w->spill_count >= YIELDS_UNDONE_MAX ||
			       w->kept_bytes + w->payload.len + w->spilled_bytes > YIELD_BYTES_MAX)) {
		uint64_t id = task->info.id;
		if (w->timing.late_sent) {
			report_request_acks(c);
			client_touch(c);
		}
		if (!handler_wait(c, &wait))
			return wait.interrupted ? interrupt_error(c) : error_set(c, HLK_AGAIN, "cannot yield yet: too many items are unacknowledged");
		if (!task->client || task->info.id != id)
			return error_set(c, HLK_WRONG_STATE, "cannot yield: a callback has already finished the task");
	}
	bool up = !flags && spill_needed(c, data.len, task->entry->above);
	if (task->lost)
		return lost(task, "yield");
	if (!up && data.len > c->session.payload_max)
		return error_set(c, HLK_TOO_BIG, "the yielded item of %zu bytes exceeds the limit of %u", data.len,
				 c->session.payload_max);
	if (task->next_yield >= LIMIT_YIELDS) /* refused for good there, and the result would wait for it for ever */
		return error_set(c, HLK_TOO_BIG, "task %llu has reached the limit of %d yielded items", (unsigned long long)task->info.id,
				 LIMIT_YIELDS);
	if (task->next_yield < task->info.yielded) {
		task->next_yield++;
		return HLK_OK; /* an earlier attempt has done it */
	}
	const struct report_item item = { .verb = REPORT_YIELD, .flags = flags, .app_code = task->next_yield++ };
	const struct task_ref ref = ref_of(task);
	if (up)
		report_spill(c, &ref, NULL, &item, data);
	else
		report_add(task, &item, data);
	return HLK_OK;
}

int hlk_yield(struct hlk_task *task, const void *data, size_t size)
{
	return yield(task, 0, span_of(data, size));
}

/* Settles by an upload: the task is over for its handler, and counts as held until the report is made. */
static int complete_spilled(struct hlk_task *task, const struct report_item *item, struct span data)
{
	const struct task_ref ref = ref_of(task);
	entry_hold(task->client, task->entry, 1);
	report_spill(task->client, &ref, task->entry, item, data);
	task_free(task);
	return HLK_OK;
}

static int complete(struct hlk_task *task, uint8_t flags, struct span data)
{
	struct hlk *c = task->client;
	ENSURE(c != NULL); /* settled twice */
	if (task->steps)
		steps_overrule(task, REPORT_COMPLETE);
	if (task->fetch)
		fetch_warn_unread(c, task->fetch);
	uint32_t yields = MAX_OF(task->next_yield, task->info.yielded);
	const struct report_item item = { .verb = REPORT_COMPLETE, .flags = (uint8_t)(flags | (yields ? REPORT_FLAG_DELAY : 0)),
					  .delay_ms = yields };
	if (!flags && !task->lost && spill_needed(c, data.len, task->entry->above) && !client_inherited(c))
		return complete_spilled(task, &item, data);
	if (data.len > c->session.payload_max && !task->lost)
		return error_set(c, HLK_TOO_BIG, "the result of %zu bytes exceeds the limit of %u", data.len,
				 c->session.payload_max);
	return settle(task, &item, data);
}

int hlk_complete(struct hlk_task *task, const void *result, size_t size)
{
	return complete(task, 0, span_of(result, size));
}

typedef int say_fn(struct hlk_task *task, uint8_t flags, struct span data);

static int with_kind(struct hlk_task *task, const struct hlk_payload *p, say_fn *say, const char *what)
{
	struct buf bytes = { 0 };
	uint8_t flags = p->kind == HLK_BLOB ? REPORT_FLAG_BLOB : p->kind == HLK_REFERENCE ? REPORT_FLAG_REFERENCE : 0;
	struct hlk *c = task->client;
	ENSURE(c != NULL); /* settled twice */
	if (!flags)
		return say(task, 0, span_of(p->data, (size_t)p->size));
	int code = spill_encode(c, p, what, &bytes) ? say(task, flags, buf_span(&bytes)) : c->error.code;
	buf_free(&bytes);
	return code;
}

int hlk_complete_payload(struct hlk_task *task, const struct hlk_payload *payload)
{
	return with_kind(task, payload, complete, "complete");
}

int hlk_yield_payload(struct hlk_task *task, const struct hlk_payload *payload)
{
	return with_kind(task, payload, yield, "yield");
}

static bool is_class(int code)
{
	return (code >= HLK_TRANSIENT && code <= HLK_INTERNAL) || code == HLK_TIMEOUT || code == HLK_RESOURCE_EXHAUSTED ||
	       code == HLK_INVALID_INPUT || code == HLK_INTEGRITY_MISMATCH;
}

int report_check_class(struct hlk *c, int class_code)
{
	return is_class(class_code) ? HLK_OK : error_set(c, HLK_INVALID_INPUT, "%d is not a failure class", class_code);
}

static int settle_with_text(struct hlk_task *task, const struct report_item *item, const char *text)
{
	char room[LIMIT_TEXT_BYTES] __attribute__((uninitialized));
	if (task->steps && !task->ended)
		blame_report(task->steps, text);
	if (task->client && task->fetch)
		fetch_warn_unread(task->client, task->fetch);
	return settle(task, item, span_of(room, text_shorten(room, sizeof room, span_str(text))));
}

static uint32_t bounded_ms(int64_t ms)
{
	return (uint32_t)MIN_OF(MAX_OF(ms, 0), (int64_t)UINT32_MAX);
}

int hlk_fail(struct hlk_task *task, int class_code, uint32_t app_code, const char *text, int64_t retry_after_ms)
{
	const struct report_item item = { .verb = REPORT_FAIL, .class_code = (uint16_t)class_code, .app_code = app_code,
					  .flags = retry_after_ms < 0 ? 0 : REPORT_FLAG_DELAY,
					  .delay_ms = bounded_ms(retry_after_ms) };
	int code = report_check_class(task->client, class_code);
	return code != HLK_OK ? code : settle_with_text(task, &item, text);
}

static int release(struct hlk_task *task, int64_t delay_ms, uint16_t class_code)
{
	bool unrun = task->start_answer != START_NOT_ASKED && (task->start_answer != START_ANSWERED || !task->known);
	const struct report_item item = { .verb = REPORT_RELEASE, .delay_ms = bounded_ms(delay_ms), .class_code = class_code,
					  .flags = (delay_ms < 0 ? 0 : REPORT_FLAG_DELAY) | (unrun ? REPORT_FLAG_AWAIT : 0) };
	return settle(task, &item, (struct span){ NULL, 0 });
}

int hlk_release(struct hlk_task *task, int64_t delay_ms)
{
	return release(task, delay_ms, HLK_OK);
}

void give_back_sorted(struct hlk_task *task)
{
	(void)release(task, 0, HLK_CANCELLED);
}

int give_back_unstarted(struct hlk_task *task)
{
	return task->info.never_again ? release(task, 0, HLK_CANCELLED) : hlk_release(task, -1);
}

int give_back_interrupted(struct hlk_task *task)
{
	if (task->info.never_again)
		return hlk_fail(task, HLK_PERMANENT, 0, "its worker stopped, and an at-most-once task is not delivered again", -1);
	return settle(task, &(struct report_item){ .verb = REPORT_RELEASE }, (struct span){ NULL, 0 });
}

void report_suspend(struct hlk_task *task, struct span waits)
{
	(void)settle(task, &(struct report_item){ .verb = REPORT_RELEASE, .flags = REPORT_FLAG_SUSPEND }, waits);
}

int hlk_pause_key(struct hlk_task *task, int64_t pause_ms)
{
	enum { PAUSE_MAX_MS = 86400000 };
	const struct report_item item = { .verb = REPORT_RELEASE, .flags = REPORT_FLAG_DELAY | REPORT_FLAG_PAUSE_KEY,
					  .delay_ms = bounded_ms(pause_ms) };
	if (pause_ms <= 0 || pause_ms > PAUSE_MAX_MS)
		return error_set(task->client, HLK_INVALID_INPUT, "a pause must be between 1 ms and one day, not %lld ms", (long long)pause_ms);
	if (!(task->client->session.features & FEATURE_FLOW))
		return error_set(task->client, HLK_UNSUPPORTED, "this broker cannot pause a flow key; upgrade it");
	struct hlk *c = task->client;
	const struct key_pause *pause = task->lost || client_inherited(c) ? NULL : key_pause_add(task, pause_ms);
	int code = settle(task, &item, (struct span){ NULL, 0 });
	if (pause)
		key_pause_release(c, pause);
	return code;
}

int hlk_reject(struct hlk_task *task, const char *text)
{
	const struct report_item item = { .verb = REPORT_REJECT };
	return settle_with_text(task, &item, text);
}

int hlk_confirm_cancel(struct hlk_task *task)
{
	if (task->aborted && !task->cancelled)
		return give_back_interrupted(task);

	/* A new leader knows of no recall, and would take Cancelled for a task that may have run. */
	if (task->recalled && !task->started)
		return give_back_unstarted(task);

	const struct report_item item = { .verb = REPORT_CANCELLED };
	return settle(task, &item, (struct span){ NULL, 0 });
}

/* ---- answers ---- */

static struct report_key *search(struct worker *w, struct report_frame *from, uint32_t key,
				 const struct reported_item *item)
{
	for (struct report_frame *f = from; f; f = f->next, key = 0)
		for (uint32_t i = key; i < f->count; i++)
			if (!f->keys[i].done && f->keys[i].verb == item->verb && f->keys[i].number == item->number &&
			    same_ref(&f->keys[i].ref, &item->ref)) {
				w->cursor = f;
				w->cursor_key = i + 1;
				return &f->keys[i];
			}
	return NULL;
}

/* Answers come in the order of the reports, nearly always: the search begins behind the last find. */
static struct report_key *find_key(struct worker *w, const struct reported_item *item)
{
	struct report_key *key = search(w, w->cursor, w->cursor_key, item);
	return key ? key : search(w, w->first, 0, item);
}

/* Only reports that were made in an earlier connection can meet their own task again. They are at the front. */
bool report_pending(const struct worker *w, const struct task_ref *ref)
{
	for (const struct report_frame *f = w->first; f && f->resent; f = f->next)
		for (uint32_t i = 0; i < f->count; i++)
			if (!f->keys[i].done && f->keys[i].verb != REPORT_YIELD && same_ref(&f->keys[i].ref, ref))
				return true;
	return w->spills && report_waits(w, ref);
}

static void drop_frame(struct hlk *c, struct report_frame *gone)
{
	struct worker *w = &c->worker;
	struct report_frame **at = &w->first, *before = NULL;
	while (*at != gone) {
		before = *at;
		at = &before->next;
	}
	*at = gone->next;
	w->kept_bytes -= gone->bytes.len;
	w->timing.late_sent &= w->first != NULL;
	if (w->last == gone)
		w->last = before;
	w->cursor = gone->next;
	w->cursor_key = 0;
	spare_return(&c->loop->spares.report, &gone->bytes);
	free(gone);
}

void report_fail_own(struct hlk *c, const struct task_ref *ref, uint16_t class_code, const char *text)
{
	const struct report_item fail = { .verb = REPORT_FAIL, .class_code = class_code };
	report_put(c, ref, &fail, span_str(text));
	report_flush(c);
	c->worker.last->keys[c->worker.last->count - 1].ours = true;
}

/* A result or a yield is refused for good, and the lease is still ours: the attempt fails, or the task would stay open for ever. */
static void fail_for(struct hlk *c, const struct task_ref *ref, bool yield, int code)
{
	char text[128];
	(void)snprintf(text, sizeof text, "the broker has refused %s: %s", yield ? "a yield" : "the result", err_name((uint32_t)code));
	report_fail_own(c, ref, code == ERR_NOT_FOUND ? ERR_TRANSIENT : ERR_PERMANENT, text);
}

/* `key` belongs to w->cursor: it was just found. */
static void finish(struct hlk *c, struct report_key *key, int code)
{
	struct worker *w = &c->worker;
	const struct task_ref ref = key->ref;
	bool again = code != HLK_OK && report_spill_again(c, w->cursor, key, code);
	bool yield = key->verb == REPORT_YIELD, tell = !yield && !again && !key->ours, refused = code != HLK_OK && !again;
	if (refused && (yield || key->verb == REPORT_COMPLETE) && code != ERR_STALE_LEASE && code != ERR_LATE_RESULT)
		fail_for(c, &ref, yield, code);
	if (w->pauses && key->verb == REPORT_RELEASE)
		key_pause_forget(c, ref.task, ref.attempt);
	key->done = true;
	w->undone--;
	if (--w->cursor->undone == 0)
		drop_frame(c, w->cursor);
	if (yield && refused)
		worker_lost(c, &ref);
	if (w->settled && tell)
		notify_settled(c, ref.task, ref.attempt, code);
}

void report_moved(struct hlk *c)
{
	report_spill_close(c, true);
	report_flush(c);
	while (c->worker.first)
		(void)report_refused(c, c->worker.first->correlation, HLK_STALE_LEASE);
}

static void say_again(struct hlk *c, struct report_frame *f)
{
	if (f->again_ms)
		return;
	f->again_ms = c->now_ms + REPORT_AGAIN_MS / 2 + (int64_t)(client_random(c) % REPORT_AGAIN_MS);
	if (!c->worker.again_ms || f->again_ms < c->worker.again_ms)
		c->worker.again_ms = f->again_ms;
}

void report_reported(struct hlk *c, const struct msg_reported *m)
{
	for (uint32_t i = 0; i < m->count; i++) {
		const struct reported_item *item = &m->items[i];
		if (!is_kept(item->verb)) {
			if (item->code != ERR_OK)
				worker_lost(c, &item->ref);
			else if (item->verb == REPORT_START)
				worker_start_answered(c, &item->ref);
			continue;
		}
		if (item->verb == REPORT_RELEASE && offer_answered(c, item))
			continue;
		c->worker.gave_up = false;
		struct report_key *key = find_key(&c->worker, item);
		if (!key)
			continue; /* the answer to a repeat */
		if (item->code != ERR_OK && err_retryable(item->code))
			say_again(c, c->worker.cursor);
		else
			finish(c, key, item->code);
	}
}

bool report_refused(struct hlk *c, uint32_t correlation, int code)
{
	struct worker *w = &c->worker;
	struct report_frame *f = w->first;
	while (f && f->correlation != correlation)
		f = f->next;
	if (!f)
		return offer_refused(c, correlation);
	if (err_retryable((uint32_t)code)) {
		say_again(c, f);
		return true;
	}
	for (uint32_t i = 0, left = f->undone; left > 0; i++) {
		if (f->keys[i].done)
			continue;
		left--;
		w->cursor = f;
		finish(c, &f->keys[i], code);
	}
	return true;
}

void report_timers(struct hlk *c)
{
	struct worker *w = &c->worker;
	struct dropped *dropped = w->dropped;
	uint32_t count = w->dropped_count;
	w->dropped = NULL; /* callbacks may drop more */
	w->dropped_count = w->dropped_cap = 0;
	for (uint32_t i = 0; i < count; i++)
		if (w->settled)
			notify_settled(c, dropped[i].task, dropped[i].attempt, HLK_STALE_LEASE);
	free(dropped);
	if (!w->again_ms || w->again_ms > c->now_ms)
		return;
	w->again_ms = 0;
	producer_ahead(c);
	for (struct report_frame *f = w->first; f; f = f->next) {
		if (f->again_ms && f->again_ms <= c->now_ms && net_ready(c)) {
			f->again_ms = 0;
			queue_report(c, &f->bytes, f->late);
		} else if (f->again_ms && (!w->again_ms || f->again_ms < w->again_ms)) {
			w->again_ms = f->again_ms > c->now_ms ? f->again_ms : 0; /* overdue without a connection: report_up */
		}
	}
}

void report_close(struct hlk *c)
{
	struct worker *w = &c->worker;
	for (struct report_frame *f = w->first, *next; f; f = next) {
		next = f->next;
		buf_free(&f->bytes);
		free(f);
	}
	report_spill_close(c, false);
	free(w->items);
	free(w->dropped);
	buf_free(&w->payload);
	buf_free(&w->failure_causes);
}
