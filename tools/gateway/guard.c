/* tools/gateway/guard.c: see guard.h. */
#include "guard.h"

#include "route.h"

bool guard_enter(struct peer *p) { return p != NULL; }
void guard_left(struct peer *p) { (void)p; }
bool guard_may_log_in(struct request *r) { return r != NULL; }
void guard_refused(struct request *r) { request_refuse(r, 401, HLK_PERMISSION, "the broker does not take these credentials"); }

void guard_request(struct request *r, const char *method)
{
	const char *own = r->route && r->route->token_header ? request_header(r, r->route->token_header) : NULL;
	const char *bearer = request_header(r, "Authorization");
	(void)method;
	if (own && own[0])
		r->token = own;
	else if (bearer && strncasecmp(bearer, "Bearer ", 7) == 0)
		r->token = bearer + 7;
}

const struct part guard_part = { NULL, NULL };
