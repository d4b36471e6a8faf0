/* broker/session/tenant.c: see tenant.h. */
#include "session.h"

enum {
	LOOK_NS = 300,                      /* the price of a look, ten times what it takes: searches get a tenth of a loop that others want */
	AHEAD_NS = LOOKS_AT_ONCE * LOOK_NS, /* so much may be owed */
	OTHERS_NS = 20 * 1000 * 1000,       /* who was heard so recently is at work */
	STEP_LOOKS = 4,
	TURN_LOOKS = 16 * LOOKS_AT_ONCE,
};

static uint64_t slot_of(uint64_t key)
{
	return key ? key : 2; /* the others are odd */
}

static void list(struct tenant *t)
{
	if (!t->due.in)
		chain_append(&t->all->due, &t->due);
}

struct tenant *tenant_get(struct shard *s, uint64_t key)
{
	struct tenant *t = ids_get(&s->tenants.by_key, slot_of(key));
	if (t)
		return t;
	t = zalloc(sizeof *t);
	t->all = &s->tenants;
	t->key = key;
	ids_put(&s->tenants.by_key, slot_of(key), t);
	list(t);
	return t;
}

void tenant_give(struct tenant *t, enum stock stock, uint64_t amount)
{
	ENSURE(t->held[stock] >= amount);
	t->held[stock] -= amount;
	t->all->used[stock] -= amount;
	if (t->held[STOCK_SESSIONS] == 0)
		list(t);
}

/* ---- time ---- */

static void charge(const struct shard *s, struct tenant *t, uint64_t looks)
{
	t->paid_ns = MAX_OF(t->paid_ns, s->clock.now_ns) + looks * LOOK_NS;
	t->turn_looks = looks + (t->turn == s->counters.turns_total ? t->turn_looks : 0);
	t->turn = s->counters.turns_total;
}

void tenant_heard(struct shard *s, struct tenant *t, uint64_t looks)
{
	struct tenants *all = t->all;
	if (all->heard[0].key != t->key)
		all->heard[1] = all->heard[0];
	all->heard[0].key = t->key;
	all->heard[0].ns = s->clock.now_ns;
	charge(s, t, looks);
}

/* When it may go on: it has paid, or is alone. */
static uint64_t free_ns(const struct tenant *t)
{
	uint64_t other_ns = t->all->heard[t->all->heard[0].key == t->key].ns;
	return MIN_OF(t->paid_ns - MIN_OF(t->paid_ns, (uint64_t)AHEAD_NS), other_ns ? other_ns + OTHERS_NS : 0);
}

bool tenant_waits(struct shard *s, struct tenant *t)
{
	if (t->turn_looks > TURN_LOOKS && t->turn == s->counters.turns_total)
		return true;
	if (t->paid_ns <= s->clock.now_ns + AHEAD_NS)
		return false;
	if (free_ns(t) > s->clock.now_ns)
		return true;
	t->paid_ns = 0; /* what nobody else wanted is not owed */
	return false;
}

/* ---- chores ---- */

void chore_begin(struct chore *chore, struct tenant *t, void (*step)(struct shard *s, struct chore *chore))
{
	*chore = (struct chore){ .tenant = t, .step = step };
	tenant_take(t, STOCK_CHORES, 1);
}

void chore_end(struct chore *chore)
{
	chain_leave(&chore->node);
	tenant_give(chore->tenant, STOCK_CHORES, 1);
}

void chore_wake(struct chore *chore)
{
	if (chore_awake(chore))
		return;
	chain_append(&chore->tenant->chores, &chore->node);
	list(chore->tenant);
}

void chores_wake(struct chain *sleepers)
{
	while (sleepers->first)
		chore_wake(CONTAINER_OF(sleepers->first, struct chore, node));
}

static bool holds_nothing(const struct tenant *t)
{
	for (uint32_t i = 0; i < STOCKS; i++)
		if (t->held[i] > 0)
			return false;
	return true;
}

static void run(struct shard *s, struct tenant *t)
{
	uint64_t *looks = &s->counters.looks_total, end = *looks + LOOKS_AT_ONCE;
	while (t->chores.first && *looks < end && !tenant_waits(s, t)) {
		struct chore *chore = CONTAINER_OF(t->chores.first, struct chore, node);
		uint64_t before = *looks, paid_ns = t->paid_ns;
		chain_leave(&chore->node);
		*looks += STEP_LOOKS;
		chore->step(s, chore);
		t->paid_ns = paid_ns; /* a step that reads frames has charged a part of it */
		charge(s, t, *looks - before);
	}
}

void tenants_run(struct shard *s)
{
	for (struct chain_node *n = s->tenants.due.first, *last = s->tenants.due.last, *next; n; n = next) {
		struct tenant *t = CONTAINER_OF(n, struct tenant, due);
		run(s, t);
		next = n == last ? NULL : n->next;
		if (t->chores.first || (t->held[STOCK_SESSIONS] == 0 && tenant_waits(s, t))) /* a new login is no way out of a debt */
			continue;
		chain_leave(n);
		if (!holds_nothing(t))
			continue;
		map64_remove(&s->tenants.by_key, map64_find(&s->tenants.by_key, slot_of(t->key)));
		free(t);
	}
}

uint64_t tenants_next_ns(const struct shard *s)
{
	uint64_t next = UINT64_MAX;
	for (struct chain_node *n = s->tenants.due.first; n; n = n->next) {
		uint64_t ns = free_ns(CONTAINER_OF(n, struct tenant, due));
		next = MIN_OF(next, ns > s->clock.now_ns ? ns + AHEAD_NS / 2 : 0); /* later, so that there is more to do than one frame */
	}
	return next;
}

void tenants_free(struct shard *s)
{
	struct map64 *m = &s->tenants.by_key;
	for (uint32_t i = 0; i < m->cap; i++)
		if (m->slots[i].key)
			free((void *)(uintptr_t)m->slots[i].value);
	map64_free(m, NULL);
}
