/* broker/work/block.h: who is kept out of work: the verbs, and what a block means for sessions. Private to the shard. */
#pragma once

#include "broker/state/blocks.h"
#include "work.h"

enum err admin_block(struct conn *c, const struct msg_request *m, uint32_t correlation); /* VERB_WORKER_BLOCK, UNBLOCK, BLOCKED */
/* May it not serve? Then nothing of it stands, and text says why. */
bool block_refuses(struct session *session, char text[128]);
bool block_fits(const struct session *session);
bool block_fits_http(const struct shard *s, const struct http_worker *w);
