// wire/msg/codec_event.cc: the messages of events and the EventHead.
// In the flow: frame -> VERIFY -> session, and back out. Invariants stand in codec.cc.
#include "codec_tables.hh"

static_assert(sizeof(struct published_item) == sizeof(hw::PublishedItem), "wire layout");
static_assert(offsetof(struct published_item, receivers) == 8, "wire layout");
static_assert(offsetof(struct published_item, rejected) == 12, "wire layout");
static_assert(offsetof(struct published_item, code) == 16, "wire layout");
static_assert(offsetof(struct published_item, status) == 18, "wire layout");
static_assert(int(hw::Overflow_MAX) == int(OVERFLOW_REJECT), "the same values");
static_assert(int(hw::PublishStatus_MAX) == int(PUBLISH_REFUSED), "the same values");

// ---------------------------------------------------------------- reading

static enum err read_kind(uint16_t kind, struct span meta, struct msg *out, char text[128])
{
	const char *name = frame_kind_name(kind);
	switch (kind) {
	case FRAME_SUBSCRIBE: return verify_and_read<hw::Subscribe>(meta, name, &out->subscribe, text, read_subscribe);
	case FRAME_SUBSCRIBED: return verify_and_read<hw::Subscribed>(meta, name, &out->subscribed, text, read_subscribed);
	case FRAME_UNSUBSCRIBE: return verify_and_read<hw::Unsubscribe>(meta, name, &out->unsubscribe, text, read_unsubscribe);
	case FRAME_PUBLISH: return verify_and_read<hw::Publish>(meta, name, &out->publish, text, read_publish);
	case FRAME_PUBLISHED: return verify_and_read<hw::Published>(meta, name, &out->published, text, read_published);
	case FRAME_EVENTS: return verify_and_read<hw::Events>(meta, name, &out->events, text, read_events);
	case FRAME_EVENT_CREDIT: return verify_and_read<hw::EventCredit>(meta, name, &out->event_credit, text, read_event_credit);
	case FRAME_INTEREST: return verify_and_read<hw::Interest>(meta, name, &out->interest, text, read_interest);
	default: return unknown_kind(kind, text);
	}
}

extern "C" enum err codec_event_head_read(struct span head, struct event_head *out, char text[128])
{
	const hw::EventHead *m = verified<hw::EventHead>(head, "EventHead", text);
	if (!m)
		return ERR_MALFORMED;
	read_event_head(m, out);
	if (count_of(m->headers()) > LIMIT_HEADERS)
		return msg_refuse(text, ERR_TOO_BIG, "EventHead.headers: %u are over the limit of %u",
				  count_of(m->headers()), (unsigned)LIMIT_HEADERS);
	return ERR_OK;
}

// ---------------------------------------------------------------- writing

static void write_kind(builder &b, const struct msg *m)
{
	switch (m->kind) {
	case FRAME_SUBSCRIBE: b.Finish(write_subscribe(b, &m->subscribe)); break;
	case FRAME_SUBSCRIBED: b.Finish(write_subscribed(b, &m->subscribed)); break;
	case FRAME_UNSUBSCRIBE: b.Finish(write_unsubscribe(b, &m->unsubscribe)); break;
	case FRAME_PUBLISHED: b.Finish(write_published(b, &m->published)); break;
	case FRAME_EVENT_CREDIT: b.Finish(write_event_credit(b, &m->event_credit)); break;
	case FRAME_INTEREST: b.Finish(write_interest(b, &m->interest)); break;
	default: ENSURE(false); break; // the two with a payload part have doors of their own
	}
}

const struct codec_area codec_event = { read_kind, write_kind };

extern "C" void codec_event_head_write(struct buf *out, const struct event_head *head)
{
	append_padded_table(out, write_event_head, head);
}

extern "C" void codec_publish_write(struct buf *out, const struct msg_publish *m, uint32_t crc)
{
	append_table(out, write_publish, m, crc);
}

extern "C" void codec_events_write(struct buf *out, const struct msg_events *m, uint32_t crc)
{
	append_table(out, write_events, m, crc);
}
