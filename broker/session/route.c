/* broker/session/route.c: one table from the kind of a frame to its handler; handlers turn frames into proposals.
 *
 * In the flow: session -> ROUTE -> propose -> log append.
 *
 * 1. Before WELCOME only HELLO is heard, after it HELLO is refused.
 * 2. A handler that needs room in the log says ERR_AGAIN before it has changed anything; the frame is kept and comes again.
 * 3. Refusals name the field; items that are refused alone are answered alone, the rest of the frame goes on. */
#include "door/series.h"
#include "door/spare.h"
#include "feature.h"
#include "permit.h"
#include "sysevent.h"
#include "broker/ownership/cells.h"
#include "wire/msg/known_heads.h"
#include "wire/msg/node.h"
#include "wire/msg/receipt.h"

enum err request_refuse(const struct request *r, enum err code, const char *text)
{
	(void)snprintf(r->text, 128, "%.127s", text);
	return code;
}

enum err request_refuse_at(const struct request *r, enum err code, enum refusal limit, const char *text)
{
	cause_keep(r->cause, cause_of_limit(limit));
	return request_refuse(r, code, text);
}

bool log_has_room(struct shard *s, size_t need)
{
	if (log_append_room(s->log) >= need || need > s->config.batch_bytes || !log_busy(s->log))
		return true;
	hold_urgent(s);
	return false;
}

static enum err on_hello(const struct request *r)
{
	enum err e = session_hello(r->c, &r->msg->hello, r->frame->correlation, r->cause, r->text);
	if (e == ERR_VERSION)
		return request_refuse(r, e, "unsupported protocol version: this broker speaks version 1");
	if (e == ERR_DUPLICATE_SESSION && !r->text[0])
		return request_refuse(r, e, "another connection is using this session");
	return e == ERR_OK || r->text[0] ? e : request_refuse(r, e, err_text(e));
}

static enum err on_ping(const struct request *r)
{
	struct msg *m = &r->c->s->answer;
	r->c->pinged_ms = (uint32_t)r->c->s->clock.now_ms;
	if (r->c->refs > 0) /* it asks for the acknowledgements of its reports */
		hold_end_deferral(r->c->s);

	m->kind = FRAME_PONG;
	m->ping.echo = r->msg->ping.echo;
	msg_encode(conn_out(r->c), m, r->frame->correlation, NULL, 0);
	conn_touch(r->c);
	return ERR_OK;
}

static enum err on_pong(const struct request *r)
{
	const struct shard *s = r->c->s;
	uint64_t sent_ms = r->msg->ping.echo;
	if (sent_ms == RECEIPT_ECHO) {
		errands_of(r->c->session)->slow_download_ms = s->clock.now_ms;
		FEATURES_CALL(s, moved, r->c->session, LINK_DOWN);
	} else if (sent_ms > r->c->session->errands->link.echo_ms && r->c->session->errands->link.marker_ms != 0) {
		errands_of(r->c->session)->link.echo_ms = sent_ms;
	}

	if (r->c->session->holder && sent_ms <= s->clock.now_ms)
		tasks_holder_answered(r->c->session->holder, s->clock.wall_ms - (s->clock.now_ms - sent_ms));
	return ERR_OK;
}

static void leave(struct session *session, const struct msg_goodbye *m, enum holder_heard heard)
{
	if (session->holder && m->has_held)
		tasks_holder_begun(session->shard->tasks, session->holder, m->held, m->held_count);
	if (session->holder)
		tasks_holder_heard(session->holder, heard);
	session->goodbye = true;
	session_lost(session, "it closed its session");
	session_end(session->shard, session);
}

static enum err on_goodbye(const struct request *r)
{
	confirm_encode(r->c);
	leave(r->c->session, &r->msg->goodbye, HEARD_ALL);
	conn_close(r->c);
	return ERR_OK;
}

void route_last_words(struct conn *c)
{
	struct span held = buf_span(&c->traffic->in);
	struct frame frame;
	size_t used, need;
	char text[128];
	while (c->session && held.len > 0 && frame_decode(held, LIMIT_FRAME_BYTES, &frame, &used, &need, text) == ERR_OK) {
		if (frame.kind == FRAME_GOODBYE && msg_decode(&frame, &c->s->msg, text) == ERR_OK)
			leave(c->session, &c->s->msg.goodbye, HEARD_SOME); /* the frames before it are dropped */
		held = span_sub(held, used, held.len - used);
	}
}

/* ---- the table ---- */

static const struct frame_row own[] = {
	{ FRAME_HELLO, on_hello }, { FRAME_PING, on_ping }, { FRAME_PONG, on_pong }, { FRAME_GOODBYE, on_goodbye }, { 0, NULL },
};

static void rows_add(struct shard *s, const struct frame_row *row)
{
	for (; row && row->kind != 0; row++) {
		ENSURE(row->kind < FRAME_KINDS && !s->handlers[row->kind]);
		s->handlers[row->kind] = row->handle;
	}
}

void route_open(struct shard *s)
{
	rows_add(s, own);
	for (uint32_t i = 0; s->features[i]; i++) {
		uintptr_t members[sizeof(struct feature) / sizeof(void *)];
		_Static_assert(COUNT_OF(members) <= COUNT_OF(s->features_with), "one entry for each member");
		ENSURE(i < 32);
		memcpy(members, s->features[i], sizeof members);
		for (size_t k = 0; k < COUNT_OF(members); k++)
			s->features_with[k] |= (uint32_t)(members[k] != 0) << i;
		rows_add(s, s->features[i]->frames);
	}
}

bool route_knows(const struct shard *s, uint16_t kind)
{
	return kind < FRAME_KINDS && s->handlers[kind] != NULL;
}

/* The answers to these frames depend on which tasks the session may see. */
static bool waits_for_types(struct conn *c, uint16_t kind)
{
	if ((kind != FRAME_REQUEST && kind != FRAME_AWAIT && kind != FRAME_BLOB_GET) || !permit_waits(c->session))
		return false;
	traffic_of(c)->retries = 0; /* its handler has not had a try yet */
	return true;
}

/* System events are about the whole broker. A visitor has no other subscription, so the frames that follow one need no check. */
static bool is_for_system_events(const struct msg *m, uint16_t kind)
{
	const struct span prefix = span_str(SYS_EVENT_PREFIX);
	if (kind != FRAME_SUBSCRIBE)
		return kind == FRAME_UNSUBSCRIBE || kind == FRAME_EVENT_CREDIT;
	return m->subscribe.pattern.len >= prefix.len && span_eq(span_sub(m->subscribe.pattern, 0, prefix.len), prefix);
}

/* A visitor's requests are checked by their verb. If its namespace is moving or has moved, it is disconnected so that it follows, and
 * sends its tasks again. All other new work is refused. */
__attribute__((noinline)) static bool turns_visitor_away(struct conn *c, const struct frame *frame)
{
	const struct cells *cells = c->s->state.cells;
	const struct span vnet = span_str(c->session->vnet);
	const uint16_t kind = (uint16_t)frame->kind;
	char why[CELL_TEXT];
	if (kind == FRAME_REQUEST || kind == FRAME_PING || kind == FRAME_PONG || kind == FRAME_GOODBYE || kind == FRAME_MOVE ||
	    is_for_system_events(&c->s->msg, kind) || !cells_refuse(cells, vnet, why))
		return false;
	const bool follows = cells_find(cells, vnet) != NULL;
	const bool refused = kind == FRAME_PUBLISH || kind == FRAME_CALL || (kind == FRAME_SUBMIT && !follows);
	if (refused)
		conn_error(c, ERR_UNAVAILABLE, why, kind, frame->correlation, false);
	if (follows || !refused)
		permit_evict(c->session, why);
	return true;
}

static enum err handle(const struct request *r)
{
	struct shard *s = r->c->s;
	const enum err e = s->handlers[r->frame->kind](r);
	if (e == ERR_OK)
		hold_admitted(s, r->frame);
	return e;
}

enum err route_frame(struct conn *c, const struct frame *frame, struct kept_cause *cause, char text[256])
{
	struct shard *s = c->s;
	const struct request r = { .c = c, .frame = frame, .msg = &s->msg, .text = text, .cause = cause };
	if (!c->session && frame->kind == NODE_HELLO && s->config.cluster)
		return s->config.cluster->admit(&r);
	if (!c->session && frame->kind != FRAME_HELLO)
		return request_refuse(&r, ERR_NOT_READY, "the first frame of a connection must be HELLO");
	if (c->session && frame->kind == FRAME_HELLO)
		return request_refuse(&r, ERR_NOT_READY, "HELLO was sent twice on this connection");
	if (!route_knows(s, (uint16_t)frame->kind)) {
		(void)snprintf(text, 128, "frame.kind: a client must not send %u (%s)", (unsigned)frame->kind,
			       frame_kind_name(frame->kind));
		return ERR_UNKNOWN_KIND;
	}
	if (c->session && c->session->series != 0 && frame->kind != FRAME_PING) /* every attempt sends PINGs */
		series_end(c->session);
	if (!hold_admits(c, frame))
		return ERR_AGAIN;

	/* Decoding checks the whole payload, and a cluster may have a frame wait for many turns. */
	bool admit_first = s->config.cluster && frame->kind != FRAME_HELLO && frame->kind != FRAME_REQUEST && c->traffic->retries > 0;
	enum err e = admit_first ? s->config.cluster->admit(&r) : ERR_OK;
	if (e == ERR_OK)
		e = msg_decode_known(frame, &s->known_heads, &s->msg, text);
	const bool is_undecoded = e != ERR_OK;
	if (e == ERR_OK && s->config.cluster && !admit_first)
		e = s->config.cluster->admit(&r);
	if (e == ERR_OK && c->session && c->session->visitor && turns_visitor_away(c, frame))
		return ERR_OK;
	if (e == ERR_OK && c->session && c->session->leases_only && spare_refuses((uint16_t)frame->kind))
		return request_refuse(&r, ERR_PERMISSION, "this session may only report on detached leases and transfer blobs");
	if (e == ERR_OK && c->session && waits_for_types(c, (uint16_t)frame->kind))
		return ERR_AGAIN;
	if (e == ERR_OK)
		return c->closing || conn_relayed_out(c) ? ERR_OK : handle(&r);
	if (frame->kind != FRAME_REQUEST || e == ERR_MALFORMED || e == ERR_AGAIN)
		return e;

	/* Each REQUEST gets a REPLY. The decoder has the code UNSUPPORTED only for its verb. */
	const bool has_unknown_verb = is_undecoded && e == ERR_UNSUPPORTED;
	admin_refuse(c, frame->correlation, e, has_unknown_verb ? cause_of(REASON_UNKNOWN_VERB, NULL) : no_cause(), text);
	return ERR_OK;
}
