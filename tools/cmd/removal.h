/* tools/cmd/removal.h: --if-exists, with which a command that removes something also succeeds if it is gone already. */
#pragma once

#include "cli.h"

#define OPTION_IF_EXISTS { "if-exists", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Also succeed if there is nothing to remove" }
extern const struct option removal_options[]; /* only that one */

/* Does --if-exists excuse this code of the library? */
bool removal_is_excused(const struct cli *cli, int code);
/* With --if-exists and JSON output, prints how many things were "removed". */
void removal_report(struct cli *cli, uint32_t removed);
/* Ends a removal that otherwise prints nothing. Returns false for a failure, which the caller reports. With --if-exists, JSON output has
 * "removed": 1 or 0, so that a script can tell whether it has changed anything. */
bool removal_succeeded(struct cli *cli, int code) MUST_CHECK;
