/* broker/session/sysevent.c: the broker's own events. In the flow: anything noteworthy -> SYSEVENT -> queues of subscriptions.
 *
 * 1. Nothing is formatted while nobody subscribes. */
#include "sysevent.h"

#include <stdarg.h>

#include "session.h"
#include "wire/base/log_json.h"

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
		size_t from = i;
		uint32_t c = utf8_next(text, &i);
		if (c == '"' || c == '\\') {
			out->at[at++] = '\\';
			out->at[at++] = (char)c;
		} else if (c < 0x20 || c == UTF8_REPLACEMENT) {
			at += (size_t)snprintf(out->at + at, 7, "\\u%04x", c);
		} else {
			memcpy(out->at + at, text.data + from, i - from);
			at += i - from;
		}
	}
	out->at[at] = '\0';
	return out->at;
}
