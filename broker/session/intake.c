/* broker/session/intake.c: see intake.h. */
#include "intake.h"

enum {
	LARGE_FRAME_BYTES = 32 << 10, /* a smaller frame takes little more than one that waits */
	REVIEW_MS = 1000,
	PROMPT_BYTES = 128 << 10,     /* a frame that grows by less between two reviews is slow */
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
	if (pool->bytes == 0 || pool->bytes + bytes <= pool_size(s, kind))
		return true;

	/* Only frames that wait for the slow pool fill this one. They may wait long, so others pass them one at a time. */
	return !pool->admitted.first && s->conns.buffer_bytes < s->config.memory_max / 4 * 3;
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

	place->waits = true;
	conn_suspend(c);
	trim_input(c);
}

/* ---- slow frames ---- */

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
			charge(c, kind, arrived);
			join_line(c, INTAKE_SLOW);
		}
	}
}

/* ---- pressure ---- */

static bool is_pressed(const struct shard *s)
{
	const struct intake_pool *pools = s->conns.intake.pools;
	const bool has_line = pools[INTAKE_WORK].line.first || pools[INTAKE_OUTCOMES].line.first || pools[INTAKE_SLOW].line.first;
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
	move_slow_frames(s, INTAKE_WORK);
	move_slow_frames(s, INTAKE_OUTCOMES);
	advance_lines(s);

	if (is_pressed(s))
		timer_set(s, t, s->clock.now_ms + REVIEW_MS);
	else
		limit_reads(s, false);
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
	if (!c->session || c->closing || !is_partial || tr->in_need <= LARGE_FRAME_BYTES)
		return INTAKE_KINDS;

	uint16_t kind;
	memcpy(&kind, tr->in.data + sizeof(uint32_t), sizeof kind); /* it follows the size, see frame.h */
	switch (kind) {
	case FRAME_BLOB_CHUNK: /* uploads have limits of their own, and one may need its next chunk to free memory for the others */
		return INTAKE_KINDS;
	case FRAME_SUBMIT: case FRAME_PUBLISH: case FRAME_CALL:
		return INTAKE_WORK;
	default:
		return INTAKE_OUTCOMES;
	}
}

void intake_review(struct conn *c)
{
	struct shard *s = c->s;
	if (intake_waits(c))
		trim_input(c);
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
