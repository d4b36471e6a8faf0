/* broker/state/blob_order.c: see blob_order.h. A treap: a search tree by number that is also a heap by a hash of the number.
 *
 * Its expected depth is logarithmic (about 60 at most for 16 million blobs), which bounds the recursion. */
#include "blob_order.h"

#include "hash.h"

struct blob_order_node {
	struct blob_order_node *lower, *higher;
	uint64_t number, priority;
	struct blob *blob;
};

static struct blob_order_node **toward(struct blob_order_node *node, uint64_t number)
{
	return number < node->number ? &node->lower : &node->higher;
}

void blob_order_add(struct blob_order *order, struct blob *b, uint64_t seed, uint64_t *memory)
{
	struct blob_order_node *node = malloc(sizeof *node), **at = &order->root;
	ENSURE(node != NULL);
	*node = (struct blob_order_node){ .number = b->number, .priority = bytes_hash(span_of(&b->number, sizeof b->number), seed), .blob = b };
	*memory += sizeof *node;
	while (*at && (*at)->priority > node->priority)
		at = toward(*at, node->number);
	/* The subtree that the node replaces is split into its two children. */
	struct blob_order_node *rest = *at, **lower = &node->lower, **higher = &node->higher;
	*at = node;
	while (rest) {
		struct blob_order_node **next = toward(rest, node->number);
		if (rest->number < node->number) {
			*lower = rest;
			lower = next;
		} else {
			*higher = rest;
			higher = next;
		}
		rest = *next;
	}
	*lower = *higher = NULL;
}

void blob_order_remove(struct blob_order *order, const struct blob *b, uint64_t *memory)
{
	struct blob_order_node **at = &order->root;
	while ((*at)->number != b->number)
		at = toward(*at, b->number);
	struct blob_order_node *lower = (*at)->lower, *higher = (*at)->higher;
	*memory -= sizeof **at;
	free(*at);
	/* Its two children are merged in its place. */
	while (lower && higher) {
		if (lower->priority > higher->priority) {
			*at = lower;
			at = &lower->higher;
			lower = *at;
		} else {
			*at = higher;
			at = &higher->lower;
			higher = *at;
		}
	}
	*at = lower ? lower : higher;
}

static uint32_t page_of(const struct blob_order_node *node, uint64_t from, uint32_t max, struct blob **out)
{
	uint32_t count = 0;
	for (; node && count < max; node = node->higher) {
		if (node->number < from)
			continue;
		count += page_of(node->lower, from, max - count, out + count);
		if (count < max)
			out[count++] = node->blob;
	}
	return count;
}

uint32_t blob_order_page(const struct blob_order *order, uint64_t from, uint32_t max, struct blob **out)
{
	return page_of(order->root, from, max, out);
}

void blob_order_free(struct blob_order *order)
{
	while (order->root) {
		struct blob_order_node *node = order->root;
		blob_order_free(&(struct blob_order){ node->lower });
		order->root = node->higher;
		free(node);
	}
}
