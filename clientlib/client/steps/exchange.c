/* clientlib/client/steps/exchange.c: see exchange.h. In a pool, another thread than the caller's
 * reads the answer, under the lock. */
#include "exchange.h"

#include "clientlib/client/blob_impl.h"
#include "clientlib/client/move.h"
#include "hooks.h"

enum { REPEAT_MS = 100 };

/* ---- waiting ---- */

int exchange_allowed(struct hlk *c)
{
	if (c->closing)
		return error_set(c, HLK_CLOSED, "the client is closing");
	if (client_inherited(c) || !loop_in_callback(c->loop))
		return client_may_block(c);
	if ((c->loop->shared.on || c->mock) && handler_may_block(c))
		return HLK_OK;
	return error_set(c, HLK_WRONG_STATE,
			 "this callback must not block; run the handler with hlk_worker_run or "
			 "hlk_worker_run_pool");
}

static int lease_check(const struct exchange *x)
{
	if (x->task && x->task->lost)
		return error_set(x->client, HLK_STALE_LEASE, "the lease of task %llu is lost",
				 (unsigned long long)x->task->info.id);
	return HLK_OK;
}

int exchange_turn(struct exchange *x)
{
	struct hlk *c = x->client;
	if (!loop_in_callback(c->loop))
		return transit_wait(c, &x->timer);
	if (lease_check(x) != HLK_OK)
		return HLK_STALE_LEASE;
	if (transit_left_ms(c, &x->timer) == 0)
		return error_set(c, HLK_TIMEOUT, "timed out");
	hlk_pause_reading(c, false);
	x->wait.must = true;
	if (handler_wait(c, &x->wait))
		return HLK_OK;
	return x->wait.interrupted
		   ? interrupt_error(c)
		   : error_set(c, HLK_INTERRUPTED,
			       "the wait was given up, because the worker is ending");
}

int exchange_pause(struct exchange *x, int64_t ms)
{
	int code = HLK_OK;
	for (const int64_t until_ms = client_clock_ms() + ms;
	     code == HLK_OK && client_clock_ms() < until_ms;)
		code = exchange_turn(x);
	return code;
}

/* ---- requests ---- */

struct pending_request {
	struct chain_node node; /* in worker.step_requests while its answer can come */
	uint32_t correlation;
	bool answered, by_owner;
	int code;
	struct exchange_reply *reply;
};

bool steps_reply(struct hlk *c, uint32_t correlation, const struct msg_reply *m)
{
	struct chain_node *n = c->worker.step_requests.first;
	while (n && CONTAINER_OF(n, struct pending_request, node)->correlation != correlation)
		n = n->next;
	if (!n)
		return false;
	struct pending_request *p = CONTAINER_OF(n, struct pending_request, node);
	const struct span text =
	    m->text.len > 0 ? m->text : span_str(m->code == ERR_OK ? "" : err_text(m->code));
	const struct span page = m->spec_count > 0 ? msg_reply_spec(m, 0) : span_of(NULL, 0);
	chain_leave(n);
	p->answered = true;
	p->code = m->code;
	p->reply->count = m->count;
	p->reply->next = m->next;
	p->reply->cut_off = m->cut_off;
	p->reply->cut_off_for_markers =
	    c->session.features & FEATURE_STEPS_4 ? m->cut_off_for_markers : m->cut_off;
	p->reply->hand_backs = m->hand_backs;
	p->reply->code_version = m->code_version;
	(void)snprintf(p->reply->pass_step, sizeof p->reply->pass_step, "%.*s", (int)m->pass_step.len,
		       m->pass_step.len > 0 ? (const char *)m->pass_step.data : "");
	p->reply->page.len = 0;
	buf_append(&p->reply->page, page.data, page.len);
	(void)snprintf(p->reply->text, sizeof p->reply->text, "%.*s", (int)text.len,
		       text.len > 0 ? (const char *)text.data : "");
	if (p->by_owner && !shared_is_owner(&c->loop->shared))
		hlk_wake(c); /* the keeper has read what the owner is polling for */
	return true;
}

void steps_down(struct hlk *c)
{
	while (c->worker.step_requests.first)
		chain_leave(c->worker.step_requests.first);
	running_down(c);
}

static int request_send(struct exchange *x, const struct msg_request *request, uint64_t store,
			struct pending_request *p)
{
	struct hlk *c = x->client;
	if (lease_check(x) != HLK_OK)
		return HLK_STALE_LEASE;
	if (!(c->session.features & FEATURE_STEPS))
		return error_set(c, HLK_UNSUPPORTED,
				 "this broker does not support steps and messages; upgrade it");
	if (store != 0 && store != c->session.store && request->tasks.count > 0)
		return error_set(c, HLK_FOREIGN,
				 "the client is now connected to a different store, where the ids "
				 "mean other tasks");
	struct msg msg __attribute__((uninitialized));
	msg.kind = FRAME_REQUEST;
	msg.request = *request;
	msg.request.settings = QUEUE_SETTINGS_UNSET;
	p->correlation = client_correlation(c);
	chain_append(&c->worker.step_requests, &p->node);
	session_send(c, &msg, p->correlation);
	loop_flush(c);
	return HLK_OK;
}

static int request_once(struct exchange *x, const struct msg_request *request,
			struct exchange_reply *reply)
{
	struct hlk *c = x->client;
	struct pending_request p = { .by_owner = shared_is_owner(&c->loop->shared),
				     .reply = reply };
	const uint64_t store = c->session.store;
	uint32_t copies = 0;
	int code = HLK_OK;
	while (code == HLK_OK && !p.answered) {
		if (!p.node.in && move_allows_requests(c)) {
			code = request_send(x, request, store, &p);
			copies += code == HLK_OK;
		}
		if (code == HLK_OK)
			code = exchange_turn(x);
	}
	chain_leave(&p.node);
	x->unanswered = copies > p.answered;
	if (!p.answered)
		return code;
	return p.code == HLK_OK ? HLK_OK : error_set(c, p.code, "%s", reply->text);
}

int exchange_request(struct exchange *x, const struct msg_request *request,
		     struct exchange_reply *reply)
{
	for (;;) {
		int code = request_once(x, request, reply);
		if (code == HLK_OK || !x->task || !err_retryable((uint32_t)code))
			return code;
		code =
		    exchange_pause(x, REPEAT_MS + (int64_t)(client_random(x->client) % REPEAT_MS));
		if (code != HLK_OK)
			return code;
	}
}

/* ---- blobs ---- */

struct pending_transfer {
	bool done;
	struct hlk_error error;
	struct hlk_blob blob;
	struct buf content;
};

static void transfer_done(struct hlk *c, const struct hlk_blob_done *done, void *ctx)
{
	struct pending_transfer *p = ctx;
	p->done = true;
	p->blob = done->blob;
	p->content = blob_take(c);
	error_fill(&p->error, done->code, "%s", done->text);
}

static int transfer_wait(struct exchange *x, uint32_t transfer, struct pending_transfer *p,
			 const char *what)
{
	int code = HLK_OK;
	while (code == HLK_OK && !p->done) {
		transit_follow_blob(x->client, &x->timer, transfer);
		code = exchange_turn(x);
	}
	if (!p->done) {
		blob_forget(x->client, transfer);
		return code;
	}
	if (!x->timer.is_deadline) /* for the request that follows */
		transit_restart(&x->timer, client_now(x->client));
	if (p->error.code == HLK_OK)
		return HLK_OK;
	buf_free(&p->content);
	return error_set(x->client, p->error.code, "cannot %s the value: %.400s", what,
			 p->error.text);
}

int exchange_spill(struct exchange *x, struct step *s, struct blob_ref *ref)
{
	struct hlk *c = x->client;
	struct pending_transfer p = { .done = false };
	if (s->value.len <= LIMIT_STEP_VALUE && !spill_needed(c, s->value.len, 0))
		return HLK_OK;
	if (c->session.known && c->session.blob_above == 0)
		return error_set(c, HLK_TOO_BIG,
				 "the value has %zu bytes; without blob storage the limit is %d",
				 s->value.len, LIMIT_STEP_VALUE);
	int code = transfer_wait(x, put_memory(c, s->value, x->task != NULL, transfer_done, &p), &p,
				 "upload");
	buf_free(&p.content);
	if (code == HLK_OK) {
		s->e.payload = PAYLOAD_BLOB;
		s->value = spill_ref(&p.blob, ref);
	}
	return code;
}

int exchange_fetch(struct exchange *x, struct buf *value)
{
	struct hlk *c = x->client;
	struct pending_transfer p = { .done = false };
	struct hlk_payload payload;
	uint32_t transfer;
	int code = hlk_payload_of(c, HLK_BLOB, value->data, value->len, &payload);
	if (code == HLK_OK)
		code = blob_get_payload(c, &payload.blob, &(struct hlk_blob_sink){ .max = (size_t)payload.size }, transfer_done, &p, &transfer);
	if (code != HLK_OK)
		return code;
	blob_find(c, transfer)->fetches = true;
	code = transfer_wait(x, transfer, &p, "download");
	if (code == HLK_OK) {
		buf_free(value);
		*value = p.content;
	}
	return code;
}

/* ---- children ---- */

/* The callback can come after the wait was given up. Whichever of the two is last frees this. */
struct pending_submission {
	bool done, given_up;
	uint64_t id;
	struct hlk_error error;
};

static void submission_done(struct hlk *c, const struct hlk_confirmed *confirmed, void *ctx)
{
	struct pending_submission *p = ctx;
	const struct hlk *locked = shared_enter(c);
	p->done = true;
	p->id = confirmed->task;
	error_fill(&p->error, confirmed->code, "%s",
		   confirmed->code == HLK_OK ? "" : confirmed->text);
	if (p->given_up)
		free(p);
	shared_leave(locked, HLK_OK);
}

int exchange_submit(struct exchange *x, struct hlk_head *head, struct span payload, uint64_t *id)
{
	struct pending_submission *p = calloc(1, sizeof *p);
	ENSURE(p != NULL);
	int code = hlk_submit(x->client, head, payload.data, payload.len, submission_done, p);
	if (code != HLK_OK) {
		free(p);
		return code;
	}
	while (code == HLK_OK && !p->done)
		code = exchange_turn(x);
	if (!p->done) {
		p->given_up = true;
		return code;
	}
	*id = p->id;
	code = p->error.code == HLK_OK ? HLK_OK
				       : error_set(x->client, p->error.code, "%s", p->error.text);
	free(p);
	return code;
}
