/* wire/base/beacon.h: the datagram by which a client asks the local networks for a broker, and a broker answers (docs/adr/0018). */
#pragma once

#include "span.h"

#define BEACON_GROUP 0xe0000001u /* 224.0.0.1: all hosts of a link. Nobody has to join it, and no router passes it on */
#define BEACON_NAME_RULE "up to 253 letters, digits, dots, hyphens and underscores"
enum { BEACON_PORT = 4333, BEACON_NAME = 256 };
enum beacon_kind { BEACON_QUESTION = 0x3f4b4c48, BEACON_ANSWER = 0x214b4c48 }; /* "HLK?", "HLK!" */

/* As it travels, both ways. */
struct beacon {
	uint32_t kind;
	uint16_t tcp_port, tls_port; /* at the address that the answer comes from; 0 = none */
	uint64_t echo;               /* random in a question, the same in its answer */
	uint64_t broker;             /* tells brokers of one name apart */
	char name[BEACON_NAME];      /* in a question: "" = any */
};
_Static_assert(sizeof(struct beacon) == 280, "no padding");

bool beacon_name_ok(const char *name); /* "" is */
/* False: it is not one of this kind. Bytes behind it are ignored. */
bool beacon_read(struct span bytes, enum beacon_kind kind, struct beacon *out);
bool beacon_asks_for(const struct beacon *question, const char *name);
