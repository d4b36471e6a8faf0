/* clientlib/client/steps/call.c: see call.h. */
#include "call.h"
#include "blame.h"

enum {
	NAME_BYTES = 200,
	SUSPEND_FROM_MS = 1000,  /* a shorter wait stays in the worker */
	READ_EVERY_MS = 500,     /* during such a wait */
	REPLY_AGE_MAX_MS = 1000, /* after that time, the broker is asked before an attempt */
};

/* ---- beginning ---- */

int call_check_name(struct hlk *c, const char *name)
{
	if (step_name_ok(span_str(name)) && strlen(name) <= NAME_BYTES)
		return HLK_OK;
	return error_set(c, HLK_INVALID_INPUT,
			 "the name of a step must have 1 to %d bytes and no control character",
			 NAME_BYTES);
}

int call_stop(const struct step_call *call)
{
	return replay_stop(call->replay, call->step ? call->step->name : NULL);
}

int call_misuse(const struct step_call *call, const char *why)
{
	(void)error_set(call->client, HLK_INVALID_INPUT, "%s", why);
	return call_stop(call);
}

int call_require_steps_2(const struct step_call *call, const char *what)
{
	if (call->client->session.features & FEATURE_STEPS_2)
		return HLK_OK;
	(void)error_set(call->client, HLK_UNSUPPORTED,
			"%s needs a broker of version 0.5.0; upgrade it, and then retry the task",
			what);
	return call_stop(call);
}

int call_enter(struct step_call *call, struct hlk_task *task, const char *name, bool closes)
{
	call->client = task->client;
	int code = replay_enter(task, name, closes, &call->replay);
	if (code != HLK_OK)
		return code;
	if (call_check_name(call->client, name) != HLK_OK)
		return replay_stop(call->replay, name);
	call->step = journal_step(&call->replay->journal, span_str(name));
	return HLK_OK;
}

int call_claim(struct step_call *call, struct hlk_task *task, const char *name)
{
	int code = call_enter(call, task, name, false);
	if (code != HLK_OK)
		return code;

	struct journal_step *step = call->step;
	const uint8_t stored = step->history.kind;
	if (step->used)
		return call_misuse(call, "the name is used twice; in a loop, add a number to it");
	if (stored != STEP_NONE && stored != call->kind) {
		(void)error_set(call->client, HLK_INVALID_INPUT,
				"its kind has changed from %s to %s; restore the old code, or guard the change with hlk_step_patched",
				step_kind_name(stored), step_kind_name(call->kind));
		return call_stop(call);
	}

	struct replay *r = call->replay;
	const enum step_kind kind = (enum step_kind)call->kind;
	unreached_reach(r, step);
	if (r->is_dry_run && !step_has_outcome(step))
		return replay_hand_over(r, "the saved journal ends here");

	step->compensates = r->cancel.compensating;
	step->is_uncancellable = r->cancel.uncancellable && !step->compensates;
	if (step->is_uncancellable && !step_has_outcome(step) &&
	    !(call->client->session.features & FEATURE_STEPS_4)) {
		(void)error_set(call->client, HLK_UNSUPPORTED,
				"an uncancellable step needs a broker of version 0.7.0; upgrade it, and then retry the task");
		return call_stop(call);
	}

	if (step_kind_has_effect(kind)) {
		step->follows_marker = r->unreached.is_after_true;
		r->unreached.is_after_true = false;
	}

	step->follows_failure = r->cancel.got_failure;
	step->is_cancellable = cancel_ends_step(&r->cancel, &r->journal, step, kind);
	step->may_be_cut_off =
	    (kind == STEP_RUN || kind == STEP_CHILD) &&
	    cancel_may_be_cut_off(&r->cancel, &r->journal, step, replay_now_ms(r));
	return HLK_OK;
}

int hlk_step_compensate(struct hlk_task *task, bool on)
{
	const int code = replay_check_caller(task);
	if (code != HLK_OK)
		return code;

	struct cancel_rule *rule = &replay_of(task)->cancel;
	rule->is_marked = true;
	rule->compensating = on;
	return HLK_OK;
}

int hlk_step_uncancellable(struct hlk_task *task, bool on)
{
	const int code = replay_check_caller(task);
	if (code == HLK_OK)
		replay_of(task)->cancel.uncancellable = on;
	return code;
}

/* ---- storing and waiting ---- */

int call_store(const struct step_call *call, enum task_state state, uint64_t ref, struct span value)
{
	const struct step_entry entry = { .kind = call->kind,
					  .state = (uint8_t)state,
					  .ref = ref,
					  .attempt = call->step->history.attempt,
					  .code =
					      state == TASK_CANCELLED ? ERR_CANCELLED : ERR_OK };
	const int code = replay_store(call->replay, call->step, entry, value);
	unreached_note_outcome(call->replay, call->step);
	return code;
}

static int start(const struct step_call *call)
{
	if (call->step->has_started)
		return HLK_OK;
	call->step->has_started = true;
	return unreached_check_start(call->replay, call->step, (enum step_kind)call->kind);
}

bool call_is_pending(const struct step_call *call, int *code)
{
	if (call_needs_outcome(call, *code) && call->step->history.kind == STEP_NONE)
		*code = unreached_check_markers(call->replay);

	if (call_needs_outcome(call, *code) && call->replay->journal.has_cancel &&
	    call->step->is_cancellable && !call->step->may_be_cut_off)
		*code = call_store(call, TASK_CANCELLED, 0,
				   call->kind == STEP_RECEIVE ? call->topics : span_of(NULL, 0));

	const bool is_new_wait = call_needs_outcome(call, *code) && !step_kind_has_effect(call->kind) && !call_is_scheduled(call);
	if (is_new_wait)
		*code = start(call);
	return call_needs_outcome(call, *code);
}

/* A compensation may have its effect without ever getting an outcome. So may the step after a failure, which can be one.
 * A cluster must refuse an uncancellable step before it has its effect. */
static bool must_be_listed(const struct step_call *call)
{
	const struct journal *j = &call->replay->journal;
	const bool follows_failure = j->failed_at > 0 && j->failed_at >= j->began_at;
	const struct journal_step *step = call->step;
	return step->history.kind == STEP_NONE && (follows_failure || step->is_uncancellable || replay_marks(call->replay, step));
}

bool call_may_start(const struct step_call *call, int *code)
{
	/* The next worker may have older code, which must find the step behind a version marker. */
	const bool completes_marker =
	    call->step->follows_marker && call->step->history.kind == STEP_NONE && call->client->session.features & FEATURE_STEPS_4;
	if (replay_must_hand_over(call->replay) && !completes_marker) {
		call->replay->releases = call->step->may_be_cut_off || call->replay->cut_off_for_markers;
		*code = replay_hand_over(call->replay, "the worker is stopping");
		return false;
	}

	*code = start(call);
	if (*code != HLK_OK)
		return false;
	if (must_be_listed(call)) {
		*code = call_store(call, TASK_SCHEDULED, 0, span_of(NULL, 0));
		return false;
	}
	if (completes_marker) {
		call->step->follows_marker = false;
		*code = replay_note_start(call->replay, call->step);
		return false;
	}

	/* No signal announces a Cancel. */
	if (replay_now_ms(call->replay) - call->replay->replied_ms > REPLY_AGE_MAX_MS) {
		*code = replay_read(call->replay, call->step->name);
		return false;
	}
	return true;
}

int call_suspend(const struct step_call *call)
{
	return replay_suspend(call->replay, call->step, call->topics, call->children);
}

int call_pass_time(const struct step_call *call)
{
	struct replay *r = call->replay;
	const uint64_t deadline_ms = call->step->history.ref,
		       left_ms = deadline_ms - MIN_OF(deadline_ms, replay_now_ms(r));
	if (left_ms >= SUSPEND_FROM_MS || r->stopped || call->client->mock ||
	    replay_must_hand_over(r))
		return call_suspend(call);

	int code =
	    replay_pause(r, call->step->name, (int64_t)MIN_OF(left_ms, (uint64_t)READ_EVERY_MS));
	return code == HLK_OK ? replay_read(r, call->step->name) : code;
}

/* ---- outcomes ---- */

/* Keeps the error for the case that the handler returns without settling. */
int call_unsuccessful(const struct step_call *call)
{
	const int code = call->client->error.code;
	if (!call->replay->stopped)
		call->replay->error = call->client->error;

	if (code == HLK_CANCELLED)
		cancel_note_cancellation(&call->replay->cancel, call->step);
	else if (code != HLK_TIMEOUT)
		call->replay->cancel.got_failure = true;
	return code;
}

int call_give_value(const struct step_call *call, struct journal_value *value, struct hlk_step *out)
{
	int code =
	    out ? replay_fetch(call->replay, call->step ? call->step->name : NULL, value) : HLK_OK;
	if (out && code == HLK_OK) {
		out->data = journal_text(value);
		out->size = value->bytes.len;
		out->kind = (enum hlk_payload_kind)value->kind;
	}
	return code;
}

int call_outcome(const struct step_call *call, int code, struct hlk_step *out)
{
	if (code != HLK_OK)
		return code;

	const char *name = call->step->name;
	struct step_history *h = &call->step->history;
	if (out)
		*out = (struct hlk_step){
			.name = name, .data = "", .code = h->code, .attempt = h->attempt
		};

	if (h->state == TASK_DONE)
		return call->kind == STEP_RUN ? call_give_value(call, &h->value, out) : HLK_OK;

	if (h->state == TASK_CANCELLED)
		(void)error_set(call->client, HLK_CANCELLED,
				"the task was cancelled at step \"%s\"", name);
	else if (h->state == TASK_EXPIRED)
		(void)error_set(call->client, HLK_TIMEOUT, "step \"%s\" got no %s in time", name,
				call->kind == STEP_RACE ? "winner" : "message");
	else if ((code = call_give_value(call, &h->value, out)) == HLK_OK)
		(void)error_set(call->client, HLK_STEP_FAILED,
				"step \"%s\" failed in attempt %u (%s): %s", name, h->attempt,
				err_name(h->code), journal_text(&h->value));

	if (code == HLK_OK && h->state == TASK_EXPIRED)
		blame_note(call->replay, cause_of(REASON_STEP_TIMED_OUT, name), "");
	else if (code == HLK_OK && h->state != TASK_CANCELLED)
		blame_note(call->replay, cause_of(REASON_STEP_FAILED, name), journal_text(&h->value));
	return code == HLK_OK ? call_unsuccessful(call) : code;
}
