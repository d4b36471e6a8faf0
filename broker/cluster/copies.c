/* broker/cluster/copies.c: keeps this node's blob files in step with the blob index.
 *
 *   index scan after a start | applied record | TAKE | damage | sweep -> one job for each blob number -> the file is pulled or removed
 *
 * 1. A file is removed only if the index will never list its number: a record has ended the blob, or the leader reports it as decided.
 * 2. Jobs that a client or the leader waits for go first, and one pull is reserved for them.
 * 3. After the index scan, each blob in the index that is not durable here has a job in `missing` or in `arriving`. */
#include <errno.h>

#include "broker/blobs/blob_service.h"
#include "node_impl.h"

enum { PAGE = 256, JOBS_AHEAD = 4096, DIRS = 256, SWEEP_MS = 10 * 60 * 1000, ARRIVAL_ELECTIONS = 2 };

struct job {
	struct chain_node node;
	struct chain_node lacking; /* in `missing` or `arriving`, once the index has the blob */
	uint64_t after, lack_ms; /* of one in `arriving`: an entry before its record, and when that record was applied */
	struct node_file file;
	uint64_t asker;    /* the leader that waits for it, ahead of its record */
	uint64_t retry_ms; /* 0: it has not failed yet */
	bool required;     /* it counts in copies.required */
	bool damaged;      /* the file exists, and must be replaced */
	bool ended;        /* the index will never list this blob, so its file can be removed */
};

static struct job *job_of(struct chain_node *node) { return CONTAINER_OF(node, struct job, node); }
static struct job *lack_of(struct chain_node *node) { return CONTAINER_OF(node, struct job, lacking); }
static struct blob *blob_of(const struct node *n, uint64_t number) { return blobs_by_number(tasks_blobs(n->shard->tasks), number); }

static struct node_file file_of(uint64_t number, const uint8_t *digest, uint64_t size)
{
	struct node_file file = { .kind = FILE_BLOB, .number = number, .size = size };
	memcpy(file.digest, digest, sizeof file.digest);
	return file;
}

static bool is_there(const struct node *n, const struct node_file *file)
{
	char name[BLOB_LOCAL_NAME];
	file_name(file, false, name);
	return n->io->v->size_of(n->io, name) == (int64_t)file->size;
}

static struct job *job_for(struct node *n, struct node_file file, bool urgent)
{
	struct copies *x = &n->copies;
	struct job *j = ids_get(&x->by_number, file.number);
	if (!j) {
		j = zalloc(sizeof *j);
		j->file = file;
		ids_put(&x->by_number, file.number, j);
		chain_append(&x->later, &j->node);
	}
	if (urgent && j->node.in == &x->later)
		chain_append(&x->urgent, &j->node);
	return j;
}

static void job_free(struct copies *x, struct job *j)
{
	ENSURE(x->required >= j->required);
	x->required -= j->required;
	map64_remove(&x->by_number, map64_find(&x->by_number, j->file.number));
	chain_leave(&j->node);
	chain_leave(&j->lacking);
	free(j);
}

static void completed(struct io_op *op, int64_t res)
{
	struct node *n = op->ctx;
	(void)res; /* a sweep finds what is left, and the next start what is missing */
	n->copies.busy = false;
	n->more = true;
}

static void submit(struct node *n, enum io_op_kind kind)
{
	n->copies.op = (struct io_op){ .kind = kind, .data = n->copies.name, .done = completed, .ctx = n };
	n->copies.busy = true;
	io_submit(n->io, &n->copies.op);
}

/* A pull may have been interrupted between its rename and its sync. Returns true once all existing names are durable. */
static bool sync_names(struct node *n)
{
	struct copies *x = &n->copies;
	for (; x->synced <= DIRS && !x->busy; x->synced++) {
		(void)snprintf(x->name, sizeof x->name, x->synced < DIRS ? "blobs/%02x" : "blobs", x->synced);
		if (n->io->v->size_of(n->io, x->name) != -ENOENT)
			submit(n, IO_SYNC_DIR);
	}
	return !x->busy;
}

/* ---- where jobs come from ---- */

/* This node does not report NODE_WHOLE until the job is done. */
static void require(struct copies *x, struct job *j)
{
	x->required += !j->required;
	j->required = true;
}

/* Returns the job for a blob, or NULL if its file exists. `added`: its record is being applied. A new blob whose copy is already in
 * progress gets a moment to arrive. */
static struct job *need(struct node *n, const struct blob *b, bool added)
{
	const struct node_file file = file_of(b->number, b->digest, b->size);
	struct job *j = ids_get(&n->copies.by_number, b->number);
	if (!j && is_there(n, &file))
		return NULL;
	j = job_for(n, file, false);
	if (j->lacking.in)
		return j;
	j->after = n->standing.index;
	j->lack_ms = n->now_ms;
	chain_append(added ? &n->copies.arriving : &n->copies.missing, &j->lacking);
	if (!added || !j->asker)
		require(&n->copies, j);
	return j;
}

static void follow(struct node *n, uint64_t number, const uint8_t *digest, bool added)
{
	const struct blob *b = blob_of(n, number);
	if (b)
		(void)need(n, b, added);
	else
		job_for(n, file_of(number, digest, 0), false)->ended = true;
}

void copies_followed(struct shard *s, const struct log_record *record)
{
	struct blob_view v;
	if (rec_blob_read(record->body, &v) != ERR_OK || v.fixed.op > BLOB_OP_REMOVE)
		return;
	follow(node_of(s), v.fixed.number, v.fixed.digest, v.fixed.op == BLOB_OP_ADD);
	if (v.fixed.op == BLOB_OP_ADD && v.fixed.unreferenced_ms != 0) /* in place of damaged bytes */
		follow(node_of(s), v.fixed.unreferenced_ms, v.fixed.digest, false);
}

void copies_take(struct node *n, const struct node_link *l, const struct node_file *m)
{
	if (n->shard && n->config.local_blobs && m->number != 0)
		job_for(n, file_of(m->number, m->digest, m->size), true)->asker = l->state.id;
}

enum err copies_here(struct shard *s, const struct blob *b)
{
	struct node *n = node_of(s);
	const struct job *j = b->damaged ? ids_get(&n->copies.by_number, b->number) : need(n, b, false);
	return !j ? ERR_OK : job_for(n, j->file, true)->retry_ms ? ERR_UNAVAILABLE : ERR_AGAIN;
}

void copies_damaged(struct shard *s, const struct blob *b)
{
	struct node *n = node_of(s);
	struct job *j = job_for(n, file_of(b->number, b->digest, b->size), true);
	j->damaged = true;
	chain_append(&n->copies.missing, &j->lacking);
	require(&n->copies, j);
}

static void scan_index(struct node *n)
{
	struct blob *page[PAGE];
	uint32_t count = blobs_list(tasks_blobs(n->shard->tasks), n->copies.cursor, PAGE, page, &n->copies.cursor);
	for (uint32_t i = 0; i < count; i++)
		(void)need(n, page[i], false);
	n->copies.index_scanned = n->copies.cursor == 0;
	n->more = true;
}

static void each_file(void *ctx, const struct blob_key *key, const char *path)
{
	struct node *n = ctx;
	(void)path;
	if (key->number - 1 < n->copies.sweep.decided - 1 && !blob_of(n, key->number))
		follow(n, key->number, key->digest, false);
}

/* Finds orphaned files on a follower, which may have missed records, or pulled blobs that never got one. The leader has its own sweep. */
static void sweep(struct node *n)
{
	struct copies *x = &n->copies;
	if (x->sweep.decided == 0 && (x->sweep.term != n->standing.term || n->now_ms >= x->sweep.next_ms)) {
		const struct node_link *leader = link_with(n, NODE_SERVES);
		x->sweep.decided = leader ? leader->state.blobs_decided : 0;
		x->sweep.index = leader ? leader->state.index : 0;
		x->sweep.dir = 0;
	}
	if (x->sweep.decided == 0 || n->standing.index < x->sweep.index)
		return;
	(void)blob_local_walk(n->io, x->sweep.dir, each_file, n);
	n->more = true;
	if (++x->sweep.dir < BLOB_FOLDERS)
		return;
	x->sweep.decided = 0;
	x->sweep.term = n->standing.term;
	x->sweep.next_ms = n->now_ms + SWEEP_MS;
}

/* ---- running jobs ---- */

static void rest(struct node *n, struct job *j)
{
	j->retry_ms = n->now_ms + n->config.election_ms;
	chain_append(&n->copies.resting, &j->node);
}

/* That every other voter lacks a blob proves nothing while this node has an old list of the voters. */
static bool knows_voters(const struct node *n)
{
	const struct node_link *leader = link_with(n, NODE_LEADS);
	return n->standing.leads || (leader && n->standing.index >= leader->state.index);
}

static void pulled(struct node *n, const struct pull_order *order, enum err e)
{
	struct job *j = order->ctx;
	struct blob *b = blob_of(n, j->file.number);
	struct node_link *asker = link_to(n, j->asker);
	if (e == ERR_NOT_FOUND && !order->from && !knows_voters(n))
		e = ERR_UNAVAILABLE;
	if (!b && n->shard->leads && j->file.number >> 32 < n->shard->epoch) /* of an earlier leader, and too late for the sweep */
		j->ended = true;
	else if (e == ERR_OK && asker)
		link_say(asker, &(struct node_msg){ .kind = NODE_TAKEN, .file = j->file });
	if (b && e == ERR_NOT_FOUND && !order->from && n->shard->blobs)
		blob_is_damaged(n->shard->blobs, b->number, "no node has an intact copy");
	if (b && e == ERR_OK)
		b->damaged = false;
	if (b ? e != ERR_OK && order->from : j->ended || !j->asker)
		chain_append(&n->copies.urgent, &j->node);
	else if (e == ERR_IO || (b && e != ERR_OK && e != ERR_NOT_FOUND)) /* the first may have left a name that is not durable */
		rest(n, j);
	else
		job_free(&n->copies, j);
}

static void remove_file(struct node *n, struct job *j)
{
	static const uint8_t none[BLOB_DIGEST];
	struct copies *x = &n->copies;
	ENSURE(!blob_of(n, j->file.number) && !x->busy);
	file_name(&j->file, false, x->name);
	if (memcmp(j->file.digest, none, sizeof none) == 0) /* an upload of the time when it led */
		(void)snprintf(x->name, sizeof x->name, "blobs/up/%016llx", (unsigned long long)j->file.number);
	submit(n, IO_UNLINK);
	job_free(x, j);
}

static void begin(struct node *n, struct pull *p, struct job *j)
{
	bool known = blob_of(n, j->file.number) != NULL;
	if (known || (j->asker && !j->ended)) {
		bool there = !j->damaged && is_there(n, &j->file);
		/* A follower keeps its last free space for the log, which brings the records that remove blobs. */
		if (!there && !n->shard->leads && log_own_room(n->log) != LOG_ROOM_OK) {
			rest(n, j);
			return;
		}
		chain_append(&n->copies.running, &j->node);
		pull_begin(p, &(struct pull_order){ .file = j->file, .from = known ? 0 : j->asker, .there = there, .ctx = j }, pulled);
	} else if (n->io->v->pinned(n->io)) {
		rest(n, j);
	} else if (!n->copies.busy) {
		remove_file(n, j);
	}
}

uint64_t copies_index(const struct node *n)
{
	const struct copies *x = &n->copies;
	if (n->config.local_blobs && (!x->index_scanned || x->missing.first))
		return 0;
	return x->arriving.first ? lack_of(x->arriving.first)->after : n->standing.index;
}

/* A standby that is still reading the log does not know yet which blobs there are. */
bool copies_complete(const struct node *n)
{
	const struct copies *x = &n->copies;
	bool knows = members_is_voter(log_members(n->log), n->state.id) || (x->goal != 0 && n->standing.index >= x->goal);
	return !n->config.local_blobs || (knows && x->index_scanned && x->required == 0);
}

void copies_run(struct node *n)
{
	struct copies *x = &n->copies;
	const struct node_link *leader = x->goal == 0 ? link_with(n, NODE_LEADS) : NULL;
	struct job *oldest = x->arriving.first ? lack_of(x->arriving.first) : NULL;
	if (leader)
		x->goal = leader->state.index;
	if (oldest && n->now_ms >= oldest->lack_ms + (uint64_t)ARRIVAL_ELECTIONS * n->config.election_ms)
		require(x, oldest);
	if (x->by_number.count < JOBS_AHEAD && !x->index_scanned && sync_names(n))
		scan_index(n);
	else if (x->by_number.count < JOBS_AHEAD && !n->shard->leads)
		sweep(n);
	while (x->resting.first && job_of(x->resting.first)->retry_ms <= n->now_ms)
		chain_append(&x->later, x->resting.first);
	for (uint32_t i = 1; i < PULL_HISTORY; i++) {
		struct chain_node *next = x->urgent.first ? x->urgent.first : i > 1 ? x->later.last : NULL; /* the newest are read soonest */
		if (next && n->pulls[i].stage == PULL_IDLE)
			begin(n, &n->pulls[i], job_of(next));
	}
}

void copies_forget(struct node *n)
{
	struct copies *x = &n->copies;
	const struct chain *const all[] = { &x->urgent, &x->later, &x->resting, &x->running };
	while (x->busy)
		(void)io_reap(n->io, UINT64_MAX);
	for (size_t i = 0; i < COUNT_OF(all); i++)
		for (struct chain_node *at = all[i]->first, *next; at; at = next) {
			next = at->next;
			free(job_of(at));
		}
	map64_free(&x->by_number, NULL);
	memset(x, 0, sizeof *x);
}
