/* tools/cmd/task/celery_body.h: the body of a Celery message, which has the task's arguments. */
#pragma once

#include "wire/base/span.h"

/* The payload is kombu's envelope: a JSON object whose `body` is base64 if `properties.body_encoding` says so. For a whole envelope of
 * that kind, this decodes the body into the empty `out`. Otherwise it returns false, and `out` stays empty.
 * `arguments` becomes the part of `out` that has the task's arguments. It is empty unless this is a task of Celery's protocol 2. */
bool celery_body(struct span payload, struct buf *out, struct span *arguments);
