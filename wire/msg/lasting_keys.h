/* wire/msg/lasting_keys.h: the idempotency keys that keep a day under an automatic key window.
 *
 * A bridge finds a forwarded task again by its key, and Celery sends a chord's callback under one. The released versions of both cannot
 * ask for a window, so the broker recognizes their keys. */
#pragma once

#include "wire/base/span.h"

/* `header` is the name of one of the task's headers, or empty. */
static inline bool key_must_last(struct span key, struct span header)
{
	const struct span prefix = span_str("bridge/");
	return span_eq(span_of(key.data, MIN_OF(key.len, prefix.len)), prefix) || span_eq(header, span_str("celery-id"));
}
