/* broker/admin/admin_steps.h: the verbs TaskJournal, TaskRecord and TaskSend. docs/protocol.md describes them under "Steps". */
#pragma once

#include "admin.h"

/* Replies at once, or when the record is applied. ERR_AGAIN: the request has to be repeated later. */
enum err admin_steps(struct conn *c, const struct msg_request *m, uint32_t correlation);
