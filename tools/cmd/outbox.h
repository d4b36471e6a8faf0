/* tools/cmd/outbox.h: the commands of `hillock outbox`. */
#pragma once

#include "cli.h"

extern const struct command outbox_schema_command, outbox_run_command, outbox_status_command, outbox_ls_command, outbox_retry_command,
	outbox_erase_command, outbox_replay_command, outbox_rebind_command;
