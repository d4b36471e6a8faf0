/* tools/cmd/task/celery_body.c: see celery_body.h. */
#include "celery_body.h"

#include "tools/cmd/cli.h"
#include "tools/cmd/output/base64.h"

/* The body is (args, kwargs, {"callbacks": ..., "errbacks": ..., "chain": ..., "chord": ...}). Cutting at that first key works for pickle and
 * MessagePack too, which this command cannot parse. */
static struct span without_workflow(struct span body)
{
	const struct span key = span_str("callbacks");
	for (size_t end = body.len; end >= key.len; end--)
		if (span_eq(span_sub(body, end - key.len, key.len), key))
			return span_sub(body, 0, end - key.len);
	return body;
}

bool celery_body(struct span payload, struct buf *out, struct span *arguments)
{
	*arguments = span_of(NULL, 0);

	static const char key[] = "\"body_encoding\"";
	if (payload.len == 0 || !memmem(payload.data, payload.len, key, sizeof key - 1)) /* so that other payloads are not parsed */
		return false;

	json_t *envelope = json_loadb((const char *)payload.data, payload.len, JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL, NULL);
	const json_t *body = json_object_get(envelope, "body");
	const bool is_encoded = json_is_string(body) && strcmp(cli_text(json_object_get(envelope, "properties"), "body_encoding"), "base64") == 0;
	const bool is_decoded = is_encoded && base64_decode(span_of(json_string_value(body), json_string_length(body)), out);
	const bool is_protocol_2 = json_object_get(json_object_get(envelope, "headers"), "task") != NULL;
	json_decref(envelope);

	if (!is_decoded)
		out->len = 0;
	else if (is_protocol_2)
		*arguments = without_workflow(buf_span(out));
	return is_decoded;
}
