/* broker/tasks/steps/deliveries.c: what one delivery of a task with steps leaves to the next. Only the leader's memory has it, so a new
 * leader assumes that a step was cut off, counts hand-backs from 0, and knows of no pass.
 *
 * Invariants
 *  1. A delivery has no cut-off only if journal.rests is set, and no other delivery has read the journal since.
 *  2. A hand-back neither sets nor clears a cut-off. Any other suspension clears it, and any other end sets it.
 *  3. For markers, a delivery that has left every attempt stored, or has not read the journal, is like a hand-back. For a cancellation it
 *     is not, so that the same steps run as in version 0.6.0.
 *  4. A pass serves the first delivery that begins to read the journal after it was given, unless the task suspends or ends before. */
#include "journal.h"

#include "broker/tasks/lease/lease.h"

enum { HAND_BACKS_MAX = 31 };

struct pass {
	uint32_t attempt; /* that it serves; 0 = the next one */
	char step[];
};

/* ---- passes ---- */

void steps_set_pass(struct tasks *t, uint64_t task, struct span step)
{
	struct map64_slot *slot = map64_find(&t->steps.passes, task);
	if (slot) {
		struct pass *old = (struct pass *)(uintptr_t)slot->value;
		map64_remove(&t->steps.passes, slot);
		(void)mem_resize(t, old, sizeof *old + strlen(old->step) + 1, 0);
	}
	if (step.len == 0)
		return;

	struct pass *pass = mem_resize(t, NULL, 0, sizeof *pass + step.len + 1);
	pass->attempt = 0;
	memcpy(pass->step, step.data, step.len);
	pass->step[step.len] = '\0';
	map64_add(&t->steps.passes, task, (uintptr_t)pass, &t->memory);
}

static struct span pass_for(struct tasks *t, const struct hot *h, uint64_t cursor)
{
	struct pass *pass = ids_get(&t->steps.passes, h->task);
	if (pass && pass->attempt == 0 && cursor == 0)
		pass->attempt = h->acquired;
	if (pass && pass->attempt == h->acquired)
		return span_str(pass->step);

	if (pass && pass->attempt != 0)
		steps_set_pass(t, h->task, span_of(NULL, 0));
	return span_of(NULL, 0);
}

/* ---- cut-offs ---- */

/* The last attempt is left to the compensation, in case it is the step that hangs or kills its workers. So are all attempts after a retry
 * that has kept the cancellation. Its Redrive removes the last Cancelled outcome, so that step would look like one that was cut off. */
struct steps_delivery steps_delivery_reads(struct tasks *t, uint64_t task, uint64_t cursor)
{
	const struct hot *h = hot_find(t, task);
	struct journal *j = journal_of(t, task);
	if (j->first_reader == 0)
		j->first_reader = h->acquired;

	const bool is_first = j->first_reader == h->acquired;
	const bool is_cancelled_again = j->has_marks && journal_marks(j)->cancelled_again;
	return (struct steps_delivery){ .cut_off = !(is_first && j->rests) && !is_cancelled_again && !is_last_attempt(t, h),
					.cut_off_for_markers = !(is_first && j->rests_for_markers) && !is_cancelled_again,
					.hand_backs = j->hand_backs, .pass_step = pass_for(t, h, cursor) };
}

void steps_delivery_is_orderly(struct tasks *t, uint64_t task)
{
	struct journal *j = journal_of(t, task);
	if (!j || j->first_reader != hot_find(t, task)->acquired)
		return;

	/* Not in delivery_ended, because a release may write no record. */
	j->first_reader = 0;
	j->rests = false;
}

void delivery_ended(struct tasks *t, const struct hot *h, struct journal *j)
{
	const bool is_handed_back = h->suspended && journal_wait(j, STEP_NONE).data;
	const bool clears = h->suspended && !is_handed_back;
	const bool keeps = is_handed_back && j->first_reader == h->acquired;
	const bool keeps_for_markers = keeps || j->first_reader == 0;
	j->rests = t->begun && (clears || (keeps && j->rests));
	j->rests_for_markers = t->begun && (clears || (keeps_for_markers && j->rests_for_markers));
	j->first_reader = 0;

	if (clears) {
		j->hand_backs = 0;
		steps_set_pass(t, h->task, span_of(NULL, 0));
	} else if (is_handed_back && t->begun && j->hand_backs < HAND_BACKS_MAX) {
		j->hand_backs++;
	}
}

/* ---- hand-backs ---- */

/* Its suspension has two lines of no kind. */
struct hand_back steps_hand_back(const struct tasks *t, uint64_t task)
{
	const struct journal *j = journal_of(t, task);
	struct hand_back names;
	size_t at = 0;
	const bool is_open = j && hot_find(t, task)->final == TASK_UNKNOWN;
	if (is_open && journal_next_wait(j, STEP_NONE, &at, &names.step) && journal_next_wait(j, STEP_NONE, &at, &names.marker))
		return names;
	return (struct hand_back){ .step.len = 0 };
}
