/* broker/session/intake/intake.c: see intake.h. */
#include "intake.h"

#include "wire/msg/detached.h"
#include "wire/msg/receipt.h"

enum {
	LARGE_FRAME_BYTES = 32 << 10, /* a smaller frame takes little more than one that waits */
	MEDIUM_FRAME_BYTES = 272 << 10, /* a result, an event or a call at its default threshold, with its head */
	REVIEW_MS = 1000,
	PROMPT_BYTES = 128 << 10,     /* a frame that grows by less between two reviews is slow */
	READ_BYTES = 64 << 10,        /* about what a connection brings before it can be paused again */
};

static struct conn *conn_at(struct chain_node *node)
{
	return CONTAINER_OF(node, struct traffic, place.node)->conn;
}

/* ---- pools ---- */

static uint64_t pool_size(const struct shard *s, enum intake_kind kind)
{
	return s->config.memory_max / (kind == INTAKE_SLOW ? 8 : 16);
}

static void charge(struct conn *c, enum intake_kind kind, size_t bytes)
{
	struct intake_pool *pools = c->s->conns.intake.pools;
	struct intake_place *place = &traffic_of(c)->place;

	pools[place->charged_to].bytes -= place->bytes;
	pools[kind].bytes += bytes;
	place->charged_to = (uint8_t)kind;
	place->bytes = (uint32_t)bytes;
}

static bool has_room(const struct shard *s, enum intake_kind kind, size_t bytes)
{
	const struct intake_pool *pool = &s->conns.intake.pools[kind];
	const bool fits = pool->bytes == 0 || pool->bytes + bytes <= pool_size(s, kind);

	/* Each frame that turns out to be slow keeps what has arrived, outside of any pool. */
	const bool may_add_slow_frame = kind != INTAKE_SLOW && s->conns.intake.pools[INTAKE_SLOW].line.first;
	const uint64_t used = s->conns.buffer_bytes, sixteenth = s->config.memory_max / 16;
	const bool buffers_have_room = used < 13 * sixteenth && used + bytes <= 15 * sixteenth;
	return fits && (!may_add_slow_frame || buffers_have_room);
}

static void admit(struct conn *c, enum intake_kind kind)
{
	struct intake_place *place = &traffic_of(c)->place;
	const bool has_waited = place->waits;

	charge(c, kind, c->traffic->in_need);
	chain_append(&c->s->conns.intake.pools[kind].admitted, &place->node);
	place->waits = place->is_reviewed = false;
	if (has_waited)
		conn_resume(c);
}

/* The slow pool comes first, because what it takes leaves the other two. */
static void advance_lines(struct shard *s)
{
	for (enum intake_kind kind = INTAKE_SLOW; kind < INTAKE_KINDS; kind++) {
		const struct chain *line = &s->conns.intake.pools[kind].line;
		while (line->first && has_room(s, kind, conn_at(line->first)->traffic->in_need))
			admit(conn_at(line->first), kind);
	}
}

/* The buffer has room for several times what has arrived, or is the shard's spare one. */
static void trim_input(struct conn *c)
{
	struct buf *in = &traffic_of(c)->in;
	if (in->cap == in->len)
		return;

	in->data = realloc(in->data, in->len);
	ENSURE(in->data != NULL);
	in->cap = in->len;
	conn_account(c);
}

/* The first waiter that directly follows another of its tenant, and stands behind all those of `tenant`. NULL if there is none. */
static struct chain_node *first_to_pass(const struct chain *line, const struct tenant *tenant)
{
	struct chain_node *found = NULL;
	for (struct chain_node *node = line->last; node && node->prev && conn_at(node)->tenant != tenant; node = node->prev)
		if (conn_at(node->prev)->tenant == conn_at(node)->tenant)
			found = node;
	return found;
}

static void suspend(struct conn *c)
{
	traffic_of(c)->place.waits = true;
	traffic_of(c)->place.reviewed_bytes = 0;
	conn_suspend(c);
}

static void resume(struct conn *c)
{
	traffic_of(c)->place.waits = false;
	conn_resume(c);
}

static bool is_in_line(const struct conn *c)
{
	for (enum intake_kind kind = INTAKE_SLOW; kind < INTAKE_KINDS; kind++)
		if (c->traffic->place.node.in == &c->s->conns.intake.pools[kind].line)
			return true;
	return false;
}

static void join_line(struct conn *c, enum intake_kind kind)
{
	struct chain *line = &c->s->conns.intake.pools[kind].line;
	struct intake_place *place = &traffic_of(c)->place;
	struct chain_node *passed = first_to_pass(line, c->tenant);

	chain_append(line, &place->node);
	for (struct chain_node *next; passed && passed != &place->node; passed = next) {
		next = passed->next;
		chain_append(line, passed);
	}

	place->is_reviewed = false;
	place->reviewed_bytes = 0;
}

/* The frame goes on without a share, as if there had been no pressure. */
static void dismiss(struct conn *c)
{
	const bool has_waited = intake_waits(c);
	intake_release(c);
	if (has_waited)
		conn_resume(c);
}

/* ---- receipts ---- */

static void send_receipt(struct conn *c)
{
	struct shard *s = c->s;
	if (!(c->session->features & FEATURE_RECEIPTS) || !frame_takes_receipts(buf_span(&c->traffic->in)))
		return;

	s->answer.kind = FRAME_PING;
	s->answer.ping.echo = s->clock.now_ms;
	msg_encode(conn_out(c), &s->answer, RECEIPT_CORRELATION, NULL, 0);
	conn_touch(c);
}

/* Each review marks the first frame of the line. If the same one is still first, the line is stuck, and the clients' timeouts run. */
static void tell_of_advance(const struct chain *line)
{
	if (!line->first || conn_at(line->first)->traffic->place.is_reviewed)
		return;

	traffic_of(conn_at(line->first))->place.is_reviewed = true;
	for (struct chain_node *node = line->first; node; node = node->next)
		if (intake_waits(conn_at(node)))
			send_receipt(conn_at(node));
}

/* ---- slow frames ---- */

static bool has_upload(const struct chain *frames)
{
	for (struct chain_node *node = frames->first; node; node = node->next)
		if (!conn_at(node)->paused)
			return true;
	return false;
}

/* Turns are worth waiting for only if they are short. So beside slow uploads, a frame in line is read while the buffers have room.
 * One of medium size is read even before any upload is known to be slow. `promised` bytes are about to arrive for other frames. */
static bool may_read_in_line(const struct conn *c, uint64_t promised)
{
	const struct conns *conns = &c->s->conns;
	const struct intake_pool *slow = &conns->intake.pools[INTAKE_SLOW];
	const uint64_t max = c->s->config.memory_max;

	const bool fits_whole = conns->input_bytes + promised + c->traffic->in_need <= max / 2;
	if (fits_whole && c->traffic->in_need <= MEDIUM_FRAME_BYTES)
		return true;

	const bool has_spare_room = fits_whole || conns->buffer_bytes + promised <= max / 8 * 5;
	return has_spare_room && (has_upload(&slow->admitted) || has_upload(&slow->line));
}

static void keep_in_line(struct conn *c)
{
	trim_input(c);
	if (!intake_waits(c) && !may_read_in_line(c, 0))
		suspend(c);
}

static void read_lines(struct shard *s)
{
	uint64_t promised = 0;
	for (enum intake_kind kind = INTAKE_SLOW; kind < INTAKE_KINDS; kind++) {
		for (struct chain_node *node = s->conns.intake.pools[kind].line.first; node; node = node->next) {
			struct conn *c = conn_at(node);
			if (!intake_waits(c))
				continue;
			if (!may_read_in_line(c, promised))
				return;

			resume(c);
			promised += READ_BYTES;
		}
	}
}

/* A whole frame that its handler keeps putting off is slow too. It may be waiting for a frame that is in line. */
static void move_slow_frames(struct shard *s, enum intake_kind kind)
{
	const struct intake_pool *pool = &s->conns.intake.pools[kind];
	for (struct chain_node *node = pool->admitted.first, *next; node; node = next) {
		struct conn *c = conn_at(node);
		struct intake_place *place = &traffic_of(c)->place;
		const size_t arrived = MIN_OF(c->traffic->in.len, (size_t)place->bytes);
		const bool is_slow = place->is_reviewed && arrived < (size_t)place->reviewed_bytes + PROMPT_BYTES;

		next = node->next;
		place->is_reviewed = true;
		place->reviewed_bytes = (uint32_t)arrived;
		if (is_slow && pool->line.first) {
			charge(c, kind, 0);
			join_line(c, INTAKE_SLOW);
			keep_in_line(c);
		}
	}
}

/* A frame that is read in line shows its speed there. So a crowd of slow ones leaves together, and not one share after the other. */
static void move_slow_frames_in_line(struct shard *s, enum intake_kind kind)
{
	for (struct chain_node *node = s->conns.intake.pools[kind].line.first, *next; node; node = next) {
		struct conn *c = conn_at(node);
		struct intake_place *place = &traffic_of(c)->place;
		const size_t arrived = c->traffic->in.len, earlier = place->reviewed_bytes;

		next = node->next;
		if (place->waits || c->paused)
			continue;

		place->reviewed_bytes = (uint32_t)arrived;
		if (earlier > 0 && arrived < earlier + PROMPT_BYTES)
			join_line(c, INTAKE_SLOW);
	}
}

/* ---- pressure ---- */

static bool is_pressed(const struct shard *s)
{
	const struct intake_pool *pools = s->conns.intake.pools;
	const bool has_line = pools[INTAKE_WORK].line.first || pools[INTAKE_OUTCOMES].line.first; /* the slow one may last for hours */
	return has_line || s->conns.input_bytes > s->config.memory_max / 4;
}

static void limit_reads(struct shard *s, bool on)
{
	s->conns.intake.limits_reads = on;
	if (s->io->v->limit_reads)
		s->io->v->limit_reads(s->io, on);
}

static void review_all(struct shard *s, struct timer *t)
{
	for (enum intake_kind kind = INTAKE_SLOW + 1; kind < INTAKE_KINDS; kind++) {
		move_slow_frames(s, kind);
		move_slow_frames_in_line(s, kind);
	}
	advance_lines(s);

	struct intake_pool *pools = s->conns.intake.pools;
	if (!is_pressed(s)) {
		while (pools[INTAKE_SLOW].line.first)
			dismiss(conn_at(pools[INTAKE_SLOW].line.first));
		limit_reads(s, false);
		return;
	}

	for (enum intake_kind kind = INTAKE_SLOW; kind < INTAKE_KINDS; kind++)
		tell_of_advance(&pools[kind].line);
	read_lines(s);
	timer_set(s, t, s->clock.now_ms + REVIEW_MS);
}

static void note_pressure(struct shard *s)
{
	struct intake *intake = &s->conns.intake;
	if (intake->limits_reads)
		return;

	limit_reads(s, true);
	intake->timer.fire = review_all;
	timer_set(s, &intake->timer, s->clock.now_ms + REVIEW_MS);
}

/* ---- one connection ---- */

/* INTAKE_KINDS: the connection has no frame that needs a share. */
static enum intake_kind kind_of_frame(const struct conn *c)
{
	const struct traffic *tr = c->traffic;
	const bool is_partial = !c->paused && tr->in.len >= LIMIT_FRAME_HEADER && tr->in.len < tr->in_need;
	if (!c->session || c->closing || !is_partial || tr->in_need <= LARGE_FRAME_BYTES || conn_may_renew_leases(c))
		return INTAKE_KINDS;

	uint16_t kind;
	memcpy(&kind, tr->in.data + sizeof(uint32_t), sizeof kind); /* it follows the size, see frame.h */
	switch (kind) {
	case FRAME_BLOB_CHUNK: /* uploads have limits of their own, and one may need its next chunk to free memory for the others */
		return INTAKE_KINDS;
	case FRAME_SUBMIT: case FRAME_PUBLISH: case FRAME_CALL:
		return INTAKE_WORK;
	case FRAME_REPORT: /* it may be about a lease of an earlier session */
		return INTAKE_KINDS;
	default:
		return INTAKE_OUTCOMES;
	}
}

bool conn_may_renew_leases(const struct conn *c)
{
	const struct session *session = c->session;
	return session && (session->features & FEATURE_DETACHED || (session->holder && tasks_holder_leases(session->holder) > 0));
}

void intake_leased(struct conn *c)
{
	if (intake_has_place(c))
		dismiss(c);
}

void intake_review(struct conn *c)
{
	struct shard *s = c->s;
	if (intake_has_place(c) && is_in_line(c))
		keep_in_line(c);
	if (intake_has_place(c) || !is_pressed(s))
		return;

	note_pressure(s);
	const enum intake_kind kind = kind_of_frame(c);
	if (kind == INTAKE_KINDS)
		return;

	if (!s->conns.intake.pools[kind].line.first && has_room(s, kind, c->traffic->in_need)) {
		admit(c, kind);
		return;
	}

	s->counters.submits_paused_total += kind == INTAKE_WORK;
	join_line(c, kind);
	keep_in_line(c);
}

void intake_release(struct conn *c)
{
	if (!intake_has_place(c))
		return;

	struct intake_place *place = &traffic_of(c)->place;
	charge(c, INTAKE_SLOW, 0);
	chain_leave(&place->node);
	memset(place, 0, sizeof *place); /* traffic_rest compares bytes */
	if (c->s->live)
		advance_lines(c->s);
}

void intake_close(struct shard *s)
{
	timer_clear(s, &s->conns.intake.timer);
	if (s->conns.intake.limits_reads)
		limit_reads(s, false);
}
