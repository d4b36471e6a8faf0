/* broker/permit/objects.h: authorization of schedules, groups and redrives. Blobs are in blob.h, workers in admin/admin_permit.h.
 *
 * Each kind of object has one function, which serves its `show`, each row of its list, and every change to it. With `text`, a refusal
 * is explained there and written to the audit log. Lists pass NULL, and the refusal is silent. A refusal names only what the caller has
 * named itself, never the denied type or queue behind it. */
#pragma once

#include "broker/session/permit.h"

static inline bool permit_unrestricted(const struct session *session, enum access_verb verb) { return (session->always >> verb & 1) != 0; }

/* True if a rule whose target is more than `*` denies the verb on this name, or on what the name stands for. */
bool permit_denied_by_name(const struct session *session, enum access_verb verb, struct span name);
/* True if the session has the verb on at least one name. Without `text`, a refusal is silent. */
bool permit_anything(const struct session *session, enum access_verb verb, char text[256]);

/* A schedule is judged by its name, and by the type, queue and groups of its task. `name` is without the vnet. `task_verb` is the verb
 * that is needed on the task. A schedule that does not exist is judged by its name alone. */
bool permit_schedule(const struct session *session, enum access_verb verb, enum access_verb task_verb, struct span name, char text[256]);

/* A redrive is judged by its queue (`queue` is without the vnet) and by the type that it selects, if any. */
bool permit_redrive(const struct session *session, enum access_verb verb, struct span queue, struct span type, char text[256]);
/* The same for `see`, of a stored redrive of any vnet. */
bool permit_sees_redrive(const struct session *session, const struct redrive_info *info);

/* A group is judged by its name, its members and its callback. `see` needs one of those tasks, and `control` needs all of them.
 * `submit` (to join the group or to set its callback) needs all of them too, but a name is refused only by a rule that names it. */
bool permit_group(const struct session *session, enum access_verb verb, struct span name, char text[256]);

/* The groups that a submission joins or closes. */
static inline bool permit_groups_of(const struct session *session, const struct task_head *head, char text[256])
{
	return permit_unrestricted(session, ACCESS_SUBMIT) ||
	       ((head->group.len == 0 || permit_group(session, ACCESS_SUBMIT, head->group, text)) &&
		(head->after_group.len == 0 || permit_group(session, ACCESS_SUBMIT, head->after_group, text)));
}

/* Refuses an object for what lies behind it. Always returns false. */
bool permit_refuse(const struct session *session, enum access_verb verb, const char *kind, struct span name, char text[256]);
