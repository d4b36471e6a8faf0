/* wire/msg/head_again.h: cheaper ways to read a TaskHead that task_head_decode has accepted before. They matter when each task has a
 * head of its own, as tasks with different flow keys do. */
#pragma once

#include "msg.h"

#ifdef __cplusplus
extern "C" {
#endif

/* Like task_head_decode, but it checks nothing. The bytes must be aligned to 8, and must not have left memory since they were accepted. */
void task_head_reread(struct span head, struct task_head *out);

/* The fields that decide which worker gets a task, and on what terms. */
struct head_terms {
	uint64_t execution_ms, heartbeat_ms;
	struct span hot, sticky;
	uint8_t redelivery;
};
/* Verifies only what it reads. The bytes must be aligned to 8. If they are malformed, all fields are zero. */
struct head_terms task_head_terms(struct span head);
bool task_head_sender_retries(struct span head); /* likewise */

#ifdef __cplusplus
}
#endif
