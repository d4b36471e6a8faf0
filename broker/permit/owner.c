/* broker/permit/owner.c: may the owner of an object still do what the object does for it? See owner.h. */
#include "owner.h"

#include "broker/lookup/task_lookup.h"
#include "broker/schedule/redrive.h"
#include "broker/schedule/schedule.h"
#include "broker/tasks/topics.h"
#include "broker/typeindex/type_index.h"

/* An owner in the vnet of its object. `why` is empty until a check fails. */
struct acting {
	struct shard *s;
	struct who who;
	struct span vnet;
	char *why; /* 256 bytes */
};

static struct object_owner owner_named(struct span name, uint64_t created_ms)
{
	struct object_owner owner = { .created_ms = created_ms };
	if (name.len > 0)
		memcpy(owner.name, name.data, MIN_OF(name.len, (size_t)PRINCIPAL_BYTES));
	return owner;
}

struct object_owner owner_of_session(const struct session *session)
{
	struct access_info principal;
	if (session->who.kind != WHO_PRINCIPAL)
		return (struct object_owner){ .created_ms = 0 };
	bool found = access_principal_find(session->shard->state.access, span_str(session->who.name), &principal);
	return owner_named(span_str(session->who.name), found ? principal.created_ms : 0);
}

struct object_owner owner_of_schedule(const struct schedule_info *info)
{
	return owner_named(span_eq(info->principal, span_str("local")) ? span_of(NULL, 0) : info->principal, info->principal_created_ms);
}

bool owner_is_replaced(const struct session *session, const struct object_owner *owner, bool suspended)
{
	const struct object_owner own = owner_of_session(session);
	if (suspended)
		return true;
	return owner->name[0] && strcmp(own.name, owner->name) != 0 && permit_quiet(session, ACCESS_ADMIN, span_str("*"));
}

/* ---- the checks: false with the reason in a->why ---- */

static struct acting acting_of(struct shard *s, const struct object_owner *owner, struct span full_name, char text[256])
{
	struct acting a = { .s = s, .who = { .kind = WHO_PRINCIPAL }, .vnet = vnet_of(full_name), .why = text };
	memcpy(a.who.name, owner->name, PRINCIPAL_BYTES);
	text[0] = '\0';
	return a;
}

static bool is_present(const struct acting *a, const struct object_owner *owner)
{
	const struct access *access = a->s->state.access;
	struct access_info principal;
	if (!access_principal_find(access, span_str(a->who.name), &principal))
		(void)snprintf(a->why, 256, "principal %s was removed", a->who.name);
	else if (owner->created_ms != 0 && owner->created_ms != principal.created_ms)
		(void)snprintf(a->why, 256, "principal %s was removed, and a new principal has its name", a->who.name);
	else if (principal.disabled)
		(void)snprintf(a->why, 256, "principal %s is disabled", a->who.name);
	else if (!access_has_vnet(access, &a->who, a->vnet))
		(void)snprintf(a->why, 256, "principal %s is not a member of namespace %.*s", a->who.name, (int)a->vnet.len, (const char *)a->vnet.data);
	return a->why[0] == '\0';
}

static struct question question_of(const struct acting *a, enum access_verb verb)
{
	return (struct question){ .s = a->s, .who = &a->who, .verb = verb, .vnet = a->vnet, .own = true };
}

/* By the name and the type it is an alias of. Unlike judge_name, this does not depend on bindings: topics remember their verdicts. */
static bool allows(const struct acting *a, enum access_verb verb, struct span name)
{
	struct span type = types_resolve(a->s->state.types, name);
	struct verdict verdict;
	shard_looks(a->s, 1 + access_counts(a->s->state.access).rules / 16);
	access_decide(a->s->state.access, &a->who, verb, name, a->vnet, true, &verdict);
	if (verdict.allowed && !span_eq(type, name))
		access_decide(a->s->state.access, &a->who, verb, type, a->vnet, true, &verdict);
	return verdict.allowed;
}

static bool refuse(const struct acting *a, enum access_verb verb, const char *part, struct span name)
{
	(void)snprintf(a->why, 256, "principal %s may not %s %s%.*s", a->who.name, access_verb_name(verb), part, (int)MIN_OF(name.len, 120u),
		       (const char *)name.data);
	return false;
}

static bool may(const struct acting *a, enum access_verb verb, struct span name)
{
	return allows(a, verb, name) || refuse(a, verb, "", name);
}

/* A rule that denies a part of the pattern counts only if no stronger rule overrides it. */
static bool part_is_denied(const struct acting *a, enum access_verb verb, struct span pattern)
{
	const struct question q = question_of(a, verb);
	struct verdict verdict;
	struct access_info rule;
	struct type_info type;
	if (!judge_within(&q, pattern, &verdict))
		return false;
	for (uint32_t i = 0; i < access_counts(a->s->state.access).rules; i++) {
		access_rule(a->s->state.access, i, &rule);
		if (rule.deny && access_pattern_matches(rule.name, span_str(a->who.name)) && access_pattern_matches(pattern, rule.target) &&
		    !allows(a, verb, rule.target))
			return true;
	}
	for (uint32_t i = 0; i < types_count(a->s->state.types); i++) {
		types_info(a->s->state.types, i, &type);
		for (uint32_t k = 0; k < type.alias_count; k++)
			if (access_pattern_matches(pattern, type.aliases[k]) && !allows(a, verb, type.aliases[k]))
				return true;
	}
	return false;
}

static bool may_on_pattern(const struct acting *a, enum access_verb verb, struct span pattern)
{
	return may(a, verb, pattern) && (!part_is_denied(a, verb, pattern) || refuse(a, verb, "a part of ", pattern));
}

/* ---- bindings and durable subscriptions ---- */

typedef bool name_check(const struct acting *a, enum access_verb verb, struct span name);

/* What setting the topic up needs on its pattern, asked of the pattern or of one type of it. */
static bool may_lead_to_queue(const struct acting *a, const struct topic *x, struct span name, name_check *check)
{
	static const enum access_verb verbs[] = { ACCESS_CONTROL, ACCESS_SERVE, ACCESS_SEE };
	if (x->kind == TOPIC_EVENTS) /* only the broker's own events are in no vnet */
		return check(a, ACCESS_SUBSCRIBE, name) && (x->vnet_size > 0 || may(a, ACCESS_ADMIN, name));
	struct span queue = vnet_short(tasks_queue_name(a->s->tasks, x->queue));
	for (size_t i = 0; i < COUNT_OF(verbs); i++)
		if (allows(a, verbs[i], queue) && !check(a, verbs[i], name))
			return false;
	return true;
}

static enum topic_verdict topic_verdict(struct shard *s, const struct topic *x, char text[256])
{
	struct span queue = tasks_queue_name(s->tasks, x->queue);
	const struct acting a = acting_of(s, x->owner, queue, text);
	if (!is_present(&a, x->owner) || !may(&a, ACCESS_CONTROL, vnet_short(queue)))
		return TOPIC_FOR_NONE;
	return may_lead_to_queue(&a, x, span_of(x->text + x->vnet_size, x->pattern_size), may_on_pattern) ? TOPIC_FOR_ALL : TOPIC_FOR_SOME;
}

static enum topic_verdict judge_topic(void *ctx, const struct topic *x)
{
	char text[256];
	return topic_verdict(ctx, x, text);
}

static bool topic_allows(void *ctx, const struct topic *x, struct span type)
{
	struct shard *s = ctx;
	char text[256];
	const struct acting a = acting_of(s, x->owner, tasks_queue_name(s->tasks, x->queue), text);
	return may_lead_to_queue(&a, x, type, allows);
}

struct span owner_topic_suspended(struct shard *s, const struct topic *x, char text[256])
{
	return x->owner && topic_verdict(s, x, text) != TOPIC_FOR_ALL ? span_str(text) : span_of(NULL, 0);
}

/* ---- schedules ---- */

/* As permit_submit. */
static bool may_submit(const struct acting *a, const struct task_head *head)
{
	const struct question q = question_of(a, ACCESS_SUBMIT);
	struct verdict verdict;
	if (!may(a, ACCESS_SUBMIT, head->type))
		return false;
	if (head->queue.len > 0)
		return may(a, ACCESS_SUBMIT, head->queue);
	struct span bound = judge_bound(&q, head->type);
	return bound.len == 0 || !judge_named(&q, bound, &verdict) || refuse(a, ACCESS_SUBMIT, "to the queue that is bound to ", head->type);
}

struct span owner_schedule_suspended(struct shard *s, const struct schedule_info *info, char text[256])
{
	const struct object_owner owner = owner_of_schedule(info);
	const struct acting a = acting_of(s, &owner, info->name, text);
	struct task_head head;
	char why[128];
	if (!owner.name[0])
		return span_of(NULL, 0);
	enum err e = task_head_decode(info->head, &head, why);
	ENSURE(e == ERR_OK); /* checked when it was added */
	bool acts = is_present(&a, &owner) && may(&a, ACCESS_CONTROL, vnet_short(info->name)) && may_submit(&a, &head);
	return acts ? span_of(NULL, 0) : span_str(text);
}

static bool schedule_may_fire(void *ctx, const struct schedule_info *info)
{
	char text[256];
	return owner_schedule_suspended(ctx, info, text).len == 0;
}

/* ---- redrives and purges ---- */

struct span owner_queue_suspended(struct shard *s, const struct object_owner *owner, struct span queue, char text[256])
{
	const struct acting a = acting_of(s, owner, queue, text);
	const struct question q = question_of(&a, ACCESS_CONTROL);
	struct verdict verdict;
	if (!owner->name[0])
		return span_of(NULL, 0);
	if (!is_present(&a, owner))
		return span_str(text);
	(void)judge_name(&q, vnet_short(queue), &verdict);
	return verdict.allowed || refuse(&a, ACCESS_CONTROL, "", vnet_short(queue)) ? span_of(NULL, 0) : span_str(text);
}

static bool redrive_may_run(void *ctx, const struct object_owner *owner, struct span queue)
{
	char text[256];
	struct shard *s = ctx;
	return !type_index_pending(s->state.type_index) && owner_queue_suspended(s, owner, queue, text).len == 0;
}

static bool redrive_may_take(void *ctx, const struct object_owner *owner, uint64_t task)
{
	struct shard *s = ctx;
	struct task_view view;
	char text[256];
	if (!tasks_show(s->tasks, task, &view))
		return false;
	const struct acting a = acting_of(s, owner, tasks_queue_name(s->tasks, view.queue), text);
	const struct asker asker = { .shard = s, .who = &a.who, .vnet = a.vnet };
	return is_present(&a, owner) && asker_may(&asker, ACCESS_CONTROL, task);
}

enum err owner_guards_begin(struct shard *s, char text[256])
{
	text[0] = '\0';
	topics_set_guard(tasks_topics(s->tasks), &(struct topic_guard){ s, judge_topic, topic_allows });
	schedules_set_guard(s->state.schedules, &(struct schedule_guard){ s, schedule_may_fire });
	redrives_set_guard(s->state.redrives, &(struct redrive_guard){ s, redrive_may_run, redrive_may_take });
	return ERR_OK;
}
