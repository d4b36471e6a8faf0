/* tools/cmd/task/task_payload.h: reads the whole payload of a task, of which `task show` has only the first 64 KiB. */
#pragma once

#include "tools/cmd/cli.h"
#include "wire/base/limits.h"

struct task_payload {
	enum hlk_payload_kind kind;
	struct buf bytes;                /* the payload itself, or what names its blob or reference */
	char vnet[LIMIT_NAME_BYTES + 1]; /* the task's namespace, which has the blob; "" = that of the client */
};

/* Returns a code of the library, and sets the client's last error. Start with zeros, and free `bytes` also after a failure. */
int task_payload_read(struct hlk *c, uint64_t task, struct task_payload *out) MUST_CHECK;
/* True if `candidate` ends where the shown part of the task's longer payload ends. It is then a copy of that part, perhaps edited. */
bool task_payload_is_cut_copy(struct hlk *c, uint64_t task, struct span candidate);
