/* broker/permit/history_row.h: permissions on a task of the history. */
#pragma once

#include "broker/history/row.h"
#include "broker/session/permit.h"
#include "broker/typeindex/type_index.h"

/* By the rules alone, whether or not the task's namespace is served. The row's head must have been read. */
static inline bool rules_allow_row(const struct session *session, enum access_verb verb, const struct history_row *row)
{
	const struct task_type type = { row->info.type, row->resolved.len ? row->resolved : row->info.type };
	return permit_finished_task(session, verb, row->queue, type.name.len ? &type : NULL, row->info.principal);
}

static inline bool permit_history_row(const struct session *session, enum access_verb verb, const struct history_row *row)
{
	return rules_allow_row(session, verb, row) && !permit_is_unserved(session, row->queue, NULL);
}
