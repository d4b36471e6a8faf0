/* clientlib/client/submit_wait.c: the blocking forms of a submission. In the flow: hlk_submit_wait -> producer.c -> its confirm.
 *
 * 1. When a call returns, its submission is resolved: confirmed, refused or withdrawn (outcome.h).
 * 2. After an unknown outcome the client keeps a copy of the submission. A repeat sends it under the same sequence number, so the broker
 *    recognizes it. That is possible until another submission takes a number, whose frame lets the broker forget this one. */
#include "blob_impl.h"

struct submission {
	struct hlk_head *head;
	enum hlk_payload_kind kind;
	struct span bytes; /* the payload, or its encoded reference */
	const char *type;
};

/* Owns all that `submission` refers to. */
struct repeatable {
	struct submission submission;
	uint64_t seq;
	char type[LIMIT_NAME_BYTES + 1];
	uint8_t bytes[];
};

struct waited { bool done; struct hlk_confirmed confirmed; uint64_t seq; char text[MAP_ERROR_TEXT]; struct kept_cause cause; };

void submit_wait_confirmed(struct hlk *c, const struct hlk_confirmed *confirmed, void *ctx)
{
	struct waited *w = ctx;
	w->done = true;
	w->confirmed = *confirmed;
	w->seq = c->producer.failed_seq;
	if (confirmed->code != HLK_OK)
		cause_keep(&w->cause, cause_named(confirmed->reason, confirmed->subject));
	(void)snprintf(w->text, sizeof w->text, "%s", c->producer.failed_cause && confirmed->code ? c->producer.failed_cause : "");
}

static void repeatable_free(struct repeatable *r)
{
	if (r)
		hlk_head_free(r->submission.head);
	free(r);
}

void submit_wait_close(struct hlk *c)
{
	repeatable_free(c->producer.repeatable);
	c->producer.repeatable = NULL;
}

/* `s` may be the copy that is kept now. */
static void keep_for_repeat(struct hlk *c, const struct submission *s, uint64_t seq)
{
	struct repeatable *r = malloc(sizeof *r + s->bytes.len);
	ENSURE(r != NULL);
	r->submission = (struct submission){ s->head, s->kind, { r->bytes, s->bytes.len }, r->type };
	r->seq = seq;
	(void)snprintf(r->type, sizeof r->type, "%s", s->type);
	if (s->bytes.len > 0)
		memcpy(r->bytes, s->bytes.data, s->bytes.len);
	atomic_fetch_add(&s->head->refs, 1);
	submit_wait_close(c);
	c->producer.repeatable = r;
}

static int offer(struct hlk *c, const struct submission *s, struct waited *w)
{
	if (s->kind == HLK_INLINE)
		return hlk_submit(c, s->head, s->bytes.data, s->bytes.len, submit_wait_confirmed, w);
	struct buf head = { 0 };
	int code = producer_check(c, s->head, 0);
	if (code != HLK_OK)
		return code;
	spill_task_head(buf_span(&s->head->bytes), (uint8_t)s->kind, &head);
	producer_ready(c, producer_frame(c, s->head, submit_wait_confirmed, w), buf_span(&head), s->bytes);
	buf_free(&head);
	return HLK_OK;
}

/* Offers it under the sequence number `seq` again, if that is still the last one taken. */
static int offer_again(struct hlk *c, const struct submission *s, uint64_t seq, struct waited *w)
{
	struct producer *p = &c->producer;
	if (p->next_seq != seq + 1)
		return error_set(c, HLK_WRONG_STATE, "the submission of \"%s\" cannot be repeated: this client has submitted another task since",
				 s->type);
	p->next_seq = seq;
	p->resolved_below = MIN_OF(p->resolved_below, seq);
	int code = offer(c, s, w);
	if (code == HLK_OK) {
		producer_sent_before(c);
		return HLK_OK;
	}
	p->next_seq = seq + 1;
	p->resolved_below += p->resolved_below == seq;
	return code;
}

/* `repeat_seq`: the sequence number of an earlier attempt whose outcome is unknown, or 0. */
static int submit_and_wait(struct hlk *c, const struct submission *s, uint64_t repeat_seq, int timeout_ms, uint64_t *task_out,
			   bool *duplicate_out)
{
	struct waited w = { .done = false };
	struct transit_timer timer = transit_timer_of_call(c, timeout_ms);
	int code = wait_for_probe(c, &timer);
	while (code == HLK_OK && (code = repeat_seq ? offer_again(c, s, repeat_seq, &w) : offer(c, s, &w)) == HLK_AGAIN)
		code = blob_wait_step(c, 0, &timer);
	if (code != HLK_OK)
		return outcome_error(c, repeat_seq ? OUTCOME_UNKNOWN_TASK : NULL);
	while (!w.done && code == HLK_OK)
		code = blob_wait_step(c, 0, &timer);
	if (!w.done) {
		const struct hlk_error cause = c->error;
		producer_withdraw(c, &w, code, cause.text);
		ENSURE(w.done);
		c->error = cause;
	} else if (w.confirmed.code != HLK_OK) {
		(void)error_set(c, w.confirmed.code, "%s", w.text);
		(void)error_because(c, cause_kept(&w.cause));
	}
	if (w.confirmed.outcome_unknown && !loop_in_callback(c->loop)) /* a handler cannot repeat it */
		keep_for_repeat(c, s, w.seq);
	else
		submit_wait_close(c);
	if (w.confirmed.code != HLK_OK)
		return outcome_error(c, w.confirmed.outcome_unknown ? OUTCOME_UNKNOWN_TASK : NULL);
	c->payload_differs = w.confirmed.payload_differs;
	if (task_out)
		*task_out = w.confirmed.task;
	if (duplicate_out)
		*duplicate_out = w.confirmed.duplicate;
	return HLK_OK;
}

int hlk_submit_wait(struct hlk *c, const struct hlk_submit_options *options, const void *payload, size_t size,
		    int timeout_ms, uint64_t *task_out, bool *duplicate_out)
{
	const struct hlk_payload bytes = { .kind = HLK_INLINE, .size = size, .data = payload };
	return hlk_submit_payload_wait(c, options, &bytes, timeout_ms, task_out, duplicate_out);
}

int hlk_submit_payload_wait(struct hlk *c, const struct hlk_submit_options *options, const struct hlk_payload *payload,
			    int timeout_ms, uint64_t *task_out, bool *duplicate_out)
{
	struct buf reference = { 0 };
	struct submission s = { .kind = payload->kind, .type = options->type };
	int code = client_may_wait(c);
	if (code != HLK_OK)
		return outcome_error(c, NULL);
	submit_wait_close(c);
	c->results.submitted_unkept = c->results.submitted_unkept || options->retention_ms == 0;
	s.head = head_apart(hlk_head_new(options, &c->error));
	if (s.head && (s.kind == HLK_INLINE || spill_encode(c, payload, "submit", &reference))) {
		s.bytes = s.kind == HLK_INLINE ? span_of(payload->data, (size_t)payload->size) : buf_span(&reference);
		code = submit_and_wait(c, &s, 0, timeout_ms, task_out, duplicate_out);
	} else {
		code = outcome_error(c, NULL);
	}
	hlk_head_free(s.head);
	buf_free(&reference);
	return code;
}

int hlk_submit_repeat_wait(struct hlk *c, int timeout_ms, uint64_t *task_out, bool *duplicate_out)
{
	const struct repeatable *r = c->producer.repeatable;
	if (loop_in_callback(c->loop))
		return error_set(c, HLK_WRONG_STATE, "a callback cannot repeat a submission; submit it again with the same options.key");
	if (!r)
		return error_set(c, HLK_WRONG_STATE, "nothing to repeat: the outcome of the last blocking submission is known");
	if (client_may_block(c) != HLK_OK)
		return outcome_error(c, OUTCOME_UNKNOWN_TASK);
	return submit_and_wait(c, &r->submission, r->seq, timeout_ms, task_out, duplicate_out);
}
