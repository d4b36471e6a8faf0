/* broker/links/pace.c: see pace.h. */
#include "pace.h"

enum {
	ACK_BYTES = 8 << 10,          /* an ACK is requested after this many bytes */
	WINDOW_MIN = 2 * ACK_BYTES,   /* also added to each estimate, which makes links with a common bottleneck share it evenly */
	WINDOW_FIRST = 64 << 10,
	WINDOW_MAX = 32 << 20,
	PIECE_MAX = 1 << 20,
	PERIOD_ELECTIONS = 20,        /* the shortest round trip is measured again this often, because routes change */
};

void pace_begin(struct pace *p, uint32_t election_ms, uint64_t now_us, uint64_t round_trip_us)
{
	*p = (struct pace){ .window = WINDOW_FIRST, .election_us = (uint64_t)election_ms * 1000, .least_us = { round_trip_us, round_trip_us } };
	p->period = now_us / (PERIOD_ELECTIONS * p->election_us);
}

void pace_free(struct pace *p)
{
	for (uint32_t i = 0; i < LANES; i++)
		buf_free(&p->lanes[i].queue);
}

void pace_forget_sent(struct pace *p, enum lane_kind lane)
{
	struct lane *x = &p->lanes[lane];
	if (x->at > 0 && x->at >= pace_queued(p, lane)) {
		buf_consume(&x->queue, x->at);
		x->at = 0;
	}
}

void pace_queue(struct pace *p, enum lane_kind lane, const struct node_msg *m)
{
	pace_forget_sent(p, lane);
	node_encode(&p->lanes[lane].queue, m);
}

void pace_drop(struct pace *p, enum lane_kind lane)
{
	struct lane *x = &p->lanes[lane];
	x->restart = x->restart || pace_queued(p, lane) > 0;
	x->queue.len = x->at = 0;
}

size_t pace_queued_all(const struct pace *p)
{
	return pace_queued(p, LANE_ENTRIES) + pace_queued(p, LANE_FILES) + pace_queued(p, LANE_RELAY);
}

bool pace_delivered(const struct pace *p, enum lane_kind lane) { return pace_queued(p, lane) == 0 && p->acked >= p->lanes[lane].end; }

/* At the start of each period all congested links of a node hold back together. The queue drains, and they see the true round trip.
 * The window then grows again step by step: sent at once, it would all land in the queue. */
static bool holds_back(const struct pace *p, uint64_t now_us)
{
	return p->congested && now_us % (PERIOD_ELECTIONS * p->election_us) < p->election_us / 2;
}

static void send_piece(struct pace *p, enum lane_kind lane, size_t len, uint64_t now_us, struct buf *out)
{
	struct lane *x = &p->lanes[lane];
	struct node_msg m = { .kind = NODE_PIECE, .bytes = span_sub(buf_span(&x->queue), x->at, len) };
	x->at += len;
	x->end = p->sent += len;
	bool last = x->at == x->queue.len, asks = p->sent - p->asked >= ACK_BYTES || (last && x->confirm);
	m.piece = (struct node_piece){ (uint8_t)lane, x->restart, p->sent, p->sent - p->acked, asks ? MAX_OF(now_us, (uint64_t)1) : 0 };
	node_encode(out, &m);
	p->asked = asks ? p->sent : p->asked;
	p->used_us = len >= ACK_BYTES ? now_us : p->used_us;
	x->restart = false;
	x->confirm = x->confirm && !last;
}

void pace_send(struct pace *p, uint64_t now_us, struct buf *out)
{
	if (now_us > p->used_us + 2 * p->election_us) /* the path may have become slower since the last large message */
		p->window = MIN_OF(p->window, (uint64_t)WINDOW_FIRST);
	if (holds_back(p, now_us))
		p->window = WINDOW_MIN;
	while (pace_queued_all(p) > 0) {
		enum lane_kind lane = (enum lane_kind)p->turn;
		while (pace_queued(p, lane) == 0)
			lane = (enum lane_kind)((lane + 1) % LANES);
		uint64_t room = p->window - MIN_OF(p->window, p->sent - p->acked);
		uint64_t most = MIN_OF(MAX_OF(p->window / 8, (uint64_t)ACK_BYTES), (uint64_t)PIECE_MAX);
		if (room < MIN_OF(pace_queued(p, lane), (size_t)ACK_BYTES))
			return;
		send_piece(p, lane, MIN_OF((uint64_t)pace_queued(p, lane), MIN_OF(room, most) / 8 * 8), now_us, out);
		p->turn = (lane + 1) % LANES;
	}
}

static uint64_t least_round_trip(struct pace *p, uint64_t now_us, uint64_t round_trip_us)
{
	uint64_t period = now_us / (PERIOD_ELECTIONS * p->election_us);
	if (period != p->period) {
		p->period = period;
		p->least_us[1] = p->least_us[0];
		p->least_us[0] = round_trip_us;
	}
	p->least_us[0] = MIN_OF(p->least_us[0], round_trip_us);
	return MIN_OF(MIN_OF(p->least_us[0], p->least_us[1]), p->election_us / 2); /* other traffic may keep a queue filled for good */
}

bool pace_acked(struct pace *p, uint64_t now_us, const struct node_piece *ack)
{
	if (ack->total > p->sent || ack->total < p->acked || ack->flight > WINDOW_MAX || ack->sent_us > MAX_OF(now_us, (uint64_t)1))
		return false;
	uint64_t took_us = MAX_OF(now_us - MIN_OF(now_us, ack->sent_us), (uint64_t)1), queue_us = p->election_us / 8;
	uint64_t goal_us = least_round_trip(p, now_us, took_us) + queue_us;
	uint64_t fits = MIN_OF(ack->flight * goal_us / took_us, 2 * ack->flight) + WINDOW_MIN; /* the path carried `flight` in that time */
	p->acked = ack->total;
	p->congested = took_us > goal_us - queue_us / 2;
	p->window = MIN_OF(took_us > goal_us ? fits : MAX_OF(p->window, fits), (uint64_t)WINDOW_MAX);
	return true;
}
