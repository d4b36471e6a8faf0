/* clientlib/client/holder_impl.h: a call that this session answers, as holder.c and fetch.c see it. Private. */
#pragma once

#include "client.h"

/* An answer, or a part of one, that waits for credit, for its upload, or for one before it. */
struct spilled_answer {
	struct spilled_answer *next;
	struct hlk_call *call;
	uint32_t transfer;               /* 0: it is up, or needs not go up */
	struct hlk_answer answer;        /* its size is what it came with */
	struct buf data;
};

struct hlk_call {
	struct hlk *client;
	struct hlk_call *prev, *next;
	struct delivery *delivery;
	struct entry *entry;
	uint64_t number;                 /* at the broker */
	uint32_t connection;
	bool cancelled, answered;        /* answered: by the program; what it said still waits */
	struct fetch *fetch;             /* NULL: its payload is not a blob */
	int64_t forgotten_ms;            /* see unsettled.c */
	struct spilled_answer *spills, *last_spill;
	int64_t credit;                  /* a part may leave while there is any */
	uint64_t queued;                 /* what those that wait will cost */
	bool default_deadline;           /* the broker takes notices that it is in transit */
	bool known;                      /* to its handler */
	struct chain_node waiting;       /* for its handler; a known one: to be told that it is cancelled */
	void *ctx;
	struct hlk_call_info info;
	char address[HLK_ADDRESS_BYTES];
};
