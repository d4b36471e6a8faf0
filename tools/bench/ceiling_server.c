/* tools/bench/ceiling_server.c PORT FILE: a durable server that does nothing else. Its rate in a fleet is what TCP and the disk allow.
 *
 * It confirms and delivers a task after the payload is synced to FILE, and needs the minimum of four TCP segments for it. It has no
 * leases, writes no completions, and never reads FILE. It serves one run of ceiling_fleet.c at a time, on loopback. */
#include "ceiling.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <liburing.h>
#include <netinet/tcp.h>
#include <unistd.h>

enum { BLOCK = 4096, TASKS_PER_BLOCK = BLOCK / FLEET_PAYLOAD_BYTES, LOG_TASKS = 1 << 18, RING_ENTRIES = 4096, BUFFERS = 256 };
enum operation { ACCEPTING, RECEIVING, SENDING, WRITING };

static struct io_uring ring;
static struct io_uring_buf_ring *free_buffers;
static char buffers[BUFFERS][2 * FLEET_PAYLOAD_BYTES];

/* The log is circular, and the file is a copy of it. The counters only grow: delivered <= durable <= writing <= received. */
static struct {
	_Alignas(BLOCK) char payloads[LOG_TASKS][FLEET_PAYLOAD_BYTES];
	int producers[LOG_TASKS];
	uint64_t received, writing, durable, confirmed, delivered;
	int file;
} tasks;

static int idle_workers[UINT16_MAX]; /* a stack, because the worker that was busy last needs no separate TCP acknowledgement */
static uint32_t idle_count, connections;

static struct io_uring_sqe *next_request(void)
{
	if (io_uring_sq_space_left(&ring) == 0)
		ENSURE(io_uring_submit(&ring) > 0);
	return io_uring_get_sqe(&ring);
}

static void label(struct io_uring_sqe *request, enum operation operation, unsigned flags)
{
	io_uring_sqe_set_flags(request, flags);
	io_uring_sqe_set_data64(request, (uint64_t)operation << 32 | (uint32_t)request->fd);
}

static void start_receiving(int fd)
{
	struct io_uring_sqe *request = next_request();

	io_uring_prep_recv_multishot(request, fd, NULL, 0, 0);
	label(request, RECEIVING, IOSQE_BUFFER_SELECT);
}

static void start_sending(int fd, const char *bytes, size_t len)
{
	struct io_uring_sqe *request = next_request();

	io_uring_prep_send(request, fd, bytes, len, MSG_NOSIGNAL);
	label(request, SENDING, IOSQE_CQE_SKIP_SUCCESS);
}

/* Writes the blocks with new tasks, up to the end of the file. It is submitted at once, so that the disk works during the sends. */
static void start_writing(void)
{
	const uint64_t from = tasks.durable % LOG_TASKS, to = MIN_OF(from + tasks.received - tasks.durable, (uint64_t)LOG_TASKS);
	const uint64_t first_block = from / TASKS_PER_BLOCK, blocks = (to - 1) / TASKS_PER_BLOCK + 1 - first_block;
	struct io_uring_sqe *request = next_request();

	io_uring_prep_write(request, tasks.file, tasks.payloads[first_block * TASKS_PER_BLOCK], (unsigned)(blocks * BLOCK),
			    first_block * BLOCK);
	label(request, WRITING, 0);
	ENSURE(io_uring_submit(&ring) > 0);
	tasks.writing += to - from;
}

static void offer_buffer(uint16_t id)
{
	io_uring_buf_ring_add(free_buffers, buffers[id], sizeof buffers[id], id, BUFFERS - 1, 0);
	io_uring_buf_ring_advance(free_buffers, 1);
}

static void take_message(int fd, const char *bytes, int len)
{
	if (len == FLEET_PAYLOAD_BYTES) {
		ENSURE(tasks.received - tasks.delivered < LOG_TASKS);
		memcpy(tasks.payloads[tasks.received % LOG_TASKS], bytes, FLEET_PAYLOAD_BYTES);
		tasks.producers[tasks.received++ % LOG_TASKS] = fd;
		return;
	}

	ENSURE(len == 1 && idle_count < COUNT_OF(idle_workers));
	idle_workers[idle_count++] = fd;
	if (bytes[0] == CEILING_JOIN[0])
		start_sending(fd, CEILING_OK, 1);
}

static void take_input(int fd, const struct io_uring_cqe *event)
{
	const uint16_t buffer = (uint16_t)(event->flags >> IORING_CQE_BUFFER_SHIFT);
	const bool has_closed = event->res <= 0 && event->res != -ENOBUFS;

	if (event->res > 0)
		take_message(fd, buffers[buffer], event->res);
	if (event->flags & IORING_CQE_F_BUFFER)
		offer_buffer(buffer);

	if (has_closed) {
		(void)close(fd);
		if (--connections == 0) /* the run is over */
			idle_count = 0;
	} else if (!(event->flags & IORING_CQE_F_MORE)) {
		start_receiving(fd);
	}
}

static void take_event(const struct io_uring_cqe *event)
{
	const enum operation operation = (enum operation)(event->user_data >> 32);

	if (operation == RECEIVING) {
		take_input((int)(uint32_t)event->user_data, event);
		return;
	}

	ENSURE(event->res > 0);
	if (operation == ACCEPTING) {
		connections++;
		start_receiving(event->res);
	} else if (operation == WRITING) {
		tasks.durable = tasks.writing;
	}
}

static void take_turn(void)
{
	(void)io_uring_submit_and_wait(&ring, 1);
	for (struct io_uring_cqe *event; io_uring_cq_ready(&ring) > 0 && io_uring_peek_cqe(&ring, &event) == 0;) {
		take_event(event);
		io_uring_cqe_seen(&ring, event);
	}

	if (tasks.writing == tasks.durable && tasks.received > tasks.durable)
		start_writing();
	for (; tasks.confirmed < tasks.durable; tasks.confirmed++)
		start_sending(tasks.producers[tasks.confirmed % LOG_TASKS], CEILING_OK, 1);
	for (; tasks.delivered < tasks.durable && idle_count > 0; tasks.delivered++)
		start_sending(idle_workers[--idle_count], tasks.payloads[tasks.delivered % LOG_TASKS], FLEET_PAYLOAD_BYTES);
}

/* The file is filled first, so that later syncs change no metadata. */
static void open_log(const char *path)
{
	memset(tasks.payloads, 'x', sizeof tasks.payloads);
	tasks.file = open(path, O_WRONLY | O_CREAT | O_EXCL | O_DIRECT | O_DSYNC | O_CLOEXEC, 0600);
	ENSURE(tasks.file >= 0 && write(tasks.file, tasks.payloads, sizeof tasks.payloads) == (ssize_t)sizeof tasks.payloads);
}

static void open_ring(void)
{
	const size_t page = (size_t)sysconf(_SC_PAGESIZE);

	ENSURE(io_uring_queue_init(RING_ENTRIES, &ring, IORING_SETUP_SINGLE_ISSUER | IORING_SETUP_DEFER_TASKRUN) == 0);
	free_buffers = aligned_alloc(page, page);
	ENSURE(free_buffers != NULL && BUFFERS * sizeof(struct io_uring_buf) <= page);
	io_uring_buf_ring_init(free_buffers);

	struct io_uring_buf_reg registration = { .ring_addr = (uintptr_t)free_buffers, .ring_entries = BUFFERS };
	ENSURE(io_uring_register_buf_ring(&ring, &registration, 0) == 0);
	for (unsigned id = 0; id < BUFFERS; id++)
		offer_buffer((uint16_t)id);
}

static void start_accepting(uint16_t port)
{
	const struct sockaddr_in address = { .sin_family = AF_INET, .sin_port = htons(port), .sin_addr = { htonl(INADDR_LOOPBACK) } };
	const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), on = 1;
	struct io_uring_sqe *request = next_request();

	ENSURE(fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) == 0);
	ENSURE(setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) == 0);
	ENSURE(bind(fd, (const struct sockaddr *)&address, sizeof address) == 0 && listen(fd, SOMAXCONN) == 0);
	io_uring_prep_multishot_accept(request, fd, NULL, NULL, 0);
	label(request, ACCEPTING, 0);
}

int main(int argc, char **argv)
{
	ENSURE(argc == 3);
	open_log(argv[2]);
	open_ring();
	start_accepting((uint16_t)strtoul(argv[1], NULL, 10));
	(void)fputs("ready\n", stderr);

	for (;;)
		take_turn();
}
