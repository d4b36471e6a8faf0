/* broker/capacity/limit_figures.h: how much of each shared limit is used, as figures for stats and metrics. */
#pragma once

#include "broker/session/feature.h"

void limit_figures(struct shard *s, struct figures *out); /* adds the use and the maximum of each limit, and the refusals */
