/* clientlib/client/admin/many.c: pipelined requests. In the flow: call -> REQUESTs -> broker -> REPLYs -> the caller hears of each.
 *
 * 1. The requests of a window travel together, so that the broker syncs its disk once for all of them; answers come in any order.
 * 2. As with every change (admin.c) none is sent again when the connection breaks: the caller is told that it may have been done. */
#include "many.h"

#include "clientlib/client/client.h"
#include "edit.h"
#include "clientlib/client/flow_options.h"
#include "clientlib/client/move.h"

struct many {
	uint32_t first, count, left; /* correlations of the window under way, and how many are not answered */
	bool answered[MANY_WINDOW], broken;
	many_reply_fn *each;
	void *ctx;
};

static void tell(struct many *x, uint32_t i, int code, struct span text, const struct msg_reply *m)
{
	char why[MAP_ERROR_TEXT] = "";
	if (code != HLK_OK)
		(void)snprintf(why, sizeof why, "%.*s", (int)MIN_OF(text.len, 400u), text.len ? (const char *)text.data : "");
	x->answered[i] = true;
	x->left--;
	x->each(i, code, code != HLK_OK && !why[0] ? hlk_error_text(code) : why, m, x->ctx);
}

bool many_take(struct hlk *c, uint32_t correlation, int code, struct cause cause, struct span text, const struct msg_reply *m)
{
	struct many *x = c->many;
	uint32_t i = x ? correlation - x->first : 0;
	if (!x || i >= x->count)
		return c->guest.reply &&
		       c->guest.reply(c, correlation, m ? m : &(struct msg_reply){ .code = (uint16_t)code, .text = text, .cause = cause });
	if (!x->answered[i])
		tell(x, i, code, text, m);
	return true;
}

void many_down(struct hlk *c)
{
	if (c->many)
		c->many->broken = true;
}

int many_ask(struct hlk *c, const struct msg_request *requests, uint32_t count, many_reply_fn *each, void *ctx)
{
	struct many window = { .count = count, .each = each, .ctx = ctx }, *x = &window;
	ENSURE(count <= MANY_WINDOW);
	struct transit_timer timer = transit_timer_of_client(c);
	int code = hlk_ready_wait(c, c->timeout_ms);
	while (code == HLK_OK && !(move_allows_requests(c) && probe_passed(c)))
		code = transit_wait(c, &timer);
	for (uint32_t i = 0; i < count && code == HLK_OK; i++)
		code = request_supported(c, &requests[i]);
	if (code != HLK_OK)
		return outcome_error(c, NULL);
	if (c->correlation > UINT32_MAX - MANY_WINDOW)
		c->correlation = 0; /* they count on without a gap */
	x->first = c->correlation + 1;
	x->left = x->count;
	c->many = x;
	struct msg *msg = calloc(1, sizeof *msg); /* large */
	ENSURE(msg != NULL);
	msg->kind = FRAME_REQUEST;
	for (uint32_t i = 0; i < x->count; i++) {
		msg->request = requests[i];
		session_send(c, msg, client_correlation(c));
	}
	free(msg);
	while (x->left > 0 && !x->broken && code == HLK_OK)
		code = transit_wait(c, &timer);
	bool complete = x->left == 0; /* the last request may have ended the session */
	char why[MAP_ERROR_TEXT];
	outcome_text(why, sizeof why, x->broken ? "the connection was lost before the broker replied" : hlk_error_text(code),
		     OUTCOME_UNKNOWN_CHANGE);
	for (uint32_t i = 0; i < x->count; i++)
		if (!x->answered[i])
			tell(x, i, x->broken ? HLK_NETWORK : code, span_str(why), NULL);
	c->many = NULL;
	if (complete)
		return HLK_OK;
	if (x->broken)
		(void)error_set(c, HLK_NETWORK, "the connection was lost before the broker replied");
	return outcome_error(c, OUTCOME_UNKNOWN_CHANGE);
}

struct cause many_cause(const struct msg_reply *reply)
{
	return reply ? cause_of_refusal(reply->code, reply->cause, reply->text) : no_cause();
}

struct deeds { const uint64_t *tasks; hlk_deed_fn *each; void *ctx; };

static void deed_row(uint32_t index, int code, const char *text, const struct msg_reply *m, void *ctx)
{
	const struct deeds *deeds = ctx;
	struct kept_cause cause;
	cause_keep(&cause, many_cause(m));
	const struct hlk_deed_row row = { .task = deeds->tasks[index], .code = code, .text = text, .count = m ? m->count : 0,
					  .asked = m ? m->asked : 0, .reason = cause.reason, .subject = cause.subject };
	deeds->each(&row, deeds->ctx);
}

int hlk_tasks_do(struct hlk *c, enum hlk_deed deed, const uint64_t *tasks, size_t count, const char *reason, hlk_deed_fn *each, void *ctx)
{
	static const uint16_t verbs[] = {
		[HLK_DEED_CANCEL] = VERB_TASK_CANCEL, [HLK_DEED_CANCEL_TREE] = VERB_TASK_CANCEL, [HLK_DEED_INTERRUPT] = VERB_TASK_INTERRUPT,
		[HLK_DEED_PAUSE] = VERB_TASK_PAUSE, [HLK_DEED_RESUME] = VERB_TASK_RESUME, [HLK_DEED_STEP] = VERB_TASK_STEP,
		[HLK_DEED_RETRY] = VERB_TASK_RETRY, [HLK_DEED_RUN_NOW] = VERB_TASK_RETRY, [HLK_DEED_RERUN] = VERB_TASK_RERUN,
		[HLK_DEED_ERASE] = VERB_TASK_ERASE, [HLK_DEED_DLQ_REMOVE] = VERB_DLQ_REMOVE,
		[HLK_DEED_FORCE_RETRY] = VERB_TASK_RETRY, [HLK_DEED_FORCE_RERUN] = VERB_TASK_RERUN,
	};
	const bool force = deed == HLK_DEED_FORCE_RETRY || deed == HLK_DEED_FORCE_RERUN || deed == HLK_DEED_RUN_NOW;
	struct span text = span_str(reason);
	int code = client_may_block(c);
	if (code != HLK_OK)
		return code;
	if ((unsigned)deed >= COUNT_OF(verbs) || text.len > LIMIT_TEXT_BYTES)
		return error_set(c, HLK_INVALID_INPUT, "unknown task action, or a reason longer than %d bytes", LIMIT_TEXT_BYTES);
	if (verbs[deed] == VERB_TASK_RERUN || deed == HLK_DEED_ERASE || deed == HLK_DEED_DLQ_REMOVE)
		return edit_tasks(c, (struct msg_request){ .verb = verbs[deed], .force = force }, tasks, count, each, ctx);
	if (deed == HLK_DEED_RUN_NOW && hlk_ready_wait(c, c->timeout_ms) != HLK_OK)
		return outcome_error(c, NULL);
	if (deed == HLK_DEED_RUN_NOW && c->session.lacks_flow) /* it would also requeue finished tasks */
		return error_set(c, HLK_UNSUPPORTED, "this broker is too old for run-now; use task retry, which also ends a delay");
	struct msg_request *requests = calloc(MIN_OF(count, (size_t)MANY_WINDOW) + 1, sizeof *requests);
	ENSURE(requests != NULL);
	for (size_t done = 0; done < count && code == HLK_OK; done += MANY_WINDOW) {
		uint32_t window = (uint32_t)MIN_OF(count - done, (size_t)MANY_WINDOW);
		for (uint32_t i = 0; i < window; i++)
			requests[i] = (struct msg_request){ .verb = verbs[deed], .tasks = { &tasks[done + i], 1 }, .text = text, .limit = 100,
							    .tree = deed == HLK_DEED_CANCEL_TREE, .settings = QUEUE_SETTINGS_UNSET, .force = force,
							    .state = deed == HLK_DEED_RUN_NOW ? TASK_SCHEDULED : TASK_UNKNOWN };
		code = many_ask(c, requests, window, deed_row, &(struct deeds){ tasks + done, each, ctx });
	}
	free(requests);
	return code;
}
