/* tools/cmd/up/up.c: `hillock up`: a broker and its gateway on loopback, until Ctrl-C.
 *
 * One that ends is started again, on the ports that it had. One that does not start ends the command.
 * With --container, up_container.c takes over once the directory is locked. */
#include "up_container.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/file.h>
#include <sys/wait.h>
#include <unistd.h>

enum { BROKER, GATEWAY, SERVERS, METRICS = SERVERS, PORTS };
enum { REST_MS = 500, SOCKET_PATH_MAX = 107, LOOKS_UNTOLD = SAY_AFTER_MS / LOOK_MS };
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
	char dir[PATH_MAX], urls[PORTS][32];
	struct path socket; /* its URL; "": the directory's name does not fit into one */
	struct local servers[SERVERS];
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

static void choose_addresses(struct up *u, const struct args *args)
{
	int wait_ms = LINGER_MS;
	for (int i = 0; i < PORTS; i++) {
		unsigned port = (unsigned)args_number(args, options[i].name);
		bool taken;
		while ((taken = !args_given(args, options[i].name) && !port_is_free(port)) && (wait_ms -= LOOK_MS) >= 0)
			(void)goes_on(u->stop, LOOK_MS);
		if (taken)
			cli_say("port %u is taken, so a free one is used; choose one with --%s", port, options[i].name);
		(void)snprintf(u->urls[i], sizeof u->urls[i], "%s://127.0.0.1:%u", i == BROKER ? "tcp" : "http", taken ? 0 : port);
	}
	if (strlen(u->dir) + strlen("/socket") <= SOCKET_PATH_MAX && !strpbrk(u->dir, ",'"))
		u->socket = path_of("unix:/", u->dir, "/socket");
}

/* Takes the addresses that the log names from there on. True: the last of them has come. */
static bool read_log(struct up *u, int which, off_t from, bool show)
{
	FILE *log = fopen(path_of(u->dir, u->servers[which].name, ".log").text, "re");
	bool ready = false;
	if (!log)
		return false;
	(void)fseeko(log, from, SEEK_SET);
	for (char line[1024]; fgets(line, sizeof line, log);) {
		const char *before = which == BROKER ? "ready: listening on " : " listens on ", *url = strstr(line, before);
		if (show)
			(void)fprintf(stderr, "%s%s", say_is_json() ? "" : "  ", line);
		if (!url || !strchr(url, '\n'))
			continue;
		url += strlen(before);
		bool http = strncmp(url, "http://", 7) == 0;
		if (http || strncmp(url, "tcp://", 6) == 0)
			(void)sscanf(url, "%31[^\" \n]", u->urls[which == BROKER && http ? METRICS : which]);
		ready = ready || http;
	}
	(void)fclose(log);
	return ready;
}

/* Has the user set this setting? An option would override both its variable and the settings file. */
static bool is_chosen(const char *dir, const char *setting, const char *variable)
{
	FILE *file = fopen(path_of(dir, "hillockd.conf", "").text, "re");
	char line[1024], name[32], equals;
	bool chosen = getenv(variable) != NULL;
	while (file && !chosen && fgets(line, sizeof line, file))
		chosen = sscanf(line, " %31[a-z_] %c", name, &equals) == 2 && equals == '=' && strcmp(name, setting) == 0;
	if (file)
		(void)fclose(file);
	return chosen;
}

/* Returns when it listens. False: it has failed, or the command was stopped. */
static bool start(struct up *u, int which)
{
	struct local *l = &u->servers[which];
	struct path log = path_of(u->dir, l->name, ".log"), data = path_of(u->dir, "data", ""), conf = path_of("-", u->dir + 1, "/hillockd.conf");
	const char *socket = u->socket.text[0] ? u->socket.text : NULL;
	const char *broker[14] = { "hillockd", "--config", conf.text, "--data", data.text, "--listen", u->urls[BROKER],
				   "--listen", u->urls[METRICS], socket ? "--listen" : NULL, socket, NULL };
	const char **defaults = &broker[socket ? 11 : 9];
	if (!is_chosen(u->dir, "history", "HILLOCKD_HISTORY"))
		*defaults++ = "--history=1d";
	if (!is_chosen(u->dir, "size", "HILLOCKD_SIZE"))
		*defaults = "--size=auto";
	const char *gateway[11] = { "hillock-gateway", "gateway", "--listen", u->urls[GATEWAY], "--server", socket ? socket : u->urls[BROKER] };
	const char *const passed_on[] = { "--public-url", "--trust-proxy" };
	for (size_t i = 0, count = 6; i < COUNT_OF(passed_on); i++) {
		if (!args_given(u->args, passed_on[i] + 2))
			continue;
		gateway[count++] = passed_on[i];
		gateway[count++] = args_text(u->args, passed_on[i] + 2);
	}
	struct stat before;
	off_t from = stat(log.text, &before) == 0 ? before.st_size : 0;
	if (!local_start(l, which == BROKER ? broker : gateway))
		return false;
	for (int looks = 0; goes_on(u->stop, LOOK_MS); looks++) {
		if (read_log(u, which, from, false))
			return true;
		if (local_ended(l)) {
			cli_say("the %s has not started:", l->name);
			(void)read_log(u, which, from, true);
			break;
		}
		if (looks == LOOKS_UNTOLD)
			cli_say("the %s is still starting: see %s", l->name, log.text);
	}
	return false;
}

static bool is_closed(const char *url, int timeout_ms)
{
	struct hlk *c;
	if (hlk_open(&(struct hlk_options){ .url = url, .token = "-" }, &c, NULL) != HLK_OK)
		return false;
	int code = hlk_ready_wait(c, timeout_ms);
	hlk_close(c, LOOK_MS);
	return code == HLK_PERMISSION;
}

static void greet(const struct up *u, struct cli *cli)
{
	const char *url = u->urls[BROKER], *http = u->urls[GATEWAY];
	struct path metrics = path_of(u->urls[METRICS], "metrics", "");
	bool closed = is_closed(url, cli->timeout_ms);
	if (cli->out.format != OUTPUT_TABLE) {
		output_line(&cli->out, json_pack("{ss ss ss sb}", "console", http, "broker", url, "metrics", metrics.text, "open", !closed));
		return;
	}
	(void)printf("Hillock is running, until Ctrl-C.\n\n  console  %s\n  broker   %s\n  metrics  %s\n  files    %s\n\n", http, url,
		     metrics.text, u->dir);
	(void)printf("%s In another terminal:\n\n", closed ? "It asks for a token." : "It is open to all users of this machine.");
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
	choose_addresses(u, &cli->args);
	/* Where it can, the gateway goes first: a script that has reached the broker may go on with curl. */
	bool good = u->socket.text[0] ? start(u, GATEWAY) && start(u, BROKER) : start(u, BROKER) && start(u, GATEWAY);
	if (!good || !path_write(path_of(u->dir, "gateway", ".url"), "%s\n", u->urls[GATEWAY]))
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
	} else {
		cli_say("Hillock is already running in %s; its console: %s", u.dir, path_read(told, url) ? url : "none at the moment");
	}
	(void)close(dir);
	return code;
}

const struct command up_command = {
	"up", NULL, "[DIR]", 0, 1, "Run a broker, the HTTP API and the web console on this machine",
	"The servers listen on loopback, and run until you press Ctrl-C. If a default port is taken, a free one is used. A server that "
	"crashes is restarted.\n"
	"DIR defaults to $XDG_DATA_HOME/hillock, else ~/.local/share/hillock. It holds data/, and a NAME.log and NAME.pid for the broker "
	"and the gateway. Tasks are kept from one run to the next. If DIR/hillockd.conf exists, the broker reads it, except for the "
	"settings listen and data.\n"
	"With --container, the first start writes an administrator's token to DIR/admin.token, unless admin_token_file is set. All "
	"settings then apply, from hillockd.conf or from HILLOCKD_* variables. HILLOCK_GATEWAY_OPTIONS adds options for the gateway.",
	"hillock up\tStart, and print the addresses and some commands to try\n"
	"hillock up /tmp/test --port 0 --http-port 0 --metrics-port 0 -o json\t"
	"Start for a test. One line of JSON with the addresses signals that it is ready",
	options, up_run,
};
