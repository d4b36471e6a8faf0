/* broker/tasks/limits/closed.c: the checkpoint's list of closed queues: their numbers (u64), in ascending order. See closed.h. */
#include "closed.h"

#include "broker/refusals/refuse.h"
#include "broker/tasks/tasks_impl.h"

bool closed_queues_exist(const struct tasks *t)
{
	for (uint32_t i = 0; i < t->queue_count; i++)
		if (t->queues[i]->closed)
			return true;
	return false;
}

void closed_queues_put(const struct tasks *t, struct buf *out)
{
	for (uint64_t queue = 1; queue <= t->queue_count; queue++)
		if (t->queues[queue - 1]->closed)
			buf_append(out, &queue, sizeof queue);
}

enum err closed_queues_get(struct tasks *t, struct span section, char text[256])
{
	uint64_t previous = 0;
	for (struct reader r = { .rest = section }; r.rest.len > 0;) {
		const uint64_t queue = read_u64(&r);
		if (r.failed || queue <= previous || queue > t->queue_count || !queue_applied(t, (uint32_t)queue))
			return refuse_with(text, ERR_DAMAGED, "the checkpoint's list of closed queues is damaged");

		t->queues[queue - 1]->closed = true;
		previous = queue;
	}
	return ERR_OK;
}
