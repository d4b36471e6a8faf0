/* broker/web/web_request.h: the head of one HTTP request. No body is read and no second request, so there is nothing to smuggle. */
#pragma once

#include "wire/base/span.h"

enum { WEB_REQUEST_BYTES = 8192 };
enum web_path { WEB_METRICS, WEB_HEALTH, WEB_READY, WEB_PATHS };

struct web_request {
	const char *refusal, *why; /* NULL: it is good. Else a status, "404 Not Found", and a sentence; static */
	enum web_path path;
	bool head_only, chunks;    /* HEAD; HTTP/1.1 */
	struct span token;         /* of Authorization: Bearer; borrowed from the input */
};

/* False: more bytes are needed, which is never so from WEB_REQUEST_BYTES on. More bytes do not change what it has said. */
bool web_request_read(struct span in, struct web_request *out) MUST_CHECK;
