/* storage/io/io_uring_impl.h: what the files io_uring*.c share. */
#pragma once

#include <liburing.h>

#include "io_os_impl.h"
#include "stint.h"

struct uring_writer {
	struct os_worker *worker;    /* NULL: all writes go through the ring */
	struct io_work work;
	struct io_op *op;            /* NULL: idle */
	int fd;
	int32_t res;
	struct stint stint;
	uint64_t ended_ns; /* of the last synced write */
};

struct uring {
	struct os os; /* first */
	struct io_uring ring;
	uint64_t wake_value;        /* the kernel writes here */
	struct uring_writer writer; /* io_uring_op.c */

	/* provided buffers (io_uring_net.c) */
	struct io_uring_buf_ring *buf_ring;
	size_t buf_ring_bytes;
	uint8_t *bufs;
	size_t bufs_bytes;
	uint32_t buf_count, buf_bytes, bufs_used;
};

static inline struct uring *uring_of(struct os *os) { return (struct uring *)(void *)os; }

/* io_uring.c */
struct io_uring_sqe *uring_sqe(struct uring *u); /* never NULL */

/* io_uring_op.c */
void uring_submit(struct io *io, struct io_op *op);
void uring_op_done(struct uring *u, struct io_op *op, int32_t res);
void uring_allow_writer(struct os *os);

/* io_uring_net.c */
int uring_buffers_open(struct uring *u, const struct io_os_config *config); /* 0 or -errno */
void uring_buffers_free(struct uring *u);
void uring_receive(struct os *os, uint32_t slot, struct os_conn *c);
void uring_on_receive(struct uring *u, uint64_t tag, int32_t res, uint32_t flags);
void uring_stop_receiving(struct os *os, uint32_t slot, struct os_conn *c);
void uring_send(struct os *os, uint32_t slot, struct os_conn *c);
void uring_pour(struct os *os, uint32_t slot, struct os_conn *c);
void uring_cancel(struct os *os, uint32_t slot, struct os_conn *c);
void uring_accept(struct os *os, struct os_listener *l);
void uring_stop_accepting(struct os *os, struct os_listener *l);

/* io_uring_setup.c */
int uring_setup(struct uring *u, const struct io_os_config *config, char text[256]); /* 0, or -errno with nothing left to free */
