/* broker/tasks/dedup/key_table.h: the table that holds the remembered idempotency keys, in under 32 bytes each. keys.c has the rules.
 *
 * Keys are appended to one of several rings and leave it at the old end. A ring is a list of blocks of 256 rows. A row has the key's full
 * name and the CRC of its payload (24 bytes with its link). The other values are columns of the block, stored as differences from their
 * minimum in as few bits as that takes. A chained hash table finds the rows. It grows and shrinks by one bucket at a time (linear
 * hashing), so no operation takes time in proportion to the number of keys.
 *
 * Invariants
 *  1. The table is lossless: key_table_find and key_snapshot_each return exactly what was added.
 *  2. A row that has left its ring is never found. It stays in its chain until key_table_sweep frees its block.
 *  3. Block boundaries, owner numbers and the order of a chain differ between nodes. No result depends on them.
 *  4. A row's values never change. So a snapshot copies no rows: it only keeps key_table_sweep from freeing blocks.
 *  5. The rows of a forgotten owner keep their memory until they leave their ring, but nothing else shows them. None is at the old end. */
#pragma once

#include "broker/records/tasks_record.h"
#include "wire/base/map64.h"

enum { KEY_RINGS = 161, KEY_RING_GROUPS = 1 }; /* that ring has no keys but the names of groups, which have no owner */

struct key_entry {
	struct key_name name;
	uint64_t time_ms;
	uint64_t task;    /* 0: there is no such entry */
	uint64_t whose;   /* the principal whose share it counts against; 0 = none */
	uint64_t payload; /* payload_sum; 0 = not known */
	uint32_t ring;
};

struct tasks;
struct key_table;

/* `t` only accounts for the memory. `seed` keeps clients from choosing keys that share a bucket. */
struct key_table *key_table_new(struct tasks *t, uint64_t seed);
void key_table_free(struct key_table *k);
void key_table_reserve(struct key_table *k, uint64_t count); /* makes adding so many keys to an empty table faster */
void key_table_add(struct key_table *k, const struct key_entry *e);
/* Of several entries with this name, the one with the highest task. */
struct key_entry key_table_find(const struct key_table *k, struct key_name name);
void key_table_prefetch(const struct key_table *k, struct key_name name); /* the name will soon be looked for */

uint64_t key_table_count(const struct key_table *k); /* without KEY_RING_GROUPS */
uint64_t key_table_ring_count(const struct key_table *k, uint32_t ring); /* with the rows of forgotten owners */
uint64_t key_table_owned(const struct key_table *k, uint64_t whose);
uint64_t key_table_most_owned(const struct key_table *k); /* by any one principal */

/* The time of the ring's oldest entry, or UINT64_MAX if the ring is empty. */
uint64_t key_table_front(const struct key_table *k, uint32_t ring);
/* Removes at most `most` entries from the old end, while their time is at most `until_ms`. Returns how many. */
uint64_t key_table_drop(struct key_table *k, uint32_t ring, uint64_t until_ms, uint64_t most);
bool key_table_has_owner(const struct key_table *k, uint64_t whose);
/* Removes all keys of this owner, which may be 0. Its later keys are not affected. */
void key_table_forget_owner(struct key_table *k, uint64_t whose);
/* About how many entries key_table_drop would remove without a limit, if no owner was forgotten. */
uint64_t key_table_droppable(const struct key_table *k, uint32_t ring, uint64_t until_ms);
/* Frees at most so many blocks whose rows have all been removed. Returns true if more are left. */
bool key_table_sweep(struct key_table *k, uint32_t blocks);

/* The entries of one moment, while the table goes on changing. A snapshot may be freed after its table, but not read. */
struct key_snapshot;
struct key_snapshot *key_snapshot_new(struct key_table *k);
void key_snapshot_free(struct key_snapshot *s);
void key_snapshot_rewind(struct key_snapshot *s);
/* Counts at most 256 more rows. key_snapshot_count is valid once this has returned false. */
bool key_snapshot_count_more(struct key_snapshot *s);
uint64_t key_snapshot_count(const struct key_snapshot *s, uint32_t ring);
/* Calls `each` for the ring's next entries, oldest first, and at most 256 of them. Returns false if none was left. */
bool key_snapshot_each(struct key_snapshot *s, uint32_t ring, void (*each)(void *ctx, const struct key_entry *e), void *ctx);
