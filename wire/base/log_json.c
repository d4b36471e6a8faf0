/* wire/base/log_json.c: see log_json.h. */
#include "log_json.h"

/* Strings end SPARE_BYTES before the buffer does, which leaves space for all punctuation and one number. */
enum { SPARE_BYTES = 128, KEY_BYTES = 64 };

static uint32_t days_of(uint32_t year, uint32_t month)
{
	static const uint8_t days[12] = { 31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31 };
	return days[month] + (month == 1 && year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) ? 1U : 0U);
}

/* Without gmtime_r, which takes a lock. */
void log_time(uint64_t wall_ms, char out[LOG_TIME_BYTES])
{
	const uint64_t day_ms = 86400000, last_day = 2932896; /* 9999-12-31 */
	uint32_t day = (uint32_t)MIN_OF(wall_ms / day_ms, last_day), ms = (uint32_t)(wall_ms % day_ms), months = 1970 * 12;
	for (; day >= days_of(months / 12, months % 12); months++)
		day -= days_of(months / 12, months % 12);
	(void)snprintf(out, LOG_TIME_BYTES, "%04u-%02u-%02uT%02u:%02u:%02u.%03uZ", months / 12 % 10000, months % 12 + 1, day % 31 + 1,
		       ms / 3600000 % 24, ms / 60000 % 60, ms / 1000 % 60, ms % 1000);
}

static void put(struct log_json *l, const char *text)
{
	size_t len = MIN_OF(strlen(text), sizeof l->data - l->len);
	memcpy(l->data + l->len, text, len);
	l->len += len;
}

uint32_t utf8_next(struct span text, size_t *at)
{
	static const uint32_t lowest[] = { 0, 0x80, 0x800, 0x10000 };
	uint32_t c = text.data[(*at)++];
	if (c < 0x80)
		return c;
	size_t more = c >= 0xf0 ? 3 : c >= 0xe0 ? 2 : 1;
	if (c < 0xc0 || c >= 0xf8 || more > text.len - *at)
		return UTF8_REPLACEMENT;
	c &= 0x3fU >> more;
	for (size_t i = 0; i < more; i++) {
		if ((text.data[*at + i] & 0xc0) != 0x80)
			return UTF8_REPLACEMENT;
		c = c << 6 | (text.data[*at + i] & 0x3fU);
	}
	if (c < lowest[more] || c > 0x10ffff || (c >= 0xd800 && c <= 0xdfff))
		return UTF8_REPLACEMENT;
	*at += more;
	return c;
}

static void put_character(struct log_json *l, uint32_t c)
{
	char text[24] = { (char)c };
	if (c == '"' || c == '\\')
		(void)snprintf(text, sizeof text, "\\%c", (int)c);
	else if (c > 0xffff)
		(void)snprintf(text, sizeof text, "\\u%04x\\u%04x", 0xd800 + ((c - 0x10000) >> 10), 0xdc00 + (c & 0x3ff));
	else if (c < 0x20 || c >= 0x7f)
		(void)snprintf(text, sizeof text, "\\u%04x", c);
	put(l, text);
}

/* Takes at most about `most` bytes of the line. */
static void put_string(struct log_json *l, struct span text, size_t most)
{
	size_t at = 0, end = MIN_OF(l->len + most, sizeof l->data - SPARE_BYTES);
	put(l, "\"");
	while (at < text.len && l->len < end)
		put_character(l, utf8_next(text, &at));
	put(l, at < text.len ? "...\"" : "\"");
}

void log_json_begin(struct log_json *l, uint64_t wall_ms, const char *level, const char *module, const char *event, struct span message)
{
	char time[LOG_TIME_BYTES];
	log_time(wall_ms, time);
	const char *const head[][2] = { { "{\"time\":", time }, { ",\"level\":", level }, { ",\"module\":", module }, { ",\"event\":", event } };
	l->len = 0;
	for (size_t i = 0; i < COUNT_OF(head); i++) {
		put(l, head[i][0]);
		put_string(l, span_str(head[i][1]), KEY_BYTES);
	}
	put(l, ",\"message\":");
	put_string(l, message, LOG_JSON_BYTES / 2);
	put(l, ",\"fields\":{");
}

static bool put_key(struct log_json *l, struct span key)
{
	if (l->len + KEY_BYTES > sizeof l->data - SPARE_BYTES)
		return false;
	put(l, l->data[l->len - 1] == '{' ? "" : ",");
	put_string(l, key, KEY_BYTES);
	put(l, ":");
	return true;
}

void log_json_text(struct log_json *l, struct span key, struct span value)
{
	if (put_key(l, key))
		put_string(l, value, LOG_JSON_BYTES / 4);
}

void log_json_number(struct log_json *l, struct span key, uint64_t value)
{
	char digits[24];
	(void)snprintf(digits, sizeof digits, "%llu", (unsigned long long)value);
	if (put_key(l, key))
		put(l, digits);
}

void log_json_end(struct log_json *l)
{
	put(l, "}}\n");
}
