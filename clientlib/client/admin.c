/* clientlib/client/admin.c: questions and administration. In the flow: call -> REQUEST -> broker -> REPLY -> rows to the caller.
 *
 * 1. One request at a time, answered by its correlation; the rows borrow the frame, so they are handed out while it is read.
 * 2. A question whose connection broke is asked again within its deadline. A change is not: whether it was made cannot be
 *    known, and the caller is told so. */
#include "clientlib/client/admin/admin_private.h"
#include "client.h"
#include "login.h"
#include "clientlib/client/admin/dead.h"
#include "clientlib/client/admin/find.h"
#include "clientlib/client/admin/erase_rest.h"
#include "flow_options.h"
#include "head_options.h"
#include "move.h"

struct call { struct msg msg; reply_fn *fn; void *arg; bool question; };

static void keep_failure_text(struct admin *a, struct span text)
{
	free(a->text);
	a->text = strndup(text.len ? (const char *)text.data : "", MIN_OF(text.len, 400u));
	ENSURE(a->text != NULL);
}

void admin_take_reply(struct hlk *c, uint32_t correlation, const struct msg_reply *m)
{
	struct admin *a = &c->admin;
	if (token_ask_reply(c, correlation, m))
		return;
	const struct cause cause = cause_of_refusal(m->code, m->cause, m->text);
	if (many_take(c, correlation, m->code, cause, m->text, m) || !a->sent || a->done || correlation != a->correlation)
		return;
	a->done = true;
	a->code = m->code;
	(void)cause_hold(&a->cause, cause);
	if (m->code != ERR_OK)
		keep_failure_text(a, m->text.len ? m->text : span_str(err_text(m->code)));
	else if (a->fn)
		a->fn(c, m, a->arg);
}

bool admin_refused(struct hlk *c, uint32_t correlation, int code, struct cause cause, struct span text)
{
	struct admin *a = &c->admin;
	if (many_take(c, correlation, code, cause, text, NULL) ||
	    token_ask_reply(c, correlation, &(struct msg_reply){ .code = (uint16_t)code, .text = text, .cause = cause }))
		return true;
	if (!a->sent || correlation != a->correlation)
		return false;
	a->done = true;
	a->code = code;
	(void)cause_hold(&a->cause, cause);
	keep_failure_text(a, text);
	return true;
}

bool admin_keep_reply(struct hlk *c, uint32_t correlation, struct span frame)
{
	struct admin *a = &c->admin;
	if (!a->in_handler || !a->sent || correlation != a->correlation || a->reply.len > 0)
		return false;
	buf_append(&a->reply, frame.data, frame.len);
	return true;
}

/* So the callbacks of its rows run in the thread that has asked. */
static void run_kept_reply(struct hlk *c)
{
	struct buf bytes = spare_take(&c->admin.reply);
	struct frame frame;
	size_t used, need;
	char text[128];
	ENSURE(frame_decode(buf_span(&bytes), LIMIT_FRAME_BYTES, &frame, &used, &need, text) == ERR_OK);
	c->admin.sent = true; /* the connection may have ended since */
	session_handled(c, &frame);
	buf_free(&bytes);
}

void admin_down(struct hlk *c)
{
	struct admin *a = &c->admin;
	many_down(c);
	token_asks_end(c, HLK_NETWORK);
	if (a->sent && !a->done)
		a->sent = false;
}

static int call_wait(struct hlk *c, struct call *call, const char *what)
{
	struct admin *a = &c->admin;
	bool was_sent = false;
	uint64_t store = c->session.store;
	struct transit_timer timer = transit_timer_of_client(c);
	int code = client_may_wait(c);
	while (code == HLK_OK && a->in_handler)
		code = transit_wait(c, &timer);
	if (code != HLK_OK)
		return code;
	free(a->text);
	free(a->cause);
	*a = (struct admin){ .fn = call->fn, .arg = call->arg, .correlation = client_correlation(c), .in_handler = loop_in_callback(c->loop) };
	c->handlers.waits += a->in_handler;
	call->msg.kind = FRAME_REQUEST;
	while (!a->done && code == HLK_OK) {
		if (!a->sent && was_sent && !call->question)
			code = error_set(c, HLK_NETWORK, "the connection was lost before the broker replied to %s", what);
		else if (!a->sent && store != 0 && store != c->session.store && call->msg.request.tasks.count > 0)
			code = error_set(c, HLK_FOREIGN, "%s was not sent: the client is now connected to a different store, where the ids mean other tasks",
					 what);
		else if (!a->sent && net_ready(c))
			code = request_supported(c, &call->msg.request);
		if (code != HLK_OK)
			break;
		if (!a->sent && move_allows_requests(c) && probe_passed(c)) {
			session_send(c, &call->msg, a->correlation);
			a->sent = was_sent = true;
		}
		code = transit_wait(c, &timer);
		if (a->reply.len > 0)
			run_kept_reply(c);
	}
	c->handlers.waits -= a->in_handler;
	a->sent = a->in_handler = false;
	bool changes = !call->question || call->msg.request.verb == VERB_CLUSTER_ADD; /* a change that is safe to ask for again */
	if (!a->done)
		return !changes ? code : outcome_error(c, was_sent ? OUTCOME_UNKNOWN_CHANGE : NULL);
	if (a->code == ERR_OK)
		return HLK_OK;

	if (strcmp(a->text, err_text((uint32_t)a->code)) == 0) /* a general text names no object */
		(void)error_set(c, a->code, "%s failed: %s", what, a->text);
	else
		(void)error_set(c, a->code, "%s", a->text);
	return error_because(c, cause_kept(cause_held(a->cause)));
}

static struct call *call_new(enum verb verb, const char *name)
{
	struct call *call = calloc(1, sizeof *call); /* large */
	ENSURE(call != NULL);
	call->msg.request.verb = (uint16_t)verb;
	call->msg.request.name = span_str(name);
	call->msg.request.limit = 100;
	call->msg.request.settings = QUEUE_SETTINGS_UNSET;
	return call;
}

/* Can it be written as a frame? The broker judges the rest. */
static int call_check(struct hlk *c, const struct msg_request *r, const char *what)
{
#define FITS_int(value) ((value) == (int32_t)(value))
#define FITS_long(value) true
#define SETTING(name, initial, kind, wire, ...) { r->settings.name, FITS_##wire(r->settings.name) },
	const struct { int64_t value; bool fits; } narrow[] = { QUEUE_SETTINGS(SETTING) };
#undef SETTING
	if (r->name.len > LIMIT_NAME_BYTES)
		return error_set(c, HLK_TOO_BIG, "the name for %s is longer than %d bytes", what, LIMIT_NAME_BYTES);
	size_t filters = r->text.len + r->type.len + r->key.len + r->group.len + r->header.len + r->worker.len + r->flow_key.len;
	if (filters + r->spec.len + r->target.len + r->payload.len + r->tasks.count * sizeof *r->tasks.at > LIMIT_META_BYTES - 1024)
		return error_set(c, HLK_TOO_BIG, "the request for %s is larger than %d bytes", what, LIMIT_META_BYTES - 1024);
	for (size_t i = 0; i < COUNT_OF(narrow); i++)
		if (!narrow[i].fits)
			return error_set(c, HLK_INVALID_INPUT, "a setting for %s is out of range: %lld", what, (long long)narrow[i].value);
	return HLK_OK;
}

static int call_end(struct hlk *c, struct call *call, const char *what)
{
	int code = call_check(c, &call->msg.request, what);
	if (code == HLK_OK)
		code = call_wait(c, call, what);
	free(call);
	return code;
}

int admin_ask(struct hlk *c, const struct msg_request *request, bool question, const char *what, reply_fn *fn, void *arg)
{
	struct call *call = call_new((enum verb)request->verb, NULL);
	struct queue_settings unset = call->msg.request.settings;
	call->msg.request = *request;
	call->msg.request.settings = unset;
	call->question = question;
	call->fn = fn;
	call->arg = arg;
	return call_end(c, call, what);
}

static int simple(struct hlk *c, enum verb verb, const char *name, const char *what, reply_fn *fn, void *arg)
{
	struct call *call = call_new(verb, name);
	call->fn = fn;
	call->arg = arg;
	return call_end(c, call, what);
}

/* Strings of a verified FlatBuffer end in a zero byte. */
static const char *text_of(struct span s)
{
	return s.data ? (const char *)s.data : "";
}

/* ---- rows ---- */

/* The public struct can never grow. It has the first settings of the table, in the same order. */
#define SETTING_AT(name) _Static_assert(offsetof(struct hlk_queue_settings, name) == offsetof(struct queue_settings, name), #name);
SETTING_AT(length_max) SETTING_AT(max_attempts) SETTING_AT(lease_ms) SETTING_AT(backoff_min_ms) SETTING_AT(backoff_max_ms)
SETTING_AT(expires_ms) SETTING_AT(retention_ms) SETTING_AT(selection) SETTING_AT(fair) SETTING_AT(redelivery) SETTING_AT(heartbeat_ms)
SETTING_AT(renew) SETTING_AT(inline_max)
_Static_assert(sizeof(struct hlk_queue_settings) == 13 * sizeof(int64_t), "released programs have this size built in");

struct whole_queue_row { struct hlk_queue_row row; struct queue_settings settings; };

const struct queue_settings *admin_row_settings(const struct hlk_queue_row *row)
{
	return &((const struct whole_queue_row *)row)->settings;
}

struct queue_rows { hlk_queue_fn *each; void *ctx; uint64_t next; };
static void queue_rows(struct hlk *c, const struct msg_reply *m, void *arg)
{
	struct queue_rows *rows = arg;
	(void)c;
	rows->next = m->next;
	for (uint32_t i = 0; i < m->queue_count; i++) {
		struct queue_info q;
		msg_reply_queue(m, i, &q);
		struct hlk_queue_row row = {
			.name = text_of(q.name), .paused = q.paused, .closed = q.closed,
			.ready = q.ready, .leased = q.leased, .scheduled = q.scheduled, .dead = q.dead,
			.submitted_total = q.submitted_total, .done_total = q.done_total,
			.failed_total = q.failed_total, .expired_total = q.expired_total,
			.cancelled_total = q.cancelled_total, .dead_total = q.dead_total, .workers = q.workers, .blocked = q.blocked,
			.weights = text_of(q.weights), .oldest_ready_ms = q.oldest_ready_ms,
			.payload_bytes = q.has_payload_bytes ? (int64_t)q.payload_bytes : -1,
		};
		memcpy(&row.settings, &q.settings, sizeof row.settings);
		const struct whole_queue_row whole = { row, q.settings };
		rows->each(&whole.row, rows->ctx);
	}
}

/* An older broker tells the size of a blob only with the blob's name. A task without a type has lost its record. */
static int64_t payload_bytes_of(const struct task_info *t)
{
	if (t->payload_kind != PAYLOAD_BLOB)
		return t->type.len > 0 && !t->erased ? (int64_t)t->size : -1;

	struct blob_ref ref = { .size = t->blob_size };
	if (t->payload.len == sizeof ref)
		memcpy(&ref, t->payload.data, sizeof ref);
	return ref.size > 0 ? (int64_t)ref.size : -1;
}

struct task_rows { hlk_task_row_fn *each; void *ctx; uint64_t *cursor, *history_from_ms; char *unreached; };
static void task_rows(struct hlk *c, const struct msg_reply *m, void *arg)
{
	const struct task_rows *rows = arg;
	(void)c;
	if (rows->cursor)
		*rows->cursor = m->next;
	if (rows->history_from_ms)
		*rows->history_from_ms = m->history_from_ms;
	if (rows->unreached && m->text.len > 0)
		(void)snprintf(rows->unreached, 256, "%.*s", (int)m->text.len, (const char *)m->text.data);
	for (uint32_t i = 0; i < m->task_count; i++) {
		struct task_info t;
		msg_reply_task(m, i, &t);
		struct head_options sent;
		struct hlk_attempt_row attempts[LIMIT_HISTORY];
		struct hlk_process_row processes[LIMIT_HISTORY];
		for (uint32_t k = 0; k < t.attempt_count; k++) {
			processes[k] = (struct hlk_process_row){ text_of(t.attempts[k].process.host), t.attempts[k].process.pid };
			attempts[k] = (struct hlk_attempt_row){ t.attempts[k].attempt, t.attempts[k].time_ms, t.attempts[k].code,
								t.attempts[k].app_code, text_of(t.attempts[k].worker),
								text_of(t.attempts[k].text) };
		}
		const struct hlk_task_row row = {
			.task = t.task, .state = task_state_name(t.state), .type = text_of(t.type), .queue = text_of(t.queue),
			.reason = text_of(t.reason), .worker = text_of(t.worker), .key = text_of(t.key),
			.priority = t.priority + 1, .submitted_ms = t.submitted_ms, .ready_ms = t.ready_ms,
			.expires_ms = t.expires_ms, .settled_ms = t.settled_ms, .acquired = t.acquired, .failed = t.failed,
			.max_attempts = t.max_attempts, .app_code = t.app_code, .code = t.code, .size = t.size,
			.result = t.result.data, .result_size = t.result.len,
			.payload = t.payload.data, .payload_size = t.payload.len, .phase = phase_name(t.phase),
			.payload_kind = (enum hlk_payload_kind)t.payload_kind, .result_kind = (enum hlk_payload_kind)t.result_kind,
			.progress = t.progress / 1e6, .progress_text = text_of(t.progress_text), .yields = t.yields,
			.parent = t.parent, .root = t.root, .attempts = attempts, .attempt_count = t.attempt_count,
			.waits = t.waits, .waits_for = t.waits_for, .group = text_of(t.group), .after_group = text_of(t.after_group),
			.result_total = t.result_size, .gone = t.gone, .principal = text_of(t.principal),
			.leased_ms = t.leased_ms, .started_ms = t.started_ms,
			.options = head_options_read(t.head, &sent), .replaced_by = t.replaced_by, .erased = t.erased, .archived = t.archived,
			.vnet = text_of(t.vnet), .host = text_of(t.process.host), .pid = t.process.pid, .attempt_processes = processes,
			.log = text_of(t.log), .running_steps = text_of(t.running_steps), .failing_step = text_of(t.failing_step),
			.error_reason = text_of(t.cause.reason), .error_subject = text_of(t.cause.subject),
			.has_steps = c->session.features & FEATURE_FACTS ? t.has_steps : -1, .unread = t.unread,
			.compensation = compensation_name(t.compensation), .hold_reason = text_of(t.hold_reason),
			.hold_text = text_of(t.hold_text), .unreached_step = text_of(t.unreached_step), .payload_bytes = payload_bytes_of(&t),
		};
		rows->each(&row, rows->ctx);
	}
}

struct worker_rows { hlk_worker_fn *each; void *ctx; uint64_t next; };
static void worker_rows(struct hlk *c, const struct msg_reply *m, void *arg)
{
	struct worker_rows *rows = arg;
	(void)c;
	rows->next = m->next;
	for (uint32_t i = 0; i < m->worker_count; i++) {
		struct worker_info w;
		msg_reply_worker(m, i, &w);
		const char *entries[COUNT_OF(w.entries)];
		for (uint32_t e = 0; e < w.entry_count; e++)
			entries[e] = text_of(w.entries[e]);
		const struct hlk_worker_row row = { text_of(w.name), text_of(w.address), entries, w.entry_count,
						    w.credit, w.leased, w.connected_ms, w.session, w.away, w.draining, w.stuck,
						    text_of(w.process.host), w.process.pid, w.blocked };
		rows->each(&row, rows->ctx);
	}
}

struct stat_rows { hlk_stat_fn *each; void *ctx; };
static void stat_rows(struct hlk *c, const struct msg_reply *m, void *arg)
{
	const struct stat_rows *rows = arg;
	(void)c;
	for (uint32_t i = 0; i < m->stat_count; i++) {
		struct stat_item s;
		msg_reply_stat(m, i, &s);
		rows->each(text_of(s.name), s.value, rows->ctx);
	}
}

static void count_out(struct hlk *c, const struct msg_reply *m, void *arg)
{
	(void)c;
	if (arg)
		*(uint64_t *)arg = m->count;
}

/* ---- queues ---- */

static int ask_queues(struct hlk *c, enum verb verb, const char *queue, const char *what, hlk_queue_fn *each, void *ctx)
{
	struct queue_rows rows = { each, ctx, 0 };
	int code;
	do {
		struct call *call = call_new(verb, queue);
		call->question = true;
		call->msg.request.limit = 1000;
		call->msg.request.cursor = rows.next;
		call->fn = queue_rows;
		call->arg = &rows;
		code = call_end(c, call, what);
	} while (code == HLK_OK && rows.next != 0);
	return code;
}

int hlk_queue_list(struct hlk *c, hlk_queue_fn *each, void *ctx)
{
	return ask_queues(c, VERB_QUEUE_LIST, NULL, "queue list", each, ctx);
}

int hlk_queue_show(struct hlk *c, const char *queue, hlk_queue_fn *each, void *ctx)
{
	return ask_queues(c, VERB_QUEUE_SHOW, queue, "queue show", each, ctx);
}

static int set_queue(struct hlk *c, enum verb verb, const char *queue, const struct hlk_queue_settings *s, const char *what)
{
	struct call *call = call_new(verb, queue);
	if (s)
		memcpy(&call->msg.request.settings, s, sizeof *s);
	return call_end(c, call, what);
}

int hlk_queue_create(struct hlk *c, const char *queue, const struct hlk_queue_settings *settings)
{
	return set_queue(c, VERB_QUEUE_CREATE, queue, settings, "queue create");
}

int hlk_queue_set(struct hlk *c, const char *queue, const struct hlk_queue_settings *settings)
{
	return set_queue(c, VERB_QUEUE_SET, queue, settings, "queue set");
}

int admin_change(struct hlk *c, enum verb verb, const char *name, const struct queue_settings *settings, const char *what)
{
	struct hlk *locked = shared_enter(c);
	struct call *call = call_new(verb, name);
	if (settings)
		call->msg.request.settings = *settings;
	int code = call_end(c, call, what);
	shared_leave(locked, code);
	return code;
}

int hlk_queue_weigh(struct hlk *c, const char *queue, const char *pattern, uint32_t weight)
{
	struct call *call = call_new(VERB_QUEUE_WEIGH, queue);
	call->msg.request.text = span_str(pattern);
	call->msg.request.limit = weight;
	return call_end(c, call, "queue weigh");
}

int hlk_queue_remove(struct hlk *c, const char *queue)
{
	return simple(c, VERB_QUEUE_REMOVE, queue, "queue remove", NULL, NULL);
}

int hlk_queue_pause(struct hlk *c, const char *queue, bool paused)
{
	return simple(c, paused ? VERB_QUEUE_PAUSE : VERB_QUEUE_RESUME, queue, paused ? "queue pause" : "queue resume",
		      NULL, NULL);
}

int hlk_queue_purge(struct hlk *c, const char *queue, uint64_t *count)
{
	return simple(c, VERB_QUEUE_PURGE, queue, "queue purge", count_out, count);
}

/* ---- tasks ---- */

struct task_query { enum verb verb; const char *queue, *what; uint64_t task; uint8_t state; uint32_t limit; };

static int ask_tasks(struct hlk *c, const struct task_query *q, uint64_t *cursor, hlk_task_row_fn *each, void *ctx)
{
	struct task_rows rows = { .each = each, .ctx = ctx, .cursor = cursor };
	struct call *call = call_new(q->verb, q->queue);
	struct msg_request *r = &call->msg.request;
	uint64_t task = q->task;
	call->question = true;
	call->fn = task_rows;
	call->arg = &rows;
	r->limit = q->limit ? q->limit : 100;
	r->state = q->state;
	r->cursor = cursor ? *cursor : 0;
	if (task)
		r->tasks = (struct u64s){ &task, 1 };
	return call_end(c, call, q->what);
}

int hlk_group_members(struct hlk *c, const char *name, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each, void *ctx)
{
	const struct task_query q = { .verb = VERB_GROUP_MEMBERS, .queue = name, .limit = limit, .what = "group members" };
	return ask_tasks(c, &q, cursor, each, ctx);
}

int hlk_queue_peek_from(struct hlk *c, const char *queue, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each, void *ctx)
{
	const struct task_query q = { .verb = VERB_QUEUE_PEEK, .queue = queue, .limit = limit, .what = "queue peek" };
	return ask_tasks(c, &q, cursor, each, ctx);
}

struct peek { hlk_task_row_fn *each; void *ctx; uint32_t left; };
static void peek_row(const struct hlk_task_row *row, void *arg)
{
	struct peek *peek = arg;
	peek->left -= peek->left > 0;
	peek->each(row, peek->ctx);
}

/* A page holds what fits into a frame, and may be empty where the broker had to look far. */
int hlk_queue_peek(struct hlk *c, const char *queue, uint32_t limit, hlk_task_row_fn *each, void *ctx)
{
	struct peek peek = { each, ctx, limit ? limit : 100 };
	uint64_t cursor = 0;
	int code;
	do
		code = hlk_queue_peek_from(c, queue, peek.left, &cursor, peek_row, &peek);
	while (code == HLK_OK && cursor != 0 && peek.left > 0);
	return code;
}

int hlk_task_show(struct hlk *c, uint64_t task, hlk_task_row_fn *each, void *ctx)
{
	/* PEEK is SHOW with the payload, which a row has room for. */
	const struct task_query q = { .verb = VERB_TASK_PEEK, .task = task, .what = "task show" };
	return ask_tasks(c, &q, NULL, each, ctx);
}

int find_by_id(struct hlk *c, uint64_t task, hlk_task_row_fn *each, void *ctx)
{
	const struct task_query q = { .verb = VERB_TASK_SHOW, .task = task, .what = "task show" };
	struct hlk *locked = shared_enter(c);
	const int code = ask_tasks(c, &q, NULL, each, ctx);
	shared_leave(locked, code);
	return code;
}

static int state_named(struct hlk *c, const char *name, uint8_t *state)
{
	while (name && *name && ++*state < TASK_STATES && strcmp(task_state_name(*state), name) != 0)
		;
	return *state < TASK_STATES ? HLK_OK : error_set(c, HLK_INVALID_INPUT, "unknown task state \"%.40s\"", name);
}

int hlk_task_list(struct hlk *c, const char *queue, const char *state, uint32_t limit, uint64_t *cursor,
		  hlk_task_row_fn *each, void *ctx)
{
	struct task_query q = { .verb = VERB_TASK_LIST, .queue = queue, .limit = limit, .what = "task list" };
	int code = state_named(c, state, &q.state);
	return code == HLK_OK ? ask_tasks(c, &q, cursor, each, ctx) : code;
}

static int filter_request(struct hlk *c, const struct hlk_task_filter *filter, struct msg_request *r)
{
	*r = (struct msg_request){ .name = span_str(filter->queue), .type = span_str(filter->type), .key = span_str(filter->key),
				   .group = span_str(filter->group), .text = span_str(filter->text), .code = (uint16_t)filter->code,
				   .from_ms = filter->from_ms, .to_ms = filter->to_ms, .header = span_str(filter->header),
				   .worker = span_str(filter->worker), .flow_key = span_str(filter->flow_key),
				   .partial = filter->unreached != NULL };
	if (r->code != filter->code)
		return error_set(c, HLK_INVALID_INPUT, "unknown failure class %d", filter->code);
	return state_named(c, filter->state, &r->state);
}

enum { FIND_WITH_HISTORY = 1, FIND_FOR_CHANGE = 2 };

static int find_page(struct hlk *c, const struct hlk_task_filter *filter, uint32_t how, uint32_t limit, uint64_t *cursor,
		     hlk_task_row_fn *each, void *ctx)
{
	struct msg_request r;
	int code = filter_request(c, filter, &r);
	bool plain = r.type.len + r.key.len + r.group.len + r.text.len + r.header.len + r.worker.len + r.flow_key.len == 0 &&
		     !r.code && !r.from_ms && !r.to_ms;
	r.verb = plain && !(how & FIND_WITH_HISTORY) ? VERB_TASK_LIST : VERB_TASK_FIND; /* every broker knows the first */
	r.force = how & FIND_FOR_CHANGE;
	r.limit = limit ? limit : 100;
	r.cursor = cursor ? *cursor : 0;
	r.newest_first = filter->newest_first;
	r.skips_scratch = filter->skips_scratch != 0;
	struct task_rows rows = { each, ctx, cursor, filter->history_from_ms, filter->unreached };
	return code == HLK_OK ? admin_ask(c, &r, true, "task list", task_rows, &rows) : code;
}

int hlk_task_find(struct hlk *c, const struct hlk_task_filter *filter, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each, void *ctx)
{
	if (filter->cause && filter->cause[0])
		return find_by_cause(c, filter, false, limit ? limit : 100, cursor, each, ctx);
	return find_page(c, filter, 0, limit, cursor, each, ctx);
}

int find_for_change(struct hlk *c, const struct hlk_task_filter *filter, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each, void *ctx)
{
	if (filter->cause && filter->cause[0])
		return find_by_cause(c, filter, true, limit ? limit : 100, cursor, each, ctx);
	return find_page(c, filter, FIND_FOR_CHANGE, limit, cursor, each, ctx);
}

int find_with_history(struct hlk *c, const struct hlk_task_filter *filter, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each,
		      void *ctx)
{
	return find_page(c, filter, FIND_WITH_HISTORY, limit, cursor, each, ctx);
}

int erase_find_unmatchable(struct hlk *c, const struct hlk_task_filter *filter, uint64_t *cursor, hlk_task_row_fn *each, void *ctx)
{
	struct msg_request r;
	int code = filter_request(c, filter, &r);
	r.verb = VERB_TASK_FIND;
	r.unmatchable = r.newest_first = true;
	r.limit = 1000;
	r.cursor = *cursor;
	struct task_rows rows = { each, ctx, cursor, NULL, filter->unreached };
	return code == HLK_OK ? admin_ask(c, &r, true, "task list", task_rows, &rows) : code;
}

bool erase_has_rest(const struct hlk *c)
{
	return c->clustered;
}

int erase_rest(struct hlk *c, const struct hlk_task_filter *filter)
{
	struct msg_request r;
	int code = filter_request(c, filter, &r);
	r.verb = VERB_TASK_ERASE;
	return code == HLK_OK ? admin_ask(c, &r, false, "task erase", NULL, NULL) : code;
}

static int change_task(struct hlk *c, enum verb verb, uint64_t task, const char *reason, const char *what)
{
	struct call *call = call_new(verb, NULL);
	call->msg.request.tasks = (struct u64s){ &task, 1 };
	call->msg.request.text = span_str(reason);
	call->msg.request.text.len = MIN_OF(call->msg.request.text.len, (size_t)LIMIT_TEXT_BYTES);
	return call_end(c, call, what);
}

int hlk_task_cancel(struct hlk *c, uint64_t task, const char *reason)
{
	return change_task(c, VERB_TASK_CANCEL, task, reason, "task cancel");
}

int hlk_task_cancel_tree(struct hlk *c, uint64_t task, const char *reason, uint64_t *count)
{
	struct call *call = call_new(VERB_TASK_CANCEL, NULL);
	call->msg.request.tasks = (struct u64s){ &task, 1 };
	call->msg.request.text = span_str(reason);
	call->msg.request.tree = true;
	call->fn = count_out;
	call->arg = count;
	return call_end(c, call, "task cancel");
}

int hlk_task_interrupt(struct hlk *c, uint64_t task, const char *reason)
{
	return change_task(c, VERB_TASK_INTERRUPT, task, reason, "task interrupt");
}

int hlk_task_pause(struct hlk *c, uint64_t task)
{
	return change_task(c, VERB_TASK_PAUSE, task, NULL, "task pause");
}

int hlk_task_resume(struct hlk *c, uint64_t task)
{
	return change_task(c, VERB_TASK_RESUME, task, NULL, "task resume");
}

int hlk_task_step(struct hlk *c, uint64_t task)
{
	return change_task(c, VERB_TASK_STEP, task, NULL, "task step");
}

int hlk_task_tree_from(struct hlk *c, uint64_t task, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each, void *ctx)
{
	const struct task_query q = { .verb = VERB_TASK_TREE, .task = task, .limit = limit, .what = "task tree" };
	return ask_tasks(c, &q, cursor, each, ctx);
}

int hlk_task_tree(struct hlk *c, uint64_t task, uint32_t limit, hlk_task_row_fn *each, void *ctx)
{
	uint64_t cursor = 0;
	return hlk_task_tree_from(c, task, limit, &cursor, each, ctx);
}

int hlk_dlq_redrive_tasks(struct hlk *c, const uint64_t *tasks, uint32_t count, uint64_t *count_out_)
{
	struct call *call = call_new(VERB_DLQ_REDRIVE, NULL);
	call->msg.request.tasks = (struct u64s){ tasks, count };
	call->fn = count_out;
	call->arg = count_out_;
	return call_end(c, call, "dlq redrive");
}

int hlk_task_retry(struct hlk *c, uint64_t task)
{
	return change_task(c, VERB_TASK_RETRY, task, NULL, "task retry");
}

int hlk_dlq_list(struct hlk *c, const char *queue, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each, void *ctx)
{
	const struct task_query q = { .verb = VERB_DLQ_LIST, .queue = queue, .limit = limit, .what = "dlq list" };
	return ask_tasks(c, &q, cursor, each, ctx);
}

int hlk_dlq_held(struct hlk *c, const char *queue, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each, void *ctx)
{
	const struct msg_request r = { .verb = VERB_DLQ_LIST, .name = span_str(queue), .held = true, .limit = limit, .cursor = *cursor,
				       .settings = QUEUE_SETTINGS_UNSET };
	const int ready = c->session.known ? HLK_OK : hlk_ready_wait(c, c->timeout_ms);
	if (ready != HLK_OK)
		return ready;

	*cursor = 0;
	if (!(c->session.features & FEATURE_REPAIRS)) /* it would ignore the filter */
		return HLK_OK;
	return admin_ask(c, &r, true, "dlq list", task_rows, &(struct task_rows){ each, ctx, cursor, NULL, NULL });
}

int hlk_dlq_redrive(struct hlk *c, const char *queue, uint32_t limit, uint64_t *count)
{
	uint64_t done = 0, piece;
	int code;
	do { /* the broker puts back as many at once as a record has room for */
		struct call *call = call_new(VERB_DLQ_REDRIVE, queue);
		piece = 0;
		call->msg.request.limit = limit - (uint32_t)done;
		call->fn = count_out;
		call->arg = &piece;
		code = call_end(c, call, "dlq redrive");
		done += piece;
	} while (code == HLK_OK && piece >= LIMIT_FRAME_ITEMS && done < limit);
	if (count)
		*count = done;
	return code;
}

int hlk_dlq_purge(struct hlk *c, const char *queue, uint64_t *count)
{
	return simple(c, VERB_DLQ_PURGE, queue, "dlq purge", count_out, count);
}

/* ---- the broker ---- */

int hlk_worker_list(struct hlk *c, hlk_worker_fn *each, void *ctx)
{
	struct worker_rows rows = { each, ctx, 0 };
	int code;
	do {
		struct call *call = call_new(VERB_WORKER_LIST, NULL);
		call->question = true;
		call->msg.request.limit = 1000;
		call->msg.request.cursor = rows.next;
		call->fn = worker_rows;
		call->arg = &rows;
		code = call_end(c, call, "worker list");
	} while (code == HLK_OK && rows.next != 0);
	return code;
}

int hlk_worker_drain(struct hlk *c, const char *worker, uint64_t *count)
{
	return simple(c, VERB_WORKER_DRAIN, worker, "worker drain", count_out, count);
}

int hlk_worker_kick(struct hlk *c, const char *worker, const char *reason, uint64_t *count)
{
	struct call *call = call_new(VERB_WORKER_KICK, worker);
	call->msg.request.text = span_str(reason);
	call->msg.request.text.len = MIN_OF(call->msg.request.text.len, (size_t)LIMIT_TEXT_BYTES);
	call->fn = count_out;
	call->arg = count;
	return call_end(c, call, "worker kick");
}

int hlk_stats(struct hlk *c, hlk_stat_fn *each, void *ctx)
{
	struct stat_rows rows = { each, ctx };
	struct call *call = call_new(VERB_STATS, NULL);
	call->question = true;
	call->fn = stat_rows;
	call->arg = &rows;
	return call_end(c, call, "stats");
}

int hlk_checkpoint(struct hlk *c)
{
	return simple(c, VERB_CHECKPOINT, NULL, "checkpoint", NULL, NULL);
}

/* ---- topics ---- */

struct topic_rows { hlk_topic_fn *each; void *ctx; uint64_t next; };
static void topic_rows(struct hlk *c, const struct msg_reply *m, void *arg)
{
	struct topic_rows *rows = arg;
	(void)c;
	rows->next = m->next;
	for (uint32_t i = 0; i < m->topic_count; i++) {
		struct topic_info t;
		msg_reply_topic(m, i, &t);
		const struct hlk_topic_row row = { t.kind == TOPIC_KIND_EVENTS ? "events" : "tasks", text_of(t.queue),
						   text_of(t.pattern), text_of(t.vnet), text_of(t.owner), text_of(t.suspended) };
		rows->each(&row, rows->ctx);
	}
}

static int topic_change(struct hlk *c, enum verb verb, const char *queue, const char *pattern, const char *what)
{
	struct call *call = call_new(verb, queue);
	call->msg.request.text = span_str(pattern);
	return call_end(c, call, what);
}

int hlk_queue_bind(struct hlk *c, const char *queue, const char *pattern)
{
	return topic_change(c, VERB_QUEUE_BIND, queue, pattern, "queue bind");
}

int hlk_queue_unbind(struct hlk *c, const char *queue, const char *pattern)
{
	return topic_change(c, VERB_QUEUE_UNBIND, queue, pattern, "queue unbind");
}

int hlk_subscription_add(struct hlk *c, const char *queue, const char *pattern)
{
	return topic_change(c, VERB_SUBSCRIPTION_ADD, queue, pattern, "subscription add");
}

int hlk_subscription_remove(struct hlk *c, const char *queue, const char *pattern)
{
	return topic_change(c, VERB_SUBSCRIPTION_REMOVE, queue, pattern, "subscription rm");
}

int hlk_topic_list(struct hlk *c, const char *queue, hlk_topic_fn *each, void *ctx)
{
	struct topic_rows rows = { each, ctx, 0 };
	int code;
	do {
		struct call *call = call_new(VERB_TOPIC_LIST, queue);
		call->question = true;
		call->fn = topic_rows;
		call->arg = &rows;
		call->msg.request.cursor = rows.next;
		call->msg.request.limit = 1000;
		code = call_end(c, call, "topics");
	} while (code == HLK_OK && rows.next != 0);
	return code;
}
