/* tools/cmd/output/layout.c: see layout.h. */
#include "layout.h"

#include <time.h>

#include "shorten.h"
#include "tools/cmd/moment.h"

enum { GAP = 2, PAD_MAX = 64 /* in a pipe a longer value moves what follows it, and no other row */ };

/* The widths to which names and free text may shrink in one step. */
struct caps { size_t name, text; };
static const struct caps generous = { 64, 32 }, modest = { 24, 24 }, least = { 12, 12 };

static void shorten_time(struct cell *cell, enum time_form form)
{
	if (form == TIME_SECONDS)
		cell->text.len = moment_shorten((char *)cell->text.data, cell->text.len);
	if (form != TIME_AGE)
		return;
	char age[MOMENT_TEXT], text[MOMENT_TEXT + 8];
	const int64_t ago_ms = (int64_t)time(NULL) * 1000 + 999 - cell->time_ms;
	moment_age(age, (uint64_t)llabs(ago_ms));
	cell->text.len = 0;
	buf_append(&cell->text, text, (size_t)snprintf(text, sizeof text, ago_ms < 0 ? "in %s" : "%s ago", age));
}

static void measure(struct table *t)
{
	for (uint32_t c = 0; c < t->column_count; c++) {
		struct column_layout *layout = &t->layout[c];
		layout->wanted = MAX_OF(layout->wanted, strlen(t->columns[c].title));
		for (size_t row = 0; row < t->row_count; row++) {
			struct cell *cell = table_cell(t, row, c);
			if (cell->time_ms > 0)
				shorten_time(cell, c == 0 ? MIN_OF(t->time_form, (enum time_form)TIME_SECONDS) : t->time_form);
			const struct span text = buf_span(&cell->text);
			const size_t width = text_width(text);
			layout->wanted = MAX_OF(layout->wanted, t->room > 0 ? width : MIN_OF(width, (size_t)PAD_MAX));
			bool repeats = c > 0 && column_kind(&t->columns[c]) == COLUMN_TEXT && span_eq(text, buf_span(&cell[-1].text));
			layout->informs = layout->informs || !(cell->blank || repeats);
		}
	}
}

/* ---- which columns, and how wide ---- */

static size_t capped(const struct table *t, uint32_t c, struct caps caps)
{
	const enum column_kind kind = column_kind(&t->columns[c]);
	const size_t cap = kind == COLUMN_TEXT ? caps.name : kind == COLUMN_LONG || kind == COLUMN_WRAPPED ? caps.text : SIZE_MAX;
	return MIN_OF(t->layout[c].wanted, MAX_OF(cap, strlen(t->columns[c].title)));
}

static size_t row_width(const struct table *t, struct caps caps)
{
	size_t total = 0;
	for (uint32_t c = 0; c < t->column_count; c++)
		total += t->layout[c].width > 0 ? capped(t, c, caps) + GAP : 0;
	return total - GAP;
}

static void shorten_times(struct table *t, enum time_form form)
{
	if (t->time_form >= form || row_width(t, generous) <= t->room)
		return;
	t->time_form = form;
	for (uint32_t c = 0; c < t->column_count; c++)
		if (is_time(column_kind(&t->columns[c])))
			t->layout[c].wanted = 0;
	measure(t);
}

static bool is_empty(const struct table *t, uint32_t c) { return t->row_count > 0 && !t->layout[c].informs; }
static bool is_minor(const struct table *t, uint32_t c) { return t->columns[c].kind & COLUMN_MINOR; }
static bool is_secondary(const struct table *t, uint32_t c) { return t->columns[c].kind & COLUMN_SECONDARY; }

/* Hides columns from the right until the rest fits. The first one always stays. `may_go` NULL: any other. */
static void hide(struct table *t, bool (*may_go)(const struct table *t, uint32_t c), struct caps caps)
{
	for (uint32_t c = t->column_count; c-- > 1 && row_width(t, caps) > t->room;)
		if (!may_go || may_go(t, c))
			t->layout[c].width = 0;
}

/* Finds the largest caps that fit: free text gives way first, and then both shrink together. */
static void share_room(struct table *t)
{
	struct caps caps = { t->room, t->room };
	while (row_width(t, caps) > t->room && caps.name > least.name) {
		if (caps.text > modest.text || caps.text >= caps.name)
			caps.text--;
		else
			caps.name--;
	}
	for (uint32_t c = 0; c < t->column_count; c++)
		if (t->layout[c].width > 0)
			t->layout[c].width = MIN_OF(capped(t, c, caps), t->room);
}

/* ---- cells ---- */

static size_t index_of(const struct span *all, size_t count, struct span text)
{
	size_t i = 0;
	while (i < count && !span_eq(all[i], text))
		i++;
	return i;
}

/* Names such as 100 and 101 times the same letter have no short forms that differ, so the later one ends with a number. */
static void number_name(struct span name, size_t number, size_t width, struct buf *out)
{
	char suffix[24];
	const size_t size = (size_t)snprintf(suffix, sizeof suffix, "#%zu", number);
	if (width <= size)
		return;
	out->len = 0;
	shorten_end(name, width - size, out);
	buf_append(out, suffix, size);
}

/* Equal names get the same short form, and different names get different ones. */
static void shorten_names(struct table *t, uint32_t c)
{
	const size_t width = t->layout[c].width;
	size_t count = 0, *name_of = calloc(t->row_count, sizeof *name_of);
	struct span *names = calloc(t->row_count, sizeof *names), *shown = calloc(t->row_count, sizeof *shown);
	struct buf *forms = calloc(t->row_count, sizeof *forms);
	ENSURE(name_of != NULL && names != NULL && shown != NULL && forms != NULL);
	for (size_t row = 0; row < t->row_count; row++) {
		const struct span name = buf_span(&table_cell(t, row, c)->text);
		name_of[row] = index_of(names, count, name);
		if (name_of[row] == count)
			names[count++] = name;
	}
	for (size_t i = 0; i < count; i++) {
		if (text_width(names[i]) > width)
			shorten_name(names[i], names, count, width, &forms[i]);
		else
			buf_append(&forms[i], names[i].data, names[i].len);
		if (index_of(shown, i, buf_span(&forms[i])) < i)
			number_name(names[i], i + 1, width, &forms[i]);
		shown[i] = buf_span(&forms[i]);
	}
	for (size_t row = 0; row < t->row_count; row++) {
		struct buf *text = &table_cell(t, row, c)->text;
		text->len = 0;
		buf_append(text, shown[name_of[row]].data, shown[name_of[row]].len);
	}
	for (size_t i = 0; i < count; i++)
		buf_free(&forms[i]);
	free(forms);
	free(shown);
	free(names);
	free(name_of);
}

static void shorten_ends(struct table *t, uint32_t c)
{
	for (size_t row = 0; row < t->row_count; row++) {
		struct buf *text = &table_cell(t, row, c)->text, cut = { 0 };
		if (text_width(buf_span(text)) <= t->layout[c].width)
			continue;
		shorten_end(buf_span(text), t->layout[c].width, &cut);
		buf_free(text);
		*text = cut;
	}
}

void layout_block(struct table *t)
{
	measure(t);
	for (uint32_t c = 0; c < t->column_count; c++)
		t->layout[c].width = t->layout[c].wanted;
	if (t->room == 0 || t->column_count <= 1)
		return;
	shorten_times(t, TIME_SECONDS);
	hide(t, is_empty, generous);
	shorten_times(t, TIME_AGE);
	hide(t, is_minor, generous);
	hide(t, is_secondary, modest);
	hide(t, NULL, least);
	share_room(t);
	for (uint32_t c = 0; c < t->column_count && t->row_count > 0; c++) {
		const enum column_kind kind = column_kind(&t->columns[c]);
		if (t->layout[c].width == 0 || t->layout[c].width == t->layout[c].wanted || kind == COLUMN_WRAPPED)
			continue;
		if (kind == COLUMN_TEXT)
			shorten_names(t, c);
		else
			shorten_ends(t, c);
	}
}
