/* broker/relay/follower.c: the follower's end of a relayed connection: it vouches for the client and passes its bytes on.
 *
 * 1. Bytes wait in the buffers of the client's connection, so they count against this node's memory_max.
 * 2. What a client has sent before it closed still reaches the leader: it may be a report or a GOODBYE. */
#include "broker/session/admission.h"
#include "relay_impl.h"

enum {
	WAITING_MAX = 256 << 10,  /* a client is not read while more than this waits for the leader; less when memory is short */
	OPEN_BACKLOG = 4 << 20,   /* no connection is opened while more than this is in the lane */
};

struct outgoing {
	struct relayed base;
	struct buf tail; /* traffic.in of a client that has gone */
	size_t at;       /* this much of traffic.in, or of the tail, has been sent */
	bool distrusted; /* nothing more is passed on to the leader */
};

static struct relay *relay_of(const struct conn *c) { return CONTAINER_OF(c->s->config.cluster->relay, struct relay, port); }
static struct outgoing *outgoing_of(struct relayed *x) { return CONTAINER_OF(x, struct outgoing, base); }

static struct span waiting(const struct outgoing *o)
{
	struct span all = buf_span(o->base.conn ? &o->base.conn->traffic->in : &o->tail);
	return all.len > o->at && !o->distrusted ? span_sub(all, o->at, all.len - o->at) : span_of(NULL, 0);
}

static void throttle(struct outgoing *o)
{
	struct conn *c = o->base.conn;
	bool full = o->distrusted || waiting(o).len > MIN_OF(conn_soft(c) / 4, (size_t)WAITING_MAX);
	if (full || o->base.paused)
		c->s->io->v->pause(c->s->io, c->io, full);
	o->base.paused = full;
}

static void finish(struct outgoing *o, bool quietly)
{
	struct relay *r = o->base.relay;
	struct conn *c = o->base.conn;
	if (c) {
		relayed_forget_conn(r, c->io);
		conn_close(c);
	}
	r->conns_out--;
	o->base.link->relay.outgoing--;
	r->tail_bytes -= o->tail.cap;
	buf_free(&o->tail);
	relayed_free(&o->base, quietly);
}

static bool step(struct relayed *x)
{
	struct outgoing *o = outgoing_of(x);
	struct conn *c = x->conn;
	o->at += relayed_send(x, waiting(o));
	if (!c && waiting(o).len == 0)
		finish(o, false);
	if (!c || c->closing)
		return false;
	struct buf *in = &traffic_of(c)->in;
	if (o->at > 0 && 2 * o->at >= in->len) {
		buf_consume(in, o->at);
		o->at = 0;
	}
	if (in->len == 0 && conn_is_crowded(c))
		traffic_shrink(c);
	relayed_grant(x, conn_queued(c));
	throttle(o);
	return false;
}

static void hear(struct relayed *x, const struct node_msg *m)
{
	struct conn *c = x->conn;
	if (m->relay.op == RELAY_END) {
		finish(outgoing_of(x), true);
	} else if (c && !c->closing && m->bytes.len > 0) {
		buf_append(conn_out(c), m->bytes.data, m->bytes.len);
		conn_touch(c);
	}
}

static void stop(struct relayed *x)
{
	(void)relayed_send(x, waiting(outgoing_of(x)));
	finish(outgoing_of(x), false);
}

/* ---- what the shard reports ---- */

static bool carries(const struct conn *c) { return !conn_relayed_in(c) && relayed_of(relay_of(c), c->io); }

static void on_moved(struct conn *c)
{
	struct relayed *x = relayed_of(relay_of(c), c->io);
	relayed_wake(x);
	throttle(outgoing_of(x));
}

/* The tail needs no credit: the leader's limits apply to it, and waiting could keep it here for ever. */
static void on_ended(struct conn *c)
{
	struct relay *r = relay_of(c);
	struct relayed *x = relayed_of(r, c->io);
	struct outgoing *o = outgoing_of(x);
	if (waiting(o).len > 0 && r->tail_bytes < c->s->config.memory_max / 8) {
		o->tail = c->traffic->in;
		traffic_of(c)->in = (struct buf){ NULL, 0, 0 };
		r->tail_bytes += o->tail.cap;
	}
	relayed_forget_conn(r, c->io);
	x->conn = NULL;
	x->send_limit = UINT64_MAX;
	relayed_wake(x);
}

/* Only the leader knows where a frame ends, so the leader sends the refusal. */
static void on_distrusted(struct conn *c, const char *why)
{
	struct relayed *x = relayed_of(relay_of(c), c->io);
	relayed_say(x, (struct node_relay){ .op = RELAY_DISTRUST }, span_str(why));
	outgoing_of(x)->distrusted = true;
	throttle(outgoing_of(x));
}

void follower_open(struct relay_port *port)
{
	port->carries = carries;
	port->moved = on_moved;
	port->ended = on_ended;
	port->distrusted = on_distrusted;
}

/* ---- the beginning ---- */

static struct node_relay vouch_for(const struct conn *c)
{
	const struct origin o = door_origin(c);
	return (struct node_relay){ .op = RELAY_OPEN, .peer = span_str(c->peer), .certificate = o.certificate, .uid = o.uid,
				    .flags = (c->local ? RELAY_UNIX : 0u) | (o.tls ? RELAY_TLS : 0u) | (o.near ? RELAY_NEAR : 0u) |
					     (o.admin ? RELAY_ADMIN : 0u) | (o.gateway ? RELAY_GATEWAY : 0u) | (o.open ? RELAY_UNGUARDED : 0u) };
}

bool relay_begin(struct relay *r, struct conn *c, const struct frame *hello, struct node_link *to)
{
	static const struct relayed_end end = { true, step, hear, stop };
	if (pace_queued(&to->pace, LANE_RELAY) > OPEN_BACKLOG)
		return false;
	struct outgoing *o = zalloc(sizeof *o);
	o->base = (struct relayed){ .relay = r, .end = &end, .link = to, .conn = c,
				    .id = 2 * ++r->last_id + to->dialled }; /* the two ends of a link never choose the same */
	relayed_add(&o->base, c->io);
	r->conns_out++;
	to->relay.outgoing++;
	door_passed(c);

	struct buf first = { NULL, 0, 0 };
	size_t begin = frame_begin(&first, hello->kind, hello->correlation);
	buf_append(&first, hello->meta.data, hello->meta.len);
	frame_meta_done(&first, begin);
	frame_end(&first, begin);
	relayed_say(&o->base, vouch_for(c), buf_span(&first));
	o->base.sent = first.len;
	buf_free(&first);
	return true;
}
