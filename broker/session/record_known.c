/* broker/session/record_known.c: one line for each kind of record. In the flow: start: log -> KNOWN -> apply; propose -> log (FORMAT) ->
 * disk.
 *
 * 1. What a kind and a version mean never changes; a new operation or flag takes a new version. Who adds one adds it here, with the next
 *    format of a store (LOG_FORMAT_NEWEST): then the identity file says so before the first of them is written, and earlier versions refuse
 *    the store in words. Ask shard_may_write before you propose one.
 * 2. A record that is not known here is never applied: that would be a guess about what somebody was promised. */
#include "part.h"

#include "broker/state/access.h"
#include "broker/state/blob_index.h"
#include "broker/ownership/cells.h"
#include "broker/schedule/schedule.h"
#include "broker/records/topics_record.h"

struct kind {
	uint16_t kind;
	uint8_t versions;     /* 1 to this one */
	uint8_t at, last;     /* byte of the body with the operation, and the last there is; or with flags, and those there are. 0: neither */
	bool flags;
	uint8_t formats[4];   /* by version, of the store */
};

static const struct kind kinds[] = {
	{ REC_QUEUE, 3, 2, QUEUE_OP_WEIGH, false, { 1, 1, 3 } },
	{ REC_SUBMIT, 4, 2, SUBMIT_OPTIONS | SUBMIT_LANE | SUBMIT_LIFE | SUBMIT_AFTER | SUBMIT_OWNER, true, { 1, 2, 3, 4 } },
	{ REC_SETTLE, 4, 0, 0, false, { 1, 1, 1, 2 } },
	{ REC_REDRIVE, 1, 0, 0, false, { 1 } },
	{ REC_PURGE, 2, 0, 0, false, { 1, 1 } },
	{ REC_MOVE, 1, 0, 0, false, { 1 } },
	{ REC_TYPE, 2, 1, 2, false, { 1, 2 } },
	{ REC_TOPIC, 2, 1, TOPIC_OP_REMOVE, false, { 1, 3 } },
	{ REC_EVENT, 2, 1, EVENT_BLOB, true, { 1, 2 } },
	{ REC_LEASE, 2, 1, LEASE_LEAVES, true, { 1, 2 } },
	{ REC_YIELD, 2, 0, 0, false, { 1, 1 } },
	{ REC_SCHEDULE, 2, 1, SCHEDULE_FIRE, false, { 1, 2 } },
	{ REC_RETAIN, 2, 0, 0, false, { 1, 1 } },
	{ REC_GROUP, 3, 1, GROUP_OP_CANCEL, false, { 1, 4, 5 } },
	{ REC_SECRET, 1, 0, 0, false, { 1 } },
	{ REC_ACCESS, 3, 1, ACCESS_OP_KEY, false, { 1, 2, 4 } },
	{ REC_REDRIVES, 2, 1, 4, false, { 1, 3 } },
	{ REC_BLOCK, 2, 1, 3, false, { 1, 4 } },
	{ REC_BLOB, 1, 1, BLOB_OP_TIME, false, { 1 } },
	{ REC_SETTINGS, 2, 0, 0, false, { 2, 4 } },
	{ REC_CLOCK, 1, 0, 0, false, { 2 } },
	{ REC_KEEP, 1, 1, KEEP_PACE, false, { 2 } },
	{ REC_TAKEN, 1, 0, 0, false, { 2 } },
	{ REC_PRODUCER, 2, 1, PRODUCER_OP_OVER, false, { 2, 3 } },
	{ REC_IDENTITY, 1, 1, 2, false, { 2 } },
	{ REC_KEYS, 2, 0, 0, false, { 3, 4 } },
	{ REC_TYPE_INDEX, 1, 0, 0, false, { 3 } },
	{ REC_FLOW_EXCEPTION, 1, 0, 0, false, { 3 } },
	{ REC_FLOW_LEVELS, 1, 0, 0, false, { 3 } },
	{ REC_ERASE, 1, 0, 0, false, { 3 } },
	{ REC_STEP, 1, 1, 4, false, { 4 } },
	{ REC_CELL, 1, 1, CELL_OP_MARK, false, { 4 } },
};

static const struct kind *kind_of(uint16_t kind)
{
	for (size_t i = 0; i < COUNT_OF(kinds); i++)
		if (kinds[i].kind == kind)
			return &kinds[i];
	return NULL;
}

/* New states and verbs in records of old versions would be applied as if they were old ones. */
static bool settles(const struct log_record *record)
{
	struct settle_view v;
	if (rec_settle_read(record->body, &v) != ERR_OK)
		return false;
	for (uint32_t i = 0; i < v.fixed.count; i++)
		if (v.items[i].state >= TASK_STATES || v.items[i].verb > REPORT_LAST)
			return false;
	return true;
}

static bool known(const struct log_record *record, const struct kind *k)
{
	struct submit_view submit;
	const uint8_t *body = record->body.data;
	if (!k || record->body.len < 8 || body[0] == 0 || body[0] > k->versions)
		return false;
	if (k->at && (k->flags ? (body[k->at] & ~k->last) != 0 : body[k->at] > k->last))
		return false;
	if (record->kind == REC_SUBMIT) /* its flags are two bytes */
		return (body[3] << 8 & ~(SUBMIT_BLOB | SUBMIT_ONCE | SUBMIT_BY | SUBMIT_FLOW | SUBMIT_DEDUP | SUBMIT_COPY | SUBMIT_INHERITED)) == 0 &&
		       rec_submit_read(record->body, &submit) == ERR_OK;
	return record->kind != REC_SETTLE || settles(record);
}

enum err record_known(void *ctx, const struct log_record *record, char text[256])
{
	(void)ctx;
	if (known(record, kind_of(record->kind)))
		return ERR_OK;
	(void)snprintf(text, 256, "the log has an unknown record (kind %u, version %u, in segment %08x at offset %llu): a newer version of "
		       "hillockd wrote it; use that version to open the store", record->kind,
		       record->body.len ? record->body.data[0] : 0, log_addr_segment(record->addr),
		       (unsigned long long)log_addr_offset(record->addr));
	return ERR_FOREIGN;
}

uint32_t record_format(void *ctx, const struct log_record *record)
{
	const struct kind *k = kind_of(record->kind);
	(void)ctx;
	ENSURE(k && record->body.data[0] > 0 && record->body.data[0] <= k->versions);
	return k->formats[record->body.data[0] - 1];
}
