/* tests/unit/storage/test_io_os_costly.c: the input of costly connections is rationed, on both back ends. */
#include "tests/unit/io_os_world.h"

enum { CLIENTS = 8, COST_US = 3000 /* more than the budget of a reap */ };

static struct echo_conn *served[4 * CLIENTS];
static unsigned served_count;

/* Bytes that begin with '$' are costly to handle. */
static void note_received(void *owner, void *ctx, struct span bytes)
{
	if (bytes.data[0] == '$')
		(void)usleep(COST_US);
	served[served_count++ % COUNT_OF(served)] = ctx;
	on_received(owner, ctx, bytes);
}

static struct server *listening(void **state)
{
	static const struct io_net_events noting = { on_accepted, note_received, on_sent, on_closed, NULL };
	struct server *s = *state;
	s->io->net = &noting;
	s->silent = true;
	served_count = 0;
	assert_int_equal(s->io->v->listen(s->io, "tcp://127.0.0.1:0", &s->port), 0);
	return s;
}

/* The server's end of the nth client is s->conns[n]. */
static int client(struct server *s, bool costly)
{
	const struct sockaddr_in address = { .sin_family = AF_INET, .sin_port = htons(s->port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
	const unsigned before = s->accepted;
	int fd = socket(AF_INET, SOCK_STREAM, 0);
	assert_int_equal(connect(fd, (const struct sockaddr *)&address, sizeof address), 0);
	UNTIL(s, s->accepted > before);
	s->io->v->set_costly(s->io, s->last->id, costly);
	(void)io_reap(s->io, 0);
	return fd;
}

static void say(int fd, const char *text)
{
	assert_int_equal(send(fd, text, strlen(text), 0), strlen(text));
}

static void close_all(struct server *s, const int *fds, unsigned count)
{
	for (unsigned i = 0; i < count; i++)
		(void)close(fds[i]);
	UNTIL(s, s->closed == s->accepted);
}

static void others_come_first_and_a_reap_serves_few(void **state)
{
	struct server *s = listening(state);
	int fds[CLIENTS + 1];
	for (unsigned i = 0; i <= CLIENTS; i++)
		fds[i] = client(s, i < CLIENTS);
	for (unsigned i = 0; i < CLIENTS; i++)
		say(fds[i], "$");
	UNTIL(s, served_count > 0);
	assert_int_equal(served_count, 1);

	say(fds[CLIENTS], "cheap");
	UNTIL(s, s->conns[CLIENTS].received > 0);
	assert_ptr_equal(served[served_count - 2], &s->conns[CLIENTS]);
	for (unsigned before = served_count; served_count <= CLIENTS; before = served_count) {
		(void)io_reap(s->io, UINT64_MAX); /* it must not sleep while input waits */
		assert_int_equal(served_count, before + 1);
	}
	close_all(s, fds, CLIENTS + 1);
}

static void a_connection_that_has_had_a_turn_goes_before_new_ones(void **state)
{
	struct server *s = listening(state);
	int fds[CLIENTS];
	for (unsigned i = 0; i < CLIENTS; i++)
		fds[i] = client(s, true);
	say(fds[0], "$");
	UNTIL(s, served_count == 1);
	for (unsigned i = 0; i < CLIENTS; i++)
		say(fds[i], "$");
	UNTIL(s, served_count == 2);
	assert_ptr_equal(served[1], &s->conns[0]);
	close_all(s, fds, CLIENTS);
	assert_int_equal(s->received, CLIENTS + 1); /* the ends of the streams have waited behind the bytes */
}

static void a_closed_connection_does_not_wait_for_its_turn(void **state)
{
	struct server *s = listening(state);
	int fds[CLIENTS];
	for (unsigned i = 0; i < CLIENTS; i++)
		fds[i] = client(s, true);
	for (unsigned i = 0; i < CLIENTS; i++)
		say(fds[i], "$");
	UNTIL(s, served_count > 0);
	for (unsigned i = 0; i < CLIENTS; i++)
		s->io->v->close_conn(s->io, s->conns[i].id, i % 2);
	close_all(s, fds, CLIENTS);
	assert_int_equal(s->received, 1);
}

static void close_slowly(void *owner, void *ctx, int res)
{
	(void)usleep(COST_US);
	on_closed(owner, ctx, res);
}

static void others_come_first_while_a_crowd_that_was_costly_leaves(void **state)
{
	enum { CROWD = 200 };
	static const struct io_net_events slow = { on_accepted, note_received, on_sent, close_slowly, NULL };
	struct server *s = listening(state);
	int fds[CROWD];
	s->io->net = &slow;
	for (unsigned i = 0; i < CROWD; i++) {
		const struct linger reset = { .l_onoff = (int)(i % 2) };
		fds[i] = client(s, true);
		assert_int_equal(setsockopt(fds[i], SOL_SOCKET, SO_LINGER, &reset, sizeof reset), 0);
		say(fds[i], "hello");
		UNTIL(s, served_count > i);
		s->io->v->set_costly(s->io, s->last->id, false);
	}
	const int other = client(s, false);
	for (unsigned i = 0; i < CROWD; i++)
		(void)close(fds[i]);
	say(other, "cheap");
	UNTIL(s, s->conns[CROWD].received > 0);
	assert_in_range(s->closed, 1, 2);
	close_all(s, &other, 1);
}

static void much_input_arrives_whole_and_in_order(void **state)
{
	static char sent[100000], echoed[sizeof sent];
	struct server *s = listening(state);
	int fd = client(s, true);
	size_t out = 0, in = 0;
	s->silent = false;
	for (size_t i = 0; i < sizeof sent; i++)
		sent[i] = (char)('a' + i % 23);
	while (in < sizeof sent) {
		const ssize_t written = send(fd, sent + out, sizeof sent - out, MSG_DONTWAIT);
		out += written > 0 ? (size_t)written : 0;
		(void)io_reap(s->io, io_now_ns(s->io) + SECOND / 1000);
		const ssize_t got = recv(fd, echoed + in, sizeof echoed - in, MSG_DONTWAIT);
		assert_int_not_equal(got, 0);
		in += got > 0 ? (size_t)got : 0;
	}
	assert_memory_equal(sent, echoed, sizeof sent);
	close_all(s, &fd, 1);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		DISK(others_come_first_and_a_reap_serves_few),
		DISK(a_connection_that_has_had_a_turn_goes_before_new_ones),
		DISK(a_closed_connection_does_not_wait_for_its_turn),
		DISK(others_come_first_while_a_crowd_that_was_costly_leaves),
		MEMORY(much_input_arrives_whole_and_in_order),
	};
	return RUN_ON_BOTH(tests);
}
