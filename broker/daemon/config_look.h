/* broker/daemon/config_look.h: what the settings name outside of their file: is it there, and good? For --check-config; it changes
 * nothing. */
#pragma once

#include "broker/settings/config.h"

/* Looks at certificates, keys, lists, credentials, the data directory and those of sockets. Started by root, the process first becomes for
 * good the user that the broker will run as: `user`, or else whose the data directory is.
 * ERR_OK, or text for what a start would refuse. What may still come, or is to come to an end soon, goes to c->warnings. */
enum err config_look(struct config *c, char text[CONFIG_TEXT]) MUST_CHECK;
/* Runs --check-config: settles the settings, looks at them, and prints the result. Returns the exit code. */
int config_look_report(struct config *c);

/* Warns where the file system is too small for a log of these settings, so that no task would ever be taken. */
void config_look_disk(struct config *c);
