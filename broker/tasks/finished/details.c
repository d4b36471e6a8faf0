/* broker/tasks/finished/details.c: where an attempt ran, and the end of its log. See details.h. */
#include "details.h"
#include "broker/records/stored_cause.h"
#include "wire/msg/failure_text.h"

enum { LINE_BYTES = 1024, TAIL_STEP = 256, ALL_TAILS_BYTES = 256 << 20 };

void tasks_holder_runs_in(struct holder *holder, struct process_info process)
{
	holder->process = process;
}

/* ---- the end of a running attempt's log ---- */

struct log_tail {
	uint32_t size, cap;
	uint8_t lines[]; /* as in TaskInfo.log */
};

static size_t tail_bytes(const struct log_tail *tail)
{
	return tail ? sizeof *tail + tail->cap : 0;
}

void log_tail_free(struct tasks *t, struct life *l)
{
	if (!l->log)
		return;
	t->details.log_bytes -= tail_bytes(l->log);
	l->log = mem_resize(t, l->log, tail_bytes(l->log), 0);
}

/* Makes room for `more` bytes, unless the tail or all tails together are at their limit. */
static void tail_grow(struct tasks *t, struct life *l, size_t more)
{
	const size_t used = l->log ? l->log->size : 0, before = tail_bytes(l->log);
	const size_t cap = MIN_OF(align_up(used + more, TAIL_STEP), (size_t)LIMIT_LOG_TAIL_BYTES), after = sizeof *l->log + cap;
	if (after <= before || t->details.log_bytes + after - before > within_budget(t, ALL_TAILS_BYTES, 16))
		return;
	t->details.log_bytes += after - before;
	l->log = mem_resize(t, l->log, before, after);
	*l->log = (struct log_tail){ (uint32_t)used, (uint32_t)cap };
}

/* Drops the oldest lines until this one fits. A long line ends with an ellipsis. */
static void tail_push(struct log_tail *tail, uint8_t level, struct span line)
{
	char text[LINE_BYTES];
	size_t size = text_shorten(text, MIN_OF(sizeof text, tail->cap - 2u), line), from = 0;
	while (tail->size - from + size + 2 > tail->cap)
		from = (size_t)((uint8_t *)memchr(tail->lines + from, '\n', tail->size - from) - tail->lines) + 1;
	if (from > 0)
		memmove(tail->lines, tail->lines + from, tail->size - from);
	uint8_t *at = tail->lines + tail->size - from;
	*at++ = (uint8_t)('0' + level);
	for (size_t i = 0; i < size; i++)
		*at++ = text[i] ? (uint8_t)text[i] : ' ';
	*at++ = '\n';
	tail->size = (uint32_t)(at - tail->lines);
}

void log_tail_add(struct tasks *t, struct hot *h, uint8_t level, struct span text)
{
	for (size_t at = 0; at < text.len;) {
		struct life *l = life_of(t, h);
		const uint8_t *end = memchr(text.data + at, '\n', text.len - at);
		const struct span line = span_sub(text, at, end ? (size_t)(end - text.data) - at : text.len - at);
		tail_grow(t, l, MIN_OF(line.len, (size_t)LINE_BYTES) + 2);
		if (l->log && line.len > 0)
			tail_push(l->log, level, line);
		at += line.len + 1;
	}
}

/* ---- records ---- */

struct attempt_detail detail_of(const struct holder *holder, const struct hot *h, const struct outcome *item)
{
	const bool ends_badly = item->kind == OUTCOME_DEAD || item->kind == OUTCOME_LOST || item->kind == OUTCOME_EXPIRED;
	const bool failed = item->verb == REPORT_FAIL ? item->kind != OUTCOME_CANCELLED : ends_badly;
	const struct log_tail *tail = failed && h->life ? h->life->log : NULL;
	return (struct attempt_detail){ holder ? holder->process : (struct process_info){ .pid = 0 },
					tail ? span_of(tail->lines, tail->size) : span_of(NULL, 0) };
}

size_t details_room(struct log *log, size_t size)
{
	const size_t room = MIN_OF(log_append_room(log), (size_t)LIMIT_RECORD_BYTES);
	return room - MIN_OF(room, size + LOG_RECORD_HEADER + 8);
}

/* Every version stops reading a record's details at a log above the limit. So the oldest lines make room for the cause. */
static struct span log_with_cause(struct span lines, struct cause cause, uint8_t out[LIMIT_LOG_TAIL_BYTES])
{
	uint8_t stored[STORED_CAUSE_BYTES_MAX];
	const size_t cause_size = stored_cause_put(stored, cause);

	while (lines.len + cause_size > LIMIT_LOG_TAIL_BYTES) {
		const uint8_t *end = memchr(lines.data, '\n', lines.len);
		const size_t oldest = end ? (size_t)(end - lines.data) + 1 : lines.len;
		lines = span_sub(lines, oldest, lines.len - oldest);
	}

	if (lines.len > 0)
		memcpy(out, lines.data, lines.len);
	memcpy(out + lines.len, stored, cause_size);
	return span_of(out, lines.len + cause_size);
}

void details_add(struct tasks *t, uint32_t item, struct attempt_detail detail, struct cause cause, size_t room)
{
	struct buf *out = &t->details.scratch;
	uint8_t log[LIMIT_LOG_TAIL_BYTES] __attribute__((uninitialized));
	if (cause.reason.len > 0)
		detail.log = log_with_cause(detail.log, cause, log);

	if (out->len + rec_detail_size(&detail) > room)
		detail.log = stored_log_without_lines(detail.log);
	if (out->len + rec_detail_size(&detail) > room)
		detail.log.len = 0;
	if ((detail.log.len > 0 || (out->len == 0 && detail.process.host.len > 0)) && out->len + rec_detail_size(&detail) <= room)
		rec_detail_put(out, item, &detail);
}

void note_set_process(struct attempt_note *n, struct process_info process)
{
	n->pid = process.pid;
	n->host_size = (uint8_t)process.host.len;
	if (process.host.len > 0)
		memcpy(n->host, process.host.data, process.host.len);
}

/* ---- checkpoint ---- */

/* Earlier versions refuse a checkpoint with an unknown part. So the processes are a stream of bytes, cut into entries of the list of recent
 * outcomes. Each entry has the id of a real outcome later in the list: those versions load it, and then replace it with that outcome. */
enum { PIECE_VERB = 0xfe, PIECE_AT = offsetof(struct recent, settled_ms), PIECE_BYTES = offsetof(struct recent, state) - PIECE_AT };

/* For each task with a known process: its id, and then for each note the pid, the size of the host, and the host. */
static void put_stream(const struct life *l, struct buf *stream)
{
	bool known = false;
	for (uint32_t k = 0; l && k < l->note_count; k++)
		known = known || l->notes[k].host_size > 0;
	if (!known)
		return;
	buf_append(stream, &l->task, sizeof l->task);
	for (const struct attempt_note *n = l->notes; n < l->notes + l->note_count; n++) {
		buf_append(stream, &n->pid, sizeof n->pid);
		buf_append(stream, &n->host_size, sizeof n->host_size);
		buf_append(stream, n->host, n->host_size);
	}
}

void processes_put(const struct tasks *t, struct hot *const *hots, uint32_t count, struct buf *out)
{
	struct buf stream = { NULL, 0, 0 };
	uint64_t outcome = 0;
	for (uint32_t i = 0; t->notes_kept > 0 && outcome == 0 && i <= t->recent_mask; i++)
		outcome = t->recent[i].task;
	for (uint32_t i = 0; outcome != 0 && i < count; i++) {
		put_stream(hots[i]->life, &stream);
		while (stream.len >= PIECE_BYTES || (stream.len > 0 && i + 1 == count)) {
			struct recent piece = { .task = outcome, .verb = PIECE_VERB };
			const size_t size = MIN_OF(stream.len, (size_t)PIECE_BYTES);
			memcpy((uint8_t *)&piece + PIECE_AT, stream.data, size);
			buf_append(out, &piece, sizeof piece);
			buf_consume(&stream, size);
		}
	}
	buf_free(&stream);
}

bool processes_get_piece(struct tasks *t, const struct recent *entry)
{
	if (entry->state != TASK_UNKNOWN || entry->verb != PIECE_VERB)
		return false;
	buf_append(&t->details.scratch, (const uint8_t *)entry + PIECE_AT, PIECE_BYTES);
	return true;
}

bool processes_get(struct tasks *t)
{
	struct reader r = { .rest = buf_span(&t->details.scratch) };
	bool good = true;
	for (uint64_t task; good && (task = read_u64(&r)) != 0;) { /* zeros fill the last piece */
		const struct hot *h = hot_find(t, task);
		good = h && h->life;
		for (uint32_t k = 0; good && k < h->life->note_count; k++) {
			struct process_info process = { .pid = read_u32(&r) };
			uint8_t size;
			read_into(&r, &size, sizeof size);
			process.host = read_bytes(&r, size);
			good = !r.failed && size <= LIMIT_HOST_BYTES;
			if (good)
				note_set_process(&h->life->notes[k], process);
		}
	}
	buf_free(&t->details.scratch);
	return good;
}
