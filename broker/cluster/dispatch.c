/* broker/cluster/dispatch.c: see dispatch.h. */
#include "broker/session/memory.h"
#include "node_impl.h"
#include "wire/msg/detached.h"

enum {
	QUEUED_BYTES = 4 << 20,  /* of entries in one link, plus one entry */
	BACKLOG_MIN = 1 << 20,   /* of uncommitted bytes: always allowed */
	BACKLOG_WINDOWS = 8,     /* a window is at least an eighth of an election timeout of traffic */
	BACKLOG_CAP_SHARE = 64,  /* the backlog is at most memory_cap divided by this */
	SMALLER_CAP_SHARE = 16,  /* and at most the smaller memory_cap of another node divided by this */
	SMALL_FRAME = 16 << 10,
	TINY_FRAME = 1 << 10,    /* a submission of this size never waits if its connection has no other under way */
};

/* The bytes of entries that this peer can be given at once. It holds each entry several times, and cannot refuse one.
 * The leader's own limits already suit a peer that has as much memory. */
static uint64_t room_of(const struct node *n, const struct node_state *peer)
{
	const uint64_t own_cap = n->state.memory_cap;
	const bool is_smaller = peer->memory_cap != 0 && (own_cap == 0 || peer->memory_cap < own_cap);
	return is_smaller ? MAX_OF(peer->memory_cap / SMALLER_CAP_SHARE, (uint64_t)BACKLOG_MIN) : UINT64_MAX;
}

/* ---- Raft's messages ---- */

/* Entries stay on the link that has some under way, or they would overtake each other. */
static uint32_t rank(const struct node *n, const struct node_link *l)
{
	bool fresh = n->now_ms < l->heard_ms + n->config.election_ms;
	return 4u * fresh + 2u * !pace_delivered(&l->pace, LANE_ENTRIES) + l->dialled;
}

/* The link for entries to the peer of `control`. NULL: there is none now. */
static struct node_link *entry_link(const struct node *n, struct node_link *control)
{
	struct node_link *best = NULL;
	if (!control || !control->paced)
		return control;
	for (struct node_link *l = n->links.first; l; l = l->next)
		if (l->bulk && l->paced && l->state.id == control->state.id && link_counts(n, l) && (!best || rank(n, l) > rank(n, best)))
			best = l;
	return best;
}

bool dispatch_takes(void *ctx, uint64_t to, uint64_t in_flight)
{
	struct node_link *control = link_to(ctx, to), *l = entry_link(ctx, control);
	if (l)
		l->starved = link_entries_queued(l) > QUEUED_BYTES;
	return l && !l->starved && !(control->state.flags & NODE_STUCK) && in_flight < room_of(ctx, &control->state);
}

void dispatch_resume(struct node *n)
{
	for (struct node_link *l = n->links.first; l && n->log; l = l->next) {
		if (l->starved && link_entries_queued(l) <= QUEUED_BYTES / 4) {
			l->starved = false;
			log_resume(n->log, l->state.id);
		}
	}
}

static struct node_msg message_of(const struct raft_message *m)
{
	return (struct node_msg){ NODE_RAFT, m->entry.bytes, .raft = { (uint8_t)m->kind, m->yes, m->from, m->to, m->term,
								       m->position.index, m->position.term, m->commit, m->round, m->sent_ms, 0 } };
}

/* Raft's own heartbeat names the last entry sent, and a follower would refuse it if it arrived before that entry. This one names the start
 * of the log, which every follower has. Its round is not the current one, so its answer renews the lease and ends no probe. */
static void send_overtaking_heartbeat(struct node_link *control, const struct raft_message *m)
{
	struct node_msg beat = message_of(m);
	beat.bytes = span_of(NULL, 0);
	beat.raft.place_index = beat.raft.place_term = 0;
	beat.raft.round = UINT64_MAX;
	control->raft.beat_ms = m->sent_ms;
	link_say(control, &beat);
}

void dispatch_send(void *ctx, const struct raft_message *m)
{
	struct node *n = ctx;
	struct node_link *control = link_to(n, m->to), *l = entry_link(n, control);
	struct node_msg msg = message_of(m);
	if (m->kind == RAFT_TIMEOUT_NOW)
		msg.raft.cause = elections_hand_over(n, m->term);

	bool append = m->kind == RAFT_APPEND, heartbeat = append && m->entry.bytes.len == 0, paced = l && l->paced;
	if (paced && (l->raft.term != m->term || (append && l->raft.round != m->round))) { /* Raft has given up on what is queued */
		pace_drop(&l->pace, LANE_ENTRIES);
		l->raft.term = m->term;
		l->raft.round = m->round;
	}
	if (paced && append && !(heartbeat && pace_delivered(&l->pace, LANE_ENTRIES))) {
		ENSURE(l->bulk);
		link_queue(l, LANE_ENTRIES, &msg);
		l->pace.lanes[LANE_ENTRIES].confirm |= heartbeat;
		if (heartbeat || m->sent_ms > control->raft.beat_ms + 2 * n->shortest_ms / LOG_BEATS)
			send_overtaking_heartbeat(control, m);
	} else if (control) {
		control->raft.beat_ms = append ? m->sent_ms : control->raft.beat_ms;
		link_say(control, &msg);
	}
}

/* ---- new work ---- */

static uint64_t majority_carries(const struct node *n, uint32_t windows)
{
	const struct raft_members *members = log_members(n->log);
	uint64_t carries[RAFT_MEMBERS_MAX] = { 0 };
	for (uint32_t i = 0; i < members->count; i++) {
		const struct node_link *l = entry_link(n, link_to(n, members->at[i].id));
		if (members->at[i].id == n->state.id || (l && !l->paced))
			carries[i] = UINT64_MAX;
		else if (l)
			carries[i] = windows * l->pace.window;
	}
	return members_quorum(members, carries);
}

bool dispatch_is_full(const struct node *n)
{
	const struct log_backlog backlog = log_backlog(n->log);
	return backlog.pending + backlog.uncommitted >= majority_carries(n, 1);
}

static uint64_t backlog_limit(const struct node *n)
{
	/* The log holds the backlog once, and the link to each follower holds it several times more. */
	uint64_t limit = memory_bound(n->shard, majority_carries(n, BACKLOG_WINDOWS), BACKLOG_CAP_SHARE);

	/* The whole backlog can become one entry. A member that has gone down will have to take that entry later. */
	for (const struct peer *p = n->peers; p < n->peers + n->peer_count; p++) {
		const uint64_t room = room_of(n, &p->last);
		if (room < limit && roster_named(n, p->address.name) && !peer_is_foreign(n, p))
			limit = room;
	}

	return MAX_OF(limit, (uint64_t)BACKLOG_MIN);
}

/* A pause of this connection would hold up renewals. Its outcomes are bounded by the leases, and taking new ones does wait. */
static bool reports_on_detached_leases(const struct request *r)
{
	const struct session *session = r->c->session;
	return r->frame->kind == FRAME_REPORT && session && session->features & FEATURE_DETACHED && !session->works;
}

/* Small frames pass large ones, but cannot fill the backlog alone: it is at most the next batch and two uncommitted ones. */
enum err dispatch_admit(struct node *n, const struct request *r)
{
	const struct frame *f = r->frame;
	struct dispatch *d = &n->dispatch;
	if (f->kind != FRAME_SUBMIT && f->kind != FRAME_PUBLISH && f->kind != FRAME_REPORT)
		return ERR_OK;
	if (reports_on_detached_leases(r))
		return ERR_OK;
	const struct log_backlog backlog = log_backlog(n->log);
	uint64_t bytes = backlog.pending + backlog.uncommitted, turn = n->shard->counters.turns_total;
	bool reserved = turn < d->until_turn && d->until_turn <= turn + 2; /* a new shard counts from 0 */
	if (bytes < BACKLOG_MIN && !reserved)
		return ERR_OK;
	uint64_t limit = backlog_limit(n);
	bool mine = reserved && d->next.slot == r->c->io.slot && d->next.generation == r->c->io.generation;
	size_t size = f->meta.len + f->payload.len;
	bool tiny = size <= TINY_FRAME && f->kind == FRAME_SUBMIT && r->c->traffic->unanswered == 0;
	if (tiny || (size <= SMALL_FRAME && backlog.pending < limit / 4) || (bytes < limit && (mine || !reserved))) {
		d->until_turn = mine ? 0 : d->until_turn;
		return ERR_OK;
	}
	if (mine || (!reserved && r->c->traffic->retries > 0))
		*d = (struct dispatch){ r->c->io, turn + 2 };
	n->more = n->more || bytes < limit; /* the other connection has its turn, or is gone */
	return ERR_AGAIN;
}
