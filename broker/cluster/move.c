/* broker/cluster/move.c: prepares clients for a planned end of their connection, so that it fails no call, request or event.
 *
 *   MOVE(Calls) -> echo, and the running calls end -> MOVE(Everything) -> echo, and the requests are answered -> GOODBYE
 *
 * 1. At a change of leader all sessions take each step together, because they call each other and their subscriptions end.
 * 2. The client of a stopping follower moves alone. Its session stays, and calls for it wait until it is back.
 * 3. Every wait is bounded. A client without FEATURE_MOVES gets no MOVE, so only the calls that it had at the start are waited for. */
#include "broker/calls/call.h"
#include "broker/events/event.h"
#include "node_impl.h"

enum { LOOK_MS = 5, ECHO_MS = 1000, RETURN_MS = 2000 };

static struct session *session_of(const struct conn *c)
{
	return c->session && !(c->session->features & FEATURE_THIS_NODE) ? c->session : NULL;
}

/* The session's calls are waited for until `until_ms`. */
static void tell(struct session *session, enum move_stage stage, uint64_t until_ms)
{
	struct shard *s = session->shard;
	struct session_move *m = &errands_of(session)->move;
	bool answers = session->features & FEATURE_MOVES;
	if (m->told >= stage)
		return;
	if (m->told == MOVE_NONE)
		m->call_last = answers ? UINT64_MAX : session->errands->call_last;
	m->told = (uint8_t)stage;
	m->told_ms = s->clock.now_ms;
	m->until_ms = until_ms;
	m->echoed_ns = s->clock.now_ns;
	if (!answers)
		return;
	s->answer.kind = FRAME_MOVE;
	s->answer.move.stage = m->told;
	msg_encode(conn_out(session->conn), &s->answer, 0, NULL, 0);
	conn_touch(session->conn);
	s->more = true;
}

static bool has_events_waiting(const struct session *session)
{
	const struct event_peer *peer = session->errands->events;
	bool waiting = peer && peer->first;
	for (const struct subscription *x = peer && !session->moving ? peer->subscriptions : NULL; x && !waiting; x = x->next)
		waiting = x->queued > 0;
	return waiting;
}

/* May the session take its next step? One that has not answered the first MOVE is not waited for again. */
static bool is_ready(const struct session *session)
{
	const struct shard *s = session->shard;
	const struct session_move *m = &session->errands->move;
	bool early = s->clock.now_ms < m->told_ms + ECHO_MS;
	if (early && session->features & FEATURE_MOVES && m->echoed + 1 == m->told)
		return false;
	if (s->clock.now_ms < m->until_ms && (calls_running(session, m->call_last) || (session->moving && calls_held(session) > 0)))
		return false;
	bool unanswered = s->pendings.count > 0 && s->pendings.at[s->pendings.head].proposed_ns <= m->echoed_ns;
	return !early || m->told < MOVE_EVERYTHING || (!unanswered && !has_events_waiting(session));
}

static void say_goodbye(struct conn *c, const char *text, bool stay)
{
	struct shard *s = c->s;
	confirm_encode(c);
	FEATURES_CALL(s, flush, c);
	s->answer.kind = FRAME_GOODBYE;
	s->answer.goodbye = (struct msg_goodbye){ .code = ERR_UNAVAILABLE, .text = span_str(text), .stay = stay };
	msg_encode(conn_out(c), &s->answer, 0, NULL, 0);
	conn_close_slowly(c);
	s->more = true;
}

/* ---- the client of a stopping follower ---- */

void move_alone(struct conn *c)
{
	struct shard *s = c->s;
	struct node *n = node_of(s);
	if (!session_of(c) || s->stop.stage != STOP_NOT) {
		conn_close(c);
		return;
	}
	c->session->moving = true;
	tell(c->session, MOVE_CALLS, s->clock.now_ms + s->config.stop_ms - s->config.stop_ms / 4); /* the follower waits for stop_ms */
	n->moves.look_ms = n->moves.look_ms ? n->moves.look_ms : s->clock.now_ms + LOOK_MS;
}

static void step_alone(struct session *session)
{
	struct session_move *m = &errands_of(session)->move;
	if (m->told == MOVE_CALLS) {
		tell(session, MOVE_EVERYTHING, m->until_ms);
		return;
	}
	m->until_ms = session->shard->clock.now_ms + RETURN_MS;
	say_goodbye(session->conn, "the node that relays this connection is stopping", false);
}

/* ---- a change of leader ---- */

static void tell_all(struct node *n, enum move_stage stage)
{
	for (struct conn *c = n->shard->conns.first; c; c = c->next)
		if (session_of(c))
			tell(c->session, stage, n->transfer.until_ms);
	n->transfer.stage = stage == MOVE_CALLS ? TRANSFER_CALLS : TRANSFER_QUIET;
	n->moves.look_ms = n->now_ms + 1;
}

void moves_run(struct node *n)
{
	if (n->transfer.stage == TRANSFER_WANTED) {
		n->transfer.until_ms = n->now_ms + n->shard->config.stop_ms;
		tell_all(n, MOVE_CALLS);
	}
	if (n->moves.look_ms == 0 || n->now_ms < n->moves.look_ms)
		return;
	bool together = n->transfer.stage == TRANSFER_CALLS || n->transfer.stage == TRANSFER_QUIET, waits = false;
	for (struct conn *c = n->shard->conns.first; c; c = c->next) {
		if (!session_of(c) || !(together || c->session->moving))
			continue;
		bool ready = is_ready(c->session);
		waits = waits || !ready || !together;
		if (ready && c->session->moving && !together)
			step_alone(c->session);
		for (struct dir_entry *e = !ready && c->session->moving ? c->session->entries : NULL; e; e = e->session_next)
			directory_room(e); /* it takes calls for as long as it waits for its own */
	}
	n->moves.look_ms = waits ? n->now_ms + LOOK_MS : 0;
	if (together && (n->shard->idle || n->now_ms >= n->transfer.until_ms + ECHO_MS || (!waits && n->transfer.stage == TRANSFER_QUIET)))
		n->transfer.stage = TRANSFER_MOVED;
	else if (together && !waits)
		tell_all(n, MOVE_EVERYTHING);
}

void moves_end(struct node *n)
{
	for (struct conn *c = n->shard->conns.first; c; c = c->next) {
		const struct session *session = session_of(c);
		if (session && session->errands->events)
			n->state.subscriptions += session->errands->events->subscription_count;
		if (session && !session->moving && session->errands->move.echoed == MOVE_EVERYTHING && relay_stay(&n->relay, c))
			say_goodbye(c, "another node is taking over as leader", true);
	}
	n->moves.look_ms = 0;
	moves_expect(n, n->state.subscriptions);
}

void moves_expect(struct node *n, uint32_t subscriptions)
{
	if (subscriptions == 0)
		return;
	n->moves.subscriptions = subscriptions;
	n->moves.subscriptions_until_ms = n->now_ms + n->config.election_ms + RETURN_MS;
}

void moves_await(struct node *n)
{
	n->shard->subscriptions_due = n->now_ms < n->moves.subscriptions_until_ms ? n->moves.subscriptions : 0;
	n->shard->subscriptions_due_ms = n->now_ms + RETURN_MS;
	n->moves.subscriptions_until_ms = 0;
}

/* ---- the feature ---- */

static enum err on_move(const struct request *r)
{
	struct session *session = r->c->session;
	if (r->msg->move.stage <= session->errands->move.told && r->msg->move.stage > session->errands->move.echoed) {
		errands_of(session)->move.echoed = r->msg->move.stage;
		errands_of(session)->move.echoed_ns = session->shard->clock.now_ns;
		if (r->msg->move.stage == MOVE_EVERYTHING)
			calls_return_waiting(session);
	}
	return ERR_OK;
}

static void move_attached(struct session *session)
{
	const struct node *n = session->shard->config.cluster ? node_of(session->shard) : NULL;
	session->moving = false;
	if (session->errands->move.told != MOVE_NONE)
		memset(&errands_of(session)->move, 0, sizeof session->errands->move);
	if (n && n->transfer.stage == TRANSFER_CALLS && session_of(session->conn))
		tell(session, MOVE_CALLS, n->transfer.until_ms);
}

static const struct frame_row frames[] = { { FRAME_MOVE, on_move }, { 0, NULL } };

const struct feature move_feature = { .name = "move", .frames = frames, .attached = move_attached };
