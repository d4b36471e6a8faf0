/* tools/cmd/acl.c: `hillock acl`: the rules of permission, and why something is or is not allowed.
 *
 * Data flow: arguments -> hlk_rule_*; rows -> output. */
#include "commands.h"
#include "removal.h"

static json_t *rule_json(const struct hlk_access_row *row)
{
	json_t *object = json_object();
	cli_set(object, "effect", json_string(row->denies ? "deny" : "allow"));
	cli_set(object, "principal", json_string(row->name));
	cli_set(object, "verbs", json_string(row->verbs));
	cli_set(object, "target", json_string(row->target));
	cli_set(object, "vnet", json_string(row->vnet));
	return object;
}

static const struct column columns[] = {
	{ "effect", "EFFECT", COLUMN_TEXT }, { "principal", "PRINCIPAL", COLUMN_TEXT }, { "verbs", "VERBS", COLUMN_TEXT },
	{ "target", "TARGET", COLUMN_TEXT }, { "vnet", "NAMESPACE", COLUMN_TEXT },
};

static void rule_row(const struct hlk_access_row *row, void *ctx)
{
	output_row(&((struct cli *)ctx)->out, rule_json(row));
}

static void say_if_rules_have_no_effect(const struct cli *cli)
{
	if (hlk_broker_open(cli->client))
		cli_say("authentication is off, so rules have no effect; hillock principal add NAME --admin turns it on");
}

static int ls_run(struct cli *cli)
{
	int code = cli_connect_vnet(cli, NULL, "");
	if (code != CLI_OK)
		return code;
	output_begin(&cli->out, columns, COUNT_OF(columns));
	code = hlk_rule_list(cli->client, rule_row, cli);
	if (code != HLK_OK)
		return cli_failed(cli, code, "acl ls");

	const bool has_rules = cli->out.rows > 0;
	output_end(&cli->out);
	if (has_rules)
		say_if_rules_have_no_effect(cli);
	return CLI_OK;
}

static int rule_of(struct cli *cli, uint32_t from, struct hlk_rule *out)
{
	out->principal = cli->args.plain[from];
	out->verbs = cli->args.plain[from + 1];
	out->target = cli->args.plain[from + 2];
	out->vnet = args_text(&cli->args, "vnet");
	return cli_connect_vnet(cli, NULL, "");
}

static int add_run(struct cli *cli)
{
	const char *effect = cli->args.plain[0];
	struct hlk_rule rule = { .denies = strcmp(effect, "deny") == 0 };
	if (!rule.denies && strcmp(effect, "allow") != 0)
		return cli_usage(cli, "invalid effect \"%.60s\": expected allow or deny", effect);
	int code = rule_of(cli, 1, &rule);
	if (code != CLI_OK)
		return code;
	code = hlk_rule_add(cli->client, &rule);
	if (code != HLK_OK)
		return cli_failed(cli, code, "acl add");

	say_if_rules_have_no_effect(cli);
	return CLI_OK;
}

static int rm_run(struct cli *cli)
{
	struct hlk_rule rule = { .denies = false };
	int code = rule_of(cli, 0, &rule);
	if (code != CLI_OK)
		return code;
	code = hlk_rule_remove(cli->client, &rule);
	return removal_succeeded(cli, code) ? CLI_OK : cli_failed(cli, code, "acl rm");
}

struct answer { struct cli *cli; bool denied; };

static const struct column test_fields[] = {
	{ "allowed", "allowed", COLUMN_TEXT }, { "why", "why", COLUMN_TEXT }, { "rule", "rule", COLUMN_TEXT },
};

static void test_one(const struct hlk_access_row *row, void *ctx)
{
	struct answer *a = ctx;
	char rule[1024] = "";
	json_t *object = json_object();
	a->denied = row->denies;
	if (row->target[0])
		(void)snprintf(rule, sizeof rule, "%s %s %s %s in %s", row->denies ? "deny" : "allow", row->name, row->verbs, row->target,
			       row->vnet);
	cli_set(object, "allowed", json_boolean(!row->denies));
	cli_set(object, "why", json_string(row->why));
	cli_set(object, "rule", json_string(rule));
	output_one(&a->cli->out, test_fields, COUNT_OF(test_fields), object);
}

static int test_run(struct cli *cli)
{
	struct answer a = { cli, false };
	struct hlk_rule rule = { .denies = false };
	int code = rule_of(cli, 0, &rule);
	if (code != CLI_OK)
		return code;
	code = hlk_rule_test(cli->client, &rule, test_one, &a);
	if (code != HLK_OK)
		return cli_failed(cli, code, "acl test");
	return a.denied ? CLI_REFUSED : CLI_OK;
}

const struct command acl_ls_command = {
	"acl", "ls", "", 0, 0, "List permission rules", NULL, "hillock acl ls\tList all rules", NULL, ls_run,
};
const struct command acl_add_command = {
	"acl", "add", "allow|deny PRINCIPAL VERBS TARGET", 4, 4, "Add a permission rule, or change the effect of an existing one",
	"VERBS is * or a comma-separated list of submit, serve, publish, subscribe, call, monitor, see, control and admin. TARGET is a "
	"type or a queue. PRINCIPAL, TARGET and --namespace each take a name, or a prefix written as NAME*.\n"
	"If several rules match, the most specific one decides. Rules are compared by principal, then target, then namespace, then "
	"number of verbs. In a tie, deny wins. If no rule matches, a principal may do everything except admin in its own namespaces, and "
	"nothing in others. Changes apply to open sessions immediately. While authentication is off, rules have no effect.\n"
	"The verb use is not part of *. It opens TARGET to a principal of another namespace, which logs in with --namespace as a guest. "
	"A guest may find, call and submit TARGET, and may wait for, show and cancel its own tasks.",
	"hillock acl add allow bob use imaging.resize --namespace lab\tOpen one function to a guest\n"
	"hillock acl add deny 'web-*' serve '*'\tStop web servers from acting as workers\n"
	"hillock acl add allow audit see '*' --namespace '*'\tLet an auditor look up objects of every namespace by ID",
	NULL, add_run,
};
const struct command acl_rm_command = {
	"acl", "rm", "PRINCIPAL VERBS TARGET", 3, 3, "Remove the rule with exactly this principal, these verbs and this target", NULL,
	"hillock acl rm 'web-*' serve '*'\tRemove one rule", removal_options, rm_run,
};
const struct command acl_test_command = {
	"acl", "test", "PRINCIPAL VERB TARGET", 3, 3, "Check whether an operation is allowed, and show the rule that decides",
	"The exit code is 0 if the operation is allowed, and 5 if it is denied.",
	"hillock acl test web-1 serve media.v1.Transcode\tCheck whether web-1 may process this type", NULL,
	test_run,
};
