/* fuzz/fuzz_parts.c: the sections that tasks, types, schedules, redrives, blobs have in a checkpoint, and the specs of requests, with
 * anything. A whole checkpoint reaches every part in the broker's table, including those that are added later.
 *
 * The first byte says which. Properties: no step outside; what is restored writes the same bytes again. */
#include "broker/state/blob_index.h"
#include "broker/schedule/redrive.h"
#include "broker/schedule/schedule.h"
#include "broker/session/part.h"
#include "broker/state/types.h"
#include "broker/tasks/lease/terms.h"
#include "broker/tasks/steps/steps.h"
#include "tests/sim/io_sim.h"
#include "wire/base/limits.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void as_types(struct span section)
{
	struct types *t = types_new();
	struct buf again = { NULL, 0, 0 };
	char text[256] = "";
	if (types_restore(t, section, text) == ERR_OK) {
		types_checkpoint(t, &again);
		struct types *u = types_new();
		enum err e = types_restore(u, buf_span(&again), text);
		ENSURE(e == ERR_OK);
		types_free(u);
	} else {
		ENSURE(text[0] != '\0');
	}
	buf_free(&again);
	types_free(t);
}

static void as_schedules(struct span section)
{
	struct blobs *blobs = blobs_new(1);
	struct schedules *s = schedules_new(blobs);
	struct buf again = { NULL, 0, 0 };
	char text[256] = "";
	if (schedules_restore(s, section, text) == ERR_OK) {
		schedules_checkpoint(s, &again);
		/* The version in front is written as the lowest that will do; names may have been out of order. */
		ENSURE(span_eq(span_sub(buf_span(&again), 4, again.len - 4), span_sub(section, 4, section.len - 4)) ||
		       schedules_count(s) > 1);
	} else {
		ENSURE(text[0] != '\0');
	}
	buf_free(&again);
	schedules_free(s);
	blobs_free(blobs);
}

static void as_redrives(struct span section)
{
	struct redrives *r = redrives_new();
	struct buf again = { NULL, 0, 0 };
	char text[256] = "";
	if (redrives_restore(r, section, text) == ERR_OK) {
		redrives_checkpoint(r, &again);
		ENSURE(span_eq(buf_span(&again), section));
	} else {
		ENSURE(text[0] != '\0');
	}
	buf_free(&again);
	redrives_free(r);
}

static void as_blobs(struct span section)
{
	struct blobs *x = blobs_new(1);
	struct buf again = { NULL, 0, 0 };
	char text[256] = "";
	if (blobs_restore(x, section, text) == ERR_OK) {
		blobs_checkpoint(x, &again);
		struct blobs *y = blobs_new(2);
		enum err e = blobs_restore(y, buf_span(&again), text);
		ENSURE(e == ERR_OK);
		blobs_free(y);
	} else {
		ENSURE(text[0] != '\0');
	}
	buf_free(&again);
	blobs_free(x);
}

/* ---- starting from a checkpoint ---- */

enum { EPOCH = 7, TICK_MS = 40000, TICKS = 3, LEASES_PER_QUEUE = 8 };

static const struct tasks_config tasks_config = { .queues_max = 16, .producers_max = 8, .keys_max = 64, .recent_max = 64,
						  .defaults = QUEUE_SETTINGS_UNSET, .epoch = EPOCH };

/* A restored state with an empty log, which takes its proposals. Records from before the checkpoint cannot be read. */
struct restored {
	struct state state; /* first, because state_attach makes it the context of the log's callbacks */
	struct io *io;
	struct log *log;
	uint64_t now_ms;
};

static void apply(void *ctx, const struct log_entry *entry, const struct log_record *record, bool live)
{
	struct applied applied;
	parts_apply(ctx, entry, record, live, &applied);
}

static void note(void *ctx, const char *line) { (void)ctx, (void)line; }
static void fetched(void *ctx, uint64_t addr) { (void)ctx, (void)addr; }

__attribute__((noreturn)) static void fatal(void *ctx, const char *what, int errno_value)
{
	(void)ctx;
	(void)fprintf(stderr, "%s (%d)\n", what, errno_value);
	abort();
}

static void commit(struct restored *r)
{
	while (log_has_unapplied(r->log)) {
		log_flush(r->log, r->now_ms, false);
		(void)io_reap(r->io, io_now_ns(r->io) + SIM_MS);
		log_drive(r->log);
	}
}

/* A worker reads the journal of the task, and then completes, fails or suspends it. The fourth way is to say nothing. */
static void work_on(struct restored *r, struct holder *holder, const struct ready_run *run, uint32_t way)
{
	static const struct step_suspend suspend = { .delay_ms = TICK_MS };
	static const struct report_item reports[] = {
		{ .verb = REPORT_COMPLETE },
		{ .verb = REPORT_FAIL, .class_code = ERR_TRANSIENT },
		{ .verb = REPORT_RELEASE, .flags = REPORT_FLAG_SUSPEND, .size = sizeof suspend },
	};
	struct buf entries = { NULL, 0, 0 };
	struct reported_item refused;
	uint32_t next = 0, refused_count;
	if (steps_read(r->state.tasks, r->log, run->first_task, &next, LIMIT_STEP_REQUEST, &entries) == ERR_OK)
		ENSURE(next <= steps_show(r->state.tasks, run->first_task).entries);
	buf_free(&entries);
	if (way >= COUNT_OF(reports))
		return;

	struct report_item item = reports[way];
	item.ref = (struct task_ref){ run->first_task, run->attempt, EPOCH };
	(void)tasks_propose_report(r->state.tasks, r->log, holder, &(struct msg_report){ .items = &item, .count = 1 },
				   span_of(&suspend, item.size), r->now_ms, &refused, &refused_count);
}

static void serve_tasks(struct restored *r)
{
	struct tasks *t = r->state.tasks;
	struct ready_run run;
	tasks_begin(t, r->now_ms);
	struct holder *holder = tasks_holder_new(t, NULL);
	for (uint32_t queue = 1; queue <= tasks_queue_count(t); queue++)
		for (uint32_t i = 0; i < LEASES_PER_QUEUE && tasks_peek(t, queue, NULL, 0, UINT32_MAX, NULL, &run); i++) {
			tasks_lease(t, NULL, run.count, holder, &(struct lease_terms){ 0 }, r->now_ms);
			work_on(r, holder, &run, (uint32_t)(run.first_task % 4));
		}
	commit(r);

	tasks_holder_lost(t, r->log, holder, r->now_ms);
	for (uint32_t i = 0; i < TICKS; i++) {
		commit(r);
		r->now_ms += TICK_MS;
		tasks_tick(t, r->log, r->now_ms);
	}
	commit(r);
}

static void start(struct restored *r)
{
	struct sim *sim = sim_new(1);
	char text[256];
	r->io = sim_node_io(sim, 0);
	r->now_ms = io_wall_ms(r->io);
	struct log_config config = { .io = r->io, .segment_bytes = LIMIT_SEGMENT_BYTES_MIN, .batch_bytes = 64 << 10, .cache_bytes = 64 << 10,
				     .reserve_segments = 1, .node_name = "fuzz", .create = true, .apply = apply, .note = note,
				     .fetched = fetched, .fatal = fatal };
	state_attach(&r->state, &config);
	config.loaded = NULL; /* the caller has verified the tasks, and their segments are not those of this log */
	if (log_open(&config, &r->log, text) != ERR_OK)
		fatal(NULL, text, 0);

	serve_tasks(r);
	log_close(r->log);
	r->io->v->free(r->io);
	sim_free(sim);
}

static void check_own_checkpoint(const struct state *state)
{
	struct state again;
	struct buf checkpoint = { NULL, 0, 0 };
	char text[256];
	parts_checkpoint(state, &checkpoint);
	state_open(&again, &tasks_config);
	if (parts_restore(&again, buf_span(&checkpoint), text) != ERR_OK)
		fatal(NULL, text, 0);
	state_free(&again);
	buf_free(&checkpoint);
}

/* Whatever passes must write a checkpoint that can be read, and must stand a start. */
static void start_if_valid(struct restored *r, bool is_restored, char text[256])
{
	if (is_restored && tasks_verify(r->state.tasks, UINT32_MAX, text) == ERR_OK) {
		check_own_checkpoint(&r->state);
		start(r);
	} else {
		ENSURE(text[0] != '\0');
	}
	state_free(&r->state);
}

/* The tasks, and their journals if there are any. */
static void as_tasks(struct span section, struct span journals)
{
	struct restored r;
	char text[256] = "";
	state_open(&r.state, &tasks_config);
	struct tasks *t = r.state.tasks;
	start_if_valid(&r, tasks_restore(t, section, text) == ERR_OK && (journals.len == 0 || steps_get(t, journals, text) == ERR_OK), text);
}

/* The settings come first in a checkpoint. A large recent_max is valid, but filling its table would take most of the fuzzer's time. */
static bool has_large_recent_max(struct span checkpoint)
{
	enum { PART_SETTINGS = 12, ENTRY_BYTES = 16, RECENT_MAX_OFFSET = 40, LARGE = 1 << 16 };
	struct reader r = { .rest = checkpoint };
	(void)read_u64(&r); /* magic and version */
	const size_t part_count = (uint32_t)read_u64(&r);
	struct reader first_entry = r;
	(void)read_bytes(&r, part_count * ENTRY_BYTES + RECENT_MAX_OFFSET);
	return read_u32(&first_entry) == PART_SETTINGS && read_u64(&r) > LARGE;
}

static void as_checkpoint(struct span checkpoint)
{
	struct restored r;
	char text[256] = "";
	if (has_large_recent_max(checkpoint))
		return;
	state_open(&r.state, &tasks_config);
	start_if_valid(&r, parts_restore(&r.state, checkpoint, text) == ERR_OK, text);
}

static void as_specs(struct span bytes)
{
	static struct type_info type;
	static struct schedule_info schedule;
	struct redrive_info redrive;
	struct buf again = { NULL, 0, 0 };
	char text[128] = "";
	if (type_info_decode(bytes, &type, text) == ERR_OK)
		type_info_encode(&again, &type);
	if (schedule_info_decode(bytes, &schedule, text) == ERR_OK)
		schedule_info_encode(&again, &schedule);
	if (redrive_info_decode(bytes, &redrive, text) == ERR_OK)
		redrive_info_encode(&again, &redrive);
	buf_free(&again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	if (size < 8)
		return 0;
	uint8_t *copy = malloc(size - 7); /* 8-aligned, of its own size */
	ENSURE(copy != NULL);
	memcpy(copy, data + 8, size - 8);
	struct span bytes = { copy, size - 8 };
	const size_t journals = MIN_OF((size_t)data[1], bytes.len); /* their size, at the end */
	if (data[0] == 251)
		as_checkpoint(bytes);
	else if (data[0] == 252)
		as_tasks(span_sub(bytes, 0, bytes.len - journals), span_sub(bytes, bytes.len - journals, journals));
	else if (data[0] == 253)
		as_blobs(bytes);
	else if (data[0] == 254)
		as_tasks(bytes, span_of(NULL, 0));
	else if (data[0] == 255)
		as_redrives(bytes);
	else if (data[0] % 3 == 0)
		as_types(bytes);
	else if (data[0] % 3 == 1)
		as_schedules(bytes);
	else
		as_specs(bytes);
	free(copy);
	return 0;
}
