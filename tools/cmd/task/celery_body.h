/* tools/cmd/task/celery_body.h: the body of a Celery message, which has the task's arguments. */
#pragma once

#include "wire/base/span.h"

struct celery_body {
	struct buf bytes;
	struct span arguments; /* the part of `bytes` that has them; empty unless this is a task of Celery's protocol 2 */
	bool has_summary;
	struct buf summary; /* the headers argsrepr and kwargsrepr, in which a producer can hide arguments */
};

/* The payload is kombu's envelope: a JSON object whose `body` is base64 if `properties.body_encoding` says so. For a whole envelope of
 * that kind, this fills the zeroed `out`. Otherwise it returns false. Call celery_body_free in either case. */
bool celery_body_read(struct span payload, struct celery_body *out);
void celery_body_free(struct celery_body *body);
