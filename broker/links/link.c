/* broker/links/link.c: see link.h.
 *
 * 1. Who dials proves the key first, so a stranger gets nothing that was made with it.
 * 2. Until then a link has little time and few bytes, and a new stranger costs the oldest its place.
 * 3. A link that is silent, or does not read, ends.
 * 4. The first two proofs of a link use the dialler's first key. Then each side proves all its keys, and again when they change.
 *    The link ends when the last key that the peer has proved is withdrawn, so a rotation in steps ends none. */
#include "link.h"

#include <stdarg.h>

enum {
	KEPT_BYTES = 256 << 10, SHRINK_MS = 1000, /* a larger buffer that is mostly empty shrinks within this time */
	SILENT_ELECTIONS = 4, STRANGER_BYTES = 64 << 10, LAST_WORDS_MS = 100, ELECTION_MIN_MS = 100,
	MESSAGE_BYTES = LIMIT_BATCH_BYTES + (64 << 10), QUEUED_BYTES = 8 * MESSAGE_BYTES,
};

static uint64_t now_ms(const struct links *all) { return io_now_ns(all->io) / 1000000; }
static uint64_t now_us(const struct links *all) { return io_now_ns(all->io) / 1000; }

static void cut(struct node_link *l)
{
	if (l->connected && !l->gone)
		l->all->io->v->close_conn(l->all->io, l->conn, true);
	l->stage = LINK_ENDING;
	l->closing = true;
	l->connected = false;
}

static void end(struct node_link *l, const char *lead, const char *why)
{
	if (l->stage != LINK_ENDING)
		(void)snprintf(l->why, sizeof l->why, "%s%s", lead, why);
	l->stage = LINK_ENDING;
}

static bool takes_more(struct node_link *l)
{
	if (l->out.len + pace_queued_all(&l->pace) > QUEUED_BYTES)
		cut(l);
	return l->stage != LINK_ENDING;
}

void link_queue(struct node_link *l, enum lane_kind lane, const struct node_msg *m)
{
	if (!takes_more(l))
		return;
	if (l->paced)
		pace_queue(&l->pace, lane, m);
	else
		node_encode(&l->out, m);
}

void link_say(struct node_link *l, const struct node_msg *m)
{
	if (m->kind == NODE_DATA)
		link_queue(l, LANE_FILES, m);
	else if (takes_more(l))
		node_encode(&l->out, m);
}

void link_refuse(struct node_link *l, const char *format, ...)
{
	struct node_msg m = { .kind = NODE_REFUSAL };
	va_list args;
	va_start(args, format);
	(void)vsnprintf(m.greeting.text, sizeof m.greeting.text, format, args);
	va_end(args);
	link_say(l, &m);
	end(l, "", m.greeting.text);
}

/* ---- the greeting ---- */

static void say_hello(struct node_link *l)
{
	struct node_msg m = { .kind = NODE_HELLO, .greeting = { NODE_VERSION, NODE_VERSION, .bulk = l->bulk,
			.election_ms = l->all->election_ms, .features = NODE_PACES | NODE_PROVES_ALL | NODE_OWN_TIMEOUT } };
	l->all->io->v->random(l->all->io, m.greeting.secret, sizeof m.greeting.secret);
	(void)snprintf(m.greeting.text, sizeof m.greeting.text, "%s", l->all->name);
	link_say(l, &m);
	sha256_add(&l->greetings, buf_span(&l->out));
}

static struct keys keys_of(const struct links *all)
{
	struct keys keys;
	(void)keys_read(all->key, &keys);
	return keys;
}

static void digest_of(struct span key, uint8_t out[SHA256_BYTES])
{
	struct sha256 hash;
	sha256_begin(&hash);
	sha256_add(&hash, key);
	sha256_end(&hash, out);
}

static bool uses_key(const struct node_link *l, struct span key)
{
	uint8_t digest[SHA256_BYTES];
	digest_of(key, digest);
	return bytes_same(digest, l->key_digest, sizeof digest);
}

static void proof_of(const struct node_link *l, struct span key, bool dialler, uint8_t out[SHA256_BYTES])
{
	struct sha256 greetings = l->greetings;
	uint8_t said[1 + SHA256_BYTES] = { dialler };
	sha256_end(&greetings, said + 1);
	hmac_sha256(key, span_of(said, sizeof said), out);
}

static void say_proof(struct node_link *l, struct span key)
{
	struct node_msg m = { .kind = NODE_PROOF };
	digest_of(key, l->key_digest);
	proof_of(l, key, l->dialled, m.greeting.secret);
	link_say(l, &m);
}

static void prove_all(struct node_link *l, const struct keys *keys)
{
	for (uint32_t i = 0; l->proves_all && i < keys->count; i++) {
		struct node_msg m = { .kind = NODE_PROOF };
		proof_of(l, keys->at[i], l->dialled, m.greeting.secret);
		link_say(l, &m);
	}
}

static bool has_proved(const struct node_link *l, struct span key)
{
	uint8_t proof[SHA256_BYTES];
	bool proved = uses_key(l, key);
	proof_of(l, key, !l->dialled, proof);
	for (uint32_t i = 0; i < MIN_OF(l->proof_count, (uint32_t)KEYS_MAX); i++)
		proved = proved || bytes_same(proof, l->proofs[i], sizeof proof);
	return proved;
}

static void on_hello(struct node_link *l, const struct node_greeting *m, struct span frame)
{
	const struct links *all = l->all;
	sha256_add(&l->greetings, frame);
	l->stage = LINK_PROVING;
	l->paced = m->features & NODE_PACES;
	l->proves_all = m->features & NODE_PROVES_ALL;
	l->election_ms = m->election_ms;
	l->greeted_us = now_us(all);
	if (m->version_min > NODE_VERSION || m->version_max < NODE_VERSION) {
		link_refuse(l, "%s uses node protocol %d, but %.63s supports %u to %u; upgrade the older node", all->name, NODE_VERSION, m->text,
			    m->version_min, m->version_max);
	} else if (l->dialled && strcmp(m->text, l->peer.name) != 0) {
		link_refuse(l, "expected node %s, but %.63s answered; check the addresses in \"cluster\"", l->peer.name, m->text);
	} else if (strcmp(m->text, all->name) == 0) {
		link_refuse(l, "both nodes are named %s; give each its own \"node\" setting", all->name);
	} else if (m->election_ms != all->election_ms && !(m->features & NODE_OWN_TIMEOUT)) {
		link_refuse(l, "cluster_election is %u ms on %s, %u ms on %.63s; make them equal until all nodes run 0.6.0 or later",
			    all->election_ms, all->name, m->election_ms, m->text);
	} else if (m->election_ms < ELECTION_MIN_MS) {
		link_refuse(l, "protocol error: cluster_election is %u ms on %.63s", m->election_ms, m->text);
	} else if (l->dialled) {
		say_proof(l, keys_of(all).at[0]);
	} else {
		(void)snprintf(l->peer.name, sizeof l->peer.name, "%.63s", m->text);
		l->bulk = m->bulk;
		say_hello(l);
	}
}

static void on_proof(struct node_link *l, const struct node_greeting *m)
{
	const struct keys keys = keys_of(l->all);
	const struct span *proven = NULL;
	for (const struct span *key = keys.at; key < keys.at + keys.count; key++) {
		uint8_t proof[SHA256_BYTES];
		proof_of(l, *key, !l->dialled, proof);
		if (bytes_same(proof, m->secret, sizeof proof) && (!l->dialled || uses_key(l, *key)))
			proven = key;
	}
	if (!proven) {
		link_refuse(l, "%s and %s do not have the same cluster_key; copy one key file to all nodes", l->all->name, l->peer.name);
		return;
	}
	if (!l->dialled)
		say_proof(l, *proven);
	pace_begin(&l->pace, MIN_OF(l->all->election_ms, l->election_ms), now_us(l->all), now_us(l->all) - l->greeted_us);
	l->stage = LINK_OPEN;
	l->was_open = true;
	prove_all(l, &keys);
	l->all->opened(l);
}

uint32_t links_set_key(struct links *all, struct span key)
{
	uint32_t ended = 0;
	all->key = key;
	const struct keys keys = keys_of(all);
	for (struct node_link *l = all->first; l; l = l->next) {
		bool stays = l->stage != LINK_OPEN; /* on_proof checks those that are not open yet */
		for (uint32_t i = 0; i < keys.count && !stays; i++)
			stays = has_proved(l, keys.at[i]);
		if (!stays)
			cut(l);
		if (l->stage == LINK_OPEN)
			prove_all(l, &keys);
		ended += !stays;
	}
	return ended;
}

/* ---- inside a reap ---- */

static struct node_link *link_new(struct links *all)
{
	struct node_link *l = malloc(sizeof *l);
	ENSURE(l != NULL);
	*l = (struct node_link){ .next = all->first, .all = all, .need = LIMIT_FRAME_HEADER };
	sha256_begin(&l->greetings);
	return all->first = l;
}

static void unwrap(struct node_link *l, struct span bytes)
{
	size_t got;
	tls_feed(l->tls, bytes);
	do {
		buf_reserve(&l->in, TLS_RECORD_BYTES);
		got = tls_read(l->tls, l->in.data + l->in.len, TLS_RECORD_BYTES);
		l->in.len += got;
	} while (got > 0);
	tls_feed(l->tls, span_of(NULL, 0));
	if (tls_phase(l->tls) == TLS_FAILED)
		end(l, "TLS: ", tls_failure_text(l->tls));
}

static void begin(struct node_link *l, struct io_conn conn, bool tls)
{
	struct tls_ctx *ctx = l->dialled ? l->all->dials : l->all->accepts;
	struct span host = url_host(l->peer.url);
	int bracket = host.data[0] == '[';
	char name[NODE_URL];
	(void)snprintf(name, sizeof name, "%.*s", (int)host.len - 2 * bracket, (const char *)host.data + bracket);
	l->conn = conn;
	l->connected = l->all->more = true;
	l->stage = LINK_GREETING;
	l->since_ms = now_ms(l->all);
	l->tls = tls && ctx ? tls_new(ctx, l->dialled ? name : NULL) : NULL;
	if (tls && !l->tls)
		end(l, "TLS: ", ctx ? "out of memory; raise tls_memory_max" : "this node needs both tls_cert and tls_ca");
}

static void *on_accepted(void *owner, struct io_conn conn, const char *peer, enum io_peer kind)
{
	struct links *all = owner;
	uint32_t strangers = 0, count = 0;
	for (struct node_link *l = all->first; l; l = l->next, count++)
		if (!l->dialled && !l->was_open && l->connected && ++strangers >= LINK_STRANGERS)
			cut(l);
	if (all->closed || count >= LINKS_MAX - 2 * RAFT_MEMBERS_MAX)
		return NULL;
	struct node_link *l = link_new(all);
	(void)snprintf(l->peer.url, sizeof l->peer.url, "%s://%s", kind == IO_PEER_TLS ? "tls" : "tcp", peer);
	begin(l, conn, kind == IO_PEER_TLS);
	return l;
}

static void on_connected(void *owner, void *ctx, struct io_conn conn)
{
	struct node_link *l = ctx;
	(void)owner;
	begin(l, conn, url_is_tls(l->peer.url));
	say_hello(l);
	if (l->tls)
		unwrap(l, span_of(NULL, 0));
}

static void on_received(void *owner, void *ctx, struct span bytes)
{
	struct links *all = owner;
	struct node_link *l = ctx;
	l->heard_ms = now_ms(all);
	l->taken += l->was_open ? 0 : bytes.len;
	if (l->taken > STRANGER_BYTES || l->in.len > QUEUED_BYTES)
		cut(l);
	if (l->stage == LINK_ENDING)
		return;
	if (l->tls)
		unwrap(l, bytes);
	else
		buf_append(&l->in, bytes.data, bytes.len);
	all->more = true;
}

static void on_sent(void *owner, void *ctx, int res)
{
	struct node_link *l = ctx;
	(void)owner;
	l->busy = res != 0;
	l->sending.len = 0;
}

static void on_closed(void *owner, void *ctx, int res)
{
	struct node_link *l = ctx;
	l->res = res;
	l->gone = ((struct links *)owner)->more = true;
}

/* ---- the turn ---- */

/* Passes on the complete messages of a lane. Returns the bytes that they take. */
static size_t read_lane(struct node_link *l, struct span bytes, size_t *need)
{
	struct node_msg m;
	char text[128];
	size_t at = 0;
	while (l->stage == LINK_OPEN) {
		enum err e = node_decode(span_sub(bytes, at, bytes.len - at), MESSAGE_BYTES, &m, need, text);
		if (e == ERR_AGAIN)
			break;
		if (e != ERR_OK) {
			link_refuse(l, "protocol error: invalid fragmented message: %s", text);
			break;
		}
		at += *need;
		l->all->message(l, &m);
	}
	return at;
}

static void on_piece(struct node_link *l, const struct node_piece *piece, struct span bytes)
{
	if (piece->lane >= LANES) {
		link_refuse(l, "protocol error: there is no lane %u", piece->lane);
		return;
	}
	struct buf *begun = &l->arriving[piece->lane].bytes;
	size_t *need = &l->arriving[piece->lane].need;
	if (piece->sent_us != 0)
		l->ack = *piece;
	if (piece->restart || begun->len == 0) {
		size_t used = read_lane(l, bytes, need);
		begun->len = 0;
		buf_append(begun, bytes.data + used, bytes.len - used);
		return;
	}
	buf_append(begun, bytes.data, bytes.len);
	if (begun->len >= *need)
		buf_consume(begun, read_lane(l, buf_span(begun), need));
}

static void on_ack(struct node_link *l, const struct node_piece *ack)
{
	if (!l->paced || !pace_acked(&l->pace, now_us(l->all), ack))
		link_refuse(l, "protocol error: acknowledgement of a piece that was not sent");
}

static void take(struct node_link *l, const struct node_msg *m, struct span frame)
{
	if (m->kind == NODE_REFUSAL) {
		l->client_store = m->greeting.client_store;
		end(l, "refused: ", m->greeting.text);
		return;
	}

	if (l->stage == LINK_OPEN && m->kind == NODE_PIECE)
		on_piece(l, &m->piece, m->bytes);
	else if (l->stage == LINK_OPEN && m->kind == NODE_ACK)
		on_ack(l, &m->piece);
	else if (l->stage == LINK_OPEN && m->kind == NODE_PROOF)
		memcpy(l->proofs[l->proof_count++ % KEYS_MAX], m->greeting.secret, SHA256_BYTES);
	else if (l->stage == LINK_OPEN)
		l->all->message(l, m);
	else if (l->stage == LINK_GREETING && m->kind == NODE_HELLO)
		on_hello(l, &m->greeting, frame);
	else if (l->stage == LINK_PROVING && m->kind == NODE_PROOF)
		on_proof(l, &m->greeting);
	else
		link_refuse(l, "this port is for cluster nodes only; clients use port 4333 by default");
}

static void swap(struct buf *a, struct buf *b)
{
	const struct buf was = *a;
	*a = *b;
	*b = was;
}

/* More may come meanwhile, into the other buffer. */
static void read_messages(struct node_link *l)
{
	struct node_msg m;
	char text[128];
	size_t at = 0;
	enum err e = ERR_OK;
	swap(&l->in, &l->reading);
	while (e == ERR_OK && l->stage != LINK_ENDING) {
		struct span rest = span_sub(buf_span(&l->reading), at, l->reading.len - at);
		e = node_decode(rest, l->was_open ? MESSAGE_BYTES : LIMIT_HANDSHAKE_BYTES, &m, &l->need, text);
		if (e == ERR_OK)
			take(l, &m, span_sub(rest, 0, l->need));
		else if (e != ERR_AGAIN)
			link_refuse(l, "the other side is not a cluster node, or only one side uses TLS: %s", text);
		at += e == ERR_OK ? l->need : 0;
	}
	if (at > 0)
		buf_consume(&l->reading, at);
	buf_append(&l->reading, l->in.data, l->in.len);
	l->in.len = 0;
	swap(&l->in, &l->reading);
}

static void free_gone(struct links *all)
{
	for (struct node_link **at = &all->first, *l; (l = *at) != NULL;) {
		if (!l->gone) {
			at = &l->next;
			continue;
		}
		*at = l->next;
		if (!all->closed)
			all->ended(l);
		tls_free(l->tls);
		pace_free(&l->pace);
		for (uint32_t i = 0; i < LANES; i++)
			buf_free(&l->arriving[i].bytes);
		buf_free(&l->in);
		buf_free(&l->reading);
		buf_free(&l->out);
		buf_free(&l->sending);
		free(l);
	}
}

/* A buffer that is at least half full stays as it is. Returns the bytes freed. */
static size_t shrink_buffer(struct buf *b)
{
	if (b->cap <= KEPT_BYTES || b->len >= b->cap / 2)
		return 0;

	struct buf smaller = { NULL, 0, 0 };
	buf_append(&smaller, b->data, b->len);
	size_t freed = b->cap - smaller.cap;
	buf_free(b);
	*b = smaller;
	return freed;
}

/* A burst leaves tens of megabytes in these, which would count against memory_cap for as long as the link lives. */
static uint64_t shrink(struct node_link *l)
{
	uint64_t freed = shrink_buffer(&l->in) + shrink_buffer(&l->reading) + shrink_buffer(&l->out);
	if (!l->busy) /* otherwise the kernel is reading it */
		freed += shrink_buffer(&l->sending);

	for (uint32_t i = 0; i < LANES; i++) {
		pace_forget_sent(&l->pace, (enum lane_kind)i);
		freed += shrink_buffer(&l->pace.lanes[i].queue) + shrink_buffer(&l->arriving[i].bytes);
	}
	return freed;
}

uint64_t links_release_buffers(struct links *all)
{
	uint64_t freed = 0;
	for (struct node_link *l = all->first; l; l = l->next)
		freed += shrink(l);
	return freed;
}

void links_read(struct links *all)
{
	uint64_t now = now_ms(all), patience = (uint64_t)SILENT_ELECTIONS * all->election_ms;
	all->more = false;
	for (struct node_link *l = all->first; l; l = l->next) {
		if (l->in.len >= l->need && l->stage != LINK_ENDING)
			read_messages(l);
		if (l->connected && now > (l->stage == LINK_OPEN ? l->heard_ms : l->since_ms) + patience)
			cut(l);
	}

	if (now >= all->shrink_ms) {
		all->shrink_ms = now + SHRINK_MS;
		(void)links_release_buffers(all);
	}
	free_gone(all);
}

static void write_link(struct node_link *l)
{
	struct io *io = l->all->io;
	if (l->stage == LINK_OPEN && l->ack.sent_us != 0)
		node_encode(&l->out, &(struct node_msg){ .kind = NODE_ACK, .piece = l->ack });
	l->ack.sent_us = 0;
	if (l->stage == LINK_OPEN && pace_queued_all(&l->pace) > 0)
		pace_send(&l->pace, now_us(l->all), &l->out);
	if (l->tls && l->out.len > 0 && tls_phase(l->tls) == TLS_OPEN) {
		if (!tls_write(l->tls, buf_span(&l->out)))
			end(l, "TLS: ", tls_failure_text(l->tls));
		l->out.len = 0;
	}
	struct buf *ready = l->tls ? tls_out(l->tls) : &l->out;
	if (ready->len > 0) {
		swap(ready, &l->sending);
		l->busy = true;
		io->v->send(io, l->conn, buf_span(&l->sending));
	}
	l->closing = l->stage == LINK_ENDING;
	if (l->closing)
		io->v->close_conn(io, l->conn, false);
}

void links_write(struct links *all)
{
	for (struct node_link *l = all->first; l; l = l->next)
		if (l->connected && !l->busy && !l->closing && !l->gone)
			write_link(l);
}

uint32_t links_shortest_election_ms(const struct links *all)
{
	uint32_t shortest = all->election_ms;
	for (const struct node_link *l = all->first; l; l = l->next)
		if (l->stage == LINK_OPEN)
			shortest = MIN_OF(shortest, l->election_ms);
	return shortest;
}

void links_dial(struct links *all, const struct node_address *to, bool bulk)
{
	struct node_link *l = link_new(all);
	l->peer = *to;
	l->dialled = true;
	l->bulk = bulk;
	all->io->v->dial(all->io, to->url, l);
}

void links_open(struct links *all)
{
	static const struct io_net_events events = { on_accepted, on_received, on_sent, on_closed, on_connected };
	all->io->links = &events;
	all->io->links_owner = all;
}

void links_close(struct links *all)
{
	uint64_t until_ms = now_ms(all) + LAST_WORDS_MS;
	all->closed = true;
	for (free_gone(all); all->first; free_gone(all)) {
		for (struct node_link *l = all->first; l; l = l->next) {
			l->stage = LINK_ENDING;
			if (now_ms(all) >= until_ms)
				cut(l);
		}
		links_write(all);
		(void)io_reap(all->io, io_now_ns(all->io) + LAST_WORDS_MS * 1000000ull / 10);
	}
	tls_ctx_unref(all->accepts);
	tls_ctx_unref(all->dials);
}
