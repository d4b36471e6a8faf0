/* tests/workers/worker.c: the five C columns of the worker table. README.md has the contract.
 *
 * Usage: table_worker blocking|pool|loop|beside|batch QUEUE
 *
 * loop: an event loop with two handlers that share their credit.
 *
 * beside: a blocking worker with a second client on its loop. The second client holds a task of QUEUE.beside, and the handler submits
 * more than a window of tasks through it. Every column aborts if a callback runs on a thread that hillock.h does not allow. */
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "clientlib/hillock.h"

enum { STEP_MS = 100, CLOSE_MS = 10000, POOL_THREADS = 3, LOOP_JOBS = 2, BESIDE_WINDOW = 4, BESIDE_SUBMITS = 10, BATCH_WAIT_MS = 1000 };

struct job {
	struct hlk_task *task; /* NULL once it is settled */
	unsigned attempt;
	char mode[16], folder[1024];
	bool by_signal, signalled; /* it learns of a cancel from the signal callback, not from hlk_task_cancelled */
};

struct worker {
	pthread_t main_thread;
	struct hlk *beside;
	struct hlk_head *head;      /* of the tasks that are submitted through `beside` */
	struct job held[LOOP_JOBS]; /* the jobs of the event loop, of `beside`, or of a batch */
};

/* For the signal handler. */
static struct hlk *_Atomic client;
static atomic_bool terminated;

static void require(bool holds, const char *what)
{
	if (holds)
		return;
	(void)fprintf(stderr, "table_worker: failed: %s\n", what);
	abort();
}

static void require_main_thread(const struct worker *w)
{
	require(pthread_equal(pthread_self(), w->main_thread), "callbacks run on the thread that called the library");
}

static void journal(const struct job *job, const char *event)
{
	char path[PATH_MAX];
	(void)snprintf(path, sizeof path, "%s/journal", job->folder);
	int fd = open(path, O_WRONLY | O_APPEND | O_CLOEXEC);
	require(fd >= 0, "open the journal");
	if (strcmp(event, "start") == 0)
		(void)dprintf(fd, "start %u %d\n", job->attempt, (int)getpid());
	else
		(void)dprintf(fd, "%s %u\n", event, job->attempt);
	(void)close(fd);
}

static void job_start(struct job *job, struct hlk_task *task)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	char payload[sizeof job->mode + sizeof job->folder];
	*job = (struct job){ .task = task, .attempt = info->attempt };
	(void)snprintf(payload, sizeof payload, "%.*s", (int)info->size, (const char *)info->payload);
	require(sscanf(payload, "%15s %1023[^\n]", job->mode, job->folder) == 2, "the payload is MODE FOLDER");
	journal(job, "start");
	if (strcmp(job->mode, "crash") == 0 && job->attempt == 1)
		(void)raise(SIGKILL);
}

static void job_finish(struct job *job, struct hlk_task *task)
{
	char result[16];
	journal(job, "finish");
	job->task = NULL;

	int size = snprintf(result, sizeof result, "%u", job->attempt);
	if (strcmp(job->mode, "fail") == 0 && !hlk_task_info(task)->last_attempt)
		require(hlk_fail(task, HLK_TRANSIENT, 0, "this is not the last attempt", -1) == HLK_OK, "hlk_fail");
	else
		require(hlk_complete(task, result, (size_t)size) == HLK_OK, "hlk_complete");
}

/* One turn of the job. True while it goes on. */
static bool job_step(struct job *job)
{
	char text[PATH_MAX];
	struct hlk_task *task = job->task;
	if (!task)
		return false;
	(void)snprintf(text, sizeof text, "%s/finish.%u", job->folder, job->attempt);
	if (access(text, F_OK) == 0) {
		job_finish(job, task);
	} else if (strcmp(job->mode, "check") == 0 && (job->by_signal ? job->signalled : hlk_task_cancelled(task))) {
		journal(job, "stop");
		job->task = NULL;
		require(hlk_confirm_cancel(task) == HLK_OK, "hlk_confirm_cancel");
	} else if (strcmp(job->mode, "progress") == 0) {
		(void)hlk_progress(task, 0.5, NULL);
	}
	return job->task != NULL;
}

static bool held_step(struct worker *w)
{
	bool any = false;
	for (int i = 0; i < LOOP_JOBS; i++)
		any |= job_step(&w->held[i]);
	return any;
}

static void on_task_block(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct worker *w = ctx;
	struct job job;
	(void)c;
	require_main_thread(w);
	job_start(&job, task);
	for (int unsent = w->beside ? BESIDE_SUBMITS : 0;; (void)poll(NULL, 0, STEP_MS)) {
		bool room = unsent > 0 && hlk_unconfirmed(w->beside) < BESIDE_WINDOW; /* else hlk_submit would wait out an outage */
		if (room && hlk_submit(w->beside, w->head, "x", 1, NULL, NULL) == HLK_OK)
			unsent--;
		bool held = held_step(w);
		if (!job_step(&job) && !held && unsent == 0)
			return;
	}
}

static void on_task_pool(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct job job;
	(void)c;
	(void)ctx;
	job_start(&job, task);
	while (job_step(&job))
		(void)poll(NULL, 0, STEP_MS);
}

static void on_batch(struct hlk *c, struct hlk_task *const *tasks, size_t count, void *ctx)
{
	struct worker *w = ctx;
	(void)c;
	require_main_thread(w);
	require(count <= LOOP_JOBS, "a batch has at most batch_size tasks");

	for (size_t i = 0; i < count; i++)
		job_start(&w->held[i], tasks[i]);
	while (held_step(w))
		(void)poll(NULL, 0, STEP_MS);
}

static void on_task_hold(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct worker *w = ctx;
	struct job *job = w->held;
	require_main_thread(w);
	while (job->task)
		require(++job < w->held + LOOP_JOBS, "no more tasks come than the credit allows");
	job_start(job, task);
	job->by_signal = c != w->beside;
	hlk_task_set_ctx(task, job);
	(void)job_step(job);
}

static void on_signal(struct hlk *c, struct hlk_task *task, const char *name, void *ctx)
{
	struct job *job = hlk_task_ctx(task);
	(void)c;
	require_main_thread(ctx);
	if (job && (strcmp(name, "cancel") == 0 || strcmp(name, "interrupt") == 0 || strcmp(name, "lease-lost") == 0))
		job->signalled = true;
}

static void on_state(struct hlk *c, bool connected, const char *detail, void *ctx)
{
	(void)c;
	require_main_thread(ctx);
	(void)fprintf(stderr, "%s: %s\n", connected ? "connected" : "not connected", detail ? detail : "");
}

static void on_sigterm(int number)
{
	(void)number;
	terminated = true;
	hlk_stop(client); /* NOLINT(bugprone-signal-handler,cert-sig30-c): hillock.h allows it */
}

static int serve_two_types(struct hlk_serve_options serve, uint32_t entries[2])
{
	char other[256];
	serve.task = on_task_hold;
	serve.credit = serve.credit ? 1 : LOOP_JOBS; /* it starts each task at once, so it cannot prefetch */
	serve.pool = 1;
	int code = hlk_serve(client, &serve, &entries[0]);

	(void)snprintf(other, sizeof other, "%s.other", serve.type);
	serve.type = other;
	return code == HLK_OK ? hlk_serve(client, &serve, &entries[1]) : code;
}

static int run_loop(struct worker *w, const struct hlk_serve_options *serve)
{
	uint32_t entries[2] = { 0 };
	struct pollfd readable = { .fd = hlk_fd(client), .events = POLLIN };
	int code = serve_two_types(*serve, entries);
	for (bool draining = false; held_step(w) || (code == HLK_OK && !draining);) {
		if ((terminated || hlk_stop_asked(client)) && !draining) {
			draining = true;
			for (int i = 0; i < 2; i++)
				require(hlk_serve_credit(client, entries[i], 0) == HLK_OK, "hlk_serve_credit");
		}
		(void)hlk_flush(client);
		(void)poll(&readable, 1, STEP_MS);
		(void)hlk_process(client);
		code = code == HLK_OK ? hlk_refused(client) : code;
		if (strcmp(w->held[0].mode, "progress") == 0) /* the reports make the descriptor readable again */
			(void)poll(NULL, 0, STEP_MS);
	}
	return code;
}

static void open_beside(struct worker *w, struct hlk_options options)
{
	char type[256];
	options.beside = client;
	options.window = BESIDE_WINDOW;
	require(hlk_open(&options, &w->beside, NULL) == HLK_OK, "hlk_open beside");
	(void)snprintf(type, sizeof type, "%s.beside", options.name);
	const struct hlk_serve_options serve = { .type = type, .task = on_task_hold, .signal = on_signal, .ctx = w };
	require(hlk_serve(w->beside, &serve, NULL) == HLK_OK, "hlk_serve beside");
	(void)snprintf(type, sizeof type, "%s.submitted", options.name);
	w->head = hlk_head_new(&(struct hlk_submit_options){ .type = type }, NULL);
	require(w->head != NULL, "hlk_head_new");
	while (w->held[0].attempt == 0 && !terminated) /* its task callback cannot run once the other client's handler blocks */
		(void)hlk_run(client, STEP_MS);
}

static int run(struct worker *w, const char *kind, const struct hlk_options *options)
{
	const char *variable = getenv("TABLE_PREFETCH");
	uint32_t prefetch = variable ? (uint32_t)strtoul(variable, NULL, 10) : 0;
	struct hlk_serve_options serve = { .type = options->name, .queue = getenv("TABLE_SHARED_QUEUE"), .credit = variable ? 1 + prefetch : 0,
					   .task = on_task_block, .signal = on_signal, .ctx = w };
	if (strcmp(kind, "loop") == 0)
		return run_loop(w, &serve);
	if (strcmp(kind, "pool") == 0) {
		uint32_t threads = variable ? LOOP_JOBS : POOL_THREADS;
		serve.task = on_task_pool;
		serve.credit = threads + prefetch;
		return hlk_worker_run_pool(client, &serve, threads, 0);
	}
	if (strcmp(kind, "batch") == 0) {
		serve.task = NULL;
		serve.batch = on_batch;
		serve.batch_size = LOOP_JOBS;
		serve.credit = LOOP_JOBS + prefetch;
		serve.batch_wait_ms = BATCH_WAIT_MS;
	} else if (strcmp(kind, "beside") == 0) {
		open_beside(w, *options);
	} else {
		require(strcmp(kind, "blocking") == 0, "the kind is blocking, pool, loop, beside or batch");
	}
	return hlk_worker_run(client, &serve, 0);
}

int main(int argc, char **argv)
{
	struct worker w = { .main_thread = pthread_self() };
	struct hlk *c;
	require(argc == 3, "usage: table_worker KIND QUEUE");
	const struct hlk_options options = { .url = getenv("HILLOCK_URL"), .token_file = getenv("HILLOCK_TOKEN_FILE"), .name = argv[2],
					     .tls_ca = getenv("TABLE_TLS_CA"), .state = on_state, .ctx = &w };
	struct hlk_error error = { 0 };
	if (hlk_open(&options, &c, &error) != HLK_OK) {
		(void)fprintf(stderr, "table_worker: %s\n", error.text);
		return 1;
	}
	client = c;
	(void)sigaction(SIGTERM, &(struct sigaction){ .sa_handler = on_sigterm }, NULL);
	int code = run(&w, argv[1], &options);
	(void)signal(SIGTERM, SIG_IGN);
	if (code != HLK_OK)
		(void)fprintf(stderr, "table_worker: %s (%s)\n", hlk_last_error(c)->text, hlk_error_name(code));
	if (w.beside) {
		hlk_close(w.beside, CLOSE_MS);
		hlk_head_free(w.head);
	}
	hlk_close(c, CLOSE_MS);
	return code == HLK_OK ? 0 : 1;
}
