/* broker/cluster/leadership/elections.c: see elections.h. */
#include "broker/cluster/node_impl.h"

enum { HOUR_MS = 3600 * 1000, AGE_MAX_DAYS = 3650 };

static const struct cause_words { const char *name, *text; } words[] = {
	[ELECTION_UNKNOWN] = { "unknown", "no running node has seen why" },
	[ELECTION_START] = { "start", "the cluster has started" },
	[ELECTION_TRANSFER] = { "transfer", "the previous leader was stopped, or told to hand over" },
	[ELECTION_DISK_FULL] = { "disk_full", "the previous leader's disk was filling up" },
	[ELECTION_DISK_SLOW] = { "disk_slow", "the previous leader's disk was slow" },
	[ELECTION_SILENT] = { "silent", "the previous leader was silent for cluster_election: it was paused, overloaded or cut off" },
	[ELECTION_DISCONNECTED] = { "disconnected", "the connection to the previous leader ended: it crashed, or the network failed" },
	[ELECTION_NO_MAJORITY] = { "no_majority", "the leader had lost contact with the majority" },
};

static const struct cause_words *words_of(uint8_t cause) { return &words[cause < COUNT_OF(words) ? cause : ELECTION_UNKNOWN]; }
static bool is_planned(const struct election *e) { return e->cause == ELECTION_START || e->cause == ELECTION_TRANSFER; }

static int find(const struct elections *x, uint64_t term)
{
	for (uint32_t i = 0; i < x->count; i++)
		if (x->known[i].term == term)
			return (int)i;
	return -1;
}

static const char *name_of(const struct node *n, uint64_t id)
{
	if (id == n->state.id)
		return n->self.name;
	for (const struct peer *p = n->peers; p < n->peers + n->peer_count; p++)
		if (id != 0 && p->last.id == id)
			return p->address.name;
	return "-";
}

/* ---- the list ---- */

static void announce(struct node *n, const struct election *e)
{
	n->elections.total++;
	n->elections.unplanned_total += !is_planned(e);
	node_note(n, is_planned(e) ? SHARD_INFO : SHARD_WARN, "election", "node=%s previous=%s term=%llu cause=%s (%s)", name_of(n, e->winner),
		  name_of(n, e->previous), (unsigned long long)e->term, words_of(e->cause)->name, words_of(e->cause)->text);
}

static void record(struct node *n, const struct election *e)
{
	struct elections *x = &n->elections;
	const int found = find(x, e->term);
	if (found >= 0) {
		if (x->known[found].cause == ELECTION_UNKNOWN)
			x->known[found].cause = e->cause;
		return;
	}

	if (x->count == NODE_ELECTIONS) {
		if (e->term < x->known[0].term)
			return;
		memmove(x->known, x->known + 1, --x->count * sizeof *x->known);
	}

	uint32_t at = x->count++;
	for (; at > 0 && x->known[at - 1].term > e->term; at--)
		x->known[at] = x->known[at - 1];
	x->known[at] = *e;

	if (e->at_ms >= (int64_t)x->since_ms)
		announce(n, e);
}

void elections_open(struct node *n) { n->elections.since_ms = io_now_ns(n->io) / 1000000; }

void elections_fill_state(const struct node *n, struct node_state *state)
{
	state->election_count = n->elections.count;
	for (uint32_t i = 0; i < state->election_count; i++) {
		const struct election *e = &n->elections.known[i];
		state->elections[i] = (struct node_election){ e->term, (uint64_t)((int64_t)n->now_ms - e->at_ms), e->winner, e->previous, e->cause };
	}
}

/* ---- what this node sees ---- */

static uint8_t cause_seen(const struct node *n, uint64_t term, uint64_t winner)
{
	const struct elections *x = &n->elections;
	if (x->transfer.term == term)
		return x->transfer.cause;
	if (x->leader == 0)
		return x->count == 0 ? ELECTION_START : ELECTION_UNKNOWN;

	/* A node that was cut off itself may have missed a transfer. */
	const bool took_part = winner == n->state.id || x->campaign_term == term;
	if (!took_part)
		return ELECTION_UNKNOWN;
	if (x->disconnected)
		return ELECTION_DISCONNECTED;
	return winner == n->state.id && x->leader == winner ? ELECTION_NO_MAJORITY : ELECTION_SILENT;
}

static void see_leader(struct node *n, uint64_t term, uint64_t winner)
{
	struct elections *x = &n->elections;
	if (term <= x->term)
		return;

	/* The first leader that a node hears of may have been elected long ago. */
	if (x->leader != 0 || winner == n->state.id)
		record(n, &(struct election){ term, winner, x->leader, (int64_t)n->now_ms, cause_seen(n, term, winner) });
	x->term = term;
	x->leader = winner;
	x->disconnected = false;
}

void elections_run(struct node *n)
{
	if (n->standing.leads)
		see_leader(n, n->standing.term, n->state.id);
}

void elections_hear_state(struct node *n, const struct node_state *state)
{
	for (const struct node_election *e = state->elections; e < state->elections + state->election_count; e++) {
		const uint64_t age_ms = MIN_OF(e->age_ms, (uint64_t)AGE_MAX_DAYS * 24 * HOUR_MS);
		record(n, &(struct election){ e->term, e->winner, e->previous, (int64_t)n->now_ms - (int64_t)age_ms, e->cause });
	}

	/* The winner's own record is in the same state, and has come first. */
	if (state->flags & NODE_LEADS)
		see_leader(n, state->term, state->id);
}

static void see_transfer(struct elections *x, uint64_t term, uint8_t cause)
{
	if (term > x->transfer.term) {
		x->transfer.term = term;
		x->transfer.cause = cause;
	}
}

void elections_hear_raft(struct node *n, const struct node_raft *m)
{
	struct elections *x = &n->elections;
	if (m->kind == RAFT_APPEND && m->term == x->term)
		x->disconnected = false;
	else if (m->kind == RAFT_TIMEOUT_NOW)
		see_transfer(x, m->term + 1, m->cause != ELECTION_UNKNOWN ? m->cause : ELECTION_TRANSFER);
	else if (m->kind == RAFT_VOTE && m->yes)
		see_transfer(x, m->term, ELECTION_TRANSFER);
	else if (m->kind == RAFT_VOTE)
		x->campaign_term = MAX_OF(x->campaign_term, m->term);
}

void elections_link_ended(struct node *n, uint64_t id)
{
	if (id == n->elections.leader)
		n->elections.disconnected = true;
}

uint8_t elections_hand_over(struct node *n, uint64_t term)
{
	uint8_t cause = n->transfer.cause != ELECTION_UNKNOWN ? n->transfer.cause : ELECTION_TRANSFER;
	if (n->standing.held_up)
		cause = ELECTION_DISK_SLOW;

	see_transfer(&n->elections, term + 1, cause);
	return cause;
}

/* ---- for the operator ---- */

const char *elections_cause_name(const struct node *n, uint64_t term)
{
	const int found = find(&n->elections, term);
	return words_of(found < 0 ? ELECTION_UNKNOWN : n->elections.known[found].cause)->name;
}

/* Sets *last to the latest of them, if there is one. */
static uint32_t unplanned_last_hour(const struct node *n, const struct election **last)
{
	uint32_t count = 0;
	for (const struct election *e = n->elections.known; e < n->elections.known + n->elections.count; e++) {
		if (is_planned(e) || (int64_t)n->now_ms - e->at_ms >= HOUR_MS)
			continue;
		count++;
		*last = e;
	}
	return count;
}

void elections_figures(const struct node *n, struct figures *out)
{
	const struct election *last = NULL;
	figure(out, "cluster_elections_total", (double)n->elections.total);
	figure(out, "cluster_elections_unplanned_total", (double)n->elections.unplanned_total);
	figure(out, "cluster_elections_unplanned_last_hour", unplanned_last_hour(n, &last));
}

bool elections_warning(const struct node *n, char text[ELECTIONS_TEXT])
{
	const struct election *last = NULL;
	const uint32_t count = unplanned_last_hour(n, &last);
	if (count < NODE_ELECTIONS_ALARMING)
		return false;

	(void)snprintf(text, ELECTIONS_TEXT, "the cluster has had %s%u unplanned elections in the last hour; the last time, %s",
		       count == NODE_ELECTIONS ? "at least " : "", count, words_of(last->cause)->text);
	return true;
}
