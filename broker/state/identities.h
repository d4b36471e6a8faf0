/* broker/state/identities.h: whose identity of a worker is which. Tasks and calls can be addressed to one, so it belongs to the principal
 * that first served with it in a vnet, until an operator frees it.
 *
 *   SERVE -> propose a claim -> log ... commit -> apply -> the SERVE is judged
 *
 * Durable: changed only by identities_apply. Of two claims the first in the log counts. */
#pragma once

#include "records.h"
#include "storage/log/log.h"

enum { IDENTITIES_MAX = 1 << 18, IDENTITY_CLAIM = 1, IDENTITY_FREE = 2 };

struct identities;
struct identities *identities_new(void);
void identities_free(struct identities *x);

struct span identities_owner(const struct identities *x, struct span vnet, struct span identity); /* empty: nobody */
/* ERR_AGAIN: no room in the log. ERR_RESOURCE_EXHAUSTED: the principal has its part of IDENTITIES_MAX. */
enum err identities_propose_claim(const struct identities *x, struct log *log, struct span vnet, struct span identity,
				  struct span principal) MUST_CHECK;
/* `pattern`: an identity, or a beginning and `*`. ERR_NOT_FOUND where none matches. */
enum err identities_propose_free(const struct identities *x, struct log *log, struct span vnet, struct span pattern, uint32_t *records,
				 char text[256]) MUST_CHECK;

void identities_apply(struct identities *x, const struct log_entry *entry, const struct log_record *record, struct applied *out);
void identities_checkpoint(const struct identities *x, struct buf *out);
uint64_t identities_bytes(const struct identities *x); /* of that */
enum err identities_restore(struct identities *x, struct span section, char text[256]) MUST_CHECK;

uint32_t identities_count(const struct identities *x);
/* By vnet and identity. name: the principal; target: the identity. Borrowed until the next change. */
void identities_info(const struct identities *x, uint32_t index, struct access_info *out);
