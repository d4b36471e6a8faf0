/* broker/relay/relay.c: the table of relayed connections, their credit, and their turns on a link. See relay.h. */
#include "relay_impl.h"
#include "wire/base/prefetch.h"

enum {
	BATCH_BYTES = 64 << 10, /* a batch of this size is complete */
	LANE_MAX = 1 << 20,
	TURN_BYTES = 4 << 20,   /* of connections, for each link and turn. Repeated events take almost no space in the lane */
	GROUP_ITEMS = 16,       /* so many items are read, and their connections prefetched, at a time */
	BUSY_CLIENTS = 16,      /* a batch with replies for so many clients makes a follower busy for BUSY_NS */
	BUSY_NS = 10 * 1000 * 1000,
	GATHER_NS = 500 * 1000, /* a busy follower waits this long for a batch to fill */
};

static uint64_t key_of(struct io_conn conn) { return ((uint64_t)conn.slot << 32 | conn.generation) + 1; }

/* ---- the table ---- */

struct relay_link *relay_link_of(struct relay *r, struct node_link *l)
{
	if (!l->relay.state) {
		struct relay_link *via = l->relay.state = zalloc(sizeof *via);
		via->link = l;
		r->links->io->v->random(r->links->io, &via->cache.seed, sizeof via->cache.seed);
		chain_append(&r->used, &via->listed);
	}
	return l->relay.state;
}

static void relay_link_free(struct relay_link *via)
{
	chain_leave(&via->listed);
	buf_free(&via->batch);
	buf_free(&via->cached);
	free(via);
}

void relayed_add(struct relayed *x, struct io_conn conn)
{
	x->send_limit = x->granted = x->window = RELAY_WINDOW_MIN;
	x->relay->conns_total++;
	chain_append(&x->relay->all, &x->listed);
	ids_put(&x->via->by_id, x->id, x);
	ids_put(&x->relay->by_conn, key_of(conn), x);
}

struct relayed *relayed_of(const struct relay *r, struct io_conn conn) { return ids_get(&r->by_conn, key_of(conn)); }
void relayed_forget_conn(struct relay *r, struct io_conn conn) { map64_remove(&r->by_conn, map64_find(&r->by_conn, key_of(conn))); }

void relayed_free(struct relayed *x, bool quietly)
{
	struct map64 *by_id = &x->via->by_id;
	if (!quietly)
		relayed_say(x, (struct relay_item){ .op = RELAY_END });
	map64_remove(by_id, map64_find(by_id, x->id));
	if (by_id->count == 0)
		map64_free(by_id, NULL);
	chain_leave(&x->ready);
	chain_leave(&x->listed);
	free(x);
}

/* ---- sending ---- */

static void send_batch(struct relay *r, struct relay_link *via)
{
	if (via->batch.len == 0)
		return;
	struct node_msg m; /* not zeroed: the union is several kilobytes long */
	m.kind = NODE_RELAY;
	m.bytes = buf_span(&via->batch);
	link_queue(via->link, LANE_RELAY, &m);
	r->batches_total++;
	r->link_bytes_total += via->batch.len;
	via->batch.len = 0;
	via->gather_until_ns = 0;
}

static void count_bytes(struct relay *r, const struct relay_item *item)
{
	r->bytes_total += relay_item_carries(item);
	r->repeated_bytes_total += item->op == RELAY_REPEAT ? item->with.range.len : 0;
}

void relayed_say(struct relayed *x, struct relay_item item)
{
	item.stream = x->id;
	item.credit = x->credit;
	x->granted += x->credit;
	x->credit = 0;
	x->sent += relay_item_carries(&item);
	count_bytes(x->relay, &item);
	relay_item_write(&x->via->batch, &item);
	if (x->via->batch.len >= BATCH_BYTES)
		send_batch(x->relay, x->via);
}

/* The window grows with use, so that many idle connections have little credit between them. It shrinks when memory is short. */
void relayed_grant(struct relayed *x, size_t held)
{
	uint64_t most = conn_soft(x->conn) / 2;
	if (x->subscriber && x->end->outgoing) /* repeated events can use up the credit of all subscribers at once */
		most = MIN_OF(most, x->conn->s->config.memory_max / 4 / x->relay->subscribers_out);

	const bool is_in_burst = x->conn->s->config.memory_cap > 0 && x->conn->s->conns.intake.limits_reads;
	if (!x->end->outgoing && is_in_burst) /* it can use up the credit of all producers at once */
		most = MIN_OF(most, x->conn->s->config.memory_max / 4 / x->relay->conns_in);
	most = MIN_OF(MAX_OF(most, (uint64_t)RELAY_WINDOW_MIN), (uint64_t)RELAY_WINDOW_MAX);
	x->window = (uint32_t)MIN_OF(RELAY_WINDOW_MIN + x->received, most);
	uint64_t limit = (x->received + x->window - MIN_OF((size_t)x->window, held)) / 8 * 8; /* keeps the next piece aligned */
	x->credit = (uint32_t)(limit - MIN_OF(limit, x->granted));
}

void relayed_send_credit(struct relayed *x)
{
	if (x->credit >= x->window / 4)
		relayed_say(x, (struct relay_item){ .op = RELAY_DATA });
}

/* The responses of many clients arrive one by one. Sent like that, each would cost both nodes a system call and a turn. */
static void send_or_gather(struct relay *r, struct relay_link *via)
{
	uint64_t now_ns = io_now_ns(r->links->io);
	if (via->gather_until_ns == 0 && now_ns < via->busy_until_ns)
		via->gather_until_ns = now_ns + GATHER_NS;
	if (now_ns < via->gather_until_ns)
		r->due_ns = MIN_OF(r->due_ns, via->gather_until_ns);
	else
		send_batch(r, via);
}

/* A lane holds about one window of its link, so a small message never waits long behind large ones. */
static bool run_link(struct relay *r, struct relay_link *via)
{
	const struct pace *pace = &via->link->pace;
	uint64_t bytes_max = r->bytes_total + TURN_BYTES;
	bool work = false;
	while (via->ready.first && pace_queued(pace, LANE_RELAY) < MIN_OF(pace->window, (uint64_t)LANE_MAX) && r->bytes_total < bytes_max) {
		struct relayed *x = CONTAINER_OF(via->ready.first, struct relayed, ready);
		chain_leave(&x->ready);
		work = x->end->step(x) || work;
	}
	if (via->batch.len > 0)
		send_or_gather(r, via);
	return work || r->bytes_total >= bytes_max;
}

bool relay_run(struct relay *r)
{
	bool work = false;
	r->due_ns = UINT64_MAX;
	for (struct chain_node *at = r->used.first; at; at = at->next)
		work = run_link(r, CONTAINER_OF(at, struct relay_link, listed)) || work;
	return work;
}

/* ---- receiving ---- */

/* Returns false if the item's range is outside the follower's cache. */
static bool update_cache(struct buf *cached, const struct relay_item *item)
{
	const struct relay_range *range = &item->with.range;
	if (item->op == RELAY_FORGET)
		buf_free(cached);
	if (item->op == RELAY_STORE)
		return cache_store(cached, range->offset, span_sub(item->bytes, item->bytes.len - range->len, range->len));
	return item->op != RELAY_REPEAT || (size_t)range->offset + range->len <= cached->len;
}

/* Returns NULL, or a text that says why the item is invalid. Counts the `clients` of this node that are likely to respond. */
static const char *hear_item(struct relay *r, struct relay_link *via, const struct relay_item *item, uint32_t *clients)
{
	struct relayed *x = item->stream ? ids_get(&via->by_id, item->stream) : NULL;
	if (item->op == RELAY_OPEN)
		return x || item->stream % 2 == via->link->dialled ? "a new stream's number is not free" : leader_accept(r, via, item);
	if (!update_cache(&via->cached, item))
		return "a range is outside the event cache";
	if (!x) /* this end has closed it, and the item was already under way */
		return NULL;
	if (x->end->outgoing ? item->op == RELAY_DISTRUST || item->op == RELAY_CLOSE
			     : item->op == RELAY_STORE || item->op == RELAY_REPEAT || item->op == RELAY_AGAIN)
		return "an item comes from the wrong end of its stream";
	x->received += relay_item_carries(item);
	if (x->end->outgoing && x->received > x->granted) /* a follower may exceed it, with the last bytes of a client that has closed */
		return "a stream has exceeded its credit";
	x->send_limit += MIN_OF((uint64_t)item->credit, UINT64_MAX - x->send_limit);
	*clients += x->end->outgoing && item->op == RELAY_DATA && item->bytes.len > 0;
	count_bytes(r, item);
	x->end->hear(x, item);
	return NULL;
}

static void prefetch_connections(const struct relay_link *via, const struct relay_item *items, size_t count)
{
	const struct relayed *found[GROUP_ITEMS];
	void *conns[GROUP_ITEMS];
	uint32_t open = 0;
	for (size_t i = 0; i < count; i++) {
		found[i] = items[i].stream ? ids_get(&via->by_id, items[i].stream) : NULL;
		prefetch(found[i], sizeof(struct relayed));
	}
	for (size_t i = 0; i < count; i++)
		if (found[i] && found[i]->conn)
			conns[open++] = found[i]->conn;
	conns_prefetch(conns, open);
}

void relay_hear(struct relay *r, struct node_link *l, const struct node_msg *m)
{
	struct relay_link *via = relay_link_of(r, l);
	struct reader batch = { m->bytes, false };
	const char *invalid = l->paced ? NULL : "the link is not paced";
	uint32_t clients = 0;
	r->batches_total++;
	r->link_bytes_total += m->bytes.len;
	while (!invalid && batch.rest.len > 0) {
		struct relay_item items[GROUP_ITEMS];
		size_t count = 0;
		while (!invalid && batch.rest.len > 0 && count < GROUP_ITEMS)
			invalid = relay_item_read(&batch, &items[count++]);
		if (!invalid)
			prefetch_connections(via, items, count);
		for (size_t i = 0; !invalid && i < count; i++)
			invalid = hear_item(r, via, &items[i], &clients);
	}
	if (invalid)
		link_refuse(l, "protocol error: invalid RELAY message: %s", invalid);
	else if (clients >= BUSY_CLIENTS)
		via->busy_until_ns = io_now_ns(r->links->io) + BUSY_NS;
}

/* ---- ends ---- */

/* `l` NULL: on any link. Stopping one connection frees no other. */
static void stop_on(struct relay *r, const struct node_link *l, bool outgoing_only)
{
	for (struct chain_node *at = r->all.first, *next; at; at = next) {
		struct relayed *x = CONTAINER_OF(at, struct relayed, listed);
		next = at->next;
		if ((!l || x->via->link == l) && (!outgoing_only || x->end->outgoing))
			x->end->stop(x);
	}
	for (struct chain_node *at = r->used.first; at; at = at->next)
		send_batch(r, CONTAINER_OF(at, struct relay_link, listed));
}

void relay_drain(struct relay *r)
{
	for (struct chain_node *at = r->all.first; at; at = at->next) {
		struct relayed *x = CONTAINER_OF(at, struct relayed, listed);
		if (x->end->outgoing && x->conn) /* a client that has gone may have left its last reports */
			relayed_say(x, (struct relay_item){ .op = RELAY_CLOSE });
	}
}

void relay_end_outgoing(struct relay *r, struct node_link *l) { stop_on(r, l, true); }
void relay_end_all(struct relay *r) { stop_on(r, NULL, false); }

void relay_link_ended(struct relay *r, struct node_link *l)
{
	if (!l->relay.state)
		return;
	stop_on(r, l, false);
	relay_link_free(l->relay.state);
	l->relay.state = NULL;
}

void relay_open(struct relay *r, struct links *links)
{
	*r = (struct relay){ .links = links, .due_ns = UINT64_MAX };
	follower_open(&r->port);
	leader_open(&r->port);
}

void relay_close(struct relay *r)
{
	ENSURE(!r->all.first);
	for (struct chain_node *at = r->used.first, *next; at; at = next) {
		next = at->next;
		relay_link_free(CONTAINER_OF(at, struct relay_link, listed));
	}
	map64_free(&r->by_conn, NULL);
}

void relay_figures(const struct relay *r, struct figures *out)
{
	figure(out, "relay_conns_in", (double)r->conns_in);
	figure(out, "relay_conns_out", (double)r->conns_out);
	figure(out, "relay_conns_total", (double)r->conns_total);
	figure(out, "relay_bytes_total", (double)r->bytes_total);
	figure(out, "relay_link_bytes_total", (double)r->link_bytes_total);
	figure(out, "relay_repeated_bytes_total", (double)r->repeated_bytes_total);
	figure(out, "relay_batches_total", (double)r->batches_total);
}
