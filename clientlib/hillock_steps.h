/* hillock_steps.h: the part of hillock.h about durable steps. Programs include hillock.h, which includes this file. */
#include "hillock.h"
#ifndef HILLOCK_STEPS_H
#define HILLOCK_STEPS_H

#ifdef __cplusplus
extern "C" {
#endif

/* ---------------------------------------------------------------- durable steps */

/* A handler with steps runs from the top after each failure or wait, and a finished step returns its stored outcome. A step's name has 1
 * to 200 bytes without control characters, and one delivery can use it once. Call these functions from the task's own handler, under
 * hlk_worker_run or hlk_worker_run_pool. They block until the broker has stored the outcome, also across reconnects. In an event loop, a
 * batch handler or another thread they return HLK_WRONG_STATE.
 *
 * When a step returns anything but HLK_OK or HLK_STEP_RUN, the handler can simply return, and the library settles the task. So a handler
 * with steps cannot keep its task to settle it later: returning with neither an error nor a result makes the task a dead letter.
 *
 * HLK_STEP_FAILED, HLK_TIMEOUT and HLK_CANCELLED are stored outcomes, after which you can run more steps, for example to compensate. If
 * you then return without settling, the last of them counts: HLK_CANCELLED cancels the task, and the other two make it a dead letter.
 *
 * Every other code ends the delivery: later steps return it again, and the library ignores how you settle the task. After HLK_SUSPENDED
 * the task waits at the broker, and after HLK_INTERRUPTED it returns to its queue. Neither uses an attempt, but an interrupted
 * at-most-once task becomes a dead letter. A temporary error fails the attempt. Misuse and HLK_TOO_BIG make the task a dead letter.
 * HLK_CANCELLED also ends the delivery if the task was interrupted, or was cancelled before its first step.
 *
 * A worker that is stopping hands the task over to the next one: a step that would run or submit a child returns HLK_SUSPENDED instead.
 * The handler of an at-most-once task goes on. */
enum {
	HLK_SUSPENDED = 201,   /* the task must wait: return from the handler */
	HLK_STEP_RUN = 202,    /* the step has no outcome: do its work, then call hlk_step_put or hlk_step_fail */
	HLK_STEP_FAILED = 203, /* the step or the child has failed for good */
};

/* The outcome of a step. Its pointers are valid until the handler returns. */
struct hlk_step {
	const char *name;
	const void *data;           /* the value, or the error text after HLK_STEP_FAILED; a zero byte follows it */
	size_t size;
	enum hlk_payload_kind kind; /* HLK_INLINE, since blobs are downloaded; HLK_REFERENCE if a child or a sender gave one */
	int code;                   /* after HLK_STEP_FAILED: the failure class */
	uint32_t attempt;           /* the attempt that is due, or the last one; the first is 1 */
	uint64_t child;             /* the child whose result or error this is, or that has won a race; otherwise 0 */
	const char *topic;          /* of a message; otherwise NULL */
};

/* Returns the stored outcome of a step, or HLK_STEP_RUN. The step is then open until you put it or fail it. Several steps can be open at
 * once, and you can still put or fail them after HLK_SUSPENDED. */
HLK_FIT int hlk_step_get(struct hlk_task *task, const char *name, struct hlk_step *step);
/* Stores the value of an open step, and fills *step as a replay would. A large value becomes a blob. */
HLK_FIT int hlk_step_put(struct hlk_task *task, struct hlk_step *step, const void *data, size_t size);

struct hlk_step_failure {
	int code;                /* a failure class, as for hlk_fail. A class that is not retried there is final here */
	const char *text;
	uint32_t max_attempts;   /* of this step, up to 65535; 0 = 5 */
	uint64_t backoff_min_ms; /* the delay after the first attempt, which then doubles; 0 = 1 second */
	uint64_t backoff_max_ms; /* 0 = 5 minutes */
	uint64_t retry_after_ms; /* the delay this time, in place of the backoff; 0 = none */
};
/* Stores a failed attempt of an open step. Returns HLK_STEP_FAILED if that was final. Otherwise it waits as hlk_step_sleep does, and
 * returns HLK_STEP_RUN when the next attempt is due. */
HLK_FIT int hlk_step_fail(struct hlk_task *task, struct hlk_step *step, const struct hlk_step_failure *failure);

#define HLK_STEP_KEY_BYTES 240
/* Writes a text that is the same in every attempt of this step. Pass it to other services as an idempotency key. It does not wait, and
 * its only error, HLK_INVALID_INPUT for a bad name, does not end the delivery. The key changes with each round, and when a retry from a
 * step repeats this one after it was done. So call it after hlk_step_get or hlk_step_carried, which read the journal. If you call it
 * earlier and the key has changed, the task becomes a dead letter. */
HLK_API int hlk_step_key(const struct hlk_task *task, const char *name, char key[HLK_STEP_KEY_BYTES]);

/* Marks the steps that begin from now on as compensation, or with `on` false as ordinary work again. Call it with false at the top of the
 * handler. After any call, a cancellation ends every ordinary step, and never a compensation. Without a call, it ends the next step, and
 * later steps run. If that step follows a failure, it may be a refund, so the task becomes a dead letter instead of cancelled.
 *
 * Once a compensation other than a wait has started, every replay must reach it before it starts an ordinary step or completes the task.
 * Otherwise the task becomes a dead letter. It does not wait. */
HLK_API int hlk_step_compensate(struct hlk_task *task, bool on);
/* Marks the steps that begin from now on as steps that must finish, such as the release of a lock, or with `on` false as ordinary steps
 * again. A cancellation does not end them. In every other way they are ordinary, and a call does not count as one of hlk_step_compensate.
 * A step that has both marks is a compensation. The call does not wait. Such steps need a broker of version 0.7.0. */
HLK_API int hlk_step_uncancellable(struct hlk_task *task, bool on);
/* Gives the hlk_serve_options.version of the worker that has started this round of the task, or 0 if that had none. Workers with a lower
 * version do not get the task. So raise the version when you change the steps, and keep the old steps for the runs of earlier versions.
 * It is no step. */
HLK_API int hlk_step_version(struct hlk_task *task, uint32_t *version_out);
/* Turns strict mode on. Call it at the top of the handler. If a replay is about to start a new step while it has not reached a finished
 * one, as after a renaming, that step returns HLK_PERMANENT and the task becomes a dead letter. Without strict mode, the library only
 * warns. It does not wait. */
HLK_API int hlk_step_strict(struct hlk_task *task);
/* Sets *patched_out to false if this run has passed this point with older code, and otherwise to true. Keep the old steps for false. `name`
 * names the change. The answer is stored, and is the same wherever the handler asks for it again. */
HLK_API int hlk_step_patched(struct hlk_task *task, const char *name, bool *patched_out);
/* For a test before a deploy. Runs the handler once on the content of a file from `hillock task journal`, without a broker. No step runs:
 * the first without an outcome returns HLK_SUSPENDED. Returns HLK_OK if the handler has reached every stored step. Otherwise *error (may be
 * NULL) names the step. */
HLK_FIT int hlk_step_replay(const void *journal, size_t size, hlk_task_fn *handler, void *ctx, struct hlk_error *error);

/* Returns HLK_OK once duration_ms have passed since the step began. With a second or more left it returns HLK_SUSPENDED. */
HLK_API int hlk_step_sleep(struct hlk_task *task, const char *name, int64_t duration_ms);
/* Takes the oldest message of `topic` (NULL: the step's name), also one that was sent before the call. Returns HLK_TIMEOUT if none has
 * come within timeout_ms. With 0 it does not wait, and any negative timeout means HLK_FOREVER. It waits as hlk_step_sleep does. `message`
 * may be NULL. */
HLK_FIT int hlk_step_receive(struct hlk_task *task, const char *name, const char *topic, int64_t timeout_ms, struct hlk_step *message);
/* Closes the inbox if no message is unread, and sets *closed_out (may be NULL) to whether it did. A closed inbox refuses messages, so the
 * handler can end without losing one. It never suspends, and a cancellation does not end it. It needs a broker of version 0.5.0. */
HLK_API int hlk_step_close_inbox(struct hlk_task *task, const char *name, bool *closed_out);

/* Submits a child task once, and gives its id to *child_out (may be NULL). The child inherits the trace and the flow key. The options key,
 * unique, topic, message, debounce, latest, parent, after_back and confirm are refused. */
HLK_FIT int hlk_step_submit(struct hlk_task *task, const char *name, const struct hlk_submit_options *options, const void *payload,
			    size_t size, uint64_t *child_out);
/* Returns HLK_SUSPENDED until all these children have ended. If one is not done, it returns HLK_STEP_FAILED, and *failed (may be NULL) has
 * the error of the first such child in the array. A child that is retried before the wait ends counts with its latest outcome. */
HLK_FIT int hlk_step_wait(struct hlk_task *task, const char *name, const uint64_t *children, size_t count, struct hlk_step *failed);
/* Returns HLK_SUSPENDED until one of these children has ended in any way. *first_out (may be NULL) is the one that ended first. */
HLK_API int hlk_step_wait_any(struct hlk_task *task, const char *name, const uint64_t *children, size_t count, uint64_t *first_out);
/* Gives the result of a child that you have waited for, or HLK_STEP_FAILED and its error. That is HLK_TOO_BIG if the child is done but
 * its result did not fit into the journal. */
HLK_FIT int hlk_step_result(struct hlk_task *task, uint64_t child, struct hlk_step *result);

/* What a race waits for: at least one topic or child. */
struct hlk_race {
	const char *const *topics;
	size_t topic_count;
	const uint64_t *children;
	size_t child_count;
};
/* Waits for the earliest of these messages and ends of children, and stores the winner. If that is a message, *winner (may be NULL) has
 * its topic and data, and the other messages stay unread. If it is a child, pass winner->child to hlk_step_result. The timeout is as for
 * hlk_step_receive. It needs a broker of version 0.5.0. */
HLK_FIT int hlk_step_race(struct hlk_task *task, const char *name, const struct hlk_race *race, int64_t timeout_ms,
			  struct hlk_step *winner);

/* Gives the value that the previous round has passed to hlk_step_continue_as_new. In the first round the value is empty. */
HLK_FIT int hlk_step_carried(struct hlk_task *task, struct hlk_step *value);
/* Ends this round, and returns HLK_SUSPENDED. The handler then starts again with an empty journal, and the task keeps its id and its unread
 * messages. No step may be open, the inbox must not be closed, and the task must not have yielded. Returns HLK_CANCELLED if the task is
 * being cancelled, and you can then compensate. It needs a broker of version 0.5.0. */
HLK_API int hlk_step_continue_as_new(struct hlk_task *task, const void *data, size_t size);

/* A message for hlk_step_receive. Set either `task`, or `type` and `task_key`. */
struct hlk_message {
	uint64_t task;
	const char *type, *task_key; /* the type and the idempotency key with which the task was submitted */
	const char *submitter;       /* with task_key: the principal that submitted the task; NULL = yours */
	const char *topic;           /* 1 to 255 bytes without control characters */
	const void *data;            /* a large message becomes a blob */
	size_t size;
	const char *key;             /* the task drops a second message with the same key; NULL = a random key */
	const char *unique;          /* in place of task_key: the unique key of an open task. It needs a broker of version 0.6.0 */
	const char *queue;           /* with unique: the task's queue; NULL = the one that is named like its type */
};
/* Stores a message for an unfinished task, and gives the task's id to *task_out (may be NULL). It waits for the client's timeout at most,
 * and repeats the request after a reconnect. Unlike other blocking calls, it also works in the handlers of hlk_worker_run and
 * hlk_worker_run_pool. Returns HLK_WRONG_STATE if the task has finished or closed its inbox, and HLK_QUEUE_FULL if it has 1,000 unread
 * messages. */
HLK_FIT int hlk_task_send(struct hlk *c, const struct hlk_message *message, uint64_t *task_out);

#ifdef __cplusplus
}
#endif

#endif
