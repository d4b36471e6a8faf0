/* storage/io/io_uring_listen.h: lets the owner of an io of io_uring_open widen its listeners. */
#pragma once

#include "io.h"

/* From now on `everywhere` is asked about the URL of each new TCP listener. If it returns true, the io listens on that port of all IPv4
 * and IPv6 addresses instead of the address of the URL's host. */
void io_uring_widen_listeners(struct io *io, bool (*everywhere)(void *ctx, const char *url), void *ctx);
