/* broker/cluster/view.c: the cluster as an operator sees it from this node: rows, figures, lines and events. */
#include "broker/session/sysevent.h"
#include "node_impl.h"

struct row {
	const struct node_address *address;
	const struct node_state *node;
	const char *role, *state;
	int64_t clock_ms;
	uint64_t lag;
	bool votes, counts; /* counts: towards a majority, now */
};

static const char *state_of(const struct node *n, const struct node_state *node)
{
	if (node == &n->state && n->removed)
		return "removed";
	if (node->flags & (NODE_SHORT | NODE_STUCK))
		return "full";
	return !members_vote(log_members(n->log), node->id) ? "joining" : node->flags & NODE_WHOLE ? "up" : "mending";
}

/* Of a peer; behind the last, of this node. False: it is no member. */
static bool row_at(const struct node *n, uint32_t place, struct row *out)
{
	const struct peer *p = place < n->peer_count ? &n->peers[place] : NULL;
	const struct node_link *l = p ? link_named(n, p->address.name) : NULL;
	bool here = !p || (l && n->now_ms < l->heard_ms + 2 * (uint64_t)n->config.election_ms);
	*out = (struct row){ p ? &p->address : &n->self, !p ? &n->state : l ? &l->state : &p->last, .clock_ms = l ? l->clock_ms : 0 };
	const struct raft_member *named = roster_named(n, out->address->name);
	if (!named && p)
		return false;
	bool voter = here ? members_vote(log_members(n->log), out->node->id) : named->votes;
	out->role = here && out->node->flags & NODE_SERVES && out->node->term >= n->standing.term ? "leader" : voter ? "follower" : "standby";
	out->state = here ? state_of(n, out->node) : peer_is_foreign(n, p) ? "foreign" : "down";
	out->lag = here && out->node->flags & NODE_HAS_LOG ? out->node->lag : n->standing.index - MIN_OF(n->standing.index, out->node->index);
	out->votes = named && named->votes;
	out->counts = here && voter && (out->node->flags & (NODE_WHOLE | NODE_STUCK)) == NODE_WHOLE;
	return true;
}

static int by_name(const void *a, const void *b)
{
	return strcmp(((const struct row *)a)->address->name, ((const struct row *)b)->address->name);
}

struct view { struct row rows[PEERS_MAX + 1]; uint32_t count, voters, up, spare; uint64_t lag; };

static void view_of(const struct node *n, struct view *v)
{
	memset(v, 0, sizeof *v);
	for (uint32_t i = 0; i <= n->peer_count; i++)
		v->count += row_at(n, i, &v->rows[v->count]);
	qsort(v->rows, v->count, sizeof *v->rows, by_name);
	for (const struct row *r = v->rows; r < v->rows + v->count; r++) {
		v->up += r->counts;
		v->lag = MAX_OF(v->lag, r->lag);
	}
	for (uint32_t i = 0; i < log_members(n->log)->count; i++)
		v->voters += log_members(n->log)->at[i].votes;
	v->spare = n->removed || n->standing.changing ? 0 : v->up - MIN_OF(v->up, v->voters / 2 + 1);
}

void view_reply(struct conn *c, uint32_t correlation)
{
	struct buf bytes[PEERS_MAX + 1] = { { NULL, 0, 0 } };
	struct span specs[PEERS_MAX + 1];
	struct view v;
	peers_list(node_of(c->s));
	view_of(node_of(c->s), &v);
	for (uint32_t i = 0; i < v.count; i++) {
		const struct row *r = &v.rows[i];
		const struct member_info info = { span_str(r->address->name), span_str(r->role), span_str(r->state), front_url(r->node->urls, c),
						  span_str(r->address->url), span_str(r->node->release), r->lag, r->node->disk_free, r->clock_ms };
		member_info_encode(&bytes[i], &info);
		specs[i] = buf_span(&bytes[i]);
	}
	c->s->answer.kind = FRAME_REPLY;
	c->s->answer.reply = (struct msg_reply){ .count = v.spare, .specs = specs, .spec_count = v.count };
	msg_encode(conn_out(c), &c->s->answer, correlation, NULL, 0);
	conn_touch(c);
	for (uint32_t i = 0; i < v.count; i++)
		buf_free(&bytes[i]);
}

void view_figures(struct shard *s, struct figures *out)
{
	const struct node *n = node_of(s);
	struct view v;
	view_of(n, &v);
	figure(out, "cluster_leads", !s->idle);
	figure(out, "cluster_nodes", v.count);
	figure(out, "cluster_voters", v.voters);
	figure(out, "cluster_voters_up", v.up);
	figure(out, "cluster_may_lose", v.spare);
	figure(out, "cluster_lag_max", (double)v.lag);
	figure(out, "cluster_blobs_waiting", n->copies.by_number.count);
	figure(out, "cluster_snapshots_total", (double)n->snapshots_total);
	figure(out, "cluster_pulled_bytes_total", (double)n->pulled_bytes_total);
}

static void tell_members(struct node *n)
{
	for (uint32_t i = 0; i < n->peer_count; i++) {
		struct peer *p = &n->peers[i];
		struct row r;
		if (!row_at(n, i, &r))
			r = (struct row){ .role = "standby", .state = "removed" };
		if (r.role == p->role && r.state == p->state)
			continue;
		p->role = r.role;
		p->state = r.state;
		node_note(n, r.votes && !r.counts ? SHARD_WARN : SHARD_INFO, "member", "node=%s role=%s state=%s", p->address.name, r.role, r.state);
		sys_event(n->shard, "member.changed", "\"node\":\"%s\",\"role\":\"%s\",\"state\":\"%s\",\"lag\":%llu", p->address.name, r.role,
			  r.state, (unsigned long long)r.lag);
	}
}

void view_tick(struct node *n)
{
	const struct node_link *l = n->standing.leads ? NULL : link_with(n, NODE_LEADS);
	uint64_t term = l ? l->state.term : n->standing.leads ? n->standing.term : 0;
	bool removed = l ? !(l->state.flags & NODE_NAMES_YOU) : n->removed && !n->standing.leads;
	if (term > n->told_leader)
		node_note(n, SHARD_INFO, "leader", "node=%s term=%llu", l ? l->peer.name : n->self.name, (unsigned long long)term);
	n->told_leader = MAX_OF(n->told_leader, term);
	if (removed && !n->removed)
		node_note(n, SHARD_ERROR, "no_member", "%s was removed, or never added: it stays out until 'hillock cluster add %s %s'", n->self.name,
			  n->self.name, n->self.url);
	n->removed = removed;
	if (!(n->state.flags & NODE_SERVES) || !n->standing.leads || shard_is_fresh(n->shard))
		return;
	if (n->shard->fresh_ms != 0) /* subscribers are back by now */
		sys_event(n->shard, "leader.changed", "\"node\":\"%s\",\"term\":%llu", n->self.name, (unsigned long long)term);
	n->shard->fresh_ms = 0;
	tell_members(n);
}
