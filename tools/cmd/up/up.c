/* tools/cmd/up/up.c: `hillock up`: a broker and its gateway on this machine, until Ctrl-C.
 *
 * One that ends is started again, on the ports that it had. One that does not start ends the command.
 * With --container, up_container.c takes over once the directory is locked. */
#include "up_container.h"
#include "up_listen.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/file.h>
#include <sys/wait.h>
#include <unistd.h>

enum { BROKER, GATEWAY, SERVERS, METRICS = SERVERS };
enum { LOG_LINE_BYTES = 8192, REST_MS = 500, SOCKET_PATH_MAX = 107, LOOKS_UNTOLD = SAY_AFTER_MS / LOOK_MS };
enum { LINGER_MS = 1000 }; /* the kernel keeps the ports of a killed broker for a moment */

static const struct option options[] = {
	[BROKER] = { "port", OPTION_COUNT, 0, "N", "4333", 0, 65535, "Port of the broker. 0 picks a free port" },
	[GATEWAY] = { "http-port", OPTION_COUNT, 0, "N", "4336", 0, 65535, "Port of the web console and the HTTP API" },
	[METRICS] = { "metrics-port", OPTION_COUNT, 0, "N", "4337", 0, 65535, "Port of the broker's /metrics" },
	{ "container", OPTION_FLAG, 0, NULL, NULL, 0, 0,
	  "Run as a container's main process: listen on all addresses, require a token, log to standard error, and exit if a server exits" },
	{ "public-url", OPTION_TEXT, 0, "URL", NULL, 0, 0, "URL of the console behind a proxy, such as https://example.com/hillock" },
	{ "trust-proxy", OPTION_TEXT, 0, "ADDRESS[/BITS]", NULL, 0, 0, "Address of a proxy whose X-Forwarded-* headers are trusted" },
	{ "log-format", OPTION_CHOICE, 0, "text|json", NULL, 0, 0,
	  "Log format. json writes one object per line. Default: HILLOCK_LOG_FORMAT, else HILLOCKD_LOG_FORMAT, else text" },
	{ 0 },
};

struct up {
	const struct args *args;
	char dir[PATH_MAX], console[UP_URL_BYTES];
	struct up_words broker; /* its command line, without the addresses */
	struct buf settings;    /* as the broker prints them */
	struct up_listen listen;
	struct path socket; /* its URL; "": the directory's name does not fit into one */
	struct local servers[SERVERS];
	struct buf held_ports; /* of int: the sockets of port_hold_any */
	int stop;
};

/* Makes and opens it. -1 after a message. */
static int open_dir(struct up *u, const struct cli *cli)
{
	const char *data = getenv("XDG_DATA_HOME"), *home = getenv("HOME");
	struct path path;
	if (cli->args.plain_count > 0)
		path = path_of(cli->args.plain[0], "", "");
	else if (data && data[0] == '/')
		path = path_of(data, "hillock", "/");
	else if (home && home[0])
		path = path_of(home, ".local/share/hillock", "/");
	else
		return (void)cli_usage(cli, "HOME is not set: name a directory"), -1;
	if (args_given(&cli->args, "container") && !up_can_use(path.text, R_OK | W_OK | X_OK))
		return -1;
	bool made = true;
	for (char *slash = path.text; made && (slash = strchr(slash + 1, '/')); *slash = '/') {
		*slash = '\0';
		made = mkdir(path.text, 0700) == 0 || errno == EEXIST;
	}
	bool is_store = made && access(path_of(path.text, "identity", "").text, F_OK) == 0;
	if (is_store && access(path_of(path.text, "data/identity", "").text, F_OK) == 0)
		return (void)cli_usage(cli, "%s holds two stores, one directly and one in data/: move the files of the first elsewhere", path.text), -1;
	if (is_store)
		return (void)cli_usage(cli, "%s is a broker's data directory; move it to DIR/data and pass DIR", path.text), -1;
	int fd = made && realpath(path.text, u->dir) ? open(u->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
	if (fd < 0)
		(void)cli_usage(cli, "%s: %m", path.text);
	return fd;
}

/* Names what the user has set for another purpose. The broker itself names the settings that it ignores: see show_log. */
static void warn_of_unused_variables(void)
{
	static const char *const variables[] = { "HILLOCKD_CONFIG", "HILLOCK_GATEWAY_OPTIONS" };
	for (size_t i = 0; i < COUNT_OF(variables); i++) {
		const char *value = getenv(variables[i]);
		if (value && value[0])
			say_at(SAY_WARN, "warning: %s is ignored, because up reads it only with --container", variables[i]);
	}
}

static void warn_of_client_options(const struct args *args)
{
	for (const struct option *option = cli_global_options; option->name; option++) {
		const bool applies = choice_has("output|timeout", option->name);
		if (!applies && args_given(args, option->name))
			say_at(SAY_WARN, "warning: --%s is ignored, because it is an option for clients; the broker's settings are in "
			       "hillockd.conf", option->name);
	}
}

/* Reads hillockd.conf and the variables, as the broker will. False after a message. */
static bool read_settings(struct up *u)
{
	up_words_add(&u->broker, "hillockd");
	up_words_add(&u->broker, "--config=-%s/hillockd.conf", u->dir);
	up_words_add(&u->broker, "--data=%s/data", u->dir);

	const bool good = settings_print(&u->broker, true, &u->settings);
	const char *settings = (const char *)u->settings.data;
	if (good) {
		settings_add_defaults(&u->broker, settings);
		up_listen_read(&u->listen, settings);
		(void)unsetenv("HILLOCKD_LISTEN"); /* the options will include it, and the broker would warn that they override it */
	} else {
		cli_say("the broker has not started:");
		(void)fputs(settings ? settings : "", stderr);
	}
	return good;
}

static bool an_option_asks_for(const struct args *args, unsigned port)
{
	for (int which = BROKER; which <= METRICS; which++)
		if (args_given(args, options[which].name) && (unsigned)args_number(args, options[which].name) == port)
			return true;
	return false;
}

/* The port of an option. A default that is taken gives way to a free port. *wait_ms is how long it may still wait for that one. */
static unsigned choose_port(const struct up *u, int which, int *wait_ms)
{
	const char *name = options[which].name;
	const unsigned port = (unsigned)args_number(u->args, name);
	if (args_given(u->args, name))
		return port;

	const bool is_ours = up_listen_takes_port(&u->listen, port) || an_option_asks_for(u->args, port);
	while (!is_ours && !port_is_free(port) && (*wait_ms -= LOOK_MS) >= 0)
		(void)goes_on(u->stop, LOOK_MS);
	if (!is_ours && port_is_free(port))
		return port;

	cli_say("port %u is taken, so a free one is used; choose one with --%s", port, name);
	return 0;
}

/* Uses an address of the setting listen if that serves loopback and fits the option, and else adds one. Returns its index. */
static uint32_t choose_local_address(struct up *u, int which, const char *scheme, int *wait_ms)
{
	const unsigned wanted = (unsigned)args_number(u->args, options[which].name);
	uint32_t index;
	if (up_listen_find_local(&u->listen, scheme, args_given(u->args, options[which].name) ? &wanted : NULL, &index))
		return index;

	char url[32];
	(void)snprintf(url, sizeof url, "%s127.0.0.1:%u", scheme, choose_port(u, which, wait_ms));
	return up_listen_add(&u->listen, url);
}

static void choose_addresses(struct up *u)
{
	int wait_ms = LINGER_MS;
	u->listen.clients = choose_local_address(u, BROKER, "tcp://", &wait_ms);
	(void)snprintf(u->console, sizeof u->console, "http://127.0.0.1:%u", choose_port(u, GATEWAY, &wait_ms));
	u->listen.metrics = choose_local_address(u, METRICS, "http://", &wait_ms);

	if (strlen(u->dir) + strlen("/socket") <= SOCKET_PATH_MAX && !strpbrk(u->dir, ",'")) {
		u->socket = path_of("unix:/", u->dir, "/socket");
		(void)up_listen_add(&u->listen, u->socket.text);
	}
}

/* Returns a free port that none of our addresses names, or 0. A rejected port stays held too, so that the kernel offers another. */
static unsigned hold_unnamed_port(struct up *u)
{
	for (;;) {
		unsigned port;
		const int fd = port_hold_any(&port);
		if (fd < 0)
			return 0;
		buf_append(&u->held_ports, &fd, sizeof fd);

		const bool is_in_options = up_listen_takes_port(&u->listen, port) || url_covers_loopback(u->console, port);
		if (!is_in_options && !settings_name_port((const char *)u->settings.data, port))
			return port;
	}
}

/* If the URL asks for any port of 127.0.0.1, writes it with a held port and returns true. */
static bool pick_port(struct up *u, const char *url, char picked[UP_URL_BYTES])
{
	const char *address = strstr(url, "://");
	if (!address || strcmp(address, "://127.0.0.1:0") != 0)
		return false;

	(void)snprintf(picked, UP_URL_BYTES, "%.*s://127.0.0.1:%u", (int)(address - url), url, hold_unnamed_port(u));
	return true;
}

/* If a server picked its own port, any program could get that port between a crash and the restart. */
static void hold_free_ports(struct up *u)
{
	char picked[UP_URL_BYTES];
	if (pick_port(u, u->console, picked))
		memcpy(u->console, picked, sizeof picked);

	for (uint32_t i = 0; i < u->listen.urls.count; i++)
		if (pick_port(u, u->listen.urls.at[i], picked))
			up_listen_set_bound(&u->listen, i, picked);
}

static void release_ports(struct up *u)
{
	const int *sockets = (const int *)(const void *)u->held_ports.data;
	for (size_t i = 0; i < u->held_ports.len / sizeof *sockets; i++)
		(void)close(sockets[i]);
	buf_free(&u->held_ports);
}

static FILE *open_log(const struct up *u, int which, off_t from)
{
	FILE *log = fopen(path_of(u->dir, u->servers[which].name, ".log").text, "re");
	if (log)
		(void)fseeko(log, from, SEEK_SET);
	return log;
}

/* Takes the addresses that the log names from there on. True: the last of them has come. */
static bool read_log(struct up *u, int which, off_t from)
{
	FILE *log = open_log(u, which, from);
	const char *before = which == BROKER ? "ready: listening on " : " listens on ";
	const uint32_t expected = which == BROKER ? u->listen.urls.count : 1;
	uint32_t seen = 0;
	if (!log)
		return false;

	for (char line[LOG_LINE_BYTES], url[UP_URL_BYTES]; seen < expected && fgets(line, sizeof line, log);) {
		const char *found = strstr(line, before);
		if (!found || !strchr(found, '\n') || sscanf(found + strlen(before), "%299[^\" \n]", url) != 1)
			continue;
		if (which == GATEWAY)
			memcpy(u->console, url, sizeof url);
		else if (!starts(url, "unix://"))
			up_listen_set_bound(&u->listen, seen, url);
		seen++;
	}
	(void)fclose(log);
	return seen == expected;
}

static bool is_settings_warning(const char *line)
{
	return strstr(line, " main settings ") || strstr(line, "\"event\":\"settings\"");
}

/* Copies the log from there on to standard error: all of it, or only the broker's warnings about its settings. */
static void show_log(const struct up *u, int which, off_t from, bool all)
{
	FILE *log = open_log(u, which, from);
	if (!log)
		return;

	for (char line[LOG_LINE_BYTES]; fgets(line, sizeof line, log);)
		if (all || is_settings_warning(line))
			(void)fprintf(stderr, "%s%s", all && !say_is_json() ? "  " : "", line);
	(void)fclose(log);
}

static void broker_command_line(const struct up *u, struct up_words *words)
{
	for (uint32_t i = 0; i < u->broker.count; i++)
		up_words_add(words, "%s", u->broker.at[i]);
	for (uint32_t i = 0; i < u->listen.urls.count; i++)
		up_words_add(words, "--listen=%s", u->listen.urls.at[i]);
}

static void gateway_command_line(const struct up *u, struct up_words *words)
{
	static const char *const passed_on[] = { "public-url", "trust-proxy" };
	const struct path server = u->socket.text[0] ? u->socket : up_listen_local_url(&u->listen, u->listen.clients);
	up_words_add(words, "hillock-gateway");
	up_words_add(words, "gateway");
	up_words_add(words, "--listen=%s", u->console);
	up_words_add(words, "--server=%s", server.text);

	for (size_t i = 0; i < COUNT_OF(passed_on); i++)
		if (args_given(u->args, passed_on[i]))
			up_words_add(words, "--%s=%s", passed_on[i], args_text(u->args, passed_on[i]));
}

/* Returns when it listens. False: it has failed, or the command was stopped. */
static bool start(struct up *u, int which)
{
	struct local *l = &u->servers[which];
	struct path log = path_of(u->dir, l->name, ".log");
	struct stat before;
	off_t from = stat(log.text, &before) == 0 ? before.st_size : 0;

	struct up_words words = { 0 };
	(which == BROKER ? broker_command_line : gateway_command_line)(u, &words);
	const bool started = local_start(l, (const char *const *)words.at);
	up_words_free(&words);

	for (int looks = 0; started && goes_on(u->stop, LOOK_MS); looks++) {
		if (read_log(u, which, from)) {
			show_log(u, which, from, false);
			return true;
		}
		if (local_ended(l)) {
			cli_say("the %s has not started:", l->name);
			show_log(u, which, from, true);
			break;
		}
		if (looks == LOOKS_UNTOLD)
			cli_say("the %s is still starting: see %s", l->name, log.text);
	}
	return false;
}

/* Only a broker that has principals refuses a token that it does not know. */
static enum up_authentication ask_authentication(const char *url, int timeout_ms)
{
	struct hlk *c;
	if (hlk_open(&(struct hlk_options){ .url = url, .token = "-" }, &c, NULL) != HLK_OK)
		return UP_AUTHENTICATION_UNKNOWN;
	int code = hlk_ready_wait(c, timeout_ms);
	hlk_close(c, LOOK_MS);
	return code == HLK_OK ? UP_AUTHENTICATION_OFF : code == HLK_PERMISSION ? UP_AUTHENTICATION_ON : UP_AUTHENTICATION_UNKNOWN;
}

static void greet(const struct up *u, struct cli *cli)
{
	const struct up_listen *listen = &u->listen;
	const struct path broker = up_listen_local_url(listen, listen->clients);
	const struct path metrics = path_of(up_listen_local_url(listen, listen->metrics).text, "metrics", "");
	const char *url = broker.text, *http = u->console;
	const enum up_authentication authentication = ask_authentication(url, cli->timeout_ms);
	const bool closed = authentication == UP_AUTHENTICATION_ON;

	if (cli->out.format != OUTPUT_TABLE) {
		json_t *all = json_array();
		for (uint32_t i = 0; i < listen->urls.count; i++)
			(void)json_array_append_new(all, json_string(listen->urls.at[i]));
		output_line(&cli->out, json_pack("{ss ss ss sb so}", "console", http, "broker", url, "metrics", metrics.text, "open", !closed,
						 "listen", all));
		return;
	}

	(void)printf("Hillock is running, until Ctrl-C.\n\n  console  %s\n  broker   %s\n  metrics  %s\n", http, url, metrics.text);
	for (uint32_t i = 0; i < listen->urls.count; i++)
		if (i != listen->clients && i != listen->metrics && strcmp(listen->urls.at[i], u->socket.text) != 0)
			(void)printf("  also     %s\n", listen->urls.at[i]);
	(void)printf("  files    %s\n\n", u->dir);
	up_listen_print_access(listen, authentication);

	(void)printf("In another terminal:\n\n");
	if (strcmp(cli->url, url) != 0)
		(void)printf("  export HILLOCK_URL=%s\n", url);
	if (closed && u->socket.text[0])
		(void)printf("  hillock -s '%s' token add PRINCIPAL  # if you have none\n", u->socket.text);
	(void)printf("%s  hillock work demo.v1.Upper --exec 'tr a-z A-Z' &\n  hillock submit demo.v1.Upper --payload hello --wait\n"
		     "  curl %s-d hello '%s/v1/submit/demo.v1.Upper?wait=10s'\n  hillock top\n\n",
		     closed ? "  export HILLOCK_TOKEN=SECRET\n" : "", closed ? "--oauth2-bearer \"$HILLOCK_TOKEN\" " : "", http);
	(void)fflush(stdout);
}

static bool keep(struct up *u, int which)
{
	struct local *l = &u->servers[which];
	if (!local_ended(l))
		return true;
	bool killed = WIFSIGNALED(l->status);
	cli_say("the %s has exited with %s %d: see %s", l->name, killed ? "signal" : "exit code",
		killed ? WTERMSIG(l->status) : WEXITSTATUS(l->status), path_of(u->dir, l->name, ".log").text);
	if (!goes_on(u->stop, REST_MS) || !start(u, which))
		return false;
	cli_say("the %s is back", l->name);
	return true;
}

static void run(struct up *u, struct cli *cli)
{
	for (int looks = 0; local_lingers(&u->servers[BROKER]) || local_lingers(&u->servers[GATEWAY]); looks++) {
		if (looks == LOOKS_UNTOLD)
			cli_say("the servers of the last run have not exited yet: see %s/*.pid", u->dir);
		if (!goes_on(u->stop, LOOK_MS))
			return;
	}
	warn_of_unused_variables();
	if (!read_settings(u))
		return;
	choose_addresses(u);
	hold_free_ports(u);
	/* Where it can, the gateway goes first: a script that has reached the broker may go on with curl. */
	bool good = u->socket.text[0] ? start(u, GATEWAY) && start(u, BROKER) : start(u, BROKER) && start(u, GATEWAY);
	if (!good || !path_write(path_of(u->dir, "gateway", ".url"), "%s\n", u->console))
		return;
	greet(u, cli);
	while (goes_on(u->stop, 4 * LOOK_MS) && keep(u, BROKER) && keep(u, GATEWAY))
		;
}

static int up_run(struct cli *cli)
{
	struct up u = { .servers = { { .dir = u.dir, .name = "broker" }, { .dir = u.dir, .name = "gateway" } }, .stop = cli_stop_fd(),
			.args = &cli->args };
	if (args_given(&cli->args, "server"))
		return cli_usage(cli,
			"--server does not apply, because up starts its own broker; use --port, or run hillock gateway for an existing broker");
	warn_of_client_options(&cli->args);

	int dir = open_dir(&u, cli), code = CLI_REFUSED;
	if (dir < 0)
		return CLI_USAGE;
	struct path told = path_of(u.dir, "gateway", ".url");
	char url[128];
	bool locked = flock(dir, LOCK_EX | LOCK_NB) == 0;
	if (args_given(&cli->args, "container")) {
		if (locked)
			code = up_container_run(cli, u.dir);
		else
			say_at(SAY_ERROR, "%s is in use: is another container running on this volume?", u.dir);
	} else if (locked) {
		run(&u, cli);
		code = goes_on(u.stop, 0) ? CLI_UNAVAILABLE : CLI_OK;
		(void)unlink(told.text);
		locals_stop(u.servers, SERVERS);
		release_ports(&u);
		buf_free(&u.settings);
		up_words_free(&u.broker);
		up_words_free(&u.listen.urls);
	} else {
		cli_say("Hillock is already running in %s; its console: %s", u.dir, path_read(told, url) ? url : "none at the moment");
	}
	(void)close(dir);
	return code;
}

const struct command up_command = {
	"up", NULL, "[DIR]", 0, 1, "Run a broker, the HTTP API and the web console on this machine",
	"By default the servers listen on loopback. They run until you press Ctrl-C. If a default port is taken, a free one is used. "
	"A server that crashes is restarted.\n"
	"DIR defaults to $XDG_DATA_HOME/hillock, else ~/.local/share/hillock. It holds data/, and a NAME.log and NAME.pid for the broker "
	"and the gateway. Tasks are kept from one run to the next. The broker reads DIR/hillockd.conf, if it exists, and the HILLOCKD_* "
	"variables. Only the setting data is ignored, with a warning.\n"
	"To let other machines connect, add an address to the setting listen. The broker still gets a tcp:// and an http:// address on "
	"loopback, unless listen covers them. The command prints who has access.\n"
	"With --container, the first start writes an administrator's token to DIR/admin.token, unless admin_token_file is set. All "
	"settings then apply, from hillockd.conf or from HILLOCKD_* variables. HILLOCK_GATEWAY_OPTIONS adds options for the gateway.",
	"hillock up\tStart, and print the addresses and some commands to try\n"
	"hillock up /tmp/test --port 0 --http-port 0 --metrics-port 0 -o json\t"
	"Start for a test. One line of JSON with the addresses signals that it is ready",
	options, up_run,
};
