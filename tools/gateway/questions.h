/* tools/gateway/questions.h: frames that the gateway has sent through deputy.h, until the broker's REPLY. */
#pragma once

#include "clientlib/client/deputy.h"
#include "gateway.h"

/* Lies in what it is about. Its owner calls question_end before it frees it, and has its own time limit. */
struct question {
	void (*replied)(struct question *q, const struct msg_reply *m);
	void (*repeat)(struct question *q); /* after a reconnect. NULL: the question is lost with its connection */
	struct hlk *hlk;
	uint32_t correlation;
	struct chain_node node;
};

deputy_reply_fn questions_take_reply; /* for deputy_ask and deputy_report, with the gateway as their context */
void question_await(struct gateway *g, struct question *q, struct hlk *hlk, uint32_t correlation);
static inline void question_end(struct question *q) { chain_leave(&q->node); }
void questions_repeat(struct gateway *g, const struct hlk *hlk); /* that client has connected */
