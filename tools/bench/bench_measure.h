/* tools/bench/bench_measure.h: what the benchmarks that use a broker measure and report in the same way.
 *
 * A figure that was not measured is left out of the report. */
#pragma once

#include "bench_load.h"
#include "bench_report.h"
#include "bench_status.h"
#include "hist.h"

#define OPTIONS_WATCH                                                                                                                      \
	{ "stall", OPTION_DURATION, 0, "D", "60s", 100, 86400000, "Give up after this long without progress" }, OPTION_PROGRESS, OPTION_COMPARE
#define BENCH_LARGE_HELP                                                                                                                   \
	"Payloads above 256 KiB lower the defaults, so that a run sends about 1 GiB and has about 64 MiB in flight. The payload of a "     \
	"task is a blob above blob_threshold, and that of an event or a call above blob_message_threshold."
#define BENCH_FAILOVER_COLUMNS                                                                                                             \
	{ "reconnects", "reconnects", COLUMN_NUMBER },                                                                                     \
	{                                                                                                                                  \
		"pause_ms", "longest pause ms", COLUMN_DECIMAL                                                                             \
	}

enum { BENCH_RUN_BYTES = 1 << 30, BENCH_FLIGHT_BYTES = 64 << 20 };
/* The option's number. Its default is lowered for large payloads, so that they add up to `bytes`. */
uint64_t bench_scaled(const struct args *args, const char *option, uint64_t size, uint64_t bytes);

/* The longest time for which one thread had to wait for its next message. */
struct bench_pause {
	uint64_t last_ns, longest_ns;
};
/* A message has come. The time before it was due does not count. */
static inline void bench_pause_note(struct bench_pause *pause, uint64_t due_ns, uint64_t now_ns)
{
	uint64_t from_ns = MAX_OF(pause->last_ns, due_ns);
	pause->longest_ns = MAX_OF(pause->longest_ns, now_ns - MIN_OF(now_ns, from_ns));
	pause->last_ns = now_ns;
}

struct broker_cpu {
	double all_s, main_thread_s; /* below 0 if unknown */
	double term;                 /* of the log; another leader has another one */
};

/* The state of a run that is the same for all benchmarks. It belongs to the main thread, except for the atomic counters. */
struct bench_watch {
	struct bench_scope *scope;
	int stall_ms;
	uint64_t duration_ms; /* for which the run sends; 0 = until its count is reached */
	struct bench_status status;
	uint32_t clients;
	struct bench_link *links;         /* one for each client */
	_Atomic uint32_t connects, drops; /* each failed attempt to connect again is a drop too */
	_Atomic uint32_t down;            /* clients that have no session now */
	uint64_t start_ns, progress, moved_ns, checked_ns;
	bool interrupted, stalled;
	uint32_t reconnects;   /* set by bench_watch_stop */
	struct broker_cpu cpu; /* after bench_watch_stop: what the run has used */
};

void bench_watch_init(struct bench_watch *watch, struct bench_scope *scope);
void bench_watch_free(struct bench_watch *watch); /* after its clients are closed */
/* The options for one more connection of the run. */
struct hlk_options bench_client_options(struct bench_watch *watch);
/* Opens such a connection and waits for its session. Returns an exit code, after a message. Close *client in either case. */
int bench_client_open(struct bench_watch *watch, struct hlk **client) MUST_CHECK;

void bench_watch_start(struct bench_watch *watch);
/* Call it at least every 200 ms, with a number that changes whenever the run makes progress, and with what the user is shown of that.
 * False after a signal or a stall. */
bool bench_goes_on(struct bench_watch *watch, uint64_t progress, struct bench_progress shown);
/* Has --duration passed? */
bool bench_time_is_up(const struct bench_watch *watch);
void bench_watch_stop(struct bench_watch *watch);

/* Sets `reconnects`. If there were any and the run was not cut short, it also sets `pause_ms`. */
void bench_set_failover(json_t *object, const struct bench_watch *watch, uint64_t pause_ns);
/* Sets p50, p90, p99, p999 and max in microseconds, if there is a sample. */
void bench_set_quantiles(json_t *object, const char *key, const struct hist *hist);
/* Adds `histogram` to those quantiles: pairs of microseconds and a count, in ascending order. */
void bench_set_histogram(json_t *object, const char *key, const struct hist *hist);
/* Sets a whole number per second, if anything was counted. */
void bench_set_rate(json_t *object, const char *key, uint64_t count, double seconds);
/* Sets seconds per million, which is microseconds for each, or null if that is unknown. */
void bench_set_cpu(json_t *object, const char *key, double cpu_s, uint64_t count);
/* If a signal or a stall has ended the run, says so and returns true. */
bool bench_report_cut(const struct bench_watch *watch);
