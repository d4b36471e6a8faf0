// wire/msg/codec_admin.cc: REQUEST and REPLY: questions and administration.
// In the flow: frame -> VERIFY -> session, and back out. Invariants stand in codec.cc.
#include "codec_tables.hh"

static_assert(int(hw::Verb_MAX) == int(VERB_LAST), "the schema is older than verbs.def: run tools/generate.py");

static enum err read_kind(uint16_t kind, struct span meta, struct msg *out, char text[128])
{
	const char *name = frame_kind_name(kind);
	switch (kind) {
	case FRAME_REQUEST: return verify_and_read<hw::Request>(meta, name, &out->request, text, read_request);
	case FRAME_REPLY:
		out->reply.meta = meta;
		return verify_and_read<hw::Reply>(meta, name, &out->reply, text, read_reply);
	default: return unknown_kind(kind, text);
	}
}

// ---------------------------------------------------------------- the items of a Reply

static const hw::Reply *reply_of(const struct msg_reply *reply)
{
	ENSURE(reply->meta.data != nullptr);
	return fb::GetRoot<hw::Reply>(reply->meta.data);
}

extern "C" void msg_reply_task(const struct msg_reply *reply, uint32_t index, struct task_info *out)
{
	ENSURE(index < reply->task_count);
	read_task_info(reply_of(reply)->tasks()->Get(index), out);
}

extern "C" void msg_reply_queue(const struct msg_reply *reply, uint32_t index, struct queue_info *out)
{
	ENSURE(index < reply->queue_count);
	read_queue_info(reply_of(reply)->queues()->Get(index), out);
}

extern "C" void msg_reply_topic(const struct msg_reply *reply, uint32_t index, struct topic_info *out)
{
	ENSURE(index < reply->topic_count);
	read_topic_info(reply_of(reply)->topics()->Get(index), out);
}

extern "C" void msg_reply_worker(const struct msg_reply *reply, uint32_t index, struct worker_info *out)
{
	ENSURE(index < reply->worker_count);
	read_worker_info(reply_of(reply)->workers()->Get(index), out);
}

extern "C" void msg_reply_stat(const struct msg_reply *reply, uint32_t index, struct stat_item *out)
{
	ENSURE(index < reply->stat_count);
	read_stat(reply_of(reply)->stats()->Get(index), out);
}

extern "C" struct span msg_reply_spec(const struct msg_reply *reply, uint32_t index)
{
	ENSURE(index < reply->spec_count);
	return bytes_of(reply_of(reply)->specs()->Get(index)->bytes());
}

// ---------------------------------------------------------------- writing

static void write(builder &b, const struct msg_reply *m)
{
	// A queue is two tables. More than this and the receiver's Verifier would refuse the Reply.
	uint64_t attempts = 0;
	for (uint32_t i = 0; i < m->task_count; i++)
		attempts += m->tasks[i].attempt_count;
	ENSURE(1 + attempts + m->task_count + 2 * (uint64_t)m->queue_count + m->worker_count + m->stat_count +
			m->spec_count + m->topic_count <=
	       LIMIT_FB_TABLES);
	b.Finish(write_reply(b, m));
}

static void write_kind(builder &b, const struct msg *m)
{
	switch (m->kind) {
	case FRAME_REQUEST: b.Finish(write_request(b, &m->request)); break;
	case FRAME_REPLY: write(b, &m->reply); break;
	default: ENSURE(false); break;
	}
}

const struct codec_area codec_admin = { read_kind, write_kind };
