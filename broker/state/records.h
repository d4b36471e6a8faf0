/* broker/state/records.h: the kinds of records in the log, and what applying one says to those who wait for it. */
#pragma once

#include "storage/log/log.h"
#include "wire/msg/msg.h"

enum record_kind { REC_QUEUE = 1, REC_SUBMIT = 2, REC_SETTLE = 3, REC_REDRIVE = 4, REC_PURGE = 5, REC_MOVE = 6, REC_TYPE = 7,
		   REC_TOPIC = 8, REC_EVENT = 9, REC_LEASE = 10, REC_YIELD = 11, REC_SCHEDULE = 12, REC_RETAIN = 17,
		   REC_GROUP = 20, REC_SECRET = 24, REC_ACCESS = 25, REC_REDRIVES = 30, REC_BLOCK = 40, REC_BLOB = 50, REC_SETTINGS = 60,
		   REC_TAKEN = 64, REC_CLOCK = 65, REC_KEEP = 67, REC_PRODUCER = 68, REC_IDENTITY = 69,
		   REC_TYPE_INDEX = 70, REC_FLOW_EXCEPTION = 71, REC_FLOW_LEVELS = 72, REC_KEYS = 73, REC_ERASE = 77,
		   REC_STEP = 78, REC_CELL = 85 };

enum { APPLIED_RUNS_MAX = 64 };
/* Of a struct confirm_run. DIFFERS: accepted before, by its idempotency key, with another payload. The wire says that beside the run. */
enum { DUPLICATE = 1, DUPLICATE_DIFFERS = 2 };
/* Who is waiting for the answer of a record. Only SUBMIT, REPORT and ADMIN records have someone. */
enum applied_origin {
	APPLIED_INTERNAL, /* tick, holder_lost, compact, and the REC_QUEUE that a submit made: nobody waits */
	APPLIED_SUBMIT,   /* counted in submit_answer.records */
	APPLIED_REPORT,   /* tasks_propose_report returned > 0 for it */
	APPLIED_ADMIN,    /* one of the calls with *records */
	APPLIED_PUBLISH,  /* topics_propose_events, _retain, _taken */
};
struct applied {
	enum applied_origin origin;
	/* REC_SUBMIT: the answer to its producer, in order of sequence. */
	struct confirm_run runs[APPLIED_RUNS_MAX];
	uint32_t run_count;
	/* REC_SETTLE of a worker's report: one per item of the record. Borrowed until the next apply. */
	const struct reported_item *reported;
	uint32_t reported_count;
	uint16_t code;     /* ADMIN: why it changed nothing, where propose could not know */
	uint64_t affected; /* REC_REDRIVE, REC_PURGE, admin settles: how many tasks changed; REC_QUEUE: 1 if it took effect */
};
