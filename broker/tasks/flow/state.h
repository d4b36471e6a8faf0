/* broker/tasks/flow/state.h: the data structures of flow control. Private to this folder.
 *
 *   queue -> flow_queue -> flow_key -> key_lane (one for each lane in which the key has tasks)
 *                       -> flow_lane (one for each slot and priority) -> a heap of the key lanes that may start a task
 *
 * Tasks without a flow key stay in the queue's ordinary lanes. Only exceptions and levels are durable; the leader derives the rest.
 *
 * Invariants, which verify.c checks
 *  1. `running` of a key is the number of its leased tasks. It changes only where queue.leased does.
 *  2. A key lane is in a heap exactly while it has tasks and no limit of its key holds them. key_update restores that after every change.
 *  3. A key that time alone can unblock has a timer.
 *  4. A key is freed as soon as it has no tasks, no pause, and nothing that the log lacks. */
#pragma once

#include "fifo_room.h"
#include "flow.h"
#include "hooks.h"

/* ---- heap.c: a min-heap by (value, tie) ---- */

struct flow_heap {
	struct flow_heap_item {
		uint64_t value, tie;
		uint32_t *position; /* in the item's owner: 1 + its index, or 0 while it is in no heap. May be NULL */
	} *items;
	uint32_t count, cap;
};
static inline bool heap_item_before(const struct flow_heap_item *a, const struct flow_heap_item *b)
{
	return a->value != b->value ? a->value < b->value : a->tie < b->tie;
}
void flow_heap_set(struct tasks *t, struct flow_heap *heap, struct flow_heap_item item); /* adds the item or moves it */
void flow_heap_remove(struct tasks *t, struct flow_heap *heap, uint32_t position);       /* position 0: does nothing */
uint64_t flow_heap_second(const struct flow_heap *heap);                                 /* the second value, or NEVER */
void flow_heap_free(struct tasks *t, struct flow_heap *heap);

/* ---- bucket.c: a token bucket. One token is period_ms units, and `rate` units return each millisecond. ---- */

struct bucket_limit { uint32_t rate, period_ms, burst; }; /* all 0: no limit */
struct rate_bucket {
	uint64_t spent, at_ms; /* so many units were missing at that time */
	struct bucket_limit limit;
};
uint64_t bucket_full_ms(const struct rate_bucket *b);
uint64_t bucket_ready_ms(const struct rate_bucket *b, uint32_t cost);               /* when a task of this cost may start */
uint32_t bucket_affords(const struct rate_bucket *b, uint32_t cost, uint64_t now_ms); /* how many such tasks may start */
void bucket_spend(struct rate_bucket *b, uint64_t tokens, uint64_t now_ms);
bool bucket_set_limit(struct rate_bucket *b, struct bucket_limit limit, uint64_t now_ms); /* true: a level that matters has changed */

enum { NOTICE_MS = 10 * 60 * 1000 }; /* tasks that a limit or a pause holds for longer than this ask for no worker yet */

/* ---- usage.c: worker time or tokens, for `fair = key`. Whoever has the lowest value is served next. ---- */

struct usage {
	double used;          /* milliseconds of finished attempts, divided by the weight */
	uint64_t started_sum; /* of the times at which the working tasks started */
	uint32_t running, working; /* leased tasks, and those of them that a worker has started */
	float typical_ms;     /* a moving average of finished attempts; 0 = none has finished */
};
struct meter {
	uint64_t now_ms;
	double token_ms; /* what one token of the queue's rate limit is charged as; 0 while worker time is charged instead */
};
double usage_value(const struct usage *u, double weight, struct meter m);
/* How many tasks may start before the value passes `rival`; at least 1. */
uint32_t usage_lead(const struct usage *u, double weight, double rival, struct meter m);
struct starts { uint32_t count; uint64_t tokens; bool in_turn /* it had the lowest value */; };
/* *floor is the virtual time of all that compete with `u`. Time that `u` did not use before it is not saved up. */
void usage_start(struct usage *u, double weight, double *floor, struct starts starts, struct meter m);
void usage_work(struct usage *u, uint64_t started_ms); /* one of the running tasks has started */
void usage_rest(struct usage *u, uint64_t started_ms); /* takes that back */
void usage_charge(struct usage *u, double weight, uint64_t worked_ms, struct meter m);
/* started_ms is what usage_work got, or NEVER if it was not called. worked_ms 0: the task never started. */
void usage_end(struct usage *u, double weight, uint64_t started_ms, uint64_t worked_ms, struct meter m);

/* Decides about once a second which of the two is scarce. */
struct scarcity {
	double token_ms;
	uint64_t waiting_since_ms;   /* the last lease, if it left tasks waiting */
	uint64_t waited_ms, full_ms; /* since the last decision: for how long tasks have waited, and the bucket was full meanwhile */
	bool had_spare;              /* and whether it was more than half full at every lease */
};
void scarcity_observe(struct scarcity *x, const struct rate_bucket *bucket, bool others_wait, uint64_t now_ms); /* before each lease */

/* Positive doubles sort like their bits. */
static inline uint64_t value_bits(double value)
{
	uint64_t bits;
	memcpy(&bits, &value, sizeof bits);
	return bits;
}
static inline double bits_value(uint64_t bits)
{
	double value;
	memcpy(&value, &bits, sizeof value);
	return value;
}

/* ---- keys and lanes ---- */

/* Key lanes that may start a task. Those in which a peek filter refused every task are grouped by the bins of these tasks, so that one
 * look at the top of a group answers for all of it. */
struct key_heap {
	/* Most lanes arrive in the order in which they will be served. Those wait in `line`, where nothing has to be sorted. */
	struct chain line;
	struct flow_heap lanes;
	uint64_t bins;         /* a hash of the bins; 0 in flow_lane.open */
	struct key_heap *next;
	bool refused;          /* in the current peek */
};

struct flow_lane {
	struct key_heap open;
	struct usage usage, keyless; /* of all its tasks, and of those without a key */
	double floor;                /* among its keys */
	/* Where a new key starts. A key that leaves takes its usage with it, so its last charge moves this on, divided among the active keys.
	 * Otherwise an endless supply of new keys would keep the floor where it is, and starve every key with a backlog. */
	double entry;
	uint64_t active_weight;      /* of its key lanes that are open or have running tasks */
	uint32_t open_lanes;         /* its part of flow_queue.open_lanes */
	uint32_t held;               /* its key lanes whose tasks wait for a rate limit or a pause that ends soon */
	uint64_t waiting, startable, alone; /* the sums over its key lanes */
	uint32_t slot;
	uint8_t priority;
};

/* A principal's tasks of one priority. */
struct flow_account {
	struct usage usage;
	double floor; /* among its lanes */
};

struct key_lane {
	struct lane lane;
	struct fifo_room room;  /* for lane.fresh */
	struct flow_key *key;
	struct flow_lane *of;
	struct key_heap *heap;  /* NULL while it is closed */
	struct chain_node in_line;
	struct flow_heap_item turn; /* what it is sorted by there */
	struct key_lane *next;  /* of the same key, by descending priority */
	struct usage usage;
	uint64_t front;         /* its oldest task */
	uint64_t rank;          /* the same, or the oldest one that its next task has replaced */
	uint64_t keep_ms;       /* until then it is kept without tasks, so that a key cannot shed its usage between two tasks */
	uint32_t cost;          /* of the task that is next */
	uint32_t position, startable;
	uint16_t active_weight;      /* its parts of the sums in flow_lane */
	bool held;
	uint32_t alone;              /* `startable` if the key's other lanes used none of its limits, as when no worker takes their tasks */
};

struct flow_key {
	struct flow_queue *queue;
	uint64_t hash;
	struct key_lane *lanes;
	struct rate_bucket bucket;
	uint64_t paused_until_ms;
	uint32_t concurrency;        /* 0 = no limit */
	uint32_t version;            /* of the queue, when key_refresh last ran */
	uint32_t running;
	uint32_t lenders;            /* running tasks that wait for a child: see parents.c */
	uint32_t timer;              /* position in flow.timers */
	uint32_t unapplied;          /* levels that are proposed */
	struct chain_node recent, unlogged, borrowing;
	struct key_lane own;         /* most keys need only this lane; it is in use if its `key` is set */
	struct flow_heap borrowers;  /* children that may use a lender's place; the tie is the task. Entries may be stale */
	struct fifo woken;           /* woken tasks that wait for a place of this key: see woken.c */
	uint16_t weight;
	uint8_t held;                /* enum flow_gate; GATES = by none */
	uint8_t size, name[];
};

enum { QUEUE_HASH = 2 }; /* of flow_queue.all; the hashes of keys are odd */

/* Durable: a bucket that is not full, or a pause. */
struct level {
	struct rec_flow_level stored;
	uint32_t position; /* in flow.expiry, where its time may be too early */
	uint32_t version;  /* of its queue when it was stored */
	uint8_t *name;     /* of a paused key, so that it can be listed after a restart: its size, then its bytes. NULL without a pause */
};

/* Durable. */
struct exception {
	struct rec_flow_exception stored;
	uint8_t pattern[];
};

enum { WOKEN_BINS = 8 };

struct flow_queue {
	struct queue *queue;
	uint32_t id;
	uint64_t whose;                /* its namespace, as a portion */
	struct exception **exceptions; /* durable: exact keys, then prefixes, each in byte order */
	uint32_t exception_count, prefix_count;
	struct map64 levels;           /* durable: hash -> struct level */
	uint64_t pauses_end_ms;        /* no pause of a key or level lasts longer */

	/* The limits of the queue itself, as a key without a name or lanes. Its `running` lacks the tasks that were leased before the
	 * queue had flow state, so the limit is compared with queue.leased. */
	struct flow_key *all;
	struct map64 keys;             /* hash -> struct flow_key */
	struct chain recent;           /* all keys, the last served at the end. Those with an old version come first */
	/* A change that concerns every key only raises the version, and each key catches up later, in key_refresh. */
	uint32_t version;
	uint32_t resumed, rejoined;    /* the versions at which all pauses ended, and at which the peek filter changed */
	struct chain_node outdated;    /* in flow.outdated, while keys have an old version */
	struct map64 lanes, accounts;  /* by slot or account, and priority */
	double floors[LIMIT_PRIORITY + 1]; /* among principals */
	uint64_t keyed_waiting, keyed_startable;
	/* Keys with borrowers that their key would let start: at its limit, and below it. */
	struct chain borrowing_full, borrowing_free;
	/* With `fair = key`, borrowers take turns with all other tasks. This is how far they are ahead, in usage per key. */
	double borrowers_lead;
	uint32_t borrowing_keys, open_lanes; /* the first as of the last borrower's start */
	struct scarcity scarcity;
	struct fifo woken;             /* see woken.c */
	struct woken_bin { struct fifo tasks; uint64_t bin; uint32_t slot; } woken_bins[WOKEN_BINS];
	/* The next task costs more than the queue's bucket has. Only higher priorities may pass it, or it could wait for ever. */
	uint32_t saving_cost, saving_priority;
	uint32_t last_cost;            /* of the task that entered last: an estimate for the scaling signal */
	bool has_passed;               /* a key lane may have side lanes */
	struct { uint64_t keys, since_ms, total_ms; } held[GATES];
};

enum { RECENT_LEASES = 16384 };
struct recent_lease { uint64_t task; struct key_lane *lane; };

struct flow {
	uint64_t now_ms;          /* the latest time seen; tasks_peek has no clock, and an early time only makes it wait for a timer */
	uint64_t restored_ms;     /* stands for the lease time of tasks that were leased before this leader began */
	struct flow_heap timers;  /* of keys */
	struct flow_heap expiry;  /* of levels */
	struct chain unlogged;    /* keys whose level the log lacks */
	uint64_t log_ms;          /* when those are due */
	struct chain outdated;
	struct map64 parents;     /* task -> how many of its open children are awaited */
	struct map64 adopted;     /* the set of open tasks that have adopters */
	uint64_t wakes;           /* calls of the ready hook */
	struct map64 portions;    /* units by namespace */
	uint64_t units, exceptions;
	struct recent_lease *leases; /* RECENT_LEASES of them, by task number, once there are many keys: see leases.c */
	struct chain spares;      /* the memory of freed keys, by `recent` */
	uint32_t spare_count, key_count;
};

/* Keys and levels share one limit on memory, in units of roughly 128 bytes. */
enum { KEY_UNITS = 4, LEVEL_UNITS = 1, UNITS_MAX = 16 << 20 };

/* ---- runs.c ---- */

struct task_flow { struct span key; uint32_t cost; }; /* the key is borrowed, and may be empty */
struct task_flow task_flow(struct tasks *t, uint64_t task);

/* ---- queues.c ---- */

struct flow *flow_get(struct tasks *t);                          /* found or made */
struct flow_queue *flow_queue_get(struct tasks *t, uint32_t id); /* the same */
uint64_t flow_clock(struct tasks *t, uint64_t now_ms);           /* advances flow.now_ms, and returns it */
void flow_outdate_keys(struct tasks *t, struct flow_queue *fq); /* raises the version, and updates the first few keys */
void flow_wake(struct tasks *t, const struct flow_queue *fq, uint32_t slot);
void flow_count_units(struct tasks *t, const struct flow_queue *fq, int32_t units);
void *flow_object(struct tasks *t, size_t size); /* zeroed */
void flow_map_remove(struct tasks *t, struct map64 *map, uint64_t key);
static inline void prefetch_slot(const struct map64 *map, uint64_t key)
{
	if (map->count > 0)
		__builtin_prefetch(&map->slots[map64_home(map, key)]);
}
static inline struct meter meter_of(const struct flow_queue *fq, uint64_t now_ms)
{
	return (struct meter){ now_ms, fq->scarcity.token_ms };
}
static inline bool fair_by_key(const struct flow_queue *fq) { return fq->queue->settings.fair == FAIR_KEY; }

/* ---- keys.c ---- */

uint64_t key_hash(const struct tasks *t, const struct flow_queue *fq, struct span name);
static inline struct flow_key *key_by_hash(const struct flow_queue *fq, uint64_t hash)
{
	return hash == QUEUE_HASH ? fq->all : ids_get(&fq->keys, hash);
}
struct flow_key *key_get(struct tasks *t, struct flow_queue *fq, struct span name); /* found or made; key_update must follow */
struct flow_key *key_new(struct tasks *t, struct flow_queue *fq, struct span name, uint64_t hash);
void key_load(struct tasks *t, struct flow_key *key); /* from its level */
void key_refresh(struct tasks *t, struct flow_key *key); /* catches up with its queue's version; key_update must follow */
void key_update(struct tasks *t, struct flow_key *key); /* may free the key and its lanes */
void key_free(struct tasks *t, struct flow_key *key);
/* Free places under the key's concurrency limit, if `lent` of its running tasks are not counted. */
static inline uint32_t key_room(const struct flow_key *key, uint32_t lent)
{
	uint64_t running = (key->size > 0 ? key->running : key->queue->queue->leased) - lent;
	return key->concurrency == 0 ? UINT32_MAX : key->concurrency - (uint32_t)MIN_OF(running, (uint64_t)key->concurrency);
}

/* ---- woken.c ---- */

bool woken_any(struct tasks *t, struct flow_queue *fq);           /* drops those that have left */
void woken_place_free(struct tasks *t, struct flow_key *key);     /* brings one task back from the key's list */
/* One that may start, or NULL. */
struct hot *woken_next(struct tasks *t, struct flow_queue *fq, struct peek_filter *filter, const uint64_t *slots, uint32_t words);

/* ---- waiting.c ---- */

static inline uint64_t lane_id(uint32_t index, uint32_t priority) { return (uint64_t)index * (LIMIT_PRIORITY + 1) + priority + 1; }
struct flow_lane *flow_lane_get(struct tasks *t, struct flow_queue *fq, uint32_t slot, uint32_t priority);
struct flow_account *flow_account_get(struct tasks *t, struct flow_queue *fq, uint32_t slot, uint32_t priority);
double flow_account_weight(const struct flow_queue *fq, uint32_t slot);
/* The key lane of a task, found or made; NULL if the task has no key. key_update must follow. */
struct key_lane *key_lane_get(struct tasks *t, struct flow_queue *fq, uint32_t slot, uint32_t priority, uint64_t task);
static inline struct key_lane *key_lane_from(struct lane *lane) { return lane->keyed ? CONTAINER_OF(lane, struct key_lane, lane) : NULL; }
/* Its tasks have changed by `change`. `gone` is a task that has left but may still look as if it waited, or 0. */
void key_lane_changed(struct tasks *t, struct key_lane *kl, int64_t change, uint64_t gone);
void key_rejoin_passed(struct tasks *t, struct flow_key *key); /* key_update must follow */
void key_lane_free(struct tasks *t, struct key_lane *kl);
uint64_t lane_oldest(struct tasks *t, struct lane *lane, uint64_t gone); /* with its side lanes; NEVER if it is empty */
uint64_t lane_rank(const struct tasks *t, const struct lane *lane, uint64_t oldest); /* see key_lane.rank */
void key_lane_count(struct key_lane *kl, bool active, bool held);
void flow_lanes_free(struct tasks *t, struct flow_queue *fq);

/* ---- turns.c ---- */

void key_lane_place(struct tasks *t, struct key_lane *kl, struct key_heap *heap); /* NULL: in none */
struct key_lane *key_heap_top(const struct key_heap *heap);                       /* NULL if it is empty */
uint64_t key_heap_second(const struct key_heap *heap);                            /* the value after that of the top, or NEVER */

/* ---- leases.c ---- */

struct key_lane *lane_of_lease(struct tasks *t, struct flow_queue *fq, const struct hot *h); /* of a counted lease; NULL without a key */

/* ---- parents.c ---- */

enum { BORROWING_KEYS_MAX = 64 }; /* that are looked at in one go */
void parent_review(struct tasks *t, uint64_t task); /* it may have become a lender, or stopped being one */
void parents_review_queue(struct tasks *t, const struct flow_queue *fq); /* the queue has just got its flow state */
uint64_t parent_in_place(struct tasks *t, uint64_t task, const struct flow_key *key); /* its parent, if that keeps a place of `key` */
void borrowers_enter(struct tasks *t, struct flow_key *key, uint64_t first, uint32_t count);
struct hot *borrower_at(struct tasks *t, const struct flow_key *key, uint32_t index); /* NULL if the entry is stale */
uint64_t borrowers_update(struct tasks *t, struct flow_key *key); /* returns when to do it again, or NEVER */

/* ---- levels.c, exceptions.c ---- */

/* When a pause ends. A key or level that is older than the last `queue resume` has none. */
static inline uint64_t key_pause_ms(const struct flow_key *key) { return key->version >= key->queue->resumed ? key->paused_until_ms : 0; }
static inline uint64_t level_pause_ms(const struct flow_queue *fq, const struct level *level)
{
	return level->version >= fq->resumed ? level->stored.paused_until_ms : 0;
}
void level_changed(struct tasks *t, struct flow_key *key);
void levels_load_paused(struct tasks *t, struct flow_queue *fq); /* gives each paused level its key */
void levels_free(struct tasks *t, struct flow_queue *fq);
struct key_limits { uint32_t concurrency, weight; struct bucket_limit rate; };
struct key_limits limits_of(const struct queue *q, struct span key); /* of the queue itself, if `key` is empty */
void exceptions_free(struct tasks *t, struct flow_queue *fq);
