/* tools/cmd/output/shorten.c: see shorten.h. */
#include "shorten.h"

#include <wchar.h>

#define ELLIPSIS "\xe2\x80\xa6"

/* How many bytes follow this first byte of a UTF-8 character: 11110xxx has three, 1110xxxx two and 110xxxxx one. */
static size_t continuation_bytes(uint8_t first)
{
	if (first >= 0xf0)
		return 3;
	if (first >= 0xe0)
		return 2;
	return first >= 0xc0 ? 1 : 0;
}

uint32_t char_read(const char *text, size_t len, size_t *bytes)
{
	const uint8_t *b = (const uint8_t *)text;
	const size_t more = continuation_bytes(b[0]);

	/* The first byte gives the bits after its length prefix, and each further byte gives six. */
	uint32_t point = b[0] & (more ? 0x3fu >> more : 0x7fu);
	*bytes = 1 + MIN_OF(more, len - 1);
	for (size_t i = 1; i < *bytes; i++)
		point = point << 6 | (b[i] & 0x3fu);
	return point;
}

static size_t char_width(struct span text, size_t at, size_t *bytes)
{
	int width = wcwidth((wchar_t)char_read((const char *)text.data + at, text.len - at, bytes));
	return width < 0 ? 1 : (size_t)width; /* below 0: newer than the C library */
}

/* The width of the character at `at`. *bytes includes the accents that follow it. */
static size_t glyph_width(struct span text, size_t at, size_t *bytes)
{
	const size_t width = char_width(text, at, bytes);
	size_t more;
	while (at + *bytes < text.len && char_width(text, at + *bytes, &more) == 0)
		*bytes += more;
	return width;
}

size_t text_width(struct span text)
{
	size_t width = 0;
	for (size_t at = 0, bytes; at < text.len; at += bytes)
		width += char_width(text, at, &bytes);
	return width;
}

/* The size in bytes of the longest start that fits. */
static size_t fitting_bytes(struct span text, size_t room)
{
	size_t at = 0;
	size_t width = 0;
	while (at < text.len) {
		size_t bytes;
		width += glyph_width(text, at, &bytes);
		if (width > room)
			break;
		at += bytes;
	}
	return at;
}

void shorten_end(struct span text, size_t room, struct buf *out)
{
	buf_append(out, text.data, fitting_bytes(text, room - 1));
	buf_append(out, ELLIPSIS, strlen(ELLIPSIS));
}

struct span wrap_line(struct span *rest, size_t room)
{
	size_t size = fitting_bytes(*rest, room);
	if (size == 0 && rest->len > 0)
		(void)glyph_width(*rest, 0, &size);

	/* The search is shifted by one byte: a space right after the part that fits can end the line, a leading one cannot. */
	const uint8_t *space = size < rest->len ? memrchr(rest->data + 1, ' ', size) : NULL;
	const struct span line = span_sub(*rest, 0, space ? (size_t)(space - rest->data) : size);

	const size_t taken = line.len + (space != NULL);
	*rest = span_sub(*rest, taken, rest->len - taken);
	return line;
}

/* ---- names ---- */

struct glyph {
	size_t at, bytes, width;
	size_t cost; /* the cheapest are kept */
	bool kept;
};

/* A character costs its distance from the nearest difference, and twice that if it stands before it. */
enum { COST_BEFORE = 2, COST_OF_START = 8, COST_OF_END = 6 };

static int by_cost(const void *first, const void *second, void *ctx)
{
	const struct glyph *glyphs = ctx;
	const size_t a = *(const size_t *)first;
	const size_t b = *(const size_t *)second;
	if (glyphs[a].cost != glyphs[b].cost)
		return glyphs[a].cost < glyphs[b].cost ? -1 : 1;
	return (a > b) - (a < b);
}

/* Marks the first byte at which `name` differs from each of `names`, or its last byte if the other name only continues it. */
static void mark_differences(struct span name, const struct span *names, size_t name_count, bool *differs)
{
	for (size_t i = 0; i < name_count; i++) {
		const struct span other = names[i];
		const size_t shorter = MIN_OF(name.len, other.len);
		size_t same = 0;
		while (same < shorter && name.data[same] == other.data[same])
			same++;

		if (same < name.len || same < other.len)
			differs[MIN_OF(same, name.len - 1)] = true;
	}
}

static void set_costs(struct span name, const struct span *names, size_t name_count, struct glyph *glyphs, size_t count)
{
	bool *differs = calloc(name.len, sizeof *differs);
	ENSURE(differs != NULL);
	mark_differences(name, names, name_count, differs);

	/* Forwards: the distance from the previous difference, or from the start of the name if that is cheaper. */
	size_t cost = SIZE_MAX / 2; /* no difference yet; half, so that counting on cannot overflow */
	for (size_t i = 0; i < count; i++) {
		const bool is_difference = memchr(differs + glyphs[i].at, true, glyphs[i].bytes) != NULL;
		cost = is_difference ? 0 : cost + 1;
		glyphs[i].cost = MIN_OF(cost, COST_OF_START + COST_BEFORE * i);
	}

	/* Backwards: the distance to the next difference, or to the end of the name if there is none. */
	cost = COST_OF_END;
	for (size_t i = count; i-- > 0;) {
		if (glyphs[i].cost == 0)
			cost = 0;
		glyphs[i].cost = MIN_OF(glyphs[i].cost, cost);
		cost += COST_BEFORE;
	}

	free(differs);
}

static void keep_cheapest(struct glyph *glyphs, size_t count, size_t room)
{
	size_t *order = calloc(count, sizeof *order);
	ENSURE(order != NULL);
	for (size_t i = 0; i < count; i++)
		order[i] = i;
	qsort_r(order, count, sizeof *order, by_cost, glyphs);

	size_t width = 1; /* at first, one ellipsis stands for everything */
	for (size_t k = 0; k < count; k++) {
		const size_t i = order[k];
		const bool gap_before = i > 0 && !glyphs[i - 1].kept;
		const bool gap_after = i + 1 < count && !glyphs[i + 1].kept;

		/* Each gap takes one column for its ellipsis. These gaps replace the one that the character was in. */
		const size_t wider = width + glyphs[i].width + gap_before + gap_after - 1;
		glyphs[i].kept = wider <= room;
		if (glyphs[i].kept)
			width = wider;
	}

	free(order);
}

void shorten_name(struct span name, const struct span *names, size_t count, size_t room, struct buf *out)
{
	struct glyph *glyphs = calloc(name.len, sizeof *glyphs);
	ENSURE(glyphs != NULL && name.len > 0);

	size_t length = 0;
	for (size_t at = 0; at < name.len; length++) {
		struct glyph *glyph = &glyphs[length];
		glyph->at = at;
		glyph->width = glyph_width(name, at, &glyph->bytes);
		at += glyph->bytes;
	}

	set_costs(name, names, count, glyphs, length);
	keep_cheapest(glyphs, length, room);

	for (size_t i = 0; i < length; i++) {
		if (glyphs[i].kept)
			buf_append(out, name.data + glyphs[i].at, glyphs[i].bytes);
		else if (i == 0 || glyphs[i - 1].kept)
			buf_append(out, ELLIPSIS, strlen(ELLIPSIS));
	}
	free(glyphs);
}
