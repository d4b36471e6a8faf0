/* broker/schedule/schedule_impl.h: what the files of the schedules share. Private to them: schedule.c has the set and what changes it,
 * schedule_fire.c when each is due and its firing, schedule_clock.c what a wall clock that was put right does to them, schedule_change.c
 * what makes one another, schedule_checkpoint.c the section of the checkpoint.
 *
 * Invariants
 *  1. next_ms is a function of the durable state: apply computes it from the record's times, never from a clock.
 *  2. `due` has those that fire by themselves: not paused, not `proposed`, not being changed, due at some time. The first is due first. */
#pragma once

#include "broker/refusals/refuse.h"
#include "broker/state/portion.h"
#include "broker/state/vnet.h"
#include "schedule.h"

/* Since version 2 cron is as in crontab(5) and cron(8). Of a schedule that version 1 has added, a star with a step in one of the days
 * restricts it, as it did then: what runs today would run less often. */
enum { REC_SCHEDULE_VERSION = 2 };
#define NEVER UINT64_MAX

struct schedule {
	struct buf spec;          /* as it was registered; info borrows it */
	struct schedule_info info; /* name in `name` */
	char *name;
	struct cron cron;
	uint8_t version;          /* of the record that has added it */
	struct blob *blob;        /* that its payload names, and it holds; NULL = none */
	bool left_out;            /* (v) its time was passed over when the wall clock was put forward */
	bool proposed;            /* (v) its FIRE, or what takes its place, is on its way */
	uint64_t task_before;     /* (v) the last one of the schedule whose place it took */
	uint32_t changes;         /* (v) how many REMOVE, PAUSE and RESUME are */
	uint32_t due_place;       /* (v) in the heap, from 1 on; 0 = not there */
};

struct schedules {
	struct map64 portions, byte_portions; /* by vnet */
	struct blobs *blobs;
	struct schedule **all;    /* by name */
	uint32_t count, cap;
	uint64_t sequence;        /* of the last task */
	uint64_t proposed_sequence; /* (v) */
	size_t bytes;
	char removed[LIMIT_NAME_BYTES + 1]; /* (v) by the record before this one, or "" ... */
	uint64_t removed_task;    /* (v) ... and its last task */
	struct dates dates;
	bool clock_proposed;      /* (v) how the wall clock is now is on its way */
	struct schedule **due;    /* (v) a heap */
	uint32_t due_count, due_cap;
	struct schedule_guard guard; /* (v) */
	struct { bool (*holds)(void *ctx, struct span name); void *ctx; } hold; /* (v) */
};

#define SHOWN(s) (int)MIN_OF((s).len, 150u), (s).len ? (const char *)(s).data : ""

enum { FIRE_TASK = 1, FIRE_KEEPS_TIME = 2 };
/* This, the spec (ADD), the name. */
struct rec_schedule {
	uint8_t version, op, flags, name_size;
	uint32_t spec_size;
	uint64_t after_ms;        /* FIRE: the next time is the first after this */
	uint64_t at_ms;           /* FIRE: the time that was fired; ADD: now */
	uint64_t sequence;        /* FIRE with a task: of the producer */
	uint32_t skipped;         /* FIRE: times that passed without a task */
	uint16_t code, pad;       /* FIRE: why there is no task */
};
_Static_assert(sizeof(struct rec_schedule) == 40, "on disk");

/* schedule.c */
PRINTF_LIKE(3, 4) enum err refuse_with(char text[256], enum err code, const char *format, ...);
/* ERR_OK and *out (the caller's), or why there can be no such schedule in place of `before` (NULL: beside the others). */
enum err schedule_judge(const struct schedules *s, const struct schedule *before, struct span name, struct span spec, uint8_t version,
			uint64_t now_ms, struct schedule **out, char text[256]) MUST_CHECK;
/* The same for what a client asks for, without the schedule. */
enum err schedule_ask(const struct schedules *s, const struct schedule *before, struct span name, struct span spec, uint64_t now_ms,
		      char text[256]) MUST_CHECK;
/* What the spec says, without asking whether the name is taken; *out is the caller's, to be freed with schedule_free. */
enum err schedule_make(struct span name, struct span spec, uint8_t version, uint64_t now_ms, struct schedule **out,
		       char text[256]) MUST_CHECK;
void schedule_free(struct schedule *x);
/* It is in the set from now on, and holds its blob. */
void schedule_insert(struct schedules *s, struct schedule *x);
struct schedule *schedule_find(const struct schedules *s, struct span name);
bool schedule_append(struct log *log, struct rec_schedule rec, struct span name, struct span spec);

/* schedule_change.c */
/* Whether the spec says of `x` what it is; if not, `text` names the difference and ERR_EXISTS is returned. */
enum err schedule_same(const struct schedule *x, struct span name, struct span spec, char text[256]) MUST_CHECK;

/* schedule_fire.c */
uint64_t schedule_task(const struct schedule *x); /* the one that its overlap is about; 0: none */
/* Its first time after that one, or NEVER, by the rules of that version of the records. */
uint64_t schedule_after(const struct schedule *x, uint8_t version, uint64_t after_ms);
void schedule_settle(struct schedules *s, struct schedule *x); /* its due time, pause or `proposed` is another: into its place */
void schedule_forget(struct schedules *s, struct schedule *x); /* out of the heap */
