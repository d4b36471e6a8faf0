/* wire/msg/offer.h: a worker offers a task that it cannot start to an idle worker. See (7.17) in docs/protocol.md. */
#pragma once

enum {
	FEATURE_OFFERS = 1 << 28,
	REPORT_FLAG_OFFER = 16, /* in ReportItem.flags of a Release that is the only item of its frame */
};

enum {
	OFFER_QUESTION = 1, /* its app_code, if it only asks whether a worker is idle for the task */
	OFFER_UNWANTED = 1, /* ReportedItem.number of the answer to that. With 0, the item answers an offer or a Release. */
	OFFER_WANTED = 2,
};
