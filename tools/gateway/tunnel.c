/* tools/gateway/tunnel.c: see tunnel.h. Each way holds one piece at most: nothing is read before the last one has left. */
#include "tunnel.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "request.h"
#include "source.h"
#include "tools/cmd/output/say.h"
#include "wire/tls/tls_warning.h"

enum { PIECE_BYTES = 2 * TLS_RECORD_BYTES, FILE_MAX = 16 << 20, SOCKETS = 2, AFTER_CUT_MS = 50 };
enum { FAILURE_LINES_BURST = 20, FAILURE_LINES_PER_SECOND = 1 };

struct tunnel {
	struct gateway *g;
	struct tunnels *owner;
	union ip from;
	struct peer *peer; /* NULL: it has left */
	struct source *source;
	struct tls *tls;
	struct watch outer, inner;
	struct timer limit;
	struct chain_node node;
	struct buf plain; /* on its way in */
	bool heard, heard_all, said_all;
};

static void tunnel_free(struct tunnel *t)
{
	if (t->peer) {
		t->peer->tunnel = NULL;
		peer_cut(t->peer);
	}
	(void)watch_set(t->g, &t->outer, 0);
	(void)watch_set(t->g, &t->inner, 0);
	(void)close(t->outer.fd);
	(void)close(t->inner.fd);
	timer_stop(t->g, &t->limit);
	chain_leave(&t->node);
	source_release(t->source, SOCKETS);
	tls_free(t->tls);
	buf_free(&t->plain);
	free(t);
}

/* False: nobody takes them any more. */
static bool pass_on(int fd, struct buf *bytes, bool last)
{
	ssize_t sent = bytes->len ? send(fd, bytes->data, bytes->len, MSG_NOSIGNAL) : 0;
	if (sent < 0 && errno == EAGAIN)
		return true;
	buf_consume(bytes, sent < 0 ? bytes->len : (size_t)sent);
	if (bytes->len == 0)
		buf_free(bytes);
	if (bytes->len == 0 && last)
		(void)shutdown(fd, SHUT_WR);
	return sent >= 0;
}

static void go_on(struct tunnel *t)
{
	struct buf *out = tls_out(t->tls);
	(void)pass_on(t->inner.fd, &t->plain, t->heard_all);
	bool good = pass_on(t->outer.fd, out, t->said_all) && tls_phase(t->tls) != TLS_FAILED;
	bool shakes = tls_phase(t->tls) == TLS_HANDSHAKE, hears = !t->heard_all && !t->plain.len && out->len / 2 < PIECE_BYTES;
	if (!good || (!t->peer && (shakes || (t->said_all && !out->len))) ||
	    !watch_set(t->g, &t->outer, EPOLLERR | (hears ? EPOLLIN : 0u) | (out->len ? EPOLLOUT : 0u)) ||
	    !watch_set(t->g, &t->inner, (shakes || t->said_all || out->len ? 0u : EPOLLIN) | (t->plain.len ? EPOLLOUT : 0u)))
		tunnel_free(t);
}

/* A proxy shows its own callers only a 502, so nothing else may name the cause. Anyone can fail a handshake, hence the limit. */
static void log_failure(struct tunnel *t)
{
	struct tunnels *x = t->owner;
	bucket_refill(&x->failure_lines, FAILURE_LINES_PER_SECOND, FAILURE_LINES_BURST, (uint64_t)t->g->now_ms);
	if (!bucket_take(&x->failure_lines, 1)) {
		x->unlogged++;
		return;
	}

	char from[FROM_BYTES], more[64] = "";
	const struct in6_addr ip = ip_of(&t->from);
	ip_print(&ip, ntohs(t->from.any.sa_family == AF_INET6 ? t->from.v6.sin6_port : t->from.v4.sin_port), from);
	if (x->unlogged > 0)
		(void)snprintf(more, sizeof more, " (%llu earlier failures were not logged)", (unsigned long long)x->unlogged);
	x->unlogged = 0;
	say_at(SAY_WARN, "TLS with %s failed: %s%s", from, tls_failure_text(t->tls), more);
}

static void on_outer(struct gateway *g, struct watch *w, uint32_t events)
{
	struct tunnel *t = CONTAINER_OF(w, struct tunnel, outer);
	uint8_t bytes[PIECE_BYTES], plain[TLS_RECORD_BYTES];
	ssize_t got = events & EPOLLIN ? recv(w->fd, bytes, sizeof bytes, 0) : -1;
	bool is_http = got > 0 && !t->heard && bytes[0] >= 'A' && bytes[0] <= 'Z';
	(void)g;
	if (is_http)
		refuse_on(w->fd, 400, HLK_MALFORMED, "this port takes https://, not http://");

	/* Also after a reset: the last bytes may be the alert that says why. */
	if (got > 0 && !is_http) {
		t->heard = true;
		tls_feed(t->tls, span_of(bytes, (size_t)got));
		for (size_t size; (size = tls_read(t->tls, plain, sizeof plain)) > 0;)
			buf_append(&t->plain, plain, size);
		if (tls_phase(t->tls) == TLS_FAILED)
			log_failure(t); /* once: the tunnel ends below, or in go_on */
	}
	if (is_http || (events & (EPOLLERR | EPOLLHUP))) {
		tunnel_free(t);
		return;
	}
	t->heard_all |= got == 0 || tls_phase(t->tls) == TLS_ENDED;
	go_on(t);
}

static void on_inner(struct gateway *g, struct watch *w, uint32_t events)
{
	struct tunnel *t = CONTAINER_OF(w, struct tunnel, inner);
	uint8_t plain[PIECE_BYTES];
	(void)g;
	if (events & w->events & EPOLLIN) {
		ssize_t got = recv(w->fd, plain, sizeof plain, 0);
		t->said_all = got > 0 ? !tls_write(t->tls, span_of(plain, (size_t)got)) : got == 0 || errno != EAGAIN;
		if (t->said_all)
			tls_end(t->tls);
	}
	go_on(t);
}

static void on_limit(struct gateway *g, struct timer *t)
{
	(void)g;
	tunnel_free(CONTAINER_OF(t, struct tunnel, limit));
}

void tunnel_adopt(struct gateway *g, struct tunnels *x, int fd, const union ip *from)
{
	int pair[2];
	if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, pair) != 0) {
		(void)close(fd);
		return;
	}
	struct tunnel *t = zeros_new(sizeof *t);
	struct in6_addr ip = ip_of(from);
	*t = (struct tunnel){ .g = g, .owner = x, .from = *from,
			      .outer = { .ready = on_outer, .fd = fd }, .inner = { .ready = on_inner, .fd = pair[0] },
			      .limit.due = on_limit, .peer = peer_adopt(g, pair[1], from) };
	if (!t->peer || !(t->tls = tls_new(x->ctx, NULL))) {
		tunnel_free(t);
		return;
	}
	t->peer->tunnel = t;
	t->source = source_hold(g, &ip, SOCKETS);
	chain_append(&x->all, &t->node);
	go_on(t);
}

void tunnel_left(struct tunnel *t)
{
	timer_set(t->g, &t->limit, t->peer->ended ? AFTER_CUT_MS : READER_MS);
	t->peer = NULL;
	go_on(t);
}

int tunnel_socket(const struct tunnel *t) { return t->outer.fd; }

bool tunnel_name(const struct tunnel *t, char out[TLS_NAME_BYTES + 1])
{
	return t && tls_peer_name(t->tls, out) != TLS_NAME_NONE;
}

/* ---- all of them ---- */

static bool read_pem(const struct gateway *g, const char *option, enum tls_pem kind, struct buf *out, char why[TUNNELS_WHY])
{
	const char *path = args_text(&g->cli->args, option);
	if (!path)
		return true;
	int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	ssize_t got = fd < 0 ? -1 : 1;
	while (got > 0 && out->len < FILE_MAX) {
		buf_reserve(out, PIECE_BYTES);
		got = read(fd, out->data + out->len, out->cap - out->len);
		out->len += got > 0 ? (size_t)got : 0;
	}
	const char *fault = got != 0 ? strerror(got < 0 ? errno : EFBIG) : tls_pem_fault(kind, buf_span(out));
	if (fault)
		(void)snprintf(why, TUNNELS_WHY, "--%s %.250s: %s", option, path, fault);
	if (fd >= 0)
		(void)close(fd);
	return !fault;
}

bool tunnels_load(struct gateway *g, struct tunnels *x, char why[TUNNELS_WHY])
{
	static const char *const options[] = { "https-cert", "https-key", "https-client-ca", "https-crl" };
	struct buf chain = { 0 }, key = { 0 }, ca = { 0 }, crl = { 0 };
	struct tls_ctx *ctx = NULL;
	char text[256];
	for (size_t i = 0; i < COUNT_OF(options); i++)
		x->files.paths[i] = args_text(&g->cli->args, options[i]);
	file_watch_loading(&x->files);
	bool good = read_pem(g, options[0], TLS_PEM_CERTIFICATE, &chain, why) && read_pem(g, options[1], TLS_PEM_KEY, &key, why) &&
		    read_pem(g, options[2], TLS_PEM_CERTIFICATE, &ca, why) && read_pem(g, options[3], TLS_PEM_CRL, &crl, why);
	const struct tls_settings settings = { .server = true, .verify = ca.len ? TLS_VERIFY_OPTIONAL : TLS_VERIFY_NONE, .alpn = "http/1.1",
					       .chain = buf_span(&chain), .key = buf_span(&key), .ca = buf_span(&ca), .crl = buf_span(&crl) };
	if (good && tls_ctx_new(&settings, &ctx, text) != ERR_OK)
		(void)snprintf(why, TUNNELS_WHY, "https: %s", text);
	secret_free(&key);
	buf_free(&chain);
	buf_free(&ca);
	buf_free(&crl);
	if (!ctx) {
		file_watch_failed(&x->files);
		return false;
	}
	if (tls_ca_warning(ctx))
		say_at(SAY_WARN, "--https-client-ca: %s", tls_ca_warning(ctx));
	if (!x->ctx)
		bucket_fill(&x->failure_lines, FAILURE_LINES_BURST, (uint64_t)g->now_ms);
	tls_ctx_unref(x->ctx);
	x->ctx = ctx;
	for (struct chain_node *n = x->all.first, *next; n && settings.verify != TLS_VERIFY_NONE; n = next) {
		struct tunnel *t = CONTAINER_OF(n, struct tunnel, node);
		next = n->next;
		if (tls_phase(t->tls) == TLS_HANDSHAKE /* by the old lists */ || tls_recheck(t->tls, ctx, text) != ERR_OK)
			tunnel_free(t);
	}
	return true;
}

bool tunnels_owe(const struct tunnels *x)
{
	for (struct chain_node *n = x->all.first; n; n = n->next) {
		const struct tunnel *t = CONTAINER_OF(n, struct tunnel, node);
		if (!t->peer || tls_out(t->tls)->len > 0 || recv(t->inner.fd, &(char){ 0 }, 1, MSG_PEEK) > 0)
			return true;
	}
	return false;
}

void tunnels_close(struct tunnels *x)
{
	for (struct chain_node *n = x->all.first, *next; n; n = next) {
		next = n->next;
		tunnel_free(CONTAINER_OF(n, struct tunnel, node));
	}
	tls_ctx_unref(x->ctx);
}
