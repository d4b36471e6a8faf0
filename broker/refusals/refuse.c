/* broker/refusals/refuse.c: see refuse.h. */
#include "refuse.h"

#include <stdarg.h>
#include <stdio.h>

enum err refuse_with(char text[256], enum err code, const char *format, ...)
{
	va_list args;
	va_start(args, format);
	(void)vsnprintf(text, 256, format, args);
	va_end(args);
	return code;
}

enum err refuse_batch_full(char text[256])
{
	return refuse_with(text, ERR_RESOURCE_EXHAUSTED, LOG_BATCH_FULL);
}
