/* wire/base/chain.h: a doubly linked list whose nodes lie in what it lists. Zeros are an empty list, and a node that is in none. */
#pragma once

#include <stddef.h>

struct chain_node { struct chain_node *next, *prev; struct chain *in; };
struct chain { struct chain_node *first, *last; };

/* Out of the list that it is in, if any. */
static inline void chain_leave(struct chain_node *n)
{
	if (!n->in)
		return;
	*(n->prev ? &n->prev->next : &n->in->first) = n->next;
	*(n->next ? &n->next->prev : &n->in->last) = n->prev;
	n->in = NULL;
}

/* To the end of this list, from wherever it is. */
static inline void chain_append(struct chain *list, struct chain_node *n)
{
	chain_leave(n);
	*n = (struct chain_node){ NULL, list->last, list };
	*(list->last ? &list->last->next : &list->first) = n;
	list->last = n;
}
