/* broker/work/join.h: puts tasks of different flow keys into one DELIVER, if they go to the same entry one after the other. */
#pragma once

#include "outlet.h"

/* Takes the place of conn_put_deliver for a client with FEATURE_KEYS. The frame may be held back until join_flush. */
void join_deliver(struct shard *s, struct conn *c, const struct msg_deliver *m, struct span payload);
/* Must follow before anything else is written to a connection, and before tasks of another queue are delivered. */
void join_flush(struct shard *s);
void join_free(struct shard *s);
