/* broker/oidc/userinfo_cache.c: see userinfo_cache.h. */
#include "userinfo_cache.h"

enum {
	LOOKUPS_MAX = 4096,
	BYTES_MAX = 32 << 20,
	PERSON_LOOKUPS_MAX = 64,
	PERSON_UNANSWERED_MAX = 8, /* queued, running or failed */
};

enum {
	QUEUED_MS = 10000,     /* after this, no login waits for the lookup any more */
	READ_MS = 1000,        /* for so long, a result does not make room */
	REFUSED_MS = 5000,     /* for so long, a failure is repeated without a request */
	UNAVAILABLE_MS = 2000,
};

uint64_t userinfo_person_of(const char *subject)
{
	uint8_t hash[SHA256_BYTES];
	uint64_t person;
	hmac_sha256(span_str("person"), span_str(subject), hash);
	memcpy(&person, hash, sizeof person);
	return person;
}

static size_t bucket_of(const uint8_t key[SHA256_BYTES])
{
	return ((size_t)key[0] << 8 | key[1]) % LOOKUP_BUCKETS;
}

static bool has_ended(const struct userinfo_lookup *lookup, uint64_t now_ms)
{
	return lookup->state != LOOKUP_RUNNING && now_ms >= lookup->until_ms;
}

static bool can_make_room(const struct userinfo_lookup *lookup, uint64_t now_ms)
{
	return lookup->result == ERR_OK && now_ms >= lookup->done_ms + READ_MS;
}

/* A lookup that is not done reserves the largest answer, so that there is room when the answer comes. */
static size_t bytes_of(const struct userinfo_lookup *lookup)
{
	return lookup->state == LOOKUP_DONE ? strlen(lookup->text) : USERINFO_ANSWER_BYTES;
}

static void set_text(struct userinfo_cache *c, struct userinfo_lookup *lookup, struct span text)
{
	lookup->text = strndup((const char *)text.data, text.len);
	ENSURE(lookup->text != NULL);
	c->bytes += bytes_of(lookup);
}

static void wipe_text(struct userinfo_cache *c, struct userinfo_lookup *lookup)
{
	c->bytes -= bytes_of(lookup);
	explicit_bzero(lookup->text, strlen(lookup->text));
	free(lookup->text);
}

static void forget(struct userinfo_cache *c, struct userinfo_lookup *lookup)
{
	struct userinfo_lookup **link = &c->buckets[bucket_of(lookup->key)];
	while (*link != lookup)
		link = &(*link)->next_in_bucket;
	*link = lookup->next_in_bucket;

	*(lookup->older ? &lookup->older->newer : &c->oldest) = lookup->newer;
	*(lookup->newer ? &lookup->newer->older : &c->newest) = lookup->older;
	c->count--;
	wipe_text(c, lookup);
	free(lookup);
}

const struct userinfo_lookup *userinfo_cache_find(const struct userinfo_cache *c, const uint8_t key[SHA256_BYTES], uint64_t now_ms)
{
	for (const struct userinfo_lookup *lookup = c->buckets[bucket_of(key)]; lookup; lookup = lookup->next_in_bucket)
		if (bytes_same(lookup->key, key, SHA256_BYTES) && !has_ended(lookup, now_ms))
			return lookup;
	return NULL;
}

/* What one person has in the cache. */
struct share {
	uint32_t count, unanswered, failed;
	struct userinfo_lookup *spare; /* the oldest that can make room, or NULL */
};

/* Also forgets the lookups that have ended, whoever has them. */
static struct share share_of(struct userinfo_cache *c, uint64_t person, uint64_t now_ms)
{
	struct share share = { .count = 0 };
	for (struct userinfo_lookup *lookup = c->oldest, *newer; lookup; lookup = newer) {
		newer = lookup->newer;
		if (has_ended(lookup, now_ms)) {
			forget(c, lookup);
		} else if (lookup->person == person) {
			share.count++;
			share.unanswered += lookup->result != ERR_OK;
			share.failed += lookup->result != ERR_OK && lookup->state == LOOKUP_DONE;
			if (!share.spare && can_make_room(lookup, now_ms))
				share.spare = lookup;
		}
	}
	return share;
}

static bool is_full(const struct userinfo_cache *c)
{
	return c->count >= LOOKUPS_MAX || c->bytes + USERINFO_ANSWER_BYTES > BYTES_MAX;
}

static bool make_room(struct userinfo_cache *c, uint64_t now_ms)
{
	for (struct userinfo_lookup *lookup = c->oldest, *newer; lookup && is_full(c); lookup = newer) {
		newer = lookup->newer;
		if (can_make_room(lookup, now_ms))
			forget(c, lookup);
	}
	return !is_full(c);
}

enum err userinfo_cache_add(struct userinfo_cache *c, const struct userinfo_question *q, uint64_t now_ms)
{
	const uint64_t person = userinfo_person_of(q->subject);
	const struct share share = share_of(c, person, now_ms);
	const bool has_full_share = share.count >= PERSON_LOOKUPS_MAX;
	if (share.failed >= PERSON_UNANSWERED_MAX)
		return ERR_UNAVAILABLE;
	if (share.unanswered >= PERSON_UNANSWERED_MAX || (has_full_share && !share.spare))
		return ERR_AGAIN;

	if (has_full_share)
		forget(c, share.spare);
	if (!make_room(c, now_ms))
		return ERR_AGAIN;

	struct userinfo_lookup **bucket = &c->buckets[bucket_of(q->key)];
	struct userinfo_lookup *lookup = malloc(sizeof *lookup);
	ENSURE(lookup != NULL);
	*lookup = (struct userinfo_lookup){ .older = c->newest, .next_in_bucket = *bucket, .person = person, .state = LOOKUP_QUEUED,
					    .result = ERR_AGAIN, .token_end_ms = now_ms + q->left_ms, .until_ms = now_ms + QUEUED_MS };
	memcpy(lookup->key, q->key, SHA256_BYTES);
	set_text(c, lookup, q->access_token);

	*(c->newest ? &c->newest->newer : &c->oldest) = lookup;
	c->newest = *bucket = lookup;
	c->count++;
	return ERR_OK;
}

struct userinfo_lookup *userinfo_cache_start(struct userinfo_cache *c, uint64_t now_ms)
{
	for (struct userinfo_lookup *lookup = c->oldest; lookup; lookup = lookup->newer) {
		if (lookup->state == LOOKUP_QUEUED && !has_ended(lookup, now_ms)) {
			lookup->state = LOOKUP_RUNNING;
			return lookup;
		}
	}
	return NULL;
}

void userinfo_cache_finish(struct userinfo_cache *c, struct userinfo_lookup *lookup, enum err result, const char *text, uint64_t now_ms)
{
	wipe_text(c, lookup);
	lookup->state = LOOKUP_DONE;
	set_text(c, lookup, span_str(text));

	lookup->result = result;
	lookup->done_ms = now_ms;
	lookup->until_ms = result == ERR_OK ? lookup->token_end_ms : now_ms + (result == ERR_PERMISSION ? REFUSED_MS : UNAVAILABLE_MS);
}

void userinfo_cache_clear(struct userinfo_cache *c)
{
	for (struct userinfo_lookup *lookup = c->oldest, *newer; lookup; lookup = newer) {
		newer = lookup->newer;
		forget(c, lookup);
	}
}
