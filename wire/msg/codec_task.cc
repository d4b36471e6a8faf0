// wire/msg/codec_task.cc: the messages of tasks, for producers and workers, and the TaskHead.
// In the flow: frame -> VERIFY -> session, and back out. Invariants stand in codec.cc.
#include "codec_tables.hh"
#include "head_again.h"
#include "submit_keys.h"

// ---------------------------------------------------------------- layout

#define SAME(c_type, fb_type) static_assert(sizeof(struct c_type) == sizeof(hw::fb_type), "wire layout")
SAME(task_ref, TaskRef);
SAME(confirm_run, ConfirmRun);
SAME(result_item, ResultItem);
SAME(credit_item, CreditItem);
SAME(deliver_item, DeliverItem);
SAME(report_item, ReportItem);
SAME(reported_item, ReportedItem);
SAME(signal_item, SignalItem);
SAME(update_item, UpdateItem);
#undef SAME
#define AT(c_type, member, offset) static_assert(offsetof(struct c_type, member) == (offset), "wire layout")
AT(task_ref, attempt, 8);
AT(task_ref, epoch, 12);
AT(confirm_run, first_task, 8);
AT(confirm_run, count, 16);
AT(confirm_run, code, 20);
AT(confirm_run, level, 22);
AT(confirm_run, duplicate, 23);
AT(result_item, size, 8);
AT(result_item, app_code, 12);
AT(result_item, code, 16);
AT(result_item, state, 18);
AT(result_item, failed, 19);
AT(deliver_item, attempt, 8);
AT(deliver_item, size, 12);
AT(report_item, size, 16);
AT(report_item, app_code, 20);
AT(report_item, delay_ms, 24);
AT(report_item, verb, 28);
AT(report_item, flags, 29);
AT(report_item, class_code, 30);
AT(reported_item, code, 16);
AT(reported_item, verb, 18);
AT(reported_item, state, 19);
AT(signal_item, signal, 16);
AT(signal_item, code, 18);
AT(signal_item, left_ms, 20);
AT(result_item, yields, 20);
AT(reported_item, number, 20);
AT(update_item, number, 8);
AT(update_item, size, 12);
AT(update_item, kind, 16);
AT(update_item, level, 17);
AT(update_item, code, 18);
AT(update_item, payload, 20);
#undef AT
#define LAST(fb_value, c_value) static_assert(int(hw::fb_value) == int(c_value), "the same values")
LAST(TaskState_MAX, TASK_DEAD);
LAST(Confirm_MAX, CONFIRM_NONE);
LAST(ReportVerb_MAX, REPORT_LAST);
LAST(Signal_MAX, SIGNAL_LAST);
LAST(UpdateKind_MAX, UPDATE_LAST);
LAST(Phase_MAX, PHASE_RETRY);
LAST(Redelivery_MAX, REDELIVERY_SAFE);
LAST(OnFailure_MAX, ON_FAILURE_RUN);
LAST(PayloadKind_MAX, PAYLOAD_REFERENCE);
#undef LAST

// ---------------------------------------------------------------- reading

static enum err read(const hw::Serve *m, struct msg_serve *out, char text[128])
{
	out->count = m->entries()->size();
	if (out->count > COUNT_OF(out->entries))
		return msg_refuse(text, ERR_TOO_BIG, "SERVE.entries: %u are over the limit of %u", out->count,
				  (unsigned)LIMIT_SESSION_ENTRIES);
	uint32_t used = 0;
	for (uint32_t i = 0; i < out->count; i++) {
		const hw::Entry *from = m->entries()->Get(i);
		struct wire_entry *to = &out->entries[i];
		if (!codec_entry_read(from, to, out->texts, &used))
			return msg_refuse(text, ERR_TOO_BIG, "SERVE.entries[%u]: more than %u vnets and hot names in all", i,
					  (unsigned)LIMIT_SERVE_TEXTS);
	}
	return read_serve(m, out, text);
}

// SERVE is rare. Inlined into read_kind, it would get its own copy of the code that verifies an entry.
__attribute__((noinline)) static enum err verify_and_read_serve(struct span meta, struct msg_serve *out, char text[128])
{
	return verify_and_read<hw::Serve>(meta, "SERVE", out, text, read);
}

__attribute__((flatten)) static enum err read_kind(uint16_t kind, struct span meta, struct msg *out, char text[128])
{
	switch (kind) {
	case FRAME_SUBMIT: return verify_and_read<hw::Submit>(meta, "SUBMIT", &out->submit, text, read_submit);
	case FRAME_CONFIRMS: return verify_and_read<hw::Confirms>(meta, "CONFIRMS", &out->confirms, text, read_confirms);
	case FRAME_AWAIT: return verify_and_read<hw::Await>(meta, "AWAIT", &out->tasks, text, read_await);
	case FRAME_FORGET: return verify_and_read<hw::Forget>(meta, "FORGET", &out->tasks, text, read_forget);
	case FRAME_RESULTS: return verify_and_read<hw::Results>(meta, "RESULTS", &out->results, text, read_results);
	case FRAME_UPDATES: return verify_and_read<hw::Updates>(meta, "UPDATES", &out->updates, text, read_updates);
	case FRAME_SERVE: return verify_and_read_serve(meta, &out->serve, text);
	case FRAME_CREDIT: return verify_and_read<hw::Credit>(meta, "CREDIT", &out->credit, text, read_credit);
	case FRAME_DELIVER: return verify_and_read<hw::Deliver>(meta, "DELIVER", &out->deliver, text, read_deliver);
	case FRAME_REPORT: return verify_and_read<hw::Report>(meta, "REPORT", &out->report, text, read_report);
	case FRAME_REPORTED: return verify_and_read<hw::Reported>(meta, "REPORTED", &out->reported, text, read_reported);
	case FRAME_SIGNALS: return verify_and_read<hw::Signals>(meta, "SIGNALS", &out->signals, text, read_signals);
	default: return unknown_kind(kind, text);
	}
}

// Flattened, because a call for each field costs several times as much as finding that the field is absent.
__attribute__((flatten, noinline)) static enum err read_head(const hw::TaskHead *m, struct task_head *__restrict out, char text[128])
{
	read_task_head(m, out);
	if (count_of(m->headers()) > LIMIT_HEADERS)
		return msg_refuse(text, ERR_TOO_BIG, "TaskHead.headers: %u are over the limit of %u",
				  count_of(m->headers()), (unsigned)LIMIT_HEADERS);
	return ERR_OK;
}

extern "C" __attribute__((flatten)) enum err codec_head_read(struct span head, struct task_head *out, char text[128])
{
	const hw::TaskHead *m = verified<hw::TaskHead>(head, "TaskHead", text);
	return m ? read_head(m, out, text) : ERR_MALFORMED;
}

void task_head_reread(struct span head, struct task_head *out)
{
	char text[128];
	enum err e = read_head(fb::GetRoot<hw::TaskHead>(head.data), out, text);
	ENSURE(e == ERR_OK);
}

size_t codec_head_key_field(struct span head, bool flow)
{
	const auto field = flow ? hw::TaskHead::VT_FLOW_KEY : hw::TaskHead::VT_KEY;
	return static_cast<size_t>(fb::GetRoot<fb::Table>(head.data)->GetAddressOf(field) - head.data);
}

__attribute__((flatten)) struct span codec_head_flow_key(struct span head)
{
	fb::Verifier v(head.data, head.len);
	const fb::Table *table = v.VerifyOffset(0) ? fb::GetRoot<fb::Table>(head.data) : nullptr;
	const auto *m = reinterpret_cast<const hw::TaskHead *>(table);
	if (!table || !table->VerifyTableStart(v) || !table->VerifyOffset(v, hw::TaskHead::VT_FLOW_KEY) || !v.VerifyString(m->flow_key()))
		return {};
	return text_of(m->flow_key());
}

bool task_head_sender_retries(struct span head)
{
	fb::Verifier v(head.data, head.len);
	const fb::Table *table = v.VerifyOffset(0) ? fb::GetRoot<fb::Table>(head.data) : nullptr;
	return table && table->VerifyTableStart(v) && table->VerifyField<uint8_t>(v, hw::TaskHead::VT_SENDER_RETRIES, 1) &&
	       reinterpret_cast<const hw::TaskHead *>(table)->sender_retries();
}

__attribute__((flatten)) struct head_terms task_head_terms(struct span head)
{
	using H = hw::TaskHead;
	fb::Verifier v(head.data, head.len);
	const fb::Table *table = v.VerifyOffset(0) ? fb::GetRoot<fb::Table>(head.data) : nullptr;
	const H *m = reinterpret_cast<const H *>(table);
	if (!table || !table->VerifyTableStart(v) || !table->VerifyField<uint64_t>(v, H::VT_EXECUTION_MS, 8) ||
	    !table->VerifyField<uint64_t>(v, H::VT_HEARTBEAT_MS, 8) || !table->VerifyField<uint8_t>(v, H::VT_REDELIVERY, 1) ||
	    !table->VerifyOffset(v, H::VT_HOT) || !v.VerifyString(m->hot()) ||
	    !table->VerifyOffset(v, H::VT_STICKY) || !v.VerifyString(m->sticky()))
		return {};
	return { m->execution_ms(), m->heartbeat_ms(), text_of(m->hot()), text_of(m->sticky()), static_cast<uint8_t>(m->redelivery()) };
}

// ---------------------------------------------------------------- writing

static void write_kind(builder &b, const struct msg *m)
{
	switch (m->kind) {
	case FRAME_AWAIT: b.Finish(write_await(b, &m->tasks)); break;
	case FRAME_FORGET: b.Finish(write_forget(b, &m->tasks)); break;
	case FRAME_SERVE: b.Finish(write_serve(b, &m->serve)); break;
	case FRAME_SIGNALS: b.Finish(write_signals(b, &m->signals)); break;
	default: ENSURE(false); break; // the other kinds are built in codec_hot.c
	}
}

const struct codec_area codec_task = { read_kind, write_kind };

extern "C" void codec_head_write(struct buf *out, const struct task_head *head)
{
	append_padded_table(out, write_task_head, head);
}
