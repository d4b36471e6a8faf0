/* broker/state/access/access_jwt.c: which principal a JWT logs in as, and why it does not. In the flow: HELLO -> access_login -> JWT. */
#include <stdarg.h>
#include <strings.h>

#include "access_impl.h"
#include "claim_match.h"
#include "wire/msg/claim.h"

enum { KEYS_TOLD = 4 };

struct match {
	const struct access_info *principal; /* NULL: there is none */
	struct span claim;
	uint32_t rank;
	bool is_exact; /* the claim also matches if case is not ignored */
};

/* Two principals can have one address in different case. Each keeps its own spelling, and a third spelling must not get past a disabled
 * one. */
static bool is_better(const struct match *one, const struct match *other)
{
	if (one->rank != other->rank || one->rank == 0)
		return one->rank > other->rank;

	const bool is_one_address = one->claim.len == other->claim.len &&
				    strncasecmp((const char *)one->claim.data, (const char *)other->claim.data, one->claim.len) == 0;
	if (!is_one_address) /* the spelling must not decide between an address and another claim, such as a group */
		return false;
	if (one->is_exact != other->is_exact)
		return one->is_exact;
	return !one->is_exact && one->principal->disabled && !other->principal->disabled;
}

static struct match match_of(const struct access_info *principal, const struct claim_set *claims)
{
	const enum any_case any_case = principal->disabled ? ANY_CASE_WITH_AT : ANY_CASE_IN_ADDRESSES;
	struct match best = { .rank = 0 };

	for (uint32_t i = 0; i < principal->claim_count; i++) {
		struct match match = { principal, principal->claims[i], claim_set_rank(claims, principal->claims[i], any_case), false };
		match.is_exact = match.rank > 0 && claim_set_rank(claims, match.claim, ANY_CASE_NOWHERE) > 0;
		if (is_better(&match, &best))
			best = match;
	}
	return best;
}

/* Names that do not fit are left out. They can be chosen all the same. */
static void list_principal(struct login_report *report, size_t *size, struct span name)
{
	if (*size + 1 + name.len <= PRINCIPALS_TOLD_BYTES)
		*size += (size_t)snprintf(report->principals + *size, PRINCIPALS_TOLD_BYTES + 1 - *size, "%s%.*s", *size > 0 ? "," : "",
					  (int)name.len, (const char *)name.data);
}

/* Also lists the principals that can be chosen. Among equals the first name wins. */
static struct match best_match(const struct access *a, const struct claim_set *claims, struct login_report *report)
{
	struct match best = { .rank = 0 };
	struct match best_exact = { .rank = 0 };
	size_t listed = 0;
	for (uint32_t i = 0; i < a->principals.count; i++) {
		const struct match match = match_of(&a->principals.at[i]->info, claims);
		if (is_better(&match, &best))
			best = match;
		if (match.is_exact && is_better(&match, &best_exact))
			best_exact = match;
		if (match.principal && !match.principal->disabled)
			list_principal(report, &listed, match.principal->name);
	}

	/* A claim in another case does not lift a disabled one only because it has more parts. */
	const bool is_as_specific = claim_rank_of_best_part(best_exact.rank) == claim_rank_of_best_part(best.rank);
	return best_exact.principal && best_exact.principal->disabled && is_as_specific ? best_exact : best;
}

/* ---- refusals ---- */

static void add_text(struct login_report *report, const char *format, ...) PRINTF_LIKE(2, 3);
static void add_text(struct login_report *report, const char *format, ...)
{
	const size_t size = strlen(report->refusal);
	va_list arguments;
	va_start(arguments, format);
	(void)vsnprintf(report->refusal + size, sizeof report->refusal - size, format, arguments);
	va_end(arguments);
}

/* Different keys (PROVIDER:NAME=) by which principals are known. */
struct keys { struct span at[KEYS_TOLD]; uint32_t count; };

static void add_key(struct keys *keys, struct span key)
{
	for (uint32_t i = 0; i < keys->count; i++)
		if (span_eq(keys->at[i], key))
			return;
	if (keys->count < KEYS_TOLD)
		keys->at[keys->count++] = key;
}

static void add_names(struct login_report *report, const char *lead, const struct keys *keys)
{
	for (uint32_t i = 0; i < keys->count; i++) {
		const size_t start = claim_provider(keys->at[i]).len + 1;
		add_text(report, "%s%.*s", i == 0 ? lead : ", ", (int)(keys->at[i].len - start - 1), (const char *)keys->at[i].data + start);
	}
}

/* Names the claims that principals ask for, but not their values. `only`: NULL, or the one principal that matters. */
static void explain_claims(const struct access *a, const struct access_info *only, const struct claim_set *claims,
			   const struct vouched *vouched, struct login_report *report)
{
	const struct span provider = claim_provider(span_str(vouched->person));
	struct keys missing = { .count = 0 };
	struct keys different = { .count = 0 };

	for (uint32_t i = 0; i < a->principals.count; i++) {
		const struct access_info *principal = &a->principals.at[i]->info;
		for (uint32_t k = 0; k < principal->claim_count && (!only || principal == only); k++) {
			struct span rest = principal->claims[k];
			while (rest.len > 0 && span_eq(claim_provider(rest), provider)) {
				const struct span part = claim_next_part(&rest);
				if (claim_is_valid(part) && claim_set_rank(claims, part, ANY_CASE_IN_ADDRESSES) == 0)
					add_key(claim_set_has_key(claims, claim_key(part)) ? &different : &missing, claim_key(part));
			}
		}
	}

	if (vouched->ignored[0])
		add_text(report, "; %s", vouched->ignored);
	add_names(report, "; missing claims: ", &missing);
	add_names(report, "; claims with other values: ", &different);
}

/* ---- the login ---- */

static bool choose(const struct access *a, const struct credentials *c, const struct claim_set *claims, const struct vouched *vouched,
		   struct login_report *report, struct match *out)
{
	*out = best_match(a, claims, report);
	if (!out->principal) {
		add_text(report, "no enabled principal has a claim of %.80s", vouched->person);
		explain_claims(a, NULL, claims, vouched, report);
		return false;
	}

	/* Disabling a person's own principal shuts that person out, whatever groups they are in. */
	if (out->principal->disabled) {
		add_text(report, "no enabled principal has a claim of %.80s: its best match, %.*s, is disabled", vouched->person,
			 (int)out->principal->name.len, (const char *)out->principal->name.data);
		return false;
	}
	if (c->principal.len == 0)
		return true;

	const struct access_item *chosen = access_principal_named(a, c->principal);
	*out = chosen ? match_of(&chosen->info, claims) : (struct match){ .rank = 0 };
	if (out->principal && !out->principal->disabled)
		return true;

	/* The same text for a principal that does not exist, so that nobody learns the names of others. */
	const char *cause = c->keeps_principal ? NOT_THE_SESSIONS : "the principal that was chosen is not one of yours, which are:";
	report->is_wrong_choice = true;
	add_text(report, "%s %.110s", cause, report->principals);
	if (vouched->ignored[0])
		add_text(report, "; %s", vouched->ignored);
	return false;
}

enum err access_login_by_jwt(const struct access *a, const struct credentials *c, uint64_t wall_ms, struct who *out,
			     struct login_report *report)
{
	struct vouched vouched = { .refusal = "this broker has no identity provider: see the setting oidc" };
	enum err e = a->providers ? a->providers->verify(a->providers, c->token, &vouched) : ERR_PERMISSION;
	report->is_no_guess = e == ERR_OK || vouched.is_no_guess;
	report->is_unverifiable = vouched.is_unverifiable;
	if (e != ERR_OK) {
		add_text(report, "%s", vouched.refusal);
		buf_free(&vouched.claims);
		return e;
	}

	struct match match;
	struct claim_set claims = claim_set_of(buf_span(&vouched.claims));
	memcpy(report->person, vouched.person, sizeof report->person);
	e = choose(a, c, &claims, &vouched, report, &match) ? ERR_OK : ERR_PERMISSION;
	if (e == ERR_OK) {
		const uint64_t end_ms = wall_ms + vouched.left_ms;
		*out = (struct who){ .kind = WHO_PRINCIPAL, .source = access_claim_source(match.principal, match.claim),
				     .until_ms = end_ms, .final_ms = end_ms };
		memcpy(out->name, match.principal->name.data, match.principal->name.len);
	}

	claim_set_free(&claims);
	buf_free(&vouched.claims);
	return e;
}
