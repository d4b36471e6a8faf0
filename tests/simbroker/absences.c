/* tests/simbroker/absences.c: see absences.h. */
#include "absences.h"

#include "cluster.h"
#include "wire/msg/later.h"

enum { HEARTBEAT_MS = 2 * ELECTION_MS, FROZEN_LEADER_MS = 3 * HEARTBEAT_MS, WAIT_MS = 2 * FROZEN_LEADER_MS, MARGIN_MS = 100 };
enum { LEADERS = 14, TASKS = 600, WORK_MS = 150 };

/* Each queue has a worker that is always there, beside the late or the dead one. A worker holds one task at a time. */
enum { LATE, BESIDE_LATE, DEAD, BESIDE_DEAD, WORKERS };
static const char *const names[WORKERS] = { "late", "beside-late", "dead", "beside-dead" };

struct worker {
	struct link link;
	struct run *run;
	struct task_ref held; /* task 0: none */
	uint64_t done_ns;     /* when it reports that task; 0: it has, on this connection */
	uint32_t deliveries;
};

struct run {
	struct scene scene;
	struct cluster cluster;
	struct link producer;
	uint32_t confirmed; /* frames, one for each queue */
	struct worker workers[WORKERS];

	struct machine *leader;
	uint64_t term, since_ns;
	uint64_t late_absent_ms; /* the most that leaders may have counted since the late worker's last WELCOME */
	uint32_t long_leaders;   /* since the dead worker has died */
};

static struct shard_config settings(void *ctx, struct io *io)
{
	static const char *const urls[] = { "tcp://127.0.0.1:4333" };
	(void)ctx;
	return (struct shard_config){
		.io = io, .listen = urls, .listen_count = 1, .conns_max = 100, .heartbeat_ms = HEARTBEAT_MS, .patience_ms = 15000,
		.segment_bytes = 1 << 20, .batch_bytes = 64 << 10, .cache_bytes = 2 << 20, .reserve_segments = 1, .blob_grace_ms = 3600000,
		.tasks = { .queues_max = 10, .producers_max = 100, .keys_max = 10, .recent_max = 2 * TASKS, .producer_idle_ms = 3600000,
			   .key_window_ms = 3600000, .auto_create = true, .claim_wait_ms = WAIT_MS,
			   .defaults = { .max_attempts = 100, .lease_ms = 30000 } },
	};
}

static struct span queue_of(size_t worker) { return span_str(worker < DEAD ? "absent.Late" : "absent.Dead"); }

static void ignore_down(void *owner) { (void)owner; }

/* ---- the producer ---- */

static void producer_up(void *owner, bool resumed)
{
	static const uint32_t empty[TASKS];
	struct run *x = owner;
	(void)resumed;
	for (size_t worker = LATE; worker <= DEAD; worker += DEAD) {
		struct buf head = { 0 };
		task_head_encode(&head, &(struct task_head){ .type = queue_of(worker) });
		struct msg m = { .kind = FRAME_SUBMIT };
		m.submit = (struct msg_submit){ .producer = 1 + worker, .first_seq = 1, .resolved_below = 1, .head = buf_span(&head),
						.sizes = { empty, TASKS } };
		link_send(&x->producer, &m, NULL, 0);
		buf_free(&head);
	}
}

static void producer_frame(void *owner, const struct msg *m, const struct frame *f)
{
	(void)f;
	((struct run *)owner)->confirmed += m->kind == FRAME_CONFIRMS && m->confirms.runs[0].code == ERR_OK;
}

/* ---- the workers ---- */

static void worker_up(void *owner, bool resumed)
{
	struct worker *w = owner;
	const size_t number = (size_t)(w - w->run->workers);
	const bool holds = w->held.task != 0;
	(void)resumed;
	if (number == LATE)
		w->run->late_absent_ms = 0;

	struct msg m = { .kind = FRAME_SERVE };
	m.serve.held = &w->held;
	m.serve.held_count = holds;
	m.serve.has_held = m.serve.complete = true;
	m.serve.entries[m.serve.count++] = (struct wire_entry){ .id = 1, .service = queue_of(number), .credit = !holds };
	link_send(&w->link, &m, NULL, 0);
	w->done_ns = scene_now(&w->run->scene);
}

static void delivered(struct worker *w, const struct msg_deliver *m)
{
	struct run *x = w->run;
	ENSURE(m->count == 1 && w->held.task == 0);
	for (size_t i = 0; i < WORKERS; i++)
		if (i != DEAD && x->workers[i].held.task == m->items[0].task)
			scene_violate(&x->scene, "W1: task %llu is delivered in epoch %u, while %s has it from epoch %u",
				      (unsigned long long)m->items[0].task, m->epoch, names[i], x->workers[i].held.epoch);

	w->held = (struct task_ref){ m->items[0].task, m->items[0].attempt, m->epoch };
	w->done_ns = scene_now(&x->scene) + WORK_MS * SIM_MS;
	w->deliveries++;
}

static void worker_frame(void *owner, const struct msg *m, const struct frame *f)
{
	struct worker *w = owner;
	(void)f;
	if (m->kind == FRAME_DELIVER)
		delivered(w, &m->deliver);
	if (m->kind != FRAME_REPORTED)
		return;

	if (m->reported.items[0].code != ERR_OK)
		scene_violate(&w->run->scene, "W1: the result of %s is refused with %s", w->link.name, err_name(m->reported.items[0].code));
	w->held.task = 0;
	link_send(&w->link, &(struct msg){ .kind = FRAME_CREDIT, .credit = { &(struct credit_item){ 1, 1 }, 1 } }, NULL, 0);
}

static void work(void *ctx)
{
	struct worker *w = ctx;
	sim_after(w->run->scene.world, 20 * SIM_MS, work, w);
	if (!w->link.welcome || w->held.task == 0 || w->done_ns == 0 || scene_now(&w->run->scene) < w->done_ns)
		return;

	const struct report_item item = { .ref = w->held, .verb = REPORT_COMPLETE };
	link_send(&w->link, &(struct msg){ .kind = FRAME_REPORT, .report = { .items = &item, .count = 1 } }, NULL, 0);
	w->done_ns = 0;
}

/* ---- time ---- */

static bool is_whole(const struct run *x) { return check_whole(&x->cluster); }
static bool is_filled(const struct run *x) { return x->confirmed >= 2; }
static uint64_t served_ms(const struct run *x) { return (scene_now(&x->scene) - x->since_ns) / SIM_MS; }

static bool has_new_leader(const struct run *x)
{
	const struct machine *m = x->scene.leader != LEADER_NONE ? &x->cluster.machines[x->scene.leader] : NULL;
	return m && m->serves && m->term > x->term;
}

static void await(struct run *x, bool (*done)(const struct run *x), const char *failure)
{
	const uint64_t until_ns = scene_now(&x->scene) + 100ull * ELECTION_MS * SIM_MS;
	while (!x->scene.violation[0] && !done(x)) {
		if (scene_now(&x->scene) > until_ns)
			scene_violate(&x->scene, "%s", failure);
		(void)sim_run_one(x->scene.world);
	}
}

static void cut_off_leader(struct run *x, bool is_cut)
{
	for (int other = 0; other < x->cluster.count; other++) {
		sim_sever(x->scene.world, x->leader->number, other, is_cut && other != x->leader->number);
		sim_sever(x->scene.world, other, x->leader->number, is_cut && other != x->leader->number);
	}
}

static void await_leader(struct run *x)
{
	await(x, has_new_leader, "K6: no leader is elected");
	if (x->scene.violation[0])
		return;

	if (x->leader) /* no earlier, or its last entries would still arrive */
		cut_off_leader(x, false);
	x->leader = &x->cluster.machines[x->scene.leader];
	x->term = x->leader->term;
	x->since_ns = scene_now(&x->scene);
}

static void serve_until(struct run *x, uint64_t ms)
{
	while (!x->scene.violation[0] && served_ms(x) < ms)
		(void)sim_run_one(x->scene.world);
}

/* ---- the leaders ---- */

static void end_leader(struct run *x, bool crashes)
{
	struct sim *w = x->scene.world;
	for (size_t i = 0; i < WORKERS; i++)
		link_stay_away(&x->workers[i].link);

	if (crashes)
		cluster_crash(&x->cluster, x->leader->number, (enum sim_crash_pattern)sim_rand_below(w, SIM_CRASH_PATTERNS));
	else
		sim_freeze(w, x->leader->number, 4ull * ELECTION_MS * SIM_MS);
}

static void run_leader(struct run *x)
{
	struct sim *w = x->scene.world;
	struct link *late = &x->workers[LATE].link;
	const uint64_t short_ms = 300 + sim_rand_below(w, FROZEN_LEADER_MS - 300 - 2 * MARGIN_MS);
	const uint64_t long_ms = FROZEN_LEADER_MS + 2 * MARGIN_MS + sim_rand_below(w, FROZEN_LEADER_MS);
	const uint64_t wait_ms = MAX_OF(WAIT_MS - MIN_OF(x->late_absent_ms, (uint64_t)WAIT_MS), (uint64_t)FROZEN_LEADER_MS);
	const uint64_t return_ms = wait_ms - MARGIN_MS;
	uint64_t end_ms = scene_one_in(&x->scene, 3) ? short_ms : long_ms;

	link_come_back(&x->workers[BESIDE_LATE].link);
	link_come_back(&x->workers[BESIDE_DEAD].link);
	serve_until(x, MIN_OF(return_ms, end_ms));

	/* A leader that is cut off keeps its lease for a moment, but can no longer tell the others that the worker is back. */
	const bool is_cut_off = return_ms < end_ms && scene_one_in(&x->scene, 3);
	if (is_cut_off) {
		cut_off_leader(x, true);
		end_ms = return_ms + MARGIN_MS / 2;
	}
	if (return_ms < end_ms)
		link_come_back(late);
	serve_until(x, MAX_OF(end_ms, return_ms < end_ms ? return_ms + MARGIN_MS / 2 : 0));

	if (!late->welcome && served_ms(x) > FROZEN_LEADER_MS - MARGIN_MS / 4)
		x->late_absent_ms += served_ms(x);
	x->long_leaders += served_ms(x) >= FROZEN_LEADER_MS + 2 * MARGIN_MS;
	if (x->long_leaders >= 2 && x->workers[BESIDE_DEAD].deliveries == 0 && !x->scene.violation[0])
		scene_violate(&x->scene, "W2: the queue of the dead worker still waits after %u long leaders", x->long_leaders);
	end_leader(x, is_cut_off || scene_one_in(&x->scene, 2));
}

static void start_workers(struct run *x)
{
	for (size_t i = 0; i < WORKERS; i++) {
		struct worker *w = &x->workers[i];
		*w = (struct worker){ .link = { .up = worker_up, .down = ignore_down, .frame = worker_frame, .features = FEATURE_KEEPS }, .run = x };
		link_open_at(&w->link, &x->scene, names[i], w, -1);
		work(w);
	}

	serve_until(x, served_ms(x) + 500);
	if (x->workers[LATE].deliveries == 0 || x->workers[DEAD].deliveries == 0)
		scene_violate(&x->scene, "W1: the workers get no tasks");
	end_leader(x, true);
	x->workers[BESIDE_DEAD].deliveries = 0;
}

void absences_run(const struct sim_options *options, struct sim_result *result)
{
	struct run *x = zalloc(sizeof *x); /* one seed a process */
	x->scene = (struct scene){ .world = sim_new(options->seed) };
	const uint64_t start_ns = x->scene.healed_ns = scene_now(&x->scene);
	(void)snprintf(result->options, sizeof result->options, "with --absences");

	x->cluster = (struct cluster){ .scene = &x->scene, .count = options->nodes, .settings = settings, .says = options->says };
	if (options->trace)
		sim_trace_to(x->scene.world, stdout);
	cluster_open(&x->cluster);
	await(x, is_whole, "K6: the cluster has not formed");

	x->producer = (struct link){ .up = producer_up, .down = ignore_down, .frame = producer_frame };
	link_open_at(&x->producer, &x->scene, "producer", x, -1);
	await(x, is_filled, "W1: the tasks are not confirmed");
	link_close(&x->producer);

	for (int i = 0; i <= LEADERS; i++) {
		await_leader(x);
		if (x->scene.violation[0])
			break;
		(i == 0 ? start_workers : run_leader)(x);
	}

	(void)snprintf(result->violation, sizeof result->violation, "%s", x->scene.violation);
	result->confirmed += 2ull * TASKS;
	result->trace_hash ^= sim_trace_hash(x->scene.world);
	result->simulated_ms += (scene_now(&x->scene) - start_ns) / SIM_MS;
	(void)fflush(stdout);
}
