// wire/msg/codec_redrive.cc: redrives in REQUEST.spec and REPLY.specs: a FlatBuffer of its own inside of them.
// In the flow: frame -> VERIFY -> administration, and back out. Invariants stand in codec.cc.
#include "codec_tables.hh"
extern "C" {
#include "check.h"
}

extern "C" enum err redrive_info_decode(struct span bytes, struct redrive_info *out, char text[128])
{
	enum err e = verify_and_read<hw::RedriveInfo>(bytes, "RedriveInfo", out, text, read_redrive_info);
	if (e == ERR_OK)
		e = check_length("RedriveInfo.queue", out->queue, LIMIT_NAME_BYTES, text);
	return e == ERR_OK ? check_length("RedriveInfo.type", out->type, LIMIT_NAME_BYTES, text) : e;
}

extern "C" void redrive_info_encode(struct buf *out, const struct redrive_info *r)
{
	append_table(out, write_redrive_info, r);
}
