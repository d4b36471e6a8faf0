// wire/msg/codec_blob.cc: the messages of blobs, references, and what is known of a blob.
// In the flow: frame -> VERIFY -> session, and back out. Invariants stand in codec.cc.
#include "codec_tables.hh"

// ---------------------------------------------------------------- reading

static enum err read_kind(uint16_t kind, struct span meta, struct msg *out, char text[128])
{
	const char *name = frame_kind_name(kind);
	switch (kind) {
	case FRAME_BLOB_PUT: return verify_and_read<hw::BlobPut>(meta, name, &out->blob_put, text, read_blob_put);
	case FRAME_BLOB_STATE: return verify_and_read<hw::BlobState>(meta, name, &out->blob_state, text, read_blob_state);
	case FRAME_BLOB_CHUNK: return verify_and_read<hw::BlobChunk>(meta, name, &out->blob_chunk, text, read_blob_chunk);
	case FRAME_BLOB_END: return verify_and_read<hw::BlobEnd>(meta, name, &out->blob_end, text, read_blob_end);
	case FRAME_BLOB_GET: return verify_and_read<hw::BlobGet>(meta, name, &out->blob_get, text, read_blob_get);
	case FRAME_BLOB_DATA: return verify_and_read<hw::BlobData>(meta, name, &out->blob_data, text, read_blob_data);
	case FRAME_BLOB_MORE: return verify_and_read<hw::BlobMore>(meta, name, &out->blob_more, text, read_blob_more);
	default: return unknown_kind(kind, text);
	}
}

extern "C" enum err payload_reference_decode(struct span bytes, struct payload_reference *out, char text[128])
{
	return verify_and_read<hw::Reference>(bytes, "Reference", out, text, read_reference);
}

extern "C" enum err blob_info_decode(struct span bytes, struct blob_info *out, char text[128])
{
	return verify_and_read<hw::BlobInfo>(bytes, "BlobInfo", out, text, read_blob_info);
}

// ---------------------------------------------------------------- writing

static void write_kind(builder &b, const struct msg *m)
{
	switch (m->kind) {
	case FRAME_BLOB_PUT: b.Finish(write_blob_put(b, &m->blob_put)); break;
	case FRAME_BLOB_STATE: b.Finish(write_blob_state(b, &m->blob_state)); break;
	case FRAME_BLOB_CHUNK: b.Finish(write_blob_chunk(b, &m->blob_chunk)); break;
	case FRAME_BLOB_END: b.Finish(write_blob_end(b, &m->blob_end)); break;
	case FRAME_BLOB_GET: b.Finish(write_blob_get(b, &m->blob_get)); break;
	case FRAME_BLOB_DATA: b.Finish(write_blob_data(b, &m->blob_data)); break;
	case FRAME_BLOB_MORE: b.Finish(write_blob_more(b, &m->blob_more)); break;
	default: ENSURE(false); break;
	}
}

const struct codec_area codec_blob = { read_kind, write_kind };

extern "C" void payload_reference_encode(struct buf *out, const struct payload_reference *r)
{
	append_padded_table(out, write_reference, r);
}

extern "C" void blob_info_encode(struct buf *out, const struct blob_info *i)
{
	append_table(out, write_blob_info, i);
}
