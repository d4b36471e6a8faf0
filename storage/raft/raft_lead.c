/* storage/raft/raft_lead.c: the leader: log replication, the commit index, the lease, configuration changes and leadership transfer.
 *
 * 1. Its first entry is a barrier (a no-op). Until a majority has that entry, it commits nothing and changes no member.
 * 2. It pipelines entries. A heartbeat names the last entry sent, so the follower rejects it if an entry was lost.
 * 3. If a member reports fewer entries than it has acknowledged, its disk was damaged, and its match index is lowered.
 * 4. A member never receives the entry that removes it. Otherwise it could have the most up-to-date log, and neither campaign nor vote for
 *    another node. */
#include "raft_impl.h"

static bool is_self(const struct raft_node *n, uint32_t slot) { return n->members.at[slot].id == n->config.id; }
bool raft_node_accepts_entries(const struct raft_node *n) { return n->role == ROLE_LEADER && n->lead.transfer_until_ms == 0; }

static void send_append(struct raft_node *n, uint32_t slot, struct raft_entry entry)
{
	const struct raft_peer *p = &n->peers[slot];
	ENSURE(n->role == ROLE_LEADER && p->match_index < p->next_index && p->next_index <= n->last.index + 1);
	const struct raft_position previous = { p->next_index - 1, raft_term_start(n, p->next_index - 1).term };
	raft_send(n, n->members.at[slot].id, (struct raft_message){ RAFT_APPEND, .position = previous, .commit = n->commit_index,
		  .round = p->round, .sent_ms = n->now_ms, .entry = entry });
}

/* Sends the entries that the member lacks, as far as its window allows. With `heartbeat`, sends an empty APPEND if there are none. */
static void replicate(struct raft_node *n, uint32_t slot, bool heartbeat)
{
	struct raft_peer *p = &n->peers[slot];
	if (is_self(n, slot))
		return;
	if (p->next_index <= raft_base(n).index) {
		p->next_index = raft_base(n).index + 1;
		p->probing = true;
	}
	while (!p->probing && p->next_index <= n->last.index && p->next_index <= p->match_index + n->config.window) {
		struct raft_entry entry = { .term = raft_term_start(n, p->next_index).term };
		if (!n->config.hooks.read(n->config.hooks.ctx, n->members.at[slot].id, p->next_index, &entry))
			break;
		send_append(n, slot, entry);
		p->next_index++;
		heartbeat = false;
	}
	if (heartbeat)
		send_append(n, slot, (struct raft_entry){ .type = RAFT_NO_ENTRY });
}

static void propose(struct raft_node *n, enum raft_type type, struct span bytes)
{
	ENSURE(n->role == ROLE_LEADER);
	ENSURE(type != RAFT_CHANGE || n->commit_index >= MAX_OF(n->lead.barrier_index, n->members_index));
	raft_write(n, n->last.index + 1, &(struct raft_entry){ type, n->hard_state.term, bytes });
	for (uint32_t i = 0; i < n->members.count; i++)
		replicate(n, i, type != RAFT_COMMAND);
}

static struct raft_peer initial_progress(const struct raft_node *n)
{
	return (struct raft_peer){ .next_index = n->last.index + 1, .probing = true };
}

void lead_begin(struct raft_node *n)
{
	ENSURE(n->role == ROLE_CANDIDATE && n->hard_state.voted_for == n->config.id);
	raft_set_role(n, ROLE_LEADER);
	n->lead.barrier_index = n->last.index + 1;
	n->lead.since_ms = n->now_ms;
	n->lead.transfer_until_ms = members_is_voter(&n->members, n->config.id) ? 0 : UINT64_MAX; /* A standby transfers at once. */
	n->heartbeat_due_ms = n->now_ms + n->config.heartbeat_ms;
	for (uint32_t i = 0; i < n->members.count; i++)
		n->peers[i] = initial_progress(n);
	propose(n, RAFT_BARRIER, span_of(NULL, 0));
}

void lead_commit(struct raft_node *n)
{
	uint64_t match[RAFT_MEMBERS_MAX] = { 0 };
	for (uint32_t i = 0; i < n->members.count; i++)
		match[i] = is_self(n, i) ? n->durable_index : n->peers[i].match_index;
	uint64_t index = members_quorum(&n->members, match);
	if (index >= n->lead.barrier_index)
		n->commit_index = MAX_OF(n->commit_index, index);
}

/* Returns the latest send time that a majority has acknowledged. */
static uint64_t quorum_acked_ms(const struct raft_node *n)
{
	uint64_t acked[RAFT_MEMBERS_MAX] = { 0 };
	for (uint32_t i = 0; i < n->members.count; i++)
		acked[i] = is_self(n, i) ? n->now_ms : n->peers[i].acked_sent_ms;
	return members_quorum(&n->members, acked);
}

/* Until when the lease can count on a member, which votes for no other node during its own election timeout. 0: not at all. */
static uint64_t promised_until_ms(const struct raft_node *n, const struct raft_peer *p)
{
	if (p->disconnected || p->acked_sent_ms == 0)
		return 0;

	const uint32_t election_ms = p->election_ms ? MIN_OF(p->election_ms, n->config.election_ms) : n->config.election_ms;
	return p->acked_sent_ms + election_ms * 4 / 5;
}

bool raft_node_has_lease(const struct raft_node *n, uint64_t now_ms)
{
	if (n->role != ROLE_LEADER || n->commit_index < n->lead.barrier_index)
		return false;

	uint64_t until_ms[RAFT_MEMBERS_MAX] = { 0 };
	for (uint32_t i = 0; i < n->members.count; i++)
		until_ms[i] = is_self(n, i) ? UINT64_MAX : promised_until_ms(n, &n->peers[i]);
	return now_ms < members_quorum(&n->members, until_ms);
}

void lead_heartbeat(struct raft_node *n)
{
	if (n->now_ms >= MAX_OF(quorum_acked_ms(n), n->lead.since_ms) + n->config.election_ms) {
		raft_set_role(n, ROLE_FOLLOWER); /* CheckQuorum: no majority has replied for an election timeout. */
		return;
	}
	if (n->now_ms >= n->lead.transfer_until_ms)
		n->lead.transfer_until_ms = 0;
	n->heartbeat_due_ms = n->now_ms + n->config.heartbeat_ms;
	for (uint32_t i = 0; i < n->members.count; i++)
		replicate(n, i, true);
}

static void on_rejected(struct raft_node *n, uint32_t slot, uint64_t match_at_most)
{
	struct raft_peer *p = &n->peers[slot];
	bool needs_snapshot = p->probing && p->next_index <= raft_base(n).index + 1;
	p->round++;
	p->probing = true;
	p->match_index = MIN_OF(p->match_index, match_at_most);
	p->next_index = MIN_OF(p->next_index, match_at_most + 1);
	if (needs_snapshot)
		raft_send(n, n->members.at[slot].id, (struct raft_message){ RAFT_SNAPSHOT_NEEDED, .position = raft_base(n) });
	else
		replicate(n, slot, true);
}

void lead_on_append_reply(struct raft_node *n, const struct raft_message *m)
{
	int found = members_find(&n->members, m->from);
	if (found < 0 || m->position.index > n->last.index || m->sent_ms > n->now_ms)
		return;
	uint32_t slot = (uint32_t)found;
	struct raft_peer *p = &n->peers[slot];
	p->disconnected = false;
	if (m->sent_ms >= p->acked_sent_ms) {
		p->acked_sent_ms = m->sent_ms;
		p->election_ms = m->election_ms;
	}
	if (!m->yes) {
		if (m->round == p->round)
			on_rejected(n, slot, m->position.index);
		return;
	}
	p->probing = p->probing && m->round != p->round;
	p->match_index = MAX_OF(p->match_index, m->position.index);
	p->next_index = MAX_OF(p->next_index, p->match_index + 1);
	lead_commit(n);
	replicate(n, slot, false);
	bool is_target = n->lead.transfer_until_ms > 0 && n->members.at[slot].votes &&
			 (n->lead.transfer_target == 0 || n->lead.transfer_target == m->from);
	if (is_target && p->match_index == n->last.index) {
		raft_set_role(n, ROLE_FOLLOWER); /* Give up the lease first: the target is elected as soon as the message arrives. */
		raft_send(n, m->from, (struct raft_message){ .kind = RAFT_TIMEOUT_NOW });
	}
}

void raft_node_resume(struct raft_node *n, uint64_t now_ms, uint64_t id)
{
	int slot = members_find(&n->members, id);
	n->now_ms = now_ms;
	if (n->role == ROLE_LEADER && slot >= 0)
		replicate(n, (uint32_t)slot, true);
}

enum err raft_node_submit(struct raft_node *n, uint64_t now_ms, enum raft_type type, struct span bytes)
{
	ENSURE(type == RAFT_COMMAND || type == RAFT_BARRIER);
	n->now_ms = now_ms;
	if (!raft_node_accepts_entries(n))
		return ERR_UNAVAILABLE;
	propose(n, type, bytes);
	return ERR_OK;
}

enum err raft_node_transfer(struct raft_node *n, uint64_t now_ms, uint64_t id)
{
	bool any = false;
	n->now_ms = now_ms;
	if (!raft_node_accepts_entries(n))
		return ERR_UNAVAILABLE;
	for (uint32_t i = 0; i < n->members.count; i++)
		any = any || (n->members.at[i].votes && !is_self(n, i) && (id == 0 || id == n->members.at[i].id));
	if (!any)
		return ERR_NOT_FOUND;
	n->lead.transfer_target = id;
	n->lead.transfer_until_ms = now_ms + n->config.election_ms;
	lead_heartbeat(n); /* The replies show which voters are alive and up to date. */
	return ERR_OK;
}

/* ---- configuration changes ---- */

uint64_t raft_node_match(const struct raft_node *n, uint64_t id)
{
	int slot = members_find(&n->members, id);
	return slot < 0 ? 0 : n->peers[slot].match_index;
}

static bool keeps_up(const struct raft_node *n, uint32_t slot)
{
	const struct raft_peer *p = &n->peers[slot];
	return is_self(n, slot) ||
	       (!p->probing && p->match_index + n->config.window >= n->commit_index && n->now_ms < p->acked_sent_ms + n->config.election_ms);
}

bool raft_node_keeps_up(const struct raft_node *n, uint64_t id)
{
	int slot = members_find(&n->members, id);
	return slot >= 0 && keeps_up(n, (uint32_t)slot);
}

/* True if a majority of the voters would keep up after this member gains or loses its vote. A new voter must keep up itself. */
static bool keeps_quorum(const struct raft_node *n, uint32_t slot, bool votes)
{
	struct raft_members changed = n->members;
	uint64_t live[RAFT_MEMBERS_MAX] = { 0 };
	changed.at[slot].votes = votes;
	for (uint32_t i = 0; i < changed.count; i++)
		live[i] = keeps_up(n, i);
	return (live[slot] || !votes) && members_quorum(&changed, live) > 0;
}

enum err raft_node_may_change(const struct raft_node *n, enum raft_change what, uint64_t id)
{
	int slot = members_find(&n->members, id);
	if (!raft_node_accepts_entries(n))
		return ERR_UNAVAILABLE;
	if (id == 0 || id == n->config.id)
		return ERR_INVALID_INPUT;
	if (n->commit_index < n->lead.barrier_index || n->commit_index < n->members_index)
		return ERR_AGAIN;
	if (what == RAFT_ADD)
		return slot >= 0 ? ERR_EXISTS : n->members.count == RAFT_MEMBERS_MAX ? ERR_TOO_BIG : ERR_OK;
	if (slot < 0)
		return ERR_NOT_FOUND;
	if (what == RAFT_PROMOTE && n->members.at[slot].votes)
		return ERR_EXISTS;
	return keeps_quorum(n, (uint32_t)slot, what == RAFT_PROMOTE) ? ERR_OK : ERR_AGAIN;
}

enum err raft_node_change(struct raft_node *n, uint64_t now_ms, enum raft_change what, uint64_t id, const char *label)
{
	struct raft_members changed = n->members;
	struct buf bytes = { NULL, 0, 0 };
	int slot = members_find(&changed, id);
	n->now_ms = now_ms;
	enum err e = raft_node_may_change(n, what, id);
	if (e != ERR_OK)
		return e;
	if (what == RAFT_ADD) {
		n->peers[changed.count] = initial_progress(n);
		changed.at[changed.count] = (struct raft_member){ .id = id };
		(void)snprintf(changed.at[changed.count++].label, RAFT_LABEL, "%s", label);
	} else if (what == RAFT_PROMOTE) {
		changed.at[slot].votes = true;
	} else {
		changed.at[slot] = changed.at[--changed.count];
		n->peers[slot] = n->peers[changed.count];
	}
	members_encode(&changed, &bytes);
	propose(n, RAFT_CHANGE, buf_span(&bytes));
	buf_free(&bytes);
	return ERR_OK;
}
