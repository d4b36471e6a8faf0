/* broker/work/once.c: tasks that are handed out once: a lease of theirs is durable before the task leaves.
 *
 * In the flow: DELIVER -> lease proposed -> log ... commit -> ONCE -> socket.
 *
 * An ordinary task takes the same way if its logged lease passes to another worker (offers/offers.h).
 *
 * Leases are proposed and committed in one order, so a ring is enough: what is committed is at its head.
 *
 * 1. A task leaves only when its lease is applied and still held by the session that it was leased to.
 * 2. A task that cannot be sent, because its connection is gone, the broker has said GOODBYE or a new rule denies it, returns to its
 *    queue at once.
 * 3. It never leaves on a later connection, where it could cross the SERVE in which the worker says that it has not got the task.
 * 4. No task whose turn came later leaves for the same entry before it. The queue of such a task is parked until the ring has moved. */
#include "work.h"

#include "broker/lookup/task_lookup.h"
#include "broker/session/conn_checksum.h"
#include "broker/tasks/lease/offer.h"
#include "broker/tasks/lease/terms.h"

struct committed { uint64_t task; uint32_t attempt, entry; struct session_ref session; struct io_conn conn; bool is_passed; };

/* The lease that has `ahead` others in front of it. The ring's size is a power of two. */
static struct committed *ring_at(const struct shard *s, struct committed *ring, uint32_t cap, uint32_t ahead)
{
	return &ring[(s->work->committed_left + ahead) & (cap - 1)];
}

void once_hold(struct shard *s, struct consumer *x, const struct deliver_item *items, uint32_t count)
{
	while (s->work->committed_count + count > s->work->committed_cap) {
		uint32_t cap = s->work->committed_cap ? s->work->committed_cap * 2 : 64;
		struct committed *ring = zalloc(size_mul(cap, sizeof *ring));
		for (uint32_t i = 0; i < s->work->committed_count; i++)
			*ring_at(s, ring, cap, i) = *ring_at(s, s->work->committed, s->work->committed_cap, i);
		free(s->work->committed);
		s->work->committed = ring;
		s->work->committed_cap = cap;
	}
	for (uint32_t i = 0; i < count; i++)
		*ring_at(s, s->work->committed, s->work->committed_cap, s->work->committed_count++) =
			(struct committed){ items[i].task, items[i].attempt, x->entry, x->session->ref, x->session->conn->io, false };
	x->once_end = s->work->committed_left + s->work->committed_count;
}

void once_hold_passed(struct shard *s, struct consumer *x, const struct deliver_item *item)
{
	once_hold(s, x, item, 1);
	ring_at(s, s->work->committed, s->work->committed_cap, s->work->committed_count - 1)->is_passed = true;
}

void once_committed(struct shard *s, uint32_t count)
{
	s->work->committed_ready += count;
	ENSURE(s->work->committed_ready <= s->work->committed_count);
}

/* ERR_AGAIN: its payload is being read. */
static enum err leave(struct shard *s, const struct committed *x)
{
	struct session *session = session_get(s, x->session);
	struct conn *c = session ? session->conn : NULL;
	struct task_view view;
	struct log_record record;
	struct submit_record r;
	struct span payload;
	if (!session || !session->holder || !tasks_show(s->tasks, x->task, &view) || view.holder != session->holder)
		return ERR_NOT_DELIVERED;
	bool denied = (session->always >> ACCESS_SERVE & 1) == 0 && !session_may(session, ACCESS_SERVE, x->task);
	const bool is_overtaken =
	    x->is_passed && (!deliver_may_pass(session, x->entry, view.queue) || tasks_passed_has_request(s->tasks, x->task));
	if (!c || c->closing || memcmp(&c->io, &x->conn, sizeof x->conn) != 0 || s->stop.stage != STOP_NOT || denied || is_overtaken) {
		tasks_commit_undo(s->tasks, s->log, x->task, x->attempt, s->clock.wall_ms);
		return ERR_NOT_DELIVERED;
	}
	enum err e = log_fetch(s->log, view.addr, &record);
	if (e == ERR_AGAIN || e == ERR_RESOURCE_EXHAUSTED)
		return ERR_AGAIN;
	if (e != ERR_OK || submit_record_reopen(&record, &r) != ERR_OK || !submit_record_payload(&r, view.item, &payload)) {
		shard_note(s, SHARD_ERROR, "deliver", "damaged", "task=%llu: the payload of a leased task cannot be read",
			   (unsigned long long)x->task);
		return ERR_NOT_DELIVERED;
	}
	if (!tasks_commit_leave(s->tasks, x->task, x->attempt, session->holder))
		return ERR_NOT_DELIVERED;
	const struct deliver_item item = { x->task, x->attempt, (uint32_t)payload.len };
	if (x->is_passed) {
		deliver_passed(session, x->entry, &item, &r, payload);
		return ERR_OK;
	}

	struct queue_info queue;
	tasks_queue_info(s->tasks, view.queue, &queue);
	uint32_t yields = tasks_yields_next(s->tasks, x->task);
	const struct start_terms start = tasks_start_terms(s->tasks, x->task, 1, session->features, false, s->clock.wall_ms);
	const struct msg_deliver m = {
		.start_first = start.first, .start_alone = start.alone, .expires_ms = start.expires_ms, .last_attempt = true,
		.entry = x->entry, .epoch = s->epoch, .lease_ms = lease_duration_ms(&queue.settings, s->config.lease_ms),
		.head = r.head, .principal = r.submitter, .queue = vnet_short(queue.name), .once = true,
		.items = &item, .count = 1, .yields = &yields, .yield_count = yields > 0,
	};
	conn_put_deliver(c, &m, payload);
	conn_touch(c);
	s->counters.delivered_total++;
	s->counters.deliver_frames_total++;
	return ERR_OK;
}

bool once_run(struct shard *s)
{
	const uint64_t left_before = s->work->committed_left;
	while (s->work->committed_ready > 0) {
		const struct committed x = *ring_at(s, s->work->committed, s->work->committed_cap, 0);
		enum err e = leave(s, &x);
		if (e == ERR_AGAIN)
			break; /* the end of the read makes another turn */
		if (e != ERR_OK && session_get(s, x.session))
			deliver_refund(session_get(s, x.session), x.entry);
		s->work->committed_count--;
		s->work->committed_ready--;
		s->work->committed_left++;
	}

	const bool may_unpark = s->work->parked && s->work->committed_left != left_before;
	if (may_unpark)
		deliver_fetched(s, 0);
	return may_unpark;
}
