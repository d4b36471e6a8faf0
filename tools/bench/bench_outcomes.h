/* tools/bench/bench_outcomes.h: warns of what a task benchmark can do to the finished tasks of other programs.
 *
 * The broker's table of recent outcomes is indexed by task id, and all nodes must compute it alike. So a benchmark's tasks replace older
 * entries as any tasks do. */
#pragma once

#include "tools/cmd/cli.h"

/* Call it connected, before the run. `queue` is the one that the user has named, or NULL. `finishes` is the most tasks that the run
 * completes. It never fails. */
void bench_warn_of_outcomes(struct cli *cli, const char *queue, uint64_t finishes);
/* Before a run that stores results: asks the user unless the broker is known to store none. Returns an exit code, after a message. */
int bench_check_results(struct cli *cli) MUST_CHECK;
