/* tools/cmd/schedule.c: `hillock schedule`: tasks at given times.
 *
 * Data flow: options -> hlk_schedule_add, hlk_schedule_set; rows -> output. */
#include "commands.h"
#include "clientlib/client/zone.h"
#include "input.h"
#include "served.h"
#include "tools/cmd/work/suspended.h"
#include "tools/cmd/task/task_options.h"
#include "when.h"
#include "removal.h"

static json_t *schedule_json(const struct hlk_schedule_row *row)
{
	json_t *object = json_object();
	char when[320] = "";
	if (row->cron[0])
		(void)snprintf(when, sizeof when, "%s%s%s", row->cron, row->zone[0] ? " " : "", row->zone);
	else if (row->every_ms)
		(void)snprintf(when, sizeof when, "every %llu ms", (unsigned long long)row->every_ms);
	else
		(void)snprintf(when, sizeof when, "once");
	cli_set(object, "name", json_string(row->name));
	cli_set(object, "when", json_string(when));
	cli_set(object, "cron", json_string(row->cron));
	cli_set(object, "zone", json_string(row->zone));
	cli_set(object, "every_ms", cli_integer(row->every_ms));
	cli_set(object, "at_ms", cli_integer(row->at_ms));
	cli_set(object, "type", json_string(row->type));
	cli_set(object, "queue", json_string(row->queue));
	cli_set(object, "overlap", json_string(row->overlap));
	cli_set(object, "misfire", json_string(row->misfire));
	cli_set(object, "paused", json_boolean(row->paused));
	cli_set(object, "next_ms", cli_integer(row->next_ms));
	cli_set(object, "last_ms", cli_integer(row->last_ms));
	cli_set(object, "last_task", cli_integer(row->last_task));
	cli_set(object, "last_code", json_string(row->last_code ? hlk_error_name(row->last_code) : "OK"));
	cli_set(object, "fired_total", cli_integer(row->fired_total));
	cli_set(object, "skipped_total", cli_integer(row->skipped_total));
	cli_set(object, "created_ms", cli_integer(row->created_ms));
	suspended_set(object, row->owner, row->suspended);
	return object;
}

static const struct column columns[] = {
	{ "name", "NAME", COLUMN_TEXT }, { "when", "WHEN", COLUMN_TEXT }, { "type", "TYPE", COLUMN_TEXT | COLUMN_SECONDARY },
	{ "next_ms", "NEXT", COLUMN_CRON_TIME }, { "last_ms", "LAST", COLUMN_CRON_TIME | COLUMN_MINOR },
	{ "fired_total", "FIRED", COLUMN_NUMBER | COLUMN_MINOR }, { "skipped_total", "SKIPPED", COLUMN_NUMBER | COLUMN_MINOR },
	{ "paused", "PAUSED", COLUMN_TEXT }, { "owner", "OWNER", COLUMN_TEXT | COLUMN_MINOR },
	{ "suspended", "SUSPENDED", COLUMN_LONG },
};
static const struct column fields[] = {
	{ "name", "name", COLUMN_TEXT },	    { "when", "when", COLUMN_TEXT },
	{ "type", "type", COLUMN_TEXT },	    { "queue", "queue", COLUMN_TEXT },
	{ "payload", "payload", COLUMN_TEXT },	    { "priority", "priority", COLUMN_NUMBER },
	{ "max_attempts", "max attempts", COLUMN_NUMBER }, { "group", "member of group", COLUMN_TEXT },
	TASK_OPTION_FIELDS,
	{ "overlap", "overlap", COLUMN_TEXT },	    { "misfire", "misfire", COLUMN_TEXT },
	{ "paused", "paused", COLUMN_TEXT },	    { "next_ms", "next", COLUMN_CRON_TIME },
	{ "last_ms", "last", COLUMN_CRON_TIME },	    { "last_task", "last task", COLUMN_NUMBER },
	{ "last_code", "last outcome", COLUMN_TEXT }, { "fired_total", "fired total", COLUMN_NUMBER },
	{ "skipped_total", "skipped total", COLUMN_NUMBER }, { "created_ms", "created", COLUMN_TIME },
	{ "owner", "owner", COLUMN_TEXT }, { "suspended", "suspended", COLUMN_TEXT },
};

/* Versions before 0.3.0 stored ranges of one value in a form that fires more often. */
static void old_range_warn(const struct hlk_schedule_row *row)
{
	char cron[CRON_TEXT];
	(void)snprintf(cron, sizeof cron, "%s", row->cron);
	if (cron_drop_idle_steps(cron))
		cli_say("schedule %s: a range such as 9-9/2 was stored by an earlier version, and fires as 9/2 does; to correct that, run "
			"hillock schedule set with --cron '%s'", row->name, cron);
	else if (strcasestr(cron, "sun-7"))
		cli_say("schedule %s fires on every day of the week; if you wrote sun-sun, set --cron again", row->name);
}

static void schedule_row(const struct hlk_schedule_row *row, void *ctx)
{
	old_range_warn(row);
	output_row(&((struct cli *)ctx)->out, schedule_json(row));
}

/* The next times, by what this machine knows of the zone. */
static json_t *upcoming_json(const struct hlk_schedule_row *row)
{
	enum { TIMES = 5 };
	struct schedule_info info = { .zone_count = 0 };
	struct hlk_error error;
	struct cron cron;
	char why[128];
	bool known = cron_parse(span_str(row->cron), &cron, why) == ERR_OK && (!row->zone[0] || zone_load(row->zone, &info, &error) == HLK_OK);
	json_t *times = json_array();
	for (uint64_t at_ms = row->paused ? 0 : row->next_ms; at_ms && json_array_size(times) < TIMES;) {
		(void)json_array_append_new(times, cli_integer(at_ms));
		int64_t next_s = known ? cron_next(&cron, info.zone, info.zone_count, (int64_t)(at_ms / 1000)) : (int64_t)CRON_NEVER_S;
		at_ms = row->every_ms ? at_ms + row->every_ms : next_s == CRON_NEVER_S ? 0 : (uint64_t)next_s * 1000;
	}
	return times;
}

/* What each of its tasks is submitted with. */
static void set_task(struct hlk *c, json_t *object, const struct hlk_schedule_row *row)
{
	const struct hlk_submit_options *o = row->options;
	if (row->payload_size > 0)
		input_describe(c, object, "payload", row->payload_kind, row->payload, row->payload_size);
	if (!o)
		return;
	cli_set(object, "priority", json_integer(o->priority - 1)); /* 0..31, as schedule add takes it */
	if (o->max_attempts > 0)
		cli_set(object, "max_attempts", json_integer(o->max_attempts));
	if (o->group)
		output_set_bytes(object, "group", o->group, strlen(o->group));
	task_options_set(object, o);
}

static void schedule_one(const struct hlk_schedule_row *row, void *ctx)
{
	json_t *object = schedule_json(row);
	old_range_warn(row);
	set_task(((struct cli *)ctx)->client, object, row);
	cli_set(object, "upcoming_ms", upcoming_json(row));
	output_one(&((struct cli *)ctx)->out, fields, COUNT_OF(fields), object);
}

/* Prints the schedule after add or set. The broker stores no zone for --at, so the table uses the one from the command line. */
static void schedule_changed(const struct hlk_schedule_row *row, void *ctx)
{
	const struct cli *cli = ctx;
	struct hlk_schedule_row shown = *row;
	if (!served && cli->out.format == OUTPUT_TABLE && args_text(&cli->args, "at") && args_text(&cli->args, "timezone"))
		shown.zone = args_text(&cli->args, "timezone");
	schedule_one(&shown, ctx);
}

/* Without defaults: what is not given is left to the broker, or stays. */
static const struct option spec_options[] = {
	{ "type", OPTION_TEXT, 0, "TYPE", NULL, 0, 0, "Type of the tasks to submit" },
	{ "cron", OPTION_TEXT, 0, "FIELDS", NULL, 0, 0,
	  "Cron expression: minute, hour, day of month, month and day of week. Or @hourly, @daily, @weekly, @monthly or @yearly" },
	{ "every", OPTION_DURATION, 0, "D", NULL, 0, 0, "Run at this interval, counted from now. The minimum is 1s" },
	{ "at", OPTION_TEXT, 0, "TIME", NULL, 0, 0, "Run once at this time: \"2026-12-24 18:00\", 2026-12-24T17:00Z, or seconds since 1970" },
	{ "timezone", OPTION_TEXT, 0, "ZONE", NULL, 0, 0,
	  "Time zone, such as Europe/Berlin. Default: UTC for --cron, and this machine's zone for --at" },
	{ "overlap", OPTION_CHOICE, 0, "allow|skip|replace", NULL, 0, 0, "What to do if the previous task has not finished. Default: allow" },
	{ "misfire", OPTION_CHOICE, 0, "skip|run-once|run-all", NULL, 0, 0,
	  "What to do about runs that were missed while the broker was down. Default: skip, or run-once with --at" },
	{ "payload", OPTION_ANY, 'p', "TEXT", NULL, 0, 0, "Payload of each task" },
	/* begin generated: task options (tools/generate.py) */
	{ "queue", OPTION_TEXT, 'q', "QUEUE", NULL, 0, 0,
	  "Queue to submit to. Default: the queue that the type is bound to, else the queue named after the type" },
	{ "priority", OPTION_COUNT, 0, "N", NULL, 0, LIMIT_PRIORITY,
	  "Priority from 0 to 31. Higher priorities are delivered first. Default: 4" },
	{ "flow-key", OPTION_ANY, 0, "KEY", NULL, 0, 0, "Flow key of each task. An empty key removes it" },
	{ "cost", OPTION_COUNT, 0, "N", NULL, 1, INT32_MAX, "Units that each delivery takes from the queue's rate limits. Default: 1" },
	{ "unique", OPTION_ANY, 0, "KEY", NULL, 0, 0,
	  "Submit no task while one with this key has not finished. An empty key removes the option" },
	{ "debounce", OPTION_ANY, 0, "KEY", NULL, 0, 0,
	  "Replace the waiting task with this key, and start after --delay has passed without another run. An empty key removes the option" },
	{ "debounce-max", OPTION_DURATION, 0, "D", NULL, 0, 0,
	  "With --debounce, the longest time that further runs can postpone the start. Default: 10 times --delay, at least 1m" },
	{ "latest", OPTION_ANY, 0, "KEY", NULL, 0, 0, "Replace the waiting task with this key. An empty key removes the option" },
	{ "cancel-running", OPTION_FLAG, 0, NULL, NULL, 0, 0, "With --latest, also cancel the running task with this key" },
	{ "delay", OPTION_DURATION, 0, "D", NULL, 0, 0, "With --debounce, the quiet time after which the task starts" },
	{ "expires", OPTION_DURATION, 0, "D", NULL, 0, 0,
	  "Expire a task that has not started within this time. 0 uses the queue's setting" },
	{ "max-attempts", OPTION_COUNT, 0, "N", NULL, 0, 65535, "Maximum number of failed attempts. 0 uses the queue's setting" },
	{ "retention", OPTION_DURATION, 0, "D", NULL, 0, 0, "How long to keep each result. 0 uses the queue's setting" },
	/* end generated */
	{ 0 },
};

/* Of a change a 0 that was given is said as the largest value; what was not given is 0. */
static uint64_t said(const struct args *args, const char *name, bool change)
{
	uint64_t number = args_number(args, name);
	return change && args_given(args, name) && number == 0 ? UINT64_MAX : number;
}

/* What the options say, of all of it or of what changes. CLI_OK or CLI_USAGE. */
static int spec_of(struct cli *cli, bool change, struct hlk_schedule_spec *spec, struct hlk_submit_options *task)
{
	const struct args *args = &cli->args;
	const char *at = args_text(args, "at"), *payload = args_text(args, "payload");
	char why[256];
	*task = (struct hlk_submit_options){
		.type = args_text(args, "type"),
		.priority = args_text(args, "priority") ? (int)args_number(args, "priority") + 1 : 0,
		/* begin generated: values of task options (tools/generate.py) */
		.queue = args_text(args, "queue"),
		.flow_key = args_text(args, "flow-key"),
		.cost = (uint32_t)args_number(args, "cost"),
		.unique = args_text(args, "unique"),
		.debounce = args_text(args, "debounce"),
		.debounce_max_ms = args_number(args, "debounce-max"),
		.latest = args_text(args, "latest"),
		.cancel_running = args_number(args, "cancel-running"),
		.delay_ms = args_number(args, "delay"),
		.expires_ms = args_number(args, "expires"),
		.max_attempts = (uint32_t)args_number(args, "max-attempts"),
		.retention_ms = args_number(args, "retention"),
		/* end generated */
	};

	/* For these three, 0 selects the queue's setting, so a change must tell it from an option that was not given. */
	task->expires_ms = said(args, "expires", change);
	task->retention_ms = said(args, "retention", change);
	task->max_attempts = (uint32_t)MIN_OF(said(args, "max-attempts", change), (uint64_t)UINT32_MAX);

	if (args_given(args, "delay") && !(task->debounce && task->debounce[0]))
		return cli_usage(cli, "--delay of a schedule needs --debounce");
	*spec = (struct hlk_schedule_spec){ .cron = args_text(args, "cron"), .every_ms = args_number(args, "every"),
					    .zone = args_text(args, "timezone"), .overlap = args_text(args, "overlap"),
					    .misfire = args_text(args, "misfire"), .task = task, .payload = payload,
					    .payload_size = payload ? strlen(payload) : 0 };
	if (served && served->body.len > 0) {
		if (payload)
			return cli_usage(cli, "give the payload either as a parameter or as the request body, not both");
		spec->payload = served->body.data;
		spec->payload_size = served->body.len;
	}
	int times = (spec->cron != NULL) + (spec->every_ms > 0) + (at != NULL);
	if (times > 1 || (times == 0 && !change))
		return cli_usage(cli, "a schedule needs exactly one of --cron, --every and --at");
	struct schedule_info info = { .zone_count = 0 };
	struct hlk_error error;
	if (served && at && spec->zone && zone_load(spec->zone, &info, &error) != HLK_OK)
		return cli_usage(cli, "%s", error.text);
	if (at && !when_parse_start(at, (struct when_zone){ spec->zone, info.zone, info.zone_count }, &spec->at_ms, why))
		return cli_usage(cli, "--at %.60s: %s", at, why);
	if (spec->zone && spec->every_ms)
		return cli_usage(cli, "--timezone needs --cron or --at");
	if (at)
		spec->zone = NULL; /* it has said which moment that is */
	return CLI_OK;
}

static void seen(const struct hlk_schedule_row *row, void *ctx)
{
	(void)row;
	*(bool *)ctx = true;
}

static int add_run(struct cli *cli)
{
	const char *name = cli->args.plain[0];
	struct hlk_schedule_spec spec;
	struct hlk_submit_options task;
	bool before = false;
	int code = spec_of(cli, false, &spec, &task);
	if (code == CLI_OK && !task.type)
		code = cli_usage(cli, "--type is missing; name the type of the tasks to submit");
	if (code == CLI_OK)
		code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	(void)hlk_schedule_show(cli->client, name, seen, &before);
	code = hlk_schedule_add(cli->client, name, &spec);
	if (code == HLK_OK && before)
		cli_say("schedule \"%s\" already exists with these settings; nothing was changed", name);
	if (code == HLK_OK)
		code = hlk_schedule_show(cli->client, name, schedule_changed, cli);
	return code == HLK_OK ? CLI_OK : cli_failed(cli, code, "schedule %s", name);
}

static int set_run(struct cli *cli)
{
	const char *name = cli->args.plain[0];
	struct hlk_schedule_spec spec;
	struct hlk_submit_options task;
	int code = spec_of(cli, true, &spec, &task);
	bool change = spec.payload != NULL;
	for (const struct option *option = spec_options; option->name; option++)
		change = change || args_given(&cli->args, option->name);
	if (code == CLI_OK && !change)
		code = cli_usage(cli, "nothing to change in schedule \"%.60s\"; give at least one option", name);
	if (code == CLI_OK)
		code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = hlk_schedule_set(cli->client, name, &spec);
	if (code == HLK_OK)
		code = hlk_schedule_show(cli->client, name, schedule_changed, cli);
	return code == HLK_OK ? CLI_OK : cli_failed(cli, code, "schedule %s", name);
}

static int ls_run(struct cli *cli)
{
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	output_begin(&cli->out, columns, COUNT_OF(columns));
	code = hlk_schedule_list(cli->client, schedule_row, cli);
	if (code != HLK_OK)
		return cli_failed(cli, code, "schedule ls");
	output_end(&cli->out);
	return CLI_OK;
}

static int show_run(struct cli *cli)
{
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = hlk_schedule_show(cli->client, cli->args.plain[0], schedule_one, cli);
	return code == HLK_OK ? CLI_OK : cli_failed(cli, code, "schedule %s", cli->args.plain[0]);
}

static int done(struct cli *cli, int code)
{
	return code == HLK_OK ? CLI_OK : cli_failed(cli, code, "schedule %s", cli->args.plain[0]);
}

static int rm_run(struct cli *cli)
{
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = hlk_schedule_remove(cli->client, cli->args.plain[0]);
	return removal_succeeded(cli, code) ? CLI_OK : done(cli, code);
}

static int pause_run(struct cli *cli)
{
	int code = cli_connect(cli);
	return code == CLI_OK ? done(cli, hlk_schedule_pause(cli->client, cli->args.plain[0], true)) : code;
}

static int resume_run(struct cli *cli)
{
	int code = cli_connect(cli);
	return code == CLI_OK ? done(cli, hlk_schedule_pause(cli->client, cli->args.plain[0], false)) : code;
}

static int run_run(struct cli *cli)
{
	int code = cli_connect(cli);
	return code == CLI_OK ? done(cli, hlk_schedule_run(cli->client, cli->args.plain[0])) : code;
}

const struct command schedule_add_command = {
	"schedule", "add", "NAME", 1, 1, "Create a schedule that submits a task at given times",
	"Adding the same schedule again changes nothing, so a script can repeat the command. A different schedule with the same name is "
	"refused. Each scheduled time fires once, even across broker restarts.\n"
	"The fields of --cron are those of crontab(5). Daylight saving time works as in cron(8). A time that is skipped in spring fires "
	"at the change. A time that occurs twice in autumn fires the first time. If the minute or hour field has a *, the schedule fires "
	"whenever the clock matches. The zone's rules are read from this machine when you run the command.\n"
	"--overlap replace cancels the previous task if it has not finished, as hillock task cancel does. The new task does not wait for "
	"the old one to end.\n"
	"The next and last run of a cron schedule are shown in the schedule's time zone.",
	"hillock schedule add report --cron '0 9 * * mon-fri' --timezone Europe/Berlin --type report.Build\t"
	"Run every weekday at 09:00 in Berlin\n"
	"hillock schedule add beat --every 30s --type health.Check --overlap skip\tRun every 30 seconds, one task at a time\n"
	"hillock schedule add launch --at '2026-12-24 18:00' --type mail.Send -p '{\"to\":\"all\"}'\tRun once",
	spec_options, add_run,
};
const struct command schedule_set_command = {
	"schedule", "set", "NAME", 1, 1, "Change some settings of a schedule, and keep the others",
	"The run times stay the same unless you change them. A new --every counts from now. The count of runs is reset.",
	"hillock schedule set nightly --cron '0 4 * * *'\tChange only the time\n"
	"hillock schedule set beat --payload '' --priority 9\tChange the task, and keep the times",
	spec_options, set_run,
};
const struct command schedule_ls_command = {
	"schedule", "ls", "", 0, 0, "List schedules and their next run times", NULL, "hillock schedule ls\tList all schedules", NULL,
	ls_run,
};
const struct command schedule_show_command = {
	"schedule", "show", "NAME", 1, 1, "Show a schedule, with the payload and options of its tasks", NULL,
	"hillock schedule show nightly\tSee what it submits, and its last and next run", NULL, show_run,
};
const struct command schedule_rm_command = {
	"schedule", "rm", "NAME", 1, 1, "Remove a schedule, and keep the tasks that it has submitted",
	NULL, "hillock schedule rm nightly\tStop all future runs",
	removal_options, rm_run,
};
const struct command schedule_pause_command = {
	"schedule", "pause", "NAME", 1, 1, "Pause a schedule", NULL,
	"hillock schedule pause nightly\tSkip all runs until you resume it", NULL,
	pause_run,
};
const struct command schedule_resume_command = {
	"schedule", "resume", "NAME", 1, 1, "Resume a paused schedule", NULL,
	"hillock schedule resume nightly\tContinue with the next scheduled time", NULL,
	resume_run,
};
const struct command schedule_run_command = {
	"schedule", "run", "NAME", 1, 1, "Submit a schedule's task now, in addition to its regular runs",
	NULL, "hillock schedule run nightly\tRun it immediately",
	NULL, run_run,
};
