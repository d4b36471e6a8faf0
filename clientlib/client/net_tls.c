/* clientlib/client/net_tls.c: TLS between the bytes of net.c and the socket. In the flow: link.out -> TLS -> SOCKET -> TLS -> link.in.
 *
 * 1. Files are read for every connection: a certificate that was renewed is used at the next reconnect, without a restart.
 * 2. Why there is no session is told apart: a broker whose certificate is no good is HLK_SECURITY, one that does not take ours, or
 *    demands one, HLK_PERMISSION. Both end blocking calls of a client that never had a session; one that had goes on trying.
 * 3. The broker's ticket shortens the next handshake with the same node, once, and only where all that a full one would go by is the same:
 *    else a CA that was taken out of its file, or a new certificate of ours, would not count before the ticket has expired.
 * 4. An end of the stream without close_notify is no end that the broker has said: it is told as a cut. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "client.h"
#include "module.h"
#include "wire/base/system_ca.h"

enum { FILE_BYTES_MAX = 16 << 20, PART_BYTES = 16 * TLS_RECORD_BYTES, FILE_TRIES = 4 };

static const char *const file_names[CLIENT_TLS_FILES] = { "tls_ca", "tls_cert", "tls_key", "tls_crl" };

bool net_tls_demanded(const struct hlk *c)
{
	bool any = (c->token && c->token[0]) || c->token_file || c->tls_server_name || c->tls_ocsp_required;
	for (int i = 0; i < CLIENT_TLS_FILES; i++)
		any = any || c->tls_files[i];
	return any;
}

static int check_finds(const struct hlk *c, struct hlk_error *error)
{
	for (uint32_t i = 0; i < c->node_count && net_tls_demanded(c); i++) {
		if (!c->nodes[i].find || (tls_built() && (c->nodes[i].host[0] || c->tls_server_name)))
			continue;
		int code = tls_built() ? HLK_INVALID_INPUT : HLK_UNSUPPORTED;
		error_fill(error, code, "find:// with credentials or TLS settings: %s",
			   tls_built() ? "any host could answer, so " FIND_SAY_NAME : "this library was built without TLS");
		return code;
	}
	return HLK_OK;
}

int net_tls_options(struct hlk *c, const struct hlk_options *o, struct hlk_error *error)
{
	const char *const files[CLIENT_TLS_FILES] = { o->tls_ca, o->tls_cert, o->tls_key, o->tls_crl };
	if (!o->tls_cert != !o->tls_key) {
		error_fill(error, HLK_INVALID_INPUT, "options.tls_cert and tls_key must be set together");
		return HLK_INVALID_INPUT;
	}
	if (o->tls_server_name && (!o->tls_server_name[0] || strlen(o->tls_server_name) > TLS_NAME_BYTES)) {
		error_fill(error, HLK_INVALID_INPUT, "options.tls_server_name must have 1 to %d bytes", TLS_NAME_BYTES);
		return HLK_INVALID_INPUT;
	}
	for (int i = 0; i < CLIENT_TLS_FILES; i++) {
		c->tls_files[i] = files[i] ? strdup(files[i]) : NULL;
		ENSURE(!files[i] || c->tls_files[i]);
	}
	c->tls_server_name = o->tls_server_name ? strdup(o->tls_server_name) : NULL;
	ENSURE(!o->tls_server_name || c->tls_server_name);
	c->tls_ocsp_required = o->tls_ocsp_required;
	bool wants_tls = o->tls_ca || o->tls_cert || o->tls_crl || o->tls_server_name || o->tls_ocsp_required;
	c->shuns_tcp = wants_tls && ((o->token && o->token[0]) || o->token_file) && !o->allow_clear_token;
	for (uint32_t i = 0; c->shuns_tcp && i < c->node_count; i++)
		if (c->nodes[i].kind == NODE_TCP && !c->nodes[i].find) {
			error_fill(error, HLK_INVALID_INPUT, "TLS options are set, but %.100s would send the token in clear text; %s",
				   c->nodes[i].url, tls_built() ? "use a tls:// URL" : "this library was built without TLS");
			return HLK_INVALID_INPUT;
		}
	return check_finds(c, error);
}

void net_tls_free(struct hlk *c)
{
	for (int i = 0; i < CLIENT_TLS_FILES; i++)
		free(c->tls_files[i]);
	free(c->tls_server_name);

	/* The program's thread may end next, and the library would not know. One that runs further clients needs its cache. */
	if (c->loop->clients == 1)
		tls_thread_end();
}

/* ---- files ---- */

/* It may be replaced at this very moment; a client that never had a session does not wait for that longer than it takes. */
static void file_fail(struct hlk *c, int code, const char *text)
{
	if (++c->tls_bad_files >= FILE_TRIES && !c->session.known && c->link.node + 1 == c->node_count)
		c->session.refused_code = code;
	net_fail(c, code, "%s", text);
}

/* NULL, or what is wrong with it. */
static const char *read_file(const char *path, struct buf *out)
{
	int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	ssize_t got = -1;
	while (fd >= 0 && out->len < FILE_BYTES_MAX) {
		buf_reserve(out, 16384);
		got = read(fd, out->data + out->len, 16384);
		if (got <= 0)
			break;
		out->len += (size_t)got;
	}
	int error = errno;
	if (fd >= 0)
		(void)close(fd);
	errno = error;
	return got == 0 ? NULL : got > 0 ? "too large" : strerror(error);
}

/* Appends the certificates of a directory, sorted so that the same files give the same bytes. Other files are skipped. */
static void read_ca_dir(const char *dir, struct buf *out)
{
	struct dirent **entries = NULL;
	int count = scandir(dir, &entries, NULL, alphasort);
	for (int i = 0; i < count; i++) {
		char path[PATH_MAX];
		size_t before = out->len;
		bool good = snprintf(path, sizeof path, "%s/%s", dir, entries[i]->d_name) < (int)sizeof path && !read_file(path, out) &&
			    !tls_pem_fault(TLS_PEM_CERTIFICATE, span_of(out->data + before, out->len - before));
		if (good)
			buf_append(out, "\n", 1);
		else
			out->len = before;
		free(entries[i]);
	}
	free(entries);
}

static bool load_system_ca(struct hlk *c, struct buf *out)
{
	const struct system_ca found = system_ca_find();
	char text[400], dir[PATH_MAX];
	const char *wrong = found.file ? read_file(found.file, out) : NULL;
	if (out->len > 0)
		buf_append(out, "\n", 1);
	for (const char *dirs = found.dirs; !wrong && system_ca_next_dir(&dirs, dir);)
		read_ca_dir(dir, out);
	if (!wrong && !tls_pem_fault(TLS_PEM_CERTIFICATE, buf_span(out)))
		return true;
	(void)snprintf(text, sizeof text,
		       "the system's CAs, %.120s: %s (install ca-certificates, check SSL_CERT_FILE and SSL_CERT_DIR, or set tls_ca)",
		       found.file ? found.file : found.dirs, wrong ? wrong : "it contains no certificate");
	file_fail(c, HLK_INVALID_INPUT, text);
	return false;
}

static bool load_file(struct hlk *c, enum client_tls_file which, struct buf *out)
{
	static const enum tls_pem kinds[CLIENT_TLS_FILES] = { TLS_PEM_CERTIFICATE, TLS_PEM_CERTIFICATE, TLS_PEM_KEY, TLS_PEM_CRL };
	const char *path = c->tls_files[which];
	char text[400];
	if (!path)
		return which != CLIENT_TLS_CA || load_system_ca(c, out);
	const char *wrong = read_file(path, out), *more = wrong && errno == EACCES ?
		" (make it readable for the user that runs this program)" : "";
	if (!wrong)
		wrong = tls_pem_fault(kinds[which], buf_span(out));
	if (!wrong)
		return true;
	(void)snprintf(text, sizeof text, "%s %.120s: %s%s", file_names[which], path, wrong, more);
	file_fail(c, HLK_INVALID_INPUT, text);
	return false;
}

/* `text` of tls_ctx_new, and whose file it is about. */
static void context_fail(struct hlk *c, enum err e, enum tls_part faulty, const char *text)
{
	char all[400];
	const char *cert = c->tls_files[CLIENT_TLS_CERT];
	bool own = cert && (faulty == TLS_PART_CHAIN || faulty == TLS_PART_KEY);
	if (own)
		(void)snprintf(all, sizeof all, "%s (tls_cert %.120s)", text, cert);
	file_fail(c, (int)e, own ? all : text);
}

/* What a handshake would go by, as a hash. */
static void settings_id(const struct hlk *c, const struct buf files[CLIENT_TLS_FILES], uint8_t id[SHA256_BYTES])
{
	struct sha256 hash;
	sha256_begin(&hash);
	for (int i = 0; i < CLIENT_TLS_FILES; i++) {
		sha256_add(&hash, span_of(&files[i].len, sizeof files[i].len));
		sha256_add(&hash, buf_span(&files[i]));
	}
	sha256_add(&hash, span_of(&c->tls_ocsp_required, sizeof c->tls_ocsp_required));
	sha256_end(&hash, id);
}

static struct tls_ctx *make_context(struct hlk *c, uint8_t id[SHA256_BYTES])
{
	struct buf files[CLIENT_TLS_FILES] = { { NULL, 0, 0 } };
	struct tls_ctx *ctx = NULL;
	bool good = true;
	for (int i = 0; i < CLIENT_TLS_FILES && good; i++)
		good = load_file(c, (enum client_tls_file)i, &files[i]);
	enum tls_part faulty = TLS_PART_NONE;
	const struct tls_settings settings = { .ca = buf_span(&files[CLIENT_TLS_CA]), .chain = buf_span(&files[CLIENT_TLS_CERT]),
					       .key = buf_span(&files[CLIENT_TLS_KEY]), .crl = buf_span(&files[CLIENT_TLS_CRL]),
					       .ocsp_required = c->tls_ocsp_required, .faulty = &faulty };
	char text[256];
	module_pin();
	enum err e = good ? tls_ctx_new(&settings, &ctx, text) : ERR_OK;
	if (e != ERR_OK)
		context_fail(c, e, faulty, text);
	else if (good)
		c->tls_bad_files = 0;
	settings_id(c, files, id);
	for (int i = 0; i < CLIENT_TLS_FILES; i++) {
		if (files[i].data)
			explicit_bzero(files[i].data, files[i].cap);
		buf_free(&files[i]);
	}
	return ctx;
}

static struct tls_ctx *get_context(struct hlk *c, uint8_t id[SHA256_BYTES])
{
	struct loop *l = c->loop;
	if (!l->shares_tls)
		return make_context(c, id);
	if (!l->tls_ctx)
		l->tls_ctx = make_context(c, l->tls_id);
	memcpy(id, l->tls_id, SHA256_BYTES);
	return l->tls_ctx ? tls_ctx_ref(l->tls_ctx) : NULL;
}

/* ---- the session ---- */

/* Marks what TLS says. With the last of all nodes a client that never had a session knows that waiting does not help. */
static void failed(struct hlk *c)
{
	struct link *l = &c->link;
	enum err e = tls_failure(l->tls);
	if (!c->session.known && l->node + 1 == c->node_count && e != ERR_RESOURCE_EXHAUSTED)
		c->session.refused_code = (int)e;
	net_fail(c, (int)e, "TLS: %s", tls_failure_text(l->tls));
}

/* What is wrapped goes out as far as the socket takes it. False: an error, in errno. */
static bool push(struct link *l)
{
	struct buf *out = tls_out(l->tls);
	while (l->tls_sent < out->len) {
		ssize_t sent = send(l->fd, out->data + l->tls_sent, out->len - l->tls_sent, MSG_NOSIGNAL | MSG_DONTWAIT);
		if (sent < 0 && errno == EINTR)
			continue;
		if (sent < 0)
			return false;
		l->tls_sent += (size_t)sent;
	}
	out->len = l->tls_sent = 0;
	return true;
}

void net_tls_begin(struct hlk *c)
{
	struct link *l = &c->link;
	struct node *node = &c->nodes[l->node];
	uint8_t id[SHA256_BYTES];
	struct tls_ctx *ctx = get_context(c, id);
	if (!ctx)
		return;
	l->tls = tls_new(ctx, c->tls_server_name ? c->tls_server_name : node->host);
	tls_ctx_unref(ctx);
	if (!l->tls) {
		net_fail(c, HLK_MEMORY, "no memory for a TLS session");
		return;
	}
	if (node->ticket && memcmp(node->ticket_of, id, sizeof id) == 0)
		tls_ticket_use(l->tls, node->ticket);
	tls_ticket_free(node->ticket); /* used or not: the next one comes with this session */
	node->ticket = NULL;
	memcpy(node->ticket_of, id, sizeof id);
	c->due = true; /* net_tls_handshake has the first word */
}

static uint8_t *room_take(struct hlk *c)
{
	if (!c->link.tls_room) {
		c->link.tls_room = c->loop->spare_tls ? c->loop->spare_tls : malloc(READ_BYTES);
		c->loop->spare_tls = NULL;
		ENSURE(c->link.tls_room != NULL);
	}
	return c->link.tls_room;
}

/* All that was in it is unwrapped. */
static void room_give(struct hlk *c)
{
	int saved = errno;
	if (c->loop->spare_tls)
		free(c->link.tls_room);
	else
		c->loop->spare_tls = c->link.tls_room;
	c->link.tls_room = NULL;
	errno = saved;
}

bool net_tls_handshake(struct hlk *c)
{
	struct link *l = &c->link;
	for (;;) {
		(void)tls_read(l->tls, NULL, 0);
		if (!push(l) && errno != EAGAIN && tls_phase(l->tls) != TLS_FAILED)
			net_fail_closed(c, "TLS handshake: ", errno);
		if (tls_phase(l->tls) == TLS_FAILED)
			failed(c);
		if (l->failed || tls_phase(l->tls) == TLS_OPEN)
			return !l->failed;
		ssize_t got = recv(l->fd, room_take(c), READ_BYTES, MSG_DONTWAIT);
		if (got < 0 && errno == EINTR)
			continue;
		if (got < 0 && errno == EAGAIN) {
			room_give(c);
			return false;
		}
		if (got <= 0) {
			net_fail_closed(c, "TLS handshake: ", got == 0 ? 0 : errno);
			return false;
		}
		tls_feed(l->tls, span_of(l->tls_room, (size_t)got));
	}
}

bool net_tls_unsent(const struct hlk *c)
{
	return c->link.tls && tls_out(c->link.tls)->len > 0;
}

ssize_t net_tls_send(struct hlk *c, struct span bytes)
{
	struct link *l = &c->link;
	size_t done = 0;
	while (push(l)) {
		size_t part = MIN_OF(bytes.len - done, (size_t)PART_BYTES);
		if (part == 0)
			return (ssize_t)done;
		if (!tls_write(l->tls, span_of(bytes.data + done, part))) {
			errno = EPIPE;
			return -1;
		}
		done += part;
	}
	return done > 0 && errno == EAGAIN ? (ssize_t)done : -1;
}

ssize_t net_tls_receive(struct hlk *c, void *room, size_t size)
{
	struct link *l = &c->link;
	uint8_t *at = room;
	size_t total = 0, got;
	for (;;) {
		while (total < size && (got = tls_read(l->tls, at + total, size - total)) > 0)
			total += got;
		if (total < size)
			room_give(c);
		if (total > 0)
			return (ssize_t)total;
		if (tls_phase(l->tls) == TLS_FAILED)
			failed(c);
		if (tls_phase(l->tls) != TLS_OPEN)
			return 0;
		ssize_t some = recv(l->fd, room_take(c), MIN_OF(size, (size_t)READ_BYTES), MSG_DONTWAIT);
		if (some == 0)
			net_fail(c, HLK_NETWORK, "the TLS stream ended without close_notify");
		if (some <= 0) {
			room_give(c);
			return some;
		}
		tls_feed(l->tls, span_of(l->tls_room, (size_t)some));
	}
}

void net_tls_drop(struct hlk *c, bool tell)
{
	struct link *l = &c->link;
	if (!l->tls)
		return;
	if (tell && tls_phase(l->tls) == TLS_OPEN)
		tls_end(l->tls);
	if (tell || tls_phase(l->tls) == TLS_FAILED) /* an alert */
		(void)push(l);
	tls_ticket_free(c->nodes[l->node].ticket);
	c->nodes[l->node].ticket = tls_ticket_take(l->tls);
	tls_free(l->tls);
	l->tls = NULL;
	l->tls_sent = 0;
}
