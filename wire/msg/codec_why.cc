// wire/msg/codec_why.cc: reasons of VERB_TASK_WHY in REPLY.specs: a FlatBuffer of its own inside of each.
// In the flow: administration -> REPLY, and back in the library. Invariants stand in codec.cc.
#include "codec_tables.hh"

extern "C" enum err why_reason_decode(struct span bytes, struct why_reason *out, char text[128])
{
	return verify_and_read<hw::WhyReason>(bytes, "WhyReason", out, text, read_why_reason);
}

extern "C" void why_reason_encode(struct buf *out, const struct why_reason *r)
{
	append_table(out, write_why_reason, r);
}

extern "C" const char *why_kind_name(uint32_t kind)
{
	static const char *const names[] = { "unknown", "settled", "leased", "paused", "delayed", "order", "unreadable",
					     "no_entry", "requirement", "no_credit", "away", "in_line", "expires",
					     "after", "group", "share", "denied", "concurrency", "rate", "worker_pause",
					     "key_concurrency", "key_rate", "key_pause", "key_turn", "step", "withheld" };
	static_assert(sizeof names / sizeof *names == WHY_KINDS, "every kind has a name");
	return names[kind < WHY_KINDS ? kind : 0];
}
