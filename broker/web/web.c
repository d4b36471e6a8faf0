/* broker/web/web.c: connections of HTTP: a request, an answer, the end. See web.h.
 *
 * Callbacks of the io only keep bytes and mark work: they also come while a shard is opened or closed. */
#include "web.h"

#include "broker/session/audit.h"
#include "scrape.h"
#include "web_request.h"

#include "wire/base/local_address.h"
#include "wire/base/token.h"

enum { SEALED_BYTES = 64 << 10, LOOK_MS = 500, AUDIT_MS = 1000 };
enum stage { ASKS, SCRAPES, ANSWERED, CLOSES, CUT };

struct visit {
	struct chain_node among, due;
	struct io_conn io;
	enum stage stage;
	uint64_t until_ms;
	struct tls *tls;            /* NULL: plain, or nothing has come yet */
	struct buf sealed, in, out; /* sealed: records of TLS that have come */
	size_t heard;
	struct scrape *scrape;
	bool secure, sending, chunks, ended; /* ended: the peer has said all */
	char peer[];
};

struct web {
	struct io *io;
	struct tls_ctx *tls;
	struct chain open, cut, due; /* oldest first */
	uint32_t open_count;
	uint64_t started_ms, look_ms, audit_ms;
	struct demand_labels demand_labels;
};

static uint64_t now_ms(const struct web *w) { return io_now_ns(w->io) / 1000000; }

static void wake(struct web *w, struct visit *v)
{
	if (!v->sending && v->stage < CLOSES)
		chain_append(&w->due, &v->due);
}

static void cut(struct web *w, struct visit *v)
{
	v->stage = CUT;
	w->open_count--;
	chain_leave(&v->due);
	chain_append(&w->cut, &v->among);
	w->io->v->close_conn(w->io, v->io, true);
}

/* ---- answers ---- */

static void answer(struct visit *v, const struct web_request *r, const char *status, const char *text)
{
	text_print(&v->out, "HTTP/1.1 %s\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: %zu\r\nCache-Control: no-store\r\n"
		   "Connection: close\r\n\r\n", status, strlen(text) + 1);
	if (!r->head_only)
		text_print(&v->out, "%s\n", text);
	v->stage = ANSWERED;
}

/* False: it was refused. */
static bool admit(struct web *w, struct visit *v, const struct web_request *r, struct shard *s, struct who *who)
{
	char name[TLS_NAME_BYTES + 1] = "";
	if (v->tls)
		(void)tls_peer_name(v->tls, name);
	struct login_report report = { .is_no_guess = false };
	const struct credentials with = { .token = r->token, .certificate = span_str(name), .uid = -1, .report = &report };
	enum err e = access_login(s->state.access, &with, s->clock.wall_ms, who);
	bool known = e == ERR_OK;
	shard_looks(s, token_is_jwt(r->token) ? 4096 : 0); /* for its signature */
	if (e == ERR_UNAVAILABLE || e == ERR_AGAIN) {
		answer(v, r, "503 Service Unavailable", report.refusal);
		return false;
	}
	if (known && scrape_sees(s, who, span_str("hillock.metrics")))
		return true;
	s->counters.logins_failed_total += !known;
	if (now_ms(w) >= w->audit_ms) { /* nobody pushes older lines out of the audit from here */
		w->audit_ms = now_ms(w) + AUDIT_MS;
		audit(s, (struct actor){ v->peer, who->name, report.person }, "metrics", "refused", "default");
	}
	answer(v, r, known ? "403 Forbidden" : "401 Unauthorized\r\nWWW-Authenticate: Bearer",
	       "this needs 'Authorization: Bearer TOKEN' of a principal that may monitor hillock.metrics in the namespace default");
	return false;
}

/* Without principals every caller would pass. A follower may only not have heard of them yet. */
static bool can_judge(const struct shard *s, const char *peer)
{
	if (!s || !shard_is_open(s))
		return s != NULL;
	bool near = peer_is_loopback(peer);
	return !s->config.admin_token && (near || s->config.open || (s->config.cluster ? s->leads : !s->config.exposed));
}

static void answer_metrics(struct web *w, struct visit *v, const struct web_request *r, struct shard *s, bool ready)
{
	struct scrape_of of = { .shard = can_judge(s, v->peer) ? s : NULL, .ready = ready, .started_ms = w->started_ms,
				.demand_labels = &w->demand_labels };
	if (of.shard && !admit(w, v, r, s, &of.who))
		return;
	text_print(&v->out, "HTTP/1.1 200 OK\r\nContent-Type: text/plain; version=0.0.4; charset=utf-8\r\n%sCache-Control: no-store\r\n"
		   "Connection: close\r\n\r\n", r->chunks ? "Transfer-Encoding: chunked\r\n" : "");
	v->stage = r->head_only ? ANSWERED : SCRAPES;
	v->scrape = r->head_only ? NULL : scrape_new(&of);
	v->chunks = r->chunks;
	v->until_ms = now_ms(w) + WEB_ANSWER_MS;
}

static void unseal(struct visit *v, struct shard *s)
{
	uint8_t room[2048];
	tls_feed(v->tls, buf_span(&v->sealed));
	for (size_t got; (got = tls_read(v->tls, room, sizeof room)) > 0;)
		buf_append(&v->in, room, got);
	tls_feed(v->tls, span_of(NULL, 0));
	v->sealed.len = 0;
	if (tls_phase(v->tls) != TLS_FAILED)
		return;

	v->stage = ANSWERED; /* by an alert */
	if (s)
		shard_note(s, SHARD_INFO, "tls", "failed", "peer=%s code=%s text=%s", v->peer, err_name(tls_failure(v->tls)),
			   tls_failure_text(v->tls));
}

static void read_request(struct web *w, struct visit *v, struct shard *s, const char *unready)
{
	struct web_request r;
	if (!web_request_read(buf_span(&v->in), &r)) {
		if (v->ended)
			v->stage = ANSWERED;
		else if (now_ms(w) >= v->until_ms)
			answer(v, &r, "408 Request Timeout", "no complete request arrived within 5 seconds");
	} else if (r.refusal) {
		answer(v, &r, r.refusal, r.why);
	} else if (r.path == WEB_METRICS) {
		answer_metrics(w, v, &r, s, !unready);
	} else if (r.path == WEB_READY && unready) {
		answer(v, &r, "503 Service Unavailable", unready);
	} else {
		answer(v, &r, "200 OK", "ok");
	}
}

/* In chunks, so that an answer that was cut short does not pass for a whole one. False: it cannot go on. */
static bool write_piece(struct visit *v, struct shard *s)
{
	char size[] = "000000\r\n";
	const size_t front = v->chunks ? strlen(size) : 0;
	buf_append(&v->out, size, front);
	enum err e = scrape_next(v->scrape, s, &v->out);
	if (v->out.len == front) {
		v->out.len = 0;
	} else if (v->chunks) {
		(void)snprintf(size, sizeof size, "%06zx\r\n", (v->out.len - front) & 0xffffff);
		memcpy(v->out.data, size, front);
		buf_append(&v->out, "\r\n", 2);
	}
	if (e != ERR_OK)
		return e == ERR_AGAIN;
	if (v->chunks)
		text_print(&v->out, "0\r\n\r\n");
	v->stage = ANSWERED;
	return true;
}

static struct buf *outgoing(struct visit *v) { return v->tls ? tls_out(v->tls) : &v->out; }

/* False: it is to be cut. */
static bool step(struct web *w, struct visit *v, struct shard *s, const char *unready)
{
	if (v->secure && !v->tls && !(v->tls = tls_new(w->tls, NULL)))
		return false;
	if (v->stage == ASKS && v->tls)
		unseal(v, s);
	if (v->stage == ASKS)
		read_request(w, v, s, unready);
	else if (v->stage == SCRAPES && !write_piece(v, s))
		return false;
	if (v->tls && (tls_phase(v->tls) == TLS_OPEN || tls_phase(v->tls) == TLS_ENDED)) {
		if (v->out.len > 0 && !tls_write(v->tls, buf_span(&v->out)))
			return false;
		if (v->stage == ANSWERED)
			tls_end(v->tls);
		v->out.len = 0;
	}
	v->sending = outgoing(v)->len > 0;
	if (v->sending)
		w->io->v->send(w->io, v->io, buf_span(outgoing(v)));
	if (v->stage == ANSWERED) {
		v->stage = CLOSES;
		w->io->v->close_conn(w->io, v->io, false);
	} else if (v->stage == SCRAPES) {
		wake(w, v);
	}
	return true;
}

/* Who is late is told so. Who does not take that either is cut. */
static void look_at_times(struct web *w, uint64_t now)
{
	w->look_ms = now + LOOK_MS;
	for (struct chain_node *n = w->open.first, *next; n; n = next) {
		struct visit *v = CONTAINER_OF(n, struct visit, among);
		next = n->next;
		if (now >= v->until_ms + WEB_ASK_MS)
			cut(w, v);
		else if (now >= v->until_ms)
			wake(w, v);
	}
}

void web_run(struct web *w, struct shard *shard, const char *unready)
{
	if (w->open.first && now_ms(w) >= w->look_ms)
		look_at_times(w, now_ms(w));
	if (!w->due.first)
		return;
	struct visit *v = CONTAINER_OF(w->due.first, struct visit, due);
	chain_leave(&v->due);
	if (!step(w, v, shard, unready))
		cut(w, v);
}

uint64_t web_next_ns(const struct web *w)
{
	return w->due.first ? 0 : w->open.first ? w->look_ms * 1000000 : UINT64_MAX;
}

/* ---- callbacks of the io ---- */

static void make_room(struct web *w)
{
	struct chain_node *n = w->open.first;
	while (n && CONTAINER_OF(n, struct visit, among)->stage == SCRAPES)
		n = n->next;
	cut(w, CONTAINER_OF(n ? n : w->open.first, struct visit, among));
}

static void *on_accepted(void *owner, struct io_conn io, const char *peer, enum io_peer kind)
{
	struct web *w = owner;
	if (w->open_count == WEB_CONNS)
		make_room(w);
	struct visit *v = zalloc(sizeof *v + strlen(peer) + 1);
	v->io = io;
	v->secure = kind == IO_PEER_TLS;
	v->until_ms = now_ms(w) + WEB_ASK_MS;
	memcpy(v->peer, peer, strlen(peer) + 1);
	chain_append(&w->open, &v->among);
	w->open_count++;
	return v;
}

static void on_received(void *owner, void *ctx, struct span bytes)
{
	struct web *w = owner;
	struct visit *v = ctx;
	size_t taken = v->stage == ASKS ? MIN_OF(bytes.len, (v->secure ? (size_t)SEALED_BYTES : WEB_REQUEST_BYTES) - v->heard) : 0;
	v->ended = bytes.len == 0;
	if (taken == 0 && !v->ended) {
		if (v->stage < CLOSES)
			w->io->v->pause(w->io, v->io, true);
		return;
	}
	v->heard += taken;
	buf_append(v->secure ? &v->sealed : &v->in, bytes.data, taken);
	wake(w, v);
}

static void on_sent(void *owner, void *ctx, int res)
{
	struct visit *v = ctx;
	v->sending = res != 0; /* then its end follows */
	outgoing(v)->len = 0;
	wake(owner, v);
}

static void on_closed(void *owner, void *ctx, int res)
{
	struct web *w = owner;
	struct visit *v = ctx;
	(void)res;
	w->open_count -= v->stage != CUT;
	chain_leave(&v->among);
	chain_leave(&v->due);
	tls_free(v->tls);
	scrape_free(v->scrape);
	if (v->in.len > 0)
		explicit_bzero(v->in.data, v->in.len);
	buf_free(&v->sealed);
	buf_free(&v->in);
	buf_free(&v->out);
	free(v);
}

struct web *web_new(struct io *io)
{
	static const struct io_net_events events = { .accepted = on_accepted, .received = on_received, .sent = on_sent, .closed = on_closed };
	struct web *w = zalloc(sizeof *w);
	w->io = io;
	w->started_ms = io_wall_ms(io);
	io->web = &events;
	io->web_owner = w;
	return w;
}

void web_set_tls(struct web *w, struct tls_ctx *tls)
{
	tls_ctx_unref(w->tls);
	w->tls = tls;
}

void web_free(struct web *w)
{
	while (w->open.first)
		chain_append(&w->cut, w->open.first);
	for (struct chain_node *n = w->cut.first, *next; n; n = next) {
		next = n->next;
		on_closed(w, CONTAINER_OF(n, struct visit, among), 0);
	}
	tls_ctx_unref(w->tls);
	demand_labels_free(&w->demand_labels);
	free(w);
}
