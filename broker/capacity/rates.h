/* broker/capacity/rates.h: the rate that each limit can sustain, the rate that it sees, and when it will be full. For a leader. */
#pragma once

#include "broker/session/feature.h"

/* Logs the sustainable rates. The caller frees the result with free. */
struct rates *rates_begin(struct shard *s);
/* Call it once a turn. It also keeps the logged limits up to date. `r` may be NULL. */
void rates_run(struct shard *s, struct rates *r);
void rates_figures(const struct shard *s, struct rates *r, struct figures *out); /* `r` may be NULL */
