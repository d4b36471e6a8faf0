/* tools/cmd/output/table.c: tables for people.
 *
 * Invariants:
 * 1. No control character of a row reaches a terminal, nor one that turns the text around it: names and payloads come from strangers.
 * 2. At most one block of rows waits here: a list of any length takes the memory of a block.
 * 3. Widths are those of the screen: a character of Chinese takes two columns, an accent none. */
#include "table.h"

#include "tools/cmd/moment.h"
#include "layout.h"
#include "outlet.h"
#include "shorten.h"
#include "wire/base/rate.h"

#include <locale.h>
#include <sys/ioctl.h>
#include <unistd.h>

/* On a terminal, names are shortened so that they differ within a block. */
enum { BLOCK_ROWS = 256, TERMINAL_BLOCK_ROWS = 1024 };

void table_init(struct table *t)
{
	const char *no_color = getenv("NO_COLOR"), *columns = getenv("COLUMNS");
	struct winsize size = { .ws_col = 0 };
	locale_t utf8 = newlocale(LC_CTYPE_MASK, "C.UTF-8", (locale_t)0); /* for wcwidth, whatever the user's is */
	if (utf8)
		(void)uselocale(utf8);
	*t = (struct table){ .colour = false };
	if (!isatty(STDOUT_FILENO))
		return;
	t->colour = !(no_color && no_color[0]);
	t->room = columns ? strtoul(columns, NULL, 10) : 0;
	if (t->room == 0 && ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0)
		t->room = size.ws_col;
	if (t->room == 0)
		t->room = 80;
}

/* ---- characters ---- */

bool char_is_control(uint32_t c)
{
	return c < 0x20 || (c >= 0x7f && c < 0xa0) || c == 0x61c || c == 0x200e || c == 0x200f || (c >= 0x2028 && c <= 0x202e) ||
	       (c >= 0x2066 && c <= 0x2069);
}

static void append_text(struct buf *cell, const char *text, size_t len)
{
	for (size_t i = 0, bytes; i < len; i += bytes) {
		uint32_t c = char_read(text + i, len - i, &bytes);
		if (!char_is_control(c)) {
			buf_append(cell, text + i, bytes);
			continue;
		}
		char escaped[16] = "\\n";
		if (c != '\n')
			(void)snprintf(escaped, sizeof escaped, c < 0x80 ? "\\x%02x" : "\\u%04x", c);
		buf_append(cell, escaped, strlen(escaped));
	}
}

/* ---- cells ---- */

static const json_t *json_at(const json_t *object, const char *path)
{
	char key[64];
	const char *dot;
	while (object && (dot = strchr(path, '.')) != NULL) {
		(void)snprintf(key, sizeof key, "%.*s", (int)(dot - path), path);
		object = json_object_get(object, key);
		path = dot + 1;
	}
	return object ? json_object_get(object, path) : NULL;
}

static int format_duration(char *text, size_t size, int64_t ms)
{
	char shown[32];
	if (ms <= 0)
		return snprintf(text, size, ms < 0 ? "-" : "0ms");
	units_format(UNIT_MS, (uint64_t)ms, shown);
	return snprintf(text, size, "%s", shown);
}

static const char *cron_zone(const json_t *row)
{
	const json_t *zone = json_object_get(row, "zone");
	return json_string_length(zone) > 0 ? json_string_value(zone) : json_string_length(json_object_get(row, "cron")) > 0 ? "UTC" : NULL;
}

static void cell_number(struct buf *cell, enum column_kind kind, const json_t *value, const json_t *row)
{
	char text[MOMENT_TEXT];
	int n;
	double real = json_number_value(value);
	if (is_time(kind))
		n = moment_format(text, json_integer_value(value), kind == COLUMN_CRON_TIME ? cron_zone(row) : NULL);
	else if (kind == COLUMN_DURATION)
		n = format_duration(text, sizeof text, json_integer_value(value));
	else if (json_is_integer(value))
		n = snprintf(text, sizeof text, "%lld", (long long)json_integer_value(value));
	else
		n = snprintf(text, sizeof text, kind == COLUMN_DECIMAL ? "%.2f" : real >= 1e6 && real < 1e15 ? "%.0f" : "%.6g", real);
	buf_append(cell, text, (size_t)n);
}

static void cell_rate(struct buf *cell, const char *key, const json_t *count, const json_t *row)
{
	char period_key[64], text[RATE_TEXT];
	(void)snprintf(period_key, sizeof period_key, "%s_period_ms", key);
	rate_format(json_integer_value(count), json_integer_value(json_at(row, period_key)), text);
	buf_append(cell, text, strlen(text));
}

/* NAME=VALUE for each member that is a string. */
static void cell_pairs(struct buf *cell, const json_t *value)
{
	json_t *object = (json_t *)(uintptr_t)value;
	for (void *at = json_object_iter(object); at; at = json_object_iter_next(object, at)) {
		const json_t *item = json_object_iter_value(at);
		if (!json_is_string(item))
			continue;
		append_text(cell, ", ", cell->len > 0 ? 2 : 0);
		append_text(cell, json_object_iter_key(at), strlen(json_object_iter_key(at)));
		append_text(cell, "=", 1);
		append_text(cell, json_string_value(item), json_string_length(item));
	}
}

/* The text of the cell has no terminating zero. */
static struct cell cell_of(const struct column *column, const json_t *row)
{
	struct buf cell = { 0 };
	const enum column_kind kind = column_kind(column);
	const json_t *value = json_at(row, column->key);
	if (json_is_string(value) && json_string_length(value) > 0)
		append_text(&cell, json_string_value(value), json_string_length(value));
	else if (json_is_number(value) && kind == COLUMN_RATE)
		cell_rate(&cell, column->key, value, row);
	else if (json_is_number(value))
		cell_number(&cell, kind, value, row);
	else if (json_is_boolean(value))
		append_text(&cell, json_is_true(value) ? "yes" : "no", json_is_true(value) ? 3 : 2);
	else if (json_is_array(value))
		for (size_t i = 0; i < json_array_size(value); i++) {
			const json_t *item = json_array_get(value, i);
			if (i > 0)
				append_text(&cell, ", ", 2);
			if (json_is_string(item))
				append_text(&cell, json_string_value(item), json_string_length(item));
			else if (json_is_integer(item))
				cell_number(&cell, COLUMN_NUMBER, item, row);
		}
	else if (json_is_object(value))
		cell_pairs(&cell, value);
	if (cell.len == 0)
		append_text(&cell, "-", 1);
	return (struct cell){ .text = cell, .time_ms = is_time(kind) ? json_integer_value(value) : 0,
			      .blank = json_is_false(value) || span_eq(buf_span(&cell), span_str("-")) };
}

static const char *state_colour(struct span text)
{
	static const struct { const char *state, *colour; } colours[] = {
		{ "done", "\033[32m" }, { "failed", "\033[31m" }, { "dead", "\033[31m" }, { "lost", "\033[31m" },
		{ "expired", "\033[33m" }, { "cancelled", "\033[33m" }, { "started", "\033[36m" },
		{ "leased", "\033[36m" } };
	for (size_t i = 0; i < COUNT_OF(colours); i++)
		if (span_eq(text, span_str(colours[i].state)))
			return colours[i].colour;
	return NULL;
}

static void put_cell(const struct table *t, const struct column *column, struct span text, size_t width, bool last)
{
	const enum column_kind kind = column_kind(column);
	size_t own = text_width(text), pad = width > own ? width - own : 0;
	bool right = kind == COLUMN_NUMBER || kind == COLUMN_DECIMAL;
	const char *colour = t->colour && kind == COLUMN_STATE ? state_colour(text) : NULL;
	if (right)
		(void)fprintf(outlet_stream(), "%*s", (int)pad, "");
	(void)fputs(colour ? colour : "", outlet_stream());
	(void)fwrite(text.data, 1, text.len, outlet_stream());
	(void)fputs(colour ? "\033[0m" : "", outlet_stream());
	if (!last)
		(void)fprintf(outlet_stream(), "%*s  ", right ? 0 : (int)pad, "");
}

/* ---- blocks ---- */

static void put_wrapped(struct span text, size_t indent, size_t width)
{
	while (text.len > 0) {
		const struct span line = wrap_line(&text, width);
		(void)fwrite(line.data, 1, line.len, outlet_stream());
		if (text.len > 0)
			(void)fprintf(outlet_stream(), "\n%*s", (int)indent, "");
	}
}

/* `cells` NULL: the titles. */
static void put_row(const struct table *t, const struct cell *cells)
{
	uint32_t end = t->column_count;
	while (end > 0 && t->layout[end - 1].width == 0)
		end--;
	for (size_t c = 0, indent = 0; c < end; c++) {
		const struct column *column = &t->columns[c];
		const size_t width = t->layout[c].width;
		if (width == 0)
			continue;
		const struct span text = cells ? buf_span(&cells[c].text) : span_str(column->title);
		if (t->room > 0 && column_kind(column) == COLUMN_WRAPPED)
			put_wrapped(text, indent, width);
		else
			put_cell(t, column, text, width, c + 1 == end);
		indent += width + 2;
	}
}

static void free_cells(struct table *t)
{
	for (size_t i = 0; i < (size_t)t->row_count * t->column_count; i++)
		buf_free(&t->cells[i].text);
	t->row_count = 0;
}

static void print_block(struct table *t)
{
	uint64_t shown = 1;
	layout_block(t);
	for (uint32_t c = 0; c < t->column_count; c++)
		shown = shown << 1 | (t->layout[c].width > 0);
	if (shown != t->titled) {
		(void)fputs(t->colour ? "\033[1m" : "", outlet_stream());
		put_row(t, NULL);
		(void)fputs(t->colour ? "\033[0m\n" : "\n", outlet_stream());
		t->titled = shown;
	}
	for (size_t row = 0; row < t->row_count; row++) {
		put_row(t, table_cell(t, row, 0));
		(void)fputc('\n', outlet_stream());
	}
	free_cells(t);
}

void table_begin(struct table *t, const struct column *columns, uint32_t count)
{
	t->titled = 0;
	t->time_form = TIME_FULL;
	t->columns = columns;
	t->column_count = count;
	t->cells = calloc(size_mul(TERMINAL_BLOCK_ROWS, count), sizeof *t->cells);
	t->layout = calloc(count, sizeof *t->layout);
	ENSURE(t->cells != NULL && t->layout != NULL && t->row_count == 0 && count < 64);
}

void table_row(struct table *t, const json_t *row)
{
	if (t->row_count >= (t->room > 0 ? TERMINAL_BLOCK_ROWS : BLOCK_ROWS))
		print_block(t);
	for (uint32_t c = 0; c < t->column_count; c++)
		*table_cell(t, t->row_count, c) = cell_of(&t->columns[c], row);
	t->row_count++;
}

void table_flush(struct table *t)
{
	if (t->row_count > 0)
		print_block(t);
}

void table_drop(struct table *t)
{
	free_cells(t);
	free(t->cells);
	free(t->layout);
	t->cells = NULL;
	t->layout = NULL;
}

void table_end(struct table *t)
{
	if (t->row_count > 0 || !t->titled)
		print_block(t);
	table_drop(t);
}

/* An array of strings below its title, each on an indented line. */
static void put_lines(const struct column *column, const json_t *lines)
{
	(void)fprintf(outlet_stream(), "%s\n", column->title);
	for (size_t i = 0; i < json_array_size(lines); i++) {
		const json_t *line = json_array_get(lines, i);
		struct buf text = { 0 };
		buf_append(&text, "  ", 2);
		append_text(&text, json_string_value(line), json_string_length(line));
		buf_append(&text, "\n", 1);
		(void)fwrite(text.data, 1, text.len, outlet_stream());
		buf_free(&text);
	}
}

void table_one(const struct table *t, const struct column *columns, uint32_t count, const json_t *object)
{
	size_t width = 0;
	for (uint32_t i = 0; i < count; i++)
		width = MAX_OF(width, strlen(columns[i].title));
	for (uint32_t i = 0; i < count; i++) {
		const json_t *value = json_at(object, columns[i].key);
		if (!value || json_is_null(value))
			continue;
		if (column_kind(&columns[i]) == COLUMN_LONG && json_is_array(value)) {
			put_lines(&columns[i], value);
			continue;
		}
		struct buf cell = cell_of(&columns[i], object).text;
		(void)fprintf(outlet_stream(), "%-*s  ", (int)width, columns[i].title);
		put_cell(t, &columns[i], buf_span(&cell), 0, true);
		(void)fputc('\n', outlet_stream());
		buf_free(&cell);
	}
}
