/* broker/schedule/schedule_change.c: a schedule that is added again, and one that gets another spec. In the flow: verb ->
 * SCHEDULE_CHANGE -> propose -> log ... -> apply.
 *
 * A change is told in records that every release reads: REMOVE, ADD, a FIRE without a task that sets the times right, and PAUSE where it
 * was paused. No record tells its counts and its last task, so the counts begin anew; the task is remembered where one schedule takes
 * the place of another, so that overlap holds.
 *
 * Invariants
 *  1. All of them are in one batch, so that no reader and no restart finds the schedule gone.
 *  2. What they say was true when they were proposed: until they are applied the schedule neither fires nor takes another change. */
#include "schedule_impl.h"

#include "broker/refusals/refuse.h"
#include "broker/state/vnet.h"

static const char *times_difference(const struct schedule *x, const struct schedule *y)
{
	const struct cron *a = &x->cron, *b = &y->cron;
	const struct schedule_info *i = &x->info, *k = &y->info;
	if (!i->cron.len != !k->cron.len || !i->every_ms != !k->every_ms)
		return "times";
	if (a->minutes != b->minutes || a->hours != b->hours || a->days != b->days || a->months != b->months ||
	    a->weekdays != b->weekdays || a->both_days != b->both_days || a->shown != b->shown)
		return "cron";
	return i->every_ms != k->every_ms ? "every" : i->at_ms != k->at_ms ? "at" : span_eq(i->zone_name, k->zone_name) ? NULL : "timezone";
}

/* Does local time mean the same in both for the next years? Lists end where their files or their writers did. */
static bool same_clock(const struct schedule_info *a, const struct schedule_info *b, int64_t now_s)
{
	const int64_t until_s = now_s + (int64_t)5 * 366 * 86400;
	uint32_t i = 0, k = 0;
	while (i + 1 < a->zone_count && a->zone[i + 1].from_s <= now_s)
		i++;
	while (k + 1 < b->zone_count && b->zone[k + 1].from_s <= now_s)
		k++;
	for (;; i++, k++) {
		int64_t ends = i + 1 < a->zone_count ? a->zone[i + 1].from_s : until_s, ended = k + 1 < b->zone_count ? b->zone[k + 1].from_s : until_s;
		if ((a->zone_count ? a->zone[i].offset_s : 0) != (b->zone_count ? b->zone[k].offset_s : 0))
			return false;
		if (ends >= until_s && ended >= until_s)
			return true;
		if (ends != ended)
			return false;
	}
}

/* The head as this release writes it, whoever wrote it first. */
static struct buf head_of(const struct schedule *x, struct task_head *head)
{
	struct buf bytes = { NULL, 0, 0 };
	char why[128];
	if (task_head_decode(x->info.head, head, why) == ERR_OK)
		task_head_encode(&bytes, head);
	return bytes;
}

static const char *task_difference(const struct schedule *x, const struct schedule *y)
{
	struct task_head a = { .priority = 0 }, b = { .priority = 0 };
	struct buf x_bytes = head_of(x, &a), y_bytes = head_of(y, &b);
	const char *what = !span_eq(a.type, b.type)			? "type"
			   : !span_eq(a.queue, b.queue)			? "queue"
			   : a.priority != b.priority			? "priority"
			   : a.max_attempts != b.max_attempts		? "max-attempts"
			   : a.expires_ms != b.expires_ms		? "expires"
			   : a.retention_ms != b.retention_ms		? "retention"
			   : !span_eq(buf_span(&x_bytes), buf_span(&y_bytes)) ? "task options"
									: NULL;
	buf_free(&x_bytes);
	buf_free(&y_bytes);
	return what;
}

enum err schedule_same(const struct schedule *x, struct span name, struct span spec, char text[256])
{
	struct schedule *y;
	enum err e = schedule_make(name, spec, x->version, x->info.created_ms, &y, text); /* as then: one that is over is the same, too */
	if (e != ERR_OK)
		return e;
	const char *times = times_difference(x, y);
	const char *what = times					? times
			   : x->info.overlap != y->info.overlap		? "overlap"
			   : x->info.misfire != y->info.misfire		? "misfire"
			   : !span_eq(x->info.payload, y->info.payload) ? "payload"
									: task_difference(x, y);
	schedule_free(y);
	struct span shown = vnet_short(name);
	return !what ? ERR_OK : refuse_with(text, ERR_EXISTS,
						"schedule \"%.*s\" already exists with different %s; use schedule set to change it",
						SHOWN(shown), what);
}

enum err schedules_propose_set(struct schedules *s, struct log *log, struct span name, struct span spec, bool take_over, uint64_t now_ms,
			       uint32_t *records, char text[256])
{
	struct schedule *x = schedule_find(s, name), *y;
	*records = 0;
	if (!x)
		return refuse_with(text, ERR_NOT_FOUND, "schedule \"%.*s\" not found", SHOWN(name));
	if (x->proposed || x->changes > 0 || s->clock_proposed)
		return ERR_AGAIN;
	const struct schedule_info *i = &x->info;
	enum err e = schedule_make(name, spec, REC_SCHEDULE_VERSION, i->created_ms, &y, text);
	if (e != ERR_OK)
		return e;
	bool same_times = !times_difference(x, y) && same_clock(i, &y->info, (int64_t)(now_ms / 1000));
	bool counted_anew = y->info.every_ms != i->every_ms || y->info.at_ms != i->at_ms;
	schedule_free(y);
	if (!take_over && same_times && schedule_same(x, name, spec, text) == ERR_OK)
		return ERR_OK; /* it stays as it is, and its counts, too */
	const struct rec_schedule add = { .op = SCHEDULE_ADD, .at_ms = counted_anew ? now_ms : i->created_ms };
	const struct rec_schedule times = { .op = SCHEDULE_FIRE, .at_ms = i->last_ms, .code = i->last_code,
					    .after_ms = same_times && i->next_ms != NEVER ? i->next_ms - 1 : now_ms };
	e = schedule_ask(s, x, name, spec, add.at_ms, text);
	if (e != ERR_OK)
		return e;
	if (log_append_room(log) < 4 * (sizeof add + name.len + 64) + spec.len || log_room(log) != LOG_ROOM_OK)
		return refuse_batch_full(text);
	bool appended = schedule_append(log, (struct rec_schedule){ .op = SCHEDULE_REMOVE }, name, span_of(NULL, 0)) &&
			schedule_append(log, add, name, spec) && schedule_append(log, times, name, span_of(NULL, 0)) &&
			(!i->paused || schedule_append(log, (struct rec_schedule){ .op = SCHEDULE_PAUSE }, name, span_of(NULL, 0)));
	ENSURE(appended);
	*records = 2 + i->paused; /* nobody waits for a FIRE */
	x->proposed = true;
	schedule_settle(s, x);
	return ERR_OK;
}
