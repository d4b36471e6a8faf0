/* tools/bench/bench_task.c: `hillock bench task|fleet|submit|drain`: what to run, and what came out.
 *
 * The result says what it meant: `durable` is what the confirms promised, `missing`, `duplicates` and `corrupt` must be 0,
 * and a run that was cut short or refused exits with 3 and says so, instead of printing a rate nobody can trust. */
#include "tools/cmd/commands.h"

#include <errno.h>

#include "clientlib/client/admin/ask.h"
#include "wire/base/limits.h"
#include "bench.h"
#include "bench_outcomes.h"
#include "bench_queues.h"

static const uint64_t count_max = 1ull << 34;
enum { RETENTION_MAX_MS = 3600000 }; /* the results outlast the run */

#define OPTION_PAYLOAD { "size", OPTION_SIZE, 0, "BYTES", "128", 0, BENCH_SIZE_MAX, "Size of each payload" }, OPTIONS_OWN_LOAD
#define OPTION_RATE { "rate", OPTION_COUNT, 0, "R", "0", 0, 0, "Tasks per second, on a fixed schedule. 0 means no limit" }
#define OPTION_YES { "yes", OPTION_FLAG, 'y', NULL, NULL, 0, 0, "Do not ask if the run can affect other tasks, workers or results" }
#define OPTION_THREADS(fallback)                                                                             \
	{ "threads", OPTION_COUNT, 0, "N", fallback, 0, BENCH_THREADS, "Number of client threads. 0 means one per producer and worker" }
#define OPTION_OWN_QUEUE                                                                                     \
	{ "queue", OPTION_TEXT, 'q', "QUEUE", NULL, 0, 0, "Queue to use. Default: a temporary queue that is removed afterwards" }, \
	OPTION_YES
#define OPTION_HISTORY                                                                                       \
	{ "history", OPTION_DURATION, 0, "D", "0", 0, 0, "Keep the tasks in the history for this long, to measure what that costs" }
#define OPTION_NO_SCRATCH                                                                                    \
	{ "no-scratch", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Create ordinary queues, whose finished tasks appear in task ls" }
#define OPTION_RETENTION                                                                                     \
	{ "retention", OPTION_DURATION, 0, "D", "0", 0, RETENTION_MAX_MS,                                    \
	  "Store each result for this long, at most 1h. The libraries for Python, TypeScript and Go use 10m" }
#define OPTION_RESULT_SIZE { "result-size", OPTION_SIZE, 0, "BYTES", "0", 0, BENCH_RESULT_MAX, "Size of each result, at most 64KiB" }
#define OPTION_HISTOGRAM                                                                                     \
	{ "histogram", OPTION_FLAG, 0, NULL, NULL, 0, 0, "In JSON, also list each latency as pairs of microseconds and a count, to combine runs" }
#define OPTIONS_LOAD                                                                                         \
	OPTION_PAYLOAD,                                                                                      \
	{ "window", OPTION_COUNT, 0, "N", "8192", 1, LIMIT_PRODUCER_WINDOW, "Number of unconfirmed tasks per producer" }, \
	OPTION_RATE,                                                                                         \
	{ "confirm", OPTION_CHOICE, 0, "durable|accepted|none", "durable", 0, 0, "When the broker confirms a task" }
#define OPTIONS_LANES                                                                                        \
	{ "lanes", OPTION_COUNT, 0, "N", "0", 0, 10000, "Number of task kinds (lanes), each with its own requirement. 0 means no requirements" }, \
	{ "flow-keys", OPTION_COUNT, 0, "N", "0", 0, 10000000, "Number of task kinds, each with its own flow key. 0 means no flow keys" }, \
	{ "limits", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Turn on every limit of a new queue and --fair key, with values that hold no task back" }, \
	{ "stretch", OPTION_COUNT, 0, "N", "64", 1, 0, "Number of consecutive tasks of one kind. With --flow-keys, the default is 1" }
#define OPTION_PREFETCH                                                                                      \
	{ "prefetch", OPTION_COUNT, 0, "N", "8192", 1, LIMIT_ENTRY_CREDIT, "Number of tasks in flight to each worker" }
#define OPTIONS_RUN OPTION_THREADS("0"), OPTIONS_WATCH

static const struct option task_options[] = {
	{ "producers", OPTION_COUNT, 'P', "N", "1", 1, 10000, "Number of producer connections" },
	{ "workers", OPTION_COUNT, 'W', "N", "1", 1, 10000, "Number of worker connections" },
	{ "count", OPTION_COUNT, 'n', "N", "100k", 1, 1ull << 34, "Total number of tasks" },
	OPTIONS_LOAD,
	OPTION_PREFETCH,
	{ "keys", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Give each task an idempotency key. The keys stay for the broker's key_window" },
	{ "always-upload", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Upload large payloads without hashing them first, as the libraries' option does" },
	OPTIONS_LANES,
	{ "queues", OPTION_COUNT, 0, "N", "0", 0, BENCH_QUEUES_MAX,
	  "Use this many queues, one for each task kind, instead of lanes. 0 means one queue for all" },
	{ "entries", OPTION_COUNT, 0, "N", "0", 0, LIMIT_SESSION_ENTRIES, "Number of registrations per worker, spread over the lanes or queues" },
	{ "alike", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Use the same task kinds without requirements, to show the cost of matching" },
	OPTION_OWN_QUEUE,
	OPTION_HISTORY,
	OPTION_RETENTION,
	OPTION_RESULT_SIZE,
	OPTION_HISTOGRAM,
	OPTION_NO_SCRATCH,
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
	OPTION_RETENTION,
	OPTION_RESULT_SIZE,
	OPTION_HISTOGRAM,
	OPTION_NO_SCRATCH,
	{ "acks", OPTION_CHOICE, 0, "late|prompt", "late", 0, 0, "Whether the acknowledgement of a completion may wait for the next task" },
	{ "spread", OPTION_FLAG, 0, NULL, NULL, 0, 0,
	  "Divide the connections among the URLs of --server. Connections to a follower stay there and are relayed" },
	OPTION_THREADS("1"),
	OPTIONS_WATCH,
	{ 0 },
};
static const struct option submit_options[] = {
	{ "producers", OPTION_COUNT, 'P', "N", "1", 1, 10000, "Number of producer connections" },
	{ "count", OPTION_COUNT, 'n', "N", "100k", 1, 1ull << 34, "Total number of tasks" },
	OPTIONS_LOAD,
	OPTIONS_LANES,
	{ "first-lane", OPTION_COUNT, 0, "N", "0", 0, 1u << 30,
	  "Number of the first lane. Use a lane without workers to build a backlog that no worker matches" },
	{ "queue", OPTION_TEXT, 'q', "QUEUE", BENCH_BACKLOG_QUEUE, 0, 0, "Queue to fill" },
	OPTION_NO_SCRATCH,
	OPTION_YES,
	OPTIONS_RUN,
	{ 0 },
};
static const struct option drain_options[] = {
	{ "workers", OPTION_COUNT, 'W', "N", "1", 1, 10000, "Number of worker connections" },
	{ "count", OPTION_COUNT, 'n', "N", "0", 0, 1ull << 34, "Number of tasks to complete. 0 means all that are ready now" },
	OPTION_PREFETCH,
	{ "queue", OPTION_TEXT, 'q', "QUEUE", BENCH_BACKLOG_QUEUE, 0, 0, "Queue to empty" },
	{ "yes", OPTION_FLAG, 'y', NULL, NULL, 0, 0, "Also complete the tasks of other programs, without running them" },
	OPTIONS_RUN,
	{ 0 },
};

static const struct column task_fields[] = {
	{ "tasks", "tasks", COLUMN_NUMBER },
	{ "seconds", "seconds", COLUMN_DECIMAL },
	{ "tasks_per_s", "tasks/s", COLUMN_NUMBER },
	{ "unsent", "due but not sent", COLUMN_NUMBER },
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
	BENCH_FAILOVER_COLUMNS,
	{ "durable", "confirm level", COLUMN_TEXT },
	{ "acks", "acknowledgements", COLUMN_TEXT },
	{ "order", "order", COLUMN_TEXT },
	{ "checked", "checked", COLUMN_TEXT },
};

static int count_queued(const struct bench_plan *plan, uint64_t enough, uint64_t *count)
{
	return bench_count_queued(plan->watch->scope, enough, count);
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
	cli_set(object, "size", json_integer(plan->content->size));
	bench_set_load(object, plan->content, plan->duration_ms);
	cli_set(object, "window", json_integer(plan->window));
	cli_set(object, "prefetch", json_integer(plan->prefetch));
	cli_set(object, "rate", cli_integer(plan->rate));
	cli_set(object, "retention_ms", cli_integer(plan->retention_ms));
	cli_set(object, "result_size", json_integer(plan->result_size));
	cli_set(object, "keys", json_boolean(plan->keyed));
	cli_set(object, "blob_threshold", cli_integer(plan->watch->scope->task_blob_above));
	cli_set(object, "lanes", json_integer(plan->lanes));
	cli_set(object, "flow_keys", json_integer(plan->flow_keys));
	cli_set(object, "entries", json_integer(plan->entries));
}

static bool ran_to_end(const struct bench_plan *plan, const struct bench_result *r)
{
	uint64_t done = plan->drain ? r->settled : r->confirmed + r->refused + r->unsent;
	return (done == plan->count || r->emptied) && !plan->watch->interrupted && !plan->watch->stalled;
}

static bool result_good(const struct bench_plan *plan, const struct bench_result *r)
{
	return ran_to_end(plan, r) && r->missing + r->unknown + r->duplicates + r->corrupt + r->disorder + r->refused == 0;
}

static void latency_set(json_t *object, const struct bench_plan *plan, const char *key, const struct hist *hist)
{
	bench_set_quantiles(object, key, hist);
	if (plan->histogram)
		bench_set_histogram(object, key, hist);
}

static json_t *result_json(const struct bench_plan *plan, const struct bench_result *r)
{
	json_t *object = json_object();
	uint64_t tasks = plan->workers > 0 ? r->settled : r->confirmed;
	char checked[224];
	cli_set(object, "tasks", cli_integer(tasks));
	if (r->seconds > 0)
		cli_set(object, "seconds", json_real(r->seconds));
	bench_set_rate(object, "tasks_per_s", tasks, r->seconds);
	if (plan->rate > 0 && plan->duration_ms > 0 && ran_to_end(plan, r))
		cli_set(object, "unsent", cli_integer(r->unsent));
	latency_set(object, plan, "confirm_us", &r->confirm);
	latency_set(object, plan, "deliver_us", &r->deliver);
	latency_set(object, plan, "e2e_us", &r->e2e);
	latency_set(object, plan, "settle_us", &r->settle);
	if (plan->workers > 0)
		cli_set(object, "acks", json_string(plan->late_acks ? "late" : "prompt"));
	bench_set_cpu(object, "broker_cpu_s_per_million", plan->watch->cpu.all_s, tasks);
	bench_set_cpu(object, "broker_main_thread_cpu_s_per_million", plan->watch->cpu.main_thread_s, tasks);
	bench_set_cpu(object, "client_cpu_s_per_million", r->client_cpu_s, tasks);
	if (r->confirmed + r->settled > 0)
		cli_set(object, "durable", json_string(level_name(r->level)));
	if (plan->drain)
		cli_set(object, "order", json_string(r->unordered || tasks == 0 ? "unchecked" : r->disorder ? "broken" : "kept"));
	plan_set(object, plan);
	cli_set(object, "confirmed", cli_integer(r->confirmed));
	cli_set(object, "refused", cli_integer(r->refused));
	cli_set(object, "missing", cli_integer(r->missing));
	cli_set(object, "unknown", cli_integer(r->unknown));
	cli_set(object, "duplicates", cli_integer(r->duplicates));
	cli_set(object, "redelivered", cli_integer(r->redelivered));
	if (plan->workers > 0)
		cli_set(object, "repeated", cli_integer(r->repeated));
	bench_set_failover(object, plan->watch, r->pause_ns);
	cli_set(object, "corrupt", cli_integer(r->corrupt));
	cli_set(object, "disorder", cli_integer(r->disorder));
	(void)snprintf(checked, sizeof checked, "%s: missing %llu, settled twice %llu, corrupt %llu, refused %llu",
		       result_good(plan, r) ? "good" : "BAD", (unsigned long long)r->missing,
		       (unsigned long long)r->duplicates, (unsigned long long)r->corrupt, (unsigned long long)r->refused);
	if (r->unknown > 0)
		(void)snprintf(checked + strlen(checked), sizeof checked - strlen(checked), ", unknown %llu", (unsigned long long)r->unknown);
	if (r->repeated > 0)
		(void)snprintf(checked + strlen(checked), sizeof checked - strlen(checked), ", repeated %llu",
			       (unsigned long long)r->repeated);
	cli_set(object, "checked", json_string(checked));
	return object;
}

static void disk_add(const char *dir, json_t *object)
{
	struct hist *hist = calloc(1, sizeof *hist);
	ENSURE(hist != NULL);
	int error = disk_append_direct(dir, 500, hist);
	if (error == EINVAL || error == EOPNOTSUPP) /* no O_DIRECT on this file system */
		error = disk_append_buffered(dir, 500, false, hist);
	if (error == 0)
		bench_set_quantiles(object, "disk_append_us", hist);
	else
		cli_say("--disk %s: %s", dir, strerror(error));
	free(hist);
}

/* Runs the plan and prints what came out. */
static int bench_go(struct bench_scope *scope, struct bench_plan plan, const char *disk)
{
	struct bench_result *result = calloc(1, sizeof *result);
	struct bench_watch watch;
	ENSURE(result != NULL);
	bench_watch_init(&watch, scope);
	watch.duration_ms = plan.duration_ms;
	plan.watch = &watch;
	plan.by_type = plan.named && !broker_is_before_0_4(scope->cli->client);
	int code = bench_run(&plan, result);
	bench_watch_free(&watch);
	if (code != HLK_OK) {
		cli_say("the benchmark could not start: %s", result->error);
		free(result);
		return code == HLK_CANCELLED ? CLI_PARTIAL : cli_exit_of(code);
	}
	bool good = result_good(&plan, result);
	scope->unfinished |= !good;
	scope->keeps_backlog = plan.workers == 0 && ran_to_end(&plan, result) && result->confirmed > 0;
	json_t *object = result_json(&plan, result);
	if (disk && !watch.interrupted)
		disk_add(disk, object);
	bench_report(scope->cli, task_fields, COUNT_OF(task_fields), object, plan.saved);
	(void)bench_report_cut(&watch);
	if (result->unknown > 0)
		cli_say("the outcome of %llu confirmed tasks is unknown: %s", (unsigned long long)result->unknown, result->unknown_cause);
	if (plan.rate > 0 && result->unsent > 0)
		cli_say("the run did not keep up with --rate: %llu tasks were due, but not sent", (unsigned long long)result->unsent);
	if (plan.spread && watch.reconnects > 0)
		cli_say("%u connections were lost and opened again, possibly to another node", watch.reconnects);
	if (result->error[0])
		cli_say("%llu tasks were refused; the last: %s", (unsigned long long)result->refused, result->error);
	if (scope->keeps_backlog && !good)
		cli_say("the other tasks stay in queue \"%s\" for hillock bench drain", plan.queue);
	free(result);
	return good ? CLI_OK : CLI_PARTIAL;
}

static struct bench_plan plan_common(struct cli *cli, const struct bench_content *content, const json_t *saved)
{
	const struct args *args = &cli->args;
	return (struct bench_plan){
		.connect = cli->connect,
		.count_queued = count_queued,
		.timeout_ms = cli->timeout_ms,
		.threads = (uint32_t)args_number(args, "threads"),
		.queue = args_text(args, "queue"),
		.named = args_text(args, "queue") != NULL,
		.type = BENCH_TYPE,
		.content = content,
		.saved = saved,
		.window = 1,
		.prefetch = 1,
	};
}

static struct bench_plan plan_with_producers(struct cli *cli, const struct bench_content *content, const json_t *saved)
{
	const struct args *args = &cli->args;
	struct bench_plan plan = plan_common(cli, content, saved);
	plan.rate = args_number(args, "rate");
	plan.duration_ms = args_number(args, "duration");
	plan.count = bench_load_count(args, content, count_max);

	if (plan.rate > 0 && plan.duration_ms > 0) {
		const uint64_t due_in_time = (MIN_OF(plan.rate, count_max) * plan.duration_ms + 999) / 1000;
		plan.count = MIN_OF(plan.count, due_in_time);
	}
	return plan;
}

static void plan_load(const struct args *args, struct bench_plan *plan)
{
	const char *confirm = args_text(args, "confirm");
	plan->producers = (uint32_t)args_number(args, "producers");
	plan->window = (uint32_t)bench_scaled(args, "window", plan->content->size, BENCH_FLIGHT_BYTES / plan->producers);
	plan->lanes = (uint32_t)args_number(args, "lanes");
	plan->flow_keys = (uint32_t)args_number(args, "flow-keys");
	plan->stretch = plan->flow_keys && !args_given(args, "stretch") ? 1 : (uint32_t)args_number(args, "stretch");
	plan->confirm = strcmp(confirm, "none") == 0	 ? HLK_CONFIRM_NONE :
			strcmp(confirm, "accepted") == 0 ? HLK_CONFIRM_ACCEPTED : HLK_CONFIRM_DURABLE;
}

/* Runs producers, in temporary queues unless the plan names one. */
static int bench_in_queues(struct cli *cli, struct bench_plan plan, bool limits, const char *disk)
{
	static struct bench_queues queues; /* large */
	char type[64];
	bool mock = strncmp(cli->url, "mock:", 5) == 0; /* every mock client is a broker of its own */
	queues = (struct bench_queues){ .name = plan.queue, .count = plan.queues, .limits = limits, .backlog = plan.workers == 0 };
	queues.scratch = !args_number(&cli->args, "no-scratch");
	queues.history_ms = plan.workers > 0 ? args_number(&cli->args, "history") : 0;
	plan.shared = plan.shared || mock;
	if (mock && plan.workers > 0 && (plan.producers != 1 || plan.workers != 1))
		return cli_usage(cli, "mock:// has one producer and one worker");
	if (queues.history_ms > 0 && (plan.named || mock))
		return cli_usage(cli, "--history needs a real broker and a temporary queue, so leave out --queue");
	plan.retention_ms = plan.workers > 0 ? args_number(&cli->args, "retention") : 0;
	if (plan.retention_ms > 0 && (plan.named || mock))
		return cli_usage(cli, "--retention needs a real broker and a temporary queue, so leave out --queue");
	plan.result_size = plan.workers > 0 ? (uint32_t)args_number(&cli->args, "result-size") : 0;
	plan.histogram = plan.workers > 0 && args_number(&cli->args, "histogram");
	int code = cli_connect(cli);
	if (code == CLI_OK && plan.retention_ms > 0)
		code = bench_check_results(cli);
	if (code == CLI_OK)
		code = bench_queues_check(cli, &queues);
	if (code != CLI_OK)
		return code;
	if (!mock)
		bench_warn_of_outcomes(cli, plan.queue, plan.workers > 0 ? plan.count : 0);
	struct bench_scope *scope = bench_begin(cli);
	code = bench_queues_make(scope, &queues);
	plan.queue = scope->queue;
	if (plan.named && plan.workers > 0) { /* its workers must not get a backlog, or the tasks of another run */
		(void)snprintf(type, sizeof type, BENCH_TYPE "%llu", (unsigned long long)(uint32_t)(scope->id >> 16));
		plan.type = type;
	}
	bench_content_mark(plan.content, scope);
	return bench_end(scope, code == CLI_OK ? bench_go(scope, plan, disk) : code);
}

static int task_run(struct cli *cli, const struct bench_content *content, const json_t *saved)
{
	const struct args *args = &cli->args;
	struct bench_plan plan = plan_with_producers(cli, content, saved);
	const char *acks = args_text(args, "acks");
	plan_load(args, &plan);
	plan.workers = (uint32_t)args_number(args, "workers");
	plan.prefetch = (uint32_t)bench_scaled(args, "prefetch", plan.content->size, BENCH_FLIGHT_BYTES / plan.workers);
	plan.shared = args_number(args, "shared");
	plan.keyed = args_number(args, "keys");
	cli->connect.always_upload = args_number(args, "always-upload");
	plan.late_acks = strcmp(acks, "auto") == 0 ? plan.workers > 1 && plan.prefetch == 1 && plan.rate == 0 : strcmp(acks, "late") == 0;
	plan.entries = (uint32_t)args_number(args, "entries");
	plan.alike = args_number(args, "alike");
	plan.queues = (uint32_t)args_number(args, "queues");
	if (plan.queues > 0 && (plan.lanes > 0 || plan.queues > plan.workers * MAX_OF(plan.entries, 1u)))
		return cli_usage(cli, "--queues cannot be combined with --lanes, and needs a registration for each queue; see --workers and --entries");
	if (plan.flow_keys > 0 && plan.lanes + plan.queues > 0)
		return cli_usage(cli, "--flow-keys cannot be combined with --lanes or --queues");
	if (!plan.alike && plan.lanes > plan.workers * plan.entries)
		return cli_usage(cli, "--lanes needs a registration for each lane; see --workers and --entries");
	return bench_in_queues(cli, plan, args_number(args, "limits"), args_text(args, "disk"));
}

static int bench_task(struct cli *cli)
{
	return bench_with_inputs(cli, false, "tasks", task_run);
}

const struct command bench_task_command = {
	"bench", "task", "", 0, 0, "Measure tasks end to end: submit, sync, confirm, deliver, start and complete",
	"confirm_us is the time from when a task is due until it is confirmed, and deliver_us until a worker receives it. e2e_us is the time "
	"until the worker learns that its completion is durable. With late acknowledgements (--acks), that includes the wait for the "
	"worker's next task. With --rate, a task is due by the schedule, so a stall counts against every task that it delays. Without "
	"--rate, a task is due when the window has space for it.\n"
	"The command verifies that every task is completed exactly once, with its payload intact. Exit code 3 means that the run was "
	"incomplete or failed this check. A confirmed task counts as missing if no worker of the run completed it and its queue no longer "
	"holds it. Other unfinished tasks count as unknown, for example if the broker has stopped. After a failover it also reports the "
	"longest pause, and how many tasks were repeated.\n"
	"The command removes its tasks, and the queues that it has created, however it ends. A named queue stays if you have "
	"configured it meanwhile. In a named queue, its tasks and workers keep apart from the others, and it asks first if there are "
	"any.\n"
	"Its temporary queues have the setting scratch, so task ls leaves out their finished tasks unless you give a filter. That raises "
	"the store to format 6, which --no-scratch avoids. The tasks still count toward recent_max, so task show and task ls forget "
	"earlier tasks that have neither a stored result nor a place in the history.\n"
	"With --file, each payload is one of yours behind 24 bytes that number and time it. With --rate and --duration, the report also "
	"counts the tasks that were due but could not be sent in time.\n"
	"With --retention, the results stay until it has passed, and count toward retained_max. They can push out other results, so the "
	"command asks first if the broker stores any.\n" BENCH_LARGE_HELP,
	"hillock bench task --producers 1 --workers 1 --size 128 --count 1M\tMeasure throughput\n"
	"hillock bench task --file orders.jsonl --lines --rate 2k --duration 1m\tCheck whether the broker carries your load\n"
	"hillock bench task --duration 30s -o json > before.json\tSave a run\n"
	"hillock bench task --duration 30s --compare before.json\tCompare another run with it\n"
	"hillock bench task --history 1d --retention 10m --result-size 16 --count 1M\t"
	"Measure it with the defaults of hillock up and the libraries\n"
	"hillock bench task --window 1 --count 2000 --disk /var/lib/hillock\tCompare the latency of one confirm with that of the disk\n"
	"hillock bench task --lanes 100 --entries 250 --workers 4\t"
	"Measure 1,000 registrations with 100 requirements. Add --alike to compare without them\n"
	"hillock bench task --flow-keys 100k --limits --count 1M\tMeasure the cost of flow control with 100,000 keys\n"
	"hillock bench task --rate 20k --count 1M -o json | jq .e2e_us\tMeasure latency under a steady load",
	task_options, bench_task,
};

static int fleet_run(struct cli *cli, const struct bench_content *content, const json_t *saved)
{
	const struct args *args = &cli->args;
	struct bench_plan plan = plan_with_producers(cli, content, saved);
	plan.producers = (uint32_t)args_number(args, "producers");
	plan.workers = (uint32_t)args_number(args, "workers");
	plan.spread = args_number(args, "spread");
	plan.late_acks = strcmp(args_text(args, "acks"), "late") == 0;
	return bench_in_queues(cli, plan, false, NULL);
}

static int bench_fleet(struct cli *cli)
{
	return bench_with_inputs(cli, false, "tasks", fleet_run);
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

static int submit_run(struct cli *cli, const struct bench_content *content, const json_t *saved)
{
	struct bench_plan plan = plan_with_producers(cli, content, saved);
	plan_load(&cli->args, &plan);
	plan.first_lane = (uint32_t)args_number(&cli->args, "first-lane");
	if (plan.flow_keys > 0 && plan.lanes > 0)
		return cli_usage(cli, "--flow-keys cannot be combined with --lanes");
	return bench_in_queues(cli, plan, args_number(&cli->args, "limits"), NULL);
}

static int bench_submit(struct cli *cli)
{
	return bench_with_inputs(cli, true, "tasks", submit_run);
}

const struct command bench_submit_command = {
	"bench", "submit", "", 0, 0, "Measure how fast a backlog is built",
	"The tasks have the type " BENCH_TYPE ", and stay for bench drain. A run that is cut short removes them. Any worker of the "
	"queue can receive them, so the command asks first if the queue has workers or other tasks. The payloads of --file are sent "
	"unchanged.\n" BENCH_LARGE_HELP,
	"hillock bench submit --count 10M --size 128\tPut ten million tasks into the queue bench\n"
	"hillock bench drain\tEmpty it again", submit_options, bench_submit,
};

/* The first task that a drain could take, or that a worker holds. */
struct first_task {
	uint64_t id, size;
	bool found;
	struct hlk *client;
};

static void first_id(const struct hlk_task_row *row, void *ctx)
{
	struct first_task *first = ctx;
	if (first->found || choice_has("scheduled|dead", row->state))
		return;
	first->id = row->task;
	first->found = true;
}

static void first_size(const struct hlk_task_row *row, void *ctx)
{
	struct first_task *first = ctx;
	struct hlk_payload payload;
	bool blob =
	    row->payload_kind == HLK_BLOB && hlk_payload_of(first->client, HLK_BLOB, row->payload, row->payload_size, &payload) == HLK_OK;
	first->size = MIN_OF(blob ? payload.size : row->size, (uint64_t)BENCH_SIZE_MAX);
}

static int first_find(struct hlk *client, const char *queue, const char *type, struct first_task *first)
{
	*first = (struct first_task){ .client = client };
	return bench_each_open_task(client, (struct hlk_task_filter){ .queue = queue, .type = type }, first_id, first, &first->found);
}

static int count_drainable(const struct bench_plan *plan, uint64_t enough, uint64_t *count)
{
	struct first_task first;
	ENSURE(enough == 1);
	int code = first_find(plan->watch->scope->cli->client, plan->queue, plan->type, &first);
	*count = first.found;
	return code;
}

static int drain_go(struct cli *cli, struct bench_plan plan)
{
	struct hlk_queue_row row;
	bench_warn_of_outcomes(cli, plan.queue, plan.count);
	struct bench_scope *scope = bench_begin(cli);
	int code = bench_end(scope, bench_go(scope, plan, NULL));
	if (code == CLI_OK && plan.until_empty && plan.type && bench_queue_show(cli->client, plan.queue, &row) == HLK_OK && row.ready > 0)
		cli_say("%llu other tasks stay in queue \"%s\"", (unsigned long long)row.ready, plan.queue);
	return code;
}

static int drain_run(struct cli *cli, const json_t *saved)
{
	const struct args *args = &cli->args;
	const char *queue = args_text(args, "queue"), *type = args_number(args, "yes") ? NULL : BENCH_TYPE;
	struct hlk_queue_row row;
	struct first_task first = { 0 };
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = bench_queue_show(cli->client, queue, &row);
	if (code == HLK_OK && row.ready > 0)
		code = first_find(cli->client, queue, type, &first);
	if (code != HLK_OK && (args_number(args, "count") == 0 || (code != HLK_NOT_FOUND && code != HLK_PERMISSION)))
		return cli_failed(cli, code, "queue %s", queue);
	if (row.ready == 0 && args_number(args, "count") == 0) {
		cli_say("queue \"%s\" has no ready tasks", queue);
		return CLI_NOT_FOUND;
	}
	if (code == HLK_OK && row.ready > 0 && !first.found) {
		code = cli_sure(cli, "Completing %llu tasks of queue %s without running them", (unsigned long long)row.ready, queue);
		if (code != CLI_OK)
			return code;
		type = NULL;
	}
	if (first.found)
		(void)hlk_task_show(cli->client, first.id, first_size, &first);
	const struct bench_content content = { .size = (uint32_t)first.size, .largest = (uint32_t)first.size };
	struct bench_plan plan = plan_common(cli, &content, saved);
	plan.count = bench_scaled(args, "count", content.size, BENCH_RUN_BYTES);
	plan.workers = (uint32_t)args_number(args, "workers");
	plan.prefetch = (uint32_t)bench_scaled(args, "prefetch", content.size, BENCH_FLIGHT_BYTES / plan.workers);
	plan.type = type;
	plan.drain = true;
	plan.until_empty = plan.count == 0;
	plan.count = plan.until_empty ? row.ready : plan.count;
	plan.count_queued = count_drainable;
	return drain_go(cli, plan);
}

static int bench_drain(struct cli *cli)
{
	json_t *saved;
	int code = bench_saved_read(cli, "tasks", &saved);
	if (code == CLI_OK)
		code = drain_run(cli, saved);
	json_decref(saved);
	return code;
}

const struct command bench_drain_command = {
	"bench", "drain", "", 0, 0, "Measure how fast a queue is emptied",
	"The command completes the tasks of bench submit, and leaves all others alone. If the queue has only other tasks, it asks "
	"whether to complete them. With --yes, it completes every task in the queue. The empty queue stays.\n"
	"With one worker, it also verifies the order, unless the tasks have flow keys, blobs or fewer than 24 bytes, or there was a "
	"failover.",
	"hillock bench drain --queue bench\tComplete all ready tasks\n"
	"hillock bench drain --queue bench --count 1M --workers 4\tComplete a million tasks with four workers", drain_options, bench_drain,
};
