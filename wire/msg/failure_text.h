/* wire/msg/failure_text.h: the optional details at the end of a failure's text. In the flow: worker -> broker -> LISTS AND DISPLAYS.
 *
 * 1. A worker may follow its message with FAILURE_DETAILS, the exception's class, a newline and a traceback.
 * 2. The broker stores the text whole. Lists show only the message, so that equal causes are counted together.
 * 3. Results and answers have the details only for a client that asks for them, because released programs compare the text.
 * 4. The broker finds the log lines of a failure through its text, so it stores FAILURE_NO_TEXT for a failure that has only log lines. */
#pragma once

#include "later.h"

#define FAILURE_DETAILS "\n\nException class: "
#define FAILURE_NO_TEXT "\n\xe2\x80\xa6" /* a shortened separator: in every version its message is empty */

/* The message without the details. The text may have been shortened with an ellipsis in the middle of the separator. */
static inline struct span failure_message(struct span text)
{
	static const char ellipsis[] = "\xe2\x80\xa6";
	size_t end = text.len, mark = strlen(FAILURE_DETAILS);
	bool shortened = end >= 3 && memcmp(text.data + end - 3, ellipsis, 3) == 0;
	end -= shortened ? 3 : 0;
	for (size_t at = 0; at < end; at++)
		if (text.data[at] == '\n' && (shortened || end - at >= mark) &&
		    memcmp(text.data + at, FAILURE_DETAILS, MIN_OF(end - at, mark)) == 0)
			return span_of(text.data, at);
	return text;
}

/* Copies a text of at most `room` bytes, which must be 3 or more. A longer one is cut between two characters and ends with an ellipsis.
 * Returns the size of the copy, which has no terminating zero. */
static inline size_t text_shorten(char *out, size_t room, struct span text)
{
	static const char more[] = "\xe2\x80\xa6";
	size_t size = MIN_OF(text.len, room);
	if (size < text.len)
		for (size = room - (sizeof more - 1); size > 0 && (text.data[size] & 0xc0) == 0x80;)
			size--;
	if (size > 0)
		memcpy(out, text.data, size);
	if (size == text.len)
		return size;
	memcpy(out + size, more, sizeof more - 1);
	return size + sizeof more - 1;
}

/* What a client gets of a stored text. */
static inline struct span failure_shown(struct span text, bool details)
{
	return details && !span_eq(text, span_str(FAILURE_NO_TEXT)) ? text : failure_message(text);
}
