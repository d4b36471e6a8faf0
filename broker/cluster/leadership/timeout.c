/* broker/cluster/leadership/timeout.c: keeps a node's promise not to vote when it restarts with a shorter cluster_election.
 *
 * A leader's lease counts on each follower for that follower's election timeout, and the leader may not notice a restart in time. So the
 * file "election" has the longest timeout that a lease can still count on, and a node that has started does not vote for that long. */
#include "broker/cluster/node_impl.h"
#include "wire/base/crc32c.h"

enum { RETRY_ELECTIONS = 10 };

static const char file_of_timeout[] = "election";

struct timeout_file { uint32_t election_ms, crc; };

static uint32_t sum_of(const struct timeout_file *file) { return crc32c(0, span_of(&file->election_ms, sizeof file->election_ms)); }

void timeout_load(struct node *n)
{
	struct timeout_file file = { 0 };
	struct buf bytes = { NULL, 0, 0 };
	if (io_read_file(n->io, file_of_timeout, sizeof file, &bytes) == 0 && bytes.len == sizeof file)
		memcpy(&file, bytes.data, sizeof file);
	buf_free(&bytes);

	n->timeout.stored_ms = file.crc == sum_of(&file) ? file.election_ms : 0;
	if (n->timeout.stored_ms > n->config.election_ms)
		n->timeout.save_ms = n->group.no_vote_until_ms = io_now_ns(n->io) / 1000000 + n->timeout.stored_ms;
}

void timeout_save(struct node *n)
{
	/* The write holds up the loop. */
	const bool can_write = n->log && n->now_ms >= n->timeout.save_ms && !health_disk_hangs(n);
	if (n->timeout.stored_ms == n->config.election_ms || !can_write)
		return;

	struct timeout_file file = { .election_ms = n->config.election_ms };
	file.crc = sum_of(&file);
	if (io_replace_file(n->io, file_of_timeout, span_of(&file, sizeof file)) == 0)
		n->timeout.stored_ms = file.election_ms;
	else
		n->timeout.save_ms = n->now_ms + (uint64_t)RETRY_ELECTIONS * n->config.election_ms;
}
