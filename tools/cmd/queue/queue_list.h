/* tools/cmd/queue/queue_list.h: which queues `hillock queue ls` prints, and in which order. */
#pragma once

#include "tools/cmd/cli.h"

extern const struct option queue_list_options[];
/* Those that the gateway passes on. It sorts and cuts every list itself. */
#define QUEUE_LIST_FILTERS "name|min-ready|min-dead|min-bytes|min-age|empty|paused|no-workers"

/* Prints the list with these columns. `row_json` must have the fields that the options name. Returns an exit code, after a message. */
int queue_list_output(struct cli *cli, const struct column *columns, uint32_t count,
		      json_t *(*row_json)(const struct hlk_queue_row *row)) MUST_CHECK;
