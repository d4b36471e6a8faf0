/* broker/relay/batch.h: the bytes of a RELAY message, which are items of any number of connections. docs/protocol.md has the layout.
 *
 * 1. Each item, and the `bytes` in it, start at a multiple of 8. So the shard handles a client's frames where they have arrived.
 * 2. relay_item_read makes every check that needs no state. */
#pragma once

#include "wire/base/span.h"

enum {
	RELAY_PIECE_BYTES = 64 << 10, /* the limit of an item's `bytes`, and of a repeated range */
	RELAY_CACHE_BYTES = 8 << 20,  /* the limit of a link's event cache */
	RELAY_END_WHOLE = 1,          /* as the `credit` of a follower's END: the client has closed, and all that it wrote was passed on */
};

enum relay_op {
	RELAY_DATA,     /* bytes of the connection. Without any, it only gives credit */
	RELAY_END,      /* the sender has forgotten the stream */
	RELAY_OPEN,     /* from the follower: a new stream. The bytes are the client's address, then the name in its certificate */
	RELAY_DISTRUST, /* from the follower: the client's certificate is revoked. The bytes are the reason */
	RELAY_STORE,    /* from the leader: like DATA, and the last range.len bytes also go into the cache */
	RELAY_REPEAT,   /* from the leader: like DATA, and that range of the cache follows the bytes */
	RELAY_FORGET,   /* from the leader, with stream 0: the cache is empty again */
	RELAY_CLOSE,    /* from a follower that is stopping: the leader lets the client's calls finish, sends what it has queued, and then END */
	RELAY_AGAIN,    /* from a leader that hands over: like END, but the connection stays. The bytes are the client's next HELLO */
	RELAY_OPS,
};

/* What the follower knows of the client, by its own listeners and settings. */
enum relay_flag {
	RELAY_UNIX = 1,
	RELAY_TLS = 2,
	RELAY_NEAR = 4,       /* it runs on the follower's machine */
	RELAY_ADMIN = 8,      /* its user administers the broker over the unix socket */
	RELAY_GATEWAY = 16,   /* its user may name a HELLO.peer */
	RELAY_UNGUARDED = 32, /* it may connect while there is no principal */
};

struct relay_range { uint32_t offset, len; };
struct relay_client { int64_t uid; uint32_t flags, peer_len; };

struct relay_item {
	uint64_t stream;
	uint32_t credit; /* the receiver may send this many more bytes on the stream */
	enum relay_op op;
	union {
		struct relay_range range;   /* STORE and REPEAT */
		struct relay_client client; /* OPEN */
	} with;
	struct span bytes;
};

/* Appends an item to a batch. */
void relay_item_write(struct buf *batch, const struct relay_item *item);
/* Reads the next item, which borrows from the batch. Returns NULL, or a text that says why the item is invalid. */
const char *relay_item_read(struct reader *batch, struct relay_item *out);

/* How many bytes of its connection the item stands for. These count against the credit. */
static inline size_t relay_item_carries(const struct relay_item *item)
{
	if (item->op == RELAY_REPEAT)
		return item->bytes.len + item->with.range.len;
	return item->op == RELAY_DATA || item->op == RELAY_STORE ? item->bytes.len : 0;
}
