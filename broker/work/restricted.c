/* broker/work/restricted.c: matches tasks to workers by type. See restricted.h. */
#include "restricted.h"

#include "broker/permit/task_sieve.h"
#include "broker/session/feature.h"
#include "broker/typeindex/type_index.h"

enum { PASSES_PER_PEEK = 64, RESULTS_PER_PAGE = 256, RESULT_PAGES_MAX = 8 };

struct asking { struct shard *s; struct outlet *o; const struct entry_kind *only; };

bool restricted_allows(struct shard *s, const struct outlet *o, const struct entry_kind *g, uint64_t task)
{
	return type_set_takes(&g->types, s, o->queue, task) && (!g->sieve || task_sieve_passes(g->sieve, task)) &&
	       (g->steps == STEPS_2 || g->steps >= steps_needed(s->tasks, task));
}

bool restricted_takes(struct shard *s, const struct outlet *o, const struct entry_kind *g, uint64_t task)
{
	return restricted_allows(s, o, g, task) && g->code_version >= steps_code_version(s->tasks, task);
}

/* Every group gives the tasks of one bin the same answer. */
static uint64_t bin_of(struct shard *s, struct outlet *o, uint64_t task)
{
	struct type_index *index = s->state.type_index;
	uint64_t bin = type_class(index, type_index_find(index, task));
	if (o->named.hashes.count > 0)
		bin += type_set_find(&o->named, s, o->queue, task);
	if (o->lacking_steps_2 > 0)
		bin ^= (uint64_t)steps_needed(s->tasks, task) << 62;
	return bin ^ steps_code_version(s->tasks, task) * 0x9e3779b97f4a7c15u; /* spreads it over the bits of the others */
}

/* Refuses a task only because of its type: outlet_peek itself deals with a slot that no group fits. */
static bool takes(void *ctx, uint32_t slot, uint64_t task, uint64_t *bin)
{
	const struct asking *a = ctx;
	const uint64_t *fits = outlet_fits(a->o, slot);
	bool any = false;
	for (uint32_t mask = a->o->filled; mask; mask &= mask - 1) {
		const uint64_t *level = outlet_level(a->o, (uint32_t)__builtin_ctz(mask));
		for (uint32_t w = 0; w < a->o->group_words; w++)
			for (uint64_t bits = level[w] & fits[w]; bits; bits &= bits - 1) {
				if (restricted_takes(a->s, a->o, a->o->groups[w * 64 + (uint32_t)__builtin_ctzll(bits)], task))
					return true;
				any = true;
			}
	}
	*bin = any ? bin_of(a->s, a->o, task) : 0;
	return !any;
}

static bool one_group_takes(void *ctx, uint32_t slot, uint64_t task, uint64_t *bin)
{
	const struct asking *a = ctx;
	(void)slot;
	if (restricted_takes(a->s, a->o, a->only, task))
		return true;

	*bin = bin_of(a->s, a->o, task);
	return false;
}

static void refresh_bins(struct shard *s, struct outlet *o)
{
	const uint64_t version = type_classes_version(s->state.type_index);
	if (o->classes_version != version) {
		o->classes_version = version;
		tasks_rejoin_passed(s->tasks, o->queue);
		outlet_fresh(o, TASKS_ANY_SLOT);
	}
}

bool restricted_may_find(struct shard *s, struct outlet *o, const struct entry_kind *g)
{
	struct asking asking = { s, o, g };
	struct peek_filter filter = { .ctx = &asking, .takes = one_group_takes, .passes_left = PASSES_PER_PEEK };
	const struct peek_terms terms = { .filter = restricted_applies(s, o) ? &filter : NULL };
	if (terms.filter)
		refresh_bins(s, o);

	struct ready_run run;
	const uint64_t *slots = o->slot_count == 1 ? NULL : g->slots;
	const bool found = tasks_peek(s->tasks, o->queue, slots, slots ? o->slot_words : 0, 1, &terms, &run);
	shard_looks(s, 1 + PASSES_PER_PEEK - filter.passes_left);
	return found || filter.unfinished;
}

bool restricted_peek(struct shard *s, struct outlet *o, uint32_t most, uint64_t preferred, struct ready_run *out, bool *unfinished)
{
	struct asking asking = { s, o, NULL };
	struct peek_filter filter = { .ctx = &asking, .takes = takes, .passes_left = PASSES_PER_PEEK };
	refresh_bins(s, o);
	bool found = outlet_peek(s, o, most, &(struct peek_terms){ .filter = &filter, .preferred = preferred }, out);
	*unfinished = filter.unfinished;
	if (filter.unfinished)
		outlet_fresh(o, TASKS_ANY_SLOT); /* outlet_peek has concluded that there is nothing */
	return found;
}

struct consumer *restricted_choose(struct shard *s, struct outlet *o, const struct ready_run *run)
{
	uint64_t may[ENTRY_KINDS_MAX / 64];
	const uint64_t *fits = outlet_fits(o, run->slot);
	ENSURE(o->group_words <= COUNT_OF(may));
	for (uint32_t w = 0; w < o->group_words; w++) {
		may[w] = 0;
		for (uint64_t bits = fits[w]; bits; bits &= bits - 1) {
			uint32_t bit = (uint32_t)__builtin_ctzll(bits);
			const struct entry_kind *g = o->groups[w * 64 + bit];
			may[w] |= (uint64_t)(g->filled && restricted_takes(s, o, g, run->first_task)) << bit;
		}
	}
	return outlet_choose_among(s, o, may);
}

/* To a restricted principal, results of an unknown type look deleted, so the administrator is told. It checks only the oldest results,
 * because their payloads are deleted first. */
static void note_unknown_types(struct shard *s)
{
	uint64_t tasks[RESULTS_PER_PAGE], cursor = 0;
	uint32_t unknown = 0, pages = 0;
	struct span queue = { NULL, 0 };
	struct task_view view;
	do {
		uint32_t count = tasks_list(s->tasks, 0, TASK_DONE, cursor, RESULTS_PER_PAGE, tasks, &cursor);
		for (uint32_t i = 0; i < count; i++)
			if (tasks_show(s->tasks, tasks[i], &view) && !view.gone && tasks[i] >= tasks_mixed_from(s->tasks, view.queue) &&
			    tasks_mixed_from(s->tasks, view.queue) > 0 && !type_index_find(s->state.type_index, tasks[i])) {
				unknown++;
				queue = tasks_queue_name(s->tasks, view.queue);
			}
	} while (cursor != 0 && unknown == 0 && ++pages < RESULT_PAGES_MAX);
	if (unknown == 0 || queue.len == 0)
		return;
	const struct span name = vnet_short(queue), vnet = vnet_of(queue);
	shard_note(s, SHARD_WARN, "access", "unknown_types", "at least %u stored results have no known task type, for example in queue %.*s "
		   "of namespace %.*s: they are hidden from principals with a deny rule on a type, unless a rule allows the queue by name", unknown,
		   (int)name.len, (const char *)name.data, (int)vnet.len, (const char *)vnet.data);
}

bool restricted_due(struct shard *s)
{
	struct type_index *index = s->state.type_index;
	struct work *w = s->work;
	if (s->stop.stage != STOP_NOT || (!w->types_pending && !type_index_is_needed(index)))
		return false;
	bool may_raise = type_rules_exist(index); /* a registration does not raise the store's format */
	if (type_index_wants_storing(index) && (may_raise ? shard_may_write(s, FORMAT_TYPE_INDEX) : s->state.format >= FORMAT_TYPE_INDEX))
		type_index_propose(index, s->log);
	bool was_pending = w->types_pending;
	if (type_index_pending(index)) {
		was_pending = true;
		w->types_reading = type_index_learn(index, s->log) == COMPACT_WAITS;
	}
	w->types_pending = type_index_pending(index);
	if (was_pending && !w->types_pending && type_rules_exist(index))
		note_unknown_types(s);
	return was_pending && !w->types_pending;
}
