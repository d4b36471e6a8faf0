/* broker/schedule/schedule.h: tasks at given times: cron, every so often, once. In the flow: timer -> SCHEDULE fire -> propose -> log.
 *
 * A time that was fired is never fired twice: the task and the record that says so are proposed in the same batch, which is on disk as a
 * whole or not at all. Sequences of the schedules' own producer make sure of it once more.
 *
 * Durable: changed only by schedules_apply. When a schedule is due next follows from its state alone. */
#pragma once

#include "broker/tasks/tasks.h"
#include "dates.h"

enum { SCHEDULES_MAX = 10000, SCHEDULES_BYTES_MAX = 64 << 20, SCHEDULE_LATE_MS = 10000 };
/* No client may submit under it. */
#define SCHEDULE_PRODUCER 0x48696c6c6f636b31u

struct schedules;
struct types;
/* Where a firing goes, and when that is by the time of the log. Any other `now_ms` here is the wall clock. */
struct schedule_world { struct tasks *tasks; const struct types *types; struct log *log; uint64_t time_ms; };

struct blobs;
/* `blobs`: what the payloads of schedules may name, and hold. */
struct schedules *schedules_new(struct blobs *blobs);
void schedules_free(struct schedules *s);

/* Each appends at most one record. ADD: none where there is the same already, ERR_EXISTS where it is another, ERR_INVALID_INPUT (not
 * exactly one of cron, every, at; no head; never due), ERR_RESOURCE_EXHAUSTED. The others: ERR_NOT_FOUND. */
enum err schedules_propose_add(struct schedules *s, struct log *log, struct span name, struct span spec, uint64_t now_ms,
			       uint32_t *records, char text[256]) MUST_CHECK;
enum schedule_op { SCHEDULE_ADD = 1, SCHEDULE_REMOVE = 2, SCHEDULE_PAUSE = 3, SCHEDULE_RESUME = 4, SCHEDULE_FIRE = 5 };
enum err schedules_propose(struct schedules *s, struct log *log, struct span name, enum schedule_op op, uint32_t *records,
			   char text[256]) MUST_CHECK;
/* Says whether the owner of a schedule may submit its task now. If not, the time is skipped with ERR_PERMISSION. Only a leader has one,
 * and schedules_run does not ask it. */
struct schedule_guard { void *ctx; bool (*may_fire)(void *ctx, const struct schedule_info *info); };
void schedules_set_guard(struct schedules *s, const struct schedule_guard *guard);
/* Schedules for whose name `holds` is true do not fire. Call it again whenever its answers may have changed. */
void schedules_hold(struct schedules *s, bool (*holds)(void *ctx, struct span name), void *ctx);
/* Gives one another spec. Its pause stays, and its next time where the spec leaves that; its counts begin anew. Readers see the one
 * before or the one after: the records are one write. ERR_AGAIN: another change of it is on its way; errors as above.
 * A spec that differs only in its principal changes nothing, unless `take_over` is set. */
enum err schedules_propose_set(struct schedules *s, struct log *log, struct span name, struct span spec, bool take_over, uint64_t now_ms,
			       uint32_t *records, char text[256]) MUST_CHECK;
/* Fires one now, beside its times; with OVERLAP_REPLACE the task before is cancelled as at its times. *task_records: the SUBMIT record and
 * that of the cancel (0 to 2), for which nobody waits; *records: the one behind, whose apply says what became of the task. ERR_AGAIN: as
 * above. */
enum err schedules_run(struct schedules *s, const struct schedule_world *world, struct span name, uint64_t now_ms,
		       uint32_t *task_records, uint32_t *records, char text[256]) MUST_CHECK;

/* When the next one is due, or UINT64_MAX: also while the wall clock is on its way to the log. */
uint64_t schedules_next_ms(const struct schedules *s);
/* Fires what is due, at most one time of one schedule; *task_records as above. True: there is more. False also where the log has no
 * room now. */
bool schedules_tick(struct schedules *s, const struct schedule_world *world, uint64_t now_ms, uint32_t *task_records);

/* How far the wall clock is ahead of the time of the log, to be called before anything that depends on it. True: that is another one than
 * the log knows, by *step_ms, and the record that says so was appended; nobody waits for it. */
bool schedules_propose_clock(struct schedules *s, struct log *log, int64_t ahead_ms, int64_t *step_ms);
const struct dates *schedules_dates(const struct schedules *s);

/* One committed REC_CLOCK. */
void schedules_apply_clock(struct schedules *s, const struct log_entry *entry, const struct log_record *record, struct applied *out);
/* One committed REC_SCHEDULE. For FIRE the task is the newest one of `t`: no other SUBMIT lies in between. */
void schedules_apply(struct schedules *s, const struct tasks *t, const struct log_entry *entry, const struct log_record *record,
		     struct applied *out);
void schedules_checkpoint(const struct schedules *s, struct buf *out);
enum err schedules_restore(struct schedules *s, struct span section, char text[256]) MUST_CHECK;
enum err schedules_restore_dates(struct schedules *s, struct span section, char text[256]) MUST_CHECK;

/* Has the vnet of this name, which asks as `whose` (portion.h), room for a schedule of so many bytes in the place of that one? */
bool schedules_fit(const struct schedules *s, uint64_t whose, struct span name, size_t bytes);
struct limit_uses;
void schedules_limit_uses(const struct schedules *s, const struct tasks *t, struct limit_uses *out);
uint32_t schedules_count(const struct schedules *s);
uint64_t schedules_bytes(const struct schedules *s); /* of all definitions together, payloads included */
/* By name; without head and payload. Borrowed until the next change. */
void schedules_info(const struct schedules *s, uint32_t index, struct schedule_info *out);
bool schedules_show(const struct schedules *s, struct span name, struct schedule_info *out); /* with them */
