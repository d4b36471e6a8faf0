/* tools/definitions/source.c: see source.h. */
#include "source.h"

#include <errno.h>

#include "wire/schema/schema.h"

enum { FILE_MIB_MAX = 256, FILE_BYTES_MAX = FILE_MIB_MAX << 20 };
enum { VALUES_MAX = 2000000 };                                    /* a parsed value takes up to 250 bytes, and its text as few as 2 */
enum { VALUE_MIB_MAX = 16, VALUE_BYTES_MAX = VALUE_MIB_MAX << 20 }; /* more than any payload or schema, even if each byte is escaped */
enum { BLOCK_BYTES = 64 << 10, UTF16_MARK = 0xfeff };

enum encoding { UTF8, UTF16_LITTLE, UTF16_BIG };

struct source {
	FILE *input;
	int error; /* of a read */
	size_t bytes;
	enum encoding encoding;

	struct buf text; /* the current block, as UTF-8 */
	size_t taken;    /* of it, by the parser */

	/* What the text so far has. */
	uint8_t first; /* byte that is not white space */
	bool has_first, in_string, in_escape;
	size_t values, value_bytes;
};

/* ---- bytes to text ---- */

/* Only the last block is shorter than BLOCK_BYTES. Returns 0 at the end, and beyond the limit. */
static size_t read_block(struct source *s, uint8_t block[BLOCK_BYTES])
{
	if (s->error || s->bytes > FILE_BYTES_MAX || feof(s->input))
		return 0;

	const size_t size = fread(block, 1, BLOCK_BYTES, s->input);
	s->error = ferror(s->input) ? errno : 0;
	s->bytes += size;
	return size;
}

/* Windows PowerShell redirects output as UTF-16. */
static enum encoding encoding_of(const uint8_t *start, size_t size)
{
	if (size < 2 || size % 2 != 0)
		return UTF8;
	if (start[0] == 0xff ? start[1] == 0xfe : start[0] != 0 && start[1] == 0)
		return UTF16_LITTLE;
	if (start[0] == 0xfe ? start[1] == 0xff : start[0] == 0 && start[1] != 0)
		return UTF16_BIG;
	return UTF8;
}

/* JSON has an escape for each code unit, so the parser does the decoding. Half a unit at the end is left for it to refuse. */
static void append_utf16(struct source *s, struct span block, bool is_first)
{
	const bool is_little = s->encoding == UTF16_LITTLE;
	for (size_t i = 0; i + 1 < block.len; i += 2) {
		char escape[8];
		const unsigned unit = (unsigned)block.data[i + is_little] << 8 | block.data[i + !is_little];
		const bool is_mark = is_first && i == 0 && unit == UTF16_MARK;
		if (unit < 128)
			*buf_extend(&s->text, 1) = (uint8_t)unit;
		else if (!is_mark)
			buf_append(&s->text, escape, (size_t)snprintf(escape, sizeof escape, "\\u%04x", unit));
	}
	buf_append(&s->text, "?", block.len % 2);
}

static void decode_block(struct source *s)
{
	uint8_t bytes[BLOCK_BYTES];
	const bool is_first = s->bytes == 0;
	const struct span block = span_of(bytes, read_block(s, bytes));
	if (is_first)
		s->encoding = encoding_of(block.data, block.len);

	s->text.len = s->taken = 0;
	if (s->encoding != UTF8) {
		append_utf16(s, block, is_first);
		return;
	}

	const struct span text = is_first ? schema_without_bom(block) : block;
	buf_append(&s->text, text.data, text.len);
}

/* ---- the limits ---- */

/* Each comma and each opening bracket begins a value. The syntax is left to the parser. */
static void count_byte(struct source *s, uint8_t c)
{
	s->value_bytes++;
	if (s->in_string) {
		s->in_string = s->in_escape || c != '"';
		s->in_escape = !s->in_escape && c == '\\';
		return;
	}

	const bool is_space = c == ' ' || c == '\t' || c == '\r' || c == '\n';
	const bool begins_value = c == ',' || c == '[' || c == '{';
	if (!is_space && !s->has_first) {
		s->first = c;
		s->has_first = true;
	}
	if (is_space || begins_value)
		s->value_bytes = 0;
	s->values += begins_value;
	s->in_string = c == '"';
}

static bool is_refused(const struct source *s)
{
	return s->values > VALUES_MAX || s->value_bytes > VALUE_BYTES_MAX || (s->has_first && s->first != '{');
}

/* A json_load_callback_t. */
static size_t supply(void *out, size_t room, void *source)
{
	struct source *s = source;
	if (s->taken == s->text.len)
		decode_block(s);

	size_t size = 0;
	for (; size < room && s->taken < s->text.len && !is_refused(s); size++) {
		const uint8_t c = s->text.data[s->taken++];
		((uint8_t *)out)[size] = c;
		count_byte(s, c);
	}
	return is_refused(s) ? 0 : size;
}

/* ---- the whole ---- */

/* Each of these ends the text early, so it goes before the parser's own error. */
static bool check_source(const struct source *s, struct problems *problems)
{
	if (s->error)
		return problem(problems, "%s", strerror(s->error));
	if (s->bytes > FILE_BYTES_MAX)
		return problem(problems, "the file is larger than %d MiB, which is the limit; split it", FILE_MIB_MAX);
	if (s->values > VALUES_MAX)
		return problem(problems, "the file has more than %d JSON values, which is the limit; split it", VALUES_MAX);
	if (s->value_bytes > VALUE_BYTES_MAX)
		return problem(problems, "a value is larger than %d MiB, which is the limit", VALUE_MIB_MAX);
	if (!s->has_first)
		return problem(problems, "the file is empty; expected a JSON object, as hillock export writes it");
	if (s->first != '{')
		return problem(problems, "expected a JSON object in UTF-8, as hillock export writes it. YAML and comments are not supported; "
					 "convert YAML with yq -o json");
	return true;
}

static void report_syntax(const json_error_t *error, struct problems *problems)
{
	const enum json_error_code code = json_error_code(error);
	(void)problem(problems, "line %d, column %d: not valid JSON: %s%s", error->line, error->column, error->text,
		      code == json_error_premature_end_of_input ? "; is the file truncated?" :
		      code == json_error_invalid_utf8 ? "; save the file as UTF-8" : "");
}

static json_t *parse(struct source *s, struct problems *problems)
{
	json_error_t error;
	errno = 0;
	json_t *root = json_load_callback(supply, s, JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL, &error);
	const bool lacks_memory = !root && errno == ENOMEM; /* the parser has no error for that */

	/* The rest is read too, to learn its size, and so that a program that writes it to a pipe does not fail. */
	uint8_t rest[BLOCK_BYTES];
	while (read_block(s, rest) > 0)
		continue;

	if (!check_source(s, problems)) {
		json_decref(root);
		return NULL;
	}
	if (lacks_memory)
		(void)problem(problems, "there is not enough memory to read the file; split it");
	else if (!root)
		report_syntax(&error, problems);
	return root;
}

json_t *source_load(const char *path, struct problems *problems)
{
	struct source s = { .input = strcmp(path, "-") == 0 ? stdin : fopen(path, "re") };
	if (!s.input) {
		(void)problem(problems, "%s", strerror(errno));
		return NULL;
	}

	json_t *root = parse(&s, problems);
	if (s.input != stdin)
		(void)fclose(s.input);
	buf_free(&s.text);
	return root;
}
