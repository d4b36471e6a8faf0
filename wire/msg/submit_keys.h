/* wire/msg/submit_keys.h: a SUBMIT whose tasks have one idempotency key each.
 *
 * Such a frame means the same as one frame for each task, with the task's key in the head. The broker stores and delivers that head, and
 * a client sends it to a broker without FEATURE_KEYS. */
#pragma once

#include "msg.h"

#ifdef __cplusplus
extern "C" {
#endif

enum {
	SUBMIT_KEYS_MAX = 1024,
	SUBMIT_KEYS_HEAD_BYTES = 1 << 20, /* the number of tasks times the size of the head, since each task is stored with its own */
	KEYED_HEAD_EXTRA = 64,            /* a key makes a head at most this much larger, besides its own bytes */
};
#define KEY_WINDOW_MAX_MS (365 * 86400000ull)
#define KEY_WINDOW_TOO_LONG "the key window is longer than 365 days"
#define KEY_WINDOW_NEEDS_KEY "a key window requires an idempotency key"

static inline void submit_keys_add(struct buf *keys, struct span key)
{
	uint8_t *at = buf_extend(keys, 1 + key.len);
	at[0] = (uint8_t)key.len;
	memcpy(at + 1, key.data, key.len);
}

/* Takes the first key off a list that msg_decode has accepted. */
static inline struct span submit_keys_next(struct span *keys)
{
	const struct span key = span_sub(*keys, 1, keys->data[0]);
	*keys = span_sub(*keys, 1 + key.len, keys->len - 1 - key.len);
	return key;
}

/* The rules for the keys and the key window of a SUBMIT. */
enum err submit_keys_check(const struct msg_submit *m, const struct task_head *head, char text[128]) MUST_CHECK;

/* An encoded TaskHead whose last bytes are its key, so that another key costs a copy and no encoding. Free `bytes` with buf_free. */
struct keyed_head {
	struct buf bytes;
	size_t key_at;
};
struct keyed_head keyed_head_new(struct span head); /* of bytes that task_head_decode accepts */
/* The head with this key, valid until the next call. It may exceed LIMIT_HEAD_BYTES. */
struct span keyed_head_with(struct keyed_head *head, struct span key);

size_t codec_head_key_field(struct span head); /* where the offset of TaskHead.key is; the head must have a key */

#ifdef __cplusplus
}
#endif
