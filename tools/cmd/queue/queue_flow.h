/* tools/cmd/queue/queue_flow.h: the commands for the limits of flow keys and for the scaling signal. */
#pragma once

#include "tools/cmd/cli.h"

extern const struct command queue_limit_command, queue_unlimit_command, queue_keys_command, queue_demand_command;
extern const struct command queue_pause_key_command, queue_resume_key_command;

/* Appends the exceptions of a queue to the array `out`, as objects or as lines of text. Returns a code of the library. */
int queue_limits_read(struct cli *cli, const char *queue, bool as_text, json_t *out) MUST_CHECK;
