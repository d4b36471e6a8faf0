/* clientlib/client/worker/activity.c: see activity.h. */
#include "activity.h"

#include "clientlib/client/client.h"

struct worker_activity worker_activity(const struct hlk *c)
{
	const struct worker *w = &c->worker;
	struct worker_activity activity = {
		.serving = net_ready(c) && !w->unclaimed && w->serve_code != HLK_BLOCKED,
		.holds = w->tasks.count > 0 || w->undone > 0,
		.events = c->dial.drops,
	};
	for (uint32_t i = 0; i < w->entry_count; i++)
		activity.events += w->entries[i]->taken;
	return activity;
}
