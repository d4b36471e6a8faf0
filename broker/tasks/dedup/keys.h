/* broker/tasks/dedup/keys.h: idempotency keys: the same key within its window is the same task. Private to the task machine.
 *
 *   propose(submit), apply(REC_SUBMIT) -> KEYS -> new or duplicate
 *
 * A key belongs to a principal in a vnet and to the type of the task. What is kept is a name made of all three: 127 bits of a SHA-256.
 * Records of version 1 have keys that belong to the principal alone; those have names of a kind of their own, and are looked for until the
 * last of them has expired.
 *
 * Ring 0 of the table has the keys that follow the broker's key_window, with the time of their submission. The other rings have the keys
 * of queues with a window of their own, with the time at which they expire. The windows in one ring differ by less than a quarter, so a
 * key waits at most that much longer for its memory to be freed.
 * KEY_RING_GROUPS, which no window uses, has the names of groups that were forgotten early (group.c). They do not count as keys.
 *
 * Invariants
 *  1. A key is found until its window has passed, and never after.
 *  2. Until `large` is set, the keys behave and are stored exactly as in version 0.2.0, which may be a member of the cluster.
 *  3. With `large`, one log entry expires at most KEYS_EXPIRE_MAX keys, new keys lack the size of their payload, and checkpoints have the
 *     packed layout. A REC_KEYS sets it, and so does the first key with its queue's window. Both need store format 3. */
#pragma once

#include "key_table.h"

enum {
	KEYS_LARGE_FROM = 1000000, /* the default keys_max of version 0.2.0: a store that stays within it can still be downgraded */
	KEYS_EXPIRE_MAX = 65536,
	KEY_BYTES = 32, KEY_STORED_BYTES = 48, KEY_PACKED_BYTES = 28, /* at most: in memory, and in the two layouts of a checkpoint */
};

struct keys {
	struct key_table *table;
	uint64_t old_count; /* so many of the oldest keys of ring 0 may have old names */
	uint64_t due_ms;    /* when the first key of the other rings leaves its ring */
	bool large;
	/* volatile */
	bool proposed;      /* the REC_KEYS */
	bool has_sha_instructions; /* asked once, because sha256.c does not ask for input as short as a key */
	void (*release)(struct span bytes); /* see tasks_keys_on_read */
};

void keys_new(struct tasks *t);
void keys_free(struct tasks *t);
struct key_name key_name(const struct tasks *t, uint64_t whose, struct span type, struct span key);
struct key_entry key_find(const struct tasks *t, struct key_name name, uint64_t now_ms); /* within its window */
void key_add(struct tasks *t, struct key_entry entry, uint64_t window_ms);               /* now; window 0: the broker's */
uint64_t keys_wait(const struct tasks *t, uint64_t whose, uint64_t now_ms);              /* as producers_wait */
/* The same with a key as records of version 1 have it, and by their rule. */
struct key_entry key_find_old(const struct tasks *t, struct span key, uint64_t now_ms);
struct key_entry key_repeated_old(const struct tasks *t, struct span key); /* in apply, now */
void key_add_old(struct tasks *t, struct span key, uint64_t task, uint64_t time_ms);
bool keys_full(const struct tasks *t, uint64_t now_ms);
uint64_t payload_sum(uint8_t kind, struct span payload);
bool payload_differs(const struct key_entry *e, uint64_t sum);
void keys_expire(struct tasks *t);
/* With `large`: when an idle broker should write a record, so that expired keys give their memory back; UINT64_MAX = never. */
uint64_t keys_forget_ms(const struct tasks *t);
void apply_keys(struct tasks *t, const struct log_record *record, struct applied *out);

/* Remembers the name until that time. Beyond a quarter of keys_max, the oldest names go. It needs store format 4. */
void forgotten_group_add(struct tasks *t, struct span name, uint64_t first_member, uint64_t until_ms);
uint64_t forgotten_group_find(const struct tasks *t, struct span name); /* its first member, or 0 */
/* Sets due_ms from the rings. */
void keys_find_due(struct keys *k);

/* How many keys are still within their windows. */
uint64_t keys_unexpired(const struct tasks *t, uint64_t now_ms);

/* keys_checkpoint.c. The layout is the packed one if `large` is set. */
uint64_t keys_checkpoint_size(const struct tasks *t);
void keys_put(const struct tasks *t, struct buf *out);
bool keys_get(struct tasks *t, struct reader *r);
bool keys_get_old(struct tasks *t, struct reader *r);

/* tasks_once.c: what is known of the producer and the key of a record. */
struct once {
	struct producer *producer; /* NULL: there is no room for it */
	struct key_entry same;     /* the task that has the key */
	bool full;                 /* a new one has to be refused */
};
/* The task that has this key: within its window, or later for as long as its parent keeps the key. For propose and apply alike. */
struct key_entry once_find(const struct tasks *t, struct key_name name, uint64_t parent, uint64_t now_ms);
void once_judge(struct tasks *t, const struct submit_view *v, struct once *out);
void once_remember(struct tasks *t, const struct submit_view *v, uint64_t task); /* it became this task */
