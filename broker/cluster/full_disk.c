/* broker/cluster/full_disk.c: see full_disk.h. */
#include "full_disk.h"

enum { SEGMENTS_MORE = 4 }; /* where disks fill up in step, another leader is of no use */

static bool others_have_room(const struct node *n, uint64_t own_free)
{
	const struct raft_members *members = log_members(n->log);
	uint64_t roomy[RAFT_MEMBERS_MAX] = { 0 };
	for (uint32_t i = 0; i < members->count; i++) {
		const struct node_link *l = link_to(n, members->at[i].id);
		roomy[i] = l && (l->state.flags & (NODE_SHORT | NODE_WHOLE)) == NODE_WHOLE &&
			   l->state.disk_free > own_free + SEGMENTS_MORE * n->shard->config.segment_bytes;
	}
	return members_agree(members, roomy) > 0;
}

bool full_disk_hands_over(struct node *n, bool look_now)
{
	const struct shard_config *config = &n->shard->config;
	bool is_short = log_own_room(n->log) != LOG_ROOM_OK;
	if (!is_short && !look_now)
		return false;
	int64_t free_bytes = n->io->v->free_bytes(n->io);
	is_short = is_short || (uint64_t)free_bytes < (config->reserve_segments - 1) * config->segment_bytes;
	if (free_bytes < 0 || !is_short || !others_have_room(n, (uint64_t)free_bytes))
		return false;
	if (roster_hand_over(n, "") == ERR_OK)
		node_note(n, SHARD_WARN, "disk", "this disk is filling up, and those of the others are not: another node is to lead");
	return true;
}
