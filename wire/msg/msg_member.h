/* wire/msg/msg_member.h: one node of a cluster, as REPLY.specs answers VERB_CLUSTER_SHOW. Included by wire/msg/msg.h. */
#pragma once

#include "wire/base/err.h"
#include "wire/base/span.h"

struct member_info {
	struct span name, role, state, url, address, release;
	uint64_t lag, disk_free;
	int64_t clock_ms;
	struct span detail;
	uint64_t certificate_expires_ms;
	int8_t may_stop;
	struct span difference;
	bool cordoned;
};

void member_info_encode(struct buf *out, const struct member_info *m);
/* Borrows; each text ends in a zero byte. */
enum err member_info_decode(struct span bytes, struct member_info *out, char text[128]) MUST_CHECK;
