/* tools/gateway/api/intake.h: a session that takes tasks for polls reads large frames only in its turn.
 *
 * Credit counts tasks, not bytes, and an idle fleet needs all of its credit. So a burst of large tasks has to wait in the sockets.
 *
 * 1. A turn begins at a large frame, when there is room (outgoing.h). Until then the session reads nothing.
 * 2. A session is never paused in its turn, because the replies that free its memory are behind its other tasks. If it has used up its
 *    bytes and there is no more room, it has no credit instead, and the library returns what still arrives.
 * 3. A session that awaits a reply about a lease is not paused either, since that lease is running. Its turn may have no bytes.
 * 4. A turn ends when nothing is partly received, and no such reply is awaited. */
#pragma once

#include "tools/gateway/clients.h"
#include "tools/gateway/outgoing.h"

enum { LARGE_TASK_BYTES = 32 << 10 };

struct intake {
	struct client *client; /* its `changed` must lead to intake_credit */
	struct outgoing memory; /* for the tasks that are still to come in this turn */
	uint32_t polls;
	bool has_turn;
};

void intake_open(struct intake *x, struct client *client);
void intake_close(struct intake *x);
/* The credit for so many waiting polls. Call it from the loop after each task, and whenever the client has changed. */
uint32_t intake_credit(struct intake *x, uint32_t polls);
static inline bool intake_is_paused(const struct intake *x) { return x->memory.in_line.in != NULL; } /* so no reply can come */
static inline bool intake_lacks_memory(const struct intake *x) { return intake_is_paused(x) || (x->has_turn && x->memory.bytes == 0); }
void intake_spend(struct intake *x, size_t bytes); /* a task has arrived, and its payload is counted elsewhere from now on */
