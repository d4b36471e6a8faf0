// wire/msg/codec_session.cc: the messages of a session: handshake, errors, heartbeats, goodbye.
// In the flow: frame -> VERIFY -> session, and back out. Invariants stand in codec.cc.
#include "codec_tables.hh"

static enum err read(const hw::Hello *m, struct msg_hello *out, char text[128])
{
	if (m->session()->size() != sizeof out->session)
		return msg_refuse(text, ERR_INVALID_INPUT, "HELLO.session: %u bytes instead of 16",
				  m->session()->size());
	read_hello(m, out);
	return ERR_OK;
}

static enum err read(const hw::Goodbye *m, struct msg_goodbye *out, char text[128])
{
	const enum err e = read_goodbye(m, out, text);
	if (e == ERR_OK && out->held_count > LIMIT_SERVE_HELD)
		return msg_refuse(text, ERR_TOO_BIG, "GOODBYE.held: %u are over the limit of %u", out->held_count, (unsigned)LIMIT_SERVE_HELD);
	return e;
}

static enum err read_kind(uint16_t kind, struct span meta, struct msg *out, char text[128])
{
	const char *name = frame_kind_name(kind);
	switch (kind) {
	case FRAME_HELLO: return verify_and_read<hw::Hello>(meta, name, &out->hello, text, read);
	case FRAME_WELCOME: return verify_and_read<hw::Welcome>(meta, name, &out->welcome, text, read_welcome);
	case FRAME_ERROR: return verify_and_read<hw::Error>(meta, name, &out->error, text, read_error);
	case FRAME_PING: // the two are one table
	case FRAME_PONG: return verify_and_read<hw::Ping>(meta, name, &out->ping, text, read_ping);
	case FRAME_GOODBYE: return verify_and_read<hw::Goodbye>(meta, name, &out->goodbye, text, read);
	case FRAME_MOVE: return verify_and_read<hw::Move>(meta, name, &out->move, text, read_move);
	default: return unknown_kind(kind, text);
	}
}

static void write_kind(builder &b, const struct msg *m)
{
	switch (m->kind) {
	case FRAME_HELLO: b.Finish(write_hello(b, &m->hello)); break;
	case FRAME_WELCOME: b.Finish(write_welcome(b, &m->welcome)); break;
	case FRAME_ERROR: b.Finish(write_error(b, &m->error)); break;
	case FRAME_PING:
	case FRAME_PONG: b.Finish(write_ping(b, &m->ping)); break;
	case FRAME_GOODBYE: b.Finish(write_goodbye(b, &m->goodbye)); break;
	case FRAME_MOVE: b.Finish(write_move(b, &m->move)); break;
	default: ENSURE(false); break;
	}
}

const struct codec_area codec_session = { read_kind, write_kind };
