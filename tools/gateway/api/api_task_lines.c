/* tools/gateway/api/api_task_lines.c: a task for each line of a body of any length.
 *
 * 1. Lines are submitted as they come, and the body is read as fast as they are confirmed. A line that was cut off is no task.
 * 2. 200 and 202 say that every line is confirmed. Every other answer says which are.
 * 3. A line whose key belongs to a task with another payload is refused, and ends the request. It never gets that task's result. */
#include "api_task.h"

#include "clientlib/client/admin/find.h"
#include "tools/gateway/desk.h"
#include "tools/gateway/lines_type.h"
#include "tools/cmd/failure.h"
#include "tools/cmd/lines.h"
#include "wire/base/limits.h"

enum { FLIGHT_BYTES = 4 << 20, ROWS_MAX = 100000, REFUSALS_MAX = 1000, LOOKUPS_MAX = 1000 };
#define LINES_IN_DOUBT "outcome unknown: unconfirmed lines may have become tasks"

struct batch {
	struct visit v;
	struct hlk_head *head;
	uint64_t line, sent, confirmed, duplicates, refused, first, last, awaited, ended, flight_bytes;
	int wait_ms, code;       /* code: of what went wrong first */
	char text[400];
	json_t *refusals;        /* runs of lines */
	struct buf rows;         /* one on each line */
	struct buf accepted;     /* of struct accepted: the rows without a result. The desk's while `looking` */
	struct errand look;
	bool looking, looked;
	bool by_row, keyed, chain, stopped;
	bool in_doubt;           /* a refused line was also sent in an earlier connection */
};

struct line { struct batch *batch; uint64_t number, size; bool chained, duplicate; };
struct accepted { uint64_t line, task; bool duplicate; char state[15]; }; /* an empty state is not known */

static bool wants_lines(const struct batch *b) { return lines_type_named(request_header(b->v.r, "Accept")); }

static uint64_t unanswered(const struct batch *b) { return b->sent - b->confirmed - b->refused; }

static json_t *summary_json(const struct batch *b)
{
	return json_pack("{sosososososo}", "tasks", cli_integer(b->sent), "confirmed", cli_integer(b->confirmed), "duplicates",
			 cli_integer(b->duplicates), "refused", cli_integer(b->refused), "first", cli_integer(b->first), "last",
			 cli_integer(b->last));
}

static void batch_fail(struct visit *v, int code, const char *text)
{
	struct batch *b = (struct batch *)v;
	v->r->doubt = unanswered(b) || b->in_doubt ? LINES_IN_DOUBT : NULL;
	json_t *error = visit_error(v, code, span_str(text));
	ENSURE(json_object_update_new(error, summary_json(b)) == 0);
	cli_set(error, "lines", cli_integer(b->line));
	cli_set(error, "refusals", json_incref(b->refusals));
	bool twice = b->confirmed > 0 && !b->keyed; /* clients repeat after 429 and 503 by themselves */
	if (twice)
		cli_set(json_object_get(error, "error"), "retryable", json_false());
	visit_refuse_with(v, twice ? 422 : 0, code, error);
}

static void rows_answer(struct batch *b, int status)
{
	if (wants_lines(b)) {
		request_answer(b->v.r, status, TYPE_LINES, span_sub(buf_span(&b->rows), 1, b->rows.len - 1));
		return;
	}
	b->rows.len -= b->sent > 0;
	for (size_t i = 0; i < b->rows.len; i++)
		if (b->rows.data[i] == '\n')
			b->rows.data[i] = ',';
	buf_append(&b->rows, "]\n", 2);
	request_answer(b->v.r, status, "application/json", buf_span(&b->rows));
}

static void row_add(struct batch *b, uint64_t line, bool duplicate, json_t *row)
{
	cli_set(row, "line", cli_integer(line));
	if (duplicate)
		cli_set(row, "duplicate", json_true());
	char *text = json_dumps(row, JSON_COMPACT);
	ENSURE(text != NULL);
	buf_append(&b->rows, text, strlen(text));
	buf_append(&b->rows, "\n", 1);
	free(text);
	json_decref(row);
}

static void blame(struct batch *b, uint64_t line, int code, const char *text)
{
	b->code = code;
	request_because(b->v.r, no_cause());
	(void)snprintf(b->text, sizeof b->text, "line %llu: %.300s", (unsigned long long)line, text);
}

/* Before the next line. */
static void stop(struct batch *b, int code, const char *text)
{
	blame(b, b->line + 1, code, text);
	b->stopped = true;
}

static bool has_same_cause(const json_t *a, const json_t *b)
{
	static const char *const fields[] = { "code", "reason", "subject" };
	for (size_t i = 0; i < COUNT_OF(fields); i++) {
		const json_t *first = json_object_get(a, fields[i]), *second = json_object_get(b, fields[i]);
		if ((first || second) && !json_equal(first, second))
			return false;
	}
	return true;
}

static void refusal_add(struct batch *b, uint64_t line, const struct hlk_confirmed *why)
{
	json_t *run = json_array_get(b->refusals, json_array_size(b->refusals) - 1), *to = json_object_get(run, "to");
	b->refused++;
	b->in_doubt = b->in_doubt || why->outcome_unknown;
	if (!b->code) {
		blame(b, line, why->code, why->text);
		request_because(b->v.r, cause_named(why->reason, why->subject));
	}

	json_t *refusal = json_pack("{sososs}", "from", cli_integer(line), "to", cli_integer(line), "code", hlk_error_name(why->code));
	error_set_cause(refusal, cause_named(why->reason, why->subject));
	if (run && (uint64_t)json_integer_value(to) + 1 == line && has_same_cause(run, refusal)) {
		(void)json_integer_set(to, (json_int_t)line);
		json_decref(refusal);
	} else {
		ENSURE(json_array_append_new(b->refusals, refusal) == 0);
	}
	b->stopped = b->stopped || json_array_size(b->refusals) >= REFUSALS_MAX;
}

static void refuse_changed_line(struct batch *b, uint64_t line, uint64_t task)
{
	char text[200];
	(void)snprintf(text, sizeof text, "the payload differs from that of task %llu, which was sent as this line with the same key; "
		       "use a new Idempotency-Key for changed lines", (unsigned long long)task);
	refusal_add(b, line, &(struct hlk_confirmed){ .code = HLK_EXISTS, .text = text });
	b->stopped = true;
}

static void go_on(struct batch *b);

/* ---- rows without a result ---- */

static struct accepted *accepted_at(const struct batch *b, size_t i)
{
	return i < b->accepted.len / sizeof(struct accepted) ? (struct accepted *)(void *)b->accepted.data + i : NULL;
}

static void accepted_add(const struct line *l, uint64_t task)
{
	struct accepted row = { .line = l->number, .task = task, .duplicate = l->duplicate };
	const char *state = submitted_state(&l->batch->v, l->duplicate, l->chained);
	(void)snprintf(row.state, sizeof row.state, "%s", state ? state : "");
	buf_append(&l->batch->accepted, &row, sizeof row);
}

static void state_take(const struct hlk_task_row *task, void *ctx)
{
	struct accepted *row = ctx;
	(void)snprintf(row->state, sizeof row->state, "%s", task->state);
}

static int look_work(struct errand *e, struct hlk *c)
{
	struct batch *b = CONTAINER_OF(e, struct batch, look);
	struct accepted *row;
	int code = HLK_OK;
	for (size_t i = 0, asked = 0; asked < LOOKUPS_MAX && (code == HLK_OK || code == HLK_NOT_FOUND) && (row = accepted_at(b, i)); i++) {
		if (row->state[0])
			continue;
		code = find_by_id(c, row->task, state_take, row);
		asked++;
	}
	return HLK_OK; /* the tasks are confirmed, whatever their states are */
}

static void look_done(struct errand *e)
{
	struct batch *b = CONTAINER_OF(e, struct batch, look);
	b->looking = false;
	if (visit_open(&b->v))
		go_on(b);
	else
		buf_free(&b->accepted);
	visit_release(&b->v);
}

/* Adds these rows, once the broker has told the states that only it knows. False: it is being asked. */
static bool accepted_rows_add(struct batch *b)
{
	const struct accepted *row;
	for (size_t i = 0; !b->looked && (row = accepted_at(b, i)); i++) {
		if (row->state[0])
			continue;
		b->looking = b->looked = true;
		b->look = (struct errand){ .work = look_work, .done = look_done, .request = b->v.r };
		b->v.holds++;
		desk_ask(b->v.r->g, &b->look, b->v.r->token, b->v.r->vnet);
	}
	if (b->looking)
		return false;
	for (size_t i = 0; (row = accepted_at(b, i)); i++)
		row_add(b, row->line, row->duplicate, submitted_json(row->task, row->state[0] ? row->state : NULL));
	return true;
}

/* ---- lines ---- */

static void line_over(struct line *l)
{
	visit_release(&l->batch->v);
	free(l);
}

static void on_result(struct hlk *c, const struct hlk_result *result, void *ctx)
{
	struct line *l = ctx;
	struct batch *b = l->batch;
	b->awaited--;
	b->ended += outcome_known(result);
	if (visit_open(&b->v)) {
		json_t *row = json_object();
		outcome_set(c, row, result);
		if (b->rows.len + result->size > b->v.r->g->body_max) {
			(void)json_object_del(row, result->code == HLK_OK ? "result" : "error");
			cli_set(row, "left_out", json_true());
		}
		row_add(b, l->number, l->duplicate, row);
		go_on(b);
	}
	line_over(l);
}

static void on_confirmed(struct hlk *c, const struct hlk_confirmed *confirmed, void *ctx)
{
	struct line *l = ctx;
	struct batch *b = l->batch;
	bool waits = false;
	if (!visit_open(&b->v)) {
		line_over(l);
		return;
	}
	b->flight_bytes -= l->size;
	b->v.expects = false;
	if (confirmed->code != HLK_OK) {
		refusal_add(b, l->number, confirmed);
	} else if (confirmed->payload_differs) {
		(void)hlk_await_cancel(c, confirmed->task, NULL);
		refuse_changed_line(b, l->number, confirmed->task);
	} else {
		l->duplicate = confirmed->duplicate;
		b->first = b->confirmed++ ? MIN_OF(b->first, confirmed->task) : confirmed->task;
		b->last = MAX_OF(b->last, confirmed->task);
		b->duplicates += confirmed->duplicate;
		waits = b->wait_ms && hlk_await(c, confirmed->task, b->wait_ms, on_result, l) == HLK_OK;
		b->awaited += waits;
		if (!waits)
			(void)hlk_await_cancel(c, confirmed->task, NULL);
		if (!waits && b->by_row)
			accepted_add(l, confirmed->task);
	}
	go_on(b);
	if (!waits)
		line_over(l);
}

/* Until a line turns out to be new, a request with a key may be a changed repeat of an earlier one. Few lines are sent ahead then, so that
 * the lines that have moved past the end of the earlier request do not become tasks a second time. */
static bool must_pause(const struct batch *b)
{
	bool may_repeat = b->keyed && b->confirmed == b->duplicates;
	return b->flight_bytes > FLIGHT_BYTES || (may_repeat && unanswered(b) > (b->confirmed + b->refused) / 32);
}

/* What is wrong with a line that starts as a JSON object: the file ends inside it, or the next object follows without a line end. */
static const char *object_flaw(struct span text, bool unterminated)
{
	size_t depth = 0;
	bool quoted = false;
	if (text.len < 2 || memcmp(text.data, "{\"", 2) != 0 || (!unterminated && !memmem(text.data, text.len, "}{", 2)))
		return NULL;
	for (size_t at = 0; at < text.len; at++) {
		uint8_t c = text.data[at];
		quoted ^= c == '"';
		at += quoted && c == '\\';
		depth += !quoted && c == '{';
		if (quoted || c != '}' || --depth > 0)
			continue;
		return at + 1 < text.len && text.data[at + 1] == '{' ? "has two JSON objects: end each with a line feed" : NULL;
	}
	return unterminated ? "ends inside a JSON object: the file is cut off" : NULL;
}

static int line_submit(struct line *l, struct span text)
{
	const struct batch *b = l->batch;
	char key[LIMIT_KEY_BYTES + 1];
	if (!b->keyed)
		return hlk_submit(b->v.hlk, b->head, text.data, text.len, on_confirmed, l);
	(void)snprintf(key, sizeof key, "%s:%llu", submit_key(&b->v), (unsigned long long)l->number);
	return hlk_submit_keyed(b->v.hlk, b->head, key, text.data, text.len, on_confirmed, l);
}

/* The line in r->body. False: not now, or not at all. */
static bool line_send(struct batch *b)
{
	struct span text = buf_span(&b->v.r->body);
	if (text.len >= 3 && memcmp(text.data, "\xef\xbb\xbf", 3) == 0)
		text = span_sub(text, 3, text.len - 3);
	text.len -= text.len > 0 && text.data[text.len - 1] == '\r';
	if (lines_blank(text))
		return true;
	const char *flaw = object_flaw(text, b->v.r->read);
	if (memchr(text.data, 0, text.len))
		stop(b, HLK_INVALID_INPUT, "contains a zero byte: expected lines of UTF-8, not UTF-16 or a compressed file");
	else if (b->line == 0 && b->v.r->read && memchr(text.data, '\r', text.len))
		stop(b, HLK_INVALID_INPUT, "has carriage returns but no line feed: end each line with LF or CRLF");
	else if (b->sent == 0 && lines_opens_document(text))
		stop(b, HLK_INVALID_INPUT, "begins an indented JSON document: expected one whole value on each line, as jq -c writes");
	else if (flaw)
		stop(b, HLK_INVALID_INPUT, flaw);
	else if (b->by_row && b->sent == ROWS_MAX)
		stop(b, HLK_TOO_BIG, "a response can have at most 100000 rows: to send more lines, omit wait= and Accept");
	if (b->stopped || must_pause(b))
		return false;
	if (b->chain && b->sent == 1) {
		hlk_head_free(b->head);
		if (!(b->head = submit_head(&b->v, true, true)))
			return false;
	}
	struct line *l = zeros_new(sizeof *l);
	*l = (struct line){ .batch = b, .number = b->line + 1, .size = text.len, .chained = b->chain && b->sent > 0 };
	int code = line_submit(l, text);
	if (code != HLK_OK) {
		if (code != HLK_AGAIN)
			stop(b, code, hlk_last_error(b->v.hlk)->text);
		free(l);
		return false;
	}
	b->v.holds++;
	b->v.r->doubt = LINES_IN_DOUBT;
	b->sent++;
	b->flight_bytes += text.len;
	return true;
}

static bool line_end(struct batch *b)
{
	if (!line_send(b))
		return false;
	b->line++;
	b->v.r->body.len = 0;
	return true;
}

static void go_on(struct batch *b)
{
	struct request *r = b->v.r;
	if (r->read && r->body.len > 0 && !b->stopped)
		(void)line_end(b);
	if (b->v.stalled && !b->v.expects && !b->stopped) {
		b->v.stalled = false;
		request_read_on(r);
	}
	if (unanswered(b) && !b->v.expects)
		visit_expect(&b->v);
	if (unanswered(b) || !(r->read || b->stopped))
		return;
	if (b->code)
		batch_fail(&b->v, b->code, b->text);
	else if (!b->by_row)
		request_answer_json(r, 202, summary_json(b));
	else if (b->awaited == 0 && accepted_rows_add(b))
		rows_answer(b, b->wait_ms && b->ended == b->sent ? 200 : 202);
}

static size_t on_piece(struct request *r, struct span bytes)
{
	struct batch *b = r->ctx;
	size_t at = 0;
	while (at < bytes.len && !b->stopped) {
		const uint8_t *end = memchr(bytes.data + at, '\n', bytes.len - at);
		size_t size = (end ? (size_t)(end - bytes.data) : bytes.len) - at;
		if (r->body.len + size > r->g->body_max)
			stop(b, HLK_TOO_BIG, "is longer than --body-max");
		if (b->stopped || !visit_keep(&b->v, span_sub(bytes, at, size)))
			break;
		at += size;
		if (!end || !line_end(b))
			break;
		at++;
	}
	go_on(b);
	b->v.stalled = at < bytes.len;
	return at;
}

static void on_hurry(struct request *r)
{
	struct batch *b = r->ctx;
	b->by_row = b->by_row && !b->wait_ms;
	if (!r->read)
		stop(b, HLK_UNAVAILABLE, "the gateway is stopping");
	go_on(b);
}

static void batch_leave(struct visit *v)
{
	struct batch *b = (struct batch *)v;
	hlk_head_free(b->head);
	json_decref(b->refusals);
	buf_free(&b->rows);
	if (!b->looking)
		buf_free(&b->accepted);
}

void submit_lines(struct request *r)
{
	struct batch *b = visit_new(r, sizeof *b);
	if (!b)
		return;
	const struct args *args = &b->v.query.args;
	b->v.leave = batch_leave;
	if (args_given(args, "blob") || args_given(args, "after-group"))
		visit_refuse(&b->v, HLK_INVALID_INPUT, "blob and after-group make one task, " TYPE_LINES " many");
	if (r->status || !(b->head = submit_head(&b->v, true, false)) || !visit_alone(&b->v))
		return;
	b->wait_ms = (int)args_number(args, "wait");
	b->by_row = b->wait_ms || wants_lines(b);
	b->keyed = submit_key(&b->v) != NULL;
	b->chain = args_number(args, "chain");
	b->refusals = json_array();
	buf_append(&b->rows, "[", 1);
	b->v.fail = batch_fail;
	r->piece = on_piece;
	r->hurry = on_hurry;
}
