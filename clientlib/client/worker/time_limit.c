/* clientlib/client/worker/time_limit.c: see time_limit.h. In the flow: hlk_start, hlk_extend -> TIME LIMIT -> signals.c, report.c.
 *
 * 1. A reachable broker acts first: the library fails the attempt only MARGIN_MS after the limit.
 * 2. "deadline-soon" comes before that, because a program may answer it with hlk_extend.
 * 3. A task without a limit costs nothing. The others share one timer, and the held tasks are scanned at most every SCAN_MS. */
#include "clientlib/client/client.h"

enum { MARGIN_MS = 1000, SCAN_MS = 100, WARNING_MAX_MS = 5000 };

static bool is_timed(const struct hlk_task *task)
{
	return task->started && !task->lost && task->info.execution_ms > 0;
}

/* When the task gets its warning or, after that, fails. While connected, the broker's own warning is given time to arrive. */
static int64_t due_ms(const struct hlk_task *task, bool connected)
{
	const struct time_limit *limit = &task->limit;
	if (limit->warned)
		return limit->end_ms + MARGIN_MS;
	if (connected)
		return limit->end_ms + MARGIN_MS / 2;
	return limit->end_ms - (int64_t)MIN_OF(task->info.execution_ms / 4, (uint64_t)WARNING_MAX_MS);
}

static void scan_by(struct worker *w, int64_t at_ms)
{
	if (w->limits_due_ms == 0 || at_ms < w->limits_due_ms)
		w->limits_due_ms = at_ms;
}

static void set_end(struct hlk_task *task, uint64_t ms, bool extended)
{
	struct hlk *c = task->client;
	int64_t now_ms = client_clock_ms();
	task->limit = (struct time_limit){ .end_ms = now_ms + (int64_t)MIN_OF(ms, (uint64_t)1 << 50), .extended = extended };
	if (c->nodes[c->link.node].kind != NODE_MOCK) /* a mock has its own time */
		scan_by(&c->worker, MAX_OF(due_ms(task, false), now_ms + SCAN_MS));
}

void time_limit_start(struct hlk_task *task)
{
	set_end(task, task->info.execution_ms, false);
}

void time_limit_extend(struct hlk_task *task, uint32_t ms)
{
	if (ms > 0 && is_timed(task))
		set_end(task, ms, true);
}

void time_limit_postpone(struct hlk_task *task, uint32_t ms)
{
	if (is_timed(task))
		task->limit.end_ms += ms;
}

void time_limit_up(struct hlk_task *task)
{
	if (!is_timed(task) || !task->limit.extended || task->client->worker.limits_due_ms == 0) /* 0: a mock */
		return;
	int64_t left_ms = task->limit.end_ms - client_clock_ms();
	const struct report_item item = { .verb = REPORT_EXTEND, .flags = REPORT_FLAG_DELAY, .delay_ms = (uint32_t)left_ms };
	if (left_ms > 0)
		report_add(task, &item, (struct span){ NULL, 0 });
}

static void fail(struct hlk *c, const struct hlk_task *task)
{
	const struct task_ref ref = { task->info.id, task->info.attempt, task->epoch };
	char text[80];
	(void)snprintf(text, sizeof text, "the attempt exceeded its timeout of %llu ms", (unsigned long long)task->info.execution_ms);
	report_fail_own(c, &ref, ERR_TIMEOUT, text);
	worker_lost(c, &ref);
}

static void check(struct hlk *c, uint64_t id, int64_t now_ms)
{
	struct hlk_task *task = ids_get(&c->worker.tasks, id);
	if (!task || !is_timed(task))
		return;
	int64_t at_ms = due_ms(task, net_ready(c));
	if (at_ms > now_ms) {
		int64_t early_ms = due_ms(task, false); /* the connection may be lost by then */
		scan_by(&c->worker, MAX_OF(early_ms, now_ms + SCAN_MS));
	} else if (task->limit.warned) {
		fail(c, task);
	} else {
		scan_by(&c->worker, MAX_OF(task->limit.end_ms + MARGIN_MS, now_ms + SCAN_MS));
		worker_deadline_soon(c, task);
	}
}

/* A signal callback may settle any task, so the ids are collected first. */
void time_limit_timers(struct hlk *c)
{
	struct worker *w = &c->worker;
	int64_t now_ms = c->now_ms;
	if (w->limits_due_ms == 0 || w->limits_due_ms > now_ms)
		return;
	w->limits_due_ms = 0;
	struct u64_list ids = { 0 };
	for (const struct hlk_task *task = w->live; task; task = task->next) {
		if (!is_timed(task))
			continue;
		ids.at = array_room(ids.at, &ids.cap, ids.count, sizeof *ids.at);
		ids.at[ids.count++] = task->info.id;
	}
	for (uint32_t i = 0; i < ids.count; i++)
		check(c, ids.at[i], now_ms);
	free(ids.at);
}
