/* broker/history/backlog.c: finished tasks and erasures that wait for the writer, and the rows that are made of them.
 *
 * Apply adds to the backlog without any I/O. An entry has the addresses of the task's records, which the writer reads from the log. */
#include "broker/records/heads.h"
#include "broker/schedule/dates.h"
#include "broker/state/portion.h"
#include "broker/state/vnet.h"
#include "broker/tasks/finished/finished.h"
#include "broker/tasks/steps/steps.h"
#include "broker/typeindex/type_index.h"
#include "history_impl.h"
#include "skim.h"

enum { BEHIND_BYTES = 16 << 20, BACKLOG_BYTES_MAX = 128 << 20, KEPT_BYTES = 256 << 10 };
enum { ERROR_BYTES_MAX = 4096, READ_AHEAD = 64, READ_AHEAD_BYTES = 1 << 20, STUCK_MS = 5000, LASTING_MS = 2 * 24 * 3600 * 1000 };
enum { STEPS_BYTES_MAX = 64 << 10, STEPS_PAGE_BYTES = 256 << 10 };

static size_t entry_bytes(const struct waiting *w)
{
	return sizeof *w + align_up(w->extra_bytes, 8) + w->journal_bytes;
}

static uint64_t backlog_bytes(const struct history *h)
{
	return h->backlog.len - h->backlog_at + h->follower_bytes;
}

/* ---- from apply ---- */

static enum stream_kind stream_of(const struct finished *f)
{
	if (f->scratch)
		return STREAM_SCRATCH;
	if (f->discarded)
		return STREAM_SPARE;
	return f->info.state != TASK_DONE ? STREAM_FAILURES : f->until_ms - f->info.settled_ms > LASTING_MS ? STREAM_LASTING : STREAM_SUCCESSES;
}

static void on_finished(void *ctx, struct finished *f)
{
	struct history *h = ctx;
	const struct dates *dates = h->config.dates;
	struct waiting w = {
		.index = log_applying(h->log), .task = f->info.task, .addr = f->addr, .result_addr = f->result_addr, .item = f->item,
		.settled_ms = dates_shown(dates, f->info.settled_ms), .until_ms = f->until_ms, .keeps_payload = f->keeps_payload,
		.stream = (uint8_t)stream_of(f), .state = f->info.state, .attempt_count = (uint8_t)f->info.attempt_count,
	};
	h->last.known = false;
	if (w.index <= h->m.through) /* a replay of what is on disk already */
		return;
	if (backlog_bytes(h) > BACKLOG_BYTES_MAX) {
		history_lose(h, w.stream, w.settled_ms, w.task);
		h->stats.dropped_total++;
		return;
	}
	const struct task_type *type = type_index_find(h->config.types, w.task);
	if (type && !span_eq(type->name, type->resolved))
		f->resolved = type->resolved;
	f->info.settled_ms = w.settled_ms;
	f->info.leased_ms = dates_shown(dates, f->info.leased_ms);
	f->info.started_ms = dates_shown(dates, f->info.started_ms);
	for (uint32_t i = 0; i < f->info.attempt_count; i++)
		f->info.attempts[i].time_ms = dates_shown(dates, f->info.attempts[i].time_ms);
	f->info.worker.len = MIN_OF(f->info.worker.len, (size_t)LIMIT_NAME_BYTES);
	size_t start = h->backlog.len;
	(void)buf_extend(&h->backlog, sizeof w);
	w.texts_at = row_put_outcome(&h->backlog, f);
	w.outcome_bytes = (uint16_t)(h->backlog.len - start - sizeof w);
	row_put_processes(&h->backlog, f, (w.result_addr && w.state != TASK_DONE) || f->has_steps);
	w.extra_bytes = (uint16_t)(h->backlog.len - start - sizeof w);
	(void)buf_extend(&h->backlog, start + entry_bytes(&w) - h->backlog.len);
	if (f->has_steps) {
		w.has_steps = true;
		buf_append(&h->backlog, f->journal.data, f->journal.len);
		w.journal_bytes = (uint32_t)f->journal.len;
		w.compensation = f->compensation;
	}
	memcpy(h->backlog.data + start, &w, sizeof w);
	h->added++;
	h->last.at = start;
	h->last.type = type;
	h->last.known = true;
}

/* The task joins the last entry if it is the next one of the same record. Otherwise it gets a copy of that entry. */
static bool on_alike(void *ctx, uint64_t task, uint64_t addr, uint32_t item)
{
	struct history *h = ctx;
	if (!h->last.known || backlog_bytes(h) > BACKLOG_BYTES_MAX)
		return false;
	struct waiting *w = (void *)(h->backlog.data + h->last.at);
	const size_t size = entry_bytes(w);
	if (addr == w->addr && task == w->task + w->followers + 1 && item == w->item + w->followers + 1) {
		w->followers++;
		h->follower_bytes += size;
	} else if (type_index_find(h->config.types, task) == h->last.type) {
		w = (void *)buf_extend(&h->backlog, size);
		memcpy(w, h->backlog.data + h->last.at, size);
		h->last.at = h->backlog.len - size;
		w->task = task;
		w->addr = addr;
		w->item = item;
		w->followers = 0;
	} else {
		return false;
	}
	h->added++;
	return true;
}

static void note_erasure(struct history *h)
{
	h->last.known = false;
	h->added++;
	h->erasure_index = MAX_OF(log_applying(h->log), log_applied(h->log));
	h->copy.stale = h->copy.fetching;
}

void backlog_add_scrub(void *history)
{
	struct history *h = history;
	const struct waiting w = { .index = log_applying(h->log), .stream = STREAMS };
	buf_append(&h->backlog, &w, sizeof w);
	h->scrubs++;
	note_erasure(h);
}

void backlog_add_erasure(struct history *h, struct erased e, struct span filter)
{
	const struct waiting w = { .index = log_applying(h->log), .task = e.task, .vnet = e.vnet, .erasures = e.count - h->erasures_added,
				   .extra_bytes = (uint16_t)filter.len, .stream = STREAMS };
	size_t end = h->backlog.len + entry_bytes(&w);
	buf_append(&h->backlog, &w, sizeof w);
	buf_append(&h->backlog, filter.data, w.extra_bytes);
	(void)buf_extend(&h->backlog, end - h->backlog.len);
	note_erasure(h);
	h->erasures_added = e.count;
}

static void on_erased(void *ctx, struct erased e, struct span filter)
{
	struct history *h = ctx;
	if (e.count > h->erasures_added) /* else a replay */
		backlog_add_erasure(h, e, filter);
}

void backlog_attach(struct history *h)
{
	archive_attach(h->config.tasks, (struct archive_hooks){ h, on_finished, on_erased, backlog_add_scrub, spans_raised, on_alike });
}

/* ---- for the writer ---- */

static uint64_t behind_bytes(const struct history *h)
{
	return h->config.memory_cap ? MIN_OF((uint64_t)BEHIND_BYTES, h->config.memory_cap / 32) : BEHIND_BYTES;
}

void history_note_delivery(struct history *h, uint64_t addr, const struct submit_record *record)
{
	if (h)
		delivered_add(&h->delivered, addr, record, behind_bytes(h) / 8);
}

bool history_is_behind(const struct history *h)
{
	return h && backlog_bytes(h) > behind_bytes(h);
}

void history_limit_uses(const struct history *h, struct limit_uses *out)
{
	struct history_stats stats;
	history_get_stats(h, &stats);
	limit_note(out, USE_history, stats.bytes, stats.size_max, 0);
	limit_note(out, USE_history_backlog, backlog_bytes(h), behind_bytes(h), 0);
}

const struct waiting *backlog_first(const struct history *h)
{
	return h->backlog_at < h->backlog.len ? (const void *)(h->backlog.data + h->backlog_at) : NULL;
}

void backlog_pop(struct history *h, uint32_t tasks)
{
	struct waiting *w = (void *)(h->backlog.data + h->backlog_at);
	ENSURE(tasks <= w->followers + 1);
	h->taken += tasks;
	h->stuck_ms = 0;
	h->taken_index = w->index;
	h->last.known = false;
	h->follower_bytes -= MIN_OF(tasks, w->followers) * entry_bytes(w);
	if (tasks <= w->followers) {
		w->task += tasks;
		w->item += tasks;
		w->followers -= tasks;
		return;
	}
	if (w->has_steps) {
		step_fold_free(&h->steps.fold);
		h->steps.read = 0;
		h->steps.done = false;
	}
	h->backlog_at += entry_bytes(w);
	if (h->backlog_at == h->backlog.len || (h->backlog_at > KEPT_BYTES && h->backlog_at > h->backlog.len / 2)) {
		buf_consume(&h->backlog, h->backlog_at);
		h->backlog_at = 0;
	}
	if (h->backlog.len == 0 && h->backlog.cap > KEPT_BYTES)
		buf_free(&h->backlog);
}

/* The entry's submission if it need not be read from the log, or else NULL. */
static const struct submit_record *known_submission(const struct history *h, const struct waiting *w)
{
	return w->keeps_payload ? NULL : delivered_find(&h->delivered, w->addr);
}

/* Starts the reads for the next entries, so that scattered records do not cost one turn each. Too many large ones would push each
 * other out of the log's cache before their turn. */
static void read_ahead(struct history *h)
{
	struct log_record record;
	uint64_t last = 0;
	const size_t most = MIN_OF((size_t)READ_AHEAD, READ_AHEAD_BYTES / (h->record_bytes + 1));
	for (size_t at = h->backlog_at, i = 0; at < h->backlog.len && i < most; i++) {
		const struct waiting *w = (const void *)(h->backlog.data + at);
		const bool has_another_record = !is_erasure(w) && w->addr && w->addr != last;
		const bool needs_read = i > 0 && has_another_record && !known_submission(h, w);
		if (needs_read && log_fetch(h->log, w->addr, &record) == ERR_RESOURCE_EXHAUSTED)
			return;
		last = w->addr;
		at += entry_bytes(w);
	}
}

/* Neighbours in a record usually finish one after the other, so the offset of the last payload is kept. */
static bool find_payload(struct history *h, const struct submit_record *r, const struct waiting *w, struct span *out)
{
	uint32_t item = submit_record_item(r, w->item);
	if (item >= r->count)
		return false;
	*out = span_of(NULL, r->sizes[item]);
	if (!w->keeps_payload)
		return true;
	if (h->payload_place.addr != w->addr) {
		h->payload_place.addr = w->addr;
		h->payload_place.offset = h->payload_place.item = 0;
	}
	while (h->payload_place.item < item)
		h->payload_place.offset += r->sizes[h->payload_place.item++];
	while (h->payload_place.item > item)
		h->payload_place.offset -= r->sizes[--h->payload_place.item];
	if (h->payload_place.offset + out->len > r->payload.len)
		return false;
	*out = span_sub(r->payload, h->payload_place.offset, out->len);
	return true;
}

/* If one payload of a record names a blob, all do. */
static uint64_t blob_size_of(const struct submit_record *r, const struct waiting *w)
{
	if (r->payload.len != (size_t)r->count * BLOB_REF_BYTES)
		return 0;
	return payload_blob_size(r->head, span_sub(r->payload, (size_t)submit_record_item(r, w->item) * BLOB_REF_BYTES, BLOB_REF_BYTES));
}

/* Should the first entry wait for records whose fetches have returned this? A repair of the log can take any time, and checkpoints wait
 * for the backlog. So once one entry has waited in vain, those that have piled up behind it wait only for plain reads. */
static bool waits_for_records(struct history *h, enum err head, enum err result)
{
	bool overdue = h->taken < h->overdue;
	if (head != ERR_AGAIN && result != ERR_AGAIN && (overdue || (head != ERR_RESOURCE_EXHAUSTED && result != ERR_RESOURCE_EXHAUSTED)))
		return false;
	if (h->stuck_ms == 0) {
		h->stuck_ms = h->now_ms + 1;
		if (!overdue) /* too many reads look like a repair */
			read_ahead(h);
	}
	if (h->now_ms < h->stuck_ms + STUCK_MS)
		return true;
	h->overdue = h->added;
	return false;
}

/* Folds the journal of the first entry. False: its records are being read, and the next call goes on from there. */
static bool fold_journal(struct history *h, const struct waiting *w)
{
	const size_t left = w->journal_bytes - h->steps.read;
	struct span places = span_of((const uint8_t *)w + entry_bytes(w) - left, left);
	struct buf page = { NULL, 0, 0 };
	enum err e = ERR_OK;
	while (places.len > 0 && (e = steps_read_places(h->log, &places, STEPS_PAGE_BYTES, &page)) == ERR_OK) {
		struct span rest = buf_span(&page);
		for (struct step s; step_next(&rest, &s);) {
			s.e.time_ms = dates_shown(h->config.dates, s.e.time_ms);
			step_fold_add(&h->steps.fold, &s);
		}
		page.len = 0;
		h->stuck_ms = 0;
	}
	buf_free(&page);
	h->steps.read = w->journal_bytes - (uint32_t)places.len;
	if (waits_for_records(h, e, ERR_OK))
		return false;
	step_fold_end(&h->steps.fold);
	h->steps.fold.code = e == ERR_OK ? ERR_OK : ERR_DAMAGED;
	h->steps.fold.compensation = w->compensation;
	h->stats.damaged_total += e != ERR_OK;
	h->stuck_ms = 0;
	return h->steps.done = true;
}

/* Ends a row that has `used` bytes. Its steps get only the room that is left, because no version reads a larger row. */
static void put_log_and_steps(const struct history *h, struct history_row *row, size_t used, struct buf *out)
{
	enum { LENGTHS_AND_PADDING = 24 };
	struct buf steps = { NULL, 0, 0 };
	const size_t room = ROW_BYTES_MAX - MIN_OF(used + row->info.log.len + LENGTHS_AND_PADDING, (size_t)ROW_BYTES_MAX);
	step_fold_put(&h->steps.fold, MIN_OF(room, (size_t)STEPS_BYTES_MAX), &steps);
	row->steps = span_of(steps.data, steps.len <= room ? steps.len : 0);
	row_put_log(out, row);
	buf_free(&steps);
}

/* A row without a submission. Of the outcome it has only what chunk_add reads, since the entry has those bytes ready. */
static struct history_row *begin_row(struct history *h, const struct waiting *w)
{
	struct history_row *row = &h->built;
	row->info.task = w->task;
	row->info.state = w->state;
	row->info.settled_ms = w->settled_ms;
	row->info.attempt_count = w->attempt_count;
	row->until_ms = w->until_ms;

	const bool read = row_read_outcome_texts(span_of((const uint8_t *)(w + 1) + w->texts_at, w->outcome_bytes - w->texts_at), row);
	ENSURE(read);

	row_clear_submission(row);
	h->copyable.count = 0;
	return row;
}

bool backlog_build_row(struct history *h, struct buf *out)
{
	const struct waiting *w = backlog_first(h);
	struct log_record submitted, settled;
	if (w->has_steps && !h->steps.done && !fold_journal(h, w))
		return false;
	const struct submit_record *known = known_submission(h, w);
	enum err head = known ? ERR_OK : w->addr ? log_fetch(h->log, w->addr, &submitted) : ERR_NOT_FOUND;
	enum err result = w->result_addr ? log_fetch(h->log, w->result_addr, &settled) : ERR_OK;
	if ((head != ERR_OK || result != ERR_OK) && waits_for_records(h, head, result))
		return false;
	struct history_row *row = begin_row(h, w);
	struct submit_record r;
	struct span payload;
	if (known) {
		r = *known;
	} else if (head == ERR_OK) {
		h->record_bytes = submitted.body.len;
		head = submit_record_reopen(&submitted, &r);
	}
	if (head == ERR_OK && find_payload(h, &r, w, &payload)) {
		row->info.head = r.head;
		row->info.principal = r.submitter;
		row->info.submitted_ms = dates_shown(h->config.dates, r.submitted_ms);
		row->info.size = (uint32_t)payload.len;
		row->info.blob_size = blob_size_of(&r, w);
		row->has_payload = w->keeps_payload && !head_has_subject(r.head); /* erasing the subject would not find this row */
		row->info.payload = row->has_payload ? payload : span_of(NULL, 0);
		if (!w->keeps_payload && !w->result_addr && w->followers > 0 && row->info.blob_size == 0) {
			const uint32_t next = submit_record_item(&r, w->item) + 1;
			h->copyable.sizes = r.sizes + next;
			h->copyable.count = MIN_OF(w->followers, r.count - next);
		}
	} else {
		history_lose(h, w->stream, w->settled_ms, w->task); /* only a search by id, queue or state can find it */
		h->stats.damaged_total++;
	}
	if (w->result_addr && result == ERR_OK)
		row->info.result = settle_record_next(&settled, w->task, &row->info.result_kind, &h->result_place);
	if (w->result_addr && result == ERR_OK && w->state != TASK_DONE)
		row->info.log = settle_record_detail(&settled, w->task).log;
	if (w->stream == STREAM_FAILURES)
		row->info.result.len = MIN_OF(row->info.result.len, (size_t)ERROR_BYTES_MAX);
	size_t start = out->len;
	(void)buf_extend(out, sizeof(struct row_frame));
	buf_append(out, w + 1, w->outcome_bytes);
	row_put_submission(out, row);
	buf_append(out, (const uint8_t *)(w + 1) + w->outcome_bytes, w->extra_bytes - w->outcome_bytes);
	if (row->info.blob_size > 0 && w->extra_bytes == w->outcome_bytes)
		row_put_no_processes(out, w->attempt_count);
	if (w->has_steps)
		put_log_and_steps(h, row, out->len - start, out);
	else
		row_put_log(out, row);
	skim_put_trailer(out, start, w->task);
	row_seal(out->data + start, out->len - start, w->task);
	return true;
}
