/* clientlib/client/worker.c: the tasks that this session holds. In the flow: DELIVER -> WORKER -> handler -> report.c.
 *
 * 1. A handler never has more tasks than its credit. What comes beyond, because that was lowered meanwhile, is given back.
 * 2. A task is held from its DELIVER on, also while it waits for its handler.
 * 3. After a resume the broker may deliver again what the cut swallowed. A lease that is held here, or whose settling report
 *    is not acknowledged yet, is not given to a handler twice.
 * 4. A task that is lost stays valid until its handler settles it; that settles nothing at the broker.
 * 5. A handler that returned within 200 us is trusted to be fast: the start of the next task then travels with other
 *    reports. Otherwise the start is on its way before the handler runs, so that a crash there counts as an attempt.
 *    That is also so for the tasks that start_is_urgent selects.
 *    Where the keeper bounds the delay of a start, the quickest handlers are timed in groups: the clock is a tenth of their cost. */
#include <time.h>

#include "client.h"
#include "clientlib/client/admin/key_pause.h"
#include "steps/hooks.h"
#include "wire/msg/head_again.h"
#include "wire/msg/submit_keys.h"
#include "worker/give_back.h"

enum { TIMED_GROUP = 8 };

/* ---- tasks ---- */

static struct hlk_task *task_alloc(struct worker *w)
{
	if (!w->free) {
		void **slabs = realloc(w->slabs, (w->slab_count + 1) * sizeof *slabs);
		uint32_t count = 1u << MIN_OF(w->slab_count, 7u);
		struct hlk_task *slab = calloc(count, sizeof *slab);
		ENSURE(slabs && slab);
		w->slabs = slabs;
		w->slabs[w->slab_count++] = slab;
		for (uint32_t i = 0; i < count; i++) {
			slab[i].next = w->free;
			w->free = &slab[i];
		}
	}
	struct hlk_task *task = w->free;
	w->free = task->next;
	return task;
}

struct delivery *delivery_new(struct hlk *c, size_t size)
{
	struct delivery *d = c->loop->spares.delivery;
	c->loop->spares.delivery = NULL;
	if (!d || d->capacity < size) {
		free(d);
		d = malloc(size_add(sizeof *d, size));
		ENSURE(d != NULL);
		d->capacity = size;
	}

	d->refs = 1;
	d->flow_keys = NULL;
	return d;
}

struct delivery *delivery_of(struct hlk *c, struct frame *frame, uint8_t **payloads)
{
	/* A payload grows by up to 8 bytes, and its item takes 16 in the message. */
	const size_t meta_room = (frame->meta.len | 7) + 1;
	struct delivery *d = delivery_new(c, size_add(meta_room + meta_room / 2, frame->payload.len));
	memcpy(d->bytes, frame->meta.data, frame->meta.len);
	frame->meta = span_of(d->bytes, frame->meta.len);
	*payloads = d->bytes + meta_room;
	return d;
}

void delivery_drop(struct hlk *c, struct delivery *d)
{
	if (--d->refs > 0)
		return;
	free(d->flow_keys);
	if (c->loop->spares.delivery || d->capacity > SPARE_BYTES_MAX)
		free(d);
	else
		c->loop->spares.delivery = d;
}

void task_free(struct hlk_task *task)
{
	struct worker *w = &task->client->worker;
	if (task->users > 0) {
		task->ended = task->lost = true;
		task->signals = 0;
		chain_leave(&task->waiting);
		return;
	}
	if (task->start_answer == START_ASKED)
		start_wait_ends(task, START_UNANSWERED);
	if (ids_get(&w->tasks, task->info.id) == task)
		(void)ids_take(&w->tasks, task->info.id);
	*(task->prev ? &task->prev->next : &w->live) = task->next;
	if (task->next)
		task->next->prev = task->prev;
	shape_release_task(task);
	if (task->deferred) /* spares nearly every task the call */
		free(task->deferred);
	if (task->fetch)
		fetch_free(task->client, task->fetch);
	delivery_drop(task->client, task->delivery);
	chain_leave(&task->waiting);
	if (task->batch)
		batch_leave(task);
	task->entry->credit->coming -= !task->known;
	entry_hold(task->client, task->entry, -1);
	task->handler_thread = 0;
	task->client = NULL; /* a second settling of it is noticed */
	task->next = w->free;
	w->free = task;
}

bool task_use(struct hlk_task *task)
{
	bool shared = task->client->loop->shared.on;
	task->users += shared;
	return shared;
}

void task_unuse(struct hlk_task *task)
{
	if (--task->users == 0 && task->ended)
		task_free(task);
}

const struct hlk_task_info *hlk_task_info(const struct hlk_task *task)
{
	return &task->info;
}

void hlk_task_set_ctx(struct hlk_task *task, void *ctx)
{
	task->ctx = ctx;
}

void *hlk_task_ctx(const struct hlk_task *task)
{
	return task->ctx;
}

/* So many tasks at most are ours, those included whose report has no answer yet. */
static uint32_t held_count(const struct worker *w)
{
	uint32_t count = w->item_kept + w->undone + w->spill_count;
	for (const struct hlk_task *t = w->live; t; t = t->next)
		count += !t->lost;
	return count;
}

struct task_ref *worker_held(const struct worker *w, bool begun_only, uint32_t *count)
{
	uint32_t n = 0, cap = held_count(w) + 1;
	struct task_ref *refs = calloc(cap, sizeof *refs);
	ENSURE(refs != NULL);
	for (const struct hlk_task *t = w->live; t; t = t->next)
		if (!t->lost && (t->known || !begun_only))
			refs[n++] = (struct task_ref){ t->info.id, t->info.attempt, t->epoch };
	for (const struct report_frame *f = w->first; f; f = f->next)
		for (uint32_t i = 0; i < f->count; i++)
			if (!f->keys[i].done && f->keys[i].verb != REPORT_YIELD /* its task is here, or settled */ &&
			    !(begun_only && f->keys[i].verb == REPORT_RELEASE))
				refs[n++] = f->keys[i].ref;
	n += report_spill_refs(w, refs + n);
	ENSURE(n < cap);
	*count = n;
	return refs;
}

/* ---- delivery ---- */

/* Strings of a verified FlatBuffer end in a zero byte that is part of the buffer. */
static const char *text_of(struct span s)
{
	return s.data ? (const char *)s.data : "";
}

static bool starts_alone(const struct hlk *c, const struct msg_deliver *m)
{
	if (c->session.features & FEATURE_ISOLATION)
		return m->start_alone;

	/* An older broker does not say which tasks have lost a worker, so any redelivery may have. */
	for (uint32_t i = 0; i < m->count; i++)
		if (m->items[i].attempt > 1)
			return true;
	return false;
}

static struct hlk_task_info info_of(const struct msg_deliver *m, const struct task_head *head, struct delivery *d)
{
	for (uint32_t i = 0; i < head->header_count; i++)
		d->headers[i] = (struct hlk_header){ text_of(head->headers[i].name), text_of(head->headers[i].value) };
	d->head = m->head;
	d->after = head->after;
	d->start = (struct start_rules){ .first = m->start_first || m->await_start, .awaited = m->await_start,
					 .single_attempt = head->max_attempts == 1, .arrived_ms = m->await_start ? client_clock_ms() : 0,
					 .by_ms = m->expires_ms ? client_clock_ms() + m->expires_ms : 0 };
	const char *type = text_of(head->type);
	const char *own = head->queue.len ? text_of(head->queue) : type;
	const bool once = m->once || head->redelivery == REDELIVERY_NEVER;
	return (struct hlk_task_info){
		.type = type, .queue = m->queue.len ? text_of(m->queue) : own, .key = text_of(head->key),
		.trace = text_of(head->trace), .correlation = text_of(head->correlation),
		.fingerprint = head->fingerprint, .execution_ms = head->execution_ms, .priority = head->priority + 1,
		.headers = d->headers, .header_count = head->header_count, .parent = head->parent,
		.never_again = once, .group = text_of(head->group), .kind = head->payload,
		.after_group = text_of(head->after_group), .principal = text_of(m->principal),
		.flow_key = text_of(head->flow_key), .cost = MAX_OF(head->cost, 1u),
		.last_attempt = m->last_attempt || once, /* an older broker does not set the field */
	};
}

static bool is_repeat(const struct worker *w, const struct task_ref *ref)
{
	const struct hlk_task *held = ids_get(&w->tasks, ref->task);
	if (held && !held->lost && held->info.attempt == ref->attempt && held->epoch == ref->epoch)
		return true;
	return report_pending(w, ref);
}

int64_t worker_clock_us(void)
{
	struct timespec t;
	(void)clock_gettime(CLOCK_MONOTONIC, &t);
	return (int64_t)t.tv_sec * 1000000 + t.tv_nsec / 1000;
}

static void report_plain(struct hlk_task *task, enum report_verb verb)
{
	const struct report_item item = { .verb = (uint8_t)verb };
	report_add(task, &item, (struct span){ NULL, 0 });
}

static struct hlk_task *task_new(struct hlk *c, struct entry *e, struct delivery *d, uint32_t epoch)
{
	struct worker *w = &c->worker;
	struct hlk_task *task = task_alloc(w);
	task->client = c;
	task->prev = NULL;
	task->next = w->live;
	if (w->live)
		w->live->prev = task;
	w->live = task;
	task->delivery = d;
	d->refs++;
	task->entry = e;
	task->ctx = NULL;
	task->epoch = epoch;
	task->started = task->lost = task->paused = task->known = task->cancelled = task->aborted = task->ended = task->taken = false;
	task->recalled = task->offer_declined = false;
	task->offer = task->question = 0;
	task->deferred = NULL;
	task->start_answer = START_NOT_ASKED;
	task->signals = 0;
	task->progress = 0;
	task->fetch = NULL;
	task->forgotten_ms = 0;
	task->arrived_ms = c->now_ms;
	task->object = NULL;
	e->credit->coming++;
	entry_hold(c, e, 1);
	return task;
}

void worker_queue(struct hlk *c, struct hlk_task *task)
{
	if (task->entry->batcher)
		batch_add(task);
	else if (task->entry->threads)
		pool_add(task->entry->threads, task);
	else
		chain_append(&c->handlers.tasks, &task->waiting);
}

static int64_t call_handler(struct hlk *c, struct hlk_task *task, int64_t before_us)
{
	struct entry *e = task->entry;
	bool quick = e->fast && (e->manual_start || !start_is_urgent(task, c->loop->shared.on));
	if (!e->manual_start && quick && e->threads)
		report_start_held(task);
	else if (!e->manual_start)
		report_start(task);
	if (!quick) {
		(void)client_now(c);
		client_flush(c);
		before_us = worker_clock_us();
	}
	task->handler_thread = pthread_self();
	bool opened = loop_open(c->loop, true);
	e->task(c, task, e->ctx);
	callback_leave(c, opened);
	task->handler_thread = 0; /* if the task was freed, its slab is still there */
	if (task->steps)
		steps_finish(task);
	if (task_is_unsettled(task))
		unsettled_task(task);
	if (e->untimed > 0 && opened && c->handlers.tasks.first && !e->threads) {
		e->untimed--;
		return before_us;
	}
	int64_t after_us = worker_clock_us();
	e->fast = after_us - before_us <= FAST_HANDLER_US;
	e->untimed = after_us - before_us <= FAST_HANDLER_US / (2 * TIMED_GROUP) ? TIMED_GROUP - 1 : 0;
	c->now_ms = after_us / 1000;
	return after_us;
}

int64_t worker_hand_over(struct hlk *c, struct hlk_task *task, int64_t before_us)
{
	struct credit *credit = task->entry->credit;
	if (task->entry->gone) {
		worker_give_back(c, task->entry);
		return before_us;
	}
	if ((credit->manual && credit->limit == 0) || (task->delivery->start.first && start_is_barred(task))) {
		give_back_task(task);
		return before_us;
	}
	bool used = task_use(task);
	task->known = true;
	task->entry->offer_due_ms = 0;
	if (task->fetch)
		fetch_handed(c, task->fetch);
	credit->coming--;
	credit->limit -= credit->manual;
	if (!c->blobs.shapes || shape_expand_task(c, task))
		before_us = call_handler(c, task, before_us);
	else
		credit->limit += credit->manual;
	if (used)
		task_unuse(task);
	return before_us;
}

/* The keys of a list as C strings, each at the offset of its length byte. */
static char *flow_key_texts(struct span list)
{
	char *texts = calloc(list.len, 1);
	ENSURE(texts != NULL);
	for (char *at = texts; list.len > 0;) {
		const struct span key = submit_keys_next(&list);
		memcpy(at, key.data, key.len);
		at += key.len + 1;
	}
	return texts;
}

static void deliver_items(struct hlk *c, struct entry *e, const struct msg_deliver *m, struct span payload, struct delivery *d,
			  uint8_t *payloads)
{
	struct worker *w = &c->worker;
	struct span flow_keys = m->flow_keys;
	size_t at = 0;
	for (uint32_t i = 0; i < m->count; i++) {
		const struct deliver_item *item = &m->items[i];
		if (flow_keys.len > 0) {
			d->info.flow_key = d->flow_keys + (flow_keys.data - m->flow_keys.data);
			(void)submit_keys_next(&flow_keys);
		}
		if (item->task == 0) {
			net_fail(c, HLK_MALFORMED, "the broker delivered a task with the invalid id 0");
			return;
		}
		const struct task_ref ref = { item->task, item->attempt, m->epoch };
		const uint8_t *data = delivery_place(&payloads, span_sub(payload, at, item->size));
		at += item->size;
		w->credit_dirty = true;
		if (e && e->item > 0)
			e->credit->granted -= e->credit->granted > 0;
		if (e)
			e->received++;
		if (is_repeat(w, &ref))
			continue;
		const struct hlk_task *before = ids_get(&w->tasks, item->task);
		if (before) /* whoever gets it again has lost it before */
			worker_lost(c, &(struct task_ref){ item->task, before->info.attempt, before->epoch });
		if (!e || entry_room(e) == 0 || (w->pauses && key_pause_holds(c, &d->info))) {
			give_back_delivery(c, &ref, d->info.never_again);
			continue;
		}
		e->taken++;
		struct hlk_task *task = task_new(c, e, d, m->epoch);
		task->info = d->info;
		task->info.id = item->task;
		task->info.attempt = item->attempt;
		task->info.payload = data;
		task->info.size = item->size;
		task->info.yielded = m->yield_count ? m->yields[i] : 0;
		task->next_yield = 0;
		ids_put(&w->tasks, item->task, task);
		const bool is_ready = d->info.kind == HLK_INLINE && !c->fetches.line.first;
		if (is_ready || !fetch_task(c, task))
			worker_queue(c, task);
	}
}

bool worker_can_hand_over(const struct hlk *c)
{
	const struct chain_node *first = c->handlers.tasks.first;
	const struct hlk_task *task = first ? CONTAINER_OF(first, struct hlk_task, waiting) : NULL;
	return task && task->start_answer != START_ASKED && task->offer == 0 && !batch_is_starting(c);
}

void worker_run_handlers(struct hlk *c)
{
	struct handlers *h = &c->handlers;
	const bool batch_has_turn = batch_is_starting(c);
	int64_t time_us = worker_clock_us();
	for (uint32_t left = c->worker.tasks.count + 1; left > 0; left--) { /* steps under them bring more */
		if (h->notices.len > 0)
			notices_run(c, &h->notices);
		if (h->signalled.first)
			signals_run(c);
		if (c->loop->shared.keeper.serving) /* handlers are slow: after a stop, the next one is not begun */
			worker_wind_down(c->loop->shared.client);
		if (!h->tasks.first || batch_has_turn)
			return;
		struct hlk_task *task = CONTAINER_OF(h->tasks.first, struct hlk_task, waiting);
		if (task->offer != 0 || (task->delivery->start.awaited && !task->entry->manual_start && start_turn_wait(task)))
			return;
		chain_leave(&task->waiting);
		handler_enter(c);
		time_us = worker_hand_over(c, task, time_us);
		handler_leave(c);
	}
}

void worker_deliver(struct hlk *c, const struct frame *from)
{
	struct frame frame = *from;
	uint8_t *payloads;
	struct delivery *d = delivery_of(c, &frame, &payloads);
	struct msg *m = spare_msg_take(&c->loop->spares);
	struct task_head head __attribute__((uninitialized)); /* two kilobytes, which task_head_reread fills */
	char text[128] __attribute__((uninitialized));
	enum err e = msg_decode(&frame, m, text);
	if (e != ERR_OK) {
		net_fail(c, (int)e, "the broker sent a bad DELIVER: %s", text);
	} else if (m->deliver.entry > 0 && m->deliver.entry <= c->worker.last_entry) {
		struct entry *entry = worker_entry(c, m->deliver.entry);
		task_head_reread(m->deliver.head, &head); /* msg_decode has verified it */
		d->info = info_of(&m->deliver, &head, d);
		d->start.alone = starts_alone(c, &m->deliver);
		if (m->deliver.flow_keys.len > 0)
			d->flow_keys = flow_key_texts(m->deliver.flow_keys);
		deliver_items(c, entry, &m->deliver, frame.payload, d, payloads);
	} else {
		net_fail(c, HLK_MALFORMED, "the broker delivered to registration %u, which does not exist", m->deliver.entry);
	}
	spare_msg_return(&c->loop->spares, m);
	delivery_drop(c, d);
}

/* ---- connections ---- */

/* The signal may settle any task, so the tasks are named first and each is looked up again. */
static void lose_all(struct hlk *c, bool once_too)
{
	struct worker *w = &c->worker;
	uint32_t count = 0, left;
	for (const struct hlk_task *t = w->live; t; t = t->next)
		count += !t->lost && (once_too || !t->info.never_again);
	struct task_ref *refs = calloc((size_t)count + 1, sizeof *refs);
	ENSURE(refs != NULL);
	left = count;
	w->forgot = w->forgot || count > 0;
	for (const struct hlk_task *t = w->live; t; t = t->next) /* newest first: fill from the end */
		if (!t->lost && (once_too || !t->info.never_again))
			refs[--left] = (struct task_ref){ t->info.id, t->info.attempt, t->epoch };
	for (uint32_t i = 0; i < count; i++)
		worker_lost(c, &refs[i]);
	free(refs);
}

/* The first one may have been swallowed, and a broker that was restarted has forgotten how far it was. */
static void say_begun(struct hlk_task *task, bool resumed)
{
	const struct report_item progress = { .verb = REPORT_PROGRESS, .app_code = task->progress };
	report_plain(task, REPORT_START);
	if (!resumed && task->progress > 0)
		report_add(task, &progress, (struct span){ NULL, 0 });
	if (!resumed && task->paused)
		report_plain(task, REPORT_PAUSED);
	time_limit_up(task);
}

/* What a broker that was restarted does not give back to us comes as lost, in answer to the names of all that we hold. */
void worker_up(struct hlk *c, bool resumed, bool keeps)
{
	struct worker *w = &c->worker;
	w->returning = true;
	if (!resumed && !(keeps && held_count(w) <= LIMIT_SERVE_HELD))
		lose_all(c, false); /* but for tasks that are handed out once: every broker keeps those */
	w->held_due = ((resumed || keeps) && w->last_entry > 0) || held_count(w) > 0;
	w->unclaimed = !resumed && w->live && c->session.features & FEATURE_SERVED;
	entries_up(c, resumed);
	w->returning = false;
	report_up(c);
	for (struct hlk_task *t = w->live; t; t = t->next)
		if (t->started && !t->lost)
			say_begun(t, resumed);
}

void worker_moved(struct hlk *c)
{
	lose_all(c, true);
	report_moved(c);
}

void worker_close(struct hlk *c)
{
	struct worker *w = &c->worker;
	while (w->live)
		task_free(w->live);
	key_pauses_free(c);
	report_close(c);
	entries_sweep(c);
	ENSURE(w->entry_count == 0);
	for (uint32_t i = 0; i < w->slab_count; i++)
		free(w->slabs[i]);
	free(w->entries);
	free(w->slabs);
	map64_free(&w->tasks, NULL);
}
