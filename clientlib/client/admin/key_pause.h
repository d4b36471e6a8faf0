/* clientlib/client/admin/key_pause.h: keeps the tasks that a worker has prefetched from starting while their flow key is paused. */
#pragma once

#include <stdbool.h>
#include <string.h>

#include "clientlib/hillock.h"

struct key_pause;

/* Does a pause of this queue and flow key hold the task? An empty key pauses the whole queue. */
static inline bool key_pause_covers(const char *queue, const char *flow_key, const struct hlk_task_info *task)
{
	return strcmp(queue, task->queue) == 0 && (!flow_key[0] || strcmp(flow_key, task->flow_key) == 0);
}

/* Remembers the pause that `task` is about to report. The result belongs to the client. */
const struct key_pause *key_pause_add(const struct hlk_task *task, int64_t pause_ms);
/* After the report: releases the tasks of the key that no handler has got yet. */
void key_pause_release(struct hlk *c, const struct key_pause *pause);
/* Was this task delivered before the broker learned of a pause of its key? */
bool key_pause_holds(const struct hlk *c, const struct hlk_task_info *task);
/* The broker has answered the release of this attempt. */
void key_pause_forget(struct hlk *c, uint64_t task, uint32_t attempt);
void key_pauses_free(struct hlk *c);
