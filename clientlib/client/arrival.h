/* clientlib/client/arrival.h: the payload of a result, update, answer or event, as its callback gets it. Private; see ADR 96.
 *
 * 1. It is followed by a zero byte.
 * 2. A blob of up to download_max is downloaded first, one at a time. Its frame is held at that item meanwhile, and the frames behind it
 *    wait in handlers.later. So callbacks keep their order.
 * 3. A deadline that passes meanwhile waits behind the frames of its own rank or a higher one, because its result may be among them.
 *    Together they overtake the lower ranks, whose download goes on. The order within a rank stays.
 * 4. If the download then stands still, the items in front of the deadline get descriptors. */
#pragma once

#include "clientlib/hillock.h"
#include "wire/base/span.h"

struct lent;

struct arrival {
	enum hlk_payload_kind kind;
	const void *data;
	size_t size;
	int code;        /* not HLK_OK: the download has failed, and `data` says why */
	bool stalled;    /* it is a descriptor because a download has stood still */
	struct buf room; /* owns `data` */
};

enum held_state { HELD_NONE, HELD_LOADING, HELD_OVER };

enum arrival_rank { RANK_EVENTS, RANK_RESULTS /* and updates */, RANK_ANSWERS };

struct arrivals {
	enum held_state state;
	struct buf frame;     /* that is held */
	uint32_t item;        /* at which it is held */
	uint32_t first_item;  /* while it is run again: the items before this one have had their callbacks */
	uint32_t transfer;
	int code;             /* HELD_OVER: how the download has ended */
	struct buf content;   /* and the blob, or the error text */
	uint64_t progress;    /* of the download, when it was last looked at */
	int64_t progress_ms;  /* when that has last changed */
	uint64_t unread_size; /* of a blob whose descriptor the program has got and not looked at; 0: there is none */
	bool warned;          /* of such a blob */
	uint8_t waiting_rank; /* the highest whose deadlines wait in handlers.later; 0: none do */
	bool stalled;         /* nothing is downloaded until they have had their turn */
	struct blob_origin *last; /* of the last download that has succeeded, or NULL */
	struct span last_bytes;   /* its content, while a callback has it; else empty */
};

/* False: the frame is held at this item. Its handling must end here, and begins again at arrival_first. */
bool arrival_open(struct hlk *c, uint32_t item, enum hlk_payload_kind kind, struct span bytes, struct arrival *out);
/* For an item whose own deadline has passed: a descriptor that a stall has left becomes HLK_TIMEOUT. */
void arrival_time_out(struct hlk *c, struct arrival *a);
void arrival_close(struct hlk *c, struct arrival *a);
uint32_t arrival_first(const struct hlk *c);

/* For a blocking call that lends a copy of what its callback has got: notes which blob that is, if any. */
void arrival_lend(struct hlk *c, struct lent *lent, const void *data);
/* Of the downloads that the running callback or the calling thread has. NULL: there is none such. */
const struct hlk_blob *arrivals_blob_of(struct hlk *c, const void *data);
const struct blob_origin *arrivals_in_memory(struct hlk *c, const struct hlk_blob *blob, struct span *bytes);

static inline bool arrivals_held(const struct arrivals *a) { return a->state != HELD_NONE; }
static inline bool arrivals_hold_deadlines(const struct arrivals *a) { return arrivals_held(a) || a->waiting_rank != 0; }
int64_t arrivals_due_ms(const struct hlk *c); /* for the deadlines of results and answers */
void arrivals_timers(struct hlk *c);          /* while a frame is held */
void arrivals_give_up(struct hlk *c, int code, const char *why);
void arrivals_warn_unread(struct hlk *c);

/* For a handler that has waited, and got its payload early: replaces a descriptor at the start of what is lent with the blob. */
int arrival_download_wait(struct hlk *c, enum hlk_payload_kind *kind, struct lent *lent, size_t *size, int64_t deadline_ms);
