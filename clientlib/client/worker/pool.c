/* clientlib/client/worker/pool.c: the threads that run the task handler of hlk_worker_run_pool. See shared.h.
 *
 * 1. A thread takes the next waiting task without sleeping in between, so a batch of quick tasks costs one wake-up. Only one thread is
 *    being woken at a time; it wakes the next if tasks are still waiting.
 * 2. The threads have the signal mask of the caller, so that programs which a handler starts receive their signals. */
#include "clientlib/client/client.h"

struct pool {
	struct hlk *client;
	struct entry *entry;
	struct chain ready;              /* tasks that no thread has taken */
	pthread_cond_t work;
	uint32_t count, idle, busy;
	bool waking, ending;
	pthread_t threads[];
};

void pool_wake(struct pool *p)
{
	if (p->idle == 0 || p->waking)
		return;
	p->waking = true;
	(void)pthread_cond_signal(&p->work);
}

static void wake_one(struct pool *p)
{
	if (p->ready.first)
		pool_wake(p);
}

/* Asks for the Starts that the free threads will need. Returns true if the first ready task must wait for its answer. */
static bool ask_for_starts(const struct pool *p)
{
	struct chain_node *n = p->ready.first;
	if (!start_ask(CONTAINER_OF(n, struct hlk_task, waiting)))
		return false;
	for (uint32_t asked = 1; asked < p->count - p->busy && (n = n->next) != NULL; asked++)
		(void)start_ask(CONTAINER_OF(n, struct hlk_task, waiting));
	return true;
}

/* How long a thread may sleep: 0 if there is work, -1 if it is woken when there is. */
static int idle_ms(const struct pool *p)
{
	if (!p->entry->batcher)
		return p->ready.first && !ask_for_starts(p) ? 0 : -1;
	int64_t due_ms = batch_due_ms(p->entry);
	return due_ms == INT64_MAX ? -1 : (int)MIN_OF(MAX_OF(due_ms - client_clock_ms(), 0), INT32_MAX);
}

static void run_task(struct pool *p)
{
	struct hlk_task *task = CONTAINER_OF(p->ready.first, struct hlk_task, waiting);
	chain_leave(&task->waiting);
	wake_one(p);
	(void)worker_hand_over(p->client, task, worker_clock_us());
}

void pool_add(struct pool *p, struct hlk_task *task)
{
	chain_append(&p->ready, &task->waiting);
	wake_one(p);
}

static void *run(void *arg)
{
	struct pool *p = arg;
	struct hlk *c = p->client;
	struct shared *s = &c->loop->shared;
	per_thread()->library = true;
	shared_lock(s);
	while (s->on && !p->ending) {
		worker_wind_down(c);
		int sleep_ms = idle_ms(p);
		if (sleep_ms != 0) {
			p->idle++;
			shared_wait(s, &p->work, sleep_ms);
			p->idle--;
			p->waking = false;
			continue;
		}
		p->busy++;
		if (p->entry->batcher)
			batch_run(c, p->entry);
		else
			run_task(p);
		p->busy--;
		report_release(c); /* its credit is free, and the owner may be waiting for the last handler */
	}
	if (s->on)
		shared_unlock(s);
	per_thread_free();
	return NULL;
}

int pool_start(struct hlk *c, struct entry *e, uint32_t threads)
{
	struct pool *p = e->threads = calloc(1, sizeof *p + threads * sizeof p->threads[0]);
	ENSURE(p != NULL);
	p->client = c;
	p->entry = e;
	shared_condition_init(&p->work);
	for (; p->count < threads; p->count++) {
		int failure = pthread_create(&p->threads[p->count], NULL, run, p);
		if (failure)
			return error_set(c, HLK_RESOURCE_EXHAUSTED, "cannot start worker thread %u of %u: %s", p->count + 1, threads, strerror(failure));
	}
	return HLK_OK;
}

bool pool_busy(const struct pool *p)
{
	return p && p->busy > 0;
}

uint32_t pool_size(const struct pool *p)
{
	return p ? p->count : 1;
}

bool pool_full(const struct pool *p)
{
	return p->busy == p->count;
}

void pool_end(struct pool *p)
{
	struct hlk *c = p->client;
	struct shared *s = &c->loop->shared;
	for (struct hlk_task *task = c->worker.live; task; task = task->next)
		task->aborted = task->entry == p->entry && task->users > 0;
	worker_wind_down(c);
	while (s->on && p->busy > 0)
		(void)loop_run(c, HLK_FOREVER);
	if (!s->on)
		return; /* in the child of a fork */
	p->ending = true;
	(void)pthread_cond_broadcast(&p->work);
	shared_unlock(s);
	for (uint32_t i = 0; i < p->count; i++)
		(void)pthread_join(p->threads[i], NULL);
	shared_lock(s);
	ENSURE(!p->ready.first);
	p->entry->threads = NULL;
	(void)pthread_cond_destroy(&p->work);
	free(p);
}
