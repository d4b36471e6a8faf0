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
#include <sys/wait.h>
#include <unistd.h>

#include "wire/base/limits.h"
#include "crew.h"
#include "progress.h"

enum { JOB_READS = 256, JOB_READ_BYTES = 4096, JOB_LOOK_MS = 50, JOB_STRUCK_MS = 500 };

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

/* Something to write, or an end to say. */
static bool has_input(const struct job *job)
{
	return !job->crew->keeps || job->line.len > 0 || job->written < job->payload_size;
}

void job_fds(const struct job *job, struct pollfd *fds)
{
	bool running = (job->task || job->call) && job_prepared(job) && !job->files.transfer;
	fds[0] = (struct pollfd){ running && has_input(job) ? job->input : -1, POLLOUT, 0 };
	fds[1] = (struct pollfd){ running && !job->answered ? job->output : -1, POLLIN, 0 };
	fds[2] = (struct pollfd){ running ? job->error : -1, POLLIN, 0 };
	fds[3] = (struct pollfd){ running && job->lines.len < JOB_LINES ? job->events : -1, POLLIN, 0 };
}

static void input_write(struct job *job)
{
	while (job->line.len > 0 || job->written < job->payload_size) {
		struct span next = job->line.len ? buf_span(&job->line) : span_of(job->payload + job->written, job->payload_size - job->written);
		ssize_t n = write(job->input, next.data, next.len);
		if (n < 0 && errno == EAGAIN)
			return;
		if (n < 0 && errno == EINTR)
			continue;
		if (n < 0)
			break; /* EPIPE: the child does not want the rest, which is its right */
		if (job->line.len > 0)
			buf_consume(&job->line, (size_t)n);
		else
			job->written += (size_t)n;
	}
	if (has_input(job))
		close_once(&job->input);
}

/* Reads from one of its pipes: up to JOB_READ_BYTES, 0 where nothing is there now. Closes it at the end. */
static size_t pipe_read(struct job *job, int *fd, void *chunk)
{
	ssize_t n;
	while ((n = read(*fd, chunk, JOB_READ_BYTES)) < 0 && errno == EINTR)
		;
	if (n == 0 || (n < 0 && errno != EAGAIN))
		close_once(fd);
	job->said = job->said || n > 0;
	return n > 0 ? (size_t)n : 0;
}

/* Keeps at most one byte more than a result may have, and nothing of what comes after the command's end. */
static void output_read(struct job *job, uint64_t now_ns)
{
	uint8_t chunk[JOB_READ_BYTES];
	size_t n;
	for (int i = 0; i < JOB_READS && job->output >= 0 && (n = pipe_read(job, &job->output, chunk)) > 0; i++) {
		if (job->ended_ns)
			continue;
		buf_append(&job->result, chunk, MIN_OF(n, job->result_max + 1 - job->result.len));
		if (job->result.len > job->result_max)
			job_end(job, JOB_TOO_BIG, now_ns, JOB_KILL_AFTER_MS);
	}
}

/* Passes standard error on and keeps its end. */
static void error_read(struct job *job)
{
	char chunk[JOB_READ_BYTES];
	size_t n;
	for (int i = 0; i < JOB_READS && job->error >= 0 && (n = pipe_read(job, &job->error, chunk)) > 0; i++) {
		size_t take = MIN_OF(n, (size_t)JOB_TAIL), keep = MIN_OF(job->tail_len, JOB_TAIL - take);
		(void)fwrite(chunk, 1, n, stderr);
		if (job->ended_ns)
			continue;
		memmove(job->tail, job->tail + job->tail_len - keep, keep);
		memcpy(job->tail + keep, chunk + n - take, take);
		job->tail_len = keep + take;
	}
}

/* One line of HILLOCK_FD. False: not now. */
static bool event_line(struct hlk_task *task, const char *line, size_t len)
{
	char text[512];
	size_t word = 0;
	if (!task)
		return true; /* a call has no progress */
	while (word < len && line[word] != ' ')
		word++;
	const char *rest = line + word + (word < len);
	size_t rest_len = len - word - (word < len);
	(void)snprintf(text, sizeof text, "%.*s", (int)rest_len, rest);
	if (word == 5 && memcmp(line, "yield", 5) == 0)
		return hlk_yield(task, rest, rest_len) != HLK_AGAIN;
	char *end = text;
	if (word == 8 && memcmp(line, "progress", 8) == 0) {
		double done = strtod(text, &end);
		(void)hlk_progress(task, done, *end == ' ' ? end + 1 : end);
	} else if (word == 3 && memcmp(line, "log", 3) == 0) {
		long level = strtol(text, &end, 10);
		(void)hlk_log(task, (int)level, *end == ' ' ? end + 1 : end);
	}
	return true;
}

/* What the child says on HILLOCK_FD. Where yields have no room the rest stays, and with it the child. */
static void events_read(struct job *job)
{
	char chunk[JOB_READ_BYTES];
	size_t n;
	while (job->events >= 0 && job->lines.len < JOB_LINES && (n = pipe_read(job, &job->events, chunk)) > 0)
		buf_append(&job->lines, chunk, n);
	size_t from = 0;
	const char *at = (const char *)job->lines.data, *end;
	while (from < job->lines.len && (end = memchr(at + from, '\n', job->lines.len - from)) != NULL) {
		size_t len = (size_t)(end - (at + from));
		if (!event_line(job->task, at + from, len))
			break;
		from += len + 1;
	}
	if (from == 0 && job->lines.len >= JOB_LINES && !memchr(at, '\n', job->lines.len))
		from = job->lines.len; /* a line over any limit */
	buf_consume(&job->lines, from);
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
	if (job->kill_ns == 0) {
		guard_signal(job->pid, SIGTERM);
		guard_signal(job->pid, SIGCONT); /* one that is paused cannot end */
	}
	job->kill_ns = job->kill_ns ? MIN_OF(job->kill_ns, kill_ns) : kill_ns;
}

void job_end(struct job *job, enum job_stop why, uint64_t now_ns, uint64_t kill_after_ms)
{
	bool nothing = why == JOB_LEASE_LOST || why == JOB_ABANDONED; /* to report */
	ENSURE((job->task || job->call) && why != JOB_RUNS);
	if ((job->stop == JOB_RUNS || nothing) && !(job->exited && why == JOB_ABANDONED))
		job->stop = why;
	if (!job->gone)
		group_end(job, now_ns + kill_after_ms * MS);
}

uint64_t job_due_ns(const struct job *job)
{
	if ((!job->task && !job->call) || !job_prepared(job) || job->files.transfer)
		return 0;
	uint64_t now = clock_ns(), due = job->kill_ns && !job->gone ? job->kill_ns : NEVER;
	if (!job->exited && job->stop == JOB_RUNS && job->limit_ns)
		due = MIN_OF(due, job->limit_ns);
	if (job->exited && (!job->gone || now < job->ended_ns + JOB_STRUCK_MS * MS))
		due = MIN_OF(due, now + JOB_LOOK_MS * MS);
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
	uint64_t grace_ms = job->call ? 0 : MIN_OF(job->crew->grace_ms, (uint64_t)CREW_LEFT_MAX_MS); /* a caller waits */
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
	if (job->kill_ns && now_ns >= job->kill_ns && !job->gone) {
		guard_signal(job->pid, SIGKILL);
		job->kill_ns = NEVER;
		job->killed_ns = now_ns;
	}
	if (job->input >= 0 && fds[0].revents)
		input_write(job);
	if (job->output >= 0 && !job->answered && (fds[1].revents || last))
		output_read(job, now_ns);
	if (job->error >= 0 && (fds[2].revents || last))
		error_read(job);
	if (job->events >= 0 || job->lines.len > 0)
		events_read(job);
	if (last)
		job->ended_ns = now_ns;
	if (job->exited && !job->gone)
		clear_up(job, now_ns);
	bool lines = job->lines.len > 0 && memchr(job->lines.data, '\n', job->lines.len) != NULL;
	if (job->crew->keeps && job_keep_step(job, now_ns))
		return !lines;
	return job->gone && !lines && cause_known(job, now_ns);
}

/* The error text: the end of standard error from a line's start on, or how the process ended. */
static void describe(const struct job *job, char *text, size_t size)
{
	size_t from = 0, len = job->tail_len;
	while (len > 0 && (job->tail[len - 1] == '\n' || job->tail[len - 1] == ' '))
		len--;
	if (job->tail_len == JOB_TAIL) {
		const char *line = memchr(job->tail, '\n', len);
		from = line ? (size_t)(line + 1 - job->tail) : 0;
	}
	if (job->stop == JOB_OVERTIME)
		(void)snprintf(text, size, "stopped at its time limit");
	else if (job->stop == JOB_TOO_BIG)
		(void)snprintf(text, size, "the result is over %zu bytes", job->result_max);
	else if (len > from)
		(void)snprintf(text, size, "%.*s", (int)(len - from), job->tail + from);
	else if (WIFSIGNALED(job->status))
		(void)snprintf(text, size, "killed by signal %d", WTERMSIG(job->status));
	else
		(void)snprintf(text, size, "exit status %d", WEXITSTATUS(job->status));
}

/* A broker may take less than we do; the task is still ours then. */
static int complete(struct job *job, char *text, size_t size)
{
	int code = job->uploaded ? hlk_complete_payload(job->task, job->uploaded)
				 : hlk_complete(job->task, job->result.data, job->result.len);
	if (code == HLK_OK)
		return HLK_OK;
	(void)snprintf(text, size, "the result of %zu bytes is over the limit of the broker", job->result.len);
	(void)hlk_fail(job->task, HLK_PERMANENT, 0, text, -1);
	return HLK_PERMANENT;
}

/* A caller that is gone, or a result that is too large, changes nothing for this end. */
static int answer(struct job *job, int code, uint32_t app_code, const char *text)
{
	if (job->stop != JOB_RUNS)
		code = job->stop == JOB_OVERTIME ? HLK_TIMEOUT : HLK_CANCELLED;
	if (job->stop == JOB_TOO_BIG || (code == HLK_OK && hlk_answer(job->call, job->result.data, job->result.len) == HLK_TOO_BIG))
		code = HLK_TOO_BIG;
	if (code != HLK_OK)
		(void)hlk_answer_error(job->call, code, app_code, text);
	buf_free(&job->result);
	job->call = NULL;
	return code;
}

int job_settle(struct job *job, char *text, size_t size)
{
	struct hlk_task *task = job->task;
	int code = class_of(job->status);
	uint32_t app_code = (uint32_t)(WIFSIGNALED(job->status) ? 128 + WTERMSIG(job->status) : WEXITSTATUS(job->status));
	if (job->crew->keeps)
		job_keep_rest(job);
	ENSURE((task || job->call) && job->gone);
	close_once(&job->input);
	close_once(&job->output);
	close_once(&job->error);
	close_once(&job->events);
	buf_free(&job->lines);
	describe(job, text, size);
	if (job->call)
		return answer(job, code, app_code, text);
	if (job->stop == JOB_LEASE_LOST || job->stop == JOB_ABANDONED) {
		code = job->stop == JOB_ABANDONED ? HLK_CANCELLED : HLK_STALE_LEASE;
		(void)hlk_release(task, 0);
	} else if (job->stop == JOB_CANCELLED && code != HLK_OK) {
		code = HLK_CANCELLED;
		(void)hlk_confirm_cancel(task);
	} else if (job->stop == JOB_OVERTIME) {
		code = HLK_TIMEOUT;
		(void)hlk_fail(task, code, app_code, text, -1);
	} else if (job->stop == JOB_TOO_BIG) {
		code = HLK_PERMANENT;
		(void)hlk_fail(task, code, app_code, text, -1);
	} else if (code == HLK_OK) {
		code = complete(job, text, size);
	} else if (app_code == 100) {
		code = HLK_PERMANENT;
		(void)hlk_reject(task, text);
	} else {
		(void)hlk_fail(task, code, app_code, text, -1);
	}
	buf_free(&job->result);
	job->task = NULL;
	return code;
}
