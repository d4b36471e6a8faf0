/* broker/permit/blob.c: see blob.h. */
#include "blob.h"
#include "cache.h"

#include "broker/lookup/task_lookup.h"
#include "broker/state/blob_holders.h"
#include "broker/state/hash.h"

enum { MANY_HOLDERS = 16 };

/* ---- grants ---- */

/* Changes when a rule for this principal is added or removed, and not otherwise. */
static uint64_t rules_hash(const struct session *session)
{
	struct shard *s = session->shard;
	const uint32_t count = access_counts(s->state.access).rules;
	struct access_info rule;
	uint64_t hash = s->sessions.hash_seed;
	shard_looks(s, count / 8);
	for (uint32_t i = 0; i < count; i++) {
		access_rule(s->state.access, i, &rule);
		if (access_pattern_matches(rule.name, span_str(session->who.name)) && access_pattern_matches(rule.vnet, span_str(session->vnet)))
			hash = bytes_hash(rule.target, hash + 2 * (uint64_t)rule.verbs + rule.deny);
	}
	return hash;
}

static uint64_t grant_key(const struct session *session, const struct blob *b)
{
	const uint64_t both[2] = { session->scope, b->number };
	return bytes_hash(span_of(both, sizeof both), rules_hash(session)) | 1;
}

static bool has_grant(const struct session *session, const struct blob *b)
{
	const struct map64 *grants = &permit_cache(session->shard)->grants;
	return grants->count > 0 && map64_find(grants, grant_key(session, b));
}

/* Drops the grants for blobs that are gone. Runs each time the number of grants has doubled. */
static void sweep(struct shard *s)
{
	struct permit_cache *cache = permit_cache(s);
	struct map64 old = cache->grants;
	cache->grants = (struct map64){ 0 };
	for (uint32_t i = 0; i < old.cap; i++)
		if (old.slots[i].key && blobs_by_number(tasks_blobs(s->tasks), old.slots[i].value))
			map64_add(&cache->grants, old.slots[i].key, old.slots[i].value, NULL);
	cache->grants_swept = cache->grants.count;
	shard_looks(s, old.count);
	map64_free(&old, NULL);
}

void blob_grant(const struct session *session, const struct blob *b)
{
	struct shard *s = session->shard;
	if (!b || permit_all_blobs(session) || has_grant(session, b))
		return;
	struct permit_cache *cache = permit_cache(s);
	if (cache->grants.count > 2 * cache->grants_swept)
		sweep(s);
	map64_add(&cache->grants, grant_key(session, b), b->number, NULL);
}

static const struct blob *blob_at(const struct session *session, struct span refs, size_t at)
{
	return blobs_find(tasks_blobs(session->shard->tasks), span_str(session->vnet), refs.data + at);
}

void blob_grant_refs(const struct session *session, struct span refs)
{
	for (size_t at = 0; at + BLOB_REF_BYTES <= refs.len; at += BLOB_REF_BYTES)
		blob_grant(session, blob_at(session, refs, at));
}

void blob_grant_payloads(const struct session *session, struct span event_head, const struct span *payloads, uint32_t count)
{
	struct event_head head;
	char why[128];
	if (permit_all_blobs(session) || event_head_decode(event_head, &head, why) != ERR_OK || head.payload != PAYLOAD_BLOB)
		return;
	for (uint32_t i = 0; i < count; i++)
		blob_grant_refs(session, payloads[i]);
}

/* ---- references ---- */

static bool is_uploader(const struct session *session, const struct blob *b)
{
	return span_eq(blob_principal(b), span_str(session->who.name));
}

static bool holder_allows(const struct session *session, enum access_verb verb, const struct blob_holder *holder)
{
	shard_looks(session->shard, 8);
	if (holder->kind == HOLDER_SCHEDULE)
		return !session->who.guest && permit_schedule(session, verb, verb, vnet_short(holder->name), NULL);
	if (holder->kind == HOLDER_LAST_VALUE)
		return permit_quiet(session, ACCESS_SUBSCRIBE, holder->name) && !permit_denied_by_name(session, verb, holder->name);
	return session_may(session, verb, holder->task);
}

static bool any_holder_allows(const struct session *session, enum access_verb verb, const struct blob *b)
{
	struct blob_holder holder;
	for (uint32_t cursor = 0; blob_holder_next(b, &cursor, &holder);)
		if (holder_allows(session, verb, &holder))
			return true;
	return false;
}

/* After a restart, a lease has no session until its worker is back. */
static bool is_leased_to(const struct session *session, const struct task_view *view)
{
	const struct session *worker = view->holder ? tasks_holder_ctx(view->holder) : NULL;
	return (view->state == TASK_LEASED || view->state == TASK_STARTED) && (!worker || worker->scope == session->scope);
}

/* Producers and workers need their blobs without `see`. */
static bool works_with(const struct session *session, const struct blob *b)
{
	const bool own = is_uploader(session, b);
	struct blob_holder holder;
	struct task_view view;
	for (uint32_t cursor = 0; blob_holder_next(b, &cursor, &holder);) {
		shard_looks(session->shard, 8);
		if (holder.task == 0) {
			if (own && holder.kind == HOLDER_LAST_VALUE && permit_quiet(session, ACCESS_PUBLISH, holder.name))
				return true;
		} else if (tasks_show(session->shard->tasks, holder.task, &view)) {
			if ((own || is_leased_to(session, &view)) && session_may(session, ACCESS_SERVE, holder.task))
				return true;
			if (own && session_may(session, ACCESS_SUBMIT, holder.task))
				return true;
		}
	}
	return false;
}

/* ---- pins ---- */

static bool shared_by_pin(const struct session *session, const struct blob *b)
{
	const struct question q = { session->shard, &session->who, ACCESS_SEE, span_str(session->vnet), true };
	struct verdict verdict;
	for (uint32_t i = 0; i < b->pin_count && !session->who.guest; i++) {
		(void)judge_name(&q, span_str(b->pins[i]), &verdict);
		if (verdict.allowed && verdict.why == VERDICT_RULE && !span_eq(verdict.rule.target, span_str("*")))
			return true;
	}
	return false;
}

static bool hidden_by_pin(const struct session *session, const struct blob *b)
{
	for (uint32_t i = 0; i < b->pin_count; i++)
		if (permit_denied_by_name(session, ACCESS_SEE, span_str(b->pins[i])))
			return true;
	return false;
}

/* blob.carried does not survive a checkpoint. The times do: unreferenced_ms moves when the last reference ends. */
static bool was_never_carried(const struct blob *b)
{
	return !b->carried && b->references == 0 && b->spared == 0 && (b->pin_count > 0 || b->unreferenced_ms == b->created_ms);
}

/* ---- the decisions ---- */

bool permit_blob_see(const struct session *session, const struct blob *b)
{
	if (permit_all_blobs(session) || has_grant(session, b) || shared_by_pin(session, b))
		return true;
	if (b->references > 0)
		return any_holder_allows(session, ACCESS_SEE, b);
	return is_uploader(session, b) && !hidden_by_pin(session, b);
}

bool permit_blob_use(const struct session *session, const struct blob *b)
{
	if (permit_all_blobs(session))
		return true;
	if (session->who.guest ? is_uploader(session, b) : was_never_carried(b) && !hidden_by_pin(session, b))
		return true;
	if (!permit_blob_see(session, b) && !works_with(session, b))
		return false;
	if (b->holders.count > MANY_HOLDERS) /* so that one read for each of its tasks does not take quadratic time */
		blob_grant(session, b);
	return true;
}

bool permit_blob_control(const struct session *session, const struct blob *b, struct span pin, char text[256])
{
	char name[BLOB_NAME_BYTES];
	if (permit_unrestricted(session, ACCESS_CONTROL))
		return true;
	if (permit_denied_by_name(session, ACCESS_CONTROL, pin))
		return permit(session, ACCESS_CONTROL, pin, text); /* refuses, and says why */
	return b->references == 0 || any_holder_allows(session, ACCESS_CONTROL, b) ||
	       permit_refuse(session, ACCESS_CONTROL, "blob", span_str(blob_name(b->digest, name)), text);
}

bool permit_blob_refs(const struct session *session, struct span refs, char text[256])
{
	char name[BLOB_NAME_BYTES];
	for (size_t at = 0; !permit_all_blobs(session) && at + BLOB_REF_BYTES <= refs.len; at += BLOB_REF_BYTES) {
		const struct blob *b = blob_at(session, refs, at);
		if (b && permit_blob_use(session, b))
			continue;
		(void)snprintf(text, 256, "blob %s not found", blob_name(refs.data + at, name));
		return false;
	}
	return true;
}
