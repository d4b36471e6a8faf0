/* storage/raft/members.h: who belongs to a group and who of them votes; the bytes of that in entries and checkpoints. */
#pragma once

#include "wire/base/span.h"

enum { RAFT_MEMBERS_MAX = 16, RAFT_LABEL = 336 };

struct raft_members {
	uint32_t count;
	struct raft_member {
		uint64_t id;
		bool votes;             /* a standby gets the log and has no vote */
		char label[RAFT_LABEL]; /* the owner's */
	} at[RAFT_MEMBERS_MAX];
};

void members_encode(const struct raft_members *members, struct buf *out);
/* Of bytes that nobody vouches for. False unless they name each member once, and a voter. */
bool members_decode(struct span bytes, struct raft_members *out) MUST_CHECK;

int members_find(const struct raft_members *members, uint64_t id); /* its place, or -1 */
bool members_vote(const struct raft_members *members, uint64_t id);
/* The highest value that more than half of the voters have reached; one value for each place. */
uint64_t members_agree(const struct raft_members *members, const uint64_t *values);
