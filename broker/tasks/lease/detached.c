/* broker/tasks/lease/detached.c: see detached.h. */
#include "detached.h"

#include "broker/tasks/flow/flow.h"
#include "lease.h"
#include "broker/tasks/life.h"

/* The record of an outcome has the number of its holder. This one follows from the key, so a repeated report is recognized when the holder
 * is gone, and by the next leader. */
static uint32_t number_of(uint64_t key) { return (uint32_t)(key >> 32) | 1u << 31; }

static struct holder *holder_new(struct tasks *t, uint64_t key, uint32_t principal, struct span name)
{
	struct holder *holder = tasks_holder_new(t, NULL);
	holder->detached = true;
	holder->principal = principal;
	holder->number = number_of(key);
	tasks_holder_known(holder, key, key, name);
	tasks_holder_keeps(holder);
	return holder;
}

void detached_free_all(struct tasks *t)
{
	for (struct holder *holder = t->leases.first, *next; holder; holder = next) {
		next = holder->behind;
		if (holder->detached)
			holder_free(t, holder);
	}
}

bool tasks_holds(const struct holder *holder, const struct task_ref *ref)
{
	const struct hot *h = holder && ref->task ? hot_find(holder->tasks, ref->task) : NULL;
	return h && h->holder == holder && !h->settling && has_token(h, ref);
}

bool tasks_may_detach(const struct tasks *t)
{
	return lease_may_start(t);
}

struct holder *tasks_detach(struct holder *from, uint64_t task, uint64_t key, uint32_t principal, uint64_t now_ms)
{
	struct tasks *t = from->tasks;
	struct hot *h = hot_find(t, task);
	struct holder *holder = holder_new(t, key, principal, tasks_holder_name(from));

	/* The session may end before the lease does. */
	const struct span host = from->process.host;
	if (host.len > 0) {
		holder->own_host = strndup((const char *)host.data, host.len);
		ENSURE(holder->own_host != NULL);
		holder->process = (struct process_info){ span_str(holder->own_host), from->process.pid };
	}

	struct queue *q = queue_at(t, class_queue(h->class));
	lease_grant_moved(h, holder);
	q->detached++;
	lease_set_silence(t, h, (uint64_t)MIN_OF(q->settings.lease_ms, (int64_t)UINT32_MAX), now_ms);
	lease_changed(t, h, now_ms);
	leases_note_soon(t, now_ms);
	return holder;
}

uint32_t tasks_principal_tag(struct span name)
{
	return (uint32_t)bytes_hash_keyed(name, &(struct hash_key){ 0 }, 0) | 1;
}

void tasks_detached_review(struct tasks *t, struct log *log, detached_review_fn *why_ends, void *ctx, uint64_t now_ms)
{
	for (struct holder *holder = t->leases.first, *next; holder; holder = next) {
		next = holder->behind;
		const bool is_running = holder->detached && holder->held.first && !holder->held.first->settling;
		if (!is_running || holder->principal == 0)
			continue;

		const char *why = why_ends(ctx, holder->principal, tasks_queue_name(t, class_queue(holder->held.first->class)));
		if (!why)
			continue;

		tasks_holder_why(holder, why);
		tasks_holder_lost(t, log, holder, now_ms);
	}
}

struct holder *tasks_detached_holder(const struct tasks *t, uint64_t task, uint64_t key)
{
	const struct hot *h = task ? hot_find(t, task) : NULL;
	const bool is_detached = h && h->holder && h->holder->detached;
	return is_detached && h->holder->key == key ? h->holder : NULL;
}

bool tasks_detached_was_reported(const struct tasks *t, uint64_t key, const struct report_item *item)
{
	const struct recent *r = &t->recent[item->ref.task & t->recent_mask];
	const bool same_lease = r->task == item->ref.task && r->attempt == item->ref.attempt && r->epoch == item->ref.epoch;

	/* A lease that runs out ends with a failure too, which the broker has written. */
	const bool same_outcome = r->verb == item->verb && (item->verb != REPORT_FAIL || r->code == item->class_code);
	return same_lease && same_outcome && r->holder == number_of(key);
}

void tasks_detached_renew(struct holder *holder, uint64_t lease_ms, uint64_t now_ms)
{
	struct hot *h = holder->held.first;
	const uint64_t before_ms = h->life->silence_ms;
	if (lease_ms != 0 && lease_ms != before_ms)
		lease_changed(holder->tasks, h, now_ms);

	h->warned = false;
	lease_set_silence(holder->tasks, h, lease_ms != 0 ? lease_ms : before_ms, now_ms);
}

bool tasks_detached_is_logged(const struct holder *holder)
{
	return holder->held.first->life->noted == NOTE_RIGHT;
}

bool tasks_detached_log(struct holder *holder, struct log *log, uint64_t *addr)
{
	return lease_note_now(holder->tasks, log, holder->held.first, addr);
}

uint64_t tasks_silence_allowed_ms(const struct tasks *t, uint64_t task)
{
	const struct hot *h = hot_find(t, task);
	const struct life *l = h ? h->life : NULL;
	if (!l)
		return 0;

	const bool heartbeat_is_shorter = l->heartbeat_ms != 0 && (l->silence_ms == 0 || l->heartbeat_ms < l->silence_ms);
	return heartbeat_is_shorter ? l->heartbeat_ms : l->silence_ms;
}

void detached_excuse_silence(struct tasks *t, struct hot *h, uint64_t now_ms)
{
	if (!h->holder || !h->holder->detached)
		return;

	const struct lease *logged = h->life->lease;
	if (!logged || logged->note.key != h->holder->key)
		lease_renew(t, h, now_ms);
}

uint64_t tasks_detached_count(const struct tasks *t, uint32_t queue)
{
	return t->queues[queue - 1]->detached;
}

const struct holder *tasks_detached_first(const struct tasks *t, uint32_t queue)
{
	for (const struct holder *holder = t->leases.first; holder; holder = holder->behind)
		if (holder->detached && holder->held.first && class_queue(holder->held.first->class) == queue)
			return holder;
	return NULL;
}

bool tasks_notes_any_detached(const struct tasks *t)
{
	const struct lease *lease = t->leases.all;
	while (lease && !lease->note.detached)
		lease = lease->next;
	return lease != NULL;
}

struct span tasks_holder_name(const struct holder *holder)
{
	return span_str(holder->name);
}

struct process_info tasks_holder_process(const struct holder *holder)
{
	return holder->process;
}

static void keep_until(uint64_t *deadline_ms, uint64_t at_least_ms)
{
	if (*deadline_ms != 0)
		*deadline_ms = MAX_OF(*deadline_ms, at_least_ms);
}

void detached_restore(struct tasks *t, struct hot *h, uint64_t now_ms)
{
	const struct lease_note *note = &h->life->lease->note;
	struct holder *holder = holder_new(t, note->key, note->principal, span_str(RESTORED_WORKER_NAME));
	lease_adopt(t, holder, &(struct task_ref){ h->task, note->attempt, note->epoch }, now_ms);
	ENSURE(h->holder == holder);
	queue_at(t, class_queue(h->class))->detached++;
	flow_holder_back(t, holder);
	h->life->noted = NOTE_RIGHT;

	/* Its worker could not report while there was no leader. It gets as long to find this one as any other worker. */
	const uint64_t back_ms = now_ms + t->config.claim_wait_ms;
	keep_until(&h->life->silent_ms, back_ms);
	keep_until(&h->life->beat_ms, back_ms);
	keep_until(&h->overrun_ms, back_ms);
	keep_until(&h->cancel_ms, back_ms);
	view_timer(t, h);

	const struct tasks_hooks *hooks = &t->config.hooks;
	if (hooks->restored)
		hooks->restored(hooks->ctx, class_queue(h->class), (struct task_ref){ h->task, h->acquired, h->epoch }, holder->key);
}
