/* broker/records/object_owner.h: the principal for which a binding, a durable subscription or a redrive acts, as records and checkpoints
 * store it. broker/permit/owner.h decides whether it may still act. */
#pragma once

#include "wire/msg/msg.h"

struct object_owner {
	uint64_t created_ms;            /* of the principal: a later one of the same name has another time. 0 = not known */
	char name[PRINCIPAL_BYTES + 8]; /* padded with zeros; "": there is no owner */
};
_Static_assert(sizeof(struct object_owner) == 80, "on disk");

/* Marks the reader as failed if the name is too long. */
static inline void object_owner_read(struct reader *r, struct object_owner *out)
{
	read_into(r, out, sizeof *out);
	r->failed = r->failed || !memchr(out->name, 0, PRINCIPAL_BYTES + 1);
}
