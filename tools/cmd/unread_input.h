/* tools/cmd/unread_input.h: notices input that was meant as a payload, without taking a byte of it. A `while read` loop needs it all. */
#pragma once

/* Warns if standard input has bytes for this command now. It never waits, because a caller may keep an empty pipe open. So call it once
 * the broker has answered, which gives a writer some time. */
void unread_input_warn(void);
