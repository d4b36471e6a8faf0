/* tools/cmd/gateway.c: `hillock gateway`. tools/gateway does the work, in a program of its own: the libraries of HTTP would slow down the
 * start of every other command. main.c goes there. */
#include "commands.h"

static const struct option options[] = {
	{ "listen", OPTION_LIST, 0, "URL", "http://127.0.0.1:4336", 0, 0, "where to answer: http://HOST:PORT; repeatable" },
	{ "body-max", OPTION_SIZE, 0, "SIZE", "16M", 1024, 1u << 30, "the largest body that is held in memory; payloads go on as a stream" },
	{ "patience", OPTION_DURATION, 0, "D", "10s", 100, 3600000, "how long a sender may take for a head, and for each 16 KiB of a body" },
	{ 0 },
};

const struct command gateway_command = {
	"gateway", NULL, "", 0, 0, "serves the HTTP API, RXON workers and the console",
	"Runs until it is stopped. It has no rights of its own: each request acts with the token that it brings.",
	"hillock gateway --listen http://127.0.0.1:4336\tthen open that address in a browser", options, NULL,
};
