/* wire/msg/msg_flow.h: the FlowLimit table: an exception to a queue's per-key limits, or the state of one flow key. */
#pragma once

#include "wire/base/err.h"
#include "wire/base/span.h"

enum {
	FLOW_KEY_BYTES = 255,      /* of a flow key and of a pattern */
	FLOW_WEIGHT_MAX = 1000,
	FLOW_EXCEPTIONS_MAX = 1000, /* of one queue */
	FLOW_PREFIXES_MAX = 64,     /* of those, patterns that end in a star */
	FLOW_PERIOD_MIN_MS = 1000, FLOW_PERIOD_MAX_MS = 86400000,
	FLOW_PAUSE_MAX_MS = 86400000,
};
#define FLOW_UNTIL_RESUMED_MS 253402214400000ull /* 9999-12-31: the end of an operator's pause */

/* In an exception, -1 inherits the value from the next less specific pattern, or from the queue. 0 is no limit, or the default burst. */
struct flow_limit {
	struct span pattern; /* a key, or a prefix and a star */
	int32_t concurrency, rate, rate_period_ms, rate_burst, weight;
	/* Only in replies. If is_key is set, `pattern` is a key that is in use, and the values above are those that apply to it. */
	bool is_key;
	uint8_t held; /* enum why_kind: the limit of this key that holds its waiting tasks; WHY_NONE if there is none */
	uint64_t running, waiting, paused_until_ms;
};
#define FLOW_LIMIT_UNSET ((struct flow_limit){ .concurrency = -1, .rate = -1, .rate_period_ms = -1, .rate_burst = -1, .weight = -1 })

/* Appends the bytes of a FlowLimit. */
void flow_limit_encode(struct buf *out, const struct flow_limit *limit);
/* Verifies and reads them; `out` borrows from `bytes`. Returns ERR_MALFORMED with the cause in `text`. */
enum err flow_limit_decode(struct span bytes, struct flow_limit *out, char text[128]) MUST_CHECK;
