/* broker/session/conn_disown.c: ignores the events of connections that the I/O layer still has after the shard has ended. */
#include "session.h"

static void *dead_accepted(void *owner, struct io_conn io, const char *peer, enum io_peer kind)
{
	(void)owner;
	(void)io;
	(void)peer;
	(void)kind;
	return NULL;
}

static void dead_received(void *owner, void *ctx, struct span bytes)
{
	(void)owner;
	(void)ctx;
	(void)bytes;
}

static void dead_sent(void *owner, void *ctx, int res)
{
	(void)owner;
	(void)ctx;
	(void)res;
}

static const struct io_net_events dead_events = {
	.accepted = dead_accepted, .received = dead_received, .sent = dead_sent, .closed = dead_sent,
};

void conns_disown(struct io *io)
{
	io->net = &dead_events;
	io->net_owner = NULL;
	io->net_prefetch = NULL;
}
