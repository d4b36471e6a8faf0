/* broker/tasks/limits/limits.c: see limits.h. */
#include "limits.h"

#include "broker/tasks/dedup/keys.h"
#include "broker/tasks/life.h"
#include "rules.h"

static void note_by_vnet(const struct tasks *t, struct limit_uses *out, enum limit_name name, uint64_t used, uint64_t max,
			 const struct map64 *portions)
{
	limit_note(out, name, used, max, tenants_most(t, portions));
}

uint64_t tenants_most(const struct tasks *t, const struct map64 *portions)
{
	const uint64_t exempt = tasks_tenant(t, span_of(NULL, 0)) ? 0 : portion_vnet(span_of(NULL, 0));
	uint64_t most = 0;
	for (uint32_t i = 0; i < portions->cap; i++)
		if (portions->slots[i].key != 0 && portions->slots[i].key != exempt)
			most = MAX_OF(most, portions->slots[i].value);
	return most;
}

void tasks_limit_uses(const struct tasks *t, uint64_t now_ms, struct limit_uses *out)
{
	const uint64_t keys = keys_unexpired(t, now_ms);
	limit_note(out, USE_keys, keys, t->rules.keys_max, MIN_OF(keys, key_table_most_owned(t->keys->table)));
	limit_note(out, USE_producers, t->producers.count, t->rules.producers_max, portion_most(&t->producer_portions));
	limit_note(out, USE_waiting_tasks, t->waits.count, WAITS_MAX, 0);
	note_by_vnet(t, out, USE_queues, t->queue_names.count, t->config.queues_max, &t->queue_portions);
	note_by_vnet(t, out, USE_groups, t->groups.count, groups_limit(t), &t->group_portions);
	note_by_vnet(t, out, USE_group_ranges, t->range_count - t->range_gone, within_budget(t, MEMBER_RANGES_MAX, 512), &t->range_portions);
	note_by_vnet(t, out, USE_dependencies, t->edge_count, EDGES_MAX, &t->edge_portions);
	note_by_vnet(t, out, USE_streamed_items, t->yields_kept, within_budget(t, YIELDS_KEPT_MAX, 256), &t->yield_portions);
	lane_classes_limit_uses(t, out);
	topics_limit_uses(t, out);
	flow_limit_uses(t, out);
}

static uint64_t one_share(uint64_t limit)
{
	return limit - limit / (PORTION_OF_REST + 1);
}

void tasks_rate_sources(const struct tasks *t, uint64_t now_ms, struct rate_source out[RATES])
{
	const struct rules rules = rules_wanted(t);
	out[RATE_keys] = (struct rate_source){ .used = keys_unexpired(t, now_ms), .capacity = one_share(rules.keys_max),
					       .usual_ms = rules.key_window_ms, .added = t->totals.keys, .added_ms = t->totals.key_ms };
	const uint64_t idle_ms = (t->group_numbers - t->totals.callbacks) * group_idle_ms(&rules); /* of groups without a callback */
	out[RATE_groups] = (struct rate_source){ .used = t->groups.count, .capacity = one_share(groups_limit(t)),
						 .usual_ms = RETENTION_DEFAULT_MS, .least_ms = RETENTION_DEFAULT_MS, .added = t->group_numbers,
						 .added_ms = t->totals.callback_ms + idle_ms };
	out[RATE_results] = (struct rate_source){ .used = t->retained.count, .capacity = rules.retained_max, .usual_ms = RETENTION_DEFAULT_MS,
						  .added = t->totals.results, .added_ms = t->totals.result_ms };
	/* A producer that closes cleanly takes back its addition. */
	out[RATE_producers] = (struct rate_source){ .used = t->producers.count, .capacity = one_share(rules.producers_max),
						    .usual_ms = rules.producer_idle_ms, .added = t->producers.count + t->totals.expired_producers };
}
