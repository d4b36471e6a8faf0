/* tools/gateway/login.c */
#include "route.h"

const struct route login_routes[] = { { 0 } };
const struct part logins_part = { 0 };
