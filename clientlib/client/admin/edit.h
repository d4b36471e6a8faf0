/* clientlib/client/admin/edit.h: the requests that move, rerun, erase and drop tasks. */
#pragma once

#include "clientlib/client/client.h"

/* Sends `request` for all of `tasks`, a page at a time, and calls `each` for every task that the broker has handled. */
int edit_tasks(struct hlk *c, struct msg_request request, const uint64_t *tasks, size_t count, hlk_deed_fn *each, void *ctx) MUST_CHECK;
