/* broker/cluster/status/currency.c: see currency.h. */
#include "broker/cluster/node_impl.h"

enum { OLD_STATE_ELECTIONS = 4 }; /* a link that is silent for so long is closed */

void currency_load(struct node *n)
{
	struct buf bytes = { NULL, 0, 0 };
	if (n->state.store != 0 && io_read_file(n->io, CURRENCY_FILE, sizeof(struct currency_note), &bytes) == 0)
		n->currency.current_date_ms = currency_decode(buf_span(&bytes)).current_date_ms;
	buf_free(&bytes);
}

static void look_at_goal(struct node *n)
{
	struct currency *x = &n->currency;
	if (x->goal.ms == 0 || !n->log || log_durable(n->log) < x->goal.index)
		return;

	x->current_ms = x->goal.ms;
	x->current_date_ms = io_wall_ms(n->io) - (n->now_ms - x->goal.ms);
	x->goal.ms = 0;
}

/* Nothing after `index` had been confirmed at `ms`. An open goal stays, or a node that is always a little behind would reach none. */
static void aim_at(struct node *n, uint64_t ms, uint64_t index)
{
	struct currency *x = &n->currency;
	look_at_goal(n);
	if (x->goal.ms != 0 || ms <= x->current_ms || ms > n->now_ms)
		return;

	x->goal.ms = ms;
	x->goal.index = index;
	look_at_goal(n);
}

static bool knows_all_confirms(const struct node *n) { return n->standing.leads && log_sure(n->log) && !lineage_is_stale(n); }

void currency_tick(struct node *n)
{
	n->currency.backs_up = n->io->v->pinned(n->io);
	if (knows_all_confirms(n))
		aim_at(n, n->now_ms, log_applied(n->log));
	else
		look_at_goal(n);
}

void currency_fill_state(const struct node *n, const struct node_link *l, struct node_state *state)
{
	state->sent_ms = n->now_ms;
	if (knows_all_confirms(n)) {
		state->echo_ms = l->state.sent_ms;
		state->confirmed_index = log_applied(n->log);
	}
}

static bool hears_old_leader(const struct node *n)
{
	return n->now_ms <= n->currency.old_leader.last_ms + 2 * (uint64_t)n->config.election_ms;
}

/* A leader before 0.6.0 echoes nothing, so the age of its state has to be bounded otherwise. While states keep arriving and report that
 * this node answers in time, none is older than a link may be silent. */
static void hear_old_leader(struct node *n, const struct node_state *state)
{
	struct currency *x = &n->currency;
	const struct node_row *row = view_row(&state->report, n->self.name);
	const bool follows = n->standing.leader == state->id && (!row || strcmp(row->state, "down") != 0);
	if (!follows || !hears_old_leader(n))
		x->old_leader.since_ms = n->now_ms;
	x->old_leader.last_ms = n->now_ms;

	const uint64_t age_ms = (uint64_t)OLD_STATE_ELECTIONS * n->config.election_ms;
	if (n->now_ms >= x->old_leader.since_ms + age_ms)
		aim_at(n, n->now_ms - age_ms, state->index);
}

void currency_hear(struct node *n, const struct node_state *state)
{
	if (state->flags & NODE_BACKS_UP && n->standing.leads)
		n->state_ms = 0;
	if (lineage_is_stale(n))
		return;

	if (state->echo_ms != 0)
		aim_at(n, state->echo_ms, state->confirmed_index);
	else if (state->sent_ms == 0 && state->flags & NODE_SERVES)
		hear_old_leader(n, state);
}

struct currency_note currency_note_of(const struct node *n)
{
	const bool follows_old_leader = hears_old_leader(n) && n->currency.old_leader.since_ms < n->currency.old_leader.last_ms;
	struct currency_note note = {
		.written_ms = n->now_ms, .current_ms = n->currency.current_ms, .current_date_ms = n->currency.current_date_ms,
		.flags = (n->state.flags & NODE_WHOLE ? 0u : CURRENCY_LACKS_DATA) | (follows_old_leader ? CURRENCY_OLD_LEADER : 0u),
	};
	note.crc = currency_sum(&note);
	return note;
}
