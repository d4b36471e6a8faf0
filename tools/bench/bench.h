/* tools/bench/bench.h: the load engine behind `hillock bench task|fleet|submit|drain`.
 *
 * Actors produce, work, or both; each has one client. They are spread over threads; a thread polls its actors' clients and never
 * spins. What a task carries (which run, which number, when it was due) lets every task be checked and timed without a
 * table shared between threads.
 *
 * Times are measured from the moment a task was *due*: with a rate that is its place in the schedule, however late the
 * producer got round to it, so that a stall of the broker is charged to every task it delayed. */
#pragma once

#include "bench_measure.h"

enum { BENCH_THREADS = 256, BENCH_ERROR = 512, BENCH_RESULT_MAX = 64 << 10 };

struct bench_plan {
	struct bench_watch *watch;
	const char *queue;
	const char *type;                     /* of the tasks that it submits and completes; a drain without one takes all */
	struct hlk_options connect; /* as cli.connect */
	uint32_t producers, workers, threads; /* threads 0: one per actor */
	bool shared;                          /* producer i and worker i use one client */
	const struct bench_content *content;
	const json_t *saved;                  /* the result to compare with; may be NULL */
	uint32_t window, prefetch;
	uint64_t count;                       /* tasks to submit; without producers: tasks to settle */
	uint64_t duration_ms;                 /* after which the producers stop before `count`; 0 = never */
	uint64_t rate;                        /* per second over all producers; 0: as fast as the window allows */
	uint64_t retention_ms;                /* of each task's result; 0: the queue's setting */
	uint32_t result_size;                 /* bytes with which a worker completes each task */
	bool keyed;                           /* each task has an idempotency key of its own */
	bool histogram;                       /* the output has all latencies, not only their quantiles */
	enum hlk_confirm confirm;
	int timeout_ms;
	uint32_t lanes, first_lane, stretch;  /* kinds of tasks (0 = one), the number of the first; tasks of a kind in a row */
	uint32_t queues;                      /* each kind has a queue of its own, QUEUE.N; 0 = no */
	uint32_t flow_keys;                   /* each kind has a flow key of its own, keyN; 0 = no */
	uint32_t entries;                     /* of each worker, spread over the lanes by a parameter; 0 = one, without */
	bool alike;                           /* the same kinds, but they require nothing */
	bool named;                           /* the queue may have other tasks and workers, from which the run keeps apart */
	bool by_type;                         /* the broker delivers only `type`; otherwise the workers give other tasks back */
	bool drain;                           /* no producers; the content has the size of the first task */
	bool until_empty;                     /* of a drain: `count` is only an upper bound */
	bool spread;                          /* each connection uses one URL of connect.url, and stays with that node */
	bool late_acks;                       /* workers use hlk_allow_late_acks until the last task is completed */
	/* Counts the tasks that the broker still has for this run, and may stop at `enough`. Returns a code of the library. */
	int (*count_queued)(const struct bench_plan *plan, uint64_t enough, uint64_t *count);
};

struct bench_result {
	uint64_t confirmed, refused, settled, duplicates, redelivered, corrupt, disorder;
	uint64_t unsent;                      /* the part of `count` that was left when the duration had passed */
	uint64_t repeated;                    /* completions that the broker refused, so that the task ran again */
	uint64_t missing;                     /* confirmed, but neither completed by our workers nor still queued */
	uint64_t unknown;                     /* the other confirmed tasks that were not settled */
	const char *unknown_cause;
	double seconds, client_cpu_s;
	uint64_t pause_ns;                    /* the longest wait for a confirm or a task */
	enum hlk_confirm level;               /* the weakest confirm that came */
	struct hist confirm, e2e, settle;     /* nanoseconds: due to confirm, due to settled, received to settled */
	struct hist deliver;                  /* nanoseconds: due to received */
	bool emptied;                         /* it ended because the broker had no more tasks for it */
	bool unordered;                       /* a task came whose order cannot be checked */
	char error[BENCH_ERROR];              /* of the last refusal */
};

/* Runs the plan to its end, to a signal, or until nothing has moved for --stall. HLK_OK, or why it could not start,
 * with a text in result->error. */
int bench_run(const struct bench_plan *plan, struct bench_result *result) MUST_CHECK;

/* What one synced append of 4 KiB costs, in nanoseconds; see bench_disk.c. Both give 0 or an errno. */
int disk_append_direct(const char *dir, uint32_t rounds, struct hist *out) MUST_CHECK;
int disk_append_buffered(const char *dir, uint32_t rounds, bool preallocated, struct hist *out) MUST_CHECK;
