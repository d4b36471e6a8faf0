/* broker/tasks/tasks_impl.h: the inside of the task machine, shared by its files and by nobody else.
 *
 * Which state is where:
 *   tasks_segment.c  a task exists: its number, record, queue, priority (waiting tasks have nothing else)
 *   task_object.c            what only some tasks have: leases, failures, delays, deadlines, dead letters, results
 *   results/         the kept results of plain successes, which need no object
 *   lane.c, queue.c  which waiting task is next, per queue, priority and lane class (volatile)
 *   lane_class.c     what tasks of a lane have in common: queue, requirements, principal
 *   fair.c, shares.c whose turn it is among principals (volatile), and by which weights
 *   order.c          whose turn it is among tasks of one ordering key (volatile)
 *   producer.c, dedup/  what was submitted before
 *   owner.c          how many tasks and bytes those have whom a limit counts
 *   pins.c           which segments of the log hold something that is needed
 *   age.c            since when tasks are ready (volatile)
 *   secret.c         the key of the hashes that are on disk
 * Fields marked (v) are volatile: derived by tasks_begin, never in a checkpoint, never read by the durable half of apply.
 *
 * The words used here: a task is *open* until it has a terminal state; its *place* is the volatile list it is in. */
#pragma once

#include "wire/base/name.h"
#include "wire/base/chain.h"
#include "wire/base/map64.h"
#include "fair.h"
#include "finished/finished.h"
#include "broker/state/hash.h"
#include "broker/state/portion.h"
#include "broker/state/vnet.h"
#include "loss.h"
#include "owner.h"
#include "segment/segment.h"
#include "segment/sparse.h"
#include "tasks.h"
#include "broker/records/tasks_record.h"

enum {
	LANE_CLASSES_MAX = 16384,
	QUEUES_EVER_MAX = 65535,               /* a queue id has 16 bits in a class */
	PRODUCER_RUNS_MAX = 1024,
	TICK_ITEMS_MAX = 1024,
	FORGET_MAX = 1024, PACE_FROM = 4 * FORGET_MAX, /* results that one entry lets go; so many are kept when that begins to matter */
	EDGES_MAX = 4 << 20, WAITS_MAX = 4 << 20, /* tasks that come after others: what is waited for, and who waits */
	DEPENDENTS_MAX = 16384,                /* that come after one task: all of them hear of its end at once */
	GROUPS_MAX = 65536,                    /* unless the log has another groups_max */
	MEMBER_RANGES_MAX = 8 << 20,
	GROUP_IDLE_MS = 24 * 3600 * 1000,      /* a group without callback is forgotten at most so long after its last member ended */
};
#define RETENTION_DEFAULT_MS 600000u /* of results somebody wants, and of what can be retried */
#define RETENTION_LOST_MS (7 * 24 * 3600000ull) /* of what only an operator can have run again: he may come after a weekend */
#define NEVER UINT64_MAX

/* A record does not say whether a retention is the default. So a task that chooses the same duration stores one millisecond more. */
static inline uint64_t retention_chosen(uint64_t ms) { return ms + (ms == RETENTION_DEFAULT_MS); }
static inline bool retention_may_be_default(uint64_t stored_ms) { return stored_ms == RETENTION_DEFAULT_MS; }

/* Marks a field that only the files of lease/ may write. tests/tidy/lease_owner.py compiles all other files with `const` here. */
#ifndef LEASE_OWNED
#define LEASE_OWNED
#endif

/* Clients choose durations up to 64 bits: one that nobody lives to see ends far off, never in the past and never at NEVER. */
static inline uint64_t ms_after(uint64_t now_ms, uint64_t more)
{
	return more > NEVER / 4 ? NEVER / 2 : now_ms + more;
}

static inline uint64_t ms_between(uint64_t from_ms, uint64_t to_ms) { return to_ms > from_ms ? to_ms - from_ms : 0; }

/* ---- hot objects ---- */

/* FRESH: a range names it, of its lane or of those that wait for their ordering key. REJOINED: in the list of its ordering key.
 * LIMBO: leased before the restart, never to be handed out again; its holder may come back. */
enum place { PLACE_NONE, PLACE_FRESH, PLACE_RETURNED, PLACE_HELD, PLACE_ORPHAN, PLACE_DEAD, PLACE_REJOINED, PLACE_LIMBO };

/* What a task needs that is handed out, worked on and done comes first, in one cache line; its times are in the last. */
struct hot {
	_Alignas(64) uint64_t task;
	struct holder *LEASE_OWNED holder; /* (v) */
	struct hot *prev, *next;        /* (v) */
	struct life *life;              /* what few tasks have: see life.h. NULL = none of it */
	uint32_t class;
	LEASE_OWNED uint32_t acquired;  /* (v) times handed out; the current attempt where leased */
	LEASE_OWNED uint32_t epoch;     /* (v) of its lease: with the attempt the fencing token */
	uint32_t heap_index;            /* (v) 1 + place in `timers` or on its shelf, 0 = in none */
	uint8_t state;                  /* (v) SCHEDULED, READY, LEASED, STARTED; as counted in its queue */
	uint8_t place;                  /* (v) */
	uint8_t final;                  /* TASK_UNKNOWN while open, else the terminal state */
	bool settling;                  /* (v) a record that settles it is under way */
	bool cancelling;                /* (v) to be cancelled, from the proposal of that on */
	bool cancel_noted : 1;          /* the same, whoever leads */
	bool has_journal : 1;           /* see steps/journal.h */
	bool has_steps : 1;             /* a worker has opened its journal, which may hold messages before that */
	bool suspended : 1;             /* its last attempt has ended with a suspension */
	bool begins_steps : 1;          /* (v) has_steps is proposed */
	bool compensates : 1;           /* (v) its journal has a cancellation, or that is proposed */
	bool is_last_retry : 1;         /* (v) see tasks_note_last_retry */
	bool packed : 1;                /* (v) this is only a copy of a packed result: see task_find */
	uint8_t place_in_slab;          /* (v) */
	LEASE_OWNED bool warned : 1;    /* (v) the holder knows that a deadline is near */
	bool fixed : 1;                 /* options are only here (the table was full) */
	bool superseded : 1;            /* a newer task of its key replaces it, once no worker has it: dedup/exclusive.h */
	LEASE_OWNED bool starts_first : 1; /* (v) its holder reports the start before it runs: start.h */
	LEASE_OWNED bool awaits_start : 1; /* (v) it does not run before its Start is answered */
	LEASE_OWNED bool unsure : 1;    /* (v) a possible run has used an attempt without a failure; a lease note restores it */
	bool borrows : 1, has_lent : 1; /* (v) in this attempt: flow/parents.c */
	/* durable */
	uint64_t ready_ms, expires_ms;  /* 0 = at once, never */
	uint64_t retention_ms, settled_ms;
	uint64_t result_addr;
	uint32_t result_size, app_code;
	uint32_t failed, attempts;      /* attempts: highest attempt number in an applied record */
	uint32_t max_attempts;          /* 0 = the queue's */
	uint16_t code;
	bool blocked;                   /* it waits for other tasks: see after.h */
	uint8_t counted;                /* enum counted: has its group counted an end of it? */
	uint64_t owner;                 /* once final: who is charged for its result; 0 = nobody */
	/* (v) */
	LEASE_OWNED uint64_t execution_ms, overrun_ms;
	union {
		LEASE_OWNED uint64_t cancel_ms;
		uint64_t spared_blob;   /* durable, while it is an input: the number of its result's blob, 0 = none. See inputs.c */
	};
	LEASE_OWNED uint64_t leased_ms; /* of the attempt that runs, or that ended it; 0 = none, or not known */
	LEASE_OWNED uint32_t started_after; /* 1 + ms from then to its start; 0 = it has not begun */
	LEASE_OWNED uint32_t seen_ms;   /* since when notes.c has seen it begun, in this attempt; 0 = it has not */
	union {
		struct shelf *shelf;    /* while it is kept: see retained.c */
		uint64_t since_ms;      /* while it is open: when it became ready; 0 = its number tells (age.c) */
	};
	uint32_t lease_mark;            /* while it is leased: see flow/hooks.h. 0 for a plain task in a queue without flow control */
	uint8_t returned_to;            /* enum returned_to, while it is in a returned list */
	bool lost_worker : 1;           /* durable: an attempt has failed because its worker was lost: start.h */
	bool unattended;                /* (v) a lease whose worker is not connected: flow/leases.c */
};
_Static_assert(offsetof(struct hot, ready_ms) == 64 && sizeof(struct hot) == 192, "the first cache line is what it says");

static inline void hot_clear(struct hot *h)
{
	for (size_t at = 0; at < sizeof *h; at += 64) /* all at once, gcc would take a string instruction, which is slow to start */
		memset((char *)h + at, 0, 64);
}

/* When the task expires; 0 = never. Its first start ends that: a record then leaves a failure or a code (release_code in start.h). */
static inline uint64_t task_expiry(const struct hot *h) { return h->failed > 0 || h->code != ERR_OK ? 0 : h->expires_ms; }

/* EARLIER: so it stood in a checkpoint that did not tell the others apart. RECALLED: called back after its whole group was cancelled. */
enum counted { COUNTED_NOT, COUNTED_EARLIER, COUNTED, COUNTED_RECALLED };

/* How a task got its place in a returned list. See returns.c. */
enum returned_to { RETURNED_TO_BACK, RETURNED_TO_FRONT, RETURNED_TO_SORTED };

struct hot_list {
	struct hot *first, *last;
};

/* Objects by number. Neighbours share a page, which is a cache line: they come and go together. */
struct hot_page;
struct hots {
	struct map64 pages;    /* number / HOT_PAGE + 1 -> struct hot_page */
	struct hot_page_slab *slabs, *room; /* all; those with free pages */
	uint32_t empty;        /* slabs without a page in use */
	uint32_t count;        /* of objects */
};

struct heap {
	struct heap_item { uint64_t due; struct hot *hot; } *items;
	uint32_t count, cap;
};

struct retention {
	struct map64 shelves; /* by vnet */
	struct shelf_rank *soonest, *fullest; /* heaps of all shelves */
	uint32_t rank_cap;
	uint32_t count;       /* of tasks */
};

struct hot_slab; /* task_object.c */

/* ---- queues and lanes ---- */

struct fifo_chunk;
struct fifo { /* ranges of numbers */
	struct fifo_chunk *first, *last;
};

struct lane {
	struct fifo fresh;
	struct hot_list returned;        /* served before fresh ones */
	struct lane *passed;             /* a chain of side lanes, one per `bin`, for tasks that a peek_filter has passed over */
	uint64_t bin;
	uint64_t count;                  /* of its tasks, with those of its side lanes */
	bool keyed;                      /* it is part of a struct key_lane */
};

/* The lanes of one lane class in its queue. Slot 0 is that of plain tasks. */
struct lane_slot {
	uint32_t class, next_free;
	uint64_t running; /* leased tasks; not counted for slot 0 */
	struct lane *lanes[LIMIT_PRIORITY + 1];
};

struct lane_class {
	uint64_t whose; /* (v) the vnet that it counts for, while tasks name it */
	uint8_t *bytes;                 /* requirements as text, then the principal */
	uint8_t *packed;                /* (v) the requirements, compiled */
	uint64_t hash;                  /* its name in segments */
	uint64_t refs;                  /* tasks in memory; (v) after a restart counted again from the live bits */
	uint32_t queue;                 /* 0 = free */
	uint16_t text_size, packed_size;
	uint8_t principal_size;
	uint32_t slot;                  /* (v) in its queue */
	uint32_t idle_prev, idle_next;  /* (v) of those that no task names now */
};

/* Tasks of one ordering key of a queue that are not settled; gone with the last of them. */
struct order {
	uint64_t current;               /* the only one that is in a lane, or held, or scheduled */
	struct fifo waiting;
	struct hot_list rejoined;       /* waiting, too, by number: delayed ones, and the dead that were called back */
};

enum { AGE_MARKS = 2048 };
struct age_mark { uint64_t task, ms; };
struct ages {
	struct age_mark restored;        /* tasks below this one are of the checkpoint, and came by then */
	uint32_t dating, count;          /* dating: so many queues were looked at by tasks_date */
	struct age_mark marks[AGE_MARKS]; /* ascending: tasks from this one on came then, or later */
};

struct queue {
	uint8_t name[LIMIT_NAME_BYTES];
	uint8_t name_size;              /* 0 = removed, or never there */
	uint8_t former_size;
	bool was_scratch;               /* the setting of that removed queue, whose finished tasks outlive it */
	uint8_t *former;                /* the name of the queue that was removed from here, until there is another */
	bool paused;
	bool closed;                    /* see limits/closed.h */
	uint32_t closes_proposed;       /* (v) */
	uint8_t freeze;                 /* (v) enum freeze: edit/freeze.h */
	bool casual;                    /* made on first use, and nobody has said anything about it since */
	bool proposed_create, leaving;  /* (v) */
	bool guessed;                   /* (v) its name is: the record that made it was lost */
	bool known;                     /* a record has made it; else the id was only proposed */
	struct queue_settings settings;
	struct shares shares;           /* weights of principals, where it is fair */
	uint64_t mixed_from;            /* see tasks_mixed_from */
	uint64_t alive;                 /* open tasks and dead letters */
	uint64_t submitted, done, failed, expired, cancelled, dead_total;
	uint64_t blocked;               /* how many wait for other tasks */
	uint64_t kept;                  /* final ones that are not dead letters and still have an object, or are packed */
	/* (v) */
	uint64_t ready, leased, scheduled, dead, proposed;
	uint64_t detached;              /* of the leased ones: see detached.h */
	uint64_t failures;              /* attempts that were added to the history of a task */
	struct { uint64_t done, failures, unreached, unreached_ms; uint32_t failing; bool has_versions; } steps; /* see steps/ */
	struct queue_waits waits;
	struct { uint64_t last_ms; uint32_t gap_ms, gaps, slot; } pace; /* of its deliveries: see flow/demand.c */
	struct queue_outcomes outcomes; /* up to its last failure */
	struct age_mark dated;          /* the task of the checkpoint whose record was read last */
	struct lane_slot *slots;
	uint32_t *slots_account;        /* of each slot: whose it is (fair.h) */
	struct fair *fair;              /* NULL: no task has a principal */
	struct flow_queue *flow;        /* flow/state.h; NULL: it uses no flow control */
	uint32_t slot_count, slot_cap, slot_words, slot_free; /* slot_free: the first that is used again, 0 = none */
	uint32_t lane_mask;             /* bit: lanes of that priority may hold something */
	uint64_t *filled;               /* bit [priority][slot]: that lane may */
	uint32_t turn[LIMIT_PRIORITY + 1]; /* the slot whose turn it is among lanes of a priority */
	struct hot_list dead_letters;   /* oldest first */
	uint32_t awaited;               /* its workers that are not back since the takeover: lease/withhold.c */
	uint64_t awaited_leases;        /* how many tasks those can hold */
	uint32_t unclaimed[LIMIT_PRIORITY + 1]; /* of each priority: the tasks that were in its lanes at the takeover, less the claimed ones */
	struct fifo overdue;            /* withheld tasks whose timers have come due */
};

/* ---- producers, keys, the recent ---- */

struct producer_run { uint64_t first_seq, first_task; uint32_t count, pad; };
struct producer {
	uint64_t id, resolved_below, last_ms;
	uint64_t whose;                 /* 0 = nobody's in particular */
	struct producer_run *runs;      /* ascending, disjoint, none below resolved_below */
	struct producer_run only;       /* where they are as long as it is one */
	uint32_t run_count, run_cap;
	struct producer *older, *newer; /* by last use */
};

/* The last settlement of a task, by number modulo the table: dense numbers make it a window over the newest. */
struct recent {
	uint64_t task, settled_ms;
	uint32_t attempt, epoch, holder, app_code;
	uint16_t code, queue;
	uint8_t state, verb, failed, priority : 6, wiped : 2; /* wiped: enum wipe (edit/edit_apply.h) */
};
_Static_assert(sizeof(struct recent) == 40, "in the checkpoint as it is");

struct holder {
	struct tasks *tasks;
	void *ctx;
	uint32_t number;
	LEASE_OWNED uint32_t leases;
	uint64_t key, old_key;          /* say which session it is, after a restart, too; old_key: in records of version 1 */
	bool keeps;                     /* its client comes back with what it holds */
	bool detached;                  /* it has one lease and no session: see detached.h */
	uint32_t principal;             /* of a detached one: see tasks_principal_tag */
	bool has_reported;              /* until then, no library defers a start */
	uint8_t heard;                  /* enum holder_heard */
	uint64_t asked_ms;              /* when the latest PING that it has answered was sent */
	uint64_t away_ms;               /* when it was last heard on a connection that has ended */
	uint64_t first_loss;            /* see tasks_losses_are_pending; 0 = none */
	struct holder *before, *behind; /* of those: see struct leases */
	char *name, *lost;              /* lost: why, should it end. NULL = nothing is said */
	struct process_info process;    /* where its client runs. The host is borrowed from the session, or is own_host */
	char *own_host;                 /* of a detached one, which outlives the session */
	LEASE_OWNED struct hot_list held;
};

static inline const char *said(const char *text) { return text ? text : ""; }

/* The settings by which apply judges (rules.c); as on disk. */
struct rules { uint64_t keys_max, key_window_ms, producers_max, producer_idle_ms, recent_max, retained_max, groups_max, group_idle; };
struct leases {                         /* lease.h */
	struct lease *all;              /* that the log knows */
	uint32_t count;
	struct roster *roster;          /* lease/roster.h; NULL until it is used */
	/* (v) */
	struct holder *first, *last;    /* who keeps its work; the next one to be looked at comes first */
	uint32_t holders;
	uint64_t due_ms, limbo_ms;      /* when there is something to do; until when limbo lasts */
	struct buf limbo, over;         /* who waits for which session; notes of ends that the log does not know yet */
	bool limbo_ends;
	bool hands_over;                /* another node is about to lead: every lease is noted, however short */
};

struct salvage {                        /* loss.c: a start that accepts loss */
	struct losses cost;
	uint64_t doubt_first, doubt_count; /* numbers that may have been those of other tasks */
	uint64_t skipped;               /* numbers that damaged records have taken since the last intact one */
	uint32_t unindexed;             /* the segment whose index is being made, once that has met a gap */
	bool gap, holes;                /* records were not applied; indexes may lack tasks that live */
};

struct beginning {                      /* begin.c */
	uint64_t prepared, next;        /* tasks below these numbers were seen by tasks_prepare, and by tasks_begin_step */
	struct map64 marks;             /* of prepared tasks, a word for each 32 numbers */
	struct map64_slot last_marks;   /* the word that was read last */
	uint64_t fresh_ms;              /* the latest end of a delay among the tasks that are marked as fresh */
	struct heap dead;               /* dead letters that are not in their lists yet */
	bool prepares, done;            /* tasks_prepare was called; tasks_begin was */
};

struct topics;
struct taken;
struct event_view;
struct blob;
struct tasks {
	struct tasks_config config;
	struct topics *topics;    /* topics.h */
	struct taken *taken;      /* topics_taken.c; NULL: no event was ever kept */
	struct flow *flow;        /* flow/state.h; NULL: nothing has needed it */
	struct blobs *blobs;      /* blob_index.h */
	struct secret { struct hash_key key; bool set; } secret; /* durable, once set the same for ever */
	struct secret secret_next; /* (v) the same from its proposal on: what hashes are made with */
	bool begun;               /* (v) views are kept up */
	struct beginning begin;   /* (v) */
	uint64_t memory;          /* (v) */
	void (*grows)(void *ctx); /* (v) see tasks_on_growth */
	void *grows_ctx;
	uint64_t random;          /* (v) */
	uint64_t proposed_task;   /* (v) behind the numbers that records on their way take */
	struct salvage salvage;   /* (v) */
	/* durable */
	struct losses losses;
	struct id_skip harmless_skip; /* stored by broker/ownership/cells.h */
	struct rules rules;
	bool rules_said;           /* by the log; else they are those of the process */
	bool rules_proposed;       /* (v) a REC_SETTINGS is not applied yet */
	struct {                   /* (v) sums for limits/limits.c; only their differences mean something */
		uint64_t keys, key_ms, results, result_ms, callbacks, callback_ms, expired_producers;
	} totals;
	uint64_t next_task, time_ms;
	uint64_t submitted_total, done_total, failed_total, duplicates_total, expired_total;
	struct task_segment **segments; /* ascending */
	uint32_t segment_count, segment_cap;
	uint32_t segment_hint;     /* (v) where the last search ended */
	struct options *options;   /* id 0 is {0, 0} */
	uint32_t options_count, options_last;
	struct lane_class *lane_classes; /* by id; 0 is the plain one of every queue */
	uint32_t lane_class_count, lane_class_cap, lane_class_free; /* (v) free: none below this is free */
	uint32_t lane_class_last;  /* (v) a hint: the one that was interned last, whose number may be free or reused by now */
	uint32_t lane_class_live;  /* so many are named by tasks; their texts: */
	uint64_t lane_class_bytes;
	uint32_t lane_idle_first, lane_idle_last, lane_idle_count; /* (v) kept for the next tasks of their kind, oldest first */
	struct map64 lane_class_names; /* (v) hash -> id */
	struct map64 orders;       /* (v) hash -> struct order */
	struct map64 moved;        /* task -> address of its REC_MOVE or REC_KEEP record */
	struct pinned *pinned;     /* ascending by segment */
	uint32_t pinned_count, pinned_cap;
	struct result_place kept_last; /* (v) where keep.c found the last result, so that it need not search a large record from its start */
	bool paced;                /* what time takes away goes in pieces */
	bool pacing;               /* (v) that was proposed */
	struct map64 indexed;      /* (v) segment + 1: has an index file, but its tasks are still to be replayed */
	struct hots hots;
	struct hot_slab *slabs;
	struct hot_slab *slab_room; /* with free objects */
	uint32_t slab_count, slabs_empty;
	uint64_t yields_kept;      /* of all tasks */
	uint64_t notes_kept;       /* failed attempts that are remembered, of all tasks */
	struct { uint64_t log_bytes; size_t stored_at, stored_bytes; struct buf scratch; } details; /* finished/details.c */
	struct leases leases;
	struct map64 children;     /* parent -> the newest struct life of its children */
	struct {                   /* edit/subject.c */
		struct map64 holders; /* subject -> the newest struct life that has it */
		struct map64 erasing; /* (v) tasks whose REC_ERASE is not applied yet */
		struct buf proposed;  /* (v) */
	} subjects;
	struct {                   /* steps/journal.h */
		struct map64 journals; /* task -> struct journal */
		struct map64 by_key;   /* steps_key -> task */
		struct map64 started;  /* task -> the name of a step; see steps/started.c */
		struct map64 unreached; /* (v) task -> the name of a step; see steps/watch.c */
		struct map64 passes;    /* (v) task -> struct pass; see steps/deliveries.c */
		struct map64 waits;     /* (v) task -> struct wait_reading; see steps/waits.c */
		struct buf scratch;    /* (v) */
		uint32_t need_steps_2; /* so many journals do */
	} steps;
	struct retention retained; /* final and not dead */
	struct { struct map64 pages; uint32_t count; } packed; /* those of them that have no object: see results/packed.h */
	struct retention inputs;   /* the same after their retention, while a later task needs them: see inputs.c */
	struct map64 readers;      /* task -> the tasks that came after it */
	uint64_t reader_links;     /* in all those lists */
	struct queue **queues;     /* id - 1 */
	uint32_t queue_count, queue_cap; /* count: slots used, also by proposed ones */
	struct map64 queue_names;  /* (v) hash of name -> id, proposed ones included */
	uint32_t queue_hint;       /* (v) the queue that the last submission named; it may have another name by now */
	struct map64 queue_formers; /* (v) the same of removed ones */
	bool ids_mixed;            /* (v) the checkpoint is of a version that gave ids again while tasks named them */
	struct map64 producers, producer_portions;
	struct map64 queue_portions, group_portions, lane_portions, lane_byte_portions; /* (v) by vnet */
	struct map64 edge_portions, range_portions, yield_portions;
	uint64_t edges_proposed; /* (v) at most so many are in records under way */
	uint32_t queues_leaving;        /* (v) removals of idle queues that are not applied yet */
	bool guarded;                   /* (v) there are principals */
	struct producer *producer_oldest, *producer_newest;
	struct keys *keys;         /* dedup/keys.h */
	struct dedup *dedup;       /* dedup/exclusive.h; NULL until it is used */
	struct recent *recent;
	uint32_t recent_mask;
	/* after.h */
	struct map64 waits, before; /* task -> struct wait; task -> the edges to it */
	struct edge *edges;        /* number 0 is none */
	uint32_t edge_cap, edge_count, edge_free;
	struct map64 groups, group_names, callbacks; /* number -> struct group; hash of name, callback -> number */
	uint64_t group_numbers, next_group_ms;
	struct chain group_order, groups_cancelling; /* (v) all by number; those whose members are being cancelled */
	struct buf group_expiry;                     /* (v) struct group *: a heap */
	struct member_range *ranges;
	uint32_t range_count, range_cap, range_gone; /* gone: of forgotten groups */
	/* (v) */
	uint32_t purges_in_flight;
	struct buf found;          /* of one arrival */
	struct heap timers;
	LEASE_OWNED struct hot_list orphans; /* started, holder lost, record still to be proposed */
	uint64_t retry_ms;         /* the log had no room: not before this */
	uint64_t applies, tick_applies; /* records applied; and so many before the next tick */
	struct owners owners;
	struct { struct queue_lots *of_queue; uint32_t queue_cap; uint64_t tasks; } lots; /* limits/queue_bytes.h; by queue id - 1 */
	uint32_t holder_numbers, holders;
	uint64_t stale_total, cancelled_total, dead_total;
	struct { uint32_t queue, count, slot, priority; bool returned, borrows, out_of_turn; uint64_t first; struct lane *lane; } peeked;
	struct { uint8_t (*of)(void *ctx, struct span vnet); void *ctx; } freezer; /* edit/freeze.h */
	struct { bool (*hook)(void *ctx, const struct arrived *a); void *ctx; } on_arrival;
	struct reported_item *reported;
	uint32_t reported_cap;
	char group_room[LIMIT_NAME_BYTES + 1], after_group_room[LIMIT_NAME_BYTES + 1]; /* of one proposal */
	struct buf scratch_items, scratch_sources, scratch_yields, scratch_texts; /* of one proposal */
	struct compaction *compaction;
	struct sparse_pace sparse;
	struct task_segment *reindexed; /* being made from its records */
	struct task_times times;
	struct archive archive;
	struct ages ages;
};

/* `max`, or fewer if there is a memory budget: one for each `budget_each` bytes of it. Only for proposals, since nodes may differ. */
static inline uint64_t within_budget(const struct tasks *t, uint64_t max, uint64_t budget_each)
{
	return t->config.memory_budget ? MIN_OF(max, t->config.memory_budget / budget_each) : max;
}

/* age.c */
void age_mark(struct tasks *t); /* time has gone on */
uint64_t age_since(const struct tasks *t, const struct queue *q, uint64_t task);
/* An attempt with leased_ms has begun. */
static inline void age_started(struct tasks *t, const struct hot *h, uint64_t at_ms)
{
	struct queue_waits *waits = &t->queues[class_queue(h->class) - 1]->waits;
	uint64_t wait_ms = ms_between(h->since_ms, at_ms);
	waits->started++;
	waits->wait_ms += wait_ms;
	histogram_add(&t->times.wait, &histogram_long_ms, wait_ms);
}

/* begin.c */
void beginning_free(struct tasks *t);
/* Of open tasks, before the first tasks_begin_step. */
void task_prepare(struct tasks *t, struct hot *h, uint64_t now_ms);
void task_unprepare(struct tasks *t, struct hot *h);

/* task_object.c */
void *mem_resize(struct tasks *t, void *old, size_t old_size, size_t new_size);
struct hot *hot_find(const struct tasks *t, uint64_t task); /* misses most tasks that have succeeded: see task_find */
struct hot *hot_new(struct tasks *t, uint64_t task, uint32_t class); /* not there yet */
struct hot *hot_make(struct tasks *t, uint64_t task, uint32_t class); /* the caller sets the special bit */
struct hot *task_object(struct tasks *t, uint64_t task); /* of an open task, found or made; it keeps its place */
void hot_free(struct tasks *t, struct hot *h); /* in no list, heap or place; task_drop_payload follows */
/* All objects and their numbers, in no order: from *at = 0 on, NULL = there are no more. None may come or go meanwhile. */
struct hot *hots_next(const struct tasks *t, uint64_t *at, uint64_t *task);
uint32_t hot_slot(struct tasks *t, const struct hot *h);  /* of its lane in its queue */
uint64_t hot_order(struct tasks *t, const struct hot *h); /* hash of its ordering key, 0 = none */
bool hot_is_plain(const struct hot *h);                              /* nothing durable: a bare number says the same */
bool hot_is_kept(const struct hot *h);                               /* final, and no dead letter */
void hot_push_back(struct hot_list *list, struct hot *h);
void hot_push_front(struct hot_list *list, struct hot *h);
void hot_insert_after(struct hot_list *list, struct hot *before, struct hot *h); /* NULL = in front */
void hot_unlink(struct hot_list *list, struct hot *h);
void hots_free(struct tasks *t);
bool hots_pack(struct tasks *t); /* frees slabs by moving objects; true: there is more to do */
void heap_set(struct tasks *t, struct heap *heap, struct hot *h, uint64_t due); /* NEVER removes */
void heap_free(struct tasks *t, struct heap *heap);
void heap_shrink(struct tasks *t, struct heap *heap);
struct map64_slot *slots_sorted(const struct map64 *m); /* its entries by ascending key; the caller frees */
/* All hot objects that `keep` accepts, ascending by task; the caller frees. */
struct hot **hots_sorted(const struct tasks *t, bool (*keep)(const struct hot *h), uint32_t *count);

/* The number of the next task that is proposed. */
static inline uint64_t tasks_next_number(const struct tasks *t) { return MAX_OF(t->proposed_task, t->next_task); }

/* results/packed.c */
/* The object of a task, or `copy` if the task is packed, or NULL. A copy can be read and given to task_forget. Changes to it are lost. */
struct hot *task_find(const struct tasks *t, uint64_t task, struct hot *copy);
#define HOT_COPY(name) struct hot name __attribute__((uninitialized)) /* clearing it would cost more than the lookup */
bool task_has_details(const struct tasks *t, uint64_t task); /* would task_find find it? */

/* retained.c */
/* Adds a task that keeps no payload to t->retained, and frees its object. False: it cannot be packed, and nothing has changed. */
bool retained_add_packed(struct tasks *t, struct hot *h, uint64_t until_ms);
struct hot *task_unpack(struct tasks *t, uint64_t task); /* as hot_find, but a packed task gets its object back */
void retained_add(struct tasks *t, struct retention *r, struct hot *h, uint64_t until_ms); /* r: t->retained or t->inputs */
void retained_postpone(struct tasks *t, struct hot *h, uint64_t until_ms);
bool retained_is_input(const struct tasks *t, const struct hot *h);
void retained_remove(struct tasks *t, struct hot *h);
struct heap *retained_heap(const struct hot *h);
uint64_t retained_until(const struct hot *h);
const struct heap *retained_shelf(const struct tasks *t, uint32_t index); /* its objects; of both kinds, from 0; NULL = no more */
uint64_t retained_due(const struct tasks *t, const struct retention *r);     /* a task whose time is over, or 0 */
uint64_t retained_surplus(const struct tasks *t, const struct retention *r); /* one that goes early because there are too many, or 0 */
void retained_shrink(struct tasks *t, const struct retention *r);
void retained_free(struct tasks *t);

/* inputs.c */
bool inputs_can_run(struct tasks *t, uint64_t task);                /* open, dead, or to be retried by hand. Once false, always false */
void inputs_link(struct tasks *t, uint64_t input, uint64_t reader); /* does nothing unless `input` is kept or can run */
void inputs_unlink(struct tasks *t, uint64_t task);                 /* the task is about to be forgotten */
struct u64s inputs_readers(const struct tasks *t, uint64_t input);  /* with repeats; borrowed until the next apply */
void inputs_keep_or_forget(struct tasks *t, uint64_t task);         /* its time in t->retained is over */
void inputs_review(struct tasks *t);                                /* time has passed */
void inputs_put_links(const struct tasks *t, struct buf *out);      /* reader_links entries for the checkpoint's recent tasks */
bool inputs_get_link(struct tasks *t, const struct recent *link);   /* false: it is an ordinary entry */
void inputs_free(struct tasks *t);

/* topics_taken.c */
void taken_free(struct tasks *t);

/* loss.c */
static inline bool task_in_doubt(const struct tasks *t, uint64_t task) { return task - t->salvage.doubt_first < t->salvage.doubt_count; }
void loss_drop_unindexed(struct tasks *t); /* tasks that live, and of which no index knows the queue */

/* tasks_segment.c */
void segment_skip_to(struct tasks *t, struct task_segment *s, uint64_t number); /* those before it are no tasks: their class is 0 */
struct task_segment *segment_for_append(struct tasks *t, uint32_t id, uint64_t base);
void segment_append(struct tasks *t, struct task_segment *s, uint32_t count, uint64_t addr, uint32_t class);
uint32_t submit_class(struct tasks *t, const struct submit_view *v); /* of the tasks in a record (submit_queue.c) */
uint64_t submit_bytes(const struct submit_view *v); /* what its owner is charged for it */
void segment_append_extra(struct tasks *t, struct task_segment *s, uint32_t count, uint64_t lane, uint64_t order); /* the last ones */
const struct segment_extra *segment_extra(struct task_segment *s, uint32_t index); /* of a task with class_extra */
struct task_segment *segment_of(struct tasks *t, uint64_t task, uint32_t *index); /* NULL = freed or never there */
uint32_t segment_position(const struct tasks *t, uint64_t task); /* index in t->segments of the first that ends behind task */
/* The first index from `low` on whose record is not before this one of s->offsets; s->count if there is none. */
uint32_t segment_first_from(const struct task_segment *s, uint32_t low, uint32_t offset);
bool segment_is_live(const struct task_segment *s, uint32_t index);
uint32_t segment_count_live(const struct task_segment *s, uint32_t first, uint32_t count);
uint32_t segment_class(const struct task_segment *s, uint32_t index);
void segment_set_special(struct tasks *t, uint64_t task);
void task_drop_payload(struct tasks *t, uint64_t task); /* clears live and special bit; may free the segment */
/* Between hold and release a segment is not freed, whatever is dropped. */
bool segment_hold(struct task_segment *s);
void segment_release(struct tasks *t, struct task_segment *s, bool held);
void segment_drop_range(struct tasks *t, uint64_t first, uint32_t count);
/* Where the payload is. False: nowhere. */
bool task_locate(struct tasks *t, uint64_t task, uint64_t *addr, uint32_t *item);
/* Where it was submitted, settled or not, while its segment is remembered. The log may have let the record go. */
bool task_origin(struct tasks *t, uint64_t task, uint64_t *addr, uint32_t *item);
uint32_t options_intern(struct tasks *t, uint64_t retention_ms, uint32_t max_attempts);
void task_segments_free(struct tasks *t);
void segment_restore(struct tasks *t, struct task_segment *s); /* appends one that segment_get read */
void segment_put(struct buf *out, const struct task_segment *s, bool with_live);
struct task_segment *segment_get(struct tasks *t, struct reader *r);
bool segment_count_lanes(struct tasks *t, const struct task_segment *s); /* of one just restored */
void segment_set_moved(struct tasks *t, uint64_t task, uint64_t addr, uint64_t bytes);

/* keep.c: something that is needed of a segment that can go without it. */
struct keep_item {
	uint64_t task, from; /* from: address of its record */
	uint32_t first;      /* of a journal: the entry at which to go on */
	uint32_t overhead;   /* of a payload, set by keep_propose: the bytes of the new record besides the payload */
	uint8_t what;        /* enum keep_what */
	uint8_t tries;       /* how often the log had no room for it */
};

/* Appends the record that has it from now on; *bytes: of that. ERR_OK and 0 bytes: it is not needed there any more. ERR_AGAIN: it is being
 * read. ERR_RESOURCE_EXHAUSTED: no room now. Others: it cannot be read. */
enum err keep_propose(struct tasks *t, struct log *log, struct keep_item *i, size_t *bytes);

/* pins.c */
struct pinned {
	uint32_t id, count; /* so many things in this segment are needed */
	uint32_t ever;      /* (v) so many have been */
	uint32_t weighed;   /* (v) those of them that `bytes` includes: all but the dropped ones whose size was known */
	uint32_t copies;    /* (v) so many results have been copied to here */
	uint32_t seen;      /* (v) `count` when sparse.c last looked */
	uint32_t dense;     /* (v) so many were left when it was last found not to be worth moving; 0 = not looked at */
	uint64_t bytes;
	uint64_t new_bytes; /* (v) at least so many are results that have never been copied */
	struct burden burden;
};
enum { PIN_BYTES = 64 /* of a result or yield besides its payload */, PIN_GUESS = 1024 /* of one that is not known */ };
void pin_add(struct tasks *t, uint64_t addr, uint64_t bytes);
void pin_grow(struct tasks *t, uint64_t addr, uint64_t bytes); /* what is pinned there already is larger by so much */
void pin_drop(struct tasks *t, uint64_t addr);
/* These are for a final task that has a result_addr. `record_bytes` is the size of the copy. */
void pin_add_copied_result(struct tasks *t, const struct hot *h, uint64_t record_bytes);
void pin_add_new_result(struct tasks *t, const struct hot *h);
void pin_drop_result(struct tasks *t, const struct hot *h);
uint64_t pinned_bytes(const struct pinned *p); /* exact if only the results of successes were pinned */
struct pinned *pinned_find(const struct tasks *t, uint32_t id);
const struct pinned *pinned_from(const struct tasks *t, uint32_t id); /* the first from this segment on; NULL = none */
void pins_free(struct tasks *t);

/* queue.c */
struct queue *queue_at(const struct tasks *t, uint32_t id); /* NULL = none */
struct queue *queue_applied(const struct tasks *t, uint32_t id); /* the same for applies: what is only proposed is not there */
uint32_t queue_lookup(const struct tasks *t, struct span name); /* proposed ones too */
uint32_t queue_slot_new(struct tasks *t, uint32_t id, struct span name); /* id 0 = choose; 0 = none left */
void queue_names_set(struct tasks *t, uint32_t id, struct span name);
void queue_former_set(struct tasks *t, uint32_t id, struct span name);
bool queue_settings_ok(const struct queue_settings *s, char text[256]);
/* What comes before the slash in its name; empty: the vnet default. */
static inline struct span queue_vnet(const struct queue *q)
{
	const uint8_t *slash = (const uint8_t *)memchr(q->name, '/', q->name_size);
	return span_of(q->name, slash ? (size_t)(slash - q->name) : 0);
}
/* The vnet that its tasks count for, also when it has been removed. */
static inline uint64_t queue_portion(const struct queue *q)
{
	return portion_vnet(q->former_size ? vnet_of(span_of(q->former, q->former_size)) : queue_vnet(q));
}
void apply_queue(struct tasks *t, const struct log_record *record, bool live, struct applied *out);
bool queue_propose(struct tasks *t, struct log *log, struct span name, uint32_t id, enum rec_queue_op op,
		   const struct queue_settings *settings, enum applied_origin origin);
void queue_arrived(struct tasks *t, uint32_t id, uint64_t first, uint32_t count, struct span head); /* calls on_arrival */
bool queue_create(struct tasks *t, const struct queue_view *v); /* as their records do */
void queue_remove(struct tasks *t, uint32_t id);
void queues_free(struct tasks *t);

/* fifo.c: ranges of numbers, first in, first out */
void fifo_push(struct tasks *t, struct fifo *f, uint64_t first, uint32_t count);
bool fifo_front(struct tasks *t, struct fifo *f, uint64_t *first, uint32_t *count);
void fifo_consume(struct fifo *f, uint64_t count); /* off the front of the first range, which has so many */
void fifo_prepend(struct fifo *f, struct fifo front); /* takes over the chunks of `front` */
void fifo_free(struct tasks *t, struct fifo *f);

/* lane_class.c */
/* Class and hash are 0 where both parts are empty. LANE_CLASS_NONE: not there. */
enum { LANE_CLASS_NONE = UINT32_MAX };
uint64_t lane_class_hash(const struct tasks *t, uint32_t queue, struct span text, struct span principal);
uint32_t lane_class_by_hash(const struct tasks *t, uint64_t hash);
uint32_t lane_class_find(const struct tasks *t, uint32_t queue, struct span text, struct span principal);
/* Why a class cannot be made; ERR_OK. */
enum err lane_class_check(const struct tasks *t, uint32_t queue, struct span text, struct span principal, char out[256]);
/* Found or made; the caller adds references at once. LANE_CLASS_NONE: it cannot be. */
uint32_t lane_class_intern(struct tasks *t, uint32_t queue, struct span text, struct span principal);
struct span lane_class_principal(const struct tasks *t, uint32_t class); /* empty = nobody's */
void lane_class_ref(struct tasks *t, uint32_t class, uint64_t count);
void lane_class_unref(struct tasks *t, uint32_t class, uint64_t count);
static inline uint32_t lane_class_slot(const struct tasks *t, uint32_t class)
{
	return class ? t->lane_classes[class].slot : 0;
}
void lane_classes_put(const struct tasks *t, struct buf *out);
bool lane_classes_get(struct tasks *t, struct reader *r);
void lane_classes_free(struct tasks *t);

/* order.c: views (v) of tasks with an ordering key */
/* Fresh tasks, in order of their numbers: one may take its place in its lane at once. */
void order_arrive(struct tasks *t, uint64_t order, uint32_t class, uint32_t slot, uint64_t first, uint32_t count);
/* Is it this object's turn (always, without a key)? Otherwise it waits in the list of its key (place REJOINED). */
bool order_claim(struct tasks *t, struct hot *h);
void order_hold(struct tasks *t, struct hot *h); /* at the start, before all others: it may be in somebody's hands */
/* The task has left its place, and gets the turn of its key. The task that had the turn must be a waiting one. */
void order_seize(struct tasks *t, const struct hot *h, uint64_t now_ms);
void order_unlink(struct tasks *t, struct hot *h); /* out of that list */
void order_done(struct tasks *t, uint64_t order, uint64_t task); /* settled: the next one's turn */
uint64_t order_current(const struct tasks *t, uint64_t order);
void orders_free(struct tasks *t);

/* lane_slot.c, lane.c: views (v) */
uint32_t lane_slot_new(struct tasks *t, uint32_t queue, uint32_t class);
void lane_slot_free(struct tasks *t, struct queue *q, uint32_t slot);
void lane_slot_rest(struct tasks *t, struct queue *q, uint32_t slot); /* its last task is gone */
uint64_t *lane_row(const struct queue *q, uint32_t priority);
/* As fifo_front, behind the numbers that are not to be handed out any more. */
bool fresh_front(struct tasks *t, struct fifo *f, uint64_t *first, uint32_t *count);
void lane_push(struct tasks *t, struct queue *q, uint32_t slot, uint8_t priority, uint64_t first, uint32_t count);
void lane_return(struct tasks *t, struct queue *q, struct hot *h, bool front); /* into its lane's list of returned ones */
void lanes_sort_returns(struct tasks *t, const struct settle_view *record); /* after it is applied */
bool is_logged_return(const struct outcome *item); /* it gives a task back, without a failure or a delay */
struct lane *lane_side(struct tasks *t, struct lane *lane, uint64_t bin); /* found or made */
void lane_sides_tidy(struct tasks *t, struct lane *lane);                 /* frees the empty ones */
void lanes_forget(struct tasks *t, struct queue *q); /* all fresh ranges */
void lanes_free(struct tasks *t, struct queue *q);
void view_enter(struct tasks *t, struct hot *h, uint64_t now_ms, bool front); /* an open or dead task takes its place */
void view_leave(struct tasks *t, struct hot *h); /* and leaves it, counters included */
void view_take(struct tasks *t, struct hot *h);  /* out of its list only; still counted */
void view_unblock(struct tasks *t, struct hot *h); /* it waits for no other task any more */
void view_ripe(struct tasks *t, struct hot *h, uint64_t now_ms); /* its delay is over; in the list of its key it stays where it is */
void view_timer(struct tasks *t, struct hot *h);
void view_ready_hook(struct tasks *t, uint32_t queue, uint32_t slot); /* TASKS_ANY_SLOT: whatever there is */

/* secret.c: names that are on disk, made with what no client knows. */
uint64_t secret_hash(const struct tasks *t, struct span bytes, uint64_t domain, uint32_t queue);
void apply_secret(struct tasks *t, const struct log_record *record);

/* rules.c */
void rules_begin(struct tasks *t);
void apply_rules(struct tasks *t, const struct log_record *record);

/* producer.c */
struct producer *producer_find(const struct tasks *t, uint64_t id);
struct producer *producer_use(struct tasks *t, uint64_t id, uint64_t whose, uint64_t now_ms); /* found or new, newest */
void producer_make_room(struct tasks *t, uint64_t id); /* the old rule: the oldest goes, should this be a new one without room */
/* Why another one cannot come now: the least time until there may be room. 0: it can. */
uint64_t producers_wait(const struct tasks *t, uint64_t whose, uint64_t now_ms);
void producer_resolve(struct tasks *t, struct producer *p, uint64_t below);
/* How the sequence numbers from `seq` on look: returns how many (<= count) are alike; *known, and then the task of the first. */
uint32_t producer_stretch(const struct producer *p, uint64_t seq, uint32_t count, bool *known, uint64_t *task);
bool producer_add(struct tasks *t, struct producer *p, uint64_t seq, uint32_t count, uint64_t task, uint32_t runs_max);
void producer_same(struct tasks *t, struct producer *p, uint64_t seq, uint64_t task); /* it stands for a task that is there */
bool producer_propose_same(struct log *log, struct rec_producer same, uint64_t parent); /* false: no room */
void apply_producer(struct tasks *t, const struct log_record *record, struct applied *out);
void producers_expire(struct tasks *t);
void producers_free(struct tasks *t);
void producers_put(const struct tasks *t, struct buf *out);
bool producers_get(struct tasks *t, struct reader *r);
void producer_owners_put(const struct tasks *t, struct buf *out);
bool producer_owners_get(struct tasks *t, struct reader *r);

/* submit_queue.c */
bool submit_head_ok(const struct msg_submit *m, const struct task_head *head, char text[256]);
void submit_lane(const struct tasks *t, struct submit_view *v, const struct task_head *head, struct span principal);
bool submit_run_add(struct confirm_run *runs, uint32_t *run_count, struct confirm_run run);
uint32_t submit_queue(struct tasks *t, struct log *log, const struct task_head *head, const struct submit_check *check,
		      enum err *code, struct cause *cause, char text[256]);

/* submit/apply.c, tasks_settle.c, tasks_admin.c, tasks_compact.c: one apply each */
void apply_submit(struct tasks *t, const struct log_entry *entry, const struct log_record *record, bool live,
		  struct applied *out);
void apply_settle(struct tasks *t, const struct log_entry *entry, const struct log_record *record, bool live,
		  struct applied *out);
bool task_can_redrive(struct tasks *t, uint64_t task); /* it has ended without success, and still has its payload and queue */
enum retry_kind { RETRY_WAKE /* leaves the backoff of a step */, RETRY_PLAIN, RETRY_FORCED /* ends a cancellation */ };
enum err task_propose_retry(struct tasks *t, struct log *log, uint64_t task, enum retry_kind kind, uint32_t *records, char text[256]);
bool redrive_task(struct tasks *t, uint64_t task, uint64_t now_ms);
/* The same for a task that task_can_redrive accepts, but the caller must then call view_enter if the machine has begun. */
void task_reopen(struct tasks *t, struct hot *h, uint64_t now_ms);
void apply_dependents(struct tasks *t, const struct log_entry *entry, const struct log_record *record, struct applied *out);
void apply_redrive(struct tasks *t, const struct log_entry *entry, const struct log_record *record, struct applied *out);
void apply_purge(struct tasks *t, const struct log_entry *entry, const struct log_record *record, bool live,
		 struct applied *out);
void apply_move(struct tasks *t, const struct log_record *record); /* keep.c, as the next */
void apply_keep(struct tasks *t, const struct log_record *record, bool live);
void compaction_applied(struct tasks *t, uint64_t bytes); /* tasks_compact.c: a REC_KEEP of this process */
bool compaction_is_walking(const struct tasks *t); /* over the moved payloads or the objects */
void compaction_free(struct tasks *t);
void apply_group(struct tasks *t, const struct log_record *record, struct applied *out); /* group.c */
/* topics.c, topics_taken.c, topics_events.c */
void apply_topic(struct tasks *t, const struct log_record *record, struct applied *out);
void apply_retain(struct tasks *t, const struct log_record *record, struct applied *out);
void apply_taken(struct tasks *t, const struct log_record *record, struct applied *out);
void apply_event(struct tasks *t, const struct log_entry *entry, const struct log_record *record, bool live,
		 struct applied *out);
void topics_event_append(struct tasks *t, struct task_segment *s, const struct event_view *v, uint64_t addr);
void tasks_arrive(struct tasks *t, const struct log_entry *entry, uint32_t class, uint64_t expires_ms, uint64_t first,
		  uint32_t count); /* submit/apply.c */
/* Terminal state for an open task (h may be NULL). Keeps it where it is to be retained. */
struct settlement {
	uint64_t time_ms, result_addr; /* address of the record */
	struct outcome outcome;
	struct span text;              /* borrowed: what was said of it */
	struct settle_view *record;    /* has its worker and details; NULL = it comes from no REC_SETTLE */
	uint64_t replaced_by;          /* the task that takes its place; 0 = none */
	uint64_t keep_ms;              /* so long at least it can be retried by hand; 0 = it cannot */
	bool live, purged;
	uint8_t kind;                  /* what the text is */
	enum applied_origin origin;
};
void task_finish(struct tasks *t, uint64_t task, struct hot *h, uint32_t class, const struct settlement *s);
void task_signal_left(const struct tasks *t, const struct hot *h, enum signal_kind kind, uint16_t code, uint64_t left_ms);
void task_signal(const struct tasks *t, const struct hot *h, enum signal_kind kind, uint16_t code);
void reported_reserve(struct tasks *t, uint32_t count);
/* The blob that a payload or result of such tasks names; NULL = it is not there. */
struct blob *task_blob(const struct tasks *t, uint32_t class, struct span payload);
void task_forget(struct tasks *t, struct hot *h); /* a final one: result and payload are let go */
void forget_due(struct tasks *t, uint32_t max);   /* those whose retention is over */
bool task_open(struct tasks *t, uint64_t task, uint32_t *class, struct hot **h);
static inline void outcome_begin(struct outcome *item, const struct hot *h, enum outcome_kind kind, uint16_t code)
{
	*item = (struct outcome){ .task = h->task, .kind = (uint8_t)kind, .code = code };
	if (h->state != TASK_LEASED && h->state != TASK_STARTED)
		return;
	item->attempt = h->acquired;
	item->epoch = h->epoch;
	item->holder = h->holder ? h->holder->number : 0;
}
/* Appends a REC_SETTLE of these outcomes, with the text of each. worker: whose failures these are, "" = nobody's in
 * particular. False: the log has no room. */
bool settle_propose_texts(struct log *log, enum applied_origin origin, const struct outcome *outcomes, uint32_t count,
			  struct span texts, const char *worker);
/* tasks_peek for a queue that may deliver, whatever is withheld in it */
bool lanes_peek(struct tasks *t, uint32_t queue, const uint64_t *slots, uint32_t words, uint32_t most, struct peek_terms terms,
		struct ready_run *out);
void task_withhold(struct tasks *t, struct hot *h); /* it waits, and a record that settles it is under way */
/* tasks_propose_cancel, with who waits for the answer. */
enum err task_cancel(struct tasks *t, struct log *log, uint64_t task, struct span reason, uint64_t now_ms, enum applied_origin origin,
		     uint32_t *records, char text[256]) MUST_CHECK;

/* Is this entry of the table of recent outcomes in a list of the queue, or of all queues (0)? */
static inline bool recent_is_listed(const struct tasks *t, const struct recent *r, uint32_t queue, bool skips_scratch)
{
	return queue != 0 ? r->queue == queue : !(skips_scratch && tasks_queue_is_scratch(t, r->queue));
}

/* Submissions are refused from the proposal on, so that none lies behind the record that closes the queue. */
static inline bool queue_is_closing(const struct queue *q)
{
	return q->closed || q->closes_proposed > 0;
}

/* tasks_list, with the option `skips_scratch` of struct task_listing. */
uint32_t list_ascending(struct tasks *t, uint32_t queue, enum task_state state, bool skips_scratch, uint64_t cursor, uint32_t limit,
			uint64_t *out, uint64_t *next);

/* When a delay that is being proposed starts and ends; not for apply. The `now_ms` of a proposal is the time of the broker's turn, which
 * can be earlier than the request. A delay must not count from then. */
static inline uint64_t delay_start_ms(const struct tasks *t, uint64_t now_ms, uint64_t delay_ms)
{
	const struct tasks_hooks *hooks = &t->config.hooks;
	return delay_ms > 0 && hooks->lag_ms ? now_ms + hooks->lag_ms(hooks->ctx) : now_ms;
}

static inline uint64_t delay_end_ms(const struct tasks *t, uint64_t now_ms, uint64_t delay_ms)
{
	return ms_after(delay_start_ms(t, now_ms, delay_ms), delay_ms);
}
