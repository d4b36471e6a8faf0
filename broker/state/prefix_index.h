/* broker/state/prefix_index.h: finds the dotted names at or below a namespace, in time that depends on their number only.
 *
 * It answers the reverse question of event_match.h: given a pattern, which names may match it? An item is on one list for each of the
 * first PREFIX_LEVELS prefixes of its name ("a", "a.b", "a.b.c"). Lists are keyed by hash and deeper names share a list, so callers must
 * compare the names that they get. Each list is in the order of adding. */
#pragma once

#include "hash.h"
#include "wire/base/chain.h"
#include "wire/base/map64.h"

enum { PREFIX_LEVELS = 8 };

struct prefix_index {
	struct map64 lists; /* hash of vnet and prefix -> struct prefix_list */
	uint64_t seed;
};
struct prefix_link {
	struct chain_node node;
	void *item; /* NULL ends the links of an item */
};

/* Returns the item's links, which prefix_remove frees. The empty prefix is not indexed, nor is an empty name. */
struct prefix_link *prefix_add(struct prefix_index *index, struct span vnet, struct span name, void *item);
void prefix_remove(struct prefix_index *index, struct prefix_link *links);
/* The first item whose name may be `prefix` or begin with it and a dot; NULL if there is none. `prefix` must not be empty. */
const struct prefix_link *prefix_first(const struct prefix_index *index, struct span vnet, struct span prefix);
static inline const struct prefix_link *prefix_next(const struct prefix_link *link) { return (const struct prefix_link *)link->node.next; }
void prefix_index_free(struct prefix_index *index); /* all items must have been removed */
