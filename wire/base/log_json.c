/* wire/base/log_json.c: see log_json.h. */
#include "log_json.h"

#include "json_escape.h"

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

static void put_span(struct log_json *l, struct span text)
{
	size_t len = MIN_OF(text.len, sizeof l->data - l->len);
	memcpy(l->data + l->len, text.data, len);
	l->len += len;
}

static void put(struct log_json *l, const char *text)
{
	put_span(l, span_of(text, strlen(text)));
}

/* Takes at most about `most` bytes of the line. */
static void put_string(struct log_json *l, struct span text, size_t most)
{
	char scratch[JSON_ESCAPE_BYTES];
	size_t at = 0, end = MIN_OF(l->len + most, sizeof l->data - SPARE_BYTES);
	put(l, "\"");
	while (at < text.len && l->len < end)
		put_span(l, json_escape_next(text, &at, JSON_TO_ASCII, scratch));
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
