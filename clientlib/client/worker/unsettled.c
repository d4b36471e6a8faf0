/* clientlib/client/worker/unsettled.c: see unsettled.h. In the flow: a handler returns -> UNSETTLED -> a warning. */
#include "clientlib/client/holder_impl.h"
#include "clientlib/client/warning.h"

enum { FORGOTTEN_MS = 2000 };

/* Returns the time from which the task or call counts as forgotten, or 0 if it is not watched. */
static int64_t watch(struct hlk *c, const struct entry *e, struct fetch *fetch)
{
	if (fetch)
		fetch_kept(c, fetch);

	/* In an event loop it is usual to pass a task on to a thread or process, of which the library knows nothing. */
	if (!c->loop->shared.on || e->warned_of_unsettled)
		return 0;

	const int64_t forgotten_ms = client_clock_ms() + FORGOTTEN_MS;
	if (c->worker.unsettled_due_ms == 0) {
		c->worker.unsettled_due_ms = forgotten_ms;
		client_touch(c);
	}
	return forgotten_ms;
}

void unsettled_task(struct hlk_task *task)
{
	task->forgotten_ms = watch(task->client, task->entry, task->fetch);
}

void unsettled_call(struct hlk_call *call)
{
	call->forgotten_ms = watch(call->client, call->entry, call->fetch);
}

static bool expects_callback(const struct hlk *c)
{
	const bool sends = c->producer.unresolved > 0 || c->events.unanswered > 0 || c->blobs.first;
	const bool asks = c->results.awaits.count > 0 || c->caller.pending.count > 0 || (c->results.fn && c->results.expected.count > 0);
	const bool has_queued = c->handlers.notices.len > 0 || c->handlers.later.len > 0;

	/* An event may settle the task, and so may a callback of a client beside this one. */
	return sends || asks || has_queued || c->events.subscriptions || c->loop->clients > 1;
}

/* True if the warning is due now. If it may become due later, the client looks again. */
static bool warns_now(struct hlk *c, struct entry *e, int64_t forgotten_ms)
{
	if (forgotten_ms == 0 || e->warned_of_unsettled)
		return false;

	e->warned_of_unsettled = forgotten_ms <= c->now_ms && !expects_callback(c);
	if (!e->warned_of_unsettled)
		c->worker.unsettled_due_ms = c->now_ms + FORGOTTEN_MS;
	return e->warned_of_unsettled;
}

void unsettled_timers(struct hlk *c)
{
	if (c->worker.unsettled_due_ms > c->now_ms)
		return;

	c->worker.unsettled_due_ms = 0;
	for (struct hlk_task *task = c->worker.live; task; task = task->next)
		if (!task->ended && warns_now(c, task->entry, task->forgotten_ms))
			client_warnf(c, "the handler of %.120s has returned without settling task %llu, which keeps its place in this worker "
				     "until a second hlk_stop; call hlk_complete or hlk_fail on every path, and check what they return",
				     task->entry->service, (unsigned long long)task->info.id);

	for (struct hlk_call *call = c->holder.live; call; call = call->next)
		if (!call->answered && warns_now(c, call->entry, call->forgotten_ms))
			client_warnf(c, "the handler of %.120s has returned without answering a call; call hlk_answer or hlk_answer_error on "
				     "every path", call->entry->service);
}
