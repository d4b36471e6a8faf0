/* clientlib/client/dial.h: when the next attempt to connect starts, and to which node (section 3.7 of the protocol). Private.
 *
 * 1. An attempt is a struct link. The rest of the library sees only c->link, so the others wait in dial.others, and net_step swaps
 *    each of them in for its turn. A place whose state is LINK_WAITING is free.
 * 2. The first WELCOME closes the others, so a client with a session has only c->link.
 * 3. Only the newest attempt moves the round on, when it fails or has been silent for about a second.
 * 4. The addresses of a node and then the other nodes follow a failure at once. A pause with jitter separates the rounds. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct addrinfo;
struct hlk;
struct link;

enum { DIAL_OTHERS = 4, DIAL_STAGGER_MS = 1000 };

struct dial {
	struct link *others;             /* owned: DIAL_OTHERS places; NULL until two attempts overlap */
	int64_t due_ms;                  /* of the next attempt */
	uint32_t drops;                  /* of connections that had a session */
	uint32_t series;                 /* HELLO.series of the open attempts */
	uint32_t begun;                  /* numbers the attempts */
	uint32_t newest;                 /* the number of the attempt at `node`; 0: `node` is that of the next attempt */
	uint32_t node;
	uint32_t failures, round;        /* since the last session */
	uint32_t silent;                 /* attempts in a row that had no answer when the next one began */
	uint32_t sent_to, sent_by;       /* nodes, from 1: the one that a refusal names; where the round goes on if that fails */
	bool trial;                      /* `node` was named by a node that would relay the client otherwise */
	bool stays;                      /* until the next WELCOME it asks to be relayed */
	uint32_t refused_by;             /* the node, from 1, whose UNAVAILABLE is `refusal` */
	char *refusal;                   /* it says more than a failure to reach another node does; NULL: there is none */
	struct addrinfo *addresses, *address; /* of `node` */
	uint8_t address_number;          /* the place of `address` among them, from 0 */
};

void dial_swap(struct hlk *c, struct link *other);
bool dial_is_open(const struct hlk *c);       /* is there an attempt, or a connection? */
bool dial_tries(const struct hlk *c, uint32_t node); /* the same for one node */
void dial_go_to(struct hlk *c, uint32_t node, uint32_t sent_by); /* the next attempt goes there */
void dial_begin(struct hlk *c);               /* c->link becomes a free place for the next attempt, with its node */
void dial_stagger(struct hlk *c);             /* the newest attempt has its socket */
void dial_advanced(struct hlk *c);            /* c->link uses TLS, and is about to leave LINK_CONNECTING or LINK_TLS */
int64_t dial_due_ms(const struct hlk *c);     /* due_ms, or later while a finished TLS handshake holds back the next */
void dial_again(struct hlk *c);               /* c->link is a kept connection that gets a new HELLO */
void dial_failed(struct hlk *c);              /* the attempt in c->link has just been closed */
void dial_lost(struct hlk *c);                /* the same for a connection that had a session */
void dial_close_others(struct hlk *c);        /* without a word, because a GOODBYE would end the session */
void dial_welcomed(struct hlk *c);
void dial_free(struct hlk *c);
