/* tools/bench/bench_scope.c: see bench_scope.h. */
#include "bench_scope.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "bench_payload.h"
#include "clientlib/client/admin/ask.h"
#include "clientlib/client/producer_large.h"
#include "tools/cmd/progress.h"
#include "wire/base/queue_settings.h"
#include "wire/base/sha256.h"

enum { PAGE_ROWS = 1000, MANY_TASKS = 100000, RETRY_MS = 50, LAST_UPLOADS_MS = 250, HEADER_TEXT = 64 };
#define END_REASON "the benchmark ended"

/* ---------------------------------------------------------------- finding the run's tasks */

const char *bench_queue(const char *queue, uint32_t queues, uint32_t index, char room[BENCH_NAME])
{
	if (queues == 0)
		return queue;
	(void)snprintf(room, BENCH_NAME, "%s.%u", queue, index % queues);
	return room;
}

static void copy_row(const struct hlk_queue_row *row, void *ctx)
{
	*(struct hlk_queue_row *)ctx = *row;
}

int bench_queue_show(struct hlk *client, const char *queue, struct hlk_queue_row *row)
{
	*row = (struct hlk_queue_row){ 0 };
	return hlk_queue_show(client, queue, copy_row, row);
}

int bench_each_open_task(struct hlk *client, struct hlk_task_filter filter, hlk_task_row_fn *each, void *ctx, const bool *enough)
{
	static const char *const states[] = { "ready", "leased", "started", "scheduled", "dead" }; /* any other search reads the history */
	int code = HLK_OK;
	for (size_t i = 0; i < COUNT_OF(states); i++) {
		uint64_t cursor = 0;
		filter.state = states[i];
		do {
			if (code != HLK_OK || (enough && *enough))
				return code;
			code = hlk_task_find(client, &filter, PAGE_ROWS, &cursor, each, ctx);
		} while (cursor != 0);
	}
	return code;
}

static int each_own_task(const struct bench_scope *scope, const char *queue, hlk_task_row_fn *each, void *ctx, const bool *enough)
{
	char header[HEADER_TEXT];
	(void)snprintf(header, sizeof header, BENCH_TASK_HEADER "=%s", scope->name);
	return bench_each_open_task(scope->cli->client, (struct hlk_task_filter){ .queue = queue, .header = header }, each, ctx, enough);
}

struct counting {
	uint64_t count, limit;
	bool enough;
};

static void count_task(const struct hlk_task_row *row, void *ctx)
{
	struct counting *counting = ctx;
	(void)row;
	counting->enough = ++counting->count >= counting->limit;
}

int bench_count_queued(const struct bench_scope *scope, uint64_t enough, uint64_t *count)
{
	struct counting counting = { .limit = enough };
	char room[BENCH_NAME];
	for (uint32_t i = 0; i < MAX_OF(scope->queues, 1u) && counting.count < enough; i++) {
		const char *queue = bench_queue(scope->queue, scope->queues, i, room);
		struct hlk_queue_row row;
		int code = bench_queue_show(scope->cli->client, queue, &row);
		if (scope->queue == scope->name)
			counting.count += bench_open_tasks(&row);
		else if (bench_open_tasks(&row) > 0)
			code = each_own_task(scope, queue, count_task, &counting, &counting.enough);
		if (code != HLK_OK && code != HLK_NOT_FOUND)
			return code;
	}
	*count = counting.count;
	return HLK_OK;
}

/* ---------------------------------------------------------------- queues */

static void add_text(struct sha256 *sum, const char *text)
{
	sha256_add(sum, span_str(text));
	sha256_add(sum, span_of("", 1));
}

static void add_queue(const struct hlk_queue_row *row, void *sum)
{
	add_text(sum, row->paused ? "paused" : "");
	add_text(sum, row->weights);
}

static void add_key_limit(const struct hlk_key_limit *limit, void *sum)
{
	const int64_t values[] = { limit->concurrency, limit->rate, limit->rate_period_ms, limit->burst, limit->weight };
	add_text(sum, limit->pattern);
	sha256_add(sum, span_of(values, sizeof values));
}

static void add_binding(const struct hlk_topic_row *row, void *sum)
{
	add_text(sum, row->pattern);
}

/* An older broker lacks some settings, and the caller may not see all of them. Both hold for the whole run. */
static bool was_answered(int code)
{
	return code == HLK_OK || code == HLK_UNSUPPORTED || code == HLK_PERMISSION;
}

int bench_queue_fingerprint(struct hlk *client, const char *queue, uint64_t *fingerprint)
{
#define SETTING(name, ...) { #name, 0 },
	struct hlk_setting settings[] = { QUEUE_SETTINGS(SETTING) };
#undef SETTING
	struct sha256 sum;
	uint8_t digest[SHA256_BYTES];
	sha256_begin(&sum);
	int code = hlk_queue_get(client, queue, settings, COUNT_OF(settings));
	if (was_answered(code))
		code = hlk_queue_show(client, queue, add_queue, &sum);
	if (was_answered(code))
		code = hlk_queue_limits(client, queue, add_key_limit, &sum);
	if (was_answered(code))
		code = hlk_topic_list(client, queue, add_binding, &sum);
	if (!was_answered(code))
		return code;
	for (size_t i = 0; i < COUNT_OF(settings); i++)
		sha256_add(&sum, span_of(&settings[i].value, sizeof settings[i].value));
	sha256_end(&sum, digest);
	memcpy(fingerprint, digest, sizeof *fingerprint);
	*fingerprint |= 1;
	return HLK_OK;
}

struct own_tasks {
	struct buf open, dead; /* ids */
	int code;              /* of the last one that could not be removed */
};

static void collect_task(const struct hlk_task_row *row, void *ctx)
{
	struct own_tasks *tasks = ctx;
	buf_append(strcmp(row->state, "dead") == 0 ? &tasks->dead : &tasks->open, &row->task, sizeof row->task);
}

static void task_ended(const struct hlk_deed_row *row, void *ctx)
{
	struct own_tasks *tasks = ctx;
	if (row->code != HLK_OK && row->code != HLK_WRONG_STATE && row->code != HLK_NOT_FOUND)
		tasks->code = row->code;
}

static int end_tasks(struct hlk *client, enum hlk_deed deed, const struct buf *ids, struct own_tasks *tasks)
{
	if (ids->len == 0)
		return HLK_OK;
	return hlk_tasks_do(client, deed, (const void *)ids->data, ids->len / sizeof(uint64_t), END_REASON, task_ended, tasks);
}

/* hlk_tasks_do would make a request and a line in the audit log for each task. The broker goes on past a task that has ended. */
static int cancel_in_pages(struct hlk *client, const struct buf *ids)
{
	const uint64_t *tasks = (const void *)ids->data;
	const size_t count = ids->len / sizeof *tasks;
	struct msg_request request = { .verb = VERB_TASK_CANCEL, .text = span_str(END_REASON), .settings = QUEUE_SETTINGS_UNSET };
	for (size_t done = 0; done < count; done += PAGE_ROWS) {
		request.tasks = (struct u64s){ tasks + done, (uint32_t)MIN_OF(count - done, (size_t)PAGE_ROWS) };
		int code = admin_ask(client, &request, false, "task cancel", NULL, NULL);
		if (code != HLK_OK && code != HLK_WRONG_STATE && code != HLK_NOT_FOUND)
			return code;
	}
	return HLK_OK;
}

/* A cancelled task keeps its blob for a retry, and an erased one does not. Tasks that cannot be erased are still cancelled. */
static int erase_if_allowed(struct hlk *client, const struct buf *ids)
{
	struct own_tasks ignored = { 0 };
	int code = end_tasks(client, HLK_DEED_ERASE, ids, &ignored);
	return was_answered(code) ? HLK_OK : code;
}

/* By id, because a purge would also take a task that somebody else submits at this moment.
 * Returns HLK_AGAIN if there were any, because more may have arrived meanwhile. */
static int cancel_own_tasks(const struct bench_scope *scope, const char *queue)
{
	struct hlk *client = scope->cli->client;
	struct own_tasks tasks = { 0 };
	int code = each_own_task(scope, queue, collect_task, &tasks, NULL);
	if (code == HLK_OK && scope->mark_count > 0)
		code = erase_if_allowed(client, &tasks.open);
	if (code == HLK_OK)
		code = cancel_in_pages(client, &tasks.open);
	if (code == HLK_OK)
		code = end_tasks(client, HLK_DEED_DLQ_REMOVE, &tasks.dead, &tasks);
	if (code == HLK_OK)
		code = tasks.code;
	if (code == HLK_OK && tasks.open.len + tasks.dead.len > 0)
		code = HLK_AGAIN;
	buf_free(&tasks.open);
	buf_free(&tasks.dead);
	return code;
}

static int remove_own_tasks(const struct bench_scope *scope, const char *queue)
{
	struct hlk *client = scope->cli->client;
	struct hlk_queue_row row;
	uint64_t count;
	int code = bench_queue_show(client, queue, &row);
	if (code != HLK_OK || bench_open_tasks(&row) == 0)
		return code;
	if (scope->queue == scope->name) {
		code = hlk_queue_purge(client, queue, &count);
		return code == HLK_OK && row.dead > 0 ? hlk_dlq_purge(client, queue, &count) : code;
	}
	if (bench_open_tasks(&row) > MANY_TASKS)
		cli_say("removing the benchmark's tasks from queue \"%s\"; this can take a while", queue);
	return cancel_own_tasks(scope, queue);
}

static int clean_queue(const struct bench_scope *scope, const char *queue, uint32_t index)
{
	struct hlk *client = scope->cli->client;
	uint64_t fingerprint = 0;
	int code = scope->unfinished ? remove_own_tasks(scope, queue) : HLK_OK;
	if (code == HLK_OK && scope->fingerprints[index])
		code = bench_queue_fingerprint(client, queue, &fingerprint);
	if (code != HLK_OK || !scope->created[index])
		return code;
	if (fingerprint != scope->fingerprints[index]) {
		cli_say("queue \"%s\" was not removed: its settings were changed during the run", queue);
		return HLK_OK;
	}
	code = hlk_queue_remove(client, queue);
	if (scope->queue == scope->name || (code != HLK_WRONG_STATE && code != HLK_PERMISSION))
		return code;
	cli_say("queue \"%s\" was not removed: %s", queue, hlk_last_error(client)->text);
	return HLK_OK;
}

/* Repeats what a failover has cut short, or what had to wait for the last leases to end. */
static bool retries(const struct bench_scope *scope, int code, uint64_t *first_ns)
{
	if (code != HLK_AGAIN && code != HLK_NETWORK && code != HLK_UNAVAILABLE && code != HLK_WRONG_STATE &&
	    code != HLK_RESOURCE_EXHAUSTED)
		return false;
	if (code == HLK_NETWORK && !hlk_last_error(scope->cli->client)->outcome_unknown)
		return false; /* the library has waited for a connection already */
	*first_ns = *first_ns ? *first_ns : clock_ns();
	(void)hlk_run(scope->cli->client, RETRY_MS);
	return (clock_ns() - *first_ns) / 1000000 < (uint64_t)scope->cli->timeout_ms;
}

static void report_left(const struct bench_scope *scope, const char *queue, int code)
{
	const struct hlk_error *error = hlk_last_error(scope->cli->client);
	const char *cause = error->code == code ? error->text : hlk_error_text(code);
	if (scope->queue == scope->name)
		cli_say("the temporary queue %s%s is left: %s; remove it with hillock queue purge and hillock queue rm", queue,
			scope->queues > 1 ? ", and others of that name," : "", cause);
	else
		cli_say("tasks of the benchmark may be left in queue \"%s\": %s; they have the header " BENCH_TASK_HEADER "=%s", queue,
			cause, scope->name);
}

static bool clean_queues(const struct bench_scope *scope)
{
	char room[BENCH_NAME];
	bool clean = true, kicked = false;
	for (uint32_t i = 0; scope->queue && i < MAX_OF(scope->queues, 1u); i++) {
		const char *queue = bench_queue(scope->queue, scope->queues, i, room);
		uint64_t first_ns = 0, sessions;
		int code;
		do {
			/* A session that could not say goodbye keeps its leases, and the broker may still be reading its submissions. */
			code = scope->unfinished && !kicked
				   ? hlk_worker_kick(scope->cli->client, scope->client, END_REASON, &sessions)
				   : HLK_OK;
			kicked = code == HLK_OK || code == HLK_NOT_FOUND || code == HLK_PERMISSION;
			if (kicked)
				code = clean_queue(scope, queue, i);
		} while (retries(scope, code, &first_ns));
		if (code == HLK_OK || code == HLK_NOT_FOUND)
			continue;
		if (clean)
			report_left(scope, queue, code);
		clean = false;
		if (cli_exit_of(code) == CLI_UNAVAILABLE)
			break;
	}
	return clean;
}

/* ---------------------------------------------------------------- blobs */

void bench_mark(struct bench_scope *scope, uint64_t id, uint64_t size)
{
	if (scope->blob_above == 0 || size <= scope->blob_above)
		return;

	for (struct bench_mark *mark = scope->marks; mark < scope->marks + scope->mark_count; mark++) {
		if (mark->id == id >> 16) {
			mark->smallest = MIN_OF(mark->smallest, size);
			mark->largest = MAX_OF(mark->largest, size);
			return;
		}
	}
	if (scope->mark_count < BENCH_MARKS)
		scope->marks[scope->mark_count++] = (struct bench_mark){ id >> 16, size, size };
}

struct candidate {
	struct hlk_blob blob;
	bool certain;
};
struct candidates {
	const struct bench_scope *scope;
	struct buf found;
};

static void collect_blob(const struct hlk_blob_row *row, void *ctx)
{
	struct candidates *all = ctx;
	const struct candidate candidate = { row->blob, strcmp(row->media_type, all->scope->media_type) == 0 };
	bool possible = candidate.certain;
	for (uint32_t i = 0; i < all->scope->mark_count; i++)
		possible |= row->blob.size >= all->scope->marks[i].smallest && row->blob.size <= all->scope->marks[i].largest;
	if (possible && row->references == 0 && row->pin_count == 0)
		buf_append(&all->found, &candidate, sizeof candidate);
}

static bool has_mark(const struct bench_scope *scope, const struct hlk_blob *blob)
{
	const struct hlk_blob_sink sink = { .length = sizeof(struct bench_stamp) };
	struct hlk_blob_done done;
	if (hlk_blob_get_wait(scope->cli->client, blob->digest, &sink, scope->cli->timeout_ms, &done) != HLK_OK)
		return false;
	for (uint32_t i = 0; i < scope->mark_count; i++)
		if (scope->marks[i].id == bench_payload_stamp(done.data, done.size).sender >> 16)
			return true;
	return false;
}

static int remove_blobs(const struct bench_scope *scope, uint64_t *removed)
{
	struct hlk *client = scope->cli->client;
	struct candidates all = { .scope = scope };
	uint64_t cursor = 0;
	int code;
	do
		code = hlk_blob_list(client, PAGE_ROWS, &cursor, collect_blob, &all);
	while (code == HLK_OK && cursor != 0);
	const struct candidate *found = (const void *)all.found.data;
	for (size_t i = 0; i < all.found.len / sizeof *found && code == HLK_OK; i++) {
		bool own = found[i].certain || has_mark(scope, &found[i].blob);
		*removed += own;
		if (own)
			code = hlk_blob_remove(client, found[i].blob.digest);
		else if (!hlk_connected(client))
			code = HLK_UNAVAILABLE;
		if (code == HLK_NOT_FOUND)
			code = HLK_OK;
	}
	buf_free(&all.found);
	return code;
}

/* The broker may still be storing the last uploads of a run that was cut short, so the search is repeated until it finds nothing. */
static void clean_blobs(const struct bench_scope *scope)
{
	uint64_t first_ns = 0, removed;
	int code;
	do {
		removed = 0;
		if (scope->unfinished)
			(void)poll(NULL, 0, LAST_UPLOADS_MS);
		code = remove_blobs(scope, &removed);
	} while (code == HLK_OK ? scope->unfinished && removed > 0 : retries(scope, code, &first_ns));
	if (code != HLK_OK && code != HLK_UNSUPPORTED)
		cli_say("the benchmark's blobs were not removed (%s); the broker deletes them after its blob_grace", hlk_error_name(code));
}

/* ---------------------------------------------------------------- beginning and end */

static bool clean_up(const struct bench_scope *scope)
{
	if (scope->mock || scope->keeps_backlog)
		return true;
	hlk_set_timeout(scope->cli->client, scope->cli->timeout_ms);
	bool clean = clean_queues(scope);
	if ((scope->uploads || scope->mark_count > 0) && (clean || hlk_connected(scope->cli->client)))
		clean_blobs(scope);
	return clean;
}

/* The guard waits for the end of a pipe that only the benchmark has open. bench_end kills it first. */
static void start_guard(struct bench_scope *scope)
{
	int ends[2];
	char byte;
	pid_t guard = pipe2(ends, O_CLOEXEC) == 0 ? fork() : -2;
	if (guard == 0) {
		(void)close(ends[1]);
		while (read(ends[0], &byte, 1) < 0 && errno == EINTR)
			continue;
		(void)clean_up(scope);
		hlk_close(scope->cli->client, 0);
		_exit(0);
	}
	if (guard < 0)
		cli_say("cannot start the process that cleans up if the benchmark is killed: %s", strerror(errno));
	if (guard == -2)
		return;
	(void)close(ends[0]);
	scope->guard = guard;
	scope->guard_fd = ends[1];
}

struct bench_scope *bench_begin(struct cli *cli)
{
	struct bench_scope *scope = mmap(NULL, sizeof *scope, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	struct timespec wall;
	ENSURE(scope != MAP_FAILED);
	(void)clock_gettime(CLOCK_REALTIME, &wall);
	uint64_t now_us = (uint64_t)wall.tv_sec * 1000000 + (uint64_t)wall.tv_nsec / 1000; /* containers often have the same pid */
	scope->cli = cli;
	scope->id = (uint64_t)BENCH_MAGIC << 48 | bench_mix(now_us + ((uint64_t)getpid() << 40)) >> 32 << 16;
	(void)snprintf(scope->name, sizeof scope->name, "bench-%d-%llu", (int)getpid(), (unsigned long long)now_us);
	(void)snprintf(scope->client, sizeof scope->client, "hillock %s", scope->name);
	(void)snprintf(scope->media_type, sizeof scope->media_type, "application/x-%s", scope->name);
	scope->mock = strncmp(cli->url, "mock:", 5) == 0;
	scope->blob_above = hlk_blob_above(cli->client);
	scope->task_blob_above = producer_blob_above(cli->client);
	scope->stop_fd = cli_stop_fd();
	scope->guard_fd = -1;
	if (!scope->mock)
		start_guard(scope);
	return scope;
}

bool bench_stop_asked(const struct bench_scope *scope)
{
	return poll(&(struct pollfd){ .fd = scope->stop_fd, .events = POLLIN }, 1, 0) > 0;
}

int bench_end(struct bench_scope *scope, int code)
{
	bool clean = clean_up(scope);
	if (scope->guard > 0) {
		(void)kill(scope->guard, SIGKILL);
		(void)waitpid(scope->guard, NULL, 0);
	}
	if (scope->guard_fd >= 0)
		(void)close(scope->guard_fd);
	(void)close(scope->stop_fd);
	(void)munmap(scope, sizeof *scope);
	return clean || code != CLI_OK ? code : CLI_PARTIAL;
}
