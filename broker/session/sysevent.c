/* broker/session/sysevent.c: the broker's own events. In the flow: anything noteworthy -> SYSEVENT -> queues of subscriptions.
 *
 * 1. Nothing is formatted while nobody subscribes. */
#include "sysevent.h"

#include <stdarg.h>

#include "session.h"
#include "wire/base/json_escape.h"

bool sys_event_wanted(const struct shard *s, const char *type)
{
	return s->system && s->system->wanted(s, type);
}

void sys_event(struct shard *s, const char *type, const char *format, ...)
{
	char text[2048] = "{";
	va_list args;
	if (!sys_event_wanted(s, type))
		return;
	va_start(args, format);
	(void)vsnprintf(text + 1, sizeof text - 2, format, args);
	va_end(args);
	size_t len = strlen(text);
	text[len++] = '}';
	s->system->publish(s, type, span_of(text, len));
}

const char *sys_quote(struct sys_text *out, struct span text)
{
	size_t at = 0;
	for (size_t i = 0; i < text.len && at + 7 < sizeof out->at;) {
		char scratch[JSON_ESCAPE_BYTES];
		struct span escaped = json_escape_next(text, &i, JSON_KEEP_UTF8, scratch);
		memcpy(out->at + at, escaped.data, escaped.len);
		at += escaped.len;
	}
	out->at[at] = '\0';
	return out->at;
}
