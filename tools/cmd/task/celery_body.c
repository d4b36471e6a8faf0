/* tools/cmd/task/celery_body.c: see celery_body.h. */
#include "celery_body.h"

#include "tools/cmd/cli.h"
#include "tools/cmd/output/base64.h"

/* The key "callbacks" as a whole string in JSON, YAML, pickle since and before its protocol 4, and MessagePack. */
static bool starts_with_workflow_key(struct span text)
{
	static const struct { const char *bytes; size_t size; } keys[] = {
#define KEY(literal) { literal, sizeof(literal) - 1 }
		KEY("{\"callbacks\":"), KEY("\n- callbacks:"), KEY("\214\11callbacks"), KEY("X\11\0\0\0callbacks"), KEY("\251callbacks"),
#undef KEY
	};

	for (size_t i = 0; i < COUNT_OF(keys); i++)
		if (text.len >= keys[i].size && memcmp(text.data, keys[i].bytes, keys[i].size) == 0)
			return true;
	return false;
}

/* The body is (args, kwargs, {"callbacks": ..., "errbacks": ..., "chain": ..., "chord": ...}). Cutting at that first key needs no parser
 * for each of Celery's serializers. */
static struct span without_workflow(struct span body)
{
	for (size_t at = body.len; at-- > 0;)
		if (starts_with_workflow_key(span_sub(body, at, body.len - at)))
			return span_sub(body, 0, at);
	return body;
}

static void summarize(const json_t *headers, struct buf *summary)
{
	const char *positional = cli_text(headers, "argsrepr"), *named = cli_text(headers, "kwargsrepr");

	buf_append(summary, positional, strlen(positional));
	if (positional[0] && named[0])
		buf_append(summary, " ", 1);
	buf_append(summary, named, strlen(named));
}

bool celery_body_read(struct span payload, struct celery_body *out)
{
	static const char key[] = "\"body_encoding\"";
	if (payload.len == 0 || !memmem(payload.data, payload.len, key, sizeof key - 1)) /* so that other payloads are not parsed */
		return false;

	json_t *envelope = json_loadb((const char *)payload.data, payload.len, JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL, NULL);
	const json_t *body = json_object_get(envelope, "body"), *headers = json_object_get(envelope, "headers");
	const bool is_encoded = json_is_string(body) && strcmp(cli_text(json_object_get(envelope, "properties"), "body_encoding"), "base64") == 0;
	const bool is_decoded = is_encoded && base64_decode(span_of(json_string_value(body), json_string_length(body)), &out->bytes);

	const bool is_protocol_2 = json_object_get(headers, "task") != NULL;
	if (is_decoded && is_protocol_2) {
		out->arguments = without_workflow(buf_span(&out->bytes));
		out->has_summary = json_object_get(headers, "argsrepr") || json_object_get(headers, "kwargsrepr");
		summarize(headers, &out->summary);
	}

	json_decref(envelope);
	return is_decoded;
}

void celery_body_free(struct celery_body *body)
{
	buf_free(&body->bytes);
	buf_free(&body->summary);
}
