/* broker/tasks/dedup/keys_checkpoint.c: the idempotency keys in a checkpoint. docs/diskformat.md describes the three layouts: the plain
 * one of version 0.2.0, the packed one of store format 3, and that of version 0.1.0, which is only read. */
#include "keys.h"

#include "broker/tasks/tasks_impl.h"
#include "dedup.h"
#include "storage/log/gap.h"

enum { PACKED_LEAST_BYTES = 24, PACKED_MOST_BYTES = 72, RELEASE_BYTES = 1 << 20 };

struct disk_key { struct key_name name; uint64_t task, time_ms, whose, payload; };
_Static_assert(sizeof(struct disk_key) == KEY_STORED_BYTES, "on disk");

static uint64_t entry_count(const struct keys *k)
{
	return key_table_count(k->table) + key_table_ring_count(k->table, KEY_RING_GROUPS);
}

uint64_t keys_checkpoint_size(const struct tasks *t)
{
	return entry_count(t->keys) * (t->keys->large ? KEY_PACKED_BYTES : KEY_STORED_BYTES);
}

/* ---- varints: seven bits in each byte, the lowest first ---- */

static uint8_t *put_varint(uint8_t *at, uint64_t value)
{
	for (; value >= 0x80; value >>= 7)
		*at++ = (uint8_t)(value | 0x80);
	*at++ = (uint8_t)value;
	return at;
}

static uint64_t get_varint(struct reader *r)
{
	uint64_t value = 0;
	for (uint32_t shift = 0; shift < 64; shift += 7) {
		uint8_t byte = read_u8(r);
		value |= (uint64_t)(byte & 0x7f) << shift;
		if (byte < 0x80)
			return value;
	}
	r->failed = true;
	return 0;
}

/* Differences may be negative: the sign goes into the lowest bit. */
static uint64_t zigzag(uint64_t difference) { return difference << 1 ^ (0 - (difference >> 63)); }
static uint64_t unzigzag(uint64_t value) { return value >> 1 ^ (0 - (value & 1)); }

/* ---- writing ---- */

struct writer {
	struct gap gap;
	struct key_snapshot *snapshot;
	uint64_t head[2];    /* all keys, and those with old names */
	bool packed;
	uint32_t next_ring;  /* the one before it is being written */
	struct buf *out;
	struct map64 owners; /* whose -> its number, in the order of first use */
	uint64_t task, time_ms;
};

static void put_plain(void *ctx, const struct key_entry *e)
{
	const struct disk_key d = { e->name, e->task, e->time_ms, e->whose, e->payload };
	buf_append(((struct writer *)ctx)->out, &d, sizeof d);
}

static void put_packed(void *ctx, const struct key_entry *e)
{
	struct writer *w = ctx;
	const struct map64_slot *owner = e->whose ? map64_find(&w->owners, e->whose) : NULL;
	const uint32_t crc = (uint32_t)e->payload, upper = (uint32_t)(e->payload >> 32);
	uint8_t bytes[PACKED_MOST_BYTES], *at = bytes;
	memcpy(at, &e->name, sizeof e->name);
	memcpy(at + sizeof e->name, &crc, sizeof crc);
	at = put_varint(at + sizeof e->name + sizeof crc, upper << 3 | upper >> 29);
	at = put_varint(at, zigzag(e->task - w->task));
	at = put_varint(at, zigzag(e->time_ms - w->time_ms));
	at = put_varint(at, owner ? owner->value : e->whose ? w->owners.count + 1 : 0);
	if (e->whose && !owner) {
		map64_add(&w->owners, e->whose, w->owners.count + 1, NULL);
		at = put_varint(at, e->whose);
	}
	buf_append(w->out, bytes, (size_t)(at - bytes));
	w->task = e->task;
	w->time_ms = e->time_ms;
}

static void writer_rewind(struct gap *gap)
{
	struct writer *w = CONTAINER_OF(gap, struct writer, gap);
	key_snapshot_rewind(w->snapshot);
	map64_free(&w->owners, NULL);
	w->task = w->time_ms = w->next_ring = 0;
}

static bool writer_next(struct gap *gap, struct buf *out)
{
	struct writer *w = CONTAINER_OF(gap, struct writer, gap);
	w->out = out;
	if (key_snapshot_count_more(w->snapshot))
		return true;
	if (w->next_ring == 0)
		buf_append(out, w->head, sizeof w->head);
	else if (key_snapshot_each(w->snapshot, w->next_ring - 1, w->packed ? put_packed : put_plain, w))
		return true;
	if (w->next_ring == (w->packed ? KEY_RINGS : 1))
		return false;
	const uint64_t ring_head[2] = { w->next_ring, key_snapshot_count(w->snapshot, w->next_ring) };
	if (w->packed && ring_head[1] > 0)
		buf_append(out, ring_head, sizeof ring_head);
	w->next_ring++;
	return true;
}

static void writer_close(struct gap *gap)
{
	struct writer *w = CONTAINER_OF(gap, struct writer, gap);
	key_snapshot_free(w->snapshot);
	map64_free(&w->owners, NULL);
	free(w);
}

struct gap *tasks_keys_gap(const struct tasks *t)
{
	const struct keys *k = t->keys;
	struct writer *w = malloc(sizeof *w);
	ENSURE(w != NULL);
	*w = (struct writer){ .gap = { .rewind = writer_rewind, .next = writer_next, .close = writer_close },
			      .snapshot = key_snapshot_new(k->table), .head = { entry_count(k), k->old_count }, .packed = k->large };
	return &w->gap;
}

void keys_put(const struct tasks *t, struct buf *out)
{
	struct gap *gap = tasks_keys_gap(t);
	writer_rewind(gap);
	while (writer_next(gap, out))
		;
	writer_close(gap);
}

/* ---- reading ---- */

/* Every layout must check this: a key that one of them lets in is written in another, and would be refused at the next start. */
static bool was_submitted(const struct tasks *t, uint64_t task)
{
	return task != 0 && task < t->next_task;
}

/* `e` has the previous entry. */
static bool get_plain(struct reader *r, struct key_entry *e)
{
	struct disk_key d;
	read_into(r, &d, sizeof d);
	bool ordered = d.time_ms >= e->time_ms;
	*e = (struct key_entry){ d.name, d.time_ms, d.task, d.whose, d.payload, 0 };
	return ordered;
}

static bool get_packed(struct reader *r, struct key_entry *e, struct buf *owners)
{
	read_into(r, &e->name, sizeof e->name);
	uint32_t crc = read_u32(r), upper = (uint32_t)get_varint(r);
	e->payload = (uint64_t)(upper >> 3 | upper << 29) << 32 | crc;
	e->task += unzigzag(get_varint(r));
	e->time_ms += unzigzag(get_varint(r));
	uint64_t owner = get_varint(r), known = owners->len / sizeof e->whose;
	e->whose = owner > known ? get_varint(r) : 0;
	if (owner > known)
		buf_append(owners, &e->whose, sizeof e->whose);
	else if (owner > 0)
		memcpy(&e->whose, owners->data + (owner - 1) * sizeof e->whose, sizeof e->whose);
	return owner <= known + 1;
}

void tasks_keys_on_read(struct tasks *t, void (*release)(struct span bytes))
{
	t->keys->release = release;
}

bool keys_get(struct tasks *t, struct reader *r)
{
	struct keys *k = t->keys;
	const uint64_t count = read_u64(r), old_count = read_u64(r);
	if (r->failed || key_table_count(k->table) > 0 || count > r->rest.len / PACKED_LEAST_BYTES)
		return false;
	struct key_entry e = { .task = 0 };
	struct buf owners = { NULL, 0, 0 };
	uint64_t in_ring = k->large ? 0 : count, i = 0;
	struct span unreleased = r->rest;
	key_table_reserve(k->table, count);
	for (; i < count; i++, in_ring--) {
		if (in_ring == 0) {
			uint64_t ring = read_u64(r);
			in_ring = read_u64(r);
			if (ring >= KEY_RINGS || (i > 0 && ring <= e.ring) || in_ring == 0 || in_ring > count - i)
				break;
			e.ring = (uint32_t)ring;
		}
		bool good = k->large ? get_packed(r, &e, &owners) : get_plain(r, &e);
		if (!good || r->failed || !was_submitted(t, e.task) || !(e.name.at[0] & 1))
			break;
		key_table_add(k->table, &e);
		if (k->release && unreleased.len - r->rest.len >= RELEASE_BYTES) {
			k->release(span_of(unreleased.data, unreleased.len - r->rest.len));
			unreleased = r->rest;
		}
	}
	buf_free(&owners);
	keys_find_due(k);
	k->old_count = old_count;
	return i == count && old_count <= key_table_ring_count(k->table, 0);
}

/* As the state of tasks had them: u64 count, then oldest first {u64 task, u64 time, u64 size, bytes padded to 8}. */
bool keys_get_old(struct tasks *t, struct reader *r)
{
	uint64_t count = read_u64(r), newest_ms = 0;
	for (uint64_t i = 0; i < count && !r->failed; i++) {
		uint64_t head[3];
		read_into(r, head, sizeof head);
		if (head[2] == 0 || head[2] > LIMIT_STORED_KEY_BYTES || head[1] < newest_ms || !was_submitted(t, head[0]))
			return false;
		struct span key = read_bytes(r, align_up(head[2], 8));
		if (r->failed)
			return false;
		newest_ms = head[1];
		key_add_old(t, span_of(key.data, head[2]), head[0], head[1]);
	}
	return !r->failed;
}
