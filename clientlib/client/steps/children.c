/* clientlib/client/steps/children.c: the steps that submit children and wait for them. See call.h.
 *
 * A child that is retried ends more than once. A wait counts the ends that were the latest when it
 * was decided, and every replay counts those again. */
#include "call.h"
#include "wire/msg/head_again.h"
#include "blame.h"

/* ---- submitting ---- */

/* The head may then be too large, which the broker would refuse. */
static int mark_as_compensation(struct hlk *c, struct hlk_head *head)
{
	struct task_head fields;
	struct buf marked = { NULL, 0, 0 };
	task_head_reread(buf_span(&head->bytes), &fields);
	fields.compensation = true;
	task_head_encode(&marked, &fields);

	buf_free(&head->bytes);
	head->bytes = marked;
	if (marked.len <= LIMIT_HEAD_BYTES)
		return HLK_OK;
	return error_set(c, HLK_TOO_BIG,
			 "the task's options and headers take %zu bytes; the limit is %d",
			 marked.len, LIMIT_HEAD_BYTES);
}

static int child_submit(const struct step_call *call, const struct hlk_submit_options *options,
			struct span payload)
{
	const struct replay *r = call->replay;
	struct hlk_submit_options own = *options;
	char key[LIMIT_KEY_BYTES + 1];
	(void)call_print_key(r->task, call->step->name, key, sizeof key);
	hlk_task_inherit(r->task, &own, false);
	own.key = key;
	own.parent = r->task->info.id;

	struct hlk_head *head = hlk_head_new(&own, &call->client->error);
	int code = head ? HLK_OK : call->client->error.code;
	const bool is_spared = r->journal.has_cancel && !call->step->is_cancellable;
	const bool compensates = r->cancel.compensating || (is_spared && !call->step->is_uncancellable);
	if (head && compensates && call->client->session.features & FEATURE_STEPS_2)
		code = mark_as_compensation(call->client, head);

	struct exchange x = replay_exchange(r);
	uint64_t id = 0;
	call->replay->unstored_attempts++;
	if (code == HLK_OK)
		code = exchange_submit(&x, head, payload, &id);
	hlk_head_free(head);
	call->replay->cancel.cut_off = call->replay->cut_off_for_markers = false;

	code = code == HLK_OK ? call_store(call, TASK_DONE, id, span_of(NULL, 0)) : call_stop(call);
	call->replay->unstored_attempts -= code == HLK_OK;
	return code;
}

static bool fit_a_child(const struct hlk_submit_options *o)
{
	return !o->key && !o->unique && !o->topic && o->message_size == 0 && !o->debounce &&
	       !o->latest && !o->parent && o->after_back_count == 0 && !o->confirm;
}

int hlk_step_submit(struct hlk_task *task, const char *name,
		    const struct hlk_submit_options *options, const void *payload, size_t size,
		    uint64_t *child_out)
{
	struct step_call call = { .kind = STEP_CHILD };
	int code = call_claim(&call, task, name);
	if (call_needs_outcome(&call, code) && !fit_a_child(options))
		code = call_misuse(&call,
				   "a child cannot have the options key, unique, topic, message, "
				   "debounce, latest, parent, after_back or confirm");

	while (call_is_pending(&call, &code))
		if (call_may_start(&call, &code))
			code = child_submit(&call, options, span_of(payload, size));

	code = call_outcome(&call, code, NULL);
	if (child_out)
		*child_out = code == HLK_OK ? call.step->history.ref : 0;
	return code;
}

/* ---- deciding a wait ---- */

struct child_wait {
	const uint64_t *children;
	size_t count;
	bool any;             /* the first end decides it */
	bool first_ends_only; /* the broker cannot store that a later end has decided it */
};

struct tally {
	uint32_t open;                   /* different children that have not ended */
	const struct journal_end *first; /* the earliest end, or NULL */
	bool needs_value;                /* an end that decides the wait is not its child's first */
	bool has_doubt;                  /* a child is open, or has not succeeded */
};

int call_check_children(const struct step_call *call, const uint64_t *children, size_t count)
{
	for (size_t i = 0; i < count; i++) {
		const struct journal_child *child =
		    journal_child(&call->replay->journal, children[i]);
		if (!child || !child->submitted)
			return call_misuse(
			    call,
			    "it can wait only for the children from this task's hlk_step_submit");
	}
	return HLK_OK;
}

static struct tally tally_of(const struct journal *j, const struct child_wait *wait)
{
	struct tally tally = { .open = 0 };
	for (size_t i = 0; i < wait->count; i++) {
		struct journal_child *child = journal_child(j, wait->children[i]);
		const struct journal_end *end =
		    wait->first_ends_only ? child->first : child_current_end(child);
		tally.open += !end && !child->is_counted;
		child->is_counted = true;
		tally.has_doubt |= !end || end->state != TASK_DONE || end->code != ERR_OK;

		if (end && (!tally.first || end->number < tally.first->number))
			tally.first = end;
		if (end && end->earlier)
			tally.needs_value = true;
	}

	for (size_t i = 0; i < wait->count; i++)
		journal_child(j, wait->children[i])->is_counted = false;
	if (wait->any && tally.first)
		tally.needs_value = tally.first->earlier != NULL;
	return tally;
}

/* A cluster refuses the value while it is being upgraded. The wait is then still pending. */
static int store_decision(const struct step_call *call, struct child_wait *wait,
			  const struct tally *tally)
{
	const uint64_t winner = wait->any ? tally->first->child : 0;
	const struct step_entry done = { .kind = STEP_WAIT,
					 .state = TASK_DONE,
					 .ref = winner,
					 .attempt = tally->has_doubt ? 0 : STEP_ALL_SUCCEEDED };
	if (!tally->needs_value)
		return replay_store(call->replay, call->step, done, span_of(NULL, 0));

	const uint32_t arrivals = call->replay->journal.arrivals;
	const int code = replay_offer(call->replay, call->step, done,
				      span_of(&arrivals, sizeof arrivals), HLK_UNSUPPORTED);
	wait->first_ends_only = code == HLK_UNSUPPORTED && !call->replay->stopped;
	return wait->first_ends_only ? HLK_OK : code;
}

static int children_wait(struct step_call *call, struct hlk_task *task, const char *name,
			 struct child_wait wait)
{
	int code = call_claim(call, task, name);
	if (call_needs_outcome(call, code) && wait.any && wait.count == 0)
		return call_misuse(call, "a wait for the first child needs at least one child");
	if (call_needs_outcome(call, code))
		code = call_check_children(call, wait.children, wait.count);
	wait.first_ends_only = !(call->client->session.features & FEATURE_STEPS_2);

	while (call_is_pending(call, &code)) {
		const struct tally tally = tally_of(&call->replay->journal, &wait);
		call->children = wait.any ? 1 : tally.open;
		if (wait.any ? tally.first != NULL : tally.open == 0)
			code = store_decision(call, &wait, &tally);
		else if (call_is_scheduled(call))
			code = call_suspend(call);
		else
			code = call_store(call, TASK_SCHEDULED, STEP_NO_DEADLINE, span_of(NULL, 0));
	}
	return call_outcome(call, code, NULL);
}

/* ---- results ---- */

/* Notes which end of a child this finished Wait counts, and returns it. NULL: there is none. */
static struct journal_end *count_end(const struct step_call *call, uint64_t id)
{
	struct journal_child *child = journal_child(&call->replay->journal, id);
	if (!child)
		return NULL;

	const struct buf *value = &call->step->history.value.bytes;
	struct journal_end *end = child->first;
	uint32_t arrivals;
	if (value->len == sizeof arrivals) {
		memcpy(&arrivals, value->data, sizeof arrivals);
		for (end = child->latest; end && end->arrivals > arrivals;)
			end = end->earlier;
	}

	child->awaited = end_after_redrives(end);
	return child->awaited;
}

static int child_outcome(const struct step_call *call, uint64_t id, struct journal_end *end,
			 struct hlk_step *out)
{
	if (!end) {
		(void)error_set(call->client, HLK_INVALID_INPUT,
				"task %llu is not a child that a step has waited for",
				(unsigned long long)id);
		return call_stop(call);
	}

	const bool done = end->state == TASK_DONE;
	if (out)
		*out = (struct hlk_step){ .name = call->step ? call->step->name : "",
					  .data = "",
					  .code = end->code,
					  .child = id };
	int code = call_give_value(call, &end->value, out);
	if (code != HLK_OK || (done && end->code != ERR_TOO_BIG))
		return code;

	if (done)
		(void)error_set(call->client, HLK_STEP_FAILED,
				"the result of child %llu did not fit into the journal",
				(unsigned long long)id);
	else
		(void)error_set(call->client, HLK_STEP_FAILED, "child %llu failed (%s): %s",
				(unsigned long long)id, err_name(end->code),
				journal_text(&end->value));

	char child[24];
	(void)snprintf(child, sizeof child, "%llu", (unsigned long long)id);
	blame_note(call->replay, cause_of(REASON_CHILD_FAILED, child), journal_text(&end->value));
	return call_unsuccessful(call);
}

int hlk_step_wait(struct hlk_task *task, const char *name, const uint64_t *children, size_t count,
		  struct hlk_step *failed)
{
	struct step_call call = { .kind = STEP_WAIT };
	int code = children_wait(&call, task, name,
				 (struct child_wait){ .children = children, .count = count });
	call_clear(failed);
	if (code != HLK_OK)
		return code;

	/* The handler may ask for the results of the children after a failed one, too. */
	for (size_t i = 0; i < count; i++) {
		struct journal_end *end = count_end(&call, children[i]);
		if (code == HLK_OK && (!end || end->state != TASK_DONE))
			code = child_outcome(&call, children[i], end, failed);
	}
	return code;
}

int hlk_step_wait_any(struct hlk_task *task, const char *name, const uint64_t *children,
		      size_t count, uint64_t *first_out)
{
	struct step_call call = { .kind = STEP_WAIT };
	const int code =
	    children_wait(&call, task, name,
			  (struct child_wait){ .children = children, .count = count, .any = true });
	if (code == HLK_OK)
		(void)count_end(&call, call.step->history.ref);

	if (first_out)
		*first_out = code == HLK_OK ? call.step->history.ref : 0;
	return code;
}

int hlk_step_result(struct hlk_task *task, uint64_t child, struct hlk_step *result)
{
	struct step_call call = { .client = task->client };
	int code = replay_enter(task, NULL, false, &call.replay);
	call_clear(result);
	if (code != HLK_OK)
		return code;

	const struct journal_child *known = journal_child(&call.replay->journal, child);
	struct journal_end *end = NULL;
	if (known)
		end = known->awaited ? known->awaited : end_after_redrives(known->first);
	return child_outcome(&call, child, end, result);
}
