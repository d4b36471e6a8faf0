/* broker/tasks/flow/exceptions.c: the exceptions to a queue's per-key limits, and which limits apply to a key.
 *
 * Concurrency, rate and weight are each taken from the most specific pattern that sets them: an exact key, then the longest prefix. */
#include "state.h"

#include "broker/refusals/refuse.h"
#include "broker/tasks/limits/limits.h"

enum { EXCEPTIONS_MAX = 100000 /* of all queues */, SECTION_VERSION = 1 };

static struct span pattern_of(const struct exception *e)
{
	return span_of(e->pattern, e->stored.pattern_size);
}

static bool is_prefix(struct span pattern)
{
	return pattern.len > 0 && pattern.data[pattern.len - 1] == '*';
}

/* Exact keys come before prefixes, each in byte order. */
static int compare(struct span a, struct span b)
{
	if (is_prefix(a) != is_prefix(b))
		return is_prefix(a) - is_prefix(b);

	const int order = memcmp(a.data, b.data, MIN_OF(a.len, b.len));
	return order ? order : (a.len > b.len) - (a.len < b.len);
}

/* The exception with this pattern, or NULL. *index is where it is, or where it belongs. `fq` may be NULL. */
static struct exception *find(const struct flow_queue *fq, struct span pattern, uint32_t *index)
{
	uint32_t low = 0;
	uint32_t high = fq ? fq->exception_count : 0;
	while (low < high) {
		*index = low + (high - low) / 2;
		int order = compare(pattern_of(fq->exceptions[*index]), pattern);
		if (order == 0)
			return fq->exceptions[*index];
		if (order < 0)
			low = *index + 1;
		else
			high = *index;
	}
	*index = low;
	return NULL;
}

/* ---- the limits of a key ---- */

static struct bucket_limit rate_limit(int64_t rate, int64_t period_ms, int64_t burst)
{
	if (rate <= 0)
		return (struct bucket_limit){ 0, 0, 0 };
	period_ms = period_ms > 0 ? period_ms : FLOW_PERIOD_MIN_MS;
	return (struct bucket_limit){ (uint32_t)rate, (uint32_t)period_ms, (uint32_t)(burst > 0 ? burst : rate) };
}

struct lookup {
	struct key_limits limits;
	size_t concurrency, rate, weight; /* how specific the pattern was that set each */
};

static void take(struct lookup *l, const struct rec_flow_exception *e, size_t specific)
{
	if (e->concurrency >= 0 && specific > l->concurrency) {
		l->limits.concurrency = (uint32_t)e->concurrency;
		l->concurrency = specific;
	}
	if (e->rate >= 0 && specific > l->rate) {
		l->limits.rate = rate_limit(e->rate, e->period_ms, e->burst);
		l->rate = specific;
	}
	if (e->weight > 0 && specific > l->weight) {
		l->limits.weight = (uint32_t)e->weight;
		l->weight = specific;
	}
}

struct key_limits limits_of(const struct queue *q, struct span key)
{
	const struct queue_settings *s = &q->settings;
	const struct flow_queue *fq = q->flow;
	if (key.len == 0) { /* the limits of the queue itself */
		const struct bucket_limit rate = rate_limit(s->rate, s->rate_period_ms, s->rate_burst);
		return (struct key_limits){ (uint32_t)s->concurrency, 1, rate };
	}

	const struct bucket_limit key_rate = rate_limit(s->key_rate, s->key_rate_period_ms, s->key_rate_burst);
	struct lookup l = { .limits = { (uint32_t)s->key_concurrency, 1, key_rate } };

	uint32_t index;
	const struct exception *exact = is_prefix(key) ? NULL : find(fq, key, &index);
	if (exact)
		take(&l, &exact->stored, SIZE_MAX);

	/* The prefixes are at the end of the list. The size of each includes its star. */
	for (uint32_t i = 1; fq && i <= fq->prefix_count; i++) {
		const struct exception *e = fq->exceptions[fq->exception_count - i];
		size_t size = e->stored.pattern_size;
		if (key.len >= size - 1 && memcmp(e->pattern, key.data, size - 1) == 0)
			take(&l, &e->stored, size);
	}
	return l.limits;
}

/* ---- changes ---- */

static struct rec_flow_exception stored_form(uint32_t queue, const struct flow_limit *l)
{
	const bool lacks_period = l->rate > 0 && l->rate_period_ms == -1;
	return (struct rec_flow_exception){
		.version = REC_VERSION, .pattern_size = (uint16_t)MIN_OF(l->pattern.len, (size_t)UINT16_MAX), .queue = queue,
		.concurrency = l->concurrency, .rate = l->rate, .weight = l->weight,
		.period_ms = lacks_period ? FLOW_PERIOD_MIN_MS : l->rate_period_ms,
		.burst = l->rate_burst == 0 ? -1 : l->rate_burst,
	};
}

static bool removes(const struct rec_flow_exception *e)
{
	return e->concurrency < 0 && e->rate < 0 && e->weight < 0;
}

static bool pattern_ok(struct span pattern)
{
	if (pattern.len == 0 || pattern.len > FLOW_KEY_BYTES)
		return false;

	for (size_t i = 0; i < pattern.len; i++) {
		const bool is_control = pattern.data[i] < ' ' || pattern.data[i] == 0x7f;
		const bool is_inner_star = pattern.data[i] == '*' && i + 1 < pattern.len;
		if (is_control || is_inner_star)
			return false;
	}
	return true;
}

/* What is wrong with it, or NULL. */
static const char *problem(const struct rec_flow_exception *e, struct span pattern)
{
	if (!pattern_ok(pattern))
		return "invalid pattern: use a flow key of 1 to 255 bytes without control characters; "
		       "only its last character can be *";

	/* -1 means that the value is not set. */
	if (e->concurrency < -1 || e->rate < -1 || e->burst < -1)
		return "a limit cannot be negative";
	if (e->rate > 0 && (e->period_ms < FLOW_PERIOD_MIN_MS || e->period_ms > FLOW_PERIOD_MAX_MS))
		return "the period of a rate must be between 1 second and 1 day";
	if (e->rate <= 0 && e->burst > 0)
		return "a burst needs a rate in the same exception";
	if (e->rate < 0 && e->period_ms != -1)
		return "a period needs a rate in the same exception";
	if (e->weight != -1 && (e->weight < 1 || e->weight > FLOW_WEIGHT_MAX))
		return "the weight must be between 1 and 1000";
	return NULL;
}

static bool has_room(const struct flow_queue *fq, struct span pattern)
{
	if (!fq)
		return true;
	if (fq->exception_count >= FLOW_EXCEPTIONS_MAX)
		return false;
	return !is_prefix(pattern) || fq->prefix_count < FLOW_PREFIXES_MAX;
}

static enum err check(const struct tasks *t, const struct rec_flow_exception *e, struct span pattern, char text[256])
{
	const struct flow_queue *fq = t->queues[e->queue - 1]->flow;
	const char *wrong = problem(e, pattern);
	if (wrong) {
		(void)snprintf(text, 256, "%s", wrong);
		return ERR_INVALID_INPUT;
	}
	if (!tasks_may_write(t, FORMAT_FLOW)) {
		(void)snprintf(text, 256, "limits for flow keys need version 0.3.0 on every node of the cluster; "
					  "finish the upgrade first");
		return ERR_UNSUPPORTED;
	}

	/* No limit on their number applies to replacing or removing an exception. */
	uint32_t index;
	if (find(fq, pattern, &index))
		return ERR_OK;
	if (removes(e)) {
		(void)snprintf(text, 256, "the queue has no exception for \"%.*s\"",
			       (int)MIN_OF(pattern.len, (size_t)200), pattern.data);
		return ERR_NOT_FOUND;
	}

	if (has_room(fq, pattern) && (!t->flow || t->flow->exceptions < EXCEPTIONS_MAX))
		return ERR_OK;
	(void)snprintf(text, 256,
		       "too many exceptions: a queue can have %d, of which %d can end in *, and all queues together %d",
		       FLOW_EXCEPTIONS_MAX, FLOW_PREFIXES_MAX, EXCEPTIONS_MAX);
	return ERR_RESOURCE_EXHAUSTED;
}

void flow_limit_uses(const struct tasks *t, struct limit_uses *out)
{
	const struct flow *f = t->flow;

	/* Each is the count of the queue that has the most. */
	uint32_t exceptions = 0;
	uint32_t prefixes = 0;
	for (uint32_t i = 0; f && f->exceptions > 0 && i < t->queue_count; i++) {
		const struct flow_queue *fq = t->queues[i] ? t->queues[i]->flow : NULL;
		exceptions = MAX_OF(exceptions, fq ? fq->exception_count : 0);
		prefixes = MAX_OF(prefixes, fq ? fq->prefix_count : 0);
	}

	limit_note(out, USE_flow_keys, f ? f->units / KEY_UNITS : 0, UNITS_MAX / KEY_UNITS,
		   f ? tenants_most(t, &f->portions) / KEY_UNITS : 0);
	limit_note(out, USE_flow_exceptions, f ? f->exceptions : 0, EXCEPTIONS_MAX, 0);
	limit_note(out, USE_queue_exceptions, exceptions, FLOW_EXCEPTIONS_MAX, 0);
	limit_note(out, USE_queue_prefixes, prefixes, FLOW_PREFIXES_MAX, 0);
}

enum err flow_propose_exception(struct tasks *t, struct log *log, struct span queue, const struct flow_limit *limit, uint32_t *records,
				char text[256])
{
	const struct rec_flow_exception rec = stored_form(queue_lookup(t, queue), limit);
	uint64_t addr;
	*records = 0;
	if (rec.queue == 0) {
		(void)snprintf(text, 256, "queue \"%.*s\" not found", (int)MIN_OF(queue.len, (size_t)200),
			       queue.len ? (const char *)queue.data : "");
		return ERR_NOT_FOUND;
	}

	enum err e = check(t, &rec, limit->pattern, text);
	if (e != ERR_OK)
		return e;

	uint8_t *body = log_append(log, REC_FLOW_EXCEPTION, sizeof rec + rec.pattern_size, &addr);
	if (!body)
		return refuse_batch_full(text);

	memcpy(body, &rec, sizeof rec);
	memcpy(body + sizeof rec, limit->pattern.data, rec.pattern_size);
	*records = 1;
	return ERR_OK;
}

static void resize_list(struct tasks *t, struct flow_queue *fq, uint32_t count)
{
	fq->exceptions = mem_resize(t, fq->exceptions, fq->exception_count * sizeof(struct exception *),
				    count * sizeof(struct exception *));
	t->flow->exceptions += (uint64_t)count - fq->exception_count;
	fq->exception_count = count;
}

static void remove_at(struct tasks *t, struct flow_queue *fq, uint32_t index)
{
	struct exception *e = fq->exceptions[index];
	fq->prefix_count -= is_prefix(pattern_of(e));
	(void)mem_resize(t, e, sizeof *e + e->stored.pattern_size, 0);
	memmove(&fq->exceptions[index], &fq->exceptions[index + 1],
		(fq->exception_count - index - 1) * sizeof(struct exception *));
	resize_list(t, fq, fq->exception_count - 1);
}

/* Returns false if the queue has no room for it. */
static bool change(struct tasks *t, const struct rec_flow_exception *stored, struct span pattern)
{
	struct flow_queue *fq = flow_queue_get(t, stored->queue);
	uint32_t index;
	if (find(fq, pattern, &index))
		remove_at(t, fq, index);
	if (removes(stored))
		return true;
	if (!has_room(fq, pattern))
		return false;

	resize_list(t, fq, fq->exception_count + 1);
	memmove(&fq->exceptions[index + 1], &fq->exceptions[index],
		(fq->exception_count - index - 1) * sizeof(struct exception *));

	struct exception *e = mem_resize(t, NULL, 0, sizeof *e + pattern.len);
	fq->exceptions[index] = e;
	e->stored = *stored;
	memcpy(e->pattern, pattern.data, pattern.len);
	fq->prefix_count += is_prefix(pattern);
	return true;
}

static bool read_exception(struct reader *r, struct rec_flow_exception *stored, struct span *pattern)
{
	read_into(r, stored, sizeof *stored);
	*pattern = read_bytes(r, r->failed ? 0 : stored->pattern_size);
	return !r->failed && stored->version == REC_VERSION && !problem(stored, *pattern);
}

void apply_flow_exception(struct tasks *t, const struct log_record *record, struct applied *out)
{
	struct reader r = { .rest = record->body };
	struct rec_flow_exception stored;
	struct span pattern;
	bool valid = read_exception(&r, &stored, &pattern);
	ENSURE(valid);

	struct queue *q = queue_applied(t, stored.queue);
	out->origin = APPLIED_ADMIN;
	out->affected = q && change(t, &stored, pattern);
	if (!q) {
		out->code = ERR_NOT_FOUND;
		return;
	}

	out->code = out->affected ? ERR_OK : ERR_RESOURCE_EXHAUSTED;
	q->casual = false;
	flow_settings_changed(t, stored.queue);
}

void exceptions_free(struct tasks *t, struct flow_queue *fq)
{
	while (fq->exception_count > 0)
		remove_at(t, fq, fq->exception_count - 1);
}

/* ---- reading ---- */

bool flow_exception_at(const struct tasks *t, uint32_t queue, uint32_t index, struct flow_limit *out)
{
	const struct flow_queue *fq = t->queues[queue - 1]->flow;
	if (!fq || index >= fq->exception_count)
		return false;

	const struct rec_flow_exception *e = &fq->exceptions[index]->stored;
	*out = (struct flow_limit){
		.pattern = pattern_of(fq->exceptions[index]), .concurrency = e->concurrency, .weight = e->weight,
		.rate = e->rate, .rate_period_ms = e->period_ms, .rate_burst = e->burst,
	};
	return true;
}

bool flow_has_exception(const struct tasks *t, uint32_t queue, const struct flow_limit *limit)
{
	if (limit->pattern.len == 0)
		return false;

	const struct rec_flow_exception asked = stored_form(queue, limit);
	uint32_t index;
	const struct exception *e = find(t->queues[queue - 1]->flow, limit->pattern, &index);
	return e && memcmp(&e->stored, &asked, sizeof asked) == 0;
}

/* ---- the checkpoint: u64 version, then the body of each exception's record, padded to 8 ---- */

bool flow_has_exceptions(const struct tasks *t)
{
	return t->flow && t->flow->exceptions > 0;
}

void flow_exceptions_put(const struct tasks *t, struct buf *out)
{
	const uint64_t version = SECTION_VERSION;
	const uint64_t zero = 0;
	buf_append(out, &version, sizeof version);
	for (uint32_t i = 0; i < t->queue_count; i++) {
		const struct flow_queue *fq = t->queues[i]->flow;
		for (uint32_t k = 0; fq && k < fq->exception_count; k++) {
			const struct exception *e = fq->exceptions[k];
			buf_append(out, &e->stored, sizeof e->stored);
			buf_append(out, e->pattern, e->stored.pattern_size);
			buf_append(out, &zero, align_up(e->stored.pattern_size, 8) - e->stored.pattern_size);
		}
	}
}

enum err flow_exceptions_get(struct tasks *t, struct span section, char text[256])
{
	struct reader r = { .rest = section };
	bool ok = read_u64(&r) == SECTION_VERSION;
	while (ok && r.rest.len > 0) {
		struct rec_flow_exception stored;
		struct span pattern;
		ok = read_exception(&r, &stored, &pattern) && queue_applied(t, stored.queue) &&
		     change(t, &stored, pattern);
		(void)read_bytes(&r, align_up(pattern.len, 8) - pattern.len);
	}

	if (ok && !r.failed)
		return ERR_OK;
	(void)snprintf(text, 256, "the checkpoint's section of flow key exceptions is invalid at byte %zu",
		       section.len - r.rest.len);
	return ERR_DAMAGED;
}
