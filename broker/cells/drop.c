/* broker/cells/drop.c: deletes the data of the namespaces that a cell no longer owns, with the records that an operator's commands would
 * write. It passes over all steps until a pass finds nothing. Each step returns true when it has reached its end. */
#include "cell.h"

#include "broker/history/row.h"
#include "broker/session/permit.h"
#include "broker/state/blob_index.h"
#include "broker/state/vnet.h"
#include "broker/tasks/edit/edit.h"
#include "broker/tasks/edit/forget.h"
#include "broker/tasks/edit/freeze.h"
#include "broker/tasks/topics.h"

enum { LOOKS_MAX = 16384, RECORDS_MAX = 1024, PAGE = 64, ROOM_BYTES = 32 << 10 };

struct piece {
	struct shard *s;
	struct drop *drop;
	const struct vnet_move *move;
	uint32_t records, looks;
	char text[256];
};

static bool goes_on(struct piece *p)
{
	return p->looks++ < LOOKS_MAX && p->records < RECORDS_MAX &&
	       log_append_room(p->s->log) >= MIN_OF((size_t)ROOM_BYTES, p->s->config.batch_bytes / 4);
}

static bool drops_name(const struct piece *p, struct span full)
{
	return full.len > 0 && move_drops(p->move, vnet_of(full));
}

static bool drops_vnet(const struct piece *p, struct span vnet)
{
	return move_drops(p->move, vnet.len ? vnet : span_str("default"));
}

/* What was refused is found again by the next pass. */
static void proposed(struct piece *p, enum err e, const uint32_t *records)
{
	p->drop->found = true;
	p->records += e == ERR_OK ? *records : 0;
}

static bool drop_schedules(struct piece *p)
{
	const struct state *x = &p->s->state;
	for (uint32_t i = 0, records = 0; i < redrives_count(x->redrives); i++) {
		struct redrive_info info;
		redrives_info(x->redrives, x->tasks, i, &info);
		if (info.state == REDRIVE_RUNNING && drops_name(p, info.queue))
			proposed(p, redrives_propose_stop(x->redrives, p->s->log, info.number, &records, p->text), &records);
	}
	for (uint32_t records = 0; p->drop->at < schedules_count(x->schedules);) {
		struct schedule_info info;
		if (!goes_on(p))
			return false;
		schedules_info(x->schedules, (uint32_t)p->drop->at++, &info);
		if (drops_name(p, info.name))
			proposed(p, schedules_propose(x->schedules, p->s->log, info.name, SCHEDULE_REMOVE, &records, p->text), &records);
	}
	return true;
}

static bool drop_groups(struct piece *p)
{
	struct group_info page[PAGE];
	while (goes_on(p)) {
		const uint32_t count = tasks_groups(p->s->tasks, p->drop->at, PAGE, page, &p->drop->at);
		for (uint32_t i = 0; i < count; i++) {
			uint32_t records = 0;
			const enum err e = drops_name(p, page[i].name) ? tasks_propose_forget_group(p->s->tasks, p->s->log, page[i].name, &records)
								       : ERR_OK;
			if (e != ERR_OK || records > 0)
				proposed(p, e, &records);
		}
		p->looks += count;
		if (p->drop->at == 0)
			return true;
	}
	return false;
}

/* A purge allows one record at a time. */
static bool drop_waiting(struct piece *p)
{
	struct drop *d = p->drop;
	for (struct queue_info q; d->at < tasks_queue_count(p->s->tasks) && goes_on(p); d->at++, d->purge.queue = 0) {
		uint32_t records = 0;
		tasks_queue_info(p->s->tasks, (uint32_t)d->at + 1, &q);
		if (!drops_name(p, q.name) || q.ready + q.scheduled + q.blocked == 0 || (d->purge.queue != 0 && d->purge.over))
			continue;
		if (d->purge.queue == 0 && tasks_purge_begin(p->s->tasks, q.name, false, &d->purge, p->text) != ERR_OK)
			continue;
		proposed(p, tasks_propose_purge(p->s->tasks, p->s->log, &d->purge, &records, p->text), &records);
		return false;
	}
	return d->at >= tasks_queue_count(p->s->tasks);
}

static bool drop_objects(struct piece *p)
{
	struct map64 released = { 0 };
	uint64_t task = 1;
	for (uint32_t queue, records = 0; goes_on(p) && (task = tasks_next_object(p->s->tasks, &p->drop->at, &queue)) != 0;) {
		const struct span name = tasks_queue_name(p->s->tasks, queue);
		if (drops_name(p, name))
			proposed(p, tasks_propose_erase(p->s->tasks, p->s->log, task, vnet_of(name), NULL, &released, &records, p->text), &records);
	}
	map64_free(&released, NULL);
	return task == 0;
}

static bool drop_values(struct piece *p)
{
	const struct span none = span_of(NULL, 0);
	for (const struct retained *r = topics_retained_first(tasks_topics(p->s->tasks)); r; r = r->next) {
		const struct span type = retained_type(r);
		if (!drops_vnet(p, retained_vnet(r)))
			continue;
		if (!goes_on(p))
			return false;
		const struct event_head head = { .type = type, .key = span_of(type.data + type.len, r->key_size) };
		const uint32_t records = topics_propose_retain(p->s->tasks, p->s->log, retained_vnet(r), &head, none, none);
		proposed(p, ERR_OK, &records);
	}
	return true;
}

/* A queue takes its bindings and subscriptions with it. */
static bool drop_queues(struct piece *p)
{
	for (struct queue_info q; p->drop->at < tasks_queue_count(p->s->tasks) && goes_on(p);) {
		uint32_t records = 0;
		tasks_queue_info(p->s->tasks, (uint32_t)++p->drop->at, &q);
		if (drops_name(p, q.name))
			proposed(p, tasks_propose_remove(p->s->tasks, p->s->log, q.name, &records, p->text), &records);
	}
	return p->drop->at >= tasks_queue_count(p->s->tasks);
}

static bool drop_blobs(struct piece *p)
{
	for (struct blob *b; goes_on(p);) {
		uint32_t records = 1;
		if (blobs_list(tasks_blobs(p->s->tasks), p->drop->at, 1, &b, &p->drop->at) == 1 && drops_vnet(p, blob_vnet(b)) && !b->ending)
			proposed(p, b->pin_count > 0 ? blobs_propose_pin(p->s->log, b, span_str(b->pins[0]), false, &records, p->text)
						     : blobs_propose_remove(p->s->log, b, p->text), &records);
		if (p->drop->at == 0)
			return true;
	}
	return false;
}

static bool is_first_queue_of_vnet(struct piece *p, uint32_t queue)
{
	const struct span vnet = vnet_of(tasks_queue_name(p->s->tasks, queue));
	for (uint32_t before = queue - 1; before > 0; before--, p->looks++) {
		const struct span name = tasks_queue_name(p->s->tasks, before);
		if (name.len > 0 && span_eq(vnet_of(name), vnet))
			return false;
	}
	return true;
}

static void drop_keys_of(struct piece *p, uint64_t scope)
{
	uint32_t records = 0;
	const enum err e = tasks_propose_forget_keys(p->s->tasks, p->s->log, scope, &records);
	if (e != ERR_OK || records > 0)
		proposed(p, e, &records);
}

/* A key has only a hash of its principal and namespace, so this tries every principal. The keys of a removed one are left to expire. */
static void drop_keys_in(struct piece *p, struct span vnet)
{
	const uint32_t principals = access_counts(p->s->state.access).principals;
	char name[VNET_BYTES + 1];
	(void)snprintf(name, sizeof name, "%.*s", (int)vnet.len, vnet.data);
	drop_keys_of(p, permit_scope(WHO_OPEN, span_of(NULL, 0), name));
	drop_keys_of(p, permit_scope(WHO_LOCAL, span_str("local"), name));
	for (uint32_t i = 0; i < principals && p->records < RECORDS_MAX; i++, p->looks++) {
		struct access_info principal;
		access_principal(p->s->state.access, i, &principal);
		drop_keys_of(p, permit_scope(WHO_PRINCIPAL, principal.name, name));
	}
}

/* A copy knows the other namespaces from their queues. */
static bool drop_keys(struct piece *p)
{
	if (p->move->state == VNET_MOVED) {
		drop_keys_in(p, span_str(p->move->vnet));
		return true;
	}
	while (p->drop->at < tasks_queue_count(p->s->tasks) && goes_on(p)) {
		const struct span name = tasks_queue_name(p->s->tasks, (uint32_t)++p->drop->at);
		if (drops_name(p, name) && is_first_queue_of_vnet(p, (uint32_t)p->drop->at))
			drop_keys_in(p, vnet_of(name));
	}
	return p->drop->at >= tasks_queue_count(p->s->tasks);
}

static bool erase_rows(struct piece *p, struct span vnet)
{
	const struct row_filter all = { .low = 0, .high = tasks_newest(p->s->tasks), .vnet = vnet };
	struct buf bytes = { NULL, 0, 0 };
	row_filter_put(&bytes, &all);
	const enum err e = tasks_propose_erase_rows(p->s->log, vnet, all.low, all.high, buf_span(&bytes), p->text);
	buf_free(&bytes);
	p->records += e == ERR_OK;
	return e == ERR_OK;
}

/* Only the last pass erases the history. A copy erases the rows of "*NAME", which is every other namespace. A node that misses such a
 * filter cannot make up for it, so the copy first names each namespace that it still knows from a removed queue. */
static bool drop_history(struct piece *p)
{
	const bool is_copy = p->move->state != VNET_MOVED;
	char selected[sizeof p->move->vnet + 1];
	if (p->drop->found || tasks_newest(p->s->tasks) == 0)
		return true;
	for (; is_copy && p->drop->at < tasks_queue_count(p->s->tasks); p->drop->at++) {
		const uint32_t queue = (uint32_t)p->drop->at + 1;
		const struct span name = tasks_queue_name(p->s->tasks, queue);
		if (!goes_on(p) || (drops_name(p, name) && is_first_queue_of_vnet(p, queue) && !erase_rows(p, vnet_of(name))))
			return false;
	}
	(void)snprintf(selected, sizeof selected, "%s%s", is_copy ? "*" : "", p->move->vnet);
	return erase_rows(p, span_str(selected));
}

enum drop_result drop_next(struct shard *s, struct drop *drop, const struct vnet_move *move)
{
	static bool (*const steps[DROP_STEPS])(struct piece *p) = {
		[DROP_SCHEDULES] = drop_schedules, [DROP_GROUPS] = drop_groups, [DROP_WAITING] = drop_waiting, [DROP_OBJECTS] = drop_objects,
		[DROP_VALUES] = drop_values, [DROP_KEYS] = drop_keys, [DROP_QUEUES] = drop_queues, [DROP_BLOBS] = drop_blobs,
		[DROP_HISTORY] = drop_history,
	};
	struct piece p = { .s = s, .drop = drop, .move = move };
	if (drop->step == DROP_STEPS && !drop->found)
		return DROP_DONE;
	if (drop->step == DROP_STEPS) {
		*drop = (struct drop){ .step = 0 };
		return DROP_PASS_ENDED;
	}

	while (drop->step < DROP_STEPS && p.records == 0) {
		ENSURE(steps[drop->step] && parts_need_drop_step((enum drop_step)drop->step));
		if (!steps[drop->step](&p))
			break;
		*drop = (struct drop){ .step = drop->step + 1, .found = drop->found };
	}

	shard_looks(s, p.looks);
	if (p.records > 0)
		confirm_push(s, &(struct pending){ .records = p.records });
	return p.records > 0 ? DROP_PROPOSED : DROP_SEARCHING;
}
