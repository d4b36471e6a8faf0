/* clientlib/client/admin/key_pause.c: see key_pause.h.
 *
 * A pause is remembered only until the broker has acknowledged it. Later deliveries respect it, or follow a `queue resume`. */
#include "clientlib/client/client.h"

#include "key_pause.h"

struct key_pause {
	struct key_pause *next;
	uint64_t task;             /* the attempt that reports it */
	uint32_t attempt;
	struct delivery *delivery; /* has the queue and the bytes of the flow key */
	const char *flow_key;
	int64_t until_ms;
};

static void drop(struct hlk *c, struct key_pause **at)
{
	struct key_pause *pause = *at;
	*at = pause->next;
	delivery_drop(c, pause->delivery);
	free(pause);
}

static bool covers(const struct key_pause *pause, const struct hlk_task_info *task)
{
	return key_pause_covers(pause->delivery->info.queue, pause->flow_key, task);
}

const struct key_pause *key_pause_add(const struct hlk_task *task, int64_t pause_ms)
{
	struct hlk *c = task->client;
	struct key_pause *pause = malloc(sizeof *pause);
	ENSURE(pause != NULL);
	*pause = (struct key_pause){ c->worker.pauses, task->info.id, task->info.attempt, task->delivery, task->info.flow_key,
				     client_now(c) + pause_ms };
	task->delivery->refs++;
	return c->worker.pauses = pause;
}

void key_pause_release(struct hlk *c, const struct key_pause *pause)
{
	for (struct hlk_task *task = c->worker.live, *next; task; task = next) {
		next = task->next;
		if (!task->known && covers(pause, &task->info))
			(void)hlk_release(task, -1);
	}
}

bool key_pause_holds(const struct hlk *c, const struct hlk_task_info *task)
{
	const struct key_pause *pause = c->worker.pauses;
	while (pause && (pause->until_ms <= c->now_ms || !covers(pause, task)))
		pause = pause->next;
	return pause != NULL;
}

void key_pause_forget(struct hlk *c, uint64_t task, uint32_t attempt)
{
	struct key_pause **at = &c->worker.pauses;
	while (*at && ((*at)->task != task || (*at)->attempt != attempt))
		at = &(*at)->next;
	if (*at)
		drop(c, at);
}

void key_pauses_free(struct hlk *c)
{
	while (c->worker.pauses)
		drop(c, &c->worker.pauses);
}
