/* tests/simbroker/rewind_clients.c: a submitter that waits for its results, a slow worker that echoes payloads, and an operator who starts
 * redrives. None of them knows of rewinds, as released clients do not. The checks are listed in rewind.h. */
#include "link.h"
#include "rewind.h"
#include "wire/base/map64.h"

enum { SUBMISSIONS_MAX = 4096, UNCONFIRMED_MAX = 8, CREDIT = 4, PRODUCER = 77, ENTRY = 1 };
static const char task_type[] = "sim.v1.Echo";

struct submission {
	uint64_t task;    /* 0: not confirmed */
	uint64_t rewinds; /* when it was first sent */
	bool answered;
};

struct rewind_clients {
	struct scene *scene;
	const struct rewind_facts *facts;
	struct link submitter, worker, operator;
	struct submission all[SUBMISSIONS_MAX]; /* by sequence, which is also the payload */
	uint64_t next, resolved, confirmed, answered, newest;
	struct map64 tasks, leases, addresses, redrives;
};

struct job {
	struct rewind_clients *clients;
	struct task_ref lease;
	uint64_t payload, rewinds;
};

static void issued(struct rewind_clients *c, struct map64 *seen, uint64_t id, uint64_t meaning, const char *what)
{
	const struct map64_slot *slot = map64_find(seen, id);
	if (!slot)
		map64_add(seen, id, meaning, NULL);
	else if (meaning == 0 || slot->value != meaning)
		scene_violate(c->scene, "R1: %s %llu is issued twice", what, (unsigned long long)id);
}

static void welcomed(struct rewind_clients *c, const struct link *l, bool resumed)
{
	if (!resumed)
		issued(c, &c->addresses, l->address, 0, "the session address");
}

static void on_down(void *owner) { (void)owner; }

/* ---- the submitter ---- */

static void submit(struct rewind_clients *c, uint64_t seq)
{
	const uint32_t size = sizeof seq;
	const struct span payload = span_of(&seq, size);
	struct buf head = { 0 };
	task_head_encode(&head, &(struct task_head){ .type = span_str(task_type), .priority = 4 });
	struct msg m = { .kind = FRAME_SUBMIT };
	m.submit = (struct msg_submit){ .producer = PRODUCER, .first_seq = seq, .resolved_below = c->resolved, .head = buf_span(&head),
					.sizes = { &size, 1 } };
	link_send(&c->submitter, &m, &payload, 1);
	buf_free(&head);
}

static void await(struct rewind_clients *c, uint64_t seq)
{
	link_send(&c->submitter, &(struct msg){ .kind = FRAME_AWAIT, .tasks = { .tasks = { &c->all[seq].task, 1 } } }, NULL, 0);
}

static void submitter_up(void *owner, bool resumed)
{
	struct rewind_clients *c = owner;
	welcomed(c, &c->submitter, resumed);
	for (uint64_t seq = 1; seq < c->next; seq++)
		if (!c->all[seq].answered)
			(c->all[seq].task ? await : submit)(c, seq);
}

static void on_confirm(struct rewind_clients *c, uint64_t seq, uint64_t task, bool duplicate)
{
	if (c->all[seq].task)
		return;
	issued(c, &c->tasks, task, seq, "the task id");
	if ((!duplicate && task <= c->facts->floor) || task >> 48 != 0 || (c->facts->rewinds == 0 && task > 1 << 20))
		scene_violate(c->scene, "R2: task id %llu follows %llu", (unsigned long long)task, (unsigned long long)c->facts->floor);
	c->all[seq].task = c->newest = task;
	c->confirmed++;
	while (c->resolved < c->next && c->all[c->resolved].task)
		c->resolved++;
	await(c, seq);
}

static void on_result(struct rewind_clients *c, const struct result_item *item, struct span data, bool gone)
{
	const struct map64_slot *slot = map64_find(&c->tasks, item->task);
	ENSURE(slot != NULL);
	struct submission *s = &c->all[slot->value];
	bool own = item->code == ERR_OK && span_eq(data, span_of(&slot->value, sizeof slot->value));
	bool lost = (item->code == ERR_NOT_FOUND || gone) && s->rewinds < c->facts->rewinds; /* a jump of the clock ends retentions, too */
	if (!own && !lost)
		scene_violate(c->scene, "R3: the waiter for task %llu gets %s and %zu bytes that are not its result",
			      (unsigned long long)item->task, err_name(item->code), data.len);
	c->scene->marks[MARK_LOST_TASK_AWAITED] += item->code == ERR_NOT_FOUND;
	c->answered += !s->answered;
	s->answered = true;
}

static void submitter_frame(void *owner, const struct msg *m, const struct frame *f)
{
	struct rewind_clients *c = owner;
	for (uint32_t i = 0; m->kind == FRAME_CONFIRMS && i < m->confirms.run_count; i++) {
		const struct confirm_run *run = &m->confirms.runs[i];
		for (uint32_t k = 0; run->code == ERR_OK && k < run->count; k++)
			on_confirm(c, run->first_seq + k, run->first_task + k, run->duplicate);
		if (run->code != ERR_OK)
			scene_violate(c->scene, "R4: a submission is refused with %s", err_name(run->code));
	}
	size_t at = 0;
	for (uint32_t i = 0; m->kind == FRAME_RESULTS && i < m->results.count; at += m->results.items[i++].size)
		on_result(c, &m->results.items[i], span_sub(f->payload, at, m->results.items[i].size),
			  i < m->results.gone_count && m->results.gone[i]);
}

static void submit_next(void *ctx)
{
	struct rewind_clients *c = ctx;
	if (c->scene->stop_submitting || c->next == SUBMISSIONS_MAX)
		return;
	if (c->submitter.welcome && c->next - c->resolved < UNCONFIRMED_MAX) {
		c->all[c->next].rewinds = c->facts->rewinds;
		submit(c, c->next++);
	}
	sim_after(c->scene->world, SIM_MS * (1 + sim_rand_below(c->scene->world, 20)), submit_next, c);
}

/* ---- the worker ---- */

static void worker_up(void *owner, bool resumed)
{
	struct rewind_clients *c = owner;
	struct msg m = { .kind = FRAME_SERVE };
	welcomed(c, &c->worker, resumed);
	m.serve.entries[0] = (struct wire_entry){ .id = ENTRY, .service = span_str(task_type), .credit = CREDIT };
	m.serve.count = 1;
	link_send(&c->worker, &m, NULL, 0);
}

/* It reports whatever has happened to the broker since. */
static void finish(void *ctx)
{
	struct job *j = ctx;
	struct rewind_clients *c = j->clients;
	if (!c->worker.welcome) {
		sim_after(c->scene->world, 20 * SIM_MS, finish, j);
		return;
	}
	const struct report_item item = { .ref = j->lease, .size = sizeof j->payload, .verb = REPORT_COMPLETE };
	const struct span result = span_of(&j->payload, sizeof j->payload);
	const struct credit_item credit = { ENTRY, 1 };
	link_send(&c->worker, &(struct msg){ .kind = FRAME_REPORT, .report = { .items = &item, .count = 1 } }, &result, 1);
	link_send(&c->worker, &(struct msg){ .kind = FRAME_CREDIT, .credit = { .items = &credit, .count = 1 } }, NULL, 0);
	c->scene->marks[MARK_REPORT_OVER_REWIND] += j->rewinds < c->facts->rewinds;
	free(j);
}

static void worker_frame(void *owner, const struct msg *m, const struct frame *f)
{
	struct rewind_clients *c = owner;
	for (uint32_t i = 0; m->kind == FRAME_DELIVER && i < m->deliver.count; i++) {
		const struct deliver_item *item = &m->deliver.items[i];
		struct job *j = malloc(sizeof *j);
		ENSURE(j != NULL && item->size == sizeof j->payload);
		*j = (struct job){ c, { item->task, item->attempt, m->deliver.epoch }, 0, c->facts->rewinds };
		memcpy(&j->payload, f->payload.data + i * sizeof j->payload, sizeof j->payload);
		issued(c, &c->leases, (uint64_t)j->lease.epoch << 32 | j->lease.attempt << 16 | j->payload, j->rewinds + 1, "the lease");
		sim_after(c->scene->world, SIM_MS * sim_rand_below(c->scene->world, 100), finish, j);
	}
}

/* ---- the operator ---- */

static void operator_up(void *owner, bool resumed)
{
	struct rewind_clients *c = owner;
	struct buf spec = { 0 };
	welcomed(c, &c->operator, resumed);
	redrive_info_encode(&spec, &(struct redrive_info){ .queue = span_str(task_type), .rate = 100 });
	const struct msg_request start = { .verb = VERB_REDRIVE_START, .spec = buf_span(&spec), .settings = QUEUE_SETTINGS_UNSET };
	link_send_as(&c->operator, &(struct msg){ .kind = FRAME_REQUEST, .request = start }, 1, NULL, 0);
	buf_free(&spec);
}

static void operator_frame(void *owner, const struct msg *m, const struct frame *f)
{
	struct rewind_clients *c = owner;
	(void)f;
	if (m->kind != FRAME_REPLY)
		return;
	if (m->reply.code == ERR_OK)
		issued(c, &c->redrives, m->reply.count, 0, "the redrive number");
	if (!c->scene->stop_submitting)
		link_leave(&c->operator);
}

/* ---- all of them ---- */

struct rewind_clients *rewind_clients_new(struct scene *scene, const struct rewind_facts *facts)
{
	struct rewind_clients *c = calloc(1, sizeof *c);
	ENSURE(c != NULL);
	c->scene = scene;
	c->facts = facts;
	c->next = c->resolved = 1;
	c->submitter = (struct link){ .up = submitter_up, .frame = submitter_frame, .down = on_down };
	c->worker = (struct link){ .up = worker_up, .frame = worker_frame, .down = on_down };
	c->operator = (struct link){ .up = operator_up, .frame = operator_frame, .down = on_down };
	link_open(&c->submitter, scene, "submitter", c);
	link_open(&c->worker, scene, "worker", c);
	link_open(&c->operator, scene, "operator", c);
	submit_next(c);
	return c;
}

uint64_t rewind_clients_confirmed(const struct rewind_clients *c) { return c->confirmed; }
uint64_t rewind_clients_newest(const struct rewind_clients *c) { return c->newest; }
bool rewind_clients_idle(const struct rewind_clients *c) { return c->answered + 1 == c->next; }
