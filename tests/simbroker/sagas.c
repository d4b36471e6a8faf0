/* tests/simbroker/sagas.c: the workload "sagas". Its operator submits the orders, redrives them, and looks at where they come to rest. */
#include "sagas.h"

#include "steps.h"

enum { LOOK_EVERY = 10, SHOW = 2 /* the correlation of a TaskShow */ };

struct operator {
	struct sagas sagas;
	struct link link;
	uint64_t producer;
	uint32_t sent_on; /* the link's generation; 0 = not under way */
	uint32_t ticks, looked_at;
	bool is_open; /* the next order was sent, and may have been stored */
};

static void submit_order(struct operator *o)
{
	const uint32_t number = o->sagas.count, size = sizeof number;
	const struct task_head head = { .type = span_str(SAGA_ORDER), .priority = 4, .retention_ms = SAGA_RETENTION_MS, .max_attempts = 1000 };
	struct buf bytes = { 0 };
	task_head_encode(&bytes, &head);

	struct msg m = { .kind = FRAME_SUBMIT };
	m.submit = (struct msg_submit){
		.producer = o->producer, .first_seq = number + 1, .resolved_below = number + 1, .head = buf_span(&bytes), .sizes = { &size, 1 },
	};
	const struct span payload = span_of(&number, size);
	link_send(&o->link, &m, &payload, 1);
	buf_free(&bytes);
	o->sent_on = o->link.generation;
	o->is_open = true;
}

static void request(struct operator *o, struct msg_request fields)
{
	struct msg m = { .kind = FRAME_REQUEST };
	m.request = fields;
	m.request.settings = QUEUE_SETTINGS_UNSET;
	link_send_as(&o->link, &m, fields.verb == VERB_TASK_SHOW ? SHOW : 1, NULL, 0);
}

/* Every repair that does not apply is refused, so all of them can be repeated blindly. */
static void look_after(struct operator *o, struct saga *saga)
{
	struct scene *sc = o->sagas.scene;
	const uint64_t both[] = { saga->order, saga->child };
	const struct u64s tasks = { both, saga->child ? 2 : 1 };

	const char *queue = scene_one_in(sc, 2) ? SAGA_ORDER : SAGA_CHILD;
	request(o, (struct msg_request){ .verb = VERB_DLQ_REDRIVE, .name = span_str(queue), .limit = 100 });
	if (scene_one_in(sc, 2))
		request(o, (struct msg_request){ .verb = scene_one_in(sc, 2) ? VERB_TASK_RETRY : VERB_DLQ_REDRIVE, .tasks = tasks });
	if (saga->is_refunded && !sc->stop_submitting && scene_one_in(sc, 8)) {
		saga->was_forced = true;
		request(o, (struct msg_request){ .verb = VERB_TASK_RETRY, .tasks = { both, 1 }, .force = true });
	}
	request(o, (struct msg_request){ .verb = VERB_TASK_SHOW, .tasks = tasks });
}

static const char *sagas_waits(void *state)
{
	static char text[80];
	const struct operator *o = state;
	if (o->is_open)
		return "an order is not confirmed";

	for (const struct saga *saga = o->sagas.all; saga < o->sagas.all + o->sagas.count; saga++) {
		if (!saga->order_rests || !saga->child_rests) {
			(void)snprintf(text, sizeof text, "G4: task %llu or its child is neither done nor held", (unsigned long long)saga->order);
			return text;
		}
	}
	return NULL;
}

static void tick(void *ctx)
{
	struct operator *o = ctx;
	struct scene *sc = o->sagas.scene;
	const bool starts_next = !sc->stop_submitting && o->sagas.count < SAGAS && scene_one_in(sc, 20);
	if (o->link.welcome) {
		if (o->sent_on != o->link.generation && (o->is_open || starts_next))
			submit_order(o);
		if (++o->ticks % LOOK_EVERY == 0 && o->sagas.count > 0)
			look_after(o, &o->sagas.all[o->looked_at++ % o->sagas.count]);
		if (!sc->stop_submitting && scene_one_in(sc, 400))
			request(o, (struct msg_request){ .verb = scene_one_in(sc, 2) ? VERB_COMPACT : VERB_CHECKPOINT });
	}

	if (!sc->stop_submitting || sagas_waits(o))
		sim_after(sc->world, SIM_MS + sim_rand_below(sc->world, 4 * SIM_MS), tick, o);
}

static void confirmed(struct operator *o, const struct confirm_run *confirm)
{
	if (confirm->first_seq != o->sagas.count + 1)
		return;

	o->sent_on = 0;
	if (confirm->code == ERR_OK) {
		o->sagas.all[o->sagas.count++].order = confirm->first_task;
		o->is_open = false;
	} else if (!steps_is_temporary(confirm->code)) {
		scene_violate(o->sagas.scene, "G4: an order is refused with %s", err_name((enum err)confirm->code));
	}
}

static void shown(struct sagas *sagas, const struct task_info *info)
{
	for (uint32_t number = 0; number < sagas->count; number++) {
		struct saga *saga = &sagas->all[number];
		const bool is_order = info->task == saga->order;
		if (!is_order && info->task != saga->child)
			continue;

		const char *reason = reason_name(is_order ? REASON_COMPENSATED : REASON_PARENT_COMPENSATED);
		const bool is_held = info->state == TASK_DEAD && span_eq(info->hold_reason, span_str(reason));
		if (is_held && !saga_refunds(number))
			scene_violate(sagas->scene, "G4: task %llu is held without a refund", (unsigned long long)info->task);
		if (is_held || info->state == TASK_DONE)
			*(is_order ? &saga->order_rests : &saga->child_rests) = true;
	}
}

static void frame(void *owner, const struct msg *m, const struct frame *f)
{
	struct operator *o = owner;
	for (uint32_t i = 0; m->kind == FRAME_CONFIRMS && i < m->confirms.run_count; i++)
		confirmed(o, &m->confirms.runs[i]);

	for (uint32_t i = 0; m->kind == FRAME_REPLY && f->correlation == SHOW && i < m->reply.task_count; i++) {
		struct task_info info;
		msg_reply_task(&m->reply, i, &info);
		shown(&o->sagas, &info);
	}
}

static void up(void *owner, bool resumed)
{
	(void)resumed;
	((struct operator *)owner)->sent_on = 0;
}

static void down(void *owner)
{
	(void)owner;
}

static bool sagas_idle(void *state)
{
	return !sagas_waits(state);
}

static void *sagas_open(struct scene *scene)
{
	struct operator *o = calloc(1, sizeof *o);
	ENSURE(o);
	o->sagas.scene = scene;
	o->producer = sim_rand(scene->world) | 1;
	o->link = (struct link){ .up = up, .down = down, .frame = frame, .features = SAGA_FEATURES };
	link_open(&o->link, scene, "sagas-operator", o);

	sagas_worker_start(&o->sagas);
	tick(o);
	return o;
}

const struct workload workload_sagas = { "sagas", sagas_open, sagas_idle, sagas_waits };
