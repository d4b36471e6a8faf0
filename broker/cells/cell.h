/* broker/cells/cell.h: what the leader does about the ownership and the moves that broker/ownership/cells.h records.
 *
 *   VERB_VNET_MOVE -> REC_CELL -> apply -> queues freeze or thaw, sessions are evicted or admitted, data is dropped
 *
 * 1. The pause is proposed after the namespace's sessions are disconnected and their leases are logged. So it follows every record that
 *    a client of the namespace could see confirmed.
 * 2. A paused namespace keeps its sessions and leases for as long as the pause lasts.
 * 3. Dropping uses ordinary records, one bounded piece at a time. A new leader starts again with what is left. */
#pragma once

#include "broker/session/session.h"
#include "broker/ownership/cells.h"

struct drop {
	uint8_t step;           /* enum drop_step */
	uint64_t at;            /* the position within the step */
	bool found;             /* this pass over the steps has found data, so another follows */
	struct purge_work purge;
};

struct cell_work {
	uint64_t due_ms;        /* when to look for work again */
	uint32_t requests;      /* records of VERB_VNET_MOVE that are not applied yet */
	bool waits;             /* for a record of its own to be applied */
	struct drop drop;
};

/* Proposes the next piece of what `move` has to drop. */
enum drop_result { DROP_PROPOSED, DROP_SEARCHING, DROP_PASS_ENDED, DROP_DONE };
enum drop_result drop_next(struct shard *s, struct drop *drop, const struct vnet_move *move);

enum err admin_vnet_moves(struct conn *c, const struct msg_request *m, uint32_t correlation);
enum err admin_vnet_move(struct conn *c, const struct msg_request *m, uint32_t correlation);
/* Names the namespaces that have data here but are not served, as far as the session may see them. Empty if there is none. */
struct span cell_unreached(const struct session *session, char text[256]);
/* Answers a request of a visitor that needs its namespace, and returns true. Returns false for any other request. */
bool cell_refuses_request(struct conn *c, const struct msg_request *m, uint32_t correlation);
