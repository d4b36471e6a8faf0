/* broker/work/http/workers.h: the broker's view of HTTP workers (ADR 103). It is only in memory.
 *
 *   SERVE of a gateway -> poller -> detached leases -> the session ends -> the last lease ends -> HTTP_WORKER_LINGER_MS -> gone
 *
 * 1. A worker is a principal, a namespace, a name and a host. It exists while it has a poller. With the default name, a
 *    session only continues a worker that has had the same query and has no connection.
 * 2. A poller is one session in which a gateway has polled for the worker. It outlives the session while it has a lease, and until
 *    HTTP_WORKER_LINGER_MS after its last open poll or outcome. Without a lease it counts only while the gateway of that request has
 *    neither closed the request's session nor lost its connection.
 * 3. The tasks own the leases. Those listed here may have ended, so each is checked when it is used.
 * 4. The log has no names. The leases that a leader restores belong to one worker for each namespace, which has no principal. */
#pragma once

#include "broker/directory/directory.h"
#include "broker/state/blocks.h"

struct http_worker {
	struct chain_node node; /* in http_workers.all */
	struct chain pollers;   /* the oldest first */
	uint64_t key;
	uint64_t serial;        /* grows along http_workers.all */
	uint64_t number;        /* that of its first session. Operators select it by that */
	uint64_t since_ms;      /* wall clock */
	struct session_counts counts;
	struct who who;
	char *name, *vnet, *host, *address;
	bool is_restored;       /* invariant 4 */
	bool owes_drain;        /* it was drained, and no gateway knows that */
};

struct http_poller {
	struct chain_node node; /* in its worker's list */
	struct http_worker *worker;
	struct session *session; /* NULL: it has ended */
	struct tenant *tenant;   /* NULL for a restored worker */
	struct chain leases;
	struct dir_line **lines; /* references to its latest registrations */
	uint32_t line_count;
	bool is_drained;
	uint64_t bytes;          /* of STOCK_POLLER_BYTES, which it holds once its session has ended */
	uint64_t until_ms;       /* monotonic */
	struct session_ref needs; /* until_ms counts only while this session is connected; generation 0: it needs none */
	struct timer timer;
};

struct http_workers {
	struct chain all;
	struct map64 by_key, leases; /* leases: by the key of their holder */
	uint64_t serial;
	uint64_t bytes;
	struct map64 by_queue;       /* queue -> what http_workers_unregistered has counted */
	uint64_t counted_turn;       /* the turn in which it did, plus 1 */
};

static inline struct http_worker *http_worker_at(struct chain_node *n) { return n ? CONTAINER_OF(n, struct http_worker, node) : NULL; }
static inline struct http_poller *http_poller_at(struct chain_node *n) { return n ? CONTAINER_OF(n, struct http_poller, node) : NULL; }
/* NOLINTBEGIN(bugprone-macro-parentheses): the first argument is the name that the loop declares */
#define EACH_HTTP_WORKER(w, s) for (struct http_worker *w = http_worker_at((s)->work->http.all.first); w; w = http_worker_at(w->node.next))
#define EACH_HTTP_POLLER(p, w) for (struct http_poller *p = http_poller_at((w)->pollers.first); p; p = http_poller_at(p->node.next))
/* NOLINTEND(bugprone-macro-parentheses) */

/* The worker for which the session polls, or NULL. */
static inline struct http_worker *http_worker_of(const struct session *session)
{
	return session->errands->poller ? session->errands->poller->worker : NULL;
}

/* ---- what happens to it ---- */

void http_session_served(struct session *session);      /* after each SERVE of a session that polls */
void http_session_loses_credit(struct session *session); /* before its registrations are replaced or withdrawn */
void http_session_left(struct session *session);         /* its connection is gone, or its gateway has closed it */
void http_session_ended(struct session *session);
void http_lease_taken(struct session *session, struct task_ref lease, uint64_t key);
void http_lease_restored(struct shard *s, struct span queue, struct task_ref lease, uint64_t key);
void http_lease_reported(const struct session *session, uint64_t key, enum report_verb outcome);
void http_workers_free(struct shard *s);

/* ---- questions ---- */

bool http_session_has_credit(const struct session *session);
/* False if it has no lease, and either its gateways have gone or it may no longer poll. */
bool http_worker_exists(struct shard *s, const struct http_worker *w);
bool http_worker_has_number(const struct http_worker *w, uint64_t number); /* its own, or that of one of its sessions */
bool http_worker_is_drained(const struct http_worker *w);
struct block_client http_worker_client(const struct http_worker *w);
/* Appends the ids of its tasks, as uint64_t, unless `tasks` is NULL. Returns how many it has. */
uint32_t http_worker_tasks(struct shard *s, const struct http_worker *w, struct buf *tasks);
/* As deliver_could, for workers that are busy or between polls. `name` is the queue's full name, and `queue` is 0 if it does not exist. */
bool http_workers_could(struct shard *s, uint32_t queue, struct span name, struct span requires, struct span type);
/* The workers that serve the queue without a registration for it, because they are busy or between polls. */
uint32_t http_workers_unregistered(struct shard *s, uint32_t queue);

/* ---- what operators do ---- */

/* The caller drains the sessions. Without one, the worker's next poll is refused. */
void http_worker_drain(struct http_worker *w);
/* Ends its leases as those of a lost worker. */
void http_worker_end_leases(struct shard *s, const struct http_worker *w, const char *why);
/* Drops the pollers that have neither a session nor a lease, and with the last one the worker. */
void http_worker_forget(struct shard *s, struct http_worker *w);
