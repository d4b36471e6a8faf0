/* tools/cmd/work.c: `hillock work`: makes a worker out of any program.
 *
 * One loop owns everything; crew.c waits for what it needs.
 * A delivered task waits in `waiting` until a slot is free; only then is its start reported, so that tasks that were
 * merely fetched are not blamed when this process dies.
 *
 * Invariants:
 * 1. taken == settled + waiting + running: a task is never dropped without a settling verb.
 * 2. With --count, no more than that many tasks are settled; what comes beyond is released at once.
 * 3. After the first signal nothing new is started; after the grace, or the second one, nothing is left running. */
#include "clientlib/client/admin/key_pause.h"
#include "clientlib/client/worker/give_back.h"
#include "clientlib/client/worker/report_timing.h"
#include "clientlib/client/worker/start.h"
#include "commands.h"

#include <sys/wait.h>

#include "tools/cmd/work/crew.h"
#include "tools/cmd/work/until_empty.h"
#include "progress.h"
#include "refused.h"
#include "wire/base/limits.h"

enum { WORK_CONCURRENCY_MAX = 1024, WORK_WAITING_MAX = 65536, WORK_SIGN_MS = 200 };

static const struct option options[] = {
	{ "queue", OPTION_TEXT, 'q', "QUEUE", NULL, 0, 0, "Take tasks from this queue: those of TYPE, or without it all" },
	{ "exec", OPTION_TEXT, 'e', "CMD", NULL, 0, 0, "Command that /bin/sh runs for each task. It reads the payload and prints the result" },
	{ "keep", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Keep the program running, and send it one task after another" },
	{ "concurrency", OPTION_COUNT, 'c', "N", "1", 1, WORK_CONCURRENCY_MAX, "Number of tasks to run at the same time" },
	{ "prefetch", OPTION_COUNT, 0, "N", "0", 0, WORK_WAITING_MAX,
	  "Tasks to fetch in advance, on top of --concurrency, to hide network latency. They start by priority" },
	{ "batch", OPTION_COUNT, 0, "N", NULL, 1, WORK_WAITING_MAX, "Give the program up to this many tasks at once" },
	{ "batch-wait", OPTION_DURATION, 0, "D", "100ms", 0, UINT32_MAX, "With --batch, how long a task waits for its batch to fill" },
	{ "batch-bytes", OPTION_SIZE, 0, "SIZE", "64M", 1, 0, "With --batch, the most payload bytes in a batch. A larger task runs alone" },
	{ "lines", OPTION_FLAG, 0, NULL, NULL, 0, 0, "With --batch, the program reads one line for each payload, and prints one for each result" },
	{ "name", OPTION_TEXT, 0, "NAME", "hillock work", 0, 0, "Worker name, as hillock worker shows it" },
	{ "count", OPTION_COUNT, 'n', "N", "0", 0, 0, "Exit after this many tasks. 0 means no limit" },
	{ "until-empty", OPTION_FLAG, 0, NULL, NULL, 0, 0,
	  "Exit when no task is left that could start now. Needs the permission monitor. Exit with 3 if tasks remain and none arrives "
	  "for 30 s, and with 4 if the broker is unreachable for --timeout" },
	{ "limit", OPTION_DURATION, 0, "D", "0", 0, 0, "Stop the program after this long, and fail the attempt with TIMEOUT. 0 means no limit" },
	{ "grace", OPTION_DURATION, 0, "D", CREW_GRACE, 0, 0, "After SIGTERM, how long running tasks may continue before they are requeued" },
	{ "heartbeat", OPTION_FLAG, 0, NULL, NULL, 0, 0,
	  "Use the program's output as its heartbeat. Once it has written something, it must keep writing or lose its task" },
	{ "param", OPTION_LIST, 'p', "K=V", NULL, 0, 0, "Parameter that tasks can match with --require. Repeatable" },
	{ "cost", OPTION_COUNT, 0, "N", "0", 0, UINT32_MAX, "Cost of this worker. A queue with --selection cheapest prefers the lowest" },
	{ "hot", OPTION_TEXT, 0, "NAME", NULL, 0, 0, "Item that this worker has cached, such as a loaded model, for queues with --selection hot" },
	{ "identity", OPTION_TEXT, 0, "NAME", NULL, 0, 0, "Unique identity. Only one worker with this identity can be connected at a time" },
	{ "force", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Replace a connected worker that has the same identity" },
	{ "quiet", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Print no messages about single tasks or the connection" },
	{ "payload-file", OPTION_FLAG, 0, NULL, NULL, 0, 0,
	  "Pass the payload as a file. Its path replaces {} in CMD, and is in HILLOCK_PAYLOAD_FILE" },
	{ "result-file", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Take the result from the file that HILLOCK_RESULT_FILE names" },
	{ "reference-type", OPTION_TEXT, 0, "TYPE", NULL, 0, 0, "Refuse references to external objects of any other type" },
	{ 0 },
};

struct work {
	struct cli *cli;
	struct hlk *client;
	struct crew crew;
	struct hlk_task **waiting; /* a ring of waiting_room; by priority, and then by arrival */
	uint32_t waiting_first, waiting_count, waiting_room;
	uint32_t running, entry, credit;
	uint64_t count, settled, failed;
	bool stopping, quiet, heartbeat, away, until_empty;
	struct until_empty emptiness;
	bool quick; /* the last task ended so soon that its Start could have left with its result */
	char why[256]; /* it is away */
	struct refused refused;
	int exit_code;
	struct job_wish wish;
};

static void state_changed(struct hlk *c, bool connected, const char *detail, void *ctx)
{
	struct work *work = ctx;
	char why[sizeof work->why];
	(void)c;
	(void)snprintf(why, sizeof why, "%s", detail ? detail : "");
	why[strcspn(why, "(")] = '\0'; /* without how often it was tried */
	bool again = !connected && work->away && strcmp(why, work->why) == 0; /* one line for each cause, however long it lasts */
	memcpy(work->why, why, sizeof why);
	work->away = !connected;
	if (!work->quiet && !again)
		crew_say(&work->crew, "%s%s%s", connected ? "connected" : "not connected, trying again",
			detail && detail[0] ? ": " : "", detail ? detail : "");
}

static uint64_t work_left(const struct work *work)
{
	uint64_t taken = work->settled + work->running + work->waiting_count;
	return work->count == 0 ? UINT64_MAX : work->count - MIN_OF(work->count, taken);
}

/* Near the end of --count the broker must not send more than is still wanted. */
static void credit_adjust(struct work *work)
{
	uint64_t wanted = work->count ? work->count - work->settled : UINT64_MAX;
	if (work->stopping)
		wanted = 0;
	if (wanted < work->credit) {
		work->credit = (uint32_t)wanted;
		(void)hlk_serve_credit(work->client, work->entry, work->credit);
	}
}

static void count_settled(struct work *work, struct job_counts counts)
{
	work->settled += counts.settled;
	work->failed += counts.failed;
	credit_adjust(work);
}

static struct hlk_task **waiting_at(const struct work *work, uint32_t index)
{
	return &work->waiting[(work->waiting_first + index) % work->waiting_room];
}

static void task_arrived(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct work *work = ctx;
	(void)c;
	if (work->stopping || work_left(work) == 0 || work->waiting_count == work->waiting_room) {
		give_back_sorted(task);
		return;
	}
	hlk_task_set_ctx(task, NULL);

	uint32_t place = work->waiting_count++;
	for (; place > 0 && hlk_task_info(*waiting_at(work, place - 1))->priority < hlk_task_info(task)->priority; place--)
		*waiting_at(work, place) = *waiting_at(work, place - 1);
	*waiting_at(work, place) = task;
}

/* The library delivers no more batches than there are slots. jobs_start starts the program. */
static void batch_arrived(struct hlk *c, struct hlk_task *const *tasks, size_t count, void *ctx)
{
	struct work *work = ctx;
	struct job *job = work->crew.jobs;
	while (job->task)
		job++;
	ENSURE(job < work->crew.jobs + work->crew.count);
	count_settled(work, job_batch_prepare(job, c, tasks, count));
	work->running += job->task != NULL;
}

/* Takes a task that has not been started out of the ring; the order of the others stays. */
static void waiting_drop(struct work *work, const struct hlk_task *task)
{
	uint32_t kept = 0;
	for (uint32_t i = 0; i < work->waiting_count; i++) {
		struct hlk_task *other = work->waiting[(work->waiting_first + i) % work->waiting_room];
		if (other != task)
			work->waiting[(work->waiting_first + kept++) % work->waiting_room] = other;
	}
	ENSURE(kept + 1 == work->waiting_count);
	work->waiting_count = kept;
}

/* Between its files being made ready and its result being up, both excluded. */
static bool job_running(const struct job *job)
{
	return job_prepared(job) && !job->files.transfer;
}

/* Its files are on their way, in or out: there is no process, and the slot is free again. */
static void slot_drop(struct work *work, struct job *job)
{
	job->task = NULL;
	job_close(job);
	job_files_end(work->client, &job->files);
	buf_free(&job->result);
	work->running--;
}

static void give_back_later(struct hlk_task *task)
{
	(void)hlk_release(task, 1000);
}

/* Frees a slot whose program has not started, and requeues its tasks. */
static void slot_release(struct work *work, struct job *job, void (*requeue)(struct hlk_task *))
{
	uint32_t count;
	struct hlk_task *const *tasks = job_tasks(job, &count), *first = tasks[0];
	slot_drop(work, job);
	for (uint32_t i = 0; i < count; i++)
		requeue(i == 0 ? first : tasks[i]);
}

/* Is it for the program to show that it is alive? One that has never written anything cannot know. */
static bool speaks_itself(const struct work *work, const struct job *job)
{
	return work->heartbeat && job && job_running(job) && job->told_ns > 0 && !job->exited && !job->paused;
}

/* What a program has written is a sign of life, told a few times a second at most. */
static void tell_signs(struct work *work)
{
	uint64_t now = clock_ns();
	for (uint32_t i = 0; i < work->crew.count && work->heartbeat; i++) {
		struct job *job = &work->crew.jobs[i];
		if (!job->task || !job->said || now < job->told_ns + WORK_SIGN_MS * 1000000ull)
			continue;
		uint32_t count;
		struct hlk_task *const *tasks = job_tasks(job, &count);
		for (uint32_t k = 0; k < count; k++)
			(void)hlk_extend(tasks[k], 0);
		job->said = false;
		job->told_ns = now;
	}
}

static void task_signal(struct hlk *c, struct hlk_task *task, const char *signal, void *ctx)
{
	struct work *work = ctx;
	struct job *job = hlk_task_ctx(task);
	bool interrupt = strcmp(signal, "interrupt") == 0, cancel = interrupt || strcmp(signal, "cancel") == 0;
	bool pause = strcmp(signal, "pause") == 0, resume = strcmp(signal, "resume") == 0, lost = strcmp(signal, "lease-lost") == 0;
	(void)c;
	if (strcmp(signal, "deadline-soon") == 0 && !speaks_itself(work, job))
		(void)hlk_extend(task, 60000);
	bool shared = job && job->slot.batch.count > 1; /* its program works on other tasks, too */
	if (job && job_running(job) && (pause || resume) && !shared)
		job_pause(job, pause);
	if ((!cancel && !lost) || (shared && !interrupt && !job_batch_unwanted(job)))
		return;
	if (shared && !job_running(job)) {
		slot_release(work, job, give_back_sorted); /* the broker cancels the tasks that were to be cancelled */
		return;
	}
	if (job && !job_running(job)) {
		slot_drop(work, job);
		(void)(cancel ? hlk_confirm_cancel(task) : hlk_release(task, 0));
		return;
	}
	if (job) {
		/* Whose lease is lost may be at work elsewhere already. */
		job_end(job, cancel ? JOB_CANCELLED : JOB_LEASE_LOST, clock_ns(), interrupt || lost ? 0 : JOB_KILL_AFTER_MS);
		return;
	}
	waiting_drop(work, task);
	(void)(cancel ? hlk_confirm_cancel(task) : hlk_release(task, 0));
}

static void job_begin(struct work *work, struct job *job, struct hlk_task *task)
{
	if (clock_ns() < job->slot.start_ns)
		return; /* jobs_start comes back to it */
	uint32_t count;
	struct hlk_task *const *tasks = job_tasks(job, &count);
	bool urgent = false, barred = false, waits = false;
	for (uint32_t i = 0; i < count; i++) {
		urgent = urgent || start_is_urgent(tasks[i], true);
		barred = barred || start_is_barred(tasks[i]);
	}
	if (barred) {
		slot_release(work, job, give_back_task);
		return;
	}
	for (uint32_t i = 0; i < count; i++)
		waits = start_ask(tasks[i]) || waits;
	for (uint32_t i = 0; i < count && urgent; i++)
		report_start(tasks[i]);
	if (urgent && !job->awaits_start)
		(void)hlk_flush(work->client);
	job->awaits_start = waits;
	if (waits)
		return; /* jobs_start comes back to it */
	if (job_start(job, task)) {
		job->begun_ns = clock_ns();
		if (work->quick)
			report_start_held(task);
		for (uint32_t i = 0; i < count && !work->quick; i++)
			report_start(tasks[i]);
		return;
	}
	crew_say(&work->crew, "cannot start a process for task %llu: %m; the task is requeued", (unsigned long long)hlk_task_info(task)->id);
	slot_release(work, job, give_back_later);
}

/* A payload that is lost fails the attempt. One that the blob store cannot deliver at present does not: the broker counts this Fail as a
 * release and chooses the delay. */
static void unprepared(struct work *work, struct job *job, int code, const char *text)
{
	struct hlk_task *task = job->task;
	bool wrong = code == HLK_INTEGRITY_MISMATCH || code == HLK_DAMAGED;
	if (!work->quiet)
		crew_say(&work->crew, "task %llu: its payload cannot be fetched: %s (%s)", (unsigned long long)hlk_task_info(task)->id, text,
			 hlk_error_name(code));
	slot_drop(work, job);
	work->settled += code != HLK_UNAVAILABLE;
	work->failed += code != HLK_UNAVAILABLE;
	credit_adjust(work);
	report_start(task);
	(void)hlk_fail(task, wrong ? HLK_INTEGRITY_MISMATCH : code == HLK_NOT_FOUND ? HLK_PERMANENT : HLK_TRANSIENT, 0, text, -1);
}

static void payload_came(struct hlk *c, const struct hlk_blob_done *done, void *ctx)
{
	struct job *job = ctx;
	struct work *work = job->crew->owner;
	(void)c;
	if (done->code == HLK_CANCELLED || done->code == HLK_CLOSED || !job->files.transfer)
		return;
	job->files.transfer = 0;
	if (done->code == HLK_OK)
		job_begin(work, job, job->task);
	else
		unprepared(work, job, done->code, done->text);
}

static void job_take(struct work *work, struct job *job, struct hlk_task *task)
{
	char text[256] = "";
	const struct hlk_task_info *info = hlk_task_info(task);
	work->running++;
	job_prepare(job, task);
	if (!job_files_needed(&work->wish, info)) {
		job_begin(work, job, task);
		return;
	}
	int code = job_files_begin(work->client, &job->files, &work->wish, info, payload_came, job, text);
	if (code != HLK_OK)
		unprepared(work, job, code, text);
	else if (!job->files.transfer)
		job_begin(work, job, task);
}

/* A task may be waiting in its slot for the answer to its Start, or with --keep for a new program. A batch always starts from its slot. */
static void jobs_restart(struct work *work)
{
	for (uint32_t i = 0; i < work->crew.count; i++) {
		struct job *job = &work->crew.jobs[i];
		struct hlk_task *task = job->task;
		if (!task || !(work->crew.keeps || work->crew.batch || job->awaits_start) || job_prepared(job) || job->files.transfer)
			continue;
		if (work->stopping && !(job->awaits_start && !start_ask(task))) /* once its Start is answered, it counts as running */
			slot_release(work, job, give_back_task);
		else
			job_begin(work, job, task);
	}
}

static void jobs_start(struct work *work)
{
	jobs_restart(work);
	for (uint32_t i = 0; i < work->crew.count && work->waiting_count > 0 && !work->stopping;) {
		struct job *job = &work->crew.jobs[i];
		if (job->task) {
			i++;
			continue;
		}
		struct hlk_task *task = work->waiting[work->waiting_first];
		work->waiting_first = (work->waiting_first + 1) % work->waiting_room;
		work->waiting_count--;
		if (start_is_barred(task)) {
			give_back_task(task);
			continue;
		}
		job_take(work, job, task);
		i++;
	}
}

/* Returns the prefetched tasks that would start during a pause. */
static void waiting_release_paused(struct work *work, const char *queue, const char *flow_key)
{
	uint32_t kept = 0;
	for (uint32_t i = 0; i < work->waiting_count; i++) {
		struct hlk_task *task = work->waiting[(work->waiting_first + i) % work->waiting_room];
		if (key_pause_covers(queue, flow_key, hlk_task_info(task)))
			give_back_sorted(task);
		else
			work->waiting[(work->waiting_first + kept++) % work->waiting_room] = task;
	}
	work->waiting_count = kept;
}

static void job_done(struct work *work, struct job *job)
{
	unsigned long long id = hlk_task_info(job->task)->id;
	unsigned attempt = hlk_task_info(job->task)->attempt;
	char text[JOB_TAIL + 1];
	char queue[LIMIT_NAME_BYTES + 1] = "", flow_key[LIMIT_KEY_BYTES + 1] = "";
	bool counted = !job_requeues(job, job->task, job->status);
	if (!counted) { /* settling frees them */
		(void)snprintf(queue, sizeof queue, "%s", hlk_task_info(job->task)->queue);
		(void)snprintf(flow_key, sizeof flow_key, "%s", hlk_task_info(job->task)->flow_key);
	}
	work->running--;
	work->settled += counted;
	credit_adjust(work); /* before settling gives the credit back */
	int code = job_settle(job, text, sizeof text);
	job_files_end(work->client, &job->files);
	if (code == HLK_OK)
		return;
	if (code == HLK_AGAIN)
		waiting_release_paused(work, queue, flow_key);
	work->failed += counted;
	job_say_outcome(job, id, attempt, code, counted ? text : NULL);
}

static void result_lost(struct work *work, struct job *job, int code, const char *cause)
{
	struct hlk_task *task = job->task;
	char text[512];
	(void)snprintf(text, sizeof text, "%.500s", cause);
	crew_say(&work->crew, "task %llu: its result cannot be stored: %s (%s)", (unsigned long long)hlk_task_info(task)->id, text,
		 hlk_error_name(code));
	slot_drop(work, job);
	work->settled++;
	work->failed++;
	credit_adjust(work);
	(void)hlk_fail(task, HLK_TRANSIENT, 0, text, -1);
}

static void result_went(struct hlk *c, const struct hlk_blob_done *done, void *ctx)
{
	struct job *job = ctx;
	struct work *work = job->crew->owner;
	const struct hlk_payload result = { .kind = HLK_BLOB, .size = done->blob.size, .blob = done->blob };
	(void)c;
	if (done->code == HLK_CANCELLED || done->code == HLK_CLOSED || !job->files.transfer)
		return;
	job->files.transfer = 0;
	if (done->code == HLK_OK) {
		job->uploaded = &result;
		job_done(work, job);
		return;
	}
	result_lost(work, job, done->code, done->text);
}

/* The process is gone. A result that is a file goes up before the task is settled. */
static void job_ended(struct work *work, struct job *job)
{
	bool good = job->stop == JOB_RUNS && WIFEXITED(job->status) && WEXITSTATUS(job->status) == 0;
	work->quick = !work->crew.batch && clock_ns() - job->begun_ns < REPORT_HOLD_MS * 1000000ull;
	if (work->crew.keeps && job_keep_retry(job, clock_ns()))
		return;
	if (work->crew.batch) {
		work->running--;
		count_settled(work, job_batch_settle(job));
		return;
	}
	int code = good ? job_files_result(work->client, &job->files, &job->result, result_went, job) : HLK_NOT_FOUND;
	if (code == HLK_NOT_FOUND)
		job_done(work, job);
	else if (code != HLK_OK)
		result_lost(work, job, code, hlk_last_error(work->client)->text);
}

static void stop_begin(struct work *work)
{
	work->stopping = true;
	work->crew.due_ns = 0;
	health_stopping(work->client);
	credit_adjust(work);
	if (work->crew.batch)
		(void)hlk_unserve(work->client, work->entry); /* requeues the tasks that wait for a batch */
	while (work->waiting_count > 0) {
		struct hlk_task *task = work->waiting[work->waiting_first];
		work->waiting_first = (work->waiting_first + 1) % work->waiting_room;
		work->waiting_count--;
		give_back_sorted(task);
	}
}

/* Nothing is left running after kill_after_ms. */
static void abandon_all(struct work *work, uint64_t kill_after_ms)
{
	for (uint32_t i = 0; i < work->crew.count; i++) {
		struct job *job = &work->crew.jobs[i];
		struct hlk_task *task = job->task;
		if (task && job_running(job))
			job_end(job, JOB_ABANDONED, clock_ns(), kill_after_ms);
		else if (task && job_prepared(job) && hlk_task_info(task)->never_again) /* it has run, and only its upload is left */
			result_lost(work, job, HLK_CANCELLED, JOB_STOPPED_TEXT);
		else if (task)
			slot_release(work, job, give_back_task);
	}
}

static void stop_if_empty(struct work *work)
{
	bool running = false;
	for (uint32_t i = 0; i < work->crew.count && !running; i++)
		running = work->crew.jobs[i].task && job_running(&work->crew.jobs[i]);
	if (!until_empty_ends(&work->emptiness, &work->crew, work->cli, running, &work->exit_code))
		return;

	stop_begin(work);
	if (work->exit_code != CLI_OK)
		abandon_all(work, 0); /* a transfer would wait for the broker */
}

/* Decides before it waits: a blocking call may have brought tasks already. */
static void work_loop(struct work *work)
{
	struct crew *crew = &work->crew;
	for (bool told = false;;) {
		bool enough = work->count && work->settled >= work->count;
		if (crew->stop_ns && !told && !work->quiet && work->running > 0)
			crew_say(crew, "finishing %u running %s, for %llu s at most; send the signal again to stop them now", work->running,
				crew->batch ? "batches" : "tasks", (unsigned long long)(crew->grace_ms + 999) / 1000);
		told = crew->stop_ns;
		if (!work->stopping && (enough || crew->stop_ns || hlk_stop_asked(work->client)))
			stop_begin(work);
		if (work->until_empty && !work->stopping)
			stop_if_empty(work);
		jobs_start(work);
		tell_signs(work);
		if (work->stopping && work->running == 0) {
			(void)hlk_flush(work->client);
			return;
		}
		int64_t kill_after_ms = crew_wait(crew, work->client);
		for (uint32_t i = 0; i < crew->count; i++)
			if (crew->jobs[i].task && job_running(&crew->jobs[i]) && crew_step(crew, &crew->jobs[i]))
				job_ended(work, &crew->jobs[i]);
		if (kill_after_ms >= 0)
			abandon_all(work, (uint64_t)kill_after_ms);
		/* Every turn: it also sends what the jobs reported. */
		int code = hlk_process(work->client);
		if (code != HLK_OK && code != HLK_AGAIN && code != HLK_NETWORK)
			stop_begin(work);
		if (work->exit_code == CLI_OK && (work->exit_code = refused_exit(&work->refused, work->cli)) != CLI_OK) {
			stop_begin(work);
			abandon_all(work, 0);
		}
	}
}

static int work_open(struct work *work)
{
	struct cli *cli = work->cli;
	const char *queue = args_text(&cli->args, "queue");
	struct hlk_options options_of_client = cli->connect;
	options_of_client.name = args_text(&cli->args, "name");
	options_of_client.state = state_changed;
	options_of_client.ctx = work;
	options_of_client.identity = args_text(&cli->args, "identity");
	options_of_client.force = args_number(&cli->args, "force");
	struct hlk_error error = { 0 };
	int code = hlk_open(&options_of_client, &cli->client, &error);
	if (code != HLK_OK) {
		cli->client = NULL;
		return cli_usage(cli, "%s: %s", cli->url, error.text);
	}
	work->client = cli->client;
	const char *hot = args_text(&cli->args, "hot");
	struct buf params = { 0 };
	cli->patient = !work->until_empty;
	code = cli_ready(cli);
	if (code != HLK_OK)
		return cli_failed(cli, code, "cannot connect to %s", cli->url);
	cli_params(&cli->args, &params);
	struct hlk_serve_options serve = { .type = cli->args.plain_count ? cli->args.plain[0] : NULL, .queue = queue,
					   .credit = work->credit, .manual_start = true, .await_start = true, .task = task_arrived,
					   .signal = task_signal, .ctx = work,
					   .reference_type = args_text(&cli->args, "reference-type"), .params = (const char *)params.data,
					   .cost = (uint32_t)args_number(&cli->args, "cost"), .hot = &hot,
					   .hot_count = hot != NULL };
	if (work->crew.batch) {
		serve.task = NULL;
		serve.batch = batch_arrived;
		serve.batch_size = MIN_OF(work->crew.batch, work->credit);
		serve.batch_wait_ms = (uint32_t)args_number(&cli->args, "batch-wait");
		serve.batch_bytes = args_number(&cli->args, "batch-bytes");
		serve.batch_concurrency = work->crew.count;
		serve.fetch = JOB_RESULT_BYTES;
	}
	code = crew_serve(&work->crew, cli, &serve, &work->entry);
	buf_free(&params);
	return code;
}

static int batch_options_check(struct work *work, uint64_t held)
{
	struct cli *cli = work->cli;
	const struct crew *crew = &work->crew;
	if (!crew->batch && (crew->lines || args_given(&cli->args, "batch-wait") || args_given(&cli->args, "batch-bytes")))
		return cli_usage(cli, "--batch-wait, --batch-bytes and --lines need --batch N");
	if (crew->batch && (work->wish.payload_file || work->wish.result_file))
		return cli_usage(cli, "--batch passes payloads and results through pipes, so it cannot be combined with --payload-file or --result-file");
	if (crew->lines && crew->keeps)
		return cli_usage(cli, "--lines ends a batch with end-of-file, so it cannot be combined with --keep");
	if (crew->batch && held > WORK_WAITING_MAX)
		return cli_usage(cli, "--batch times --concurrency, plus --prefetch, is %llu tasks; the limit is %d", (unsigned long long)held,
				 WORK_WAITING_MAX);
	return CLI_OK;
}

static int work_run(struct cli *cli)
{
	const struct args *args = &cli->args;
	if (args->plain_count == 0 && !args_text(args, "queue"))
		return cli_usage(cli, "name a TYPE or a --queue QUEUE to take tasks from");
	struct work work = {
		.cli = cli,
		.crew.owner = &work,
		.crew.keeps = args_number(args, "keep"),
		.crew.batch = (uint32_t)args_number(args, "batch"),
		.crew.lines = args_number(args, "lines"),
		.crew.quiet = args_number(args, "quiet"),
		.count = args_number(args, "count"),
		.quiet = args_number(args, "quiet"),
		.until_empty = args_number(args, "until-empty"),
		.heartbeat = args_number(args, "heartbeat"),
		.wish = { .payload_file = args_number(args, "payload-file"), .result_file = args_number(args, "result-file") },
	};
	if (!args_text(args, "exec"))
		return cli_usage(cli, "--exec CMD is missing; name the program that processes the tasks");
	if (work.crew.keeps && (work.wish.payload_file || work.wish.result_file))
		return cli_usage(cli, "--keep passes payloads and results through pipes, so it cannot be combined with --payload-file or --result-file");
	uint64_t held = args_number(args, "concurrency") * MAX_OF(work.crew.batch, 1u) + args_number(args, "prefetch");
	int code = batch_options_check(&work, held);
	if (code != CLI_OK)
		return code;
	work.waiting_room = (uint32_t)held;
	work.credit = (uint32_t)(work.count ? MIN_OF(work.count, work.waiting_room) : work.waiting_room);
	work.waiting = calloc(work.waiting_room, sizeof(struct hlk_task *));
	ENSURE(work.waiting != NULL);
	code = crew_open(&work.crew, args);
	if (code == CLI_OK)
		code = work_open(&work);
	if (code == CLI_OK) {
		work_loop(&work);
		code = work.exit_code;
	}
	work.quiet = true; /* the goodbye is no news */
	if (cli->client)
		crew_goodbye(&work.crew, cli->client, work.exit_code == CLI_UNAVAILABLE ? 0 : cli->timeout_ms);
	cli->client = NULL;
	crew_close(&work.crew);
	free(work.waiting);
	if (code == CLI_OK && !args_number(args, "quiet"))
		cli_say("%llu task%s finished, %llu unsuccessfully", (unsigned long long)work.settled, work.settled == 1 ? "" : "s",
			(unsigned long long)work.failed);
	return code;
}

const struct command work_command = {
	"work", NULL, "[TYPE]", 0, 1, "Process tasks by running a program for each one",
	"The worker runs until you stop it. The program reads the payload, of any size, from standard input. Its standard output is the "
	"result, up to 64 MiB (any size with --result-file). A reference to an external object arrives as JSON, with "
	"HILLOCK_PAYLOAD_KIND=reference.\n"
	"The program gets these environment variables:\n"
	"  HILLOCK_TASK_ID, HILLOCK_TASK_TYPE, HILLOCK_TASK_KEY, HILLOCK_TASK_PRIORITY, HILLOCK_QUEUE,\n"
	"  HILLOCK_ATTEMPT, HILLOCK_TASK_CORRELATION, HILLOCK_TASK_FINGERPRINT, HILLOCK_TASK_PARENT,\n"
	"  HILLOCK_TASK_GROUP, HILLOCK_TASK_AFTER_GROUP, HILLOCK_TASK_YIELDED\n"
	"  HILLOCK_LAST_ATTEMPT       1 if a failure of the program ends the task, else 0\n"
	"  HILLOCK_TASK_FLOW_KEY      the flow key, or empty\n"
	"  HILLOCK_TASK_COST          the units that the task takes from rate limits\n"
	"  HILLOCK_TASK_CONTEXT       makes the tasks of hillock submit children of this task\n"
	"  HILLOCK_TASK_PRINCIPAL     the authenticated submitter, or empty\n"
	"  HILLOCK_TASK_EXECUTION_MS  the attempt timeout, in milliseconds\n"
	"  HILLOCK_TASK_NEVER_AGAIN   1 for an at-most-once task, else 0\n"
	"  HILLOCK_TASK_AFTER         the IDs of the tasks that it waited for, with commas\n"
	"  HILLOCK_TASK_TRACE         the trace context; also in TRACEPARENT if it has the W3C form\n"
	"  HILLOCK_HEADER_X_TRACE     the header x-trace, and likewise for every other header\n"
	"  HILLOCK_HEADERS            all headers as JSON: [{\"name\":...,\"value\":...}]\n"
	"In a header's variable name, letters become capitals, and any character other than a letter or digit becomes _. If two headers "
	"get the same name, the first wins. hillock submit, call and publish continue the trace in TRACEPARENT.\n"
	"While it runs, the program can write these lines to file descriptor 3 (HILLOCK_FD):\n"
	"  progress 0.5 TEXT   progress, from 0 to 1\n"
	"  log LEVEL TEXT      0 debug, 1 info, 2 notice, 3 warning, 4 error\n"
	"  yield TEXT          one item of a stream of results, up to 64 MiB\n"
	"  pause-key 30s       if the program then fails, the task loses no attempt, and its flow key is paused this long\n"
	"  task ID             with --batch: the task that the following lines refer to\n"
	"A retry skips as many yields as earlier attempts have stored. A yield that cannot be delivered fails the task. Any other line "
	"becomes a warning in the task's log and on standard error.\n"
	"The program's exit code decides the outcome, and the end of its standard error becomes the error text:\n"
	"  0      done, with the output as the result\n"
	"  65     INVALID_INPUT: failed, and not retried (EX_DATAERR)\n"
	"  69     DEPENDENCY: dead-lettered (EX_UNAVAILABLE)\n"
	"  70     INTERNAL: retried (EX_SOFTWARE)\n"
	"  77     SECURITY: dead-lettered (EX_NOPERM)\n"
	"  100    rejected: dead-lettered, and not retried\n"
	"  other  TRANSIENT: retried with backoff; includes 75 (EX_TEMPFAIL) and death by a signal\n"
	"With --keep, the program reads a line \"SIZE JSON\", followed by SIZE bytes of payload. It prints a line \"STATUS SIZE\", "
	"followed by SIZE bytes of result or error text. STATUS is an exit code from the table above. The program then waits for the "
	"next task. The JSON has id, attempt, type, queue, key, principal, priority, yielded, trace, correlation, fingerprint, "
	"execution_ms, never_again, parent, group, after_group, after, headers, reference, flow_key, cost, context and last_attempt.\n"
	"With --batch, the program reads a line with the number of tasks, and then each task as with --keep. It prints one answer for each, "
	"in the same order. Add --keep to keep the program running, or --lines for plain lines. A batch has one type and one flow key. If "
	"the program fails or leaves out an answer, the tasks lose no attempt, and each is retried alone.\n"
	"A kept program may exit between tasks, with any code. A task that it has not read goes to a new process, and loses no attempt. "
	"If three new processes in a row exit before they read anything, tasks fail with that error until a process starts.\n"
	"After SIGINT, SIGTERM or SIGHUP, the worker starts no new tasks and lets running ones finish. When --grace has passed, or at a "
	"second signal, programs get SIGTERM, and SIGKILL two seconds later. Their tasks are requeued without losing an attempt. The "
	"same applies to a program that was ended by the same signal as the worker. An at-most-once task fails instead. "
	"To let long tasks finish, pass --grace 1d, and allow as much time in systemd (TimeoutStopSec=, KillMode=mixed) or Docker (stop -t).\n"
	"No program outlives its task. If the task is cancelled, the program gets SIGTERM, and SIGKILL five seconds later. If the task "
	"is interrupted or its lease is lost, the program gets SIGKILL immediately. If the task is paused, the program gets SIGSTOP "
	"until the task is resumed.\n"
	"Processes that CMD leaves running in its session get the grace period, but at most five seconds. They then get SIGTERM and "
	"SIGKILL, and only then is the outcome reported. Start a process with setsid to keep it running. If the worker is killed, its "
	"helper process hlk-guard stops the programs. If you suspend the worker (Ctrl-Z), they are suspended too.\n"
	"While the broker is unreachable, programs keep running. Their results are accepted when it is back, if the worker reconnects "
	"in time: within session_grace, or after a crash or a failover within claim_wait.\n"
	"If the queue or the task requires heartbeats, the worker sends them for as long as the program runs. With --heartbeat, once the "
	"program has written its first byte, only output on descriptor 1, 2 or 3 counts as a heartbeat. This detects a program that hangs.",
	"hillock work demo.v1.Upper --exec 'tr a-z A-Z'\tRun a minimal worker\n"
	"hillock work media.v1.Thumb --exec 'convert - -resize 200 png:-' --concurrency 4\tRun four tasks at a time\n"
	"hillock work media.v1.Scale --payload-file --result-file --exec 'convert {} -resize 50% tif:$HILLOCK_RESULT_FILE'\t"
	"Process files of any size\n"
	"hillock work text.v1.Embed --batch 64 --batch-wait 200ms --lines --exec ./embed\tProcess up to 64 payloads in one run\n"
	"hillock work mail.v1.Send --exec ./send --until-empty\tRun the tasks that are waiting, as in a cron job\n"
	"hillock work --queue nightly --exec ./run-one.sh --count 10 --limit 5m\tRun ten tasks, for at most five minutes each\n"
	"hillock work media.v1.Train --exec ./train --param gpu=A100 --param vram_gb=80\tDeclare parameters for tasks that require them",
	options, work_run,
};
