/* broker/daemon/io_setup.h: opens the broker's io and starts its I/O threads, as the settings ask. */
#pragma once

#include "broker/settings/config.h"
#include "log_lines.h"
#include "storage/io/io.h"

/* Returns 0, or -errno with the cause in `text`. */
int io_setup_open(const struct config *c, uint32_t web_conns, struct io **out, char text[256]) MUST_CHECK;
/* Call it inside the sandbox. Logs the result. Fails only if io_threads is a number, and fewer threads could start. */
enum err io_setup_threads(const struct config *c, struct io *io, struct note *note) MUST_CHECK;
