/* broker/cluster/spread.c: a new blob gets its record only when a majority of the voters has its bytes durably.
 *
 *   upload is durable here -> TAKE to all -> they pull it (copies.c) -> TAKEN -> its record is proposed */
#include "broker/blobs/blob_service.h"
#include "node_impl.h"

struct spread {
	struct chain_node node;
	uint64_t number, ask_ms;
	uint64_t holders[RAFT_MEMBERS_MAX]; /* by place among the members */
};

static struct spread *spread_of(struct chain_node *node) { return CONTAINER_OF(node, struct spread, node); }

static struct spread *find(const struct node *n, uint64_t number)
{
	struct chain_node *at = n->spreads.first;
	while (at && spread_of(at)->number != number)
		at = at->next;
	return at ? spread_of(at) : NULL;
}

static void spread_free(struct spread *x)
{
	chain_leave(&x->node);
	free(x);
}

bool spread_done(struct shard *s, const struct blob_key *key, uint64_t size)
{
	struct node *n = node_of(s);
	const struct raft_members *members = log_members(n->log);
	struct node_msg take = { .kind = NODE_TAKE, .file = { .kind = FILE_BLOB, .number = key->number, .size = size } };
	struct spread *x = find(n, key->number);
	uint64_t has[RAFT_MEMBERS_MAX] = { 0 };
	if (!x) {
		x = zalloc(sizeof *x);
		x->number = key->number;
		chain_append(&n->spreads, &x->node);
	}
	memcpy(take.file.digest, key->digest, sizeof key->digest);
	for (uint32_t i = 0; i < members->count; i++) {
		uint64_t id = members->at[i].id;
		has[i] = id == n->state.id || x->holders[i] == id;
		struct node_link *l = !has[i] && n->now_ms >= x->ask_ms ? link_to(n, id) : NULL;
		if (l)
			link_say(l, &take);
	}
	if (n->now_ms >= x->ask_ms)
		x->ask_ms = n->now_ms + n->config.election_ms;
	if (members_agree(members, has) == 0)
		return false;
	spread_free(x);
	return true;
}

void spread_taken(struct node *n, const struct node_link *l, uint64_t number)
{
	struct spread *x = find(n, number);
	int place = x ? members_find(log_members(n->log), l->state.id) : -1;
	if (place < 0)
		return;
	x->holders[place] = l->state.id;
	n->shard->blobs->due = true;
}

void spreads_forget(struct node *n, uint64_t below)
{
	for (struct chain_node *at = n->spreads.first, *next; at; at = next) {
		next = at->next;
		if (spread_of(at)->number < below)
			spread_free(spread_of(at));
	}
}
