/* tools/cmd/output/top_screen.h: a terminal that is drawn anew as a whole, takes single keys, and is left as it was found. */
#pragma once

#include <sys/ioctl.h>
#include <termios.h>

struct screen {
	int keys, signals; /* to poll; keys -1: there are none */
	struct termios before;
};

void screen_open(struct screen *s); /* before anything is printed */
void screen_close(struct screen *s);
/* Begins a picture; fflush(stdout) shows it. Lines that are too long are cut. */
struct winsize screen_clear(void);
/* When a descriptor is readable: the key, else 0. A new picture is due. */
char screen_event(struct screen *s);
