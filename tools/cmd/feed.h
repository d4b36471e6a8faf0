/* tools/cmd/feed.h: lines of a file or a pipe on their way to a broker, sent as they come, while the connection is kept alive. */
#pragma once

#include "cli.h"
#include "lines.h"
#include "tools/cmd/output/outlet.h"
#include "progress.h"
#include "refused.h"

/* One line that was sent, until feed_over. */
struct feed_line {
	struct feed *feed;
	uint64_t number;
	size_t size;
	bool answered;
	bool in_doubt; /* set it before feed_answered: despite the error it may have arrived */
};

struct feed {
	/* Set by the command. */
	struct cli *cli;
	const char *what;         /* "tasks", "events" */
	/* HLK_OK: it is sent or refused, and feed_answered and feed_over are called for it, now or later. HLK_AGAIN: there is no room. */
	int (*send)(struct feed *f, struct feed_line *line, struct span payload);
	void (*idle)(struct feed *f); /* now and then, outside of callbacks; may be NULL */
	void *ctx;
	bool patient;             /* waits for its broker for ever */
	bool impatient;           /* answers may be held back: when the input has ended, none for --timeout is the end */
	bool rows;                /* prints something for each line */
	bool waits;               /* for results: where they cannot be printed there is no use in going on */

	/* What became of the lines. */
	uint64_t read, confirmed, refused, last; /* last: the number of the line sent last */
	uint64_t in_doubt;        /* of the refused ones */
	uint32_t open;            /* not over */
	bool stopped;             /* by a signal, or because nobody reads the rows */

	struct lines lines;
	struct progress progress;
	struct outlet outlet;
	size_t bytes;             /* of lines without an answer */
	uint32_t unanswered;
	int signals;
	uint64_t turn_ns, away_ns, input_ns, flushed_ns;
	struct refused client_refused;
	int refused_exit;         /* the exit code after a final refusal; else CLI_OK */
	bool live, away_told, given_up, deaf;
	struct { uint64_t first, last; int code; char text[256]; } refusal; /* of lines one after the other, not told yet */
};

/* Opens the input; NULL and "-" are standard input. CLI_OK, or CLI_USAGE after a message. feed_close in any case. */
int feed_open(struct feed *f, const char *file) MUST_CHECK;
/* Sends all lines and waits until they are over. CLI_OK, or the exit code after a message. Refused lines are named and counted; they are no
 * failure here. After a signal the client may be closed. */
int feed_run(struct feed *f) MUST_CHECK;
int feed_count(struct feed *f) MUST_CHECK; /* only counts them, in f->read */
void feed_close(struct feed *f);

/* The line was taken (HLK_OK), or refused for this reason. */
void feed_answered(struct feed_line *line, int code, const char *text);
/* Nothing more comes for it: frees it. */
void feed_over(struct feed_line *line);
