/* tools/cmd/output/say.c: see say.h. */
#include "say.h"

#include <strings.h>
#include <time.h>

#include "tools/cmd/served.h"
#include "wire/base/log_json.h"

static const char *json_module; /* NULL: the format is text. Set before a second thread starts */

bool say_choose_format(const char *module, int argc, char *const *argv)
{
	static const char option[] = "--log-format";
	static const char *const variables[] = { "HILLOCK_LOG_FORMAT", "HILLOCKD_LOG_FORMAT" };
	const char *format = NULL;
	for (int i = 0; i < argc; i++) {
		if (strcmp(argv[i], option) == 0 && i + 1 < argc)
			format = argv[i + 1];
		else if (strncmp(argv[i], option, strlen(option)) == 0 && argv[i][strlen(option)] == '=')
			format = argv[i] + sizeof option;
	}
	for (size_t i = 0; i < COUNT_OF(variables) && !format; i++) {
		const char *value = getenv(variables[i]);
		format = value && value[0] ? value : NULL;
		if (format && strcasecmp(format, "json") != 0 && strcasecmp(format, "text") != 0) {
			say_at(SAY_ERROR, "%s: '%.60s' is not text or json", variables[i], format);
			return false;
		}
	}
	json_module = format && strcasecmp(format, "json") == 0 ? module : NULL;
	for (size_t i = 0; i < COUNT_OF(variables) && format; i++)
		ENSURE(setenv(variables[i], json_module ? "json" : "text", 1) == 0);
	return true;
}

bool say_is_json(void)
{
	return json_module != NULL;
}

static void write_json(enum say_level level, const char *event, const char *text, const struct say_number *fields, size_t count)
{
	static const char *const levels[] = { [SAY_ERROR] = "error", [SAY_WARN] = "warn", [SAY_INFO] = "info" };
	struct log_json l;
	struct timespec now;
	(void)clock_gettime(CLOCK_REALTIME, &now);
	log_json_begin(&l, (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000, levels[level], json_module, event, span_str(text));
	for (size_t i = 0; i < count; i++)
		log_json_number(&l, span_str(fields[i].name), fields[i].value);
	log_json_end(&l);
	(void)fwrite(l.data, 1, l.len, stderr);
}

void say_json_event(const char *event, const char *text, const struct say_number *fields, size_t count)
{
	write_json(SAY_INFO, event, text, fields, count);
}

/* A message can quote a name or a worker's error, whose control characters must not reach the terminal. */
PRINTF_LIKE(1, 0) static void write_text(const char *format, va_list list)
{
	char *text = NULL;
	ENSURE(vasprintf(&text, format, list) >= 0);
	for (char *c = text; *c; c++)
		if (((uint8_t)*c < ' ' && *c != '\n' && *c != '\t') || *c == 0x7f)
			*c = '?';
	(void)fprintf(stderr, "hillock: %s\n", text);
	free(text);
}

bool hillock_ensure_report(const char *text)
{
	if (json_module)
		write_json(SAY_ERROR, "invariant", text, NULL, 0);
	return json_module != NULL;
}

void say_list(enum say_level level, const char *format, va_list list)
{
	if (served) {
		if (!served->said[0])
			(void)vsnprintf(served->said, sizeof served->said, format, list);
	} else if (json_module) {
		char text[LOG_JSON_BYTES];
		(void)vsnprintf(text, sizeof text, format, list);
		write_json(level, "message", text, NULL, 0);
	} else {
		write_text(format, list);
	}
}

void say_at(enum say_level level, const char *format, ...)
{
	va_list list;
	va_start(list, format);
	say_list(level, format, list);
	va_end(list);
}
