/* broker/tasks/dedup/exclusive.c: see exclusive.h. */
#include "exclusive.h"

#include "broker/tasks/steps/journal.h"
#include "broker/tasks/lease/claims.h"
#include "broker/tasks/flow/hooks.h"
#include "broker/tasks/lease/lease.h"
#include "keys.h"
#include "wire/base/sha256.h"

enum { DEBOUNCE_MAX_FACTOR = 10, DEBOUNCE_MAX_LEAST_MS = 60000 };

/* ---- the table ---- */

struct dedup *dedup_of(struct tasks *t)
{
	if (!t->dedup) {
		t->dedup = mem_resize(t, NULL, 0, sizeof *t->dedup);
		*t->dedup = (struct dedup){ .replaced = 0 };
	}
	return t->dedup;
}

/* With the seed of this process, so that clients cannot choose keys that crowd one part of the map. */
static uint64_t hash_of(const struct tasks *t, struct key_name name)
{
	return bytes_hash(span_of(&name, sizeof name), t->config.seed) | 1;
}

struct exclusive *exclusive_find(const struct tasks *t, struct key_name name)
{
	struct exclusive *k = t->dedup ? ids_get(&t->dedup->by_name, hash_of(t, name)) : NULL;
	while (k && memcmp(&k->name, &name, sizeof name) != 0)
		k = k->same_hash;
	return k;
}

static const struct exclusive *parked_unique_key(const struct tasks *t, uint64_t task)
{
	const struct exclusive *k = t->dedup && task ? ids_get(&t->dedup->by_task, task) : NULL;
	return k && k->unique && k->parked ? k : NULL;
}

uint64_t exclusive_parked_hash(const struct tasks *t, uint64_t task)
{
	const struct exclusive *k = parked_unique_key(t, task);
	return k ? hash_of(t, k->name) : 0;
}

uint64_t tasks_unique_rival(const struct tasks *t, uint64_t task)
{
	const struct exclusive *parked = parked_unique_key(t, task);
	const struct exclusive *current = parked ? exclusive_find(t, parked->name) : NULL;
	const struct hot *h = current ? hot_find(t, task) : NULL;

	/* An open task has a parked key too, while its next run waits for it. */
	return h && h->final != TASK_UNKNOWN ? current->first : 0;
}

static void name_link(struct tasks *t, struct exclusive *k)
{
	struct map64_slot *slot = map64_find(&t->dedup->by_name, hash_of(t, k->name));
	k->same_hash = slot ? (struct exclusive *)(uintptr_t)slot->value : NULL;
	if (slot)
		slot->value = (uintptr_t)k;
	else
		map64_add(&t->dedup->by_name, hash_of(t, k->name), (uintptr_t)k, &t->memory);
}

static void name_unlink(struct tasks *t, const struct exclusive *k)
{
	struct map64_slot *slot = map64_find(&t->dedup->by_name, hash_of(t, k->name));
	struct exclusive *head = (struct exclusive *)(uintptr_t)slot->value, **link = &head;
	while (*link != k)
		link = &(*link)->same_hash;
	*link = k->same_hash;
	slot->value = (uintptr_t)head;
	if (!head)
		map64_remove(&t->dedup->by_name, slot);
}

void exclusive_add(struct tasks *t, const struct exclusive *key)
{
	struct dedup *d = dedup_of(t);
	struct exclusive *k = mem_resize(t, NULL, 0, sizeof *k);
	*k = *key;
	map64_add(&d->by_task, k->first, (uintptr_t)k, &t->memory);
	if (k->next)
		map64_add(&d->by_task, k->next, (uintptr_t)k, &t->memory);
	if (!k->parked)
		name_link(t, k);
}

static bool is_held(const struct hot *h)
{
	return h->state == TASK_LEASED || h->state == TASK_STARTED;
}

/* A superseded task without a worker is out of its lane and waits for the tick. If nothing will replace it after all, it goes back. */
static void reprieve(struct tasks *t, struct hot *h)
{
	if (!t->begun || !h->cancelling || h->cancel_noted || h->settling || is_held(h))
		return;
	view_leave(t, h);
	h->cancelling = false;
	view_enter(t, h, t->time_ms, true);
}

/* The task no longer has the key, which may be freed. */
static void key_leave(struct tasks *t, struct exclusive *k, uint64_t task)
{
	map64_remove(&t->dedup->by_task, map64_find(&t->dedup->by_task, task));
	if (!k->next) {
		if (!k->parked)
			name_unlink(t, k);
		(void)mem_resize(t, k, sizeof *k, 0);
		return;
	}
	struct hot *first = hot_find(t, k->first);
	first->superseded = false;
	if (task == k->first) {
		k->first = k->next;
		k->first_deadline_ms = k->next_deadline_ms;
	} else {
		reprieve(t, first);
	}
	k->next = k->next_deadline_ms = 0;
	k->cancels = false;
}

void dedup_free(struct tasks *t)
{
	struct dedup *d = t->dedup;
	if (!d)
		return;
	for (uint32_t i = 0; i < d->by_task.cap; i++) { /* a key may have two slots: it is freed through the one that comes last */
		struct exclusive *k = d->by_task.slots[i].key ? (struct exclusive *)(uintptr_t)d->by_task.slots[i].value : NULL;
		if (k && k->next)
			k->next = 0;
		else if (k)
			(void)mem_resize(t, k, sizeof *k, 0);
	}
	forwards_free(t);
	map64_free(&d->by_task, &t->memory);
	map64_free(&d->by_name, &t->memory);
	t->dedup = mem_resize(t, d, sizeof *d, 0);
}

static uint64_t retention_of(struct tasks *t, uint64_t task)
{
	uint32_t index;
	const struct hot *h = hot_find(t, task);
	if (h)
		return h->retention_ms;
	const struct task_segment *s = segment_of(t, task, &index);
	return t->options[class_options(segment_class(s, index))].retention_ms;
}

/* A task with steps is not replaced between two of them. */
static bool is_running(const struct hot *h)
{
	return is_held(h) || h->has_steps;
}

/* ---- proposals ---- */

bool exclusive_head_ok(const struct task_head *head, char text[256])
{
	const char *problem = NULL;
	if (head->group.len + head->after_group.len > 0)
		problem = "a unique, debounced or latest-wins task cannot be a member or the callback of a group";
	else if (head->dedup != DEDUP_UNIQUE && head->after.len + head->after_back.len > 0)
		problem = "a debounced or latest-wins task cannot wait for other tasks";
	else if (head->dedup == DEDUP_DEBOUNCE && head->delay_ms == 0)
		problem = "debounce requires a delay: the quiet time after the last submission";
	else if (head->debounce_max_ms > 0 && head->debounce_max_ms < head->delay_ms)
		problem = "debounce_max must not be shorter than the delay";
	if (problem)
		(void)snprintf(text, 256, "%s", problem);
	return !problem;
}

/* A schedule has a principal but no scope. The queue's name includes its vnet. */
static struct key_name name_of(const struct task_head *head, struct span queue, struct span type)
{
	const uint64_t fixed[5] = { head->dedup == DEDUP_LATEST_CANCEL ? DEDUP_LATEST : head->dedup, head->scope, head->principal.len,
				    queue.len, type.len };
	const struct span parts[] = { span_of(fixed, sizeof fixed), head->principal, queue, type, head->dedup_key };
	uint8_t sum[SHA256_BYTES];
	struct key_name name;
	struct sha256 s;
	sha256_begin(&s);
	for (size_t i = 0; i < COUNT_OF(parts); i++)
		if (parts[i].len > 0)
			sha256_add(&s, parts[i]);
	sha256_end(&s, sum);
	memcpy(&name, sum, sizeof name);
	return name;
}

static uint64_t debounce_max_ms(const struct task_head *head)
{
	if (head->debounce_max_ms)
		return head->debounce_max_ms;
	return MAX_OF(MIN_OF(head->delay_ms, NEVER / 16) * DEBOUNCE_MAX_FACTOR, (uint64_t)DEBOUNCE_MAX_LEAST_MS);
}

bool exclusive_is_waiting(struct tasks *t, const struct exclusive *k)
{
	if (tasks_is_withheld(t, k->first))
		return false;

	const struct hot *h = hot_find(t, k->first);
	return !h || (!is_running(h) && !h->settling && !h->cancelling);
}

void exclusive_prepare(struct tasks *t, const struct task_head *head, struct span type, struct span payload, struct submit_view *v)
{
	const struct queue *q = t->queues[v->fixed.queue - 1];
	struct rec_dedup *d = &v->dedup;
	v->fixed.version = REC_SUBMIT_FLOW;
	v->fixed.flags |= SUBMIT_DEDUP;
	*d = (struct rec_dedup){ .name = name_of(head, span_of(q->name, q->name_size), type), .mode = head->dedup };
	if (head->dedup == DEDUP_UNIQUE) {
		d->payload = payload_sum(head->payload, payload);
		return;
	}
	if (head->dedup != DEDUP_LATEST)
		d->deadline_ms = ms_after(v->fixed.submitted_ms, head->dedup == DEDUP_DEBOUNCE ? debounce_max_ms(head) : t->config.cancel_grace_ms);
	const struct exclusive *k = exclusive_find(t, d->name);
	if (k && exclusive_is_waiting(t, k))
		d->withheld = k->first;
}

uint64_t tasks_unique_holder(const struct tasks *t, const struct task_head *head, struct span queue)
{
	const struct exclusive *k = exclusive_find(t, name_of(head, queue, head->type));
	return k ? k->first : 0;
}

const struct exclusive *exclusive_holder(const struct tasks *t, const struct submit_view *v)
{
	return v->dedup.mode == DEDUP_UNIQUE ? exclusive_find(t, v->dedup.name) : NULL;
}

bool exclusive_needs_no_record(struct tasks *t, uint64_t task, const struct submit_view *v)
{
	const struct hot *h = hot_find(t, task);
	return !(h && h->settling) && v->once.key.at[0] == 0 && v->options.retention_ms <= retention_of(t, task);
}

bool exclusive_replaces(const struct tasks *t, const struct submit_view *v)
{
	const struct exclusive *k = exclusive_find(t, v->dedup.name);
	const struct hot *h = k ? hot_find(t, k->first) : NULL;
	return k && (k->unique || k->next || !h || !is_running(h));
}

void exclusive_proposed(struct tasks *t, const struct submit_view *v)
{
	if (v->dedup.withheld)
		task_withhold(t, task_object(t, v->dedup.withheld));
}

bool exclusive_is_replaceable(const struct tasks *t, uint64_t task)
{
	const struct exclusive *k = task ? ids_get(&t->dedup->by_task, task) : NULL;
	return k ? !k->unique && !k->parked : tasks_result_source(t, task) != task;
}

/* ---- a new task ---- */

void exclusive_retain(struct tasks *t, uint64_t task, uint64_t retention_ms)
{
	if (retention_ms <= retention_of(t, task))
		return;
	struct hot *h = task_object(t, task);
	h->retention_ms = retention_ms;
	h->fixed = true;
}

bool exclusive_blocker(struct tasks *t, const struct submit_view *v, struct dependency *out)
{
	const struct exclusive *k = exclusive_find(t, v->dedup.name);
	if (!k)
		return false;
	t->found.len = 0;
	buf_append(&t->found, &k->first, sizeof k->first);
	*out = (struct dependency){ .found = &t->found, .policy = ON_FAILURE_RUN };
	return true;
}

/* The key's next task, which is blocked, takes over what the waiters of `task` rely on. */
static void inherit(struct tasks *t, struct exclusive *k, uint64_t task, uint64_t deadline_ms)
{
	struct hot *next = hot_find(t, k->next);
	exclusive_retain(t, k->next, retention_of(t, task));
	forward_add(t, task, k->next, class_queue(next->class));
	k->next_deadline_ms = MIN_OF(k->next_deadline_ms, deadline_ms);
	next->ready_ms = MIN_OF(next->ready_ms, k->next_deadline_ms);
}

static void cancel_now(struct tasks *t, uint64_t task, uint64_t by, bool live)
{
	struct hot *h = task_object(t, task);
	const struct settlement s = { .time_ms = t->time_ms, .live = live, .replaced_by = by,
				      .outcome = { .task = task, .kind = OUTCOME_SUPERSEDED, .code = ERR_CANCELLED } };
	task_finish(t, task, h, h->class, &s);
}

static void supersede(struct tasks *t, struct exclusive *k, const struct rec_dedup *d)
{
	struct hot *h = task_object(t, k->first);
	const bool acts = t->begun && !h->settling && !h->cancelling;
	if (acts && !is_running(h)) {
		view_take(t, h);
		h->cancelling = true;
	}
	h->superseded = h->fixed = true; /* fixed: so that a checkpoint has the object */
	if (d->mode == DEDUP_LATEST_CANCEL && h->has_steps) {
		k->cancels = true;
		steps_cancel(t, h);
	} else if (d->mode == DEDUP_LATEST_CANCEL) {
		if (!h->cancel_noted)
			lease_store_cancel_deadline(h, d->deadline_ms);
		k->cancels = h->cancel_noted = h->cancelling = true;
	}
	if (acts && is_held(h) && h->cancelling) {
		lease_set_cancel_deadline(h, d->deadline_ms);
		task_signal_left(t, h, SIGNAL_CANCEL, ERR_CANCELLED, ms_between(t->time_ms, d->deadline_ms));
		phase_say(t, h, PHASE_CANCELLING, ERR_OK, span_str("a newer task replaces it"));
	}
	if (acts)
		view_timer(t, h);
}

void exclusive_accept(struct tasks *t, const struct submit_view *v, uint64_t task, bool live)
{
	const struct rec_dedup *d = &v->dedup;
	const uint64_t deadline_ms = d->mode == DEDUP_DEBOUNCE ? d->deadline_ms : NEVER;
	struct exclusive *k = exclusive_find(t, d->name);
	if (k && k->unique) { /* its task is ending, and the new one has a message for the next run */
		name_unlink(t, k);
		k->parked = true;
		k = NULL;
	}
	if (!k) {
		exclusive_add(t, &(struct exclusive){ .name = d->name, .first = task, .first_deadline_ms = deadline_ms, .payload = d->payload,
						      .unique = d->mode == DEDUP_UNIQUE });
		return;
	}
	const uint64_t waiting = k->next, waiting_deadline_ms = k->next_deadline_ms;
	k->next = task;
	k->next_deadline_ms = deadline_ms;
	map64_add(&t->dedup->by_task, task, (uintptr_t)k, &t->memory);
	if (waiting) {
		map64_remove(&t->dedup->by_task, map64_find(&t->dedup->by_task, waiting));
		flow_child_replaced(t, waiting, task);
		inherit(t, k, waiting, waiting_deadline_ms);
		cancel_now(t, waiting, task, live);
	}
	supersede(t, k, d);
	if (d->withheld == k->first || k->cancels)
		flow_child_replaced(t, k->first, task);
	if (d->withheld == k->first)
		cancel_now(t, k->first, 0, live);
	else if (live)
		exclusive_rejected(t, v);
}

void exclusive_rejected(struct tasks *t, const struct submit_view *v)
{
	struct hot *h = t->begun && v->dedup.withheld ? hot_find(t, v->dedup.withheld) : NULL;
	if (!h || h->final != TASK_UNKNOWN || !h->settling)
		return;
	view_leave(t, h);
	view_enter(t, h, t->time_ms, true);
}

/* ---- the end of a task ---- */

/* A replacement joins the back of its lane, so a key that is submitted often enough might never start. It goes to the front instead once
 * the tasks that it replaces have waited as long as the task that is there. */
static void keep_turn(struct tasks *t, struct hot *h, uint64_t since_ms)
{
	if (h->place != PLACE_RETURNED)
		return;
	view_leave(t, h);
	view_enter(t, h, t->time_ms, true);
	if (h->next && h->next->since_ms < since_ms) {
		view_leave(t, h);
		view_enter(t, h, t->time_ms, false);
	}
	h->since_ms = since_ms;
}

/* The parked key of the earlier run that this task waits for, or NULL. */
static struct exclusive *earlier_run(const struct tasks *t, const struct exclusive *k, const struct hot *h)
{
	const bool is_current_run = k->unique && !k->parked;
	if (!is_current_run || !h)
		return NULL;

	struct blocked_info blocked;
	const bool waits_for_open_task = h->blocked && tasks_blocked(t, h->task, &blocked) && blocked.open > 0;
	if (!waits_for_open_task)
		return NULL;

	struct exclusive *earlier = ids_get(&t->dedup->by_task, blocked.first);
	const bool has_same_name = earlier && memcmp(&earlier->name, &k->name, sizeof k->name) == 0;
	if (!has_same_name || !earlier->parked)
		return NULL;
	return hot_find(t, earlier->first)->final == TASK_UNKNOWN ? earlier : NULL;
}

bool exclusive_finish(struct tasks *t, uint64_t task, struct hot *h, uint32_t class, const struct settlement *s)
{
	struct exclusive *k = ids_get(&t->dedup->by_task, task);
	if (!k) {
		forward_ended(t, task, s->live);
		return false;
	}
	const struct exclusive parked = { .name = k->name, .first = task, .first_deadline_ms = NEVER, .payload = k->payload,
					  .unique = k->unique, .parked = true };
	struct settlement own = *s;
	uint64_t since_ms = 0;
	const bool gives_way = s->outcome.kind == OUTCOME_SUPERSEDED || (s->outcome.kind == OUTCOME_CANCELLED && k->cancels);
	if (task == k->first && k->next && gives_way && !s->replaced_by) {
		own.replaced_by = k->next;
		own.keep_ms = 0;
		inherit(t, k, task, h->attempts == 0 && s->outcome.attempt == 0 ? k->first_deadline_ms : NEVER);
		if (t->begun && h->state == TASK_READY)
			since_ms = h->since_ms ? h->since_ms : age_since(t, queue_at(t, class_queue(class)), task);
	}

	struct exclusive *earlier = earlier_run(t, k, h);
	key_leave(t, k, task);
	if (earlier) {
		earlier->parked = false;
		name_link(t, earlier);
	}
	task_finish(t, task, h, class, &own); /* comes back here, and finds no key */
	if (since_ms)
		keep_turn(t, hot_find(t, own.replaced_by), since_ms);
	if ((own.outcome.kind == OUTCOME_DEAD || own.keep_ms > 0) && hot_find(t, task))
		exclusive_add(t, &parked);
	return true;
}

void exclusive_redriven(struct tasks *t, uint64_t task)
{
	struct exclusive *k = ids_get(&t->dedup->by_task, task);
	struct forward *f = forward_to(t, task);
	if (f) {
		chain_leave(&f->ended);
		f->review_ms = 0;
	}
	if (k && exclusive_find(t, k->name)) {
		key_leave(t, k, task);
	} else if (k) {
		k->parked = false;
		name_link(t, k);
	}
}

void exclusive_forget(struct tasks *t, uint64_t task)
{
	struct exclusive *k = ids_get(&t->dedup->by_task, task);
	const struct forward *f = forward_to(t, task);
	if (f && !f->ended.in)
		forward_ended(t, task, false);
	if (k)
		key_leave(t, k, task);
}
