/* tools/gateway/rxon/rxon_write.c: tasks, as workers get them. b3 wants every field; b14 wants no null, and times as whole numbers. */
#include <nettle/base64.h>
#include <time.h>

#include "rxon_text.h"
#include "tools/cmd/task/task_options.h"
#include "wire/base/json_escape.h"

void rxon_put(struct buf *out, const char *text) { buf_append(out, text, strlen(text)); }

static void put_number(struct buf *out, const char *before, uint64_t number)
{
	char text[64];
	(void)snprintf(text, sizeof text, "%s%llu", before, (unsigned long long)number);
	rxon_put(out, text);
}

static bool is_text(struct span bytes)
{
	size_t plain = 0;
	while (plain < bytes.len && bytes.data[plain] < 128)
		plain++;
	if (plain == bytes.len)
		return true;
	json_t *text = json_stringn((const char *)bytes.data, bytes.len);
	bool good = text != NULL;
	json_decref(text);
	return good;
}

void rxon_put_string(struct buf *out, struct span text)
{
	enum json_escape_mode mode = is_text(text) ? JSON_KEEP_UTF8 : JSON_FROM_LATIN1;

	rxon_put(out, "\"");
	for (size_t at = 0; at < text.len;) {
		char scratch[JSON_ESCAPE_BYTES];
		struct span escaped = json_escape_next(text, &at, mode, scratch);
		buf_append(out, escaped.data, escaped.len);
	}
	rxon_put(out, "\"");
}

static void put_field(struct buf *out, const char *before, const char *text)
{
	rxon_put(out, before);
	rxon_put_string(out, span_str(text));
}

void rxon_lease_write(struct task_ref lease, char out[LEASE_TEXT])
{
	(void)snprintf(out, LEASE_TEXT, "%llu.%u.%u", (unsigned long long)lease.task, lease.attempt, lease.epoch);
}

void rxon_job_write(struct buf *out, const struct hlk_task_info *task)
{
	if (task->correlation[0]) {
		rxon_put_string(out, span_str(task->correlation));
		return;
	}
	put_number(out, "\"", task->parent ? task->parent : task->id);
	rxon_put(out, "\"");
}

struct span rxon_without_bom(struct span text)
{
	return text.len >= 3 && memcmp(text.data, "\xef\xbb\xbf", 3) == 0 ? span_sub(text, 3, text.len - 3) : text;
}

/* Writes nothing and returns false if the payload is not a JSON object. */
static bool put_object(struct buf *out, struct span payload)
{
	struct span text = rxon_without_bom(payload);
	json_t *value = rxon_parse(text, NULL);
	bool is_object = json_is_object(value);
	json_decref(value);
	if (is_object)
		buf_append(out, text.data, text.len);
	return is_object;
}

void rxon_params_write(struct buf *out, struct span payload)
{
	if (put_object(out, payload.len ? payload : span_str("{}")))
		return;
	if (is_text(payload)) {
		rxon_put(out, "{\"payload\":");
		rxon_put_string(out, payload);
		rxon_put(out, "}");
	} else {
		rxon_put(out, "{\"payload_base64\":\"");
		base64_encode_raw((char *)buf_extend(out, BASE64_ENCODE_RAW_LENGTH(payload.len)), payload.len, payload.data);
		rxon_put(out, "\"}");
	}
}

static void put_file(struct buf *out, const struct hlk_reference *file, bool b3)
{
	put_field(out, "{\"payload\":", file->key);
	if (file->size == 0) { /* not known, and a worker would compare it */
		rxon_put(out, "}");
		return;
	}
	put_field(out, "},\"params_metadata\":{\"payload\":{\"uri\":", file->key);
	put_number(out, ",\"size\":", file->size);
	if (file->etag && file->etag[0])
		put_field(out, ",\"etag\":", file->etag);
	else if (b3)
		rxon_put(out, ",\"etag\":null");
	rxon_put(out, "}}");
}

/* A client cannot parse a task whose metadata is not an object, so such a header is left out. */
static void put_metadata(struct buf *out, const struct hlk_task_info *task)
{
	struct buf text = { 0 };
	rxon_metadata_join(&text, task);
	if (text.len == 0)
		return;

	const size_t before = out->len;
	rxon_put(out, ",\"metadata\":");
	if (!put_object(out, buf_span(&text)))
		out->len = before;
	buf_free(&text);
}

static bool repeats_a_name(const struct hlk_task_info *task, size_t index)
{
	for (size_t i = 0; i < index; i++)
		if (strcmp(task->headers[i].name, task->headers[index].name) == 0)
			return true;
	return false;
}

/* The members of tracing_context. It is the only map of texts that every version of RXON has, so the task's headers go there. */
static void put_context(struct buf *out, const struct hlk_task_info *task)
{
	const size_t empty = out->len;
	if (task->trace[0])
		put_field(out, "\"traceparent\":", task->trace);

	for (size_t i = 0; i < task->header_count; i++) {
		const struct hlk_header *header = &task->headers[i];
		const bool hides_trace = task->trace[0] && strcmp(header->name, "traceparent") == 0;
		if (hides_trace || rxon_is_metadata_header(header->name) || repeats_a_name(task, i))
			continue;

		struct buf values = { 0 };
		task_headers_join(task->headers, task->header_count, i, &values);
		put_field(out, out->len > empty ? "," : "", header->name);
		rxon_put(out, ":");
		rxon_put_string(out, buf_span(&values));
		buf_free(&values);
	}
}

void rxon_task_write(struct buf *out, const struct hlk_task_info *task, struct task_ref lease, const struct hlk_reference *file, bool b3)
{
	char id[LEASE_TEXT];
	uint64_t now_s = (uint64_t)time(NULL);
	rxon_lease_write(lease, id);
	rxon_put(out, "{\"job_id\":");
	rxon_job_write(out, task);
	put_field(out, ",\"task_id\":", id);
	put_field(out, ",\"type\":", task->type);
	rxon_put(out, ",\"params\":");
	if (!file)
		rxon_params_write(out, span_of(task->payload, task->size));
	else if (put_object(out, span_of(task->payload, task->size)))
		file = NULL;
	else
		put_file(out, file, b3);
	rxon_put(out, ",\"tracing_context\":{");
	put_context(out, task);
	rxon_put(out, b3 && !(file && file->size) ? "},\"params_metadata\":null" : "}");
	if (!b3) {
		put_number(out, ",\"priority\":", (uint64_t)task->priority);
		put_number(out, ",\"timestamp\":", now_s);
		put_metadata(out, task);
	}
	if (!b3 && task->execution_ms)
		put_number(out, ",\"deadline\":", now_s + task->execution_ms / 1000 + 1);
	rxon_put(out, "}");
}
