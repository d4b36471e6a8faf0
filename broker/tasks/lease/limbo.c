/* broker/tasks/lease/limbo.c: after a restart or a takeover, each lease that the log has waits for its worker. It is "in limbo".
 *
 *   lease_restore -> the worker lists or reports the task -> it has the lease again, under the same token
 *                 -> the worker returns without it, or the wait is over -> lease_revoke
 *
 * Only the session that had the lease gets it back. */
#include "broker/tasks/edit/freeze.h"
#include "broker/tasks/life.h"
#include "lease.h"
#include "roster.h"

enum { ENDS_PER_TICK = 8192 };

/* An entry of leases.limbo. It stays there after its task has left limbo. The entries are sorted by session, and once the wait is over
 * (leases.limbo_ends) by task. */
struct waiting {
	uint64_t session_key, task;
};

static struct waiting *all_waiting(const struct tasks *t) { return (void *)t->leases.limbo.data; }
static size_t waiting_count(const struct tasks *t) { return t->leases.limbo.len / sizeof(struct waiting); }

static int by_task(const void *a, const void *b)
{
	const struct waiting *x = a, *y = b;
	return x->task < y->task ? -1 : x->task > y->task;
}

static int by_session(const void *a, const void *b)
{
	const struct waiting *x = a, *y = b;
	if (x->session_key != y->session_key)
		return x->session_key < y->session_key ? -1 : 1;
	return by_task(a, b);
}

static struct hot *in_limbo(const struct tasks *t, uint64_t task)
{
	struct hot *h = task ? hot_find(t, task) : NULL;
	return h && h->place == PLACE_LIMBO && !h->settling ? h : NULL;
}

/* ---- entering ---- */

static void wait_for_worker(struct tasks *t, const struct hot *h, uint64_t now_ms)
{
	const struct waiting waiting = { h->life->lease->note.key, h->task };
	buf_append(&t->leases.limbo, &waiting, sizeof waiting);
	t->leases.limbo_ms = now_ms + t->config.limbo_ms;
	leases_wake_at(t, t->leases.limbo_ms);
}

bool lease_restore(struct tasks *t, struct hot *h, uint64_t now_ms)
{
	const struct lease_note *note = &h->life->lease->note;
	h->unsure = note->unsure;

	const bool only_keeps_unsure_run = note->key == 0 && note->unsure;
	if (only_keeps_unsure_run) {
		h->acquired = MAX_OF(h->acquired, note->attempt);
		return false;
	}

	lease_grant_restored(t, h, now_ms);
	if (note->detached) /* no session will come for it */
		detached_restore(t, h, now_ms);
	else
		wait_for_worker(t, h, now_ms);
	return true;
}

void limbo_begin(struct tasks *t)
{
	if (waiting_count(t) > 0)
		qsort(all_waiting(t), waiting_count(t), sizeof(struct waiting), by_session);
}

void lease_thaw(struct tasks *t, struct hot *h, uint64_t now_ms)
{
	if (h->place != PLACE_HELD && h->place != PLACE_LIMBO)
		return;

	if (h->overrun_ms)
		h->overrun_ms = MAX_OF(h->overrun_ms, now_ms + t->config.limbo_ms);

	if (h->place == PLACE_HELD) {
		lease_renew(t, h, now_ms);
	} else if (!h->settling) {
		wait_for_worker(t, h, now_ms);
		t->leases.limbo_ends = false;
	}
}

void leases_thawed(struct tasks *t)
{
	if (!t->leases.limbo_ends)
		limbo_begin(t);
}

bool tasks_wait_for_holders(const struct tasks *t)
{
	return waiting_count(t) > 0;
}

/* ---- the worker is back ---- */

static bool belongs_to(const struct hot *h, const struct holder *holder)
{
	const struct lease_note *note = &h->life->lease->note;
	return note->key == (note->kind == LEASE_FIRST ? holder->old_key : holder->key);
}

void lease_adopt(struct tasks *t, struct holder *holder, const struct task_ref *ref, uint64_t now_ms)
{
	struct hot *h = in_limbo(t, ref->task);
	if (h && has_token(h, ref) && belongs_to(h, holder))
		lease_grant_adopted(t, h, holder, now_ms);
}

void tasks_adopt_listed(struct holder *holder, const struct task_ref *held, uint32_t count, uint64_t now_ms)
{
	struct tasks *t = holder->tasks;
	t->peeked.count = 0;
	for (uint32_t i = 0; waiting_count(t) > 0 && i < count; i++)
		lease_adopt(t, holder, &held[i], now_ms);
}

/* Of an at-most-once task whose worker has returned without it. The worker must not have forgotten the task, and no leader may have told
 * it of an end that the log lacks. A planned stop vouches for the next epoch. With a roster, all leaders do (tasks_end_is_pending). */
bool never_arrived(const struct tasks *t, const struct lease_note *note, bool list_is_complete)
{
	const bool follows_stop = note->stopped_epoch != 0 && note->stopped_epoch + 1 >= t->config.epoch;
	const bool ends_are_logged = tasks_has_roster(t) && note->epoch >= t->leases.roster->first_epoch;
	return follows_stop || (list_is_complete && ends_are_logged && note->unstarted);
}

/* The index after the last entry of this session. */
static size_t end_of_session(const struct tasks *t, uint64_t session_key)
{
	size_t low = 0, high = waiting_count(t);
	while (low < high) {
		const size_t middle = low + (high - low) / 2;
		if (all_waiting(t)[middle].session_key <= session_key)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

/* The last task first, because each goes to the front of its lane. */
static void revoke_unlisted(struct holder *holder, uint64_t session_key, enum lease_event event, uint64_t now_ms)
{
	struct tasks *t = holder->tasks;
	const struct waiting *all = all_waiting(t);
	for (size_t end = end_of_session(t, session_key); end > 0 && all[end - 1].session_key == session_key; end--) {
		struct hot *h = in_limbo(t, all[end - 1].task);
		if (h && belongs_to(h, holder))
			lease_revoke_unlisted(holder, h, event, now_ms);
	}
}

void tasks_holder_adopt(struct tasks *t, struct holder *holder, const struct task_ref *held, uint32_t count, bool complete,
			uint64_t now_ms)
{
	tasks_adopt_listed(holder, held, count, now_ms);
	if (t->leases.limbo_ends)
		return;

	const enum lease_event event = complete ? LEASE_BACK_WITHOUT_TASK : LEASE_BACK_WITH_PART_LIST;
	revoke_unlisted(holder, holder->key, event, now_ms);
	if (holder->old_key != holder->key)
		revoke_unlisted(holder, holder->old_key, event, now_ms);
}

/* ---- it is not ---- */

/* The last task first here too. An at-most-once lease ends by its own timer, and one in a frozen queue waits anew after the thaw. */
static void end_some(struct tasks *t, uint64_t now_ms)
{
	struct waiting *all = all_waiting(t);
	size_t count = waiting_count(t);
	if (!t->leases.limbo_ends)
		qsort(all, count, sizeof *all, by_task);
	t->leases.limbo_ends = true;

	for (uint32_t done = 0; done < ENDS_PER_TICK && count > 0; done++) {
		struct hot *h = in_limbo(t, all[--count].task);
		if (h && !is_at_most_once(h) && !tasks_is_frozen(t, class_queue(h->class)))
			(void)lease_revoke(t, h, LEASE_WORKER_NOT_BACK, now_ms);
	}

	t->leases.limbo.len = count * sizeof *all;
	if (count == 0)
		buf_free(&t->leases.limbo);
}

void limbo_tick(struct tasks *t, uint64_t now_ms)
{
	if (waiting_count(t) > 0 && now_ms >= t->leases.limbo_ms)
		end_some(t, now_ms);
	if (waiting_count(t) > 0)
		leases_wake_at(t, t->leases.limbo_ms);
}

/* This epoch has left alone the leases whose workers have not returned yet, so what the last stop said of them still holds. */
void limbo_pass_on_hints(struct tasks *t)
{
	for (size_t i = 0; i < waiting_count(t); i++) {
		const struct hot *h = in_limbo(t, all_waiting(t)[i].task);
		if (!is_at_most_once(h))
			continue;

		struct lease_note note = h->life->lease->note;
		const bool is_of_last_stop = note.stopped_epoch != 0 && note.stopped_epoch + 1 == t->config.epoch;
		if (is_of_last_stop) {
			note.stopped_epoch = t->config.epoch;
			lease_note_later(t, &note);
		}
	}
}
