/* tools/gateway/console.c */
#include "route.h"

const struct route console_routes[] = { { 0 } };
