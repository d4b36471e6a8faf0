/* broker/tasks/peek/behind.c: see behind.h. */
#include "behind.h"

#include "broker/tasks/tasks_impl.h"

/* Is the peeked task the front of the only list from which its priority is served? */
static bool has_simple_order(const struct tasks *t)
{
	const struct queue *q = queue_at(t, t->peeked.queue);
	if (q->flow || q->fair || q->awaited > 0 || q->slot_count > 1)
		return false;

	const struct lane *lane = q->slots[0].lanes[t->peeked.priority];
	return !t->peeked.returned && !lane->passed;
}

/* It waits, and has no object that could hold a deadline, a parent or an earlier attempt. */
static bool is_bare(const struct task_segment *s, uint32_t index)
{
	return (s->live[index / 64] & ~s->special[index / 64]) >> (index % 64) & 1;
}

uint32_t tasks_peek_behind(struct tasks *t, uint32_t most, uint64_t *addrs)
{
	uint64_t first;
	uint32_t waiting, index;
	if (t->peeked.count != 1 || !has_simple_order(t) || !fifo_front(t, &t->peeked.lane->fresh, &first, &waiting))
		return 0;
	ENSURE(first == t->peeked.first);

	const struct task_segment *s = segment_of(t, first, &index);
	const uint32_t class = segment_class(s, index);
	if (s->moved > 0 || class_extra(class) || !is_bare(s, index))
		return 0;

	most = MIN_OF(most, MIN_OF(waiting, s->count - index) - 1);
	uint32_t count = 0;
	for (uint32_t next = index + 1; count < most && is_bare(s, next) && segment_class(s, next) == class; next++)
		addrs[count++] = (uint64_t)s->id << 32 | s->offsets[next];
	return count;
}

void tasks_peek_extend(struct tasks *t, uint32_t count)
{
	t->peeked.count += count;
}
