/* broker/admin/group_sweep.c: while groups_max is nearly reached, forgets the groups that a cancellation or a purge has ended.
 *
 * They would otherwise wait up to a day for a callback, and a purge would not end the refusals. */
#include "admin.h"
#include "broker/ownership/cells.h"
#include "broker/state/vnet.h"
#include "broker/tasks/edit/forget.h"

enum { REST_MS = 1000, STEP_MS = 10, PAGE = 256, PAGES_MAX = 16 };

/* Only a cancellation can abandon a group. So after its first pass, a leader begins another only if there has been one. */
static bool begins_pass(struct shard *s, struct group_sweep *x)
{
	struct tasks_stats stats;
	if (!tasks_groups_are_scarce(s->tasks))
		return false;

	tasks_get_stats(s->tasks, &stats);
	if (x->cancelled_seen == stats.cancelled_total + 1 || !tasks_may_write(s->tasks, FORMAT_RETIRE))
		return false;
	x->cancelled_seen = stats.cancelled_total + 1;
	return true;
}

/* Returns false if the log has no room for all of it. The page is then looked at again. */
static bool sweep_page(struct shard *s, struct group_sweep *x)
{
	struct group_info page[PAGE];
	uint64_t next;
	const uint32_t count = tasks_groups(s->tasks, x->cursor, PAGE, page, &next);

	for (uint32_t i = 0, records; i < count; i++) {
		if (page[i].cancelled == 0 || cells_service(s->state.cells, vnet_of(page[i].name), NULL) != SERVICE_FULL)
			continue;
		if (tasks_propose_retire_group(s->tasks, s->log, page[i].name, &records) != ERR_OK)
			return false;
		if (records > 0)
			confirm_push(s, &(struct pending){ .records = records });
	}
	x->cursor = next;
	x->running = next != 0;
	return true;
}

void group_sweep_timer(struct shard *s, struct timer *timer)
{
	struct group_sweep *x = &s->upkeep->sweep;
	bool may_propose = !s->idle && s->stop.stage == STOP_NOT;
	if (may_propose && !x->running)
		x->running = begins_pass(s, x);

	for (uint32_t i = 0; i < PAGES_MAX && may_propose && x->running; i++)
		may_propose = sweep_page(s, x);
	timer_set(s, timer, s->clock.now_ms + (may_propose && x->running ? STEP_MS : REST_MS));
}
