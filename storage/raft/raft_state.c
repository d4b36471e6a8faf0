/* storage/raft/raft_state.c: what a node has in every role: the terms of its log, its members, its promise, its timer. */
#include "raft_impl.h"

static struct raft_place *runs_of(const struct raft_node *n) { return (void *)n->terms.data; }
static size_t run_count(const struct raft_node *n) { return n->terms.len / sizeof(struct raft_place); }

struct raft_place raft_base(const struct raft_node *n)
{
	return runs_of(n)[0];
}

struct raft_place raft_run_of(const struct raft_node *n, uint64_t index)
{
	for (size_t i = run_count(n); i > 0 && index <= n->last.index; i--)
		if (runs_of(n)[i - 1].index <= index)
			return runs_of(n)[i - 1];
	return (struct raft_place){ 0, 0 };
}

void raft_node_forget(struct raft_node *n, uint64_t index)
{
	ENSURE(index <= n->commit);
	while (run_count(n) > 1 && runs_of(n)[1].index <= index)
		buf_consume(&n->terms, sizeof(struct raft_place));
	runs_of(n)[0].index = MAX_OF(runs_of(n)[0].index, index);
}

bool raft_entry_fits(const struct raft_entry *entry, uint64_t term_before)
{
	struct raft_members members;
	if (entry->term == 0 || entry->term < term_before)
		return false;
	return entry->type == RAFT_CHANGE ? members_decode(entry->bytes, &members) : entry->type == RAFT_COMMAND || entry->type == RAFT_BARRIER;
}

static void cut(struct raft_node *n, uint64_t index)
{
	while (runs_of(n)[run_count(n) - 1].index >= index)
		n->terms.len -= sizeof(struct raft_place);
	n->last = (struct raft_place){ index - 1, runs_of(n)[run_count(n) - 1].term };
	n->stored = MIN_OF(n->stored, index - 1);
	if (n->members_index >= index) {
		n->members = n->members_before;
		n->members_index = 0;
	}
}

void raft_note(struct raft_node *n, uint64_t index, const struct raft_entry *entry)
{
	const struct raft_place place = { index, entry->term };
	ENSURE(index > n->commit && index <= n->last.index + 1);
	if (index <= n->last.index)
		cut(n, index);
	if (entry->term != n->last.term)
		buf_append(&n->terms, &place, sizeof place);
	n->last = place;
	if (entry->type == RAFT_CHANGE) {
		n->members_before = n->members;
		n->members_index = index;
		bool good = members_decode(entry->bytes, &n->members);
		ENSURE(good);
	}
}

void raft_write(struct raft_node *n, uint64_t index, const struct raft_entry *entry)
{
	raft_note(n, index, entry);
	n->writes++;
	n->config.hooks.write(n->config.hooks.ctx, index, entry);
}

void raft_promise(struct raft_node *n, uint64_t term, uint64_t voted_for)
{
	n->promise.term = term;
	n->promise.voted_for = voted_for;
	n->config.hooks.promise(n->config.hooks.ctx, &n->promise);
}

void raft_send(struct raft_node *n, uint64_t to, struct raft_message m)
{
	m.from = n->config.id;
	m.to = to;
	m.term = m.term ? m.term : n->promise.term;
	n->config.hooks.send(n->config.hooks.ctx, &m);
}

uint64_t raft_random(struct raft_node *n, uint32_t below)
{
	n->random = n->random * 6364136223846793005u + 1442695040888963407u;
	return (n->random >> 33) % below;
}

void raft_wait(struct raft_node *n)
{
	uint64_t timeouts = members_vote(&n->members, n->config.id) ? 1 : 3;
	n->election_ms = n->now_ms + timeouts * n->config.election_ms + raft_random(n, n->config.election_ms);
}

void raft_become(struct raft_node *n, enum raft_role role)
{
	if (n->role != ROLE_FOLLOWER || role != ROLE_FOLLOWER) /* no candidate that it refuses keeps a follower from standing */
		raft_wait(n);
	n->role = role;
	n->leader = role == ROLE_LEADER ? n->config.id : 0;
	memset(n->peers, 0, sizeof n->peers);
	memset(&n->follow, 0, sizeof n->follow);
	memset(&n->lead, 0, sizeof n->lead);
}
