/* broker/tasks/flow/inspect.c: what the limits do now, for `task why`, `queue limits` and the metrics. */
#include "state.h"

static const uint8_t why_of_gate[GATES + 1] = { WHY_CONCURRENCY, WHY_RATE, WHY_WORKER_PAUSE, WHY_KEY_CONCURRENCY, WHY_KEY_RATE,
						WHY_KEY_PAUSE, WHY_NONE };

static struct flow_limit limits_row(const struct queue *q, struct span name)
{
	const struct key_limits l = limits_of(q, name);
	return (struct flow_limit){
		.pattern = name, .is_key = true, .concurrency = (int32_t)l.concurrency, .weight = (int32_t)l.weight,
		.rate = (int32_t)l.rate.rate, .rate_period_ms = (int32_t)l.rate.period_ms,
		.rate_burst = (int32_t)l.rate.burst,
	};
}

static uint64_t waiting_of(const struct flow_key *key)
{
	uint64_t count = 0;
	for (const struct key_lane *kl = key->lanes; kl; kl = kl->next)
		count += kl->lane.count;
	return count;
}

void flow_show_key(struct tasks *t, uint32_t queue, struct span name, uint64_t now_ms, struct flow_limit *out)
{
	const struct queue *q = t->queues[queue - 1];
	uint64_t hash = q->flow ? key_hash(t, q->flow, name) : 0;
	const struct flow_key *key = hash ? key_by_hash(q->flow, hash) : NULL;
	const struct level *level = hash ? ids_get(&q->flow->levels, hash) : NULL;

	uint64_t paused_ms = 0;
	if (key)
		paused_ms = key_pause_ms(key);
	else if (level)
		paused_ms = level_pause_ms(q->flow, level);

	*out = limits_row(q, name);
	out->paused_until_ms = paused_ms > now_ms ? paused_ms : 0;
	if (!key)
		return;

	out->held = why_of_gate[key->held];
	out->running = key->running;
	out->waiting = waiting_of(key);
}

struct ranked { const struct flow_key *key; uint64_t tasks; };

static int busiest_first(const void *a, const void *b)
{
	const struct ranked *x = a;
	const struct ranked *y = b;
	if (x->tasks != y->tasks)
		return x->tasks > y->tasks ? -1 : 1;

	int order = memcmp(x->key->name, y->key->name, MIN_OF(x->key->size, y->key->size));
	return order ? order : x->key->size - y->key->size;
}

uint32_t flow_busiest_keys(struct tasks *t, uint32_t queue, uint64_t now_ms, struct flow_limit *out, uint32_t max)
{
	const struct flow_queue *fq = t->queues[queue - 1]->flow;
	struct buf list = { NULL, 0, 0 };
	uint32_t looked = 0;
	struct chain_node *last_served = fq && max > 0 ? fq->recent.last : NULL;
	for (struct chain_node *n = last_served; n && looked < FLOW_KEYS_LISTED; n = n->prev, looked++) {
		const struct flow_key *key = CONTAINER_OF(n, struct flow_key, recent);
		const struct ranked row = { key, key->running + waiting_of(key) };
		if (row.tasks > 0 || key_pause_ms(key) > now_ms)
			buf_append(&list, &row, sizeof row);
	}

	struct ranked *rows = (void *)list.data;
	uint32_t count = (uint32_t)(list.len / sizeof *rows);
	if (count > 0)
		qsort(rows, count, sizeof *rows, busiest_first);

	count = MIN_OF(count, max);
	for (uint32_t i = 0; i < count; i++)
		flow_show_key(t, queue, span_of(rows[i].key->name, rows[i].key->size), now_ms, &out[i]);
	buf_free(&list);
	return count;
}

uint64_t flow_key_count(const struct tasks *t, uint32_t queue)
{
	const struct flow_queue *fq = t->queues[queue - 1]->flow;
	return fq ? fq->keys.count : 0;
}

void flow_held_ms(const struct tasks *t, uint32_t queue, uint64_t now_ms, uint64_t out[GATES])
{
	const struct flow_queue *fq = t->queues[queue - 1]->flow;
	if (!fq) {
		memset(out, 0, GATES * sizeof *out);
		return;
	}

	for (uint32_t gate = 0; gate < GATES; gate++) {
		const uint64_t current_ms = fq->held[gate].keys > 0 ? ms_between(fq->held[gate].since_ms, now_ms) : 0;
		out[gate] = fq->held[gate].total_ms + current_ms;
	}

	/* So that a gate cannot open at an earlier time, which would make the counter go back. */
	t->flow->now_ms = MAX_OF(t->flow->now_ms, now_ms);
}

bool flow_gate_holds(const struct tasks *t, uint32_t queue, enum flow_gate gate)
{
	const struct queue *q = t->queues[queue - 1];
	return q->flow && q->ready > 0 && q->flow->held[gate].keys > 0;
}

bool flow_holds_backlog(const struct tasks *t, uint32_t queue)
{
	for (uint32_t gate = 0; gate < GATES; gate++)
		if (flow_gate_holds(t, queue, (enum flow_gate)gate))
			return true;
	return false;
}

/* ---- why a task waits ---- */

/* `cost` is that of the task, and `ahead` that of the task for which the bucket is being saved. */
static uint32_t holds_of(const struct flow_key *key, uint32_t cost, uint32_t ahead, uint64_t now_ms, struct flow_hold *out)
{
	const struct bucket_limit *rate = &key->bucket.limit;
	/* The three gates of a key are in the same order as those of the queue. */
	const uint8_t *kinds = &why_of_gate[key->size > 0 ? GATE_KEY_CONCURRENCY : GATE_CONCURRENCY];
	const uint64_t until[] = {
		[GATE_CONCURRENCY] = key_room(key, 0) == 0 ? NEVER : 0,
		[GATE_RATE] = bucket_ready_ms(&key->bucket, MAX_OF(cost, ahead)),
		[GATE_PAUSE] = key_pause_ms(key),
	};

	uint32_t count = 0;
	for (uint32_t gate = 0; gate < COUNT_OF(until); gate++) {
		if (until[gate] <= now_ms)
			continue;
		out[count++] = (struct flow_hold){
			.kind = kinds[gate], .key = span_of(key->name, key->size), .concurrency = key->concurrency,
			.running = key->size > 0 ? key->running : key->queue->queue->leased,
			.rate = rate->rate, .period_ms = rate->period_ms, .burst = rate->burst, .cost = cost,
			.until_ms = until[gate] == NEVER ? 0 : until[gate],
		};
	}
	return count;
}

uint32_t flow_holds(struct tasks *t, uint64_t task, uint64_t now_ms, struct flow_hold out[FLOW_HOLDS_MAX])
{
	uint32_t index;
	const struct task_segment *s = segment_of(t, task, &index);
	uint32_t class = s && segment_is_live(s, index) ? segment_class(s, index) : 0;
	const struct queue *q = queue_at(t, class_queue(class));
	if (!q || !q->flow)
		return 0;

	const struct flow_queue *fq = q->flow;
	const struct task_flow own = task_flow(t, task);
	const struct flow_key *key = own.key.len > 0 ? key_by_hash(fq, key_hash(t, fq, own.key)) : NULL;

	/* Only a higher priority may pass the task for which the queue's bucket is being saved. */
	const uint32_t queue_ahead = class_priority(class) <= fq->saving_priority ? fq->saving_cost : 0;
	uint32_t count = holds_of(fq->all, own.cost, queue_ahead, now_ms, out);

	uint64_t key_startable = 0;
	if (key) {
		uint32_t key_ahead = 1;
		for (const struct key_lane *kl = key->lanes; kl; kl = kl->next) {
			if (kl->lane.count > 0 && kl->of->priority >= class_priority(class))
				key_ahead = MAX_OF(key_ahead, kl->cost);
			key_startable += kl->startable;
		}
		count += holds_of(key, own.cost, key_ahead, now_ms, out + count);
	}

	for (uint32_t i = 0; i < count; i++)
		if (out[i].kind == WHY_CONCURRENCY || out[i].kind == WHY_KEY_CONCURRENCY)
			out[i].parent = parent_in_place(t, task, out[i].kind == WHY_CONCURRENCY ? fq->all : key);
	if (count > 0 || !fair_by_key(fq))
		return count;

	/* No limit holds the task, but its key may have to wait for its turn. */
	const bool other_keys_compete = fq->keyed_startable > key_startable;
	const bool keyless_compete = key && q->ready > fq->keyed_waiting;
	if (other_keys_compete || keyless_compete)
		out[count++] = (struct flow_hold){
			.kind = WHY_KEY_TURN, .key = own.key,
			.running = key ? key->running : 0,
			.weight = key ? key->weight : 1,
		};
	return count;
}
