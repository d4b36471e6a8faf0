/* tests/simbroker/steps.c: the workload "steps": what its clients share, and the checks that need
 * more than one of them. */
#include "steps.h"

enum { WAKE_BOUND_S = 30, RETENTION_MS = 2000000000 /* longer than any jump of the clock */ };

const char *steps_topic(const struct planned_step *step)
{
	return step->amount == 0 ? "left" : step->amount == 1 ? "right" : "never";
}

uint32_t steps_confirmed_messages(const struct steps_run *run)
{
	uint32_t bits = 0;
	for (uint32_t i = 0; i < run->count; i++)
		bits |= (uint32_t)run->messages[i].confirmed << i;
	return bits;
}

struct span steps_key_of(struct step_id id, char room[32])
{
	return span_of(room, (size_t)snprintf(room, 32, "run-%u-%u", id.run, id.step));
}

uint64_t steps_submit(struct link *link, struct steps_producer *producer, struct step_id id,
		      uint64_t parent)
{
	char key[64];
	/* A child's key has the form of a step's key, and no window to speak of: only its parent
	 * keeps it. */
	(void)snprintf(key, sizeof key, "%016d-%llu-%u", 0, (unsigned long long)parent, id.step);
	const struct task_head head = { .type =
					    span_str(parent ? STEPS_CHILD_TYPE : STEPS_RUN_TYPE),
					.key = parent ? span_str(key) : steps_key_of(id, key),
					.key_window_ms = parent ? 1 : 0,
					.priority = 4,
					.retention_ms = parent ? 0 : RETENTION_MS,
					.max_attempts = 1000,
					.parent = parent };
	const uint32_t size = sizeof id;
	const struct span payload = span_of(&id, size);
	struct buf bytes = { 0 };
	struct msg m = { .kind = FRAME_SUBMIT };
	task_head_encode(&bytes, &head);
	producer->seq++;
	m.submit = (struct msg_submit){ .producer = producer->id,
					.first_seq = producer->seq,
					.resolved_below = producer->seq,
					.head = buf_span(&bytes),
					.sizes = { &size, 1 } };
	link_send(link, &m, &payload, 1);
	buf_free(&bytes);
	return producer->seq;
}

/* UNSUPPORTED: a leader writes the first journal only when it knows the version of every node. */
bool steps_is_temporary(uint16_t code)
{
	return code == ERR_UNAVAILABLE || code == ERR_RESOURCE_EXHAUSTED || code == ERR_DISK_FULL ||
	       code == ERR_UNSUPPORTED;
}

void steps_saw_task(struct steps *s, uint64_t *known, uint64_t task)
{
	if (*known && *known != task)
		scene_violate(s->scene, "S4: tasks %llu and %llu were submitted with the same key",
			      (unsigned long long)*known, (unsigned long long)task);
	*known = task;
}

void steps_saw_outcome(struct steps *s, struct steps_run *run, uint32_t step, uint64_t outcome)
{
	struct planned_step *p = &run->plan[step];
	if (p->outcome && p->outcome != outcome)
		scene_violate(s->scene, "S1: step %u of task %llu has two outcomes", step,
			      (unsigned long long)run->id);
	for (uint32_t i = 0; p->kind == STEP_RECEIVE && i < run->count; i++)
		if (i != step && run->plan[i].kind == STEP_RECEIVE &&
		    run->plan[i].outcome == outcome)
			scene_violate(s->scene,
				      "S3: steps %u and %u of task %llu took the same message", i,
				      step, (unsigned long long)run->id);
	p->outcome = outcome;
}

void steps_saw_result(struct steps *s, struct steps_run *run, const struct result_item *result,
		      struct span value)
{
	uint64_t want = 0;
	bool complete = true;
	for (uint32_t i = 0; i < run->count; i++) {
		want = steps_fold(want, run->plan[i].outcome);
		complete = complete && run->plan[i].outcome;
	}
	const bool compensated = run->plan[run->count].outcome != 0;
	if (result->state != (run->cancels ? TASK_CANCELLED : TASK_DONE))
		scene_violate(s->scene, "S1: task %llu ended as %s", (unsigned long long)run->id,
			      task_state_name(result->state));
	else if (run->cancels && run->plan[0].outcome && !compensated)
		scene_violate(
		    s->scene,
		    "S1: task %llu was cancelled after its first step, and could not compensate",
		    (unsigned long long)run->id);
	else if (!run->cancels && !(complete && span_eq(value, span_of(&want, sizeof want))))
		scene_violate(s->scene, "S1: the result of task %llu is not that of its steps",
			      (unsigned long long)run->id);
	if (!run->cancels || compensated)
		scene_mark(s->scene, run->cancels ? MARK_RUN_COMPENSATED : MARK_RUN_DONE);
	if (s->scene->restarts > run->restarts)
		scene_mark(s->scene, MARK_RUN_OVER_RESTART);
	run->ended = true;
}

static const char *steps_waits(void *state)
{
	static char text[120];
	const struct steps *s = state;
	for (const struct steps_run *run = s->runs; run < s->runs + s->count; run++) {
		uint32_t step = 0;
		if (run->ended)
			continue;
		while (step < run->count && run->plan[step].outcome)
			step++;
		(void)snprintf(text, sizeof text, "task %llu is %s at step %u (%s) of %u%s",
			       (unsigned long long)run->id, run->suspended ? "suspended" : "open",
			       step, step_kind_name(run->plan[step].kind), run->count,
			       run->cancel.confirmed ? ", and was cancelled" : "");
		return text;
	}
	return NULL;
}

static bool steps_idle(void *state)
{
	struct steps *s = state;
	const char *waits = steps_waits(s);
	if (waits && scene_now(s->scene) > s->scene->healed_ns + WAKE_BOUND_S * SIM_S)
		scene_violate(s->scene, "S5: %d s after healing, %s", WAKE_BOUND_S, waits);
	return !waits;
}

static void *steps_open(struct scene *scene)
{
	struct steps *s = calloc(1, sizeof *s);
	ENSURE(s);
	s->scene = scene;
	steps_caller_start(s);
	for (uint32_t i = 0; i < STEPS_WORKERS; i++)
		steps_worker_start(s, i);
	return s;
}

const struct workload workload_steps = { "steps", steps_open, steps_idle, steps_waits };
