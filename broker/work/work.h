/* broker/work/work.h: which worker gets which task, and who hears of it.
 *
 *   SUBMIT -> submit.c -> log ... applied -> deliver.c, outlet.c, once.c -> DELIVER;
 *   REPORT -> serve.c -> log ... applied -> results.c, streams.c -> RESULTS, UPDATES */
#pragma once

#include "broker/directory/directory.h"
#include "http/workers.h"
#include "throttle.h"

struct outlet; /* outlet.h */
struct entry_kind;
struct batches; /* batch.c */

enum { DELIVER_TASKS_MAX = 1024, DELIVER_BYTES_MAX = 256 << 10, PRODUCERS_OVER_MAX = 128, NAME_BUCKETS = 4096 };

struct consumer {
	struct session *session;
	struct consumer *session_next;
	struct consumer *next, **link; /* a credit bucket of its group; NULL = in none */
	struct chain_node named;       /* in work.by_name */
	struct consumer *sibling;      /* a ring of those that have one credit: each has a copy of it */
	uint64_t sent, sent_at;        /* how many tasks, in this connection; and which frame of all was the last */
	uint64_t once_end;             /* the tasks that once.c holds for it have left when work.committed_left reaches this */
	struct entry_kind *group; /* those like it in its outlet; NULL while unbound */
	uint64_t stamp;      /* when it got into its bucket */
	struct dir_line *line; /* what was declared; a reference */
	uint32_t entry, queue, credit;
	uint32_t automatic_prefetch; /* Entry.automatic_prefetch; siblings have the same */
	uint32_t code_version;       /* Entry.code_version */
	uint16_t batch;      /* Entry.batch; 0: it takes single tasks */
	uint8_t bucket;
	bool awaits_start : 1; /* Entry.awaits_start */
	bool needs_slot : 1; /* an at-most-once task has found it with only that credit left, so it gets nothing until it has more */
	bool enrolled : 1, enrolling : 1; /* its session is on the roster for its queue; that is proposed. See claim.h */
	bool able : 1;       /* it is for tasks, and not on its way out: had credit since it was declared, or work from before */
};

struct watch { uint64_t task; struct session_ref session; };

struct claiming { /* claim.c */
	struct buf enrolling, in_review; /* struct session_ref */
	struct timer review;
	bool is_roster_proposed;
	bool is_waiting; /* for the workers from before the takeover, */
	uint64_t since_ms;
};

/* What a shard has of all that. */
struct work {
	struct outlet **outlets;     /* by queue id */
	uint32_t outlet_cap, outlets_broken;
	uint64_t broken_retry_ms;    /* when the held queues are tried again */
	struct outlet *runnable, **runnable_tail;
	struct throttles throttles;
	struct claiming claiming;
	struct buf lease_replies;    /* detached.c: in the order of their records */
	struct buf poll_questions;   /* http/empty_poll.c */
	struct map64 poll_portions;  /* how many of them each tenant has */
	struct http_workers http;
	struct batches *batches;     /* NULL until a batch worker gets a task */
	struct joined *joined;       /* join.c; NULL until it holds a frame back */
	struct outlet *parked;       /* wait for a read, or for a task of once.c to leave */
	struct outlet *asking;       /* have pairs of group and slot that were not asked for yet */
	uint32_t asks_left;
	struct chain by_name[NAME_BUCKETS]; /* all entries, by the name of their queue, be it there or not */
	bool types_changed;          /* an alias may lead to another queue */
	bool types_pending, types_reading; /* restricted.c: old tasks' types are being looked up; and that waits for the disk */
	struct timer idle;           /* idle.c */
	uint32_t idle_at;            /* the queue that it has looked at last */
	uint64_t claims, claims_applied; /* identity.c */
	bool identities_freed;
	bool blocks_changed;         /* sessions are looked at in this turn */
	bool log_full;               /* no room for a lease in this batch */

	struct watch *watches;
	uint32_t watch_cap, watch_count;
	struct session *results, **results_tail;
	struct chain fetching;       /* sessions whose results or yields are being read */
	struct archived_lookup *archived; /* archived.h; NULL = none is under way */
	struct chain archived_queue; /* sessions that wait for one, by their `fetching` */
	struct map64 streams;        /* task -> its first struct stream */
	uint32_t stream_count;
	uint64_t stream_memory;
	struct session *streaming, **streaming_tail;
	struct committed *committed; /* leases on their way to the log, in order: a ring */
	uint32_t committed_count, committed_ready, committed_cap;
	uint64_t committed_left;     /* how many have ever left the ring */
	struct push *push_room;      /* streams.c: one frame in the making */

	uint64_t producers_over[PRODUCERS_OVER_MAX]; /* to be forgotten */
	uint32_t producers_over_count;

	struct submit_answer answer;
	uint64_t refused_bits[LIMIT_FRAME_ITEMS / 64]; /* of one SUBMIT's items */
	struct deliver_item items[DELIVER_TASKS_MAX];
	uint32_t yields[DELIVER_TASKS_MAX];
	struct reported_item refused[LIMIT_FRAME_ITEMS];
	struct result_item result_items[DELIVER_TASKS_MAX];
	uint8_t result_kinds[DELIVER_TASKS_MAX]; /* enum payload_kind; while they are collected also RESULT_GONE */
	uint8_t result_gone[DELIVER_TASKS_MAX];
	struct span result_pieces[DELIVER_TASKS_MAX];
	struct result_place result_place; /* of the last one that was pushed */
};

/* Adds the session's namespace and principal to a head, and the queue of an alias. Returns the registered type, or NULL. */
const struct type *submit_resolve(const struct session *session, struct task_head *head);

/* VERB_KEY_WINDOW and VERB_FENCE. After the latter's reply, an earlier submission under its name is applied or never will be. */
enum err repeat_key_window(struct conn *c, const struct msg_request *m, uint32_t correlation);
enum err repeat_fence(struct conn *c, const struct msg_request *m, uint32_t correlation);

/* Handlers of frames: submit.c, serve.c. */
frame_handler on_submit, on_await, on_forget, on_serve, on_credit, on_report;
void serve_drain(struct session *session, enum signal_kind signal); /* serve.c: it gets no new work, and the signal Drain or Stop */
bool report_has_room(const struct request *r); /* serve.c: in the log and in the history's backlog */
/* serve.c: tasks_propose_report, within the permissions of the connection's session. The refusals are in work.refused. */
uint32_t report_propose(struct conn *c, struct holder *holder, const struct msg_report *m, struct span payload, uint32_t *refused);

/* producers.c */
void producers_ended(const struct session *session);
void producers_due(struct shard *s);

/* idle.c: true = the queue of this name has to be made or is leaving, and there will be room: ask again when the log has moved. */
bool idle_make_room(struct shard *s, struct span name);
void idle_watch(struct shard *s); /* there may be many queues now */

/* identity.c: may the session serve these entries with its identity? ERR_AGAIN: its claim is on its way to the log. */
enum err identity_claim(struct session *session, const struct msg_serve *m, char text[256]) MUST_CHECK;
void identity_applied(struct shard *s, const struct applied *applied);
bool identity_judged(struct session *session); /* false: it is another's now, and the session has ended */

/* ---- delivery ---- */

bool deliver_room(const struct session *session, uint32_t entries); /* for so many entries, should all be of new kinds */
void deliver_serve(struct session *session, const struct msg_serve *m);
void deliver_credit(struct session *session, const struct msg_credit *m);
void deliver_warm(struct session *session); /* it has completed all its tasks quickly */
void deliver_drain(struct shard *s, struct session *session); /* no new tasks for it */
void deliver_withdraw(struct shard *s, struct session *session); /* all its entries */
void deliver_withdraw_one(struct shard *s, struct session *session, uint32_t entry);
void deliver_ready(struct shard *s, uint32_t queue, uint32_t slot);
void deliver_slot(struct shard *s, uint32_t queue, uint32_t slot);
void deliver_settled(struct shard *s, uint64_t task);
void deliver_fetched(struct shard *s, uint64_t addr);
uint32_t deliver_workers(const struct shard *s, uint32_t queue); /* entries that serve it */
/* Is there a live entry of the queue (0: of the one of this name, which is not there yet) that could take a task of this type with
 * these packed requirements, now or when it has done what it has? */
bool deliver_could(struct shard *s, uint32_t queue, struct span name, struct span requires, struct span type);
void deliver_rebind(struct shard *s, struct span queue); /* it came or went; empty: any may be another now */
/* For a task whose lease passes to the entry (offers/offers.h): the first takes its credit, and the last sends it from this record. */
void deliver_charge_passed(struct consumer *x);
bool deliver_may_pass(const struct session *session, uint32_t entry, uint32_t queue); /* the entry still serves that queue */
void deliver_passed(struct session *session, uint32_t entry, const struct deliver_item *item, const struct submit_record *r,
		    struct span payload);
void deliver_refund(struct session *session, uint32_t entry); /* a task that has taken its credit does not leave after all */
void deliver_judged(struct session *session);   /* rules have changed */
void deliver_unblock(struct conn *c);           /* its output has room again */
bool deliver_run(struct shard *s);              /* true = there is more */
void deliver_retry(struct shard *s);            /* tries held queues again now and then: a failed read may have been a passing fault */
/* Tasks that are handed out once (once.c): their leases are in the log before they leave. */
void once_hold(struct shard *s, struct consumer *x, const struct deliver_item *items, uint32_t count);
void once_hold_passed(struct shard *s, struct consumer *x, const struct deliver_item *item); /* a logged lease has passed to it */
void once_committed(struct shard *s, uint32_t count);
/* Does once.c still hold a task for this entry? */
static inline bool once_is_pending(const struct shard *s, const struct consumer *x) { return x->once_end > s->work->committed_left; }
bool once_run(struct shard *s); /* true = there is more */
void deliver_free(struct shard *s);

/* ---- results ---- */

uint64_t results_room(const struct session *session, bool updates); /* for how many more it may wait */
void results_watch(struct session *session, uint64_t first_task, uint32_t count); /* there is room */
bool results_awaited(const struct shard *s, uint64_t task); /* by any session */
void results_forget(struct session *session, uint64_t task);
void results_settled(struct shard *s, uint64_t task);
/* The same for tasks that had been submitted before: they may be final. */
void results_again(struct session *session, const struct confirm_run *run, bool updates);
enum err results_await(struct conn *c, const struct msg_tasks *m, uint32_t correlation);
void results_end(struct session *session, struct shard *s); /* the session is over */
void results_list(struct shard *s, struct session *session); /* it has something to push and a connection */
bool results_run(struct shard *s);

/* ---- streams: what becomes known of tasks while they run ---- */

struct stream; /* streams.c */
/* Updates of these tasks go to the session, yields from number `from` on. */
void streams_open(struct shard *s, uint64_t first_task, uint32_t count, struct session *session, uint32_t from);
void streams_close(struct shard *s, uint64_t task, struct session *session);
/* The task is final. True: a stream holds the result back; results_ready is called when the last yield is on its way. */
bool streams_final(struct shard *s, uint64_t task, struct session *session);
void streams_update(struct shard *s, const struct update_item *item, struct span data, uint32_t after);
void streams_yielded(struct shard *s, uint64_t task);
void streams_list(struct shard *s, struct session *session); /* it may have something to push and has a connection */
void streams_judged(struct session *session); /* rules have changed */
bool streams_run(struct shard *s); /* true = there is more */
void streams_end(struct shard *s, struct session *session); /* the session is over */
void streams_free(struct shard *s);
void results_ready(struct shard *s, struct session *session, uint64_t task);
