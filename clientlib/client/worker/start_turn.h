/* clientlib/client/worker/start_turn.h: whose Start is awaited next, where one thread calls the handlers of a client in turn. Private.
 *
 * A crash counts as a failure of every task whose Start the broker has answered, even if its handler was not called yet.
 *
 * 1. While one task or batch waits for the answer to its Start, no other is started or given to a handler.
 * 2. That allows one task in each round trip. So tasks that have waited START_TOGETHER_MS share one, if their handler returns
 *    before its tasks end. A task that has lost a worker may be the one that crashes, so it never does.
 * 3. Single tasks and batches take turns. */
#pragma once

#include <stdbool.h>

struct hlk;
struct hlk_task;

enum { START_TOGETHER_MS = 50 };

/* For the next task of the loop's thread, if its Start is awaited. Asks for it when it is its turn. Returns true until the wait ends. */
bool start_turn_wait(struct hlk_task *task);
/* Has the Start of the next task of the loop's thread been asked for? */
bool start_turn_is_with_task(const struct hlk *c);
