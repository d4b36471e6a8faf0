/* tools/bench/bench.h: the load engine behind `hillock bench task|fleet|submit|drain`.
 *
 * Actors produce, work, or both; each has one client. They are spread over threads; a thread polls its actors' clients and never
 * spins. What a task carries (which run, which number, when it was due) lets every task be checked and timed without a
 * table shared between threads.
 *
 * Times are measured from the moment a task was *due*: with a rate that is its place in the schedule, however late the
 * producer got round to it, so that a stall of the broker is charged to every task it delayed. */
#pragma once

#include "clientlib/hillock.h"
#include "hist.h"

enum { BENCH_HEADER = 24, BENCH_THREADS = 256, BENCH_NAME = 320, BENCH_ERROR = 512 };

struct broker_cpu { double all_s, main_thread_s; }; /* below 0 if unknown */

struct bench_plan {
	const char *queue;
	struct hlk_options connect; /* as cli.connect */
	uint32_t producers, workers, threads; /* threads 0: one per actor */
	bool shared;                          /* producer i and worker i use one client */
	uint32_t size, window, prefetch;
	uint64_t count;                       /* tasks to submit; without producers: tasks to settle */
	uint64_t rate;                        /* per second over all producers; 0: as fast as the window allows */
	enum hlk_confirm confirm;
	int timeout_ms, stall_ms;
	uint32_t lanes, first_lane, stretch;  /* kinds of tasks (0 = one), the number of the first; tasks of a kind in a row */
	uint32_t queues;                      /* each kind has a queue of its own, QUEUE.N; 0 = no */
	uint32_t flow_keys;                   /* each kind has a flow key of its own, keyN; 0 = no */
	uint32_t entries;                     /* of each worker, spread over the lanes by a parameter; 0 = one, without */
	bool alike;                           /* the same kinds, but they require nothing */
	bool foreign;                         /* tasks of other runs and programs are settled and counted too */
	bool spread;                          /* each connection uses one URL of connect.url, and stays with that node */
	bool late_acks;                       /* workers use hlk_allow_late_acks until the last task is completed */
	struct broker_cpu (*broker_cpu)(void *ctx); /* since the broker started */
	/* Counts the unfinished tasks in the plan's queues. Returns NULL, or the reason why it could not. */
	const char *(*count_queued)(const struct bench_plan *plan, uint64_t *count);
	void *ctx;
};

struct bench_result {
	uint64_t confirmed, refused, settled, duplicates, redelivered, corrupt, foreign, disorder;
	uint64_t missing;                     /* confirmed, but neither completed by our workers nor still queued */
	uint64_t unknown;                     /* the other confirmed tasks that were not settled */
	const char *unknown_cause;
	double seconds, client_cpu_s;
	struct broker_cpu broker_cpu;         /* without connecting and closing */
	enum hlk_confirm level;               /* the weakest confirm that came */
	struct hist confirm, e2e, settle;     /* nanoseconds: due to confirm, due to settled, received to settled */
	struct hist deliver;                  /* nanoseconds: due to received */
	uint32_t reconnects;
	bool interrupted, stalled;
	char error[BENCH_ERROR];              /* of the last refusal */
};

const char *bench_queue(const struct bench_plan *plan, uint32_t kind, char room[BENCH_NAME]);

/* Runs the plan to its end, to a signal, or until nothing has moved for stall_ms. HLK_OK, or why it could not start,
 * with a text in result->error. */
int bench_run(const struct bench_plan *plan, struct bench_result *result) MUST_CHECK;

/* What one synced append of 4 KiB costs, in nanoseconds; see bench_disk.c. Both give 0 or an errno. */
int disk_append_direct(const char *dir, uint32_t rounds, struct hist *out) MUST_CHECK;
int disk_append_buffered(const char *dir, uint32_t rounds, bool preallocated, struct hist *out) MUST_CHECK;
