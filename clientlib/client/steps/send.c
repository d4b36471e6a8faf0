/* clientlib/client/steps/send.c: messages for tasks. Each has a key, so the request can be repeated
 * after a reconnect. */
#include "exchange.h"

#include "clientlib/client/blob_impl.h"

bool broker_has_steps(const struct hlk *c)
{
	return c->session.features & FEATURE_STEPS;
}

static int message_check(struct hlk *c, const struct hlk_message *m)
{
	const size_t type = span_str(m->type).len, task_key = span_str(m->task_key).len,
		     submitter = span_str(m->submitter).len;
	const size_t unique = span_str(m->unique).len, queue = span_str(m->queue).len;
	const bool names_one_key = type > 0 && (task_key > 0) != (unique > 0);
	if (m->task ? type + task_key + unique + submitter > 0 : !names_one_key)
		return error_set(c, HLK_INVALID_INPUT,
				 "a message needs either a task's id, or its type and its "
				 "idempotency key or its unique key");
	if (queue > 0 && unique == 0)
		return error_set(c, HLK_INVALID_INPUT, "only a unique key belongs to a queue");
	if (!step_name_ok(span_str(m->topic)))
		return error_set(c, HLK_INVALID_INPUT,
				 "a topic must have 1 to %d bytes and no control character",
				 LIMIT_NAME_BYTES);
	if (MAX_OF(MAX_OF(type, queue), submitter) > LIMIT_NAME_BYTES)
		return error_set(c, HLK_TOO_BIG,
				 "the type, the queue or the submitter is longer than %d bytes",
				 LIMIT_NAME_BYTES);
	if (MAX_OF(task_key + unique, span_str(m->key).len) > LIMIT_KEY_BYTES)
		return error_set(c, HLK_TOO_BIG,
				 "the key of the task or of the message is longer than %d bytes",
				 LIMIT_KEY_BYTES);
	return exchange_allowed(c);
}

static int unique_key_supported(struct hlk *c)
{
	const int code = c->session.known ? HLK_OK : hlk_ready_wait(c, c->timeout_ms);
	if (code != HLK_OK || c->session.features & FEATURE_REPAIRS)
		return code;
	return error_set(c, HLK_UNSUPPORTED,
			 "a message for a unique key needs a broker of version 0.6.0 or later, "
			 "and does not work with mock://");
}

int message_send(struct hlk *c, const struct hlk_message *message, const struct hlk_blob *blob,
		 uint64_t *task_out, char warning[256])
{
	struct exchange x = { .client = c, .timer = transit_timer_of_client(c) };
	struct exchange_reply reply = { .count = 0 };
	struct step entry = { .value = span_of(message->data, message->size) };
	struct blob_ref ref;
	uint64_t random[2];
	char random_key[2 * sizeof random + 1];
	int code = message_check(c, message);
	if (code == HLK_OK && !random_fill(random, sizeof random))
		code = error_set(c, HLK_RESOURCE_EXHAUSTED,
				 "cannot get random bytes for the key of the message");
	if (code == HLK_OK && span_str(message->unique).len > 0)
		code = unique_key_supported(c);
	if (blob)
		entry = (struct step){ .e.payload = PAYLOAD_BLOB, .value = spill_ref(blob, &ref) };
	else if (code == HLK_OK)
		code = exchange_spill(&x, &entry, &ref);
	if (code != HLK_OK)
		return outcome_error(c, NULL);
	hex_print((const uint8_t *)random, sizeof random, random_key);
	struct msg_request request = {
		.verb = VERB_TASK_SEND,
		.tasks = { &message->task, message->task != 0 },
		.type = span_str(message->type),
		.key = span_str(message->task_key),
		.unique_key = span_str(message->unique),
		.target = span_str(message->queue),
		.submitter = span_str(message->submitter),
		.name = span_str(message->topic),
		.message_key = span_str(message->key && *message->key ? message->key : random_key),
		.payload_kind = entry.e.payload,
		.payload = entry.value,
		.has_payload = true
	};

	/* A broker of version 0.4.0 reads them from these fields. */
	request.worker = request.submitter;
	request.text = request.message_key;
	request.code = request.payload_kind;

	code = exchange_request(&x, &request, &reply);
	buf_free(&reply.page);
	if (code != HLK_OK)
		return x.unanswered ? outcome_error(c, OUTCOME_UNKNOWN_CHANGE) : code;
	memcpy(warning, reply.text, sizeof reply.text);
	if (task_out)
		*task_out = reply.count;
	return HLK_OK;
}

int hlk_task_send(struct hlk *c, const struct hlk_message *message, uint64_t *task_out)
{
	char warning[256];
	const int code = message_send(c, message, NULL, task_out, warning);
	if (code == HLK_OK && warning[0])
		notify_state(c, true, warning);
	return code;
}
