/* broker/tasks/compact.h: what tasks_compact.c finds and keep.c moves. Private to the task machine. */
#pragma once

#include "life.h"

/* Something that is needed of a segment that can go without it. */
struct keep_item {
	uint64_t task, from; /* from: address of its record */
	uint32_t first;      /* of yields: the number of the first */
	uint8_t what;        /* enum keep_what */
	uint8_t tries;       /* how often the log had no room for it */
};

/* Appends the record that has it from now on; *bytes: of that. ERR_OK and 0 bytes: it is not needed there any more. ERR_AGAIN: it is being
 * read. ERR_RESOURCE_EXHAUSTED: no room now. Others: it cannot be read. */
enum err keep_propose(struct tasks *t, struct log *log, const struct keep_item *i, size_t *bytes);
