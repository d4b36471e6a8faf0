/* clientlib/client/steps/replay.c: see replay.h. */
#include "replay.h"

#include "hooks.h"

enum { LOG_LEVEL_WARNING = 3 };

uint64_t replay_now_ms(const struct replay *r)
{
	return r->task->client->mock ? 0 : (uint64_t)client_clock_ms();
}

/* ---- stopping ---- */

static int stop_error(const struct replay *r)
{
	return error_set(r->task->client, r->error.code, "%s", r->error.text);
}

int replay_stop(struct replay *r, const char *name)
{
	struct hlk_task *task = r->task;
	const struct hlk_error *cause = &task->client->error;
	if (r->stopped && r->error.code != HLK_SUSPENDED)
		return stop_error(r);
	r->stopped = true;
	if (name)
		error_fill(&r->error, cause->code, "step \"%.200s\": %.300s", name, cause->text);
	else
		r->error = *cause;
	if (r->error.code == HLK_STALE_LEASE)
		worker_lost(task->client,
			    &(struct task_ref){ task->info.id, task->info.attempt, task->epoch });
	task->cancelled = task->cancelled || r->error.code == HLK_CANCELLED;
	return stop_error(r);
}

/* The arrivals are those that the first waiting step has seen. If a later request reads more, the
 * broker wakes the task at once. */
int replay_suspend(struct replay *r, const struct journal_step *step, const char *topic,
		   uint32_t children)
{
	const char *what = topic ? topic : step->name;
	const char kind = (char)('0' + step->history.kind);
	if (!r->stopped) {
		r->stopped = true;
		r->suspend =
		    (struct step_suspend){ .arrivals = r->journal.arrivals, .children = children };
		r->wake_ms = STEP_NO_DEADLINE;
		error_fill(&r->error, HLK_SUSPENDED,
			   "step \"%s\" is waiting; return from the handler", step->name);
	}
	r->wake_ms = MIN_OF(r->wake_ms, step->history.ref);
	if (r->lines.len + strlen(what) + 2 <=
	    LIMIT_STEP_WAITS_BYTES) { /* later lines are retries, which need only their deadline */
		buf_append(&r->lines, &kind, 1);
		buf_append(&r->lines, what, strlen(what));
		buf_append(&r->lines, "\n", 1);
	}
	return stop_error(r);
}

static void suspend(struct replay *r)
{
	struct buf waits = { NULL, 0, 0 };
	r->suspend.delay_ms = r->wake_ms == STEP_NO_DEADLINE
				  ? r->wake_ms
				  : r->wake_ms - MIN_OF(r->wake_ms, replay_now_ms(r));
	buf_append(&waits, &r->suspend, sizeof r->suspend);
	buf_append(&waits, r->lines.data, r->lines.len);
	report_suspend(r->task, buf_span(&waits));
	buf_free(&waits);
}

static void settle(struct replay *r)
{
	struct hlk_task *task = r->task;
	const int code = r->error.code;
	task->steps = NULL; /* or these calls would be overruled in turn */
	if (code == HLK_SUSPENDED)
		suspend(r);
	else if (code == HLK_CANCELLED)
		(void)hlk_confirm_cancel(task);
	else if (code == HLK_INTERRUPTED || code == HLK_AGAIN)
		(void)hlk_release(task, -1);
	else if (code == HLK_OK)
		(void)hlk_fail(task, HLK_PERMANENT, 0,
			       "the handler used steps, and returned without settling its task",
			       -1);
	else
		(void)hlk_fail(task,
			       r->stopped && r->error.retryable ? HLK_TRANSIENT : HLK_PERMANENT, 0,
			       r->error.text, -1);
	task->steps = r;
}

void steps_overrule(struct hlk_task *task)
{
	if (task->steps->stopped && !task->ended)
		settle(task->steps);
}

void steps_finish(struct hlk_task *task)
{
	struct replay *r = task->steps;
	if (!task->ended)
		settle(r);
	journal_free(&r->journal);
	buf_free(&r->lines);
	free(r);
	task->steps = NULL;
	task_unuse(task);
}

/* ---- the journal at the broker ---- */

static int request(struct replay *r, enum verb verb, struct span entries,
		   struct exchange_reply *reply)
{
	struct hlk_task *task = r->task;
	struct exchange x = replay_exchange(r);
	const struct msg_request m = { .verb = (uint16_t)verb,
				       .tasks = { &task->info.id, 1 },
				       .attempt = task->info.attempt,
				       .epoch = task->epoch,
				       .cursor = r->cursor,
				       .spec = entries };
	int code = exchange_request(&x, &m, reply);
	if (code == HLK_OK && reply->text[0] && !r->warned && !task->lost) {
		r->warned = true;
		report_add(
		    task,
		    &(struct report_item){ .verb = REPORT_LOG, .class_code = LOG_LEVEL_WARNING },
		    span_str(reply->text));
	}
	return code;
}

/* After the first read, the worker's entries are this delivery's own, which the journal has
 * already. */
static bool page_add(struct replay *r, struct span page)
{
	const uint64_t now_ms = replay_now_ms(r);
	for (struct step entry; step_next(&page, &entry); r->cursor++) {
		if (entry.e.kind >= STEP_MESSAGE)
			journal_arrive(&r->journal, &entry, r->cursor);
		else if (!r->loaded)
			journal_add(&r->journal, &entry, now_ms);
	}
	return page.len == 0;
}

int replay_read(struct replay *r, const char *name)
{
	struct exchange_reply reply = { .count = 0 };
	int code = HLK_OK;
	for (bool more = true, first = true; code == HLK_OK && more; first = false) {
		code = request(r, VERB_TASK_JOURNAL, span_of(NULL, 0), &reply);
		const bool whole = code != HLK_OK || page_add(r, buf_span(&reply.page));
		more = reply.next != 0 || r->journal.arrivals < reply.count;
		if (code == HLK_OK &&
		    (!whole ||
		     (more && !first &&
		      reply.page.len == 0))) /* the reply that begins the steps is empty */
			code = error_set(r->task->client, HLK_MALFORMED,
					 "the broker sent an incomplete journal");
	}
	buf_free(&reply.page);
	r->loaded = true;
	return code == HLK_OK ? code : replay_stop(r, name);
}

static int store_one(struct replay *r, const struct journal_step *step, struct step_entry entry,
		     struct span value)
{
	const struct step whole = { entry, span_str(step->name), value };
	const uint64_t now_ms = replay_now_ms(r);
	struct exchange x = replay_exchange(r);
	struct exchange_reply reply = { .count = 0 };
	struct step sent = whole;
	struct blob_ref ref;
	struct buf bytes = { NULL, 0, 0 };
	int code = exchange_spill(&x, &sent, &ref);
	if (code == HLK_OK) {
		step_append(&bytes, sent);
		code = request(r, VERB_TASK_RECORD, buf_span(&bytes), &reply);
	}
	buf_free(&bytes);
	buf_free(&reply.page);
	if (code != HLK_OK)
		return replay_stop(r, step->name);
	journal_add(&r->journal, &whole, now_ms);
	return reply.count > r->journal.arrivals ? replay_read(r, step->name) : HLK_OK;
}

/* Each open step gets an entry before a failure, so that a redrive does not take it for a
 * compensation. */
int replay_store(struct replay *r, const struct journal_step *step, struct step_entry entry,
		 struct span value)
{
	const struct step_entry running = { .kind = STEP_RUN, .state = TASK_SCHEDULED };
	const bool fails = entry.state == TASK_FAILED || entry.state == TASK_CANCELLED;
	int code = HLK_OK;
	for (uint32_t i = 0; fails && code == HLK_OK && i < r->journal.step_count; i++) {
		const struct journal_step *other = r->journal.steps[i];
		if (other->open && other->history.kind == STEP_NONE)
			code = store_one(r, other, running, span_of(NULL, 0));
	}
	return code == HLK_OK ? store_one(r, step, entry, value) : code;
}

int replay_fetch(struct replay *r, const char *name, struct journal_value *value)
{
	struct exchange x = replay_exchange(r);
	if (value->kind != PAYLOAD_BLOB)
		return HLK_OK;
	if (exchange_fetch(&x, &value->bytes) != HLK_OK)
		return replay_stop(r, name);
	value->kind = PAYLOAD_INLINE;
	journal_terminate(value);
	return HLK_OK;
}

int replay_pause(struct replay *r, const char *name, int64_t ms)
{
	struct exchange x = replay_exchange(r);
	return exchange_pause(&x, ms) == HLK_OK ? HLK_OK : replay_stop(r, name);
}

/* ---- entering ---- */

/* Why the delivery cannot go on, or HLK_OK. The work of an open step is done, so its outcome is
 * worth storing in any case. */
static int delivery_check(struct hlk_task *task, bool closes)
{
	struct hlk *c = task->client;
	if (task->ended)
		return error_set(c, HLK_WRONG_STATE, "the task is settled already");
	if (task->lost)
		return error_set(c, HLK_STALE_LEASE, "the lease of the task is lost");
	if (!closes && task->cancelled)
		return error_set(c, HLK_CANCELLED, "the task was cancelled");
	if (!closes && (task->aborted || interrupt_notice(c)))
		return interrupt_error(c);
	return exchange_allowed(c);
}

int replay_enter(struct hlk_task *task, const char *name, bool closes, struct replay **out)
{
	struct hlk *c = task->client;
	ENSURE(c != NULL); /* it was settled */
	if (client_inherited(c))
		return fork_error(c);
	if (task->handler_thread != pthread_self() || task->in_signal || c->loop->under)
		return error_set(
		    c, HLK_WRONG_STATE,
		    "steps work only inside the task's own handler, and not in a batch handler");
	if (!task->steps) {
		task->steps = calloc(1, sizeof *task->steps);
		ENSURE(task->steps != NULL);
		task->steps->task = task;
		task->users++;
	}
	struct replay *r = *out = task->steps;
	if (r->stopped && !(closes && r->error.code == HLK_SUSPENDED && !task->ended))
		return stop_error(r);
	if (delivery_check(task, closes) != HLK_OK)
		return replay_stop(r, name);
	return r->loaded ? HLK_OK : replay_read(r, name);
}
