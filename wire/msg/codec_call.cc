// wire/msg/codec_call.cc: the messages of calls and bindings.
// In the flow: frame -> VERIFY -> session, and back out. Invariants stand in codec.cc.
#include "codec_tables.hh"

#define SAME(c_type, fb_type) static_assert(sizeof(struct c_type) == sizeof(hw::fb_type), "wire layout")
SAME(invoke_item, InvokeItem);
SAME(answer_item, AnswerItem);
SAME(leg, Leg);
#undef SAME
#define AT(c_type, member, offset) static_assert(offsetof(struct c_type, member) == (offset), "wire layout")
AT(invoke_item, size, 8);
AT(invoke_item, deadline_ms, 12);
AT(answer_item, session, 8);
AT(answer_item, entry, 16);
AT(answer_item, size, 20);
AT(answer_item, app_code, 24);
AT(answer_item, code, 28);
AT(answer_item, more, 30);
AT(answer_item, payload, 31);
AT(leg, entry, 8);
#undef AT
static_assert(int(hw::BindingState_MAX) == int(BINDING_STATES) - 1, "the same values");

// ---------------------------------------------------------------- reading

static enum err read_kind(uint16_t kind, struct span meta, struct msg *out, char text[128])
{
	const char *name = frame_kind_name(kind);
	switch (kind) {
	case FRAME_CALL: return verify_and_read<hw::Call>(meta, name, &out->call, text, read_call);
	case FRAME_ANSWER: return verify_and_read<hw::Answer>(meta, name, &out->answer, text, read_answer);
	case FRAME_INVOKE: return verify_and_read<hw::Invoke>(meta, name, &out->invoke, text, read_invoke);
	case FRAME_CALL_CANCEL: return verify_and_read<hw::CallCancel>(meta, name, &out->call_cancel, text, read_call_cancel);
	case FRAME_CALL_CREDIT: return verify_and_read<hw::CallCredit>(meta, name, &out->call_credit, text, read_call_credit);
	case FRAME_BIND: return verify_and_read<hw::Bind>(meta, name, &out->bind, text, read_bind);
	case FRAME_BINDING: return verify_and_read<hw::Binding>(meta, name, &out->binding, text, read_binding);
	case FRAME_UNBIND: return verify_and_read<hw::Unbind>(meta, name, &out->unbind, text, read_unbind);
	default: return unknown_kind(kind, text);
	}
}

// ---------------------------------------------------------------- writing

static void write_kind(builder &b, const struct msg *m)
{
	switch (m->kind) {
	case FRAME_CALL_CANCEL: b.Finish(write_call_cancel(b, &m->call_cancel)); break;
	case FRAME_CALL_CREDIT: b.Finish(write_call_credit(b, &m->call_credit)); break;
	case FRAME_BIND: b.Finish(write_bind(b, &m->bind)); break;
	case FRAME_BINDING: b.Finish(write_binding(b, &m->binding)); break;
	case FRAME_UNBIND: b.Finish(write_unbind(b, &m->unbind)); break;
	default: ENSURE(false); break; // those with a payload part have doors of their own
	}
}

const struct codec_area codec_call = { read_kind, write_kind };

extern "C" void codec_call_write(struct buf *out, const struct msg_call *m, uint32_t crc)
{
	append_table(out, write_call, m, crc);
}

extern "C" void codec_invoke_write(struct buf *out, const struct msg_invoke *m, uint32_t crc)
{
	append_table(out, write_invoke, m, crc);
}

extern "C" void codec_answer_write(struct buf *out, const struct msg_answer *m, uint32_t crc)
{
	append_table(out, write_answer, m, crc);
}
