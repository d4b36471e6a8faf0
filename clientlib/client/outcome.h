/* clientlib/client/outcome.h: giving up on a request, and reporting whether it can have had an effect. Private; the gateway uses it too.
 *
 * 1. A request is "not submitted" only if no connection can have carried all of it, or if the broker refused its only copy.
 * 2. In every other case its outcome is unknown. Either way it is withdrawn: no later connection carries it. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct hlk;
struct hlk_head;

#define OUTCOME_NOT_SUBMITTED "not submitted"
#define OUTCOME_UNKNOWN_TASK "outcome unknown: the task may exist"
#define OUTCOME_UNKNOWN_EVENT "outcome unknown: the event may have been published"
#define OUTCOME_UNKNOWN_CALL "outcome unknown: the call may have run"
#define OUTCOME_UNKNOWN_CHANGE "outcome unknown: the change may have been made"

/* Appends the outcome to the client's last error, and returns its code. `unknown` is a text from above, or NULL for "not submitted". */
int outcome_error(struct hlk *c, const char *unknown);
/* Writes "CAUSE; OUTCOME". A long cause is shortened, the outcome never. `out` and `cause` must not overlap. */
void outcome_text(char *out, size_t size, const char *cause, const char *unknown);
/* Removes the frame of `size` bytes that ends at `end` (see net_queue) from the connection. False: some of it may have been written. */
bool outcome_unqueue(struct hlk *c, uint64_t end, size_t size);

/* Keeps the tasks of a new head out of the frames of other heads, so that they can be withdrawn. Returns `head`, which may be NULL. */
struct hlk_head *head_apart(struct hlk_head *head);
/* Withdraw the submission, or the event, that has this callback context and a frame to itself. Its callback is called at once, with `code`,
 * `cause` and the outcome. Nothing happens if it has its answer already. */
void producer_withdraw(struct hlk *c, const void *ctx, int code, const char *cause);
void publish_withdraw(struct hlk *c, const void *ctx, int code, const char *cause);
/* Withdraws all submissions, with HLK_CLOSED. It drops the connection, so that no further byte of them leaves, and then reconnects. */
void producer_withdraw_all(struct hlk *c, const char *cause);
