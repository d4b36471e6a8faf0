/* storage/raft/raft_node.c: the life of a node, whose business each event is, and what a follower does.
 *
 * 1. A follower says yes only to what is both durable here and known to be its leader's; it commits no more than the latter.
 * 2. A node that has just started elects nobody for an election timeout: it may have answered a leader a moment ago. */
#include "raft_impl.h"

struct raft_node *raft_node_new(const struct raft_node_config *config)
{
	struct raft_node *n = malloc(sizeof *n);
	ENSURE(n != NULL && config->id != 0 && config->window > 0);
	ENSURE(config->heartbeat_ms > 0 && config->heartbeat_ms < config->election_ms);
	*n = (struct raft_node){ .config = *config, .random = config->seed, .last = config->base, .commit = config->base.index,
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

bool raft_node_recall(struct raft_node *n, const struct raft_entry *entry)
{
	if (!raft_entry_fits(entry, n->last.term))
		return false;
	raft_note(n, n->last.index + 1, entry);
	return true;
}

void raft_node_recall_commit(struct raft_node *n, uint64_t index)
{
	n->commit = MAX_OF(n->commit, MIN_OF(index, n->last.index));
}

static void end_doubt(struct raft_node *n)
{
	if (n->promise.doubt.index == 0 || place_before((struct raft_place){ n->stored, raft_run_of(n, n->stored).term }, n->promise.doubt))
		return;
	n->promise.doubt = (struct raft_place){ 0, 0 };
	raft_promise(n, n->promise.term, n->promise.voted_for);
}

void raft_node_start(struct raft_node *n, uint64_t now_ms, const struct raft_promise *promise)
{
	bool alone = true;
	n->now_ms = now_ms;
	n->stored = n->last.index;
	n->promise = *promise;
	if (n->promise.term < n->last.term) /* a snapshot may be of a term that it has not heard of */
		n->promise = (struct raft_promise){ .term = n->last.term, .doubt = promise->doubt };
	n->quiet_ms = now_ms + n->config.election_ms;
	raft_wait(n);
	end_doubt(n);
	for (uint32_t i = 0; i < n->members.count; i++)
		alone = alone && (!n->members.at[i].votes || n->members.at[i].id == n->config.id);
	if (alone)
		elect_stand(n, false);
}

/* ---- following ---- */

static void acknowledge(struct raft_node *n)
{
	raft_send(n, n->leader, (struct raft_message){ RAFT_APPENDED, true, .place.index = MIN_OF(n->stored, n->follow.equal),
		  .round = n->follow.round, .sent_ms = n->follow.sent_ms });
}

static void refuse(struct raft_node *n, const struct raft_message *m)
{
	struct raft_place run = raft_run_of(n, m->place.index); /* all of a wrong term is suspect */
	uint64_t index = run.term == 0 ? n->last.index : MAX_OF(run.index - 1, n->commit);
	raft_send(n, m->from, (struct raft_message){ RAFT_APPENDED, .place.index = index, .round = m->round, .sent_ms = m->sent_ms });
}

static bool contradicts(const struct raft_node *n, struct raft_place place)
{
	return place.index >= raft_base(n).index && place.index <= n->commit && raft_run_of(n, place.index).term != place.term;
}

bool raft_node_lacks(const struct raft_node *n, struct raft_place committed)
{
	return committed.index > n->commit && (committed.index > n->last.index || raft_run_of(n, committed.index).term != committed.term);
}

static bool follow(struct raft_node *n, const struct raft_message *m)
{
	bool brings = m->entry.type != RAFT_NO_ENTRY;
	const struct raft_place end = brings ? (struct raft_place){ m->place.index + 1, m->entry.term } : m->place;
	if (end.term > m->term || (brings && !raft_entry_fits(&m->entry, m->place.term)))
		return true;
	if (n->role == ROLE_LEADER || contradicts(n, m->place) || contradicts(n, end))
		return false;
	if (n->leader != m->from)
		raft_become(n, ROLE_FOLLOWER);
	n->leader = m->from;
	n->quiet_ms = n->now_ms + n->config.election_ms;
	raft_wait(n);
	if (raft_node_lacks(n, m->place)) {
		refuse(n, m);
		return true;
	}
	bool news = raft_node_lacks(n, end);
	if (news)
		raft_write(n, end.index, &m->entry);
	n->follow.equal = MAX_OF(n->follow.equal, end.index);
	n->follow.round = m->round;
	n->follow.sent_ms = MAX_OF(n->follow.sent_ms, m->sent_ms);
	n->commit = MAX_OF(n->commit, MIN_OF(m->commit, n->follow.equal));
	if (!news)
		acknowledge(n);
	return true;
}

/* ---- events ---- */

void raft_node_stored(struct raft_node *n)
{
	ENSURE(n->writes > 0);
	n->writes--;
	/* Each write makes the log longer by one at most. So none of those to come touches this entry, however often it was cut. */
	n->stored = MAX_OF(n->stored, n->last.index - MIN_OF(n->writes, n->last.index));
	end_doubt(n);
	if (n->role == ROLE_LEADER)
		lead_commit(n);
	else if (n->follow.equal > 0)
		acknowledge(n);
}

bool raft_node_receive(struct raft_node *n, uint64_t now_ms, const struct raft_message *m)
{
	n->now_ms = now_ms;
	if (m->to != n->config.id || m->from == 0 || m->from == m->to || m->term > UINT64_MAX / 2 || m->place.index > UINT64_MAX / 2)
		return true;
	if (m->kind == RAFT_POLL || m->kind == RAFT_VOTE) {
		elect_asked(n, m);
		return true;
	}
	if (m->term < n->promise.term) {
		/* So that it steps down. Not as an answer to entries: by the time this arrives it may lead in our term. */
		if (m->kind == RAFT_APPEND)
			raft_send(n, m->from, (struct raft_message){ .kind = RAFT_VOTED });
		return true;
	}
	if (m->term > n->promise.term && !(m->kind == RAFT_POLLED && m->yes)) {
		raft_become(n, ROLE_FOLLOWER);
		raft_promise(n, m->term, 0);
	}
	if (m->kind == RAFT_APPEND)
		return follow(n, m);
	if (m->kind == RAFT_APPENDED && n->role == ROLE_LEADER)
		lead_answered(n, m);
	else if (m->kind == RAFT_POLLED || m->kind == RAFT_VOTED)
		elect_answered(n, m);
	else if (m->kind == RAFT_OFFER && raft_node_lacks(n, m->place))
		n->config.hooks.offer(n->config.hooks.ctx, m->from);
	else if (m->kind == RAFT_TAKE_OVER && m->from == n->leader)
		elect_stand(n, true);
	return true;
}

void raft_node_tick(struct raft_node *n, uint64_t now_ms)
{
	n->now_ms = now_ms;
	if (now_ms < raft_node_next_ms(n))
		return;
	if (n->role == ROLE_LEADER)
		lead_beat(n);
	else if (now_ms >= n->election_ms)
		elect_stand(n, false);
	else
		elect_ask(n);
}

void raft_node_gone(struct raft_node *n, uint64_t now_ms, uint64_t id)
{
	int place = members_find(&n->members, id);
	n->now_ms = now_ms;
	if (n->role == ROLE_LEADER && place >= 0)
		n->peers[place].disconnected = true;
	if (n->role != ROLE_FOLLOWER || n->leader != id || !members_vote(&n->members, n->config.id))
		return;
	/* The others may have received the last heartbeat a moment later. All stand in turn, or the vote would be split. */
	n->election_ms = n->quiet_ms + n->config.heartbeat_ms / 5;
	for (uint32_t i = 0; i < n->members.count; i++)
		if (n->members.at[i].votes && n->members.at[i].id < n->config.id && n->members.at[i].id != id)
			n->election_ms += n->config.heartbeat_ms * 3 / 2;
}

/* ---- looking ---- */

uint64_t raft_node_next_ms(const struct raft_node *n)
{
	return n->role == ROLE_LEADER ? n->beat_ms : n->role == ROLE_FOLLOWER ? n->election_ms : MIN_OF(n->beat_ms, n->election_ms);
}

uint64_t raft_node_commit(const struct raft_node *n) { return n->commit; }
uint64_t raft_node_leader(const struct raft_node *n) { return n->leader; }
const struct raft_members *raft_node_members(const struct raft_node *n) { return &n->members; }
