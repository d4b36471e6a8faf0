/* broker/work/parent.h: submissions with an inherited parent, or with a parent that another session holds (TaskHead.parent_proof). */
#pragma once

#include "work.h"

static inline uint64_t head_parent(const struct task_head *head) { return head->parent ? head->parent : head->inherited_parent; }

/* After a takeover, a child can arrive before its parent's lease is listed. ERR_AGAIN: it must wait for the parent's worker. */
enum err parent_await(struct session *session, const struct task_head *head) MUST_CHECK;

/* The session's holder. NULL if it has none, or if the parent's lease is not listed yet and the session could not claim it. */
const struct holder *parent_holder(const struct session *session, uint64_t parent);

/* Writes the TaskHead that is stored in place of `head` to `out`. It has no proof, and has an inherited parent only if that is held.
 * Returns the holder that the proof stands for, or else that of parent_holder. */
const struct holder *parent_resolve(const struct session *session, struct span head, struct buf *out);
