/* broker/capacity/rates.c: see rates.h.
 *
 * The sums of each limit are sampled once a minute. A rate is the difference between now and the sample of five minutes ago.
 *
 * 1. An idle broker takes no turns. The first turn after a pause fills in the minutes that it has missed, in which nothing was added.
 * 2. A rate is averaged over at least a minute. So until rate_measured_seconds is 60, it is a lower bound.
 * 3. The measurement begins again when a move has dropped its data, because the load of the dropped namespaces has left too. */
#include "rates.h"

#include "broker/history/history.h"
#include "broker/ownership/cells.h"
#include "broker/tasks/limits/limits.h"
#include "wire/base/units.h"

enum { MINUTE_MS = 60000, SAMPLES = 6, TEND_MS = 100 };
enum { ROW_BYTES = 250, ROWS_MEASURED = 1000 }; /* a usual task in the history, until there are so many to measure */

struct rates {
	uint64_t began_ms, tend_ms;
	uint64_t minutes; /* since began_ms, that have their sample */
	uint32_t dropped; /* moves, at began_ms */
	struct rate_source samples[SAMPLES][RATES];
};

struct forecast { double seen, sustainable, stay_seconds, full_seconds; /* -1: it is not filling up */ };

static struct rate_source history_source(const struct shard *s)
{
	struct history_stats h = { .tasks = 0 };
	if (s->history)
		history_get_stats(s->history, &h);
	const uint64_t row_bytes = h.tasks >= ROWS_MEASURED ? MAX_OF(h.bytes / h.tasks, 1u) : ROW_BYTES;
	const uint64_t kept_ms = s->config.history_ms ? s->config.history_ms : s->config.failure_history_ms;
	return (struct rate_source){ .used = h.tasks, .capacity = h.size_max / row_bytes, .added = h.written_total,
				     .usual_ms = kept_ms ? kept_ms : 24ull * 60 * MINUTE_MS };
}

static void read_sources(const struct shard *s, struct rate_source out[RATES])
{
	tasks_rate_sources(s->tasks, s->clock.wall_ms, out);
	out[RATE_history] = history_source(s);
}

static uint32_t dropped_moves(const struct cells *cells)
{
	uint32_t count = 0;
	for (uint32_t i = 0; i < cells->count; i++)
		count += cells->moves[i].cleanup == CLEANUP_DROPPED;
	return count;
}

static void sample(const struct shard *s, struct rates *r)
{
	const uint32_t dropped = dropped_moves(s->state.cells);
	if (dropped != r->dropped)
		*r = (struct rates){ .began_ms = s->clock.now_ms, .tend_ms = r->tend_ms, .dropped = dropped };
	const uint64_t minutes = (s->clock.now_ms - r->began_ms) / MINUTE_MS + 1;
	for (r->minutes = MAX_OF(r->minutes, minutes - MIN_OF(minutes, (uint64_t)SAMPLES)); r->minutes < minutes; r->minutes++)
		read_sources(s, r->samples[r->minutes % SAMPLES]);
}

/* Sums may wrap, and some may fall. */
static double growth(uint64_t now, uint64_t before)
{
	return (double)MAX_OF((int64_t)(now - before), 0);
}

static struct forecast forecast_of(const struct rate_source *now, const struct rate_source *before, double seconds)
{
	const double added = growth(now->added, before->added), added_ms = growth(now->added_ms, before->added_ms);
	const double room = growth(now->capacity, now->used), net = growth(now->used, before->used) / seconds;
	struct forecast f = { .seen = added / seconds, .full_seconds = -1 };
	f.stay_seconds = MAX_OF(added > 0 && added_ms > 0 ? added_ms / added : (double)now->usual_ms, (double)now->least_ms) / 1000;
	f.sustainable = (double)now->capacity / MAX_OF(f.stay_seconds, 0.001);
	/* The use rises by at most the entries of one stay, because then the new ones begin to expire. */
	if (now->used > 0 && room == 0)
		f.full_seconds = 0;
	else if (net > 0 && f.seen * f.stay_seconds >= room)
		f.full_seconds = room / net;
	return f;
}

static void note_rule(void *ctx, bool warning, const char *text)
{
	shard_note(ctx, warning ? SHARD_WARN : SHARD_INFO, "tasks", "size", "%s", text);
}

struct rates *rates_begin(struct shard *s)
{
	struct rates *r = zalloc(sizeof *r);
	double rate[RATES];
	char window[32];
	r->began_ms = s->clock.now_ms;
	sample(s, r);
	for (size_t i = 0; i < RATES; i++)
		rate[i] = forecast_of(&r->samples[0][i], &r->samples[0][i], 1).sustainable;
	units_format(UNIT_MS, r->samples[0][RATE_keys].usual_ms, window);
	tasks_explain_rules(s->tasks, note_rule, s);
	shard_note(s, SHARD_INFO, "tasks", "rates", "the limits sustain, per second: %.1f keys (kept for %s), %.1f groups, %.1f results, "
		   "%.1f producers that do not close, %.1f tasks in the history", rate[RATE_keys], window, rate[RATE_groups],
		   rate[RATE_results], rate[RATE_producers], rate[RATE_history]);
	return r;
}

void rates_run(struct shard *s, struct rates *r)
{
	if (!r || s->clock.now_ms < r->tend_ms)
		return;
	r->tend_ms = s->clock.now_ms + TEND_MS;
	sample(s, r);
	if (!s->idle && s->stop.stage == STOP_NOT && tasks_tend_rules(s->tasks, s->log)) {
		tasks_explain_rules(s->tasks, note_rule, s);
		hold_urgent(s);
	}
}

void rates_figures(const struct shard *s, struct rates *r, struct figures *out)
{
#define NAMES(what) { "rate_keys_" what, "rate_groups_" what, "rate_results_" what, "rate_producers_" what, "rate_history_" what }
	static const char *const names[][RATES] = { NAMES("seen"), NAMES("sustainable"), NAMES("stay_seconds"), NAMES("full_seconds") };
	struct rate_source now[RATES];
	if (!r)
		return;
	sample(s, r);
	read_sources(s, now);
	const uint64_t oldest = r->minutes - MIN_OF(r->minutes, (uint64_t)SAMPLES);
	const double seconds = (double)(s->clock.now_ms - r->began_ms - oldest * MINUTE_MS) / 1000;
	const struct forecast keys = forecast_of(&now[RATE_keys], &r->samples[oldest % SAMPLES][RATE_keys], MAX_OF(seconds, 60.0));
	figure(out, "keys_per_second", keys.seen);
	figure(out, "keys_projected", (double)(uint64_t)(keys.seen * keys.stay_seconds));
	figure(out, "rate_measured_seconds", seconds);
	for (size_t kind = 0; kind < COUNT_OF(names); kind++)
		for (size_t i = 0; i < RATES; i++) {
			const struct forecast f = forecast_of(&now[i], &r->samples[oldest % SAMPLES][i], MAX_OF(seconds, 60.0));
			figure(out, names[kind][i], (double[]){ f.seen, f.sustainable, f.stay_seconds, f.full_seconds }[kind]);
		}
}
