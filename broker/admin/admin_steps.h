/* broker/admin/admin_steps.h: the verbs TaskJournal, TaskRecord and TaskSend. docs/protocol.md describes them under "Steps". */
#pragma once

#include "admin.h"

enum err admin_steps(struct conn *c, const struct msg_request *m, uint32_t correlation);
