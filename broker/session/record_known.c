/* broker/session/record_known.c: checks a record against its row in RECORD_KINDS (records.h).
 *
 *   start: log -> KNOWN -> apply        propose -> log (FORMAT) -> disk
 *
 * A record that is not known here is never applied: that would be a guess about what was promised. */
#include "part.h"

#include "broker/state/access.h"
#include "broker/state/blob_index.h"
#include "broker/ownership/cells.h"
#include "broker/schedule/schedule.h"
#include "broker/records/topics_record.h"

enum { VERSIONS_MAX = 5 };

struct kind {
	uint8_t formats[VERSIONS_MAX]; /* by version - 1. 0: there is no such version */
	uint8_t at, last;              /* `at` is 0 if it has neither an operation nor flags */
	bool flags;
};

#define FORMATS(...) .formats = { __VA_ARGS__ }
#define NO_OPERATION .at = 0
#define OPERATION_AT(byte, last_one) .at = (byte), .last = (last_one)
#define FLAGS_AT(byte, mask) .at = (byte), .last = (mask), .flags = true
#define ROW(name, number, title, formats, operation, apply) [number] = { formats, operation },
static const struct kind kinds[] = { RECORD_KINDS(ROW, ROW) };

/* 0 if the kind or the version is unknown. */
static uint32_t format_of(const struct log_record *record)
{
	const uint8_t version = record->body.data[0];
	const bool has_row = record->kind < COUNT_OF(kinds) && version >= 1 && version <= VERSIONS_MAX;
	return has_row ? kinds[record->kind].formats[version - 1] : 0;
}

/* New states and verbs in records of old versions would be applied as if they were old ones. */
static bool settles(const struct log_record *record)
{
	struct settle_view v;
	return rec_settle_read(record->body, &v) == ERR_OK && settle_is_known(&v);
}

static bool submits(const struct log_record *record)
{
	enum { HIGH_FLAGS = SUBMIT_BLOB | SUBMIT_ONCE | SUBMIT_BY | SUBMIT_FLOW | SUBMIT_DEDUP | SUBMIT_COPY | SUBMIT_INHERITED };
	struct submit_view submit;

	/* Its flags are two bytes, and its row has only the first. */
	return (record->body.data[3] << 8 & ~HIGH_FLAGS) == 0 && rec_submit_read(record->body, &submit) == ERR_OK;
}

static bool known(const struct log_record *record)
{
	if (record->body.len < 8 || format_of(record) == 0)
		return false;

	const struct kind *k = &kinds[record->kind];
	const uint8_t operation = record->body.data[k->at];
	const bool is_newer = k->flags ? (operation & ~k->last) != 0 : operation > k->last;
	if (k->at != 0 && is_newer)
		return false;

	if (record->kind == REC_SUBMIT)
		return submits(record);
	return record->kind != REC_SETTLE || settles(record);
}

enum err record_known(void *ctx, const struct log_record *record, char text[256])
{
	(void)ctx;
	if (known(record))
		return ERR_OK;
	(void)snprintf(text, 256, "the log has an unknown record (kind %u, version %u, in segment %08x at offset %llu): a newer version of "
		       "hillockd wrote it; use that version to open the store", record->kind,
		       record->body.len ? record->body.data[0] : 0, log_addr_segment(record->addr),
		       (unsigned long long)log_addr_offset(record->addr));
	return ERR_FOREIGN;
}

uint32_t record_format(void *ctx, const struct log_record *record)
{
	const uint32_t format = format_of(record);
	(void)ctx;
	ENSURE(format != 0);
	return format;
}
