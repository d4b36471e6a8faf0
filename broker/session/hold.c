/* broker/session/hold.c: when the log is flushed, when a batch waits a moment for company, and when confirms go ahead.
 *
 * In the flow: propose -> HOLD -> log append + sync.
 *
 * The log has one write in flight. What follows a write is often answered at once: a confirm by the producer's next submit, a task by its
 * report. An answer that just misses the next write waits for that one and then for its own. So the next write waits for the
 * connections that usually answer sooner than it would end, and all travel together (docs/adr/0021).
 *
 * 1. Submits, reports and what the broker proposes by itself are held; a request, or a batch without room, takes all with it at once.
 * 2. A hold ends when all have answered, else HOLD_FACTOR usual gaps after the confirms; at the latest after one write and a half.
 * 3. What is usual is learned for each connection from every gap, held or not. One that still owes an answer is not waited for.
 * 4. Nothing is answered earlier for it: a hold only moves the start of a write.
 * 5. While submissions keep coming, settlements that nothing waits for are deferred: they start no write for DEFER_NS.
 * 6. A batch has one large submission, or several of at most 1 MiB in all, so that its small tasks are not kept long (docs/adr/0108).
 * 7. While large submissions fill the links of a cluster, no other is accepted. The records that have waited behind them then leave
 *    in a batch of their own, so a small task waits for one large one (docs/adr/0113). A session that may hold tasks is
 *    exempt, because its heartbeats would wait too. */
#include "feature.h"
#include "intake/intake.h"
#include "wire/msg/late_ack.h"

enum {
	HOLD_FACTOR = 2,
	WRITE_MAX_NS = 1000 * 1000, /* a slower disk counts as one of this speed */
	TICK_NS = 64, /* of the times in a connection */
	/* A new gap counts one part in so many. Long ones count more, so what comes soon by mere chance is not taken for an answer. */
	WEIGHT_LONGER = 4, WEIGHT_SHORTER = 32,
	AHEAD_SUBMITS = 15, /* so many in a row, each after the confirm of the one before: it waits for them */
	HEAD_START_TASKS = 100, /* fewer are delivered too soon to be worth a system call */
	HEAD_START_PRODUCERS = 3, /* their tasks usually go to as many workers, each with a send of its own */
	DEFER_NS = 5 * 1000 * 1000,
	STEADY_NS = 4 * DEFER_NS, /* with longer gaps between confirms, a deferral would seldom save a write */
};
_Static_assert(HOLD_FACTOR * WRITE_MAX_NS / TICK_NS <= UINT16_MAX, "conn.gap");

static uint32_t stamp(uint64_t ns)
{
	return (uint32_t)(ns / TICK_NS) | 1;
}

static uint64_t write_ns(const struct shard *s)
{
	return MIN_OF(log_write_ns(s->log), (uint64_t)WRITE_MAX_NS);
}

/* It is waited for if its answer usually comes within that time. */
static void expect(struct conn *c, uint64_t within_ns)
{
	struct hold *hold = &c->s->hold;
	const uint64_t gap_ns = (uint64_t)c->gap * TICK_NS;
	if (c->asked != 0)
		return;
	c->asked = stamp(hold->began_ns);
	c->awaited = gap_ns > 0 && gap_ns < within_ns;
	if (!c->awaited)
		return;
	hold->awaited++;
	hold->longest_ns = MAX_OF(hold->longest_ns, MIN_OF(HOLD_FACTOR * gap_ns, within_ns));
}

void hold_confirmed(struct conn *c, uint32_t tasks)
{
	struct shard *s = c->s;
	struct hold *hold = &s->hold;
	if (hold->began_ns != s->clock.now_ns) {
		if (s->clock.now_ns - hold->began_ns < STEADY_NS)
			s->deferral.steady_until_ns = s->clock.now_ns + STEADY_NS;
		*hold = (struct hold){ .began_ns = s->clock.now_ns, .urgent = hold->urgent };
	}
	hold->tasks += tasks;
	hold->producers += c->asked == 0;
	hold->alone = hold->tasks == 1;
	expect(c, c->ahead == AHEAD_SUBMITS ? write_ns(s) : write_ns(s) * 3 / 2);
	hold->in_step = hold->in_step || (c->awaited && c->ahead == 0);
}

/* Nobody is blocked by a late report. So a producer that waits for each confirm is not kept for that alone. */
void hold_delivered(struct conn *c)
{
	struct shard *s = c->s;
	if (s->hold.began_ns == s->clock.now_ns)
		expect(c, s->hold.in_step && !log_waiting(s->log) ? 0 : write_ns(s));
}

void hold_answered(struct conn *c)
{
	struct hold *hold = &c->s->hold;
	if (c->asked == 0)
		return;
	const uint64_t most = HOLD_FACTOR * write_ns(c->s) / TICK_NS; /* a longer gap says no more than this one */
	const int gap = (int)MIN_OF((uint64_t)(stamp(c->s->clock.now_ns) - c->asked), most);
	const int weight = c->gap == 0 ? 1 : gap > c->gap ? WEIGHT_LONGER : WEIGHT_SHORTER;
	c->gap = (uint16_t)(c->gap + (gap - c->gap) / weight);
	if (c->awaited && c->asked == stamp(hold->began_ns) && hold->awaited > 0)
		hold->awaited--;
	c->asked = 0;
}

void hold_submitted(struct conn *c)
{
	if (c->traffic->unanswered > 0)
		c->ahead = AHEAD_SUBMITS;
	else if (c->ahead > 0)
		c->ahead--;
	hold_answered(c);
}

void hold_urgent(struct shard *s)
{
	s->hold.urgent = true;
}

bool hold_may_defer(const struct shard *s, uint32_t tasks)
{
	const struct deferral *d = &s->deferral;
	const bool has_no_other_record = log_pending_records(s->log) == d->records + 1;
	return has_no_other_record && d->tasks + tasks <= LATE_ACKS_MAX && s->clock.now_ns < d->steady_until_ns;
}

void hold_defer(struct shard *s, uint32_t tasks)
{
	struct deferral *d = &s->deferral;
	if (d->records == 0)
		d->until_ns = s->clock.now_ns + DEFER_NS;
	d->records++;
	d->tasks += tasks;
}

void hold_end_deferral(struct shard *s)
{
	s->deferral.records = s->deferral.tasks = 0;
}

static bool is_large_submit(const struct frame *frame)
{
	return frame->payload.len > LIMIT_SMALL_SUBMIT && frame->kind == FRAME_SUBMIT;
}

static bool has_landed(const struct shard *s)
{
	return s->large.in_flight && s->large.bytes == 0 && log_applied(s->log) >= s->large.entry;
}

static bool waits_for_links(struct shard *s)
{
	if (!s->large.in_flight || !s->config.cluster)
		return false;

	/* The links are free as soon as the large entry is committed. But the records behind it must not share a batch with the next. */
	if (has_landed(s))
		return s->large.waiting;
	return s->config.cluster->links_are_full(s);
}

/* What a client sends behind a waiting frame waits too. That could cost a worker its leases, and a call its deadline. */
static bool is_urgent(const struct conn *c)
{
	const struct session *session = c->session;
	return conn_may_renew_leases(c) || (session && (session->has_called || session->calls_in_work > 0));
}

bool hold_admits(struct conn *c, const struct frame *frame)
{
	struct large_submits *large = &c->s->large;
	if (!is_large_submit(frame))
		return true;

	const bool fits_batch = large->bytes == 0 || large->bytes + frame->payload.len <= LIMIT_PAYLOAD_BYTES;
	const bool fits = fits_batch && (is_urgent(c) || !waits_for_links(c->s));
	const bool would_overtake = large->waiting && c->traffic->retries == 0;
	large->waiting = !fits || would_overtake;
	if (!fits)
		hold_urgent(c->s);
	else if (would_overtake)
		c->s->more = true; /* the other connection may be gone */
	return !large->waiting;
}

void hold_admitted(struct shard *s, const struct frame *frame)
{
	if (!is_large_submit(frame))
		return;

	s->large.bytes += frame->payload.len;
	s->large.in_flight = true;
}

/* The pending batch is empty. */
static void begin_batch(struct shard *s)
{
	struct large_submits *large = &s->large;
	if (large->bytes > 0) {
		struct log_stats stats;
		log_get_stats(s->log, &stats);
		large->entry = stats.index;
		large->bytes = 0;
		s->more = s->more || large->waiting; /* the next batch fills during this write */
	}
	if (has_landed(s)) {
		large->in_flight = false;
		s->more = s->more || large->waiting;
	}
}

static bool is_deferred(const struct shard *s)
{
	const struct deferral *d = &s->deferral;
	return d->records > 0 && d->records == log_pending_records(s->log) && s->clock.now_ns < d->until_ns && !s->hold.urgent;
}

void hold_or_flush(struct shard *s)
{
	struct hold *hold = &s->hold;
	if (is_deferred(s)) {
		hold->until_ns = s->deferral.until_ns;
		return;
	}
	hold_end_deferral(s);

	const uint64_t until_ns = hold->began_ns + hold->longest_ns;
	const bool held = hold->awaited > 0 && !hold->urgent && until_ns > s->clock.now_ns && log_waiting(s->log);
	hold->until_ns = held ? until_ns : 0;
	if (held)
		return;
	if (log_waiting(s->log))
		hold->urgent = false;
	log_flush(s->log, s->clock.wall_ms, hold->alone && hold->in_step && hold->awaited == 0 && until_ns > s->clock.now_ns);

	if (s->large.in_flight && log_pending_records(s->log) == 0)
		begin_batch(s);
}

/* To deliver many tasks takes about as long as their producer needs to send the next ones. So the confirms leave first, and the next
 * write begins, not at the end of the turn. Behind a few it is first seen who gets them. */
void hold_head_start(struct shard *s)
{
	const bool many = s->hold.tasks >= HEAD_START_TASKS || s->hold.producers >= HEAD_START_PRODUCERS;
	if (s->hold.tasks == 0 || many)
		hold_or_flush(s);
	if (many) {
		conn_flush_confirms(s);
		s->io->v->push(s->io);
	}
	s->hold.tasks = s->hold.producers = 0;
}
