/* broker/tasks/results/reported.c: see reported.h. */
#include "reported.h"

#include "broker/tasks/dedup/exclusive.h"

enum { QUICK_LEASES_MAX = 16 }; /* bounds the walk over a holder's tasks */

static bool has_successors(struct tasks *t, const struct hot *h)
{
	if (hot_order(t, h) != 0 || map64_find(&t->before, h->task))
		return true;
	if (t->groups.count > 0 && (group_of(t, h->task) || map64_find(&t->callbacks, h->task)))
		return true;
	return t->dedup && (map64_find(&t->dedup->by_task, h->task) || forward_to(t, h->task));
}

static bool counts_against_a_limit(struct tasks *t, const struct hot *h)
{
	const struct queue *q = queue_at(t, class_queue(h->class));
	return q->flow || q->settings.length_max > 0 || owner_of(t, h->task) != 0;
}

bool tasks_end_is_needed(struct tasks *t, uint64_t task)
{
	const struct hot *h = hot_find(t, task);

	/* `life` stands for a parent, a stream, an earlier failure or a lease that is in the log. */
	const bool is_plain = h && h->settling && !h->life && !h->has_journal && !h->cancelling;
	return !is_plain || has_successors(t, h) || counts_against_a_limit(t, h);
}

bool tasks_holder_was_quick(const struct holder *holder, uint64_t since_ms)
{
	if (holder->leases == 0 || holder->leases > QUICK_LEASES_MAX)
		return false;

	for (const struct hot *h = holder->held.first; h; h = h->next)
		if (!h->settling || h->leased_ms < since_ms)
			return false;
	return true;
}
