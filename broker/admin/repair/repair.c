/* broker/admin/repair/repair.c: see repair.h.
 *
 * A plain retry repeats nothing, so the holds in memory decide it, except for a cancelled child. A reset and a rerun give steps new keys,
 * and need the journal. */
#include "repair.h"

#include "broker/admin/admin.h"
#include "broker/refusals/refuse.h"
#include "broker/tasks/finished/finished.h"
#include "broker/tasks/steps/repairs.h"
#include "broker/tasks/steps/steps.h"
#include "wire/msg/failure_text.h"
#include "wire/msg/step_fold.h"

enum { PAGE_BYTES = 256 << 10, READ_RETRIES = 1024, NAME_SHOWN_BYTES = 80 };

/* ---- refusals ---- */

static bool must_ask(const struct repair *r)
{
	return r->c->session->features & FEATURE_REPAIRS && !r->m->force;
}

static const char *verb_of(const struct repair *r)
{
	if (r->m->verb == VERB_TASK_RERUN)
		return "rerun";
	return r->m->state == TASK_SCHEDULED ? "started" : "retried";
}

static void keep_cause(const struct repair *r, enum reason reason, uint64_t task)
{
	char subject[24] = "";
	if (task != 0)
		(void)snprintf(subject, sizeof subject, "%llu", (unsigned long long)task);
	cause_keep(r->cause, cause_of(reason, subject));
}

static enum err refuse(const struct repair *r, const char *why)
{
	return refuse_with(r->text, ERR_WRONG_STATE, "task %llu was not %s: %s", (unsigned long long)r->task, verb_of(r), why);
}

/* Force overrides every obstacle, so a refusal for another one must not hide this. */
#define PASSES_COMPENSATION "; it could also go forward past its own compensation"

static enum err refuse_held(const struct repair *r, struct repair_hold hold)
{
	/* The other task with its unique key has the same submitter, type and queue, so the session may know its id. */
	const bool is_compensated = r->m->verb != VERB_TASK_RERUN && steps_compensation(r->c->s->tasks, r->task) != COMPENSATION_NONE;
	char why[200];
	keep_cause(r, hold.reason, hold.other);
	if (hold.reason == REASON_UNIQUE_KEY_TAKEN)
		(void)snprintf(why, sizeof why, "the open task %llu has its unique key; wait until that has ended, or cancel it",
			       (unsigned long long)hold.other);
	else if (hold.other != 0)
		(void)snprintf(why, sizeof why, "%s (see task %llu)%s", hold.text, (unsigned long long)hold.other,
			       is_compensated ? PASSES_COMPENSATION : "");
	else
		(void)snprintf(why, sizeof why, "%s", hold.text);
	return refuse(r, why);
}

static bool is_in_the_way(const struct repair *r, struct repair_hold hold)
{
	return hold.strength == HOLD_ALWAYS || (hold.strength == HOLD_UNLESS_FORCED && must_ask(r));
}

/* A step of the journal that stands in the way. */
struct obstacle {
	enum reason reason;
	const struct step_summary *step; /* NULL: there is none */
	uint64_t child;
	const char *why; /* follows the step or the child in a sentence */
};

static enum err refuse_obstacle(const struct repair *r, const struct step_fold *fold, struct obstacle o, bool passes_compensation)
{
	const struct session *session = r->c->session;
	if (!session_may_see_steps(session) || !session_may(session, ACCESS_SEE, r->task)) {
		keep_cause(r, o.reason, 0);
		return refuse(r, "a step or a child could have its effect twice; to see which, you need the permission \"see\"");
	}

	char name[NAME_SHOWN_BYTES + 1], why[256];
	const struct span whole = step_text(fold, o.step->name);
	name[text_shorten(name, NAME_SHOWN_BYTES, whole)] = '\0';
	if (o.child != 0)
		(void)snprintf(why, sizeof why, "its child %llu (step \"%s\") %s%s", (unsigned long long)o.child, name, o.why,
			       passes_compensation ? PASSES_COMPENSATION : "");
	else
		(void)snprintf(why, sizeof why, "step \"%s\" %s", name, o.why);

	if (o.reason == REASON_REPEATS_STEP)
		cause_keep(r->cause, (struct cause){ span_str(reason_name(o.reason)), whole });
	else
		keep_cause(r, o.reason, o.child);
	return refuse(r, why);
}

/* ---- reading the journal ---- */

/* It outlasts a request that has to wait for the disk, so a journal that is larger than the log's cache is still read to its end. */
struct folding {
	uint64_t task;
	uint32_t generation, next;
	struct step_fold fold;
};

void repair_free(struct shard *s)
{
	if (s->upkeep->folding)
		step_fold_free(&s->upkeep->folding->fold);
	free(s->upkeep->folding);
	s->upkeep->folding = NULL;
}

static void fold_entries(struct step_fold *fold, struct span entries)
{
	for (struct step entry; step_next(&entries, &entry);)
		step_fold_add(fold, &entry);
}

/* On ERR_OK the caller owns *out. Its `code` tells whether the log is damaged. */
static enum err read_journal(const struct repair *r, struct step_fold *out)
{
	struct shard *s = r->c->s;
	const struct steps_view view = steps_show(s->tasks, r->task);
	struct folding *f = s->upkeep->folding;
	if (!f || f->task != r->task || f->generation != view.generation || f->next > view.entries) {
		repair_free(s);
		f = s->upkeep->folding = zalloc(sizeof *f);
		f->task = r->task;
		f->generation = view.generation;
	}

	struct buf page = { NULL, 0, 0 };
	const uint32_t first = f->next;
	enum err e = ERR_OK;
	while (e == ERR_OK && f->next < view.entries) {
		page.len = 0;
		e = steps_read(s->tasks, s->log, r->task, &f->next, PAGE_BYTES, &page);
		fold_entries(&f->fold, buf_span(&page));
	}
	buf_free(&page);
	shard_looks(s, f->next - first);

	if (e == ERR_AGAIN && r->c->traffic->retries < READ_RETRIES)
		return e;
	if (e == ERR_AGAIN)
		return refuse_with(r->text, ERR_UNAVAILABLE, "the steps of task %llu cannot be read from the disk now; try again",
				   (unsigned long long)r->task);

	*out = f->fold;
	f->fold = (struct step_fold){ .entries = 0 };
	repair_free(s);
	step_fold_end(out);
	out->code = (uint16_t)e;
	return ERR_OK;
}

/* ---- what would happen twice ---- */

/* Any other failure, such as a timeout, leaves open what the other side has done. */
static bool was_refused_outright(uint32_t attempts, uint16_t code)
{
	return attempts == 1 && code == ERR_PERMANENT;
}

/* Why a child must not simply be replaced by a new one, or NULL. */
static const char *child_obstacle(struct tasks *t, const struct step_summary *s, uint64_t child)
{
	struct task_view view;
	const bool is_known = tasks_show(t, child, &view);
	if (is_known ? view.state == TASK_DONE : s->child_state == TASK_DONE)
		return "is done, and would be submitted again";
	if (is_known && view.state < TASK_DONE)
		return "is still open, and a second one would be submitted";
	if (steps_show(t, child).written > 0)
		return "has taken steps, which a new child would repeat under new keys";

	/* Without its payload, the child has lost its journal too. */
	const bool is_stored = is_known && tasks_has_payload(t, child);
	if (!is_stored || (view.acquired > 0 && !was_refused_outright(view.acquired, view.code)))
		return "may have had its effect, and would be submitted again";
	return NULL;
}

/* `keeps_key`: a step that has not succeeded gets the same key again, so the other side can tell that it is a repeat. */
static struct obstacle step_obstacle(const struct step_fold *fold, const struct step_summary *s, bool keeps_key)
{
	const struct obstacle none = { .step = NULL };
	if (!step_kind_has_effect(s->kind) || step_name_is_marker(step_text(fold, s->name)))
		return none;
	if (s->state == TASK_DONE)
		return (struct obstacle){ REASON_REPEATS_STEP, s, 0, "has had its effect, and would run again under a new key" };

	const bool never_ran = s->state == TASK_CANCELLED && s->attempts == 0;
	const bool was_refused = s->state == TASK_FAILED && (s->kind == STEP_CHILD || was_refused_outright(s->attempts, s->code));
	if (keeps_key || never_ran || was_refused)
		return none;
	return (struct obstacle){ REASON_REPEATS_STEP, s, 0, "may have had its effect, and would run again under a new key" };
}

/* An open child is named before anything else, because the operator may want to cancel it. Then comes a compensation. */
static int rank_of(struct tasks *t, struct obstacle o)
{
	struct task_view view;
	if (!o.step)
		return 0;
	if (o.child != 0 && tasks_show(t, o.child, &view) && view.state < TASK_DONE)
		return 3;
	return o.reason == REASON_COMPENSATED ? 2 : 1;
}

/* Examines the steps that run again: those that a Reset to `from` removes, or without `from` all of them. It appends the children that
 * are replaced. A compensation is never among them, since it has to finish in any case. */
static struct obstacle find_obstacle(const struct repair *r, const struct step_fold *fold, const struct step_summary *from,
				     struct buf *children)
{
	struct tasks *t = r->c->s->tasks;
	struct obstacle worst = { .step = NULL };
	for (size_t i = 0; i < step_count(&fold->steps); i++) {
		const struct step_summary *s = step_at(&fold->steps, i);
		if (from && !step_reset_removes(from, s))
			continue;

		struct obstacle o = step_obstacle(fold, s, from != NULL);
		if (s->kind == STEP_CHILD && s->state == TASK_DONE && s->ref != 0) {
			const uint64_t child = steps_stand_in(t, r->task, s->ref);
			const char *why = child_obstacle(t, s, child);
			o = (struct obstacle){ REASON_REPEATS_CHILD, why ? s : NULL, child, why };
			if (steps_is_child_of(t, r->task, child) && !steps_is_compensation(t, r->task, child))
				buf_append(children, &child, sizeof child);
		}
		if (from && s->is_compensation && step_kind_has_effect(s->kind))
			o = (struct obstacle){ REASON_COMPENSATED, s, 0, "is a compensation, such as a refund, and the task would go forward past it" };

		if (rank_of(t, o) > rank_of(t, worst))
			worst = o;
	}
	return worst;
}

static enum err refuse_unknown_steps(const struct repair *r, const char *why)
{
	keep_cause(r, REASON_REPEATS_STEP, 0);
	return refuse(r, why);
}

static bool removes_compensation(const struct step_fold *fold, const struct step_summary *from)
{
	for (size_t i = 0; from && i < step_count(&fold->steps); i++) {
		const struct step_summary *s = step_at(&fold->steps, i);
		if (s->is_compensation && step_kind_has_effect(s->kind) && step_reset_removes(from, s))
			return true;
	}
	return false;
}

static enum err check_steps(const struct repair *r, const struct step_fold *fold, const struct step_summary *from, struct buf *children)
{
	const struct obstacle obstacle = find_obstacle(r, fold, from, children);
	if (must_ask(r) && obstacle.step)
		return refuse_obstacle(r, fold, obstacle, removes_compensation(fold, from));
	return ERR_OK;
}

static enum err check_complete(const struct repair *r, const struct step_fold *fold)
{
	if (must_ask(r) && (fold->code != ERR_OK || fold->steps_omitted > 0))
		return refuse_unknown_steps(r, "some of its steps cannot be read, and may have had their effect");
	return ERR_OK;
}

/* ---- retries ---- */

static const struct step_summary *find_step(const struct step_fold *fold, struct span name)
{
	for (size_t i = 0; i < step_count(&fold->steps); i++)
		if (span_eq(step_text(fold, step_at(&fold->steps, i)->name), name))
			return step_at(&fold->steps, i);
	return NULL;
}

static enum err check_may_cancel(const struct repair *r, struct u64s children)
{
	struct task_view view;
	for (uint32_t i = 0; i < children.count; i++) {
		const bool is_open = tasks_show(r->c->s->tasks, children.at[i], &view) && view.state < TASK_DONE;
		if (is_open && !session_may(r->c->session, ACCESS_CONTROL, children.at[i]))
			return refuse_with(r->text, ERR_PERMISSION, "task %llu has an open child that you may not cancel",
					   (unsigned long long)r->task);
	}
	return ERR_OK;
}

/* Finds the children that the reset replaces, and whether it needs force. A step that the journal lacks removes nothing. */
static enum err check_reset(const struct repair *r, struct buf *children)
{
	struct step_fold fold;
	enum err e = read_journal(r, &fold);
	if (e != ERR_OK)
		return e;

	const struct step_summary *from = find_step(&fold, r->m->from_step);
	if (from)
		e = check_steps(r, &fold, from, children);
	if (e == ERR_OK)
		e = check_complete(r, &fold);
	step_fold_free(&fold);
	return e;
}

static enum err reset(const struct repair *r, struct repair_hold hold)
{
	struct shard *s = r->c->s;
	if (r->m->tasks.count > 1 && r->c->session->features & FEATURE_REPAIRS)
		return refuse_with(r->text, ERR_INVALID_INPUT, "a retry from a step takes one task for each request");

	/* A request for several tasks cannot wait for the disk once it has changed the first. */
	struct buf ids = { NULL, 0, 0 };
	const bool reads_journal = r->m->tasks.count == 1 && steps_can_reset(s->tasks, r->task);
	enum err e = reads_journal ? check_reset(r, &ids) : ERR_OK;
	if (e == ERR_OK && is_in_the_way(r, hold))
		e = refuse_held(r, hold);

	/* The fold lacks a failed compensation that an earlier retry has removed. */
	if (e == ERR_OK && reads_journal && must_ask(r) && steps_compensation(s->tasks, r->task) != COMPENSATION_NONE) {
		keep_cause(r, REASON_COMPENSATED, 0);
		e = refuse(r, "its compensation, such as a refund, has begun, and the task could go forward past it");
	}

	const struct u64s children = { (const uint64_t *)(const void *)ids.data, (uint32_t)(ids.len / sizeof(uint64_t)) };
	if (e == ERR_OK && r->m->force)
		e = check_may_cancel(r, children);
	if (e == ERR_OK)
		e = steps_propose_reset(s->tasks, s->log, r->task, (struct reset){ r->m->from_step, children, r->m->force }, s->clock.wall_ms,
					r->text);
	buf_free(&ids);
	return e;
}

static bool has_gone_past_cancellation(const struct step_fold *fold)
{
	uint32_t cancelled_at = UINT32_MAX;
	for (size_t i = 0; i < step_count(&fold->steps); i++) {
		const struct step_summary *s = step_at(&fold->steps, i);
		const bool is_marker = step_name_is_marker(step_text(fold, s->name));
		const bool is_exempt = s->is_compensation || s->is_uncancellable || s->kind == STEP_CLOSE || is_marker;
		if (s->state == TASK_CANCELLED)
			cancelled_at = MIN_OF(cancelled_at, s->last);
		else if (s->first > cancelled_at && !is_exempt)
			return true;
	}
	return false;
}

/* A function that has caught its cancellation goes on from there, so `hold` applies although the retry keeps the cancellation. */
static enum err check_stays_cancelled(const struct repair *r, struct repair_hold hold)
{
	struct step_fold fold;
	enum err e = read_journal(r, &fold);
	if (e != ERR_OK)
		return e;

	e = has_gone_past_cancellation(&fold) ? refuse_held(r, hold) : check_complete(r, &fold);
	step_fold_free(&fold);
	return e;
}

static enum err retry(const struct repair *r, uint32_t *records)
{
	struct shard *s = r->c->s;
	const struct repair_hold hold = repair_hold_of(s->tasks, r->task);

	/* With the other holds, a reset first looks for a step that it can name. */
	if (r->m->from_step.len > 0 && hold.strength != HOLD_ALWAYS) {
		const enum err e = reset(r, hold);
		*records = e == ERR_OK;
		return e;
	}

	const struct repair_hold of_retry = repair_hold_of_retry(s->tasks, r->task);
	if (is_in_the_way(r, of_retry))
		return refuse_held(r, of_retry);

	/* As with a reset, only a request for one task can wait for the disk. */
	if (of_retry.reason == REASON_CANCELLATION_UNPROVEN && must_ask(r)) {
		const enum err e = r->m->tasks.count == 1 ? check_stays_cancelled(r, hold) : refuse_held(r, of_retry);
		if (e != ERR_OK)
			return e;
	}

	const struct repair_hold of_waiting = repair_hold_of_waiting(s->tasks, r->task);
	if (is_in_the_way(r, of_waiting))
		return refuse_held(r, of_waiting);

	tasks_note_last_retry(s->tasks, r->task, r->m->last_attempt);
	return (r->m->force ? steps_propose_forced_retry : tasks_propose_retry)(s->tasks, s->log, r->task, records, r->text);
}

static enum err check_pass(const struct repair *r)
{
	struct shard *s = r->c->s;
	if (!step_name_ok(r->m->pass_step))
		return refuse_with(r->text, ERR_INVALID_INPUT, "the name of a step must have 1 to 255 bytes and no control character");
	if (r->m->tasks.count > 1 || r->m->from_step.len > 0 || r->m->state == TASK_SCHEDULED)
		return refuse_with(r->text, ERR_INVALID_INPUT, "a retry that passes a step takes one task, and neither a state nor a step to go from");

	const enum err e = repair_check_pass(s->tasks, s->log, r->task, r->m->pass_step);
	if (e == ERR_AGAIN && r->c->traffic->retries >= READ_RETRIES)
		return refuse_with(r->text, ERR_UNAVAILABLE, "the error of task %llu cannot be read from the disk now; try again",
				   (unsigned long long)r->task);
	if (e == ERR_WRONG_STATE)
		return refuse(r, "it has not stopped at that step; name the step from its error step_unreached, or the one that task why shows");
	return e;
}

enum err repair_retry(const struct repair *r, uint32_t *records)
{
	struct tasks *t = r->c->s->tasks;
	struct task_view view;
	const bool passes = r->m->pass_step.len > 0;
	*records = 0;
	enum err e = passes ? check_pass(r) : ERR_OK;

	/* A task that waits for newer code is delivered now and then, so it may need no waking. */
	const bool is_awake = passes && tasks_show(t, r->task, &view) && view.state != TASK_SCHEDULED && view.state < TASK_DONE;
	if (e == ERR_OK && !is_awake)
		e = retry(r, records);
	if (e == ERR_OK)
		steps_set_pass(t, r->task, r->m->pass_step);
	return e;
}

/* Here `force` overrides no hold. It tells an operator's request from that of a worker, which only wakes its own task. */
enum err repair_run_now(const struct repair *r, uint32_t *records)
{
	struct shard *s = r->c->s;
	const bool is_of_operator = r->m->force;
	const struct repair_hold hold = repair_hold_of_waiting(s->tasks, r->task);
	*records = 0;

	if (r->m->pass_step.len > 0)
		return check_pass(r);
	if (is_of_operator && hold.strength != HOLD_NONE)
		return refuse_held(r, hold);
	return tasks_propose_run_now(s->tasks, s->log, r->task, is_of_operator, records, r->text);
}

/* ---- reruns ---- */

/* Only a child that can still be retried has its holds. */
static enum err check_rerun_of_child(const struct repair *r, struct rerun_source source)
{
	const bool has_finished = source.state >= TASK_DONE;
	if (!must_ask(r) || !has_finished || !steps_has_key_of_child(source.head))
		return ERR_OK;
	if (source.state != TASK_DONE && tasks_has_payload(r->c->s->tasks, r->task))
		return ERR_OK;

	keep_cause(r, REASON_REPEATS_CHILD, r->task);
	if (source.state == TASK_DONE)
		return refuse(r, "it is the child of a step, and has had its effect");
	return refuse(r, "it is the child of a step, and it is no longer known whether its parent has compensated for it");
}

/* A step that is cut off gets no entry, and a retry removes a failed one. Nothing stored tells a delivery that has ended in this way from
 * one that has suspended. So the journal is known to have every attempt only if the task's first delivery has ended it in good order. */
static bool may_lack_attempts(const struct step_fold *fold, struct rerun_source source)
{
	if (source.state != TASK_DONE)
		return source.deliveries > 0 && !was_refused_outright(source.deliveries, source.code);

	/* A task that has succeeded has taken each step that was cut off again. */
	bool has_effects = false;
	for (size_t i = 0; i < step_count(&fold->steps); i++) {
		const struct step_summary *s = step_at(&fold->steps, i);
		has_effects = has_effects || (step_kind_has_effect(s->kind) && !step_name_is_marker(step_text(fold, s->name)));
	}
	return has_effects && source.deliveries > 1;
}

static enum err check_rerun_of_steps(const struct repair *r, struct rerun_source source, struct buf *children)
{
	struct step_fold fold = { .entries = 0 };
	const bool has_journal = steps_begun(r->c->s->tasks, r->task);
	if (has_journal) {
		const enum err e = read_journal(r, &fold);
		if (e != ERR_OK)
			return e;
	} else {
		fold_entries(&fold, source.archived_steps);
		step_fold_end(&fold);
	}

	enum err e = check_steps(r, &fold, NULL, children);
	if (e == ERR_OK)
		e = check_complete(r, &fold);
	if (e == ERR_OK && must_ask(r) && fold.generation > 0)
		e = refuse_unknown_steps(r, "steps from before its last round or reset may have had their effect, and would run again");

	const bool has_steps = has_journal || source.archived_steps.len > 0;
	if (e == ERR_OK && must_ask(r) && has_steps && may_lack_attempts(&fold, source))
		e = refuse_unknown_steps(r, "it was cut short or delivered more than once, so a step may have had an effect that its journal "
					    "does not show, and would run again under a new key");
	step_fold_free(&fold);
	return e;
}

enum err repair_check_rerun(const struct repair *r, struct rerun_source source, struct buf *children)
{
	if (source.state < TASK_DONE) /* a correction, which is refused for a task with steps and for its children */
		return ERR_OK;

	if (repair_prepare(r->c->s->tasks, r->c->s->log, r->task) == ERR_AGAIN && r->c->traffic->retries < READ_RETRIES)
		return ERR_AGAIN;

	/* A rerun starts over, and so does not go past the task's own compensation. What it repeats decides. */
	const struct repair_hold hold = repair_hold_of(r->c->s->tasks, r->task);
	if (is_in_the_way(r, hold) && hold.reason != REASON_COMPENSATED)
		return refuse_held(r, hold);

	const enum err e = check_rerun_of_child(r, source);
	return e == ERR_OK ? check_rerun_of_steps(r, source, children) : e;
}
