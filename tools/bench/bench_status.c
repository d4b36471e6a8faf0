/* tools/bench/bench_status.c: see bench_status.h. */
#include "bench_status.h"

#include <unistd.h>

#include "tools/cmd/output/say.h"
#include "tools/cmd/progress.h"

enum { SHOW_EVERY_NS = 1000000000 };

void bench_status_begin(struct bench_status *status, const struct cli *cli, uint64_t duration_ms)
{
	*status = (struct bench_status){ .stall_ms = (int)args_number(&cli->args, "stall"), .duration_ms = duration_ms };
	status->start_ns = status->shown_ns = clock_ns();

	if (say_is_json())
		status->form = STATUS_LOG;
	else if (args_number(&cli->args, "progress"))
		status->form = cli->out.format == OUTPUT_TABLE ? STATUS_LINES : STATUS_JSON;
	else if (isatty(STDERR_FILENO))
		status->form = STATUS_REDRAWN;
}

static void erase_line(struct bench_status *status)
{
	if (status->is_drawn)
		(void)fputs("\r\033[K", stderr);
	status->is_drawn = false;
}

static void report_connections(struct bench_status *status, uint32_t down, uint32_t connections, uint64_t now_ns)
{
	const bool was_down = status->lost_ns != 0;
	if (was_down == (down > 0))
		return;

	erase_line(status);
	if (was_down)
		cli_say("connected again after %.1f s; the run continues", (double)(now_ns - status->lost_ns) / 1e9);
	else
		cli_say("lost the broker on %u of %u connections; reconnecting, and giving up after %g s without progress (--stall)", down,
			connections, status->stall_ms / 1000.0);
	status->lost_ns = was_down ? 0 : now_ns;
}

/* The rate is that since the line before, so that a stall shows. */
static void show_progress(struct bench_status *status, struct bench_progress progress, uint64_t now_ns)
{
	const double seconds = (double)(now_ns - status->start_ns) / 1e9;
	const double rate = (double)(progress.done - status->shown_done) * 1e9 / (double)(now_ns - status->shown_ns);
	const double share_of_time = status->duration_ms ? seconds * 1000 / (double)status->duration_ms : 0;
	const double share = MAX_OF(share_of_time, (double)progress.done / (double)MAX_OF(progress.total, (uint64_t)1));
	const int percent = (int)(100 * MIN_OF(share, 1.0));
	const unsigned long long done = progress.done;

	char line[128];
	(void)snprintf(line, sizeof line, "%.0f s, %d%%: %llu %s, now %.0f/s", seconds, percent, done, progress.unit, rate);
	const struct say_number fields[] = { { "seconds", (uint64_t)seconds }, { "percent", (uint64_t)percent }, { "done", done },
					     { "per_s", (uint64_t)rate } };
	if (status->form == STATUS_LOG)
		say_json_event("progress", line, fields, COUNT_OF(fields));
	else if (status->form == STATUS_JSON)
		(void)fprintf(stderr, "{\"seconds\":%.1f,\"percent\":%d,\"done\":%llu,\"per_s\":%.0f}\n", seconds, percent, done, rate);
	else if (status->form == STATUS_LINES)
		(void)fprintf(stderr, "%s\n", line);
	else
		(void)fprintf(stderr, "\r%s\033[K", line);

	status->is_drawn = status->form == STATUS_REDRAWN;
	status->shown_ns = now_ns;
	status->shown_done = progress.done;
}

void bench_status_update(struct bench_status *status, struct bench_progress progress, uint32_t down, uint32_t connections)
{
	const uint64_t now_ns = clock_ns();
	report_connections(status, down, connections, now_ns);
	if (status->form != STATUS_SILENT && now_ns - status->shown_ns >= SHOW_EVERY_NS)
		show_progress(status, progress, now_ns);
}

void bench_status_end(struct bench_status *status)
{
	erase_line(status);
}
