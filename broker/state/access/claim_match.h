/* broker/state/access/claim_match.h: compares the claims of a JWT with those by which principals are known (wire/msg/claim.h).
 *
 * A comparison is a binary search, so a login costs little more for a person in 200 groups than for a person in one. */
#pragma once

#include "wire/base/span.h"

struct claim_set {
	const char **sorted; /* they borrow the texts */
	size_t count;
};

/* `claims` has texts that each end with a zero byte. */
struct claim_set claim_set_of(struct span claims);
void claim_set_free(struct claim_set *set);

/* Is there any value for this PROVIDER:NAME=? */
bool claim_set_has_key(const struct claim_set *set, struct span key);

/* Where the case of ASCII letters is ignored. In the domain of *@DOMAIN it always is. */
enum any_case {
	ANY_CASE_NOWHERE,
	ANY_CASE_IN_ADDRESSES, /* in the claim email, and in a value with an @ of upn or preferred_username */
	ANY_CASE_WITH_AT,      /* also in every other value with an @. That may be a git ref, so it must never grant access */
};

/* 0 if the set does not meet the claim. Otherwise, the more specific the claim is, the higher the result. */
uint32_t claim_set_rank(const struct claim_set *set, struct span claim, enum any_case any_case);
/* The rank without the number of parts. */
uint32_t claim_rank_of_best_part(uint32_t rank);
