/* clientlib/client/worker/report_backlog.c: see report_backlog.h. */
#include "report_backlog.h"

#include "clientlib/client/client.h"

enum { BACKLOG_BYTES = 4 << 20, BACKLOG_BEHIND_UPLOADS = 1024 };

bool report_backlogged(const struct hlk *c)
{
	return c->link.out.len - c->link.out_sent > BACKLOG_BYTES || c->worker.spill_count > BACKLOG_BEHIND_UPLOADS;
}
