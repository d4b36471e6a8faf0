/* broker/typeindex/type_index_impl.h: the inside of the index of task types, shared by the files of this folder. */
#pragma once

#include "type_index.h"
#include "wire/base/map64.h"

enum { TYPE_RUN_MAX = 1 << 15 }; /* tasks in one run, which bounds the work of checking whether it is still needed */

struct type_entry {
	struct task_type type; /* points into `text` */
	uint64_t hash;
	uint64_t class, class_version; /* a cache for type_class */
	uint32_t id, runs;
	uint8_t text[];
};

struct type_run {
	uint64_t first;
	uint32_t count, entry; /* count 0: its tasks are forgotten, and it has no entry any more */
};
_Static_assert(sizeof(struct type_run) == 16, "on disk");

struct type_runs {
	struct type_run *at; /* ascending, disjoint */
	uint32_t count, cap;
	uint32_t hint, sweep; /* where the last search ended; the next run to check */
};

struct type_index {
	struct tasks *tasks;
	const struct types *types;
	const struct access *access;
	uint64_t seed, memory;

	struct map64 by_hash, by_id; /* of struct type_entry */
	uint32_t last_id;
	struct type_entry *last;     /* of the latest run: the next one probably has it too */

	/* Tasks below `old_below` came from a checkpoint without an index. Those below `learned_below` have been looked up since. */
	struct type_runs old, applied;
	uint64_t old_below, learned_below;
	uint32_t read_errors;
	bool stored, proposed, wanted;

	struct { uint64_t revision, generation, digest, version; bool exist; } rules; /* type_class.c */
};

/* Finds or makes an entry. It is freed with its last run, so the caller must add one. */
struct type_entry *type_entry_for(struct type_index *x, struct task_type type);
void type_runs_add(struct type_index *x, struct type_runs *runs, uint64_t first, uint32_t count, struct type_entry *entry);
/* The type in the bytes of a TaskHead, with aliases as they are now. False: the head has none. */
bool type_of_head(const struct type_index *x, struct span head, struct task_type *out);
