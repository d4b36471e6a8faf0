/* broker/tasks/finished/finished.h: what the task machine gives to the history (broker/history), and how a search lists tasks in memory.
 *
 * A task is handed over once, when the task machine lets go of its payload. For most tasks that is when they finish. A dead letter, or a
 * task that you can still retry, is handed over when it is forgotten. So a row in the history is never out of date.
 *
 * The history is local to each node and decides nothing in apply. Only the list of erased tasks is durable state. */
#pragma once

#include "broker/tasks/tasks.h"

struct hot;
struct settlement;

/* What memory knows of a finished task. The fields mean what they do in struct task_info, which is many times as large. */
struct finished_info {
	uint64_t task, settled_ms, leased_ms, started_ms, parent, root, replaced_by;
	uint32_t acquired, failed, max_attempts, app_code, yields, result_size, attempt_count;
	uint16_t code;
	uint8_t state, priority;
	bool erased;
	struct span worker, reason;
	struct process_info process;
	struct attempt_info *attempts;
};

struct finished {
	struct finished_info info;  /* times are log times, until the history turns them into dates */
	struct span queue;          /* with its namespace */
	struct span resolved;       /* set by the history, as in struct history_row */
	uint64_t addr, result_addr; /* the records with its head and payload, and with its result or error; 0 = none */
	uint64_t until_ms;          /* the history keeps it until then, */
	uint64_t result_until_ms;   /* and the result of a success until then; 0 = not at all */
	struct span journal;        /* steps_places */
	uint32_t item;              /* its place in the record at `addr` */
	uint8_t compensation;       /* enum compensation */
	bool has_steps;             /* it has a journal, which is empty if its first step was cut off */
	bool keeps_payload;
	bool discarded;             /* it was replaced or purged, which is no failure of its own */
	bool scratch;               /* its queue's setting */
};

enum history_payload { HISTORY_PAYLOAD_FAILURES, HISTORY_PAYLOAD_ALL, HISTORY_PAYLOAD_NONE };
enum { ERASED_KEPT = 1 << 16, ERASE_FILTER_BYTES_MAX = 32 << 10 };
#define ERASED_UP_TO ((uint64_t)1 << 63) /* added to an id: the erasure has a filter, and may concern any task up to this one */
#define ERASED_IF_OWN ((uint64_t)1 << 62) /* added to an id: the leader did not know the task, which may belong to another namespace */
#define ERASED_ID(task) ((task) & ~(ERASED_UP_TO | ERASED_IF_OWN))

struct erased {
	uint64_t task;  /* with one of the two flags, it concerns only rows of the namespace */
	uint64_t vnet;  /* archive_vnet_hash */
	uint64_t count; /* of all erasures up to and including this one */
};

struct archive_hooks {
	void *ctx;
	void (*finished)(void *ctx, struct finished *f); /* NULL: there is no history */
	void (*erased)(void *ctx, struct erased e, struct span filter);
	void (*compacted)(void *ctx); /* `hillock compact` runs: rows that have expired must leave the disk */
	/* The queue now keeps its successes, or its other tasks, for longer than `old_span_ms`. */
	void (*raised)(void *ctx, struct span queue, bool success, uint64_t old_span_ms);
	/* The same log entry has ended another task, which differs from the last one only in these. False: call `finished` instead. */
	bool (*alike)(void *ctx, uint64_t task, uint64_t addr, uint32_t item);
};

/* Everything that the description of a plain success depends on, except its id and its place. It has no padding. */
struct success_facts {
	uint64_t record, leased_ms, started_ms, retention_ms;
	const uint8_t *host;
	uint32_t host_size, pid, queue, priority, acquired, failed, max_attempts, code, app_code, result_size;
};

struct archive {
	struct archive_hooks hooks;
	uint64_t success_ms, failure_ms; /* for queues without a setting of their own */
	bool muted;                      /* tasks that end now are left out, because they live on under another id */
	struct { struct success_facts facts; uint64_t task, addr; uint32_t item; } last; /* handed over; task 0 = no plain success */
	uint64_t erased_count;           /* durable: erasures so far */
	struct buf erased;               /* durable: the last ERASED_KEPT, as id and namespace; erasure n is at n % ERASED_KEPT */
	struct buf erased_older;         /* durable: per namespace, one struct erased that covers all its older ones; ascending by count */
};

void archive_attach(struct tasks *t, struct archive_hooks hooks);
void archive_set_defaults(struct tasks *t, uint64_t success_ms, uint64_t failure_ms);
/* For how long the history has the queue's tasks (0: of a queue without settings) that ended in this state; 0 = it does not keep them. */
uint64_t archive_span_ms(const struct tasks *t, uint32_t queue, enum task_state state);
/* True for open tasks, dead letters, and tasks that can be retried. They are not in the history yet. */
bool tasks_has_payload(struct tasks *t, uint64_t task);

/* ---- inside apply ---- */

/* Does the history want a success of this class? `h` may be NULL. */
bool archive_wants_success(const struct tasks *t, uint32_t class, const struct hot *h);
void archive_finished(struct tasks *t, uint64_t task, const struct hot *h, uint32_t class, const struct settlement *s);
/* The payload of this final task is about to be dropped, if it still has one. */
void archive_forgotten(struct tasks *t, const struct hot *h);
/* Removes the task's data from the history of every node. With a filter (struct row_filter), that selects the rows instead, and
 * `task` is only for a node that misses the record. */
void archive_erase(struct tasks *t, uint64_t task, uint64_t vnet, struct span filter);
struct archive_spans { uint64_t success_ms, failure_ms; };
struct archive_spans archive_spans_of(const struct tasks *t, uint32_t queue);
/* The settings of a queue that has had finished tasks have changed. */
void archive_settings_changed(struct tasks *t, uint32_t queue, struct archive_spans before);
uint64_t archive_vnet_hash(struct span vnet); /* 56 bits */

/* ---- erasures, for a history that has missed some ---- */

uint64_t archive_erased_count(const struct tasks *t);
bool archive_lists_erasure(const struct tasks *t, uint64_t task, uint64_t vnet); /* among the last ERASED_KEPT */
/* What to erase next after the first `done` erasures, which must be fewer than all. */
struct erased archive_erased_after(const struct tasks *t, uint64_t done);
void archive_put(const struct tasks *t, struct buf *out);
enum err archive_get(struct tasks *t, struct span section, char text[256]) MUST_CHECK;

/* ---- listing.c ---- */

struct task_listing {
	uint32_t queue;         /* 0 = all */
	enum task_state state;  /* TASK_UNKNOWN = any */
	bool descending;
	/* The caller filters by the task head. That leaves out finished tasks whose record is gone, and those from the id `archived_from` on
	 * that the history has. */
	bool by_head;
	/* Only finished tasks that still have a result or yields but no record. The history may have a row of them. Needs `descending`. */
	bool unmatchable;
	bool skips_scratch;     /* leave out the tasks of scratch queues of which only the outcome is remembered */
	uint64_t archived_from;
	uint64_t cursor;        /* the first id to look at; 0 = from the start */
	uint32_t limit;
};
/* Like tasks_list, in either direction. Returns how many ids it has put in `out`. *next is the next cursor, or 0. Bounded work. */
uint32_t tasks_listing(struct tasks *t, const struct task_listing *l, uint64_t *out, uint64_t *next);
