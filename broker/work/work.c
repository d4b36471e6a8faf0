/* broker/work/work.c: the feature behind tasks, workers and those who wait for results; see work.h.
 *
 * 1. In a turn: queues find their workers, then tasks go out, then what is known of them. */
#include "archived.h"
#include "block.h"
#include "claim.h"
#include "detached.h"
#include "broker/tasks/lease/claims.h"
#include "broker/tasks/lease/detached.h"
#include "broker/session/feature.h"
#include "broker/session/sysevent.h"
#include "broker/records/tasks_record.h"
#include "broker/typeindex/type_index.h"
#include "http/empty_poll.h"
#include "restricted.h"

/* ---- what the task machine says ---- */

static void on_ready(void *ctx, uint32_t queue, uint32_t slot)
{
	deliver_ready(ctx, queue, slot);
}

static void on_slot(void *ctx, uint32_t queue, uint32_t slot)
{
	deliver_slot(ctx, queue, slot);
}

static void on_update(void *ctx, const struct update_item *item, struct span data, uint32_t after)
{
	struct shard *s = ctx;
	if (s->work->stream_count > 0)
		streams_update(s, item, data, after);
}

static void on_committed(void *ctx, uint32_t count)
{
	once_committed(ctx, count);
}

static void on_yielded(void *ctx, uint64_t task)
{
	streams_yielded(ctx, task);
}

static void tell_dead(struct shard *s, uint64_t task)
{
	struct task_view view;
	struct queue_info queue;
	struct sys_text name;
	if (!tasks_show(s->tasks, task, &view) || view.state != TASK_DEAD)
		return;
	tasks_queue_info(s->tasks, view.queue, &queue);
	sys_event(s, "task.dead", "\"task\":%llu,\"queue\":\"%s\",\"code\":\"%s\",\"failed\":%u", (unsigned long long)task,
		  sys_quote(&name, queue.name), err_name(view.code), view.failed);
}

static void on_settled(void *ctx, uint64_t task)
{
	if (sys_event_wanted(ctx, "task.dead"))
		tell_dead(ctx, task);
	results_settled(ctx, task);
	deliver_settled(ctx, task);
}

static void on_restored(void *ctx, uint32_t queue, struct task_ref lease, uint64_t key)
{
	struct shard *s = ctx;
	http_lease_restored(s, tasks_queue_name(s->tasks, queue), lease, key);
}

static void work_hooks(struct tasks_hooks *h)
{
	h->restored = on_restored;
	h->ready = on_ready;
	h->slot = on_slot;
	h->settled = on_settled;
	h->update = on_update;
	h->yielded = on_yielded;
	h->committed = on_committed;
}

static void work_applied(struct shard *s, const struct log_record *record, const struct applied *x)
{
	s->work->types_changed = s->work->types_changed || record->kind == REC_TYPE;
	if (record->kind == REC_ROSTER)
		claim_roster_applied(s);
	if (record->kind == REC_LEASE)
		detached_lease_applied(s, record->addr);
	if (record->kind == REC_IDENTITY)
		identity_applied(s, x);
	if ((record->kind == REC_TOPIC && !access_is_open(s->state.access)) || (record->kind == REC_TYPE && type_rules_exist(s->state.type_index)))
		s->permits_due = true; /* a queue may hold other types now, or a name may stand for another type */
	if (record->kind != REC_QUEUE)
		return;
	struct queue_view v;
	if (rec_queue_read(record->body, &v) == ERR_OK && (v.fixed.op == QUEUE_OP_CREATE || v.fixed.op == QUEUE_OP_REMOVE)) {
		deliver_rebind(s, v.name);
		idle_watch(s);
	}
}

static void work_list(struct session *session)
{
	struct shard *s = session->shard;
	if (session->errands->fetching.in)
		chain_leave(&errands_of(session)->fetching);
	if (session->errands->results_count > 0)
		results_list(s, session);
	streams_list(s, session);
}

static void list_fetching(struct shard *s)
{
	while (s->work->fetching.first)
		work_list(CONTAINER_OF(s->work->fetching.first, struct errands, fetching)->session);
}

static void work_fetched(struct shard *s, uint64_t addr)
{
	s->work->types_reading = false;
	list_fetching(s);
	deliver_fetched(s, addr);
}

/* ---- the shard ---- */

static void work_open(struct shard *s)
{
	struct work *w = s->work = zalloc(sizeof *w);
	w->runnable_tail = &w->runnable;
	w->results_tail = &w->results;
	w->streaming_tail = &w->streaming;
}

static enum err work_begin(struct shard *s, char text[256])
{
	(void)text;
	idle_watch(s);
	claim_begin_roster(s);
	if (tasks_notes_any_detached(s->tasks)) /* the last leader may have ended between a change of a principal and the end of its leases */
		s->permits_due = true;
	return ERR_OK;
}

static void work_close(struct shard *s)
{
	timer_clear(s, &s->work->idle);
	claim_close(s);
	streams_free(s);
	archived_abandon(s, NULL);
	deliver_free(s);
	http_workers_free(s);
	empty_polls_free(s);
	buf_free(&s->work->lease_replies);
	free(s->work->committed);
	free(s->work->watches);
	free(s->work);
	s->work = NULL;
}

static uint64_t work_next_ms(const struct shard *s)
{
	bool learns = type_index_pending(s->state.type_index) ? !s->work->types_reading : s->work->types_pending;
	if ((s->work->runnable || learns) && s->stop.stage == STOP_NOT)
		return 0;
	const uint64_t roster_ms = tasks_roster_next_ms(s->tasks, s->clock.now_ms);
	uint64_t throttled_ms = s->work->throttles.held.first ? s->clock.now_ms + THROTTLE_RETRY_MS : UINT64_MAX;
	const uint64_t broken_ms = s->work->outlets_broken > 0 ? s->work->broken_retry_ms : UINT64_MAX;
	const uint64_t polls_ms = s->work->poll_questions.len > 0 ? s->clock.now_ms + EMPTY_POLL_LOOK_MS : UINT64_MAX;
	return MIN_OF(MIN_OF(roster_ms, polls_ms), MIN_OF(throttled_ms, broken_ms));
}

static void work_due(struct shard *s)
{
	producers_due(s);
	if (!restricted_due(s))
		return;
	s->permits_due = true; /* restricted sessions have waited for this */
	list_fetching(s);
}

static bool work_run(struct shard *s)
{
	struct work *w = s->work;
	if (w->types_changed)
		deliver_rebind(s, span_of(NULL, 0));
	w->types_changed = false;
	deliver_retry(s);
	bool more = deliver_run(s);
	more = once_run(s) || more;
	claim_run(s);
	if (w->poll_questions.len > 0)
		empty_polls_answer(s);
	if (archived_busy(w))
		archived_begin_turn(s);
	more = streams_run(s) || more;
	more = results_run(s) || more;
	if (archived_busy(w))
		archived_end_turn(s);
	return more;
}

static uint64_t work_memory(const struct shard *s)
{
	const struct work *w = s->work;
	return w->stream_memory + w->http.bytes + s->tenants.used[STOCK_UPDATE_BYTES] + (uint64_t)w->watch_cap * sizeof(struct watch);
}

static void work_count(const struct shard *s, struct shard_counters *out)
{
	out->watches = s->tenants.used[STOCK_RESULTS];
}

/* ---- sessions ---- */

static bool work_judged(struct session *session)
{
	deliver_judged(session);
	claim_review(session);
	streams_judged(session);
	return identity_judged(session);
}

static void work_attached(struct session *session)
{
	struct shard *s = session->shard;
	session->repeats = session->holder != NULL;
	if (session->holder)
		tasks_holder_remind(s->tasks, session->holder, s->clock.wall_ms);

	/* A client's HELLO shows whether it has received one of the two signals, but not which. */
	const bool has_missed_drain = session->draining && (session->features & (FEATURE_MOVES | FEATURE_DRAINED)) == FEATURE_MOVES;
	if (has_missed_drain || session->must_stop) {
		const struct signal_item item = { .signal = session->must_stop ? SIGNAL_STOP : SIGNAL_DRAIN };
		buf_append(&traffic_of(session->conn)->signals, &item, sizeof item);
	}
	work_list(session);
}

static void work_sent(struct conn *c)
{
	work_list(c->session);
}

static void work_detached(struct session *session)
{
	http_session_left(session);
	deliver_withdraw(session->shard, session);
	claim_review(session);
}

static void work_ended(struct session *session)
{
	struct shard *s = session->shard;
	http_session_ended(session);
	deliver_withdraw(s, session);
	chain_leave(&errands_of(session)->fetching);
	archived_abandon(s, session);
	results_end(session, s);
	streams_end(s, session);
	producers_ended(session);
	claim_unenrol(session);
}

static bool work_is_busy(const struct session *session)
{
	return http_session_has_credit(session) || detached_reply_is_due(session);
}

static void work_room(struct conn *c)
{
	deliver_unblock(c);
	c->s->more = c->s->more || c->s->work->runnable;
}

static void work_entry_withdrawn(struct session *session, uint32_t entry)
{
	deliver_withdraw_one(session->shard, session, entry);
	claim_review(session);
}

static const struct frame_row frames[] = {
	{ FRAME_SUBMIT, on_submit }, { FRAME_AWAIT, on_await }, { FRAME_FORGET, on_forget },
	{ FRAME_SERVE, on_serve }, { FRAME_CREDIT, on_credit }, { FRAME_REPORT, on_report }, { 0, NULL },
};

const struct feature work_feature = {
	.name = "work", .frames = frames, .hooks = work_hooks, .open = work_open, .begin = work_begin, .close = work_close,
	.judged = work_judged, .attached = work_attached, .detached = work_detached, .ended = work_ended, .sent = work_sent, .room = work_room,
	.next_ms = work_next_ms, .due = work_due, .run = work_run, .applied = work_applied, .fetched = work_fetched,
	.entry_withdrawn = work_entry_withdrawn, .is_busy = work_is_busy, .memory = work_memory, .count = work_count,
};
