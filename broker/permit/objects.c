/* broker/permit/objects.c: see objects.h. Groups are in group.c. */
#include "objects.h"

#include "broker/tasks/topics.h"
#include "broker/typeindex/type_index.h"

/* ---- shared by all kinds ---- */

static struct question question_of(const struct session *session, enum access_verb verb)
{
	return (struct question){ session->shard, &session->who, verb, span_str(session->vnet), true };
}

bool permit_refuse(const struct session *session, enum access_verb verb, const char *kind, struct span name, char text[256])
{
	if (!text)
		return false;

	(void)snprintf(text, 256, "principal %s may not %s %s %.*s in namespace %s: a rule denies a part of it", session->who.name,
		       verb == ACCESS_SUBMIT ? "submit to" : access_verb_name(verb), kind, (int)MIN_OF(name.len, 80u),
		       name.len ? (const char *)name.data : "", session->vnet);
	permit_audit_refusal(session, verb, name);
	return false;
}

bool permit_denied_by_name(const struct session *session, enum access_verb verb, struct span name)
{
	if (permit_unrestricted(session, verb) || name.len == 0)
		return false;

	const struct question q = question_of(session, verb);
	return judge_denies_name(&q, name);
}

static bool allowed_within(const struct session *session, enum access_verb verb, struct span pattern)
{
	const struct question q = question_of(session, verb);
	return permit_unrestricted(session, verb) || judge_allows_some(&q, pattern);
}

bool permit_anything(const struct session *session, enum access_verb verb, char text[256])
{
	return allowed_within(session, verb, span_str("*")) || (text && permit(session, verb, span_str("*"), text));
}

/* A producer needs no right on a queue that it reaches through a binding: it is enough that it may submit the task's type.
 * If that type is not known, any type that is bound to the queue counts. */
static bool submits_through_binding(const struct session *session, uint64_t task, uint32_t queue)
{
	struct shard *s = session->shard;
	const struct span name = vnet_short(tasks_queue_name(s->tasks, queue));
	if (permit_quiet(session, ACCESS_SUBMIT, name) || permit_denied_by_name(session, ACCESS_SUBMIT, name))
		return false; /* the queue or the task's type is denied by name */
	const struct task_type *type = task >= tasks_mixed_from(s->tasks, queue) ? type_index_find(s->state.type_index, task) : NULL;
	if (type)
		return permit_quiet(session, ACCESS_SUBMIT, type->name);
	for (const struct topic *x = topics_of_queue(tasks_topics(s->tasks), queue); x; x = x->queue_next)
		if (x->kind == TOPIC_TASKS && allowed_within(session, ACCESS_SUBMIT, span_of(x->text + x->vnet_size, x->pattern_size)))
			return true;
	return false;
}

bool permit_known_task(const struct session *session, enum access_verb verb, uint64_t task, const struct task_view *view)
{
	shard_looks(session->shard, 4);
	return permit_queue(session, verb, task, view->queue) ||
	       (verb == ACCESS_SUBMIT && !session->who.guest && submits_through_binding(session, task, view->queue));
}

static bool permit_name(const struct session *session, enum access_verb verb, struct span name, char text[256])
{
	return text ? permit(session, verb, name, text) : permit_quiet(session, verb, name);
}

/* ---- schedules ---- */

bool permit_schedule(const struct session *session, enum access_verb verb, enum access_verb task_verb, struct span name, char text[256])
{
	const struct question q = question_of(session, task_verb);
	struct schedule_info info;
	struct task_head head;
	struct vnet_name room;
	char why[128];
	if (!permit_name(session, verb, name, text))
		return false;
	if (permit_unrestricted(session, task_verb) || !schedules_show(session->shard->state.schedules, vnet_full(session, name, &room), &info) ||
	    task_head_decode(info.head, &head, why) != ERR_OK)
		return true;
	const struct span behind[] = { head.type, head.queue.len ? head.queue : judge_bound(&q, head.type), head.group, head.after_group };
	for (size_t i = 0; i < COUNT_OF(behind); i++)
		if (permit_denied_by_name(session, task_verb, behind[i]))
			return permit_refuse(session, task_verb, "schedule", name, text);
	return true;
}

/* ---- redrives ---- */

bool permit_redrive(const struct session *session, enum access_verb verb, struct span queue, struct span type, char text[256])
{
	const struct question q = question_of(session, verb);
	const struct task_type selected = { .name = type, .resolved = types_resolve(session->shard->state.types, type) };
	if (!permit_name(session, verb, queue, text))
		return false;
	return type.len == 0 || permit_unrestricted(session, verb) || !judge_type_denied(&q, queue, &selected) ||
	       permit_refuse(session, verb, "the redrive of", queue, text);
}

bool permit_sees_redrive(const struct session *session, const struct redrive_info *info)
{
	return info->queue.len > 0 && span_eq(vnet_of(info->queue), span_str(session->vnet)) &&
	       permit_redrive(session, ACCESS_SEE, vnet_short(info->queue), info->type, NULL);
}
