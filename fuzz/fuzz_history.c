/* fuzz/fuzz_history.c: any bytes as the rows and summaries of a history file, as a manifest, and as the filter of an erasure.
 * Checksums are put right first, so that the parser runs.
 *
 * Properties: a row that was read is found through its summary; an erased row keeps its size and has no data left.
 * A row or filter that is written again reads the same. A copy of another node's history ends. */
#include "broker/history/copy.h"
#include "broker/history/history_impl.h"
#include "wire/base/crc32c.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_written_again(const struct history_row *row)
{
	struct buf once = { NULL, 0, 0 }, twice = { NULL, 0, 0 };
	struct history_row again;
	row_put(&once, row);
	ENSURE(row_read(buf_span(&once), &again));
	ENSURE(span_eq(again.steps, row->steps) && span_eq(again.info.log, row->info.log));
	ENSURE(span_eq(again.info.process.host, row->info.process.host));

	row_put(&twice, &again);
	ENSURE(span_eq(buf_span(&once), buf_span(&twice)));
	buf_free(&once);
	buf_free(&twice);
}

static void try_row(uint8_t *bytes, size_t size, uint64_t task)
{
	struct history_row row;
	struct open_chunk chunk = { .summary = NULL };
	struct buf summaries = { NULL, 0, 0 };
	struct id_range wanted;
	row_seal(bytes, size, task);
	if (row_read(span_of(bytes, size), &row)) {
		check_written_again(&row);
		chunk_add(&chunk, 1, 0, (uint32_t)size, &row);
		chunk_close(&chunk, &summaries);
		ENSURE(summaries_valid(buf_span(&summaries), size));
		struct selector x = { .seed = 1, .low = 1, .high = UINT64_MAX, .ids = &task, .id_count = 1 };
		selector_filter(&x, &(struct msg_request){ .name = row.queue, .key = row.info.key, .worker = row.info.worker });
		ENSURE(task == 0 || row.until_ms == 0 || summary_selected((const void *)summaries.data, &x, &wanted));

		summaries_drop_filters(&summaries);
		ENSURE(summaries_valid(buf_span(&summaries), size));
		ENSURE(task == 0 || row.until_ms == 0 || summary_selected((const void *)summaries.data, &x, &wanted));
		buf_free(&summaries);
	}
	row_erase(bytes, size, task);
	if (row_read(span_of(bytes, size), &row))
		ENSURE(row.info.head.len + row.info.payload.len + row.info.result.len + row.info.log.len + row.steps.len == 0);
}

static void try_filter(struct span bytes)
{
	struct row_filter filter, again;
	struct buf once = { NULL, 0, 0 }, twice = { NULL, 0, 0 };
	if (!row_filter_read(bytes, &filter))
		return;
	selector_filter(&(struct selector){ .seed = 1 }, &filter.match);

	row_filter_put(&once, &filter);
	ENSURE(row_filter_read(buf_span(&once), &again));
	row_filter_put(&twice, &again);
	ENSURE(span_eq(buf_span(&once), buf_span(&twice)));
	buf_free(&once);
	buf_free(&twice);
}

/* Gives the bytes from `start` to `end` the checksum of the rest of them as their first field. */
static void put_crc(struct buf *bytes, size_t start, size_t end)
{
	const size_t from = start + sizeof(uint32_t);
	if (from > end || end > bytes->len)
		return;
	const uint32_t crc = crc32c(0, span_sub(buf_span(bytes), from, end - from));
	memcpy(bytes->data + start, &crc, sizeof crc);
}

/* As the list that another node sends. That node has deleted each file by the time it is asked for. */
static void try_manifest(struct span bytes)
{
	struct manifest m;
	struct buf list = { NULL, 0, 0 };
	if (bytes.len < sizeof m)
		return;
	memcpy(&m, bytes.data, sizeof m);
	buf_append(&list, bytes.data, bytes.len);
	const size_t files_end = sizeof m + m.file_count * sizeof(struct file_entry);
	put_crc(&list, offsetof(struct manifest, crc), files_end);
	put_crc(&list, files_end, list.len); /* the dates of raised settings */

	struct history h = { .m.store = m.store, .time_ms = 1000 };
	if (history_copy_begin(&h, buf_span(&list), 0)) {
		for (uint32_t files = 0; history_copy_next(&h) != 0; files++) {
			ENSURE(files < m.file_count);
			history_copy_fetched(&h, ERR_NOT_FOUND);
		}
		ENSURE(h.copied.count == 1);
		(void)history_kept_from(&h, span_str("a.x"), TASK_UNKNOWN, h.time_ms);
	}
	history_copy_end(&h);
	buf_free(&h.raises);
	buf_free(&list);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct buf copy = { NULL, 0, 0 };
	buf_append(&copy, data, size);
	(void)summaries_valid(buf_span(&copy), size);
	try_filter(span_of(data, size));
	try_manifest(span_of(data, size));

	struct span rest = buf_span(&copy), row;
	for (uint64_t task; row_next(&rest, &row, &task);)
		try_row(copy.data + (row.data - copy.data), row.len, task);
	buf_free(&copy);
	return 0;
}
