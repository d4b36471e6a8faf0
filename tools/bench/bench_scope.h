/* tools/bench/bench_scope.h: what one run of a benchmark has on the broker, and its removal.
 *
 * Invariants:
 * 1. A run removes only what it can recognize as its own: its temporary queues, a named queue that it has created and that is empty
 *    and unchanged, tasks with its header, and blobs with its stamp or media type.
 * 2. Between bench_begin and bench_end, SIGINT, SIGTERM and SIGHUP only stop the run.
 * 3. A queue or payload is entered here before it is sent. The scope is in memory that is shared with a guard process, which removes the
 *    same things if the benchmark is killed or crashes. */
#pragma once

#include <sys/types.h>

#include "tools/cmd/cli.h"

#define BENCH_TYPE          "bench.v1.Task"
#define BENCH_TASK_HEADER   "bench"
#define BENCH_BACKLOG_QUEUE "bench"

enum { BENCH_NAME = 320, BENCH_QUEUES_MAX = 60000, BENCH_MARKS = 64 };

struct bench_scope {
	struct cli *cli;
	uint64_t id;         /* see bench_stamp.sender */
	char name[48];       /* bench-PID-TIME, a form that brokers 0.4.0 and 0.5.0 treat like a scratch queue */
	char client[64];     /* the name of the run's connections */
	char media_type[64]; /* of bench blob */
	bool mock;           /* each client is a broker of its own, so cli->client knows nothing about the run */

	const char *queue;              /* NULL: the run has none. If it is `name`, it is temporary */
	uint32_t queues;                /* if not 0, the queues are QUEUE.0, QUEUE.1 and so on */
	bool created[BENCH_QUEUES_MAX]; /* by this run */
	bool unfinished;                /* the run may still have sessions, uploads and tasks */
	uint64_t fingerprints[BENCH_QUEUES_MAX]; /* of each named queue that it has created, once that is prepared; else 0 */
	bool keeps_backlog;
	bool uploads; /* the run may have blobs with `media_type` */
	struct bench_mark {
		uint64_t id, smallest, largest;
	} marks[BENCH_MARKS]; /* for each run, the sizes of the payloads that may have become blobs. Their stamps decide */
	uint32_t mark_count;
	uint64_t blob_above;      /* as hlk_blob_above. A queue can want the payloads of tasks above it as blobs too */
	uint64_t task_blob_above; /* above it, they always are */

	int stop_fd, guard_fd;
	pid_t guard;
};

/* Call it with cli->client connected, after any question to the user, and before any thread is started. */
struct bench_scope *bench_begin(struct cli *cli);
/* Call it once the run's connections are closed. Removes what the run has made, and frees the scope. Returns the exit code `code`, but
 * CLI_PARTIAL in place of CLI_OK if tasks or a temporary queue are left. */
int bench_end(struct bench_scope *scope, int code) MUST_CHECK;

bool bench_stop_asked(const struct bench_scope *scope);
/* Enters the payloads of this size that the run `id` sends or has sent, if the size makes them blobs. Not thread-safe. */
void bench_mark(struct bench_scope *scope, uint64_t id, uint64_t size);

const char *bench_queue(const char *queue, uint32_t queues, uint32_t index, char room[BENCH_NAME]);
/* Calls `each` for the unfinished tasks that match the filter, whose state is ignored, until it sets *enough (may be NULL). */
int bench_each_open_task(struct hlk *client, struct hlk_task_filter filter, hlk_task_row_fn *each, void *ctx,
			 const bool *enough) MUST_CHECK;
/* Fills in the counts of the row; its strings are not valid. */
int bench_queue_show(struct hlk *client, const char *queue, struct hlk_queue_row *row) MUST_CHECK;
/* A hash, never 0, of what a user can configure: settings, pause, weights, limits of flow keys, bindings and subscriptions. */
int bench_queue_fingerprint(struct hlk *client, const char *queue, uint64_t *fingerprint) MUST_CHECK;
static inline uint64_t bench_open_tasks(const struct hlk_queue_row *row)
{
	return row->ready + row->leased + row->scheduled + row->dead;
}
/* Counts the run's unfinished tasks. In a named queue it may stop at `enough`. Returns a code of the library. */
int bench_count_queued(const struct bench_scope *scope, uint64_t enough, uint64_t *count) MUST_CHECK;
