/* tools/cmd/task/task_options.c: see task_options.h. */
#include "task_options.h"

static void set_text(json_t *object, const char *key, const char *text)
{
	if (text && text[0])
		output_set_bytes(object, key, text, strlen(text));
}

static void set_number(json_t *object, const char *key, uint64_t number)
{
	if (number > 0)
		cli_set(object, key, cli_integer(number));
}

static void set_flag(json_t *object, const char *key, bool flag)
{
	if (flag)
		cli_set(object, key, json_true());
}

void task_headers_join(const struct hlk_header *headers, size_t count, size_t first, struct buf *out)
{
	for (size_t i = first; i < count; i++) {
		if (strcmp(headers[i].name, headers[first].name) != 0)
			continue;
		buf_append(out, ", ", i > first ? 2 : 0);
		buf_append(out, headers[i].value, strlen(headers[i].value));
	}
}

static json_t *headers_json(const struct hlk_submit_options *o)
{
	json_t *headers = json_object();
	for (size_t i = 0; i < o->header_count; i++) {
		json_t *name = json_string(o->headers[i].name);
		if (!name) /* a key of JSON must be UTF-8 */
			name = output_base64((const uint8_t *)o->headers[i].name, strlen(o->headers[i].name));
		if (!json_object_get(headers, json_string_value(name))) {
			struct buf value = { NULL, 0, 0 };
			task_headers_join(o->headers, o->header_count, i, &value);
			output_set_bytes(headers, json_string_value(name), value.len ? (const char *)value.data : "", value.len);
			buf_free(&value);
		}
		json_decref(name);
	}
	return headers;
}

static void set_dependencies(json_t *object, const struct hlk_submit_options *o)
{
	json_t *after = o->after_count > 0 ? json_array() : NULL;
	for (size_t i = 0; i < o->after_count; i++)
		(void)json_array_append_new(after, cli_integer(o->after[i]));
	if (after)
		cli_set(object, "after", after);
	set_text(object, "on_failure", o->run_on_failure ? "run" : NULL);
}

static void set_deduplication(json_t *object, const struct hlk_submit_options *o)
{
	if (o->unique) {
		set_text(object, "dedup", "unique");
		set_text(object, "dedup_key", o->unique);
	} else if (o->debounce) {
		set_text(object, "dedup", "debounce");
		set_text(object, "dedup_key", o->debounce);
	} else if (o->latest) {
		set_text(object, "dedup", o->cancel_running ? "latest-cancel" : "latest");
		set_text(object, "dedup_key", o->latest);
	}
}

void task_options_set(json_t *object, const struct hlk_submit_options *o)
{
	if (!o)
		return;

	if (o->header_count > 0)
		cli_set(object, "headers", headers_json(o));
	set_deduplication(object, o);

	/* begin generated: task options (tools/generate.py) */
	set_number(object, "key_window_ms", o->key_window_ms);
	set_text(object, "order_key", o->order_key);
	set_text(object, "flow_key", o->flow_key);
	set_number(object, "cost", o->cost);
	set_number(object, "debounce_max_ms", o->debounce_max_ms);
	set_number(object, "delay_ms", o->delay_ms);
	set_number(object, "expires_after_ms", o->expires_ms);
	set_number(object, "execution_ms", o->execution_ms);
	set_number(object, "close_ms", o->close_ms);
	set_number(object, "heartbeat_ms", o->heartbeat_ms);
	set_number(object, "retention_ms", o->retention_ms);
	set_text(object, "requirements", o->requirements);
	set_text(object, "hot", o->hot);
	set_text(object, "sticky", o->sticky);
	set_flag(object, "fail_fast", o->fail_fast);
	set_number(object, "group_size", o->group_size);
	set_text(object, "trace", o->trace);
	set_text(object, "correlation", o->correlation);
	/* end generated */

	char fingerprint[17];
	(void)snprintf(fingerprint, sizeof fingerprint, "%016llx", (unsigned long long)o->fingerprint);
	set_text(object, "redelivery", o->never_again ? "never" : o->again ? "safe" : NULL);
	set_text(object, "fingerprint", o->fingerprint ? fingerprint : NULL);
	set_dependencies(object, o);
}
