/* broker/tasks/check/hot_check.h: the legal states of a task's object between two turns. The simulator checks them. */
#pragma once

#include "broker/tasks/tasks.h"

struct hot;

/* Returns the rule that the object breaks, or NULL. Only for a machine that has begun. */
const char *hot_check(const struct hot *h);

/* Checks at most `most` objects, from *cursor on. That is 0 at first, and again after the last object. False: `text` names a task and
 * its fault. */
bool tasks_check_objects(const struct tasks *t, uint64_t *cursor, uint32_t most, char text[256]);
