/* tests/unit/broker/test_shard_neighbours.c: what a tenant holds costs its neighbour nothing, and what it fills leaves room for the
 * neighbour. Work is counted in looks (broker/session/tenant.h). tests/e2e/neighbours.py measures the same in time. */
#include "tests/unit/access_world.h"

#include "broker/session/session.h"
#include "broker/tasks/life.h"
#include "broker/tasks/topics.h"
#include "broker/records/topics_record.h"

enum { HOARDERS = 10, ENTRIES = 200 };

static struct msg m;
static uint8_t bytes[200000];
static uint64_t number;

/* Without a sleep until the next timer. */
static struct msg *soon(struct client *c, enum frame_kind kind)
{
	world_run(c->w, 10 * SIM_MS);
	return client_expect(c, kind);
}

static void enter(struct client *c, struct world *w, uint8_t id, const char *vnet)
{
	hello_with(c, w, id, "", vnet);
	(void)soon(c, FRAME_WELCOME);
}

static void say(struct client *c, enum frame_kind kind, size_t size)
{
	m.kind = kind;
	client_send(c, &m, 0, span_of(bytes, size));
}

static void call(struct client *c, const char *where)
{
	struct buf head = { 0 };
	static const uint32_t size = 1;
	event_head_encode(&head, &(struct event_head){ .type = span_str("s") });
	m.call = (struct msg_call){ .first = ++number, .deadline_ms = 60000, .wait = true, .service = span_str("s"), .where = span_str(where),
				    .head = buf_span(&head), .sizes = { &size, 1 } };
	say(c, FRAME_CALL, size);
	buf_free(&head);
}

static void publish(struct client *c, uint32_t size)
{
	struct buf head = { 0 };
	static uint32_t sizes[1];
	sizes[0] = size;
	event_head_encode(&head, &(struct event_head){ .type = span_str("s") });
	number++;
	m.publish = (struct msg_publish){ .number = number, .id = { 1, number }, .head = buf_span(&head), .sizes = { sizes, 1 } };
	say(c, FRAME_PUBLISH, size);
	buf_free(&head);
}

static void subscribe(struct client *c, uint32_t id, bool reads)
{
	m.subscribe = (struct msg_subscribe){ .subscription = id, .pattern = span_str("*"), .unlimited = reads, .queue_max = 1 << 20,
					      .queue_bytes = 256 << 20, .overflow = OVERFLOW_DROP_NEWEST };
	say(c, FRAME_SUBSCRIBE, 0);
}

static void declare(struct client *c, const char *params)
{
	m.serve = (struct msg_serve){ .count = ENTRIES };
	for (uint32_t i = 0; i < ENTRIES; i++)
		m.serve.entries[i] = (struct wire_entry){ .id = i + 1, .service = span_str("s"), .params = span_str(params), .credit = 1 };
	say(c, FRAME_SERVE, 0);
}

/* Entries, calls and tasks that fit none of them, watches, bindings, awaited results, keys, queues and unread events. */
static void hoard(struct client *c)
{
	char text[32];
	declare(c, "n=0");
	for (uint32_t i = 1; i <= 400; i++) {
		(void)snprintf(text, sizeof text, "n == %llu", (unsigned long long)number + 1);
		call(c, text);
		client_submit(c, (struct submit_args){ .type = i % 2 ? "s" : text + 5, .producer = number, .first_seq = 1, .count = 1,
						       .want_result = true, .key = text, .requirements = text });
		if (i > 20)
			continue;
		m.watch = (struct msg_watch){ .watch = i, .service = span_str("s"), .where = span_str(text) };
		say(c, FRAME_WATCH, 0);
		m.bind = (struct msg_bind){ .binding = i, .min = 1, .desired = 1, .service = span_str("s"), .where = span_str(text) };
		say(c, FRAME_BIND, 0);
		subscribe(c, i, false);
		publish(c, sizeof bytes);
	}
}

/* A login, an entry, a call, an event, and a task with a key and a result. */
static void ordinary_day(struct world *w, uint8_t id)
{
	struct client c;
	enter(&c, w, id, "shop");
	client_serve(&c, "s", 0);
	call(&c, "");
	static struct answer_item answer;
	answer.call = soon(&c, FRAME_INVOKE)->invoke.items[0].call;
	m.answer = (struct msg_answer){ .items = &answer, .count = 1 };
	say(&c, FRAME_ANSWER, 0);
	assert_int_equal(soon(&c, FRAME_ANSWER)->answer.items[0].code, ERR_OK);
	subscribe(&c, 1, true);
	(void)soon(&c, FRAME_SUBSCRIBED);
	publish(&c, sizeof bytes);
	assert_int_equal(soon(&c, FRAME_EVENTS)->events.sizes.count, 1);
	client_submit(&c, (struct submit_args){ .type = "s", .producer = number, .first_seq = 1, .count = 1, .want_result = true,
						.key = (const char[]){ (char)id, 0 } });
	assert_int_equal(soon(&c, FRAME_CONFIRMS)->confirms.runs[0].code, ERR_OK);
	client_credit(&c, 1);
	const struct msg_deliver *d = &soon(&c, FRAME_DELIVER)->deliver;
	client_report(&c, (struct task_ref){ d->items[0].task, d->items[0].attempt, d->epoch }, REPORT_COMPLETE, "");
	(void)soon(&c, FRAME_REPORTED);
	(void)soon(&c, FRAME_RESULTS);
	m.goodbye = (struct msg_goodbye){ .code = ERR_OK };
	say(&c, FRAME_GOODBYE, 0);
	world_run(w, SIM_MS);
	client_free(&c);
}

struct costs { uint64_t day, worst_turn; };

static struct costs beside(uint8_t hoarders)
{
	static struct client guests[HOARDERS];
	struct costs costs = { 0, 0 };
	struct world w;
	world_init(&w);
	w.config.memory_max = 32 << 20;
	w.config.watches_max = 1000;
	w.config.tasks.queues_max = 300;
	world_open(&w);
	const uint64_t *looks = &w.shard->counters.looks_total;
	for (uint8_t i = 0; i < hoarders; i++) {
		enter(&guests[i], &w, i + 1, "guest");
		hoard(&guests[i]);
		world_run(&w, 230 * SIM_MS);
	}
	assert_int_equal(w.shard->tenants.used[STOCK_CALLS], 400 * hoarders);
	costs.day = UINT64_MAX;
	for (uint8_t id = 100; id < 103; id++) { /* the least: a timer may fall into one */
		uint64_t before = *looks;
		ordinary_day(&w, id);
		costs.day = MIN_OF(costs.day, *looks - before);
	}
	for (uint8_t i = 0; i < hoarders; i++)
		declare(&guests[i], "n=-1"); /* all that waits has to be tried again */
	for (uint64_t end = io_now_ns(w.io) + 20 * SIM_MS; io_now_ns(w.io) < end;) {
		uint64_t before = *looks;
		tenant_heard(w.shard, tenant_get(w.shard, 0), 0);
		shard_turn_until(w.shard, end);
		costs.worst_turn = MAX_OF(costs.worst_turn, *looks - before);
	}
	ordinary_day(&w, 'z');
	for (uint8_t i = 0; i < hoarders; i++)
		client_free(&guests[i]);
	world_close(&w);
	return costs;
}

static void work_does_not_grow_with_what_a_neighbour_holds(void **state)
{
	(void)state;
	struct costs alone = beside(0), some = beside(1), much = beside(HOARDERS);
	assert_true(alone.day > 0);
	assert_in_range(some.day, 1, alone.day);
	assert_in_range(much.day, 1, alone.day);
	assert_in_range(much.worst_turn, 1, some.worst_turn + 2 * (uint64_t)LOOKS_AT_ONCE);
}

static void a_flood_of_questions_takes_many_turns_although_nobody_else_is_there(void **state)
{
	enum { QUESTIONS = 3000 };
	struct buf all = { 0 };
	struct client c;
	struct world w;
	(void)state;
	world_init(&w);
	world_open(&w);
	enter(&c, &w, 1, "guest");
	m.kind = FRAME_REQUEST;
	m.request = (struct msg_request){ .verb = VERB_STATS, .settings = QUEUE_SETTINGS_UNSET };
	for (int i = 0; i < QUESTIONS; i++)
		msg_encode(&all, &m, 1, NULL, 0);
	sim_peer_send(c.peer, buf_span(&all));
	for (uint64_t done = 0; done < QUESTIONS; done = w.shard->counters.requests_total) {
		shard_turn(w.shard);
		assert_in_range(w.shard->counters.requests_total - done, 0, QUESTIONS / 5);
	}
	buf_free(&all);
	client_free(&c);
	world_close(&w);
}

/* Each of these takes one more of a limit, in the vnet of the client, and says what the broker answers. */
static uint16_t offer(struct client *c, struct task_head h)
{
	static const uint32_t size;
	struct buf head = { 0 };
	h.type = span_str("s");
	task_head_encode(&head, &h);
	m.submit = (struct msg_submit){ .producer = ++number, .first_seq = 1, .head = buf_span(&head), .sizes = { &size, 1 } };
	say(c, FRAME_SUBMIT, 0);
	buf_free(&head);
	return soon(c, FRAME_CONFIRMS)->confirms.runs[0].code;
}

static uint16_t come_after(struct client *c, struct task_ref ref, uint32_t round)
{
	(void)round;
	return offer(c, (struct task_head){ .after = span_of(&ref.task, sizeof ref.task) });
}

static uint16_t join(struct client *c, struct task_ref ref, uint32_t round)
{
	(void)ref;
	return offer(c, (struct task_head){ .group = span_str(round % 2 ? "a" : "b") });
}

static uint16_t yield(struct client *c, struct task_ref ref, uint32_t round)
{
	static struct report_item item;
	item = (struct report_item){ .ref = ref, .verb = REPORT_YIELD, .app_code = round };
	m.report = (struct msg_report){ .items = &item, .count = 1 };
	say(c, FRAME_REPORT, 0);
	return soon(c, FRAME_REPORTED)->reported.items[0].code;
}

static void of_what_is_left_of_a_large_limit_a_ninth_stays_for_the_next(void **state)
{
	enum { LEFT = 18 };
	uint16_t (*const takes[])(struct client *, struct task_ref, uint32_t) = { come_after, join, yield };
	struct world w;
	(void)state;
	world_init(&w);
	world_open(&w);
	struct tasks *t = w.shard->tasks;
	t->edge_count += EDGES_MAX - LEFT; /* as if others had so many */
	t->range_gone -= MEMBER_RANGES_MAX - LEFT;
	t->yields_kept += YIELDS_KEPT_MAX - LEFT;
	for (uint8_t id = 1; id <= 2; id++) {
		struct client c;
		enter(&c, &w, id, id == 1 ? "guest" : "shop");
		assert_int_equal(offer(&c, (struct task_head){ .priority = 4 }), ERR_OK);
		client_serve(&c, "s", 1);
		const struct msg_deliver *d = &soon(&c, FRAME_DELIVER)->deliver;
		const struct task_ref ref = { d->items[0].task, d->items[0].attempt, d->epoch };
		for (size_t i = 0; i < COUNT_OF(takes); i++) {
			uint32_t got = 0;
			while (got <= LEFT && takes[i](&c, ref, got) == ERR_OK)
				got++;
			assert_int_equal(got, id == 1 ? 16 : 2);
		}
		client_free(&c);
	}
	world_close(&w);
}

static uint16_t submit_delayed(struct client *c, uint32_t count)
{
	client_submit(c, (struct submit_args){ .type = "s", .producer = ++number, .first_seq = 1, .count = count, .delay_ms = 3600000 });
	return soon(c, FRAME_CONFIRMS)->confirms.runs[0].code;
}

static void who_fills_the_memory_is_refused_before_anybody_waits(void **state)
{
	struct world w;
	struct client guest;
	uint32_t frames = 0;
	(void)state;
	world_init(&w);
	w.config.memory_cap = 32 << 20;
	w.config.tasks.defaults.retention_ms = 0;
	w.config.cache_bytes = 1 << 20;
	world_open(&w);
	enter(&guest, &w, 1, "guest");
	while (submit_delayed(&guest, 500) == ERR_OK)
		assert_true(++frames < 1000);
	assert_int_equal(w.shard->memory.level, MEMORY_SHORT);
	ordinary_day(&w, 2);
	assert_int_equal(w.shard->counters.memory_paused_total, 0);
	(void)client_ask(&guest, (struct msg_request){ .verb = VERB_QUEUE_PURGE, .name = span_str("s") });
	world_run(&w, SIM_S);
	assert_int_equal(submit_delayed(&guest, 500), ERR_OK);
	client_free(&guest);
	world_close(&w);
}

static void a_flood_of_results_pushes_out_none_of_a_vnet_that_keeps_less(void **state)
{
	struct world w;
	struct client c;
	(void)state;
	world_init(&w);
	w.config.tasks.retained_max = 10;
	world_open(&w);
	for (uint64_t task = 1; task <= 40; task++) {
		enter(&c, &w, (uint8_t)task, task <= 3 || task == 30 ? "shop" : "guest");
		assert_int_equal(submit_delayed(&c, 1), ERR_OK);
		assert_int_equal(client_ask(&c, (struct msg_request){ .verb = VERB_TASK_CANCEL, .tasks = { &task, 1 } })->code, ERR_OK);
		client_free(&c);
	}
	for (uint64_t task = 1; task <= 40; task++)
		assert_int_equal(task_has_details(w.shard->tasks, task), task <= 3 || task == 30 || task > 34);
	world_close(&w);
}

static void a_flood_of_kept_events_pushes_out_no_id_of_another_vnet(void **state)
{
	struct world w;
	bool taken;
	(void)state;
	world_init(&w);
	world_open(&w);
	for (uint64_t hi = 1; hi <= 50000; hi++) {
		const struct { struct rec_taken rec; char vnet; } body = {
			{ .version = REC_VERSION, .vnet_size = 1, .count = 1, .id_hi = hi, .id_lo = 1 }, hi <= 100 ? 's' : 'g' };
		static struct applied out;
		apply_taken(w.shard->tasks, &(struct log_record){ .kind = REC_TAKEN, .body = span_of(&body, sizeof body.rec + 1) }, &out);
	}
	for (uint64_t hi = 1; hi <= 200; hi++) {
		(void)topics_taken(w.shard->tasks, span_str(hi <= 100 ? "s" : "g"), (struct event_id){ hi, 1 }, 1, &taken);
		assert_int_equal(taken, hi <= 100);
	}
	world_close(&w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(work_does_not_grow_with_what_a_neighbour_holds),
		cmocka_unit_test(a_flood_of_questions_takes_many_turns_although_nobody_else_is_there),
		cmocka_unit_test(of_what_is_left_of_a_large_limit_a_ninth_stays_for_the_next),
		cmocka_unit_test(who_fills_the_memory_is_refused_before_anybody_waits),
		cmocka_unit_test(a_flood_of_results_pushes_out_none_of_a_vnet_that_keeps_less),
		cmocka_unit_test(a_flood_of_kept_events_pushes_out_no_id_of_another_vnet),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
