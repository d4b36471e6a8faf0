/* broker/tasks/submit/apply.c: from a committed REC_SUBMIT to numbered tasks. The invariants are in propose.c. */
#include "broker/state/blob_index.h"
#include "broker/tasks/after.h"
#include "broker/tasks/dedup/exclusive.h"
#include "broker/tasks/dedup/keys.h"
#include "broker/tasks/edit/edit_apply.h"
#include "broker/tasks/flow/hooks.h"
#include "broker/tasks/life.h"
#include "broker/tasks/limits/queue_bytes.h"
#include "broker/tasks/limits/rules.h"
#include "broker/tasks/steps/journal.h"
#include "broker/tasks/topics.h"

struct arrival {
	const struct log_entry *entry;
	struct submit_view v;
	uint64_t first_task;
	uint32_t class, lane, done, runs_max;
	uint8_t duplicate;                   /* what those are that were accepted before */
	const struct dependency *dependency; /* what the next one waits for; NULL = nothing */
};

/* The blob that item `index` of the record names; NULL = it is not there. */
static struct blob *arrival_blob(const struct tasks *t, const struct arrival *a, uint32_t index)
{
	size_t at = (size_t)index * BLOB_REF_BYTES;
	return at + BLOB_REF_BYTES > a->v.payload.len ? NULL : task_blob(t, a->class, span_sub(a->v.payload, at, BLOB_REF_BYTES));
}

/* How many of the next items have their blobs, or have not. */
static uint32_t arrival_blobs(const struct tasks *t, const struct arrival *a, uint32_t count, bool *there)
{
	uint32_t i = 1;
	*there = arrival_blob(t, a, a->done) != NULL;
	while (i < count && (arrival_blob(t, a, a->done + i) != NULL) == *there)
		i++;
	return i;
}

/* Accepted: counts them and, when begun, puts them where they wait. */
static void arrive(struct tasks *t, const struct arrival *a, uint32_t count)
{
	struct queue *q = queue_at(t, class_queue(a->class));
	const struct rec_options *o = &a->v.options;
	uint64_t first = a->first_task + a->done;
	bool later = o->ready_ms > a->entry->time_ms;
	bool fixed = class_options(a->class) == OPTIONS_MAX;
	q->alive += count;
	q->submitted += count;
	owner_opened(t, a->v.owner, class_queue(a->class), count);
	t->submitted_total += count;
	for (uint32_t i = 0; a->v.fixed.flags & SUBMIT_BLOB && i < count; i++)
		blobs_hold_task(t->blobs, BLOB_OF_PAYLOAD, first + i, arrival_blob(t, a, a->done + i));
	if (a->v.sizes) /* those of an event are counted by its apply */
		queue_bytes_add(t, class_queue(a->class), first, a->v.sizes + a->done, count, a->v.fixed.flags & SUBMIT_BLOB);
	bool life = a->v.life.parent || a->v.life.close_ms;
	for (uint32_t i = 0; (later || o->expires_ms || fixed || life || a->dependency) && i < count; i++) {
		struct hot *h = hot_new(t, first + i, a->class);
		h->ready_ms = later ? o->ready_ms : 0;
		h->expires_ms = o->expires_ms;
		h->fixed = fixed;
		h->retention_ms = o->retention_ms;
		h->max_attempts = o->max_attempts;
		if (life) {
			struct life *l = life_of(t, h);
			l->close_ms = a->v.life.close_ms;
			l->inherited = a->v.fixed.flags & SUBMIT_INHERITED;
			life_family(t, l, a->v.life.parent, a->v.life.root);
		}
		if (a->v.steps)
			steps_child_submitted(t, &a->v, first + i);
		if (a->v.life.parent)
			compensation_inherit(t, h);
		if (a->dependency)
			after_attach(t, h, a->dependency);
		if (t->begun && (later || a->dependency)) {
			view_enter(t, h, a->entry->time_ms, false);
		} else if (t->begun) {
			h->place = PLACE_FRESH;
			view_timer(t, h);
		}
	}
	if (!t->begun || later || a->dependency)
		return;
	uint32_t slot = lane_class_slot(t, a->lane);
	q->ready += count;
	if (a->v.lane.order)
		order_arrive(t, a->v.lane.order, a->class, slot, first, count);
	else
		lane_push(t, q, slot, a->v.fixed.priority, first, count);
	view_ready_hook(t, class_queue(a->class), slot);
}

/* Plain ones of a queue that exists. */
void tasks_arrive(struct tasks *t, const struct log_entry *entry, uint32_t class, uint64_t expires_ms, uint64_t first, uint32_t count)
{
	struct arrival a = { .entry = entry, .first_task = first, .class = class };
	a.v.fixed.priority = class_priority(class);
	a.v.options.expires_ms = expires_ms;
	arrive(t, &a, count);
}

static void arrival_refuse(struct tasks *t, struct arrival *a, uint32_t count, enum err code, uint64_t original,
			   struct applied *out)
{
	struct confirm_run run = { a->v.fixed.first_seq + a->done, original, count, (uint16_t)code, CONFIRM_DURABLE,
				   code == ERR_OK ? a->duplicate : 0 };
	bool added = submit_run_add(out->runs, &out->run_count, run);
	ENSURE(added);
	segment_drop_range(t, a->first_task + a->done, count);
	if (code == ERR_OK)
		t->duplicates_total += count;
	else if (t->salvage.gap) /* what it needs was in the gap, most likely */
		t->salvage.cost.tasks += count;
	a->done += count;
}

static void arrival_accept(struct tasks *t, struct arrival *a, uint32_t count, struct applied *out)
{
	struct confirm_run run = { a->v.fixed.first_seq + a->done, a->first_task + a->done, count, ERR_OK, CONFIRM_DURABLE, 0 };
	bool added = submit_run_add(out->runs, &out->run_count, run);
	ENSURE(added);
	arrive(t, a, count);
	a->done += count;
}

/* The next items, of a record whose tasks come after others or are members of a group: as many as may be taken at once. */
static void arrival_dependent(struct tasks *t, struct arrival *a, struct producer *p, uint32_t stretch, struct applied *out)
{
	const struct submit_view *v = &a->v;
	uint64_t task = a->first_task + a->done, seq = v->fixed.first_seq + a->done;
	struct dependency d;
	enum err e = after_resolve(t, v, p, seq, task, &stretch, &d);
	if (e == ERR_OK && !producer_add(t, p, seq, stretch, task, a->runs_max))
		e = ERR_RESOURCE_EXHAUSTED;
	if (e != ERR_OK) {
		arrival_refuse(t, a, stretch, e, 0, out);
		return;
	}
	struct group *g = v->after_group.len ? group_close(t, v, task, v->options.retention_ms) : NULL;
	if (g && g->bad && !d.bad) {
		d.bad = g->bad;
		d.bad_state = g->bad_state;
	}
	d.callback_of = g && !group_over(g) ? g : NULL;
	if (v->group.len)
		group_join(t, v->group, task, stretch);
	a->dependency = after_blocks(&d) ? &d : NULL;
	arrival_accept(t, a, stretch, out);
	a->dependency = NULL;
	after_link_final(t, v, p, seq, task, stretch);
}

/* What becomes of the next items, by what is known of their sequences. */
static void arrival_step(struct tasks *t, struct arrival *a, struct producer *p, struct applied *out)
{
	uint64_t seq = a->v.fixed.first_seq + a->done, original;
	uint32_t left = a->v.fixed.count - a->done;
	bool known;
	if (out->run_count >= APPLIED_RUNS_MAX - 1) {
		arrival_refuse(t, a, left, ERR_RESOURCE_EXHAUSTED, 0, out);
		return;
	}
	if (seq < p->resolved_below) {
		arrival_refuse(t, a, (uint32_t)MIN_OF(left, p->resolved_below - seq), ERR_STALE_SUBMIT, 0, out);
		return;
	}
	uint32_t stretch = producer_stretch(p, seq, left, &known, &original);
	bool blobs = true;
	if (!known && a->v.fixed.flags & SUBMIT_BLOB)
		stretch = arrival_blobs(t, a, stretch, &blobs);
	if (known)
		arrival_refuse(t, a, stretch, ERR_OK, original, out);
	else if (!blobs)
		arrival_refuse(t, a, stretch, ERR_NOT_FOUND, 0, out);
	else if (a->v.fixed.flags & SUBMIT_AFTER)
		arrival_dependent(t, a, p, stretch, out);
	else if (!producer_add(t, p, seq, stretch, a->first_task + a->done, a->runs_max))
		arrival_refuse(t, a, stretch, ERR_RESOURCE_EXHAUSTED, 0, out);
	else
		arrival_accept(t, a, stretch, out);
}

/* Its key was there before. */
static void arrival_same(struct tasks *t, struct arrival *a, struct producer *p, const struct key_entry *same, uint64_t payload,
			 struct applied *out)
{
	if (p && a->v.fixed.version != REC_VERSION)
		producer_same(t, p, a->v.fixed.first_seq, same->task);
	if (a->v.fixed.version >= REC_SUBMIT_FLOW && a->v.life.root != 0)
		flow_adopt(t, a->v.life.parent, same->task);
	a->duplicate = payload_differs(same, payload) ? DUPLICATE_DIFFERS : DUPLICATE;
	arrival_refuse(t, a, a->v.fixed.count, ERR_OK, same->task, out);
}

/* The one task of a record with SUBMIT_DEDUP, which may have been answered already. */
static void arrival_exclusive(struct tasks *t, struct arrival *a, struct producer *p, uint64_t addr, bool live, struct applied *out)
{
	const struct submit_view *v = &a->v;
	const bool sends = v->steps & SUBMIT_SENDS;
	const struct exclusive *same = exclusive_holder(t, v);
	if (same && sends && steps_is_ending(t, same->first))
		same = NULL; /* the new task takes the key, and waits for that one */

	const uint64_t before = t->submitted_total;
	struct dependency blocker;
	bool known = true;
	uint64_t original;
	if (a->done == 0 && v->fixed.first_seq >= p->resolved_below)
		(void)producer_stretch(p, v->fixed.first_seq, 1, &known, &original);

	char text[256];
	const enum err no_room = !known && same && sends ? submitted_room(t, v, same->first, text) : ERR_OK;
	if (no_room != ERR_OK) {
		arrival_refuse(t, a, 1, no_room, 0, out);
	} else if (!known && same) {
		if (sends)
			submitted_send(t, v, addr, same->first);
		arrival_same(t, a, p, &(struct key_entry){ .task = same->first, .payload = same->payload }, v->dedup.payload, out);
		exclusive_retain(t, same->first, v->options.retention_ms);
		once_remember(t, v, same->first);
	} else if (a->done == 0) {
		a->dependency = exclusive_blocker(t, v, &blocker) ? &blocker : NULL;
		arrival_step(t, a, p, out);
		a->dependency = NULL;
	}
	if (t->submitted_total > before) {
		once_remember(t, v, a->first_task);
		exclusive_accept(t, v, a->first_task, live);
		if (sends)
			submitted_send(t, v, addr, a->first_task);
	} else if (live) {
		exclusive_rejected(t, v);
	}
}

/* Of a record with SUBMIT_COPY: all its items arrive, or none. */
static enum err arrival_copy(struct tasks *t, const struct arrival *a, bool has_queue)
{
	uint32_t count = a->v.fixed.count;
	bool blobs = true, found = has_queue && (!(a->v.fixed.flags & SUBMIT_BLOB) || (arrival_blobs(t, a, count, &blobs) == count && blobs));
	enum err e = !found ? ERR_NOT_FOUND : a->lane == LANE_CLASS_NONE ? ERR_RESOURCE_EXHAUSTED : copy_check_sources(t, &a->v);
	if (e == ERR_OK)
		arrive(t, a, count);
	else
		segment_drop_range(t, a->first_task, count);
	return e;
}

void apply_submit(struct tasks *t, const struct log_entry *entry, const struct log_record *record, bool live,
		  struct applied *out)
{
	struct arrival a = { .entry = entry, .duplicate = DUPLICATE };
	enum err e = rec_submit_read(record->body, &a.v);
	ENSURE(e == ERR_OK);
	const struct rec_submit *fixed = &a.v.fixed;
	out->origin = APPLIED_SUBMIT;
	a.first_task = t->next_task;
	t->next_task += fixed->count;
	a.class = submit_class(t, &a.v);
	struct task_segment *s = segment_for_append(t, log_addr_segment(record->addr), a.first_task);
	segment_append(t, s, fixed->count, record->addr, a.class);
	if (a.v.owner)
		owner_append(t, s, fixed->count, a.v.owner, submit_bytes(&a.v));

	const struct queue *q = queue_applied(t, fixed->queue); /* a new one may have been promised the number of one that is removed */
	if (q)
		queue_arrived(t, fixed->queue, a.first_task, fixed->count, a.v.head);
	if (fixed->flags & SUBMIT_LANE) {
		a.lane = q ? lane_class_intern(t, fixed->queue, a.v.requires, a.v.principal) : LANE_CLASS_NONE;
		bool made = a.lane != LANE_CLASS_NONE;
		lane_class_ref(t, made ? a.lane : 0, fixed->count);
		segment_append_extra(t, s, fixed->count, made && a.lane ? t->lane_classes[a.lane].hash : 0, a.v.lane.order);
		if (fixed->flags & SUBMIT_FLOW) {
			segment_flows_append(t, s, &a.v);
			flow_enable(t, fixed->queue, entry->time_ms);
		}
	}
	if (live && fixed->queue <= t->queue_count) {
		struct queue *slot = t->queues[fixed->queue - 1];
		slot->proposed -= MIN_OF(slot->proposed, fixed->count);
		t->edges_proposed -= MIN_OF(t->edges_proposed, submit_edges(&a.v, fixed->count));
		if (a.v.principal.len > 0)
			fair_arrived(t, slot, a.v.principal);
		if (a.v.owner)
			owner_arrived(t, a.v.owner, fixed->queue, fixed->count, submit_bytes(&a.v));
	}
	if (fixed->flags & SUBMIT_COPY) {
		copy_applied(t, &a.v, a.first_task, record->addr, arrival_copy(t, &a, q != NULL), live, out);
		return;
	}
	struct once once;
	once_judge(t, &a.v, &once);
	struct producer *p = once.producer;
	a.runs_max = fixed->version == REC_VERSION ? PRODUCER_RUNS_MAX : LIMIT_PRODUCER_WINDOW;
	if (p)
		producer_resolve(t, p, fixed->first_seq - fixed->resolved_back);
	if (!q)
		arrival_refuse(t, &a, fixed->count, ERR_NOT_FOUND, 0, out); /* removed in the meantime */
	else if (once.same.task)
		arrival_same(t, &a, p, &once.same, a.v.once.payload, out);
	else if (once.full)
		arrival_refuse(t, &a, fixed->count, ERR_RESOURCE_EXHAUSTED, 0, out);
	else if (a.lane == LANE_CLASS_NONE)
		arrival_refuse(t, &a, fixed->count, ERR_RESOURCE_EXHAUSTED, 0, out);
	if (fixed->flags & SUBMIT_DEDUP)
		arrival_exclusive(t, &a, p, record->addr, live, out);
	while (a.done < fixed->count) {
		uint64_t accepted = t->submitted_total;
		arrival_step(t, &a, p, out);
		if (t->submitted_total > accepted)
			once_remember(t, &a.v, a.first_task);
	}
	ENSURE(out->run_count > 0);
}
