/* tools/cmd/login/loopback.c: see loopback.h. */
#include "loopback.h"

#include <ctype.h>
#include <errno.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "tools/cmd/progress.h"
#include "wire/base/local_address.h"

#define SCHEME "http://"

enum { REQUEST_BYTES = 256 << 10 }; /* a browser also sends the cookies of every other local server */
enum { READ_BYTES = 16 << 10, POLL_MAX_MS = 60000 };

/* ---- the redirect URI ---- */

struct uri_parts {
	bool is_ipv6, has_port;
	int origin_bytes; /* of the scheme and the host */
	unsigned long port;
	const char *path;
};

static struct uri_parts split_uri(const char *uri)
{
	const char *host = uri + strlen(SCHEME);
	const bool is_ipv6 = host[0] == '[';
	const char *rest = host + (is_ipv6 ? strlen("[::1]") : strcspn(host, ":/"));
	const bool has_port = rest[0] == ':';

	return (struct uri_parts){ .is_ipv6 = is_ipv6, .has_port = has_port, .origin_bytes = (int)(rest - uri),
				   .port = has_port ? strtoul(rest + 1, NULL, 10) : 0, .path = rest + strcspn(rest, "/") };
}

bool loopback_uri_is_valid(const char *uri)
{
	if (strncmp(uri, SCHEME, strlen(SCHEME)) != 0 || !url_is_https_or_loopback(uri) || strlen(uri) > LOOPBACK_URI_BYTES)
		return false;

	/* A browser would send other characters in another spelling. */
	const struct uri_parts parts = split_uri(uri);
	for (const char *at = parts.path; *at; at++)
		if (!isalnum((uint8_t)*at) && !strchr("/-._~", *at))
			return false;
	return !parts.has_port || (parts.port > 0 && parts.port <= UINT16_MAX);
}

bool loopback_open(struct loopback *l, const char *uri, char why[WHY_BYTES])
{
	*l = (struct loopback){ .browser = -1 };
	for (size_t i = 0; i < LOOPBACK_CONNECTIONS; i++)
		l->connections[i].fd = -1;

	/* For localhost, a browser tries both addresses, so one is enough. */
	const struct uri_parts parts = split_uri(uri);
	const uint16_t port = htons((uint16_t)parts.port);
	struct sockaddr_in ipv4 = { .sin_family = AF_INET, .sin_port = port, .sin_addr = { htonl(INADDR_LOOPBACK) } };
	struct sockaddr_in6 ipv6 = { .sin6_family = AF_INET6, .sin6_port = port, .sin6_addr = IN6ADDR_LOOPBACK_INIT };
	struct sockaddr *address = parts.is_ipv6 ? (struct sockaddr *)&ipv6 : (struct sockaddr *)&ipv4;
	socklen_t size = parts.is_ipv6 ? sizeof ipv6 : sizeof ipv4;

	/* Without SO_REUSEADDR, a fixed port would stay taken for a minute after a login. */
	const int on = 1;
	l->listener = socket(parts.is_ipv6 ? AF_INET6 : AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (l->listener < 0 || setsockopt(l->listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) != 0 || bind(l->listener, address, size) != 0 ||
	    listen(l->listener, SOMAXCONN) != 0 || getsockname(l->listener, address, &size) != 0) {
		(void)snprintf(why, WHY_BYTES, "cannot listen on %.256s: %s; see --redirect-uri", uri, strerror(errno));
		return false;
	}

	(void)snprintf(l->uri, sizeof l->uri, "%.*s:%u%s", parts.origin_bytes, uri, ntohs(parts.is_ipv6 ? ipv6.sin6_port : ipv4.sin_port),
		       parts.path);
	l->path = parts.path[0] ? split_uri(l->uri).path : "/";
	return true;
}

static void close_socket(int *fd)
{
	if (*fd >= 0)
		(void)close(*fd);
	*fd = -1;
}

static void drop(struct loopback_connection *c)
{
	close_socket(&c->fd);
	buf_free(&c->request);
}

void loopback_close(struct loopback *l)
{
	for (size_t i = 0; i < LOOPBACK_CONNECTIONS; i++)
		drop(&l->connections[i]);
	close_socket(&l->browser);
	close_socket(&l->listener);
}

/* ---- answers ---- */

/* The answer fits into the buffer of a new socket. If the browser has gone, the terminal still shows the outcome. */
static void answer(int *fd, const char *status, const char *location, const char *text)
{
	if (*fd < 0)
		return;

	char *all;
	const int size = asprintf(&all, "HTTP/1.1 %s\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: %zu\r\n"
				  "Cache-Control: no-store\r\nReferrer-Policy: no-referrer\r\nConnection: close\r\n%s%s%s\r\n%s\n",
				  status, strlen(text) + 1, location ? "Location: " : "", location ? location : "", location ? "\r\n" : "", text);
	ENSURE(size > 0);
	(void)send(*fd, all, (size_t)size, MSG_NOSIGNAL);
	free(all);
	close_socket(fd);
}

void loopback_show(struct loopback *l, const char *text)
{
	answer(&l->browser, "200 OK", NULL, text);
}

void loopback_redirect(struct loopback *l, const char *url)
{
	answer(&l->browser, "303 See Other", url, "");
}

/* ---- requests ---- */

/* In place. OAuth allows only printable ASCII in these parameters, so other bytes become question marks. */
static char *decode(char *text)
{
	char *out = text;
	for (const char *at = text; *at; at++) {
		if (at[0] == '%' && isxdigit((uint8_t)at[1]) && isxdigit((uint8_t)at[2])) {
			const unsigned long byte = strtoul((const char[]){ at[1], at[2], '\0' }, NULL, 16);
			*out++ = (char)(byte == 0 ? '?' : byte);
			at += 2;
		} else {
			*out++ = (char)(*at == '+' ? ' ' : *at);
		}
	}

	*out = '\0';
	return make_printable(text);
}

/* NULL unless it is a GET of that path. It changes the request. */
static json_t *parameters_of(char *request, const char *path)
{
	if (strncmp(request, "GET ", strlen("GET ")) != 0)
		return NULL;

	char *query = request + strlen("GET ");
	query[strcspn(query, " \r\n")] = '\0';
	if (strcmp(strsep(&query, "?"), path) != 0)
		return NULL;

	json_t *parameters = json_object();
	while (query) {
		char *value = strsep(&query, "&");
		char *name = strsep(&value, "=");
		if (value)
			cli_set(parameters, decode(name), json_string(decode(value)));
	}
	return parameters;
}

/* True once the head is complete. The whole head is read, because closing a socket with unread data would reset the connection. */
static bool receive(struct loopback_connection *c)
{
	buf_reserve(&c->request, READ_BYTES + 1);
	const ssize_t got = read(c->fd, c->request.data + c->request.len, READ_BYTES);
	if (got < 0 && (errno == EAGAIN || errno == EINTR))
		return false;
	if (got <= 0 || c->request.len > REQUEST_BYTES) {
		drop(c);
		return false;
	}

	c->request.len += (size_t)got;
	c->request.data[c->request.len] = '\0';
	return strstr((const char *)c->request.data, "\r\n\r\n") != NULL;
}

/* Returns the parameters if the request is the awaited one. Otherwise it answers. */
static json_t *serve(struct loopback *l, struct loopback_connection *c, const char *state)
{
	json_t *parameters = parameters_of((char *)c->request.data, l->path);
	if (!parameters) {
		answer(&c->fd, "404 Not Found", NULL, "Not found.");
	} else if (strcmp(cli_text(parameters, "state"), state) != 0) {
		answer(&c->fd, "400 Bad Request", NULL, "This page belongs to another login. Open the link that hillock login has printed last.");
		json_decref(parameters);
		parameters = NULL;
	} else {
		l->browser = c->fd;
		c->fd = -1;
	}

	drop(c);
	return parameters;
}

/* Browsers open connections in advance and leave them idle, so the oldest one gives way. */
static void accept_one(struct loopback *l)
{
	const int fd = accept4(l->listener, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
	if (fd < 0)
		return;

	struct loopback_connection *c = &l->connections[l->accepted++ % LOOPBACK_CONNECTIONS];
	drop(c);
	c->fd = fd;
}

json_t *loopback_wait(struct loopback *l, const char *state, uint64_t end_ms)
{
	for (uint64_t now_ms = clock_ms(); now_ms < end_ms; now_ms = clock_ms()) {
		struct pollfd fds[LOOPBACK_CONNECTIONS + 1] = { [LOOPBACK_CONNECTIONS] = { .fd = l->listener, .events = POLLIN } };
		for (size_t i = 0; i < LOOPBACK_CONNECTIONS; i++)
			fds[i] = (struct pollfd){ .fd = l->connections[i].fd, .events = POLLIN };
		(void)poll(fds, COUNT_OF(fds), (int)MIN_OF(end_ms - now_ms, (uint64_t)POLL_MAX_MS));

		for (size_t i = 0; i < LOOPBACK_CONNECTIONS; i++) {
			json_t *parameters = fds[i].revents && receive(&l->connections[i]) ? serve(l, &l->connections[i], state) : NULL;
			if (parameters)
				return parameters;
		}
		if (fds[LOOPBACK_CONNECTIONS].revents)
			accept_one(l);
	}
	return NULL;
}
