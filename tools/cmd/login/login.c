/* tools/cmd/login/login.c: `hillock login`, by the device flow of RFC 8628, and `hillock logout`.
 *
 * Nothing is saved until the broker has accepted the ID token, so a login that fails or is interrupted leaves the earlier one. */
#include <errno.h>
#include <unistd.h>

#include "saved.h"
#include "tools/cmd/progress.h"

enum { INTERVAL_S = 5, SLOW_DOWN_S = 5, WAIT_MAX_S = 3600 };

static const struct option login_options[] = {
	{ "issuer", OPTION_TEXT, 0, "URL", NULL, 0, 0, "The provider's issuer URL. Default: that of your last login to this server" },
	{ "client-id", OPTION_TEXT, 0, "ID", NULL, 0, 0, "The client id of Hillock at the provider. Default: that of your last login" },
	{ "scopes", OPTION_TEXT, 0, "A,B", NULL, 0, 0, "OAuth scopes. Default: those of your last login, else openid,email,offline_access" },
	{ "issuer-ca", OPTION_TEXT, 0, "FILE", NULL, 0, 0,
	  "PEM file with the CAs to trust for the provider. Default: that of your last login, else the system's CAs" },
	{ 0 },
};

static int failed(const struct provider_answer *a)
{
	cli_say("cannot log in: %s", a->why);
	return a->passing ? CLI_UNAVAILABLE : CLI_REFUSED;
}

/* The options, and for those that are not given the values of the last login at the same issuer. */
static int choose_provider(struct cli *cli, const json_t *last, json_t *login)
{
	bool same = !args_given(&cli->args, "issuer") || strcmp(args_text(&cli->args, "issuer"), cli_text(last, "issuer")) == 0;
	for (const struct option *o = login_options; o->name; o++) {
		const char *given = args_text(&cli->args, o->name);
		cli_set(login, o->name, json_string(given ? given : same ? cli_text(last, o->name) : ""));
	}
	if (!cli_text(login, "issuer")[0] || !cli_text(login, "client-id")[0])
		return cli_usage(cli, "the first login to %s needs --issuer and --client-id", cli->url);
	const char *ca = args_text(&cli->args, "issuer-ca");
	char *path = ca ? realpath(ca, NULL) : NULL;
	if (ca && !path)
		return cli_usage(cli, "--issuer-ca %.200s: %s", ca, strerror(errno));
	if (path)
		cli_set(login, "issuer-ca", json_string(path));
	free(path);
	cli_set(login, "server", json_string(cli->url));
	cli_set(login, "certificates", json_integer(cli->connect.tls_cert != NULL));
	return CLI_OK;
}

static int discover(json_t *login)
{
	static const char *const endpoints[] = { "device_authorization_endpoint", "token_endpoint", "revocation_endpoint" };
	const char *issuer = cli_text(login, "issuer"), *fault = NULL;
	char url[2048];
	int size = (int)strlen(issuer);
	(void)snprintf(url, sizeof url, "%.*s/.well-known/openid-configuration", size - (issuer[size - 1] == '/'), issuer);
	struct provider_answer a = provider_ask(url, cli_text(login, "issuer-ca"), NULL);
	if (!a.body)
		return failed(&a);
	for (size_t i = 0; i < COUNT_OF(endpoints); i++) {
		const char *endpoint = cli_text(a.body, endpoints[i]);
		cli_set(login, endpoints[i], json_string(endpoint));
		if (endpoint[0] && issuer[4] == 's' && strncmp(endpoint, "https://", 8) != 0)
			fault = "names an endpoint without https://";
	}
	if (!cli_text(login, endpoints[0])[0])
		fault = "does not offer the device flow";
	if (strcmp(cli_text(a.body, "issuer"), issuer) != 0)
		fault = "names another issuer; --issuer must match it exactly";
	json_decref(a.body);
	if (fault)
		cli_say("cannot log in: %s %s", url, fault);
	return fault ? CLI_REFUSED : CLI_OK;
}

/* Some providers send numbers as text. */
static unsigned seconds_of(const json_t *device, const char *key, unsigned otherwise)
{
	double seconds = json_number_value(json_object_get(device, key)) + strtod(cli_text(device, key), NULL);
	return seconds >= 1 ? (unsigned)MIN_OF(seconds, (double)WAIT_MAX_S) : otherwise;
}

static struct provider_answer await_approval(const struct cli *cli, const json_t *login, const json_t *device)
{
	unsigned interval = seconds_of(device, "interval", INTERVAL_S);
	uint64_t end_ms = clock_ns() / 1000000 + seconds_of(device, "expires_in", WAIT_MAX_S) * 1000ull;
	if (args_given(&cli->args, "timeout"))
		end_ms = MIN_OF(end_ms, clock_ns() / 1000000 + (uint64_t)cli->timeout_ms);
	while (clock_ns() / 1000000 + interval * 1000ull <= end_ms) {
		(void)sleep(interval);
		struct provider_answer a = provider_ask(cli_text(login, "token_endpoint"), cli_text(login, "issuer-ca"),
							json_pack("{ssssss}", "grant_type", "urn:ietf:params:oauth:grant-type:device_code", "client_id",
								  cli_text(login, "client-id"), "device_code", cli_text(device, "device_code")));
		if (a.passing || strcmp(a.error, "slow_down") == 0)
			interval += SLOW_DOWN_S;
		else if (strcmp(a.error, "authorization_pending") != 0)
			return a;
	}
	return (struct provider_answer){ .passing = true, .why = "the code was not confirmed in time; run hillock login again" };
}

static struct provider_answer device_flow(const struct cli *cli, const json_t *login)
{
	char scopes[1024], text[1024];
	(void)snprintf(scopes, sizeof scopes, "%s", cli_text(login, "scopes")[0] ? cli_text(login, "scopes") : "openid,email,offline_access");
	for (char *comma = scopes; (comma = strchr(comma, ','));)
		*comma = ' ';
	struct provider_answer a = provider_ask(cli_text(login, "device_authorization_endpoint"), cli_text(login, "issuer-ca"),
						json_pack("{ssss}", "client_id", cli_text(login, "client-id"), "scope", scopes));
	json_t *device = a.body;
	if (!device)
		return a;
	const char *page = cli_text(device, "verification_uri_complete");
	page = page[0] ? page : cli_text(device, "verification_uri");
	if (page[0] && cli_text(device, "user_code")[0]) {
		(void)snprintf(text, sizeof text, "open %.800s and confirm the code %.64s", page, cli_text(device, "user_code"));
		cli_say("%s", make_printable(text));
		a = await_approval(cli, login, device);
	} else {
		a = (struct provider_answer){ .why = "the provider's answer has no verification_uri or no user_code" };
	}
	json_decref(device);
	return a;
}

static int finish_login(struct cli *cli, const struct saved *saved, json_t *login, const json_t *tokens)
{
	static const struct column fields[] = { { "principal", "principal", COLUMN_TEXT }, { "server", "server", COLUMN_TEXT } };
	bool overridden = cli->connect.token_file || (cli->connect.token && cli->connect.token[0]);
	cli->connect.token_file = NULL;
	cli->connect.token = cli_text(tokens, "id_token");
	if (!cli->connect.token[0])
		return failed(&(struct provider_answer){ .why = "the provider's answer has no ID token; --scopes must include openid" });
	int code = cli_connect(cli), lock = code == CLI_OK ? saved_lock(saved, SAVED_WAIT_MS) : -code;
	if (lock < 0)
		return -lock;
	bool good = saved_write(saved, login, tokens);
	saved_unlock(lock);
	if (!good)
		return CLI_REFUSED;
	if (!cli_text(tokens, "refresh_token")[0])
		cli_say("warning: the provider gave no refresh token, so this login ends with its ID token");
	if (overridden)
		cli_say("warning: commands do not use this login while a token or a token file is set");
	output_one(&cli->out, fields, COUNT_OF(fields), json_pack("{ssss}", "principal", hlk_principal(cli->client), "server", cli->url));
	return CLI_OK;
}

static bool locate(const struct cli *cli, struct saved *saved)
{
	struct contexts contexts;
	bool good = contexts_read(&contexts) && saved_locate(saved, contexts.path, cli->url);
	contexts_free(&contexts);
	if (!good)
		cli_say("there is no place for a login; set HOME or HILLOCK_CONFIG");
	return good;
}

static int login_run(struct cli *cli)
{
	struct saved saved;
	if (strstr(cli->url, "find://"))
		return cli_usage(cli, "a login belongs to one server, and find:// can lead to any; give its URL with --server");
	if (!locate(cli, &saved))
		return CLI_USAGE;
	json_t *last = saved_read(&saved), *login = json_object();
	int code = choose_provider(cli, last, login);
	if (code == CLI_OK)
		code = discover(login);
	if (code == CLI_OK) {
		struct provider_answer a = device_flow(cli, login);
		code = a.body ? finish_login(cli, &saved, login, a.body) : failed(&a);
		json_decref(a.body);
	}
	json_decref(last);
	json_decref(login);
	return code;
}

static int logout_run(struct cli *cli)
{
	struct saved saved;
	if (!locate(cli, &saved))
		return CLI_USAGE;
	if (access(saved.token_file, F_OK) != 0) {
		cli_say("you are not logged in to %s", cli->url);
		return CLI_OK;
	}
	int lock = saved_lock(&saved, SAVED_WAIT_MS);
	if (lock < 0)
		return -lock;
	json_t *login = saved_read(&saved);
	json_t *form = json_pack("{ssssss}", "client_id", cli_text(login, "client-id"), "token", cli_text(login, "refresh_token"),
				 "token_type_hint", "refresh_token");
	bool good = saved_write(&saved, login, NULL);
	saved_unlock(lock);
	if (cli_text(form, "token")[0] && cli_text(login, "revocation_endpoint")[0]) {
		struct provider_answer a = provider_ask(cli_text(login, "revocation_endpoint"), cli_text(login, "issuer-ca"), json_incref(form));
		if (a.status != 200)
			cli_say("warning: the provider has not revoked the refresh token: %s", a.why);
		json_decref(a.body);
	}
	json_decref(form);
	json_decref(login);
	return good ? CLI_OK : CLI_REFUSED;
}

const struct command login_command = {
	"login", NULL, "", 0, 0, "Log in to a broker through your identity provider",
	"The command prints a link and a code, which you confirm in a browser on any machine. Later commands for the same server URL use "
	"the login and renew it, also while they run. A token or a token file takes precedence. The tokens are saved in "
	"~/.config/hillock/config.logins, where only you can read them. The command needs libcurl.",
	"hillock login --issuer https://id.example.com --client-id hillock\tLog in for the first time\n"
	"hillock login --context prod\tLog in again, at the same provider", login_options, login_run,
};
const struct command logout_command = {
	"logout", NULL, "", 0, 0, "Delete the tokens that hillock login has saved for a broker",
	"The command also asks the provider to revoke the refresh token. It keeps the provider's settings for your next login.",
	"hillock logout --context prod\tLog out of one broker", NULL, logout_run,
};
