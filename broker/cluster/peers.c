/* broker/cluster/peers.c: keeps connections to the other nodes, exchanges states with them, and dispatches their messages.
 *
 * 1. Each node connects to each other node, and either link is enough. So a node can change its address without a configuration change.
 * 2. From a node with another store, another incarnation or conflicting settings (conflict.h), only the state is accepted. */
#include <errno.h>

#include "broker/activity/activity.h"
#include "broker/blobs/blob_service.h"
#include "node_impl.h"
#include "wire/base/backoff.h"
#include "wire/base/local_address.h"

enum { PULL_LINGERS = 10 /* in election timeouts: time for the other node to open its snapshot */ };
enum { ACTIVITY_QUEUED_MAX = 4 << 20 }; /* a link with more bytes waiting gets no figures for the charts */

static struct node *owner_of(const struct node_link *l) { return CONTAINER_OF(l->all, struct node, links); }

static bool is_foreign(const struct node *n, const struct node_state *other)
{
	if (!other->store || !n->state.store)
		return false;
	return other->store != n->state.store || other->incarnation != n->state.incarnation;
}

/* Is more than its state accepted from the node at this link? Its id is 0 until its first state has arrived. */
static bool is_accepted(const struct node *n, const struct node_link *l)
{
	return l->state.id != 0 && !l->conflicts && !is_foreign(n, &l->state);
}

bool link_counts(const struct node *n, const struct node_link *l)
{
	return l->stage == LINK_OPEN && !l->gone && is_accepted(n, l);
}

bool peer_is_foreign(const struct node *n, const struct peer *p) { return is_foreign(n, &p->last); }

static bool is_fresh(const struct node *n, const struct node_link *l)
{
	return n->now_ms < l->heard_ms + n->config.election_ms;
}

/* A fresh link beats one that is not. Among equals, the one that this node opened wins. */
static int rank(const struct node *n, const struct node_link *l) { return 2 * is_fresh(n, l) + l->dialled; }

static struct node_link *better(const struct node *n, struct node_link *best, struct node_link *l)
{
	if (l->bulk || !link_counts(n, l))
		return best;
	return !best || rank(n, l) > rank(n, best) ? l : best;
}

struct node_link *link_to(const struct node *n, uint64_t id)
{
	struct node_link *best = NULL;
	for (struct node_link *l = n->links.first; l; l = l->next)
		if (l->state.id == id)
			best = better(n, best, l);
	return best;
}

struct node_link *link_named(const struct node *n, const char *name)
{
	struct node_link *best = NULL;
	for (struct node_link *l = n->links.first; l; l = l->next)
		if (strcmp(l->peer.name, name) == 0)
			best = better(n, best, l);
	return best;
}

struct node_link *link_with(const struct node *n, uint32_t flags)
{
	struct node_link *best = NULL;
	for (struct node_link *l = n->links.first; l; l = l->next) {
		const bool usable = better(n, NULL, l) && is_fresh(n, l);
		if (!usable || (l->state.flags & flags) != flags)
			continue;

		if (!best || l->state.term > best->state.term)
			best = l;
	}
	return best;
}

static struct peer *peer_named(struct node *n, const char *name)
{
	for (struct peer *p = n->peers; p < n->peers + n->peer_count; p++)
		if (strcmp(p->address.name, name) == 0)
			return p;
	return NULL;
}

/* A member that is down counts with what it announced last. One that this process has never heard counts as 0. */
uint32_t peers_format(const struct shard *s)
{
	const struct node *n = node_of(s);
	const struct raft_members *members = log_members(s->log);

	uint32_t least = n->state.format;
	for (const struct raft_member *m = members->at; m < members->at + members->count; m++) {
		uint32_t format = label_is_of(m->label, n->self.name) ? n->state.format : 0;
		for (const struct peer *p = n->peers; p < n->peers + n->peer_count; p++)
			if (label_is_of(m->label, p->address.name))
				format = p->last.format;
		least = MIN_OF(least, format);
	}
	return least;
}

/* Logs a problem with a peer, unless it is the same as the last one. */
static void trouble(struct node *n, struct peer *p, enum shard_level level, const char *text)
{
	uint64_t hash = bytes_hash(span_str(text), 0);
	if (p->trouble != hash)
		node_note(n, level, "link", "%s at %s: %s", p->address.name, p->address.url, text);
	p->trouble = hash;
}

/* ---- Raft ---- */

static void on_raft(struct node *n, struct node_link *l, const struct node_raft *m, struct span batch)
{
	const struct raft_message message = {
		.kind = (enum raft_kind)m->kind, .yes = m->yes, .from = m->from, .to = m->to, .term = m->term,
		.position = { m->place_index, m->place_term }, .commit = m->commit,
		.round = m->round, .sent_ms = m->sent_ms, .entry = { .bytes = batch }, .election_ms = l->election_ms,
	};

	ENSURE(l->state.id != 0 && !l->conflicts && !is_foreign(n, &l->state));
	if (lineage_is_stale(n))
		return;

	elections_hear_raft(n, m);

	/* A new term or vote is written in the loop, which would then stop relaying. */
	const bool may_write_hard_state = m->kind != RAFT_APPEND || m->term > n->standing.term;
	if (health_disk_hangs(n) && !n->standing.leads && may_write_hard_state)
		return;
	if (!n->log || m->from != l->state.id)
		return;

	health_acked(n, m);
	if (l->state.store != 0 && !log_receive(n->log, &message))
		link_refuse(l, "log entry %llu was damaged when it arrived", (unsigned long long)m->place_index + 1);
}

/* ---- states ---- */

static uint32_t own_flags(const struct node *n)
{
	const struct log_standing *standing = &n->standing;
	uint32_t flags = (n->snapshot.active ? NODE_PULLS : 0) | (n->currency.backs_up ? NODE_BACKS_UP : 0);
	if (n->cordon.is_set)
		flags |= NODE_CORDONED;
	if (!n->log)
		return flags | (n->upkeep.retry_ms != 0 ? NODE_STUCK : 0);

	const bool log_complete = !standing->lost_tail && !standing->hurt && !n->snapshot.active;
	flags |= NODE_HAS_LOG;
	if (log_complete && copies_complete(n))
		flags |= NODE_WHOLE;

	if (standing->leads)
		flags |= NODE_LEADS;
	if (standing->leads && n->shard->leads && n->transfer.stage < TRANSFER_DRAINING)
		flags |= NODE_SERVES;

	if (standing->stuck)
		flags |= NODE_STUCK;
	if (log_own_room(n->log) != LOG_ROOM_OK)
		flags |= NODE_SHORT;
	return flags;
}

void peers_send_order(struct node_link *l, uint32_t flag)
{
	const struct node *n = owner_of(l);
	struct node_msg m = { .kind = NODE_STATE, .state = n->state };
	takeover_fill_state(n, &m.state);
	elections_fill_state(n, &m.state);
	currency_fill_state(n, l, &m.state);

	m.state.flags |= NODE_SERVES_RANGES | NODE_TAKES_BACK | NODE_SERVES_HISTORY | NODE_TAKES_CORDON | flag;
	if (!n->config.redirects)
		m.state.flags |= NODE_RELAYS;

	if (roster_named(n, l->peer.name)) {
		m.state.flags |= NODE_NAMES_YOU;
		if (members_find(log_members(n->log), l->state.id) >= 0)
			m.state.flags |= NODE_COUNTS_YOU;
	}
	if (lineage_disowns(n, l->peer.name))
		m.state.flags |= NODE_DISOWNS_YOU;

	link_say(l, &m);
}

static void send_state(struct node_link *l) { peers_send_order(l, 0); }

void peers_send_state(struct node *n)
{
	struct log_stats stats = { 0 };
	uint32_t flags = health_flags(n, own_flags(n)) | founding_flags(n) | history_flags(n) | lineage_fill_state(n);
	dispatch_resume(n);

	const bool unchanged = flags == n->state.flags && n->standing.sum == n->state.sum;
	if (unchanged && n->now_ms < n->state_ms)
		return;

	if (n->log)
		log_get_stats(n->log, &stats);
	n->state_ms = n->now_ms + n->shortest_ms / 2;
	n->state.flags = flags;
	n->state.term = n->standing.term;
	n->state.index = n->standing.index;
	n->state.lag = n->standing.lag;
	n->state.checkpoint = n->standing.checkpoint;
	n->state.sum = n->standing.sum;
	n->state.disk_free = stats.disk_free_bytes;
	if (n->shard)
		n->state.memory_cap = n->shard->config.memory_cap;
	n->state.blobs_decided = n->standing.leads && n->shard->blobs ? desk_decided(n->shard->blobs) : 0;
	n->state.blobs_index = copies_index(n);
	history_fill_state(n);
	view_share(n);
	spreads_forget(n, n->state.blobs_decided);

	for (struct node_link *l = n->links.first; l; l = l->next)
		if (l->stage == LINK_OPEN)
			send_state(l);
}

static void on_state(struct node *n, struct node_link *l, const struct node_state *state)
{
	struct peer *p = peer_named(n, l->peer.name);
	char conflict[CONFLICT_TEXT];
	bool news = state->id != l->state.id || state->flags != l->state.flags;

	l->state = *state;
	l->conflicts = conflict_between(n->self.name, n->state.settings, l->peer.name, state->settings, conflict);
	l->clock_ms = (int64_t)(state->wall_ms - io_wall_ms(n->io));
	takeover_hear(n, state);
	lineage_hear(n, l);
	if (news)
		n->tick_ms = 0;

	if (!p)
		return;
	p->last = *state;
	if (is_foreign(n, state)) {
		trouble(n, p, SHARD_ERROR, lineage_advice(n, l->peer.name, state));
		return;
	}

	names_hear(n, state);
	if (l->conflicts) {
		char text[CONFLICT_TEXT + 80];
		(void)snprintf(text, sizeof text, "incompatible settings: %s; make them equal and restart that node",
			       conflict);
		trouble(n, p, SHARD_ERROR, text);
		return;
	}

	if (n->shard && state->format < n->shard->state.format)
		trouble(n, p, SHARD_ERROR,
			"its version of hillockd cannot read the format of this cluster's store; upgrade that node");
	else if (l->dialled)
		p->trouble = p->pause_ms = 0;

	elections_hear_state(n, state);
	currency_hear(n, state);
	cordon_hear(n, state);
	moves_expect(n, state->subscriptions);
	if (state->flags & NODE_PULLS)
		n->pulled_ms = n->now_ms + (uint64_t)PULL_LINGERS * n->config.election_ms;
	if (news && n->log)
		log_resume(n->log, state->id);
}

static void on_message(struct node_link *l, const struct node_msg *m)
{
	struct node *n = owner_of(l);
	if (m->kind == NODE_GET || m->kind == NODE_DATA)
		progress_note(n, l, m);

	if (m->kind == NODE_STATE) {
		on_state(n, l, &m->state);
		return;
	}
	if (!is_accepted(n, l))
		return;

	if (m->kind == NODE_RAFT)
		on_raft(n, l, &m->raft, m->bytes);
	else if (m->kind == NODE_RELAY)
		relay_hear(&n->relay, l, m);
	else if (m->kind == NODE_GET && m->file.kind == FILE_HISTORY_LIST)
		history_list_asked(n, l, &m->file);
	else if (m->kind == NODE_DATA && m->file.kind == FILE_HISTORY_LIST)
		history_list_arrived(n, l, m);
	else if (m->kind == NODE_GET)
		give_asked(n, l, &m->file);
	else if (m->kind == NODE_DATA && m->file.ticket == n->repair.source.ticket)
		repair_data(n, l, m);
	else if (m->kind == NODE_DATA)
		pulls_data(n, l, m);
	else if (m->kind == NODE_TAKE)
		copies_take(n, l, &m->file);
	else if (m->kind == NODE_TAKEN)
		spread_taken(n, l, m->file.number);
	else if (m->kind == NODE_ACTIVITY && n->shard && n->shard->config.activity)
		activity_merge(n->shard->config.activity, m->bytes, n->shard->clock.date_ms);
}

/* ---- connecting ---- */

static const char *connect_failure(const struct node_link *l)
{
	if (l->res == -EADDRNOTAVAIL)
		return "its host name does not resolve";
	return l->res ? strerror(-l->res) : "it does not answer";
}

static void on_ended(struct node_link *l)
{
	struct node *n = owner_of(l);
	struct peer *p = l->dialled && !l->bulk ? peer_named(n, l->peer.name) : NULL;

	if (link_is_probe(l))
		front_probed(n, l);
	pulls_link_ended(n, l);
	repair_link_ended(n, l);
	gives_link_ended(n, l);
	relay_link_ended(&n->relay, l);

	const bool known_node = l->state.id != 0 && !is_foreign(n, &l->state);
	if (n->log && !l->bulk && known_node)
		log_disconnected(n->log, l->state.id);
	if (!l->bulk && known_node)
		elections_link_ended(n, l->state.id);
	if (!l->dialled && l->why[0])
		node_note(n, SHARD_DEBUG, "refused", "%s: %s", l->peer.url, l->why);
	if (!p)
		return;

	if (l->why[0])
		trouble(n, p, SHARD_ERROR, l->why);
	else if (!l->was_open)
		trouble(n, p, SHARD_INFO, connect_failure(l));

	p->dial_ms = n->now_ms + p->pause_ms;
	p->pause_ms = backoff_double(p->pause_ms + 1, 1, n->config.election_ms / 2); /* from 0: 2, 6, 14 ms, ... */
	n->tick_ms = MIN_OF(n->tick_ms, p->dial_ms);
}

/* Opens the main link to a peer first, and the bulk link only once the main one is usable. */
static void dial(struct node *n, struct peer *p)
{
	const struct node_link *main_link = NULL;
	const struct node_link *bulk_link = NULL;
	for (const struct node_link *l = n->links.first; l; l = l->next) {
		if (!l->dialled || strcmp(l->peer.name, p->address.name) != 0)
			continue;
		if (l->bulk)
			bulk_link = l;
		else
			main_link = l;
	}

	const bool due = n->now_ms >= p->dial_ms;
	if (!url_is_tls(p->address.url) && !url_is_local(p->address.url) && !n->config.plain)
		trouble(n, p, SHARD_ERROR,
			"a link to another machine needs TLS; use tls://, or set cluster_plain on a trusted network");
	else if (!main_link && !due)
		n->tick_ms = MIN_OF(n->tick_ms, p->dial_ms);
	else if (!main_link)
		links_dial(&n->links, &p->address, false);
	else if (!bulk_link && link_counts(n, main_link) && due)
		links_dial(&n->links, &p->address, true);

	if (main_link && bulk_link)
		p->dial_ms = n->now_ms + n->config.election_ms / 2;
}

static void add_peers(struct node *n, const struct raft_members *members)
{
	for (const struct raft_member *m = members->at; m < members->at + members->count; m++) {
		bool known = label_is_of(m->label, n->self.name);
		struct node_address address;
		for (uint32_t i = 0; i < n->peer_count && !known; i++)
			known = label_is_of(m->label, n->peers[i].address.name);
		if (known || address_read(m->label, &address))
			continue;

		ENSURE(n->peer_count < PEERS_MAX);
		n->peers[n->peer_count++] = (struct peer){ .address = address };
	}
}

/* An address in the `cluster` setting takes precedence over the one in the log. */
void peers_list(struct node *n)
{
	for (uint32_t i = n->peer_count; i-- > 0;)
		if (!founding_lists(n, n->peers[i].address.name) && !roster_named(n, n->peers[i].address.name))
			n->peers[i] = n->peers[--n->peer_count];

	add_peers(n, &n->group.founders);
	if (n->log)
		add_peers(n, log_members(n->log));
}

/* True if no node can need a snapshot or the entries before this node's checkpoint. */
static bool all_have_checkpoint(const struct node *n, const struct raft_members *members)
{
	for (const struct peer *p = n->peers; p < n->peers + n->peer_count; p++) {
		const bool keeps_its_log = (p->last.flags & (NODE_HAS_LOG | NODE_PULLS)) == NODE_HAS_LOG;
		if (!keeps_its_log || p->last.index < n->standing.checkpoint || members_find(members, p->last.id) < 0)
			return false;
	}
	return true;
}

static void advise(struct node *n)
{
	const struct raft_members *members = log_members(n->log);
	if (n->now_ms < n->pulled_ms && all_have_checkpoint(n, members))
		n->pulled_ms = 0;

	struct log_advice advice = { .pulled = n->now_ms < n->pulled_ms, .election_ms = n->shortest_ms };
	uint64_t has_space[RAFT_MEMBERS_MAX] = { 0 };
	uint32_t clocks = 0;
	uint32_t clocks_apart = 0;
	uint32_t short_disks = 0;
	for (uint32_t i = 0; i < members->count; i++) {
		const uint64_t id = members->at[i].id;
		const struct node_link *l = link_to(n, id);

		/* A node with a full disk needs a snapshot, not more entries. */
		for (const struct peer *p = n->peers; p < n->peers + n->peer_count; p++)
			if (p->last.id == id && !(p->last.flags & NODE_STUCK))
				advice.applied[i] = p->last.index;

		has_space[i] = l ? !(l->state.flags & NODE_SHORT) : id == n->state.id;
		if (!l)
			continue;

		short_disks += !has_space[i];
		clocks++;
		clocks_apart += l->clock_ms > CLOCK_OFF_MS || l->clock_ms < -CLOCK_OFF_MS;
	}

	/* With only one other clock, either of the two could be the wrong one. */
	if (clocks >= 2)
		n->clock_off = 2 * clocks_apart > clocks;

	advice.short_of_room = short_disks > 0 && members_quorum(members, has_space) == 0;
	advice.one_is_short = short_disks > 0;
	advice.shy = n->clock_off || n->cordon.is_set;
	log_advise(n->log, &advice);
}

/* Sums are compared only at the same checkpoint of the same store, and between equal releases. */
static bool has_different_sum(const struct node *n, const struct peer *p)
{
	const struct node_state *own = &n->state;
	if (p->last.checkpoint != own->checkpoint || p->last.sum == 0 || p->last.sum == own->sum)
		return false;
	return !peer_is_foreign(n, p) && strcmp(p->last.release, own->release) == 0;
}

/* Equal logs must produce equal states. If two nodes differ, either may be wrong, so a node stops only if two others agree. */
static void compare(struct node *n)
{
	const struct node_state *own = &n->state;
	if (own->sum == 0)
		return;

	uint32_t different[PEERS_MAX];
	for (uint32_t i = 0; i < n->peer_count; i++)
		different[i] = has_different_sum(n, &n->peers[i]) ? n->peers[i].last.sum : 0;

	uint32_t pair[2];
	if (!conflict_find_equal_sums(different, n->peer_count, pair))
		return;

	char text[320];
	(void)snprintf(text, sizeof text,
		       "this node's state at log entry %llu differs from that of %.63s and %.63s; "
		       "keep a copy of its data directory, and start it empty",
		       (unsigned long long)own->checkpoint, n->peers[pair[0]].address.name, n->peers[pair[1]].address.name);
	n->config.fatal(n->config.ctx, text, EILSEQ);
}

/* A node of version 0.2.0 does not pace its links, and has no charts. */
static void send_activity(void *ctx, struct span period)
{
	const struct node *n = ctx;
	const struct node_msg m = { .kind = NODE_ACTIVITY, .bytes = period };

	for (struct node_link *l = n->links.first; l; l = l->next) {
		const bool carries_figures = l->bulk && l->dialled && l->paced;
		if (carries_figures && link_counts(n, l) && pace_queued_all(&l->pace) < ACTIVITY_QUEUED_MAX)
			link_queue(l, LANE_FILES, &m);
	}
}

void peers_tick(struct node *n)
{
	compare(n);
	progress_tick(n);

	peers_list(n);
	for (uint32_t i = 0; i < n->peer_count; i++)
		dial(n, &n->peers[i]);

	if (n->log)
		advise(n);
	if (n->shard && n->shard->config.activity)
		activity_share(n->shard->config.activity, n->now_ms, send_activity, n);
}

void peers_open(struct node *n)
{
	const struct node_config *k = &n->config;
	n->group = (struct log_group){
		k->election_ms, k->keep_bytes,
		.ctx = n, .takes = dispatch_takes, .send = dispatch_send, .snapshot_needed = snapshot_needed,
	};
	n->links = (struct links){
		k->io, k->name, k->key, k->election_ms,
		.opened = send_state, .message = on_message, .ended = on_ended,
	};

	(void)snprintf(n->state.settings, sizeof n->state.settings, "%s", k->settings);
	links_open(&n->links);
}
