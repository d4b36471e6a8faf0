/* broker/session/permit.h: may this session do that? Every frame and every verb asks here; the rules are in access.h.
 *
 *   frame -> PERMIT -> propose;   a change of rules -> PERMIT -> sessions, entries and subscriptions that are no longer allowed end
 *
 * The plain path costs a load and a test: a session knows which verbs it may use on everything in its vnet (session.always).
 *
 * Vnets. A queue or schedule of the vnet "default" is kept under its own name, that of any other as VNET/NAME: so a queue, and with it
 * each of its tasks, is in exactly one vnet, and the same name in two vnets is two queues. What clients say and are told is NAME alone;
 * a '/' in it is refused. An id of another vnet is treated as one that never was. */
#pragma once

#include "broker/state/vnet.h"
#include "session.h"

/* May it log in to a vnet that is not its own? */
bool permit_guest_is_invited(const struct shard *s, const struct who *who, struct span vnet);
/* On the wall clock; UINT64_MAX: they have no end. */
uint64_t permit_credentials_end(const struct session *session);
/* The session's who and vnet are set, or the rules have changed. */
void permit_begin(struct session *session);

bool permit_slow(const struct session *session, enum access_verb verb, struct span target, char text[256]);
/* False with the reason, which names what is missing. */
static inline bool permit(const struct session *session, enum access_verb verb, struct span target, char text[256])
{
	return (session->always >> verb & 1) != 0 || permit_slow(session, verb, target, text);
}
/* Writes a refusal to the audit log, and publishes its system event. */
void permit_audit_refusal(const struct session *session, enum access_verb verb, struct span target);
/* As permit, but for lists, where what is not to be seen is left out without a word. */
bool permit_quiet(const struct session *session, enum access_verb verb, struct span target);
static inline bool permit_sees(const struct session *session, struct span target) { return permit_quiet(session, ACCESS_SEE, target); }
static inline bool permit_monitors(const struct session *session, struct span name) { return permit_quiet(session, ACCESS_MONITOR, name); }
/* For what lies behind a name that was allowed: it is refused only by a rule that names it (see below). */
bool permit_behind(const struct session *session, enum access_verb verb, struct span target, char text[256]);
/* Tasks with this head: their type, and the queue that they would wait in. */
bool permit_submit(const struct session *session, const struct task_head *head, char text[256]);
/* The same for a guest, whose tasks name nothing that members share by name. */
enum err permit_guest_submit(const struct session *session, const struct task_head *head, char text[256]) MUST_CHECK;
/* Is the verb allowed on all that begins as the pattern does? */
bool permit_pattern(const struct session *session, enum access_verb verb, struct span pattern, bool descendants, char text[256]);
/* May an entry of this service be seen, and served, in that vnet, which may be another? */
bool permit_entry(const struct session *session, struct span service, struct span vnet, char text[256]);
/* Whose idempotency keys and producers these are. `kind` is an enum who_kind. */
uint64_t permit_scope(uint8_t kind, struct span name, const char *vnet);

/* True while rules restrict this session and the types of old tasks are still being read (type_index_pending). Until then those tasks
 * count as denied, so whatever asks about tasks should wait. permits_run follows when they are read. */
bool permit_types_pending(const struct session *session);
static inline bool permit_waits(const struct session *session)
{
	const uint32_t verbs = 1u << ACCESS_SEE | 1u << ACCESS_SERVE | 1u << ACCESS_CONTROL;
	return (session->always & verbs) != verbs && permit_types_pending(session);
}

/* It ends here and now, its leases are taken back; its client is told why, and what it may still do it can do by dialling again. */
void permit_end(struct session *session, const char *why);
/* The session's token or certificate is no longer valid, so its connection is closed. If it has leases and its principal is enabled, it
 * keeps its grace period, in which that principal can resume it with other credentials. Otherwise it ends, and the result is false. */
bool permit_credentials_ended(struct session *session, const char *why);
/* Its namespace is not served here. Its connection is closed with a retryable error, and the session stays in its grace period. */
void permit_evict(struct session *session, const char *why);
/* A HELLO that names this session was refused. If the session is waiting for new credentials, its client has none, and it ends. */
void permit_resume_refused(struct session *session);
/* A record of principals, tokens or rules was applied: told to operators, and looked at in this turn. */
void permit_changed(struct shard *s, const struct log_record *record);
/* A REC_ACCESS was applied: marks the sessions that permits_run must check. Returns false if only a login has changed. */
bool permit_applied(struct shard *s);
void permits_run(struct shard *s);

/* ---- names in vnets ---- */

struct vnet_name { char at[LIMIT_NAME_BYTES + 1]; };
/* The name under which it is kept. An empty span where there is no such name: it has a '/' in it, or is too long. */
struct span vnet_join(const char *vnet, struct span name, struct vnet_name *room);
struct span vnet_full(const struct session *session, struct span name, struct vnet_name *room);

/* ---- judge.c: rules are about things, not about the names that somebody types ----
 *
 * 1. An alias needs the verb on its type, too.
 * 2. A queue holds the types that are bound to it or feed it. A rule that names one of them keeps a principal from serving, seeing and
 *    controlling the queue, unless a rule names the queue and allows it.
 * 3. A rule names something where its target is more than `*`. So "nothing but these" needs no rules about what lies behind them.
 * 4. A task needs the verb on its queue, and no rule may name its own type and deny it, unless a rule names the queue and allows it. */

struct task_type;

struct question {
	struct shard *s;
	const struct who *who;
	enum access_verb verb;
	struct span vnet;
	bool own; /* it is a member of that vnet */
};

/* Returns what the verdict is about: the name, or what it stands for. */
struct span judge_name(const struct question *q, struct span name, struct verdict *out);
/* The verdict of judge_name alone. */
bool judge_allows(const struct question *q, struct span name);
/* Is the verb allowed on some name that matches the pattern? */
bool judge_allows_some(const struct question *q, struct span pattern);
/* Does a rule whose target is more than `*` deny this name, or what the name stands for? */
bool judge_denies_name(const struct question *q, struct span name);
/* Does a rule name this and deny it? */
bool judge_named(const struct question *q, struct span name, struct verdict *out);
/* The same for anything that matches a pattern which ends in `*`, by its name or an alias. */
bool judge_within(const struct question *q, struct span pattern, struct verdict *out);
/* Does rule 4 deny a task of this type (NULL: unknown) in this queue? */
bool judge_type_denied(const struct question *q, struct span queue, const struct task_type *type);
/* The queue that is bound to this type; empty = none. */
struct span judge_bound(const struct question *q, struct span type);
