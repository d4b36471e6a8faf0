/* broker/daemon/log_lines.c: event lines for the operator: formats, escapes, limits.
 *
 * In the flow: beside it. Nothing here may fail, wait or change what the broker does.
 *
 * Invariants
 *  1. One call writes at most one line, and the line holds no byte below 0x20 but its end.
 *  2. An event above its budget costs a table look-up and nothing else.
 *  3. What was held back is never forgotten: it is added to the next line of the same event. */
#include "log_lines.h"

#include "wire/base/log_json.h"

struct line {
	char data[NOTE_LINE_BYTES];
	size_t len;
};

static void line_put(struct line *l, const char *text, size_t len)
{
	size_t room = sizeof l->data - 1 - l->len; /* the last byte is for the line end */
	len = MIN_OF(len, room);
	memcpy(l->data + l->len, text, len);
	l->len += len;
}

static void line_str(struct line *l, const char *text)
{
	line_put(l, text, strlen(text));
}

static void line_u64(struct line *l, uint64_t value)
{
	char digits[24];
	(void)snprintf(digits, sizeof digits, "%llu", (unsigned long long)value);
	line_str(l, digits);
}

static bool plain(uint8_t c)
{
	return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') ||
	       (c != 0 && strchr("._:/@+-*[]", c) != NULL);
}

size_t note_escape(struct span text, char *out, size_t size)
{
	ENSURE(size >= 16);
	size_t used = 0;
	bool quote = text.len == 0 || text.len > NOTE_TEXT_BYTES;
	for (size_t i = 0; i < text.len && !quote; i++)
		quote = !plain(text.data[i]);
	if (!quote && text.len < size) {
		memcpy(out, text.data, text.len);
		out[text.len] = '\0';
		return text.len;
	}
	out[used++] = '"';
	size_t i = 0;
	/* 10 = one escape, the dots, the quote, the zero. */
	for (; i < text.len && i < NOTE_TEXT_BYTES && used + 10 <= size; i++) {
		uint8_t c = text.data[i];
		if (c == '"' || c == '\\') {
			out[used++] = '\\';
			out[used++] = (char)c;
		} else if (c >= 0x20 && c < 0x7f) {
			out[used++] = (char)c;
		} else {
			static const char hex[] = "0123456789abcdef";
			out[used++] = '\\';
			out[used++] = 'x';
			out[used++] = hex[c >> 4];
			out[used++] = hex[c & 15];
		}
	}
	if (i < text.len) {
		memcpy(out + used, "...", 3);
		used += 3;
	}
	out[used++] = '"';
	out[used] = '\0';
	return used;
}

/* The budget of an event, or NULL where the table is full: such an event is not limited. The number of events is fixed by
 * the source, so a full table is our own fault and costs lines, not correctness. */
static struct note_site *site_of(struct note *n, const char *module, const char *event)
{
	size_t start = ((uintptr_t)event >> 3) % NOTE_SITES;
	for (size_t step = 0; step < NOTE_SITES; step++) {
		struct note_site *site = &n->sites[(start + step) % NOTE_SITES];
		if (site->event == event && site->module == module)
			return site;
		if (!site->event) {
			site->event = event;
			site->module = module;
			return site;
		}
	}
	return NULL;
}

/* True when the line may be written; *held_back is what to own up to. */
static bool site_allows(struct note_site *site, uint64_t now_ms, uint64_t *held_back)
{
	*held_back = 0;
	if (!site)
		return true;
	/* A clock that jumps back starts a new interval rather than silencing the event. */
	if (site->count == 0 || now_ms < site->interval_start_ms ||
	    now_ms - site->interval_start_ms >= NOTE_INTERVAL_MS) {
		site->interval_start_ms = now_ms;
		site->count = 0;
	}
	if (site->count >= NOTE_BURST) {
		site->held_back++;
		return false;
	}
	site->count++;
	*held_back = site->held_back;
	site->held_back = 0;
	return true;
}

void note_init(struct note *n, const struct note_config *config)
{
	ENSURE(config->write && config->wall_ms);
	*n = (struct note){ .config = *config };
}

/* What every line begins with, and the number of earlier lines that it has to report as held back. */
struct head {
	enum note_level level;
	const char *module, *event;
	uint64_t now_ms, held_back;
};

/* False where the line is dropped: level or budget. */
static bool admit(struct note *n, struct head *h)
{
	if (!n || h->level > n->config.level)
		return false;
	ENSURE(h->level < NOTE_LEVELS);
	h->now_ms = n->config.wall_ms(n->config.ctx);
	return site_allows(site_of(n, h->module, h->event), h->now_ms, &h->held_back);
}

/* The field "text" is the message. Without one, the module and the event are. */
static void write_json(struct note *n, const struct head *h, const struct note_field *fields, size_t count)
{
	struct log_json l;
	char title[128];
	(void)snprintf(title, sizeof title, "%s %s", h->module, h->event);
	struct span message = span_str(title);
	for (size_t i = 0; i < count; i++)
		if (strcmp(fields[i].key, "text") == 0)
			message = fields[i].text;
	log_json_begin(&l, h->now_ms, note_level_names[h->level], h->module, h->event, message);
	if (h->held_back > 0)
		log_json_number(&l, span_str("held_back"), h->held_back);
	for (size_t i = 0; i < count; i++) {
		if (fields[i].type == NOTE_IS_NUMBER)
			log_json_number(&l, span_str(fields[i].key), fields[i].number);
		else if (strcmp(fields[i].key, "text") != 0)
			log_json_text(&l, span_str(fields[i].key), fields[i].text);
	}
	log_json_end(&l);
	n->config.write(n->config.ctx, l.data, l.len);
}

enum { FIELDS_MAX = 12, KEY_BYTES = 24 };

struct parsed {
	struct note_field fields[FIELDS_MAX];
	char keys[FIELDS_MAX][KEY_BYTES];
	size_t count;
};

static bool is_one_of(const char *key, const char *const *keys)
{
	while (*keys && strcmp(*keys, key) != 0)
		keys++;
	return *keys != NULL;
}

/* Splits "key=value key=value". Returns false if the text has any other form, or a key twice. */
static bool parse_fields(const char *text, struct parsed *out)
{
	/* These hold free text, which may come from a peer. They take the rest of the line, so that it cannot add a field. */
	static const char *const free_text[] = { "text", "why", "error", "pattern", NULL };
	/* These are strings even if they consist of digits. */
	static const char *const names[] = { "client", "name", "node", "queue", "blob", NULL };
	for (out->count = 0; *text; out->count++) {
		size_t key_len = strspn(text, "abcdefghijklmnopqrstuvwxyz_");
		if (key_len == 0 || key_len >= KEY_BYTES || text[key_len] != '=' || out->count == FIELDS_MAX)
			return false;
		char *key = out->keys[out->count];
		(void)snprintf(key, KEY_BYTES, "%.*s", (int)key_len, text);
		for (size_t i = 0; i < out->count; i++)
			if (strcmp(out->keys[i], key) == 0)
				return false;
		const char *value = text + key_len + 1;
		bool rest = is_one_of(key, free_text);
		size_t len = strcspn(value, rest ? "" : " ");
		bool number = !rest && !is_one_of(key, names) && len > 0 && len < 20 && strspn(value, "0123456789") == len;
		out->fields[out->count] = number ? NOTE_U64(key, strtoull(value, NULL, 10)) : NOTE_SPAN(key, span_of(value, len));
		text = value + len + (value[len] == ' ');
	}
	return true;
}

static void line_begin(struct line *l, const struct head *h)
{
	char time[LOG_TIME_BYTES];
	log_time(h->now_ms, time);
	line_str(l, time);
	line_str(l, " ");
	line_str(l, note_level_names[h->level]);
	line_str(l, " ");
	line_str(l, h->module);
	line_str(l, " ");
	line_str(l, h->event);
}

static void line_end(struct line *l, struct note *n, uint64_t held_back)
{
	if (held_back > 0) {
		line_str(l, " held_back=");
		line_u64(l, held_back);
	}
	l->data[l->len++] = '\n';
	n->config.write(n->config.ctx, l->data, l->len);
}

void note_event(struct note *n, enum note_level level, const char *module, const char *event,
		const struct note_field *fields, size_t field_count)
{
	struct line l = { .len = 0 };
	struct head h = { .level = level, .module = module, .event = event };
	if (!admit(n, &h))
		return;
	if (n->config.json) {
		write_json(n, &h, fields, field_count);
		return;
	}
	line_begin(&l, &h);
	for (size_t i = 0; i < field_count; i++) {
		char text[2 * NOTE_TEXT_BYTES];
		line_str(&l, " ");
		line_str(&l, fields[i].key);
		line_str(&l, "=");
		if (fields[i].type == NOTE_IS_NUMBER)
			line_u64(&l, fields[i].number);
		else
			line_put(&l, text, note_escape(fields[i].text, text, sizeof text));
	}
	line_end(&l, n, h.held_back);
}

void note_line(struct note *n, enum note_level level, const char *module, const char *event, const char *text)
{
	struct line l = { .len = 0 };
	struct head h = { .level = level, .module = module, .event = event };
	if (!admit(n, &h))
		return;
	if (n->config.json) {
		struct parsed parsed;
		if (parse_fields(text ? text : "", &parsed))
			write_json(n, &h, parsed.fields, parsed.count);
		else
			write_json(n, &h, &NOTE_STR("text", text), 1);
		return;
	}
	line_begin(&l, &h);
	if (text && text[0] != '\0')
		line_str(&l, " ");
	for (; text && *text; text++)
		line_put(&l, (uint8_t)*text < 0x20 || *text == 0x7f ? "?" : text, 1);
	line_end(&l, n, h.held_back);
}
