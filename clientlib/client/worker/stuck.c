/* clientlib/client/worker/stuck.c: see stuck.h. In the flow: worker_lost -> STUCK -> SERVE, Release. */
#include <unistd.h>

#include "clientlib/client/client.h"
#include "give_back.h"

enum { STUCK_MS = 5000, SCAN_MS = 100 };

struct handlers_seen {
	bool watched;     /* one has lost its task */
	bool all_hung;    /* of those that are running */
	int64_t stuck_ms; /* since when the first of them counts as stuck; 0: none does */
};

void stuck_watch(struct hlk_task *task)
{
	struct worker *w = &task->client->worker;
	task->taken = true;
	task->limit.end_ms = client_clock_ms();
	if (task->users > 0 && w->stuck_due_ms == 0)
		w->stuck_due_ms = task->limit.end_ms + SCAN_MS;
}

static struct handlers_seen look_at(const struct hlk *c, const struct entry *e)
{
	struct handlers_seen seen = { .all_hung = true };
	for (const struct hlk_task *task = c->worker.live; task; task = task->next) {
		if (task->entry != e || task->users == 0 || (task->batch && task->ended && !task->taken))
			continue;
		int64_t from_ms = MAX_OF(task->limit.end_ms, batch_wanted_ms(task)) + STUCK_MS;
		bool hung = task->taken && from_ms <= c->now_ms;
		seen.watched = seen.watched || task->taken;
		seen.all_hung = seen.all_hung && hung;
		if (hung && (seen.stuck_ms == 0 || from_ms < seen.stuck_ms))
			seen.stuck_ms = from_ms;
	}
	return seen;
}

static void set_state(struct hlk *c, struct entry *e, bool stuck, bool halted)
{
	if (e->stuck == stuck && e->halted == halted)
		return;
	e->stuck = stuck;
	e->halted = halted;
	c->worker.serve_dirty = true;
	if (halted)
		worker_give_back(c, e);
	client_touch(c);
}

static void exit_if_due(const struct hlk *c, const struct entry *e, int64_t stuck_ms)
{
	if (e->stuck_abort_ms == 0 || (uint64_t)(c->now_ms - stuck_ms) < e->stuck_abort_ms)
		return;
	(void)dprintf(STDERR_FILENO, "hillock: a handler of %s has been stuck for longer than stuck_abort_ms\n", e->service);
	abort();
}

void stuck_timers(struct hlk *c)
{
	struct worker *w = &c->worker;
	if (w->stuck_due_ms == 0 || w->stuck_due_ms > c->now_ms)
		return;
	w->stuck_due_ms = 0;
	bool owner_hangs = false; /* it runs the handlers of every registration without a pool */
	for (uint32_t i = 0; i < w->entry_count; i++)
		owner_hangs = owner_hangs || (!w->entries[i]->threads && look_at(c, w->entries[i]).stuck_ms > 0);
	for (uint32_t i = 0; i < w->entry_count; i++) {
		struct entry *e = w->entries[i];
		const struct handlers_seen seen = look_at(c, e);
		set_state(c, e, seen.stuck_ms > 0, e->threads ? seen.stuck_ms > 0 && seen.all_hung && pool_full(e->threads) : owner_hangs);
		if (seen.stuck_ms > 0)
			exit_if_due(c, e, seen.stuck_ms);
		if (seen.watched)
			w->stuck_due_ms = c->now_ms + SCAN_MS;
	}
}
