/* tools/gateway/desk.c */
#include "route.h"

const struct part desks_part = { 0 };
