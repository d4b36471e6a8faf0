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
	struct session_move *move = &errands_of(session)->move;
	const bool answers = session->features & FEATURE_MOVES;
	if (move->told >= stage)
		return;

	/* A client that gets no MOVE keeps making calls, so only those that it has now are waited for. */
	if (move->told == MOVE_NONE)
		move->call_last = answers ? UINT64_MAX : session->errands->call_last;
	move->told = (uint8_t)stage;
	move->told_ms = s->clock.now_ms;
	move->until_ms = until_ms;
	move->echoed_ns = s->clock.now_ns; /* stands in for the echo until one arrives */
	if (!answers)
		return;

	s->answer.kind = FRAME_MOVE;
	s->answer.move.stage = move->told;
	msg_encode(conn_out(session->conn), &s->answer, 0, NULL, 0);
	conn_touch(session->conn);
	s->more = true;
}

static bool has_events_waiting(const struct session *session)
{
	const struct event_peer *peer = session->errands->events;
	if (!peer)
		return false;
	if (peer->first)
		return true;

	/* A session that moves alone keeps its subscriptions, so their queues need not be empty. */
	if (session->moving)
		return false;

	for (const struct subscription *sub = peer->subscriptions; sub; sub = sub->next)
		if (sub->queued > 0)
			return true;
	return false;
}

static bool has_open_calls(const struct session *session)
{
	if (calls_running(session, session->errands->move.call_last))
		return true;
	return session->moving && calls_held(session) > 0;
}

/* Looks at the oldest pending proposal of the whole shard. One that was made before the echo may be this session's. */
static bool has_unanswered_requests(const struct session *session)
{
	const struct shard *s = session->shard;
	return s->pendings.count > 0 && s->pendings.at[s->pendings.head].proposed_ns <= session->errands->move.echoed_ns;
}

/* May the session take its next step? */
static bool is_ready(const struct session *session)
{
	const struct shard *s = session->shard;
	const struct session_move *move = &session->errands->move;
	const bool may_wait = s->clock.now_ms < move->told_ms + ECHO_MS;

	/* A client that has ignored an earlier MOVE is not waited for again. */
	const bool owes_echo = session->features & FEATURE_MOVES && move->echoed + 1 == move->told;
	if (may_wait && owes_echo)
		return false;

	/* Calls have a deadline of their own. */
	if (s->clock.now_ms < move->until_ms && has_open_calls(session))
		return false;

	/* GOODBYE comes next, so replies and events must have left. */
	if (may_wait && move->told >= MOVE_EVERYTHING)
		return !has_unanswered_requests(session) && !has_events_waiting(session);
	return true;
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

	/* The follower waits for stop_ms. The calls get three quarters of that, which leaves time for the remaining steps. */
	c->session->moving = true;
	tell(c->session, MOVE_CALLS, s->clock.now_ms + s->config.stop_ms - s->config.stop_ms / 4);

	if (n->moves.look_ms == 0)
		n->moves.look_ms = s->clock.now_ms + LOOK_MS;
}

static void step_alone(struct session *session)
{
	struct session_move *move = &errands_of(session)->move;
	if (move->told == MOVE_CALLS) {
		tell(session, MOVE_EVERYTHING, move->until_ms);
		return;
	}

	move->until_ms = session->shard->clock.now_ms + RETURN_MS;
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

/* Advances the sessions that move alone, unless all move `together`. Returns true if any session needs another look. */
static bool look_at_sessions(struct node *n, bool together)
{
	bool waits = false;
	for (struct conn *c = n->shard->conns.first; c; c = c->next) {
		if (!session_of(c) || !(together || c->session->moving))
			continue;

		const bool ready = is_ready(c->session);
		if (!ready || !together)
			waits = true;
		if (!c->session->moving)
			continue;

		if (!ready) {
			/* It takes calls for as long as it waits for its own. */
			for (struct dir_entry *e = c->session->entries; e; e = e->session_next)
				directory_room(e);
		} else if (!together) {
			step_alone(c->session);
		}
	}
	return waits;
}

void moves_run(struct node *n)
{
	if (n->transfer.stage == TRANSFER_WANTED) {
		n->transfer.until_ms = n->now_ms + n->shard->config.stop_ms;
		tell_all(n, MOVE_CALLS);
	}
	if (n->moves.look_ms == 0 || n->now_ms < n->moves.look_ms)
		return;

	const bool together = n->transfer.stage == TRANSFER_CALLS || n->transfer.stage == TRANSFER_QUIET;
	const bool waits = look_at_sessions(n, together);
	n->moves.look_ms = waits ? n->now_ms + LOOK_MS : 0;
	if (!together)
		return;

	const bool overdue = n->now_ms >= n->transfer.until_ms + ECHO_MS;
	const bool all_quiet = !waits && n->transfer.stage == TRANSFER_QUIET;
	if (n->shard->idle || overdue || all_quiet)
		n->transfer.stage = TRANSFER_MOVED;
	else if (!waits)
		tell_all(n, MOVE_EVERYTHING);
}

void moves_end(struct node *n)
{
	for (struct conn *c = n->shard->conns.first; c; c = c->next) {
		const struct session *session = session_of(c);
		if (!session)
			continue;

		if (session->errands->events)
			n->state.subscriptions += session->errands->events->subscription_count;

		const bool may_stay = !session->moving && session->errands->move.echoed == MOVE_EVERYTHING;
		if (may_stay && relay_stay(&n->relay, c))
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
	const bool was_told = r->msg->move.stage <= session->errands->move.told;
	const bool is_new = r->msg->move.stage > session->errands->move.echoed;
	if (!was_told || !is_new)
		return ERR_OK;

	errands_of(session)->move.echoed = r->msg->move.stage;
	errands_of(session)->move.echoed_ns = session->shard->clock.now_ns;
	if (r->msg->move.stage == MOVE_EVERYTHING)
		calls_return_waiting(session);
	return ERR_OK;
}

static void move_attached(struct session *session)
{
	const struct node *n = session->shard->config.cluster ? node_of(session->shard) : NULL;

	session->moving = false;
	if (session->errands->move.told != MOVE_NONE)
		memset(&errands_of(session)->move, 0, sizeof session->errands->move);

	/* A session that attaches during the first stage has missed the MOVE that the others got. */
	if (n && n->transfer.stage == TRANSFER_CALLS && session_of(session->conn))
		tell(session, MOVE_CALLS, n->transfer.until_ms);
}

static const struct frame_row frames[] = { { FRAME_MOVE, on_move }, { 0, NULL } };

const struct feature move_feature = { .name = "move", .frames = frames, .attached = move_attached };
