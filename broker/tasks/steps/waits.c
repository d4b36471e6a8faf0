/* broker/tasks/steps/waits.c: when a parent may last have seen the failure of a child.
 *
 * Apply notes the end of every wait in the journal's marks, as version 0.6.0 does. But a wait whose children have all succeeded has shown
 * the parent no failure, and its entry says so. The leader therefore reads the journal when those marks would hold a child. It keeps what
 * it has read, so that a redrive of many children reads each entry once. */
#include "journal.h"

enum { PAGE_BYTES = 256 << 10 };

struct wait_reading {
	uint32_t generation, next; /* next: the number of the first entry that is not read */
	struct wait_times times;
};

static void count_entry(struct wait_times *times, const struct step_entry *e)
{
	if (e->kind >= STEP_MESSAGE)
		return;

	/* The waits of earlier rounds are gone, so the last of them may have ended just before this round. */
	if (e->kind == STEP_CONTINUE)
		times->ended_ms = e->time_ms;

	const bool has_seen_only_success = e->kind == STEP_WAIT && e->attempt == STEP_ALL_SUCCEEDED;
	times->acted_ms = times->ended_ms;
	if (step_ends_wait(e) && !has_seen_only_success)
		times->ended_ms = e->time_ms;
}

static struct wait_reading *reading_of(struct tasks *t, uint64_t task, uint32_t generation)
{
	struct wait_reading *reading = ids_get(&t->steps.waits, task);
	if (reading && reading->generation == generation)
		return reading;

	if (!reading) {
		reading = mem_resize(t, NULL, 0, sizeof *reading);
		map64_add(&t->steps.waits, task, (uintptr_t)reading, &t->memory);
	}
	*reading = (struct wait_reading){ .generation = generation };
	return reading;
}

/* A journal that cannot be read stays incomplete, so all its waits count. */
enum err waits_read(struct tasks *t, struct log *log, uint64_t task)
{
	const struct journal *j = journal_of(t, task);
	struct wait_reading *reading = reading_of(t, task, j->generation);
	struct buf page = { NULL, 0, 0 };
	enum err e = ERR_OK;

	while (e == ERR_OK && reading->next < j->n.entries) {
		page.len = 0;
		e = steps_read(t, log, task, &reading->next, PAGE_BYTES, &page);

		struct span rest = buf_span(&page);
		for (struct step s; step_next(&rest, &s);)
			count_entry(&reading->times, &s.e);
	}

	buf_free(&page);
	return e == ERR_AGAIN ? e : ERR_OK;
}

struct wait_times waits_times(const struct tasks *t, uint64_t task)
{
	const struct journal *j = journal_of(t, task);
	const struct journal_marks *marks = journal_marks(j);
	const struct wait_reading *reading = ids_get(&t->steps.waits, task);
	if (!reading || reading->generation != j->generation || reading->next != j->n.entries)
		return (struct wait_times){ marks->wait_ended_ms, marks->wait_acted_ms };

	return (struct wait_times){ MIN_OF(marks->wait_ended_ms, reading->times.ended_ms),
				    MIN_OF(marks->wait_acted_ms, reading->times.acted_ms) };
}

void waits_forget(struct tasks *t, uint64_t task)
{
	struct map64_slot *slot = map64_find(&t->steps.waits, task);
	if (!slot)
		return;

	(void)mem_resize(t, (void *)(uintptr_t)slot->value, sizeof(struct wait_reading), 0);
	map64_remove(&t->steps.waits, slot);
}
