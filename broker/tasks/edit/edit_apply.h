/* broker/tasks/edit/edit_apply.h: how the rest of the task machine and edit.h's files call each other. Private to the task machine. */
#pragma once

#include "broker/records/tasks_record.h"
#include "edit.h"

/* submit/propose.c: proposes a REC_SUBMIT with SUBMIT_COPY, without a producer or an idempotency key. `section` is submit_view.copy.
 * Returns how many of the items it has; 0: out->runs[0] has the refusal. */
uint32_t submit_propose_copy(struct tasks *t, struct log *log, const struct task_copy *copy, struct span section, uint64_t now_ms,
			     struct submit_answer *out, uint64_t *addr);

/* tasks_purge.c: proposes a REC_PURGE of one dead letter. False: no room. */
struct hot;
bool purge_propose_letter(struct tasks *t, struct log *log, const struct hot *letter) MUST_CHECK;
bool purge_propose_task(struct tasks *t, struct log *log, uint64_t task) MUST_CHECK; /* the same for a waiting task, which it withholds */

/* copy.c: in the apply of that record, before the copies arrive. Are the sources still as the proposal found them? */
enum err copy_check_sources(struct tasks *t, const struct submit_view *v);
/* After that. With ERR_OK the copies have arrived, from `first` on, and the sources end. Otherwise the sources stay. */
void copy_applied(struct tasks *t, const struct submit_view *v, uint64_t first, uint64_t addr, enum err code, bool live,
		  struct applied *out);

/* subject.c: a REC_SUBMIT of tasks with this subject is on its way. */
void subject_proposed(struct tasks *t, uint64_t subject, uint64_t first, uint32_t count);

/* erase.c */
void apply_erase(struct tasks *t, const struct log_record *record, bool live, struct applied *out);
/* Forgets a task that has ended. Only its state stays known, for as long as it is among the recent tasks. */
enum wipe { WIPE_NONE, WIPE_ERASED, WIPE_MOVED };
void task_wipe(struct tasks *t, uint64_t task, enum wipe why);
