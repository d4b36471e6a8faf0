/* tests/simbroker/steps_caller.c: plans and submits runs, sends their messages, cancels some, and
 * awaits all. It also asks for compactions. */
#include "steps.h"

#include "wire/msg/later.h"

enum { CANCEL = PLAN_MAX, REQUESTS_A_RUN, COMPACTIONS_MAX = 3 };

struct caller {
	struct link link;
	struct steps *steps;
	struct steps_producer producer;
	uint32_t compactions;
};

static uint64_t soon_ns(struct scene *sc)
{
	uint64_t range = scene_one_in(sc, 2) ? 30 * SIM_MS : 600 * SIM_MS;
	return scene_now(sc) + sim_rand_below(sc->world, range);
}

static void plan(struct steps *s)
{
	static const uint8_t kinds[] = { STEP_RUN,   STEP_RUN,     STEP_RUN,
					 STEP_SLEEP, STEP_RECEIVE, STEP_RECEIVE,
					 STEP_CHILD, STEP_CHILD,   STEP_WAIT };
	struct scene *sc = s->scene;
	struct steps_run *run = &s->runs[s->count];
	*run = (struct steps_run){ .index = s->count++, .restarts = sc->restarts };
	run->count = 2 + (uint32_t)sim_rand_below(sc->world, PLAN_MAX - 1);
	run->cancels = scene_one_in(sc, 5);
	run->cancel.due_ns = soon_ns(sc);
	for (uint32_t i = 0; i + 1 < run->count; i++) {
		const uint8_t kind = kinds[sim_rand_below(sc->world, COUNT_OF(kinds))];
		const uint32_t range = kind == STEP_RECEIVE                      ? 2
				       : kind == STEP_RUN && scene_one_in(sc, 4) ? 12000
										 : 100;
		run->plan[i] =
		    (struct planned_step){ .kind = kind,
					   .amount = (uint32_t)sim_rand_below(sc->world, range) };
		run->messages[i].due_ns = soon_ns(sc);
	}
	run->plan[run->count - 1] =
	    (struct planned_step){ .kind = run->cancels ? STEP_RECEIVE : STEP_WAIT, .amount = 2 };
	run->plan[run->count].kind = STEP_RUN;
}

/* Returns true if the caller is to send it now. */
static bool take_due(struct caller *c, struct repeated *r)
{
	if (r->confirmed || r->sent_on == c->link.generation ||
	    r->due_ns > scene_now(c->link.scene))
		return false;
	r->sent_on = c->link.generation;
	return true;
}

static void request(struct caller *c, struct msg_request request, uint32_t correlation)
{
	struct msg m = { .kind = FRAME_REQUEST };
	m.request = request;
	m.request.settings = QUEUE_SETTINGS_UNSET;
	link_send_as(&c->link, &m, correlation, NULL, 0);
}

static uint32_t correlation_of(const struct steps_run *run, uint32_t what)
{
	return 1 + run->index * REQUESTS_A_RUN + what;
}

/* Half of the messages name the run by its idempotency key. */
static void send_message(struct caller *c, struct steps_run *run, uint32_t step)
{
	const struct step_id id = { run->index, step };
	char key[32], run_key[32];
	struct msg_request m = { .verb = VERB_TASK_SEND,
				 .name = span_str(steps_topic(&run->plan[step])),
				 .payload = span_of(&id, sizeof id),
				 .text = steps_key_of(id, key),
				 .tasks = { &run->id, 1 } };
	if (scene_one_in(c->link.scene, 2)) {
		m.tasks.count = 0;
		m.type = span_str(STEPS_RUN_TYPE);
		m.key = steps_key_of((struct step_id){ run->index, PLAN_MAX }, run_key);
	}
	if (step % 2 == 1) { /* the others have their key in the field of version 0.4.0 */
		m.message_key = m.text;
		m.text = span_of(NULL, 0);
	}
	request(c, m, correlation_of(run, step));
}

static void drive(struct caller *c, struct steps_run *run)
{
	if (take_due(c, &run->submit))
		run->seq = steps_submit(&c->link, &c->producer,
					(struct step_id){ run->index, PLAN_MAX }, 0);
	if (!run->submit.confirmed || run->ended)
		return;
	for (uint32_t i = 0; i + 1 < run->count; i++)
		if (run->plan[i].kind == STEP_RECEIVE && take_due(c, &run->messages[i]))
			send_message(c, run, i);
	if (run->cancels && take_due(c, &run->cancel))
		request(c,
			(struct msg_request){ .verb = VERB_TASK_CANCEL, .tasks = { &run->id, 1 } },
			correlation_of(run, CANCEL));
}

static void tick(void *ctx)
{
	struct caller *c = ctx;
	struct steps *s = c->steps;
	struct scene *sc = s->scene;
	bool goes_on = !sc->stop_submitting;
	if (goes_on && s->count < RUNS_MAX && scene_one_in(sc, sc->nodes > 1 ? 30 : 10))
		plan(s);
	if (goes_on && c->link.welcome && c->compactions < COMPACTIONS_MAX &&
	    scene_one_in(sc, 200)) {
		c->compactions++;
		request(c, (struct msg_request){ .verb = VERB_COMPACT },
			correlation_of(&(struct steps_run){ .index = RUNS_MAX }, 0));
	}
	for (struct steps_run *run = s->runs; run < s->runs + s->count; run++) {
		goes_on = goes_on || !run->ended;
		if (c->link.welcome)
			drive(c, run);
	}
	if (goes_on)
		sim_after(sc->world, SIM_MS + sim_rand_below(sc->world, 4 * SIM_MS), tick, c);
}

static void await(struct caller *c, const struct steps_run *run)
{
	struct msg m = { .kind = FRAME_AWAIT };
	m.tasks = (struct msg_tasks){ .tasks = { &run->id, 1 } };
	link_send(&c->link, &m, NULL, 0);
}

static void answered(struct caller *c, struct repeated *r, bool confirmed)
{
	r->confirmed = r->confirmed || confirmed;
	r->sent_on = 0;
	r->due_ns = scene_now(c->link.scene) + 20 * SIM_MS;
}

static void confirmed(struct caller *c, const struct confirm_run *confirm)
{
	for (struct steps_run *run = c->steps->runs; run < c->steps->runs + c->steps->count;
	     run++) {
		if (run->seq - confirm->first_seq >= confirm->count)
			continue;
		answered(c, &run->submit, confirm->code == ERR_OK);
		if (confirm->code != ERR_OK)
			continue;
		steps_saw_task(c->steps, &run->id,
			       confirm->first_task + run->seq - confirm->first_seq);
		await(c, run);
	}
}

static void replied(struct caller *c, uint32_t correlation, const struct msg_reply *reply)
{
	struct scene *sc = c->link.scene;
	const uint32_t index = (correlation - 1) / REQUESTS_A_RUN,
		       step = (correlation - 1) % REQUESTS_A_RUN;
	if (index == RUNS_MAX)
		return;
	struct steps_run *run = &c->steps->runs[index];
	if (step == CANCEL) {
		answered(c, &run->cancel, reply->code == ERR_OK && reply->count == 1);
		return;
	}
	if (reply->code == ERR_OK)
		steps_saw_task(c->steps, &run->id, reply->count);
	else if (!steps_is_temporary(reply->code) &&
		 !(run->cancels && reply->code == ERR_WRONG_STATE))
		scene_violate(sc, "S3: a message to task %llu is refused with %s",
			      (unsigned long long)run->id, err_name((enum err)reply->code));
	answered(c, &run->messages[step], reply->code == ERR_OK);
	if (reply->code == ERR_OK && scene_one_in(sc, 8)) {
		scene_mark(sc, MARK_MESSAGE_AGAIN);
		send_message(c, run, step);
	}
}

static void frame(void *owner, const struct msg *m, const struct frame *f)
{
	struct caller *c = owner;
	size_t at = 0;
	if (m->kind == FRAME_REPLY)
		replied(c, f->correlation, &m->reply);
	for (uint32_t i = 0; m->kind == FRAME_CONFIRMS && i < m->confirms.run_count; i++)
		confirmed(c, &m->confirms.runs[i]);
	for (uint32_t i = 0; m->kind == FRAME_RESULTS && i < m->results.count; i++) {
		const struct result_item *result = &m->results.items[i];
		for (struct steps_run *run = c->steps->runs; run < c->steps->runs + c->steps->count;
		     run++)
			if (run->id == result->task && !run->ended)
				steps_saw_result(c->steps, run, result,
						 span_sub(f->payload, at, result->size));
		at += result->size;
	}
}

/* It also repeats messages that are confirmed, as a sender does that has lost its own state. */
static void up(void *owner, bool resumed)
{
	struct caller *c = owner;
	(void)resumed;
	for (struct steps_run *run = c->steps->runs; run < c->steps->runs + c->steps->count;
	     run++) {
		if (!run->submit.confirmed || run->ended)
			continue;
		await(c, run);
		for (uint32_t i = 0; i < run->count; i++)
			if (run->messages[i].confirmed && scene_one_in(c->link.scene, 2))
				send_message(c, run, i);
	}
}

static void down(void *owner)
{
	(void)owner;
}

void steps_caller_start(struct steps *s)
{
	struct caller *c = calloc(1, sizeof *c);
	ENSURE(c);
	*c = (struct caller){
		.link = { .up = up, .down = down, .frame = frame, .features = FEATURE_STEPS },
		.steps = s,
		.producer.id = sim_rand(s->scene->world) | 1
	};
	link_open(&c->link, s->scene, "steps-caller", c);
	tick(c);
}
