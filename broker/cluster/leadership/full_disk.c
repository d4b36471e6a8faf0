/* broker/cluster/leadership/full_disk.c: a leader whose disk fills up hands over to a node with more space before it refuses work. */
#include "broker/cluster/node_impl.h"

enum { SEGMENTS_MORE = 4 }; /* If all disks fill up together, a transfer does not help. */

static bool others_have_space(const struct node *n, uint64_t own_free)
{
	const struct raft_members *members = log_members(n->log);
	uint64_t has_space[RAFT_MEMBERS_MAX] = { 0 };
	for (uint32_t i = 0; i < members->count; i++) {
		const struct node_link *l = link_to(n, members->at[i].id);
		has_space[i] = l && (l->state.flags & (NODE_SHORT | NODE_WHOLE)) == NODE_WHOLE &&
			   l->state.disk_free > own_free + SEGMENTS_MORE * n->shard->config.segment_bytes;
	}
	return members_quorum(members, has_space) > 0;
}

bool full_disk_transfers(struct node *n, bool sample_now)
{
	const struct shard_config *config = &n->shard->config;
	bool is_short = log_own_room(n->log) != LOG_ROOM_OK;
	if (!is_short && !sample_now)
		return false;
	int64_t free_bytes = n->io->v->free_bytes(n->io);
	is_short = is_short || (uint64_t)free_bytes < (config->reserve_segments - 1) * config->segment_bytes;
	if (free_bytes < 0 || !is_short || !others_have_space(n, (uint64_t)free_bytes))
		return false;
	if (roster_transfer_to(n, roster_successor(n)) == ERR_OK) {
		n->transfer.stage = TRANSFER_MOVED; /* connections that wait for space could not answer MOVE */
		n->transfer.cause = ELECTION_DISK_FULL;
		node_note(n, SHARD_WARN, "disk", "this node's disk is filling up, so it is transferring the leadership; free some space");
	}
	return true;
}
