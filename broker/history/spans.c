/* broker/history/spans.c: since when the history has kept tasks for as long as the settings now say.
 *
 * Raising a setting brings back no task, so a search must not claim the longer reach yet. The dates follow the files in the manifest, where
 * version 0.3.0 ignores them. */
#include "broker/schedule/dates.h"
#include "broker/state/hash.h"
#include "history_impl.h"
#include "wire/base/crc32c.h"

enum { RAISES_MAX = 4096 }; /* more are merged into the one for all queues */

/* Rows from before the date of a raise still expire after the old span. */
struct change { uint64_t date_ms, old_span_ms; };
struct raise { uint64_t queue /* a hash; 0 = all */; struct change of[2] /* failures, and successes */; };
struct spans_head { uint32_t crc /* of all that follows */, count; uint64_t sequence, default_ms[2]; };

static uint64_t queue_hash(struct span queue)
{
	if (queue.len == 0)
		return 0;

	/* The key is fixed because the hash is stored on disk. The low bit keeps it apart from 0, which means all queues. */
	return bytes_hash_keyed(queue, &(struct hash_key){ { 0, 0 } }, 0) | 1;
}

static struct raise *raise_find(const struct history *h, uint64_t queue)
{
	struct raise *all = (void *)h->raises.data;
	for (size_t i = 0; i < h->raises.len / sizeof *all; i++)
		if (all[i].queue == queue)
			return &all[i];
	return NULL;
}

static uint64_t kept_from(struct change c, uint64_t now_ms)
{
	if (c.date_ms == 0)
		return 0;

	/* A row may be gone only if it is from before the raise and also older than the old span. */
	const uint64_t expired_through_ms = now_ms - MIN_OF(now_ms, c.old_span_ms);
	return MIN_OF(c.date_ms, expired_through_ms) + 1;
}

/* One change that claims no more than either. */
static struct change merged(struct change a, struct change b)
{
	const uint64_t date_ms = MAX_OF(a.date_ms, b.date_ms);
	const uint64_t from_ms = MAX_OF(kept_from(a, date_ms), kept_from(b, date_ms));

	/* With this span, kept_from returns from_ms at that date. */
	return (struct change){ .date_ms = date_ms, .old_span_ms = date_ms + 1 - from_ms };
}

static void raise_add(struct history *h, uint64_t queue, bool success, struct change change)
{
	if (!raise_find(h, queue) && h->raises.len >= RAISES_MAX * sizeof(struct raise))
		queue = 0;
	if (!raise_find(h, queue))
		buf_append(&h->raises, &(struct raise){ .queue = queue }, sizeof(struct raise));

	struct raise *r = raise_find(h, queue);
	r->of[success] = merged(r->of[success], change);
	h->changed = true;
	h->resting = false;
}

void spans_raised(void *ctx, struct span queue, bool success, uint64_t old_span_ms)
{
	struct history *h = ctx;
	const uint64_t date_ms = dates_shown(h->config.dates, log_time_ms(h->log));
	raise_add(h, queue_hash(queue), success, (struct change){ date_ms, old_span_ms });
}

void history_set_spans(struct history *h, uint64_t success_ms, uint64_t failure_ms)
{
	const uint64_t new_ms[2] = { failure_ms, success_ms };
	for (int success = 0; success < 2; success++) {
		if (new_ms[success] > h->default_ms[success])
			spans_raised(h, span_of(NULL, 0), success, h->default_ms[success]);

		/* The manifest stores lowered settings too, so that the next start can detect a raise. */
		if (h->exists && new_ms[success] != h->default_ms[success])
			h->changed = true;
		h->default_ms[success] = new_ms[success];
	}
}

static uint64_t from_ms_of(const struct raise *r, enum task_state state, uint64_t now_ms)
{
	if (!r)
		return 0;
	if (state == TASK_UNKNOWN)
		return kept_from(merged(r->of[0], r->of[1]), now_ms);
	return kept_from(r->of[state == TASK_DONE], now_ms);
}

uint64_t history_kept_from(const struct history *h, struct span queue, enum task_state state, uint64_t now_ms)
{
	const uint64_t all_queues_ms = from_ms_of(raise_find(h, 0), state, now_ms);
	const uint64_t this_queue_ms = from_ms_of(raise_find(h, queue_hash(queue)), state, now_ms);
	return MAX_OF(all_queues_ms, this_queue_ms);
}

/* ---- behind the manifest ---- */

static uint32_t spans_crc(struct span bytes)
{
	return crc32c(0, span_sub(bytes, sizeof(uint32_t), bytes.len - sizeof(uint32_t)));
}

void spans_put(const struct history *h, uint64_t sequence, struct buf *out)
{
	const struct spans_head head = {
		.count = (uint32_t)(h->raises.len / sizeof(struct raise)),
		.sequence = sequence,
		.default_ms = { h->default_ms[0], h->default_ms[1] },
	};
	size_t start = out->len;
	buf_append(out, &head, sizeof head);
	buf_append(out, h->raises.data, h->raises.len);

	uint32_t crc = spans_crc(span_sub(buf_span(out), start, out->len - start));
	memcpy(out->data + start, &crc, sizeof crc);
}

bool spans_read(struct history *h, struct span manifest, bool own)
{
	const struct manifest *m = (const void *)manifest.data;
	struct reader r = { .rest = manifest };
	(void)read_bytes(&r, sizeof *m + m->file_count * sizeof(struct file_entry));

	const uint8_t *start = r.rest.data;
	struct spans_head head = { .count = 0 };
	read_into(&r, &head, sizeof head);
	const struct span bytes = read_bytes(&r, (size_t)head.count * sizeof(struct raise));
	const bool intact = !r.failed && head.crc == spans_crc(span_of(start, sizeof head + bytes.len));
	if (!intact || head.sequence > m->sequence)
		return false;

	for (const struct raise *x = (const void *)bytes.data; head.count > 0; head.count--, x++)
		for (int success = 0; success < 2; success++)
			raise_add(h, x->queue, success, x->of[success]);
	if (own)
		memcpy(h->default_ms, head.default_ms, sizeof h->default_ms);

	return head.sequence == m->sequence;
}
