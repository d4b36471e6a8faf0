/* broker/web/web.h: /metrics, /healthz and /readyz. They are answered in the loop, so an answer proves that it turns.
 *
 *	shard_turn_until(shard, web_next_ns(web));
 *	web_run(web, shard, NULL);
 *
 * 1. Its connections are not the shard's: they are served while that is full or stops, and on a node that has none.
 * 2. A turn does one step for one connection: a part of a handshake, some queues, or a piece of an answer.
 * 3. A newcomer beyond WEB_CONNS takes the place of the oldest one that is not in a scrape, else of the oldest. */
#pragma once

#include "broker/session/shard.h"

enum { WEB_CONNS = 256, WEB_ASK_MS = 5000, WEB_ANSWER_MS = 60000 };

struct web;

/* From now on it hears of the http:// and https:// listeners of the io. */
struct web *web_new(struct io *io);
void web_set_tls(struct web *w, struct tls_ctx *tls); /* for new connections; takes it */
/* Behind each turn. `shard` may be NULL. `unready`: why clients are not served here now; NULL = they are. */
void web_run(struct web *w, struct shard *shard, const char *unready);
uint64_t web_next_ns(const struct web *w); /* when it has something to do; UINT64_MAX = never */
void web_free(struct web *w);              /* behind the io */
