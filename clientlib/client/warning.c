/* clientlib/client/warning.c: see warning.h. */
#include "warning.h"

#include <stdarg.h>

#include "client.h"

static void call_warn(struct hlk *c, const void *args, struct span text)
{
	(void)args;
	c->warn((const char *)text.data, c->state_ctx);
}

void client_warn(struct hlk *c, const char *text)
{
	if (!c->warn)
		(void)fprintf(stderr, "libhillock: warning: %s\n", text);
	else if (callback_postponed(c) || !shared_is_owner(&c->loop->shared)) /* the program's callbacks run only on its own thread */
		notice_add(&c->handlers.notices, call_warn, NULL, 0, span_str(text));
	else
		c->warn(text, c->state_ctx);
}

void client_warnf(struct hlk *c, const char *format, ...)
{
	char text[MAP_ERROR_TEXT];
	va_list args;
	va_start(args, format);
	(void)vsnprintf(text, sizeof text, format, args);
	va_end(args);
	client_warn(c, text);
}
