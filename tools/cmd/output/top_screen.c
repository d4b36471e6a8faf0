/* tools/cmd/output/top_screen.c: see top_screen.h. */
#include "top_screen.h"

#include <signal.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include "wire/base/base.h"

static void enter(struct screen *s)
{
	s->keys = tcgetattr(STDIN_FILENO, &s->before) == 0 ? STDIN_FILENO : -1;
	struct termios single = s->before;
	single.c_lflag &= ~(tcflag_t)(ICANON | ECHO);
	single.c_cc[VMIN] = 1;
	(void)tcsetattr(s->keys, TCSANOW, &single);
	(void)fputs("\033[?1049h\033[?25l\033[?7l", stdout); /* the second screen, no cursor, no wrapping */
}

static void leave(const struct screen *s)
{
	(void)fputs("\033[?7h\033[?25h\033[?1049l", stdout);
	(void)fflush(stdout);
	(void)tcsetattr(s->keys, TCSANOW, &s->before);
}

void screen_open(struct screen *s)
{
	static char picture[64 << 10]; /* in one write, so that nothing flickers */
	sigset_t set;
	(void)setvbuf(stdout, picture, _IOFBF, sizeof picture);
	(void)sigemptyset(&set);
	(void)sigaddset(&set, SIGWINCH);
	(void)sigaddset(&set, SIGTSTP);
	(void)sigaddset(&set, SIGQUIT);
	(void)sigprocmask(SIG_BLOCK, &set, NULL);
	s->signals = signalfd(-1, &set, SFD_NONBLOCK | SFD_CLOEXEC);
	ENSURE(s->signals >= 0);
	enter(s);
}

void screen_close(struct screen *s)
{
	leave(s);
	(void)close(s->signals);
}

struct winsize screen_clear(void)
{
	struct winsize size;
	(void)fputs("\033[H\033[J", stdout);
	return ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_row && size.ws_col ? size : (struct winsize){ .ws_row = 24, .ws_col = 80 };
}

char screen_event(struct screen *s)
{
	struct signalfd_siginfo info;
	char key;
	if (read(s->signals, &info, sizeof info) != sizeof info)
		return (char)(read(s->keys, &key, 1) == 1 ? key : 'q');
	if (info.ssi_signo == SIGTSTP) {
		leave(s);
		(void)raise(SIGSTOP);
		enter(s);
	}
	return (char)(info.ssi_signo == SIGQUIT ? 'q' : 0);
}
