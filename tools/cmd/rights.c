/* tools/cmd/rights.c: see rights.h. Also `hillock acl mine`, by which the console decides what to offer. */
#include "rights.h"

#include "clientlib/client/login.h"

static const char *const verbs[] = { "submit", "serve", "publish", "subscribe", "call", "monitor", "see", "control", "admin" };

struct rights { char verbs[128], vnet[65]; bool unrestricted; };

static void take_verbs(const struct hlk_access_row *row, void *ctx)
{
	struct rights *r = ctx;
	(void)snprintf(r->verbs, sizeof r->verbs, "%s", row->verbs);
	(void)snprintf(r->vnet, sizeof r->vnet, "%s", row->vnet);
}

static void take_verdict(const struct hlk_access_row *row, void *allowed) { *(bool *)allowed = !row->denies; }

static int rights_read(struct hlk *c, struct rights *r)
{
	*r = (struct rights){ .unrestricted = !hlk_principal(c)[0] || strcmp(hlk_principal(c), "local") == 0 };
	return r->unrestricted ? HLK_OK : login_verbs(c, take_verbs, r);
}

static int rights_test(struct hlk *c, const struct rights *r, const char *verb, const char *target, bool *allowed)
{
	const struct hlk_rule question = { .principal = hlk_principal(c), .verbs = verb, .target = target, .vnet = r->vnet };
	*allowed = r->unrestricted || strcmp(r->verbs, "*") == 0 || strstr(r->verbs, verb); /* no verb is part of another's name */
	return *allowed && target && !r->unrestricted ? hlk_rule_test(c, &question, take_verdict, allowed) : HLK_OK;
}

bool rights_lack(struct hlk *client, const char *verb, const char *target)
{
	struct rights r;
	bool allowed;
	return rights_read(client, &r) == HLK_OK && rights_test(client, &r, verb, target, &allowed) == HLK_OK && !allowed;
}

static int mine_run(struct cli *cli)
{
	static const struct column fields[] = {
		{ "vnet", "namespace", COLUMN_TEXT }, { "verbs", "verbs", COLUMN_TEXT }, { "allowed", "allowed", COLUMN_TEXT } };
	struct rights r;
	bool allowed;
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	json_t *mine = json_array(), *passed = json_array(), *object = json_pack("{soso}", "verbs", mine, "allowed", passed);
	code = rights_read(cli->client, &r);
	for (size_t i = 0; code == HLK_OK && i < COUNT_OF(verbs); i++)
		if (rights_test(cli->client, &r, verbs[i], NULL, &allowed) == HLK_OK && allowed)
			(void)json_array_append_new(mine, json_string(verbs[i]));
	for (uint32_t i = 0; code == HLK_OK && i < cli->args.list_count; i++) {
		char verb[16];
		const char *test = cli->args.list[i], *colon = strchr(test, ':');
		(void)snprintf(verb, sizeof verb, "%.*s", colon ? (int)(colon - test) : 0, test);
		size_t known = 0;
		while (known < COUNT_OF(verbs) && strcmp(verbs[known], verb) != 0)
			known++;
		if (known == COUNT_OF(verbs) || !colon[1]) {
			json_decref(object);
			return cli_usage(cli, "invalid test \"%.60s\": expected VERB:TARGET, such as control:mail", test);
		}
		code = rights_test(cli->client, &r, verb, colon + 1, &allowed);
		if (code == HLK_OK && allowed)
			(void)json_array_append_new(passed, json_string(test));
	}
	if (code != HLK_OK) {
		json_decref(object);
		return cli_failed(cli, code, "acl mine");
	}
	cli_set(object, "vnet", json_string(r.vnet[0] ? r.vnet : cli->connect.vnet ? cli->connect.vnet : "default"));
	output_one(&cli->out, fields, COUNT_OF(fields), object);
	return CLI_OK;
}

static const struct option mine_options[] = {
	{ "test", OPTION_LIST, 0, "VERB:TARGET", NULL, 0, 0, "List this pair under \"allowed\" if you have the verb on the target. Repeatable" },
	{ 0 },
};

const struct command acl_mine_command = {
	"acl", "mine", "", 0, 0, "Show the verbs that you have on at least one name of the namespace",
	"If authentication is on, this needs a broker of version 0.4.0.",
	"hillock acl mine\tShow your verbs\n"
	"hillock acl mine --test control:mail --test see:billing\tAlso check two queues", mine_options, mine_run,
};
