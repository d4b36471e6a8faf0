/* broker/work/http/workers.c: see workers.h. */
#include "workers.h"

#include "broker/session/door/admission.h"
#include "broker/session/door/spare.h"
#include "broker/session/memory.h"
#include "broker/session/permit.h"
#include "broker/state/vnet.h"
#include "broker/tasks/lease/detached.h"
#include "broker/typeindex/type_index.h"
#include "broker/work/block.h"
#include "broker/work/type_set.h"
#include "broker/work/work.h"
#include "wire/msg/detached.h"

enum {
	REVIEW_MS = 5000,           /* between two looks at the leases of a poller */
	ENDED_BYTES_MAX = 16 << 20, /* for the pollers whose sessions have ended */
	TWINS_MAX = 64,             /* gateways at which the same query without a name can be a worker of its own */
};

struct http_lease {
	struct chain_node node; /* in its poller's list */
	struct http_poller *poller;
	struct task_ref ref;
	uint64_t key;
};

static struct http_lease *lease_at(struct chain_node *n) { return n ? CONTAINER_OF(n, struct http_lease, node) : NULL; }

/* ---- leases ---- */

/* NULL: the lease has ended. */
static struct holder *holder_of(struct shard *s, const struct http_lease *lease)
{
	shard_looks(s, 2);
	return tasks_detached_holder(s->tasks, lease->ref.task, lease->key);
}

static void lease_add(struct shard *s, struct http_poller *p, struct task_ref ref, uint64_t key)
{
	struct http_lease *lease = zalloc(sizeof *lease);
	*lease = (struct http_lease){ .poller = p, .ref = ref, .key = key };
	chain_append(&p->leases, &lease->node);
	ids_put(&s->work->http.leases, key, lease);
	s->work->http.bytes += sizeof *lease;
	if (p->tenant)
		tenant_take(p->tenant, STOCK_HTTP_LEASES, 1);
}

static void lease_free(struct shard *s, struct http_lease *lease)
{
	struct http_workers *all = &s->work->http;
	if (ids_get(&all->leases, lease->key) == lease) /* a client may use one secret for several leases */
		map64_remove(&all->leases, map64_find(&all->leases, lease->key));
	if (lease->poller->tenant)
		tenant_give(lease->poller->tenant, STOCK_HTTP_LEASES, 1);
	chain_leave(&lease->node);
	all->bytes -= sizeof *lease;
	free(lease);
}

/* Looks at `most` leases from the front. Those that go on move to the back. */
static void drop_ended_leases(struct shard *s, struct http_poller *p, uint32_t most)
{
	const struct chain_node *last = p->leases.last;
	for (bool is_done = !last; !is_done && most > 0; most--) {
		/* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): what is freed has left its chain */
		struct http_lease *lease = lease_at(p->leases.first);
		is_done = &lease->node == last;
		if (holder_of(s, lease))
			chain_append(&p->leases, &lease->node);
		else
			lease_free(s, lease);
	}
}

/* ---- workers and pollers ---- */

static char *text_new(struct span text)
{
	char *copy = zalloc(text.len + 1);
	if (text.len > 0)
		memcpy(copy, text.data, text.len);
	return copy;
}

/* `like` has its name, namespace and host. `variant` tells apart the workers that share those. */
static uint64_t worker_key(const struct shard *s, uint64_t scope, struct block_client like, uint64_t variant)
{
	const struct hash_key seed = { .half = { s->sessions.hash_seed, scope } };
	const uint64_t place = bytes_hash_keyed(like.process.host, &seed, bytes_hash_keyed(like.vnet, &seed, variant));
	return bytes_hash_keyed(like.name, &seed, place) | 1;
}

static struct http_worker *worker_get(struct shard *s, uint64_t key, struct block_client like)
{
	struct http_workers *all = &s->work->http;
	struct http_worker *w = ids_get(&all->by_key, key);
	if (w)
		return w;

	w = zalloc(sizeof *w);
	*w = (struct http_worker){ .key = key, .serial = ++all->serial, .since_ms = s->clock.wall_ms, .name = text_new(like.name),
				   .vnet = text_new(like.vnet), .host = text_new(like.process.host) };
	chain_append(&all->all, &w->node);
	ids_put(&all->by_key, key, w);
	all->bytes += sizeof *w;
	return w;
}

static void worker_free(struct shard *s, struct http_worker *w)
{
	struct http_workers *all = &s->work->http;
	map64_remove(&all->by_key, map64_find(&all->by_key, w->key));
	chain_leave(&w->node);
	all->bytes -= sizeof *w;

	free(w->name);
	free(w->vnet);
	free(w->host);
	free(w->address);
	free(w);
}

static void drop_lines(struct shard *s, struct http_poller *p)
{
	while (p->line_count > 0)
		directory_line_drop(s->directory, p->lines[--p->line_count]);
	free(p->lines);
	p->lines = NULL;
}

/* The worker goes with its last poller. */
static void poller_free(struct shard *s, struct http_poller *p)
{
	ENSURE(!p->session);
	while (p->leases.first)
		/* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): what is freed has left its chain */
		lease_free(s, lease_at(p->leases.first));
	drop_lines(s, p);
	if (p->tenant)
		tenant_give(p->tenant, STOCK_POLLER_BYTES, p->bytes);

	timer_clear(s, &p->timer);
	chain_leave(&p->node);
	if (!p->worker->pollers.first)
		worker_free(s, p->worker);
	s->work->http.bytes -= sizeof *p;
	free(p);
}

/* Frees the poller if it is over. */
static void review(struct shard *s, struct http_poller *p)
{
	drop_ended_leases(s, p, UINT32_MAX);
	if (p->leases.first)
		timer_set(s, &p->timer, s->clock.now_ms + REVIEW_MS);
	else if (!p->session && p->until_ms > s->clock.now_ms)
		timer_set(s, &p->timer, p->until_ms);
	else if (!p->session)
		poller_free(s, p);
}

static void on_timer(struct shard *s, struct timer *t)
{
	review(s, CONTAINER_OF(t, struct http_poller, timer));
}

static struct http_poller *poller_new(struct shard *s, struct http_worker *w)
{
	struct http_poller *p = zalloc(sizeof *p);
	*p = (struct http_poller){ .worker = w, .timer.fire = on_timer };
	chain_append(&w->pollers, &p->node);
	s->work->http.bytes += sizeof *p;
	return p;
}

static void linger(const struct shard *s, struct http_poller *p)
{
	p->until_ms = s->clock.now_ms + HTTP_WORKER_LINGER_MS;
	p->needs = (struct session_ref){ 0, 0 };
}

/* ---- sessions ---- */

static bool is_connected(const struct session *session) { return session && session->conn; }

static bool has_connection(const struct http_worker *w)
{
	EACH_HTTP_POLLER(p, w)
		if (is_connected(p->session))
			return true;
	return false;
}

/* A hash of the session's registrations, in any order. */
static uint64_t query_of(const struct session *session)
{
	uint64_t sum = 0;
	for (const struct dir_entry *e = session->entries; e; e = e->session_next) {
		const struct dir_line *line = e->line;
		const struct hash_key seed = { .half = { session->shard->sessions.hash_seed, line->by_queue } };
		sum += bytes_hash_keyed(line->service, &seed, bytes_hash_keyed(line->types, &seed, bytes_hash_keyed(line->params, &seed, 0)));
	}
	return sum;
}

/* Any program can have the default name. So such a session only continues a worker that had the same query and has no connection now. */
static struct http_worker *worker_for(const struct session *session)
{
	struct shard *s = session->shard;
	const uint64_t scope = session->scope + 1;
	const struct block_client like = { .name = span_str(session->client), .vnet = span_str(session->vnet),
					   .process = session_process(session) };
	if (strcmp(session->client, HTTP_WORKER_DEFAULT_NAME) != 0)
		return worker_get(s, worker_key(s, scope, like, 0), like);

	const uint64_t query = query_of(session);
	uint64_t new_key = worker_key(s, scope, like, query); /* if all are taken, it shares the first */
	for (uint64_t twin = 0; twin < TWINS_MAX; twin++) {
		const uint64_t key = worker_key(s, scope, like, query + twin);
		struct http_worker *w = ids_get(&s->work->http.by_key, key);
		if (!w)
			new_key = key;
		else if (!has_connection(w))
			return w;
	}
	return worker_get(s, new_key, like);
}

static struct http_poller *poller_of(struct session *session)
{
	struct shard *s = session->shard;
	if (session->errands->poller)
		return session->errands->poller;

	struct http_worker *w = worker_for(session);
	w->number = w->number ? w->number : session->number;
	w->who = (struct who){ .kind = session->who.kind };
	memcpy(w->who.name, session->who.name, sizeof w->who.name);
	free(w->address);
	w->address = text_new(span_str(door_peer(session->conn)));

	struct http_poller *p = errands_of(session)->poller = poller_new(s, w);
	p->session = session;
	p->tenant = session->tenant;
	return p;
}

void http_session_served(struct session *session)
{
	struct http_poller *p = poller_of(session);
	if (p->worker->owes_drain && session->entries) {
		p->worker->owes_drain = false;
		serve_drain(session, SIGNAL_DRAIN);
	}
	p->is_drained = session->draining;

	drop_lines(session->shard, p);
	p->lines = zalloc(sizeof(struct dir_line *) * (session->entry_count + 1u));
	for (const struct dir_entry *e = session->entries; e; e = e->session_next) {
		p->lines[p->line_count++] = e->line;
		e->line->refs++;
	}

	if (session->features & FEATURE_POLLS)
		spare_offer(session);
}

bool http_session_has_credit(const struct session *session)
{
	const struct consumer *x = session->consumers;
	while (x && x->credit == 0)
		x = x->session_next;
	return x != NULL;
}

void http_session_loses_credit(struct session *session)
{
	if (session->errands->poller && http_session_has_credit(session))
		linger(session->shard, session->errands->poller);
}

/* The poller stays in memory, so that its worker keeps its number and its drain if it turns to another gateway. */
void http_session_left(struct session *session)
{
	struct http_poller *p = session->errands->poller;
	http_session_loses_credit(session);
	if (p && p->needs.generation == 0)
		p->needs = session->ref;
}

static uint64_t bytes_of(const struct http_poller *p)
{
	uint64_t bytes = sizeof *p + sizeof *p->worker;
	for (uint32_t i = 0; i < p->line_count; i++)
		bytes += p->lines[i]->bytes;
	return bytes;
}

void http_session_ended(struct session *session)
{
	struct shard *s = session->shard;
	struct http_poller *p = session->errands->poller;
	if (!p)
		return;

	if (session->goodbye)
		http_session_left(session);
	else
		http_session_loses_credit(session);
	p->session = NULL;
	errands_of(session)->poller = NULL;

	/* A gateway closes a drained session when it has refused a poll, and the worker then exits. */
	if (p->is_drained && session->goodbye)
		p->until_ms = 0;
	else if (p->is_drained)
		p->worker->owes_drain = true;

	if (bytes_of(p) > tenant_room(p->tenant, STOCK_POLLER_BYTES, memory_bound(s, ENDED_BYTES_MAX, 32))) {
		drop_lines(s, p);
		p->until_ms = 0;
	}
	p->bytes = bytes_of(p);
	tenant_take(p->tenant, STOCK_POLLER_BYTES, p->bytes);
	review(s, p);
}

void http_lease_taken(struct session *session, struct task_ref lease, uint64_t key)
{
	struct shard *s = session->shard;
	if (!session->errands->poller) /* the gateway of version 0.6.0 does not announce its polls */
		http_session_served(session);

	struct http_poller *p = session->errands->poller;
	drop_ended_leases(s, p, 2); /* more than is added, so the list of a fast worker stays short */
	lease_add(s, p, lease, key);
	p->worker->counts.delivered++;
	linger(s, p);
	timer_sooner(s, &p->timer, s->clock.now_ms + REVIEW_MS);

	if (session->features & FEATURE_POLLS)
		spare_offer(session);
}

void http_lease_restored(struct shard *s, struct span queue, struct task_ref lease, uint64_t key)
{
	const struct block_client like = { .name = span_str(RESTORED_WORKER_NAME), .vnet = vnet_of(queue) };
	struct http_worker *w = worker_get(s, worker_key(s, 0, like, 0), like);
	if (!w->pollers.first) {
		w->is_restored = true;
		w->number = directory_new_number(s);
		(void)poller_new(s, w);
	}

	struct http_poller *p = http_poller_at(w->pollers.first);
	lease_add(s, p, lease, key);
	timer_sooner(s, &p->timer, s->clock.now_ms + REVIEW_MS);
}

void http_lease_reported(const struct session *session, uint64_t key, enum report_verb outcome)
{
	struct shard *s = session->shard;
	const struct http_lease *lease = ids_get(&s->work->http.leases, key);
	if (!lease)
		return;

	struct session_counts *counts = &lease->poller->worker->counts;
	counts->completed += outcome == REPORT_COMPLETE;
	counts->failed += outcome == REPORT_FAIL;
	counts->returned += outcome == REPORT_RELEASE;

	if (lease->poller->line_count > 0 && !lease->poller->is_drained) {
		linger(s, lease->poller);
		lease->poller->needs = session->ref;
	}
}

void http_workers_free(struct shard *s)
{
	struct http_workers *all = &s->work->http;
	while (all->all.first)
		/* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): what is freed has left its chain */
		poller_free(s, http_poller_at(http_worker_at(all->all.first)->pollers.first));
	map64_free(&all->by_key, NULL);
	map64_free(&all->leases, NULL);
	map64_free(&all->by_queue, NULL);
}

/* ---- questions ---- */

static uint32_t poller_tasks(struct shard *s, const struct http_poller *p, struct buf *tasks)
{
	uint32_t count = 0;
	for (const struct http_lease *lease = lease_at(p->leases.first); lease; lease = lease_at(lease->node.next)) {
		if (!holder_of(s, lease))
			continue;
		count++;
		if (tasks)
			buf_append(tasks, &lease->ref.task, sizeof lease->ref.task);
	}
	return count;
}

uint32_t http_worker_tasks(struct shard *s, const struct http_worker *w, struct buf *tasks)
{
	uint32_t count = 0;
	EACH_HTTP_POLLER(p, w)
		count += poller_tasks(s, p, tasks);
	return count;
}

static bool may_poll(const struct shard *s, const struct http_worker *w)
{
	const struct access *access = s->state.access;
	if (w->is_restored || !access_valid(access, &w->who, s->clock.wall_ms))
		return false;
	return access_has_vnet(access, &w->who, span_str(w->vnet)) && !block_fits_http(s, w);
}

static bool is_present(struct shard *s, const struct http_poller *p)
{
	const bool lingers = p->until_ms > s->clock.now_ms && (p->needs.generation == 0 || is_connected(session_get(s, p->needs)));
	return is_connected(p->session) || lingers || poller_tasks(s, p, NULL) > 0;
}

bool http_worker_exists(struct shard *s, const struct http_worker *w)
{
	if (!may_poll(s, w))
		return http_worker_tasks(s, w, NULL) > 0;

	EACH_HTTP_POLLER(p, w)
		if (is_present(s, p))
			return true;
	return false;
}

bool http_worker_has_number(const struct http_worker *w, uint64_t number)
{
	EACH_HTTP_POLLER(p, w)
		if (p->session && p->session->number == number)
			return true;
	return w->number == number;
}

bool http_worker_is_drained(const struct http_worker *w)
{
	return w->owes_drain || http_poller_at(w->pollers.last)->is_drained;
}

struct block_client http_worker_client(const struct http_worker *w)
{
	return (struct block_client){ .name = span_str(w->name), .vnet = span_str(w->vnet), .process.host = span_str(w->host) };
}

/* `queue` has no namespace. */
static bool line_takes(struct shard *s, const struct dir_line *line, struct span queue, struct span requires, struct span type)
{
	shard_looks(s, 4);
	if (!span_eq(types_resolve(s->state.types, line->service), queue) || !predicate_holds(requires, line->params))
		return false;

	struct type_set types;
	type_set_init(&types, s, line->types);
	const bool takes = type_set_has(&types, s, type);
	type_set_free(&types);
	return takes;
}

static struct question about_serving(struct shard *s, const struct http_worker *w)
{
	return (struct question){ s, &w->who, ACCESS_SERVE, span_str(w->vnet), true };
}

static bool may_serve_queue(struct shard *s, const struct http_worker *w, struct span queue)
{
	const struct question q = about_serving(s, w);
	return may_poll(s, w) && judge_allows(&q, queue);
}

static bool may_serve(struct shard *s, const struct http_worker *w, struct span queue, struct span type)
{
	const struct question q = about_serving(s, w);
	return may_serve_queue(s, w, queue) && !judge_type_denied(&q, queue, &(struct task_type){ type, type });
}

static bool has_registration_for(struct shard *s, const struct http_worker *w, struct span queue, struct span requires, struct span type)
{
	EACH_HTTP_POLLER(p, w)
		for (uint32_t i = 0; i < p->line_count && !p->is_drained; i++)
			if (line_takes(s, p->lines[i], queue, requires, type) && is_present(s, p))
				return true;
	return false;
}

/* All that is known of a restored worker is that it serves the queues of its tasks. */
static bool holds_task_of(struct shard *s, const struct http_worker *w, uint32_t queue)
{
	const struct http_poller *p = http_poller_at(w->pollers.first);
	struct task_view view;
	for (const struct http_lease *lease = lease_at(p->leases.first); lease; lease = lease_at(lease->node.next))
		if (holder_of(s, lease) && tasks_show(s->tasks, lease->ref.task, &view) && view.queue == queue)
			return true;
	return false;
}

bool http_workers_could(struct shard *s, uint32_t queue, struct span name, struct span requires, struct span type)
{
	const struct span vnet = vnet_of(name), short_name = vnet_short(name);
	EACH_HTTP_WORKER(w, s) {
		shard_looks(s, 1);
		if (w->owes_drain || !span_eq(span_str(w->vnet), vnet))
			continue;

		const bool could = w->is_restored ? queue > 0 && requires.len == 0 && holds_task_of(s, w, queue)
						  : has_registration_for(s, w, short_name, requires, type) && may_serve(s, w, short_name, type);
		if (could)
			return true;
	}
	return false;
}

/* A value of by_queue has the count in its low half. Its high half tells the last worker that was seen, so that each counts once. */
static void count_for_queues(struct shard *s, const struct http_poller *p, uint32_t amount)
{
	const struct http_worker *w = p->worker;
	struct map64 *counts = &s->work->http.by_queue;
	for (uint32_t i = 0; i < p->line_count; i++) {
		struct vnet_name room;
		const struct span name = types_resolve(s->state.types, p->lines[i]->service);
		const uint32_t queue = tasks_queue_find(s->tasks, vnet_join(w->vnet, name, &room));
		shard_looks(s, 4);
		if (queue == 0 || (amount > 0 && !may_serve_queue(s, w, name)))
			continue;

		struct map64_slot *slot = map64_find(counts, queue);
		if (!slot)
			map64_add(counts, queue, w->serial << 32 | amount, NULL);
		else if (slot->value >> 32 != (uint32_t)w->serial)
			slot->value = w->serial << 32 | ((uint32_t)slot->value + amount);
	}
}

static void count_worker(struct shard *s, const struct http_worker *w)
{
	/* Its registrations are counted elsewhere. */
	EACH_HTTP_POLLER(p, w)
		if (is_connected(p->session))
			count_for_queues(s, p, 0);

	EACH_HTTP_POLLER(p, w)
		if (!is_connected(p->session) && !p->is_drained && is_present(s, p))
			count_for_queues(s, p, 1);
}

/* A list asks for every queue, so all are counted at once, and at most once in a turn. */
uint32_t http_workers_unregistered(struct shard *s, uint32_t queue)
{
	struct http_workers *all = &s->work->http;
	if (all->counted_turn != s->counters.turns_total + 1) {
		all->counted_turn = s->counters.turns_total + 1;
		map64_free(&all->by_queue, NULL);
		EACH_HTTP_WORKER(w, s)
			if (!w->owes_drain)
				count_worker(s, w);
	}

	const struct map64_slot *slot = map64_find(&all->by_queue, queue);
	return slot ? (uint32_t)slot->value : 0;
}

/* ---- what operators do ---- */

void http_worker_drain(struct http_worker *w)
{
	w->owes_drain = !w->is_restored;
	EACH_HTTP_POLLER(p, w) {
		p->is_drained = !w->is_restored;
		w->owes_drain = w->owes_drain && !p->session;
	}
}

void http_worker_end_leases(struct shard *s, const struct http_worker *w, const char *why)
{
	EACH_HTTP_POLLER(p, w) {
		for (const struct http_lease *lease = lease_at(p->leases.first); lease; lease = lease_at(lease->node.next)) {
			struct holder *holder = holder_of(s, lease);
			if (!tasks_holds(holder, &lease->ref)) /* also if its outcome is on the way to the log */
				continue;
			tasks_holder_why(holder, why);
			tasks_holder_lost(s->tasks, s->log, holder, s->clock.wall_ms);
		}
	}
}

void http_worker_forget(struct shard *s, struct http_worker *w)
{
	if (w->owes_drain) /* its next poll must still be refused */
		return;

	for (struct http_poller *p = http_poller_at(w->pollers.first), *next; p; p = next) {
		next = http_poller_at(p->node.next);
		p->until_ms = 0;
		review(s, p);
	}
}
