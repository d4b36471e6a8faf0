/* broker/records/payloads.h: the payloads and results inside records, for code that reads them from the log. See tasks_record.c. */
#pragma once

#include "broker/state/records.h"

/* A view of the payloads in a record that has some. */
struct submit_record { struct span head; const uint32_t *sizes; uint32_t count; struct span payload; uint64_t submitted_ms;
			uint32_t queues; struct span submitter; };
enum err submit_record_open(const struct log_record *record, struct submit_record *out) MUST_CHECK;
/* The same for one that was opened before, without a look at each of its items. */
enum err submit_record_reopen(const struct log_record *record, struct submit_record *out) MUST_CHECK;
/* The item that a task's place among those of its record stands for: several queues may share the items of a record. */
static inline uint32_t submit_record_item(const struct submit_record *r, uint32_t place)
{
	return r->queues > 1 ? place % r->count : place;
}
/* The payload of the task at that place. False: the record has none for it. */
bool submit_record_payload(const struct submit_record *r, uint32_t place, struct span *out) MUST_CHECK;
/* Payload bytes before item `index` (sums sizes; cheap for in-order walks: keep the running offset yourself). */
uint64_t submit_record_offset(const struct submit_record *r, uint32_t index);
/* The result bytes of a settled task inside its REC_SETTLE record; *kind (may be NULL): what they are. */
struct span settle_record_result(const struct log_record *record, uint64_t task, uint8_t *kind);
/* Where an attempt ran, and the last lines of its log if it failed (as in TaskInfo.log). */
struct attempt_detail { struct process_info process; struct span log; };
struct attempt_detail settle_record_detail(const struct log_record *record, uint64_t task);
/* As settle_record_result, for one who asks for many: the search begins where the last one has ended. Begins as zeros. */
struct result_place { uint64_t addr; size_t offset; uint32_t item; };
struct span settle_record_next(const struct log_record *record, uint64_t task, uint8_t *kind, struct result_place *at);
