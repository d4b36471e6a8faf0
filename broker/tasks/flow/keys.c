/* broker/tasks/flow/keys.c: the flow keys that are in use, and the one function that decides which of their tasks may start. */
#include "state.h"

#define SECRET_FLOW 0x666c6f77ull

enum {
	RECOUNT_MS = 1000, /* while its bucket refills, a key's count of startable tasks is at most this old */
	POLL_MS = 10,      /* the end of a lease that is older than the queue's flow state is noticed within this time */
	NAME_ROOM_MIN = 40, SPARES_MAX = 16384,
};

uint64_t key_hash(const struct tasks *t, const struct flow_queue *fq, struct span name)
{
	return secret_hash(t, name, SECRET_FLOW, fq->id) | 1;
}

static void look_up_limits(struct tasks *t, struct flow_key *key)
{
	struct flow_queue *fq = key->queue;
	const struct key_limits limits = limits_of(fq->queue, span_of(key->name, key->size));
	key->version = fq->version;
	key->concurrency = limits.concurrency;
	key->weight = (uint16_t)limits.weight;
	if (bucket_set_limit(&key->bucket, limits.rate, t->flow->now_ms))
		level_changed(t, key);
	if (key->size > 0)
		chain_append(&fq->recent, &key->recent);
}

void key_refresh(struct tasks *t, struct flow_key *key)
{
	const struct flow_queue *fq = key->queue;
	if (key->version == fq->version)
		return;
	if (key->version < fq->resumed && key->paused_until_ms > t->time_ms) {
		key->paused_until_ms = 0;
		if (tasks_may_write(t, FORMAT_FLOW)) /* the log may have the pause after the record that ended it */
			level_changed(t, key);
	}
	if (key->version < fq->rejoined)
		key_rejoin_passed(t, key);
	look_up_limits(t, key);
}

void key_load(struct tasks *t, struct flow_key *key)
{
	const struct level *level = ids_get(&key->queue->levels, key->hash);
	if (level) {
		const struct rec_flow_level *l = &level->stored;
		key->bucket = (struct rate_bucket){ l->spent, l->at_ms, { l->rate, l->period_ms, l->burst } };
		key->paused_until_ms = level_pause_ms(key->queue, level);
	}
	look_up_limits(t, key);
}

static size_t key_bytes(size_t name_size)
{
	return sizeof(struct flow_key) + MAX_OF(name_size, (size_t)NAME_ROOM_MIN);
}

static struct flow_key *take_spare(struct flow *f)
{
	struct flow_key *key = CONTAINER_OF(f->spares.last, struct flow_key, recent);
	chain_leave(&key->recent);
	f->spare_count--;
	return key;
}

/* Keys come and go by the thousand, which malloc is slow at. Some are kept for reuse, but never more than are in use. */
static void key_release(struct tasks *t, struct flow_key *key)
{
	struct flow *f = t->flow;
	f->key_count--;
	if (key->size <= NAME_ROOM_MIN && f->spare_count < SPARES_MAX) {
		chain_append(&f->spares, &key->recent);
		f->spare_count++;
	} else {
		(void)mem_resize(t, key, key_bytes(key->size), 0);
	}
	while (f->spare_count > f->key_count)
		(void)mem_resize(t, take_spare(f), key_bytes(0), 0);
}

struct flow_key *key_new(struct tasks *t, struct flow_queue *fq, struct span name, uint64_t hash)
{
	bool reuse = name.len <= NAME_ROOM_MIN && t->flow->spares.last;
	struct flow_key *key = reuse ? memset(take_spare(t->flow), 0, sizeof *key) : flow_object(t, key_bytes(name.len));
	t->flow->key_count++;
	key->queue = fq;
	key->hash = hash;
	key->held = GATES;
	key->size = (uint8_t)name.len;
	if (name.len > 0) {
		memcpy(key->name, name.data, name.len);
		map64_add(&fq->keys, hash, (uintptr_t)key, &t->memory);
		flow_count_units(t, fq, KEY_UNITS);
	}
	key_load(t, key);
	return key;
}

struct flow_key *key_get(struct tasks *t, struct flow_queue *fq, struct span name)
{
	uint64_t hash = name.len > 0 ? key_hash(t, fq, name) : QUEUE_HASH;
	prefetch_slot(&fq->levels, hash); /* for key_load */
	struct flow_key *key = key_by_hash(fq, hash);
	return key ? key : key_new(t, fq, name, hash);
}

/* Keeps the queue's clocks of the time lost to each gate. */
static void set_held(struct flow_key *key, enum flow_gate gate, uint64_t now_ms)
{
	struct flow_queue *fq = key->queue;
	if (key->held == gate)
		return;
	if (key->held != GATES && --fq->held[key->held].keys == 0)
		fq->held[key->held].total_ms += now_ms - fq->held[key->held].since_ms;
	if (gate != GATES && fq->held[gate].keys++ == 0)
		fq->held[gate].since_ms = now_ms;
	key->held = (uint8_t)gate;
}

static void set_timer(struct tasks *t, struct flow_key *key, uint64_t due_ms)
{
	if (due_ms == NEVER)
		flow_heap_remove(t, &t->flow->timers, key->timer);
	else
		flow_heap_set(t, &t->flow->timers, (struct flow_heap_item){ due_ms, 0, &key->timer });
}

void key_free(struct tasks *t, struct flow_key *key)
{
	for (struct key_lane *kl; (kl = key->lanes) != NULL; key_lane_free(t, kl))
		key->lanes = kl->next;
	set_held(key, GATES, t->flow->now_ms);
	set_timer(t, key, NEVER);
	chain_leave(&key->recent);
	chain_leave(&key->unlogged);
	chain_leave(&key->borrowing);
	flow_heap_free(t, &key->borrowers);
	fifo_free(t, &key->woken);
	if (key->size > 0) {
		flow_map_remove(t, &key->queue->keys, key->hash);
		flow_count_units(t, key->queue, -KEY_UNITS);
	}
	key_release(t, key);
}

/* For the limits of the queue itself. Returns when to look again. */
static uint64_t update_queue(struct tasks *t, struct flow_key *all, uint64_t now_ms)
{
	struct flow_queue *fq = all->queue;
	uint64_t due_ms = NEVER, tokens_ms = bucket_ready_ms(&all->bucket, MAX_OF(fq->saving_cost, 1u));
	enum flow_gate gate = GATES, before = (enum flow_gate)all->held;
	if (tokens_ms <= now_ms)
		fq->saving_cost = 0;
	if (fq->queue->ready == 0) {
		gate = GATES;
	} else if (all->paused_until_ms > now_ms) {
		gate = GATE_PAUSE;
		due_ms = all->paused_until_ms;
	} else if (tokens_ms > now_ms) {
		gate = GATE_RATE;
		due_ms = tokens_ms;
	} else if (key_room(all, 0) == 0) {
		gate = GATE_CONCURRENCY;
		due_ms = fq->queue->leased > all->running ? now_ms + POLL_MS : NEVER;
	}
	set_held(all, gate, now_ms);
	if (before != GATES && before != gate)
		flow_wake(t, fq, TASKS_ANY_SLOT);
	return due_ms;
}

/* Frees the lanes that are no longer needed. Returns when the next one can go. */
static uint64_t drop_idle_lanes(struct tasks *t, struct flow_key *key, uint64_t now_ms)
{
	uint64_t due_ms = NEVER;
	for (struct key_lane **at = &key->lanes, *kl; (kl = *at) != NULL;) {
		bool idle = kl->lane.count == 0 && kl->usage.running == 0;
		if (idle && kl->keep_ms <= now_ms) {
			*at = kl->next;
			key_lane_free(t, kl);
			continue;
		}
		due_ms = idle ? MIN_OF(due_ms, kl->keep_ms) : due_ms;
		at = &kl->next;
	}
	return due_ms;
}

static void set_startable(struct key_lane *kl, uint32_t count, uint32_t alone)
{
	kl->of->alone += (uint64_t)alone - kl->alone;
	kl->alone = alone;
	kl->of->startable += (uint64_t)count - kl->startable;
	kl->key->queue->keyed_startable += (uint64_t)count - kl->startable;
	kl->startable = count;
}

/* The highest cost among the next tasks of this lane and those after it that have the same priority. */
static uint32_t highest_cost(const struct key_lane *from)
{
	uint32_t cost = 1;
	for (const struct key_lane *kl = from; kl && kl->of->priority == from->of->priority; kl = kl->next)
		cost = kl->lane.count > 0 ? MAX_OF(cost, kl->cost) : cost;
	return cost;
}

/* Opens and closes the key's lanes. A lane waits until the bucket could pay for the next task of every lane of its priority or above, so
 * that cheap tasks cannot starve an expensive one. Returns when to look again. */
static uint64_t update_lanes(struct tasks *t, struct flow_key *key, uint64_t now_ms)
{
	struct rate_bucket bucket = key->bucket; /* after the tasks that are counted as startable */
	uint64_t due_ms = NEVER, notice_ms = NEVER, tokens_ms = 0;
	uint32_t whole_room = key_room(key, 0), room = whole_room, priority = UINT32_MAX;
	enum flow_gate closed = key->paused_until_ms > now_ms ? GATE_KEY_PAUSE : room == 0 ? GATE_KEY_CONCURRENCY : GATES, held = GATES;
	for (struct key_lane *kl = key->lanes; kl; kl = kl->next) {
		if (kl->of->priority != priority)
			tokens_ms = MAX_OF(tokens_ms, bucket_ready_ms(&key->bucket, highest_cost(kl)));
		priority = kl->of->priority;
		enum flow_gate gate = closed == GATES && tokens_ms > now_ms ? GATE_KEY_RATE : closed;
		bool waits = kl->lane.count > 0, open = waits && gate == GATES;
		uint32_t wanted = open ? (uint32_t)MIN_OF(kl->lane.count, (uint64_t)room) : 0;
		uint32_t startable = open ? MIN_OF(wanted, bucket_affords(&bucket, kl->cost, now_ms)) : 0;
		key_lane_place(t, kl, !open ? NULL : kl->heap ? kl->heap : &kl->of->open);
		uint32_t alone = startable;
		if (open && kl != key->lanes)
			alone = MIN_OF((uint32_t)MIN_OF(kl->lane.count, (uint64_t)whole_room), bucket_affords(&key->bucket, kl->cost, now_ms));
		set_startable(kl, startable, alone);
		uint64_t opens_ms = MAX_OF(key->paused_until_ms, tokens_ms);
		key_lane_count(kl, open || kl->usage.running > 0, waits && !open && opens_ms <= now_ms + NOTICE_MS);
		if (waits && opens_ms > now_ms + NOTICE_MS)
			notice_ms = MIN_OF(notice_ms, opens_ms - NOTICE_MS);
		room -= startable;
		bucket_spend(&bucket, (uint64_t)startable * kl->cost, now_ms);
		if (waits && !open)
			held = gate;
		if (waits && gate == GATE_KEY_RATE)
			due_ms = MIN_OF(due_ms, tokens_ms);
		else if (startable < wanted && bucket_full_ms(&key->bucket) > now_ms)
			due_ms = MIN_OF(due_ms, now_ms + RECOUNT_MS);
	}
	set_held(key, held, now_ms);
	return MIN_OF(closed == GATE_KEY_PAUSE ? key->paused_until_ms : due_ms, notice_ms);
}

void key_update(struct tasks *t, struct flow_key *key)
{
	uint64_t now_ms = t->flow->now_ms, due_ms = NEVER, next_ms;
	key_refresh(t, key);
	if (key->size > 0) {
		due_ms = drop_idle_lanes(t, key, now_ms);
		if (!key->lanes && key->paused_until_ms <= now_ms && !key->unlogged.in && key->unapplied == 0) {
			key_free(t, key);
			return;
		}
	}
	next_ms = key->size > 0 ? update_lanes(t, key, now_ms) : update_queue(t, key, now_ms);
	due_ms = MIN_OF(due_ms, next_ms);
	next_ms = key->borrowers.count > 0 ? borrowers_update(t, key) : NEVER;
	set_timer(t, key, MIN_OF(due_ms, next_ms));
}
