/* wire/msg/frame_crc32.c: see frame_crc32.h. */
#include "frame_crc32.h"

#include "codec.h"
#include "frame_header.h"
#include "wire/base/crc32_ieee.h"
#include "wire/base/crc32c.h"

/* What a message says about its payload part. */
struct payload_fields {
	uint32_t *crc; /* NULL for a kind that has none */
	const void *first_size;
	size_t stride;
	uint32_t count;
};

#define OF_SIZES(m) ((struct payload_fields){ &(m).crc, (m).sizes.at, sizeof(uint32_t), (m).sizes.count })
#define OF_ITEMS(m) ((struct payload_fields){ &(m).crc, (m).count ? &(m).items->size : NULL, sizeof *(m).items, (m).count })

static struct payload_fields payload_fields_of(struct msg *msg)
{
	switch ((uint16_t)msg->kind) {
	case FRAME_SUBMIT: return OF_SIZES(msg->submit);
	case FRAME_PUBLISH: return OF_SIZES(msg->publish);
	case FRAME_EVENTS: return OF_SIZES(msg->events);
	case FRAME_CALL: return OF_SIZES(msg->call);
	case FRAME_RESULTS: return OF_ITEMS(msg->results);
	case FRAME_UPDATES: return OF_ITEMS(msg->updates);
	case FRAME_DELIVER: return OF_ITEMS(msg->deliver);
	case FRAME_REPORT: return OF_ITEMS(msg->report);
	case FRAME_INVOKE: return OF_ITEMS(msg->invoke);
	case FRAME_ANSWER: return OF_ITEMS(msg->answer);
	default: return (struct payload_fields){ .crc = NULL };
	}
}

static uint64_t listed_bytes(const struct payload_fields *fields)
{
	uint64_t total = 0;
	for (uint32_t i = 0; i < fields->count; i++) {
		uint32_t size;
		memcpy(&size, (const uint8_t *)fields->first_size + i * fields->stride, sizeof size);
		total += size;
	}
	return total;
}

enum err frame_take_crc32(const struct frame *frame, struct msg *msg, char text[128])
{
	const struct payload_fields fields = payload_fields_of(msg);
	if (!fields.crc)
		return ERR_OK;

	if (crc32_ieee(0, frame->payload) != *fields.crc)
		return msg_refuse(text, ERR_INTEGRITY_MISMATCH, "%s.crc: not that of the payload part", frame_kind_name(frame->kind));

	/* The caller's checks refuse sizes that do not fit the payload part. */
	const size_t unpadded = (size_t)MIN_OF(listed_bytes(&fields), (uint64_t)frame->payload.len);
	*fields.crc = crc32c(0, span_of(frame->payload.data, unpadded));
	return ERR_OK;
}

/* Where the root table of `meta` has the field of this vtable slot, or 0 if the field is absent. `meta` need not be aligned. */
static size_t field_offset(const uint8_t *meta, uint16_t slot)
{
	uint32_t table;
	int32_t to_vtable;
	uint16_t vtable_bytes, within_table = 0;

	memcpy(&table, meta, sizeof table);
	memcpy(&to_vtable, meta + table, sizeof to_vtable);
	const uint8_t *vtable = meta + table - to_vtable;

	memcpy(&vtable_bytes, vtable, sizeof vtable_bytes);
	if (slot < vtable_bytes)
		memcpy(&within_table, vtable + slot, sizeof within_table);
	return within_table ? (size_t)table + within_table : 0;
}

/* `crc` leaves out the padding, whose length only the message's sizes tell. So each length is tried. */
static bool has_crc32c(struct span padded, uint32_t crc)
{
	static const uint8_t zero = 0;
	const uint32_t with_padding = crc32c(0, padded);

	for (int zeros = 0; zeros < 7 && crc != with_padding; zeros++)
		crc = crc32c(crc, span_of(&zero, 1));
	return crc == with_padding;
}

void frame_use_crc32(struct buf *out, size_t begin)
{
	struct header header;
	memcpy(&header, out->data + begin, sizeof header);
	ENSURE(begin + sizeof header + header.size == out->len);

	uint8_t *meta = out->data + begin + sizeof header;
	const struct span payload = span_of(meta + header.meta_size, header.size - header.meta_size);
	if (payload.len == 0)
		return;

	/* An encoder may leave out a CRC-32C that happens to be 0. The frame is then valid as it is. */
	const size_t offset = field_offset(meta, codec_crc_slot(header.kind));
	if (offset == 0)
		return;

	/* The CRC-32C can be the producer's own. If the payload has been damaged in memory since, the client must find that out. */
	uint32_t crc;
	memcpy(&crc, meta + offset, sizeof crc);
	if (!has_crc32c(payload, crc))
		return;

	crc = crc32_ieee(0, payload);
	memcpy(meta + offset, &crc, sizeof crc);
	header.flags |= FRAME_FLAG_CRC32;
	memcpy(out->data + begin, &header, sizeof header);
}
