/* broker/lookup/task_judge.c: see task_judge.h. */
#include "task_judge.h"

#include "broker/ownership/cells.h"
#include "broker/tasks/topics.h"

static bool is_at_home(const struct asker *asker, const struct task_facts *task)
{
	return span_eq(vnet_of(task->queue), asker->vnet);
}

static struct question question_about(const struct asker *asker, enum access_verb verb, const struct task_facts *task)
{
	return (struct question){ asker->shard, asker->who, verb, vnet_of(task->queue), is_at_home(asker, task) };
}

/* Does the asker have the verb on any type that is bound to the task's queue? */
static bool has_bound_type(const struct question *q, const struct task_facts *task)
{
	struct tasks *tasks = q->s->tasks;
	const uint32_t queue = tasks_queue_find(tasks, task->queue);

	for (const struct topic *x = queue ? topics_of_queue(tasks_topics(tasks), queue) : NULL; x; x = x->queue_next) {
		const struct span pattern = span_of(x->text + x->vnet_size, x->pattern_size);
		shard_looks(q->s, 4);
		if (x->kind != TOPIC_TASKS)
			continue;

		if (q->who->guest ? access_invites(q->s->state.access, q->who, q->verb, pattern, q->vnet) : judge_allows_some(q, pattern))
			return true;
	}
	return false;
}

/* A guest is invited to a service, and need not know which queue its tasks wait in. */
static bool guest_is_invited(const struct question *q, const struct task_facts *task)
{
	const bool has_type = task->type.name.len > 0 && judge_allows(q, task->type.name);
	return has_type || judge_allows(q, vnet_short(task->queue)) || has_bound_type(q, task);
}

/* A producer needs no right on a queue that it reaches through a binding. It is enough that it may submit the task's type. */
static bool submits_through_binding(const struct question *q, const struct task_facts *task)
{
	if (q->verb != ACCESS_SUBMIT || !q->own || judge_denies_name(q, vnet_short(task->queue)))
		return false;
	return task->type.name.len > 0 ? judge_allows(q, task->type.name) : has_bound_type(q, task);
}

static bool rules_allow(const struct asker *asker, enum access_verb verb, const struct task_facts *task)
{
	const bool is_principal = asker->who->kind == WHO_PRINCIPAL;
	if (task->queue.len == 0)
		return !is_principal;
	if (asker_is_unrestricted(asker, verb, task->queue))
		return true;

	/* Only rules can open another namespace, and they name only principals. */
	if (!is_principal)
		return false;

	const struct question q = question_about(asker, verb, task);
	const struct span queue = vnet_short(task->queue);
	if (asker->who->guest) {
		if (!q.own || !task->is_askers || !guest_is_invited(&q, task))
			return false;
	} else if (!judge_allows(&q, queue)) {
		return submits_through_binding(&q, task);
	}

	return !judge_type_denied(&q, queue, task->type.name.len > 0 ? &task->type : NULL);
}

enum reach task_judge(const struct asker *asker, enum access_verb verb, const struct task_facts *task)
{
	/* A session of a namespace that is not served is disconnected, so only other namespaces need this check. */
	const bool is_elsewhere = task->queue.len > 0 && !is_at_home(asker, task);
	const bool is_unserved = is_elsewhere && cells_refuse(asker->shard->state.cells, vnet_of(task->queue), NULL);

	if (!is_unserved && rules_allow(asker, verb, task)) {
		const bool changes = verb == ACCESS_CONTROL || verb == ACCESS_SUBMIT;
		return changes && is_elsewhere && asker->is_confined ? REACH_OUTSIDE : REACH_ALLOWED;
	}

	/* Any reason would reveal that the task exists. */
	const bool was_refused_see = verb == ACCESS_SEE && !is_unserved;
	if (was_refused_see || !rules_allow(asker, ACCESS_SEE, task))
		return REACH_HIDDEN;
	return is_unserved ? REACH_UNSERVED : REACH_DENIED;
}

bool task_is_denied_by_type(const struct asker *asker, enum access_verb verb, const struct task_facts *task, struct span *name)
{
	const struct question q = question_about(asker, verb, task);
	struct verdict of_queue;
	*name = judge_name(&q, vnet_short(task->queue), &of_queue);

	/* A guest needs no rule for the queue. */
	const bool by_type = of_queue.allowed || asker->who->guest;
	if (!by_type)
		*name = vnet_short(task->queue);
	else if (task->type.name.len > 0)
		*name = task->type.resolved;
	return by_type;
}
