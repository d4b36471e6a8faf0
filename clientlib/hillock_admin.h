/* hillock_admin.h: the part of hillock.h about administration and groups. Programs include hillock.h, which includes this file. */
#include "hillock.h"
#ifndef HILLOCK_ADMIN_H
#define HILLOCK_ADMIN_H

#ifdef __cplusplus
extern "C" {
#endif

/* ---------------------------------------------------------------- administration (blocking; deadline = 10 s or hlk_set_timeout) */

/* Sets how long administrative calls wait for the broker's reply. Default: 10,000 ms. HLK_FOREVER: no limit. */
HLK_API void hlk_set_timeout(struct hlk *c, int timeout_ms);

/* How a queue chooses among the matching workers that have free credit. Ties go to the most free credit, then round robin. */
enum hlk_selection {
	HLK_SELECT_CREDIT,      /* the worker with the most free credit */
	HLK_SELECT_ROUND_ROBIN, /* the worker that has waited longest */
	HLK_SELECT_CHEAPEST,    /* the worker with the lowest cost */
	HLK_SELECT_HOT,         /* a worker whose hot set has the task's `hot` name */
	HLK_SELECT_STICKY,      /* tasks with the same sticky key go to the same worker while it is free */
	HLK_SELECT_RECENT,      /* as HLK_SELECT_CREDIT, but first a worker that has just completed a quick task */
};

/* The order within one priority: oldest first, or the submitting principals take turns by weight (see hlk_queue_weigh). With
 * HLK_FAIR_KEY, the flow keys of each principal also take turns. */
enum hlk_fair { HLK_FAIR_OFF, HLK_FAIR_PRINCIPAL, HLK_FAIR_KEY };
/* Whether a task is delivered again after its worker is lost. A task's own never_again or again takes precedence. */
enum hlk_redelivery { HLK_REDELIVERY_SAFE, HLK_REDELIVERY_NEVER };
/* What renews a lease: any traffic on the worker's connection (SESSION), or only a report about the task (TASK). With TASK, a worker that
 * reports nothing about a task for lease_ms loses it. */
enum hlk_renew { HLK_RENEW_SESSION, HLK_RENEW_TASK };

/* Settings of a queue. -1 leaves a setting unchanged, or takes the broker's default in a new queue. This struct never grows, because it is
 * embedded in hlk_queue_row. Use hlk_queue_configure and hlk_queue_get for the settings that it lacks. */
struct hlk_queue_settings {
	int64_t length_max, max_attempts, lease_ms, backoff_min_ms, backoff_max_ms, expires_ms, retention_ms;
	int64_t selection; /* enum hlk_selection */
	int64_t fair, redelivery, heartbeat_ms, renew; /* the enums above; heartbeat_ms is the default for tasks, 0 = none */
	int64_t inline_max; /* in bytes; a larger payload is accepted only as a blob. 0 = no limit */
};
#define HLK_QUEUE_UNCHANGED { -1, -1, -1, -1, -1, -1, -1, -1, -1, -1, -1, -1, -1 }
struct hlk_queue_row {
	const char *name; bool paused; struct hlk_queue_settings settings;
	uint64_t ready, leased, scheduled, dead, submitted_total, done_total, failed_total, expired_total, cancelled_total, dead_total;
	uint32_t workers;
	uint64_t blocked; /* how many of the scheduled tasks wait for other tasks */
	const char *weights; /* PATTERN=WEIGHT lines; filled only by hlk_queue_show */
	uint64_t oldest_ready_ms; /* the age of its oldest ready task; 0 = there is none */
	int64_t payload_bytes;    /* an estimate of the payloads that it keeps, blobs included; -1: not reported (a broker before 0.7.0) */
	bool closed;              /* it refuses new tasks */
};
/* Where a worker runs. For a library before 0.4.0 the host is its network address. host "" and pid 0: not known. */
struct hlk_process_row { const char *host; uint64_t pid; };
struct hlk_attempt_row { uint32_t attempt; uint64_t time_ms; int code; uint32_t app_code; const char *worker, *text; };
struct hlk_task_row {
	uint64_t task; const char *state, *type, *queue, *reason, *worker, *key;
	int priority; uint64_t submitted_ms, ready_ms, expires_ms, settled_ms; /* since 1970; 0 = does not apply */
	uint32_t acquired, failed, max_attempts, app_code; int code; uint32_t size;
	const void *result; size_t result_size; const void *payload; size_t payload_size;
	enum hlk_payload_kind result_kind, payload_kind; /* whether result and payload are inline, a blob or a reference */
	const char *phase;                      /* "paused", "cancelling" ...; "" = none */
	double progress; const char *progress_text; uint32_t yields; uint64_t parent, root;
	const struct hlk_attempt_row *attempts; size_t attempt_count; /* the most recent failed attempts */
	uint32_t waits; uint64_t waits_for;     /* how many of the tasks that it waits for have not ended, and the first of them */
	const char *group, *after_group;        /* the group it belongs to, and the group it waits for; "" = none */
	uint64_t result_total;                  /* size of the whole result. `result` may be cut short, as `payload` may be (see `size`) */
	bool gone; const char *principal;       /* as in hlk_result and hlk_task_info; principal is known as long as type is */
	uint64_t leased_ms, started_ms;         /* of the last attempt, in ms since 1970; 0 = has not happened, or unknown */
	const struct hlk_submit_options *options; /* what it was submitted with; NULL = unknown. `worker` is part of `requirements` */
	uint64_t replaced_by;                   /* the task that took its place; 0 = none */
	bool erased, archived;                  /* its data was erased; this row comes from the history */
	const char *vnet;                       /* its namespace; "" = that of the client */
	const char *host; uint64_t pid;         /* of `worker`, as in hlk_process_row */
	const struct hlk_process_row *attempt_processes; /* one for each of `attempts` */
	const char *log; /* hlk_task_show: the last 4 KiB of the last failed attempt's log. Each line begins with its level as a digit */
	const char *running_steps; /* the steps that have been running for half a second or more, one on each line */
	const char *failing_step;  /* the task is suspended, and this step waits for its next attempt; "" = none */
	const char *error_reason, *error_subject; /* of the error whose text is in `reason`, as in hlk_error */
	int64_t has_steps;         /* 1: it has steps or messages; 0: it has not; -1: not reported (a broker before 0.6.0) */
	uint64_t unread;           /* messages that no step has received; 0 if has_steps is not 1 */
	const char *compensation;  /* it has not succeeded, and its marked compensation is "done", "failed" or "unfinished"; "" = none */
	const char *hold_reason, *hold_text; /* why a redrive of its queue leaves it alone, as a reason and for people; "" = it does not */
	const char *unreached_step; /* a finished step that a replay has left out, because the code has changed; "" = none */
	int64_t payload_bytes;      /* the size of its payload. For a blob it is that of the content, and `size` is 48. -1: not known */
};
struct hlk_worker_row {
	const char *name, *address;
	const char *const *entries;
	size_t entry_count;
	uint64_t credit, leased, connected_ms; /* connected_ms: since 1970 */
	uint64_t session; bool away, draining; /* as in hlk_worker_show_row */
	uint64_t stuck;                        /* 1: one of its handlers hangs */
	const char *host; uint64_t pid;        /* as in hlk_process_row */
	uint64_t blocked;                      /* 1: an operator has blocked it */
};

typedef void hlk_queue_fn(const struct hlk_queue_row *row, void *ctx);   /* rows are valid until the callback returns */
typedef void hlk_task_row_fn(const struct hlk_task_row *row, void *ctx);
typedef void hlk_worker_fn(const struct hlk_worker_row *row, void *ctx);
typedef void hlk_stat_fn(const char *name, double value, void *ctx);

HLK_API int hlk_queue_list(struct hlk *c, hlk_queue_fn *each, void *ctx);
HLK_API int hlk_queue_show(struct hlk *c, const char *queue, hlk_queue_fn *each, void *ctx);
/* Creates a queue. Returns HLK_EXISTS if it already exists with other settings. */
HLK_API int hlk_queue_create(struct hlk *c, const char *queue, const struct hlk_queue_settings *settings);
HLK_API int hlk_queue_set(struct hlk *c, const char *queue, const struct hlk_queue_settings *settings);
/* Sets the weight (1 to 1000, default 1) of the principals that match `pattern` in a fair queue. A pattern is a name, or a prefix followed
 * by *. If several match, the longest applies. Weight 0 removes the pattern. A queue has at most 64 patterns. */
HLK_API int hlk_queue_weigh(struct hlk *c, const char *queue, const char *pattern, uint32_t weight);
HLK_API int hlk_queue_remove(struct hlk *c, const char *queue);          /* the queue must be empty */
HLK_API int hlk_queue_pause(struct hlk *c, const char *queue, bool paused);
HLK_API int hlk_queue_purge(struct hlk *c, const char *queue, uint64_t *count_out);
/* Lists waiting tasks, oldest first, with up to 64 KiB of each payload. limit 0 = 100. */
HLK_API int hlk_queue_peek(struct hlk *c, const char *queue, uint32_t limit, hlk_task_row_fn *each, void *ctx);
/* Shows one task, with up to 64 KiB each of its payload and result. */
HLK_API int hlk_task_show(struct hlk *c, uint64_t task, hlk_task_row_fn *each, void *ctx);
/* One reason why a task is not running. You get the first obstacle for each worker of the queue, and any other obstacles. `reason` is:
 * "share" (other principals go first in a fair queue; text is the task's principal and value its weight), "requirement" (predicate is
 * false; value is what the worker declared), "no_credit", "away", "in_line", "no_entry" (no worker is registered), "paused", "delayed"
 * (until at_ms), "order" (`task` goes first), "after" (`task` has not ended; text is the number of such tasks), "group" (text is the group
 * and value its progress), "unreadable" (`task`), "leased", "settled" (see text), "expires" (at at_ms), or "denied" (an access rule
 * forbids the worker to serve the type). For flow control it is "concurrency", "rate", "worker_pause", "key_concurrency", "key_rate",
 * "key_pause" or "key_turn": text is a sentence with the numbers, value the flow key, and at_ms the end of the wait if that is known.
 * Fields that do not apply are "" or 0. */
struct hlk_why_row {
	const char *reason, *worker, *predicate, *value, *text;
	uint32_t entry; uint64_t task, at_ms;
	int code; /* for "settled": the failure class. value, worker and at_ms then describe the last failure */
};
typedef void hlk_why_fn(const struct hlk_why_row *row, void *ctx); /* rows are valid until the callback returns */
HLK_API int hlk_task_why(struct hlk *c, uint64_t task, hlk_why_fn *each, void *ctx);
/* Lists tasks. queue "" = all queues, state "" = any state. Set *cursor to 0 for the first page. The call sets it to the next page, or to
 * 0 after the last. */
HLK_API int hlk_task_list(struct hlk *c, const char *queue, const char *state, uint32_t limit, uint64_t *cursor,
			  hlk_task_row_fn *each, void *ctx);
HLK_API int hlk_task_cancel(struct hlk *c, uint64_t task, const char *reason);
/* Cancels a task and its descendants by `parent`. Waiting tasks end at once, and the workers of running tasks are asked to stop.
 * *count_out (may be NULL) is the number of tasks. */
HLK_API int hlk_task_cancel_tree(struct hlk *c, uint64_t task, const char *reason, uint64_t *count_out);
/* As hlk_task_cancel_tree, but workers are told to stop immediately. */
HLK_API int hlk_task_interrupt(struct hlk *c, uint64_t task, const char *reason);
/* These three send a request to the task's worker. Its answer appears as the task's phase, such as "paused". They return HLK_WRONG_STATE
 * if no worker has the task. */
HLK_API int hlk_task_pause(struct hlk *c, uint64_t task);
HLK_API int hlk_task_resume(struct hlk *c, uint64_t task);
HLK_API int hlk_task_step(struct hlk *c, uint64_t task);  /* runs to the next point where it can pause */
/* Lists a task and the descendants that the broker still knows, parents first, at most 1000. */
HLK_API int hlk_task_tree(struct hlk *c, uint64_t task, uint32_t limit, hlk_task_row_fn *each, void *ctx);
HLK_API int hlk_task_retry(struct hlk *c, uint64_t task);
HLK_API int hlk_dlq_list(struct hlk *c, const char *queue, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each, void *ctx);
HLK_API int hlk_dlq_redrive(struct hlk *c, const char *queue, uint32_t limit, uint64_t *count_out);
HLK_API int hlk_dlq_redrive_tasks(struct hlk *c, const uint64_t *tasks, uint32_t count, uint64_t *count_out); /* only the given tasks */
HLK_API int hlk_dlq_purge(struct hlk *c, const char *queue, uint64_t *count_out);
/* Binds a queue to a pattern of types. A task that names no queue goes to the best match: the exact type, then the longest PREFIX.*, then
 * *. Without a match it goes to the queue named like its type. Returns HLK_AMBIGUOUS if another queue has the same pattern. */
HLK_API int hlk_queue_bind(struct hlk *c, const char *queue, const char *pattern);
HLK_API int hlk_queue_unbind(struct hlk *c, const char *queue, const char *pattern);
/* Adds a durable subscription: from now on, the queue gets each event that matches. The queue is created if it does not exist. Serve it
 * like any queue. Each such queue keeps its own position, and the workers of one queue share its events. */
HLK_API int hlk_subscription_add(struct hlk *c, const char *queue, const char *pattern);
HLK_API int hlk_subscription_remove(struct hlk *c, const char *queue, const char *pattern); /* NULL: all patterns; keeps the queue */
struct hlk_topic_row {
	const char *kind;      /* "tasks" or "events" */
	const char *queue, *pattern, *vnet;
	const char *owner;     /* the principal for which it acts; "": none */
	const char *suspended; /* why it is fully or partly suspended; "": it is active */
};
typedef void hlk_topic_fn(const struct hlk_topic_row *row, void *ctx);
/* Lists the bindings and durable subscriptions of one queue, or of all queues (NULL). */
HLK_API int hlk_topic_list(struct hlk *c, const char *queue, hlk_topic_fn *each, void *ctx);
HLK_API int hlk_worker_list(struct hlk *c, hlk_worker_fn *each, void *ctx);
/* `worker` is a client name, or a session number in hexadecimal as in an address. Draining stops new deliveries and notifies the client:
 * its state callback runs, and hlk_worker_run finishes. Kicking ends the session with a reason. *count_out is the number of sessions. */
HLK_API int hlk_worker_drain(struct hlk *c, const char *worker, uint64_t *count_out);
HLK_API int hlk_worker_kick(struct hlk *c, const char *worker, const char *reason, uint64_t *count_out);
/* As hlk_worker_drain, and also asks the program to exit (see hlk_stop_asked). It does not wait for the exit. */
HLK_API int hlk_worker_stop(struct hlk *c, const char *worker, uint64_t *count_out);

struct hlk_worker_entry_row {
	uint32_t entry; const char *service, *params; bool by_queue;
	uint32_t credit, capacity, cost;       /* credit: the unused part */
	uint32_t calls, tasks;                 /* in progress; tasks counts those of its queue */
};
struct hlk_worker_lease_row { uint64_t task; uint32_t attempt; const char *queue; bool started; };
struct hlk_worker_show_row {
	const char *name, *address, *identity, *release, *vnet; /* release: the library version that it reports */
	uint64_t session, connected_ms;        /* connected_ms: since 1970 */
	bool away, draining, blocked;
	const struct hlk_worker_entry_row *entries; size_t entry_count;
	const struct hlk_worker_lease_row *leases; size_t lease_count; /* the oldest 256 */
	uint32_t entries_total, leased, calls; /* calls: in progress */
	uint32_t calls_made;                   /* calls that it has made and that are not answered yet */
	uint64_t delivered_total, completed_total, failed_total, returned_total, calls_total; /* since it connected */
	uint64_t stuck;                        /* 1: one of its handlers hangs */
	const char *host; uint64_t pid;        /* as in hlk_process_row */
};
typedef void hlk_worker_show_fn(const struct hlk_worker_show_row *row, void *ctx);      /* rows are valid until the callback returns */
/* Shows every session with this client name, or the session with this number. */
HLK_API int hlk_worker_show(struct hlk *c, const char *worker, hlk_worker_show_fn *each, void *ctx);

/* A block durably stops clients from working. It applies to clients whose name or identity matches the pattern (* matches any bytes, ? one
 * byte), in the namespace of options.vnet, or without that in all. A session number blocks only that worker: HLK_WRONG_STATE if the broker
 * cannot tell it from another. Their registrations are removed at once, and new ones are refused with HLK_BLOCKED. They may finish the
 * tasks they have, and may still submit, publish and call. A block replaces one with the same pattern, namespace and worker. */
struct hlk_block_options {
	const char *pattern, *reason; /* reason: sent to the clients; at most 200 bytes */
	uint64_t for_ms;              /* 0: until hlk_worker_unblock */
	bool now;                     /* requeue their tasks at once, and end their sessions */
};
HLK_FIT int hlk_worker_block(struct hlk *c, const struct hlk_block_options *options);
/* `pattern` is the id of a block, the number of a blocked session, or a pattern exactly as it is listed. A pattern removes all blocks that
 * have it, or with options.vnet those of that namespace. */
HLK_API int hlk_worker_unblock(struct hlk *c, const char *pattern);
struct hlk_block_row {
	const char *pattern, *reason; uint64_t since_ms, until_ms; /* since 1970; until_ms 0: no end */
	const char *id, *vnet;                 /* vnet "": every namespace */
	const char *host; uint64_t pid;        /* "": any host; 0: any process */
	uint64_t one_worker;                   /* 1: the pattern is one worker's exact name, or without a host its identity */
};
typedef void hlk_block_fn(const struct hlk_block_row *row, void *ctx);
HLK_API int hlk_worker_blocked(struct hlk *c, hlk_block_fn *each, void *ctx);
HLK_API int hlk_stats(struct hlk *c, hlk_stat_fn *each, void *ctx);
HLK_API int hlk_checkpoint(struct hlk *c);

/* ---------------------------------------------------------------- groups */

/* A group is a set of member tasks, and a callback task that runs when all members have ended (see hlk_submit_options). Each member counts
 * once, with its first outcome. The broker forgets a group ten minutes after its callback has ended, or when the callback's result expires
 * if that is later. Without a callback, it forgets the group one day after the last member has ended. A store that was
 * created with size = auto uses its key_window instead, from one hour to one day. */
struct hlk_group_row {
	const char *name;
	uint64_t members, size, open;          /* accepted so far; expected in all (0 = not known yet); not ended yet */
	uint64_t done, failed, cancelled, expired, lost, dead; /* how members ended */
	uint64_t callback, bad;                /* task ids, 0 = none yet. bad: the first member that did not succeed */
	uint64_t ended_ms;                     /* since 1970: when the callback ended or the group was cancelled; 0 = not yet */
	bool cancelled_whole;
};
typedef void hlk_group_fn(const struct hlk_group_row *row, void *ctx); /* the row is valid until the callback returns */
HLK_API int hlk_group_list(struct hlk *c, hlk_group_fn *each, void *ctx);
/* Returns HLK_NOT_FOUND if the group never existed or has been forgotten. */
HLK_API int hlk_group_show(struct hlk *c, const char *name, hlk_group_fn *each, void *ctx);
/* Lists the members that the broker still knows, by id, without payloads. limit 0 = 100. *cursor is as for hlk_task_list. A page may be
 * empty. */
HLK_API int hlk_group_members(struct hlk *c, const char *name, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each, void *ctx);
/* Cancels the callback and all members, and refuses new members. *count_out (may be NULL) is the number of members that had not ended. */
HLK_API int hlk_group_cancel(struct hlk *c, const char *name, uint64_t *count_out);

#ifdef __cplusplus
}
#endif

#endif
