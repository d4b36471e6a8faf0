/* clientlib/client/steps/calls.c: the public functions of steps. Each claims its name, stores an
 * outcome unless the journal has one, and then reports the outcome from the journal. So the first
 * run and a replay return the same. */
#include "replay.h"
#include "wire/base/backoff.h"
#include "wire/base/failure_class.h"

enum {
	NAME_BYTES = 200,
	DEFAULT_ATTEMPTS = 5,
	DEFAULT_BACKOFF_MIN_MS = 1000,
	DEFAULT_BACKOFF_MAX_MS = 300000,
	SUSPEND_FROM_MS = 1000, /* a shorter wait stays in the worker */
	READ_EVERY_MS = 500,    /* during such a wait */
};

/* One call of a public function. */
struct call {
	struct hlk *client;
	struct replay *replay;
	struct journal_step *step;
	uint8_t kind;
	const char *topic; /* of a Receive; otherwise NULL */
};

/* ---- names ---- */

static int name_check(struct hlk *c, const char *name)
{
	if (step_name_ok(span_str(name)) && strlen(name) <= NAME_BYTES)
		return HLK_OK;
	return error_set(c, HLK_INVALID_INPUT,
			 "the name of a step must have 1 to %d bytes and no control character",
			 NAME_BYTES);
}

int hlk_step_key(const struct hlk_task *task, const char *name, char key[HLK_STEP_KEY_BYTES])
{
	int code = name_check(task->client, name);
	key[0] = 0;
	if (code == HLK_OK)
		(void)snprintf(key, HLK_STEP_KEY_BYTES, "%016llx-%llu-%s",
			       (unsigned long long)task->client->session.store,
			       (unsigned long long)task->info.id, name);
	return code;
}

static int misuse(const struct call *call, const char *why)
{
	(void)error_set(call->client, HLK_INVALID_INPUT, "%s", why);
	return replay_stop(call->replay, call->step ? call->step->name : NULL);
}

static int enter(struct call *call, struct hlk_task *task, const char *name, bool closes)
{
	call->client = task->client;
	int code = replay_enter(task, name, closes, &call->replay);
	if (code != HLK_OK)
		return code;
	if (name_check(call->client, name) != HLK_OK)
		return replay_stop(call->replay, name);
	call->step = journal_step(&call->replay->journal, span_str(name));
	return HLK_OK;
}

/* Begins a step. */
static int claim(struct call *call, struct hlk_task *task, const char *name)
{
	int code = enter(call, task, name, false);
	if (code != HLK_OK)
		return code;
	const uint8_t stored = call->step->history.kind;
	if (call->step->used)
		return misuse(call, "the name is used twice; in a loop, add a number to it");
	call->step->used = true;
	if (stored == STEP_NONE || stored == call->kind)
		return HLK_OK;
	(void)error_set(call->client, HLK_INVALID_INPUT,
			"its kind has changed from %s to %s; give it a new name",
			step_kind_name(stored), step_kind_name(call->kind));
	return replay_stop(call->replay, name);
}

/* ---- storing and waiting ---- */

static int store(const struct call *call, enum task_state state, uint64_t ref)
{
	const struct step_entry entry = { .kind = call->kind,
					  .state = (uint8_t)state,
					  .ref = ref,
					  .attempt = call->step->history.attempt,
					  .code =
					      state == TASK_CANCELLED ? ERR_CANCELLED : ERR_OK };
	return replay_store(call->replay, call->step, entry, span_str(call->topic));
}

/* True while the step needs an outcome. It ends the step if a cancellation has reached it. */
static bool is_pending(const struct call *call, int *code)
{
	if (*code == HLK_OK && !step_has_outcome(call->step) &&
	    journal_cancels(&call->replay->journal, call->step))
		*code = store(call, TASK_CANCELLED, 0);
	return *code == HLK_OK && !step_has_outcome(call->step);
}

/* Such a step may be a compensation, which a redrive must see even if it is cut short. */
static bool follows_failure(const struct call *call)
{
	const struct journal *j = &call->replay->journal;
	return call->step->history.kind == STEP_NONE && j->failed_at > 0 &&
	       j->failed_at >= j->began_at;
}

static bool is_scheduled(const struct call *call)
{
	return call->step->history.state == TASK_SCHEDULED;
}

static bool is_due(const struct call *call)
{
	return call->step->history.ref <= replay_now_ms(call->replay);
}

/* Lets a scheduled step come closer to its deadline. The caller then checks it again. */
static int pass_time(const struct call *call)
{
	struct replay *r = call->replay;
	const uint64_t deadline_ms = call->step->history.ref,
		       left_ms = deadline_ms - MIN_OF(deadline_ms, replay_now_ms(r));
	if (left_ms >= SUSPEND_FROM_MS || r->stopped || call->client->mock)
		return replay_suspend(r, call->step, call->topic, 0);
	int code =
	    replay_pause(r, call->step->name, (int64_t)MIN_OF(left_ms, (uint64_t)READ_EVERY_MS));
	return code == HLK_OK ? replay_read(r, call->step->name) : code;
}

/* ---- outcomes ---- */

/* Keeps the client's last error, for the case that the handler returns without settling. */
static int unsuccessful(const struct call *call)
{
	if (!call->replay->stopped)
		call->replay->error = call->client->error;
	return call->client->error.code;
}

static const char *text_of(const struct journal_value *value)
{
	return value->bytes.data ? (const char *)value->bytes.data : "";
}

static int value_give(const struct call *call, struct journal_value *value, struct hlk_step *out)
{
	int code =
	    out ? replay_fetch(call->replay, call->step ? call->step->name : NULL, value) : HLK_OK;
	if (out && code == HLK_OK) {
		out->data = text_of(value);
		out->size = value->bytes.len;
		out->kind = (enum hlk_payload_kind)value->kind;
	}
	return code;
}

static void step_clear(struct hlk_step *out)
{
	if (out)
		*out = (struct hlk_step){ .name = "", .data = "" };
}

/* Returns `code` if that is an error, and otherwise the step's outcome. */
static int outcome(const struct call *call, int code, struct hlk_step *out)
{
	if (code != HLK_OK)
		return code;
	const char *name = call->step->name;
	struct step_history *h = &call->step->history;
	if (out)
		*out = (struct hlk_step){
			.name = name, .data = "", .code = h->code, .attempt = h->attempt
		};
	if (h->state == TASK_DONE)
		return call->kind == STEP_RUN ? value_give(call, &h->value, out) : HLK_OK;
	if (h->state == TASK_CANCELLED)
		(void)error_set(call->client, HLK_CANCELLED,
				"the task was cancelled at step \"%s\"", name);
	else if (h->state == TASK_EXPIRED)
		(void)error_set(call->client, HLK_TIMEOUT, "step \"%s\" got no message in time",
				name);
	else if ((code = value_give(call, &h->value, out)) == HLK_OK)
		(void)error_set(call->client, HLK_STEP_FAILED,
				"step \"%s\" failed in attempt %u (%s): %s", name, h->attempt,
				err_name(h->code), text_of(&h->value));
	return code == HLK_OK ? unsuccessful(call) : code;
}

/* ---- steps that run ---- */

static int run_next(const struct call *call, int code, struct hlk_step *out)
{
	struct journal_step *step = call->step;
	while (is_pending(call, &code)) {
		if (call->replay->stopped || (is_scheduled(call) && !is_due(call))) {
			code = pass_time(call);
			continue;
		}
		if (follows_failure(call)) {
			code = store(call, TASK_SCHEDULED, 0);
			continue;
		}
		step->open = true;
		step->opened_ms = replay_now_ms(call->replay);
		*out = (struct hlk_step){ .name = step->name,
					  .data = "",
					  .attempt = step->history.attempt + 1u };
		return error_set(call->client, HLK_STEP_RUN, "step \"%s\" has to run", step->name);
	}
	return outcome(call, code, out);
}

int hlk_step_get(struct hlk_task *task, const char *name, struct hlk_step *step)
{
	struct call call = { .kind = STEP_RUN };
	int code = claim(&call, task, name);
	step_clear(step);
	return code == HLK_OK ? run_next(&call, code, step) : code;
}

static int attempt_close(struct call *call, struct hlk_task *task, const struct hlk_step *step)
{
	int code = enter(call, task, step->name, true);
	if (code != HLK_OK)
		return code;
	if (!call->step->open)
		return misuse(call,
			      "it is not open; put or fail a step once after each HLK_STEP_RUN");
	call->step->open = false;
	return HLK_OK;
}

static struct step_entry attempt_entry(const struct call *call, enum task_state state)
{
	const struct journal_step *step = call->step;
	const uint64_t ms = replay_now_ms(call->replay) - step->opened_ms;
	return (struct step_entry){ .kind = STEP_RUN,
				    .state = (uint8_t)state,
				    .duration_ms = (uint32_t)MIN_OF(ms, (uint64_t)UINT32_MAX),
				    .attempt =
					(uint16_t)MIN_OF(step->history.attempt + 1, UINT16_MAX) };
}

int hlk_step_put(struct hlk_task *task, struct hlk_step *step, const void *data, size_t size)
{
	struct call call = { .kind = STEP_RUN };
	int code = attempt_close(&call, task, step);
	if (code == HLK_OK)
		code = replay_store(call.replay, call.step, attempt_entry(&call, TASK_DONE),
				    span_of(data, size));
	return outcome(&call, code, step);
}

static uint64_t retry_delay_ms(const struct hlk_step_failure *f, uint16_t attempt)
{
	const uint64_t min_ms = f->backoff_min_ms ? f->backoff_min_ms : DEFAULT_BACKOFF_MIN_MS;
	const uint64_t max_ms = f->backoff_max_ms
				    ? f->backoff_max_ms
				    : MAX_OF(min_ms, (uint64_t)DEFAULT_BACKOFF_MAX_MS);
	return f->retry_after_ms ? f->retry_after_ms : backoff_double(min_ms, attempt - 1u, max_ms);
}

int hlk_step_fail(struct hlk_task *task, struct hlk_step *step,
		  const struct hlk_step_failure *failure)
{
	struct call call = { .kind = STEP_RUN };
	int code = attempt_close(&call, task, step);
	if (code != HLK_OK)
		return code;
	if (report_check_class(call.client, failure->code) != HLK_OK)
		return replay_stop(call.replay, call.step->name);
	if (failure->max_attempts > UINT16_MAX)
		return misuse(&call, "max_attempts exceeds the limit of 65535");
	struct step_entry entry = attempt_entry(&call, TASK_FAILED);
	struct span text = span_str(failure->text);
	text.len = MIN_OF(text.len, (size_t)LIMIT_TEXT_BYTES);
	entry.code = (uint16_t)failure->code;
	if (failure_is_retried((enum err)failure->code) &&
	    entry.attempt < (failure->max_attempts ? failure->max_attempts : DEFAULT_ATTEMPTS)) {
		entry.state = TASK_SCHEDULED;
		entry.ref = retry_delay_ms(failure, entry.attempt);
	}
	return run_next(&call, replay_store(call.replay, call.step, entry, text), step);
}

/* ---- time and messages ---- */

int hlk_step_sleep(struct hlk_task *task, const char *name, int64_t duration_ms)
{
	struct call call = { .kind = STEP_SLEEP };
	int code = claim(&call, task, name);
	while (is_pending(&call, &code)) {
		if (is_scheduled(&call) ? is_due(&call) : duration_ms <= 0)
			code = store(&call, TASK_DONE, 0);
		else
			code = is_scheduled(&call)
				   ? pass_time(&call)
				   : store(&call, TASK_SCHEDULED, (uint64_t)duration_ms);
	}
	return outcome(&call, code, NULL);
}

int hlk_step_receive(struct hlk_task *task, const char *name, const char *topic, int64_t timeout_ms,
		     struct hlk_step *message)
{
	struct call call = { .kind = STEP_RECEIVE, .topic = topic ? topic : name };
	int code = claim(&call, task, name);
	step_clear(message);
	if (code == HLK_OK && !step_name_ok(span_str(call.topic)))
		return misuse(&call, "a topic must have 1 to 255 bytes and no control character");
	for (bool read_when_due = false; is_pending(&call, &code);) {
		const struct journal_item *unread =
		    journal_unread(&call.replay->journal, span_str(call.topic));
		if (unread) {
			code = store(&call, TASK_DONE, unread->number);
		} else if (!is_scheduled(&call) && timeout_ms != 0) {
			code = store(&call, TASK_SCHEDULED,
				     timeout_ms < 0 ? STEP_NO_DEADLINE : (uint64_t)timeout_ms);
		} else if (is_scheduled(&call) && !is_due(&call)) {
			code = pass_time(&call);
		} else {
			code = read_when_due ? store(&call, TASK_EXPIRED, 0)
					     : replay_read(call.replay, name);
			read_when_due = true;
		}
	}
	code = outcome(&call, code, message);
	if (code != HLK_OK)
		return code;
	struct journal_item *taken = journal_message(&call.replay->journal, call.step->history.ref);
	return taken ? value_give(&call, &taken->value, message)
		     : misuse(&call, "its message is missing from the journal");
}

/* ---- children ---- */

static int child_submit(const struct call *call, const struct hlk_submit_options *options,
			struct span payload)
{
	struct hlk_task *task = call->replay->task;
	struct exchange x = replay_exchange(call->replay);
	struct hlk_submit_options own = *options;
	char key[HLK_STEP_KEY_BYTES];
	uint64_t id = 0;
	(void)hlk_step_key(task, call->step->name, key);
	hlk_task_inherit(task, &own, false);
	own.key = key;
	own.parent = task->info.id;
	struct hlk_head *head = hlk_head_new(&own, &call->client->error);
	int code = head ? exchange_submit(&x, head, payload, &id) : call->client->error.code;
	hlk_head_free(head);
	return code == HLK_OK ? store(call, TASK_DONE, id)
			      : replay_stop(call->replay, call->step->name);
}

int hlk_step_submit(struct hlk_task *task, const char *name,
		    const struct hlk_submit_options *options, const void *payload, size_t size,
		    uint64_t *child_out)
{
	const struct hlk_submit_options *o = options;
	struct call call = { .kind = STEP_CHILD };
	int code = claim(&call, task, name);
	if (code == HLK_OK && (o->key || o->unique || o->debounce || o->latest || o->parent ||
			       o->after_back_count || o->confirm))
		code = misuse(&call, "a child cannot have the options key, unique, debounce, "
				     "latest, parent, after_back or confirm");
	if (is_pending(&call, &code) && follows_failure(&call))
		code = store(&call, TASK_SCHEDULED, 0);
	if (is_pending(&call, &code))
		code = child_submit(&call, options, span_of(payload, size));
	code = outcome(&call, code, NULL);
	if (child_out)
		*child_out = code == HLK_OK ? call.step->history.ref : 0;
	return code;
}

/* Returns how many different children have not ended. *first is the one that ended first, or 0. */
static uint32_t children_running(const struct journal *j, const uint64_t *children, size_t count,
				 uint64_t *first)
{
	uint32_t running = 0, earliest = UINT32_MAX;
	*first = 0;
	for (size_t i = 0; i < count; i++) {
		struct journal_item *child = journal_child(j, children[i]);
		running += child->state == TASK_UNKNOWN && !child->counted;
		child->counted = true;
		if (child->state != TASK_UNKNOWN && child->number < earliest) {
			earliest = child->number;
			*first = children[i];
		}
	}
	for (size_t i = 0; i < count; i++)
		journal_child(j, children[i])->counted = false;
	return running;
}

static int children_wait(struct call *call, struct hlk_task *task, const char *name,
			 const uint64_t *children, size_t count, bool any)
{
	int code = claim(call, task, name);
	if (code == HLK_OK && any && count == 0)
		return misuse(call, "a wait for the first child needs at least one child");
	for (size_t i = 0; code == HLK_OK && i < count; i++) {
		const struct journal_item *child =
		    journal_child(&call->replay->journal, children[i]);
		if (!child || !child->submitted)
			return misuse(
			    call,
			    "it can wait only for the children from this task's hlk_step_submit");
	}
	while (is_pending(call, &code)) {
		uint64_t first;
		const uint32_t running =
		    children_running(&call->replay->journal, children, count, &first);
		if (any ? first != 0 : running == 0)
			code = store(call, TASK_DONE, any ? first : 0);
		else if (is_scheduled(call))
			code = replay_suspend(call->replay, call->step, NULL, any ? 1 : running);
		else
			code = store(call, TASK_SCHEDULED, STEP_NO_DEADLINE);
	}
	return outcome(call, code, NULL);
}

static int child_outcome(const struct call *call, uint64_t id, struct hlk_step *out)
{
	struct journal_item *child = journal_child(&call->replay->journal, id);
	if (!child || child->state == TASK_UNKNOWN) {
		(void)error_set(call->client, HLK_INVALID_INPUT,
				"task %llu is not a child that a step has waited for",
				(unsigned long long)id);
		return replay_stop(call->replay, call->step ? call->step->name : NULL);
	}
	const bool done = child->state == TASK_DONE;
	if (out)
		*out = (struct hlk_step){ .name = call->step ? call->step->name : "",
					  .data = "",
					  .code = child->code,
					  .child = id };
	int code = value_give(call, &child->value, out);
	if (code != HLK_OK || (done && child->code != ERR_TOO_BIG))
		return code;
	if (done)
		(void)error_set(call->client, HLK_STEP_FAILED,
				"the result of child %llu did not fit into the journal",
				(unsigned long long)id);
	else
		(void)error_set(call->client, HLK_STEP_FAILED, "child %llu failed (%s): %s",
				(unsigned long long)id, err_name(child->code),
				text_of(&child->value));
	return unsuccessful(call);
}

int hlk_step_wait(struct hlk_task *task, const char *name, const uint64_t *children, size_t count,
		  struct hlk_step *failed)
{
	struct call call = { .kind = STEP_WAIT };
	int code = children_wait(&call, task, name, children, count, false);
	step_clear(failed);
	for (size_t i = 0; code == HLK_OK && i < count; i++)
		if (journal_child(&call.replay->journal, children[i])->state != TASK_DONE)
			code = child_outcome(&call, children[i], failed);
	return code;
}

int hlk_step_wait_any(struct hlk_task *task, const char *name, const uint64_t *children,
		      size_t count, uint64_t *first_out)
{
	struct call call = { .kind = STEP_WAIT };
	int code = children_wait(&call, task, name, children, count, true);
	if (first_out)
		*first_out = code == HLK_OK ? call.step->history.ref : 0;
	return code;
}

int hlk_step_result(struct hlk_task *task, uint64_t child, struct hlk_step *result)
{
	struct call call = { .client = task->client };
	int code = replay_enter(task, NULL, false, &call.replay);
	step_clear(result);
	return code == HLK_OK ? child_outcome(&call, child, result) : code;
}
