/* tools/gateway/api/api_take.c: /v1/take, from a long poll to a task with a detached lease.
 *
 *   request -> poll -> credit of its taker -> DELIVER -> the lease is detached and logged -> answer
 *
 * 1. A taker is a session that registers for the polls of one caller with one query. It keeps no task, so it can end at any time.
 * 2. Each waiting poll is one credit.
 * 3. If a poll ends before the kernel has all of its answer, its task is released, which uses no attempt.
 * 4. Callbacks of the library only wake a taker. It ends in the loop.
 * 5. When a poll's wait is over, the broker is asked whether a task is still coming. Only its OK makes the poll empty.
 * 6. A poll with a wait may also end with 204 if that is not known, since its caller asks again. One without a wait then gets 503. */
#include "intake.h"
#include "large_payload.h"
#include "lease.h"
#include "tools/cmd/input.h"
#include "tools/cmd/task/task_options.h"
#include "tools/cmd/work/job_about.h"
#include "tools/gateway/clients.h"
#include "tools/gateway/guard.h"
#include "tools/gateway/route.h"
#include "wire/base/map64.h"
#include "wire/base/name.h"
#include "wire/msg/detached.h"

enum {
	LOOK_MS = 100,          /* at a poll whose wait is over. A broker of version 0.6.0 cannot be asked, and gets so long to deliver */
	WAIT_MIN_MS = 100,      /* keeps a loop of empty polls from spinning, and outlasts the short pauses of a rate limit */
	REPLY_MS = 5000,        /* after its wait, a poll gives the broker at least so long to reply */
	LAST_REPLY_MS = 1000,   /* a stopping gateway keeps a poll without a wait for at most so long */
	LINGER_MS = HTTP_WORKER_LINGER_MS, /* a taker stays for so long after its last poll */
	DRAINED_MS = 3600000,   /* and for so long if it is drained, because only its next poll can tell it */
	CREDIT_MAX = 1024,
	INLINE_BYTES = 1 << 20, /* a blob up to this size is passed like an inline payload */
	NAME_MAX_BYTES = 63,
};

struct takers {
	struct map64 by_key;
	struct chain all;
};

struct taker {
	struct client *client;
	uint8_t key[SHA256_BYTES];
	struct chain polls; /* that wait for a task */
	struct chain due;   /* those of them whose wait is over */
	uint32_t poll_count;
	uint32_t task_count;   /* that polls have got; it wraps */
	uint32_t entry;        /* one of its registrations, which share their credit */
	int64_t registered_ms; /* when the broker accepted them; 0: it has not yet */
	int64_t polled_ms;     /* when a poll last left */
	struct intake intake;
	struct timer look, linger;
	struct chain_node node;
};

struct poll {
	struct request *r;
	struct taker *taker; /* while it waits */
	struct chain_node node, due;
	struct timer timer;
	int64_t due_ms;           /* when its wait was over */
	int64_t stop_ms;          /* when a stopping gateway gives it up; 0: the gateway is not stopping */
	int64_t login_by_ms;      /* until then it waits for the taker that replaces its first one; 0: none was replaced */
	struct question question; /* invariant 5 */
	uint32_t asked_in;        /* the taker's connection that has the question, as in client.sessions; 0: none */
	uint32_t asked_after;     /* the taker's task_count at that time */
	bool was_covered;         /* the credit was enough for all polls then */
	bool has_reply;
	bool has_wait;            /* invariant 6 */
	bool is_broker_busy;      /* it has replied that it cannot tell yet */
	struct client *client; /* held while it has a task */
	json_t *task;
	struct large_payload payload;
	struct lease_report report;
};

static uint64_t id_of(const uint8_t key[SHA256_BYTES])
{
	uint64_t id;
	memcpy(&id, key, sizeof id);
	return id | 1;
}

static struct poll *first_poll(const struct taker *t)
{
	return t->polls.first ? CONTAINER_OF(t->polls.first, struct poll, node) : NULL;
}

static void drop_question(struct poll *p)
{
	question_end(&p->question);
	p->asked_in = 0;
	p->has_reply = false;
}

static void stop_waiting(struct poll *p)
{
	struct taker *t = p->taker;
	struct gateway *g = p->r->g;
	if (!t)
		return;

	timer_stop(g, &p->timer);
	chain_leave(&p->node);
	chain_leave(&p->due);
	drop_question(p);
	p->taker = NULL;
	t->poll_count--;
	t->polled_ms = g->now_ms;
	timer_set(g, &t->look, 0);
}

static void answer_nothing(struct poll *p)
{
	stop_waiting(p);
	request_answer(p->r, 204, NULL, span_of(NULL, 0));
}

/* Ends a poll for which there may be a task (invariant 6). */
static void answer_unknown(struct poll *p, const char *why)
{
	if (p->has_wait) {
		answer_nothing(p);
		return;
	}

	stop_waiting(p);
	request_refuse(p->r, 0, HLK_UNAVAILABLE, "%s; poll again", why);
}

/* ---- a task for a poll ---- */

static json_t *task_json(struct poll *p, struct hlk *c, const struct hlk_task *task)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	json_t *object = job_about(task);

	/* These are only for the programs of `hillock work`. */
	(void)json_object_del(object, "context");
	(void)json_object_del(object, "reference");
	(void)json_object_del(object, "yielded");

	/* They are an object, as in /v1/tasks/{id}. */
	cli_set(object, "headers", json_object());
	task_options_set(object, &(struct hlk_submit_options){ .headers = info->headers, .header_count = info->header_count });

	if (info->kind == HLK_INLINE && info->size > LARGE_TASK_BYTES)
		large_payload_set(&p->payload, p->r, object, span_of(info->payload, info->size));
	else
		input_describe(c, object, "payload", info->kind, info->payload, info->size);
	return object;
}

static void drop_task(struct poll *p)
{
	lease_report_end(&p->report);
	large_payload_free(&p->payload);
	json_decref(p->task);
	p->task = NULL;
	client_release(p->client);
}

/* Nobody waits for the reply. If the report is lost with its connection, the lease runs out. */
static void release_unrun(struct poll *p)
{
	p->report.item = release_at_once();
	p->report.item.flags |= REPORT_FLAG_AWAIT;
	lease_report_send(&p->report, p->r->g, p->client->hlk, span_of(NULL, 0));
	drop_task(p);
}

static void poll_again(struct poll *p);

static void on_detached(struct lease_report *report, const struct msg_reply *m)
{
	struct poll *p = CONTAINER_OF(report, struct poll, report);
	const bool is_cancelled = m->asked > 0;

	if (m->code == HLK_OK && !is_cancelled && !p->r->status) {
		char text[LEASE_TEXT_BYTES];
		lease_write(p->report.lease, text);
		cli_set(p->task, "lease", json_string(text));
		cli_set(p->task, "lease_ms", cli_integer(m->count));
		if (p->payload.bytes)
			large_payload_answer(&p->payload, p->r, p->task);
		else
			request_answer_json(p->r, 200, json_incref(p->task));
		return;
	}

	if (m->code == HLK_OK)
		release_unrun(p);
	else
		drop_task(p);

	/* A stale task has expired, or went back to its queue with a connection. */
	if (m->code == HLK_OK || m->code == HLK_STALE_LEASE) {
		p->r->deadline.lifted = true;
		if (p->has_wait)
			answer_nothing(p);
		else
			poll_again(p);
		return;
	}
	request_because(p->r, m->cause);
	request_refuse(p->r, 0, m->code, "%.*s", (int)m->text.len, (const char *)m->text.data);
}

static void on_task(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct client *client = ctx;
	struct poll *p = client->ctx ? first_poll(client->ctx) : NULL;
	if (p) {
		p->taker->task_count++;
		stop_waiting(p);
	}
	if (!p || p->r->status || !lease_is_supported(p->r, c)) {
		(void)hlk_release(task, -1);
		return;
	}

	p->client = client;
	client_hold(client);
	p->task = task_json(p, c, task);
	intake_spend(&((struct taker *)client->ctx)->intake, p->payload.size);
	p->report.lease = lease_new(deputy_lease(task));
	p->report.item = (struct report_item){ 0 }; /* the poll may have released an earlier task */

	/* If the connection ends before the broker has the report, the session's next list lacks the task, and the broker takes it back. */
	deputy_forget(task);
	lease_report_send(&p->report, client->g, c, span_of(NULL, 0));
	p->r->deadline.lifted = false;
	deadline_set_in_transit(p->r, c, client->g->cli->timeout_ms);
}

/* ---- takers ---- */

static void taker_end(struct gateway *g, struct taker *t)
{
	struct map64 *by_key = &g->takers->by_key;
	if (ids_get(by_key, id_of(t->key)) == t)
		map64_remove(by_key, map64_find(by_key, id_of(t->key)));
	chain_leave(&t->node);
	timer_stop(g, &t->look);
	timer_stop(g, &t->linger);

	intake_close(&t->intake);
	t->client->ctx = NULL;
	t->client->changed = NULL;
	client_release(t->client);
	free(t);
}

/* Refuses its polls, and ends it. So the next poll asks the broker again. */
static void taker_refuse(struct gateway *g, struct taker *t, int code, const char *text)
{
	const struct hlk_error *error = hlk_last_error(t->client->hlk);
	for (struct poll *p; (p = first_poll(t));) {
		stop_waiting(p);
		if (t->client->refused == HLK_PERMISSION) {
			client_refuse(t->client, p->r);
			continue;
		}

		if (error->code == code)
			request_because(p->r, cause_named(error->reason, error->subject));
		request_refuse(p->r, 0, code, "%s", text);
	}
	taker_end(g, t);
}

/* The broker ends a session in the same way if its credentials are revoked or if it may no longer serve. A new login tells them apart. */
static void taker_replace(struct gateway *g, struct taker *t)
{
	struct chain polls = { 0 };
	for (struct poll *p; (p = first_poll(t));) {
		stop_waiting(p);
		chain_append(&polls, &p->node);

		/* Its timeout may be over. It gets this time only once, so that sessions that keep ending cannot hold it. */
		if (p->login_by_ms == 0)
			p->login_by_ms = g->now_ms + REPLY_MS;
	}
	taker_end(g, t);

	for (struct chain_node *n; (n = polls.first);) {
		chain_leave(n);
		poll_again(CONTAINER_OF(n, struct poll, node));
	}
}

static void on_no_task(struct question *q, const struct msg_reply *m)
{
	struct poll *p = CONTAINER_OF(q, struct poll, question);
	p->has_reply = m->code == HLK_OK;
	p->is_broker_busy = !p->has_reply;
	if (p->is_broker_busy)
		drop_question(p);
	timer_set(p->r->g, &p->taker->look, 0);
}

/* Sends the poll's question if that is due. Returns true once the broker has said that it has no task for the poll. */
static bool is_empty(struct gateway *g, struct poll *p, uint32_t credit)
{
	const struct taker *t = p->taker;
	struct hlk *c = t->client->hlk;

	/* Without memory, a large task waits in the socket, or the library returns it. So an earlier question says nothing either. */
	if (credit == 0 || intake_is_paused(&t->intake)) {
		drop_question(p);
		return false;
	}

	if (!deputy_may_ask_for_tasks(c))
		return g->now_ms >= MAX_OF(t->registered_ms, (int64_t)(p->r->begun_ns / 1000000)) + LOOK_MS;
	if (deputy_tasks_are_coming(c, t->entry))
		return false;

	/* Other polls may have used all the credit, and the reply then says nothing about this one. */
	const bool is_in_doubt = p->has_reply && !p->was_covered && p->asked_after != t->task_count;
	if (p->has_reply && !is_in_doubt)
		return true;

	if (is_in_doubt || p->asked_in != t->client->sessions) {
		p->asked_in = t->client->sessions;
		p->asked_after = t->task_count;
		p->was_covered = credit >= t->poll_count;
		p->has_reply = false;
		question_await(g, &p->question, c, deputy_ask_for_tasks(c, t->entry, questions_take_reply, g));
	}
	return false;
}

/* Until the broker has accepted the taker's registrations, a refusal may still come. */
static void answer_empty_polls(struct gateway *g, struct taker *t, uint32_t credit)
{
	for (struct chain_node *n = t->due.first, *next; n && hlk_connected(t->client->hlk); n = next) {
		struct poll *p = CONTAINER_OF(n, struct poll, due);
		next = n->next;
		if (is_empty(g, p, credit) && t->registered_ms != 0)
			answer_nothing(p);
	}
}

/* A taker without polls that connected again would take the place of another session, or bring a kicked worker back. */
static bool was_ended(const struct taker *t)
{
	const struct hlk *c = t->client->hlk;
	return client_has_no_place(t->client) || (!hlk_connected(c) && hlk_last_error(c)->code == HLK_CANCELLED);
}

static void on_look(struct gateway *g, struct timer *timer)
{
	struct taker *t = CONTAINER_OF(timer, struct taker, look);
	struct hlk *c = t->client->hlk;
	const char *text;
	const int served = deputy_served(c, &text);

	/* The session can end before the reply to its registrations has been looked at, so only the login counts. */
	const bool was_logged_in = t->client->sessions > 0 && !t->client->too_far;

	if (t->client->refused == HLK_PERMISSION && was_logged_in) {
		taker_replace(g, t);
	} else if (t->client->refused) {
		taker_refuse(g, t, t->client->refused, hlk_last_error(c)->text);
	} else if (client_has_no_place(t->client) && t->client->sessions == 0) {
		taker_refuse(g, t, HLK_RESOURCE_EXHAUSTED, hlk_last_error(c)->text);
	} else if (was_ended(t)) {
		taker_replace(g, t);
	} else if (served != HLK_OK && served != HLK_AGAIN) {
		taker_refuse(g, t, served, text);
	} else if (deputy_is_drained(c) && t->polls.first) {
		taker_refuse(g, t, HLK_WRONG_STATE, "an operator has drained or stopped this worker");
	} else {
		if (served == HLK_OK && t->registered_ms == 0)
			t->registered_ms = g->now_ms;
		if (served == HLK_AGAIN && hlk_connected(c))
			client_await_input(t->client);

		const uint32_t credit = intake_credit(&t->intake, MIN_OF(t->poll_count, (uint32_t)CREDIT_MAX));
		(void)hlk_serve_credit(c, t->entry, credit);
		answer_empty_polls(g, t, credit);
	}
}

static void on_changed(struct client *c) { timer_set(c->g, &((struct taker *)c->ctx)->look, 0); }

static void on_linger(struct gateway *g, struct timer *timer)
{
	struct taker *t = CONTAINER_OF(timer, struct taker, linger);
	const int64_t linger_ms = deputy_is_drained(t->client->hlk) ? DRAINED_MS : LINGER_MS;
	const int64_t left_ms = t->polls.first ? LINGER_MS : t->polled_ms + linger_ms - g->now_ms;
	if (left_ms > 0)
		timer_set(g, timer, left_ms);
	else
		taker_end(g, t);
}

/* What a poll registers for. It borrows from the query. */
struct offer {
	const char *name;
	const char *types[ARGS_LIST], *queues[ARGS_LIST];
	uint32_t type_count, queue_count;
	struct buf params; /* a C string */
};

static bool is_worker_name(const char *name)
{
	const size_t size = strspn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-.:@");
	return size <= NAME_MAX_BYTES && !name[size];
}

/* The broker accepts a registration for a name that no task can have, and the worker would wait for ever. */
static bool names_are_valid(const struct offer *offer, char why[256])
{
	for (uint32_t i = 0; i < offer->type_count && offer->queue_count == 0; i++)
		if (!name_ok("type", span_str(offer->types[i]), why))
			return false;
	for (uint32_t i = 0; i < offer->queue_count; i++)
		if (!queue_name_ok(span_str(offer->queues[i]), why))
			return false;
	return true;
}

/* False: the request has its answer. Free the parameters either way. */
static bool offer_read(struct request *r, const struct args *args, struct offer *out)
{
	*out = (struct offer){ .name = args_text(args, "name") };
	out->queue_count = args_list(args, "queue", out->queues);
	out->type_count = args_list(args, "type", out->types);

	const char *params[ARGS_LIST];
	const uint32_t param_count = args_list(args, "param", params);
	for (uint32_t i = 0; i < param_count; i++) {
		buf_append(&out->params, params[i], strlen(params[i]));
		buf_append(&out->params, " ", 1);
	}
	buf_append(&out->params, "", 1);

	char why[256];
	if (out->type_count == 0 && out->queue_count == 0)
		request_refuse(r, 0, HLK_INVALID_INPUT, "missing query parameter type=TYPE or queue=QUEUE");
	else if (out->type_count * out->queue_count > LIMIT_SESSION_ENTRIES)
		request_refuse(r, 0, HLK_INVALID_INPUT, "too many types and queues: their product must be at most %d", LIMIT_SESSION_ENTRIES);
	else if (!names_are_valid(out, why))
		request_refuse(r, 0, HLK_INVALID_INPUT, "%s", why);
	else if (!is_worker_name(out->name))
		request_refuse(r, 0, HLK_INVALID_INPUT, "invalid name: expected up to %d letters, digits and _ - . : @", NAME_MAX_BYTES);
	return !r->status;
}

/* The key of the caller's shared client stands for its address, token, principal and namespace. */
static void key_of(const struct request *r, const struct offer *offer, uint8_t key[SHA256_BYTES])
{
	struct buf text = { 0 };
	buf_append(&text, offer->params.data, offer->params.len);
	buf_append(&text, offer->name, strlen(offer->name) + 1);
	buf_append(&text, &offer->queue_count, sizeof offer->queue_count);
	for (uint32_t i = 0; i < offer->queue_count; i++)
		buf_append(&text, offer->queues[i], strlen(offer->queues[i]) + 1);
	for (uint32_t i = 0; i < offer->type_count; i++)
		buf_append(&text, offer->types[i], strlen(offer->types[i]) + 1);

	hmac_sha256(span_of(r->client->key, sizeof r->client->key), buf_span(&text), key);
	buf_free(&text);
}

static int serve(struct taker *t, const struct offer *offer)
{
	struct hlk_serve_options options = {
		.params = (const char *)offer->params.data, .task = on_task, .ctx = t->client, .pool = 1,
		.fetch = INLINE_BYTES, .manual_start = true, .await_start = true, .manual_credit = true,
	};

	/* One registration for each pair of a queue and a type. If a poll names none of the one kind, that stands for any. */
	int code = HLK_OK;
	for (uint32_t q = 0; q < MAX_OF(offer->queue_count, 1u); q++) {
		for (uint32_t i = 0; i < MAX_OF(offer->type_count, 1u) && code == HLK_OK; i++) {
			options.queue = offer->queue_count > 0 ? offer->queues[q] : NULL;
			options.type = offer->type_count > 0 ? offer->types[i] : NULL;
			code = hlk_serve(t->client->hlk, &options, &t->entry);
		}
	}
	return code;
}

/* NULL: the request has its answer. */
static struct taker *taker_new(struct request *r, const struct offer *offer)
{
	struct gateway *g = r->g;
	struct hlk_options options = client_options_for(r);
	struct hlk_error error;
	options.name = offer->name;
	if (!guard_may_log_in(r))
		return NULL;

	struct client *client = client_own(g, options, &error);
	if (!client) {
		request_refuse(r, 0, error.code, "%s", error.text);
		return NULL;
	}

	struct taker *t = zeros_new(sizeof *t);
	*t = (struct taker){ .client = client, .look.due = on_look, .linger.due = on_linger };
	deputy_announce(client->hlk, FEATURE_POLLS);
	client->far = r->far;
	client->ctx = t;
	client->changed = on_changed;
	intake_open(&t->intake, client);
	chain_append(&g->takers->all, &t->node);
	timer_set(g, &t->linger, LINGER_MS);

	const int code = serve(t, offer);
	if (code == HLK_OK)
		return t;

	request_refuse(r, 0, code, "%s", hlk_last_error(client->hlk)->text);
	taker_end(g, t);
	return NULL;
}

/* NULL: the request has its answer. */
static struct taker *taker_for(struct request *r, const struct offer *offer)
{
	uint8_t key[SHA256_BYTES];
	key_of(r, offer, key);
	struct taker *found = ids_get(&r->g->takers->by_key, id_of(key));
	if (found && bytes_same(found->key, key, sizeof key))
		return found;

	struct taker *t = taker_new(r, offer);
	if (t && !found) {
		memcpy(t->key, key, sizeof key);
		ids_put(&r->g->takers->by_key, id_of(key), t);
	}
	return t;
}

/* ---- polls ---- */

static void on_over(struct request *r, bool sent)
{
	struct poll *p = r->ctx;
	stop_waiting(p);
	if (p->task && sent && r->status == 200)
		drop_task(p);
	else if (p->task)
		release_unrun(p);
	free(p);
}

/* A poll without a wait is about to get the broker's reply, which spares its caller an error. */
static void on_hurry(struct request *r)
{
	struct poll *p = r->ctx;
	p->stop_ms = r->g->now_ms + LAST_REPLY_MS;
	if (p->taker && p->has_wait)
		answer_nothing(p);
}

/* The usual refusal follows. It is not in doubt, because the poll's task is released. */
static void on_expired(struct request *r, int code, const char *text)
{
	(void)code, (void)text;
	stop_waiting(r->ctx);
}

/* Why a connected broker has not said whether it has a task. NULL: no reason is known. */
static const char *obstacle_of(const struct poll *p)
{
	if (intake_lacks_memory(&p->taker->intake))
		return "the gateway has no memory for another large task (--bodies-max)";
	return p->is_broker_busy ? "the broker is still searching or reading the queue" : NULL;
}

static void on_run_out(struct gateway *g, struct timer *timer)
{
	struct poll *p = CONTAINER_OF(timer, struct poll, timer);
	struct taker *t = p->taker;
	if (p->stop_ms != 0 && g->now_ms >= p->stop_ms) {
		answer_unknown(p, "the gateway is stopping");
		return;
	}

	const bool has_timed_out = g->now_ms - (int64_t)(p->r->begun_ns / 1000000) >= g->cli->timeout_ms;
	const char *obstacle = obstacle_of(p);
	if (obstacle && (p->has_wait || has_timed_out)) {
		answer_unknown(p, obstacle);
		return;
	}

	if (!p->due.in) {
		p->due_ms = g->now_ms;
		chain_append(&t->due, &p->due);
	}

	const bool may_get_reply = hlk_connected(t->client->hlk) && g->now_ms < p->due_ms + REPLY_MS;
	const bool may_get_login = g->now_ms < p->login_by_ms;
	if (has_timed_out && !may_get_reply && !may_get_login) {
		deadline_expire(p->r, HLK_UNAVAILABLE, "the broker is unreachable");
		return;
	}

	timer_set(g, &t->look, 0);
	timer_set(g, timer, LOOK_MS);
}

static void poll_wait(struct poll *p, struct taker *t, int64_t wait_ms)
{
	p->taker = t;
	timer_set(p->r->g, &p->timer, wait_ms);
	chain_append(&t->polls, &p->node);
	t->poll_count++;
	timer_set(p->r->g, &t->look, 0);
}

/* If the broker accepts the new taker, the poll ends early. */
static void poll_again(struct poll *p)
{
	struct request *r = p->r;
	if (r->status)
		return;

	struct query query;
	struct offer offer = { 0 };
	struct taker *t = query_of(r, &query) && offer_read(r, &query.args, &offer) ? taker_for(r, &offer) : NULL;
	if (t)
		poll_wait(p, t, 0);

	buf_free(&offer.params);
	query_free(&query);
}

static void poll_begin(struct request *r, struct taker *t, const struct args *args)
{
	struct poll *p = r->ctx = zeros_new(sizeof *p);
	*p = (struct poll){ .r = r, .timer.due = on_run_out, .question.replied = on_no_task };
	p->has_wait = args_number(args, "wait") > 0;
	p->report.replied = on_detached;
	p->report.lease_ms = (uint32_t)args_number(args, "lease");

	r->over = on_over;
	r->hurry = on_hurry;
	r->deadline.expire = on_expired;
	r->deadline.lifted = true;
	poll_wait(p, t, MAX_OF((int64_t)args_number(args, "wait"), (int64_t)WAIT_MIN_MS));
}

void take_post(struct request *r)
{
	struct query query;
	struct offer offer = { 0 };
	const bool is_valid = query_of(r, &query) && offer_read(r, &query.args, &offer) && lease_is_supported(r, r->client->hlk);

	struct taker *t = is_valid ? taker_for(r, &offer) : NULL;
	if (t)
		poll_begin(r, t, &query.args);

	buf_free(&offer.params);
	query_free(&query);
}

static int takers_open(struct gateway *g)
{
	g->takers = zeros_new(sizeof *g->takers);
	return CLI_OK;
}

/* The connections of HTTP are closed by now, so no poll is left. */
static void takers_close(struct gateway *g)
{
	while (g->takers->all.first)
		taker_end(g, CONTAINER_OF(g->takers->all.first, struct taker, node));
	map64_free(&g->takers->by_key, NULL);
	free(g->takers);
}

const struct part takers_part = { takers_open, takers_close };
