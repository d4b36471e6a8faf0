/* storage/raft/raft_node.c: starts a node, routes each event to the code for its role, and implements the follower.
 *
 * 1. A follower acknowledges only entries that are durable here and known to match its leader's log. It commits only entries known to
 *    match.
 * 2. A node that has just started does not vote for one election timeout, because a leader's lease may still count on it. */
#include "raft_impl.h"

struct raft_node *raft_node_new(const struct raft_node_config *config)
{
	struct raft_node *n = malloc(sizeof *n);
	ENSURE(n != NULL && config->id != 0 && config->window > 0);
	ENSURE(config->heartbeat_ms > 0 && config->heartbeat_ms < config->election_ms);
	*n = (struct raft_node){ .config = *config, .random = config->seed, .last = config->base, .commit_index = config->base.index,
				 .members = config->members };
	buf_append(&n->terms, &config->base, sizeof config->base);
	return n;
}

void raft_node_free(struct raft_node *n)
{
	if (n)
		buf_free(&n->terms);
	free(n);
}

bool raft_node_restore(struct raft_node *n, const struct raft_entry *entry)
{
	if (!raft_entry_is_valid(entry, n->last.term))
		return false;
	raft_track_entry(n, n->last.index + 1, entry);
	return true;
}

void raft_node_restore_commit(struct raft_node *n, uint64_t index)
{
	n->commit_index = MAX_OF(n->commit_index, MIN_OF(index, n->last.index));
}

/* Clears lost_up_to once the durable log is at least as up to date as the one that was lost. */
static void clear_lost_tail(struct raft_node *n)
{
	const struct raft_position lost = n->hard_state.lost_up_to;
	if (lost.index == 0 || position_before((struct raft_position){ n->durable_index, raft_term_start(n, n->durable_index).term }, lost))
		return;
	n->hard_state.lost_up_to = (struct raft_position){ 0, 0 };
	raft_save_hard_state(n, n->hard_state.term, n->hard_state.voted_for);
}

void raft_node_start(struct raft_node *n, uint64_t now_ms, const struct raft_hard_state *hard_state)
{
	bool alone = true;
	n->now_ms = now_ms;
	n->durable_index = n->last.index;
	n->hard_state = *hard_state;
	if (n->hard_state.term < n->last.term) /* A snapshot may be from a term that this node has not seen. */
		n->hard_state = (struct raft_hard_state){ .term = n->last.term, .lost_up_to = hard_state->lost_up_to };
	n->no_vote_until_ms = MAX_OF(now_ms + n->config.election_ms, n->config.no_vote_until_ms);
	raft_reset_election_timer(n);
	clear_lost_tail(n);
	for (uint32_t i = 0; i < n->members.count; i++)
		alone = alone && (!n->members.at[i].votes || n->members.at[i].id == n->config.id);
	if (alone)
		elect_campaign(n, false);
	raft_check(n);
}

/* ---- the follower ---- */

static void acknowledge(struct raft_node *n)
{
	uint64_t index = MIN_OF(n->durable_index, n->follow.match_index);
	raft_send(n, n->leader, (struct raft_message){ RAFT_APPEND_REPLY, true, .position.index = index, .round = n->follow.round,
		  .sent_ms = n->follow.sent_ms });
}

static void reject(struct raft_node *n, const struct raft_message *m)
{
	struct raft_position start = raft_term_start(n, m->position.index); /* Skip all entries of the conflicting term. */
	uint64_t index = start.term == 0 ? n->last.index : MAX_OF(start.index - 1, n->commit_index);
	raft_send(n, m->from, (struct raft_message){ RAFT_APPEND_REPLY, .position.index = index, .round = m->round, .sent_ms = m->sent_ms });
}

/* True if a committed entry at this index has another term. */
static bool contradicts(const struct raft_node *n, struct raft_position at)
{
	return at.index >= raft_base(n).index && at.index <= n->commit_index && raft_term_start(n, at.index).term != at.term;
}

bool raft_node_lacks(const struct raft_node *n, struct raft_position committed)
{
	return committed.index > n->commit_index &&
	       (committed.index > n->last.index || raft_term_start(n, committed.index).term != committed.term);
}

static bool on_append(struct raft_node *n, const struct raft_message *m)
{
	bool has_entry = m->entry.type != RAFT_NO_ENTRY;
	const struct raft_position end = has_entry ? (struct raft_position){ m->position.index + 1, m->entry.term } : m->position;
	if (end.term > m->term || (has_entry && !raft_entry_is_valid(&m->entry, m->position.term)))
		return true;
	if (n->role == ROLE_LEADER || contradicts(n, m->position) || contradicts(n, end))
		return false;
	if (n->leader != m->from)
		raft_set_role(n, ROLE_FOLLOWER);
	n->leader = m->from;
	n->no_vote_until_ms = MAX_OF(n->now_ms + n->config.election_ms, n->config.no_vote_until_ms);
	raft_reset_election_timer(n);
	if (raft_node_lacks(n, m->position)) {
		reject(n, m);
		return true;
	}
	bool is_new = raft_node_lacks(n, end);
	if (is_new)
		raft_write(n, end.index, &m->entry);
	n->follow.match_index = MAX_OF(n->follow.match_index, end.index);
	n->follow.round = m->round;
	n->follow.sent_ms = MAX_OF(n->follow.sent_ms, m->sent_ms);
	n->commit_index = MAX_OF(n->commit_index, MIN_OF(m->commit, n->follow.match_index));
	if (!is_new)
		acknowledge(n);
	return true;
}

/* ---- events ---- */

void raft_node_stored(struct raft_node *n)
{
	ENSURE(n->pending_writes > 0);
	n->pending_writes--;
	/* Each write extends the log by at most one entry. So no pending write touches this entry, however often the log was truncated. */
	n->durable_index = MAX_OF(n->durable_index, n->last.index - MIN_OF(n->pending_writes, n->last.index));
	clear_lost_tail(n);
	if (n->role == ROLE_LEADER)
		lead_commit(n);
	else if (n->follow.match_index > 0)
		acknowledge(n);
	raft_check(n);
}

static bool step(struct raft_node *n, const struct raft_message *m)
{
	if (m->to != n->config.id || m->from == 0 || m->from == m->to || m->term > UINT64_MAX / 2 || m->position.index > UINT64_MAX / 2)
		return true;
	if (m->kind == RAFT_PRE_VOTE || m->kind == RAFT_VOTE) {
		elect_on_vote_request(n, m);
		return true;
	}
	if (m->term < n->hard_state.term) {
		/* Make the stale leader step down. An APPEND_REPLY would be unsafe: by the time it arrives, that node may lead in our
		 * term. */
		if (m->kind == RAFT_APPEND)
			raft_send(n, m->from, (struct raft_message){ .kind = RAFT_VOTE_REPLY });
		return true;
	}
	if (m->term > n->hard_state.term && !(m->kind == RAFT_PRE_VOTE_REPLY && m->yes)) {
		raft_set_role(n, ROLE_FOLLOWER);
		raft_save_hard_state(n, m->term, 0);
	}
	if (m->kind == RAFT_APPEND)
		return on_append(n, m);
	if (m->kind == RAFT_APPEND_REPLY && n->role == ROLE_LEADER)
		lead_on_append_reply(n, m);
	else if (m->kind == RAFT_PRE_VOTE_REPLY || m->kind == RAFT_VOTE_REPLY)
		elect_on_vote_reply(n, m);
	else if (m->kind == RAFT_SNAPSHOT_NEEDED && raft_node_lacks(n, m->position))
		n->config.hooks.snapshot_needed(n->config.hooks.ctx, m->from);
	else if (m->kind == RAFT_TIMEOUT_NOW && m->from == n->leader)
		elect_campaign(n, true);
	return true;
}

bool raft_node_receive(struct raft_node *n, uint64_t now_ms, const struct raft_message *m)
{
	n->now_ms = now_ms;
	bool consistent = step(n, m);
	raft_check(n);
	return consistent;
}

void raft_node_tick(struct raft_node *n, uint64_t now_ms)
{
	n->now_ms = now_ms;
	if (now_ms < raft_node_next_ms(n))
		return;
	if (n->role == ROLE_LEADER)
		lead_heartbeat(n);
	else if (now_ms >= n->election_due_ms)
		elect_campaign(n, false);
	else
		elect_request_votes(n);
	raft_check(n);
}

void raft_node_disconnected(struct raft_node *n, uint64_t now_ms, uint64_t id)
{
	int slot = members_find(&n->members, id);
	n->now_ms = now_ms;
	if (n->role == ROLE_LEADER && slot >= 0)
		n->peers[slot].disconnected = true;
	if (n->role != ROLE_FOLLOWER || n->leader != id || !members_is_voter(&n->members, n->config.id))
		return;
	/* The others may have received the last heartbeat a moment later. Voters campaign in the order of their ids, to avoid a split
	 * vote. */
	n->election_due_ms = n->no_vote_until_ms + n->config.heartbeat_ms / 5;
	for (uint32_t i = 0; i < n->members.count; i++)
		if (n->members.at[i].votes && n->members.at[i].id < n->config.id && n->members.at[i].id != id)
			n->election_due_ms += n->config.heartbeat_ms * 3 / 2;
}

void raft_node_set_heartbeat(struct raft_node *n, uint32_t heartbeat_ms)
{
	ENSURE(heartbeat_ms > 0 && heartbeat_ms < n->config.election_ms);
	n->config.heartbeat_ms = heartbeat_ms;
	n->heartbeat_due_ms = MIN_OF(n->heartbeat_due_ms, n->now_ms + heartbeat_ms);
}

/* ---- queries ---- */

uint64_t raft_node_next_ms(const struct raft_node *n)
{
	if (n->role == ROLE_LEADER)
		return n->heartbeat_due_ms;
	return n->role == ROLE_FOLLOWER ? n->election_due_ms : MIN_OF(n->heartbeat_due_ms, n->election_due_ms);
}

uint64_t raft_node_commit(const struct raft_node *n) { return n->commit_index; }
uint64_t raft_node_leader(const struct raft_node *n) { return n->leader; }
const struct raft_members *raft_node_members(const struct raft_node *n) { return &n->members; }
