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
 * 6. next_seq - resolved_below never exceeds the window, so a slot is free when its number comes round. */
#include "blob_impl.h"

#include "flow_options.h"
#include "wire/base/predicate.h"

/* ---- heads ---- */

static struct span optional(const char *text)
{
	return span_str(text);
}

static const char *too_long(const struct hlk_submit_options *o)
{
	const struct { const char *name, *value; size_t max; } checks[] = {
		{ "type", o->type, LIMIT_NAME_BYTES }, { "queue", o->queue, LIMIT_NAME_BYTES },
		{ "key", o->key, LIMIT_KEY_BYTES }, { "trace", o->trace, LIMIT_NAME_BYTES },
		{ "correlation", o->correlation, LIMIT_NAME_BYTES },
		{ "requirements", o->requirements, LIMIT_PREDICATE_BYTES }, { "worker", o->worker, LIMIT_NAME_BYTES },
		{ "order_key", o->order_key, LIMIT_KEY_BYTES },
		{ "hot", o->hot, LIMIT_NAME_BYTES }, { "sticky", o->sticky, LIMIT_KEY_BYTES },
		{ "group", o->group, LIMIT_NAME_BYTES }, { "after_group", o->after_group, LIMIT_NAME_BYTES },
	};
	for (size_t i = 0; i < COUNT_OF(checks); i++)
		if (checks[i].value && strlen(checks[i].value) > checks[i].max)
			return checks[i].name;
	for (size_t i = 0; i < o->header_count && i < LIMIT_HEADERS; i++)
		if (strlen(o->headers[i].name) > LIMIT_NAME_BYTES || !*o->headers[i].name ||
		    strlen(o->headers[i].value) > LIMIT_TEXT_BYTES)
			return "headers";
	return NULL;
}

/* Those it has, and that the worker is a certain one. The caller frees it. */
static struct buf requirements_of(const struct hlk_submit_options *o)
{
	const struct param_value worker = { .kind = PARAM_STRING, .string = optional(o->worker) };
	bool more = o->requirements && *o->requirements;
	struct buf out = { NULL, 0, 0 };
	if (worker.string.len > 0) {
		buf_append(&out, PARAMS_IDENTITY " == ", strlen(PARAMS_IDENTITY " == "));
		value_print(&worker, &out);
		buf_append(&out, " && (", more ? 5 : 0);
	}
	if (more)
		buf_append(&out, o->requirements, strlen(o->requirements));
	buf_append(&out, ")", more && worker.string.len > 0);
	return out;
}

/* What the broker would refuse, with the same words, before it gets there. */
static bool requirements_good(const struct hlk_submit_options *o, struct hlk_error *error)
{
	struct buf packed = { NULL, 0, 0 }, source = requirements_of(o);
	char text[128] = "";
	enum err e = predicate_parse(optional(o->requirements), &packed, text); /* as they were said: positions are those */
	if (e == ERR_OK && o->worker)
		e = predicate_parse(buf_span(&source), &packed, text);
	buf_free(&packed);
	buf_free(&source);
	if (e != ERR_OK)
		error_fill(error, (int)e, "invalid requirements: %s", text);
	return e == ERR_OK;
}

static bool after_good(const struct hlk_submit_options *o, struct hlk_error *error)
{
	bool callback = o->after_group && *o->after_group;
	bool far = false;
	for (size_t i = 0; i < o->after_back_count && i < LIMIT_AFTER; i++)
		far = far || o->after_back[i] == 0 || o->after_back[i] > LIMIT_AFTER_BACK;
	if (o->after_count > LIMIT_AFTER || o->after_back_count > LIMIT_AFTER)
		error_fill(error, HLK_TOO_BIG, "a task can wait for at most %d tasks (after, after_back)", LIMIT_AFTER);
	else if (far)
		error_fill(error, HLK_INVALID_INPUT, "after_back must be from 1 to %d", LIMIT_AFTER_BACK);
	else if (o->group_size > 0 && !callback)
		error_fill(error, HLK_INVALID_INPUT, "group_size requires after_group");
	else if (callback && o->group && strcmp(o->group, o->after_group) == 0)
		error_fill(error, HLK_INVALID_INPUT, "a task cannot be a member of the group it waits for");
	else if (callback && o->order_key && *o->order_key)
		error_fill(error, HLK_INVALID_INPUT, "after_group cannot be combined with order_key");
	else
		return true;
	return false;
}

static bool options_good(const struct hlk_submit_options *o, struct hlk_error *error)
{
	const char *field = too_long(o);
	if (!o->type || !*o->type)
		error_fill(error, HLK_INVALID_INPUT, "a task needs a type");
	else if (field)
		error_fill(error, HLK_TOO_BIG, "the task's %s is empty or too long", field);
	else if (o->priority < 0 || o->priority > LIMIT_PRIORITY + 1)
		error_fill(error, HLK_INVALID_INPUT, "invalid priority %d: use 1 to 32", o->priority);
	else if (o->header_count > LIMIT_HEADERS)
		error_fill(error, HLK_TOO_BIG, "the task has %zu headers; the limit is %d", o->header_count, LIMIT_HEADERS);
	else if (o->max_attempts > UINT16_MAX)
		error_fill(error, HLK_INVALID_INPUT, "max_attempts %u exceeds the limit of 65535", o->max_attempts);
	else if (o->never_again && o->again)
		error_fill(error, HLK_INVALID_INPUT, "never_again and again cannot both be set");
	else if ((unsigned)o->confirm > HLK_CONFIRM_NONE)
		error_fill(error, HLK_INVALID_INPUT, "unknown confirm mode %u", (unsigned)o->confirm);
	else
		return after_good(o, error) && flow_options_good(o, error) && requirements_good(o, error);
	return false;
}

static void encode_head(struct hlk_head *head, const struct hlk_submit_options *o)
{
	struct buf requirements = requirements_of(o);
	struct task_head t = {
		.type = span_str(o->type), .queue = optional(o->queue), .key = optional(o->key),
		.trace = optional(o->trace), .correlation = optional(o->correlation), .fingerprint = o->fingerprint,
		.delay_ms = o->delay_ms, .expires_ms = o->expires_ms, .execution_ms = o->execution_ms,
		.retention_ms = o->retention_ms, .max_attempts = (uint16_t)o->max_attempts,
		.priority = o->priority ? (uint8_t)(o->priority - 1) : 4, .want_result = o->want_result || o->want_updates,
		.want_updates = o->want_updates, .parent = o->parent, .heartbeat_ms = o->heartbeat_ms, .close_ms = o->close_ms,
		.redelivery = o->never_again ? REDELIVERY_NEVER : o->again ? REDELIVERY_SAFE : REDELIVERY_DEFAULT,
		.header_count = (uint32_t)o->header_count,
		.requirements = buf_span(&requirements), .order_key = optional(o->order_key),
		.hot = optional(o->hot), .sticky = optional(o->sticky),
		.after = span_of(o->after, o->after_count * sizeof *o->after),
		.after_back = span_of(o->after_back, o->after_back_count * sizeof *o->after_back),
		.group = optional(o->group), .after_group = optional(o->after_group), .group_size = o->group_size,
		.on_failure = o->run_on_failure ? ON_FAILURE_RUN : ON_FAILURE_CANCEL, .fail_fast = o->fail_fast,
		.flow_key = optional(o->flow_key), .cost = o->cost, .parent_proof = o->parent_proof,
		.inherited_parent = o->parent ? 0 : o->inherited_parent,
	};
	flow_options_dedup(o, &t);
	head->flow = flow_head_needs_feature(&t);
	head->alone = head->alone || t.dedup != DEDUP_NONE;
	for (size_t i = 0; i < o->header_count; i++)
		t.headers[i] = (struct task_header){ span_str(o->headers[i].name), span_str(o->headers[i].value) };
	task_head_encode(&head->bytes, &t);
	buf_free(&requirements);
}

struct hlk_head *hlk_head_new(const struct hlk_submit_options *options, struct hlk_error *error)
{
	if (error)
		*error = (struct hlk_error){ 0 };
	if (!options_good(options, error))
		return NULL;
	struct hlk_head *head = calloc(1, sizeof *head);
	ENSURE(head != NULL);
	atomic_init(&head->refs, 1);
	head->confirm = options->confirm;
	head->child = options->parent != 0 || options->inherited_parent != 0;
	head->numbers = options->parent != 0 || options->after_count > 0;
	head->alone = (options->key && *options->key) || (options->after_group && *options->after_group);
	for (size_t i = 0; i < options->after_back_count; i++)
		head->reach = MAX_OF(head->reach, options->after_back[i]);
	head->want_result = options->want_result || options->want_updates;
	head->want_updates = options->want_updates;
	encode_head(head, options);
	if (head->bytes.len <= LIMIT_HEAD_BYTES)
		return head;
	error_fill(error, HLK_TOO_BIG, "the task's options and headers take %zu bytes; the limit is %d", head->bytes.len,
		   LIMIT_HEAD_BYTES);
	hlk_head_free(head);
	return NULL;
}

void hlk_head_free(struct hlk_head *head)
{
	if (!head || atomic_fetch_sub(&head->refs, 1) != 1)
		return;
	buf_free(&head->bytes);
	free(head);
}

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

/* Sends only the tasks of a frame that have no answer: one that was reported as refused could be accepted this time. */
static void queue_unresolved(struct hlk *c, struct submit_frame *f)
{
	struct msg *msg = calloc(1, sizeof *msg);
	struct buf bytes = { 0 };
	struct frame frame;
	size_t used, need, at = 0;
	char text[128];
	ENSURE(msg != NULL);
	bool decoded = frame_decode(buf_span(&f->bytes), LIMIT_FRAME_BYTES, &frame, &used, &need, text) == ERR_OK &&
		       msg_decode(&frame, msg, text) == ERR_OK;
	for (uint32_t from = 0, to = 0; decoded && from < f->count; from = to) {
		bool resolved = is_resolved(&c->producer, f->first_seq + from);
		size_t size = 0;
		for (; to < f->count && is_resolved(&c->producer, f->first_seq + to) == resolved; to++)
			size += msg->submit.sizes.at[to];
		const struct span payload = span_sub(frame.payload, at, size);
		const struct msg_submit m = { .producer = c->producer.id, .first_seq = f->first_seq + from,
					      .resolved_below = msg->submit.resolved_below, .confirm = (uint8_t)f->confirm,
					      .head = msg->submit.head, .sizes = { msg->submit.sizes.at + from, to - from } };
		size_t begin = bytes.len;
		at += size;
		if (resolved)
			continue;
		msg_encode_submit(&bytes, &m, &payload, 1);
		frame_set_correlation(&bytes, begin, f->correlation);
	}
	f->end = net_queue(c, buf_span(decoded ? &bytes : &f->bytes)); /* the broker refuses all of a frame that does not decode */
	buf_free(&bytes);
	free(msg);
}

static void queue_frame(struct hlk *c, struct submit_frame *f)
{
	f->queued = true;
	if (f->any_failed)
		queue_unresolved(c, f);
	else
		f->end = net_queue(c, buf_span(&f->bytes));
}

static bool next_is_ready(const struct hlk *c)
{
	return c->producer.unsent && !c->producer.unsent->held && net_ready(c);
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

/* Encodes tasks of one head, and puts the frame behind the others. */
static void encode(struct hlk *c, struct submit_frame *f, struct span head, struct u32s sizes, struct span payload)
{
	struct producer *p = &c->producer;
	uint64_t below = p->resolved_below > p->reach ? p->resolved_below - p->reach : 1;
	p->told_below = MAX_OF(p->told_below, below);
	const struct msg_submit m = { .producer = p->id, .first_seq = f->first_seq, .resolved_below = below,
				      .confirm = (uint8_t)f->confirm, .head = head, .sizes = sizes };
	f->bytes.len = 0;
	msg_encode_submit(&f->bytes, &m, &payload, 1);
	f->correlation = client_correlation(c);
	frame_set_correlation(&f->bytes, 0, f->correlation);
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
	encode(c, f, buf_span(&head->bytes), (struct u32s){ p->sizes, p->batch_count }, buf_span(&p->payload));
	p->head = NULL;
	p->batch_count = 0;
	p->payload.len = 0;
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

static bool is_full(const struct hlk *c, const struct hlk_head *head, size_t size)
{
	const struct producer *p = &c->producer;
	return p->next_seq - p->resolved_below >= MIN_OF(p->window_now, (uint32_t)LIMIT_PRODUCER_WINDOW - p->reach) ||
	       (p->spilled_bytes > 0 && p->spilled_bytes + size > SPILL_BYTES_MAX && spill_needed(c, size, atomic_load(&head->above)));
}

int producer_check(struct hlk *c, const struct hlk_head *head, size_t size)
{
	struct producer *p = &c->producer;
	if (c->closing)
		return error_set(c, HLK_CLOSED, "the client is closing");
	if (head->flow && c->session.lacks_flow)
		return error_set(c, HLK_UNSUPPORTED, FLOW_TASK_REFUSAL);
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
	encode(c, f, head, (struct u32s){ &size, 1 }, payload);
	c->producer.held_count -= f->held;
	f->held = false;
	if (f->queued && net_ready(c))
		queue_frame(c, f); /* those behind it are on their way already */
	else
		(void)producer_more(c);
	report_spill_drain(c);
}

int hlk_submit(struct hlk *c, struct hlk_head *head, const void *payload, size_t size, hlk_submit_fn *fn, void *ctx)
{
	struct producer *p = &c->producer;
	int code = producer_check(c, head, size);
	if (code != HLK_OK)
		return code;
	if (spill_needed(c, size, atomic_load_explicit(&head->above, memory_order_relaxed)))
		return producer_spill(c, head, payload, size, fn, ctx);
	if (size > c->session.payload_max)
		return error_set(c, HLK_TOO_BIG, "the payload of %zu bytes exceeds the limit of %u", size,
				 c->session.payload_max);
	size_t batch_max = MIN_OF((size_t)BATCH_BYTES, (size_t)c->session.frame_payload_max);
	if (p->head && (p->head != head || p->payload.len + size > batch_max))
		seal(c);
	if (!p->head) {
		atomic_fetch_add(&head->refs, 1);
		p->head = head;
		p->batch_seq = p->next_seq;
	}
	(void)take_seq(p, fn, ctx);
	p->sizes = array_room(p->sizes, &p->sizes_cap, p->batch_count, sizeof *p->sizes);
	p->sizes[p->batch_count++] = (uint32_t)size;
	buf_append(&p->payload, payload, size);
	if (p->batch_count == BATCH_TASKS || head->alone)
		seal(c);
	return HLK_OK;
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
						.level = run.level > CONFIRM_NONE ? HLK_CONFIRM_ACCEPTED : (enum hlk_confirm)run.level, .text = err_text(run.code) };
		char text[256];
		if (run.code != ERR_OK && first_refusal && m->text.len > 0) {
			(void)snprintf(text, sizeof text, "%.*s", (int)MIN_OF(m->text.len, 255u), (const char *)m->text.data);
			answer.text = text;
		}
		first_refusal = first_refusal && run.code == ERR_OK;
		uint64_t end = MIN_OF(run.first_seq + run.count, p->next_seq);
		for (uint64_t seq = MAX_OF(run.first_seq, p->resolved_below); seq < end; seq++) {
			struct submit_frame *f = find_frame(p, seq);
			if (!f || f->held)
				continue; /* it had its answer before, or has not left yet */
			if (run.code != ERR_OK && producer_spill_again(c, f, seq, &run))
				continue;
			answer.task = run.code == ERR_OK && run.first_task ? run.first_task + (seq - run.first_seq) : 0;
			resolve(c, f, seq, &answer);
		}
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

bool producer_refused(struct hlk *c, uint32_t correlation, int code, struct span text)
{
	struct submit_frame *f = c->producer.first;
	while (f && f->correlation != correlation)
		f = f->next;
	if (!f)
		return false;
	char why[256];
	(void)snprintf(why, sizeof why, "%.*s", (int)MIN_OF(text.len, 255u), (const char *)text.data);
	const struct hlk_confirmed answer = { .code = code, .text = why };
	resolve_frame(c, f, &answer);
	return true;
}

void producer_written(struct hlk *c)
{
	const struct hlk_confirmed answer = { .code = HLK_OK, .level = HLK_CONFIRM_NONE, .text = "" };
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

void producer_refuse_flow(struct hlk *c)
{
	producer_flush(c);
	for (struct submit_frame *f = c->producer.first, *next; f; f = next) {
		next = f->next;
		if (f->head->flow)
			resolve_frame(c, f, &(struct hlk_confirmed){ .code = HLK_UNSUPPORTED, .text = FLOW_TASK_REFUSAL });
	}
}

void producer_up(struct hlk *c)
{
	c->producer.unsent = c->producer.first;
}

void producer_down(struct hlk *c)
{
	c->producer.unsent = NULL; /* all of them, once there is a connection: producer_up */
	for (struct submit_frame *f = c->producer.first; f; f = f->next) {
		f->sent_before = f->sent_before || (f->queued && !f->held);
		f->queued = false;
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
	if (f->queued && !f->held && !outcome_unqueue(c, f->end, f->bytes.len))
		f->sent_before = true;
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
