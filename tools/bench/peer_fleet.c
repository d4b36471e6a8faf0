/* tools/bench/peer_fleet.c: the connections, the event loop and the checks of a fleet. See peer_fleet.h. */
#include "peer_fleet.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <openssl/ssl.h>
#include <stdarg.h>
#include <sys/epoll.h>
#include <time.h>
#include <unistd.h>

enum { STALL_S = 60, EVENTS_MAX = 256, OTHER_DESCRIPTORS = 64, FIRST_PID_ARGUMENT = 6 };

struct fleet fleet;
static uint64_t submitted, confirmed, settled;
static bool *delivered;
static char out[FLEET_BUFFER_BYTES];
static size_t out_len;
static const char *awaited = ""; /* what fleet_exchange has received so far, for an error message */
static SSL_CTX *tls;
static SSL **tls_sessions; /* by descriptor */
static uint32_t descriptors_max;

static _Noreturn void fail(const char *cause, const char *detail)
{
	(void)fprintf(stderr, "fleet: %s%s\n", cause, detail);
	_exit(1);
}

static void set_up_tls(const char *ca_file)
{
	descriptors_max = fleet.producers + fleet.workers + OTHER_DESCRIPTORS;
	tls_sessions = calloc(descriptors_max, sizeof(SSL *));
	tls = SSL_CTX_new(TLS_client_method());
	ENSURE(tls_sessions && tls && SSL_CTX_load_verify_locations(tls, ca_file, NULL) == 1);

	SSL_CTX_set_verify(tls, SSL_VERIFY_PEER, NULL);
	(void)SSL_CTX_set_read_ahead(tls, 1);               /* one system call for all records that have arrived */
	(void)SSL_CTX_clear_mode(tls, SSL_MODE_AUTO_RETRY); /* after a session ticket, a read must not wait for data */
}

static void shake_hands(int fd)
{
	SSL *session = SSL_new(tls);

	ENSURE(session && (uint32_t)fd < descriptors_max && SSL_set_fd(session, fd) == 1);
	if (SSL_connect(session) != 1)
		fail("the TLS handshake failed", "");
	tls_sessions[fd] = session;
}

/* Returns 0 if only a message of TLS itself has arrived. */
static size_t receive_some(int fd, void *bytes, size_t size)
{
	errno = 0;
	const ssize_t n = tls ? SSL_read(tls_sessions[fd], bytes, (int)size) : recv(fd, bytes, size, 0);
	if (n > 0)
		return (size_t)n;

	const bool timed_out = errno == EAGAIN;
	if (!tls || timed_out || SSL_get_error(tls_sessions[fd], (int)n) != SSL_ERROR_WANT_READ)
		fail("the broker closed a connection, stopped responding or sent an oversized message. ", awaited);
	return 0;
}

void fleet_receive(int fd, void *bytes, size_t len)
{
	for (size_t done = 0; done < len;)
		done += receive_some(fd, (char *)bytes + done, len - done);
}

void fleet_send(int fd, const void *bytes, size_t len)
{
	const ssize_t sent = tls ? SSL_write(tls_sessions[fd], bytes, (int)len) : send(fd, bytes, len, MSG_NOSIGNAL);

	if (sent != (ssize_t)len)
		fail("the broker closed a connection", "");
}

int fleet_connect(void)
{
	const struct sockaddr_in address = { .sin_family = AF_INET, .sin_port = htons((uint16_t)fleet.port),
					     .sin_addr = { htonl(INADDR_LOOPBACK) } };
	const struct timeval timeout = { .tv_sec = STALL_S };
	const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), on = 1;

	if (fd < 0 || connect(fd, (const struct sockaddr *)&address, sizeof address) != 0)
		fail("cannot connect; check the broker and ulimit -n", "");
	ENSURE(setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) == 0);
	ENSURE(setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout) == 0);
	if (tls)
		shake_hands(fd);
	return fd;
}

void fleet_append(const void *bytes, size_t len)
{
	ENSURE(len <= sizeof out - out_len);
	memcpy(out + out_len, bytes, len);
	out_len += len;
}

void fleet_printf(const char *format, ...)
{
	va_list args;

	va_start(args, format);
	const int len = vsnprintf(out + out_len, sizeof out - out_len, format, args);
	va_end(args);
	ENSURE(len >= 0 && (size_t)len < sizeof out - out_len);
	out_len += (size_t)len;
}

void fleet_flush(int fd)
{
	if (out_len > 0)
		fleet_send(fd, out, out_len);
	out_len = 0;
}

void fleet_exchange(int fd, const char *reply)
{
	char in[8 * FLEET_BUFFER_BYTES] = "";

	fleet_flush(fd);
	for (size_t len = 0; len == 0 || in[len - 1] != '\n' || !strstr(in, reply);) {
		awaited = in;
		len += receive_some(fd, in + len, sizeof in - 1 - len);
	}
	awaited = "";
}

size_t fleet_line(const char *in, size_t len)
{
	const char *end = memchr(in, '\n', len);

	return end ? (size_t)(end - in) + 1 : 0;
}

static void submit_next(const struct client *producer)
{
	char payload[FLEET_PAYLOAD_BYTES] = "";

	if (submitted == fleet.count)
		return;
	memcpy(payload, &submitted, sizeof submitted);
	submitted++;
	peer_submit(producer, payload);
}

void fleet_confirmed(const struct client *producer)
{
	confirmed++;
	submit_next(producer);
}

void fleet_delivered(const char *payload, size_t len)
{
	uint64_t number = UINT64_MAX;

	if (len == FLEET_PAYLOAD_BYTES)
		memcpy(&number, payload, sizeof number);
	if (number >= submitted || delivered[number])
		fail("a task was corrupt or delivered twice", "");
	delivered[number] = true;
}

void fleet_settled(void)
{
	settled++;
}

static void receive(struct client *c)
{
	size_t used = 0;

	c->received += receive_some(c->fd, c->in + c->received, sizeof c->in - 1 - c->received);
	c->in[c->received] = '\0';
	for (size_t len = 1; len > 0 && used < c->received; used += len)
		len = peer_receive(c, c->in + used, c->received - used);
	c->received -= used;
	memmove(c->in, c->in + used, c->received);
}

static void serve(struct client *c)
{
	receive(c);
	while (tls && SSL_has_pending(tls_sessions[c->fd])) /* epoll does not know of the records that were read ahead */
		receive(c);
	fleet_flush(c->fd);
}

static void run(int epoll, const struct client *producers)
{
	struct epoll_event events[EVENTS_MAX];

	for (uint32_t i = 0; i < fleet.producers; i++) {
		submit_next(&producers[i]);
		fleet_flush(producers[i].fd);
	}
	while (confirmed < fleet.count || settled < fleet.count) {
		const int ready = epoll_wait(epoll, events, EVENTS_MAX, STALL_S * 1000);
		if (ready == 0)
			fail("the broker has stopped responding", "");
		for (int i = 0; i < ready; i++)
			serve(events[i].data.ptr);
	}
}

static double seconds(clockid_t clock)
{
	struct timespec t;

	ENSURE(clock_gettime(clock, &t) == 0);
	return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

static uint32_t positive(const char *text, uint32_t max)
{
	char *end;
	const unsigned long value = strtoul(text, &end, 10);

	if (*end != '\0' || value == 0 || value > max)
		fail("not a number, or out of range: ", text);
	return (uint32_t)value;
}

/* The sum over a list of process ids that ends with NULL. */
static double cpu_seconds(char **pids)
{
	double sum = 0;

	for (; *pids; pids++) {
		clockid_t clock;
		if (clock_getcpuclockid((pid_t)positive(*pids, INT32_MAX), &clock) != 0)
			fail("no such process: ", *pids);
		sum += seconds(clock);
	}
	return sum;
}

int main(int argc, char **argv)
{
	const char *ca_file = getenv("BENCH_TLS_CA");

	if (argc <= FIRST_PID_ARGUMENT)
		fail("expected PORT KIND COUNT PRODUCERS WORKERS BROKER-PID...", "");
	fleet = (struct fleet){ (int)positive(argv[1], UINT16_MAX), argv[2], positive(argv[3], INT32_MAX), positive(argv[4], UINT16_MAX),
				positive(argv[5], UINT16_MAX) };
	if (ca_file)
		set_up_tls(ca_file);

	const uint32_t total = fleet.producers + fleet.workers;
	const int epoll = epoll_create1(EPOLL_CLOEXEC);
	struct client *clients = calloc(total, sizeof *clients);
	delivered = calloc(fleet.count, sizeof *delivered);
	ENSURE(epoll >= 0 && clients && delivered);
	peer_create_queue();
	for (uint32_t i = 0; i < total; i++) {
		struct epoll_event event = { .events = EPOLLIN, .data.ptr = &clients[i] };
		clients[i] = (struct client){ .number = i, .is_worker = i >= fleet.producers };
		clients[i].fd = peer_connect(&clients[i]);
		ENSURE(epoll_ctl(epoll, EPOLL_CTL_ADD, clients[i].fd, &event) == 0);
	}

	const double began = seconds(CLOCK_MONOTONIC), cpu_before = cpu_seconds(argv + FIRST_PID_ARGUMENT);
	run(epoll, clients);
	const double elapsed = seconds(CLOCK_MONOTONIC) - began, cpu = cpu_seconds(argv + FIRST_PID_ARGUMENT) - cpu_before;
	peer_delete_queue();
	free(clients);
	return printf("%.0f %.2f\n", (double)fleet.count / elapsed, cpu * 1e6 / (double)fleet.count) < 0;
}
