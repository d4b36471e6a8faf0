/* broker/tasks/edit/erase.c: erases the data of a task, and drops single dead letters. See edit.h.
 *
 * An erased task has no object, so its result, yields and error texts are unknown. Its submission may still be in the log. Only its entry
 * among the recent tasks leads there, and that entry is marked. Once the entry is overwritten, the task is unknown. */
#include "edit_apply.h"

#include "broker/refusals/refuse.h"
#include "broker/state/blob_index.h"
#include "broker/tasks/life.h"

static enum wipe task_wiped(const struct tasks *t, uint64_t task)
{
	const struct recent *r = &t->recent[task & t->recent_mask];
	return r->task == task ? (enum wipe)r->wiped : WIPE_NONE;
}

void task_wipe(struct tasks *t, uint64_t task, enum wipe why)
{
	struct recent *r = &t->recent[task & t->recent_mask];
	HOT_COPY(copy);
	struct hot *h = task_find(t, task, &copy);
	if (h)
		task_forget(t, h);
	if (r->task == task)
		r->wiped = why & 3;
}

/* ---- propose ---- */

static bool erase_append(struct log *log, uint64_t task, uint64_t vnet, struct span filter)
{
	struct rec_erase rec = { .version = REC_VERSION, .task = task };
	uint64_t addr;
	memcpy(rec.vnet, &vnet, sizeof rec.vnet);
	uint8_t *body = log_append(log, REC_ERASE, (uint32_t)(sizeof rec + filter.len), &addr);
	if (body)
		memcpy(body, &rec, sizeof rec);
	if (body && filter.len > 0)
		memcpy(body + sizeof rec, filter.data, filter.len);
	return body != NULL;
}

bool tasks_propose_erase_mark(struct log *log)
{
	return erase_append(log, 0, 0, span_of(NULL, 0));
}

bool tasks_is_erase_mark(const struct log_record *record)
{
	struct rec_erase rec;
	struct reader r = { .rest = record->body };
	read_into(&r, &rec, sizeof rec);
	return !r.failed && rec.task == 0 && r.rest.len == 0;
}

enum err tasks_propose_erase_rows(struct log *log, struct span vnet, uint64_t low, uint64_t high, struct span filter, char text[256])
{
	ENSURE(filter.len > 0 && filter.len <= ERASE_FILTER_BYTES_MAX);
	uint64_t task = (low == high ? ERASED_IF_OWN : ERASED_UP_TO) | high;
	return erase_append(log, task, archive_vnet_hash(vnet), filter) ? ERR_OK : refuse_batch_full(text);
}

struct release { struct log *log; struct map64 *released; uint32_t records; };

/* The apply of the removal checks the references again. Without room for it, the blob is collected like any other. */
static void remove_if_unused(struct release *r, struct blob *b)
{
	const struct map64_slot *slot = map64_find(r->released, b->number);
	if (!b->ending && b->pin_count == 0 && b->references + b->spared <= (slot ? slot->value : 0))
		r->records += blobs_propose_remove_unchecked(r->log, b);
}

static void release_blob(void *ctx, struct blob *b)
{
	struct release *r = ctx;
	struct map64_slot *slot = map64_find(r->released, b->number);
	if (slot)
		slot->value++;
	else
		map64_add(r->released, b->number, 1, NULL);
	remove_if_unused(r, b);
}

enum err tasks_propose_erase(struct tasks *t, struct log *log, uint64_t task, struct span vnet, struct blob *payload_blob,
			     struct map64 *released, uint32_t *records, char text[256])
{
	const struct hot *h = hot_find(t, task);
	struct release r = { log, released, 1 };
	if (!erase_append(log, task, archive_vnet_hash(vnet), span_of(NULL, 0)))
		return refuse_batch_full(text);
	if (!map64_find(&t->subjects.erasing, task))
		map64_add(&t->subjects.erasing, task, 1, NULL);
	blobs_each_of_task(t->blobs, task, release_blob, &r);
	struct blob *spared = h && retained_is_input(t, h) && h->spared_blob ? blobs_by_number(t->blobs, h->spared_blob) : NULL;
	if (spared)
		release_blob(&r, spared);
	if (payload_blob) /* a finished task has released it already */
		remove_if_unused(&r, payload_blob);
	*records = r.records;
	return ERR_OK;
}

enum err tasks_propose_drop(struct tasks *t, struct log *log, uint64_t task, char text[256])
{
	const struct hot *h = hot_find(t, task);
	if (!h || h->final != TASK_DEAD) {
		(void)snprintf(text, 256, "task %llu is not a dead letter", (unsigned long long)task);
		return ERR_WRONG_STATE;
	}
	return purge_propose_letter(t, log, h) ? ERR_OK : refuse_batch_full(text);
}

/* ---- apply ---- */

void apply_erase(struct tasks *t, const struct log_record *record, bool live, struct applied *out)
{
	struct reader r = { .rest = record->body };
	struct rec_erase rec;
	uint64_t vnet = 0;
	uint32_t class;
	struct hot *h;
	read_into(&r, &rec, sizeof rec);
	ENSURE(!r.failed && rec.version == REC_VERSION);
	memcpy(&vnet, rec.vnet, sizeof rec.vnet);
	out->origin = APPLIED_ADMIN;
	if (r.rest.len > 0) {
		archive_erase(t, rec.task, vnet, r.rest);
		out->affected = 1;
		return;
	}
	struct map64_slot *erasing = rec.task ? map64_find(&t->subjects.erasing, rec.task) : NULL;
	if (erasing)
		map64_remove(&t->subjects.erasing, erasing);
	if (rec.task == 0 && t->archive.hooks.compacted)
		t->archive.hooks.compacted(t->archive.hooks.ctx);
	if (rec.task == 0 || task_in_doubt(t, rec.task) || task_wiped(t, rec.task) == WIPE_MOVED)
		return;
	if (task_open(t, rec.task, &class, &h)) {
		const struct settlement s = { .time_ms = t->time_ms, .live = live, .origin = APPLIED_ADMIN,
					      .outcome = { .task = rec.task, .kind = OUTCOME_CANCELLED, .code = ERR_CANCELLED } };
		if (h && t->begun)
			task_signal(t, h, SIGNAL_LEASE_LOST, ERR_CANCELLED);
		task_finish(t, rec.task, h, class, &s);
	}
	task_wipe(t, rec.task, WIPE_ERASED);
	archive_erase(t, rec.task, vnet, span_of(NULL, 0));
	out->affected = 1;
}
