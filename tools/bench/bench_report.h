/* tools/bench/bench_report.h: prints the result of a benchmark, beside that of a saved run if the user has named one.
 *
 * A terminal gets each time in the unit that suits it. A pipe gets fixed units, which scripts rely on. */
#pragma once

#include "tools/cmd/cli.h"

#define OPTION_COMPARE                                                                                                     \
	{ "compare", OPTION_TEXT, 0, "FILE", NULL, 0, 0, "Compare the result with that of an earlier run, which you have saved with -o json" }

/* Reads the file of --compare, so call it before the run. `count_key` is a field that every result of this kind has. Sets *saved, which
 * is NULL without the option, and otherwise the caller's. Returns an exit code, after a message. */
int bench_saved_read(struct cli *cli, const char *count_key, json_t **saved) MUST_CHECK;
/* As output_one. `saved` may be NULL. */
void bench_report(struct cli *cli, const struct column *fields, uint32_t count, json_t *result, const json_t *saved);
