/* broker/guests/guest_blobs.c: see guest_blobs.h.
 *
 * What was named to it is noted, in memory. Behind a restart, what its tasks hold is found by a walk, once for each blob. */
#include "guest_blobs.h"

#include "broker/state/blob_holders.h"
#include "broker/session/permit.h"

static uint64_t note_key(const struct session *session, const struct blob *b)
{
	const uint64_t both[2] = { session->scope, b->number };
	return bytes_hash(span_of(both, sizeof both), session->shard->sessions.hash_seed) | 1;
}

/* Notes of blobs that are gone, each time their number has doubled. */
static void sweep(struct shard *s)
{
	struct map64 old = s->guest_blobs;
	s->guest_blobs = (struct map64){ 0 };
	for (uint32_t i = 0; i < old.cap; i++)
		if (old.slots[i].key && blobs_by_number(tasks_blobs(s->tasks), old.slots[i].value))
			map64_add(&s->guest_blobs, old.slots[i].key, old.slots[i].value, NULL);
	s->guest_blobs_swept = s->guest_blobs.count;
	shard_looks(s, old.count);
	map64_free(&old, NULL);
}

void guest_gets_blob(const struct session *session, const struct blob *b)
{
	struct shard *s = session->shard;
	if (!b || !session->who.guest || map64_find(&s->guest_blobs, note_key(session, b)))
		return;
	if (s->guest_blobs.count > 2 * s->guest_blobs_swept)
		sweep(s);
	map64_add(&s->guest_blobs, note_key(session, b), b->number, NULL);
}

static const struct blob *named(const struct session *session, struct span ref)
{
	return ref.len == BLOB_REF_BYTES ? blobs_find(tasks_blobs(session->shard->tasks), span_str(session->vnet), ref.data) : NULL;
}

void guest_gets_named(const struct session *session, struct span ref)
{
	guest_gets_blob(session, named(session, ref));
}

static bool sees(const void *session, uint64_t task)
{
	char text[256];
	return permit_task(session, ACCESS_SEE, task, text) == ERR_OK;
}

bool guest_has_blob(const struct session *session, const struct blob *b)
{
	struct shard *s = session->shard;
	struct blobs_stats stats;
	if (!session->who.guest || span_eq(blob_principal(b), span_str(session->who.name)) || map64_find(&s->guest_blobs, note_key(session, b)))
		return true;
	blobs_get_stats(tasks_blobs(s->tasks), &stats);
	shard_looks(s, stats.references);
	if (!blobs_any_holder(tasks_blobs(s->tasks), b, sees, session))
		return false;
	guest_gets_blob(session, b);
	return true;
}

bool guest_may_name(const struct session *session, struct span refs, char text[256])
{
	char name[BLOB_NAME_BYTES];
	for (size_t at = 0; session->who.guest && at + BLOB_REF_BYTES <= refs.len; at += BLOB_REF_BYTES) {
		const struct blob *b = named(session, span_sub(refs, at, BLOB_REF_BYTES));
		if (b && guest_has_blob(session, b))
			continue;
		(void)snprintf(text, 256, "there is no blob %s here", blob_name(refs.data + at, name));
		return false;
	}
	return true;
}
