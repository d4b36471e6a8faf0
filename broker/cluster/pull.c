/* broker/cluster/pull.c: copies one file from another node, piece by piece, at the pace of this node's disk.
 *
 *   choose a node -> GET, DATA, verify, write ... -> sync -> rename -> sync the directory -> done
 *
 * 1. A file gets its final name only when all of it has passed its checksums and is durable.
 * 2. All pieces come from one node. The leader is asked last.
 * 3. The helper thread hashes a piece of a blob while it is written. The pull takes its next step when both are done. */
#include <errno.h>

#include "broker/history/copy.h"
#include "node_impl.h"
#include "storage/log/segment.h"

enum { REPLY_TIMEOUT_ELECTIONS = 40 };

void file_name(const struct node_file *file, bool copy, char out[BLOB_LOCAL_NAME])
{
	struct blob_key key = { .number = file->number };
	memcpy(key.digest, file->digest, sizeof key.digest);
	if (file->kind == FILE_BLOB)
		blob_local_name(&key, out);
	else if (file->kind == FILE_HISTORY && copy)
		(void)snprintf(out, BLOB_LOCAL_NAME, HISTORY_INCOMING);
	else if (file->kind == FILE_HISTORY)
		history_file_name((uint32_t)file->number, out);
	else
		install_name((enum install_kind)file->kind, (uint32_t)file->number, copy, out);
}

static void completed(struct io_op *op, int64_t res)
{
	struct pull *p = op->ctx;
	p->result = op->kind == IO_WRITE && res == 0 ? -EIO : res;
	p->busy = false;
	p->node->more = true;
}

static void submit(struct pull *p, enum pull_stage stage, enum io_op_kind kind, void *data, size_t len)
{
	p->op = (struct io_op){ .kind = kind, .file = p->file, .data = data, .len = len, .offset = len ? p->order.file.offset : 0,
				.done = completed, .ctx = p };
	p->stage = stage;
	p->busy = true;
	io_submit(p->node->io, &p->op);
}

static void drop_part(struct pull *p)
{
	struct io *io = p->node->io;
	if (p->file < 0)
		return;
	io->v->close(io, p->file);
	(void)io->v->unlink(io, p->part);
	p->file = -1;
}

static void finish(struct pull *p, enum err e)
{
	struct pull_order order = p->order;
	drop_part(p);
	buf_free(&p->bytes);
	p->stage = PULL_IDLE;
	p->source = NULL;
	p->node->more = true;
	if (e != ERR_CANCELLED)
		p->done(p->node, &order, e);
	buf_free(&order.check.rest);
}

static void fail(struct pull *p, int64_t res)
{
	node_note(p->node, SHARD_ERROR, "copy", "cannot write %s: %s", p->name, strerror((int)-res));
	p->order.lacked_space = errno_is_full(res);
	finish(p, ERR_IO);
}

static void ask(struct pull *p)
{
	p->stage = p->source ? PULL_ASKED : PULL_CHOOSE;
	p->asked_ms = p->node->now_ms;
	if (p->source)
		link_say(p->source, &(struct node_msg){ .kind = NODE_GET, .file = p->order.file });
}

static bool may_ask(const struct pull *p, const struct node_link *l)
{
	for (uint32_t i = 0; i < p->tried_count; i++)
		if (p->tried[i] == l->state.id)
			return false;
	return l->bulk && link_counts(p->node, l) && p->tried_count < PEERS_MAX && (!p->order.from || p->order.from == l->state.id);
}

static void choose(struct pull *p)
{
	struct node *n = p->node;
	uint32_t others = 0;
	drop_part(p);
	p->source = NULL;
	for (struct node_link *l = n->links.first; l; l = l->next)
		if (may_ask(p, l) && (!p->source || p->source->state.flags & NODE_LEADS))
			p->source = l;
	for (uint32_t i = 0; i < n->peer_count; i++)
		others += roster_may_vote(n, n->peers[i].address.name);
	if (!p->source) {
		finish(p, p->refusals >= (p->order.from ? 1 : others) ? ERR_NOT_FOUND : ERR_UNAVAILABLE);
		return;
	}
	p->tried[p->tried_count++] = p->source->state.id;
	p->order.file.ticket = ++n->tickets;
	p->order.file.offset = p->order.check.offset = p->order.check.rest.len = 0;
	content_hash_begin(&p->hash);
	if (p->order.in_memory) {
		ask(p);
		return;
	}

	(void)n->io->v->unlink(n->io, p->part);
	p->file = n->io->v->open(n->io, p->part, IO_CREATE);
	if (p->file < 0)
		fail(p, p->file);
	else
		ask(p);
}

static bool is_good(struct pull *p, const struct node_msg *m)
{
	uint64_t end = p->order.file.offset + m->bytes.len;
	if (end > m->file.size || (m->bytes.len == 0 && end < m->file.size))
		return false;
	if (p->order.file.kind == FILE_HISTORY) /* each row has its own checksum */
		return true;
	if (p->order.file.kind != FILE_BLOB)
		return install_check(&p->order.check, m->bytes, end == m->file.size);
	return m->file.size == p->order.file.size; /* has_digest follows when all is hashed */
}

static bool has_digest(struct pull *p)
{
	uint8_t digest[SHA256_BYTES];
	content_hash_end(&p->hash, digest);
	return memcmp(digest, p->order.file.digest, sizeof digest) == 0;
}

static void hash_piece(void *ctx)
{
	struct pull *p = ctx;
	content_hash_add(&p->hash, buf_span(&p->bytes));
}

static void piece_hashed(void *ctx)
{
	struct pull *p = ctx;
	p->is_hashing = false;
	p->node->more = true;
}

/* The source has no intact copy, so the next node is asked. */
static void refuse_source(struct pull *p, bool is_damaged)
{
	struct node_link *l = p->source;
	p->stage = PULL_CHOOSE;
	if (!l) /* its link has ended meanwhile */
		return;

	if (is_damaged) {
		struct node_msg word = { .kind = NODE_GET, .file = p->order.file };
		word.file.code = ERR_DAMAGED;
		link_say(l, &word);
		node_note(p->node, SHARD_WARN, "copy", "%s is damaged on node %s", p->name, l->peer.name);
	}
	p->refusals += p->order.from || roster_may_vote(p->node, l->peer.name);
}

static void reject_blob(struct pull *p)
{
	refuse_source(p, true);
	p->node->more = true;
}

/* Each piece of a history file is synced, because one large sync would hold up the log's syncs on the same disk. */
static void write_on(struct pull *p)
{
	if (p->bytes.len > 0)
		submit(p, PULL_WRITE, IO_WRITE, p->bytes.data, p->bytes.len);
	else if (p->order.file.offset < p->order.file.size && p->order.file.kind != FILE_HISTORY)
		ask(p);
	else if (p->order.file.kind == FILE_BLOB && !has_digest(p))
		reject_blob(p);
	else
		submit(p, PULL_SYNC, IO_SYNC, NULL, 0);
}

static void take_piece(struct pull *p, struct span bytes)
{
	if (!p->order.in_memory) {
		buf_append(&p->bytes, bytes.data, bytes.len);
		if (p->order.file.kind == FILE_BLOB && bytes.len > 0) {
			p->is_hashing = true;
			p->hash_work = (struct io_work){ .run = hash_piece, .done = piece_hashed, .ctx = p };
			io_work(p->node->io, &p->hash_work);
		}
		write_on(p);
		return;
	}

	p->order.file.offset += bytes.len;
	if (p->order.file.offset < p->order.file.size)
		ask(p);
	else
		finish(p, ERR_OK);
}

void pulls_data(struct node *n, struct node_link *l, const struct node_msg *m)
{
	for (struct pull *p = n->pulls; p < n->pulls + PULLS; p++) {
		if (p->stage != PULL_ASKED || p->source != l || p->order.file.ticket != m->file.ticket)
			continue;
		if (m->file.code == ERR_OK && is_good(p, m)) {
			n->pulled_bytes_total += m->bytes.len;
			p->order.file.size = m->file.size;
			take_piece(p, m->bytes);
			continue;
		}
		if (m->file.code == ERR_OK || m->file.code == ERR_NOT_FOUND)
			refuse_source(p, m->file.code == ERR_OK);
		else
			p->stage = PULL_CHOOSE;
	}
}

/* Syncs the parent directory of p->name, and shortens p->name to that directory. */
static void sync_dir(struct pull *p)
{
	char *slash = strrchr(p->name, '/');
	*(slash ? slash : p->name) = '\0';
	submit(p, PULL_SYNC_DIR, IO_SYNC_DIR, p->name, 0);
}

static void give_name(struct pull *p)
{
	struct io *io = p->node->io;
	int res = 0;
	ENSURE(p->stage == PULL_SYNC && p->bytes.len == 0 && p->order.file.offset >= p->order.file.size);
	for (char *slash = strchr(p->name, '/'); slash && res == 0; slash = strchr(slash + 1, '/')) {
		*slash = '\0';
		res = io->v->mkdir(io, p->name);
		*slash = '/';
	}
	res = res < 0 ? res : io->v->rename(io, p->part, p->name);
	if (res < 0)
		fail(p, res);
	else
		sync_dir(p);
}

static void step(struct pull *p)
{
	int64_t res = p->result;
	p->result = 0;
	if (res < 0) {
		fail(p, res);
	} else if (p->stage == PULL_WRITE) {
		p->order.file.offset += (uint64_t)res;
		buf_consume(&p->bytes, (size_t)res);
		write_on(p);
	} else if (p->stage == PULL_SYNC && p->order.file.offset < p->order.file.size) {
		ask(p);
	} else if (p->stage == PULL_SYNC) {
		give_name(p);
	} else if (p->stage == PULL_SYNC_DIR && p->name[0]) {
		sync_dir(p);
	} else if (p->stage == PULL_SYNC_DIR) {
		finish(p, ERR_OK);
	} else if (p->stage == PULL_CHOOSE || !p->source ||
		   p->node->now_ms > p->asked_ms + (uint64_t)REPLY_TIMEOUT_ELECTIONS * p->node->config.election_ms) {
		choose(p);
	}
}

void pulls_run(struct node *n)
{
	for (struct pull *p = n->pulls; p < n->pulls + PULLS; p++)
		if (p->stage != PULL_IDLE && !p->busy && !p->is_hashing)
			step(p);
}

void pull_begin(struct pull *p, const struct pull_order *order, void (*done)(struct node *n, const struct pull_order *order, enum err e))
{
	ENSURE(p->stage == PULL_IDLE);
	ENSURE(!order->in_memory || order->file.kind == INSTALL_CHECKPOINT);
	p->order = *order;
	p->done = done;
	p->stage = order->there ? PULL_SYNC_DIR : PULL_CHOOSE;
	p->tried_count = p->refusals = 0;
	p->result = 0;
	file_name(&order->file, true, p->name);
}

void pulls_link_ended(struct node *n, const struct node_link *l)
{
	for (struct pull *p = n->pulls; p < n->pulls + PULLS; p++)
		p->source = p->source == l ? NULL : p->source;
}

void pulls_cancel(struct node *n)
{
	for (struct pull *p = n->pulls; p < n->pulls + PULLS; p++) {
		while (p->busy || p->is_hashing)
			(void)io_reap(n->io, UINT64_MAX);
		if (p->stage != PULL_IDLE)
			finish(p, ERR_CANCELLED);
	}
}

void pulls_open(struct node *n)
{
	for (uint32_t i = 0; i < PULLS; i++) {
		n->pulls[i] = (struct pull){ .node = n, .file = -1 };
		(void)snprintf(n->pulls[i].part, sizeof n->pulls[i].part, "pull-%u.tmp", i);
	}
}
