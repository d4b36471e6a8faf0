/* broker/cluster/health.c: the evidence for a node's state: what followers acknowledge to the leader, and whether this node's disk works.
 *
 * 1. A follower is up only if it answers the leader, and stores and applies within LATE_ELECTIONS what the leader has applied.
 * 2. An idle cluster writes no entries, so each node also makes a small synchronous write to the file "probe" at intervals. What it
 *    writes is for backups (currency.h). */
#include <errno.h>

#include "node_impl.h"

enum { SILENT_ELECTIONS = 2, LATE_ELECTIONS = 4, PROBE_ELECTIONS = 2 };

static bool is_older(const struct node *n, uint64_t ms, uint32_t elections)
{
	return n->now_ms >= ms + (uint64_t)elections * n->config.election_ms;
}

/* ---- followers ---- */

static int slot_of(const struct node *n, uint64_t id)
{
	for (int i = 0; i < RAFT_MEMBERS_MAX; i++)
		if (n->health.acks[i].id == id)
			return i;
	return -1;
}

/* The record of this member for this term; NULL if it is no member. */
static struct acks *acks_for(struct node *n, uint64_t id, uint64_t term)
{
	const struct raft_members *members = log_members(n->log);
	int slot = slot_of(n, id);
	for (int i = 0; slot < 0 && i < RAFT_MEMBERS_MAX && members_find(members, id) >= 0; i++)
		slot = members_find(members, n->health.acks[i].id) < 0 ? i : -1;
	struct acks *a = slot < 0 ? NULL : &n->health.acks[slot];
	if (a && (a->id != id || a->term < term))
		*a = (struct acks){ .id = id, .term = term, .advanced_ms = n->now_ms, .goal = n->standing.index, .goal_ms = n->now_ms };
	return a;
}

void health_acked(struct node *n, const struct node_raft *m)
{
	struct acks *a = m->kind == RAFT_APPEND_REPLY ? acks_for(n, m->from, m->term) : NULL;
	if (!a || a->term != m->term)
		return;
	if (m->yes && m->place_index > a->index)
		a->advanced_ms = n->now_ms;
	if (is_older(n, a->acked_ms, SILENT_ELECTIONS)) { /* it is back */
		a->advanced_ms = n->now_ms;
		n->tick_ms = 0;
	}
	a->index = m->yes ? MAX_OF(a->index, m->place_index) : MIN_OF(a->index, m->place_index);
	a->acked_ms = n->now_ms;
}

static void check_follower(struct node *n, uint64_t id)
{
	struct acks *a = acks_for(n, id, n->standing.term);
	const struct node_link *l = link_to(n, id);
	bool overdue = is_older(n, a->goal_ms, LATE_ELECTIONS), reached = l && MIN_OF(a->index, l->state.index) >= a->goal;
	if (reached || overdue)
		a->late = overdue;
	if (reached) {
		a->goal = n->standing.index;
		a->goal_ms = n->now_ms;
	}
	if (a->index >= n->standing.index)
		a->advanced_ms = n->now_ms;
	if (n->now_ms < a->acked_ms + n->config.election_ms / 2) /* log_keeps_up is also false for a member that is merely silent */
		a->behind = a->late || !log_keeps_up(n->log, id);
}

uint64_t health_acked_index(const struct node *n, uint64_t id)
{
	const int slot = id != 0 ? slot_of(n, id) : -1;
	return slot >= 0 && n->health.acks[slot].term == n->standing.term ? n->health.acks[slot].index : 0;
}

enum follower_health health_of(const struct node *n, uint64_t id)
{
	int slot = slot_of(n, id);
	const struct acks *a = slot < 0 ? NULL : &n->health.acks[slot];
	if (!a || a->term != n->standing.term || a->acked_ms == 0 || is_older(n, a->acked_ms, SILENT_ELECTIONS))
		return FOLLOWER_SILENT;
	if (a->late && is_older(n, a->advanced_ms, LATE_ELECTIONS))
		return FOLLOWER_STALLED;
	return a->late || a->behind ? FOLLOWER_BEHIND : FOLLOWER_UP;
}

/* ---- this node ---- */

static void probed(struct io_op *op, int64_t res)
{
	struct node *n = op->ctx;
	n->health.probe.busy = false;
	n->health.probe.failed = res < 0 && res != -ENOSPC && res != -EDQUOT; /* a full disk has a state of its own */
}

static void probe(struct node *n)
{
	struct health *x = &n->health;
	bool stands_still = n->standing.lag > 0 && n->standing.index == x->probe.index;
	x->probe.index = n->standing.index;
	const bool backup_waits = n->currency.backs_up && n->now_ms >= x->probe.sent_ms + CURRENCY_BACKUP_MS;
	if (x->probe.busy || !(backup_waits || is_older(n, x->probe.sent_ms, stands_still ? 1 : PROBE_ELECTIONS)))
		return;
	if (!x->probe.open)
		x->probe.file = n->io->v->open(n->io, CURRENCY_FILE, IO_DSYNC);
	if (x->probe.file == -ENOENT)
		x->probe.file = n->io->v->open(n->io, CURRENCY_FILE, IO_DSYNC | IO_CREATE);
	x->probe.open = x->probe.busy = x->probe.file >= 0;
	x->probe.sent_ms = n->now_ms;
	x->probe.note = currency_note_of(n);
	x->probe.op = (struct io_op){ .kind = IO_WRITE, .file = x->probe.file, .data = &x->probe.note, .len = sizeof x->probe.note,
				      .done = probed, .ctx = n };
	if (x->probe.open)
		io_submit(n->io, &x->probe.op);
	else
		probed(&x->probe.op, x->probe.file);
}

bool health_disk_hangs(const struct node *n) { return n->health.probe.busy && is_older(n, n->health.probe.sent_ms, 1); }

static bool needs_leader(const struct node *n)
{
	const struct raft_members *members = log_members(n->log);
	uint64_t heard[RAFT_MEMBERS_MAX] = { 0 };
	for (uint32_t i = 0; i < members->count; i++) {
		uint64_t id = members->at[i].id;
		const struct node_link *l = link_to(n, id);
		heard[i] = id != n->standing.leader && (id == n->state.id || (l && !is_older(n, l->heard_ms, SILENT_ELECTIONS)));
	}
	return members_quorum(members, heard) == 0;
}

void health_tick(struct node *n)
{
	if (!n->log)
		return;
	const struct raft_members *members = log_members(n->log);
	probe(n);
	n->health.needs_leader = needs_leader(n);
	for (uint32_t i = 0; i < members->count && n->standing.leads; i++)
		if (members->at[i].id != n->state.id)
			check_follower(n, members->at[i].id);
}

uint32_t health_flags(const struct node *n, uint32_t flags)
{
	const struct health *x = &n->health;
	if (x->probe.failed || (x->probe.busy && is_older(n, x->probe.sent_ms, LATE_ELECTIONS)))
		flags = (flags & ~(uint32_t)NODE_WHOLE) | NODE_STALLED; /* version 0.2.0 shows that as "mending" */
	return flags | NODE_TRACKS_BLOBS | (x->needs_leader ? NODE_NEEDS_LEADER : 0) |
	       (n->log && n->standing.leader == 0 ? NODE_NO_LEADER : 0);
}

void health_close(struct node *n)
{
	while (n->health.probe.busy)
		(void)io_reap(n->io, UINT64_MAX);
	if (n->health.probe.open)
		n->io->v->close(n->io, n->health.probe.file);
}
