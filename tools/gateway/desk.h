/* tools/gateway/desk.h: what blocks is done at a desk: a thread, with a client that has the caller's token. */
#pragma once

#include "route.h"
#include "tools/cmd/served.h"

/* Lies in what it is about. Begin with zeros; it is the desk's until `done`. */
struct errand {
	/* At the desk: it touches nothing of the loop. A code of the library. */
	int (*work)(struct errand *e, struct hlk *c);
	/* In the loop, once, never inside desk_ask; also where `work` was not called. It may free the errand. */
	void (*done)(struct errand *e);
	struct request *request; /* may be NULL. Held until behind `done`; once it is over or expired the errand is not begun */
	bool of_nodes;           /* it asks single nodes, which may be silent. Such errands have desks of their own */
	bool bounded;            /* the request keeps its deadline. Otherwise the errand, once begun, may last while the broker answers */
	bool abandoned;          /* the loop may set it at any time. The errand is then not begun */
	struct served served;    /* the outcome: code, said, shut_out */

	void (*run)(struct errand *e, struct cli *cli); /* in the place of `work`: it connects by itself */
	struct seat *seat;
	struct chain_node node;
};

/* Token, vnet and the request's choice of a principal are copied.
 * Callers take turns; one whose line is full gets HLK_RESOURCE_EXHAUSTED. */
void desk_ask(struct gateway *g, struct errand *e, const char *token, const char *vnet);
/* Answers its request with why it failed. */
void desk_refuse(struct errand *e);

/* ---- desk_command.c ---- */

/* A handler: runs the command of the route, and answers with what `-o json` prints. Also later, for a request that is not over. */
void desk_answer(struct request *r);

/* The errand that does it. */
struct order {
	struct errand errand;
	struct query query;
	struct buf text;            /* the document */
	uint64_t next, total;       /* of a list: the cursor, or 0; its rows, or SIZE_UNKNOWN */
	void *ctx;

	const char *match, *sort, *fields;
	struct buf rows, row_text;
};
struct order *order_new(struct request *r, void (*done)(struct errand *e));
void order_ask(struct order *o, const char *vnet); /* desk_ask, for an order that has its query */
void order_free(struct order *o);

/* ---- desk_live.c ---- */

void desk_live(struct request *r);
