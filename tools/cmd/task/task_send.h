/* tools/cmd/task/task_send.h: sends a message to a task, for `hillock task send` and for the
 * gateway. */
#pragma once

#include "tools/cmd/cli.h"

#define SEND_BY_KEY_OPTIONS                                                                        \
	{ "type", OPTION_TEXT, 0, "TYPE",                                                          \
	  NULL,   0,           0, "The type of the task, if you name it by a key" },               \
	    { "key", OPTION_TEXT, 'k', "KEY",                                                      \
	      NULL,  0,           0,   "The idempotency key with which the task was submitted" },  \
	    { "unique", OPTION_TEXT, 0, "KEY", NULL, 0, 0, "The unique key of the open task" },    \
	    { "queue", OPTION_TEXT, 'q', "QUEUE",                                                  \
	      NULL,    0,           0,   "The queue of that unique key. Default: the type" },      \
	{                                                                                          \
		"principal", OPTION_TEXT, 0, "NAME", NULL, 0, 0,                                   \
		    "The principal that submitted it with that key. Default: you"                  \
	}

struct task_message {
	uint64_t task; /* 0: the next five name it. Set by task_send */
	const char *type, *key, *unique, *queue, *principal;
	const char *topic;
	const char *message_key;    /* NULL: a random one */
	struct hlk_payload payload; /* inline or a blob */
	char warning[256];          /* set by task_send */
};

/* Repeats the request if the connection is lost. Returns a code of the library, and sets the
 * client's last error. */
int task_send(struct hlk *c, struct task_message *m) MUST_CHECK;
json_t *task_sent_json(const struct task_message *m);
