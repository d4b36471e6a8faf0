/* clientlib/client/interrupt.h: ending a wait from a signal handler or another thread. Private; included by client.h.
 *
 * 1. hlk_interrupt sets a flag of the loop, and then wakes the loop. Each wait reads the flag before it sleeps, so none is missed.
 * 2. The outermost call takes the flag and returns HLK_INTERRUPTED. A wait inside a handler ends too, but leaves the flag pending.
 * 3. A wait that does not poll the loop's descriptor sleeps for INTERRUPT_CHECK_MS at most. */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>

struct hlk;

enum { INTERRUPT_CHECK_MS = 10 };

struct interrupt {
	_Atomic bool pending;
	bool noticed; /* it has ended a wait inside a turn, so even hlk_process takes it */
};

bool interrupt_pending(const struct hlk *c);
bool interrupt_notice(struct hlk *c); /* interrupt_pending, for a wait inside a turn that ends if it is true */
int interrupt_error(struct hlk *c);   /* sets and returns HLK_INTERRUPTED */
int interrupt_take(struct hlk *c);    /* HLK_OK if none is pending; else clears the flag and returns interrupt_error */
