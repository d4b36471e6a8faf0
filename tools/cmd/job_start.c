/* tools/cmd/job_start.c: how a program of `hillock work` and `hillock serve` begins: what it is told of its task or call, and its pipes.
 *
 * Invariant: what users wrote is text in the environment. It can only be the value of a variable whose name begins with HILLOCK_. */
#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "wire/base/limits.h"
#include "crew.h"
#include "progress.h"

enum { JOB_RESULT_BLOB = 64 << 20 };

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

/* For a program that is kept, in the place of the environment. */
static json_t *about(const struct hlk_task_info *info)
{
	json_t *object = json_pack("{sIsIsbso}", "id", (json_int_t)info->id, "attempt", (json_int_t)info->attempt, "reference",
				   info->kind == HLK_REFERENCE, "headers", headers_json(info->headers, info->header_count));
	output_set_bytes(object, "type", info->type, strlen(info->type));
	output_set_bytes(object, "key", info->key, strlen(info->key));
	output_set_bytes(object, "principal", info->principal, strlen(info->principal));
	return object;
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

/* Standard input is the payload's file; there is nothing to write. */
static bool input_from(struct pipes *p, const struct job_files *files)
{
	if (!files->payload[0] || !files->on_stdin)
		return true;
	(void)close(p->child[0]);
	(void)close(p->ours[0]);
	p->ours[0] = -1;
	p->child[0] = open(files->payload, O_RDONLY | O_CLOEXEC);
	return p->child[0] >= 0;
}

static bool start(struct job *job, const struct buf *own)
{
	struct pipes p = { { -1, -1, -1, -1 }, { -1, -1, -1, -1 } };
	struct crew *crew = job->crew;
	const struct job_files files = job->files;
	int pid = -1;
	if (job->kept.pid) {
		pid = job->kept.pid;
		memcpy(p.ours, job->kept.fds, sizeof p.ours);
	} else if (pipes_make(&p) && (crew->keeps || input_from(&p, &files))) {
		char *command = job_files_command(&files, crew->command);
		pid = guard_start(&crew->guard, command, own, p.child);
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
			     .events = p.ours[3], .files = files,
			     .result_max = JOB_RESULT_BLOB }; /* what the broker takes is said when it is settled */
	return true;
}

static void set_limit(struct job *job, uint64_t own_ms)
{
	uint64_t limit = own_ms, all = job->crew->limit_ms;
	if (all > 0 && (limit == 0 || all < limit))
		limit = all;
	job->limit_ns = limit ? clock_ns() + limit * 1000000 : 0;
}

static void set_task(struct buf *own, const struct job *job, const struct hlk_task_info *info)
{
	set_number(own, "HILLOCK_TASK_ID", info->id);
	set(own, "HILLOCK_TASK_TYPE", info->type);
	set_number(own, "HILLOCK_ATTEMPT", info->attempt);
	set(own, "HILLOCK_QUEUE", info->queue);
	set(own, "HILLOCK_TASK_KEY", info->key);
	set(own, "HILLOCK_TASK_PRINCIPAL", info->principal);
	set_number(own, "HILLOCK_TASK_PRIORITY", info->priority > 0 ? (uint64_t)info->priority - 1 : 0);
	set_number(own, "HILLOCK_TASK_YIELDED", info->yielded);
	set(own, "HILLOCK_PAYLOAD_KIND", job->files.reference ? "reference" : "bytes");
	set(own, "HILLOCK_PAYLOAD_FILE", job->files.on_stdin ? "" : job->files.payload);
	set(own, "HILLOCK_RESULT_FILE", job->files.result);
	set_headers(own, info->headers, info->header_count);
}

bool job_start(struct job *job, struct hlk_task *task)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	struct buf own = { 0 };
	set(&own, "HILLOCK_FD", "3");
	if (!job->crew->keeps)
		set_task(&own, job, info);
	bool begun = start(job, &own);
	buf_free(&own);
	if (!begun)
		return false;
	job->task = task;
	if (job->files.reference) {
		job->payload = job->files.text.data;
		job->payload_size = job->files.text.len;
	} else if (!job->files.payload[0]) {
		job->payload = info->payload;
		job->payload_size = info->size;
	}
	if (job->crew->keeps)
		job_keep_ask(job, about(info));
	set_limit(job, info->execution_ms);
	hlk_task_set_ctx(task, job);
	return true;
}

void job_prepare(struct job *job, struct hlk_task *task)
{
	*job = (struct job){ .crew = job->crew, .task = task, .input = -1, .output = -1, .error = -1, .events = -1, .kept = job->kept };
	hlk_task_set_ctx(task, job);
}

bool job_start_call(struct job *job, struct hlk_call *call)
{
	const struct hlk_call_info *info = hlk_call_info(call);
	struct buf own = { 0 };
	set(&own, "HILLOCK_CALL_TYPE", info->type);
	set(&own, "HILLOCK_CALL_CLIENT", info->client);
	set(&own, "HILLOCK_CALL_CALLER", info->caller);
	set(&own, "HILLOCK_CALL_PRINCIPAL", info->principal);
	set_headers(&own, info->headers, info->header_count);
	job->files = (struct job_files){ .transfer = 0 };
	bool begun = start(job, &own);
	buf_free(&own);
	if (!begun)
		return false;
	job->call = call;
	job->payload = info->payload;
	job->payload_size = info->size;
	set_limit(job, info->deadline_ms);
	hlk_call_set_ctx(call, job);
	return true;
}
