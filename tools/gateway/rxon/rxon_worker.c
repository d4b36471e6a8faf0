/* tools/gateway/rxon/rxon_worker.c: a worker from its first request to its end: session, entries, registration, heartbeats.
 *
 * 1. Any request opens the session, which may still have leases from the gateway before. They are left alone until the worker has had
 *    time to name them.
 * 2. A heartbeat may be older than a task, and a result may be on its way. So a task is given up only when it is missed twice, with
 *    time between. A registration misses all: the worker may have started anew. */
#include "clientlib/client/worker/start.h"
#include "tools/gateway/guard.h"
#include "rxon.h"
#include "tools/cmd/output/say.h"

static int64_t doubt_ms(const struct rxon_worker *w) { return w->g->rxon->silence_ms / 6; }

void worker_wake(struct rxon_worker *w) { timer_set(w->g, &w->look, 0); }

static void turn_away(const struct rxon_worker *w, struct chain *talks)
{
	for (struct talk *v; (v = talk_at(talks->first));) {
		int code = w->client->refused;
		chain_leave(&v->node);
		v->worker = NULL;
		if (code == HLK_PERMISSION || code == HLK_BLOCKED)
			request_refuse(v->r, code == HLK_PERMISSION ? 401 : 403, code, "%s", hlk_last_error(w->client->hlk)->text);
		else
			request_refuse(v->r, 0, HLK_NOT_FOUND, "Worker not found");
	}
}

void worker_end(struct rxon_worker *w)
{
	turn_away(w, &w->talks);
	turn_away(w, &w->polls);
	while (w->jobs.first)
		job_free(job_at(w->jobs.first));
	ids_drop(&w->g->rxon->workers, w->key);
	chain_leave(&w->node);
	timer_stop(w->g, &w->look);
	timer_stop(w->g, &w->tick);
	pass_show(w, NULL);
	(void)deputy_listen(w->client->hlk, w->state);
	w->client->ctx = NULL;
	w->client->changed = NULL;
	client_release(w->client);
	rxon_offer_free(&w->offer);
	json_decref(w->entries);
	free(w->available);
	free(w->warm);
	free(w);
}

static void give_up_missed(struct rxon_worker *w, int64_t since_ms)
{
	for (struct job *j = job_at(w->jobs.first), *next; j; j = next) {
		next = job_at(j->node.next);
		if (j->missed_ms && j->missed_ms <= since_ms)
			job_give_up(j);
	}
}

static void go_on(const struct rxon_worker *w, struct talk *v)
{
	if (w->welcomed && !w->client->refused && !v->r->status)
		v->go(v);
	if (v->r->status)
		chain_leave(&v->node);
}

static void on_look(struct gateway *g, struct timer *t)
{
	struct rxon_worker *w = CONTAINER_OF(t, struct rxon_worker, look);
	int64_t silence_ms = g->rxon->silence_ms;
	if (w->talks.first || w->polls.first)
		w->heard_ms = g->now_ms;
	for (struct talk *v = talk_at(w->talks.first), *next; v; v = next) {
		next = talk_at(v->node.next);
		go_on(w, v);
	}
	if (w->client->refused || g->now_ms - w->heard_ms >= silence_ms || (w->offline && !w->jobs.first && !w->talks.first)) {
		worker_end(w);
		return;
	}
	if (!w->resumed && !deputy_is_partial(w->client->hlk))
		w->heir_ms = 0; /* the broker has no leases of an earlier session */
	if (w->heir_ms && w->heir_ms <= g->now_ms) {
		deputy_set_partial(w->client->hlk, false);
		deputy_say_held(w->client->hlk);
		w->heir_ms = 0;
	}
	give_up_missed(w, g->now_ms - silence_ms);
	polls_serve(w);
	if (!w->polls.first && w->linger_ms > g->now_ms)
		timer_set(g, &w->tick, w->linger_ms - g->now_ms);
	else if (!w->tick.alarm.place)
		timer_set(g, &w->tick, silence_ms / 4);
}

static void on_tick(struct gateway *g, struct timer *t) { timer_set(g, &CONTAINER_OF(t, struct rxon_worker, tick)->look, 0); }

static void on_changed(struct client *c) { worker_wake(c->ctx); }

static void on_welcome(struct hlk *c, bool connected, const char *detail, void *ctx)
{
	struct rxon_worker *w = ((struct client *)ctx)->ctx;
	w->welcomed = connected;
	w->resumed = strcmp(detail, "resumed") == 0;

	/* A broker that has crashed together with the gateway before this one waits for leases that only the worker knows. */
	deputy_set_partial(c, connected);
	w->heir_ms = w->resumed || deputy_is_partial(c) ? w->g->now_ms + w->g->rxon->silence_ms : 0;
	if (connected)
		(void)deputy_listen(c, w->state);
	w->state(c, connected, detail, ctx);
}

static struct rxon_worker *worker_new(struct talk *v, const char *id)
{
	struct request *r = v->r;
	struct hlk_options options = client_options_for(r);
	struct hlk_error error;
	options.name = options.identity = id;
	options.session = v->session;
	if (!guard_may_log_in(r))
		return NULL;
	struct client *c = client_own(r->g, options, &error);
	if (!c) {
		request_refuse(r, 0, error.code, "%s", error.text);
		return NULL;
	}
	struct rxon_worker *w = c->ctx = zeros_new(sizeof *w + strlen(id) + 1);
	*w = (struct rxon_worker){ .g = r->g, .client = c, .key = v->key, .look.due = on_look, .tick.due = on_tick };
	memcpy(w->id, id, strlen(id) + 1);
	c->changed = on_changed;
	w->state = deputy_listen(c->hlk, on_welcome);
	hlk_on_settled(c->hlk, rxon_settled, c);
	ids_put(&r->g->rxon->workers, w->key, w);
	chain_append(&r->g->rxon->all, &w->node);
	return w;
}

static void on_late(struct gateway *g, struct timer *t)
{
	struct talk *v = CONTAINER_OF(t, struct talk, timer);
	(void)g;
	if (!v->r->status)
		request_refuse(v->r, 0, HLK_UNAVAILABLE, "no session with the broker: %s", hlk_last_error(v->worker->client->hlk)->text);
}

void worker_meet(struct talk *v, const char *id, void (*go)(struct talk *v))
{
	struct gateway *g = v->r->g;
	if (!talk_name(v, id))
		return;
	struct rxon_worker *w = ids_get(&g->rxon->workers, v->key);
	if (w && !pass_fits(w, v)) {
		request_refuse(v->r, 403, HLK_PERMISSION, "this worker belongs to another principal");
		return;
	}
	w = v->worker = w ? w : worker_new(v, id);
	if (!w)
		return;
	pass_show(w, &v->pass);
	w->heard_ms = g->now_ms;
	v->go = go;
	v->timer.due = on_late;
	if (!w->welcomed && !v->lease.task) /* a worker does not send a result again that was refused */
		timer_set(g, &v->timer, BROKER_MS);
	bool first = !w->talks.first;
	chain_append(&w->talks, &v->node);
	if (first) /* an answer at once spares its connection the way through suspension */
		go_on(w, v);
	worker_wake(w);
}

/* ---- entries ---- */

static bool is_among(const char *list, const char *name)
{
	for (size_t size; *list; list += size + (list[size] != 0)) {
		size = strcspn(list, ", ");
		if (span_eq(span_of(list, size), span_str(name)))
			return true;
	}
	return false;
}

static int serve_skill(struct rxon_worker *w, const char *skill, uint32_t *entry)
{
	const char *hot[LIMIT_ENTRY_TEXTS] = { skill };
	size_t room = MIN_OF(COUNT_OF(hot), LIMIT_SERVE_TEXTS / 2 / json_array_size(w->offer.skills));
	struct hlk_serve_options o = job_options(w);
	o.type = skill;
	o.params = w->offer.params;
	o.cost = (uint32_t)json_integer_value(json_object_get(w->offer.costs, skill));
	o.hot = hot;
	o.hot_count = w->warm && is_among(w->warm, skill);
	for (size_t i = 0; i < json_array_size(w->offer.hot) && o.hot_count < room; i++) {
		const char *name = json_string_value(json_array_get(w->offer.hot, i));
		if (o.hot_count == 0 || strcmp(name, hot[0]) != 0)
			hot[o.hot_count++] = name;
	}
	return *entry ? hlk_serve_describe(w->client->hlk, *entry, &o) : hlk_serve(w->client->hlk, &o, entry);
}

int worker_declare(struct rxon_worker *w)
{
	json_t *before = w->entries, *number;
	const char *skill;
	void *next;
	int code = HLK_OK;
	w->entries = json_object();
	for (size_t i = 0; i < json_array_size(w->offer.skills); i++) {
		skill = json_string_value(json_array_get(w->offer.skills, i));
		if (!w->available || is_among(w->available, skill))
			cli_set(w->entries, skill, json_integer(json_integer_value(json_object_get(before, skill))));
	}
	json_object_foreach(before, skill, number)
		if (!json_object_get(w->entries, skill))
			(void)hlk_unserve(w->client->hlk, (uint32_t)json_integer_value(number));
	json_object_foreach_safe(w->entries, next, skill, number) {
		uint32_t entry = (uint32_t)json_integer_value(number);
		code = code ? code : serve_skill(w, skill, &entry);
		(void)(entry ? json_integer_set(number, entry) : json_object_del(w->entries, skill));
	}
	json_decref(before);
	w->credit = UINT32_MAX; /* it is said anew */
	return code;
}

/* ---- registration and heartbeat ---- */

static void miss_all(struct rxon_worker *w)
{
	for (struct job *j = job_at(w->jobs.first); j; j = job_at(j->node.next))
		if (!j->missed_ms && j->state >= JOB_SENT && j->state != JOB_SETTLING)
			j->missed_ms = w->g->now_ms;
}

static bool take_offer(struct talk *v, bool registration)
{
	struct rxon_worker *w = v->worker;
	char why[256];
	int changed = rxon_offer_read(&w->offer, v->body, registration, why), code = changed > 0 ? worker_declare(w) : HLK_OK;
	if (changed < 0 || code)
		request_refuse(v->r, 0, code ? code : HLK_INVALID_INPUT, "%s", code ? hlk_last_error(w->client->hlk)->text : why);
	return !v->r->status;
}

static void on_again(struct gateway *g, struct timer *t)
{
	struct talk *v = CONTAINER_OF(t, struct talk, timer);
	if (g->now_ms - (int64_t)(v->r->begun_ns / 1000000) >= BROKER_MS)
		on_late(g, t);
	else if (!v->r->status)
		worker_wake(v->worker);
}

static void answer_registration(struct talk *v)
{
	struct rxon_worker *w = v->worker;
	const char *text;
	int code = deputy_served(w->client->hlk, &text);
	if (code == HLK_AGAIN) { /* the library tells of refusals only */
		v->timer.due = on_again;
		timer_set(w->g, &v->timer, 1 + (w->g->now_ms - (int64_t)(v->r->begun_ns / 1000000)) / 4);
		return;
	}
	w->registered = code == HLK_OK;
	if (w->registered) {
		if (w->offer.warning)
			say_at(SAY_WARN, "RXON worker %s: %s", w->id, json_string_value(w->offer.warning));
		request_answer_json(v->r, 200, json_pack("{sssO*}", "status", "registered", "warning", w->offer.warning));
		return;
	}
	request_refuse(v->r, 0, code, "%s", text);
	rxon_offer_free(&w->offer);
	(void)worker_declare(w);
}

static void enlist(struct talk *v)
{
	struct rxon_worker *w = v->worker;
	free(w->available);
	w->available = NULL;
	if (!take_offer(v, true))
		return;
	w->draining = w->offline = false;
	w->linger_ms = 0;
	w->has_bucket = cli_text(json_object_get(v->body, "capabilities"), "s3_config_hash")[0];
	miss_all(w);
	v->go = answer_registration;
	answer_registration(v);
}

void rxon_register(struct request *r)
{
	struct talk *v = talk_begin(r);
	if (v)
		worker_meet(v, cli_text(v->body, "worker_id"), enlist);
	if (v && v->worker && !hlk_connected(v->worker->client->hlk))
		deputy_force(v->worker->client->hlk);
}

static bool lease_at(const json_t *tasks, size_t i, struct task_ref *lease)
{
	return json_is_string(json_array_get(tasks, i)) && rxon_lease_read(json_string_value(json_array_get(tasks, i)), lease);
}

/* A broker that has started anew, too, gives back what a new session names at once. */
void worker_claim(struct rxon_worker *w)
{
	if (deputy_is_partial(w->client->hlk) || (!w->heir_ms && !w->entries))
		deputy_say_held(w->client->hlk);
}

static void adopt_all(struct rxon_worker *w, const json_t *tasks)
{
	struct task_ref lease;
	uint32_t before = w->job_count;
	for (size_t i = 0; i < json_array_size(tasks) && i < JOBS_MAX; i++)
		if (lease_at(tasks, i, &lease) && !job_find(w, lease) && !verdict_of(w, lease))
			(void)job_adopt(w, lease);
	if (w->job_count > before)
		worker_claim(w);
}

static void compare_tasks(struct rxon_worker *w, const json_t *tasks)
{
	int64_t now_ms = w->g->now_ms;
	if (deputy_is_partial(w->client->hlk) || (!w->heir_ms && !w->listed_ms))
		adopt_all(w, tasks);
	miss_all(w);
	for (size_t i = 0; i < json_array_size(tasks) && i < JOBS_MAX; i++) {
		struct task_ref lease;
		struct job *j = lease_at(tasks, i, &lease) ? job_heard(w, lease) : NULL;
		if (j && j->task)
			(void)hlk_extend(j->task, 0);
	}
	give_up_missed(w, now_ms - doubt_ms(w));
	w->listed_ms = w->listed_ms ? w->listed_ms : now_ms;
	if (w->heir_ms && now_ms - w->listed_ms >= doubt_ms(w))
		w->heir_ms = now_ms;
}

static void beat(struct talk *v)
{
	struct rxon_worker *w = v->worker;
	const json_t *tasks = json_object_get(v->body, "current_tasks");
	const char *status = cli_text(v->body, "status");
	if (json_is_array(tasks))
		compare_tasks(w, tasks);
	if (status[0]) {
		w->offline = strcmp(status, "offline") == 0;
		w->draining = w->offline || strcmp(status, "draining") == 0;
	}
	if (!take_offer(v, false)) /* a worker that never registers again goes on with these skills */
		return;
	if (!w->registered) {
		request_refuse(v->r, 0, HLK_NOT_FOUND, "Worker not found");
		return;
	}
	json_t *answer = json_pack("{ss}", "status", v->body ? "ok" : "ttl_refreshed"), *cancel = json_array();
	for (struct job *j = job_at(w->jobs.first); j; j = job_at(j->node.next)) {
		char id[LEASE_TEXT];
		rxon_lease_write(j->lease, id);
		if (j->cancelled && j->state != JOB_SETTLING)
			(void)json_array_append_new(cancel, json_string(id));
	}
	if (json_array_size(cancel) > 0)
		cli_set(answer, "cancel_task_ids", json_incref(cancel));
	if (rxon_offer_stale(&w->offer, v->body))
		cli_set(answer, "require_full_sync", json_true());
	if (v->body && !v->b3)
		cli_set(answer, "next_heartbeat_jitter_ms", cli_integer(v->r->begun_ns / 1000 % 1000));
	json_decref(cancel);
	request_answer_json(v->r, 200, answer);
}

void rxon_heartbeat(struct request *r)
{
	struct talk *v = talk_begin(r);
	if (v)
		worker_meet(v, r->names[0], beat);
}
