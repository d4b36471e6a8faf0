/* tools/gateway/rxon/rxon_orchestrator.c: the routes by which clients of an RXON orchestrator submit, read and cancel. A job is one
 * task. */
#include "rxon.h"

#include "clientlib/client/outcome.h"
#include "tools/cmd/output/say.h"
#include "tools/gateway/tracestate.h"

enum { RETENTION_MS = 86400000 };

void rxon_lacking(struct request *r)
{
	request_refuse(r, 501, HLK_UNSUPPORTED,
		       "jobs can be submitted, read and cancelled; there are no blueprints, webhooks or quotas, and lists are below /v1");
}

static void on_confirmed(struct hlk *c, const struct hlk_confirmed *confirmed, void *ctx)
{
	struct request *r = ctx;
	char text[80];
	(void)snprintf(text, sizeof text, "{\"status\":\"accepted\",\"job_id\":\"%llu\"}", (unsigned long long)confirmed->task);
	r->retry_ms = hlk_retry_after_ms(c);
	r->doubt = confirmed->outcome_unknown ? "" : NULL;
	if (confirmed->code)
		request_refuse(r, 0, confirmed->code, "%s", confirmed->text);
	else
		request_answer(r, 202, "application/json", span_str(text));
	request_release(r);
}

static uint64_t ms_of(struct talk *v, const char *key)
{
	const json_t *value = json_object_get(v->body, key);
	double seconds = json_number_value(value);
	if (!value || json_is_null(value) || (json_is_number(value) && seconds >= 0 && seconds < 1e9))
		return (uint64_t)(seconds * 1000 + 0.999);
	request_refuse(v->r, 0, HLK_INVALID_INPUT, "%s: expected a number of seconds", key);
	return 0;
}

/* Returns the text of the job's metadata, which is empty if it has none that can be passed on. */
static struct span metadata_of(struct talk *v, const char *type, struct span payload)
{
	const struct span text = v->body ? rxon_member(buf_span(&v->r->body), "metadata") : span_str("");
	const bool is_object = json_is_object(json_object_get(v->body, "metadata"));
	if (text.len == 0 || (is_object && text.len <= METADATA_BYTES))
		return text;

	/* If the whole body is the payload, the member may mean anything, and it reaches the worker in `params`. */
	if (payload.len == v->r->body.len)
		return span_str("");

	/* Earlier releases have accepted such a job, so it is not refused. */
	enum { QUIET_MS = 60000 };
	struct gateway *g = v->r->g;
	if (g->now_ms >= g->rxon->metadata_quiet_ms) {
		g->rxon->metadata_quiet_ms = g->now_ms + QUIET_MS;
		say_at(SAY_WARN, "the metadata of an RXON job of type %s does not reach its worker, because it is not a JSON object of at most "
				 "%d bytes", type, METADATA_BYTES);
	}
	return span_str("");
}

bool rxon_submit_job(struct talk *v, struct hlk_submit_options options, struct span payload, hlk_submit_fn *fn, void *ctx)
{
	struct request *r = v->r;
	struct metadata_room room;
	struct hlk_header headers[METADATA_HEADERS + 1];
	options.headers = headers;
	options.header_count = tracestate_append(r, headers, rxon_metadata_split(metadata_of(v, options.type, payload), &room, headers));
	options.trace = request_header(r, "traceparent");

	const uint64_t result_timeout_ms = ms_of(v, "result_timeout");
	options.close_ms = result_timeout_ms ? result_timeout_ms : options.close_ms;
	options.expires_ms = ms_of(v, "dispatch_timeout");
	if (r->status)
		return false;

	struct hlk_error error;
	struct hlk_head *head = head_apart(hlk_head_new(&options, &error));
	const bool is_sent = head && hlk_submit(r->client->hlk, head, payload.data, payload.len, fn, ctx) == HLK_OK;
	if (is_sent) {
		r->doubt = OUTCOME_UNKNOWN_TASK;
	} else {
		error = head ? *hlk_last_error(r->client->hlk) : error;
		r->retry_ms = hlk_retry_after_ms(r->client->hlk);
		request_refuse(r, 0, error.code, "%s", error.text);
	}
	hlk_head_free(head);
	return is_sent;
}

static void withdraw(struct request *r, int code, const char *text) { producer_withdraw(r->client->hlk, r, code, text); }

void rxon_submit(struct request *r)
{
	struct talk *v = talk_begin(r);
	if (!v)
		return;
	if (cli_text(v->body, "webhook_url")[0]) {
		rxon_lacking(r);
		return;
	}

	const struct hlk_submit_options options = {
		.type = r->names[0], .retention_ms = RETENTION_MS, .key = request_header(r, "Idempotency-Key"),
	};
	struct span data = json_object_get(v->body, "initial_data") ? rxon_member(buf_span(&r->body), "initial_data") : buf_span(&r->body);
	if (rxon_submit_job(v, options, data, on_confirmed, r)) {
		request_hold(r);
		r->deadline.expire = withdraw;
		deadline_allow_transit(r, r->client->hlk);
	}
}

/* ---- reading: the answer grows in request.body ---- */

static void answer_job(struct request *r, const char *last)
{
	rxon_put(&r->body, last);
	request_answer(r, 200, "application/json", buf_span(&r->body));
}

static void on_bytes(struct hlk *c, const struct hlk_blob_done *done, void *ctx)
{
	struct request *r = ctx;
	json_t *value = rxon_parse(span_of(done->data, done->size), NULL);
	(void)c;
	if (done->code)
		request_refuse(r, 0, done->code, "%s; see /v1/tasks/%s/result", done->text, r->names[0] ? r->names[0] : "ID");
	if (value)
		buf_append(&r->body, done->data, done->size);
	else
		rxon_params_write(&r->body, span_of(done->data, done->size));
	answer_job(r, "}");
	json_decref(value);
	request_release(r);
}

void rxon_answer_result(struct hlk *c, const struct hlk_result *result, void *ctx)
{
	struct request *r = ctx;
	struct hlk_payload p;
	int code = result->code ? result->code : hlk_payload_of(c, result->kind, result->data, result->size, &p);
	code = code ? code : hlk_payload_get(c, &p, &(struct hlk_blob_sink){ .max = r->g->body_max }, on_bytes, r, NULL);
	if (code)
		on_bytes(c, &(struct hlk_blob_done){ .code = code, .text = hlk_error_text(code) }, r);
}

static void on_shown(struct talk *v, const struct msg_reply *m)
{
	static const char *const words[TASK_STATES] = {
		[TASK_SCHEDULED] = "pending", [TASK_READY] = "waiting_for_worker", [TASK_LEASED] = "running", [TASK_STARTED] = "running",
		[TASK_DONE] = "finished", [TASK_CANCELLED] = "cancelled", [TASK_DEAD] = "quarantined",
	};
	struct request *r = v->r;
	struct task_info t;
	char text[160];
	if (talk_refused(v, m->code || m->task_count == 1 ? m : &(struct msg_reply){ .code = HLK_NOT_FOUND }))
		return;
	msg_reply_task(m, 0, &t);
	(void)snprintf(text, sizeof text, "{\"id\":\"%llu\",\"status\":\"%s\",\"progress\":%g,\"blueprint_name\":", (unsigned long long)t.task,
		       t.state < TASK_STATES && words[t.state] ? words[t.state] : "failed", t.state == TASK_DONE ? 1 : t.progress / 1e6);
	r->body.len = 0;
	rxon_put(&r->body, text);
	rxon_put_string(&r->body, t.type.len ? t.type : t.queue);
	if (t.state > TASK_DONE) {
		rxon_put(&r->body, ",\"error_message\":");
		rxon_put_string(&r->body, t.result.len ? t.result : t.reason.len ? t.reason : span_str(hlk_error_text(t.code)));
	}
	if (t.state != TASK_DONE || t.gone) {
		answer_job(r, "}");
		return;
	}
	rxon_put(&r->body, ",\"result\":");
	request_hold(r);
	int code = hlk_await(v->question.hlk, t.task, BROKER_MS, rxon_answer_result, r);
	if (code)
		rxon_answer_result(v->question.hlk, &(struct hlk_result){ .code = code }, r);
}

static void on_cancelled(struct talk *v, const struct msg_reply *m)
{
	if (m->code == HLK_WRONG_STATE)
		request_refuse(v->r, 404, m->code, "the job has already finished");
	else if (!talk_refused(v, m))
		talk_answer(v, 200, "{\"status\":\"cancellation_request_accepted\"}");
}

static void ask(struct request *r, enum verb verb, void (*fn)(struct talk *v, const struct msg_reply *m))
{
	struct talk *v = talk_begin(r);
	uint64_t task;
	if (v && task_id_read(r->names[0], &task))
		talk_ask(v, r->client->hlk, verb, task, fn);
	else
		request_refuse(r, 0, HLK_NOT_FOUND, "Job not found");
}

void rxon_show(struct request *r) { ask(r, VERB_TASK_SHOW, on_shown); }
void rxon_cancel(struct request *r) { ask(r, VERB_TASK_CANCEL, on_cancelled); }
