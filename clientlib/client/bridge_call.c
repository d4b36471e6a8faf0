/* clientlib/client/bridge_call.c: calls that cross a bridge. In the flow: INVOKE at `to` -> CALL at `from` to the address of the entry ->
 * ANSWER -> ANSWER.
 *
 * 1. A call that came is answered once: by what comes back, or because one of the connections is lost, or the bridge is full.
 * 2. What nobody waits for any more (cancelled, the caller's connection lost) is cancelled over there, too.
 * 3. It is asked once: where its fate is not known the answer is NOT_DELIVERED, with words that say so.
 * 4. A default deadline stays one. The broker over there enforces it, so the caller's broker is told that the call is in transit. */
#include "bridge_impl.h"
#include "holder_impl.h"

enum { TELL_MIN_MS = 50 };

static int64_t next_tell_ms(const struct passing *p)
{
	return client_now(p->bridge->from) + MAX_OF(p->call->info.deadline_ms / 2, (uint32_t)TELL_MIN_MS);
}

static void passing_free(struct passing *p)
{
	*p->link = p->next;
	if (p->next)
		p->next->link = p->link;
	free(p);
}

static void refuse(struct hlk_call *call, int code, const char *text)
{
	const struct hlk_answer a = { .code = code, .data = text, .size = strlen(text) };
	(void)holder_answer(call, &a);
}

/* True: the answer went as it is. */
static bool pass_back(struct hlk_bridge *b, struct hlk_call *call, const struct hlk_answer *answer)
{
	if (answer->kind == HLK_BLOB) {
		refuse(call, HLK_TOO_BIG, "the reply is a blob on the other broker, and cannot cross a bridge");
		return false;
	}
	if (bridge_backlog(b->to) > BRIDGE_BACKLOG) {
		refuse(call, HLK_RESOURCE_EXHAUSTED, "the bridge's send buffer is full");
		return false;
	}
	if (holder_answer(call, answer) != HLK_TOO_BIG)
		return true;
	refuse(call, HLK_TOO_BIG, b->to->error.text);
	return false;
}

static void answered(struct hlk *from, const struct hlk_answer *answer, void *ctx)
{
	struct passing *p = ctx;
	struct hlk_bridge *b = p->bridge;
	struct hlk_call *call = p->call;
	bool more = answer->more, lost = answer->code == HLK_NETWORK || answer->code == HLK_CLOSED;
	if (!more)
		passing_free(p);
	if (!call)
		return;
	if (lost)
		refuse(call, HLK_NOT_DELIVERED, "the bridge lost its connection to the worker; the call may have run");
	else if (pass_back(b, call, answer) || !more)
		return;
	if (!more)
		return;
	p->call = NULL; /* it has its answer: no parts any more */
	(void)hlk_call_cancel(from, p->number);
}

void passing_begin(struct hlk *to, struct hlk_call *call, void *bridge)
{
	struct hlk_bridge *b = bridge;
	const struct hlk_call_info *info = hlk_call_info(call);
	const struct mirror *m = mirror_of(b, info->entry);
	(void)to;
	if (!m || !net_ready(b->from)) {
		refuse(call, HLK_NOT_DELIVERED, "the bridge lost its connection to the worker");
		return;
	}
	if (info->kind == HLK_BLOB) {
		refuse(call, HLK_TOO_BIG, "a payload of more than 64 MiB cannot cross a bridge");
		return;
	}
	if (bridge_backlog(b->from) > BRIDGE_BACKLOG) {
		refuse(call, HLK_RESOURCE_EXHAUSTED, "the bridge's send buffer is full");
		return;
	}
	struct passing *p = calloc(1, sizeof *p);
	ENSURE(p != NULL);
	*p = (struct passing){ .bridge = b, .call = call, .next = b->passing, .link = &b->passing };
	if (p->next)
		p->next->link = &p->next;
	b->passing = p;
	hlk_call_set_ctx(call, p);
	const struct hlk_call_options o = {
		.address = m->address, .type = info->type, .deadline_ms = MAX_OF(info->deadline_ms, 1u), .stream = info->stream,
		.trace = info->trace, .correlation = info->correlation, .headers = info->headers, .header_count = info->header_count,
		.fingerprint = info->fingerprint };
	struct hlk_payload payload; /* inline, what was fetched, too; or a reference */
	int code = hlk_payload_of(b->from, info->kind, info->payload, info->size, &payload);
	p->tell_ms = call->default_deadline ? next_tell_ms(p) : 0;
	b->from->caller.passes_default = call->default_deadline;
	if (code == HLK_OK)
		code = hlk_call_payload(b->from, &o, &payload, answered, p, &p->number);
	b->from->caller.passes_default = false;
	if (code == HLK_OK) {
		b->counts.calls_total++;
		return;
	}
	passing_free(p);
	refuse(call, code, b->from->error.text);
}

/* Its holder here, which is us, owes an answer all the same: it goes nowhere, and frees the call. */
static void cancel(struct passing *p)
{
	struct hlk_call *call = p->call;
	p->call = NULL;
	refuse(call, HLK_CANCELLED, "");
	(void)hlk_call_cancel(p->bridge->from, p->number); /* ends in answered() */
}

void passing_cancelled(struct hlk *to, struct hlk_call *call, void *bridge)
{
	(void)to;
	(void)bridge;
	cancel(hlk_call_ctx(call));
}

static void tell_if_due(struct passing *p)
{
	struct hlk *from = p->bridge->from;
	if (from->now_ms >= p->tell_ms) {
		holder_tell_in_transit(p->call);
		p->tell_ms = next_tell_ms(p);
		client_touch(from); /* for its timer */
	}

	if (from->guest.due_ms == 0 || p->tell_ms < from->guest.due_ms)
		from->guest.due_ms = p->tell_ms;
}

void passing_step(struct hlk_bridge *b)
{
	b->from->guest.due_ms = 0;
	for (struct passing *p = b->passing, *next; p; p = next) {
		next = p->next;
		if (p->call && !hlk_call_wanted(p->call))
			cancel(p);
		else if (p->call && p->tell_ms != 0)
			tell_if_due(p);
	}
}

void passing_end(struct hlk_bridge *b)
{
	b->from->guest.due_ms = 0;
	while (b->passing) {
		struct passing *p = b->passing;
		struct hlk_call *call = p->call;
		p->call = NULL;
		if (call)
			refuse(call, HLK_NOT_DELIVERED, "the bridge was closed; the call may have run");
		(void)hlk_call_cancel(b->from, p->number);
	}
}
