/* tools/gateway/api_admin.c */
#include "route.h"

const struct route admin_routes[] = { { 0 } };
