/* tools/bench/bench_call.c: `hillock bench call`: request and reply through the broker, a fixed number in flight.
 *
 * A holder in a thread of its own answers every call with the bytes it got; the caller keeps the window full. Both have a
 * connection of their own, as two programs would.
 *
 * Invariants:
 * 1. Every answer is checked: its code, its size and the number in it. A wrong one ends the run.
 * 2. A latency is from the moment a call is made to its answer in the caller's handler, or to the end of its download.
 * 3. A call that a failover has cut off is counted as lost, and another one is made in its place. */
#include "tools/cmd/commands.h"

#include <pthread.h>
#include <stdatomic.h>

#include "bench_measure.h"
#include "tools/cmd/progress.h"

enum { WINDOW_MAX = 65536, DEADLINE_MS = 10000 };

static const struct option options[] = {
	{ "count", OPTION_COUNT, 'n', "N", "500k", 1, 1ull << 32, "Total number of calls" },
	{ "size", OPTION_SIZE, 0, "BYTES", "128", 0, BENCH_SIZE_MAX, "Size of each request and each answer" },
	{ "window", OPTION_COUNT, 0, "N", "64", 1, WINDOW_MAX, "Number of calls in flight" },
	OPTIONS_OWN_LOAD,
	OPTIONS_WATCH,
	{ 0 },
};

struct pending { struct run *run; uint64_t index, made_ns; struct pending *next_free; };
struct run {
	struct cli *cli;
	struct bench_watch watch;
	struct hlk_call_options call;
	struct hlk *caller, *holder;
	char service[64];
	uint64_t count, made, answered, lost, last_ns;
	uint32_t window;
	const struct bench_content *content;
	const json_t *saved;
	int code;               /* of the last failure */
	char text[160];
	bool failed;            /* in a way that no failover explains */
	struct bench_payloads payloads, expected;
	struct pending *pendings, *free_pending;
	_Atomic bool stop;
	struct bench_pause pause;
	struct hist latency;
	struct buf seen;        /* of the holder's thread: a bit for each index */
	uint64_t repeated;
};

static void on_call(struct hlk *c, struct hlk_call *call, void *ctx)
{
	const struct hlk_call_info *info = hlk_call_info(call);
	struct run *run = ctx;
	uint64_t index = bench_payload_stamp(info->payload, info->size).index;
	(void)c;
	if (info->size >= BENCH_NUMBERED && index >> 33 == 0) {
		while (run->seen.len <= index / 8)
			memset(buf_extend(&run->seen, 4096), 0, 4096);
		run->repeated += run->seen.data[index / 8] >> index % 8 & 1;
		run->seen.data[index / 8] |= (uint8_t)(1 << index % 8);
	}
	(void)hlk_answer(call, info->payload, info->size);
}

static void *holder_main(void *arg)
{
	struct run *run = arg;
	while (!atomic_load(&run->stop))
		(void)hlk_run(run->holder, HLK_FOREVER);
	return NULL;
}

static int holder_open(struct run *run)
{
	const struct hlk_serve_options serve = {
		.type = run->service, .capacity = run->window, .call = on_call, .ctx = run, .fetch = run->content->largest
	};
	int code = bench_client_open(&run->watch, &run->holder);
	if (code != CLI_OK)
		return code;
	code = hlk_serve(run->holder, &serve, NULL);
	if (code == HLK_OK)
		code = hlk_serve_wait(run->holder, run->cli->timeout_ms);
	if (code != HLK_OK)
		cli_say("cannot start the benchmark's worker: %s", hlk_last_error(run->holder)->text);
	return cli_exit_of(code);
}

/* The broker's answer can come before a client has noticed that its connection is lost. */
static void call_failed(struct run *run, int code, const void *text, size_t size)
{
	if (run->failed || run->stop)
		return;
	run->lost++;
	run->failed = code == HLK_INTEGRITY_MISMATCH || (cli_exit_of(code) == CLI_REFUSED && run->watch.drops == 0);
	run->code = code;
	(void)snprintf(run->text, sizeof run->text, "%.*s", (int)MIN_OF(size, (size_t)150), size ? (const char *)text : "");
}

/* With a code other than HLK_OK, `data` is the error text. */
static void call_ended(struct pending *pending, int code, const void *data, size_t size)
{
	static const char wrong[] = "an answer differs from its request";
	struct run *run = pending->run;
	pending->next_free = run->free_pending;
	run->free_pending = pending;
	if (code != HLK_OK) {
		call_failed(run, code, data, size);
	} else if ((size >= BENCH_NUMBERED && bench_payload_stamp(data, size).index != pending->index) ||
		   !bench_payload_intact(&run->expected, data, size)) {
		call_failed(run, HLK_INTEGRITY_MISMATCH, wrong, strlen(wrong));
	} else {
		run->answered++;
		run->last_ns = clock_ns();
		hist_record(&run->latency, run->last_ns - pending->made_ns);
		bench_pause_note(&run->pause, run->watch.start_ns, run->last_ns);
	}
}

static void on_download(struct hlk *c, const struct hlk_blob_done *done, void *ctx)
{
	(void)c;
	if (done->code == HLK_OK)
		call_ended(ctx, HLK_OK, done->data, done->size);
	else
		call_ended(ctx, done->code, done->text, strlen(done->text));
}

static void on_answer(struct hlk *c, const struct hlk_answer *answer, void *ctx)
{
	const struct hlk_blob_sink sink = { .max = BENCH_SIZE_MAX };
	struct hlk_payload payload;
	if (answer->code != HLK_OK || answer->kind != HLK_BLOB) {
		call_ended(ctx, answer->code, answer->data, answer->size);
		return;
	}
	int code = hlk_payload_of(c, HLK_BLOB, answer->data, answer->size, &payload);
	if (code == HLK_OK)
		code = hlk_payload_get(c, &payload, &sink, on_download, ctx, NULL);
	if (code != HLK_OK)
		call_ended(ctx, code, hlk_last_error(c)->text, strlen(hlk_last_error(c)->text));
}

static bool goes_on(struct run *run)
{
	if (run->made > run->lost && bench_time_is_up(&run->watch))
		run->count = MIN_OF(run->count, run->made - run->lost);

	const struct bench_progress shown = { "calls", run->answered, run->count };
	return run->answered < run->count && !run->failed && bench_goes_on(&run->watch, run->answered, shown);
}

static void call_all(struct run *run)
{
	while (goes_on(run)) {
		run->call.wait = run->lost > 0; /* for the holder to reconnect */
		while (run->made - run->lost < run->count && run->free_pending && !run->failed) {
			struct pending *pending = run->free_pending;
			run->free_pending = pending->next_free;
			*pending = (struct pending){ .run = run, .index = run->made++, .made_ns = clock_ns() };
			const struct bench_stamp stamp = { pending->index, pending->made_ns, run->watch.scope->id };
			const struct span payload = bench_payload_make(&run->payloads, stamp);
			int code = hlk_call(run->caller, &run->call, payload.data, payload.len, on_answer, pending, NULL);
			if (code == HLK_OK)
				continue;
			if (code == HLK_AGAIN) {
				run->made--;
				pending->next_free = run->free_pending;
				run->free_pending = pending;
			} else {
				call_ended(pending, code, hlk_last_error(run->caller)->text, strlen(hlk_last_error(run->caller)->text));
			}
			break;
		}
		(void)hlk_run(run->caller, 100);
	}
}

static int print(struct run *run)
{
	static const struct column columns[] = {
		{ "calls", "calls", COLUMN_NUMBER }, { "size", "bytes each", COLUMN_NUMBER },
		{ "window", "in flight", COLUMN_NUMBER }, { "seconds", "seconds", COLUMN_DECIMAL },
		{ "calls_per_s", "calls/s", COLUMN_NUMBER }, { "latency_us.p50", "latency p50 us", COLUMN_DECIMAL },
		{ "latency_us.p99", "        p99 us", COLUMN_DECIMAL }, { "latency_us.max", "        max us", COLUMN_DECIMAL },
		{ "broker_cpu_s_per_million", "broker CPU s per million", COLUMN_DECIMAL },
		BENCH_FAILOVER_COLUMNS, { "lost", "lost", COLUMN_NUMBER }, { "repeated", "repeated", COLUMN_NUMBER },
	};
	json_t *object = json_object();
	double seconds = (double)(run->last_ns - run->watch.start_ns) / 1e9;
	cli_set(object, "calls", cli_integer(run->answered));
	cli_set(object, "size", json_integer(run->content->size));
	bench_set_load(object, run->content, run->watch.duration_ms);
	cli_set(object, "window", json_integer(run->window));
	if (run->answered > 0)
		cli_set(object, "seconds", json_real(seconds));
	bench_set_rate(object, "calls_per_s", run->answered, seconds);
	bench_set_quantiles(object, "latency_us", &run->latency);
	bench_set_cpu(object, "broker_cpu_s_per_million", run->watch.cpu.all_s, run->answered);
	bench_set_failover(object, &run->watch, run->pause.longest_ns);
	cli_set(object, "lost", cli_integer(run->lost));
	if (run->content->size >= BENCH_NUMBERED)
		cli_set(object, "repeated", cli_integer(run->repeated));
	bench_report(run->cli, columns, COUNT_OF(columns), object, run->saved);
	bool unexplained = run->failed || (run->lost > 0 && run->watch.reconnects == 0);
	if (unexplained)
		cli_report("", run->text, run->code);
	return bench_report_cut(&run->watch) || unexplained || run->repeated > 0 ? CLI_PARTIAL : CLI_OK;
}

static int measure(struct run *run)
{
	pthread_t thread;
	bench_watch_start(&run->watch);
	ENSURE(pthread_create(&thread, NULL, holder_main, run) == 0);
	call_all(run);
	atomic_store(&run->stop, true);
	hlk_wake(run->holder);
	(void)pthread_join(thread, NULL);
	bench_watch_stop(&run->watch);
	return print(run);
}

static int call_run(struct cli *cli, const struct bench_content *content, const json_t *saved)
{
	const struct args *args = &cli->args;
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	struct bench_scope *scope = bench_begin(cli);
	struct run *run = calloc(1, sizeof *run);
	ENSURE(run != NULL);
	run->cli = cli;
	run->content = content;
	run->saved = saved;
	run->count = bench_load_count(args, content, 1ull << 32);
	run->window = (uint32_t)bench_scaled(args, "window", content->size, BENCH_FLIGHT_BYTES);
	run->free_pending = run->pendings = calloc(run->window, sizeof *run->pendings);
	ENSURE(run->pendings != NULL);
	for (uint32_t i = 1; i < run->window; i++)
		run->pendings[i - 1].next_free = &run->pendings[i];
	bench_payloads_init(&run->payloads, content);
	bench_payloads_init(&run->expected, content);
	bench_watch_init(&run->watch, scope);
	run->watch.duration_ms = args_number(args, "duration");
	bench_content_mark(content, scope);
	(void)snprintf(run->service, sizeof run->service, "hillock_bench.v1.Echo%llu", (unsigned long long)scope->id);
	bool blobs = scope->mark_count > 0; /* their transfers count against the deadline */
	run->call =
	    (struct hlk_call_options){ .service = run->service, .deadline_ms = blobs ? (uint32_t)run->watch.stall_ms : DEADLINE_MS };
	code = holder_open(run);
	if (code == CLI_OK)
		code = bench_client_open(&run->watch, &run->caller);
	if (code == CLI_OK)
		code = measure(run);
	hlk_close(run->caller, 0);
	hlk_close(run->holder, 0);
	bench_watch_free(&run->watch);
	free(run->payloads.bytes);
	free(run->expected.bytes);
	free(run->pendings);
	buf_free(&run->seen);
	free(run);
	return bench_end(scope, code);
}

static int bench_call(struct cli *cli)
{
	return bench_with_inputs(cli, false, "calls", call_run);
}

const struct command bench_call_command = {
	"bench", "call", "", 0, 0, "Measure call throughput and latency, with one caller and one worker",
	"Calls are not stored. Every answer is verified. A failover ends the calls in progress: the command counts them as lost, makes "
	"others in their place, and reports the longest pause. Any other failure gives exit code 3.\n" BENCH_LARGE_HELP,
	"hillock bench call --count 500k --window 64\tMeasure throughput with 64 calls in flight\n"
	"hillock bench call --window 1 --count 20000\tMeasure the round trip of a single call",
	options, bench_call,
};
