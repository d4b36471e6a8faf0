/* clientlib/client/head.c: checks the options of a task, and encodes them as a head for producer.c. */
#include "client.h"

#include "flow_options.h"
#include "wire/base/predicate.h"
#include "wire/msg/steps.h"
#include "wire/msg/submit_keys.h"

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

static void message_too_big(const struct hlk_submit_options *o, struct hlk_error *error)
{
	error_fill(error, HLK_TOO_BIG, "the message has %zu bytes, and must fit into %d bytes together with the task's options and headers; "
		   "submit the task first, and then send the message to it", o->message_size, LIMIT_HEAD_BYTES);
}

static bool message_good(const struct hlk_submit_options *o, struct hlk_error *error)
{
	if (!o->topic && o->message_size == 0)
		return true;

	if (!o->topic)
		error_fill(error, HLK_INVALID_INPUT, "a message requires a topic");
	else if (!step_name_ok(span_str(o->topic)))
		error_fill(error, HLK_INVALID_INPUT, "a topic must have 1 to %d bytes, and no control character", LIMIT_NAME_BYTES);
	else if (!o->unique || !*o->unique)
		error_fill(error, HLK_INVALID_INPUT, "a topic requires unique, whose key names the task that gets the message");
	else if (!o->message && o->message_size > 0)
		error_fill(error, HLK_INVALID_INPUT, "message is NULL, but message_size is %zu", o->message_size);
	else if (o->message_size > LIMIT_HEAD_BYTES)
		message_too_big(o, error);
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
	else if (o->key_window_ms > KEY_WINDOW_MAX_MS)
		error_fill(error, HLK_INVALID_INPUT, KEY_WINDOW_TOO_LONG);
	else if (o->never_again && o->again)
		error_fill(error, HLK_INVALID_INPUT, "never_again and again cannot both be set");
	else if ((unsigned)o->confirm > HLK_CONFIRM_NONE)
		error_fill(error, HLK_INVALID_INPUT, "unknown confirm mode %u", (unsigned)o->confirm);
	else
		return after_good(o, error) && flow_options_good(o, error) && message_good(o, error) && requirements_good(o, error);
	return false;
}

/* Lets the producer and the broker see by one comparison that two heads differ only in their flow keys. */
static void encode_flow_key_last(struct hlk_head *head, const struct task_head *fields)
{
	struct keyed_head keyed = keyed_head_of(*fields, false, true);
	if (keyed_head_with_both(&keyed, span_of(NULL, 0), fields->flow_key).len > LIMIT_HEAD_BYTES) {
		buf_free(&keyed.bytes);
		return;
	}
	head->bytes = keyed.bytes;
	head->flow_at = (uint32_t)keyed.key_at;
}

static void encode_head(struct hlk_head *head, const struct hlk_submit_options *o)
{
	struct buf requirements = requirements_of(o);
	struct task_head t = {
		/* begin generated: task options (tools/generate.py) */
		.queue = span_str(o->queue), .key = span_str(o->key), .key_window_ms = o->key_window_ms,
		.order_key = span_str(o->order_key), .flow_key = span_str(o->flow_key), .cost = o->cost,
		.debounce_max_ms = o->debounce_max_ms, .delay_ms = o->delay_ms, .expires_ms = o->expires_ms,
		.execution_ms = o->execution_ms, .close_ms = o->close_ms, .heartbeat_ms = o->heartbeat_ms,
		.max_attempts = (uint16_t)o->max_attempts, .retention_ms = o->retention_ms, .requirements = span_str(o->requirements),
		.hot = span_str(o->hot), .sticky = span_str(o->sticky), .fail_fast = o->fail_fast, .group = span_str(o->group),
		.after_group = span_str(o->after_group), .group_size = o->group_size, .parent = o->parent, .trace = span_str(o->trace),
		.correlation = span_str(o->correlation),
		/* end generated */
		.type = span_str(o->type), .fingerprint = o->fingerprint,
		.priority = o->priority ? (uint8_t)(o->priority - 1) : 4, .want_result = o->want_result || o->want_updates,
		.want_updates = o->want_updates,
		.redelivery = o->never_again ? REDELIVERY_NEVER : o->again ? REDELIVERY_SAFE : REDELIVERY_DEFAULT,
		.header_count = (uint32_t)o->header_count,
		.after = span_of(o->after, o->after_count * sizeof *o->after),
		.after_back = span_of(o->after_back, o->after_back_count * sizeof *o->after_back),
		.on_failure = o->run_on_failure ? ON_FAILURE_RUN : ON_FAILURE_CANCEL,
		.parent_proof = o->parent_proof, .inherited_parent = o->parent ? 0 : o->inherited_parent,
		.topic = span_str(o->topic), .message = span_of(o->message, o->message_size),
	};
	t.requirements = buf_span(&requirements); /* they include `worker` */
	flow_options_dedup(o, &t);
	head->flow = flow_head_needs_feature(&t);
	head->alone = head->alone || t.dedup != DEDUP_NONE;
	for (size_t i = 0; i < o->header_count; i++)
		t.headers[i] = (struct task_header){ span_str(o->headers[i].name), span_str(o->headers[i].value) };
	if (t.flow_key.len > 0 && !head->alone && !head->numbers && head->reach == 0)
		encode_flow_key_last(head, &t);
	if (head->flow_at == 0)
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
	head->key = options->key && *options->key;
	head->key_window = options->key_window_ms > 0;
	head->message = options->topic != NULL;
	head->alone = head->key || (options->after_group && *options->after_group);
	for (size_t i = 0; i < options->after_back_count; i++)
		head->reach = MAX_OF(head->reach, options->after_back[i]);
	head->want_result = options->want_result || options->want_updates;
	head->want_updates = options->want_updates;
	encode_head(head, options);
	if (head->bytes.len <= LIMIT_HEAD_BYTES)
		return head;
	if (head->bytes.len - options->message_size <= LIMIT_HEAD_BYTES)
		message_too_big(options, error);
	else
		error_fill(error, HLK_TOO_BIG, "the task's options and headers take %zu bytes; the limit is %d", head->bytes.len,
			   LIMIT_HEAD_BYTES);
	hlk_head_free(head);
	return NULL;
}

struct hlk_head *head_with_bytes(const struct hlk_head *head, struct span bytes)
{
	struct hlk_head *copy = malloc(sizeof *copy);
	ENSURE(copy != NULL);
	*copy = (struct hlk_head){ .refs = 1, .above = atomic_load(&head->above), .confirm = head->confirm, .alone = true,
				   .key_window = head->key_window, .child = head->child, .numbers = head->numbers, .flow = head->flow,
				   .message = head->message, .want_result = head->want_result, .want_updates = head->want_updates,
				   .reach = head->reach };
	buf_append(&copy->bytes, bytes.data, bytes.len);
	return copy;
}

struct hlk_head *head_with_key(const struct hlk_head *head, struct span key)
{
	struct keyed_head keyed = keyed_head_new(buf_span(&head->bytes));
	struct hlk_head *copy = head_with_bytes(head, keyed_head_with(&keyed, key));
	copy->key = true;
	buf_free(&keyed.bytes);
	return copy;
}

struct hlk_head *head_apart(struct hlk_head *head)
{
	if (head)
		head->flow_at = 0;
	return head;
}

void hlk_head_free(struct hlk_head *head)
{
	if (!head || atomic_fetch_sub(&head->refs, 1) != 1)
		return;
	buf_free(&head->bytes);
	free(head);
}
