/* tools/cmd/up/up_settings.c: the command lines of the broker and the gateway in a container. See up_container.h.
 *
 * `hillockd --print-config` reports the settings in effect, so variables and the settings file are parsed in one place only. This file
 * replaces the defaults that do not suit a container, and keeps every value that the user has set. */
#include "up_container.h"

#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <sys/wait.h>
#include <unistd.h>

PRINTF_LIKE(2, 3) static void add(struct up_words *words, const char *format, ...)
{
	va_list list;
	va_start(list, format);
	ENSURE(words->count < UP_WORDS_MAX && vasprintf(&words->at[words->count++], format, list) >= 0);
	va_end(list);
}

static void words_free(struct up_words *words)
{
	while (words->count > 0) {
		free(words->at[--words->count]);
		words->at[words->count] = NULL;
	}
}

/* Appends the output of `BROKER --print-config` to `out`, and a zero byte. hillockd prints its own errors. */
static bool print_config(const struct up_words *broker, struct buf *out)
{
	int ends[2], status = 0;
	if (pipe2(ends, O_CLOEXEC) != 0)
		return copy_failed("hillockd", "pipe");
	pid_t pid = fork();
	if (pid == 0) {
		struct up_words words = *broker;
		add(&words, "--print-config");
		if (dup2(ends[1], STDOUT_FILENO) >= 0)
			cli_become(words.at[0], words.at);
		_exit(1);
	}
	bool good = pid > 0 || copy_failed("hillockd", "fork");
	(void)close(ends[1]);
	char part[4096];
	for (ssize_t len; (len = read(ends[0], part, sizeof part)) > 0;)
		buf_append(out, part, (size_t)len);
	buf_append(out, "", 1);
	(void)close(ends[0]);
	return good && waitpid(pid, &status, 0) == pid && status == 0;
}

/* The text after "NAME = ", up to the end of all settings; "" if this hillockd has no such setting. */
static const char *setting(const char *settings, const char *name)
{
	char start[64];
	int len = snprintf(start, sizeof start, "\n%s = ", name);
	const char *line = strstr(settings, start);
	return line ? line + len : "";
}

/* Unquotes the next string of a value and moves *at past it. Returns false at the end of the line. */
static bool next_string(const char **at, struct path *out)
{
	const char *c = *at + strcspn(*at, "\"\n");
	size_t len = 0;
	out->text[0] = '\0';
	if (*c != '"')
		return false;
	for (c++; *c && *c != '"'; c++) {
		c += *c == '\\' && c[1];
		if (len < sizeof out->text - 1)
			out->text[len++] = *c;
	}
	out->text[len] = '\0';
	*at = c + (*c == '"');
	return true;
}

static struct path first_string(const char *settings, const char *name)
{
	struct path value;
	const char *at = setting(settings, name);
	(void)next_string(&at, &value);
	return value;
}

static bool starts(const char *text, const char *start) { return strncmp(text, start, strlen(start)) == 0; }

/* Has the user given this setting, even with its default value? Then the line above it names the variable or the file. */
static bool is_chosen(const char *settings, const char *name)
{
	const char *value = setting(settings, name);
	const char *end = *value ? memrchr(settings, '\n', (size_t)(value - settings)) : NULL;
	const char *above = end ? memrchr(settings, '\n', (size_t)(end - settings)) : NULL;
	return above && starts(above, "\n# Set by ");
}

/* Would a listener on 127.0.0.1 with this port conflict with `url`? */
static bool covers_loopback(const char *url, unsigned port)
{
	const char *host = strstr(url, "://"), *colon = strrchr(url, ':');
	return port != 0 && host && strtoul(colon + 1, NULL, 10) == port &&
	       (starts(host, "://0.0.0.0:") || starts(host, "://127.0.0.1:") || starts(host, "://localhost:"));
}

static void listen_at(struct up_plan *plan, const char *url)
{
	add(&plan->broker, "--listen=%s", url);
	if (!plan->broker_url[0] && (starts(url, "tcp://") || starts(url, "tls://")))
		(void)snprintf(plan->broker_url, sizeof plan->broker_url, "%.*s", UP_URL_BYTES - 1, url);
}

/* The user's addresses, or all addresses of the container. The admin socket and an address for the health check are always there. */
static bool plan_listen(struct up_plan *plan, const struct args *args, const char *settings)
{
	const char *at = setting(settings, "listen");
	bool chosen = is_chosen(settings, "listen"), has_socket = false, has_metrics = false;
	unsigned metrics_port = (unsigned)args_number(args, "metrics-port");
	struct path url;
	if (chosen && args_given(args, "port"))
		return say_at(SAY_ERROR, "--port conflicts with the setting listen: use one of them"), false;
	if (!chosen) {
		(void)snprintf(url.text, sizeof url.text, "tcp://0.0.0.0:%u", (unsigned)args_number(args, "port"));
		listen_at(plan, url.text);
	}
	while (chosen && next_string(&at, &url)) {
		listen_at(plan, url.text);
		has_socket |= strcmp(url.text, plan->socket_url.text) == 0;
		has_metrics |= covers_loopback(url.text, metrics_port);
	}
	(void)unsetenv("HILLOCKD_LISTEN"); /* the options now include it, and the broker would warn that they override it */
	if (!has_socket)
		listen_at(plan, plan->socket_url.text);
	if (!has_metrics)
		add(&plan->broker, "--listen=http://%s:%u", chosen ? "127.0.0.1" : "0.0.0.0", metrics_port);
	return true;
}

static bool has_option(const struct up_words *words, const char *name)
{
	for (uint32_t i = 0; i < words->count; i++)
		if (starts(words->at[i], name) && strchr("=", words->at[i][strlen(name)]))
			return true;
	return false;
}

/* HILLOCK_GATEWAY_OPTIONS is split at white space, as the systemd unit does. */
static bool plan_gateway(struct up_plan *plan, const struct args *args)
{
	struct up_words *words = &plan->gateway;
	const char *options = getenv("HILLOCK_GATEWAY_OPTIONS"), *blanks = " \t\n";
	add(words, "hillock-gateway");
	add(words, "gateway");
	add(words, "--server=%s", plan->socket_url.text);
	if (args_given(args, "public-url"))
		add(words, "--public-url=%s", args_text(args, "public-url"));
	if (args_given(args, "trust-proxy"))
		add(words, "--trust-proxy=%s", args_text(args, "trust-proxy"));
	for (const char *at = options ? options : ""; *(at += strspn(at, blanks)); at += strcspn(at, blanks)) {
		if (words->count == UP_WORDS_MAX - 2)
			return say_at(SAY_ERROR, "HILLOCK_GATEWAY_OPTIONS has more than %d words", UP_WORDS_MAX - 5), false;
		add(words, "%.*s", (int)strcspn(at, blanks), at);
	}
	plan->gateway_has_tls = has_option(words, "--https-cert");
	if (!has_option(words, "--listen"))
		add(words, "--listen=%s://0.0.0.0:%u", plan->gateway_has_tls ? "https" : "http", (unsigned)args_number(args, "http-port"));
	else if (args_given(args, "http-port"))
		return say_at(SAY_ERROR, "--http-port conflicts with --listen in HILLOCK_GATEWAY_OPTIONS: use one of them"), false;
	if (!has_option(words, "--open") && (plan->open || !has_option(words, "--host")))
		add(words, "%s", plan->open ? "--open" : "--host=*");
	return true;
}

bool up_can_use(const char *path, int mode)
{
	if (access(path, mode) == 0 || errno == ENOENT)
		return true;
	if (errno == EROFS)
		say_at(SAY_ERROR, "%s is on a read-only file system: mount a writable volume there", path);
	else
		say_at(SAY_ERROR, "uid %u cannot %s %s (%m): give the mounted directory to that uid with chown -R, or run the container as its "
		       "owner with --user; with SELinux, add :Z to the mount", (unsigned)getuid(), mode & W_OK ? "write to" : "read", path);
	return false;
}

static bool plan_servers(struct up_plan *plan, const struct args *args, const char *dir, const char *settings)
{
	struct path data = first_string(settings, "data");
	bool cluster = first_string(settings, "cluster").text[0];
	plan->open = starts(setting(settings, "open"), "true");
	char json[] = "--log-format=json";
	if (starts(setting(settings, "log_format"), "json")) /* it may come from the settings file */
		ENSURE(say_choose_format("up", 1, (char *const[]){ json }));
	if (!is_chosen(settings, "history"))
		add(&plan->broker, "--history=1d");
	if (!is_chosen(settings, "size"))
		add(&plan->broker, "--size=auto");
	if (!is_chosen(settings, "data")) {
		data = path_of(dir, "data", "");
		add(&plan->broker, "--data=%s", data.text);
	} else if (strcmp(data.text, dir) == 0) {
		return say_at(SAY_ERROR, "data = %s: that directory also holds the admin socket and the token; use %s/data", dir, dir), false;
	}
	plan->token_file = first_string(settings, "admin_token_file");
	/* The nodes of a cluster would each generate another token. */
	plan->own_token = !plan->token_file.text[0] && !plan->open && !cluster;
	if (plan->own_token) {
		plan->token_file = path_of(dir, "admin.token", "");
		add(&plan->broker, "--admin-token-file=%s", plan->token_file.text);
	}
	return up_can_use(data.text, R_OK | W_OK | X_OK) && (!plan->own_token || up_can_use(plan->token_file.text, R_OK)) &&
	       plan_listen(plan, args, settings) && plan_gateway(plan, args);
}

bool up_plan_make(struct up_plan *plan, const struct args *args, const char *dir)
{
	struct buf settings = { 0 };
	plan->socket_url = path_of("unix:/", dir, "/socket");
	add(&plan->broker, "hillockd");
	const char *file = getenv("HILLOCKD_CONFIG");
	if (!file || !file[0])
		add(&plan->broker, "--config=-%s/hillockd.conf", dir);
	bool good = print_config(&plan->broker, &settings) && plan_servers(plan, args, dir, (const char *)settings.data);
	buf_free(&settings);
	return good;
}

void up_plan_free(struct up_plan *plan)
{
	words_free(&plan->broker);
	words_free(&plan->gateway);
}
