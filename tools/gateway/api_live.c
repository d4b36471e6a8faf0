/* tools/gateway/api_live.c */
#include "route.h"

const struct route live_routes[] = { { 0 } };
