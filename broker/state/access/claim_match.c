/* broker/state/access/claim_match.c: see claim_match.h. */
#include "claim_match.h"

#include <strings.h>

#include "wire/base/limits.h"
#include "wire/msg/claim.h"

enum { PARTS_BITS = 8 };

static int compare_texts(const void *one, const void *other)
{
	return strcmp(*(const char *const *)one, *(const char *const *)other);
}

struct claim_set claim_set_of(struct span claims)
{
	struct claim_set set = { .count = 0 };
	for (size_t i = 0; i < claims.len; i++)
		set.count += claims.data[i] == '\0';

	set.sorted = calloc(set.count + 1, sizeof *set.sorted);
	ENSURE(set.sorted != NULL);

	const char *text = (const char *)claims.data;
	for (size_t i = 0; i < set.count; i++, text += strlen(text) + 1)
		set.sorted[i] = text;
	qsort(set.sorted, set.count, sizeof *set.sorted, compare_texts);
	return set;
}

void claim_set_free(struct claim_set *set)
{
	free(set->sorted);
}

static int compare_start(const char *text, struct span start)
{
	return strncmp(text, (const char *)start.data, start.len);
}

/* The index of the first text that begins so. If there is none, begins_at is false for the result. */
static size_t first_with(const struct claim_set *set, struct span start)
{
	size_t low = 0;
	size_t high = set->count;
	while (low < high) {
		const size_t middle = (low + high) / 2;
		if (compare_start(set->sorted[middle], start) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

static bool begins_at(const struct claim_set *set, size_t index, struct span start)
{
	return index < set->count && compare_start(set->sorted[index], start) == 0;
}

bool claim_set_has_key(const struct claim_set *set, struct span key)
{
	return begins_at(set, first_with(set, key), key);
}

/* The domain must follow the first @, because mail systems disagree about the domain of an address that has two. */
static bool has_domain(const struct claim_set *set, struct span key, struct span domain)
{
	for (size_t i = first_with(set, key); begins_at(set, i, key); i++) {
		const char *at = strchr(set->sorted[i] + key.len, '@');
		if (at && strlen(at) == domain.len && strncasecmp(at, (const char *)domain.data, domain.len) == 0)
			return true;
	}
	return false;
}

static bool has_name(struct span part, const char *name)
{
	const struct span key = claim_key(part);
	const size_t start = claim_provider(key).len + 1;
	return start < key.len && span_eq(span_sub(key, start, key.len - start - 1), span_str(name));
}

static bool ignores_case(struct span part, enum any_case any_case)
{
	if (any_case == ANY_CASE_NOWHERE)
		return false;
	if (has_name(part, "email"))
		return true;

	const size_t key = claim_key(part).len;
	const bool has_at = memchr(part.data + key, '@', part.len - key) != NULL;
	return has_at && (any_case == ANY_CASE_WITH_AT || has_name(part, "upn") || has_name(part, "preferred_username"));
}

/* Does a text equal `start`, or with `is_prefix` begin with it? */
static bool has_text(const struct claim_set *set, struct span start, bool is_prefix)
{
	const size_t index = first_with(set, start);
	return begins_at(set, index, start) && (is_prefix || set->sorted[index][start.len] == '\0');
}

/* The same, where only the key must have the same case. */
static bool has_text_in_any_case(const struct claim_set *set, struct span start, bool is_prefix)
{
	const struct span key = claim_key(start);
	for (size_t i = first_with(set, key); begins_at(set, i, key); i++)
		if (strncasecmp(set->sorted[i], (const char *)start.data, start.len) == 0 && (is_prefix || set->sorted[i][start.len] == '\0'))
			return true;
	return false;
}

/* A claim that names one person or workload wins over a group, a whole value over a pattern, and a longer pattern over a shorter. */
static size_t rank_of_part(const struct claim_set *set, struct span part, enum any_case any_case)
{
	const struct span domain = claim_domain(part);
	if (domain.len > 0)
		return has_domain(set, claim_key(part), domain) ? part.len : 0;

	const bool is_prefix = part.data[part.len - 1] == '*';
	const struct span start = span_sub(part, 0, part.len - is_prefix);
	const bool is_met = ignores_case(part, any_case) ? has_text_in_any_case(set, start, is_prefix) : has_text(set, start, is_prefix);
	if (!is_met)
		return 0;

	if (is_prefix)
		return part.len;
	if (has_name(part, "sub"))
		return LIMIT_NAME_BYTES + 3;
	return LIMIT_NAME_BYTES + (has_name(part, "email") ? 2u : 1u);
}

/* The most specific part counts first, and then the number of parts. */
uint32_t claim_set_rank(const struct claim_set *set, struct span claim, enum any_case any_case)
{
	size_t best = 0;
	uint32_t parts = 0;
	while (claim.len > 0) {
		const struct span part = claim_next_part(&claim);
		const size_t rank = part.len > 0 ? rank_of_part(set, part, any_case) : 0;
		if (rank == 0)
			return 0;
		best = MAX_OF(best, rank);
		parts++;
	}
	return (uint32_t)best << PARTS_BITS | parts;
}

uint32_t claim_rank_of_best_part(uint32_t rank)
{
	return rank >> PARTS_BITS;
}
