/* wire/msg/codec_hot.c: builds the frames that flow by the million straight from fixed templates. In the flow:
 * session, deliver -> ENCODE -> socket.
 *
 * A FlatBuffer made by hand: root offset, vtable, table with every field present in one fixed place, then the
 * vectors. Only lengths, offsets and values change, so building is a few stores and copies. The payload pieces
 * are copied and checksummed in the same pass, then the crc is put into the meta part in front of them.
 *
 * 1. What is built here is valid for the official Verifier and reads the same as if the official library had
 *    built it; fuzz/fuzz_codec_diff.cc compares the two.
 * 2. Vectors start 8-aligned in the frame, so that the receiver can borrow structs and nested heads in place.
 * 3. A template's vtable speaks for the template's own layout: each position is asserted below. */
#include "wire/base/crc32c.h"
#include "frame_header.h"
#include "codec.h"

/* The start of a meta part whose table is behind a vtable of `fields` fields. `pad` keeps 64-bit fields aligned. */
#define TEMPLATE_HEAD(fields, padding) \
	uint32_t root;                 \
	uint16_t vtable[2 + (fields)]; \
	uint8_t pad[padding];          \
	int32_t table

struct submit_meta {
	TEMPLATE_HEAD(9, 2);
	uint64_t producer, first_seq, resolved_below;
	uint32_t head, sizes, crc;
	uint8_t confirm, end[3];
	uint32_t keys, flow_keys; /* a frame with neither ends before these */
};
struct confirms_meta {
	TEMPLATE_HEAD(3, 6);
	uint64_t producer;
	uint32_t runs, text;
};
struct confirms_wait_meta { /* the same, of a refusal that says how long to wait, or of duplicates with another payload */
	TEMPLATE_HEAD(5, 2);
	uint64_t producer;
	uint32_t runs, text, retry_after_ms;
	uint8_t payload_differs, end[3];
};
struct credit_meta {
	TEMPLATE_HEAD(1, 2);
	uint32_t items;
};
struct deliver_meta {
	TEMPLATE_HEAD(10, 0);
	uint32_t entry, epoch, lease_ms, head, queue, items, crc, yields, once, principal;
};
struct deliver_start_meta { /* the same, with terms for the start or with flow keys */
	uint32_t root;
	uint16_t vtable[2 + 18];
	int32_t table; /* 16 bytes further on, so vectors are aligned in the same way */
	uint32_t same[10], expires_ms;
	uint8_t start_first, await_start, last_attempt, start_alone;
	uint32_t flow_keys;
};
struct checked_meta { /* UPDATES, REPORT */
	TEMPLATE_HEAD(2, 0);
	uint32_t items, crc;
};
struct results_meta {
	TEMPLATE_HEAD(3, 2);
	uint32_t items, crc, kinds;
};
struct results_gone_meta { /* the same, where some are not kept */
	TEMPLATE_HEAD(4, 0);
	uint32_t items, crc, kinds, gone;
};
struct reported_meta {
	TEMPLATE_HEAD(2, 0);
	uint32_t items, text;
};
struct reported_wait_meta {
	TEMPLATE_HEAD(3, 2);
	uint32_t items, text, retry_after_ms;
};

#define TABLE(type) offsetof(struct type, table)
#define FIELD(type, name) ((uint16_t)(offsetof(struct type, name) - TABLE(type)))
/* The constant part: where the table is, how long vtable and table are, and how far back the vtable is. */
#define CONSTANTS(type, field_count, ...)                                                        \
	.root = TABLE(type),                                                                     \
	.vtable = { 4 + 2 * (field_count), sizeof(struct type) - TABLE(type), __VA_ARGS__ },     \
	.table = (int32_t)(TABLE(type) - offsetof(struct type, vtable))
#define NO_HOLES(type, size) \
	_Static_assert(sizeof(struct type) == (size) && offsetof(struct type, vtable) == 4, "template layout")
NO_HOLES(submit_meta, 80);
NO_HOLES(confirms_meta, 40);
NO_HOLES(confirms_wait_meta, 48);
NO_HOLES(reported_wait_meta, 32);
NO_HOLES(credit_meta, 20);
NO_HOLES(deliver_meta, 72);
NO_HOLES(deliver_start_meta, 100);
NO_HOLES(checked_meta, 24);
NO_HOLES(results_meta, 32);
NO_HOLES(results_gone_meta, 36);
NO_HOLES(reported_meta, 24);
_Static_assert(offsetof(struct submit_meta, producer) == 32 && TABLE(submit_meta) == 28, "8-aligned fields");
_Static_assert(offsetof(struct confirms_wait_meta, producer) == 24 && TABLE(confirms_wait_meta) == 20, "8-aligned fields");
_Static_assert(offsetof(struct confirms_meta, producer) == 24 && TABLE(confirms_meta) == 20, "8-aligned fields");

/* A frame under construction, in room that was reserved behind the end of `out`. */
struct hot {
	struct buf *out;
	enum frame_kind kind;
	uint8_t *frame;
	size_t meta, len, room; /* counted from `frame` */
};

/* Most sizes are constants, so inlining turns calls of memcpy and memset into a few stores, and keeps a struct hot in registers. */
#define INLINED __attribute__((always_inline)) static inline

/* What a vector needs besides its items: up to 7 bytes of gap, its length and a terminator. */
enum { VECTOR_EXTRA = 12, VECTORS_MAX = 6, PADDING = 8 };

/* `more` is the size of all items, strings and payloads that follow the template. */
INLINED struct hot hot_begin(struct buf *out, enum frame_kind kind, const void *template, size_t template_size, size_t more)
{
	const size_t len = LIMIT_FRAME_HEADER + template_size;
	const size_t room = size_add(len + (size_t)VECTORS_MAX * VECTOR_EXTRA + (size_t)2 * PADDING, more);
	buf_reserve(out, room);

	const struct hot h = { .out = out, .kind = kind, .frame = out->data + out->len, .meta = LIMIT_FRAME_HEADER, .len = len, .room = room };
	memcpy(h.frame + h.meta, template, template_size);
	return h;
}

/* The end of the frame, where so many bytes are about to be written. */
INLINED uint8_t *hot_end(const struct hot *h, size_t bytes)
{
	ENSURE(bytes <= h->room - h->len);
	return h->frame + h->len;
}

INLINED void put_u32(const struct hot *h, size_t at, uint32_t value)
{
	memcpy(h->frame + h->meta + at, &value, sizeof value);
}

/* Appends a vector whose first byte is 8-aligned, and points the field at `field` (of the template) to it.
 * `tail` zero bytes follow: a string's terminator. */
INLINED void put_vector(struct hot *h, size_t field, const void *items, size_t count, size_t item_size, size_t tail)
{
	const size_t bytes = size_mul(count, item_size), gap = (4 - h->len) % 8;
	const uint32_t length = (uint32_t)count;
	uint8_t *at = hot_end(h, size_add(VECTOR_EXTRA, bytes));
	put_u32(h, field, (uint32_t)(h->len + gap - h->meta - field));
	h->len += gap + sizeof length + bytes + tail;

	memset(at, 0, PADDING);
	memcpy(at + gap, &length, sizeof length);
	at += gap + sizeof length;
	memset(at + bytes, 0, tail);
	if (item_size > 1 && count == 1)
		memcpy(at, items, item_size);
	else if (bytes > 0)
		memcpy(at, items, bytes);
}

INLINED void put_string(struct hot *h, size_t field, struct span text)
{
	put_vector(h, field, text.data, text.len, 1, 1);
}

INLINED void put_padding(struct hot *h)
{
	memset(hot_end(h, PADDING), 0, PADDING);
	h->len += -h->len % PADDING;
}

static size_t bytes_in(const struct span *pieces, uint32_t count)
{
	size_t bytes = 0;
	for (uint32_t i = 0; i < count; i++)
		bytes = size_add(bytes, pieces[i].len);
	ENSURE(bytes <= LIMIT_FRAME_PAYLOAD);
	return bytes;
}

/* Appends the payload part, and adds the frame to `out`. Returns the place of the payload. */
INLINED struct span finish(struct hot *h, const struct span *pieces, uint32_t count, size_t expected)
{
	put_padding(h);
	const size_t meta_end = h->len;

	for (uint32_t i = 0; i < count; i++) {
		if (pieces[i].len > 0)
			memcpy(hot_end(h, pieces[i].len), pieces[i].data, pieces[i].len);
		h->len += pieces[i].len;
	}
	ENSURE(h->len - meta_end == expected);
	if (count > 0)
		put_padding(h);

	ENSURE(meta_end - LIMIT_FRAME_HEADER <= LIMIT_META_BYTES && h->len <= LIMIT_FRAME_BYTES);
	const struct header header = { .size = (uint32_t)(h->len - LIMIT_FRAME_HEADER), .kind = (uint16_t)h->kind,
				       .meta_size = (uint32_t)(meta_end - LIMIT_FRAME_HEADER) };
	memcpy(h->frame, &header, sizeof header);
	h->out->len += h->len;
	return span_of(h->frame + meta_end, expected);
}

/* The same, with its checksum at `crc_field` of the meta part. */
INLINED void put_payload(struct hot *h, size_t crc_field, const struct span *pieces, uint32_t count, size_t expected)
{
	put_u32(h, crc_field, crc32c(0, finish(h, pieces, count, expected)));
}

INLINED void finish_without_payload(struct hot *h)
{
	(void)finish(h, NULL, 0, 0);
}

void msg_encode_submit(struct buf *out, const struct msg_submit *m, const struct span *payload,
		       uint32_t payload_count)
{
	ENSURE(m->sizes.count >= 1 && m->sizes.count <= LIMIT_FRAME_ITEMS);
	ENSURE(m->head.len <= LIMIT_HEAD_BYTES);
	size_t expected = 0;
	for (uint32_t i = 0; i < m->sizes.count; i++)
		expected += m->sizes.at[i];
	size_t bytes = bytes_in(payload, payload_count);
	struct submit_meta t = {
		CONSTANTS(submit_meta, 9, FIELD(submit_meta, producer), FIELD(submit_meta, first_seq),
			  FIELD(submit_meta, resolved_below), FIELD(submit_meta, confirm),
			  FIELD(submit_meta, head), FIELD(submit_meta, sizes), FIELD(submit_meta, crc)),
		.producer = m->producer,
		.first_seq = m->first_seq,
		.resolved_below = m->resolved_below,
		.confirm = m->confirm,
	};
	size_t size = sizeof t;
	const size_t key_bytes = m->keys.len + m->flow_keys.len;
	t.vtable[9] = m->keys.len > 0 ? FIELD(submit_meta, keys) : 0;
	t.vtable[10] = m->flow_keys.len > 0 ? FIELD(submit_meta, flow_keys) : 0;
	if (key_bytes == 0) { /* the same bytes as before there were these fields */
		size = offsetof(struct submit_meta, keys);
		t.vtable[0] -= 4;
		t.vtable[1] = FIELD(submit_meta, keys);
	}
	struct hot h = hot_begin(out, FRAME_SUBMIT, &t, size, m->head.len + 4u * m->sizes.count + key_bytes + bytes);
	put_vector(&h, offsetof(struct submit_meta, head), m->head.data, m->head.len, 1, 0);
	put_vector(&h, offsetof(struct submit_meta, sizes), m->sizes.at, m->sizes.count, 4, 0);
	if (m->keys.len > 0)
		put_vector(&h, offsetof(struct submit_meta, keys), m->keys.data, m->keys.len, 1, 0);
	if (m->flow_keys.len > 0)
		put_vector(&h, offsetof(struct submit_meta, flow_keys), m->flow_keys.data, m->flow_keys.len, 1, 0);
	put_payload(&h, offsetof(struct submit_meta, crc), payload, payload_count, expected);
}

static void encode_confirms_wait(struct buf *out, const struct msg_confirms *m)
{
	struct confirms_wait_meta t = {
		CONSTANTS(confirms_wait_meta, 5, FIELD(confirms_wait_meta, producer), FIELD(confirms_wait_meta, runs),
			  FIELD(confirms_wait_meta, text), FIELD(confirms_wait_meta, retry_after_ms),
			  FIELD(confirms_wait_meta, payload_differs)),
		.producer = m->producer, .retry_after_ms = m->retry_after_ms, .payload_differs = m->payload_differs,
	};
	if (!m->payload_differs) { /* as before there was this field */
		t.vtable[0] -= 2;
		t.vtable[6] = 0;
	}
	if (m->text.len == 0)
		t.vtable[4] = 0; /* absent */
	struct hot h = hot_begin(out, FRAME_CONFIRMS, &t, sizeof t,
				 sizeof(struct confirm_run) * m->run_count + m->text.len);
	put_vector(&h, offsetof(struct confirms_wait_meta, runs), m->runs, m->run_count, sizeof(struct confirm_run), 0);
	if (m->text.len > 0)
		put_string(&h, offsetof(struct confirms_wait_meta, text), m->text);
	finish_without_payload(&h);
}

void msg_encode_confirms(struct buf *out, const struct msg_confirms *m)
{
	ENSURE(m->run_count <= LIMIT_FRAME_ITEMS);
	if (m->cause.reason.len > 0) {
		encode_confirms_with_cause(out, m);
		return;
	}
	if (m->retry_after_ms > 0 || m->payload_differs) {
		encode_confirms_wait(out, m);
		return;
	}
	struct confirms_meta t = {
		CONSTANTS(confirms_meta, 3, FIELD(confirms_meta, producer), FIELD(confirms_meta, runs),
			  FIELD(confirms_meta, text)),
		.producer = m->producer,
	};
	if (m->text.len == 0)
		t.vtable[4] = 0; /* absent */
	struct hot h = hot_begin(out, FRAME_CONFIRMS, &t, sizeof t,
				 sizeof(struct confirm_run) * m->run_count + m->text.len);
	put_vector(&h, offsetof(struct confirms_meta, runs), m->runs, m->run_count, sizeof(struct confirm_run), 0);
	if (m->text.len > 0)
		put_string(&h, offsetof(struct confirms_meta, text), m->text);
	finish_without_payload(&h);
}

void msg_encode_credit(struct buf *out, const struct msg_credit *m)
{
	ENSURE(m->count <= LIMIT_FRAME_ITEMS);
	const struct credit_meta t = { CONSTANTS(credit_meta, 1, FIELD(credit_meta, items)) };
	struct hot h = hot_begin(out, FRAME_CREDIT, &t, sizeof t, sizeof(struct credit_item) * m->count);
	put_vector(&h, offsetof(struct credit_meta, items), m->items, m->count, sizeof(struct credit_item), 0);
	finish_without_payload(&h);
}

/* Begins the frame with the longer template. The result's `meta` is moved so that the offsets of struct deliver_meta apply. */
static struct hot begin_deliver_start(struct buf *out, const struct msg_deliver *m, const struct deliver_meta *plain, size_t more)
{
	struct deliver_start_meta t = {
		CONSTANTS(deliver_start_meta, 15, [12] = FIELD(deliver_start_meta, start_first), FIELD(deliver_start_meta, expires_ms),
			  FIELD(deliver_start_meta, await_start), FIELD(deliver_start_meta, flow_keys), FIELD(deliver_start_meta, last_attempt)),
		.start_first = m->start_first,
		.await_start = m->await_start,
		.last_attempt = m->last_attempt,
		.expires_ms = m->expires_ms,
	};
	memcpy(&t.vtable[2], &plain->vtable[2], sizeof plain->vtable - 4);
	memcpy(t.same, (const uint8_t *)plain + offsetof(struct deliver_meta, entry), sizeof t.same);
	if (m->start_alone) { /* otherwise the frame is as before there was this field */
		t.vtable[0] += 2;
		t.vtable[17] = FIELD(deliver_start_meta, start_alone);
		t.start_alone = true;
	}
	if (m->flow_keys.len == 0) {
		t.vtable[1] = FIELD(deliver_start_meta, flow_keys);
		t.vtable[15] = 0; /* absent */
	}
	struct hot h = hot_begin(out, FRAME_DELIVER, &t, TABLE(deliver_start_meta) + t.vtable[1], more + m->flow_keys.len);
	if (m->flow_keys.len > 0)
		put_vector(&h, offsetof(struct deliver_start_meta, flow_keys), m->flow_keys.data, m->flow_keys.len, 1, 0);
	h.meta += TABLE(deliver_start_meta) - TABLE(deliver_meta);
	return h;
}

void msg_encode_deliver(struct buf *out, const struct msg_deliver *m, const struct span *payload,
			uint32_t payload_count)
{
	ENSURE(m->count >= 1 && m->count <= LIMIT_FRAME_ITEMS);
	ENSURE(m->head.len <= LIMIT_HEAD_BYTES);
	size_t expected = 0;
	for (uint32_t i = 0; i < m->count; i++)
		expected += m->items[i].size;
	size_t bytes = bytes_in(payload, payload_count);
	struct deliver_meta t = {
		CONSTANTS(deliver_meta, 10, FIELD(deliver_meta, entry), FIELD(deliver_meta, epoch),
			  FIELD(deliver_meta, lease_ms), FIELD(deliver_meta, head), FIELD(deliver_meta, queue),
			  FIELD(deliver_meta, items), FIELD(deliver_meta, crc),
			  FIELD(deliver_meta, yields), FIELD(deliver_meta, once), FIELD(deliver_meta, principal)),
		.entry = m->entry,
		.epoch = m->epoch,
		.lease_ms = m->lease_ms,
		.once = m->once, /* its first byte is the field */
	};
	if (m->queue.len == 0)
		t.vtable[6] = 0; /* absent */
	if (m->yield_count == 0)
		t.vtable[9] = 0; /* absent */
	if (!m->once)
		t.vtable[10] = 0; /* absent */
	if (m->principal.len == 0) { /* as before there was this field */
		t.vtable[0] -= 2;
		t.vtable[1] = FIELD(deliver_meta, principal);
		t.vtable[11] = 0;
	}
	size_t more = m->head.len + m->queue.len + m->principal.len + sizeof(struct deliver_item) * m->count +
		      sizeof *m->yields * m->yield_count + bytes;
	const bool has_later_fields =
		(m->start_first | m->await_start | m->start_alone | m->last_attempt | m->expires_ms | m->flow_keys.len) != 0;
	struct hot h = has_later_fields ? begin_deliver_start(out, m, &t, more)
		: hot_begin(out, FRAME_DELIVER, &t, TABLE(deliver_meta) + t.vtable[1], more);
	put_vector(&h, offsetof(struct deliver_meta, head), m->head.data, m->head.len, 1, 0);
	put_vector(&h, offsetof(struct deliver_meta, items), m->items, m->count, sizeof(struct deliver_item), 0);
	if (m->queue.len > 0)
		put_string(&h, offsetof(struct deliver_meta, queue), m->queue);
	if (m->yield_count > 0)
		put_vector(&h, offsetof(struct deliver_meta, yields), m->yields, m->yield_count, sizeof *m->yields, 0);
	if (m->principal.len > 0)
		put_string(&h, offsetof(struct deliver_meta, principal), m->principal);
	const struct span sent = finish(&h, payload, payload_count, expected);
	put_u32(&h, offsetof(struct deliver_meta, crc), m->crc_known ? m->crc : crc32c(0, sent));
}

void msg_encode_report(struct buf *out, const struct msg_report *m, const struct span *payload,
		       uint32_t payload_count)
{
	ENSURE(m->count <= LIMIT_FRAME_ITEMS);
	if (m->causes.count > 0) {
		encode_report_with_causes(out, m, payload, payload_count);
		return;
	}
	size_t expected = 0;
	for (uint32_t i = 0; i < m->count; i++)
		expected += m->items[i].size;
	size_t bytes = bytes_in(payload, payload_count);
	const struct checked_meta t = {
		CONSTANTS(checked_meta, 2, FIELD(checked_meta, items), FIELD(checked_meta, crc)),
	};
	struct hot h = hot_begin(out, FRAME_REPORT, &t, sizeof t, sizeof(struct report_item) * m->count + bytes);
	put_vector(&h, offsetof(struct checked_meta, items), m->items, m->count, sizeof(struct report_item), 0);
	put_payload(&h, offsetof(struct checked_meta, crc), payload, payload_count, expected);
}

void msg_encode_results(struct buf *out, const struct msg_results *m, const struct span *payload,
			uint32_t payload_count)
{
	ENSURE(m->count <= LIMIT_FRAME_ITEMS && (m->kind_count == 0 || m->kind_count == m->count));
	if (m->causes.count > 0) {
		encode_results_with_causes(out, m, payload, payload_count);
		return;
	}
	size_t expected = 0;
	for (uint32_t i = 0; i < m->count; i++)
		expected += m->items[i].size;
	size_t bytes = bytes_in(payload, payload_count);
	struct results_meta t = {
		CONSTANTS(results_meta, 3, FIELD(results_meta, items), FIELD(results_meta, crc), FIELD(results_meta, kinds)),
	};
	if (m->kind_count == 0)
		t.vtable[4] = 0; /* absent */
	struct hot h = hot_begin(out, FRAME_RESULTS, &t, sizeof t,
				 sizeof(struct result_item) * m->count + m->kind_count + bytes);
	put_vector(&h, offsetof(struct results_meta, items), m->items, m->count, sizeof(struct result_item), 0);
	if (m->kind_count > 0)
		put_vector(&h, offsetof(struct results_meta, kinds), m->kinds, m->kind_count, 1, 0);
	put_payload(&h, offsetof(struct results_meta, crc), payload, payload_count, expected);
}

void msg_encode_results_gone(struct buf *out, const struct msg_results *m, const struct span *payload, uint32_t payload_count)
{
	size_t expected = 0;
	ENSURE(m->count <= LIMIT_FRAME_ITEMS && (m->kind_count == 0 || m->kind_count == m->count) && m->gone_count == m->count);
	if (m->causes.count > 0) {
		encode_results_with_causes(out, m, payload, payload_count);
		return;
	}
	for (uint32_t i = 0; i < m->count; i++)
		expected += m->items[i].size;
	struct results_gone_meta t = {
		CONSTANTS(results_gone_meta, 4, FIELD(results_gone_meta, items), FIELD(results_gone_meta, crc),
			  FIELD(results_gone_meta, kinds), FIELD(results_gone_meta, gone)),
	};
	if (m->kind_count == 0)
		t.vtable[4] = 0; /* absent */
	struct hot h = hot_begin(out, FRAME_RESULTS, &t, sizeof t,
				 sizeof(struct result_item) * m->count + m->kind_count + m->gone_count + bytes_in(payload, payload_count));
	put_vector(&h, offsetof(struct results_gone_meta, items), m->items, m->count, sizeof(struct result_item), 0);
	if (m->kind_count > 0)
		put_vector(&h, offsetof(struct results_gone_meta, kinds), m->kinds, m->kind_count, 1, 0);
	put_vector(&h, offsetof(struct results_gone_meta, gone), m->gone, m->gone_count, 1, 0);
	put_payload(&h, offsetof(struct results_gone_meta, crc), payload, payload_count, expected);
}

void msg_encode_updates(struct buf *out, const struct msg_updates *m, const struct span *payload,
			uint32_t payload_count)
{
	const struct checked_meta t = {
		CONSTANTS(checked_meta, 2, FIELD(checked_meta, items), FIELD(checked_meta, crc)),
	};
	ENSURE(m->count <= LIMIT_FRAME_ITEMS);
	size_t expected = 0;
	for (uint32_t i = 0; i < m->count; i++)
		expected += m->items[i].size;
	size_t bytes = bytes_in(payload, payload_count);
	struct hot h = hot_begin(out, FRAME_UPDATES, &t, sizeof t, sizeof(struct update_item) * m->count + bytes);
	put_vector(&h, offsetof(struct checked_meta, items), m->items, m->count, sizeof(struct update_item), 0);
	put_payload(&h, offsetof(struct checked_meta, crc), payload, payload_count, expected);
}

static void encode_reported_wait(struct buf *out, const struct msg_reported *m)
{
	struct reported_wait_meta t = {
		CONSTANTS(reported_wait_meta, 3, FIELD(reported_wait_meta, items), FIELD(reported_wait_meta, text),
			  FIELD(reported_wait_meta, retry_after_ms)),
		.retry_after_ms = m->retry_after_ms,
	};
	if (m->text.len == 0)
		t.vtable[3] = 0; /* absent */
	struct hot h = hot_begin(out, FRAME_REPORTED, &t, sizeof t,
				 sizeof(struct reported_item) * m->count + m->text.len);
	put_vector(&h, offsetof(struct reported_wait_meta, items), m->items, m->count, sizeof(struct reported_item), 0);
	if (m->text.len > 0)
		put_string(&h, offsetof(struct reported_wait_meta, text), m->text);
	finish_without_payload(&h);
}

void msg_encode_reported(struct buf *out, const struct msg_reported *m)
{
	ENSURE(m->count <= LIMIT_FRAME_ITEMS);
	if (m->retry_after_ms > 0) {
		encode_reported_wait(out, m);
		return;
	}
	struct reported_meta t = {
		CONSTANTS(reported_meta, 2, FIELD(reported_meta, items), FIELD(reported_meta, text)),
	};
	if (m->text.len == 0)
		t.vtable[3] = 0; /* absent */
	struct hot h = hot_begin(out, FRAME_REPORTED, &t, sizeof t,
				 sizeof(struct reported_item) * m->count + m->text.len);
	put_vector(&h, offsetof(struct reported_meta, items), m->items, m->count, sizeof(struct reported_item), 0);
	if (m->text.len > 0)
		put_string(&h, offsetof(struct reported_meta, text), m->text);
	finish_without_payload(&h);
}
