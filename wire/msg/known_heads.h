/* wire/msg/known_heads.h: decoding for a receiver that gets the same few task heads again and again. */
#pragma once

#include "msg.h"
#include "wire/base/memo.h"

/* Gives exactly the result of msg_decode. `heads` collects heads that have passed all checks, which are then not decoded again.
 * Those checks depend on nothing but the head's bytes, so all connections can share one set, and nothing invalidates it.
 * `heads` may be NULL. */
enum err msg_decode_known(const struct frame *frame, struct memo *heads, struct msg *out, char text[128]) MUST_CHECK;
