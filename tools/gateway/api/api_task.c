/* tools/gateway/api/api_task.c: one task: submit it, wait for it, follow it, fetch its result.
 *
 * 1. No 200 or 202 before the confirm; after it the caller gets the id, also where broker or gateway end its wait.
 * 2. Tasks are submitted with want_result, for which the broker keeps a result where the queue would not. */
#include "api_task.h"

#include "lease.h"
#include "clientlib/client/admin/find.h"
#include "tools/gateway/desk.h"
#include "tools/gateway/lines_type.h"
#include "tools/cmd/commands.h"
#include "tools/cmd/message.h"
#include "tools/cmd/task/task_payload.h"
#include "tools/cmd/task/task_send.h"
#include "tools/gateway/tracestate.h"

struct following {
	struct visit v;
	uint64_t task;
	json_t *document; /* of a submission */
	void (*awaited)(struct following *f, const struct hlk_result *result);
	void (*looked)(struct following *f);
	struct errand look;
	bool hurried;
	char state[16]; /* the desk's until `looked` */
	bool erased;    /* the same */
	struct task_payload payload; /* the same */
};

static void task_leave(struct visit *v)
{
	struct following *f = (struct following *)v;
	json_decref(f->document);
	if (v->alone)
		hlk_on_update(v->hlk, NULL, NULL);
	if (hlk_await_cancel(v->hlk, f->task, f) == HLK_OK)
		visit_release(v);
}

/* Of the task in the path. NULL: the request has its answer. */
static struct following *following_new(struct request *r)
{
	struct following *f = visit_new(r, sizeof *f);
	if (!f)
		return NULL;
	f->v.leave = task_leave;
	if (task_id_read(r->names[0], &f->task))
		return f;
	request_refuse(r, 0, HLK_INVALID_INPUT, "invalid task id \"%.60s\": expected a number", r->names[0]);
	return NULL;
}

static int wait_of(const struct following *f) { return (int)args_number(&f->v.query.args, "wait"); }

static void on_result(struct hlk *c, const struct hlk_result *result, void *ctx)
{
	struct following *f = ctx;
	(void)c;
	if (visit_open(&f->v))
		f->awaited(f, result);
	visit_release(&f->v);
}

static void await(struct following *f, int ms, void (*then)(struct following *f, const struct hlk_result *result))
{
	f->awaited = then;
	(void)visit_began(&f->v, hlk_await(f->v.hlk, f->task, ms, on_result, f));
}

static void state_take(const struct hlk_task_row *row, void *ctx)
{
	struct following *f = ctx;
	(void)snprintf(f->state, sizeof f->state, "%s", row->state);
	f->erased = row->erased;
}

static int look_work(struct errand *e, struct hlk *c)
{
	struct following *f = CONTAINER_OF(e, struct following, look);
	return find_by_id(c, f->task, state_take, f);
}

static void look_done(struct errand *e)
{
	struct following *f = CONTAINER_OF(e, struct following, look);
	if (visit_open(&f->v))
		f->looked(f);
	buf_free(&f->payload.bytes);
	visit_release(&f->v);
}

/* Once for a request. */
static void ask_desk(struct following *f, int (*work)(struct errand *e, struct hlk *c), void (*then)(struct following *f))
{
	struct request *r = f->v.r;
	f->looked = then;
	f->look = (struct errand){ .work = work, .done = look_done, .request = r };
	f->v.holds++;
	visit_expect(&f->v);
	desk_ask(r->g, &f->look, r->token, r->vnet);
}

/* Asks for the state as it is now, which an await does not tell. It stays empty where that fails. */
static void look(struct following *f, void (*then)(struct following *f)) { ask_desk(f, look_work, then); }

static bool looks_final(const struct following *f) { return f->state[0] && !choice_has("scheduled|ready|leased|started", f->state); }

void outcome_set(struct hlk *c, json_t *object, const struct hlk_result *result)
{
	struct hlk_result quiet = *result; /* result_set tells standard error what is gone */
	quiet.gone = 0;
	result_set(c, object, &quiet);
	if (result->gone)
		cli_set(object, "result_kept", json_false());
}

static void no_outcome(struct following *f, const struct hlk_result *result)
{
	struct span text = result->code == HLK_NOT_FOUND ? span_str("task not found: it never existed, or is no longer stored")
							 : span_of(result->data, result->size);
	request_because(f->v.r, cause_named(result->reason, result->subject));
	visit_refuse_with(&f->v, 0, result->code, visit_error(&f->v, result->code, text));
}

/* ---- submit ---- */

enum { LINES_KEY_MAX = LIMIT_KEY_BYTES - 21 }; /* a colon and the line's number follow it */

const char *submit_key(const struct visit *v)
{
	const char *key = request_header(v->r, "Idempotency-Key");
	return key ? key : args_text(&v->query.args, "key");
}

struct hlk_head *submit_head(struct visit *v, bool of_lines, bool chained)
{
	static const uint32_t one = 1;
	struct message_room room __attribute__((uninitialized));
	struct hlk_submit_options options;
	struct hlk_error error;
	const char *key = submit_key(v);
	if (!message_submit_read(&v->query.args, &room, &options))
		visit_bad_option(v);
	else if (key && (!key[0] || (options.key && strcmp(key, options.key) != 0)))
		visit_refuse(v, HLK_INVALID_INPUT, key[0] ? "Idempotency-Key and key= differ; give only one" : "Idempotency-Key is empty");
	else if (key && of_lines && strlen(key) > LINES_KEY_MAX)
		visit_refuse(v, HLK_INVALID_INPUT, "the key is too long: with a task for each line, the limit is 234 bytes");
	else if (of_lines && options.topic)
		visit_refuse(v, HLK_INVALID_INPUT, "topic sends a single message, so it cannot be used with a task for each line");
	else if (!key && options.key_window_ms > 0)
		visit_refuse(v, HLK_INVALID_INPUT, "key-window needs Idempotency-Key or key=");

	struct lease parent = { 0 };
	const char *parent_text = args_text(&v->query.args, "parent");
	if (!visit_open(v) || (parent_text && !lease_read(v->r, parent_text, &parent)))
		return NULL;

	options.parent = parent.ref.task;
	options.parent_proof = parent.secret;
	options.key = of_lines ? NULL : key;
	options.trace = request_header(v->r, "traceparent");
	options.headers = room.headers.at;
	options.header_count = tracestate_append(v->r, room.headers.at, options.header_count);
	options.correlation = args_text(&v->query.args, "correlation");
	options.want_result = true;
	options.after_back = &one;
	options.after_back_count = chained;
	struct hlk_head *head = hlk_head_new(&options, &error);
	if (!head)
		visit_refuse(v, HLK_INVALID_INPUT, error.text);
	return head;
}

const char *submitted_state(const struct visit *v, bool duplicate, bool chained)
{
	const struct args *args = &v->query.args;
	if (duplicate || chained || args_given(args, "after") || args_given(args, "after-group") || args_given(args, "latest"))
		return NULL;
	return args_number(args, "delay") > 0 ? "scheduled" : "ready";
}

json_t *submitted_json(uint64_t task, const char *state)
{
	return json_pack("{soss}", "id", cli_integer(task), "state", state ? state : "unknown");
}

static void submit_answer(struct following *f)
{
	request_answer_json(f->v.r, json_object_get(f->document, "code") ? 200 : 202, json_incref(f->document));
}

static void submit_anyway(struct visit *v, int code, const char *text)
{
	(void)code, (void)text;
	submit_answer((struct following *)v);
}

static void on_hurry(struct request *r)
{
	struct following *f = r->ctx;
	f->hurried = true;
	if (f->document)
		submit_answer(f);
}

static void submit_looked(struct following *f)
{
	if (f->state[0])
		cli_set(f->document, "state", json_string(f->state));
	submit_answer(f);
}

static void on_small_result(struct hlk *c, const struct hlk_blob_done *done, void *ctx)
{
	struct following *f = ctx;
	(void)c;
	if (visit_open(&f->v) && done->code == HLK_OK)
		output_set_bytes(f->document, "result", done->data, done->size);
	if (visit_open(&f->v))
		submit_answer(f);
	visit_release(&f->v);
}

static void submit_awaited(struct following *f, const struct hlk_result *result)
{
	struct hlk *c = f->v.hlk;
	struct hlk_payload p;
	if (outcome_known(result))
		outcome_set(c, f->document, result);
	if (!outcome_known(result) && hlk_connected(c))
		look(f, submit_looked);
	else if (result->kind == HLK_BLOB && hlk_payload_of(c, HLK_BLOB, result->data, result->size, &p) == HLK_OK &&
		 p.size <= LIMIT_PAYLOAD_BYTES)
		(void)visit_began(&f->v, hlk_blob_get(c, p.blob.digest, &(struct hlk_blob_sink){ .max = p.size }, on_small_result, f, NULL));
	else
		submit_answer(f);
}

static void submit_confirmed(struct following *f, const struct hlk_confirmed *confirmed)
{
	f->task = confirmed->task;
	f->v.expects = false;
	f->v.fail = submit_anyway;
	f->v.leave = task_leave;
	const char *state = submitted_state(&f->v, confirmed->duplicate, false);
	f->document = submitted_json(f->task, state);
	cli_set(f->document, "duplicate", json_boolean(confirmed->duplicate));
	if (confirmed->duplicate)
		cli_set(f->document, "payload_differs", json_boolean(confirmed->payload_differs));
	char id[24];
	(void)snprintf(id, sizeof id, "%llu", (unsigned long long)f->task);
	visit_locate(&f->v, "tasks", id);
	if (wait_of(f) && !f->hurried)
		await(f, wait_of(f), submit_awaited);
	else if (!state)
		look(f, submit_looked);
	else
		submit_answer(f);
}

#define SAFE_REPEAT "a request with an Idempotency-Key is safe to repeat"

static void on_confirmed(struct hlk *c, const struct hlk_confirmed *confirmed, void *ctx)
{
	struct following *f = ctx;
	f->v.withdraw = NULL;
	f->v.r->doubt = confirmed->outcome_unknown ? SAFE_REPEAT : NULL;
	request_because(f->v.r, cause_named(confirmed->reason, confirmed->subject));
	if (confirmed->code != HLK_OK)
		visit_refuse(&f->v, confirmed->code, confirmed->text);
	else if (visit_open(&f->v))
		submit_confirmed(f, confirmed);
	if (confirmed->code == HLK_OK)
		(void)hlk_await_cancel(c, confirmed->task, NULL); /* that of want_result */
	visit_release(&f->v);
}

static void submit_send(struct visit *v, const struct hlk_payload *payload)
{
	struct hlk_head *head = head_apart(submit_head(v, false, false));
	if (head && visit_began(v, hlk_submit_payload(v->hlk, head, payload, on_confirmed, v))) {
		v->r->doubt = OUTCOME_UNKNOWN_TASK "; " SAFE_REPEAT;
		v->withdraw = producer_withdraw;
	}
	visit_expect(v);
	hlk_head_free(head);
}

static void submit(struct request *r)
{
	if (lines_type_named(request_header(r, "Content-Type"))) {
		submit_lines(r);
		return;
	}
	struct visit *v = visit_new(r, sizeof(struct following));
	if (!v)
		return;
	if (args_number(&v->query.args, "chain"))
		visit_refuse(v, HLK_INVALID_INPUT, "chain requires Content-Type: " TYPE_LINES);
	else if (r->length > LIMIT_PAYLOAD_BYTES) /* a wrong option is told before the upload */
		hlk_head_free(submit_head(v, false, false));
	r->hurry = on_hurry;
	payload_receive(v, submit_send);
}

/* ---- show, result ---- */

static void show_awaited(struct following *f, const struct hlk_result *result)
{
	(void)result;
	desk_answer(f->v.r);
}

static void show(struct request *r)
{
	struct following *f = following_new(r);
	if (f && wait_of(f))
		await(f, wait_of(f), show_awaited);
	else if (f)
		desk_answer(r);
}

static void result_awaited(struct following *f, const struct hlk_result *result);

static void result_looked(struct following *f)
{
	if (looks_final(f))
		await(f, HLK_FOREVER, result_awaited);
	else if (f->state[0])
		request_answer_json(f->v.r, 202, json_pack("{soss}", "id", cli_integer(f->task), "state", f->state));
	else
		desk_refuse(&f->look);
}

static void result_gone(struct following *f)
{
	if (f->erased)
		request_refuse(f->v.r, 410, HLK_NOT_FOUND, "the task is done, but its result was not kept, because the task was erased");
	else
		request_refuse(f->v.r, 410, HLK_NOT_FOUND,
			       "the task is done, but its result was not kept; if it had no retention, submit with retention=1h. Otherwise the "
			       "retention has ended, the broker has reached retained_max, or the result's blob was deleted");
}

/* Adds nothing if the text is empty. A worker chooses it, so all but the unreserved characters of a URL are percent-encoded. */
static void add_encoded_header(struct request *r, const char *name, const char *text)
{
	static const char unreserved[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~";
	if (!text || !text[0])
		return;

	struct buf value = { 0 };
	for (const char *at = text; *at; at++) {
		char piece[sizeof "%FF"];
		const int size = snprintf(piece, sizeof piece, strchr(unreserved, *at) ? "%c" : "%%%02X", (uint8_t)*at);
		buf_append(&value, piece, (size_t)size);
	}

	request_add_header(r, name, "%.*s", (int)value.len, (const char *)value.data);
	buf_free(&value);
}

static void result_awaited(struct following *f, const struct hlk_result *result)
{
	struct request *r = f->v.r;
	struct span bytes = span_of(result->data, result->size);
	if (!outcome_known(result) && result->code == HLK_TIMEOUT && !f->looked) {
		look(f, result_looked);
	} else if (!outcome_known(result)) {
		no_outcome(f, result);
	} else if (result->code != HLK_OK) {
		request_add_header(r, "X-Task-State", "%s", result->state);
		request_add_header(r, "X-Task-Code", "%s", hlk_error_name(result->code));
		add_encoded_header(r, "X-Task-Reason", result->reason);
		add_encoded_header(r, "X-Task-Subject", result->subject);
		as_attachment(r);
		request_answer(r, 422, "text/plain; charset=utf-8", bytes.len ? bytes : span_str(hlk_error_text(result->code)));
	} else if (result->gone && !f->looked) {
		look(f, result_gone);
	} else if (result->gone) {
		result_gone(f);
	} else {
		payload_answer(&f->v, result->kind, bytes);
	}
}

static void result(struct request *r)
{
	struct following *f = following_new(r);
	if (f && wait_of(f))
		await(f, wait_of(f), result_awaited);
	else if (f)
		look(f, result_looked);
}

/* ---- payload ---- */

static int payload_work(struct errand *e, struct hlk *c)
{
	struct following *f = CONTAINER_OF(e, struct following, look);
	return task_payload_read(c, f->task, &f->payload);
}

static void payload_read(struct following *f)
{
	const struct task_payload *p = &f->payload;
	if (f->look.served.code != HLK_OK)
		desk_refuse(&f->look);
	else if (p->kind == HLK_BLOB && p->vnet[0])
		request_refuse(f->v.r, 0, HLK_INVALID_INPUT, "the payload is a blob of another namespace; add ?namespace=%s", p->vnet);
	else
		payload_answer(&f->v, p->kind, buf_span(&p->bytes));
}

static void payload_get(struct request *r)
{
	struct following *f = following_new(r);
	if (!f)
		return;

	f->v.at_desk = true;
	ask_desk(f, payload_work, payload_read);
}

/* ---- updates ---- */

static void on_update(struct hlk *c, const struct hlk_update *update, void *ctx)
{
	json_t *data = message_update_json(c, update);
	sse_send(ctx, json_string_value(json_object_get(data, "update")), update->kind == HLK_YIELD ? (int64_t)update->number : -1, data);
}

static void updates_awaited(struct following *f, const struct hlk_result *outcome)
{
	if (!outcome_known(outcome)) {
		no_outcome(f, outcome);
		return;
	}
	json_t *data = json_object();
	outcome_set(f->v.hlk, data, outcome);
	sse_send(&f->v, "result", -1, data);
	request_end(f->v.r, true);
}

static void updates_looked(struct following *f)
{
	if (f->state[0])
		sse_begin(&f->v);
	else
		desk_refuse(&f->look);
}

/* Behind the await: who has the head of the answer misses nothing that happens later. */
static void on_connection(struct client *c)
{
	struct following *f = c->ctx;
	if (hlk_connected(c->hlk) && !f->looked && !f->v.r->status)
		look(f, updates_looked);
}

static void updates(struct request *r)
{
	struct following *f = following_new(r);
	if (!f)
		return;
	const char *last = sse_last_id(r);
	uint64_t from = last && last[0] ? strtoull(last, NULL, 10) + 1 : args_number(&f->v.query.args, "from");
	if (last && (strlen(last) > 9 || last[strspn(last, "0123456789")]))
		request_refuse(r, 0, HLK_INVALID_INPUT, "invalid Last-Event-ID \"%.40s\": expected the number of a yielded item", last);
	if (r->status || !visit_alone(&f->v))
		return;
	r->client->ctx = f;
	r->client->changed = on_connection;
	f->awaited = updates_awaited;
	hlk_on_update(f->v.hlk, on_update, &f->v);
	(void)visit_began(&f->v, hlk_await_updates(f->v.hlk, f->task, (uint32_t)from, HLK_FOREVER, on_result, f));
}

#define OPTION_WAIT { "wait", OPTION_DURATION, 0, "D", "0", 0, 86400000, "how long to wait for the task to finish" }
#define OPTION_TOPIC { "topic", OPTION_TEXT, ARGUMENT, "TOPIC", NULL, 1, 0, "the topic of the message" }
static const struct option wait_options[] = { OPTION_WAIT, { 0 } };
static const struct option submit_options[] = {
	OPTION_WAIT,
	OPTION_BLOB,
	{ "correlation", OPTION_TEXT, 0, "TEXT", NULL, 0, 0, "passed on to the worker" },
	{ "parent", OPTION_TEXT, 0, "LEASE", NULL, 0, 0, "make it a child of the task that the caller has taken with this lease" },
	{ 0 },
};

const struct route task_routes[] = {
	{ "POST", "/v1/submit/{type}", submit, ROUTE_CLIENT | ROUTE_PIECES, "submits the body as one task, or each of its lines as a task",
	  &submit_command,
	  /* begin generated: task options (tools/generate.py) */
	  "queue|priority|key|key-window|order-key|flow-key|cost|unique|topic|message|debounce|debounce-max|latest|"
	  "cancel-running|delay|expires|execution|close|heartbeat|max-attempts|retention|never-again|again|require|worker|hot|"
	  "sticky|fail-fast|after|on-failure|group|after-group|group-size|parent|header|fingerprint|"
	  /* end generated */
	  "chain",
	  submit_options, .body = TYPE_BYTES "|" TYPE_LINES },
	{ "GET", "/v1/tasks/{id}", show, ROUTE_CLIENT, "shows a task, optionally after waiting for it to finish",
	  &task_show_command, "steps", .options = wait_options },
	{ "POST", "/v1/tasks/{id}/send", message_post, ROUTE_CLIENT | ROUTE_PIECES, "sends the body as a message to a task with steps",
	  .options = (const struct option[]){ OPTION_TOPIC, OPTION_BLOB, { 0 } }, .body = TYPE_BYTES },
	{ "POST", "/v1/tasks/send", message_post, ROUTE_CLIENT | ROUTE_PIECES, "sends a message to the task with this type and key",
	  .options = (const struct option[]){ OPTION_TOPIC, SEND_BY_KEY_OPTIONS, OPTION_BLOB, { 0 } }, .body = TYPE_BYTES },
	{ "GET", "/v1/tasks/{id}/result", result, ROUTE_CLIENT, "returns the bytes of a task's result",
	  .options = wait_options, .answers = TYPE_BYTES },
	{ "GET", "/v1/tasks/{id}/payload", payload_get, ROUTE_CLIENT, "returns all bytes of a task's payload", .answers = TYPE_BYTES },
	{ "GET", "/v1/tasks/{id}/updates", updates, ROUTE_CLIENT, "streams the progress, log lines and yielded items of a task, then its outcome",
	  &task_watch_command, "from", .answers = TYPE_EVENTS },
	{ "POST", "/v1/blobs", blob_post, ROUTE_CLIENT | ROUTE_PIECES, "stores the body as a blob", .body = TYPE_BYTES },
	{ "GET", "/v1/blobs/{digest}/get", blob_fetch, ROUTE_CLIENT | ROUTE_LEASE, "returns the bytes of a blob", .answers = TYPE_BYTES },
	{ 0 },
};
