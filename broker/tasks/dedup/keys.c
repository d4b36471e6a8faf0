/* broker/tasks/dedup/keys.c: see keys.h. */
#include "keys.h"

#include "broker/tasks/edit/forget.h"
#include "broker/tasks/limits/rules.h"
#include "dedup.h"
#include "wire/base/crc32c.h"
#include "wire/base/sha256.h"
#include "wire/base/sha256_x86.h"

enum { NAME_OF_OLD_KEY, NAME_OF_KEY, NAME_OF_GROUP };
enum { PAYLOAD_SIZE_SHIFT = 32, PAYLOAD_KNOWN_SHIFT = 61, PAYLOAD_KIND_SHIFT = 62 };
enum { MINUTE_MS = 60000, SWEEP_BLOCKS = 4, REC_KEYS_FORGET = 2 /* its version */ };
#define PAYLOAD_SIZE_BITS ((1ull << PAYLOAD_KNOWN_SHIFT) - (1ull << PAYLOAD_SIZE_SHIFT))

static struct key_name name_end(struct sha256 *s)
{
	uint8_t out[SHA256_BYTES];
	struct key_name name;
	sha256_end(s, out);
	memcpy(&name, out, sizeof name);
	name.at[0] |= 1; /* never 0 */
	return name;
}

static void name_begin(struct sha256 *s, uint8_t kind)
{
	sha256_begin(s);
	sha256_add(s, span_of(&kind, 1));
}

struct key_name key_name(const struct tasks *t, uint64_t whose, struct span type, struct span key)
{
	const uint64_t head[2] = { whose, type.len };
	struct sha256 s;
	name_begin(&s, NAME_OF_KEY);
	s.path = t->keys->has_sha_instructions ? SHA256_X86 : SHA256_PLAIN;
	sha256_add(&s, span_of(head, sizeof head));
	sha256_add(&s, type);
	sha256_add(&s, key);
	return name_end(&s);
}

static struct key_name name_of_bytes(uint8_t kind, struct span bytes)
{
	struct sha256 s;
	name_begin(&s, kind);
	sha256_add(&s, bytes);
	return name_end(&s);
}

/* As it stands in records of version 1: the key of anybody, or a zero byte, whose it is, and the key. */
static struct key_name key_name_old(struct span key)
{
	return name_of_bytes(NAME_OF_OLD_KEY, key);
}

uint64_t payload_sum(uint8_t kind, struct span payload)
{
	return crc32c(0, payload) | (uint64_t)payload.len << PAYLOAD_SIZE_SHIFT | 1ull << PAYLOAD_KNOWN_SHIFT |
	       (uint64_t)(kind == PAYLOAD_BLOB) << PAYLOAD_KIND_SHIFT;
}

/* What is a blob now and was none then may be the same: nobody knows. */
bool payload_differs(const struct key_entry *e, uint64_t sum)
{
	if (!(e->payload & PAYLOAD_SIZE_BITS))
		sum &= ~PAYLOAD_SIZE_BITS;
	return e->payload != 0 && sum != 0 && e->payload != sum && e->payload >> PAYLOAD_KIND_SHIFT == sum >> PAYLOAD_KIND_SHIFT;
}

static uint64_t expires_ms(const struct tasks *t, uint32_t ring, uint64_t time_ms)
{
	return ring == 0 && time_ms != NEVER ? ms_after(time_ms, t->rules.key_window_ms) : time_ms;
}

/* When the next key leaves its ring. */
static uint64_t next_due_ms(const struct tasks *t)
{
	return MIN_OF(expires_ms(t, 0, key_table_front(t->keys->table, 0)), t->keys->due_ms);
}

struct key_entry key_find(const struct tasks *t, struct key_name name, uint64_t now_ms)
{
	struct key_entry e = key_table_find(t->keys->table, name);
	if (expires_ms(t, e.ring, e.time_ms) <= now_ms)
		e.task = 0;
	return e;
}

struct key_entry key_find_old(const struct tasks *t, struct span key, uint64_t now_ms)
{
	return t->keys->old_count > 0 ? key_find(t, key_name_old(key), now_ms) : (struct key_entry){ .task = 0 };
}

struct key_entry key_repeated_old(const struct tasks *t, struct span key)
{
	enum { WINDOW_LEAST_MS = 1000 }; /* of the first release */
	if (t->rules_said)
		return key_find(t, key_name_old(key), t->time_ms);
	/* Nobody knows by what window this was proposed, but that it was not found then: either the first one was still under way, or the
	 * window had passed. */
	struct key_entry e = key_table_find(t->keys->table, key_name_old(key));
	if (t->time_ms - e.time_ms >= WINDOW_LEAST_MS)
		e.task = 0;
	return e;
}

bool keys_full(const struct tasks *t, uint64_t now_ms)
{
	return key_table_count(t->keys->table) >= t->rules.keys_max && next_due_ms(t) > now_ms;
}

uint64_t keys_wait(const struct tasks *t, uint64_t whose, uint64_t now_ms)
{
	const struct key_table *table = t->keys->table;
	if (portion_room(whose, key_table_owned(table, whose), key_table_count(table), t->rules.keys_max) > 0)
		return 0;
	return ms_between(now_ms, next_due_ms(t));
}

/* Four rings for each power of two. The last one also takes the windows above 30 years. */
static uint32_t ring_of(uint64_t window_ms)
{
	window_ms = MAX_OF(window_ms, 4u);
	uint32_t power = 63 - (uint32_t)__builtin_clzll(window_ms);
	return MIN_OF(1 + 4 * power + (uint32_t)(window_ms >> (power - 2) & 3), KEY_RINGS - 1u);
}

void key_add(struct tasks *t, struct key_entry entry, uint64_t window_ms)
{
	struct keys *k = t->keys;
	entry.ring = window_ms ? ring_of(window_ms) : 0;
	entry.time_ms = ms_after(t->time_ms, window_ms);
	k->large = k->large || window_ms > 0;
	if (k->large)
		entry.payload &= ~PAYLOAD_SIZE_BITS;
	key_table_add(k->table, &entry);
	if (entry.ring > 0)
		k->due_ms = MIN_OF(k->due_ms, key_table_front(k->table, entry.ring));

	t->totals.keys++;
	t->totals.key_ms += stay_ms(window_ms ? window_ms : t->rules.key_window_ms);
}

void key_add_old(struct tasks *t, struct span key, uint64_t task, uint64_t time_ms)
{
	uint64_t whose = 0;
	ENSURE(key.len > 0 && key.len <= LIMIT_STORED_KEY_BYTES);
	if (key.data[0] == 0 && key.len > 1 + sizeof whose)
		memcpy(&whose, key.data + 1, sizeof whose);
	key_table_add(t->keys->table, &(struct key_entry){ .name = key_name_old(key), .task = task, .time_ms = time_ms, .whose = whose });
	t->keys->old_count = key_table_ring_count(t->keys->table, 0);
}

void keys_find_due(struct keys *k)
{
	k->due_ms = NEVER;
	for (uint32_t ring = 1; ring < KEY_RINGS; ring++)
		k->due_ms = MIN_OF(k->due_ms, key_table_front(k->table, ring));
}

void forgotten_group_add(struct tasks *t, struct span name, uint64_t first_member, uint64_t until_ms)
{
	struct keys *k = t->keys;
	k->large = true;
	key_table_add(k->table, &(struct key_entry){ .name = name_of_bytes(NAME_OF_GROUP, name), .task = first_member, .time_ms = until_ms,
						     .ring = KEY_RING_GROUPS });
	const uint64_t count = key_table_ring_count(k->table, KEY_RING_GROUPS), excess = count - MIN_OF(count, t->rules.keys_max / 4);
	k->due_ms = MIN_OF(k->due_ms, key_table_front(k->table, KEY_RING_GROUPS));
	if (key_table_drop(k->table, KEY_RING_GROUPS, NEVER, MIN_OF(excess, 2u)) > 0) /* a lowered limit is reached gradually */
		keys_find_due(k);
}

uint64_t forgotten_group_find(const struct tasks *t, struct span name)
{
	return key_table_ring_count(t->keys->table, KEY_RING_GROUPS) > 0 ? key_find(t, name_of_bytes(NAME_OF_GROUP, name), t->time_ms).task : 0;
}

void keys_expire(struct tasks *t)
{
	struct keys *k = t->keys;
	uint64_t left = k->large ? KEYS_EXPIRE_MAX : UINT64_MAX;
	if (t->time_ms >= t->rules.key_window_ms) {
		uint64_t dropped = key_table_drop(k->table, 0, t->time_ms - t->rules.key_window_ms, left);
		k->old_count -= MIN_OF(k->old_count, dropped);
		left -= dropped;
	}
	if (k->due_ms <= t->time_ms) {
		for (uint32_t ring = 1; ring < KEY_RINGS; ring++)
			left -= key_table_drop(k->table, ring, t->time_ms, left);
		keys_find_due(k);
	}
	(void)key_table_sweep(k->table, SWEEP_BLOCKS);
}

uint64_t keys_forget_ms(const struct tasks *t)
{
	uint64_t due_ms = next_due_ms(t);
	return due_ms == NEVER ? NEVER : due_ms + MINUTE_MS;
}

uint64_t keys_unexpired(const struct tasks *t, uint64_t now_ms)
{
	const struct keys *k = t->keys;
	uint64_t count = key_table_count(k->table);
	if (now_ms >= t->rules.key_window_ms && !k->large) /* an idle broker still has its expired keys */
		count -= key_table_droppable(k->table, 0, now_ms - t->rules.key_window_ms);
	return count;
}

bool tasks_tend_keys(struct tasks *t, struct log *log)
{
	struct keys *k = t->keys;
	uint64_t addr;
	const bool has_outgrown = !k->large && !k->proposed && key_table_count(k->table) > KEYS_LARGE_FROM;
	if (log && has_outgrown && tasks_may_write(t, FORMAT_LARGE_KEYS)) {
		const uint8_t record[8] = { REC_VERSION };
		uint8_t *body = log_append(log, REC_KEYS, sizeof record, &addr);
		if (body)
			memcpy(body, record, sizeof record);
		k->proposed = body != NULL;
	}
	return key_table_sweep(k->table, SWEEP_BLOCKS);
}

/* old_count could not follow, so keys with old names are left to expire together with all others. */
static bool can_forget(const struct keys *k, uint64_t whose)
{
	return k->old_count == 0 && key_table_has_owner(k->table, whose);
}

enum err tasks_propose_forget_keys(struct tasks *t, struct log *log, uint64_t whose, uint32_t *records)
{
	const uint64_t record[2] = { REC_KEYS_FORGET, whose };
	uint64_t addr;
	*records = 0;
	if (!can_forget(t->keys, whose))
		return ERR_OK;
	uint8_t *body = log_append(log, REC_KEYS, sizeof record, &addr);
	if (!body)
		return ERR_RESOURCE_EXHAUSTED;
	memcpy(body, record, sizeof record);
	*records = 1;
	return ERR_OK;
}

void apply_keys(struct tasks *t, const struct log_record *record, struct applied *out)
{
	struct reader r = { .rest = record->body };
	t->keys->large = true;
	if (read_u64(&r) != REC_KEYS_FORGET)
		return;
	const uint64_t whose = read_u64(&r);
	ENSURE(!r.failed);
	out->origin = APPLIED_ADMIN;
	if (can_forget(t->keys, whose))
		key_table_forget_owner(t->keys->table, whose);
	keys_find_due(t->keys);
}

void keys_new(struct tasks *t)
{
	t->keys = mem_resize(t, NULL, 0, sizeof *t->keys);
	*t->keys = (struct keys){ .table = key_table_new(t, t->config.seed), .due_ms = NEVER, .has_sha_instructions = sha256_x86_has() };
}

void keys_free(struct tasks *t)
{
	key_table_free(t->keys->table);
	t->keys = mem_resize(t, t->keys, sizeof *t->keys, 0);
}
