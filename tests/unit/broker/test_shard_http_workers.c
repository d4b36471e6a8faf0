/* tests/unit/broker/test_shard_http_workers.c: what the sessions of HTTP workers may cost others, and what they get at the broker's
 * limits. Work is counted in looks (broker/session/tenant.h). */
#include "tests/unit/access_world.h"

#include "broker/session/session.h"
#include "wire/msg/detached.h"

static const struct span no_payload;

static int setup(void **state)
{
	struct world *w = *state = calloc(1, sizeof *w);
	assert_non_null(w);
	world_init(w);
	return 0;
}

static int teardown(void **state)
{
	world_close(*state);
	free(*state);
	return 0;
}

/* Returns the kind of the broker's answer. */
static enum frame_kind greet(struct client *c, struct world *w, const char *vnet, uint64_t features)
{
	static uint32_t sessions;
	struct msg m = { .kind = FRAME_HELLO };
	m.hello = (struct msg_hello){ .versions = { 1 }, .version_count = 1, .client = span_str("test"), .vnet = span_str(vnet),
				      .features = features };
	sessions++;
	memcpy(m.hello.session, &sessions, sizeof sessions);

	client_dial(c, w);
	client_send(c, &m, 1, no_payload);
	world_run(w, SIM_MS);
	client_next(c);
	return c->msg.kind;
}

static void enter(struct client *c, struct world *w, const char *vnet, uint64_t features)
{
	assert_int_equal(greet(c, w, vnet, features), FRAME_WELCOME);
}

static void serve(struct client *c, struct wire_entry entry)
{
	static struct msg m;
	m.kind = FRAME_SERVE;
	m.serve = (struct msg_serve){ .count = 1 };
	m.serve.entries[0] = entry;
	m.serve.entries[0].id = 5;
	m.serve.entries[0].service = span_str("q");
	client_send(c, &m, 0, no_payload);
	world_run(c->w, SIM_MS);
}

/* ---- questions whether a poll is empty ---- */

static void ask_for_tasks(struct client *c)
{
	struct credit_item none = { 5, 0 };
	struct msg m = { .kind = FRAME_CREDIT };
	m.credit = (struct msg_credit){ .items = &none, .count = 1 };
	client_send(c, &m, 9, no_payload);
}

/* The poller has credit, and the only task of its queue takes 5 s to read. */
static void poll_a_slow_disk(struct client *poller, struct world *w, const char *vnet)
{
	world_open(w);
	enter(poller, w, vnet, 0);
	client_submit(poller, (struct submit_args){ .type = "q", .producer = 1, .first_seq = 1, .count = 1, .size = 8 });
	(void)client_expect(poller, FRAME_CONFIRMS);
	assert_int_equal(client_ask(poller, (struct msg_request){ .verb = VERB_CHECKPOINT })->code, ERR_OK);
	client_free(poller);
	world_stop_and_start(w, false);

	enter(poller, w, vnet, FEATURE_POLLS);
	sim_disk_speed(w->sim, 0, (struct sim_disk_speed){ .read = { 5 * SIM_S, 5 * SIM_S } });
	serve(poller, (struct wire_entry){ .credit = 1 });
}

static void a_task_that_is_being_read_makes_no_poll_empty(void **state)
{
	struct client poller;
	poll_a_slow_disk(&poller, *state, "");

	ask_for_tasks(&poller);
	assert_int_equal(client_expect(&poller, FRAME_REPLY)->reply.code, ERR_AGAIN);
	(void)client_expect(&poller, FRAME_DELIVER);

	client_credit(&poller, 1);
	ask_for_tasks(&poller);
	assert_int_equal(client_expect(&poller, FRAME_REPLY)->reply.code, ERR_OK);
	client_free(&poller);
}

/* The queue is busy with the task of the first poller. */
static void a_task_that_is_being_read_for_others_keeps_no_poll_waiting(void **state)
{
	struct world *w = *state;
	struct client first, other;
	poll_a_slow_disk(&first, w, "");
	enter(&other, w, "", FEATURE_POLLS);
	serve(&other, (struct wire_entry){ .credit = 1, .by_queue = true, .types = span_str("other") });

	ask_for_tasks(&other);
	assert_int_equal(client_expect(&other, FRAME_REPLY)->reply.code, ERR_OK);
	(void)client_expect(&first, FRAME_DELIVER);
	client_free(&first);
	client_free(&other);
}

static void a_flood_of_questions_leaves_room_for_another_tenant(void **state)
{
	enum { FLOOD = 5000 };
	struct world *w = *state;
	struct client flooder, neighbour;
	poll_a_slow_disk(&flooder, w, "");
	for (uint32_t i = 0; i < FLOOD; i++)
		ask_for_tasks(&flooder);
	world_run(w, 500 * SIM_MS);

	enter(&neighbour, w, "shop", FEATURE_POLLS);
	serve(&neighbour, (struct wire_entry){ .credit = 1 });
	ask_for_tasks(&neighbour);
	world_run(w, 100 * SIM_MS);
	assert_true(client_poll(&neighbour));
	assert_int_equal(neighbour.msg.kind, FRAME_REPLY);
	assert_int_equal(neighbour.msg.reply.code, ERR_OK);

	/* The flooder has only had to wait. */
	for (uint32_t replies = 0; replies < FLOOD; replies += flooder.msg.kind == FRAME_REPLY)
		client_next(&flooder);
	client_free(&flooder);
	client_free(&neighbour);
}

/* ---- calls ---- */

static void send_calls(struct client *c, uint32_t count, const char *where)
{
	static uint64_t calls;
	static const uint32_t sizes[1000];
	struct buf head = { 0 };
	struct msg m = { .kind = FRAME_CALL };
	assert_true(count <= COUNT_OF(sizes));
	event_head_encode(&head, &(struct event_head){ .type = span_str("q") });
	m.call = (struct msg_call){ .first = calls + 1, .deadline_ms = 3600000, .service = span_str("q"), .where = span_str(where),
				    .head = buf_span(&head), .sizes = { sizes, count } };
	calls += count;

	client_send(c, &m, 0, no_payload);
	buf_free(&head);
}

static void call(struct client *c, uint32_t count, const char *where)
{
	send_calls(c, count, where);
	world_run(c->w, 10 * SIM_MS);
}

static void send_answer(struct client *c)
{
	struct answer_item item = { .call = client_expect(c, FRAME_INVOKE)->invoke.items[0].call };
	struct msg m = { .kind = FRAME_ANSWER };
	m.answer = (struct msg_answer){ .items = &item, .count = 1 };
	client_send(c, &m, 0, no_payload);
}

/* Returns the looks that the answer has cost, with the delivery of the next call. */
static uint64_t answer_a_call(struct client *c)
{
	const uint64_t before = c->w->shard->counters.looks_total;
	send_answer(c);
	world_run(c->w, 10 * SIM_MS);
	return c->w->shard->counters.looks_total - before;
}

static void an_answer_costs_the_same_with_any_backlog_beside_a_worker_for_tasks(void **state)
{
	struct world *w = *state;
	struct client caller, service, tasks_only;
	world_open(w);
	enter(&caller, w, "", 0);
	enter(&service, w, "", 0);
	enter(&tasks_only, w, "", 0);
	serve(&service, (struct wire_entry){ .capacity = 1, .params = span_str("n=1") });
	serve(&tasks_only, (struct wire_entry){ .capacity = 1, .params = span_str("n=2"), .tasks_only = true });

	call(&caller, 10, "");
	const uint64_t with_few = answer_a_call(&service);
	call(&caller, 1000, "");
	assert_in_range(answer_a_call(&service), 1, with_few);

	/* Calls that only the other worker matches reach it, also from behind that backlog. */
	call(&caller, 2, "n == 2");
	(void)answer_a_call(&tasks_only);
	(void)answer_a_call(&tasks_only);
	assert_in_range(answer_a_call(&service), 1, with_few);

	/* So does one that arrives in the same turn as an answer, when the backlog comes first. */
	send_answer(&service);
	call(&service, 1, "n == 2");
	assert_true(client_poll(&tasks_only));
	assert_int_equal(tasks_only.msg.kind, FRAME_INVOKE);

	client_free(&caller);
	client_free(&service);
	client_free(&tasks_only);
}

/* ---- spare sessions ---- */

static void expect_no_place(struct world *w, uint64_t features)
{
	struct client c;
	assert_int_equal(greet(&c, w, "", features), FRAME_ERROR);
	assert_int_equal(c.msg.error.code, ERR_RESOURCE_EXHAUSTED);
	client_free(&c);
}

static void a_session_for_leases_gives_way_only_to_its_own_kind(void **state)
{
	struct world *w = *state;
	struct client plain, first, second;
	w->config.sessions_max = 2;
	world_open(w);
	enter(&plain, w, "", 0);
	enter(&first, w, "", FEATURE_LEASES_ONLY);

	expect_no_place(w, 0);
	expect_no_place(w, FEATURE_POLLS);
	assert_false(client_poll(&first));

	enter(&second, w, "", FEATURE_LEASES_ONLY);
	assert_int_equal(client_expect(&first, FRAME_GOODBYE)->goodbye.code, ERR_RESOURCE_EXHAUSTED);
	client_free(&plain);
	client_free(&first);
	client_free(&second);
}

static void the_search_for_a_spare_session_is_bounded_and_goes_on_where_it_ended(void **state)
{
	enum { POLLERS = 600, SEARCHED = 256, LOOKS_EACH = 4 };
	static struct client pollers[POLLERS];
	struct world *w = *state;
	struct client late;
	w->config.sessions_max = POLLERS;
	world_open(w);
	for (uint32_t i = 0; i < POLLERS; i++) {
		enter(&pollers[i], w, "", FEATURE_POLLS);
		serve(&pollers[i], (struct wire_entry){ .credit = i < POLLERS - 1 }); /* only the last one is between polls */
	}

	for (uint32_t i = 0; i < POLLERS / SEARCHED; i++) {
		const uint64_t before = w->shard->counters.looks_total;
		expect_no_place(w, FEATURE_POLLS);
		assert_in_range(w->shard->counters.looks_total - before, SEARCHED * LOOKS_EACH, 2 * SEARCHED * LOOKS_EACH);
	}

	enter(&late, w, "", FEATURE_POLLS);
	assert_int_equal(client_expect(&pollers[POLLERS - 1], FRAME_GOODBYE)->goodbye.code, ERR_RESOURCE_EXHAUSTED);
	client_free(&late);
	for (uint32_t i = 0; i < POLLERS; i++)
		client_free(&pollers[i]);
}

#define CASE(test) cmocka_unit_test_setup_teardown(test, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		CASE(a_task_that_is_being_read_makes_no_poll_empty),
		CASE(a_task_that_is_being_read_for_others_keeps_no_poll_waiting),
		CASE(a_flood_of_questions_leaves_room_for_another_tenant),
		CASE(an_answer_costs_the_same_with_any_backlog_beside_a_worker_for_tasks),
		CASE(a_session_for_leases_gives_way_only_to_its_own_kind),
		CASE(the_search_for_a_spare_session_is_bounded_and_goes_on_where_it_ended),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
