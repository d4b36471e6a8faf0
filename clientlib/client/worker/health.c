/* clientlib/client/worker/health.c: see health.h. In the flow: hlk_serve, client_flush -> HEALTH <- health_server.c <- a probe. */
#include "clientlib/client/client.h"

#include "clientlib/client/environment.h"
#include "health_server.h"

/* All workers of a process share one port, and a fork handler gets no context. */
static struct {
	pthread_once_t once;
	pthread_mutex_t lock;
	struct chain workers;
	struct health_server *server; /* NULL: there is no worker */
	bool only_on_request;
	bool parent_listens;          /* this is the child of a fork */
} probed = { .once = PTHREAD_ONCE_INIT, .lock = PTHREAD_MUTEX_INITIALIZER };

static void lock(void) { (void)pthread_mutex_lock(&probed.lock); }
static void unlock(void) { (void)pthread_mutex_unlock(&probed.lock); }

/* ---- the answer to a probe ---- */

/* Returns why the worker fails the probe, or NULL. */
static const char *fault_of(const struct health *health, bool readiness)
{
	static const char *const unready[] = {
		[HEALTH_DISCONNECTED] = "not connected to the broker",
		[HEALTH_READY] = NULL,
		[HEALTH_DRAINING] = "draining",
		[HEALTH_STOPPING] = "stopping",
	};
	const uint8_t state = atomic_load(&health->state);
	const int64_t stepped_ms = atomic_load(&health->stepped_ms);

	if (state == HEALTH_STUCK)
		return "a handler is stuck";
	if (stepped_ms != 0 && client_clock_ms() - stepped_ms >= HEALTH_STALLED_MS)
		return "the loop that sends heartbeats has not run for 60 s";
	return readiness ? unready[state] : NULL;
}

static const char *first_fault(bool readiness)
{
	const char *fault = NULL;
	for (const struct chain_node *n = probed.workers.first; n && !fault; n = n->next)
		fault = fault_of(CONTAINER_OF(n, struct health, node), readiness);
	return fault;
}

/* ---- the list of workers ---- */

static void remove_worker(struct health *health)
{
	chain_leave(&health->node);
	health->watched = false;
}

static void in_child(void)
{
	while (probed.workers.first)
		remove_worker(CONTAINER_OF(probed.workers.first, struct health, node));

	if (probed.server) {
		health_server_free(probed.server);
		probed.server = NULL;
		probed.parent_listens = true;
	}
	unlock();
}

static void install_fork_handlers(void)
{
	ENSURE(pthread_atfork(lock, unlock, in_child) == 0);
}

static int add_worker(struct health *health, bool requested, struct hlk_error *error)
{
	const char *address = environment_value(HEALTH_VARIABLE);
	if (!address || health->watched)
		return HLK_OK;

	ENSURE(pthread_once(&probed.once, install_fork_handlers) == 0);
	lock();
	const bool starts = !probed.server && !probed.parent_listens && (requested || !probed.only_on_request);
	const int code = starts ? health_server_start(address, &probed.lock, first_fault, &probed.server, error) : HLK_OK;
	if (probed.server) {
		chain_append(&probed.workers, &health->node);
		health->watched = true;
	}
	unlock();
	return code;
}

int health_watch(struct health *health, struct hlk_error *error)
{
	return add_worker(health, true, error);
}

void health_unwatch(struct health *health)
{
	struct health_server *unused = NULL;
	if (!health->watched)
		return;

	lock();
	remove_worker(health);
	if (!probed.workers.first) {
		unused = probed.server;
		probed.server = NULL;
		health_server_stop(unused);
	}
	unlock();

	if (unused)
		health_server_join(unused);
}

void health_listen_only_on_request(void)
{
	probed.only_on_request = true;
}

/* ---- the state of a client ---- */

int health_watch_client(struct hlk *c)
{
	if (c->mock || c->health.watched)
		return HLK_OK;

	atomic_store(&c->health.state, HEALTH_DISCONNECTED);
	atomic_store(&c->health.stepped_ms, client_clock_ms());
	return add_worker(&c->health, false, &c->error);
}

static bool is_accepted(const struct hlk *c, const struct entry *e)
{
	const bool broker_answers = c->session.features & FEATURE_SERVED;
	return !e->refused && (broker_answers ? e->stands : e->item > 0);
}

static enum health_state state_of(const struct hlk *c)
{
	const struct worker *w = &c->worker;
	bool accepted = net_ready(c) && w->serve_code != HLK_BLOCKED;
	for (uint32_t i = 0; i < w->entry_count; i++) {
		const struct entry *e = w->entries[i];
		if (e->stuck)
			return HEALTH_STUCK;
		accepted = accepted && (e->gone || is_accepted(c, e));
	}

	if (w->stop_asked || c->health.stopping || c->closing)
		return HEALTH_STOPPING;
	if (c->session.drained) /* before w->stop, which a drain sets too */
		return HEALTH_DRAINING;

	const bool run_ends = w->running && (w->draining || atomic_load(&w->stop));
	if (run_ends || !entries_remain(c))
		return HEALTH_STOPPING;
	return accepted ? HEALTH_READY : HEALTH_DISCONNECTED;
}

void health_publish(struct hlk *c)
{
	atomic_store_explicit(&c->health.state, (uint8_t)state_of(c), memory_order_relaxed);
}

void health_stopping(struct hlk *c)
{
	c->health.stopping = true;
}
