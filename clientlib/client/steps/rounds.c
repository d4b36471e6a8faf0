/* clientlib/client/steps/rounds.c: tasks that continue in a new round, and the keys of steps, which
 * differ between generations. See call.h. */
#include "call.h"

/* ---- keys ---- */

size_t call_print_key(const struct hlk_task *task, const char *name, char *key, size_t size)
{
	const unsigned long long generation =
	    task->steps ? journal_key_generation(&task->steps->journal, span_str(name)) : 0;
	char suffix[24] = "";
	if (generation > 0)
		(void)snprintf(suffix, sizeof suffix, ".%llu", generation);

	return (size_t)snprintf(key, size, "%016llx-%llu%s-%s",
				(unsigned long long)task->client->session.store,
				(unsigned long long)task->info.id, suffix, name);
}

/* It must not wait, so it cannot read the journal. replay.c checks an early key afterwards. */
int hlk_step_key(const struct hlk_task *task, const char *name, char key[HLK_STEP_KEY_BYTES])
{
	key[0] = 0;
	if (call_check_name(task->client, name) != HLK_OK)
		return HLK_INVALID_INPUT;

	if (call_print_key(task, name, key, HLK_STEP_KEY_BYTES) >= HLK_STEP_KEY_BYTES) {
		key[0] = 0;
		return error_set(task->client, HLK_INVALID_INPUT,
				 "the key of the step does not fit into %d bytes; shorten its name",
				 HLK_STEP_KEY_BYTES);
	}

	const bool is_in_handler = task->handler_thread != 0;
	struct replay *r = is_in_handler ? replay_of((struct hlk_task *)(uintptr_t)task) : NULL;
	if (r && !r->loaded) {
		r->has_early_key = true;
		journal_step(&r->journal, span_str(name))->has_early_key = true;
	}
	return HLK_OK;
}

/* ---- rounds ---- */

/* The name of the Sleep whose Cancelled outcome stands for a refused Continue. */
#define REFUSED_ROUND "continue_as_new"

int hlk_step_carried(struct hlk_task *task, struct hlk_step *value)
{
	struct step_call call = { .client = task->client };
	const int code = replay_enter(task, NULL, false, &call.replay);
	call_clear(value);
	return code == HLK_OK ? call_give_value(&call, &call.replay->journal.carried, value) : code;
}

static int check_round_can_end(const struct step_call *call)
{
	const struct replay *r = call->replay;
	if (r->has_early_key)
		return call_misuse(call, EARLY_KEY);
	if (r->task->next_yield > 0 || r->task->info.yielded > 0)
		return call_misuse(call, "a new round cannot follow hlk_yield, because its items "
					 "would be skipped as repeats");
	if (!r->open.first)
		return call_require_steps_2(call, "a new round");

	(void)error_set(call->client, HLK_INVALID_INPUT,
			"it is still open; put or fail it before hlk_step_continue_as_new");
	return replay_stop(call->replay,
			   CONTAINER_OF(r->open.first, struct journal_step, open)->name);
}

/* Returns HLK_OK only if a Cancel refuses the new round. */
static int round_end(const struct step_call *call, struct span value)
{
	int code = check_round_can_end(call);
	if (code == HLK_OK) /* the cursor must be past the entries of this delivery */
		code = replay_read(call->replay, NULL);
	if (code == HLK_OK)
		code = unreached_check_markers(call->replay);
	if (code != HLK_OK || call->replay->journal.has_cancel)
		return code;

	code = unreached_check_start(call->replay, NULL, STEP_CONTINUE);
	return code == HLK_OK ? replay_continue(call->replay, value) : code;
}

int hlk_step_continue_as_new(struct hlk_task *task, const void *data, size_t size)
{
	struct step_call call = { .client = task->client };
	int code = replay_enter(task, NULL, false, &call.replay);
	if (code != HLK_OK)
		return code;

	struct step_call refusal = call;
	refusal.kind = STEP_SLEEP;
	refusal.step = journal_step(&call.replay->journal, span_str(REFUSED_ROUND));
	const struct step_history *stored = &refusal.step->history;
	unreached_reach(call.replay, refusal.step);
	refusal.step->follows_failure = call.replay->cancel.got_failure;
	if (stored->kind == STEP_SLEEP && stored->state == TASK_CANCELLED)
		return call_outcome(&refusal, HLK_OK, NULL);
	if (stored->kind != STEP_NONE)
		return call_misuse(&refusal, "a new round needs this name; rename the step");

	if (call.replay->is_dry_run)
		return replay_hand_over(call.replay, "the saved journal ends here");

	code = round_end(&call, span_of(data, size));
	if (code == HLK_OK)
		code = call_store(&refusal, TASK_CANCELLED, 0, span_of(NULL, 0));
	return call_outcome(&refusal, code, NULL);
}
