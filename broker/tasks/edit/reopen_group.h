/* broker/tasks/edit/reopen_group.h: a group's callback that was cancelled because of a member waits again. See dependents.h. */
#pragma once

#include "broker/tasks/after.h"

/* A member that has ended in this state is open again. Returns false if no such end was counted. */
bool group_uncount(struct tasks *t, struct group *g, uint8_t state);
/* Is each member open or done? Appends the open ones whose next end the group will not count (u64). */
bool group_can_reopen(const struct tasks *t, const struct group *g, struct buf *uncounted);
void group_reopen(struct group *g); /* its callback is open again */
