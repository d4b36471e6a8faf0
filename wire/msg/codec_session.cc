// wire/msg/codec_session.cc: the messages of a session: handshake, errors, heartbeats, goodbye.
// In the flow: frame -> VERIFY -> session, and back out. Invariants stand in codec.cc.
#include "codec_impl.hh"

static enum err read(const hw::Hello *m, struct msg_hello *out, char text[128])
{
	if (m->session()->size() != sizeof out->session)
		return msg_refuse(text, ERR_INVALID_INPUT, "HELLO.session: %u bytes instead of 16",
				  m->session()->size());
	memcpy(out->session, m->session()->Data(), sizeof out->session);
	out->version_count = MIN_OF(m->versions()->size(), (uint32_t)COUNT_OF(out->versions));
	for (uint32_t i = 0; i < out->version_count; i++)
		out->versions[i] = m->versions()->Get(i);
	out->features = m->features();
	out->client = text_of(m->client());
	out->token = text_of(m->token());
	out->resume = m->resume();
	out->vnet = text_of(m->vnet());
	out->identity = text_of(m->identity());
	out->force = m->force();
	out->release = text_of(m->release());
	out->peer = text_of(m->peer());
	out->url = text_of(m->url());
	out->principal = text_of(m->principal());
	out->process = { text_of(m->host()), m->pid() };
	return ERR_OK;
}

static enum err read(const hw::Welcome *m, struct msg_welcome *out, char *)
{
	out->version = m->version();
	out->features = m->features();
	out->node = text_of(m->node());
	out->epoch = m->epoch();
	out->resumed = m->resumed();
	out->heartbeat_ms = m->heartbeat_ms();
	out->grace_ms = m->grace_ms();
	out->payload_max = m->payload_max();
	out->frame_payload_max = m->frame_payload_max();
	out->window_max = m->window_max();
	out->broker = text_of(m->broker());
	out->address = m->address();
	out->copy = m->copy();
	out->blob_above = m->blob_above();
	out->task_blob_above = m->task_blob_above();
	out->blob_crc32 = m->blob_crc32();
	out->blob_max = m->blob_max();
	out->blob_chunk = m->blob_chunk();
	out->store = m->store();
	out->principal = text_of(m->principal());
	out->open = m->open();
	out->lifetime_ms = m->lifetime_ms();
	out->person = text_of(m->person());
	out->principals = text_of(m->principals());
	out->nodes = text_of(m->nodes());
	return ERR_OK;
}

static enum err read(const hw::Error *m, struct msg_error *out, char *)
{
	out->item = m->item();
	out->cause = cause_in(m);
	out->store = m->store();
	out->code = m->code();
	out->text = text_of(m->text());
	out->kind = m->kind();
	out->fatal = m->fatal();
	out->retry_after_ms = m->retry_after_ms();
	out->nodes = text_of(m->nodes());
	return ERR_OK;
}

static enum err read(const hw::Ping *m, struct msg_ping *out, char *)
{
	out->echo = m->echo();
	return ERR_OK;
}

static enum err read(const hw::Goodbye *m, struct msg_goodbye *out, char text[128])
{
	out->code = m->code();
	out->text = text_of(m->text());
	out->retry_after_ms = m->retry_after_ms();
	out->nodes = text_of(m->nodes());
	out->stay = m->stay();
	out->refused = m->refused();
	out->has_held = m->held() != nullptr;
	if (!borrow(m->held(), &out->held, &out->held_count))
		return misaligned("GOODBYE.held", text);
	if (out->held_count > LIMIT_SERVE_HELD)
		return msg_refuse(text, ERR_TOO_BIG, "GOODBYE.held: %u are over the limit of %u", out->held_count, (unsigned)LIMIT_SERVE_HELD);
	return ERR_OK;
}

static enum err read(const hw::Move *m, struct msg_move *out, char *)
{
	out->stage = static_cast<uint8_t>(m->stage());
	return ERR_OK;
}

static enum err read_kind(uint16_t kind, struct span meta, struct msg *out, char text[128])
{
	const char *name = frame_kind_name(kind);
	switch (kind) {
	case FRAME_HELLO: return verify_and_read<hw::Hello>(meta, name, &out->hello, text, read);
	case FRAME_WELCOME: return verify_and_read<hw::Welcome>(meta, name, &out->welcome, text, read);
	case FRAME_ERROR: return verify_and_read<hw::Error>(meta, name, &out->error, text, read);
	case FRAME_PING: // the two are one table
	case FRAME_PONG: return verify_and_read<hw::Ping>(meta, name, &out->ping, text, read);
	case FRAME_GOODBYE: return verify_and_read<hw::Goodbye>(meta, name, &out->goodbye, text, read);
	case FRAME_MOVE: return verify_and_read<hw::Move>(meta, name, &out->move, text, read);
	default: return unknown_kind(kind, text);
	}
}

static void write(builder &b, const struct msg_hello *m)
{
	ENSURE(m->version_count >= 1 && m->version_count <= COUNT_OF(m->versions));
	auto versions = b.CreateVector(m->versions, m->version_count);
	auto session = b.CreateVector(m->session, sizeof m->session);
	auto client = put_text(b, m->client);
	auto token = put_text(b, m->token);
	auto vnet = put_text(b, m->vnet);
	auto identity = put_text(b, m->identity);
	auto release = put_text(b, m->release);
	auto peer = put_text(b, m->peer);
	auto url = put_text(b, m->url);
	auto host = put_text(b, m->process.host);
	auto principal = put_text(b, m->principal);
	b.Finish(hw::CreateHello(b, versions, m->features, session, client, token, m->resume, vnet, identity,
				 m->force, release, peer, url, host, m->process.pid, principal));
}

static void write(builder &b, const struct msg_welcome *m)
{
	auto node = put_text(b, m->node);
	auto broker = put_text(b, m->broker);
	auto nodes = put_text(b, m->nodes);
	auto principal = put_text(b, m->principal);
	auto person = put_text(b, m->person);
	auto principals = put_text(b, m->principals);
	b.Finish(hw::CreateWelcome(b, m->version, m->features, node, m->epoch, m->resumed, m->heartbeat_ms,
				   m->grace_ms, m->payload_max, m->frame_payload_max, m->window_max, broker, m->address,
				   m->blob_above, m->blob_max, m->blob_chunk,
				   m->store, nodes, principal, m->open, m->copy, m->lifetime_ms, person, principals, m->task_blob_above,
				   m->blob_crc32));
}

static void write(builder &b, const struct msg_error *m)
{
	auto text = put_text(b, m->text);
	auto nodes = put_text(b, m->nodes);
	auto reason = put_text(b, m->cause.reason);
	auto subject = put_text(b, m->cause.subject);
	b.Finish(hw::CreateError(b, m->code, text, m->kind, m->fatal, m->retry_after_ms, m->item, nodes, m->store, reason, subject));
}

static void write(builder &b, const struct msg_ping *m)
{
	b.Finish(hw::CreatePing(b, m->echo));
}

static void write(builder &b, const struct msg_goodbye *m)
{
	auto text = put_text(b, m->text);
	auto nodes = put_text(b, m->nodes);
	fb::Offset<fb::Vector<const hw::TaskRef *>> held;
	if (m->has_held)
		held = b.CreateVectorOfStructs(reinterpret_cast<const hw::TaskRef *>(m->held), m->held_count);
	b.Finish(hw::CreateGoodbye(b, m->code, text, m->retry_after_ms, nodes, held, m->stay, m->refused));
}

static void write_kind(builder &b, const struct msg *m)
{
	switch (m->kind) {
	case FRAME_HELLO: write(b, &m->hello); break;
	case FRAME_WELCOME: write(b, &m->welcome); break;
	case FRAME_ERROR: write(b, &m->error); break;
	case FRAME_PING:
	case FRAME_PONG: write(b, &m->ping); break;
	case FRAME_GOODBYE: write(b, &m->goodbye); break;
	case FRAME_MOVE: b.Finish(hw::CreateMove(b, static_cast<hw::MoveStage>(m->move.stage))); break;
	default: ENSURE(false); break;
	}
}

const struct codec_area codec_session = { read_kind, write_kind };
