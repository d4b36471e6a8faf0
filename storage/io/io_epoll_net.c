/* storage/io/io_epoll_net.c: the sockets of the epoll back end. It turns readiness into the completions that io_os_net.c expects.
 *
 * Invariants:
 *  1. No call on a socket blocks.
 *  2. A socket is registered (level-triggered) only while a receive or a blocked send waits for it. So a paused connection causes no
 *     events. And a socket has left the epoll set before it is closed: closing would not remove it while a forked child has a copy.
 *  3. An event is ignored unless its slot has the same generation and still waits for it: an earlier callback of the same reap may have
 *     paused or closed the connection. */
#include "io_epoll_impl.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/socket.h>

enum { REREADS_PER_CONN = 31, ACCEPTS_PER_EVENT = 256 };

/* Sets the events that the connection waits for. 0 or -errno; removing an event does not fail. */
static int watch(struct epoll_io *e, uint32_t slot, struct os_conn *c, uint32_t events)
{
	struct epoll_event event = { .events = events, .data.u64 = os_conn_tag(slot, c, OS_TAG_RECV) };
	if (events == c->watched)
		return 0;
	if (epoll_ctl(e->fd, events == 0 ? EPOLL_CTL_DEL : c->watched == 0 ? EPOLL_CTL_ADD : EPOLL_CTL_MOD, c->fd, &event) != 0) {
		ENSURE(c->watched == 0); /* only adding needs memory */
		return -errno;
	}
	c->watched = events;
	return 0;
}

static void unwatch(struct epoll_io *e, uint32_t slot, struct os_conn *c, uint32_t event) { (void)watch(e, slot, c, c->watched & ~event); }

/* ---- receiving ---- */

void epoll_receive(struct os *os, uint32_t slot, struct os_conn *c)
{
	const int err = watch(epoll_of(os), slot, c, c->watched | EPOLLIN);
	if (err)
		epoll_complete(epoll_of(os), os_conn_tag(slot, c, OS_TAG_RECV), err);
}

void epoll_stop_receiving(struct os *os, uint32_t slot, struct os_conn *c)
{
	if (!(c->watched & EPOLLIN)) /* its last completion is due already */
		return;
	unwatch(epoll_of(os), slot, c, EPOLLIN);
	epoll_complete(epoll_of(os), os_conn_tag(slot, c, OS_TAG_RECV), -ECANCELED);
}

static void read_ready(struct epoll_io *e, uint32_t slot, struct os_conn *c)
{
	const uint64_t tag = os_conn_tag(slot, c, OS_TAG_RECV);
	for (uint32_t rereads = 0; c->watched & EPOLLIN; rereads++, e->rereads_left--) {
		const ssize_t n = recv(c->fd, e->recv_buffer, e->recv_buffer_bytes, MSG_DONTWAIT);
		const int32_t res = n < 0 ? -errno : (int32_t)n;
		if (res == -EAGAIN || res == -EINTR)
			return;
		if (res <= 0)
			unwatch(e, slot, c, EPOLLIN);
		os_on_receive(&e->os, tag, e->recv_buffer, res, res > 0);
		if (n < (ssize_t)e->recv_buffer_bytes || rereads == REREADS_PER_CONN || e->rereads_left == 0)
			return;
	}
}

/* ---- sending ---- */

void epoll_send(struct os *os, uint32_t slot, struct os_conn *c)
{
	(void)c;
	buf_append(&epoll_of(os)->sends, &slot, sizeof slot);
}

/* Returns false if the send now waits for the socket. Otherwise sets *res to its result. */
static bool write_some(struct epoll_io *e, uint32_t slot, struct os_conn *c, int32_t *res)
{
	const ssize_t n = send(c->fd, c->send_at, MIN_OF(c->send_left, (size_t)OS_TRANSFER_MAX), MSG_DONTWAIT | MSG_NOSIGNAL);
	*res = n < 0 ? -errno : (int32_t)n;
	if (n < 0 ? *res != -EAGAIN && *res != -EINTR : (size_t)n == c->send_left)
		return true;
	if (n > 0) {
		c->send_at += n;
		c->send_left -= (size_t)n;
	}
	*res = c->flags & CONN_CANCELLED ? -ECANCELED : watch(e, slot, c, c->watched | EPOLLOUT);
	return *res != 0;
}

void epoll_push(struct io *io)
{
	struct epoll_io *e = epoll_of(os_of(io));
	const uint32_t *slots = (const void *)e->sends.data;
	for (size_t i = 0; i < e->sends.len / sizeof *slots; i++) {
		struct os_conn *c = os_slot_at(&e->os, slots[i]);
		int32_t res;
		if (write_some(e, slots[i], c, &res))
			epoll_complete(e, os_conn_tag(slots[i], c, OS_TAG_SEND), res);
	}
	e->sends.len = 0;
}

void epoll_pour(struct os *os, uint32_t slot, struct os_conn *c)
{
	struct epoll_io *e = epoll_of(os);
	int err = 0;
	if (c->pour->step == POUR_WAIT)
		err = watch(e, slot, c, c->watched | EPOLLOUT);
	else if (fcntl(c->fd, F_SETFL, O_NONBLOCK) != 0) /* splice has no flag for the socket */
		err = -errno;
	else
		epoll_splice(e, slot, c);
	if (err)
		epoll_complete(e, os_conn_tag(slot, c, OS_TAG_SEND), err);
}

static void write_ready(struct epoll_io *e, uint32_t slot, struct os_conn *c)
{
	int32_t res = 0;
	if (!c->pour && !write_some(e, slot, c, &res))
		return;
	unwatch(e, slot, c, EPOLLOUT);
	os_on_send(&e->os, os_conn_tag(slot, c, OS_TAG_SEND), res);
}

/* A send that is still in `sends`, or a splice on a disk thread, completes without help. */
void epoll_cancel(struct os *os, uint32_t slot, struct os_conn *c)
{
	epoll_stop_receiving(os, slot, c);
	if (!(c->watched & EPOLLOUT))
		return;
	unwatch(epoll_of(os), slot, c, EPOLLOUT);
	epoll_complete(epoll_of(os), os_conn_tag(slot, c, OS_TAG_SEND), -ECANCELED);
}

void epoll_on_conn(struct epoll_io *e, uint64_t tag, uint32_t events)
{
	const uint32_t slot = os_tag_slot(tag);
	struct os_conn *c = os_slot_at(&e->os, slot);
	if (events & (EPOLLERR | EPOLLHUP))
		events |= EPOLLIN | EPOLLOUT;
	if (tag == os_conn_tag(slot, c, OS_TAG_RECV) && events & c->watched & EPOLLIN)
		read_ready(e, slot, c);
	if (tag == os_conn_tag(slot, c, OS_TAG_RECV) && events & c->watched & EPOLLOUT)
		write_ready(e, slot, c);
}

/* ---- accepting ---- */

void epoll_accept(struct os *os, struct os_listener *l)
{
	struct epoll_event event = { .events = EPOLLIN, .data.u64 = os_tag(l, OS_TAG_ACCEPT) };
	l->watched = fcntl(l->fd, F_SETFL, O_NONBLOCK) == 0 && epoll_ctl(epoll_of(os)->fd, EPOLL_CTL_ADD, l->fd, &event) == 0;
	if (!l->watched) /* the listener pauses, and tries again */
		epoll_complete(epoll_of(os), event.data.u64, -ENOMEM);
}

static void unwatch_listener(struct epoll_io *e, struct os_listener *l)
{
	ENSURE(epoll_ctl(e->fd, EPOLL_CTL_DEL, l->fd, NULL) == 0);
	l->watched = false;
}

void epoll_stop_accepting(struct os *os, struct os_listener *l)
{
	struct epoll_io *e = epoll_of(os);
	epoll_cancel_timer(e, os_tag(l, OS_TAG_RETRY));
	if (!l->watched)
		return;
	unwatch_listener(e, l);
	epoll_complete(e, os_tag(l, OS_TAG_ACCEPT), -ECANCELED);
}

void epoll_on_listener(struct epoll_io *e, struct os_listener *l)
{
	for (uint32_t i = 0; i < ACCEPTS_PER_EVENT && l->watched; i++) {
		const int fd = accept4(l->fd, NULL, NULL, SOCK_CLOEXEC), err = -errno;
		if (fd >= 0) {
			os_on_accept(&e->os, l, fd, true);
			continue;
		}
		/* accept4 reports EMFILE even if no client waits. After a success, the next event shows whether one does. */
		if (err != -EAGAIN && i == 0) {
			unwatch_listener(e, l);
			os_on_accept(&e->os, l, err, false);
		}
		return;
	}
}
