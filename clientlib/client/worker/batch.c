/* clientlib/client/worker/batch.c: see batch.h. In the flow: DELIVER -> worker.c -> BATCH -> the batch handler.
 *
 * 1. A batch has one type and one flow key. A redelivered task is a batch of its own, so that one bad task cannot fail others twice.
 * 2. A task in a waiting batch is not started and is unknown to the program. So its attempt timeout does not run, and fetch.c answers its
 *    signals.
 * 3. A batch that is due keeps growing until a handler is free for it.
 * 4. A batch is freed with its last task. */
#include "clientlib/client/client.h"

#include "give_back.h"

struct batch {
	struct batcher *batcher;
	struct chain tasks;     /* while it waits */
	struct chain_node node; /* in batcher.open or batcher.full; in neither once the handler has it */
	uint64_t hash, bytes;
	uint64_t number;        /* in the order of creation: many batches can begin in one millisecond */
	int64_t due_ms, wanted_ms;
	uint32_t count;
};

struct batcher {
	struct chain_node node; /* in worker.batchers */
	struct entry *entry;
	hlk_batch_fn *handler;
	uint32_t size, wait_ms, concurrency;
	uint32_t in_work, waiting; /* batches that the handler has; tasks in the others */
	uint64_t max_bytes, next_number;
	struct chain open, full; /* oldest first */
	struct batch *starting;  /* a full one whose Starts have been asked for: it runs next */
	struct map64 by_hash;    /* the open ones */
};

/* ---- registrations ---- */

uint32_t batch_credit(const struct hlk_serve_options *o, uint32_t threads)
{
	uint64_t handlers = o->batch_concurrency ? o->batch_concurrency : MAX_OF(threads, 1u);
	return (uint32_t)MIN_OF(handlers * o->batch_size, (uint64_t)LIMIT_ENTRY_CREDIT);
}

int batch_check(struct hlk *c, const struct hlk_serve_options *o)
{
	if (!o->batch && (o->batch_size || o->batch_wait_ms || o->batch_bytes || o->batch_concurrency))
		return error_set(c, HLK_INVALID_INPUT, "the batch options need a batch handler (options.batch)");
	if (!o->batch)
		return HLK_OK;
	if (o->task || o->manual_credit)
		return error_set(c, HLK_INVALID_INPUT, "options.batch cannot be combined with %s", o->task ? "options.task" : "manual_credit");
	if (o->batch_size == 0 || o->batch_size > LIMIT_ENTRY_CREDIT)
		return error_set(c, HLK_INVALID_INPUT, "batch_size must be between 1 and %d, not %u", LIMIT_ENTRY_CREDIT, o->batch_size);
	if (o->credit > 0 && o->credit < o->batch_size)
		return error_set(c, HLK_INVALID_INPUT, "a credit of %u can never fill a batch of %u tasks", o->credit, o->batch_size);
	return HLK_OK;
}

void batcher_new(struct hlk *c, struct entry *e, const struct hlk_serve_options *o)
{
	struct batcher *b = e->batcher = malloc(sizeof *b);
	ENSURE(b != NULL);
	*b = (struct batcher){ .entry = e, .handler = o->batch, .size = o->batch_size, .wait_ms = o->batch_wait_ms,
			       .concurrency = o->batch_concurrency ? o->batch_concurrency : UINT32_MAX,
			       .max_bytes = o->batch_bytes ? o->batch_bytes : UINT64_MAX };
	chain_append(&c->worker.batchers, &b->node);
}

void batcher_free(struct batcher *b)
{
	if (!b)
		return;
	ENSURE(!b->open.first && !b->full.first && b->in_work == 0);
	chain_leave(&b->node);
	map64_free(&b->by_hash, NULL);
	free(b);
}

uint32_t batcher_size(const struct batcher *b)
{
	return b ? b->size : 0;
}

double batcher_share(const struct batcher *b, uint64_t bytes)
{
	return b ? MAX_OF(1.0 / b->size, (double)MIN_OF(bytes, b->max_bytes) / (double)b->max_bytes) : 1;
}

uint32_t batcher_concurrency(const struct batcher *b)
{
	return b ? b->concurrency : UINT32_MAX;
}

/* ---- collecting ---- */

static struct batch *first_batch(const struct chain *batches)
{
	return batches->first ? CONTAINER_OF(batches->first, struct batch, node) : NULL;
}

static struct hlk_task *first_task(const struct batch *batch)
{
	return CONTAINER_OF(batch->tasks.first, struct hlk_task, waiting);
}

/* FNV-1a. A collision only ends a batch early. */
static uint64_t hash_text(uint64_t hash, const char *text)
{
	do
		hash = (hash ^ (uint8_t)*text) * 0x100000001b3u;
	while (*text++);
	return hash;
}

/* Moves a waiting batch to the end of `to`, or out of all lists if that is NULL. It takes no more tasks. */
static void close_batch(struct batch *batch, struct chain *to)
{
	struct batcher *b = batch->batcher;
	if (batch->node.in == &b->open)
		(void)ids_take(&b->by_hash, batch->hash);
	chain_leave(&batch->node);
	if (to)
		chain_append(to, &batch->node);
}

static bool takes(const struct batch *batch, const struct hlk_task_info *info)
{
	const struct hlk_task_info *first = &first_task(batch)->info;
	return batch->bytes + info->size <= batch->batcher->max_bytes && strcmp(first->type, info->type) == 0 &&
	       strcmp(first->flow_key, info->flow_key) == 0;
}

static void wake(const struct batcher *b)
{
	if (b->entry->threads)
		pool_wake(b->entry->threads);
}

void batch_add(struct hlk_task *task)
{
	struct batcher *b = task->entry->batcher;
	const struct hlk_task_info *info = &task->info;
	uint64_t hash = hash_text(hash_text(0xcbf29ce484222325u, info->type), info->flow_key) | 1;
	bool alone = info->attempt > 1;
	struct batch *batch = alone ? NULL : ids_get(&b->by_hash, hash);
	if (batch && !takes(batch, info)) {
		close_batch(batch, &b->full);
		batch = NULL;
	}
	if (!batch) {
		batch = malloc(sizeof *batch);
		ENSURE(batch != NULL);
		*batch = (struct batch){ .batcher = b, .hash = hash, .number = b->next_number++, .due_ms = client_clock_ms() + b->wait_ms };
		chain_append(alone ? &b->full : &b->open, &batch->node);
		if (!alone)
			ids_put(&b->by_hash, hash, batch);
	}
	task->batch = batch;
	b->waiting++;
	chain_append(&batch->tasks, &task->waiting);
	batch->bytes += info->size;
	if (++batch->count == b->size || batch->bytes >= b->max_bytes)
		close_batch(batch, &b->full);
	wake(b);
}

void batcher_run_short(struct batcher *b)
{
	while (b->open.first)
		close_batch(first_batch(&b->open), &b->full);
	wake(b);
}

void batch_leave(struct hlk_task *task)
{
	struct batch *batch = task->batch;
	struct batcher *b = batch->batcher;
	task->batch = NULL;
	b->waiting -= !task->known;
	batch->bytes -= task->info.size;
	if (--batch->count > 0)
		return;
	b->in_work -= batch->node.in == NULL;
	if (b->starting == batch)
		b->starting = NULL;
	close_batch(batch, NULL);
	free(batch);
	wake(b);
}

/* ---- running ---- */

int64_t batch_wanted_ms(const struct hlk_task *task)
{
	if (task->batch && !task->lost)
		task->batch->wanted_ms = task->client->now_ms;
	return task->batch ? task->batch->wanted_ms : 0;
}

/* Asks for the Starts that must be awaited. Returns true until they are all answered. */
static bool waits_for_starts(const struct batch *batch)
{
	bool waits = false;
	for (struct chain_node *n = batch->tasks.first; n; n = n->next)
		waits = start_ask(CONTAINER_OF(n, struct hlk_task, waiting)) || waits;
	return waits;
}

int64_t batch_due_ms(const struct entry *e)
{
	const struct batcher *b = e->batcher;
	if (b->starting)
		return waits_for_starts(b->starting) ? INT64_MAX : 0;
	const struct batch *oldest = first_batch(&b->open);
	if ((!oldest && !b->full.first) || (b->in_work >= b->concurrency && !e->gone))
		return INT64_MAX;
	bool downloading = e->credit->coming > b->waiting; /* tasks that join a batch when their payload is here */
	return b->full.first || e->gone || (entry_room(e) == 0 && !downloading) ? 0 : oldest->due_ms; /* nothing can come to fill it */
}

/* A full batch goes first, unless an older one has waited its time. */
static struct batch *next_batch(const struct batcher *b)
{
	struct batch *open = first_batch(&b->open), *full = first_batch(&b->full);
	if (!open || !full)
		return open ? open : full;

	const bool older_one_is_due = open->number < full->number && open->due_ms <= client_clock_ms();
	return older_one_is_due ? open : full;
}

/* Decodes the payloads that have a shape. Returns how many tasks are left in `tasks`; the others have failed. */
static size_t expand(struct hlk *c, struct hlk_task **tasks, size_t count, bool used)
{
	size_t kept = 0;
	for (size_t i = 0; i < count; i++) {
		if (shape_expand_task(c, tasks[i]))
			tasks[kept++] = tasks[i];
		else if (used)
			task_unuse(tasks[i]);
	}
	return kept;
}

void batch_run(struct hlk *c, struct entry *e)
{
	struct batcher *b = e->batcher;
	if (e->gone) {
		worker_give_back(c, e);
		return;
	}

	struct batch *batch = b->starting ? b->starting : next_batch(b);
	b->starting = !e->manual_start && waits_for_starts(batch) ? batch : NULL;
	if (b->starting) {
		close_batch(batch, &b->full);
		return;
	}
	size_t count = batch->count;
	for (struct chain_node *n = batch->tasks.first, *next; n; n = next) {
		struct hlk_task *task = CONTAINER_OF(n, struct hlk_task, waiting);
		next = n->next;
		if (start_is_barred(task)) {
			count--;
			give_back_task(task);
		}
	}
	if (count == 0)
		return;
	struct hlk_task **tasks = calloc(count, sizeof(struct hlk_task *));
	bool used = false;
	ENSURE(tasks != NULL);
	close_batch(batch, NULL);
	b->in_work++;
	for (size_t i = 0; i < count; i++) {
		tasks[i] = first_task(batch);
		chain_leave(&tasks[i]->waiting);
		tasks[i]->known = true;
		if (tasks[i]->fetch)
			fetch_handed(c, tasks[i]->fetch);
		used = task_use(tasks[i]);
	}
	e->credit->coming -= (uint32_t)count;
	b->waiting -= (uint32_t)count;
	wake(b);
	if (c->blobs.shapes)
		count = expand(c, tasks, count, used);
	for (size_t i = 0; i < count && !e->manual_start; i++)
		report_start(tasks[i]);
	(void)client_now(c);
	client_flush(c); /* a crash in the handler must count as an attempt, or the bad task would come back in a batch for ever */
	bool opened = loop_open(c->loop, true);
	if (count > 0)
		b->handler(c, tasks, count, e->ctx);
	callback_leave(c, opened);
	(void)client_now(c);
	for (size_t i = 0; i < count; i++)
		if (task_is_unsettled(tasks[i]))
			unsettled_task(tasks[i]);
	for (size_t i = 0; i < count && used; i++)
		task_unuse(tasks[i]);
	free(tasks);
}

bool batch_is_starting(const struct hlk *c)
{
	for (const struct chain_node *n = c->worker.batchers.first; n; n = n->next) {
		const struct batcher *b = CONTAINER_OF(n, struct batcher, node);
		if (b->starting && !b->entry->threads)
			return true;
	}
	return false;
}

/* Does another task or batch of the loop's thread wait for the answer to its Start? */
static bool turn_is_taken(const struct hlk *c)
{
	return start_turn_is_with_task(c) || batch_is_starting(c);
}

int64_t batches_due_ms(const struct hlk *c)
{
	const bool taken = turn_is_taken(c);
	int64_t due_ms = INT64_MAX;
	for (const struct chain_node *n = c->worker.batchers.first; n; n = n->next) {
		const struct entry *e = CONTAINER_OF(n, struct batcher, node)->entry;
		if (!e->threads && (e->batcher->starting || !taken))
			due_ms = MIN_OF(due_ms, batch_due_ms(e));
	}
	return due_ms;
}

/* One batch of each registration in a step, so that signals and new tasks are read between two batches. */
void batches_run(struct hlk *c)
{
	for (const struct chain_node *n = c->worker.batchers.first; n; n = n->next) {
		struct entry *e = CONTAINER_OF(n, struct batcher, node)->entry;
		if (c->worker.running)
			worker_wind_down(c);
		if (e->threads || batch_due_ms(e) > c->now_ms || (!e->batcher->starting && turn_is_taken(c)))
			continue;
		c->handlers.batch_is_next = false;
		handler_enter(c);
		batch_run(c, e);
		handler_leave(c);
	}
}

int hlk_fail_batch(struct hlk *c, struct hlk_task *const *tasks, size_t count, int class_code, uint32_t app_code, const char *text)
{
	int code = report_check_class(c, class_code);
	for (size_t i = 0; i < count && code == HLK_OK; i++) {
		bool fails = count == 1 || tasks[i]->info.never_again;
		code = fails ? hlk_fail(tasks[i], class_code, app_code, text, -1) : hlk_release(tasks[i], -1);
	}
	return code;
}
