/* storage/io/io_uring_net.c: the requests of the io_uring back end for sockets, and the provided buffers that it receives into. */
#include "io_uring_impl.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <sys/mman.h>

enum { BUF_GROUP = 1, BUFS_FIRST = 16 };

/* ---- provided buffers ---- */

static void buf_give(struct uring *u, uint32_t id)
{
	ENSURE(id < u->buf_count);
	io_uring_buf_ring_add(u->buf_ring, u->bufs + (size_t)id * u->buf_bytes, u->buf_bytes,
			      (unsigned short)id, io_uring_buf_ring_mask(u->buf_count), 0);
	io_uring_buf_ring_advance(u->buf_ring, 1);
}

/* Buffers take turns. So the kernel gets few at first, which stay in the processor's cache, and one more whenever it had none. */
static void buf_add(struct uring *u)
{
	if (u->bufs_used < u->buf_count)
		buf_give(u, u->bufs_used++);
}

static void *map_zero(size_t bytes)
{
	void *at = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	return at == MAP_FAILED ? NULL : at;
}

int uring_buffers_open(struct uring *u, const struct io_os_config *config)
{
	uint32_t n = config->recv_buffers;
	u->buf_count = n;
	u->buf_bytes = config->recv_buffer_bytes;
	u->buf_ring_bytes = align_up(size_mul(n, sizeof(struct io_uring_buf)), 4096);
	u->bufs_bytes = align_up(size_mul(n, u->buf_bytes), 4096);
	u->buf_ring = map_zero(u->buf_ring_bytes);
	u->bufs = map_zero(u->bufs_bytes);
	if (!u->buf_ring || !u->bufs)
		return -ENOMEM;
	(void)madvise(u->bufs, u->bufs_bytes, MADV_DONTFORK); /* or each page would fault again after each checkpoint */
	struct io_uring_buf_reg reg = { .ring_addr = (uint64_t)(uintptr_t)u->buf_ring, .ring_entries = n,
					.bgid = BUF_GROUP };
	int err = io_uring_register_buf_ring(&u->ring, &reg, 0);
	if (err)
		return err;
	io_uring_buf_ring_init(u->buf_ring);
	for (uint32_t i = 0; i < BUFS_FIRST; i++)
		buf_add(u);
	return 0;
}

void uring_buffers_free(struct uring *u)
{
	if (u->buf_ring)
		(void)munmap(u->buf_ring, u->buf_ring_bytes);
	if (u->bufs)
		(void)munmap(u->bufs, u->bufs_bytes);
}

/* ---- connections ---- */

void uring_receive(struct os *os, uint32_t slot, struct os_conn *c)
{
	struct io_uring_sqe *sqe = uring_sqe(uring_of(os));
	if (os->limits_reads && !(c->flags & CONN_LINK))
		io_uring_prep_recv(sqe, c->fd, NULL, 0, 0);
	else
		io_uring_prep_recv_multishot(sqe, c->fd, NULL, 0, 0);
	sqe->flags |= IOSQE_BUFFER_SELECT;
	sqe->buf_group = BUF_GROUP;
	io_uring_sqe_set_data64(sqe, os_conn_tag(slot, c, OS_TAG_RECV));
}

void uring_on_receive(struct uring *u, uint64_t tag, int32_t res, uint32_t flags)
{
	const uint32_t id = flags >> IORING_CQE_BUFFER_SHIFT;
	if (flags & IORING_CQE_F_BUFFER) {
		ENSURE(id < u->buf_count);
		os_on_receive(&u->os, tag, u->bufs + (size_t)id * u->buf_bytes, res, flags & IORING_CQE_F_MORE);
		buf_give(u, id);
		return;
	}
	ENSURE(res <= 0);
	if (res == -ENOBUFS)
		buf_add(u);
	os_on_receive(&u->os, tag, NULL, res, flags & IORING_CQE_F_MORE);
}

static void cancel_request(struct os *os, uint64_t tag)
{
	struct io_uring_sqe *sqe = uring_sqe(uring_of(os));
	io_uring_prep_cancel64(sqe, tag, 0);
	io_uring_sqe_set_data64(sqe, OS_TAG_OTHER);
}

void uring_stop_receiving(struct os *os, uint32_t slot, struct os_conn *c)
{
	cancel_request(os, os_conn_tag(slot, c, OS_TAG_RECV));
}

void uring_send(struct os *os, uint32_t slot, struct os_conn *c)
{
	struct io_uring_sqe *sqe = uring_sqe(uring_of(os));
	io_uring_prep_send(sqe, c->fd, c->send_at, MIN_OF(c->send_left, (size_t)OS_TRANSFER_MAX), MSG_NOSIGNAL | MSG_WAITALL);
	io_uring_sqe_set_data64(sqe, os_conn_tag(slot, c, OS_TAG_SEND));
}

void uring_pour(struct os *os, uint32_t slot, struct os_conn *c)
{
	struct io_uring_sqe *sqe = uring_sqe(uring_of(os));
	const struct os_pour *p = c->pour;
	if (p->step == POUR_FILL)
		io_uring_prep_splice(sqe, p->fd, (int64_t)p->offset, p->in, -1,
				     (unsigned)MIN_OF((uint64_t)p->room, p->left), 0);
	else if (p->step == POUR_DRAIN)
		io_uring_prep_splice(sqe, p->out, -1, c->fd, -1, p->filled, p->left > 0 ? SPLICE_F_MORE : 0);
	else
		io_uring_prep_poll_add(sqe, c->fd, POLLOUT);
	io_uring_sqe_set_data64(sqe, os_conn_tag(slot, c, OS_TAG_SEND));
}

/* The kernel finds a request by its tag in a hash table. To cancel by descriptor, it would search the requests of all connections. */
void uring_cancel(struct os *os, uint32_t slot, struct os_conn *c)
{
	if (c->flags & CONN_RECV)
		uring_stop_receiving(os, slot, c);
	if (c->flags & CONN_SEND)
		cancel_request(os, os_conn_tag(slot, c, OS_TAG_SEND));
}

/* ---- listeners ---- */

void uring_accept(struct os *os, struct os_listener *l)
{
	struct io_uring_sqe *sqe = uring_sqe(uring_of(os));
	/* Blocking descriptors: the ring itself waits for them; O_NONBLOCK would make it give up with EAGAIN. */
	io_uring_prep_multishot_accept(sqe, l->fd, NULL, NULL, SOCK_CLOEXEC);
	io_uring_sqe_set_data64(sqe, os_tag(l, OS_TAG_ACCEPT));
}

void uring_stop_accepting(struct os *os, struct os_listener *l)
{
	struct io_uring_sqe *sqe = uring_sqe(uring_of(os));
	if (l->accepting)
		io_uring_prep_cancel64(sqe, os_tag(l, OS_TAG_ACCEPT), 0);
	else
		io_uring_prep_timeout_remove(sqe, os_tag(l, OS_TAG_RETRY), 0);
	io_uring_sqe_set_data64(sqe, OS_TAG_OTHER);
}
