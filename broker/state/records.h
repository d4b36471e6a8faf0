/* broker/state/records.h: the kinds of records in the log, and what applying one says to those who wait for it. */
#pragma once

#include "storage/log/log.h"
#include "wire/msg/msg.h"

/* One row for each kind of record. Claim its number in docs/diskformat.md first.
 *
 * 1. OF_TASKS: the task machine applies it (tasks.c, where `t` is the machine). OF_STATE: another part does (session/part.c, `x`).
 * 2. Its name in the output of `hillockd dump`.
 * 3. FORMATS: for each version of the record, from 1, the first format of a store that may have it. What a version means never changes.
 *    A new operation or flag takes a new version and the newest format, so that earlier releases refuse the store.
 * 4. OPERATION_AT: the byte of the body that has an operation, and the last one there is. FLAGS_AT: the same for a mask of flags.
 * 5. The call that applies it. */
#define RECORD_KINDS(OF_TASKS, OF_STATE) \
	OF_TASKS(QUEUE, 1, "queue", FORMATS(1, 1, 3, 6, 7), OPERATION_AT(2, QUEUE_OP_OPEN), apply_queue(t, record, live, out)) \
	OF_TASKS(SUBMIT, 2, "submit", FORMATS(1, 2, 3, 4, 5), \
		 FLAGS_AT(2, SUBMIT_OPTIONS | SUBMIT_LANE | SUBMIT_LIFE | SUBMIT_AFTER | SUBMIT_OWNER), \
		 apply_submit(t, entry, record, live, out)) \
	OF_TASKS(SETTLE, 3, "settle", FORMATS(1, 1, 1, 2), NO_OPERATION, apply_settle(t, entry, record, live, out)) \
	OF_TASKS(REDRIVE, 4, "redrive", FORMATS(1, 6), NO_OPERATION, apply_redrive(t, entry, record, out)) \
	OF_TASKS(PURGE, 5, "purge", FORMATS(1, 1), NO_OPERATION, apply_purge(t, entry, record, live, out)) \
	OF_TASKS(MOVE, 6, "move", FORMATS(1), NO_OPERATION, apply_move(t, record)) \
	OF_STATE(TYPE, 7, "type", FORMATS(1, 2), OPERATION_AT(1, 2), types_apply(x->types, entry, record, out)) \
	OF_TASKS(TOPIC, 8, "topic", FORMATS(1, 3), OPERATION_AT(1, TOPIC_OP_REMOVE), apply_topic(t, record, out)) \
	OF_TASKS(EVENT, 9, "event", FORMATS(1, 2), FLAGS_AT(1, EVENT_BLOB), apply_event(t, entry, record, live, out)) \
	OF_TASKS(LEASE, 10, "lease", FORMATS(1, 2, 6), FLAGS_AT(1, LEASE_LEAVES), apply_lease(t, record, live)) \
	OF_TASKS(YIELD, 11, "yield", FORMATS(1, 1), NO_OPERATION, apply_yield(t, record, live, out)) \
	OF_STATE(SCHEDULE, 12, "schedule", FORMATS(1, 2), OPERATION_AT(1, SCHEDULE_FIRE), \
		 schedules_apply(x->schedules, x->tasks, entry, record, out)) \
	OF_TASKS(RETAIN, 17, "retain", FORMATS(1, 1), NO_OPERATION, apply_retain(t, record, out)) \
	OF_TASKS(GROUP, 20, "group", FORMATS(1, 4, 5), OPERATION_AT(1, GROUP_OP_CANCEL), apply_group(t, record, out)) \
	OF_TASKS(SECRET, 24, "secret", FORMATS(1), NO_OPERATION, apply_secret(t, record)) \
	OF_STATE(ACCESS, 25, "access", FORMATS(1, 2, 4, 5), OPERATION_AT(1, ACCESS_OP_KEY), \
		 access_apply(x->access, entry, record, out)) \
	OF_STATE(REDRIVES, 30, "redrives", FORMATS(1, 3, 6), OPERATION_AT(1, 4), \
		 redrives_apply(x->redrives, x->tasks, entry, record, out)) \
	OF_STATE(BLOCK, 40, "block", FORMATS(1, 4), OPERATION_AT(1, 3), blocks_apply(x->blocks, record, out)) \
	OF_TASKS(BLOB, 50, "blob", FORMATS(1), OPERATION_AT(1, BLOB_OP_TIME), blobs_apply(t->blobs, entry, record, out)) \
	OF_TASKS(SETTINGS, 60, "settings", FORMATS(2, 4), NO_OPERATION, apply_rules(t, record)) \
	OF_TASKS(TAKEN, 64, "taken", FORMATS(2), NO_OPERATION, apply_taken(t, record, out)) \
	OF_STATE(CLOCK, 65, "clock", FORMATS(2), NO_OPERATION, schedules_apply_clock(x->schedules, entry, record, out)) \
	OF_TASKS(KEEP, 67, "keep", FORMATS(2), OPERATION_AT(1, KEEP_PACE), apply_keep(t, record, live)) \
	OF_TASKS(PRODUCER, 68, "producer", FORMATS(2, 3), OPERATION_AT(1, PRODUCER_OP_OVER), apply_producer(t, record, out)) \
	OF_STATE(IDENTITY, 69, "identity", FORMATS(2), OPERATION_AT(1, 2), identities_apply(x->identities, entry, record, out)) \
	OF_STATE(TYPE_INDEX, 70, "type_index", FORMATS(3), NO_OPERATION, apply_type_index(x, out)) \
	OF_TASKS(FLOW_EXCEPTION, 71, "flow exception", FORMATS(3), NO_OPERATION, apply_flow_exception(t, record, out)) \
	OF_TASKS(FLOW_LEVELS, 72, "flow levels", FORMATS(3), NO_OPERATION, apply_flow_levels(t, record, live)) \
	OF_TASKS(KEYS, 73, "keys", FORMATS(3, 4), NO_OPERATION, apply_keys(t, record, out)) \
	OF_TASKS(ERASE, 77, "erase", FORMATS(3), NO_OPERATION, apply_erase(t, record, live, out)) \
	OF_TASKS(STEP, 78, "step", FORMATS(4, 5, 6, 7), OPERATION_AT(1, 9), apply_step(t, record, live, out)) \
	OF_STATE(CELL, 85, "cell", FORMATS(4), OPERATION_AT(1, CELL_OP_MARK), cells_apply(x->cells, record, out)) \
	OF_TASKS(ROSTER, 86, "roster", FORMATS(6), NO_OPERATION, apply_roster(t, record)) \
	OF_TASKS(DEPENDENTS, 87, "dependents", FORMATS(7), NO_OPERATION, apply_dependents(t, entry, record, out))

#define RECORD_NUMBER(name, number, ...) REC_##name = (number),
enum record_kind { RECORD_KINDS(RECORD_NUMBER, RECORD_NUMBER) };
#undef RECORD_NUMBER

/* The format of a store that each feature needs. Ask shard_may_write or tasks_may_write before you propose its records. */
enum {
	FORMAT_DEDUP = 3,        /* unique, debounce and latest */
	FORMAT_EDITS = 3,        /* copies and erasures */
	FORMAT_FLOW = 3,
	FORMAT_LARGE_KEYS = 3,   /* the table of idempotency keys for large counts */
	FORMAT_LOGINS = 3,       /* an older node would not know that a login ends with its source */
	FORMAT_OWNERS = 3,
	FORMAT_PARENTS = 3,      /* a task's subject, or a parent that lends its place */
	FORMAT_TYPE_INDEX = 3,
	FORMAT_BLOCK_SCOPES = 4,
	FORMAT_CELLS = 4,
	FORMAT_CLAIMS = 4,       /* and the verb monitor */
	FORMAT_GROUP_LIMITS = 4, /* groups_max, and the time for which an idle group stays */
	FORMAT_KEY_WINDOWS = 4,  /* of single tasks, and automatic ones */
	FORMAT_STEPS = 4,
	FORMAT_CLAIMS_2 = 5,     /* claims with a domain or several parts, and access tokens that name a person */
	FORMAT_OPTIONAL_PARTS = 5, /* a version that opens only earlier formats refuses a checkpoint with an optional part */
	FORMAT_RETIRE = 5,       /* a group that is forgotten early */
	FORMAT_STEPS_2 = 5,      /* what FEATURE_STEPS_2 adds */
	FORMAT_QUEUES = 6,       /* the queue setting `scratch`, and the selection `recent` */
	FORMAT_STEPS_3 = 6,      /* flags of entries, and what follows from them */
	FORMAT_KEPT_KEYS = 6,    /* a redrive that leaves out a task if another one has its unique key, or keeps a cancellation */
	FORMAT_ROSTER = 6,       /* the workers that a new leader waits for */
	FORMAT_DETACHED = 6,     /* leases that no session holds */
	FORMAT_STEPS_4 = 7,      /* the version of a task's code, and uncancellable steps */
	FORMAT_CLOSED = 7,       /* a queue that refuses new tasks */
	FORMAT_DEPENDENTS = 7,   /* cancelled tasks that wait for their earlier tasks again */
};

enum { APPLIED_RUNS_MAX = 64 };
/* Of a struct confirm_run. DIFFERS: accepted before, by its idempotency key, with another payload. The wire says that beside the run. */
enum { DUPLICATE = 1, DUPLICATE_DIFFERS = 2 };
/* Who is waiting for the answer of a record. Only SUBMIT, REPORT and ADMIN records have someone. */
enum applied_origin {
	APPLIED_INTERNAL, /* tick, holder_lost, compact, and the REC_QUEUE that a submit made: nobody waits */
	APPLIED_SUBMIT,   /* counted in submit_answer.records */
	APPLIED_REPORT,   /* tasks_propose_report returned > 0 for it */
	APPLIED_ADMIN,    /* one of the calls with *records */
	APPLIED_PUBLISH,  /* topics_propose_events, _retain, _taken */
};
struct applied {
	enum applied_origin origin;
	/* REC_SUBMIT: the answer to its producer, in order of sequence. */
	struct confirm_run runs[APPLIED_RUNS_MAX];
	uint32_t run_count;
	/* REC_SETTLE of a worker's report: one per item of the record. Borrowed until the next apply. */
	const struct reported_item *reported;
	uint32_t reported_count;
	uint16_t code;     /* ADMIN: why it changed nothing, where propose could not know */
	uint64_t affected; /* REC_REDRIVE, REC_PURGE, admin settles: how many tasks changed; REC_QUEUE: 1 if it took effect */
};
