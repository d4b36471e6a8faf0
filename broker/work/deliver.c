/* broker/work/deliver.c: which task goes to which worker: entries, credit, selection, DELIVER frames.
 *
 * In the flow: commit -> apply -> DELIVER -> socket.
 *
 * An outlet (outlet.h) is a queue as delivery sees it: it knows what can be handed out to whom.
 *
 * 1. An entry is in a bucket of its group exactly when it is bound, has credit, and its connection has room for output. The entry of a
 *    restricted principal also waits while the types of its queue's tasks are being read, and any entry while it `needs_slot`.
 * 2. A queue is on the runnable list, or parked until a record is read or a task of once.c has left, or has no tasks or no entry
 *    that could take one.
 * 3. A task is leased in the same step in which its DELIVER is put into the buffer of a live connection.
 * 4. The work of a turn is bounded; what is left goes on in the next.
 * 5. The credit of a pool goes to the highest priority in any of its queues. Queues of equal priority take turns.
 * 6. No at-most-once task is leased against the credit of an automatic prefetch, because a crash would lose all that it holds. */
#include "batch.h"
#include "broker/session/intake/intake.h"
#include "broker/directory/directory.h"
#include "broker/history/history.h"
#include "broker/permit/task_sieve.h"
#include "broker/tasks/flow/flow.h"
#include "broker/tasks/loss.h"
#include "broker/typeindex/type_index.h"
#include "claim.h"
#include "companions/companions.h"
#include "join.h"
#include "restricted.h"
#include "wire/base/prefetch.h"
#include "wire/msg/head_again.h"
#include "broker/session/conn_checksum.h"

enum { FRAMES_PER_TURN = 2048, BYTES_PER_TURN = 32 << 20, BROKEN_RETRY_MS = 1000, NO_ROOM_RETRY_MS = 10 };

/* ---- lists ---- */

static void unlink_consumer(struct shard *s, struct consumer *x)
{
	if (x->link)
		outlet_unlink(s->work->outlets[x->queue], x);
}

static void make_runnable(struct shard *s, struct outlet *o)
{
	if (o->listed || o->parked || o->broken_task)
		return;
	o->listed = true;
	o->next = NULL;
	*s->work->runnable_tail = o;
	s->work->runnable_tail = &o->next;
}

static bool needs_types(const struct consumer *x) { return x->group->sieve || x->group->types.text.len > 0; }

/* In a large fleet, a worker's turn comes so seldom that its acknowledgements travel alone and its state has left the caches. So a queue
 * can ask that quick tasks stay with the workers that have just run one (docs/adr/0070). */
static bool goes_first(const struct shard *s, const struct consumer *x)
{
	return x->session->warm && tasks_queue_selection(s->tasks, x->queue) == SELECT_RECENT;
}

/* Puts a bound entry into the bucket of its credit, where it may be in one. */
static void link_consumer(struct shard *s, struct consumer *x)
{
	ENSURE(x->queue > 0);
	unlink_consumer(s, x);
	struct conn *c = x->session->conn;
	if (!x->enrolled && x->able && !claim_enrol(x))
		return;
	if (x->credit == 0 || x->needs_slot || !c || x->session->draining)
		return;
	if (needs_types(x) && tasks_mixed_from(s->tasks, x->queue) != UINT64_MAX && permit_types_pending(x->session))
		return;
	if (conn_full(c)) {
		c->starved = true;
		return;
	}
	outlet_link(s->work->outlets[x->queue], x, goes_first(s, x));
	make_runnable(s, s->work->outlets[x->queue]);
}

static struct outlet *outlet_get(struct shard *s, uint32_t queue)
{
	if (queue >= s->work->outlet_cap) {
		uint32_t cap = MAX_OF(s->work->outlet_cap * 2, queue + 64);
		s->work->outlets = realloc(s->work->outlets, size_mul(cap, sizeof *s->work->outlets));
		ENSURE(s->work->outlets != NULL);
		memset(s->work->outlets + s->work->outlet_cap, 0, (cap - s->work->outlet_cap) * sizeof *s->work->outlets);
		s->work->outlet_cap = cap;
	}
	if (!s->work->outlets[queue])
		s->work->outlets[queue] = outlet_new(s, queue);
	return s->work->outlets[queue];
}

static void outlet_name(struct shard *s, struct outlet *o)
{
	struct queue_info info;
	tasks_queue_info(s->tasks, o->queue, &info);
	free(o->name);
	o->name = zalloc(info.name.len + 1);
	if (info.name.len > 0)
		memcpy(o->name, info.name.data, info.name.len);
	o->name_len = (uint8_t)info.name.len;
}

static void unbind_consumer(struct shard *s, struct consumer *x)
{
	unlink_consumer(s, x);
	if (x->group)
		outlet_leave(s, s->work->outlets[x->queue], x);
	x->queue = 0;
	x->enrolled = x->enrolling = false;
}

/* Who serves an alias serves the queue of its type. */
static struct span queue_name(struct shard *s, const struct consumer *x, struct vnet_name *room)
{
	shard_looks(s, 4);
	return vnet_full(x->session, types_resolve(s->state.types, x->line->service), room);
}

static struct chain *named(struct shard *s, struct span queue)
{
	return &s->work->by_name[bytes_hash(queue, s->sessions.hash_seed) % NAME_BUCKETS];
}

/* An entry finds its queue, or waits until it is created. */
static void bind_consumer(struct shard *s, struct consumer *x)
{
	struct vnet_name room;
	struct span name = queue_name(s, x, &room);
	uint32_t queue = tasks_queue_find(s->tasks, name);
	if (x->named.in != named(s, name))
		chain_append(named(s, name), &x->named);
	if (queue == x->queue)
		return;
	unbind_consumer(s, x);
	x->queue = queue;
	if (x->queue > 0 && !outlet_takes(outlet_get(s, x->queue), x)) {
		shard_note(s, SHARD_ERROR, "deliver", "kinds",
			   "the limit of %d distinct worker registrations is reached: a registration of %s gets no tasks", ENTRY_KINDS_MAX,
			   x->session->client);
		x->queue = 0;
	}
	if (x->queue > 0) {
		struct outlet *o = outlet_get(s, x->queue);
		if (!o->name || !span_eq(span_of(o->name, o->name_len), x->line->service))
			outlet_name(s, o);
		outlet_join(s, o, x);
		link_consumer(s, x);
	}
}

/* For all that share it. The queue that was served last comes last. */
static void credit_set(struct shard *s, struct consumer *x, uint32_t credit)
{
	struct consumer *last = x;
	for (struct consumer *y = x->sibling; y != x; y = y->sibling, shard_looks(s, 1))
		last = y->sent_at > last->sent_at ? y : last;
	x = last;
	do {
		x = x->sibling;
		x->credit = credit;
		if (credit > x->automatic_prefetch)
			x->needs_slot = false;
		if (credit > 0 && !x->able && !x->session->draining)
			outlet_able(x, true);

		/* A pool can have hundreds of entries. Those that stay in their bucket have missed no task, and need no work. */
		const bool stays = x != last && x->link && credit > 0 && outlet_bucket(credit) == x->bucket;
		if (x->queue > 0 && !stays)
			link_consumer(s, x);
	} while (x != last);
}

static struct consumer *consumer_find(const struct session *session, uint32_t entry)
{
	struct consumer *x = session->consumers;
	while (x && x->entry != entry)
		x = x->session_next;
	shard_looks(session->shard, session->consumer_count / 16);
	return x;
}

/* ---- what sessions ask for ---- */

static void consumer_free(struct consumer *x)
{
	struct consumer *before = x;
	while (before->sibling != x)
		before = before->sibling;
	before->sibling = x->sibling;
	chain_leave(&x->named);
	directory_line_drop(x->session->shard->directory, x->line);
	free(x);
}

void deliver_drain(struct shard *s, struct session *session)
{
	for (struct consumer *x = session->consumers; x; x = x->session_next) {
		outlet_able(x, false);
		if (x->queue > 0)
			unlink_consumer(s, x);
	}
}

static bool may_serve_type(const struct consumer *x, struct span queue, struct span type)
{
	const struct session *session = x->session;
	struct type_set types;
	type_set_init(&types, session->shard, x->line->types);
	bool named = type_set_has(&types, session->shard, type);
	type_set_free(&types);
	if (!named)
		return false;
	const struct question q = { session->shard, &session->who, ACCESS_SERVE, span_str(session->vnet), true };
	return (session->always >> ACCESS_SERVE & 1) != 0 || !judge_type_denied(&q, vnet_short(queue), &(struct task_type){ type, type });
}

bool deliver_could(struct shard *s, uint32_t queue, struct span name, struct span requires, struct span type)
{
	shard_looks(s, requires.len ? deliver_workers(s, queue) : 0);
	if (queue > 0)
		return queue < s->work->outlet_cap && s->work->outlets[queue] && outlet_could(s, s->work->outlets[queue], requires, type);
	for (struct chain_node *n = named(s, name)->first; n; n = n->next) {
		const struct consumer *x = CONTAINER_OF(n, struct consumer, named);
		struct vnet_name room;
		if (span_eq(queue_name(s, x, &room), name) && x->able && predicate_holds(requires, x->line->params) &&
		    may_serve_type(x, name, type))
			return true;
	}
	return false;
}

void deliver_withdraw(struct shard *s, struct session *session)
{
	while (session->consumers) {
		struct consumer *x = session->consumers;
		session->consumers = x->session_next;
		unbind_consumer(s, x);
		ENSURE(s->counters.consumers > 0);
		s->counters.consumers--;
		consumer_free(x);
	}
	session->consumer_count = 0;
}

void deliver_withdraw_one(struct shard *s, struct session *session, uint32_t entry)
{
	struct consumer **at = &session->consumers;
	while (*at && (*at)->entry != entry)
		at = &(*at)->session_next;
	struct consumer *x = *at;
	if (!x)
		return;
	*at = x->session_next;
	unbind_consumer(s, x);
	s->counters.consumers--;
	session->consumer_count--;
	consumer_free(x);
}

bool deliver_room(const struct session *session, uint32_t entries)
{
	return entries <= session->consumer_count + tenant_room(session->tenant, STOCK_ENTRY_KINDS, ENTRY_KINDS_MAX);
}

/* *on_the_way: tasks that were sent to this entry, and that its client had not seen when it said this. */
static struct consumer *consumer_new(struct session *session, const struct wire_entry *e, struct dir_line *line, uint64_t *on_the_way)
{
	const struct consumer *old = consumer_find(session, e->id);
	struct consumer *x = zalloc(sizeof *x);
	ENSURE(line->id == e->id);
	x->line = line;
	line->refs++;
	x->session = session;
	x->sibling = x;
	x->entry = e->id;
	x->credit = e->credit;
	x->batch = e->batch > 1 ? (uint16_t)MIN_OF(e->batch, (uint32_t)UINT16_MAX) : 0;
	x->awaits_start = e->awaits_start;
	x->code_version = e->code_version;
	x->sent = MAX_OF(old ? old->sent : 0, e->next ? e->next - 1 : 0);
	x->sent_at = old ? old->sent_at : 0;
	x->once_end = old ? old->once_end : 0;
	x->able = !session->draining && session->holder && tasks_holder_leases(session->holder) > 0;
	*on_the_way = e->next ? x->sent - (e->next - 1) : 0;
	return x;
}

void deliver_serve(struct session *session, const struct msg_serve *m)
{
	struct shard *s = session->conn->s;
	struct consumer *made[LIMIT_SESSION_ENTRIES], **tail = &session->consumers;
	bool leads[LIMIT_SESSION_ENTRIES];
	const struct dir_entry *declared = session->entries; /* in the same order */
	for (uint32_t i = 0; i < m->count; i++, declared = declared->session_next) {
		uint64_t on_the_way;
		uint32_t first = m->entries[i].pool ? 0 : i;
		while (m->entries[first].pool != m->entries[i].pool)
			first++;
		made[i] = consumer_new(session, &m->entries[i], declared->line, &on_the_way);
		made[i]->automatic_prefetch = m->entries[first].automatic_prefetch;
		made[i]->sibling = made[first]->sibling;
		made[first]->sibling = made[i];
		made[first]->credit -= (uint32_t)MIN_OF(made[first]->credit, on_the_way);
		leads[i] = first == i;
	}
	deliver_withdraw(s, session);
	for (uint32_t i = 0; i < m->count; i++) {
		if (leads[i])
			credit_set(s, made[i], made[i]->credit);
		*tail = made[i];
		tail = &made[i]->session_next;
		session->consumer_count++;
		s->counters.consumers++;
		bind_consumer(s, made[i]);
	}
	deliver_judged(session);
}

/* The entry may now take other types of its queue than before. */
static void judge_types_again(struct shard *s, struct consumer *x)
{
	if (!task_sieve_is_for(x->group->sieve, x->session, ACCESS_SERVE)) {
		unbind_consumer(s, x);
		bind_consumer(s, x);
	} else if (needs_types(x) && restricted_applies(s, s->work->outlets[x->queue])) {
		link_consumer(s, x);
	}
}

/* Tasks come from the vnet of the session, wherever an entry is seen. */
void deliver_judged(struct session *session)
{
	for (struct consumer *x = session->consumers, *next; x; x = next) {
		next = x->session_next;
		if (!permit_quiet(session, ACCESS_SERVE, x->line->service))
			deliver_withdraw_one(session->shard, session, x->entry);
		else if (x->group)
			judge_types_again(session->shard, x);
	}
}

void deliver_credit(struct session *session, const struct msg_credit *m)
{
	for (uint32_t i = 0; i < m->count; i++) {
		struct consumer *x = consumer_find(session, m->items[i].entry);
		if (x) /* else a later SERVE took it back */
			credit_set(session->shard, x, MIN_OF(x->credit + m->items[i].credit, (uint32_t)LIMIT_ENTRY_CREDIT));
	}
}

/* NULL if the session has no entry. */
static struct consumer *served_last(const struct session *session)
{
	struct consumer *last = session->consumers;
	for (struct consumer *x = last; x; x = x->session_next)
		last = x->sent_at > last->sent_at ? x : last;
	shard_looks(session->shard, session->consumer_count / 16);
	return last;
}

void deliver_warm(struct session *session)
{
	session->warm = true;

	/* The credit for those tasks may have come before their report. */
	struct consumer *last = served_last(session);
	if (last && last->link && goes_first(session->shard, last))
		link_consumer(session->shard, last);
}

void deliver_refund(struct session *session, uint32_t entry)
{
	struct consumer *x = consumer_find(session, entry);
	if (!x || x->sent == 0)
		return;
	x->sent--;
	credit_set(session->shard, x, x->credit + 1);
	session->shard->more = true;
}

/* The entry that was served last comes last. Otherwise a queue of large payloads would fill the connection each time, before the others. */
void deliver_unblock(struct conn *c)
{
	c->starved = false;
	if (!c->session || !c->session->consumers)
		return;

	struct consumer *const last = served_last(c->session);
	struct consumer *x = last;
	do {
		x = x->session_next ? x->session_next : c->session->consumers;
		if (x->queue > 0 && !x->link)
			link_consumer(c->s, x);
	} while (x != last);
}

/* ---- what the task machine and the log say ---- */

void deliver_ready(struct shard *s, uint32_t queue, uint32_t slot)
{
	struct outlet *o = queue < s->work->outlet_cap ? s->work->outlets[queue] : NULL;
	if (!o)
		return;
	outlet_fresh(o, slot);
	if (o->parked) /* the new task may be more urgent than the one that it waits with */
		o->yielded = (uint8_t)tasks_top_priority(s->tasks, queue);
	if (o->filled)
		make_runnable(s, o);
}

void deliver_slot(struct shard *s, uint32_t queue, uint32_t slot)
{
	struct outlet *o = queue < s->work->outlet_cap ? s->work->outlets[queue] : NULL;
	if (o)
		outlet_slot(s, o, slot);
}

void deliver_settled(struct shard *s, uint64_t task)
{
	for (uint32_t i = 0; s->work->outlets_broken > 0 && i < s->work->outlet_cap; i++) {
		struct outlet *o = s->work->outlets[i];
		if (!o || o->broken_task == 0 || o->broken_task != task)
			continue;
		o->broken_task = 0;
		s->work->outlets_broken--;
		if (o->filled)
			make_runnable(s, o);
	}
}

void deliver_fetched(struct shard *s, uint64_t addr)
{
	struct outlet **at = &s->work->parked;
	while (*at) {
		struct outlet *o = *at;
		if (o->parked_addr != addr && o->parked_addr != 0) {
			at = &o->parked_next;
			continue;
		}
		*at = o->parked_next;
		o->parked = false;
		make_runnable(s, o);
	}
}

uint32_t deliver_workers(const struct shard *s, uint32_t queue)
{
	return queue < s->work->outlet_cap && s->work->outlets[queue] ? s->work->outlets[queue]->consumers : 0;
}

void deliver_rebind(struct shard *s, struct span queue)
{
	struct chain *from = queue.len ? named(s, queue) : s->work->by_name, *to = from + (queue.len ? 1 : NAME_BUCKETS);
	for (; from < to; from++) {
		for (struct chain_node *n = from->first, *next; n; n = next) {
			next = n->next;
			bind_consumer(s, CONTAINER_OF(n, struct consumer, named));
		}
	}
}

/* ---- the work ---- */

static void see_record(struct shard *s, struct outlet *o, const struct submit_record *r, const struct ready_run *run)
{
	if (o->last_addr == run->addr && o->last_item <= run->item) {
		for (uint32_t i = o->last_item; i < run->item; i++)
			o->last_offset += r->sizes[i];
		o->last_item = run->item;
		return;
	}
	history_note_delivery(s->history, run->addr, r);

	const struct head_terms head = task_head_terms(r->head);
	o->last_addr = run->addr;
	o->last_item = run->item;
	o->last_offset = submit_record_offset(r, run->item);
	o->head = (struct head_terms){ .execution_ms = head.execution_ms, .heartbeat_ms = head.heartbeat_ms, .redelivery = head.redelivery };
	o->hot = head.hot.len ? bytes_hash(head.hot, s->sessions.hash_seed) | 1 : 0;
	o->sticky = head.sticky.len ? bytes_hash(head.sticky, 1) | 1 : 0;
}

/* How many of the run fit into one frame; *bytes is their payload. At least one. */
static uint32_t measure(struct shard *s, const struct submit_record *r, const struct ready_run *run, uint32_t max,
			uint64_t *bytes)
{
	const uint32_t *sizes = r->sizes + run->item, attempt = run->attempt; /* copies, which the stores below cannot change */
	const uint64_t first_task = run->first_task;
	struct deliver_item *items = s->work->items;
	uint64_t sum = 0;
	uint32_t count = 0;
	for (; count < max && (sum + sizes[count] <= DELIVER_BYTES_MAX || count == 0); count++) {
		sum += sizes[count];
		items[count] = (struct deliver_item){ first_task + count, attempt, sizes[count] };
	}
	*bytes = sum;
	return count;
}

static bool peek(struct shard *s, struct outlet *o, uint32_t most, struct ready_run *run, bool *unfinished)
{
	const uint64_t preferred = o->batchers ? batch_preferred(s, o) : 0;
	*unfinished = false;
	if (restricted_applies(s, o))
		return restricted_peek(s, o, most, preferred, run, unfinished);
	return outlet_peek(s, o, most, preferred ? &(struct peek_terms){ .preferred = preferred } : NULL, run);
}

static void wait_for_read(struct shard *s, struct outlet *o, uint64_t addr)
{
	o->parked = true;
	o->parked_addr = addr;
	o->parked_next = s->work->parked;
	o->yielded = (uint8_t)tasks_peeked_priority(s->tasks);
	s->work->parked = o;
}

/* Its payloads are not to be had now. True: they never will be, and it is out of the way. */
static bool park(struct shard *s, struct outlet *o, struct ready_run *run, enum err e)
{
	if (e == ERR_AGAIN || e == ERR_RESOURCE_EXHAUSTED) {
		wait_for_read(s, o, e == ERR_AGAIN ? run->addr : 0); /* 0: any read that ends makes room */
		return false;
	}
	bool unfinished;
	ENSURE(peek(s, o, UINT32_MAX, run, &unfinished)); /* with all its neighbours */
	uint32_t aside = e == ERR_IO ? 0 : tasks_set_aside(s->tasks, s->log, run);
	s->counters.deliver_damaged_total++;
	if (o->told_addr != run->addr)
		shard_note(s, SHARD_ERROR, "deliver", "damaged",
			   "queue=%.*s task=%llu segment=%u offset=%llu code=%s tasks=%u: the stored payloads cannot be read; %s",
			   (int)o->name_len, o->name ? o->name : "", (unsigned long long)run->first_task, log_addr_segment(run->addr),
			   (unsigned long long)log_addr_offset(run->addr), err_name(e), run->count,
			   e == ERR_IO ? "deliveries from the queue are suspended and retried every second; restart with --accept-loss to give these tasks up"
				       : "the tasks are dead-lettered");
	o->told_addr = run->addr;
	if (aside > 0) {
		hold_urgent(s); /* tasks of their ordering keys wait for it */
		return true;
	}
	o->broken_task = run->first_task;
	s->work->outlets_broken++;
	s->work->broken_retry_ms = s->clock.now_ms + (e == ERR_IO ? BROKEN_RETRY_MS : NO_ROOM_RETRY_MS);
	return false;
}

void deliver_retry(struct shard *s)
{
	for (struct chain_node *n; (n = s->work->throttles.held.first) != NULL; chain_leave(n))
		make_runnable(s, CONTAINER_OF(n, struct outlet, throttle.held));
	if (s->work->outlets_broken == 0 || s->clock.now_ms < s->work->broken_retry_ms)
		return;
	for (uint32_t i = 0; i < s->work->outlet_cap; i++) {
		struct outlet *o = s->work->outlets[i];
		if (!o || o->broken_task == 0)
			continue;
		o->broken_task = 0;
		if (o->filled)
			make_runnable(s, o);
	}
	s->work->outlets_broken = 0;
}

/* What earlier attempts have yielded; 0 where there is none of it, as for all first attempts. */
static uint32_t yields_of(struct shard *s, const struct ready_run *run, uint32_t count)
{
	uint32_t any = 0;
	for (uint32_t i = 0; run->returned && i < count; i++)
		any |= s->work->yields[i] = tasks_yields_next(s->tasks, run->first_task + i);
	return any ? count : 0;
}

/* The workers behind `x` in its bucket usually get the next tasks. Each comes one level of pointers closer with each call. */
static void prefetch_next(const struct consumer *x)
{
	if (!x->next || !x->next->next || !x->next->next->next)
		return;
	const struct consumer *first = x->next, *second = first->next, *third = second->next;
	prefetch(third->next, sizeof *x);
	prefetch(third->session, offsetof(struct session, who));
	prefetch(second->session->conn, sizeof(struct conn));
	prefetch(second->session->holder, CACHE_LINE);
	prefetch(first->session->conn->traffic, sizeof(struct traffic));
}

/* Has another queue of this entry's pool a task of a higher priority, and a turn still to come? That includes a task that is being read
 * from the disk. A queue whose top tasks cannot be delivered leaves the list or shows its true priority when it yields, so two queues
 * never wait for each other. */
static bool yields_to_pool(struct shard *s, struct outlet *o, const struct consumer *x)
{
	const uint32_t priority = tasks_peeked_priority(s->tasks);
	for (const struct consumer *y = x->sibling; y != x; y = y->sibling) {
		const struct outlet *other = y->link && y->queue != o->queue ? s->work->outlets[y->queue] : NULL;
		if (!other || !(other->listed || other->parked))
			continue;

		const uint32_t rival = other->yields || other->parked ? other->yielded : tasks_top_priority(s->tasks, y->queue);
		if (rival <= priority)
			continue;

		o->yields = true;
		o->yielded = (uint8_t)priority;
		if (other->parked)
			wait_for_read(s, o, other->parked_addr);
		return true;
	}
	return false;
}

/* How many of the `count` ordinary tasks at the front may leave for `x` now. They wait for the at-most-once tasks that were leased when
 * their turn came, but not for more urgent ones that arrive later. A stream of those would hold them back while the worker has slots. */
static uint32_t free_to_leave(const struct shard *s, struct outlet *o, const struct consumer *x, uint64_t first_task, uint32_t count)
{
	if (!once_is_pending(s, x))
		return count;

	const uint64_t left = s->work->committed_left;
	if (o->waiting.count == 0 || o->waiting.first_task != first_task)
		o->waiting = (struct lease_wait){ .end = left + s->work->committed_count, .first_task = first_task, .count = count,
						  .priority = tasks_peeked_priority(s->tasks) };
	return o->waiting.end > left ? 0 : MIN_OF(count, o->waiting.count);
}

/* Takes the entry out of the choice, so that the task goes to another one, or waits. Its whole pool pauses: tasks of another queue would
 * otherwise keep the prefetch full, and the entry would never have a free slot. */
static void wait_for_slot(struct shard *s, struct consumer *x)
{
	struct consumer *y = x;
	do {
		y->needs_slot = true;
		unlink_consumer(s, y);
		shard_looks(s, 1);
		y = y->sibling;
	} while (y != x);
}

/* The buffers have no room for a large task to `x`. Returns true if another entry may take it. */
static bool wait_for_buffers(struct shard *s, struct outlet *o, struct consumer *x)
{
	struct conn *c = x->session->conn;
	if (conn_queued(c) == 0) {
		chain_append(&s->work->throttles.held, &o->throttle.held);
		return false;
	}

	c->starved = true; /* its next send brings the entry back */
	unlink_consumer(s, x);
	return true;
}

/* May later tasks leave with the one that was chosen for `x`, without being looked at one by one? */
static bool takes_companions(const struct shard *s, const struct outlet *o, const struct consumer *x, const struct lease_terms *terms)
{
	return !terms->at_most_once && !o->batchers && !restricted_applies(s, o) && !once_is_pending(s, x);
}

/* A DELIVER for the first `count` of work->items, which are tasks of the record. */
static inline struct msg_deliver delivery_of(struct shard *s, const struct outlet *o, const struct consumer *x,
					     const struct submit_record *r, uint32_t count, uint32_t lease_ms)
{
	return (struct msg_deliver){
		.entry = x->entry, .epoch = s->epoch, .lease_ms = lease_ms, .head = r->head, .principal = r->submitter,
		.queue = vnet_short(span_of(o->name, o->name_len)), .items = s->work->items, .count = count, .yields = s->work->yields,
	};
}

static inline void set_start_terms(struct msg_deliver *m, const struct start_terms *start)
{
	m->start_first = start->first;
	m->await_start = start->awaited;
	m->start_alone = start->alone;
	m->last_attempt = start->last && (start->is_last_retry || !task_head_sender_retries(m->head));
	m->expires_ms = start->expires_ms;
}

/* One frame, and those of its companions. False: nothing can be handed out from this queue now. */
static bool deliver_one(struct shard *s, struct outlet *o, uint64_t *sent_bytes)
{
	struct ready_run run;
	struct log_record record;
	struct submit_record r;
	if (o->parked || o->broken_task || !o->filled)
		return false;
	uint32_t portion = o->linked > 1 ? o->portion : (uint32_t)DELIVER_TASKS_MAX;
	if (s->config.memory_cap > 0)
		portion = throttle_allow(s, &s->work->throttles, &o->throttle, o->queue, portion);
	bool unfinished = false;
	if (portion == 0 || !peek(s, o, MIN_OF(portion, outlet_credit_max(o)), &run, &unfinished))
		return unfinished;
	if (tasks_is_overdue(s->tasks, run.first_task, s->clock.wall_ms)) {
		chain_append(&s->work->throttles.held, &o->throttle.held); /* until the next turn, which its timer asks for */
		return false;
	}
	enum err e = log_fetch(s->log, run.addr, &record);
	if (e == ERR_OK)
		e = run.addr == o->last_addr ? submit_record_reopen(&record, &r) : submit_record_open(&record, &r);
	if (e == ERR_OK)
		run.item = submit_record_item(&r, run.item);
	if (e == ERR_OK && (run.item >= r.count || run.count > r.count - run.item))
		e = ERR_DAMAGED;
	if (e != ERR_OK)
		return park(s, o, &run, e);
	see_record(s, o, &r, &run);
	struct consumer *x = o->batchers ? batch_choose(s, o, r.head, &run) : deliver_choose(s, o, &run);
	struct conn *c = x->session->conn;
	ENSURE(c != NULL && x->credit > 0);
	prefetch_next(x);
	if (conn_full(c)) {
		link_consumer(s, x); /* takes it out until the output has drained */
		return true;
	}

	const bool is_large = r.sizes[run.item] > LIMIT_SMALL_SUBMIT;
	if (is_large && !conn_takes_large_task(c, r.sizes[run.item]))
		return wait_for_buffers(s, o, x);
	if (x->sibling != x && yields_to_pool(s, o, x))
		return false;

	const struct lease_terms terms = lease_terms_of(tasks_queue_settings(s->tasks, o->queue), &o->head, s->config.lease_ms);
	if (!x->enrolled && !terms.at_most_once && !claim_enrol_for_unlogged(x)) {
		unlink_consumer(s, x);
		return true;
	}

	const uint32_t barred_credit = terms.at_most_once ? x->automatic_prefetch : 0;
	if (x->credit <= barred_credit) {
		wait_for_slot(s, x);
		return true;
	}

	const uint32_t credited = MIN_OF(run.count, x->credit - barred_credit);
	const uint32_t allowed = terms.at_most_once ? credited : free_to_leave(s, o, x, run.first_task, credited);
	if (allowed == 0) {
		wait_for_read(s, o, 0); /* once_run wakes the queues that wait for no particular record */
		return false;
	}

	const bool ends_wait = o->waiting.count > 0 && tasks_peeked_priority(s->tasks) <= o->waiting.priority;
	if (ends_wait)
		o->waiting.count = 0; /* these are the waiting tasks, or returned ones that they must follow */

	uint64_t bytes;
	uint32_t count = measure(s, &r, &run, allowed, &bytes);
	const struct span payload = span_sub(r.payload, o->last_offset, bytes);
	bool whole = record.kind == REC_SUBMIT && bytes == r.payload.len && bytes >= LOG_SUMMED_MIN;
	struct msg_deliver m = delivery_of(s, o, x, &r, count, terms.lease_ms);
	m.crc = whole ? log_tail_crc(&record, (uint32_t)bytes) : 0;
	m.crc_known = whole;
	m.yield_count = yields_of(s, &run, count);
	if (terms.at_most_once && !tasks_commit_room(s->log, count)) {
		s->work->log_full = true;
		return false; /* tried again in the next turn */
	}

	struct companions companions __attribute__((uninitialized));
	const uint32_t most = MIN_OF(portion, x->credit);
	companions.count = 0;
	if (r.count == 1 && most > 1 && takes_companions(s, o, x, &terms)) {
		companions_find(s, &record, most - 1, &companions);
		count += companions.count;
		bytes += companions.bytes;
	}

	tasks_lease(s->tasks, s->log, count, session_holder(s, x->session), &terms, s->clock.wall_ms);
	if (terms.at_most_once) {
		once_hold(s, x, s->work->items, count);
	} else {
		const struct start_terms start =
			tasks_start_terms(s->tasks, run.first_task, count, x->session->features, x->awaits_start, s->clock.wall_ms);
		set_start_terms(&m, &start);
		if (run.flow && x->session->features & FEATURE_KEYS)
			join_deliver(s, c, &m, payload);
		else
			conn_put_deliver(c, &m, payload);
		if (companions.count > 0)
			companions_send(c, &companions, &m, start.last);
	}
	if (o->batchers)
		batch_sent(s, run.first_task, count);
	x->sent += count;
	x->sent_at = s->counters.deliver_frames_total + 1;
	x->session->counts.delivered += count;
	x->session->warm = false;
	credit_set(s, x, x->credit - count);
	conn_touch(c);
	if (s->config.memory_cap > 0 || is_large)
		conn_account(c); /* for conns_are_pressed and conns_take_large_output */
	hold_delivered(c);
	intake_leased(c);
	s->counters.delivered_total += terms.at_most_once ? 0 : count; /* once.c counts those when it sends them */
	s->counters.deliver_frames_total += 1 + companions.count;
	*sent_bytes += bytes;
	return true;
}

void deliver_charge_passed(struct consumer *x)
{
	struct session *session = x->session;
	x->sent++;
	x->sent_at = session->shard->counters.deliver_frames_total;
	session->counts.delivered++;
	session->warm = false;
	credit_set(session->shard, x, x->credit - 1);
	hold_delivered(session->conn);
	intake_leased(session->conn);
}

bool deliver_may_pass(const struct session *session, uint32_t entry, uint32_t queue)
{
	const struct consumer *x = consumer_find(session, entry);
	return x && x->queue == queue;
}

void deliver_passed(struct session *session, uint32_t entry, const struct deliver_item *item, const struct submit_record *r,
		    struct span payload)
{
	struct consumer *x = consumer_find(session, entry);
	struct shard *s = session->shard;
	struct conn *c = session->conn;
	const uint32_t lease_ms = lease_duration_ms(tasks_queue_settings(s->tasks, x->queue), s->config.lease_ms);
	const struct start_terms start = tasks_start_terms(s->tasks, item->task, 1, session->features, x->awaits_start, s->clock.wall_ms);
	s->work->items[0] = *item;
	s->work->yields[0] = tasks_yields_next(s->tasks, item->task);

	struct msg_deliver m = delivery_of(s, s->work->outlets[x->queue], x, r, 1, lease_ms);
	m.yield_count = s->work->yields[0] > 0;
	set_start_terms(&m, &start);
	conn_put_deliver(c, &m, payload);
	conn_touch(c);
	conn_account(c);

	s->counters.delivered_total++;
	s->counters.deliver_frames_total++;
}

/* What could not be asked in an earlier turn. What is left of this turn's time is for its own. */
static void ask_on(struct shard *s)
{
	s->work->asks_left = ASKS_PER_TURN;
	while (s->work->asking && s->work->asks_left > 0) {
		struct outlet *o = s->work->asking;
		bool more = outlet_ask(s, o);
		if (o->filled)
			make_runnable(s, o);
		if (more)
			return;
		s->work->asking = o->asking_next;
		o->asks = false;
	}
}

/* What waits is dealt out among those that have credit, instead of filling the first of them. */
static uint32_t portion_each(const struct shard *s, const struct outlet *o)
{
	uint64_t each = flow_startable(s->tasks, o->queue) / o->linked;
	return (uint32_t)MIN_OF(MAX_OF(each, 1u), (uint64_t)DELIVER_TASKS_MAX);
}

bool deliver_run(struct shard *s)
{
	if (s->stop.stage != STOP_NOT)
		return false;
	ask_on(s);
	uint32_t frames = 0;
	uint64_t bytes = 0;
	while (s->work->runnable && frames < FRAMES_PER_TURN && bytes < BYTES_PER_TURN) {
		struct outlet *o = s->work->runnable;
		s->work->runnable = o->next;
		if (!s->work->runnable)
			s->work->runnable_tail = &s->work->runnable;
		uint32_t share = 64; /* then it is another queue's turn */
		bool more = true;
		uint32_t portions_left = 0;
		o->yields = false;
		while (share-- > 0 && more && bytes < BYTES_PER_TURN) {
			/* Once each worker has had its portion, the remainder is dealt out in smaller ones. */
			if (portions_left == 0) {
				o->portion = o->linked > 1 ? portion_each(s, o) : DELIVER_TASKS_MAX;
				portions_left = MAX_OF(o->linked, 1u);
			}
			portions_left--;

			more = deliver_one(s, o, &bytes);
			frames++;
		}
		if (s->work->joined)
			join_flush(s);
		/* Not before: its own deliveries would list it again, and park() takes the same link. */
		o->listed = false;
		if (more || o->yields)
			make_runnable(s, o);
		else if (!o->parked)
			o->waiting.count = 0; /* their slots are gone, and so is their turn */
		if (s->work->log_full) {
			s->work->log_full = false;
			make_runnable(s, o);
			return false; /* work_next_ms asks for another turn */
		}
	}
	return s->work->runnable || s->work->asking;
}

void deliver_free(struct shard *s)
{
	for (uint32_t i = 0; i < s->work->outlet_cap; i++)
		if (s->work->outlets[i])
			outlet_free(s, s->work->outlets[i]);
	free(s->work->outlets);
	free(s->work->batches);
	join_free(s);
}
