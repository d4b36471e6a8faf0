/* tools/definitions/snapshot.h: reads the definitions of a broker. It changes nothing.
 *
 * 1. Lists leave out what the caller may not see. Where the snapshot must be complete, such a caller is refused. */
#pragma once

#include "def.h"
#include "remote.h"

struct snapshot {
	struct defs defs;               /* queues have every setting, also those with the default value */
	struct queue_settings defaults; /* of a new queue on this broker */
	json_t *tasks;                  /* key of a queue that is not empty -> {"waiting", "running", "dead"} */
	json_t *old_fingerprints;       /* key of a type that also accepts the fingerprints of earlier schemas -> true */
	json_t *token_holders;          /* key of a principal that has a valid token -> true */
	json_t *tokens;                 /* the number of a token without an end, in hexadecimal -> {name, declared} */
	bool old_broker;                /* version 0.2.0, which tells neither its vnets nor its defaults */
};

/* Reads what is needed to apply `wanted`: the kinds that it has sections for, in the vnets that it names. With `complete` it reads
 * every vnet that `wanted` covers. An exit code, after a message. Call snapshot_free in either case. */
int snapshot_read(struct snapshot *out, struct remote *remote, const struct defs *wanted, bool complete) MUST_CHECK;
void snapshot_free(struct snapshot *snapshot);

/* Is this a schedule for a single time that has passed? */
bool schedule_is_over(const json_t *schedule);
/* May this principal log in to the vnet as a member? False for NULL. */
bool principal_has_vnet(const json_t *principal, const char *vnet);
json_t *principal_named(json_t *principals, const char *name);
