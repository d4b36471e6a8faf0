/* broker/cluster/view.c: the cluster's status for operators: the rows of `cluster show`, metrics, log lines and events.
 *
 * 1. The leader assesses every member (health.c) and sends that report in its state. Followers forward it one hop, so every node that is
 *    connected to the leader or to one of its followers gives the same answer.
 * 2. Without a report, a node shows what the others report about themselves. Without a leader, no node may stop. */
#include "broker/session/sysevent.h"
#include "node_impl.h"

static const struct peer *peer_of(const struct node *n, const char *name)
{
	for (const struct peer *p = n->peers; p < n->peers + n->peer_count; p++)
		if (strcmp(p->address.name, name) == 0)
			return p;
	return NULL;
}

const struct node_row *view_row(const struct node_report *report, const char *name)
{
	for (const struct node_row *r = report->rows; r < report->rows + report->count; r++)
		if (strcmp(r->name, name) == 0)
			return r;
	return NULL;
}

/* A follower cannot see acknowledgements. It can see that a node has no leader although there is one. */
static enum follower_health health_seen(const struct node *n, const struct node_state *node)
{
	if (n->standing.leads)
		return node == &n->state ? FOLLOWER_UP : health_of(n, node->id);
	return node->flags & NODE_NO_LEADER && link_with(n, NODE_SERVES) ? FOLLOWER_SILENT : FOLLOWER_UP;
}

static const char *absent_state(const struct node *n, const struct peer *p)
{
	char conflict[CONFLICT_TEXT];
	return peer_is_foreign(n, p) ? "foreign" : peer_conflicts(n, p, conflict) ? "incompatible" : "down";
}

/* The state of a node that is connected. */
static const char *state_of(const struct node *n, const struct node_state *node, enum follower_health health)
{
	bool votes = members_is_voter(log_members(n->log), node->id);
	char conflict[CONFLICT_TEXT];
	if (node == &n->state && node_conflicts(n, conflict) && !n->standing.leader)
		return "incompatible";
	if (node == &n->state && n->removed)
		return "removed";
	if (node == &n->state && n->founding.claimed_by[0])
		return "foreign";
	if (node->flags & NODE_STALLED)
		return "stalled";
	if (votes && health == FOLLOWER_SILENT && (node->flags & (NODE_HAS_LOG | NODE_STUCK)) != NODE_STUCK) /* else it waits for space */
		return "down";
	if (node->flags & (NODE_SHORT | NODE_STUCK))
		return "full";
	if (!votes)
		return "joining";
	if (health == FOLLOWER_STALLED && !(node->flags & NODE_PULLS))
		return "stalled";

	const bool has_everything = node->flags & NODE_WHOLE && !(node->flags & NODE_LACKS_HISTORY);
	return has_everything && health == FOLLOWER_UP ? "up" : "mending";
}

/* Adds the row of a peer, or with NULL of this node. A peer that is no member gets none. */
static void add_row(const struct node *n, const struct peer *p, struct node_report *out)
{
	const char *name = p ? p->address.name : n->self.name;
	const struct raft_member *named = roster_named(n, name);
	if ((!named && p) || out->count == NODE_ROWS)
		return;
	const struct node_link *l = p ? link_named(n, name) : NULL;
	const struct node_state *node = !p ? &n->state : l ? &l->state : &p->last;
	bool here = !p || (l && n->now_ms < l->heard_ms + 2 * (uint64_t)n->config.election_ms);
	bool voter = here ? members_is_voter(log_members(n->log), node->id) : named->votes;
	bool leads = here && node->flags & NODE_SERVES && node->term >= n->standing.term;
	enum follower_health health = here ? health_seen(n, node) : FOLLOWER_SILENT;
	struct node_row *r = &out->rows[out->count++];
	(void)snprintf(r->name, sizeof r->name, "%s", name);
	(void)snprintf(r->role, sizeof r->role, "%s", leads ? "leader" : voter ? "follower" : "standby");
	(void)snprintf(r->state, sizeof r->state, "%s", here ? state_of(n, node, health) : absent_state(n, p));
	r->lag = health == FOLLOWER_UP && node->flags & NODE_HAS_LOG ? node->lag : n->standing.index - MIN_OF(n->standing.index, node->index);
	r->counts = voter && health == FOLLOWER_UP && (node->flags & (NODE_WHOLE | NODE_STUCK)) == NODE_WHOLE;
	r->certificate = node->certificate;
	r->may_stop = !here || !voter || (health == FOLLOWER_SILENT && !leads); /* decide_stops has the last word */
	lineage_mark_row(n, node, r);
	out->short_lists += here && node->flags & NODE_LIST_SHORT;
}

static int by_name(const void *a, const void *b) { return strcmp(((const struct node_row *)a)->name, ((const struct node_row *)b)->name); }

static bool has_leader(const struct node_report *report)
{
	for (const struct node_row *r = report->rows; r < report->rows + report->count; r++)
		if (strcmp(r->role, "leader") == 0)
			return true;
	return false;
}

static uint32_t voters_up(const struct node_report *report)
{
	uint32_t up = 0;
	for (const struct node_row *r = report->rows; r < report->rows + report->count; r++)
		up += r->counts;
	return up;
}

/* Followers that all reach the leader may still not reach each other. Then the leader must not stop. */
static bool has_successor(const struct node *n, const struct node_report *report)
{
	for (const struct node_row *r = report->rows; r < report->rows + report->count; r++) {
		const struct node_link *l = link_named(n, r->name);
		uint32_t flags = l ? l->state.flags : n->state.flags;
		if (r->counts && strcmp(r->role, "leader") != 0 && !(flags & NODE_NEEDS_LEADER))
			return true;
	}
	return false;
}

static void protect_history(const struct node *n, struct node_report *report)
{
	for (struct node_row *r = report->rows; r < report->rows + report->count; r++) {
		if (strcmp(r->role, "stale") == 0 || !history_is_only_on(n, r->name))
			continue;
		r->may_stop = false;
		report->may_lose = 0;
	}
}

/* A node may stop if it takes no part in the majority, or if the other voters that count are a majority. A node whose certificate has
 * expired may not, because it could not come back. Clients of 0.2.0 see only may_lose, so that is 0 then. */
static void decide_stops(const struct node *n, struct node_report *report)
{
	const uint32_t up = voters_up(report), majority = report->voters / 2 + 1;
	const bool led = has_leader(report), settled = led && !n->removed && !n->standing.changing, successor = has_successor(n, report);
	report->may_lose = settled && successor ? up - MIN_OF(up, majority) : 0;
	for (struct node_row *r = report->rows; r < report->rows + report->count; r++) {
		bool needed = r->counts || strcmp(r->role, "leader") == 0;
		bool spare = settled && up >= majority + r->counts && (successor || !needed);
		if (r->certificate.expired && !r->may_stop)
			report->may_lose = 0;
		r->may_stop = (led && (r->may_stop || spare) && !r->certificate.expired) || strcmp(r->role, "stale") == 0;
	}
	protect_history(n, report);
}

static void own_report(const struct node *n, struct node_report *out)
{
	memset(out, 0, sizeof *out);
	add_row(n, NULL, out);
	for (const struct peer *p = n->peers; p < n->peers + n->peer_count; p++)
		add_row(n, p, out);
	qsort(out->rows, out->count, sizeof *out->rows, by_name);
	for (uint32_t i = 0; i < log_members(n->log)->count; i++)
		out->voters += log_members(n->log)->at[i].votes;
	decide_stops(n, out);
}

/* Made here as the leader, or received from the leader. Otherwise it has no rows. */
static void first_hand_report(const struct node *n, struct node_report *out)
{
	const struct node_link *l = n->log && !n->removed ? link_with(n, NODE_LEADS) : NULL;
	if (n->standing.leads)
		own_report(n, out);
	else if (l && l->state.term >= n->standing.term)
		*out = l->state.report;
	else
		memset(out, 0, sizeof *out);
}

void view_share(struct node *n) { first_hand_report(n, &n->state.report); }

static void report_of(const struct node *n, struct node_report *out)
{
	if (lineage_is_stale(n)) {
		own_report(n, out);
		return;
	}
	first_hand_report(n, out);
	for (const struct peer *p = n->peers; p < n->peers + n->peer_count && out->count == 0 && !n->removed; p++) {
		const struct node_link *l = link_named(n, p->address.name);
		if (l && n->now_ms < l->heard_ms + n->config.election_ms && l->state.term >= n->standing.term && !(l->state.flags & NODE_NO_LEADER))
			*out = l->state.report;
	}
	if (out->count == 0)
		own_report(n, out);
	protect_history(n, out); /* a leader of version 0.4.0 does not */
}

/* `p` is NULL for this node. */
static const char *detail_of(const struct node *n, const struct peer *p, const struct node_row *r, char text[CONFLICT_TEXT])
{
	const uint32_t flags = p ? p->last.flags : n->state.flags;

	_Static_assert((int)CERTIFICATE_TEXT <= (int)CONFLICT_TEXT, "either text fits");
	if (strcmp(r->state, "incompatible") == 0)
		return (p ? peer_conflicts(n, p, text) : node_conflicts(n, text)) ? text : "its log names the setting that differs";
	if (certificate_warning(n, r->certificate, text))
		return text;
	if (history_is_only_on(n, r->name))
		return strcmp(r->state, "down") == 0 ? "it has history that the running nodes lack; start it with its data, unless that is lost"
						     : "it has the only complete history; the other nodes copy it if they have the space";

	const bool copies_history = flags & NODE_LACKS_HISTORY && strcmp(r->state, "mending") == 0;
	return copies_history ? "it serves clients, and is still copying the history; its log has any errors" : "";
}

static void encode_row(const struct conn *c, const struct node_row *r, struct buf *out)
{
	const struct node *n = node_of(c->s);
	const struct peer *p = peer_of(n, r->name);
	const struct node_link *l = link_named(n, r->name);
	bool self = strcmp(r->name, n->self.name) == 0;
	const struct node_state *node = self ? &n->state : l ? &l->state : p ? &p->last : NULL;
	char detail[CONFLICT_TEXT];
	const struct member_info info = {
		span_str(r->name), span_str(r->role), span_str(r->state), front_url(node ? node->urls : "", c),
		span_str(self ? n->self.url : p ? p->address.url : ""), span_str(node ? node->release : ""), r->lag, node ? node->disk_free : 0,
		l ? l->clock_ms : 0, span_str(detail_of(n, p, r, detail)), r->certificate.expires_ms, (int8_t)r->may_stop,
	};
	member_info_encode(out, &info);
}

void view_reply(struct conn *c, uint32_t correlation)
{
	struct buf bytes[NODE_ROWS] = { { NULL, 0, 0 } };
	struct span specs[NODE_ROWS];
	struct node_report report;
	peers_list(node_of(c->s));
	report_of(node_of(c->s), &report);
	for (uint32_t i = 0; i < report.count; i++) {
		encode_row(c, &report.rows[i], &bytes[i]);
		specs[i] = buf_span(&bytes[i]);
	}
	c->s->answer.kind = FRAME_REPLY;
	c->s->answer.reply = (struct msg_reply){ .count = report.may_lose, .specs = specs, .spec_count = report.count };
	msg_encode(conn_out(c), &c->s->answer, correlation, NULL, 0);
	conn_touch(c);
	for (uint32_t i = 0; i < report.count; i++)
		buf_free(&bytes[i]);
}

void view_metrics(struct shard *s, struct figures *out)
{
	const struct node *n = node_of(s);
	struct node_report report;
	uint64_t lag = 0;
	report_of(n, &report);
	for (uint32_t i = 0; i < report.count; i++)
		lag = MAX_OF(lag, report.rows[i].lag);
	figure(out, "cluster_leads", !s->idle);
	figure(out, "cluster_has_leader", has_leader(&report));
	figure(out, "cluster_copies_history", (n->state.flags & NODE_LACKS_HISTORY) != 0);
	figure(out, "cluster_nodes", report.count);
	figure(out, "cluster_voters", report.voters);
	figure(out, "cluster_voters_up", voters_up(&report));
	figure(out, "cluster_may_lose", report.may_lose);
	figure(out, "cluster_lag_max", (double)lag);
	figure(out, "cluster_incomplete_lists", report.short_lists);
	figure(out, "cluster_blobs_waiting", n->copies.by_number.count);
	figure(out, "cluster_snapshots_total", (double)n->snapshots_total);
	figure(out, "cluster_pulled_bytes_total", (double)n->pulled_bytes_total);
	relay_figures(&n->relay, out);
}

static void log_member_changes(struct node *n, const struct node_report *report)
{
	static const struct node_row removed = { .role = "standby", .state = "removed" };
	for (struct peer *p = n->peers; p < n->peers + n->peer_count; p++) {
		const struct raft_member *named = roster_named(n, p->address.name);
		const struct node_row *r = named ? view_row(report, p->address.name) : &removed;
		if (!r || (strcmp(r->role, p->role) == 0 && strcmp(r->state, p->state) == 0))
			continue;
		memcpy(p->role, r->role, sizeof p->role);
		memcpy(p->state, r->state, sizeof p->state);
		node_note(n, named && named->votes && !r->counts ? SHARD_WARN : SHARD_INFO, "member", "node=%s role=%s state=%s", p->address.name,
			  r->role, r->state);
		sys_event(n->shard, "member.changed", "\"node\":\"%s\",\"role\":\"%s\",\"state\":\"%s\",\"lag\":%llu", p->address.name, r->role,
			  r->state, (unsigned long long)r->lag);
	}
}

/* Lags change all the time, and travel with the next regular state. */
static bool differ(const struct node_report *a, const struct node_report *b)
{
	bool same = a->count == b->count && a->may_lose == b->may_lose;
	for (uint32_t i = 0; i < a->count && same; i++)
		same = a->rows[i].counts == b->rows[i].counts && strcmp(a->rows[i].role, b->rows[i].role) == 0 &&
		       strcmp(a->rows[i].state, b->rows[i].state) == 0 && a->rows[i].may_stop == b->rows[i].may_stop;
	return !same;
}

void view_tick(struct node *n)
{
	const struct node_link *l = n->standing.leads ? NULL : link_with(n, NODE_LEADS);
	uint64_t term = l ? l->state.term : n->standing.leads ? n->standing.term : 0;
	bool removed = l ? !(l->state.flags & NODE_NAMES_YOU) : n->removed && !n->standing.leads;
	if (term > n->logged_term)
		node_note(n, SHARD_INFO, "leader", "node=%s term=%llu", l ? l->peer.name : n->self.name, (unsigned long long)term);
	n->logged_term = MAX_OF(n->logged_term, term);
	if (removed && !n->removed)
		node_note(n, SHARD_ERROR, "no_member", "%s was removed from the cluster, or never added; to let it join, run hillock cluster add %s %s",
			  n->self.name, n->self.name, n->self.url);
	n->removed = removed;
	struct node_report report;
	first_hand_report(n, &report);
	if (differ(&report, &n->state.report))
		n->state_ms = 0;
	if (!(n->state.flags & NODE_SERVES) || !n->standing.leads || shard_is_fresh(n->shard))
		return;
	if (n->shard->fresh_ms != 0) /* subscribers are back by now */
		sys_event(n->shard, "leader.changed", "\"node\":\"%s\",\"term\":%llu", n->self.name, (unsigned long long)term);
	n->shard->fresh_ms = 0;
	log_member_changes(n, &report);
}
