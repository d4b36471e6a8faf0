/* tools/gateway/api/large_payload.c: see large_payload.h. */
#include "large_payload.h"

#include <microhttpd.h>

#include "tools/cmd/output/base64.h"
#include "tools/cmd/output/json_text.h"

enum { SLICE_BYTES = 3 << 12 /* base64 pads any size that is no multiple of 3 */, WRITE_BYTES = 64 << 10 };

void large_payload_set(struct large_payload *p, struct request *r, json_t *document, struct span bytes)
{
	p->bytes = malloc(bytes.len);
	ENSURE(p->bytes != NULL);
	memcpy(p->bytes, bytes.data, bytes.len);
	p->size = bytes.len;
	outgoing_set(&p->memory, r->source, bytes.len + WRITE_BYTES);

	p->is_base64 = !json_text_is_utf8(bytes);
	if (p->is_base64)
		cli_set(document, "payload_base64", json_true());
	cli_set(document, "payload", json_string(""));
}

/* Replaces the text that was sent by the next slice of the payload, or by the tail. */
static void refill(struct large_payload *p)
{
	const struct span slice = span_of(p->bytes + p->encoded, MIN_OF(p->size - p->encoded, (size_t)SLICE_BYTES));
	p->text.len = p->sent = 0;
	p->encoded += slice.len;

	if (p->is_base64)
		base64_encode(slice, &p->text);
	else
		json_text_escape(slice, &p->text);

	if (p->encoded == p->size) {
		buf_append(&p->text, p->tail.data, p->tail.len);
		p->tail.len = 0;
	}
}

static ssize_t on_room(void *ctx, uint64_t at, char *to, size_t room)
{
	struct large_payload *p = ctx;
	size_t filled = 0;
	(void)at;

	while (filled < room && (p->sent < p->text.len || p->encoded < p->size)) {
		if (p->sent == p->text.len)
			refill(p);

		const size_t size = MIN_OF(room - filled, p->text.len - p->sent);
		memcpy(to + filled, p->text.data + p->sent, size);
		p->sent += size;
		filled += size;
	}
	return filled > 0 ? (ssize_t)filled : MHD_CONTENT_READER_END_WITH_ERROR;
}

void large_payload_answer(struct large_payload *p, struct request *r, const json_t *document)
{
	const size_t between_quotes = json_text_append_object(document, "payload", &p->text) + 1;
	buf_append(&p->text, "\n", 1);

	const size_t payload_size = p->is_base64 ? base64_size(p->size) : json_text_escaped_size(span_of(p->bytes, p->size));
	const size_t size = p->text.len + payload_size;
	buf_append(&p->tail, p->text.data + between_quotes, p->text.len - between_quotes);
	p->text.len = between_quotes;

	request_answer_json_from(r, MHD_create_response_from_callback(size, WRITE_BYTES, on_room, p, NULL));
}

void large_payload_free(struct large_payload *p)
{
	outgoing_end(&p->memory);
	free(p->bytes);
	buf_free(&p->text);
	buf_free(&p->tail);
	*p = (struct large_payload){ 0 };
}
