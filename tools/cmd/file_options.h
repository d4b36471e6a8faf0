/* tools/cmd/file_options.h: checks the files that a command line names, before the command runs.
 *
 * The check follows the tables: it covers every option whose value is called FILE, and every argument of that name. */
#pragma once

#include "cli.h"

/* Refuses a file that is missing or a directory. It also refuses a blank one, unless that is a payload. An exit code, after a message. */
int file_options_check(const struct cli *cli) MUST_CHECK;
/* Call it once connected. Warns if the token file of a variable or a context cannot be used, because the broker did not need it. That is no
 * error, so that `hillock principal add ... > $HILLOCK_TOKEN_FILE` works. */
void file_options_warn_of_token(const struct cli *cli);
