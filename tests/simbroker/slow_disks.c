/* tests/simbroker/slow_disks.c: see slow_disks.h. */
#include "slow_disks.h"

#include "cluster.h"

enum fault { FAULT_SLOW, FAULT_STALL, FAULT_HANG, FAULT_FLOOD, FAULT_CRASH, FAULT_CRASH_AND_LOSS, FAULT_BLACKOUT, FAULTS };
enum { KIB = 1 << 10, CONFIRM_MS = 20, FLOOD_BYTES = 30 * KIB };

struct run {
	struct scene scene;
	struct cluster cluster;
	uint64_t segment_bytes;
	struct machine *slow; /* the first leader, whose disk fails */
	uint64_t term;        /* in which it leads */
	bool times_confirms;  /* D1 holds while that node leads */

	/* The producer has one task under way. */
	struct link link;
	uint64_t producer, submitted, confirmed, last_task;
	uint64_t sent_ns; /* 0: it waits for nothing */
	uint32_t task_bytes, pause_us;
	uint64_t goal;    /* of `confirmed` */
};

static struct shard_config settings(void *ctx, struct io *io)
{
	static const char *const urls[] = { "tcp://127.0.0.1:4333" };
	const struct run *x = ctx;
	return (struct shard_config){
		.io = io, .listen = urls, .listen_count = 1, .conns_max = 100, .heartbeat_ms = 2 * ELECTION_MS, .patience_ms = 15000,
		.segment_bytes = x->segment_bytes, .batch_bytes = 64 * KIB, .cache_bytes = 2048ull * KIB, .stop_ms = 1000,
		.reserve_segments = 1, .blob_grace_ms = 3600000,
		.tasks = { .queues_max = 10, .producers_max = 100, .keys_max = 10, .recent_max = 10, .producer_idle_ms = 3600000,
			   .key_window_ms = 3600000, .auto_create = true, .defaults = { .max_attempts = 4, .lease_ms = 30000 } },
	};
}

/* ---- the producer ---- */

static void submit(void *ctx)
{
	static const uint8_t content[FLOOD_BYTES];
	struct run *x = ctx;
	if (!x->link.welcome || x->sent_ns != 0)
		return;

	struct buf head = { NULL, 0, 0 };
	const struct span payload = span_of(content, x->task_bytes);
	task_head_encode(&head, &(struct task_head){ .type = span_str("slow.Task") });
	x->submitted++;
	struct msg m = { .kind = FRAME_SUBMIT };
	m.submit = (struct msg_submit){ .producer = x->producer, .first_seq = x->submitted, .resolved_below = x->submitted,
					.head = buf_span(&head), .sizes = { &x->task_bytes, 1 } };
	link_send(&x->link, &m, &payload, 1);
	buf_free(&head);
	x->sent_ns = scene_now(&x->scene);
}

static void on_frame(void *owner, const struct msg *m, const struct frame *f)
{
	struct run *x = owner;
	(void)f;
	if (m->kind != FRAME_CONFIRMS)
		return;

	/* After a loss of confirmed entries, the next leader would issue their ids again. */
	const struct confirm_run *confirm = m->confirms.runs;
	if (confirm->code != ERR_OK)
		scene_violate(&x->scene, "D1: a task was refused: %s", err_name(confirm->code));
	else if (confirm->first_task <= x->last_task)
		scene_violate(&x->scene, "D3: task %llu was confirmed a second time", (unsigned long long)confirm->first_task);

	x->last_task = confirm->first_task;
	x->confirmed++;
	x->sent_ns = 0;
	sim_after(x->scene.world, x->pause_us * SIM_US, submit, x);
}

/* It gives up the task that was under way, and goes on as another producer. */
static void on_up(void *owner, bool resumed)
{
	struct run *x = owner;
	(void)resumed;
	x->producer++;
	x->submitted = x->sent_ns = 0;
	submit(x);
}

static void on_down(void *owner) { ((struct run *)owner)->sent_ns = 0; }

/* ---- time ---- */

static bool still_leads(const struct run *x) { return x->slow->serves && x->slow->term == x->term; }
static bool is_whole(const struct run *x) { return check_whole(&x->cluster); }
static bool has_confirmed(const struct run *x) { return x->confirmed >= x->goal; }
static bool is_replaced(const struct run *x) { return x->scene.leader != LEADER_NONE && x->scene.leader != x->slow->number; }
static bool is_ahead(const struct run *x) { return still_leads(x) && cluster_unsynced(x->slow) >= x->goal; }

static void check_confirm_time(struct run *x)
{
	if (!x->times_confirms || x->sent_ns == 0 || !still_leads(x) || x->slow->node->transfer.stage != TRANSFER_NONE)
		return;
	if (scene_now(&x->scene) > x->sent_ns + CONFIRM_MS * SIM_MS)
		scene_violate(&x->scene, "D1: a confirm waits for the leader's disk");
}

/* Runs until the condition holds, which may be NULL. False if the time is up first. */
static bool run_until(struct run *x, bool (*done)(const struct run *x), uint32_t elections)
{
	const uint64_t until_ns = scene_now(&x->scene) + SIM_MS * ELECTION_MS * elections;
	while (!x->scene.violation[0] && !(done && done(x))) {
		if (scene_now(&x->scene) > until_ns)
			return false;
		(void)sim_run_one(x->scene.world);
		check_confirm_time(x);
	}
	return true;
}

static void await(struct run *x, bool (*done)(const struct run *x), uint32_t elections, const char *failure)
{
	if (!run_until(x, done, elections))
		scene_violate(&x->scene, "%s after %u election timeouts", failure, elections);
}

static void await_confirms(struct run *x)
{
	x->goal = x->confirmed + 20;
	await(x, has_confirmed, 40, "D1: no task is confirmed");
}

/* ---- faults ---- */

static void set_write_time(struct run *x, uint64_t ms)
{
	const struct sim_latency quick = { 20 * SIM_US, 60 * SIM_US }, slow = { SIM_MS * ms, SIM_MS * ms * 5 / 4 };
	sim_disk_speed(x->scene.world, x->slow->number, (struct sim_disk_speed){ quick, ms ? slow : quick, ms ? slow : quick });
}

static void crash_ahead(struct run *x, enum fault fault)
{
	struct sim *w = x->scene.world;
	const int count = x->cluster.count, leader = x->slow->number;

	/* The crash meets the first write in some seeds, and a later one of many entries in others. */
	set_write_time(x, ELECTION_MS / 4);
	(void)run_until(x, NULL, (uint32_t)sim_rand_below(w, 3));
	x->goal = 1 + sim_rand_below(w, 5);
	await(x, is_ahead, 10, "D1: the leader has applied nothing ahead of its disk");
	set_write_time(x, 0);

	/* Beside the leader's unsynced entries, a minority of the disks may be lost. */
	for (int i = 1; i <= count / 2 && fault == FAULT_CRASH_AND_LOSS; i++) {
		x->cluster.machines[(leader + i) % count].wipes = true;
		cluster_crash(&x->cluster, (leader + i) % count, SIM_KILL);
	}
	for (int i = 0; i < (fault == FAULT_BLACKOUT ? count : 1); i++)
		cluster_crash(&x->cluster, (leader + i) % count, (enum sim_crash_pattern)sim_rand_below(w, SIM_CRASH_PATTERNS));
}

static void inflict(struct run *x, enum fault fault)
{
	switch (fault) {
	case FAULT_SLOW:
		set_write_time(x, ELECTION_MS / 2);
		await(x, is_replaced, 30, "D2: a leader with a slow disk still leads");
		break;
	case FAULT_STALL:
		set_write_time(x, 2ull * ELECTION_MS);
		(void)run_until(x, NULL, 1);
		set_write_time(x, 0);
		(void)run_until(x, NULL, 10);
		if (!still_leads(x))
			scene_violate(&x->scene, "D2: one slow write has cost the leadership");
		break;
	case FAULT_HANG:
	case FAULT_FLOOD:
		set_write_time(x, 12ull * ELECTION_MS);
		await(x, is_replaced, fault == FAULT_HANG ? 7 : 4, "D2: a leader whose disk hangs still leads");
		break;
	case FAULT_CRASH:
	case FAULT_CRASH_AND_LOSS:
	case FAULT_BLACKOUT:
	case FAULTS:
		crash_ahead(x, fault);
	}
}

void slow_disks_run(const struct sim_options *options, struct sim_result *result)
{
	static const char *const names[FAULTS] = { "slow", "stall", "hang", "hang under load", "crash", "crash and lost disks", "blackout" };
	const enum fault fault = (enum fault)(options->seed % FAULTS);
	struct run *x = zalloc(sizeof *x); /* one seed a process */
	x->scene = (struct scene){ .world = sim_new(options->seed) };
	const uint64_t start_ns = x->scene.healed_ns = scene_now(&x->scene);

	/* At the end of a segment, and at its limit of memory, the leader does wait for its disk. */
	const bool has_limits = fault >= FAULT_FLOOD;
	x->segment_bytes = has_limits && scene_one_in(&x->scene, 2) ? 256ull * KIB : 16384ull * KIB;
	x->task_bytes = fault == FAULT_FLOOD ? FLOOD_BYTES : 20;
	x->pause_us = fault == FAULT_FLOOD ? 100 : has_limits ? 3000 : 10000;
	(void)snprintf(result->options, sizeof result->options, "with --slow-disks: %s, segments of %llu KiB", names[fault],
		       (unsigned long long)x->segment_bytes / KIB);

	x->cluster = (struct cluster){ .scene = &x->scene, .count = options->nodes, .settings = settings, .ctx = x, .says = options->says };
	if (options->trace)
		sim_trace_to(x->scene.world, stdout);
	cluster_open(&x->cluster);
	await(x, is_whole, 40, "K6: the cluster has not formed");

	if (!x->scene.violation[0]) {
		x->slow = &x->cluster.machines[x->scene.leader];
		x->term = x->slow->term;
		if (!has_limits)
			log_set_cache(x->slow->shard->log, 2048ull * KIB);
		x->link = (struct link){ .up = on_up, .down = on_down, .frame = on_frame };
		link_open_at(&x->link, &x->scene, "producer", x, -1);
		await_confirms(x);

		x->times_confirms = !has_limits;
		inflict(x, fault);
		set_write_time(x, 0);
		await_confirms(x);
		link_close(&x->link);
		await(x, is_whole, 60, "K6: the cluster is not whole again");
	}
	if (!x->scene.violation[0])
		check_disks(&x->cluster);

	(void)snprintf(result->violation, sizeof result->violation, "%s", x->scene.violation);
	result->confirmed += x->confirmed;
	result->marks[MARK_CRASH_AHEAD] += x->scene.marks[MARK_CRASH_AHEAD];
	result->trace_hash ^= sim_trace_hash(x->scene.world);
	result->simulated_ms += (scene_now(&x->scene) - start_ns) / SIM_MS;
	(void)fflush(stdout);
}
