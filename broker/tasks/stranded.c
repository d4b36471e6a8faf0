/* broker/tasks/stranded.c: see stranded.h. Only the leader decides, and the log gets ordinary cancels. */
#include "stranded.h"

#include "after.h"

enum { LOOK_AGAIN_MS = 10000, GO_ON_MS = 10 };
/* No record says where ids have skipped. A skip is at least this large, and a million tasks a second need six days to get as far. */
#define SKIP_MIN (1ull << 39)

static bool may_lack_members(const struct tasks *t, const struct group *g)
{
	uint64_t oldest = MIN_OF(g->members > 0 ? g->first_member : t->next_task, g->callback ? g->callback : t->next_task);
	return !g->ended && (!g->callback || g->members < g->size) && t->next_task - oldest >= SKIP_MIN;
}

uint64_t tasks_cancel_stranded(struct tasks *t, struct log *log, uint64_t now_ms)
{
	uint32_t budget = TICK_ITEMS_MAX, records;
	uint64_t wait_ms = 0;
	char text[256];
	for (uint32_t i = 0; i < t->groups.cap; i++) {
		const struct group *g = (const struct group *)(uintptr_t)t->groups.slots[i].value;
		if (!t->groups.slots[i].key || !may_lack_members(t, g))
			continue;
		wait_ms = LOOK_AGAIN_MS;
		if (!g->callback || g->open > 0 || now_ms < ms_after(g->touched_ms, STRANDED_MS))
			continue;
		tasks_set_reason(t, span_str("members of its group were lost when the store was restored or recovered"));
		enum err e = task_cancel(t, log, g->callback, now_ms, APPLIED_INTERNAL, &records, text);
		tasks_set_reason(t, span_str(NULL));
		if (e == ERR_RESOURCE_EXHAUSTED || --budget == 0)
			return GO_ON_MS;
	}
	return wait_ms;
}
