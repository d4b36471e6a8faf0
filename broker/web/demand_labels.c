/* broker/web/demand_labels.c: see demand_labels.h. */
#include "demand_labels.h"

#include "broker/session/session.h"
#include "broker/tasks/flow/flow.h"

struct queue_labels {
	struct buf queue; /* its name, because the number of a removed queue is used again */
	struct buf requirements[DEMAND_LABELS - 1]; /* packed; empty: a free place */
};

struct share { uint64_t startable, running; };
struct newcomer { struct buf requirement; struct share share; };

struct counting {
	const struct queue_labels *known; /* may be NULL */
	bool takes_newcomers;
	struct share total, plain, listed[DEMAND_LABELS - 1], unlisted;
	struct newcomer newcomers[DEMAND_LABELS - 1];
	uint32_t newcomer_count;
};

static void queue_labels_free(struct queue_labels *q)
{
	if (!q)
		return;
	buf_free(&q->queue);
	for (size_t i = 0; i < COUNT_OF(q->requirements); i++)
		buf_free(&q->requirements[i]);
	free(q);
}

void demand_labels_free(struct demand_labels *labels)
{
	for (uint32_t i = 0; i < labels->count; i++)
		queue_labels_free(labels->by_queue[i]);
	free(labels->by_queue);
}

/* Returns NULL if nothing is remembered of this queue. */
static struct queue_labels *labels_find(struct demand_labels *labels, uint32_t queue, struct span name)
{
	if (queue >= labels->count)
		return NULL;
	struct queue_labels **q = &labels->by_queue[queue];
	if (*q && !span_eq(buf_span(&(*q)->queue), name)) {
		queue_labels_free(*q);
		*q = NULL;
	}
	return *q;
}

static struct queue_labels *labels_add(struct demand_labels *labels, uint32_t queue, struct span name)
{
	if (queue >= labels->count) {
		labels->by_queue = realloc(labels->by_queue, 2 * (size_t)queue * sizeof(struct queue_labels *));
		ENSURE(labels->by_queue != NULL);
		while (labels->count < 2 * queue)
			labels->by_queue[labels->count++] = NULL;
	}
	labels->by_queue[queue] = zalloc(sizeof(struct queue_labels));
	buf_append(&labels->by_queue[queue]->queue, name.data, name.len);
	return labels->by_queue[queue];
}

static void add(struct share *to, struct share share)
{
	to->startable += share.startable;
	to->running += share.running;
}

static struct share *share_for(struct counting *x, const struct flow_demand *d)
{
	if (d->packed.len == 0)
		return &x->plain;
	for (size_t i = 0; x->known && i < COUNT_OF(x->listed); i++)
		if (span_eq(buf_span(&x->known->requirements[i]), d->packed))
			return &x->listed[i];
	if (!x->takes_newcomers || x->newcomer_count == COUNT_OF(x->newcomers) || d->packed.len > DEMAND_LABEL_BYTES)
		return &x->unlisted;
	struct newcomer *newcomer = &x->newcomers[x->newcomer_count++];
	buf_append(&newcomer->requirement, d->packed.data, d->packed.len);
	return &newcomer->share;
}

static void count_requirement(void *ctx, const struct flow_demand *d)
{
	struct counting *x = ctx;
	const struct share share = { d->startable, d->running };
	add(&x->total, share);
	add(share_for(x, d), share);
}

/* Gives the newcomer a free place, or else that of a requirement without demand. */
static void place(struct counting *x, struct queue_labels *q, struct newcomer *newcomer)
{
	size_t best = COUNT_OF(x->listed);
	for (size_t i = 0; i < COUNT_OF(x->listed); i++)
		if (x->listed[i].startable + x->listed[i].running == 0 && (best == COUNT_OF(x->listed) || q->requirements[i].len == 0))
			best = i;
	if (best == COUNT_OF(x->listed)) {
		add(&x->unlisted, newcomer->share);
		buf_free(&newcomer->requirement);
		return;
	}
	buf_free(&q->requirements[best]);
	q->requirements[best] = newcomer->requirement;
	x->listed[best] = newcomer->share;
}

static uint64_t demand_of(struct share share, uint64_t allowed)
{
	return flow_demand_cap(share.startable, share.running, allowed) + share.running;
}

void queue_demand_get(struct demand_labels *labels, struct tasks *tasks, uint32_t queue, uint64_t now_ms, struct queue_demand *out)
{
	const struct span name = tasks_queue_name(tasks, queue);
	struct queue_labels *known = labels ? labels_find(labels, queue, name) : NULL;
	struct counting x = { .known = known, .takes_newcomers = labels != NULL };
	uint64_t allowed = flow_each_demand(tasks, queue, now_ms, count_requirement, &x);
	for (uint32_t i = 0; labels && i < x.newcomer_count; i++) {
		known = known ? known : labels_add(labels, queue, name);
		place(&x, known, &x.newcomers[i]);
	}
	*out = (struct queue_demand){ .total = demand_of(x.total, allowed), .unlisted = demand_of(x.unlisted, allowed), .count = 1 };
	out->listed[0].demand = demand_of(x.plain, allowed);
	for (size_t i = 0; known && i < COUNT_OF(x.listed); i++) {
		if (known->requirements[i].len == 0)
			continue;
		out->listed[out->count].requirement = buf_span(&known->requirements[i]);
		out->listed[out->count++].demand = demand_of(x.listed[i], allowed);
	}
}
