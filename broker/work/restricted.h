/* broker/work/restricted.h: delivery from a queue with several task types, to workers that name some of them or that a rule denies
 * some of them (ADR 50). In the same way, tasks with steps pass by the workers of older libraries, and of older code.
 *
 * The entries of a restricted principal form groups of their own (outlet.h), each with a task_sieve. While a mixed queue has such a group,
 * tasks that no entry with credit may take are passed over: they move aside once, and keep their place for the other workers. */
#pragma once

#include "broker/tasks/steps/steps.h"
#include "outlet.h"

/* Must the types of this queue's tasks be checked? False for nearly all queues. */
static inline bool restricted_applies(const struct shard *s, const struct outlet *o)
{
	return o->typed > 0 || (o->sieves > 0 && tasks_mixed_from(s->tasks, o->queue) != UINT64_MAX) ||
	       (o->lacking_steps > 0 && steps_any(s->tasks)) || (o->lacking_steps_2 > 0 && steps_any_needs_2(s->tasks)) ||
	       steps_queue_has_versions(s->tasks, o->queue);
}

/* Do the group's types, rules and library let it take this task? */
bool restricted_allows(struct shard *s, const struct outlet *o, const struct entry_kind *g, uint64_t task);
/* The same, and is its code recent enough? */
bool restricted_takes(struct shard *s, const struct outlet *o, const struct entry_kind *g, uint64_t task);

/* As outlet_peek. If it returns false and sets *unfinished, it has used up its time and must be called again. */
bool restricted_peek(struct shard *s, struct outlet *o, uint32_t most, uint64_t preferred, struct ready_run *out, bool *unfinished);
/* False if the queue has no task that this group could get now, whatever the others are about to get. For any queue. */
bool restricted_may_find(struct shard *s, struct outlet *o, const struct entry_kind *g);
/* As outlet_choose_among, among the entries that may take the run. */
struct consumer *restricted_choose(struct shard *s, struct outlet *o, const struct ready_run *run);

/* Keeps the index of task types complete while rules need it. For the work feature's `due`. Returns true when it has become complete. */
bool restricted_due(struct shard *s);

/* The worker that the queue's selection gives `run` to. */
static inline struct consumer *deliver_choose(struct shard *s, struct outlet *o, const struct ready_run *run)
{
	return restricted_applies(s, o) ? restricted_choose(s, o, run) : outlet_choose_among(s, o, outlet_fits(o, run->slot));
}
