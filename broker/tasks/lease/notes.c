/* broker/tasks/lease/notes.c: decides which leases the log needs, and proposes their notes. stored.c applies them.
 *
 * Most leases are too short to be worth a record (ADR 91), and their workers claim them after a restart (claims.h). The log gets:
 *
 *   LEASE_ONCE   the lease of an at-most-once task, before the task is sent
 *   LEASE_SOFT   any other lease that may have run for a second, if its worker keeps its tasks across a restart; every detached lease;
 *                and all leases at a planned stop, or when their queue is frozen; again if such a lease passes to another worker
 *
 * Invariants
 *  1. A note is of one attempt and one session. The record that ends the attempt drops it. If the lease ends without a record, a note of
 *     kind LEASE_OVER follows within REVIEW_MS.
 *  2. In a holder's list, the leases whose notes are right come first. So a review begins at the end, and stops at the first of those.
 *  3. A run that has used an attempt without a failure (hot.unsure) is in the task's note. Between leases, that is a note without a
 *     session. It follows within REVIEW_MS, and a restart does not wait for its worker. */
#include "broker/tasks/edit/freeze.h"
#include "broker/tasks/flow/hooks.h"
#include "lease.h"
#include "roster.h"
#include "start.h"

enum {
	REVIEW_MS = 250,
	LONG_RUN_MS = 1000,       /* most tasks have ended by then, and never get a note */
	REVIEW_WORK_MAX = 8192,   /* the holders and leases that one review looks at */
	NOTES_PER_RECORD = 4096,
};

static struct lease_note *collected_notes(const struct tasks *t) { return (void *)t->scratch_items.data; }
static uint32_t collected_count(const struct tasks *t) { return (uint32_t)(t->scratch_items.len / sizeof(struct lease_note)); }

static struct lease_note note_of(const struct hot *h)
{
	ENSURE(h->place == PLACE_HELD);
	const struct life *l = h->life;
	return (struct lease_note){
		.task = h->task, .key = h->holder->key, .attempt = h->acquired, .epoch = h->epoch,
		.execution_ms = h->execution_ms, .overrun_ms = h->overrun_ms, .cancel_ms = h->cancelling ? h->cancel_ms : 0,
		.heartbeat_ms = l ? l->heartbeat_ms : 0, .silence_ms = l ? l->silence_ms : 0,
		.kind = is_at_most_once(h) ? LEASE_ONCE : LEASE_SOFT, .unsure = h->unsure,
		.detached = h->holder->detached, .awaits_start = h->holder->detached, .principal = h->holder->principal,
	};
}

/* ---- records ---- */

static bool notes_append(struct log *log, const struct lease_note *notes, uint32_t count, bool holds_deliveries, uint64_t *addr)
{
	uint8_t *body = log_append(log, REC_LEASE, LEASE_HEAD_BYTES + (size_t)count * LEASE_NOTE_BYTES, addr);
	if (body)
		lease_record_write(body, notes, count, holds_deliveries);
	return body != NULL;
}

/* How many notes fit into a record now. */
static uint32_t notes_room(struct log *log)
{
	size_t room = log_append_room(log), fixed = LEASE_HEAD_BYTES + 2 * (size_t)LOG_RECORD_HEADER;
	return room <= fixed ? 0 : (uint32_t)MIN_OF((room - fixed) / LEASE_NOTE_BYTES, (size_t)NOTES_PER_RECORD);
}

/* ---- notes that wait for the next review ---- */

void leases_wake_at(struct tasks *t, uint64_t at_ms)
{
	t->leases.due_ms = MIN_OF(t->leases.due_ms, at_ms);
}

void leases_note_soon(struct tasks *t, uint64_t now_ms)
{
	leases_wake_at(t, now_ms + REVIEW_MS);
}

void lease_changed(struct tasks *t, struct hot *h, uint64_t now_ms)
{
	if (!h->life || h->life->noted != NOTE_RIGHT || !h->holder)
		return;

	h->life->noted = NOTE_OLD;
	hot_unlink(&h->holder->held, h); /* invariant 2 */
	hot_push_back(&h->holder->held, h);
	leases_note_soon(t, now_ms);
}

void lease_note_later(struct tasks *t, const struct lease_note *note)
{
	buf_append(&t->leases.over, note, sizeof *note);
}

void lease_note_end(struct tasks *t, const struct hot *h, uint64_t now_ms)
{
	lease_note_later(t, &(struct lease_note){ .task = h->task, .attempt = h->acquired, .epoch = h->epoch, .kind = LEASE_OVER });
	leases_note_soon(t, now_ms);
}

void lease_note_unsure(struct tasks *t, const struct hot *h, uint64_t now_ms)
{
	const struct lease_note note = { .task = h->task, .attempt = h->acquired, .kind = LEASE_SOFT, .unstarted = true, .unsure = true };
	lease_note_later(t, &note);
	leases_note_soon(t, now_ms);
}

/* ---- notes that go to the log at once ---- */

/* The task's unsure run may still wait for its note, which would then replace the new one. As an end of an earlier lease it is harmless. */
static void withdraw_waiting_notes(struct tasks *t, const struct hot *h)
{
	struct lease_note *notes = (void *)t->leases.over.data;
	for (size_t i = 0; h->unsure && i < t->leases.over.len / sizeof *notes; i++)
		if (notes[i].task == h->task)
			notes[i].kind = LEASE_OVER;
}

bool lease_note_now(struct tasks *t, struct log *log, struct hot *h, uint64_t *addr)
{
	const struct lease_note note = note_of(h);
	if (!notes_append(log, &note, 1, false, addr))
		return false;

	withdraw_waiting_notes(t, h);
	h->life->noted = NOTE_RIGHT;
	return true;
}

bool tasks_commit_room(struct log *log, uint32_t count)
{
	return notes_room(log) >= count;
}

void leases_note_before_delivery(struct tasks *t, struct log *log, uint64_t first_task, uint32_t count)
{
	t->scratch_items.len = 0;
	for (uint32_t i = 0; i < count; i++) {
		struct hot *h = hot_find(t, first_task + i);
		withdraw_waiting_notes(t, h);
		h->life->noted = NOTE_OLD; /* its start is still to come */

		struct lease_note note = note_of(h);
		note.unstarted = h->holder->keeps; /* only such a client repeats its Start after a restart */
		buf_append(&t->scratch_items, &note, sizeof note);
	}

	uint64_t addr;
	const bool was_appended = notes_append(log, collected_notes(t), count, true, &addr);
	ENSURE(was_appended);
}

/* ---- the review ---- */

/* A planned stop, or a move of the task's namespace: another broker will have to go on with this lease. */
static bool is_handed_over(const struct tasks *t, const struct hot *h)
{
	return t->leases.hands_over || tasks_is_frozen(t, class_queue(h->class));
}

/* Its worker may have run it and died before it reported the start. Much time can pass before the broker notices and counts that. */
static bool may_have_run_unreported(const struct hot *h)
{
	if (is_at_most_once(h))
		return false;
	return h->holder->lost ? may_have_started(h) : !h->awaits_start;
}

/* Also starts the lease's count towards LONG_RUN_MS. */
static bool needs_note(const struct tasks *t, struct hot *h, uint64_t now_ms)
{
	if (h->settling)
		return false;
	if (is_handed_over(t, h))
		return true;
	if (h->state != TASK_STARTED && !may_have_run_unreported(h))
		return false;
	if (h->state != TASK_STARTED && h->holder->lost)
		return true;

	/* Only the low bits of the time fit. The lowest one is set, because 0 means "not seen yet". */
	if (h->seen_ms == 0)
		h->seen_ms = (uint32_t)now_ms | 1;
	return (uint32_t)now_ms - h->seen_ms + 1 >= LONG_RUN_MS;
}

static void collect_note(struct tasks *t, const struct hot *h)
{
	struct lease_note note = note_of(h);
	note.unstarted = h->state != TASK_STARTED;

	if (note.unstarted && is_handed_over(t, h) && !h->holder->detached) {
		/* A client omits the list of its leases when it has too many, which must not be mistaken for holding none. */
		const bool will_list_all = h->holder->leases <= LIMIT_SERVE_HELD / 8;
		note.stopped_epoch = will_list_all ? t->config.epoch : 0;
		note.awaits_start = h->awaits_start && !lease_may_start(t);
	}
	buf_append(&t->scratch_items, &note, sizeof note);
}

/* Collects the notes that the holder's leases need, up to `notes_max` in all. Returns true if it has more to note, now or later. */
static bool review_holder(struct tasks *t, struct holder *holder, uint64_t now_ms, uint32_t notes_max, uint32_t *work)
{
	const uint32_t first_note = collected_count(t);
	bool has_more = false;

	struct hot *last_right = holder->held.last;
	for (; last_right && !(last_right->life && last_right->life->noted == NOTE_RIGHT); last_right = last_right->prev, ++*work) {
		if (needs_note(t, last_right, now_ms) && collected_count(t) < notes_max)
			collect_note(t, last_right);
		else
			has_more = true;
	}

	/* Invariant 2. The last lease was collected first, so each goes in front of those that were moved before it. */
	for (uint32_t i = first_note; i < collected_count(t); i++) {
		struct hot *h = hot_find(t, collected_notes(t)[i].task);
		hot_unlink(&holder->held, h);
		hot_insert_after(&holder->held, last_right, h);
		life_of(t, h)->noted = NOTE_RIGHT;
	}
	return has_more;
}

/* Proposes one record, and returns the number of its notes. Holders take turns, so that the work of one review is bounded. */
static uint32_t review(struct tasks *t, struct log *log, uint64_t now_ms, uint32_t work_max)
{
	struct leases *all = &t->leases;
	const uint32_t notes_max = notes_room(log);

	const size_t waiting_bytes = MIN_OF(all->over.len, notes_max * sizeof(struct lease_note));
	t->scratch_items.len = 0;
	buf_append(&t->scratch_items, all->over.data, waiting_bytes);
	buf_consume(&all->over, waiting_bytes);
	bool has_more = all->over.len > 0;

	uint32_t holders_left = all->holders;
	for (uint32_t work = 0; holders_left > 0 && work < work_max; holders_left--, work++) {
		struct holder *holder = all->first;
		if (holder->detached && holder->leases == 0) {
			holder_free(t, holder);
			continue;
		}

		holder_take_turn(t, holder);
		has_more |= review_holder(t, holder, now_ms, notes_max, &work);
	}

	if (collected_count(t) > 0) {
		uint64_t addr;
		const bool was_appended = notes_append(log, collected_notes(t), collected_count(t), false, &addr);
		ENSURE(was_appended); /* notes_max */
	}

	if (has_more || holders_left > 0)
		leases_note_soon(t, now_ms);
	return collected_count(t);
}

void leases_tick(struct tasks *t, struct log *log, uint64_t now_ms)
{
	if (now_ms < t->leases.due_ms)
		return;

	t->leases.due_ms = withhold_tick(t, now_ms);
	limbo_tick(t, now_ms);
	(void)review(t, log, now_ms, REVIEW_WORK_MAX);
}

bool tasks_note_frozen(struct tasks *t, struct log *log, uint64_t now_ms)
{
	const uint32_t room = notes_room(log);
	return review(t, log, now_ms, UINT32_MAX) < room;
}

void tasks_hand_over(struct tasks *t, struct log *log, uint64_t now_ms)
{
	if (!t->leases.hands_over)
		limbo_pass_on_hints(t);
	t->leases.hands_over = true;
	if (t->flow)
		(void)flow_propose_levels(t, log);

	/* After a full record there may be room for another one. */
	bool has_noted_all;
	do
		has_noted_all = tasks_note_frozen(t, log, now_ms);
	while (collected_count(t) == NOTES_PER_RECORD);

	if (has_noted_all)
		roster_close(t, log);
}

void leases_free(struct tasks *t)
{
	ENSURE(t->leases.count == 0 && t->leases.first == NULL);
	buf_free(&t->leases.limbo);
	buf_free(&t->leases.over);
	roster_free(t);
}
