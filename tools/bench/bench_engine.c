/* tools/bench/bench_engine.c: producers and workers of the benchmarks.
 *
 * Data flow: producer_fill -> broker -> confirmed / task_arrived -> settled -> counters that the main thread watches.
 *
 * Invariants:
 * 1. A task counts as settled once: its bit in `seen` goes from 0 to 1. A second time is a duplicate, and reported.
 * 2. The clock stops at the last confirm or settle, not when the threads have noticed.
 * 3. A lane and its actors belong to one thread, until that has been joined. It adds its counts to the totals after each turn.
 * 4. A turn costs nothing for an actor that has nothing to do. */
#include "bench_connect.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <time.h>
#include <unistd.h>

#include "clientlib/client/alarm.h"
#include "clientlib/client/link.h"
#include "tools/cmd/progress.h"

enum { FILL_MAX = 4096, PATTERN = 64, IDLE_MS = 50, FLIGHT_EMPTY = 0, CLOCK_SHARE = 8, CACHE_LINES = 128 };

/* What we remember of a task between its arrival and the broker's word that it is settled. */
struct flight {
	uint64_t task; /* FLIGHT_EMPTY: free */
	uint64_t due_ns, received_ns, index;
	bool ours;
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
enum counter { CONFIRMED, RESOLVED, COMPLETED, SETTLED, COUNTERS };

/* A thread. It has the actors first, first + lane_count, and so on, whose clients share one event loop. */
struct lane {
	struct bench *bench;
	uint32_t first;
	pthread_t thread;
	struct alarms fills; /* when its producers submit next, in nanoseconds */
	uint8_t *payload;
	uint32_t credit;     /* of each worker of a drain */
	bool late_acks;
	const struct actor *now_actor; /* for which now_ns was read in this turn */
	uint64_t now_ns, last_ns;
	uint32_t now_uses;
	uint64_t counts[COUNTERS]; /* not yet in bench.totals */
	uint64_t order_run, order_index, refused, duplicates, redelivered, corrupt, foreign, disorder;
	enum hlk_confirm level;
	char error[256];
	struct hist confirm, deliver, e2e, settle;
};

struct bench {
	const struct bench_plan *plan;
	uint64_t run, start_ns;
	uint8_t *pattern;
	_Atomic uint64_t *seen;
	struct hlk_head **heads; /* one for each kind of tasks */
	uint32_t head_count;
	_Atomic bool stop, all_completed;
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

/* The head of every payload; the rest is a slice of the pattern that depends on the index. */
struct bench_header {
	uint64_t run, index, due_ns;
};
_Static_assert(sizeof(struct bench_header) == BENCH_HEADER, "what --size must hold at least");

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
	f->count += slot->task == FLIGHT_EMPTY;
	*slot = flight;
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

static void producer_run(struct actor *actor);

static void confirmed(struct hlk *c, const struct hlk_confirmed *confirmed, void *ctx)
{
	struct pending *pending = ctx;
	struct actor *actor = pending->actor;
	struct lane *lane = actor->lane;
	uint64_t now = now_of(actor);
	(void)c;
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

/* lane.payload is room for a header and the pattern: the header lies over what is in front of the slice, for a moment. */
static int submit_one(struct actor *actor, struct hlk_head *head, struct bench_header header, struct pending *pending)
{
	uint8_t *payload = actor->lane->payload + header.index % PATTERN, covered[sizeof header];
	memcpy(covered, payload, sizeof covered);
	memcpy(payload, &header, sizeof header);
	int code = hlk_submit(actor->client, head, payload, actor->bench->plan->size, confirmed, pending);
	memcpy(payload, covered, sizeof covered);
	return code;
}

/* Submits what is due and fits into the window. Returns when the next one is due, 0 where it waits for a confirm. */
static uint64_t producer_fill(struct actor *actor)
{
	struct bench *b = actor->bench;
	uint64_t now = clock_ns();
	for (uint32_t n = 0; actor->next < b->plan->count; n++) {
		uint64_t due = b->plan->rate ? due_of(b, actor->next) : now;
		struct pending *pending = actor->free_pending;
		if (!pending)
			return 0;
		if (due > now || n == FILL_MAX)
			return MAX_OF(due, now);
		*pending = (struct pending){ .actor = actor, .due_ns = due, .next_free = pending->next_free };
		uint64_t kind = b->head_count > 1 ? actor->next / actor->step / MAX_OF(b->plan->stretch, 1u) % b->head_count : 0;
		int code = submit_one(actor, b->heads[kind], (struct bench_header){ b->run, actor->next, due }, pending);
		if (code != HLK_OK) {
			if (code != HLK_AGAIN) {
				(void)snprintf(actor->lane->error, sizeof actor->lane->error, "submit: %s", hlk_error_name(code));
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

static bool payload_intact(const struct bench *b, const struct bench_header *header, const struct hlk_task_info *info)
{
	return info->size == b->plan->size && header->index < b->plan->count &&
	       memcmp((const uint8_t *)info->payload + sizeof *header, b->pattern + header->index % PATTERN,
		      info->size - sizeof *header) == 0;
}

static void order_check(struct lane *lane, const struct bench_header *header, uint32_t attempt)
{
	if (header->run == lane->order_run && header->index <= lane->order_index && attempt <= 1)
		lane->disorder++;
	lane->order_run = header->run;
	lane->order_index = header->index;
}

/* A worker of --count has credit only while something is left to take: what it is sent beyond that it would give back, and
 * would be sent again. */
static void credit_follow(struct lane *lane)
{
	struct bench *b = lane->bench;
	uint32_t credit = atomic_load(&b->taken) < b->plan->count && !b->stop ? b->plan->prefetch : 0;
	if (!b->plan->foreign || credit == lane->credit)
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
	struct bench_header header = { 0 };
	(void)c;
	if (info->size >= sizeof header)
		memcpy(&header, info->payload, sizeof header);
	bool ours = header.run == b->run;
	if (ours && !payload_intact(b, &header, info))
		lane->corrupt++;
	lane->foreign += !ours;
	lane->redelivered += info->attempt > 1;
	if (b->plan->foreign && b->plan->workers == 1)
		order_check(lane, &header, info->attempt);
	if (!ours && !b->plan->foreign) {
		(void)hlk_release(task, 1000); /* somebody else's: not ours to settle */
		return;
	}
	if (b->plan->foreign && atomic_fetch_add(&b->taken, 1) >= b->plan->count) {
		atomic_fetch_sub(&b->taken, 1);
		(void)hlk_release(task, -1); /* fetched beyond --count: back to where it was, at once */
		credit_follow(lane);
		return;
	}
	flight_add(&actor->flights, (struct flight){ info->id, header.due_ns, now_of(actor), header.index, ours });
	(void)hlk_complete(task, NULL, 0);
	lane->counts[COMPLETED]++;
}

static void settled(struct hlk *c, uint64_t task, uint32_t attempt, int code, void *ctx)
{
	struct actor *actor = ctx;
	struct lane *lane = actor->lane;
	struct bench *b = actor->bench;
	struct flight *flight = flight_find(&actor->flights, task);
	(void)c;
	(void)attempt;
	if (flight->task == FLIGHT_EMPTY)
		return; /* a release, or a second answer */
	if (code == HLK_OK) {
		uint64_t now = now_of(actor);
		uint64_t bit = (uint64_t)1 << (flight->index & 63);
		bool checked = b->seen && flight->ours && flight->index < b->plan->count;
		if (checked && (atomic_fetch_or_explicit(&b->seen[flight->index / 64], bit, memory_order_relaxed) & bit)) {
			lane->duplicates++;
		} else {
			if (flight->ours) {
				hist_record(&lane->deliver, flight->received_ns - MIN_OF(flight->received_ns, flight->due_ns));
				hist_record(&lane->e2e, now - MIN_OF(now, flight->due_ns));
			}
			hist_record(&lane->settle, now - flight->received_ns);
			lane->counts[SETTLED]++;
			lane->last_ns = now;
		}
	} else {
		atomic_fetch_sub(&b->taken, 1); /* it will come again, to us or to another */
	}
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
	if (plan->producers > 0 && b->totals[RESOLVED] < plan->count)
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
		(void)hlk_run(client, lane->bench->plan->foreign ? IDLE_MS : HLK_FOREVER); /* a change of bench.taken wakes no lane */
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
	while (!b->stop) {
		if (lane->late_acks && b->all_completed)
			lane_request_acks(lane);
		credit_follow(lane);
		lane_fill(lane);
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

const char *bench_queue(const struct bench_plan *plan, uint32_t kind, char room[BENCH_NAME])
{
	if (plan->queues == 0)
		return plan->queue;
	(void)snprintf(room, BENCH_NAME, "%s.%u", plan->queue, kind % plan->queues);
	return room;
}

/* A head for each kind: with a requirement that only entries of its lane meet, or only different. */
static int heads_make(struct bench *b, struct bench_result *result)
{
	const struct bench_plan *plan = b->plan;
	struct hlk_error error;
	struct hlk_submit_options submit = { .type = "bench.v1.Task", .confirm = plan->confirm };
	char text[64], key[16], queue[BENCH_NAME];
	b->head_count = MAX_OF(plan->lanes + plan->queues + plan->flow_keys, 1u);
	b->heads = calloc(b->head_count, sizeof(struct hlk_head *));
	ENSURE(b->heads != NULL);
	for (uint32_t i = 0; i < b->head_count; i++) {
		(void)snprintf(text, sizeof text, "lane == %u", plan->first_lane + i);
		(void)snprintf(key, sizeof key, "key%u", i);
		submit.flow_key = plan->flow_keys ? key : NULL;
		submit.queue = bench_queue(plan, i, queue);
		submit.correlation = plan->lanes && plan->alike ? text : NULL;
		submit.requirements = plan->lanes && !plan->alike ? text : NULL;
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
	struct hlk_serve_options serve = { .task = task_arrived, .ctx = actor };
	char params[64], queue[BENCH_NAME];
	int code = HLK_OK;
	serve.credit = MAX_OF(plan->prefetch / count, 1u);
	for (uint32_t i = first; i < first + count && code == HLK_OK; i++) {
		(void)snprintf(params, sizeof params, "lane=%u, number=%u", i % MAX_OF(plan->lanes, 1u), i);
		serve.queue = bench_queue(plan, i, queue);
		serve.params = plan->entries ? params : NULL;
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
	return code == HLK_OK && plan->foreign ? hlk_serve_credit(client, actor->entry, 0) : code; /* until the clock runs */
}

static uint64_t mix(uint64_t x)
{
	x = (x ^ x >> 30) * 0xbf58476d1ce4e5b9ull;
	x = (x ^ x >> 27) * 0x94d049bb133111ebull;
	return x ^ x >> 31;
}

static void bench_init(struct bench *b, const struct bench_plan *plan)
{
	struct timespec wall;
	(void)clock_gettime(CLOCK_REALTIME, &wall);
	*b = (struct bench){ .plan = plan };
	b->run = mix((uint64_t)wall.tv_sec * 1000000000 + (uint64_t)wall.tv_nsec + ((uint64_t)getpid() << 48)) | 1;
	b->actor_count = plan->shared ? MAX_OF(plan->producers, plan->workers) : plan->producers + plan->workers;
	b->actors = aligned_alloc(CACHE_LINES, b->actor_count * sizeof *b->actors);
	b->pattern = malloc(plan->size + PATTERN);
	b->finished = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	ENSURE(b->actors != NULL && b->pattern != NULL && b->finished >= 0);
	memset(b->actors, 0, b->actor_count * sizeof *b->actors);
	for (size_t i = 0; i < plan->size + PATTERN; i++)
		b->pattern[i] = (uint8_t)mix(i + 1);
	if (plan->producers > 0 && plan->workers > 0) {
		b->seen = calloc(plan->count / 64 + 1, sizeof *b->seen);
		ENSURE(b->seen != NULL);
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
		if (i >= b->plan->producers)
			continue;
		lane->payload = calloc(1, b->plan->size + PATTERN);
		ENSURE(lane->payload != NULL);
		memcpy(lane->payload + BENCH_HEADER, b->pattern, b->plan->size + PATTERN - BENCH_HEADER);
	}
}

static void bench_free(struct bench *b)
{
	for (uint32_t i = 0; i < b->actor_count; i++) {
		free(b->actors[i].pendings);
		free(b->actors[i].flights.slots);
	}
	for (uint32_t i = 0; i < b->lane_count; i++) {
		free(b->lanes[i].payload);
		free(b->lanes[i].fills.at);
	}
	for (uint32_t i = 0; i < b->head_count; i++)
		hlk_head_free(b->heads[i]);
	(void)close(b->finished);
	free(b->heads);
	free(b->lanes);
	free(b->actors);
	free(b->pattern);
	free(b->seen);
}

/* The main thread while the lanes run: the progress bar, signals, and a run in which nothing moves any more. */
static void watch(struct bench *b, int signals, struct bench_result *result)
{
	struct progress bar;
	uint64_t before = UINT64_MAX, moved_ns = clock_ns();
	struct pollfd fds[2] = { { b->finished, POLLIN, 0 }, { signals, POLLIN, 0 } };
	progress_begin(&bar, b->plan->workers > 0 ? "settled" : "confirmed", b->plan->count);
	while (!fds[0].revents) {
		(void)poll(fds, 2, 200);
		uint64_t now = clock_ns(), done = b->totals[b->plan->workers > 0 ? SETTLED : RESOLVED];
		uint64_t moving = b->totals[RESOLVED] + b->totals[COMPLETED] + b->totals[SETTLED];
		progress_step(&bar, done);
		if (moving != before)
			moved_ns = now;
		before = moving;
		result->interrupted |= fds[1].revents != 0;
		result->stalled |= now - moved_ns > (uint64_t)b->plan->stall_ms * 1000000;
		if (result->interrupted || result->stalled)
			announce(b, &b->stop);
	}
	progress_end(&bar);
}

static double cpu_seconds(void)
{
	struct rusage usage;
	(void)getrusage(RUSAGE_SELF, &usage);
	return (double)(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) +
	       (double)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) / 1e6;
}

/* A task is missing only if the broker's own count shows that. A completed task may be counted twice, so `missing` is a lower bound. */
static void classify_unsettled(const struct bench *b, struct bench_result *result)
{
	uint64_t queued = 0, completed = b->totals[COMPLETED];
	result->unknown_cause = result->interrupted ? "the run was interrupted" : b->plan->count_queued(b->plan, &queued);
	if (!result->unknown_cause) {
		result->missing = result->confirmed - MIN_OF(result->confirmed, completed + queued);
		result->unknown_cause = "they are still queued, or their completion was not acknowledged";
	}
	result->unknown = result->confirmed - result->settled - result->missing;
}

static void collect(const struct bench *b, struct bench_result *result)
{
	uint64_t last = b->start_ns;
	result->confirmed = b->totals[CONFIRMED];
	result->settled = b->totals[SETTLED];
	result->reconnects = b->clients.sessions - b->actor_count;
	for (uint32_t i = 0; i < b->lane_count; i++) {
		const struct lane *lane = &b->lanes[i];
		result->refused += lane->refused;
		result->duplicates += lane->duplicates;
		result->redelivered += lane->redelivered;
		result->corrupt += lane->corrupt;
		result->foreign += lane->foreign;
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
		classify_unsettled(b, result);
	result->seconds = (double)(last - b->start_ns) / 1e9;
}

int bench_run(const struct bench_plan *plan, struct bench_result *result)
{
	struct bench b;
	sigset_t set;
	ENSURE(plan->size >= BENCH_HEADER && plan->count > 0);
	bench_init(&b, plan);
	lanes_make(&b);
	b.clients = (struct bench_clients){ .plan = plan, .count = b.actor_count, .loops = b.lane_count, .prepare = actor_prepare, .ctx = &b };
	int code = heads_make(&b, result);
	if (code == HLK_OK)
		code = bench_connect(&b.clients, result->error);
	if (code == HLK_OK) {
		const struct broker_cpu before = plan->broker_cpu(plan->ctx);
		(void)sigemptyset(&set);
		(void)sigaddset(&set, SIGINT);
		(void)sigaddset(&set, SIGTERM);
		(void)pthread_sigmask(SIG_BLOCK, &set, NULL); /* before the threads, which inherit it */
		int signals = signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK);
		b.lanes_running = b.lane_count;
		result->client_cpu_s = -cpu_seconds();
		b.start_ns = clock_ns();
		for (uint32_t i = 0; i < b.lane_count; i++)
			ENSURE(pthread_create(&b.lanes[i].thread, NULL, lane_run, &b.lanes[i]) == 0);
		watch(&b, signals, result);
		for (uint32_t i = 0; i < b.lane_count; i++)
			(void)pthread_join(b.lanes[i].thread, NULL);
		result->client_cpu_s += cpu_seconds();
		/* A broker that was restarted meanwhile counts from 0 again. */
		const struct broker_cpu after = plan->broker_cpu(plan->ctx);
		result->broker_cpu.all_s = before.all_s < 0 ? -1 : after.all_s - before.all_s;
		result->broker_cpu.main_thread_s = before.main_thread_s < 0 ? -1 : after.main_thread_s - before.main_thread_s;
		(void)close(signals);
		collect(&b, result);
	}
	bench_disconnect(&b.clients);
	bench_free(&b);
	return code;
}
