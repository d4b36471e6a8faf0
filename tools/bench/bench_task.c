/* tools/bench/bench_task.c: `hillock bench task|fleet|submit|drain`: what to run, and what came out.
 *
 * The result says what it meant: `durable` is what the confirms promised, `missing`, `duplicates` and `corrupt` must be 0,
 * and a run that was cut short or refused exits with 3 and says so, instead of printing a rate nobody can trust. */
#include "tools/cmd/commands.h"

#include <errno.h>
#include <time.h>
#include <unistd.h>

#include "wire/base/limits.h"
#include "bench.h"

#define OPTION_PAYLOAD { "size", OPTION_SIZE, 0, "BYTES", "128", BENCH_HEADER, LIMIT_PAYLOAD_BYTES, "Size of each payload" }
#define OPTION_RATE { "rate", OPTION_COUNT, 0, "R", "0", 0, 0, "Tasks per second, on a fixed schedule. 0 means no limit" }
#define OPTION_STALL { "stall", OPTION_DURATION, 0, "D", "60s", 100, 86400000, "Give up after this long without progress" }
#define OPTION_THREADS(fallback)                                                                             \
	{ "threads", OPTION_COUNT, 0, "N", fallback, 0, BENCH_THREADS, "Number of client threads. 0 means one per producer and worker" }
#define OPTION_OWN_QUEUE                                                                                     \
	{ "queue", OPTION_TEXT, 'q', "QUEUE", NULL, 0, 0, "Queue to use. Default: a temporary queue that is removed afterwards" }
#define OPTION_HISTORY                                                                                       \
	{ "history", OPTION_DURATION, 0, "D", "0", 0, 0, "Keep the tasks in the history for this long, to measure what that costs" }
#define OPTIONS_LOAD                                                                                         \
	OPTION_PAYLOAD,                                                                                      \
	{ "window", OPTION_COUNT, 0, "N", "8192", 1, LIMIT_PRODUCER_WINDOW, "Number of unconfirmed tasks per producer" }, \
	OPTION_RATE,                                                                                         \
	{ "confirm", OPTION_CHOICE, 0, "durable|accepted|none", "durable", 0, 0, "When the broker confirms a task" }
#define OPTIONS_LANES                                                                                        \
	{ "lanes", OPTION_COUNT, 0, "N", "0", 0, 10000, "Number of task kinds (lanes), each with its own requirement. 0 means no requirements" }, \
	{ "flow-keys", OPTION_COUNT, 0, "N", "0", 0, 10000000, "Number of task kinds, each with its own flow key. 0 means no flow keys" }, \
	{ "limits", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Turn on every limit of the queue and --fair key, with values that hold no task back" }, \
	{ "stretch", OPTION_COUNT, 0, "N", "64", 1, 0, "Number of consecutive tasks of one kind. With --flow-keys, the default is 1" }
#define OPTION_PREFETCH                                                                                      \
	{ "prefetch", OPTION_COUNT, 0, "N", "8192", 1, LIMIT_ENTRY_CREDIT, "Number of tasks in flight to each worker" }
#define OPTIONS_RUN OPTION_THREADS("0"), OPTION_STALL

static const struct option task_options[] = {
	{ "producers", OPTION_COUNT, 'P', "N", "1", 1, 10000, "Number of producer connections" },
	{ "workers", OPTION_COUNT, 'W', "N", "1", 1, 10000, "Number of worker connections" },
	{ "count", OPTION_COUNT, 'n', "N", "100k", 1, 1ull << 34, "Total number of tasks" },
	OPTIONS_LOAD,
	OPTION_PREFETCH,
	OPTIONS_LANES,
	{ "queues", OPTION_COUNT, 0, "N", "0", 0, 60000,
	  "Use this many queues, one for each task kind, instead of lanes. 0 means one queue for all" },
	{ "entries", OPTION_COUNT, 0, "N", "0", 0, LIMIT_SESSION_ENTRIES, "Number of registrations per worker, spread over the lanes or queues" },
	{ "alike", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Use the same task kinds without requirements, to show the cost of matching" },
	OPTION_OWN_QUEUE,
	OPTION_HISTORY,
	{ "acks", OPTION_CHOICE, 0, "auto|late|prompt", "auto", 0, 0,
	  "When completions are acknowledged, as in bench fleet. auto means late for several workers with --prefetch 1 and no --rate" },
	{ "shared", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Let a producer and a worker share one connection" },
	{ "disk", OPTION_TEXT, 0, "DIR", NULL, 0, 0, "Also measure a synced 4 KiB append in this directory (disk_append_us)" },
	OPTIONS_RUN,
	{ 0 },
};
static const struct option fleet_options[] = {
	{ "producers", OPTION_COUNT, 'P', "N", "16", 1, 500000, "Number of producer connections" },
	{ "workers", OPTION_COUNT, 'W', "N", "64", 1, 500000, "Number of worker connections" },
	{ "count", OPTION_COUNT, 'n', "N", "100k", 1, 1ull << 34, "Total number of tasks" },
	OPTION_PAYLOAD,
	OPTION_RATE,
	OPTION_OWN_QUEUE,
	OPTION_HISTORY,
	{ "acks", OPTION_CHOICE, 0, "late|prompt", "late", 0, 0, "Whether the acknowledgement of a completion may wait for the next task" },
	{ "spread", OPTION_FLAG, 0, NULL, NULL, 0, 0,
	  "Divide the connections among the URLs of --server. Connections to a follower stay there and are relayed" },
	OPTION_THREADS("1"),
	OPTION_STALL,
	{ 0 },
};
static const struct option submit_options[] = {
	{ "producers", OPTION_COUNT, 'P', "N", "1", 1, 10000, "Number of producer connections" },
	{ "count", OPTION_COUNT, 'n', "N", "100k", 1, 1ull << 34, "Total number of tasks" },
	OPTIONS_LOAD,
	OPTIONS_LANES,
	{ "first-lane", OPTION_COUNT, 0, "N", "0", 0, 1u << 30,
	  "Number of the first lane. Use a lane without workers to build a backlog that no worker matches" },
	{ "queue", OPTION_TEXT, 'q', "QUEUE", "bench", 0, 0, "Queue to fill" },
	OPTIONS_RUN,
	{ 0 },
};
static const struct option drain_options[] = {
	{ "workers", OPTION_COUNT, 'W', "N", "1", 1, 10000, "Number of worker connections" },
	{ "count", OPTION_COUNT, 'n', "N", "0", 0, 1ull << 34, "Number of tasks to complete. 0 means all that are ready now" },
	OPTION_PREFETCH,
	{ "queue", OPTION_TEXT, 'q', "QUEUE", "bench", 0, 0, "Queue to empty" },
	OPTIONS_RUN,
	{ 0 },
};

static const struct column task_fields[] = {
	{ "tasks", "tasks", COLUMN_NUMBER },
	{ "seconds", "seconds", COLUMN_DECIMAL },
	{ "tasks_per_s", "tasks/s", COLUMN_NUMBER },
	{ "confirm_us.p50", "confirm p50 us", COLUMN_DECIMAL },
	{ "confirm_us.p99", "        p99 us", COLUMN_DECIMAL },
	{ "confirm_us.p999", "        p99.9 us", COLUMN_DECIMAL },
	{ "confirm_us.max", "        max us", COLUMN_DECIMAL },
	{ "deliver_us.p50", "deliver p50 us", COLUMN_DECIMAL },
	{ "deliver_us.p99", "        p99 us", COLUMN_DECIMAL },
	{ "e2e_us.p50", "end to end p50 us", COLUMN_DECIMAL },
	{ "e2e_us.p99", "        p99 us", COLUMN_DECIMAL },
	{ "e2e_us.p999", "        p99.9 us", COLUMN_DECIMAL },
	{ "e2e_us.max", "        max us", COLUMN_DECIMAL },
	{ "settle_us.p50", "settle p50 us", COLUMN_DECIMAL },
	{ "settle_us.p99", "        p99 us", COLUMN_DECIMAL },
	{ "disk_append_us.p50", "disk append p50 us", COLUMN_DECIMAL },
	{ "disk_append_us.p99", "        p99 us", COLUMN_DECIMAL },
	{ "broker_cpu_s_per_million", "broker CPU s per million", COLUMN_DECIMAL },
	{ "broker_main_thread_cpu_s_per_million", "  on its main thread", COLUMN_DECIMAL },
	{ "client_cpu_s_per_million", "client CPU s per million", COLUMN_DECIMAL },
	{ "durable", "confirm level", COLUMN_TEXT },
	{ "acks", "acknowledgements", COLUMN_TEXT },
	{ "order", "order", COLUMN_TEXT },
	{ "checked", "checked", COLUMN_TEXT },
};

static void cpu_stat(const char *name, double value, void *ctx)
{
	struct broker_cpu *cpu = ctx;
	if (strcmp(name, "process_cpu_seconds_total") == 0)
		cpu->all_s = value;
	else if (strcmp(name, "main_thread_cpu_seconds_total") == 0)
		cpu->main_thread_s = value;
}

/* CPU seconds of the broker so far; below 0 where it does not say. */
static struct broker_cpu broker_cpu(void *ctx)
{
	struct cli *cli = ctx;
	struct broker_cpu cpu = { -1, -1 };
	return hlk_stats(cli->client, cpu_stat, &cpu) == HLK_OK ? cpu : (struct broker_cpu){ -1, -1 };
}

static void ready_count(const struct hlk_queue_row *row, void *ctx)
{
	*(uint64_t *)ctx = row->ready;
}

static void add_queued(const struct hlk_queue_row *row, void *ctx)
{
	*(uint64_t *)ctx += row->ready + row->leased + row->scheduled + row->dead;
}

static const char *count_queued(const struct bench_plan *plan, uint64_t *count)
{
	const struct cli *cli = plan->ctx;
	char name[BENCH_NAME];
	for (uint32_t i = 0; i < MAX_OF(plan->queues, 1u); i++) {
		int code = hlk_queue_show(cli->client, bench_queue(plan, i, name), add_queued, count);
		if (code != HLK_OK && code != HLK_NOT_FOUND)
			return hlk_connected(cli->client) ? "the broker did not report the length of the queue" : "the broker is unreachable";
	}
	return NULL;
}

static json_t *quantiles(const struct hist *hist)
{
	json_t *object = json_object();
	cli_set(object, "p50", json_real((double)hist_quantile(hist, 0.5) / 1e3));
	cli_set(object, "p99", json_real((double)hist_quantile(hist, 0.99) / 1e3));
	cli_set(object, "p999", json_real((double)hist_quantile(hist, 0.999) / 1e3));
	cli_set(object, "max", json_real((double)hist->max / 1e3));
	return object;
}

static const char *level_name(enum hlk_confirm level)
{
	switch (level) {
	case HLK_CONFIRM_DURABLE:
		return "synced";
	case HLK_CONFIRM_ACCEPTED:
		return "accepted";
	case HLK_CONFIRM_NONE:
		return "none";
	}
	return "unknown";
}

static void plan_set(json_t *object, const struct bench_plan *plan)
{
	cli_set(object, "queue", json_string(plan->queue));
	cli_set(object, "producers", json_integer(plan->producers));
	cli_set(object, "workers", json_integer(plan->workers));
	cli_set(object, "size", json_integer(plan->size));
	cli_set(object, "window", json_integer(plan->window));
	cli_set(object, "prefetch", json_integer(plan->prefetch));
	cli_set(object, "rate", cli_integer(plan->rate));
	cli_set(object, "lanes", json_integer(plan->lanes));
	cli_set(object, "flow_keys", json_integer(plan->flow_keys));
	cli_set(object, "entries", json_integer(plan->entries));
}

static bool result_good(const struct bench_plan *plan, const struct bench_result *r)
{
	uint64_t done = plan->producers > 0 ? r->confirmed : r->settled;
	return done == plan->count && r->missing + r->unknown + r->duplicates + r->corrupt + r->disorder + r->refused == 0 &&
	       !r->interrupted && !r->stalled;
}

static json_t *result_json(const struct bench_plan *plan, const struct bench_result *r)
{
	json_t *object = json_object();
	uint64_t tasks = plan->workers > 0 ? r->settled : r->confirmed;
	double millions = (double)MAX_OF(tasks, (uint64_t)1) / 1e6;
	char checked[160];
	cli_set(object, "tasks", cli_integer(tasks));
	cli_set(object, "seconds", json_real(r->seconds));
	cli_set(object, "tasks_per_s", json_integer(r->seconds > 0 ? (json_int_t)((double)tasks / r->seconds) : 0));
	if (plan->producers > 0)
		cli_set(object, "confirm_us", quantiles(&r->confirm));
	if (plan->producers > 0 && plan->workers > 0) {
		cli_set(object, "deliver_us", quantiles(&r->deliver));
		cli_set(object, "e2e_us", quantiles(&r->e2e));
	}
	if (plan->workers > 0) {
		cli_set(object, "settle_us", quantiles(&r->settle));
		cli_set(object, "acks", json_string(plan->late_acks ? "late" : "prompt"));
	}
	const struct broker_cpu cpu = r->broker_cpu;
	cli_set(object, "broker_cpu_s_per_million", cpu.all_s >= 0 ? json_real(cpu.all_s / millions) : json_null());
	cli_set(object, "broker_main_thread_cpu_s_per_million", cpu.main_thread_s >= 0 ? json_real(cpu.main_thread_s / millions) : json_null());
	cli_set(object, "client_cpu_s_per_million", json_real(r->client_cpu_s / millions));
	cli_set(object, "durable", json_string(level_name(r->level)));
	if (plan->foreign)
		cli_set(object, "order", json_string(plan->workers > 1 ? "unchecked" : r->disorder ? "broken" : "kept"));
	plan_set(object, plan);
	cli_set(object, "confirmed", cli_integer(r->confirmed));
	cli_set(object, "refused", cli_integer(r->refused));
	cli_set(object, "missing", cli_integer(r->missing));
	cli_set(object, "unknown", cli_integer(r->unknown));
	cli_set(object, "duplicates", cli_integer(r->duplicates));
	cli_set(object, "redelivered", cli_integer(r->redelivered));
	cli_set(object, "reconnects", cli_integer(r->reconnects));
	cli_set(object, "corrupt", cli_integer(r->corrupt));
	cli_set(object, "disorder", cli_integer(r->disorder));
	(void)snprintf(checked, sizeof checked, "%s: missing %llu, settled twice %llu, corrupt %llu, refused %llu",
		       result_good(plan, r) ? "good" : "BAD", (unsigned long long)r->missing,
		       (unsigned long long)r->duplicates, (unsigned long long)r->corrupt, (unsigned long long)r->refused);
	if (r->unknown > 0)
		(void)snprintf(checked + strlen(checked), sizeof checked - strlen(checked), ", unknown %llu", (unsigned long long)r->unknown);
	cli_set(object, "checked", json_string(checked));
	return object;
}

static void disk_add(struct cli *cli, const char *dir, json_t *object)
{
	struct hist *hist = calloc(1, sizeof *hist);
	ENSURE(hist != NULL);
	int error = disk_append_direct(dir, 500, hist);
	if (error == EINVAL || error == EOPNOTSUPP) /* no O_DIRECT on this file system */
		error = disk_append_buffered(dir, 500, false, hist);
	if (error == 0)
		cli_set(object, "disk_append_us", quantiles(hist));
	else
		cli_say("--disk %s: %s", dir, strerror(error));
	(void)cli;
	free(hist);
}

/* Runs the plan and prints what came out. */
static int bench_go(struct cli *cli, struct bench_plan *plan, const char *disk)
{
	struct bench_result *result = calloc(1, sizeof *result);
	ENSURE(result != NULL);
	int code = bench_run(plan, result);
	if (code != HLK_OK) {
		cli_say("the benchmark could not start: %s", result->error);
		free(result);
		return cli_exit_of(code);
	}
	json_t *object = result_json(plan, result);
	if (disk)
		disk_add(cli, disk, object);
	output_one(&cli->out, task_fields, COUNT_OF(task_fields), object);
	if (result->interrupted)
		cli_say("interrupted: the results cover only the work done so far");
	if (result->stalled)
		cli_say("gave up after %d s without progress", plan->stall_ms / 1000);
	if (result->unknown > 0)
		cli_say("the outcome of %llu confirmed tasks is unknown: %s", (unsigned long long)result->unknown, result->unknown_cause);
	if (plan->spread && result->reconnects > 0)
		cli_say("%u connections were lost and opened again, possibly to another node", result->reconnects);
	if (result->error[0])
		cli_say("%llu tasks were refused; the last: %s", (unsigned long long)result->refused, result->error);
	bool good = result_good(plan, result);
	free(result);
	return good ? CLI_OK : CLI_PARTIAL;
}

static struct bench_plan plan_common(struct cli *cli)
{
	const struct args *args = &cli->args;
	return (struct bench_plan){
		.connect = cli->connect,
		.broker_cpu = broker_cpu,
		.count_queued = count_queued,
		.ctx = cli,
		.timeout_ms = cli->timeout_ms,
		.threads = (uint32_t)args_number(args, "threads"),
		.stall_ms = (int)args_number(args, "stall"),
		.count = args_number(args, "count"),
		.queue = args_text(args, "queue"),
		.size = BENCH_HEADER,
		.window = 1,
		.prefetch = 1,
	};
}

static void plan_load(const struct args *args, struct bench_plan *plan)
{
	const char *confirm = args_text(args, "confirm");
	plan->producers = (uint32_t)args_number(args, "producers");
	plan->size = (uint32_t)args_number(args, "size");
	plan->window = (uint32_t)args_number(args, "window");
	plan->rate = args_number(args, "rate");
	plan->lanes = (uint32_t)args_number(args, "lanes");
	plan->flow_keys = (uint32_t)args_number(args, "flow-keys");
	plan->stretch = plan->flow_keys && !args_given(args, "stretch") ? 1 : (uint32_t)args_number(args, "stretch");
	plan->confirm = strcmp(confirm, "none") == 0	 ? HLK_CONFIRM_NONE :
			strcmp(confirm, "accepted") == 0 ? HLK_CONFIRM_ACCEPTED : HLK_CONFIRM_DURABLE;
}

/* With --limits. Each limit is counted, but is too high to be reached. The period is a day, so that a key stays in memory between tasks. */
static int limits_set(struct cli *cli, const char *queue)
{
	enum { DAY_MS = 86400000, FAIR_BY_KEY = 2 };
	static const struct hlk_setting limits[] = {
		{ "concurrency", 10000000 }, { "key_concurrency", 10000000 }, { "rate", 2000000000 }, { "key_rate", 1000 },
		{ "key_rate_period_ms", DAY_MS }, { "key_rate_burst", 1000000000 }, { "fair", FAIR_BY_KEY },
	};
	const struct hlk_queue_settings settings = HLK_QUEUE_UNCHANGED;
	int code = hlk_queue_create(cli->client, queue, &settings);
	if (code == HLK_OK || code == HLK_EXISTS)
		code = hlk_queue_configure(cli->client, queue, limits, COUNT_OF(limits));
	return code == HLK_OK ? CLI_OK : cli_failed(cli, code, "setting the limits of queue %s", queue);
}

/* Without a duration, the history is turned off. A broker that refuses that has no history. */
static int history_set(struct cli *cli, const char *queue, uint64_t ms)
{
	const struct hlk_setting settings[] = { { "history_ms", (int64_t)MAX_OF(ms, 1u) }, { "failure_history_ms", (int64_t)MAX_OF(ms, 1u) } };
	int code = hlk_queue_configure(cli->client, queue, settings, COUNT_OF(settings));
	return code == HLK_UNSUPPORTED && ms == 0 ? HLK_OK : code;
}

/* Runs producers and workers, in temporary queues unless the plan names one. */
static int bench_in_queues(struct cli *cli, struct bench_plan plan, bool limits, const char *disk)
{
	struct hlk_queue_settings settings = HLK_QUEUE_UNCHANGED;
	char own[64], name[BENCH_NAME];
	bool mock = strncmp(cli->url, "mock:", 5) == 0; /* every mock client is a broker of its own */
	plan.shared = plan.shared || mock;
	if (mock && (plan.producers != 1 || plan.workers != 1))
		return cli_usage(cli, "mock:// has one producer and one worker");
	uint64_t history_ms = args_number(&cli->args, "history");
	bool temporary = !plan.queue;
	if (history_ms > 0 && (!temporary || mock))
		return cli_usage(cli, "--history needs a real broker and a temporary queue, so leave out --queue");
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	if (temporary) {
		(void)snprintf(own, sizeof own, "bench-%d-%lld", (int)getpid(), (long long)time(NULL)); /* the history knows this form */
		plan.queue = own;
	}
	uint32_t queues = temporary ? MAX_OF(plan.queues, 1u) : 0;
	for (uint32_t i = 0; i < queues; i++) {
		code = hlk_queue_create(cli->client, bench_queue(&plan, i, name), &settings);
		if (code == HLK_OK && !mock)
			code = history_set(cli, bench_queue(&plan, i, name), history_ms);
		if (code != HLK_OK)
			return cli_failed(cli, code, "making queue %s", bench_queue(&plan, i, name));
	}
	for (uint32_t i = 0; i < MAX_OF(plan.queues, 1u) && limits && code == CLI_OK; i++)
		code = limits_set(cli, bench_queue(&plan, i, name));
	if (code == CLI_OK)
		code = bench_go(cli, &plan, disk);
	for (uint32_t i = 0; i < queues && code != CLI_PARTIAL && hlk_connected(cli->client) && !mock; i++)
		if (hlk_queue_remove(cli->client, bench_queue(&plan, i, name)) != HLK_OK)
			cli_say("queue %s was not removed, because it is not empty", bench_queue(&plan, i, name));
	return code;
}

static int bench_task(struct cli *cli)
{
	const struct args *args = &cli->args;
	struct bench_plan plan = plan_common(cli);
	const char *acks = args_text(args, "acks");
	plan_load(args, &plan);
	plan.workers = (uint32_t)args_number(args, "workers");
	plan.prefetch = (uint32_t)args_number(args, "prefetch");
	plan.shared = args_number(args, "shared");
	plan.late_acks = strcmp(acks, "auto") == 0 ? plan.workers > 1 && plan.prefetch == 1 && plan.rate == 0 : strcmp(acks, "late") == 0;
	plan.entries = (uint32_t)args_number(args, "entries");
	plan.alike = args_number(args, "alike");
	plan.queues = (uint32_t)args_number(args, "queues");
	if (plan.queues > 0 && (plan.lanes > 0 || plan.queues > plan.workers * MAX_OF(plan.entries, 1u)))
		return cli_usage(cli, "--queues cannot be combined with --lanes, and needs a registration for each queue; see --workers and --entries");
	if (plan.flow_keys > 0 && plan.lanes + plan.queues > 0)
		return cli_usage(cli, "--flow-keys cannot be combined with --lanes or --queues");
	return bench_in_queues(cli, plan, args_number(args, "limits"), args_text(args, "disk"));
}

const struct command bench_task_command = {
	"bench", "task", "", 0, 0, "Measure tasks end to end: submit, sync, confirm, deliver, start and complete",
	"confirm_us is the time from when a task is due until it is confirmed, and deliver_us until a worker receives it. e2e_us is the time "
	"until the worker learns that its completion is durable. With late acknowledgements (--acks), that includes the wait for the "
	"worker's next task. With --rate, a task is due by the schedule, so a stall counts against every task that it delays. Without "
	"--rate, a task is due when the window has space for it.\n"
	"The command verifies that every task is completed exactly once, with its payload intact. Exit code 3 means that the run was "
	"incomplete or failed this check. A confirmed task counts as missing if no worker of the run completed it and its queue no longer "
	"holds it. Other unfinished tasks count as unknown, for example if the broker has stopped.",
	"hillock bench task --producers 1 --workers 1 --size 128 --count 1M\tMeasure throughput\n"
	"hillock bench task --window 1 --count 2000 --disk /var/lib/hillock\tCompare the latency of one confirm with that of the disk\n"
	"hillock bench task --lanes 100 --entries 250 --workers 4\t"
	"Measure 1,000 registrations with 100 requirements. Add --alike to compare without them\n"
	"hillock bench task --flow-keys 100k --limits --count 1M\tMeasure the cost of flow control with 100,000 keys\n"
	"hillock bench task --rate 20k --count 1M -o json | jq .e2e_us\tMeasure latency under a steady load",
	task_options, bench_task,
};

static int bench_fleet(struct cli *cli)
{
	const struct args *args = &cli->args;
	struct bench_plan plan = plan_common(cli);
	plan.producers = (uint32_t)args_number(args, "producers");
	plan.workers = (uint32_t)args_number(args, "workers");
	plan.size = (uint32_t)args_number(args, "size");
	plan.rate = args_number(args, "rate");
	plan.spread = args_number(args, "spread");
	plan.late_acks = strcmp(args_text(args, "acks"), "late") == 0;
	return bench_in_queues(cli, plan, false, NULL);
}

const struct command bench_fleet_command = {
	"bench", "fleet", "", 0, 0, "Measure many connections with one task in flight on each",
	"Each producer waits for the durable confirm of a task before it submits the next, and each worker takes one task at a time. The "
	"clock starts when all workers are registered, and stops when every completion is acknowledged. The output and the checks are those "
	"of bench task.\n"
	"By default, the acknowledgement of a completion travels with the worker's next task, as it does for most workers. e2e_us and "
	"settle_us then include that wait, which is up to about 500 ms. confirm_us and deliver_us do not.\n"
	"A connection needs one file descriptor. By default, a broker accepts 16,384 connections (conns_max and address_conns_max). The "
	"command gives up if no further connection succeeds within --timeout.",
	"hillock bench fleet --producers 100 --workers 1000\tMeasure throughput\n"
	"hillock bench fleet --rate 5k --acks prompt -o json | jq .e2e_us\tMeasure latency under a steady load\n"
	"hillock bench fleet --server tcp://n2,tcp://n3 --spread\tConnect through two followers of a cluster",
	fleet_options, bench_fleet,
};

static int bench_submit(struct cli *cli)
{
	struct bench_plan plan = plan_common(cli);
	plan_load(&cli->args, &plan);
	plan.first_lane = (uint32_t)args_number(&cli->args, "first-lane");
	if (plan.flow_keys > 0 && plan.lanes > 0)
		return cli_usage(cli, "--flow-keys cannot be combined with --lanes");
	int code = cli_connect(cli);
	if (code == CLI_OK && !args_given(&cli->args, "queue") && hlk_queue_create(cli->client, plan.queue, NULL) == HLK_OK)
		(void)history_set(cli, plan.queue, 0);
	if (code == CLI_OK && args_number(&cli->args, "limits"))
		code = limits_set(cli, plan.queue);
	return code == CLI_OK ? bench_go(cli, &plan, NULL) : code;
}

const struct command bench_submit_command = {
	"bench", "submit", "", 0, 0, "Measure how fast a backlog is built", NULL,
	"hillock bench submit --count 10M --size 128\tPut ten million tasks into the queue bench\n"
	"hillock bench drain\tEmpty it again", submit_options, bench_submit,
};

static int bench_drain(struct cli *cli)
{
	struct bench_plan plan = plan_common(cli);
	plan.workers = (uint32_t)args_number(&cli->args, "workers");
	plan.prefetch = (uint32_t)args_number(&cli->args, "prefetch");
	plan.foreign = true;
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	if (plan.count == 0) {
		code = hlk_queue_show(cli->client, plan.queue, ready_count, &plan.count);
		if (code != HLK_OK)
			return cli_failed(cli, code, "queue %s", plan.queue);
	}
	if (plan.count > 0)
		return bench_go(cli, &plan, NULL);
	cli_say("queue \"%s\" has no ready tasks", plan.queue);
	return CLI_NOT_FOUND;
}

const struct command bench_drain_command = {
	"bench", "drain", "", 0, 0, "Measure how fast a queue is emptied",
	"The command completes every task in the queue, including tasks that no benchmark submitted, so choose the queue with care. With "
	"one worker, it also verifies the order.",
	"hillock bench drain --queue bench\tComplete all ready tasks\n"
	"hillock bench drain --queue bench --count 1M --workers 4\tComplete a million tasks with four workers", drain_options, bench_drain,
};
