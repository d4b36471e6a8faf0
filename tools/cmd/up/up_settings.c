/* tools/cmd/up/up_settings.c: the command lines of the broker and the gateway in a container. See up_container.h.
 *
 * It replaces the defaults that do not suit a container, and keeps every value that the user has set. */
#include "up_container.h"

#include <errno.h>
#include <unistd.h>

static struct path first_string(const char *settings, const char *name)
{
	struct path value;
	const char *at = setting_text(settings, name);
	(void)setting_next_string(&at, &value);
	return value;
}

static void listen_at(struct up_plan *plan, const char *url)
{
	up_words_add(&plan->broker, "--listen=%s", url);
	if (!plan->broker_url[0] && (starts(url, "tcp://") || starts(url, "tls://")))
		(void)snprintf(plan->broker_url, sizeof plan->broker_url, "%.*s", UP_URL_BYTES - 1, url);
}

/* The user's addresses, or all addresses of the container. The admin socket and an address for the health check are always there. */
static bool plan_listen(struct up_plan *plan, const struct args *args, const char *settings)
{
	const char *at = setting_text(settings, "listen");
	bool chosen = setting_is_chosen(settings, "listen"), has_socket = false, has_metrics = false;
	unsigned metrics_port = (unsigned)args_number(args, "metrics-port");
	struct path url;
	if (chosen && args_given(args, "port"))
		return say_at(SAY_ERROR, "--port conflicts with the setting listen: use one of them"), false;
	if (!chosen) {
		(void)snprintf(url.text, sizeof url.text, "tcp://0.0.0.0:%u", (unsigned)args_number(args, "port"));
		listen_at(plan, url.text);
	}
	while (chosen && setting_next_string(&at, &url)) {
		listen_at(plan, url.text);
		has_socket |= strcmp(url.text, plan->socket_url.text) == 0;
		has_metrics |= url_covers_loopback(url.text, metrics_port);
	}
	(void)unsetenv("HILLOCKD_LISTEN"); /* the options now include it, and the broker would warn that they override it */
	if (!has_socket)
		listen_at(plan, plan->socket_url.text);
	if (!has_metrics)
		up_words_add(&plan->broker, "--listen=http://%s:%u", chosen ? "127.0.0.1" : "0.0.0.0", metrics_port);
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
	up_words_add(words, "hillock-gateway");
	up_words_add(words, "gateway");
	up_words_add(words, "--server=%s", plan->socket_url.text);
	if (args_given(args, "public-url"))
		up_words_add(words, "--public-url=%s", args_text(args, "public-url"));
	if (args_given(args, "trust-proxy"))
		up_words_add(words, "--trust-proxy=%s", args_text(args, "trust-proxy"));
	for (const char *at = options ? options : ""; *(at += strspn(at, blanks)); at += strcspn(at, blanks)) {
		if (words->count == UP_WORDS_MAX - 2)
			return say_at(SAY_ERROR, "HILLOCK_GATEWAY_OPTIONS has more than %d words", UP_WORDS_MAX - 5), false;
		up_words_add(words, "%.*s", (int)strcspn(at, blanks), at);
	}
	plan->gateway_has_tls = has_option(words, "--https-cert");
	if (!has_option(words, "--listen"))
		up_words_add(words, "--listen=%s://0.0.0.0:%u", plan->gateway_has_tls ? "https" : "http",
			     (unsigned)args_number(args, "http-port"));
	else if (args_given(args, "http-port"))
		return say_at(SAY_ERROR, "--http-port conflicts with --listen in HILLOCK_GATEWAY_OPTIONS: use one of them"), false;
	if (!has_option(words, "--open") && (plan->open || !has_option(words, "--host")))
		up_words_add(words, "%s", plan->open ? "--open" : "--host=*");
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
	plan->open = starts(setting_text(settings, "open"), "true");
	char json[] = "--log-format=json";
	if (starts(setting_text(settings, "log_format"), "json")) /* it may come from the settings file */
		ENSURE(say_choose_format("up", 1, (char *const[]){ json }));
	settings_add_defaults(&plan->broker, settings);
	if (!setting_is_chosen(settings, "data")) {
		data = path_of(dir, "data", "");
		up_words_add(&plan->broker, "--data=%s", data.text);
	} else if (strcmp(data.text, dir) == 0) {
		return say_at(SAY_ERROR, "data = %s: that directory also holds the admin socket and the token; use %s/data", dir, dir), false;
	}
	plan->token_file = first_string(settings, "admin_token_file");
	/* The nodes of a cluster would each generate another token. */
	plan->own_token = !plan->token_file.text[0] && !plan->open && !cluster;
	if (plan->own_token) {
		plan->token_file = path_of(dir, "admin.token", "");
		up_words_add(&plan->broker, "--admin-token-file=%s", plan->token_file.text);
	}
	return up_can_use(data.text, R_OK | W_OK | X_OK) && (!plan->own_token || up_can_use(plan->token_file.text, R_OK)) &&
	       plan_listen(plan, args, settings) && plan_gateway(plan, args);
}

bool up_plan_make(struct up_plan *plan, const struct args *args, const char *dir)
{
	struct buf settings = { 0 };
	plan->socket_url = path_of("unix:/", dir, "/socket");
	up_words_add(&plan->broker, "hillockd");
	const char *file = getenv("HILLOCKD_CONFIG");
	if (!file || !file[0])
		up_words_add(&plan->broker, "--config=-%s/hillockd.conf", dir);
	bool good = settings_print(&plan->broker, false, &settings) && plan_servers(plan, args, dir, (const char *)settings.data);
	buf_free(&settings);
	return good;
}

void up_plan_free(struct up_plan *plan)
{
	up_words_free(&plan->broker);
	up_words_free(&plan->gateway);
}
