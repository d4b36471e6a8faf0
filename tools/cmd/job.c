/* tools/cmd/job.c: what becomes of a program of `hillock work` and `hillock serve` once it has begun.
 *
 * Invariants:
 * 1. A command's status and its output until its end are its result. What it leaves in its session is given a moment, and is
 *    ended: a task is settled when nothing works on it any more.
 * 2. A task is settled exactly once: in job_settle. Until then its payload, which we borrow, stays valid.
 * 3. What a program writes is bounded: the result by the payload limit, the error text by JOB_TAIL, and what is read in one
 *    turn, so that one that never ceases keeps nobody from their turn. */
#include "job.h"

#include <errno.h>
#include <signal.h>
#include <sys/ioctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "clientlib/client/worker/give_back.h"
#include "wire/base/limits.h"
#include "tools/cmd/work/crew.h"
#include "progress.h"

enum { JOB_READS = 256, JOB_LOOK_MS = 50, JOB_STRUCK_MS = 500 };

static const uint64_t MS = 1000000, NEVER = UINT64_MAX;

static void close_once(int *fd)
{
	if (*fd >= 0)
		(void)close(*fd);
	*fd = -1;
}

bool job_prepared(const struct job *job)
{
	return job->pid != 0;
}

/* Only a kept program is written to. Any other has its whole payload before it starts (job_start.c). */
static bool has_input(const struct job *job)
{
	return job->line.len > 0 || job->written < job->payload_size;
}

static bool wants_events(const struct job *job)
{
	return job->reports.next_ns == 0 && (!job->reports.sealed || job->reports.left > 0);
}

void job_fds(const struct job *job, struct pollfd *fds)
{
	bool running = (job->task || job->call) && job_prepared(job) && !job->files.transfer;
	fds[0] = (struct pollfd){ running && has_input(job) && !job->input_broken ? job->input : -1, POLLOUT, 0 };
	fds[1] = (struct pollfd){ running && !job->answered ? job->output : -1, POLLIN, 0 };
	fds[2] = (struct pollfd){ running && !crew_errors_full(job->crew) ? job->error : -1, POLLIN, 0 };
	fds[3] = (struct pollfd){ running && wants_events(job) ? job->events : -1, POLLIN, 0 };
}

/* Never closes the pipe: the program would take that for the end of its payload. */
static void input_write(struct job *job)
{
	while (has_input(job)) {
		struct span next = job->line.len ? buf_span(&job->line) : span_of(job->payload + job->written, job->payload_size - job->written);
		ssize_t n = write(job->input, next.data, next.len);
		if (n < 0) {
			job->input_broken = errno != EAGAIN && errno != EINTR;
			return;
		}
		job->sent += (size_t)n;
		if (job->line.len > 0)
			buf_consume(&job->line, (size_t)n);
		else
			job->written += (size_t)n;
	}
}

size_t job_read(struct job *job, int *fd, void *data, size_t size)
{
	ssize_t n;
	while ((n = read(*fd, data, size)) < 0 && errno == EINTR)
		;
	if (n == 0 || (n < 0 && errno != EAGAIN))
		close_once(fd);
	job->said = job->said || n > 0;
	return n > 0 ? (size_t)n : 0;
}

size_t job_pipe_bytes(int fd)
{
	int bytes = 0;
	return fd >= 0 && ioctl(fd, FIONREAD, &bytes) == 0 ? (size_t)bytes : 0;
}

/* How many reads a pipe gets in this step. The last step takes all that is in it, however large the program has made it. */
static size_t reads_of(int fd, bool last)
{
	return last ? (job_pipe_bytes(fd) + JOB_READ_BYTES - 1) / JOB_READ_BYTES : JOB_READS;
}

/* Keeps at most one byte more than a result may have, and nothing of what comes after the command's end. */
static void output_read(struct job *job, bool last, uint64_t now_ns)
{
	uint8_t chunk[JOB_READ_BYTES];
	size_t n, most = job->result_max + (job->crew->keeps ? JOB_ANSWER_LINE : 0);
	for (size_t i = reads_of(job->output, last); i > 0 && (n = job_read(job, &job->output, chunk, sizeof chunk)) > 0; i--) {
		if (job->ended_ns) {
			job->late += n;
			continue;
		}
		buf_append(&job->result, chunk, MIN_OF(n, most + 1 - job->result.len));
		if (job->result.len > most)
			job_end(job, JOB_TOO_BIG, now_ns, JOB_KILL_AFTER_MS);
	}
}

/* Passes standard error on and keeps its end. */
static void error_read(struct job *job, bool last)
{
	char chunk[JOB_READ_BYTES];
	size_t n;
	for (size_t i = reads_of(job->error, last); i > 0 && (n = job_read(job, &job->error, chunk, sizeof chunk)) > 0; i--) {
		size_t take = MIN_OF(n, (size_t)JOB_TAIL), keep = MIN_OF(job->tail_len, JOB_TAIL - take);
		crew_forward(job->crew, chunk, n);
		if (job->ended_ns)
			continue;
		memmove(job->tail, job->tail + job->tail_len - keep, keep);
		memcpy(job->tail + keep, chunk + n - take, take);
		job->tail_len = keep + take;
	}
}

void job_pause(struct job *job, bool pause)
{
	ENSURE(job->task != NULL);
	if (job->exited || job->paused == pause)
		return;
	job->paused = pause;
	guard_signal(job->pid, pause ? SIGSTOP : SIGCONT);
	(void)(pause ? hlk_paused(job->task) : hlk_resumed(job->task));
}

/* SIGTERM, and SIGKILL at kill_ns, or earlier where that was said before. */
static void group_end(struct job *job, uint64_t kill_ns)
{
	if (job->kill_ns == 0)
		guard_terminate(job->pid, SIGTERM);
	job->kill_ns = job->kill_ns ? MIN_OF(job->kill_ns, kill_ns) : kill_ns;
}

static void group_kill(struct job *job, uint64_t now_ns)
{
	guard_terminate(job->pid, SIGKILL);
	job->kill_ns = NEVER;
	job->killed_ns = now_ns;
}

void job_end(struct job *job, enum job_stop why, uint64_t now_ns, uint64_t kill_after_ms)
{
	bool nothing = why == JOB_LEASE_LOST || why == JOB_ABANDONED; /* to report */
	ENSURE((job->task || job->call) && why != JOB_RUNS);
	/* A command that ended by itself keeps its outcome, unless its yields are waiting for the broker. */
	bool finished = job->exited && job->reports.next_ns == 0 && (why == JOB_ABANDONED || (why == JOB_CANCELLED && job->status == 0));
	if ((job->stop == JOB_RUNS || nothing) && !finished)
		job->stop = why;
	if (!job->gone && kill_after_ms == 0)
		group_kill(job, now_ns);
	else if (!job->gone)
		group_end(job, now_ns + kill_after_ms * MS);
}

uint64_t job_due_ns(const struct job *job)
{
	if ((!job->task && !job->call) || job->files.transfer)
		return 0;
	if (!job_prepared(job))
		return job->slot.start_ns;
	uint64_t now = clock_ns(), due = job->kill_ns && !job->gone ? job->kill_ns : NEVER;
	if (!job->exited && job->stop == JOB_RUNS && job->limit_ns)
		due = MIN_OF(due, job->limit_ns);
	if (job->exited && (!job->gone || now < job->ended_ns + JOB_STRUCK_MS * MS))
		due = MIN_OF(due, now + JOB_LOOK_MS * MS);
	if (job->reports.next_ns)
		due = MIN_OF(due, job->reports.next_ns);
	return due == NEVER ? 0 : due;
}

void job_news(struct job *job, const struct guard_news *news)
{
	job->gone = news->gone;
	if (job->exited)
		return;
	job->exited = true;
	job->status = news->status;
}

/* The command has ended, something of its session is left. What cannot be killed is not waited for. */
static void clear_up(struct job *job, uint64_t now_ns)
{
	bool awaited = job->call || (job->reused && !job_keep_taken(job)); /* by a caller, or by a task that needs the next program */
	uint64_t grace_ms = awaited ? 0 : MIN_OF(job->crew->grace_ms, (uint64_t)CREW_LEFT_MAX_MS);
	if (job->kill_ns == 0 && now_ns >= job->ended_ns + grace_ms * MS)
		group_end(job, now_ns + CREW_KILL_AFTER_MS * MS);
	job->gone = job->killed_ns && now_ns > job->killed_ns + JOB_STRUCK_MS * MS;
}

/* The table in `hillock work --help`. */
static int class_of(int status)
{
	switch (WIFEXITED(status) ? WEXITSTATUS(status) : 75) {
	case 0:
		return HLK_OK;
	case 65: /* EX_DATAERR */
		return HLK_INVALID_INPUT;
	case 69: /* EX_UNAVAILABLE */
		return HLK_DEPENDENCY;
	case 70: /* EX_SOFTWARE */
		return HLK_INTERNAL;
	case 77: /* EX_NOPERM */
		return HLK_SECURITY;
	default: /* 75 EX_TEMPFAIL among them */
		return HLK_TRANSIENT;
	}
}

/* A stop of the whole service ends the programs, too, perhaps before we hear of it. False: we may still hear of it. */
static bool cause_known(struct job *job, uint64_t now_ns)
{
	int code = class_of(job->status), number = WIFSIGNALED(job->status) ? WTERMSIG(job->status) : WEXITSTATUS(job->status) - 128;
	bool struck = number == SIGTERM || number == SIGINT || number == SIGHUP;
	if (job->stop != JOB_RUNS || !job->task)
		return true;
	if (job->crew->stop_ns && (code == HLK_TRANSIENT || code == HLK_INTERNAL))
		job->stop = JOB_ABANDONED;
	return job->crew->stop_ns || !struck || now_ns >= job->ended_ns + JOB_STRUCK_MS * MS;
}

bool job_step(struct job *job, const struct pollfd *fds, uint64_t now_ns)
{
	bool last = job->exited && job->ended_ns == 0; /* everything it wrote is in the pipes */
	ENSURE(job->task || job->call);
	if (job->limit_ns && job->stop == JOB_RUNS && now_ns >= job->limit_ns && !job->exited)
		job_end(job, JOB_OVERTIME, now_ns, JOB_KILL_AFTER_MS);
	if (job->kill_ns && now_ns >= job->kill_ns && !job->gone)
		group_kill(job, now_ns);
	if (job->input >= 0 && fds[0].revents)
		input_write(job);
	if (job->output >= 0 && !job->answered && (fds[1].revents || last))
		output_read(job, last, now_ns);
	if (job->error >= 0 && (fds[2].revents || last))
		error_read(job, last);
	if (last)
		job->ended_ns = now_ns;
	if (job->exited && !job->gone)
		clear_up(job, now_ns);
	bool stays = job->crew->keeps && job_keep_step(job, now_ns);
	if (stays || job->gone)
		job_events_seal(job);
	job_events_step(job, now_ns);
	if (!job_events_done(job))
		return false;
	return (stays && job->stop == JOB_RUNS) || (job->gone && cause_known(job, now_ns));
}

/* The error text: the end of standard error from a line's start on, behind an ellipsis if there was more; or how the process ended. */
static void describe(const struct job *job, char *text, size_t size)
{
	static const char ellipsis[] = "\xe2\x80\xa6";
	size_t from = 0, len = job->tail_len;
	while (len > 0 && (job->tail[len - 1] == '\n' || job->tail[len - 1] == ' '))
		len--;
	if (job->tail_len == JOB_TAIL) {
		const char *line = memchr(job->tail, '\n', len);
		from = MAX_OF(line ? (size_t)(line + 1 - job->tail) : 0, strlen(ellipsis));
		while (from < len && ((uint8_t)job->tail[from] & 0xc0) == 0x80)
			from++;
	}
	if (job->stop == JOB_OVERTIME)
		(void)snprintf(text, size, "stopped at its time limit");
	else if (job->stop == JOB_TOO_BIG)
		(void)snprintf(text, size, "the result is over %zu bytes", job->result_max);
	else if (job->stop == JOB_UNDELIVERED)
		(void)snprintf(text, size, "%s", job->cause);
	else if (len > from)
		(void)snprintf(text, size, "%s%.*s", from > 0 ? ellipsis : "", (int)(len - from), job->tail + from);
	else if (WIFSIGNALED(job->status))
		(void)snprintf(text, size, "killed by signal %d", WTERMSIG(job->status));
	else
		(void)snprintf(text, size, "exit status %d", WEXITSTATUS(job->status));
}

/* A broker may take less than we do; the task is still ours then. */
static int complete(const struct job *job, struct hlk_task *task, struct span result, char *text, size_t size)
{
	int code = job->uploaded ? hlk_complete_payload(task, job->uploaded) : hlk_complete(task, result.data, result.len);
	if (code == HLK_OK)
		return HLK_OK;
	(void)snprintf(text, size, "the result of %zu bytes is over the limit of the broker", result.len);
	(void)hlk_fail(task, HLK_PERMANENT, 0, text, -1);
	return HLK_PERMANENT;
}

/* A caller that is gone, or a result that is too large, changes nothing for this end. */
static int answer(struct job *job, int code, uint32_t app_code, const char *text)
{
	if (job->stop != JOB_RUNS)
		code = job->stop == JOB_OVERTIME ? HLK_TIMEOUT : HLK_CANCELLED;
	if (job->stop == JOB_TOO_BIG || job->stop == JOB_UNDELIVERED ||
	    (code == HLK_OK && hlk_answer(job->call, job->result.data, job->result.len) == HLK_TOO_BIG))
		code = HLK_TOO_BIG;
	if (code != HLK_OK)
		(void)hlk_answer_error(job->call, code, app_code, text);
	buf_free(&job->result);
	job->call = NULL;
	return code;
}

void job_close(struct job *job)
{
	close_once(&job->input);
	close_once(&job->output);
	close_once(&job->error);
	close_once(&job->events);
	buf_free(&job->reports.text);
}

struct hlk_task *const *job_tasks(const struct job *job, uint32_t *count)
{
	const struct job_batch *batch = &job->slot.batch;
	*count = batch->tasks ? batch->count : 1;
	return batch->tasks ? batch->tasks : &job->task;
}

static uint32_t app_code_of(int status)
{
	return (uint32_t)(WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status));
}

static bool pauses_key(const struct job *job, int status)
{
	return job->pause_key_ms > 0 && job->stop == JOB_RUNS && status != 0;
}

static bool interrupts_only_run(const struct job *job, const struct hlk_task *task)
{
	const bool may_have_run = !job->crew->keeps || job->taken;
	return job->stop == JOB_ABANDONED && may_have_run && hlk_task_info(task)->never_again;
}

bool job_requeues(const struct job *job, const struct hlk_task *task, int status)
{
	if (interrupts_only_run(job, task))
		return false;
	return job->stop == JOB_LEASE_LOST || job->stop == JOB_ABANDONED || pauses_key(job, status);
}

void job_say_outcome(const struct job *job, uint64_t id, uint32_t attempt, int code, const char *text)
{
	if (job->crew->quiet)
		return;
	if (code == HLK_AGAIN)
		crew_say(job->crew, "task %llu, attempt %u: requeued, and its flow key is paused for %llu ms", (unsigned long long)id, attempt,
			 (unsigned long long)job->pause_key_ms);
	else
		crew_say(job->crew, "task %llu, attempt %u: %s: %s", (unsigned long long)id, attempt, hlk_error_name(code), text ? text : "requeued");
}

void job_finish(struct job *job, char *text, size_t size)
{
	if (job->crew->keeps)
		job_keep_rest(job);
	ENSURE((job->task || job->call) && job->gone);
	job->late += job->crew->keeps ? 0 : job_pipe_bytes(job->output);
	if (job->late > 0)
		crew_say(job->crew, "%zu bytes of output came after the command had exited and are not part of the result; "
				    "make it wait for its background processes", job->late);
	job_close(job);
	describe(job, text, size);
}

int job_settle_task(struct job *job, struct hlk_task *task, int status, struct span result, char *text, size_t size)
{
	int code = class_of(status);
	uint32_t app_code = app_code_of(status);
	bool cancelled = (job->stop == JOB_CANCELLED || job->stop == JOB_RUNS) && hlk_task_cancelled(task); /* a batch runs on for the others */
	if (interrupts_only_run(job, task) && !hlk_task_cancelled(task)) {
		char cause[sizeof JOB_STOPPED_TEXT ": " + JOB_TAIL];
		(void)snprintf(cause, sizeof cause, JOB_STOPPED_TEXT ": %.*s", JOB_TAIL, text);
		code = HLK_PERMANENT;
		(void)hlk_fail(task, code, app_code, cause, -1);
	} else if (job->stop == JOB_LEASE_LOST || job->stop == JOB_ABANDONED) {
		code = job->stop == JOB_ABANDONED ? HLK_CANCELLED : HLK_STALE_LEASE;
		give_back_sorted(task);
	} else if (cancelled && (code != HLK_OK || job->reports.discarding)) {
		code = HLK_CANCELLED;
		(void)hlk_confirm_cancel(task);
	} else if (job->stop == JOB_OVERTIME) {
		code = HLK_TIMEOUT;
		(void)hlk_fail(task, code, app_code, text, -1);
	} else if (job->stop == JOB_TOO_BIG || job->stop == JOB_UNDELIVERED) {
		code = HLK_PERMANENT;
		(void)hlk_fail(task, code, app_code, text, -1);
	} else if (code == HLK_OK) {
		code = complete(job, task, result, text, size);
	} else if (pauses_key(job, status)) {
		code = HLK_AGAIN;
		if (hlk_pause_key(task, (int64_t)job->pause_key_ms) != HLK_OK) { /* after a failover to an older broker */
			code = HLK_UNSUPPORTED;
			(void)hlk_release(task, (int64_t)job->pause_key_ms);
		}
	} else if (app_code == 100) {
		code = HLK_PERMANENT;
		(void)hlk_reject(task, text);
	} else {
		(void)hlk_fail(task, code, app_code, text, -1);
	}
	return code;
}

int job_settle(struct job *job, char *text, size_t size)
{
	job_finish(job, text, size);
	if (job->call)
		return answer(job, class_of(job->status), app_code_of(job->status), text);
	int code = job_settle_task(job, job->task, job->status, buf_span(&job->result), text, size);
	buf_free(&job->result);
	job->task = NULL;
	return code;
}
