/* broker/cluster/roster.c: who is a member. Operators add and remove names; the leader gives each name the number of the node that has it.
 *
 *   a name -> a node with it is there: standby -> it has everything: other numbers of that name go -> voter
 *
 * 1. A vote is given or taken only when every blob is on a majority of the resulting voters (spread.c).
 * 2. Nothing is remembered here: each step follows from the members in the log and from who is there, so any leader goes on with it. */
#include <strings.h>

#include "full_disk.h"

enum { CHANGE_ELECTIONS = 6, PLAN_ELECTIONS = 20, WHY_BYTES = 256 };

const struct raft_member *roster_named(const struct node *n, const char *name)
{
	const struct raft_members *members = n->log ? log_members(n->log) : NULL;
	const struct raft_member *found = NULL;
	for (uint32_t i = 0; members && i < members->count; i++)
		if (label_is_of(members->at[i].label, name) && (!found || members->at[i].votes))
			found = &members->at[i];
	return found;
}

bool roster_may_vote(const struct node *n, const char *name)
{
	const struct raft_member *named = roster_named(n, name);
	return !n->log || (named && named->votes);
}

/* The first confirm of a new store is one of the whole cluster. A store that has served before does not wait. */
bool roster_may_serve(const struct node *n)
{
	const struct raft_members *members = log_members(n->log);
	bool all = !n->standing.changing;
	for (uint32_t i = 0; i < members->count; i++)
		all = all && members->at[i].votes;
	return founding_lets_serve(n) && (all || tasks_has_rules(n->shard->tasks) || tasks_newest(n->shard->tasks) > 0);
}

uint64_t roster_heir(const struct node *n, const char *name)
{
	const struct node_link *best = NULL;
	for (const struct peer *p = n->peers; p < n->peers + n->peer_count; p++) {
		const struct node_link *l = !name[0] || strcmp(name, p->address.name) == 0 ? link_named(n, p->address.name) : NULL;
		if (l && (l->state.flags & (NODE_WHOLE | NODE_SHORT)) == NODE_WHOLE && members_vote(log_members(n->log), l->state.id) &&
		    log_keeps_up(n->log, l->state.id) && (!best || best->clock_ms > CLOCK_OFF_MS || best->clock_ms < -CLOCK_OFF_MS))
			best = l;
	}
	return best ? best->state.id : 0;
}

static enum err change(struct node *n, enum raft_change what, uint64_t id, const char *label)
{
	enum err e = log_change(n->log, n->shard->clock.wall_ms, what, id, label);
	if (e != ERR_OK)
		return e;
	n->state_ms = 0;
	n->standing.changing = true;
	spread_plan_end(n);
	return ERR_OK;
}

static enum err remove_member(struct node *n, const struct raft_member *m, bool by_operator)
{
	return m->votes && !spread_allows(n, m->id, false, by_operator) ? ERR_AGAIN : change(n, RAFT_REMOVE, m->id, "");
}

/* The next step for the node that has this name. */
static void settle(struct node *n, const char *name, const struct node_state *node)
{
	const struct raft_members *members = log_members(n->log);
	const struct raft_member *named = roster_named(n, name);
	bool votes = members_vote(members, node->id), ready = node->flags & NODE_WHOLE && log_keeps_up(n->log, node->id);
	if (!named)
		return;
	if (members_find(members, node->id) < 0) {
		(void)change(n, RAFT_ADD, node->id, named->label);
		return;
	}
	for (const struct raft_member *m = members->at; m < members->at + members->count; m++) {
		if (m->id != node->id && label_is_of(m->label, name) && (ready || !m->votes)) {
			(void)remove_member(n, m, false);
			return;
		}
	}
	/* A plan outlasts short gaps in `ready`, which each large upload can cause. */
	bool planned = n->plan.id == node->id && n->now_ms < n->plan.began_ms + (uint64_t)PLAN_ELECTIONS * n->config.election_ms;
	if ((ready || planned) && !votes && spread_allows(n, node->id, true, false))
		(void)change(n, RAFT_PROMOTE, node->id, "");
}

enum err roster_hand_over(struct node *n, const char *name)
{
	uint64_t heir = n->shard->leads && n->handover.stage == HANDOVER_NOT ? roster_heir(n, name) : 0;
	if (heir == 0)
		return ERR_WRONG_STATE;
	n->handover.stage = HANDOVER_WANTED;
	n->handover.heir = heir;
	return ERR_OK;
}

void roster_tick(struct node *n)
{
	settle(n, n->self.name, &n->state);
	for (const struct peer *p = n->peers; p < n->peers + n->peer_count; p++) {
		const struct node_link *l = link_named(n, p->address.name);
		if (l)
			settle(n, p->address.name, &l->state);
	}
	(void)full_disk_hands_over(n, false);
}

/* ---- operators. ERR_AGAIN until it is committed ---- */

static enum err say(const char **text, enum err e, const char *why)
{
	*text = why;
	return e;
}

/* Is the host and port of `url` in this list of tcp:// and tls:// URLs, with commas? */
static bool lists_endpoint(const char *urls, const char *url)
{
	const char *endpoint = strstr(url, "://");
	const size_t len = strlen(endpoint);
	for (const char *at = strstr(urls, "://"); at; at = strstr(at + 1, "://"))
		if (strncasecmp(at, endpoint, len) == 0 && (at[len] == ',' || at[len] == '\0'))
			return true;
	return false;
}

/* The member that nodes or clients reach at this URL, or NULL. */
static const char *member_at(const struct node *n, const char *url)
{
	for (const struct peer *p = n->peers; p < n->peers + n->peer_count; p++)
		if (roster_named(n, p->address.name) && (lists_endpoint(p->address.url, url) || lists_endpoint(p->last.urls, url)))
			return p->address.name;
	return lists_endpoint(n->self.url, url) || lists_endpoint(n->state.urls, url) ? n->self.name : NULL;
}

static enum err add(struct node *n, const char *name, struct span url, const char **text, char why[WHY_BYTES])
{
	const struct raft_member *named = roster_named(n, name);
	struct node_address address;
	char said[2 * RAFT_LABEL], label[RAFT_LABEL];
	uint64_t id;
	(void)snprintf(said, sizeof said, "%s=%.*s", name, (int)url.len, url.len ? (const char *)url.data : "");
	const char *fault = address_read(said, &address);
	if (fault)
		return say(text, ERR_INVALID_INPUT, fault);
	if (!url_is_tls(address.url) && !url_is_local(address.url) && !n->config.plain)
		return say(text, ERR_INVALID_INPUT, "a link to another machine needs tls://, or cluster_plain");
	address_label(&address, label);
	if (named)
		return strcmp(named->label, label) == 0 ? ERR_OK : say(text, ERR_EXISTS, "there is a node of this name, with another address");
	const char *owner = member_at(n, address.url);
	if (owner) {
		(void)snprintf(why, WHY_BYTES, "member %.63s already uses this host and port: each node needs its own", owner);
		return say(text, ERR_EXISTS, why);
	}
	if (log_members(n->log)->count >= NODES_MAX)
		return say(text, ERR_TOO_BIG, "a cluster has at most 9 nodes");
	n->io->v->random(n->io, &id, sizeof id);
	enum err e = change(n, RAFT_ADD, id | LOG_FOUNDER << 1, label);
	return e == ERR_OK ? ERR_AGAIN : e;
}

static enum err drop(struct node *n, const char *name, bool begun, const char **text)
{
	const struct raft_member *named = roster_named(n, name);
	if (!named)
		return begun ? ERR_OK : say(text, ERR_NOT_FOUND, "there is no node of this name");
	if (strcmp(name, n->self.name) == 0)
		return say(text, ERR_WRONG_STATE, "it leads: transfer first");
	enum err e = remove_member(n, named, true);
	return e == ERR_OK ? ERR_AGAIN : e;
}

static const char *why_not(struct node *n, char why[WHY_BYTES])
{
	if (n->plan.id == 0)
		return "the nodes that would be left are no majority that is up: remove those that are down first";
	(void)snprintf(why, WHY_BYTES, "%s is still copying blobs or log segments, so some would not be on a majority of the remaining nodes: "
		       "try again when cluster show lists it as up", n->plan.lacking);
	spread_plan_end(n);
	return why;
}

static enum err add_or_drop(struct node *n, const struct conn *c, const struct msg_request *m, const char *name, const char **text,
			    char why[WHY_BYTES])
{
	uint64_t now_ms = c->s->clock.now_ms;
	bool begun = n->change.until_ms != 0 && n->change.conn.slot == c->io.slot && n->change.conn.generation == c->io.generation;
	if (log_standing(n->log).changing || (!begun && now_ms < n->change.until_ms))
		return ERR_AGAIN;
	if (!begun) {
		n->change.conn = c->io;
		n->change.until_ms = now_ms + (uint64_t)CHANGE_ELECTIONS * n->config.election_ms;
	}
	enum err e = m->verb == VERB_CLUSTER_ADD ? add(n, name, m->text, text, why) : drop(n, name, begun, text);
	if (e == ERR_AGAIN && now_ms >= n->change.until_ms && !log_standing(n->log).changing)
		e = say(text, ERR_WRONG_STATE, why_not(n, why));
	if (e != ERR_AGAIN)
		n->change.until_ms = 0;
	return e;
}

static enum err transfer(struct node *n, const char *name, const char **text)
{
	if (name[0] && !roster_named(n, name))
		return say(text, ERR_NOT_FOUND, "there is no node of this name");
	if (strcmp(name, n->self.name) == 0)
		return say(text, ERR_OK, n->self.name);
	if (roster_hand_over(n, name) != ERR_OK)
		return say(text, ERR_WRONG_STATE, name[0] ? "it is no follower that is up and has everything" : "no follower is up and has everything");
	return say(text, ERR_OK, link_to(n, n->handover.heir)->peer.name);
}

enum err roster_request(struct conn *c, const struct msg_request *m, uint32_t correlation)
{
	const char *text = "";
	char name[NODE_NAME + 1], why[WHY_BYTES];
	if (m->verb == VERB_CLUSTER_SHOW) {
		view_reply(c, correlation);
		return ERR_OK;
	}
	(void)snprintf(name, sizeof name, "%.*s", (int)m->name.len, m->name.len ? (const char *)m->name.data : "");
	enum err e = m->verb == VERB_CLUSTER_TRANSFER ? transfer(node_of(c->s), name, &text) : add_or_drop(node_of(c->s), c, m, name, &text, why);
	if (e == ERR_AGAIN)
		return e;
	if (e == ERR_OK)
		node_note(node_of(c->s), SHARD_INFO, m->verb == VERB_CLUSTER_ADD ? "added" : m->verb == VERB_CLUSTER_REMOVE ? "removed" : "transfer",
			  "node=%s by=%s peer=%s", text[0] ? text : name, c->session->who.name, c->peer);
	admin_reply(c, correlation, e, text, 0);
	return ERR_OK;
}
