/* The benchmark's program for the C library. README.md has the contract.
 *
 * It has a third role, `bystand TYPE`: the application beside every workload. That submits small tasks one at a time, in turn to a queue
 * of its own and, with the highest priority and an expiry, to the workload's. It notes `sent NUMBER KIND` before each, and then
 * `confirmed NUMBER KIND` or `refused NUMBER KIND`. It notes `stopped` and ends when its input has a line. */
#include <hillock.h>

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { TIMEOUT_MS = 30000, HEAD_BYTES = 40, LINE_BYTES = 256, FETCH_BYTES = 64 << 20, CANCEL_CHECK_MS = 50, BRANCH_SLEEP_MS = 1500 };
enum { BYSTANDER_PAUSE_MS = 100, BYSTANDER_BYTES = 64, URGENT_PRIORITY = 32, URGENT_EXPIRY_MS = 3000, RETENTION_MS = 600000 };

struct job { long number, ms, size, result; const char *kind; };
struct tally { long good, bad; };
struct submission { struct tally *tally; uint64_t task; };

static struct hlk *_Atomic client; /* for the signal handler */
static const char *name;
static int journal;

static void require(bool holds, const char *what)
{
	if (holds)
		return;
	(void)fprintf(stderr, "program: %s failed\n", what);
	_exit(1);
}

static void note(const char *event, long number, const char *word)
{
	struct timespec now;
	char line[LINE_BYTES];
	(void)clock_gettime(CLOCK_REALTIME, &now);
	const int size = snprintf(line, sizeof line, "%lld.%09ld %s %s %ld %s\n", (long long)now.tv_sec, now.tv_nsec, name, event, number, word);
	require(write(journal, line, (size_t)size) == size, "writing the journal");
}

static char *next_word(char **rest)
{
	char *word = strsep(rest, " \n");
	require(word != NULL, "reading a word");
	return word;
}

static long next_number(char **rest)
{
	return strtol(next_word(rest), NULL, 10);
}

/* Reads "KIND MS SIZE RESULT". */
static struct job job_of(long number, char *rest)
{
	struct job job = { .number = number, .kind = next_word(&rest) };
	job.ms = next_number(&rest);
	job.size = next_number(&rest);
	job.result = next_number(&rest);
	return job;
}

static char *filled(long size)
{
	char *bytes = malloc((size_t)size + 1);
	require(bytes != NULL, "malloc");
	return memset(bytes, 'x', (size_t)size);
}

static void write_head(char *payload, const struct job *job)
{
	const int size = snprintf(payload, (size_t)job->size, "%ld %s %ld %ld %ld ", job->number, job->kind, job->ms, job->size, job->result);
	payload[size] = 'x';
}

/* ---------------------------------------------------------------- the worker */

static int finish_step(struct hlk_task *task, const struct job *job, struct hlk_step *step, int code, long ms)
{
	if (code != HLK_STEP_RUN)
		return code;

	note("began", job->number, step->name);
	(void)poll(NULL, 0, (int)ms);
	return hlk_step_put(task, step, "1", 1);
}

static int run_step(struct hlk_task *task, const struct job *job, const char *step_name)
{
	struct hlk_step step;
	return finish_step(task, job, &step, hlk_step_get(task, step_name, &step), 0);
}

/* A C handler has one thread, so its branches are steps that are open at the same time. */
static int run_steps(struct hlk_task *task, const struct job *job)
{
	struct hlk_step left, right;
	(void)hlk_step_compensate(task, false);
	int code = run_step(task, job, "open");
	if (code != HLK_OK)
		return code;
	if (strcmp(job->kind, "nap") == 0)
		return hlk_step_sleep(task, "nap", job->ms);

	const int left_code = hlk_step_get(task, "left", &left), right_code = hlk_step_get(task, "right", &right);
	code = finish_step(task, job, &left, left_code, job->ms);
	if (code == HLK_OK)
		code = finish_step(task, job, &right, right_code, 0);
	if (code == HLK_OK)
		code = hlk_step_sleep(task, "rest", BRANCH_SLEEP_MS);
	return code == HLK_OK ? run_step(task, job, "close") : code;
}

static int run_plain(struct hlk_task *task, const struct job *job)
{
	note("began", job->number, job->kind);
	for (long left_ms = job->ms; left_ms > 0; left_ms -= CANCEL_CHECK_MS) {
		if (hlk_task_cancelled(task)) {
			(void)hlk_confirm_cancel(task);
			return HLK_CANCELLED;
		}
		(void)poll(NULL, 0, left_ms < CANCEL_CHECK_MS ? (int)left_ms : CANCEL_CHECK_MS);
	}
	return HLK_OK;
}

static void on_task(struct hlk *c, struct hlk_task *task, void *ctx)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	char head[HEAD_BYTES + 1] = "", *rest = head;
	(void)c, (void)ctx;
	require(info->kind == HLK_INLINE && info->size >= HEAD_BYTES, "getting the payload");
	memcpy(head, info->payload, HEAD_BYTES);
	const long number = next_number(&rest);
	const struct job job = job_of(number, rest);

	if ((size_t)job.size != info->size) {
		(void)hlk_fail(task, HLK_PERMANENT, 0, "the payload has another size", -1);
		return;
	}
	if (strcmp(job.kind, "retry") == 0 && info->attempt == 1) {
		note("began", number, "failure");
		(void)hlk_fail(task, HLK_TRANSIENT, 0, "the first attempt fails", -1);
		return;
	}

	const bool has_steps = strcmp(job.kind, "steps") == 0 || strcmp(job.kind, "nap") == 0;
	if ((has_steps ? run_steps(task, &job) : run_plain(task, &job)) != HLK_OK)
		return;

	char *result = filled(job.result);
	memcpy(result, info->payload, job.result ? HEAD_BYTES : 0);
	note("done", number, job.kind);
	(void)hlk_complete(task, result, (size_t)job.result);
	free(result);
}

static void on_sigterm(int number)
{
	(void)number;
	hlk_stop(client); /* NOLINT(bugprone-signal-handler,cert-sig30-c): hillock.h allows it */
}

static void work(const char *type, uint32_t concurrency, uint32_t prefetch)
{
	const struct hlk_serve_options options = { .type = type, .credit = concurrency + prefetch, .task = on_task, .fetch = FETCH_BYTES };
	(void)sigaction(SIGTERM, &(struct sigaction){ .sa_handler = on_sigterm }, NULL);
	require(hlk_worker_run_pool(client, &options, concurrency, 0) == HLK_OK, hlk_last_error(client)->text);
	(void)signal(SIGTERM, SIG_IGN);
	hlk_close(client, TIMEOUT_MS);
}

/* ---------------------------------------------------------------- the producer */

static void on_confirmed(struct hlk *c, const struct hlk_confirmed *confirmed, void *ctx)
{
	struct submission *submission = ctx;
	(void)c;
	if (confirmed->code == HLK_OK) {
		submission->task = confirmed->task;
		submission->tally->good++;
	} else {
		(void)fprintf(stderr, "submit: %s\n", hlk_error_name(confirmed->code));
		submission->tally->bad++;
	}
}

static bool fetch_result(uint64_t task, long size)
{
	struct hlk_result result;
	struct hlk_payload payload;
	if (hlk_await_wait(client, task, HLK_FOREVER, &result) != HLK_OK || result.code != HLK_OK)
		return false;
	if (result.kind == HLK_INLINE)
		return result.size == (size_t)size;

	return hlk_payload_of(client, result.kind, result.data, result.size, &payload) == HLK_OK && payload.size == (uint64_t)size &&
	       hlk_payload_file_wait(client, &payload, name, HLK_FOREVER) == HLK_OK;
}

static struct tally submit(char *order)
{
	struct hlk_submit_options options = { .type = next_word(&order) };
	const long first = next_number(&order), count = next_number(&order);
	struct job job = job_of(first, order);
	options.retention_ms = job.result ? RETENTION_MS : 0;

	struct tally tally = { 0, 0 };
	struct hlk_head *head = hlk_head_new(&options, NULL);
	struct submission *submissions = calloc((size_t)count, sizeof *submissions);
	char *payload = filled(job.size);
	require(head && submissions, "preparing the submissions");

	for (long i = 0; i < count; i++, job.number++) {
		int code;
		submissions[i].tally = &tally;
		write_head(payload, &job);
		while ((code = hlk_submit(client, head, payload, (size_t)job.size, on_confirmed, &submissions[i])) == HLK_AGAIN)
			(void)hlk_run(client, TIMEOUT_MS);
		tally.bad += code != HLK_OK;
	}
	(void)hlk_flush(client);
	while (tally.good + tally.bad < count)
		(void)hlk_run(client, TIMEOUT_MS);

	for (long i = 0; job.result && i < count; i++) {
		const bool is_missing = submissions[i].task && !fetch_result(submissions[i].task, job.result);
		tally.good -= is_missing;
		tally.bad += is_missing;
	}

	free(payload);
	free(submissions);
	hlk_head_free(head);
	return tally;
}

static void on_queue(const struct hlk_queue_row *row, void *ctx)
{
	(void)row, (void)ctx;
}

static void on_row(const struct hlk_task_row *row, void *tally)
{
	(void)row;
	((struct tally *)tally)->good++;
}

static struct tally list(const char *queue)
{
	struct tally tally = { 0, 0 };
	uint64_t cursor = 0;
	int code = hlk_queue_list(client, on_queue, NULL);
	while (code == HLK_OK && (code = hlk_task_list(client, queue, "", 0, &cursor, on_row, &tally)) == HLK_OK && cursor)
		continue;
	return code == HLK_OK ? tally : (struct tally){ .bad = 1 };
}

static bool has_input(int timeout_ms)
{
	return poll(&(struct pollfd){ .fd = STDIN_FILENO, .events = POLLIN }, 1, timeout_ms) > 0;
}

static void produce(void)
{
	char line[LINE_BYTES], bad[LINE_BYTES];
	require(setvbuf(stdin, NULL, _IONBF, 0) == 0, "setvbuf"); /* has_input cannot see into a buffer */
	note("ready", 0, "");

	for (;;) {
		while (!has_input(1000))
			(void)hlk_run(client, 0); /* answers the broker's pings */
		if (!fgets(line, sizeof line, stdin))
			return;

		char *rest = line;
		const struct tally tally = strcmp(next_word(&rest), "list") == 0 ? list(next_word(&rest)) : submit(rest);
		(void)snprintf(bad, sizeof bad, "%ld", tally.bad);
		note("answer", tally.good, bad);
	}
}

static void bystand(const char *type)
{
	const struct hlk_submit_options options[] = { { .type = "bench.side" },
						      { .type = type, .priority = URGENT_PRIORITY, .expires_ms = URGENT_EXPIRY_MS } };
	char *payload = filled(BYSTANDER_BYTES);

	for (long number = 0; !has_input(number ? BYSTANDER_PAUSE_MS : 0); number++) {
		const struct job job = { .number = number, .kind = number % 2 ? "urgent" : "side", .size = BYSTANDER_BYTES };
		uint64_t task;
		write_head(payload, &job);
		note("sent", number, job.kind);

		const int code = hlk_submit_wait(client, &options[number % 2], payload, BYSTANDER_BYTES, TIMEOUT_MS, &task, NULL);
		if (code != HLK_OK)
			(void)fprintf(stderr, "submit: %s\n", hlk_last_error(client)->text);
		note(code == HLK_OK ? "confirmed" : "refused", number, job.kind);
	}

	free(payload);
	hlk_close(client, TIMEOUT_MS);
	note("stopped", 0, "");
}

int main(int argc, char **argv)
{
	struct hlk *c;
	name = getenv("PROGRAM_NAME");
	journal = open("journal", O_WRONLY | O_APPEND | O_CLOEXEC);
	require(argc > 1 && name && journal >= 0, "starting");
	require(hlk_connect(NULL, TIMEOUT_MS, &c, NULL) == HLK_OK, "hlk_connect");
	client = c;

	if (argc == 5 && strcmp(argv[1], "work") == 0)
		work(argv[2], (uint32_t)next_number(&argv[3]), (uint32_t)next_number(&argv[4]));
	else if (argc == 3 && strcmp(argv[1], "bystand") == 0)
		bystand(argv[2]);
	else
		produce();
	return 0;
}
