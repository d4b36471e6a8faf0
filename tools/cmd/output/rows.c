/* tools/cmd/output/rows.c: how much of a long list is shown: all of it, or on a terminal what one can read.
 *
 *   rows_begin -> a page of the broker's -> rows_take for each row -> rows_more: the next page -> rows_end
 *
 * 1. Nothing is left out in silence: scripts get every row, and where a terminal does not, the last line says so.
 * 2. -n is kept to, whoever reads. */
#include "rows.h"
#include "tools/cmd/served.h"

enum { ROWS_SHOWN = 100, PAGE = 1000 };

uint64_t rows_begin(struct cli *cli, const struct column *columns, uint32_t count)
{
	const struct args *args = &cli->args;
	bool person = cli->out.format == OUTPUT_TABLE && cli->out.table.room > 0;
	cli->rows = (struct rows){ .max = UINT64_MAX };
	if (served)
		cli->rows.max = served->limit ? served->limit : PAGE;
	else if (!args_number(args, "all") && args_given(args, "limit"))
		cli->rows.max = args_number(args, "limit");
	else if (!args_number(args, "all") && person)
		cli->rows = (struct rows){ .max = ROWS_SHOWN, .tell = true };
	output_begin(&cli->out, columns, count);
	return served ? served->cursor : 0;
}

bool rows_take(struct cli *cli)
{
	struct rows *rows = &cli->rows;
	rows->cut = rows->cut || rows->count == rows->max;
	rows->count += !rows->cut;
	return !rows->cut;
}

uint32_t rows_more(const struct cli *cli)
{
	const struct rows *rows = &cli->rows;
	if (rows->cut || output_broken(&cli->out))
		return 0;
	return (uint32_t)MIN_OF(rows->max - rows->count + rows->tell, (uint64_t)PAGE); /* one beyond says that there are more */
}

bool rows_go_on(const struct cli *cli, uint64_t cursor)
{
	if (served)
		served->cursor = cursor;
	return (!served || ++served->pages < PAGES_SERVED) && cursor != 0 && rows_more(cli) > 0;
}

void rows_end(struct cli *cli)
{
	output_end(&cli->out);
	if (cli->rows.cut && cli->rows.tell)
		output_note(&cli->out, "showing the first %d rows; use --all to see all", ROWS_SHOWN);
}
