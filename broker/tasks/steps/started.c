/* broker/tasks/steps/started.c: the step that has started behind a version marker, and has no entry yet. Older code must find it.
 *
 * An entry would count against the limit of the journal, also in the releases that must still read the log. So the name is a *start note*,
 * which they ignore: the body of a repeated BEGIN, and an optional part of the checkpoint.
 *
 * Invariants
 *  1. A journal has at most one note. A Reset, a Continue or a worker's entry removes it, but see step_keeps_start_note.
 *  2. Nothing that apply does depends on a note, so nodes that lack it stay equal to the others. */
#include "journal.h"

#include "broker/refusals/refuse.h"

enum { SECTION_VERSION = 1 };

struct span steps_start_note(const struct tasks *t, uint64_t task)
{
	const char *name = ids_get(&t->steps.started, task);
	return name ? span_str(name) : span_of(NULL, 0);
}

void start_note_drop(struct tasks *t, uint64_t task)
{
	step_names_drop(t, &t->steps.started, task);
}

void start_note_set(struct tasks *t, uint64_t task, struct span name)
{
	if (steps_begun(t, task) && step_name_ok(name))
		step_names_set(t, &t->steps.started, task, name);
}

enum err steps_propose_start_note(struct tasks *t, struct log *log, uint64_t task, struct span name, char text[256])
{
	if (!steps_begun(t, task))
		return refuse_with(text, ERR_WRONG_STATE, "a worker must read the journal before it adds to it");
	if (!step_name_ok(name))
		return refuse_with(text, ERR_INVALID_INPUT, "the name of a step must have 1 to 255 bytes and no control character");

	struct journal *j = journal_of(t, task);
	const struct rec_step rec = { .version = REC_VERSION, .op = STEP_OP_BEGIN, .task = task, .extra = j->n.key };
	const enum err e = step_propose(t, log, rec, name, text);
	if (e == ERR_OK)
		j->unapplied++;
	return e;
}

/* ---- part 34 of a checkpoint ---- */

bool steps_any_start_note(const struct tasks *t)
{
	return t->steps.started.count > 0;
}

void steps_start_notes_put(const struct tasks *t, struct buf *out)
{
	struct map64_slot *notes = slots_sorted(&t->steps.started);
	buf_append(out, &(uint64_t){ SECTION_VERSION }, sizeof(uint64_t));

	for (uint32_t i = 0; i < t->steps.started.count; i++)
		step_append(out, (struct step){ .e = { .ref = notes[i].key }, .name = steps_start_note(t, notes[i].key) });
	free(notes);
}

void steps_start_notes_get(struct tasks *t, struct span section)
{
	struct reader r = { .rest = section };
	if (read_u64(&r) != SECTION_VERSION)
		return;

	for (struct step note; step_next(&r.rest, &note);)
		start_note_set(t, note.e.ref, note.name);
}
