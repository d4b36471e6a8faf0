/* broker/records/heads.h: what lists and lookups show of a task's records, read without the payloads and results in them.
 *
 * The facts of a large record are not verified by its checksum (ADR 112). Never use them to deliver a task, to change one or select it
 * for a change, to decide a permission, or to store anything. All functions return the errors of log_fetch, and what they give is borrowed
 * until the next log_drive. */
#pragma once

#include "payloads.h"

struct submission {
	struct span head, submitter;
	uint64_t submitted_ms;
	uint32_t size;      /* of its payload in the record */
	uint64_t blob_size; /* of the blob that this payload names; 0 = it is no blob */
	bool is_whole;      /* the whole record is in memory */
};

/* Of the task at this place of the record at `addr`. */
enum err submission_fetch(struct log *log, uint64_t task, uint64_t addr, uint32_t place, struct submission *out) MUST_CHECK;
/* The enum payload_kind of the task's result in the record at `addr`. */
enum err result_kind_fetch(struct log *log, uint64_t task, uint64_t addr, uint8_t *kind) MUST_CHECK;
/* As log_fetch, and the record is verified. But it reads nothing ahead, where the payloads of other tasks may lie. */
enum err lone_record_fetch(struct log *log, uint64_t addr, struct log_record *out) MUST_CHECK;

/* The size of the blob that a payload names, or 0 if its TaskHead does not say that it is a blob. */
uint64_t payload_blob_size(struct span head, struct span payload);
