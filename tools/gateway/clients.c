/* tools/gateway/clients.c: see clients.h. */
#include "clients.h"

#include <sys/epoll.h>
#include <time.h>

#include "clientlib/client/link.h"
#include "guard.h"
#include "meter_access.h"
#include "questions.h"
#include "route.h"
#include "tools/cmd/progress.h"
#include "wire/base/map64.h"
#include "wire/msg/detached.h"
#include "clientlib/client/refusal.h"

enum { IDLE_MS = 60000, AWAY_MS = 3000 /* so long a request waits for a broker: a cluster has a new leader by then */ };
enum {
	LEADER_MS = 300,   /* so long a request waits for a leader if any node can answer it */
	LINGER_MS = 30000, /* a shared client goes on connecting after its requests have given up: the next ones profit from its progress */
	TOO_BIG_MS = 60000, /* after so long, a broker that has refused a long token may have been upgraded */
	FOLLOW_MS = 1000,  /* between two times that all connecting clients are sent to a node */
};

struct clients {
	struct hlk *root; /* dials nobody: it is what all others are beside */
	struct watch watch;
	struct map64 shared;
	struct chain all, connected; /* connected: to the leader, the latest last */
	struct chain awaiting;       /* see client_await_input */
	struct sighting seen;
	struct timer follow;
	int64_t followed_ms;
	int64_t long_tokens_ms;      /* see clients_take_long_tokens: it is true from then on */
	uint32_t count, named;
	struct urls *urls; /* NULL: none were learned */
};

/* The URLs of the cluster, the latest list first. Earlier lists stay allocated, because other threads may be reading them. */
struct urls { struct urls *next; char text[]; };

uint32_t clients_count(const struct gateway *g) { return g->clients->count; }
const struct chain *clients_all(const struct gateway *g) { return &g->clients->all; }
bool clients_know_closed(const struct gateway *g) { return g->clients->named > 0; }
bool clients_take_long_tokens(const struct gateway *g) { return g->now_ms >= g->clients->long_tokens_ms; }

static struct client *latest(const struct gateway *g)
{
	struct chain_node *last = g->clients->connected.last;
	return last && !g->stopping ? CONTAINER_OF(last, struct client, connected) : NULL;
}

struct sighting clients_last_seen(const struct gateway *g)
{
	struct sighting *seen = &g->clients->seen;
	const struct client *c = latest(g);
	if (c)
		seen->ms = MAX_OF(seen->ms, link_heard_ms(c->hlk));
	return *seen;
}

int64_t client_silent_ms(struct client *c, int64_t quiet_ms)
{
	int64_t now_ms = c->g->now_ms;
	if (hlk_connected(c->hlk) && link_heard_ms(c->hlk) >= c->silent_ms) {
		c->silent_ms = now_ms - link_heard_ms(c->hlk) >= quiet_ms ? now_ms : 0;
		if (c->silent_ms)
			link_ping(c->hlk);
	}
	return c->silent_ms ? now_ms - c->silent_ms : 0;
}

bool client_answers(struct client *c) { return !c->any_node && hlk_connected(c->hlk) && client_silent_ms(c, AWAY_MS / 3) < AWAY_MS; }
bool clients_answer(const struct gateway *g) { return latest(g) && client_answers(latest(g)); }

void clients_learn(const struct gateway *g, const char *text)
{
	struct urls **at = &g->clients->urls;
	if (!text[0])
		return;
	while (*at && strcmp((*at)->text, text) != 0)
		at = &(*at)->next;
	struct urls *urls = *at ? *at : zeros_new(sizeof *urls + strlen(text) + 1);
	if (*at)
		*at = urls->next;
	else
		memcpy(urls->text, text, strlen(text));
	urls->next = g->clients->urls;
	g->clients->urls = urls;
}

static void learn_from(const struct client *c)
{
	char urls[URLS_BYTES];
	link_urls(c->hlk, urls, sizeof urls);
	clients_learn(c->g, urls);
}

/* One client has found a node that answers. The others need not wait for the silent ones. */
static void on_follow(struct gateway *g, struct timer *t)
{
	struct clients *x = CONTAINER_OF(t, struct clients, follow);
	x->followed_ms = g->now_ms;
	for (struct chain_node *n = x->all.first; n && x->urls; n = n->next)
		link_follow(CONTAINER_OF(n, struct client, node)->hlk, x->urls->text);
}

struct hlk_options client_options(const struct gateway *g, const char *token, const char *vnet)
{
	struct hlk_options options = g->cli->connect;
	if (latest(g) && client_answers(latest(g))) /* it may have heard of new members */
		learn_from(latest(g));
	options.url = g->clients->urls ? g->clients->urls->text : options.url;
	options.name = "gateway";
	options.token = token_shown(token);
	options.peer = "gateway"; /* with any, the broker counts neither our user nor our certificate */
	options.token_file = NULL;
	options.principal = NULL;
	options.vnet = vnet ? vnet : options.vnet;
	options.backoff_max_ms = 1000;
	return options;
}

struct hlk_options client_options_for(const struct request *r)
{
	struct hlk_options options = client_options(r->g, r->token, r->vnet);
	options.peer = r->from;
	options.principal = r->principal;
	return options;
}

static uint64_t id_of(const uint8_t key[SHA256_BYTES])
{
	uint64_t id;
	memcpy(&id, key, sizeof id);
	return id | 1;
}

static void withdraw(struct client *c)
{
	struct map64 *shared = &c->g->clients->shared;
	if (c->shared)
		map64_remove(shared, map64_find(shared, id_of(c->key)));
	c->shared = false;
}

/* The last shared client of a cluster stays open, so that an idle gateway still hears of new members. */
static bool is_last_of_cluster(const struct client *c)
{
	char urls[URLS_BYTES];
	return c->shared && !c->any_node && c->g->clients->shared.count == 1 && hlk_cluster_urls(c->hlk, urls, sizeof urls) > 0;
}

bool client_has_no_place(const struct client *c)
{
	return !hlk_connected(c->hlk) && hlk_last_error(c->hlk)->code == HLK_RESOURCE_EXHAUSTED;
}

/* If it connected again without need, it would take the place of another one. */
static bool is_crowded_out(const struct client *c) { return c->for_leases && c->hlk && client_has_no_place(c); }

static void on_idle(struct gateway *g, struct timer *t)
{
	struct client *c = CONTAINER_OF(t, struct client, idle);
	if (is_last_of_cluster(c) && !is_crowded_out(c)) {
		timer_set(g, t, IDLE_MS);
		return;
	}
	withdraw(c);
	(void)clients_last_seen(g);
	chain_leave(&c->connected);
	chain_leave(&c->awaiting);
	hlk_close(c->hlk, 0);
	timer_stop(g, &c->look);
	timer_stop(g, &c->idle);
	chain_leave(&c->node);
	source_release(c->source, 1);
	g->clients->named -= c->named;
	g->clients->count--;
	free(c);
}

void client_hold(struct client *c)
{
	c->holds++;
	timer_stop(c->g, &c->idle);
}

void client_release(struct client *c)
{
	if (--c->holds > 0)
		return;

	const bool ends_now = !c->shared || is_crowded_out(c);
	timer_set(c->g, &c->idle, ends_now ? 0 : hlk_connected(c->hlk) ? IDLE_MS : c->wanted_ms + LINGER_MS - c->g->now_ms);
}

static void join(struct request *r, bool any_node);

/* The console must be able to show a cluster without a leader. Every node checks credentials against its own copy of them. */
static bool needs_no_leader(const struct request *r) { return choice_has("/v1/login|/v1/live", r->route->path); }

static void leave_client(struct request *r)
{
	chain_leave(&r->waiting);
	chain_leave(&r->of_client);
	client_release(r->client);
	r->client = NULL;
}

/* Returns how long the request may go on waiting for its client. If that is not above 0, it has left the client's list. */
static int64_t wait_on(struct client *c, struct request *r)
{
	bool other = needs_no_leader(r) && !c->any_node;
	int64_t left_ms = (int64_t)(r->begun_ns / 1000000) + (other ? LEADER_MS : AWAY_MS) - c->g->now_ms;
	char text[512];
	if (left_ms > 0 && !c->refused)
		return left_ms;
	chain_leave(&r->waiting);
	if (other && !c->refused) {
		leave_client(r);
		join(r, true);
		if (r->client && !r->waiting.in)
			request_go_on(r);
	} else {
		const struct hlk_error *error = hlk_last_error(c->hlk);
		(void)snprintf(text, sizeof text, "no broker: %.400s", error->text);
		request_because(r, cause_named(error->reason, error->subject));
		deadline_expire(r, c->refused ? c->refused : HLK_UNAVAILABLE, text);
	}
	return 0;
}

static void go_on_without_token(struct request *r)
{
	leave_client(r);
	r->token = "-";
	r->token_is_optional = false;
	request_has_credentials(r);
}

static void refuse_login(const struct client *c, struct request *r)
{
	metrics_forget(r);
	client_refuse(c, r);
}

void client_refuse(const struct client *c, struct request *r)
{
	const struct hlk_error *error = hlk_last_error(c->hlk);
	if (c->too_big) {
		request_because(r, cause_of(REASON_TOKEN_TOO_LONG, NULL));
		guard_refused_because(r, "the token is too long for this broker; upgrade it to a version after 0.4.0");
	} else {
		request_because(r, cause_named(error->reason, error->subject));
		guard_refused_because(r, refusal_plain_text(c->hlk));
	}
}

static void on_look(struct gateway *g, struct timer *t)
{
	struct client *c = CONTAINER_OF(t, struct client, look);
	bool wanted = c->holds > 0;
	client_hold(c);
	int code = c->refused ? c->refused : hlk_ready_wait(c->hlk, 0);
	if (code == HLK_TOO_BIG && c->sessions == 0) { /* a broker up to 0.4.0 cannot read a long token, and waiting does not help */
		c->too_big = true;
		g->clients->long_tokens_ms = g->now_ms + TOO_BIG_MS;
		code = HLK_PERMISSION;
	}
	if (code == HLK_PERMISSION || code == HLK_BLOCKED || code == HLK_DISPLACED) {
		c->refused = code;
		withdraw(c);
	}
	if (code == HLK_PERMISSION && !c->too_far && !c->too_big)
		g->clients->seen = (struct sighting){ MAX_OF(g->clients->seen.ms, 1), false };
	int64_t next_ms = INT64_MAX;
	for (struct chain_node *n = c->waiting.first, *next; n; n = next) {
		struct request *r = CONTAINER_OF(n, struct request, waiting);
		next = n->next;
		if (code == HLK_OK) {
			request_go_on(r);
		} else if (c->too_far) {
			guard_too_far(r);
		} else if (c->too_big && r->token_is_optional) {
			go_on_without_token(r);
		} else if (c->refused == HLK_PERMISSION && guard_falls_back(r)) {
			leave_client(r);
			login_by_certificate(r);
			if (!r->waiting.in)
				request_has_credentials(r);
		} else if (c->refused == HLK_PERMISSION) {
			refuse_login(c, r);
		} else {
			int64_t left_ms = wait_on(c, r);
			next_ms = left_ms > 0 ? MIN_OF(next_ms, left_ms) : next_ms;
		}
	}
	if (next_ms != INT64_MAX && !t->node.in)
		timer_set(g, t, next_ms);
	while (c->refused && c->requests.first) {
		struct request *r = CONTAINER_OF(c->requests.first, struct request, of_client);
		chain_leave(&r->of_client);
		if (r->status || r->over || !r->read) /* else a desk answers it: it may be the very change that has ended them */
			request_abort(r, c->refused == HLK_PERMISSION ? 401 : 0, c->refused, "the broker no longer accepts these credentials");
	}
	if (c->changed && wanted && c->holds > 1)
		c->changed(c);
	client_release(c);
}

static void note_connected(struct client *c)
{
	struct clients *x = c->g->clients;
	const struct urls *before = x->urls;
	c->silent_ms = 0;
	c->sessions++;
	questions_repeat(c->g, c->hlk);
	x->seen.open = hlk_broker_open(c->hlk);
	if (c->any_node && x->connected.first)
		return;
	learn_from(c);
	if (c->any_node)
		return;
	if (x->urls != before || !x->connected.first)
		timer_set(c->g, &x->follow, x->followed_ms + FOLLOW_MS - c->g->now_ms);
	chain_append(&x->connected, &c->connected);
}

static void on_state(struct hlk *hlk, bool connected, const char *detail, void *ctx)
{
	struct client *c = ctx;
	(void)detail;
	c->g->clients->named -= c->named;
	c->named = connected && hlk_principal(hlk)[0] && !hlk_broker_open(hlk);
	c->g->clients->named += c->named;
	bool had_answered = c->connected.in && link_heard_ms(hlk) >= c->silent_ms;
	(void)clients_last_seen(c->g);
	chain_leave(&c->connected);
	if (connected)
		note_connected(c);
	else if (!c->silent_ms || had_answered)
		c->silent_ms = c->g->now_ms;
	if (!connected && !c->g->clients->connected.first) /* a refusal shows a node that answers, too */
		learn_from(c);
	if (connected && c->far && !c->named) {
		c->too_far = true;
		c->refused = HLK_PERMISSION;
		withdraw(c);
	}
	timer_set(c->g, &c->look, 0);
}

struct client *client_own(struct gateway *g, struct hlk_options options, struct hlk_error *error)
{
	struct client *c = zeros_new(sizeof *c);
	*c = (struct client){ .g = g, .holds = 1, .any_node = options.this_node, .silent_ms = g->now_ms,
			      .look.due = on_look, .idle.due = on_idle };
	options.beside = g->clients->root;
	options.state = on_state;
	options.ctx = c;
	if (hlk_open(&options, &c->hlk, error) != HLK_OK) {
		free(c);
		return NULL;
	}
	struct in6_addr ip;
	c->source = source_hold(g, ip_read(span_str(options.peer), &ip) ? &ip : &in6addr_any, 1);
	chain_append(&g->clients->all, &c->node);
	g->clients->count++;
	return c;
}

void client_fit_route(struct client *c, const struct request *r)
{
	c->for_leases = r->route && r->route->flags & ROUTE_LEASE;
	if (c->for_leases)
		deputy_announce(c->hlk, FEATURE_LEASES_ONLY);
}

/* The caller's shared client, held. NULL: the request has its answer. */
static struct client *shared_client(struct request *r, bool any_node)
{
	struct map64 *shared = &r->g->clients->shared;
	struct hlk_error error;
	uint8_t key[SHA256_BYTES];
	char whose[FROM_BYTES + sizeof r->own_vnet + sizeof r->principal + 5];
	const bool for_leases = r->route && r->route->flags & ROUTE_LEASE;
	struct hlk_options options = client_options_for(r);
	options.this_node = any_node;
	(void)snprintf(whose, sizeof whose, "%d%d%d%.*s/%s/%s", r->far, any_node, for_leases, (int)(strrchr(r->from, ':') - r->from), r->from,
		       r->own_vnet, r->principal);
	hmac_sha256(span_str(whose), span_str(options.token), key);
	struct client *c = ids_get(shared, id_of(key)), *found = c;
	if (token_end_ms(options.token) / 1000 < (uint64_t)time(NULL)) { /* a client that it has made lives on: the library renews it */
		guard_refused(r);
		return NULL;
	}
	if (found && bytes_same(found->key, key, sizeof key)) {
		client_hold(c);
	} else if (!guard_may_log_in(r)) {
		return NULL;
	} else if (!(c = client_own(r->g, options, &error))) {
		request_refuse(r, 0, error.code, "%s", error.text);
		return NULL;
	} else if (!found) {
		memcpy(c->key, key, sizeof key);
		c->shared = true;
		ids_put(shared, id_of(key), c);
	}
	client_fit_route(c, r);
	c->far = r->far;
	c->wanted_ms = r->g->now_ms;
	return c;
}

static void join(struct request *r, bool any_node)
{
	if (!(r->client = shared_client(r, any_node)))
		return;
	chain_append(&r->client->requests, &r->of_client);
	if (hlk_connected(r->client->hlk))
		return;
	chain_append(&r->client->waiting, &r->waiting);
	timer_set(r->g, &r->client->look, 0);
}

void client_for(struct request *r) { join(r, false); }

void client_rejoin(struct request *r, struct client **usual)
{
	if (!r->client->any_node || (!*usual && !(*usual = shared_client(r, false))))
		return;
	if (!hlk_connected((*usual)->hlk) && !(*usual)->refused)
		return;
	client_release(r->client);
	r->client = *usual;
	*usual = NULL;
	chain_append(&r->client->requests, &r->of_client);
	timer_set(r->g, &r->client->look, 0); /* ends the request if the leader has refused the caller */
}

void client_await_input(struct client *c) { chain_append(&c->g->clients->awaiting, &c->awaiting); }

static void on_due(struct gateway *g, struct watch *w, uint32_t events)
{
	(void)w, (void)events;
	(void)hlk_process(g->clients->root);
	for (struct chain_node *n; (n = g->clients->awaiting.first);) {
		struct client *c = CONTAINER_OF(n, struct client, awaiting);
		chain_leave(n);
		if (c->changed)
			c->changed(c);
	}
}

static int clients_open(struct gateway *g)
{
	struct clients *x = g->clients = zeros_new(sizeof *x);
	struct hlk_error error;
	struct client *trial = NULL; /* of the options alone */
	if (hlk_open(&(struct hlk_options){ .url = "mock://gateway" }, &x->root, &error) != HLK_OK ||
	    !(trial = client_own(g, client_options(g, NULL, NULL), &error)))
		return cli_usage(g->cli, "%s", error.text);
	on_idle(g, &trial->idle);
	x->follow.due = on_follow;
	x->watch = (struct watch){ .ready = on_due, .fd = hlk_fd(x->root) };
	ENSURE(watch_set(g, &x->watch, EPOLLIN));
	return CLI_OK;
}

static void clients_close(struct gateway *g)
{
	struct clients *x = g->clients;
	for (struct chain_node *n = x->all.last; n; n = n->prev) { /* the last callbacks of one may release another */
		struct client *c = CONTAINER_OF(n, struct client, node);
		hlk_close(c->hlk, 0);
		c->hlk = NULL;
		withdraw(c);
	}
	for (struct chain_node *n = x->all.first, *next; n; n = next) {
		next = n->next;
		on_idle(g, &CONTAINER_OF(n, struct client, node)->idle);
	}
	timer_stop(g, &x->follow);
	hlk_close(x->root, 0);
	for (struct urls *urls = x->urls, *next; urls; urls = next) {
		next = urls->next;
		free(urls);
	}
	map64_free(&x->shared, NULL);
	free(x);
}

const struct part clients_part = { clients_open, clients_close };
