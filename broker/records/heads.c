/* broker/records/heads.c: see heads.h.
 *
 * A head that is too short looks like one that is damaged. So both are fetched again with more bytes, until the record is whole and the log
 * has verified it. */
#include "heads.h"

#include "tasks_record.h"
#include "topics_record.h"

static size_t more_than(const struct log_head *head)
{
	return MIN_OF(4 * head->record.body.len, head->record.body.len + head->missing);
}

/* ---- submissions ---- */

uint64_t payload_blob_size(struct span head, struct span payload)
{
	struct blob_ref ref;
	if (payload.len != sizeof ref)
		return 0;

	memcpy(&ref, payload.data, sizeof ref);
	struct task_head decoded;
	char why[128];
	const bool is_blob = ref.zero == 0 && task_head_decode(head, &decoded, why) == ERR_OK && decoded.payload == PAYLOAD_BLOB;
	return is_blob ? ref.size : 0;
}

static bool open_kept(const struct log_head *head, uint64_t task, struct submit_record *out)
{
	struct keep_view v;
	if (rec_keep_read_start(head->record.body, head->missing, &v) != ERR_OK || v.fixed.what != KEEP_PAYLOAD)
		return false;

	*out = (struct submit_record){ v.head, v.size, 1, v.payload, v.fixed.submitted_ms, 1, v.submitter };
	for (uint32_t i = 0; i < v.fixed.count; i++)
		if (v.tasks[i] == task)
			return true;
	return false;
}

/* The number of the record's first task. 0 if it does not say, or is no such record. */
static uint64_t first_task_of(const struct log_record *record)
{
	struct submit_view submit;
	struct event_view event;
	if (record->kind == REC_SUBMIT && rec_submit_read(record->body, &submit) == ERR_OK)
		return submit.first_task;
	return record->kind == REC_EVENT && rec_event_read(record->body, &event) == ERR_OK ? event.first_task : 0;
}

/* Checks what can be checked without the checksum. The record must name the task: a reused file has the records of other tasks wherever
 * the disk has lost a write. And its lengths must add up, so that no byte of a payload passes for a part of the head. */
static bool open_unverified(const struct log_head *head, uint64_t task, uint32_t place, struct submit_record *out)
{
	const struct log_record *record = &head->record;
	if (record->kind == REC_KEEP) {
		if (!open_kept(head, task, out))
			return false;
	} else if (first_task_of(record) != task - place || submit_record_reopen(record, out) != ERR_OK) {
		return false;
	}

	struct task_head decoded;
	char why[128];
	if (submit_record_offset(out, out->count) != out->payload.len + head->missing || task_head_decode(out->head, &decoded, why) != ERR_OK)
		return false;

	/* The size of a blob is in the payload. */
	const uint32_t item = submit_record_item(out, place);
	return item < out->count && (decoded.payload != PAYLOAD_BLOB || submit_record_offset(out, item + 1) <= out->payload.len);
}

enum err submission_fetch(struct log *log, uint64_t task, uint64_t addr, uint32_t place, struct submission *out)
{
	struct log_head head;
	struct submit_record r;
	enum err e = log_fetch_head(log, addr, 0, &head);
	while (e == ERR_OK && head.missing > 0 && !open_unverified(&head, task, place, &r))
		e = log_fetch_head(log, addr, more_than(&head), &head);
	if (e == ERR_OK && head.missing == 0)
		e = submit_record_open(&head.record, &r);
	if (e != ERR_OK)
		return e;

	const uint32_t item = submit_record_item(&r, place);
	if (item >= r.count)
		return ERR_DAMAGED;

	*out = (struct submission){
		.head = r.head, .submitter = r.submitter, .submitted_ms = r.submitted_ms, .size = r.sizes[item], .is_whole = head.missing == 0,
	};
	const uint64_t end = out->size == BLOB_REF_BYTES ? submit_record_offset(&r, item + 1) : UINT64_MAX;
	if (end <= r.payload.len)
		out->blob_size = payload_blob_size(r.head, span_sub(r.payload, end - out->size, out->size));
	return ERR_OK;
}

/* ---- results ---- */

static bool find_result_kind(const struct log_record *record, uint64_t task, uint8_t *kind)
{
	const struct log_record opened = keep_opened(record);
	struct settle_view v;
	if (opened.kind != REC_SETTLE || rec_settle_read(opened.body, &v) != ERR_OK)
		return false;

	const uint32_t index = settle_index_of(&v, task);
	if (index == v.count)
		return false;

	*kind = v.kinds ? v.kinds[index] : PAYLOAD_INLINE;
	return *kind < PAYLOAD_KINDS;
}

enum err result_kind_fetch(struct log *log, uint64_t task, uint64_t addr, uint8_t *kind)
{
	struct log_head head;
	enum err e = log_fetch_head(log, addr, 0, &head);
	while (e == ERR_OK && head.missing > 0 && !find_result_kind(&head.record, task, kind))
		e = log_fetch_head(log, addr, more_than(&head), &head);
	if (e == ERR_OK && head.missing == 0)
		(void)settle_record_result(&head.record, task, kind);
	return e;
}

enum err lone_record_fetch(struct log *log, uint64_t addr, struct log_record *out)
{
	struct log_head head;
	enum err e = log_fetch_head(log, addr, 0, &head);
	while (e == ERR_OK && head.missing > 0)
		e = log_fetch_head(log, addr, head.record.body.len + head.missing, &head);
	if (e == ERR_OK)
		*out = head.record;
	return e;
}
