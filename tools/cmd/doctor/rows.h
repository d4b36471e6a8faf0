/* tools/cmd/doctor/rows.h: what the checks of `hillock doctor` share: the broker's figures, and the rows that they print. */
#pragma once

#include <stdarg.h>
#include <time.h>

#include "tools/cmd/cli.h"
#include "tools/cmd/queue/doctor_queues.h"

enum { FIGURES_MAX = 1024, SKEW_MS = 5000, EXPIRY_DAYS = 14 };

struct figure { char name[64]; double value; };
struct doctor {
	struct cli *cli;
	bool failed;
	struct figure figures[FIGURES_MAX];
	uint32_t figure_count;
	int stats_code;
	char stats_reason[256];
	bool no_admin;
	uint64_t broker_ms; /* its wall clock; 0 = not known */
	struct queue_findings queues;
	uint32_t near;
	char near_name[256], missed_name[256];
	uint32_t schedules, missed, suspended, unfinished_moves;
	char principal[128];
};

/* Takes `findings`, which may be NULL. */
static inline void put_row(struct doctor *d, const char *check, const char *state, const char *text, json_t *findings, uint64_t count)
{
	json_t *object = json_object();
	cli_set(object, "check", json_string(check));
	cli_set(object, "state", json_string(state));
	output_set_bytes(object, "detail", text, strlen(text));
	if (findings) {
		cli_set(object, "findings", findings);
		cli_set(object, "count", cli_integer(count));
	}
	d->failed = d->failed || strcmp(state, "fail") == 0;
	output_row(&d->cli->out, object);
}

PRINTF_LIKE(4, 5) static inline void row(struct doctor *d, const char *check, const char *state, const char *format, ...)
{
	char text[1280];
	va_list list;
	va_start(list, format);
	(void)vsnprintf(text, sizeof text, format, list);
	va_end(list);
	put_row(d, check, state, text, NULL, 0);
}

/* `code` and `reason`: those of the request which the check needs. HLK_OK: the answer lacks a figure. */
static inline void not_checked_because(struct doctor *d, const char *check, int code, const char *reason)
{
	const bool needs_other_namespace = code == HLK_UNAVAILABLE && strstr(reason, "name a namespace that this cell serves");

	if (code == HLK_PERMISSION)
		row(d, check, "skip", "not checked: you lack the permission; run doctor as an administrator");
	else if (code == HLK_OK || code == HLK_UNSUPPORTED)
		row(d, check, "skip", "not checked: this broker does not report it");
	else if (code == HLK_UNAVAILABLE && reason[0])
		row(d, check, needs_other_namespace ? "skip" : "fail", "not checked: %s", reason);
	else
		row(d, check, "fail", "not checked: the request failed: %s", hlk_error_text(code));
}

/* After a request that has just failed. */
static inline void not_checked(struct doctor *d, const char *check, int code)
{
	not_checked_because(d, check, code, hlk_last_error(d->cli->client)->text);
}

static inline void lacks_figures(struct doctor *d, const char *check)
{
	not_checked_because(d, check, d->stats_code, d->stats_reason);
}

static inline const double *figure(const struct doctor *d, const char *name)
{
	for (uint32_t i = 0; i < d->figure_count; i++)
		if (strcmp(d->figures[i].name, name) == 0)
			return &d->figures[i].value;
	return NULL;
}

static inline void take_figure(const char *name, double value, void *ctx)
{
	struct doctor *d = ctx;
	if (d->figure_count == FIGURES_MAX)
		return;
	struct figure *f = &d->figures[d->figure_count++];
	(void)snprintf(f->name, sizeof f->name, "%s", name);
	f->value = value;
}

static inline const char *about(double seconds, char out[32])
{
	const double unit = seconds >= 86400 ? 86400 : seconds >= 3600 ? 3600 : seconds >= 60 ? 60 : 1;
	(void)snprintf(out, 32, "%.3g%s", seconds / unit, unit == 86400 ? "d" : unit == 3600 ? "h" : unit == 60 ? "m" : "s");
	return out;
}

static inline double days_until(double seconds) { return (seconds - (double)time(NULL)) / 86400; }

static inline const char *expiry_state(double days) { return days < 1 ? "fail" : days < (double)EXPIRY_DAYS ? "warn" : "ok"; }
