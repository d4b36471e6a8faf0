/* broker/tasks/limits/limits.h: how much of the task machine's limits is used. */
#pragma once

#include "broker/state/portion.h"
#include "broker/tasks/tasks.h"

/* Adds the use of each of these limits to `out`. */
void tasks_limit_uses(const struct tasks *t, uint64_t now_ms, struct limit_uses *out);

/* A limit whose entries stay for a time. Its capacity, divided by that time, is the rate that it can sustain. */
enum rate_name { RATE_keys, RATE_groups, RATE_results, RATE_producers, RATE_history, RATES };
struct rate_source {
	uint64_t used, capacity;  /* entries; the capacity is that of one tenant */
	uint64_t usual_ms;        /* how long an entry stays, unless added_ms tells */
	uint64_t least_ms;        /* no entry stays for less */
	uint64_t added;           /* grows with each entry that is left to expire */
	uint64_t added_ms;        /* grows by the time that each of those will stay; or is always 0 */
};
/* Fills in all but RATE_history. */
void tasks_rate_sources(const struct tasks *t, uint64_t now_ms, struct rate_source out[RATES]);

/* rules.c. Proposes the rules again if the use of a limit, or an upgrade of the cluster, has changed them. True: it has proposed them. */
bool tasks_tend_rules(struct tasks *t, struct log *log);
/* Describes what size = auto does to this store's rules. Call it before the proposed rules are applied. */
void tasks_explain_rules(const struct tasks *t, void (*line)(void *ctx, bool warning, const char *text), void *ctx);

/* The use of the largest vnet that is held to a share. */
uint64_t tenants_most(const struct tasks *t, const struct map64 *portions);
/* The parts of it that are private to one file. */
void lane_classes_limit_uses(const struct tasks *t, struct limit_uses *out);
void flow_limit_uses(const struct tasks *t, struct limit_uses *out);
void topics_limit_uses(const struct tasks *t, struct limit_uses *out);
