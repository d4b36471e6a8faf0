/* storage/io/io_epoll.c: the loop of the epoll back end: waiting, timers, and completions that are due.
 *
 * io_epoll_net.c reads and writes sockets when they are ready. io_epoll_disk.c has the threads for files.
 *
 * Invariants:
 *  1. A result that is known outside reap (a cancellation, a send made by push) waits in `due` until the next reap.
 *  2. One reap handles what was due or ready when it began. Otherwise a fast peer could keep one turn going for ever.
 *  3. Due completions, which may free listeners and connections, never run between epoll_wait and the handling of its events.
 *  4. It uses no system call newer than Linux 3.17. */
#include "io_epoll_impl.h"

#include <poll.h>
#include <sys/prctl.h>

#include "io_os_loop.h"

enum { MS = 1000 * 1000, WAIT_MAX_MS = 3600 * 1000, TIMER_SLACK_NS = 1000 };

void epoll_complete(struct epoll_io *e, uint64_t tag, int32_t res)
{
	const struct epoll_completion completion = { tag, res };
	buf_append(&e->due, &completion, sizeof completion);
}

static void nop(struct os *os, uint64_t tag) { epoll_complete(epoll_of(os), tag, 0); }

static void deliver(struct os *os, uint64_t tag, int32_t res)
{
	switch (os_tag_kind(tag)) {
	case OS_TAG_OP:
		os_op_done(os, os_tag_pointer(tag), res);
		break;
	case OS_TAG_ACCEPT:
		os_on_accept(os, os_tag_pointer(tag), res, false);
		break;
	case OS_TAG_RETRY:
		os_on_retry(os, os_tag_pointer(tag));
		break;
	case OS_TAG_RECV:
		os_on_receive(os, tag, NULL, res, false);
		break;
	case OS_TAG_SEND:
		os_on_send(os, tag, res);
		break;
	case OS_TAG_NUDGE:
		os_on_nudge(os, tag);
		break;
	case OS_TAG_OTHER:
		if (tag == OS_LINGER_TIMER)
			os_on_linger(os);
		break;
	case OS_TAG_WAKE:
		break;
	}
}

static uint32_t run_due(struct epoll_io *e)
{
	const struct buf batch = e->due;
	const struct epoll_completion *all = (const void *)batch.data;
	const uint32_t count = (uint32_t)(batch.len / sizeof *all);
	e->due = e->running;
	e->due.len = 0;
	e->running = batch;
	for (uint32_t i = 0; i < count; i++)
		deliver(&e->os, all[i].tag, all[i].res);
	return count;
}

/* ---- timers ---- */

static void timer(struct os *os, uint64_t tag)
{
	const struct epoll_timer t = { tag, os_now() + (tag == OS_LINGER_TIMER ? OS_LINGER_CHECK_NS : OS_ACCEPT_RETRY_NS) };
	buf_append(&epoll_of(os)->timers, &t, sizeof t);
}

/* Makes the expired timers due. Returns when the next one expires. */
static uint64_t expire_timers(struct epoll_io *e)
{
	struct epoll_timer *all = (void *)e->timers.data;
	uint64_t next_ns = UINT64_MAX;
	for (size_t i = e->timers.len / sizeof *all; i-- > 0;) {
		if (all[i].at_ns > os_now()) {
			next_ns = MIN_OF(next_ns, all[i].at_ns);
			continue;
		}
		epoll_complete(e, all[i].tag, 0);
		e->timers.len -= sizeof *all;
		all[i] = all[e->timers.len / sizeof *all];
	}
	return next_ns;
}

void epoll_cancel_timer(struct epoll_io *e, uint64_t tag)
{
	struct epoll_timer *all = (void *)e->timers.data;
	for (size_t i = 0; i < e->timers.len / sizeof *all; i++)
		if (all[i].tag == tag)
			all[i].at_ns = 0;
}

/* ---- waiting ---- */

/* The number of events in e->events, or -1 if a signal came. */
static int take_events(struct epoll_io *e, int timeout_ms)
{
	const int count = epoll_wait(e->fd, e->events, EPOLL_EVENTS, timeout_ms);
	ENSURE(count >= 0 || errno == EINTR);
	return count;
}

static int spin(struct epoll_io *e, uint64_t end_ns)
{
	int count;
	do
		count = take_events(e, 0);
	while (count == 0 && os_now() < end_ns);
	return count;
}

/* epoll_wait counts in milliseconds, and epoll_pwait2 needs Linux 5.11. So ppoll waits for the last fraction of a millisecond. */
static int sleep_until(struct epoll_io *e, uint64_t now, uint64_t deadline_ns)
{
	while (now < deadline_ns) {
		const uint64_t ns = deadline_ns - now;
		struct pollfd ready = { .fd = e->fd, .events = POLLIN };
		if (ns < MS) {
			const int res = ppoll(&ready, 1, &(struct timespec){ .tv_nsec = (long)ns }, NULL);
			return res > 0 ? take_events(e, 0) : res;
		}
		const int count = take_events(e, (int)MIN_OF(ns / MS, (uint64_t)WAIT_MAX_MS));
		if (count != 0)
			return count;
		now = os_now();
	}
	return 0;
}

static int wait_for_events(struct epoll_io *e, uint64_t deadline_ns)
{
	struct os *os = &e->os;
	const uint64_t now = deadline_ns ? os_now() : 0;
	int count;
	if (now >= deadline_ns)
		return take_events(e, 0);
	if (now < os->write_spin_until_ns) {
		count = spin(e, MIN_OF(os->write_spin_until_ns, deadline_ns));
	} else if (os_spin_wanted(os, now)) {
		count = spin(e, MIN_OF(now + (uint64_t)os->config.spin_us * 1000, deadline_ns));
		spin_note(&os->spin, count > 0);
	} else {
		return sleep_until(e, now, deadline_ns);
	}
	return count != 0 ? count : sleep_until(e, os_now(), deadline_ns);
}

static uint32_t reap(struct io *io, uint64_t deadline_ns)
{
	struct os *os = os_of(io);
	struct epoll_io *e = epoll_of(os);
	os->callbacks = 0;
	e->rereads_left = e->rereads_max;
	epoll_push(io);
	const uint64_t timer_ns = expire_timers(e);
	const uint32_t due = run_due(e);
	const int count = wait_for_events(e, due > 0 ? 0 : MIN_OF(deadline_ns, timer_ns));
	for (int i = 0; i < count; i++) {
		const uint64_t tag = e->events[i].data.u64;
		if (os_tag_kind(tag) == OS_TAG_RECV)
			epoll_on_conn(e, tag, e->events[i].events);
		else if (os_tag_kind(tag) == OS_TAG_ACCEPT)
			epoll_on_listener(e, os_tag_pointer(tag));
	}
	return os_reaped(os, due + (uint32_t)MAX_OF(count, 0));
}

/* ---- opening and closing ---- */

static int open_epoll(const struct io_os_config *config, int wake_fd, struct os **out, char text[256])
{
	/* Edge-triggered: each write to the eventfd is an event, so it never has to be read. */
	struct epoll_event wake = { .events = EPOLLIN | EPOLLET, .data.u64 = OS_TAG_WAKE };
	const int fd = epoll_create1(EPOLL_CLOEXEC);
	if (fd < 0 || epoll_ctl(fd, EPOLL_CTL_ADD, wake_fd, &wake) != 0) {
		const int err = -errno;
		(void)snprintf(text, 256, "%s: %s", fd < 0 ? "epoll_create1" : "epoll_ctl", strerror(-err));
		if (fd >= 0)
			(void)close(fd);
		return err;
	}
	struct epoll_io *e = calloc(1, sizeof *e);
	ENSURE(e != NULL);
	e->fd = fd;
	e->recv_buffer_bytes = config->recv_buffer_bytes;
	e->recv_buffer = malloc(e->recv_buffer_bytes);
	ENSURE(e->recv_buffer != NULL);
	e->rereads_max = config->recv_buffers;
	epoll_disk_open(e);
	(void)prctl(PR_SET_TIMERSLACK, (unsigned long)TIMER_SLACK_NS); /* the default, 50 us, is longer than some of the loop's waits */
	*out = &e->os;
	return 0;
}

static void close_epoll(struct os *os)
{
	struct epoll_io *e = epoll_of(os);
	epoll_disk_close(e);
	(void)close(e->fd);
	buf_free(&e->due);
	buf_free(&e->running);
	buf_free(&e->timers);
	buf_free(&e->sends);
	free(e->recv_buffer);
}

const struct os_driver *epoll_driver(void)
{
	static const struct os_driver driver = {
		.name = "epoll", .open = open_epoll, .confined = epoll_disk_confined, .close = close_epoll,
		.reap = reap, .submit = epoll_submit, .push = epoll_push,
		.receive = epoll_receive, .stop_receiving = epoll_stop_receiving, .send = epoll_send, .pour = epoll_pour,
		.cancel = epoll_cancel, .nop = nop, .timer = timer, .accept = epoll_accept, .stop_accepting = epoll_stop_accepting,
	};
	return &driver;
}
