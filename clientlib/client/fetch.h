/* clientlib/client/fetch.h: what the payload of a task or call needs before its handler may see it. Private; see ADR 96.
 *
 * 1. A task or call whose blob is not here yet is unknown to its handler: signals of it are answered in fetch.c.
 * 2. References to something of another type are refused before the handler is called.
 * 3. Blobs that are downloaded by default share download_max. One that does not fit waits if the payloads that hold the room are ahead of
 *    it on the same thread, which delays nothing and cannot last for ever.
 * 4. Otherwise it is downloaded beyond the default total once a handler is free for it. It never waits for room, because the handlers that
 *    hold the room may be waiting for it. Such payloads are not counted in the total: the number of handlers bounds them.
 * 5. The handler gets the descriptor instead if the program has set the total, or if the registration streams or keeps its tasks.
 *    Until its first handler has had the time to show that, only one of its payloads exceeds the total, and a batch runs short.
 * 6. Tasks of one registration reach a single thread in the order of their delivery, so later ones wait in `line`. */
#pragma once

#include "clientlib/hillock.h"
#include "wire/base/chain.h"
#include "wire/base/span.h"

struct blob_origin;
struct fetch; /* of one task or call whose payload is a blob */

struct fetches {
	struct chain all;  /* struct fetch, in the order of their arrival */
	struct chain line; /* tasks, by hlk_task.waiting */
	uint64_t bytes;    /* that count against download_max */
	int64_t due_ms;    /* when fetch_advance may have work; 0: never */
	uint32_t pass;     /* counts the walks along `line` */
	bool total_is_default;
};

/* What the handlers of one registration have done with blobs so far. */
struct fetch_habits {
	bool stays_within_total; /* one has called hlk_payload_of, or has kept its task or call */
	bool one_exceeds;        /* during a walk along `all`: a task that it has passed exceeds the total */
	int64_t trial_end_ms;    /* until then, the first handler with a blob may still show that; 0: none has started */
	double handlers_taken;   /* during a walk along `all`: by the tasks with blobs that it has passed */
};

/* False: the handler may be called. Else it is called later, or the task was refused. */
bool fetch_task(struct hlk *c, struct hlk_task *task);
bool fetch_call(struct hlk *c, struct hlk_call *call); /* the same */
void fetch_advance(struct hlk *c);                     /* starts downloads, and queues what is ready for its handler */
bool fetch_any_pending(const struct hlk *c);           /* does a task or call wait for its blob? */
void fetch_signal(struct hlk_task *task, const char *signal); /* of a task that the handler does not know yet */

void fetch_handed(struct hlk *c, struct fetch *f); /* the handler of its task is about to start */
void fetch_kept(struct hlk *c, struct fetch *f); /* its handler has returned without ending it */
void fetch_free(struct hlk *c, struct fetch *f); /* also ends the download */
void fetch_warn_unread(struct hlk *c, struct fetch *f); /* before its task or call gets an outcome */
void fetch_seen(struct hlk *c, const struct hlk_blob *blob); /* the program has passed its descriptor to hlk_payload_of */

/* Of the blobs that were downloaded by default, for tasks and calls that are not over. NULL: there is none such. */
const struct hlk_blob *fetch_seen_inline(struct hlk *c, const void *data); /* the program has passed these bytes to hlk_payload_of */
const struct blob_origin *fetch_in_memory(const struct hlk *c, const struct hlk_blob *blob, struct span *bytes);
