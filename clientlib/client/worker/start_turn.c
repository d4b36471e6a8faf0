/* clientlib/client/worker/start_turn.c: see start_turn.h. In the flow: worker.c, batch.c -> START TURN -> start.c. */
#include "clientlib/client/client.h"

static struct hlk_task *task_at(const struct chain_node *node)
{
	return node ? CONTAINER_OF(node, struct hlk_task, waiting) : NULL;
}

static bool may_start_with(const struct hlk_task *first, const struct hlk_task *later)
{
	const bool has_waited = first->client->now_ms - later->delivery->start.arrived_ms >= START_TOGETHER_MS;
	const bool one_starts_alone = first->delivery->start.alone || later->delivery->start.alone;
	return later->entry == first->entry && !one_starts_alone && has_waited && later->offer == 0;
}

bool start_turn_wait(struct hlk_task *task)
{
	struct hlk *c = task->client;
	if (task->started)
		return start_ask(task);
	if (c->handlers.batch_is_next && batches_due_ms(c) <= c->now_ms)
		return true;
	if (!start_ask(task))
		return false;
	c->handlers.batch_is_next = true;

	const struct entry *e = task->entry;
	const bool tasks_overlap = e->fast && e->credit->held > e->credit->coming;
	struct hlk_task *later = tasks_overlap ? task_at(task->waiting.next) : NULL;
	for (; later && may_start_with(task, later); later = task_at(later->waiting.next))
		(void)start_ask(later);
	return true;
}

bool start_turn_is_with_task(const struct hlk *c)
{
	const struct hlk_task *next = task_at(c->handlers.tasks.first);
	return next && next->start_answer != START_NOT_ASKED;
}
