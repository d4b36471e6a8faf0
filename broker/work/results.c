/* broker/work/results.c: who waits for which result, and RESULTS frames.
 *
 * In the flow: settle applied -> RESULTS -> socket.
 *
 * One table for the shard, task -> session, open addressing. When a task settles, its number goes to the ring of each session
 * that waits for it; the ring is pushed when the session has a connection with room.
 *
 * 1. A watch of a session that has ended is found stale by its generation and dropped when it is met or when the table grows.
 * 2. A result is read from the log when it is pushed, not kept; while it is being read the session's ring waits.
 * 3. session.awaited counts its watches and its ring. Room for them is asked for with the AWAIT or SUBMIT, so none is lost later. */
#include "archived.h"
#include "broker/lookup/task_lookup.h"
#include "broker/permit/blob.h"
#include "broker/permit/own_task.h"
#include "broker/tasks/flow/flow.h"
#include "broker/tasks/dedup/dedup.h"
#include "wire/msg/failure_text.h"
#include "work.h"
#include "broker/session/conn_checksum.h"

enum { RESULT_GONE = 255 }; /* beside the kinds of payloads: this one was not kept */
enum { FRAME_CAUSES_MAX = 128 };

/* What goes with an item of RESULTS. All of it is borrowed. */
struct result_extras {
	struct span bytes;
	struct cause cause;
};

static uint64_t hash_of(const struct shard *s, uint64_t task)
{
	uint64_t h = task * 0x9e3779b97f4a7c15u;
	return (h ^ h >> 32) & (s->work->watch_cap - 1);
}

static void insert(struct shard *s, const struct watch *w)
{
	uint64_t at = hash_of(s, w->task);
	while (s->work->watches[at].task != 0)
		at = (at + 1) & (s->work->watch_cap - 1);
	s->work->watches[at] = *w;
	s->work->watch_count++;
}

/* Drops stale watches, and doubles where that did not make room. */
static void rehash(struct shard *s)
{
	struct watch *old = s->work->watches;
	uint32_t old_cap = s->work->watch_cap, live = 0;
	for (uint32_t i = 0; i < old_cap; i++)
		live += old[i].task != 0 && session_get(s, old[i].session) != NULL;
	s->work->watch_cap = MAX_OF(old_cap, 1024u);
	while (live >= s->work->watch_cap / 4)
		s->work->watch_cap *= 2;
	s->work->watches = zalloc(size_mul(s->work->watch_cap, sizeof *s->work->watches));
	s->work->watch_count = 0;
	for (uint32_t i = 0; i < old_cap; i++)
		if (old[i].task != 0 && session_get(s, old[i].session) != NULL)
			insert(s, &old[i]);
	free(old);
}

static void erase(struct shard *s, uint64_t at)
{
	uint64_t mask = s->work->watch_cap - 1, hole = at;
	for (uint64_t i = (at + 1) & mask; s->work->watches[i].task != 0; i = (i + 1) & mask) {
		uint64_t home = hash_of(s, s->work->watches[i].task);
		if (((i - home) & mask) >= ((i - hole) & mask)) {
			s->work->watches[hole] = s->work->watches[i];
			hole = i;
		}
	}
	s->work->watches[hole].task = 0;
	s->work->watch_count--;
}

static bool same_ref(struct session_ref a, struct session_ref b)
{
	return a.slot == b.slot && a.generation == b.generation;
}

static void count_in(struct session *session)
{
	errands_of(session)->awaited++;
	tenant_take(session->tenant, STOCK_RESULTS, 1);
}

static void count_out(struct session *session, uint64_t count)
{
	errands_of(session)->awaited -= count;
	tenant_give(session->tenant, STOCK_RESULTS, count);
}

uint64_t results_room(const struct session *session, bool updates)
{
	uint64_t max = session->shard->config.watches_max, room = tenant_room(session->tenant, STOCK_RESULTS, max);
	return updates ? MIN_OF(room, tenant_room(session->tenant, STOCK_STREAMS, max)) : room;
}

static struct watch *find(const struct session *session, uint64_t task)
{
	struct shard *s = session->shard;
	struct watch *all = s->work->watches;
	for (uint64_t at = all ? hash_of(s, task) : 0; all && all[at].task != 0; at = (at + 1) & (s->work->watch_cap - 1)) {
		if (all[at].task == task && same_ref(all[at].session, session->ref))
			return &all[at];
		shard_looks(s, all[at].task == task);
	}
	return NULL;
}

bool results_awaited(const struct shard *s, uint64_t task)
{
	const struct watch *all = s->work->watches;
	if (s->work->watch_count == 0)
		return false;

	for (uint64_t at = hash_of(s, task); all[at].task != 0; at = (at + 1) & (s->work->watch_cap - 1))
		if (all[at].task == task)
			return true;
	return false;
}

void results_watch(struct session *session, uint64_t first_task, uint32_t count)
{
	struct shard *s = session->shard;
	flow_awaited(s->tasks, first_task, count);
	for (uint64_t task = first_task; task < first_task + count; task++) {
		if (s->work->watch_count >= s->work->watch_cap / 2)
			rehash(s);
		if (find(session, task))
			continue;
		insert(s, &(struct watch){ task, session->ref });
		count_in(session);
	}
}

void results_forget(struct session *session, uint64_t task)
{
	const struct watch *w = find(session, task);
	if (!w)
		return;
	erase(session->shard, (uint64_t)(w - session->shard->work->watches));
	count_out(session, 1);
}

/* ---- rings ---- */

void results_list(struct shard *s, struct session *session)
{
	if (session->errands->results_listed || !session->conn || session->errands->results_count == 0)
		return;
	struct errands *er = errands_of(session);
	er->results_listed = true;
	er->results_next = NULL;
	*s->work->results_tail = session;
	s->work->results_tail = &er->results_next;
}

static void ring_push(struct shard *s, struct session *session, uint64_t task)
{
	struct errands *er = errands_of(session);
	if (er->results_count == er->results_cap) {
		uint32_t cap = er->results_cap ? er->results_cap * 2 : 16;
		uint64_t *ring = zalloc(size_mul(cap, sizeof *ring));
		for (uint32_t i = 0; i < er->results_count; i++)
			ring[i] = er->results[(er->results_head + i) & (er->results_cap - 1)];
		free(er->results);
		er->results = ring;
		er->results_cap = cap;
		er->results_head = 0;
	}
	er->results[(er->results_head + er->results_count++) & (er->results_cap - 1)] = task;
	count_in(session);
	results_list(s, session);
}

static uint64_t ring_pop(struct session *session)
{
	struct errands *er = errands_of(session);
	uint64_t task = er->results[er->results_head];
	ENSURE(er->results_count > 0);
	er->results_head = (er->results_head + 1) & (er->results_cap - 1);
	er->results_count--;
	count_out(session, 1);
	return task;
}

void results_end(struct session *session, struct shard *s)
{
	struct errands *er = errands_of(session);
	count_out(session, er->awaited);
	if (er->results_listed) {
		struct session **in = &s->work->results;
		while (*in != session)
			in = &errands_of(*in)->results_next;
		*in = er->results_next;
		if (!*in)
			s->work->results_tail = in;
		er->results_listed = false;
	}
	free(er->results);
	er->results = NULL;
	er->results_count = 0;
}

void results_ready(struct shard *s, struct session *session, uint64_t task)
{
	ring_push(s, session, task);
}

void results_settled(struct shard *s, uint64_t task)
{
	if (s->work->watch_count == 0)
		return;
	uint64_t at = hash_of(s, task);
	while (s->work->watches[at].task != 0) {
		if (s->work->watches[at].task != task) {
			at = (at + 1) & (s->work->watch_cap - 1);
			continue;
		}
		struct session *session = session_get(s, s->work->watches[at].session);
		erase(s, at); /* moves others up: look at this place again */
		if (session)
			count_out(session, 1);
		if (session && !streams_final(s, task, session))
			ring_push(s, session, task);
	}
}

static bool is_final(uint32_t state)
{
	return state >= TASK_DONE && state < TASK_STATES;
}

/* Final and unknown ones are answered from the ring, like those that settle later. False: watches_max is reached. */
static bool await_one(struct session *session, uint64_t task, bool want_updates, uint32_t from_yield)
{
	struct shard *s = session->shard;
	struct found_task found;
	bool there = task_lookup(session, NULL, tasks_result_source(s->tasks, task), ACCESS_SEE, &found, NULL) == ERR_OK;
	bool open = there && !is_final(found.view.state), updates = want_updates && there;
	shard_looks(s, 4);
	if (results_room(session, updates) == 0 && !(open && find(session, task)))
		return false;
	if (open) {
		results_watch(session, task, 1);
		hold_end_deferral(s);
	}
	if (updates)
		streams_open(s, task, 1, session, from_yield);
	if (!open && !(updates && streams_final(s, task, session)))
		ring_push(s, session, task);
	return true;
}

static void refuse(struct conn *c, uint32_t correlation)
{
	const struct msg_error error = {
		.code = ERR_RESOURCE_EXHAUSTED, .kind = FRAME_AWAIT, .cause = cause_of_limit(REFUSED_watches_max),
		.text = span_str("too many results are awaited: watches_max or this principal's share of it is reached"),
	};
	if (c)
		conn_refuse(c, &error, correlation);
}

enum err results_await(struct conn *c, const struct msg_tasks *m, uint32_t correlation)
{
	for (uint32_t i = 0; i < m->tasks.count; i++) {
		if (await_one(c->session, m->tasks.at[i], m->want_updates, i < m->from_yield.count ? m->from_yield.at[i] : 0))
			continue;
		refuse(c, correlation);
		break;
	}
	return ERR_OK;
}

void results_again(struct session *session, const struct confirm_run *run, bool updates)
{
	uint32_t i = 0;
	while (i < run->count && await_one(session, run->first_task + i, updates, 0))
		i++;
	if (i < run->count)
		refuse(session->conn, 0);
}

/* ---- pushing ---- */

static void archived_item_of(struct session *session, const struct history_row *row, struct result_item *item,
			     struct result_extras *out, uint8_t *kind)
{
	struct archived_outcome outcome = archived_outcome(session, row);
	outcome.item.task = item->task;
	*item = outcome.item;
	out->bytes = outcome.bytes;
	out->cause = outcome.gone ? no_cause() : failure_cause_for(session, row->info.log);
	*kind = outcome.gone ? RESULT_GONE : outcome.kind;
	blob_grant_payload(session, outcome.kind, outcome.bytes);
}

/* `refusal` and `why` are from task_lookup. Returns ERR_AGAIN if the answer has to wait. */
static enum err refused_item_of(const struct session *session, uint64_t task, enum err refusal, const char *why, struct result_item *item,
				struct span *bytes)
{
	if (refusal == ERR_NOT_FOUND)
		refusal = own_task_refusal(session, task);
	if (refusal == ERR_UNAVAILABLE && session->features & FEATURE_REASONS) /* other clients take a text for the task's own failure */
		*bytes = span_str(why);

	item->code = (uint16_t)refusal;
	item->size = (uint32_t)bytes->len;
	return refusal == ERR_AGAIN ? refusal : ERR_OK;
}

/* One item and the bytes that go with it. ERR_AGAIN: they are being read. ERR_NOT_READY: the history must be searched first.
 * ERR_WRONG_STATE: it is not final any more. The bytes of a refusal are in `why`. */
static enum err item_of(struct session *session, uint64_t task, struct result_item *item, struct result_extras *out, uint8_t *kind,
			char why[256])
{
	struct shard *s = session->shard;
	struct span *bytes = &out->bytes;
	struct found_task found;
	*item = (struct result_item){ .task = task, .code = ERR_NOT_FOUND };
	*out = (struct result_extras){ .cause = no_cause() };
	*kind = PAYLOAD_INLINE;
	task = tasks_result_source(s->tasks, task);

	enum err e = task_lookup(session, NULL, task, ACCESS_SEE, &found, why);
	if (!found.in_memory || found.view.gone) {
		const struct task_rows *rows;
		if (!archived_rows(session, task, &rows))
			return ERR_NOT_READY;
		if (rows)
			e = task_lookup(session, rows, task, ACCESS_SEE, &found, why);
	}
	if (e != ERR_OK)
		return refused_item_of(session, task, e, why, item, bytes);
	if (found.in_history) {
		archived_item_of(session, &found.row, item, out, kind);
		return ERR_OK;
	}

	const struct task_view *view = &found.view;
	if (!is_final(view->state))
		return ERR_WRONG_STATE;
	item->code = view->code;
	item->app_code = view->app_code;
	item->state = state_told(session->features, (uint8_t)view->state, view->code);
	item->failed = (uint8_t)MIN_OF(view->failed, 255u);
	item->yields = view->yields;
	if (view->result_addr == 0 || view->result_size == 0) {
		*bytes = view->asked;
		item->size = (uint32_t)bytes->len;
		*kind = view->gone ? RESULT_GONE : PAYLOAD_INLINE;
		return ERR_OK;
	}
	struct log_record record;
	e = log_fetch(s->log, view->result_addr, &record);
	if (e == ERR_AGAIN || e == ERR_RESOURCE_EXHAUSTED)
		return ERR_AGAIN;
	if (e != ERR_OK) {
		shard_note(s, SHARD_ERROR, "results", "damaged", "task=%llu code=%s", (unsigned long long)task, err_name(e));
		item->code = (uint16_t)(e == ERR_IO ? ERR_DAMAGED : e);
		return ERR_OK;
	}
	*bytes = settle_record_next(&record, task, kind, &s->work->result_place);
	if (view->state != TASK_DONE) {
		*bytes = failure_shown(*bytes, session->features & FEATURE_DETAILS);
		out->cause = failure_cause_for(session, settle_record_detail(&record, task).log);
	}
	blob_grant_payload(session, *kind, *bytes);
	item->size = (uint32_t)bytes->len;
	return ERR_OK;
}

/* Of those that were collected: which are gone, and with them what kinds the others are. False: none is gone. */
static bool sort_gone(struct shard *s, uint32_t count, bool *kinds)
{
	bool any = false;
	*kinds = false;
	for (uint32_t i = 0; i < count; i++) {
		s->work->result_gone[i] = s->work->result_kinds[i] == RESULT_GONE;
		any = any || s->work->result_gone[i];
		if (s->work->result_gone[i])
			s->work->result_kinds[i] = PAYLOAD_INLINE;
		*kinds = *kinds || s->work->result_kinds[i] != PAYLOAD_INLINE;
	}
	return any;
}

/* One frame at most. True: it has more to push and room for it. */
static bool push_some(struct shard *s, struct session *session)
{
	struct errands *er = errands_of(session);
	uint32_t count = 0, pieces = 0, cause_count = 0;
	struct item_cause causes[FRAME_CAUSES_MAX] __attribute__((uninitialized));
	size_t bytes = 0;
	bool kinds = false;
	char why[256];
	enum err e = ERR_OK;
	struct conn *c = session->conn;
	if (!c || c->closing || conn_behind(c))
		return false; /* listed again when it has drained, or is resumed */
	while (er->results_count > 0 && count < DELIVER_TASKS_MAX && cause_count < FRAME_CAUSES_MAX) {
		uint64_t task = er->results[er->results_head];
		struct result_extras extras;
		e = item_of(session, task, &s->work->result_items[count], &extras, &s->work->result_kinds[count], why);
		const struct span piece = extras.bytes;
		if (e == ERR_WRONG_STATE) { /* a dead letter that was put back: the wait goes on */
			results_watch(session, ring_pop(session), 1);
			continue;
		}
		if (e != ERR_OK)
			break;
		if (task != 0 && streams_final(s, task, session)) { /* its yields were asked for again meanwhile: it follows those */
			(void)ring_pop(session);
			continue;
		}
		if (count > 0 && bytes + piece.len > LIMIT_PAYLOAD_BYTES)
			break;
		bytes += piece.len;
		kinds = kinds || s->work->result_kinds[count] != PAYLOAD_INLINE;
		if (piece.len > 0)
			s->work->result_pieces[pieces++] = piece;
		if (extras.cause.reason.len > 0)
			causes[cause_count++] = (struct item_cause){ count, extras.cause };
		count++;
		(void)ring_pop(session);
		if (piece.data == (const uint8_t *)why) /* the next item would overwrite it */
			break;
	}
	if (count == 0) {
		chain_append(e == ERR_NOT_READY ? &s->work->archived_queue : &s->work->fetching, &er->fetching);
		return false;
	}
	confirm_encode(c); /* the confirm of a task goes before its result */
	bool gone = kinds && sort_gone(s, count, &kinds);
	const struct msg_results m = { .items = s->work->result_items, .count = count, .kinds = s->work->result_kinds,
				       .kind_count = kinds ? count : 0, .gone = s->work->result_gone, .gone_count = gone ? count : 0,
				       .causes = { .at = causes, .count = cause_count } };
	const size_t begin = conn_out(c)->len;
	(gone ? msg_encode_results_gone : msg_encode_results)(conn_out(c), &m, s->work->result_pieces, pieces);
	conn_adapt_checksum(c, begin);
	s->counters.results_total += count;
	conn_touch(c);
	if (er->results_count == 0 && er->results_cap > 1024) {
		free(er->results);
		er->results = NULL;
		er->results_cap = er->results_head = 0;
	}
	return er->results_count > 0;
}

bool results_run(struct shard *s)
{
	struct session *session = s->work->results;
	s->work->results = NULL;
	s->work->results_tail = &s->work->results;
	while (session) {
		struct session *next = session->errands->results_next;
		errands_of(session)->results_listed = false;
		if (push_some(s, session))
			results_list(s, session);
		session = next;
	}
	return s->work->results != NULL;
}
