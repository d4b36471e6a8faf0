/* storage/io/spin.h: whether polling for something has been worth it lately. Begins as zeros. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

enum { SPIN_GAIN = 2, SPIN_LOSS = 3, SPIN_DEBT_MAX = 16 };

struct spin {
	int32_t debt; /* grows when it was in vain */
	uint32_t skipped;
};

/* At the most debt one chance in `every` is taken as a trial. */
static inline bool spin_worth(struct spin *s, uint32_t every)
{
	if (s->debt == SPIN_DEBT_MAX && ++s->skipped < every)
		return false;
	s->skipped = 0;
	return true;
}

static inline void spin_note(struct spin *s, bool came)
{
	const int32_t debt = s->debt + (came ? -SPIN_GAIN : SPIN_LOSS);
	s->debt = debt < 0 ? 0 : debt > SPIN_DEBT_MAX ? SPIN_DEBT_MAX : debt;
}
