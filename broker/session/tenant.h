/* broker/session/tenant.h: what one tenant takes of what all have in common: room, and the time of the loop.
 *
 * A tenant is a principal; where nobody authenticates, a vnet. Room is counted in stocks, of which each tenant has its portion
 * (broker/state/portion.h). Time is counted in looks: one thing looked at in a search, about 30 ns. Whatever can take long counts them.
 *
 *   frame -> handler -> charged;   something changed -> chores wake -> each tenant's, in turns -> charged
 *
 * 1. What waits costs nothing: it is a chore that sleeps in the list of what it waits for.
 * 2. While others are at work, a tenant that is over its rate of looks waits: its frames and its chores. Alone it waits only for the next
 *    turn, in which a newcomer is heard.
 * 3. A tenant is freed when it holds nothing of any stock. */
#pragma once

#include "broker/state/portion.h"
#include "wire/base/chain.h"

struct shard;

enum stock {
	STOCK_SESSIONS, STOCK_CONNS, STOCK_BUFFER_BYTES, STOCK_CHORES, STOCK_ENTRIES, STOCK_ENTRY_BYTES, STOCK_ENTRY_KINDS, STOCK_WATCHES,
	STOCK_BINDINGS, STOCK_CALLS, STOCK_CALL_BYTES, STOCK_RESULTS, STOCK_STREAMS, STOCK_UPDATE_BYTES, STOCK_SUBSCRIPTIONS, STOCK_EVENT_BYTES,
	STOCK_PUBLISH_BYTES, STOCK_UPLOADS, STOCK_READS, STOCK_PURGES, STOCK_TREES, STOCK_HTTP_LEASES, STOCK_POLLER_BYTES, STOCKS
};
enum spare_kind { SPARE_POLLS, SPARE_LEASES, SPARE_KINDS }; /* door/spare.h */
enum { LOOKS_AT_ONCE = 4096 }; /* what can be done in pieces stops after so many */

struct tenant {
	struct tenants *all;
	uint64_t key; /* as in portion.h */
	uint64_t held[STOCKS];
	uint64_t paid_ns; /* when what it has taken of the loop is paid for */
	uint64_t turn, turn_looks;
	struct chain chores;
	struct chain spares[SPARE_KINDS];
	struct chain_node due;
};

struct tenants {
	struct map64 by_key;
	uint64_t used[STOCKS];
	uint64_t max[STOCKS]; /* as last given to tenant_room, for reports; 0 = nothing has asked for that stock yet */
	struct chain due; /* those with chores, and those that may be over */
	struct { uint64_t key, ns; } heard[2]; /* the last two whose frames came */
};

struct tenant *tenant_get(struct shard *s, uint64_t key); /* good for this turn, and while it holds something */
void tenant_give(struct tenant *t, enum stock stock, uint64_t amount);

static inline void tenant_take(struct tenant *t, enum stock stock, uint64_t amount)
{
	t->held[stock] += amount;
	t->all->used[stock] += amount;
}

static inline uint64_t tenant_room(const struct tenant *t, enum stock stock, uint64_t max)
{
	t->all->max[stock] = max;
	return portion_room(t->key, t->held[stock], t->all->used[stock], max);
}

void tenant_heard(struct shard *s, struct tenant *t, uint64_t looks); /* a frame of it has cost so many */
bool tenant_waits(struct shard *s, struct tenant *t);

/* Work that is done for a tenant at the end of a turn. When `step` is called it is in no list; it may wake itself, sleep or end. */
struct chore {
	struct chain_node node;
	struct tenant *tenant;
	void (*step)(struct shard *s, struct chore *chore);
};
void chore_begin(struct chore *chore, struct tenant *t, void (*step)(struct shard *s, struct chore *chore));
void chore_end(struct chore *chore);
void chore_wake(struct chore *chore);
void chores_wake(struct chain *sleepers);
static inline void chore_sleep(struct chore *chore, struct chain *sleepers) { chain_append(sleepers, &chore->node); }
static inline bool chore_awake(const struct chore *chore) { return chore->node.in == &chore->tenant->chores; }

void tenants_run(struct shard *s);
uint64_t tenants_next_ns(const struct shard *s); /* when that has something to do; UINT64_MAX = never */
void tenants_free(struct shard *s);
