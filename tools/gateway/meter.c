/* tools/gateway/meter.c */
#include "route.h"

#include "meter.h"
void meter_request(const struct request *r) { (void)r; }
const struct route meter_routes[] = { { 0 } };
const struct part meters_part = { 0 };
