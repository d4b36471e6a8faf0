/* clientlib/client/admin/admin_private.h: lets the command use every queue setting and verb of the tables, including those for which the
 * public API has no field or function. Private. */
#pragma once

#include "wire/msg/msg.h"

struct hlk;
struct hlk_queue_row;

/* Sends a verb that changes the object `name`, and waits for the reply. `settings` may be NULL. `what` names the request in errors. */
int admin_change(struct hlk *c, enum verb verb, const char *name, const struct queue_settings *settings, const char *what) MUST_CHECK;
/* All settings of a row that hlk_queue_list or hlk_queue_show is passing to its callback. `row` must not be a copy. */
const struct queue_settings *admin_row_settings(const struct hlk_queue_row *row);
