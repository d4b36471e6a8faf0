/* broker/tasks/dedup/dedup.h: what the rest of the broker asks about replaced tasks and keys.
 *
 * This folder is the part of the task machine that decides whether a submission is a new task:
 *   keys.h      idempotency keys, which outlive their tasks for a window
 *   exclusive.h unique, debounce and latest-wins keys, which end with their tasks
 *   forward.c   which task has taken the place of a replaced one */
#pragma once

#include "broker/tasks/tasks.h"

/* Do the task's other options fit its unique, debounce or latest key? If not, `text` has the reason. */
bool exclusive_head_ok(const struct task_head *head, char text[256]);

/* Takes the next few tasks from a frame with a list of idempotency keys, and proposes each as tasks_propose_checked would. The cache misses
 * of their keys overlap, and they share one answer. It stops after a task that is refused, since an answer has only one text.
 * `parts` must have a task left, and no flow keys. `head` is the frame's head, whose `key` it overwrites. */
struct submit_parts;
void tasks_propose_keyed(struct tasks *t, struct log *log, const struct submitter *from, struct submit_parts *parts, struct task_head *head,
			 uint64_t now_ms, struct submit_answer *out);

/* The open task that has the head's unique key, or 0. The head's type has its alias resolved, and `queue` includes the namespace. */
uint64_t tasks_unique_holder(const struct tasks *t, const struct task_head *head, struct span queue);
/* The task that replaced this one; 0 = none, or it is not remembered any more. */
uint64_t tasks_replaced_by(const struct tasks *t, uint64_t task);
/* The task whose result answers a wait for this one: its last replacement, or itself. When that task ends, the `settled` hook is also
 * called for each task that it has replaced. */
uint64_t tasks_result_source(const struct tasks *t, uint64_t task);

/* Once a turn: frees some memory of expired idempotency keys, and proposes REC_KEYS when it is due and `log` is not NULL. Returns true if
 * there is more to free. */
bool tasks_tend_keys(struct tasks *t, struct log *log);

/* The idempotency keys as they are now, as a gap of the checkpoint (storage/log/gap.h). While it is open, no key is freed. */
struct gap *tasks_keys_gap(const struct tasks *t);
/* As tasks_once_put, but leaves out the keys and sets gap->at. */
void tasks_once_put_around(const struct tasks *t, struct buf *out, struct gap *gap);
/* tasks_once_get calls `release` for each range of its section that it has finished with. NULL: it does not. */
void tasks_keys_on_read(struct tasks *t, void (*release)(struct span bytes));

/* Part 27 of the checkpoint, which is read after the tasks. */
bool tasks_has_dedup(const struct tasks *t);
void tasks_dedup_put(const struct tasks *t, struct buf *out);
enum err tasks_dedup_get(struct tasks *t, struct span section, char text[256]) MUST_CHECK;
