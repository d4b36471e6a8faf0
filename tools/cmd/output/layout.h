/* tools/cmd/output/layout.h: fits a block of a table into its terminal. Private to table.c.
 *
 * It takes these steps, and stops as soon as the rows fit:
 * 1. Times lose their milliseconds.
 * 2. Columns that are empty, or repeat their neighbour, are hidden.
 * 3. Times become ages, such as "5m02s ago", except in the first column.
 * 4. COLUMN_MINOR is hidden. So far, names count with up to 64 columns and free text with up to 32.
 * 5. COLUMN_SECONDARY is hidden. Here both count with up to 24 columns.
 * 6. Names and free text shrink to 12 columns. If that is not enough, columns are hidden from the right. */
#pragma once

#include "table.h"

struct cell {
	struct buf text;
	int64_t time_ms; /* of a time; otherwise 0 */
	bool blank;      /* absent, empty or false */
};

/* What a column has had in all blocks so far. */
struct column_layout {
	size_t wanted; /* the width of its widest cell, or of its title */
	size_t width;  /* what it gets in this block; 0 = hidden */
	bool informs;  /* a cell was neither blank nor the same as its left neighbour */
};

static inline enum column_kind column_kind(const struct column *column)
{
	return (enum column_kind)(column->kind & ~(unsigned)(COLUMN_MINOR | COLUMN_SECONDARY));
}

static inline bool is_time(enum column_kind kind)
{
	return kind == COLUMN_TIME || kind == COLUMN_CRON_TIME;
}

static inline struct cell *table_cell(const struct table *t, size_t row, uint32_t column)
{
	return &t->cells[row * t->column_count + column];
}

/* Sets the widths. On a terminal it also shortens the cells to them, except those of COLUMN_WRAPPED. */
void layout_block(struct table *t);
