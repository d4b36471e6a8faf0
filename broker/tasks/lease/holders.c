/* broker/tasks/lease/holders.c: those who have leases, and what happens to their leases when they are lost or have reconnected.
 *
 * A holder is a worker's session, which outlasts its connections, or one detached lease (detached.h). */
#include "broker/tasks/life.h"
#include "lease.h"
#include "start.h"

enum { NAME_BYTES_MAX = 63, REASON_BYTES_MAX = 127 };

struct holder *tasks_holder_new(struct tasks *t, void *ctx)
{
	struct holder *holder = mem_resize(t, NULL, 0, sizeof *holder);
	*holder = (struct holder){ .tasks = t, .ctx = ctx, .number = ++t->holder_numbers };
	t->holders++;
	return holder;
}

void tasks_holder_known(struct holder *holder, uint64_t key, uint64_t old_key, struct span name)
{
	holder->key = key;
	holder->old_key = old_key;

	free(holder->name);
	holder->name = strndup(name.len ? (const char *)name.data : "", MIN_OF(name.len, (size_t)NAME_BYTES_MAX));
	ENSURE(holder->name != NULL);
}

void tasks_holder_why(struct holder *holder, const char *why)
{
	if (*why && holder->lost)
		return;

	free(holder->lost);
	holder->lost = *why ? strndup(why, REASON_BYTES_MAX) : NULL;
}

/* ---- the list of those whose leases are noted ---- */

void tasks_holder_keeps(struct holder *holder)
{
	struct leases *all = &holder->tasks->leases;
	if (holder->keeps)
		return;

	holder->keeps = true;
	holder->before = all->last;
	*(all->last ? &all->last->behind : &all->first) = holder;
	all->last = holder;
	all->holders++;
}

static void unlink_holder(struct leases *all, struct holder *holder)
{
	ENSURE(holder->keeps);
	*(holder->before ? &holder->before->behind : &all->first) = holder->behind;
	*(holder->behind ? &holder->behind->before : &all->last) = holder->before;
	holder->before = holder->behind = NULL;
	holder->keeps = false;
	all->holders--;
}

void holder_take_turn(struct tasks *t, struct holder *holder)
{
	unlink_holder(&t->leases, holder);
	tasks_holder_keeps(holder);
}

void holder_free(struct tasks *t, struct holder *holder)
{
	if (holder->keeps)
		unlink_holder(&t->leases, holder);

	free(holder->name);
	free(holder->lost);
	free(holder->own_host);
	(void)mem_resize(t, holder, sizeof *holder, 0);
	t->holders--;
}

/* ---- questions ---- */

void *tasks_holder_ctx(const struct holder *holder) { return holder->ctx; }

uint32_t tasks_holder_leases(const struct holder *holder) { return holder->leases; }

bool tasks_holder_through(const struct holder *holder) { return !holder->held.last || holder->held.last->settling; }

uint32_t tasks_holder_list(const struct holder *holder, uint64_t *tasks, uint32_t max)
{
	uint32_t count = 0;
	for (const struct hot *h = holder->held.first; h && count < max; h = h->next)
		tasks[count++] = h->task;
	return count;
}

bool tasks_holder_settles(const struct holder *holder)
{
	for (const struct hot *h = holder->held.first; h; h = h->next)
		if (h->settling)
			return true;
	return false;
}

/* ---- a holder that is lost ---- */

void tasks_holder_lost(struct tasks *t, struct log *log, struct holder *holder, uint64_t now_ms)
{
	ENSURE(holder->tasks == t);
	t->peeked.count = 0;

	/* A record names one worker. If orphans of others still wait for room in the log, it names none. */
	const bool names_holder = !t->orphans.first;

	/* The last one first, because each goes to the front of its lane. */
	while (holder->held.last)
		(void)lease_revoke(t, holder->held.last, LEASE_WORKER_LOST, now_ms);
	ENSURE(holder->leases == 0);

	orphans_propose(t, log, names_holder ? holder : NULL, said(names_holder ? holder->lost : NULL), now_ms);
	holder_free(t, holder);
}

/* ---- a holder that has reconnected ---- */

static uint64_t token_of(uint32_t epoch, uint32_t attempt) { return (uint64_t)epoch << 32 | attempt; }

/* The leases in a client's list, by task. A client may still list an earlier lease of a task, so the latest one counts. */
static struct map64 listed_leases(struct tasks *t, const struct task_ref *held, uint32_t count)
{
	struct map64 listed = { NULL, 0, 0 };
	for (uint32_t i = 0; i < count; i++) {
		if (held[i].task == 0)
			continue;

		const uint64_t token = token_of(held[i].epoch, held[i].attempt);
		struct map64_slot *slot = map64_find(&listed, held[i].task);
		if (slot)
			slot->value = MAX_OF(slot->value, token);
		else
			map64_add(&listed, held[i].task, token, &t->memory);
	}
	return listed;
}

static bool is_listed(const struct map64 *listed, const struct hot *h)
{
	const struct map64_slot *slot = map64_find(listed, h->task);
	return slot && slot->value == token_of(h->epoch, h->acquired);
}

/* The list is complete. So an at-most-once task that it lacks, and that has not started, has never arrived, and counts as not sent. */
void tasks_holder_begun(struct tasks *t, struct holder *holder, const struct task_ref *held, uint32_t count)
{
	struct map64 listed = listed_leases(t, held, count);
	for (struct hot *h = holder->held.first; h; h = h->next)
		if (h->state == TASK_LEASED && h->life && !is_listed(&listed, h))
			h->life->left = false;
	map64_free(&listed, &t->memory);
}

/* Tells the worker if it has listed a lease that it does not have. */
static void signal_if_stale(const struct tasks *t, struct holder *holder, const struct task_ref *ref)
{
	const struct hot *h = ref->task ? hot_find(t, ref->task) : NULL;
	const bool is_held = h && h->holder == holder && has_token(h, ref);

	/* The worker will repeat its report, and get the answer to that. A failure may be the broker's own, so it does not count. */
	const struct recent *last = &t->recent[ref->task & t->recent_mask];
	const bool is_last_lease = last->task == ref->task && last->attempt == ref->attempt && last->epoch == ref->epoch;
	const bool was_reported = is_last_lease && last->verb != REPORT_NONE && last->verb != REPORT_FAIL;
	if (is_held || was_reported || !t->config.hooks.signal)
		return;

	const struct signal_item item = { .ref = *ref, .signal = SIGNAL_LEASE_LOST, .code = ERR_STALE_LEASE };
	t->config.hooks.signal(t->config.hooks.ctx, holder, &item);
}

void tasks_holder_compare(struct tasks *t, struct log *log, struct holder *holder, const struct task_ref *held, uint32_t count,
			  uint64_t now_ms)
{
	ENSURE(holder->tasks == t);
	t->peeked.count = 0;

	struct map64 listed = listed_leases(t, held, count);
	for (struct hot *h = holder->held.last, *before; h; h = before) {
		before = h->prev;
		if (h->settling)
			continue;

		if (is_listed(&listed, h))
			lease_renew(t, h, now_ms);
		else
			lease_revoke_unlisted(holder, h, LEASE_NOT_LISTED, now_ms);
	}
	map64_free(&listed, &t->memory);

	for (uint32_t i = 0; i < count; i++)
		signal_if_stale(t, holder, &held[i]);
	orphans_propose(t, log, holder, "it reconnected without the task", now_ms);
}

static void repeat_request(const struct tasks *t, const struct hot *h, uint64_t now_ms)
{
	const uint8_t phase = h->life ? h->life->phase : PHASE_NONE;
	if (h->cancelling)
		task_signal_left(t, h, phase == PHASE_INTERRUPTING ? SIGNAL_INTERRUPT : SIGNAL_CANCEL, ERR_CANCELLED,
				 ms_between(now_ms, h->cancel_ms));
	else if (phase == PHASE_PAUSING)
		task_signal(t, h, SIGNAL_PAUSE, ERR_OK);
	else if (phase == PHASE_STEPPING)
		task_signal(t, h, SIGNAL_STEP, ERR_OK);
	else if (phase == PHASE_RESUMING)
		task_signal(t, h, SIGNAL_RESUME, ERR_OK);
}

void tasks_holder_remind(struct tasks *t, struct holder *holder, uint64_t now_ms)
{
	ENSURE(holder->tasks == t);
	for (struct hot *h = holder->held.first; h; h = h->next) {
		if (h->settling)
			continue;

		repeat_request(t, h, now_ms);
		if (h->state == TASK_LEASED && h->life && h->life->recalled_ms)
			recall(t, h, now_ms);
		if (h->warned)
			lease_warn_again(t, h);
	}
}
