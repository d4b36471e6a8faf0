/* broker/cluster/leadership/slow_disk.c: a leader whose disk stays far behind those of its followers transfers the leadership.
 *
 * Confirms do not wait for that disk. But blob uploads, the history and each new segment do, so another node is the better leader. This
 * transfer is prepared as an operator's is. The log has an abrupt one for when it cannot go on at all (storage/log/member.c). */
#include "broker/cluster/node_impl.h"

enum {
	SLOW_PARTS = 5,      /* a write is slow if it ends more than this part of an election timeout after the commit */
	SLOW_ELECTIONS = 20, /* for so long all writes have to be slow */
	HANG_ELECTIONS = 4,  /* for so long one write has to hang */
};

/* While this node's disk is behind, the followers with the most entries are those that commit without it. */
static const char *quickest_follower(const struct node *n)
{
	const char *best = NULL;
	uint64_t best_index = 0;
	for (const struct peer *p = n->peers; p < n->peers + n->peer_count; p++) {
		const uint64_t index = health_acked_index(n, p->last.id);
		if (index > best_index && roster_transfer_target(n, p->address.name) != 0) {
			best = p->address.name;
			best_index = index;
		}
	}
	return best;
}

void slow_disk_tick(struct node *n)
{
	const uint64_t election_ms = n->config.election_ms;
	const uint64_t passed_ms = MIN_OF(n->now_ms - n->slow_disk.looked_ms, election_ms);
	n->slow_disk.looked_ms = n->now_ms;

	if (!n->standing.leads || n->standing.disk_lag_ms <= election_ms / SLOW_PARTS) {
		n->slow_disk.behind_ms = 0;
		return;
	}

	/* Idle time does not count, or two slow writes an hour apart would move the leadership. */
	if (!n->standing.outrun)
		return;
	n->slow_disk.behind_ms += passed_ms;

	const bool stays_slow = n->slow_disk.behind_ms >= SLOW_ELECTIONS * election_ms;
	const bool hangs = n->standing.disk_lag_ms >= HANG_ELECTIONS * election_ms;
	const char *follower = stays_slow || hangs ? quickest_follower(n) : NULL;
	if (!follower || roster_begin_transfer(n, follower) != ERR_OK)
		return;

	n->transfer.cause = ELECTION_DISK_SLOW;
	node_note(n, SHARD_WARN, "slow_disk",
		  "this node's disk is %llu ms behind those of its followers, so it is transferring the leadership to %s; check the disk",
		  (unsigned long long)n->standing.disk_lag_ms, follower);
}
