/* tools/gateway/desk.c: the line for the desks.
 *
 * 1. All lists are the loop's. An errand goes to a desk and comes back through pipes, and its seat with it.
 * 2. Callers take turns, and none has all desks.
 * 3. There are two pools of desks, so that errands which wait for a silent node delay no others. */
#include "desk.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "clientlib/client/link.h"
#include "clients.h"
#include "guard.h"
#include "tools/cmd/output/say.h"
#include "wire/base/libc.h"
#include "wire/base/map64.h"

enum { POOLS = 2, DESKS = 4, LINE_OF_ONE = 1024, LINE_OF_ALL = 8192, RESTING_MAX = 64, REST_MS = 15000 };

/* A token from one address in one vnet and as one principal, while it has errands or seats. */
struct caller {
	struct desks *pool;
	uint8_t key[SHA256_BYTES];
	uint64_t id;
	char *token, *vnet, from[FROM_BYTES], principal[65];
	struct chain line, resting;
	struct chain_node turn;
	uint32_t waiting, working;
};

/* A caller's client. Between errands the loop keeps it alive. */
struct seat {
	struct caller *caller;
	struct hlk_options options;
	struct hlk *hlk;
	int timeout_ms;
	char urls[URLS_BYTES]; /* of the client of its last errand: see link_urls */
	struct chain_node node, among_all;
	struct watch watch;
	struct timer rest;
};

/* One pool. gateway.desks is an array of POOLS. */
struct desks {
	pthread_t threads[DESKS];
	int to[2], from[2];
	struct watch back;
	struct timer step;
	struct map64 callers;
	struct chain turns, over, seats; /* those that rest */
	uint32_t started, waiting, working, resting;
};

static void pass(int fd, void *errand) { ENSURE(write(fd, &errand, sizeof errand) == sizeof errand); }

static struct errand *take(int fd)
{
	void *errand;
	return RETRY_EINTR(read(fd, &errand, sizeof errand)) == sizeof errand ? errand : NULL;
}

static void *desk(void *ctx)
{
	const struct desks *x = ctx;
	for (struct errand *e; (e = take(x->to[0])); pass(x->from[1], e)) {
		struct cli cli = { .connect = e->seat->options, .url = e->seat->options.url, .timeout_ms = e->seat->timeout_ms,
				   .args.tables[0] = cli_global_options, .out.format = OUTPUT_JSON };
		served = &e->served;
		served->kept = e->seat->hlk;
		if (e->run)
			e->run(e, &cli);
		else if (cli_connect(&cli) == CLI_OK && (served->code = e->work(e, cli.client)) != HLK_OK)
			(void)cli_failed(&cli, served->code, "the broker");
		e->seat->urls[0] = 0;
		if (cli.client)
			link_urls(cli.client, e->seat->urls, sizeof e->seat->urls);
		if (cli.client != served->kept)
			hlk_close(cli.client, 0);
		e->seat->hlk = served->kept;
	}
	return NULL;
}

/* After each change of it. */
static void caller_place(struct desks *x, struct caller *c)
{
	if (c->waiting == 0 || c->working == DESKS - 1)
		chain_leave(&c->turn);
	else if (!c->turn.in)
		chain_append(&x->turns, &c->turn);
	if (c->waiting > 0 || c->working > 0 || c->resting.first)
		return;
	map64_remove(&x->callers, map64_find(&x->callers, c->id));
	explicit_bzero(c->token, strlen(c->token));
	free(c->token);
	free(c->vnet);
	free(c);
}

static struct caller *caller_of(struct desks *x, const struct request *r, const char *token, const char *vnet)
{
	struct caller new = { .pool = x }, *c;
	char *whose;
	if (r) {
		memcpy(new.from, r->from, sizeof new.from);
		memcpy(new.principal, r->principal, sizeof new.principal);
	}
	const char *port = strrchr(new.from, ':');
	ENSURE(asprintf(&whose, "%d%.*s/%zu/%s%s", r && r->far, port ? (int)(port - new.from) : 0, new.from, strlen(new.principal),
			new.principal, vnet ? vnet : "") > 0);
	hmac_sha256(span_str(whose), span_str(token), new.key);
	free(whose);
	memcpy(&new.id, new.key, sizeof new.id);
	for (new.id |= 1; (c = ids_get(&x->callers, new.id)); new.id += 2)
		if (bytes_same(c->key, new.key, sizeof new.key))
			return c;
	*(c = zeros_new(sizeof *c)) = new;
	c->token = strdup(token ? token : "");
	c->vnet = vnet && vnet[0] ? strdup(vnet) : NULL;
	ENSURE(c->token && (c->vnet || !vnet || !vnet[0]));
	ids_put(&x->callers, c->id, c);
	return c;
}

static void seat_wake(struct gateway *g, struct seat *s)
{
	/* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): what is freed has left its chain */
	s->caller->pool->resting -= s->node.in != NULL;
	chain_leave(&s->node);
	chain_leave(&s->among_all);
	timer_stop(g, &s->rest);
	(void)watch_set(g, &s->watch, 0);
}

static void seat_end(struct gateway *g, struct timer *t)
{
	struct seat *s = CONTAINER_OF(t, struct seat, rest);
	seat_wake(g, s);
	hlk_close(s->hlk, 0);
	caller_place(s->caller->pool, s->caller);
	free(s);
}

static void on_resting(struct gateway *g, struct watch *w, uint32_t events)
{
	struct seat *s = CONTAINER_OF(w, struct seat, watch);
	(void)events;
	(void)hlk_process(s->hlk);
	if (!hlk_connected(s->hlk))
		seat_end(g, &s->rest);
}

static void turn_away(struct desks *x, struct errand *e, int code, const char *why)
{
	e->served.code = code;
	(void)snprintf(e->served.said, sizeof e->served.said, "%s", why);
	chain_append(&x->over, &e->node);
}

static void begin(struct gateway *g, struct caller *c, struct errand *e)
{
	struct seat *s = e->seat = c->resting.last ? CONTAINER_OF(c->resting.last, struct seat, node) : zeros_new(sizeof *s);
	s->caller = c;
	seat_wake(g, s);
	s->options = client_options(g, c->token, c->vnet);
	s->options.peer = c->from[0] ? c->from : s->options.peer;
	s->options.principal = c->principal;
	e->served.far = e->request && e->request->far;
	c->working++;
	c->pool->working++;
	s->timeout_ms = g->cli->timeout_ms;
	struct request *r = e->request;
	if (r) {
		r->deadline.queued = false;
		r->deadline.lifted |= !e->bounded;
	}
	if (r && !r->client && !r->status) /* it may have to connect. If that fails before the deadline, the outcome is certain */
		s->timeout_ms = (int)MAX_OF(MIN_OF(r->deadline.due_ms - g->now_ms, s->timeout_ms) * 4 / 5, 1);
	pass(c->pool->to[1], e);
}

static void step(struct gateway *g, struct timer *t)
{
	struct desks *x = CONTAINER_OF(t, struct desks, step);
	while (x->turns.first && x->working < DESKS) {
		struct caller *c = CONTAINER_OF(x->turns.first, struct caller, turn);
		/* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): what is freed has left its chain */
		struct errand *e = CONTAINER_OF(c->line.first, struct errand, node);
		chain_leave(&c->turn);
		chain_leave(&e->node);
		c->waiting--;
		x->waiting--;
		struct request *r = e->request; /* asked only now: wrong tokens that wait in line are not all tried */
		const bool is_unwanted = g->stopping || e->abandoned || (r && (!r->peer || r->deadline.expired));
		if (is_unwanted || (r && !r->client && !guard_may_log_in(r)))
			turn_away(x, e, HLK_CLOSED, "the request was not started");
		else
			begin(g, c, e);
		caller_place(x, c);
	}
	while (x->over.first) {
		struct errand *e = CONTAINER_OF(x->over.first, struct errand, node);
		struct request *r = e->request;
		chain_leave(&e->node);
		e->done(e);
		if (r)
			request_release(r);
	}
}

static void on_back(struct gateway *g, struct watch *w, uint32_t events)
{
	struct desks *x = CONTAINER_OF(w, struct desks, back);
	struct errand *e = take(w->fd);
	(void)events;
	ENSURE(e != NULL);
	struct seat *s = e->seat;
	s->caller->working--;
	x->working--;
	clients_learn(g, s->urls);
	s->rest.due = seat_end;
	s->watch = (struct watch){ .ready = on_resting, .fd = s->hlk ? hlk_fd(s->hlk) : -1 };
	if (s->hlk && hlk_connected(s->hlk) && x->resting < RESTING_MAX && watch_set(g, &s->watch, EPOLLIN)) {
		x->resting++;
		chain_append(&x->seats, &s->among_all);
		chain_append(&s->caller->resting, &s->node);
		timer_set(g, &s->rest, REST_MS);
		caller_place(x, s->caller);
	} else {
		seat_end(g, &s->rest);
	}
	chain_append(&x->over, &e->node);
	step(g, &x->step);
}

void desk_ask(struct gateway *g, struct errand *e, const char *token, const char *vnet)
{
	struct desks *x = &g->desks[e->of_nodes];
	struct caller *c = caller_of(x, e->request, token, vnet);
	if (e->request) {
		request_hold(e->request);
		e->request->deadline.queued = true;
	}
	if (c->waiting >= (x->waiting < LINE_OF_ALL ? LINE_OF_ONE : 1)) {
		turn_away(x, e, HLK_RESOURCE_EXHAUSTED, "too many requests with this token are waiting");
	} else {
		chain_append(&c->line, &e->node);
		c->waiting++;
		x->waiting++;
	}
	caller_place(x, c);
	timer_set(g, &x->step, 0);
}

void desk_refuse(struct errand *e)
{
	e->request->doubt = e->served.in_doubt ? "" : NULL;
	request_because(e->request, cause_kept(&e->served.cause));
	if (e->served.shut_out && e->request->peer)
		guard_refused_because(e->request, e->served.login_refusal);
	else if (e->served.too_far)
		guard_too_far(e->request);
	else
		request_refuse(e->request, 0, e->served.code, "%s", e->served.said);
}

static void pool_open(struct gateway *g, struct desks *x)
{
	ENSURE(pipe2(x->to, O_CLOEXEC) == 0 && pipe2(x->from, O_CLOEXEC) == 0);
	x->step.due = step;
	x->back = (struct watch){ .ready = on_back, .fd = x->from[0] };
	ENSURE(watch_set(g, &x->back, EPOLLIN));
	while (x->started < DESKS && pthread_create(&x->threads[x->started], NULL, desk, x) == 0)
		x->started++;
}

static int desks_open(struct gateway *g)
{
	uint32_t started = 0;
	g->desks = zeros_new(POOLS * sizeof *g->desks);
	json_object_seed(0);
	for (struct desks *x = g->desks; x < g->desks + POOLS; x++) {
		pool_open(g, x);
		started += x->started;
	}
	if (started == POOLS * DESKS)
		return CLI_OK;
	say_at(SAY_ERROR, "cannot start another thread");
	return CLI_UNAVAILABLE;
}

static void pool_close(struct gateway *g, struct desks *x)
{
	while (x->working > 0)
		on_back(g, &x->back, 0);
	while (x->turns.first || x->over.first)
		step(g, &x->step);
	timer_stop(g, &x->step);
	while (x->seats.first)
		/* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): what is freed has left its chain */
		seat_end(g, &CONTAINER_OF(x->seats.first, struct seat, among_all)->rest);
	(void)close(x->to[1]);
	while (x->started > 0)
		(void)pthread_join(x->threads[--x->started], NULL);
	(void)close(x->to[0]);
	(void)close(x->from[0]);
	(void)close(x->from[1]);
	map64_free(&x->callers, NULL);
}

static void desks_close(struct gateway *g)
{
	for (struct desks *x = g->desks; x < g->desks + POOLS; x++)
		pool_close(g, x);
	free(g->desks);
}

const struct part desks_part = { desks_open, desks_close };
