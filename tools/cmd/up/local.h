/* tools/cmd/up/local.h: servers on this machine that live as long as a command does, for `hillock up` and `hillock cluster try`.
 *
 * Each has NAME.log and NAME.pid in the command's directory. It ends with this process, however that ends. */
#pragma once

#include <sys/types.h>

#include "tools/cmd/backup/copy.h"

enum { LOOK_MS = 50 };

struct path { char text[PATH_MAX + 32]; };
struct local { const char *dir, *name; pid_t pid; int status; };

struct path path_of(const char *dir, const char *name, const char *end);
bool path_write(struct path path, const char *format, ...) PRINTF_LIKE(2, 3); /* false after a message */
bool path_read(struct path path, char word[128]);
bool port_is_free(unsigned port);
/* Picks a free port on loopback, and returns a socket that holds it. A server can listen there, but until the socket is closed the kernel
 * gives the port to no program that asks for just any port. If none can be held, it returns -1 and *port is 0. */
int port_hold_any(unsigned *port);

/* argv[0] is a program of ours. False after a message. */
bool local_start(struct local *l, const char *const argv[]);
bool local_ended(struct local *l);         /* since the last call: see status */
bool local_lingers(const struct local *l); /* the one of a command that was killed is still stopping */
void locals_stop(struct local *l, size_t count);
/* Waits. False: the descriptor of cli_stop_fd says that it is over. */
bool goes_on(int stop, int ms);
