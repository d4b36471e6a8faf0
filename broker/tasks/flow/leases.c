/* broker/tasks/flow/leases.c: counts leases, spends tokens, and charges worker time. Every lease begins in tasks_lease, tasks_claim or
 * limbo_enter and ends in view_leave, and these are the only callers.
 *
 * A lease is `unattended` while its worker has no connection. Nobody knows yet whether it runs, so its time does not count. If the worker
 * returns with it, it has run all along. Otherwise it is charged up to the moment at which the worker was last heard. */
#include "state.h"

enum { KEEP_FROM_MS = 100, KEEP_MAX_MS = 10000 }; /* see key_lane.keep_ms */
enum { MANY_KEYS = 256 };
enum { OUTLIER_MS = 1000, OUTLIER_FACTOR = 4 }; /* new keys do not wait for the others to catch up with one unusually slow task */

static double virtual_time(const struct flow_lane *lane) { return MAX_OF(lane->floor, lane->entry); }

/* The lane's keys have caught up with the borrowers as far as its virtual time has moved. Each lane counts by its part of the keys. */
static void reduce_lead(struct flow_queue *fq, const struct flow_lane *lane, double before)
{
	if (fq->borrowers_lead > 0)
		fq->borrowers_lead = MAX_OF(fq->borrowers_lead - (virtual_time(lane) - before) * (lane->open_lanes + 1) / (fq->open_lanes + 1), 0.0);
}

static void count_leases(struct tasks *t, struct flow_queue *fq, struct flow_lane *lane, struct key_lane *kl, struct starts starts,
			 struct meter m)
{
	struct flow_account *account = flow_account_get(t, fq, lane->slot, lane->priority);
	usage_start(&account->usage, flow_account_weight(fq, lane->slot), &fq->floors[lane->priority], starts, m);
	usage_start(&lane->usage, 1, &account->floor, starts, m);
	double before = virtual_time(lane);
	usage_start(kl ? &kl->usage : &lane->keyless, kl ? kl->key->weight : 1, &lane->floor, starts, m);
	reduce_lead(fq, lane, before);
	fq->all->running += starts.count;
	if (kl)
		kl->key->running += starts.count;
}

/* The key has been charged for its last task: see flow_lane.entry. The floor has moved on while the task ran, so the key's own usage is
 * the limit. */
static void key_leaves(struct key_lane *kl, double charge)
{
	struct flow_lane *lane = kl->of;
	double share = charge / (double)(lane->active_weight + (lane->keyless.running > 0) + (kl->active_weight == 0));
	double before = virtual_time(lane);
	lane->entry = MAX_OF(lane->entry, MIN_OF(before + share, kl->usage.used));
	reduce_lead(kl->key->queue, lane, before);
}

static void charge_borrowers(struct flow_queue *fq, double charge) { fq->borrowers_lead += charge / MAX_OF(fq->borrowing_keys, 1u); }

static uint32_t count_keys(const struct chain *keys)
{
	uint32_t count = 0;
	for (const struct chain_node *n = keys->first; n && count < BORROWING_KEYS_MAX; n = n->next)
		count++;
	return count;
}

static void borrowers_start(struct tasks *t, struct flow_key *key, uint64_t first, uint32_t count)
{
	struct flow_queue *fq = key->queue;
	for (uint64_t task = first; task < first + count; task++)
		hot_find(t, task)->borrows = true;
	fq->borrowing_keys = count_keys(&fq->borrowing_full) + count_keys(&fq->borrowing_free);
	if (key->borrowing.in) /* to the back */
		chain_append(key->borrowing.in, &key->borrowing);
}

static void spend(struct tasks *t, struct flow_key *key, uint64_t tokens)
{
	if (key->bucket.limit.rate == 0)
		return;
	bucket_spend(&key->bucket, tokens, t->flow->now_ms);
	level_changed(t, key);
}

/* Saves looking up the task's key again when its lease ends, which is slow once the keys do not fit the processor's cache. A lane lasts as
 * long as it has a lease, and every lease is noted, so an entry with the number of a leased task is valid. */
static void note_leases(struct tasks *t, struct key_lane *kl, uint64_t first, uint32_t count)
{
	struct flow *f = t->flow;
	if (!f->leases && f->key_count >= MANY_KEYS)
		f->leases = flow_object(t, RECENT_LEASES * sizeof *f->leases);
	for (uint64_t task = first; f->leases && task < first + count; task++)
		f->leases[task % RECENT_LEASES] = (struct recent_lease){ task, kl };
}

/* Behind the key's other lanes of its priority: see share_limit. */
static void move_to_back(struct key_lane *kl)
{
	struct key_lane **at = &kl->key->lanes;
	while (*at != kl)
		at = &(*at)->next;
	for (*at = kl->next; *at && (*at)->of->priority == kl->of->priority;)
		at = &(*at)->next;
	kl->next = *at;
	*at = kl;
}

void flow_leased(struct tasks *t, struct queue *q, uint32_t count, uint64_t now_ms)
{
	struct flow_queue *fq = q->flow;
	uint32_t slot = t->peeked.slot, priority = t->peeked.priority;
	uint64_t first = t->peeked.first, tokens = (uint64_t)count * task_flow(t, first).cost;
	struct key_lane *kl = key_lane_from(t->peeked.lane);
	if (t->peeked.returned && hot_find(t, first)->suspended)
		tokens = 0;
	(void)flow_clock(t, now_ms);
	if (!kl) /* it may be a side lane */
		kl = key_lane_get(t, fq, slot, priority, first);
	if (fair_by_key(fq))
		scarcity_observe(&fq->scarcity, &fq->all->bucket, q->ready > 0, now_ms);
	const struct meter m = meter_of(fq, now_ms);
	count_leases(t, fq, kl ? kl->of : flow_lane_get(t, fq, slot, priority), kl, (struct starts){ count, tokens, !t->peeked.out_of_turn }, m);
	if (t->peeked.borrows) {
		borrowers_start(t, kl ? kl->key : fq->all, first, count);
		charge_borrowers(fq, m.token_ms > 0 ? (double)tokens * m.token_ms : count);
	}
	spend(t, fq->all, tokens);
	if (kl) {
		note_leases(t, kl, first, count);
		if (kl->next && fair_by_key(fq))
			move_to_back(kl);
		spend(t, kl->key, tokens);
		key_lane_changed(t, kl, -(int64_t)count, 0);
		if (m.token_ms > 0 && kl->lane.count == 0)
			key_leaves(kl, (double)tokens * m.token_ms);
		key_update(t, kl->key);
		chain_append(&fq->recent, &kl->key->recent);
	} else {
		lane_uncount(q->slots[slot].lanes[priority], count);
	}
	key_update(t, fq->all);
	for (uint32_t i = 0; t->flow->parents.count > 0 && i < count; i++)
		parent_review(t, first + i);
}

struct key_lane *lane_of_lease(struct tasks *t, struct flow_queue *fq, const struct hot *h)
{
	const struct recent_lease *noted = t->flow->leases ? &t->flow->leases[h->task % RECENT_LEASES] : NULL;
	return noted && noted->task == h->task ? noted->lane : key_lane_get(t, fq, h->lease_mark & MARK_SLOT, class_priority(h->class), h->task);
}

static struct flow_queue *flow_of(const struct tasks *t, const struct hot *h) { return t->queues[class_queue(h->class) - 1]->flow; }

static uint64_t working_since(const struct tasks *t, const struct hot *h)
{
	return h->leased_ms ? h->leased_ms + h->started_after - 1 : t->flow->restored_ms;
}

static void count_working(struct tasks *t, struct flow_queue *fq, struct hot *h)
{
	uint32_t slot = h->lease_mark & MARK_SLOT, priority = class_priority(h->class);
	struct key_lane *kl = lane_of_lease(t, fq, h);
	struct flow_lane *lane = flow_lane_get(t, fq, slot, priority);
	h->lease_mark |= MARK_WORKING;
	usage_work(&flow_account_get(t, fq, slot, priority)->usage, working_since(t, h));
	usage_work(&lane->usage, working_since(t, h));
	usage_work(kl ? &kl->usage : &lane->keyless, working_since(t, h));
}

void flow_lease_started(struct tasks *t, struct hot *h)
{
	if (h->state == TASK_STARTED && h->started_after && !h->settling && (h->lease_mark & (MARK_COUNTED | MARK_WORKING)) == MARK_COUNTED)
		count_working(t, flow_of(t, h), h);
}

void flow_lease_restored(struct tasks *t, struct queue *q, struct hot *h, uint64_t now_ms)
{
	uint32_t slot = h->lease_mark & MARK_SLOT, priority = class_priority(h->class);
	(void)flow_clock(t, now_ms);
	if (t->flow->restored_ms == 0)
		t->flow->restored_ms = now_ms;
	struct key_lane *kl = key_lane_get(t, q->flow, slot, priority, h->task);
	h->lease_mark |= MARK_COUNTED;
	count_leases(t, q->flow, flow_lane_get(t, q->flow, slot, priority), kl, (struct starts){ 1, 0, true },
		     meter_of(q->flow, t->flow->restored_ms));
	if (kl)
		note_leases(t, kl, h->task, 1);

	h->unattended = h->place == PLACE_LIMBO;
	if (!h->unattended)
		count_working(t, q->flow, h);
	if (kl)
		key_update(t, kl->key);
}

static void uncount_working(struct tasks *t, struct flow_queue *fq, struct hot *h)
{
	const uint32_t slot = h->lease_mark & MARK_SLOT, priority = class_priority(h->class);
	struct key_lane *kl = lane_of_lease(t, fq, h);
	struct flow_lane *lane = flow_lane_get(t, fq, slot, priority);

	h->lease_mark &= ~(uint32_t)MARK_WORKING;
	usage_rest(&flow_account_get(t, fq, slot, priority)->usage, working_since(t, h));
	usage_rest(&lane->usage, working_since(t, h));
	usage_rest(kl ? &kl->usage : &lane->keyless, working_since(t, h));
	if (kl)
		key_update(t, kl->key);
}

void flow_holder_away(struct tasks *t, struct holder *holder, uint64_t heard_ms)
{
	holder->away_ms = heard_ms;
	for (struct hot *h = holder->held.first; t->flow && h; h = h->next) {
		if (h->settling || !(h->lease_mark & MARK_WORKING))
			continue;

		h->unattended = true;
		uncount_working(t, flow_of(t, h), h);
	}
}

void flow_holder_back(struct tasks *t, struct holder *holder)
{
	for (struct hot *h = holder->held.first; t->flow && h; h = h->next) {
		const bool has_run = h->unattended && h->state == TASK_STARTED;
		h->unattended = false;
		if (has_run && !(h->lease_mark & MARK_WORKING))
			count_working(t, flow_of(t, h), h);
	}
}

void flow_lease_abandoned(struct tasks *t, const struct hot *h)
{
	struct flow_queue *fq = flow_of(t, h);
	const uint32_t slot = h->lease_mark & MARK_SLOT, priority = class_priority(h->class);
	struct key_lane *kl = lane_of_lease(t, fq, h);
	struct flow_lane *lane = flow_lane_get(t, fq, slot, priority);

	const uint64_t worked = ms_between(working_since(t, h), h->holder->away_ms);
	const struct meter m = meter_of(fq, t->flow->now_ms);
	usage_charge(&flow_account_get(t, fq, slot, priority)->usage, flow_account_weight(fq, slot), worked, m);
	usage_charge(&lane->usage, 1, worked, m);
	usage_charge(kl ? &kl->usage : &lane->keyless, kl ? kl->key->weight : 1, worked, m);
}

/* The log may lack the tokens that its delivery has spent, so it pays again. Its work counts from the Start that its worker repeats. */
void flow_lease_claimed(struct tasks *t, struct queue *q, struct hot *h, uint64_t now_ms)
{
	const uint32_t slot = h->lease_mark & MARK_SLOT, priority = class_priority(h->class);
	(void)flow_clock(t, now_ms);
	struct key_lane *kl = key_lane_get(t, q->flow, slot, priority, h->task);
	h->lease_mark |= MARK_COUNTED;
	count_leases(t, q->flow, flow_lane_get(t, q->flow, slot, priority), kl, (struct starts){ 1, 0, true }, meter_of(q->flow, now_ms));

	const uint64_t tokens = h->suspended ? 0 : task_flow(t, h->task).cost;
	spend(t, q->flow->all, tokens);
	if (kl) {
		spend(t, kl->key, tokens);
		note_leases(t, kl, h->task, 1);
		key_update(t, kl->key);
	}
	key_update(t, q->flow->all);
	parent_review(t, h->task);
}

/* Waiting in a worker's prefetch buffer is not work, and neither is waiting for the commit of the result. */
static uint64_t worked_ms(const struct tasks *t, const struct hot *h, uint64_t leased_ms)
{
	if (h->unattended || (h->leased_ms && !h->started_after))
		return 0;
	uint64_t start_ms = leased_ms + h->started_after - (h->started_after > 0);
	uint64_t end_ms = h->settling ? t->time_ms : t->flow->now_ms;
	if (h->settling && h->lease_mark & MARK_REPORTED) /* the record has the time of its write, which may have waited for another */
		end_ms -= (end_ms - (h->lease_mark >> MARK_TIME_SHIFT)) % REPORT_TIME_MS;
	return MAX_OF(ms_between(start_ms, end_ms), 1u);
}

static struct key_lane *uncount_lease(struct tasks *t, struct flow_queue *fq, const struct hot *h)
{
	uint32_t slot = h->lease_mark & MARK_SLOT, priority = class_priority(h->class);
	uint64_t leased_ms = h->leased_ms ? h->leased_ms : t->flow->restored_ms, worked = worked_ms(t, h, leased_ms);
	uint64_t started_ms = h->lease_mark & MARK_WORKING ? working_since(t, h) : NEVER;
	struct key_lane *kl = lane_of_lease(t, fq, h);
	struct flow_lane *lane = kl ? kl->of : flow_lane_get(t, fq, slot, priority);
	const struct meter m = meter_of(fq, t->flow->now_ms);
	double usual_ms = MAX_OF(OUTLIER_FACTOR * (double)lane->usage.typical_ms, (double)OUTLIER_MS);
	usage_end(&flow_account_get(t, fq, slot, priority)->usage, flow_account_weight(fq, slot), started_ms, worked, m);
	usage_end(&lane->usage, 1, started_ms, worked, m);
	usage_end(kl ? &kl->usage : &lane->keyless, kl ? kl->key->weight : 1, started_ms, worked, m);
	if (m.token_ms == 0 && worked > 1 && h->borrows && !h->has_lent) /* its start was charged as the first millisecond */
		charge_borrowers(fq, (double)(worked - 1));
	fq->all->running--;
	if (!kl)
		return NULL;
	struct flow_key *key = kl->key;
	key->running--;
	if (m.token_ms == 0 && kl->lane.count == 0 && kl->usage.running == 0)
		key_leaves(kl, MIN_OF((double)worked, usual_ms));
	if (fair_by_key(fq) && worked >= KEEP_FROM_MS)
		kl->keep_ms = t->flow->now_ms + MIN_OF(worked, (uint64_t)KEEP_MAX_MS);
	return kl;
}

void flow_lease_ended(struct tasks *t, struct queue *q, const struct hot *h)
{
	struct flow_queue *fq = q->flow;
	bool lent = h->lease_mark & MARK_LENDS;
	(void)flow_clock(t, t->time_ms);
	struct key_lane *kl = h->lease_mark & MARK_COUNTED ? uncount_lease(t, fq, h) : NULL;
	fq->all->lenders -= lent;
	if (kl) {
		kl->key->lenders -= lent;
		if (kl->key->woken.first)
			woken_place_free(t, kl->key);
		key_update(t, kl->key);
	}
	key_update(t, fq->all);
	/* A borrower or a woken task may fit now, although the queue is still held. */
	if ((fq->all->lenders > 0 && fq->all->concurrency > 0) || woken_any(t, fq))
		flow_wake(t, fq, TASKS_ANY_SLOT);
}
