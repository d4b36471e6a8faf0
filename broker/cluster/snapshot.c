/* broker/cluster/snapshot.c: files of the log from the others: all that a node lacks that is new or far behind, or one damaged segment.
 *
 * 1. The checkpoint is the leader's, for that node has the entries behind it. Everything else is anybody's.
 * 2. A try that fails keeps the files that are whole. The next waits longer, so that the others can delete what they have kept for it. */
#include <errno.h>

#include "node_impl.h"

enum { PAUSE_MAX_ELECTIONS = 30 };

static void pull_file(struct node *n, const struct install_file *file, uint64_t from,
		      void (*done)(struct node *n, const struct pull_order *order, enum err e))
{
	const struct pull_order order = { .file = { .kind = (uint8_t)file->kind, .number = file->number }, .from = from,
					  .check = { .file = *file, .store = n->state.store } };
	pull_begin(&n->pulls[0], &order, done);
}

void snapshot_forget(struct node *n)
{
	buf_free(&n->snapshot.plan.files);
	n->snapshot.active = false;
}

static void try_later(struct node *n, enum err e)
{
	struct snapshot *x = &n->snapshot;
	uint64_t most = (uint64_t)(e == ERR_UNAVAILABLE ? 1 : PAUSE_MAX_ELECTIONS) * n->config.election_ms;
	snapshot_forget(n);
	x->pause_ms = MIN_OF(2 * x->pause_ms + 10, most);
	x->retry_ms = n->now_ms + x->pause_ms;
}

static void commit(struct node *n)
{
	const struct log_origin as = { n->state.store, n->state.incarnation, n->state.id };
	int res = install_commit(n->io, n->log, &n->snapshot.plan, &as, n->self.name);
	n->reopen = res != -EALREADY && res != -EBUSY;
	n->snapshots_total += res == 0;
	if (res == 0)
		node_note(n, SHARD_INFO, "snapshot", "copied all up to entry %llu", (unsigned long long)n->snapshot.plan.index);
	if (res == 0 || res == -EALREADY)
		n->snapshot.pause_ms = 0;
	if (res == -EALREADY)
		(void)install_clear(n->io);
	try_later(n, ERR_IO);
}

static void pulled(struct node *n, const struct pull_order *order, enum err e)
{
	struct buf *files = &n->snapshot.plan.files;
	struct install_file next = order->check.file;
	if (e == ERR_NOT_FOUND && next.kind == INSTALL_SEGMENT && !next.lossy) { /* else no node could ever join */
		next.lossy = true;
		pull_file(n, &next, 0, pulled);
		return;
	}
	if (e != ERR_OK && !(e == ERR_NOT_FOUND && next.lossy)) {
		try_later(n, e);
		return;
	}
	if (next.kind == INSTALL_CHECKPOINT)
		install_plan(n->io, n->log, &order->check, &n->snapshot.plan);
	if (files->len == 0) {
		commit(n);
		return;
	}
	files->len -= sizeof next;
	memcpy(&next, files->data + files->len, sizeof next);
	pull_file(n, &next, 0, pulled);
}

/* Copies of an earlier process may be of another history. */
static bool may_begin(struct node *n)
{
	n->snapshot.cleared = n->snapshot.cleared || install_clear(n->io) == 0;
	return n->snapshot.cleared && n->pulls[0].stage == PULL_IDLE && n->now_ms >= n->snapshot.retry_ms && !n->reopen;
}

void snapshot_offered(void *ctx, uint64_t from)
{
	struct node *n = ctx;
	const struct node_link *l = link_to(n, from);
	if (!l || !may_begin(n))
		return;
	if (n->snapshot.pause_ms <= 10)
		node_note(n, SHARD_INFO, "snapshot", "copying what this node lacks, as of the checkpoint of %s", l->peer.name);
	n->snapshot.active = true;
	n->state.store = l->state.store;
	n->state.incarnation = l->state.incarnation;
	pull_file(n, &(struct install_file){ .kind = INSTALL_CHECKPOINT }, from, pulled);
}

static void mended(struct node *n, const struct pull_order *order, enum err e)
{
	if (e == ERR_OK || e == ERR_NOT_FOUND)
		install_mended(n->log, order->check.file.number, e == ERR_OK);
	else
		try_later(n, e);
}

void snapshot_tick(struct node *n)
{
	const struct node_link *leader = n->log ? NULL : link_with(n, NODE_LEADS | NODE_COUNTS_YOU);
	struct install_file file = { .kind = INSTALL_SEGMENT, .number = n->standing.hurt };
	if (leader)
		snapshot_offered(n, leader->state.id);
	else if (may_begin(n) && file.number != 0 && install_sealed(n->log, file.number, &file.bytes) == ERR_OK)
		pull_file(n, &file, 0, mended);
}
