// wire/msg/codec_node.cc: frames between brokers, and the members in the answer to VERB_CLUSTER_SHOW. Invariants stand in codec.cc.
#include "codec_tables.hh"
#include "node_generated.h"

extern "C" {
#include "node.h"
}

template <size_t N> static void copy_text(const fb::String *from, char (&to)[N])
{
	const struct span text = text_of(from);
	size_t len = MIN_OF(text.len, N - 1);
	for (size_t i = 0; i < len; i++)
		to[i] = text.data[i] >= ' ' && text.data[i] <= '~' ? static_cast<char>(text.data[i]) : '?';
	to[len] = '\0';
}

static void copy_digest(const fb::Vector<uint8_t> *from, uint8_t to[SHA256_BYTES])
{
	struct reader r = { bytes_of(from), false };
	read_into(&r, to, SHA256_BYTES);
}

static enum err read(const hw::NodeGreeting *m, struct node_greeting *out, char *)
{
	out->version_min = m->version_min();
	out->version_max = m->version_max();
	out->bulk = m->bulk();
	out->election_ms = m->election_ms();
	out->features = m->features();
	out->client_store = m->client_store();
	copy_digest(m->secret(), out->secret);
	copy_text(m->text(), out->text);
	return ERR_OK;
}

static void read_report(const hw::NodeState *m, struct node_report *out)
{
	*out = { m->rows() ? MIN_OF(m->rows()->size(), uint32_t{ NODE_ROWS }) : 0, m->voters(), m->may_lose(), m->short_lists(), {} };
	for (uint32_t i = 0; i < out->count; i++) {
		const hw::NodeRow *row = m->rows()->Get(i);
		copy_text(row->name(), out->rows[i].name);
		copy_text(row->role(), out->rows[i].role);
		copy_text(row->state(), out->rows[i].state);
		out->rows[i].lag = row->lag();
		out->rows[i].counts = row->counts();
		out->rows[i].may_stop = row->may_stop();
		out->rows[i].certificate = { row->certificate_expires_ms(), row->certificate_expired() };
	}
}

static void read_elections(const hw::NodeState *m, struct node_state *out)
{
	out->election_count = m->elections() ? MIN_OF(m->elections()->size(), uint32_t{ NODE_ELECTIONS }) : 0;
	for (uint32_t i = 0; i < out->election_count; i++) {
		const hw::NodeElection *e = m->elections()->Get(i);
		out->elections[i] = { e->term(), e->age_ms(), e->winner(), e->previous(), e->cause() };
	}
}

static enum err read(const hw::NodeState *m, struct node_state *out, char *)
{
	out->id = m->id();
	out->store = m->store();
	out->incarnation = m->incarnation();
	out->term = m->term();
	out->index = m->index();
	out->lag = m->lag();
	out->disk_free = m->disk_free();
	out->wall_ms = m->wall_ms();
	out->subscriptions = m->subscriptions();
	out->history_gap_ms = m->history_gap_ms();
	out->purged_below = m->purged_below();
	out->copy = m->copy();
	struct reader names = { bytes_of(m->names()), false };
	read_into(&names, out->names, sizeof out->names);
	out->blobs_decided = m->blobs_decided();
	out->checkpoint = m->checkpoint();
	out->sum = m->sum();
	out->time_ms = m->time_ms();
	out->time_term = m->time_term();
	out->flags = m->flags();
	out->format = m->format();
	out->blobs_index = m->blobs_index();
	out->certificate = { m->certificate_expires_ms(), m->certificate_expired() };
	out->sent_ms = m->sent_ms();
	out->echo_ms = m->echo_ms();
	out->confirmed_index = m->confirmed_index();
	out->memory_cap = m->memory_cap();
	read_report(m, &out->report);
	read_elections(m, out);
	copy_text(m->release(), out->release);
	copy_text(m->urls(), out->urls);
	copy_text(m->settings(), out->settings);
	return ERR_OK;
}

static enum err read(const hw::NodeRaft *m, struct node_raft *out, char *)
{
	*out = { m->kind(), m->yes(), m->from(), m->to(), m->term(), m->place_index(), m->place_term(), m->commit(), m->round(), m->sent_ms(),
		 m->cause() };
	return ERR_OK;
}

static enum err read(const hw::NodeFile *m, struct node_file *out, char *)
{
	*out = { m->ticket(), m->number(), m->offset(), m->size(), m->kind(), {}, m->code() };
	copy_digest(m->digest(), out->digest);
	return ERR_OK;
}

static enum err read(const hw::NodePiece *m, struct node_piece *out, char *)
{
	*out = { m->lane(), m->restart(), m->total(), m->flight(), m->sent_us() };
	return ERR_OK;
}

extern "C" enum err node_decode(struct span in, size_t max, struct node_msg *out, size_t *size, char text[128])
{
	struct frame f = {};
	size_t used = 0;
	enum err e = frame_decode(in, max, &f, &used, size, text);
	if (e != ERR_OK)
		return e;
	*size = used + align_up(f.correlation, 8);
	if (*size > max)
		return msg_refuse(text, ERR_TOO_BIG, "a message of %zu bytes is over the limit of %zu", *size, max);
	if (*size > in.len)
		return ERR_AGAIN;
	out->kind = f.kind;
	out->bytes = span_sub(in, used, f.correlation);
	if (f.kind < NODE_HELLO)
		return msg_refuse(text, ERR_UNKNOWN_KIND, "%s is a frame between clients and brokers: one of the two ports is wrong",
				  frame_kind_name(f.kind));
	if (f.kind <= NODE_REFUSAL)
		return verify_and_read<hw::NodeGreeting>(f.meta, "NodeGreeting", &out->greeting, text, read);
	if (f.kind == NODE_STATE)
		return verify_and_read<hw::NodeState>(f.meta, "NodeState", &out->state, text, read);
	if (f.kind == NODE_RAFT)
		return verify_and_read<hw::NodeRaft>(f.meta, "NodeRaft", &out->raft, text, read);
	if (f.kind == NODE_PIECE || f.kind == NODE_ACK)
		return verify_and_read<hw::NodePiece>(f.meta, "NodePiece", &out->piece, text, read);
	return f.kind <= NODE_TAKEN ? verify_and_read<hw::NodeFile>(f.meta, "NodeFile", &out->file, text, read) : ERR_OK;
}

static void write(builder &b, const struct node_greeting *m)
{
	auto text = put_text(b, span_str(m->text));
	auto secret = b.CreateVector(m->secret, sizeof m->secret);
	b.Finish(hw::CreateNodeGreeting(b, m->version_min, m->version_max, text, secret, m->bulk, m->election_ms, m->features,
					m->client_store));
}

static void write(builder &b, const struct node_state *m)
{
	auto release = put_text(b, span_str(m->release));
	auto urls = put_text(b, span_str(m->urls));
	auto settings = put_text(b, span_str(m->settings));
	fb::Offset<hw::NodeRow> rows[NODE_ROWS];
	for (uint32_t i = 0; i < m->report.count; i++) {
		const struct node_row *r = &m->report.rows[i];
		const text_at texts[] = { put_text(b, span_str(r->name)), put_text(b, span_str(r->role)), put_text(b, span_str(r->state)) };
		rows[i] = hw::CreateNodeRow(b, texts[0], texts[1], texts[2], r->lag, r->counts, r->may_stop, r->certificate.expires_ms,
					    r->certificate.expired);
	}
	auto report = b.CreateVector(rows, m->report.count);
	auto names = b.CreateVector(m->names, sizeof m->names);

	fb::Offset<hw::NodeElection> each[NODE_ELECTIONS];
	for (uint32_t i = 0; i < m->election_count; i++) {
		const struct node_election *e = &m->elections[i];
		each[i] = hw::CreateNodeElection(b, e->term, e->age_ms, e->winner, e->previous, e->cause);
	}
	auto elections = b.CreateVector(each, m->election_count);

	b.Finish(hw::CreateNodeState(b, m->id, m->store, m->incarnation, m->term, m->index, m->lag, m->disk_free, m->wall_ms, m->blobs_decided,
				     m->flags, m->format, release, urls, m->checkpoint, m->sum, settings, m->blobs_index, report,
				     m->report.voters, m->report.may_lose, m->report.short_lists, m->time_ms, m->time_term,
				     m->certificate.expires_ms, m->certificate.expired, m->subscriptions, m->history_gap_ms,
				     m->purged_below, m->copy, names, elections, m->sent_ms, m->echo_ms, m->confirmed_index,
				     m->memory_cap));
}

static void write(builder &b, const struct node_raft *m)
{
	b.Finish(hw::CreateNodeRaft(b, m->kind, m->yes, m->from, m->to, m->term, m->place_index, m->place_term, m->commit, m->round, m->sent_ms,
				    m->cause));
}

static void write(builder &b, const struct node_file *m)
{
	auto digest = b.CreateVector(m->digest, sizeof m->digest);
	b.Finish(hw::CreateNodeFile(b, m->ticket, m->kind, m->number, digest, m->offset, m->size, m->code));
}

static void write(builder &b, const struct node_piece *m)
{
	b.Finish(hw::CreateNodePiece(b, m->lane, m->restart, m->total, m->flight, m->sent_us));
}

extern "C" void node_encode(struct buf *out, const struct node_msg *m)
{
	const uint64_t zeros = 0;
	heap memory;
	builder b(256, &memory);
	if (m->kind <= NODE_REFUSAL)
		write(b, &m->greeting);
	else if (m->kind == NODE_STATE)
		write(b, &m->state);
	else if (m->kind == NODE_RAFT)
		write(b, &m->raft);
	else if (m->kind == NODE_PIECE || m->kind == NODE_ACK)
		write(b, &m->piece);
	else if (m->kind == NODE_RELAY)
		b.Finish(hw::CreateNodeRelay(b));
	else
		write(b, &m->file);
	size_t begin = frame_begin(out, m->kind, static_cast<uint32_t>(m->bytes.len));
	buf_append(out, b.GetBufferPointer(), b.GetSize());
	frame_meta_done(out, begin);
	frame_end(out, begin);
	buf_append(out, m->bytes.data, m->bytes.len);
	buf_append(out, &zeros, align_up(m->bytes.len, 8) - m->bytes.len);
}

// ---------------------------------------------------------------- for clients

extern "C" enum err member_info_decode(struct span bytes, struct member_info *out, char text[128])
{
	return verify_and_read<hw::MemberInfo>(bytes, "MemberInfo", out, text, read_member_info);
}

extern "C" void member_info_encode(struct buf *out, const struct member_info *m)
{
	append_table(out, write_member_info, m);
}
