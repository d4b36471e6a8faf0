/* clientlib/client/payload.c: payloads as those see them who receive them: inline, blob or reference, read in one way. In the flow:
 * callback -> hlk_payload_of -> PAYLOAD -> blob_get.c. */
#include "blob_impl.h"

/* Strings of a verified FlatBuffer end in a zero byte that is part of the buffer. */
static const char *text_of(struct span s)
{
	return s.data ? (const char *)s.data : "";
}

bool blob_of_descriptor(struct span bytes, struct hlk_blob *out)
{
	struct blob_ref blob;
	char text[128];
	if (payload_check("payload", PAYLOAD_BLOB, bytes, text) != ERR_OK)
		return false;

	blob_ref_read(bytes, &blob);
	memcpy(out->digest, blob.digest, sizeof out->digest);
	out->size = blob.size;
	return true;
}

/* A blob that was downloaded by default stays a blob here, because released programs keep that value beyond its message. */
static void describe_inline(struct hlk *c, struct hlk_payload *p)
{
	const struct hlk_blob *blob = fetch_seen_inline(c, p->data);
	if (!blob)
		blob = arrivals_blob_of(c, p->data);
	if (!blob || blob->size != p->size)
		return;

	p->kind = HLK_BLOB;
	p->blob = *blob;
}

int hlk_payload_of(struct hlk *c, enum hlk_payload_kind kind, const void *payload, size_t size, struct hlk_payload *out)
{
	struct span bytes = span_of(payload, size);
	struct buf *kept = c->loop->shared.on && per_thread()->library ? &per_thread()->reference : &c->blobs.reference;
	struct payload_reference r;
	char text[128];
	enum err e = payload_check("payload", (uint8_t)kind, bytes, text);
	*out = (struct hlk_payload){ .kind = kind, .size = size, .data = payload };
	if (e != ERR_OK)
		return error_set(c, HLK_MALFORMED, "%s", text);
	if (kind == HLK_INLINE) {
		describe_inline(c, out);
		return HLK_OK;
	}
	out->data = NULL;
	if (kind == HLK_BLOB) {
		(void)blob_of_descriptor(bytes, &out->blob);
		out->size = out->blob.size;
		fetch_seen(c, &out->blob);
		c->arrivals.unread_size = 0;
		return HLK_OK;
	}
	kept->len = 0;
	buf_append(kept, payload, size); /* aligned there */
	e = payload_reference_decode(buf_span(kept), &r, text);
	ENSURE(e == ERR_OK);
	out->size = r.size;
	out->reference = (struct hlk_reference){ .scheme = text_of(r.scheme), .key = text_of(r.key), .etag = text_of(r.etag),
						 .type = text_of(r.type), .size = r.size, .fingerprint = r.fingerprint };
	return HLK_OK;
}

int hlk_payload_expect(struct hlk *c, const struct hlk_payload *payload, const char *type)
{
	const char *is = payload->reference.type ? payload->reference.type : "";
	if (payload->kind != HLK_REFERENCE || strcmp(is, type) == 0)
		return HLK_OK;
	return error_set(c, HLK_SCHEMA_MISMATCH, "the payload refers to type %.120s, but %.120s was expected", *is ? is : "(none)", type);
}

/* ---- reading ---- */

/* Bytes that are here already go through the same sinks: a transfer that asks nobody. */
static int local_get(struct hlk *c, struct span bytes, const struct blob_origin *origin, const struct hlk_blob_sink *sink,
		     hlk_blob_fn *fn, void *ctx, uint32_t *transfer_out)
{
	uint32_t id;
	struct hlk_blob_sink whole = *sink;
	whole.resume = false;
	const int code = hlk_blob_get(c, origin->blob.digest, &whole, fn, ctx, &id);
	if (code != HLK_OK)
		return code;

	struct transfer *t = blob_find(c, id);
	uint64_t end = t->end ? MIN_OF(t->end, bytes.len) : bytes.len;
	const struct msg_blob_data data = { .offset = t->offset, .total = bytes.len, .end = true, .media_type = span_str(origin->media_type),
					    .size = (uint32_t)(end - MIN_OF(end, t->offset)) };
	t->state = TRANSFER_ASKED;
	t->credit = bytes.len;
	t->manual = true;
	t->whole = false; /* the digest needs no check */
	get_data(c, t, &data, span_sub(bytes, data.size ? (size_t)t->offset : 0, data.size));
	if (transfer_out)
		*transfer_out = id;
	return HLK_OK;
}

/* A stream can outlast the message that has the bytes, so it needs a copy. Slow streams must not pile those up without a limit. */
static bool has_room_for_copy(const struct hlk *c, size_t size)
{
	uint64_t total = size;
	for (const struct transfer *t = c->blobs.first; t; t = t->next)
		total += t->copy.len;
	return total <= c->download_max;
}

/* A blob that is still in memory is not downloaded again. */
static int blob_payload_get(struct hlk *c, const struct hlk_blob *blob, const struct hlk_blob_sink *sink, hlk_blob_fn *fn, void *ctx,
			    uint32_t *transfer_out)
{
	struct span bytes;
	const struct blob_origin *origin = fetch_in_memory(c, blob, &bytes);
	if (!origin)
		origin = arrivals_in_memory(c, blob, &bytes);
	if (origin && !sink->write)
		return local_get(c, bytes, origin, sink, fn, ctx, transfer_out);

	uint32_t id;
	const int code = blob_get_payload(c, blob, sink, fn, ctx, &id);
	if (code != HLK_OK)
		return code;

	if (origin && sink->offset < bytes.len && has_room_for_copy(c, bytes.len))
		get_from_copy(c, blob_find(c, id), bytes, origin->media_type);
	if (transfer_out)
		*transfer_out = id;
	return HLK_OK;
}

static int inline_get(struct hlk *c, const struct hlk_payload *p, const struct hlk_blob_sink *sink, hlk_blob_fn *fn, void *ctx,
		      uint32_t *transfer_out)
{
	struct blob_origin named = { .blob.size = 0 };
	const int code = hlk_blob_name(&(struct hlk_blob_source){ .data = p->data, .size = (size_t)p->size }, &named.blob, &c->error);
	return code == HLK_OK ? local_get(c, span_of(p->data, (size_t)p->size), &named, sink, fn, ctx, transfer_out) : code;
}

int hlk_payload_get(struct hlk *c, const struct hlk_payload *p, const struct hlk_blob_sink *sink, hlk_blob_fn *fn, void *ctx,
		    uint32_t *transfer_out)
{
	if (p->kind == HLK_BLOB)
		return blob_payload_get(c, &p->blob, sink, fn, ctx, transfer_out);
	if (p->kind == HLK_INLINE)
		return inline_get(c, p, sink, fn, ctx, transfer_out);
	return error_set(c, HLK_UNSUPPORTED, "the payload is a reference to %.60s:%.200s, which this library cannot open",
			 p->reference.scheme ? p->reference.scheme : "", p->reference.key ? p->reference.key : "");
}

static int get_wait(struct hlk *c, const struct hlk_payload *p, const struct hlk_blob_sink *sink, int timeout_ms, struct blob_waited *w)
{
	uint32_t transfer = 0;
	struct transit_timer timer = transit_timer_of_call(c, timeout_ms);
	int code = client_may_wait(c);
	if (code == HLK_OK)
		code = hlk_payload_get(c, p, sink, blob_wait_done, w, &transfer);
	return code == HLK_OK ? blob_wait(c, transfer, w, &timer, "payload") : code;
}

int hlk_payload_read_wait(struct hlk *c, const struct hlk_payload *payload, size_t max, int timeout_ms, const void **data_out,
			  size_t *size_out)
{
	struct blob_waited w = { .done = false };
	const struct hlk_blob_sink sink = { .max = max };
	int code = get_wait(c, payload, &sink, timeout_ms, &w);
	*data_out = code == HLK_OK ? w.result.data : NULL;
	*size_out = code == HLK_OK ? w.result.size : 0;
	return code;
}

int hlk_payload_file_wait(struct hlk *c, const struct hlk_payload *payload, const char *path, int timeout_ms)
{
	struct blob_waited w = { .done = false };
	const struct hlk_blob_sink sink = { .path = path };
	return get_wait(c, payload, &sink, timeout_ms, &w);
}

/* ---- digests as text ---- */

void hlk_digest_print(const uint8_t digest[HLK_DIGEST_BYTES], char out[HLK_DIGEST_TEXT])
{
	hex_print(digest, HLK_DIGEST_BYTES, out);
}

static int hex(char x)
{
	return x >= '0' && x <= '9' ? x - '0' : x >= 'a' && x <= 'f' ? x - 'a' + 10 : x >= 'A' && x <= 'F' ? x - 'A' + 10 : -1;
}

int hlk_digest_parse(const char *text, uint8_t out[HLK_DIGEST_BYTES])
{
	static const char prefix[] = "sha256:";
	if (strncmp(text, prefix, sizeof prefix - 1) == 0)
		text += sizeof prefix - 1;
	if (strlen(text) != 2 * HLK_DIGEST_BYTES)
		return HLK_INVALID_INPUT;
	for (int i = 0; i < HLK_DIGEST_BYTES; i++) {
		int high = hex(text[2 * i]), low = hex(text[2 * i + 1]);
		if (high < 0 || low < 0)
			return HLK_INVALID_INPUT;
		out[i] = (uint8_t)(high << 4 | low);
	}
	return HLK_OK;
}
