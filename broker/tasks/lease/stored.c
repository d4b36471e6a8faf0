/* broker/tasks/lease/stored.c: the leases that the log has. It applies the records that notes.c proposes, and writes their checkpoint. */
#include "broker/tasks/life.h"
#include "lease.h"

enum { CHECKPOINT_VERSION = 1 };

void lease_store(struct tasks *t, struct hot *h, const struct lease_note *note)
{
	struct life *l = life_of(t, h);
	if (!l->lease) {
		l->lease = mem_resize(t, NULL, 0, sizeof *l->lease);
		*l->lease = (struct lease){ .next = t->leases.all };
		if (t->leases.all)
			t->leases.all->prev = l->lease;
		t->leases.all = l->lease;
		t->leases.count++;
	}
	l->lease->note = *note;
}

void lease_store_cancel_deadline(struct hot *h, uint64_t deadline_ms)
{
	if (h->life && h->life->lease)
		h->life->lease->note.cancel_ms = deadline_ms;
}

void lease_drop(struct tasks *t, struct life *l)
{
	struct lease *lease = l->lease;
	if (!lease)
		return;

	*(lease->prev ? &lease->prev->next : &t->leases.all) = lease->next;
	if (lease->next)
		lease->next->prev = lease->prev;
	t->leases.count--;
	l->lease = mem_resize(t, lease, sizeof *lease, 0);
}

/* ---- records ---- */

static void apply_note(struct tasks *t, const struct lease_note *note)
{
	uint32_t class;
	struct hot *h;
	if (!task_open(t, note->task, &class, &h))
		return;

	if (note->kind == LEASE_OVER) {
		/* The task may have a newer lease by now. */
		const struct lease *stored = h && h->life ? h->life->lease : NULL;
		if (stored && stored->note.attempt == note->attempt && stored->note.epoch == note->epoch)
			lease_drop(t, h->life);
		return;
	}

	if (!h)
		h = hot_new(t, note->task, class);
	lease_store(t, h, note);

	if (note->kind == LEASE_FIRST) { /* version 0.1.0 counted the attempt with its lease */
		h->attempts = MAX_OF(h->attempts, note->attempt);
		lease_follow_attempts(h);
	}
}

void apply_lease(struct tasks *t, const struct log_record *record, bool live)
{
	struct lease_record notes = lease_record_open(record->body);
	for (uint32_t i = 0; i < notes.count; i++) {
		const struct lease_note note = lease_record_next(&notes);
		apply_note(t, &note);
	}

	if (live && notes.holds_deliveries && t->config.hooks.committed)
		t->config.hooks.committed(t->config.hooks.ctx, notes.count);
}

/* ---- the checkpoint: u64 version, u64 count, and the notes by task. Those of kind LEASE_FIRST are with their tasks (life.c). ---- */

static int by_task(const void *a, const void *b)
{
	const struct lease_note *x = a, *y = b;
	return x->task < y->task ? -1 : x->task > y->task;
}

bool tasks_has_leases(const struct tasks *t)
{
	const struct lease *lease = t->leases.all;
	while (lease && lease->note.kind == LEASE_FIRST)
		lease = lease->next;
	return lease != NULL;
}

void leases_checkpoint(const struct tasks *t, struct buf *out)
{
	struct buf sorted = { NULL, 0, 0 };
	for (const struct lease *lease = t->leases.all; lease; lease = lease->next)
		if (lease->note.kind != LEASE_FIRST)
			buf_append(&sorted, &lease->note, sizeof lease->note);

	struct lease_note *notes = (void *)sorted.data;
	const size_t count = sorted.len / sizeof *notes;
	if (count > 0)
		qsort(notes, count, sizeof *notes, by_task);

	const uint64_t head[2] = { CHECKPOINT_VERSION, count };
	buf_append(out, head, sizeof head);
	for (size_t i = 0; i < count; i++)
		lease_note_put(out, &notes[i]);
	buf_free(&sorted);
}

/* False if the note is damaged, or does not fit the tasks of the checkpoint. */
static bool restore_note(struct tasks *t, struct reader *r, uint64_t *last_task)
{
	const struct lease_note note = lease_note_get(r);
	if (r->failed || note.task <= *last_task || (note.kind != LEASE_ONCE && note.kind != LEASE_SOFT))
		return false;

	struct hot *h = hot_find(t, note.task);
	if (!h || h->final != TASK_UNKNOWN || (h->life && h->life->lease))
		return false;

	lease_store(t, h, &note);
	*last_task = note.task;
	return true;
}

enum err leases_restore(struct tasks *t, struct span checkpoint, char text[256])
{
	struct reader r = { .rest = checkpoint };
	bool is_valid = read_u64(&r) == CHECKPOINT_VERSION;
	uint64_t last_task = 0;
	for (uint64_t count = read_u64(&r); is_valid && count > 0; count--)
		is_valid = restore_note(t, &r, &last_task);

	if (is_valid && !r.failed && r.rest.len == 0)
		return ERR_OK;

	(void)snprintf(text, 256, "the checkpoint's lease section is invalid at byte %zu", checkpoint.len - r.rest.len);
	return ERR_DAMAGED;
}
