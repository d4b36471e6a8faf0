/* broker/tasks/steps/watch.c: what operators see of steps: which are running, which keep failing, and which changed code has left out.
 * None of it is durable.
 *
 * A journal is `failing` from a suspension in which a step waits for its next attempt, until a step ends or the task does. */
#include "journal.h"

enum { RUNNING_BYTES_MAX = 1024 };

bool journal_next_wait(const struct journal *j, enum step_kind kind, size_t *at, struct span *name)
{
	const uint8_t *lines = journal_list(j, LIST_WAITS);
	while (*at < j->n.waits_size) {
		const size_t from = *at;
		size_t end = from;
		while (lines[end] != '\n')
			end++;
		*at = end + 1;

		if (lines[from] == '0' + kind) {
			*name = span_of(lines + from + 1, end - from - 1);
			return true;
		}
	}
	return false;
}

struct span journal_wait(const struct journal *j, enum step_kind kind)
{
	size_t at = 0;
	struct span name;
	return journal_next_wait(j, kind, &at, &name) ? name : span_of(NULL, 0);
}

void watch_failing(struct tasks *t, const struct hot *h, struct journal *j, bool failing)
{
	if (j->failing == failing)
		return;

	j->failing = failing;
	uint32_t *count = &t->queues[class_queue(h->class) - 1]->steps.failing;
	*count = failing ? *count + 1 : *count - 1;
}

void watch_entry(struct tasks *t, struct hot *h, struct journal *j, const struct step_entry *e, bool live)
{
	if (h->life)
		life_set_running(t, h->life, span_of(NULL, 0));
	if (e->kind != STEP_RUN)
		return;
	if (e->state != TASK_SCHEDULED)
		watch_failing(t, h, j, false);
	if (!live)
		return;

	/* A step that is only listed, or is put back without a failure, has no attempt yet. */
	struct queue *q = t->queues[class_queue(h->class) - 1];
	q->steps.done += e->state == TASK_DONE;
	q->steps.failures += e->state == TASK_FAILED || (e->state == TASK_SCHEDULED && e->attempt > 0);
}

void steps_set_running(struct tasks *t, uint64_t task, struct span names)
{
	if (names.len > RUNNING_BYTES_MAX) {
		const uint8_t *last_end = memrchr(names.data, '\n', RUNNING_BYTES_MAX);
		names.len = last_end ? (size_t)(last_end - names.data) : 0;
	}
	life_set_running(t, life_of(t, hot_find(t, task)), names);
}

struct span steps_running(const struct tasks *t, uint64_t task)
{
	const struct hot *h = task ? hot_find(t, task) : NULL;
	const bool is_running = h && h->holder && h->life && h->life->running;
	return is_running ? span_str(h->life->running) : span_of(NULL, 0);
}

struct span steps_failing(const struct tasks *t, uint64_t task)
{
	const struct journal *j = journal_of(t, task);
	return j && j->failing ? journal_wait(j, STEP_RUN) : span_of(NULL, 0);
}

uint64_t tasks_queue_step_failures(const struct tasks *t, uint32_t queue)
{
	return t->queues[queue - 1]->steps.failures;
}

uint64_t tasks_queue_steps_done(const struct tasks *t, uint32_t queue)
{
	return t->queues[queue - 1]->steps.done;
}

uint32_t tasks_queue_failing_steps(const struct tasks *t, uint32_t queue)
{
	return t->queues[queue - 1]->steps.failing;
}

/* ---- changed code ---- */

struct span steps_unreached(const struct tasks *t, uint64_t task)
{
	return span_str(task ? ids_get(&t->steps.unreached, task) : NULL);
}

bool steps_note_unreached(struct tasks *t, uint64_t task, struct span step, uint64_t now_ms)
{
	if (span_eq(steps_unreached(t, task), step))
		return false;

	step_names_set(t, &t->steps.unreached, task, step);

	struct queue *q = t->queues[class_queue(hot_find(t, task)->class) - 1];
	q->steps.unreached++;
	q->steps.unreached_ms = now_ms;
	return true;
}

struct unreached_steps tasks_queue_unreached_steps(const struct tasks *t, uint32_t queue)
{
	const struct queue *q = t->queues[queue - 1];
	return (struct unreached_steps){ q->steps.unreached, q->steps.unreached_ms };
}
