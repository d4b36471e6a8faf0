/* storage/io/io_os_net.c: connections of the real io: the states of receiving, sending and closing.
 *
 * Place in the data flow: bytes that arrive go up as spans into a buffer of the back end, which it uses
 * again right after the callback; bytes to send stay where the owner has them. Nothing is copied here.
 *
 * The life of a slot: new -> open -> closing -> (draining | aborting) -> free.
 *  - closing: the owner or the peer ended it; received() is not called any more; a send goes on to its end;
 *  - draining: our end of stream is sent and we read on into nothing until the peer's, or a reset caused by unread
 *    bytes could destroy the last frame (a refusal, say) on its way. One second at most;
 *  - aborting: everything in flight is cancelled.
 *
 * Invariants:
 *  1. At most one receive, one send and one nudge of a connection are with the back end. The slot is freed, and closed()
 *     called, only when none is: a completion never finds another connection in its slot.
 *  2. closed() and sent() are called from inside reap only, exactly once for each accepted() and io_send.
 *  3. An idle connection costs one slot and no buffer. */
#include "io_os_impl.h"

#include <errno.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

static const struct io_net_events *events_of(const struct os *os, uint16_t flags)
{
	return flags & CONN_LINK ? os->io.links : flags & CONN_WEB ? os->io.web : os->io.net;
}

static void *owner_of(const struct os *os, uint16_t flags)
{
	return flags & CONN_LINK ? os->io.links_owner : flags & CONN_WEB ? os->io.web_owner : os->io.net_owner;
}

void os_net_init(struct os *os, uint32_t conns_max)
{
	os->linger_first = os->linger_last = os->conn_free = OS_NONE;
	os->conns_max = MIN_OF(conns_max, (uint32_t)1 << 28);
	uint32_t chunks = (os->conns_max + OS_CHUNK_CONNS - 1) / OS_CHUNK_CONNS;
	os->chunks = calloc(MAX_OF(chunks, 1u), sizeof *os->chunks);
	ENSURE(os->chunks != NULL);
}

/* ---- slots ---- */

static uint32_t slot_take(struct os *os)
{
	if (os->conn_free == OS_NONE && os->conns_made < os->conns_max) {
		struct os_conn *chunk = calloc(OS_CHUNK_CONNS, sizeof *chunk);
		ENSURE(chunk != NULL);
		os->chunks[os->conns_made / OS_CHUNK_CONNS] = chunk;
		uint32_t count = MIN_OF((uint32_t)OS_CHUNK_CONNS, os->conns_max - os->conns_made);
		uint32_t first = os->conns_made;
		os->conns_made += count;
		for (uint32_t i = 0; i < count; i++)
			chunk[i].next = i + 1 < count ? first + i + 1 : OS_NONE;
		os->conn_free = first;
	}
	uint32_t slot = os->conn_free;
	if (slot != OS_NONE) {
		os->conn_free = os_slot_at(os, slot)->next;
		os->conns_open++;
	}
	return slot;
}

void os_slot_give(struct os *os, uint32_t slot)
{
	struct os_conn *c = os_slot_at(os, slot);
	ENSURE(c->flags & CONN_OPEN && os->conns_open > 0);
	if (os->threads && c->flags & (CONN_REMOTE | CONN_KEPT))
		os_threads_release(os, c);
	uint32_t generation = c->generation + 1;
	*c = (struct os_conn){ .fd = -1, .generation = generation, .next = os->conn_free };
	os->conn_free = slot;
	os->conns_open--;
}

/* ---- the list of draining connections ---- */

static void linger_arm(struct os *os)
{
	if (os->linger_armed || os->linger_first == OS_NONE)
		return;
	os->driver->timer(os, OS_LINGER_TIMER);
	os->linger_armed = true;
}

static void linger_add(struct os *os, uint32_t slot)
{
	struct os_conn *c = os_slot_at(os, slot);
	c->linger_ms = (uint32_t)(os_now() / 1000000u);
	c->next = OS_NONE;
	c->prev = os->linger_last;
	if (os->linger_last == OS_NONE)
		os->linger_first = slot;
	else
		os_slot_at(os, os->linger_last)->next = slot;
	os->linger_last = slot;
	linger_arm(os);
}

static void linger_remove(struct os *os, uint32_t slot)
{
	struct os_conn *c = os_slot_at(os, slot);
	if (c->prev == OS_NONE)
		os->linger_first = c->next;
	else
		os_slot_at(os, c->prev)->next = c->next;
	if (c->next == OS_NONE)
		os->linger_last = c->prev;
	else
		os_slot_at(os, c->next)->prev = c->prev;
}

/* ---- requests to the back end ---- */

static void recv_arm(struct os *os, uint32_t slot, struct os_conn *c)
{
	ENSURE(!(c->flags & CONN_RECV));
	c->flags |= CONN_RECV;
	os->driver->receive(os, slot, c);
}

static void send_arm(struct os *os, uint32_t slot, struct os_conn *c)
{
	c->flags |= CONN_SEND;
	os->driver->send(os, slot, c);
}

static void pour_arm(struct os *os, uint32_t slot, struct os_conn *c)
{
	c->flags |= CONN_SEND;
	os->driver->pour(os, slot, c);
}

/* Has the connection looked at from inside reap. */
static void nudge(struct os *os, uint32_t slot, struct os_conn *c)
{
	if (c->flags & CONN_NUDGE)
		return;
	c->flags |= CONN_NUDGE;
	os->driver->nop(os, os_conn_tag(slot, c, OS_TAG_NUDGE));
}

static void cancel_all(struct os *os, uint32_t slot, struct os_conn *c)
{
	if (c->flags & CONN_CANCELLED)
		return;
	c->flags |= CONN_CANCELLED;
	os->driver->cancel(os, slot, c);
}

/* ---- closing ---- */

static void begin_close(struct os_conn *c, int res, bool abort)
{
	if (!(c->flags & CONN_CLOSING))
		c->close_res = (int16_t)res;
	c->flags |= CONN_CLOSING | (abort ? CONN_ABORT : 0);
}

static void finish(struct os *os, uint32_t slot, struct os_conn *c)
{
	ENSURE(!(c->flags & (CONN_RECV | CONN_SEND | CONN_NUDGE)));
	if (c->flags & CONN_DRAINING)
		linger_remove(os, slot);
	void *ctx = c->ctx;
	int res = c->close_res;
	uint16_t flags = c->flags;
	(void)close(c->fd);
	os_slot_give(os, slot);
	if (!os->freeing) {
		os->callbacks++;
		events_of(os, flags)->closed(owner_of(os, flags), ctx, res);
	}
}

/* Takes a closing connection one step further. Only from inside reap: it may call closed(). */
static void close_step(struct os *os, uint32_t slot, struct os_conn *c)
{
	if (c->flags & CONN_ABORT) {
		if (c->flags & (CONN_RECV | CONN_SEND))
			cancel_all(os, slot, c);
		else if (!(c->flags & CONN_NUDGE))
			finish(os, slot, c);
		return;
	}
	if (c->flags & (CONN_SEND | CONN_NUDGE))
		return;
	if (!(c->flags & (CONN_EOF | CONN_DRAINING))) {
		c->flags |= CONN_DRAINING;
		linger_add(os, slot);
		if (shutdown(c->fd, SHUT_WR) != 0)
			c->flags |= CONN_EOF; /* not connected any more */
		else if (!(c->flags & CONN_RECV))
			recv_arm(os, slot, c);
	}
	if (c->flags & CONN_EOF && !(c->flags & CONN_RECV))
		finish(os, slot, c);
	else if (c->flags & CONN_EOF)
		cancel_all(os, slot, c);
}

void os_on_linger(struct os *os)
{
	os->linger_armed = false;
	uint32_t now_ms = (uint32_t)(os_now() / 1000000u);
	for (uint32_t slot = os->linger_first; slot != OS_NONE;) {
		struct os_conn *c = os_slot_at(os, slot);
		uint32_t next = c->next;
		if (now_ms - c->linger_ms < OS_LINGER_NS / 1000000)
			break; /* the oldest are in front */
		c->flags |= CONN_ABORT;
		close_step(os, slot, c);
		slot = next;
	}
	linger_arm(os);
}

void os_close_conn(struct io *io, struct io_conn id, bool abort)
{
	struct os *os = os_of(io);
	struct os_conn *c = os_conn_get(os, id);
	if (!c)
		return;
	if (abort) { /* the close will reset instead of ending the stream */
		struct linger off = { .l_onoff = 1, .l_linger = 0 };
		(void)setsockopt(c->fd, SOL_SOCKET, SO_LINGER, &off, sizeof off);
	}
	begin_close(c, 0, abort);
	nudge(os, id.slot, c);
}

/* A peer outside our PID namespace has pid 0, and its uid is still valid. But in a user namespace, the kernel reports every user that
 * has no mapping as the overflow uid, which then identifies no user. */
static bool names_a_user(const struct ucred *peer)
{
	enum { OVERFLOW_UID = 65534 };
	const ino_t initial_user_namespace = 0xeffffffd;
	struct stat own;
	if (peer->pid != 0 || peer->uid != OVERFLOW_UID)
		return peer->uid != (uid_t)-1; /* -1: not a unix socket */
	return stat("/proc/self/ns/user", &own) == 0 && own.st_ino == initial_user_namespace;
}

int64_t os_peer_uid(struct io *io, struct io_conn id)
{
	struct os_conn *c = os_conn_get(os_of(io), id);
	struct ucred peer = { .uid = 0 };
	socklen_t len = sizeof peer;
	bool known = c && getsockopt(c->fd, SOL_SOCKET, SO_PEERCRED, &peer, &len) == 0 && len == sizeof peer && names_a_user(&peer);
	return known ? (int64_t)peer.uid : -1;
}

/* ---- the owner's calls ---- */

bool os_conn_adopt(struct os *os, int fd, uint16_t flags, void *ctx, struct io_conn *out)
{
	uint32_t slot = slot_take(os);
	if (slot == OS_NONE) {
		(void)close(fd);
		return false;
	}
	struct os_conn *c = os_slot_at(os, slot);
	c->fd = fd;
	c->flags = CONN_OPEN | flags;
	c->ctx = ctx;
	recv_arm(os, slot, c);
	*out = (struct io_conn){ slot, c->generation };
	return true;
}

void os_conn_dialled(struct os *os, int fd, void *ctx)
{
	struct io_conn id;
	if (fd >= 0 && os_conn_adopt(os, fd, CONN_LINK, ctx, &id))
		os->io.links->connected(os->io.links_owner, ctx, id);
	else
		os->io.links->closed(os->io.links_owner, ctx, fd < 0 ? fd : -EMFILE);
}

void os_conn_new(struct os *os, int fd, enum io_peer kind, enum os_owner owner)
{
	char name[96];
	os_peer_name(fd, kind == IO_PEER_LOCAL, name, sizeof name);
	uint32_t slot = slot_take(os);
	if (slot == OS_NONE) {
		(void)close(fd);
		return;
	}
	struct os_conn *c = os_slot_at(os, slot);
	c->fd = fd;
	c->flags = CONN_OPEN | (owner == OS_LINKS ? CONN_LINK : owner == OS_WEB ? CONN_WEB : 0);
	struct io_conn id = { slot, c->generation };
	if (os->threads && owner == OS_NET)
		os_threads_place(os, id, kind);
	os->callbacks++;
	c->ctx = events_of(os, c->flags)->accepted(owner_of(os, c->flags), id, name, kind);
	if (!c->ctx) {
		(void)close(fd);
		os_slot_give(os, slot);
		return;
	}
	if (c->flags & CONN_REMOTE)
		os_threads_hand_over(os, c);
	else if (!(c->flags & (CONN_PAUSED | CONN_CLOSING)))
		recv_arm(os, slot, c);
}

/* Nothing to send, or nowhere to: sent() must come all the same, and not from in here. */
static void send_nothing(struct os *os, uint32_t slot, struct os_conn *c)
{
	os->driver->nop(os, os_conn_tag(slot, c, OS_TAG_SEND));
	c->flags |= CONN_SEND;
}

void os_send(struct io *io, struct io_conn id, struct span bytes)
{
	struct os *os = os_of(io);
	struct os_conn *c = os_conn_get(os, id);
	if (!c)
		return;
	ENSURE(!(c->flags & CONN_SEND)); /* one at a time */
	c->send_at = bytes.data;
	c->send_left = bytes.len;
	if (bytes.len > 0 && !(c->flags & (CONN_CLOSING | CONN_CANCELLED))) {
		send_arm(os, id.slot, c);
		return;
	}
	send_nothing(os, id.slot, c);
}

void os_send_pour(struct os *os, struct io_conn id, struct os_pour *pour)
{
	struct os_conn *c = os_slot_at(os, id.slot);
	ENSURE(!(c->flags & CONN_SEND)); /* one at a time */
	if (c->flags & (CONN_CLOSING | CONN_CANCELLED)) {
		os_pour_free(os, pour);
		c->send_left = 1; /* never mind how much: it is not sent */
		send_nothing(os, id.slot, c);
		return;
	}
	os_pour_prepare_socket(c->fd);
	c->pour = pour;
	pour_arm(os, id.slot, c);
}

int os_send_file(struct io *io, struct io_conn id, int file, uint64_t offset, uint64_t len)
{
	struct os *os = os_of(io);
	struct os_pour *pour = NULL;
	if (!os_conn_get(os, id))
		return 0;
	int err = os_pour_new(os, file, offset, len, &pour);
	if (err == 0)
		os_send_pour(os, id, pour);
	return err;
}

void os_pause(struct io *io, struct io_conn id, bool paused)
{
	struct os *os = os_of(io);
	struct os_conn *c = os_conn_get(os, id);
	if (!c || paused == ((c->flags & CONN_PAUSED) != 0))
		return;
	c->flags = (uint16_t)(c->flags ^ CONN_PAUSED);
	if (c->flags & CONN_CLOSING)
		return;
	if (paused && c->flags & CONN_RECV)
		os->driver->stop_receiving(os, id.slot, c);
	else if (!paused && !(c->flags & CONN_RECV) && !(c->flags & CONN_EOF))
		recv_arm(os, id.slot, c);
	/* Unpaused while the cancelled receive has not completed: its completion arms the next. */
}

/* A receive that was started earlier could still bring half a megabyte. So each is cancelled, and its completion starts the next. */
void os_limit_reads(struct io *io, bool on)
{
	struct os *os = os_of(io);
	os->limits_reads = on;
	for (uint32_t slot = 0; on && slot < os->conns_made; slot++) {
		struct os_conn *c = os_slot_at(os, slot);
		if (c->flags & CONN_RECV && !(c->flags & (CONN_PAUSED | CONN_CLOSING | CONN_LINK | CONN_REMOTE)))
			os->driver->stop_receiving(os, slot, c);
	}
}

/* ---- completions ---- */

static void on_recv_ended(struct os *os, uint32_t slot, struct os_conn *c, int32_t res)
{
	if (res == 0 && (c->flags & (CONN_WEB | CONN_CLOSING)) == CONN_WEB) {
		c->flags |= CONN_EOF;
		os->callbacks++;
		os->io.web->received(os->io.web_owner, c->ctx, span_of(NULL, 0));
		return;
	}
	if (res == 0) {
		c->flags |= CONN_EOF;
		begin_close(c, 0, false);
	} else if (res < 0 && res != -ENOBUFS && res != -EINTR && res != -EAGAIN && res != -ECANCELED) {
		begin_close(c, res, true);
	}
	bool wanted = c->flags & CONN_CLOSING ? (c->flags & CONN_DRAINING) != 0 : !(c->flags & CONN_PAUSED);
	if (wanted && !(c->flags & (CONN_RECV | CONN_EOF | CONN_ABORT | CONN_CANCELLED)))
		recv_arm(os, slot, c); /* also after ENOBUFS: this round's buffers are back by then */
}

static void send_over(struct os *os, struct os_conn *c, int result)
{
	c->flags = (uint16_t)(c->flags & ~CONN_SEND);
	c->send_left = 0;
	c->send_at = NULL;
	if (result != 0)
		begin_close(c, result, true);
	if (!os->freeing) {
		os->callbacks++;
		events_of(os, c->flags)->sent(owner_of(os, c->flags), c->ctx, result);
	}
}

static void on_pour(struct os *os, uint32_t slot, struct os_conn *c, int32_t res)
{
	int result = os_pour_step(c->pour, res);
	if (result == 1 && !(c->flags & CONN_ABORT)) {
		pour_arm(os, slot, c);
		return;
	}
	os_pour_free(os, c->pour);
	c->pour = NULL;
	send_over(os, c, result == 1 ? -ECANCELED : result);
}

static void on_send(struct os *os, uint32_t slot, struct os_conn *c, int32_t res)
{
	ENSURE(c->flags & CONN_SEND);
	if (c->pour) {
		on_pour(os, slot, c, res);
		return;
	}
	if (res > 0) {
		ENSURE((size_t)res <= c->send_left);
		c->send_at += res;
		c->send_left -= (size_t)res;
	}
	bool again = res > 0 || res == -EINTR || res == -EAGAIN;
	if (c->send_left > 0 && again && !(c->flags & CONN_ABORT)) {
		send_arm(os, slot, c);
		return;
	}
	int result = 0;
	if (c->send_left > 0)
		result = res < 0 ? res : c->flags & CONN_ABORT ? -ECANCELED : -EPIPE;
	send_over(os, c, result);
}

static inline struct os_conn *conn_of(struct os *os, uint64_t tag)
{
	struct os_conn *c = os_slot_at(os, os_tag_slot(tag));
	ENSURE(c->flags & CONN_OPEN && c->generation == (uint32_t)(tag >> 32));
	return c;
}

void os_received(struct os *os, uint64_t tag, const uint8_t *bytes, int32_t res, bool more)
{
	struct os_conn *c = conn_of(os, tag);
	if (!more)
		c->flags = (uint16_t)(c->flags & ~CONN_RECV);
	if (res > 0 && !(c->flags & CONN_CLOSING) && !os->freeing) {
		os->callbacks++;
		events_of(os, c->flags)->received(owner_of(os, c->flags), c->ctx, span_of(bytes, (size_t)res));
	}
	if (!more)
		on_recv_ended(os, os_tag_slot(tag), c, res);
	if (c->flags & CONN_CLOSING)
		close_step(os, os_tag_slot(tag), c);
}

void os_on_receive(struct os *os, uint64_t tag, const uint8_t *bytes, int32_t res, bool more)
{
	const struct os_conn *c = os_slot_at(os, os_tag_slot(tag));
	const bool costly = res > 0 ? c->flags & CONN_COSTLY : c->had_turn && (res == 0 || res == -ECONNRESET);
	if (c->flags & CONN_WAITS || (costly && !(c->flags & CONN_CLOSING)))
		os_costly_receive(os, tag, bytes, res, more);
	else
		os_received(os, tag, bytes, res, more);
}

void os_on_send(struct os *os, uint64_t tag, int32_t res)
{
	struct os_conn *c = conn_of(os, tag);
	on_send(os, os_tag_slot(tag), c, res);
	if (c->flags & CONN_CLOSING)
		close_step(os, os_tag_slot(tag), c);
}

void os_on_nudge(struct os *os, uint64_t tag)
{
	struct os_conn *c = conn_of(os, tag);
	if (c->flags & CONN_WAITS) /* it is closing, so this only drops the bytes. CONN_NUDGE keeps the slot */
		os_costly_release(os, os_conn_tag(os_tag_slot(tag), c, OS_TAG_RECV));
	c->flags = (uint16_t)(c->flags & ~CONN_NUDGE);
	close_step(os, os_tag_slot(tag), c); /* only a close nudges */
}

void os_net_free(struct os *os)
{
	os->freeing = true;
	os_threads_stop(os);
	os_stop_listening(&os->io);
	for (uint32_t slot = 0; slot < os->conns_made; slot++) {
		struct os_conn *c = os_slot_at(os, slot);
		if (c->flags & CONN_OPEN)
			os_close_conn(&os->io, (struct io_conn){ slot, c->generation }, true);
	}
	/* Cancelled requests end at once, or with the read of a file; the bound only keeps a kernel bug from hanging the stop. */
	for (int round = 0; (os->conns_open > 0 || os->listeners) && round < 100000; round++)
		(void)io_reap(&os->io, os_now() + 1000000u);
	ENSURE(os->conns_open == 0 && os->listeners == NULL);
	for (uint32_t i = 0; i * OS_CHUNK_CONNS < os->conns_made; i++)
		free(os->chunks[i]);
	free(os->chunks);
	map64_free(&os->costly.by_tag, NULL);
	if (os->spare_fd >= 0)
		(void)close(os->spare_fd);
}
