/* broker/state/identities.c: see identities.h. A record, an item of the checkpoint and one in memory are the same bytes. */
#include "identities.h"

#include <stdio.h>

#include "hash.h"
#include "portion.h"

#include "broker/refusals/refuse.h"

enum { IDENTITY_VERSION = 1 };

struct item {
	uint8_t version, op, vnet_size, name_size, owner_size, pad[3];
	uint64_t since_ms; /* 0 in a record */
	uint8_t text[];    /* vnet, identity, principal */
};
_Static_assert(sizeof(struct item) == 16, "on disk");

struct identities {
	struct buf all; /* struct item *, by vnet and identity */
	struct map64 portions;
	uint64_t bytes;
};

static struct item **items(const struct identities *x) { return (struct item **)(void *)x->all.data; }
static struct span vnet_in(const struct item *i) { return span_of(i->text, i->vnet_size); }
static struct span name_in(const struct item *i) { return span_of(i->text + i->vnet_size, i->name_size); }
static struct span owner_in(const struct item *i) { return span_of(i->text + i->vnet_size + i->name_size, i->owner_size); }
static size_t size_of(const struct item *i) { return sizeof *i + i->vnet_size + i->name_size + i->owner_size; }
static uint64_t whose(struct span principal) { return bytes_hash(principal, 0) | 1; }

uint32_t identities_count(const struct identities *x) { return (uint32_t)(x->all.len / sizeof(void *)); }
uint64_t identities_bytes(const struct identities *x) { return x->bytes; }

struct identities *identities_new(void)
{
	struct identities *x = calloc(1, sizeof *x);
	ENSURE(x != NULL);
	return x;
}

void identities_free(struct identities *x)
{
	for (uint32_t i = 0; i < identities_count(x); i++)
		free(items(x)[i]);
	buf_free(&x->all);
	map64_free(&x->portions, NULL);
	free(x);
}

static uint32_t place(const struct identities *x, struct span vnet, struct span name)
{
	uint32_t low = 0;
	uint32_t high = identities_count(x);
	while (low < high) {
		uint32_t middle = (low + high) / 2;
		const struct item *i = items(x)[middle];
		int order = span_order(vnet_in(i), vnet);
		if (order == 0)
			order = span_order(name_in(i), name);

		if (order < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

struct span identities_owner(const struct identities *x, struct span vnet, struct span identity)
{
	uint32_t at = place(x, vnet, identity);
	const struct item *i = at < identities_count(x) ? items(x)[at] : NULL;
	const bool found = i && span_eq(vnet_in(i), vnet) && span_eq(name_in(i), identity);
	return found ? owner_in(i) : span_of(NULL, 0);
}

/* Those that match follow on each other. */
static uint32_t matching(const struct identities *x, struct span vnet, struct span pattern, uint32_t *from)
{
	const bool has_star = pattern.data[pattern.len - 1] == '*';
	const struct span prefix = span_sub(pattern, 0, pattern.len - has_star);
	*from = place(x, vnet, prefix);

	uint32_t at = *from;
	for (; at < identities_count(x); at++) {
		const struct item *i = items(x)[at];
		if (!span_eq(vnet_in(i), vnet) || !access_pattern_matches(pattern, name_in(i)))
			break;
	}
	return at - *from;
}

void identities_info(const struct identities *x, uint32_t index, struct access_info *out)
{
	const struct item *i = items(x)[index];
	*out = (struct access_info){ .name = owner_in(i), .target = name_in(i), .vnet = vnet_in(i),
				     .created_ms = i->since_ms };
}

/* ---- propose ---- */

static bool append(struct log *log, uint8_t op, struct span vnet, struct span name, struct span owner)
{
	const struct item head = { .version = IDENTITY_VERSION, .op = op, .vnet_size = (uint8_t)vnet.len,
				   .name_size = (uint8_t)name.len, .owner_size = (uint8_t)owner.len };
	const struct span parts[] = { span_of(&head, sizeof head), vnet, name, owner };
	ENSURE(size_of(&head) == sizeof head + vnet.len + name.len + owner.len); /* each length fits into its byte */

	uint64_t addr;
	uint8_t *at = log_append(log, REC_IDENTITY, size_of(&head), &addr);
	if (!at)
		return false;

	for (size_t i = 0; i < COUNT_OF(parts); i++) {
		if (parts[i].len > 0)
			memcpy(at, parts[i].data, parts[i].len);
		at += parts[i].len;
	}
	return true;
}

enum err identities_propose_claim(const struct identities *x, struct log *log, struct span vnet, struct span identity,
				  struct span principal)
{
	if (!portion_fits(&x->portions, whose(principal), 1, identities_count(x), IDENTITIES_MAX))
		return ERR_RESOURCE_EXHAUSTED;
	return append(log, IDENTITY_CLAIM, vnet, identity, principal) ? ERR_OK : ERR_AGAIN;
}

enum err identities_propose_free(const struct identities *x, struct log *log, struct span vnet, struct span pattern, uint32_t *records,
				 char text[256])
{
	uint32_t from;
	if (pattern.len == 0 || matching(x, vnet, pattern, &from) == 0) {
		(void)snprintf(text, 256, "worker identity not found in namespace \"%.*s\"",
			       (int)MIN_OF(vnet.len, 100u), (const char *)vnet.data);
		return ERR_NOT_FOUND;
	}

	*records = append(log, IDENTITY_FREE, vnet, pattern, span_of(NULL, 0));
	return *records ? ERR_OK : refuse_batch_full(text);
}

/* ---- apply ---- */

/* NULL: the bytes are none. */
static struct item *item_read(struct reader *r)
{
	struct item head;
	read_into(r, &head, sizeof head);
	struct span text = read_bytes(r, r->failed ? 0 : size_of(&head) - sizeof head);
	if (r->failed || head.version != IDENTITY_VERSION || head.name_size == 0)
		return NULL;

	const uint8_t expected_op = head.owner_size ? IDENTITY_CLAIM : IDENTITY_FREE;
	if (head.op != expected_op)
		return NULL;

	struct item *i = malloc(size_of(&head));
	ENSURE(i != NULL);
	*i = head;
	memcpy(i->text, text.data, text.len);
	return i;
}

/* Takes the item, or frees it. */
static bool claim(struct identities *x, struct item *i)
{
	uint32_t at = place(x, vnet_in(i), name_in(i));
	uint32_t count = identities_count(x);
	if (i->op != IDENTITY_CLAIM || identities_owner(x, vnet_in(i), name_in(i)).len > 0) {
		free(i);
		return false;
	}

	(void)buf_extend(&x->all, sizeof(void *));
	memmove(items(x) + at + 1, items(x) + at, (count - at) * sizeof(void *));
	items(x)[at] = i;

	x->bytes += size_of(i);
	portion_take(&x->portions, whose(owner_in(i)), 1, NULL);
	return true;
}

void identities_apply(struct identities *x, const struct log_entry *entry, const struct log_record *record, struct applied *out)
{
	struct item *asked = item_read(&(struct reader){ .rest = record->body });
	ENSURE(asked != NULL);
	asked->since_ms = entry->time_ms;

	out->origin = asked->op == IDENTITY_CLAIM ? APPLIED_INTERNAL : APPLIED_ADMIN;
	if (asked->op == IDENTITY_CLAIM) {
		out->affected = claim(x, asked);
		return;
	}

	uint32_t from;
	uint32_t count = matching(x, vnet_in(asked), name_in(asked), &from);
	for (uint32_t at = from; at < from + count; at++) {
		x->bytes -= size_of(items(x)[at]);
		portion_give(&x->portions, whose(owner_in(items(x)[at])), 1);
		free(items(x)[at]);
	}

	const uint32_t following = identities_count(x) - from - count;
	if (count > 0)
		memmove(items(x) + from, items(x) + from + count, following * sizeof(void *));
	x->all.len -= count * sizeof(void *);

	out->affected = count;
	free(asked);
}

void identities_checkpoint(const struct identities *x, struct buf *out)
{
	for (uint32_t i = 0; i < identities_count(x); i++)
		buf_append(out, items(x)[i], size_of(items(x)[i]));
}

enum err identities_restore(struct identities *x, struct span section, char text[256])
{
	for (struct reader r = { .rest = section }; r.rest.len > 0;) {
		struct item *i = item_read(&r);
		if (!i || !claim(x, i)) {
			(void)snprintf(text, 256, "the checkpoint's identity section is invalid at byte %zu",
				       section.len - r.rest.len);
			return ERR_DAMAGED;
		}
	}
	return ERR_OK;
}

void identities_limit_uses(const struct identities *x, struct limit_uses *out)
{
	limit_note(out, USE_identities, identities_count(x), IDENTITIES_MAX, portion_most(&x->portions));
}
