/* broker/records/tasks_record.c: record bodies to structs and back. Owns nothing; every view borrows the record.
 *
 * Invariants
 *  1. Readers trust no length: a body that does not fit is ERR_DAMAGED, never a read outside.
 *  2. Writers fill every byte they were given, padding included, so that equal proposals are equal bytes. */
#include "tasks_record.h"

#include "topics_record.h"

/* `len` bytes and the padding behind them. */
__attribute__((always_inline)) static inline struct span read_padded(struct reader *r, size_t len)
{
	if (len == 0) /* most sections of most records */
		return span_of(r->rest.data, 0);
	struct span out = read_bytes(r, len);
	if (len % 8 != 0)
		(void)read_bytes(r, 8 - len % 8);
	return out;
}

__attribute__((always_inline)) static inline uint8_t *write_padded(uint8_t *out, const void *data, size_t len)
{
	if (len == 0)
		return out;
	uint8_t *end = out + align_up(len, 8);
	memset(end - 8, 0, 8);
	memcpy(out, data, len);
	return end;
}

static struct span read_submitter(struct reader *r, uint64_t len)
{
	r->failed = r->failed || len > PRINCIPAL_BYTES;
	return read_padded(r, r->failed ? 0 : len);
}

static bool read_window_and_steps(struct reader *r, struct submit_view *v)
{
	v->key_window_ms = read_u64(r);
	if (v->key_window_ms > 0 && v->once.key.at[0] == 0)
		return false;
	if (v->fixed.version == REC_SUBMIT_WINDOW)
		return v->key_window_ms > 0;

	v->steps = read_u64(r);
	const bool lacks_key = v->steps & SUBMIT_SENDS && !(v->fixed.flags & SUBMIT_DEDUP);
	return v->steps > 0 && v->steps <= SUBMIT_STEP_FLAGS && v->fixed.count == 1 && !lacks_key;
}

static bool read_dedup(struct reader *r, struct submit_view *v)
{
	read_into(r, &v->dedup, sizeof v->dedup);
	return v->fixed.version >= REC_SUBMIT_FLOW && v->fixed.count == 1 && v->dedup.mode != DEDUP_NONE && v->dedup.mode < DEDUP_MODES;
}

static bool read_flow(struct reader *r, struct submit_view *v)
{
	read_into(r, &v->flow, sizeof v->flow);
	v->flow_key = read_padded(r, r->failed ? 0 : v->flow.key_size);
	return !r->failed && v->fixed.version >= REC_SUBMIT_FLOW && v->fixed.flags & SUBMIT_LANE && v->flow.cost > 0 &&
	       v->flow.key_size <= LIMIT_KEY_BYTES;
}

static struct span read_copy(struct reader *r, const struct rec_submit *fixed)
{
	uint64_t len = read_u64(r);
	struct span copy = read_padded(r, len <= r->rest.len ? len : 0);
	uint8_t kind = copy.len >= sizeof(struct rec_copy) ? copy.data[0] : 0;
	const bool may_copy = fixed->version == REC_SUBMIT_FLOW || fixed->version == REC_SUBMIT_STEPS;
	r->failed = r->failed || !may_copy || kind == 0 || kind > COPY_REVIVE || (kind != COPY_MOVE && fixed->count > 1);
	return copy;
}

/* The sections of a task that has no lane, parent, dependency, flow key or deduplication. */
enum { USUAL_FLAGS = SUBMIT_OPTIONS | SUBMIT_OWNER | SUBMIT_BLOB | SUBMIT_ONCE | SUBMIT_BY };

static inline bool is_usual_submit(struct span body)
{
	struct rec_submit fixed;
	if (!body.data || body.len < sizeof fixed + sizeof(uint64_t))
		return false;

	memcpy(&fixed, body.data, sizeof fixed);
	return fixed.version == REC_SUBMIT_NUMBERED && (fixed.flags & ~USUAL_FLAGS) == 0;
}

/* Set `usual` only after is_usual_submit. It is a constant, so the compiler leaves out the sections that such a record lacks. */
__attribute__((always_inline)) static inline enum err read_submit(struct span body, bool usual, struct submit_view *out)
{
	struct reader r = { .rest = body };
	read_into(&r, &out->fixed, sizeof out->fixed);
	const uint16_t flags = usual ? out->fixed.flags & USUAL_FLAGS : out->fixed.flags;
	const uint8_t version = usual ? (uint8_t)REC_SUBMIT_NUMBERED : out->fixed.version;

	bool numbered = version >= REC_SUBMIT_NUMBERED && version <= REC_SUBMIT_STEPS;
	out->first_task = numbered ? read_u64(&r) : 0;
	out->options = (struct rec_options){ 0 };
	if (flags & SUBMIT_OPTIONS)
		read_into(&r, &out->options, sizeof out->options);
	out->lane = (struct rec_lane){ 0 };
	if (flags & SUBMIT_LANE)
		read_into(&r, &out->lane, sizeof out->lane);
	out->life = (struct rec_life){ 0 };
	if (flags & SUBMIT_LIFE)
		read_into(&r, &out->life, sizeof out->life);
	out->after = (struct rec_after){ 0 };
	if (flags & SUBMIT_AFTER)
		read_into(&r, &out->after, sizeof out->after);
	out->owner = flags & SUBMIT_OWNER ? read_u64(&r) : 0;
	out->once = (struct rec_once){ 0 };
	if (flags & SUBMIT_ONCE)
		read_into(&r, &out->once, sizeof out->once);
	out->key_window_ms = out->steps = 0;
	if (version >= REC_SUBMIT_WINDOW && !read_window_and_steps(&r, out))
		return ERR_DAMAGED;
	if (flags & SUBMIT_DEDUP && !read_dedup(&r, out))
		return ERR_DAMAGED;
	if (flags & SUBMIT_FLOW && !read_flow(&r, out))
		return ERR_DAMAGED;
	if (r.failed || (numbered ? out->first_task == 0 : version != REC_VERSION || flags & (SUBMIT_ONCE | SUBMIT_BY)))
		return ERR_DAMAGED;
	if (out->once.key.at[0] && out->fixed.count != 1)
		return ERR_DAMAGED;
	if (out->after.count > LIMIT_AFTER || out->after.back_count > LIMIT_AFTER || out->after.policy > ON_FAILURE_RUN ||
	    out->after.group_len > LIMIT_NAME_BYTES || out->after.after_group_len > LIMIT_NAME_BYTES)
		return ERR_DAMAGED;
	if (out->fixed.count == 0 || out->fixed.count > LIMIT_FRAME_ITEMS || out->fixed.priority > LIMIT_PRIORITY)
		return ERR_DAMAGED;
	out->sizes = (const uint32_t *)(const void *)read_padded(&r, out->fixed.count * sizeof(uint32_t)).data;
	out->key = read_padded(&r, out->options.key_size);
	out->requires = read_padded(&r, out->lane.requires_size);
	out->principal = read_padded(&r, out->lane.principal_size);
	out->after_tasks = read_padded(&r, out->after.count * sizeof(uint64_t));
	out->backs = read_padded(&r, out->after.back_count * sizeof(uint32_t));
	out->group = read_padded(&r, out->after.group_len);
	out->after_group = read_padded(&r, out->after.after_group_len);
	out->submitter = flags & SUBMIT_BY ? read_submitter(&r, read_u64(&r)) : span_of(NULL, 0);
	if (flags & SUBMIT_COPY)
		out->copy = read_copy(&r, &out->fixed);
	out->head = read_padded(&r, out->fixed.head_size);
	out->payload = r.rest;
	return r.failed ? ERR_DAMAGED : ERR_OK;
}

__attribute__((noinline)) static enum err read_any_submit(struct span body, struct submit_view *out)
{
	return read_submit(body, false, out);
}

__attribute__((flatten)) enum err rec_submit_read(struct span body, struct submit_view *out)
{
	return is_usual_submit(body) ? read_submit(body, true, out) : read_any_submit(body, out);
}

size_t rec_submit_size(const struct submit_view *v)
{
	size_t size = sizeof v->fixed + (v->fixed.version >= REC_SUBMIT_NUMBERED ? sizeof v->first_task : 0);
	size += v->fixed.flags & SUBMIT_OPTIONS ? sizeof v->options : 0;
	if (v->fixed.flags & SUBMIT_LANE)
		size += sizeof v->lane + align_up(v->requires.len, 8) + align_up(v->principal.len, 8);
	size += v->fixed.flags & SUBMIT_LIFE ? sizeof v->life : 0;
	size += v->fixed.flags & SUBMIT_OWNER ? sizeof v->owner : 0;
	size += v->fixed.flags & SUBMIT_ONCE ? sizeof v->once : 0;
	if (v->fixed.version >= REC_SUBMIT_WINDOW)
		size += sizeof v->key_window_ms + (v->fixed.version == REC_SUBMIT_STEPS ? sizeof v->steps : 0);
	size += v->fixed.flags & SUBMIT_DEDUP ? sizeof v->dedup : 0;
	if (v->fixed.flags & SUBMIT_FLOW)
		size += sizeof v->flow + align_up(v->flow_key.len, 8);
	size += v->fixed.flags & SUBMIT_BY ? sizeof(uint64_t) + align_up(v->submitter.len, 8) : 0;
	size += v->fixed.flags & SUBMIT_COPY ? sizeof(uint64_t) + align_up(v->copy.len, 8) : 0;
	if (v->fixed.flags & SUBMIT_AFTER)
		size += sizeof v->after + v->after_tasks.len + align_up(v->backs.len, 8) + align_up(v->group.len, 8) +
			align_up(v->after_group.len, 8);
	size += align_up(v->fixed.count * sizeof(uint32_t), 8) + align_up(v->key.len, 8);
	return size + align_up(v->head.len, 8) + v->payload.len;
}

void rec_submit_write(const struct submit_view *v, uint8_t *out)
{
	ENSURE(v->fixed.head_size == v->head.len);
	ENSURE(v->options.key_size == v->key.len);
	ENSURE(v->lane.requires_size == v->requires.len && v->lane.principal_size == v->principal.len);
	out = write_padded(out, &v->fixed, sizeof v->fixed);
	if (v->fixed.version >= REC_SUBMIT_NUMBERED)
		out = write_padded(out, &v->first_task, sizeof v->first_task);
	if (v->fixed.flags & SUBMIT_OPTIONS)
		out = write_padded(out, &v->options, sizeof v->options);
	if (v->fixed.flags & SUBMIT_LANE)
		out = write_padded(out, &v->lane, sizeof v->lane);
	if (v->fixed.flags & SUBMIT_LIFE)
		out = write_padded(out, &v->life, sizeof v->life);
	if (v->fixed.flags & SUBMIT_AFTER)
		out = write_padded(out, &v->after, sizeof v->after);
	if (v->fixed.flags & SUBMIT_OWNER)
		out = write_padded(out, &v->owner, sizeof v->owner);
	if (v->fixed.flags & SUBMIT_ONCE)
		out = write_padded(out, &v->once, sizeof v->once);
	if (v->fixed.version >= REC_SUBMIT_WINDOW) {
		out = write_padded(out, &v->key_window_ms, sizeof v->key_window_ms);
		if (v->fixed.version == REC_SUBMIT_STEPS)
			out = write_padded(out, &v->steps, sizeof v->steps);
	}
	if (v->fixed.flags & SUBMIT_DEDUP)
		out = write_padded(out, &v->dedup, sizeof v->dedup);
	if (v->fixed.flags & SUBMIT_FLOW)
		out = write_padded(write_padded(out, &v->flow, sizeof v->flow), v->flow_key.data, v->flow_key.len);
	out = write_padded(out, v->sizes, v->fixed.count * sizeof(uint32_t));
	out = write_padded(out, v->key.data, v->key.len);
	out = write_padded(out, v->requires.data, v->requires.len);
	out = write_padded(out, v->principal.data, v->principal.len);
	if (v->fixed.flags & SUBMIT_AFTER) {
		ENSURE(v->after_tasks.len == v->after.count * sizeof(uint64_t) && v->backs.len == v->after.back_count * sizeof(uint32_t));
		ENSURE(v->group.len == v->after.group_len && v->after_group.len == v->after.after_group_len);
		out = write_padded(out, v->after_tasks.data, v->after_tasks.len);
		out = write_padded(out, v->backs.data, v->backs.len);
		out = write_padded(out, v->group.data, v->group.len);
		out = write_padded(out, v->after_group.data, v->after_group.len);
	}
	if (v->fixed.flags & SUBMIT_BY) {
		out = write_padded(out, &(uint64_t){ v->submitter.len }, sizeof(uint64_t));
		out = write_padded(out, v->submitter.data, v->submitter.len);
	}
	if (v->fixed.flags & SUBMIT_COPY) {
		out = write_padded(out, &(uint64_t){ v->copy.len }, sizeof(uint64_t));
		out = write_padded(out, v->copy.data, v->copy.len);
	}
	out = write_padded(out, v->head.data, v->head.len);
	if (v->payload.len > 0)
		memcpy(out, v->payload.data, v->payload.len);
}

struct queue_settings settings_read(struct reader *r, uint32_t count)
{
	struct queue_settings out = QUEUE_SETTINGS_UNSET;
	if (count > r->rest.len / sizeof(int64_t)) {
		r->failed = true;
		return out;
	}
	struct span bytes = read_bytes(r, count * sizeof(int64_t));
	if (bytes.len > 0)
		memcpy(&out, bytes.data, MIN_OF(bytes.len, sizeof out));
	return out;
}

enum err rec_queue_read(struct span body, struct queue_view *out)
{
	struct reader r = { .rest = body };
	enum { FIXED_V1 = offsetof(struct rec_queue, setting_count) };
	out->fixed = (struct rec_queue){ .version = 0 };
	read_into(&r, &out->fixed, FIXED_V1);
	if (out->fixed.version == 1) {
		out->fixed.setting_count = REC_QUEUE_SETTINGS_V1;
	} else {
		out->fixed.setting_count = read_u32(&r);
		out->fixed.weight = read_u32(&r);
	}
	if (r.failed || out->fixed.version > REC_QUEUE_CLOSED || out->fixed.version == 0 ||
	    out->fixed.queue == 0 || out->fixed.origin > APPLIED_ADMIN)
		return ERR_DAMAGED;
	out->settings = settings_read(&r, out->fixed.setting_count);
	out->name = read_bytes(&r, out->fixed.name_size);
	out->pattern = r.rest;
	return r.failed ? ERR_DAMAGED : ERR_OK;
}

static uint64_t sum_sizes(const uint32_t *sizes, uint32_t count)
{
	uint64_t sum = 0;
	for (uint32_t i = 0; i < count; i++)
		sum += sizes[i];
	return sum;
}

enum err rec_move_read(struct span body, struct move_view *out)
{
	struct reader r = { .rest = body };
	read_into(&r, &out->fixed, sizeof out->fixed);
	if (r.failed || out->fixed.version != REC_VERSION || out->fixed.count != 1)
		return ERR_DAMAGED;
	size_t count = out->fixed.count;
	out->tasks = (const uint64_t *)(const void *)read_bytes(&r, count * sizeof(uint64_t)).data;
	out->sizes = (const uint32_t *)(const void *)read_padded(&r, count * sizeof(uint32_t)).data;
	out->text_sizes = (const uint32_t *)(const void *)read_padded(&r, count * sizeof(uint32_t)).data;
	out->head = read_padded(&r, out->fixed.head_size);
	if (r.failed)
		return ERR_DAMAGED;
	uint64_t payload = sum_sizes(out->sizes, out->fixed.count);
	uint64_t texts = sum_sizes(out->text_sizes, out->fixed.count);
	if (payload > r.rest.len || texts != r.rest.len - payload)
		return ERR_DAMAGED;
	out->payload = read_bytes(&r, payload);
	out->texts = r.rest;
	return ERR_OK;
}

enum err rec_keep_read(struct span body, struct keep_view *out)
{
	return rec_keep_read_start(body, 0, out);
}

enum err rec_keep_read_start(struct span body, size_t missing, struct keep_view *out)
{
	struct reader r = { .rest = body };
	*out = (struct keep_view){ .size = NULL };
	read_into(&r, &out->fixed, sizeof out->fixed);
	if (r.failed || out->fixed.version != REC_VERSION || out->fixed.what == 0 || out->fixed.what > KEEP_PACE)
		return ERR_DAMAGED;
	out->body = r.rest;
	if (out->fixed.what != KEEP_PAYLOAD)
		return ERR_OK;
	if (out->fixed.count == 0 || out->fixed.count > r.rest.len / sizeof(uint64_t))
		return ERR_DAMAGED;
	out->tasks = (const uint64_t *)(const void *)read_bytes(&r, out->fixed.count * sizeof(uint64_t)).data;
	out->size = (const uint32_t *)(const void *)read_bytes(&r, sizeof(uint32_t)).data;
	out->submitter = read_submitter(&r, read_u32(&r));
	out->head = read_padded(&r, out->fixed.head_size);
	out->payload = r.rest;
	return r.failed || *out->size != r.rest.len + missing ? ERR_DAMAGED : ERR_OK;
}

struct log_record keep_opened(const struct log_record *record)
{
	struct log_record out = *record;
	struct keep_view v;
	if (record->kind != REC_KEEP || rec_keep_read(record->body, &v) != ERR_OK || v.fixed.what == KEEP_PAYLOAD || v.fixed.what == KEEP_PACE)
		return out;
	out.kind = v.fixed.what == KEEP_RESULT ? REC_SETTLE : REC_YIELD;
	out.body = v.body;
	return out;
}

struct attempt_detail settle_record_detail(const struct log_record *record, uint64_t task)
{
	const struct log_record opened = keep_opened(record);
	struct settle_view v;
	bool settles = opened.kind == REC_SETTLE && rec_settle_read(opened.body, &v) == ERR_OK;
	return settles ? settle_detail(&v, task) : (struct attempt_detail){ .log.len = 0 };
}

enum err rec_yield_read(struct span body, struct yield_view *out)
{
	struct reader r = { .rest = body };
	uint64_t bytes = 0;
	read_into(&r, &out->fixed, sizeof out->fixed);
	bool kinds = out->fixed.version == REC_YIELD_KINDS;
	if (r.failed || (!kinds && out->fixed.version != REC_VERSION) || out->fixed.count > r.rest.len / sizeof *out->items)
		return ERR_DAMAGED;
	size_t size = out->fixed.count * sizeof *out->items;
	out->items = (const struct rec_yield_item *)(const void *)read_bytes(&r, size).data;
	out->kinds = kinds ? read_padded(&r, out->fixed.count).data : NULL;
	if (r.failed)
		return ERR_DAMAGED;
	for (uint32_t i = 0; i < out->fixed.count; i++)
		bytes += out->items[i].size;
	out->data = r.rest;
	return bytes == r.rest.len ? ERR_OK : ERR_DAMAGED;
}

/* Flattened, so that the sections that it does not return are skipped and not copied. */
__attribute__((flatten)) enum err submit_record_reopen(const struct log_record *record, struct submit_record *out)
{
	if (record->kind == REC_SUBMIT) {
		struct submit_view v;
		enum err e = is_usual_submit(record->body) ? read_submit(record->body, true, &v) : read_submit(record->body, false, &v);
		if (e != ERR_OK)
			return e;
		*out = (struct submit_record){ v.head, v.sizes, v.fixed.count, v.payload, v.fixed.submitted_ms, 1, v.submitter };
		return ERR_OK;
	}
	if (record->kind == REC_EVENT) {
		struct event_view v;
		enum err e = rec_event_read(record->body, &v);
		if (e != ERR_OK)
			return e;
		*out = (struct submit_record){ v.head, v.sizes, v.fixed.count, v.payload, v.fixed.submitted_ms, v.fixed.queue_count, { 0 } };
		return ERR_OK;
	}
	if (record->kind == REC_MOVE) {
		struct move_view v;
		enum err e = rec_move_read(record->body, &v);
		if (e != ERR_OK)
			return e;
		*out = (struct submit_record){ v.head, v.sizes, v.fixed.count, v.payload, v.fixed.submitted_ms, 1, { 0 } };
		return ERR_OK;
	}
	struct keep_view kept;
	if (record->kind != REC_KEEP || rec_keep_read(record->body, &kept) != ERR_OK || kept.fixed.what != KEEP_PAYLOAD)
		return ERR_DAMAGED;
	*out = (struct submit_record){ kept.head, kept.size, 1, kept.payload, kept.fixed.submitted_ms, 1, kept.submitter };
	return ERR_OK;
}

enum err submit_record_open(const struct log_record *record, struct submit_record *out)
{
	const enum err e = submit_record_reopen(record, out);
	return e == ERR_OK && sum_sizes(out->sizes, out->count) != out->payload.len ? ERR_DAMAGED : e;
}

uint64_t submit_record_offset(const struct submit_record *r, uint32_t index)
{
	ENSURE(index <= r->count);
	return sum_sizes(r->sizes, index);
}

bool submit_record_payload(const struct submit_record *r, uint32_t place, struct span *out)
{
	uint32_t item = submit_record_item(r, place);
	if (item >= r->count)
		return false;
	*out = span_sub(r->payload, submit_record_offset(r, item), r->sizes[item]);
	return true;
}

/* The error text that travelled with a moved dead letter. */
static struct span move_record_text(const struct log_record *record, uint64_t task)
{
	struct move_view v;
	if (rec_move_read(record->body, &v) != ERR_OK)
		return (struct span){ NULL, 0 };
	size_t offset = 0;
	for (uint32_t i = 0; i < v.fixed.count; i++) {
		if (v.tasks[i] == task)
			return span_sub(v.texts, offset, v.text_sizes[i]);
		offset += v.text_sizes[i];
	}
	return (struct span){ NULL, 0 };
}

/* The same for a dead letter that was moved to another queue. */
static struct span copy_record_text(const struct log_record *record)
{
	struct submit_view v;
	return rec_submit_read(record->body, &v) == ERR_OK && v.fixed.flags & SUBMIT_COPY ? rec_copy_reason(v.copy) : span_of(NULL, 0);
}

struct span settle_record_next(const struct log_record *stored, uint64_t task, uint8_t *kind, struct result_place *at)
{
	const struct log_record opened = keep_opened(stored), *record = &opened;
	if (kind)
		*kind = PAYLOAD_INLINE;
	if (record->kind == REC_MOVE)
		return move_record_text(record, task);
	struct settle_view v;
	if (record->kind != REC_SETTLE || rec_settle_read(record->body, &v) != ERR_OK)
		return record->kind == REC_SUBMIT ? copy_record_text(record) : (struct span){ NULL, 0 };
	struct span result;
	if (at->addr != stored->addr || !settle_seek_result(&v, task, at, &result)) {
		*at = (struct result_place){ .addr = stored->addr };
		if (!settle_seek_result(&v, task, at, &result))
			return (struct span){ NULL, 0 };
	}
	if (kind && v.kinds && v.kinds[at->item] < PAYLOAD_KINDS)
		*kind = v.kinds[at->item];
	return result;
}

struct span settle_record_result(const struct log_record *record, uint64_t task, uint8_t *kind)
{
	return settle_record_next(record, task, kind, &(struct result_place){ 0 });
}
