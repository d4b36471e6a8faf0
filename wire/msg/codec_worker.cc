// wire/msg/codec_worker.cc: blocks and workers in REQUEST.spec and REPLY.specs: a FlatBuffer of its own inside of them.
// In the flow: frame -> VERIFY -> administration, and back out. Invariants stand in codec.cc.
#include "codec_tables.hh"
extern "C" {
#include "check.h"
}

static_assert(int(hw::Signal_MAX) == int(SIGNAL_LAST), "the same values");
static_assert(int(hw::Verb_EntryRemove) == int(VERB_ENTRY_REMOVE), "the same values");

// ---------------------------------------------------------------- reading

static enum err read(const hw::BlockInfo *m, struct block_info *out, char *text)
{
	read_block_info(m, out);
	enum err e = check_length("BlockInfo.pattern", out->pattern, LIMIT_NAME_BYTES, text);
	return e == ERR_OK ? check_length("BlockInfo.reason", out->reason, LIMIT_REASON_BYTES, text) : e;
}

extern "C" enum err block_info_decode(struct span bytes, struct block_info *out, char text[128])
{
	return verify_and_read<hw::BlockInfo>(bytes, "BlockInfo", out, text, read);
}

extern "C" enum err worker_show_decode(struct span bytes, struct worker_show *out, char text[128])
{
	out->bytes = bytes;
	return verify_and_read<hw::WorkerShow>(bytes, "WorkerShow", out, text, read_worker_show);
}

extern "C" void worker_show_entry(const struct worker_show *show, uint32_t index, struct worker_entry_info *out, struct span *texts)
{
	ENSURE(index < show->entry_count);
	const hw::WorkerEntry *from = fb::GetRoot<hw::WorkerShow>(show->bytes.data)->entries()->Get(index);
	uint32_t used = 0;
	if (!codec_entry_read(from->entry(), &out->entry, texts, &used))
		out->entry.vnet_count = out->entry.hot_count = 0; /* more than any session may have */
	read_worker_entry(from, out);
}

extern "C" void worker_show_lease(const struct worker_show *show, uint32_t index, struct worker_lease_info *out)
{
	ENSURE(index < show->lease_count);
	const hw::WorkerLease *from = fb::GetRoot<hw::WorkerShow>(show->bytes.data)->leases()->Get(index);
	read_worker_lease(from, out);
}

// ---------------------------------------------------------------- writing

extern "C" void block_info_encode(struct buf *out, const struct block_info *info)
{
	append_table(out, write_block_info, info);
}

extern "C" void worker_show_encode(struct buf *out, const struct worker_show *s)
{
	append_table(out, write_worker_show, s);
}
