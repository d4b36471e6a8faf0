/* storage/blob/xml.h: answers of S3 servers: elements and their texts, read by expat. A document with a DOCTYPE is refused. */
#pragma once

#include "wire/base/span.h"

enum { XML_DEPTH = 16, XML_TEXT = 16384 }; /* the longest text is a session token from STS */

/* Called for each element, in order. The root has depth 0. Names are without the prefix of a name space. False: that is not what it should
 * be, and reading ends. */
struct xml_reader {
	bool (*opened)(void *ctx, const char *name, uint32_t depth);                   /* may be NULL */
	bool (*closed)(void *ctx, const char *name, uint32_t depth, const char *text); /* text: between the last tag and this one */
	void *ctx;
};
/* True where all of it was read, and taken. */
bool xml_read(struct span bytes, const struct xml_reader *reader);
