// wire/msg/codec_type.cc: registered types in REQUEST.spec and REPLY.specs: a FlatBuffer of its own inside of them.
// In the flow: frame -> VERIFY -> administration, and back out. Invariants stand in codec.cc.
#include "codec_tables.hh"
extern "C" {
#include "check.h"
}

static enum err read(const hw::TypeInfo *m, struct type_info *out, char *text)
{
	if (count_of(m->aliases()) > TYPE_ALIASES || count_of(m->fingerprints()) > TYPE_FINGERPRINTS)
		return msg_refuse(text, ERR_TOO_BIG, "TypeInfo: more than %d aliases or %d fingerprints", int(TYPE_ALIASES),
				  int(TYPE_FINGERPRINTS));
	read_type_info(m, out);
	return ERR_OK;
}

extern "C" enum err type_info_decode(struct span bytes, struct type_info *out, char text[128])
{
	enum err e = verify_and_read<hw::TypeInfo>(bytes, "TypeInfo", out, text, read);
	if (e == ERR_OK)
		e = check_length("TypeInfo.name", out->name, LIMIT_NAME_BYTES, text);
	if (e == ERR_OK)
		e = check_length("TypeInfo.root", out->root, LIMIT_NAME_BYTES, text);
	if (e == ERR_OK)
		e = check_length("TypeInfo.parent", out->parent, LIMIT_NAME_BYTES, text);
	for (uint32_t i = 0; e == ERR_OK && i < out->alias_count; i++)
		e = check_name("TypeInfo.aliases", out->aliases[i], text);
	if (e == ERR_OK && out->policy >= TYPE_POLICIES && out->policy != TYPE_POLICY_UNSET)
		e = msg_refuse(text, ERR_INVALID_INPUT, "TypeInfo.policy: %u is not one of its values", out->policy);
	if (e == ERR_OK && out->answers >= TYPE_ANSWERS)
		e = msg_refuse(text, ERR_INVALID_INPUT, "TypeInfo.answers: %u is not one of its values", out->answers);
	return e;
}

extern "C" void type_info_encode(struct buf *out, const struct type_info *info)
{
	append_table(out, write_type_info, info);
}
