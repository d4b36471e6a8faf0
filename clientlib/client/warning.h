/* clientlib/client/warning.h: gives a warning to the program's callback, or else to standard error. Private. */
#pragma once

struct hlk;

/* `text` is one line, and is borrowed. */
void client_warn(struct hlk *c, const char *text);
__attribute__((format(printf, 2, 3))) void client_warnf(struct hlk *c, const char *format, ...);
