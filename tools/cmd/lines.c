/* tools/cmd/lines.c: the lines of a text as payloads. In the flow: descriptor -> LINES -> feed.c -> broker.
 *
 * 1. A payload is what stands in its line: without the line end (LF or CRLF) and without a byte-order mark in front. UTF-16 that has its
 *    mark becomes UTF-8. Nothing else is changed: names of files, for one, are bytes.
 * 2. What may be a mistake is given as it is, and told once with the number of its line. What cannot be lines ends the input.
 * 3. Empty lines at the end, behind lines with something in them, are no payloads. So they are held back until more comes.
 * 4. In JSON Lines (each line an object), no blank line is a payload. In other text it may be data. */
#include "lines.h"

#include <errno.h>
#include <fcntl.h>
#include <iconv.h>
#include <stdarg.h>
#include <unistd.h>

enum { READ_BYTES = 256 << 10, LINE_MAX_BYTES = 64 << 20 };

/* What ends the input, once the lines before it are given; the first such thing is the one to tell. False, always. */
PRINTF_LIKE(2, 3) static bool bad(struct lines *l, const char *format, ...)
{
	va_list list;
	if (l->wrong[0])
		return false;
	va_start(list, format);
	(void)vsnprintf(l->wrong, sizeof l->wrong, format, list);
	va_end(list);
	return false;
}

bool lines_open(struct lines *l, const char *file, void (*say)(const char *format, ...))
{
	bool standard = !file || strcmp(file, "-") == 0;
	*l = (struct lines){ .fd = STDIN_FILENO, .name = standard ? "standard input" : file, .say = say };
	if (!standard)
		l->fd = open(file, O_RDONLY | O_CLOEXEC);
	if (l->fd < 0)
		(void)snprintf(l->error, sizeof l->error, "%.200s: %s", file, strerror(errno));
	return l->fd >= 0;
}

void lines_close(struct lines *l)
{
	if (l->fd > STDIN_FILENO)
		(void)close(l->fd);
	if (l->converter)
		(void)iconv_close(l->converter);
	buf_free(&l->text);
	buf_free(&l->raw);
}

/* ---- bytes ---- */

/* UTF-16 says so with its first two bytes. */
static void begin(struct lines *l)
{
	const uint8_t *at = l->text.data;
	if (l->text.len == 1 && at[0] >= 0xfe && !l->ended)
		return;
	l->begun = true;
	bool little = l->text.len >= 2 && at[0] == 0xff && at[1] == 0xfe, big = l->text.len >= 2 && at[0] == 0xfe && at[1] == 0xff;
	if (!little && !big)
		return;
	iconv_t converter = iconv_open("UTF-8", little ? "UTF-16LE" : "UTF-16BE");
	if (converter == (iconv_t)-1) { /* its tables are not installed */
		(void)bad(l, "is UTF-16: convert it to UTF-8 first");
		return;
	}
	l->converter = converter;
	buf_append(&l->raw, at + 2, l->text.len - 2);
	l->text.len = 0;
}

static void convert(struct lines *l)
{
	char *in = (char *)l->raw.data;
	size_t left = l->raw.len, room = size_mul(left, 2); /* three bytes for two at most: enough at once */
	buf_reserve(&l->text, room);
	char *out = (char *)l->text.data + l->text.len;
	if (left > 0 && iconv(l->converter, &in, &left, &out, &room) == (size_t)-1 && errno == EILSEQ)
		(void)bad(l, "is not valid UTF-16, although the text starts as UTF-16");
	else if (left > 0 && l->ended)
		(void)bad(l, "ends in the middle of a character: the text was cut off");
	l->text.len = (size_t)((uint8_t *)out - l->text.data);
	buf_consume(&l->raw, l->raw.len - left);
}

static bool end_find(struct lines *l);

void lines_fill(struct lines *l)
{
	struct buf *to = l->converter ? &l->raw : &l->text;
	ENSURE(!l->end_known);
	buf_consume(&l->text, l->from);
	l->seen -= l->from;
	l->from = 0;
	buf_reserve(to, READ_BYTES);
	ssize_t got = read(l->fd, to->data + to->len, READ_BYTES);
	if (got < 0 && errno != EINTR && errno != EAGAIN)
		(void)bad(l, "%s", strerror(errno));
	if (got < 0)
		return;
	to->len += (size_t)got;
	l->ended = got == 0;
	l->paused = false;
	if (!l->begun)
		begin(l);
	if (l->converter)
		convert(l);
	if (!end_find(l) && l->text.len > LINE_MAX_BYTES)
		(void)bad(l, "is longer than %d MiB; without --lines all of it is one payload, of any size", LINE_MAX_BYTES >> 20);
}

/* ---- lines ---- */

/* Knows where the line at `from` ends, once that has come. */
static bool end_find(struct lines *l)
{
	if (l->end_known)
		return true;
	const uint8_t *at = l->seen < l->text.len ? memchr(l->text.data + l->seen, '\n', l->text.len - l->seen) : NULL;
	l->seen = l->text.len;
	if (!at && (!l->ended || l->wrong[0] || l->from == l->text.len))
		return false;
	l->end = at ? (size_t)(at - l->text.data) : l->text.len;
	return l->end_known = true;
}

static void consume(struct lines *l)
{
	l->from = l->seen = MIN_OF(l->end + 1, l->text.len);
	l->end_known = false;
}

static bool is_utf8(struct span s)
{
	for (size_t i = 0; i < s.len;) {
		uint64_t eight;
		if (s.len - i >= sizeof eight) {
			memcpy(&eight, s.data + i, sizeof eight);
			if ((eight & 0x8080808080808080) == 0) {
				i += sizeof eight;
				continue;
			}
		}
		uint8_t first = s.data[i++];
		int more = first < 0x80 ? 0 : first < 0xc2 || first > 0xf4 ? -1 : first < 0xe0 ? 1 : first < 0xf0 ? 2 : 3;
		for (; more > 0 && i < s.len && (s.data[i] & 0xc0) == 0x80; more--)
			i++;
		if (more != 0)
			return false;
	}
	return true;
}

/* Latin letters in UTF-16: every second byte is zero, and no other. The first of them is, where the high byte goes first. */
static bool is_wide(struct span s)
{
	for (size_t i = 0; i < s.len; i++)
		if ((s.data[i] == 0) == (i % 2 == (s.data[0] != 0 ? 0 : 1)))
			return false;
	return s.len >= 2;
}

/* False: this cannot be lines. */
static bool check(struct lines *l, struct span line)
{
	bool first = l->number == 0, whole = first && l->end == l->text.len; /* all of the text, and no line end in it */
	if (line.len == 0 || (!first && l->told_zero && l->told_bytes))
		return true;
	bool zero = memchr(line.data, 0, line.len) != NULL;
	if (first && zero && is_wide(line))
		return bad(l, "is UTF-16 without a byte-order mark; `iconv -f UTF-16%s -t UTF-8` makes it readable", line.data[0] ? "LE" : "BE");
	if (whole && zero)
		return bad(l, "has zero bytes where line ends should be, as from find -print0; `tr '\\0' '\\n'` makes lines of it");
	if (whole && memchr(line.data, '\r', line.len))
		return bad(l, "has carriage returns where line ends should be, as old Macs write; `tr '\\r' '\\n'` makes lines of it");
	unsigned long long number = l->number + 1;
	if (first && lines_opens_document(line))
		l->say("%s: this looks like one indented JSON document, but each line is sent alone; `jq -c '.[]'` makes lines of a list", l->name);
	if (zero && !l->told_zero) {
		l->told_zero = true;
		l->say("%s, line %llu: contains zero bytes, which are sent unchanged", l->name, number);
	}
	if (!l->told_bytes && !is_utf8(line)) {
		l->told_bytes = true;
		l->say("%s, line %llu: is not UTF-8; its bytes are sent as they are. Text of an older Windows becomes UTF-8 with "
		       "`iconv -f WINDOWS-1252 -t UTF-8`", l->name, number);
	}
	return true;
}

static size_t leading_space(struct span s)
{
	size_t at = 0;
	while (at < s.len && s.data[at] && strchr(" \t\r\n\v\f", s.data[at]))
		at++;
	return at;
}

bool lines_blank(struct span line)
{
	return leading_space(line) == line.len;
}

bool lines_opens_document(struct span line)
{
	return line.len > 0 && (line.data[0] == '[' || line.data[0] == '{') && lines_blank(span_sub(line, 1, line.len - 1));
}

/* Judges by the first line that is not blank, as far as it has been read. */
static bool begins_with_object(struct span text)
{
	size_t at = leading_space(text);
	return at + 1 < text.len && text.data[at] == '{' && text.data[at + 1] && strchr("\"} \t", text.data[at + 1]);
}

/* Is this a blank line of JSON Lines? `line` lies in l->text. */
static bool skips(struct lines *l, struct span line)
{
	if (l->kind == LINES_TEXT)
		return false;
	bool blank = lines_blank(line);
	if (!blank || l->kind == LINES_UNDECIDED) {
		struct span rest = span_of(line.data, (size_t)(l->text.data + l->text.len - line.data));
		l->kind = begins_with_object(rest) ? LINES_OBJECTS : LINES_TEXT;
	}
	if (!blank || l->kind == LINES_TEXT)
		return false;
	if (!l->told_blank)
		l->say("%s, line %llu: blank lines among JSON objects are skipped", l->name, (unsigned long long)l->number + 1);
	l->told_blank = true;
	return true;
}

static enum lines_got give(struct lines *l, struct span line, struct span *out)
{
	l->number++;
	*out = line;
	return LINES_ONE;
}

enum lines_got lines_next(struct lines *l, struct span *out)
{
	while (end_find(l)) {
		struct span line = span_sub(buf_span(&l->text), l->from, l->end - l->from);
		if (line.len >= 3 && memcmp(line.data, "\xef\xbb\xbf", 3) == 0) /* also further down, where files were joined */
			line = span_sub(line, 3, line.len - 3);
		if (line.len > 0 && line.data[line.len - 1] == '\r')
			line.len--;
		if (skips(l, line)) {
			l->number++;
			consume(l);
			continue;
		}
		if (line.len == 0 && l->any) {
			l->empty++;
			consume(l);
			continue;
		}
		if (l->empty > 0) {
			l->empty--;
			return give(l, span_str(""), out);
		}
		if (!check(l, line))
			break;
		consume(l);
		l->any = line.len > 0;
		return give(l, line, out);
	}
	if (l->wrong[0]) {
		(void)snprintf(l->error, sizeof l->error, "%.200s, line %llu: %s", l->name,
			       (unsigned long long)l->number + l->empty + 1, l->wrong);
		return LINES_BAD;
	}
	if (l->empty > 0 && l->paused) {
		l->empty--;
		return give(l, span_str(""), out);
	}
	if (l->ended && l->empty > 0)
		l->say("%s: the empty lines at its end (%llu) are skipped", l->name, (unsigned long long)l->empty);
	return l->ended ? LINES_END : LINES_MORE;
}

void lines_pause(struct lines *l)
{
	l->paused = true;
}
