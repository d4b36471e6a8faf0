/* tests/simbroker/claims.c: the producer of the workload in claims.h. It has one request under way, and repeats it until it is accepted. */
#include "claims.h"

enum { TICK_MS = 6, EXPIRES_MS = 120, OPEN_MAX = 40, OPEN_MAX_WITH_OFFERS = 4 }; /* so that workers are idle */

struct producer_of_claims {
	struct link link;
	struct claims all;
	uint64_t producer;
	uint32_t confirmed, results;
	bool has_queue, is_asking;
};

static void create_queue(struct producer_of_claims *p)
{
	struct msg m = { .kind = FRAME_REQUEST };
	m.request = (struct msg_request){ .verb = VERB_QUEUE_CREATE, .name = span_str(CLAIMS_LIMITED_QUEUE), .settings = QUEUE_SETTINGS_UNSET };
	m.request.settings.concurrency = CLAIMS_LIMIT;
	link_send(&p->link, &m, NULL, 0);
}

static void submit(struct producer_of_claims *p)
{
	const uint32_t index = p->confirmed, size = sizeof index;
	const uint8_t kind = p->all.tasks[index].kind;
	struct buf head = { 0 };
	task_head_encode(&head, &(struct task_head){
		.type = span_str(kind == CLAIMS_LIMITED ? CLAIMS_LIMITED_QUEUE : CLAIMS_QUEUE), .want_result = true,
		.priority = index % 5 == 0 ? 9 : 4, /* these pass the withheld tasks of a backlog */
		.max_attempts = kind == CLAIMS_ONE_ATTEMPT ? 1 : 100, .expires_ms = kind == CLAIMS_EXPIRING ? EXPIRES_MS : 0,
		.redelivery = kind == CLAIMS_AT_MOST_ONCE ? REDELIVERY_NEVER : REDELIVERY_DEFAULT,
		.order_key = span_str(kind == CLAIMS_ORDERED ? "one" : NULL) });

	struct msg m = { .kind = FRAME_SUBMIT };
	m.submit = (struct msg_submit){ .producer = p->producer, .first_seq = index + 1, .resolved_below = index + 1, .head = buf_span(&head),
					.sizes = { &size, 1 } };
	const struct span payload = span_of(&index, size);
	link_send(&p->link, &m, &payload, 1);
	buf_free(&head);
}

static bool is_idle(void *state)
{
	const struct producer_of_claims *p = state;
	for (uint32_t i = 0; i < CLAIMS_WORKERS; i++)
		if (!claims_worker_idle(p->all.workers[i]))
			return false;
	for (uint32_t i = 0; i < CLAIMS_DETACHED; i++)
		if (p->all.detached[i] && !detached_worker_idle(p->all.detached[i]))
			return false;
	return p->results == p->all.task_count;
}

/* It goes on after the healing, so that the last kill of the broker finds young tasks. */
static bool wants_more(const struct producer_of_claims *p)
{
	const struct scene *sc = p->all.scene;
	const uint32_t most = sc->healed_ns ? CLAIMS_TASKS_MAX : CLAIMS_TASKS_MAX / 2;
	const bool is_time = !sc->healed_ns || (scene_now(sc) > sc->healed_ns + 2300 * SIM_MS && !sc->killed_ns);
	return is_time && p->all.task_count < most && p->all.task_count - p->results < (p->all.has_offers ? OPEN_MAX_WITH_OFFERS : OPEN_MAX);
}

static void tick(void *ctx)
{
	struct producer_of_claims *p = ctx;
	struct scene *sc = p->all.scene;
	if (sc->killed_ns && is_idle(p))
		return;
	sim_after(sc->world, TICK_MS * SIM_MS, tick, p);
	if (!p->link.welcome || p->is_asking)
		return;

	if (p->has_queue && p->confirmed == p->all.task_count && wants_more(p))
		p->all.tasks[p->all.task_count++].kind = (uint8_t)sim_rand_below(sc->world, CLAIMS_KINDS);

	p->is_asking = !p->has_queue || p->confirmed < p->all.task_count;
	if (!p->has_queue)
		create_queue(p);
	else if (p->is_asking)
		submit(p);
}

static void check_result(struct producer_of_claims *p, const struct result_item *result)
{
	struct claims_task *t = p->all.tasks;
	while (t < p->all.tasks + p->confirmed && t->id != result->task)
		t++;
	if (t == p->all.tasks + p->confirmed || t->has_result)
		return;
	t->has_result = true;
	t->state = result->state;
	p->results++;

	/* After a jump of the clock, the result may be forgotten. */
	claims_note_late_workers(&p->all);
	const bool is_harmed = t->state == TASK_LOST || t->state == TASK_DEAD;
	if ((is_harmed && !p->all.was_any_late) || (t->is_done_safely && t->state != TASK_DONE && t->state != TASK_UNKNOWN))
		scene_violate(p->all.scene, "A3: task %llu (kind %u) ends as %s after %u starts, although its worker was in time",
			      (unsigned long long)t->id, t->kind, task_state_name(t->state), t->starts);
}

static void frame(void *owner, const struct msg *m, const struct frame *f)
{
	struct producer_of_claims *p = owner;
	(void)f;
	if (m->kind == FRAME_REPLY)
		p->has_queue = p->has_queue || m->reply.code == ERR_OK;
	if (m->kind == FRAME_CONFIRMS && m->confirms.runs[0].first_seq == p->confirmed + 1 && m->confirms.runs[0].code == ERR_OK)
		p->all.tasks[p->confirmed++].id = m->confirms.runs[0].first_task;
	if (m->kind == FRAME_REPLY || m->kind == FRAME_CONFIRMS || m->kind == FRAME_ERROR)
		p->is_asking = false;

	for (uint32_t i = 0; m->kind == FRAME_RESULTS && i < m->results.count; i++)
		check_result(p, &m->results.items[i]);
}

static void up(void *owner, bool resumed)
{
	struct producer_of_claims *p = owner;
	uint64_t open[CLAIMS_TASKS_MAX];
	struct msg m = { .kind = FRAME_AWAIT, .tasks = { .tasks = { open, 0 } } };
	(void)resumed;
	for (uint32_t i = 0; i < p->confirmed; i++)
		if (!p->all.tasks[i].has_result)
			open[m.tasks.tasks.count++] = p->all.tasks[i].id;
	if (m.tasks.tasks.count > 0)
		link_send(&p->link, &m, NULL, 0);
}

static void down(void *owner)
{
	((struct producer_of_claims *)owner)->is_asking = false;
}

static void *open_claims(struct scene *scene)
{
	struct producer_of_claims *p = calloc(1, sizeof *p);
	ENSURE(p);
	p->link = (struct link){ .up = up, .down = down, .frame = frame };
	p->producer = sim_rand(scene->world) | 1;
	p->all.scene = scene;
	p->all.loses_workers = scene_one_in(scene, 3);
	p->all.has_offers = p->producer % 5 == 0;
	for (uint32_t i = 0; i < CLAIMS_WORKERS; i++)
		p->all.workers[i] = claims_worker_new(&p->all, i);

	const bool has_http_workers = p->producer % 3 == 0;
	for (uint32_t i = 0; i < CLAIMS_DETACHED && has_http_workers; i++)
		p->all.detached[i] = detached_worker_new(&p->all, i == 0 ? CLAIMS_LIMITED_QUEUE : CLAIMS_QUEUE);

	link_open(&p->link, scene, "claims-producer", p);
	tick(p);
	return p;
}

static const char *waits(void *state)
{
	const struct producer_of_claims *p = state;
	return p->results < p->all.task_count ? "for a result" : "for the answer to a report";
}

const struct workload workload_claims = { "claims", open_claims, is_idle, waits };
