/* tools/definitions/execute.c: see execute.h. Steps of one phase and vnet are pipelined. */
#include "execute.h"

#include <poll.h>
#include <unistd.h>

enum { WINDOW_BYTES = 1 << 20 };

struct window {
	struct plan *plan;
	struct step *steps[REMOTE_WINDOW];
	uint32_t count;
	bool progress;   /* in this round */
	bool last_round; /* nothing is retried any more */
	int code;        /* the first failure */
	const char *token; /* of the first administrator */
	bool declared;     /* it is from a token_file, so it must not be shown */
};

static void fail(struct window *w, struct change *change, int code, const char *text)
{
	if (!change->error) {
		json_t *error = json_sprintf("%s (%s)", text, hlk_error_name(code)); /* NULL if the broker's text is not UTF-8 */
		change->error = (const char *)text_keep(w->plan->memory, span_str(error ? json_string_value(error) : hlk_error_name(code))).data;
		json_decref(error);
	}
	if (w->code == HLK_OK)
		w->code = code;
}

static bool removes(enum verb verb)
{
	return verb == VERB_QUEUE_REMOVE || verb == VERB_QUEUE_UNBIND || verb == VERB_SUBSCRIPTION_REMOVE || verb == VERB_SCHEDULE_REMOVE ||
	       verb == VERB_TYPE_REMOVE || verb == VERB_PRINCIPAL_REMOVE || verb == VERB_RULE_REMOVE || verb == VERB_WORKER_UNBLOCK;
}

static void take_token(struct window *w, const struct step *step, const struct msg_reply *reply)
{
	struct access_info token;
	char why[128];
	w->declared = access_info_decode(step->request.spec, &token, why) == ERR_OK && token.secret.len > 0;
	if (w->declared || (reply->spec_count == 1 && access_info_decode(msg_reply_spec(reply, 0), &token, why) == ERR_OK))
		w->token = (const char *)text_keep(w->plan->memory, token.secret).data;
}

/* A step that is neither done nor failed is sent again in the next round. */
static void on_reply(uint32_t index, int code, const char *text, const struct msg_reply *reply, void *ctx)
{
	struct window *w = ctx;
	struct step *step = w->steps[index];
	struct change *change = plan_change(w->plan, step->change);
	enum verb verb = (enum verb)step->request.verb;
	if (code == HLK_EXISTS && verb == VERB_QUEUE_CREATE) { /* a producer has just used it */
		step->request.verb = VERB_QUEUE_SET;
		w->progress = true;
	} else if (code == HLK_OK && verb == VERB_QUEUE_REMOVE && reply->count == 0) {
		fail(w, change, HLK_WRONG_STATE, "a task arrived before the queue was removed");
	} else if (code == HLK_OK || (code == HLK_NOT_FOUND && removes(verb))) {
		step->done = w->progress = true;
		change->done++;
		if (step->phase == STEP_CLOSE)
			take_token(w, step, reply);
	} else if (code != HLK_RESOURCE_EXHAUSTED || step->no_retry || w->last_round) { /* it can mean that one batch of the log was full */
		change->unknown = change->unknown || cli_exit_of(code) == CLI_UNAVAILABLE;
		fail(w, change, code, text);
	}
}

static void send_window(struct window *w, struct remote *remote)
{
	struct msg_request requests[REMOTE_WINDOW];
	w->last_round = false;
	while (w->count > 0 && w->code == HLK_OK) {
		for (uint32_t i = 0; i < w->count; i++)
			requests[i] = w->steps[i]->request;
		w->progress = false;
		int code = remote_ask(remote, requests, w->count, on_reply, w);
		w->code = w->code == HLK_OK ? code : w->code;
		w->last_round = !w->progress;
		uint32_t left = 0;
		for (uint32_t i = 0; i < w->count; i++)
			if (!w->steps[i]->done)
				w->steps[left++] = w->steps[i];
		w->count = left;
	}
}

/* Returns the index of the first step that it did not take. */
static uint32_t fill_window(struct window *w, uint32_t at)
{
	const struct step *first = plan_step(w->plan, at);
	size_t bytes = 0;
	for (w->count = 0; at < plan_step_count(w->plan) && w->count < REMOTE_WINDOW && bytes < WINDOW_BYTES; at++) {
		struct step *step = plan_step(w->plan, at);
		if (step->phase != first->phase || !span_eq(span_str(step->vnet), span_str(first->vnet)))
			break;
		bytes += step->request.spec.len;
		w->steps[w->count++] = step;
	}
	return at;
}

static int report_failure(const struct window *w, const struct remote *remote)
{
	for (uint32_t i = 0; i < w->count; i++) {
		const struct change *change = plan_change(w->plan, w->steps[i]->change);
		if (change->error) {
			cli_say("%s: %s", def_label(change->kind, change->after ? change->after : change->before).text, change->error);
			return cli_exit_of(w->code);
		}
	}
	return cli_failed(remote->cli, w->code, "apply");
}

int plan_execute(struct plan *plan, struct remote *remote, const char **token)
{
	struct window w = { .plan = plan };
	struct pollfd stop = { .fd = cli_stop_fd(), .events = POLLIN };
	int code = CLI_OK;
	for (uint32_t at = 0; at < plan_step_count(plan) && code == CLI_OK;) {
		const struct step *first = plan_step(plan, at);
		if (poll(&stop, 1, 0) > 0) {
			cli_say("interrupted");
			code = CLI_PARTIAL;
			break;
		}
		code = remote_enter(remote, first->vnet);
		if (code != CLI_OK)
			break;
		at = fill_window(&w, at);
		send_window(&w, remote);
		if (w.code != HLK_OK)
			code = report_failure(&w, remote);
		else if (first->phase == STEP_CLOSE)
			remote_use_token(remote, w.token);
	}
	(void)close(stop.fd);
	*token = w.declared ? NULL : w.token;
	return code;
}
