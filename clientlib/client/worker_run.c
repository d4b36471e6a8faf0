/* clientlib/client/worker_run.c: a whole worker from one function, and how it is told to finish. In the flow: hlk_worker_run -> worker.c ->
 * handler, until it is stopped: by its program, by its count, or by the operator. */
#include "client.h"
#include "worker/give_back.h"
#include "worker/stopping.h"

enum { THREADS_MAX = 4096 };

void hlk_stop(struct hlk *c)
{
	atomic_store(&c->worker.stop, true);
	hlk_wake(c);
}

bool hlk_stop_asked(const struct hlk *c)
{
	return c->worker.stop_asked;
}

static int final_error(struct hlk *c)
{
	if (hlk_refused(c) != HLK_OK)
		return c->error.code;
	int code = c->worker.serve_code == HLK_BLOCKED ? HLK_BLOCKED : c->worker.running->refused;
	return code ? entries_error(c, code) : HLK_OK;
}

/* Has the program tasks of the entry that it has not settled? */
static bool in_work(const struct worker *w, const struct entry *e)
{
	const struct hlk_task *task = w->live;
	while (task && (task->entry != e || !task->known))
		task = task->next;
	return task != NULL;
}

/* An interrupt stays pending until the worker returns, so that it also ends the drain and the waits of handlers. */
static bool told_to_end(const struct hlk *c)
{
	return atomic_load(&c->worker.stop) || interrupt_pending(c);
}

/* The entries of hlk_serve stop with that of hlk_worker_run. They stay registered, because the program may go on afterwards. */
static void rest_others(struct hlk *c)
{
	struct worker *w = &c->worker;
	if (pool_busy(w->running->threads))
		return; /* a handler may be waiting for them; the last thread to finish comes back here */

	for (uint32_t i = 0; i < w->entry_count; i++) {
		struct entry *e = w->entries[i];
		if (e == w->running || e->resting)
			continue;
		e->resting = w->serve_dirty = true;
		worker_give_back(c, e);
		client_touch(c);
	}
}

static void wake_others(struct hlk *c)
{
	struct worker *w = &c->worker;
	for (uint32_t i = 0; i < w->entry_count; i++) {
		struct entry *e = w->entries[i];
		if (!e->resting)
			continue;
		e->resting = e->leaving = false;
		w->serve_dirty = true;
		client_touch(c);
	}
}

/* Have the resting entries tasks or calls in work, or may calls be on their way to them? */
static bool others_are_busy(struct hlk *c)
{
	bool busy = false;
	for (uint32_t i = 0; i < c->worker.entry_count; i++) {
		const struct entry *e = c->worker.entries[i];
		if (e->resting && !e->gone)
			busy = !entry_leave(c, e->id) || e->calls > 0 || e->held > 0 || busy;
	}
	return busy;
}

static bool others_hold_work(const struct worker *w)
{
	for (uint32_t i = 0; i < w->entry_count; i++)
		if (w->entries[i]->resting && (w->entries[i]->held > 0 || w->entries[i]->calls > 0))
			return true;
	return false;
}

void worker_wind_down(struct hlk *c)
{
	struct worker *w = &c->worker;
	struct entry *e = w->running;
	const bool stops_all = told_to_end(c) || w->stop_asked || w->stops_all;
	if (!stops_all && !w->draining)
		return;
	if (e->max > e->taken) {
		e->max = e->taken;
		w->serve_dirty = true;
		client_touch(c);
	}
	worker_give_back(c, e);
	if (stops_all)
		rest_others(c);
}

/* While handlers run in a pool, a refusal of the session ends nothing: as under a blocking handler, a new token may still lift it. */
static int wait_once(struct hlk *c, const struct entry *e, struct transit_timer *timer)
{
	return pool_busy(e->threads) ? loop_run(c, HLK_FOREVER) : transit_turn(c, timer);
}

/* No more tasks; what is in work is finished and acknowledged. The broker has the client's timeout for its part, or IDLE_STOP_MS
 * if nothing was in work. A second hlk_stop, or an interrupt, does not wait. */
static void drain(struct hlk *c, struct entry *e)
{
	struct transit_timer timer = transit_deadline(c, HLK_FOREVER);
	bool has_results = c->worker.undone > 0; /* a handler may have returned since the stop was asked for */
	c->worker.stops_all = told_to_end(c) || c->worker.stop_asked;
	atomic_store(&c->worker.stop, false);
	c->worker.draining = c->worker.serve_dirty = true;
	e->max = e->taken;
	if (e->threads || e->batcher || interrupt_pending(c) || fetch_any_pending(c))
		worker_wind_down(c);
	if (c->worker.stops_all)
		rest_others(c);
	if (e->credit->refs > 1) /* the others of its pool go on */
		(void)hlk_unserve(c, e->id);
	bool idle = !has_results && !c->worker.spills && e->calls == 0 && !others_hold_work(&c->worker) &&
		    (c->timeout_ms < 0 || c->timeout_ms > IDLE_STOP_MS);
	while (!told_to_end(c) && (!entry_leave(c, e->id) || others_are_busy(c) || (e->calls > 0 && !e->gone) || e->held > 0 ||
				   c->worker.spills || c->worker.undone > 0 || c->worker.item_count > 0)) {
		if (in_work(&c->worker, e)) {
			timer.timeout_ms = HLK_FOREVER;
			idle = false;
		} else if (timer.timeout_ms < 0) {
			timer = idle ? transit_deadline(c, IDLE_STOP_MS) : transit_timer_of_client(c);
		}
		transit_follow_blob(c, &timer, 0);
		if (wait_once(c, e, &timer) != HLK_OK) {
			c->worker.gave_up = idle;
			break;
		}
	}
	if (e->threads)
		pool_end(e->threads);
	(void)hlk_unserve(c, e->id);
	client_flush(c);
	c->worker.draining = c->worker.stops_all = false;
	atomic_store(&c->worker.stop, false);
}

/* threads 0: the calling thread runs the handler. */
static int run(struct hlk *c, const struct hlk_serve_options *options, uint32_t threads, uint64_t count)
{
	uint32_t id;
	int code = client_may_block(c);
	if (code == HLK_OK)
		code = hlk_serve(c, options, &id);
	if (code != HLK_OK)
		return code;
	struct entry *e = c->worker.running = worker_entry(c, id);
	e->max = count ? count : UINT64_MAX;
	shared_begin(c);
	if (threads > 0)
		code = pool_start(c, e, threads);
	struct transit_timer unlimited = transit_deadline(c, HLK_FOREVER);
	while (code == HLK_OK && !told_to_end(c) && !c->worker.stop_asked && (e->taken < e->max || e->held > 0)) {
		code = wait_once(c, e, &unlimited);
		if (code == HLK_OK && !pool_busy(e->threads))
			code = final_error(c);
	}
	struct hlk_error why = c->error;
	drain(c, e);
	shared_end(c);
	c->worker.running = NULL;
	(void)loop_run(c, 0); /* the callbacks that were still waiting */
	wake_others(c);
	if (!entries_remain(c))
		health_unwatch(&c->health);
	int interrupted = interrupt_take(c);
	if (code == HLK_OK)
		return interrupted;
	c->error = why;
	return code;
}

int hlk_worker_run(struct hlk *c, const struct hlk_serve_options *options, uint64_t count)
{
	return run(c, options, 0, count);
}

int hlk_worker_run_pool(struct hlk *c, const struct hlk_serve_options *options, uint32_t threads, uint64_t count)
{
	struct hlk_serve_options own = *options;
	if (threads == 0 || threads > THREADS_MAX)
		return error_set(c, HLK_INVALID_INPUT, "threads must be between 1 and %d, not %u", THREADS_MAX, threads);
	if (!options->task && !options->batch)
		return error_set(c, HLK_INVALID_INPUT, "a thread pool needs options.task or options.batch; to serve only calls, use hlk_worker_run");
	if (own.credit == 0 && !own.manual_credit)
		own.credit = own.batch ? batch_credit(&own, threads) : threads;
	return run(c, &own, threads, count);
}
