/* broker/tasks/steps/repairs.c: see repairs.h. */
#include "journal.h"

#include "broker/records/heads.h"
#include "broker/records/stored_cause.h"
#include "broker/refusals/refuse.h"
#include "broker/tasks/dedup/exclusive.h"

static const struct repair_hold no_hold = { .strength = HOLD_NONE };

/* ---- holds ---- */

/* Why the parent may be about to compensate for this failure of its child, or NULL. Times that are equal count as "after". */
static const char *reaction_to(struct tasks *t, const struct hot *parent, const struct hot *child)
{
	const struct journal *j = journal_of(t, parent->task);
	if (!j->has_marks)
		return NULL;

	const struct wait_times waits = waits_times(t, parent->task);

	/* Once a step follows a wait, even a retry of the parent replays the failure that the wait has given it. */
	if (parent->final != TASK_UNKNOWN) {
		const bool has_acted = waits.acted_ms >= child->settled_ms && task_can_redrive(t, parent->task);
		return has_acted ? "its parent or an ancestor has acted on the failure, and may compensate when it is retried" : NULL;
	}
	if (waits.ended_ms >= child->settled_ms)
		return "its parent or an ancestor has already seen the failure, and may be about to compensate";

	/* Its worker can read the failure at any moment, and refund before a retry of the child is in its journal. */
	const bool is_asleep = parent->suspended && parent->state == TASK_SCHEDULED && parent->ready_ms != 0;
	if (is_asleep)
		return NULL;
	return "its parent or an ancestor is awake, and may be about to compensate; try again once it waits or has ended";
}

/* The same for any ancestor, since a failure travels up through those that have failed too. */
static const char *reaction_above(struct tasks *t, const struct hot *child)
{
	for (const struct hot *parent; (parent = steps_parent(t, child)) != NULL; child = parent) {
		if (steps_is_compensation(t, parent->task, child->task))
			break;

		const char *reaction = reaction_to(t, parent, child);
		if (reaction)
			return reaction;
		if (parent->final == TASK_UNKNOWN || parent->final == TASK_DONE)
			break;
	}
	return NULL;
}

/* Reads the journals whose waits reaction_above would otherwise hold against the child. */
static enum err read_waits_above(struct tasks *t, struct log *log, const struct hot *child)
{
	enum err e = ERR_OK;
	for (const struct hot *parent; child && child->final != TASK_UNKNOWN && (parent = steps_parent(t, child)) != NULL; child = parent) {
		const struct journal *j = journal_of(t, parent->task);
		const bool has_waited_since = j->has_marks && journal_marks(j)->wait_ended_ms >= child->settled_ms;
		if (has_waited_since && task_can_redrive(t, child->task) && waits_read(t, log, parent->task) == ERR_AGAIN)
			e = ERR_AGAIN;
	}
	return e;
}

static struct repair_hold hold_of_disowned(const struct hot *h, const struct journal *j)
{
	const uint64_t parent = h->life ? h->life->parent : 0;
	const enum disowned disowned = j ? j->disowned : DISOWNED_NOT;
	if (disowned == DISOWNED_REPLACED)
		return (struct repair_hold){ HOLD_UNLESS_FORCED, REASON_CHILD_REPLACED, parent,
					     "its parent or an ancestor has started over, and submits another child in its place" };
	if (disowned == DISOWNED_COMPENSATED)
		return (struct repair_hold){ HOLD_UNLESS_FORCED, REASON_PARENT_COMPENSATED, parent,
					     "its parent or an ancestor has run a compensation step, such as a refund, and may no longer count on it" };
	return no_hold;
}

struct repair_hold repair_hold_of_waiting(struct tasks *t, uint64_t task)
{
	const struct hot *h = task ? hot_find(t, task) : NULL;
	const bool is_waiting = h && h->final == TASK_UNKNOWN && h->state == TASK_SCHEDULED && !h->blocked;
	return is_waiting ? hold_of_disowned(h, journal_of(t, task)) : no_hold;
}

struct repair_hold repair_hold_of(struct tasks *t, uint64_t task)
{
	const struct hot *h = task ? hot_find(t, task) : NULL;
	const struct journal *j = journal_of(t, task);
	const uint64_t rival = tasks_unique_rival(t, task);
	if ((!j && !rival && !steps_parent(t, h)) || !task_can_redrive(t, task))
		return no_hold;

	if (rival)
		return (struct repair_hold){ HOLD_ALWAYS, REASON_UNIQUE_KEY_TAKEN, rival, "another open task has its unique key" };

	const struct repair_hold of_disowned = hold_of_disowned(h, j);
	if (of_disowned.strength != HOLD_NONE)
		return of_disowned;

	const char *reaction = reaction_above(t, h);
	if (reaction)
		return (struct repair_hold){ HOLD_UNLESS_FORCED, REASON_PARENT_COMPENSATED, h->life->parent, reaction };
	if (steps_compensation(t, task) == COMPENSATION_DONE)
		return (struct repair_hold){ HOLD_UNLESS_FORCED, REASON_COMPENSATED, 0,
					     "its compensation, such as a refund, is done, and the task could go forward past it" };
	return no_hold;
}

/* The answer is kept, so that a pass over many dead letters ends even if their records do not fit into the cache together. */
static enum err read_stop(struct log *log, const struct hot *h, struct journal *j)
{
	struct log_record record;
	const enum err e = h->result_addr ? lone_record_fetch(log, h->result_addr, &record) : ERR_NOT_FOUND;
	if (e == ERR_AGAIN || e == ERR_RESOURCE_EXHAUSTED)
		return ERR_AGAIN;

	const struct cause cause = e == ERR_OK ? stored_cause(settle_record_detail(&record, h->task).log) : no_cause();
	if (cause_is(cause, REASON_CANCELLED_AFTER_FAILURE))
		j->stop = STOP_CANCELLED_AFTER_FAILURE;
	else if (cause_is(cause, REASON_COMPENSATION_UNREACHED))
		j->stop = STOP_COMPENSATION_UNREACHED;
	else if (e == ERR_OK || h->result_addr == 0)
		j->stop = STOP_OTHER;
	return ERR_OK;
}

static bool has_unfinished_cancellation(const struct tasks *t, uint64_t task)
{
	const struct journal *j = journal_of(t, task);
	if (!j || !j->cancelled)
		return false;

	const enum task_state end = hot_find(t, task)->final;
	return end == TASK_DEAD || end == TASK_FAILED || end == TASK_LOST;
}

enum err repair_prepare(struct tasks *t, struct log *log, uint64_t task)
{
	const struct hot *h = task ? hot_find(t, task) : NULL;
	struct journal *j = journal_of(t, task);
	if (has_unfinished_cancellation(t, task) && j->stop == STOP_UNREAD && read_stop(log, h, j) == ERR_AGAIN)
		return ERR_AGAIN;
	return read_waits_above(t, log, h);
}

enum err repair_check_pass(struct tasks *t, struct log *log, uint64_t task, struct span step)
{
	if (!steps_begun(t, task))
		return ERR_WRONG_STATE;

	const struct hot *h = hot_find(t, task);
	if (h->final == TASK_UNKNOWN)
		return span_eq(steps_hand_back(t, task).step, step) ? ERR_OK : ERR_WRONG_STATE;

	struct log_record record;
	const enum err e = h->result_addr ? lone_record_fetch(log, h->result_addr, &record) : ERR_NOT_FOUND;
	if (e == ERR_AGAIN || e == ERR_RESOURCE_EXHAUSTED)
		return ERR_AGAIN;

	const struct cause cause = e == ERR_OK ? stored_cause(settle_record_detail(&record, task).log) : no_cause();
	return cause_is(cause, REASON_STEP_UNREACHED) && span_eq(cause.subject, step) ? ERR_OK : ERR_WRONG_STATE;
}

bool repair_keeps_cancellation(const struct tasks *t, uint64_t task)
{
	return has_unfinished_cancellation(t, task) && journal_of(t, task)->stop != STOP_CANCELLED_AFTER_FAILURE;
}

/* Force ends a cancellation, so a task that stays cancelled must be able to pass a hold without it. Once it has stored a marked step, it
 * can only compensate. Until then its function may be one without marks, which can catch the cancellation and go forward. */
struct repair_hold repair_hold_of_retry(struct tasks *t, uint64_t task)
{
	const struct repair_hold hold = repair_hold_of(t, task);
	const bool stays_cancelled = repair_keeps_cancellation(t, task) && journal_of(t, task)->stop != STOP_UNREAD &&
				     tasks_may_write(t, FORMAT_KEPT_KEYS);
	if (hold.strength != HOLD_UNLESS_FORCED || !stays_cancelled)
		return hold;

	if (steps_compensation(t, task) != COMPENSATION_NONE)
		return no_hold;
	return (struct repair_hold){ HOLD_IN_BULK, REASON_CANCELLATION_UNPROVEN, hold.other,
				     "its parent may not count on it, and its function might catch its cancellation; check that, and retry it alone" };
}

enum err repair_hold_read(struct tasks *t, struct log *log, uint64_t task, struct repair_hold *out)
{
	const enum err e = repair_prepare(t, log, task);
	*out = repair_hold_of_retry(t, task);
	if (e == ERR_AGAIN)
		return e;
	if (out->strength != HOLD_NONE || !steps_begun(t, task) || hot_find(t, task)->final != TASK_DEAD)
		return ERR_OK;

	struct journal *j = journal_of(t, task);
	if (j->stop == STOP_UNREAD && read_stop(log, hot_find(t, task), j) == ERR_AGAIN)
		return ERR_AGAIN;

	if (j->stop == STOP_CANCELLED_AFTER_FAILURE)
		*out = (struct repair_hold){ HOLD_IN_BULK, REASON_CANCELLED_AFTER_FAILURE, 0,
					     "it was cancelled after a failure, and a retry runs all its remaining steps" };
	else if (j->stop == STOP_COMPENSATION_UNREACHED)
		*out = (struct repair_hold){ HOLD_IN_BULK, REASON_COMPENSATION_UNREACHED, 0,
					     "its code no longer reaches a stored compensation step, so a retry would stop again" };
	else if (j->stop == STOP_UNREAD)
		*out = (struct repair_hold){ HOLD_IN_BULK, REASON_ERROR_UNREADABLE, 0,
					     "its error cannot be read from the disk, so it is unknown whether a retry is safe" };
	return ERR_OK;
}

enum err repair_batch_add(struct tasks *t, struct log *log, struct repair_batch *batch, uint64_t task)
{
	struct repair_hold hold;
	if (repair_hold_read(t, log, task, &hold) == ERR_AGAIN)
		return ERR_AGAIN;

	const uint64_t key = exclusive_parked_hash(t, task);
	if (hold.strength != HOLD_NONE || (key && map64_find(&batch->keys, key)))
		return ERR_WRONG_STATE;
	if (key)
		map64_add(&batch->keys, key, task, NULL);
	batch->needs_format_6 = batch->needs_format_6 || key || has_unfinished_cancellation(t, task);
	return ERR_OK;
}

bool steps_can_reset(struct tasks *t, uint64_t task)
{
	return steps_begun(t, task) && task_can_redrive(t, task);
}

bool steps_is_child_of(const struct tasks *t, uint64_t parent, uint64_t task)
{
	const struct hot *h = hot_find(t, task);
	if (h)
		return h->life && h->life->parent == parent && !h->life->inherited;

	/* A child that is gone matters only for the children that it has left behind. */
	const struct journal *j = journal_of(t, parent);
	if (!j || tasks_child(t, task, 0) == 0)
		return false;

	const struct journal_pair *keys = journal_list(j, LIST_CHILD_KEYS);
	for (uint32_t i = 0; i < j->child_key_count; i++)
		if (keys[i].value == task)
			return true;
	return false;
}

/* ---- proposals ---- */

enum err steps_propose_forced_retry(struct tasks *t, struct log *log, uint64_t task, uint32_t *records, char text[256])
{
	if (!steps_begun(t, task) || !journal_of(t, task)->has_marks || !task_can_redrive(t, task))
		return task_propose_retry(t, log, task, RETRY_FORCED, records, text);

	const struct rec_step rec = { .version = REC_STEP_3, .op = STEP_OP_FORCE, .task = task };
	const enum err e = step_propose(t, log, rec, span_of(NULL, 0), text);
	*records = e == ERR_OK;
	return e;
}

bool steps_waits_for_attempt(const struct tasks *t, const struct hot *h)
{
	return h->has_steps && h->suspended && journal_wait(journal_of(t, h->task), STEP_RUN).data;
}

enum err steps_propose_run_now(struct tasks *t, struct log *log, uint64_t task, char text[256])
{
	return step_propose(t, log, (struct rec_step){ .version = REC_STEP_3, .op = STEP_OP_RUN_NOW, .task = task }, span_of(NULL, 0), text);
}

/* During an upgrade the children stay as they are. The repair is worth more than this note. */
enum err steps_propose_disown(struct tasks *t, struct log *log, uint64_t parent, struct u64s children, char text[256])
{
	if (children.count == 0 || !tasks_may_write(t, FORMAT_STEPS_3))
		return ERR_OK;

	const struct rec_step rec = { .version = REC_STEP_3, .op = STEP_OP_DISOWN, .count = children.count, .task = parent };
	return step_propose(t, log, rec, span_of(children.at, children.count * sizeof *children.at), text);
}

static enum err cancel_open(struct tasks *t, struct log *log, struct u64s children, uint64_t now_ms, char text[256])
{
	const struct span reason = span_str("its parent was retried from an earlier step");
	for (uint32_t i = 0; i < children.count; i++) {
		uint32_t records;
		const enum err e = task_cancel(t, log, children.at[i], reason, now_ms, APPLIED_INTERNAL, &records, text);
		const bool has_ended = e == ERR_WRONG_STATE || e == ERR_NOT_FOUND;
		if (e != ERR_OK && !has_ended)
			return e;
	}
	return ERR_OK;
}

/* The reset is the last record. So if the batch runs out of room, the same request can be repeated. */
enum err steps_propose_reset(struct tasks *t, struct log *log, uint64_t task, struct reset reset, uint64_t now_ms, char text[256])
{
	if (!step_name_ok(reset.step))
		return refuse_with(text, ERR_INVALID_INPUT, "the name of a step must have 1 to 255 bytes and no control character");
	if (!task_can_redrive(t, task))
		return refuse_with(text, ERR_WRONG_STATE, "task %llu cannot be retried from a step: it must be dead, failed or cancelled, and "
							  "still be stored", (unsigned long long)task);
	if (!steps_begun(t, task))
		return refuse_with(text, ERR_WRONG_STATE, "task %llu has no steps", (unsigned long long)task);
	if (!tasks_may_write(t, FORMAT_STEPS_2))
		return refuse_with(text, ERR_UNSUPPORTED, NEEDS_STEPS_2);

	enum err e = steps_propose_disown(t, log, task, reset.children, text);
	if (e == ERR_OK && reset.is_forced)
		e = cancel_open(t, log, reset.children, now_ms, text);
	if (e != ERR_OK)
		return e;

	const struct journal *j = journal_of(t, task);
	const struct step entry = {
		.e = { .time_ms = now_ms, .ref = j->generation + 1ull, .kind = STEP_RESET, .state = TASK_DONE }, .name = reset.step,
	};
	t->steps.scratch.len = 0;
	step_append(&t->steps.scratch, entry);

	const bool checks_key = exclusive_parked_hash(t, task) && tasks_may_write(t, FORMAT_STEPS_3);
	const struct rec_step rec = {
		.version = j->has_marks || checks_key ? REC_STEP_3 : REC_STEP_2, .op = STEP_OP_RESET, .needs_steps_2 = true, .count = 1,
		.task = task, .extra = j->has_marks && reset.is_forced, .generation = j->generation,
	};
	return step_propose(t, log, rec, buf_span(&t->steps.scratch), text);
}

/* ---- apply ---- */

bool repair_redrive_cancelled(struct tasks *t, uint64_t task, uint64_t now_ms)
{
	const bool was_cancelled = has_unfinished_cancellation(t, task);
	if (!redrive_task(t, task, now_ms))
		return false;

	if (was_cancelled) {
		struct journal *j = journal_of(t, task);
		steps_cancel(t, hot_find(t, task));
		journal_mark(t, j);
		journal_marks(j)->cancelled_again = 1;
	}
	return true;
}

static enum err redrive(struct tasks *t, uint64_t task, bool is_forced)
{
	if (!redrive_task(t, task, t->time_ms))
		return ERR_WRONG_STATE;

	struct journal *j = journal_of(t, task);
	if (is_forced) {
		journal_mark(t, j);
		j->parts[j->n.part_count - 1].code = STEP_FLAG_FORCED; /* the Redrive that has just been added */

		/* An uncertain step no longer counts as unreached, so only the cut-off keeps a new marker from running it under another name. */
		j->rests_for_markers = false;
	}
	return ERR_OK;
}

static enum err apply_reset(struct tasks *t, const struct rec_step *rec, struct span entry, uint64_t addr)
{
	struct journal *j = journal_of(t, rec->task);
	if (rec->generation != j->generation)
		return ERR_WRONG_STATE;

	journal_arrive(t, j, (struct journal_part){ .addr = addr, .bytes = entry.len & 0xfffff });
	journal_revise(t, j, true);
	j->generation++;
	j->closed = false;
	start_note_drop(t, rec->task);
	compensation_redriven(j, true);
	return redrive(t, rec->task, rec->version == REC_STEP_3 && rec->extra);
}

/* The task may have woken up by itself since the proposal. Its steps are due all the same. */
static enum err apply_run_now(struct tasks *t, uint64_t task)
{
	if (hot_find(t, task)->final != TASK_UNKNOWN)
		return ERR_WRONG_STATE;

	struct journal *j = journal_of(t, task);
	journal_mark(t, j);
	journal_marks(j)->due_below = j->n.entries;
	(void)redrive_task(t, task, t->time_ms);
	return ERR_OK;
}

enum err apply_repair(struct tasks *t, const struct rec_step *rec, struct span body, uint64_t addr)
{
	if (!steps_begun(t, rec->task))
		return ERR_WRONG_STATE;
	if (rec->op == STEP_OP_RUN_NOW)
		return apply_run_now(t, rec->task);

	const bool has_lost_key = rec->version == REC_STEP_3 && tasks_unique_rival(t, rec->task);
	if (!task_can_redrive(t, rec->task) || has_lost_key)
		return ERR_WRONG_STATE;
	return rec->op == STEP_OP_RESET ? apply_reset(t, rec, body, addr) : redrive(t, rec->task, true);
}

void apply_disown(struct tasks *t, struct span children)
{
	struct buf ids = { NULL, 0, 0 };
	buf_append(&ids, children.data, children.len - children.len % sizeof(uint64_t));
	compensation_disown(t, &ids, DISOWNED_REPLACED);
}
