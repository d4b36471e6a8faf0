/* tools/gateway/rxon.c */
#include "route.h"

const struct route rxon_routes[] = { { 0 } };
const struct part rxon_part = { 0 };
