// wire/msg/codec_group.cc: groups in REPLY.specs: a FlatBuffer of its own inside of each.
// In the flow: administration -> REPLY, and back in the library. Invariants stand in codec.cc.
#include "codec_tables.hh"

extern "C" enum err group_info_decode(struct span bytes, struct group_info *out, char text[128])
{
	return verify_and_read<hw::GroupInfo>(bytes, "GroupInfo", out, text, read_group_info);
}

extern "C" void group_info_encode(struct buf *out, const struct group_info *g)
{
	append_table(out, write_group_info, g);
}
