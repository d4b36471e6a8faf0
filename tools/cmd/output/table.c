/* tools/cmd/output/table.c: tables for people.
 *
 * Invariants:
 * 1. No control character of a row reaches a terminal, nor one that turns the text around it: names and payloads come from strangers.
 * 2. At most BLOCK_ROWS rows wait here: a list of any length takes the memory of a block.
 * 3. Widths are those of the screen: a character of Chinese takes two columns, an accent none. */
#include "table.h"

#include "tools/cmd/moment.h"
#include "outlet.h"
#include "wire/base/rate.h"

#include <locale.h>
#include <sys/ioctl.h>
#include <unistd.h>
#include <wchar.h>

enum { BLOCK_ROWS = 256, NARROW = 10,
       PAD_MAX = 64  /* in a pipe a longer value moves what follows it, and no other row */ };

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

uint32_t char_read(const char *text, size_t len, size_t *bytes)
{
	const uint8_t *b = (const uint8_t *)text;
	size_t more = b[0] >= 0xf0 ? 3 : b[0] >= 0xe0 ? 2 : b[0] >= 0xc0 ? 1 : 0;
	uint32_t point = b[0] & (more ? 0x3fu >> more : 0x7fu);
	*bytes = 1 + MIN_OF(more, len - 1);
	for (size_t i = 1; i < *bytes; i++)
		point = point << 6 | (b[i] & 0x3fu);
	return point;
}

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

/* Columns of the next character on the screen. */
static size_t next_width(const struct buf *cell, size_t at, size_t *bytes)
{
	int width = wcwidth((wchar_t)char_read((const char *)cell->data + at, cell->len - at, bytes));
	return width < 0 ? 1 : (size_t)width; /* below 0: newer than the C library */
}

static size_t width_of(const struct buf *cell)
{
	size_t width = 0;
	for (size_t i = 0, bytes; i < cell->len; i += bytes)
		width += next_width(cell, i, &bytes);
	return width;
}

/* To `room` columns, with an ellipsis. */
static void shorten(struct buf *cell, size_t room)
{
	size_t width = 0, at = 0, bytes;
	while (at < cell->len) {
		size_t more = next_width(cell, at, &bytes);
		if (width + more > room - 1)
			break;
		width += more;
		at += bytes;
	}
	cell->len = at;
	buf_append(cell, "\xe2\x80\xa6", 3);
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

static bool is_time(enum column_kind kind)
{
	return kind == COLUMN_TIME || kind == COLUMN_CRON_TIME;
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

/* The text of one cell, without a terminating zero. */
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

static struct buf cell_of(const struct column *column, const json_t *row)
{
	struct buf cell = { 0 };
	const json_t *value = json_at(row, column->key);
	if (json_is_string(value) && json_string_length(value) > 0)
		append_text(&cell, json_string_value(value), json_string_length(value));
	else if (json_is_number(value) && column->kind == COLUMN_RATE)
		cell_rate(&cell, column->key, value, row);
	else if (json_is_number(value))
		cell_number(&cell, column->kind, value, row);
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
	return cell;
}

static const char *state_colour(const struct buf *cell)
{
	static const struct { const char *state, *colour; } colours[] = {
		{ "done", "\033[32m" }, { "failed", "\033[31m" }, { "dead", "\033[31m" }, { "lost", "\033[31m" },
		{ "expired", "\033[33m" }, { "cancelled", "\033[33m" }, { "started", "\033[36m" },
		{ "leased", "\033[36m" } };
	for (size_t i = 0; i < COUNT_OF(colours); i++)
		if (span_eq(buf_span(cell), span_str(colours[i].state)))
			return colours[i].colour;
	return NULL;
}

static void put_cell(const struct table *t, const struct column *column, const struct buf *cell, size_t width, bool last)
{
	size_t own = width_of(cell), pad = width > own ? width - own : 0;
	bool right = column->kind == COLUMN_NUMBER || column->kind == COLUMN_DECIMAL;
	const char *colour = t->colour && column->kind == COLUMN_STATE ? state_colour(cell) : NULL;
	if (right)
		(void)fprintf(outlet_stream(), "%*s", (int)pad, "");
	(void)fputs(colour ? colour : "", outlet_stream());
	(void)fwrite(cell->data, 1, cell->len, outlet_stream());
	(void)fputs(colour ? "\033[0m" : "", outlet_stream());
	if (!last)
		(void)fprintf(outlet_stream(), "%*s  ", right ? 0 : (int)pad, "");
}

/* ---- blocks ---- */

/* How narrow a column may become, in this round: 0 as it is, 1 and 2 what is shortened first and last. */
static size_t least_of(const struct table *t, uint32_t c, int round)
{
	enum column_kind kind = t->columns[c].kind;
	size_t least = MAX_OF(strlen(t->columns[c].title), (size_t)NARROW);
	if (kind == COLUMN_LONG)
		return least;
	if (round == 2 && kind == COLUMN_TEXT && c > 0)
		return least;
	if (round != 2 || !is_time(kind))
		return SIZE_MAX;
	for (size_t row = 0; row < t->row_count; row++) {
		const struct buf *cell = &t->cells[row * t->column_count + c];
		char text[MOMENT_TEXT];
		size_t len = MIN_OF(cell->len, sizeof text);
		memcpy(text, cell->data, len);
		least = MAX_OF(least, moment_shorten(text, len));
	}
	return least;
}

/* Takes from the widest that may become narrower until a row fits. */
static void fit(struct table *t)
{
	size_t total = 2 * (size_t)(t->column_count - 1);
	for (uint32_t c = 0; c < t->column_count; c++)
		total += t->widths[c];
	for (int round = 1; round <= 2; round++)
		while (total > t->room) {
			size_t *widest = NULL;
			for (uint32_t c = 0; c < t->column_count; c++)
				if (t->widths[c] > least_of(t, c, round) && (!widest || t->widths[c] > *widest))
					widest = &t->widths[c];
			if (!widest)
				break;
			--*widest;
			total--;
		}
}

static void print_titles(struct table *t)
{
	(void)fputs(t->colour ? "\033[1m" : "", outlet_stream());
	for (uint32_t c = 0; c < t->column_count; c++) {
		struct buf title = { 0 };
		append_text(&title, t->columns[c].title, strlen(t->columns[c].title));
		put_cell(t, &t->columns[c], &title, t->widths[c], c + 1 == t->column_count);
		buf_free(&title);
	}
	(void)fputs(t->colour ? "\033[0m\n" : "\n", outlet_stream());
	t->titled = true;
}

static void print_block(struct table *t)
{
	size_t columns = t->column_count, count = t->row_count * columns;
	for (size_t i = 0; i < count; i++) {
		size_t width = width_of(&t->cells[i]), *widest = &t->widths[i % columns];
		*widest = MAX_OF(*widest, t->room > 0 ? width : MIN_OF(width, (size_t)PAD_MAX));
	}
	if (t->room > 0)
		fit(t);
	if (!t->titled)
		print_titles(t);
	for (size_t i = 0; i < count; i++) {
		const struct column *column = &t->columns[i % columns];
		size_t width = t->widths[i % columns];
		bool too_wide = t->room > 0 && width_of(&t->cells[i]) > width;
		if (too_wide && is_time(column->kind))
			t->cells[i].len = moment_shorten((char *)t->cells[i].data, t->cells[i].len);
		else if (too_wide)
			shorten(&t->cells[i], width);
		put_cell(t, column, &t->cells[i], width, (i + 1) % columns == 0);
		buf_free(&t->cells[i]);
		if ((i + 1) % columns == 0)
			(void)fputc('\n', outlet_stream());
	}
	t->row_count = 0;
}

void table_begin(struct table *t, const struct column *columns, uint32_t count)
{
	t->titled = false;
	t->columns = columns;
	t->column_count = count;
	t->cells = calloc(size_mul(BLOCK_ROWS, count), sizeof *t->cells);
	t->widths = calloc(count, sizeof *t->widths);
	ENSURE(t->cells != NULL && t->widths != NULL && t->row_count == 0);
	for (uint32_t c = 0; c < count; c++)
		t->widths[c] = strlen(columns[c].title);
}

void table_row(struct table *t, const json_t *row)
{
	if (t->row_count == BLOCK_ROWS)
		print_block(t);
	for (uint32_t c = 0; c < t->column_count; c++)
		t->cells[t->row_count * t->column_count + c] = cell_of(&t->columns[c], row);
	t->row_count++;
}

void table_flush(struct table *t)
{
	if (t->row_count > 0)
		print_block(t);
}

void table_drop(struct table *t)
{
	for (size_t i = 0; i < (size_t)t->row_count * t->column_count; i++)
		buf_free(&t->cells[i]);
	t->row_count = 0;
	free(t->cells);
	free(t->widths);
	t->cells = NULL;
	t->widths = NULL;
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
		if (columns[i].kind == COLUMN_LONG && json_is_array(value)) {
			put_lines(&columns[i], value);
			continue;
		}
		struct buf cell = cell_of(&columns[i], object);
		(void)fprintf(outlet_stream(), "%-*s  ", (int)width, columns[i].title);
		put_cell(t, &columns[i], &cell, 0, true);
		(void)fputc('\n', outlet_stream());
		buf_free(&cell);
	}
}
