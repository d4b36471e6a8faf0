/* tools/definitions/report.h: prints a plan as a diff or as JSON, with what became of each change. */
#pragma once

#include "plan.h"

/* `token`: that of plan->first_admin, or NULL. Returns whether the broker was changed, or may have been. */
bool plan_report(struct cli *cli, const struct plan *plan, bool dry_run, const char *token);
