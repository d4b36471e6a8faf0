/* broker/relay/relay.c: the table of relayed connections, their credit, and their turns on a link. See relay.h. */
#include "relay_impl.h"

enum {
	PIECE_BYTES = 64 << 10, /* connections take turns after this much */
	LANE_MAX = 1 << 20,
};

static uint64_t key_of(struct io_conn conn) { return ((uint64_t)conn.slot << 32 | conn.generation) + 1; }

/* ---- the table ---- */

void relayed_add(struct relayed *x, struct io_conn conn)
{
	x->send_limit = x->granted = RELAY_WINDOW_MIN;
	x->relay->conns_total++;
	chain_append(&x->relay->all, &x->listed);
	ids_put(&x->link->relay.by_id, x->id, x);
	ids_put(&x->relay->by_conn, key_of(conn), x);
}

struct relayed *relayed_of(const struct relay *r, struct io_conn conn) { return ids_get(&r->by_conn, key_of(conn)); }
void relayed_forget_conn(struct relay *r, struct io_conn conn) { map64_remove(&r->by_conn, map64_find(&r->by_conn, key_of(conn))); }

void relayed_free(struct relayed *x, bool quietly)
{
	struct map64 *by_id = &x->link->relay.by_id;
	if (!quietly)
		relayed_say(x, (struct node_relay){ .op = RELAY_END }, span_of(NULL, 0));
	map64_remove(by_id, map64_find(by_id, x->id));
	if (by_id->count == 0)
		map64_free(by_id, NULL);
	chain_leave(&x->ready);
	chain_leave(&x->listed);
	free(x);
}

/* ---- bytes and credit ---- */

void relayed_say(struct relayed *x, struct node_relay head, struct span bytes)
{
	struct node_msg m; /* not zeroed: the union is several kilobytes long */
	m.kind = NODE_RELAY;
	m.bytes = bytes;
	m.relay = head;
	m.relay.stream = x->id;
	m.relay.limit = x->granted;
	link_queue(x->link, LANE_RELAY, &m);
}

size_t relayed_send(struct relayed *x, struct span bytes)
{
	size_t allowed = (size_t)MIN_OF((uint64_t)bytes.len, x->send_limit - x->sent), len = MIN_OF(allowed, (size_t)PIECE_BYTES);
	if (len > 0)
		relayed_say(x, (struct node_relay){ .op = RELAY_DATA }, span_sub(bytes, 0, len));
	if (len < allowed)
		relayed_wake(x);
	x->sent += len;
	x->relay->bytes_total += len;
	return len;
}

/* The window grows with use, so that many idle connections have little credit between them. It shrinks when memory is short. */
void relayed_grant(struct relayed *x, size_t held)
{
	uint64_t most = MIN_OF(MAX_OF(conn_soft(x->conn) / 2, (size_t)RELAY_WINDOW_MIN), (size_t)RELAY_WINDOW_MAX);
	uint64_t window = MIN_OF(RELAY_WINDOW_MIN + x->received, most), limit = x->received + window - MIN_OF(window, (uint64_t)held);
	if (limit < x->granted + window / 4)
		return;
	x->granted = limit;
	relayed_say(x, (struct node_relay){ .op = RELAY_DATA }, span_of(NULL, 0));
}

void relay_hear(struct relay *r, struct node_link *l, const struct node_msg *m)
{
	struct relayed *x = m->relay.stream ? ids_get(&l->relay.by_id, m->relay.stream) : NULL;
	if (m->relay.op == RELAY_OPEN && (x || m->relay.stream == 0 || !l->paced)) {
		link_refuse(l, "RELAY opens stream %llu, which is not free", (unsigned long long)m->relay.stream);
	} else if (m->relay.op == RELAY_OPEN) {
		leader_accept(r, l, m);
	} else if (x) { /* otherwise this end has closed it, and the message was already under way */
		x->send_limit = MAX_OF(x->send_limit, m->relay.limit);
		x->received += m->bytes.len;
		r->bytes_total += m->bytes.len;
		relayed_wake(x);
		x->end->hear(x, m);
	}
}

/* A lane holds about one window of its link, so a small message never waits long behind large ones. */
bool relay_run(struct relay *r)
{
	bool work = false;
	for (struct node_link *l = r->all.first ? r->links->first : NULL; l; l = l->next) {
		while (l->relay.ready.first && pace_queued(&l->pace, LANE_RELAY) < MIN_OF(l->pace.window, (uint64_t)LANE_MAX)) {
			struct relayed *x = CONTAINER_OF(l->relay.ready.first, struct relayed, ready);
			chain_leave(&x->ready);
			work = x->end->step(x) || work;
		}
	}
	return work;
}

/* ---- ends ---- */

/* `l` NULL: on any link. Stopping one connection frees no other. */
static void stop_on(struct relay *r, const struct node_link *l, bool outgoing_only)
{
	for (struct chain_node *at = r->all.first, *next; at; at = next) {
		struct relayed *x = CONTAINER_OF(at, struct relayed, listed);
		next = at->next;
		if ((!l || x->link == l) && (!outgoing_only || x->end->outgoing))
			x->end->stop(x);
	}
}

void relay_end_outgoing(struct relay *r, struct node_link *l) { stop_on(r, l, true); }
void relay_end_all(struct relay *r) { stop_on(r, NULL, false); }

void relay_link_ended(struct relay *r, struct node_link *l)
{
	if (l->relay.by_id.count > 0)
		stop_on(r, l, false);
}

void relay_open(struct relay *r, struct links *links)
{
	*r = (struct relay){ .links = links };
	follower_open(&r->port);
	leader_open(&r->port);
}

void relay_close(struct relay *r)
{
	ENSURE(!r->all.first);
	map64_free(&r->by_conn, NULL);
}

void relay_figures(const struct relay *r, struct figures *out)
{
	figure(out, "relay_conns_in", (double)r->conns_in);
	figure(out, "relay_conns_out", (double)r->conns_out);
	figure(out, "relay_conns_total", (double)r->conns_total);
	figure(out, "relay_bytes_total", (double)r->bytes_total);
}
