/* tests/unit/broker/test_shard_growth.c: subscriptions, last values, groups and trees of tasks, in large numbers and listed in small pages.
 *
 * Nothing is timed. The sizes are such that a step whose cost grows with the square of them does not finish within the test's timeout. */
#include "tests/unit/shard_world.h"

enum { MANY = 50000, AT_ONCE = 100, PAGE = 2 };

static int set_up(void **state)
{
	struct world *w = calloc(1, sizeof *w);
	assert_non_null(w);
	world_init(w);
	w->config.tasks.queues_max = 60000;
	world_open(w);
	*state = w;
	return 0;
}

static int tear_down(void **state)
{
	world_close(*state);
	free(*state);
	return 0;
}

static void restart(struct world *w)
{
	shard_close(w->shard);
	w->io->v->free(w->io);
	w->io = sim_node_io(w->sim, 0);
	world_open(w);
}

static void for_each_device(struct client *c, enum verb verb, uint32_t step)
{
	char name[32], pattern[32];
	for (uint32_t from = 0; from < MANY; from += step * AT_ONCE) {
		for (uint32_t i = from; i < from + step * AT_ONCE; i += step) {
			(void)snprintf(name, sizeof name, "s%u", i);
			(void)snprintf(pattern, sizeof pattern, "device.d%u.*", i);
			const struct msg m = { .kind = FRAME_REQUEST, .request = { .verb = (uint16_t)verb, .name = span_str(name),
					       .text = span_str(pattern), .settings = QUEUE_SETTINGS_UNSET } };
			client_send(c, &m, 1, span_of(NULL, 0));
		}
		for (uint32_t i = 0; i < AT_ONCE; i++)
			assert_int_equal(client_expect(c, FRAME_REPLY)->reply.code, ERR_OK);
	}
}

static uint64_t count_in_pages(struct client *c, struct msg_request request)
{
	uint64_t count = 0;
	request.limit = PAGE;
	do {
		const struct msg_reply *r = client_ask(c, request);
		assert_int_equal(r->code, ERR_OK);
		count += r->count;
		request.cursor = r->next;
	} while (request.cursor != 0);
	return count;
}

static void a_subscription_for_each_device_is_added_replayed_listed_and_removed(void **state)
{
	struct client c;
	client_open(&c, *state, 1);
	for_each_device(&c, VERB_SUBSCRIPTION_ADD, 1);
	for_each_device(&c, VERB_SUBSCRIPTION_REMOVE, 2);
	client_free(&c);
	restart(*state);
	client_open(&c, *state, 2);
	assert_int_equal(count_in_pages(&c, (struct msg_request){ .verb = VERB_TOPIC_LIST }), MANY / 2);
	assert_int_equal(count_in_pages(&c, (struct msg_request){ .verb = VERB_TOPIC_LIST, .name = span_str("s7") }), 1);
	assert_int_equal(count_in_pages(&c, (struct msg_request){ .verb = VERB_TOPIC_LIST, .name = span_str("s8") }), 0);
	client_free(&c);
}

static void submit(struct client *c, uint64_t seq, struct task_head head)
{
	const uint32_t size = 0;
	struct buf bytes = { 0 };
	head.type = span_str("t.Job");
	task_head_encode(&bytes, &head);
	const struct msg m = { .kind = FRAME_SUBMIT, .submit = { .producer = 1, .first_seq = seq, .resolved_below = seq - (seq - 1) % AT_ONCE,
								 .head = buf_span(&bytes), .sizes = { &size, 1 } } };
	client_send(c, &m, 0, span_of(NULL, 0));
	buf_free(&bytes);
	if (seq % AT_ONCE != 0)
		return;
	world_run(c->w, 5 * SIM_MS);
	while (client_poll(c))
		;
}

static void groups_are_listed_and_then_forgotten_one_after_the_other(void **state)
{
	struct world *w = *state;
	struct tasks_stats stats;
	struct client c;
	char name[32];
	client_open(&c, w, 1);
	for (uint64_t seq = 1; seq <= MANY; seq++) { /* each callback runs out of time at a moment of its own, after the listing */
		(void)snprintf(name, sizeof name, "g%llu", (unsigned long long)seq);
		submit(&c, seq, (struct task_head){ .after_group = span_str(name), .group_size = 1, .close_ms = 7200000 + seq / 4 });
	}
	assert_int_equal(count_in_pages(&c, (struct msg_request){ .verb = VERB_GROUP_LIST }), MANY);
	client_free(&c);

	/* Nothing is submitted any more, so the broker must write the entries that make them go. */
	uint32_t minutes = 0;
	for (tasks_get_stats(shard_tasks(w->shard), &stats); stats.groups > 0; tasks_get_stats(shard_tasks(w->shard), &stats)) {
		assert_true(minutes++ < 135);
		world_run(w, 60 * SIM_S);
	}
	assert_true(minutes > 10);
}

static void the_tree_of_a_task_with_many_children_is_listed(void **state)
{
	const uint64_t root = 1;
	struct client c;
	client_open(&c, *state, 1);
	submit(&c, 1, (struct task_head){ 0 });
	client_serve(&c, "t.Job", 1);
	world_run(*state, 5 * SIM_MS);
	for (uint64_t seq = 2; seq <= 2 * (uint64_t)MANY; seq++)
		submit(&c, seq, (struct task_head){ .parent = root });
	assert_int_equal(count_in_pages(&c, (struct msg_request){ .verb = VERB_TASK_TREE, .tasks = { &root, 1 } }), 2 * MANY);
	client_free(&c);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(a_subscription_for_each_device_is_added_replayed_listed_and_removed, set_up, tear_down),
		cmocka_unit_test_setup_teardown(groups_are_listed_and_then_forgotten_one_after_the_other, set_up, tear_down),
		cmocka_unit_test_setup_teardown(the_tree_of_a_task_with_many_children_is_listed, set_up, tear_down),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
