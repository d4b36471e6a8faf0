/* clientlib/client/bridge_task_up.c: what becomes of a task below is said above, in the order in which it came.
 *
 * 1. A yield has the same number at both brokers.
 * 2. The task is begun above when it is below, so time limits do not run while it waits. A task whose Start is awaited is begun above
 *    before it is forwarded, because it can then run at any time. Its attempt timeout is extended until it starts below.
 * 3. A bad end from before this attempt is not its outcome: the task is run again, once. */
#include "bridge_task.h"

enum { HOLD_MS = 5000 };

bool errand_is_counted(const struct errand *e)
{
	return e->task && e->task->start_answer != START_NOT_ASKED;
}

static void extend(struct errand *e, uint64_t more_ms)
{
	if (errand_is_counted(e) && !e->begun && e->task->info.execution_ms > 0)
		(void)hlk_extend(e->task, (uint32_t)MIN_OF(e->task->info.execution_ms + more_ms, (uint64_t)UINT32_MAX));
}

void errand_hold_limit(struct errand *e)
{
	extend(e, HOLD_MS);
}

void errand_started(struct errand *e)
{
	extend(e, 0);
	e->begun = true;
	report_start(e->task);
}

/* A yield or a result. False: it waits, or the errand is gone. */
static bool pass_item(struct errand *e, const struct word *w)
{
	struct hlk *to = e->bridge->to;
	struct hlk_payload payload;
	const char *why = w->is.code ? hlk_error_text(w->is.code) : e->ferry.error.text;
	int code = w->is.code ? w->is.code : ferry_carry(e, to, w->is.item_kind, span_of(w->data, w->is.size), &payload);
	if (code == HLK_AGAIN)
		return false;
	if (code == HLK_OK) {
		code = w->is.kind ? hlk_yield_payload(e->task, &payload) : hlk_complete_payload(e->task, &payload);
		why = to->error.text;
	}
	ferry_end(&e->ferry);
	if (err_retryable((uint32_t)code))
		errand_rest(e, code, why);
	else if (code != HLK_OK)
		errand_fail(e, HLK_PERMANENT, w->is.kind ? "cannot return a yielded item" : "cannot return the result", why);
	return code == HLK_OK;
}

static bool is(const struct word *w, const char *state)
{
	return strcmp(w->is.state, state) == 0;
}

static void run_again(struct errand *e, bool forgotten)
{
	if (!forgotten && !e->spent) {
		errand_ask(e, e->bridge->from, VERB_TASK_RETRY);
		return;
	}
	errand_rewind(e);
	(void)ids_take(&e->bridge->errands.below, e->below);
	e->below = 0;
	e->generation++;
	e->spent = e->recalled = false;
	errand_poke(e);
}

static void pass_bad_end(struct errand *e, const struct word *w)
{
	if (is(w, "unknown") && err_retryable((uint32_t)w->is.code)) {
		errand_rest(e, w->is.code, w->data);
		errand_rewind(e);
	} else if (e->cancelled || (e->recalled && is(w, "cancelled")) || (errand_is_counted(e) && e->own && is(w, "expired"))) {
		if (!e->begun)
			start_withdraw(e->task);
		(void)(e->cancelled ? hlk_confirm_cancel(e->task) : hlk_release(e->task, -1));
		errand_free(e);
	} else if (!e->own) {
		run_again(e, is(w, "unknown"));
	} else if (is(w, "cancelled")) {
		errand_ask(e, e->bridge->to, VERB_TASK_CANCEL);
	} else if (hlk_fail(e->task, w->is.code, w->is.number, w->data, -1) == HLK_OK) {
		errand_free(e);
	} else { /* no class that a worker may name */
		errand_fail(e, is(w, "lost") ? HLK_PERMANENT : is(w, "expired") ? HLK_TIMEOUT : HLK_TRANSIENT, hlk_error_text(w->is.code), w->data);
	}
}

static void pass_news(struct errand *e, const struct word *w)
{
	if (w->is.kind != HLK_STATE || is(w, "started"))
		errand_started(e);
	if (w->is.kind == HLK_PROGRESS)
		(void)hlk_progress(e->task, w->is.progress, w->data);
	else if (w->is.kind == HLK_LOG)
		(void)hlk_log(e->task, w->is.level, w->data);
	else if (is(w, "paused"))
		(void)hlk_paused(e->task);
	else if (is(w, "started") && e->task->paused)
		(void)hlk_resumed(e->task);
}

void errand_pass_up(struct errand *e)
{
	while (e->words.first && !e->resting) {
		struct word *w = CONTAINER_OF(e->words.first, struct word, node);
		if (!w->is.kind) {
			if (w->is.code != HLK_OK && !e->asked)
				pass_bad_end(e, w);
			else if (w->is.code == HLK_OK && pass_item(e, w))
				errand_free(e);
			return;
		}
		pass_news(e, w);
		if (w->is.kind == HLK_YIELD && !pass_item(e, w))
			return;
		word_drop(e, w);
		errand_poke(e); /* there may be room to listen again, or an order that waited for the start */
	}
}
