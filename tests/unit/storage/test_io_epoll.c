/* tests/unit/storage/test_io_epoll.c: when epoll is chosen, and what can go wrong only with epoll and disk threads. What both back ends
 * must do is in test_io_os*.c.
 *
 * This program has its own splice and fdatasync, which can stand in for a disk that hangs or fails. */
#include "tests/unit/io_os_world.h"

#include <poll.h>
#include <stdatomic.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <linux/filter.h>
#include <linux/seccomp.h>

static atomic_bool disk_hangs;
static atomic_int calls_waiting, sync_calls, sync_errno;

static void wait_for_the_disk(void)
{
	calls_waiting++;
	for (int ms = 0; disk_hangs && ms < 60000; ms++)
		(void)poll(NULL, 0, 1);
	calls_waiting--;
}

ssize_t splice(int from, off_t *from_offset, int to, off_t *to_offset, size_t len, unsigned flags)
{
	if (from_offset)
		wait_for_the_disk();
	return syscall(SYS_splice, from, from_offset, to, to_offset, len, flags);
}

int fdatasync(int fd)
{
	wait_for_the_disk();
	sync_calls++;
	errno = atomic_exchange(&sync_errno, 0); /* like the kernel, it reports a lost write only once */
	return errno ? -1 : (int)syscall(SYS_fdatasync, fd);
}

/* ---- the choice ---- */

static bool filter_call(long number, uint32_t action)
{
	struct sock_filter rules[] = { BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
				       BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, (uint32_t)number, 0, 1), BPF_STMT(BPF_RET | BPF_K, action),
				       BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW) };
	const struct sock_fprog program = { COUNT_OF(rules), rules };
	return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 && prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) == 0;
}

struct refusal {
	long call;
	uint32_t action;
	int error;
	const char *words;
};

enum { NO_SECCOMP = 77 };
#define HOLDS(condition) \
	do { \
		if (!(condition)) { \
			(void)fprintf(stderr, "line %d: %s\n", __LINE__, #condition); \
			return 1; \
		} \
	} while (0)

static void run_filtered(struct server *s, const struct refusal *r, int (*check)(const char *dir, const struct refusal *r))
{
	int status;
	const pid_t child = fork();
	assert_true(child >= 0);
	if (child == 0)
		_exit(filter_call(r->call, r->action) ? check(s->dir, r) : NO_SECCOMP);
	assert_int_equal(waitpid(child, &status, 0), child);
	if (WIFEXITED(status) && WEXITSTATUS(status) == NO_SECCOMP)
		skip();
	assert_int_equal(status, 0);
}

static unsigned open_descriptors(void)
{
	unsigned count = 0;
	for (int fd = 0; fd < 256; fd++)
		count += fcntl(fd, F_GETFD) >= 0;
	return count;
}

static int falls_back(const char *dir, const struct refusal *r)
{
	struct io_os_config config = { .dir = dir, .backend = IO_BACKEND_URING, .recv_buffers = 2, .recv_buffer_bytes = 512 };
	const unsigned descriptors = open_descriptors();
	struct io *io = NULL;
	char text[256];
	HOLDS(io_os_open(&config, &io, text) == -r->error && strstr(text, r->words) && strstr(text, "io_backend"));
	config.backend = IO_BACKEND_AUTO;
	HOLDS(io_os_open(&config, &io, text) == 0);
	HOLDS(strcmp(io->backend.name, "epoll") == 0 && !io->backend.forced);
	HOLDS(io->backend.fallback_errno == r->error && strstr(io->backend.reason, r->words));
	HOLDS(io_replace_file(io, "file", span_str("bytes")) == 0);
	io->v->free(io);
	HOLDS(open_descriptors() == descriptors);
	return 0;
}

static void test_any_failure_to_set_up_the_ring_selects_epoll_unless_io_uring_is_forced(void **state)
{
	static const struct refusal refusals[] = {
		{ SYS_io_uring_setup, SECCOMP_RET_ERRNO | EPERM, EPERM, "seccomp" },
		{ SYS_io_uring_setup, SECCOMP_RET_ERRNO | ENOSYS, ENOSYS, "seccomp" },
		{ SYS_io_uring_setup, SECCOMP_RET_ERRNO | EINVAL, EINVAL, "Linux 6.1" },
		{ SYS_io_uring_setup, SECCOMP_RET_ERRNO | ENOMEM, ENOMEM, "ulimit -l" },
		{ SYS_io_uring_setup, SECCOMP_RET_ERRNO | EIO, EIO, "io_uring_setup" },
		{ SYS_io_uring_register, SECCOMP_RET_ERRNO | EPERM, EPERM, "io_uring_register" },
		{ SYS_io_uring_enter, SECCOMP_RET_ERRNO | EPERM, EPERM, "io_uring_enter" },
		{ SYS_io_uring_enter, SECCOMP_RET_ERRNO | EAGAIN, EAGAIN, "io_uring_enter" },
		{ SYS_io_uring_setup, SECCOMP_RET_KILL_PROCESS, EPERM, "kills" },
		{ SYS_io_uring_enter, SECCOMP_RET_TRAP, EPERM, "kills" },
	};
	if (!has_io_uring())
		skip();
	for (size_t i = 0; i < COUNT_OF(refusals); i++)
		run_filtered(*state, &refusals[i], falls_back);
}

static int keeps_the_ring(const char *dir, const struct refusal *r)
{
	const struct io_os_config config = { .dir = dir, .recv_buffers = 2, .recv_buffer_bytes = 512 };
	struct io *io = NULL;
	char text[256];
	(void)r;
	HOLDS(io_os_open(&config, &io, text) == 0);
	HOLDS(strcmp(io->backend.name, "io_uring") == 0 && io->backend.fallback_errno == 0);
	io->v->free(io);
	return 0;
}

static void test_io_uring_is_the_default_under_a_filter_that_allows_it(void **state)
{
	if (!has_io_uring())
		skip();
	run_filtered(*state, &(struct refusal){ .call = SYS_reboot, .action = SECCOMP_RET_KILL_PROCESS }, keeps_the_ring);
}

static int writes_a_file(const char *dir, const struct refusal *r)
{
	const struct io_os_config config = { .dir = dir, .backend = IO_BACKEND_EPOLL, .recv_buffers = 2, .recv_buffer_bytes = 512 };
	struct io *io = NULL;
	char text[256] = "";
	(void)r;
	HOLDS(io_os_open(&config, &io, text) == 0 && io->backend.forced && io->backend.fallback_errno == 0);
	const int file = io->v->open(io, "file", IO_CREATE);
	HOLDS(file >= 0 && io->v->allocate(io, file, 8192) == 0 && io->v->size(io, file) == 8192);
	HOLDS(io_do(io, IO_WRITE, file, text, 100, 0) == 100 && io_do(io, IO_WRITEBACK, file, NULL, 100, 0) == 0);
	io->v->close(io, file);
	HOLDS(io->v->unlink(io, "file") == 0);
	io->v->free(io);
	return 0;
}

static void test_epoll_does_without_the_calls_that_a_sandbox_may_lack(void **state)
{
	run_filtered(*state, &(struct refusal){ .call = SYS_io_uring_setup, .action = SECCOMP_RET_KILL_PROCESS }, writes_a_file);
	run_filtered(*state, &(struct refusal){ .call = SYS_fallocate, .action = SECCOMP_RET_ERRNO | ENOSYS }, writes_a_file);
	run_filtered(*state, &(struct refusal){ .call = SYS_sync_file_range, .action = SECCOMP_RET_ERRNO | ENOSYS }, writes_a_file);
}

/* ---- the disk ---- */

static int dial(struct server *s)
{
	const unsigned before = s->accepted;
	if (s->port == 0)
		assert_int_equal(s->io->v->listen(s->io, "tcp://127.0.0.1:0", &s->port), 0);
	const struct sockaddr_in a = { .sin_family = AF_INET, .sin_port = htons(s->port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
	const int fd = socket(AF_INET, SOCK_STREAM, 0);
	assert_int_equal(connect(fd, (const struct sockaddr *)&a, sizeof a), 0);
	UNTIL(s, s->accepted > before);
	return fd;
}

static void assert_echo(struct server *s, int fd)
{
	char byte = 0;
	assert_int_equal(send(fd, "x", 1, 0), 1);
	UNTIL(s, byte == 'x' || recv(fd, &byte, 1, MSG_DONTWAIT) == 1);
}

static void count_success(struct io_op *op, int64_t res)
{
	assert_int_equal(res, 0);
	++*(unsigned *)op->ctx;
}

static void test_hung_syncs_hold_up_neither_the_loop_nor_synced_writes_nor_reads(void **state)
{
	struct server *s = *state;
	struct io_op syncs[32];
	unsigned done = 0;
	char byte = 'x';
	const int blob = s->io->v->open(s->io, "blob", IO_CREATE), log = s->io->v->open(s->io, "log", IO_CREATE | IO_DSYNC), fd = dial(s);
	disk_hangs = true;
	for (size_t i = 0; i < COUNT_OF(syncs); i++) {
		syncs[i] = (struct io_op){ .kind = IO_SYNC, .file = blob, .done = count_success, .ctx = &done };
		io_submit(s->io, &syncs[i]);
	}
	UNTIL(s, calls_waiting == 4);
	assert_echo(s, fd);
	assert_int_equal(io_do(s->io, IO_WRITE, log, &byte, 1, 0), 1);
	assert_int_equal(io_do(s->io, IO_READ, log, &byte, 1, 0), 1);
	assert_true(done == 0 && calls_waiting == 4);
	disk_hangs = false;
	UNTIL(s, done == COUNT_OF(syncs));
	(void)close(fd);
}

static void test_a_failed_sync_is_reported_and_not_repeated(void **state)
{
	struct io *io = ((struct server *)*state)->io;
	const int file = io->v->open(io, "file", IO_CREATE), before = sync_calls;
	sync_errno = EIO;
	assert_int_equal(io_do(io, IO_SYNC, file, NULL, 0, 0), -EIO);
	assert_int_equal(sync_calls, before + 1);
}

/* The connection's descriptor must not be closed, and so be reused, while a disk thread may still write to it. */
static void test_a_cold_file_does_not_hold_up_the_loop_and_an_abort_waits_for_its_read(void **state)
{
	struct server *s = *state;
	assert_int_equal(io_replace_file(s->io, "blob", span_str("cold bytes")), 0);
	const int file = s->io->v->open(s->io, "blob", IO_READONLY), reader = dial(s);
	struct echo_conn *c = s->last;
	disk_hangs = true;
	c->sending = true;
	assert_int_equal(s->io->v->send_file(s->io, c->id, file, 0, 10), 0);
	UNTIL(s, calls_waiting == 1);
	s->io->v->close_conn(s->io, c->id, true);
	const int other = dial(s);
	assert_echo(s, other);
	assert_true(c->sending && s->closed == 0);
	disk_hangs = false;
	UNTIL(s, s->closed == 1);
	assert_echo(s, other);
	(void)close(reader);
	(void)close(other);
}

/* ---- sockets ---- */

/* Fails if some event stays ready: every reap would then return before its deadline. */
static void assert_the_loop_can_sleep(struct server *s)
{
	bool slept = false;
	for (int i = 0; i < 10 && !slept; i++) {
		const uint64_t deadline = io_now_ns(s->io) + SECOND / 20;
		slept = io_reap(s->io, deadline) == 0 && io_now_ns(s->io) >= deadline;
	}
	assert_true(slept);
}

static void test_a_closed_socket_causes_no_events_while_a_forked_child_has_a_copy(void **state)
{
	struct server *s = *state;
	int ends[2];
	char byte;
	const int fd = dial(s);
	assert_int_equal(pipe(ends), 0);
	const pid_t child = fork();
	if (child == 0)
		_exit(close(ends[1]) != 0 || read(ends[0], &byte, 1) != 0);
	s->io->v->close_conn(s->io, s->last->id, true);
	UNTIL(s, s->closed == 1);
	assert_int_equal(send(fd, "late", 4, 0), 4);
	const int next = dial(s); /* in the same slot */
	assert_the_loop_can_sleep(s);
	assert_int_equal(s->received, 0);
	assert_echo(s, next);
	(void)close(ends[0]), (void)close(ends[1]), (void)close(fd), (void)close(next);
	assert_int_equal(waitpid(child, NULL, 0), child);
}

static void test_a_paused_connection_causes_no_events_even_after_a_reset(void **state)
{
	struct server *s = *state;
	const int fd = dial(s);
	s->io->v->pause(s->io, s->last->id, true);
	assert_int_equal(setsockopt(fd, SOL_SOCKET, SO_LINGER, &(struct linger){ .l_onoff = 1 }, sizeof(struct linger)), 0);
	(void)close(fd);
	assert_the_loop_can_sleep(s);
	s->io->v->pause(s->io, s->last->id, false);
	UNTIL(s, s->closed == 1);
	assert_int_equal(s->last_closed, -ECONNRESET);
}

static void pause_both(void *owner, void *ctx, struct span bytes)
{
	struct server *s = owner;
	on_received(owner, ctx, bytes);
	s->io->v->pause(s->io, s->conns[0].id, true);
	s->io->v->pause(s->io, s->conns[1].id, true);
}

static void test_a_pause_from_a_callback_also_stops_what_was_ready_in_the_same_reap(void **state)
{
	static const struct io_net_events pausing = { on_accepted, pause_both, on_sent, on_closed, NULL };
	static const char bytes[3 * 4096];
	struct server *s = *state;
	const int a = dial(s), b = dial(s);
	s->silent = true;
	s->io->net = &pausing;
	assert_true(send(a, bytes, sizeof bytes, 0) == sizeof bytes && send(b, bytes, sizeof bytes, 0) == sizeof bytes);
	UNTIL(s, s->received > 0);
	assert_the_loop_can_sleep(s);
	assert_true(s->received <= 4096); /* one buffer */
	s->io->net = &events;
	s->io->v->pause(s->io, s->conns[0].id, false);
	s->io->v->pause(s->io, s->conns[1].id, false);
	UNTIL(s, s->received == 2 * sizeof bytes);
	(void)close(a), (void)close(b);
}

static void test_push_sends_at_once_and_runs_no_callback(void **state)
{
	struct server *s = *state;
	char got[4];
	const int fd = dial(s);
	s->last->sending = true;
	s->io->v->send(s->io, s->last->id, span_str("now"));
	s->io->v->push(s->io);
	assert_int_equal(poll(&(struct pollfd){ .fd = fd, .events = POLLIN }, 1, 20000), 1);
	assert_int_equal(recv(fd, got, sizeof got, 0), 3);
	assert_int_equal(s->sent, 0);
	assert_int_equal(io_reap(s->io, 0), 1);
	assert_int_equal(s->sent, 1);
	(void)close(fd);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		MEMORY(test_any_failure_to_set_up_the_ring_selects_epoll_unless_io_uring_is_forced),
		MEMORY(test_io_uring_is_the_default_under_a_filter_that_allows_it),
		MEMORY(test_epoll_does_without_the_calls_that_a_sandbox_may_lack),
		MEMORY(test_hung_syncs_hold_up_neither_the_loop_nor_synced_writes_nor_reads),
		DISK(test_a_failed_sync_is_reported_and_not_repeated),
		DISK(test_a_cold_file_does_not_hold_up_the_loop_and_an_abort_waits_for_its_read),
		DISK(test_a_closed_socket_causes_no_events_while_a_forked_child_has_a_copy),
		DISK(test_a_paused_connection_causes_no_events_even_after_a_reset),
		DISK(test_a_pause_from_a_callback_also_stops_what_was_ready_in_the_same_reap),
		DISK(test_push_sends_at_once_and_runs_no_callback),
	};
	return RUN_ON(IO_BACKEND_EPOLL, tests);
}
