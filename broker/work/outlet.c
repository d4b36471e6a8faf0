/* broker/work/outlet.c: entries of a queue in groups, which group fits which lane, and the choice among those that fit.
 *
 * In the flow: commit -> apply -> lanes -> OUTLET -> deliver.
 *
 * 1. A group is in a bucket's row of `levels` exactly while it has an entry with so much credit.
 * 2. fits[slot][group] == groups[group].slots[slot]: asked when the slot or the group came to be, or clear until it is. Slot 0 fits all.
 * 3. A group with credit that is not hungry fits no lane with tasks, except fresh ones.
 * 4. The first of a bucket is next: it has waited longest there, unless it was linked as `first`. It is found without looking at others. */
#include "outlet.h"

#include "broker/permit/task_sieve.h"
#include "broker/state/sort.h"
#include "wire/msg/later.h"
#include "broker/tasks/flow/flow.h"
#include "broker/tasks/steps/steps.h"
#include "broker/typeindex/type_index.h"
#include "wire/base/predicate.h"

static bool bit_get(const uint64_t *bits, uint32_t i) { return bits[i / 64] >> (i % 64) & 1; }
static void bit_set(uint64_t *bits, uint32_t i) { bits[i / 64] |= 1ull << (i % 64); }
static void bit_clear(uint64_t *bits, uint32_t i) { bits[i / 64] &= ~(1ull << (i % 64)); }

static uint64_t *row(uint64_t *bits, uint32_t words, uint32_t i) { return bits + (size_t)i * words; }

/* `rows` rows of bits get longer; the old rows keep what they have. */
static uint64_t *rows_grow(uint64_t *bits, uint32_t rows, uint32_t words, uint32_t new_words)
{
	uint64_t *out = zalloc(size_mul(size_mul(rows, new_words), sizeof *out));
	for (uint32_t i = 0; i < rows && bits; i++)
		memcpy(row(out, new_words, i), row(bits, words, i), words * sizeof *out);
	free(bits);
	return out;
}

static bool row_any(const uint64_t *bits, uint32_t words)
{
	for (uint32_t i = 0; i < words; i++)
		if (bits[i])
			return true;
	return false;
}

/* ---- groups ---- */

static void fit(struct shard *s, struct outlet *o, struct entry_kind *g, uint32_t slot)
{
	if (predicate_holds(tasks_slot_requires(s->tasks, o->queue, slot), g->params)) {
		bit_set(g->slots, slot);
		bit_set(row(o->fits, o->group_words, slot), g->index);
	} else {
		bit_clear(g->slots, slot);
		bit_clear(row(o->fits, o->group_words, slot), g->index);
	}
}

/* Where marks say no, the bits are clear already. */
static void ask(struct shard *s, struct outlet *o, uint32_t group, uint32_t slot)
{
	bool may_fit = (o->slot_marks[slot] & ~o->group_marks[group]) == 0 && o->groups[group];
	if (may_fit)
		fit(s, o, o->groups[group], slot);
	s->work->asks_left -= may_fit || (group + slot) % MARKS_PER_ASK == 0;
}

static void asks_list(struct shard *s, struct outlet *o)
{
	if (o->asks)
		return;
	o->asks = true;
	o->asking_next = s->work->asking;
	s->work->asking = o;
}

static void asking_remove(struct outlet *o, struct entry_kind *g)
{
	struct entry_kind **at = &o->asking;
	if (!g->asking)
		return;
	while (*at != g)
		at = &(*at)->asking_next;
	*at = g->asking_next;
	if (o->asking_tail == &g->asking_next)
		o->asking_tail = at;
	g->asking = false;
}

/* True: the group has been asked for every slot. */
static bool ask_for_slots(struct shard *s, struct outlet *o, struct entry_kind *g)
{
	for (; g->asked < o->slot_count && s->work->asks_left > 0; g->asked++)
		ask(s, o, g->index, g->asked);
	return g->asked >= o->slot_count;
}

/* True: every group from *from on has been asked for the slot. */
static bool ask_groups(struct shard *s, struct outlet *o, uint32_t slot, uint32_t *from)
{
	for (; *from < o->group_count && s->work->asks_left > 0; ++*from)
		ask(s, o, *from, slot);
	return *from >= o->group_count;
}

static void slot_asked(struct outlet *o, uint32_t slot)
{
	o->unasked_count -= bit_get(o->unasked, slot);
	bit_clear(o->unasked, slot);
}

static void hungry_push(struct outlet *o, struct entry_kind *g)
{
	if (!g->hungry.in)
		chain_append(&o->hungry, &g->hungry);
}

static void slots_ensure(struct outlet *o, uint32_t count)
{
	uint32_t words = (count + 63) / 64;
	if (words > o->slot_words) {
		words = MAX_OF(words, o->slot_words * 2);
		o->fresh = rows_grow(o->fresh, 1, o->slot_words, words);
		o->unasked = rows_grow(o->unasked, 1, o->slot_words, words);
		o->slot_marks = rows_grow(o->slot_marks, 1, o->slot_words * 64, words * 64);
		for (uint32_t i = 0; i < o->group_count; i++)
			if (o->groups[i])
				o->groups[i]->slots = rows_grow(o->groups[i]->slots, 1, o->slot_words, words);
		uint64_t *fits = zalloc(size_mul(size_mul(words, 64 * sizeof *fits), o->group_words));
		if (o->fits)
			memcpy(fits, o->fits, (size_t)o->slot_words * 64 * o->group_words * sizeof *fits);
		free(o->fits);
		o->fits = fits;
		o->slot_words = words;
	}
	o->slot_count = MAX_OF(o->slot_count, count);
}

static uint32_t group_index(struct outlet *o)
{
	for (; o->group_hole < o->group_count; o->group_hole++)
		if (!o->groups[o->group_hole])
			return o->group_hole;
	if (o->group_count == o->group_cap) {
		uint32_t cap = o->group_cap ? o->group_cap * 2 : 1, words = (cap + 63) / 64;
		o->groups = realloc(o->groups, size_mul(cap, sizeof(struct entry_kind *)));
		ENSURE(o->groups != NULL);
		o->group_marks = rows_grow(o->group_marks, 1, o->group_cap, cap);
		o->group_cap = cap;
		if (words != o->group_words) {
			o->levels = rows_grow(o->levels, CREDIT_BUCKETS, o->group_words, words);
			o->fits = rows_grow(o->fits, o->slot_words * 64, o->group_words, words);
			o->group_words = words;
		}
	}
	o->groups[o->group_count] = NULL;
	return o->group_count++;
}

/* What makes entries alike. */
struct likeness {
	const struct dir_line *line;
	const struct session *session;
	uint32_t code_version;
	uint64_t hash;               /* under which its group is, or would be */
	uint64_t hot[LIMIT_ENTRY_TEXTS]; /* hashes of names, sorted */
};

static bool same_kind(const struct entry_kind *g, const struct likeness *k)
{
	return g->cost == k->line->cost && g->hot_count == k->line->hot_count && span_eq(g->params, k->line->params) &&
	       span_eq(g->types.text, k->line->types) && g->steps == steps_offered(k->session->features) && g->code_version == k->code_version &&
	       memcmp(g->hot, k->hot, g->hot_count * sizeof *g->hot) == 0 && task_sieve_is_for(g->sieve, k->session, ACCESS_SERVE);
}

/* NULL: it has none yet. */
static struct entry_kind *group_find(const struct outlet *o, const struct consumer *x, struct likeness *k)
{
	const struct dir_line *line = k->line = x->line;
	const struct map64_slot *slot;
	ENSURE(line->hot_count <= COUNT_OF(k->hot));
	for (uint32_t i = 0; i < line->hot_count; i++)
		k->hot[i] = bytes_hash(line_hot(line)[i], x->session->shard->sessions.hash_seed) | 1;
	qsort(k->hot, line->hot_count, sizeof *k->hot, by_u64);
	k->hash = bytes_hash(span_of(k->hot, line->hot_count * sizeof *k->hot), bytes_hash(line->params, line->cost)) | 1;
	k->session = x->session;
	k->code_version = x->code_version;
	if (x->code_version > 0)
		k->hash = bytes_hash(span_of(&x->code_version, sizeof x->code_version), k->hash) | 1;
	if (line->types.len > 0)
		k->hash = bytes_hash(line->types, k->hash) | 1;
	if (!task_sieve_is_for(NULL, x->session, ACCESS_SERVE))
		k->hash = bytes_hash(span_str(x->session->who.name), k->hash) | 1;
	while ((slot = map64_find(&o->group_names, k->hash)) && !same_kind(o->groups[slot->value], k))
		k->hash += 2; /* odd stays odd: never 0 */
	return slot ? o->groups[slot->value] : NULL;
}

/* Tasks that were passed over are sorted by the named types, so a new name sorts them again. Names stay when their group goes, because
 * a worker that repeats its registration makes a new group each time. */
static void name_types(struct shard *s, struct outlet *o, const struct entry_kind *g)
{
	bool changed = o->named.hashes.count > o->named_max;
	if (changed) {
		type_set_free(&o->named);
		for (uint32_t i = 0; i < o->group_count; i++)
			if (o->groups[i])
				(void)type_set_merge(&o->named, &o->groups[i]->types);
		o->named_max = 2 * o->named.hashes.count + NAMED_SPARE;
	}
	if (type_set_merge(&o->named, &g->types) || changed)
		o->classes_version = 0;
	type_index_want(s->state.type_index);
	shard_looks(s, g->types.hashes.count);
	o->typed++;
}

static struct entry_kind *group_new(struct shard *s, struct outlet *o, const struct consumer *x, const struct likeness *k)
{
	struct entry_kind *g = zalloc(sizeof *g);
	uint8_t *params = zalloc(x->line->params.len + 1);
	if (x->line->params.len > 0)
		memcpy(params, x->line->params.data, x->line->params.len);
	g->hash = k->hash;
	g->params = span_of(params, x->line->params.len);
	g->cost = x->line->cost;
	g->sieve = task_sieve_new(x->session, ACCESS_SERVE, o->queue);
	o->sieves += g->sieve != NULL;
	g->steps = (uint8_t)steps_offered(x->session->features);
	g->code_version = x->code_version;
	o->lacking_steps += g->steps < STEPS_1;
	o->lacking_steps_2 += g->steps < STEPS_2;
	g->hot_count = x->line->hot_count;
	g->hot = zalloc(x->line->hot_count * sizeof *g->hot + 1);
	memcpy(g->hot, k->hot, x->line->hot_count * sizeof *g->hot);
	for (int i = 0; i < CREDIT_BUCKETS; i++)
		g->tails[i] = &g->buckets[i];
	uint32_t hole = o->group_hole;
	g->index = group_index(o);
	g->slots = zalloc(o->slot_words * sizeof *g->slots);
	o->groups[g->index] = g;
	o->group_marks[g->index] = params_marks(g->params);
	type_set_init(&g->types, s, x->line->types);
	if (g->types.text.len > 0)
		name_types(s, o, g);
	g->tenant = x->session->tenant;
	tenant_take(g->tenant, STOCK_ENTRY_KINDS, 1);
	shard_looks(s, (g->index - hole) / 16 + o->slot_count);
	fit(s, o, g, 0); /* holds for everybody, and is what the plain path goes by */
	g->asked = 1;
	if (!ask_for_slots(s, o, g)) {
		g->asking = true;
		*o->asking_tail = g;
		o->asking_tail = &g->asking_next;
		asks_list(s, o);
	}
	return g;
}

static void group_free(struct shard *s, struct outlet *o, struct entry_kind *g)
{
	ENSURE(g->filled == 0);
	tenant_give(g->tenant, STOCK_ENTRY_KINDS, 1);
	chain_leave(&g->hungry);
	asking_remove(o, g);
	uint32_t steps = o->slot_words;
	for (uint32_t w = 0; w < o->slot_words; w++)
		for (uint64_t bits = g->slots[w]; bits; bits &= bits - 1, steps++)
			bit_clear(row(o->fits, o->group_words, w * 64 + (uint32_t)__builtin_ctzll(bits)), g->index);
	shard_looks(s, steps / 4);
	o->groups[g->index] = NULL;
	o->group_hole = MIN_OF(o->group_hole, g->index);
	free((void *)(uintptr_t)g->params.data);
	o->sieves -= g->sieve != NULL;
	o->lacking_steps -= g->steps < STEPS_1;
	o->lacking_steps_2 -= g->steps < STEPS_2;
	task_sieve_free(g->sieve);
	o->typed -= g->types.text.len > 0;
	type_set_free(&g->types);
	free(g->hot);
	free(g->slots);
	free(g);
}

bool outlet_takes(const struct outlet *o, const struct consumer *x)
{
	struct likeness k;
	return group_find(o, x, &k) || tenant_room(x->session->tenant, STOCK_ENTRY_KINDS, ENTRY_KINDS_MAX) > 0;
}

void outlet_join(struct shard *s, struct outlet *o, struct consumer *x)
{
	struct likeness k;
	ENSURE(x->group == NULL);
	x->group = group_find(o, x, &k);
	if (!x->group) {
		x->group = group_new(s, o, x, &k);
		map64_add(&o->group_names, k.hash, x->group->index, &o->memory);
	}
	x->group->entries++;
	x->group->able += x->able;
	o->consumers++;
	o->batchers += x->batch > 0;
}

void outlet_able(struct consumer *x, bool able)
{
	if (x->group)
		x->group->able += (uint32_t)able - (uint32_t)x->able;
	x->able = able;
}

bool outlet_could(const struct shard *s, const struct outlet *o, struct span requires, struct span type)
{
	for (uint32_t i = 0; i < o->group_count; i++) {
		const struct entry_kind *g = o->groups[i];
		if (g && g->able > 0 && predicate_holds(requires, g->params) && type_set_has(&g->types, s, type) &&
		    (!g->sieve || task_sieve_passes_type(g->sieve, type)))
			return true;
	}
	return false;
}

void outlet_leave(struct shard *s, struct outlet *o, struct consumer *x)
{
	struct entry_kind *g = x->group;
	outlet_unlink(o, x);
	x->group = NULL;
	o->consumers--;
	if (once_is_pending(s, x))
		o->waiting.count = 0; /* they may have waited for this entry */
	o->batchers -= x->batch > 0;
	g->able -= x->able;
	if (--g->entries > 0)
		return;
	map64_remove(&o->group_names, map64_find(&o->group_names, g->hash));
	group_free(s, o, g);
}

struct outlet *outlet_new(struct shard *s, uint32_t queue)
{
	struct outlet *o = zalloc(sizeof *o);
	o->queue = queue;
	o->asking_tail = &o->asking;
	o->group_words = 1;
	o->levels = zalloc(CREDIT_BUCKETS * sizeof *o->levels);
	slots_ensure(o, tasks_slot_count(s->tasks, queue));
	for (uint32_t slot = 1; slot < o->slot_count; slot++)
		o->slot_marks[slot] = predicate_marks(tasks_slot_requires(s->tasks, queue, slot));
	return o;
}

void outlet_free(struct shard *s, struct outlet *o)
{
	for (uint32_t i = 0; i < o->group_count; i++)
		if (o->groups[i])
			group_free(s, o, o->groups[i]);
	type_set_free(&o->named);
	map64_free(&o->group_names, &o->memory);
	free(o->groups);
	free(o->levels);
	free(o->fits);
	free(o->group_marks);
	free(o->slot_marks);
	free(o->fresh);
	free(o->unasked);
	free(o->name);
	free(o);
}

/* ---- credit ---- */

uint32_t outlet_credit_max(const struct outlet *o)
{
	_Static_assert(LIMIT_ENTRY_CREDIT < 1 << (CREDIT_BUCKETS - 1), "the last bucket is as the others");
	return (1u << (31 - __builtin_clz(o->filled))) - 1;
}

void outlet_unlink(struct outlet *o, struct consumer *x)
{
	struct entry_kind *g = x->group;
	if (!x->link)
		return;
	*x->link = x->next;
	if (x->next)
		x->next->link = x->link;
	else
		g->tails[x->bucket] = x->link;
	x->link = NULL;
	o->linked--;
	if (g->buckets[x->bucket])
		return;
	g->filled &= ~(1u << x->bucket);
	uint64_t *level = row(o->levels, o->group_words, x->bucket);
	bit_clear(level, g->index);
	if (!row_any(level, o->group_words))
		o->filled &= ~(1u << x->bucket);
}

void outlet_link(struct outlet *o, struct consumer *x, bool first)
{
	struct entry_kind *g = x->group;
	ENSURE(!x->link && g && x->credit > 0);
	if (!g->filled)
		hungry_push(o, g);
	x->bucket = outlet_bucket(x->credit);
	x->stamp = ++o->clock;
	o->linked++;
	x->link = first ? &g->buckets[x->bucket] : g->tails[x->bucket];
	x->next = *x->link;
	*x->link = x;
	if (x->next)
		x->next->link = &x->next;
	else
		g->tails[x->bucket] = &x->next;
	g->filled |= 1u << x->bucket;
	bit_set(row(o->levels, o->group_words, x->bucket), g->index);
	o->filled |= 1u << x->bucket;
}

/* ---- what waits for whom ---- */

void outlet_slot(struct shard *s, struct outlet *o, uint32_t slot)
{
	slots_ensure(o, MAX_OF(slot + 1, o->slot_count));
	o->slot_marks[slot] = predicate_marks(tasks_slot_requires(s->tasks, o->queue, slot));
	uint64_t *fits = row(o->fits, o->group_words, slot);
	for (uint32_t w = 0; w < o->group_words; w++)
		for (uint64_t bits = fits[w]; bits; bits &= bits - 1)
			bit_clear(o->groups[w * 64 + (uint32_t)__builtin_ctzll(bits)]->slots, slot);
	memset(fits, 0, o->group_words * sizeof *fits);
	uint32_t group = 0;
	if (o->ask_slot == slot)
		o->ask_group = 0;
	if (ask_groups(s, o, slot, &group)) {
		slot_asked(o, slot);
		return;
	}
	o->unasked_count += !bit_get(o->unasked, slot);
	bit_set(o->unasked, slot);
	asks_list(s, o);
}

static uint32_t next_unasked(const struct outlet *o)
{
	uint32_t w = 0;
	while (o->unasked[w] == 0)
		w++;
	return w * 64 + (uint32_t)__builtin_ctzll(o->unasked[w]);
}

bool outlet_ask(struct shard *s, struct outlet *o)
{
	while (o->asking && s->work->asks_left > 0) {
		struct entry_kind *g = o->asking;
		bool all = ask_for_slots(s, o, g);
		if (g->filled)
			hungry_push(o, g);
		if (all)
			asking_remove(o, g);
	}
	while (o->unasked_count > 0 && s->work->asks_left > 0) {
		if (!bit_get(o->unasked, o->ask_slot)) {
			o->ask_slot = next_unasked(o);
			o->ask_group = 0;
		}
		if (ask_groups(s, o, o->ask_slot, &o->ask_group))
			slot_asked(o, o->ask_slot);
		bit_set(o->fresh, o->ask_slot); /* looked for before they were asked: look again */
	}
	return o->asking || o->unasked_count > 0;
}

void outlet_fresh(struct outlet *o, uint32_t slot)
{
	if (slot < o->slot_count) {
		bit_set(o->fresh, slot);
		return;
	}
	for (uint32_t i = 0; i < o->group_count; i++)
		if (o->groups[i] && o->groups[i]->filled)
			hungry_push(o, o->groups[i]);
}

static bool somebody_fits(struct outlet *o, uint32_t slot)
{
	const uint64_t *fits = row(o->fits, o->group_words, slot);
	for (uint32_t mask = o->filled; mask; mask &= mask - 1) {
		const uint64_t *level = row(o->levels, o->group_words, (uint32_t)__builtin_ctz(mask));
		for (uint32_t w = 0; w < o->group_words; w++)
			if (level[w] & fits[w])
				return true;
	}
	return false;
}

/* Under a limit of the whole queue, the first hungry group would take every free place. So priority and turn decide among all of them. */
static void pool_hungry(struct outlet *o)
{
	for (struct chain_node *n; (n = o->hungry.first) != NULL; chain_leave(n)) {
		const struct entry_kind *g = CONTAINER_OF(n, struct entry_kind, hungry);
		for (uint32_t w = 0; g->filled && w < o->slot_words; w++)
			o->fresh[w] |= g->slots[w];
	}
}

bool outlet_peek(struct shard *s, struct outlet *o, uint32_t most, const struct peek_terms *terms, struct ready_run *out)
{
	if (o->slot_count == 1) /* nobody has ever required anything here */
		return tasks_peek(s->tasks, o->queue, NULL, 0, most, terms, out);
	if (o->group_count > 1 && flow_limits_queue(tasks_queue_settings(s->tasks, o->queue)))
		pool_hungry(o);
	while (o->hungry.first) {
		struct entry_kind *g = CONTAINER_OF(o->hungry.first, struct entry_kind, hungry);
		if (g->filled && tasks_peek(s->tasks, o->queue, g->slots, o->slot_words, most, terms, out))
			return true;
		chain_leave(&g->hungry);
	}
	while (tasks_peek(s->tasks, o->queue, o->fresh, o->slot_words, most, terms, out)) {
		if (somebody_fits(o, out->slot))
			return true;
		bit_clear(o->fresh, out->slot);
	}
	memset(o->fresh, 0, o->slot_words * sizeof *o->fresh);
	return false;
}

/* ---- the choice ---- */

/* The fullest bucket in which somebody fits; groups take turns. */
static struct consumer *choose_credit(struct outlet *o, const uint64_t *fits)
{
	for (uint32_t mask = o->filled; mask;) {
		uint32_t bucket = 31 - (uint32_t)__builtin_clz(mask), words = o->group_words, w = o->turn / 64 % words;
		const uint64_t *level = row(o->levels, words, bucket);
		uint64_t not_before = ~0ull << (o->turn % 64);
		for (uint32_t i = 0; i <= words; i++, w = w + 1 < words ? w + 1 : 0, not_before = ~0ull) {
			uint64_t bits = level[w] & fits[w] & not_before;
			if (!bits)
				continue;
			uint32_t index = w * 64 + (uint32_t)__builtin_ctzll(bits);
			o->turn = index + 1;
			return o->groups[index]->buckets[bucket];
		}
		mask &= ~(1u << bucket);
	}
	return NULL;
}

static bool is_hot(const struct entry_kind *g, uint64_t name)
{
	for (uint32_t i = 0; i < g->hot_count; i++)
		if (g->hot[i] == name)
			return true;
	return false;
}

/* Rendezvous: every entry draws a number for the key, the same each time; the highest has it. */
static uint64_t draw(const struct consumer *x, uint64_t key)
{
	return bytes_hash(span_of(x->session->id, sizeof x->session->id), key + 2 * (uint64_t)x->entry);
}

/* How much an entry is wanted, by the setting; equals go by free credit, then by who waited longest. */
static uint64_t wanted(const struct outlet *o, const struct consumer *x, enum queue_selection selection)
{
	switch (selection) {
	case SELECT_CHEAPEST: return UINT32_MAX - x->group->cost;
	case SELECT_HOT: return is_hot(x->group, o->hot);
	case SELECT_STICKY: return draw(x, o->sticky);
	case SELECT_ROUND_ROBIN: return UINT64_MAX - x->stamp;
	case SELECT_CREDIT:
	case SELECT_RECENT:
	case SELECTIONS: break;
	}
	return 0;
}

/* The first of each bucket speaks for the rest of it, but for sticky keys, where everybody counts. */
static struct consumer *choose_wanted(struct outlet *o, const uint64_t *fits, enum queue_selection selection)
{
	struct consumer *best = NULL;
	uint64_t best_wanted = 0;
	for (uint32_t mask = o->filled; mask; mask &= ~(1u << (31 - (uint32_t)__builtin_clz(mask)))) {
		uint32_t bucket = 31 - (uint32_t)__builtin_clz(mask);
		const uint64_t *level = row(o->levels, o->group_words, bucket);
		for (uint32_t i = 0; i < o->group_count; i++) {
			if (!bit_get(level, i) || !bit_get(fits, i))
				continue;
			struct consumer *x = o->groups[i]->buckets[bucket];
			for (; x; x = selection == SELECT_STICKY ? x->next : NULL) {
				uint64_t w = wanted(o, x, selection);
				bool better = !best || w > best_wanted ||
					      (w == best_wanted && best->bucket == bucket && x->stamp < best->stamp);
				best = better ? x : best;
				best_wanted = better ? w : best_wanted;
			}
		}
	}
	return best;
}

struct consumer *outlet_choose_among(struct shard *s, struct outlet *o, const uint64_t *fits)
{
	enum queue_selection selection = tasks_queue_selection(s->tasks, o->queue);
	bool plain = selection == SELECT_CREDIT || selection == SELECT_RECENT || (selection == SELECT_HOT && o->hot == 0) ||
		     (selection == SELECT_STICKY && o->sticky == 0);
	struct consumer *x = plain ? choose_credit(o, fits) : choose_wanted(o, fits, selection);
	ENSURE(x != NULL);
	return x;
}
