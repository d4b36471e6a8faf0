/* tools/gateway/api_task.c */
#include "route.h"

const struct route task_routes[] = { { 0 } };
