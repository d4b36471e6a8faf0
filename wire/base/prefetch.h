/* wire/base/prefetch.h: starts loading memory into the processor's cache.
 *
 * With thousands of connections that each have one task, a connection is no longer cached when its turn comes. Loading the next ones in
 * advance lets their cache misses overlap. */
#pragma once

#include "base.h"

enum { CACHE_LINE = 64 };

/* Any address is allowed, also NULL. */
__attribute__((always_inline)) static inline void prefetch(const void *at, size_t bytes)
{
#pragma GCC unroll 8
	for (size_t i = 0; i < bytes; i += CACHE_LINE)
		__builtin_prefetch((const void *)((uintptr_t)at + i));
	__builtin_prefetch((const void *)((uintptr_t)at + bytes - 1));
	__asm__ volatile(""); /* GCC removes the calls of a function that only prefetches */
}
