/* broker/tasks/tasks_report.c: holders, and what a worker says about the tasks it holds.
 *
 *   session -> TASKS_REPORT -> (start, extend, release: at once) or REC_SETTLE -> log
 *
 * Invariants
 *  1. Only the holder of the current (task, attempt, epoch) changes anything; everybody else gets a reason.
 *  2. From the append of its REC_SETTLE to the apply a task is `settling`: nobody else can settle or hand it out.
 *  3. If the log has no room, no item of the report that needs the log has changed anything. */
#include "lease/roster.h"
#include "finished/details.h"
#include "flow/hooks.h"
#include "lease/lease.h"
#include "life.h"
#include "lease/start.h"
#include "steps/journal.h"

#include "broker/state/blob_index.h"
#include "wire/base/backoff.h"
#include "wire/base/failure_class.h"
#include "wire/msg/failure_text.h"

struct holder *tasks_holder_new(struct tasks *t, void *ctx)
{
	struct holder *holder = mem_resize(t, NULL, 0, sizeof *holder);
	*holder = (struct holder){ .tasks = t, .ctx = ctx, .number = ++t->holder_numbers };
	t->holders++;
	return holder;
}

uint32_t tasks_holder_list(const struct holder *holder, uint64_t *tasks, uint32_t max)
{
	uint32_t count = 0;
	for (const struct hot *h = holder->held.first; h && count < max; h = h->next)
		tasks[count++] = h->task;
	return count;
}

void tasks_holder_why(struct holder *holder, const char *why)
{
	if (*why && holder->lost)
		return;
	free(holder->lost);
	holder->lost = *why ? strndup(why, 127) : NULL;
}

void *tasks_holder_ctx(const struct holder *holder)
{
	return holder->ctx;
}

uint32_t tasks_holder_leases(const struct holder *holder)
{
	return holder->leases;
}

bool tasks_holder_through(const struct holder *holder)
{
	return !holder->held.last || holder->held.last->settling;
}

bool tasks_holder_settles(const struct holder *holder)
{
	for (const struct hot *h = holder->held.first; h; h = h->next)
		if (h->settling)
			return true;
	return false;
}

static uint64_t random_next(struct tasks *t)
{
	uint64_t x = t->random += 0x9e3779b97f4a7c15u;
	x = (x ^ x >> 30) * 0xbf58476d1ce4e5b9u;
	x = (x ^ x >> 27) * 0x94d049bb133111ebu;
	return x ^ x >> 31;
}

/* backoff_min doubled for every failure so far, up to backoff_max, the upper half of it random. */
static uint64_t backoff(struct tasks *t, const struct queue *q, uint32_t failed)
{
	uint64_t wait = backoff_double((uint64_t)q->settings.backoff_min_ms, failed - 1, (uint64_t)q->settings.backoff_max_ms);
	return wait - random_next(t) % (wait / 2 + 1);
}

void outcome_of_failure(struct tasks *t, const struct hot *h, uint16_t class_code, uint64_t delay_ms, uint64_t now_ms,
			struct rec_settle_item *item)
{
	const struct queue *q = queue_at(t, class_queue(h->class));
	item->verb = REPORT_FAIL;
	item->code = class_code;
	if (failure_is_bad_input((enum err)class_code)) {
		item->state = TASK_FAILED;
		return;
	}
	bool never = h->life && h->life->never; /* a failed attempt is an attempt */
	bool retry = failure_is_retried((enum err)class_code);
	if (!retry || never || is_last_attempt(t, h)) {
		item->state = TASK_DEAD;
		return;
	}
	if (h->cancelling) {
		item->state = TASK_CANCELLED;
		return;
	}
	uint64_t wait = delay_ms != NEVER ? delay_ms : backoff(t, q, h->failed + 1);
	item->state = wait ? TASK_SCHEDULED : TASK_READY;
	item->ready_ms = wait ? delay_end_ms(t, now_ms, wait) : 0;
}

bool settle_propose_texts(struct log *log, enum applied_origin origin, const struct rec_settle_item *items, uint32_t count,
			  struct span texts, const char *worker)
{
	uint16_t worker_size = (uint16_t)strlen(worker);
	bool lost = false;
	for (uint32_t i = 0; i < count; i++)
		lost = lost || items[i].state == TASK_LOST;
	struct rec_settle head = { .version = lost ? REC_SETTLE_LOST : worker_size ? REC_SETTLE_WORKER : REC_VERSION, .origin = (uint8_t)origin,
				   .worker_size = worker_size, .count = count };
	uint64_t addr;
	uint8_t *body = log_append(log, REC_SETTLE, sizeof head + count * sizeof *items + texts.len + worker_size, &addr);
	if (!body)
		return false;
	memcpy(body, &head, sizeof head);
	memcpy(body + sizeof head, items, count * sizeof *items);
	uint8_t *rest = body + sizeof head + count * sizeof *items;
	if (texts.len > 0)
		memcpy(rest, texts.data, texts.len);
	if (worker_size > 0)
		memcpy(rest + texts.len, worker, worker_size);
	return true;
}

/* ---- one item ---- */

static bool is_outcome_class(uint16_t code)
{
	switch (code) {
	case ERR_TRANSIENT: case ERR_PERMANENT: case ERR_INVALID_INPUT: case ERR_INTEGRITY_MISMATCH: case ERR_TIMEOUT:
	case ERR_RESOURCE_EXHAUSTED: case ERR_DEPENDENCY: case ERR_SECURITY: case ERR_INTERNAL: return true;
	default: return false;
	}
}

/* Why this holder may not speak for this lease; ERR_OK and a state where it has said so before. */
static enum err foreign_reason(struct tasks *t, const struct holder *holder, const struct report_item *i,
			       const struct hot *h, uint8_t *state)
{
	const struct recent *r = &t->recent[i->ref.task & t->recent_mask];
	bool same = r->task == i->ref.task && r->attempt == i->ref.attempt && r->epoch == i->ref.epoch && r->verb == i->verb;
	/* Numbers of holders mean nothing across a restart; the token alone has to do. */
	if (same && i->ref.attempt > 0 && (r->epoch != t->config.epoch || r->holder == holder->number)) {
		*state = r->state;
		return ERR_OK;
	}
	*state = TASK_UNKNOWN;
	if (i->ref.task == 0 || i->ref.task >= t->next_task)
		return ERR_NOT_FOUND;
	if (!tasks_issued(t, i->ref.task))
		return ERR_STALE_LEASE; /* to a worker NOT_FOUND means that the blob of its result is missing */
	uint32_t class;
	struct hot *open;
	if (!task_open(t, i->ref.task, &class, &open))
		return ERR_LATE_RESULT;
	*state = h ? h->state : TASK_READY;
	bool same_lease = h && h->holder == holder && has_token(h, &i->ref);
	return same_lease ? ERR_LATE_RESULT : ERR_STALE_LEASE; /* its own lease, then: settling */
}

/* The last three settle the task. SETTLES_WITH_WORKER is a success whose worker the history wants. */
enum decision { REFUSED, AT_ONCE, ANSWERED, YIELDS, SETTLES, SETTLES_WITH_WORKER, SUSPENDS };

/* What the first pass over a report leaves to the second. */
struct report_sum {
	uint64_t bytes;    /* of the items that settle a task */
	bool names_worker;
	bool suspends;
};

static void report_start(struct tasks *t, struct hot *h, uint64_t now_ms)
{
	if (h->state == TASK_STARTED)
		return;
	h->state = TASK_STARTED;
	if (h->life)
		lease_changed(t, h, now_ms);
	if (h->leased_ms) /* otherwise it had started under an earlier leader, which has counted that */
		age_started(t, h, now_ms);
	phase_set(t, h, PHASE_STARTED, ERR_OK);
	beat(t, h, now_ms);
	if (h->execution_ms)
		h->overrun_ms = ms_after(now_ms, h->execution_ms);
	if (h->execution_ms || h->heap_index) /* it waits no more: what ended its waiting is no deadline now */
		view_timer(t, h);
}

/* `report` is read only if there is a delay. */
static enum decision release(struct tasks *t, struct hot *h, const struct report_item *report, uint64_t delay, uint64_t now_ms,
			     struct rec_settle_item *item)
{
	const bool wants_old_place = delay == 0 && report->class_code == ERR_CANCELLED;
	const bool has_delay = delay != NEVER && !wants_old_place;
	bool paused = has_delay && report->flags & REPORT_FLAG_PAUSE_KEY && flow_pause(t, h, delay, now_ms), delayed = has_delay && !paused;
	bool ends_expiry = h->state == TASK_STARTED && task_expiry(h);
	if (h->cancelling) {
		item->state = TASK_CANCELLED;
		item->code = ERR_CANCELLED;
		return SETTLES;
	}
	const bool ends_in_log = ends_expiry || (h->life && h->life->never) || (roster_is_used(t) && is_logged_run(h));
	if (delay == NEVER && !ends_in_log) {
		lease_give_back(t, h, now_ms);
		return ANSWERED;
	}
	item->state = delayed ? TASK_SCHEDULED : TASK_READY;
	item->code = release_code(h);
	item->ready_ms = delayed ? delay_end_ms(t, now_ms, delay) : 0;
	return SETTLES;
}

/* A library of version 0.3.0 or older takes a recall for a cancellation, so it also stops a task that has just started. */
static enum decision recall_confirmed(struct tasks *t, struct hot *h, uint64_t now_ms, struct rec_settle_item *item)
{
	if (h->state != TASK_STARTED)
		return release(t, h, NULL, NEVER, now_ms, item);
	outcome_of_failure(t, h, ERR_TIMEOUT, NEVER, now_ms, item);
	item->verb = REPORT_CANCELLED; /* the acknowledgement repeats it */
	h->unsure = true;
	return SETTLES;
}

/* The worker obeys a recall or a cancellation that this leader does not know of, so the task may have started or not. A refusal would
 * leave the lease with a worker that has dropped it. */
static enum decision stopped_for_earlier_leader(struct tasks *t, struct hot *h, uint64_t now_ms, struct rec_settle_item *item)
{
	const bool can_spare_a_run = !h->unsure && !is_last_attempt(t, h) && !(h->life && h->life->never);
	if (h->state == TASK_LEASED && can_spare_a_run)
		h->unsure = true;
	else
		h->state = TASK_STARTED;
	return recall_confirmed(t, h, now_ms, item);
}

/* What a report of the rightful holder leads to. */
static enum decision decide(struct tasks *t, struct hot *h, const struct report_item *i, uint64_t now_ms,
			    struct span data, struct rec_settle_item *item, enum err *code)
{
	const bool asks_to_start = i->verb == REPORT_START && i->flags & REPORT_FLAG_AWAIT && h->state == TASK_LEASED;
	if (asks_to_start && !lease_may_start(t))
		return AT_ONCE; /* the worker asks again, or gives the task back, when its connection ends */
	if (asks_to_start && task_expired(h, now_ms) && !may_be_running(h)) { /* a resent frame asks again for a task that has run */
		lease_give_back(t, h, now_ms); /* it has not run, and now it will not */
		*code = ERR_STALE_LEASE;
		return REFUSED;
	}
	if (i->verb == REPORT_START) {
		report_start(t, h, now_ms);
		return i->flags & REPORT_FLAG_AWAIT ? ANSWERED : AT_ONCE;
	}
	uint64_t delay = i->flags & REPORT_FLAG_DELAY ? i->delay_ms : NEVER;
	item_begin(item, h, TASK_UNKNOWN, ERR_OK);
	item->verb = i->verb;
	item->app_code = i->app_code;
	item->size = i->size;
	switch ((enum report_verb)i->verb) {
	case REPORT_EXTEND:
		if (delay == NEVER)
			return AT_ONCE;
		if (h->overrun_ms) {
			h->overrun_ms = ms_after(now_ms, delay);
			lease_changed(t, h, now_ms);
		}
		if (h->life && h->life->silence_ms)
			h->life->silent_ms = ms_after(now_ms, delay);
		if (h->overrun_ms || (h->life && h->life->silence_ms)) {
			h->warned = false;
			view_timer(t, h);
		}
		return AT_ONCE;
	case REPORT_COMPLETE:
		if (delay != NEVER && i->delay_ms != (h->life ? h->life->yields_next : 0)) {
			*code = ERR_AGAIN; /* yields that come before it are still on their way */
			return REFUSED;
		}
		item->state = TASK_DONE;
		if (may_archive_success(t, h->class) && archive_wants_success(t, h->class, h)) { /* for the history of the other nodes */
			item->ready_ms = h->leased_ms + (h->started_after ? h->started_after - 1 : 0);
			return SETTLES_WITH_WORKER;
		}
		return SETTLES;
	case REPORT_FAIL:
		if (!is_outcome_class(i->class_code)) {
			*code = ERR_INVALID_INPUT;
			return REFUSED;
		}
		outcome_of_failure(t, h, i->class_code, delay, now_ms, item);
		return SETTLES;
	case REPORT_REJECT:
		item->state = TASK_DEAD;
		item->code = is_outcome_class(i->class_code) ? i->class_code : ERR_PERMANENT;
		return SETTLES;
	case REPORT_RELEASE:
		if (i->flags & REPORT_FLAG_SUSPEND && !h->cancelling) {
			if (steps_suspend(t, h, data, now_ms, item))
				return SUSPENDS;
			break;
		}
		item->size = 0;
		if (i->flags & REPORT_FLAG_AWAIT) { /* it has not run, so its expiry still holds */
			h->state = TASK_LEASED;
			h->warned = false;
			view_timer(t, h);
		}
		return release(t, h, i, delay, now_ms, item);
	case REPORT_CANCELLED:
		if (!h->cancelling && !h->compensates && h->life && h->life->recalled_ms)
			return recall_confirmed(t, h, now_ms, item);
		if (!h->cancelling && !h->has_steps) { /* after a redrive, a replay can still end at a cancelled step */
			if (h->epoch != t->config.epoch)
				return stopped_for_earlier_leader(t, h, now_ms, item);
			*code = ERR_WRONG_STATE;
			return REFUSED;
		}
		item->state = TASK_CANCELLED;
		item->code = ERR_CANCELLED;
		return SETTLES;
	case REPORT_PROGRESS:
	case REPORT_LOG: progress_take(t, h, i, data); return AT_ONCE;
	case REPORT_PAUSED: phase_set(t, h, PHASE_PAUSED, ERR_OK); return AT_ONCE;
	case REPORT_RESUMED: phase_set(t, h, PHASE_NONE, ERR_OK); return AT_ONCE;
	case REPORT_YIELD: return YIELDS;
	case REPORT_START:
	case REPORT_NONE: break;
	}
	*code = ERR_INVALID_INPUT;
	return REFUSED;
}

/* ---- the report ---- */

struct report_source { uint64_t offset; struct hot *hot; const struct report_item *item; };

static void refuse_item(struct reported_item *out, uint32_t *count, const struct report_item *i, enum err code, uint8_t state)
{
	uint32_t number = i->verb == REPORT_YIELD ? i->app_code : 0;
	out[(*count)++] = (struct reported_item){ i->ref, (uint16_t)code, i->verb, state, number };
}

/* Does what its result or yield names exist? */
static bool report_blob(const struct tasks *t, const struct hot *h, struct span data)
{
	struct blob *b;
	char text[256];
	return blobs_named(t->blobs, queue_vnet(queue_at(t, class_queue(h->class))), data, &b, text) == ERR_OK;
}

/* First pass: what can be said without the log. Items for the log go to the scratch buffers. */
static struct report_sum report_sort(struct tasks *t, struct holder *holder, const struct msg_report *m, struct span payload,
				     uint64_t now_ms, struct reported_item *refused, uint32_t *refused_count)
{
	struct report_sum sum = { 0 };
	uint64_t offset = 0;
	struct rec_settle_item *item = (void *)buf_extend(&t->scratch_items, m->count * sizeof *item);
	struct report_source *source = (void *)buf_extend(&t->scratch_sources, m->count * sizeof *source);
	for (uint32_t k = 0; k < m->count; offset += m->items[k].size, k++) {
		const struct report_item *i = &m->items[k];
		struct hot *h = hot_find(t, i->ref.task);
		enum err code = ERR_OK;
		uint8_t state = TASK_UNKNOWN;
		if (!h || h->holder != holder || h->settling || h->final != TASK_UNKNOWN ||
		    h->acquired != i->ref.attempt || i->ref.epoch != h->epoch) {
			code = foreign_reason(t, holder, i, h, &state);
			t->stale_total += code != ERR_OK;
			refuse_item(refused, refused_count, i, code, state);
			continue;
		}
		beat(t, h, now_ms);
		struct span data = i->size ? span_sub(payload, offset, i->size) : (struct span){ NULL, 0 };
		bool missing = i->flags & REPORT_FLAG_BLOB && !report_blob(t, h, data);
		if (missing)
			code = ERR_NOT_FOUND;
		enum decision d = missing ? REFUSED : decide(t, h, i, now_ms, data, item, &code);
		bool wait = false;
		if (d == YIELDS)
			code = yield_take(t, h, i, offset, &wait);
		if (d == YIELDS && !wait)
			d = ANSWERED;
		if (d == REFUSED || d == ANSWERED)
			refuse_item(refused, refused_count, i, code, h->state);
		if (d < SETTLES)
			continue;
		sum.names_worker |= d == SETTLES_WITH_WORKER;
		sum.suspends |= d == SUSPENDS;
		h->settling = true;
		*source++ = (struct report_source){ offset, h, i };
		sum.bytes += item++->size;
	}
	t->scratch_items.len = (size_t)((uint8_t *)item - t->scratch_items.data);
	t->scratch_sources.len = (size_t)((uint8_t *)source - t->scratch_sources.data);
	return sum;
}

/* Gives FAILURE_NO_TEXT to the failures that have only log lines. It goes behind a copy of the payload in scratch_texts, which is
 * otherwise left empty. Returns the bytes that this adds. Like report_details, it is kept out of the code that every report runs. */
__attribute__((noinline)) static uint64_t report_fill_texts(struct tasks *t, const struct holder *holder, struct span payload)
{
	uint64_t bytes = 0;
	struct rec_settle_item *items = (void *)t->scratch_items.data;
	struct report_source *sources = (void *)t->scratch_sources.data;
	t->scratch_texts.len = 0;
	for (size_t k = 0; k < t->scratch_items.len / sizeof *items; k++) {
		if (items[k].size > 0 || detail_of(holder, sources[k].hot, &items[k]).log.len == 0)
			continue;
		if (t->scratch_texts.len == 0) {
			buf_append(&t->scratch_texts, payload.data, payload.len);
			buf_append(&t->scratch_texts, FAILURE_NO_TEXT, strlen(FAILURE_NO_TEXT));
		}
		sources[k].offset = payload.len;
		items[k].size = strlen(FAILURE_NO_TEXT);
		bytes += items[k].size;
	}
	return bytes;
}

/* The details of a record that names its worker. `size` is that of all its other parts. */
__attribute__((noinline)) static struct span report_details(struct tasks *t, struct log *log, const struct holder *holder,
							    const struct msg_report *m, size_t size, bool may_have_logs)
{
	const struct rec_settle_item *items = (const void *)t->scratch_items.data;
	const struct report_source *sources = (const void *)t->scratch_sources.data;
	const size_t room = details_room(log, size);
	t->details.scratch.len = 0;

	if (!may_have_logs) { /* the process of the first item stands for all */
		details_add(t, 0, (struct attempt_detail){ .process = holder->process }, no_cause(), room);
		return buf_span(&t->details.scratch);
	}

	for (uint32_t k = 0; k < t->scratch_items.len / sizeof *items; k++) {
		const struct report_item *report = sources[k].item;
		const bool is_failure = report->verb == REPORT_FAIL || report->verb == REPORT_REJECT;
		const struct cause cause = is_failure ? item_cause_find(&m->causes, (uint32_t)(report - m->items)) : no_cause();
		details_add(t, k, detail_of(holder, sources[k].hot, &items[k]), cause, room);
	}
	return buf_span(&t->details.scratch);
}

/* The items in the scratch buffers go into one REC_SETTLE. False: no room in the log (or `full`: in front of it), nothing is settled. */
static bool report_append(struct tasks *t, struct log *log, const struct holder *holder, const struct msg_report *m, struct span payload,
			  struct report_sum sum, bool full, struct reported_item *refused, uint32_t *refused_count)
{
	uint32_t count = (uint32_t)(t->scratch_items.len / sizeof(struct rec_settle_item));
	const struct rec_settle_item *items = (const void *)t->scratch_items.data;
	const struct report_source *sources = (const void *)t->scratch_sources.data;
	bool named = sum.names_worker, kinds = false, may_have_logs = false;
	uint64_t bytes = sum.bytes;
	for (uint32_t k = 0; k < count; k++) {
		named = named || sources[k].item->verb == REPORT_FAIL || sources[k].item->verb == REPORT_REJECT;
		kinds = kinds || report_payload_kind(sources[k].item->flags) != PAYLOAD_INLINE;
		may_have_logs = may_have_logs || items[k].state != TASK_DONE;
	}
	size_t kinds_size = kinds ? align_up(count, 8) : 0;
	struct rec_settle head = { .version = kinds ? REC_SETTLE_KINDS : named ? REC_SETTLE_WORKER : REC_VERSION,
				   .origin = APPLIED_REPORT, .count = count };
	if (named && may_have_logs) {
		bytes += report_fill_texts(t, holder, payload);
		payload = t->scratch_texts.len > 0 ? buf_span(&t->scratch_texts) : payload;
	}

	const struct span worker = span_str(named ? holder->name : NULL); /* only failures and the history ask for it */
	size_t size = sizeof head + t->scratch_items.len + kinds_size + bytes + worker.len;
	const struct span details = named ? report_details(t, log, holder, m, size, may_have_logs) : span_of(NULL, 0);
	size += details.len;
	head.worker_size = (uint16_t)worker.len;

	uint64_t addr;
	uint8_t *body = full ? NULL : log_append(log, REC_SETTLE, size, &addr);
	if (!body) {
		for (uint32_t k = 0; k < count; k++) {
			sources[k].hot->settling = false;
			refuse_item(refused, refused_count, sources[k].item, ERR_RESOURCE_EXHAUSTED, sources[k].hot->state);
		}
		return false;
	}
	memcpy(body, &head, sizeof head);
	memcpy(body + sizeof head, t->scratch_items.data, t->scratch_items.len);
	uint8_t *kind = body + sizeof head + t->scratch_items.len, *result = kind + kinds_size;
	if (kinds)
		memset(kind, 0, kinds_size);
	for (uint32_t k = 0; k < count; k++) {
		if (kinds)
			kind[k] = report_payload_kind(sources[k].item->flags);
		struct span s = span_sub(payload, sources[k].offset, items[k].size);
		if (s.len > 0)
			memcpy(result, s.data, s.len);
		result += s.len;
		if (sources[k].hot->heap_index)
			view_timer(t, sources[k].hot);
	}
	if (details.len > 0)
		memcpy(result, details.data, details.len);
	if (worker.len > 0)
		memcpy(result + details.len, worker.data, worker.len);
	return true;
}

/* Tells flow control which tasks have started, and which are about to end. */
static void report_times(struct tasks *t, const struct msg_report *m, uint64_t now_ms)
{
	const struct report_source *sources = (const void *)t->scratch_sources.data;
	for (size_t k = 0; k < t->scratch_sources.len / sizeof *sources; k++)
		flow_lease_reported(sources[k].hot, now_ms);
	for (uint32_t k = 0; k < m->count; k++) {
		struct hot *h = m->items[k].verb == REPORT_START && m->items[k].ref.task ? hot_find(t, m->items[k].ref.task) : NULL;
		if (h && h->final == TASK_UNKNOWN)
			flow_lease_started(t, h);
	}
}

__attribute__((noinline)) static void report_merge_journals(struct tasks *t, struct log *log)
{
	const struct report_source *sources = (const void *)t->scratch_sources.data;
	for (size_t k = 0; k < t->scratch_sources.len / sizeof *sources; k++)
		if (sources[k].item->flags & REPORT_FLAG_SUSPEND && sources[k].hot->has_steps)
			steps_merge_tail(t, log, sources[k].hot->task);
}

uint32_t tasks_propose_report(struct tasks *t, struct log *log, struct holder *holder, const struct msg_report *m,
			      struct span payload, uint64_t now_ms, struct reported_item *refused, uint32_t *refused_count)
{
	ENSURE(t->begun && holder->tasks == t);
	*refused_count = 0;
	holder->has_reported = true;
	t->peeked.count = 0;
	t->scratch_items.len = t->scratch_sources.len = t->scratch_yields.len = 0;
	const struct report_sum sum = report_sort(t, holder, m, payload, now_ms, refused, refused_count);
	uint32_t records = 0;
	bool full = false;
	if (t->scratch_yields.len > 0) { /* in front of the settlements: a result comes after the last yield */
		full = !yields_append(t, log, payload);
		records += !full;
		if (full)
			yields_refuse(t, refused, refused_count);
	}
	if (t->flow && t->scratch_items.len > 0 && !flow_propose_levels(t, log)) /* an outcome comes after what its attempt cost */
		full = true;
	if (t->flow)
		report_times(t, m, now_ms);
	if (t->scratch_items.len > 0)
		records += report_append(t, log, holder, m, payload, sum, full, refused, refused_count);
	if (sum.suspends)
		report_merge_journals(t, log);
	return records;
}

/* ---- a holder that is gone ---- */

void orphans_propose(struct tasks *t, struct log *log, const struct holder *holder, const char *why, uint64_t now_ms)
{
	const char *worker = said(holder ? holder->name : NULL);
	char text[256];
	int size = snprintf(text, sizeof text, "its worker%s%.40s was lost%s%s", *worker ? " " : "", worker, *why ? ": " : "", why);
	int unsure_size = size + snprintf(text + size, sizeof text - (size_t)size, "; the task may not have started");
	t->scratch_items.len = t->scratch_texts.len = 0;
	uint32_t count = 0;
	for (const struct hot *h = t->orphans.first; h && count < TICK_ITEMS_MAX; h = h->next, count++) {
		struct rec_settle_item item;
		item_begin(&item, h, TASK_CANCELLED, ERR_CANCELLED);
		const struct life *l = h->life;
		if (!h->cancelling && l && l->never) {
			item.state = l->left ? TASK_LOST : TASK_READY; /* it never left: nobody can have begun */
			item.code = l->left ? ERR_LOST : release_code(h);
		} else if (!h->cancelling && l && l->taken_back) {
			item.state = TASK_READY;
			item.code = release_code(h);
		} else if (!h->cancelling)
			outcome_of_failure(t, h, ERR_INTERNAL, NEVER, now_ms, &item);
		if (item.verb == REPORT_FAIL || item.state == TASK_LOST)
			item.size = (uint32_t)(item.verb == REPORT_FAIL && h->state == TASK_LEASED ? unsure_size : size);
		buf_append(&t->scratch_texts, text, item.size);
		buf_append(&t->scratch_items, &item, sizeof item);
	}
	if (count == 0)
		return;
	const struct rec_settle_item *items = (const void *)t->scratch_items.data;
	const size_t room = details_room(log, sizeof(struct rec_settle) + t->scratch_items.len + t->scratch_texts.len + strlen(worker));
	const struct hot *orphan = t->orphans.first;
	t->details.scratch.len = 0;
	for (uint32_t k = 0; k < count; k++, orphan = orphan->next)
		details_add(t, k, detail_of(holder, orphan, &items[k]), no_cause(), room);
	buf_append(&t->scratch_texts, t->details.scratch.data, t->details.scratch.len);
	if (!settle_propose_texts(log, APPLIED_INTERNAL, items, count, buf_span(&t->scratch_texts), worker)) {
		t->retry_ms = now_ms + 10;
		return;
	}
	for (; count > 0; count--) {
		struct hot *h = t->orphans.first;
		view_take(t, h);
		h->settling = true;
	}
}

void orphan_add(struct tasks *t, struct hot *h)
{
	view_take(t, h);
	h->place = PLACE_ORPHAN;
	hot_push_front(&t->orphans, h);
	view_timer(t, h);
}

/* Takes a lease from its holder without being asked. `gone`: the holder cannot say what has become of it. */
static void holder_drop(struct tasks *t, struct hot *h, bool gone, uint64_t now_ms)
{
	struct holder *holder = h->holder;
	if (h->settling) {
		view_take(t, h);
	} else if (h->state == TASK_STARTED || h->cancelling || (h->life && h->life->never)) {
		orphan_add(t, h);
		lease_note_loss(holder, h);
	} else if (gone && may_have_started(h)) {
		give_back_unsure(t, h, now_ms);
	} else if (gone && holder->heard != HEARD_ALL) {
		lease_take_back(t, h, now_ms);
	} else {
		lease_give_back(t, h, now_ms);
	}
}

void tasks_holder_lost(struct tasks *t, struct log *log, struct holder *holder, uint64_t now_ms)
{
	ENSURE(holder->tasks == t);
	t->peeked.count = 0;
	bool own = !t->orphans.first; /* older ones are not */
	while (holder->held.last) /* from the back, so that the front of the lane is in the old order */
		holder_drop(t, holder->held.last, true, now_ms);
	ENSURE(holder->leases == 0);
	holder_gone(t, holder);
	orphans_propose(t, log, own ? holder : NULL, said(own ? holder->lost : NULL), now_ms);
	holder_free(t, holder);
}

/* It speaks of a lease that it has not, or not any more. What it has reported itself is answered by that report. */
static void tell_void(const struct tasks *t, struct holder *holder, const struct task_ref *ref)
{
	const struct hot *h = ref->task ? hot_find(t, ref->task) : NULL;
	const struct recent *r = &t->recent[ref->task & t->recent_mask];
	bool same = r->task == ref->task && r->attempt == ref->attempt && r->epoch == ref->epoch;
	if ((h && h->holder == holder && has_token(h, ref)) ||
	    (same && r->verb != REPORT_NONE && r->verb != REPORT_FAIL) || !t->config.hooks.signal)
		return;
	const struct signal_item item = { .ref = *ref, .signal = SIGNAL_LEASE_LOST, .code = ERR_STALE_LEASE };
	t->config.hooks.signal(t->config.hooks.ctx, holder, &item);
}

/* The leases in a client's list, by task. A client may still list an earlier lease of a task, so the latest one counts. */
static struct map64 listed_leases(struct tasks *t, const struct task_ref *held, uint32_t count)
{
	struct map64 listed = { NULL, 0, 0 };
	for (const struct task_ref *ref = held; count > 0; ref++, count--) {
		struct map64_slot *slot = ref->task ? map64_find(&listed, ref->task) : NULL;
		uint64_t token = (uint64_t)ref->epoch << 32 | ref->attempt;
		if (slot)
			slot->value = MAX_OF(slot->value, token);
		else if (ref->task)
			map64_add(&listed, ref->task, token, &t->memory);
	}
	return listed;
}

static bool is_listed(const struct map64 *listed, const struct hot *h)
{
	const struct map64_slot *slot = map64_find(listed, h->task);
	return slot && slot->value == ((uint64_t)h->epoch << 32 | h->acquired);
}

void tasks_holder_begun(struct tasks *t, struct holder *holder, const struct task_ref *held, uint32_t count)
{
	struct map64 listed = listed_leases(t, held, count);
	for (struct hot *h = holder->held.first; h; h = h->next)
		if (h->state == TASK_LEASED && h->life && !is_listed(&listed, h))
			h->life->left = false;
	map64_free(&listed, &t->memory);
}

void tasks_holder_keep(struct tasks *t, struct log *log, struct holder *holder, const struct task_ref *held, uint32_t count,
		       uint64_t now_ms)
{
	ENSURE(holder->tasks == t);
	struct map64 attempts = listed_leases(t, held, count);
	t->peeked.count = 0;
	for (struct hot *h = holder->held.last, *before; h; h = before) {
		before = h->prev;
		if (!h->settling && !is_listed(&attempts, h))
			holder_drop(t, h, false, now_ms);
		else if (!h->settling)
			beat(t, h, now_ms);
	}
	map64_free(&attempts, &t->memory);
	for (uint32_t i = 0; i < count; i++)
		tell_void(t, holder, &held[i]);
	orphans_propose(t, log, holder, "it reconnected without the task", now_ms);
}

void tasks_holder_remind(struct tasks *t, struct holder *holder, uint64_t now_ms)
{
	ENSURE(holder->tasks == t);
	for (struct hot *h = holder->held.first; h; h = h->next) {
		uint8_t phase = h->life ? h->life->phase : PHASE_NONE;
		if (h->settling)
			continue;
		if (h->cancelling)
			task_signal_left(t, h, phase == PHASE_INTERRUPTING ? SIGNAL_INTERRUPT : SIGNAL_CANCEL, ERR_CANCELLED,
					 h->cancel_ms - MIN_OF(h->cancel_ms, now_ms));
		else if (phase == PHASE_PAUSING || phase == PHASE_RESUMING || phase == PHASE_STEPPING)
			task_signal(t, h, phase == PHASE_PAUSING ? SIGNAL_PAUSE : phase == PHASE_STEPPING ? SIGNAL_STEP : SIGNAL_RESUME, ERR_OK);
		if (h->state == TASK_LEASED && h->life && h->life->recalled_ms)
			recall(t, h, now_ms);
		if (h->warned) {
			h->warned = false;
			view_timer(t, h);
		}
	}
}
