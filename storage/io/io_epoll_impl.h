/* storage/io/io_epoll_impl.h: what the files io_epoll*.c share. */
#pragma once

#include <sys/epoll.h>

#include "io_os_impl.h"

enum { EPOLL_EVENTS = 1024 };

/* Each kind of disk work has its own threads, so that a write of the log never waits behind blobs, nor a read behind a sync. */
enum disk_lane { LANE_SYNCED_WRITE, LANE_READ, LANE_OTHER, LANES };

struct epoll_completion {
	uint64_t tag;
	int32_t res;
};

struct epoll_timer {
	uint64_t tag, at_ns;
};

struct epoll_io {
	struct os os; /* first */
	int fd;

	/* io_epoll.c */
	struct buf due, running; /* of struct epoll_completion: for the next reap, and for this one */
	struct buf timers;       /* of struct epoll_timer: at most one per listener, and the linger timer */

	/* io_epoll_net.c */
	struct buf sends;        /* of uint32_t: the slots whose send has not been tried yet */
	uint8_t *recv_buffer;
	uint32_t recv_buffer_bytes;
	uint32_t rereads_max, rereads_left; /* per reap: reads that follow a connection's first one */

	/* io_epoll_disk.c */
	struct os_worker *lanes[LANES];
	struct disk_job *idle_jobs;

	struct epoll_event events[EPOLL_EVENTS];
};

static inline struct epoll_io *epoll_of(struct os *os) { return (struct epoll_io *)(void *)os; }

/* io_epoll.c */
void epoll_complete(struct epoll_io *e, uint64_t tag, int32_t res); /* in the next reap */
void epoll_cancel_timer(struct epoll_io *e, uint64_t tag);

/* io_epoll_net.c */
void epoll_receive(struct os *os, uint32_t slot, struct os_conn *c);
void epoll_stop_receiving(struct os *os, uint32_t slot, struct os_conn *c);
void epoll_send(struct os *os, uint32_t slot, struct os_conn *c);
void epoll_pour(struct os *os, uint32_t slot, struct os_conn *c);
void epoll_cancel(struct os *os, uint32_t slot, struct os_conn *c);
void epoll_push(struct io *io);
void epoll_on_conn(struct epoll_io *e, uint64_t tag, uint32_t events);
void epoll_accept(struct os *os, struct os_listener *l);
void epoll_stop_accepting(struct os *os, struct os_listener *l);
void epoll_on_listener(struct epoll_io *e, struct os_listener *l);

/* io_epoll_disk.c */
void epoll_disk_open(struct epoll_io *e);
void epoll_submit(struct io *io, struct io_op *op);
void epoll_splice(struct epoll_io *e, uint32_t slot, struct os_conn *c); /* the step POUR_FILL or POUR_DRAIN of c->pour */
void epoll_disk_confined(struct os *os);
void epoll_disk_close(struct epoll_io *e);
