/* tests/unit/broker/test_shard_prefetch.c: the credit of an automatic prefetch gets no at-most-once task. */
#include "tests/unit/shard_world.h"

enum { PREFETCH = 8 };

static struct scene {
	struct world w;
	struct client producer, worker, other;
	uint64_t seq;
} scene, *const s = &scene;

static int open_scene(void **state)
{
	(void)state;
	memset(s, 0, sizeof *s);
	world_init(&s->w);
	world_open(&s->w);
	client_open(&s->producer, &s->w, 1);
	client_open(&s->worker, &s->w, 2);
	client_open(&s->other, &s->w, 3);
	return 0;
}

static int close_scene(void **state)
{
	(void)state;
	client_free(&s->producer);
	client_free(&s->worker);
	client_free(&s->other);
	world_close(&s->w);
	return 0;
}

static void serve(uint32_t free_slots)
{
	client_serve_as(&s->worker, (struct serve_args){ .service = "job", .credit = free_slots + PREFETCH, .automatic_prefetch = PREFETCH });
}

static void submit(const char *type, uint32_t count, bool at_most_once)
{
	client_submit(&s->producer, (struct submit_args){ .type = type, .producer = 1, .first_seq = s->seq + 1, .count = count,
							  .at_most_once = at_most_once });
	s->seq += count;
	(void)client_expect(&s->producer, FRAME_CONFIRMS);
}

static void expect_tasks(struct client *worker, const char *expected)
{
	char tasks[128] = "";
	world_run(&s->w, 100 * SIM_MS);
	while (client_poll(worker))
		for (uint32_t i = 0; worker->msg.kind == FRAME_DELIVER && i < worker->msg.deliver.count; i++)
			(void)snprintf(tasks + strlen(tasks), 8, "%u ", (unsigned)worker->msg.deliver.items[i].task);
	assert_string_equal(tasks, expected);
}

static void at_most_once_tasks_go_to_free_slots_in_their_order(void **state)
{
	(void)state;
	submit("job", 3, true);
	submit("job", 2, false);
	serve(2);
	expect_tasks(&s->worker, "1 2 ");

	client_credit(&s->worker, 1);
	expect_tasks(&s->worker, "3 4 5 ");
}

static void an_at_most_once_task_waits_until_the_prefetch_has_drained(void **state)
{
	(void)state;
	submit("job", 4, false);
	submit("job", 1, true);
	serve(1);
	expect_tasks(&s->worker, "1 2 3 4 ");

	client_credit(&s->worker, 3);
	expect_tasks(&s->worker, "");
	client_credit(&s->worker, 1);
	expect_tasks(&s->worker, "5 ");
}

static void a_worker_with_a_free_slot_gets_it_although_it_has_less_credit(void **state)
{
	(void)state;
	serve(0);
	client_serve(&s->other, "job", 1);
	submit("job", 1, true);
	expect_tasks(&s->other, "1 ");
	expect_tasks(&s->worker, "");
}

static void the_queue_can_make_its_tasks_at_most_once(void **state)
{
	struct msg_request create = { .verb = VERB_QUEUE_CREATE, .name = span_str("job"), .settings = QUEUE_SETTINGS_UNSET };
	(void)state;
	create.settings.redelivery = QUEUE_NEVER_AGAIN;
	assert_int_equal(client_ask(&s->producer, create)->code, ERR_OK);

	submit("job", 3, false);
	serve(1);
	expect_tasks(&s->worker, "1 ");

	client_serve(&s->worker, "job", PREFETCH); /* a fixed prefetch is the user's choice */
	expect_tasks(&s->worker, "2 3 ");
}

static void a_task_that_waits_for_a_slot_takes_no_place_under_a_limit(void **state)
{
	struct msg_request create = { .verb = VERB_QUEUE_CREATE, .name = span_str("job"), .settings = QUEUE_SETTINGS_UNSET };
	(void)state;
	create.settings.concurrency = 1;
	assert_int_equal(client_ask(&s->producer, create)->code, ERR_OK);

	submit("job", 2, true);
	serve(0);
	expect_tasks(&s->worker, "");
	client_serve(&s->other, "job", 2);
	expect_tasks(&s->other, "1 ");
}

static void another_queue_of_the_pool_cannot_keep_the_prefetch_full(void **state)
{
	struct msg *m = calloc(1, sizeof *m);
	(void)state;
	assert_non_null(m);
	submit("job", 1, true);
	submit("flood", 100, false);

	m->kind = FRAME_SERVE;
	m->serve.entries[0] = (struct wire_entry){ .id = 5, .service = span_str("flood"), .pool = 1, .automatic_prefetch = PREFETCH };
	m->serve.entries[1] = (struct wire_entry){ .id = 6, .service = span_str("job"), .pool = 1 };
	m->serve.count = 2;
	client_send(&s->worker, m, 0, span_of(NULL, 0));
	free(m);

	/* The worker finishes one task at a time. Without the pause of the pool, the flood would take each credit. */
	bool arrived = false;
	for (int finished = 0; finished < 2 * PREFETCH && !arrived; finished++) {
		client_credit(&s->worker, 1);
		world_run(&s->w, 100 * SIM_MS);
		while (client_poll(&s->worker))
			arrived = arrived || (s->worker.msg.kind == FRAME_DELIVER && s->worker.msg.deliver.once);
	}
	assert_true(arrived);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, open_scene, close_scene)
	const struct CMUnitTest tests[] = {
		TEST(at_most_once_tasks_go_to_free_slots_in_their_order),
		TEST(an_at_most_once_task_waits_until_the_prefetch_has_drained),
		TEST(a_worker_with_a_free_slot_gets_it_although_it_has_less_credit),
		TEST(the_queue_can_make_its_tasks_at_most_once),
		TEST(a_task_that_waits_for_a_slot_takes_no_place_under_a_limit),
		TEST(another_queue_of_the_pool_cannot_keep_the_prefetch_full),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
