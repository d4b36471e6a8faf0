/* storage/io/io_os_costly.c: rations input that takes milliseconds to handle, such as TLS handshakes.
 *
 * The input of a costly connection waits here. Each reap serves all other connections first, and then these for BUDGET_NS.
 *
 * 1. Connections that have had a turn come first, so that work which has begun is finished.
 * 2. Of the others, the newest and the oldest take turns. Under overload, the oldest of a crowd are about to be evicted, so serving only
 *    them would complete none. Serving only the newest would starve a client from another address, which is not evicted.
 * 3. The end of a receive waits behind its bytes. CONN_RECV stays set until then, so the slot is not freed.
 * 4. If a connection has ever had a turn, its close or reset by the peer waits here too. Freeing thousands of TLS sessions in one reap
 *    would take most of an election timeout. */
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

static uint64_t next_tag(struct os *os)
{
	struct chain_node *node = os->costly.begun.first;
	if (!node) {
		os->costly.takes_oldest = !os->costly.takes_oldest;
		node = os->costly.takes_oldest ? os->costly.fresh.first : os->costly.fresh.last;
	}
	return CONTAINER_OF(node, struct waiting, listed)->tag;
}

void os_costly_run(struct os *os)
{
	const uint64_t end_ns = os_now() + BUDGET_NS;
	for (bool in_budget = !os->costly.suspended; in_budget && os->costly.by_tag.count > 0; in_budget = os_now() < end_ns)
		os_costly_release(os, next_tag(os));
	if (os->costly.by_tag.count > 0)
		os->driver->nop(os, OS_TAG_OTHER); /* so that the next reap does not sleep */
}
