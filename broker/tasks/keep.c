/* broker/tasks/keep.c: takes something that is needed out of a record, so that the segment with that record can go.
 *
 *   tasks_compact -> KEEP propose: log_fetch, REC_KEEP -> log ... commit -> apply
 *
 * Invariants
 *  1. It changes where something is, nothing else. If the task names another record by then (it was retried, or is forgotten), nothing.
 *  2. A payload that several tasks have, as events for several queues do, is written once. */
#include "life.h"
#include "results/packed.h"

static uint8_t *append(struct log *log, const struct rec_keep *rec, size_t more)
{
	uint64_t addr;
	uint8_t *body = log_append(log, REC_KEEP, sizeof *rec + more, &addr);
	if (!body)
		return NULL;
	memcpy(body, rec, sizeof *rec);
	memset(body + sizeof *rec, 0, more); /* paddings */
	return body + sizeof *rec;
}

/* ---- payloads ---- */

/* Adds a task if its payload is in that record. False: it is in front of the one that is to be moved, which goes with it then. */
static bool share(struct tasks *t, uint64_t addr, uint64_t task, uint64_t other)
{
	uint64_t its;
	uint32_t place;
	if (!task_locate(t, other, &its, &place) || its != addr)
		return true;
	if (other >= task)
		buf_append(&t->scratch_items, &other, sizeof other);
	return other >= task;
}

/* The tasks that have the payload of this one: those of the other queues of an event. None, where one before it takes it along. */
static void sharers(struct tasks *t, const struct log_record *from, const struct submit_record *r, uint64_t task, uint32_t place)
{
	struct keep_view kept;
	uint32_t item = submit_record_item(r, place);
	bool more = true;
	t->scratch_items.len = 0;
	if (from->kind == REC_KEEP && rec_keep_read(from->body, &kept) == ERR_OK) {
		for (uint32_t i = 0; i < kept.fixed.count && more; i++)
			more = share(t, from->addr, task, kept.tasks[i]);
		return;
	}
	for (uint32_t k = 0; k < MAX_OF(r->queues, 1u) && more; k++)
		more = share(t, from->addr, task, r->queues > 1 ? task - place + item + (uint64_t)k * r->count : task);
}

static enum err keep_payload(struct tasks *t, struct log *log, struct keep_item *i, size_t *bytes)
{
	uint64_t addr;
	uint32_t place;
	struct log_record from;
	struct submit_record r;
	if (!task_locate(t, i->task, &addr, &place) || addr != i->from)
		return ERR_OK;
	enum err e = log_fetch(log, addr, &from);
	if (e != ERR_OK)
		return e;
	uint32_t item = submit_record_open(&from, &r) == ERR_OK ? submit_record_item(&r, place) : UINT32_MAX;
	if (item == UINT32_MAX || item >= r.count)
		return ERR_DAMAGED;
	sharers(t, &from, &r, i->task, place);
	const struct buf *tasks = &t->scratch_items;
	if (tasks->len == 0)
		return ERR_OK;
	struct span payload = span_sub(r.payload, submit_record_offset(&r, item), r.sizes[item]);
	const struct rec_keep rec = { .version = REC_VERSION, .what = KEEP_PAYLOAD, .head_size = (uint16_t)r.head.len,
				      .count = (uint32_t)(tasks->len / sizeof(uint64_t)), .from = addr, .submitted_ms = r.submitted_ms };
	const uint32_t sizes[2] = { (uint32_t)payload.len, (uint32_t)r.submitter.len };
	size_t head = align_up(r.head.len, 8), submitter = align_up(r.submitter.len, 8), more = tasks->len + 8 + submitter + head + payload.len;
	uint8_t *out = append(log, &rec, more);
	if (!out)
		return ERR_RESOURCE_EXHAUSTED;
	memcpy(out, tasks->data, tasks->len);
	memcpy(out += tasks->len, sizes, sizeof sizes);
	if (r.submitter.len > 0)
		memcpy(out + 8, r.submitter.data, r.submitter.len);
	out += submitter;
	if (r.head.len > 0)
		memcpy(out + 8, r.head.data, r.head.len);
	if (payload.len > 0)
		memcpy(out + 8 + head, payload.data, payload.len);
	*bytes = sizeof rec + more;
	i->overhead = (uint32_t)((LOG_RECORD_HEADER + *bytes - payload.len) / rec.count);
	return ERR_OK;
}

/* ---- results, and the last words of dead letters ---- */

size_t keep_append_result(struct log *log, uint64_t from, const struct outcome *item, uint8_t kind, struct span result,
			  struct span lines)
{
	const struct rec_keep rec = { .version = REC_VERSION, .what = KEEP_RESULT, .count = 1, .from = from };
	const struct rec_detail detail = { .log_size = (uint16_t)lines.len };
	const struct settle_parts parts = { .outcomes = item, .count = 1, .has_kinds = kind != PAYLOAD_INLINE, .is_copy = true,
					    .data_bytes = result.len + (lines.len > 0 ? sizeof detail + lines.len : 0) };
	size_t more = settle_size(&parts);
	uint8_t *out = append(log, &rec, more);
	if (!out)
		return 0;
	const struct settle_rest rest = settle_write(out, &parts);
	if (parts.has_kinds)
		*rest.kinds = kind;
	memcpy(out = rest.data, result.data, result.len);
	if (lines.len > 0) {
		memcpy(out += result.len, &detail, sizeof detail);
		memcpy(out + sizeof detail, lines.data, lines.len);
	}
	return sizeof rec + more;
}

static enum err keep_result(struct tasks *t, struct log *log, const struct keep_item *i, size_t *bytes)
{
	HOT_COPY(copy);
	const struct hot *h = task_find(t, i->task, &copy);
	struct log_record from;
	uint8_t kind;
	if (!h || h->final == TASK_UNKNOWN || h->result_addr != i->from)
		return ERR_OK;
	enum err e = log_fetch(log, i->from, &from);
	if (e != ERR_OK)
		return e;
	struct span result = settle_record_next(&from, i->task, &kind, &t->kept_last);
	if (result.len != h->result_size)
		return ERR_DAMAGED;
	const struct outcome item = { .task = i->task, .attempt = h->attempts, .size = h->result_size, .app_code = h->app_code,
					      .code = h->code, .kind = (uint8_t)outcome_kind_of(h->final) };
	const struct span lines = h->final == TASK_DONE ? span_of(NULL, 0) : settle_record_detail(&from, i->task).log;
	*bytes = keep_append_result(log, i->from, &item, kind, result, lines);
	return *bytes > 0 ? ERR_OK : ERR_RESOURCE_EXHAUSTED;
}

/* ---- yields ---- */

static struct yield_run *run_find(const struct hot *h, uint64_t addr)
{
	struct life *l = h ? h->life : NULL;
	for (uint32_t i = 0; l && i < l->run_count; i++)
		if (l->runs[i].addr == addr)
			return &l->runs[i];
	return NULL;
}

/* Walks the yields of a run in its record. Without `out` it only adds up their bytes. False: one is missing. */
static bool run_walk(const struct log_record *from, uint64_t task, const struct yield_run *run, uint8_t *out, size_t *bytes, bool *kinds)
{
	uint32_t index = 0;
	uint64_t offset = 0;
	struct rec_yield_item item = { .task = task };
	uint8_t *data = out ? out + run->count * sizeof item + (*kinds ? align_up(run->count, 8) : 0) : NULL, kind;
	struct span bytes_of;
	*bytes = 0;
	for (uint32_t i = 0; i < run->count; i++) {
		if (!yield_record_next(from, task, run->first + i, &index, &offset, &bytes_of, &kind))
			return false;
		*bytes += bytes_of.len;
		if (!out) {
			*kinds = *kinds || kind != PAYLOAD_INLINE;
			continue;
		}
		item.number = run->first + i;
		item.size = (uint32_t)bytes_of.len;
		memcpy(out + i * sizeof item, &item, sizeof item);
		if (*kinds)
			out[run->count * sizeof item + i] = kind;
		if (bytes_of.len > 0)
			memcpy(data, bytes_of.data, bytes_of.len);
		data += bytes_of.len;
	}
	return true;
}

static enum err keep_yields(struct tasks *t, struct log *log, const struct keep_item *i, size_t *bytes)
{
	const struct yield_run *run = run_find(hot_find(t, i->task), i->from);
	struct log_record from;
	bool kinds = false;
	size_t data;
	if (!run)
		return ERR_OK;
	enum err e = log_fetch(log, i->from, &from);
	if (e != ERR_OK)
		return e;
	if (!run_walk(&from, i->task, run, NULL, &data, &kinds))
		return ERR_DAMAGED;
	const struct rec_keep rec = { .version = REC_VERSION, .what = KEEP_YIELDS, .count = 1, .from = i->from };
	const struct rec_yield yield = { .version = kinds ? REC_YIELD_KINDS : REC_VERSION, .count = run->count };
	size_t more = sizeof yield + run->count * sizeof(struct rec_yield_item) + (kinds ? align_up(run->count, 8) : 0) + data;
	uint8_t *out = append(log, &rec, more);
	if (!out)
		return ERR_RESOURCE_EXHAUSTED;
	memcpy(out, &yield, sizeof yield);
	bool whole = run_walk(&from, i->task, run, out + sizeof yield, &data, &kinds);
	ENSURE(whole);
	*bytes = sizeof rec + more;
	return ERR_OK;
}

enum err keep_propose(struct tasks *t, struct log *log, struct keep_item *i, size_t *bytes)
{
	*bytes = 0;
	if (i->what == KEEP_PAYLOAD)
		return keep_payload(t, log, i, bytes);
	return i->what == KEEP_RESULT ? keep_result(t, log, i, bytes) : keep_yields(t, log, i, bytes);
}

/* ---- in pieces ---- */

bool tasks_propose_pace(struct tasks *t, struct log *log)
{
	const struct rec_keep rec = { .version = REC_VERSION, .what = KEEP_PACE };
	if (t->paced || t->pacing || t->retained.count < PACE_FROM || !append(log, &rec, 0))
		return false;
	return t->pacing = true;
}

/* The section: u32 version, u32 0. It is there once the log has said so. */
bool tasks_is_paced(const struct tasks *t)
{
	return t->paced;
}

void tasks_put_pace(const struct tasks *t, struct buf *out)
{
	const uint32_t section[2] = { REC_VERSION, 0 };
	ENSURE(t->paced);
	buf_append(out, section, sizeof section);
}

enum err tasks_get_pace(struct tasks *t, struct span section, char text[256])
{
	struct reader r = { .rest = section };
	uint32_t version = read_u32(&r), zero = read_u32(&r);
	t->paced = !r.failed && version == REC_VERSION && zero == 0 && r.rest.len == 0;
	if (t->paced)
		return ERR_OK;
	(void)snprintf(text, 256, "the checkpoint's retention section has an unknown format");
	return ERR_DAMAGED;
}

/* ---- apply ---- */

static void result_moved(struct tasks *t, struct hot *h, uint64_t addr, uint64_t bytes)
{
	pin_drop_result(t, h);
	h->result_addr = addr;
	if (h->packed)
		packed_find(t, h->task)->result_addr = addr;
	pin_add_copied_result(t, h, bytes);
}

void apply_keep(struct tasks *t, const struct log_record *record, bool live)
{
	struct keep_view v;
	enum err e = rec_keep_read(record->body, &v);
	ENSURE(e == ERR_OK);
	uint64_t addr, bytes = record->body.len;
	if (live)
		compaction_applied(t, bytes);
	if (v.fixed.what == KEEP_PACE) {
		t->paced = true;
		return;
	}
	for (uint32_t i = 0; v.fixed.what == KEEP_PAYLOAD && i < v.fixed.count; i++) {
		uint32_t place;
		if (task_locate(t, v.tasks[i], &addr, &place))
			segment_set_moved(t, v.tasks[i], record->addr, bytes / v.fixed.count);
	}
	if (v.fixed.what == KEEP_PAYLOAD)
		return;
	const struct log_record was = keep_opened(record);
	struct reader r = { .rest = was.body };
	(void)read_bytes(&r, sizeof(struct rec_yield)); /* as long as that of a REC_SETTLE; the task is first in both kinds of items */
	uint64_t task = read_u64(&r);
	ENSURE(!r.failed);
	HOT_COPY(copy);
	struct hot *h = task_find(t, task, &copy);
	if (v.fixed.what == KEEP_RESULT) {
		if (h && h->final != TASK_UNKNOWN && h->result_addr == v.fixed.from)
			result_moved(t, h, record->addr, bytes);
		return;
	}
	struct yield_run *run = run_find(h, v.fixed.from);
	if (!run)
		return;
	pin_drop(t, run->addr);
	run->addr = record->addr;
	pin_add(t, run->addr, bytes);
}

/* What releases before wrote: a payload, and the last words where it is a dead letter. */
void apply_move(struct tasks *t, const struct log_record *record)
{
	struct move_view v;
	enum err e = rec_move_read(record->body, &v);
	ENSURE(e == ERR_OK);
	uint64_t task = v.tasks[0], addr;
	uint32_t item;
	if (!task_locate(t, task, &addr, &item))
		return;
	segment_set_moved(t, task, record->addr, record->body.len);
	struct hot *h = hot_find(t, task);
	if (v.text_sizes[0] > 0 && h && h->final == TASK_DEAD && h->result_addr)
		result_moved(t, h, record->addr, 0);
}
