/* broker/session/door/series.c: see series.h. */
#include "series.h"

enum { PART_ENTRIES = 8192 };
enum part { PART_PLAIN, PART_IDENTITIES, PART_FAILURES, PARTS };

/* How many series back a HELLO counts as late. A program that reuses a session id starts at another random number. */
enum { EARLIER_MAX = 256 };

enum { FREE_REPEATS_MAX = 8 }; /* of a failed login. A client makes fewer attempts before the first of them times out */

struct series_entry { uint32_t tag : 28, repeats : 4, series; };

static struct series_entry *entry_of(struct shard *s, enum part part, uint64_t hash)
{
	if (!s->sessions.series)
		s->sessions.series = zalloc(sizeof *s->sessions.series * PARTS * PART_ENTRIES);
	return &s->sessions.series[(size_t)part * PART_ENTRIES + hash % PART_ENTRIES];
}

static uint32_t tag_of(uint64_t hash)
{
	return (uint32_t)(hash >> 36) | 1; /* an unused entry has 0 */
}

static struct series_entry entry_new(uint64_t hash, uint32_t series)
{
	return (struct series_entry){ .tag = tag_of(hash) & 0xfffffff, .series = series };
}

static uint64_t id_hash(const struct shard *s, const uint8_t id[16])
{
	return bytes_hash(span_of(id, 16), s->sessions.hash_seed);
}

bool series_is_late(struct shard *s, const struct msg_hello *m)
{
	if (m->series == 0)
		return false;

	const uint64_t hash = id_hash(s, m->session);
	const struct series_entry *ended = entry_of(s, m->identity.len > 0 ? PART_IDENTITIES : PART_PLAIN, hash);
	return ended->tag == tag_of(hash) && ended->series - m->series < EARLIER_MAX;
}

void series_end(struct session *session)
{
	struct shard *s = session->shard;
	const uint64_t hash = id_hash(s, session->id);
	*entry_of(s, session->identity ? PART_IDENTITIES : PART_PLAIN, hash) = entry_new(hash, session->series);
	session->series = 0;
}

bool series_repeats_failure(struct shard *s, const struct msg_hello *m)
{
	if (m->series == 0)
		return false;

	/* Everything that could be guessed is in the hash, so each new guess counts. */
	const uint64_t hash = bytes_hash(m->token, bytes_hash(m->principal, bytes_hash(m->vnet, id_hash(s, m->session))));
	struct series_entry *failed = entry_of(s, PART_FAILURES, hash);
	if (failed->tag != tag_of(hash) || failed->series != m->series) {
		*failed = entry_new(hash, m->series);
		return false;
	}

	if (failed->repeats == FREE_REPEATS_MAX)
		return false;
	failed->repeats++;
	return true;
}
