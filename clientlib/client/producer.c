/* clientlib/client/producer.c: submissions, from the call to the confirm. In the flow: hlk_submit -> PRODUCER -> link.out, and
 * CONFIRMS -> PRODUCER -> callback.
 *
 * 1. A task has a sequence number of this producer from the moment hlk_submit takes it; its bytes, head and number never
 *    change, and they are sent in every connection until there is an answer. The broker tells repeats by the number.
 *    A task that was refused or withdrawn is in no later connection, even if others of its frame are.
 * 2. Every callback runs exactly once: `resolved` of its slot is set before it is called.
 * 3. A frame goes to the connection when that has room for it and not before: most of it then goes from here to the socket. Until then
 *    what else the client has to say overtakes it.
 * 4. But not reports: a task must not be over while what its handler has submitted is still here. Only for parts of a task, which are
 *    refused once it is not held any more, its end also waits for uploads (5).
 * 5. What is too big for a frame goes up first (producer_spill.c); its frame keeps its place, and those behind it wait.
 *    A large inline payload waits in the same way while LARGE_SENT_MAX others have no answer, so that they cannot clog the connection.
 *    Its queue may still want it as a blob. So it counts in held_count until its answer, and what could overtake it then waits for that.
 * 6. next_seq - resolved_below never exceeds the window, so a slot is free when its number comes round. */
#include "blob_impl.h"

#include "flow_options.h"
#include "producer_large.h"
#include "wire/msg/receipt.h"
#include "wire/msg/submit_keys.h"

enum { LARGE_SENT_MAX = 2 }; /* one is being written to the log, and the next is ready to follow it */

/* ---- frames ---- */

static struct submit_frame *frame_new(struct producer *p)
{
	struct submit_frame *f = p->spare;
	if (f) {
		struct buf bytes = f->bytes;
		p->spare = f->next;
		p->spare_count--;
		*f = (struct submit_frame){ .bytes = bytes };
		f->bytes.len = 0;
		return f;
	}
	f = calloc(1, sizeof *f);
	ENSURE(f != NULL);
	return f;
}

/* Spare frames for as many as are under way: memory that is given back and asked for again is cleared by the kernel each time. */
static void spares_trim(struct producer *p)
{
	while (p->spare_count > MAX_OF(p->frame_count, 16u)) {
		struct submit_frame *f = p->spare;
		p->spare = f->next;
		p->spare_count--;
		buf_free(&f->bytes);
		free(f);
	}
}

void producer_large_ends(struct hlk *c, struct submit_frame *f)
{
	struct producer *p = &c->producer;

	p->spilled_bytes -= f->large_bytes;
	f->large_bytes = 0;
	if (f->held) {
		p->large_held--;
	} else {
		p->large_sent--;
		p->held_count--;
	}
	c->due = true;
}

static void frame_free(struct hlk *c, struct submit_frame *f)
{
	struct producer *p = &c->producer;
	*(f->prev ? &f->prev->next : &p->first) = f->next;
	*(f->next ? &f->next->prev : &p->last) = f->prev;
	if (p->cursor == f)
		p->cursor = f->next;
	if (p->unsent == f)
		p->unsent = f->next;
	p->frame_count--;
	p->held_count -= f->held;
	if (f->large_bytes > 0)
		producer_large_ends(c, f);
	producer_spill_free(c, f);
	hlk_head_free(f->head);
	f->head = NULL;
	if (f->bytes.cap > 2 * BATCH_BYTES) {
		buf_free(&f->bytes);
		free(f);
		return;
	}
	f->next = p->spare;
	p->spare = f;
	p->spare_count++;
	spares_trim(p);
}

static bool is_resolved(const struct producer *p, uint64_t seq)
{
	return seq < p->resolved_below || p->resolved[seq & p->mask];
}

/* Appends a frame for each stretch of tasks in `all` that have no answer. */
static void encode_unresolved(const struct producer *p, const struct msg_submit *all, struct span payloads, uint32_t correlation,
			      struct buf *out)
{
	size_t at = 0;
	for (uint32_t from = 0, to = 0; from < all->sizes.count; from = to) {
		const bool resolved = is_resolved(p, all->first_seq + from);
		size_t size = 0;
		for (; to < all->sizes.count && is_resolved(p, all->first_seq + to) == resolved; to++)
			size += all->sizes.at[to];
		const struct span payload = span_sub(payloads, at, size);
		const size_t begin = out->len;
		struct msg_submit m = *all;
		m.first_seq += from;
		m.sizes = (struct u32s){ all->sizes.at + from, to - from };
		at += size;
		if (resolved)
			continue;
		msg_encode_submit(out, &m, &payload, 1);
		frame_set_correlation(out, begin, correlation);
	}
}

/* Sends only the tasks of a frame that have no answer: one that was reported as refused could be accepted this time. Keys go into the
 * heads, which any broker understands. */
static void queue_unresolved(struct hlk *c, struct submit_frame *f)
{
	struct msg *msg = calloc(1, sizeof *msg);
	struct buf bytes = { 0 };
	struct frame frame;
	size_t used, need;
	char text[128];
	ENSURE(msg != NULL);
	bool decoded = frame_decode(buf_span(&f->bytes), LIMIT_FRAME_BYTES, &frame, &used, &need, text) == ERR_OK &&
		       msg_decode(&frame, msg, text) == ERR_OK;
	if (decoded)
		for (struct submit_parts part = submit_parts_of(&msg->submit, frame.payload); submit_parts_next(&part);)
			encode_unresolved(&c->producer, &part.one, part.payload, f->correlation, &bytes);
	f->end = net_queue(c, buf_span(decoded ? &bytes : &f->bytes)); /* the broker refuses all of a frame that does not decode */
	buf_free(&bytes);
	free(msg);
}

/* Can this broker take the frame with its lists of keys? It refuses the tasks whose records do not fit into one log batch. */
static bool takes_lists(const struct hlk *c, const struct submit_frame *f)
{
	return c->session.features & FEATURE_KEYS &&
	       submit_keys_log_bytes(f->count, f->head->bytes.len, 2 * f->bytes.len) <= c->session.frame_payload_max;
}

static void queue_frame(struct hlk *c, struct submit_frame *f)
{
	f->queued = true;
	if (f->any_failed || (f->keyed && !takes_lists(c, f)))
		queue_unresolved(c, f);
	else
		f->end = net_queue(c, buf_span(&f->bytes));
}

/* Does a task of `head` go to the queue of `before`, without depending on earlier tasks? */
static bool follows_into_same_queue(const struct hlk_head *before, const struct hlk_head *head)
{
	struct task_head first, second;
	char why[128];
	if (task_head_decode(buf_span(&before->bytes), &first, why) != ERR_OK ||
	    task_head_decode(buf_span(&head->bytes), &second, why) != ERR_OK)
		return false;

	const bool is_dependent = head->reach > 0 || second.after_group.len > 0 || second.order_key.len > 0;
	return !is_dependent && span_eq(first.type, second.type) && span_eq(first.queue, second.queue);
}

/* Could the broker accept this frame, and answer the one before it with SPILL? Not if it has to answer both in that way. */
static bool could_overtake(const struct submit_frame *f)
{
	const struct submit_frame *before = f->prev;
	if (!before || before->large_bytes == 0)
		return false;

	const bool shares_its_fate = f->large_bytes >= before->large_bytes && follows_into_same_queue(before->head, f->head);
	return !shares_its_fate;
}

static bool next_is_ready(const struct hlk *c)
{
	const struct submit_frame *f = c->producer.unsent;
	return f && !f->held && !could_overtake(f) && net_ready(c);
}

static void queue_next(struct hlk *c)
{
	struct submit_frame *f = c->producer.unsent;
	c->producer.unsent = f->next;
	queue_frame(c, f);
}

bool producer_more(struct hlk *c)
{
	bool any = false;
	for (; next_is_ready(c) && !net_full(c); any = true)
		queue_next(c);
	return any;
}

/* Encodes the frame. `m` has its head, sizes and keys. */
static void encode(struct hlk *c, struct submit_frame *f, struct msg_submit m, struct span payload)
{
	struct producer *p = &c->producer;
	uint64_t below = p->resolved_below > p->reach ? p->resolved_below - p->reach : 1;
	p->told_below = MAX_OF(p->told_below, below);
	m.producer = p->id;
	m.first_seq = f->first_seq;
	m.resolved_below = below;
	m.confirm = (uint8_t)f->confirm;
	f->keyed = submit_has_keys(&m);
	f->bytes.len = 0;
	msg_encode_submit(&f->bytes, &m, &payload, 1);
	f->correlation = client_correlation(c);
	frame_set_correlation(&f->bytes, 0, f->correlation);
	if (f->confirm == HLK_CONFIRM_NONE)
		frame_decline_receipts(&f->bytes);
	else if (!f->prev && transit_can_await_heartbeat(c)) /* the program may close at once. Behind another frame, its confirm comes anyway */
		frame_defer_receipts(&f->bytes);
}

/* Takes over one reference to the head. */
static struct submit_frame *frame_add(struct producer *p, struct hlk_head *head, uint64_t first_seq, uint32_t count)
{
	struct submit_frame *f = frame_new(p);
	f->head = head;
	f->first_seq = first_seq;
	f->count = f->unresolved = count;
	f->confirm = head->confirm;
	f->want_result = head->want_result;
	f->want_updates = head->want_updates;
	p->children = p->children || head->child;
	f->prev = p->last;
	*(p->last ? &p->last->next : &p->first) = f;
	p->last = f;
	p->frame_count++;
	p->none_frames += f->confirm == HLK_CONFIRM_NONE;
	return f;
}

static void add_unsent(struct hlk *c, struct submit_frame *f)
{
	if (net_ready(c) && !c->producer.unsent)
		c->producer.unsent = f;
}

/* Turns the collected batch into a frame. */
static void batch_to_frame(struct hlk *c)
{
	struct producer *p = &c->producer;
	struct hlk_head *head = p->head;
	struct submit_frame *f = frame_add(p, head, p->batch_seq, p->batch_count);
	encode(c, f, (struct msg_submit){ .head = buf_span(&head->bytes), .sizes = { p->sizes, p->batch_count }, .keys = buf_span(&p->keys),
					  .flow_keys = buf_span(&p->flow_keys) }, buf_span(&p->payload));
	p->head = NULL;
	p->batch_count = 0;
	p->payload.len = p->keys.len = p->flow_keys.len = 0;
	f->sent_before = p->batch_sent_before;
	p->batch_sent_before = false;
	add_unsent(c, f);
}

static void seal(struct hlk *c)
{
	batch_to_frame(c);
	(void)producer_more(c);
}

void producer_flush(struct hlk *c)
{
	if (c->producer.head)
		seal(c);
}

void producer_ahead(struct hlk *c)
{
	producer_flush(c);
	while (next_is_ready(c))
		queue_next(c);
}

static void slots_grow(struct producer *p)
{
	uint32_t mask = 2 * p->mask + 1;
	struct slot *slots = calloc(mask + 1, sizeof *slots);
	uint8_t *resolved = calloc(mask + 1, 1);
	ENSURE(slots && resolved);
	for (uint64_t seq = p->resolved_below; seq < p->next_seq; seq++) {
		slots[seq & mask] = p->slots[seq & p->mask];
		resolved[seq & mask] = p->resolved[seq & p->mask];
	}
	free(p->slots);
	free(p->resolved);
	p->slots = slots;
	p->resolved = resolved;
	p->mask = mask;
}

uint64_t producer_blob_above(const struct hlk *c)
{
	return c->session.task_blob_above;
}

static bool must_spill(const struct hlk *c, const struct hlk_head *head, size_t size)
{
	const uint32_t of_queue = atomic_load_explicit(&head->above, memory_order_relaxed);
	const bool would_miss_spill = head->confirm == HLK_CONFIRM_NONE; /* nothing is kept that could be sent again */
	const bool is_worker = c->worker.entry_count > 0; /* its reports may overtake only what waits for an upload (4) */
	if (c->session.task_blob_above == 0 || would_miss_spill || is_worker)
		return spill_needed(c, size, of_queue);
	return size > c->session.task_blob_above || (of_queue > 0 && size > of_queue);
}

/* Does such a payload wait for something other than room in the connection? */
static bool is_held_back(const struct hlk *c, const struct hlk_head *head, size_t size)
{
	return must_spill(c, head, size) || (size > LIMIT_SMALL_SUBMIT && size > c->session.blob_above && c->session.blob_above > 0);
}

static bool is_full(const struct hlk *c, const struct hlk_head *head, size_t size)
{
	const struct producer *p = &c->producer;
	return p->next_seq - p->resolved_below >= MIN_OF(p->window_now, (uint32_t)LIMIT_PRODUCER_WINDOW - p->reach) ||
	       (p->spilled_bytes > 0 && p->spilled_bytes + size > SPILL_BYTES_MAX && is_held_back(c, head, size));
}

/* Why the broker that the client last connected to cannot take tasks of this head, or NULL. It would skip the fields. */
static const char *unsupported(const struct hlk *c, const struct hlk_head *head)
{
	if (head->flow && c->session.lacks_flow)
		return FLOW_TASK_REFUSAL;
	if (head->key_window && c->session.known && !(c->session.features & FEATURE_KEYS))
		return "a task's key window needs a broker of version 0.4.0 or later";
	if (head->message && c->session.known && !(c->session.features & FEATURE_STEPS_2))
		return "a message with a submission needs a broker of version 0.5.0 or later";
	return NULL;
}

/* Can the client take one more task now? */
static int admit(struct hlk *c, const struct hlk_head *head, size_t size)
{
	struct producer *p = &c->producer;
	if (c->closing)
		return error_set(c, HLK_CLOSED, "the client is closing");
	if (unsupported(c, head))
		return error_set(c, HLK_UNSUPPORTED, "%s", unsupported(c, head));
	if (head->reach && p->next_seq < MAX_OF(p->told_below, 1u) + head->reach)
		return error_set(c, HLK_WRONG_STATE, "after_back %u refers to a submission that the client no longer tracks; use the task's id",
				 head->reach);
	p->reach = MAX_OF(p->reach, head->reach);
	for (struct handler_wait wait = { .must = false }; (c->forked.producer_of && !fork_producer(c)) || is_full(c, head, size);)
		if (!handler_wait(c, &wait))
			return wait.interrupted ? interrupt_error(c) :
			       error_set(c, HLK_AGAIN, "too much is pending: %u submissions are unconfirmed, and %llu bytes are being uploaded",
					 p->unresolved, (unsigned long long)p->spilled_bytes);
	if (p->next_seq - p->resolved_below >= p->mask)
		slots_grow(p);
	if (!c->touched && (c->loop->polled || c->loop->clients > 1 || c->loop->shared.on)) /* else hlk_run sends it, and need not be woken */
		client_touch(c);
	return HLK_OK;
}

int producer_check(struct hlk *c, const struct hlk_head *head, size_t size)
{
	return head->key_window && !head->key ? error_set(c, HLK_INVALID_INPUT, KEY_WINDOW_NEEDS_KEY) : admit(c, head, size);
}

static uint64_t take_seq(struct producer *p, hlk_submit_fn *fn, void *ctx)
{
	uint64_t seq = p->next_seq++;
	p->slots[seq & p->mask] = (struct slot){ fn, ctx };
	p->resolved[seq & p->mask] = false;
	p->unresolved++;
	return seq;
}

struct submit_frame *producer_frame(struct hlk *c, struct hlk_head *head, hlk_submit_fn *fn, void *ctx)
{
	struct producer *p = &c->producer;
	producer_flush(c);
	atomic_fetch_add(&head->refs, 1);
	struct submit_frame *f = frame_add(p, head, take_seq(p, fn, ctx), 1);
	f->held = true;
	p->held_count++;
	add_unsent(c, f);
	return f;
}

void producer_ready(struct hlk *c, struct submit_frame *f, struct span head, struct span payload)
{
	const uint32_t size = (uint32_t)payload.len;
	encode(c, f, (struct msg_submit){ .head = head, .sizes = { &size, 1 } }, payload);
	c->producer.held_count -= f->held;
	f->held = false;
	if (f->queued && net_ready(c))
		queue_frame(c, f); /* those behind it are on their way already */
	else
		(void)producer_more(c);
	report_spill_drain(c);
}

static struct span flow_key_of(const struct hlk_head *head)
{
	uint32_t length;
	memcpy(&length, head->bytes.data + head->flow_at, sizeof length);
	return span_sub(buf_span(&head->bytes), head->flow_at + sizeof length, length);
}

/* Can a task of this other head join the batch? The broker stores a head for each flow key, so their size is bounded too. */
static bool differs_in_flow_key(const struct producer *p, const struct hlk_head *head)
{
	const struct hlk_head *first = p->head;
	return head->flow_at > 0 && head->flow_at == first->flow_at && head->confirm == first->confirm &&
	       (p->batch_count + 2) * first->bytes.len <= BATCH_BYTES && memcmp(head->bytes.data, first->bytes.data, head->flow_at) == 0;
}

/* Before the task is counted. The list begins with the first task that has another head than the batch. */
static void add_flow_key(struct producer *p, const struct hlk_head *head)
{
	for (uint32_t missing = p->flow_keys.len == 0 ? p->batch_count : 0; missing > 0; missing--)
		submit_keys_add(&p->flow_keys, flow_key_of(p->head));
	submit_keys_add(&p->flow_keys, flow_key_of(head));
}

/* Adds an admitted task to the batch. An empty key is none. */
static inline int collect(struct hlk *c, struct hlk_head *head, struct span key, struct span payload, hlk_submit_fn *fn, void *ctx)
{
	struct producer *p = &c->producer;
	if (payload.len > c->session.payload_max)
		return error_payload_max(c, "payload", payload.len);
	size_t batch_max = MIN_OF((size_t)BATCH_BYTES, (size_t)c->session.frame_payload_max);
	if (p->head && ((p->head != head && !differs_in_flow_key(p, head)) || p->payload.len + payload.len > batch_max ||
			(p->keys.len > 0) != (key.len > 0)))
		seal(c);
	if (!p->head) {
		atomic_fetch_add(&head->refs, 1);
		p->head = head;
		p->batch_seq = p->next_seq;
	}
	if (p->head != head || p->flow_keys.len > 0)
		add_flow_key(p, head);
	(void)take_seq(p, fn, ctx);
	p->sizes = array_room(p->sizes, &p->sizes_cap, p->batch_count, sizeof *p->sizes);
	p->sizes[p->batch_count++] = (uint32_t)payload.len;
	buf_append(&p->payload, payload.data, payload.len);
	if (key.len > 0)
		submit_keys_add(&p->keys, key);
	if (p->batch_count == BATCH_TASKS || head->alone ||
	    (key.len + p->flow_keys.len > 0 && (p->batch_count + 1) * p->head->bytes.len > BATCH_BYTES))
		seal(c);
	return HLK_OK;
}
_Static_assert((int)BATCH_TASKS <= (int)SUBMIT_KEYS_MAX && (int)BATCH_BYTES <= (int)SUBMIT_KEYS_HEAD_BYTES, "a batch with keys fits");

void producer_release_large(struct hlk *c)
{
	struct producer *p = &c->producer;
	const uint32_t held_before = p->large_held;

	for (struct submit_frame *f = p->first; f && p->large_held > 0 && p->large_sent < LARGE_SENT_MAX; f = f->next) {
		if (!f->held || f->large_bytes == 0)
			continue;
		f->held = false;
		p->large_held--;
		p->large_sent++;
	}

	if (p->large_held < held_before)
		(void)producer_more(c);
}

/* Takes an admitted task that is_held_back. */
static int hold_back(struct hlk *c, struct hlk_head *head, struct span payload, hlk_submit_fn *fn, void *ctx)
{
	if (must_spill(c, head, payload.len))
		return producer_spill(c, head, payload.data, payload.len, fn, ctx);

	struct producer *p = &c->producer;
	struct submit_frame *f = producer_frame(c, head, fn, ctx);
	f->large_bytes = (uint32_t)payload.len;
	encode(c, f, (struct msg_submit){ .head = buf_span(&head->bytes), .sizes = { &f->large_bytes, 1 } }, payload);
	p->spilled_bytes += f->large_bytes;
	p->large_held++;
	producer_release_large(c);
	return HLK_OK;
}

int hlk_submit(struct hlk *c, struct hlk_head *head, const void *payload, size_t size, hlk_submit_fn *fn, void *ctx)
{
	int code = producer_check(c, head, size);
	if (code != HLK_OK)
		return code;
	if (is_held_back(c, head, size))
		return hold_back(c, head, span_of(payload, size), fn, ctx);
	return collect(c, head, span_of(NULL, 0), span_of(payload, size), fn, ctx);
}

int hlk_submit_keyed(struct hlk *c, struct hlk_head *head, const char *key, const void *payload, size_t size, hlk_submit_fn *fn, void *ctx)
{
	const struct span name = span_str(key);
	if (head->key)
		return error_set(c, HLK_INVALID_INPUT, "hlk_submit_keyed needs a head without a key");
	if (name.len == 0 || name.len > LIMIT_KEY_BYTES)
		return error_set(c, name.len ? HLK_TOO_BIG : HLK_INVALID_INPUT, "the task's key must have 1 to %d bytes", LIMIT_KEY_BYTES);
	if (head->bytes.len + name.len + KEYED_HEAD_EXTRA > LIMIT_HEAD_BYTES)
		return error_set(c, HLK_TOO_BIG, "the task's key, options and headers exceed the limit of %d bytes", LIMIT_HEAD_BYTES);
	int code = admit(c, head, size);
	if (code != HLK_OK)
		return code;
	if (!is_held_back(c, head, size))
		return collect(c, head, name, span_of(payload, size), fn, ctx);
	struct hlk_head *own = head_with_key(head, name);
	code = hold_back(c, own, span_of(payload, size), fn, ctx);
	hlk_head_free(own);
	return code;
}

/* ---- answers ---- */

static struct submit_frame *find_frame(struct producer *p, uint64_t seq)
{
	struct submit_frame *f = p->cursor;
	if (!f || seq < f->first_seq)
		f = p->first;
	while (f && seq >= f->first_seq + f->count)
		f = f->next;
	if (!f || seq < f->first_seq)
		return NULL;
	p->cursor = f;
	return f;
}

/* Reports an error. If an earlier connection carried the task, a refusal says nothing about that copy. */
static void report_failure(struct hlk *c, struct slot slot, uint64_t seq, struct hlk_confirmed answer, bool sent_before)
{
	char text[MAP_ERROR_TEXT];
	c->producer.failed_seq = seq;
	c->producer.failed_cause = answer.text;
	answer.outcome_unknown = sent_before;
	outcome_text(text, sizeof text, answer.text, sent_before ? OUTCOME_UNKNOWN_TASK : NULL);
	answer.text = text;
	if (!answer.reason)
		answer.reason = answer.subject = "";
	notify_confirmed(c, slot.fn, slot.ctx, &answer);
	c->producer.failed_cause = NULL;
}

/* The one place where a submission ends. */
static void resolve(struct hlk *c, struct submit_frame *f, uint64_t seq, const struct hlk_confirmed *answer)
{
	struct producer *p = &c->producer;
	uint32_t at = (uint32_t)(seq & p->mask);
	struct slot slot = p->slots[at];
	bool sent_before = f->sent_before;
	if (is_resolved(p, seq))
		return;
	p->resolved[at] = true;
	p->unresolved--;
	f->any_failed = f->any_failed || answer->code != HLK_OK;
	while (p->resolved_below < p->next_seq && p->resolved[p->resolved_below & p->mask])
		p->resolved_below++;
	if (f->want_result && answer->code == HLK_OK && answer->task && c->blobs.shapes)
		shape_expect(c, f->head, answer->task);
	if (f->want_result && answer->code == HLK_OK && answer->task)
		results_expect(c, answer->task, answer->duplicate, f->want_updates);
	else if (f->want_result && f->confirm != HLK_CONFIRM_DURABLE)
		c->results.blind = true;
	if (--f->unresolved == 0) {
		p->none_frames -= f->confirm == HLK_CONFIRM_NONE;
		frame_free(c, f);
	}
	if (slot.fn && answer->code == HLK_OK)
		notify_confirmed(c, slot.fn, slot.ctx, answer);
	else if (slot.fn)
		report_failure(c, slot, seq, *answer, sent_before);
}

/* A repeat has the sequence number of the first attempt, and gets a CONFIRMS of its own. */
static void note_withdrawn(struct producer *p, uint64_t seq)
{
	struct map64_slot *slot = map64_find(&p->withdrawn, seq);
	if (slot)
		slot->value++;
	else
		map64_add(&p->withdrawn, seq, 1, NULL);
}

/* The broker has begun to watch these tasks for us, and would go on until they end. */
static void decline_withdrawn(struct hlk *c, const struct confirm_run *run)
{
	struct producer *p = &c->producer;
	const uint64_t end = MIN_OF(run->first_seq + run->count, p->next_seq);
	for (uint64_t seq = MAX_OF(run->first_seq, 1u); seq < end && p->withdrawn.count > 0; seq++) {
		struct map64_slot *slot = map64_find(&p->withdrawn, seq);
		if (!slot)
			continue;

		if (--slot->value == 0)
			map64_remove(&p->withdrawn, slot);
		if (run->code == ERR_OK && run->first_task)
			results_decline(c, run->first_task + (seq - run->first_seq));
	}
}

void producer_confirms(struct hlk *c, const struct msg_confirms *m)
{
	struct producer *p = &c->producer;
	bool first_refusal = true;
	if (m->producer != p->id)
		return;
	for (uint32_t i = 0; i < m->run_count; i++) {
		const struct confirm_run run = m->runs[i];
		struct hlk_confirmed answer = { .code = run.code, .duplicate = run.duplicate != 0,
						.payload_differs = run.duplicate && m->payload_differs,
						.level = run.level > CONFIRM_NONE ? HLK_CONFIRM_ACCEPTED : (enum hlk_confirm)run.level,
						.text = err_text(run.code), .reason = "", .subject = "" };
		char text[256] __attribute__((uninitialized));
		struct kept_cause cause __attribute__((uninitialized));
		if (run.code != ERR_OK && first_refusal && m->text.len > 0) {
			(void)snprintf(text, sizeof text, "%.*s", (int)MIN_OF(m->text.len, 255u), (const char *)m->text.data);
			cause_keep(&cause, m->cause);
			answer.text = text;
			answer.reason = cause.reason;
			answer.subject = cause.subject;
		}
		first_refusal = first_refusal && run.code == ERR_OK;
		uint64_t end = MIN_OF(run.first_seq + run.count, p->next_seq);
		transit_confirmed(c, end - 1);
		for (uint64_t seq = MAX_OF(run.first_seq, p->resolved_below); seq < end; seq++) {
			struct submit_frame *f = find_frame(p, seq);
			if (!f || f->held)
				continue; /* it had its answer before, or has not left yet */
			if (run.code != ERR_OK && producer_spill_again(c, f, seq, &run))
				continue;
			answer.task = run.code == ERR_OK && run.first_task ? run.first_task + (seq - run.first_seq) : 0;
			resolve(c, f, seq, &answer);
		}
		decline_withdrawn(c, &run);
	}
}

void producer_answer(struct hlk *c, struct submit_frame *f, uint64_t seq, const struct hlk_confirmed *answer)
{
	resolve(c, f, seq, answer);
}

static void resolve_frame(struct hlk *c, struct submit_frame *f, const struct hlk_confirmed *answer)
{
	uint64_t end = f->first_seq + f->count;
	for (uint64_t seq = f->first_seq; seq < end; seq++) {
		struct submit_frame *still = find_frame(&c->producer, seq);
		if (still)
			resolve(c, still, seq, answer);
	}
}

bool producer_refused(struct hlk *c, uint32_t correlation, int code, struct cause cause, struct span text)
{
	struct submit_frame *f = c->producer.first;
	while (f && f->correlation != correlation)
		f = f->next;
	if (!f)
		return false;
	char why[256];
	(void)snprintf(why, sizeof why, "%.*s", (int)MIN_OF(text.len, 255u), (const char *)text.data);
	struct kept_cause kept;
	cause_keep(&kept, cause);
	const struct hlk_confirmed answer = { .code = code, .text = why, .reason = kept.reason, .subject = kept.subject };
	resolve_frame(c, f, &answer);
	return true;
}

void producer_written(struct hlk *c)
{
	const struct hlk_confirmed answer = { .code = HLK_OK, .level = HLK_CONFIRM_NONE, .text = "", .reason = "", .subject = "" };
	struct producer *p = &c->producer;
	for (struct submit_frame *f = p->none_frames ? p->first : NULL, *next; f; f = next) {
		next = f->next;
		if (f->confirm == HLK_CONFIRM_NONE && f->queued && f->end <= c->link.sent_total)
			resolve_frame(c, f, &answer); /* a callback may append, behind `next` or as the new last */
	}
}

void producer_moved(struct hlk *c, const char *why)
{
	uint64_t end = c->producer.next_seq;
	producer_flush(c);
	for (struct submit_frame *f = c->producer.first, *next; f && f->first_seq < end; f = next) {
		next = f->next;
		if (f->head->numbers)
			resolve_frame(c, f, &(struct hlk_confirmed){ .code = HLK_FOREIGN, .text = why });
	}
}

void producer_refuse_unsupported(struct hlk *c)
{
	producer_flush(c);
	for (struct submit_frame *f = c->producer.first, *next; f; f = next) {
		next = f->next;
		if (unsupported(c, f->head))
			resolve_frame(c, f, &(struct hlk_confirmed){ .code = HLK_UNSUPPORTED, .text = unsupported(c, f->head) });
	}
}

void producer_up(struct hlk *c)
{
	c->producer.unsent = c->producer.first;
}

void producer_down(struct hlk *c)
{
	c->producer.unsent = NULL; /* all of them, once there is a connection: producer_up */
	map64_free(&c->producer.withdrawn, NULL);
	for (struct submit_frame *f = c->producer.first; f; f = f->next) {
		f->sent_before = f->sent_before || (f->queued && !f->held && !c->link.took_nothing);
		f->queued = false;
		(void)frame_end_deferral(&f->bytes); /* little of the timeout may be left when it is sent again */
	}
}

void producer_close(struct hlk *c, bool tell)
{
	struct producer *p = &c->producer;
	const struct hlk_confirmed answer = { .code = HLK_CLOSED, .text = err_text(HLK_CLOSED) };
	producer_flush(c);
	producer_down(c); /* a callback that flushes must not send what is reported as not submitted */
	while (p->first)
		resolve_frame(c, p->first, &answer);
	if (tell)
		return;
	submit_wait_close(c);
	for (struct submit_frame *f = p->spare, *next; f; f = next) {
		next = f->next;
		buf_free(&f->bytes);
		free(f);
	}
	free(p->slots);
	free(p->resolved);
	free(p->sizes);
	buf_free(&p->payload);
	buf_free(&p->keys);
	buf_free(&p->flow_keys);
}

bool hlk_payload_differs(const struct hlk *c)
{
	return c->payload_differs;
}

uint32_t hlk_unconfirmed(const struct hlk *c)
{
	return c->producer.unresolved;
}

/* ---- giving up ---- */

void producer_sent_before(struct hlk *c)
{
	struct producer *p = &c->producer;
	if (p->head)
		p->batch_sent_before = true;
	else
		p->last->sent_before = true;
}

/* The sequence number of the unresolved submission with this context, or 0. */
static uint64_t seq_of(const struct producer *p, const void *ctx)
{
	for (uint64_t seq = p->resolved_below; seq < p->next_seq; seq++)
		if (!p->resolved[seq & p->mask] && p->slots[seq & p->mask].ctx == ctx)
			return seq;
	return 0;
}

/* Its number stays unused, like that of a refused task: the broker refuses what comes after it by after_back. */
void producer_withdraw(struct hlk *c, const void *ctx, int code, const char *cause)
{
	struct producer *p = &c->producer;
	uint64_t seq = seq_of(p, ctx);
	if (seq == 0)
		return;
	if (p->head && seq >= p->batch_seq)
		batch_to_frame(c);
	struct submit_frame *f = find_frame(p, seq);
	ENSURE(f != NULL && f->count == 1);
	if (f->queued && !f->held && !outcome_unqueue(c, f->end, f->bytes.len)) {
		f->sent_before = true;
		if (f->want_result && f->confirm == HLK_CONFIRM_DURABLE)
			note_withdrawn(p, seq);
	}
	resolve(c, f, seq, &(struct hlk_confirmed){ .code = code, .text = cause });
	(void)producer_more(c); /* what waited behind its upload */
	report_spill_drain(c);
	client_touch(c);
}

void producer_abandon(struct hlk *c, void *ctx)
{
	uint64_t seq = seq_of(&c->producer, ctx);
	if (seq == 0)
		return;
	c->producer.slots[seq & c->producer.mask].fn = NULL;
	producer_withdraw(c, ctx, HLK_CANCELLED, "");
}
