/* broker/tasks/loss.c: see loss.h.
 *
 * Invariants
 *  1. A number means the task that it has always meant, or none. Those of a gap stay unused, as do those that a lost end may have given.
 *  2. Records of format 1 do not say their numbers. Behind a gap of unknown size they are in doubt: their tasks are kept, and nothing that
 *     names such a number is believed. They run again rather than count as done.
 *  3. An intact task gets a queue, even where the record that made the queue is lost; never one in a vnet that may be somebody else's.
 *  4. None of this is in a record: the checkpoint of the start that accepts the loss has it. */
#include "after.h"
#include "broker/state/vnet.h"
#include "lease/roster.h"
#include "dedup/exclusive.h"
#include "storage/log/rewind.h"
#include "broker/records/topics_record.h"

enum { LOSSES_VERSION = 1, ASIDE_MAX = 256 };
enum { TASKS_SKIPPED_MIN = 1000000000 }; /* ids that lie this far apart may have a skip between them */

const struct losses *tasks_losses(const struct tasks *t)
{
	return &t->losses;
}

void losses_put(const struct tasks *t, struct buf *out)
{
	const uint64_t version = LOSSES_VERSION;
	buf_append(out, &version, sizeof version);
	buf_append(out, &t->losses, sizeof t->losses);
}

enum err losses_get(struct tasks *t, struct span section, char text[256])
{
	struct reader r = { .rest = section };
	uint64_t version = read_u64(&r);
	if (version == LOSSES_VERSION && r.rest.len == sizeof t->losses) {
		memcpy(&t->losses, r.rest.data, sizeof t->losses);
		return ERR_OK;
	}
	(void)snprintf(text, 256, "the checkpoint's data loss section has an unknown format");
	return ERR_DAMAGED;
}

void losses_print(const struct losses *l, char text[256])
{
	(void)snprintf(text, 256, "entries_lost=%llu tasks_lost=%llu tasks_set_aside=%llu queues_made_anew=%llu",
		       (unsigned long long)l->entries, (unsigned long long)l->tasks, (unsigned long long)l->set_aside,
		       (unsigned long long)l->queues);
}

/* ---- numbers ---- */

/* The next task that is made in this segment has that number. */
static void skip_to(struct tasks *t, uint32_t segment, uint64_t number)
{
	struct task_segment *last = t->segment_count ? t->segments[t->segment_count - 1] : NULL;
	if (number <= t->next_task)
		return;

	if (last && last->id == segment)
		segment_skip_to(t, last, number);
	if (number - t->next_task < TASKS_SKIPPED_MIN) /* else an earlier skip lies in this gap, and its size says nothing */
		t->salvage.cost.tasks += number - t->next_task;
	t->next_task = number;
}

void tasks_rewound(struct tasks *t, uint64_t position)
{
	roster_forget(t);
	ENSURE(!t->begun);
	t->next_task = rewind_skip(t->next_task, LIMIT_IDS, position);
}

void tasks_set_harmless_skip(struct tasks *t, struct id_skip skip)
{
	t->harmless_skip = skip;
}

/* How far the ids have advanced since this one, as evidence of a skip that may have lost something. */
static uint64_t ids_since(const struct tasks *t, uint64_t task)
{
	return t->next_task - (task < t->harmless_skip.from ? t->harmless_skip.to : task);
}

bool tasks_issued(struct tasks *t, uint64_t task)
{
	if (task == 0 || task >= t->next_task)
		return false;

	struct task_view view;
	return ids_since(t, task) < TASKS_SKIPPED_MIN || tasks_show(t, task, &view);
}

/* How many numbers a damaged record has taken. Its count is believed where its sizes still add up to its length. */
static bool numbers_of(const struct log_record *record, uint64_t *count)
{
	struct submit_record r;
	*count = 0;
	if (record->kind != REC_SUBMIT)
		return record->kind != REC_EVENT;
	if (submit_record_open(record, &r) != ERR_OK)
		return false;
	*count = r.count;

	/* A count that is off by one gives the same length: padding passes for the last size, or the reverse. */
	return r.sizes[r.count - 1] > 0 && (r.count % 2 == 0 || r.sizes[r.count] == 0);
}

void tasks_lost(struct tasks *t, const struct log_loss *loss)
{
	struct salvage *x = &t->salvage;
	uint64_t count;
	if (loss->applied) {
		if (loss->unindexed)
			x->unindexed = loss->segment;
		x->holes = true;
		return;
	}

	x->gap = true;
	x->cost.entries += loss->entries;
	if (loss->end) {
		skip_to(t, 0, loss->numbered + 1);
	} else if (loss->record && numbers_of(loss->record, &count)) {
		x->skipped += count;
	} else if (x->doubt_count == 0) {
		/* Invariant 2: all later numbers are in doubt, until a record has its own. */
		x->doubt_first = t->next_task;
		x->doubt_count = UINT64_MAX - t->next_task;
	}
}

/* first: what the record says, 0 = nothing. */
static void number(struct tasks *t, const struct log_record *record, uint64_t first)
{
	struct salvage *x = &t->salvage;
	if (first != 0 && x->doubt_count > 0)
		x->doubt_count = MIN_OF(x->doubt_count, t->next_task - x->doubt_first);
	skip_to(t, log_addr_segment(record->addr), first ? first : t->next_task + x->skipped);
	x->skipped = 0;
}

/* ---- tasks of which nothing is left ---- */

static void finish_dead(struct tasks *t, uint64_t task, struct hot *h, uint32_t class)
{
	const struct settlement s = {
		.time_ms = t->time_ms,
		.outcome = { .task = task, .kind = OUTCOME_DEAD, .code = ERR_DAMAGED },
	};
	task_finish(t, task, h, class, &s);
}

/* Whoever waits for it hears of a bad end. */
static void task_drop(struct tasks *t, uint64_t task)
{
	struct hot *h = hot_find(t, task);
	if (!h) {
		if (t->dedup)
			exclusive_forget(t, task);
		task_drop_payload(t, task);
		after_settled(t, task, TASK_DEAD);
		group_settled(t, task, TASK_DEAD, false);
		return;
	}

	if (h->final == TASK_UNKNOWN)
		finish_dead(t, task, h, h->class & ~(uint32_t)CLASS_EXTRA);
	task_forget(t, h);
}

/* The first task from `from` on whose payload is needed; 0 = none. */
static uint64_t next_live(const struct tasks *t, uint64_t from, uint32_t *class)
{
	for (uint32_t i = segment_position(t, from); i < t->segment_count; i++) {
		const struct task_segment *s = t->segments[i];
		const uint32_t start = from > s->base ? (uint32_t)(from - s->base) : 0;
		for (uint32_t k = start; s->run_count > 0 && k < s->count; k++) {
			if (!segment_is_live(s, k))
				continue;
			*class = segment_class(s, k);
			return s->base + k;
		}
	}
	return 0;
}

static uint64_t drop_all_of(struct tasks *t, uint32_t queue)
{
	uint64_t count = 0;
	uint32_t class;
	for (uint64_t task = next_live(t, 1, &class); task != 0; task = next_live(t, task + 1, &class)) {
		if (class_queue(class) != queue)
			continue;
		task_drop(t, task);
		count++;
	}
	return count;
}

void loss_drop_unindexed(struct tasks *t)
{
	t->salvage.cost.tasks += drop_all_of(t, 0);
}

/* ---- queues ---- */

static bool has_vnets(const struct tasks *t)
{
	for (uint32_t id = 1; id <= t->queue_count; id++)
		if (vnet_slash(tasks_queue_name(t, id)))
			return true;
	return false;
}

/* A name that is free, in a vnet that nobody is in until an administrator goes there. */
static struct span found_name(const struct tasks *t, uint32_t id, struct span was, char room[LIMIT_NAME_BYTES])
{
	char text[256];
	was = queue_name_ok(was, text) ? span_sub(was, 0, MIN_OF(was.len, (size_t)100)) : span_str("queue");
	do
		(void)snprintf(room, LIMIT_NAME_BYTES, "lost-and-found/%.*s.%u", (int)was.len, (const char *)was.data, id++);
	while (queue_lookup(t, span_str(room)) != 0);
	return span_str(room);
}

/* The queue with this id has this name, as a record says. */
static void queue_is(struct tasks *t, uint32_t id, struct span name, bool made_now)
{
	char room[LIMIT_NAME_BYTES];
	uint32_t other = queue_lookup(t, name);
	struct queue *q = queue_at(t, id);
	if (other == id)
		return;

	if (other != 0)
		queue_names_set(t, other, found_name(t, other, vnet_short(name), room));
	if (q && q->guessed && !made_now) {
		queue_names_set(t, id, name);
		return;
	}

	if (q) { /* it was removed, so it was empty: how its tasks have ended is in a gap */
		(void)drop_all_of(t, id);
		q->alive = 0;
		queue_remove(t, id);
	}
	if (!made_now) {
		const struct queue_view view = { .fixed.queue = id, .settings = t->config.defaults, .name = name };
		t->salvage.cost.queues += queue_create(t, &view);
	}
}

/* Tasks name it by its id alone; their head says what it was called, but not in which vnet. */
static void queue_needed(struct tasks *t, uint32_t id, struct span head_bytes, bool guarded)
{
	struct task_head head;
	char text[256], room[LIMIT_NAME_BYTES];
	if (queue_at(t, id))
		return;

	struct span name = span_str("");
	if (task_head_decode(head_bytes, &head, text) == ERR_OK)
		name = head.queue.len ? head.queue : head.type;

	/* With principals or namespaces, the queue may belong to another tenant (invariant 3). */
	const bool may_be_foreign = guarded || has_vnets(t);
	if (may_be_foreign || !queue_name_ok(name, text) || queue_lookup(t, name) != 0)
		name = found_name(t, id, name, room);

	queue_is(t, id, name, false);
	queue_at(t, id)->guessed = true;
}

/* The kinds of record that are not applied while numbers are in doubt (invariant 2). */
static bool is_skipped_in_doubt(uint16_t kind)
{
	switch (kind) {
	case REC_LEASE:
	case REC_YIELD:
	case REC_STEP:
	case REC_MOVE:
	case REC_KEEP:
	case REC_PURGE:
		return true;
	default:
		return false;
	}
}

bool tasks_behind_gap(struct tasks *t, const struct log_record *record, bool guarded)
{
	struct submit_view submit;
	struct event_view event;
	struct queue_view queue;
	uint16_t kind = record->kind;
	if (!t->salvage.gap)
		return true;

	if (kind == REC_SUBMIT && rec_submit_read(record->body, &submit) == ERR_OK) {
		number(t, record, submit.first_task);
		queue_needed(t, submit.fixed.queue, submit.head, guarded);
	} else if (kind == REC_EVENT && rec_event_read(record->body, &event) == ERR_OK) {
		number(t, record, event.first_task);
		/* The record of an event lacks the names of its queues. */
		for (uint32_t i = 0; i < event.fixed.queue_count; i++)
			queue_needed(t, event.queues[i], event.head, true);
	} else if (kind == REC_QUEUE && rec_queue_read(record->body, &queue) == ERR_OK) {
		if (queue.fixed.op != QUEUE_OP_REMOVE)
			queue_is(t, queue.fixed.queue, queue.name, queue.fixed.op == QUEUE_OP_CREATE);
	} else if (kind == REC_SECRET) { /* it came when no task had a name made without it; their ends may be in a gap */
		return t->lane_class_live == 0;
	}

	bool doubt = t->salvage.doubt_count > 0 && t->next_task > t->salvage.doubt_first;
	return !doubt || !is_skipped_in_doubt(kind);
}

/* ---- payloads that cannot be read ---- */

struct losses tasks_salvaged(struct tasks *t, log_readable *readable, void *ctx, uint64_t now_ms)
{
	struct losses cost = t->salvage.cost;
	uint64_t checked_addr = 0;
	bool is_readable = true;
	uint32_t class;
	ENSURE(!t->begun);

	for (uint64_t task = next_live(t, 1, &class); task != 0; task = next_live(t, task + 1, &class)) {
		struct hot *h;
		uint64_t addr;
		uint32_t item;
		if (!task_open(t, task, &class, &h) || !task_locate(t, task, &addr, &item))
			continue;

		/* The tasks of a batch share one record, which is read only once. */
		if (addr != checked_addr)
			is_readable = readable(ctx, addr);
		checked_addr = addr;
		if (!is_readable) {
			cost.set_aside++;
			finish_dead(t, task, h, class);
		}
	}

	for (uint32_t i = 0; i < t->queue_count; i++)
		t->queues[i]->known = true; /* those of a gap, too */
	roster_forget(t);
	t->salvage = (struct salvage){ 0 };
	t->losses = (struct losses){
		.entries = t->losses.entries + cost.entries,
		.tasks = t->losses.tasks + cost.tasks,
		.set_aside = t->losses.set_aside + cost.set_aside,
		.queues = t->losses.queues + cost.queues,
		.time_ms = MAX_OF(now_ms, t->time_ms),
	};
	return cost;
}

uint32_t tasks_set_aside(struct tasks *t, struct log *log, const struct ready_run *run)
{
	struct outcome items[ASIDE_MAX];
	const size_t space = log_append_room(log) / SETTLE_ITEM_BYTES;
	const size_t fitting = space - MIN_OF(space, 1u);
	const uint32_t wanted = MIN_OF(run->count, (uint32_t)ASIDE_MAX);
	const uint32_t count = (uint32_t)MIN_OF(wanted, fitting);

	for (uint32_t i = 0; i < count; i++)
		items[i] = (struct outcome){ .task = run->first_task + i, .kind = OUTCOME_DEAD, .code = ERR_DAMAGED };
	if (count == 0 || !settle_propose_texts(log, APPLIED_INTERNAL, items, count, span_of(NULL, 0), ""))
		return 0;

	for (uint32_t i = 0; i < count; i++) {
		uint32_t class;
		struct hot *h;
		if (task_open(t, items[i].task, &class, &h))
			task_withhold(t, h ? h : hot_new(t, items[i].task, class));
	}
	return count;
}

/* ---- callbacks that wait for lost members. Only the leader decides, and the log gets ordinary cancels ---- */

enum { LOOK_AGAIN_MS = 10000, GO_ON_MS = 10 };
/* No record says where ids have skipped. A skip is at least this large, and a million tasks a second need six days to get as far. */
#define SKIP_MIN (1ull << 39)

static bool may_lack_members(const struct tasks *t, const struct group *g)
{
	const bool is_complete = g->callback && g->members >= g->size;
	if (g->ended || is_complete)
		return false;

	const uint64_t first_member = g->members > 0 ? g->first_member : t->next_task;
	const uint64_t callback = g->callback ? g->callback : t->next_task;
	return ids_since(t, MIN_OF(first_member, callback)) >= SKIP_MIN;
}

uint64_t tasks_cancel_stranded(struct tasks *t, struct log *log, uint64_t now_ms)
{
	uint32_t budget = TICK_ITEMS_MAX;
	uint64_t wait_ms = 0;
	for (uint32_t i = 0; i < t->groups.cap; i++) {
		const struct group *g = (const struct group *)(uintptr_t)t->groups.slots[i].value;
		if (!t->groups.slots[i].key || !may_lack_members(t, g))
			continue;

		wait_ms = LOOK_AGAIN_MS;
		if (!g->callback || g->open > 0 || now_ms < ms_after(g->touched_ms, STRANDED_MS))
			continue;

		uint32_t records;
		char text[256];
		const struct span reason = span_str("members of its group were lost when the store was restored or recovered");
		enum err e = task_cancel(t, log, g->callback, reason, now_ms, APPLIED_INTERNAL, &records, text);
		if (e == ERR_RESOURCE_EXHAUSTED || --budget == 0)
			return GO_ON_MS;
	}
	return wait_ms;
}
