/* tools/gateway/api/api_task.h: what the routes of tasks share. */
#pragma once

#include "tools/gateway/visit.h"

/* By query and headers. of_lines: without the key, since each line has its own. chained: after the task before. NULL: the request has
 * its answer. */
struct hlk_head *submit_head(struct visit *v, bool of_lines, bool chained);
const char *submit_key(const struct visit *v);
/* The state of a task that was just confirmed. NULL: only the broker knows, because it is a duplicate or comes after other tasks. */
const char *submitted_state(const struct visit *v, bool duplicate, bool chained);
/* A `state` of NULL is written as "unknown". */
json_t *submitted_json(uint64_t task, const char *state);
void outcome_set(struct hlk *c, json_t *object, const struct hlk_result *result);
static inline bool outcome_known(const struct hlk_result *result) { return strcmp(result->state, "unknown") != 0; }

void submit_lines(struct request *r);
void message_post(struct request *r);
