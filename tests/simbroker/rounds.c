/* tests/simbroker/rounds.c: the workload "rounds". Its sender submits one message at a time, collects the results, and resets dead runs. */
#include "rounds.h"

#include "steps.h"
#include "wire/msg/later.h"

enum { RETENTION_MS = 2000000000 /* longer than any jump of the clock */, LOOK_EVERY = 20 };

struct sender {
	struct rounds rounds;
	struct link link;
	uint64_t producer, seq;
	uint32_t sent_on; /* the link's generation; 0 = not under way */
	uint32_t ticks;
	bool is_open; /* the next message was sent, and may have been stored */
};

struct round_run *rounds_run(struct rounds *r, uint64_t id, uint32_t key)
{
	for (uint32_t i = 0; i < r->run_count; i++)
		if (r->runs[i].id == id)
			return &r->runs[i];

	ENSURE(r->run_count < COUNT_OF(r->runs));
	r->runs[r->run_count] = (struct round_run){ .id = id, .key = key };
	return &r->runs[r->run_count++];
}

static void send_message(struct sender *s)
{
	const uint32_t number = s->rounds.confirmed, key = number % ROUND_KEYS, size = sizeof key;
	const char name = (char)('a' + key);
	const struct task_head head = {
		.type = span_str(ROUNDS_TYPE), .priority = 4, .retention_ms = RETENTION_MS, .max_attempts = 1000,
		.dedup = DEDUP_UNIQUE, .dedup_key = span_of(&name, 1), .topic = span_str("m"), .message = span_of(&number, sizeof number),
	};
	struct buf bytes = { 0 };
	task_head_encode(&bytes, &head);

	struct msg m = { .kind = FRAME_SUBMIT };
	m.submit = (struct msg_submit){
		.producer = s->producer, .first_seq = s->seq, .resolved_below = s->seq, .head = buf_span(&bytes), .sizes = { &size, 1 },
	};
	const struct span payload = span_of(&key, size);
	link_send(&s->link, &m, &payload, 1);
	buf_free(&bytes);
	s->sent_on = s->link.generation;
	s->is_open = true;
}

static void request(struct sender *s, struct msg_request fields)
{
	struct msg m = { .kind = FRAME_REQUEST };
	m.request = fields;
	m.request.settings = QUEUE_SETTINGS_UNSET;
	link_send_as(&s->link, &m, 1, NULL, 0);
}

/* A reset of a run that is not dead is refused, so it can be repeated blindly. */
static void look_after_runs(struct sender *s)
{
	for (struct round_run *run = s->rounds.runs; run < s->rounds.runs + s->rounds.run_count; run++) {
		if (run->ended || !run->has_reported)
			continue;
		if (run->was_rejected)
			request(s, (struct msg_request){ .verb = VERB_TASK_RETRY, .tasks = { &run->id, 1 }, .from_step = span_str("close") });

		struct msg m = { .kind = FRAME_AWAIT };
		m.tasks = (struct msg_tasks){ .tasks = { &run->id, 1 } };
		link_send(&s->link, &m, NULL, 0);
	}
}

static const char *rounds_waits(void *state)
{
	static char text[80];
	const struct sender *s = state;
	if (s->is_open)
		return "a message is not confirmed";

	for (uint32_t i = 0; i < s->rounds.run_count; i++) {
		if (!s->rounds.runs[i].ended) {
			(void)snprintf(text, sizeof text, "task %llu has not ended", (unsigned long long)s->rounds.runs[i].id);
			return text;
		}
	}
	return NULL;
}

static void tick(void *ctx)
{
	struct sender *s = ctx;
	struct scene *sc = s->rounds.scene;
	const bool starts_next = !sc->stop_submitting && s->rounds.confirmed < ROUND_MESSAGES && scene_one_in(sc, 3);
	if (s->link.welcome) {
		if (s->sent_on != s->link.generation && (s->is_open || starts_next))
			send_message(s);
		if (++s->ticks % LOOK_EVERY == 0)
			look_after_runs(s);
		if (!sc->stop_submitting && scene_one_in(sc, 400))
			request(s, (struct msg_request){ .verb = VERB_COMPACT });
	}

	if (!sc->stop_submitting || rounds_waits(s))
		sim_after(sc->world, SIM_MS + sim_rand_below(sc->world, 4 * SIM_MS), tick, s);
}

/* A refused message is sent again under the same sequence number, because an earlier request may still store it. */
static void confirmed(struct sender *s, const struct confirm_run *confirm)
{
	if (confirm->first_seq != s->seq)
		return;

	s->sent_on = 0;
	if (confirm->code == ERR_OK) {
		(void)rounds_run(&s->rounds, confirm->first_task, s->rounds.confirmed++ % ROUND_KEYS);
		s->seq++;
		s->is_open = false;
	} else if (!steps_is_temporary(confirm->code)) {
		scene_violate(s->rounds.scene, "R1: a message is refused with %s", err_name((enum err)confirm->code));
	}
}

static void saw_result(struct rounds *r, struct round_run *run, struct span received)
{
	run->ended = true;
	if (received.len != ROUND_MESSAGES) {
		scene_violate(r->scene, "R1: task %llu has a result of %zu bytes", (unsigned long long)run->id, received.len);
		return;
	}

	for (uint32_t i = 0; i < ROUND_MESSAGES; i++) {
		if (received.data[i] && r->receivers[i])
			scene_violate(r->scene, "R1: tasks %llu and %llu have received message %u", (unsigned long long)r->receivers[i],
				      (unsigned long long)run->id, i);
		if (received.data[i])
			r->receivers[i] = run->id;
	}
}

static void frame(void *owner, const struct msg *m, const struct frame *f)
{
	struct sender *s = owner;
	for (uint32_t i = 0; m->kind == FRAME_CONFIRMS && i < m->confirms.run_count; i++)
		confirmed(s, &m->confirms.runs[i]);

	size_t at = 0;
	for (uint32_t i = 0; m->kind == FRAME_RESULTS && i < m->results.count; i++) {
		const struct result_item *result = &m->results.items[i];
		struct round_run *run = rounds_run(&s->rounds, result->task, 0);
		if (result->state == TASK_DONE && !run->ended)
			saw_result(&s->rounds, run, span_sub(f->payload, at, result->size));
		at += result->size;
	}
}

static void up(void *owner, bool resumed)
{
	(void)resumed;
	((struct sender *)owner)->sent_on = 0;
}

static void down(void *owner)
{
	(void)owner;
}

static bool rounds_idle(void *state)
{
	const struct rounds *r = &((struct sender *)state)->rounds;
	if (rounds_waits(state))
		return false;

	for (uint32_t i = 0; i < r->confirmed; i++)
		if (r->receivers[i] == 0)
			scene_violate(r->scene, "R1: message %u was confirmed, and no run has received it", i);
	return true;
}

static void *rounds_open(struct scene *scene)
{
	struct sender *s = calloc(1, sizeof *s);
	ENSURE(s);
	s->rounds.scene = scene;
	s->producer = sim_rand(scene->world) | 1;
	s->seq = 1;
	s->link = (struct link){ .up = up, .down = down, .frame = frame, .features = FEATURE_STEPS | FEATURE_STEPS_2 };
	link_open(&s->link, scene, "rounds-sender", s);

	rounds_worker_start(&s->rounds);
	tick(s);
	return s;
}

const struct workload workload_rounds = { "rounds", rounds_open, rounds_idle, rounds_waits };
