/* broker/calls/call_answer.c: answers to callers, put aside for their connections until the end of the turn; and cancels to holders.
 *
 * In the flow: ANSWER, a deadline or a loss -> the caller's connection. A call is over with its last answer. */
#include "call_answer.h"
#include "broker/session/audit.h"
#include "wire/msg/failure_text.h"
#include "broker/session/conn_checksum.h"

static void put_frame(struct conn *c, const struct msg_answer *m, struct span payload)
{
	const size_t begin = conn_out(c)->len;
	msg_encode_answer(conn_out(c), m, &payload, 1);
	conn_adapt_checksum(c, begin);
}

/* Also in the middle of a turn: the frame in hand is read from s->msg, which stays as it is. */
static void answers_encode(struct conn *c)
{
	struct conn_calls *x = c->traffic->calls;
	const struct msg_answer m = { .items = (const void *)x->answers.data,
				      .count = (uint32_t)(x->answers.len / sizeof(struct answer_item)) };
	const struct span payload = buf_span(&x->bytes);
	put_frame(c, &m, payload);
	x->answers.len = x->bytes.len = 0;
}

/* At the end of a turn. */
__attribute__((noinline)) static void encode_queued(struct conn *c, struct conn_calls *x)
{
	if (x->answers.len > 0)
		answers_encode(c);
	const uint64_t *cancels = (const void *)x->cancels.data;
	for (size_t at = 0, count = x->cancels.len / sizeof *cancels; at < count; at += LIMIT_FRAME_ITEMS) {
		c->s->answer.kind = FRAME_CALL_CANCEL;
		c->s->answer.call_cancel.calls = (struct u64s){ cancels + at, (uint32_t)MIN_OF(count - at, (size_t)LIMIT_FRAME_ITEMS) };
		msg_encode(conn_out(c), &c->s->answer, 0, NULL, 0);
	}
	x->cancels.len = 0;
}

void call_encode(struct conn *c)
{
	if (c->traffic->calls)
		encode_queued(c, c->traffic->calls);
}

/* Most connections never have anything to say about calls. */
static struct conn_calls *calls_of(struct conn *c)
{
	if (!c->traffic->calls)
		traffic_of(c)->calls = zalloc(sizeof *c->traffic->calls);
	return c->traffic->calls;
}

static void answer_put(struct conn *c, const struct answer_item *item, struct span bytes)
{
	if (c->gone || c->closing)
		return;
	struct answer_item shortened;
	if (item->code != ERR_OK && !(c->session && c->session->features & FEATURE_DETAILS)) {
		bytes = failure_message(bytes);
		shortened = *item;
		shortened.size = (uint32_t)bytes.len;
		item = &shortened;
	}
	struct conn_calls *x = calls_of(c);
	if (x->answers.len >= LIMIT_FRAME_ITEMS * sizeof *item || x->bytes.len + bytes.len > LIMIT_FRAME_PAYLOAD)
		answers_encode(c);
	buf_append(&x->answers, item, sizeof *item);
	buf_append(&x->bytes, bytes.data, bytes.len);
	conn_touch(c);
}

/* Causes are rare, so an answer that has one gets a frame of its own. */
static void answer_put_because(struct conn *c, const struct answer_item *item, struct cause cause, struct span bytes)
{
	if (cause.reason.len == 0 || c->gone || c->closing) {
		answer_put(c, item, bytes);
		return;
	}

	if (calls_of(c)->answers.len > 0)
		answers_encode(c);
	const struct item_cause first = { 0, cause };
	const struct msg_answer m = { .items = item, .count = 1, .causes = { .at = &first, .count = 1 } };
	put_frame(c, &m, bytes);
	conn_touch(c);
}

/* To the caller of a call that is, or was about to be. */
void call_refuse(struct conn *c, uint64_t number, enum err code, struct cause cause, const char *text)
{
	struct span bytes = span_str(text);
	const struct answer_item item = { .call = number, .size = (uint32_t)bytes.len, .code = (uint16_t)code };
	shard_looks(c->s, 1);
	c->s->counters.calls_not_delivered_total += code == ERR_NOT_DELIVERED;
	answer_put_because(c, &item, refusal_noted(c, code, cause, bytes), bytes);
}

static void give_answer(struct shard *s, struct live_call *call, struct answer_item item, struct cause cause, struct span bytes, bool last)
{
	struct conn *c = call->caller->conn;
	item.call = call->number;
	item.session = call->holder ? call->holder->line->session : 0;
	item.entry = call->holder ? call->holder->line->id : 0;
	item.more = !last || (call->group && call->group->left > 1);
	if (c)
		answer_put_because(c, &item, cause, bytes);
	if (!last)
		return;
	s->counters.calls_not_delivered_total += item.code == ERR_NOT_DELIVERED;
	call_free(s, call);
}

/* Gives the answer on. With `last` the call is over. */
void call_answer(struct shard *s, struct live_call *call, struct answer_item item, struct span bytes, bool last)
{
	give_answer(s, call, item, no_cause(), bytes, last);
}

static void end_because(struct shard *s, struct live_call *call, enum err code, struct cause cause, const char *text)
{
	const struct span bytes = span_str(text);
	if (call->caller->conn)
		cause = refusal_noted(call->caller->conn, code, cause, bytes);
	give_answer(s, call, (struct answer_item){ .size = (uint32_t)bytes.len, .code = (uint16_t)code }, cause, bytes, true);
}

static size_t unread(const struct conn *c)
{
	return conn_queued(c) + (c->traffic->calls ? c->traffic->calls->bytes.len + c->traffic->calls->answers.len : 0);
}

static void give_credit(struct shard *s, struct chore *chore)
{
	struct live_call *call = CONTAINER_OF(chore, struct live_call, credit);
	struct conn *holder = call->holder->session->conn;
	if (unread(call->caller->conn) > s->config.out_buffer_soft) {
		conn_await_room(call->caller->conn, chore);
		return;
	}
	s->answer.kind = FRAME_CALL_CREDIT;
	s->answer.call_credit = (struct msg_call_credit){ call->id, call->owed };
	msg_encode(conn_out(holder), &s->answer, 0, NULL, 0);
	conn_touch(holder);
	call->owed = 0;
}

void call_pass_on(struct shard *s, struct live_call *call, struct answer_item item, struct span bytes, bool last)
{
	if (unread(call->caller->conn) + bytes.len > s->config.out_buffer_max - s->config.out_buffer_max / 8) {
		call_tell_holder(call);
		end_because(s, call, ERR_RESOURCE_EXHAUSTED, cause_of_limit(REFUSED_conn_out_max),
			    "replies arrive faster than this client reads them (conn_out_max)");
		return;
	}
	call_answer(s, call, item, bytes, last);
	if (last || !(call->holder->session->features & FEATURE_CALL_CREDIT))
		return;
	if (!call->credit.step)
		chore_begin(&call->credit, call->caller->tenant, give_credit);
	call->owed += item.size + CALL_PART_COST;
	if (call->owed >= CALL_WINDOW / 4)
		chore_wake(&call->credit);
}

void call_end(struct shard *s, struct live_call *call, enum err code, const char *text)
{
	end_because(s, call, code, no_cause(), text);
}

void call_tell_holder(struct live_call *call)
{
	struct conn *c = call->holder ? call->holder->session->conn : NULL;
	if (!c || c->closing)
		return;
	buf_append(&calls_of(c)->cancels, &call->id, sizeof call->id);
	conn_touch(c);
}

void call_tell_in_transit(struct live_call *call)
{
	answer_put(call->caller->conn, &(struct answer_item){ .call = call->number, .more = ANSWER_IN_TRANSIT }, span_str(""));
}

void call_timed_out(struct shard *s, struct timer *t)
{
	struct live_call *call = CONTAINER_OF(t, struct live_call, timer);
	if (s->clock.now_ms < call->deadline_ms) {
		timer_set(s, t, call_transit_look(call));
		return;
	}

	const uint64_t left_ms = call_transit_left_ms(call);
	if (left_ms > 0) {
		call->deadline_ms = s->clock.now_ms + left_ms;
		timer_set(s, t, call->deadline_ms);
		call_tell_in_transit(call);
		return;
	}

	call_tell_holder(call);
	s->counters.calls_timeout_total++;
	call_end(s, call, ERR_TIMEOUT, call->holder ? "no reply before the deadline" : "no worker became free before the deadline");
}
