/* broker/tasks/finished/details.h: where an attempt ran, and the end of its log. Private to the task machine.
 *
 *   Log report -> TAIL (leader's memory) -> details of the REC_SETTLE that ends the attempt -> attempt notes, history, TaskPeek
 *
 * 1. Log lines are stored only with a failure, in the record that has its error text. They last as long as that text does,
 *    and so does the failure's cause (stored_cause.h).
 * 2. Details change nothing that a version before 0.4.0 also keeps, so such a node has the same state checksum.
 * 3. Details never keep a record out of the log: those that do not fit are left out. */
#pragma once

#include "broker/tasks/life.h"

/* Appends the lines of `text` to the log of the task's current attempt. The oldest lines make room. */
void log_tail_add(struct tasks *t, struct hot *h, uint8_t level, struct span text);
void log_tail_free(struct tasks *t, struct life *l);

/* The detail of the attempt that `outcome` ends. `holder` may be NULL. */
struct attempt_detail detail_of(const struct holder *holder, const struct hot *h, const struct outcome *outcome);
/* How many bytes of details fit into a record that has `size` other bytes. */
size_t details_room(struct log *log, size_t size);
/* Appends to t->details.scratch, up to `room`. For a record whose items all have the same process. */
void details_add(struct tasks *t, uint32_t item, struct attempt_detail detail, struct cause cause, size_t room);

static inline struct span settlement_worker(const struct settlement *s)
{
	return s->record ? s->record->worker : span_of(NULL, 0);
}

static inline struct process_info settlement_process(const struct settlement *s)
{
	return s->record ? settle_detail(s->record, s->outcome.task).process : (struct process_info){ .pid = 0 };
}

/* Copies the host and the process id into the note. */
void note_set_process(struct attempt_note *n, struct process_info process);

/* The processes of attempt notes in a checkpoint, as entries at the start of its list of recent outcomes. */
void processes_put(const struct tasks *t, struct hot *const *hots, uint32_t count, struct buf *out);
bool processes_get_piece(struct tasks *t, const struct recent *entry); /* false: it is another kind of entry */
bool processes_get(struct tasks *t);                                   /* once the notes are read. False: damaged */
