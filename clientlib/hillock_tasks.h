/* hillock_tasks.h: the part of hillock.h about operations on many tasks. Programs include hillock.h, which includes this file. */
#include "hillock.h"
#ifndef HILLOCK_TASKS_H
#define HILLOCK_TASKS_H

#ifdef __cplusplus
extern "C" {
#endif

/* ---------------------------------------------------------------- many tasks (blocking, as administration) */

/* As hlk_queue_peek and hlk_task_tree, page by page. *cursor is as for hlk_task_list. */
HLK_API int hlk_queue_peek_from(struct hlk *c, const char *queue, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each, void *ctx);
HLK_API int hlk_task_tree_from(struct hlk *c, uint64_t task, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each, void *ctx);

/* Selects tasks. A field that is NULL, empty or 0 matches all. A search includes the finished tasks in the broker's history, unless it
 * selects only by queue or by the state "dead". The fields from `header` on need a broker of version 0.3.0. */
struct hlk_task_filter {
	const char *queue, *state;
	const char *type;        /* a type, or a prefix followed by * */
	const char *key, *group;
	const char *text;        /* a substring of the error text */
	int code;                /* the failure class */
	uint64_t from_ms, to_ms; /* submitted at or after from_ms and before to_ms, in ms since 1970 */
	const char *header;      /* NAME=VALUE */
	const char *worker;      /* the name of the worker that holds the task, completed it, or failed an attempt */
	const char *flow_key;
	bool newest_first;       /* list by descending id, and always include the history */
	/* May be NULL. Receives the time since which the history is complete for this search, or 0 if the history was not searched. */
	uint64_t *history_from_ms;
	/* A search across namespaces fails with HLK_UNAVAILABLE if one of them is paused or belongs to another cell. To search the others
	 * anyway, point this at an empty string with room for 256 bytes. A page that leaves namespaces out writes their names there. */
	char *unreached;
	const char *cause; /* of a hlk_dead_row: selects the dead letters that it counts. It needs the state "dead" */
	uint64_t by_cause; /* not 0: hlk_dlq_count makes a row for each cause, and not for each error text. Other functions ignore it */
	uint64_t skips_scratch; /* not 0: hlk_task_find without a queue leaves out the finished tasks of scratch queues */
};
/* As hlk_task_list, with a filter. The broker examines at most 1000 tasks for a page, so a page may be short or empty. The list ends only
 * when *cursor is 0. */
HLK_FIT int hlk_task_find(struct hlk *c, const struct hlk_task_filter *filter, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each,
			  void *ctx);

/* The dead letters that have the same queue, type, failure class and error text. With `by_cause`, their texts may differ in ids, numbers,
 * addresses and times, but not in status codes such as "HTTP 404", and `text` is that of the first. Without it, `cause` and `vnet` are
 * empty. */
struct hlk_dead_row {
	const char *queue, *type, *text; int code;
	uint64_t count, task;       /* task: the first of them */
	uint64_t first_ms, last_ms; /* when the first and the last became dead letters, in ms since 1970 */
	const char *cause;          /* their id for hlk_task_filter. Another version of the library may compute other ids */
	const char *pattern;        /* `text` if all of them have it; otherwise it has a * for each part that may differ */
	const char *vnet;           /* their namespace; "" = that of the client */
};
typedef void hlk_dead_fn(const struct hlk_dead_row *row, void *ctx); /* the row is valid until the callback returns */
/* Counts the dead letters that match the filter (its state is ignored), most frequent first. It reads at most `pages` pages of
 * hlk_task_find (0: all), starting at *cursor. If *cursor is not 0 afterwards, there are more. */
HLK_FIT int hlk_dlq_count(struct hlk *c, const struct hlk_task_filter *filter, uint32_t pages, uint64_t *cursor, hlk_dead_fn *each,
			  void *ctx);

/* hlk_tasks_do applies one operation, such as cancel or retry, to many tasks. The requests are sent together, which is much faster than
 * one call for each task. `each` is called for every task, in any order. It returns HLK_OK if every task got an answer, even an error. */
enum hlk_deed {
	HLK_DEED_CANCEL, HLK_DEED_CANCEL_TREE, HLK_DEED_INTERRUPT, HLK_DEED_PAUSE, HLK_DEED_RESUME, HLK_DEED_STEP, HLK_DEED_RETRY,
	HLK_DEED_RUN_NOW, /* ends the delay of a task, or its wait for the next attempt */
	HLK_DEED_RERUN,   /* as hlk_task_rerun with the same payload */
	HLK_DEED_ERASE,   /* erases its payload, result, yields, error texts, headers and keys, and cancels it if it has not ended */
	HLK_DEED_DLQ_REMOVE, /* deletes a dead letter */
	/* As HLK_DEED_RETRY and HLK_DEED_RERUN, even if the task could go forward past a refund, or repeat the effect of a step. */
	HLK_DEED_FORCE_RETRY, HLK_DEED_FORCE_RERUN,
};
struct hlk_deed_row {
	uint64_t task;
	int code; const char *text; /* HLK_OK, or the error for this task */
	uint64_t count;             /* the number of tasks affected; more than one for a tree */
	uint64_t asked;             /* how many of them were running; their workers were asked to stop, and decide the outcome */
	uint64_t new_task;          /* the id of the task that a move or rerun has made; otherwise 0 */
	const char *reason, *subject; /* of the error, as in hlk_error */
};
typedef void hlk_deed_fn(const struct hlk_deed_row *row, void *ctx); /* the row is valid until the callback returns */
HLK_API int hlk_tasks_do(struct hlk *c, enum hlk_deed deed, const uint64_t *tasks, size_t count, const char *reason, hlk_deed_fn *each,
			 void *ctx);

/* Moves waiting, delayed and dead tasks to `queue`, and calls `each` as hlk_tasks_do does. A moved task gets a new id, and keeps its
 * payload, options, submitter and remaining delay. Pass the ids in ascending order to keep the order of the tasks. A task gets
 * HLK_WRONG_STATE if it is running, is part of a group, waits for other tasks, or has other tasks waiting for it. */
HLK_API int hlk_tasks_move(struct hlk *c, const uint64_t *tasks, size_t count, const char *queue, hlk_deed_fn *each, void *ctx);
/* Submits a finished task again as a new task, whose id goes to *task_out (may be NULL). `payload` is a corrected payload, inline or a
 * blob, or NULL for the same one. The new task replaces a dead letter, and with a corrected payload also a waiting task. Returns
 * HLK_WRONG_STATE if the submission or its payload is no longer stored. */
struct hlk_payload;
HLK_FIT int hlk_task_rerun(struct hlk *c, uint64_t task, const struct hlk_payload *payload, uint64_t *task_out);
/* Retries a finished task with steps, so that `step` and all later steps run again. After the retry, `each` (may be NULL) gets the
 * name of each of those steps. Returns HLK_INVALID_INPUT if the task has no such step, and the error text then lists its steps. Without
 * the permission `see`, the name is not checked and `each` is not called. It needs a broker of version 0.5.0. */
typedef void hlk_step_name_fn(const char *name, void *ctx);
HLK_API int hlk_task_retry_from(struct hlk *c, uint64_t task, const char *step, hlk_step_name_fn *each, void *ctx);
/* The two functions above return HLK_WRONG_STATE if the task could go forward past a refund, or repeat the effect of a step or a child.
 * These do it anyway. A forced retry from a step also cancels the open children of the steps that run again. */
HLK_FIT int hlk_task_force_rerun(struct hlk *c, uint64_t task, const struct hlk_payload *payload, uint64_t *task_out);
HLK_API int hlk_task_force_retry_from(struct hlk *c, uint64_t task, const char *step, hlk_step_name_fn *each, void *ctx);
/* Retries a task that has stopped with the reason step_unreached at `step`, or that waits for newer code because of that step. Its next
 * delivery only warns of the finished steps that it does not reach. That passes no compensation and ends no cancellation, unless you
 * also set `force`. Returns HLK_WRONG_STATE for any other task or step. It needs a broker of version 0.7.0. */
HLK_API int hlk_task_retry_past(struct hlk *c, uint64_t task, const char *step, bool force);
/* As hlk_dlq_list, but only the dead letters that a redrive of their queue leaves alone. A page may be short or empty. The list ends only
 * when *cursor is 0. A broker before version 0.6.0 leaves none alone. */
HLK_API int hlk_dlq_held(struct hlk *c, const char *queue, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each, void *ctx);
/* Counts the messages of a task that no step has received, also after the task has ended and in the history. */
HLK_API int hlk_task_unread(struct hlk *c, uint64_t task, uint64_t *count_out);
/* Rewrites the broker's log, so that the bytes of erased tasks leave its disk. That can take minutes: see hlk_set_timeout. */
HLK_API int hlk_compact(struct hlk *c);

/* As hlk_group_cancel, with two counts: *count members had not ended, and *asked of those were running, so their workers were asked to
 * stop. Either pointer may be NULL. */
HLK_API int hlk_group_cancel_asked(struct hlk *c, const char *name, uint64_t *count, uint64_t *asked);

/* hlk_redrive_start starts a redrive inside the broker, at `rate` dead letters per second. It covers the dead letters that exist now,
 * oldest first. It is durable, and continues after this client disconnects. *number_out (may be NULL) is its number. It returns
 * HLK_RESOURCE_EXHAUSTED if 16 redrives are already running. */
/* type NULL and code 0 match all. rate is 1 to 100000. limit 0: no limit. */
struct hlk_redrive_options { const char *type; int code; uint32_t rate; uint64_t limit; };
HLK_FIT int hlk_redrive_start(struct hlk *c, const char *queue, const struct hlk_redrive_options *options, uint64_t *number_out);
HLK_API int hlk_redrive_stop(struct hlk *c, uint64_t number);
struct hlk_redrive_row {
	const char *queue, *type, *state; /* state: "running", "done", "stopped"; type "": any */
	uint64_t number, limit, done, started_ms, ended_ms; /* done: dead letters requeued; ended_ms 0: still running */
	uint32_t rate;
	int code;
	const char *owner;     /* the principal that started it; "": none */
	const char *suspended; /* why it makes no progress; "": it is not suspended */
};
typedef void hlk_redrive_fn(const struct hlk_redrive_row *row, void *ctx); /* the row is valid until the callback returns */
/* Lists the running redrives, and the most recent ones that have ended. */
HLK_API int hlk_redrive_list(struct hlk *c, hlk_redrive_fn *each, void *ctx);

#ifdef __cplusplus
}
#endif

#endif
