/* tools/cmd/redrive.c: redrives that run inside the broker: `hillock dlq redrive --rate`, `dlq jobs`, `dlq stop`. */
#include "commands.h"
#include "dlq_skipped.h"
#include "tools/cmd/task/filter.h"
#include "progress.h"
#include "served.h"
#include "tools/cmd/work/suspended.h"

#include <unistd.h>

static const struct column columns[] = {
	{ "number", "JOB", COLUMN_NUMBER }, { "queue", "QUEUE", COLUMN_TEXT }, { "state", "STATE", COLUMN_TEXT },
	{ "redriven", "DONE", COLUMN_NUMBER }, { "rate", "RATE", COLUMN_NUMBER | COLUMN_SECONDARY },
	{ "limit", "LIMIT", COLUMN_NUMBER | COLUMN_MINOR }, { "type", "TYPE", COLUMN_TEXT | COLUMN_SECONDARY },
	{ "code", "CODE", COLUMN_TEXT | COLUMN_MINOR }, { "started_ms", "STARTED", COLUMN_TIME | COLUMN_MINOR },
	{ "ended_ms", "ENDED", COLUMN_TIME | COLUMN_MINOR }, { "owner", "OWNER", COLUMN_TEXT | COLUMN_MINOR },
	{ "suspended", "SUSPENDED", COLUMN_LONG },
};

static json_t *job_json(const struct hlk_redrive_row *row)
{
	json_t *object = json_object();
	cli_set(object, "number", cli_integer(row->number));
	cli_set(object, "queue", json_string(row->queue));
	cli_set(object, "state", json_string(row->state));
	cli_set(object, "redriven", cli_integer(row->done));
	cli_set(object, "rate", cli_integer(row->rate));
	cli_set(object, "limit", cli_integer(row->limit));
	cli_set(object, "type", json_string(row->type));
	cli_set(object, "code", json_string(row->code ? hlk_error_name(row->code) : ""));
	cli_set(object, "started_ms", cli_integer(row->started_ms));
	cli_set(object, "ended_ms", cli_integer(row->ended_ms));
	suspended_set(object, row->owner, row->suspended);
	return object;
}

struct job_wanted {
	struct cli *cli;
	uint64_t number, done;
	bool shown, running, seen_before;
	char suspended[256];
	struct skipped skipped;
};

static void job_look(const struct hlk_redrive_row *row, void *ctx)
{
	struct job_wanted *wanted = ctx;
	if (row->number != wanted->number)
		return;
	if (!wanted->seen_before)
		suspended_warn_if_unowned(wanted->cli, "redrive", row->owner);
	wanted->seen_before = true;
	wanted->done = row->done;
	wanted->running = strcmp(row->state, "running") == 0;
	wanted->shown = true;
	(void)snprintf(wanted->suspended, sizeof wanted->suspended, "%s", row->suspended);
}

static void job_show(const struct hlk_redrive_row *row, void *ctx)
{
	struct job_wanted *wanted = ctx;
	if (row->number != wanted->number)
		return;
	suspended_warn_if_unowned(wanted->cli, "redrive", row->owner);
	json_t *object = job_json(row);
	skipped_report(&wanted->skipped, row->queue, object);
	output_one(&wanted->cli->out, columns, COUNT_OF(columns), object);
}

/* Looks on until it is over; whoever is interrupted here leaves it running. */
static int follow(struct cli *cli, struct job_wanted *wanted, uint64_t total)
{
	struct progress bar;
	int code = HLK_OK;
	progress_begin(&bar, "redriven", total);
	for (;;) {
		wanted->shown = false;
		code = hlk_redrive_list(cli->client, job_look, wanted);
		if (code != HLK_OK || !wanted->shown || !wanted->running || wanted->suspended[0])
			break;
		progress_step(&bar, wanted->done);
		(void)usleep(100000);
	}
	progress_end(&bar);
	if (code != HLK_OK)
		return cli_failed_at(cli, code, "redrive %llu continues in the broker, but its progress cannot be read",
			(unsigned long long)wanted->number);
	if (!wanted->shown) {
		cli_say("redrive %llu not found; the broker's data may have been restored from a backup (NOT_FOUND)",
			(unsigned long long)wanted->number);
		return CLI_NOT_FOUND;
	}
	if (wanted->suspended[0]) {
		cli_say("redrive %llu is suspended: %s (PERMISSION)", (unsigned long long)wanted->number, wanted->suspended);
		return CLI_REFUSED;
	}
	return dlq_done(cli, "redriven", wanted->done, &wanted->skipped);
}

int redrive_in_broker(struct cli *cli, uint64_t dead)
{
	const struct args *args = &cli->args;
	struct hlk_task_filter filter = { 0 };
	if (filter_read(cli, &filter) != CLI_OK)
		return CLI_USAGE;
	struct hlk_redrive_options o = { .type = filter.type, .rate = (uint32_t)args_number(args, "rate"),
					 .limit = args_number(args, "limit"), .code = filter.code };
	struct job_wanted wanted = { .cli = cli };
	int code = hlk_redrive_start(cli->client, args->plain[0], &o, &wanted.number);
	if (code != HLK_OK)
		return cli_failed(cli, code, "redrive of queue %s", args->plain[0]);

	skipped_find(cli, &wanted.skipped, args->plain[0], o.type, o.code);
	dead -= MIN_OF(dead, wanted.skipped.count);
	if (!served && !args_number(args, "detach")) {
		code = follow(cli, &wanted, o.limit ? MIN_OF(o.limit, dead) : o.type || o.code ? 0 : dead);
	} else {
		code = hlk_redrive_list(cli->client, job_show, &wanted);
		code = code == HLK_OK ? CLI_OK : cli_failed(cli, code, "dlq jobs");
	}
	json_decref(wanted.skipped.first);
	return code;
}

static void job_row(const struct hlk_redrive_row *row, void *ctx)
{
	output_row(&((struct cli *)ctx)->out, job_json(row));
}

static int jobs_run(struct cli *cli)
{
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	output_begin(&cli->out, columns, COUNT_OF(columns));
	code = hlk_redrive_list(cli->client, job_row, cli);
	if (code != HLK_OK)
		return cli_failed(cli, code, "dlq jobs");
	output_end(&cli->out);
	return CLI_OK;
}

static int stop_run(struct cli *cli)
{
	uint64_t number;
	int code = cli_task_id(cli, 0, &number);
	if (code == CLI_OK)
		code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = hlk_redrive_stop(cli->client, number);
	return code == HLK_OK ? CLI_OK : cli_failed(cli, code, "redrive %llu", (unsigned long long)number);
}

const struct command dlq_jobs_command = {
	"dlq", "jobs", "", 0, 0, "List running and recently finished redrive jobs",
	"You start a job with hillock dlq redrive --rate. Jobs continue across broker restarts.",
	"hillock dlq jobs\tShow the progress of each job", NULL, jobs_run,
};
const struct command dlq_stop_command = {
	"dlq", "stop", "JOB", 1, 1, "Stop a redrive job",
	NULL, "hillock dlq stop 3\tStop job 3. Redriven tasks stay in their queue, and the rest stay dead letters", NULL, stop_run,
};
