/* clientlib/client/steps/call.h: what the public functions of steps have in common. Private.
 *
 * Each claims its name, stores an outcome unless the journal has one, and then reports the outcome
 * from the journal. So the first run and a replay return the same. The arguments of a step are
 * checked only while it has no outcome. */
#pragma once

#include "replay.h"

/* One call of a public function. */
struct step_call {
	struct hlk *client;
	struct replay *replay;
	struct journal_step *step; /* NULL: the call is no step */
	uint8_t kind;
	struct span topics; /* of a Receive or a Race: the value of its Scheduled entry */
	uint32_t children;  /* that must end before it can go on */
};

int call_check_name(struct hlk *c, const char *name);
/* Loads the journal, and finds the step. `closes` is as for replay_enter. */
int call_enter(struct step_call *call, struct hlk_task *task, const char *name, bool closes);
/* Begins a step. */
int call_claim(struct step_call *call, struct hlk_task *task, const char *name);

/* These stop the delivery, and return the code. call_stop takes the client's last error. */
int call_stop(const struct step_call *call);
int call_misuse(const struct step_call *call, const char *why);
/* Returns HLK_OK if the broker has FEATURE_STEPS_2, and otherwise stops the delivery. */
int call_require_steps_2(const struct step_call *call, const char *what);

/* True while the step needs an outcome. It ends the step if a cancellation has reached it. A step that starts no work
 * is checked against the unreached ones before its first entry. */
bool call_is_pending(const struct step_call *call, int *code);
int call_store(const struct step_call *call, enum task_state state, uint64_t ref,
	       struct span value);
/* Does what must come before an attempt or a submission: it hands the task over if the worker is
 * stopping, checks for unreached steps, lists the step, or looks for a Cancel if the last reply is old. Returns true if it did
 * none of these, and the work can start. */
bool call_may_start(const struct step_call *call, int *code);
/* Lets a scheduled step come closer to its deadline. The caller then checks it again. */
int call_pass_time(const struct step_call *call);
int call_suspend(const struct step_call *call);

/* Returns `code` if that is an error, and otherwise the step's outcome. */
int call_outcome(const struct step_call *call, int code, struct hlk_step *out);
/* Returns the client's last error, which the handler can compensate for. */
int call_unsuccessful(const struct step_call *call);
int call_give_value(const struct step_call *call, struct journal_value *value,
		    struct hlk_step *out);

/* ---- children.c ---- */
/* Stops the delivery unless hlk_step_submit has returned each of these. */
int call_check_children(const struct step_call *call, const uint64_t *children, size_t count);

/* ---- rounds.c ---- */
/* Returns the length of the key, which is cut if that is `size` or more. */
size_t call_print_key(const struct hlk_task *task, const char *name, char *key, size_t size);

static inline bool call_needs_outcome(const struct step_call *call, int code)
{
	return code == HLK_OK && !step_has_outcome(call->step);
}

static inline bool call_is_scheduled(const struct step_call *call)
{
	return call->step->history.state == TASK_SCHEDULED;
}

static inline bool call_is_due(const struct step_call *call)
{
	return call->step->history.ref <= replay_now_ms(call->replay);
}

static inline void call_clear(struct hlk_step *out)
{
	if (out)
		*out = (struct hlk_step){ .name = "", .data = "" };
}
