/* tools/gateway/api/large_payload.h: a JSON answer with a large member `payload`, which is encoded while the caller reads it.
 *
 * The text can be six times as long as the payload, so only the payload is kept. The answer is that of request_answer_json. */
#pragma once

#include "tools/gateway/outgoing.h"
#include "tools/gateway/request.h"

/* Begin with zeros. */
struct large_payload {
	struct outgoing memory;
	uint8_t *bytes; /* NULL: there is none */
	size_t size, encoded;
	bool is_base64;
	struct buf text; /* is sent next, from `sent` on */
	size_t sent;
	struct buf tail; /* of the document, behind the payload */
};

/* Copies the bytes. The document gets the members of output_set_bytes, but with an empty string in their place. */
void large_payload_set(struct large_payload *p, struct request *r, json_t *document, struct span bytes);
void large_payload_answer(struct large_payload *p, struct request *r, const json_t *document); /* with status 200, once */
void large_payload_free(struct large_payload *p);                                              /* after an answer: when it is over */
