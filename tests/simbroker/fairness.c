/* tests/simbroker/fairness.c: see fairness.h. */
#include "fairness.h"

#include "cluster.h"
#include "wire/base/parent_proof.h"

#define QUEUE "sim.fair.Job"

enum { RUN_MS = 20000, SETTLE_MS = 4000, REPLACE_MS = 20, GATHER_MS = 2, SLOWEST_MS = 100, RATE = 50, BATCH = 4, WORKERS_MAX = 12 };
enum { BACKLOGS = 3, BACKLOG_TASKS = 100, VISITORS = 4, CHILDREN = 60, KEYS_AT_ONCE = BACKLOGS + VISITORS + 3 };
enum kind { VISITOR = BACKLOGS, LATEST, PARENT, CHILD, KINDS }; /* a task's payload is one byte with its kind */

struct batcher {
	struct link link;
	struct fairness *run;
	struct task_ref tasks[BATCH];
	uint8_t kinds[BATCH];
	uint32_t count;
};

struct fairness {
	struct scene scene;
	struct cluster cluster;
	struct link producer;
	struct batcher workers[WORKERS_MAX], *parent_at;
	struct task_ref parent;
	uint32_t worker_count, rate, batch, brood, children_left, visitors, starts;
	uint64_t seq, children_seq, task_ms[KINDS];
	uint64_t measured_from_ns;  /* 0: the workers have not started yet */
	uint64_t used[KINDS];       /* tasks if the rate is scarce, and otherwise milliseconds */
	uint64_t started_ns[KINDS]; /* the latest start, or since when it waits */
};

static struct shard_config settings(void *ctx, struct io *io)
{
	static const char *const urls[] = { "tcp://127.0.0.1:4333" };
	(void)ctx;
	return (struct shard_config){
		.io = io, .listen = urls, .listen_count = 1, .conns_max = 100, .heartbeat_ms = 1000, .segment_bytes = 1 << 20,
		.batch_bytes = 64 << 10, .cache_bytes = 2 << 20, .reserve_segments = 1,
		.tasks = { .queues_max = 10, .producers_max = 10, .keys_max = 100, .recent_max = 1000, .producer_idle_ms = 3600000,
			   .key_window_ms = 3600000, .defaults = { .max_attempts = 5, .lease_ms = 30000, .retention_ms = 1000 } },
	};
}

static void ignore_down(void *owner) { (void)owner; }

/* ---- the producer ---- */

static void submit(struct fairness *x, enum kind kind, uint32_t count)
{
	static const char *const keys[KINDS] = { NULL, "a", "b", [LATEST] = "page", [PARENT] = "family", [CHILD] = "family" };
	uint32_t sizes[BACKLOG_TASKS];
	uint8_t kinds[BACKLOG_TASKS];
	char visitor[24];
	struct buf head = { 0 };
	struct msg m = { .kind = FRAME_SUBMIT };
	for (uint32_t i = 0; i < count; i++) {
		sizes[i] = 1;
		kinds[i] = (uint8_t)kind;
	}
	uint64_t parent = kind == CHILD ? x->parent.task : 0, proof = parent ? parent_proof(x->parent_at->link.session, parent) : 0;
	(void)snprintf(visitor, sizeof visitor, "visitor %u", x->visitors += kind == VISITOR);
	task_head_encode(&head, &(struct task_head){ .type = span_str(QUEUE), .flow_key = span_str(kind == VISITOR ? visitor : keys[kind]),
						     .dedup = kind == LATEST ? DEDUP_LATEST : DEDUP_NONE,
						     .dedup_key = span_str(kind == LATEST ? "home" : NULL),
						     .parent = parent, .parent_proof = proof });
	m.submit = (struct msg_submit){ .producer = 1, .first_seq = x->seq + 1, .resolved_below = 1, .head = buf_span(&head),
					.sizes = { sizes, count } };
	x->seq += count;
	link_send(&x->producer, &m, &(struct span){ kinds, count }, 1);
	buf_free(&head);
}

static void replace_latest(void *ctx)
{
	struct fairness *x = ctx;
	submit(x, LATEST, 1);
	sim_after(x->scene.world, REPLACE_MS * SIM_MS, replace_latest, x);
}

static void producer_up(void *owner, bool resumed)
{
	struct fairness *x = owner;
	struct msg m = { .kind = FRAME_REQUEST, .request = { .verb = VERB_QUEUE_CREATE, .name = span_str(QUEUE) } };
	(void)resumed;
	m.request.settings = QUEUE_SETTINGS_UNSET;
	m.request.settings.fair = FAIR_KEY;
	m.request.settings.rate = x->rate;
	m.request.settings.rate_burst = x->rate ? 1 : 0;
	link_send_as(&x->producer, &m, 1, NULL, 0);
}

static void fill_queue(struct fairness *x)
{
	for (uint32_t backlog = 0; backlog < BACKLOGS; backlog++)
		submit(x, backlog, BACKLOG_TASKS);
	for (uint32_t i = 0; i < VISITORS; i++)
		submit(x, VISITOR, 1);
	submit(x, PARENT, 1);
	replace_latest(x);
}

/* It waits for the children on behalf of their parent. */
static void producer_frame(void *owner, const struct msg *m, const struct frame *f)
{
	struct fairness *x = owner;
	(void)f;
	if (m->kind == FRAME_REPLY)
		fill_queue(x);
	for (uint32_t i = 0; m->kind == FRAME_CONFIRMS && i < m->confirms.run_count; i++) {
		const struct confirm_run *run = &m->confirms.runs[i];
		if (run->code != ERR_OK)
			scene_violate(&x->scene, "S2: a submission is refused with %s", err_name(run->code));
		for (uint64_t n = 0, task = run->first_task; n < run->count; n++, task++)
			if (x->children_seq > 0 && run->first_seq + n - x->children_seq < x->brood)
				link_send(&x->producer, &(struct msg){ .kind = FRAME_AWAIT, .tasks = { .tasks = { &task, 1 } } }, NULL, 0);
	}
}

/* ---- the workers ---- */

static void say(struct batcher *w, struct task_ref ref, uint8_t verb)
{
	const struct report_item item = { .ref = ref, .verb = verb };
	link_send(&w->link, &(struct msg){ .kind = FRAME_REPORT, .report = { .items = &item, .count = 1 } }, NULL, 0);
}

static void child_ended(struct fairness *x)
{
	if (--x->children_left > 0)
		return;
	say(x->parent_at, x->parent, REPORT_COMPLETE);
	submit(x, PARENT, 1);
}

/* A parent lends its slot while it waits, so its credit returns with that of its batch. */
static void end_batch(void *ctx)
{
	struct batcher *w = ctx;
	const struct credit_item credit = { 1, w->count };
	for (uint32_t i = 0; i < w->count; i++) {
		if (w->kinds[i] != PARENT)
			say(w, w->tasks[i], REPORT_COMPLETE);
		if (w->kinds[i] == CHILD)
			child_ended(w->run);
	}
	w->count = 0;
	link_send(&w->link, &(struct msg){ .kind = FRAME_CREDIT, .credit = { &credit, 1 } }, NULL, 0);
}

static void parent_started(struct batcher *w, struct task_ref ref)
{
	struct fairness *x = w->run;
	x->parent = ref;
	x->parent_at = w;
	x->children_left = x->brood;
	x->children_seq = x->seq + 1;
	x->started_ns[CHILD] = scene_now(&x->scene);
	submit(x, CHILD, x->brood);
}

static void start_batch(void *ctx)
{
	struct batcher *w = ctx;
	struct fairness *x = w->run;
	uint64_t longest_ms = 0, now_ns = scene_now(&x->scene);
	for (uint32_t i = 0; i < w->count; i++)
		longest_ms = MAX_OF(longest_ms, x->task_ms[w->kinds[i]]);
	for (uint32_t i = 0; i < w->count; i++) {
		enum kind kind = w->kinds[i];
		say(w, w->tasks[i], REPORT_START);
		x->starts++;
		x->started_ns[kind] = now_ns;
		x->used[kind] += now_ns < x->measured_from_ns ? 0 : x->rate ? 1 : longest_ms;
		if (!x->rate && w->kinds[0] < BACKLOGS && (kind != w->kinds[0] || w->count < x->batch))
			scene_violate(&x->scene, "S3: a batch of backlog %u has %u tasks, and one of kind %u", w->kinds[0], w->count, kind);
		if (kind <= VISITOR)
			submit(x, kind, 1);
		else if (kind == PARENT)
			parent_started(w, w->tasks[i]);
	}
	sim_after(x->scene.world, longest_ms * SIM_MS, end_batch, w);
}

static void worker_frame(void *owner, const struct msg *m, const struct frame *f)
{
	struct batcher *w = owner;
	for (uint32_t i = 0; m->kind == FRAME_DELIVER && i < m->deliver.count; i++) {
		if (w->count == 0)
			sim_after(w->run->scene.world, GATHER_MS * SIM_MS, start_batch, w);
		w->tasks[w->count] = (struct task_ref){ m->deliver.items[i].task, m->deliver.items[i].attempt, m->deliver.epoch };
		w->kinds[w->count++] = f->payload.data[i];
	}
}

static void worker_up(void *owner, bool resumed)
{
	struct batcher *w = owner;
	struct msg m = { .kind = FRAME_SERVE };
	(void)resumed;
	m.serve.entries[m.serve.count++] = (struct wire_entry){ .id = 1, .service = span_str(QUEUE), .credit = w->run->batch,
								.batch = w->run->batch };
	link_send(&w->link, &m, NULL, 0);
}

/* ---- the run ---- */

static void check_bounds(struct fairness *x)
{
	uint64_t under_way = x->rate ? x->batch : (uint64_t)x->worker_count * x->batch * SLOWEST_MS, now_ns = scene_now(&x->scene);
	uint64_t round_ms = (uint64_t)KEYS_AT_ONCE * (x->rate ? 1000 / x->rate * x->batch : SLOWEST_MS);
	for (uint32_t kind = 0; kind < KINDS; kind++) {
		for (uint32_t behind = 0; (kind < BACKLOGS || kind == CHILD) && behind < BACKLOGS; behind++)
			if (x->used[kind] > x->used[behind] + 2 * under_way + 2)
				scene_violate(&x->scene, "S1: tasks of kind %u have got %llu, and backlog %u only %llu", kind,
					      (unsigned long long)x->used[kind], behind, (unsigned long long)x->used[behind]);
		/* The next parent waits until its key has paid for the worker time of the last one. */
		bool waits = kind != PARENT && (kind != CHILD || x->children_left > 0);
		if (waits && now_ns - x->started_ns[kind] > 3 * round_ms * SIM_MS)
			scene_violate(&x->scene, "S2: no task of kind %u has started for %llu ms", kind, (unsigned long long)round_ms * 3);
	}
}

static void run_for(struct fairness *x, uint64_t ms)
{
	for (uint64_t until_ns = scene_now(&x->scene) + ms * SIM_MS; scene_now(&x->scene) < until_ns && !x->scene.violation[0];) {
		(void)sim_run_one(x->scene.world);
		if (x->measured_from_ns > 0 && scene_now(&x->scene) >= x->measured_from_ns)
			check_bounds(x);
	}
}

static void draw(struct fairness *x, uint64_t seed, struct sim_result *result)
{
	struct sim *w = x->scene.world;
	x->rate = seed % 3 == 0 ? RATE : 0;
	x->batch = seed % 2 ? 1 : BATCH;
	x->brood = seed % 4 < 2 ? CHILDREN : 1;
	x->worker_count = x->rate ? WORKERS_MAX : 2 + (uint32_t)sim_rand_below(w, 3);
	for (uint32_t kind = 0; kind < KINDS; kind++)
		x->task_ms[kind] = kind == 1 ? SLOWEST_MS : 10 + sim_rand_below(w, 40);
	(void)snprintf(result->options, sizeof result->options, "with --fairness: %u workers, batches of %u, rate %u, %u children",
		       x->worker_count, x->batch, x->rate, x->brood);
}

void fairness_run(const struct sim_options *options, struct sim_result *result)
{
	struct fairness *x = zalloc(sizeof *x); /* one seed a process */
	x->scene = (struct scene){ .world = sim_new(options->seed) };
	x->cluster = (struct cluster){ .scene = &x->scene, .count = MAX_OF(options->nodes, 3), .settings = settings, .says = options->says };
	uint64_t start_ns = x->scene.healed_ns = scene_now(&x->scene);
	draw(x, options->seed, result);
	if (options->trace)
		sim_trace_to(x->scene.world, stdout);
	cluster_open(&x->cluster);
	while (!check_whole(&x->cluster) && !x->scene.violation[0])
		run_for(x, 100);

	x->producer = (struct link){ .up = producer_up, .down = ignore_down, .frame = producer_frame };
	link_open(&x->producer, &x->scene, "producer", x);
	run_for(x, 500);
	for (struct batcher *w = x->workers; w < x->workers + x->worker_count; w++) {
		*w = (struct batcher){ .link = { .up = worker_up, .down = ignore_down, .frame = worker_frame }, .run = x };
		link_open(&w->link, &x->scene, "worker", w);
	}
	for (uint32_t kind = 0; kind < CHILD; kind++)
		x->started_ns[kind] = scene_now(&x->scene);
	/* The broker needs some seconds to see that the rate is scarce, and to pay off the worker time that it charged until then. */
	x->measured_from_ns = scene_now(&x->scene) + (x->rate ? SETTLE_MS * SIM_MS : 0);
	run_for(x, RUN_MS);

	(void)snprintf(result->violation, sizeof result->violation, "%s", x->scene.violation);
	result->marks[MARK_FAIR_START] += x->starts;
	result->trace_hash ^= sim_trace_hash(x->scene.world);
	result->simulated_ms += (scene_now(&x->scene) - start_ns) / SIM_MS;
	(void)fflush(stdout);
}
