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

int hlk_step_continue_as_new(struct hlk_task *task, const void *data, size_t size)
{
	struct step_call call = { .client = task->client };
	int code = replay_enter(task, NULL, false, &call.replay);
	if (code == HLK_OK)
		code = check_round_can_end(&call);
	if (code == HLK_OK) /* the cursor must be past the entries of this delivery */
		code = replay_read(call.replay, NULL);
	if (code != HLK_OK)
		return code;

	if (!call.replay->journal.has_cancel)
		return replay_continue(call.replay, span_of(data, size));

	(void)error_set(call.client, HLK_CANCELLED, "the task was cancelled before its next round");
	return call_unsuccessful(&call);
}
