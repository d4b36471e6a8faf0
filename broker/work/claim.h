/* broker/work/claim.h: the sessions' side of tasks/lease/claims.h: who goes on the roster, and what a returning worker keeps. */
#pragma once

#include "broker/tasks/lease/terms.h"
#include "work.h"

/* Returns whether the registration may get tasks of its queue. If not, it is linked again when its session is on the roster. */
bool claim_enrol(struct consumer *x);
bool claim_enrol_for_unlogged(struct consumer *x); /* the same, before a delivery whose lease is not logged */
void claim_roster_applied(struct shard *s);
/* The session may have lost its last registration. It then leaves the roster soon, so that no new leader waits for it. */
void claim_review(struct session *session);
void claim_unenrol(struct session *session);

/* Settles which leases the session has, by the list in its SERVE. ERR_AGAIN: the frame must wait for a read or a record. */
enum err claim_leases(struct conn *c, const struct msg_serve *m) MUST_CHECK;
/* Could a longer list give the session a lease from before the takeover? */
bool claim_is_open(struct session *session);

void claim_begin_roster(struct shard *s); /* when a node begins to lead, so that the record is in its first batch */
void claim_run(struct shard *s); /* in each turn */
void claim_close(struct shard *s);
