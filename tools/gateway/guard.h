/* tools/gateway/guard.h: who gets in. */
#pragma once

#include "request.h"

bool guard_enter(struct peer *p); /* false: it is turned away; guard_left follows either way */
void guard_left(struct peer *p);
/* Sets token and vnet, or answers. The route may be NULL. */
void guard_request(struct request *r, const char *method);
/* Before credentials are shown to the broker. False: the request has its answer. */
bool guard_may_log_in(struct request *r);
/* The broker did not take them: counts that, and answers. */
void guard_refused(struct request *r);
