/* broker/tasks/lease/roster.c: the durable list of the workers that may hold leases, and of the queues that each has served. */
#include "roster.h"

#include "lease.h"
#include "broker/tasks/life.h"

enum { CHANGES_PER_RECORD = 2048, SECTION_VERSION = 1, RETRY_MS = 10 };

static struct roster *roster_get(struct tasks *t)
{
	if (!t->leases.roster) {
		t->leases.roster = mem_resize(t, NULL, 0, sizeof *t->leases.roster);
		*t->leases.roster = (struct roster){ 0 };
	}
	return t->leases.roster;
}

bool tasks_has_roster(const struct tasks *t)
{
	return t->leases.roster && t->leases.roster->first_epoch != 0;
}

struct member *roster_member(const struct tasks *t, uint64_t key)
{
	const struct roster *r = t->leases.roster;
	return r && key != 0 && !map64_find(&r->leaving, key) ? ids_get(&r->members, key) : NULL;
}

/* The index of the first of its queues that is not below `queue`. */
static uint32_t queue_position(const struct member *m, uint32_t queue)
{
	uint32_t low = 0;
	for (uint32_t high = m->queue_count; low < high;) {
		const uint32_t middle = low + (high - low) / 2;
		if (m->queues[middle] < queue)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

bool member_serves(const struct member *m, uint32_t queue)
{
	const uint32_t at = queue_position(m, queue);
	return at < m->queue_count && m->queues[at] == queue;
}

/* ---- proposals ---- */

static void add_change(struct tasks *t, enum roster_op op, uint64_t key, uint32_t queue)
{
	const struct rec_roster_item item = { .key = key, .queue = (uint16_t)queue, .op = (uint8_t)op };
	buf_append(&roster_get(t)->changes, &item, sizeof item);
}

bool tasks_is_enrolled(const struct tasks *t, uint64_t key, uint32_t queue)
{
	const struct member *m = roster_member(t, key);
	return m && member_serves(m, queue);
}

void tasks_enrol(struct tasks *t, uint64_t key, uint32_t queue)
{
	if (key != 0 && !t->leases.hands_over) /* a broker that is stopping delivers nothing */
		add_change(t, ROSTER_JOIN, key, queue);
}

void tasks_unenrol(struct tasks *t, uint64_t key)
{
	struct roster *r = roster_get(t);
	if (key == 0 || r->closed)
		return;

	struct map64_slot *slot = map64_find(&r->leaving, key);
	if (slot)
		slot->value++;
	else
		map64_add(&r->leaving, key, 1, &t->memory);
	add_change(t, ROSTER_LEAVE, key, 0);
}

void roster_note_leases(struct tasks *t, const struct holder *holder)
{
	struct member *m = holder->leases > 1 ? roster_member(t, holder->key) : NULL;
	const uint32_t leases = MIN_OF(holder->leases, (uint32_t)PASSED_MAX);
	if (!m || leases <= MAX_OF(m->most_leases, m->proposed))
		return;

	m->proposed = m->most_leases;
	while (m->proposed < leases)
		m->proposed *= 2;

	const struct rec_roster_item item = { .key = holder->key, .op = ROSTER_GROW, .most_leases = m->proposed };
	buf_append(&t->leases.roster->changes, &item, sizeof item);
}

bool tasks_holder_is_logged(const struct holder *holder)
{
	/* The leases whose notes are right come first in the list (notes.c). */
	for (const struct hot *h = holder->held.last; h && !(h->life && h->life->noted == NOTE_RIGHT); h = h->prev)
		if (!h->settling)
			return false;
	return true;
}

void roster_close(struct tasks *t, struct log *log)
{
	struct roster *r = t->leases.roster;

	/* A worker that is still awaited may have leases that this leader does not know either. */
	if (!r || r->closed || r->count.awaited > 0)
		return;
	r->closed = true;
	add_change(t, ROSTER_CLEAR, 0, 0);
	tasks_propose_roster(t, log);
}

static bool has_changes(const struct tasks *t)
{
	return t->leases.roster && t->leases.roster->changes.len > 0;
}

uint64_t tasks_roster_next_ms(const struct tasks *t, uint64_t now_ms)
{
	if (!has_changes(t))
		return NEVER;
	return t->leases.roster->lacks_room ? now_ms + RETRY_MS : 0;
}

/* Returns the place of the items, or NULL if the log has no room. */
static uint8_t *append_record(const struct tasks *t, struct log *log, size_t count)
{
	const struct rec_roster head = { .version = REC_VERSION, .epoch = t->config.epoch };
	uint64_t addr;
	uint8_t *body = log_append(log, REC_ROSTER, sizeof head + count * sizeof(struct rec_roster_item), &addr);
	if (!body)
		return NULL;

	memcpy(body, &head, sizeof head);
	return body + sizeof head;
}

bool tasks_propose_empty_roster(const struct tasks *t, struct log *log)
{
	return append_record(t, log, 0) != NULL;
}

void tasks_propose_roster(struct tasks *t, struct log *log)
{
	while (has_changes(t)) {
		struct buf *changes = &t->leases.roster->changes;
		const size_t each = sizeof(struct rec_roster_item), room = log_append_room(log);
		const size_t fitting = room > sizeof(struct rec_roster) ? (room - sizeof(struct rec_roster)) / each : 0;
		const size_t count = MIN_OF(MIN_OF(changes->len / each, MAX_OF(fitting, (size_t)1)), (size_t)CHANGES_PER_RECORD);

		uint8_t *items = append_record(t, log, count);
		t->leases.roster->lacks_room = !items;
		if (!items)
			return;
		memcpy(items, changes->data, count * each);
		buf_consume(changes, count * each);
	}
}

/* ---- apply ---- */

static void member_add(struct tasks *t, uint64_t key, uint32_t epoch, uint32_t queue)
{
	struct roster *r = t->leases.roster;
	struct member *m = ids_get(&r->members, key);
	if (!m) {
		m = mem_resize(t, NULL, 0, sizeof *m);
		*m = (struct member){ .since_epoch = epoch, .most_leases = 1 };
		map64_add(&r->members, key, (uintptr_t)m, &t->memory);
	}
	if (member_serves(m, queue))
		return;

	const uint32_t at = queue_position(m, queue);
	m->queues = mem_resize(t, m->queues, m->queue_count * sizeof *m->queues, (m->queue_count + 1) * sizeof *m->queues);
	memmove(m->queues + at + 1, m->queues + at, (m->queue_count - at) * sizeof *m->queues);
	m->queues[at] = (uint16_t)queue;
	m->queue_count++;
	r->entries++;
}

static void member_grow(struct tasks *t, uint64_t key, uint16_t most_leases)
{
	struct member *m = ids_get(&t->leases.roster->members, key);
	if (m)
		m->most_leases = MAX_OF(m->most_leases, most_leases);
}

static void member_free(struct tasks *t, struct member *m)
{
	t->leases.roster->entries -= m->queue_count;
	(void)mem_resize(t, m->queues, m->queue_count * sizeof *m->queues, 0);
	(void)mem_resize(t, m, sizeof *m, 0);
}

static void member_remove(struct tasks *t, uint64_t key)
{
	struct roster *r = t->leases.roster;
	struct map64_slot *leaving = map64_find(&r->leaving, key);
	if (leaving && --leaving->value == 0)
		map64_remove(&r->leaving, leaving);

	struct member *m = ids_get(&r->members, key);
	if (!m)
		return;
	r->count.missed += m->awaited;
	withhold_member_done(t, m);
	map64_remove(&r->members, map64_find(&r->members, key));
	member_free(t, m);
}

static void members_free(struct tasks *t)
{
	struct map64 *members = &t->leases.roster->members;
	for (uint32_t i = 0; i < members->cap; i++)
		if (members->slots[i].key != 0)
			member_free(t, (struct member *)(uintptr_t)members->slots[i].value);
	map64_free(members, &t->memory);
}

void apply_roster(struct tasks *t, const struct log_record *record)
{
	struct roster *r = roster_get(t);
	struct reader reader = { .rest = record->body };
	struct rec_roster head;
	read_into(&reader, &head, sizeof head);
	if (r->first_epoch == 0)
		r->first_epoch = head.epoch;

	while (reader.rest.len > 0) {
		struct rec_roster_item item;
		read_into(&reader, &item, sizeof item);
		ENSURE(!reader.failed && item.op <= ROSTER_GROW && (item.key != 0 || item.op == ROSTER_CLEAR));
		switch ((enum roster_op)item.op) {
		case ROSTER_JOIN: member_add(t, item.key, head.epoch, item.queue); break;
		case ROSTER_LEAVE: member_remove(t, item.key); break;
		case ROSTER_CLEAR: members_free(t); break;
		case ROSTER_GROW:
			if (item.most_leases > 0)
				member_grow(t, item.key, item.most_leases);
			else
				absence_apply(t, &item, head.epoch);
			break;
		}
	}
	map64_shrink(&r->members, &t->memory);
	map64_shrink(&r->leaving, &t->memory);
}

void roster_forget(struct tasks *t)
{
	if (!tasks_has_roster(t))
		return;
	members_free(t);
	t->leases.roster->first_epoch = 0;
}

void roster_free(struct tasks *t)
{
	struct roster *r = t->leases.roster;
	if (!r)
		return;

	for (uint32_t i = 0; i < t->queue_count; i++)
		fifo_free(t, &t->queues[i]->overdue);
	members_free(t);
	map64_free(&r->leaving, &t->memory);
	buf_free(&r->changes);
	t->leases.roster = mem_resize(t, r, sizeof *r, 0);
}

/* ---- checkpoint ---- */

struct checkpoint_roster { uint32_t version, first_epoch; };
struct checkpoint_member { uint64_t key; uint32_t since_epoch; uint16_t queue, most_leases; }; /* one for each of its queues */

void roster_checkpoint(const struct tasks *t, struct buf *out)
{
	const struct roster *r = t->leases.roster;
	const struct checkpoint_roster head = { SECTION_VERSION, r->first_epoch };
	buf_append(out, &head, sizeof head);

	struct map64_slot *sorted = slots_sorted(&r->members);
	for (uint32_t i = 0; i < r->members.count; i++) {
		const struct member *m = (const struct member *)(uintptr_t)sorted[i].value;
		for (uint32_t k = 0; k < m->queue_count; k++) {
			const struct checkpoint_member entry = { sorted[i].key, m->since_epoch, m->queues[k], m->most_leases };
			buf_append(out, &entry, sizeof entry);
		}
	}
	free(sorted);
}

size_t roster_checkpoint_size(const struct tasks *t)
{
	return t->leases.roster ? t->leases.roster->entries * sizeof(struct checkpoint_member) : 0;
}

enum err roster_restore(struct tasks *t, struct span checkpoint, char text[256])
{
	struct reader r = { .rest = checkpoint };
	struct checkpoint_roster head;
	read_into(&r, &head, sizeof head);
	bool fits = !r.failed && head.version == SECTION_VERSION && head.first_epoch != 0;
	if (fits)
		roster_get(t)->first_epoch = head.first_epoch;

	while (fits && r.rest.len > 0) {
		struct checkpoint_member entry;
		read_into(&r, &entry, sizeof entry);
		fits = !r.failed && entry.key != 0 && entry.most_leases <= PASSED_MAX;
		if (fits) {
			member_add(t, entry.key, entry.since_epoch, entry.queue);
			member_grow(t, entry.key, entry.most_leases);
		}
	}
	if (fits)
		return ERR_OK;

	(void)snprintf(text, 256, "the checkpoint's roster of workers is invalid at byte %zu", checkpoint.len - r.rest.len);
	return ERR_DAMAGED;
}
