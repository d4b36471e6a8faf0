/* broker/work/once.c: tasks that are handed out once: a lease of theirs is durable before the task leaves.
 *
 * In the flow: DELIVER -> lease proposed -> log ... commit -> ONCE -> socket.
 *
 * Leases are proposed and committed in one order, so a ring is enough: what is committed is at its head.
 *
 * 1. A task leaves only when its lease is applied and still held by the session that it was leased to.
 * 2. A task that cannot be sent, because its connection is gone, the broker has said GOODBYE or a new rule denies it, returns to its
 *    queue at once.
 * 3. It never leaves on a later connection, where it could cross the SERVE in which the worker says that it has not got the task.
 * 4. Ordinary tasks for the same entry are leased and encoded as usual, but their frames are held until it has left. For the rest of
 *    the broker they are in transit, and like any output they are dropped with their connection. One leaves early if a signal is
 *    about it, or if its worker withdraws the entry. */
#include "work.h"

#include "broker/lookup/task_lookup.h"

struct held_frame {
	struct held_frame *next;
	uint64_t task;
	uint32_t attempt;
	bool is_withdrawn; /* its lease has ended, so it is never sent */
	uint64_t position; /* of the lease that it follows */
	struct buf bytes;  /* empty once it is sent */
};

struct committed {
	uint64_t task;
	uint32_t attempt, entry;
	struct session_ref session;
	struct io_conn conn;
	struct held_frame *first_held, *last_held;
};

/* Positions count all leases that were ever in the ring. */
static struct committed *ring_at(const struct work *w, uint64_t position)
{
	return &w->committed[position & (w->committed_cap - 1)];
}

/* NULL if no task may be sent on the lease's connection any more. */
static struct conn *conn_of(struct shard *s, const struct committed *x)
{
	const struct session *session = session_get(s, x->session);
	struct conn *c = session ? session->conn : NULL;
	const bool is_open = c && !c->closing && memcmp(&c->io, &x->conn, sizeof x->conn) == 0;
	return is_open && s->stop.stage == STOP_NOT ? c : NULL;
}

void once_hold(struct shard *s, struct consumer *x, const struct deliver_item *items, uint32_t count)
{
	struct work *w = s->work;
	while (w->committed_count + count > w->committed_cap) {
		uint32_t cap = w->committed_cap ? w->committed_cap * 2 : 64;
		struct committed *ring = zalloc(size_mul(cap, sizeof *ring));
		for (uint64_t at = w->committed_left; at < w->committed_left + w->committed_count; at++)
			ring[at & (cap - 1)] = *ring_at(w, at);
		free(w->committed);
		w->committed = ring;
		w->committed_cap = cap;
	}

	for (uint32_t i = 0; i < count; i++)
		*ring_at(w, w->committed_left + w->committed_count++) = (struct committed){
			.task = items[i].task, .attempt = items[i].attempt, .entry = x->entry,
			.session = x->session->ref, .conn = x->session->conn->io,
		};
	x->once_end = w->committed_left + w->committed_count;
}

/* ---- ordinary tasks that follow ---- */

void once_follow(struct shard *s, const struct consumer *x, const struct msg_deliver *m, struct span payload)
{
	ENSURE(m->count == 1 && x->once_end > s->work->committed_left);
	struct held_frame *held = zalloc(sizeof *held);
	held->task = m->items[0].task;
	held->attempt = m->items[0].attempt;
	held->position = x->once_end - 1;
	msg_encode_deliver(&held->bytes, m, &payload, 1);
	s->work->held_bytes += sizeof *held + held->bytes.cap;
	ids_put(&s->work->held_frames, held->task, held);

	struct committed *lease = ring_at(s->work, held->position);
	if (lease->last_held)
		lease->last_held->next = held;
	else
		lease->first_held = held;
	lease->last_held = held;
}

static void send_held(struct conn *c, struct held_frame *held)
{
	if (!c || held->bytes.len == 0 || held->is_withdrawn)
		return;

	buf_append(conn_out(c), held->bytes.data, held->bytes.len);
	held->bytes.len = 0;
	conn_account(c);
	conn_touch(c);
}

void once_signalled(struct shard *s, const struct holder *holder, const struct signal_item *item)
{
	struct held_frame *held = ids_get(&s->work->held_frames, item->ref.task);
	if (!held || held->attempt != item->ref.attempt || item->ref.epoch != s->epoch || held->bytes.len == 0)
		return;

	struct conn *c = conn_of(s, ring_at(s->work, held->position));
	if (!c || c->session->holder != holder)
		return;

	if (item->signal == SIGNAL_LEASE_LOST)
		held->is_withdrawn = true;
	else /* a worker would ignore a cancellation that arrives before its task */
		send_held(c, held);
}

void once_send_followers(struct shard *s, const struct consumer *x)
{
	for (uint64_t at = s->work->committed_left; at < x->once_end; at++) {
		const struct committed *lease = ring_at(s->work, at);
		if (!lease->first_held || lease->entry != x->entry || conn_of(s, lease) != x->session->conn)
			continue;

		for (struct held_frame *held = lease->first_held; held; held = held->next)
			send_held(x->session->conn, held);
	}
}

/* Sends the frames behind the first lease to `c`, unless that is NULL, and takes the lease out of the ring. */
static void ring_pop(struct work *w, struct conn *c)
{
	const struct committed *lease = ring_at(w, w->committed_left);
	for (struct held_frame *held = lease->first_held, *next; held; held = next) {
		next = held->next;
		send_held(c, held);
		if (c && held->is_withdrawn)
			deliver_refund(c->session, lease->entry);

		struct map64_slot *slot = map64_find(&w->held_frames, held->task);
		if (slot && slot->value == (uintptr_t)held) /* the task may have returned, and be held for another worker */
			map64_remove(&w->held_frames, slot);
		w->held_bytes -= sizeof *held + held->bytes.cap;
		buf_free(&held->bytes);
		free(held);
	}

	w->committed_count--;
	w->committed_left++;
}

void once_free(struct shard *s)
{
	while (s->work->committed_count > 0)
		ring_pop(s->work, NULL);
	map64_free(&s->work->held_frames, NULL);
	free(s->work->committed);
}

/* ---- leaving ---- */

void once_committed(struct shard *s, uint32_t count)
{
	s->work->committed_ready += count;
	ENSURE(s->work->committed_ready <= s->work->committed_count);
}

/* ERR_AGAIN: its payload is being read. */
static enum err leave(struct shard *s, const struct committed *x)
{
	struct session *session = session_get(s, x->session);
	struct conn *c = conn_of(s, x);
	struct task_view view;
	struct log_record record;
	struct submit_record r;
	struct span payload;
	if (!session || !session->holder || !tasks_show(s->tasks, x->task, &view) || view.holder != session->holder)
		return ERR_NOT_DELIVERED;
	bool denied = (session->always >> ACCESS_SERVE & 1) == 0 && !session_may(session, ACCESS_SERVE, x->task);
	if (!c || denied) {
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
	struct queue_info queue;
	tasks_queue_info(s->tasks, view.queue, &queue);
	int64_t lease_ms = MIN_OF(queue.settings.lease_ms, (int64_t)UINT32_MAX);
	const struct deliver_item item = { x->task, x->attempt, (uint32_t)payload.len };
	uint32_t yields = tasks_yields_next(s->tasks, x->task);
	const struct start_terms start = tasks_start_terms(s->tasks, x->task, 1, session->features, false, s->clock.wall_ms);
	const struct msg_deliver m = {
		.start_first = start.first, .expires_ms = start.expires_ms, .last_attempt = true,
		.entry = x->entry, .epoch = s->epoch, .lease_ms = lease_ms > 0 ? (uint32_t)lease_ms : s->config.lease_ms,
		.head = r.head, .principal = r.submitter, .queue = vnet_short(queue.name), .once = true,
		.items = &item, .count = 1, .yields = &yields, .yield_count = yields > 0,
	};
	msg_encode_deliver(conn_out(c), &m, &payload, 1);
	conn_touch(c);
	s->counters.delivered_total++;
	s->counters.deliver_frames_total++;
	return ERR_OK;
}

bool once_run(struct shard *s)
{
	const uint64_t left_before = s->work->committed_left;
	while (s->work->committed_ready > 0) {
		const struct committed x = *ring_at(s->work, s->work->committed_left);
		enum err e = leave(s, &x);
		if (e == ERR_AGAIN)
			break; /* the end of the read makes another turn */
		if (e != ERR_OK && session_get(s, x.session))
			deliver_refund(session_get(s, x.session), x.entry);
		ring_pop(s->work, conn_of(s, &x));
		s->work->committed_ready--;
	}

	const bool may_unpark = s->work->parked && s->work->committed_left != left_before;
	if (may_unpark)
		deliver_fetched(s, 0);
	return may_unpark;
}
