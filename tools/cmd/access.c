/* tools/cmd/access.c: `hillock principal` and `hillock token`: who there is, and what they show.
 *
 * Data flow: options -> hlk_principal_*, hlk_token_*; rows -> output. A secret goes to stdout once and nowhere else. */
#include "commands.h"
#include "progress.h"
#include "served.h"
#include "wire/msg/msg.h"
#include "removal.h"

#include <inttypes.h>
#include <time.h>

static json_t *texts(const char *const *from, size_t count)
{
	char line[ACCESS_CLAIMS * (LIMIT_NAME_BYTES + 1) + 1] = "";
	size_t len = 0;
	for (size_t i = 0; i < count && len < sizeof line - 1; i++)
		len += (size_t)snprintf(line + len, sizeof line - len, "%s%s", i ? "," : "", from[i]);
	return json_string(line);
}

/* "sessions=10,bytes-rate=none" */
static json_t *limits_text(const struct hlk_limit *limits, size_t count, bool used)
{
	char line[512] = "";
	size_t len = 0;
	for (size_t i = 0; i < count && len < sizeof line - 1; i++) {
		len += (size_t)snprintf(line + len, sizeof line - len, "%s%s=", i ? "," : "", limits[i].name);
		len = MIN_OF(len, sizeof line - 1);
		len += (size_t)(limits[i].value == 0 && !used ? snprintf(line + len, sizeof line - len, "none")
			      : snprintf(line + len, sizeof line - len, "%" PRIu64, limits[i].value));
	}
	return json_string(line);
}

static json_t *principal_json(const struct hlk_access_row *row)
{
	json_t *object = json_object();
	char uids[128] = "";
	size_t len = 0;
	for (size_t i = 0; i < row->uid_count && len < sizeof uids - 12; i++)
		len += (size_t)snprintf(uids + len, sizeof uids - len, "%s%u", i ? "," : "", row->uids[i]);
	cli_set(object, "name", json_string(row->name));
	cli_set(object, "vnets", texts(row->vnets, row->vnet_count));
	cli_set(object, "certificates", texts(row->certificates, row->certificate_count));
	if (row->claim_count > 0)
		cli_set(object, "claims", texts(row->claims, row->claim_count));
	cli_set(object, "uids", json_string(uids));
	cli_set(object, "disabled", json_boolean(row->disabled));
	cli_set(object, "created_ms", cli_integer(row->created_ms));
	cli_set(object, "limits", limits_text(row->limits, row->limit_count, false));
	cli_set(object, "used", limits_text(row->used, row->used_count, true));
	return object;
}

static const struct column principal_columns[] = {
	{ "name", "NAME", COLUMN_TEXT }, { "vnets", "NAMESPACES", COLUMN_TEXT },
	{ "certificates", "CERTIFICATES", COLUMN_TEXT | COLUMN_SECONDARY }, { "uids", "UIDS", COLUMN_TEXT | COLUMN_SECONDARY },
	{ "disabled", "DISABLED", COLUMN_TEXT }, { "created_ms", "CREATED", COLUMN_TIME | COLUMN_MINOR },
	{ "limits", "LIMITS", COLUMN_TEXT | COLUMN_MINOR }, { "used", "USED", COLUMN_TEXT | COLUMN_MINOR },
	{ "claims", "CLAIMS", COLUMN_WRAPPED },
};

static void principal_row(const struct hlk_access_row *row, void *ctx)
{
	struct cli *cli = ctx;
	output_row(&cli->out, principal_json(row));
}

static json_t *token_json(const struct hlk_access_row *row)
{
	json_t *object = json_object();
	char number[24];
	(void)snprintf(number, sizeof number, "%016" PRIx64, row->token);
	cli_set(object, "token", json_string(row->token ? number : ""));
	cli_set(object, "principal", json_string(row->name));
	cli_set(object, "created_ms", cli_integer(row->created_ms));
	cli_set(object, "expires_ms", cli_integer(row->expires_ms));
	if (row->secret[0])
		cli_set(object, "secret", json_string(row->secret));
	return object;
}

static const struct column token_columns[] = {
	{ "token", "TOKEN", COLUMN_ID }, { "principal", "PRINCIPAL", COLUMN_TEXT },
	{ "created_ms", "CREATED", COLUMN_TIME | COLUMN_MINOR }, { "expires_ms", "EXPIRES", COLUMN_TIME },
};
static const struct column secret_fields[] = {
	{ "token", "token", COLUMN_TEXT }, { "principal", "principal", COLUMN_TEXT }, { "expires_ms", "expires", COLUMN_TIME },
	{ "secret", "secret", COLUMN_TEXT },
};

static void token_row(const struct hlk_access_row *row, void *ctx)
{
	output_row(&((struct cli *)ctx)->out, token_json(row));
}

static void secret_one(const struct hlk_access_row *row, void *ctx)
{
	output_one(&((struct cli *)ctx)->out, secret_fields, COUNT_OF(secret_fields), token_json(row));
	cli_say("this secret is shown once; save it in a file that only you can read, and pass that file with --token-file");
}

/* ---- lists that stand in one option: "a,b" ---- */

struct list { char text[1024]; const char *at[17]; size_t count; };

static const char *const *list_split(struct list *l, const char *from)
{
	if (!from)
		return NULL;
	(void)snprintf(l->text, sizeof l->text, "%s", from);
	for (char *at = l->text, *comma; at && *at && l->count < COUNT_OF(l->at); at = comma ? comma + 1 : NULL) {
		comma = strchr(at, ',');
		if (comma)
			*comma = '\0';
		l->at[l->count++] = at;
	}
	return l->at;
}

enum { LIMITS_MAX = 16 };
struct spec {
	struct list vnets, certificates, uids;
	uint32_t numbers[17];
	struct hlk_limit limits[LIMITS_MAX];
	char names[LIMITS_MAX][32];
	const char *claims[ARGS_LIST];
	struct hlk_principal_spec spec;
};

/* KEY=VALUE of each --limit. */
static int spec_limits(struct cli *cli, struct spec *s)
{
	const char *given[ARGS_LIST];
	const uint32_t count = args_list(&cli->args, "limit", given);
	if (count > LIMITS_MAX)
		return cli_usage(cli, "--limit can be given at most %d times", LIMITS_MAX);
	for (uint32_t i = 0; i < count; i++) {
		const char *text = given[i], *value = strchr(text, '=');
		char why[UNITS_WHY] = "expected a number above 0, none, or default";
		struct hlk_limit *limit = &s->limits[i];
		if (!value || value == text || (size_t)(value - text) >= sizeof s->names[i])
			return cli_usage(cli, "--limit %.60s: expected KEY=VALUE", text);
		(void)snprintf(s->names[i], sizeof s->names[i], "%.*s", (int)(value - text), text);
		limit->name = s->names[i];
		value++;
		if (strcmp(value, "default") == 0)
			limit->value = HLK_LIMIT_INHERIT;
		else if (strcmp(value, "none") == 0)
			limit->value = 0;
		else if (!units_parse(strstr(limit->name, "bytes") ? UNIT_SIZE : UNIT_COUNT, value, &limit->value, why) || limit->value == 0)
			return cli_usage(cli, "--limit %.60s: %s", text, why);
	}
	s->spec.limits = s->limits;
	s->spec.limit_count = count;
	return CLI_OK;
}

static int spec_of(struct cli *cli, struct spec *s)
{
	s->spec.vnets = list_split(&s->vnets, args_text(&cli->args, "vnets"));
	s->spec.vnet_count = s->vnets.count;
	s->spec.certificates = list_split(&s->certificates, args_text(&cli->args, "certificates"));
	s->spec.certificate_count = s->certificates.count;
	s->spec.uids = list_split(&s->uids, args_text(&cli->args, "uids")) ? s->numbers : NULL;
	s->spec.uid_count = s->uids.count;
	for (size_t i = 0; i < s->uids.count; i++) {
		uint64_t number;
		char why[UNITS_WHY];
		if (!units_parse(UNIT_COUNT, s->uids.at[i], &number, why) || number > UINT32_MAX)
			return cli_usage(cli, "--uids %.60s: expected numeric user IDs", s->uids.at[i]);
		s->numbers[i] = (uint32_t)number;
	}
	const uint32_t claim_count = args_list(&cli->args, "claim", s->claims);
	const bool removes_claims = claim_count == 1 && strcmp(s->claims[0], "none") == 0;
	s->spec.claims = claim_count > 0 ? s->claims : NULL;
	s->spec.claim_count = removes_claims ? 0 : claim_count;
	return spec_limits(cli, s);
}

/* ---- principals ---- */

static int principal_list(struct cli *cli, const char *name)
{
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	output_begin(&cli->out, principal_columns, COUNT_OF(principal_columns));
	code = hlk_principal_list(cli->client, name, principal_row, cli);
	if (code != HLK_OK)
		return cli_failed(cli, code, "principal ls");
	output_end(&cli->out);
	if (name && cli->out.rows == 0) {
		cli_say("principal \"%s\" not found%s", name, served ? "" : " (NOT_FOUND)");
		return CLI_NOT_FOUND;
	}
	return CLI_OK;
}

/* All of this comes with the WELCOME, so it needs no permission. */
static int show_caller(struct cli *cli)
{
	static const struct column fields[] = {
		{ "principal", "principal", COLUMN_TEXT }, { "person", "person", COLUMN_TEXT },
		{ "principals", "principals", COLUMN_TEXT }, { "expires_ms", "expires", COLUMN_TIME },
	};
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;

	struct timespec now;
	(void)clock_gettime(CLOCK_REALTIME, &now);
	const int64_t left_ms = hlk_credentials_left_ms(cli->client);
	const int64_t expires_ms = left_ms < 0 ? 0 : (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000 + left_ms;

	json_t *object = json_object();
	cli_set(object, "principal", json_string(hlk_principal(cli->client)));
	cli_set(object, "person", json_string(hlk_person(cli->client)));
	cli_set(object, "principals", json_string(hlk_principals(cli->client)));
	cli_set(object, "expires_ms", json_integer(expires_ms));
	output_one(&cli->out, fields, COUNT_OF(fields), object);
	if (hlk_broker_open(cli->client))
		cli_say("authentication is off");
	return CLI_OK;
}

static int principal_ls_run(struct cli *cli) { return principal_list(cli, NULL); }

static int principal_show_run(struct cli *cli)
{
	return cli->args.plain_count > 0 ? principal_list(cli, cli->args.plain[0]) : show_caller(cli);
}

static int principal_add_run(struct cli *cli)
{
	struct spec s = { .spec = { .with_token = args_number(&cli->args, "with-token") != 0, .admin = args_number(&cli->args, "admin") != 0 } };
	int code = spec_of(cli, &s);
	if (code == CLI_OK)
		code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = hlk_principal_add(cli->client, cli->args.plain[0], &s.spec, secret_one, cli);
	return code == HLK_OK ? CLI_OK : cli_failed(cli, code, "principal add %s", cli->args.plain[0]);
}

static int principal_set_run(struct cli *cli)
{
	struct spec s = { .spec = { .disabled = 0 } };
	if (args_number(&cli->args, "disable") && args_number(&cli->args, "enable"))
		return cli_usage(cli, "--disable and --enable conflict; use one of them");
	s.spec.disabled = args_number(&cli->args, "disable") ? 1 : args_number(&cli->args, "enable") ? -1 : 0;
	int code = spec_of(cli, &s);
	if (code == CLI_OK)
		code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = hlk_principal_set(cli->client, cli->args.plain[0], &s.spec);
	return code == HLK_OK ? CLI_OK : cli_failed(cli, code, "principal set %s", cli->args.plain[0]);
}

static void rule_left(const struct hlk_access_row *row, void *ctx)
{
	const struct cli *cli = ctx;
	if (!row->denies && strcmp(row->name, cli->args.plain[0]) == 0)
		cli_say("the rule \"allow %s %s %s\" in namespace %s stays, and applies to a new principal of this name; see hillock acl rm",
			row->name, row->verbs, row->target, row->vnet);
}

static int principal_rm_run(struct cli *cli)
{
	int code = cli_sure(cli, "Removing principal \"%s\" with its tokens and sessions", cli->args.plain[0]);
	if (code == CLI_OK)
		code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = hlk_principal_remove(cli->client, cli->args.plain[0]);
	if (!removal_succeeded(cli, code))
		return cli_failed(cli, code, "principal rm %s", cli->args.plain[0]);
	if (!served)
		(void)hlk_rule_list(cli->client, rule_left, cli); /* fails if the caller has removed itself */
	return CLI_OK;
}

/* ---- tokens ---- */

/* For a command about one token: its number, and a connection. */
static int token_begin(struct cli *cli, uint64_t *out)
{
	const char *text = cli->args.plain[0];
	char *end = NULL;
	*out = strtoull(text, &end, 16);
	if (strlen(text) == 16 && *end == '\0' && *out != 0)
		return cli_connect(cli);
	return cli_usage(cli, "invalid token ID \"%.60s\": expected 16 hexadecimal digits, as hillock token ls prints them", text);
}

static int token_ls_run(struct cli *cli)
{
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	output_begin(&cli->out, token_columns, COUNT_OF(token_columns));
	code = hlk_token_list(cli->client, cli->args.plain_count ? cli->args.plain[0] : NULL, token_row, cli);
	if (code != HLK_OK)
		return cli_failed(cli, code, "token ls");
	output_end(&cli->out);
	return CLI_OK;
}

static int token_add_run(struct cli *cli)
{
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = hlk_token_add(cli->client, cli->args.plain[0], args_number(&cli->args, "lifetime"), secret_one, cli);
	return code == HLK_OK ? CLI_OK : cli_failed(cli, code, "token add %s", cli->args.plain[0]);
}

static int token_rotate_run(struct cli *cli)
{
	uint64_t number;
	int code = token_begin(cli, &number);
	if (code != CLI_OK)
		return code;
	code = hlk_token_rotate(cli->client, number, args_number(&cli->args, "lifetime"), args_number(&cli->args, "overlap"), secret_one, cli);
	return code == HLK_OK ? CLI_OK : cli_failed(cli, code, "token rotate %s", cli->args.plain[0]);
}

static int token_rm_run(struct cli *cli)
{
	uint64_t number;
	int code = token_begin(cli, &number);
	if (code != CLI_OK)
		return code;
	code = hlk_token_remove(cli->client, number);
	return removal_succeeded(cli, code) ? CLI_OK : cli_failed(cli, code, "token rm %s", cli->args.plain[0]);
}

struct asked { struct cli *cli; bool done; int code; };

static void on_access(int code, const struct hlk_access_row *row, void *ctx)
{
	struct asked *asked = ctx;
	if (asked->done)
		return;
	asked->done = true;
	asked->code = row ? CLI_OK : cli_failed(asked->cli, code, "token access");
	if (row)
		secret_one(row, asked->cli);
}

/* With a client of its own, whose end ends the question. */
static int access_of_certificate(struct cli *cli, const char *certificate)
{
	struct asked asked = { .cli = cli };
	if (args_given(&cli->args, "lifetime"))
		return cli_usage(cli, "--certificate and --lifetime conflict; use one of them");
	int code = cli_connect_vnet(cli, NULL, "");
	if (code != CLI_OK)
		return code;
	uint64_t end_ns = clock_ns() + (uint64_t)cli->timeout_ms * 1000000;
	code = hlk_access_token_ask(cli->client, certificate, on_access, &asked);
	while (code == HLK_OK && !asked.done && clock_ns() < end_ns)
		(void)hlk_run(cli->client, 100);
	on_access(code == HLK_OK ? HLK_TIMEOUT : code, NULL, &asked);
	hlk_close(cli->client, 0);
	cli->client = NULL;
	return asked.code;
}

static int token_access_run(struct cli *cli)
{
	if (args_given(&cli->args, "certificate"))
		return access_of_certificate(cli, args_text(&cli->args, "certificate"));
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = hlk_access_token(cli->client, args_number(&cli->args, "lifetime"), secret_one, cli);
	return code == HLK_OK ? CLI_OK : cli_failed(cli, code, "token access");
}

/* ---- the commands ---- */

static const struct option add_options[] = {
	{ "namespaces", OPTION_TEXT, 0, "A,B", NULL, 0, 0,
	  "Namespaces that the principal belongs to, or * for all. The first is its default. Default: the namespace named default" },
	{ "certificates", OPTION_TEXT, 0, "A,B", NULL, 0, 0, "Certificate names that authenticate as this principal. NAME* matches a prefix" },
	{ "uids", OPTION_TEXT, 0, "N,M", NULL, 0, 0, "User IDs on the broker's machine that authenticate as this principal over a Unix socket" },
	{ "claim", OPTION_LIST, 0, "CLAIM", NULL, 0, 0,
	  "Claim of an identity provider that authenticates as this principal, such as corp:groups=ops. Repeatable" },
	{ "with-token", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Also create a token, and print its secret" },
	{ "admin", OPTION_FLAG, 0, NULL, NULL, 0, 0,
	  "Allow every operation, also on the tasks of other namespaces. To let it connect to all namespaces, add --namespaces '*'" },
	{ "limit", OPTION_LIST, 0, "KEY=VALUE", NULL, 0, 0,
	  "Set a limit to a number, none or default. Keys: sessions, entries (registrations), subscriptions, bytes-rate, frames-rate, "
	  "queue-tasks, queue-permille, stored-bytes. Repeatable" },
	{ 0 },
};
static const struct option set_options[] = {
	{ "namespaces", OPTION_ANY, 0, "A,B", NULL, 0, 0, "Replace the list of namespaces that the principal belongs to" },
	{ "certificates", OPTION_ANY, 0, "A,B", NULL, 0, 0, "Replace the list of certificate names. An empty value removes all" },
	{ "uids", OPTION_ANY, 0, "N,M", NULL, 0, 0, "Replace the list of user IDs on the broker's machine. An empty value removes all" },
	{ "claim", OPTION_LIST, 0, "CLAIM", NULL, 0, 0,
	  "Replace the claims, such as corp:groups=ops. Repeatable. The value none removes all" },
	{ "disable", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Reject all credentials of the principal" },
	{ "enable", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Accept its credentials again" },
	{ "limit", OPTION_LIST, 0, "KEY=VALUE", NULL, 0, 0,
	  "Set a limit to a number, none or default. Keys: sessions, entries (registrations), subscriptions, bytes-rate, frames-rate, "
	  "queue-tasks, queue-permille, stored-bytes. Repeatable" },
	{ 0 },
};
static const struct option sure_options[] = {
	{ "yes", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Do not ask for confirmation" },
	OPTION_IF_EXISTS,
	{ 0 },
};
static const struct option token_options[] = {
	{ "lifetime", OPTION_DURATION, 0, "D", "0", 0, 0, "Time until the token expires. 0 means never" },
	{ 0 },
};
static const struct option access_options[] = {
	{ "lifetime", OPTION_DURATION, 0, "D", "0", 0, 0,
	  "Time until the token, and every token made from it, expires. With 0 the token can be renewed" },
	{ "certificate", OPTION_TEXT, 0, "NAME", NULL, 0, 0,
	  "Create the token for the principal that has this certificate name. Only for administrators" },
	{ 0 },
};
static const struct option rotate_options[] = {
	{ "lifetime", OPTION_DURATION, 0, "D", "0", 0, 0,
	  "Time until the new token expires. 0 keeps the expiry time of the old token, if it has one" },
	{ "overlap", OPTION_DURATION, 0, "D", "1h", 0, 0, "How long the old token stays valid" },
	{ 0 },
};

const struct command principal_ls_command = {
	"principal", "ls", "", 0, 0, "List principals (users and service accounts)",
	NULL, "hillock principal ls\tList all principals", NULL, principal_ls_run,
};
const struct command principal_show_command = {
	"principal", "show", "[NAME]", 0, 1, "Show a principal's namespaces, credentials and limits",
	"Without NAME, the command shows who you are: your principal, and when your credentials expire. After single sign-on it also shows "
	"the person, and the principals that you can choose with --as.",
	"hillock principal show gpu-1\tSee how gpu-1 authenticates\n"
	"hillock principal show\tSee who you are",
	NULL, principal_show_run,
};
const struct command principal_add_command = {
	"principal", "add", "NAME", 1, 1, "Create a principal (a user or service account)",
	"Creating the first principal turns authentication on. From then on every client needs credentials, except root and the broker's "
	"own user over a Unix socket. If the broker has no Unix socket, create the first principal with --admin and --with-token, or you "
	"lock yourself out.\n"
	"A principal may do everything except admin in its namespaces, until you restrict it with hillock acl add. A namespace (a virtual "
	"host) is not created: it exists once you use its name.",
	"hillock principal add ops --admin --with-token\tCreate the first administrator\n"
	"hillock principal add shop-app --namespaces shop --with-token\tGive an application a namespace of its own, and print its token\n"
	"hillock principal add gpu-1 --namespaces lab --certificates gpu-1.lab.example\t"
	"Create a member of one namespace that logs in with a certificate",
	add_options, principal_add_run,
};
const struct command principal_set_command = {
	"principal", "set", "NAME", 1, 1, "Change a principal, and close the sessions that it no longer allows",
	"A new limit also applies to existing sessions. Usage above the limit is not taken away, but cannot grow.",
	"hillock principal set gpu-1 --disable\tLock it out immediately\n"
	"hillock principal set gpu-1 --limit sessions=4 --limit bytes-rate=10M\tOverride the broker's default limits",
	set_options, principal_set_run,
};
const struct command principal_rm_command = {
	"principal", "rm", "NAME", 1, 1, "Remove a principal, revoke its tokens and close its sessions",
	"The rule that --admin added is removed too. Other rules that name the principal stay, and apply to a new principal of the same "
	"name. The command lists the remaining rules that allow something.",
	"hillock principal rm gpu-1 --yes\tRemove it without a prompt", sure_options, principal_rm_run,
};
const struct command token_ls_command = {
	"token", "ls", "[PRINCIPAL]", 0, 1, "List tokens, without their secrets", NULL,
	"hillock token ls gpu-1\tList the tokens of one principal", NULL,
	token_ls_run,
};
const struct command token_add_command = {
	"token", "add", "PRINCIPAL", 1, 1, "Create a token and print its secret once", NULL,
	"hillock token add gpu-1 --lifetime 90d -o json\tCreate a token that expires in 90 days", token_options, token_add_run,
};
const struct command token_rotate_command = {
	"token", "rotate", "TOKEN", 1, 1, "Replace a token, keeping the old one valid for a while", NULL,
	"hillock token rotate 8a0b1c2d3e4f5061 --overlap 1d\tAllow one day to deploy the new token", rotate_options, token_rotate_run,
};
const struct command token_rm_command = {
	"token", "rm", "TOKEN", 1, 1, "Revoke a token and close the sessions that use it", NULL,
	"hillock token rm 8a0b1c2d3e4f5061\tRevoke it immediately",
	removal_options, token_rm_run,
};
const struct command token_access_command = {
	"token", "access", "", 0, 0, "Create a short-lived token for your own principal", NULL,
	"hillock token access --lifetime 10m -o json\tGive a script access for ten minutes", access_options, token_access_run,
};
