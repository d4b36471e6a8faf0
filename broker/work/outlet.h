/* broker/work/outlet.h: a queue as delivery sees it: who can take what. Between deliver.c and outlet.c.
 *
 * Entries of a queue that are alike (same parameters, cost, hot set, types and rules) form a group: what a task requires holds for all of
 * them or for none, so it is asked once for each (group, lane slot), when either comes to be, or as soon as a turn has time for
 * it: until then they do not fit. Bits tell the rest.
 *
 * Finding a pair is work in proportion to what happened, not to what waits: a group is *hungry* when one of its entries could take
 * something and nothing has been looked for since, a slot is *fresh* when tasks came and nobody has been looked for since. At rest no
 * group with credit fits a lane that holds tasks. Hungry groups are served first: each takes of the highest priority it fits. */
#pragma once

#include "type_set.h"
#include "wire/msg/head_again.h"
#include "work.h"

enum {
	CREDIT_BUCKETS = 18,
	ENTRY_KINDS_MAX = 1 << 15,    /* of all queues: with all the lanes there can be their bits take 150 MB; an entry of one more kind waits */
	ASKS_PER_TURN = 1 << 14, /* does what a lane requires hold for a group: what is not asked in one turn is in the next */
	NAMED_SPARE = 256,
	MARKS_PER_ASK = 64,      /* so many answers that marks give count as one */
};

struct entry_kind {
	struct consumer *buckets[CREDIT_BUCKETS]; /* by the size of their credit, in powers of two; next one first */
	struct consumer **tails[CREDIT_BUCKETS];
	uint32_t filled;        /* bit per bucket */
	uint32_t index, entries;
	struct tenant *tenant;  /* of its first entry */
	uint32_t able;          /* entries that are */
	uint64_t hash;
	struct span params;     /* packed */
	uint32_t cost, hot_count;
	uint64_t *hot;          /* hashes of names */
	struct task_sieve *sieve; /* of the principal whose entries these are, if rules restrict it; see restricted.h */
	struct type_set types;
	uint64_t *slots;        /* bit per lane slot: its tasks may come here */
	struct chain_node hungry;
	struct entry_kind *asking_next;
	uint32_t asked;         /* slots below have been asked for; further ones only where it is not `asking` */
	bool asking;
	uint8_t steps;          /* enum steps_level: what its workers can do */
	uint32_t code_version;  /* of its entries */
};

/* Ordinary tasks whose turn has come, behind at-most-once tasks whose leases are not yet durable. */
struct lease_wait {
	uint64_t end;   /* the value of committed_left at which those have left */
	uint64_t first_task;
	uint32_t count; /* 0 = no task waits */
	uint32_t priority;
};

struct outlet {
	uint32_t queue, consumers; /* bound ones, with credit or without */
	uint32_t batchers;         /* bound ones that take batches */
	uint32_t linked, portion;  /* those with credit; how many tasks one of them gets before it is another's turn */
	struct entry_kind **groups;  /* by index; NULL = free */
	uint32_t group_count, group_cap, group_words;
	uint32_t sieves, typed; /* groups that have a sieve, and those that name types */
	uint32_t lacking_steps, lacking_steps_2; /* groups */
	struct type_set named;  /* at least the types of its groups */
	uint32_t named_max;     /* above so many, those that no group has are dropped */
	uint64_t classes_version; /* type_classes_version by which tasks were passed over */
	uint32_t group_hole;    /* no index below it is free */
	uint32_t slot_count, slot_words;
	uint64_t *levels;       /* bit [bucket][group]: that group has entries in that bucket */
	uint64_t *fits;         /* bit [slot][group] */
	uint64_t *group_marks, *slot_marks; /* see predicate_marks */
	uint64_t *fresh;        /* bit per slot */
	uint64_t *unasked;      /* bit per slot: not all groups have been asked since it means what it means */
	uint32_t unasked_count, ask_slot, ask_group; /* the one that is under way, and how far */
	struct entry_kind *asking, **asking_tail;         /* have not been asked for all slots */
	struct outlet *asking_next;                  /* in shard.asking */
	bool asks;
	struct chain hungry;
	uint32_t filled;        /* bit per bucket: a group has entries in it */
	uint32_t turn;          /* the group whose turn it is among equals */
	uint64_t clock;         /* of stamps */
	struct map64 group_names;
	uint64_t memory;

	struct outlet *next, *parked_next; /* in the runnable list, and in the parked one: for a moment it may be in both */
	bool listed, parked;
	bool yields;          /* its last turn has ended in favour of another queue of a pool, */
	uint8_t yielded;      /* with a task of this priority. Also that of the task for which it is parked */
	struct throttle throttle;
	uint64_t told_addr;   /* the last record of which the operator has heard that it cannot be read */
	uint64_t broken_task; /* a read of it has failed: the queue is held until it can, or it is settled by hand; 0 = none */
	uint64_t parked_addr;
	struct lease_wait waiting;
	uint64_t last_addr, last_offset; /* where the walk through a record has come to, and what its head says */
	uint32_t last_item;
	struct head_terms head; /* of the tasks of this record, without its texts */
	uint64_t hot, sticky;   /* the hashes of those, 0 = none */
	char *name;
	uint8_t name_len;
};

struct outlet *outlet_new(struct shard *s, uint32_t queue);
void outlet_free(struct shard *s, struct outlet *o);
/* An entry joins the group of its like, or leaves it. */
void outlet_join(struct shard *s, struct outlet *o, struct consumer *x);
void outlet_leave(struct shard *s, struct outlet *o, struct consumer *x);
/* It can take tasks, as many as its credit says; or not now. `first`: before the others of its bucket, not after them. */
void outlet_link(struct outlet *o, struct consumer *x, bool first);
void outlet_unlink(struct outlet *o, struct consumer *x);
/* The entry could take tasks, now or when it has done what it has; or could not any more. */
void outlet_able(struct consumer *x, bool able);
/* Is there an entry that could, and for which this packed predicate holds and this type is allowed? */
bool outlet_could(const struct shard *s, const struct outlet *o, struct span requires, struct span type);
/* Is there room for the group of an entry, or the group itself? */
bool outlet_takes(const struct outlet *o, const struct consumer *x);
/* Asks on, as far as the turn has time. True: there is more. */
bool outlet_ask(struct shard *s, struct outlet *o);
/* A slot means other requirements than before. */
void outlet_slot(struct shard *s, struct outlet *o, uint32_t slot);
void outlet_fresh(struct outlet *o, uint32_t slot); /* TASKS_ANY_SLOT: look at everything again */
/* No entry has more; some have credit. */
uint32_t outlet_credit_max(const struct outlet *o);
/* The next tasks that somebody can take, `most` at most. */
bool outlet_peek(struct shard *s, struct outlet *o, uint32_t most, const struct peek_terms *terms, struct ready_run *out);
/* Which entry of the groups in `fits` gets them, by the setting of the queue. */
struct consumer *outlet_choose_among(struct shard *s, struct outlet *o, const uint64_t *fits);

/* For a credit above 0. */
static inline uint8_t outlet_bucket(uint32_t credit)
{
	uint32_t bits = 32 - (uint32_t)__builtin_clz(credit);
	return (uint8_t)MIN_OF(bits, (uint32_t)CREDIT_BUCKETS - 1);
}

/* Rows with a bit per group: those that fit a slot, and those that have entries in a bucket. */
static inline const uint64_t *outlet_fits(const struct outlet *o, uint32_t slot) { return o->fits + (size_t)slot * o->group_words; }
static inline const uint64_t *outlet_level(const struct outlet *o, uint32_t bucket) { return o->levels + (size_t)bucket * o->group_words; }
