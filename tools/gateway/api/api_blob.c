/* tools/gateway/api/api_blob.c: bytes of any size, from a body to the broker and from the broker into an answer.
 *
 * 1. About WINDOW_BYTES of each are in memory: the faster side waits for the slower one. A download has only NARROW_BYTES while
 *    others use the memory for that (outgoing.h). It does not wait for them, because they may take hours.
 * 2. The last byte of a download leaves when the digest has been checked: an answer that is whole is right. */
#include "tools/gateway/visit.h"
#include "tools/cmd/input.h"

enum { WINDOW_BYTES = 1 << 20, NARROW_BYTES = 64 << 10 };

static bool digest_read(struct visit *v, const char *text, uint8_t digest[HLK_DIGEST_BYTES])
{
	if (hlk_digest_parse(text, digest) != HLK_OK)
		request_refuse(v->r, 0, HLK_INVALID_INPUT, "invalid digest \"%.80s\": expected 64 hexadecimal digits", text);
	return visit_open(v);
}

/* ---- up ---- */

static int64_t on_read(void *ctx, uint64_t offset, void *out, size_t room)
{
	struct visit *v = ctx;
	struct buf *body = &v->r->body;
	if (!visit_open(v) || offset != v->moved)
		return -1;
	size_t size = MIN_OF(room, body->len);
	if (size == 0)
		return v->r->read ? 0 : HLK_BLOB_LATER;
	memcpy(out, body->data, size);
	buf_consume(body, size);
	if (body->len == 0) /* only its length counts against --bodies-max */
		buf_free(body);
	v->moved += size;
	if (v->stalled)
		request_read_on(v->r);
	v->stalled = false;
	return (int64_t)size;
}

static void on_stored(struct hlk *c, const struct hlk_blob_done *done, void *ctx)
{
	struct visit *v = ctx;
	(void)c;
	v->moved = 0;
	visit_drop_body(v);
	request_because(v->r, cause_named(done->reason, done->subject));
	if (done->code == HLK_TRANSIENT)
		visit_refuse(v, HLK_UNAVAILABLE, "the connection to the broker was lost during the upload; send it again");
	else if (done->code != HLK_OK)
		visit_refuse(v, done->code, done->text);
	else if (visit_open(v))
		v->send(v, &(struct hlk_payload){ .kind = HLK_BLOB, .size = done->blob.size, .blob = done->blob });
	visit_release(v);
}

void payload_upload(struct visit *v)
{
	struct hlk_blob_source source = { .read = on_read, .read_ctx = v, .media_type = request_header(v->r, "Content-Type") };
	json_t *text = json_string(source.media_type);
	if (!text || header_names(v->r, "Content-Type", "x-www-form-urlencoded")) /* what curl says where nobody has said anything */
		source.media_type = NULL;
	json_decref(text);
	if (visit_alone(v))
		(void)visit_began(v, hlk_blob_put(v->hlk, &source, on_stored, v, &v->transfer));
}

static size_t piece_take(struct request *r, struct span bytes)
{
	struct visit *v = r->ctx;
	uint64_t window = MIN_OF(r->g->body_max, (uint64_t)(v->inline_max ? v->inline_max : WINDOW_BYTES));
	size_t size = (size_t)MIN_OF(bytes.len, window + 1 - r->body.len);
	if ((size == 0 && bytes.len > 0) || !visit_keep(v, span_sub(bytes, 0, size)))
		return 0;
	if (v->transfer) {
		(void)hlk_flush(v->hlk);
	} else if (r->body.len > window && !v->is_large) {
		v->is_large = true;
		(v->before_upload ? v->before_upload : payload_upload)(v);
	} else if (bytes.len == 0 && !v->is_large) {
		v->send(v, &(struct hlk_payload){ .kind = HLK_INLINE, .size = r->body.len, .data = r->body.data });
		visit_drop_body(v);
	}
	return size;
}

/* It stalls only with a full window, so on_read is certain to end that. */
static size_t on_piece(struct request *r, struct span bytes)
{
	struct visit *v = r->ctx;
	size_t at = 0, size;
	do {
		size = piece_take(r, span_sub(bytes, at, bytes.len - at));
		at += size;
	} while (size > 0 && at < bytes.len && !r->status);
	v->stalled = at < bytes.len;
	return at;
}

static size_t on_discarded(struct request *r, struct span bytes)
{
	struct visit *v = r->ctx;
	if (bytes.len == 0)
		v->send(v, NULL);
	return bytes.len;
}

void payload_discard(struct visit *v)
{
	visit_drop_body(v);
	v->r->piece = on_discarded;
	if (v->r->read)
		v->send(v, NULL);
	else
		request_read_on(v->r);
}

/* A message names a blob by digest and size. The size comes with its first byte. */
static size_t on_no_body(struct request *r, struct span bytes)
{
	struct visit *v = r->ctx;
	uint8_t digest[HLK_DIGEST_BYTES];
	if (bytes.len > 0)
		visit_refuse(v, HLK_INVALID_INPUT, "give either blob= or a body, not both");
	else if (digest_read(v, args_text(&v->query.args, "blob"), digest))
		(void)visit_began(v, hlk_blob_get(v->hlk, digest, &(struct hlk_blob_sink){ .length = 1 }, on_stored, v, NULL));
	return bytes.len;
}

void payload_receive(struct visit *v, void (*send)(struct visit *v, const struct hlk_payload *payload))
{
	v->send = send;
	v->r->piece = args_given(&v->query.args, "blob") ? on_no_body : on_piece;
}

static void tell_digest(struct visit *v, const struct hlk_payload *payload)
{
	char digest[HLK_DIGEST_TEXT];
	hlk_digest_print(payload->blob.digest, digest);
	visit_locate(v, "blobs", digest);
	request_answer_json(v->r, 200, json_pack("{sssosb}", "digest", digest, "size", cli_integer(payload->size), "known", false));
}

void blob_post(struct request *r)
{
	struct visit *v = visit_new(r, sizeof *v);
	if (!v)
		return;
	v->send = tell_digest;
	r->piece = on_piece;
	payload_upload(v);
}

/* ---- down ---- */

void as_attachment(struct request *r)
{
	request_add_header(r, "Content-Disposition", "attachment");
	request_add_header(r, "Cache-Control", "no-store");
}

static uint32_t window_of(const struct visit *v) { return v->window.bytes > 0 ? WINDOW_BYTES : NARROW_BYTES; }

/* Returns how much the window has grown. */
static uint32_t widen(struct visit *v)
{
	const uint32_t before = window_of(v);
	if (v->window.bytes == 0 && outgoing_is_half_free(v->r->source))
		outgoing_set(&v->window, v->r->source, 2 * (uint64_t)WINDOW_BYTES); /* it passes through two buffers */
	return window_of(v) - before;
}

static void on_drained(struct request *r)
{
	struct visit *v = r->ctx;
	if (v->moved > 0)
		(void)hlk_blob_more(v->hlk, v->transfer, (uint32_t)v->moved + widen(v));
	v->moved = 0;
}

static int on_write(struct hlk *c, uint64_t offset, const void *data, size_t size, void *ctx)
{
	struct visit *v = ctx;
	(void)c, (void)offset;
	buf_append(&v->r->body, data, size);
	v->moved += size;
	return HLK_OK;
}

/* What has come waits in the place of the body. */
static void pass_on(struct request *r, uint64_t total, size_t held_back)
{
	size_t size = r->body.len - MIN_OF(r->body.len, held_back);
	if (!r->status) {
		as_attachment(r);
		r->drained = on_drained;
		request_stream(r, 200, TYPE_BYTES, total);
	}
	request_write(r, span_of(r->body.data, size));
	buf_consume(&r->body, size);
}

static void on_progress(struct hlk *c, uint32_t transfer, uint64_t done, uint64_t total, void *ctx)
{
	struct visit *v = ctx;
	(void)c, (void)transfer;
	if (done > 0 && total > window_of(v))
		pass_on(v->r, total, 1);
}

static void on_fetched(struct hlk *c, const struct hlk_blob_done *done, void *ctx)
{
	struct visit *v = ctx;
	(void)c;
	if (done->code != HLK_OK) {
		visit_refuse(v, done->code == HLK_INTEGRITY_MISMATCH ? HLK_DAMAGED : done->code, done->text);
	} else if (visit_open(v)) {
		pass_on(v->r, done->blob.size, 0);
		request_end(v->r, true);
	}
	visit_release(v);
}

static void download(struct visit *v, const uint8_t digest[HLK_DIGEST_BYTES])
{
	(void)widen(v);
	const struct hlk_blob_sink sink = { .write = on_write, .write_ctx = v, .progress = on_progress, .progress_ctx = v,
					    .window = window_of(v), .manual_credit = true };
	v->expects = false;
	visit_drop_body(v);
	if (visit_alone(v))
		(void)visit_began(v, hlk_blob_get(v->hlk, digest, &sink, on_fetched, v, &v->transfer));
}

void payload_answer(struct visit *v, enum hlk_payload_kind kind, struct span bytes)
{
	struct hlk_payload payload;
	if (kind == HLK_INLINE) {
		as_attachment(v->r);
		request_answer(v->r, 200, TYPE_BYTES, bytes);
	} else if (kind == HLK_BLOB && hlk_payload_of(v->hlk, kind, bytes.data, bytes.len, &payload) == HLK_OK) {
		download(v, payload.blob.digest);
	} else {
		json_t *document = json_object();
		input_describe(v->hlk, document, "reference", kind, bytes.data, bytes.len);
		request_answer_json(v->r, 200, document);
	}
}

void blob_fetch(struct request *r)
{
	uint8_t digest[HLK_DIGEST_BYTES];
	struct visit *v = visit_new(r, sizeof *v);
	if (v && digest_read(v, r->names[0], digest))
		download(v, digest);
}
