/* broker/records/tasks_record.h: the bodies of the task machine's records on disk, version 1; REC_QUEUE and REC_LEASE have version 2.
 *
 *   propose -> TASKS_RECORD (build) -> log ... commit -> TASKS_RECORD (read) -> apply
 *
 * All integers are little-endian, all parts start 8-aligned, pad bytes are zero. What a version means never changes: a
 * new layout takes a new version number, and readers keep the old ones.
 *
 *   REC_SUBMIT   rec_submit | u64 number of the first task (from version 2 on) | rec_options (if SUBMIT_OPTIONS) |
 *                rec_lane (if SUBMIT_LANE) | rec_life (if SUBMIT_LIFE) | rec_after (if SUBMIT_AFTER) | u64 owner (if SUBMIT_OWNER) |
 *                rec_once (if SUBMIT_ONCE) | u64 key window (from version 4 on) | u64 step flags (version 5) |
 *                rec_dedup (if SUBMIT_DEDUP) |
 *                rec_flow, flow key (if SUBMIT_FLOW) | u32 sizes[count] | key (version 1) | requirements | principal |
 *                u64 after[] | u32 backs[] | group | after_group (if SUBMIT_AFTER) | u64 size, submitter (if SUBMIT_BY) |
 *                u64 size, rec_copy, error text (if SUBMIT_COPY) | head | payloads
 *   REC_ERASE    rec_erase
 *   REC_LEASE    see lease_note.h
 *   REC_MOVE     rec_move | u64 tasks[count] | u32 sizes[count] | u32 text_sizes[count] | head | payloads | texts
 *                (count is 1 in version 1; none are written any more)
 *   REC_KEEP     rec_keep, and by what it is: u64 tasks[count] | u32 size | u32 size of submitter | submitter | head | one payload,
 *                that of all these tasks; or the body of a REC_SETTLE or a REC_YIELD that has this one task; or nothing
 *   REC_SETTLE   see settle.h
 *   REC_QUEUE    rec_queue | i64 settings[setting_count] | name
 *                (version 1, still read: rec_queue without the last two fields, and seven settings; version 3: with settings of format 3)
 *   REC_YIELD    rec_yield | rec_yield_item[count] | u8 kinds[count] (version 2) | items, one after the other
 *   REC_REDRIVE  rec_redrive | u64 tasks[count]
 *   REC_DEPENDENTS rec_dependents | for each task: rec_dependent | u64 earlier[earlier_count]
 *   REC_FLOW_EXCEPTION  rec_flow_exception | pattern
 *   REC_FLOW_LEVELS     rec_flow_levels | rec_flow_level[count]
 *   REC_GROUP    rec_group | name
 *   REC_PRODUCER rec_producer | u64 producers[count]
 *   REC_PURGE    rec_purge | u64 except[count], ascending; in version 2: rec_purge | u64 first | u64 tasks[count], which are those
 *                between first and below that stay, or the dead letters that go */
#pragma once

#include "lease_note.h"
#include "settle.h"

/* What an idempotency key is known by: see keys.c. */
struct key_name { uint64_t at[2]; };

/* REC_YIELD_KINDS: the version of a REC_YIELD with kinds. */
enum { REC_VERSION = 1, REC_YIELD_KINDS = 2,
       REC_QUEUE_VERSION = 2, REC_QUEUE_FLOW = 3, REC_QUEUE_SCRATCH = 4, REC_QUEUE_CLOSED = 5, REC_QUEUE_SETTINGS_V1 = 7,
       REC_SUBMIT_NUMBERED = 2, REC_SUBMIT_FLOW = 3,
       REC_SUBMIT_WINDOW = 4, REC_SUBMIT_STEPS = 5 };

/* SUBMIT_BLOB: each payload names a blob, as the head says. SUBMIT_ONCE, SUBMIT_BY: from version 2 on.
 * SUBMIT_INHERITED: from version 3 on; rec_life.parent is TaskHead.inherited_parent. */
enum { SUBMIT_OPTIONS = 1, SUBMIT_LANE = 2, SUBMIT_LIFE = 32, SUBMIT_AFTER = 64, SUBMIT_OWNER = 128, SUBMIT_BLOB = 256, SUBMIT_ONCE = 512,
       SUBMIT_BY = 1024, SUBMIT_FLOW = 2048, SUBMIT_DEDUP = 4096, SUBMIT_COPY = 8192, SUBMIT_INHERITED = 16384 };
/* submit_view.steps: what the one task of the record means for a journal. */
enum {
	SUBMIT_SENDS = 1,       /* the message in its head goes to the task with its unique key */
	SUBMIT_COMPENSATES = 2, /* a cancellation of its parent's tree leaves it alone */
	SUBMIT_STANDS_IN = 4,   /* it is a copy, and its parent takes its end for that of the source */
	SUBMIT_STEP_FLAGS = 7,
};
struct rec_life {
	uint64_t parent, root; /* 0 = none */
	uint64_t close_ms;     /* wall clock; 0 = never */
};
struct rec_submit {
	uint8_t version, priority;
	uint16_t flags;
	uint16_t queue;
	uint16_t head_size;
	uint32_t count;
	uint32_t resolved_back; /* first_seq - resolved_below: at most the window */
	uint64_t producer, first_seq, submitted_ms;
};
struct rec_options {
	uint64_t ready_ms, expires_ms; /* wall clock; 0 = at once, never */
	uint64_t retention_ms;
	uint32_t max_attempts; /* 0 = the queue's */
	uint16_t key_size, pad;
};

/* Of tasks that are not plain: they have a lane of their own, or wait for each other. */
struct rec_lane {
	uint64_t order; /* hash of the ordering key and the queue, 0 = none */
	uint16_t requires_size, principal_size;
	uint32_t pad;
};

/* Of tasks that come after others, and of members of groups. */
struct rec_after {
	uint64_t group_size; /* of after_group; 0 = as many as are there */
	uint64_t bad;        /* one that had ended badly when this was proposed, 0 = none */
	uint32_t count, back_count; /* tasks it comes after, that were not final; the same as sequences of the producer, so far back */
	uint16_t group_len, after_group_len;
	uint8_t policy, bad_state; /* enum on_failure; how the bad one ended */
	uint16_t pad;
};

/* SAME: this submission repeated the idempotency key of a task that is there, and stands for that. OVER: the clients of these producers
 * have said goodbye. */
enum rec_producer_op { PRODUCER_OP_SAME = 1, PRODUCER_OP_OVER = 2 };
enum { REC_PRODUCER_PARENT = 2 }; /* the version of a SAME that is followed by the submission's parent (u64) */
struct rec_producer {
	uint8_t version, op, differs, pad; /* differs: with another payload */
	uint32_t count;                    /* OVER: of the numbers behind this */
	uint64_t producer, seq, resolved_below, task, whose;
};

enum rec_group_op { GROUP_OP_CANCEL = 1 };
struct rec_group {
	uint8_t version, op;
	uint16_t name_size;
	uint32_t pad;
};

/* Of a task with an idempotency key, and of the first ones of a producer. */
struct rec_once {
	struct key_name key; /* 0 = none */
	uint64_t whose;      /* whose share of the memory they take: task_head.scope */
	uint64_t payload;    /* payload_sum of the one payload, where there is a key */
};

/* Of a unique, debounced or latest-wins task; from version 3 on. */
struct rec_dedup {
	struct key_name name;
	uint64_t payload;     /* unique: payload_sum */
	uint64_t deadline_ms; /* debounce: the latest start. Cancel running: when a silent worker is overruled */
	uint64_t withheld;    /* a task of this key that no worker has, and that the leader keeps from workers; 0 = none */
	uint8_t mode, pad[7]; /* enum dedup_mode */
};
_Static_assert(sizeof(struct rec_dedup) == 48, "on disk");

/* Of tasks with a flow key or a cost; from version 3 on. */
struct rec_flow {
	uint32_t cost; /* at least 1 */
	uint16_t key_size, pad;
};

/* An exception to a queue's per-key limits. -1: not set. With none of concurrency, rate and weight, it removes the exception. */
struct rec_flow_exception {
	uint8_t version, pad;
	uint16_t pattern_size;
	uint32_t queue;
	int32_t concurrency, rate, period_ms, burst, weight, zero;
};

struct rec_flow_levels {
	uint8_t version, pad[3];
	uint32_t count;
};
struct rec_flow_level {
	uint64_t key;             /* the hash of a flow key, which is odd; 2 = the queue itself */
	uint64_t spent, at_ms;    /* what the bucket lacked at that time, in tokens times period_ms */
	uint64_t paused_until_ms;
	uint32_t queue, rate, period_ms, burst;
};
_Static_assert(sizeof(struct rec_flow) == 8 && sizeof(struct rec_flow_exception) == 32 && sizeof(struct rec_flow_level) == 48, "on disk");

/* Of tasks that an operator has made from others. The record has no producer, and its first_seq is the id of the first source.
 * RERUN: the source has finished, and stays. MOVE, CORRECT: it waits, and is cancelled. MOVE_DEAD: it is a dead letter, and the copy
 * becomes one in its place. REVIVE: the same, but the copy is ready. */
enum copy_kind { COPY_RERUN = 1, COPY_MOVE = 2, COPY_CORRECT = 3, COPY_MOVE_DEAD = 4, COPY_REVIVE = 5 };
struct rec_copy { uint8_t kind, pad[7]; };
/* The error text of a dead letter that was moved, in submit_view.copy. */
static inline struct span rec_copy_reason(struct span copy)
{
	return span_sub(copy, sizeof(struct rec_copy), copy.len - sizeof(struct rec_copy));
}

struct rec_erase {
	uint8_t version, vnet[7]; /* archive_vnet_hash of the namespace */
	uint64_t task; /* 0 = none */
};

struct rec_move {
	uint8_t version, pad0;
	uint16_t head_size;
	uint32_t count;
	uint64_t submitted_ms;
};

/* What compaction has taken out of a record that can go then. PACE: from here on what time takes away goes in pieces. */
enum keep_what { KEEP_PAYLOAD = 1, KEEP_RESULT = 2, KEEP_YIELDS = 3, KEEP_PACE = 4 };
struct rec_keep {
	uint8_t version, what;
	uint16_t head_size;
	uint32_t count;
	uint64_t from; /* address of the record that it was in; it changes nothing if the task names another by now */
	uint64_t submitted_ms;
};

enum rec_queue_op { QUEUE_OP_CREATE = 1, QUEUE_OP_SET = 2, QUEUE_OP_PAUSE = 3, QUEUE_OP_RESUME = 4, QUEUE_OP_REMOVE = 5,
		    QUEUE_OP_WEIGH = 6, QUEUE_OP_CLOSE = 7, QUEUE_OP_OPEN = 8 };
struct rec_queue {
	uint8_t version, origin;
	uint8_t op, name_size;
	uint32_t queue;
	uint32_t setting_count; /* the first so many of QUEUE_SETTINGS (wire/base/queue_settings.h) */
	uint32_t weight;        /* WEIGH: of principals that match the pattern behind the name */
};

struct rec_roster { /* its items follow */
	uint8_t version, pad[3];
	uint32_t epoch;
};
enum roster_op { ROSTER_JOIN, ROSTER_LEAVE, ROSTER_CLEAR, ROSTER_GROW };
struct rec_roster_item {
	uint64_t key; /* as in struct lease_note */
	union {
		uint16_t queue;   /* ROSTER_JOIN */
		uint16_t absence; /* ROSTER_GROW without most_leases, which changes nothing in version 0.6.0. In units of 100 ms */
	};
	uint8_t op, pad[3];
	uint16_t most_leases; /* ROSTER_GROW */
};
_Static_assert(sizeof(struct rec_roster) == 8 && sizeof(struct rec_roster_item) == 16, "on disk");

struct rec_yield {
	uint8_t version, pad[3];
	uint32_t count;
};
struct rec_yield_item {
	uint64_t task;
	uint32_t number, size;
	uint32_t attempt, epoch;
};

enum { REC_REDRIVE_KEYS = 2 }; /* the version that leaves out a task if another one has its unique key */
struct rec_redrive {
	uint8_t version;
	uint8_t keeps_cancellations; /* only in version 2; see repair_redrive_cancelled */
	uint8_t pad[2];
	uint32_t count;
};

struct rec_dependents {
	uint8_t version;
	uint8_t root_end, pad[6]; /* the final state by which a group has counted the root, if it is known; else 0 */
	uint64_t root;            /* the task that the request has named */
};
struct rec_dependent {
	uint64_t task;
	uint64_t ready_ms; /* the end of its delay; 0 = it has none */
	uint32_t earlier_count;
	uint8_t is_callback, pad[3];
};
_Static_assert(sizeof(struct rec_dependents) == 16 && sizeof(struct rec_dependent) == 24, "on disk");

struct rec_purge {
	uint8_t version, dead;
	uint16_t queue;
	uint32_t count;
	uint64_t below; /* tasks from this number on stay */
};

_Static_assert(sizeof(struct rec_once) == 32 && sizeof(struct rec_producer) == 48, "on disk");
_Static_assert(sizeof(struct rec_submit) == 40 && sizeof(struct rec_options) == 32, "on disk");
_Static_assert(sizeof(struct rec_lane) == 16 && sizeof(struct rec_after) == 32 && sizeof(struct rec_group) == 8, "on disk");
_Static_assert(sizeof(struct rec_move) == 16, "on disk");
_Static_assert(sizeof(struct rec_keep) == 24, "on disk");
_Static_assert(sizeof(struct rec_queue) == 16, "on disk");
_Static_assert(sizeof(struct rec_life) == 24, "on disk");
_Static_assert(sizeof(struct rec_yield) == 8 && sizeof(struct rec_yield_item) == 24, "on disk");
_Static_assert(sizeof(struct rec_redrive) == 8 && sizeof(struct rec_purge) == 16, "on disk");
_Static_assert(LIMIT_HEAD_BYTES < 65536 && LIMIT_KEY_BYTES < 65536 && LIMIT_NAME_BYTES < 256, "sizes fit their fields");

/* A REC_QUEUE taken apart; settings that it does not have are unset. */
struct queue_view {
	struct rec_queue fixed;
	struct queue_settings settings;
	struct span name, pattern;
};
/* Opens the body of a REC_QUEUE of any version. ERR_DAMAGED where it does not parse. Borrows. */
enum err rec_queue_read(struct span body, struct queue_view *out) MUST_CHECK;
/* `count` settings as they are on disk; more than are known here are passed over. */
struct queue_settings settings_read(struct reader *r, uint32_t count);

/* A REC_SUBMIT taken apart; borrows the record. */
struct submit_view {
	struct rec_submit fixed;
	uint64_t first_task; /* its number; 0 = version 1: the next one */
	struct rec_options options;
	struct rec_lane lane;
	struct rec_life life;
	struct rec_after after;
	uint64_t owner; /* whose limits count it, see owner.h; 0 = nobody's */
	struct rec_once once;
	uint64_t key_window_ms; /* the task's own, or 0. Version 4 always has one */
	uint64_t steps;         /* SUBMIT_SENDS and the like, exactly in version 5; else 0 */
	struct rec_dedup dedup; /* set only with SUBMIT_DEDUP */
	struct rec_flow flow;   /* these two are set only with SUBMIT_FLOW */
	struct span flow_key;
	struct span after_tasks, backs, group, after_group; /* after_tasks: u64 each; backs: u32 each */
	const uint32_t *sizes;
	struct span key, requires, principal, head, payload; /* requires: requirements as text */
	struct span submitter; /* as it has logged in; `principal` is only the name of a share in a fair queue */
	struct span copy;      /* with SUBMIT_COPY: a rec_copy and what follows it */
};
/* ERR_DAMAGED where lengths do not fit the body. Payload sizes are not added up here: submit_record_open does that. */
enum err rec_submit_read(struct span body, struct submit_view *out) MUST_CHECK;
/* Bytes of a REC_SUBMIT, and the writing of it into exactly so many. `payload` holds the payloads of these items only. */
size_t rec_submit_size(const struct submit_view *v);
void rec_submit_write(const struct submit_view *v, uint8_t *out);

struct move_view {
	struct rec_move fixed;
	const uint64_t *tasks;
	const uint32_t *sizes, *text_sizes;
	struct span head, payload, texts;
};
/* Opens the body of a REC_MOVE. ERR_DAMAGED where it does not parse. Borrows. */
enum err rec_move_read(struct span body, struct move_view *out) MUST_CHECK;

struct keep_view {
	struct rec_keep fixed;
	const uint64_t *tasks; /* of a payload, as the next four */
	const uint32_t *size;
	struct span submitter, head, payload;
	struct span body;      /* of a result or of yields: the record that it is now */
};
/* Opens the body of a REC_KEEP. ERR_DAMAGED where it does not parse. Borrows. */
enum err rec_keep_read(struct span body, struct keep_view *out) MUST_CHECK;
/* The same for a body whose last `missing` bytes are not there. */
enum err rec_keep_read_start(struct span body, size_t missing, struct keep_view *out) MUST_CHECK;
/* The record as its readers know it: a REC_SETTLE or REC_YIELD that was kept is one again. */
struct log_record keep_opened(const struct log_record *record);

struct yield_view {
	struct rec_yield fixed;
	const struct rec_yield_item *items;
	const uint8_t *kinds; /* NULL: all inline */
	struct span data;
};
/* Opens the body of a REC_YIELD. ERR_DAMAGED where it does not parse. Borrows. */
enum err rec_yield_read(struct span body, struct yield_view *out) MUST_CHECK;
