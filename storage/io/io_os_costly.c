/* storage/io/io_os_costly.c: rations input that takes milliseconds to handle, such as TLS handshakes.
 *
 * The input of a costly connection waits here. Each reap serves all other connections first, and then these for BUDGET_NS.
 *
 * 1. Connections that have had a turn come first, so that work which has begun is finished.
 * 2. Of the others, the newest comes first. Under overload the oldest are about to time out or be evicted, so serving them in order would
 *    complete none.
 * 3. The end of a receive waits behind its bytes. CONN_RECV stays set until then, so the slot is not freed. */
#include "io_os_impl.h"

#include <errno.h>

enum { BUDGET_NS = 2000000, WAITING_BYTES = 16 << 10 };

struct waiting {
	struct chain_node listed;
	uint64_t tag;
	struct buf bytes;
	bool stopped; /* it has WAITING_BYTES, so its receive was cancelled */
	bool ended;
	int32_t end;  /* the result with which the receive has ended */
};

void os_set_costly(struct io *io, struct io_conn id, bool costly)
{
	struct os_conn *c = os_conn_get(os_of(io), id);
	if (c)
		c->flags = (uint16_t)(costly ? c->flags | CONN_COSTLY : c->flags & ~CONN_COSTLY);
}

void os_costly_receive(struct os *os, uint64_t tag, const uint8_t *bytes, int32_t res, bool more)
{
	struct os_conn *c = os_slot_at(os, os_tag_slot(tag));
	struct waiting *w = ids_get(&os->costly.by_tag, tag);
	if (!w) {
		w = calloc(1, sizeof *w);
		ENSURE(w != NULL);
		w->tag = tag;
		ids_put(&os->costly.by_tag, tag, w);
		chain_append(c->had_turn ? &os->costly.begun : &os->costly.fresh, &w->listed);
		c->flags |= CONN_WAITS;
	}
	if (res > 0)
		buf_append(&w->bytes, bytes, (size_t)res);
	w->ended = !more;
	w->end = res > 0 ? -EAGAIN : res;
	if (more && !w->stopped && w->bytes.len >= WAITING_BYTES) {
		w->stopped = true;
		os->driver->stop_receiving(os, os_tag_slot(tag), c);
	}
}

void os_costly_release(struct os *os, uint64_t tag)
{
	struct os_conn *c = os_slot_at(os, os_tag_slot(tag));
	struct waiting *w = ids_get(&os->costly.by_tag, tag);
	map64_remove(&os->costly.by_tag, map64_find(&os->costly.by_tag, tag));
	chain_leave(&w->listed);
	c->flags = (uint16_t)(c->flags & ~CONN_WAITS);
	c->had_turn = true;
	if (w->bytes.len > 0)
		os_received(os, tag, w->bytes.data, (int32_t)w->bytes.len, true);
	if (w->ended)
		os_received(os, tag, NULL, w->end, false);
	buf_free(&w->bytes);
	free(w);
}

static struct waiting *next_waiting(const struct os *os)
{
	struct chain_node *node = os->costly.begun.first ? os->costly.begun.first : os->costly.fresh.last;
	return node ? CONTAINER_OF(node, struct waiting, listed) : NULL;
}

void os_costly_run(struct os *os)
{
	const uint32_t callbacks = os->callbacks; /* not counted: a caller that reaps until all is quiet would wait for the whole queue */
	const uint64_t end_ns = os_now() + BUDGET_NS;
	do
		os_costly_release(os, next_waiting(os)->tag);
	while (next_waiting(os) && os_now() < end_ns);
	os->callbacks = callbacks;
	if (next_waiting(os))
		os->driver->nop(os, OS_TAG_OTHER); /* so that the next reap does not sleep */
}
