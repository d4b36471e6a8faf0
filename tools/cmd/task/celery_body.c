/* tools/cmd/task/celery_body.c: see celery_body.h. */
#include "celery_body.h"

#include "tools/cmd/cli.h"
#include "tools/cmd/output/base64.h"

bool celery_body(struct span payload, struct buf *out)
{
	static const char key[] = "\"body_encoding\"";
	if (payload.len == 0 || !memmem(payload.data, payload.len, key, sizeof key - 1)) /* so that other payloads are not parsed */
		return false;

	json_t *envelope = json_loadb((const char *)payload.data, payload.len, JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL, NULL);
	const json_t *body = json_object_get(envelope, "body");
	const bool is_encoded = json_is_string(body) && strcmp(cli_text(json_object_get(envelope, "properties"), "body_encoding"), "base64") == 0;
	const bool is_decoded = is_encoded && base64_decode(span_of(json_string_value(body), json_string_length(body)), out);
	json_decref(envelope);

	if (!is_decoded)
		out->len = 0;
	return is_decoded;
}
