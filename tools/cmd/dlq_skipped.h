/* tools/cmd/dlq_skipped.h: the dead letters that a redrive leaves alone, and how the command tells of them. */
#pragma once

#include "cli.h"

/* Start with zeros. skipped_report frees it. */
struct skipped {
	uint64_t count;
	json_t *first;       /* the rows of some of them */
	json_t *unique_keys; /* those of the rows that are not skipped */
};

/* Counts the row if the broker holds its task back, or will once it has redriven an earlier row with the same unique key. Returns
 * whether it has counted it. */
bool skipped_take(struct skipped *skipped, const struct hlk_task_row *row);
/* Looks them up among the dead letters of a queue. `type` may be NULL, and `code` 0. If that fails, it warns and goes on. */
void skipped_find(struct cli *cli, struct skipped *skipped, const char *queue, const char *type, int code);
/* If there are any, lists them on standard error and adds them to `answer`, which may be NULL. */
void skipped_report(struct skipped *skipped, const char *queue, json_t *answer);
void skipped_free(struct skipped *skipped);

/* dlq.c: prints the count under this key, and reports `skipped`. Returns an exit code. */
int dlq_done(struct cli *cli, const char *key, uint64_t count, struct skipped *skipped);
