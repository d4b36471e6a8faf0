/* clientlib/client/net.c: one connection to a node, or one attempt at it: connecting, bytes out, bytes in. In the flow:
 * producer, worker -> link.out -> SOCKET -> link.in -> session.
 *
 * 1. Nothing waits: sockets are non-blocking, and a host given by name is looked up by resolve.c. Until that is done the state
 *    is LINK_CONNECTING without a socket.
 * 2. dial.c decides when and where an attempt starts, and keeps those that are open beside c->link.
 * 3. A failure is marked where it is seen and acted upon in net_step alone, when nobody reads or writes.
 * 4. Input is parsed in place. Frames are multiples of 8 long, so the next one is aligned if the first is. */
#include <arpa/inet.h>
#include <errno.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdarg.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "move.h"

enum { HELLO_PING_MS = 500 };

/* ---- failing and coming back ---- */

void net_fail_because(struct hlk *c, struct cause cause)
{
	if (!c->link.failed)
		(void)cause_hold(&c->link.fail_cause, cause);
}

void net_fail_closed(struct hlk *c, const char *prefix, int number)
{
	if (number == 0 || number == ECONNRESET || number == EPIPE)
		net_fail_because(c, cause_of(REASON_CONNECTION_CLOSED, NULL));

	const char *closed = prefix[0] ? "closed by the peer" : "closed by the broker";
	net_fail(c, HLK_NETWORK, "%s%s", prefix, number == 0 ? closed : strerror(number));
}

void net_fail(struct hlk *c, int code, const char *format, ...)
{
	if (c->link.failed)
		return; /* the first reason is the one to tell */
	char text[MAP_ERROR_TEXT];
	va_list args;
	va_start(args, format);
	(void)vsnprintf(text, sizeof text, format, args);
	va_end(args);

	free(c->link.fail_copy);
	c->link.fail_text = c->link.fail_copy = strdup(text);
	ENSURE(c->link.fail_copy != NULL);
	c->link.failed = true;
	c->link.fail_code = code;
	c->due = true;
}

static void drop_socket(struct hlk *c)
{
	struct link *l = &c->link;
	net_tls_drop(c, false);
	int fd = l->fd;
	l->fd = -1;
	if (fd >= 0) { /* close alone does neither while a child that skipped the fork handlers (clone, _Fork) has a copy */
		(void)epoll_ctl(c->loop->epoll_fd, EPOLL_CTL_DEL, fd, NULL);
		(void)shutdown(fd, SHUT_WR);
		(void)close(fd);
	}
	c->dial.drops += l->welcomed;
	l->state = LINK_WAITING;
	l->want_write = l->failed = l->deaf = l->kept = l->welcomed = false;
	l->out.len = l->in.len = 0;
	l->out_sent = l->in_from = 0;
	l->queued_total = l->sent_total = 0;
	if (l->out.cap > 4 * READ_BYTES)
		buf_free(&l->out);
}

void net_link_free(struct hlk *c)
{
	struct link *l = &c->link;
	drop_socket(c);
	free(l->tls_room);
	free(l->fail_copy);
	free(l->fail_cause);
	buf_free(&l->in);
	buf_free(&l->out);
	*l = (struct link){ .fd = -1 };
}

/* A node that has answered "there is no leader" explains more than the nodes that did not answer after it. */
static void note_failure(struct hlk *c, bool was_ready)
{
	struct link *l = &c->link;
	struct dial *d = &c->dial;
	const struct find *found = c->nodes[l->node].find;
	char at[32] = "", text[MAP_ERROR_TEXT];
	if (found && found->host[0])
		(void)snprintf(at, sizeof at, " at %s:%s", found->host, found->port);
	(void)snprintf(text, sizeof text, "%s %s%s: %.400s", was_ready ? "connection to" : "cannot connect to",
		       c->nodes[l->node].url, at, l->fail_text);
	bool adds = d->refused_by != 0 && d->refused_by != l->node + 1 && l->fail_code == HLK_NETWORK;
	d->failures++;
	c->session.last_code = l->fail_code;
	free(c->session.last_cause);
	c->session.last_cause = l->fail_cause;
	l->fail_cause = NULL;
	(void)snprintf(c->session.last_text, sizeof c->session.last_text, "%.250s%s%.*s (%u attempt%s)", adds ? d->refusal : "", adds ? "; " : "",
		       adds ? 230 : 480, text, d->failures, d->failures == 1 ? "" : "s");
	if (adds)
		return;
	free(d->refusal);
	d->refusal = !was_ready && l->fail_code == HLK_UNAVAILABLE ? strdup(text) : NULL;
	d->refused_by = d->refusal ? l->node + 1 : 0;
}

/* The leader has changed behind the node that relays this connection. That node drops all frames before the next HELLO. */
static void greet_again(struct hlk *c)
{
	struct link *l = &c->link;
	note_failure(c, true);
	l->kept = l->failed = false;
	l->goodbye_ms = 0;
	l->state = LINK_HELLO;
	l->due_ms = c->now_ms + LIMIT_HANDSHAKE_MS;
	dial_again(c);
	session_say_hello(c);
	session_down(c);
	notify_state(c, false, c->session.last_text);
}

/* The connection, or the attempt at one, is over. */
static void take_down(struct hlk *c)
{
	struct link *l = &c->link;
	if (l->kept) {
		greet_again(c);
		return;
	}
	struct dial *d = &c->dial;
	bool was_ready = l->state == LINK_READY;
	bool referred = !was_ready && ((d->sent_to && !d->sent_by) || l->trial);
	note_failure(c, was_ready);
	drop_socket(c);
	bool overtaken = l->fail_code == HLK_DUPLICATE_SESSION && dial_is_open(c); /* the WELCOME of another attempt may be on its way */
	if (was_ready)
		dial_lost(c);
	else
		dial_failed(c);
	if (l->goodbye_ms) { /* all clients of a broker that stops hear this at once: spread them */
		int64_t back_ms = c->now_ms + l->goodbye_ms + (int64_t)(client_random(c) % (l->goodbye_ms / 2 + 1));
		d->due_ms = d->newest ? MAX_OF(d->due_ms, back_ms) : back_ms;
	}
	l->goodbye_ms = d->sent_to = 0;
	refusal_down(c, was_ready);
	session_down(c);
	if (!referred && !overtaken) /* else there is no news for the program */
		notify_state(c, false, c->session.last_text);
}

/* ---- dialling ---- */

static int watch_socket(struct hlk *c, int op, uint32_t events)
{
	struct epoll_event event = { .events = events, .data.ptr = c };
	return epoll_ctl(c->loop->epoll_fd, op, c->link.fd, &event);
}

static void secured(struct hlk *c)
{
	struct link *l = &c->link;
	l->state = LINK_HELLO;
	l->due_ms = c->now_ms + LIMIT_HANDSHAKE_MS;
	l->last_heard_ms = l->last_sent_ms = c->now_ms;
	session_say_hello(c);
	net_write(c);
}

static void connected(struct hlk *c)
{
	if (c->nodes[c->link.node].kind != NODE_TLS) {
		secured(c);
		return;
	}
	dial_advanced(c);
	c->link.state = LINK_TLS;
	c->link.due_ms = c->now_ms + LIMIT_HANDSHAKE_MS;
	net_tls_begin(c);
}

static void dial(struct hlk *c, int family, const struct sockaddr *address, socklen_t size)
{
	struct link *l = &c->link;
	l->state = LINK_CONNECTING;
	l->due_ms = c->now_ms + CONNECT_TIMEOUT_MS;
	dial_stagger(c);
	l->fd = socket(family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (l->fd < 0) {
		net_fail(c, HLK_NETWORK, "socket: %s", strerror(errno));
		return;
	}
	if (family != AF_UNIX) {
		const int on = 1; /* batches are ours to make */
		(void)setsockopt(l->fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
	}
	int result = connect(l->fd, address, size);
	if (result != 0 && errno != EINPROGRESS) {
		net_fail_closed(c, "", errno);
		return;
	}
	l->want_write = result != 0;
	if (watch_socket(c, EPOLL_CTL_ADD, l->want_write ? EPOLLIN | EPOLLOUT : EPOLLIN) != 0)
		net_fail(c, HLK_NETWORK, "epoll: %s", strerror(errno));
	else if (result == 0)
		connected(c);
}

static void dial_unix(struct hlk *c, const struct node *node)
{
	struct sockaddr_un address = { .sun_family = AF_UNIX };
	size_t len = strlen(node->host);
	ENSURE(len < sizeof address.sun_path); /* net_parse_urls */
	memcpy(address.sun_path, node->host, len + 1);
	dial(c, AF_UNIX, (const struct sockaddr *)(const void *)&address, (socklen_t)sizeof address);
}

static void dial_address(struct hlk *c)
{
	const struct addrinfo *to = c->dial.address;
	dial(c, to->ai_family, to->ai_addr, to->ai_addrlen);
}

/* A client that had a session keeps to the name that it found, but never checks a certificate against that. */
static void prepare_find(const struct hlk *c, const struct node *node)
{
	struct find next = { .may_tcp = !net_tls_demanded(c), .may_tls = tls_built() && (node->host[0] || c->tls_server_name),
			     .turn = c->dial.round };
	(void)snprintf(next.name, sizeof next.name, "%s", c->session.known && !node->host[0] ? node->find->name : node->host);
	*node->find = next;
}

static void not_found(struct hlk *c, const struct find *f)
{
	if (f->code != HLK_NETWORK && !c->session.known && c->node_count == 1)
		c->session.refused_code = f->code;
	net_fail(c, f->code, "%s", f->why);
}

/* Looks whether the addresses of the host are known by now. */
static void check_resolved(struct hlk *c)
{
	struct link *l = &c->link;
	struct node *node = &c->nodes[l->node];
	int result;
	if (l->number != c->dial.newest) { /* the addresses belong to the newest attempt */
		net_fail(c, HLK_NETWORK, "another node answered first");
		return;
	}
	if (!resolve_done(node->job, &result, &c->dial.addresses, node->find))
		return;
	resolve_drop(node->job);
	node->job = NULL;
	c->dial.address = c->dial.addresses;
	if (node->find)
		node->kind = node->find->tls ? NODE_TLS : NODE_TCP;
	if (result == 0)
		dial_address(c);
	else if (node->find && node->find->code)
		not_found(c, node->find);
	else
		net_fail(c, HLK_NETWORK, "%s: %s", node->host, gai_strerror(result));
}

static void dial_tcp(struct hlk *c, struct node *node)
{
	struct link *l = &c->link;
	const struct addrinfo hints = { .ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV | AI_NUMERICHOST };
	if (node->find)
		prepare_find(c, node);
	else if (!c->dial.addresses && getaddrinfo(node->host, node->port, &hints, &c->dial.addresses) == 0)
		c->dial.address = c->dial.addresses;
	if (c->dial.address) {
		dial_address(c);
		return;
	}
	c->dial.addresses = NULL;
	l->state = LINK_CONNECTING;
	l->due_ms = c->now_ms + (c->node_count > 1 ? DIAL_STAGGER_MS : CONNECT_TIMEOUT_MS); /* the look-up outlasts this attempt */
	if (!node->job)
		node->job = resolve_start(node->host, node->port, node->find, c->loop->wake_fd);
	if (node->job)
		check_resolved(c); /* begun by an attempt before, perhaps */
	else
		net_fail(c, HLK_NETWORK, "cannot start a thread to resolve %s", node->host);
}

static void attempt(struct hlk *c)
{
	dial_begin(c);
	struct node *node = &c->nodes[c->link.node];
	if (node->kind == NODE_UNIX) {
		dial_unix(c, node);
	} else if (node->kind == NODE_TCP || node->kind == NODE_TLS) {
		dial_tcp(c, node);
	} else {
		mock_connect(c->mock);
		connected(c);
	}
}

static void check_connected(struct hlk *c)
{
	struct link *l = &c->link;
	struct sockaddr_storage peer;
	socklen_t size = sizeof peer;
	int error = 0;
	socklen_t error_size = sizeof error;
	(void)getsockopt(l->fd, SOL_SOCKET, SO_ERROR, &error, &error_size);
	if (error != 0)
		net_fail(c, HLK_NETWORK, "%s", strerror(error));
	else if (getpeername(l->fd, (struct sockaddr *)(void *)&peer, &size) == 0)
		connected(c);
	else if (errno != ENOTCONN)
		net_fail_closed(c, "", errno);
}

/* ---- bytes ---- */

static ssize_t send_some(struct hlk *c, struct span bytes)
{
	if (c->mock) {
		mock_input(c->mock, bytes);
		c->due = c->due || mock_output(c->mock)->len > 0;
		return (ssize_t)bytes.len;
	}
	if (c->link.tls)
		return net_tls_send(c, bytes);
	return send(c->link.fd, bytes.data, bytes.len, MSG_NOSIGNAL | MSG_DONTWAIT);
}

static bool is_paused(const struct hlk *c) { return (c->paused || handlers_backlog(c)) && c->link.state == LINK_READY; }

void hlk_pause_reading(struct hlk *c, bool paused)
{
	if (c->paused == paused)
		return;
	c->paused = paused;
	c->due = true;
	client_touch(c);
}

static void watch_writable(struct hlk *c, bool want)
{
	bool deaf = is_paused(c);
	if ((c->link.want_write == want && c->link.deaf == deaf) || c->link.fd < 0)
		return;
	c->link.deaf = deaf; /* a hang-up is told whatever is watched for: once is enough */
	c->link.want_write = want;
	if (watch_socket(c, EPOLL_CTL_MOD, (deaf ? EPOLLET : EPOLLIN) | (want ? EPOLLOUT : 0u)) != 0)
		net_fail(c, HLK_NETWORK, "epoll: %s", strerror(errno));
}

bool net_full(const struct hlk *c)
{
	return c->link.want_write;
}

/* As much as the socket takes. False: an error, in errno. */
static bool send_out(struct hlk *c)
{
	struct link *l = &c->link;
	while (l->out_sent < l->out.len || net_tls_unsent(c)) {
		ssize_t sent = send_some(c, span_sub(buf_span(&l->out), l->out_sent, l->out.len - l->out_sent));
		if (sent < 0 && errno == EINTR)
			continue;
		if (sent < 0)
			return errno == EAGAIN;
		l->out_sent += (size_t)sent;
		l->sent_total += (uint64_t)sent;
		l->last_sent_ms = c->now_ms;
	}
	return true;
}

static void write_out(struct hlk *c)
{
	struct link *l = &c->link;
	if (l->state < LINK_HELLO || l->failed)
		return;
	if (!send_out(c)) {
		if ((errno == EPIPE || errno == ECONNRESET) && !is_paused(c))
			c->due = true; /* read to the end first: the broker's last frame may say why it has closed */
		else
			net_fail_closed(c, "", errno);
		return;
	}
	watch_writable(c, l->out_sent < l->out.len || net_tls_unsent(c));
	if (l->out_sent == l->out.len) {
		l->out.len = l->out_sent = 0;
	} else if (l->out_sent >= 4 * READ_BYTES && l->out_sent >= l->out.len / 2) {
		/* Not before half of it is sent: what waits may be 100 MB, and moving it after each full socket would cost more
		 * than sending it. */
		buf_consume(&l->out, l->out_sent);
		l->out_sent = 0;
	}
}

void net_write(struct hlk *c)
{
	do
		write_out(c);
	while (c->producer.unsent && c->link.out.len == 0 && !c->link.failed && producer_more(c));
}

uint64_t net_queue(struct hlk *c, struct span bytes)
{
	struct link *l = &c->link;
	uint64_t total = l->queued_total += bytes.len;
	/* Much of it, and nothing in front: what the socket takes at once is not copied before. */
	bool direct = bytes.len >= OUT_EAGER_BYTES && l->out.len == 0 && l->state >= LINK_HELLO && !l->failed;
	ssize_t sent = direct ? send_some(c, bytes) : 0;
	if (sent > 0) {
		l->sent_total += (uint64_t)sent;
		l->last_sent_ms = c->now_ms;
		bytes = span_sub(bytes, (size_t)sent, bytes.len - (size_t)sent);
	}
	if (l->out.cap == 0)
		l->out = spare_take(&c->loop->spares.out);
	buf_append(&l->out, bytes.data, bytes.len);
	if (sent > 0)
		watch_writable(c, bytes.len > 0);
	else if (l->out.len - l->out_sent >= OUT_EAGER_BYTES)
		write_out(c); /* this is where an error is told */
	return total;
}

/* Hands every whole frame to the session; what is left is the beginning of one. Returns how many bytes it needs. */
static size_t parse(struct hlk *c)
{
	struct link *l = &c->link;
	size_t used, need = LIMIT_FRAME_HEADER;
	char text[128] __attribute__((uninitialized));
	while (!l->failed && l->in_from < l->in.len) {
		struct frame frame;
		struct span rest = span_sub(buf_span(&l->in), l->in_from, l->in.len - l->in_from);
		enum err e = frame_decode(rest, LIMIT_FRAME_BYTES, &frame, &used, &need, text);
		if (e == ERR_AGAIN)
			break;
		if (e != ERR_OK) {
			if (memcmp(rest.data, "HTTP/", 5) == 0) /* a frame is refused only once its whole header is there */
				net_fail(c, (int)e, "this port speaks HTTP; is it the gateway? The broker's default port is 4333");
			else
				net_fail(c, (int)e, "the server sent an invalid frame; is it a Hillock broker? (%s)", text);
			break;
		}
		l->in_from += used;
		handlers_frame(c, &frame, span_sub(rest, 0, used)); /* may take steps: link.in, and the connection, may be others now */
		need = LIMIT_FRAME_HEADER;
	}
	return need;
}

/* Makes room behind what is there: for the frame that has begun, and for as much again as one read takes. */
static void make_room(struct link *l, size_t need)
{
	if (l->in_from > 0) {
		buf_consume(&l->in, l->in_from);
		l->in_from = 0;
	}
	if (l->in.len == 0 && l->in.cap > 4 * READ_BYTES && need <= READ_BYTES)
		buf_free(&l->in);
	buf_reserve(&l->in, MAX_OF(need - MIN_OF(need, l->in.len), (size_t)READ_BYTES));
}

static ssize_t receive_some(struct hlk *c, size_t size)
{
	struct link *l = &c->link;
	if (l->tls)
		return net_tls_receive(c, l->in.data + l->in.len, size);
	if (!c->mock)
		return recv(l->fd, l->in.data + l->in.len, size, MSG_DONTWAIT);
	struct buf *from = mock_output(c->mock);
	size_t len = MIN_OF(from->len, size);
	if (len == 0) {
		errno = EAGAIN;
		return -1;
	}
	memcpy(l->in.data + l->in.len, from->data, len);
	buf_consume(from, len);
	return (ssize_t)len;
}

/* How much to read next, for a frame that needs so many bytes. See deputy_watch_frames. */
static size_t watch_frame(struct hlk *c, size_t need)
{
	struct link *l = &c->link;
	if (!c->large_frames.begins)
		return READ_BYTES;
	if (need <= c->large_frames.above)
		return c->large_frames.above;

	const bool was_paused = c->paused;
	c->large_frames.begins(c->large_frames.ctx);
	if (c->paused && !was_paused) { /* its buffer may have held a whole large frame */
		struct buf rest = { NULL, 0, 0 };
		buf_append(&rest, l->in.data + l->in_from, l->in.len - l->in_from);
		buf_free(&l->in);
		l->in = rest;
		l->in_from = 0;
	}
	return READ_BYTES;
}

static void read_all(struct hlk *c)
{
	struct link *l = &c->link;
	size_t need = l->in.len > 0 ? parse(c) : LIMIT_FRAME_HEADER; /* under a handler there may be frames behind its own */
	for (int round = 0; round < READ_ROUNDS && !l->failed && l->state >= LINK_HELLO; round++) {
		const size_t size = watch_frame(c, need);
		if (is_paused(c)) {
			l->last_heard_ms = c->now_ms;
			return;
		}
		if (l->empty_ms && l->state == LINK_READY) {
			c->looked_ms = l->empty_ms;
			return;
		}
		if (l->in.cap == 0) {
			l->in = c->loop->spare_in;
			c->loop->spare_in = (struct buf){ NULL, 0, 0 };
		}
		make_room(l, need);
		ssize_t got = receive_some(c, size);
		if (got < 0 && errno == EINTR)
			continue;
		if (got < 0 && (errno == EAGAIN || errno == EWOULDBLOCK))
			return;
		if (got <= 0) {
			net_fail_closed(c, "", got == 0 ? 0 : errno);
			return;
		}
		transit_read(c, l->in_from < l->in.len, c->now_ms - l->last_heard_ms);
		l->in.len += (size_t)got;
		probe_heard(c);
		l->last_heard_ms = c->now_ms;
		need = parse(c);
		if (!c->mock && (size_t)got < size / 2)
			return; /* most likely all there was; if not, the descriptor says so */
	}
	c->due = true; /* perhaps more */
}

static bool is_attempt(const struct link *l)
{
	return l->state > LINK_WAITING && l->state < LINK_READY;
}

/* A follower that has kept the connection expects nothing behind the HELLO. */
static int64_t hello_ping_ms(const struct link *l)
{
	return l->state == LINK_HELLO && !l->welcomed ? l->last_sent_ms + HELLO_PING_MS : INT64_MAX;
}

/* On a slow link the broker has the session long before its WELCOME arrives. Without the PINGs, it would give that session to the
 * next attempt, which the WELCOME then closes. */
static void attempt_timers(struct hlk *c)
{
	struct link *l = &c->link;
	if (c->looked_ms < l->due_ms) {
		if (c->now_ms >= hello_ping_ms(l)) {
			l->last_sent_ms = c->now_ms;
			session_echo(c, FRAME_PING, 0);
			write_out(c);
		}
	} else if (l->state == LINK_HELLO) {
		net_fail(c, HLK_NETWORK, "the server did not complete the handshake in %d ms", LIMIT_HANDSHAKE_MS);
	} else if (l->state == LINK_TLS) {
		net_fail(c, HLK_NETWORK, "no TLS handshake in %d ms; does this port use TLS?", LIMIT_HANDSHAKE_MS);
	} else if (l->fd >= 0) {
		net_fail(c, HLK_NETWORK, "no answer in %d ms", CONNECT_TIMEOUT_MS);
	} else {
		net_fail(c, HLK_NETWORK, "the host name was not resolved in time");
	}
}

static void step_link(struct hlk *c)
{
	struct link *l = &c->link;
	if (l->state == LINK_CONNECTING && l->fd < 0 && !l->failed)
		check_resolved(c);
	else if (l->state == LINK_CONNECTING && !l->failed)
		check_connected(c);
	if (l->state == LINK_TLS && !l->failed && net_tls_handshake(c)) {
		dial_advanced(c);
		secured(c);
	} else if (l->state == LINK_TLS && !l->failed) {
		watch_writable(c, net_tls_unsent(c));
	}
	if (l->state >= LINK_HELLO && l->state != LINK_CLOSED && !l->failed)
		read_all(c);
	if (is_attempt(l) && !l->failed) {
		write_out(c);
		attempt_timers(c);
	}
	if (l->failed)
		take_down(c);
	if (l->in.cap > 0 && l->in_from == l->in.len) {
		if (c->loop->spare_in.data)
			buf_free(&c->loop->spare_in);
		c->loop->spare_in = (struct buf){ l->in.data, 0, l->in.cap };
		l->in = (struct buf){ NULL, 0, 0 };
		l->in_from = 0;
	}
}

/* A swap leaves the attempt that has had its turn in the place of the next. A WELCOME frees dial.others, which ends the loop. */
void net_step(struct hlk *c)
{
	step_link(c);
	for (int i = 0; c->dial.others && i < DIAL_OTHERS && !client_inherited(c); i++) {
		if (c->dial.others[i].state != LINK_WAITING) {
			dial_swap(c, &c->dial.others[i]);
			c->link.empty_ms = 0;
			step_link(c);
		}
	}
}

void net_timers(struct hlk *c)
{
	struct link *l = &c->link;
	if (client_inherited(c)) /* a callback has forked, and returned in the child */
		return;
	if (c->refusal.look_ms)
		refusal_timers(c);
	if (l->state == LINK_READY && !l->failed)
		session_heartbeat(c);
	if (l->failed)
		take_down(c);
	/* Attempts that fail at once (a path that is not there) are followed by the next node's in the same step. */
	for (uint32_t i = 0; i <= c->node_count && l->state < LINK_READY && c->now_ms >= dial_due_ms(c) && loop_dial_begin(c); i++) {
		attempt(c);
		if (l->failed)
			take_down(c);
	}
	if (c->dials && (l->state == LINK_READY || !dial_is_open(c)))
		loop_dial_end(c);
}

static int64_t attempt_due_ms(const struct hlk *c, const struct link *l)
{
	if (l->state == LINK_CONNECTING && l->fd < 0 && c->loop->clients > 1)
		return c->now_ms + 5; /* the resolver's wake-up does not say for whom it is */
	return is_attempt(l) ? MIN_OF(l->due_ms, hello_ping_ms(l)) : INT64_MAX;
}

int64_t net_next_due(struct hlk *c)
{
	if (c->link.state == LINK_READY)
		return session_next_due(c);
	int64_t due_ms = MIN_OF(dial_due_ms(c), attempt_due_ms(c, &c->link));
	for (int i = 0; c->dial.others && i < DIAL_OTHERS; i++)
		due_ms = MIN_OF(due_ms, attempt_due_ms(c, &c->dial.others[i]));
	return c->refusal.look_ms ? MIN_OF(due_ms, c->refusal.look_ms) : due_ms;
}

void net_linger(struct hlk *c, int timeout_ms)
{
	struct link *l = &c->link;
	uint8_t dropped[4096];
	for (int64_t end_ms = client_now(c) + timeout_ms; send_out(c);) {
		if (interrupt_pending(c))
			end_ms = MIN_OF(end_ms, c->now_ms);
		ssize_t got = recv(l->fd, dropped, sizeof dropped, MSG_DONTWAIT);
		int64_t left_ms = end_ms - client_now(c);
		if (got == 0 || (got < 0 && errno != EAGAIN && errno != EINTR) || left_ms < (got < 0))
			return;
		bool unsent = l->out_sent < l->out.len || net_tls_unsent(c);
		if (got < 0)
			(void)poll(&(struct pollfd){ l->fd, unsent ? POLLIN | POLLOUT : POLLIN, 0 }, 1, (int)MIN_OF(left_ms, INTERRUPT_CHECK_MS));
	}
}

void net_close(struct hlk *c)
{
	dial_close_others(c);
	net_tls_drop(c, true);
	drop_socket(c);
	c->link.state = LINK_CLOSED;
}

void net_free(struct hlk *c)
{
	dial_free(c);
	net_link_free(c);
	net_tls_free(c);
	nodes_free(c);
}
