/* broker/permit/verbs.h: what a REQUEST verb needs. Its row in wire/msg/verbs.def names the permission, the kind of object that the
 * permission applies to, and whether the verb changes anything.
 *
 *   REQUEST -> admin_request -> admin_permit (finds the object, authorizes it) -> handler
 *
 * 1. `enum verb` is made from the same rows, so there is no verb without a permission.
 * 2. A list authorizes each of its rows with the function that authorizes its `show`. */
#pragma once

#include "wire/msg/msg.h"
#include "broker/state/access.h"

/* What a verb acts on, and where the request names it. */
enum verb_object {
	OBJECT_CALLER,       /* the caller's own session or credentials: no permission is needed */
	OBJECT_ROWS,         /* a list: the request is allowed, and rows that the caller may not see are left out */
	OBJECT_SOME_ROWS,    /* the same, but a caller that may see nothing at all is refused */
	OBJECT_ANYTHING,     /* the permission is needed on something, whatever that is */
	OBJECT_BROKER,       /* the whole broker: the permission is needed on `*` */
	OBJECT_PRINCIPAL,    /* REQUEST.name: the caller itself, or else as OBJECT_BROKER */
	OBJECT_VNET,         /* REQUEST.name */
	OBJECT_TYPE,         /* REQUEST.name: a type or an alias */
	OBJECT_TASKS,        /* REQUEST.tasks: each task is authorized and answered separately */
	OBJECT_QUEUE,        /* REQUEST.name */
	OBJECT_WHOLE_QUEUE,  /* REQUEST.name, and the type of each open task and dead letter in it */
	OBJECT_QUEUE_OR_ROWS, /* as OBJECT_QUEUE if the request has a name, else as OBJECT_ROWS or OBJECT_TASKS */
	OBJECT_BINDING,      /* the queue in REQUEST.name and the types that match REQUEST.text */
	OBJECT_SUBSCRIPTION, /* the queue in REQUEST.name and the events that match REQUEST.text */
	OBJECT_GROUP,        /* REQUEST.name: the group, its members and its callback */
	OBJECT_SCHEDULE,     /* REQUEST.name: the schedule and the task that it submits */
	OBJECT_REDRIVE,      /* the queue of the redrive */
	OBJECT_WORKERS,      /* the sessions that REQUEST.name or REQUEST.session selects, and what they serve */
	OBJECT_BLOB,         /* the blob whose digest is in the request, and its references */
};

struct verb_rule {
	enum access_verb permission;
	enum verb_object object;
	bool changes; /* it changes durable state, a setting or another session */
};

/* Returns false if `verb` is not a verb of this version. */
bool verb_rule(uint32_t verb, struct verb_rule *out);
