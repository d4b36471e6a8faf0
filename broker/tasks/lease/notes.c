/* broker/tasks/lease/notes.c: leases that outlive the broker. See lease.h for the flow.
 *
 * A lease is volatile (ADR 4). Two kinds are noted in the log all the same: those of tasks that are handed out once, before they leave; and
 * soft ones, of what was begun over a second ago by a client that comes back with what it holds. Workers claim the others (claims/).
 *
 * Invariants
 *  1. A note is of one attempt and one session. It goes with the record that ends the attempt; where a task goes back without one, a note
 *     of that end follows within LOOK_MS.
 *  2. At a start a noted task is in limbo, and only who held it gets it, under the same token. Else a soft one goes back to the front of
 *     its lane as one that may have run (start.h), one that is handed out once is LOST.
 *     If the worker returns without an at-most-once task, that goes back only if it cannot have reached the worker: see never_arrived.
 *     A lease without a Start is noted too, unless its worker awaits the answer to a Start: the worker may have died in that task.
 *  3. Among the tasks of a holder those whose note is right come first: who looks for the others begins at the end.
 *  4. A run that has used an attempt without a failure (hot.unsure) stands in the task's note. Between leases, that is a note without a
 *     session. It follows within LOOK_MS, and a restart does not wait for its worker. */
#include "lease.h"

#include "roster.h"
#include "broker/tasks/edit/freeze.h"
#include "broker/tasks/flow/hooks.h"
#include "broker/tasks/life.h"
#include "start.h"

/* SEEN_MS: short work has been done by then.
 * HEARD_MS: whose time ran out while nobody could hear him has so long to say what he has. */
enum { LOOK_MS = 250, SEEN_MS = 1000, LOOKS_MAX = 8192, NOTES_MAX = 4096, HEARD_MS = 1000 };

struct waiting { uint64_t key, task; }; /* in limbo, for that session */

/* ---- holders ---- */

void tasks_holder_known(struct holder *holder, uint64_t key, uint64_t old_key, struct span name)
{
	holder->key = key;
	holder->old_key = old_key;
	free(holder->name);
	holder->name = strndup(name.len ? (const char *)name.data : "", MIN_OF(name.len, (size_t)63));
	ENSURE(holder->name != NULL);
}

void tasks_holder_keeps(struct holder *holder)
{
	struct leases *x = &holder->tasks->leases;
	if (holder->keeps)
		return;
	holder->keeps = true;
	holder->before = x->last;
	*(x->last ? &x->last->behind : &x->first) = holder;
	x->last = holder;
	x->holders++;
}

static void holder_unlink(struct leases *x, struct holder *holder)
{
	*(holder->before ? &holder->before->behind : &x->first) = holder->behind;
	*(holder->behind ? &holder->behind->before : &x->last) = holder->before;
	holder->before = holder->behind = NULL;
	holder->keeps = false;
	x->holders--;
}

void holder_gone(struct tasks *t, struct holder *holder)
{
	if (holder->keeps)
		holder_unlink(&t->leases, holder);
}

void holder_free(struct tasks *t, struct holder *holder)
{
	free(holder->name);
	free(holder->lost);
	free(holder->own_host);
	(void)mem_resize(t, holder, sizeof *holder, 0);
	t->holders--;
}

/* ---- notes ---- */

static struct rec_lease_note note_of(const struct hot *h, enum lease_kind kind)
{
	const struct life *l = h->life;
	return (struct rec_lease_note){
		.task = h->task, .key = h->holder ? h->holder->key : 0, .attempt = h->acquired, .epoch = h->epoch,
		.execution_ms = h->execution_ms, .overrun_ms = h->overrun_ms, .heartbeat_ms = l ? l->heartbeat_ms : 0,
		.silence_ms = l ? l->silence_ms : 0, .cancel_ms = h->cancelling ? h->cancel_ms : 0, .kind = (uint8_t)kind,
		.unsure = h->unsure, .holder_kind = h->holder && h->holder->detached ? LEASE_DETACHED : 0,
		.principal = h->holder ? h->holder->principal : 0,
	};
}

/* A client omits the list of its leases when it has too many, which must not be mistaken for holding none. */
static void add_hints(const struct tasks *t, const struct hot *h, struct rec_lease_note *note)
{
	note->awaits_start = note->unstarted && h->awaits_start && t->leases.hands_over; /* see lease_may_start */
	note->stopped_epoch = note->unstarted && h->holder->leases <= LIMIT_SERVE_HELD / 8 ? t->config.epoch : 0;
}

static void due_in(struct tasks *t, uint64_t at_ms)
{
	t->leases.due_ms = MIN_OF(t->leases.due_ms, at_ms);
}

void lease_given(struct tasks *t, uint64_t now_ms)
{
	due_in(t, now_ms + LOOK_MS);
}

void lease_changed(struct tasks *t, struct hot *h, uint64_t now_ms)
{
	if (!h->life || h->life->noted != NOTE_RIGHT || !h->holder)
		return;
	h->life->noted = NOTE_OLD;
	hot_unlink(&h->holder->held, h);
	hot_push_back(&h->holder->held, h);
	due_in(t, now_ms + LOOK_MS);
}

void lease_note_unsure(struct tasks *t, const struct hot *h, uint64_t now_ms)
{
	const struct rec_lease_note note = { .task = h->task, .attempt = h->acquired, .kind = LEASE_SOFT, .unstarted = true, .unsure = true };
	buf_append(&t->leases.over, &note, sizeof note);
	due_in(t, now_ms + LOOK_MS);
}

/* The note of an at-most-once lease goes to the log at once. No older note that still waits may replace it there. */
static void withdraw_waiting_notes(struct tasks *t, uint64_t task)
{
	struct rec_lease_note *notes = (void *)t->leases.over.data;
	for (size_t i = 0; i < t->leases.over.len / sizeof *notes; i++)
		if (notes[i].task == task)
			notes[i].kind = LEASE_OVER;
}

void lease_give_back(struct tasks *t, struct hot *h, uint64_t now_ms)
{
	if (roster_is_used(t) && is_logged_run(h)) {
		lease_take_back(t, h, now_ms);
		return;
	}

	if (h->life && h->life->noted != NOTE_NONE) {
		const struct rec_lease_note over = { .task = h->task, .attempt = h->acquired, .epoch = h->epoch, .kind = LEASE_OVER };
		buf_append(&t->leases.over, &over, sizeof over);
		due_in(t, now_ms + LOOK_MS);
	}
	if (h->unsure)
		lease_note_unsure(t, h, now_ms);
	view_leave(t, h);
	view_enter(t, h, now_ms, true);
}

void lease_take_back(struct tasks *t, struct hot *h, uint64_t now_ms)
{
	if (!roster_is_used(t)) {
		lease_give_back(t, h, now_ms);
		return;
	}
	life_of(t, h)->taken_back = true;
	orphan_add(t, h);
}

/* Orphans are proposed in the reverse order, so the record of the first one is applied last. */
void lease_note_loss(struct holder *holder, const struct hot *h)
{
	if (h->life && h->life->never && h->life->left && !holder->first_loss)
		holder->first_loss = h->task;
}

static bool hands_over(const struct tasks *t, const struct hot *h)
{
	return t->leases.hands_over || tasks_is_frozen(t, class_queue(h->class));
}

/* Its worker may have run it and died before it reported the start. Much time can pass before the broker notices and counts that. */
static bool may_have_run_unreported(const struct hot *h)
{
	if (h->life && h->life->never)
		return false;
	return h->holder->lost ? may_have_started(h) : !h->awaits_start;
}

static bool lasts(const struct tasks *t, struct hot *h, uint64_t now_ms)
{
	if (h->settling || hands_over(t, h))
		return !h->settling;
	if (h->state != TASK_STARTED && !may_have_run_unreported(h))
		return false;
	if (h->state != TASK_STARTED && h->holder->lost)
		return true;

	if (h->seen_ms == 0)
		h->seen_ms = (uint32_t)now_ms | 1;
	return (uint32_t)now_ms - h->seen_ms + 1 >= SEEN_MS;
}

/* Takes what has been begun long enough ago to the notes, and to the front. True: there is more to be noted, now or later. */
static bool holder_look(struct tasks *t, struct holder *holder, uint64_t now_ms, uint32_t max, uint32_t *looked)
{
	struct hot *h = holder->held.last, *before;
	size_t from = t->scratch_items.len / sizeof(struct rec_lease_note), end = from;
	bool more = false;
	for (; h && !(h->life && h->life->noted == NOTE_RIGHT); h = before, ++*looked) {
		before = h->prev;
		if (!lasts(t, h, now_ms) || end == max) {
			more = true;
			continue;
		}
		struct rec_lease_note note = note_of(h, h->life && h->life->never ? LEASE_ONCE : LEASE_SOFT);
		note.unstarted = h->state != TASK_STARTED;
		if (hands_over(t, h) && !holder->detached)
			add_hints(t, h, &note);
		buf_append(&t->scratch_items, &note, sizeof note);
		end++;
	}
	for (; from < end; from++) { /* the last lease came first: each goes in front of those before it */
		struct hot *noted = hot_find(t, ((const struct rec_lease_note *)(const void *)t->scratch_items.data)[from].task);
		hot_unlink(&holder->held, noted);
		hot_insert_after(&holder->held, h, noted);
		life_of(t, noted)->noted = NOTE_RIGHT;
	}
	return more;
}

/* Version 0.5.0 would take the note of a detached lease for that of a task which has not started. */
static uint8_t version_of(const struct rec_lease_note *notes, uint32_t count)
{
	for (uint32_t i = 0; i < count; i++)
		if (lease_note_is_detached(&notes[i]))
			return REC_LEASE_DETACHED;
	return REC_LEASE_NOTES;
}

static bool notes_append(struct log *log, const struct rec_lease_note *notes, uint32_t count, uint8_t flags, uint64_t *addr)
{
	const struct rec_lease head = { .version = version_of(notes, count), .flags = flags, .count = count };
	uint8_t *body = log_append(log, REC_LEASE, sizeof head + count * sizeof *notes, addr);
	if (!body)
		return false;
	memcpy(body, &head, sizeof head);
	memcpy(body + sizeof head, notes, count * sizeof *notes);
	return true;
}

bool lease_note_now(struct tasks *t, struct log *log, struct hot *h, uint64_t *addr)
{
	const struct rec_lease_note note = note_of(h, h->life->never ? LEASE_ONCE : LEASE_SOFT);
	if (!notes_append(log, &note, 1, 0, addr))
		return false;

	if (h->unsure)
		withdraw_waiting_notes(t, h->task);
	h->life->noted = NOTE_RIGHT;
	return true;
}

static uint32_t notes_room(struct log *log)
{
	size_t room = log_append_room(log), fixed = sizeof(struct rec_lease) + 2 * (size_t)LOG_RECORD_HEADER;
	return room <= fixed ? 0 : (uint32_t)MIN_OF((room - fixed) / sizeof(struct rec_lease_note), (size_t)NOTES_MAX);
}

/* One record for all that there is to say. Holders take turns, so that the work of one look is bounded. */
static void leases_look(struct tasks *t, struct log *log, uint64_t now_ms, uint32_t looks_max)
{
	struct leases *x = &t->leases;
	uint32_t max = notes_room(log), looked = 0, left = x->holders;
	size_t over = MIN_OF(x->over.len, max * sizeof(struct rec_lease_note));
	t->scratch_items.len = 0;
	buf_append(&t->scratch_items, x->over.data, over);
	buf_consume(&x->over, over);
	bool more = x->over.len > 0;
	for (; left > 0 && looked < looks_max; left--, looked++) {
		struct holder *holder = x->first;
		if (holder->detached && holder->leases == 0) {
			detached_free(t, holder);
			continue;
		}

		holder_unlink(x, holder);
		tasks_holder_keeps(holder);
		more = holder_look(t, holder, now_ms, max, &looked) || more;
	}
	uint32_t count = (uint32_t)(t->scratch_items.len / sizeof(struct rec_lease_note));
	if (count > 0) {
		uint64_t addr;
		bool appended = notes_append(log, (const void *)t->scratch_items.data, count, 0, &addr);
		ENSURE(appended); /* there was room for all of them */
	}
	if (more || left > 0)
		due_in(t, now_ms + LOOK_MS);
}

static struct hot *in_limbo(const struct tasks *t, uint64_t task)
{
	struct hot *h = task ? hot_find(t, task) : NULL;
	return h && h->place == PLACE_LIMBO && !h->settling ? h : NULL;
}

/* This epoch has left alone the leases whose workers have not returned yet, so what the last stop said of them still holds. */
static void pass_on_hints(struct tasks *t)
{
	const struct waiting *all = (const void *)t->leases.limbo.data;
	for (size_t i = 0; i < t->leases.limbo.len / sizeof *all; i++) {
		const struct hot *h = in_limbo(t, all[i].task);
		if (!h || !h->life->never || h->life->lease->note.stopped_epoch == 0 || h->life->lease->note.stopped_epoch + 1 != t->config.epoch)
			continue;
		struct rec_lease_note note = h->life->lease->note;
		note.stopped_epoch = t->config.epoch;
		buf_append(&t->leases.over, &note, sizeof note);
	}
}

void tasks_hand_over(struct tasks *t, struct log *log, uint64_t now_ms)
{
	if (!t->leases.hands_over)
		pass_on_hints(t);
	t->leases.hands_over = true;
	if (t->flow)
		(void)flow_propose_levels(t, log);
	bool has_noted_all;
	do
		has_noted_all = tasks_note_frozen(t, log, now_ms);
	while (t->scratch_items.len == NOTES_MAX * sizeof(struct rec_lease_note));

	if (has_noted_all)
		roster_close(t, log);
}

bool tasks_note_frozen(struct tasks *t, struct log *log, uint64_t now_ms)
{
	const uint32_t room = notes_room(log);
	leases_look(t, log, now_ms, UINT32_MAX);
	return t->scratch_items.len < room * sizeof(struct rec_lease_note);
}

/* ---- tasks that are handed out once ---- */

bool tasks_commit_room(struct log *log, uint32_t count)
{
	return notes_room(log) >= count;
}

void tasks_commit_leases(struct tasks *t, struct log *log, uint64_t first_task, uint32_t count)
{
	t->scratch_items.len = 0;
	for (uint32_t i = 0; i < count; i++) {
		struct hot *h = hot_find(t, first_task + i);
		ENSURE(h && h->place == PLACE_HELD);
		if (h->unsure)
			withdraw_waiting_notes(t, h->task);
		struct life *l = life_of(t, h);
		l->never = true;
		l->left = false;
		l->noted = NOTE_OLD; /* when it begins is not known yet */
		struct rec_lease_note note = note_of(h, LEASE_ONCE);
		note.unstarted = h->holder->keeps; /* such a client repeats its Start after a restart */
		buf_append(&t->scratch_items, &note, sizeof note);
	}
	uint64_t addr;
	bool appended = notes_append(log, (const void *)t->scratch_items.data, count, LEASE_LEAVES, &addr);
	ENSURE(appended); /* tasks_commit_room */
}

bool tasks_commit_leave(struct tasks *t, uint64_t task, uint32_t attempt, const struct holder *holder)
{
	struct hot *h = hot_find(t, task);
	if (!h || h->place != PLACE_HELD || h->holder != holder || h->acquired != attempt || h->settling)
		return false;
	h->life->left = true;
	return true;
}

/* No worker has seen this at-most-once task, so the record that orphans_propose writes makes it ready again. */
static void return_unsent(struct tasks *t, struct hot *h)
{
	h->life->left = false;
	h->state = TASK_LEASED; /* in limbo it counts as started */
	orphan_add(t, h);
}

void tasks_commit_undo(struct tasks *t, struct log *log, uint64_t task, uint32_t attempt, uint64_t now_ms)
{
	struct hot *h = hot_find(t, task);
	if (!h || h->place != PLACE_HELD || h->acquired != attempt || h->settling || h->life->left)
		return;
	return_unsent(t, h);
	orphans_propose(t, log, NULL, "", now_ms);
}

/* ---- apply ---- */

void lease_set(struct tasks *t, struct hot *h, const struct rec_lease_note *note)
{
	struct life *l = life_of(t, h);
	if (!l->lease) {
		l->lease = mem_resize(t, NULL, 0, sizeof *l->lease);
		*l->lease = (struct lease){ .next = t->leases.all };
		t->leases.count++;
		if (t->leases.all)
			t->leases.all->prev = l->lease;
		t->leases.all = l->lease;
	}
	l->lease->note = *note;
}

void lease_drop(struct tasks *t, struct life *l)
{
	struct lease *lease = l->lease;
	if (!lease)
		return;
	t->leases.count--;
	*(lease->prev ? &lease->prev->next : &t->leases.all) = lease->next;
	if (lease->next)
		lease->next->prev = lease->prev;
	l->lease = mem_resize(t, lease, sizeof *lease, 0);
}

static void apply_note(struct tasks *t, const struct rec_lease_note *note)
{
	uint32_t class;
	struct hot *h;
	if (!task_open(t, note->task, &class, &h))
		return;
	if (note->kind != LEASE_OVER) {
		lease_set(t, h ? h : hot_new(t, note->task, class), note);
		return;
	}
	const struct lease *known = h && h->life ? h->life->lease : NULL;
	if (known && known->note.attempt == note->attempt && known->note.epoch == note->epoch)
		lease_drop(t, h->life);
}

/* Of version 1: a session with its tasks that are handed out once. */
static void apply_first(struct tasks *t, const struct rec_lease *head, const struct rec_lease_item *item)
{
	const struct rec_lease_note note = { .task = item->task, .key = head->key, .attempt = item->attempt, .epoch = item->epoch,
					     .kind = LEASE_FIRST };
	apply_note(t, &note);
	struct hot *h = hot_find(t, item->task);
	if (!h || h->final != TASK_UNKNOWN)
		return;
	h->attempts = MAX_OF(h->attempts, item->attempt);
	h->acquired = MAX_OF(h->acquired, h->attempts);
}

void apply_lease(struct tasks *t, const struct log_record *record, bool live)
{
	struct reader r = { .rest = record->body };
	struct rec_lease head;
	read_into(&r, &head, sizeof head);
	ENSURE(!r.failed && head.version <= REC_LEASE_DETACHED);
	for (uint32_t i = 0; i < head.count; i++) {
		struct rec_lease_note note;
		struct rec_lease_item item;
		if (head.version >= REC_LEASE_NOTES) {
			read_into(&r, &note, sizeof note);
			ENSURE(!r.failed && note.kind > LEASE_FIRST && note.kind <= LEASE_OVER);
			apply_note(t, &note);
		} else {
			read_into(&r, &item, sizeof item);
			ENSURE(!r.failed);
			apply_first(t, &head, &item);
		}
	}
	if (live && head.flags & LEASE_LEAVES && t->config.hooks.committed)
		t->config.hooks.committed(t->config.hooks.ctx, head.count);
}

/* ---- a start ---- */

/* Counted as started: nobody knows better. */
static void limbo_enter(struct tasks *t, struct hot *h, uint64_t now_ms)
{
	struct life *l = h->life;
	const struct rec_lease_note *note = &l->lease->note;
	const struct waiting waiting = { note->key, h->task };
	h->place = PLACE_LIMBO;
	h->since_ms = h->ready_ms;
	h->state = TASK_STARTED;
	h->acquired = note->attempt;
	h->epoch = note->epoch;
	l->noted = NOTE_OLD;
	l->never = l->left = note->kind != LEASE_SOFT;
	h->overrun_ms = l->never ? now_ms + t->config.limbo_ms : 0; /* soft ones go back together, in their order */
	h->cancel_ms = MAX_OF(note->cancel_ms, now_ms);
	h->warned = true;
	struct queue *q = queue_at(t, class_queue(h->class));
	q->leased++;
	h->lease_mark = hot_slot(t, h);
	if (h->lease_mark)
		q->slots[h->lease_mark].running++;
	if (q->flow)
		flow_lease_restored(t, q, h, now_ms);
	view_timer(t, h);
	if (lease_note_is_detached(note)) { /* no session will come for it */
		detached_restore(t, h, now_ms);
		return;
	}

	buf_append(&t->leases.limbo, &waiting, sizeof waiting);
	t->leases.limbo_ms = now_ms + t->config.limbo_ms;
	due_in(t, t->leases.limbo_ms);
}

bool lease_restore(struct tasks *t, struct hot *h, uint64_t now_ms)
{
	const struct rec_lease_note *note = &h->life->lease->note;
	const bool is_held = note->key != 0 || !note->unsure;
	h->unsure = note->unsure;
	if (is_held)
		limbo_enter(t, h, now_ms);
	else
		h->acquired = MAX_OF(h->acquired, note->attempt);
	return is_held;
}

static int by_session(const void *a, const void *b)
{
	const struct waiting *x = a, *y = b;
	if (x->key != y->key)
		return x->key < y->key ? -1 : 1;
	return x->task < y->task ? -1 : x->task > y->task;
}

static int by_task(const void *a, const void *b)
{
	const struct waiting *x = a, *y = b;
	return x->task < y->task ? -1 : x->task > y->task;
}

void leases_begin(struct tasks *t)
{
	struct buf *limbo = &t->leases.limbo;
	if (limbo->len > 0)
		qsort(limbo->data, limbo->len / sizeof(struct waiting), sizeof(struct waiting), by_session);
}

/* For a soft lease that nobody has claimed. A stored start becomes a failed attempt where expiry or the limit on attempts depends on it. */
static void limbo_give_back(struct tasks *t, struct hot *h, bool session_is_back, uint64_t now_ms)
{
	const struct rec_lease_note *note = &h->life->lease->note;
	const bool started = !note->unstarted;
	h->state = started ? TASK_STARTED : TASK_LEASED;
	if (started && (task_expiry(h) || is_last_attempt(t, h)))
		orphan_add(t, h);
	else if (session_is_back)
		lease_give_back(t, h, now_ms);
	else if (note->awaits_start)
		lease_take_back(t, h, now_ms);
	else
		give_back_unsure(t, h, now_ms);
}

/* Who waited for a session that has not come. From the back, so that the front of a lane is in the old order. */
static void limbo_over(struct tasks *t, uint64_t now_ms)
{
	struct buf *limbo = &t->leases.limbo;
	size_t count = limbo->len / sizeof(struct waiting);
	struct waiting *all = (void *)limbo->data;
	if (!t->leases.limbo_ends)
		qsort(all, count, sizeof *all, by_task);
	t->leases.limbo_ends = true;
	for (uint32_t n = 0; n < LOOKS_MAX && count > 0; n++) {
		struct hot *h = in_limbo(t, all[--count].task);
		if (h && !h->life->never && !tasks_is_frozen(t, class_queue(h->class)))
			limbo_give_back(t, h, false, now_ms);
	}
	limbo->len = count * sizeof *all;
	if (count == 0)
		buf_free(limbo);
}

void lease_thaw(struct tasks *t, struct hot *h, uint64_t now_ms)
{
	const uint64_t back_ms = now_ms + t->config.limbo_ms;
	if (h->place != PLACE_HELD && h->place != PLACE_LIMBO)
		return;
	h->overrun_ms = h->overrun_ms ? MAX_OF(h->overrun_ms, back_ms) : 0;
	if (h->place == PLACE_HELD) {
		beat(t, h, now_ms);
	} else if (!h->settling) {
		buf_append(&t->leases.limbo, &(struct waiting){ h->life->lease->note.key, h->task }, sizeof(struct waiting));
		t->leases.limbo_ms = back_ms;
		t->leases.limbo_ends = false;
		due_in(t, back_ms);
	}
}

void leases_thawed(struct tasks *t)
{
	if (!t->leases.limbo_ends)
		leases_begin(t);
}

static void adopt(struct tasks *t, struct holder *holder, struct hot *h, uint64_t now_ms)
{
	struct life *l = h->life;
	const struct rec_lease_note *note = &l->lease->note;
	uint64_t end = note->overrun_ms ? note->overrun_ms : note->execution_ms ? ms_after(now_ms, note->execution_ms) : 0;
	if (note->unstarted) { /* if it has started since, its worker reports that again, as soon as it can */
		h->state = TASK_LEASED;
		end = note->execution_ms && !note->awaits_start ? ms_after(now_ms, note->execution_ms) : 0;
		h->leased_ms = now_ms;
		if (!h->since_ms)
			h->since_ms = age_since(t, queue_at(t, class_queue(h->class)), h->task);
	}
	h->place = PLACE_HELD;
	h->holder = holder;
	holder->leases++;
	hot_push_back(&holder->held, h);
	h->seen_ms = 0;
	h->execution_ms = note->execution_ms;
	h->overrun_ms = end ? MAX_OF(end, now_ms + HEARD_MS) : 0;
	l->heartbeat_ms = note->heartbeat_ms;
	l->silence_ms = note->silence_ms;
	h->warned = false;
	beat(t, h, now_ms);
	view_timer(t, h);
	lease_given(t, now_ms);
	if (h->cancelling)
		task_signal_left(t, h, SIGNAL_CANCEL, ERR_CANCELLED, h->cancel_ms - MIN_OF(h->cancel_ms, now_ms));
}

static bool is_of(const struct hot *h, const struct holder *holder)
{
	const struct rec_lease_note *note = &h->life->lease->note;
	return note->key == (note->kind == LEASE_FIRST ? holder->old_key : holder->key);
}

void lease_adopt(struct tasks *t, struct holder *holder, const struct task_ref *ref, uint64_t now_ms)
{
	struct hot *h = in_limbo(t, ref->task);
	if (h && has_token(h, ref) && is_of(h, holder))
		adopt(t, holder, h, now_ms);
}

/* Of an at-most-once task whose worker has returned without it. The worker must not have forgotten the task, and no leader may have told
 * it of an end that the log lacks. A planned stop vouches for the next epoch. With a roster, all leaders do (tasks_end_is_pending). */
static bool never_arrived(const struct tasks *t, const struct rec_lease_note *note, bool complete)
{
	const bool follows_stop = note->stopped_epoch != 0 && note->stopped_epoch + 1 >= t->config.epoch;
	const bool ends_are_logged = tasks_has_roster(t) && note->epoch >= t->leases.roster->first_epoch;
	return follows_stop || (complete && ends_are_logged && note->unstarted);
}

/* It is back, and nobody works on what it does not name: that waits no longer. */
static void limbo_release(struct tasks *t, struct holder *holder, uint64_t key, bool complete, uint64_t now_ms)
{
	const struct waiting *all = (const void *)t->leases.limbo.data;
	size_t count = t->leases.limbo.len / sizeof *all, low = 0, high = count;
	while (low < high) { /* the first of the next session */
		size_t middle = low + (high - low) / 2;
		if (all[middle].key <= key)
			low = middle + 1;
		else
			high = middle;
	}
	for (; low > 0 && all[low - 1].key == key; low--) {
		struct hot *h = in_limbo(t, all[low - 1].task);
		if (!h || !is_of(h, holder))
			continue;
		if (!h->life->never && complete) { /* it was released, and may be running elsewhere by now */
			lease_give_back(t, h, now_ms);
		} else if (!h->life->never) {
			limbo_give_back(t, h, true, now_ms);
		} else if (never_arrived(t, &h->life->lease->note, complete)) {
			return_unsent(t, h);
		} else {
			orphan_add(t, h);
			lease_note_loss(holder, h);
		}
	}
}

bool tasks_wait_for_holders(const struct tasks *t)
{
	return t->leases.limbo.len > 0;
}

void tasks_holder_adopt(struct tasks *t, struct holder *holder, const struct task_ref *held, uint32_t count, bool complete,
			uint64_t now_ms)
{
	tasks_adopt_listed(holder, held, count, now_ms);
	if (!t->leases.limbo_ends) {
		limbo_release(t, holder, holder->key, complete, now_ms);
		if (holder->old_key != holder->key)
			limbo_release(t, holder, holder->old_key, complete, now_ms);
	}
}

void leases_tick(struct tasks *t, struct log *log, uint64_t now_ms)
{
	struct leases *x = &t->leases;
	if (now_ms < x->due_ms)
		return;
	x->due_ms = withhold_tick(t, now_ms);
	if (x->limbo.len > 0 && now_ms >= x->limbo_ms)
		limbo_over(t, now_ms);
	if (x->limbo.len > 0)
		due_in(t, x->limbo_ms);
	leases_look(t, log, now_ms, LOOKS_MAX);
}

void leases_free(struct tasks *t)
{
	ENSURE(t->leases.count == 0 && t->leases.first == NULL);
	buf_free(&t->leases.limbo);
	buf_free(&t->leases.over);
	roster_free(t);
}

/* ---- checkpoint ---- */

static int by_note(const void *a, const void *b)
{
	const struct rec_lease_note *x = a, *y = b;
	return x->task < y->task ? -1 : x->task > y->task;
}

/* Those of version 1 are in the part of the tasks, as they always were. */
bool tasks_has_leases(const struct tasks *t)
{
	const struct lease *lease = t->leases.all;
	while (lease && lease->note.kind == LEASE_FIRST)
		lease = lease->next;
	return lease != NULL;
}

/* u64 version = 1, u64 count, and the notes by task. */
void leases_checkpoint(const struct tasks *t, struct buf *out)
{
	struct buf notes = { NULL, 0, 0 };
	for (const struct lease *lease = t->leases.all; lease; lease = lease->next)
		if (lease->note.kind != LEASE_FIRST)
			buf_append(&notes, &lease->note, sizeof lease->note);
	const uint64_t head[2] = { 1, notes.len / sizeof(struct rec_lease_note) };
	if (head[1] > 0)
		qsort(notes.data, head[1], sizeof(struct rec_lease_note), by_note);
	buf_append(out, head, sizeof head);
	buf_append(out, notes.data, notes.len);
	buf_free(&notes);
}

enum err leases_restore(struct tasks *t, struct span checkpoint, char text[256])
{
	struct reader r = { .rest = checkpoint };
	uint64_t version = read_u64(&r), count = read_u64(&r), last = 0;
	bool fits = version == 1;
	for (; fits && count > 0; count--) {
		struct rec_lease_note note;
		read_into(&r, &note, sizeof note);
		struct hot *h = !r.failed && note.task > last ? hot_find(t, note.task) : NULL;
		fits = h && h->final == TASK_UNKNOWN && (note.kind == LEASE_ONCE || note.kind == LEASE_SOFT) && !(h->life && h->life->lease);
		if (!fits)
			break;
		lease_set(t, h, &note);
		last = note.task;
	}
	if (fits && !r.failed && r.rest.len == 0)
		return ERR_OK;
	(void)snprintf(text, 256, "the checkpoint's lease section is invalid at byte %zu", checkpoint.len - r.rest.len);
	return ERR_DAMAGED;
}
