/* broker/tasks/lease/outage.h: keeps a failure of the blob store from being charged to a task. See docs/adr/0024-blob-outages.md.
 *
 * 1. A worker's Fail, or a timeout, counts as a delayed release if the store failed to deliver the task's payload during this lease, or
 *    has just refused an upload of that worker. A never-again task is not released, because it may have run.
 * 2. Only records that every release understands are written. */
#pragma once

#include "broker/tasks/tasks.h"

enum payload_use { PAYLOAD_OF_NO_TASK, PAYLOAD_OF_TASK, PAYLOAD_OF_NEVER_AGAIN_TASK };
enum store_wait { WAIT_FOR_READ, WAIT_FOR_UPLOAD }; /* the `code` of the signal Postponed */

struct blob;
struct hot;
struct outcome;

/* Whether this blob is the payload of a task that the holder has. Never-again tasks take precedence. */
enum payload_use tasks_payload_use(const struct holder *holder, const struct blob *b);
/* Adds the wait to the execution, heartbeat and lease deadlines of the holder's tasks that have this payload (NULL: of all its tasks),
 * and tells the worker. */
void tasks_extend_deadlines(struct holder *holder, const struct blob *payload, enum store_wait wait, uint64_t waited_ms,
			    uint64_t now_ms);
/* The store could not take an upload of this holder. Its tasks get the time until its next try. */
void tasks_upload_failed(struct holder *holder, uint64_t now_ms);
/* For the task machine: true if the failure of this attempt is excused. *outcome is then its release. */
bool outcome_of_outage(const struct hot *h, uint64_t now_ms, struct outcome *outcome);
/* Call before tasks_propose_report. Releases the tasks whose Fail in `m` is excused; the report then finds their leases ended. */
void tasks_excuse_failures(struct holder *holder, struct log *log, const struct msg_report *m, uint64_t now_ms);
