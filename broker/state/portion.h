/* broker/state/portion.h: how much of a limit that all have in common is one tenant's.
 *
 * Nothing is pushed out by what is new, so a tenant that filled a limit would lock all others out. It gets more only while it has less
 * than eight times what is left. Alone it can have eight ninths, and a newcomer finds room. Tenant 0 is nobody in particular: the vnet
 * default of a broker without principals. It can have all. */
#pragma once

#include "wire/base/map64.h"
#include "wire/base/span.h"

enum { PORTION_OF_REST = 8 };

/* How much more a tenant may take that has `mine` of what is used. */
static inline uint64_t portion_room(uint64_t whose, uint64_t mine, uint64_t used, uint64_t max)
{
	uint64_t left = max - MIN_OF(max, used), allowed = PORTION_OF_REST * (left + 1);
	return whose == 0 ? left : MIN_OF(left, (allowed - MIN_OF(allowed, mine)) / (PORTION_OF_REST + 1));
}

/* Who has how much: a map from tenants. `memory` (may be NULL) follows what it allocates. */
uint64_t portion_of(const struct map64 *m, uint64_t whose);
void portion_take(struct map64 *m, uint64_t whose, uint64_t amount, uint64_t *memory);
void portion_give(struct map64 *m, uint64_t whose, uint64_t amount);
bool portion_fits(const struct map64 *m, uint64_t whose, uint64_t more, uint64_t used, uint64_t max);
/* Of a memory of `max` places in which the oldest make room: who has less than half of an equal part is passed over. So are fewer than
 * half of the places. */
static inline bool portion_spared(const struct map64 *m, uint64_t whose, uint64_t max) { return portion_of(m, whose) * m->count < max / 2; }

/* What has no owner in the log, like a queue, counts for its vnet (empty: default). Never 0. */
uint64_t portion_vnet(struct span vnet);

/* ---- how much of each shared limit is used: for stats, /metrics and hillock doctor (broker/capacity/limit_figures.c) ----
 * A setting gets its name here from settings.def, and any other limit needs one in LEADER_LIMITS. Both need a call of limit_note. */

/* begin generated: gauges of settings */
#define NODE_LIMITS(FIRST, NEXT) \
	FIRST(tls_memory) NEXT(conns) NEXT(handshakes) NEXT(address_conns) NEXT(buffers)
#define LEADER_SETTINGS(X) \
	X(sessions) X(watches) X(queues) X(producers) X(keys) X(groups) X(blob_store) X(blob_principal) X(blob_uploads)
/* end generated */

#define LEADER_LIMITS(X) \
	LEADER_SETTINGS(X) X(requirement_sets) X(requirement_bytes) X(group_ranges) X(dependencies) X(waiting_tasks) X(streamed_items) \
	X(topics) X(last_values) X(last_value_bytes) X(schedules) X(schedule_bytes) X(types) X(schema_bytes) X(principals) X(tokens) \
	X(rules) X(identities) X(blocks) X(blobs) X(blob_reads) X(watched_tasks) X(registrations) X(registration_bytes) \
	X(registration_kinds) X(directory_watches) X(reservations) X(calls) X(call_bytes) X(subscriptions) X(publish_bytes) X(purges) \
	X(tree_cancels) X(flow_keys) X(flow_exceptions) X(queue_exceptions) X(queue_prefixes) X(history) X(history_backlog)
#define LIMIT_NAMES(X) NODE_LIMITS(X, X) LEADER_LIMITS(X)

#define LIMIT_ENUM(name) USE_##name,
enum limit_name { LIMIT_NAMES(LIMIT_ENUM) USES };
#undef LIMIT_ENUM

/* `max` is the total use at which the first tenant is refused; 0 = there is no limit. */
struct limit_uses { struct { uint64_t used, max; } of[USES]; };

/* `most`: the use of the largest tenant, where tenants have shares (portion.h); else 0. */
static inline void limit_note(struct limit_uses *out, enum limit_name name, uint64_t used, uint64_t max, uint64_t most)
{
	out->of[name].used = used;
	out->of[name].max = max - MIN_OF(max - (max > 0), most / PORTION_OF_REST);
}

static inline uint64_t portion_most(const struct map64 *portions)
{
	uint64_t most = 0;
	for (uint32_t i = 0; i < portions->cap; i++)
		most = portions->slots[i].key ? MAX_OF(most, portions->slots[i].value) : most;
	return most;
}

struct access; /* Each of these three parts of the state adds the use of its limits to `out`. */
struct blobs;
struct identities;
void access_limit_uses(const struct access *a, struct limit_uses *out);
void blobs_limit_uses(const struct blobs *x, uint64_t store_max, uint64_t principal_max, struct limit_uses *out);
void identities_limit_uses(const struct identities *x, struct limit_uses *out);
