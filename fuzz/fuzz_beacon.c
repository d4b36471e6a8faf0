/* fuzz/fuzz_beacon.c: any datagram, as a broker and as a client read it.
 *
 * Properties: what is taken is no smaller than an answer; it is never both question and answer, so brokers do not answer each other; its
 * name ends, and is harmless on a terminal and in a list of URLs; an answer can be dialled. */
#include "wire/base/beacon.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct beacon question, answer;
	bool asks = beacon_read(span_of(data, size), BEACON_QUESTION, &question);
	bool answers = beacon_read(span_of(data, size), BEACON_ANSWER, &answer);
	if (!asks && !answers)
		return 0;
	const struct beacon *b = asks ? &question : &answer;
	ENSURE(asks != answers && size >= sizeof answer && memchr(b->name, 0, sizeof b->name) != NULL);
	for (const char *at = b->name; *at; at++)
		ENSURE(*at > ',' && *at <= 'z');
	ENSURE(beacon_asks_for(b, b->name) && beacon_asks_for(b, "?") == !b->name[0]);
	ENSURE(asks || (b->name[0] && b->tcp_port + b->tls_port > 0));
	return 0;
}
