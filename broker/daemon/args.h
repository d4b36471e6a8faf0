/* broker/daemon/args.h: the command line of hillockd. */
#pragma once

#include "broker/settings/config.h"

/* An interface: scripts and docs/operate/start-and-stop.md rely on it. */
enum exit_code {
	EXIT_GOOD = 0,
	EXIT_USAGE = 1,   /* the command line, the configuration or an address to listen on */
	EXIT_DATA = 2,    /* the data directory was refused: locked, foreign, damaged, unreadable */
	EXIT_STORAGE = 3, /* storage failed while running, or the disk is full at the start: nothing unsynced was confirmed; start it again */
};

struct args {
	struct config config;
	bool check_config, print_metrics, print_config, accept_loss, blobs;
	const char *command, *dir; /* such as "fsck", and its directory or URL; NULL = run the broker */
	int argc;
	char **argv; /* borrowed */
};

/* Reads the command line, the config file it names, and the environment. True: go on. False: everything is said; exit with *code. Free with
 * args_free in both cases. */
bool args_parse(struct args *args, int argc, char **argv, int *code) MUST_CHECK;
void args_free(struct args *args);
/* The settings as another start would find them: the same command line, and the file as it is now. ERR_IO: the file cannot be read; another
 * error: that start would be refused. text says why. Free with args_free in any case. */
enum err args_again(const struct args *now, struct args *out, char text[CONFIG_TEXT]) MUST_CHECK;
