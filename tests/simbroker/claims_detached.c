/* tests/simbroker/claims_detached.c: an HTTP worker of the workload in claims.h, with its gateways. It has one task at a time.
 *
 * One session takes the task and detaches its lease. All later reports go through another, which is replaced now and then. */
#include "claims.h"

#include "wire/msg/detached.h"
#include "wire/msg/later.h"

/* SAFE_MS leaves a margin, because a deposed leader answers for a moment longer. */
enum { TICK_MS = 10, REST_MS = 200, LEASE_MS = 1500, SAFE_MS = 900, WORK_MS_MAX = 2500 };
enum { RENEW_MS = 150, AGAIN_MS = 30, PATIENCE_MS = 300 }; /* until the next report: after OK, a refusal, or no reply */

struct detached_worker {
	struct link taker, reporter;
	struct claims *all;
	const char *queue;

	struct claims_task *task; /* NULL: it has none */
	struct task_ref ref;
	uint64_t secret;
	uint64_t ends_ns;   /* 0 = the broker has not confirmed the lease yet */
	uint32_t completes; /* how often it has sent its result */

	uint32_t correlation; /* of the latest report. Replies to earlier ones are ignored */
	uint64_t sent_ns, due_ns;
};

static bool is_safe(const struct detached_worker *w)
{
	return w->ends_ns != 0 && claims_is_renewed(w->all, w->task) && memcmp(&w->task->renewed.ref, &w->ref, sizeof w->ref) == 0;
}

static void forget(struct detached_worker *w)
{
	const struct credit_item item = { 1, 1 };
	w->task = NULL;
	if (w->taker.welcome)
		link_send(&w->taker, &(struct msg){ .kind = FRAME_CREDIT, .credit = { &item, 1 } }, NULL, 0);
}

static void report(struct detached_worker *w)
{
	const uint64_t now_ns = scene_now(w->all->scene);
	const bool has_started = w->ends_ns != 0, has_finished = has_started && w->ends_ns <= now_ns;
	struct link *link = has_started ? &w->reporter : &w->taker;
	if (!link->welcome)
		return;

	const struct report_item items[] = {
		{ .ref = w->ref, .verb = REPORT_START, .flags = REPORT_FLAG_DETACHED | (has_started ? 0 : REPORT_FLAG_DELAY),
		  .size = LEASE_SECRET_BYTES, .delay_ms = has_started ? 0 : LEASE_MS },
		{ .ref = w->ref, .verb = has_finished ? REPORT_COMPLETE : REPORT_EXTEND },
	};
	const struct span secret = span_of(&w->secret, LEASE_SECRET_BYTES);
	link_send_as(link, &(struct msg){ .kind = FRAME_REPORT, .report = { .items = items, .count = has_started ? 2 : 1 } }, ++w->correlation,
		     &secret, 1);

	w->completes += has_finished;
	w->sent_ns = now_ns;
	w->due_ns = now_ns + PATIENCE_MS * SIM_MS;
}

/* ---- replies ---- */

static void start(struct detached_worker *w)
{
	struct scene *sc = w->all->scene;
	w->ends_ns = scene_now(sc) + SIM_MS * (1 + sim_rand_below(sc->world, WORK_MS_MAX));
	if (++w->task->starts > 1 && w->task->kind == CLAIMS_AT_MOST_ONCE)
		scene_violate(sc, "A1: the at-most-once task %llu starts again, with a detached lease", (unsigned long long)w->ref.task);
}

static void renewed(struct detached_worker *w)
{
	struct scene *sc = w->all->scene;
	const struct claims_renewal renewal = { w->ref, w->sent_ns + SAFE_MS * SIM_MS, sc->marks[MARK_LOSS_ACCEPTED] };
	const bool is_new = w->ends_ns == 0, is_in_time = scene_now(sc) < renewal.until_ns;
	if (is_in_time && is_new)
		claims_check_delivery(w->all, w->task, w->ref);
	if (is_in_time)
		w->task->renewed = renewal;
	if (is_new)
		start(w);
	w->due_ns = scene_now(sc) + RENEW_MS * SIM_MS;
}

static void completed(struct detached_worker *w)
{
	struct scene *sc = w->all->scene;
	w->task->is_done_safely = is_safe(w);
	if (is_safe(w) && w->task->has_result && w->task->state != TASK_DONE && w->task->state != TASK_UNKNOWN)
		scene_violate(sc, "A3: task %llu is completed with a renewed lease, but has ended as %s", (unsigned long long)w->ref.task,
			      task_state_name(w->task->state));
	if (is_safe(w) && w->ref.epoch < w->reporter.epoch)
		scene_mark(sc, MARK_DETACHED_KEPT);
	forget(w);
}

static void replied(struct detached_worker *w, enum err code)
{
	/* The broker may have forgotten the outcome that a repeated report had. Then A3 decides. */
	const bool may_be_forgotten = code == ERR_STALE_LEASE && w->completes > 1;
	if ((code == ERR_OK && w->completes > 0) || may_be_forgotten) {
		completed(w);
	} else if (code == ERR_OK) {
		renewed(w);
	} else if (code == ERR_STALE_LEASE && is_safe(w)) {
		scene_violate(w->all->scene, "A5: the lease of task %llu from epoch %u was renewed in time, but is stale in epoch %u",
			      (unsigned long long)w->ref.task, w->ref.epoch, w->reporter.epoch);
	} else if (code == ERR_STALE_LEASE) {
		w->all->was_any_late = true;
		forget(w);
	} else {
		w->due_ns = scene_now(w->all->scene) + AGAIN_MS * SIM_MS;
	}
}

static void delivered(struct detached_worker *w, const struct msg_deliver *m, struct span payload)
{
	uint32_t index;
	memcpy(&index, payload.data, sizeof index);
	ENSURE(m->count == 1 && !w->task && index < w->all->task_count);

	w->task = &w->all->tasks[index];
	w->ref = (struct task_ref){ m->items[0].task, m->items[0].attempt, m->epoch };
	w->secret = sim_rand(w->all->scene->world) | 1;
	w->ends_ns = w->due_ns = 0;
	w->completes = 0;
	report(w);
}

/* Between two renewals, the broker may end the lease of a worker that is late. A lease that is not confirmed yet has no promise. */
static void note_lateness(struct detached_worker *w)
{
	if (!w->task)
		return;

	const bool is_exposed = w->ends_ns != 0 ? !is_safe(w) : !w->taker.welcome;
	if (is_exposed)
		w->all->was_any_late = true;
}

static void frame(void *owner, const struct msg *m, const struct frame *f)
{
	struct detached_worker *w = owner;
	note_lateness(w);
	if (m->kind == FRAME_DELIVER)
		delivered(w, &m->deliver, f->payload);
	if (m->kind == FRAME_REPLY && w->task && f->correlation == w->correlation)
		replied(w, (enum err)m->reply.code);
}

/* ---- sessions ---- */

/* As the gateway, it lists no lease. */
static void taker_up(void *owner, bool resumed)
{
	struct detached_worker *w = owner;
	struct msg m = { .kind = FRAME_SERVE };
	(void)resumed;
	m.serve.has_held = m.serve.complete = true;
	m.serve.entries[m.serve.count++] = (struct wire_entry){ .id = 1, .service = span_str(w->queue), .credit = w->task ? 0 : 1 };
	link_send(&w->taker, &m, NULL, 0);
}

/* It does not measure whether it is back in time for a task that was on its way. */
static void taker_down(void *owner)
{
	struct detached_worker *w = owner;
	if (!w->task || w->ends_ns == 0)
		w->all->was_any_late = true;
}

static void reporter_up(void *owner, bool resumed)
{
	(void)resumed;
	((struct detached_worker *)owner)->due_ns = 0;
}

static void reporter_down(void *owner)
{
	(void)owner;
}

static void tick(void *ctx)
{
	struct detached_worker *w = ctx;
	struct scene *sc = w->all->scene;
	sim_after(sc->world, SIM_MS * (sc->killed_ns && !w->task ? REST_MS : TICK_MS), tick, w);
	note_lateness(w);
	if (!w->task)
		return;

	const bool dies = w->ends_ns != 0 && !sc->healed_ns && scene_one_in(sc, 300);
	if (dies) { /* the producer waits for the task's result, so it must return */
		w->all->was_any_late = true;
		scene_mark(sc, MARK_DETACHED_DIED);
		forget(w);
	} else if (!sc->healed_ns && scene_one_in(sc, 50)) {
		link_new_session(&w->reporter);
		link_cut(&w->reporter);
	} else if (scene_now(sc) >= w->due_ns) {
		report(w);
	}
}

bool detached_worker_idle(const struct detached_worker *w)
{
	return !w->task;
}

struct detached_worker *detached_worker_new(struct claims *all, const char *queue)
{
	struct detached_worker *w = calloc(1, sizeof *w);
	ENSURE(w);
	w->taker = (struct link){ .up = taker_up, .down = taker_down, .frame = frame, .features = FEATURE_KEEPS | FEATURE_DETACHED };
	w->reporter = (struct link){ .up = reporter_up, .down = reporter_down, .frame = frame, .features = FEATURE_DETACHED };
	w->all = all;
	w->queue = queue;

	link_open(&w->taker, all->scene, "claims-taker", w);
	link_open(&w->reporter, all->scene, "claims-reporter", w);
	tick(w);
	return w;
}
