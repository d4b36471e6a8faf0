/* storage/io/io_uring_setup.c: sets up the ring, and checks that it can do everything the io_uring back end needs.
 *
 * Invariants:
 *  1. Whatever the kernel or a seccomp filter refuses is found here, while epoll can still take over.
 *  2. The ring is restricted, before its first operation, to the operations that the files io_uring*.c use. */
#include "io_uring_impl.h"

#include <errno.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

enum { SQ_ENTRIES = 1024, CQ_ENTRIES = 8192, PROBE_OPS = 256 };

static const uint8_t used_ops[] = { IORING_OP_NOP, IORING_OP_READ, IORING_OP_WRITE, IORING_OP_FSYNC, IORING_OP_ACCEPT,
				    IORING_OP_RECV, IORING_OP_SEND, IORING_OP_TIMEOUT, IORING_OP_TIMEOUT_REMOVE,
				    IORING_OP_ASYNC_CANCEL, IORING_OP_UNLINKAT, IORING_OP_SYNC_FILE_RANGE,
				    IORING_OP_SPLICE, IORING_OP_POLL_ADD };

static int fail(char text[256], const char *what, int err, const char *hint)
{
	(void)snprintf(text, 256, "%s: %s%s%s%s", what, strerror(-err), hint ? " (" : "", hint ? hint : "", hint ? ")" : "");
	return err;
}

/* A seccomp filter may kill the process instead of returning an error, as systemd's SystemCallFilter does. So under a filter a child
 * makes the three calls first, with arguments that the kernel refuses. */
static bool seccomp_kills(void)
{
	int status = 0;
	if (prctl(PR_GET_SECCOMP) <= 0)
		return false;
	const pid_t child = fork();
	if (child == 0) {
		(void)prctl(PR_SET_DUMPABLE, 0); /* no core file */
		(void)signal(SIGSYS, SIG_DFL);
		(void)syscall(SYS_io_uring_setup, 0, NULL);
		(void)syscall(SYS_io_uring_register, -1, 0, NULL, 0);
		(void)syscall(SYS_io_uring_enter, -1, 0, 0, 0, NULL, 0);
		_exit(0);
	}
	while (child > 0 && waitpid(child, &status, 0) < 0 && errno == EINTR)
		;
	return WIFSIGNALED(status) && WTERMSIG(status) == SIGSYS;
}

static const char *setup_hint(int err)
{
	if (err == -EINVAL)
		return "it needs Linux 6.1 or newer";
	if (err == -ENOSYS || err == -EPERM || err == -EACCES)
		return "disabled by a seccomp filter, kernel.io_uring_disabled or the kernel's build";
	return err == -ENOMEM ? "check the memory limit of the container or unit, and ulimit -l" : NULL;
}

static int check_operations(struct uring *u, char text[256])
{
	if (!(u->ring.features & IORING_FEAT_EXT_ARG) || !(u->ring.features & IORING_FEAT_NODROP))
		return fail(text, "the features EXT_ARG and NODROP", -EOPNOTSUPP, NULL);
	struct io_uring_probe *probe = calloc(1, sizeof *probe + PROBE_OPS * sizeof probe->ops[0]);
	ENSURE(probe != NULL);
	int err = io_uring_register_probe(&u->ring, probe, PROBE_OPS);
	if (err)
		(void)fail(text, "io_uring_register", err, NULL);
	for (size_t i = 0; i < COUNT_OF(used_ops) && !err; i++) {
		if (io_uring_opcode_supported(probe, used_ops[i]))
			continue;
		(void)snprintf(text, 256, "this kernel lacks operation %u", used_ops[i]);
		err = -EOPNOTSUPP;
	}
	free(probe);
	return err;
}

/* From here on the ring can do what the files io_uring*.c do, and nothing else: no open, no connect, no new registration. */
static int restrict_ring(struct uring *u)
{
	struct io_uring_restriction rules[COUNT_OF(used_ops) + 2];
	memset(rules, 0, sizeof rules);
	for (size_t i = 0; i < COUNT_OF(used_ops); i++) {
		rules[i].opcode = IORING_RESTRICTION_SQE_OP;
		rules[i].sqe_op = used_ops[i];
	}
	rules[COUNT_OF(used_ops)].opcode = IORING_RESTRICTION_SQE_FLAGS_ALLOWED;
	rules[COUNT_OF(used_ops)].sqe_flags = IOSQE_BUFFER_SELECT;
	/* Newer kernels restrict registrations only if a rule mentions them. This rule allows nothing but a query. */
	rules[COUNT_OF(used_ops) + 1].opcode = IORING_RESTRICTION_REGISTER_OP;
	rules[COUNT_OF(used_ops) + 1].register_op = IORING_REGISTER_PROBE;
	/* The shared library of liburing 2.3 does not export the wrappers for these two calls. */
	const unsigned fd = (unsigned)u->ring.ring_fd;
	const int err = io_uring_register(fd, IORING_REGISTER_RESTRICTIONS, rules, COUNT_OF(rules));
	return err ? err : io_uring_register(fd, IORING_REGISTER_ENABLE_RINGS, NULL, 0);
}

/* A filter may allow io_uring_setup and still refuse io_uring_enter. */
static int run_a_nop(struct uring *u)
{
	struct io_uring_cqe *cqe = NULL;
	int res;
	io_uring_prep_nop(io_uring_get_sqe(&u->ring));
	do
		res = io_uring_submit_and_wait(&u->ring, 1);
	while (res == -EINTR);
	if (res >= 0)
		res = io_uring_peek_cqe(&u->ring, &cqe);
	if (res < 0)
		return res;
	res = cqe->res;
	io_uring_cqe_seen(&u->ring, cqe);
	return res;
}

static int prepare_ring(struct uring *u, const struct io_os_config *config, char text[256])
{
	int err = check_operations(u, text);
	if (err)
		return err;
	err = uring_buffers_open(u, config);
	if (err)
		return fail(text, "cannot register the receive buffers", err, setup_hint(err));
	err = restrict_ring(u);
	if (err)
		return fail(text, "cannot restrict the ring", err, NULL);
	err = run_a_nop(u);
	return err ? fail(text, "io_uring_enter", err, NULL) : 0;
}

int uring_setup(struct uring *u, const struct io_os_config *config, char text[256])
{
	struct io_uring_params params = { .flags = IORING_SETUP_SINGLE_ISSUER | IORING_SETUP_DEFER_TASKRUN | IORING_SETUP_SUBMIT_ALL |
						   IORING_SETUP_CQSIZE | IORING_SETUP_R_DISABLED,
					  .cq_entries = CQ_ENTRIES };
	if (config->dir && seccomp_kills()) { /* an I/O thread opens a ring only if its owner has one */
		(void)snprintf(text, 256, "a seccomp filter kills processes that use it");
		return -EPERM;
	}
	int err = io_uring_queue_init_params(SQ_ENTRIES, &u->ring, &params);
	if (err)
		return fail(text, "io_uring_setup", err, setup_hint(err));
	err = prepare_ring(u, config, text);
	if (err) {
		io_uring_queue_exit(&u->ring);
		uring_buffers_free(u);
	}
	return err;
}
