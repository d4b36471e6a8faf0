/* broker/admin/admin_health.c: see admin_health.h, and QueueList in docs/protocol.md. In the flow: frame -> ROUTE -> admin -> REPLY.
 *
 * 1. An administrator gets the queues of all vnets: it cannot ask vnet by vnet, as it need not be a member of any.
 * 2. The work for one reply is bounded. What was left out is reported as unknown or hidden. */
#include "admin_health.h"

#include "broker/permit/objects.h"
#include "broker/work/restricted.h"
#include "broker/tasks/lease/detached.h"
#include "broker/tasks/flow/flow.h"
#include "broker/tasks/steps/steps.h"
#include "broker/work/detached.h"
#include "broker/work/outlet.h"
#include "wire/base/predicate.h"

enum { ROWS_MAX = 200, FACTS_PER_ROW = 13, FACTS_OF_PAGE = 2, MATCHES_PER_QUEUE = 1 << 16, MATCHES_PER_REPLY = 1 << 17 };

struct page {
	struct queue_info rows[ROWS_MAX];
	struct stat_item facts[ROWS_MAX * FACTS_PER_ROW + FACTS_OF_PAGE];
	uint32_t row_count, fact_count, matches;
	bool *taken; /* by queue id; see find_takers */
};

struct matching {
	struct shard *s;
	const struct outlet *o;
	uint32_t matches, hint; /* hint: the group that fitted last, which is tried first */
	uint64_t unfit;         /* a task that no worker fits */
	bool only_code_is_old;  /* a worker would fit it with a later version of the code */
	bool unknown;
};

static void fact(struct page *p, const char *name, uint64_t value)
{
	ENSURE(p->fact_count < COUNT_OF(p->facts));
	p->facts[p->fact_count++] = (struct stat_item){ span_str(name), (double)value };
}

/* Marks the queues that have a connected worker which is not draining, and has credit or is busy. */
static bool *find_takers(struct shard *s)
{
	uint32_t queues = tasks_queue_count(s->tasks);
	bool *taken = zalloc(sizeof *taken * ((size_t)queues + 1));
	for (uint32_t i = 0; i < s->sessions.slot_count; i++) {
		const struct session *worker = s->sessions.slots[i];
		if (!worker || !worker->conn || worker->draining)
			continue;
		bool busy = worker->holder && tasks_holder_leases(worker->holder) > 0;
		for (const struct consumer *x = worker->consumers; x; x = x->session_next)
			if (x->group && x->queue <= queues && (busy || x->credit > 0))
				taken[x->queue] = true;
	}
	shard_looks(s, s->sessions.slot_count);
	return taken;
}

static bool match_front(void *ctx, uint32_t slot, uint64_t task)
{
	struct matching *m = ctx;
	struct span requires = tasks_slot_requires(m->s->tasks, m->o->queue, slot);
	bool has_old_code = false;
	for (uint32_t i = 0; i < m->o->group_count; i++) {
		uint32_t index = (m->hint + i) % m->o->group_count;
		const struct entry_kind *g = m->o->groups[index];
		m->unknown = ++m->matches > MATCHES_PER_QUEUE;
		if (m->unknown)
			return false;
		if (!g || g->able == 0 || !predicate_holds(requires, g->params) || !restricted_allows(m->s, m->o, g, task))
			continue;
		if (g->code_version >= steps_code_version(m->s->tasks, task)) {
			m->hint = index;
			return true;
		}
		has_old_code = true;
	}
	m->unfit = task;
	m->only_code_is_old = has_old_code;
	return false;
}

static void add_delivery(struct page *p, const struct session *caller, uint32_t id)
{
	struct shard *s = caller->shard;
	struct matching m = { .s = s, .o = id < s->work->outlet_cap ? s->work->outlets[id] : NULL };
	if (!m.o || m.o->consumers == 0)
		return;
	if (!p->taken)
		p->taken = find_takers(s);
	if (!p->taken[id]) {
		if (tasks_detached_count(s->tasks, id) == 0) /* an HTTP worker has no credit while it is busy */
			fact(p, "no_taker", 1);
		return;
	}
	tasks_each_front(s->tasks, id, match_front, &m);
	p->matches += m.matches;
	if (m.unknown)
		fact(p, "fit_unknown", 1);
	if (m.unfit)
		fact(p, "unfit", 1);
	if (m.only_code_is_old)
		fact(p, "needs_version", steps_code_version(s->tasks, m.unfit));
	if (m.o->broken_task)
		fact(p, "unreadable", 1);
}

static void add_held(struct page *p, struct shard *s, uint32_t id)
{
	if (!flow_holds_backlog(s->tasks, id))
		return;
	fact(p, "held", flow_any_can_start(s->tasks, id, s->clock.wall_ms) ? 1 : 2);
	p->matches += tasks_slot_count(s->tasks, id);
}

/* Leaves out a queue that is empty and has had no recent failure. */
static void add_queue(struct page *p, const struct session *caller, uint32_t id, struct queue_info *q)
{
	struct shard *s = caller->shard;
	const struct queue_outcomes outcomes = tasks_queue_outcomes(s->tasks, id);
	const struct unreached_steps unreached = tasks_queue_unreached_steps(s->tasks, id);
	const bool is_empty = q->ready + q->leased + q->scheduled + q->dead == 0;
	if (is_empty && !q->closed && outcomes.failed == 0 && unreached.count == 0)
		return;
	q->oldest_ready_ms = tasks_oldest_ready_ms(s->tasks, id, s->clock.wall_ms);
	q->workers = workers_serving(s, id);
	fact(p, "row", p->row_count);
	p->rows[p->row_count++] = *q;
	if (outcomes.failed != 0) {
		fact(p, "outcomes", outcomes.count);
		fact(p, "failures", (uint64_t)__builtin_popcountll(outcomes.failed));
		fact(p, "done_since", (uint64_t)__builtin_ctzll(outcomes.failed));
		fact(p, "failure_age_ms", s->clock.wall_ms - MIN_OF(outcomes.last_ms, s->clock.wall_ms));
	}
	if (tasks_queue_failing_steps(s->tasks, id) > 0)
		fact(p, "failing_steps", tasks_queue_failing_steps(s->tasks, id));
	if (unreached.count > 0) {
		fact(p, "unreached_steps", unreached.count);
		fact(p, "unreached_age_ms", s->clock.wall_ms - MIN_OF(unreached.last_ms, s->clock.wall_ms));
	}
	if (q->ready > 0 && !q->paused) {
		add_held(p, s, id);
		add_delivery(p, caller, id);
	}
}

static bool may_see(const struct session *caller, bool administrator, struct span name)
{
	if (span_eq(vnet_of(name), span_str(caller->vnet)))
		return permit_monitors(caller, vnet_short(name));
	return administrator && (access_always(caller->shard->state.access, &caller->who, vnet_of(name)) >> ACCESS_MONITOR & 1) != 0;
}

enum err admin_health(struct conn *c, uint64_t cursor, uint32_t correlation)
{
	struct shard *s = c->s;
	struct page *p = zalloc(sizeof *p);
	const bool administrator = permit_quiet(c->session, ACCESS_ADMIN, span_str("*"));
	uint32_t total = tasks_queue_count(s->tasks), id = (uint32_t)MIN_OF(cursor, (uint64_t)total), checked = 0, hidden = 0;
	while (id < total && p->row_count < ROWS_MAX && p->matches < MATCHES_PER_REPLY) {
		struct queue_info q;
		tasks_queue_info(s->tasks, ++id, &q);
		shard_looks(s, 1);
		if (q.name.len > 0 && may_see(c->session, administrator, q.name)) {
			checked++;
			add_queue(p, c->session, id, &q);
		} else {
			hidden += q.name.len > 0;
		}
	}
	shard_looks(s, p->matches);
	fact(p, "checked", checked);
	if (administrator) /* other principals do not learn whether hidden queues exist */
		fact(p, "hidden", hidden);
	s->answer.kind = FRAME_REPLY;
	s->answer.reply = (struct msg_reply){ .count = p->row_count, .next = id < total ? id : 0, .queues = p->rows,
					      .queue_count = p->row_count, .stats = p->facts, .stat_count = p->fact_count };
	msg_encode(conn_out(c), &s->answer, correlation, NULL, 0);
	conn_touch(c);
	free(p->taken);
	free(p);
	return ERR_OK;
}
