/* broker/work/type_set.c: see type_set.h. */
#include "type_set.h"

#include "broker/state/hash.h"
#include "broker/state/vnet.h"
#include "broker/typeindex/type_index.h"

static uint64_t hash_of(const struct shard *s, struct span name) { return bytes_hash(name, s->sessions.hash_seed) | 1; }

static bool add(struct type_set *set, uint64_t hash)
{
	bool is_new = !map64_find(&set->hashes, hash);
	if (is_new)
		map64_add(&set->hashes, hash, 0, NULL);
	return is_new;
}

void type_set_init(struct type_set *set, const struct shard *s, struct span text)
{
	*set = (struct type_set){ .text = span_of(text.len ? memcpy(zalloc(text.len), text.data, text.len) : NULL, text.len) };
	for (size_t from = 0, to = 0; from < text.len; from = ++to) {
		while (to < text.len && text.data[to] != '\n')
			to++;
		(void)add(set, hash_of(s, span_sub(text, from, to - from)));
	}
}

void type_set_free(struct type_set *set)
{
	free((void *)(uintptr_t)set->text.data);
	map64_free(&set->hashes, NULL);
	*set = (struct type_set){ .text = { NULL, 0 } };
}

bool type_set_merge(struct type_set *set, const struct type_set *from)
{
	bool grown = false;
	for (uint32_t i = 0; i < from->hashes.cap; i++)
		grown = (from->hashes.slots[i].key != 0 && add(set, from->hashes.slots[i].key)) || grown;
	return grown;
}

bool type_set_has(const struct type_set *set, const struct shard *s, struct span type)
{
	return set->hashes.count == 0 || map64_find(&set->hashes, hash_of(s, type));
}

uint64_t type_set_find(const struct type_set *set, struct shard *s, uint32_t queue, uint64_t task)
{
	const struct span own = vnet_short(tasks_queue_name(s->tasks, queue));
	const struct task_type *type = task < tasks_mixed_from(s->tasks, queue) ? &(struct task_type){ own, own }
										: type_index_find(s->state.type_index, task);
	if (!type) /* its record is unreadable, which only a delivery deals with */
		return 1;
	uint64_t hash = hash_of(s, type->name);
	if (!map64_find(&set->hashes, hash) && !span_eq(type->name, type->resolved))
		hash = hash_of(s, type->resolved);
	return map64_find(&set->hashes, hash) ? hash : 0;
}
