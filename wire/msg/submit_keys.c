/* wire/msg/submit_keys.c: see submit_keys.h. */
#include "submit_keys.h"

#include "check.h"

enum err key_list_check(const char *name, struct span list, uint32_t count, char text[128])
{
	uint32_t found = 0;
	for (; list.len > 0; found++) {
		if (list.data[0] == 0 || list.data[0] >= list.len)
			return msg_refuse(text, ERR_INVALID_INPUT, "%s[%u]: the key is empty or cut off", name, found);
		(void)submit_keys_next(&list);
	}
	return found == count ? ERR_OK : msg_refuse(text, ERR_INVALID_INPUT, "%s: %u keys for %u tasks", name, found, count);
}

static enum err list_check(const char *name, struct span list, const struct msg_submit *m, char text[128])
{
	const uint32_t count = m->sizes.count;
	if (list.len == 0)
		return ERR_OK;
	const enum err e = key_list_check(name, list, count, text);
	if (e != ERR_OK)
		return e;
	if (count > SUBMIT_KEYS_MAX)
		return msg_refuse(text, ERR_TOO_BIG, "%s: %u are over the limit of %d", name, count, SUBMIT_KEYS_MAX);
	if (count * m->head.len > SUBMIT_KEYS_HEAD_BYTES)
		return msg_refuse(text, ERR_TOO_BIG, "%s: %u heads of %zu bytes are over the limit of %d bytes", name, count, m->head.len,
				  SUBMIT_KEYS_HEAD_BYTES);
	return ERR_OK;
}

enum err submit_keys_check(const struct msg_submit *m, const struct task_head *head, char text[128])
{
	if (head->key_window_ms > KEY_WINDOW_MAX_MS)
		return msg_refuse(text, ERR_INVALID_INPUT, KEY_WINDOW_TOO_LONG);
	if (m->keys.len == 0 && head->key_window_ms > 0 && head->key.len == 0)
		return msg_refuse(text, ERR_INVALID_INPUT, KEY_WINDOW_NEEDS_KEY);
	if (m->keys.len > 0 && (head->key.len > 0 || head->replaces))
		return msg_refuse(text, ERR_INVALID_INPUT, "SUBMIT.keys cannot be combined with TaskHead.key or TaskHead.replaces");
	if (m->flow_keys.len > 0 && head->replaces)
		return msg_refuse(text, ERR_INVALID_INPUT, "SUBMIT.flow_keys cannot be combined with TaskHead.replaces");
	const enum err e = list_check("SUBMIT.keys", m->keys, m, text);
	return e != ERR_OK ? e : list_check("SUBMIT.flow_keys", m->flow_keys, m, text);
}

struct keyed_head keyed_head_of(struct task_head fields, bool key, bool flow_key)
{
	struct keyed_head out = { .key_at = 0 };
	const struct span placeholder = span_str("-"); /* makes the encoder write the field, which is then pointed past the end */
	fields.key = key ? placeholder : fields.key;
	fields.flow_key = flow_key ? placeholder : fields.flow_key;
	task_head_encode(&out.bytes, &fields);
	out.key_at = out.bytes.len;
	out.key_field = key ? codec_head_key_field(buf_span(&out.bytes), false) : 0;
	out.flow_field = flow_key ? codec_head_key_field(buf_span(&out.bytes), true) : 0;
	return out;
}

static struct keyed_head keyed_head_decoded(struct span head, bool key, bool flow_key)
{
	struct task_head fields;
	char text[128];
	enum err e = task_head_decode(head, &fields, text);
	ENSURE(e == ERR_OK);
	return keyed_head_of(fields, key, flow_key);
}

struct keyed_head keyed_head_new(struct span head)
{
	return keyed_head_decoded(head, true, false);
}

/* Appends a string, and points the field to it. */
static void put_last(struct buf *bytes, size_t field, struct span text)
{
	const uint32_t length = (uint32_t)text.len, offset = (uint32_t)(bytes->len - field);
	const size_t size = align_up(sizeof length + text.len + 1, 8);
	uint8_t *at = buf_extend(bytes, size);
	memset(at + size - 8, 0, 8); /* the string's terminator, and padding */
	memcpy(at, &length, sizeof length);
	memcpy(at + sizeof length, text.data, text.len);
	memcpy(bytes->data + field, &offset, sizeof offset);
}

struct span keyed_head_with_both(struct keyed_head *head, struct span key, struct span flow_key)
{
	head->bytes.len = head->key_at;
	if (head->key_field)
		put_last(&head->bytes, head->key_field, key);
	if (head->flow_field)
		put_last(&head->bytes, head->flow_field, flow_key);
	return buf_span(&head->bytes);
}

bool head_has_keyed_form(struct span head, size_t key_at, bool flow)
{
	struct task_head fields;
	char text[128];
	if (task_head_decode(head, &fields, text) != ERR_OK || (flow ? fields.flow_key : fields.key).len == 0)
		return false;

	struct keyed_head again = keyed_head_of(fields, !flow, flow);
	const struct span bytes = keyed_head_with_both(&again, fields.key, fields.flow_key);
	const bool is_same = span_eq(span_sub(bytes, 0, again.key_at), span_sub(head, 0, key_at));
	buf_free(&again.bytes);
	return is_same;
}

struct submit_parts submit_parts_of(const struct msg_submit *m, struct span payload)
{
	struct submit_parts out = { .rest = *m, .rest_payload = payload };
	out.one = (struct msg_submit){ .producer = m->producer, .resolved_below = m->resolved_below, .confirm = m->confirm, .head = m->head };
	if (submit_has_keys(m))
		out.head = keyed_head_decoded(m->head, m->keys.len > 0, m->flow_keys.len > 0);
	return out;
}

bool submit_parts_next(struct submit_parts *parts)
{
	struct msg_submit *rest = &parts->rest;
	uint32_t count = parts->head.key_at > 0 ? 1 : rest->sizes.count;
	size_t bytes = 0;
	if (rest->sizes.count == 0) {
		buf_free(&parts->head.bytes);
		return false;
	}
	if (rest->keys.len > 0)
		parts->key = submit_keys_next(&rest->keys);
	if (rest->flow_keys.len > 0)
		parts->flow_key = submit_keys_next(&rest->flow_keys);
	for (struct span next = rest->flow_keys; parts->key.len == 0 && next.len > 0 && span_eq(submit_keys_next(&next), parts->flow_key);) {
		rest->flow_keys = next;
		count++;
	}
	for (uint32_t i = 0; i < count; i++)
		bytes += rest->sizes.at[i];
	if (parts->head.key_at > 0)
		parts->one.head = keyed_head_with_both(&parts->head, parts->key, parts->flow_key);
	parts->one.first_seq = rest->first_seq;
	parts->one.sizes = (struct u32s){ rest->sizes.at, count };
	parts->payload = span_sub(parts->rest_payload, 0, bytes);
	parts->rest_payload = span_sub(parts->rest_payload, bytes, parts->rest_payload.len - bytes);
	rest->first_seq += count;
	rest->sizes = (struct u32s){ rest->sizes.at + count, rest->sizes.count - count };
	return true;
}
