/* tools/cmd/serve.c: `hillock serve`: answers calls with any program. One loop, as in work.c.
 *
 * Invariants:
 * 1. A call that arrived is answered: by its child, or because it was given up. The entry's capacity is the number of children,
 *    so the broker never sends more than there are slots.
 * 2. After a signal the entry takes no new calls; what runs is finished, after the grace or a second signal it is ended. */
#include "clientlib/client/worker/stopping.h"
#include "commands.h"

#include "tools/cmd/work/crew.h"
#include "progress.h"
#include "refused.h"

enum { SERVE_CHILDREN = 256, SERVE_FETCH = 64 << 20 }; /* larger payloads are refused */

static const struct option options[] = {
	{ "exec", OPTION_TEXT, 'e', "CMD", NULL, 0, 0, "Command that /bin/sh runs for each call. It reads the payload and prints the answer" },
	{ "param", OPTION_LIST, 'p', "K=V", NULL, 0, 0, "Parameter of the registration, which callers can match with --params. Repeatable" },
	{ "concurrency", OPTION_COUNT, 'c', "N", "1", 1, SERVE_CHILDREN, "Number of calls to handle at the same time" },
	{ "count", OPTION_COUNT, 'n', "N", "0", 0, 0, "Exit after this many calls. 0 means no limit" },
	{ "name", OPTION_TEXT, 0, "NAME", "hillock serve", 0, 0, "Client name, as hillock worker shows it" },
	{ "type", OPTION_TEXT, 0, "TYPE", NULL, 0, 0, "Accept only calls of this type. Default: all types" },
	{ "limit", OPTION_DURATION, 0, "D", "0", 0, 0, "Stop the program after this long. 0 stops it at the caller's deadline" },
	{ "grace", OPTION_DURATION, 0, "D", CREW_GRACE, 0, 0, "After SIGTERM, how long running calls may continue before they are stopped" },
	{ "quiet", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Print no status messages" },
	{ 0 },
};

struct serve {
	struct cli *cli;
	struct crew crew;
	uint32_t running, entry;
	uint64_t count, answered;
	bool stopping, quiet;
};

static void call_arrived(struct hlk *c, struct hlk_call *call, void *ctx)
{
	struct serve *serve = ctx;
	(void)c;
	struct job *job = serve->crew.jobs, *end = job + serve->crew.count;
	while (job < end && job->call)
		job++;
	if (job == end) {
		(void)hlk_answer_error(call, HLK_RESOURCE_EXHAUSTED, 0, "the worker is at its concurrency limit");
	} else if (!job_start_call(job, call)) {
		(void)hlk_answer_error(call, HLK_TRANSIENT, 0, "no process could be started");
	} else {
		serve->running++;
	}
}

static void call_cancelled(struct hlk *c, struct hlk_call *call, void *ctx)
{
	(void)c;
	(void)ctx;
	job_end(hlk_call_ctx(call), JOB_CANCELLED, clock_ns(), JOB_KILL_AFTER_MS);
}

static void step_jobs(struct serve *serve, int64_t kill_after_ms)
{
	char text[JOB_TAIL + 64];
	for (uint32_t i = 0; i < serve->crew.count; i++) {
		struct job *job = &serve->crew.jobs[i];
		if (job->call && kill_after_ms >= 0)
			job_end(job, JOB_ABANDONED, clock_ns(), (uint64_t)kill_after_ms);
		if (!job->call || !crew_step(&serve->crew, job))
			continue;
		int code = job_settle(job, text, sizeof text);
		serve->running--;
		serve->answered++;
		if (!serve->quiet && code != HLK_OK)
			crew_say(&serve->crew, "a call ended with %s: %s", hlk_error_name(code), text);
	}
}

/* Decides before it waits, as in work.c. */
static int loop(struct serve *serve)
{
	struct hlk *c = serve->cli->client;
	struct refused refused = { 0 };
	int code = CLI_OK;
	for (;;) {
		bool enough = serve->count > 0 && serve->answered >= serve->count;
		bool left = !(enough || serve->crew.stop_ns) || entry_leave(c, serve->entry);
		/* Where the operator has asked no new call comes: those here are answered. */
		serve->stopping = serve->stopping || enough || serve->crew.stop_ns || hlk_stop_asked(c) || code != CLI_OK;
		(void)hlk_flush(c);
		if (serve->stopping && serve->running == 0 && (left || code != CLI_OK || serve->crew.over))
			return code;
		step_jobs(serve, crew_wait(&serve->crew, c));
		(void)hlk_process(c);
		if (code == CLI_OK)
			code = refused_exit(&refused, serve->cli);
	}
}

static int open_entry(struct serve *serve)
{
	struct cli *cli = serve->cli;
	const struct args *args = &cli->args;
	const char *type = args_text(args, "type");
	struct buf params = { 0 };
	cli->patient = true;
	int code = cli_connect_vnet(cli, args_text(args, "name"), args_text(args, "vnet"));
	if (code != CLI_OK)
		return code;
	cli_params(args, &params);
	const struct hlk_serve_options entry = { .type = args->plain[0], .params = (const char *)params.data,
						 .capacity = serve->crew.count, .fetch = SERVE_FETCH, .call = call_arrived,
						 .call_cancelled = call_cancelled, .call_types = &type,
						 .call_type_count = type != NULL, .ctx = serve };
	code = crew_serve(&serve->crew, cli, &entry, &serve->entry);
	buf_free(&params);
	if (code != CLI_OK)
		return code;
	char address[HLK_ADDRESS_BYTES];
	if (!serve->quiet && hlk_address(cli->client, serve->entry, address) == HLK_OK)
		cli_say("serving %s at %s", args->plain[0], address);
	return CLI_OK;
}

static int serve_run(struct cli *cli)
{
	const struct args *args = &cli->args;
	struct serve serve = { .cli = cli, .count = args_number(args, "count"), .quiet = args_number(args, "quiet") };
	if (!args_text(args, "exec"))
		return cli_usage(cli, "--exec CMD is missing; name the program that answers the calls");
	int code = crew_open(&serve.crew, args);
	if (code == CLI_OK)
		code = open_entry(&serve);
	if (code == CLI_OK)
		code = loop(&serve);
	if (cli->client)
		crew_goodbye(&serve.crew, cli->client, cli->timeout_ms);
	cli->client = NULL;
	crew_close(&serve.crew);
	return code;
}

const struct command serve_command = {
	"serve", NULL, "SERVICE", 1, 1, "Answer calls to a service by running a program",
	"The command runs until you stop it. The program reads the payload from standard input, and its standard output is the answer. "
	"Each can have up to 64 MiB.\n"
	"The program gets these environment variables: HILLOCK_CALL_TYPE, HILLOCK_CALL_CLIENT, HILLOCK_CALL_CALLER, "
	"HILLOCK_CALL_PRINCIPAL, HILLOCK_CALL_TRACE (also as TRACEPARENT), HILLOCK_CALL_CORRELATION, HILLOCK_CALL_FINGERPRINT and "
	"HILLOCK_CALL_DEADLINE_MS. Headers, exit codes and signals work as in hillock work.\n"
	"Processes that the program leaves running in its session are stopped before the answer is sent. Start a process with setsid to "
	"keep it running.\n"
	"Calls are not stored. For tasks, which are kept until they are done, use hillock work.",
	"hillock serve math.v1.AddOne --exec 'read n; echo $((n + 1))'\tServe a function that adds one\n"
	"hillock serve media.v1.Resize --exec ./resize --param gpu=A100 --param vram_gb=80 -c 4\t"
	"Declare parameters, and handle four calls at a time",
	options, serve_run,
};
