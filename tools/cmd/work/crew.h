/* tools/cmd/work/crew.h: the programs of one `hillock work` or `hillock serve`: a slot for each that may run at a time, and the one
 * place that waits for them, for the broker and for signals. */
#pragma once

#include "clientlib/client/worker/health.h"
#include "tools/cmd/cli.h"
#include "guard.h"
#include "tools/cmd/job.h"
#include "tools/cmd/output/outlet.h"

/* After a stop, and for what a command leaves behind: SIGKILL comes so long after SIGTERM. With the default of --grace, and
 * with the goodbye, a stop is over before the ten seconds that docker gives. */
enum { CREW_KILL_AFTER_MS = 2000, CREW_LEFT_MAX_MS = 5000, CREW_GOODBYE_MS = 2000 };
#define CREW_GRACE "5s"

struct crew {
	void *owner;
	struct hlk *client; /* after crew_serve */
	struct health connecting; /* answers health probes until the client serves */
	const char *command;
	uint64_t limit_ms;  /* of one program; 0: none */
	uint64_t grace_ms;  /* for what runs when we are asked to end */
	uint64_t stop_ns;   /* when a signal asked us; 0: none has */
	uint64_t due_ns;    /* when the owner needs another turn; 0: never */
	bool worked_late;   /* a task or call was in work at that time, or since */
	bool asked, over;   /* by another one than SIGHUP; the grace has passed, or a second one came */
	bool keeps;         /* a program takes task after task */
	bool lines;         /* with --batch: payloads and results are lines */
	bool quiet;         /* no messages about single tasks */
	uint32_t batch;     /* the most tasks that a program gets at once; 0: no batches */
	bool frozen;        /* we had been stopped, and our programs still are */
	struct job *jobs;
	uint32_t count;
	struct guard guard;
	struct outlet errors; /* standard error. A slow reader of it blocks the programs, but not the session */
	uint64_t unsaid;      /* messages dropped because `errors` was full */
	struct pollfd *fds;
	int stops;          /* a descriptor for signals that ask us to end */
};

/* Makes the slots; the other fields are the caller's. CLI_OK, or the exit code after a message. */
int crew_open(struct crew *crew, const struct args *args) MUST_CHECK;
/* Waits for something to do. When the running programs are to be ended: how long they have until SIGKILL, else -1. */
int64_t crew_wait(struct crew *crew, struct hlk *client) MUST_CHECK;
/* Does what is due for the program in a slot. True: it has ended, and nothing is left of it. */
bool crew_step(struct crew *crew, struct job *job) MUST_CHECK;
/* Writes a program's output to our standard error without blocking. Check crew_errors_full before you read more of it. */
void crew_forward(struct crew *crew, const void *data, size_t size);
bool crew_errors_full(const struct crew *crew);
/* Like cli_say, but never blocks. */
void crew_say(struct crew *crew, const char *format, ...) PRINTF_LIKE(2, 3);
/* Lets large results and answers reach the broker, and closes the client. After a signal, the grace period limits that. */
void crew_goodbye(struct crew *crew, struct hlk *client, int timeout_ms);
void crew_close(struct crew *crew);
/* Declares an entry and waits until the broker has it, however often that goes away. Then signals no longer end us by
 * themselves. CLI_OK, or the exit code after a message. */
int crew_serve(struct crew *crew, struct cli *cli, const struct hlk_serve_options *options, uint32_t *entry)
	MUST_CHECK;
