/* broker/tasks/keys.c: idempotency keys: the same key within the window is the same task.
 *
 *   propose(submit), apply(REC_SUBMIT) -> KEYS -> new or duplicate
 *
 * A key belongs to a principal in a vnet and to the type of the task. What is kept is a name made of all three: 128 bits of a SHA-256, so
 * that no two share one. Records of version 1 have keys that belong to the principal alone; those have names of a kind of their own, and
 * are looked for until the last of them is over.
 *
 * Invariants
 *  1. Entries first .. end - 1 are in the ring, in order of acceptance; times do not descend. They leave it at the old end, when the window
 *     has passed and not before.
 *  2. by_name leads to the newest entry with that half of its name; `next` to older ones.
 *  3. portions has for each principal how many of the entries are his. */
#include "tasks_impl.h"

#include "wire/base/crc32c.h"
#include "wire/base/sha256.h"

enum { NAME_OF_OLD_KEY, NAME_OF_KEY };
enum { PAYLOAD_SIZE_SHIFT = 32, PAYLOAD_KNOWN_SHIFT = 61, PAYLOAD_KIND_SHIFT = 62 };

static struct key_entry *entry_at(const struct keys *k, uint64_t number)
{
	return &k->ring[number & (k->cap - 1)];
}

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

struct key_name key_name(uint64_t whose, struct span type, struct span key)
{
	const uint64_t head[2] = { whose, type.len };
	struct sha256 s;
	name_begin(&s, NAME_OF_KEY);
	sha256_add(&s, span_of(head, sizeof head));
	sha256_add(&s, type);
	sha256_add(&s, key);
	return name_end(&s);
}

/* As it stands in records of version 1: the key of anybody, or a zero byte, whose it is, and the key. */
static struct key_name key_name_old(struct span key)
{
	struct sha256 s;
	name_begin(&s, NAME_OF_OLD_KEY);
	sha256_add(&s, key);
	return name_end(&s);
}

uint64_t payload_sum(uint8_t kind, struct span payload)
{
	return crc32c(0, payload) | (uint64_t)payload.len << PAYLOAD_SIZE_SHIFT | 1ull << PAYLOAD_KNOWN_SHIFT |
	       (uint64_t)(kind == PAYLOAD_BLOB) << PAYLOAD_KIND_SHIFT;
}

/* What is a blob now and was none then may be the same: nobody knows. */
bool payload_differs(const struct key_entry *e, uint64_t sum)
{
	return e->payload != 0 && sum != 0 && e->payload != sum && e->payload >> PAYLOAD_KIND_SHIFT == sum >> PAYLOAD_KIND_SHIFT;
}

static bool key_over(const struct tasks *t, const struct key_entry *e, uint64_t now_ms)
{
	return now_ms >= e->time_ms && now_ms - e->time_ms >= t->rules.key_window_ms;
}

static const struct key_entry *entry_find(const struct tasks *t, struct key_name name)
{
	const struct map64_slot *slot = map64_find(&t->keys.by_name, name.at[0]);
	for (uint64_t n = slot ? slot->value : 0; n >= t->keys.first && n != 0; n = entry_at(&t->keys, n)->next) {
		const struct key_entry *e = entry_at(&t->keys, n);
		if (e->name.at[1] == name.at[1])
			return e;
	}
	return NULL;
}

const struct key_entry *key_find(const struct tasks *t, struct key_name name, uint64_t now_ms)
{
	const struct key_entry *e = entry_find(t, name);
	return e && !key_over(t, e, now_ms) ? e : NULL;
}

const struct key_entry *key_find_old(const struct tasks *t, struct span key, uint64_t now_ms)
{
	return t->keys.old_end > t->keys.first ? key_find(t, key_name_old(key), now_ms) : NULL;
}

const struct key_entry *key_repeated_old(const struct tasks *t, struct span key)
{
	enum { WINDOW_LEAST_MS = 1000 }; /* of the first release */
	const struct key_entry *e = entry_find(t, key_name_old(key));
	if (t->rules_said || !e)
		return e && !key_over(t, e, t->time_ms) ? e : NULL;
	/* Nobody knows by what window this was proposed, but that it was not found then: either the first one was still under way, or the
	 * window had passed. */
	return t->time_ms - e->time_ms < WINDOW_LEAST_MS ? e : NULL;
}

bool keys_full(const struct tasks *t, uint64_t now_ms)
{
	const struct keys *k = &t->keys;
	return k->end - k->first >= t->rules.keys_max &&
	       (k->end == k->first || !key_over(t, entry_at(k, k->first), now_ms));
}

uint64_t keys_wait(const struct tasks *t, uint64_t whose, uint64_t now_ms)
{
	const struct keys *k = &t->keys;
	if (portion_fits(&k->portions, whose, 1, k->end - k->first, t->rules.keys_max))
		return 0;
	uint64_t over_ms = k->end == k->first ? NEVER : ms_after(entry_at(k, k->first)->time_ms, t->rules.key_window_ms);
	return over_ms > now_ms ? over_ms - now_ms : 0;
}

static void ring_grow(struct tasks *t)
{
	struct keys *k = &t->keys;
	uint32_t cap = k->cap ? k->cap * 2 : 64;
	struct key_entry *ring = mem_resize(t, NULL, 0, cap * sizeof *ring);
	for (uint64_t n = k->first; n < k->end; n++)
		ring[n & (cap - 1)] = *entry_at(k, n);
	(void)mem_resize(t, k->ring, k->cap * sizeof *ring, 0);
	k->ring = ring;
	k->cap = cap;
}

void key_add(struct tasks *t, const struct key_entry *entry)
{
	struct keys *k = &t->keys;
	if (k->end == 0)
		k->first = k->end = 1;
	if (k->end - k->first == k->cap)
		ring_grow(t);
	struct key_entry *e = entry_at(k, k->end);
	struct map64_slot *slot = map64_find(&k->by_name, entry->name.at[0]);
	*e = *entry;
	e->next = slot ? slot->value : 0;
	if (slot)
		slot->value = k->end;
	else
		map64_add(&k->by_name, e->name.at[0], k->end, &t->memory);
	portion_take(&k->portions, e->whose, 1, &t->memory);
	k->end++;
}

void key_add_old(struct tasks *t, struct span key, uint64_t task, uint64_t time_ms)
{
	uint64_t whose = 0;
	ENSURE(key.len > 0 && key.len <= LIMIT_STORED_KEY_BYTES);
	if (key.data[0] == 0 && key.len > 1 + sizeof whose)
		memcpy(&whose, key.data + 1, sizeof whose);
	key_add(t, &(struct key_entry){ .name = key_name_old(key), .task = task, .time_ms = time_ms, .whose = whose });
	t->keys.old_end = t->keys.end;
}

static void key_drop_oldest(struct tasks *t)
{
	struct keys *k = &t->keys;
	const struct key_entry *e = entry_at(k, k->first);
	struct map64_slot *slot = map64_find(&k->by_name, e->name.at[0]);
	ENSURE(slot != NULL);
	if (slot->value == k->first)
		map64_remove(&k->by_name, slot); /* the newest of its name is also the oldest: it was alone */
	portion_give(&k->portions, e->whose, 1);
	k->first++; /* older `next` links end at `first` by comparison */
}

void keys_expire(struct tasks *t)
{
	while (t->keys.first < t->keys.end && key_over(t, entry_at(&t->keys, t->keys.first), t->time_ms))
		key_drop_oldest(t);
}

void keys_free(struct tasks *t)
{
	(void)mem_resize(t, t->keys.ring, t->keys.cap * sizeof *t->keys.ring, 0);
	map64_free(&t->keys.by_name, &t->memory);
	map64_free(&t->keys.portions, &t->memory);
	t->keys = (struct keys){ 0 };
}

/* ---- checkpoint: {u64 count, u64 how many of the oldest may have names of old keys}, then oldest first struct disk_key ---- */

struct disk_key { struct key_name name; uint64_t task, time_ms, whose, payload; };
_Static_assert(sizeof(struct disk_key) == 48, "on disk");

void keys_put(const struct tasks *t, struct buf *out)
{
	const struct keys *k = &t->keys;
	const uint64_t head[2] = { k->end - k->first, k->old_end > k->first ? k->old_end - k->first : 0 };
	buf_append(out, head, sizeof head);
	for (uint64_t n = k->first; n < k->end; n++) {
		const struct key_entry *e = entry_at(k, n);
		const struct disk_key d = { e->name, e->task, e->time_ms, e->whose, e->payload };
		buf_append(out, &d, sizeof d);
	}
}

static uint64_t newest_ms(const struct keys *k)
{
	return k->end > k->first ? entry_at(k, k->end - 1)->time_ms : 0;
}

bool keys_get(struct tasks *t, struct reader *r)
{
	uint64_t head[2];
	read_into(r, head, sizeof head);
	if (r->failed || t->keys.end != 0 || head[1] > head[0])
		return false;
	for (uint64_t i = 0; i < head[0]; i++) {
		struct disk_key d;
		read_into(r, &d, sizeof d);
		if (r->failed || d.task == 0 || d.task >= t->next_task || d.time_ms < newest_ms(&t->keys) || !(d.name.at[0] & 1))
			return false;
		key_add(t, &(struct key_entry){ d.name, d.time_ms, d.task, 0, d.whose, d.payload });
	}
	t->keys.old_end = head[1] ? t->keys.first + head[1] : 0;
	return true;
}

/* As the state of tasks had them: u64 count, then oldest first {u64 task, u64 time, u64 size, bytes padded to 8}. */
bool keys_get_old(struct tasks *t, struct reader *r)
{
	uint64_t count = read_u64(r);
	for (uint64_t i = 0; i < count && !r->failed; i++) {
		uint64_t head[3];
		read_into(r, head, sizeof head);
		if (head[2] == 0 || head[2] > LIMIT_STORED_KEY_BYTES || head[1] < newest_ms(&t->keys))
			return false;
		struct span key = read_bytes(r, align_up(head[2], 8));
		if (r->failed)
			return false;
		key_add_old(t, span_of(key.data, head[2]), head[0], head[1]);
	}
	return !r->failed;
}
