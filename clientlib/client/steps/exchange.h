/* clientlib/client/steps/exchange.h: requests and blob transfers that wait for their answer, in a
 * handler or outside of one. Private.
 *
 * Each function returns HLK_OK, or sets the client's error. Nothing refers to the caller's memory
 * after it has returned. */
#pragma once

#include "clientlib/client/client.h"
#include "wire/msg/steps.h"

struct exchange {
	struct hlk *client;
	const struct hlk_task *task; /* the wait ends when its lease does; NULL: there is none */
	struct transit_timer timer;
	bool unanswered; /* a copy of the last request was sent, and has got no answer */
	struct handler_wait wait;
};

struct exchange_reply {
	uint64_t count, next;
	bool cut_off, cut_off_for_markers;
	uint8_t hand_backs;
	uint32_t code_version;
	char pass_step[LIMIT_NAME_BYTES + 1];
	struct buf page; /* the caller frees it */
	char text[256];
};

/* HLK_OK if the caller may block here, else HLK_WRONG_STATE. The mock answers at once, so it also
 * allows the handlers of an event loop. */
int exchange_allowed(struct hlk *c);
/* Lets the client work for a moment. */
int exchange_turn(struct exchange *x);
int exchange_pause(struct exchange *x, int64_t ms);
/* Repeats the request after a reconnect. With a task, it also does so after a temporary refusal. */
int exchange_request(struct exchange *x, const struct msg_request *request,
		     struct exchange_reply *reply);
/* Uploads the value of `s` if it is too large for an entry. The value then refers to *ref. */
int exchange_spill(struct exchange *x, struct step *s, struct blob_ref *ref);
/* Replaces a blob's reference by its content. */
int exchange_fetch(struct exchange *x, struct buf *value);
/* Submits a task, and waits for its id. */
int exchange_submit(struct exchange *x, struct hlk_head *head, struct span payload, uint64_t *id);
