/* storage/io/io_os_beacon.h: tells who asks on a local network where an io of io_os_open listens for clients. */
#pragma once

#include "io.h"

struct io_beacon;

/* Silent at first. It starts a thread, so call it once the process is confined. 0 or -errno; -EAFNOSUPPORT: no listener is of IPv4. */
int io_beacon_open(struct io *io, const char *name, struct io_beacon **out);
/* Answers from now on as the broker of this number; 0: not at all. Here and below NULL is fine. */
void io_beacon_set(struct io_beacon *b, uint64_t broker);
void io_beacon_close(struct io_beacon *b);
