/* broker/admin/admin_vnet.c: the verbs that `hillock export` and `hillock apply` need to read a broker completely. In the flow:
 * frame -> ROUTE -> admin -> REPLY.
 *
 * 1. A vnet has no record of its own: it exists as the prefix of the names of queues and schedules.
 * 2. Only an administrator learns whether a hidden object exists. For other principals the answer depends on the rules alone. */
#include "admin.h"
#include "broker/permit/objects.h"
#include "broker/cells/cell.h"
#include "task_search.h"

enum { NAMES_PER_REPLY = 1000 };

static void reply(struct conn *c, uint32_t correlation, const struct msg_reply *r)
{
	c->s->answer.kind = FRAME_REPLY;
	c->s->answer.reply = *r;
	msg_encode(conn_out(c), &c->s->answer, correlation, NULL, 0);
	conn_touch(c);
}

/* Queues and schedules are numbered in one sequence, the queues first. */
static uint64_t name_count(const struct shard *s)
{
	return (uint64_t)tasks_queue_count(s->tasks) + schedules_count(s->state.schedules);
}

/* With its vnet. Empty for a queue that was removed. */
static struct span name_at(struct shard *s, uint64_t index)
{
	uint32_t queues = tasks_queue_count(s->tasks);
	struct queue_info queue;
	struct schedule_info schedule;
	shard_looks(s, 1);
	if (index < queues) {
		tasks_queue_info(s->tasks, (uint32_t)index + 1, &queue);
		return queue.name;
	}
	schedules_info(s->state.schedules, (uint32_t)(index - queues), &schedule);
	return schedule.name;
}

static void reply_vnets(struct conn *c, uint32_t correlation, const struct span *vnets, uint32_t count, uint64_t next,
			const struct task_search *search)
{
	struct stat_item *items = zalloc(sizeof *items * MAX_OF(count, 1u));
	char text[256];
	for (uint32_t i = 0; i < count; i++)
		items[i].name = vnets[i];
	reply(c, correlation, &(struct msg_reply){ .count = count, .next = next, .stats = items, .stat_count = count,
						  .text = task_search_unreached(c->session, search, text) });
	free(items);
}

/* A vnet can be listed more than once. Those of other cells are only in the reply's text. `partial` is for a search of tasks: it leaves out
 * the paused ones too, and adds those of removed queues, whose results can still be there. */
static void list(struct conn *c, const struct msg_request *m, uint32_t correlation)
{
	const enum vnet_service left_out = m->partial ? SERVICE_PAUSED : SERVICE_NONE;
	struct span vnets[NAMES_PER_REPLY];
	uint64_t total = name_count(c->s), at = MIN_OF(m->cursor, total);
	uint32_t count = 0;
	for (; at < total && count < NAMES_PER_REPLY; at++) {
		struct span name = name_at(c->s, at);
		if (name.len == 0 && m->partial)
			name = tasks_queue_name(c->s->tasks, (uint32_t)at + 1);
		if (name.len > 0 && (count == 0 || !span_eq(vnets[count - 1], vnet_of(name))) &&
		    cells_service(c->s->state.cells, vnet_of(name), NULL) < left_out)
			vnets[count++] = vnet_of(name);
	}
	reply_vnets(c, correlation, vnets, count, at < total ? at : 0, NULL);
}

/* The namespace of a queue, a schedule or another client, in that order of `index`. Empty if that place is unused. */
static struct span vnet_at(const struct conn *c, uint64_t index)
{
	if (index < name_count(c->s)) {
		const struct span name = name_at(c->s, index);
		return name.len > 0 ? vnet_of(name) : name;
	}

	const struct session *session = c->s->sessions.slots[index - name_count(c->s)];
	shard_looks(c->s, 1);
	return span_str(session && session != c->session && !session->visitor ? session->vnet : NULL);
}

/* Also those that are not served here, which get the value 1. */
static void list_all(struct conn *c, uint64_t cursor, uint32_t correlation)
{
	struct stat_item *items = zalloc(sizeof *items * NAMES_PER_REPLY);
	uint64_t total = name_count(c->s) + c->s->sessions.slot_count, at = MIN_OF(cursor, total);
	const uint64_t end = MIN_OF(total, at + 16 * (uint64_t)LOOKS_AT_ONCE);
	uint32_t count = 0;

	for (; at < end && count < NAMES_PER_REPLY; at++) {
		const struct span vnet = vnet_at(c, at);
		if (vnet.len > 0 && (count == 0 || !span_eq(items[count - 1].name, vnet)))
			items[count++] = (struct stat_item){ vnet, cells_service(c->s->state.cells, vnet, NULL) == SERVICE_NONE };
	}

	reply(c, correlation, &(struct msg_reply){ .count = count, .next = at < total ? at : 0, .stats = items, .stat_count = count });
	free(items);
}

static enum err list_in_history(struct conn *c, uint64_t cursor, uint32_t correlation)
{
	struct span vnets[TASK_PAGE_MAX];
	struct task_search *search = NULL;
	uint32_t count = 0;
	if (c->s->history && task_search_vnets(c, vnets, &count, &cursor, &search) == ERR_AGAIN)
		return ERR_AGAIN;
	reply_vnets(c, correlation, vnets, count, search ? cursor : 0, search);
	return ERR_OK;
}

static bool sees_everything(const struct session *session)
{
	struct shard *s = session->shard;
	struct type_info type;
	if ((session->always >> ACCESS_SEE & 1) != 0)
		return true;
	if (!permit_quiet(session, ACCESS_ADMIN, span_str("*")))
		return false;
	for (uint64_t i = 0; i < name_count(s); i++) {
		struct span name = name_at(s, i);
		if (name.len == 0 || !span_eq(vnet_of(name), span_str(session->vnet)))
			continue;
		bool is_queue = i < tasks_queue_count(s->tasks);
		if (is_queue ? !permit_sees(session, vnet_short(name)) : !permit_schedule(session, ACCESS_SEE, ACCESS_SEE, vnet_short(name), NULL))
			return false;
	}
	for (uint32_t i = 0; i < types_count(s->state.types); i++) {
		types_info(s->state.types, i, &type);
		if (!permit_sees(session, type.name) || permit_denied_by_name(session, ACCESS_SEE, type.parent))
			return false;
		for (uint32_t k = 0; k < type.alias_count; k++)
			if (permit_denied_by_name(session, ACCESS_SEE, type.aliases[k]))
				return false;
	}
	return true;
}

static void show(struct conn *c, uint32_t correlation)
{
	const struct queue_info defaults = { .name = span_str(c->session->vnet),
					     .settings = queue_settings_over(QUEUE_SETTINGS_BASE, c->s->config.tasks.defaults) };
	reply(c, correlation, &(struct msg_reply){ .count = sees_everything(c->session), .queues = &defaults, .queue_count = 1 });
}

enum err admin_vnet(struct conn *c, const struct msg_request *m, uint32_t correlation)
{
	if (m->verb == VERB_VNET_LIST && span_eq(m->text, span_str("history")))
		return list_in_history(c, m->cursor, correlation);
	if (m->verb == VERB_VNET_LIST && span_eq(m->text, span_str("suspended")))
		admin_suspended(c, correlation);
	else if (m->verb == VERB_VNET_LIST && span_eq(m->text, span_str("all")))
		list_all(c, m->cursor, correlation);
	else if (m->verb == VERB_VNET_LIST)
		list(c, m, correlation);
	else
		show(c, correlation);
	return ERR_OK;
}
