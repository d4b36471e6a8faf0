/* broker/links/pace.h: sends large messages in pieces, no faster than the network carries them. docs/adr/0028 has the reasons.
 *
 *   message -> lane -> PIECE, PIECE ... as far as the window allows;   ACK -> round-trip time -> window
 *
 * 1. The window holds what the path carries in its shortest round trip plus an eighth of the election timeout. So these messages never
 *    build a longer queue than that, in the socket or in the network.
 * 2. The messages of one lane stay in order. The lanes take turns piece by piece.
 * 3. It does no I/O and reads no clock. Times are monotonic microseconds. */
#pragma once

#include "wire/msg/node.h"

enum lane_kind { LANE_ENTRIES, LANE_FILES, LANE_RELAY, LANES };

struct lane {
	struct buf queue;
	size_t at;        /* bytes of `queue` that have been sent */
	uint64_t end;     /* pace.sent after its latest piece */
	bool restart;     /* the next piece follows a drop */
	bool confirm;     /* the piece that empties the queue asks for an ACK, however small it is */
};

struct pace {
	struct lane lanes[LANES];
	uint32_t turn;
	uint64_t sent, asked, acked; /* bytes of all pieces: sent, covered by a request for an ACK, acknowledged */
	uint64_t window;             /* limit of sent - acked */
	uint64_t election_us, used_us;
	uint64_t period, least_us[2]; /* the shortest round trips of this period and of the one before */
	bool congested;               /* the latest round trip included a queue */
};

/* Starts pacing a new link; its handshake has measured the first round trip. */
void pace_begin(struct pace *p, uint32_t election_ms, uint64_t now_us, uint64_t round_trip_us);
void pace_free(struct pace *p);

void pace_queue(struct pace *p, enum lane_kind lane, const struct node_msg *m);
void pace_drop(struct pace *p, enum lane_kind lane); /* all that has not been sent, including the rest of a message */
void pace_forget_sent(struct pace *p, enum lane_kind lane); /* removes the sent bytes from the queue, once they are half of it */
static inline size_t pace_queued(const struct pace *p, enum lane_kind lane) { return p->lanes[lane].queue.len - p->lanes[lane].at; }
size_t pace_queued_all(const struct pace *p);
bool pace_delivered(const struct pace *p, enum lane_kind lane); /* the peer has acknowledged all of it */

void pace_send(struct pace *p, uint64_t now_us, struct buf *out); /* appends the pieces that the window allows */
bool pace_acked(struct pace *p, uint64_t now_us, const struct node_piece *ack) MUST_CHECK; /* false: no such piece was sent */
