/* broker/tasks/steps/versions.c: the version of the code that has begun a task's round. ADR 116 has the design.
 *
 * Invariants
 *  1. Only the record that begins the steps and a Continue set it. So every repair keeps it.
 *  2. No worker of an earlier version reads the journal. Delivery sees to that (work/restricted.c), except for a lease that was granted
 *     before the version was applied. */
#include "journal.h"

#include "broker/tasks/lease/lease.h"

uint32_t steps_code_version(const struct tasks *t, uint64_t task)
{
	const struct journal *j = journal_of(t, task);
	return j && j->has_code_version ? (uint32_t)*(const uint64_t *)journal_list(j, LIST_VERSION) : 0;
}

void journal_set_code_version(struct tasks *t, const struct hot *h, struct journal *j, uint32_t version)
{
	const uint64_t stored = version;
	journal_splice(t, j, LIST_VERSION, 0, j->has_code_version ? sizeof stored : 0, span_of(&stored, sizeof stored));
	j->has_code_version = true;
	queue_note_code_version(t, h);

	/* Its lease has ended before this record was applied, so it may wait among the tasks of its former version, and hide them. */
	if (t->begun && h->place == PLACE_RETURNED) {
		tasks_rejoin_passed(t, class_queue(h->class));
		view_ready_hook(t, class_queue(h->class), TASKS_ANY_SLOT);
	}
}

void queue_note_code_version(struct tasks *t, const struct hot *h)
{
	struct queue *q = queue_at(t, class_queue(h->class));
	if (q)
		q->steps.has_versions = true;
}

bool steps_queue_has_versions(const struct tasks *t, uint32_t queue)
{
	const struct queue *q = t->steps.journals.count > 0 ? queue_at(t, queue) : NULL;
	return q && q->steps.has_versions;
}

bool steps_admit_version(struct tasks *t, uint64_t task, uint32_t code_version, uint64_t now_ms)
{
	if (code_version >= steps_code_version(t, task))
		return true;

	(void)lease_revoke(t, hot_find(t, task), LEASE_CODE_TOO_OLD, now_ms);
	return false;
}
