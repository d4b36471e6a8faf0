/* clientlib/client/worker/give_back.c: see give_back.h. */
#include "give_back.h"

#include "clientlib/client/client.h"

/* It has no delay, pauses no key, and has no data in the frame's payload. So it can be moved. */
static bool is_plain_release(const struct report_item *item)
{
	return item->verb == REPORT_RELEASE && (item->flags & ~REPORT_FLAG_AWAIT) == 0;
}

static void move_before_other_releases(struct worker *w, uint64_t task)
{
	uint32_t at = w->item_count;
	const bool is_collected = at > 0 && w->items[at - 1].ref.task == task && is_plain_release(&w->items[at - 1]);
	if (!is_collected)
		return; /* it has a delay, the task was lost, or the report waits for an upload */

	const struct report_item release = w->items[--at];
	for (; at > 0 && is_plain_release(&w->items[at - 1]); at--)
		w->items[at] = w->items[at - 1];
	w->items[at] = release;
}

void give_back_task(struct hlk_task *task)
{
	struct worker *w = &task->client->worker;
	const uint64_t id = task->info.id;
	(void)give_back_unstarted(task);
	move_before_other_releases(w, id);
}

void give_back_delivery(struct hlk *c, const struct task_ref *ref, bool at_most_once)
{
	const struct report_item plain = { .verb = REPORT_RELEASE };
	const struct report_item sorted = { .verb = REPORT_RELEASE, .flags = REPORT_FLAG_DELAY, .class_code = HLK_CANCELLED };
	report_put(c, ref, at_most_once ? &sorted : &plain, span_of(NULL, 0));
	move_before_other_releases(&c->worker, ref->task);
}

static void release_if_waiting(struct hlk_task *task, const struct entry *e, bool at_most_once)
{
	if (task->entry != e || task->known || task->info.never_again != at_most_once)
		return;

	(void)give_back_unstarted(task);
}

void worker_give_back(struct hlk *c, const struct entry *e)
{
	struct hlk_task *task = e->credit->coming > 0 ? c->worker.live : NULL, *oldest_once = NULL;
	for (struct hlk_task *older; task; task = older) {
		older = task->next;
		oldest_once = task->info.never_again ? task : oldest_once;
		release_if_waiting(task, e, false);
	}

	for (struct hlk_task *newer; oldest_once; oldest_once = newer) {
		newer = oldest_once->prev;
		release_if_waiting(oldest_once, e, true);
	}
}

void give_back_asked(struct hlk *c)
{
	const struct hlk_task *task = c->worker.live;
	while (task && (task->known || task->start_answer == START_NOT_ASKED))
		task = task->next;

	/* The tasks behind it go too, or they would be requeued later, and so in front of it. */
	for (uint32_t i = 0; task && i < c->worker.entry_count; i++)
		worker_give_back(c, c->worker.entries[i]);
}
