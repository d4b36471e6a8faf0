/* clientlib/client/steps/replay.c: see replay.h. */
#include "replay.h"

#include "clientlib/client/worker/give_back.h"
#include "clientlib/client/worker/report_cause.h"
#include "hooks.h"
#include "blame.h"
#include "wire/base/backoff.h"

enum { LOG_LEVEL_WARNING = 3, HAND_BACK_MIN_MS = 500, HAND_BACK_MAX_MS = 3600000, UNCOUNTED_HAND_BACKS_MAX = 5 };

uint64_t replay_now_ms(const struct replay *r)
{
	return r->task->client->mock ? 0 : (uint64_t)client_clock_ms();
}

/* The clock is cut to whole milliseconds. A wait counts from the next one, or it could end early. */
static uint64_t wait_start_ms(const struct replay *r, const struct step *entry)
{
	const bool is_exact = r->task->client->mock || entry->e.ref == 0;
	return replay_now_ms(r) + (is_exact ? 0 : 1);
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

int replay_stop_because(struct replay *r, enum reason reason, const struct journal_step *step)
{
	if (!r->stopped)
		r->verdict = cause_of(reason, step->name);
	return replay_stop(r, step->name);
}

void replay_check_doubt(struct replay *r)
{
	const struct journal_step *step = r->cancel.in_doubt;
	if (!step || r->stopped || r->is_dry_run)
		return;

	const bool is_removed_by_retry = step->history.last >= r->journal.began_at;
	(void)error_set(r->task->client, HLK_PERMANENT,
			"the task was cancelled here after the function had caught a failure, so this step may be a compensation that has not "
			"run; %s",
			is_removed_by_retry ? "a retry runs all remaining steps" : "a retry from this step runs it and all later steps");
	(void)replay_stop_because(r, REASON_CANCELLED_AFTER_FAILURE, step);
}

/* The arrivals are those that the first waiting step has seen. If a later request reads more, the
 * broker wakes the task at once. */
static void suspension_begin(struct replay *r, uint32_t children)
{
	r->stopped = true;
	r->suspend = (struct step_suspend){ .arrivals = r->journal.arrivals, .children = children };
	r->wake_ms = STEP_NO_DEADLINE;
}

/* Returns false if there is no room. */
static bool line_add(struct replay *r, enum step_kind kind, struct span text)
{
	const char digit = (char)('0' + kind);
	if (r->lines.len + text.len + 2 > LIMIT_STEP_WAITS_BYTES)
		return false;

	buf_append(&r->lines, &digit, 1);
	buf_append(&r->lines, text.data, text.len);
	buf_append(&r->lines, "\n", 1);
	return true;
}

/* If the topics do not fit, every message wakes the task. */
static void race_lines_add(struct replay *r, struct span topics)
{
	const size_t start = r->lines.len;
	for (size_t from = 0, end = 0; from < topics.len; from = ++end) {
		while (topics.data[end] != '\n')
			end++;
		if (!line_add(r, STEP_RECEIVE, span_sub(topics, from, end - from))) {
			r->lines.len = start;
			(void)line_add(r, STEP_RECEIVE, span_of(NULL, 0));
			return;
		}
	}
}

int replay_suspend(struct replay *r, const struct journal_step *step, struct span topics,
		   uint32_t children)
{
	const enum step_kind kind = (enum step_kind)step->history.kind;
	if (!r->stopped) {
		suspension_begin(r, children);
		error_fill(&r->error, HLK_SUSPENDED,
			   "step \"%s\" is waiting; return from the handler", step->name);
	}
	r->wake_ms = MIN_OF(r->wake_ms, step->history.ref);

	/* The first step's line fits. Later ones are retries, which need only their deadline. */
	(void)line_add(r, kind, kind == STEP_RECEIVE ? topics : span_str(step->name));
	if (kind == STEP_RACE)
		race_lines_add(r, topics);
	return stop_error(r);
}

/* A registration that is not stopping would get the task back at once. */
bool replay_must_hand_over(const struct replay *r)
{
	const struct hlk_task *task = r->task;
	const struct worker *w = &task->client->worker;
	const bool is_stopping = atomic_load(&w->stop) || w->draining || w->stop_asked;
	const bool entry_stops = task->entry == w->running || task->entry->resting;
	return is_stopping && entry_stops && !task->info.never_again;
}

int replay_hand_over(struct replay *r, const char *why)
{
	suspension_begin(r, 0);
	r->wake_ms = 0;
	error_fill(&r->error, HLK_SUSPENDED, "%s; return from the handler", why);
	return stop_error(r);
}

/* A handler has no slow branch, so on a mock only a retry can change anything. */
int replay_hand_back(struct replay *r, const char *step, const char *marker)
{
	const uint64_t delay_ms = backoff_double(HAND_BACK_MIN_MS, r->unreached.hand_backs, HAND_BACK_MAX_MS);
	(void)replay_hand_over(r, "the task waits for newer code");
	r->wake_ms = r->task->client->mock ? STEP_NO_DEADLINE : replay_now_ms(r) + delay_ms;
	(void)line_add(r, STEP_NONE, span_str(step));
	(void)line_add(r, STEP_NONE, span_str(marker));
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
	if (r->error.code == HLK_CANCELLED)
		replay_check_doubt(r);
	blame_report(r, r->error.code == HLK_OK ? NULL : r->error.text);
	if (r->verdict.reason.len > 0)
		report_cause_add(task->client, (struct task_ref){ task->info.id, task->info.attempt, task->epoch }, r->verdict);

	const int code = r->error.code;
	if (code != HLK_SUSPENDED && code != HLK_CANCELLED)
		running_report_orderly(r);

	task->steps = NULL; /* or these calls would be overruled in turn */
	if (code == HLK_SUSPENDED && !r->releases)
		suspend(r);
	else if (code == HLK_CANCELLED)
		(void)hlk_confirm_cancel(task);
	else if (code == HLK_SUSPENDED || code == HLK_INTERRUPTED || code == HLK_AGAIN)
		(void)give_back_interrupted(task);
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

void steps_overrule(struct hlk_task *task, enum report_verb verb)
{
	struct replay *r = task->steps;
	replay_end_dry_run(r);
	if (task->ended)
		return;

	if (verb == REPORT_CANCELLED)
		replay_check_doubt(r);
	else if (verb == REPORT_COMPLETE && !r->stopped && !r->is_dry_run)
		unreached_check_return(r);

	if (r->stopped)
		settle(r);
	else if (verb != REPORT_COMPLETE && verb != REPORT_CANCELLED)
		running_report_orderly(r);
}

void steps_finish(struct hlk_task *task)
{
	struct replay *r = task->steps;
	if (r->entered && !task->ended)
		settle(r);
	journal_free(&r->journal);
	buf_free(&r->lines);
	buf_free(&r->given_errors);
	free(r);
	task->steps = NULL;
	task_unuse(task);
}

/* ---- the journal at the broker ---- */

static int request(struct replay *r, const struct msg_request *m, struct exchange_reply *reply)
{
	struct hlk_task *task = r->task;
	struct exchange x = replay_exchange(r);
	int code = exchange_request(&x, m, reply);
	if (code == HLK_OK)
		r->replied_ms = replay_now_ms(r);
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
	for (struct step entry; step_next(&page, &entry);) {
		const bool is_start_note = entry.e.kind == STEP_NONE;
		if (entry.e.kind >= STEP_MESSAGE)
			journal_arrive(&r->journal, &entry, r->cursor);
		else if (!r->loaded && is_start_note)
			journal_step(&r->journal, entry.name)->noted_at = r->journal.written + 1;
		else if (!r->loaded)
			journal_add(&r->journal, &entry, wait_start_ms(r, &entry));
		r->cursor += !is_start_note;
	}
	return page.len == 0;
}

/* Takes what the last reply of the first read says about this delivery. */
static void delivery_load(struct replay *r, const struct exchange_reply *reply)
{
	const struct hlk_task *task = r->task;
	r->cancel.cut_off = reply->cut_off;
	r->cut_off_for_markers = reply->cut_off_for_markers;
	r->code_version = reply->code_version;

	const bool counts_hand_backs = task->client->session.features & FEATURE_STEPS_4;
	r->unreached.hand_backs = counts_hand_backs ? reply->hand_backs : (uint8_t)MIN_OF(task->info.attempt - 1, UNCOUNTED_HAND_BACKS_MAX);
	if (reply->pass_step[0])
		r->unreached.pass = journal_step(&r->journal, span_str(reply->pass_step));
	unreached_load(r);
}

int replay_read(struct replay *r, const char *name)
{
	struct exchange_reply reply = { .count = 0 };
	int code = HLK_OK;
	for (bool more = true, first = true; code == HLK_OK && more; first = false) {
		const struct msg_request m = replay_request(r, VERB_TASK_JOURNAL);
		code = request(r, &m, &reply);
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
	if (!r->loaded)
		delivery_load(r, &reply);
	r->loaded = true;
	return code == HLK_OK ? code : replay_stop(r, name);
}

struct replay *replay_begin_dry_run(struct hlk_task *task, uint64_t id, struct span entries)
{
	struct replay *r = replay_of(task);
	ENSURE(page_add(r, entries));
	unreached_load(r);
	r->is_dry_run = r->loaded = r->entered = true;

	r->own_id = task->info.id;
	task->info.id = id;
	return r;
}

void replay_end_dry_run(struct replay *r)
{
	if (r->own_id != 0)
		r->task->info.id = r->own_id;
	r->own_id = 0;
}

void replay_report_unreached(struct replay *r, struct span names)
{
	struct exchange x = replay_exchange(r);
	struct exchange_reply reply = { .count = 0 };
	struct msg_request m = replay_request(r, VERB_TASK_RECORD);
	m.unreached = names;
	(void)exchange_request(&x, &m, &reply);
	buf_free(&reply.page);
}

/* Sends one entry. `unread` is for a Continue. *arrivals is the count of the reply. */
static int record(struct replay *r, struct step entry, struct span unread, uint64_t *arrivals)
{
	struct exchange x = replay_exchange(r);
	struct blob_ref ref;
	int code = exchange_spill(&x, &entry, &ref);
	if (code != HLK_OK)
		return code;

	struct exchange_reply reply = { .count = 0 };
	struct buf bytes = { NULL, 0, 0 };
	struct msg_request m = replay_request(r, VERB_TASK_RECORD);
	step_append(&bytes, entry);
	m.spec = buf_span(&bytes);
	m.payload = unread;
	m.has_payload = unread.len > 0;
	code = request(r, &m, &reply);

	*arrivals = reply.count;
	buf_free(&bytes);
	buf_free(&reply.page);
	return code;
}

int replay_offer(struct replay *r, const struct journal_step *step, struct step_entry entry,
		 struct span value, int refusal)
{
	const uint8_t flags = step->is_uncancellable ? STEP_FLAG_UNCANCELLABLE : replay_marks(r, step) ? STEP_FLAG_COMPENSATION : 0;
	const struct step whole = { entry, span_str(step->name), value, flags };
	const uint64_t start_ms = wait_start_ms(r, &whole);
	uint64_t arrivals = 0;
	const int code = record(r, whole, span_of(NULL, 0), &arrivals);
	if (code != HLK_OK)
		return code == refusal ? code : replay_stop(r, step->name);

	journal_add(&r->journal, &whole, start_ms);
	r->has_stored_step = r->has_stored_step || !step_is_marker(step);
	running_forgotten(r);
	return arrivals > r->journal.arrivals ? replay_read(r, step->name) : HLK_OK;
}

int replay_note_start(struct replay *r, const struct journal_step *step)
{
	uint64_t arrivals = 0;
	const int code = record(r, (struct step){ .name = span_str(step->name) }, span_of(NULL, 0), &arrivals);
	if (code == HLK_INVALID_INPUT) /* an older node has become the leader */
		return HLK_OK;
	if (code != HLK_OK)
		return replay_stop(r, step->name);
	return arrivals > r->journal.arrivals ? replay_read(r, step->name) : HLK_OK;
}

/* Each open step gets an entry before a failure, so that a redrive does not take it for a
 * compensation. It also gets one before a marked Run or Child, or it would seem to have started after that.
 * In strict mode, so does each that was opened before this one. A replay comes to it first, and would take it for new. */
int replay_store(struct replay *r, const struct journal_step *step, struct step_entry entry,
		 struct span value)
{
	const struct step_entry running = { .kind = STEP_RUN, .state = TASK_SCHEDULED };
	const bool fails = entry.state == TASK_FAILED || entry.state == TASK_CANCELLED;
	const bool begins_compensation = step->history.kind == STEP_NONE && step_kind_has_effect(entry.kind) && replay_marks(r, step);
	const bool lists_all = fails || begins_compensation;
	int code = HLK_OK;
	for (struct chain_node *n = r->open.first; (lists_all || r->unreached.is_strict) && code == HLK_OK && n; n = n->next) {
		const struct journal_step *other = CONTAINER_OF(n, struct journal_step, open);
		if (other->history.kind == STEP_NONE && (lists_all || other->call_number < step->call_number))
			code = replay_offer(r, other, running, span_of(NULL, 0), HLK_OK);
	}
	return code == HLK_OK ? replay_offer(r, step, entry, value, HLK_OK) : code;
}

int replay_continue(struct replay *r, struct span value)
{
	struct buf unread = { NULL, 0, 0 };
	for (uint32_t number = 0; r->journal.unread > 0 && number < r->cursor; number++) {
		const struct journal_message *message = journal_message(&r->journal, number);
		if (message && !message->taken)
			buf_append(&unread, &number, sizeof number);
	}

	const struct step entry = {
		.e = { .kind = STEP_CONTINUE, .state = TASK_DONE, .ref = r->journal.generation },
		.name = span_str("continue"),
		.value = value,
	};
	uint64_t arrivals;
	const int code = record(r, entry, buf_span(&unread), &arrivals);
	buf_free(&unread);
	return code == HLK_OK ? replay_hand_over(r, "the task continues in a new round")
			      : replay_stop(r, NULL);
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

/* With an outdated key, another service would take new work for a repeat. */
static int early_keys_check(struct replay *r)
{
	const struct journal *j = &r->journal;
	for (uint32_t i = 0; r->has_early_key && i < j->step_count; i++) {
		const struct journal_step *step = j->steps[i];
		if (step->has_early_key && journal_key_generation(j, span_str(step->name)) > 0) {
			(void)error_set(r->task->client, HLK_INVALID_INPUT, EARLY_KEY);
			return replay_stop(r, step->name);
		}
	}
	return HLK_OK;
}

int replay_check_caller(struct hlk_task *task)
{
	struct hlk *c = task->client;
	ENSURE(c != NULL); /* it was settled */
	if (client_inherited(c))
		return fork_error(c);
	if (task->handler_thread != pthread_self() || task->in_signal || c->loop->under)
		return error_set(
		    c, HLK_WRONG_STATE,
		    "steps work only inside the task's own handler, and not in a batch handler");
	return HLK_OK;
}

struct replay *replay_of(struct hlk_task *task)
{
	if (!task->steps) {
		task->steps = calloc(1, sizeof *task->steps);
		ENSURE(task->steps != NULL);
		task->steps->task = task;
		task->users++;
	}
	return task->steps;
}

int replay_enter(struct hlk_task *task, const char *name, bool closes, struct replay **out)
{
	int code = replay_check_caller(task);
	if (code != HLK_OK)
		return code;

	struct replay *r = *out = replay_of(task);
	r->entered = true;
	if (r->stopped && !(closes && r->error.code == HLK_SUSPENDED && !task->ended))
		return stop_error(r);
	if (delivery_check(task, closes) != HLK_OK)
		return replay_stop(r, name);
	if (r->loaded)
		return HLK_OK;

	code = replay_read(r, name);
	return code == HLK_OK ? early_keys_check(r) : code;
}
