/* tests/unit/broker/relay_rig.h: the two ends of a relay, with shards that do nothing and a link whose lane the test empties itself. */
#pragma once

#include "broker/relay/relay_impl.h"

enum { RIG_CONNS = 128 };

struct rig_node {
	struct io io;
	struct shard shard;
	struct shard_cluster cluster;
	struct links links;
	struct node_link link;
	struct relay relay;
	struct conn *conns[RIG_CONNS];
	uint32_t count;
	uint64_t now_ns, received;
};
struct rig { struct rig_node leader, follower; };

static inline uint64_t rig_now(struct io *io) { return CONTAINER_OF(io, struct rig_node, io)->now_ns; }
static inline void rig_random(struct io *io, void *out, size_t len) { (void)io, memset(out, 7, len); }
static inline void rig_pause(struct io *io, struct io_conn conn, bool paused) { (void)io, (void)conn, (void)paused; }
static inline void rig_done(void *owner, void *ctx, int res) { (void)owner, (void)ctx, (void)res; }

static inline void rig_received(void *owner, void *ctx, struct span bytes)
{
	ENSURE(ctx && (uintptr_t)bytes.data % 8 == 0);
	((struct rig_node *)owner)->received += bytes.len;
}

static inline void *rig_accepted(void *owner, struct io_conn io, const char *peer, enum io_peer kind)
{
	struct rig_node *n = owner;
	(void)kind;
	if (n->count == RIG_CONNS)
		return NULL;
	struct conn *c = n->conns[n->count++] = zalloc(sizeof *c + strlen(peer) + 1);
	c->s = &n->shard;
	c->io = io;
	c->traffic = &traffic_none;
	c->closing = conn_relayed_in(c); /* so that the leader's shard writes no refusals */
	memcpy(c->peer, peer, strlen(peer) + 1);
	return c;
}

static inline void rig_node_open(struct rig_node *n, bool dialled, uint64_t memory_max)
{
	static const struct io_vtable calls = { .now_ns = rig_now, .random = rig_random, .pause = rig_pause };
	static const struct io_net_events events = { rig_accepted, rig_received, rig_done, rig_done, NULL };
	n->io = (struct io){ .v = &calls, .net = &events, .net_owner = n };
	n->shard.io = n->links.io = &n->io;
	n->shard.config = (struct shard_config){ .cluster = &n->cluster, .memory_max = memory_max, .out_buffer_soft = 1 << 20 };
	n->cluster.relay = &n->relay.port;
	n->cluster.move = conn_close;
	n->link = (struct node_link){ .all = &n->links, .stage = LINK_OPEN, .paced = true, .dialled = dialled, .peer.url = "tcp://127.0.0.1:1" };
	pace_begin(&n->link.pace, 500, 0, 100);
	relay_open(&n->relay, &n->links);
}

static inline void rig_hear(struct rig_node *n, struct span batch)
{
	relay_hear(&n->relay, &n->link, &(struct node_msg){ .kind = NODE_RELAY, .bytes = batch });
}

/* Ends a turn of `from`, and delivers its messages. Returns how many there were. */
static inline uint32_t rig_pass(struct rig_node *from, struct rig_node *to)
{
	struct buf *lane = &from->link.pace.lanes[LANE_RELAY].queue;
	uint32_t count = 0;
	(void)relay_run(&from->relay);
	for (size_t at = 0, used = 0; at < lane->len && to->link.stage == LINK_OPEN; at += used, count++) {
		struct node_msg m;
		char text[128];
		ENSURE(node_decode(span_sub(buf_span(lane), at, lane->len - at), lane->len, &m, &used, text) == ERR_OK);
		rig_hear(to, m.bytes);
	}
	lane->len = 0;
	return count;
}

/* The streams are numbered 3, 5, 7 and so on. */
static inline struct rig *rig_open(uint32_t clients, uint64_t cache_bytes)
{
	struct rig *r = zalloc(sizeof *r);
	rig_node_open(&r->leader, false, 8 * cache_bytes);
	rig_node_open(&r->follower, true, 1 << 30);
	for (uint32_t i = 0; i < clients; i++) {
		struct conn *c = rig_accepted(&r->follower, (struct io_conn){ i, 1 }, "127.0.0.1:2", IO_PEER_TCP);
		ENSURE(relay_begin(&r->follower.relay, c, &(struct frame){ .kind = FRAME_HELLO }, &r->follower.link));
	}
	ENSURE(rig_pass(&r->follower, &r->leader) == 1 && r->leader.count == clients);
	return r;
}

/* The leader's shard sends. */
static inline void rig_send(struct rig *r, uint32_t client, struct span bytes)
{
	struct io *io = &r->leader.relay.port.io;
	io->v->send(io, r->leader.conns[client]->io, bytes);
}

/* Runs until the client has read exactly these bytes. */
static inline void rig_expect(struct rig *r, uint32_t client, struct span bytes)
{
	struct conn *c = r->follower.conns[client];
	for (size_t at = 0; at < bytes.len;) {
		r->follower.now_ns += 1000000;
		uint32_t messages = rig_pass(&r->follower, &r->leader);
		messages += rig_pass(&r->leader, &r->follower);
		struct buf *out = conn_out(c);
		ENSURE(messages > 0 || out->len > 0);
		ENSURE(span_eq(buf_span(out), span_sub(bytes, at, out->len)));
		at += out->len;
		buf_free(out);
		r->follower.relay.port.moved(c);
	}
}

static inline void rig_node_close(struct rig_node *n)
{
	relay_link_ended(&n->relay, &n->link);
	ENSURE(n->relay.conns_in + n->relay.conns_out + n->relay.tail_bytes + n->relay.subscribers_out == 0);
	relay_close(&n->relay);
	pace_free(&n->link.pace);
	buf_free(&n->link.out);
	for (uint32_t i = 0; i < n->count; i++) {
		traffic_free(n->conns[i]);
		free(n->conns[i]);
	}
}

static inline void rig_close(struct rig *r)
{
	rig_node_close(&r->leader);
	rig_node_close(&r->follower);
	free(r);
}

/* Appends an EVENTS frame with `count` events of `size` bytes each. An event's content depends only on its id. */
static inline void rig_events(struct buf *out, uint32_t subscription, uint32_t first, uint32_t count, uint32_t size, uint32_t head_size)
{
	struct buf sizes = { 0 }, payload = { 0 };
	void *head = zalloc(head_size + 1);
	for (uint32_t id = first; id < first + count; id++) {
		buf_append(&sizes, &size, sizeof size);
		uint8_t *bytes = buf_extend(&payload, size);
		for (uint64_t i = 0, state = id; i < size; i++) {
			state = state * 6364136223846793005u + 1;
			bytes[i] = (uint8_t)(state >> 56);
		}
	}
	const struct msg_events m = { .id = { 1, first }, .head = span_of(head, head_size), .sizes = { (void *)sizes.data, count } };
	const struct span all = buf_span(&payload);
	size_t begin = out->len;
	msg_encode_events(out, &m, &all, 1);
	frame_set_correlation(out, begin, subscription);
	buf_free(&sizes);
	buf_free(&payload);
	free(head);
}
