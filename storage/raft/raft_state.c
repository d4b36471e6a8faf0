/* storage/raft/raft_state.c: the state that a node has in every role: the terms of its log, the configuration, the hard state and the
 * timer. */
#include "raft_impl.h"

static struct raft_position *term_starts(const struct raft_node *n) { return (void *)n->terms.data; }
static size_t term_count(const struct raft_node *n) { return n->terms.len / sizeof(struct raft_position); }

struct raft_position raft_base(const struct raft_node *n)
{
	return term_starts(n)[0];
}

void raft_check(const struct raft_node *n)
{
	ENSURE(raft_base(n).index <= n->commit_index && n->commit_index <= n->last.index);
	ENSURE(n->durable_index <= n->last.index && n->follow.match_index <= n->last.index && n->members_index <= n->last.index);
	ENSURE(n->last.term <= n->hard_state.term);
	ENSURE((n->role == ROLE_LEADER) == (n->leader == n->config.id));
}

struct raft_position raft_term_start(const struct raft_node *n, uint64_t index)
{
	for (size_t i = term_count(n); i > 0 && index <= n->last.index; i--)
		if (term_starts(n)[i - 1].index <= index)
			return term_starts(n)[i - 1];
	return (struct raft_position){ 0, 0 };
}

void raft_node_forget(struct raft_node *n, uint64_t index)
{
	ENSURE(index <= n->commit_index);
	while (term_count(n) > 1 && term_starts(n)[1].index <= index)
		buf_consume(&n->terms, sizeof(struct raft_position));
	term_starts(n)[0].index = MAX_OF(term_starts(n)[0].index, index);
}

bool raft_entry_is_valid(const struct raft_entry *entry, uint64_t term_before)
{
	struct raft_members members;
	if (entry->term == 0 || entry->term < term_before)
		return false;
	return entry->type == RAFT_CHANGE ? members_decode(entry->bytes, &members) : entry->type == RAFT_COMMAND || entry->type == RAFT_BARRIER;
}

static void truncate_log(struct raft_node *n, uint64_t index)
{
	while (term_starts(n)[term_count(n) - 1].index >= index)
		n->terms.len -= sizeof(struct raft_position);
	n->last = (struct raft_position){ index - 1, term_starts(n)[term_count(n) - 1].term };
	n->durable_index = MIN_OF(n->durable_index, index - 1);
	n->follow.match_index = MIN_OF(n->follow.match_index, index - 1); /* Only a leader that contradicts itself lowers this. */
	if (n->members_index >= index) {
		n->members = n->members_before;
		n->members_index = 0;
	}
}

void raft_track_entry(struct raft_node *n, uint64_t index, const struct raft_entry *entry)
{
	const struct raft_position position = { index, entry->term };
	ENSURE(index > n->commit_index && index <= n->last.index + 1);
	ENSURE(n->role != ROLE_LEADER || index == n->last.index + 1);
	if (index <= n->last.index)
		truncate_log(n, index);
	if (entry->term != n->last.term)
		buf_append(&n->terms, &position, sizeof position);
	n->last = position;
	if (entry->type == RAFT_CHANGE) {
		n->members_before = n->members;
		n->members_index = index;
		bool good = members_decode(entry->bytes, &n->members);
		ENSURE(good);
	}
}

void raft_write(struct raft_node *n, uint64_t index, const struct raft_entry *entry)
{
	raft_track_entry(n, index, entry);
	n->pending_writes++;
	n->config.hooks.write(n->config.hooks.ctx, index, entry);
}

void raft_save_hard_state(struct raft_node *n, uint64_t term, uint64_t voted_for)
{
	const struct raft_hard_state *old = &n->hard_state;
	bool later = term > old->term || term == old->term + 1; /* The term of a forged snapshot could wrap around. */
	ENSURE(later || (term == old->term && (old->voted_for == 0 || old->voted_for == voted_for)));
	n->hard_state.term = term;
	n->hard_state.voted_for = voted_for;
	n->config.hooks.save_hard_state(n->config.hooks.ctx, &n->hard_state);
}

void raft_send(struct raft_node *n, uint64_t to, struct raft_message m)
{
	m.from = n->config.id;
	m.to = to;
	m.term = m.term ? m.term : n->hard_state.term;
	ENSURE(m.term == n->hard_state.term || m.kind == RAFT_PRE_VOTE || m.kind == RAFT_PRE_VOTE_REPLY);
	ENSURE(m.kind != RAFT_VOTE || n->hard_state.voted_for == n->config.id);
	ENSURE(m.kind != RAFT_VOTE_REPLY || !m.yes || n->hard_state.voted_for == to);
	n->config.hooks.send(n->config.hooks.ctx, &m);
}

uint64_t raft_random(struct raft_node *n, uint32_t below)
{
	n->random = n->random * 6364136223846793005u + 1442695040888963407u;
	return (n->random >> 33) % below;
}

void raft_reset_election_timer(struct raft_node *n)
{
	uint64_t timeouts = members_is_voter(&n->members, n->config.id) ? 1 : 3;
	uint64_t earliest_ms = MAX_OF(n->now_ms + timeouts * n->config.election_ms, n->config.no_vote_until_ms);
	n->election_due_ms = earliest_ms + raft_random(n, n->config.election_ms);
}

void raft_set_role(struct raft_node *n, enum raft_role role)
{
	if (n->role != ROLE_FOLLOWER || role != ROLE_FOLLOWER) /* Rejecting a candidate must not delay a follower's own campaign. */
		raft_reset_election_timer(n);
	n->role = role;
	n->leader = role == ROLE_LEADER ? n->config.id : 0;
	memset(n->peers, 0, sizeof n->peers);
	memset(&n->follow, 0, sizeof n->follow);
	memset(&n->lead, 0, sizeof n->lead);
}
