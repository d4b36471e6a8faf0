/* broker/permit/group.c: authorization of groups. See permit_group in objects.h.
 *
 * Tasks that the broker has forgotten do not count. A group with no known task is judged by its name alone. */
#include "cache.h"
#include "objects.h"

#include "broker/lookup/task_lookup.h"
#include "broker/state/hash.h"
#include "broker/tasks/topics.h"

enum { MEMBERS_AT_ONCE = 64 };

/* `see` searches for a task that is allowed, and the other verbs for one that is denied. */
static bool ends_search(const struct session *session, enum access_verb verb, uint64_t task, bool *passed_any)
{
	struct found_task found;
	const bool is_allowed = task_lookup(session, NULL, task, verb, &found, NULL) == ERR_OK;
	if (!found.in_memory)
		return false;

	shard_looks(session->shard, 4);
	if (is_allowed == (verb == ACCESS_SEE))
		return true;
	*passed_any = true;
	return false;
}

/* Where the last search with the same question stopped. A change of rules, aliases or bindings starts it again. */
static struct group_check *earlier_check(const struct session *session, enum access_verb verb, uint64_t first_member)
{
	struct shard *s = session->shard;
	const uint64_t question[] = { session->scope, verb, first_member, access_counts(s->state.access).revision,
				      types_generation(s->state.types), topics_generation(tasks_topics(s->tasks)) };
	uint64_t key = bytes_hash(span_of(question, sizeof question), s->sessions.hash_seed);
	struct group_check *check = &permit_cache(s)->groups[key % GROUP_CHECKS];
	if (check->key != key)
		*check = (struct group_check){ .key = key };
	return check;
}

static bool tasks_allow(const struct session *session, enum access_verb verb, const struct group_info *group)
{
	const struct tasks *tasks = session->shard->tasks;
	struct group_check fresh = { 0 }, *check = &fresh;
	uint64_t members[MEMBERS_AT_ONCE], next;
	bool callback_passed = false;
	if (ends_search(session, verb, group->callback, &callback_passed))
		return verb == ACCESS_SEE;
	(void)tasks_group_members(tasks, group->name, 0, 0, members, &next); /* `next` is the first member */
	if (next != 0 && (verb != ACCESS_SEE || group->members > MEMBERS_AT_ONCE))
		check = earlier_check(session, verb, next);
	next = check->next;
	uint32_t limit = 1; /* the first member usually decides `see` */
	do {
		uint32_t count = tasks_group_members(tasks, group->name, next, limit, members, &next);
		limit = MEMBERS_AT_ONCE;
		for (uint32_t i = 0; i < count; i++) {
			if (ends_search(session, verb, members[i], &check->passed_any))
				return verb == ACCESS_SEE;
			check->next = members[i] + 1;
		}
	} while (next != 0);
	return verb != ACCESS_SEE || !(check->passed_any || callback_passed);
}

bool permit_group(const struct session *session, enum access_verb verb, struct span name, char text[256])
{
	struct group_info group;
	struct vnet_name room;
	if (permit_unrestricted(session, verb))
		return true;
	if (verb == ACCESS_SUBMIT ? permit_denied_by_name(session, verb, name) : !permit_quiet(session, verb, name))
		return text && permit(session, verb, name, text); /* refuses, and says why */
	return !tasks_group(session->shard->tasks, vnet_full(session, name, &room), &group) || tasks_allow(session, verb, &group) ||
	       permit_refuse(session, verb, "group", name, text);
}
