/* clientlib/client/steps/attempts.c: the steps whose work the handler does itself. See call.h. */
#include "call.h"
#include "wire/base/backoff.h"
#include "wire/base/failure_class.h"

enum {
	DEFAULT_ATTEMPTS = 5,
	DEFAULT_BACKOFF_MIN_MS = 1000,
	DEFAULT_BACKOFF_MAX_MS = 300000,
};

static int attempt_open(const struct step_call *call, struct hlk_step *out)
{
	struct journal_step *step = call->step;
	step->opened_ms = client_clock_ms();
	chain_append(&call->replay->open, &step->open);
	call->replay->unstored_attempts++;
	running_schedule(call->replay);

	*out = (struct hlk_step){ .name = step->name,
				  .data = "",
				  .attempt = step->history.attempt + 1u };
	return error_set(call->client, HLK_STEP_RUN, "step \"%s\" has to run", step->name);
}

static int run_next(const struct step_call *call, int code, struct hlk_step *out)
{
	while (call_is_pending(call, &code)) {
		if (call->replay->stopped || (call_is_scheduled(call) && !call_is_due(call)))
			code = call_pass_time(call);
		else if (call_may_start(call, &code))
			return attempt_open(call, out);
	}
	return call_outcome(call, code, out);
}

int hlk_step_get(struct hlk_task *task, const char *name, struct hlk_step *step)
{
	struct step_call call = { .kind = STEP_RUN };
	int code = call_claim(&call, task, name);
	call_clear(step);
	return code == HLK_OK ? run_next(&call, code, step) : code;
}

static int attempt_close(struct step_call *call, struct hlk_task *task, const struct hlk_step *step)
{
	int code = call_enter(call, task, step->name, true);
	if (code != HLK_OK)
		return code;
	if (!call->step->open.in)
		return call_misuse(
		    call, "it is not open; put or fail a step once after each HLK_STEP_RUN");

	chain_leave(&call->step->open);
	call->step->may_be_cut_off = call->replay->cancel.cut_off = call->replay->cut_off_for_markers = false;
	return HLK_OK;
}

static int attempt_store(const struct step_call *call, struct step_entry entry, struct span value)
{
	const int code = replay_store(call->replay, call->step, entry, value);
	call->replay->unstored_attempts -= code == HLK_OK;
	return code;
}

static struct step_entry attempt_entry(const struct step_call *call, enum task_state state)
{
	const struct journal_step *step = call->step;
	const int64_t ms = call->client->mock ? 0 : client_clock_ms() - step->opened_ms;
	return (struct step_entry){ .kind = STEP_RUN,
				    .state = (uint8_t)state,
				    .duration_ms = (uint32_t)MIN_OF(ms, (int64_t)UINT32_MAX),
				    .attempt =
					(uint16_t)MIN_OF(step->history.attempt + 1, UINT16_MAX) };
}

int hlk_step_put(struct hlk_task *task, struct hlk_step *step, const void *data, size_t size)
{
	struct step_call call = { .kind = STEP_RUN };
	int code = attempt_close(&call, task, step);
	if (code == HLK_OK)
		code = attempt_store(&call, attempt_entry(&call, TASK_DONE), span_of(data, size));
	return call_outcome(&call, code, step);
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
	struct step_call call = { .kind = STEP_RUN };
	int code = attempt_close(&call, task, step);
	if (code != HLK_OK)
		return code;
	if (report_check_class(call.client, failure->code) != HLK_OK)
		return call_stop(&call);
	if (failure->max_attempts > UINT16_MAX)
		return call_misuse(&call, "max_attempts exceeds the limit of 65535");

	struct step_entry entry = attempt_entry(&call, TASK_FAILED);
	struct span text = span_str(failure->text);
	text.len = MIN_OF(text.len, (size_t)LIMIT_TEXT_BYTES);
	entry.code = (uint16_t)failure->code;
	if (failure_is_retried((enum err)failure->code) &&
	    entry.attempt < (failure->max_attempts ? failure->max_attempts : DEFAULT_ATTEMPTS)) {
		entry.state = TASK_SCHEDULED;
		entry.ref = retry_delay_ms(failure, entry.attempt);
	}
	return run_next(&call, attempt_store(&call, entry, text), step);
}
