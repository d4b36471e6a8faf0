/* clientlib/client/worker/offers.c: see offers.h. In the flow: keeper.c -> OFFERS -> REPORT; REPORTED -> OFFERS. */
#include "clientlib/client/client.h"

#include "wire/msg/offer.h"

enum {
	OFFER_AFTER_MS = 100,
	SLOW_LINK_BYTES_PER_MS = 4, /* about the lowest rate at which TLS works, with the default heartbeat */
	PAUSE_MIN_MS = 5,   /* after a move, because the worker that has got the task may soon be idle again */
	PAUSE_MAX_MS = 500, /* well below the second for which the broker trusts the PONG of an idle worker */
};

struct deferred_report {
	struct report_item item;
	size_t size;
	uint8_t text[];
};

static bool broker_takes_offers(const struct hlk *c)
{
	return c->session.features & FEATURE_OFFERS && net_ready(c) && !c->worker.unclaimed && !c->closing;
}

/* Pools and batches start their tasks without looking for an open offer. */
static bool takes_turns(const struct entry *e)
{
	return !e->threads && !e->batcher;
}

static bool has_waiting_tasks(const struct entry *e)
{
	return e->credit->coming > 0 && takes_turns(e);
}

static uint64_t payload_bytes(const struct hlk_task *task)
{
	struct blob_ref blob;
	if (task->info.kind != HLK_BLOB || task->info.size != sizeof blob)
		return task->info.size;

	memcpy(&blob, task->info.payload, sizeof blob);
	return blob.size;
}

/* A move sends the payload again, over a link of unknown speed. So the task first waits for as long as a slow link would take. */
static bool is_worth_moving(const struct hlk_task *task)
{
	const int64_t waited_ms = task->client->now_ms - task->arrived_ms;
	return waited_ms >= (int64_t)(payload_bytes(task) / SLOW_LINK_BYTES_PER_MS);
}

/* NULL if the registration has none that is worth moving, or if its own handler is what keeps the thread busy. */
static struct hlk_task *oldest_waiting(const struct worker *w, const struct entry *e)
{
	struct hlk_task *oldest = NULL;
	for (struct hlk_task *task = w->live; task; task = task->next) {
		if (task->entry != e)
			continue;
		if (task->users > 0)
			return NULL;
		if (!task->known && is_worth_moving(task))
			oldest = task;
	}
	return oldest;
}

static bool may_offer(const struct hlk_task *task)
{
	const bool is_unstarted = !task->known && task->start_answer == START_NOT_ASKED;
	return is_unstarted && takes_turns(task->entry) && task->offer == 0 && task->question == 0 && broker_takes_offers(task->client);
}

/* It has a frame of its own, which is never sent again. Returns its correlation. */
static uint32_t send_alone(const struct hlk_task *task, uint32_t app_code)
{
	struct hlk *c = task->client;
	const struct report_item item = { .ref = { task->info.id, task->info.attempt, task->epoch }, .verb = REPORT_RELEASE,
					  .flags = REPORT_FLAG_OFFER, .app_code = app_code };
	report_flush(c); /* an Extend of the task must not follow its offer */

	const uint32_t correlation = client_correlation(c);
	session_send(c, &(struct msg){ .kind = FRAME_REPORT, .report = { .items = &item, .count = 1 } }, correlation);
	client_touch(c);
	return correlation;
}

static void ask(struct hlk_task *task)
{
	if (may_offer(task))
		task->question = send_alone(task, OFFER_QUESTION);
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
			ask(task);
	}
}

bool offer_now(struct hlk_task *task)
{
	if (!task->offer_declined)
		ask(task);
	return task->offer != 0 || task->question != 0;
}

/* An outcome replaces an Extend, and nothing replaces an outcome. */
void offer_defer(struct hlk_task *task, const struct report_item *item, struct span text)
{
	if (task->deferred && task->deferred->item.verb != REPORT_EXTEND)
		return;

	free(task->deferred);
	task->deferred = malloc(sizeof *task->deferred + text.len);
	ENSURE(task->deferred != NULL);
	task->deferred->item = *item;
	task->deferred->size = text.len;
	if (text.len > 0)
		memcpy(task->deferred->text, text.data, text.len);
}

static void report_deferred(struct hlk_task *task)
{
	struct deferred_report *report = task->deferred;
	const struct span text = span_of(report->text, report->size);
	task->deferred = NULL;
	if (report->item.verb == REPORT_FAIL)
		report_start(task); /* or the failure would not count as an attempt */

	if (report->item.verb == REPORT_EXTEND)
		report_add(task, &report->item, text);
	else
		(void)report_settle(task, &report->item, text);
	free(report);
}

static void drop(struct hlk_task *task)
{
	/* It does not count towards the tasks that hlk_worker_run is to run, unless the worker was giving it up anyway. */
	const bool is_given_up = task->deferred && task->deferred->item.verb != REPORT_EXTEND;
	if (!is_given_up && !task->client->worker.draining)
		task->entry->taken--;
	task_free(task);
}

/* Also ends a question. */
static void offer_ends(struct hlk_task *task, bool is_gone)
{
	struct hlk *c = task->client;
	struct entry *e = task->entry;
	const int doubled_ms = MAX_OF(2 * e->offer_pause_ms, PAUSE_MIN_MS);
	e->offer_pause_ms = (int16_t)(is_gone ? PAUSE_MIN_MS : MIN_OF(doubled_ms, PAUSE_MAX_MS));
	e->offer_due_ms = c->now_ms + e->offer_pause_ms;
	task->offer = task->question = 0;
	task->offer_declined = true;
	client_touch(c);

	if (is_gone)
		drop(task);
	else if (task->deferred)
		report_deferred(task);
}

/* The task may have started meanwhile, or its turn may have come. */
static void question_answered(struct hlk_task *task, bool is_wanted)
{
	task->question = 0;
	if (is_wanted && may_offer(task) && callback_postponed(task->client))
		task->offer = send_alone(task, 0);
	else if (!task->known)
		offer_ends(task, false);
}

bool offer_answered(struct hlk *c, const struct reported_item *item)
{
	struct hlk_task *task = item->ref.task ? ids_get(&c->worker.tasks, item->ref.task) : NULL;
	const bool is_held = task && task->info.attempt == item->ref.attempt && task->epoch == item->ref.epoch;
	if (item->number != 0) {
		if (is_held && task->question != 0)
			question_answered(task, item->number == OFFER_WANTED);
		return true;
	}
	if (!is_held || task->offer == 0)
		return false;

	offer_ends(task, item->code == ERR_OK);
	return true;
}

bool offer_refused(struct hlk *c, uint32_t correlation)
{
	struct hlk_task *task = correlation ? c->worker.live : NULL;
	while (task && task->offer != correlation && task->question != correlation)
		task = task->next;
	if (!task)
		return false;

	if (task->question != 0)
		question_answered(task, false);
	else
		offer_ends(task, false);
	return true;
}

/* If the broker has not moved an offered task, it takes it back because the next SERVE does not list it. */
void offers_down(struct hlk *c)
{
	for (struct hlk_task *task = c->worker.live, *next; task; task = next) {
		next = task->next;
		if (task->question != 0)
			question_answered(task, false);
		else if (task->offer != 0)
			offer_ends(task, true);
	}
}
