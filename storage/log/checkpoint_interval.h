/* storage/log/checkpoint_interval.h: how much log is written between two regular checkpoints. */
#pragma once

#include "wire/base/base.h"

enum {
	CHECKPOINT_LARGE_BYTES = 32 << 20,
	CHECKPOINT_EXTRA_MAX = 256 << 20,   /* a start after a crash replays at most so much more */
	CHECKPOINT_EXTRA_FREE_DIVISOR = 16, /* dead segments wait for the checkpoint, and may take only this part of the free space */
};

/* Twice the size of the last checkpoint. A large one is a big part of the broker's work, so it waits up to twice as long. */
static inline uint64_t checkpoint_interval(uint64_t checkpoint_bytes, uint64_t free_bytes)
{
	const uint64_t usual = 2 * checkpoint_bytes;
	const uint64_t extra = MIN_OF(usual, (uint64_t)CHECKPOINT_EXTRA_MAX);

	const bool has_space = extra <= free_bytes / CHECKPOINT_EXTRA_FREE_DIVISOR;
	return checkpoint_bytes >= CHECKPOINT_LARGE_BYTES && has_space ? usual + extra : usual;
}
