/* broker/tasks/tasks_checkpoint.c: the durable state as bytes, and back.
 *
 *   log -> TASKS_CHECKPOINT -> file;  start: restore -> tasks_load_segment ... -> apply the rest
 *
 * Layout, version 7, little-endian, all parts 8-aligned: struct checkpoint_head; from version 4 on struct checkpoint_secret; options
 * {u64 retention, u64 attempts}; queues (struct checkpoint_queue, name padded to 256, i64 settings[setting_count]; in version 1 there are
 * seven, before the name; from version 6 on the weights, shares.c); lane classes (lane_class.c; not in version 1); segments (as index
 * files, with live bits; those with an index file without the rest); moved {u64 task, u64 addr} by task; objects (struct
 * checkpoint_hot) by task; producers; the keys of earlier versions; the recent; from version 3 on the lives (life.h), from version 5 on
 * groups and waits (after.h), from version 7 on the owners of results (owner.h).
 *
 * Invariants
 *  1. Equal durable states give equal bytes: nothing follows the order of a hash map, nothing volatile is written.
 *  2. Restore trusts no number in the bytes; what does not fit is ERR_DAMAGED with its place. */
#include "after.h"
#include "broker/state/blob_index.h"
#include "dedup/keys.h"
#include "finished/details.h"
#include "results/packed.h"
#include "wire/base/crc32c.h"
#include "lease/lease.h"

enum { CHECKPOINT_MAGIC = 0x43544b48, CHECKPOINT_VERSION = 7 };
struct checkpoint_head {
	uint32_t magic, version;
	uint64_t next_task, time_ms;
	uint64_t submitted_total, done_total, failed_total, duplicates_total, expired_total;
	uint32_t options, queues, segments, moved, hots, recent;
};
struct checkpoint_secret { struct hash_key key; uint64_t set; };
struct checkpoint_queue {
	uint64_t totals[7]; /* alive, submitted, done, failed, expired, cancelled, dead */
	uint8_t name_size, paused;
	uint8_t former_size; /* of a removed one: its name is still there */
	uint8_t told;        /* 1: former_size says so. Earlier versions left it out, and gave the id to others. 3: and it is casual */
	uint32_t setting_count;
	uint8_t name[255];
	uint8_t unmixed; /* 1: all its tasks have its name as their type; 2: not all; 0: not known. Version 0.2.0 ignores it and writes 0 */
};
struct checkpoint_hot {
	uint64_t task, ready_ms, expires_ms, retention_ms, settled_ms, result_addr;
	union {
		uint64_t retained_until_ms;
		uint64_t lost_worker; /* of an open task or a dead letter. Versions up to 0.5.0 ignore it, and write 0 */
	};
	uint32_t result_size, app_code, failed, attempts, max_attempts, class;
	uint16_t code;
	uint8_t final, cancel_noted, fixed, blocked, counted;
	/* It is in tasks.inputs: expires_ms is its spared_blob, and ready_ms its next review. Version 0.2.0 ignores this byte. It finds
	 * retained_until_ms in the past and forgets the task, before the task can push another result out. */
	uint8_t input;
};
_Static_assert(sizeof(struct checkpoint_head) == 88 && sizeof(struct checkpoint_queue) == 320, "on disk");
_Static_assert(sizeof(struct checkpoint_hot) == 88, "on disk");

static bool is_durable(const struct hot *h)
{
	return !hot_is_plain(h);
}

static void put_queue(struct buf *out, const struct queue *q)
{
	struct checkpoint_queue c = { .totals = { q->alive, q->submitted, q->done, q->failed, q->expired, q->cancelled,
						  q->dead_total },
				      .told = 1, .setting_count = QUEUE_SETTINGS_FORMAT_2 };
	struct queue_settings settings = QUEUE_SETTINGS_UNSET;
	if (q->name_size > 0 && !q->proposed_create) {
		settings = q->settings;
		c.setting_count = queue_settings_stored(&settings);
		c.name_size = q->name_size;
		c.paused = q->paused;
		c.told = q->casual ? 3 : 1;
		memcpy(c.name, q->name, q->name_size);
	} else if (q->former_size > 0) {
		c.former_size = q->former_size;
		memcpy(c.name, q->former, q->former_size);
		if (q->was_scratch) {
			settings.scratch = 1;
			c.setting_count = QUEUE_SETTINGS_COUNT;
		}
	}
	c.unmixed = q->mixed_from == NEVER ? 1 : q->mixed_from > 0 ? 2 : 0;
	buf_append(out, &c, sizeof c);
	buf_append(out, &settings, c.setting_count * sizeof(int64_t));
	shares_put(&q->shares, out);
}

static void put_moved(const struct tasks *t, struct buf *out)
{
	struct map64_slot *sorted = slots_sorted(&t->moved);
	buf_append(out, sorted, t->moved.count * sizeof *sorted);
	free(sorted);
}

static void put_hot(const struct tasks *t, struct buf *out, struct buf *owners, const struct hot *h)
{
	struct checkpoint_hot c = {
		.task = h->task, .ready_ms = h->ready_ms, .expires_ms = h->expires_ms, .retention_ms = h->retention_ms,
		.settled_ms = h->settled_ms, .result_addr = h->result_addr, .result_size = h->result_size,
		.app_code = h->app_code, .failed = h->failed, .attempts = h->attempts, .max_attempts = h->max_attempts,
		.class = h->class, .code = h->code, .final = h->final, .cancel_noted = h->cancel_noted, .fixed = h->fixed,
		.blocked = h->blocked, .counted = h->counted,
	};
	if (hot_is_kept(h))
		c.retained_until_ms = retained_until(h);
	else
		c.lost_worker = h->lost_worker;
	c.input = retained_is_input(t, h);
	if (c.input) {
		c.expires_ms = h->spared_blob;
		c.ready_ms = c.retained_until_ms;
		c.retained_until_ms = h->settled_ms;
	}
	buf_append(out, &c, sizeof c);

	const uint64_t pair[2] = { h->task, h->owner };
	if (h->owner)
		buf_append(owners, pair, sizeof pair);
}

/* Packed results are written as the objects that they stand for, merged with the others by id. */
static void put_hots(const struct tasks *t, struct buf *out, struct buf *owners, struct hot *const *sorted, uint32_t count)
{
	HOT_COPY(copy);
	struct packed_walk walk = packed_walk_begin(t);
	uint32_t i = 0;

	for (uint64_t task; (task = packed_walk_next(&walk)) != 0;) {
		for (; i < count && sorted[i]->task < task; i++)
			put_hot(t, out, owners, sorted[i]);
		put_hot(t, out, owners, packed_expand(t, task, &copy));
	}
	for (; i < count; i++)
		put_hot(t, out, owners, sorted[i]);
}

static uint32_t recent_count(const struct tasks *t)
{
	uint32_t count = (uint32_t)t->reader_links;
	for (uint32_t i = 0; i <= t->recent_mask; i++)
		count += t->recent[i].task != 0;
	return count;
}

/* Slots of queues that are only proposed, at the end, are not there yet. */
static uint32_t queues_applied(const struct tasks *t)
{
	uint32_t count = t->queue_count;
	while (count > 0 && !t->queues[count - 1]->known)
		count--;
	return count;
}

/* All but the indexes takes more in memory than here; what is new counts by itself. The recent are only copied, which is so much
 * quicker than making the rest that they count one part in 16. */
uint64_t tasks_checkpoint_size(const struct tasks *t)
{
	uint64_t size = t->memory - (t->recent_mask + 1) * sizeof *t->recent / 16 * 15 + t->reader_links * sizeof *t->recent;
	size += t->keys->large ? 0 : key_table_count(t->keys->table) * (KEY_STORED_BYTES / 2); /* these take more here */
	size += t->packed.count * (sizeof(struct checkpoint_hot) + 2 * sizeof(uint64_t) - sizeof(struct packed_row)); /* so do these */
	for (uint32_t i = 0; i < t->segment_count; i++) {
		const struct task_segment *s = t->segments[i];
		if (s->indexed && s->offsets)
			size -= s->cap * sizeof *s->offsets + s->run_cap * sizeof *s->runs + s->extra_cap * sizeof *s->extras;
	}
	return size;
}

void tasks_checkpoint(struct tasks *t, struct buf *out)
{
	const size_t start = out->len;
	uint32_t hots;
	struct hot **sorted = hots_sorted(t, is_durable, &hots);
	struct checkpoint_head head = {
		CHECKPOINT_MAGIC, CHECKPOINT_VERSION, t->next_task, t->time_ms, t->submitted_total, t->done_total,
		t->failed_total, t->duplicates_total, t->expired_total, t->options_count, queues_applied(t),
		t->segment_count, t->moved.count, hots + t->packed.count, recent_count(t),
	};
	const struct checkpoint_secret secret = { t->secret.key, t->secret.set };
	const uint64_t no_keys = 0; /* they are in a part of their own: tasks_once_put */
	buf_append(out, &head, sizeof head);
	buf_append(out, &secret, sizeof secret);
	for (uint32_t i = 0; i < t->options_count; i++) {
		uint64_t pair[2] = { t->options[i].retention_ms, t->options[i].max_attempts };
		buf_append(out, pair, sizeof pair);
	}
	for (uint32_t i = 0; i < head.queues; i++)
		put_queue(out, t->queues[i]);
	lane_classes_put(t, out);
	for (uint32_t i = 0; i < t->segment_count; i++)
		segment_put(out, t->segments[i], true);
	put_moved(t, out);
	struct buf owners = { NULL, 0, 0 };
	put_hots(t, out, &owners, sorted, hots);
	producers_put(t, out);
	buf_append(out, &no_keys, sizeof no_keys);
	t->details.stored_at = out->len - start;
	processes_put(t, sorted, hots, out);
	t->details.stored_bytes = out->len - start - t->details.stored_at;
	head.recent += (uint32_t)(t->details.stored_bytes / sizeof *t->recent);
	memcpy(out->data + start, &head, sizeof head);
	inputs_put_links(t, out);
	for (uint32_t i = 0; i <= t->recent_mask; i++)
		if (t->recent[i].task != 0)
			buf_append(out, &t->recent[i], sizeof t->recent[i]);
	lives_put(sorted, hots, out);
	groups_put(t, out);
	after_put(t, out);
	owners_put(buf_span(&owners), out);
	buf_free(&owners);
	free(sorted);
}

/* A node whose checkpoint version 0.2.0 once wrote has lost `unmixed` of the queues of that time. Versions before 0.4.0 have
 * no processes of attempts, so the sum is that of a checkpoint without them. */
uint32_t tasks_checkpoint_sum(const struct tasks *t, uint32_t sum, struct span checkpoint)
{
	struct buf queue = { NULL, 0, 0 };
	struct checkpoint_head head;
	memcpy(&head, checkpoint.data, sizeof head);
	head.recent -= (uint32_t)(t->details.stored_bytes / sizeof *t->recent);
	sum = crc32c(sum, span_of(&head, sizeof head));
	size_t done = sizeof head, at = sizeof head + sizeof(struct checkpoint_secret) + t->options_count * 2 * sizeof(uint64_t);
	for (uint32_t i = 0, count = queues_applied(t); i < count; i++) {
		size_t hint = at + offsetof(struct checkpoint_queue, unmixed);
		sum = crc32c(sum, span_sub(checkpoint, done, hint - done));
		done = hint + 1;
		queue.len = 0;
		put_queue(&queue, t->queues[i]);
		at += queue.len;
	}
	buf_free(&queue);
	sum = crc32c(sum, span_sub(checkpoint, done, t->details.stored_at - done));
	done = t->details.stored_at + t->details.stored_bytes;
	return crc32c(sum, span_sub(checkpoint, done, checkpoint.len - done));
}

/* ---- back ---- */

static bool get_secret(struct tasks *t, struct reader *r)
{
	struct checkpoint_secret c;
	read_into(r, &c, sizeof c);
	if (r->failed || c.set > 1)
		return false;
	t->secret = t->secret_next = (struct secret){ c.key, c.set };
	return true;
}

static bool get_options(struct tasks *t, struct reader *r, uint32_t count)
{
	if (count == 0 || count > OPTIONS_MAX)
		return false;
	for (uint32_t i = 0; i < count; i++) {
		t->options[i].retention_ms = read_u64(r);
		t->options[i].max_attempts = (uint32_t)read_u64(r);
	}
	t->options_count = count;
	return !r->failed && t->options[0].retention_ms == 0 && t->options[0].max_attempts == 0;
}

static void get_queue(struct reader *r, uint32_t version, struct checkpoint_queue *c, struct queue_settings *settings)
{
	if (version == 1) {
		read_into(r, c->totals, sizeof c->totals);
		*settings = settings_read(r, REC_QUEUE_SETTINGS_V1);
		read_into(r, &c->name_size, sizeof *c - offsetof(struct checkpoint_queue, name_size));
		return;
	}
	read_into(r, c, sizeof *c);
	*settings = settings_read(r, c->setting_count);
}

static bool get_queues(struct tasks *t, struct reader *r, uint32_t version, uint32_t count)
{
	if (count > QUEUES_EVER_MAX)
		return false;
	for (uint32_t i = 0; i < count; i++) {
		struct checkpoint_queue c;
		struct queue_settings settings;
		char text[256];
		get_queue(r, version, &c, &settings);
		struct span name = span_of(c.name, c.name_size);
		struct span former = span_of(c.name, c.name_size ? 0 : c.former_size);
		if (r->failed || (c.name_size > 0 ? !queue_full_name_ok(name, text) || queue_lookup(t, name) != 0 : c.totals[0] != 0) ||
		    (former.len > 0 && !queue_full_name_ok(former, text)))
			return false;
		settings = queue_settings_over(QUEUE_SETTINGS_BASE, settings);
		if (c.name_size > 0 && !queue_settings_ok(&settings, text))
			return false;
		uint32_t id = queue_slot_new(t, i + 1, name);
		ENSURE(id == i + 1);
		struct queue *q = t->queues[i];
		queue_former_set(t, id, former);
		q->known = true;
		t->ids_mixed = t->ids_mixed || !c.told;
		q->paused = c.paused;
		q->casual = c.told == 3;
		q->mixed_from = c.unmixed == 1 ? NEVER : c.unmixed == 2 ? 1 : 0;
		q->settings = settings;
		q->was_scratch = former.len > 0 && settings.scratch != 0;
		q->alive = c.totals[0];
		q->submitted = c.totals[1];
		q->done = c.totals[2];
		q->failed = c.totals[3];
		q->expired = c.totals[4];
		q->cancelled = c.totals[5];
		q->dead_total = c.totals[6];
		if (version >= 6 && !shares_get(t, q, r))
			return false;
	}
	return true;
}

static bool get_segments(struct tasks *t, struct reader *r, uint32_t count)
{
	uint64_t end = 1;
	for (uint32_t i = 0; i < count; i++) {
		struct task_segment *s = segment_get(t, r);
		if (!s)
			return false;
		uint32_t last_id = t->segment_count ? t->segments[t->segment_count - 1]->id : 0;
		bool ok = s->base >= end && s->base + s->count <= t->next_task && (i == 0 || s->id > last_id);
		segment_restore(t, s); /* also frees it with the rest where it is not ok */
		if (!ok || !segment_count_lanes(t, s))
			return false;
		end = s->base + s->count;
	}
	return true;
}

static bool task_is_live(struct tasks *t, uint64_t task)
{
	uint32_t index;
	const struct task_segment *s = segment_of(t, task, &index);
	return s && segment_is_live(s, index);
}

static bool get_moved(struct tasks *t, struct reader *r, uint32_t count)
{
	for (uint32_t i = 0; i < count; i++) {
		uint64_t task = read_u64(r), addr = read_u64(r);
		if (r->failed || !task_is_live(t, task) || map64_find(&t->moved, task))
			return false;
		segment_set_moved(t, task, addr, PIN_GUESS);
	}
	return true;
}

static bool get_hot(struct tasks *t, struct reader *r)
{
	struct checkpoint_hot c;
	read_into(r, &c, sizeof c);
	bool open = c.final == TASK_UNKNOWN, terminal = c.final >= TASK_DONE && c.final <= TASK_DEAD;
	uint32_t options = class_options(c.class), queue = class_queue(c.class);
	if (r->failed || c.task == 0 || c.task >= t->next_task || task_has_details(t, c.task) || !(open || terminal) ||
	    (options != OPTIONS_MAX && options >= t->options_count) || queue == 0 || queue > t->queue_count)
		return false;
	uint64_t until_ms = c.input ? c.ready_ms : c.retained_until_ms;
	if (terminal && c.final != TASK_DEAD && until_ms == NEVER)
		return false;
	if ((open || c.final == TASK_DEAD) && (!task_is_live(t, c.task) || !queue_at(t, queue)))
		return false;
	struct hot *h = hot_new(t, c.task, c.class);
	h->ready_ms = c.ready_ms;
	h->expires_ms = c.expires_ms;
	h->retention_ms = c.retention_ms;
	h->settled_ms = c.settled_ms;
	h->result_addr = c.result_addr;
	h->result_size = c.result_size;
	h->app_code = c.app_code;
	h->failed = c.failed;
	h->attempts = c.attempts;
	lease_follow_attempts(h);
	h->max_attempts = c.max_attempts;
	h->code = c.code;
	h->final = c.final;
	h->cancel_noted = h->cancelling = c.cancel_noted;
	h->fixed = c.fixed;
	h->blocked = c.blocked && open;
	h->lost_worker = !hot_is_kept(h) && c.lost_worker;
	h->counted = c.counted;
	if (terminal && h->result_addr)
		pin_add(t, h->result_addr, PIN_BYTES + h->result_size);
	if (terminal)
		h->state = h->final;

	/* A later part that has more to say about the task unpacks it again. ids_part (tasks_verify.c) looks only at objects. */
	const bool may_pack = c.final == TASK_DONE && !c.input && !t->ids_mixed && !task_is_live(t, c.task);
	if (may_pack && retained_add_packed(t, h, until_ms))
		return true;

	if (hot_is_kept(h))
		retained_add(t, c.input ? &t->inputs : &t->retained, h, until_ms);
	if (retained_is_input(t, h)) {
		h->spared_blob = c.expires_ms;
		h->ready_ms = h->expires_ms = 0;
		blobs_spare(t->blobs, h->spared_blob);
	}
	return true;
}

static bool get_recent(struct tasks *t, struct reader *r, uint32_t count)
{
	for (uint32_t i = 0; i < count; i++) {
		struct recent recent;
		read_into(r, &recent, sizeof recent);
		if (r->failed || recent.task == 0 || recent.task >= t->next_task || recent.state >= TASK_STATES)
			return false;
		if (!inputs_get_link(t, &recent) && !processes_get_piece(t, &recent))
			t->recent[recent.task & t->recent_mask] = recent;
	}
	return true;
}

/* The part that does not fit, or NULL. */
static const char *restore_parts(struct tasks *t, struct reader *r)
{
	struct checkpoint_head head;
	read_into(r, &head, sizeof head);
	if (r->failed || head.magic != CHECKPOINT_MAGIC)
		return "the header: this is not a task checkpoint";
	if (head.version == 0 || head.version > CHECKPOINT_VERSION)
		return "the header: unknown version";
	if (head.next_task == 0)
		return "the header: task ids must start at 1";
	t->next_task = head.next_task;
	t->time_ms = head.time_ms;
	t->ages.restored = (struct age_mark){ head.next_task, head.time_ms };
	t->submitted_total = head.submitted_total;
	t->done_total = head.done_total;
	t->failed_total = head.failed_total;
	t->duplicates_total = head.duplicates_total;
	t->expired_total = head.expired_total;
	if (head.version >= 4 && !get_secret(t, r))
		return "the secret";
	if (!get_options(t, r, head.options))
		return "the options";
	if (!get_queues(t, r, head.version, head.queues))
		return "the queues";
	if (head.version > 1 && !lane_classes_get(t, r))
		return "the lane classes";
	if (!get_segments(t, r, head.segments))
		return "the segments";
	if (!get_moved(t, r, head.moved))
		return "the moved tasks";
	for (uint32_t i = 0; i < head.hots; i++)
		if (!get_hot(t, r))
			return "the objects of tasks";
	if (!producers_get(t, r))
		return "the producers";
	if (!keys_get_old(t, r))
		return "the idempotency keys";
	if (!get_recent(t, r, head.recent))
		return "the recent tasks";
	if (head.version >= 3 && !lives_get(t, r))
		return "the task details";
	if (!processes_get(t))
		return "the processes of attempts";
	if (head.version >= 5 && !groups_get(t, r))
		return "the groups";
	if (head.version >= 5 && !after_get(t, r))
		return "the tasks that wait for others";
	if (head.version >= 7 && !owners_get(t, r))
		return "the owners of results";
	return r->rest.len > 0 ? "the end: unexpected trailing bytes" : NULL;
}

enum err tasks_restore(struct tasks *t, struct span checkpoint, char text[256])
{
	struct reader r = { .rest = checkpoint };
	ENSURE(!t->begun && t->next_task == 1);
	const char *bad = restore_parts(t, &r);
	if (!bad)
		return ERR_OK;
	(void)snprintf(text, 256, "the task checkpoint is invalid at byte %zu: %s", checkpoint.len - r.rest.len, bad);
	return ERR_DAMAGED;
}
