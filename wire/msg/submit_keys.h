/* wire/msg/submit_keys.h: a SUBMIT whose tasks have one idempotency key or one flow key each, and a DELIVER with flow keys.
 *
 * Such a frame means the same as one frame for each task, with the task's keys in the head. The broker stores that head, and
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

/* Does the list have one key for each of `count` tasks? `name` is that of its field. */
enum err key_list_check(const char *name, struct span list, uint32_t count, char text[128]) MUST_CHECK;
/* The rules for the keys and the key window of a SUBMIT. */
enum err submit_keys_check(const struct msg_submit *m, const struct task_head *head, char text[128]) MUST_CHECK;

static inline bool submit_has_keys(const struct msg_submit *m) { return (m->keys.len | m->flow_keys.len) != 0; }

/* At most how much of the log such a frame needs. Each task may get a record, which has the head and repeats some of its fields.
 * `own_bytes` counts the payloads once and the keys twice. */
static inline size_t submit_keys_log_bytes(size_t count, size_t head_bytes, size_t own_bytes)
{
	return 4096 + count * (2 * head_bytes + 512) + own_bytes;
}

/* An encoded TaskHead whose last bytes are its key, its flow key or both, so that other keys cost a copy and no encoding.
 * Free `bytes` with buf_free. */
struct keyed_head {
	struct buf bytes;
	size_t key_at;                /* where they begin. Heads that differ only in those keys have the same bytes before it */
	size_t key_field, flow_field; /* where their offsets are; 0 = that key is not at the end */
};
struct keyed_head keyed_head_of(struct task_head fields, bool key, bool flow_key);
struct keyed_head keyed_head_new(struct span head); /* for the key only, of bytes that task_head_decode accepts */
/* The head with these keys, valid until the next call. It may exceed LIMIT_HEAD_BYTES. */
struct span keyed_head_with_both(struct keyed_head *head, struct span key, struct span flow_key);
static inline struct span keyed_head_with(struct keyed_head *head, struct span key)
{
	return keyed_head_with_both(head, key, span_of(NULL, 0));
}

/* Does struct keyed_head give this head, with only its key at the end, or with `flow` only its flow key? `key_at` is where that begins.
 * In a head from another encoder, other fields could lie in or behind the key. It costs a decoding and an encoding. */
bool head_has_keyed_form(struct span head, size_t key_at, bool flow);

/* Splits a decoded SUBMIT into the frames without lists that it stands for. Neighbours without idempotency keys stay together if they
 * have the same flow key. */
struct submit_parts {
	struct msg_submit one;              /* these four describe the current part */
	struct span payload, key, flow_key; /* a key is empty if the frame has no such list */
	struct msg_submit rest;
	struct span rest_payload;
	struct keyed_head head;
};
struct submit_parts submit_parts_of(const struct msg_submit *m, struct span payload);
bool submit_parts_next(struct submit_parts *parts); /* false: there is no more, and its memory is freed */

size_t codec_head_key_field(struct span head, bool flow); /* where the offset of TaskHead.key or flow_key is; the head must have it */
struct span codec_head_flow_key(struct span head);        /* of any bytes; empty if they have none */

#ifdef __cplusplus
}
#endif
