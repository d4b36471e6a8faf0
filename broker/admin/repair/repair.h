/* broker/admin/repair/repair.h: decides whether a retry or a rerun may go ahead without `force`. ADR 95 has the rules.
 *
 * A client without FEATURE_REPAIRS cannot say `force`, so it is refused only what force would not allow either.
 * The caller has checked that the session may control the task. */
#pragma once

#include "broker/lookup/task_lookup.h"
#include "broker/session/session.h"

struct repair {
	struct conn *c;
	const struct msg_request *m;
	uint64_t task;
	struct kept_cause *cause; /* of a refusal */
	char *text;               /* 256 bytes */
};

/* Checks and proposes a TaskRetry of a finished task. ERR_AGAIN, only with `from_step` and one task: its journal is being read. */
enum err repair_retry(const struct repair *r, uint32_t *records) MUST_CHECK;
/* The same for a TaskRetry with the state Scheduled. */
enum err repair_run_now(const struct repair *r, uint32_t *records) MUST_CHECK;

struct rerun_source {
	const struct task_head *head;
	enum task_state state;
	uint32_t deliveries;
	uint16_t code; /* with which it has ended */
	struct span archived_steps; /* those of its row in the history; may be empty */
};
/* Checks a TaskRerun, and appends the ids (u64) of the children that it replaces. ERR_AGAIN: the journal is being read. */
enum err repair_check_rerun(const struct repair *r, struct rerun_source source, struct buf *children) MUST_CHECK;

/* TaskRetryDependents, including its permission checks. On ERR_OK it sees to the reply. ERR_AGAIN: records are being read. */
enum err repair_retry_dependents(const struct repair *r, uint32_t correlation) MUST_CHECK;
void repair_free_dependencies(struct shard *s);

/* Proposes a DlqRedrive of a queue that has a `type`, and ignores r->task. ERR_AGAIN: the types of dead letters are being read. */
enum err repair_redrive_type(const struct repair *r, struct spared denied, uint32_t *records) MUST_CHECK;

void repair_free(struct shard *s);
