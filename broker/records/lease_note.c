/* broker/records/lease_note.c: see lease_note.h.
 *
 *   rec_lease | rec_lease_note[count]        in version 1: rec_lease | rec_lease_item[count] */
#include "lease_note.h"

/* VERSION_DETACHED has the layout of VERSION_NOTES. It keeps 0.5.0 from taking a detached lease for one that has not started. */
enum { VERSION_NOTES = 2, VERSION_DETACHED = 3 };

/* One byte was `awaits_start` before there were detached leases. */
enum { HOLDER_RUNS_AT_ONCE, HOLDER_AWAITS_START, HOLDER_DETACHED };

struct rec_lease {
	uint8_t version, flags, pad[2];
	uint32_t count;
	uint64_t key; /* only in version 1 */
};

struct rec_lease_item {
	uint64_t task;
	uint32_t attempt, epoch;
};

struct rec_lease_note {
	uint64_t task, key;
	uint32_t attempt, epoch;
	uint64_t execution_ms, overrun_ms, heartbeat_ms, silence_ms, cancel_ms;
	uint8_t kind, unstarted, holder, unsure;
	uint32_t stopped_epoch_or_principal;
};

_Static_assert(sizeof(struct rec_lease) == LEASE_HEAD_BYTES && sizeof(struct rec_lease_note) == LEASE_NOTE_BYTES, "on disk");
_Static_assert(sizeof(struct rec_lease_item) == 16, "on disk");

static uint8_t holder_of(const struct lease_note *note)
{
	if (note->detached)
		return HOLDER_DETACHED;
	return note->awaits_start ? HOLDER_AWAITS_START : HOLDER_RUNS_AT_ONCE;
}

static struct rec_lease_note stored_note(const struct lease_note *note)
{
	return (struct rec_lease_note){
		.task = note->task, .key = note->key, .attempt = note->attempt, .epoch = note->epoch,
		.execution_ms = note->execution_ms, .overrun_ms = note->overrun_ms, .heartbeat_ms = note->heartbeat_ms,
		.silence_ms = note->silence_ms, .cancel_ms = note->cancel_ms,
		.kind = note->kind, .unstarted = note->unstarted, .holder = holder_of(note), .unsure = note->unsure,
		.stopped_epoch_or_principal = note->stopped_epoch,
	};
}

void lease_note_put(struct buf *out, const struct lease_note *note)
{
	const struct rec_lease_note stored = stored_note(note);
	buf_append(out, &stored, sizeof stored);
}

struct lease_note lease_note_get(struct reader *r)
{
	struct rec_lease_note stored;
	read_into(r, &stored, sizeof stored);
	return (struct lease_note){
		.task = stored.task, .key = stored.key, .attempt = stored.attempt, .epoch = stored.epoch,
		.execution_ms = stored.execution_ms, .overrun_ms = stored.overrun_ms, .heartbeat_ms = stored.heartbeat_ms,
		.silence_ms = stored.silence_ms, .cancel_ms = stored.cancel_ms,
		.kind = stored.kind, .unstarted = stored.unstarted, .unsure = stored.unsure,
		.awaits_start = stored.holder != HOLDER_RUNS_AT_ONCE, .detached = stored.holder == HOLDER_DETACHED,
		.stopped_epoch = stored.stopped_epoch_or_principal,
	};
}

void lease_record_write(uint8_t *body, const struct lease_note *notes, uint32_t count, bool holds_deliveries)
{
	struct rec_lease head = { .version = VERSION_NOTES, .flags = holds_deliveries ? LEASE_LEAVES : 0, .count = count };
	for (uint32_t i = 0; i < count; i++) {
		const struct rec_lease_note stored = stored_note(&notes[i]);
		memcpy(body + sizeof head + i * sizeof stored, &stored, sizeof stored);
		if (notes[i].detached)
			head.version = VERSION_DETACHED;
	}
	memcpy(body, &head, sizeof head);
}

struct lease_record lease_record_open(struct span body)
{
	struct reader r = { .rest = body };
	struct rec_lease head;
	read_into(&r, &head, sizeof head);
	ENSURE(!r.failed && head.version <= VERSION_DETACHED);

	return (struct lease_record){
		.count = head.count, .holds_deliveries = head.flags & LEASE_LEAVES,
		.rest = r, .version = head.version, .first_key = head.key,
	};
}

struct lease_note lease_record_next(struct lease_record *record)
{
	if (record->version >= VERSION_NOTES) {
		const struct lease_note note = lease_note_get(&record->rest);
		ENSURE(!record->rest.failed && note.kind > LEASE_FIRST && note.kind <= LEASE_OVER);
		return note;
	}

	struct rec_lease_item item;
	read_into(&record->rest, &item, sizeof item);
	ENSURE(!record->rest.failed);
	return (struct lease_note){ .task = item.task, .key = record->first_key, .attempt = item.attempt, .epoch = item.epoch,
				    .kind = LEASE_FIRST };
}
