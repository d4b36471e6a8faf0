/* clientlib/client/interrupt.c: see interrupt.h. In the flow: hlk_interrupt -> INTERRUPT -> client_wait. */
#include "client.h"

static void interrupt_one(struct hlk *c)
{
	atomic_store(&c->loop->interrupt.pending, true);
	hlk_wake(c);
}

void hlk_interrupt(struct hlk *c)
{
	fork_visit(c, interrupt_one); /* the call that it ends may be hlk_close */
}

bool interrupt_pending(const struct hlk *c)
{
	return atomic_load(&c->loop->interrupt.pending);
}

bool interrupt_notice(struct hlk *c)
{
	c->loop->interrupt.noticed = interrupt_pending(c);
	return c->loop->interrupt.noticed;
}

int interrupt_error(struct hlk *c)
{
	return error_set(c, HLK_INTERRUPTED, "%s", hlk_error_text(HLK_INTERRUPTED));
}

int interrupt_take(struct hlk *c)
{
	if (!interrupt_pending(c))
		return HLK_OK;
	atomic_store(&c->loop->interrupt.pending, false);
	c->loop->interrupt.noticed = false;
	return interrupt_error(c);
}
