/* broker/tasks/tasks_report.c: what a worker says about the tasks it holds.
 *
 *   session -> TASKS_REPORT -> (start, extend, release: at once) or REC_SETTLE -> log
 *
 * Invariants
 *  1. Only the holder of the current (task, attempt, epoch) changes anything; everybody else gets a reason.
 *  2. From the append of its REC_SETTLE to the apply a task is `settling`: nobody else can settle or hand it out.
 *  3. If the log has no room, no item of the report that needs the log has changed anything. */
#include "finished/details.h"
#include "flow/hooks.h"
#include "lease/lease.h"
#include "life.h"
#include "lease/start.h"
#include "steps/journal.h"

#include "broker/state/blob_index.h"
#include "wire/msg/failure_text.h"

bool settle_propose_texts(struct log *log, enum applied_origin origin, const struct outcome *outcomes, uint32_t count,
			  struct span texts, const char *worker)
{
	const struct settle_parts parts = { .origin = origin, .outcomes = outcomes, .count = count, .data_bytes = texts.len,
					    .worker = span_str(worker), .names_worker = *worker != 0 };
	uint64_t addr;
	uint8_t *body = log_append(log, REC_SETTLE, settle_size(&parts), &addr);
	if (!body)
		return false;
	uint8_t *data = settle_write(body, &parts).data;
	if (texts.len > 0)
		memcpy(data, texts.data, texts.len);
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

/* What a report of the rightful holder leads to. */
static enum decision decide(struct tasks *t, struct hot *h, const struct report_item *i, uint64_t now_ms,
			    struct span data, struct outcome *item, enum err *code)
{
	const bool asks_to_start = i->verb == REPORT_START && i->flags & REPORT_FLAG_AWAIT && h->state == TASK_LEASED;
	if (asks_to_start && !lease_may_start(t))
		return AT_ONCE; /* the worker asks again, or gives the task back, when its connection ends */
	if (asks_to_start && task_expired(h, now_ms) && !may_be_running(h)) { /* a resent frame asks again for a task that has run */
		(void)lease_revoke(t, h, LEASE_START_TOO_LATE, now_ms);
		*code = ERR_STALE_LEASE;
		return REFUSED;
	}
	if (i->verb == REPORT_START) {
		lease_start(t, h, now_ms);
		return i->flags & REPORT_FLAG_AWAIT ? ANSWERED : AT_ONCE;
	}
	uint64_t delay = i->flags & REPORT_FLAG_DELAY ? i->delay_ms : NEVER;
	outcome_begin(item, h, OUTCOME_NONE, ERR_OK);
	item->verb = i->verb;
	item->app_code = i->app_code;
	item->size = i->size;
	switch ((enum report_verb)i->verb) {
	case REPORT_EXTEND:
		if (delay != NEVER)
			lease_extend(t, h, delay, now_ms);
		return AT_ONCE;
	case REPORT_COMPLETE:
		if (delay != NEVER && i->delay_ms != (h->life ? h->life->yields_next : 0)) {
			*code = ERR_AGAIN; /* yields that come before it are still on their way */
			return REFUSED;
		}
		item->kind = OUTCOME_DONE;
		if (may_archive_success(t, h->class) && archive_wants_success(t, h->class, h)) { /* for the history of the other nodes */
			item->started_ms = h->leased_ms + (h->started_after ? h->started_after - 1 : 0);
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
		item->kind = OUTCOME_DEAD;
		item->code = is_outcome_class(i->class_code) ? i->class_code : ERR_PERMANENT;
		return SETTLES;
	case REPORT_RELEASE:
		if (i->flags & REPORT_FLAG_SUSPEND && !h->cancelling) {
			if (steps_suspend(t, h, data, now_ms, item))
				return SUSPENDS;
			break;
		}
		item->size = 0;
		return lease_release(t, h, i, now_ms, item) ? SETTLES : ANSWERED;
	case REPORT_CANCELLED:
		if (!h->cancelling && !h->compensates && h->life && h->life->recalled_ms)
			return lease_recall_confirmed(t, h, now_ms, item) ? SETTLES : ANSWERED;
		if (!h->cancelling && !h->has_steps) { /* after a redrive, a replay can still end at a cancelled step */
			if (h->epoch != t->config.epoch)
				return lease_stopped_for_earlier_leader(t, h, now_ms, item) ? SETTLES : ANSWERED;
			*code = ERR_WRONG_STATE;
			return REFUSED;
		}
		item->kind = OUTCOME_CANCELLED;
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
	struct outcome *item = (void *)buf_extend(&t->scratch_items, m->count * sizeof *item);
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
		if (h->life)
			lease_renew(t, h, now_ms);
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
	struct outcome *items = (void *)t->scratch_items.data;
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
	const struct outcome *items = (const void *)t->scratch_items.data;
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
	uint32_t count = (uint32_t)(t->scratch_items.len / sizeof(struct outcome));
	const struct outcome *items = (const void *)t->scratch_items.data;
	const struct report_source *sources = (const void *)t->scratch_sources.data;
	bool named = sum.names_worker, kinds = false, may_have_logs = false;
	uint64_t bytes = sum.bytes;
	for (uint32_t k = 0; k < count; k++) {
		named = named || sources[k].item->verb == REPORT_FAIL || sources[k].item->verb == REPORT_REJECT;
		kinds = kinds || report_payload_kind(sources[k].item->flags) != PAYLOAD_INLINE;
		may_have_logs = may_have_logs || items[k].kind != OUTCOME_DONE;
	}
	if (named && may_have_logs) {
		bytes += report_fill_texts(t, holder, payload);
		payload = t->scratch_texts.len > 0 ? buf_span(&t->scratch_texts) : payload;
	}

	struct settle_parts parts = { .origin = APPLIED_REPORT, .outcomes = items, .count = count, .data_bytes = bytes, .has_kinds = kinds,
				      .worker = span_str(named ? holder->name : NULL), /* only failures and the history ask for it */
				      .names_worker = named };
	const size_t size = settle_size(&parts);
	const struct span details = named ? report_details(t, log, holder, m, size, may_have_logs) : span_of(NULL, 0);
	parts.data_bytes += details.len;

	uint64_t addr;
	uint8_t *body = full ? NULL : log_append(log, REC_SETTLE, size + details.len, &addr);
	if (!body) {
		for (uint32_t k = 0; k < count; k++) {
			sources[k].hot->settling = false;
			refuse_item(refused, refused_count, sources[k].item, ERR_RESOURCE_EXHAUSTED, sources[k].hot->state);
		}
		return false;
	}
	const struct settle_rest rest = settle_write(body, &parts);
	uint8_t *result = rest.data;
	for (uint32_t k = 0; k < count; k++) {
		if (kinds)
			rest.kinds[k] = report_payload_kind(sources[k].item->flags);
		struct span s = span_sub(payload, sources[k].offset, items[k].size);
		if (s.len > 0)
			memcpy(result, s.data, s.len);
		result += s.len;
		if (sources[k].hot->heap_index)
			view_timer(t, sources[k].hot);
	}
	if (details.len > 0)
		memcpy(result, details.data, details.len);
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
