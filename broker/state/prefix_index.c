/* broker/state/prefix_index.c: see prefix_index.h. A list exists exactly while it has items. */
#include "prefix_index.h"

struct prefix_list {
	struct chain items;
	uint64_t key;
};

/* Fills in where each indexed prefix of the name ends, and returns their number. */
static uint32_t split(struct span name, size_t ends[PREFIX_LEVELS])
{
	uint32_t count = 0;
	for (size_t at = 1; at <= name.len && count < PREFIX_LEVELS; at++)
		if (at == name.len || name.data[at] == '.')
			ends[count++] = at;
	return count;
}

static uint64_t key_of(const struct prefix_index *index, struct span vnet, struct span prefix)
{
	return bytes_hash(prefix, bytes_hash(vnet, index->seed)) | 1;
}

struct prefix_link *prefix_add(struct prefix_index *index, struct span vnet, struct span name, void *item)
{
	size_t ends[PREFIX_LEVELS];
	uint32_t count = split(name, ends);
	struct prefix_link *links = calloc(count + 1, sizeof *links);
	ENSURE(links != NULL);
	for (uint32_t i = 0; i < count; i++) {
		uint64_t key = key_of(index, vnet, span_sub(name, 0, ends[i]));
		struct prefix_list *list = ids_get(&index->lists, key);
		if (!list) {
			list = calloc(1, sizeof *list);
			ENSURE(list != NULL);
			list->key = key;
			ids_put(&index->lists, key, list);
		}
		links[i].item = item;
		chain_append(&list->items, &links[i].node);
	}
	return links;
}

void prefix_remove(struct prefix_index *index, struct prefix_link *links)
{
	for (struct prefix_link *link = links; link->item; link++) {
		struct prefix_list *list = CONTAINER_OF(link->node.in, struct prefix_list, items);
		chain_leave(&link->node);
		if (list->items.first)
			continue;
		map64_remove(&index->lists, map64_find(&index->lists, list->key));
		free(list);
	}
	free(links);
}

const struct prefix_link *prefix_first(const struct prefix_index *index, struct span vnet, struct span prefix)
{
	size_t ends[PREFIX_LEVELS];
	uint32_t count = split(prefix, ends);
	ENSURE(count > 0);
	const struct prefix_list *list = ids_get(&index->lists, key_of(index, vnet, span_sub(prefix, 0, ends[count - 1])));
	return list ? (const struct prefix_link *)list->items.first : NULL;
}

void prefix_index_free(struct prefix_index *index)
{
	ENSURE(index->lists.count == 0);
	map64_free(&index->lists, NULL);
}
