/* tools/cmd/output/say.h: messages on standard error, as text or as lines of a JSON log (wire/base/log_json.h). cli_say uses it too. */
#pragma once

#include <stdarg.h>

#include "wire/base/base.h"

enum say_level { SAY_ERROR, SAY_WARN, SAY_INFO };

/* For the commands that write a log. A server calls it before its options are parsed, so that errors in those have the format too. It takes
 * --log-format, else HILLOCK_LOG_FORMAT, else HILLOCKD_LOG_FORMAT, and exports the choice to child processes. `module` names the command in
 * each line. Returns false, after a message, if a variable has another value than text or json. */
bool say_choose_format(const char *module, int argc, char *const *argv) MUST_CHECK;
bool say_is_json(void);

struct say_number { const char *name; uint64_t value; };
/* Writes a line of the JSON log with these fields. Call it only if say_is_json. */
void say_json_event(const char *event, const char *text, const struct say_number *fields, size_t count);

/* Writes one line. Text shows no level: "hillock: ...". */
void say_at(enum say_level level, const char *format, ...) PRINTF_LIKE(2, 3);
void say_list(enum say_level level, const char *format, va_list list) PRINTF_LIKE(2, 0);
