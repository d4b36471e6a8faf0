/* tools/cmd/work/job_events.c: see job_events.h.
 *
 * Invariants:
 * 1. A task ends as done only if each of its yields was passed to the client library, whole and in order.
 * 2. A line that is not understood becomes a warning in the task's log and on standard error. It does not fail the task, because any
 *    output on this descriptor may serve as a heartbeat.
 * 3. A last line without a newline is a yield only if the program succeeded. Otherwise it may be cut, and a retry would skip the item.
 * 4. One step does a bounded amount of work, so a program that floods the pipe does not delay the session. */
#include "clientlib/client/has_flow.h"
#include "clientlib/client/worker/report_backlog.h"
#include "wire/base/limits.h"
#include "wire/base/units.h"
#include "crew.h"

enum { LEVEL_INFO = 1, LEVEL_WARNING = 3, LEVEL_MAX = 4, QUOTED_BYTES = 200, NUMBER_BYTES = 64, PAUSE_KEY_MAX_MS = 86400000 };
/* After STEP_TEXTS progress and log lines, or after one if the connection is backlogged, the pipe is not read for PAUSE_NS. */
enum { STEP_READS = 256, STEP_TEXTS = 1000, PAUSE_NS = 10 * 1000 * 1000 };

/* Removes a leading word and the space after it. Returns false if the line starts with another word. */
static bool take_word(struct span *line, const char *word)
{
	size_t len = strlen(word);
	if (line->len < len || memcmp(line->data, word, len) != 0 || (line->len > len && line->data[len] != ' '))
		return false;
	len += line->len > len;
	*line = span_sub(*line, len, line->len - len);
	return true;
}

/* Removes a leading number and the space after it. Returns 0 if there is none. */
static double take_number(struct span *text)
{
	char digits[NUMBER_BYTES] = "", *end;
	memcpy(digits, text->data, MIN_OF(text->len, sizeof digits - 1));
	double value = strtod(digits, &end);
	size_t len = (size_t)(end - digits) + (*end == ' ');
	*text = span_sub(*text, len, text->len - len);
	return value;
}

/* Moves as much text as fits one report to `out`, without splitting a UTF-8 character. A zero byte becomes a space. */
static void take_part(struct span *text, char out[LIMIT_TEXT_BYTES + 1])
{
	size_t len = MIN_OF(text->len, (size_t)LIMIT_TEXT_BYTES);
	for (int i = 0; i < 3 && len < text->len && (text->data[len] & 0xc0) == 0x80; i++)
		len--;
	for (size_t i = 0; i < len; i++)
		out[i] = (char)(text->data[i] ? text->data[i] : ' ');
	out[len] = '\0';
	*text = span_sub(*text, len, text->len - len);
}

/* Sends a long text as several log lines. Returns their number. */
static size_t send_log(struct hlk_task *task, int level, struct span text)
{
	char part[LIMIT_TEXT_BYTES + 1];
	size_t count = 0;
	do {
		take_part(&text, part);
		(void)hlk_log(task, level, part);
		count++;
	} while (text.len > 0);
	return count;
}

static size_t warn(struct job *job, const char *problem, struct span line)
{
	struct buf text = { 0 };
	crew_say(job->crew, "%s: %.*s", problem, (int)MIN_OF(line.len, (size_t)QUOTED_BYTES), (const char *)line.data);
	buf_append(&text, problem, strlen(problem));
	buf_append(&text, ": ", 2);
	buf_append(&text, line.data, line.len);
	size_t count = job->task ? send_log(job->task, LEVEL_WARNING, buf_span(&text)) : 1;
	buf_free(&text);
	return count;
}

/* Copies a short argument. The copy is empty if the argument is too long. */
static const char *argument(struct span text, char out[NUMBER_BYTES])
{
	(void)snprintf(out, NUMBER_BYTES, "%.*s", text.len < NUMBER_BYTES ? (int)text.len : 0, (const char *)text.data);
	return out;
}

static size_t take_pause(struct job *job, struct span line, struct span duration)
{
	char text[NUMBER_BYTES], why[UNITS_WHY];
	uint64_t ms;
	if (!units_parse(UNIT_MS, argument(duration, text), &ms, why) || ms == 0 || ms > PAUSE_KEY_MAX_MS)
		return warn(job, "pause-key needs a duration from 1ms to 1d, such as 30s", line);
	if (!client_has_flow(job->crew->client))
		return warn(job, "this broker cannot pause a flow key, so a failure counts as an attempt", line);
	job->pause_key_ms = ms;
	return 1;
}

/* In a batch, a report needs a line "task ID" before it. */
static bool lacks_task(const struct job *job)
{
	return job->slot.batch.tasks && !job->selected;
}

/* Reports a line that is not a yield. Returns the number of reports made. */
static size_t send_text(struct job *job, struct span line)
{
	char part[LIMIT_TEXT_BYTES + 1];
	struct span rest = line;
	if (line.len == 0)
		return 1;
	if (!job->task)
		return warn(job, "a call has no progress, log or yields; ignored on descriptor 3", line);
	if (take_word(&rest, "pause-key"))
		return take_pause(job, line, rest);
	if (job->slot.batch.tasks && take_word(&rest, "task"))
		return job_batch_select(job, strtoull(argument(rest, part), NULL, 10)) ? 1 : warn(job, "this task is not in the batch", line);
	if (lacks_task(job))
		return warn(job, "in a batch, write \"task ID\" to descriptor 3 before this line", line);
	if (take_word(&rest, "log")) {
		double level = take_number(&rest);
		return level >= 0 && level <= LEVEL_MAX ? send_log(job->task, (int)level, rest) : warn(job, "the log level must be 0 to 4", line);
	}
	if (!take_word(&rest, "progress"))
		return warn(job, "a line on descriptor 3 must start with progress, log or yield", line);
	double done = take_number(&rest);
	take_part(&rest, part);
	if (hlk_progress(job->task, done, part) == HLK_INVALID_INPUT)
		return warn(job, "progress must be 0 to 1", line);
	return 1 + (rest.len > 0 ? send_log(job->task, LEVEL_INFO, rest) : 0);
}

static void give_up(struct job *job, const char *cause, uint64_t now_ns)
{
	job->reports.discarding = true;
	if (job->stop != JOB_RUNS)
		return;
	(void)snprintf(job->cause, sizeof job->cause, "%.200s", cause);
	job_end(job, JOB_UNDELIVERED, now_ns, JOB_KILL_AFTER_MS);
}

/* Returns false if the library has no room for the item now. A job that is being stopped does not wait for room. */
static bool send_yield(struct job *job, struct span item, uint64_t now_ns)
{
	int code = hlk_yield(job->task, item.data, item.len);
	if (code == HLK_AGAIN && job->stop == JOB_RUNS)
		return false;
	if (code != HLK_OK)
		give_up(job, hlk_last_error(job->crew->client)->text, now_ns);
	return true;
}

/* Slows the program down. A job that is being stopped does not wait for a backlog, and drops its remaining lines instead. */
static void pace(struct job *job, size_t texts, uint64_t now_ns)
{
	bool backlogged = texts > 0 && report_backlogged(job->crew->client);
	if (backlogged && job->stop != JOB_RUNS)
		job->reports.discarding = true;
	else if (backlogged || texts >= STEP_TEXTS)
		job->reports.next_ns = now_ns + PAUSE_NS;
}

/* Reports the complete lines, or the unterminated last line if the pipe is exhausted. `texts` counts this step's reports. */
static void send_lines(struct job *job, size_t *texts, uint64_t now_ns)
{
	struct job_events *e = &job->reports;
	size_t from = 0;
	while (from < e->text.len && !e->discarding && e->next_ns == 0) {
		const uint8_t *start = e->text.data + from, *end = memchr(start + e->scanned, '\n', e->text.len - from - e->scanned);
		struct span line = span_of(start, end ? (size_t)(end - start) : e->text.len - from), item = line;
		bool yield = job->task && take_word(&item, "yield"), sent = true;
		e->scanned = line.len;
		if (item.len > JOB_RESULT_BYTES)
			give_up(job, "a line on descriptor 3 is over the limit of 64 MiB; split it into several yields", now_ns);
		else if (!end && (!e->sealed || e->left > 0))
			break;
		else if (!yield)
			*texts += send_text(job, line);
		else if (job->crew->keeps && !job_keep_taken(job))
			*texts += warn(job, "ignored a yield that the program wrote before it read its task", line);
		else if (lacks_task(job))
			give_up(job, "in a batch, write \"task ID\" to descriptor 3 before a yield", now_ns);
		else if (end || (job->status == 0 && job->stop == JOB_RUNS && job->kill_ns == 0))
			sent = send_yield(job, item, now_ns);
		else if (job->status == 0)
			give_up(job, "a background process was ended in the middle of a yield; wait for it before you exit", now_ns);
		if (!sent) {
			e->next_ns = now_ns + PAUSE_NS;
			break;
		}
		from += line.len + (end != NULL);
		e->scanned = 0;
		pace(job, *texts, now_ns);
	}
	if (from > 0 || e->discarding)
		buf_consume(&e->text, e->discarding ? e->text.len : from);
}

void job_events_step(struct job *job, uint64_t now_ns)
{
	struct job_events *e = &job->reports;
	uint8_t chunk[JOB_READ_BYTES];
	if (now_ns < e->next_ns)
		return;
	size_t texts = 0;
	e->next_ns = 0;
	send_lines(job, &texts, now_ns);
	for (int i = 0; i < STEP_READS && e->next_ns == 0 && job->events >= 0 && (!e->sealed || e->left > 0); i++) {
		size_t size = job_read(job, &job->events, chunk, e->sealed ? MIN_OF(e->left, sizeof chunk) : sizeof chunk);
		if (e->sealed)
			e->left = size > 0 ? e->left - size : 0;
		buf_append(&e->text, chunk, size);
		send_lines(job, &texts, now_ns);
		if (size == 0)
			break;
	}
}

void job_events_seal(struct job *job)
{
	if (!job->reports.sealed)
		job->reports.left = job_pipe_bytes(job->events);
	job->reports.sealed = true;
}

bool job_events_done(const struct job *job)
{
	const struct job_events *e = &job->reports;
	return e->sealed && e->left == 0 && e->text.len == 0;
}
