// wire/msg/codec_flow.cc: the FlowLimit table in REQUEST.spec and REPLY.specs. The invariants are in codec.cc.
#include "codec_tables.hh"

extern "C" enum err flow_limit_decode(struct span bytes, struct flow_limit *out, char text[128])
{
	return verify_and_read<hw::FlowLimit>(bytes, "FlowLimit", out, text, read_flow_limit);
}

extern "C" void flow_limit_encode(struct buf *out, const struct flow_limit *l)
{
	append_table(out, write_flow_limit, l);
}
