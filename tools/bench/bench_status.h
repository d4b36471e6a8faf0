/* tools/bench/bench_status.h: what a benchmark says on standard error while it runs: its progress, and that it has lost its broker.
 *
 * A terminal gets one line of progress that is drawn again each second. Anything else gets lines only with --progress. */
#pragma once

#include "tools/cmd/cli.h"

#define OPTION_PROGRESS                                                                                                    \
	{ "progress", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Print a line of progress each second on standard error, also without a terminal" }

/* How far a run has got. */
struct bench_progress {
	const char *unit; /* "tasks" */
	uint64_t done, total;
};

struct bench_status {
	enum { STATUS_SILENT, STATUS_REDRAWN, STATUS_LINES, STATUS_JSON, STATUS_LOG } form;
	int stall_ms;
	uint64_t duration_ms; /* 0: only the total ends the run */
	uint64_t start_ns, shown_ns, shown_done;
	uint64_t lost_ns; /* since when a connection has been down; 0 = none is */
	bool is_drawn;
};

void bench_status_begin(struct bench_status *status, const struct cli *cli, uint64_t duration_ms);
/* `down`: how many of the run's `connections` have no session now. */
void bench_status_update(struct bench_status *status, struct bench_progress progress, uint32_t down, uint32_t connections);
void bench_status_end(struct bench_status *status);
