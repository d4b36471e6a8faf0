/* broker/records/settle.c: see settle.h.
 *
 * The stored item is older than several kinds of outcome, which were fitted into it so that earlier versions can read the record:
 *
 *   Outcome                  Stored as
 *   SUSPENDED                the state SCHEDULED with the verb RELEASE, and a text
 *   SUPERSEDED               the state CANCELLED with a time of 1
 *   CANCEL_REQUESTED         the state LEASED
 *   COMPENSATION_REQUESTED   the same with the verb CANCELLED
 *   worker_lost              the verb FAIL with the code INTERNAL, in a record that no worker has reported
 *
 * Reading an item and writing it again gives the same bytes, also for combinations that only earlier versions wrote. */
#include "settle.h"

/* Each has the parts of the one before it, except that LOST has no kinds. */
enum { VERSION_PLAIN = 1, VERSION_WORKER = 2, VERSION_KINDS = 3, VERSION_LOST = 4 };

enum { TIME_OF_SUPERSEDED = 1 };

struct rec_settle {
	uint8_t version, origin;
	uint16_t worker_size; /* from VERSION_WORKER on */
	uint32_t count;
};

struct rec_settle_item {
	uint64_t task, time_ms;
	uint32_t attempt, epoch, size, app_code, holder;
	uint16_t code;
	uint8_t state, verb;
};

_Static_assert(sizeof(struct rec_settle) == SETTLE_HEAD_BYTES && sizeof(struct rec_settle_item) == SETTLE_ITEM_BYTES, "on disk");

/* ---- one item ---- */

static enum outcome_kind kind_of(const struct rec_settle_item *item)
{
	if (item->state == TASK_DONE) /* first, because most are */
		return OUTCOME_DONE;
	if (item->state == TASK_SCHEDULED && item->verb == REPORT_RELEASE && item->size > 0)
		return OUTCOME_SUSPENDED;
	if (item->state == TASK_CANCELLED && item->time_ms == TIME_OF_SUPERSEDED)
		return OUTCOME_SUPERSEDED;
	if (item->state == TASK_LEASED && item->verb == REPORT_CANCELLED)
		return OUTCOME_COMPENSATION_REQUESTED;
	return outcome_kind_of((enum task_state)item->state);
}

/* A handler's error can have that code too, but then its worker reports it. */
static bool is_loss_of_worker(const struct rec_settle_item *item, enum applied_origin origin)
{
	return origin == APPLIED_INTERNAL && item->verb == REPORT_FAIL && item->code == ERR_INTERNAL;
}

void settle_outcome(const struct settle_view *view, uint32_t index, struct outcome *out)
{
	const struct rec_settle_item item = view->items[index];
	out->task = item.task;
	out->not_before_ms = item.time_ms; /* or whichever time its kind has */
	out->attempt = item.attempt;
	out->epoch = item.epoch;
	out->size = item.size;
	out->app_code = item.app_code;
	out->holder = item.holder;
	out->code = item.code;
	out->verb = item.verb;
	out->kind = (uint8_t)kind_of(&item);
	out->worker_lost = is_loss_of_worker(&item, view->origin);

	if (out->kind == OUTCOME_SUPERSEDED)
		out->not_before_ms = 0;
}

static void write_item(struct rec_settle_item *item, const struct outcome *outcome)
{
	*item = (struct rec_settle_item){
		.task = outcome->task, .time_ms = outcome->not_before_ms, .attempt = outcome->attempt, .epoch = outcome->epoch,
		.size = outcome->size, .app_code = outcome->app_code, .holder = outcome->holder, .code = outcome->code,
		.state = (uint8_t)outcome_state(outcome), .verb = outcome->verb,
	};
	if (outcome->kind == OUTCOME_DONE)
		return;

	if (outcome->kind == OUTCOME_SUPERSEDED)
		item->time_ms = TIME_OF_SUPERSEDED;
	if (outcome->kind == OUTCOME_COMPENSATION_REQUESTED)
		item->verb = REPORT_CANCELLED;
	ENSURE(outcome->kind != OUTCOME_NONE);
}

/* ---- writing ---- */

static size_t kinds_bytes(const struct settle_parts *parts)
{
	return parts->has_kinds ? align_up(parts->count, 8) : 0;
}

size_t settle_size(const struct settle_parts *parts)
{
	return SETTLE_HEAD_BYTES + (size_t)parts->count * SETTLE_ITEM_BYTES + kinds_bytes(parts) + parts->data_bytes + parts->worker.len;
}

static bool loses_task(const struct settle_parts *parts)
{
	if (parts->origin == APPLIED_REPORT || parts->is_copy) /* no worker reports a loss, so its reports need no search */
		return false;

	for (uint32_t i = 0; i < parts->count; i++)
		if (parts->outcomes[i].kind == OUTCOME_LOST)
			return true;
	return false;
}

/* The oldest one that can say it all. */
static uint8_t version_of(const struct settle_parts *parts)
{
	if (parts->has_kinds)
		return VERSION_KINDS;
	if (loses_task(parts))
		return VERSION_LOST;
	return parts->names_worker ? VERSION_WORKER : VERSION_PLAIN;
}

struct settle_rest settle_write(uint8_t *body, const struct settle_parts *parts)
{
	ENSURE(parts->names_worker || parts->worker.len == 0);
	const struct rec_settle head = {
		.version = version_of(parts), .origin = (uint8_t)parts->origin, .worker_size = (uint16_t)parts->worker.len, .count = parts->count,
	};
	memcpy(body, &head, sizeof head);

	/* The body of a record is aligned to 8. */
	struct rec_settle_item *items = (void *)(body + sizeof head);
	const struct outcome *outcomes = parts->outcomes;
	for (uint32_t i = 0; i < head.count; i++)
		write_item(&items[i], &outcomes[i]);

	struct settle_rest rest = { .kinds = (uint8_t *)(items + head.count) };
	rest.data = rest.kinds + kinds_bytes(parts);
	if (parts->has_kinds)
		memset(rest.kinds, PAYLOAD_INLINE, kinds_bytes(parts));
	if (parts->worker.len > 0)
		memcpy(rest.data + parts->data_bytes, parts->worker.data, parts->worker.len);
	return rest;
}

void rec_detail_put(struct buf *out, uint32_t item, const struct attempt_detail *detail)
{
	const struct rec_detail rec = { item, detail->process.pid, (uint16_t)detail->process.host.len, (uint16_t)detail->log.len };
	buf_append(out, &rec, sizeof rec);
	buf_append(out, detail->process.host.data, rec.host_size);
	buf_append(out, detail->log.data, rec.log_size);
}

/* ---- reading ---- */

enum err rec_settle_read(struct span body, struct settle_view *out)
{
	struct reader r = { .rest = body };
	struct rec_settle head;
	read_into(&r, &head, sizeof head);
	const bool is_known = head.version >= VERSION_PLAIN && head.version <= VERSION_LOST && head.origin <= APPLIED_ADMIN;
	if (r.failed || !is_known || head.count > r.rest.len / SETTLE_ITEM_BYTES)
		return ERR_DAMAGED;

	out->origin = (enum applied_origin)head.origin;
	out->count = head.count;
	out->lost_can_be_retried = head.version == VERSION_LOST;
	out->items = (const void *)read_bytes(&r, (size_t)head.count * SETTLE_ITEM_BYTES).data;
	out->kinds = head.version == VERSION_KINDS ? read_bytes(&r, align_up(head.count, 8)).data : NULL;

	const uint32_t worker_size = head.version >= VERSION_WORKER ? head.worker_size : 0;
	if (r.failed || worker_size > r.rest.len)
		return ERR_DAMAGED;

	out->results = span_of(r.rest.data, r.rest.len - worker_size);
	out->worker = span_of(r.rest.data + out->results.len, worker_size);
	out->details.item = UINT32_MAX;
	return ERR_OK;
}

bool settle_is_known(const struct settle_view *view)
{
	for (uint32_t i = 0; i < view->count; i++)
		if (view->items[i].state >= TASK_STATES || view->items[i].verb > REPORT_LAST)
			return false;
	return true;
}

uint32_t settle_index_of(const struct settle_view *view, uint64_t task)
{
	uint32_t index = 0;
	while (index < view->count && view->items[index].task != task)
		index++;
	return index;
}

bool settle_seek_result(const struct settle_view *view, uint64_t task, struct result_place *place, struct span *result)
{
	for (; place->item < view->count; place->item++) {
		const struct rec_settle_item *item = &view->items[place->item];
		if (item->size > view->results.len - place->offset)
			return false;

		if (item->task == task) {
			*result = span_sub(view->results, place->offset, item->size);
			return true;
		}
		place->offset += item->size;
	}
	return false;
}

/* The details have no size of their own: they begin where the results end. */
static void find_details(struct settle_view *view)
{
	struct reader r = { .rest = view->results };
	for (uint32_t i = 0; i < view->count; i++)
		(void)read_bytes(&r, view->items[i].size);

	memset(&view->details, 0, sizeof view->details);
	view->details.rest = r.failed ? span_of(NULL, 0) : r.rest;
}

struct attempt_detail settle_detail(struct settle_view *view, uint64_t task)
{
	if (view->details.item == UINT32_MAX)
		find_details(view);

	while (view->details.item < view->count && view->items[view->details.item].task != task)
		view->details.item++;
	if (view->details.item == view->count)
		return (struct attempt_detail){ .log.len = 0 };

	/* Up to the last detail that is not of a later item. */
	for (struct reader r = { .rest = view->details.rest };; view->details.rest = r.rest) {
		struct rec_detail rec;
		read_into(&r, &rec, sizeof rec);
		const struct span host = read_bytes(&r, rec.host_size), lines = read_bytes(&r, rec.log_size);
		if (r.failed || rec.item > view->details.item || host.len > LIMIT_HOST_BYTES || lines.len > LIMIT_LOG_TAIL_BYTES)
			break;

		view->details.found = (struct attempt_detail){ { host, rec.pid }, lines };
		view->details.found_item = rec.item;
	}

	const bool is_own = view->details.found_item == view->details.item;
	return is_own ? view->details.found : (struct attempt_detail){ .process = view->details.found.process };
}
