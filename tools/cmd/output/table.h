/* tools/cmd/output/table.h: rows of cells with titles, as wide as the terminal allows.
 *
 *   output_row -> TABLE (a block of rows, their widths) -> stdout
 *
 * A pipe gets every value whole. On a terminal, layout.h hides and shortens columns until a row fits.
 * A table of one column is never cut. */
#pragma once

#include <jansson.h>

#include "wire/base/span.h"

enum column_kind {
	COLUMN_TEXT,     /* a name: shortened so that it still differs from the others */
	COLUMN_LONG,     /* free text: the first to be shortened */
	COLUMN_WRAPPED,  /* free text in the last column: continued on further lines */
	COLUMN_ID,       /* text that other commands take: whole or hidden */
	COLUMN_NUMBER,   /* right-aligned */
	COLUMN_DECIMAL,  /* a number with two decimals */
	COLUMN_STATE,    /* coloured on a terminal */
	COLUMN_TIME,     /* milliseconds since 1970, shown as local time with its zone; 0 is shown as - */
	COLUMN_CRON_TIME, /* the same, but in the row's "zone" (default UTC) if the row has a "cron" */
	COLUMN_DURATION, /* milliseconds, shown as 250ms, 5s, 10m; -1 is shown as - */
	COLUMN_RATE,     /* a count, shown as 100/s with the period in KEY_period_ms; 0 is shown as off */
};

/* Add one of these to the kind of a column that a narrow terminal can do without. Minor columns go first. */
enum { COLUMN_MINOR = 0x100, COLUMN_SECONDARY = 0x200 };

struct column {
	const char *key, *title; /* key: may lead into nested objects, "confirm_us.p50" */
	unsigned kind;           /* enum column_kind, and at most one of the flags above */
};

enum time_form { TIME_FULL, TIME_SECONDS, TIME_AGE };

/* Rows wait until there is a block of them: what they have in common are the widths. */
struct table {
	bool colour;
	uint64_t titled;         /* the columns whose titles were printed last, as bits after a leading 1; 0 = none yet */
	enum time_form time_form;
	size_t room;             /* columns of the terminal; 0 = no terminal */
	const struct column *columns;
	uint32_t column_count, row_count;
	struct cell *cells;
	struct column_layout *layout;
};

/* What stdout is: a terminal, how wide (COLUMNS goes first), and may there be colours? */
void table_init(struct table *t);
void table_begin(struct table *t, const struct column *columns, uint32_t count);
void table_row(struct table *t, const json_t *row);
void table_flush(struct table *t); /* prints what waits */
void table_end(struct table *t);  /* the same, and is over */
void table_drop(struct table *t); /* does not */
/* Lines of "title  value" of what is there. */
void table_one(const struct table *t, const struct column *columns, uint32_t count, const json_t *object);

/* Would a terminal obey this character, or does it turn the text around it? */
bool char_is_control(uint32_t c);
