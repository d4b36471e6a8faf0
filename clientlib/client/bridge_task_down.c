/* clientlib/client/bridge_task_down.c: what a bridge says to the broker below about a task.
 *
 * 1. The key is made of the store and the number of the task above: whoever submits it again finds the same task. Only where that one is
 *    of no use any more the key of the next generation is tried.
 * 2. It has one attempt below. The broker above decides about another.
 * 3. It requires a worker that has not come by way of the broker above. Requirements add up, so it is at no broker twice.
 * 4. One request of an errand is under way at a time. */
#include "bridge_task.h"

#include "wire/base/predicate.h"
#include "wire/msg/head_again.h"

enum { KEEP_MS = 3600 * 1000 }; /* an outcome waits so long for a bridge that is away */

/* What is wrong with the task ends it. What is wrong with the broker may pass. */
static void refused(struct errand *e, int code, const char *why)
{
	if (code != HLK_AGAIN && code != HLK_QUEUE_FULL)
		ferry_end(&e->ferry);
	if (!e->task || err_retryable((uint32_t)code) || code == HLK_PERMISSION || code == HLK_NOT_FOUND)
		errand_rest(e, code, why);
	else
		errand_fail(e, HLK_INVALID_INPUT, "cannot forward the task", why);
}

static void confirmed(struct hlk *from, const struct hlk_confirmed *answer, void *ctx)
{
	struct errand *e = ctx;
	e->submitting = false;
	errand_poke(e);
	if (answer->code != HLK_OK) {
		refused(e, answer->code, answer->text);
		return;
	}
	bool maybe_resent = e->cuts != from->holder.connection;
	ferry_end(&e->ferry);
	e->below = answer->task;
	e->since_ms = from->now_ms;
	e->look = answer->duplicate;
	e->own = !answer->duplicate || (maybe_resent && e->task && e->task->info.never_again);
	ids_put(&e->bridge->errands.below, e->below, e);
	errand_watch(e);
}

/* Do they hold for the mirror only by parameters that the worker itself does not have? */
static bool meant_for_the_bridge(const struct errand *e, struct span requirements)
{
	const struct mirror *m = requirements.len ? mirror_of(e->bridge, e->task->entry->id) : NULL;
	struct buf packed = { 0 }, part = { 0 };
	char text[128];
	if (m && predicate_parse(requirements, &packed, text) == ERR_OK)
		predicate_print(predicate_failing(buf_span(&packed), buf_span(&m->params)), &part);
	buf_append(&part, "", 1);
	bool is = strstr((char *)part.data, "bridge.") || strstr((char *)part.data, PARAMS_BROKER);
	buf_free(&packed);
	buf_free(&part);
	return is;
}

static void require(struct buf *out, struct span part)
{
	if (part.len == 0)
		return;
	buf_append(out, "(", 1);
	buf_append(out, part.data, part.len);
	buf_append(out, ") && ", 5);
}

/* The copy has one attempt, because the broker above retries the task. Its handler must not take that attempt for the last. */
static void mark_as_retried(struct hlk_head *head)
{
	struct task_head fields;
	struct buf bytes = { 0 };
	task_head_reread(buf_span(&head->bytes), &fields);
	fields.sender_retries = true;
	task_head_encode(&bytes, &fields);

	if (bytes.len > LIMIT_HEAD_BYTES) {
		buf_free(&bytes);
		return;
	}
	buf_free(&head->bytes);
	head->bytes = bytes;
}

static struct hlk_head *head_below(const struct errand *e, struct hlk_error *error)
{
	const struct hlk_task_info *i = &e->task->info;
	unsigned long long store = e->bridge->to_id;
	struct buf requirements = { 0 };
	struct task_head h;
	char key[64], text[128];
	enum err bad = task_head_receive(e->task->delivery->head, &h, text);
	ENSURE(bad == ERR_OK); /* it was read when it came */
	if (meant_for_the_bridge(e, h.requirements)) {
		error_fill(error, HLK_INVALID_INPUT, "it requires a bridge.* or hillock.* parameter that the worker does not have");
		return NULL;
	}
	(void)snprintf(key, sizeof key, "bridge/%016llx/%llu/%u", store, (unsigned long long)e->above, e->generation);
	(void)snprintf(text, sizeof text, "!(" PARAM_VIA " contains \"%016llx\")", store);
	require(&requirements, h.requirements);
	require(&requirements, span_str(e->bridge->where));
	buf_append(&requirements, text, strlen(text) + 1);
	const struct start_rules *start = &e->task->delivery->start;
	if (start->by_ms)
		h.expires_ms = (uint64_t)MAX_OF(start->by_ms - client_clock_ms(), (int64_t)1);
	bool flow = !e->bridge->from->session.lacks_flow; /* an older broker has no limits to apply */
	const struct hlk_submit_options o = {
		.type = i->type, .queue = strcmp(i->type, e->task->entry->service) != 0 ? i->queue : NULL, .key = key, .max_attempts = 1,
		.priority = i->priority, .expires_ms = h.expires_ms, .execution_ms = h.execution_ms, .heartbeat_ms = h.heartbeat_ms,
		.close_ms = h.close_ms, .retention_ms = KEEP_MS, .want_updates = true, .never_again = i->never_again, .trace = i->trace,
		.correlation = i->correlation, .headers = i->headers, .header_count = i->header_count, .fingerprint = i->fingerprint,
		.requirements = (const char *)requirements.data, .order_key = (const char *)h.order_key.data,
		.hot = (const char *)h.hot.data, .sticky = (const char *)h.sticky.data,
		.flow_key = flow ? i->flow_key : NULL, .cost = flow ? h.cost : 0 };
	struct hlk_head *head = hlk_head_new(&o, error);
	buf_free(&requirements);
	if (head && !i->last_attempt)
		mark_as_retried(head);
	return head;
}

void errand_submit(struct errand *e)
{
	const struct hlk_task_info *i = &e->task->info;
	struct hlk *from = e->bridge->from;
	struct hlk_payload payload;
	int code = ferry_carry(e, from, i->kind, span_of(i->payload, i->size), &payload);
	if (code != HLK_OK) {
		if (code != HLK_AGAIN)
			refused(e, code, e->ferry.error.text);
		return;
	}
	struct hlk_head *head = head_below(e, &from->error);
	e->cuts = from->holder.connection;
	e->submitting = head && hlk_submit_payload(from, head, &payload, confirmed, e) == HLK_OK;
	hlk_head_free(head);
	if (!e->submitting)
		refused(e, from->error.code, from->error.text);
}

/* ---- requests ---- */

static uint64_t question_of(const struct hlk_bridge *b, const struct hlk *c, uint32_t correlation)
{
	return (uint64_t)correlation << 2 | (c == b->to ? 1 : 2);
}

static void question_drop(struct errand *e)
{
	if (e->asked)
		(void)ids_take(&e->bridge->errands.questions, e->question);
	e->asked = 0;
}

void errand_abandon(struct errand *e)
{
	question_drop(e);
	if (e->submitting)
		producer_abandon(e->bridge->from, e);
}

void errand_ask(struct errand *e, struct hlk *c, uint16_t verb)
{
	struct hlk_bridge *b = e->bridge;
	struct msg m = { .kind = FRAME_REQUEST, .request = { .verb = verb, .tasks = { c == b->to ? &e->above : &e->below, 1 } } };
	if (!net_ready(c))
		return;
	m.request.tree = verb == VERB_TASK_CANCEL;
	m.request.last_attempt = verb == VERB_TASK_RETRY && e->task && e->task->info.last_attempt;
	m.request.text = span_str(e->recalled ? "bridge: withdrawn before it started" : "bridge: the task has finished on the other broker");
	uint32_t correlation = client_correlation(c);
	question_drop(e);
	e->asked = verb;
	e->question = question_of(b, c, correlation);
	ids_put(&b->errands.questions, e->question, e);
	session_send(c, &m, correlation);
}

static void retried(struct errand *e, bool own)
{
	errand_rewind(e);
	e->own = own;
	e->look = true;
	e->recalled = false;
	e->since_ms = e->bridge->from->now_ms;
}

void errand_cut(struct errand *e)
{
	if (e->asked == VERB_TASK_RETRY)
		retried(e, e->task && e->task->info.never_again);
	question_drop(e);
	e->look = e->below != 0;
}

static void shown(struct errand *e, const struct msg_reply *m)
{
	const struct errands *all = &e->bridge->errands;
	int64_t now_ms = e->bridge->from->now_ms;
	struct task_info t = { .state = TASK_UNKNOWN };
	bool late = now_ms - e->since_ms >= all->patience_ms || all->draining;
	e->look = false;
	e->since_ms = late ? now_ms : e->since_ms;
	if (m->task_count > 0)
		msg_reply_task(m, 0, &t);
	if (!e->task || t.state == TASK_UNKNOWN || t.state >= TASK_DONE)
		return;
	e->own = e->own || (!e->ended && t.phase != PHASE_CANCELLING && t.phase != PHASE_INTERRUPTING);
	if (t.state == TASK_STARTED && !e->begun) {
		errand_started(e);
		if (t.progress > 0)
			(void)hlk_progress(e->task, t.progress / 1e6, (const char *)t.progress_text.data);
	}
	if (late && t.state < TASK_LEASED && !e->task->info.never_again) {
		e->recalled = true;
		e->order = VERB_TASK_CANCEL;
	}
}

bool errands_reply(struct hlk *c, uint32_t correlation, const struct msg_reply *m)
{
	struct hlk_bridge *b = c->guest.ctx;
	struct errand *e = ids_get(&b->errands.questions, question_of(b, c, correlation));
	if (!e)
		return false;
	uint16_t verb = e->asked;
	question_drop(e);
	errand_poke(e);
	if (err_retryable(m->code) || m->code == ERR_PERMISSION)
		errand_rest(e, m->code, (const char *)m->text.data);
	if (err_retryable(m->code))
		return true;
	if (c == b->to) {
		e->cancelled = e->cancelled || m->code == ERR_OK;
		if (!e->cancelled && e->task)
			errand_fail(e, HLK_PERMANENT, "it was cancelled at the worker's broker", "");
	} else if (verb == VERB_TASK_SHOW) {
		shown(e, m);
	} else if (verb == VERB_TASK_RETRY) {
		retried(e, m->code == ERR_OK);
		e->spent = !e->own;
	} else if (verb == e->order) {
		e->order = 0;
	}
	return true;
}
