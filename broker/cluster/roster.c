/* broker/cluster/roster.c: cluster membership. Operators add and remove names, and the leader maps each name to the member id of a node.
 *
 *   a name -> a node with that name connects: standby -> it has caught up: older ids with that name are removed -> voter
 *
 * 1. A member gains or loses its vote only when every blob is on a majority of the resulting voters (spread.c).
 * 2. This file keeps no durable state. Each step follows from the configuration and the connected nodes, so any leader can continue. */
#include <strings.h>

#include "node_impl.h"
#include "wire/base/local_address.h"

enum { CHANGE_ELECTIONS = 6, PLAN_ELECTIONS = 20, WHY_BYTES = 256, REFUSAL_BYTES = 384 };

const struct raft_member *roster_named(const struct node *n, const char *name)
{
	if (!n->log)
		return NULL;

	const struct raft_members *members = log_members(n->log);
	const struct raft_member *found = NULL;
	for (uint32_t i = 0; i < members->count; i++)
		if (label_is_of(members->at[i].label, name) && (!found || members->at[i].votes))
			found = &members->at[i];
	return found;
}

bool roster_may_vote(const struct node *n, const char *name)
{
	const struct raft_member *named = roster_named(n, name);
	return !n->log || (named && named->votes);
}

static bool has_heard_all_members(const struct node *n)
{
	for (const struct peer *p = n->peers; p < n->peers + n->peer_count; p++)
		if (roster_named(n, p->address.name) && p->last.id == 0)
			return false;
	return true;
}

/* A new store serves only once all its members vote, so that its first confirm is replicated. This node must also know their formats, so
 * that its first batch raises that of the store (claim_begin_roster). A store that has served before does not wait. */
bool roster_may_serve(const struct node *n)
{
	const struct raft_members *members = log_members(n->log);
	bool all_vote = !n->standing.changing;
	for (uint32_t i = 0; i < members->count; i++)
		all_vote = all_vote && members->at[i].votes;

	if (!founding_lets_serve(n))
		return false;

	const bool has_served = tasks_has_rules(n->shard->tasks) || tasks_newest(n->shard->tasks) > 0;
	const bool knows_formats = n->shard->config.tasks.claim_wait_ms == 0 || has_heard_all_members(n);
	return has_served || (all_vote && knows_formats);
}

static bool can_lead(const struct node *n, const struct node_state *node)
{
	const bool complete_with_space = (node->flags & (NODE_WHOLE | NODE_SHORT)) == NODE_WHOLE;
	return complete_with_space && members_is_voter(log_members(n->log), node->id) && log_keeps_up(n->log, node->id);
}

static uint64_t choose_leader(const struct node *n, const char *name, bool cordoned)
{
	const struct node_link *best = NULL;
	for (const struct peer *p = n->peers; p < n->peers + n->peer_count; p++) {
		if (name[0] && strcmp(name, p->address.name) != 0)
			continue;

		const struct node_link *l = link_named(n, p->address.name);
		if (!l || !can_lead(n, &l->state) || (l->state.flags & NODE_CORDONED && !cordoned))
			continue;

		/* A node whose wall clock disagrees with this one is the last choice. */
		if (!best || best->clock_ms > CLOCK_OFF_MS || best->clock_ms < -CLOCK_OFF_MS)
			best = l;
	}
	return best ? best->state.id : 0;
}

uint64_t roster_transfer_target(const struct node *n, const char *name) { return choose_leader(n, name, false); }

uint64_t roster_successor(const struct node *n)
{
	const uint64_t id = choose_leader(n, "", false);
	return id != 0 ? id : choose_leader(n, "", true);
}

static enum err change(struct node *n, enum raft_change what, uint64_t id, const char *label)
{
	const bool removes_voter = what == RAFT_REMOVE && members_is_voter(log_members(n->log), id);
	const bool changes_voters = what == RAFT_PROMOTE || removes_voter;
	ENSURE(!changes_voters || n->plan.id == id);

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
	if (m->votes && !spread_allows(n, m->id, false, by_operator))
		return ERR_AGAIN;
	return change(n, RAFT_REMOVE, m->id, "");
}

/* Takes the next step towards making the node with this name a voter. */
static void settle(struct node *n, const char *name, const struct node_state *node)
{
	const struct raft_members *members = log_members(n->log);
	const struct raft_member *named = roster_named(n, name);
	const bool votes = members_is_voter(members, node->id);
	const bool ready = node->flags & NODE_WHOLE && log_keeps_up(n->log, node->id);
	if (!named)
		return;

	if (members_find(members, node->id) < 0) {
		(void)change(n, RAFT_ADD, node->id, named->label);
		return;
	}

	/* An older id that votes stays until its replacement has caught up. */
	for (const struct raft_member *m = members->at; m < members->at + members->count; m++) {
		const bool is_older_id = m->id != node->id && label_is_of(m->label, name);
		if (is_older_id && (ready || !m->votes)) {
			(void)remove_member(n, m, false);
			return;
		}
	}

	/* A plan outlasts short gaps in `ready`, which each large upload can cause. */
	const uint64_t plan_until_ms = n->plan.began_ms + (uint64_t)PLAN_ELECTIONS * n->config.election_ms;
	const bool planned = n->plan.id == node->id && n->now_ms < plan_until_ms;
	const bool deserves_vote = (ready || planned) && !votes;
	if (deserves_vote && spread_allows(n, node->id, true, false))
		(void)change(n, RAFT_PROMOTE, node->id, "");
}

enum err roster_transfer_to(struct node *n, uint64_t id)
{
	if (!n->shard->leads || n->transfer.stage != TRANSFER_NONE || id == 0)
		return ERR_WRONG_STATE;

	n->transfer.stage = TRANSFER_WANTED;
	n->transfer.target = id;
	return ERR_OK;
}

enum err roster_begin_transfer(struct node *n, const char *name) { return roster_transfer_to(n, roster_transfer_target(n, name)); }

void roster_tick(struct node *n)
{
	settle(n, n->self.name, &n->state);
	for (const struct peer *p = n->peers; p < n->peers + n->peer_count; p++) {
		const struct node_link *l = link_named(n, p->address.name);
		if (l)
			settle(n, p->address.name, &l->state);
	}

	(void)full_disk_transfers(n, false);
	cordon_hand_over(n);
}

/* ---- requests of operators, which return ERR_AGAIN until the change is committed ---- */

static enum err with_text(const char **text, enum err e, const char *why)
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
	for (const struct peer *p = n->peers; p < n->peers + n->peer_count; p++) {
		if (!roster_named(n, p->address.name))
			continue;
		if (lists_endpoint(p->address.url, url) || lists_endpoint(p->last.urls, url))
			return p->address.name;
	}

	if (lists_endpoint(n->self.url, url) || lists_endpoint(n->state.urls, url))
		return n->self.name;
	return NULL;
}

static bool runs_recovered(const struct node *n, const char *name)
{
	for (const struct node_link *l = n->links.first; l; l = l->next) {
		if (l->gone || strcmp(l->peer.name, name) != 0)
			continue;
		if (l->state.flags & NODE_HAS_LOG && lineage_of(n, &l->state) == LINEAGE_LATER)
			return true;
	}
	return false;
}

static enum err add(struct node *n, const char *name, struct span url, const char **text, char why[WHY_BYTES])
{
	const struct raft_member *named = roster_named(n, name);
	struct node_address address;
	char setting[2 * RAFT_LABEL], label[RAFT_LABEL];

	(void)snprintf(setting, sizeof setting, "%s=%.*s", name, (int)url.len, url.len ? (const char *)url.data : "");
	const char *fault = address_read(setting, &address);
	if (fault)
		return with_text(text, ERR_INVALID_INPUT, fault);
	if (!url_is_tls(address.url) && !url_is_local(address.url) && !n->config.plain)
		return with_text(text, ERR_INVALID_INPUT,
				 "a link to another machine needs TLS; use tls://, or set cluster_plain");

	address_label(&address, label);
	if (named && strcmp(named->label, label) != 0)
		return with_text(text, ERR_EXISTS,
				 "it is already a member, with another address; remove it first, or choose another name");
	if (named)
		return ERR_OK;

	if (runs_recovered(n, name))
		return with_text(text, ERR_WRONG_STATE,
				 "it has a recovered store of its own; move its data directory aside, and start it empty");

	const char *owner = member_at(n, address.url);
	if (owner) {
		(void)snprintf(why, WHY_BYTES, "member %.63s already uses this host and port; each node needs its own",
			       owner);
		return with_text(text, ERR_EXISTS, why);
	}
	if (log_members(n->log)->count >= NODES_MAX)
		return with_text(text, ERR_TOO_BIG, "a cluster can have at most 9 nodes; remove one first");

	/* The id is a placeholder, which `settle` replaces when the node connects. The bit keeps it from being 0 or LOG_FOUNDER. */
	uint64_t id;
	n->io->v->random(n->io, &id, sizeof id);
	enum err e = change(n, RAFT_ADD, id | LOG_FOUNDER << 1, label);
	return e == ERR_OK ? ERR_AGAIN : e;
}

static enum err drop(struct node *n, const char *name, bool started, const char **text)
{
	const struct raft_member *named = roster_named(n, name);
	if (!named && started) /* this request has removed it */
		return ERR_OK;
	if (!named)
		return with_text(text, ERR_NOT_FOUND, "it is not a member of the cluster; see hillock cluster show");
	if (strcmp(name, n->self.name) == 0)
		return with_text(text, ERR_WRONG_STATE, "it is the leader; run hillock cluster transfer first");

	/* A node that is down may be lost for good, so its history does not prevent the removal. */
	if (!started && link_named(n, name) && history_is_only_on(n, name))
		return with_text(text, ERR_WRONG_STATE,
				 "it has the only complete history; try again when cluster show lists another node as up");

	enum err e = remove_member(n, named, true);
	return e == ERR_OK ? ERR_AGAIN : e;
}

static const char *why_not(struct node *n, char why[WHY_BYTES])
{
	if (n->plan.id == 0)
		return "no majority of the remaining nodes is up; start or remove the nodes that are down first";

	(void)snprintf(why, WHY_BYTES,
		       "%s is still copying blobs or log segments, so some would not be on a majority of the remaining nodes; "
		       "try again when cluster show lists it as up", n->plan.lacking);
	spread_plan_end(n);
	return why;
}

/* Right after an election, a connected voter may still be reopening its store, or may not have replied in the new term yet. */
static bool may_qualify_soon(const struct node *n, const char *name)
{
	const struct node_link *l = link_named(n, name);
	if (!l || !members_is_voter(log_members(n->log), l->state.id) || l->state.flags & NODE_CORDONED)
		return false;

	const bool just_elected = n->now_ms < n->serves_since_ms + (uint64_t)CHANGE_ELECTIONS * n->config.election_ms;
	return n->transfer.stage == TRANSFER_NONE && just_elected;
}

/* On success, *text is the node that leads from now on. */
static enum err cordon(struct node *n, const char *name, bool cordoned, const char **text)
{
	if (!roster_named(n, name))
		return with_text(text, ERR_NOT_FOUND, "it is not a member of the cluster; see hillock cluster show");

	const enum err e = cordon_order(n, name, cordoned, text);
	if (e != ERR_OK)
		return e;

	cordon_hand_over(n);
	for (const struct peer *p = n->peers; n->cordon.is_set && p < n->peers + n->peer_count; p++)
		if (may_qualify_soon(n, p->address.name))
			return ERR_AGAIN;

	const struct node_link *next = n->transfer.stage != TRANSFER_NONE ? link_to(n, n->transfer.target) : NULL;
	return with_text(text, ERR_OK, next ? next->peer.name : n->self.name);
}

static enum err change_member(struct node *n, const struct conn *c, const struct msg_request *m, const char *name,
			      const char **text, char why[WHY_BYTES])
{
	static const char unconfirmed[] = "it has not confirmed the change in time; see its log, and try again";
	const bool is_cordon = m->verb == VERB_CLUSTER_CORDON || m->verb == VERB_CLUSTER_UNCORDON;
	const uint64_t now_ms = c->s->clock.now_ms;
	const bool same_conn = n->change.conn.slot == c->io.slot && n->change.conn.generation == c->io.generation;
	const bool started = n->change.until_ms != 0 && same_conn;
	const bool other_request_runs = !started && now_ms < n->change.until_ms;
	if (log_standing(n->log).changing || other_request_runs)
		return ERR_AGAIN;

	if (!started) {
		n->change.conn = c->io;
		n->change.until_ms = now_ms + (uint64_t)CHANGE_ELECTIONS * n->config.election_ms;
	}

	enum err e;
	if (is_cordon)
		e = cordon(n, name, m->verb == VERB_CLUSTER_CORDON, text);
	else
		e = m->verb == VERB_CLUSTER_ADD ? add(n, name, m->text, text, why) : drop(n, name, started, text);

	/* A change that is in the log may still commit, so the deadline does not fail it. */
	if (e == ERR_AGAIN && now_ms >= n->change.until_ms && !log_standing(n->log).changing)
		e = with_text(text, ERR_WRONG_STATE, is_cordon ? unconfirmed : why_not(n, why));
	if (e != ERR_AGAIN)
		n->change.until_ms = 0;
	return e;
}

static enum err transfer(struct node *n, const char *name, const char **text)
{
	if (name[0] && !roster_named(n, name))
		return with_text(text, ERR_NOT_FOUND, "it is not a member of the cluster; see hillock cluster show");
	if (strcmp(name, n->self.name) == 0)
		return with_text(text, ERR_OK, n->self.name);
	if (roster_begin_transfer(n, name) == ERR_OK)
		return with_text(text, ERR_OK, link_to(n, n->transfer.target)->peer.name);

	if (n->transfer.stage == TRANSFER_NONE && choose_leader(n, name, true) != 0)
		return with_text(text, ERR_WRONG_STATE, name[0] ? "it is cordoned; run hillock cluster uncordon first"
								: "every follower that could lead is cordoned; run hillock cluster uncordon first");
	if (!name[0])
		return with_text(text, ERR_WRONG_STATE, "every follower is down, behind, or short of disk space");
	if (may_qualify_soon(n, name))
		return ERR_AGAIN;
	return with_text(text, ERR_WRONG_STATE, "it is down, behind, short of disk space, or not a voter");
}

struct verb_words { const char *action, *event; };

static struct verb_words words_of(uint16_t verb)
{
	switch (verb) {
	case VERB_CLUSTER_ADD: return (struct verb_words){ "add", "added" };
	case VERB_CLUSTER_REMOVE: return (struct verb_words){ "remove", "removed" };
	case VERB_CLUSTER_CORDON: return (struct verb_words){ "cordon", "cordoned" };
	case VERB_CLUSTER_UNCORDON: return (struct verb_words){ "uncordon", "uncordoned" };
	default: return (struct verb_words){ "transfer", "transfer" };
	}
}

static const char *refusal(uint16_t verb, const char *name, const char *cause, char out[REFUSAL_BYTES])
{
	if (verb != VERB_CLUSTER_TRANSFER)
		(void)snprintf(out, REFUSAL_BYTES, "cannot %s node \"%.64s\": %.255s", words_of(verb).action, name, cause);
	else if (name[0])
		(void)snprintf(out, REFUSAL_BYTES, "cannot make \"%.64s\" the leader: %.255s", name, cause);
	else
		(void)snprintf(out, REFUSAL_BYTES, "cannot transfer the leadership: %.255s", cause);
	return out;
}

enum err roster_request(struct conn *c, const struct msg_request *m, uint32_t correlation)
{
	if (m->verb == VERB_CLUSTER_SHOW) {
		view_reply(c, correlation);
		return ERR_OK;
	}

	struct node *n = node_of(c->s);
	const char *text = "";
	char name[NODE_NAME + 1], why[WHY_BYTES], line[REFUSAL_BYTES];
	(void)snprintf(name, sizeof name, "%.*s", (int)m->name.len, m->name.len ? (const char *)m->name.data : "");

	enum err e = m->verb == VERB_CLUSTER_TRANSFER ? transfer(n, name, &text) : change_member(n, c, m, name, &text, why);
	if (e == ERR_AGAIN)
		return e;

	/* After a successful transfer, `text` is the name of the node that was chosen. */
	if (e == ERR_OK)
		node_note(n, SHARD_INFO, words_of(m->verb).event, "node=%s by=%s peer=%s",
			  m->verb == VERB_CLUSTER_TRANSFER ? text : name, c->session->who.name, c->peer);
	else
		text = refusal(m->verb, name, text[0] ? text : err_name(e), line);
	admin_reply(c, correlation, e, text, 0);
	return ERR_OK;
}
