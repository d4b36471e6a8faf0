/* wire/base/cause.c: see cause.h. */
#include "cause.h"

const char *reason_name(enum reason reason)
{
	static const char *const names[] = {
#define REASON(NAME, name, ...) [REASON_##NAME] = (name),
#include "reasons.def"
#undef REASON
	};
	return names[reason];
}

struct cause cause_named(const char *reason, const char *subject)
{
	return (struct cause){ span_str(reason), span_str(subject) };
}

struct cause cause_of(enum reason reason, const char *subject)
{
	return cause_named(reason_name(reason), subject);
}

struct cause cause_kept(const struct kept_cause *kept)
{
	return cause_named(kept->reason, kept->subject);
}

bool cause_is(struct cause cause, enum reason reason)
{
	return span_eq(cause.reason, span_str(reason_name(reason)));
}

bool cause_is_valid(struct cause cause)
{
	if (cause.reason.len == 0 || cause.reason.len > CAUSE_REASON_MAX || cause.subject.len > CAUSE_SUBJECT_MAX)
		return false;

	for (size_t i = 0; i < cause.reason.len; i++) {
		const uint8_t byte = cause.reason.data[i];
		const bool is_letter = byte >= 'a' && byte <= 'z';
		const bool is_digit = byte >= '0' && byte <= '9';
		if (!is_letter && !is_digit && byte != '_')
			return false;
	}

	for (size_t i = 0; i < cause.subject.len; i++)
		if (cause.subject.data[i] < ' ' || cause.subject.data[i] == 0x7f)
			return false;
	return true;
}

/* The text may already be in its place. */
static void copy_text(char *out, struct span text)
{
	if (text.len > 0)
		memmove(out, text.data, text.len);
	out[text.len] = '\0';
}

void cause_keep(struct kept_cause *out, struct cause cause)
{
	if (!cause_is_valid(cause))
		cause = no_cause();
	copy_text(out->reason, cause.reason);
	copy_text(out->subject, cause.subject);
}
