// wire/msg/codec_directory.cc: the messages of the directory, and the entry that SERVE declares.
// In the flow: frame -> VERIFY -> session, and back out. Invariants stand in codec.cc.
#include "codec_tables.hh"

static_assert(int(hw::ChangeKind_MAX) == int(CHANGE_KINDS) - 1, "the same values");

// ---------------------------------------------------------------- entries

typedef fb::Vector<fb::Offset<fb::String>> name_list;

// The names of one list into what is left of `texts`. False where they have no room.
static bool read_names(const name_list *from, struct span *texts, uint32_t *used, const struct span **at, uint32_t *count)
{
	*at = texts + *used;
	*count = from ? from->size() : 0;
	if (*count > LIMIT_SERVE_TEXTS - *used)
		return false;
	for (uint32_t i = 0; i < *count; i++)
		texts[(*used)++] = text_of(from->Get(i));
	return true;
}

bool codec_entry_read(const hw::Entry *from, struct wire_entry *to, struct span *texts, uint32_t *used)
{
	read_entry(from, to);
	return read_names(from->vnets(), texts, used, &to->vnets, &to->vnet_count) &&
	       read_names(from->hot(), texts, used, &to->hot, &to->hot_count);
}

// ---------------------------------------------------------------- reading

static enum err read(const hw::Changes *m, struct msg_changes *out, char text[128])
{
	read_changes(m, out);
	out->count = m->items() ? m->items()->size() : 0;
	if (out->count > LIMIT_CHANGES)
		return msg_refuse(text, ERR_TOO_BIG, "CHANGES.items: %u are over the limit of %u", out->count,
				  (unsigned)LIMIT_CHANGES);
	uint32_t used = 0;
	for (uint32_t i = 0; i < out->count; i++) {
		const hw::Change *from = m->items()->Get(i);
		struct wire_change *to = &out->items[i];
		read_change(from, to);
		if (!codec_entry_read(from->entry(), &to->entry, out->texts, &used))
			return msg_refuse(text, ERR_TOO_BIG, "CHANGES.items[%u]: more than %u vnets and hot names in all", i,
					  (unsigned)LIMIT_SERVE_TEXTS);
	}
	return ERR_OK;
}

static enum err read_kind(uint16_t kind, struct span meta, struct msg *out, char text[128])
{
	const char *name = frame_kind_name(kind);
	switch (kind) {
	case FRAME_WATCH: return verify_and_read<hw::Watch>(meta, name, &out->watch, text, read_watch);
	case FRAME_UNWATCH: return verify_and_read<hw::Unwatch>(meta, name, &out->unwatch, text, read_unwatch);
	case FRAME_CHANGES: return verify_and_read<hw::Changes>(meta, name, &out->changes, text, read);
	default: return unknown_kind(kind, text);
	}
}

// ---------------------------------------------------------------- writing

static void write_kind(builder &b, const struct msg *m)
{
	switch (m->kind) {
	case FRAME_WATCH: b.Finish(write_watch(b, &m->watch)); break;
	case FRAME_UNWATCH: b.Finish(write_unwatch(b, &m->unwatch)); break;
	case FRAME_CHANGES: b.Finish(write_changes(b, &m->changes)); break;
	default: ENSURE(false); break;
	}
}

const struct codec_area codec_directory = { read_kind, write_kind };
