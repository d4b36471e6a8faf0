/* broker/cluster/front.c: clients at a node: who is served, who waits, and who is sent where.
 *
 * 1. Only a leader that is sure of it hears more than questions about the node itself.
 * 2. A client is sent only to a node that has just said that it serves. Until there is one, its HELLO waits. */
#include "broker/session/admission.h"
#include "full_disk.h"

enum { HELLO_WAITS_MS = 2000, LAG_ENTRIES = 100 /* still ready, under a leader of version 0.2.0, which sends no report */ };

static const char second_store[] = "this node has created a second store although it is a member of an existing cluster: see its log";
static const char stale[] = "this node is stale: its data is from before a recovery of another node, so it serves no clients. See its log";

/* Why this node refuses all clients, whoever leads; NULL if it does not. */
static const char *barred(const struct node *n) { return n->founding.claimed_by[0] ? second_store : lineage_is_stale(n) ? stale : NULL; }

struct span front_url(const char *urls, const struct conn *c)
{
	bool tls = c && c->tls;
	for (const char *at = urls; *at; at += *at == ',') {
		if (url_is_tls(at) == tls)
			return span_of(at, strcspn(at, ","));
		at += strcspn(at, ",");
	}
	return span_of(urls, tls ? 0 : strcspn(urls, ","));
}

static void list(struct node *n, const struct node_state *node, const struct conn *c)
{
	struct span url = front_url(node->urls, c);
	buf_append(&n->urls, ",", n->urls.len > 0 && url.len > 0);
	buf_append(&n->urls, url.data, url.len);
}

static const struct node_link *leader_of(const struct node *n)
{
	const struct node_link *l = link_with(n, NODE_SERVES);
	return l && (l->state.term >= n->standing.term || n->removed) ? l : NULL;
}

/* Why this node itself, leader or follower, would not count towards a majority. */
static const char *own_trouble(const struct node *n)
{
	if (n->state.flags & NODE_STALLED)
		return "writes to the disk of this node hang or fail";
	if (n->state.flags & NODE_STUCK)
		return "the disk of this node is full";
	if (!members_vote(log_members(n->log), n->state.id))
		return "this node is joining: it has no vote until it has copied everything";
	return n->state.flags & NODE_WHOLE ? NULL : "this node lacks blobs or log entries, and is copying them";
}

const char *node_unready(const struct node *n)
{
	char conflict[CONFLICT_TEXT];
	if (!n->standing.leader && node_conflicts(n, conflict))
		return "this node's blob_backend or S3 location differs from that of other nodes: its log names the setting";
	if (n->upkeep.retry_ms != 0)
		return "the disk of this node is too full to open its store";
	if (!n->shard)
		return "this node has no store yet: it waits for the others, or copies theirs";
	if (barred(n))
		return barred(n);
	if (n->removed)
		return "this node is no member of the cluster";
	if (n->handover.stage != HANDOVER_NOT)
		return "this node hands over to another";
	const char *trouble = own_trouble(n);
	if (trouble || !n->shard->idle)
		return trouble;
	const struct node_link *l = leader_of(n);
	if (!l)
		return "this node knows of no leader";
	const struct node_row *row = view_row(&l->state.report, n->self.name);
	bool counts = row ? row->counts : l->state.report.count == 0 && n->standing.leader == l->state.id && n->standing.lag < LAG_ENTRIES;
	return counts ? NULL : "the leader does not count this node: it is behind, or its answers do not arrive";
}

struct span front_nodes(const struct conn *c)
{
	struct node *n = node_of(c->s);
	const struct node_link *first = n->handover.stage != HANDOVER_NOT ? link_to(n, n->handover.heir) : c->session ? NULL : leader_of(n);
	n->urls.len = 0;
	list(n, first ? &first->state : &n->state, c);
	for (const struct peer *p = n->peers; p < n->peers + n->peer_count; p++)
		if ((!first || p->last.id != first->state.id) && roster_named(n, p->address.name) && !peer_is_foreign(n, p))
			list(n, &p->last, c);
	if (first && !n->removed)
		list(n, &n->state, c);
	return buf_span(&n->urls);
}

/* One that is cut off will not hear of a leader soon, and others may have one. */
static uint32_t hello_waits_ms(const struct node *n)
{
	uint32_t here = 1;
	for (const struct peer *p = n->peers; p < n->peers + n->peer_count; p++) {
		const struct node_link *l = link_named(n, p->address.name);
		here += l && n->now_ms < l->heard_ms + n->config.election_ms;
	}
	return 2 * here > n->peer_count + 1 ? HELLO_WAITS_MS : HELLO_WAITS_MS / 10;
}

static enum err hello(const struct request *r)
{
	struct conn *c = r->c;
	const struct shard *s = c->s;
	const struct node *n = node_of(s);
	if (!s->idle || r->msg->hello.features & FEATURE_THIS_NODE) {
		if (shard_is_open(s) && !s->config.open && !door_is_near(c))
			return request_refuse(r, s->idle ? ERR_UNAVAILABLE : ERR_PERMISSION,
					      "there is no principal yet: add one on the machine of the leader, or set open");
		return ERR_OK;
	}
	const struct node_link *leader = leader_of(n);
	bool early = s->clock.now_ms + s->config.handshake_ms < c->traffic->deadline_ms + hello_waits_ms(n);
	if (!leader && early && !barred(n) && (c->traffic->retries > 0 || s->counters.conns <= s->config.handshakes_max / 2))
		return ERR_AGAIN;
	char text[400];
	struct span url = front_url(leader ? leader->state.urls : "", c);
	if (barred(n))
		(void)snprintf(text, sizeof text, "%s: %s", n->self.name, barred(n));
	else if (leader)
		(void)snprintf(text, sizeof text, "%s does not lead, %s does: %.*s", n->self.name, leader->peer.name, (int)url.len,
				(const char *)url.data);
	else
		(void)snprintf(text, sizeof text, "%s knows of no leader: see hillock cluster show", n->self.name);
	conn_refuse(c, &(struct msg_error){ .code = ERR_UNAVAILABLE, .text = span_str(text), .kind = FRAME_HELLO, .fatal = true,
					    .nodes = front_nodes(c) }, r->frame->correlation);
	return ERR_OK;
}

enum err front_admit(const struct request *r)
{
	const struct shard *s = r->c->s;
	uint16_t kind = r->frame->kind, verb = kind == FRAME_REQUEST ? r->msg->request.verb : VERB_NONE;
	if (kind == FRAME_HELLO)
		return hello(r);
	if (kind == FRAME_PING || kind == FRAME_PONG || kind == FRAME_GOODBYE || verb == VERB_CLUSTER_SHOW || verb == VERB_STATS ||
	    verb == VERB_NODE_RELOAD)
		return ERR_OK;
	if (r->c->session->features & FEATURE_THIS_NODE)
		return request_refuse(r, ERR_WRONG_STATE, "this session is for questions about its node: cluster show, stats, node reload");
	if (s->idle)
		return ERR_AGAIN;
	if (kind != FRAME_SUBMIT && kind != FRAME_PUBLISH && kind != FRAME_BLOB_PUT)
		return ERR_OK;
	(void)log_append_room(s->log); /* allocates the next segment where one is due, which is when a full disk shows */
	return full_disk_hands_over(node_of(s), kind == FRAME_BLOB_PUT) ? ERR_AGAIN : ERR_OK;
}
