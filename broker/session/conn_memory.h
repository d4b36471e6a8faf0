/* broker/session/conn_memory.h: room in the buffers for the delivery of a large task. session.h declares the rest of conn_memory.c. */
#pragma once

#include "session.h"

/* May a task with a payload of `bytes` be sent on this connection now? If not, ask again in a later turn. */
bool conn_takes_large_task(struct conn *c, size_t bytes);
