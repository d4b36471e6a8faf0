/* broker/state/blob_order.h: the blobs of the index, sorted by number, so that a page of a list costs its own length.
 *
 * Adding, removing and finding the start of a page take logarithmic time, in whatever order uploads finish. */
#pragma once

#include "blob_index.h"

struct blob_order_node;
struct blob_order { struct blob_order_node *root; };

/* The blob's number must not change while it is in the order. `memory` counts the bytes that are allocated. */
void blob_order_add(struct blob_order *order, struct blob *b, uint64_t seed, uint64_t *memory);
void blob_order_remove(struct blob_order *order, const struct blob *b, uint64_t *memory);
/* Writes up to `max` blobs whose number is at least `from`, lowest first, and returns how many. */
uint32_t blob_order_page(const struct blob_order *order, uint64_t from, uint32_t max, struct blob **out);
void blob_order_free(struct blob_order *order);
