/* broker/session/judge.c: the verdict of the rules on a name and on a task; see permit.h. In the flow: permit -> JUDGE -> rules. */
#include "permit.h"

#include "broker/state/vnet.h"
#include "broker/tasks/topics.h"
#include "broker/typeindex/type_index.h"

static bool names(const struct verdict *v)
{
	return v->why == VERDICT_RULE && !span_eq(v->rule.target, span_str("*"));
}

static void decide(const struct question *q, struct span name, struct verdict *out)
{
	access_decide(q->s->state.access, q->who, q->verb, name, q->vnet, q->own, out);
}

bool judge_named(const struct question *q, struct span name, struct verdict *out)
{
	struct span type = types_resolve(q->s->state.types, name);
	decide(q, name, out);
	if ((out->allowed || !names(out)) && !span_eq(type, name))
		decide(q, type, out);
	return !out->allowed && names(out);
}

bool judge_within(const struct question *q, struct span pattern, struct verdict *out)
{
	const struct types *types = q->s->state.types;
	struct type_info type;
	if (pattern.len == 0 || pattern.data[pattern.len - 1] != '*')
		return false;
	if (access_denied_within(q->s->state.access, q->who, q->verb, pattern, q->vnet, out))
		return true;
	shard_looks(q->s, types_count(types));
	for (uint32_t i = 0; i < types_count(types); i++) {
		types_info(types, i, &type);
		for (uint32_t k = 0; k < type.alias_count; k++)
			if (access_pattern_matches(pattern, type.aliases[k]) && judge_named(q, type.name, out))
				return true;
	}
	return false;
}

static struct span vnet_said(const struct question *q)
{
	return span_eq(q->vnet, span_str("default")) ? span_of(NULL, 0) : q->vnet;
}

struct span judge_bound(const struct question *q, struct span type)
{
	uint32_t queue = types_find(q->s->state.types, type) ? 0 : topics_queue(tasks_topics(q->s->tasks), vnet_said(q), type);
	return vnet_short(tasks_queue_name(q->s->tasks, queue));
}

static const struct topic *topics_behind(const struct question *q, struct span name)
{
	const struct topics *topics = tasks_topics(q->s->tasks);
	const struct task_head head = { .queue = name, .vnet = vnet_said(q) };
	char room[LIMIT_NAME_BYTES + 2];
	if (name.len == 0 || !topics_first(topics) || (ACCESS_TASK_VERBS >> q->verb & 1) == 0)
		return NULL;
	return topics_of_queue(topics, tasks_submit_queue(q->s->tasks, &head, &name, room));
}

struct span judge_name(const struct question *q, struct span name, struct verdict *out)
{
	struct span type = types_resolve(q->s->state.types, name);
	struct verdict behind;
	decide(q, name, out);
	if (!out->allowed)
		return name;
	if (!span_eq(type, name))
		decide(q, type, out);
	for (const struct topic *x = out->allowed && !names(out) ? topics_behind(q, type) : NULL; x; x = x->queue_next) {
		struct span pattern = span_of(x->text + x->vnet_size, x->pattern_size);
		shard_looks(q->s, 4);
		if (judge_named(q, pattern, &behind) || judge_within(q, pattern, &behind)) {
			*out = behind;
			return behind.rule.target;
		}
	}
	return type;
}

bool judge_allows(const struct question *q, struct span name)
{
	struct verdict verdict;
	(void)judge_name(q, name, &verdict);
	return verdict.allowed;
}

bool judge_allows_some(const struct question *q, struct span pattern)
{
	const struct access *access = q->s->state.access;
	const uint32_t rules = access_counts(access).rules;
	if (judge_allows(q, pattern))
		return true;

	/* Any other name that is allowed is the target of a rule. */
	shard_looks(q->s, rules);
	for (uint32_t i = 0; i < rules; i++) {
		struct access_info rule;
		access_rule(access, i, &rule);

		const bool is_for_asker = !rule.deny && access_pattern_matches(rule.name, span_str(q->who->name));
		if (is_for_asker && access_pattern_matches(pattern, rule.target) && judge_allows(q, rule.target))
			return true;
	}
	return false;
}

bool judge_denies_name(const struct question *q, struct span name)
{
	struct verdict verdict;
	if (judge_named(q, name, &verdict))
		return true;

	(void)judge_name(q, name, &verdict);
	return !verdict.allowed && names(&verdict);
}

/* `allow` is the target of the rule that names the queue and allows it, or empty. A pattern that covers the type too does not override the
 * denial, because that is an exception to this very pattern. */
static bool name_denied(const struct question *q, struct span name, struct span allow)
{
	struct verdict verdict;
	return (allow.len == 0 || access_pattern_matches(allow, name)) && judge_named(q, name, &verdict);
}

bool judge_type_denied(const struct question *q, struct span queue, const struct task_type *type)
{
	struct verdict verdict;
	shard_looks(q->s, 4);
	decide(q, queue, &verdict);
	struct span allow = verdict.allowed && names(&verdict) ? verdict.rule.target : span_of(NULL, 0);
	if (allow.len > 0 && allow.data[allow.len - 1] != '*')
		return false;
	if (!type) /* it could be any */
		return access_denied_within(q->s->state.access, q->who, q->verb, allow.len ? allow : span_str("*"), q->vnet, &verdict);
	return name_denied(q, type->name, allow) || (!span_eq(type->name, type->resolved) && name_denied(q, type->resolved, allow));
}
