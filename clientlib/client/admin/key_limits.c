/* clientlib/client/admin/key_limits.c: exceptions to a queue's per-key limits, and the state of its flow keys.
 *
 * On the wire -1 inherits a value and 0 removes a limit. The public struct has them the other way round, so that a field that a program
 * leaves out is inherited. */
#include "clientlib/client/client.h"

#include "wire/msg/msg_flow.h"

static const char *text_of(struct span s)
{
	return s.data ? (const char *)s.data : ""; /* strings of a verified FlatBuffer end in a zero byte */
}

static int32_t to_wire(int64_t value)
{
	return value == 0 ? -1 : value == HLK_UNLIMITED ? 0 : (int32_t)value;
}

static int64_t from_wire(int32_t value)
{
	return value < 0 ? 0 : value == 0 ? HLK_UNLIMITED : value;
}

static int send_limit(struct hlk *c, const char *queue, const struct flow_limit *limit)
{
	struct buf spec = { NULL, 0, 0 };
	if (limit->pattern.len > FLOW_KEY_BYTES)
		return error_set(c, HLK_TOO_BIG, "the pattern is longer than %d bytes", FLOW_KEY_BYTES);
	flow_limit_encode(&spec, limit);
	const struct msg_request request = { .verb = VERB_QUEUE_LIMIT, .name = span_str(queue), .spec = buf_span(&spec) };
	int code = admin_ask(c, &request, false, "queue limit", NULL, NULL);
	buf_free(&spec);
	return code;
}

int hlk_queue_limit(struct hlk *c, const char *queue, const struct hlk_key_limit *l)
{
	const struct { const char *name; int64_t value, min; } fields[] = {
		{ "concurrency", l->concurrency, HLK_UNLIMITED }, { "rate", l->rate, HLK_UNLIMITED }, { "rate_period_ms", l->rate_period_ms, 0 },
		{ "burst", l->burst, 0 }, { "weight", l->weight, 0 },
	};
	bool any = false;
	for (size_t i = 0; i < COUNT_OF(fields); i++) {
		if (fields[i].value < fields[i].min || fields[i].value > INT32_MAX)
			return error_set(c, HLK_INVALID_INPUT, "%s %lld is out of range", fields[i].name, (long long)fields[i].value);
		any = any || fields[i].value != 0;
	}
	if (!any)
		return error_set(c, HLK_INVALID_INPUT, "an exception needs a concurrency, a rate or a weight");
	const struct flow_limit limit = {
		.pattern = span_str(l->pattern), .concurrency = to_wire(l->concurrency), .rate = to_wire(l->rate),
		.rate_period_ms = to_wire(l->rate_period_ms), .rate_burst = to_wire(l->burst), .weight = to_wire(l->weight),
	};
	return send_limit(c, queue, &limit);
}

int hlk_queue_unlimit(struct hlk *c, const char *queue, const char *pattern)
{
	struct flow_limit limit = FLOW_LIMIT_UNSET;
	limit.pattern = span_str(pattern);
	return send_limit(c, queue, &limit);
}

int hlk_queue_pause_key(struct hlk *c, const char *queue, const char *flow_key, bool paused)
{
	const struct msg_request request = { .verb = paused ? VERB_QUEUE_PAUSE_KEY : VERB_QUEUE_RESUME_KEY, .name = span_str(queue),
					     .flow_key = span_str(flow_key) };
	if (request.flow_key.len > FLOW_KEY_BYTES)
		return error_set(c, HLK_TOO_BIG, "the flow key is longer than %d bytes", FLOW_KEY_BYTES);
	return admin_ask(c, &request, false, paused ? "queue pause-key" : "queue resume-key", NULL, NULL);
}

struct rows { hlk_key_limit_fn *exception; hlk_key_fn *key; void *ctx; bool malformed; };

static uint64_t positive(int32_t value)
{
	return (uint64_t)MAX_OF(value, 0);
}

static void take_rows(struct hlk *c, const struct msg_reply *m, void *arg)
{
	struct rows *rows = arg;
	(void)c;
	for (uint32_t i = 0; i < m->spec_count; i++) {
		struct flow_limit l;
		char text[128];
		if (flow_limit_decode(msg_reply_spec(m, i), &l, text) != ERR_OK) {
			rows->malformed = true;
		} else if (l.is_key && rows->key) {
			const struct hlk_key_row row = {
				.key = text_of(l.pattern), .held = l.held ? why_kind_name(l.held) : "", .running = l.running, .waiting = l.waiting,
				.paused_until_ms = l.paused_until_ms, .concurrency = positive(l.concurrency), .rate = positive(l.rate),
				.rate_period_ms = positive(l.rate_period_ms), .burst = positive(l.rate_burst), .weight = positive(l.weight),
			};
			rows->key(&row, rows->ctx);
		} else if (!l.is_key && rows->exception) {
			const struct hlk_key_limit row = {
				.pattern = text_of(l.pattern), .concurrency = from_wire(l.concurrency), .rate = from_wire(l.rate),
				.rate_period_ms = l.rate > 0 ? MAX_OF(l.rate_period_ms, FLOW_PERIOD_MIN_MS) : 0,
				.burst = MAX_OF(l.rate_burst, 0), .weight = MAX_OF(l.weight, 0),
			};
			rows->exception(&row, rows->ctx);
		}
	}
}

static int ask_rows(struct hlk *c, const struct msg_request *request, struct rows rows, const char *what)
{
	int code = admin_ask(c, request, true, what, take_rows, &rows);
	return code == HLK_OK && rows.malformed ? error_set(c, HLK_MALFORMED, "the broker's reply to %s is malformed", what) : code;
}

int hlk_queue_limits(struct hlk *c, const char *queue, hlk_key_limit_fn *each, void *ctx)
{
	const struct msg_request request = { .verb = VERB_QUEUE_LIMITS, .name = span_str(queue), .limit = 0 };
	return ask_rows(c, &request, (struct rows){ .exception = each, .ctx = ctx }, "queue limits");
}

int hlk_queue_keys(struct hlk *c, const char *queue, const char *key, uint32_t limit, hlk_key_fn *each, void *ctx)
{
	const struct msg_request request = { .verb = VERB_QUEUE_LIMITS, .name = span_str(queue), .flow_key = span_str(key),
					     .limit = limit ? limit : 100 };
	if (key && (request.flow_key.len == 0 || request.flow_key.len > FLOW_KEY_BYTES))
		return error_set(c, HLK_INVALID_INPUT, "a flow key has 1 to %d bytes", FLOW_KEY_BYTES);
	return ask_rows(c, &request, (struct rows){ .key = each, .ctx = ctx }, "queue keys");
}
