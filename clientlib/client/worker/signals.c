/* clientlib/client/worker/signals.c: what the broker says about tasks that this session holds. In the flow: SIGNALS -> the signal callback.
 *
 * 1. A signal changes the task's state at once. Its callback waits while another handler runs.
 * 2. A blocking handler receives the signals of its own task inside the calls that it makes about that task. */
#include "clientlib/client/client.h"
#include "give_back.h"

enum { SIGNAL_BITS = 4, SIGNAL_MASK = (1 << SIGNAL_BITS) - 1, SIGNALS_KEPT = 64 / SIGNAL_BITS };

static const char *signal_name(uint8_t signal)
{
	static const char *const names[] = {
		[SIGNAL_CANCEL] = "cancel", [SIGNAL_DEADLINE_SOON] = "deadline-soon", [SIGNAL_INTERRUPT] = "interrupt",
		[SIGNAL_PAUSE] = "pause", [SIGNAL_RESUME] = "resume", [SIGNAL_STEP] = "step", [SIGNAL_LEASE_LOST] = "lease-lost",
	};
	_Static_assert(COUNT_OF(names) <= SIGNAL_MASK, "task.signals holds each signal plus one");
	return signal < COUNT_OF(names) ? names[signal] : NULL;
}

/* The oldest signal is in the lowest bits. A full queue drops its oldest: the latest ones say what holds now. */
static void signal_keep(struct hlk_task *task, uint8_t signal)
{
	uint32_t count = 0;
	if (task->signals >> SIGNAL_BITS * (SIGNALS_KEPT - 1))
		task->signals >>= SIGNAL_BITS;
	while (task->signals >> SIGNAL_BITS * count)
		count++;
	task->signals |= (uint64_t)(signal + 1) << SIGNAL_BITS * count;
	if (!task->waiting.in)
		chain_append(&task->client->handlers.signalled, &task->waiting);
}

static void signal_task(struct hlk *c, struct hlk_task *task, uint8_t signal)
{
	const struct entry *e = task->entry;
	task->cancelled = task->cancelled || signal == SIGNAL_CANCEL || signal == SIGNAL_INTERRUPT;
	task->limit.warned = task->limit.warned || signal == SIGNAL_DEADLINE_SOON;
	if (!task->known)
		fetch_signal(task, signal_name(signal));
	else if (e->signal && (c->loop->under || c->loop->shared.on || task->signals))
		signal_keep(task, signal);
	else if (e->signal)
		e->signal(c, task, signal_name(signal), e->ctx);
}

/* Gives the task's oldest signal to the program, which may settle the task. */
static void signal_give(struct hlk *c, struct hlk_task *task)
{
	const struct entry *e = task->entry;
	const char *name = signal_name((uint8_t)((task->signals & SIGNAL_MASK) - 1));
	task->signals >>= SIGNAL_BITS;
	if (!task->signals)
		chain_leave(&task->waiting);
	bool used = task_use(task);
	task->in_signal = used;
	bool opened = callback_enter(c);
	e->signal(c, task, name, e->ctx);
	callback_leave(c, opened);
	if (!used)
		return;
	task->in_signal = false;
	task_unuse(task);
}

void signals_run(struct hlk *c)
{
	while (c->handlers.signalled.first) {
		handler_enter(c);
		signal_give(c, CONTAINER_OF(c->handlers.signalled.first, struct hlk_task, waiting));
		handler_leave(c);
	}
}

void signals_run_own(struct hlk_task *task)
{
	const struct loop *l = task->client->loop;
	while (task->signals && task->users > 0 && !task->in_signal && !l->under && shared_is_owner(&l->shared) && !task->entry->threads)
		signal_give(task->client, task);
}

bool hlk_task_cancelled(struct hlk_task *task)
{
	signals_run_own(task);
	return task->cancelled || task->aborted || task->lost;
}

static struct hlk_task *task_by_ref(struct worker *w, const struct task_ref *ref)
{
	struct hlk_task *task = ids_get(&w->tasks, ref->task);
	return task && task->info.attempt == ref->attempt && task->epoch == ref->epoch ? task : NULL;
}

void worker_lost(struct hlk *c, const struct task_ref *ref)
{
	struct hlk_task *task = task_by_ref(&c->worker, ref);
	if (!task || task->lost)
		return;
	task->lost = true;
	stuck_watch(task);
	signal_task(c, task, SIGNAL_LEASE_LOST);
}

void worker_start_answered(struct hlk *c, const struct task_ref *ref)
{
	struct hlk_task *task = task_by_ref(&c->worker, ref);
	if (task)
		start_wait_ends(task, START_ANSWERED);
}

void worker_deadline_soon(struct hlk *c, struct hlk_task *task)
{
	signal_task(c, task, SIGNAL_DEADLINE_SOON);
}

void worker_signals(struct hlk *c, const struct msg_signals *m)
{
	for (uint32_t i = 0; i < m->count; i++) {
		const struct signal_item *item = &m->items[i];
		c->session.drained = c->session.drained || item->signal == SIGNAL_DRAIN || item->signal == SIGNAL_STOP;
		if (item->signal == SIGNAL_DRAIN) {
			atomic_store(&c->worker.stop, true); /* hlk_worker_run finishes what it has */
			notify_state(c, true, "draining: the broker sends no more tasks");
		}
		if (item->signal == SIGNAL_STOP) {
			c->worker.stop_asked = true;
			notify_state(c, true, "an operator has asked this worker to stop");
		}
		struct hlk_task *task = task_by_ref(&c->worker, &item->ref);
		const bool is_recall = task && item->signal == SIGNAL_CANCEL && item->code == ERR_EXPIRED;
		if (is_recall && task->started)
			continue; /* the broker only wanted it back if it had not started */

		if (task && (item->signal == SIGNAL_CANCEL || item->signal == SIGNAL_INTERRUPT))
			task->recalled = is_recall && (task->recalled || !task->cancelled);

		if (is_recall && !task->known)
			give_back_task(task);
		else if (item->signal == SIGNAL_LEASE_LOST)
			worker_lost(c, &item->ref);
		else if (task && item->signal == SIGNAL_POSTPONED)
			time_limit_postpone(task, item->left_ms);
		else if (task && !task->lost && signal_name(item->signal))
			signal_task(c, task, item->signal);
	}
}
