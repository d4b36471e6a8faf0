/* broker/cluster/give.c: serves files to nodes that pull them.
 *
 * 1. Files are requested by kind and number, never by name. A whole file of the log is served only if it is identical on all members.
 * 2. A file stays open from its first piece to its last, because a checkpoint may be replaced meanwhile.
 * 3. A range of a segment is served as it is on disk, even by a node whose log does not open. The receiver verifies it (repair.c). */
#include <errno.h>

#include "broker/history/copy.h"
#include "broker/state/blob_index.h"
#include "node_impl.h"

enum { GIVES_MAX = 2 * PULLS * NODES_MAX, IDLE_MS = 30000, READ_TRIES = 3 };

struct give {
	struct chain_node node;
	struct node *owner;
	struct node_link *link; /* NULL once the transfer has ended */
	struct node_file file;
	struct io_op op;
	int64_t result;
	uint64_t asked_ms;
	uint64_t version;       /* of a file of the history: history_clean_version when it was opened */
	uint32_t failures;      /* of this read */
	bool busy, done;
};

static struct give *give_of(struct chain_node *node) { return CONTAINER_OF(node, struct give, node); }

static void answer(struct node_link *l, const struct node_file *file, enum err e, struct span bytes)
{
	struct node_msg m = { .kind = NODE_DATA, .bytes = bytes, .file = *file };
	m.file.code = (uint16_t)e;
	link_say(l, &m);
}

static void distrust(struct node *n, const struct node_file *m)
{
	const struct blob *b = n->shard && m->kind == FILE_BLOB ? blobs_by_number(tasks_blobs(n->shard->tasks), m->number) : NULL;
	if (b && !b->damaged && n->config.local_blobs)
		copies_damaged(n->shard, b);
	else if (n->log && m->kind < FILE_BLOB)
		install_distrust(n->log, (enum install_kind)m->kind, (uint32_t)m->number);
}

static void completed(struct io_op *op, int64_t res)
{
	struct give *g = op->ctx;
	g->result = res;
	g->done = g->owner->more = true;
}

static uint64_t history_version(const struct node *n, uint64_t index)
{
	return n->shard && n->shard->history ? history_clean_version(n->shard->history, index) : 0;
}

static enum err give_new(struct node *n, struct node_link *l, const struct node_file *m, struct give **out)
{
	char name[BLOB_LOCAL_NAME];
	uint64_t sealed = 0;
	uint64_t version = m->kind == FILE_HISTORY ? history_version(n, m->size) : 0; /* its first request has a log entry in `size` */
	if (m->kind > FILE_HISTORY || (m->kind < FILE_BLOB && !n->log))
		return ERR_NOT_FOUND;
	if (m->kind == FILE_HISTORY && version == 0)
		return ERR_AGAIN;
	enum err e = m->kind == INSTALL_SEGMENT || m->kind == INSTALL_INDEX ? install_sealed(n->log, (uint32_t)m->number, &sealed) : ERR_OK;
	if (e != ERR_OK)
		return e;
	file_name(m, false, name);
	int64_t size = n->io->v->size_of(n->io, name);
	int file = size < 0 ? (int)size : n->io->v->open(n->io, name, IO_READONLY);
	if (file == -ENOENT && m->kind != INSTALL_INDEX && m->kind != FILE_BLOB) /* those may be on their way */
		distrust(n, m);
	if (file < 0)
		return file == -ENOENT ? ERR_NOT_FOUND : ERR_IO;
	struct give *g = *out = zalloc(sizeof *g);
	*g = (struct give){ .owner = n, .link = l, .file = *m, .op = { .file = file, .done = completed, .ctx = g } };
	g->version = version;
	g->file.size = m->kind == INSTALL_SEGMENT ? MIN_OF(sealed, (uint64_t)size) : (uint64_t)size;
	g->op.data = malloc(MIN_OF(g->file.size + 1, (uint64_t)PULL_BYTES));
	ENSURE(g->op.data != NULL);
	chain_append(&n->gives, &g->node);
	return ERR_OK;
}

/* One read, past the page cache: the segment may be written to meanwhile. */
static enum err range_new(struct node *n, struct node_link *l, const struct node_file *m, struct give **out)
{
	char name[INSTALL_NAME];
	uint64_t readable = UINT64_MAX;
	if (m->offset % DISK_BLOCK != 0 || m->size % DISK_BLOCK != 0 || m->size == 0 || m->number > UINT32_MAX)
		return ERR_INVALID_INPUT;
	if (n->log && damage_readable(n->log, (uint32_t)m->number, &readable) != ERR_OK)
		return ERR_NOT_FOUND;
	install_name(INSTALL_SEGMENT, (uint32_t)m->number, false, name);
	int64_t size = n->io->v->size_of(n->io, name);
	uint64_t end = size < 0 ? 0 : MIN_OF(readable, (uint64_t)size / DISK_BLOCK * DISK_BLOCK);
	if (size == -ENOENT || (size >= 0 && m->offset >= end))
		return ERR_NOT_FOUND;
	int file = size < 0 ? (int)size : n->io->v->open(n->io, name, IO_READONLY | IO_DIRECT);
	if (file < 0)
		return ERR_UNAVAILABLE;
	struct give *g = *out = zalloc(sizeof *g);
	*g = (struct give){ .owner = n, .link = l, .file = *m, .op = { .file = file, .done = completed, .ctx = g } };
	g->file.size = end;
	g->op.data = aligned_alloc(DISK_BLOCK, MIN_OF(m->size, (uint64_t)PULL_BYTES));
	ENSURE(g->op.data != NULL);
	chain_append(&n->gives, &g->node);
	return ERR_OK;
}

static enum err begin(struct node *n, struct node_link *l, const struct node_file *m, struct give **out)
{
	return m->kind == FILE_RANGE ? range_new(n, l, m, out) : m->offset == 0 ? give_new(n, l, m, out) : ERR_UNAVAILABLE;
}

void give_asked(struct node *n, struct node_link *l, const struct node_file *m)
{
	struct give *g = NULL;
	uint32_t count = 0;
	for (struct chain_node *at = n->gives.first; at; at = at->next, count++)
		g = give_of(at)->link == l && give_of(at)->file.ticket == m->ticket ? give_of(at) : g;
	if (m->code == ERR_DAMAGED) {
		if (g)
			g->link = NULL;
		distrust(n, m);
		return;
	}
	enum err e = g ? ERR_OK : count < GIVES_MAX ? begin(n, l, m, &g) : ERR_UNAVAILABLE;
	if (e != ERR_OK || g->busy || m->offset > g->file.size) {
		answer(l, m, e != ERR_OK ? e : ERR_INVALID_INPUT, span_of(NULL, 0));
		return;
	}
	g->op.offset = g->file.offset = m->offset;
	g->op.len = MIN_OF(g->file.size - m->offset, (uint64_t)PULL_BYTES);
	if (g->file.kind == FILE_RANGE)
		g->op.len = MIN_OF(g->op.len, m->size);
	g->failures = 0;
	g->op.kind = g->op.len > 0 ? IO_READ : IO_NOP;
	g->asked_ms = n->now_ms;
	g->busy = true;
	io_submit(n->io, &g->op);
}

static void send_piece(struct give *g)
{
	size_t got = g->result > 0 ? (size_t)g->result : 0;
	bool overwritten = g->file.kind == FILE_HISTORY && g->version != history_version(g->owner, 0);
	got = overwritten ? 0 : got;
	answer(g->link, &g->file, overwritten ? ERR_AGAIN : g->result < 0 ? ERR_IO : ERR_OK, span_of(g->op.data, got));
	if (g->result == -EIO)
		distrust(g->owner, &g->file);
	if (got == 0 || g->file.kind == FILE_RANGE || g->file.offset + got == g->file.size)
		g->link = NULL;
}

void gives_run(struct node *n)
{
	for (struct chain_node *at = n->gives.first, *next; at; at = next) {
		struct give *g = give_of(at);
		next = at->next;
		if (g->done && g->link && g->result == -EIO && ++g->failures < READ_TRIES) {
			g->done = false;
			io_submit(n->io, &g->op);
		}
		if (g->done && g->link)
			send_piece(g);
		if (g->done)
			g->busy = g->done = false;
		if (g->busy || (g->link && n->now_ms < g->asked_ms + IDLE_MS))
			continue;
		n->io->v->close(n->io, g->op.file);
		chain_leave(at);
		free(g->op.data);
		free(g);
	}
}

void gives_link_ended(struct node *n, const struct node_link *l)
{
	for (struct chain_node *at = n->gives.first; at; at = at->next)
		if (!l || give_of(at)->link == l)
			give_of(at)->link = NULL;
}

void gives_close(struct node *n)
{
	gives_link_ended(n, NULL);
	for (struct chain_node *at = n->gives.first; at; at = at->next)
		while (give_of(at)->busy && !give_of(at)->done)
			(void)io_reap(n->io, UINT64_MAX);
	gives_run(n);
}
