/* tools/cmd/output/outlet.h: standard output that never makes a program wait for who reads it, so that its connection stays alive
 * meanwhile. */
#pragma once

#include <poll.h>

#include "wire/base/span.h"

struct outlet {
	struct buf waiting; /* printed, and not taken yet */
	size_t from;
	int error;          /* errno of the write that failed; what is printed after it is dropped */
	int fd;             /* standard output after outlet_begin; an outlet that its owner fills directly may have another */
};

/* At the start of a program: a standard descriptor that is closed would become the next file or connection, and get what is printed. This
 * way it answers that it is closed. */
void outlet_guard(void);
/* Where to print results: stdout, or the open outlet. (A program cannot assign to stdout under musl.) */
FILE *outlet_stream(void);
/* Between these two all that is printed to outlet_stream() goes through `o`. The end waits until everything is taken. */
void outlet_begin(struct outlet *o);
void outlet_end(struct outlet *o);
/* Waits until everything is written, and frees the buffer. */
void outlet_drain(struct outlet *o);
/* What to poll, for room where something waits, and in any case for a reader that has left. Where it has an event: outlet_write. */
struct pollfd outlet_poll(const struct outlet *o);
void outlet_write(struct outlet *o);
static inline size_t outlet_waiting(const struct outlet *o)
{
	return o->waiting.len - o->from;
}
