/* tools/definitions/plan.h: the changes that make a broker match a file, and the requests that make them. Planning does no I/O.
 *
 *   file + snapshot -> the final set -> checks -> a change for each difference -> steps, sorted by phase
 *
 * 1. A definition that is equal in the snapshot and in the final set gets no request.
 * 2. --dry-run prints the same plan that is executed without it.
 * 3. Steps of one phase do not depend on each other's replies. A phase starts when the one before it is complete. */
#pragma once

#include "snapshot.h"

enum { TYPE_DEPTHS = 16 }; /* a type has fewer ancestors than this */

enum step_phase {
	STEP_GRANT_CALLER,    /* the caller's new rights first, and whatever reduces them last */
	STEP_ALIAS_REMOVE,
	STEP_TYPE,                                  /* parents first */
	STEP_TYPE_REMOVE = STEP_TYPE + TYPE_DEPTHS, /* children first */
	STEP_ALIAS_ADD = STEP_TYPE_REMOVE + TYPE_DEPTHS,
	/* from here to STEP_QUEUE_REMOVE, one vnet after another */
	STEP_SCHEDULE_STOP,
	STEP_QUEUE,
	STEP_QUEUE_DETAILS,
	STEP_BINDING_MOVE,
	STEP_ROUTE_ADD,       /* before STEP_ROUTE_REMOVE, so that no event is missed when a pattern is replaced */
	STEP_ROUTE_REMOVE,
	STEP_SCHEDULE,
	STEP_SCHEDULE_RESUME,
	STEP_QUEUE_PURGE,
	STEP_QUEUE_REMOVE,
	STEP_BLOCK,
	STEP_CLOSE,           /* the first principal of an open broker */
	STEP_GRANT_FIRST,     /* STEP_GRANT_CALLER for that principal */
	STEP_DENY,            /* a principal never exists without the rules that restrict it */
	STEP_ALLOW,
	STEP_PRINCIPAL,
	STEP_TOKEN,
	STEP_PRINCIPAL_REMOVE,
	STEP_ALLOW_REMOVE,
	STEP_DENY_REMOVE,
	STEP_REVOKE_CALLER,
	STEP_UPDATE_CALLER,
};

struct change {
	enum def_kind kind;
	json_t *before, *after; /* NULL: created, removed */
	const json_t *tasks;    /* that a removed queue still holds */
	uint32_t steps, done;
	bool unknown;           /* a request was sent and not answered */
	const char *error;
};

struct step {
	uint32_t phase, order, change;
	const char *vnet; /* NULL: the whole broker */
	bool no_retry;    /* a later step of its phase must not overtake it */
	bool done;
	struct msg_request request;
};

struct plan {
	/* set by the caller */
	const struct defs *wanted;
	const struct snapshot *snapshot;
	const struct remote *remote;
	struct problems *problems;
	bool prune, delete_tasks;
	/* the result */
	struct defs final;
	struct buf changes, steps; /* struct change, struct step */
	json_t *notes, *memory;
	const char *first_admin;   /* the principal that closes an open broker, or NULL */
	json_t *new_tokens;        /* the number of a token that the plan declares -> its principal */
	json_t *type_names;        /* each final name or alias of a type -> the type */
};

/* False after reporting why the file cannot be applied to this broker. Call plan_free in either case. */
bool plan_make(struct plan *plan) MUST_CHECK;
void plan_free(struct plan *plan);

static inline uint32_t plan_change_count(const struct plan *plan)
{
	return (uint32_t)(plan->changes.len / sizeof(struct change));
}
static inline struct change *plan_change(const struct plan *plan, uint32_t index)
{
	return (struct change *)(void *)plan->changes.data + index;
}
static inline uint32_t plan_step_count(const struct plan *plan)
{
	return (uint32_t)(plan->steps.len / sizeof(struct step));
}
static inline struct step *plan_step(const struct plan *plan, uint32_t index)
{
	return (struct step *)(void *)plan->steps.data + index;
}
