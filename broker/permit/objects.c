/* broker/permit/objects.c: see objects.h. Groups are in group.c. */
#include "objects.h"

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

bool permit_anything(const struct session *session, enum access_verb verb, char text[256])
{
	const struct question q = question_of(session, verb);
	if (permit_unrestricted(session, verb) || judge_allows_some(&q, span_str("*")))
		return true;
	return text && permit(session, verb, span_str("*"), text); /* for the reason and the audit log */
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
