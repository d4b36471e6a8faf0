/* clientlib/client/transit.c: see transit.h. */
#include "blob_impl.h"
#include "wire/msg/receipt.h"

enum {
	MARKERS_HERE_MAX = 2,
	MARKERS_MAX = 6,     /* so a link that always breaks before the end of a transfer does not keep the operation for ever */
	POLL_MAX_MS = 1000,  /* between two looks whether a marker has returned */
	TURN_MAX_MS = 60000,
};
static const uint32_t marker_correlation = UINT32_MAX;

void transit_set_scope(struct hlk *c, enum transit_scope scope)
{
	c->transit.scope = scope;
}

/* ---- the connection ---- */

static void send_wanted_marker(struct hlk *c)
{
	struct transit *x = &c->transit;
	if (x->sent == x->wanted || x->returned != x->sent)
		return;

	x->sent = x->wanted;
	if (!net_ready(c)) {
		x->returned = x->sent;
		return;
	}
	session_send(c, &(struct msg){ .kind = FRAME_PING }, marker_correlation);
	client_touch(c);
}

void transit_moved(struct hlk *c)
{
	if (!c->mock)
		c->transit.moved_ms = c->now_ms;
}

void transit_read(struct hlk *c, bool continues_frame, int64_t waited_ms)
{
	if (!arrival_is_slow(&c->transit.arrival_ms, continues_frame, waited_ms, SLOW_ARRIVAL_MS))
		return;

	transit_moved(c);
	if (net_ready(c)) /* the download may be a call, whose deadline the broker enforces */
		session_echo(c, FRAME_PONG, RECEIPT_ECHO);
}

bool transit_can_await_heartbeat(const struct hlk *c)
{
	const bool is_patient = c->timeout_ms < 0 || c->timeout_ms > (int64_t)c->session.heartbeat_ms + PROBE_MS;
	return is_patient && c->transit.scope == TRANSIT_CLIENT_TIMEOUT && net_ready(c);
}

int64_t transit_still_ms(struct hlk *c)
{
	return c->transit.moved_ms == 0 ? INT64_MAX : client_now(c) - c->transit.moved_ms;
}

void transit_pong(struct hlk *c, uint32_t correlation)
{
	if (correlation != marker_correlation)
		return;

	c->transit.returned = c->transit.sent;
	send_wanted_marker(c);
}

void transit_confirmed(struct hlk *c, uint64_t seq)
{
	c->transit.confirmed_seq = MAX_OF(c->transit.confirmed_seq, seq);
	c->transit.confirmed_ms = c->transit.moved_ms;
}

void transit_connection_changed(struct hlk *c)
{
	struct transit *x = &c->transit;
	x->returned = x->sent = x->wanted;
	x->connection++;
}

/* ---- timers ---- */

struct transit_timer transit_timer_new(struct hlk *c, int64_t timeout_ms)
{
	return (struct transit_timer){ .timeout_ms = timeout_ms, .since_ms = client_now(c), .next_seq = c->producer.next_seq };
}

static struct transit_timer timer_or_deadline(struct hlk *c, int timeout_ms, bool is_deadline)
{
	struct transit_timer t = transit_timer_new(c, timeout_ms);
	t.is_deadline = is_deadline;
	return t;
}

struct transit_timer transit_timer_of_client(struct hlk *c)
{
	return timer_or_deadline(c, c->timeout_ms, c->transit.scope == TRANSIT_NO_TIMEOUT);
}

struct transit_timer transit_timer_of_call(struct hlk *c, int timeout_ms)
{
	return timer_or_deadline(c, timeout_ms, timeout_ms == 0 || c->transit.scope != TRANSIT_ALL_TIMEOUTS);
}

struct transit_timer transit_deadline(struct hlk *c, int timeout_ms)
{
	return timer_or_deadline(c, timeout_ms, true);
}

void transit_restart(struct transit_timer *t, int64_t at_ms)
{
	if (at_ms < t->since_ms)
		return;

	t->since_ms = at_ms;
	t->marker = t->markers = t->markers_here = 0;
}

void transit_follow_blob(struct hlk *c, struct transit_timer *t, uint32_t transfer)
{
	for (struct transfer *blob = c->blobs.first; blob && !t->is_deadline; blob = blob->next) {
		if (transfer != 0 && blob->id != transfer)
			continue;
		if (blob->offset > blob->furthest) { /* an upload that has to start again and again does not advance */
			blob->furthest = blob->offset;
			blob->advanced_ms = client_now(c);
		}
		transit_restart(t, blob->advanced_ms);
	}
}

/* False: the timer has had all its markers. */
static bool may_mark(const struct transit *x, struct transit_timer *t)
{
	if (t->connection != x->connection) {
		t->connection = x->connection;
		t->markers_here = 0;
	}
	return t->markers_here < MARKERS_HERE_MAX && t->markers < MARKERS_MAX;
}

int64_t transit_left_ms(struct hlk *c, struct transit_timer *t)
{
	struct transit *x = &c->transit;
	if (t->timeout_ms < 0)
		return INT64_MAX;

	const int64_t now_ms = client_now(c);
	if (t->is_deadline)
		return MAX_OF(t->since_ms + t->timeout_ms - now_ms, (int64_t)0);
	if (x->confirmed_seq <= t->next_seq)
		transit_restart(t, x->confirmed_ms);

	const bool is_due = now_ms >= t->since_ms + t->timeout_ms;
	if (is_due && t->marker == 0 && x->moved_ms > t->since_ms && may_mark(x, t)) {
		t->markers++;
		t->markers_here++;
		t->marker = x->wanted = x->sent + 1; /* one that is under way may be ahead of the operation's frame */
		send_wanted_marker(c);
	}

	if (t->marker != 0 && x->returned >= t->marker && !may_mark(x, t))
		return 0;
	if (t->marker != 0)
		t->since_ms = MAX_OF(t->since_ms, x->moved_ms);
	if (x->returned >= t->marker)
		t->marker = 0;

	const int64_t left_ms = MAX_OF(t->since_ms + t->timeout_ms - now_ms, (int64_t)0);
	return t->marker == 0 ? left_ms : MIN_OF(left_ms, MIN_OF(t->timeout_ms / 8 + 1, (int64_t)POLL_MAX_MS));
}

/* The deadline to give to a step of a blocking call: one that has passed, or none. */
static int64_t step_deadline(int64_t left_ms)
{
	return left_ms == 0 ? 0 : INT64_MAX;
}

int transit_turn(struct hlk *c, struct transit_timer *t)
{
	const int64_t left_ms = transit_left_ms(c, t);
	const int code = client_may_go_on(c, step_deadline(left_ms));
	if (code != HLK_OK)
		return code;

	hlk_pause_reading(c, false);
	return loop_run(c, left_ms == INT64_MAX ? -1 : (int)MIN_OF(left_ms, (int64_t)TURN_MAX_MS));
}

int transit_wait(struct hlk *c, struct transit_timer *t)
{
	if (loop_in_callback(c->loop))
		return wait_in_handler(c, step_deadline(transit_left_ms(c, t)));

	const int code = interrupt_take(c);
	return code == HLK_OK ? transit_turn(c, t) : code;
}
