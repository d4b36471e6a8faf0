/* tools/cmd/work/job_start.c: how a program of `hillock work` and `hillock serve` begins: what it is told of its task or call, and its
 * pipes.
 *
 * Invariants:
 * 1. What users wrote is text in the environment. It can only be the value of a variable whose name begins with HILLOCK_, or a
 *    well-formed TRACEPARENT.
 * 2. Without --keep, the whole payload is in standard input before the program starts, so nothing that happens later can cut it. */
#include <errno.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include "wire/base/limits.h"
#include "crew.h"
#include "inherit.h"
#include "tools/cmd/progress.h"
#include "tools/cmd/trace.h"

enum { PIPE_DEFAULT_BYTES = 64 << 10 };

/* ---- the environment ---- */

static void set(struct buf *own, const char *name, const char *value)
{
	buf_append(own, name, strlen(name));
	buf_append(own, "=", 1);
	buf_append(own, value, strlen(value) + 1);
}

static void set_number(struct buf *own, const char *name, uint64_t value)
{
	char text[24];
	(void)snprintf(text, sizeof text, "%llu", (unsigned long long)value);
	set(own, name, text);
}

static void set_trace(struct buf *own, const char *name, const char *trace)
{
	set(own, name, trace);
	if (trace_is_traceparent(trace))
		set(own, "TRACEPARENT", trace);
}

/* In hexadecimal, as --fingerprint takes it; empty if there is none. */
static const char *fingerprint_text(char out[17], uint64_t fingerprint)
{
	(void)snprintf(out, 17, "%016llx", (unsigned long long)fingerprint);
	return fingerprint ? out : "";
}

static json_t *after_json(const struct hlk_task *task)
{
	json_t *all = json_array();
	size_t count = hlk_task_after(task, NULL, 0);
	uint64_t *ids = calloc(count + 1, sizeof *ids);
	ENSURE(ids != NULL);
	(void)hlk_task_after(task, ids, count);
	for (size_t i = 0; i < count; i++)
		ENSURE(json_array_append_new(all, cli_integer(ids[i])) == 0);
	free(ids);
	return all;
}

static int priority_of(const struct hlk_task_info *info)
{
	return info->priority > 0 ? info->priority - 1 : 0;
}

static json_t *headers_json(const struct hlk_header *headers, size_t count)
{
	json_t *all = json_array();
	for (size_t i = 0; i < count; i++) {
		json_t *one = json_object();
		output_set_bytes(one, "name", headers[i].name, strlen(headers[i].name));
		output_set_bytes(one, "value", headers[i].value, strlen(headers[i].value));
		ENSURE(json_array_append_new(all, one) == 0);
	}
	return all;
}

json_t *job_about(const struct hlk_task *task)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	char fingerprint[17], context[CONTEXT_BYTES];
	json_t *object = json_pack("{sIsIsbso sisIsIsIsbso sIsb}", "id", (json_int_t)info->id, "attempt", (json_int_t)info->attempt, "reference",
				   info->kind == HLK_REFERENCE, "headers", headers_json(info->headers, info->header_count),
				   "priority", priority_of(info), "yielded", (json_int_t)info->yielded, "parent", (json_int_t)info->parent,
				   "execution_ms", (json_int_t)info->execution_ms, "never_again", info->never_again, "after", after_json(task),
				   "cost", (json_int_t)info->cost, "last_attempt", info->last_attempt);
	const struct hlk_header texts[] = {
		{ "type", info->type }, { "key", info->key }, { "principal", info->principal }, { "queue", info->queue },
		{ "trace", info->trace }, { "correlation", info->correlation }, { "group", info->group },
		{ "after_group", info->after_group }, { "fingerprint", fingerprint_text(fingerprint, info->fingerprint) },
		{ "flow_key", info->flow_key }, { "context", inherit_context(task, true, context) },
	};
	for (size_t i = 0; i < COUNT_OF(texts); i++)
		output_set_bytes(object, texts[i].name, texts[i].value, strlen(texts[i].value));
	return object;
}

/* Puts the task's trace into the slot's file, which exists only in memory, and names that file in the environment. */
static bool set_trace_file(struct buf *own, struct job_slot *slot, const char *trace)
{
	char path[64];
	size_t len = strlen(trace);
	if (slot->trace_file <= 0)
		slot->trace_file = memfd_create("hillock-trace", MFD_CLOEXEC);
	if (slot->trace_file < 0)
		return false;
	if (len > 0 || slot->traced) {
		slot->traced = true;
		if (pwrite(slot->trace_file, trace, len, 0) != (ssize_t)len || ftruncate(slot->trace_file, (off_t)len) < 0)
			return false;
		slot->traced = len > 0;
	}
	(void)snprintf(path, sizeof path, "/proc/%d/fd/%d", (int)getpid(), slot->trace_file);
	set(own, TRACE_FILE_VARIABLE, path);
	return true;
}

/* x-trace.id is HILLOCK_HEADER_X_TRACE_ID; of those that come to the same name, the first. HILLOCK_HEADERS has them all as they are. */
static void set_headers(struct buf *own, const struct hlk_header *headers, size_t count)
{
	json_t *all = headers_json(headers, count);
	for (size_t i = 0; i < count; i++) {
		char name[LIMIT_NAME_BYTES + 32];
		size_t at = (size_t)snprintf(name, sizeof name, "HILLOCK_HEADER_");
		for (const char *c = headers[i].name; *c && at < sizeof name - 2; c++) {
			bool small = *c >= 'a' && *c <= 'z', plain = (*c >= 'A' && *c <= 'Z') || (*c >= '0' && *c <= '9');
			name[at++] = small ? (char)(*c - 'a' + 'A') : plain ? *c : '_';
		}
		(void)snprintf(name + at, 2, "=");
		if (guard_variable(own, 0, name))
			continue;
		name[at] = 0;
		set(own, name, headers[i].value);
	}
	char *text = json_dumps(all, JSON_COMPACT);
	ENSURE(text != NULL);
	set(own, "HILLOCK_HEADERS", text);
	free(text);
	json_decref(all);
}

/* ---- pipes ---- */

struct pipes {
	int child[JOB_PIPES], ours[JOB_PIPES]; /* input, output, error, events */
};

static void pipes_close(int fds[JOB_PIPES])
{
	for (int i = 0; i < JOB_PIPES; i++)
		if (fds[i] >= 0)
			(void)close(fds[i]);
}

static bool pipes_make(struct pipes *p)
{
	for (int i = 0; i < JOB_PIPES; i++) {
		int ends[2];
		if (pipe2(ends, O_CLOEXEC) < 0)
			return false;
		p->child[i] = ends[i == 0 ? 0 : 1];
		p->ours[i] = ends[i == 0 ? 1 : 0];
		/* Only our ends: they have an open file description of their own. */
		if (fcntl(p->ours[i], F_SETFL, O_NONBLOCK) < 0)
			return false;
	}
	return true;
}

/* A file in memory that holds the payload, positioned at its start. -1 on failure. */
static int memory_file(struct span payload)
{
	int fd = memfd_create("hillock-payload", MFD_CLOEXEC);
	for (size_t at = 0; fd >= 0 && at < payload.len;) {
		ssize_t n = pwrite(fd, payload.data + at, payload.len - at, (off_t)at);
		if (n <= 0) {
			(void)close(fd);
			return -1;
		}
		at += (size_t)n;
	}
	return fd;
}

/* Makes standard input hold the whole payload: in the pipe if it fits there, else in a file. */
static bool input_fill(struct pipes *p, const struct job_files *files, struct span payload)
{
	bool in_file = files->payload[0] && files->on_stdin;
	if (payload.len > PIPE_DEFAULT_BYTES && payload.len <= LIMIT_PAYLOAD_BYTES)
		(void)fcntl(p->ours[0], F_SETPIPE_SZ, (int)payload.len);
	bool in_pipe = !in_file && (payload.len == 0 || write(p->ours[0], payload.data, payload.len) == (ssize_t)payload.len);
	(void)close(p->ours[0]);
	p->ours[0] = -1;
	if (in_pipe)
		return true;
	(void)close(p->child[0]);
	p->child[0] = in_file ? open(files->payload, O_RDONLY | O_CLOEXEC) : memory_file(payload);
	return p->child[0] >= 0;
}

static bool start(struct job *job, const struct buf *own, struct span payload)
{
	struct pipes p = { { -1, -1, -1, -1 }, { -1, -1, -1, -1 } };
	struct crew *crew = job->crew;
	const struct job_files files = job->files;
	int pid = -1;
	job_keep_tidy(job);
	if (job->kept.pid) {
		pid = job->kept.pid;
		memcpy(p.ours, job->kept.fds, sizeof p.ours);
	} else if (pipes_make(&p) && (crew->keeps || input_fill(&p, &files, payload))) {
		char *command = job_files_command(&files, crew->command);
		pid = guard_start(&crew->guard, command, own, p.child, p.ours);
		free(command);
	}
	int error = errno;
	pipes_close(p.child);
	if (pid < 0) {
		pipes_close(p.ours);
		errno = error;
		return false;
	}
	*job = (struct job){ .crew = crew, .pid = pid, .input = p.ours[0], .output = p.ours[1], .error = p.ours[2],
			     .events = p.ours[3], .files = files, .slot = job->slot, .reused = job->kept.pid != 0,
			     .payload = payload.data, .payload_size = crew->keeps ? payload.len : 0,
			     .result_max = JOB_RESULT_BYTES }; /* what the broker takes is said when it is settled */
	return true;
}

static void set_limit(struct job *job, uint64_t own_ms)
{
	uint64_t limit = own_ms, all = job->crew->limit_ms;
	if (all > 0 && (limit == 0 || all < limit))
		limit = all;
	job->limit_ns = limit ? clock_ns() + limit * 1000000 : 0;
}

/* Task ids with commas between them, as --after takes them. */
static void set_after(struct buf *own, const struct hlk_task *task)
{
	json_t *all = after_json(task);
	char *text = json_dumps(all, JSON_COMPACT);
	ENSURE(text != NULL);
	text[strlen(text) - 1] = '\0';
	set(own, "HILLOCK_TASK_AFTER", text + 1);
	free(text);
	json_decref(all);
}

/* What the tasks of a batch have in common. */
static void set_common(struct buf *own, const struct hlk_task *task, bool alone)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	char context[CONTEXT_BYTES];
	set(own, "HILLOCK_TASK_TYPE", info->type);
	set(own, "HILLOCK_QUEUE", info->queue);
	set(own, "HILLOCK_TASK_FLOW_KEY", info->flow_key);
	set(own, CONTEXT_VARIABLE, inherit_context(task, alone, context));
}

static void set_task(struct buf *own, const struct job *job, const struct hlk_task *task)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	char fingerprint[17];
	set_common(own, task, true);
	set_number(own, "HILLOCK_TASK_ID", info->id);
	set_number(own, "HILLOCK_ATTEMPT", info->attempt);
	set_number(own, "HILLOCK_LAST_ATTEMPT", info->last_attempt);
	set_number(own, "HILLOCK_TASK_COST", info->cost);
	set(own, "HILLOCK_TASK_KEY", info->key);
	set(own, "HILLOCK_TASK_PRINCIPAL", info->principal);
	set_number(own, "HILLOCK_TASK_PRIORITY", (uint64_t)priority_of(info));
	set_number(own, "HILLOCK_TASK_YIELDED", info->yielded);
	set_trace(own, "HILLOCK_TASK_TRACE", info->trace);
	set(own, "HILLOCK_TASK_CORRELATION", info->correlation);
	set(own, "HILLOCK_TASK_FINGERPRINT", fingerprint_text(fingerprint, info->fingerprint));
	set_number(own, "HILLOCK_TASK_EXECUTION_MS", info->execution_ms);
	set_number(own, "HILLOCK_TASK_NEVER_AGAIN", info->never_again);
	set_number(own, "HILLOCK_TASK_PARENT", info->parent);
	set(own, "HILLOCK_TASK_GROUP", info->group);
	set(own, "HILLOCK_TASK_AFTER_GROUP", info->after_group);
	set_after(own, task);
	set(own, "HILLOCK_PAYLOAD_KIND", job->files.reference ? "reference" : "bytes");
	set(own, "HILLOCK_PAYLOAD_FILE", job->files.on_stdin ? "" : job->files.payload);
	set(own, "HILLOCK_RESULT_FILE", job->files.result);
	set_headers(own, info->headers, info->header_count);
}

/* Does a failure of the whole program end all its tasks? Of several tasks it ends only the at-most-once ones: see job_batch.c. */
static bool is_last_attempt(const struct job_batch *batch)
{
	for (uint32_t i = 0; i < batch->count; i++) {
		const struct hlk_task_info *info = hlk_task_info(batch->tasks[i]);
		if (!(batch->count == 1 ? info->last_attempt : info->never_again))
			return false;
	}
	return true;
}

static bool start_batch(struct job *job)
{
	const struct job_batch *batch = &job->slot.batch;
	struct buf own = { 0 };
	uint64_t limit_ms = 0;
	set(&own, "HILLOCK_FD", "3");
	if (!job->crew->keeps) {
		set_common(&own, batch->tasks[0], false);
		set_number(&own, "HILLOCK_TASK_COUNT", batch->count);
		set_number(&own, "HILLOCK_LAST_ATTEMPT", is_last_attempt(batch));
	}
	bool begun = start(job, &own, buf_span(&batch->input));
	buf_free(&own);
	if (!begun)
		return false;
	job->task = batch->tasks[0];
	for (uint32_t i = 0; i < batch->count; i++) {
		uint64_t ms = hlk_task_info(batch->tasks[i])->execution_ms;
		limit_ms = ms > 0 && (limit_ms == 0 || ms < limit_ms) ? ms : limit_ms;
	}
	set_limit(job, limit_ms);
	return true;
}

bool job_start(struct job *job, struct hlk_task *task)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	struct buf own = { 0 };
	if (job->slot.batch.tasks)
		return start_batch(job);
	set(&own, "HILLOCK_FD", "3");
	if (!job->crew->keeps)
		set_task(&own, job, task);
	struct span payload = span_of(info->payload, job->files.payload[0] ? 0 : info->size);
	if (job->files.reference)
		payload = buf_span(&job->files.text);
	bool begun = (!job->crew->keeps || set_trace_file(&own, &job->slot, info->trace)) && start(job, &own, payload);
	buf_free(&own);
	if (!begun)
		return false;
	job->task = task;
	if (job->crew->keeps)
		job_keep_ask(job, job_about(task));
	set_limit(job, info->execution_ms);
	hlk_task_set_ctx(task, job);
	return true;
}

void job_prepare(struct job *job, struct hlk_task *task)
{
	*job = (struct job){ .crew = job->crew, .task = task, .input = -1, .output = -1, .error = -1, .events = -1, .kept = job->kept,
			     .slot = job->slot };
	hlk_task_set_ctx(task, job);
}

bool job_start_call(struct job *job, struct hlk_call *call)
{
	const struct hlk_call_info *info = hlk_call_info(call);
	struct buf own = { 0 };
	char fingerprint[17];
	set(&own, "HILLOCK_CALL_TYPE", info->type);
	set(&own, "HILLOCK_CALL_CLIENT", info->client);
	set(&own, "HILLOCK_CALL_CALLER", info->caller);
	set(&own, "HILLOCK_CALL_PRINCIPAL", info->principal);
	set_trace(&own, "HILLOCK_CALL_TRACE", info->trace);
	set(&own, "HILLOCK_CALL_CORRELATION", info->correlation);
	set(&own, "HILLOCK_CALL_FINGERPRINT", fingerprint_text(fingerprint, info->fingerprint));
	set_number(&own, "HILLOCK_CALL_DEADLINE_MS", info->deadline_ms);
	set_headers(&own, info->headers, info->header_count);
	job->files = (struct job_files){ .transfer = 0 };
	bool begun = start(job, &own, span_of(info->payload, info->size));
	buf_free(&own);
	if (!begun)
		return false;
	job->call = call;
	set_limit(job, info->deadline_ms);
	hlk_call_set_ctx(call, job);
	return true;
}
