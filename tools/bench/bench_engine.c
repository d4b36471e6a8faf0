/* tools/bench/bench_engine.c: producers and workers of the benchmarks.
 *
 * Data flow: producer_fill -> broker -> confirmed / task_arrived -> settled -> counters that the main thread watches.
 *
 * Invariants:
 * 1. A task counts as settled once: its bit in `seen` goes from 0 to 1. A second time is a duplicate, and reported.
 *    A payload that is too small for an index is known only by its task's id.
 * 2. The clock stops at the last confirm or settle, not when the threads have noticed.
 * 3. A lane and its actors belong to one thread, until that has been joined. It adds its counts to the totals after each turn.
 * 4. A turn costs nothing for an actor that has nothing to do. */
#include "bench_connect.h"

#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#include "clientlib/client/alarm.h"
#include "clientlib/client/link.h"
#include "tools/cmd/progress.h"

enum { FILL_MAX = 4096, IDLE_MS = 50, FLIGHT_EMPTY = 0, CLOCK_SHARE = 8, CACHE_LINES = 128, ASK_AFTER_MS = 1000 };
enum { GRACE_MAX_NS = 1000000000, GRACE_PERCENT = 5 }; /* by how much the last task of a run with a rate may be late */

/* What we remember of a task between its arrival and the broker's word that it is settled. */
struct flight {
	uint64_t task; /* FLIGHT_EMPTY: free */
	uint64_t due_ns, received_ns, index; /* due_ns 0: the payload does not tell */
	uint32_t open;                       /* unanswered completions: a new leader can deliver a task again before it answers */
	bool settled;
};

struct flights { /* open addressing */
	struct flight *slots;
	uint64_t mask, count;
};

/* A task between submit and confirm. */
struct pending {
	struct actor *actor;
	uint64_t due_ns;
	struct pending *next_free;
};

struct actor {
	_Alignas(CACHE_LINES) struct bench *bench; /* neighbours belong to different threads */
	struct lane *lane;
	struct hlk *client;
	uint32_t entry;      /* what it works on */
	uint64_t next, step; /* the next index to submit; the distance to the one after */
	struct alarm fill;   /* in lane.fills, unless it waits for a confirm or has submitted everything */
	struct pending *pendings, *free_pending;
	struct flights flights;
};

/* In the order in which they are published: a thread that sees all tasks RESOLVED also sees how many were CONFIRMED. */
enum counter { CONFIRMED, RESOLVED, UNSENT, COMPLETED, SETTLED, COUNTERS };

/* A thread. It has the actors first, first + lane_count, and so on, whose clients share one event loop. */
struct lane {
	struct bench *bench;
	uint32_t first;
	pthread_t thread;
	struct alarms fills; /* when its producers submit next, in nanoseconds */
	struct bench_payloads payloads;
	uint32_t credit;     /* of each worker of a drain */
	bool late_acks;
	const struct actor *now_actor; /* for which now_ns was read in this turn */
	uint64_t now_ns, last_ns;
	uint32_t now_uses;
	uint64_t counts[COUNTERS]; /* not yet in bench.totals */
	uint64_t open;             /* unanswered completions */
	uint64_t refused, duplicates, redelivered, repeated, corrupt, disorder;
	struct bench_stamp previous; /* of a drain: the last task's */
	bool unordered;
	struct bench_pause confirms, arrivals;
	enum hlk_confirm level;
	char error[256];
	struct hist confirm, deliver, e2e, settle;
};

struct bench {
	const struct bench_plan *plan;
	struct bench_scope *scope;
	pthread_mutex_t marking; /* for bench_mark */
	uint64_t start_ns, end_ns; /* from end_ns on, nothing more is submitted */
	struct bench_payloads expected;
	char *result; /* of every task */
	_Atomic uint64_t *seen;
	struct hlk_head **heads; /* one for each kind of tasks */
	uint32_t head_count;
	_Atomic bool stop, all_completed, emptied;
	struct bench_clients clients;
	struct actor *actors;
	uint32_t actor_count;
	struct lane *lanes;
	uint32_t lane_count;
	_Atomic uint32_t lanes_running;
	int finished; /* an eventfd: the last lane is through */
	_Atomic uint64_t taken; /* without producers: tasks accepted for settling */
	_Atomic uint64_t totals[COUNTERS];
};

/* The time, at most CLOCK_SHARE callbacks old: a look at the clock costs more than the rest of a callback. */
static uint64_t now_of(struct actor *actor)
{
	struct lane *lane = actor->lane;
	if (lane->now_actor != actor)
		lane->now_uses = 0;
	lane->now_actor = actor;
	if (lane->now_uses++ % CLOCK_SHARE == 0)
		lane->now_ns = clock_ns();
	return lane->now_ns;
}

/* As now_of, but later than `from_ns`, so that no latency is 0 for lack of a look at the clock. */
static uint64_t now_after(struct actor *actor, uint64_t from_ns)
{
	if (now_of(actor) <= from_ns)
		actor->lane->now_ns = clock_ns();
	return actor->lane->now_ns;
}

/* Has the broker answered every task that will be submitted? */
static bool all_resolved(const struct bench *b)
{
	return b->totals[RESOLVED] + b->totals[UNSENT] >= b->plan->count;
}

static size_t seen_bytes(const struct bench_plan *plan)
{
	return (plan->count / 64 + 1) * sizeof(uint64_t);
}

/* Sets a flag that every lane must act on. */
static void announce(struct bench *b, _Atomic bool *flag)
{
	if (atomic_exchange(flag, true))
		return;
	for (uint32_t i = 0; i < b->lane_count; i++)
		hlk_wake(b->actors[i].client);
}

/* ---------------------------------------------------------------- flights */

static void flights_init(struct flights *f, uint64_t room)
{
	f->slots = calloc(room, sizeof *f->slots);
	ENSURE(f->slots != NULL);
	f->mask = room - 1;
}

/* Scattered: consecutive ids as their own hash would make one long run, and flight_remove walks to the end of a run. Eight
 * neighbours stay together, though: they come and go one after the other. */
static uint64_t flight_home(const struct flights *f, uint64_t task)
{
	return (task / 8 * 0x9e3779b97f4a7c15ull >> 20 << 3 | task % 8) & f->mask;
}

/* The slot of the task, or the free one where it belongs: at least half of them are free. */
static struct flight *flight_find(const struct flights *f, uint64_t task)
{
	uint64_t i = flight_home(f, task);
	while (f->slots[i].task != task && f->slots[i].task != FLIGHT_EMPTY)
		i = (i + 1) & f->mask;
	return &f->slots[i];
}

/* Credit comes back when a task is completed, not when that is acknowledged, so what is under way has no fixed bound. */
static void flight_add(struct flights *f, struct flight flight)
{
	if (f->count * 2 >= f->mask) {
		struct flights grown = { .count = f->count };
		flights_init(&grown, (f->mask + 1) * 4);
		for (uint64_t i = 0; i <= f->mask; i++)
			if (f->slots[i].task != FLIGHT_EMPTY)
				*flight_find(&grown, f->slots[i].task) = f->slots[i];
		free(f->slots);
		*f = grown;
	}
	struct flight *slot = flight_find(f, flight.task);
	if (slot->task == FLIGHT_EMPTY) {
		f->count++;
		*slot = flight;
	}
	slot->open++;
}

/* Frees a slot and moves up those that had to step over it. */
static void flight_remove(struct flights *f, struct flight *gone)
{
	uint64_t hole = (uint64_t)(gone - f->slots);
	gone->task = FLIGHT_EMPTY;
	f->count--;
	for (uint64_t i = (hole + 1) & f->mask; f->slots[i].task != FLIGHT_EMPTY; i = (i + 1) & f->mask) {
		uint64_t home = flight_home(f, f->slots[i].task);
		if (((i - home) & f->mask) < ((i - hole) & f->mask))
			continue; /* it sits between its home and itself: the hole is not in its way */
		f->slots[hole] = f->slots[i];
		f->slots[i].task = FLIGHT_EMPTY;
		hole = i;
	}
}

/* ---------------------------------------------------------------- producing */

/* Split, so that neither a long run nor a high rate overflows. */
static uint64_t due_of(const struct bench *b, uint64_t index)
{
	uint64_t rate = b->plan->rate;
	return b->start_ns + index / rate * 1000000000 + index % rate * 1000000000 / rate;
}

/* The grace is a share of the run, so that a broker cannot use it to make up for a rate that is too low. */
static uint64_t end_of_sending(const struct bench *b)
{
	const struct bench_plan *plan = b->plan;
	if (plan->duration_ms == 0)
		return UINT64_MAX;
	if (plan->rate == 0)
		return b->start_ns + plan->duration_ms * 1000000;

	const uint64_t last_due_ns = due_of(b, plan->count - 1);
	return last_due_ns + MIN_OF((last_due_ns - b->start_ns) * GRACE_PERCENT / 100, (uint64_t)GRACE_MAX_NS);
}

static void producer_run(struct actor *actor);

static void confirmed(struct hlk *c, const struct hlk_confirmed *confirmed, void *ctx)
{
	struct pending *pending = ctx;
	struct actor *actor = pending->actor;
	struct lane *lane = actor->lane;
	uint64_t now = now_after(actor, pending->due_ns);
	(void)c;
	bench_pause_note(&lane->confirms, pending->due_ns, now);
	if (confirmed->code == HLK_OK) {
		hist_record(&lane->confirm, now - MIN_OF(now, pending->due_ns));
		lane->level = MAX_OF(lane->level, confirmed->level);
		lane->counts[CONFIRMED]++;
	} else {
		lane->refused++;
		(void)snprintf(lane->error, sizeof lane->error, "%s: %s", hlk_error_name(confirmed->code),
			       confirmed->text && confirmed->text[0] ? confirmed->text : hlk_error_text(confirmed->code));
	}
	pending->next_free = actor->free_pending;
	actor->free_pending = pending;
	lane->last_ns = now;
	lane->counts[RESOLVED]++;
	if (actor->fill.place)
		return;
	if (actor->bench->plan->window == 1 && confirmed->code == HLK_OK && !actor->bench->stop)
		producer_run(actor); /* there is no batch to wait for */
	else
		alarm_set(&lane->fills, &actor->fill, 0);
}

/* The key has the run's id, because the broker still remembers the keys of earlier runs. */
static int submit_next(struct actor *actor, struct hlk_head *head, struct span payload, struct pending *pending)
{
	const struct bench *b = actor->bench;
	if (!b->plan->keyed)
		return hlk_submit(actor->client, head, payload.data, payload.len, confirmed, pending);

	const uint64_t unique[2] = { b->scope->id, bench_mix(actor->next) };
	char key[2 * sizeof unique + 1];
	hex_print((const uint8_t *)unique, sizeof unique, key);
	return hlk_submit_keyed(actor->client, head, key, payload.data, payload.len, confirmed, pending);
}

static void producer_give_up(struct actor *actor)
{
	const uint64_t count = actor->bench->plan->count;
	if (actor->next >= count)
		return;

	actor->lane->counts[UNSENT] += (count - actor->next + actor->step - 1) / actor->step;
	actor->next = count;
}

/* Submits what is due and fits into the window. Returns when the next one is due, 0 where it waits for a confirm. */
static uint64_t producer_fill(struct actor *actor)
{
	struct bench *b = actor->bench;
	uint64_t now = clock_ns();
	const bool has_submitted = actor->next >= actor->step;
	if (now >= b->end_ns && has_submitted)
		producer_give_up(actor);

	for (uint32_t n = 0; actor->next < b->plan->count; n++) {
		uint64_t due = b->plan->rate ? due_of(b, actor->next) : now;
		struct pending *pending = actor->free_pending;
		if (!pending)
			return 0;
		if (due > now || n == FILL_MAX)
			return MAX_OF(due, now);
		*pending = (struct pending){ .actor = actor, .due_ns = due, .next_free = pending->next_free };
		uint64_t kind = b->head_count > 1 ? actor->next / actor->step / MAX_OF(b->plan->stretch, 1u) % b->head_count : 0;
		const struct bench_stamp stamp = { actor->next, due,
						   b->scope->id | (uint16_t)(actor->next % actor->step + kind * actor->step) };
		const struct span payload = bench_payload_make(&actor->lane->payloads, stamp);
		int code = submit_next(actor, b->heads[kind], payload, pending);
		if (code != HLK_OK) {
			if (code != HLK_AGAIN) {
				(void)snprintf(actor->lane->error, sizeof actor->lane->error, "%s: %.200s", hlk_error_name(code),
					       hlk_last_error(actor->client)->text);
				actor->lane->refused++;
				announce(b, &b->stop);
			}
			return 0;
		}
		actor->free_pending = pending->next_free;
		actor->next += actor->step;
	}
	return 0;
}

static void producer_run(struct actor *actor)
{
	uint64_t due_ns = producer_fill(actor);
	if (due_ns != 0)
		alarm_set(&actor->lane->fills, &actor->fill, (int64_t)due_ns);
}

/* ---------------------------------------------------------------- working */

/* A drain knows only the payloads that have a whole stamp. Downloads and flow keys change the order in which tasks arrive. */
static void drained_check(struct lane *lane, const struct hlk_task_info *info, struct bench_stamp stamp)
{
	struct bench *b = lane->bench;
	bool known = stamp.sender >> 48 == BENCH_MAGIC, blob = b->scope->task_blob_above > 0 && info->size > b->scope->task_blob_above;
	lane->unordered |= !known || blob || info->flow_key[0];
	if (!known)
		return;
	lane->corrupt += !bench_payload_has_pattern(&b->expected, info->payload, info->size);
	lane->disorder += stamp.sender == lane->previous.sender && stamp.index <= lane->previous.index && info->attempt <= 1;
	lane->previous = stamp;
	if (b->scope->blob_above > 0 && info->size > b->scope->blob_above) {
		(void)pthread_mutex_lock(&b->marking);
		bench_mark(b->scope, stamp.sender, info->size);
		(void)pthread_mutex_unlock(&b->marking);
	}
}

/* A worker of --count has credit only while something is left to take: what it is sent beyond that it would give back, and
 * would be sent again. */
static void credit_follow(struct lane *lane)
{
	struct bench *b = lane->bench;
	uint32_t credit = atomic_load(&b->taken) < b->plan->count && !b->stop ? b->plan->prefetch : 0;
	if (!b->plan->drain || credit == lane->credit)
		return;
	lane->credit = credit;
	for (uint32_t i = lane->first; i < b->actor_count; i += b->lane_count)
		(void)hlk_serve_credit(b->actors[i].client, b->actors[i].entry, credit);
}

static void task_arrived(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct actor *actor = ctx;
	struct lane *lane = actor->lane;
	struct bench *b = actor->bench;
	const struct hlk_task_info *info = hlk_task_info(task);
	const struct bench_plan *plan = b->plan;
	struct bench_stamp stamp = bench_payload_stamp(info->payload, info->size);
	(void)c;
	if (plan->type && strcmp(info->type, plan->type) != 0) {
		(void)hlk_release(task, 1000); /* somebody else's: not ours to settle */
		return;
	}
	if (plan->drain && atomic_fetch_add(&b->taken, 1) >= plan->count) {
		atomic_fetch_sub(&b->taken, 1);
		(void)hlk_release(task, -1); /* fetched beyond --count: back to where it was, at once */
		credit_follow(lane);
		return;
	}
	if (plan->drain) {
		drained_check(lane, info, stamp);
		stamp.due_ns = 0;
	} else if (stamp.index >= plan->count || !bench_payload_intact(&b->expected, info->payload, info->size)) {
		lane->corrupt++;
		stamp.due_ns = 0;
	}
	uint64_t now = now_after(actor, stamp.due_ns);
	if (plan->drain || stamp.due_ns)
		bench_pause_note(&lane->arrivals, MAX_OF(stamp.due_ns, b->start_ns), now);
	lane->redelivered += info->attempt > 1;
	flight_add(&actor->flights, (struct flight){ .task = info->id, .due_ns = stamp.due_ns, .received_ns = now, .index = stamp.index });
	(void)hlk_complete(task, b->result, plan->result_size);
	lane->open++;
	lane->counts[COMPLETED]++;
}

static void settled_count(struct actor *actor, const struct flight *flight)
{
	struct lane *lane = actor->lane;
	uint64_t now = now_after(actor, flight->received_ns), bit = (uint64_t)1 << (flight->index & 63);
	if (flight->due_ns) {
		if (atomic_fetch_or_explicit(&actor->bench->seen[flight->index / 64], bit, memory_order_relaxed) & bit) {
			lane->duplicates++;
			return;
		}
		hist_record(&lane->deliver, flight->received_ns - MIN_OF(flight->received_ns, flight->due_ns));
		hist_record(&lane->e2e, now - MIN_OF(now, flight->due_ns));
	}
	hist_record(&lane->settle, now - flight->received_ns);
	lane->counts[SETTLED]++;
	lane->last_ns = now;
}

static void settled(struct hlk *c, uint64_t task, uint32_t attempt, int code, void *ctx)
{
	struct actor *actor = ctx;
	struct flight *flight = flight_find(&actor->flights, task);
	(void)c;
	(void)attempt;
	if (flight->task == FLIGHT_EMPTY)
		return; /* a release, or a second answer */
	if (code == HLK_OK && !flight->settled) {
		flight->settled = true;
		settled_count(actor, flight);
	} else {
		actor->lane->repeated++;
		atomic_fetch_sub(&actor->bench->taken, 1); /* it comes again, or has come, to us or to another */
	}
	actor->lane->open--;
	if (--flight->open == 0)
		flight_remove(&actor->flights, flight);
}

/* ---------------------------------------------------------------- lanes */

static void finish_check(struct lane *lane)
{
	struct bench *b = lane->bench;
	const struct bench_plan *plan = b->plan;
	for (int i = 0; i < COUNTERS; i++) {
		if (lane->counts[i] > 0)
			atomic_fetch_add(&b->totals[i], lane->counts[i]);
		lane->counts[i] = 0;
	}
	if (plan->producers > 0 && !all_resolved(b))
		return;
	uint64_t tasks = plan->producers > 0 ? b->totals[CONFIRMED] : plan->count;
	if (plan->workers == 0 || b->totals[SETTLED] >= tasks)
		announce(b, &b->stop);
	else if (plan->late_acks && b->totals[COMPLETED] >= tasks)
		announce(b, &b->all_completed);
}

/* No further task will carry the outstanding acknowledgements, and the clock runs until they have arrived. */
static void lane_request_acks(struct lane *lane)
{
	struct bench *b = lane->bench;
	lane->late_acks = false;
	for (uint32_t i = lane->first; i < b->actor_count; i += b->lane_count)
		hlk_allow_late_acks(b->actors[i].client, false);
}

static void lane_fill(struct lane *lane)
{
	if (lane->fills.count == 0)
		return;
	int64_t before_ns = (int64_t)clock_ns() - 1; /* a producer that is due again at once waits for the next turn */
	for (struct alarm *due; (due = alarms_take(&lane->fills, before_ns));) {
		struct actor *actor = CONTAINER_OF(due, struct actor, fill);
		producer_run(actor);
		(void)link_before_poll(actor->client);
	}
}

/* Until a client has something to do, or a task is due. */
static void lane_wait(struct lane *lane)
{
	struct hlk *client = lane->bench->actors[lane->first].client;
	lane->now_actor = NULL;
	if (lane->fills.count == 0) {
		(void)hlk_run(client, lane->bench->plan->drain ? IDLE_MS : HLK_FOREVER); /* a change of bench.taken wakes no lane */
		return;
	}
	int64_t left_ns = alarms_next(&lane->fills) - (int64_t)clock_ns();
	struct timespec timeout = { left_ns / 1000000000, left_ns % 1000000000 }; /* epoll counts in milliseconds */
	if (left_ns <= 0 || ppoll(&(struct pollfd){ link_before_poll(client), POLLIN, 0 }, 1, &timeout, NULL) > 0)
		(void)hlk_process(client);
}

static void *lane_run(void *ctx)
{
	struct lane *lane = ctx;
	struct bench *b = lane->bench;
	while (!b->stop && !(b->emptied && lane->open == 0)) {
		if (lane->late_acks && (b->all_completed || b->emptied))
			lane_request_acks(lane);
		credit_follow(lane);
		lane_fill(lane);
		if (lane->counts[UNSENT] > 0) /* no answer may be left to end the wait */
			finish_check(lane);
		lane_wait(lane);
		finish_check(lane);
	}
	credit_follow(lane);
	if (atomic_fetch_sub(&b->lanes_running, 1) == 1) {
		uint64_t one = 1;
		ENSURE(write(b->finished, &one, sizeof one) == (ssize_t)sizeof one);
	}
	return NULL;
}

/* ---------------------------------------------------------------- set-up */

/* A head for each kind: with a requirement that only entries of its lane meet, or only different.
 * In a named queue the header lets the clean-up find the run's tasks, and a requirement keeps them from the queue's other workers.
 * The tasks of a backlog are for any worker, and a drain takes all of its lanes. */
static int heads_make(struct bench *b, struct bench_result *result)
{
	const struct bench_plan *plan = b->plan;
	struct hlk_error error;
	const struct hlk_header header = { BENCH_TASK_HEADER, b->scope->name };
	struct hlk_submit_options submit = {
		.type = plan->type, .confirm = plan->confirm, .headers = &header, .header_count = plan->named,
		.retention_ms = plan->retention_ms,
	};
	const char *guard = plan->named && plan->workers > 0 ? "bench == 1" : NULL;
	const char *besides = guard ? " && bench == 1" : plan->named ? " || drain == 1" : "";
	char text[64], key[16], queue[BENCH_NAME];
	b->head_count = MAX_OF(plan->lanes + plan->queues + plan->flow_keys, 1u);
	b->heads = calloc(b->head_count, sizeof(struct hlk_head *));
	ENSURE(b->heads != NULL);
	for (uint32_t i = 0; i < b->head_count; i++) {
		(void)snprintf(text, sizeof text, "lane == %u%s", plan->first_lane + i, besides);
		(void)snprintf(key, sizeof key, "key%u", i);
		submit.flow_key = plan->flow_keys ? key : NULL;
		submit.queue = bench_queue(plan->queue, plan->queues, i, queue);
		submit.correlation = plan->lanes && plan->alike ? text : NULL;
		submit.requirements = plan->lanes && !plan->alike ? text : guard;
		b->heads[i] = hlk_head_new(&submit, &error);
		if (!b->heads[i]) {
			(void)snprintf(result->error, sizeof result->error, "%.200s (%s)", error.text, hlk_error_name(error.code));
			return error.code;
		}
	}
	return HLK_OK;
}

static int entries_make(struct actor *actor)
{
	const struct bench_plan *plan = actor->bench->plan;
	uint32_t count = MAX_OF(plan->entries, 1u), first = (uint32_t)(actor - actor->bench->actors) * count;
	struct hlk_serve_options serve = {
		.type = plan->by_type ? plan->type : NULL, .task = task_arrived, .ctx = actor, .fetch = BENCH_SIZE_MAX
	};
	const char *role = plan->drain ? "drain=1" : plan->named ? "bench=1" : NULL;
	char params[64], queue[BENCH_NAME];
	int code = HLK_OK;
	serve.credit = MAX_OF(plan->prefetch / count, 1u);
	for (uint32_t i = first; i < first + count && code == HLK_OK; i++) {
		(void)snprintf(params, sizeof params, "lane=%u, number=%u%s", i % MAX_OF(plan->lanes, 1u), i, role ? ", bench=1" : "");
		serve.queue = bench_queue(plan->queue, plan->queues, i, queue);
		serve.params = plan->entries ? params : role;
		code = hlk_serve(actor->client, &serve, &actor->entry);
	}
	return code;
}

static int actor_prepare(uint32_t index, struct hlk *client, void *ctx)
{
	struct bench *b = ctx;
	const struct bench_plan *plan = b->plan;
	struct actor *actor = &b->actors[index];
	struct lane *lane = &b->lanes[index % b->lane_count];
	*actor = (struct actor){ .bench = b, .lane = lane, .client = client, .next = index, .step = plan->producers };
	if (index < plan->producers) {
		actor->pendings = calloc(plan->window, sizeof *actor->pendings);
		ENSURE(actor->pendings != NULL);
		for (uint32_t i = 0; i < plan->window; i++) {
			actor->pendings[i].next_free = actor->free_pending;
			actor->free_pending = &actor->pendings[i];
		}
		alarm_set(&lane->fills, &actor->fill, 0);
	}
	if (plan->shared ? index >= plan->workers : index < plan->producers)
		return HLK_OK;
	flights_init(&actor->flights, plan->prefetch > 1 ? 1024 : 4);
	hlk_on_settled(client, settled, actor);
	hlk_allow_late_acks(client, plan->late_acks);
	int code = entries_make(actor);
	return code == HLK_OK && plan->drain ? hlk_serve_credit(client, actor->entry, 0) : code; /* until the clock runs */
}

static void bench_init(struct bench *b, const struct bench_plan *plan)
{
	*b = (struct bench){ .plan = plan, .scope = plan->watch->scope, .marking = PTHREAD_MUTEX_INITIALIZER };
	b->actor_count = plan->shared ? MAX_OF(plan->producers, plan->workers) : plan->producers + plan->workers;
	b->actors = aligned_alloc(CACHE_LINES, b->actor_count * sizeof *b->actors);
	b->finished = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	ENSURE(b->actors != NULL && b->finished >= 0);
	memset(b->actors, 0, b->actor_count * sizeof *b->actors);
	bench_payloads_init(&b->expected, plan->content);
	b->result = malloc(plan->result_size + 1);
	ENSURE(b->result != NULL);
	memset(b->result, 'r', plan->result_size);
	if (plan->producers > 0 && plan->workers > 0) {
		/* A run with a duration uses only the start of it. */
		b->seen = mmap(NULL, seen_bytes(plan), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
		ENSURE(b->seen != MAP_FAILED);
	}
}

static void lanes_make(struct bench *b)
{
	uint32_t threads = b->plan->threads ? b->plan->threads : b->actor_count;
	b->lane_count = MIN_OF(MIN_OF(threads, b->actor_count), (uint32_t)BENCH_THREADS);
	b->lanes = calloc(b->lane_count, sizeof *b->lanes);
	ENSURE(b->lanes != NULL);
	for (uint32_t i = 0; i < b->lane_count; i++) {
		struct lane *lane = &b->lanes[i];
		lane->bench = b;
		lane->first = i;
		lane->late_acks = b->plan->late_acks;
		if (i < b->plan->producers)
			bench_payloads_init(&lane->payloads, b->plan->content);
	}
}

static void bench_free(struct bench *b)
{
	for (uint32_t i = 0; i < b->actor_count; i++) {
		free(b->actors[i].pendings);
		free(b->actors[i].flights.slots);
	}
	for (uint32_t i = 0; i < b->lane_count; i++) {
		free(b->lanes[i].payloads.bytes);
		free(b->lanes[i].fills.at);
	}
	for (uint32_t i = 0; i < b->head_count; i++)
		hlk_head_free(b->heads[i]);
	(void)close(b->finished);
	free(b->heads);
	free(b->lanes);
	free(b->actors);
	free(b->expected.bytes);
	free(b->result);
	if (b->seen)
		(void)munmap((void *)(uintptr_t)b->seen, seen_bytes(b->plan));
}

/* The workers wait for tasks. Does the broker have none, because they were lost or belong to somebody else? Without a failover, a task
 * that was confirmed before its sync may just not be counted yet. */
static bool waits_in_vain(const struct bench *b)
{
	const struct bench_plan *plan = b->plan;
	struct hlk *client = b->scope->cli->client;
	uint64_t queued = 0;
	bool all_stored = all_resolved(b) && (plan->confirm == HLK_CONFIRM_DURABLE || plan->watch->connects >= 2 * plan->watch->clients);
	if (plan->workers == 0 || b->scope->mock || !hlk_connected(client) || !(plan->drain ? plan->until_empty : all_stored))
		return false;
	hlk_set_timeout(client, ASK_AFTER_MS);
	int code = plan->count_queued(plan, 1, &queued);
	hlk_set_timeout(client, plan->timeout_ms);
	return code == HLK_OK && queued == 0;
}

/* The main thread while the lanes run: the progress, signals, and a run in which nothing moves any more. */
static void supervise(struct bench *b)
{
	struct bench_watch *watch = b->plan->watch;
	uint64_t asked_ns = 0;
	struct pollfd fds[2] = { { b->finished, POLLIN, 0 }, { b->scope->stop_fd, POLLIN, 0 } };
	while (poll(fds, watch->interrupted ? 1 : 2, 200) < 0 || !fds[0].revents) {
		const struct bench_progress shown = { "tasks", b->totals[b->plan->workers > 0 ? SETTLED : RESOLVED], b->plan->count };
		if (!bench_goes_on(watch, b->totals[RESOLVED] + b->totals[COMPLETED] + b->totals[SETTLED], shown)) {
			announce(b, &b->stop);
		} else if (!b->emptied && clock_ns() - MAX_OF(watch->moved_ns, asked_ns) > ASK_AFTER_MS * 1000000ull) {
			if (waits_in_vain(b))
				announce(b, &b->emptied);
			asked_ns = clock_ns();
		}
	}
}

static double cpu_seconds(void)
{
	struct rusage usage;
	(void)getrusage(RUSAGE_SELF, &usage);
	return (double)(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) +
	       (double)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) / 1e6;
}

/* A task is missing only if the broker's own count shows that. A task with an unanswered completion may also be queued, so `missing` is a
 * lower bound. */
static void classify_unsettled(const struct bench *b, uint64_t open, struct bench_result *result)
{
	uint64_t queued = 0;
	if (b->plan->watch->interrupted) {
		result->unknown_cause = "the run was interrupted";
	} else if (b->plan->count_queued(b->plan, UINT64_MAX, &queued) != HLK_OK) {
		bool connected = hlk_connected(b->scope->cli->client);
		result->unknown_cause = connected ? "the broker did not report the length of the queue" : "the broker is unreachable";
	} else {
		result->missing = result->confirmed - MIN_OF(result->confirmed, result->settled + open + queued);
		result->unknown_cause = "they are still queued, or their completion was not acknowledged";
	}
	result->unknown = result->confirmed - result->settled - result->missing;
}

static void collect(const struct bench *b, struct bench_result *result)
{
	uint64_t last = b->start_ns, open = 0;
	result->confirmed = b->totals[CONFIRMED];
	result->settled = b->totals[SETTLED];
	result->unsent = b->totals[UNSENT];
	result->emptied = b->emptied;
	result->unordered = b->plan->workers > 1 || b->plan->watch->reconnects > 0;
	for (uint32_t i = 0; i < b->lane_count; i++) {
		const struct lane *lane = &b->lanes[i];
		result->refused += lane->refused;
		result->duplicates += lane->duplicates;
		result->redelivered += lane->redelivered;
		result->corrupt += lane->corrupt;
		result->repeated += lane->repeated;
		result->unordered |= lane->unordered;
		result->pause_ns = MAX_OF(result->pause_ns, MAX_OF(lane->confirms.longest_ns, lane->arrivals.longest_ns));
		open += lane->open;
		result->disorder += lane->disorder;
		result->level = MAX_OF(result->level, lane->level);
		hist_merge(&result->confirm, &lane->confirm);
		hist_merge(&result->deliver, &lane->deliver);
		hist_merge(&result->e2e, &lane->e2e);
		hist_merge(&result->settle, &lane->settle);
		last = MAX_OF(last, lane->last_ns);
		if (lane->error[0])
			(void)snprintf(result->error, sizeof result->error, "%s", lane->error);
	}
	if (b->seen && result->settled < result->confirmed)
		classify_unsettled(b, open, result);
	const uint64_t submitted = b->plan->count - result->unsent;
	if (b->seen && all_resolved(b) && result->settled > submitted) { /* of payloads without an index */
		result->duplicates += result->settled - submitted;
		result->settled = submitted;
	}
	if (result->unordered)
		result->disorder = 0;
	result->seconds = (double)(last - b->start_ns) / 1e9;
}

int bench_run(const struct bench_plan *plan, struct bench_result *result)
{
	struct bench b;
	ENSURE(plan->count > 0);
	bench_init(&b, plan);
	lanes_make(&b);
	b.clients = (struct bench_clients){ .plan = plan, .count = b.actor_count, .loops = b.lane_count, .prepare = actor_prepare, .ctx = &b };
	int code = plan->drain ? HLK_OK : heads_make(&b, result);
	if (code == HLK_OK)
		code = bench_connect(&b.clients, result->error);
	if (code == HLK_OK) {
		bench_watch_start(plan->watch);
		b.lanes_running = b.lane_count;
		result->client_cpu_s = -cpu_seconds();
		b.start_ns = clock_ns();
		b.end_ns = end_of_sending(&b);
		for (uint32_t i = 0; i < b.lane_count; i++)
			ENSURE(pthread_create(&b.lanes[i].thread, NULL, lane_run, &b.lanes[i]) == 0);
		supervise(&b);
		for (uint32_t i = 0; i < b.lane_count; i++)
			(void)pthread_join(b.lanes[i].thread, NULL);
		result->client_cpu_s += cpu_seconds();
		bench_watch_stop(plan->watch);
		collect(&b, result);
	}
	b.stop = true; /* confirms that arrive while the clients close start nothing new */
	bench_disconnect(&b.clients);
	bench_free(&b);
	return code;
}
