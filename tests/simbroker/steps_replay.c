/* tests/simbroker/steps_replay.c: see steps_replay.h. The name of a step is one letter. */
#include "steps_replay.h"

enum { OUTCOME_NONE = 1 /* of a Sleep or Wait */ };

static unsigned long long task_of(const struct replay *r)
{
	return r->run->id;
}

/* ---- reading ---- */

/* The step of this kind that a message or a child's result names, or PLAN_MAX. */
static uint32_t step_named(const struct replay *r, struct span value, uint8_t kind)
{
	struct step_id id = { RUNS_MAX, 0 };
	if (value.len == sizeof id)
		memcpy(&id, value.data, sizeof id);
	return id.run == r->run->index && id.step < r->run->count &&
		       r->run->plan[id.step].kind == kind
		   ? id.step
		   : PLAN_MAX;
}

static void read_message(struct replay *r, const struct step *s)
{
	const uint32_t i = step_named(r, s->value, STEP_RECEIVE);
	if (i == PLAN_MAX || !span_eq(s->name, span_str(steps_topic(&r->run->plan[i])))) {
		scene_violate(r->steps->scene,
			      "S3: task %llu has a message that was not sent to it", task_of(r));
		return;
	}
	if (r->messages >> i & 1)
		scene_violate(r->steps->scene, "S3: task %llu has message %u twice", task_of(r), i);
	r->messages |= 1u << i;
	r->message_entry[i] = r->entries;
}

static void read_child_end(struct replay *r, const struct step *s)
{
	const uint32_t i = step_named(r, s->value, STEP_CHILD);
	if (i == PLAN_MAX || s->e.state != TASK_DONE) {
		scene_violate(r->steps->scene, "S1: task %llu has a wrong result of its child %llu",
			      task_of(r), (unsigned long long)s->e.ref);
		return;
	}
	steps_saw_task(r->steps, &r->run->plan[i].child, s->e.ref);
	if (r->child_ends >> i & 1)
		scene_violate(r->steps->scene, "S4: child %llu of task %llu has ended twice",
			      (unsigned long long)s->e.ref, task_of(r));
	r->child_ends |= 1u << i;
}

/* A Run's value is its outcome, repeated. Returns 0 for an entry that no worker can have written.
 */
static uint64_t outcome_of(struct replay *r, const struct step *s, const struct planned_step *p)
{
	uint64_t outcome = 0;
	if (s->e.kind == STEP_RUN && s->value.len == sizeof outcome + p->amount) {
		memcpy(&outcome, s->value.data, sizeof outcome);
		return memcmp(s->value.data, s->value.data + sizeof outcome, p->amount) == 0
			   ? outcome
			   : 0;
	}
	for (uint32_t i = 0; s->e.kind == STEP_RECEIVE && i < PLAN_MAX; i++)
		if (r->messages >> i & 1 && r->message_entry[i] == s->e.ref) {
			r->taken |= 1u << i;
			return i + 1;
		}
	return s->e.kind == STEP_CHILD                             ? s->e.ref
	       : s->e.kind == STEP_SLEEP || s->e.kind == STEP_WAIT ? OUTCOME_NONE
								   : 0;
}

static void read_step(struct replay *r, const struct step *s)
{
	const uint32_t i = s->name.len == 1 ? (uint32_t)(s->name.data[0] - 'a') : UINT32_MAX;
	const bool planned = i <= r->run->count && r->run->plan[i].kind == s->e.kind;
	if (planned && s->e.state == TASK_CANCELLED)
		r->cancelled = true;
	else if (planned && s->e.state == TASK_SCHEDULED)
		r->wakes_ns[i] = scene_now(r->steps->scene) + s->e.ref * SIM_MS;
	else if (planned && (r->outcomes[i] = outcome_of(r, s, &r->run->plan[i])) != 0)
		steps_saw_outcome(r->steps, r->run, i, r->outcomes[i]);
	else
		scene_violate(r->steps->scene,
			      "S1: entry %u of task %llu is not what a worker wrote", r->entries,
			      task_of(r));
}

void replay_read(struct replay *r, struct span entries)
{
	for (struct step s; step_next(&entries, &s); r->entries++) {
		r->arrivals += s.e.kind >= STEP_MESSAGE;
		if (s.e.kind == STEP_MESSAGE)
			read_message(r, &s);
		else if (s.e.kind == STEP_CHILD_END)
			read_child_end(r, &s);
		else if (s.e.kind == STEP_CANCEL)
			r->cancel = true;
		else
			read_step(r, &s);
	}
}

void replay_check_messages(const struct replay *r, uint32_t messages)
{
	if (messages & ~r->messages)
		scene_violate(
		    r->steps->scene,
		    "S3: message %d was confirmed, and is not in the journal of task %llu",
		    __builtin_ctz(messages & ~r->messages), task_of(r));
}

/* ---- acting ---- */

static void record(const struct replay *r, struct action *a, uint8_t state, uint64_t ref,
		   struct span value)
{
	const char name = (char)('a' + a->step);
	a->what = ACTION_RECORD;
	step_append(
	    &a->bytes,
	    (struct step){ { .ref = ref, .kind = r->run->plan[a->step].kind, .state = state },
			   span_of(&name, 1),
			   value, 0 });
}

static void report(struct action *a, uint8_t verb, const void *bytes, size_t size)
{
	a->what = ACTION_REPORT;
	a->verb = verb;
	buf_append(&a->bytes, bytes, size);
}

static void suspend(const struct replay *r, struct action *a, uint64_t delay_ms, uint32_t children,
		    const char *name)
{
	char line[16];
	if (steps_confirmed_messages(r->run) & ~r->messages)
		scene_mark(r->steps->scene, MARK_SUSPENSION_OVERTAKEN);
	report(a, REPORT_RELEASE, &(struct step_suspend){ delay_ms, r->arrivals, children },
	       sizeof(struct step_suspend));
	a->flags = REPORT_FLAG_SUSPEND;
	buf_append(&a->bytes, line,
		   (size_t)snprintf(line, sizeof line, "%u%s\n", r->run->plan[a->step].kind, name));
}

static void check_ran_once(const struct replay *r, uint32_t step, uint64_t ran_lease,
			   uint64_t stored_lease)
{
	if (stored_lease && ran_lease >= stored_lease)
		scene_violate(
		    r->steps->scene,
		    "S2: step %u of task %llu runs again, although its outcome was confirmed", step,
		    task_of(r));
}

/* Each execution has another outcome. */
static void run_step(const struct replay *r, struct action *a, const struct planned_step *p)
{
	struct buf value = { 0 };
	a->outcome = sim_rand(r->steps->scene->world) | 1;
	while (value.len < sizeof a->outcome + p->amount)
		buf_append(&value, &a->outcome, sizeof a->outcome);
	record(r, a, TASK_DONE, 0, span_of(value.data, sizeof a->outcome + p->amount));
	buf_free(&value);
}

static void sleep_step(const struct replay *r, struct action *a, const struct planned_step *p)
{
	const uint64_t now_ns = scene_now(r->steps->scene), wakes_ns = r->wakes_ns[a->step];
	if (wakes_ns == 0) {
		record(r, a, TASK_SCHEDULED, p->amount, span_of(NULL, 0));
	} else if (wakes_ns > now_ns) {
		suspend(r, a, (wakes_ns - now_ns) / SIM_MS + 1, 0, "sleep");
	} else {
		a->outcome = OUTCOME_NONE;
		record(r, a, TASK_DONE, 0, span_of(NULL, 0));
	}
}

static void receive_step(const struct replay *r, struct action *a, const struct planned_step *p)
{
	uint32_t oldest = UINT32_MAX;
	for (uint32_t i = 0; i < PLAN_MAX; i++)
		if ((r->messages & ~r->taken) >> i & 1 && r->run->plan[i].amount == p->amount &&
		    r->message_entry[i] < oldest) {
			oldest = r->message_entry[i];
			a->outcome = i + 1;
		}
	if (a->outcome)
		record(r, a, TASK_DONE, oldest, span_str(steps_topic(p)));
	else
		suspend(r, a, STEP_NO_DEADLINE, 0, steps_topic(p));
}

static void wait_step(const struct replay *r, struct action *a)
{
	uint32_t open = 0;
	for (uint32_t i = 0; i < a->step; i++)
		open += r->run->plan[i].kind == STEP_CHILD && !(r->child_ends >> i & 1);
	if (open > 0) {
		suspend(r, a, STEP_NO_DEADLINE, open, "children");
		return;
	}
	a->outcome = OUTCOME_NONE;
	record(r, a, TASK_DONE, 0, span_of(NULL, 0));
}

void replay_next(struct replay *r, struct action *a)
{
	uint64_t value = 0;
	for (a->step = r->cancelled ? r->run->count : 0;
	     a->step < r->run->count && r->outcomes[a->step]; a->step++)
		value = steps_fold(value, r->outcomes[a->step]);
	struct planned_step *p = &r->run->plan[a->step];
	if (a->step == r->run->count && (!r->cancelled || r->outcomes[a->step])) {
		report(a, r->cancelled ? REPORT_CANCELLED : REPORT_COMPLETE, &value,
		       r->cancelled ? 0 : sizeof value);
		return;
	}
	check_ran_once(r, a->step, r->lease, p->stored_lease);
	p->ran_lease = MAX_OF(p->ran_lease, r->lease);
	if (r->cancel && !r->cancelled)
		record(r, a, TASK_CANCELLED, 0, span_of(NULL, 0));
	else if (p->kind == STEP_RUN)
		run_step(r, a, p);
	else if (p->kind == STEP_SLEEP)
		sleep_step(r, a, p);
	else if (p->kind == STEP_RECEIVE)
		receive_step(r, a, p);
	else if (p->kind == STEP_WAIT)
		wait_step(r, a);
	else
		a->what = ACTION_SUBMIT;
}

void replay_child_submitted(struct replay *r, uint64_t child, struct action *a)
{
	steps_saw_task(r->steps, &r->run->plan[a->step].child, child);
	a->outcome = child;
	record(r, a, TASK_DONE, child, span_of(NULL, 0));
}

/* The confirmation may reach a slow worker after a later lease has run the step. */
void replay_stored(const struct replay *r, const struct action *a)
{
	struct planned_step *p = &r->run->plan[a->step];
	if (!a->outcome)
		return;
	check_ran_once(r, a->step, p->ran_lease, r->lease + 1);
	p->stored_lease = p->stored_lease ? MIN_OF(p->stored_lease, r->lease) : r->lease;
	steps_saw_outcome(r->steps, r->run, a->step, a->outcome);
}
