/* tests/simbroker/removal.c: an operator who makes queues, cancels what is in them and removes them again.
 *
 *  R1  what is kept of a task names the queue that it was in, whatever queues came since (promises 11a, 12) */
#include "link.h"

enum { NAMES = 3, KEPT_MS = 30000 };
enum step { STEP_SUBMIT, STEP_CANCEL, STEP_REMOVE, STEP_SHOW };

struct remover {
	struct link link;
	enum step step;
	uint64_t producer, round, task, earlier; /* earlier: the task of the round before; 0 = none */
	bool asked;
};

static struct span name_of(uint64_t round)
{
	static const char *const names[NAMES] = { "sim.v1.Gone0", "sim.v1.Gone1", "sim.v1.Gone2" };
	return span_str(names[round % NAMES]);
}

static void submit(struct remover *r)
{
	static const uint32_t size = 1;
	const struct span payload = span_str("x");
	struct buf head = { NULL, 0, 0 };
	struct msg m = { .kind = FRAME_SUBMIT };
	task_head_encode(&head, &(struct task_head){ .type = name_of(r->round), .retention_ms = KEPT_MS });
	m.submit = (struct msg_submit){ .producer = r->producer, .first_seq = r->round, .resolved_below = r->round, .head = buf_span(&head),
					.sizes = { &size, 1 } };
	link_send(&r->link, &m, &payload, 1);
	buf_free(&head);
}

static void act(void *ctx)
{
	struct remover *r = ctx;
	struct msg m = { .kind = FRAME_REQUEST };
	if (r->link.scene->stop_submitting && r->step == STEP_SUBMIT && !r->asked)
		return;
	sim_after(r->link.scene->world, 5 * SIM_MS, act, r);
	if (!r->link.welcome || r->asked)
		return;
	r->asked = true;
	if (r->step == STEP_SUBMIT) {
		submit(r);
		return;
	}
	m.request.settings = QUEUE_SETTINGS_UNSET;
	m.request.verb = r->step == STEP_CANCEL ? VERB_TASK_CANCEL : r->step == STEP_REMOVE ? VERB_QUEUE_REMOVE : VERB_TASK_SHOW;
	if (r->step == STEP_REMOVE)
		m.request.name = name_of(r->round);
	else
		m.request.tasks = (struct u64s){ r->step == STEP_SHOW && r->earlier ? &r->earlier : &r->task, 1 };
	link_send(&r->link, &m, NULL, 0);
}

static void next_round(struct remover *r, uint64_t earlier)
{
	r->earlier = earlier;
	r->round++;
	r->step = STEP_SUBMIT;
}

static void frame(void *owner, const struct msg *m, const struct frame *f)
{
	struct remover *r = owner;
	struct task_info info;
	(void)f;
	if (m->kind != (r->step == STEP_SUBMIT ? FRAME_CONFIRMS : FRAME_REPLY))
		return;
	r->asked = false;
	if (r->step == STEP_SUBMIT) {
		if (m->confirms.runs[0].first_seq != r->round)
			return;
		r->task = m->confirms.runs[0].first_task;
		r->step++;
		if (m->confirms.runs[0].code != ERR_OK)
			next_round(r, 0);
		return;
	}
	if (r->step == STEP_REMOVE && m->reply.code == ERR_OK)
		scene_mark(r->link.scene, MARK_QUEUE_REMOVED);
	if (r->step++ != STEP_SHOW)
		return;
	if (m->reply.task_count > 0 && r->earlier) {
		msg_reply_task(&m->reply, 0, &info);
		if (!span_eq(info.queue, name_of(r->round - 1)))
			scene_violate(r->link.scene, "R1: task %llu is shown in another queue than its own", (unsigned long long)info.task);
	}
	next_round(r, r->task);
}

static void up(void *owner, bool resumed)
{
	(void)resumed;
	((struct remover *)owner)->asked = false;
}

static void down(void *owner)
{
	(void)owner;
}

static void *remover_open(struct scene *scene)
{
	struct remover *r = calloc(1, sizeof *r);
	ENSURE(r);
	*r = (struct remover){ .link = { .up = up, .down = down, .frame = frame }, .producer = sim_rand(scene->world) | 1, .round = 1 };
	link_open(&r->link, scene, "remover", r);
	act(r);
	return r;
}

static bool remover_idle(void *state)
{
	return ((const struct remover *)state)->step == STEP_SUBMIT;
}

static const char *remover_waits(void *state)
{
	(void)state;
	return "for the answer to a request";
}

const struct workload workload_removals = { "removals", remover_open, remover_idle, remover_waits };
