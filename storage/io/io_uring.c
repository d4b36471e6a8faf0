/* storage/io/io_uring.c: the loop of the io_uring back end: submitting, waiting, and passing each completion to the file that owns it.
 *
 * Invariants:
 *  1. Completions are copied out of the ring in small batches before their callbacks run, so that callbacks may
 *     submit as much as they like without the completion ring filling up behind them.
 *  2. Nothing is allocated per operation or message. */
#include "io_uring_impl.h"

#include "io_os_loop.h"

enum { BATCH = 64 };

/* Completions of these come in a later batch. */
static int hand_over(struct uring *u)
{
	int n = io_uring_submit(&u->ring);
	ENSURE(n >= 0 || n == -EINTR || n == -EAGAIN || n == -EBUSY);
	return n;
}

static void push(struct io *io) { (void)hand_over(uring_of(os_of(io))); }

struct io_uring_sqe *uring_sqe(struct uring *u)
{
	struct io_uring_sqe *sqe;
	while (!(sqe = io_uring_get_sqe(&u->ring)))
		if (hand_over(u) <= 0) /* the kernel is short of memory for requests, and gets back that of those which it may finish */
			(void)io_uring_get_events(&u->ring);
	return sqe;
}

static void wake_arm(struct uring *u, int wake_fd)
{
	struct io_uring_sqe *sqe = uring_sqe(u);
	io_uring_prep_read(sqe, wake_fd, &u->wake_value, sizeof u->wake_value, 0);
	io_uring_sqe_set_data64(sqe, OS_TAG_WAKE);
}

static void nop(struct os *os, uint64_t tag)
{
	struct io_uring_sqe *sqe = uring_sqe(uring_of(os));
	io_uring_prep_nop(sqe);
	io_uring_sqe_set_data64(sqe, tag);
}

static void timer(struct os *os, uint64_t tag)
{
	static const struct __kernel_timespec linger = { .tv_nsec = OS_LINGER_CHECK_NS }, retry = { .tv_nsec = OS_ACCEPT_RETRY_NS };
	struct io_uring_sqe *sqe = uring_sqe(uring_of(os));
	/* The kernel only reads it. */
	io_uring_prep_timeout(sqe, (struct __kernel_timespec *)(uintptr_t)(tag == OS_LINGER_TIMER ? &linger : &retry), 0, 0);
	io_uring_sqe_set_data64(sqe, tag);
}

static void handle(struct uring *u, const struct io_uring_cqe *cqe)
{
	uint64_t tag = cqe->user_data;
	switch (os_tag_kind(tag)) {
	case OS_TAG_OP:
		uring_op_done(u, os_tag_pointer(tag), cqe->res);
		break;
	case OS_TAG_WAKE:
		wake_arm(u, u->os.wake_fd);
		break;
	case OS_TAG_ACCEPT:
		os_on_accept(&u->os, os_tag_pointer(tag), cqe->res, cqe->flags & IORING_CQE_F_MORE);
		break;
	case OS_TAG_RETRY:
		os_on_retry(&u->os, os_tag_pointer(tag));
		break;
	case OS_TAG_RECV:
		uring_on_receive(u, tag, cqe->res, cqe->flags);
		break;
	case OS_TAG_SEND:
		os_on_send(&u->os, tag, cqe->res);
		break;
	case OS_TAG_NUDGE:
		os_on_nudge(&u->os, tag);
		break;
	case OS_TAG_OTHER:
		if (tag == OS_LINGER_TIMER)
			os_on_linger(&u->os);
		break;
	}
}

/* Handles what was completed when it was called; what the callbacks cause meanwhile is left for the next reap,
 * or a fast peer could keep one turn going for ever. */
static uint32_t drain(struct uring *u)
{
	uint32_t ready = io_uring_cq_ready(&u->ring);
	for (uint32_t done = 0; done < ready;) {
		struct io_uring_cqe *seen[BATCH];
		struct io_uring_cqe copy[BATCH];
		uint32_t n = io_uring_peek_batch_cqe(&u->ring, seen, MIN_OF(ready - done, (uint32_t)BATCH));
		ENSURE(n > 0);
		for (uint32_t i = 0; i < n; i++)
			copy[i] = *seen[i];
		io_uring_cq_advance(&u->ring, n);
		for (uint32_t i = 0; i < n; i++)
			handle(u, &copy[i]);
		done += n;
	}
	return ready;
}

/* Newer kernels post only a few dozen deferred completions for each call, oldest first. Input behind that of thousands of costly
 * connections would then wait for hundreds of reaps, each of which spends its budget on them. */
static void fetch_backlog(struct uring *u)
{
	for (uint32_t before = 0, ready; (ready = io_uring_cq_ready(&u->ring)) > before && ready < u->ring.cq.ring_entries / 2; before = ready)
		(void)io_uring_get_events(&u->ring);
}

static uint32_t uring_poll(struct uring *u)
{
	int n = io_uring_submit_and_get_events(&u->ring);
	/* EINTR: a signal. EAGAIN, EBUSY: the kernel is short of memory for requests; the next round tries again. */
	ENSURE(n >= 0 || n == -EINTR || n == -EAGAIN || n == -EBUSY || n == -ETIME);
	if (u->os.costly.ran)
		fetch_backlog(u);
	return drain(u);
}

static uint32_t spin(struct uring *u, uint64_t end_ns)
{
	do {
		(void)io_uring_get_events(&u->ring);
		if (io_uring_cq_ready(&u->ring) > 0)
			return drain(u);
	} while (os_now() < end_ns);
	return 0;
}

static void sleep_until(struct uring *u, uint64_t now, uint64_t deadline_ns)
{
	uint64_t ns = deadline_ns - now;
	struct __kernel_timespec t = { .tv_sec = (int64_t)(ns / 1000000000u),
				       .tv_nsec = (long long)(ns % 1000000000u) };
	/* Everything is submitted already, so the wait is for the full time and not longer. */
	struct io_uring_cqe *cqe = NULL;
	int n = io_uring_submit_and_wait_timeout(&u->ring, &cqe, 1, &t, NULL);
	ENSURE(n >= 0 || n == -EINTR || n == -EAGAIN || n == -EBUSY || n == -ETIME);
}

static uint32_t reap(struct io *io, uint64_t deadline_ns)
{
	struct uring *u = uring_of(os_of(io));
	u->os.callbacks = 0;
	uint32_t handled = uring_poll(u);
	if (handled == 0 && deadline_ns != 0) {
		uint64_t now = os_now();
		if (now < deadline_ns && now < u->os.write_spin_until_ns) {
			handled = spin(u, MIN_OF(u->os.write_spin_until_ns, deadline_ns));
			now = os_now();
		} else if (now < deadline_ns && os_spin_wanted(&u->os, now)) {
			handled = spin(u, MIN_OF(now + (uint64_t)u->os.config.spin_us * 1000, deadline_ns));
			spin_note(&u->os.spin, handled > 0);
			now = os_now();
		}
		if (handled == 0 && now < deadline_ns) {
			sleep_until(u, now, deadline_ns);
			u->writer.stint.slept_ns += os_now() - now;
			handled = drain(u);
		}
	}
	return os_reaped(&u->os, handled);
}

static int open_uring(const struct io_os_config *config, int wake_fd, struct os **out, char text[256])
{
	struct uring *u = calloc(1, sizeof *u);
	ENSURE(u != NULL);
	int err = uring_setup(u, config, text);
	if (err) {
		free(u);
		return err;
	}
	wake_arm(u, wake_fd);
	*out = &u->os;
	return 0;
}

static void close_uring(struct os *os)
{
	struct uring *u = uring_of(os);
	os_worker_free(u->writer.worker);
	io_uring_queue_exit(&u->ring);
	uring_buffers_free(u);
}

const struct os_driver *uring_driver(void)
{
	static const struct os_driver driver = {
		.name = "io_uring", .open = open_uring, .confined = uring_allow_writer, .close = close_uring,
		.reap = reap, .submit = uring_submit, .push = push,
		.receive = uring_receive, .stop_receiving = uring_stop_receiving, .send = uring_send, .pour = uring_pour,
		.cancel = uring_cancel, .nop = nop, .timer = timer, .accept = uring_accept, .stop_accepting = uring_stop_accepting,
	};
	return &driver;
}
