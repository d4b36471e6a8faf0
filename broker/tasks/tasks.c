/* broker/tasks/tasks.c: the task machine as a whole: its making, the dispatch of committed records, and what can be asked of it.
 *
 *   log commit -> TASKS apply -> submit | settle | queue | redrive | purge | move
 *
 * Invariants
 *  1. Entry times do not go back; what time takes away (producers, keys, results) goes in apply, by entry time.
 *  2. Before tasks_begin no view is kept; after it every open task is counted in its queue. */
#include "edit/edit.h"
#include "after.h"
#include "broker/state/blob_index.h"
#include "broker/tasks/limits/queue_bytes.h"
#include "lease/roster.h"
#include "dedup/exclusive.h"
#include "dedup/keys.h"
#include "edit/edit_apply.h"
#include "flow/hooks.h"
#include "lease/lease.h"
#include "life.h"
#include "results/packed.h"
#include "steps/journal.h"
#include "topics.h"
#include "wire/base/queue_settings_released.h"

void tasks_set_defaults(struct tasks *t, const struct tasks_config *config)
{
	t->config.auto_create = config->auto_create;
	/* Creating a queue on first use must never need format 3. */
	t->config.defaults = queue_settings_released(queue_settings_over(QUEUE_SETTINGS_BASE, config->defaults), QUEUE_SETTINGS_BASE);
	t->config.keys_max = config->keys_max;
	t->config.key_window_ms = config->key_window_ms;
	t->config.producers_max = config->producers_max;
	t->config.producer_idle_ms = config->producer_idle_ms;
	t->config.recent_max = config->recent_max;
	t->config.retained_max = config->retained_max;
	t->config.groups_max = config->groups_max;
	t->config.groups_max_set = config->groups_max_set;
	t->config.automatic = config->automatic;
}

struct tasks *tasks_new(const struct tasks_config *config)
{
	struct tasks *t = calloc(1, sizeof *t);
	ENSURE(t != NULL);
	t->memory = sizeof *t;
	t->config = *config;
	tasks_set_defaults(t, config);
	rules_begin(t);
	keys_new(t);
	t->next_task = 1;
	t->next_group_ms = t->leases.due_ms = NEVER;
	t->random = config->seed;
	t->topics = topics_new(config->seed);
	t->blobs = blobs_new(config->seed);
	t->options = mem_resize(t, NULL, 0, OPTIONS_MAX * sizeof *t->options);
	t->options[0] = (struct options){ 0, 0 };
	t->options_count = 1;
	return t;
}

void tasks_free(struct tasks *t)
{
	detached_free_all(t);
	ENSURE(t->holders == 0);
	flow_free(t);
	retained_free(t);
	inputs_free(t);
	steps_free(t);
	hots_free(t);
	beginning_free(t);
	leases_free(t);
	orders_free(t);
	task_segments_free(t);
	compaction_free(t);
	lane_classes_free(t);
	queues_free(t);
	producers_free(t);
	keys_free(t);
	dedup_free(t);
	topics_free(t->topics);
	taken_free(t);
	blobs_free(t->blobs);
	after_free(t);
	groups_free(t);
	owners_free(t);
	queue_bytes_free(t);
	(void)mem_resize(t, t->recent, (t->recent_mask + 1) * sizeof *t->recent, 0);
	(void)mem_resize(t, t->reported, t->reported_cap * sizeof *t->reported, 0);
	map64_free(&t->yield_portions, &t->memory);
	buf_free(&t->archive.erased);
	buf_free(&t->archive.erased_older);
	buf_free(&t->scratch_yields);
	buf_free(&t->scratch_texts);
	buf_free(&t->details.scratch);
	buf_free(&t->scratch_items);
	buf_free(&t->scratch_sources);
	ENSURE(t->memory == sizeof *t);
	free(t);
}

struct blobs *tasks_blobs(const struct tasks *t)
{
	return t->blobs;
}

/* What time has taken away by the time of this entry. In pieces, once the log says so: a million results may end at the same moment. */
static void apply_time(struct tasks *t, uint64_t time_ms)
{
	if (time_ms <= t->time_ms)
		return;
	t->time_ms = time_ms;
	age_mark(t);
	forget_due(t, t->paced ? FORGET_MAX : UINT32_MAX);
	if (t->inputs.count > 0)
		inputs_review(t);
	producers_expire(t);
	keys_expire(t);
	if (t->dedup)
		forwards_expire(t);
	groups_expire(t);
	if (t->flow)
		flow_expire_levels(t);
}

void tasks_apply(struct tasks *t, const struct log_entry *entry, const struct log_record *record, bool live,
		 struct applied *out)
{
	out->origin = APPLIED_INTERNAL;
	out->run_count = out->reported_count = 0;
	out->reported = NULL;
	out->affected = 0;
	out->code = 0;
	t->peeked.count = 0;
	t->applies++;
	apply_time(t, entry->time_ms);
	switch ((enum record_kind)record->kind) {
#define APPLY(name, number, title, formats, operation, apply) case REC_##name: apply; return;
#define REFUSE(name, ...) case REC_##name: break;
	RECORD_KINDS(APPLY, REFUSE)
#undef APPLY
#undef REFUSE
	}
	ensure_failed("a record of tasks has a known kind", __FILE__, __LINE__);
}

/* ---- looking ---- */

static void show_hot(const struct tasks *t, const struct hot *h, struct task_view *out)
{
	out->state = h->final != TASK_UNKNOWN ? h->final : h->state;
	out->ready_ms = h->suspended && h->ready_ms == NEVER / 2 ? 0 : h->ready_ms;
	out->expires_ms = task_expiry(h);
	out->settled_ms = h->settled_ms;
	out->leased_ms = h->leased_ms;
	out->started_ms = h->started_after ? h->leased_ms + h->started_after - 1 : 0;
	out->acquired = MAX_OF(h->acquired, h->attempts);
	out->failed = h->failed;
	out->app_code = h->app_code;
	out->code = h->code;
	out->result_addr = h->result_addr;
	out->result_size = h->result_size;
	out->holder = h->holder;
	out->cancelling = h->cancelling;
	const struct life *l = h->life;
	if (l) {
		out->phase = l->phase;
		out->progress = l->progress;
		out->progress_text = span_of(l->progress_text, l->progress_size);
		out->yields = l->yields;
		out->parent = l->parent | l->subject;
		out->root = l->root;
	}
	for (uint32_t i = l && h->final == TASK_CANCELLED && h->result_size == 0 ? l->note_count : 0; i > 0 && !out->asked.len; i--)
		if (l->notes[i - 1].code == ERR_CANCELLED)
			out->asked = span_of(l->notes[i - 1].text, l->notes[i - 1].text_size);
	if ((h->cancelling || h->compensates) && h->final == TASK_UNKNOWN && out->phase != PHASE_INTERRUPTING)
		out->phase = PHASE_CANCELLING;
	const struct queue *q = queue_at(t, out->queue);
	out->max_attempts = h->max_attempts ? h->max_attempts : q ? (uint32_t)q->settings.max_attempts : 0;
}

static bool show_recent(const struct tasks *t, uint64_t task, struct task_view *out)
{
	const struct recent *r = &t->recent[task & t->recent_mask];
	if (task == 0 || r->task != task)
		return false;
	out->state = r->state;
	out->queue = r->queue;
	out->priority = r->priority;
	out->settled_ms = r->settled_ms;
	out->acquired = r->attempt;
	out->failed = r->failed;
	out->app_code = r->app_code;
	out->code = r->code;
	out->gone = r->state != TASK_EXPIRED; /* that one had nothing to say */
	out->erased = r->wiped == WIPE_ERASED;
	out->moved = r->wiped == WIPE_MOVED;
	return true;
}

bool tasks_show(struct tasks *t, uint64_t task, struct task_view *out)
{
	*out = (struct task_view){ 0 };
	HOT_COPY(copy);
	const struct hot *h = task_find(t, task, &copy);
	uint32_t index;
	const struct task_segment *s = segment_of(t, task, &index);
	bool live = s && segment_is_live(s, index);
	if (!h && !live && !show_recent(t, task, out))
		return false;
	if (!live && !out->erased && !out->moved) /* its payload is not needed any more, but may still be there to be shown */
		(void)task_origin(t, task, &out->addr, &out->item);
	if (!h && !live)
		return true;
	uint32_t class = h ? h->class : segment_class(s, index);
	out->queue = class_queue(class);
	out->priority = class_priority(class);
	out->state = TASK_READY;
	if (live)
		(void)task_locate(t, task, &out->addr, &out->item);
	if (h) {
		show_hot(t, h, out);
		return true;
	}
	const struct queue *q = queue_at(t, out->queue);
	uint32_t own = class_options(class) < OPTIONS_MAX ? t->options[class_options(class)].max_attempts : 0;
	out->max_attempts = own ? own : q ? (uint32_t)q->settings.max_attempts : 0;
	return true;
}

/* Keeps the `limit` smallest numbers, ascending. */
static void list_insert(uint64_t *out, uint32_t *count, uint32_t limit, uint64_t task)
{
	if (*count == limit && out[limit - 1] <= task)
		return;
	uint32_t i = *count < limit ? (*count)++ : limit - 1;
	for (; i > 0 && out[i - 1] > task; i--)
		out[i] = out[i - 1];
	out[i] = task;
}

static bool is_of(uint32_t own, uint32_t queue)
{
	return queue == 0 || own == queue;
}

/* Would list_insert take it? Asked before anything else is looked at: nearly always the answer is no, and a million objects lie
 * all over the memory. */
static bool list_wants(const uint64_t *out, uint32_t count, uint32_t limit, uint64_t cursor, uint64_t task)
{
	return task >= cursor && (count < limit || task < out[limit - 1]);
}

/* Is it of this queue and state, and more than simply waiting? h: its object; without one it may still be remembered. */
static bool is_special(const struct tasks *t, uint64_t task, const struct hot *h, uint32_t queue, enum task_state state,
		       bool skips_scratch)
{
	const struct recent *r = &t->recent[task & t->recent_mask];
	if (h)
		return is_of(class_queue(h->class), queue) &&
		       (state == TASK_UNKNOWN || (h->final != TASK_UNKNOWN ? h->final : h->state) == state);

	const bool wants_outcomes = state >= TASK_DONE && state < TASK_DEAD;
	const bool has_wanted_outcome = r->task == task && r->state == state;
	return wants_outcomes && has_wanted_outcome && recent_is_listed(t, r, queue, skips_scratch);
}

/* A search looks at no more than this for one page: a large backlog must not block the loop. */
enum { LIST_WORK_MAX = 1 << 16, SPECIAL_WORK_MAX = 1 << 19 };

static void list_stop(uint64_t *next, uint64_t task)
{
	*next = *next ? MIN_OF(*next, task) : task;
}

/* Open tasks with an object, and dead letters. Their segments know them. */
static uint32_t list_live(const struct tasks *t, uint32_t queue, enum task_state state, uint64_t cursor, uint32_t limit, uint64_t *out,
			  uint32_t count, uint64_t *next)
{
	uint32_t work = 0;
	for (uint32_t i = segment_position(t, cursor); i < t->segment_count; i++) {
		const struct task_segment *s = t->segments[i];
		for (uint32_t word = cursor > s->base ? (uint32_t)(cursor - s->base) / 64 : 0; word * 64 < s->count; word++, work++) {
			uint64_t first = s->base + (uint64_t)word * 64;
			if (count == limit && out[limit - 1] < first)
				return count;
			if (work >= SPECIAL_WORK_MAX) {
				list_stop(next, first);
				return count;
			}
			for (uint64_t bits = s->live[word] & s->special[word]; bits != 0; bits &= bits - 1, work++) {
				const struct hot *h = hot_find(t, first + (uint32_t)__builtin_ctzll(bits));
				if (h->task >= cursor && !hot_is_kept(h) && is_special(t, h->task, h, queue, state, false))
					list_insert(out, &count, limit, h->task);
			}
		}
	}
	return count;
}

/* Everything that is not simply waiting has an object, or is only remembered. Adds to what is in `out`, which is complete below *next if
 * that is set. Where settled tasks are close to each other they are looked for by number, and a page costs what it has. */
static uint32_t list_special(const struct tasks *t, uint32_t queue, enum task_state state, bool skips_scratch, uint64_t cursor,
			     uint32_t limit, uint64_t *out, uint32_t count, uint64_t *next)
{
	HOT_COPY(copy);
	uint64_t task = MAX_OF(cursor, 1u);
	uint64_t objects = state == TASK_UNKNOWN ? t->hots.count + t->packed.count : t->retained.count + t->inputs.count;
	uint64_t candidates = objects + t->recent_mask;
	if (state == TASK_SCHEDULED || state == TASK_LEASED || state == TASK_STARTED || state == TASK_DEAD)
		return list_live(t, queue, state, cursor, limit, out, count, next);
	bool dense = t->next_task - MIN_OF(task, t->next_task) <= 8 * candidates;
	/* Ids in front of a skip (loss.h) can be dense, too: a short search finds out. */
	uint64_t end = MIN_OF(t->next_task, task + (dense ? SPECIAL_WORK_MAX : MIN_OF(candidates / 8, (uint64_t)SPECIAL_WORK_MAX)));
	for (; task < end && list_wants(out, count, limit, cursor, task); task++)
		if (is_special(t, task, task_find(t, task, &copy), queue, state, skips_scratch))
			list_insert(out, &count, limit, task);
	if (dense && task == end && end < t->next_task)
		list_stop(next, end);
	if (dense || task < end)
		return count;
	cursor = task;
	if (state == TASK_UNKNOWN)
		count = list_live(t, queue, state, cursor, limit, out, count, next);
	for (uint32_t i = 0; retained_shelf(t, i); i++) {
		const struct heap *shelf = retained_shelf(t, i);
		for (uint32_t k = 0; k < shelf->count; k++) {
			const struct hot *kept = shelf->items[k].hot;
			if (list_wants(out, count, limit, cursor, kept->task) && is_special(t, kept->task, kept, queue, state, false))
				list_insert(out, &count, limit, kept->task);
		}
	}
	const bool wants_successes = state == TASK_UNKNOWN || state == TASK_DONE;
	for (uint64_t at = 0; wants_successes && (task = packed_next(t, &at)) != 0;)
		if (list_wants(out, count, limit, cursor, task) && is_of(class_queue(packed_find(t, task)->class), queue))
			list_insert(out, &count, limit, task);
	bool terminal = state >= TASK_DONE && state < TASK_DEAD;
	for (uint32_t i = 0; terminal && i <= t->recent_mask; i++) {
		const struct recent *r = &t->recent[i];
		if (r->task != 0 && list_wants(out, count, limit, cursor, r->task) && !task_has_details(t, r->task) &&
		    is_special(t, r->task, NULL, queue, state, skips_scratch))
			list_insert(out, &count, limit, r->task);
	}
	return count;
}

/* Ready ones; with `plain` only those without an object. */
static uint32_t list_ready(const struct tasks *t, uint32_t queue, bool plain, uint64_t cursor, uint32_t limit, uint64_t *out,
			   uint64_t *next)
{
	uint32_t count = 0, work = 0;
	for (uint32_t i = segment_position(t, cursor); i < t->segment_count; i++) {
		const struct task_segment *s = t->segments[i];
		for (uint32_t k = cursor > s->base ? (uint32_t)(cursor - s->base) : 0; k < s->count; k++) {
			if (count == limit || ++work > LIST_WORK_MAX) {
				*next = s->base + k;
				return count;
			}
			if (!segment_is_live(s, k) || !is_of(class_queue(segment_class(s, k)), queue))
				continue;
			const struct hot *h = s->special[k / 64] >> (k % 64) & 1 ? hot_find(t, s->base + k) : NULL;
			if (!h || (!plain && h->final == TASK_UNKNOWN && h->state == TASK_READY))
				out[count++] = s->base + k;
		}
	}
	return count;
}

/* Both kinds merged by number. What lies beyond the place where the bounded search for plain ones stopped is left for the
 * next page. */
static uint32_t list_any(const struct tasks *t, uint32_t queue, uint64_t cursor, uint32_t limit, uint64_t *out, uint64_t *next)
{
	uint32_t count = list_ready(t, queue, true, cursor, limit, out, next);
	count = list_special(t, queue, TASK_UNKNOWN, false, cursor, limit, out, count, next);
	while (*next != 0 && count > 0 && out[count - 1] >= *next)
		count--;
	if (count == limit)
		*next = out[count - 1] + 1;
	return count;
}

/* False if the counters say that there is no task in this state, so that no search is needed. */
static bool may_have(const struct tasks *t, uint32_t queue, enum task_state state)
{
	bool held = state == TASK_LEASED || state == TASK_STARTED;
	if (!t->begun || (!held && state != TASK_SCHEDULED && state != TASK_DEAD))
		return true;
	for (uint32_t i = 0; i < t->queue_count; i++) {
		const struct queue *q = t->queues[i];
		if (is_of(i + 1, queue) && (held ? q->leased : state == TASK_DEAD ? q->dead : q->scheduled) > 0)
			return true;
	}
	return false;
}

uint32_t tasks_list(struct tasks *t, uint32_t queue, enum task_state state, uint64_t cursor, uint32_t limit, uint64_t *out,
		    uint64_t *next)
{
	return list_ascending(t, queue, state, false, cursor, limit, out, next);
}

uint32_t list_ascending(struct tasks *t, uint32_t queue, enum task_state state, bool skips_scratch, uint64_t cursor, uint32_t limit,
			uint64_t *out, uint64_t *next)
{
	*next = 0;
	if (limit == 0)
		return 0;
	if (state == TASK_UNKNOWN)
		return list_any(t, queue, cursor, limit, out, next);
	if (state == TASK_READY)
		return list_ready(t, queue, false, cursor, limit, out, next);
	if (!may_have(t, queue, state))
		return 0;
	uint32_t count = list_special(t, queue, state, skips_scratch, cursor, limit, out, 0, next);
	if (count == limit)
		*next = out[count - 1] + 1;
	return count;
}

uint64_t tasks_time_ms(const struct tasks *t)
{
	return t->time_ms;
}

uint64_t tasks_newest(const struct tasks *t)
{
	return t->next_task - 1;
}

uint64_t tasks_newest_proposed(const struct tasks *t)
{
	return tasks_next_number(t) - 1;
}

void tasks_get_stats(const struct tasks *t, struct tasks_stats *out)
{
	*out = (struct tasks_stats){ .retained = t->retained.count + t->inputs.count, .producers = t->producers.count,
				     .keys = key_table_count(t->keys->table), .segments = t->segment_count };
	for (uint32_t i = 0; i < t->queue_count; i++) {
		out->waiting += t->queues[i]->ready;
		out->leased += t->queues[i]->leased;
		out->scheduled += t->queues[i]->scheduled;
		out->dead += t->queues[i]->dead;
	}
	out->blocked = t->waits.count;
	out->groups = t->groups.count;
	out->kept = t->leases.count;
	out->submitted_total = t->submitted_total;
	out->done_total = t->done_total;
	out->failed_total = t->failed_total;
	out->duplicates_total = t->duplicates_total;
	out->cancelled_total = t->cancelled_total;
	out->dead_total = t->dead_total;
	out->stale_total = t->stale_total;
	out->expired_total = t->expired_total;
	out->memory_bytes = t->memory + t->scratch_items.cap + t->scratch_sources.cap + t->scratch_yields.cap +
			    t->scratch_texts.cap + t->found.cap;
}

/* In a checkpoint: a task object without its history; a key, producer, group or waiting task, on average; a small table entry. */
enum { CHECKPOINT_BYTES = 96, CHECKPOINT_ITEM_BYTES = 56, CHECKPOINT_ENTRY_BYTES = 24 };

uint64_t tasks_memory(const struct tasks *t)
{
	uint64_t items = (t->dedup ? t->dedup->by_task.count : 0) + t->producers.count + t->groups.count + t->waits.count +
			 2 * (uint64_t)t->steps.journals.count;
	uint64_t entries = (uint64_t)t->edge_count + t->range_count + t->moved.count + (t->dedup ? t->dedup->forwards.count : 0);
	uint64_t checkpoint = ((uint64_t)t->hots.count + t->packed.count) * CHECKPOINT_BYTES + t->notes_kept * sizeof(struct attempt_note) +
			      items * CHECKPOINT_ITEM_BYTES + entries * CHECKPOINT_ENTRY_BYTES + keys_checkpoint_size(t);
	return t->memory + t->scratch_items.cap + t->scratch_sources.cap + t->scratch_yields.cap + t->scratch_texts.cap + t->found.cap +
	       t->details.scratch.cap + checkpoint;
}

/* A waiting task is one bit there, and one that has recently ended is a row. */
uint64_t tasks_checkpoint_growth(const struct tasks *t)
{
	return MIN_OF(tasks_next_number(t), (uint64_t)t->recent_mask + 1) * sizeof *t->recent;
}

uint64_t tasks_compact_memory(const struct tasks *t, struct span vnet)
{
	uint64_t payloads = 0, selected = 0, slots = t->moved.cap;
	for (uint32_t i = 0; i < t->segment_count; i++)
		payloads += t->segments[i]->live_count - t->segments[i]->moved;
	for (uint32_t i = 0; i < t->queue_count && vnet.len > 0; i++)
		selected += span_eq(vnet_of(tasks_queue_name(t, i + 1)), vnet) ? t->queues[i]->alive : 0;
	payloads = vnet.len > 0 ? MIN_OF(payloads, selected) : payloads;
	while (t->moved.count + payloads > slots / 4 * 3)
		slots = MAX_OF(2 * slots, 64u);
	return (slots - t->moved.cap) * sizeof *t->moved.slots + payloads * CHECKPOINT_ENTRY_BYTES;
}

uint64_t tasks_copied_memory(const struct tasks *t)
{
	return t->moved.cap * sizeof *t->moved.slots + (uint64_t)t->moved.count * CHECKPOINT_ENTRY_BYTES;
}

uint64_t tasks_unapplied(const struct tasks *t)
{
	return tasks_next_number(t) - t->next_task;
}

uint64_t tasks_memory_of_scope(const struct tasks *t, uint64_t scope)
{
	return key_table_owned(t->keys->table, scope) * (KEY_BYTES + KEY_STORED_BYTES) +
	       2 * portion_of(&t->producer_portions, scope) * sizeof(struct producer);
}

void tasks_memory_by_vnet(const struct tasks *t, struct map64 *out)
{
	enum { WAITING_BYTES = 12, SAMPLES = 2048 };
	const struct { const struct map64 *of; uint64_t bytes; } counted[] = {
		{ &t->queue_portions, sizeof(struct queue) }, { &t->group_portions, sizeof(struct group) }, { &t->lane_byte_portions, 1 },
		{ &t->edge_portions, sizeof(struct edge) }, { &t->range_portions, sizeof(struct member_range) },
		{ &t->yield_portions, sizeof(struct yield_run) },
	};
	for (size_t k = 0; k < COUNT_OF(counted); k++)
		for (uint32_t i = 0; i < counted[k].of->cap; i++)
			portion_take(out, counted[k].of->slots[i].key, counted[k].of->slots[i].value * counted[k].bytes, NULL);
	for (uint32_t i = 0; i < t->queue_count; i++)
		if (t->queues[i]->alive > 0)
			portion_take(out, queue_portion(t->queues[i]), t->queues[i]->alive * WAITING_BYTES, NULL);
	/* Objects come in the order of a hash: the first ones are a sample. Counting them would cost each task that is handed out. */
	uint64_t at = 0, task, samples = MIN_OF(t->hots.count, (uint32_t)SAMPLES);
	for (uint64_t i = 0; i < samples; i++) {
		const struct hot *h = hots_next(t, &at, &task);
		uint64_t life = h->life ? sizeof *h->life + 2 * sizeof(struct attempt_note) * MIN_OF(h->failed, (uint32_t)LIMIT_HISTORY) : 0;
		const struct journal *j = journal_of(t, h->task);
		uint64_t bytes = sizeof *h + CHECKPOINT_BYTES + life + (j ? sizeof *j + j->n.part_count * sizeof *j->parts : 0);
		portion_take(out, queue_portion(t->queues[class_queue(h->class) - 1]), bytes * t->hots.count / samples, NULL);
	}

	/* Neighbours are mostly of one queue, and pages of packed results have eight times as many. */
	at = 0;
	samples = MIN_OF(t->packed.count, 8u * SAMPLES);
	for (uint64_t i = 0; i < samples; i++) {
		const struct packed_row *row = packed_find(t, packed_next(t, &at));
		const uint64_t bytes = (sizeof *row + CHECKPOINT_BYTES) * t->packed.count / samples;
		portion_take(out, queue_portion(t->queues[class_queue(row->class) - 1]), bytes, NULL);
	}
}
