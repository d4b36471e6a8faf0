/* broker/state/event_match.c: see event_match.h. In the flow: publish -> MATCH -> subscriptions; submit -> MATCH -> queue.
 *
 * 1. A node exists exactly while it has items.
 * 2. Nothing here follows the order of the hash table: nodes are looked for by name, items of a node are in order. */
#include "event_match.h"

enum node_kind { NODE_TYPE, NODE_NAMESPACE, NODE_DESCENDANTS };

struct match_node {
	struct hash_node in_table;
	struct match_item *first, **last;
	uint32_t vnet_size, name_size, count;
	uint8_t kind;
	uint8_t text[]; /* vnet, name */
};

static uint64_t mix(uint64_t h, struct span bytes)
{
	size_t at = 0;
	for (; at + 8 <= bytes.len; at += 8) {
		uint64_t word;
		memcpy(&word, bytes.data + at, 8);
		h = (h ^ word) * 0x9e3779b97f4a7c15u;
		h ^= h >> 32;
	}
	uint64_t rest = bytes.len;
	for (; at < bytes.len; at++)
		rest = rest << 8 | bytes.data[at];
	h = (h ^ rest) * 0xbf58476d1ce4e5b9u;
	return h ^ h >> 29;
}

static uint64_t hash_of(const struct match *m, enum node_kind kind, struct span vnet, struct span name)
{
	return mix(mix(m->seed + kind, vnet), name);
}

static struct match_node *node_find(const struct match *m, enum node_kind kind, struct span vnet, struct span name)
{
	if (m->nodes.count == 0)
		return NULL;
	uint64_t hash = hash_of(m, kind, vnet, name);
	for (struct hash_node *at = NULL; (at = hash_table_find(&m->nodes, hash, at)) != NULL;) {
		struct match_node *n = CONTAINER_OF(at, struct match_node, in_table);
		if (n->kind == kind && span_eq(span_of(n->text, n->vnet_size), vnet) &&
		    span_eq(span_of(n->text + n->vnet_size, n->name_size), name))
			return n;
	}
	return NULL;
}

static struct match_node *node_new(struct match *m, enum node_kind kind, struct span vnet, struct span name)
{
	struct match_node *n = calloc(1, sizeof *n + vnet.len + name.len);
	ENSURE(n != NULL);
	n->kind = (uint8_t)kind;
	n->vnet_size = (uint32_t)vnet.len;
	n->name_size = (uint32_t)name.len;
	if (vnet.len > 0)
		memcpy(n->text, vnet.data, vnet.len);
	if (name.len > 0)
		memcpy(n->text + vnet.len, name.data, name.len);
	n->last = &n->first;
	hash_table_add(&m->nodes, &n->in_table, hash_of(m, kind, vnet, name));
	return n;
}

bool match_add(struct match *m, struct match_item *item, struct span vnet, struct span pattern, bool descendants)
{
	ENSURE(!item->link);
	struct pattern p = pattern_parse(pattern);
	if (p.kind == PATTERN_BAD || (descendants && p.kind != PATTERN_EXACT))
		return false;
	enum node_kind kind = descendants ? NODE_DESCENDANTS : p.kind == PATTERN_EXACT ? NODE_TYPE : NODE_NAMESPACE;
	struct match_node *n = node_find(m, kind, vnet, p.name);
	if (!n)
		n = node_new(m, kind, vnet, p.name);
	item->node = n;
	item->order = ++m->next_order;
	item->next = NULL;
	item->link = n->last;
	*n->last = item;
	n->last = &item->next;
	n->count++;
	m->item_count++;
	return true;
}

void match_remove(struct match *m, struct match_item *item)
{
	if (!item->link)
		return;
	struct match_node *n = item->node;
	*item->link = item->next;
	if (item->next)
		item->next->link = item->link;
	else
		n->last = item->link;
	item->link = NULL;
	item->node = NULL;
	n->count--;
	m->item_count--;
	if (n->first)
		return;
	hash_table_remove(&m->nodes, &n->in_table);
	free(n);
}

static bool tell(const struct match *m, enum node_kind kind, struct span vnet, struct span name, match_fn *each, void *ctx)
{
	const struct match_node *n = node_find(m, kind, vnet, name);
	for (struct match_item *item = n ? n->first : NULL; item; item = item->next)
		if (!each(ctx, item))
			return false;
	return true;
}

void match_each(const struct match *m, struct span vnet, struct span type, match_fn *each, void *ctx)
{
	if (m->nodes.count == 0 || !tell(m, NODE_TYPE, vnet, type, each, ctx))
		return;
	for (size_t len = type.len; len-- > 0;)
		if ((type.data[len] == '.' || len == 0) &&
		    !tell(m, NODE_NAMESPACE, vnet, span_of(type.data, len), each, ctx))
			return;
	struct span ancestor = type;
	for (int i = 0; i < MATCH_ANCESTORS_MAX && ancestor.len > 0; i++) {
		if (!tell(m, NODE_DESCENDANTS, vnet, ancestor, each, ctx))
			return;
		ancestor = m->parent ? m->parent(m->parent_ctx, ancestor) : span_of(NULL, 0);
	}
}

uint32_t match_count(const struct match *m, struct span vnet, struct span type)
{
	const struct match_node *n = node_find(m, NODE_TYPE, vnet, type);
	uint32_t count = n ? n->count : 0;
	for (size_t len = type.len; len-- > 0;) {
		n = type.data[len] == '.' || len == 0 ? node_find(m, NODE_NAMESPACE, vnet, span_of(type.data, len)) : NULL;
		count += n ? n->count : 0;
	}
	return count;
}

static bool is_namespace_of(struct span name, struct span type)
{
	return name.len == 0 ||
	       (type.len > name.len && type.data[name.len] == '.' && memcmp(type.data, name.data, name.len) == 0);
}

bool match_item_matches(const struct match *m, const struct match_item *item, struct span vnet, struct span type)
{
	const struct match_node *n = item->node;
	if (!n || !span_eq(span_of(n->text, n->vnet_size), vnet))
		return false;
	struct span name = span_of(n->text + n->vnet_size, n->name_size), at = type;
	if (n->kind == NODE_TYPE)
		return span_eq(name, type);
	if (n->kind == NODE_NAMESPACE)
		return is_namespace_of(name, type);
	for (int i = 0; i < MATCH_ANCESTORS_MAX && at.len > 0; i++) {
		if (span_eq(at, name))
			return true;
		at = m->parent ? m->parent(m->parent_ctx, at) : span_of(NULL, 0);
	}
	return false;
}

void match_free(struct match *m)
{
	ENSURE(m->item_count == 0 && m->nodes.count == 0);
	hash_table_free(&m->nodes);
}
