/* broker/tasks/loss.h: what damage on the disk has cost, and how the task machine goes on without it.
 *
 *   start with accepted loss: tasks_lost at each gap, tasks_behind_gap before each record -> tasks_salvaged -> checkpoint
 *   delivery meets a damaged record: tasks_set_aside -> log ... commit -> apply */
#pragma once

#include "tasks.h"

/* Since the store was made; as on disk. */
struct losses {
	uint64_t entries;   /* of the log, whole or in part: what they did is undone */
	uint64_t tasks;     /* of which nothing is left; at least so many */
	uint64_t set_aside; /* dead letters whose payload cannot be read */
	uint64_t queues;    /* made anew, with the default settings */
	uint64_t time_ms;   /* of the log, when the last of that was; 0 = never */
};
const struct losses *tasks_losses(const struct tasks *t);
void losses_put(const struct tasks *t, struct buf *out);
enum err losses_get(struct tasks *t, struct span section, char text[256]) MUST_CHECK;

/* Task ids and redrive numbers stay below this. */
#define LIMIT_IDS (1ull << 48)
/* As log_config.rewound: task ids skip ahead. */
void tasks_rewound(struct tasks *t, uint64_t position);
/* The skip that made this store a new cell. It has lost nothing, so older ids count as issued, and their groups lack no members. */
struct id_skip { uint64_t from, to; }; /* the first id that was left out, and the first after those */
void tasks_set_harmless_skip(struct tasks *t, struct id_skip skip);
/* False if this store has not issued the id, or if nothing is known of it and it is so old that a skip may have passed over it. */
bool tasks_issued(struct tasks *t, uint64_t task);

/* A backup can hold a callback that expects ten members, and only four of them. The broker cannot tell whether the other six are lost or
 * still to be submitted. So it cancels the callback once the group has been idle for STRANDED_MS. */
enum { STRANDED_MS = 10 * 60 * 1000 };
/* Proposes a limited number of such cancels. Returns how long to wait before the next call, or 0 if no such group is left. */
uint64_t tasks_cancel_stranded(struct tasks *t, struct log *log, uint64_t now_ms);

/* As log_config.lost. */
void tasks_lost(struct tasks *t, const struct log_loss *loss);
/* Before each record that is replayed: makes what it relies on, where that was in a gap. guarded: the store has principals. False: it is
 * not to be applied, for nobody knows which tasks it means. */
bool tasks_behind_gap(struct tasks *t, const struct log_record *record, bool guarded);
/* As log_config.salvaged: tasks whose payload cannot be read become dead letters. Returns what this start has lost. */
struct losses tasks_salvaged(struct tasks *t, log_readable *readable, void *ctx, uint64_t now_ms);
/* For the operator, as KEY=NUMBER. */
void losses_print(const struct losses *l, char text[256]);

/* The first of these ready tasks become dead letters: their payload cannot be read. Returns how many; 0: the log has no room now. */
uint32_t tasks_set_aside(struct tasks *t, struct log *log, const struct ready_run *run);
