/* tools/gateway/rxon/rxon_call.c: call_skill, with which a worker runs another skill and waits for its result.
 *
 *   submit if a worker is there -> [none is: is the skill known? -> submit] -> await -> answer
 *
 * 1. The skill runs as a task of the caller's principal. The request names no task of the caller, so the new task has no parent.
 * 2. The task does not outlive its caller: it is cancelled if the request ends first, and has a total timeout in case that fails. */
#include "rxon.h"

#include "clientlib/client/outcome.h"
#include "clientlib/hillock_admin.h"
#include "tools/gateway/desk.h"
#include "wire/msg/failure_text.h"

enum { TOTAL_TIMEOUT_MS = 280000 /* the HTTP client of the SDK gives up after 300 s */ };

struct skill_call {
	struct request *r;
	struct talk *talk; /* NULL: the request is over */
	struct errand lookup;
	uint64_t task;     /* 0 until it is confirmed */
	uint32_t holds;    /* the talk, and each callback that is owed */
	bool needs_worker; /* the task is refused unless a worker serves the skill now */
	bool is_known;     /* the desk's until the lookup is done */
	char skill[LIMIT_NAME_BYTES + 1];
};

static void submit(struct skill_call *call);

static bool is_wanted(const struct skill_call *call) { return call->talk && !call->r->status; }

static void release(struct skill_call *call)
{
	if (--call->holds > 0)
		return;
	request_release(call->r);
	free(call);
}

/* ---- the outcome ---- */

static void refuse_outcome(const struct skill_call *call, const struct hlk_result *result)
{
	const struct span whole = result->size ? span_of(result->data, result->size) : span_str(hlk_error_text(result->code));
	const struct span text = failure_message(whole);
	const int size = (int)MIN_OF(text.len, (size_t)LIMIT_TEXT_BYTES);
	const unsigned long long task = call->task;

	if (strcmp(result->state, "unknown") == 0) {
		request_refuse(call->r, 502, result->code, "skill \"%s\": the outcome of task %llu is unknown: %.*s", call->skill, task, size,
			       (const char *)text.data);
		return;
	}

	/* The status is not derived from the task's error, because a 401 or 404 would seem to be about this request. */
	call->r->doubt = NULL;
	request_refuse(call->r, 422, result->code, "skill \"%s\": task %llu ended as %s (%s): %.*s", call->skill, task, result->state,
		       hlk_error_name(result->code), size, (const char *)text.data);
}

static void answer(const struct skill_call *call, struct hlk *c, const struct hlk_result *result)
{
	struct request *r = call->r;
	char start[80];
	r->doubt = NULL;
	if (result->gone) {
		request_refuse(r, 410, HLK_NOT_FOUND, "skill \"%s\": task %llu is done, but its result was not kept", call->skill,
			       (unsigned long long)call->task);
		return;
	}

	(void)snprintf(start, sizeof start, "{\"status\":\"success\",\"job_id\":\"%llu\",\"data\":", (unsigned long long)call->task);
	r->body.len = 0;
	rxon_put(&r->body, start);
	request_hold(r);
	rxon_answer_result(c, result, r);
}

static void on_result(struct hlk *c, const struct hlk_result *result, void *ctx)
{
	struct skill_call *call = ctx;
	if (is_wanted(call) && result->code == HLK_OK)
		answer(call, c, result);
	else if (is_wanted(call))
		refuse_outcome(call, result);
	release(call);
}

/* ---- a skill that no worker serves now ---- */

static void on_registration(const struct hlk_entry_row *row, void *ctx)
{
	(void)row;
	((struct skill_call *)ctx)->is_known = true;
}

static void on_queue(const struct hlk_queue_row *row, void *ctx)
{
	struct skill_call *call = ctx;
	call->is_known |= row->submitted_total + row->ready + row->leased > 0; /* the refused submission may have made an empty queue */
}

static int find_skill(struct errand *e, struct hlk *c)
{
	struct skill_call *call = CONTAINER_OF(e, struct skill_call, lookup);
	const int code = hlk_directory_list(c, call->skill, NULL, on_registration, call);
	return code != HLK_OK || call->is_known ? code : hlk_queue_show(c, call->skill, on_queue, call);
}

/* The workers of a known skill may be restarting, or withhold it while they are busy. An unknown name is most likely a mistake. If the
 * lookup has failed, for example for lack of a permission, the call waits. */
static void on_looked_up(struct errand *e)
{
	struct skill_call *call = CONTAINER_OF(e, struct skill_call, lookup);
	call->needs_worker = false;
	const bool is_unknown = !call->is_known && (e->served.code == HLK_OK || e->served.code == HLK_NOT_FOUND);
	if (is_wanted(call) && is_unknown)
		request_refuse(call->r, 0, HLK_NOT_FOUND, "no worker serves the skill \"%s\"; see hillock directory ls", call->skill);
	else if (is_wanted(call))
		submit(call);
	release(call);
}

static void look_up(struct skill_call *call)
{
	struct request *r = call->r;
	call->lookup = (struct errand){ .work = find_skill, .done = on_looked_up, .request = r, .bounded = true };
	call->holds++;
	desk_ask(r->g, &call->lookup, r->token, r->vnet);
}

/* ---- the submission ---- */

static void await_result(struct skill_call *call, struct hlk *c)
{
	const int code = hlk_await(c, call->task, HLK_FOREVER, on_result, call);
	if (code != HLK_OK) {
		request_refuse(call->r, 0, code, "%s", hlk_last_error(c)->text);
		return;
	}
	call->holds++;
	call->r->deadline.lifted = true;
}

static void on_confirmed(struct hlk *c, const struct hlk_confirmed *confirmed, void *ctx)
{
	struct skill_call *call = ctx;
	struct request *r = call->r;
	r->deadline.expire = NULL;
	r->retry_ms = hlk_retry_after_ms(c);

	if (confirmed->code == HLK_OK) {
		call->task = confirmed->task;
		r->doubt = "the skill may have run";
		if (is_wanted(call))
			await_result(call, c);
		else
			rxon_cancel_task(r->g, c, call->task);
		(void)hlk_await_cancel(c, call->task, NULL); /* that of want_result */
	} else {
		r->doubt = confirmed->outcome_unknown ? "" : NULL;
		if (is_wanted(call) && call->needs_worker && confirmed->code == HLK_NOT_DELIVERED)
			look_up(call);
		else
			request_refuse(r, 0, confirmed->code, "%s", confirmed->text);
	}
	release(call);
}

static void withdraw(struct request *r, int code, const char *text)
{
	producer_withdraw(r->client->hlk, ((struct talk *)r->ctx)->call, code, text);
}

static void submit(struct skill_call *call)
{
	struct request *r = call->r;
	const struct hlk_submit_options options = {
		.type = call->skill, .close_ms = TOTAL_TIMEOUT_MS, .want_result = true, .fail_fast = call->needs_worker,
	};
	const struct span params = rxon_member(buf_span(&r->body), "params");

	if (rxon_submit_job(call->talk, options, params.len ? params : span_str("{}"), on_confirmed, call)) {
		call->holds++;
		r->deadline.expire = withdraw;
		deadline_allow_transit(r, r->client->hlk);
	}
}

/* ---- the request ---- */

static void on_over(struct talk *v, bool sent)
{
	struct skill_call *call = v->call;
	struct hlk *c = v->r->client->hlk;
	(void)sent;
	call->talk = NULL;

	/* With a connection, the confirm is near and names the task to cancel. Without one, the task must not be sent later. */
	if (!call->task && !hlk_connected(c))
		producer_withdraw(c, call, HLK_CANCELLED, "the request has ended");

	const bool was_waiting = call->task && hlk_await_cancel(c, call->task, call) == HLK_OK;
	if (was_waiting) {
		rxon_cancel_task(v->r->g, c, call->task);
		call->holds--;
	}
	release(call);
}

static void on_hurry(struct request *r) { deadline_expire(r, HLK_UNAVAILABLE, "the gateway is stopping"); }

void rxon_call(struct request *r)
{
	struct talk *v = talk_begin(r);
	if (!v)
		return;

	const char *skill = cli_text(v->body, "skill_name");
	const size_t size = json_string_length(json_object_get(v->body, "skill_name"));
	if (size == 0 || size > LIMIT_NAME_BYTES || size != strlen(skill)) {
		request_refuse(r, 0, HLK_INVALID_INPUT, "skill_name: expected the name of a skill, of 1 to %d bytes", LIMIT_NAME_BYTES);
		return;
	}

	struct skill_call *call = v->call = zeros_new(sizeof *call);
	*call = (struct skill_call){ .r = r, .talk = v, .holds = 1, .needs_worker = true };
	memcpy(call->skill, skill, size);
	request_hold(r);
	v->over = on_over;
	r->hurry = on_hurry;
	submit(call);
}
