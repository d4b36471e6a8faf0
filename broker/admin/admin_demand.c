/* broker/admin/admin_demand.c: VERB_QUEUE_DEMAND, the scaling signal: the tasks of a queue that could start now, plus those running.
 *
 * 1. A queue that does not exist has a demand of 0, so that an autoscaler can start before the first task.
 * 2. The totals include tasks of types that the caller may not see, as the counts of `queue show` do. Their requirements are not listed.
 * 3. Calls of the type that has the queue's name count too, unless a requirement is selected.
 * 4. An alias without a queue of its own stands for the queue of its type, which its tasks and workers use.
 * 5. If a worker can start nothing although tasks are ready, the reply's text says why. A worker that runs until empty logs it. */
#include "admin_demand.h"

#include "broker/calls/call.h"
#include "broker/permit/task_sieve.h"
#include "broker/state/vnet.h"
#include "broker/tasks/flow/flow.h"
#include "wire/base/name.h"
#include "wire/base/predicate.h"

#include <inttypes.h>

enum { ROWS_MAX = 1000, NAME_BYTES_MAX = 256 << 10 };

struct row { size_t startable_at, running_at, end; uint64_t startable, running; }; /* its two names are in count.names */

struct count {
	const struct msg_request *m;
	struct buf filter; /* a packed predicate, or packed parameters if m->has_payload */
	bool may_list;
	bool needs_others; /* tasks that the filter leaves out could start */
	uint64_t startable, running, unlisted, looks;
	struct call_counts calls;
	struct buf rows, names, leftovers;
};

static bool selects(const struct count *x, struct span requirement)
{
	if (x->m->has_payload)
		return predicate_holds(requirement, buf_span(&x->filter));
	return x->m->text.len == 0 || span_eq(requirement, buf_span(&x->filter));
}

static size_t add_name(struct buf *names, const char *prefix, struct span requirement)
{
	size_t at = names->len;
	buf_append(names, prefix, strlen(prefix));
	predicate_print(requirement, names);
	return at;
}

static void add_requirement(void *ctx, const struct flow_demand *d)
{
	struct count *x = ctx;
	x->looks += 1 + d->packed.len / 16;
	if (!selects(x, d->packed)) {
		x->needs_others = x->needs_others || d->startable > 0;
		return;
	}
	x->startable += d->startable;
	x->running += d->running;
	if (!x->may_list || x->rows.len >= ROWS_MAX * sizeof(struct row) || x->names.len >= NAME_BYTES_MAX) {
		x->unlisted++;
		return;
	}
	struct row row = { .startable = d->startable, .running = d->running };
	row.startable_at = add_name(&x->names, "startable:", d->packed);
	row.running_at = add_name(&x->names, "running:", d->packed);
	row.end = x->names.len;
	buf_append(&x->rows, &row, sizeof row);
}

static void add_cause(struct buf *text, bool *is_first, const char *cause)
{
	const char *joint = *is_first ? ", waiting for " : " and ";
	buf_append(text, joint, strlen(joint));
	buf_append(text, cause, strlen(cause));
	*is_first = false;
}

static void describe_leftovers(const struct tasks *t, uint32_t queue, struct count *x)
{
	static const char *const causes[GATES] = {
		[GATE_CONCURRENCY] = "the queue's concurrency limit",
		[GATE_RATE] = "the queue's rate limit",
		[GATE_PAUSE] = "the end of a handler's pause",
		[GATE_KEY_CONCURRENCY] = "the concurrency limit of a flow key",
		[GATE_KEY_RATE] = "the rate limit of a flow key",
		[GATE_KEY_PAUSE] = "the end of a flow key's pause",
	};
	struct queue_info info;
	tasks_queue_info(t, queue, &info);
	if (info.ready == 0)
		return;

	char start[384];
	const struct span name = vnet_short(info.name);
	(void)snprintf(start, sizeof start, "queue \"%.*s\" still has %" PRIu64 " ready task%s", (int)name.len, (const char *)name.data,
		       info.ready, info.ready == 1 ? "" : "s");
	buf_append(&x->leftovers, start, strlen(start));

	bool is_first = true;
	if (info.paused)
		add_cause(&x->leftovers, &is_first, "the queue to be resumed");
	for (uint32_t gate = 0; gate < GATES; gate++)
		if (flow_gate_holds(t, queue, (enum flow_gate)gate))
			add_cause(&x->leftovers, &is_first, causes[gate]);
	if (x->needs_others)
		add_cause(&x->leftovers, &is_first, "a worker with other parameters");
}

/* `allowed`: how many tasks the queue's own limits let start. */
static void reply(struct conn *c, const struct count *x, uint64_t allowed, uint32_t correlation)
{
	const struct row *rows = (const void *)x->rows.data;
	size_t row_count = x->rows.len / sizeof *rows;
	struct stat_item *items = zalloc((2 * row_count + 1) * sizeof *items);
	uint64_t running = x->running + x->calls.running;
	uint32_t count = 0;
	for (size_t i = 0; i < row_count; i++) {
		const struct row *r = &rows[i];
		items[count++] = (struct stat_item){ span_of(x->names.data + r->startable_at, r->running_at - r->startable_at),
						     (double)flow_demand_cap(r->startable, r->running, allowed) };
		items[count++] = (struct stat_item){ span_of(x->names.data + r->running_at, r->end - r->running_at), (double)r->running };
	}
	if (x->unlisted > 0)
		items[count++] = (struct stat_item){ span_str("unlisted"), (double)x->unlisted };
	c->s->answer.kind = FRAME_REPLY;
	c->s->answer.reply = (struct msg_reply){ .count = flow_demand_cap(x->startable, x->running, allowed) + x->calls.waiting + running,
						 .asked = running, .stats = items, .stat_count = count,
						 .text = buf_span(&x->leftovers) };
	msg_encode(conn_out(c), &c->s->answer, correlation, NULL, 0);
	conn_touch(c);
	free(items);
}

static enum err read_request(struct count *x, char text[256])
{
	const struct msg_request *m = x->m;
	char why[128] = "";
	if (!queue_name_ok(vnet_short(m->name), text))
		return ERR_INVALID_INPUT;
	if (m->has_payload && m->text.len > 0) {
		(void)snprintf(text, 256, "give either a requirement or worker parameters, not both");
		return ERR_INVALID_INPUT;
	}
	enum err e = m->has_payload ? params_parse(m->payload, &x->filter, why) : predicate_parse(m->text, &x->filter, why);
	(void)snprintf(text, 256, "invalid %s: %s", m->has_payload ? "worker parameters" : "requirement", why);
	return e;
}

static bool sees_every_type(const struct session *session, uint32_t queue)
{
	struct task_sieve *sieve = task_sieve_new(session, ACCESS_MONITOR, queue);
	bool all = !sieve || task_sieve_queue(sieve) == SIEVE_ALL_PASS;
	task_sieve_free(sieve);
	return all;
}

/* Sets *queue to 0 if there is none. */
static enum err find_queue(const struct session *session, struct span name, uint32_t *queue, char text[256])
{
	struct shard *s = session->shard;
	*queue = tasks_queue_find(s->tasks, name);
	const struct span type = types_resolve(s->state.types, vnet_short(name));
	if (*queue != 0 || span_eq(type, vnet_short(name)))
		return ERR_OK;
	if (!permit(session, ACCESS_MONITOR, type, text))
		return ERR_PERMISSION;

	struct vnet_name room;
	*queue = tasks_queue_find(s->tasks, vnet_full(session, type, &room));
	return ERR_OK;
}

enum err admin_demand(struct conn *c, const struct msg_request *m, uint32_t correlation)
{
	struct shard *s = c->s;
	struct count x = { .m = m };
	char text[256];
	enum err e = read_request(&x, text);
	uint32_t queue = 0;
	if (e == ERR_OK)
		e = find_queue(c->session, m->name, &queue, text);
	x.may_list = queue && sees_every_type(c->session, queue);
	uint64_t allowed = queue ? flow_each_demand(s->tasks, queue, s->clock.wall_ms, add_requirement, &x) : 0;
	if (e == ERR_OK && selects(&x, span_of(NULL, 0)))
		x.calls = calls_of_type(s, m->name);
	if (e == ERR_OK && queue && m->has_payload && flow_demand_cap(x.startable, x.running, allowed) == 0)
		describe_leftovers(s->tasks, queue, &x);
	shard_looks(s, x.looks);
	if (e == ERR_OK)
		reply(c, &x, allowed, correlation);
	else
		admin_reply(c, correlation, e, text, 0);
	buf_free(&x.filter);
	buf_free(&x.rows);
	buf_free(&x.names);
	buf_free(&x.leftovers);
	return ERR_OK;
}
