/* tools/cmd/queue/queue_flow.c: `hillock queue limit`, `unlimit`, `pause-key`, `resume-key`, `keys` and `demand`. */
#include "queue_flow.h"

#include "queue_settings.h"
#include "tools/cmd/served.h"
#include "wire/base/rate.h"
#include "wire/msg/msg_flow.h"
#include "tools/cmd/removal.h"

/* ---- exceptions ---- */

/* An inherited value is left out. As in the settings of a queue, 0 means no limit. */
static json_t *limit_json(const struct hlk_key_limit *l)
{
	const struct { const char *name; int64_t value; } fields[] = {
		{ "concurrency", l->concurrency }, { "rate", l->rate }, { "rate_period_ms", l->rate_period_ms }, { "burst", l->burst },
		{ "weight", l->weight },
	};
	json_t *object = json_object();
	output_set_bytes(object, "pattern", l->pattern, strlen(l->pattern));
	for (size_t i = 0; i < COUNT_OF(fields); i++)
		if (fields[i].value != 0)
			cli_set(object, fields[i].name, json_integer(MAX_OF(fields[i].value, 0)));
	return object;
}

static void add_limit_object(const struct hlk_key_limit *limit, void *list)
{
	(void)json_array_append_new(list, limit_json(limit));
}

/* In the form of the arguments of `queue limit`. */
static void add_limit_text(const struct hlk_key_limit *l, void *list)
{
	char concurrency[48] = "", rate[RATE_TEXT] = "", burst[48] = "", weight[48] = "";
	json_t *object = limit_json(l);
	if (l->concurrency)
		(void)snprintf(concurrency, sizeof concurrency, " --concurrency %lld", (long long)MAX_OF(l->concurrency, 0));
	if (l->rate)
		rate_format(l->rate, l->rate_period_ms, rate);
	if (l->burst)
		(void)snprintf(burst, sizeof burst, " --burst %lld", (long long)l->burst);
	if (l->weight)
		(void)snprintf(weight, sizeof weight, " --weight %lld", (long long)l->weight);
	(void)json_array_append_new(list, json_sprintf("%s%s%s%s%s%s", json_string_value(json_object_get(object, "pattern")), concurrency,
						       l->rate ? " --rate " : "", rate, burst, weight));
	json_decref(object);
}

int queue_limits_read(struct cli *cli, const char *queue, bool as_text, json_t *out)
{
	int code = hlk_queue_limits(cli->client, queue, as_text ? add_limit_text : add_limit_object, out);
	return code == HLK_UNSUPPORTED ? HLK_OK : code; /* such a broker cannot have any */
}

static const struct option limit_options[] = {
	{ "concurrency", OPTION_COUNT, 0, "N", NULL, 0, INT32_MAX, "Limit on the tasks of one key that workers hold at once. 0: no limit" },
	{ "rate", OPTION_TEXT, 0, "N/PERIOD", NULL, 0, 0, "Limit on the deliveries of one key per period, such as 10/min. 0 or off: no limit" },
	{ "burst", OPTION_COUNT, 0, "N", NULL, 1, INT32_MAX, "With --rate, the deliveries at once after an idle time. Default: its count" },
	{ "weight", OPTION_COUNT, 0, "N", NULL, 1, FLOW_WEIGHT_MAX, "Share of worker time of one key, in a queue with --fair key. Default: 1" },
	{ 0 },
};

static int limit_run(struct cli *cli)
{
	static const struct column fields[] = {
		{ "pattern", "pattern", COLUMN_TEXT }, { "concurrency", "concurrency", COLUMN_NUMBER }, { "rate", "rate", COLUMN_RATE },
		{ "burst", "burst", COLUMN_NUMBER },   { "weight", "weight", COLUMN_NUMBER },
	};
	const struct args *args = &cli->args;
	struct hlk_key_limit limit = { .pattern = args->plain[1], .concurrency = (int64_t)args_number(args, "concurrency"),
				       .burst = (int64_t)args_number(args, "burst"), .weight = (int64_t)args_number(args, "weight") };
	int64_t count, period_ms;
	int code = rate_option_parse(cli, "rate", &count, &period_ms);
	if (code != CLI_OK)
		return code;
	if (args_given(args, "concurrency") && limit.concurrency == 0)
		limit.concurrency = HLK_UNLIMITED;
	limit.rate = count == 0 ? HLK_UNLIMITED : MAX_OF(count, 0);
	limit.rate_period_ms = count > 0 ? period_ms : 0;
	if (limit.burst > 0 && limit.rate <= 0)
		return cli_usage(cli, "--burst needs --rate");
	if (limit.concurrency == 0 && limit.rate == 0 && limit.weight == 0)
		return cli_usage(cli, "give --concurrency, --rate or --weight; to remove an exception, use queue unlimit");
	code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = hlk_queue_limit(cli->client, args->plain[0], &limit);
	if (code != HLK_OK)
		return cli_failed(cli, code, "queue %s", args->plain[0]);
	output_one(&cli->out, fields, COUNT_OF(fields), limit_json(&limit));
	return CLI_OK;
}

const struct command queue_limit_command = {
	"queue", "limit", "QUEUE PATTERN", 2, 2, "Give some flow keys other limits or another weight than the queue's",
	"PATTERN is a flow key, or a prefix followed by *. Each matching key has the limits for itself. An exact key takes precedence over a "
	"prefix, and a longer prefix over a shorter one.\n"
	"The command replaces the whole exception with this pattern. A value that you omit comes from the next less specific pattern, and "
	"finally from the queue. hillock queue show lists the exceptions.",
	"hillock queue limit mail acme --concurrency 20 --weight 3\tGive one customer more workers\n"
	"hillock queue limit mail 'trial-*' --rate 100/d --burst 5\tLimit each trial account",
	limit_options, limit_run,
};

static int unlimit_run(struct cli *cli)
{
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = hlk_queue_unlimit(cli->client, cli->args.plain[0], cli->args.plain[1]);
	return removal_succeeded(cli, code) ? CLI_OK : cli_failed(cli, code, "queue %s", cli->args.plain[0]);
}

const struct command queue_unlimit_command = {
	"queue", "unlimit", "QUEUE PATTERN", 2, 2, "Remove an exception, so that the queue's own per-key limits apply again", NULL,
	"hillock queue unlimit mail 'trial-*'\tRemove the exception with exactly this pattern", removal_options, unlimit_run,
};

/* ---- keys ---- */

static int set_paused(struct cli *cli, bool paused)
{
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = hlk_queue_pause_key(cli->client, cli->args.plain[0], cli->args.plain[1], paused);
	return code == HLK_OK ? CLI_OK : cli_failed(cli, code, "queue %s", cli->args.plain[0]);
}

static int pause_key_run(struct cli *cli) { return set_paused(cli, true); }
static int resume_key_run(struct cli *cli) { return set_paused(cli, false); }

const struct command queue_pause_key_command = {
	"queue", "pause-key", "QUEUE KEY", 2, 2, "Stop delivering the tasks of one flow key, but keep accepting new ones",
	"Tasks that workers have received still run. The pause lasts until queue resume-key or queue resume, also across restarts.",
	"hillock queue pause-key hooks acme\tHold one customer's tasks while the others go on", NULL, pause_key_run,
};

const struct command queue_resume_key_command = {
	"queue", "resume-key", "QUEUE KEY", 2, 2, "End the pause of one flow key, whether an operator or a worker began it", NULL,
	"hillock queue resume-key hooks acme\tIts tasks can start immediately", NULL, resume_key_run,
};

static void key_row(const struct hlk_key_row *row, void *ctx)
{
	json_t *object = json_object();
	output_set_bytes(object, "key", row->key, strlen(row->key));
	cli_set(object, "running", cli_integer(row->running));
	cli_set(object, "waiting", cli_integer(row->waiting));
	cli_set(object, "held", json_string(row->held));
	cli_set(object, "paused_until_ms", cli_integer(row->paused_until_ms));
	cli_set(object, "concurrency", cli_integer(row->concurrency));
	cli_set(object, "rate", cli_integer(row->rate));
	cli_set(object, "rate_period_ms", cli_integer(row->rate_period_ms));
	cli_set(object, "burst", cli_integer(row->burst));
	cli_set(object, "weight", cli_integer(row->weight));
	output_row(&((struct cli *)ctx)->out, object);
}

static int keys_run(struct cli *cli)
{
	static const struct column columns[] = {
		{ "key", "KEY", COLUMN_TEXT }, { "running", "RUNNING", COLUMN_NUMBER }, { "waiting", "WAITING", COLUMN_NUMBER },
		{ "held", "HELD BY", COLUMN_TEXT }, { "concurrency", "CONCURRENCY", COLUMN_NUMBER | COLUMN_SECONDARY },
		{ "rate", "RATE", COLUMN_RATE | COLUMN_SECONDARY }, { "weight", "WEIGHT", COLUMN_NUMBER | COLUMN_MINOR },
		{ "paused_until_ms", "PAUSED UNTIL", COLUMN_TIME },
	};
	const struct args *args = &cli->args;
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	output_begin(&cli->out, columns, COUNT_OF(columns));
	code = hlk_queue_keys(cli->client, args->plain[0], args_text(args, "flow-key"), (uint32_t)args_number(args, "limit"), key_row, cli);
	if (code != HLK_OK)
		return cli_failed(cli, code, "queue %s", args->plain[0]);
	output_end(&cli->out);
	return CLI_OK;
}

static const struct option keys_options[] = {
	{ "flow-key", OPTION_TEXT, 0, "KEY", NULL, 0, 0, "Show only this key, even if it has no tasks" },
	{ "limit", OPTION_COUNT, 'n', "N", "100", 1, 1000, "Print at most this many keys" },
	{ 0 },
};

const struct command queue_keys_command = {
	"queue", "keys", "QUEUE", 1, 1, "List the busiest flow keys of a queue, with the limits that apply to them",
	"The list is drawn from the 4,096 keys that were served most recently. It is empty if you may not see the type of every task in "
	"the queue.",
	"hillock queue keys mail --limit 10\tFind the customers with the most tasks\n"
	"hillock queue keys mail --flow-key acme\tShow which limits apply to one key",
	keys_options, keys_run,
};

/* ---- demand ---- */

static void set_counts(json_t *object, const struct hlk_demand *d)
{
	cli_set(object, "demand", cli_integer(d->demand));
	cli_set(object, "startable", cli_integer(d->startable));
	cli_set(object, "running", cli_integer(d->running));
}

static void add_requirement(const struct hlk_demand *d, void *list)
{
	json_t *object = json_object();
	output_set_bytes(object, "require", d->requirements, strlen(d->requirements));
	set_counts(object, d);
	(void)json_array_append_new(list, object);
}

/* Prints a table only if some task has a requirement. */
static void print_requirements(struct cli *cli, const json_t *list)
{
	static const struct column columns[] = {
		{ "demand", "DEMAND", COLUMN_NUMBER }, { "startable", "STARTABLE", COLUMN_NUMBER }, { "running", "RUNNING", COLUMN_NUMBER },
		{ "require", "REQUIREMENT", COLUMN_LONG },
	};
	if (json_array_size(list) <= 1 && json_string_length(json_object_get(json_array_get(list, 0), "require")) == 0)
		return;
	output_note(&cli->out, "%s", "");
	output_begin(&cli->out, columns, COUNT_OF(columns));
	for (size_t i = 0; i < json_array_size(list); i++)
		output_row(&cli->out, json_incref(json_array_get(list, i)));
	output_end(&cli->out);
}

static int demand_run(struct cli *cli)
{
	static const struct column fields[] = {
		{ "demand", "demand", COLUMN_NUMBER }, { "startable", "could start now", COLUMN_NUMBER }, { "running", "running", COLUMN_NUMBER },
	};
	const struct hlk_demand_query query = { .queue = cli->args.plain[0], .requirements = args_text(&cli->args, "require"),
						.worker_params = args_text(&cli->args, "worker-params") };
	struct hlk_demand total;
	if (query.requirements && query.worker_params)
		return cli_usage(cli, "give either --require or --worker-params, not both");
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	json_t *list = json_array();
	code = hlk_queue_demand(cli->client, &query, &total, add_requirement, list);
	if (code == HLK_OK) {
		json_t *object = json_object();
		output_set_bytes(object, "queue", query.queue, strlen(query.queue));
		set_counts(object, &total);
		cli_set(object, "requirements", json_incref(list));
		cli_set(object, "unlisted", cli_integer(total.unlisted));
		output_one(&cli->out, fields, COUNT_OF(fields), object);
	}
	if (code == HLK_OK && !served && cli->out.format == OUTPUT_TABLE) {
		print_requirements(cli, list);
		if (total.unlisted > 0)
			cli_say("%llu requirements are counted but not listed", (unsigned long long)total.unlisted);
	}
	json_decref(list);
	return code == HLK_OK ? CLI_OK : cli_failed(cli, code, "queue %s", query.queue);
}

static const struct option demand_options[] = {
	{ "require", OPTION_TEXT, 0, "PREDICATE", NULL, 0, 0, "Count only the tasks that were submitted with this requirement" },
	{ "worker-params", OPTION_ANY, 0, "K=V,...", NULL, 0, 0,
	  "Count only the tasks that a worker with these parameters could take. An empty value means a worker without parameters" },
	{ 0 },
};

const struct command queue_demand_command = {
	"queue", "demand", "QUEUE", 1, 1, "Count the tasks that could start now plus those running, for an autoscaler",
	"Tasks that wait for a time, another task, an ordering key, a limit or a pause are not counted, because more workers would not "
	"start them. A queue that does not exist has a demand of 0.",
	"hillock queue demand train\tShow the total, and the demand for each requirement\n"
	"hillock queue demand train --worker-params gpu=H100,vram_gb=80 -o json | jq .demand\tCount the work for one kind of worker",
	demand_options, demand_run,
};
