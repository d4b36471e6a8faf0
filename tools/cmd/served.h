/* tools/cmd/served.h: a command that runs for a caller of the gateway. It prints nothing, asks nothing and reads no file. */
#pragma once

#include "cli.h"

enum { PAGES_SERVED = 128 }; /* of the broker, for one answer: then a search that finds little gives its desk back */

/* What a search has done with the payloads of the tasks that it has covered. */
struct payload_tally {
	bool is_made; /* false: there was no search */
	uint64_t searched, blobs, not_kept, unreadable;
};

struct served {
	struct hlk *kept; /* the caller's client from the command before, and for the next; may be NULL */
	struct span body; /* in the place of a file */
	void (*row)(struct served *s, json_t *row); /* of a list: takes it */
	uint64_t limit, cursor; /* of the lists of rows.h; 0: not given. Behind one, the cursor says where it goes on */
	uint32_t pages;         /* that were asked of the broker for it */
	bool far;               /* an open broker is not for this caller */

	uint64_t history_from_ms; /* of a search: how far back it has reached; 0 = it was none */
	const char *history_omits; /* of a search: "successes" or "failures" if that time does not hold for them, "unknown", or NULL */
	char unreached[256];      /* of a search: the namespaces that it could not reach */
	struct payload_tally search;
	json_t *document; /* what it has put out; a list begins as [] */
	char said[512];   /* the first of its messages, or the one of its failure */
	int code;         /* of the library: why it failed */
	struct kept_cause cause;
	char login_refusal[320]; /* with shut_out: the cause for people, without the broker's URL */
	bool in_doubt;    /* it has failed, and the outcome of its change is unknown */
	bool shut_out;    /* the broker did not take the credentials */
	bool too_far;
};

/* Of the command that this thread runs. NULL: it came from a command line. */
extern _Thread_local struct served *served;

/* Of a dry run, behind its message: on how many it would have worked. */
static inline void served_would(uint64_t count)
{
	if (served)
		served->document = json_pack("{soso*}", "would", cli_integer(count), "note", json_string(served->said));
}

/* Before the message of a failure. */
static inline void served_fails(int code)
{
	if (!served)
		return;
	served->code = code;
	served->said[0] = '\0';
	cause_keep(&served->cause, no_cause());
}
