/* broker/history/row.c: writes and parses rows. Numbers are varints, and a text is its length and its bytes. */
#include "row.h"

#include "broker/tasks/finished/finished.h"
#include "wire/base/crc32c.h"

#define OUTCOME_NUMBERS(X) \
	X(info.state) X(info.priority) X(info.code) X(info.app_code) X(info.acquired) X(info.failed) X(info.max_attempts) X(info.yields) \
	X(info.result_size) X(info.settled_ms) X(info.leased_ms) X(info.started_ms) X(info.parent) X(info.root) X(info.replaced_by) \
	X(info.erased) X(until_ms) X(result_until_ms) X(info.attempt_count)
#define OUTCOME_TEXTS(X) X(queue) X(resolved) X(info.worker) X(info.reason)
#define ATTEMPT_NUMBERS(X) X(time_ms) X(attempt) X(app_code) X(code)
#define ATTEMPT_TEXTS(X) X(worker) X(text)
#define SUBMISSION_NUMBERS(X) X(info.submitted_ms) X(info.size) X(info.result_kind) X(has_payload)
#define SUBMISSION_TEXTS(X) X(info.type) X(info.principal) X(info.payload) X(info.result)
#define FILTER_NUMBERS(X) X(low) X(high) X(match.state) X(match.code) X(match.from_ms) X(match.to_ms)
#define FILTER_TEXTS(X) \
	X(vnet) X(match.name) X(match.type) X(match.key) X(match.group) X(match.text) X(match.header) X(match.worker) X(match.flow_key)

enum { NUMBER_BYTES_MAX = 10 };

/* Every date from 1972 to 2108 is a varint of six bytes. This spreads its bits without a loop, and overwrites eight bytes. */
static inline uint8_t *write_date(uint8_t *at, uint64_t value)
{
	uint64_t word = (value & 0xfffffff) | (value >> 28) << 32;
	word += (word & 0xfffc000) * 3;
	word += word & 0x3f803f803f80;
	word |= 0x8080808080;
	memcpy(at, &word, sizeof word);
	return at + 6;
}

__attribute__((always_inline)) static inline uint8_t *write_number(uint8_t *at, uint64_t value)
{
	if (__builtin_expect(value < 0x80, 1)) {
		*at = (uint8_t)value;
		return at + 1;
	}
	if (value >> 35 != 0 && value >> 42 == 0)
		return write_date(at, value);

	for (; value >= 0x80; value >>= 7)
		*at++ = (uint8_t)(value | 0x80);
	*at++ = (uint8_t)value;
	return at;
}

__attribute__((always_inline)) static inline uint8_t *write_text(uint8_t *at, struct span text)
{
	at = write_number(at, text.len);
	if (text.len > 0)
		memcpy(at, text.data, text.len);
	return at + text.len;
}

/* Returns the end of `out`, behind which so many bytes may be written. */
static inline uint8_t *room_for(struct buf *out, size_t bytes)
{
	buf_reserve(out, bytes);
	return out->data + out->len;
}

static inline void put_number(struct buf *out, uint64_t value)
{
	buf_reserve(out, NUMBER_BYTES_MAX);
	out->len = (size_t)(write_number(out->data + out->len, value) - out->data);
}

static inline uint64_t get_number(struct reader *r)
{
	if (__builtin_expect(r->rest.len > 0 && r->rest.data[0] < 0x80, 1)) { /* most numbers of a row */
		r->rest.len--;
		return *r->rest.data++;
	}
	uint64_t value = 0;
	for (size_t i = 0; i < r->rest.len && i < NUMBER_BYTES_MAX; i++) {
		value |= (uint64_t)(r->rest.data[i] & 0x7f) << 7 * i;
		if (r->rest.data[i] < 0x80) {
			r->rest = (struct span){ r->rest.data + i + 1, r->rest.len - i - 1 };
			return value;
		}
	}
	r->failed = true;
	return 0;
}

#define PUT_NUMBER(field) put_number(out, x->field);
#define WRITE_NUMBER(field) at = write_number(at, x->field);
#define WRITE_TEXT(field) at = write_text(at, x->field);
#define COUNT_NUMBER(field) most += NUMBER_BYTES_MAX;
#define COUNT_TEXT(field) most += NUMBER_BYTES_MAX + x->field.len;
#define COPY_FIELD(field) f.field = row->field;
#define PUT_TEXT(field) put_number(out, x->field.len); buf_append(out, x->field.data, x->field.len);
#define CLEAR_NUMBER(field) x->field = 0;
#define CLEAR_TEXT(field) x->field = span_of(NULL, 0);
#define GET_NUMBER(field) x->field = (__typeof__(x->field))get_number(r);
#define GET_TEXT(field) x->field = read_bytes(r, get_number(r));

static void put_attempt(struct buf *out, const struct attempt_info *x)
{
	ATTEMPT_NUMBERS(PUT_NUMBER)
	ATTEMPT_TEXTS(PUT_TEXT)
}

uint8_t row_put_outcome(struct buf *out, const struct finished *f)
{
	const struct finished *x = f;
	size_t most = 0;
	OUTCOME_NUMBERS(COUNT_NUMBER)
	ENSURE(most <= UINT8_MAX);
	OUTCOME_TEXTS(COUNT_TEXT)

	uint8_t *const start = room_for(out, most);
	uint8_t *at = start;
	OUTCOME_NUMBERS(WRITE_NUMBER)
	const uint8_t texts_at = (uint8_t)(at - start);
	OUTCOME_TEXTS(WRITE_TEXT)
	out->len += (size_t)(at - start);

	for (uint32_t i = 0; i < x->info.attempt_count; i++)
		put_attempt(out, &x->info.attempts[i]);
	return texts_at;
}

static inline void put_padding(struct buf *out)
{
	if (out->len % ROW_ALIGN == 0)
		return;

	memset(room_for(out, ROW_ALIGN), 0, ROW_ALIGN);
	out->len += -out->len % ROW_ALIGN;
}

void row_put_submission(struct buf *out, const struct history_row *row)
{
	const struct history_row *x = row;
	size_t most = NUMBER_BYTES_MAX;
	SUBMISSION_NUMBERS(COUNT_NUMBER)
	SUBMISSION_TEXTS(COUNT_TEXT)

	uint8_t *at = room_for(out, most);
	SUBMISSION_NUMBERS(WRITE_NUMBER)
	SUBMISSION_TEXTS(WRITE_TEXT)
	WRITE_NUMBER(info.head.len)
	out->len = (size_t)(at - out->data);

	put_padding(out);
	buf_append(out, x->info.head.data, x->info.head.len);
	put_padding(out);
}

__attribute__((always_inline)) static inline void put_process(struct buf *out, const struct process_info *x)
{
	uint8_t *at = room_for(out, NUMBER_BYTES_MAX + x->host.len + NUMBER_BYTES_MAX);
	WRITE_TEXT(host)
	WRITE_NUMBER(pid)
	out->len = (size_t)(at - out->data);
}

void row_put_processes(struct buf *out, const struct finished *f, bool log_may_follow)
{
	bool needed = log_may_follow || f->info.process.host.len > 0;
	for (uint32_t i = 0; !needed && i < f->info.attempt_count; i++)
		needed = f->info.attempts[i].process.host.len > 0;
	if (!needed)
		return;

	put_process(out, &f->info.process);
	for (uint32_t i = 0; i < f->info.attempt_count; i++)
		put_process(out, &f->info.attempts[i].process);
}

void row_put_no_processes(struct buf *out, uint32_t attempt_count)
{
	for (uint32_t i = 0; i <= attempt_count; i++)
		put_process(out, &(struct process_info){ .pid = 0 });
}

void row_put_log(struct buf *out, const struct history_row *row)
{
	const struct history_row *x = row;
	const bool has_blob = x->info.blob_size > 0;
	if (x->info.log.len + x->steps.len > 0 || has_blob) {
		PUT_TEXT(info.log)
	}
	if (x->steps.len > 0 || has_blob) {
		PUT_TEXT(steps)
	}
	if (has_blob) {
		PUT_NUMBER(info.blob_size)
	}
	put_padding(out);
}

static uint32_t crc_of(struct span row)
{
	return crc32c(0, span_sub(row, offsetof(struct row_frame, task), row.len - offsetof(struct row_frame, task)));
}

void row_seal(uint8_t *row, size_t size, uint64_t task)
{
	struct row_frame frame = { .size = (uint32_t)size, .task = task };
	memcpy(row, &frame, sizeof frame);
	frame.crc = crc_of(span_of(row, size));
	memcpy(row, &frame, sizeof frame);
}

void row_put(struct buf *out, const struct history_row *row)
{
	struct attempt_info attempts[LIMIT_HISTORY];
	struct finished f = { .info = { .process = row->info.process, .attempts = attempts } };
	memcpy(attempts, row->info.attempts, sizeof attempts);
	OUTCOME_NUMBERS(COPY_FIELD)
	OUTCOME_TEXTS(COPY_FIELD)

	size_t start = out->len;
	(void)buf_extend(out, sizeof(struct row_frame));
	(void)row_put_outcome(out, &f);
	row_put_submission(out, row);
	row_put_processes(out, &f, row->info.log.len + row->steps.len > 0 || row->info.blob_size > 0);
	row_put_log(out, row);
	row_seal(out->data + start, out->len - start, row->info.task);
}

/* A CRC is linear: between rows that differ only in their ids, it changes by a value that depends only on the bits that flip. From one id
 * to the next, those are given by the number of trailing zeros. So each change is computed once, and then reused. */
static void seal_copy(uint8_t *row, size_t size, uint64_t task, uint32_t changes[64])
{
	struct row_frame frame, before;
	uint32_t *change = &changes[__builtin_ctzll(task)];
	memcpy(&before, row - size, sizeof before);
	if (*change == 0) {
		row_seal(row, size, task);
		memcpy(&frame, row, sizeof frame);
		*change = frame.crc ^ before.crc;
		return;
	}
	frame = (struct row_frame){ .size = before.size, .crc = before.crc ^ *change, .task = task };
	memcpy(row, &frame, sizeof frame);
}

uint32_t row_put_copies(struct buf *out, size_t size, size_t outcome_bytes, uint64_t task, const uint32_t *payload_sizes, uint32_t count)
{
	buf_reserve(out, size * count);
	const uint8_t *first = out->data + out->len - size;
	struct reader r = { .rest = span_sub(span_of(first, size), sizeof(struct row_frame), size - sizeof(struct row_frame)) };
	(void)read_bytes(&r, outcome_bytes);
	(void)get_number(&r); /* the date of submission; the payload size is next */
	const size_t size_at = size - r.rest.len;
	uint64_t last_size = get_number(&r);
	const size_t size_end = size - r.rest.len;
	uint32_t i = 0, changes[64] = { 0 };
	for (; i < count; last_size = payload_sizes[i++], out->len += size) {
		uint8_t *copy = memcpy(out->data + out->len, first, size);
		if (write_number(copy + size_at, payload_sizes[i]) != copy + size_end)
			break;
		if (payload_sizes[i] == last_size)
			seal_copy(copy, size, task + 1 + i, changes);
		else
			row_seal(copy, size, task + 1 + i);
	}
	return i;
}

bool row_next(struct span *rest, struct span *row, uint64_t *task)
{
	struct row_frame frame;
	if (rest->len < sizeof frame)
		return false;
	memcpy(&frame, rest->data, sizeof frame);
	if (frame.size < sizeof frame || frame.size % ROW_ALIGN != 0 || frame.size > MIN_OF(rest->len, (size_t)ROW_BYTES_MAX))
		return false;
	*task = frame.task;
	*row = span_sub(*rest, 0, frame.size);
	*rest = span_sub(*rest, frame.size, rest->len - frame.size);
	return true;
}

static void get_attempt(struct reader *r, struct attempt_info *x)
{
	ATTEMPT_NUMBERS(GET_NUMBER)
	ATTEMPT_TEXTS(GET_TEXT)
}

static void get_process(struct reader *r, struct process_info *x)
{
	GET_TEXT(host)
	GET_NUMBER(pid)
}

static inline bool get_outcome_texts(struct reader *r, struct history_row *x)
{
	OUTCOME_TEXTS(GET_TEXT)
	if (x->info.attempt_count > LIMIT_HISTORY || x->info.state >= TASK_STATES)
		return false;
	for (uint32_t i = 0; i < x->info.attempt_count; i++)
		get_attempt(r, &x->info.attempts[i]);
	return !r->failed;
}

__attribute__((flatten)) bool row_read_outcome_texts(struct span texts, struct history_row *out)
{
	return get_outcome_texts(&(struct reader){ .rest = texts }, out);
}

void row_clear_submission(struct history_row *row)
{
	struct history_row *x = row;
	SUBMISSION_NUMBERS(CLEAR_NUMBER)
	SUBMISSION_TEXTS(CLEAR_TEXT)
	x->info.head = x->info.log = x->steps = span_of(NULL, 0);
	x->info.blob_size = 0;
}

bool row_read(struct span row, struct history_row *out)
{
	struct row_frame frame;
	read_into(&(struct reader){ .rest = row }, &frame, sizeof frame);
	return row.len >= sizeof frame && frame.crc == crc_of(row) && row_read_unverified(row, out);
}

bool row_read_unverified(struct span row, struct history_row *out)
{
	struct reader reader = { .rest = row }, *r = &reader;
	struct history_row *x = out;
	struct row_frame frame;
	read_into(r, &frame, sizeof frame);
	if (r->failed)
		return false;
	*x = (struct history_row){ .info.task = frame.task };
	OUTCOME_NUMBERS(GET_NUMBER)
	if (!get_outcome_texts(r, x))
		return false;
	SUBMISSION_NUMBERS(GET_NUMBER)
	SUBMISSION_TEXTS(GET_TEXT)
	uint64_t head_bytes = get_number(r);
	(void)read_bytes(r, r->rest.len % ROW_ALIGN);
	x->info.head = read_bytes(r, head_bytes);
	if (r->failed)
		return false;
	(void)read_bytes(r, r->rest.len % ROW_ALIGN);
	for (uint32_t i = 0; i <= x->info.attempt_count; i++) /* the end of the row, and the zeros of an erased one, read as empty */
		get_process(r, i == 0 ? &x->info.process : &x->info.attempts[i - 1].process);
	GET_TEXT(info.log)
	GET_TEXT(steps)
	x->info.blob_size = r->failed ? 0 : get_number(r);
	return true;
}

bool row_find_bulk(struct span start, size_t size, size_t *end)
{
	enum { BULK_BYTES_MIN = 4096 }; /* above the name of a blob, and above all that an erased row keeps */
	struct reader reader = { .rest = start }, *r = &reader;
	struct history_row row = { .info.task = 0 }, *x = &row;
	(void)read_bytes(r, sizeof(struct row_frame));
	OUTCOME_NUMBERS(GET_NUMBER)
	if (!get_outcome_texts(r, x))
		return false;

	*end = 0;
	if (row.info.erased || row.until_ms == 0) {
		*end = start.len < size ? size : 0;
		return start.len >= BULK_BYTES_MIN;
	}

	SUBMISSION_NUMBERS(GET_NUMBER)
	GET_TEXT(info.type)
	GET_TEXT(info.principal)
	const uint32_t texts = row.info.state == TASK_DONE ? 2 : 1; /* the payload, and then the result. A list shows an error */
	for (uint32_t i = 0; i < texts; i++) {
		const uint64_t len = get_number(r);
		const size_t at = start.len - r->rest.len;
		if (!r->failed && len > r->rest.len && len >= BULK_BYTES_MIN && len <= size - at) {
			*end = at + len;
			return true;
		}
		(void)read_bytes(r, len);
	}
	return !r->failed;
}

bool row_read_head(struct history_row *row, struct task_head *head)
{
	char text[128];
	if (row->info.head.len == 0 || task_head_decode(row->info.head, head, text) != ERR_OK)
		return false;
	row->info.type = head->type;
	row->info.key = head->key;
	row->info.group = head->group;
	row->info.after_group = head->after_group;
	row->info.payload_kind = head->payload;
	return true;
}

void row_erase(uint8_t *row, size_t size, uint64_t task)
{
	struct history_row was, left = { .info.task = task };
	struct task_head head;
	struct buf bytes = { NULL, 0, 0 };
	if (row_read(span_of(row, size), &was)) {
		(void)row_read_head(&was, &head); /* the type stays, for permissions */
		const struct task_info *i = &was.info;
		left = (struct history_row){ .queue = was.queue, .resolved = was.resolved, .until_ms = was.until_ms };
		left.info = (struct task_info){ .task = task, .state = i->state, .priority = i->priority, .code = i->code, .type = i->type,
						.submitted_ms = i->submitted_ms, .settled_ms = i->settled_ms, .acquired = i->acquired,
						.failed = i->failed, .max_attempts = i->max_attempts, .erased = true };
	}
	row_put(&bytes, &left);
	memset(row, 0, size);
	if (bytes.len <= size)
		memcpy(row, bytes.data, bytes.len);
	row_seal(row, size, task);
	buf_free(&bytes);
}

void row_filter_put(struct buf *out, const struct row_filter *filter)
{
	const struct row_filter *x = filter;
	FILTER_NUMBERS(PUT_NUMBER)
	FILTER_TEXTS(PUT_TEXT)
}

bool row_filter_read(struct span bytes, struct row_filter *out)
{
	struct reader reader = { .rest = bytes }, *r = &reader;
	struct row_filter *x = out;
	*x = (struct row_filter){ .low = 0 };
	FILTER_NUMBERS(GET_NUMBER)
	FILTER_TEXTS(GET_TEXT)
	return !r->failed && x->match.state < TASK_STATES;
}
