/* broker/tasks/queue.c: queues: names, settings, pause, counters. In the flow: propose and apply of REC_QUEUE.
 *
 * An id is chosen by the proposer and is in the record, because the submissions right behind a new queue name it by id before
 * it is applied. Final tasks that are kept name their queue by its id, too, also when it has been removed: its slot keeps its name
 * for them (`former`), which says whose they are.
 *
 * Invariants
 *  1. A slot with a name exists; proposed_create means that its REC_QUEUE is in the log and not yet applied.
 *  2. alive == ready + scheduled + leased + dead once begun.
 *  3. A queue is removed only when alive == 0, decided in apply.
 *  4. A queue never gets an id by which something else still means another queue. One that is made again under its name gets its
 *     id back, and what is kept of it is its own again. */
#include "flow/hooks.h"
#include "results/packed.h"
#include "topics.h"
#include "wire/base/queue_settings_released.h"
#include "broker/refusals/refusals.h"
#include "broker/tasks/limits/queue_bytes.h"

#include <inttypes.h>

struct queue *queue_at(const struct tasks *t, uint32_t id)
{
	if (id == 0 || id > t->queue_count || t->queues[id - 1]->name_size == 0)
		return NULL;
	return t->queues[id - 1];
}

struct queue *queue_applied(const struct tasks *t, uint32_t id)
{
	struct queue *q = queue_at(t, id);
	return q && !q->proposed_create ? q : NULL;
}

static uint64_t name_key(const struct tasks *t, struct span name)
{
	return bytes_hash(name, t->config.seed) | 1;
}

/* Names with equal hashes take the next free odd key; there are few queues and fewer such. */
uint32_t queue_lookup(const struct tasks *t, struct span name)
{
	struct map64_slot *slot = map64_find(&t->queue_names, name_key(t, name));
	if (!slot)
		return 0;
	const struct queue *q = t->queues[slot->value - 1];
	if (span_eq(span_of(q->name, q->name_size), name))
		return (uint32_t)slot->value;
	for (uint32_t i = 0; i < t->queue_count; i++)
		if (span_eq(span_of(t->queues[i]->name, t->queues[i]->name_size), name))
			return i + 1;
	return 0;
}

/* In a table of names: this id has another one, or none. */
static void name_changes(struct tasks *t, struct map64 *names, uint32_t id, struct span from, struct span to)
{
	struct map64_slot *slot = from.len ? map64_find(names, name_key(t, from)) : NULL;
	if (slot && slot->value == id)
		map64_remove(names, slot);
	if (to.len > 0 && !map64_find(names, name_key(t, to)))
		map64_add(names, name_key(t, to), id, &t->memory);
}

void queue_names_set(struct tasks *t, uint32_t id, struct span name)
{
	struct queue *q = t->queues[id - 1];
	ENSURE(name.len <= LIMIT_NAME_BYTES);
	name_changes(t, &t->queue_names, id, span_of(q->name, q->name_size), name);
	if (q->name_size > 0)
		portion_give(&t->queue_portions, portion_vnet(vnet_of(span_of(q->name, q->name_size))), 1);
	if (name.len > 0)
		portion_take(&t->queue_portions, portion_vnet(vnet_of(name)), 1, &t->memory);
	q->name_size = (uint8_t)name.len;
	if (name.len > 0)
		memcpy(q->name, name.data, name.len);
	if (name.len > 0 && t->freezer.of)
		q->freeze = t->freezer.of(t->freezer.ctx, vnet_of(name));
}

static struct span former_of(const struct queue *q)
{
	return span_of(q->former, q->former_size);
}

void queue_former_set(struct tasks *t, uint32_t id, struct span name)
{
	struct queue *q = t->queues[id - 1];
	name_changes(t, &t->queue_formers, id, former_of(q), name);
	q->former = mem_resize(t, q->former, q->former_size, name.len);
	q->former_size = (uint8_t)name.len;
	if (name.len > 0)
		memcpy(q->former, name.data, name.len);
}

struct span tasks_queue_name(const struct tasks *t, uint32_t queue)
{
	const struct queue *q = queue > 0 && queue <= t->queue_count ? t->queues[queue - 1] : NULL;
	return !q ? span_of(NULL, 0) : q->name_size > 0 && !q->proposed_create ? span_of(q->name, q->name_size) : former_of(q);
}

bool queue_settings_ok(const struct queue_settings *s, char text[256])
{
#define BOUND(name, initial, kind, wire, min, max, ...) { #name, s->name, (max) },
	const struct { const char *name; int64_t value, max; } bounds[] = { QUEUE_SETTINGS(BOUND) };
#undef BOUND
	for (size_t i = 0; i < COUNT_OF(bounds); i++) {
		if (bounds[i].value <= bounds[i].max)
			continue;
		(void)snprintf(text, 256, "%s %" PRId64 " is out of range (0 to %" PRId64 ")", bounds[i].name, bounds[i].value,
			       bounds[i].max);
		return false;
	}
	if (s->backoff_min_ms > s->backoff_max_ms)
		(void)snprintf(text, 256, "backoff_min (%" PRId64 " ms) is above backoff_max (%" PRId64 " ms); set both",
			       s->backoff_min_ms, s->backoff_max_ms);
	else
		return true;
	return false;
}

static bool slot_grow(struct tasks *t)
{
	if (t->queue_count == QUEUES_EVER_MAX)
		return false;
	if (t->queue_count == t->queue_cap) {
		uint32_t cap = t->queue_cap ? t->queue_cap * 2 : 16;
		t->queues = mem_resize(t, t->queues, t->queue_cap * sizeof *t->queues, cap * sizeof *t->queues);
		t->queue_cap = cap;
	}
	struct queue *q = mem_resize(t, NULL, 0, sizeof *q);
	*q = (struct queue){ 0 };
	t->queues[t->queue_count++] = q;
	return true;
}

void tasks_guard(struct tasks *t)
{
	t->guarded = true;
}

uint64_t tasks_tenant(const struct tasks *t, struct span vnet)
{
	return !t->guarded && (vnet.len == 0 || span_eq(vnet, span_str("default"))) ? 0 : portion_vnet(vnet);
}

bool tasks_queues_short(const struct tasks *t)
{
	return t->queues_leaving > 0 || (uint64_t)t->queue_names.count * 8 >= (uint64_t)t->config.queues_max * 7;
}

bool tasks_queue_fits(const struct tasks *t, struct span name)
{
	return queue_lookup(t, name) != 0 ||
	       portion_fits(&t->queue_portions, tasks_tenant(t, vnet_of(name)), 1, t->queue_names.count, t->config.queues_max);
}

static bool is_idle(const struct tasks *t, uint32_t id)
{
	const struct queue *q = queue_applied(t, id);
	return q && q->casual && q->alive == 0 && !topics_of_queue(t->topics, id);
}

bool tasks_propose_idle(struct tasks *t, struct log *log, uint32_t queue, bool kept)
{
	struct queue *q = queue_at(t, queue);
	if (!t->config.auto_create || !is_idle(t, queue) || q->proposed > 0 || q->leaving || (q->kept > 0 && !kept) ||
	    !queue_propose(t, log, span_of(q->name, q->name_size), queue, QUEUE_OP_REMOVE, NULL, APPLIED_INTERNAL))
		return false;
	q->leaving = true;
	t->queues_leaving++;
	return true;
}

bool tasks_queue_leaving(const struct tasks *t, uint32_t queue)
{
	return t->queues_leaving > 0 && (queue == 0 || t->queues[queue - 1]->leaving);
}

/* The one that the queue had before; a new one; one that no kept task names; a new one all the same, if queues were removed. */
static uint32_t id_choose(const struct tasks *t, struct span name)
{
	const struct map64_slot *before = map64_find(&t->queue_formers, name_key(t, name));
	if (!tasks_queue_fits(t, name))
		return 0;
	if (before && t->queues[before->value - 1]->name_size == 0 && span_eq(former_of(t->queues[before->value - 1]), name))
		return (uint32_t)before->value;
	if (t->queue_count < MIN_OF(t->config.queues_max, QUEUES_EVER_MAX))
		return t->queue_count + 1;
	for (uint32_t i = 0; i < t->queue_count; i++)
		if (t->queues[i]->name_size == 0 && t->queues[i]->kept == 0)
			return i + 1;
	return t->queue_count < QUEUES_EVER_MAX ? t->queue_count + 1 : 0;
}

struct cause tasks_queue_refusal(const struct tasks *t, struct span name, enum err code)
{
	const bool lacks_slot = code == ERR_RESOURCE_EXHAUSTED && name.len > 0 && !tasks_queue_find(t, name) && id_choose(t, name) == 0;
	return lacks_slot ? cause_of_limit(REFUSED_queues_max) : no_cause();
}

/* A slot for a new queue: `id` from a record, or 0 to choose. Answers the id, 0 = no slot left. */
uint32_t queue_slot_new(struct tasks *t, uint32_t id, struct span name)
{
	if (id == 0)
		id = id_choose(t, name);
	if (id == 0)
		return 0;
	while (t->queue_count < id)
		if (!slot_grow(t))
			return 0;
	queue_names_set(t, id, name);
	return id;
}

static uint8_t record_version(enum rec_queue_op op, const struct queue_settings *settings)
{
	if (op == QUEUE_OP_CLOSE || op == QUEUE_OP_OPEN)
		return REC_QUEUE_CLOSED;
	if (settings && queue_settings_need_format_6(settings))
		return REC_QUEUE_SCRATCH;
	return settings && queue_settings_need_format_3(settings) ? REC_QUEUE_FLOW : REC_QUEUE_VERSION;
}

bool queue_propose(struct tasks *t, struct log *log, struct span name, uint32_t id, enum rec_queue_op op,
		   const struct queue_settings *settings, enum applied_origin origin)
{
	(void)t;
	struct rec_queue rec = { .version = record_version(op, settings), .origin = (uint8_t)origin, .op = (uint8_t)op,
				 .name_size = (uint8_t)name.len, .queue = id,
				 .setting_count = settings ? queue_settings_stored(settings) : 0 };
	size_t settings_size = rec.setting_count * sizeof(int64_t);
	uint64_t addr;
	uint8_t *body = log_append(log, REC_QUEUE, sizeof rec + settings_size + name.len, &addr);
	if (!body)
		return false;
	memcpy(body, &rec, sizeof rec);
	if (settings)
		memcpy(body + sizeof rec, settings, settings_size);
	memcpy(body + sizeof rec + settings_size, name.data, name.len);
	return true;
}

static void forget_packed(struct tasks *t, uint32_t queue)
{
	HOT_COPY(copy);
	struct packed_walk walk = packed_walk_begin(t);
	for (uint64_t task; (task = packed_walk_next(&walk)) != 0;)
		if (class_queue(packed_expand(t, task, &copy)->class) == queue)
			task_forget(t, &copy);
}

/* Another queue gets this id. Only a log of an earlier version can have results left that name it: what was of one is not shown as the
 * other's. How tasks have ended is known on; of which queue they were is not. */
static void id_clear(struct tasks *t, uint32_t id)
{
	uint32_t count = 0;
	struct hot **kept = t->queues[id - 1]->kept > 0 ? hots_sorted(t, hot_is_kept, &count) : NULL;
	for (uint32_t i = 0; i < count; i++)
		if (class_queue(kept[i]->class) == id)
			task_forget(t, kept[i]);
	free(kept);
	if (t->queues[id - 1]->kept > 0)
		forget_packed(t, id);
	for (uint32_t i = 0; t->queues[id - 1]->submitted > 0 && i <= t->recent_mask; i++)
		if (t->recent[i].queue == id)
			t->recent[i].queue = 0;
}

/* CREATE of a name that exists by now (two proposals crossed) changes nothing. */
bool queue_create(struct tasks *t, const struct queue_view *v)
{
	const struct rec_queue *rec = &v->fixed;
	bool here = rec->queue <= t->queue_count && t->queues[rec->queue - 1]->name_size > 0;
	if (here && !t->queues[rec->queue - 1]->proposed_create)
		return false;
	if (!here) {
		uint32_t id = queue_slot_new(t, rec->queue, v->name);
		ENSURE(id == rec->queue);
	}
	struct queue *q = t->queues[rec->queue - 1];
	ENSURE(span_eq(span_of(q->name, q->name_size), v->name));
	bool existed = q->known && span_eq(former_of(q), v->name);
	if (!existed)
		q->mixed_from = NEVER;
	if (q->known && !existed)
		id_clear(t, rec->queue);
	queue_former_set(t, rec->queue, span_of(NULL, 0));
	q->known = true;
	q->proposed_create = false;
	q->paused = q->guessed = false;
	q->casual = rec->origin == APPLIED_INTERNAL;
	q->submitted = q->done = q->failed = q->expired = q->cancelled = q->dead_total = 0;
	q->waits = (struct queue_waits){ .started = 0 };
	q->settings = queue_settings_over(QUEUE_SETTINGS_BASE, v->settings);
	flow_settings_changed(t, rec->queue);
	if (existed) /* with settings that are forgotten */
		archive_settings_changed(t, rec->queue, (struct archive_spans){ 0, 0 });
	return true;
}

void tasks_on_arrival(struct tasks *t, bool (*hook)(void *ctx, const struct arrived *a), void *ctx)
{
	t->on_arrival.hook = hook;
	t->on_arrival.ctx = ctx;
}

void queue_arrived(struct tasks *t, uint32_t id, uint64_t first, uint32_t count, struct span head)
{
	struct queue *q = t->queues[id - 1];
	const struct arrived a = { first, count, q->mixed_from != NEVER, vnet_short(span_of(q->name, q->name_size)), head };
	if (t->on_arrival.hook && t->on_arrival.hook(t->on_arrival.ctx, &a))
		q->mixed_from = MIN_OF(q->mixed_from, first);
}

uint64_t tasks_mixed_from(const struct tasks *t, uint32_t queue)
{
	return queue > 0 && queue <= t->queue_count ? t->queues[queue - 1]->mixed_from : 0;
}

void tasks_set_mixed_from(struct tasks *t, uint32_t queue, uint64_t task)
{
	ENSURE(queue > 0 && queue <= t->queue_count);
	t->queues[queue - 1]->mixed_from = task;
}

void queue_remove(struct tasks *t, uint32_t id)
{
	struct queue *q = t->queues[id - 1];
	shares_free(t, q);
	fair_weigh(q);
	ENSURE(q->ready + q->leased + q->scheduled + q->dead == 0);
	lanes_forget(t, q);
	flow_queue_free(t, q);
	q->was_scratch = q->settings.scratch != 0;
	q->closed = false;
	q->closes_proposed = 0;
	queue_former_set(t, id, span_of(q->name, q->name_size));
	queue_names_set(t, id, (struct span){ NULL, 0 });
	topics_queue_removed(t->topics, id);
}

/* A record has all settings of its time. One that lacks those of format 3 returns them to their defaults. */
static void queue_set(struct queue *q, const struct queue_view *v)
{
	q->settings = queue_settings_over(queue_settings_released(q->settings, QUEUE_SETTINGS_BASE), v->settings);
}

bool tasks_queue_is_scratch(const struct tasks *t, uint32_t queue)
{
	if (queue == 0)
		return false;

	/* The settings in a removed queue's slot can be those of a creation that is only proposed. */
	const struct queue *q = t->queues[queue - 1];
	return q->former_size > 0 ? q->was_scratch : q->settings.scratch != 0;
}

bool tasks_queues_need_format_6(const struct tasks *t)
{
	for (uint32_t queue = 1; queue <= t->queue_count; queue++) {
		const struct queue *q = t->queues[queue - 1];
		const bool is_removed = q->former_size > 0;
		if (is_removed ? q->was_scratch : queue_settings_need_format_6(&q->settings))
			return true;
	}
	return false;
}

bool tasks_may_write(const struct tasks *t, uint32_t format)
{
	return !t->config.hooks.may_write || t->config.hooks.may_write(t->config.hooks.ctx, format);
}

void apply_queue(struct tasks *t, const struct log_record *record, bool live, struct applied *out)
{
	(void)live;
	struct queue_view v;
	enum err e = rec_queue_read(record->body, &v);
	ENSURE(e == ERR_OK);
	struct rec_queue rec = v.fixed;
	out->origin = rec.origin;
	struct queue *q = queue_applied(t, rec.queue);
	if (q && rec.op != QUEUE_OP_CREATE && rec.op != QUEUE_OP_REMOVE)
		q->casual = false;
	switch ((enum rec_queue_op)rec.op) {
	case QUEUE_OP_CREATE: out->affected = queue_create(t, &v); return;
	case QUEUE_OP_SET:
		if (q) {
			const struct archive_spans before = archive_spans_of(t, rec.queue);
			queue_set(q, &v);
			if (q->submitted > 0)
				archive_settings_changed(t, rec.queue, before);
		}
		flow_settings_changed(t, rec.queue);
		out->affected = q != NULL;
		return;
	case QUEUE_OP_PAUSE:
	case QUEUE_OP_RESUME:
		if (q)
			q->paused = rec.op == QUEUE_OP_PAUSE;
		if (q && q->flow && !q->paused)
			flow_resume(t, q);
		out->affected = q != NULL;
		if (q && q->ready > 0)
			view_ready_hook(t, rec.queue, TASKS_ANY_SLOT);
		return;
	case QUEUE_OP_CLOSE:
	case QUEUE_OP_OPEN:
		if (q)
			q->closed = rec.op == QUEUE_OP_CLOSE;
		if (q && q->closed && q->closes_proposed > 0)
			q->closes_proposed--;
		out->affected = q != NULL;
		return;
	case QUEUE_OP_WEIGH:
		out->affected = q && shares_set(t, q, v.pattern, rec.weight);
		out->code = q && !out->affected ? ERR_RESOURCE_EXHAUSTED : ERR_OK;
		return;
	case QUEUE_OP_REMOVE:
		if (rec.origin == APPLIED_INTERNAL && tasks_queue_leaving(t, rec.queue)) {
			t->queues[rec.queue - 1]->leaving = false;
			t->queues_leaving--;
		}
		out->affected = rec.origin == APPLIED_INTERNAL ? is_idle(t, rec.queue) : q && q->alive == 0;
		if (out->affected)
			queue_remove(t, rec.queue);
		return;
	}
	ensure_failed("a queue record has a known operation", __FILE__, __LINE__);
}

void queues_free(struct tasks *t)
{
	for (uint32_t i = 0; i < t->queue_count; i++) {
		struct queue *q = t->queues[i];
		lanes_free(t, q);
		shares_free(t, q);
		(void)mem_resize(t, q->former, q->former_size, 0);
		(void)mem_resize(t, q, sizeof *q, 0);
	}
	(void)mem_resize(t, t->queues, t->queue_cap * sizeof *t->queues, 0);
	map64_free(&t->queue_names, &t->memory);
	map64_free(&t->queue_formers, &t->memory);
	map64_free(&t->queue_portions, &t->memory);
}

const struct queue_settings *tasks_queue_settings(const struct tasks *t, uint32_t queue)
{
	ENSURE(queue > 0 && queue <= t->queue_count);
	return &t->queues[queue - 1]->settings;
}

void tasks_queue_weights(const struct tasks *t, uint32_t queue, struct buf *out)
{
	ENSURE(queue > 0 && queue <= t->queue_count);
	shares_print(&t->queues[queue - 1]->shares, out);
}

enum queue_selection tasks_queue_selection(const struct tasks *t, uint32_t queue)
{
	const struct queue *q = queue_at(t, queue);
	return q && q->settings.selection < SELECTIONS ? (enum queue_selection)q->settings.selection : SELECT_CREDIT;
}

uint32_t tasks_queue_count(const struct tasks *t)
{
	return t->queue_count;
}

bool tasks_queue_room(const struct tasks *t, uint32_t queue, uint32_t count)
{
	const struct queue *q = queue_at(t, queue);
	return q && (q->settings.length_max == 0 ||
		     q->ready + q->scheduled + q->leased + q->proposed + count <= (uint64_t)q->settings.length_max);
}

uint32_t tasks_queue_find(const struct tasks *t, struct span name)
{
	uint32_t id = queue_lookup(t, name);
	return id && !t->queues[id - 1]->proposed_create ? id : 0;
}

struct queue_load tasks_queue_load(const struct tasks *t, uint32_t queue)
{
	const struct queue *q = t->queues[queue - 1];
	return (struct queue_load){ q->leased, q->done, q->failures };
}

void tasks_queue_info(const struct tasks *t, uint32_t queue, struct queue_info *out)
{
	ENSURE(queue > 0 && queue <= t->queue_count);
	const struct queue *q = t->queues[queue - 1];
	*out = (struct queue_info){ .name = span_of(q->name, q->proposed_create ? 0 : q->name_size), .paused = q->paused };
	out->closed = q->closed;
	out->settings = q->settings;
	out->ready = q->ready;
	out->leased = q->leased;
	out->scheduled = q->scheduled;
	out->dead = q->dead;
	out->blocked = q->blocked;
	out->submitted_total = q->submitted;
	out->done_total = q->done;
	out->failed_total = q->failed;
	out->expired_total = q->expired;
	out->cancelled_total = q->cancelled;
	out->dead_total = q->dead_total;
	out->payload_bytes = queue_bytes_of(t, queue);
	out->has_payload_bytes = true;
}
