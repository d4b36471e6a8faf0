/* fuzz/fuzz_link.c: any bytes on a link between nodes, in pieces: of a stranger, or of a node that has proved the key.
 *
 * Properties: no stranger's link opens, and the owner hears nothing of it; a message that is written again reads the same.
 * An open link outlasts a reload of its key. It ends when that key is replaced, whatever PROOF the input has sent. */
#include "broker/links/link.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static uint64_t no_time(struct io *io) { (void)io; return 0; }
static void no_dice(struct io *io, void *out, size_t len) { (void)io; memset(out, 7, len); }
static void no_close(struct io *io, struct io_conn conn, bool abort) { (void)io, (void)conn, (void)abort; }
static void opened(struct node_link *l) { ENSURE(!l); }
static void ended(struct node_link *l) { ENSURE(!strchr(l->why, '\n')); }

static void message(struct node_link *l, const struct node_msg *m)
{
	struct buf once = { 0 }, twice = { 0 };
	struct node_msg again;
	char text[128];
	size_t used;
	ENSURE(l->was_open);
	if (m->kind < NODE_HELLO || (m->kind > NODE_TAKEN && m->kind != NODE_RELAY))
		return;
	node_encode(&once, m);
	ENSURE(node_decode(buf_span(&once), once.len, &again, &used, text) == ERR_OK && used == once.len);
	node_encode(&twice, &again);
	ENSURE(once.len == twice.len && memcmp(once.data, twice.data, once.len) == 0);
	buf_free(&once);
	buf_free(&twice);
}

static void skip_handshake(struct node_link *l, struct span key)
{
	struct sha256 hash;
	sha256_begin(&hash);
	sha256_add(&hash, key);
	sha256_end(&hash, l->key_digest);
	l->proves_all = true;
	l->stage = LINK_OPEN;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static const struct io_vtable door = { .now_ns = no_time, .random = no_dice, .close_conn = no_close };
	struct io io = { .v = &door };
	const struct span key = span_str("a key that is not guessed");
	struct links all = { &io, "a", key, 500, .opened = opened, .message = message, .ended = ended };
	if (size == 0)
		return 0;
	links_open(&all);
	struct node_link *l = io.links->accepted(&all, (struct io_conn){ 0 }, "127.0.0.1:1", IO_PEER_TCP);
	l->was_open = data[0] & 1;
	if (l->was_open)
		skip_handshake(l, key);
	for (size_t at = 1, piece = 1 + (data[0] & ~1u); at < size; at += piece) {
		io.links->received(&all, l, span_of(data + at, MIN_OF(piece, size - at)));
		links_read(&all);
	}

	const bool is_open = l->stage == LINK_OPEN;
	ENSURE(links_set_key(&all, key) == 0);
	ENSURE(links_set_key(&all, span_str("the key that replaces it")) == is_open);

	io.links->closed(&all, l, 0);
	links_read(&all);
	ENSURE(!all.first);
	return 0;
}
