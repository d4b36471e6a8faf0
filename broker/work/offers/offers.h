/* broker/work/offers/offers.h: a worker offers a task that it cannot start, and an idle worker gets it (ADR 120).
 *
 * 1. The broker remembers no offer. It moves the task at once or declines, and the worker asks again later.
 * 2. Only a session that has neither a task nor a call counts as idle, because credit may also be a prefetch. It must also have
 *    answered a PING that a question has caused.
 * 3. A question only tells the worker whether there is such a session. */
#pragma once

#include "broker/work/work.h"
#include "wire/msg/offer.h"

static inline bool report_is_offer(const struct session *session, const struct msg_report *m)
{
	return m->count == 1 && m->items[0].verb == REPORT_RELEASE && m->items[0].flags & REPORT_FLAG_OFFER &&
	       session->features & FEATURE_OFFERS;
}

/* Moves the task to an idle session or declines, and tells the worker which. A question moves nothing. */
void offer_answer(struct conn *c, const struct report_item *item);
