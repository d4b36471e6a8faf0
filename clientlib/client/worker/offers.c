/* clientlib/client/worker/offers.c: see offers.h. In the flow: keeper.c -> OFFERS -> REPORT; REPORTED -> OFFERS. */
#include "clientlib/client/client.h"

#include "wire/msg/offer.h"

enum {
	OFFER_AFTER_MS = 100,
	PAUSE_MIN_MS = 5,   /* after a move, because the worker that has got the task may soon be idle again */
	PAUSE_MAX_MS = 500, /* well below the second after which the broker logs a lease that may be running */
};

static bool broker_takes_offers(const struct hlk *c)
{
	return c->session.features & FEATURE_OFFERS && net_ready(c) && !c->worker.unclaimed && !c->closing;
}

static bool has_waiting_tasks(const struct entry *e)
{
	return e->credit->coming > 0 && !e->threads && !e->batcher;
}

/* NULL if the registration has none, or if its own handler is what keeps the thread busy. */
static struct hlk_task *oldest_waiting(const struct worker *w, const struct entry *e)
{
	struct hlk_task *oldest = NULL;
	for (struct hlk_task *task = w->live; task; task = task->next) {
		if (task->entry != e)
			continue;
		if (task->users > 0)
			return NULL;
		if (!task->known)
			oldest = task;
	}
	return oldest;
}

/* An offer has a frame of its own, which is never sent again. */
static void send_offer(struct hlk_task *task)
{
	struct hlk *c = task->client;
	if (task->offer != 0 || task->start_answer != START_NOT_ASKED || !broker_takes_offers(c))
		return;

	const struct report_item item = { .ref = { task->info.id, task->info.attempt, task->epoch }, .verb = REPORT_RELEASE,
					  .flags = REPORT_FLAG_OFFER };
	task->offer = client_correlation(c);
	session_send(c, &(struct msg){ .kind = FRAME_REPORT, .report = { .items = &item, .count = 1 } }, task->offer);
	client_touch(c);
}

int64_t offers_due_ms(const struct hlk *c)
{
	int64_t due_ms = INT64_MAX;
	for (uint32_t i = 0; broker_takes_offers(c) && i < c->worker.entry_count; i++)
		if (has_waiting_tasks(c->worker.entries[i]))
			due_ms = MIN_OF(due_ms, c->worker.entries[i]->offer_due_ms);
	return due_ms;
}

void offers_run(struct hlk *c)
{
	for (uint32_t i = 0; i < c->worker.entry_count; i++) {
		struct entry *e = c->worker.entries[i];
		if (!has_waiting_tasks(e) || e->offer_due_ms > c->now_ms)
			continue;

		if (e->offer_due_ms == 0) {
			e->offer_pause_ms = OFFER_AFTER_MS;
			e->offer_due_ms = c->now_ms + OFFER_AFTER_MS;
			continue;
		}

		e->offer_due_ms = c->now_ms + PAUSE_MAX_MS;
		struct hlk_task *task = oldest_waiting(&c->worker, e);
		if (task)
			send_offer(task);
	}
}

bool offer_now(struct hlk_task *task)
{
	if (!task->offer_declined)
		send_offer(task);
	return task->offer != 0;
}

static void offer_ends(struct hlk_task *task, bool is_gone)
{
	struct hlk *c = task->client;
	struct entry *e = task->entry;
	const int doubled_ms = MAX_OF(2 * e->offer_pause_ms, PAUSE_MIN_MS);
	e->offer_pause_ms = (int16_t)(is_gone ? PAUSE_MIN_MS : MIN_OF(doubled_ms, PAUSE_MAX_MS));
	e->offer_due_ms = c->now_ms + e->offer_pause_ms;
	task->offer = 0;
	task->offer_declined = true;
	client_touch(c);
	if (!is_gone)
		return;

	e->taken--; /* it does not count towards the tasks that hlk_worker_run is to run */
	task_free(task);
}

bool offer_answered(struct hlk *c, const struct reported_item *item)
{
	struct hlk_task *task = item->ref.task ? ids_get(&c->worker.tasks, item->ref.task) : NULL;
	if (!task || task->offer == 0 || task->info.attempt != item->ref.attempt || task->epoch != item->ref.epoch)
		return false;

	offer_ends(task, item->code == ERR_OK);
	return true;
}

bool offer_refused(struct hlk *c, uint32_t correlation)
{
	struct hlk_task *task = c->worker.live;
	while (task && task->offer != correlation)
		task = task->next;
	if (task)
		offer_ends(task, false);
	return task != NULL;
}

/* If the broker has not moved the task, it takes it back because the next SERVE does not list it. */
void offers_down(struct hlk *c)
{
	for (struct hlk_task *task = c->worker.live, *next; task; task = next) {
		next = task->next;
		if (task->offer != 0)
			offer_ends(task, true);
	}
}
