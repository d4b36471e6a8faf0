/* broker/refusals/refusals.c: see refusals.h. */
#include "refusals.h"

#define NAME(name) #name,
static const char *const names[REFUSED_OTHER + 1] = { REFUSAL_NAMES(NAME, NAME) "other" };

const char *refusal_name(enum refusal cause)
{
	return names[cause];
}

static bool is_in_setting_name(uint8_t byte)
{
	return (byte >= 'a' && byte <= 'z') || byte == '_';
}

static enum refusal setting_called(struct span word)
{
	if (!memchr(word.data, '_', word.len))
		return REFUSED_OTHER;

	for (size_t i = 0; i < REFUSED_OTHER; i++)
		if (span_eq(word, span_str(names[i])))
			return (enum refusal)i;
	return REFUSED_OTHER;
}

/* A name that a client has chosen must not count. Such names stand before the setting, and usually in quotes. */
static enum refusal last_setting_in(struct span text)
{
	for (size_t end = text.len; end > 0 && text.data[end - 1] != '"';) {
		size_t start = end;
		while (start > 0 && is_in_setting_name(text.data[start - 1]))
			start--;

		const enum refusal cause = start < end ? setting_called(span_sub(text, start, end - start)) : REFUSED_OTHER;
		if (cause != REFUSED_OTHER)
			return cause;
		end = start < end ? start : end - 1;
	}
	return REFUSED_OTHER;
}

enum refusal refusal_named(enum err code, struct span text)
{
	if (code == ERR_DISK_FULL)
		return REFUSED_disk;
	if (code == ERR_QUEUE_FULL) /* the inbox of one task can be full too */
		return text.len > 0 && memmem(text.data, text.len, "queue", strlen("queue")) ? REFUSED_queue_length_max : REFUSED_OTHER;
	if (code == ERR_RESOURCE_EXHAUSTED || code == ERR_TOO_BIG)
		return last_setting_in(text);
	return REFUSED_NOT_AT_A_LIMIT;
}

uint64_t refusals_add(struct refusals *all, enum refusal cause, uint64_t count, uint64_t now_ms)
{
	struct refusal_count *r = &all->of[cause];
	r->total += count;
	r->recent_until_ms = now_ms + REFUSAL_RECENT_MS;
	if (now_ms < r->next_line_ms)
		return 0;

	const uint64_t unlogged = r->total - r->logged_total;
	r->logged_total = r->total;
	r->next_line_ms = now_ms + REFUSAL_LINE_MS;
	return unlogged;
}
