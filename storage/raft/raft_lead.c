/* storage/raft/raft_lead.c: what a leader does: copy its log, count, change the members, hand over.
 *
 * 1. Its first entry is a barrier. Until a majority has that, it commits nothing and changes no member.
 * 2. It sends ahead without waiting. A heartbeat follows the last entry sent, so it is refused where one was lost.
 * 3. A member that says it has less than it had is believed: its disk was damaged.
 * 4. No member gets the entry that removes it. Else it could have the longest log, and neither stand nor vote for another. */
#include "raft_impl.h"

static bool is_self(const struct raft_node *n, uint32_t place) { return n->members.at[place].id == n->config.id; }
bool raft_node_takes_work(const struct raft_node *n) { return n->role == ROLE_LEADER && n->lead.heir_ms == 0; }

static void send_append(struct raft_node *n, uint32_t place, struct raft_entry entry)
{
	const struct raft_peer *p = &n->peers[place];
	raft_send(n, n->members.at[place].id, (struct raft_message){ RAFT_APPEND, .place = { p->next - 1, raft_run_of(n, p->next - 1).term },
		  .commit = n->commit, .round = p->round, .sent_ms = n->now_ms, .entry = entry });
}

/* All that it lacks and has room for; `beat`: a heartbeat where that is nothing. */
static void feed(struct raft_node *n, uint32_t place, bool beat)
{
	struct raft_peer *p = &n->peers[place];
	if (is_self(n, place))
		return;
	if (p->next <= raft_base(n).index) {
		p->next = raft_base(n).index + 1;
		p->probing = true;
	}
	while (!p->probing && p->next <= n->last.index && p->next <= p->match + n->config.window) {
		struct raft_entry entry = { .term = raft_run_of(n, p->next).term };
		if (!n->config.hooks.read(n->config.hooks.ctx, n->members.at[place].id, p->next, &entry))
			break;
		send_append(n, place, entry);
		p->next++;
		beat = false;
	}
	if (beat)
		send_append(n, place, (struct raft_entry){ .type = RAFT_NO_ENTRY });
}

static void propose(struct raft_node *n, enum raft_type type, struct span bytes)
{
	raft_write(n, n->last.index + 1, &(struct raft_entry){ type, n->promise.term, bytes });
	for (uint32_t i = 0; i < n->members.count; i++)
		feed(n, i, type != RAFT_COMMAND);
}

static struct raft_peer peer_unknown(const struct raft_node *n)
{
	return (struct raft_peer){ .next = n->last.index + 1, .probing = true };
}

void lead_begin(struct raft_node *n)
{
	raft_become(n, ROLE_LEADER);
	n->lead.barrier = n->last.index + 1;
	n->lead.since_ms = n->now_ms;
	n->lead.heir_ms = members_vote(&n->members, n->config.id) ? 0 : UINT64_MAX; /* a standby hands over from the start */
	n->beat_ms = n->now_ms + n->config.heartbeat_ms;
	for (uint32_t i = 0; i < n->members.count; i++)
		n->peers[i] = peer_unknown(n);
	propose(n, RAFT_BARRIER, span_of(NULL, 0));
}

void lead_commit(struct raft_node *n)
{
	uint64_t has[RAFT_MEMBERS_MAX] = { 0 };
	for (uint32_t i = 0; i < n->members.count; i++)
		has[i] = is_self(n, i) ? n->stored : n->peers[i].match;
	uint64_t index = members_agree(&n->members, has);
	if (index >= n->lead.barrier)
		n->commit = MAX_OF(n->commit, index);
}

/* A majority has followed it at this time or later. For the `lease`, only connected members count. */
static uint64_t followed_ms(const struct raft_node *n, uint64_t now_ms, bool lease)
{
	uint64_t heard[RAFT_MEMBERS_MAX] = { 0 };
	for (uint32_t i = 0; i < n->members.count; i++)
		heard[i] = is_self(n, i) ? now_ms : lease && n->peers[i].disconnected ? 0 : n->peers[i].heard_ms;
	return members_agree(&n->members, heard);
}

bool raft_node_sure(const struct raft_node *n, uint64_t now_ms)
{
	uint64_t since_ms = n->role == ROLE_LEADER && n->commit >= n->lead.barrier ? followed_ms(n, now_ms, true) : 0;
	return since_ms > 0 && now_ms < since_ms + n->config.election_ms * 4 / 5;
}

void lead_beat(struct raft_node *n)
{
	if (n->now_ms >= MAX_OF(followed_ms(n, n->now_ms, false), n->lead.since_ms) + n->config.election_ms) {
		raft_become(n, ROLE_FOLLOWER);
		return;
	}
	if (n->now_ms >= n->lead.heir_ms)
		n->lead.heir_ms = 0;
	n->beat_ms = n->now_ms + n->config.heartbeat_ms;
	for (uint32_t i = 0; i < n->members.count; i++)
		feed(n, i, true);
}

static void refused(struct raft_node *n, uint32_t place, uint64_t equal_at_most)
{
	struct raft_peer *p = &n->peers[place];
	bool too_far = p->probing && p->next <= raft_base(n).index + 1;
	p->round++;
	p->probing = true;
	p->match = MIN_OF(p->match, equal_at_most);
	p->next = MIN_OF(p->next, equal_at_most + 1);
	if (too_far)
		raft_send(n, n->members.at[place].id, (struct raft_message){ RAFT_OFFER, .place = raft_base(n) });
	else
		feed(n, place, true);
}

void lead_answered(struct raft_node *n, const struct raft_message *m)
{
	int found = members_find(&n->members, m->from);
	if (found < 0 || m->place.index > n->last.index || m->sent_ms > n->now_ms)
		return;
	uint32_t place = (uint32_t)found;
	struct raft_peer *p = &n->peers[place];
	p->disconnected = false;
	p->heard_ms = MAX_OF(p->heard_ms, m->sent_ms);
	if (!m->yes) {
		if (m->round == p->round)
			refused(n, place, m->place.index);
		return;
	}
	p->probing = p->probing && m->round != p->round;
	p->match = MAX_OF(p->match, m->place.index);
	p->next = MAX_OF(p->next, p->match + 1);
	lead_commit(n);
	feed(n, place, false);
	bool heir = n->lead.heir_ms > 0 && n->members.at[place].votes && (n->lead.heir == 0 || n->lead.heir == m->from);
	if (heir && p->match == n->last.index) {
		raft_become(n, ROLE_FOLLOWER); /* whenever this arrives, there is a new leader at once */
		raft_send(n, m->from, (struct raft_message){ .kind = RAFT_TAKE_OVER });
	}
}

void raft_node_resume(struct raft_node *n, uint64_t now_ms, uint64_t id)
{
	int place = members_find(&n->members, id);
	n->now_ms = now_ms;
	if (n->role == ROLE_LEADER && place >= 0)
		feed(n, (uint32_t)place, true);
}

enum err raft_node_submit(struct raft_node *n, uint64_t now_ms, enum raft_type type, struct span bytes)
{
	ENSURE(type == RAFT_COMMAND || type == RAFT_BARRIER);
	n->now_ms = now_ms;
	if (!raft_node_takes_work(n))
		return ERR_UNAVAILABLE;
	propose(n, type, bytes);
	return ERR_OK;
}

enum err raft_node_transfer(struct raft_node *n, uint64_t now_ms, uint64_t id)
{
	bool any = false;
	n->now_ms = now_ms;
	if (!raft_node_takes_work(n))
		return ERR_UNAVAILABLE;
	for (uint32_t i = 0; i < n->members.count; i++)
		any = any || (n->members.at[i].votes && !is_self(n, i) && (id == 0 || id == n->members.at[i].id));
	if (!any)
		return ERR_NOT_FOUND;
	n->lead.heir = id;
	n->lead.heir_ms = now_ms + n->config.election_ms;
	lead_beat(n); /* who answers is alive */
	return ERR_OK;
}

/* ---- members ---- */

uint64_t raft_node_match(const struct raft_node *n, uint64_t id)
{
	int place = members_find(&n->members, id);
	return place < 0 ? 0 : n->peers[place].match;
}

static bool keeps_up(const struct raft_node *n, uint32_t place)
{
	const struct raft_peer *p = &n->peers[place];
	return is_self(n, place) || (!p->probing && p->match + n->config.window >= n->commit && n->now_ms < p->heard_ms + n->config.election_ms);
}

bool raft_node_keeps_up(const struct raft_node *n, uint64_t id)
{
	int place = members_find(&n->members, id);
	return place >= 0 && keeps_up(n, (uint32_t)place);
}

/* Would the group go on with this vote more, or less? */
static bool survives(const struct raft_node *n, uint32_t place, bool votes)
{
	struct raft_members then = n->members;
	uint64_t there[RAFT_MEMBERS_MAX] = { 0 };
	then.at[place].votes = votes;
	for (uint32_t i = 0; i < then.count; i++)
		there[i] = keeps_up(n, i);
	return (there[place] || !votes) && members_agree(&then, there) > 0;
}

enum err raft_node_may_change(const struct raft_node *n, enum raft_change what, uint64_t id)
{
	int place = members_find(&n->members, id);
	if (!raft_node_takes_work(n))
		return ERR_UNAVAILABLE;
	if (id == 0 || id == n->config.id)
		return ERR_INVALID_INPUT;
	if (n->commit < n->lead.barrier || n->commit < n->members_index)
		return ERR_AGAIN;
	if (what == RAFT_ADD)
		return place >= 0 ? ERR_EXISTS : n->members.count == RAFT_MEMBERS_MAX ? ERR_TOO_BIG : ERR_OK;
	if (place < 0)
		return ERR_NOT_FOUND;
	if (what == RAFT_PROMOTE && n->members.at[place].votes)
		return ERR_EXISTS;
	return survives(n, (uint32_t)place, what == RAFT_PROMOTE) ? ERR_OK : ERR_AGAIN;
}

enum err raft_node_change(struct raft_node *n, uint64_t now_ms, enum raft_change what, uint64_t id, const char *label)
{
	struct raft_members then = n->members;
	struct buf bytes = { NULL, 0, 0 };
	int place = members_find(&then, id);
	n->now_ms = now_ms;
	enum err e = raft_node_may_change(n, what, id);
	if (e != ERR_OK)
		return e;
	if (what == RAFT_ADD) {
		n->peers[then.count] = peer_unknown(n);
		then.at[then.count] = (struct raft_member){ .id = id };
		(void)snprintf(then.at[then.count++].label, RAFT_LABEL, "%s", label);
	} else if (what == RAFT_PROMOTE) {
		then.at[place].votes = true;
	} else {
		then.at[place] = then.at[--then.count];
		n->peers[place] = n->peers[then.count];
	}
	members_encode(&then, &bytes);
	propose(n, RAFT_CHANGE, buf_span(&bytes));
	buf_free(&bytes);
	return ERR_OK;
}
