/* tools/cmd/work/job_keep.c: `hillock work --keep`: one program for task after task.
 *
 *   "SIZE JSON\n" payload -> program -> "STATUS SIZE\n" result or error text
 *
 * 1. A program gets another task only when it has taken all of one, and written exactly one answer.
 * 2. Without an answer no task is done, however the program ends.
 * 3. A task costs no attempt if the program ends before it has read a byte of it. The exception is a command that fails to start again and
 *    again: its tasks fail with its error, at a bounded rate. */
#include <fcntl.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "crew.h"
#include "tools/cmd/progress.h"
#include "wire/base/backoff.h"
#include "wire/msg/failure_text.h"

enum { LINE_BYTES = JOB_ANSWER_LINE, STATUS_AGAIN = 75 };
enum { FREE_STARTS = 2, START_DELAY_MS = 50, START_DELAY_MAX_MS = 800 };

static void set_text(struct job *job, struct span text)
{
	job->tail_len = text_shorten(job->tail, JOB_TAIL - 1, text);
}

static bool map_payload(struct job *job)
{
	int fd = open(job->files.payload, O_RDONLY | O_CLOEXEC);
	off_t size = fd < 0 ? -1 : lseek(fd, 0, SEEK_END);
	void *data = size > 0 ? mmap(NULL, (size_t)size, PROT_READ, MAP_PRIVATE, fd, 0) : MAP_FAILED;
	if (fd >= 0)
		(void)close(fd);
	job->mapped = data != MAP_FAILED;
	job->payload = job->mapped ? data : NULL;
	job->payload_size = job->mapped ? (size_t)size : 0;
	return job->mapped || size == 0;
}

void job_keep_ask(struct job *job, json_t *about)
{
	char size[LINE_BYTES], *text = json_dumps(about, JSON_COMPACT | JSON_ENSURE_ASCII);
	ENSURE(text != NULL);
	if (job->files.payload[0] && !map_payload(job)) {
		crew_say(job->crew, "%s cannot be read: %m", job->files.payload);
		job_end(job, JOB_ABANDONED, clock_ns(), 0);
	} else {
		buf_append(&job->line, size, (size_t)snprintf(size, sizeof size, "%zu ", job->payload_size));
		buf_append(&job->line, text, strlen(text));
		buf_append(&job->line, "\n", 1);
	}
	free(text);
	json_decref(about);
}

enum job_answers job_answer_line(struct span text, uint64_t *status, uint64_t *size, size_t *len)
{
	char line[LINE_BYTES] = "", *middle, *end;
	memcpy(line, text.data, MIN_OF(text.len, sizeof line - 1));
	*len = strspn(line, "0123456789 \r");
	if (line[*len] != '\n')
		return *len == text.len ? ANSWERS_PARTIAL : ANSWERS_INVALID;
	line[(*len)++] = '\0';
	*status = strtoull(line, &middle, 10);
	*size = strtoull(middle, &end, 10);
	return end == middle || end[strspn(end, " \r")] || *status > UINT8_MAX ? ANSWERS_INVALID : ANSWERS_COMPLETE;
}

static bool has_read_all(const struct job *job)
{
	return job->line.len == 0 && job->written >= job->payload_size && job_pipe_bytes(job->input) == 0;
}

/* Returns false if the output can never become the answers to a batch. */
static bool read_batch_answers(struct job *job)
{
	enum job_answers answers = job_batch_answers(job);
	if (answers != ANSWERS_COMPLETE)
		return answers == ANSWERS_PARTIAL;
	job->answered = has_read_all(job);
	job->taken = job->taken || job->answered;
	return job->answered;
}

/* False: it never will be one. */
static bool read_answer(struct job *job)
{
	uint64_t status, size;
	size_t len;
	if (job->slot.batch.tasks)
		return read_batch_answers(job);
	enum job_answers line = job_answer_line(buf_span(&job->result), &status, &size, &len);
	if (line != ANSWERS_COMPLETE)
		return line == ANSWERS_PARTIAL;
	uint64_t has = job->result.len - len;
	if (has > size)
		return false;
	if (size > job->result_max)
		job_end(job, JOB_TOO_BIG, clock_ns(), 0);
	if (has < size || job->stop != JOB_RUNS)
		return true;
	if (!has_read_all(job))
		return false;
	buf_consume(&job->result, len);
	job->answer = (uint8_t)status;
	job->answered = job->taken = true;
	if (status != 0 && size >= JOB_TAIL) { /* the task keeps only the start of the error text */
		crew_forward(job->crew, job->result.data, job->result.len);
		crew_forward(job->crew, "\n", 1);
	}
	return true;
}

bool job_keep_step(struct job *job, uint64_t now_ns)
{
	if (!job->answered && job->stop == JOB_RUNS && job->result.len > 0 && !read_answer(job))
		job_end(job, JOB_GARBLED, now_ns, 0);
	if (job->answered) {
		job->status = job->answer << 8; /* as waitpid reports an exit code */
		if (job->result.len > 0)
			set_text(job, buf_span(&job->result));
	} else if (job->exited && (job->status == 0 || job->stop == JOB_GARBLED)) {
		job->status = STATUS_AGAIN << 8;
		set_text(job, span_str(job->stop == JOB_GARBLED ? "the program must read the payload, then print STATUS SIZE, a line end and SIZE bytes"
								: "the program exited without an answer"));
	}
	return job->answered && !job->exited && job->stop == JOB_RUNS;
}

bool job_keep_taken(struct job *job)
{
	job->taken = job->taken || job_pipe_bytes(job->input) < job->sent;
	return job->taken;
}

bool job_keep_retry(struct job *job, uint64_t now_ns)
{
	struct job_slot *slot = &job->slot;
	if (job_keep_taken(job)) {
		slot->failed_starts = 0;
		return false;
	}
	bool slow_exit = job->reused && job->stop == JOB_OVERTIME;
	if (job->stop != JOB_RUNS && job->stop != JOB_GARBLED && !slow_exit)
		return false;
	if (!job->reused) {
		slot->start_ns = now_ns + backoff_double(START_DELAY_MS, slot->failed_starts, START_DELAY_MAX_MS) * 1000000;
		if (++slot->failed_starts > FREE_STARTS)
			return false;
	}
	const struct job_files files = job->files;
	job_keep_rest(job);
	job_close(job);
	buf_free(&job->result);
	job_prepare(job, job->task);
	job->files = files;
	return true;
}

void job_keep_rest(struct job *job)
{
	buf_free(&job->line);
	if (job->mapped)
		(void)munmap((void *)(uintptr_t)job->payload, job->payload_size);
	if (job->gone)
		return;
	if (job->paused)
		guard_signal(job->pid, SIGCONT);
	job->kept = (struct job_kept){ job->pid, { job->input, job->output, job->error, job->events } };
	job->input = job->output = job->error = job->events = -1;
	job->gone = true;
}

/* Moves the contents of an idle program's pipes to our standard error. Returns true if it has written to standard output. */
static bool forward_idle(struct job *job)
{
	static const char *const names[JOB_PIPES] = { [STDOUT_FILENO] = "standard output", [JOB_PIPES - 1] = "descriptor 3" };
	uint8_t chunk[JOB_READ_BYTES];
	bool stray = false;
	for (int i = STDOUT_FILENO; i < JOB_PIPES; i++) {
		size_t left = job_pipe_bytes(job->kept.fds[i]);
		if (left > 0 && names[i])
			crew_say(job->crew, "the program wrote to %s after its answer, which belongs to no task:", names[i]);
		stray = stray || (left > 0 && i == STDOUT_FILENO);
		for (ssize_t n; left > 0 && (n = read(job->kept.fds[i], chunk, MIN_OF(left, sizeof chunk))) > 0; left -= (size_t)n)
			crew_forward(job->crew, chunk, (size_t)n);
	}
	return stray;
}

void job_keep_tidy(struct job *job)
{
	if (job->kept.pid != 0 && forward_idle(job))
		job_keep_end(job);
}

void job_keep_end(struct job *job)
{
	if (job->kept.pid == 0)
		return;
	guard_terminate(job->kept.pid, SIGKILL);
	(void)forward_idle(job);
	for (int i = 0; i < JOB_PIPES; i++)
		if (job->kept.fds[i] >= 0)
			(void)close(job->kept.fds[i]);
	job->kept.pid = 0;
}
