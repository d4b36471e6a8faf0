/* tools/gateway/meter.h: the figures of the gateway itself. */
#pragma once

#include "request.h"

void meter_request(const struct request *r); /* it is over */
