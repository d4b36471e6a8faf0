/* tools/outbox/selection.h: the rows that an operator's command is about, as parameters of its statement. */
#pragma once

#include "database.h"

/* The parameters $1 to $7. Their values are NULL where nothing is selected. A statement adds its own as $8 and $9. */
enum { SELECT_IDS, SELECT_TYPE, SELECT_KEY, SELECT_HEADER, SELECT_ORDER_KEY, SELECT_STATES, SELECT_TASK, SELECT_COUNT };

struct selection {
	const char *values[SELECT_COUNT + 2];
	struct buf ids;
	bool any; /* the command line selects something */
};

/* A condition on the columns id, type and options, with these expressions for the row's state and task. */
#define SELECTED(state, task)                                                                                                      \
	" ($1::uuid[] IS NULL OR id = ANY ($1))"                                                                                   \
	" AND ($2::text IS NULL OR type = $2 OR right($2, 1) = '*' AND starts_with(type, left($2, -1)))"                           \
	" AND ($3::text IS NULL OR coalesce(nullif(options ->> 'key', ''), id::text) = $3)"                                        \
	" AND ($4::text IS NULL OR options -> 'headers' ->> split_part($4, '=', 1) = substr($4, strpos($4, '=') + 1))"             \
	" AND ($5::text IS NULL OR options ->> 'order_key' = $5)"                                                                  \
	" AND ($6::text IS NULL OR " state " = ANY (string_to_array($6, ',')))"                                                    \
	" AND ($7::bigint IS NULL OR " task " = $7) "
#define SELECTED_WAITING SELECTED("'waiting'", "NULL::bigint")
#define SELECTED_FAILED SELECTED("state", "NULL::bigint")
#define SENT_TASK "(CASE WHEN sent_at >= (SELECT moved_at FROM outbox_meta) THEN task END)"
#define SELECTED_SENT SELECTED("'sent'", SENT_TASK)

/* Reads the command's ids and options. Returns an exit code. In either case, free the selection with buf_free(&s->ids). */
int selection_read(struct selection *s, const struct cli *cli) MUST_CHECK;
