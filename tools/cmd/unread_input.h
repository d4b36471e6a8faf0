/* tools/cmd/unread_input.h: notices input that was meant as a payload, without taking a byte of it. A `while read` loop needs it all. */
#pragma once

/* Call it if the command line gives no payload. Warns if standard input is a pipe or a file with something for this command. */
void unread_input_warn(void);
