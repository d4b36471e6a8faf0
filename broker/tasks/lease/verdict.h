/* broker/tasks/lease/verdict.h: what becomes of a task whose lease ends without an outcome from its worker.
 *
 * The decision is one pure function of what has happened and of what is known. revoke.c gathers the facts, and carries the verdict out.
 * tests/unit/broker/lease_verdicts.txt has every case as a table. */
#pragma once

#include <stdbool.h>

enum lease_event {
	/* The worker is connected. */
	LEASE_RELEASED,         /* it has given the task back, without a delay */
	LEASE_START_TOO_LATE,   /* it has asked to start a task that has expired */
	LEASE_START_OVERDUE,    /* it has not started the task, and has not renewed the lease in time */
	LEASE_NOT_SENT,         /* the lease was logged before its delivery, but the broker could not send the task */
	LEASE_CODE_TOO_OLD,     /* its function is older than the one that began the task's steps */

	/* After a takeover, another worker has shown a newer token for the task. The lease may still be waiting for its own worker. */
	LEASE_CLAIMED_BY_OTHER,

	/* The worker has been away. */
	LEASE_NOT_LISTED,  /* it has reconnected, and its list of leases lacks this one */
	LEASE_WORKER_LOST, /* its session has ended */

	/* The lease was restored from the log after a restart or a takeover, and has waited for its worker. */
	LEASE_BACK_WITHOUT_TASK,   /* the worker is back, and its complete list lacks the lease */
	LEASE_BACK_WITH_PART_LIST, /* the same, but the list may be incomplete */
	LEASE_WORKER_NOT_BACK,     /* the wait is over */

	LEASE_EVENTS,
};

struct lease_facts {
	bool is_ending;        /* a record that ends the attempt is already on its way to the log */
	bool is_cancelled;     /* the task's cancellation was requested */
	bool has_started;      /* its worker has reported the start, to this leader or by the log */
	bool start_is_logged;  /* the log has that start, or soon will */
	bool may_have_started; /* the worker was lost, and may have started the task without saying so: see may_have_started */
	bool said_goodbye;     /* the worker has ended its session in order, so it will claim nothing from the next leader */
	bool awaits_start;     /* by the log, the worker does not run the task before the broker has answered its start */

	bool at_most_once;
	bool was_sent;      /* of an at-most-once task: it has left the broker */
	bool never_arrived; /* of such a task in the log: it is certain that the worker did not get it. See never_arrived */

	bool can_expire;      /* the task has an expiry that no logged start has ended */
	bool is_last_attempt; /* one more failure would use up its attempts */
	bool had_unsure_run;  /* an earlier worker was lost that may have started it */

	/* After a takeover, workers claim the leases that the log does not have (claims.h). False only with claim_wait = 0, or while the
	 * store or a node is too old for the roster. */
	bool workers_claim;
};

/* The first three write a record. That of an orphan (revoke.c) cancels the task instead, if that has been requested by then. */
enum lease_action {
	LEASE_FAIL,        /* a record counts a failed attempt. outcome_of_failure decides between a retry and a dead letter */
	LEASE_LOSE,        /* a record ends the task as LOST. Only an operator can have it delivered again */
	LEASE_LOG_REQUEUE, /* a record ends the lease, and then the task is delivered again, with no failure counted */
	LEASE_REQUEUE,     /* the same at once, without waiting for a record */
	LEASE_LEAVE,       /* nothing: the record that is on its way decides */
};

struct lease_verdict {
	enum lease_action action;
	bool uses_attempt; /* the task may have run. That counts against its attempts once, although it is no failure */
	bool not_started;  /* the record is that of a task which has not started, whatever the broker has assumed so far */
};

/* Reads nothing else, and changes nothing. */
struct lease_verdict lease_verdict_of(enum lease_event event, const struct lease_facts *facts);
