/* broker/relay/leader.c: the leader's end of a relayed connection: it behaves as a socket does behind `struct io` (storage/io/io.h).
 *
 * 1. Bytes go to the shard as they arrive. A paused connection gets no new credit.
 * 2. `sent` comes when all bytes of a send are in a batch, and `closed` comes last, exactly once.
 * 3. As with a socket, a paused connection learns that its client has gone only when it reads again or sends.
 * 4. After relay_stay, the shard sees no more bytes. Frames are skipped up to the client's HELLO, which goes back to the follower. */
#include "broker/session/door/admission.h"
#include "broker/session/permit.h"
#include "relay_impl.h"
#include "wire/base/local_address.h"

#include <errno.h>

struct incoming {
	struct relayed base;
	bool send_busy, client_gone;
	bool cut; /* the follower has ended the stream, but the client may have written more */
	bool closing, aborting;      /* by the shard */
	bool stays;
	struct buf rest;             /* if it stays: the client's bytes from the start of a frame, */
	size_t skip;                 /* or how many are left of a large frame */
	struct cache_cursor sending; /* what is left of the shard's send */
	struct io_conn io;
	struct origin origin;
	char certificate[];
};

static struct incoming *incoming_of(struct relayed *x) { return CONTAINER_OF(x, struct incoming, base); }

static struct incoming *find(struct io *io, struct io_conn conn)
{
	struct relayed *x = relayed_of(CONTAINER_OF(io, struct relay, port.io), conn);
	return x ? incoming_of(x) : NULL;
}

static void finish(struct incoming *in)
{
	struct relay *r = in->base.relay;
	const struct io *io = r->links->io;
	if (in->send_busy)
		io->net->sent(io->net_owner, in->base.conn, -ECONNRESET);
	if (in->base.conn)
		io->net->closed(io->net_owner, in->base.conn, in->client_gone && !in->cut ? 0 : -ECONNABORTED);
	relayed_forget_conn(r, in->io);
	r->staying -= in->stays;
	buf_free(&in->rest);
	r->conns_in--;
	struct relay_link *via = in->base.via;
	if (in->base.subscriber && --via->subscribers == 0) {
		cache_clear(&via->cache);
		relay_item_write(&via->batch, &(struct relay_item){ .op = RELAY_FORGET });
	}
	relayed_free(&in->base, in->client_gone);
}

static void send_piece(struct incoming *in)
{
	struct relayed *x = &in->base;
	struct relay_item item;
	size_t allowed = relayed_allowed(x);
	while (in->sending.rest.len > 0 && cache_next(&x->via->cache, &in->sending, allowed, &item)) {
		allowed -= relay_item_carries(&item);
		relayed_say(x, item);
		if (item.op != RELAY_DATA && !x->subscriber) {
			x->subscriber = true;
			x->via->subscribers++;
		}
	}
	if (in->sending.rest.len > 0 && relayed_allowed(x) > allowed)
		relayed_wake(x);
}

static bool step(struct relayed *x)
{
	struct incoming *in = incoming_of(x);
	const struct io *io = x->relay->links->io;
	bool work = false;
	if (in->aborting || (in->client_gone && (in->send_busy || !x->paused)) || (in->closing && !in->send_busy && !in->stays)) {
		finish(in);
		return true;
	}
	if (!x->paused && x->granted < x->received + x->window - x->window / 8)
		relayed_grant(x, 0);
	send_piece(in);
	relayed_send_credit(x);
	if (in->send_busy && in->sending.rest.len == 0) {
		in->send_busy = false;
		work = x->conn->starved;
		io->net->sent(io->net_owner, x->conn, 0);
		work = work || x->conn->dirty;
		if (in->closing)
			relayed_wake(x);
	}
	return work;
}

static void distrust(struct conn *c, struct span reason)
{
	char why[256];
	(void)snprintf(why, sizeof why, "%.*s", (int)MIN_OF(reason.len, sizeof why), reason.len ? (const char *)reason.data : "");
	if (c->session)
		(void)permit_credentials_ended(c->session, why);
	else
		conn_error(c, ERR_PERMISSION, why, 0, 0, true);
}

static void find_hello(struct incoming *in, struct span bytes)
{
	size_t skipped = MIN_OF(in->skip, bytes.len), at = 0, used, need;
	struct frame frame;
	char text[128];
	enum err e;
	in->skip -= skipped;
	buf_append(&in->rest, bytes.data + skipped, bytes.len - skipped);
	while ((e = frame_decode(span_sub(buf_span(&in->rest), at, in->rest.len - at), LIMIT_FRAME_BYTES, &frame, &used, &need, text)) == ERR_OK &&
	       (frame.kind != FRAME_HELLO || used > LIMIT_HANDSHAKE_BYTES))
		at += used;
	if (e == ERR_OK) {
		relayed_say(&in->base, (struct relay_item){ .op = RELAY_AGAIN, .bytes = span_sub(buf_span(&in->rest), at, used) });
		in->client_gone = true;
	} else if (e == ERR_AGAIN && need > LIMIT_HANDSHAKE_BYTES) {
		in->skip = need - (in->rest.len - at);
		at = in->rest.len;
	}
	if (e == ERR_AGAIN)
		buf_consume(&in->rest, at);
	else
		finish(in);
}

bool relay_stay(struct relay *r, struct conn *c)
{
	struct incoming *in = conn_relayed_in(c) ? find(&r->port.io, c->io) : NULL;
	if (!in || !(in->base.via->link->state.flags & NODE_TAKES_BACK))
		return false;
	in->stays = true;
	in->base.paused = false;
	r->staying++;
	buf_append(&in->rest, c->traffic->in.data, c->traffic->in.len);
	return true;
}

static void hear(struct relayed *x, const struct relay_item *item)
{
	struct incoming *in = incoming_of(x);
	const struct io *io = x->relay->links->io;
	if (in->send_busy || relayed_runs_low(x)) /* otherwise new credit goes out with the next reply */
		relayed_wake(x);
	if (item->op == RELAY_END) {
		in->client_gone = true;
		in->cut = item->credit != RELAY_END_WHOLE;
		if (!x->paused) /* at once: the client may already be resuming its session */
			finish(in);
	} else if (item->op == RELAY_CLOSE) {
		shard_time(x->conn->s);
		x->conn->s->config.cluster->move(x->conn);
	} else if (item->op == RELAY_DISTRUST) {
		distrust(x->conn, item->bytes);
	} else if (item->bytes.len > 0 && in->stays) {
		find_hello(in, item->bytes);
	} else if (item->bytes.len > 0 && !in->closing) {
		io->net->received(io->net_owner, x->conn, item->bytes);
	}
}

static void stop(struct relayed *x)
{
	send_piece(incoming_of(x));
	finish(incoming_of(x));
}

/* ---- what the shard calls ---- */

static void conn_send(struct io *io, struct io_conn conn, struct span bytes)
{
	struct incoming *in = find(io, conn);
	if (!in)
		return;
	ENSURE(!in->send_busy);
	in->send_busy = true;
	in->sending.rest = bytes;
	relayed_wake(&in->base);
}

static void conn_pause(struct io *io, struct io_conn conn, bool paused)
{
	struct incoming *in = find(io, conn);
	if (!in)
		return;
	in->base.paused = paused;
	relayed_wake(&in->base);
}

static void conn_end(struct io *io, struct io_conn conn, bool abort)
{
	struct incoming *in = find(io, conn);
	if (!in)
		return;
	in->closing = true;
	in->aborting = in->aborting || abort;
	relayed_wake(&in->base);
}

static struct origin origin_of(const struct conn *c)
{
	const struct incoming *in = find(&c->s->config.cluster->relay->io, c->io);
	return in ? in->origin : (struct origin){ .uid = -1 };
}

void leader_open(struct relay_port *port)
{
	static const struct io_vtable calls = { .send = conn_send, .pause = conn_pause, .close_conn = conn_end };
	port->io.v = &calls;
	port->origin = origin_of;
}

/* ---- the beginning ---- */

static uint32_t cache_size(const struct shard *s)
{
	uint32_t size = RELAY_CACHE_BYTES;
	while (size > s->config.memory_max / 8 && size > RELAY_PIECE_BYTES)
		size /= 2;
	return size;
}

/* A loopback address or a unix socket means something else on each machine, so it gets the name of its node: "127.0.0.1:40112@b". */
static void name_peer(const struct node_link *l, struct span peer, uint32_t flags, char *out, size_t size)
{
	bool elsewhere = flags & RELAY_NEAR && !url_is_local(l->peer.url);
	(void)snprintf(out, size, "%.*s%s%s", (int)peer.len, (const char *)peer.data, elsewhere ? "@" : "", elsewhere ? l->peer.name : "");
}

const char *leader_accept(struct relay *r, struct relay_link *via, const struct relay_item *item)
{
	static const struct relayed_end end = { false, step, hear, stop };
	const struct relay_client *open = &item->with.client;
	const struct span address = span_sub(item->bytes, 0, open->peer_len);
	const struct span certificate = span_sub(item->bytes, address.len, item->bytes.len - address.len);
	const struct io *io = r->links->io;
	char peer[128 + NODE_NAME];
	if (address.len == 0 || !peer_is_plain(address) || certificate.len > TLS_NAME_BYTES)
		return "the client's address or certificate name is invalid";
	struct incoming *in = zalloc(sizeof *in + certificate.len);
	uint64_t number = ++r->last_id;
	if (certificate.len > 0)
		memcpy(in->certificate, certificate.data, certificate.len);
	in->io = (struct io_conn){ CONN_SLOT_RELAYED | (uint32_t)(number >> 32), (uint32_t)number };
	in->origin = (struct origin){ .certificate = span_of(in->certificate, certificate.len), .uid = open->uid,
				      .tls = open->flags & RELAY_TLS, .near = open->flags & RELAY_NEAR, .admin = open->flags & RELAY_ADMIN,
				      .gateway = open->flags & RELAY_GATEWAY, .open = open->flags & RELAY_UNGUARDED };
	in->base = (struct relayed){ .relay = r, .end = &end, .via = via, .id = item->stream };
	relayed_add(&in->base, in->io);
	r->conns_in++;
	name_peer(via->link, address, open->flags, peer, sizeof peer);
	in->base.conn = io->net->accepted(io->net_owner, in->io, peer, open->flags & RELAY_UNIX ? IO_PEER_LOCAL : IO_PEER_TCP);
	if (!in->base.conn)
		finish(in);
	else if (via->subscribers == 0)
		via->cache.size = cache_size(in->base.conn->s);
	return NULL;
}
