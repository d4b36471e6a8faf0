/* broker/cluster/leadership/cordon.c: keeps a node from leading during its maintenance, unless no other node can lead.
 *
 *   cluster cordon -> the leader orders it in a state -> the node writes its file "cordon" -> its states have NODE_CORDONED -> the reply
 *
 * 1. A cordoned node copies the log and votes like any other. It campaigns late (peers.c), and is the last choice of a transfer (roster.c).
 * 2. It may be elected all the same, because only it has the whole log, or by a transfer of a version that knows no cordon. It then hands
 *    over as soon as it can.
 * 3. The mark is the node's own and not in the log, so it outlasts restarts and leaders, and earlier versions ignore it.
 * 4. Other callbacks run while the file is written. So an order is only noted where it arrives, and is stored at the start of a turn. */
#include <errno.h>

#include "broker/cluster/node_impl.h"

static const char file_of_cordon[] = "cordon";

void cordon_load(struct node *n)
{
	n->cordon.is_set = n->io->v->size_of(n->io, file_of_cordon) >= 0;
}

static int remove_file(struct io *io)
{
	const int res = io->v->unlink(io, file_of_cordon);
	return res == 0 || res == -ENOENT ? io->v->sync_dir(io) : res;
}

static void take_order(struct node *n, bool cordoned)
{
	n->cordon.must_change = cordoned != n->cordon.is_set;
	n->more = n->more || n->cordon.must_change;
}

void cordon_store(struct node *n)
{
	/* The write holds up the loop. The leader repeats its order until the request's time is up. */
	const bool is_due = n->cordon.must_change && n->log && !health_disk_hangs(n);
	n->cordon.must_change = false;
	if (!is_due)
		return;

	const bool cordoned = !n->cordon.is_set;
	const int res = cordoned ? io_replace_file(n->io, file_of_cordon, span_str("cordoned\n")) : remove_file(n->io);
	if (res < 0 && res != n->cordon.failure)
		node_note(n, SHARD_ERROR, "cordon", "cannot %s the file \"cordon\": %s; check the disk", cordoned ? "write" : "remove",
			  strerror(-res));
	n->cordon.failure = res;
	n->cordon.must_change = false; /* the order may have been repeated during the write */
	if (res < 0)
		return;

	n->cordon.is_set = cordoned;
	n->tick_ms = 0;
	node_note(n, SHARD_INFO, "cordon", "%s", cordoned ? "this node leads only if no other node can" : "this node may lead again");
}

void cordon_hear(struct node *n, const struct node_state *state)
{
	const bool is_leaders = state->flags & NODE_LEADS && state->term >= n->standing.term;
	if (is_leaders && state->flags & (NODE_CORDONS_YOU | NODE_UNCORDONS_YOU))
		take_order(n, state->flags & NODE_CORDONS_YOU);
}

enum err cordon_order(struct node *n, const char *name, bool cordoned, const char **text)
{
	const bool is_self = strcmp(name, n->self.name) == 0;
	struct node_link *l = is_self ? NULL : link_named(n, name);
	if (!is_self && !l) {
		*text = "it is down, and each node keeps its own cordon; try again when it runs";
		return ERR_WRONG_STATE;
	}
	if (l && cordoned && !(l->state.flags & NODE_TAKES_CORDON)) {
		*text = "its version is older than 0.7.0; upgrade it first";
		return ERR_UNSUPPORTED;
	}

	const bool is_set = is_self ? n->cordon.is_set : l->state.flags & NODE_CORDONED;
	if (is_set == cordoned)
		return ERR_OK;
	if (n->now_ms < n->cordon.order_ms)
		return ERR_AGAIN;

	n->cordon.order_ms = n->now_ms + n->config.election_ms / LOG_BEATS;
	if (is_self)
		take_order(n, cordoned);
	else
		peers_send_order(l, cordoned ? NODE_CORDONS_YOU : NODE_UNCORDONS_YOU);
	return ERR_AGAIN;
}

void cordon_hand_over(struct node *n)
{
	if (!n->cordon.is_set || n->transfer.stage != TRANSFER_NONE)
		return;

	/* A node whose disk hangs would only hand the leadership back. */
	for (const struct peer *p = n->peers; p < n->peers + n->peer_count; p++) {
		if (p->last.flags & NODE_STALLED || roster_begin_transfer(n, p->address.name) != ERR_OK)
			continue;

		node_note(n, SHARD_INFO, "cordon", "this node is cordoned, so it is transferring the leadership to %s", p->address.name);
		return;
	}
}
