/* tools/cmd/login/login.c: `hillock login` and `hillock logout`.
 *
 * Nothing is saved until the broker has accepted the token, so a login that fails or is interrupted leaves the earlier one. */
#include <errno.h>
#include <unistd.h>

#include "browser.h"
#include "device.h"
#include "loopback.h"
#include "saved.h"
#include "wire/base/token.h"

enum { SECRET_BYTES = 1024 };

static const struct option login_options[] = {
	{ "issuer", OPTION_TEXT, 0, "URL", NULL, 0, 0, "The provider's issuer URL. Default: that of your last login to this server" },
	{ "client-id", OPTION_TEXT, 0, "ID", NULL, 0, 0, "The client id of Hillock at the provider. Default: that of your last login" },
	{ "scopes", OPTION_TEXT, 0, "A,B", NULL, 0, 0, "OAuth scopes. Default: those of your last login, else openid,email,offline_access" },
	{ "issuer-ca", OPTION_TEXT, 0, "FILE", NULL, 0, 0,
	  "PEM file with the CAs to trust for the provider. Default: that of your last login, else the system's CAs" },
	{ "client-secret-file", OPTION_TEXT, 0, "FILE", NULL, 0, 0,
	  "File with the client secret, for a provider that needs one, such as Google. The secret is saved with the login" },
	{ "browser", OPTION_FLAG, 0, NULL, NULL, 0, 0,
	  "Log in with a browser on this machine, without a code to confirm. Default: only if the provider has no device flow" },
	{ "redirect-uri", OPTION_TEXT, 0, "URL", NULL, 0, 0,
	  "The local URL to which the provider sends the browser back. It implies --browser. If it has no port, a free one is used. "
	  "Default: " LOOPBACK_DEFAULT_URI },
	{ "userinfo", OPTION_FLAG, 0, NULL, NULL, 0, 0,
	  "Always let the broker add the claims of the provider's userinfo endpoint. Default: only if it refuses the ID token alone" },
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
	static const char *const names[] = { "issuer", "client-id", "scopes", "issuer-ca" };
	bool same = !args_given(&cli->args, "issuer") || strcmp(args_text(&cli->args, "issuer"), cli_text(last, "issuer")) == 0;
	for (size_t i = 0; i < COUNT_OF(names); i++) {
		const char *given = args_text(&cli->args, names[i]);
		json_t *value = json_string(given ? given : same ? cli_text(last, names[i]) : "");
		if (!value)
			return cli_usage(cli, "--%s is not UTF-8", names[i]);
		cli_set(login, names[i], value);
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

static int read_secret(const struct cli *cli, const char *path, json_t *login)
{
	char text[SECRET_BYTES + 2];
	FILE *file = fopen(path, "re");
	if (!file)
		return cli_usage(cli, "--client-secret-file %.200s: %s", path, strerror(errno));
	const size_t size = fread(text, 1, sizeof text - 1, file);
	(void)fclose(file);
	text[size] = '\0';

	const char *secret = text + strspn(text, TOKEN_SPACE);
	const size_t length = strcspn(secret, TOKEN_SPACE);
	const bool is_one_word = length > 0 && secret + length + strspn(secret + length, TOKEN_SPACE) == text + size;
	const bool is_json = strncmp(secret, "{\"", 2) == 0; /* as Google offers it for download */
	json_t *value = is_one_word && !is_json && size <= SECRET_BYTES ? json_stringn(secret, length) : NULL;
	if (!value)
		return cli_usage(cli, "--client-secret-file %.200s: expected only the secret, as one word of at most %d bytes", path, SECRET_BYTES);

	cli_set(login, "client-secret", value);
	return CLI_OK;
}

static int choose_flow(struct cli *cli, const json_t *kept, json_t *login)
{
	const char *uri = args_given(&cli->args, "redirect-uri") ? args_text(&cli->args, "redirect-uri") : cli_text(kept, "redirect-uri");
	if (uri[0] && !loopback_uri_is_valid(uri))
		return cli_usage(cli, "--redirect-uri %.200s: expected http://HOST[:PORT][/PATH], where HOST is 127.0.0.1, [::1] or localhost, "
				 "and PATH has only letters, digits and /-._~", uri);

	const bool by_browser = uri[0] || args_given(&cli->args, "browser") || json_is_true(json_object_get(kept, "browser"));
	cli_set(login, "redirect-uri", json_string(uri));
	cli_set(login, "browser", json_boolean(by_browser));
	return CLI_OK;
}

/* A login without --client-id repeats these options of the last one. With it, they are reset: there is no other way to take one back,
 * and a secret must not go to another client or issuer. */
static int choose_client_options(struct cli *cli, const json_t *last, json_t *login)
{
	const json_t *kept = args_given(&cli->args, "client-id") ? NULL : last;
	if (choose_flow(cli, kept, login) != CLI_OK)
		return CLI_USAGE;

	const bool userinfo = args_given(&cli->args, "userinfo") || json_is_true(json_object_get(kept, "userinfo"));
	cli_set(login, "userinfo", json_boolean(userinfo));

	json_t *principal = json_string(args_given(&cli->args, "as") ? args_text(&cli->args, "as") : cli_text(kept, "as"));
	if (!principal)
		return cli_usage(cli, "--as is not UTF-8");
	cli_set(login, "as", principal);

	cli_set(login, "client-secret", json_string(cli_text(kept, "client-secret")));
	const char *path = args_text(&cli->args, "client-secret-file");
	return path ? read_secret(cli, path, login) : CLI_OK;
}

/* The device flow is the default, because it also works over SSH and needs no redirect URI. */
static bool uses_browser(const json_t *login)
{
	return json_is_true(json_object_get(login, "browser")) || !cli_text(login, "device_authorization_endpoint")[0];
}

/* Copies the endpoints into `login`. The caller frees *document. */
static int discover(json_t *login, json_t **document)
{
	static const char *const endpoints[] = { "device_authorization_endpoint", "token_endpoint", "revocation_endpoint",
						 "userinfo_endpoint", "authorization_endpoint" };
	const char *issuer = cli_text(login, "issuer"), *fault = NULL;
	char url[2048];
	int size = (int)strlen(issuer);
	(void)snprintf(url, sizeof url, "%.*s/.well-known/openid-configuration", size - (issuer[size - 1] == '/'), issuer);
	struct provider_answer a = provider_get(url, cli_text(login, "issuer-ca"));
	*document = a.body;
	if (!a.body)
		return failed(&a);

	cli_set(login, "basic", json_boolean(provider_prefers_basic(a.body)));
	for (size_t i = 0; i < COUNT_OF(endpoints); i++) {
		const char *endpoint = cli_text(a.body, endpoints[i]);
		const bool is_used = strcmp(endpoints[i], "authorization_endpoint") != 0 || uses_browser(login);
		cli_set(login, endpoints[i], json_string(endpoint));
		if (is_used && endpoint[0] && issuer[4] == 's' && strncmp(endpoint, "https://", 8) != 0)
			fault = "names an endpoint without https://";
	}
	if (json_is_true(json_object_get(login, "userinfo")) && !cli_text(login, "userinfo_endpoint")[0])
		fault = "names no userinfo endpoint, which --userinfo needs";
	if (uses_browser(login) && !cli_text(login, "authorization_endpoint")[0])
		fault = cli_text(login, endpoints[0])[0] ? "does not offer the browser flow" : "offers neither the device flow nor the browser flow";
	if (strcmp(cli_text(a.body, "issuer"), issuer) != 0)
		fault = "names another issuer; --issuer must match it exactly";
	if (fault)
		cli_say("cannot log in: %s %s", url, fault);
	return fault ? CLI_REFUSED : CLI_OK;
}

/* Connects cli->client, and prints nothing. */
static bool is_accepted(struct cli *cli, const json_t *login, const char *token, struct hlk_error *error)
{
	struct hlk_options options = cli->connect;
	options.token_file = NULL;
	options.token = token;
	if (!options.principal)
		options.principal = cli_text(login, "as");

	*error = (struct hlk_error){ 0 };
	const int code = cli_open(cli, &options, error);
	error->code = code;
	if (code != HLK_OK)
		cli->client = NULL;
	return code == HLK_OK;
}

/* A broker up to 0.4.0 takes the access token for a part of the signature, unless the handshake is too large for it. */
static bool knows_no_pairs(const struct hlk_error *error)
{
	return error->code == HLK_TOO_BIG || cause_is(cause_named(error->reason, NULL), REASON_TOKEN_INVALID);
}

/* Shows the ID token to the broker, and the pair with the access token if that is refused or --userinfo asks for it. Records in `login`
 * which one worked. Returns an exit code. The caller frees *token. */
static int connect_with_tokens(struct cli *cli, json_t *login, const json_t *tokens, char **token)
{
	struct provider_answer fault = { 0 };
	struct hlk_error first, second;
	const bool always_pair = json_is_true(json_object_get(login, "userinfo"));
	cli_set(login, "pair", json_boolean(always_pair));
	*token = saved_token_of(tokens, always_pair, fault.why);
	if (!*token)
		return failed(&fault);
	if (is_accepted(cli, login, *token, &first))
		return CLI_OK;

	if (always_pair && knows_no_pairs(&first)) {
		(void)cli_open_failed(cli, &first);
		cli_say("--userinfo needs a broker of version 0.5.0 or later");
		return CLI_REFUSED;
	}

	const bool pair_may_help = !always_pair && first.code == HLK_PERMISSION && cli_text(login, "userinfo_endpoint")[0];
	free(*token);
	*token = pair_may_help ? saved_token_of(tokens, true, fault.why) : NULL;
	if (!*token)
		return cli_open_failed(cli, &first);

	cli_set(login, "pair", json_true());
	if (is_accepted(cli, login, *token, &second))
		return CLI_OK;
	return cli_open_failed(cli, knows_no_pairs(&second) ? &first : &second);
}

static void show_login(struct cli *cli)
{
	static const struct column fields[] = { { "principal", "principal", COLUMN_TEXT }, { "server", "server", COLUMN_TEXT } };
	const char *principal = hlk_principal(cli->client);
	const char *person = hlk_person(cli->client);
	json_t *principals = json_array();
	struct buf others = { 0 };

	for (const char *rest = hlk_principals(cli->client); *rest; rest += *rest == ',') {
		const struct span name = span_of(rest, strcspn(rest, ","));
		(void)json_array_append_new(principals, json_stringn(rest, name.len));
		if (!span_eq(name, span_str(principal))) {
			buf_append(&others, ", ", others.len > 0 ? 2 : 0);
			buf_append(&others, rest, name.len);
		}
		rest += name.len;
	}

	if (person[0]) /* a broker up to 0.4.0 does not name the person */
		cli_say("%s is logged in as the principal %s", person, principal);
	if (others.len > 0)
		cli_say("with --as you can also choose: %.*s", (int)others.len, (const char *)others.data);
	buf_free(&others);

	json_t *row = json_pack("{ssssso}", "principal", principal, "server", cli->url, "principals", principals);
	output_set_bytes(row, "person", (const uint8_t *)person, strlen(person));
	output_one(&cli->out, fields, COUNT_OF(fields), row);
}

static int save_login(const struct saved *saved, json_t *login, const json_t *tokens, const char *token)
{
	const int lock = saved_lock(saved, SAVED_WAIT_MS);
	if (lock < 0)
		return -lock;

	const bool good = saved_write(saved, login, tokens, token);
	saved_unlock(lock);
	return good ? CLI_OK : CLI_REFUSED;
}

static int finish_login(struct cli *cli, const struct saved *saved, json_t *login, const json_t *tokens)
{
	char *token = NULL;
	int code = connect_with_tokens(cli, login, tokens, &token);
	if (code == CLI_OK)
		code = save_login(saved, login, tokens, token);
	free(token);
	if (code != CLI_OK)
		return code;

	if (!cli_text(tokens, "refresh_token")[0])
		cli_say("warning: the provider gave no refresh token, so this login ends with its ID token");
	if (cli->connect.token_file || (cli->connect.token && cli->connect.token[0]))
		cli_say("warning: commands do not use this login while a token or a token file is set");
	show_login(cli);
	return CLI_OK;
}

static int log_in(struct cli *cli, const struct saved *saved, json_t *login, const json_t *document)
{
	const struct provider_answer a = uses_browser(login) ? browser_flow(cli, login, document) : device_flow(cli, login);
	if (a.body) {
		const int code = finish_login(cli, saved, login, a.body);
		json_decref(a.body);
		return code;
	}

	/* A policy that blocks the device flow has no error of its own, and may only let the code expire. */
	const int code = failed(&a);
	if (strcmp(a.error, "invalid_scope") == 0)
		cli_say("choose the scopes that the provider allows with --scopes");
	else if (!uses_browser(login) && cli_text(login, "authorization_endpoint")[0])
		cli_say("if the provider does not allow the device flow, add --browser");
	return code;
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
	json_t *last = saved_read(&saved), *login = json_object(), *document = NULL;
	int code = choose_provider(cli, last, login);
	if (code == CLI_OK)
		code = choose_client_options(cli, last, login);
	if (code == CLI_OK)
		code = discover(login, &document);
	if (code == CLI_OK)
		code = log_in(cli, &saved, login, document);
	json_decref(document);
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
	json_t *form = json_pack("{ssss}", "token", cli_text(login, "refresh_token"), "token_type_hint", "refresh_token");
	bool good = saved_write(&saved, login, NULL, NULL);
	saved_unlock(lock);
	if (cli_text(form, "token")[0] && cli_text(login, "revocation_endpoint")[0]) {
		struct provider_answer a = provider_post(login, "revocation_endpoint", json_incref(form));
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
	"The command prints a link and a code, which you confirm in a browser on any machine. With --browser, or if the provider has no "
	"device flow, it opens the provider's page on this machine instead, with the program in BROWSER or else with xdg-open.\n"
	"Later commands for the same server URL use the login and renew it, also while they run. A token or a token file takes precedence. "
	"The tokens are saved in ~/.config/hillock/config.logins, where only you can read them. Later commands also use the principal that "
	"you choose with --as. A login without --client-id repeats --as, --browser, --redirect-uri, --userinfo and the client secret of the "
	"last one. The command needs libcurl.",
	"hillock login --issuer https://id.example.com --client-id hillock\tLog in for the first time\n"
	"hillock login --browser\tLog in where the device flow is blocked\n"
	"hillock login --as ops\tLog in as another of your principals\n"
	"hillock login --context prod\tLog in again, at the same provider", login_options, login_run,
};
const struct command logout_command = {
	"logout", NULL, "", 0, 0, "Delete the tokens that hillock login has saved for a broker",
	"The command also asks the provider to revoke the refresh token. It keeps the provider's settings and the client secret for "
	"your next login.",
	"hillock logout --context prod\tLog out of one broker", NULL, logout_run,
};
