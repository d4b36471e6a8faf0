/* broker/records/settle.h: reads and writes the body of a REC_SETTLE, which has outcomes. Only settle.c knows how one is stored.
 *
 *   head | outcomes | what each result is (enum payload_kind), if any is not inline | results and error texts | details | worker's name */
#pragma once

#include "outcome.h"
#include "payloads.h"

enum { SETTLE_HEAD_BYTES = 8, SETTLE_ITEM_BYTES = 40 };

/* ---- writing ---- */

struct settle_parts {
	enum applied_origin origin;
	const struct outcome *outcomes;
	uint32_t count;
	size_t data_bytes;  /* of the results and texts, and of the details */
	struct span worker; /* needs names_worker */
	bool names_worker;  /* even if the name is empty */
	bool has_kinds;
	bool is_copy;       /* it only keeps a result, inside a REC_KEEP, and is never applied as outcomes */
};

size_t settle_size(const struct settle_parts *parts); /* of the whole body */

/* Where the caller puts the rest. */
struct settle_rest {
	uint8_t *kinds; /* with has_kinds: one for each outcome. They are all inline so far */
	uint8_t *data;
};
struct settle_rest settle_write(uint8_t *body, const struct settle_parts *parts);

/* This, the host and the log lines, without padding. Details ascend by item. The process is also that of the following items, up to the
 * next detail. Versions before 0.4.0 ignore the bytes behind the last result, so details need no format of their own. */
struct rec_detail { uint32_t item, pid; uint16_t host_size, log_size; };
_Static_assert(sizeof(struct rec_detail) == 12, "on disk");

static inline size_t rec_detail_size(const struct attempt_detail *detail)
{
	return sizeof(struct rec_detail) + detail->process.host.len + detail->log.len;
}

void rec_detail_put(struct buf *out, uint32_t item, const struct attempt_detail *detail); /* appends it */

/* ---- reading ---- */

struct rec_settle_item;

struct settle_view {
	enum applied_origin origin;
	uint32_t count;
	bool lost_can_be_retried; /* earlier versions of the record kept no payload of a lost task */
	const struct rec_settle_item *items;
	const uint8_t *kinds;        /* NULL: all inline */
	struct span results, worker; /* the details are at the end of `results` */

	/* Where settle_detail has got to. Only `item` is set before its first call, to UINT32_MAX. */
	struct { uint32_t item, found_item; struct span rest; struct attempt_detail found; } details;
};

/* Borrows the body. ERR_DAMAGED if it does not parse. */
enum err rec_settle_read(struct span body, struct settle_view *out) MUST_CHECK;
/* False if it has a state or a verb of a later version. */
bool settle_is_known(const struct settle_view *view);
void settle_outcome(const struct settle_view *view, uint32_t index, struct outcome *out);
uint32_t settle_index_of(const struct settle_view *view, uint64_t task); /* view->count if it has no outcome of that task */
/* The detail of one of its tasks; empty if there is none. Ask in the order of the outcomes. */
struct attempt_detail settle_detail(struct settle_view *view, uint64_t task);
/* Searches from the place on, and moves that to the task's result. False: the rest of the record does not have it. */
bool settle_seek_result(const struct settle_view *view, uint64_t task, struct result_place *place, struct span *result);
