/* clientlib/client/worker/start.c: see start.h. */
#include "clientlib/client/client.h"

bool start_is_urgent(const struct hlk_task *task, bool bounded)
{
	const struct start_rules *start = &task->delivery->start;
	return start->alone || start->first || start->single_attempt || (task->info.execution_ms > 0 && !bounded);
}

bool start_is_barred(const struct hlk_task *task)
{
	const struct start_rules *start = &task->delivery->start;
	if (!start->first || task->started)
		return start->awaited && task->start_answer == START_UNANSWERED;
	const struct hlk *c = task->client;
	return (start->by_ms && client_clock_ms() >= start->by_ms) || (!task->info.never_again && (!net_ready(c) || c->worker.unclaimed));
}

bool start_ask(struct hlk_task *task)
{
	if (!task->delivery->start.awaited || task->lost || task->entry->gone)
		return false;
	if (!task->started && !start_is_barred(task)) {
		task->start_answer = START_ASKED;
		report_start(task);
	}
	return task->start_answer == START_ASKED;
}

void start_withdraw(struct hlk_task *task)
{
	if (task->start_answer == START_ANSWERED)
		task->start_answer = START_UNANSWERED;
}

int start_clearance(struct hlk_task *task)
{
	(void)start_ask(task);
	if (task->start_answer == START_ASKED && !task->lost)
		return HLK_AGAIN;
	bool unanswered = task->delivery->start.awaited && task->start_answer != START_ANSWERED;
	return unanswered || start_is_barred(task) ? HLK_STALE_LEASE : HLK_OK;
}

/* The program may crash in its work before the loop runs again, so an urgent Start is written now. */
int hlk_start(struct hlk_task *task)
{
	const bool reported = task->started, manual = task->entry->manual_start;
	const int code = manual && task->entry->awaits_start ? start_clearance(task) : HLK_OK;
	if (code == HLK_OK)
		report_start(task);
	if (manual && !reported && task->started && start_is_urgent(task, false))
		(void)hlk_flush(task->client);
	return code == HLK_STALE_LEASE ? error_set(task->client, code, "task %llu must not start: it has expired, or the connection was lost",
						   (unsigned long long)task->info.id)
				       : code;
}

void start_wait_ends(struct hlk_task *task, enum start_answer answer)
{
	if (task->start_answer != START_ASKED)
		return;
	task->start_answer = (uint8_t)answer;
	if (task->entry->threads)
		pool_wake(task->entry->threads);
	else
		client_touch(task->client);
}

void starts_down(struct hlk *c)
{
	for (struct hlk_task *task = c->worker.live; task; task = task->next)
		start_wait_ends(task, START_UNANSWERED);
}
