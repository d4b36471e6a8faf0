/* tools/bench/delay_line.c: a network with a fixed delay, for a kernel without netem.
 *
 *	delay_line MICROSECONDS PORT...
 *
 * It accepts connections to each PORT on 127.0.0.2, and carries them to the same port on 127.0.0.1. There they come from 127.0.0.2, which
 * tells them from direct connections. Data and the end of a connection take MICROSECONDS in each direction, at any throughput.
 * A receiver that does not read delays nobody else. The tests' proxy.py has four threads for a connection, so it costs too much. */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

#include "wire/base/base.h"

enum { NEAR = 0x7f000001, FAR = 0x7f000002, DESCRIPTORS_MAX = 1024, READ_BYTES = 65536, EVENTS_MAX = 64, SECOND_NS = 1000000000 };

/* The result of one read. A size of 0 is the end of the connection. */
struct packet {
	struct packet *next;
	int64_t due_ns;
	size_t size, sent;
	char bytes[];
};

static struct end {
	int port;                    /* of a listener; 0 for a connection */
	int other;                   /* the other socket of the connection */
	struct packet *first, *last; /* on their way out of this socket */
} ends[DESCRIPTORS_MAX];         /* by descriptor */
static int epoll, highest_fd;
static int64_t delay_ns;

static int64_t now_ns(void)
{
	struct timespec t;

	ENSURE(clock_gettime(CLOCK_MONOTONIC, &t) == 0);
	return t.tv_sec * SECOND_NS + t.tv_nsec;
}

static struct sockaddr_in address_of(uint32_t host, int port)
{
	return (struct sockaddr_in){ .sin_family = AF_INET, .sin_port = htons((uint16_t)port), .sin_addr = { htonl(host) } };
}

static int far_socket(int port)
{
	const struct sockaddr_in address = address_of(FAR, port);
	const int fd = socket(AF_INET, SOCK_STREAM, 0), on = 1;

	ENSURE(fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) == 0);
	ENSURE(bind(fd, (const struct sockaddr *)&address, sizeof address) == 0);
	return fd;
}

static void watch(int fd, struct end end)
{
	const int on = 1;

	ENSURE(fd < DESCRIPTORS_MAX && setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) == 0);
	ENSURE(epoll_ctl(epoll, EPOLL_CTL_ADD, fd, &(struct epoll_event){ .events = EPOLLIN, .data.fd = fd }) == 0);
	ends[fd] = end;
	highest_fd = MAX_OF(highest_fd, fd);
}

static void accept_client(int listener)
{
	const struct sockaddr_in address = address_of(NEAR, ends[listener].port);
	const int client = accept(listener, NULL, NULL);
	if (client < 0)
		return;

	const int server = far_socket(0);
	if (connect(server, (const struct sockaddr *)&address, sizeof address) != 0) {
		(void)close(server);
		(void)close(client);
		return;
	}
	watch(client, (struct end){ .other = server });
	watch(server, (struct end){ .other = client });
}

static void receive(int fd)
{
	static char bytes[READ_BYTES];
	const ssize_t n = recv(fd, bytes, sizeof bytes, MSG_DONTWAIT);
	if (n < 0 && errno == EAGAIN)
		return;
	if (n <= 0)
		ENSURE(epoll_ctl(epoll, EPOLL_CTL_DEL, fd, NULL) == 0);

	const size_t size = n > 0 ? (size_t)n : 0;
	struct packet *packet = malloc(sizeof *packet + size);
	ENSURE(packet != NULL);
	*packet = (struct packet){ .due_ns = now_ns() + delay_ns, .size = size };
	memcpy(packet->bytes, bytes, size);

	struct end *out = &ends[ends[fd].other];
	*(out->first ? &out->last->next : &out->first) = packet;
	out->last = packet;
}

static void drop_first(struct end *end)
{
	struct packet *packet = end->first;

	end->first = packet->next;
	free(packet);
}

static void close_end(int fd)
{
	while (ends[fd].first)
		drop_first(&ends[fd]);
	(void)close(fd);
}

/* Returns when to call it again, or INT64_MAX. */
static int64_t send_due(int fd, int64_t now)
{
	struct end *end = &ends[fd];

	while (end->first && end->first->due_ns <= now) {
		struct packet *packet = end->first;
		if (packet->size == 0) {
			close_end(end->other);
			close_end(fd);
			break;
		}

		const ssize_t n = send(fd, packet->bytes + packet->sent, packet->size - packet->sent, MSG_DONTWAIT | MSG_NOSIGNAL);
		if (n < 0 && errno == EAGAIN)
			return now + delay_ns;
		packet->sent = n < 0 ? packet->size : packet->sent + (size_t)n; /* after an error, the next read reports the end */
		if (packet->sent == packet->size)
			drop_first(end);
	}
	return end->first ? end->first->due_ns : INT64_MAX;
}

static void turn(void)
{
	struct epoll_event events[EVENTS_MAX];
	const int64_t now = now_ns();
	int64_t next_ns = now + SECOND_NS - 1;

	for (int fd = 0; fd <= highest_fd; fd++) {
		const int64_t due_ns = send_due(fd, now);
		next_ns = MIN_OF(next_ns, due_ns);
	}

	const int64_t left_ns = next_ns - now_ns();
	const int ready = epoll_pwait2(epoll, events, EVENTS_MAX, &(struct timespec){ .tv_nsec = MAX_OF(left_ns, 0) }, NULL);
	for (int i = 0; i < ready; i++) {
		const int fd = events[i].data.fd;
		if (ends[fd].port)
			accept_client(fd);
		else
			receive(fd);
	}
}

int main(int argc, char **argv)
{
	ENSURE(argc > 2);
	delay_ns = strtol(argv[1], NULL, 10) * 1000;
	epoll = epoll_create1(0);
	ENSURE(epoll >= 0 && prctl(PR_SET_TIMERSLACK, 1) == 0);

	for (int i = 2; i < argc; i++) {
		const int port = (int)strtol(argv[i], NULL, 10), listener = far_socket(port);
		ENSURE(listen(listener, SOMAXCONN) == 0);
		watch(listener, (struct end){ .port = port });
	}

	(void)fputs("ready\n", stderr);
	for (;;)
		turn();
}
