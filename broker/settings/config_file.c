/* broker/settings/config_file.c: reads a settings file as people, editors and other systems write it.
 *
 *   bytes -> UTF-8 with plain line ends -> without comments -> one form for each line -> libconfuse -> struct config
 *
 * 1. Lines keep their numbers on the whole way: every error names the one in the file.
 * 2. What libconfuse takes by itself is given to it as it is, but for comments. Only what is one `key = value` on its line, with no quotes,
 *    is written again: `key: value`, blanks in the value, other letter case, a list in [].
 * 3. What can be read in two ways is an error or a warning, never a guess in silence. */
#include "config_variables.h"

#include <ctype.h>
#include <confuse.h>
#include <iconv.h>

/* ---- characters ---- */

/* Windows saves "Unicode" as UTF-16, and says so with a mark. */
static bool from_utf16(struct span content, struct buf *out)
{
	bool little = content.data[0] == 0xff;
	iconv_t with = iconv_open("UTF-8", little ? "UTF-16LE" : "UTF-16BE");
	if (with == (iconv_t)-1)
		return false;

	char *from = (char *)(uintptr_t)(content.data + 2);
	size_t left = content.len - 2;
	/* Two bytes of UTF-16 become at most three of UTF-8. */
	char *to = (char *)buf_extend(out, 2 * content.len);
	size_t room = 2 * content.len;

	bool good = iconv(with, &from, &left, &to, &room) != (size_t)-1 && left == 0;
	(void)iconv_close(with);
	out->len -= room;
	return good;
}

static bool has_utf16_mark(struct span content)
{
	if (content.len < 2)
		return false;
	return memcmp(content.data, "\xff\xfe", 2) == 0 || memcmp(content.data, "\xfe\xff", 2) == 0;
}

/* Into text with \n alone at the ends of lines, without a mark in front, a zero behind it. False: no text. */
static bool to_text(struct span content, struct buf *out)
{
	struct buf wide = { NULL, 0, 0 };
	bool good = true;
	if (has_utf16_mark(content)) {
		good = from_utf16(content, &wide);
		content = buf_span(&wide);
	}

	const bool has_utf8_mark = content.len >= 3 && memcmp(content.data, "\xef\xbb\xbf", 3) == 0;
	for (size_t i = has_utf8_mark ? 3 : 0; i < content.len && good; i++) {
		char c = (char)content.data[i];
		const bool is_cr = c == '\r';
		const bool begins_crlf = is_cr && i + 1 < content.len && content.data[i + 1] == '\n';
		good = c != 0;
		if (!begins_crlf)
			buf_append(out, is_cr ? "\n" : &c, 1);
	}

	buf_append(out, "", 1);
	buf_free(&wide);
	return good;
}

/* ---- comments ---- */

/* That of "it's" opens nothing. */
static bool opens_quote(const char *text, const char *at)
{
	const bool is_quote = *at == '"' || *at == '\'';
	return is_quote && (at == text || !isalnum((uint8_t)at[-1]));
}

static bool opens_line_comment(const char *at, bool in_path)
{
	if (*at == '#')
		return true;
	return *at == '/' && at[1] == '/' && !in_path;
}

/* Blanks out the comments: the scanner of libconfuse counts lines wrongly behind them. Returns the line in which one begins that does not
 * end, else 0. */
static uint32_t uncomment(char *text)
{
	enum { PLAIN, LINE_COMMENT, BLOCK_COMMENT, QUOTED } mode = PLAIN;
	uint32_t line = 1;
	uint32_t comment_line = 0;
	char quote = 0;
	/* In a word with / or : in it. The two slashes of tcp://HOST and /srv//data begin no comment. */
	bool in_path = false;

	for (char *at = text, *end; *at; at = end) {
		end = at + 1;
		if (mode == PLAIN && strncmp(at, "\xc2\xa0", 2) == 0) /* a blank that does not break: from a web page */
			at[0] = at[1] = ' ';
		line += *at == '\n';

		if (strchr(" \t\n=,{", *at))
			in_path = false;
		else if (!in_path)
			in_path = at > text && strchr("/:", at[-1]);

		if (mode == PLAIN && opens_quote(text, at)) {
			mode = QUOTED;
			quote = *at;
		} else if (mode == PLAIN && opens_line_comment(at, in_path)) {
			mode = LINE_COMMENT;
		} else if (mode == PLAIN && *at == '/' && at[1] == '*') {
			mode = BLOCK_COMMENT;
			comment_line = line;
			at[0] = at[1] = ' '; /* so that this star cannot end it */
			end++;
			continue;
		} else if (mode == QUOTED && *at == '\\' && at[1]) {
			line += at[1] == '\n';
			end++;
		} else if (mode == QUOTED && *at == quote) {
			mode = PLAIN;
		} else if (mode == LINE_COMMENT && *at == '\n') {
			mode = PLAIN;
		} else if (mode == BLOCK_COMMENT && *at == '*' && at[1] == '/') {
			mode = PLAIN;
			at[0] = at[1] = ' ';
			end++;
			continue;
		}

		if ((mode == LINE_COMMENT || mode == BLOCK_COMMENT) && *at != '\n')
			*at = ' ';
	}
	return mode == BLOCK_COMMENT ? comment_line : 0;
}

/* ---- lines ---- */

struct writer {
	struct config *config;
	uint32_t line, list_lines[CONFIG_KEYS_MAX];
	const char *next; /* the lines behind this one */
	struct buf out;
	char quote;    /* a quoted text goes on from the line before */
	int depth;     /* a list goes on */
	bool brackets; /* it is in [] */
	bool dashes;   /* it has a line for each item, with a dash in front */
};

static void put(struct writer *w, const char *text, size_t len)
{
	buf_append(&w->out, text, len);
}

/* Copies the rest of a line, and remembers what it leaves open. */
static void put_rest(struct writer *w, char *at)
{
	char *last = at + strlen(at);
	while (last > at && (last[-1] == ' ' || last[-1] == '\t'))
		last--;
	const bool ends_in_bracket = last > at && last[-1] == ']';
	if (w->brackets && !w->quote && ends_in_bracket) {
		last[-1] = '}';
		w->brackets = false;
	}

	for (const char *c = at; *c; c++) {
		if (w->quote && *c == '\\' && c[1])
			c++;
		else if (w->quote)
			w->quote = *c == w->quote ? 0 : w->quote;
		else if (opens_quote(at, c))
			w->quote = *c;
		else
			w->depth += (*c == '{') - (*c == '}');
	}

	put(w, at, strlen(at));
}

/* A text with blanks in it, in quotes that libconfuse understands. */
static void put_quoted(struct writer *w, const char *at, size_t len)
{
	static const char *const typographic[] = { "\xe2\x80\x9c", "\xe2\x80\x9d", "\xe2\x80\x9e" };
	for (size_t i = 0; i < COUNT_OF(typographic); i++) {
		if (len >= 3 && memcmp(at, typographic[i], 3) == 0) {
			at += 3;
			len -= 3;
		}
		if (len >= 3 && memcmp(at + len - 3, typographic[i], 3) == 0)
			len -= 3;
	}

	put(w, "\"", 1);
	for (size_t i = 0; i < len; i++) {
		if (at[i] == '\\' || at[i] == '"')
			put(w, "\\", 1);
		put(w, at + i, 1);
	}
	put(w, "\"", 1);
}

/* Does the name of a setting stand in front of the = at index `sign`? A name at the start of the value does not count. */
static bool follows_key(const char *value, size_t sign)
{
	size_t end = sign;
	while (end > 0 && (value[end - 1] == ' ' || value[end - 1] == '\t'))
		end--;

	size_t begin = end;
	while (begin > 0 && (isalnum((uint8_t)value[begin - 1]) || value[begin - 1] == '_'))
		begin--;
	if (begin == end || begin == 0)
		return false;

	char name[64];
	const bool fits = snprintf(name, sizeof name, "%.*s", (int)(end - begin), value + begin) < (int)sizeof name;
	return fits && config_key_find(name);
}

/* Is it libconfuse's own form: in quotes or {}, or with further settings behind it in the same line? */
static bool is_formal(const char *value, size_t len)
{
	for (size_t i = 0; i < len; i++) {
		if (opens_quote(value, value + i) || (i == 0 && value[0] == '{'))
			return true;
		if (value[i] == '=' && follows_key(value, i))
			return true;
	}
	return false;
}

/* The lines behind this one, from their first character that is not blank. */
static const char *text_ahead(const struct writer *w)
{
	return w->next ? w->next + strspn(w->next, " \t\n") : "";
}

/* Does the value that is missing here stand in the next lines? Else it is empty. */
static bool goes_on(const struct writer *w)
{
	const char first = text_ahead(w)[0];
	const bool is_quote = first == '"' || first == '\'';
	return is_quote || first == '{' || first == '[';
}

/* Writes items that are separated by blanks or commas as a list in {}. */
static void put_items(struct writer *w, const char *value, size_t len)
{
	put(w, "{", 1);
	size_t at = 0;
	while (at < len) {
		const size_t size = strcspn(value + at, " \t,");
		if (memchr(value + at, '=', size))
			put_quoted(w, value + at, size);
		else
			put(w, value + at, size);
		put(w, ",", 1);
		at += size + strspn(value + at + size, " \t,");
	}
	put(w, "}", 1);
}

static void put_value(struct writer *w, const struct config_key *k, char *value)
{
	size_t len = strlen(value);
	while (len > 0 && isspace((uint8_t)value[len - 1]))
		len--;

	const bool list = k->type == CONFIG_LIST;
	const bool has_separator = strcspn(value, " \t,") < len;
	if (list && value[0] == '[') {
		value[0] = '{';
		w->brackets = true;
	}

	if (len == 0 && list && strncmp(text_ahead(w), "- ", 2) == 0) {
		put(w, "{", 1);
		w->dashes = true;
	} else if (len == 0 && !goes_on(w)) {
		put(w, "\"\"", 2);
	} else if (len == 0 || is_formal(value, len)) {
		put_rest(w, value);
	} else if (list && has_separator) {
		put_items(w, value, len);
	} else if (strcspn(value, " \t,+=(){}'\"\\\xe2") < len) { /* 0xe2 begins a typographic quote */
		put_quoted(w, value, len);
	} else {
		put_rest(w, value);
	}
}

/* The setting that a word means: also with other capitals, and with - for _. It is written as it should be. */
static const struct config_key *find_word(char *at, size_t len)
{
	char name[64];
	if (len >= sizeof name)
		return NULL;

	for (size_t i = 0; i < len; i++)
		name[i] = at[i] == '-' ? '_' : (char)tolower((uint8_t)at[i]);
	name[len] = '\0';

	const struct config_key *k = config_key_find(name);
	if (k)
		memcpy(at, name, len);
	return k;
}

/* Is this a key of an earlier version? Then it is told, and the line is left out. */
static bool is_retired(const struct writer *w, const char *word, size_t len)
{
	const struct config_retired *r = w->config->retired;
	while (r->name && (strncmp(r->name, word, len) != 0 || r->name[len] != '\0'))
		r++;
	if (r->name)
		config_warn(w->config, "%s:%u: %s has no effect any more: %s",
			    w->config->file, w->line, r->name, r->instead);
	return r->name != NULL;
}

static void put_line(struct writer *w, char *line)
{
	char *word = line + strspn(line, " \t");
	size_t len = strspn(word, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-");

	if (w->dashes && strncmp(word, "- ", 2) == 0) {
		if (isalnum((uint8_t)word[2]) && strchr(word, '='))
			put_quoted(w, word + 2, strcspn(word + 2, " \t"));
		else
			put_rest(w, word + 2);
		put(w, ",", 1);
		return;
	}
	if (w->dashes && word[0]) {
		put(w, "}", 1);
		w->dashes = false;
	}

	const bool at_top_level = !w->quote && w->depth == 0;
	if (word[0] == ';' && at_top_level)
		return; /* a comment, as in other files of this kind */

	char *sign = word + len + strspn(word + len, " \t");
	const bool assigns = *sign == '=' || *sign == ':';
	const bool in_value = w->quote || w->depth > 0;
	const struct config_key *k = assigns && !in_value ? find_word(word, len) : NULL;
	const bool is_unknown_key = !k && at_top_level && assigns;
	if (is_unknown_key && is_retired(w, word, len))
		return;
	if (!k) {
		put_rest(w, line);
		return;
	}

	if (k->type == CONFIG_LIST) {
		uint32_t *set_in = &w->list_lines[k - config_keys];
		if (*set_in)
			config_warn(w->config,
				    "%s:%u: %s is set again, so line %u is ignored; "
				    "to use both values, write {\"FIRST\", \"SECOND\"}",
				    w->config->file, w->line, k->name, *set_in);
		*set_in = w->line;
	}

	*sign = '=';
	char *value = sign + 1 + strspn(sign + 1, " \t");
	put(w, line, (size_t)(value - line));
	put_value(w, k, value);
}

static void put_lines(struct writer *w, char *text)
{
	for (char *line = text, *next; line; line = next) {
		next = strchr(line, '\n');
		if (next)
			*next++ = '\0';
		w->line++;
		w->next = next;
		put_line(w, line);
		put(w, "\n", next ? 1 : 0);
	}

	put(w, "}", w->dashes ? 1 : 0);
	put(w, "", 1);
}

/* ---- libconfuse ---- */

/* Its callbacks get no context of ours. So each parse carries a hidden option whose storage is the first member of
 * this struct: callbacks find it by name. The name cannot be written unquoted in a file. */
struct parse {
	long hidden;
	struct config *config;
	char *text; /* CONFIG_TEXT bytes: the first error */
};
#define HIDDEN "\x01parse"

static struct parse *parse_of(cfg_t *cfg)
{
	cfg_opt_t *opt = cfg_getopt(cfg, HIDDEN);
	ENSURE(opt != NULL && opt->simple_value.number != NULL);
	return CONTAINER_OF(opt->simple_value.number, struct parse, hidden);
}

/* Behind "no such option 'WORD'" comes which one may be meant. */
static void name_nearest(char text[CONFIG_TEXT], const char *what)
{
	char word[64] = "", name[64];
	if (sscanf(what, "no such option '%63[^']'", word) != 1)
		return;

	for (size_t i = 0; i < sizeof word; i++)
		name[i] = word[i] == '-' ? '_' : (char)tolower((uint8_t)word[i]);
	const struct config_key *near = config_key_nearest(name);

	size_t len = strlen(text);
	if (word[0] == '[')
		(void)snprintf(text + len, CONFIG_TEXT - len, ": this file has no sections; remove the line");
	else if (near)
		(void)snprintf(text + len, CONFIG_TEXT - len, "; did you mean %s?", near->name);
	else
		(void)snprintf(text + len, CONFIG_TEXT - len, "; hillockd --print-config lists all settings");
}

PRINTF_LIKE(2, 0) static void on_error(cfg_t *cfg, const char *format, va_list args)
{
	struct parse *p = parse_of(cfg);
	if (p->text[0] != '\0')
		return;

	int used = snprintf(p->text, CONFIG_TEXT, "%s:%d: ", p->config->file, cfg->line);
	if (used <= 0 || used >= CONFIG_TEXT)
		return;
	(void)vsnprintf(p->text + used, (size_t)(CONFIG_TEXT - used), format, args);
	name_nearest(p->text, p->text + used);
}

/* Runs behind each assignment: remembers the line for later errors. */
static int on_value(cfg_t *cfg, cfg_opt_t *opt)
{
	struct config *c = parse_of(cfg)->config;
	const struct config_key *k = config_key_find(opt->name);
	ENSURE(k != NULL);

	uint32_t *line = config_line(c, k);
	if (*line != 0 && k->type != CONFIG_LIST) {
		cfg_error(cfg, "%s is set twice, first in line %u", k->name, *line);
		return -1;
	}
	*line = (uint32_t)cfg->line;
	return 0;
}

static enum err take_values(struct config *c, cfg_t *cfg, char text[CONFIG_TEXT])
{
	for (uint32_t index = 0; index < config_key_count; index++) {
		const struct config_key *k = &config_keys[index];
		/* on_value does not hear of an empty list. */
		if (c->lines[index] == 0 && !(cfg_getopt(cfg, k->name)->flags & CFGF_MODIFIED))
			continue;

		char why[256] = "at least one value is needed";
		unsigned count = cfg_size(cfg, k->name);
		const bool may_be_empty = k->type == CONFIG_LIST && !k->def_text[0];
		enum err e = count > 0 || may_be_empty ? ERR_OK : ERR_INVALID_INPUT;
		if (k->type == CONFIG_LIST)
			config_list_clear(c, k);
		for (unsigned i = 0; i < count && e == ERR_OK; i++)
			e = config_take(c, k, cfg_getnstr(cfg, k->name, i), why);
		if (e != ERR_OK) {
			config_variables_explain(c, k, why);
			config_place(c, k, why, text);
			return e;
		}
	}
	return ERR_OK;
}

static enum err parse(struct config *c, cfg_opt_t *opts, const char *content, char text[CONFIG_TEXT])
{
	cfg_t *cfg = cfg_init(opts, CFGF_NONE);
	ENSURE(cfg != NULL);
	(void)cfg_set_error_function(cfg, on_error);

	enum err e = ERR_INVALID_INPUT;
	if (cfg_parse_buf(cfg, content) == CFG_SUCCESS)
		e = take_values(c, cfg, text);
	else if (text[0] == '\0')
		(void)snprintf(text, CONFIG_TEXT, "%s: syntax error", c->file);

	(void)cfg_free(cfg);
	return e;
}

static enum err read_text(struct config *c, char *content, char text[CONFIG_TEXT])
{
	const uint32_t open_line = uncomment(content);
	if (open_line > 0) {
		(void)snprintf(text, CONFIG_TEXT, "%s:%u: the comment that starts here is not closed", c->file, open_line);
		return ERR_INVALID_INPUT;
	}

	struct parse state = { .config = c, .text = text };
	cfg_opt_t opts[CONFIG_KEYS_MAX + 2]; /* with the hidden option and the end */
	uint32_t index = 0;
	for (; index < config_key_count; index++) {
		cfg_opt_t one = CFG_STR(NULL, NULL, CFGF_NODEFAULT);
		cfg_opt_t list = CFG_STR_LIST(NULL, NULL, CFGF_NODEFAULT);
		opts[index] = config_keys[index].type == CONFIG_LIST ? list : one;
		opts[index].name = config_keys[index].name;
		opts[index].validcb = on_value;
	}
	opts[index++] = (cfg_opt_t)CFG_SIMPLE_INT(HIDDEN, &state.hidden);
	opts[index] = (cfg_opt_t)CFG_END();

	struct writer w = { .config = c };
	put_lines(&w, content);
	config_variables_find(c, (const char *)w.out.data);
	enum err e = parse(c, opts, (const char *)w.out.data, text);
	buf_free(&w.out);
	return e;
}

enum err config_read(struct config *c, const char *file, struct span content, char text[CONFIG_TEXT])
{
	ENSURE(file != NULL);
	text[0] = '\0';
	memset(c->lines, 0, sizeof c->lines);
	c->file = file;

	struct buf plain = { NULL, 0, 0 };
	enum err e = ERR_INVALID_INPUT;
	if (content.len <= CONFIG_FILE_BYTES_MAX && to_text(content, &plain))
		e = read_text(c, (char *)plain.data, text);
	else
		(void)snprintf(text, CONFIG_TEXT, "%s: not a text file of at most 1MiB", file);
	buf_free(&plain);
	return e;
}
