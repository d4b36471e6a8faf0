/* broker/cluster/snapshot.c: pulls a snapshot (a checkpoint and its segments) for a node that is new, far behind, or damaged beyond repair.
 *
 * 1. The checkpoint comes from the leader, because that node has the entries after it. Only a damaged member takes it from any node.
 * 2. A failed attempt keeps the files that are complete. The next one waits longer, so that the others can delete what they kept for it.
 * 3. A damaged segment is accepted only after the others have had a chance to repair it, also from this node's files.
 * 4. If a file does not fit on the disk, the checkpoint is pulled into memory, to find out which of this node's segments can go. */
#include <errno.h>

#include "node_impl.h"
#include "wire/base/backoff.h"

/* PAUSE_FULL_ELECTIONS is longer than the others keep their segments for a node that copies. */
enum { PAUSE_MAX_ELECTIONS = 30, PAUSE_FULL_ELECTIONS = 15 };

static void pull_file(struct node *n, const struct install_file *file, uint64_t from,
		      void (*done)(struct node *n, const struct pull_order *order, enum err e))
{
	const struct pull_order order = { .file = { .kind = (uint8_t)file->kind, .number = file->number }, .from = from,
					  .check = { .file = *file, .store = n->state.store } };
	pull_begin(&n->pulls[0], &order, done);
}

static void end_try(struct node *n)
{
	buf_free(&n->snapshot.plan.files);
	n->snapshot.active = false;
}

void snapshot_forget(struct node *n)
{
	end_try(n);
	buf_free(&n->snapshot.refused);
}

static void try_later(struct node *n, enum err e)
{
	struct snapshot *x = &n->snapshot;
	uint64_t most = (uint64_t)(e == ERR_UNAVAILABLE ? 1 : PAUSE_MAX_ELECTIONS) * n->config.election_ms;
	end_try(n);
	x->pause_ms = backoff_double(x->pause_ms + 5, 1, most); /* from 0: 10, 30, 70 ms, ... */
	x->retry_ms = n->now_ms + x->pause_ms;
}

static void commit(struct node *n)
{
	const struct log_origin as = { n->state.store, n->state.incarnation, n->state.id };
	if (n->upkeep.refills && n->io->v->size_of(n->io, "identity") == -ENOENT) { /* deleted again: the member id cannot be kept */
		n->reopen = true;
		try_later(n, ERR_IO);
		return;
	}
	int res = install_commit(n->io, n->log, &n->snapshot.plan, &as, n->self.name);
	n->reopen = res != -EALREADY && res != -EBUSY;
	n->snapshots_total += res == 0;
	if (res == 0)
		node_note(n, SHARD_INFO, "snapshot", "installed a snapshot up to entry %llu", (unsigned long long)n->snapshot.plan.index);
	if (res == 0 || res == -EALREADY)
		n->snapshot.pause_ms = 0;
	if (res == -EALREADY)
		(void)install_clear(n->io);
	try_later(n, ERR_IO);
}

/* A node that receives a damage report serves the segment again after its repair. If the damage is still there then, it is permanent, and
 * no node could ever join without accepting the segment as it is. */
static bool is_beyond_repair(const struct node *n, uint32_t segment)
{
	const uint32_t *refused = (const void *)n->snapshot.refused.data;
	uint32_t times = 0;
	for (size_t i = 0; i < n->snapshot.refused.len / sizeof *refused; i++)
		times += refused[i] == segment;
	return times >= 2;
}

static void wait_for_space(struct node *n, int res)
{
	struct snapshot *x = &n->snapshot;
	if (x->pause_ms < (uint64_t)PAUSE_FULL_ELECTIONS * n->config.election_ms)
		node_note(n, SHARD_WARN, "snapshot", "cannot install a snapshot: %s; free some space, or wait until the cluster holds fewer tasks",
			  strerror(-res));
	(void)install_clear(n->io);
	end_try(n);
	x->pause_ms = (uint64_t)PAUSE_FULL_ELECTIONS * n->config.election_ms;
	x->retry_ms = n->now_ms + x->pause_ms;
}

/* Returns false if the attempt has ended. */
static bool plan(struct node *n, const struct install_check *checkpoint)
{
	struct snapshot *x = &n->snapshot;
	install_plan(n->io, n->log, checkpoint, &x->plan);
	int res = install_fit(n->io, n->log, &x->plan);
	if (res < 0)
		wait_for_space(n, res);
	return res == 0;
}

static void pulled_into_memory(struct node *n, const struct pull_order *order, enum err e)
{
	if (e != ERR_OK) {
		try_later(n, e);
		return;
	}

	const uint32_t deleted = install_delete_obsolete(n->io, n->log, &order->check);
	if (deleted == 0) {
		wait_for_space(n, -ENOSPC);
		return;
	}

	node_note(n, SHARD_INFO, "snapshot", "deleted %u segments that the cluster no longer needs, to make space for a snapshot", deleted);
	n->snapshot.pause_ms = 0;
	try_later(n, ERR_IO);
}

/* The checkpoint and the indexes can be of any size, so no reserve is sure to hold them. */
static void make_space(struct node *n)
{
	const struct pull_order order = {
		.file = { .kind = INSTALL_CHECKPOINT }, .from = n->snapshot.from, .in_memory = true,
		.check = { .file = { .kind = INSTALL_CHECKPOINT }, .store = n->state.store },
	};
	(void)install_clear(n->io);
	pull_begin(&n->pulls[0], &order, pulled_into_memory);
}

static void pulled(struct node *n, const struct pull_order *order, enum err e)
{
	struct buf *files = &n->snapshot.plan.files;
	struct install_file next = order->check.file;
	if (order->lacked_space && n->log) {
		make_space(n);
		return;
	}

	if (e == ERR_NOT_FOUND && next.kind == INSTALL_SEGMENT && !next.lossy)
		buf_append(&n->snapshot.refused, &next.number, sizeof next.number);
	if (e != ERR_OK && !(e == ERR_NOT_FOUND && next.lossy)) {
		try_later(n, e);
		return;
	}
	if (next.kind == INSTALL_CHECKPOINT && !plan(n, &order->check))
		return;
	if (files->len == 0) {
		commit(n);
		return;
	}
	files->len -= sizeof next;
	memcpy(&next, files->data + files->len, sizeof next);
	next.lossy = next.lossy || (next.kind == INSTALL_SEGMENT && is_beyond_repair(n, next.number));
	pull_file(n, &next, 0, pulled);
}

/* Copies of an earlier process may be of another history. */
static bool may_begin(struct node *n)
{
	n->snapshot.cleared = n->snapshot.cleared || install_clear(n->io) == 0;
	return n->snapshot.cleared && n->pulls[0].stage == PULL_IDLE && n->now_ms >= n->snapshot.retry_ms && !n->reopen;
}

void snapshot_needed(void *ctx, uint64_t from)
{
	struct node *n = ctx;
	const struct node_link *l = link_to(n, from);
	if (!l || !may_begin(n))
		return;
	if (n->snapshot.pause_ms <= 10)
		node_note(n, SHARD_INFO, "snapshot", "copying a snapshot from node %s", l->peer.name);
	install_make_room(n->log);
	n->snapshot.active = true;
	n->snapshot.from = from;
	n->state.store = l->state.store;
	n->state.incarnation = l->state.incarnation;
	pull_file(n, &(struct install_file){ .kind = INSTALL_CHECKPOINT }, from, pulled);
}

/* A log that does not open is replaced only by a checkpoint that covers the damage: what follows that checkpoint stays. */
void snapshot_tick(struct node *n)
{
	const struct repair *repair = &n->repair;
	if (n->log || repair->stage != REPAIR_IDLE || n->upkeep.retry_ms != 0)
		return;
	const struct node_link *leader = repair->found.segment != 0 ? NULL : link_with(n, NODE_LEADS | NODE_COUNTS_YOU);
	if (!leader && n->upkeep.refills && repair->found.segment == 0) /* without this member there may be no leader */
		leader = link_with(n, NODE_HAS_LOG);
	if (repair->snapshot_from != 0)
		snapshot_needed(n, repair->snapshot_from);
	else if (leader && leader->state.checkpoint >= repair->found.index)
		snapshot_needed(n, leader->state.id);
	else if (leader)
		repair_ask_checkpoint(n);
}
