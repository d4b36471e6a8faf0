/* broker/cluster/dispatch.h: which link carries each message of Raft, and how much new work the links can take. See docs/adr/0028.
 *
 * 1. Entries go over a bulk link, paced. Heartbeats, votes and answers go over the other link, which carries nothing large.
 * 2. A peer that has not announced NODE_PACES gets all of them over that other link, in order.
 * 3. A leader accepts no more work than the links to a majority carry in about one election timeout, plus one frame.
 * 4. A node with a smaller memory_cap than the leader's bounds that work too, and what is on its way to that node. */
#pragma once

#include "broker/session/feature.h"
#include "storage/log/group.h"

struct node;

/* The client connection that is next to have a large frame accepted. */
struct dispatch {
	struct io_conn next;
	uint64_t until_turn; /* it keeps its place by asking in every turn of the shard; 0: no connection waits */
};

/* For struct log_group; ctx is the node. */
bool dispatch_takes(void *ctx, uint64_t to, uint64_t in_flight);
void dispatch_send(void *ctx, const struct raft_message *m);
void dispatch_resume(struct node *n); /* asks the log for more entries where a link has capacity again */

/* On a leader: what is not committed yet fills the windows of the links to a majority. */
bool dispatch_is_full(const struct node *n);
/* On a serving leader. ERR_AGAIN: the frame has to wait until more of the log is committed. */
enum err dispatch_admit(struct node *n, const struct request *r);
