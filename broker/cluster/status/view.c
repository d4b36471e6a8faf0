/* broker/cluster/status/view.c: the cluster's status for operators: the rows of `cluster show`, metrics, log lines and events.
 *
 * 1. The leader assesses every member (health.c) and sends that report in its state. Followers forward it one hop, so every node that is
 *    connected to the leader or to one of its followers gives the same answer.
 * 2. Without a report, a node shows what the others report about themselves. Without a leader, no node may stop. */
#include "broker/session/sysevent.h"
#include "broker/cluster/node_impl.h"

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
	if (peer_is_foreign(n, p))
		return "foreign";
	return peer_conflicts(n, p, conflict) ? "incompatible" : "down";
}

/* The state of a node that is connected. */
static const char *state_of(const struct node *n, const struct node_state *node, enum follower_health health)
{
	const bool votes = members_is_voter(log_members(n->log), node->id);
	const bool self = node == &n->state;
	char conflict[CONFLICT_TEXT];

	if (self && node_conflicts(n, conflict) && !n->standing.leader)
		return "incompatible";
	if (self && n->removed)
		return "removed";
	if (self && n->founding.claimed_by[0])
		return "foreign";
	if (node->flags & NODE_STALLED)
		return "stalled";

	/* A node whose disk is too full to open its store acknowledges nothing, although it is running. */
	const bool waits_for_space = (node->flags & (NODE_HAS_LOG | NODE_STUCK)) == NODE_STUCK;
	if (votes && health == FOLLOWER_SILENT && !waits_for_space)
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

static const char *role_name(bool leads, bool voter)
{
	if (leads)
		return "leader";
	return voter ? "follower" : "standby";
}

static uint64_t lag_of(const struct node *n, const struct node_state *node, enum follower_health health)
{
	if (health == FOLLOWER_UP && node->flags & NODE_HAS_LOG)
		return node->lag;
	return n->standing.index - MIN_OF(n->standing.index, node->index);
}

/* Adds the row of a peer, or with NULL of this node. A peer that is no member gets none. */
static void add_row(const struct node *n, const struct peer *p, struct node_report *out)
{
	const char *name = p ? p->address.name : n->self.name;
	const struct raft_member *named = roster_named(n, name);
	if ((!named && p) || out->count == NODE_ROWS)
		return;

	const struct node_state *node = &n->state;
	bool present = true;
	if (p) {
		const struct node_link *l = link_named(n, name);
		node = l ? &l->state : &p->last;
		present = l && n->now_ms < l->heard_ms + 2 * (uint64_t)n->config.election_ms;
	}

	const bool voter = present ? members_is_voter(log_members(n->log), node->id) : named->votes;
	const bool leads = present && node->flags & NODE_SERVES && node->term >= n->standing.term;
	const enum follower_health health = present ? health_seen(n, node) : FOLLOWER_SILENT;
	const bool complete_and_writable = (node->flags & (NODE_WHOLE | NODE_STUCK)) == NODE_WHOLE;
	const bool silent_follower = health == FOLLOWER_SILENT && !leads;

	struct node_row *r = &out->rows[out->count++];
	(void)snprintf(r->name, sizeof r->name, "%s", name);
	(void)snprintf(r->role, sizeof r->role, "%s", role_name(leads, voter));
	(void)snprintf(r->state, sizeof r->state, "%s", present ? state_of(n, node, health) : absent_state(n, p));
	r->lag = lag_of(n, node, health);
	r->counts = voter && health == FOLLOWER_UP && complete_and_writable;
	r->certificate = node->certificate;
	r->may_stop = !present || !voter || silent_follower; /* decide_stops has the last word */
	lineage_mark_row(n, node, r);

	out->short_lists += present && node->flags & NODE_LIST_SHORT;
}

static int by_name(const void *a, const void *b)
{
	return strcmp(((const struct node_row *)a)->name, ((const struct node_row *)b)->name);
}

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
	const uint32_t up = voters_up(report);
	const uint32_t majority = report->voters / 2 + 1;
	const bool led = has_leader(report);
	const bool settled = led && !n->removed && !n->standing.changing;
	const bool successor = has_successor(n, report);
	report->may_lose = settled && successor ? up - MIN_OF(up, majority) : 0;

	for (struct node_row *r = report->rows; r < report->rows + report->count; r++) {
		if (r->certificate.expired && !r->may_stop)
			report->may_lose = 0;

		const bool needed = r->counts || strcmp(r->role, "leader") == 0;
		const bool majority_without_it = settled && up >= majority + r->counts;
		const bool spare = majority_without_it && (successor || !needed);
		const bool dispensable = led && (r->may_stop || spare);
		r->may_stop = (dispensable && !r->certificate.expired) || strcmp(r->role, "stale") == 0;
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

/* A peer's report is used only if the peer was heard recently, is not in an older term, and has a leader. */
static bool forwards_report(const struct node *n, const struct node_link *l)
{
	const bool fresh = n->now_ms < l->heard_ms + n->config.election_ms;
	return fresh && l->state.term >= n->standing.term && !(l->state.flags & NODE_NO_LEADER);
}

static void report_of(const struct node *n, struct node_report *out)
{
	if (lineage_is_stale(n)) {
		own_report(n, out);
		return;
	}

	first_hand_report(n, out);
	for (const struct peer *p = n->peers; p < n->peers + n->peer_count && out->count == 0 && !n->removed; p++) {
		const struct node_link *l = link_named(n, p->address.name);
		if (l && forwards_report(n, l))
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
	if (strcmp(r->state, "incompatible") == 0) {
		const bool explained = p ? peer_conflicts(n, p, text) : node_conflicts(n, text);
		return explained ? text : "its log names the setting that differs";
	}
	if (certificate_warning(n, r->certificate, text))
		return text;

	if (history_is_only_on(n, r->name)) {
		if (strcmp(r->state, "down") == 0)
			return "it has history that the running nodes lack; start it with its data, unless that is lost";
		return "it has the only complete history; the other nodes copy it if they have the space";
	}

	_Static_assert((int)ELECTIONS_TEXT <= (int)CONFLICT_TEXT, "this text fits too");
	if (strcmp(r->role, "leader") == 0 && elections_warning(n, text))
		return text;

	const bool copies_history = flags & NODE_LACKS_HISTORY && strcmp(r->state, "mending") == 0;
	if (copies_history)
		return "it serves clients, and is still copying the history; its log has any errors";
	return flags & NODE_CORDONED ? "it is cordoned, so it leads only if no other node can" : "";
}

/* An advisory setting that differs comes last, after any other detail, where `hillock doctor` of 0.5.0 looks for it. */
static const char *full_detail_of(const struct node *n, const struct peer *p, const struct node_row *r, const char *difference,
				  char text[CONFLICT_TEXT])
{
	char other[CONFLICT_TEXT];
	if (!difference[0])
		return detail_of(n, p, r, text);

	const char *first = detail_of(n, p, r, other);
	(void)snprintf(text, CONFLICT_TEXT, "%.240s%s%.200s", first, first[0] ? "; " : "", difference);
	return text;
}

static void encode_row(const struct conn *c, const struct node_row *r, struct buf *out)
{
	const struct node *n = node_of(c->s);
	const struct peer *p = peer_of(n, r->name);
	const struct node_link *l = link_named(n, r->name);

	/* A report from another node can name a member that this one does not know. */
	const struct node_state *node = NULL;
	const char *link_url = p ? p->address.url : "";
	if (strcmp(r->name, n->self.name) == 0) {
		node = &n->state;
		link_url = n->self.url;
	} else if (l) {
		node = &l->state;
	} else if (p) {
		node = &p->last;
	}

	char detail[CONFLICT_TEXT], difference[CONFLICT_TEXT];
	if (!p || !peer_setting_differs(n, p, difference))
		difference[0] = '\0';

	const struct member_info info = {
		span_str(r->name), span_str(r->role), span_str(r->state),
		front_url(node ? node->urls : "", c), span_str(link_url), span_str(node ? node->release : ""),
		r->lag, node ? node->disk_free : 0, l ? l->clock_ms : 0,
		span_str(full_detail_of(n, p, r, difference, detail)), r->certificate.expires_ms, (int8_t)r->may_stop,
		span_str(difference), node && node->flags & NODE_CORDONED,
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
	report_of(n, &report);

	uint64_t lag = 0;
	for (uint32_t i = 0; i < report.count; i++)
		lag = MAX_OF(lag, report.rows[i].lag);

	figure(out, "cluster_leads", !s->idle);
	figure(out, "cluster_cordoned", n->cordon.is_set);
	figure(out, "cluster_has_leader", has_leader(&report));
	figure(out, "cluster_copies_history", (n->state.flags & NODE_LACKS_HISTORY) != 0);
	figure(out, "cluster_nodes", report.count);
	figure(out, "cluster_voters", report.voters);
	figure(out, "cluster_voters_up", voters_up(&report));
	figure(out, "cluster_may_lose", report.may_lose);
	figure(out, "cluster_lag_max", (double)lag);
	figure(out, "cluster_disk_lag_seconds", (double)n->standing.disk_lag_ms / 1e3);
	figure(out, "cluster_incomplete_lists", report.short_lists);
	figure(out, "cluster_blobs_waiting", n->copies.by_number.count);
	figure(out, "cluster_snapshots_total", (double)n->snapshots_total);
	figure(out, "cluster_pulled_bytes_total", (double)n->pulled_bytes_total);
	figure(out, "cluster_incarnation", (uint32_t)(n->state.incarnation ^ n->state.incarnation >> 32));
	elections_figures(n, out);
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

		const bool voter_missing = named && named->votes && !r->counts;
		node_note(n, voter_missing ? SHARD_WARN : SHARD_INFO, "member", "node=%s role=%s state=%s",
			  p->address.name, r->role, r->state);
		sys_event(n->shard, "member.changed", "\"node\":\"%s\",\"role\":\"%s\",\"state\":\"%s\",\"lag\":%llu",
			  p->address.name, r->role, r->state, (unsigned long long)r->lag);
	}
}

/* Lags change all the time, and travel with the next regular state. */
static bool differ(const struct node_report *a, const struct node_report *b)
{
	if (a->count != b->count || a->may_lose != b->may_lose)
		return true;

	for (uint32_t i = 0; i < a->count; i++) {
		const struct node_row *row_a = &a->rows[i];
		const struct node_row *row_b = &b->rows[i];
		if (row_a->counts != row_b->counts || row_a->may_stop != row_b->may_stop)
			return true;
		if (strcmp(row_a->role, row_b->role) != 0 || strcmp(row_a->state, row_b->state) != 0)
			return true;
	}
	return false;
}

void view_tick(struct node *n)
{
	const struct node_link *leader = n->standing.leads ? NULL : link_with(n, NODE_LEADS);

	/* Without a leader, the node keeps what the last one told it about its membership. */
	uint64_t term = 0;
	bool removed = n->removed;
	if (leader) {
		term = leader->state.term;
		removed = !(leader->state.flags & NODE_NAMES_YOU);
	} else if (n->standing.leads) {
		term = n->standing.term;
		removed = false;
	}

	if (term > n->logged_term)
		node_note(n, SHARD_INFO, "leader", "node=%s term=%llu", leader ? leader->peer.name : n->self.name,
			  (unsigned long long)term);
	n->logged_term = MAX_OF(n->logged_term, term);

	if (removed && !n->removed)
		node_note(n, SHARD_ERROR, "no_member",
			  "%s was removed from the cluster, or never added; to let it join, run hillock cluster add %s %s",
			  n->self.name, n->self.name, n->self.url);
	n->removed = removed;

	struct node_report report;
	first_hand_report(n, &report);
	if (differ(&report, &n->state.report))
		n->state_ms = 0;

	const bool serves = n->state.flags & NODE_SERVES && n->standing.leads;
	if (!serves || shard_is_fresh(n->shard))
		return;

	if (n->shard->fresh_ms != 0) /* subscribers are back by now */
		sys_event(n->shard, "leader.changed", "\"node\":\"%s\",\"term\":%llu,\"cause\":\"%s\"", n->self.name,
			  (unsigned long long)term, elections_cause_name(n, term));
	n->shard->fresh_ms = 0;
	log_member_changes(n, &report);
}
