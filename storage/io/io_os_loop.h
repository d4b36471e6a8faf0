/* storage/io/io_os_loop.h: the parts of submit and reap that both back ends share. They are inline because each turn runs them.
 *
 * Invariants:
 *  1. Each submitted op is completed exactly once, from inside reap; ops are counted per file and per io.
 *  2. EINTR and EAGAIN are not results: such an op is submitted again.
 *  3. An idle process sleeps. Spinning needs recent traffic in small batches and must keep proving itself useful: it is there for the
 *     single request in flight, whose cost is mostly the sleep and the wake-up. */
#pragma once

#include <errno.h>
#include <unistd.h>

#include "io_os_impl.h"

enum {
	SPIN_BATCH_MAX = 8 * 8, /* eighths: more than 8 completions per reap is load, and load does not spin */
	SPIN_PROBE_EVERY = 32,
	SPIN_RECENT_NS = 1000 * 1000,
	WRITE_SPINS = 4,
	WRITE_PROBE_EVERY = 256,
};

static inline bool os_spin_wanted(struct os *os, uint64_t now)
{
	if (os->config.spin_us == 0 || os->batch_average > SPIN_BATCH_MAX)
		return false;
	/* Not for the disk: the worker that finishes a write is often queued on this very CPU, and would have to wait until the spin is over
	 * (measured: the 99th percentile of a synced write goes from 70 us to spin_us; giving way with sched_yield makes it 4 ms, a whole
	 * tick). Hurried writes have their own account: os_spin_for_write. */
	if (os->ops_in_flight > 0 || os_works_in_flight(os) || now - os->useful_ns > SPIN_RECENT_NS)
		return false;
	return spin_worth(&os->spin, SPIN_PROBE_EVERY);
}

/* Ends a reap in which the back end handled `handled` events. Returns the result of reap. */
static inline uint32_t os_reaped(struct os *os, uint32_t handled)
{
	if (handled > 0) {
		os->batch_average = os->batch_average - os->batch_average / 8 + handled;
		if (os->config.spin_us > 0)
			os->useful_ns = os_now();
	}
	os->costly.ran = os->costly.by_tag.count > 0;
	if (os->costly.ran)
		os_costly_run(os);
	os->callbacks += io_posts_run(&os->posts);
	return os->callbacks;
}

/* Saves the loop a wake-up if the disk is quick and the write finishes on another CPU. Otherwise it does not help, and is given up. */
static inline void os_spin_for_write(struct os *os, const struct io_op *op, uint64_t began_ns)
{
	if (op->hurried && os->config.spin_us > 0 && spin_worth(&os->write_spin, WRITE_PROBE_EVERY))
		os->write_spin_until_ns = began_ns + os->config.spin_us * 1000ull * WRITE_SPINS;
}

static inline void os_synced_write_ended(struct os *os, uint64_t now)
{
	if (os->write_spin_until_ns)
		spin_note(&os->write_spin, now < os->write_spin_until_ns);
	os->write_spin_until_ns = 0;
}

/* Counts `op` as in flight, and returns the descriptor that it works on. For IO_SYNC_DIR that may be -errno: the back end then does
 * nothing, and os_op_done reports the error. It keeps that value in op->impl[0]. */
static inline int os_op_begin(struct os *os, struct io_op *op)
{
	ENSURE(op->done != NULL);
	os->ops_in_flight++;
	if (io_op_has_file(op->kind)) {
		struct os_file *f = os_file_get(os, op->file);
		f->in_flight++;
		return f->fd;
	}
	ENSURE(op->kind != IO_UNLINK || io_name_ok(op->data));
	const int dir = op->kind == IO_SYNC_DIR ? os_open_dir(os, op->data) : os->dir_fd;
	op->impl[0] = (uint64_t)dir;
	return dir;
}

static inline void os_op_done(struct os *os, struct io_op *op, int32_t res)
{
	ENSURE(os->ops_in_flight > 0);
	os->ops_in_flight--;
	if (io_op_has_file(op->kind)) {
		struct os_file *f = os_file_get(os, op->file);
		ENSURE(f->in_flight > 0);
		f->in_flight--;
	} else if (op->kind == IO_SYNC_DIR) {
		const int dir = (int)op->impl[0];
		if (dir >= 0)
			(void)close(dir);
		else
			res = dir;
	}
	if (res == -EINTR || res == -EAGAIN) { /* nothing was transferred */
		io_submit(&os->io, op);
		return;
	}
	os->callbacks++;
	op->done(op, res);
}
