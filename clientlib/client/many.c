/* clientlib/client/many.c: one deed for many tasks at once. In the flow: call -> REQUESTs -> broker -> REPLYs -> the caller hears of each.
 *
 * 1. The requests of a window travel together, so that the broker syncs its disk once for all of them; answers come in any order.
 * 2. As with every change (admin.c) none is sent again when the connection breaks: the caller is told that it may have been done. */
#include "client.h"

enum { WINDOW = 2048 };

struct many {
	const uint64_t *tasks;
	uint32_t first, count, left; /* correlations of the window under way, and how many are not answered */
	bool answered[WINDOW], broken;
	hlk_deed_fn *each;
	void *ctx;
};

static void tell(struct many *x, uint32_t i, int code, struct span text, const struct msg_reply *m)
{
	char why[MAP_ERROR_TEXT] = "";
	if (code != HLK_OK)
		(void)snprintf(why, sizeof why, "%.*s", (int)MIN_OF(text.len, 400u), text.len ? (const char *)text.data : "");
	const struct hlk_deed_row row = { .task = x->tasks[i], .code = code, .text = code != HLK_OK && !why[0] ? hlk_error_text(code) : why,
					  .count = m ? m->count : 0, .asked = m ? m->asked : 0 };
	x->answered[i] = true;
	x->left--;
	x->each(&row, x->ctx);
}

bool many_take(struct hlk *c, uint32_t correlation, int code, struct span text, const struct msg_reply *m)
{
	struct many *x = c->many;
	uint32_t i = x ? correlation - x->first : 0;
	if (!x || i >= x->count)
		return c->guest.reply && c->guest.reply(c, correlation, m ? m : &(struct msg_reply){ .code = (uint16_t)code, .text = text });
	if (!x->answered[i])
		tell(x, i, code, text, m);
	return true;
}

void many_down(struct hlk *c)
{
	if (c->many)
		c->many->broken = true;
}

static int window(struct hlk *c, struct many *x, struct msg *msg)
{
	int64_t deadline = client_deadline(c, c->timeout_ms);
	int code = hlk_ready_wait(c, c->timeout_ms);
	if (code != HLK_OK)
		return code;
	if (c->correlation > UINT32_MAX - WINDOW)
		c->correlation = 0; /* they count on without a gap */
	x->first = c->correlation + 1;
	x->left = x->count;
	c->many = x;
	for (uint32_t i = 0; i < x->count; i++) {
		msg->request.tasks = (struct u64s){ &x->tasks[i], 1 };
		session_send(c, msg, client_correlation(c));
	}
	while (x->left > 0 && !x->broken && code == HLK_OK)
		code = client_wait(c, deadline);
	const char *why = x->broken ? "the connection broke before the answer: it may or may not have been done"
				    : "no answer in time: it may or may not have been done";
	for (uint32_t i = 0; i < x->count; i++)
		if (!x->answered[i])
			tell(x, i, x->broken ? HLK_NETWORK : code, span_str(why), NULL);
	c->many = NULL;
	return x->broken ? error_set(c, HLK_NETWORK, "%s", why) : code;
}

int hlk_tasks_do(struct hlk *c, enum hlk_deed deed, const uint64_t *tasks, size_t count, const char *reason, hlk_deed_fn *each, void *ctx)
{
	static const uint16_t verbs[] = {
		[HLK_DEED_CANCEL] = VERB_TASK_CANCEL, [HLK_DEED_CANCEL_TREE] = VERB_TASK_CANCEL, [HLK_DEED_INTERRUPT] = VERB_TASK_INTERRUPT,
		[HLK_DEED_PAUSE] = VERB_TASK_PAUSE, [HLK_DEED_RESUME] = VERB_TASK_RESUME, [HLK_DEED_STEP] = VERB_TASK_STEP,
		[HLK_DEED_RETRY] = VERB_TASK_RETRY,
	};
	struct span text = span_str(reason);
	int code = client_may_block(c);
	if (code != HLK_OK)
		return code;
	if ((unsigned)deed >= COUNT_OF(verbs) || text.len > LIMIT_TEXT_BYTES)
		return error_set(c, HLK_INVALID_INPUT, "tasks: a deed of the list, and a reason of at most %d bytes", LIMIT_TEXT_BYTES);
	struct msg *msg = calloc(1, sizeof *msg); /* both are large */
	struct many *x = calloc(1, sizeof *x);
	ENSURE(msg != NULL && x != NULL);
	msg->kind = FRAME_REQUEST;
	msg->request = (struct msg_request){ .verb = verbs[deed], .text = text, .tree = deed == HLK_DEED_CANCEL_TREE, .limit = 100,
					     .settings = QUEUE_SETTINGS_UNSET };
	for (size_t done = 0; done < count && code == HLK_OK; done += x->count) {
		*x = (struct many){ .tasks = tasks + done, .count = (uint32_t)MIN_OF(count - done, (size_t)WINDOW), .each = each, .ctx = ctx };
		code = window(c, x, msg);
	}
	free(msg);
	free(x);
	return code;
}
