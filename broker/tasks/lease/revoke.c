/* broker/tasks/lease/revoke.c: ends a lease that has no outcome from its worker. It gathers the facts, and carries out the verdict.
 *
 *   lease_revoke -> lease_verdict_of -> the task's lane
 *                                    -> an orphan -> orphans_propose -> REC_SETTLE -> its lane, or its end
 *
 * An orphan has no holder and no timer. It waits until the log has room for its record. */
#include "broker/tasks/finished/details.h"
#include "lease.h"
#include "roster.h"
#include "start.h"

enum { RETRY_WITHOUT_ROOM_MS = 10 };

struct lease_verdict lease_decide(const struct tasks *t, const struct hot *h, enum lease_event event)
{
	ENSURE(is_leased(h) && (h->place == PLACE_HELD || h->place == PLACE_LIMBO));
	const bool at_most_once = is_at_most_once(h);
	struct lease_facts facts = {
		.is_ending = h->settling,
		.is_cancelled = h->cancelling,
		.start_is_logged = is_logged_run(h),
		.at_most_once = at_most_once,
		.was_sent = at_most_once && h->life->left,
		.can_expire = task_expiry(h) != 0,
		.is_last_attempt = is_last_attempt(t, h),
		.had_unsure_run = h->unsure,
		.workers_claim = roster_is_used(t),
	};

	if (h->place == PLACE_HELD) {
		facts.has_started = h->state == TASK_STARTED;
		facts.may_have_started = may_have_started(h);
		facts.said_goodbye = h->holder->heard == HEARD_ALL;
	} else {
		const struct lease_note *note = &h->life->lease->note;
		facts.has_started = !note->unstarted;
		facts.awaits_start = note->awaits_start;
		facts.never_arrived = at_most_once && never_arrived(t, note, event == LEASE_BACK_WITHOUT_TASK);
	}
	return lease_verdict_of(event, &facts);
}

/* To the front of its lane. No record says so, but a note of the lease must not outlast it for long. */
static void requeue(struct tasks *t, struct hot *h, uint64_t now_ms)
{
	if (h->life && h->life->noted != NOTE_NONE)
		lease_note_end(t, h, now_ms);
	if (h->unsure)
		lease_note_unsure(t, h, now_ms);

	view_leave(t, h);
	view_enter(t, h, now_ms, true);
}

static void make_orphan(struct tasks *t, struct hot *h, enum lease_action action)
{
	/* A task without a struct life fails. So the loss of a worker allocates nothing for its running tasks. */
	if (action != LEASE_FAIL)
		life_of(t, h)->orphan_action = (uint8_t)action;

	view_take(t, h);
	h->place = PLACE_ORPHAN;
	hot_push_front(&t->orphans, h);
	view_timer(t, h);
}

enum lease_action lease_revoke(struct tasks *t, struct hot *h, enum lease_event event, uint64_t now_ms)
{
	const struct lease_verdict verdict = lease_decide(t, h, event);
	if (verdict.uses_attempt)
		h->unsure = true;
	if (verdict.not_started)
		h->state = TASK_LEASED;

	if (verdict.action == LEASE_LEAVE)
		view_take(t, h);
	else if (verdict.action == LEASE_REQUEUE)
		requeue(t, h, now_ms);
	else
		make_orphan(t, h, verdict.action);
	return verdict.action;
}

/* Orphans are proposed in the reverse order, so the record of the first loss is applied last. See tasks_losses_are_pending. */
void lease_revoke_unlisted(struct holder *holder, struct hot *h, enum lease_event event, uint64_t now_ms)
{
	const enum lease_action action = lease_revoke(holder->tasks, h, event, now_ms);
	if (action == LEASE_LOSE && !holder->first_loss)
		holder->first_loss = h->task;
}

void tasks_commit_undo(struct tasks *t, struct log *log, uint64_t task, uint32_t attempt, uint64_t now_ms)
{
	struct hot *h = hot_find(t, task);
	if (!is_held_attempt(h, attempt) || h->life->left)
		return;

	(void)lease_revoke(t, h, LEASE_NOT_SENT, now_ms);
	orphans_propose(t, log, NULL, "", now_ms);
}

/* ---- the records of orphans ---- */

void outcome_of_action(struct tasks *t, const struct hot *h, enum lease_action action, uint64_t now_ms, struct outcome *outcome)
{
	if (action == LEASE_FAIL) {
		outcome_of_failure(t, h, ERR_INTERNAL, NEVER, now_ms, outcome);
		outcome->worker_lost = true;
	} else if (action == LEASE_LOSE) {
		outcome->kind = OUTCOME_LOST;
		outcome->code = ERR_LOST;
	} else {
		ENSURE(action == LEASE_LOG_REQUEUE);
		outcome->kind = OUTCOME_READY;
		outcome->code = release_code(h);
	}
}

/* Puts the outcomes of the first orphans into t->scratch_items, and their texts into t->scratch_texts. Returns their number. */
static uint32_t collect_outcomes(struct tasks *t, const char *worker, const char *why, uint64_t now_ms)
{
	/* The text for a task that has not started is that for a started one, with an addition. */
	char text[256];
	const int size = snprintf(text, sizeof text, "its worker%s%.40s was lost%s%s", *worker ? " " : "", worker, *why ? ": " : "", why);
	const int unstarted_size = size + snprintf(text + size, sizeof text - (size_t)size, "; the task may not have started");

	uint32_t count = 0;
	t->scratch_items.len = t->scratch_texts.len = 0;
	for (const struct hot *h = t->orphans.first; h && count < TICK_ITEMS_MAX; h = h->next, count++) {
		struct outcome outcome;
		outcome_begin(&outcome, h, OUTCOME_CANCELLED, ERR_CANCELLED);
		if (!h->cancelling)
			outcome_of_action(t, h, h->life ? (enum lease_action)h->life->orphan_action : LEASE_FAIL, now_ms, &outcome);

		if (outcome.verb == REPORT_FAIL)
			outcome.size = (uint32_t)(h->state == TASK_LEASED ? unstarted_size : size);
		else if (outcome.kind == OUTCOME_LOST)
			outcome.size = (uint32_t)size;
		buf_append(&t->scratch_texts, text, outcome.size);
		buf_append(&t->scratch_items, &outcome, sizeof outcome);
	}
	return count;
}

/* Adds the process and the last log lines of each collected orphan to t->scratch_texts, as far as the record has room. */
static void collect_details(struct tasks *t, struct log *log, const struct holder *holder, const char *worker, uint32_t count)
{
	const struct outcome *outcomes = (const void *)t->scratch_items.data;
	const struct settle_parts so_far = { .count = count, .data_bytes = t->scratch_texts.len, .worker = span_str(worker) };
	const size_t room = details_room(log, settle_size(&so_far));

	t->details.scratch.len = 0;
	const struct hot *h = t->orphans.first;
	for (uint32_t i = 0; i < count; i++, h = h->next)
		details_add(t, i, detail_of(holder, h, &outcomes[i]), no_cause(), room);
	buf_append(&t->scratch_texts, t->details.scratch.data, t->details.scratch.len);
}

void orphans_propose(struct tasks *t, struct log *log, const struct holder *holder, const char *why, uint64_t now_ms)
{
	if (!t->orphans.first)
		return;

	const char *worker = said(holder ? holder->name : NULL);
	const uint32_t count = collect_outcomes(t, worker, why, now_ms);
	collect_details(t, log, holder, worker, count);
	if (!settle_propose_texts(log, APPLIED_INTERNAL, (const void *)t->scratch_items.data, count, buf_span(&t->scratch_texts), worker)) {
		t->retry_ms = now_ms + RETRY_WITHOUT_ROOM_MS;
		return;
	}

	for (uint32_t i = 0; i < count; i++) {
		struct hot *h = t->orphans.first;
		view_take(t, h);
		h->settling = true;
	}
}
