/* tests/simbroker/claims_worker.c: a worker of the workload in claims.h. It prefetches, and lists what it holds. */
#include "claims.h"

#include "wire/msg/later.h"
#include "wire/msg/offer.h"

/* LATE_MS leaves a margin to the broker's 1.5 s, because a deposed leader answers for a moment longer. */
enum { TICK_MS = 5, PING_MS = 50, LATE_MS = 900, WORK_MS_MAX = 250, SLOTS = 4, CREDIT = 4, HELD_MAX = 64 };
enum { OFFER_AFTER_MS_MAX = 1800, OFFER_FOR_MS = 300 }; /* the broker logs a lease after about a second */

struct lease_held {
	struct task_ref ref;
	struct claims_task *task;
	uint64_t ends_ns; /* 0 = it has not started */
	uint8_t report;   /* REPORT_COMPLETE or REPORT_RELEASE, once that is decided */
	bool is_sent, is_unsafe;
	uint64_t offered_from_ns; /* it waits until OFFER_FOR_MS after that; 0 = it does not */
	bool is_offered;          /* and the answer is outstanding */
};

struct claims_worker {
	struct link link;
	struct claims *all;
	struct lease_held held[HELD_MAX];
	uint32_t count;
	uint64_t pinged_ns, vouched_ns; /* when the last PING was sent, and the last one that was answered */
	uint64_t losses_seen;           /* MARK_LOSS_ACCEPTED */
	char name[32];
};

static uint32_t entry_of(const struct lease_held *h) { return h->task->kind == CLAIMS_LIMITED ? 2 : 1; }

/* A broker that accepts a loss forgets its workers. */
void claims_note_late_workers(struct claims *all)
{
	for (uint32_t i = 0; i < CLAIMS_WORKERS && all->workers[i]; i++) {
		struct claims_worker *w = all->workers[i];
		const bool is_late = scene_now(all->scene) - w->vouched_ns > LATE_MS * SIM_MS;
		if (!is_late && w->losses_seen == all->scene->marks[MARK_LOSS_ACCEPTED])
			continue;

		w->losses_seen = all->scene->marks[MARK_LOSS_ACCEPTED];
		all->was_any_late = true;
		for (uint32_t k = 0; k < w->count; k++)
			w->held[k].is_unsafe = true;
	}
}

static void say(struct claims_worker *w, const struct lease_held *h, enum report_verb verb)
{
	const struct report_item item = { .ref = h->ref, .verb = (uint8_t)verb };
	link_send(&w->link, &(struct msg){ .kind = FRAME_REPORT, .report = { .items = &item, .count = 1 } }, NULL, 0);
}

static struct lease_held *find(struct claims_worker *w, const struct task_ref *ref)
{
	for (uint32_t i = 0; i < w->count; i++)
		if (memcmp(&w->held[i].ref, ref, sizeof *ref) == 0)
			return &w->held[i];
	return NULL;
}

static void forget(struct claims_worker *w, struct lease_held *h)
{
	const struct credit_item item = { entry_of(h), 1 };
	link_send(&w->link, &(struct msg){ .kind = FRAME_CREDIT, .credit = { &item, 1 } }, NULL, 0);
	w->count--;
	memmove(h, h + 1, (size_t)(w->held + w->count - h) * sizeof *h);
}

/* ---- the checks ---- */

static bool is_safe(const struct lease_held *h) { return !h->is_unsafe && !h->is_offered && h->report != REPORT_RELEASE; }

static void check_delivery(struct claims *all, const struct lease_held *new)
{
	if (is_safe(new) && claims_is_renewed(all, new->task))
		scene_violate(all->scene, "A5: task %llu is delivered in epoch %u, while its detached lease from epoch %u is renewed",
			      (unsigned long long)new->ref.task, new->ref.epoch, new->task->renewed.ref.epoch);

	uint32_t same_kind = 0;
	for (uint32_t i = 0; i < CLAIMS_WORKERS; i++) {
		for (const struct lease_held *h = all->workers[i]->held; h < all->workers[i]->held + all->workers[i]->count; h++) {
			if (h == new || !is_safe(h) || !is_safe(new))
				continue;
			if (h->task == new->task)
				scene_violate(all->scene, "A1: task %llu is delivered in epoch %u, while %s has it from epoch %u and is in time",
					      (unsigned long long)h->ref.task, new->ref.epoch, all->workers[i]->name, h->ref.epoch);
			same_kind += h->task->kind == new->task->kind && h->report == REPORT_NONE;
		}
	}

	const uint32_t limit = new->task->kind == CLAIMS_LIMITED ? CLAIMS_LIMIT : new->task->kind == CLAIMS_ORDERED ? 1 : UINT32_MAX;
	if (same_kind >= limit)
		scene_violate(all->scene, "A4: task %llu is delivered in epoch %u, while %u others with its %s are held",
			      (unsigned long long)new->ref.task, new->ref.epoch, same_kind, limit == 1 ? "ordering key" : "limit");
}

void claims_check_delivery(struct claims *all, struct claims_task *task, struct task_ref ref)
{
	claims_note_late_workers(all);
	check_delivery(all, &(struct lease_held){ .ref = ref, .task = task });
}

static void lose(struct claims_worker *w, struct lease_held *h, const char *how)
{
	if (is_safe(h) && h->ends_ns != 0)
		scene_violate(w->all->scene, "A2: %s has started task %llu (kind %u, epoch %u) and is in time, but gets %s in epoch %u", w->name,
			      (unsigned long long)h->ref.task, h->task->kind, h->ref.epoch, how, w->link.epoch);
	forget(w, h);
}

static void note_done(struct claims_worker *w, struct lease_held *h)
{
	struct scene *sc = w->all->scene;
	h->task->is_done_safely = is_safe(h);
	if (is_safe(h) && h->task->has_result && h->task->state != TASK_DONE && h->task->state != TASK_UNKNOWN)
		scene_violate(sc, "A3: task %llu is completed after it has ended as %s", (unsigned long long)h->ref.task,
			      task_state_name(h->task->state));
	if (h->ref.epoch < w->link.epoch && h->task->kind != CLAIMS_AT_MOST_ONCE)
		scene_mark(sc, h->task->kind == CLAIMS_EXPIRING ? MARK_EXPIRING_CLAIMED : MARK_CLAIMED);
}

/* ---- frames ---- */

static void delivered(struct claims_worker *w, const struct msg_deliver *m, struct span payload)
{
	for (uint32_t i = 0; i < m->count; i++) {
		uint32_t index;
		memcpy(&index, payload.data + i * sizeof index, sizeof index);
		ENSURE(w->count < HELD_MAX && index < w->all->task_count);

		struct lease_held *h = &w->held[w->count++];
		*h = (struct lease_held){ .ref = { m->items[i].task, m->items[i].attempt, m->epoch }, .task = &w->all->tasks[index] };
		claims_note_late_workers(w->all);
		check_delivery(w->all, h);

		const bool is_busy = w->all->has_offers && w == w->all->workers[0] && h->task->kind != CLAIMS_EXPIRING;
		if (is_busy)
			h->offered_from_ns = scene_now(w->all->scene) + SIM_MS * sim_rand_below(w->all->scene->world, OFFER_AFTER_MS_MAX);
	}
}

static void answered(struct claims_worker *w, const struct reported_item *item)
{
	struct lease_held *h = find(w, &item->ref);
	if (!h || (item->verb == REPORT_START && h->report != REPORT_NONE))
		return;

	if (h->is_offered) {
		h->is_offered = false;
		if (item->code == ERR_OK) {
			scene_mark(w->all->scene, MARK_OFFER_TAKEN);
			forget(w, h);
		}
	} else if (item->code == ERR_RESOURCE_EXHAUSTED || item->code == ERR_DISK_FULL) {
		h->is_sent = false;
	} else if (item->code != ERR_OK) {
		lose(w, h, err_name(item->code));
	} else {
		if (item->verb == REPORT_COMPLETE)
			note_done(w, h);
		forget(w, h);
	}
}

static void signalled(struct claims_worker *w, const struct signal_item *item)
{
	struct lease_held *h = find(w, &item->ref);
	if (!h || h->report != REPORT_NONE) /* the answer to its report decides */
		return;

	const bool is_recall = item->signal == SIGNAL_CANCEL && item->code == ERR_EXPIRED;
	if (item->signal == SIGNAL_LEASE_LOST) {
		lose(w, h, "LeaseLost");
	} else if (is_recall && h->ends_ns != 0) {
		say(w, h, REPORT_START);
	} else if (is_recall) {
		h->report = REPORT_RELEASE;
		h->is_sent = true;
		say(w, h, REPORT_RELEASE);
	}
}

static void frame(void *owner, const struct msg *m, const struct frame *f)
{
	struct claims_worker *w = owner;
	claims_note_late_workers(w->all);
	if (m->kind == FRAME_PONG)
		w->vouched_ns = MAX_OF(w->vouched_ns, m->ping.echo);
	if (m->kind == FRAME_DELIVER)
		delivered(w, &m->deliver, f->payload);
	for (uint32_t i = 0; m->kind == FRAME_REPORTED && i < m->reported.count; i++)
		answered(w, &m->reported.items[i]);
	for (uint32_t i = 0; m->kind == FRAME_SIGNALS && i < m->signals.count; i++)
		signalled(w, &m->signals.items[i]);
}

static void up(void *owner, bool resumed)
{
	struct claims_worker *w = owner;
	struct task_ref refs[HELD_MAX];
	uint32_t used[3] = { 0 };
	(void)resumed;
	for (uint32_t i = 0; i < w->count; i++) {
		refs[i] = w->held[i].ref;
		used[entry_of(&w->held[i])]++;
		w->held[i].is_sent = false;
	}

	struct msg m = { .kind = FRAME_SERVE };
	m.serve.held = refs;
	m.serve.held_count = w->count;
	m.serve.has_held = m.serve.complete = true;
	for (uint32_t id = 1; id <= 2; id++)
		m.serve.entries[m.serve.count++] = (struct wire_entry){ .id = id, .service = span_str(id == 1 ? CLAIMS_QUEUE : CLAIMS_LIMITED_QUEUE),
									.credit = CREDIT - MIN_OF(used[id], (uint32_t)CREDIT) };
	link_send(&w->link, &m, NULL, 0);

	for (const struct lease_held *h = w->held; h < w->held + w->count; h++)
		if (h->ends_ns != 0 && h->report == REPORT_NONE)
			say(w, h, REPORT_START);
}

/* Another worker may have an offered task. */
static void down(void *owner)
{
	struct claims_worker *w = owner;
	uint32_t kept = 0;
	for (uint32_t i = 0; i < w->count; i++)
		if (!w->held[i].is_offered)
			w->held[kept++] = w->held[i];
	w->count = kept;
}

/* ---- the work ---- */

static void start(struct claims_worker *w, struct lease_held *h)
{
	struct scene *sc = w->all->scene;
	if (scene_one_in(sc, 12)) { /* so that a later delivery has a newer token, of which the log knows nothing */
		h->report = REPORT_RELEASE;
		return;
	}

	h->ends_ns = scene_now(sc) + SIM_MS * (1 + sim_rand_below(sc->world, WORK_MS_MAX));
	if (++h->task->starts > 1 && h->task->kind == CLAIMS_AT_MOST_ONCE)
		scene_violate(sc, "A1: the at-most-once task %llu starts again in epoch %u", (unsigned long long)h->ref.task, h->ref.epoch);
	say(w, h, REPORT_START);
}

/* Returns true while the task must not start. */
static bool offers(struct claims_worker *w, struct lease_held *h)
{
	const uint64_t now_ns = scene_now(w->all->scene);
	const bool waits = h->offered_from_ns != 0 && now_ns < h->offered_from_ns + OFFER_FOR_MS * SIM_MS;
	if (waits && now_ns >= h->offered_from_ns && !h->is_offered && w->link.welcome) {
		const struct report_item item = { .ref = h->ref, .verb = REPORT_RELEASE, .flags = REPORT_FLAG_OFFER };
		link_send(&w->link, &(struct msg){ .kind = FRAME_REPORT, .report = { .items = &item, .count = 1 } }, NULL, 0);
		h->is_offered = true;
	}
	return waits || h->is_offered;
}

static void work(struct claims_worker *w)
{
	const uint64_t now_ns = scene_now(w->all->scene);
	uint32_t running = 0;
	for (struct lease_held *h = w->held; h < w->held + w->count; h++) {
		if (h->report == REPORT_NONE && h->ends_ns == 0 && !offers(w, h) && running < SLOTS && w->link.welcome)
			start(w, h);
		if (h->report == REPORT_NONE && h->ends_ns != 0 && h->ends_ns <= now_ns)
			h->report = REPORT_COMPLETE;
		running += h->report == REPORT_NONE && h->ends_ns != 0;

		if (h->report != REPORT_NONE && !h->is_sent && w->link.welcome) {
			h->is_sent = true;
			say(w, h, h->report);
		}
	}
}

/* Another process takes its place. */
static void vanish(struct claims_worker *w)
{
	w->all->was_any_late = true;
	w->count = 0;
	link_new_session(&w->link);
	link_cut(&w->link);
}

static void tick(void *ctx)
{
	struct claims_worker *w = ctx;
	struct scene *sc = w->all->scene;
	const bool is_at_rest = sc->killed_ns && w->count == 0;
	sim_after(sc->world, SIM_MS * (is_at_rest ? 4 * PING_MS : TICK_MS), tick, w);

	if (w->all->loses_workers && !sc->healed_ns && scene_one_in(sc, 200))
		vanish(w);
	work(w);
	if (w->link.welcome && scene_now(sc) >= w->pinged_ns + PING_MS * SIM_MS) {
		w->pinged_ns = scene_now(sc);
		link_send(&w->link, &(struct msg){ .kind = FRAME_PING, .ping = { .echo = w->pinged_ns } }, NULL, 0);
	}
}

bool claims_worker_idle(const struct claims_worker *w)
{
	return w->count == 0;
}

struct claims_worker *claims_worker_new(struct claims *all, uint32_t number)
{
	struct claims_worker *w = calloc(1, sizeof *w);
	ENSURE(w);
	w->link = (struct link){ .up = up, .down = down, .frame = frame, .features = FEATURE_KEEPS | FEATURE_OFFERS };
	w->all = all;
	w->vouched_ns = scene_now(all->scene);
	w->losses_seen = all->scene->marks[MARK_LOSS_ACCEPTED];
	(void)snprintf(w->name, sizeof w->name, "claims-worker-%u", number);

	link_open(&w->link, all->scene, w->name, w);
	tick(w);
	return w;
}
