/* wire/msg/submit_keys.c: see submit_keys.h. */
#include "submit_keys.h"

#include "check.h"

static enum err list_check(const struct msg_submit *m, char text[128])
{
	struct span rest = m->keys;
	uint32_t count = 0;
	for (; rest.len > 0; count++) {
		if (rest.data[0] == 0 || rest.data[0] >= rest.len)
			return msg_refuse(text, ERR_INVALID_INPUT, "SUBMIT.keys[%u]: the key is empty or cut off", count);
		(void)submit_keys_next(&rest);
	}
	if (count != m->sizes.count)
		return msg_refuse(text, ERR_INVALID_INPUT, "SUBMIT.keys: %u keys for %u tasks", count, m->sizes.count);
	if (count > SUBMIT_KEYS_MAX)
		return msg_refuse(text, ERR_TOO_BIG, "SUBMIT.keys: %u are over the limit of %d", count, SUBMIT_KEYS_MAX);
	if (count * m->head.len > SUBMIT_KEYS_HEAD_BYTES)
		return msg_refuse(text, ERR_TOO_BIG, "SUBMIT.keys: %u heads of %zu bytes are over the limit of %d bytes", count, m->head.len,
				  SUBMIT_KEYS_HEAD_BYTES);
	return ERR_OK;
}

enum err submit_keys_check(const struct msg_submit *m, const struct task_head *head, char text[128])
{
	if (head->key_window_ms > KEY_WINDOW_MAX_MS)
		return msg_refuse(text, ERR_INVALID_INPUT, KEY_WINDOW_TOO_LONG);
	if (m->keys.len == 0)
		return head->key_window_ms > 0 && head->key.len == 0 ? msg_refuse(text, ERR_INVALID_INPUT, KEY_WINDOW_NEEDS_KEY) : ERR_OK;
	if (head->key.len > 0 || head->replaces)
		return msg_refuse(text, ERR_INVALID_INPUT, "SUBMIT.keys cannot be combined with TaskHead.key or TaskHead.replaces");
	return list_check(m, text);
}

struct keyed_head keyed_head_new(struct span head)
{
	struct keyed_head out = { .key_at = 0 };
	struct task_head fields;
	char text[128];
	enum err e = task_head_decode(head, &fields, text);
	ENSURE(e == ERR_OK);
	fields.key = span_str("-"); /* makes the encoder write the field, which is then pointed past the end */
	task_head_encode(&out.bytes, &fields);
	out.key_at = out.bytes.len;
	const size_t field = codec_head_key_field(buf_span(&out.bytes));
	const uint32_t offset = (uint32_t)(out.key_at - field);
	memcpy(out.bytes.data + field, &offset, sizeof offset);
	return out;
}

struct span keyed_head_with(struct keyed_head *head, struct span key)
{
	const uint32_t length = (uint32_t)key.len;
	const size_t size = align_up(sizeof length + key.len + 1, 8);
	head->bytes.len = head->key_at;
	uint8_t *at = buf_extend(&head->bytes, size);
	memset(at + size - 8, 0, 8); /* the string's terminator, and padding */
	memcpy(at, &length, sizeof length);
	memcpy(at + sizeof length, key.data, key.len);
	return buf_span(&head->bytes);
}
