/* wire/base/hash_table.h: a chained hash table whose nodes are embedded in its entries. A zeroed table is empty.
 *
 * The caller computes the hashes and compares the keys. If clients choose the keys, use a seeded hash.
 *
 * Invariants:
 *  1. bucket_count is 0 or a power of two, and at least count. It never shrinks.
 *  2. Nodes with the same hash are found newest first, also after the table has grown. */
#pragma once

#include "base.h"

struct hash_node {
	struct hash_node *next;
	uint64_t hash;
};

struct hash_table {
	struct hash_node **buckets;
	uint32_t bucket_count, count;
};

static inline struct hash_node **hash_table_bucket(const struct hash_table *table, uint64_t hash)
{
	return &table->buckets[hash & (table->bucket_count - 1)];
}

/* Returns the next node with this hash behind `after`, or the first one if `after` is NULL. Returns NULL if there is none. */
static inline struct hash_node *hash_table_find(const struct hash_table *table, uint64_t hash, const struct hash_node *after)
{
	if (table->count == 0)
		return NULL;

	struct hash_node *node = after ? after->next : *hash_table_bucket(table, hash);
	while (node && node->hash != hash)
		node = node->next;
	return node;
}

static inline void hash_table_grow(struct hash_table *table)
{
	struct hash_table old = *table;
	table->bucket_count = old.bucket_count ? old.bucket_count * 2 : 64;
	ENSURE(table->bucket_count > old.bucket_count);
	table->buckets = calloc(table->bucket_count, sizeof(struct hash_node *));
	ENSURE(table->buckets != NULL);

	/* One more bit of the hash splits each chain in two. Appending keeps the order. */
	for (uint32_t i = 0; i < old.bucket_count; i++) {
		struct hash_node **low = &table->buckets[i], **high = &table->buckets[i + old.bucket_count];
		for (struct hash_node *node = old.buckets[i]; node; node = node->next) {
			struct hash_node ***tail = node->hash & old.bucket_count ? &high : &low;
			**tail = node;
			*tail = &node->next;
		}
		*low = *high = NULL;
	}
	free(old.buckets);
}

static inline void hash_table_add(struct hash_table *table, struct hash_node *node, uint64_t hash)
{
	if (table->count == table->bucket_count)
		hash_table_grow(table);

	struct hash_node **bucket = hash_table_bucket(table, hash);
	*node = (struct hash_node){ *bucket, hash };
	*bucket = node;
	table->count++;
}

/* The node must be in the table. */
static inline void hash_table_remove(struct hash_table *table, struct hash_node *node)
{
	struct hash_node **link = hash_table_bucket(table, node->hash);
	while (*link != node)
		link = &(*link)->next;

	*link = node->next;
	table->count--;
}

/* Frees the buckets. The entries belong to the caller. */
static inline void hash_table_free(struct hash_table *table)
{
	free(table->buckets);
	*table = (struct hash_table){ NULL, 0, 0 };
}
