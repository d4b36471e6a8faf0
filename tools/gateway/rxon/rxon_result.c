/* tools/gateway/rxon/rxon_result.c: a result, from the worker's word to the broker's.
 *
 * 1. It is answered when the broker has settled it, however long that takes.
 * 2. A repeat gets the first answer: from memory; else from the broker, which knows a repeat; else by how the task has ended. */
#include "rxon.h"

enum { VERDICT_MS = 600000, VERDICTS_MAX = 190000 /* of each age: 4 MiB */ };

void verdicts_age(struct gateway *g, struct timer *t)
{
	struct map64 *verdicts = g->rxon->verdicts;
	map64_free(&verdicts[1], NULL);
	verdicts[1] = verdicts[0];
	verdicts[0] = (struct map64){ 0 };
	timer_set(g, t, VERDICT_MS);
}

static uint64_t verdict_key(const struct rxon_worker *w, struct task_ref lease)
{
	uint64_t key = (w->key ^ lease.task) * 0xbf58476d1ce4e5b9u;
	key = (key ^ key >> 29 ^ ((uint64_t)lease.epoch << 32 | lease.attempt) ^ deputy_store(w->client->hlk)) * 0x94d049bb133111ebu;
	return key ? key : 1;
}

const struct map64_slot *verdict_of(const struct rxon_worker *w, struct task_ref lease)
{
	const struct map64_slot *newer = map64_find(&w->g->rxon->verdicts[0], verdict_key(w, lease));
	return newer ? newer : map64_find(&w->g->rxon->verdicts[1], verdict_key(w, lease));
}

/* There is one at most: the library does not say of which epoch it speaks. */
static struct job *settling(const struct rxon_worker *w, uint64_t task, uint32_t attempt)
{
	struct job *j = job_at(w->jobs.first);
	while (j && (j->state != JOB_SETTLING || j->lease.task != task || j->lease.attempt != attempt))
		j = job_at(j->node.next);
	return j;
}

void rxon_settled(struct hlk *c, uint64_t task, uint32_t attempt, int code, void *ctx)
{
	struct rxon_worker *w = ((struct client *)ctx)->ctx;
	struct job *j = w ? settling(w, task, attempt) : NULL;
	(void)c;
	if (!j)
		return;
	struct rxon *x = w->g->rxon;
	if (x->verdicts[0].count >= VERDICTS_MAX)
		verdicts_age(w->g, &x->forget);
	if (j->reported && !verdict_of(w, j->lease))
		map64_add(&x->verdicts[0], verdict_key(w, j->lease), (uint64_t)code, NULL);
	job_free(j);
	worker_wake(w);
}

static void too_large_text(const struct talk *v, char text[LIMIT_TEXT_BYTES])
{
	(void)snprintf(text, LIMIT_TEXT_BYTES, "the worker's result has %llu bytes, which is too large for the gateway's --body-max of %llu",
		       (unsigned long long)v->too_large, (unsigned long long)v->r->g->body_max);
}

static void accept_result(struct talk *v)
{
	char text[LIMIT_TEXT_BYTES];
	if (!v->too_large) {
		talk_answer(v, 200, v->b3 ? "{\"status\":\"ok\"}" : "{\"status\":\"accepted\"}");
		return;
	}
	too_large_text(v, text);
	request_refuse(v->r, 0, HLK_TOO_BIG, "%s", text);
}

static void ignore(struct talk *v, const char *reason, const char *message)
{
	request_answer_json(v->r, 200, json_pack("{ssssss}", "status", "ignored", "reason", reason, "message", message));
}

/* A result waits for the broker as text alone: its tree is many times larger, and seldom needed again. */
static int outcome_of(struct talk *v, struct buf *text)
{
	json_t *body = v->body ? v->body : rxon_parse_result(&v->r->body, NULL);
	ENSURE(body != NULL);
	int class = rxon_outcome_read(body, buf_span(&v->r->body), text);
	json_decref(body);
	v->body = NULL;
	if (!v->too_large)
		return class;
	text->len = 0;
	too_large_text(v, (char *)buf_extend(text, LIMIT_TEXT_BYTES));
	return class == HLK_OK ? HLK_PERMANENT : class;
}

static void on_shown(struct talk *v, const struct msg_reply *m)
{
	struct task_info t = { 0 };
	struct buf text = { 0 };
	if (status_is_temporary(status_of(m->code))) { /* the result may count, and a worker repeats it only after a broken connection */
		request_end(v->r, false);
		return;
	}
	int class = outcome_of(v, &text);
	if (m->code == HLK_OK && m->task_count == 1)
		msg_reply_task(m, 0, &t);
	/* Attempts are counted anew after a crash of the broker. A result that is kept tells them apart. */
	bool other = t.state == TASK_DONE && t.result_kind == HLK_INLINE && t.result.len > 0 &&
		     (t.result.len > text.len || memcmp(t.result.data, text.data, t.result.len) != 0);
	buf_free(&text);
	if (!other && t.state >= TASK_DONE && t.acquired == v->lease.attempt && class == (t.state == TASK_DONE ? HLK_OK : t.code))
		accept_result(v);
	else if (t.state == TASK_DONE || t.acquired > v->lease.attempt)
		ignore(v, "stale_task", "another attempt has finished the task");
	else if (t.state == TASK_CANCELLED)
		ignore(v, "job_cancelled", "the task was cancelled");
	else
		ignore(v, "deadline_exceeded", "the task has already finished");
}

static void on_checked(struct hlk *c, const struct hlk_blob_done *done, void *ctx)
{
	struct rxon_worker *w = ((struct client *)ctx)->ctx;
	(void)c;
	for (struct job *j = w ? job_at(w->jobs.first) : NULL; j; j = job_at(j->node.next))
		if (j->checking && j->transfer == done->transfer) {
			j->checking = false;
			worker_wake(w);
		}
}

/* A worker that fetches its payload from the bucket may have failed because of an outage that the broker has not noticed. So the broker
 * is made to read the payload first: if it cannot, it does not count the failure. Returns true while that is under way. */
static bool check_payload(struct job *j)
{
	const struct hlk_task_info *i = hlk_task_info(j->task);
	struct client *client = j->worker->client;
	struct hlk_payload p;
	if (j->place && !i->never_again && hlk_payload_of(client->hlk, i->kind, i->payload, i->size, &p) == HLK_OK)
		j->checking = hlk_blob_get(client->hlk, p.blob.digest, &(struct hlk_blob_sink){ .length = 1 }, on_checked, client,
					   &j->transfer) == HLK_OK;
	free(j->place);
	j->place = NULL;
	return j->checking;
}

static void report(struct talk *v, struct job *j)
{
	struct buf text = { 0 };
	int class = outcome_of(v, &text);
	if (!j) {
		j = job_adopt(v->worker, v->lease);
		worker_claim(v->worker);
	}
	if (j->state != JOB_RUNNING)
		job_enter(j, JOB_RUNNING);
	if (class != HLK_OK && class != HLK_CANCELLED && check_payload(j)) {
		buf_free(&text);
		return;
	}
	j->reported = true;
	if (class == HLK_CANCELLED && j->cancelled) {
		(void)hlk_confirm_cancel(j->task);
	} else if (class == HLK_CANCELLED) { /* unasked, as at a shutdown: the task is still wanted */
		(void)hlk_fail(j->task, HLK_TRANSIENT, 0, "its worker has stopped it", -1);
	} else if (class != HLK_OK) {
		(void)hlk_fail(j->task, class, 0, (const char *)text.data, -1);
	} else if (hlk_complete(j->task, text.data, text.len) != HLK_OK) {
		const struct hlk_error error = *hlk_last_error(j->worker->client->hlk);
		request_refuse(v->r, 0, error.code, "%s", error.text);
		(void)hlk_fail(j->task, HLK_PERMANENT, 0, error.text, -1);
		j->reported = false;
	}
	job_enter(j, JOB_SETTLING);
	buf_free(&text);
}

static void answer(struct talk *v, int code)
{
	if (code == HLK_OK)
		accept_result(v);
	else if (code == HLK_LATE_RESULT)
		talk_ask(v, v->worker->client->hlk, VERB_TASK_PEEK, v->lease.task, on_shown);
	else
		ignore(v, code == HLK_STALE_LEASE ? "stale_task" : code == HLK_NOT_FOUND ? "job_not_found" : "result_refused", hlk_error_text(code));
}

/* The job of this lease, where a worker of the same token has been given it. */
static struct job *holder_of(const struct talk *v)
{
	struct job *j = ids_get(&v->r->g->rxon->jobs, v->lease.task);
	return j && lease_same(j->lease, v->lease) && j->arrived_at > 0 && pass_fits(j->worker, v) ? j : NULL;
}

static void settle(struct talk *v)
{
	struct rxon_worker *w = v->worker;
	deadline_allow_transit(v->r, w->client->hlk);
	if (settling(w, v->lease.task, v->lease.attempt))
		return;
	struct job *j = job_find(w, v->lease);
	const struct map64_slot *verdict = j && j->task ? NULL : verdict_of(w, v->lease);
	if (j && j->state == JOB_LOST) {
		job_free(j);
		j = NULL;
	}
	if (verdict)
		answer(v, (int)verdict->value);
	else if (!j && holder_of(v))
		ignore(v, "worker_mismatch", "another worker has this task");
	else
		report(v, j);
}

static void take_result(struct request *r, uint64_t too_large)
{
	struct talk *v = talk_begin_result(r);
	if (!v)
		return;
	v->too_large = too_large;
	const char *task = cli_text(v->body, "task_id"), *id = request_header(r, "X-Worker-ID");
	const json_t *status = json_object_get(rxon_outcome_object(v->body), "status");
	id = id ? id : cli_text(v->body, "worker_id");
	if (!task[0] || (status && !json_is_string(status)))
		request_refuse(r, 0, HLK_INVALID_INPUT, "%s: expected a string", task[0] ? "status" : "task_id");
	else if (!rxon_lease_read(task, &v->lease))
		ignore(v, "job_not_found", "this task_id was never issued");
	else
		worker_meet(v, !id[0] && holder_of(v) ? holder_of(v)->worker->id : id, settle);
}

/* ---- the body: of one above --body-max only the outline is kept, which names the task that has to fail ---- */

static void outline_over(struct request *r, bool sent)
{
	struct outline *o = r->ctx;
	(void)sent;
	buf_free(&o->text);
	free(o);
}

static size_t on_large_piece(struct request *r, struct span bytes)
{
	struct outline *o = r->ctx;
	outline_add(o, bytes);
	if (bytes.len > 0)
		return bytes.len;
	r->body = o->text;
	r->ctx = NULL;
	r->over = NULL;
	free(o);
	json_t *body = rxon_parse(buf_span(&r->body), NULL);
	if (cli_text(body, "task_id")[0])
		take_result(r, r->taken);
	else
		request_refuse(r, 0, HLK_TOO_BIG, "the body is larger than %llu bytes; see --body-max", (unsigned long long)r->g->body_max);
	json_decref(body);
	return 0;
}

static size_t on_piece(struct request *r, struct span bytes)
{
	if (bytes.len == 0) {
		take_result(r, 0);
		return 0;
	}
	buf_append(&r->body, bytes.data, bytes.len);
	if (r->body.len > r->g->body_max || (r->length != SIZE_UNKNOWN && r->length > r->g->body_max && r->body.len >= 3)) {
		r->ctx = zeros_new(sizeof(struct outline));
		r->over = outline_over;
		r->piece = on_large_piece;
		outline_add(r->ctx, rxon_without_bom(buf_span(&r->body)));
		buf_free(&r->body);
	}
	return bytes.len;
}

void rxon_result(struct request *r) { r->piece = on_piece; }
