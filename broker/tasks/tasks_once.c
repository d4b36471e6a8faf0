/* broker/tasks/tasks_once.c: has this been submitted before? The rules by which apply judges the producer and the key of a record, and what
 * a checkpoint keeps of both.
 *
 *   apply(REC_SUBMIT) -> ONCE -> producer, key -> new, duplicate or refused */
#include "dedup/dedup.h"
#include "dedup/keys.h"
#include "steps/steps.h"
#include "storage/log/gap.h"
#include "tasks_impl.h"

/* By the rule of version 1: a new producer pushes out the oldest, and a key is compared across types. */
static void judge_old(struct tasks *t, const struct submit_view *v, struct once *out)
{
	producer_make_room(t, v->fixed.producer);
	out->producer = producer_use(t, v->fixed.producer, 0, t->time_ms);
	if (v->key.len)
		out->same = key_repeated_old(t, v->key);
	out->full = v->key.len && t->rules_said && keys_full(t, t->time_ms);
}

struct key_entry once_find(const struct tasks *t, struct key_name name, uint64_t parent, uint64_t now_ms)
{
	const struct key_entry same = key_find(t, name, now_ms);
	return same.task ? same : (struct key_entry){ .task = steps_find_child(t, parent, name) };
}

void once_judge(struct tasks *t, const struct submit_view *v, struct once *out)
{
	out->producer = NULL;
	out->same.task = 0;
	if (v->fixed.version == REC_VERSION) {
		judge_old(t, v, out);
		return;
	}
	const struct rec_once *o = &v->once;
	bool checked = v->fixed.flags & SUBMIT_ONCE, has_key = o->key.at[0] != 0;
	if (has_key)
		out->same = once_find(t, o->key, v->life.parent, t->time_ms);
	if (!checked || producer_find(t, v->fixed.producer) || producers_wait(t, o->whose, t->time_ms) == 0)
		out->producer = producer_use(t, v->fixed.producer, o->whose, t->time_ms);
	out->full = !out->producer || (has_key && keys_wait(t, o->whose, t->time_ms) > 0);
}

void once_remember(struct tasks *t, const struct submit_view *v, uint64_t task)
{
	if (v->life.parent && v->once.key.at[0] != 0)
		steps_child_accepted(t, v, task);
	if (v->key.len > 0)
		key_add_old(t, v->key, task, t->time_ms);
	else if (v->once.key.at[0] != 0)
		key_add(t, (struct key_entry){ .name = v->once.key, .task = task, .whose = v->once.whose, .payload = v->once.payload },
			v->key_window_ms ? v->key_window_ms : (uint64_t)t->queues[v->fixed.queue - 1]->settings.dedup_window_ms);
}

/* ---- keys, and whose producers are: a part of its own ---- */

enum { ONCE_VERSION = 1, ONCE_PACKED = 2 };

void tasks_once_put_around(const struct tasks *t, struct buf *out, struct gap *gap)
{
	const uint64_t version = t->keys->large ? ONCE_PACKED : ONCE_VERSION;
	buf_append(out, &version, sizeof version);
	if (gap)
		gap->at = out->len;
	else
		keys_put(t, out);
	producer_owners_put(t, out);
}

void tasks_once_put(const struct tasks *t, struct buf *out)
{
	tasks_once_put_around(t, out, NULL);
}

enum err tasks_once_get(struct tasks *t, struct span section, char text[256])
{
	struct reader r = { .rest = section };
	const uint64_t version = read_u64(&r);
	t->keys->large = version == ONCE_PACKED;
	if ((version == ONCE_VERSION || version == ONCE_PACKED) && keys_get(t, &r) && producer_owners_get(t, &r) && r.rest.len == 0)
		return ERR_OK;
	(void)snprintf(text, 256, "the checkpoint's section of keys and producers is invalid at byte %zu", section.len - r.rest.len);
	return ERR_DAMAGED;
}
