/* storage/raft/raft_elect.c: elections.
 *
 *   silence -> poll -> a majority would -> new term, ask -> a majority has -> lead
 *
 * 1. A term is raised only where a majority would vote, so a node that was cut off disturbs nobody.
 * 2. Whoever is asked votes, also a standby or a stranger: who asks may know of a later change, and counts its own voters only.
 * 3. A standby stands too, after the voters have had their turn. It may have the longest log, and then refuses every candidate that
 *    counts it as a voter. Its own vote does not count, and it leads only until a voter has its log. */
#include "raft_impl.h"

static bool has_majority(const struct raft_node *n)
{
	uint64_t granted[RAFT_MEMBERS_MAX];
	for (uint32_t i = 0; i < RAFT_MEMBERS_MAX; i++)
		granted[i] = n->peers[i].granted || n->members.at[i].id == n->config.id;
	return members_agree(&n->members, granted) > 0;
}

void elect_ask(struct raft_node *n)
{
	bool poll = n->role == ROLE_POLLING;
	const struct raft_message m = { poll ? RAFT_POLL : RAFT_VOTE, n->invited, .term = n->promise.term + poll, .place = n->last };
	n->beat_ms = n->now_ms + n->config.heartbeat_ms;
	for (uint32_t i = 0; i < n->members.count; i++)
		if (n->members.at[i].votes && n->members.at[i].id != n->config.id && !n->peers[i].granted)
			raft_send(n, n->members.at[i].id, m);
}

static void run(struct raft_node *n)
{
	raft_become(n, ROLE_CANDIDATE);
	raft_promise(n, n->promise.term + 1, n->config.id);
	if (has_majority(n))
		lead_begin(n);
	else
		elect_ask(n);
}

void elect_stand(struct raft_node *n, bool invited)
{
	if (n->writes > 0) { /* its barrier would wait behind them, and the disk may hang */
		n->election_ms = MAX_OF(n->now_ms, n->quiet_ms) + 1 + raft_random(n, n->config.heartbeat_ms);
		return;
	}
	if (members_find(&n->members, n->config.id) < 0 || n->promise.doubt.index > 0) {
		raft_become(n, ROLE_FOLLOWER);
		raft_wait(n);
		return;
	}
	raft_become(n, ROLE_POLLING);
	n->invited = invited;
	if (invited || has_majority(n))
		run(n);
	else
		elect_ask(n);
}

void elect_asked(struct raft_node *n, const struct raft_message *m)
{
	const struct raft_promise *p = &n->promise;
	if (!m->yes && (n->role == ROLE_LEADER || n->now_ms < n->quiet_ms))
		return;
	bool later = m->term > p->term;
	bool open = later || (m->term == p->term && (p->voted_for == 0 || p->voted_for == m->from));
	bool yes = open && !place_before(m->place, n->last) && !place_before(m->place, p->doubt);
	if (m->kind == RAFT_POLL) { /* a no has our term: the longest log may be with a node that has missed some */
		raft_send(n, m->from, (struct raft_message){ RAFT_POLLED, yes, .term = yes ? m->term : p->term });
		return;
	}
	if (later || (yes && p->voted_for == 0)) {
		raft_become(n, ROLE_FOLLOWER);
		raft_promise(n, m->term, yes ? m->from : 0);
		if (yes)
			raft_wait(n);
	}
	raft_send(n, m->from, (struct raft_message){ .kind = RAFT_VOTED, .yes = yes });
}

void elect_answered(struct raft_node *n, const struct raft_message *m)
{
	bool poll = m->kind == RAFT_POLLED;
	int place = members_find(&n->members, m->from);
	if (!m->yes || place < 0 || n->role != (poll ? ROLE_POLLING : ROLE_CANDIDATE) || m->term != n->promise.term + poll)
		return;
	n->peers[place].granted = true;
	if (has_majority(n))
		(poll ? run : lead_begin)(n);
}
