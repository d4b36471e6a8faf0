/* tools/cmd/up/broker_settings.c: see broker_settings.h. */
#include "broker_settings.h"

#include <fcntl.h>
#include <stdarg.h>
#include <sys/wait.h>
#include <unistd.h>

void up_words_add(struct up_words *words, const char *format, ...)
{
	va_list list;
	va_start(list, format);
	ENSURE(words->count < UP_WORDS_MAX && vasprintf(&words->at[words->count++], format, list) >= 0);
	va_end(list);
}

void up_words_free(struct up_words *words)
{
	while (words->count > 0) {
		free(words->at[--words->count]);
		words->at[words->count] = NULL;
	}
}

bool settings_print(const struct up_words *broker, bool capture, struct buf *out)
{
	int ends[2], status = 0;
	if (pipe2(ends, O_CLOEXEC) != 0)
		return copy_failed("hillockd", "pipe");
	pid_t pid = fork();
	if (pid == 0) {
		struct up_words words = *broker;
		up_words_add(&words, "--print-config");
		if (dup2(ends[1], STDOUT_FILENO) >= 0 && (!capture || dup2(ends[1], STDERR_FILENO) >= 0))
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

const char *setting_text(const char *settings, const char *name)
{
	char start[64];
	int len = snprintf(start, sizeof start, "\n%s = ", name);
	const char *line = strstr(settings, start);
	return line ? line + len : "";
}

bool setting_next_string(const char **at, struct path *out)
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

/* One of the comment lines above such a setting names the variable or the file. A line with its range may follow that one. */
bool setting_is_chosen(const char *settings, const char *name)
{
	const char *value = setting_text(settings, name);
	const char *line = *value ? memrchr(settings, '\n', (size_t)(value - settings)) : NULL;

	while (line && (line = memrchr(settings, '\n', (size_t)(line - settings))) && starts(line, "\n#"))
		if (starts(line, "\n# Set by "))
			return true;
	return false;
}

bool url_covers_loopback(const char *url, unsigned port)
{
	const char *host = strstr(url, "://"), *colon = strrchr(url, ':');
	return port != 0 && host && strtoul(colon + 1, NULL, 10) == port &&
	       (starts(host, "://0.0.0.0:") || starts(host, "://127.0.0.1:") || starts(host, "://localhost:"));
}

bool settings_name_port(const char *settings, unsigned port)
{
	static const char *const with_addresses[] = { "listen", "cluster", "cluster_listen" };
	for (size_t i = 0; i < COUNT_OF(with_addresses); i++) {
		struct path url;
		for (const char *at = setting_text(settings, with_addresses[i]); setting_next_string(&at, &url);) {
			const char *colon = strrchr(url.text, ':');
			if (colon && strtoul(colon + 1, NULL, 10) == port)
				return true;
		}
	}
	return false;
}

void settings_add_defaults(struct up_words *broker, const char *settings)
{
	if (!setting_is_chosen(settings, "history"))
		up_words_add(broker, "--history=1d");
	if (!setting_is_chosen(settings, "size"))
		up_words_add(broker, "--size=auto");
}
