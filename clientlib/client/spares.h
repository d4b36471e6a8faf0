/* clientlib/client/spares.h: memory that the clients of a loop pass on from one frame to the next. Private.
 *
 * When tasks come one at a time, malloc and free would be an eighth of the library's work. The loop keeps one piece for each purpose, so
 * an idle client keeps none. Whoever takes a piece owns it, and a step under a callback allocates another. */
#pragma once

#include "wire/msg/msg.h"

enum { SPARE_BYTES_MAX = 4096 }; /* for a larger frame, the allocation is a small part of the cost */

struct spares {
	struct buf out, report, credit, payload;
	struct delivery *delivery;
	struct msg *msg;
};

/* Returns an empty buffer. */
static inline struct buf spare_take(struct buf *spare)
{
	const struct buf taken = *spare;
	*spare = (struct buf){ 0 };
	return taken;
}

/* Use it in place of buf_free. */
static inline void spare_return(struct buf *spare, struct buf *used)
{
	if (spare->data || used->cap > SPARE_BYTES_MAX) {
		buf_free(used);
		return;
	}

	*spare = spare_take(used);
	spare->len = 0;
}

/* Returns uninitialized room for a message. On the stack, each of its many pages would cost a probe. */
static inline struct msg *spare_msg_take(struct spares *spares)
{
	struct msg *msg = spares->msg ? spares->msg : malloc(sizeof *msg);
	ENSURE(msg != NULL);
	spares->msg = NULL;
	return msg;
}

static inline void spare_msg_return(struct spares *spares, struct msg *msg)
{
	if (spares->msg)
		free(msg);
	else
		spares->msg = msg;
}

static inline void spares_free(struct spares *spares)
{
	buf_free(&spares->out);
	buf_free(&spares->report);
	buf_free(&spares->credit);
	buf_free(&spares->payload);
	free(spares->delivery);
	free(spares->msg);
}
