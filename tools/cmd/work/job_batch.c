/* tools/cmd/work/job_batch.c: see job_batch.h.
 *
 * 1. Answers count only if the program has succeeded and has answered every task. Otherwise the batch has failed as a whole.
 * 2. If a batch of several tasks fails as a whole, they are requeued without losing an attempt, and the library then delivers each alone.
 *    At-most-once tasks fail instead, because the program may have run them. */
#include "crew.h"
#include "wire/msg/failure_text.h"

enum { STATUS_AGAIN = 75 };

/* ---- input ---- */

static void append_number(struct buf *out, size_t number, char end)
{
	char text[24];
	buf_append(out, text, (size_t)snprintf(text, sizeof text, "%zu%c", number, end));
}

static struct span without_line_end(struct span line)
{
	return line.len > 0 && line.data[line.len - 1] == '\n' ? span_of(line.data, line.len - 1) : line;
}

/* Returns why the program cannot get this task, or NULL. */
static const char *obstacle(const struct crew *crew, const struct hlk_task_info *info)
{
	const struct span line = without_line_end(span_of(info->payload, info->size));
	if (info->kind == HLK_BLOB)
		return "the payload is over 64 MiB, which is too large for a worker with --batch";
	if (crew->lines && info->kind == HLK_INLINE && line.len > 0 && memchr(line.data, '\n', line.len))
		return "the payload has several lines, and the worker runs with --lines";
	return NULL;
}

static void append_task(struct job *job, struct hlk *c, const struct hlk_task *task)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	struct buf *input = &job->slot.batch.input, reference = { 0 };
	if (info->kind == HLK_REFERENCE)
		job_files_reference(c, info, &reference);
	struct span payload = info->kind == HLK_REFERENCE ? buf_span(&reference) : span_of(info->payload, info->size);
	if (job->crew->lines) {
		payload = without_line_end(payload);
	} else {
		json_t *about = job_about(task);
		char *text = json_dumps(about, JSON_COMPACT | JSON_ENSURE_ASCII);
		ENSURE(text != NULL);
		append_number(input, payload.len, ' ');
		buf_append(input, text, strlen(text));
		buf_append(input, "\n", 1);
		free(text);
		json_decref(about);
	}
	buf_append(input, payload.data, payload.len);
	buf_append(input, "\n", job->crew->lines);
	buf_free(&reference);
}

struct job_counts job_batch_prepare(struct job *job, struct hlk *c, struct hlk_task *const *tasks, size_t count)
{
	struct job_batch *batch = &job->slot.batch;
	batch->count = 0;
	for (size_t i = 0; i < count; i++) {
		const struct hlk_task_info *info = hlk_task_info(tasks[i]);
		const char *why = obstacle(job->crew, info);
		if (!why) {
			batch->tasks[batch->count++] = tasks[i];
			hlk_task_set_ctx(tasks[i], job);
			continue;
		}
		if (!job->crew->quiet)
			crew_say(job->crew, "task %llu: %s", (unsigned long long)info->id, why);
		(void)hlk_fail(tasks[i], HLK_PERMANENT, 0, why, -1);
	}
	uint32_t failed = (uint32_t)count - batch->count;
	buf_free(&batch->input);
	if (!job->crew->lines)
		append_number(&batch->input, batch->count, '\n');
	for (uint32_t i = 0; i < batch->count; i++)
		append_task(job, c, batch->tasks[i]);
	if (batch->count > 0)
		job_prepare(job, batch->tasks[0]);
	return (struct job_counts){ failed, failed };
}

/* ---- while it runs ---- */

bool job_batch_unwanted(const struct job *job)
{
	const struct job_batch *batch = &job->slot.batch;
	for (uint32_t i = 0; i < batch->count; i++)
		if (!hlk_task_cancelled(batch->tasks[i]))
			return false;
	return true;
}

bool job_batch_select(struct job *job, uint64_t id)
{
	const struct job_batch *batch = &job->slot.batch;
	job->selected = false;
	for (uint32_t i = 0; i < batch->count && !job->selected; i++) {
		job->selected = hlk_task_info(batch->tasks[i])->id == id;
		job->task = job->selected ? batch->tasks[i] : job->task;
	}
	return job->selected;
}

/* ---- answers ---- */

struct answer { uint64_t status; struct span bytes; };

/* Removes the first answer from `rest`. */
static enum job_answers take_answer(const struct job *job, struct span *rest, struct answer *out)
{
	uint64_t size;
	size_t used;
	if (rest->len == 0)
		return ANSWERS_PARTIAL;
	if (job->crew->lines) {
		const uint8_t *end = memchr(rest->data, '\n', rest->len);
		used = end ? (size_t)(end + 1 - rest->data) : rest->len;
		*out = (struct answer){ 0, without_line_end(span_of(rest->data, used)) };
	} else {
		enum job_answers line = job_answer_line(*rest, &out->status, &size, &used);
		if (line != ANSWERS_COMPLETE || size > rest->len - used)
			return line == ANSWERS_INVALID ? line : ANSWERS_PARTIAL;
		out->bytes = span_sub(*rest, used, size);
		used += size;
	}
	*rest = span_sub(*rest, used, rest->len - used);
	return ANSWERS_COMPLETE;
}

enum job_answers job_batch_answers(const struct job *job)
{
	struct span rest = buf_span(&job->result);
	struct answer answer;
	for (uint32_t i = 0; i < job->slot.batch.count; i++) {
		enum job_answers found = take_answer(job, &rest, &answer);
		if (found != ANSWERS_COMPLETE)
			return found;
	}
	return rest.len == 0 ? ANSWERS_COMPLETE : ANSWERS_INVALID;
}

static void settle_one(struct job *job, struct hlk_task *task, int status, struct span result, char text[JOB_TAIL + 1],
		       struct job_counts *counts)
{
	unsigned long long id = hlk_task_info(task)->id;
	unsigned attempt = hlk_task_info(task)->attempt;
	bool counted = !job_requeues(job, task, status);
	int code = job_settle_task(job, task, status, result, text, JOB_TAIL + 1);
	counts->settled += counted;
	counts->failed += counted && code != HLK_OK;
	if (code != HLK_OK)
		job_say_outcome(job, id, attempt, code, counted ? text : NULL);
}

static void settle_answers(struct job *job, struct job_counts *counts)
{
	const struct job_batch *batch = &job->slot.batch;
	struct span rest = buf_span(&job->result);
	for (uint32_t i = 0; i < batch->count; i++) {
		struct answer answer = { 0 };
		char text[JOB_TAIL + 1];
		(void)take_answer(job, &rest, &answer);
		if (answer.status != 0 && answer.bytes.len > 0)
			text[text_shorten(text, JOB_TAIL, answer.bytes)] = '\0';
		else
			(void)snprintf(text, sizeof text, "status %u", (unsigned)answer.status);
		settle_one(job, batch->tasks[i], (int)answer.status << 8, answer.bytes, text, counts); /* as waitpid reports an exit code */
	}
}

static void settle_failure(struct job *job, char text[JOB_TAIL + 1], struct job_counts *counts)
{
	const struct job_batch *batch = &job->slot.batch;
	int status = job->status ? job->status : STATUS_AGAIN << 8;
	uint32_t alone = 0;
	if (job->status == 0 && (job->stop == JOB_RUNS || job->stop == JOB_CANCELLED))
		(void)snprintf(text, JOB_TAIL + 1, "the program must print %s for each of its %u tasks, and nothing else",
			       job->crew->lines ? "one line" : "STATUS SIZE, a line end and SIZE bytes", batch->count);
	for (uint32_t i = 0; i < batch->count; i++) {
		struct hlk_task *task = batch->tasks[i];
		if (batch->count == 1 || hlk_task_cancelled(task) || job_requeues(job, task, status) || hlk_task_info(task)->never_again) {
			settle_one(job, task, status, span_of(NULL, 0), text, counts);
		} else {
			(void)hlk_release(task, -1);
			alone++;
		}
	}
	if (alone > 0 && !job->crew->quiet)
		crew_say(job->crew, "a batch of %u tasks failed, and %u are retried alone: %s", batch->count, alone, text);
}

struct job_counts job_batch_settle(struct job *job)
{
	struct job_counts counts = { 0, 0 };
	char text[JOB_TAIL + 1];
	job_finish(job, text, sizeof text);
	if (job->status == 0 && (job->stop == JOB_RUNS || job->stop == JOB_CANCELLED) && job_batch_answers(job) == ANSWERS_COMPLETE)
		settle_answers(job, &counts);
	else
		settle_failure(job, text, &counts);
	buf_free(&job->result);
	buf_free(&job->slot.batch.input);
	job->task = NULL;
	return counts;
}
