/* tools/gateway/meter.h: how the gateway itself is: its figures, and whether it is ready. */
#pragma once

#include "request.h"
#include "wire/base/map64.h"

struct meters {
	struct map64 by_route;
	struct chain all;
	/* meter_ready.c */
	struct client *probe;
	struct chain asking;
	struct timer late;
	int64_t trusted_ms; /* until then the broker is taken to be there */
};

void meter_request(const struct request *r); /* it is over */
void meter_ready(struct request *r);
