/* tools/cmd/output/rows.h: lists that come in pages. */
#pragma once

#include "tools/cmd/cli.h"

/* The options of every such list. */
#define ROWS_OPTIONS                                                                                                            \
	{ "limit", OPTION_COUNT, 'n', "N", NULL, 1, 0, "Print at most this many rows. Default: 100 on a terminal, otherwise all" },     \
	{ "all", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Print all rows, even on a terminal" }

/* Returns the cursor of the first page. */
uint64_t rows_begin(struct cli *cli, const struct column *columns, uint32_t count);
/* For each row that comes: is it to be shown? */
bool rows_take(struct cli *cli);
/* How many rows are wanted next; 0 = no more. */
uint32_t rows_more(const struct cli *cli);
/* Behind a page, with the cursor that it gave: is another to be asked for? */
bool rows_go_on(const struct cli *cli, uint64_t cursor);
void rows_end(struct cli *cli);
