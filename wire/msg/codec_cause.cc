// wire/msg/codec_cause.cc: the causes of single items, and the frames of codec_hot.c in the rare case that they have a cause.
// Invariants stand in codec.cc.
#include "codec_tables.hh"

static struct item_cause cause_at(const struct item_causes *causes, uint32_t index)
{
	if (causes->at)
		return causes->at[index];

	const hw::ItemCause *m = static_cast<const cause_tables *>(causes->decoded)->Get(index);
	return { m->item(), { text_of(m->reason()), text_of(m->subject()) } };
}

// A binary search, so that a frame with many items and many causes stays cheap. A list that is out of order loses causes.
extern "C" struct cause item_cause_find(const struct item_causes *causes, uint32_t item)
{
	for (uint32_t low = 0, high = causes->count; low < high;) {
		const uint32_t middle = low + (high - low) / 2;
		const struct item_cause found = cause_at(causes, middle);
		if (found.item == item)
			return cause_is_valid(found.cause) ? found.cause : no_cause();

		if (found.item < item)
			low = middle + 1;
		else
			high = middle;
	}
	return no_cause();
}

fb::Offset<cause_tables> codec_causes_put(builder &b, const struct item_causes *causes)
{
	if (causes->count == 0)
		return fb::Offset<cause_tables>();

	ENSURE(causes->count < LIMIT_FB_TABLES);
	offsets<fb::Offset<hw::ItemCause>> made(causes->count);
	for (uint32_t i = 0; i < causes->count; i++) {
		const struct item_cause one = cause_at(causes, i);
		auto reason = put_text(b, one.cause.reason);
		auto subject = put_text(b, one.cause.subject);
		made.at[i] = hw::CreateItemCause(b, one.item, reason, subject);
	}
	return b.CreateVector(made.at, causes->count);
}

extern "C" void codec_confirms_write(struct buf *out, const struct msg_confirms *m)
{
	append_table(out, write_confirms, m);
}

extern "C" void codec_results_write(struct buf *out, const struct msg_results *m, uint32_t crc)
{
	append_table(out, write_results, m, crc);
}

extern "C" void codec_report_write(struct buf *out, const struct msg_report *m, uint32_t crc)
{
	append_table(out, write_report, m, crc);
}

extern "C" uint16_t codec_crc_slot(uint16_t kind)
{
	switch (kind) {
	case FRAME_DELIVER: return hw::Deliver::VT_CRC;
	case FRAME_RESULTS: return hw::Results::VT_CRC;
	case FRAME_UPDATES: return hw::Updates::VT_CRC;
	case FRAME_EVENTS: return hw::Events::VT_CRC;
	case FRAME_INVOKE: return hw::Invoke::VT_CRC;
	default: ENSURE(kind == FRAME_ANSWER); return hw::Answer::VT_CRC;
	}
}
