/* clientlib/client/worker/start.h: what must happen before the work on a task begins. Private; see rule 7.13 of the protocol.
 *
 * A Start is reported late, written first, or also awaited. A task whose Start is awaited runs only after the broker has answered it, so
 * the broker knows of every run. The Start is sent only when a handler is free, so a crash does not count for prefetched tasks. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct hlk;
struct hlk_task;

/* Of the tasks in one DELIVER. */
struct start_rules {
	bool first, awaited; /* DELIVER.start_first and await_start */
	bool alone;          /* they have lost a worker, or may have: see start_turn.h */
	bool single_attempt; /* they have max_attempts 1, for which an older broker does not set start_first */
	int64_t arrived_ms;  /* 0 unless they are awaited */
	int64_t by_ms;       /* when they expire; 0: never */
};

enum start_answer { START_NOT_ASKED, START_ASKED, START_ANSWERED, START_UNANSWERED /* the connection ended first */ };

/* Must the task go back instead of starting? It has expired, or the broker would not hear of its start. */
bool start_is_barred(const struct hlk_task *task);
/* Must the Start be written before the work begins, however quick the previous task was? `bounded`: the caller makes sure that a deferred
 * Start leaves within milliseconds. */
bool start_is_urgent(const struct hlk_task *task, bool bounded);
/* Reports the Start if its answer must be awaited. Returns true until the wait ends; then ask start_is_barred. */
bool start_ask(struct hlk_task *task);
/* Calls start_ask, and then start_is_barred. HLK_AGAIN: the wait goes on. HLK_STALE_LEASE: give the task back. */
int start_clearance(struct hlk_task *task);
void report_start(struct hlk_task *task); /* at once and unconditionally, unless it was reported before */
void start_withdraw(struct hlk_task *task); /* before hlk_release: the work has not begun, although its Start was answered */
void start_wait_ends(struct hlk_task *task, enum start_answer answer); /* wakes whoever waits, if the Start was asked */
void starts_down(struct hlk *c);
