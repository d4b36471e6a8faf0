/* clientlib/client/steps/waits.c: the steps about time and the inbox: sleeps, messages, races, and
 * closing the inbox. See call.h. */
#include "call.h"

#define NO_ARRIVAL UINT32_MAX

int hlk_step_sleep(struct hlk_task *task, const char *name, int64_t duration_ms)
{
	struct step_call call = { .kind = STEP_SLEEP };
	int code = call_claim(&call, task, name);
	while (call_is_pending(&call, &code)) {
		if (call_is_scheduled(&call) ? call_is_due(&call) : duration_ms <= 0)
			code = call_store(&call, TASK_DONE, 0, span_of(NULL, 0));
		else if (call_is_scheduled(&call))
			code = call_pass_time(&call);
		else
			code = call_store(&call, TASK_SCHEDULED, (uint64_t)duration_ms,
					  span_of(NULL, 0));
	}
	return call_outcome(&call, code, NULL);
}

/* ---- messages and races ---- */

static int check_race(const struct step_call *call, const struct hlk_race *race)
{
	if (race->topic_count == 0 && race->child_count == 0)
		return call_misuse(call, "a race needs at least one topic or child");
	if ((race->topic_count > 0 && !race->topics) || (race->child_count > 0 && !race->children))
		return call_misuse(call, "a list of the race is NULL, but its count is not 0");

	for (size_t i = 0; i < race->topic_count; i++)
		if (!step_name_ok(span_str(race->topics[i])))
			return call_misuse(
			    call, "a topic must have 1 to 255 bytes and no control character");
	return call_check_children(call, race->children, race->child_count);
}

/* Returns the number of the entry that would win now, or NO_ARRIVAL. */
static uint32_t earliest_arrival(struct journal *j, const struct hlk_race *race)
{
	uint32_t earliest = NO_ARRIVAL;
	for (size_t i = 0; i < race->topic_count; i++) {
		const struct journal_message *message =
		    journal_unread(j, span_str(race->topics[i]));
		if (message)
			earliest = MIN_OF(earliest, message->number);
	}

	for (size_t i = 0; i < race->child_count; i++) {
		const struct journal_end *end =
		    child_current_end(journal_child(j, race->children[i]));
		if (end)
			earliest = MIN_OF(earliest, end->number);
	}
	return earliest;
}

/* Decides a Race, or a Receive as a race of one topic. */
static int await_arrival(const struct step_call *call, const struct hlk_race *race,
			 int64_t timeout_ms)
{
	struct journal *j = &call->replay->journal;
	const struct span no_winner = call->kind == STEP_RECEIVE ? call->topics : span_of(NULL, 0);
	bool has_read_when_due = false;
	int code = HLK_OK;

	while (call_is_pending(call, &code)) {
		const uint32_t winner = earliest_arrival(j, race);
		if (winner != NO_ARRIVAL) {
			const struct journal_message *message = journal_message(j, winner);
			code = call_store(call, TASK_DONE, winner,
					  span_str(message ? message->topic : NULL));
		} else if (!call_is_scheduled(call) && timeout_ms != 0) {
			const uint64_t ms =
			    timeout_ms < 0 ? STEP_NO_DEADLINE : (uint64_t)timeout_ms;
			code = call_store(call, TASK_SCHEDULED, ms, call->topics);
		} else if (call_is_scheduled(call) && !call_is_due(call)) {
			code = call_pass_time(call);
		} else if (has_read_when_due) {
			code = call_store(call, TASK_EXPIRED, 0, no_winner);
		} else {
			code = replay_read(call->replay, call->step->name);
			has_read_when_due = true;
		}
	}
	return code;
}

static int arrival_outcome(const struct step_call *call, int code, struct hlk_step *out)
{
	code = call_outcome(call, code, out);
	if (code != HLK_OK)
		return code;

	const struct journal *j = &call->replay->journal;
	struct journal_message *message = journal_message(j, call->step->history.ref);
	if (message) {
		if (out)
			out->topic = message->topic;
		return call_give_value(call, &message->value, out);
	}

	struct journal_end *end = journal_end(j, call->step->history.ref);
	if (!end || call->kind != STEP_RACE)
		return call_misuse(call, "its message is missing from the journal");

	struct journal_child *child = journal_child(j, end->child);
	child->awaited = end_after_redrives(end);
	if (out)
		out->child = end->child;
	return HLK_OK;
}

int hlk_step_receive(struct hlk_task *task, const char *name, const char *topic, int64_t timeout_ms,
		     struct hlk_step *message)
{
	const struct hlk_race race = { .topics = topic ? &topic : &name, .topic_count = 1 };
	struct step_call call = { .kind = STEP_RECEIVE, .topics = span_str(race.topics[0]) };
	int code = call_claim(&call, task, name);
	call_clear(message);

	if (call_needs_outcome(&call, code))
		code = check_race(&call, &race);
	if (call_needs_outcome(&call, code))
		code = await_arrival(&call, &race, timeout_ms);
	return arrival_outcome(&call, code, message);
}

static int run_race(struct step_call call, const struct hlk_race *race, int64_t timeout_ms)
{
	int code = check_race(&call, race);
	if (code == HLK_OK)
		code = call_require_steps_2(&call, "a race");
	if (code != HLK_OK)
		return code;

	struct buf topics = { NULL, 0, 0 };
	for (size_t i = 0; i < race->topic_count; i++) {
		buf_append(&topics, race->topics[i], strlen(race->topics[i]));
		buf_append(&topics, "\n", 1);
	}

	call.topics = buf_span(&topics);
	call.children = race->child_count > 0;
	code = await_arrival(&call, race, timeout_ms);
	buf_free(&topics);
	return code;
}

int hlk_step_race(struct hlk_task *task, const char *name, const struct hlk_race *race,
		  int64_t timeout_ms, struct hlk_step *winner)
{
	static const struct hlk_race empty;
	struct step_call call = { .kind = STEP_RACE };
	int code = call_claim(&call, task, name);
	call_clear(winner);

	if (call_needs_outcome(&call, code))
		code = run_race(call, race ? race : &empty, timeout_ms);
	return arrival_outcome(&call, code, winner);
}

/* ---- closing the inbox ---- */

/* The broker refuses the Close if anything has arrived since the worker has read. */
static int decide_close(const struct step_call *call)
{
	struct replay *r = call->replay;
	int code = replay_read(r, call->step->name);

	while (code == HLK_OK && r->journal.unread == 0) {
		const struct step_entry close = { .kind = STEP_CLOSE,
						  .state = TASK_DONE,
						  .ref = r->journal.arrivals };
		code = replay_offer(r, call->step, close, span_of(NULL, 0), HLK_WRONG_STATE);
		if (code != HLK_WRONG_STATE || r->stopped)
			return code;

		const struct hlk_error refusal = call->client->error;
		code = replay_read(r, call->step->name);
		if (code == HLK_OK && r->journal.arrivals == close.ref) {
			call->client->error = refusal;
			return call_stop(call);
		}
	}
	return code == HLK_OK ? call_store(call, TASK_EXPIRED, 0, span_of(NULL, 0)) : code;
}

int hlk_step_close_inbox(struct hlk_task *task, const char *name, bool *closed_out)
{
	struct step_call call = { .kind = STEP_CLOSE };
	int code = call_claim(&call, task, name);
	if (call_needs_outcome(&call, code))
		code = call_require_steps_2(&call, "closing the inbox");
	if (call_is_pending(&call, &code))
		code = decide_close(&call);

	if (closed_out)
		*closed_out = code == HLK_OK && call.step->history.state == TASK_DONE;
	return code;
}
