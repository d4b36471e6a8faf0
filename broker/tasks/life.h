/* broker/tasks/life.h: what only tasks with a history, a stream of yields, a family or deadlines of their own have. Private to the task
 * machine.
 *
 *   report -> propose REC_YIELD -> log ... commit -> LIFE -> streams -> UPDATES
 *
 * A plain task has none of it: hot.life is NULL. An object lives as long as the hot object it belongs to.
 * Fields marked (v) are volatile, as in tasks_impl.h. */
#pragma once

#include "tasks_impl.h"

enum { YIELDS_KEPT_MAX = 1 << 26, PROGRESS_TEXT_MAX = 96, ADOPTERS_MAX = 64 };

struct yield_run { /* neighbours in one record */
	uint64_t addr;
	uint32_t first, count;
};

struct attempt_note { /* one that failed; on disk as it is, up to `pid` */
	uint64_t time_ms;
	uint32_t attempt, app_code;
	uint16_t code;
	uint8_t worker_size, text_size;
	char worker[44], text[104];
	uint32_t pid;
	uint8_t host_size;
	char host[LIMIT_HOST_BYTES];
};
enum { NOTE_STORED_BYTES = 168 };
_Static_assert(offsetof(struct attempt_note, pid) == NOTE_STORED_BYTES, "on disk");

/* A task that asked for this one without being its parent: its submission was a duplicate of this task, or was replaced by it. */
struct adopter {
	uint64_t task;
	bool waits; /* (v) a client has begun to await this task since then */
};

struct life {
	uint64_t task;
	/* durable */
	struct yield_run *runs;   /* ascending, from number 0 on, without gap */
	uint32_t run_count, run_cap;
	uint32_t yields;          /* accepted */
	uint32_t note_count;
	struct attempt_note *notes; /* the last LIMIT_HISTORY, oldest first */
	struct lease *LEASE_OWNED lease; /* lease.h: what the log knows of who has it; NULL = of nobody */
	uint64_t parent, root, close_ms; /* 0 = none */
	uint64_t subject;         /* see edit/subject.c. On disk it is an inherited parent without a root */
	struct life *elder, *younger; /* of the same parent or subject; younger: in the order of the list, newest first */
	struct adopter *adopters; /* oldest first; see flow/parents.c */
	uint8_t adopter_count;
	bool inherited;           /* `parent` was not named by the submitter, so cancelling it does not reach this task */
	/* (v) */
	uint64_t whose;           /* portion_vnet, once it has yields */
	uint32_t yields_next;     /* accepted or in a record under way */
	LEASE_OWNED bool never, left; /* the lease is, or is to be, durable; the task may be at its holder */
	LEASE_OWNED uint8_t orphan_action; /* of an orphan: the enum lease_action that its record is to carry out */
	bool awaited, borrows;    /* of a child: see flow/parents.c */
	LEASE_OWNED uint64_t heartbeat_ms, beat_ms; /* once started: how often the holder must be heard of it, and by when */
	LEASE_OWNED uint64_t silence_ms, silent_ms; /* started or not: the same, where only the task renews its lease */
	LEASE_OWNED uint64_t postponed_ms; /* when a wait for the blob store was last added to its deadlines */
	LEASE_OWNED uint64_t recalled_ms, recall_due_ms; /* start.h: when its holder was asked to give it back, 0 = never; the next look at that */
	struct log_tail *log;     /* finished/details.h: the last log lines of this attempt; NULL = none */
	char *running;            /* steps/watch.c: the steps that its worker is running; NULL = none */
	uint32_t progress;        /* millionths */
	LEASE_OWNED bool recall_read; /* the holder has answered a PING since then */
	uint8_t phase, progress_size;
	LEASE_OWNED uint8_t noted; /* lease.h: is that right? */
	char progress_text[PROGRESS_TEXT_MAX];
};

/* A quick test for the plain path. If it passes, archive_wants_success decides. */
static inline bool may_archive_success(const struct tasks *t, uint32_t class)
{
	return (t->archive.success_ms | (uint64_t)t->queues[class_queue(class) - 1]->settings.history_ms | class_options(class)) != 0;
}

struct life *life_of(struct tasks *t, struct hot *h); /* found or made */
void life_family(struct tasks *t, struct life *l, uint64_t parent, uint64_t root);
void life_free(struct tasks *t, struct hot *h);       /* what it pins is let go */
void history_add(struct tasks *t, struct hot *h, const struct settlement *s);
bool life_is_durable(const struct life *l);
void life_attempt_over(struct tasks *t, struct hot *h); /* what belonged to the attempt is forgotten */
void life_set_running(struct tasks *t, struct life *l, struct span names);
void lives_put(struct hot *const *hots, uint32_t count, struct buf *out);
bool lives_get(struct tasks *t, struct reader *r);

/* keep.c: appends a REC_KEEP that replaces the record at `from` as the place of a task's result or error. Returns its size; 0: no room. */
size_t keep_append_result(struct log *log, uint64_t from, const struct outcome *item, uint8_t kind, struct span result,
			  struct span lines);

/* What a report of the rightful holder does; the answer, or ERR_OK and *wait where a record has to be applied first. */
enum err yield_take(struct tasks *t, struct hot *h, const struct report_item *i, uint64_t offset, bool *wait);
/* Appends the record of all yields that were taken. False: no room; they are not taken, and yields_refuse answers for them. */
bool yields_append(struct tasks *t, struct log *log, struct span payload);
void yields_refuse(const struct tasks *t, struct reported_item *refused, uint32_t *refused_count);
void apply_yield(struct tasks *t, const struct log_record *record, bool live, struct applied *out);
void progress_take(struct tasks *t, struct hot *h, const struct report_item *i, struct span text);
void phase_set(struct tasks *t, struct hot *h, enum phase phase, uint16_t code);
void phase_say(struct tasks *t, struct hot *h, enum phase phase, uint16_t code, struct span why);
