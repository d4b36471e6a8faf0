/* clientlib/client/session.c: the handshake, the heartbeat, and which conversation a frame belongs to. In the flow:
 * link.in -> SESSION -> producer, results, worker, admin.
 *
 * 1. Until WELCOME nothing but HELLO is sent, and nothing but WELCOME, ERROR and GOODBYE is accepted.
 * 2. After every WELCOME, resumed or not, entries, awaits and whatever has no answer yet are said again: each of these is
 *    idempotent at the broker, and which of them the cut swallowed cannot be known.
 * 3. Bytes from a broker never abort the client: what does not decode costs the connection, and the reason is told. */
#include <errno.h>
#include <unistd.h>

#include "client.h"
#include "steps/hooks.h"
#include "wire/msg/detached.h"
#include "wire/msg/offer.h"
#include "wire/msg/receipt.h"

enum { TOKEN_MAX_OF_0_4 = 3072 };

void session_send(struct hlk *c, const struct msg *msg, uint32_t correlation)
{
	struct buf bytes = { 0 };
	msg_encode(&bytes, msg, correlation, NULL, 0);
	net_queue(c, buf_span(&bytes));
	buf_free(&bytes);
}

bool broker_is_before_0_4(const struct hlk *c)
{
	const char *version = c->session.broker ? strstr(c->session.broker, " 0.") : NULL;
	return version && strtoul(version + strlen(" 0."), NULL, 10) < 4;
}

void session_say_hello(struct hlk *c)
{
	fork_session(c);
	(void)token_read(c);
	if (c->token_errno == EINTR) { /* a login without the token would be refused for good */
		net_fail(c, HLK_NETWORK, "reading the token file was interrupted");
		return;
	}
	c->link.token_hash = c->token_file_hash;
	struct msg msg = { .kind = FRAME_HELLO };
	msg.hello.versions[0] = 1;
	msg.hello.version_count = 1;
	msg.hello.features = FEATURES | FEATURE_NODES | FEATURE_START_FIRST | FEATURE_MOVES | FEATURE_RECORDS | FEATURE_STEPS | FEATURE_STEPS_2 |
			     FEATURE_KEYS | FEATURE_REASONS | FEATURE_RENEW | FEATURE_FACTS | FEATURE_SCRATCH | FEATURE_REPAIRS |
			     FEATURE_STEPS_3 | FEATURE_STEPS_4 | FEATURE_ISOLATION | FEATURE_RECEIPTS | (c->this_node ? FEATURE_THIS_NODE : 0) |
			     (c->session.drained ? FEATURE_DRAINED : 0) | (c->peer ? FEATURE_DETACHED : 0) | c->deputy_features | FEATURE_OFFERS;
	memcpy(msg.hello.session, c->session.id, sizeof msg.hello.session);
	msg.hello.client = span_str(c->name);
	msg.hello.token = span_str(c->token);
	msg.hello.principal = span_str(c->principal);
	msg.hello.vnet = span_str(c->vnet);
	msg.hello.resume = c->session.known;
	msg.hello.identity = span_str(c->identity);
	msg.hello.peer = span_str(c->peer);
	char host[256] = "";
	if (!c->peer && gethostname(host, sizeof host - 1) == 0) /* a gateway's process is not that of its caller */
		msg.hello.process = (struct process_info){ span_str(host), (uint32_t)getpid() };
	const struct node *to = &c->nodes[c->link.node];
	char url[320] = "";
	if (!c->dial.stays && !to->find && (to->kind == NODE_TCP || to->kind == NODE_TLS))
		(void)snprintf(url, sizeof url, "%.6s%s%s%s:%s", to->url, strchr(to->host, ':') ? "[" : "", to->host,
			       strchr(to->host, ':') ? "]" : "", to->port);
	msg.hello.url = span_str(url);
	msg.hello.release = span_str("libhillock " HILLOCK_VERSION);
	msg.hello.force = c->force && !c->session.known; /* once: it does not fight for the place */
	msg.hello.series = c->dial.series;
	session_send(c, &msg, 0);
}

/* Numbers of tasks and addresses begin anew in each store: whatever names one of the store before ends here, unsent. */
static void moved(struct hlk *c)
{
	static const char why[] = "the client is now connected to a different store, where the ids mean other tasks";
	worker_moved(c);
	producer_moved(c, why);
	results_moved(c, why);
	caller_moved(c, why);
}

/* Results and answers end in handlers, which the keeper cannot call. Until the owner is back, only the tasks learn of the move. */
static bool move_must_wait(struct hlk *c)
{
	if (shared_is_owner(&c->loop->shared) || c->results.awaits.count + c->results.expected.count + c->caller.pending.count == 0)
		return false;
	worker_moved(c);
	net_fail(c, HLK_UNAVAILABLE, "the broker now has a different store; the client connects when the running handler returns");
	return true;
}

static void text_update(struct hlk *c, char **text, struct span value)
{
	struct session *s = &c->session;
	if (*text && span_eq(span_str(*text), value))
		return;
	if (*text && c->loop->shared.on) {
		s->retired = array_room(s->retired, &s->retired_cap, s->retired_count, sizeof *s->retired);
		s->retired[s->retired_count++] = *text;
	} else {
		free(*text);
	}
	*text = strndup(value.len ? (const char *)value.data : "", value.len);
}

void session_set_lifetime(struct hlk *c, int64_t from_ms, uint64_t lifetime_ms)
{
	c->session.credentials_end_ms = lifetime_ms ? from_ms + (int64_t)MIN_OF(lifetime_ms, (uint64_t)1 << 50) : 0;
}

/* A broker up to 0.4.0 ignores the choice, and nothing may be sent with the rights of another principal. */
static bool refuse_other_principal(struct hlk *c, const struct msg_welcome *m)
{
	if (!c->principal || c->mock || span_eq(span_str(c->principal), m->principal))
		return false;

	if (!c->link.trial)
		c->session.refused_code = HLK_PERMISSION;
	if (m->principal.len == 0)
		net_fail(c, HLK_PERMISSION, "cannot act as %s: %s", c->principal,
			 m->open ? "authentication is off at this broker" : "the broker takes this client for no principal");
	else
		net_fail(c, HLK_PERMISSION, "cannot act as %s: the broker takes this client for %.*s%s", c->principal,
			 (int)MIN_OF(m->principal.len, (size_t)PRINCIPAL_BYTES), (const char *)m->principal.data,
			 m->features & FEATURE_RENEW ? "" : "; to choose a principal, upgrade the broker to a version after 0.4.0");
	return true;
}

static void welcome(struct hlk *c, const struct msg_welcome *m)
{
	struct session *s = &c->session;
	if (c->peer && !(m->features & FEATURE_PEER)) {
		s->refused_code = HLK_UNSUPPORTED;
		net_fail(c, HLK_UNSUPPORTED, "this broker is too old for a gateway: it would give callers the rights of the gateway itself");
		return;
	}
	if (c->link.node < c->nodes_given) {
		c->nodes_store = m->store;
	} else if (c->nodes_store != 0 && m->store != c->nodes_store) {
		net_fail(c, HLK_NETWORK, "the cluster advertises this address, but a different broker answers there");
		return;
	}
	if (refuse_other_principal(c, m))
		return;
	if (s->store != 0 && m->store != s->store) {
		if (move_must_wait(c))
			return;
		moved(c);
	}
	dial_welcomed(c);
	nodes_learn(c, m->nodes, true);
	s->features = m->features;
	s->known = true;
	s->move = MOVE_NONE;
	free(s->node);
	s->node = strndup(m->node.len ? (const char *)m->node.data : "", m->node.len);
	text_update(c, &s->broker, m->broker);
	text_update(c, &s->principal, m->principal);
	text_update(c, &s->person, m->person);
	text_update(c, &s->principals, m->principals);
	session_set_lifetime(c, c->now_ms, m->lifetime_ms);
	s->open = m->open;
	ENSURE(s->node != NULL && s->broker != NULL && s->principal != NULL && s->person != NULL && s->principals != NULL);
	bool keeps = m->features & FEATURE_KEEPS && m->store == s->store;
	s->address = m->address;
	s->store = m->store;
	s->copy = m->copy;
	s->refused_code = s->last_code = 0;
	s->last_text[0] = 0;
	s->heartbeat_ms = m->heartbeat_ms ? m->heartbeat_ms : 10000;
	s->payload_max = m->payload_max ? MIN_OF(m->payload_max, (uint32_t)LIMIT_PAYLOAD_BYTES) : LIMIT_PAYLOAD_BYTES;
	s->frame_payload_max = m->frame_payload_max ? MIN_OF(m->frame_payload_max, (uint32_t)LIMIT_FRAME_PAYLOAD)
						    : LIMIT_FRAME_PAYLOAD;
	s->blob_above = m->blob_above;
	s->blob_crc32 = m->blob_crc32;
	s->task_blob_above = m->task_blob_above ? m->task_blob_above : m->blob_above;
	s->blob_chunk = m->blob_chunk;
	s->blob_max = m->blob_max;
	c->producer.window_now = m->window_max ? MIN_OF(m->window_max, c->producer.window) : c->producer.window;
	s->lacks_flow = !(m->features & FEATURE_FLOW);
	if (s->lacks_flow || !(m->features & FEATURE_KEYS) || !(m->features & FEATURE_STEPS_2))
		producer_refuse_unsupported(c);
	c->link.state = LINK_READY;
	c->link.probe = (struct probe){ .was_sending = c->link.probe.was_sending };
	transit_connection_changed(c);
	c->link.trial = c->link.took_nothing = false;
	c->link.welcomed = true;
	bool resumed = m->resumed;
	blob_up(c, resumed);
	producer_up(c);
	worker_up(c, resumed, keeps);
	(void)producer_more(c);
	results_up(c);
	subscribe_up(c);
	publish_up(c);
	renew_up(c);
	session_renewal_welcome(c);
	notify_state(c, true, resumed ? "resumed" : "new session");
}

static bool ends_all_attempts(uint16_t code)
{
	return code == ERR_PERMISSION || code == ERR_VERSION || code == ERR_BLOCKED;
}

/* The address is penalized, and the broker has checked our credentials all the same: waiting will not make them valid. */
static bool is_penalty_for_us(const struct msg_error *m)
{
	return m->code == ERR_RESOURCE_EXHAUSTED && m->kind == FRAME_HELLO && m->item == 1;
}

/* Only the token can make a HELLO that large. */
static bool is_token_too_big(const struct hlk *c, const struct msg_error *m)
{
	return m->code == ERR_TOO_BIG && c->link.state != LINK_READY && c->token && strlen(c->token) > TOKEN_MAX_OF_0_4;
}

struct refusal_of { uint32_t correlation; int code; struct kept_cause cause; };

/* The refusals that end in a handler or in the callback of a question. */
static void question_refused(struct hlk *c, const void *args, struct span text)
{
	const struct refusal_of r = *(const struct refusal_of *)args;
	const struct cause cause = cause_kept(&r.cause);
	(void)(admin_refused(c, r.correlation, r.code, cause, text) || results_refused(c, r.correlation, r.code, cause, text) ||
	       directory_refused(c, r.correlation, r.code, cause, text) || caller_refused(c, r.correlation, r.code, cause, text));
}

/* See waits.h. True: the refusal was for a handler that waits, and for nothing else. */
static bool refused_early(struct hlk *c, const struct refusal_of *r, struct span text)
{
	const struct cause cause = cause_kept(&r->cause);
	if (c->admin.in_handler && r->correlation == c->admin.correlation)
		return admin_refused(c, r->correlation, r->code, cause, text);

	c->handlers.early = true;
	(void)(results_refused(c, r->correlation, r->code, cause, text) || caller_refused(c, r->correlation, r->code, cause, text));
	c->handlers.early = false;
	return false;
}

static void refused(struct hlk *c, uint32_t correlation, const struct msg_error *m)
{
	struct span text = m->text.len ? m->text : span_str(err_text(m->code));
	const struct cause cause = cause_of_refusal(m->code, m->cause, text);
	if (is_token_too_big(c, m)) {
		net_fail_because(c, cause_of(REASON_TOKEN_TOO_LONG, NULL));
		if (!c->link.trial)
			c->session.refused_code = HLK_TOO_BIG;
		net_fail(c, HLK_TOO_BIG, "the token has %zu bytes, which is too many for a broker of version 0.4.0 or earlier; upgrade the broker",
			 strlen(c->token));
		return;
	}
	if (m->fatal || c->link.state != LINK_READY) {
		char why[300] = "";
		uint16_t code = is_penalty_for_us(m) ? ERR_PERMISSION : m->code;
		bool trial = c->link.trial; /* it may come from another broker: the node that has named this one is asked again */
		if (!trial)
			nodes_refused(c, m);
		if (ends_all_attempts(code) && !trial)
			c->session.refused_code = code;

		/* After a wrong choice the broker has accepted the token, so an explanation of it would mislead. */
		if (c->link.state != LINK_READY && code == ERR_PERMISSION && !cause_is(cause, REASON_WRONG_PRINCIPAL))
			credentials_explain(c, why, sizeof why);
		bool named = !ends_all_attempts(code); /* the caller may get the code of a later attempt */
		net_fail_because(c, code == m->code ? cause : no_cause());
		net_fail(c, code ? code : HLK_NETWORK, "%s%s%.*s%s%s", named ? err_name(code) : "", named ? ": " : "",
			 (int)MIN_OF(text.len, 300u), (const char *)text.data, why[0] ? ": " : "", why);
		if (m->retry_after_ms > 0)
			c->link.goodbye_ms = 1 + MIN_OF(m->retry_after_ms, 60000u);
		return;
	}
	int code = m->code ? m->code : HLK_INVALID_INPUT;
	if (m->kind == FRAME_SERVE || (correlation != 0 && correlation == c->worker.serve_correlation)) {
		entries_refused(c, correlation, m->item, code, cause, text);
		return;
	}
	if (correlation == 0 || producer_refused(c, correlation, code, cause, text) || report_refused(c, correlation, code) ||
	    publish_refused(c, correlation, code, cause, text) || subscribe_refused(c, correlation, code, cause, text) ||
	    blob_refused(c, correlation, code, cause, text) || binding_refused(c, correlation, code, cause, text) ||
	    session_renewal_reply(c, correlation, &(struct msg_reply){ .code = (uint16_t)code, .text = text, .cause = cause }) ||
	    steps_reply(c, correlation, &(struct msg_reply){ .code = (uint16_t)code, .text = text, .cause = cause }))
		return;
	struct refusal_of r = { .correlation = correlation, .code = code };
	cause_keep(&r.cause, cause);
	if (c->handlers.waits > 0 && refused_early(c, &r, text))
		return;
	if (callback_postponed(c))
		notice_add(&c->handlers.later, question_refused, &r, sizeof r, text);
	else
		question_refused(c, &r, text);
}

static void goodbye(struct hlk *c, const struct msg_goodbye *m)
{
	net_fail(c, m->code ? m->code : HLK_UNAVAILABLE, "the broker closed the session: %.*s", (int)MIN_OF(m->text.len, 300u),
		 m->text.len ? (const char *)m->text.data : "");
	nodes_learn(c, m->nodes, false);
	c->link.took_nothing = m->refused;
	c->link.kept = m->stay && c->link.state == LINK_READY;
	if (m->code == ERR_DISPLACED)
		c->session.refused_code = m->code;
	c->link.goodbye_ms = 1 + MIN_OF(m->retry_after_ms, 60000u);
}

void session_echo(struct hlk *c, enum frame_kind kind, uint64_t echo)
{
	struct msg msg __attribute__((uninitialized));
	msg.kind = kind;
	msg.ping = (struct msg_ping){ .echo = echo };
	session_send(c, &msg, 0);
}

static void pinged(struct hlk *c, uint32_t correlation, uint64_t echo)
{
	session_echo(c, FRAME_PONG, echo);
	if (correlation == RECEIPT_CORRELATION)
		transit_moved(c);
}

static void ready_frame(struct hlk *c, const struct frame *frame, const struct msg *m)
{
	switch (m->kind) {
	case FRAME_PING: pinged(c, frame->correlation, m->ping.echo); return;
	case FRAME_PONG:
		probe_pong(c, m->ping.echo);
		transit_pong(c, frame->correlation);
		return;
	case FRAME_MOVE:
		c->session.move = m->move.stage;
		session_send(c, m, 0);
		return;
	case FRAME_WELCOME: nodes_learn(c, m->welcome.nodes, true); return; /* the members have changed */
	case FRAME_CONFIRMS: producer_confirms(c, &m->confirms); return;
	case FRAME_RESULTS: results_frame(c, &m->results, frame->payload); return;
	case FRAME_UPDATES: results_updates(c, &m->updates, frame->payload); return;
	case FRAME_REPORTED: report_reported(c, &m->reported); return;
	case FRAME_SIGNALS: worker_signals(c, &m->signals); return;
	case FRAME_CHANGES: directory_changes(c, &m->changes); return;
	case FRAME_ANSWER: caller_answers(c, &m->answer, frame->payload); return;
	case FRAME_CALL_CANCEL: holder_cancelled(c, &m->call_cancel); return;
	case FRAME_CALL_CREDIT: holder_credit(c, &m->call_credit); return;
	case FRAME_REPLY:
		if (!entries_taken(c, frame->correlation, &m->reply) && !renew_reply(c, frame->correlation, &m->reply) &&
		    !session_renewal_reply(c, frame->correlation, &m->reply) && !steps_reply(c, frame->correlation, &m->reply))
			admin_take_reply(c, frame->correlation, &m->reply);
		return;
	case FRAME_HELLO:
	case FRAME_ERROR:
	case FRAME_GOODBYE:
	case FRAME_SUBMIT:
	case FRAME_AWAIT:
	case FRAME_FORGET:
	case FRAME_SERVE:
	case FRAME_CREDIT:
	case FRAME_DELIVER:
	case FRAME_REPORT:
	case FRAME_REQUEST:
	case FRAME_SUBSCRIBE:
	case FRAME_UNSUBSCRIBE:
	case FRAME_PUBLISH:
	case FRAME_EVENT_CREDIT:
	case FRAME_WATCH:
	case FRAME_UNWATCH:
	case FRAME_CALL:
	case FRAME_BIND:
	case FRAME_UNBIND:
	case FRAME_BLOB_PUT:
	case FRAME_BLOB_CHUNK:
	case FRAME_BLOB_END:
	case FRAME_BLOB_GET:
	case FRAME_BLOB_MORE: break;
	case FRAME_BLOB_STATE: blob_state(c, &m->blob_state); return;
	case FRAME_BLOB_DATA: blob_data(c, &m->blob_data, frame->payload); return;
	case FRAME_SUBSCRIBED: subscribe_subscribed(c, &m->subscribed); return;
	case FRAME_PUBLISHED: publish_published(c, &m->published); return;
	case FRAME_EVENTS: subscribe_events(c, frame->correlation, &m->events, frame->payload); return;
	case FRAME_INTEREST: publish_interest(c, &m->interest); return;
	case FRAME_INVOKE: return; /* session_frame has taken it */
	case FRAME_BINDING: binding_changed(c, &m->binding); return;
	}
	net_fail(c, HLK_MALFORMED, "the broker sent a %s frame, which only clients may send", frame_kind_name(frame->kind));
}

/* How long the broker asks those to wait whom it refuses. */
static void note_retry(struct hlk *c, const struct msg *m)
{
	uint32_t ms = m->kind == FRAME_ERROR ? m->error.retry_after_ms
		    : m->kind == FRAME_CONFIRMS ? m->confirms.retry_after_ms
		    : m->kind == FRAME_PUBLISHED ? m->published.retry_after_ms
		    : m->kind == FRAME_REPORTED ? m->reported.retry_after_ms
		    : m->kind == FRAME_REPLY ? m->reply.retry_after_ms : 0;
	if (ms > 0)
		c->retry_after_ms = ms;
}

void session_frame(struct hlk *c, const struct frame *frame)
{
	char text[128] __attribute__((uninitialized));
	bool ready = c->link.state == LINK_READY;
	if (frame->kind == FRAME_DELIVER && ready) {
		worker_deliver(c, frame);
		return;
	}
	if (frame->kind == FRAME_INVOKE && ready) {
		holder_invoke(c, frame);
		return;
	}
	struct msg *m = spare_msg_take(&c->loop->spares);
	enum err e = msg_decode(frame, m, text);
	if (e == ERR_UNKNOWN_KIND && ready) {
		spare_msg_return(&c->loop->spares, m);
		return; /* a newer broker may say more than we asked for */
	}
	if (e == ERR_OK)
		note_retry(c, m);
	if (e != ERR_OK)
		net_fail(c, (int)e, "the broker sent a bad %s: %s", frame_kind_name(frame->kind), text);
	else if (m->kind == FRAME_ERROR)
		refused(c, frame->correlation, &m->error);
	else if (m->kind == FRAME_GOODBYE)
		goodbye(c, &m->goodbye);
	else if (!ready && m->kind == FRAME_WELCOME && m->welcome.version == 1)
		welcome(c, &m->welcome);
	else if (!ready)
		net_fail(c, ERR_NOT_READY, "the broker sent %s instead of WELCOME", frame_kind_name(frame->kind));
	else
		ready_frame(c, frame, m);
	spare_msg_return(&c->loop->spares, m);
}

void session_handled(struct hlk *c, const struct frame *frame)
{
	struct msg *m = spare_msg_take(&c->loop->spares);
	char text[128] __attribute__((uninitialized));
	enum err e = msg_decode(frame, m, text);
	if (e == ERR_OK)
		ready_frame(c, frame, m);
	else
		net_fail(c, (int)e, "the broker sent a bad %s: %s", frame_kind_name(frame->kind), text);
	spare_msg_return(&c->loop->spares, m);
}

void session_down(struct hlk *c)
{
	transit_connection_changed(c);
	producer_down(c);
	blob_down(c);
	publish_down(c);
	admin_down(c);
	steps_down(c);
	directory_down(c);
	binding_down(c);
	holder_down(c);
	starts_down(c);
	offers_down(c);
	caller_down(c);
	c->worker.serve_correlation = 0;
}

/* Clients beside each other are a little early, so that many send in one turn. */
static int64_t ping_due(const struct hlk *c)
{
	int64_t beat = c->session.heartbeat_ms, due = c->link.last_sent_ms + beat;
	return c->loop->clients > 1 ? due - due % (beat / 64 + 1) : due;
}

void session_heartbeat(struct hlk *c)
{
	int64_t beat = c->session.heartbeat_ms;
	if (c->renewal.look_ms)
		session_renewal_timers(c);
	if (c->renew.due_ms)
		renew_due(c);
	if (c->looked_ms - c->link.last_heard_ms >= 3 * beat) {
		net_fail(c, HLK_NETWORK, "no heartbeat from the broker for %lld ms", (long long)(3 * beat));
		return;
	}
	if (c->link.probe.expecting)
		probe_timers(c);
	if (c->now_ms >= ping_due(c) && c->link.out.len == c->link.out_sent)
		session_echo(c, FRAME_PING, (uint64_t)c->now_ms);
}

int64_t session_next_due(const struct hlk *c)
{
	int64_t beat = c->session.heartbeat_ms;
	int64_t next = c->link.last_heard_ms + 3 * beat;
	if (c->renewal.look_ms)
		next = MIN_OF(next, c->renewal.look_ms);
	if (c->link.probe.expecting)
		next = MIN_OF(next, probe_due_ms(c));
	if (c->link.out.len > c->link.out_sent)
		return next; /* the socket takes nothing: no use in adding a PING */
	next = MIN_OF(ping_due(c), next);
	return c->renew.due_ms ? MIN_OF(next, c->renew.due_ms) : next;
}
