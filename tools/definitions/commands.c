/* tools/definitions/commands.c: `hillock export` and `hillock apply`.
 *
 *   export: broker -> snapshot -> file          apply: file -> snapshot -> plan -> execute -> report
 *
 * 1. export prints nothing until it has read everything. apply changes nothing until it has checked everything. */
#include "tools/cmd/commands.h"

#include "check.h"
#include "claims.h"
#include "execute.h"
#include "file.h"
#include "report.h"
#include "tools/cmd/output/outlet.h"

/* CLI_OK or CLI_USAGE. *vnet is NULL for the whole broker. */
static int selected_vnet(const struct cli *cli, const char **vnet)
{
	*vnet = cli->connect.vnet && cli->connect.vnet[0] ? cli->connect.vnet : NULL;
	if (*vnet && !def_vnet_ok(span_str(*vnet)))
		return cli_usage(cli, "--namespace: expected a name of at most %d bytes, without / and *", VNET_BYTES);
	return CLI_OK;
}

/* A setting is omitted only if both this broker and one without configuration have it as their default. The file then means the same
 * on both. */
static void trim_for_export(struct snapshot *snapshot)
{
	json_t **of = snapshot->defs.of, *object;
	const char *key;
	void *next;
	struct def queue;
	const struct queue_settings stock = QUEUE_SETTINGS_BASE;
	for (void *at = json_object_iter(of[DEF_QUEUE]); at; at = json_object_iter_next(of[DEF_QUEUE], at)) {
		def_load(&queue, DEF_QUEUE, json_object_iter_value(at));
		def_omit_settings(&queue, &snapshot->defaults, &stock);
		ENSURE(json_object_iter_set_new(of[DEF_QUEUE], at, def_write(&queue)) == 0);
		def_free(&queue);
	}
	json_object_foreach_safe(of[DEF_SCHEDULE], next, key, object)
		if (schedule_is_over(object))
			(void)json_object_del(of[DEF_SCHEDULE], key);
	json_object_foreach(snapshot->old_fingerprints, key, object)
		cli_say("note: %s also accepts the fingerprints of earlier schemas. The broker does not keep those schemas, so the file has "
			"only the current one", def_label(DEF_TYPE, json_object_get(of[DEF_TYPE], key)).text);
}

static int export_run(struct cli *cli)
{
	struct defs everything = { .vnet = NULL };
	struct snapshot snapshot = { .old_broker = false };
	struct remote remote;
	struct buf text = { NULL, 0, 0 };
	int code = selected_vnet(cli, &everything.vnet);
	for (enum def_kind kind = 0; kind < DEF_KINDS; kind++)
		everything.of[kind] = !everything.vnet || def_in_vnet(kind) ? json_object() : NULL;
	if (code == CLI_OK)
		code = remote_open(&remote, cli, everything.vnet);
	if (code == CLI_OK)
		code = snapshot_read(&snapshot, &remote, &everything, true);
	if (code == CLI_OK) {
		trim_for_export(&snapshot);
		for (enum def_kind kind = 0; kind < DEF_KINDS; kind++)
			if (!everything.of[kind]) {
				json_decref(snapshot.defs.of[kind]);
				snapshot.defs.of[kind] = NULL;
			}
		file_write(&snapshot.defs, cli->out.format == OUTPUT_JSONL, &text);
		(void)fwrite(text.data, 1, text.len, outlet_stream());
	}
	buf_free(&text);
	snapshot_free(&snapshot);
	defs_free(&everything);
	return code;
}

static int refused(const struct problems *problems, int code)
{
	if (problems->count > PROBLEMS_SHOWN)
		cli_say("%s: %u more problems", problems->file, problems->count - PROBLEMS_SHOWN);
	cli_say("nothing was changed");
	return code;
}

static int run_plan(struct cli *cli, struct plan *plan, struct remote *remote)
{
	bool dry_run = args_number(&cli->args, "dry-run") != 0;
	const char *token = NULL;
	if (!plan_make(plan))
		return refused(plan->problems, CLI_REFUSED);
	int code = claims_check(plan, remote);
	if (code != CLI_OK)
		return refused(plan->problems, code);
	if (plan->snapshot->old_broker && json_object_size(plan->wanted->of[DEF_QUEUE]) > 0)
		cli_say("note: a broker of version 0.2.0 does not report its queue_* settings. Options that the file omits get the built-in defaults");
	for (size_t i = 0; i < json_array_size(plan->notes); i++)
		cli_say("note: %s", json_string_value(json_array_get(plan->notes, i)));
	code = dry_run ? CLI_OK : plan_execute(plan, remote, &token);
	bool changed = plan_report(cli, plan, dry_run, token);
	if (token)
		cli_say("this token is shown once: keep it in a file that only you can read, and pass that with --token-file");
	if (code != CLI_OK)
		cli_say(changed ? "the file was applied in part; run the command again to apply the rest" : "nothing was changed");
	return code != CLI_OK && changed ? CLI_PARTIAL : code;
}

static int apply_file(struct cli *cli, const struct defs *wanted, struct problems *problems)
{
	struct snapshot snapshot = { .old_broker = false };
	struct remote remote;
	struct plan plan = { .wanted = wanted, .snapshot = &snapshot, .remote = &remote, .problems = problems,
			     .prune = args_number(&cli->args, "prune") != 0, .delete_tasks = args_number(&cli->args, "delete-tasks") != 0 };
	size_t count = 0;
	for (enum def_kind kind = 0; kind < DEF_KINDS; kind++)
		count += json_object_size(wanted->of[kind]);
	if (plan.prune && count == 0 && !args_number(&cli->args, "allow-empty")) {
		(void)problem(problems, "the file has no definitions, so --prune could remove everything. Add --allow-empty if you want that");
		return refused(problems, CLI_REFUSED);
	}
	int code = remote_open(&remote, cli, wanted->vnet);
	if (code == CLI_OK)
		code = snapshot_read(&snapshot, &remote, wanted, plan.prune);
	code = code == CLI_OK ? run_plan(cli, &plan, &remote) : refused(problems, code);
	if (plan.first_admin)
		cli->connect.token = NULL; /* it belongs to the plan */
	plan_free(&plan);
	snapshot_free(&snapshot);
	return code;
}

static int apply_run(struct cli *cli)
{
	const struct args *args = &cli->args;
	const char *path = args_text(args, "file"), *vnet;
	struct defs wanted;
	if (!path)
		return cli_usage(cli, "-f FILE is missing; use -f - to read standard input");
	if (!args_number(args, "prune") && (args_number(args, "delete-tasks") || args_number(args, "allow-empty")))
		return cli_usage(cli, "--delete-tasks and --allow-empty need --prune");
	if (selected_vnet(cli, &vnet) != CLI_OK)
		return CLI_USAGE;
	struct problems problems = { .file = strcmp(path, "-") == 0 ? "standard input" : path };
	json_t *memory = json_array();
	int code = file_read(path, vnet, memory, &wanted, &problems) ? apply_file(cli, &wanted, &problems) : refused(&problems, CLI_USAGE);
	defs_free(&wanted);
	json_decref(memory);
	return code;
}

static const struct option apply_options[] = {
	{ "file", OPTION_TEXT, 'f', "FILE", NULL, 0, 0, "JSON file with the definitions. Use - for standard input" },
	{ "dry-run", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Print the changes without making them" },
	{ "prune", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Also remove definitions that the file lacks, of each kind that it has a section for" },
	{ "delete-tasks", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Let --prune remove queues that hold waiting or dead tasks, with those tasks" },
	{ "allow-empty", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Let --prune use a file that has no definitions" },
	{ 0 },
};

const struct command export_command = {
	"export", NULL, "", 0, 0, "Print the broker's definitions as JSON, without secrets",
	"The output has the types, queues, bindings, subscriptions, schedules, principals, rules and worker blocks of all namespaces. It "
	"is sorted, and omits default values. You must be an administrator, and a member of each namespace that has queues or schedules.\n"
	"With --namespace, the output has only the queues, bindings, subscriptions and schedules of that namespace. Any member can "
	"export those. The command fails if a rule hides objects from you.",
	"hillock export > definitions.json\tExport the whole broker, to keep in git\n"
	"hillock export --namespace shop > shop.json\tExport one namespace",
	NULL, export_run,
};

const struct command apply_command = {
	"apply", NULL, "", 0, 0, "Make the broker match a definitions file",
	"The file has the format that hillock export writes. It is checked completely before the first change. An option that it omits "
	"returns to its default, and a second run changes nothing. --prune never removes your own principal or the last administrator.\n"
	"The file can have up to 256 MiB and 2,000,000 JSON values.\n"
	"If the file adds the broker's first principal, the command prints a token for one of the file's administrators.\n"
	"Exit code 3 means that only a part was applied. The output shows which part, and you can run the command again.",
	"hillock apply -f definitions.json --dry-run\tShow what would change\n"
	"hillock apply -f definitions.json --prune\tAlso remove what the file lacks\n"
	"hillock export --context staging | hillock apply -f - --context production\tCopy the definitions of another broker",
	apply_options, apply_run,
};
