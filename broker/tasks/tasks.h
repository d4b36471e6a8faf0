/* broker/tasks/tasks.h: the task machine: what a task, a queue, a producer and a lease are, and every change they can go through.
 *
 *   session -> route -> PROPOSE -> log append + sync -> commit -> APPLY -> deliver
 *
 * Two halves that never mix:
 *  - durable state, changed only by tasks_apply (pure: no I/O, no clock, no randomness; time is in the entry). Replay,
 *    recovery and later replication run it over the same records;
 *  - this leader's volatile view: ready lanes, leases, timers. It is derived from the durable state by tasks_begin
 *    after recovery and kept up by apply. Leases are volatile on purpose. After a restart, their workers claim them
 *    (lease/claims.h), or the log has a note of them (lease.h). All other tokens of the old epoch are refused.
 *
 * Memory. A task that merely waits costs an offset (4 bytes), a live bit and a share of a range in its lane; only leased, delayed,
 * expiring, retried, dead or retained tasks have an object. Tasks are numbered densely in commit order, so a number finds
 * its segment by binary search and its record by one array access.
 *
 * Not thread-safe; one shard owns it. */
#pragma once

#include "broker/records/payloads.h"

struct tasks;
struct holder; /* who may hold leases: one per session */

/* What the owner is told while state changes. Called from apply, tick and holder_lost; may not change tasks. */
struct tasks_hooks {
	void *ctx;
	/* That lane slot of the queue (or TASKS_ANY_SLOT) has tasks to hand out. Not called for paused queues. */
	void (*ready)(void *ctx, uint32_t queue, uint32_t slot);
	/* A lane slot has come to be, or means other requirements now. May be NULL. */
	void (*slot)(void *ctx, uint32_t queue, uint32_t slot);
	/* A lease ended without its holder asking: tell it. */
	void (*signal)(void *ctx, struct holder *holder, const struct signal_item *item);
	/* A task reached a terminal state (live applies only); look at it with tasks_show. */
	void (*settled)(void *ctx, uint64_t task);
	/* A worker said something of a task that it holds, which nobody keeps: progress, a log line, a state. `after` yields of
	 * it had come before. */
	void (*update)(void *ctx, const struct update_item *item, struct span data, uint32_t after);
	/* Yields of the task were accepted (live applies only): see tasks_yields. */
	void (*yielded)(void *ctx, uint64_t task);
	/* The next `count` at-most-once leases, in the order in which they were given, are durable. */
	void (*committed)(void *ctx, uint32_t count);
	/* A detached lease from the log has its holder again, which has this key. May be NULL. */
	void (*restored)(void *ctx, uint32_t queue, struct task_ref lease, uint64_t key);
	/* May a record of this store format be proposed? NULL: always. */
	bool (*may_write)(void *ctx, uint32_t format);
	/* By how much the `now_ms` of the current proposal can be behind the true time. NULL: it is exact. */
	uint64_t (*lag_ms)(void *ctx);
};

/* Settings: length_max 0 and max_attempts 0 = no limit; expires_ms 0 = never; retention_ms 0 = only for those who want a result. */
struct tasks_config {
	uint32_t queues_max, producers_max, keys_max, recent_max; /* recent_max: settled tasks remembered for `task show` */
	uint32_t retained_max;     /* settled tasks kept with their result; beyond, some go early. 0 = 1 million */
	uint64_t producer_idle_ms; /* a producer's numbers are forgotten after this long unused (dedup window) */
	uint64_t key_window_ms;    /* idempotency keys */
	uint32_t groups_max;       /* 0 = 65,536, or fewer if memory_budget requires it */
	bool groups_max_set;       /* by the operator */
	struct {                   /* what size = auto has chosen, because the operator has not: see rules.c */
		bool keys_max, producers_max, retained_max, groups_max;
		uint64_t key_window_ms; /* of a new store; 0 = the key_window_ms above applies to every store */
	} automatic;
	uint64_t cancel_grace_ms;  /* a silent worker is overruled after this */
	uint64_t limbo_ms;         /* after a restart: how long the holders of noted leases are waited for */
	uint64_t claim_wait_ms;    /* and those of all other leases, if that is shorter: lease/claims.h. 0 = there is no roster */
	uint64_t frozen_leader_ms; /* a client needs so long to leave a frozen leader. 0 = each start waits for the whole claim_wait_ms */
	uint32_t previous_epoch;   /* of the leader before this one; 0 = not known */
	uint64_t memory_budget;    /* lowers the fixed limits on groups, yields and last values to fit so many bytes; 0 = it does not */
	bool auto_create;          /* a submit to an unknown queue makes it */
	struct queue_settings defaults;
	uint32_t epoch;            /* of the leases this process gives; where the log has yet to say it: tasks_set_epoch */
	uint64_t seed;             /* of the backoff jitter */
	struct tasks_hooks hooks;
};

struct blobs;
struct blobs *tasks_blobs(const struct tasks *t); /* blob_index.h */
struct tasks *tasks_new(const struct tasks_config *config);
void tasks_free(struct tasks *t);
bool tasks_may_write(const struct tasks *t, uint32_t format); /* only for proposals; see shard_may_write */

/* ---- durable half ---- */

/* Applies one committed record. `live` as in log_config. Damaged records do not come here: a body that does not parse aborts. */
void tasks_apply(struct tasks *t, const struct log_entry *entry, const struct log_record *record, bool live,
		 struct applied *out);
void tasks_checkpoint(struct tasks *t, struct buf *out);
/* Continues the checksum `sum` over what tasks_checkpoint has just made, without the hints that may differ between nodes. */
uint32_t tasks_checkpoint_sum(const struct tasks *t, uint32_t sum, struct span checkpoint);
enum err tasks_restore(struct tasks *t, struct span checkpoint, char text[256]) MUST_CHECK;
/* What it knows of keys, and whose producers are: a part of its own, read behind that. */
void tasks_once_put(const struct tasks *t, struct buf *out);
enum err tasks_once_get(struct tasks *t, struct span section, char text[256]) MUST_CHECK;
/* The leases that the log knows: a part of its own, read behind that of the tasks. */
bool tasks_has_leases(const struct tasks *t);
void leases_checkpoint(const struct tasks *t, struct buf *out);
enum err leases_restore(struct tasks *t, struct span checkpoint, char text[256]) MUST_CHECK;
void tasks_seal(struct tasks *t, uint32_t segment, struct buf *out);
enum err tasks_load_segment(struct tasks *t, uint32_t segment, struct span index, char text[256]) MUST_CHECK;
/* When all indexes are loaded, before the rest of the log is applied: do the parts of the checkpoint fit each other? `segment` is where the
 * log goes on. ERR_DAMAGED: what does not fit, and where. After tasks_begin it recounts the lanes and leases instead, for tests. */
enum err tasks_verify(struct tasks *t, uint32_t segment, char text[256]) MUST_CHECK;
/* What tasks_seal gave, made again from the records of the segment; see log_config.reindex. */
void tasks_reindex(struct tasks *t, uint32_t segment, const struct log_record *record, struct buf *out);
bool tasks_segment_live(const struct tasks *t, uint32_t segment);
struct log_stretch tasks_stretch(const struct tasks *t, uint64_t addr, uint64_t limit); /* see log_config.stretch */
/* The epoch is the term of the log, which is known only when the log is open. Call it before tasks_begin. */
void tasks_set_epoch(struct tasks *t, uint32_t epoch, uint32_t previous_epoch);
/* What queues made from now on get, and whether a submission makes them; the rest of the configuration stays. */
void tasks_set_defaults(struct tasks *t, const struct tasks_config *config);
/* Right behind tasks_begin, before anything else is proposed: gives a store its secret, from these random bytes, where it has none and no
 * task that waits was named without one. False: the log has no room; then hashes are what they were. */
bool tasks_propose_secret(struct tasks *t, struct log *log, const uint8_t random[16]);
/* The settings by which apply judges (keys, producers, what is remembered of settled tasks) are those in the log: where these are others
 * than in the configuration, proposes the latter. False: no room. */
bool tasks_propose_rules(struct tasks *t, struct log *log);
/* They are a part of the checkpoint by themselves, in front of the tasks; not there where the log never named them. */
bool tasks_has_rules(const struct tasks *t);
void tasks_rules_put(const struct tasks *t, struct buf *out);
enum err tasks_rules_get(struct tasks *t, struct span section, char text[256]) MUST_CHECK;
/* After recovery: builds lanes, timers and counters; from here on hooks are called. */
void tasks_begin(struct tasks *t, uint64_t now_ms);

/* A member of a cluster must not block its loop however large the backlog is. These two do a bounded amount of work and add it to *looks:
 *
 *   follower: tasks_prepare, every turn -> elected: tasks_begin_step, once a turn, until it returns true -> tasks_begin */
/* Sets the timers of delayed and expiring tasks ahead of a takeover. This only saves time.
 * Returns true if more work is waiting. Does nothing after the first tasks_begin_step. */
bool tasks_prepare(struct tasks *t, uint64_t now_ms, uint64_t *looks);
/* Builds the next part of the views. Returns true once only tasks_begin is left. No record may be applied between the steps. */
bool tasks_begin_step(struct tasks *t, uint64_t now_ms, uint64_t *looks);

/* ---- proposals: check against the state, then append records to the log. Nothing changes until apply. ---- */

/* Which limit of an owner refused something. */
enum owner_limit { OWNER_LIMIT_NONE, OWNER_LIMIT_QUEUE, OWNER_LIMIT_STORED };
struct submit_answer {
	uint8_t limit;    /* enum owner_limit, where that is why the first refused run was refused */
	bool replaced;    /* a REC_PURGE for TaskHead.replaces is in front of the records. Its origin is APPLIED_ADMIN */
	/* Runs that need no record: refused, or accepted before (duplicates whose original is applied). */
	struct confirm_run runs[APPLIED_RUNS_MAX];
	uint32_t run_count;
	uint32_t records; /* REC_SUBMIT and REC_PRODUCER records appended; apply answers for them, in order */
	uint64_t wait_ms; /* of the first refused run: there is no room before this has passed. 0 = nobody knows */
	char text[256];   /* about the first refused run */
	enum err code;    /* of that run */
	struct cause cause; /* and its cause, unless the code or `limit` tells it */
};
/* Limits of a principal; 0 in a field = none. queue_tasks: its unsettled tasks in one queue; queue_permille: the same, as a part of the
 * queue's length_max (without one: no limit); stored_bytes: of its tasks and results in all queues. Beyond: RESOURCE_EXHAUSTED; a prefix
 * may be accepted. */
struct owner_limits { uint64_t queue_tasks, queue_permille, stored_bytes; };
/* Who submits, as far as that matters to its tasks. All zero: nobody in particular. */
struct submitter {
	struct span principal;     /* whose share its tasks have in a fair queue; empty = nobody's */
	struct span owner;         /* whose limits count them; empty, or without any limit: nobody counts them */
	struct owner_limits limits;
	bool guest;                /* it is their owner also without a limit */
	uint64_t root;             /* of the tree that its parent is in, where its head names one: see tasks_parent */
	uint64_t subject;          /* the subject_task of its head, if it may name that */
	struct span type;          /* what the type in its head is an alias of, for its idempotency key; empty: that one */
};
/* A frame of equal tasks. Order of checks: queue (name rules, existence or creation), paused is fine, idempotency key, sequence
 * against the producer's window, queue length (a prefix may be accepted), log room and batch room (RESOURCE_EXHAUSTED). `payload` is the
 * frame's payload part. `head` is m->head decoded. `from` may be NULL: the broker itself, whose producer always has room. */
void tasks_propose_submit(struct tasks *t, struct log *log, const struct submitter *from, const struct msg_submit *m,
			  const struct task_head *head, struct span payload, uint64_t now_ms, struct submit_answer *out);
/* The same, but items with a set bit in `refused` are answered with `code` and `text`, unless they had been accepted before. */
struct submit_check { const uint64_t *refused; enum err code; const char *text; struct cause cause; };
void tasks_propose_checked(struct tasks *t, struct log *log, const struct submitter *from, const struct msg_submit *m,
			   const struct task_head *head, struct span payload, uint64_t now_ms, const struct submit_check *check, struct submit_answer *out);

/* The clients of these producers have ended in good order: nothing of them comes again. They are forgotten when that is applied; nobody
 * waits for it. False: no room in the log. */
bool tasks_propose_producers_over(struct log *log, const uint64_t *producers, uint32_t count);
/* Is there no room for so many more producers? */
bool tasks_producers_short(const struct tasks *t, uint32_t more);

/* The queue that a task with this head goes to, by its number; 0 = it is not there yet, and *name is how it would be kept (in `room`, or
 * borrowed from the head). */
uint32_t tasks_submit_queue(const struct tasks *t, const struct task_head *head, struct span *name, char room[LIMIT_NAME_BYTES + 2]);
uint64_t tasks_key_window_ms(const struct tasks *t, const struct task_head *head); /* of a task that has no window of its own */
/* A task that comes after others says so in its head. Has one of those a settling record under way, or is a purge? Then the submission
 * waits until that is applied, so that apply need not ask what was remembered of it. */
bool tasks_submit_early(const struct tasks *t, const struct msg_submit *m, const struct task_head *head);
/* What is counted of it now; of tasks only those in this queue. owner.h says what that is. */
uint64_t tasks_owner_bytes(const struct tasks *t, struct span principal);
uint64_t tasks_owner_tasks(const struct tasks *t, struct span principal, uint32_t queue);
bool tasks_owned_by(struct tasks *t, uint64_t task, struct span principal);
/* What the machine takes of memory, and what a checkpoint of it would take besides. */
uint64_t tasks_memory(const struct tasks *t);
uint64_t tasks_checkpoint_growth(const struct tasks *t); /* the most that a purge of all tasks adds to a checkpoint */
/* Frees the memory that tasks which have gone left unused. Call it between turns. True: there is more to do at once. */
bool tasks_shrink(struct tasks *t);
/* Calls `grows` whenever a table or the pool of task objects has grown, before the new memory is touched. NULL ends that. */
void tasks_on_growth(struct tasks *t, void (*grows)(void *ctx), void *ctx);
/* Tasks that were proposed and are not applied yet. */
uint64_t tasks_unapplied(const struct tasks *t);
/* Estimates of who holds how much of it: for keys and producers; for all else, added to portions (portion.h). */
struct map64;
uint64_t tasks_memory_of_scope(const struct tasks *t, uint64_t scope);
void tasks_memory_by_vnet(const struct tasks *t, struct map64 *out);
/* Bytes that tasks_checkpoint would give now, rather more than less. Looks at each segment. */
uint64_t tasks_checkpoint_size(const struct tasks *t);

/* A worker's report. START, EXTEND, PROGRESS, LOG and RELEASE without delay change the volatile half at once. Settling verbs become one
 * REC_SETTLE, yields one REC_YIELD in front of it. Items that are refused (stale, late, foreign, unknown) are answered in `refused`, room
 * for m->count. Returns how many records were appended, and *refused_count. If the log has no room nothing is changed and all items that
 * need it are refused with RESOURCE_EXHAUSTED (the worker keeps its results and sends again). `refused` also has items that are
 * answered OK without a record: a RELEASE without delay, a yield that is there, and what this holder (or, after a restart of the broker,
 * the same token) has reported before. A report for a task whose settlement is under way is LATE_RESULT. */
uint32_t tasks_propose_report(struct tasks *t, struct log *log, struct holder *holder, const struct msg_report *m,
			      struct span payload, uint64_t now_ms, struct reported_item *refused, uint32_t *refused_count);

/* Yields. How many are accepted; 0 for tasks that are not known (any more). */
uint32_t tasks_yields(const struct tasks *t, uint64_t task);
/* How many there will be when all records under way are applied: what the next attempt is told. */
uint32_t tasks_yields_next(const struct tasks *t, uint64_t task);
/* The address of the REC_YIELD with this one. False: not there. */
bool tasks_yield_at(const struct tasks *t, uint64_t task, uint32_t number, uint64_t *addr);
/* The next yield of the task in a REC_YIELD whose number is `number`: *index is where to look from (0 at first) and where it goes on,
 * *offset is the same for its bytes, *kind what they are. False: no more in this record. */
bool yield_record_next(const struct log_record *record, uint64_t task, uint32_t number, uint32_t *index, uint64_t *offset,
		       struct span *out, uint8_t *kind);

/* Families. May this holder make tasks that are part of `parent`? *root: of the tree. PERMISSION, WRONG_STATE. */
enum err tasks_parent(struct tasks *t, uint64_t parent, const struct holder *holder, uint64_t *root, char text[256]) MUST_CHECK;
/* The task and all below it that are known, parents first: their numbers (u64 each), all of them or at least `enough`. */
void tasks_family(const struct tasks *t, uint64_t task, uint64_t enough, struct buf *out);
/* The child behind this one, newest first; `after` 0: the newest. 0: there is no other. Children with an inherited parent are skipped. */
uint64_t tasks_child(const struct tasks *t, uint64_t parent, uint64_t after);

/* The last attempts of the task that failed, oldest first; borrowed until the next call. Returns how many. */
uint32_t tasks_history(const struct tasks *t, uint64_t task, struct attempt_info out[LIMIT_HISTORY]);

/* Administration. Each appends at most one record, whose apply says how many were affected; *records tells whether it did. */
enum err tasks_propose_queue(struct tasks *t, struct log *log, struct span name, const struct queue_settings *settings,
			     bool create, uint32_t *records, char text[256]) MUST_CHECK;
enum err tasks_propose_pause(struct tasks *t, struct log *log, struct span name, bool paused, uint32_t *records,
			     char text[256]) MUST_CHECK;
/* The weight of principals (a name, or what it begins with and a star) in a fair queue; 0 = without one, which counts as 1. */
enum err tasks_propose_weight(struct tasks *t, struct log *log, struct span name, struct span pattern, uint32_t weight,
			      uint32_t *records, char text[256]) MUST_CHECK;
/* Only an empty queue can be removed. */
enum err tasks_propose_remove(struct tasks *t, struct log *log, struct span name, uint32_t *records,
			      char text[256]) MUST_CHECK;
/* Tasks that a purge or a redrive must leave as they are. With `spares` NULL there are none. */
struct spared { bool (*spares)(void *ctx, uint64_t task); void *ctx; };
/* A purge, of what waits or of the dead letters, goes piece by piece: begin, then propose until `over` and the last record is applied.
 * One record is under way at a time. NOT_FOUND. */
struct purge_work {
	uint64_t from, below, before_ms;
	uint32_t queue;
	bool dead, over;
	struct spared spared;
	uint64_t last_spared; /* the next piece of dead letters starts after this one */
};
enum err tasks_purge_begin(const struct tasks *t, struct span name, bool dead, struct purge_work *out, char text[256]) MUST_CHECK;
/* *records 0 and not over: there was nothing in this stretch; go on. RESOURCE_EXHAUSTED: try again in a later turn. */
enum err tasks_propose_purge(struct tasks *t, struct log *log, struct purge_work *work, uint32_t *records,
			     char text[256]) MUST_CHECK;
/* One task back to ready with no failures counted (`acquired` goes on: it is in the fencing token): a dead letter, a failed or
 * cancelled one that is still retained (at least 10 minutes), a delayed one now. */
enum err tasks_propose_retry(struct tasks *t, struct log *log, uint64_t task, uint32_t *records, char text[256]) MUST_CHECK;
/* The same, but only for a task that is delayed or waits for its next attempt. Workers also wake a task in this way, and then the
 * backoff of its steps must go on. */
enum err tasks_propose_run_now(struct tasks *t, struct log *log, uint64_t task, bool ends_step_backoff, uint32_t *records,
			       char text[256]) MUST_CHECK;
/* The oldest `limit` dead letters of a queue back to ready; with `code` only those that ended by this class. It leaves out those with
 * a hold (steps/repairs.h). ERR_AGAIN: the error of one of them is being read. */
enum err tasks_propose_redrive(struct tasks *t, struct log *log, struct span name, uint16_t code, uint32_t limit,
			       uint32_t *records, char text[256]) MUST_CHECK;
enum err tasks_propose_redrive_except(struct tasks *t, struct log *log, struct span name, uint16_t code, uint32_t limit,
				      struct spared spared, uint32_t *records, char text[256]) MUST_CHECK;
/* The dead letter of the queue behind this one in the order of their deaths; the first, where that is none of it (any more). 0: none. */
uint64_t tasks_dead_next(const struct tasks *t, uint32_t queue, uint64_t task);
/* The open task that has the unique key of this finished one, or 0. */
uint64_t tasks_unique_rival(const struct tasks *t, uint64_t task);
/* In apply: back to ready, if it is a dead letter of this queue that died by `before_ms`. */
bool tasks_redrive_dead(struct tasks *t, uint64_t task, uint32_t queue, uint64_t before_ms, uint64_t now_ms, bool keeps_cancellation);
/* Waiting: settles as CANCELLED. Leased: the holder gets SIGNAL_CANCEL at once and has cancel_grace_ms to confirm; the record keeps the
 * wish over a restart (*records = 1 in both cases). Cancelled twice is fine (*records = 0). `reason` is kept with the task. */
enum err tasks_propose_cancel(struct tasks *t, struct log *log, uint64_t task, struct span reason, uint64_t now_ms, uint32_t *records,
			      char text[256]) MUST_CHECK;

/* Is it to be cancelled, and in the hands of a worker, who was asked? */
bool tasks_is_asked(const struct tasks *t, uint64_t task);
/* As cancel; a holder is told to stop at once. */
enum err tasks_propose_interrupt(struct tasks *t, struct log *log, uint64_t task, struct span reason, uint64_t now_ms, uint32_t *records,
				 char text[256]) MUST_CHECK;
/* Groups: the callback and all members are cancelled, and no more come. The apply says how many members were not final. */
enum err tasks_propose_group_cancel(struct tasks *t, struct log *log, struct span name, uint32_t *records, char text[256]) MUST_CHECK;
bool tasks_group(const struct tasks *t, struct span name, struct group_info *out);
uint32_t tasks_group_held(const struct tasks *t, struct span name); /* members in the hands of workers */
/* By their numbers, from `cursor` (0 = start) on; *next 0 = no more. Names are borrowed until the next change. */
uint32_t tasks_groups(const struct tasks *t, uint64_t cursor, uint32_t limit, struct group_info *out, uint64_t *next);
/* Tasks of a group, by number; bounded work. */
uint32_t tasks_group_members(const struct tasks *t, struct span name, uint64_t cursor, uint32_t limit, uint64_t *out, uint64_t *next);
/* The group a task is a member of; empty = none. */
struct span tasks_group_of(const struct tasks *t, uint64_t task);
/* What a task waits for that comes after others. False: for nothing of that kind. */
struct blocked_info {
	uint32_t open;           /* single tasks; the first: */
	uint64_t first;
	struct span group;       /* or the end of this group */
	uint64_t members, size, members_open;
};
bool tasks_blocked(const struct tasks *t, uint64_t task, struct blocked_info *out);

/* Asks the holder for SIGNAL_PAUSE, RESUME or STEP; its answer is a report. WRONG_STATE where nobody holds it. */
enum err tasks_control(struct tasks *t, uint64_t task, enum signal_kind signal, char text[256]) MUST_CHECK;

/* ---- volatile half ---- */

struct holder *tasks_holder_new(struct tasks *t, void *ctx);
void *tasks_holder_ctx(const struct holder *holder);
uint32_t tasks_holder_leases(const struct holder *holder);
bool tasks_holder_through(const struct holder *holder); /* it has reported the end of the last task that it got */
bool tasks_holder_settles(const struct holder *holder); /* an outcome of one of its tasks is on its way to the log */
/* The tasks it holds, the oldest lease first; returns how many, at most `max`. */
uint32_t tasks_holder_list(const struct holder *holder, uint64_t *tasks, uint32_t max);
/* Who it is: a number that only the same session of the same principal has, also after a restart; the one that version 0.1.0 gave it; and a
 * name for people. */
void tasks_holder_known(struct holder *holder, uint64_t key, uint64_t old_key, struct span name);
/* After a restart its client comes back with what it has begun: the log hears of leases that last. */
void tasks_holder_keeps(struct holder *holder);
/* The holder borrows the host. */
void tasks_holder_runs_in(struct holder *holder, struct process_info process);
/* Before a planned stop: records every lease of such clients, started or not, as far as this batch has room. Repeat it until the log
 * is idle. */
void tasks_hand_over(struct tasks *t, struct log *log, uint64_t now_ms);
/* What its tasks say of it, should it be lost: "connection closed". The first word counts; "" takes it back. */
void tasks_holder_why(struct holder *holder, const char *why);
/* How much of what its client has sent is known to have arrived, should the session end now. */
enum holder_heard {
	HEARD_SOME,    /* the client may have gone on without being heard */
	HEARD_WRITTEN, /* the client's side has closed the connection: all that it had written */
	HEARD_ALL,     /* it has said GOODBYE */
};
void tasks_holder_heard(struct holder *holder, enum holder_heard heard);
void tasks_holder_awaits_starts(struct holder *holder); /* also for the leases that it has kept from an earlier leader */
/* Its client had an earlier session, in which it may have reported. */
void tasks_holder_resumes(struct holder *holder);
/* It has answered a PING that was sent at `asked_ms`, so it has read the signals before that. */
void tasks_holder_answered(struct holder *holder, uint64_t asked_ms);
bool tasks_wait_for_holders(const struct tasks *t); /* after a restart: somebody may have something to adopt */
/* The session is back, and says what it holds. After a restart it takes over those leases that it had and that the log knows; what else
 * waited for it goes back to its queue. An at-most-once task is lost instead, unless the list is `complete` (protocol, 7.1). */
void tasks_holder_adopt(struct tasks *t, struct holder *holder, const struct task_ref *held, uint32_t count, bool complete,
			uint64_t now_ms);
/* The session is gone for good: tasks not started go back to ready (same priority, in front, nothing counted); started ones
 * are proposed as failed attempts (class INTERNAL). Frees the holder. If the log has no room, the rest is done by later ticks. */
void tasks_holder_lost(struct tasks *t, struct log *log, struct holder *holder, uint64_t now_ms);

/* The session is back and says what it holds: leases it does not name were lost on their way to it and are treated as
 * tasks_holder_lost treats them; the holder lives on. Of names that are no lease (any more) it is told: SIGNAL_LEASE_LOST, STALE_LEASE. */
void tasks_holder_compare(struct tasks *t, struct log *log, struct holder *holder, const struct task_ref *held, uint32_t count,
			  uint64_t now_ms);
/* Before tasks_holder_compare or tasks_holder_lost: the client has begun no task but these. Other at-most-once tasks go back. */
void tasks_holder_begun(struct tasks *t, struct holder *holder, const struct task_ref *held, uint32_t count);
/* Its connection was gone and is back: what it was asked meanwhile is said again. */
void tasks_holder_remind(struct tasks *t, struct holder *holder, uint64_t now_ms);

/* The next tasks of a queue: neighbours in one record (same head), in order of priority, then age. */
struct ready_run {
	uint64_t first_task;
	uint32_t count;      /* as many as are next to each other */
	uint32_t item;       /* index of the first in its record */
	uint64_t addr;       /* of the record with the payload: submit_record_open reads it */
	uint32_t attempt;    /* the attempt these will be (same for all) */
	uint32_t slot;       /* of the lane they are in */
	bool returned;       /* they have been handed out before: there may be yields */
	bool flow;           /* their queue has flow control */
};
/* Tasks that differ in their requirements (or, in a fair queue, their principal) wait in different lanes; a slot is the number
 * of such a lane within its queue, small and dense. Slot 0 has the plain tasks. Only slots whose bit is set in `slots` (`words`
 * words) are looked at; NULL = all. It shows `most` > 0 tasks at most, and each that it shows takes time. */
enum { TASKS_ANY_SLOT = UINT32_MAX };
struct peek_terms;
bool tasks_peek(struct tasks *t, uint32_t queue, const uint64_t *slots, uint32_t words, uint32_t most, const struct peek_terms *terms,
		struct ready_run *out); /* `terms` may be NULL */
/* Makes tasks_peek pass over tasks that no worker may take now. They keep their order, and come first for a worker that may. */
struct peek_filter {
	void *ctx;
	/* On false it sets *bin. Until tasks_rejoin_passed, all tasks of one bin must get the same answer. */
	bool (*takes)(void *ctx, uint32_t slot, uint64_t task, uint64_t *bin);
	uint32_t passes_left; /* tasks_peek passes over at most this many runs, */
	bool unfinished;      /* and then sets this and finds nothing */
};
struct peek_terms {
	struct peek_filter *filter; /* may be NULL */
	uint64_t preferred;         /* a leased task, or 0. Those with its flow key and lane come first, if their limits allow */
	uint32_t lowest_priority;   /* the lanes of lower priorities are left alone */
};
void tasks_rejoin_passed(struct tasks *t, uint32_t queue);          /* the bins have changed their meaning */
uint32_t tasks_slot_count(const struct tasks *t, uint32_t queue);
const struct queue_settings *tasks_queue_settings(const struct tasks *t, uint32_t queue); /* an id up to the count */
enum queue_selection tasks_queue_selection(const struct tasks *t, uint32_t queue);
/* The packed requirements of the tasks in a slot (wire/base/predicate.h); empty = none, or the slot is not in use. */
struct span tasks_slot_requires(const struct tasks *t, uint32_t queue, uint32_t slot);
/* Leases the first `count` of what tasks_peek just showed. At-most-once leases go to the log: ask tasks_commit_room before, and send the
 * tasks only when the hook `committed` has been called for them. */
struct lease_terms; /* lease/terms.h */
void tasks_lease(struct tasks *t, struct log *log, uint32_t count, struct holder *holder, const struct lease_terms *terms, uint64_t now_ms);

/* The priority of the run that tasks_peek has just shown. */
uint32_t tasks_peeked_priority(const struct tasks *t);
/* No ready task of the queue has a higher priority. 0 if it has none. */
uint32_t tasks_top_priority(const struct tasks *t, uint32_t queue);

/* Has this waiting task expired, although tasks_tick has not got to it yet? */
bool tasks_is_overdue(struct tasks *t, uint64_t task, uint64_t now_ms);

/* What DELIVER says about the start of these leased tasks. `features` are those of the holder's client, and
 * `can_await` is Entry.awaits_start. */
struct start_terms { bool first, awaited, alone, last /* attempt */, is_last_retry; uint32_t expires_ms; };
struct start_terms tasks_start_terms(struct tasks *t, uint64_t first_task, uint32_t count, uint64_t features, bool can_await,
				     uint64_t now_ms);
/* Before a retry: whether the task's sender has called it the last. Only start_terms shows that, and a restart forgets it. */
void tasks_note_last_retry(struct tasks *t, uint64_t task, bool is_last);

/* Has the log room for so many at-most-once leases? */
bool tasks_commit_room(struct log *log, uint32_t count);
/* The task leaves now: it is lost if this holder is. False: the lease is over. */
bool tasks_commit_leave(struct tasks *t, uint64_t task, uint32_t attempt, const struct holder *holder);
/* The task cannot be sent after all: it returns to its queue. Without that record a restart would have to call it LOST. */
void tasks_commit_undo(struct tasks *t, struct log *log, uint64_t task, uint32_t attempt, uint64_t now_ms);

/* The earliest moment tasks_tick has something to do (wall ms), or UINT64_MAX. */
uint64_t tasks_next_ms(const struct tasks *t);
/* Makes delayed tasks ready, expires, overruns, overrules silent cancels (may append records), forgets. Bounded work per
 * call; says by tasks_next_ms if there is more. */
void tasks_tick(struct tasks *t, struct log *log, uint64_t now_ms);
/* Looks for sparse sealed segments and moves what is needed of them (appends REC_KEEP; uses log_fetch). Bounded work per call. */
enum compacting {
	COMPACT_REST,  /* nothing is left to do until something else is applied */
	COMPACT_WAITS, /* for the disk, the log, or what it has appended: call it in the next turn, whatever that turn is caused by */
	COMPACT_MORE,  /* call it again at once */
	COMPACT_FREED, /* as COMPACT_REST, after an urgent round for tasks_reclaim: a checkpoint now gives room back */
};
enum compacting tasks_compact(struct tasks *t, struct log *log);
/* The disk is filling up. Unless tasks_compact is in the middle of a round, its next one copies about `budget` bytes at most, from the
 * segments where that frees most, even if they are not sparse. It does nothing if that frees less than `least_gain`. */
void tasks_reclaim(struct tasks *t, struct log_copy_budget budget, uint64_t least_gain);
/* Reads how old the first tasks of the queues are, where they come from a checkpoint (uses log_fetch). Bounded work per call. */
enum compacting tasks_date(struct tasks *t, struct log *log);

/* ---- looking ---- */

struct task_view {
	enum task_state state;
	uint32_t queue;
	uint8_t priority;
	uint64_t submitted_ms; /* 0 = see submit_record.submitted_ms of the payload record */
	uint64_t ready_ms, expires_ms, settled_ms;
	uint64_t leased_ms, started_ms; /* of the attempt that runs, or that ended it; 0 = none, or not known: a restart forgets them */
	uint32_t acquired, failed, max_attempts, app_code;
	uint16_t code;
	uint64_t addr;        /* payload record, of settled tasks too as long as it is known; 0 when gone */
	uint32_t item;
	uint64_t result_addr; /* REC_SETTLE with the result or error text, 0 = none */
	uint32_t result_size;
	struct holder *holder;
	bool cancelling;
	uint8_t phase;        /* enum phase */
	uint32_t progress;    /* millionths, of the current attempt; with steps, the last that was reported */
	uint32_t yields;
	struct span progress_text; /* borrowed until the next call */
	uint64_t parent, root;
	struct span asked;    /* of a cancelled one without last words: why it was to stop; borrowed until the next change */
	bool gone;            /* it is final, and of how it ended only this is known: a result or an error text is not kept */
	bool erased, moved;   /* its data was erased, or belongs to a task in another queue now */
};
/* False: never existed or forgotten. */
bool tasks_show(struct tasks *t, uint64_t task, struct task_view *out);

/* What a task requires of an entry, packed (wire/base/predicate.h); empty = nothing. */
struct span tasks_requires(struct tasks *t, uint64_t task);
/* Does a ready task wait because it is another principal's turn? *principal: whose it is itself; borrowed. */
bool tasks_waits_for_share(struct tasks *t, uint64_t task, struct span *principal, uint32_t *weight);
/* The task that goes before this one, because of their ordering key; 0 = none. */
uint64_t tasks_waits_for(struct tasks *t, uint64_t task);

/* From many results on their retentions end in pieces: says so in the log, once. True: a record was appended. */
bool tasks_propose_pace(struct tasks *t, struct log *log);
/* Of a checkpoint: whether it has said so. */
bool tasks_is_paced(const struct tasks *t);
void tasks_put_pace(const struct tasks *t, struct buf *out);
enum err tasks_get_pace(struct tasks *t, struct span section, char text[256]) MUST_CHECK;

/* When the next final task is forgotten (wall ms), with the next record from then on; UINT64_MAX = none is kept. */
uint64_t tasks_forget_ms(const struct tasks *t);
/* The highest number so far. */
uint64_t tasks_newest(const struct tasks *t);
uint64_t tasks_newest_proposed(const struct tasks *t);
uint64_t tasks_time_ms(const struct tasks *t); /* the latest time of an applied record; keys expire by it, and it never goes back */
uint32_t tasks_queue_count(const struct tasks *t);           /* ids are 1..count; removed ones have an empty name */
uint32_t tasks_queue_find(const struct tasks *t, struct span name); /* 0 = none */
/* The name of a queue, or of the one that was removed from there and of which something is kept. Empty: nobody knows (any more). */
struct span tasks_queue_name(const struct tasks *t, uint32_t queue);
bool tasks_queue_room(const struct tasks *t, uint32_t queue, uint32_t count); /* below its length_max, if it has one */
/* PATTERN=WEIGHT lines. */
void tasks_queue_weights(const struct tasks *t, uint32_t queue, struct buf *out);
void tasks_queue_info(const struct tasks *t, uint32_t queue, struct queue_info *out);
/* Tasks leased now; tasks done so far; failed attempts that this process has recorded. */
struct queue_load { uint64_t leased, done, failures; };
struct queue_load tasks_queue_load(const struct tasks *t, uint32_t queue);
/* Tasks of a queue (0 = of all) in one state (TASK_UNKNOWN = any, those settled and kept included), from `cursor` (0 = start)
 * on, by number. Returns how many; *next 0 = no more. Bounded work. */
uint32_t tasks_list(struct tasks *t, uint32_t queue, enum task_state state, uint64_t cursor, uint32_t limit, uint64_t *out,
		    uint64_t *next);

/* For how long the oldest task that the queue could hand out has been ready, paused or not; 0 = there is none. See age.c. */
uint64_t tasks_oldest_ready_ms(struct tasks *t, uint32_t queue, uint64_t now_ms);
/* The setting `scratch` of the queue with this number, which may be 0. A removed queue keeps it until another one gets its number. */
bool tasks_queue_is_scratch(const struct tasks *t, uint32_t queue);
bool tasks_queues_need_format_6(const struct tasks *t);
/* Calls `each` for the first ready task of every lane, until it returns false. The tasks behind it have the same requirements. */
void tasks_each_front(struct tasks *t, uint32_t queue, bool (*each)(void *ctx, uint32_t slot, uint64_t task), void *ctx);
/* The last outcomes of a queue, at most 64. Volatile. A failed attempt and an expired task are failures; cancellations do not count. */
struct queue_outcomes {
	uint64_t failed;  /* one bit each, the newest lowest */
	uint32_t count;
	uint64_t done;    /* the queue's count of done tasks, as far as they are entered */
	uint64_t last_ms; /* of the last failure */
};
struct queue_outcomes tasks_queue_outcomes(const struct tasks *t, uint32_t queue);
/* Of attempts since tasks_begin: from ready to their start, and from there to their end; by histogram_long_ms. */
enum run_outcome { RUN_DONE, RUN_FAILED, RUN_CANCELLED, RUN_OUTCOMES };
struct task_times { struct histogram wait, run[RUN_OUTCOMES]; };
const struct task_times *tasks_times(const struct tasks *t);
struct queue_waits { uint64_t started, wait_ms, ended[RUN_OUTCOMES], run_ms; };
struct queue_waits tasks_queue_waits(const struct tasks *t, uint32_t queue);

struct tasks_stats {
	uint64_t waiting, leased, scheduled, dead, retained, producers, keys, segments, blocked, groups;
	uint64_t kept; /* leases that the log knows: they outlive a restart */
	uint64_t submitted_total, done_total, failed_total, duplicates_total, stale_total, expired_total;
	uint64_t cancelled_total, dead_total; /* since tasks_begin; the dead are among the failed */
	uint64_t memory_bytes; /* what this module has allocated */
};
void tasks_get_stats(const struct tasks *t, struct tasks_stats *out);

/* ---- for the index of task types (broker/typeindex) ---- */

/* New tasks of one record and queue. `queue_name` has no vnet. A queue is mixed once it has had a task whose type is not its name. */
struct arrived { uint64_t first; uint32_t count; bool mixed; struct span queue_name, head; };
/* Apply calls `hook` for them. It returns whether the queue is mixed now. */
void tasks_on_arrival(struct tasks *t, bool (*hook)(void *ctx, const struct arrived *a), void *ctx);
/* The queue's tasks below this number have its name as their type. UINT64_MAX: all of them. 0: a release stored the queue. */
uint64_t tasks_mixed_from(const struct tasks *t, uint32_t queue);
void tasks_set_mixed_from(struct tasks *t, uint32_t queue, uint64_t task);
/* Returns `task` if it may be a task of a mixed queue whose record can be found. Otherwise returns the next number worth asking about. */
uint64_t tasks_skip_unmixed(struct tasks *t, uint64_t task);
/* The first of these numbers that tasks_show may still know, or first + count. */
uint64_t tasks_first_known(struct tasks *t, uint64_t first, uint32_t count);
/* The queue's first open task or dead letter from this number on. Each step of the search is taken from *steps. Returns 0 if there is no
 * such task, or if *steps has reached 0. */
uint64_t tasks_next_alive(const struct tasks *t, uint32_t queue, uint64_t from, uint32_t *steps);

/* ---- room for queues ---- */

/* There are principals: from now on the vnet default has a portion like any other. */
void tasks_guard(struct tasks *t);
uint64_t tasks_tenant(const struct tasks *t, struct span vnet); /* as whom a vnet asks for room: see portion.h */
bool tasks_queues_short(const struct tasks *t);                  /* seven eighths of queues_max are there, or some are leaving */
bool tasks_queue_fits(const struct tasks *t, struct span name);  /* it is there, or can be made */
/* The cause of the code with which a proposal that creates this queue, if it is missing, has failed. */
struct cause tasks_queue_refusal(const struct tasks *t, struct span name, enum err code);
/* Proposes to remove a queue that was made on first use, is empty, and has neither settings nor bindings. With `kept` also one whose
 * results are still kept; they stay. False: it is no such queue, or the log has no room. */
bool tasks_propose_idle(struct tasks *t, struct log *log, uint32_t queue, bool kept);
/* Is that under way, for this queue or (0) for any? What names it must wait, or it would find it gone. */
bool tasks_queue_leaving(const struct tasks *t, uint32_t queue);
