/* tools/definitions/execute.h: sends the steps of a plan, and records in its changes what became of them. */
#pragma once

#include "plan.h"

/* Stops after the first window of requests with a failure, or at SIGINT, SIGTERM or SIGHUP. An exit code for the cause, after a message.
 * *token is the new token of plan->first_admin, or NULL; it lives as long as the plan. */
int plan_execute(struct plan *plan, struct remote *remote, const char **token) MUST_CHECK;
