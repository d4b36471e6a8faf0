/* clientlib/client/worker/batch.h: collects the tasks of a registration that has a batch handler. Private; included by client.h. */
#pragma once

#include "clientlib/hillock.h"

struct entry;
struct batcher;

int batch_check(struct hlk *c, const struct hlk_serve_options *o); /* HLK_OK also if there is no batch handler */
uint32_t batch_credit(const struct hlk_serve_options *o, uint32_t threads); /* the default credit: one batch for each handler */
void batcher_new(struct hlk *c, struct entry *e, const struct hlk_serve_options *o);
void batcher_free(struct batcher *b); /* it holds no tasks; may be NULL */
uint32_t batcher_size(const struct batcher *b); /* 0 for NULL */
/* How much of one handler's work a task of this size is at least: 0.1 in batches of ten, and 1 if `b` is NULL. */
double batcher_share(const struct batcher *b, uint64_t bytes);
uint32_t batcher_concurrency(const struct batcher *b); /* UINT32_MAX for NULL, and without a limit */

void batch_add(struct hlk_task *task);
void batcher_run_short(struct batcher *b); /* its open batches take no more tasks, and are due */
void batch_leave(struct hlk_task *task); /* the task is being freed */
/* When this function last found that the task's batch has a task which is not lost; 0 without a batch. */
int64_t batch_wanted_ms(const struct hlk_task *task);
/* When the next batch of this registration can start: 0 if it can now, INT64_MAX if there is none. */
int64_t batch_due_ms(const struct entry *e);
/* Calls the handler with the batch that batch_due_ms has announced. */
void batch_run(struct hlk *c, struct entry *e);

/* The same for all registrations whose handlers run on the client's own thread. */
int64_t batches_due_ms(const struct hlk *c);
void batches_run(struct hlk *c);
bool batch_is_starting(const struct hlk *c); /* one of their batches has the turn: see start_turn.h */
