/* broker/tasks/steps/read.c: reads journals from the log, and rewrites their parts as single records. */
#include "journal.h"

enum { READ_AHEAD = 16, MERGE_ALWAYS_BYTES = 4096, MERGE_BYTES_MAX = 256 << 10 };

bool steps_any(const struct tasks *t) { return t->steps.journals.count > 0; }

uint32_t steps_journal_count(const struct tasks *t) { return t->steps.journals.count; }

bool steps_begun(const struct tasks *t, uint64_t task)
{
	const struct hot *h = task ? hot_find(t, task) : NULL;
	return h && h->has_steps;
}

enum steps_level steps_needed(const struct tasks *t, uint64_t task)
{
	if (!steps_begun(t, task))
		return STEPS_NONE;
	return journal_of(t, task)->needs_steps_2 ? STEPS_2 : STEPS_1;
}

bool steps_any_needs_2(const struct tasks *t) { return t->steps.need_steps_2 > 0; }

bool steps_unapplied(const struct tasks *t, uint64_t task)
{
	const struct journal *j = journal_of(t, task);
	return j && j->unapplied > 0;
}

struct steps_view steps_show(const struct tasks *t, uint64_t task)
{
	const struct journal *j = journal_of(t, task);
	if (!j)
		return (struct steps_view){ 0 };
	const struct hot *h = hot_find(t, task);
	const bool suspended = h->suspended && h->final == TASK_UNKNOWN && h->state == TASK_SCHEDULED;
	const struct span waits = span_of(journal_list(j, LIST_WAITS), j->n.waits_size);
	return (struct steps_view){ j->n.entries, j->n.arrivals, j->n.unread, j->n.children, suspended, waits,
				    j->n.written, j->has_marks ? journal_marks(j)->due_below : 0, j->generation };
}

static size_t part_size(const struct journal_part *p)
{
	return p->bytes + (p->what == PART_ENTRIES || p->what == PART_SLICE ? 0 : sizeof(struct step_entry));
}

static enum err slice_read(const struct log_record *record, const struct journal_part *p, uint32_t skip, struct buf *out)
{
	if (record->kind != REC_STEP || record->body.len < sizeof(struct rec_step))
		return ERR_DAMAGED;

	struct span entries = span_sub(record->body, sizeof(struct rec_step), record->body.len - sizeof(struct rec_step));
	const uint64_t first = p->ref >> 32, end = first + (uint32_t)p->ref;
	struct step s;
	for (uint64_t i = 0; i < end; i++) {
		if (!step_next(&entries, &s))
			return ERR_DAMAGED;
		if (i >= first + skip)
			step_append(out, s);
	}
	return ERR_OK;
}

static enum err stand_in_read(const struct log_record *record, const struct journal_part *p, struct buf *out)
{
	struct settle_view v;
	if (record->kind != REC_SETTLE || rec_settle_read(record->body, &v) != ERR_OK || p->bytes >= v.count)
		return ERR_DAMAGED;

	struct outcome end;
	settle_outcome(&v, p->bytes, &end);
	struct step s = { .e = { .ref = p->ref, .kind = STEP_CHILD_END, .state = (uint8_t)outcome_state(&end), .code = p->code } };
	s.value = settle_record_result(record, end.task, &s.e.payload);
	step_append(out, s);
	return ERR_OK;
}

/* An arrival that has no REC_STEP. `record` is that of the part, if it has one. */
static enum err arrival_read(const struct log_record *record, const struct journal_part *p, struct buf *out)
{
	struct step s = { .e = { .time_ms = p->ref, .kind = p->what == PART_CANCEL ? STEP_CANCEL : STEP_REDRIVE, .state = TASK_DONE } };
	if (p->what == PART_REDRIVE) {
		s.flags = p->code & STEP_FLAG_FORCED;
	} else if (p->what == PART_CHILD_RETRY) {
		s.e = (struct step_entry){ .ref = p->ref, .kind = STEP_CHILD_RETRY, .state = TASK_READY };
	} else if (p->what == PART_SUBMITTED) {
		struct submit_view v;
		if (record->kind != REC_SUBMIT || rec_submit_read(record->body, &v) != ERR_OK || !submitted_message(v.head, &s))
			return ERR_DAMAGED;
		s.e.time_ms = p->ref;
	} else if (part_is_child_end(p)) {
		s.e = (struct step_entry){ .ref = p->ref, .kind = STEP_CHILD_END, .state = p->what, .code = p->code };
		if (p->addr)
			s.value = settle_record_result(record, p->ref, &s.e.payload);
	}

	if (s.name.len + s.value.len != p->bytes)
		return ERR_DAMAGED;
	step_append(out, s);
	return ERR_OK;
}

/* Appends the part's entries, without the first `skip`. */
static enum err part_read(struct log *log, const struct journal_part *p, uint32_t skip, struct buf *out)
{
	struct log_record record = { .kind = 0 };
	enum err e = p->addr ? log_fetch(log, p->addr, &record) : ERR_OK;
	if (e != ERR_OK)
		return e == ERR_RESOURCE_EXHAUSTED ? ERR_AGAIN : e;
	if (p->what == PART_SLICE)
		return slice_read(&record, p, skip, out);
	if (p->what == PART_STAND_IN)
		return stand_in_read(&record, p, out);
	if (p->what != PART_ENTRIES)
		return arrival_read(&record, p, out);

	if (record.kind != REC_STEP || record.body.len != sizeof(struct rec_step) + p->bytes)
		return ERR_DAMAGED;
	struct span entries = span_sub(record.body, sizeof(struct rec_step), p->bytes);
	for (struct step s; skip > 0 && step_next(&entries, &s);)
		skip--;
	buf_append(out, entries.data, entries.len);
	return ERR_OK;
}

/* Appends the parts from *at up to `end` while they fit, and advances *at. The first one always fits. */
static enum err parts_read(struct log *log, const struct journal *j, uint32_t *at, uint32_t end, uint32_t skip, size_t max, struct buf *out)
{
	const uint32_t from = *at;
	enum err e = ERR_OK;
	for (; *at < end && (*at == from || out->len + part_size(&j->parts[*at]) <= max); ++*at) {
		const size_t before = out->len;
		e = part_read(log, &j->parts[*at], *at == from ? skip : 0, out);

		const bool is_underestimated = *at > from && out->len > max;
		if (e != ERR_OK || is_underestimated) {
			out->len = before;
			break;
		}
	}

	struct log_record record;
	for (uint32_t i = *at + 1; e == ERR_AGAIN && i < MIN_OF(end, *at + READ_AHEAD); i++)
		if (j->parts[i].addr && log_fetch(log, j->parts[i].addr, &record) == ERR_RESOURCE_EXHAUSTED)
			break;
	return *at > from ? ERR_OK : e;
}

enum err steps_read(struct tasks *t, struct log *log, uint64_t task, uint32_t *next, size_t bytes_max, struct buf *out)
{
	const struct journal *j = journal_of(t, task);
	if (!j || *next >= j->n.entries)
		return ERR_OK;
	uint32_t at = journal_position(j, *next);
	enum err e = parts_read(log, j, &at, j->n.part_count, *next - j->parts[at].first, bytes_max, out);
	if (e == ERR_OK)
		*next = part_end(j, at - 1);
	return e;
}

struct span steps_places(const struct tasks *t, uint64_t task)
{
	const struct journal *j = journal_of(t, task);
	return j ? span_of(j->parts, j->n.part_count * sizeof *j->parts) : span_of(NULL, 0);
}

enum err steps_read_places(struct log *log, struct span *places, size_t bytes_max, struct buf *out)
{
	const struct journal j = { .parts = (struct journal_part *)(uintptr_t)places->data };
	struct log_record record;
	uint32_t at = 0;
	if (j.parts->addr && log_fetch(log, j.parts->addr, &record) == ERR_RESOURCE_EXHAUSTED)
		return ERR_RESOURCE_EXHAUSTED;
	enum err e = parts_read(log, &j, &at, (uint32_t)(places->len / sizeof *j.parts), 0, bytes_max, out);
	*places = span_sub(*places, at * sizeof *j.parts, places->len - at * sizeof *j.parts);
	return e;
}

/* ---- merging ---- */

static uint8_t version_of(const struct journal *j)
{
	if (j->has_uncancellable)
		return REC_STEP_4;
	if (j->has_marks)
		return REC_STEP_3;
	return j->revised ? REC_STEP_2 : REC_VERSION;
}

/* Proposes one record for the parts from *at on, as many as are in memory and fit, and advances *at. */
static enum err merge(struct tasks *t, struct log *log, uint64_t task, uint32_t *at, uint32_t end, bool compacts)
{
	const struct journal *j = journal_of(t, task);
	const uint32_t first = j->parts[*at].first;
	const size_t room = log_append_room(log), most = MIN_OF(room - MIN_OF(room, sizeof(struct rec_step)), (size_t)MERGE_BYTES_MAX);
	t->steps.scratch.len = 0;
	enum err e = parts_read(log, j, at, end, 0, most, &t->steps.scratch);
	if (e != ERR_OK)
		return e;
	const struct rec_step rec = { .version = version_of(j), .op = STEP_OP_MERGE, .compacts = compacts,
				      .count = part_end(j, *at - 1) - first, .task = task, .extra = first, .generation = j->generation };
	return step_record_append(log, rec, buf_span(&t->steps.scratch)) ? ERR_OK : ERR_RESOURCE_EXHAUSTED;
}

/* A part is rewritten only together with at least half as many new bytes, so all merges of a journal write O(n log n) bytes. */
void steps_merge_tail(struct tasks *t, struct log *log, uint64_t task)
{
	const struct journal *j = journal_of(t, task);
	uint32_t at = j->n.part_count;
	size_t bytes = 0;
	for (; at > 0; at--) {
		const size_t more = part_size(&j->parts[at - 1]);
		if (bytes + more > MERGE_BYTES_MAX || more > MAX_OF(2 * bytes, (size_t)MERGE_ALWAYS_BYTES))
			break;
		bytes += more;
	}
	if (j->n.part_count - at > 1 && log_room(log) == LOG_ROOM_OK)
		(void)merge(t, log, task, &at, j->n.part_count, false);
}

bool steps_next_leaving(const struct tasks *t, struct leaving leaving, struct keep_item *item)
{
	const struct journal *j = journal_of(t, item->task);
	if (!j || item->first >= j->n.entries)
		return false;
	for (uint32_t i = journal_position(j, item->first); i < j->n.part_count; i++) {
		item->first = j->parts[i].first;
		item->from = j->parts[i].addr;
		if (item->from && leaving.goes(leaving.ctx, item->from))
			return true;
	}
	return false;
}

enum err steps_keep(struct tasks *t, struct log *log, struct leaving leaving, struct keep_item *item, size_t *bytes)
{
	if (!steps_next_leaving(t, leaving, item))
		return ERR_OK;
	const struct journal *j = journal_of(t, item->task);
	uint32_t at = journal_position(j, item->first), end = at + 1;
	while (end < j->n.part_count && (!j->parts[end].addr || leaving.goes(leaving.ctx, j->parts[end].addr)))
		end++;
	enum err e = merge(t, log, item->task, &at, end, true);
	if (e != ERR_OK)
		return e;
	*bytes = sizeof(struct rec_step) + t->steps.scratch.len;
	item->first = part_end(j, at - 1);
	item->tries = 0;
	return steps_next_leaving(t, leaving, item) ? ERR_AGAIN : ERR_OK;
}
