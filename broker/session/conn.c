/* broker/session/conn.c: a connection: bytes in are put together to frames, frames out are queued and sent, and it ends.
 *
 * In the flow: SOCKET -> FRAME -> route ... -> deliver -> SOCKET.
 *
 * 1. A frame that is there as a whole and 8-aligned is handled where it was received; only the others are copied.
 * 2. The buffer of a partial frame grows with what has come of it, up to the size that the header declares, which was judged before;
 *    it is given back when empty, to the shard, which keeps one.
 * 3. At most one send is in flight, of `sending`; new frames go to `out`. What is queued above out_buffer_max ends it.
 * 4. Every wait has an end: the handshake, silence and a close each have a deadline.
 * 5. A partial frame has frame_ms for each FRAME_STEP_BYTES. While it grows slowly, its sender gets receipts (wire/msg/receipt.h). */
#include <errno.h>

#include "audit.h"
#include "conn_file.h"
#include "conn_tls.h"
#include "door/admission.h"
#include "defaults.h"
#include "feature.h"
#include "intake/intake.h"
#include "quota.h"
#include "storage/log/group.h"
#include "wire/msg/receipt.h"

enum { CLOSE_MS = 3000, KEEP_BYTES = 1024,
       EARLY_BYTES = 64 << 10, /* so much does not wait for the end of the turn once the socket is free */
       SPARE_BYTES = 512 << 10, /* the largest memory for frames that is kept */
       SPARE_LEAST = 8 << 10 }; /* and given to one of which so much has come at once */

static struct io *io_of(const struct conn *c) { return conn_relayed_in(c) ? &c->s->config.cluster->relay->io : c->s->io; }
static void set_paused(struct conn *c, bool paused) { io_of(c)->v->pause(io_of(c), c->io, paused); }
static bool is_read(const struct conn *c) { return !c->paused && !c->slowed && !intake_waits(c); }

void conn_touch(struct conn *c)
{
	if (c->dirty || c->gone || !c->s->live) /* not live: all connections are being freed, and what ends may have something to tell */
		return;
	c->dirty = true;
	c->dirty_next = c->s->conns.dirty;
	c->s->conns.dirty = c;
}

/* ---- ends ---- */

static void conn_free(struct conn *c)
{
	ENSURE(c->gone && c->refs == 0 && !c->dirty);
	conn_tls_free(c);
	traffic_free(c);
	if (c->tenant)
		tenant_give(c->tenant, STOCK_CONNS, 1);
	free(c);
}

static void free_if_done(struct conn *c)
{
	if (c->gone && c->refs == 0 && !c->dirty)
		conn_free(c);
}

void conn_unref(struct conn *c)
{
	ENSURE(c->refs > 0);
	c->refs--;
	free_if_done(c);
}

static void unpause(struct conn *c)
{
	chain_leave(&traffic_of(c)->again.node);
	c->paused = false;
}

void conn_close(struct conn *c)
{
	if (c->closing || c->gone)
		return;
	c->closing = true;
	traffic_of(c)->deadline_ms = c->s->clock.now_ms + CLOSE_MS;
	if (conn_relayed_out(c))
		c->s->config.cluster->relay->ended(c, false);
	buf_free(&traffic_of(c)->in);
	unpause(c);
	intake_release(c);
	session_detach(c);
	timer_sooner(c->s, &c->timer, c->traffic->deadline_ms);
	conn_touch(c);
}

void conn_close_slowly(struct conn *c)
{
	bool open = !c->closing && !c->gone;
	conn_close(c);
	if (open)
		traffic_of(c)->deadline_ms = c->s->clock.now_ms + MAX_OF((uint64_t)CLOSE_MS, c->s->config.stop_ms);
}

void conn_abort(struct conn *c, const char *why)
{
	if (c->gone)
		return;
	if (!c->closing)
		shard_note(c->s, SHARD_INFO, "conn", "aborted", "peer=%s why=%s", c->peer, why);
	c->closing = c->close_started = true;
	traffic_drop(c); /* now: until it is closed memory would look as short as before, and the next one would have to go */
	unpause(c);
	intake_release(c);
	session_lost(c->session, "%s", why);
	session_detach(c);
	io_of(c)->v->close_conn(io_of(c), c->io, true);
}

void conn_refuse(struct conn *c, const struct msg_error *error, uint32_t correlation)
{
	struct shard *s = c->s;
	if (c->closing || c->gone)
		return;

	/* A PERMISSION that ends the session is about its credentials, and not about what its principal may do. */
	const bool ends_login = error->fatal && error->code == ERR_PERMISSION;
	const struct cause cause = ends_login ? error->cause : refusal_noted(c, (enum err)error->code, error->cause, error->text);

	confirm_encode(c);
	s->answer.kind = FRAME_ERROR;
	s->answer.error = *error;
	if (error->retry_after_ms == 0 && error->nodes.len == 0)
		s->answer.error.retry_after_ms = err_retry_after_ms(error->code);
	s->answer.error.cause = cause;
	msg_encode(conn_out(c), &s->answer, correlation, NULL, 0);
	s->counters.frames_refused_total++;
	if (error->fatal) {
		shard_note(s, error->nodes.len ? SHARD_DEBUG : SHARD_INFO, "conn", "refused", "peer=%s code=%s text=%.*s", c->peer, err_name(error->code),
			   (int)error->text.len, (const char *)error->text.data);
		session_lost(c->session, "%.*s", (int)error->text.len, (const char *)error->text.data);
		conn_close(c);
	}
	conn_touch(c);
}

void conn_error(struct conn *c, enum err code, const char *text, uint16_t kind, uint32_t correlation, bool fatal)
{
	conn_refuse(c, &(struct msg_error){ .code = (uint16_t)code, .text = span_str(text), .kind = kind, .fatal = fatal }, correlation);
}

/* ---- time ---- */

static void send_ping(struct conn *c, uint32_t correlation)
{
	struct shard *s = c->s;
	s->answer.kind = FRAME_PING;
	s->answer.ping.echo = c->out_ms = s->clock.now_ms;
	msg_encode(conn_out(c), &s->answer, correlation, NULL, 0);
	conn_touch(c);
}

void conn_ping(struct conn *c)
{
	send_ping(c, 0);
}

uint64_t conn_send_marker(struct conn *c)
{
	struct worker_link *link = &errands_of(c->session)->link;
	if (link->marker_ms != c->s->clock.now_ms)
		conn_ping(c);
	return link->marker_ms = c->s->clock.now_ms;
}

/* Each receipt wakes the client, which would otherwise sleep through its upload. Its probe needs one within a heartbeat interval. */
static void send_spaced_receipt(struct conn *c)
{
	const uint64_t now_ms = c->s->clock.now_ms;
	if (now_ms < c->traffic->receipt_due_ms)
		return;

	if (c->session->features & FEATURE_PATIENT)
		traffic_of(c)->receipt_due_ms = now_ms + MIN_OF((uint32_t)PATIENT_GAP_MS, c->s->config.heartbeat_ms / 4);
	send_ping(c, RECEIPT_CORRELATION);
}

/* Input has just arrived. If the link is slow, the client's own PINGs wait behind its frame, so it needs to hear from us.
 * `waited_ms` has no time in which the broker did not read, because `in_ms` starts again after a pause. */
static void send_receipt_if_due(struct conn *c, bool continues_frame, int64_t waited_ms)
{
	const bool is_counting = continues_frame || c->traffic->arrival_ms > 0;
	if (!is_counting || !(c->session->features & FEATURE_RECEIPTS))
		return;

	const uint32_t slow_ms = MIN_OF((uint32_t)SLOW_ARRIVAL_MS, c->s->config.heartbeat_ms / 2);
	const bool is_slow = arrival_is_slow(&traffic_of(c)->arrival_ms, continues_frame, waited_ms, slow_ms);
	if (is_slow)
		FEATURES_CALL(c->s, moved, c->session, LINK_UP);
	if (is_slow && conn_frame_progress_ms(c) != 0 && frame_takes_receipts(buf_span(&c->traffic->in)))
		send_spaced_receipt(c);
}

/* Each heartbeat interval ends the deferral of the frame that is arriving. The client's probe waits no longer than that. */
static void begin_deferred_receipts(struct conn *c)
{
	const bool is_arriving = c->traffic->frame_ms != 0 && c->session->features & FEATURE_RECEIPTS;
	if (is_arriving && frame_end_deferral(&traffic_of(c)->in) && is_read(c))
		send_ping(c, RECEIPT_CORRELATION);
}

void conn_suspend(struct conn *c)
{
	set_paused(c, true);
	timer_sooner(c->s, &c->timer, c->out_ms + c->s->config.heartbeat_ms);
}

void conn_resume(struct conn *c)
{
	c->in_ms = c->s->clock.now_ms;
	traffic_of(c)->frame_ms = c->traffic->frame_ms ? c->in_ms : 0;
	if (is_read(c))
		set_paused(c, false);
}

/* Says what is overdue, or PINGs a silent peer, and arms the timer for the next look. */
static void conn_timer(struct shard *s, struct timer *t)
{
	struct conn *c = CONTAINER_OF(t, struct conn, timer);
	uint64_t now = s->clock.now_ms, beat = s->config.heartbeat_ms, patience = MAX_OF(3 * beat, s->config.patience_ms);
	if (c->gone)
		return;
	if (c->closing) {
		if (now >= c->traffic->deadline_ms)
			conn_abort(c, "the client did not read the last frames");
		else
			timer_set(s, t, c->traffic->deadline_ms);
		return;
	}
	if (conn_relayed_out(c)) { /* the leader watches its deadlines */
		traffic_shrink(c);
		timer_set(s, t, now + beat);
		return;
	}
	if (!c->session) {
		if (now < c->traffic->deadline_ms) {
			timer_set(s, t, c->traffic->deadline_ms);
			return;
		}
		s->counters.handshakes_failed_total++;
		conn_error(c, ERR_TIMEOUT, "the handshake timed out before HELLO arrived", 0, 0, true);
		return;
	}
	if (c->slowed && now >= c->traffic->slow_until_ms) {
		c->slowed = false;
		conn_resume(c);
	}
	bool read = is_read(c);
	if (c->traffic->frame_ms && read && now - c->traffic->frame_ms >= s->config.frame_ms) {
		conn_error(c, ERR_TIMEOUT, "timed out in the middle of a frame", 0, 0, true);
		return;
	}
	if (now - c->in_ms >= patience && read) {
		s->counters.conns_silent_total++;
		session_lost(c->session, "no heartbeat for %g s", (double)patience / 1000);
		conn_error(c, ERR_TIMEOUT, "missed three heartbeats", 0, 0, true);
		return;
	}
	begin_deferred_receipts(c);
	if (now - c->in_ms >= beat || now - c->out_ms >= beat)
		conn_ping(c);
	if (c->in_ms + 1000 < now)
		traffic_shrink(c);
	uint64_t next = now + beat;
	if (c->traffic->acks_due_ms > now)
		next = MIN_OF(next, c->traffic->acks_due_ms);
	else if (c->traffic->acks_due_ms != 0)
		conn_touch(c);
	if (c->traffic->frame_ms && read)
		next = MIN_OF(next, c->traffic->frame_ms + s->config.frame_ms);
	if (intake_waits(c)) /* a client's probe allows a heartbeat only one second of delay */
		next = MIN_OF(next, c->out_ms + beat);
	if (c->slowed)
		next = MIN_OF(next, c->traffic->slow_until_ms);
	timer_set(s, t, next);
}

/* ---- in ---- */

static bool refusal_is_fatal(enum err code)
{
	return code == ERR_MALFORMED || code == ERR_VERSION || code == ERR_DUPLICATE_SESSION;
}

/* Whoever guesses is asked to come back later, whatever it says now. */
static bool may_login(struct conn *c, const struct frame *frame)
{
	uint32_t retry_ms;
	enum door_verdict verdict = door_check_login(c, frame, &retry_ms);
	if (verdict == DOOR_OPEN)
		return true;
	c->s->counters.handshakes_failed_total++;
	conn_refuse(c, &(struct msg_error){ .code = ERR_RESOURCE_EXHAUSTED, .kind = (uint16_t)frame->kind, .fatal = true,
		.text = span_str("too many failed logins from this address"), .retry_after_ms = retry_ms,
		.item = verdict == DOOR_INVALID, .cause = cause_of_limit(REFUSED_login_failures_max) }, frame->correlation);
	return false;
}

enum { FRAME_LOOKS = 6, REFUSAL_LOOKS = 32 };

static void pause_reading(struct conn *c)
{
	c->paused = true;
	set_paused(c, true);
}

static void retry(struct conn *c);

static void retry_chore(struct shard *s, struct chore *chore)
{
	retry(CONTAINER_OF(chore, struct traffic, again)->conn);
	s->more = true; /* the features have had their turn */
}

static void welcomed(struct conn *c)
{
	door_passed(c);
	c->tenant = c->session->tenant;
	tenant_take(c->tenant, STOCK_CONNS, 1);
	tenant_take(c->tenant, STOCK_BUFFER_BYTES, c->traffic->accounted);
}

/* False: stop reading from this connection (paused, or it is being closed). */
__attribute__((always_inline)) static inline bool on_frame(struct conn *c, const struct frame *frame)
{
	struct traffic *tr = traffic_of(c);
	char text[256] = "";
	bool greeted = c->session != NULL;
	if (!greeted && !may_login(c, frame))
		return false; /* it is being closed */
	if (greeted && tenant_waits(c->s, c->tenant)) {
		c->s->counters.tenant_waits_total++;
		pause_reading(c);
		tr->again = (struct chore){ .tenant = c->tenant, .step = retry_chore };
		chore_wake(&tr->again);
		return false;
	}
	uint64_t looks = c->s->counters.looks_total;
	struct kept_cause cause __attribute__((uninitialized));
	cause.reason[0] = cause.subject[0] = '\0';
	enum err e = route_frame(c, frame, &cause, text);
	shard_looks(c->s, e == ERR_OK || e == ERR_AGAIN ? FRAME_LOOKS : REFUSAL_LOOKS);
	if (greeted)
		tenant_heard(c->s, c->tenant, c->s->counters.looks_total - looks);
	if (e == ERR_AGAIN) {
		c->s->counters.submits_paused_total++;
		tr->retries = (uint16_t)MIN_OF(tr->retries + 1, UINT16_MAX);
		pause_reading(c);
		chore_sleep(&tr->again, &c->s->conns.paused);
		return false;
	}
	c->s->counters.frames_in_total++;
	tr->retries = 0;
	if (intake_has_place(c)) {
		intake_release(c);
		conn_resume(c); /* the frame may have become whole while it waited */
	}
	if (!greeted && c->session)
		welcomed(c);
	if (e != ERR_OK) {
		if (!greeted)
			c->s->counters.handshakes_failed_total++;
		if (!greeted && e == ERR_PERMISSION)
			door_login_failed(c);
		const struct msg_error error = { .code = (uint16_t)e, .text = span_str(text), .kind = (uint16_t)frame->kind,
						 .fatal = !greeted || refusal_is_fatal(e), .cause = cause_kept(&cause) };
		conn_refuse(c, &error, frame->correlation);
	}
	return !c->closing && !c->gone;
}

__attribute__((always_inline)) static inline enum err decode(struct conn *c, struct span in, struct frame *frame, size_t *used)
{
	char text[128] = "";
	size_t max = c->session ? LIMIT_FRAME_BYTES : LIMIT_HANDSHAKE_BYTES;
	enum err e = frame_decode(in, max, frame, used, &traffic_of(c)->in_need, text);
	if (e != ERR_OK && e != ERR_AGAIN) {
		c->s->counters.conns_garbage_total++;
		conn_error(c, e, text, 0, 0, true);
	}
	return e;
}

/* Memory that a partial frame grew to is kept, once in the shard: the next that comes fast needs it, and would be moved as it grew. */
static void in_take(struct conn *c, size_t come)
{
	if (c->traffic->in.cap > 0 || come < SPARE_LEAST || !c->session)
		return;
	traffic_of(c)->in = c->s->conns.spare_in;
	c->s->conns.spare_in = (struct buf){ NULL, 0, 0 };
}

static void in_give(struct conn *c)
{
	struct traffic *tr = traffic_of(c);
	if (tr->in.len > 0 || tr->in.cap <= KEEP_BYTES)
		return;
	if (c->s->conns.spare_in.cap == 0 && tr->in.cap <= SPARE_BYTES) {
		c->s->conns.spare_in = tr->in;
		tr->in = (struct buf){ NULL, 0, 0 };
	}
	buf_free(&tr->in);
}

/* Like buf_reserve, but leaves at most a sixteenth unused. */
static void reserve_tightly(struct buf *b, size_t more)
{
	const size_t need = size_add(b->len, more);
	if (need <= b->cap)
		return;

	b->cap = size_add(need, need / 16);
	b->data = realloc(b->data, b->cap);
	ENSURE(b->data != NULL);
}

static void keep(struct conn *c, struct span bytes)
{
	in_take(c, bytes.len);

	/* Half a megabyte can still arrive after a pause. If that were doubled, a few waiting producers would fill a small buffers_max. */
	if (c->paused && c->s->config.memory_cap > 0)
		reserve_tightly(&traffic_of(c)->in, bytes.len);

	buf_append(&traffic_of(c)->in, bytes.data, bytes.len);
	conn_account(c);
}

/* Room for `more` bytes of a partial frame. Doubling could give a task of 1 MiB a buffer of two, and intake counts only the one. */
static void reserve_in_frame(struct traffic *tr, size_t more)
{
	size_t doubled = MAX_OF(tr->in.cap, (size_t)1);
	while (doubled < tr->in.len + more)
		doubled *= 2;

	if (doubled > tr->in_need && doubled > SPARE_BYTES)
		reserve_tightly(&tr->in, tr->in_need - tr->in.len);
	else
		buf_reserve(&tr->in, more);
}

/* Room for more of a partial frame, in proportion to what has come of it: a header alone claims nothing. */
static void partial_reserve(struct conn *c)
{
	struct traffic *tr = traffic_of(c);
	reserve_in_frame(tr, MIN_OF(tr->in_need - tr->in.len, 3 * tr->in.len + 1024));
	conn_account(c);
}

/* The partial frame in traffic.in has grown by `added` bytes: it may be whole now. */
static void partial_grown(struct conn *c, size_t added)
{
	struct traffic *tr = traffic_of(c);
	if (tr->in.len < tr->in_need) {
		if (tr->in.len / FRAME_STEP_BYTES > (tr->in.len - added) / FRAME_STEP_BYTES)
			tr->frame_ms = c->s->clock.now_ms;
		partial_reserve(c);
		return;
	}
	struct frame frame;
	size_t used = 0;
	if (decode(c, buf_span(&tr->in), &frame, &used) != ERR_OK)
		return; /* more is needed (in_need says how much), or it is closing */
	ENSURE(used == tr->in.len);
	tr->frame_ms = 0;
	if (on_frame(c, &frame))
		tr->in.len = 0;
	in_give(c);
	conn_account(c);
}

/* Takes bytes to complete the partial frame in traffic.in. Returns how many it took. */
static size_t complete_partial(struct conn *c, struct span bytes)
{
	size_t take = MIN_OF(c->traffic->in_need - c->traffic->in.len, bytes.len);
	reserve_in_frame(traffic_of(c), take);
	keep(c, span_of(bytes.data, take));
	partial_grown(c, take);
	return take;
}

uint8_t *conn_room(struct conn *c, size_t *room)
{
	if (c->traffic->in.len == 0 || c->paused || !c->session || c->traffic->in.len >= c->traffic->in_need)
		return NULL;
	partial_reserve(c);
	*room = MIN_OF(c->traffic->in_need, c->traffic->in.cap) - c->traffic->in.len;
	return c->traffic->in.data + c->traffic->in.len;
}

void conn_room_used(struct conn *c, size_t bytes)
{
	traffic_of(c)->in.len += bytes;
	partial_grown(c, bytes);
}

static void feed(struct conn *c, struct span bytes)
{
	struct traffic *tr = traffic_of(c);
	while (bytes.len > 0 && !c->closing && !c->gone) {
		if (conn_relayed_out(c)) {
			keep(c, bytes);
			c->s->config.cluster->relay->moved(c);
			return;
		}
		if (c->paused) {
			keep(c, bytes);
			return;
		}
		if (tr->in.len > 0 || ((uintptr_t)bytes.data & 7) != 0) {
			if (tr->in.len == 0) {
				tr->in_need = LIMIT_FRAME_HEADER;
				tr->frame_ms = c->s->clock.now_ms;
			}
			size_t took = complete_partial(c, bytes);
			bytes = span_sub(bytes, took, bytes.len - took);
			continue;
		}
		struct frame frame;
		size_t used = 0;
		enum err e = decode(c, bytes, &frame, &used);
		if (e == ERR_AGAIN) {
			tr->frame_ms = c->s->clock.now_ms;
			keep(c, bytes);
			partial_reserve(c);
			break;
		}
		if (e != ERR_OK)
			return;
		if (!on_frame(c, &frame)) {
			if (c->paused)
				keep(c, bytes);
			return;
		}
		bytes = span_sub(bytes, used, bytes.len - used);
	}
	if (tr->frame_ms && !c->closing && tr->in.len > 0)
		timer_sooner(c->s, &c->timer, tr->frame_ms + c->s->config.frame_ms);
}

/* Its principal is over its rate: nothing more is read of it for so long. What is on its way already is taken, and paid for later. */
static void slow_down(struct conn *c, uint64_t ms)
{
	struct shard *s = c->s;
	if (ms == 0)
		return;
	traffic_of(c)->slow_until_ms = s->clock.now_ms + ms;
	timer_sooner(s, &c->timer, c->traffic->slow_until_ms);
	if (c->slowed)
		return;
	c->slowed = true;
	s->counters.conns_slowed_total++;
	set_paused(c, true);
}

void conn_lift(struct conn *c)
{
	if (!c->slowed)
		return;
	traffic_of(c)->slow_until_ms = c->s->clock.now_ms;
	timer_sooner(c->s, &c->timer, c->traffic->slow_until_ms);
}

enum { BURST_BYTES = 800 }; /* ten of the smallest reports, which fill an initial congestion window */

static void on_received(void *owner, void *ctx, struct span bytes)
{
	struct shard *s = owner;
	struct conn *c = ctx;
	shard_time(s);
	if (c->closing)
		return;
	const bool continues_frame = conn_frame_progress_ms(c) != 0 && is_read(c);
	const int64_t waited_ms = (int64_t)(s->clock.now_ms - c->in_ms);
	uint64_t frames = s->counters.frames_in_total;
	c->bursts = bytes.len >= BURST_BYTES || (c->bursts && c->in_ms == s->clock.now_ms);
	c->in_ms = s->clock.now_ms;
	s->counters.bytes_in_total += bytes.len;
	if (c->encrypts)
		conn_tls_received(c, bytes);
	else
		conn_plain(c, bytes);
	if (c->session && !c->closing) {
		slow_down(c, usage_received(c->session, bytes.len, (uint32_t)(s->counters.frames_in_total - frames)));
		send_receipt_if_due(c, continues_frame, waited_ms);
	}
	intake_review(c);
	traffic_rest(c);
	if (s->conns.buffer_bytes > s->config.memory_max + s->config.memory_max / 2) /* one turn can bring input for thousands */
		conn_shed(s);
}

void conn_plain(struct conn *c, struct span bytes)
{
	struct shard *s = c->s;
	if (!c->session && !conn_relayed_out(c)) {
		if (bytes.len > LIMIT_HANDSHAKE_BYTES - c->traffic->handshake_bytes) {
			s->counters.handshakes_failed_total++;
			conn_error(c, ERR_TOO_BIG, "the handshake is too large", 0, 0, true);
			return;
		}
		traffic_of(c)->handshake_bytes += (uint32_t)bytes.len;
	}
	feed(c, bytes);
}

void conn_greet_again(struct conn *c, struct span hello)
{
	struct traffic *tr = traffic_of(c);
	tr->in.len = tr->frame_ms = tr->held_ms = tr->handshake_bytes = 0;
	tr->retries = 1; /* it has its place among the handshakes already */
	tr->deadline_ms = c->s->clock.now_ms + c->s->config.handshake_ms;
	timer_set(c->s, &c->timer, tr->deadline_ms);
	set_paused(c, false);
	conn_plain(c, hello);
}

static void retry(struct conn *c)
{
	struct shard *s = c->s;
	struct buf held = c->traffic->in;
	unpause(c);
	traffic_of(c)->in = (struct buf){ NULL, 0, 0 };
	traffic_of(c)->frame_ms = 0;
	c->in_ms = s->clock.now_ms;
	struct frame frame;
	size_t used = 0;
	bool whole = held.len > 0 && !c->closing && !c->gone && decode(c, buf_span(&held), &frame, &used) == ERR_OK;
	if (whole && !on_frame(c, &frame) && c->paused) { /* a frame may wait for many turns, so it stays where it is */
		traffic_of(c)->in = held;
	} else {
		used = whole ? used : 0;
		shard_looks(s, (held.len - used) / 256); /* what has to wait behind it is copied */
		if (used < held.len)
			feed(c, span_sub(buf_span(&held), used, held.len - used));
		buf_free(&held);
	}
	conn_account(c);
	intake_review(c);
	if (is_read(c) && !c->gone && !c->closing)
		set_paused(c, false);
}

void conn_retry_paused(struct shard *s)
{
	struct chain now = { NULL, NULL }; /* a frame of one may end another */
	while (s->conns.paused.first)
		chain_append(&now, s->conns.paused.first);
	while (now.first)
		retry(CONTAINER_OF(now.first, struct traffic, again.node)->conn);
}

/* ---- out ---- */

void conn_await_room(struct conn *c, struct chore *chore)
{
	c->starved = true;
	chore_sleep(chore, &traffic_of(c)->until_room);
}

void conn_unblock(struct conn *c)
{
	c->starved = false;
	chores_wake(&traffic_of(c)->until_room);
	FEATURES_CALL(c->s, room, c);
}

/* Output of a cluster's leader for this client is valid only under the lease. A leader that stops has nothing new to say. */
static bool needs_lease(const struct conn *c)
{
	const struct shard *s = c->s;
	return s->config.cluster && s->leads && s->stop.stage == STOP_NOT && c->session && !(c->session->features & FEATURE_THIS_NODE);
}

/* What is queued is handed over. There is room for as much again then, so that the socket has the next when this is through. */
static void send_next(struct conn *c)
{
	struct traffic *tr = traffic_of(c);
	struct shard *s = c->s;
	if (needs_lease(c) && (s->idle || !log_sure(s->log))) { /* the process may have been frozen since the turn began */
		s->idle = true;
		return;
	}
	if (c->encrypts) {
		conn_tls_fill(c);
		if (c->close_started) /* it broke */
			return;
	} else if (tr->file) {
		if (!conn_file_next(c))
			return;
	} else {
		struct buf spare = tr->sending;
		tr->sending = tr->out;
		tr->out = spare;
		tr->out.len = 0;
	}
	if (tr->sending.len == 0)
		return;
	c->send_busy = true;
	c->out_ms = s->clock.now_ms;
	s->counters.bytes_out_total += tr->sending.len;
	io_of(c)->v->send(io_of(c), c->io, buf_span(&tr->sending));
	if (c->starved && conn_waiting(c) <= conn_soft(c))
		conn_unblock(c);
}

static void conn_flush(struct conn *c)
{
	struct shard *s = c->s;
	if (c->gone || c->close_started)
		return;
	confirm_encode(c);
	FEATURES_CALL(s, flush, c);
	conn_account(c);
	if (conn_queued(c) > s->config.out_buffer_max) {
		s->counters.conns_slow_total++;
		limit_refused(s, REFUSED_conn_out_max, "a connection was closed because its client does not read");
		conn_abort(c, "slow reader: its send buffer exceeds conn_out_max");
		return;
	}
	if (c->send_busy)
		return;
	send_next(c);
	if (!c->send_busy && c->closing && !c->close_started) {
		c->close_started = true;
		io_of(c)->v->close_conn(io_of(c), c->io, false);
	}
}

void conn_flush_confirms(struct shard *s)
{
	for (struct conn *c = s->conns.dirty; c; c = c->dirty_next)
		if (c->traffic->confirms.len > 0)
			conn_flush(c);
}

void conn_flush_dirty(struct shard *s)
{
	struct conn *withheld = NULL; /* until the lease is renewed, or the node steps down */
	while (s->conns.dirty) {
		struct conn *c = s->conns.dirty;
		s->conns.dirty = c->dirty_next;
		conn_flush(c);
		if (s->idle && !c->gone && needs_lease(c)) {
			c->dirty_next = withheld;
			withheld = c;
			continue;
		}
		c->dirty = false;
		free_if_done(c);
	}
	s->conns.dirty = withheld;
}

/* A producer or worker that is in use has buffers until traffic_shrink anyway, so it also keeps a small one for its next frame. */
static void release_sent(struct conn *c)
{
	struct traffic *tr = traffic_of(c);
	if (tr->sending.cap > KEEP_BYTES && !conn_is_crowded(c))
		return;
	if (tr->out.cap == 0 && (tr->cache || tr->reported.cap > 0) && !c->encrypts && !conn_is_crowded(c)) {
		tr->out = tr->sending;
		tr->sending = (struct buf){ NULL, 0, 0 };
	} else {
		buf_free(&tr->sending);
	}
}

static void on_sent(void *owner, void *ctx, int res)
{
	struct shard *s = owner;
	struct conn *c = ctx;
	shard_time(s);
	c->send_busy = false;
	traffic_of(c)->sending.len = 0;
	conn_file_sent(c, res);
	if (res == 0) {
		release_sent(c);
		if (s->config.memory_cap > 0 && c->tls && conn_is_crowded(c))
			conn_tls_shrink(c);
		if (!c->closing && conn_waiting(c) >= EARLY_BYTES)
			send_next(c); /* the socket is not to run dry before the end of the turn */
		if (c->starved && conn_waiting(c) <= conn_soft(c))
			conn_unblock(c);
		if (c->session)
			FEATURES_CALL(s, sent, c);
		else if (conn_relayed_out(c))
			s->config.cluster->relay->moved(c);
		if (conn_queued(c) > 0 || c->traffic->file || c->closing)
			conn_touch(c);
	}
	conn_account(c);
	traffic_rest(c);
}

/* ---- begins ---- */

static void *on_accepted(void *owner, struct io_conn io, const char *peer, enum io_peer kind)
{
	struct shard *s = owner;
	shard_time(s);
	if (!s->live || !door_knock(s, peer, kind == IO_PEER_LOCAL))
		return NULL;

	/* session_hello keeps the spare connections for the administrator. */
	const bool full = s->counters.conns >= (uint64_t)s->config.conns_max + (kind == IO_PEER_LOCAL ? ADMIN_SPARE_CONNS : 0);
	if (full)
		limit_refused(s, REFUSED_conns_max, "a new connection was closed");
	if (full || s->stop.stage != STOP_NOT) {
		s->counters.conns_refused_total++;
		char text[64];
		(void)snprintf(text, sizeof text, "%llu connections", (unsigned long long)s->counters.conns);
		limit_reached(s, SHARD_LIMIT_CONNS, "conns", text);
		return NULL;
	}
	limit_free(s, SHARD_LIMIT_CONNS);
	size_t peer_len = strlen(peer);
	struct conn *c = zalloc(MAX_OF(sizeof *c, offsetof(struct conn, peer) + peer_len + 1));
	c->s = s;
	c->traffic = &traffic_none;
	c->io = io;
	c->local = kind == IO_PEER_LOCAL;
	if (kind == IO_PEER_TLS)
		conn_tls_begin(c);
	c->in_ms = c->out_ms = s->clock.now_ms;
	traffic_of(c)->deadline_ms = s->clock.now_ms + s->config.handshake_ms;
	c->timer.fire = conn_timer;
	memcpy(c->peer, peer, peer_len);
	c->next = s->conns.first;
	if (c->next)
		c->next->prev = c;
	s->conns.first = c;
	s->counters.conns++;
	s->counters.conns_total++;
	timer_set(s, &c->timer, c->traffic->deadline_ms);
	door_enter(s, c);
	return c;
}

/* Has everything arrived that the client wrote? A reset discards what its kernel had yet to send, but bytes wait there only while a window
 * of earlier ones is unacknowledged, which shows as a burst that has just arrived. */
static bool ended_whole(const struct conn *c, int res)
{
	enum { ACKNOWLEDGED_MS = 500 };
	return res == 0 || (res == -ECONNRESET && (!c->bursts || c->s->clock.now_ms >= c->in_ms + ACKNOWLEDGED_MS));
}

static void on_closed(void *owner, void *ctx, int res)
{
	struct shard *s = owner;
	struct conn *c = ctx;
	shard_time(s);
	ENSURE(!c->gone);
	conn_file_lost(c);
	if (c->tls)
		conn_tls_closed(c, res);
	door_left(c);
	bool closed = ended_whole(c, res);
	if (conn_relayed_out(c))
		s->config.cluster->relay->ended(c, closed);
	if (c->paused)
		route_last_words(c);
	else if (c->session && c->session->holder && is_read(c) && closed)
		tasks_holder_heard(c->session->holder, HEARD_WRITTEN);
	unpause(c);
	intake_release(c);
	session_detach(c);
	timer_clear(s, &c->timer);
	traffic_drop_cache(c);
	conn_tls_gone(c);
	if (c->prev)
		c->prev->next = c->next;
	else
		s->conns.first = c->next;
	if (c->next)
		c->next->prev = c->prev;
	ENSURE(s->counters.conns > 0);
	s->counters.conns--;
	c->gone = c->closing = true;
	chain_append(&s->conns.gone, &traffic_of(c)->again.node);
	free_if_done(c);
}

static const struct io_net_events conn_events = {
	.accepted = on_accepted, .received = on_received, .sent = on_sent, .closed = on_closed,
};

void conn_init(struct shard *s)
{
	s->io->net = &conn_events;
	s->io->net_owner = s;
	s->io->net_prefetch = conns_prefetch;

	/* A node of a cluster opens several shards in turn, and these two totals outlast them. */
	struct tls_heap_stats heap;
	tls_heap_get(&heap);
	s->tls.heap_refusals = heap.refused_total;
	s->conns.no_descriptor_seen = s->io->no_descriptor_total;
}

void conns_free(struct shard *s)
{
	conns_disown(s->io);
	timer_clear(s, &s->conns.login_poll);
	intake_close(s);
	while (s->conns.first)
		on_closed(s, s->conns.first, 0);
	conn_flush_dirty(s);
	while (s->conns.gone.first) {
		struct conn *c = CONTAINER_OF(s->conns.gone.first, struct traffic, again.node)->conn;
		c->refs = 0;
		conn_free(c);
	}
}
