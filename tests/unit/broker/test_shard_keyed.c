/* tests/unit/broker/test_shard_keyed.c: frames whose tasks have one idempotency key each. */
#include "tests/unit/shard_world.h"

#include "wire/msg/submit_keys.h"

enum { KEYS_MAX = 700, TASKS_MAX = SUBMIT_KEYS_MAX };

struct item { uint32_t key; char payload; };
struct answer { uint64_t task; uint16_t code; bool answered, duplicate, differs; };

static struct item items[TASKS_MAX];
static struct answer answers[TASKS_MAX];

static int setup(void **state)
{
	struct world *w = calloc(1, sizeof *w);
	assert_non_null(w);
	world_init(w);
	w->config.tasks.keys_max = KEYS_MAX;
	world_open(w);
	*state = w;
	return 0;
}

static int teardown(void **state)
{
	world_close(*state);
	free(*state);
	return 0;
}

static void restart(struct world *w)
{
	sim_crash(w->sim, 0, SIM_CRASH_DROP_ALL);
	sim_bury(w->sim, 0);
	shard_close(w->shard);
	w->io->v->free(w->io);
	w->io = sim_restart(w->sim, 0);
	world_open(w);
}

static void collect_answers(struct client *c, uint64_t first_seq, uint32_t count)
{
	memset(answers, 0, sizeof answers);
	for (uint32_t left = count; left > 0;) {
		const struct msg_confirms *m = &client_expect(c, FRAME_CONFIRMS)->confirms;
		for (const struct confirm_run *run = m->runs; run < m->runs + m->run_count; run++)
			for (uint32_t i = 0; i < run->count; i++, left--) {
				struct answer *a = &answers[run->first_seq + i - first_seq];
				assert_false(a->answered);
				*a = (struct answer){ run->code ? 0 : run->first_task + i, run->code, true, run->duplicate, m->payload_differs };
			}
	}
}

/* Sends the first `count` of `items` in one frame, and fills `answers`. */
static void submit(struct client *c, struct task_head head, uint64_t first_seq, uint32_t count)
{
	static uint32_t sizes[TASKS_MAX];
	struct buf bytes = { NULL, 0, 0 }, keys = { NULL, 0, 0 }, payload = { NULL, 0, 0 };
	head.type = span_str("t");
	task_head_encode(&bytes, &head);
	for (uint32_t i = 0; i < count; i++) {
		char key[16];
		(void)snprintf(key, sizeof key, "key %u", items[i].key);
		submit_keys_add(&keys, span_str(key));
		buf_append(&payload, &items[i].payload, sizes[i] = 1);
	}
	struct msg m = { .kind = FRAME_SUBMIT };
	m.submit = (struct msg_submit){ .producer = 1, .first_seq = first_seq, .head = buf_span(&bytes), .sizes = { sizes, count },
					.keys = buf_span(&keys) };
	client_send(c, &m, 0, buf_span(&payload));
	collect_answers(c, first_seq, count);
	buf_free(&bytes);
	buf_free(&keys);
	buf_free(&payload);
}

static void number_items(uint32_t first_key)
{
	for (uint32_t i = 0; i < TASKS_MAX; i++)
		items[i] = (struct item){ first_key + i, 'x' };
}

/* No two neighbours have the same answer, so there are many more runs than APPLIED_RUNS_MAX. */
static void each_task_of_a_frame_is_new_or_a_duplicate_by_itself(void **state)
{
	enum { EARLIER = 200, COUNT = 4 * EARLIER };
	static struct answer first[TASKS_MAX];
	struct client c;
	client_open(&c, *state, 1);
	number_items(0);
	submit(&c, (struct task_head){ .priority = 4 }, 1, EARLIER);
	for (uint32_t i = 0; i < COUNT; i++) /* a new key, the same again, and an earlier key with its own payload and with another */
		items[i] = (struct item){ i % 4 < 2 ? EARLIER + i / 4 : i / 4, i % 4 == 3 || i % 8 == 1 ? 'y' : 'x' };
	submit(&c, (struct task_head){ .priority = 4 }, 1 + EARLIER, COUNT);
	for (uint32_t i = 0; i < COUNT; i++) {
		assert_int_equal(answers[i].code, ERR_OK);
		assert_int_equal(answers[i].duplicate, i % 4 != 0);
		assert_int_equal(answers[i].differs, items[i].payload == 'y');
		assert_true(i % 4 < 2 ? answers[i].task > EARLIER && answers[i].task == answers[i - i % 4].task : answers[i].task == 1 + i / 4);
	}
	memcpy(first, answers, sizeof first);
	client_free(&c);

	restart(*state);
	client_open(&c, *state, 2);
	submit(&c, (struct task_head){ .priority = 4 }, 1 + EARLIER, COUNT); /* as a client does after a reconnect */
	for (uint32_t i = 0; i < COUNT; i++)
		assert_true(answers[i].duplicate && answers[i].task == first[i].task);
	client_free(&c);
}

static void keys_max_is_reached_within_a_frame_and_short_windows_make_room(void **state)
{
	const struct task_head head = { .key_window_ms = 5000 };
	struct client c;
	client_open(&c, *state, 1);
	number_items(0);
	items[KEYS_MAX + 1].key = 3;
	for (uint32_t round = 0; round < 2; round++) { /* refused when it is applied, and then when it is proposed */
		submit(&c, head, 1, KEYS_MAX + 3);
		for (uint32_t i = 0; i < KEYS_MAX + 3; i++)
			assert_int_equal(answers[i].task, i < KEYS_MAX ? i + 1 : i == KEYS_MAX + 1 ? 4 : 0);
		assert_int_equal(answers[KEYS_MAX].code, ERR_RESOURCE_EXHAUSTED);
	}
	world_run(*state, 5 * SIM_S);
	submit(&c, head, 1000, 2);
	assert_true(answers[0].task > KEYS_MAX && answers[1].task > KEYS_MAX && !answers[0].duplicate);
	client_free(&c);
}

static void a_full_queue_refuses_the_new_tasks_of_a_frame_and_keeps_no_key_of_them(void **state)
{
	struct msg_request request = { .verb = VERB_QUEUE_CREATE, .name = span_str("t"), .settings = QUEUE_SETTINGS_UNSET };
	struct client c;
	client_open(&c, *state, 1);
	request.settings.length_max = 2;
	assert_int_equal(client_ask(&c, request)->code, ERR_OK);
	number_items(0);
	submit(&c, (struct task_head){ .priority = 4 }, 1, 1);
	number_items(1);
	items[2].key = 0;
	submit(&c, (struct task_head){ .priority = 4 }, 2, 3);
	assert_true(answers[0].task == 2 && answers[1].code == ERR_QUEUE_FULL && answers[2].task == 1);
	request.verb = VERB_QUEUE_SET;
	request.settings.length_max = 3;
	assert_int_equal(client_ask(&c, request)->code, ERR_OK);
	submit(&c, (struct task_head){ .priority = 4 }, 2, 3);
	assert_true(answers[1].task == 3 && !answers[1].duplicate);
	client_free(&c);
}

/* The records of this frame take over a hundred times its size. */
static void the_worker_gets_each_key_with_all_other_options(void **state)
{
	enum { COUNT = 240 };
	static char value[LIMIT_TEXT_BYTES];
	struct client c, worker;
	memset(value, 'v', sizeof value);
	client_open(&c, *state, 1);
	client_open(&worker, *state, 2);
	number_items(0);
	submit(&c, (struct task_head){ .headers = { { span_str("a"), span_of(value, sizeof value) } }, .header_count = 1, .key_window_ms = 9 }, 1,
	       COUNT);
	client_serve(&worker, "t", COUNT);
	for (uint32_t i = 0; i < COUNT; i++) {
		const struct msg_deliver *m = &client_expect(&worker, FRAME_DELIVER)->deliver;
		struct task_head head;
		char text[128];
		assert_int_equal(task_head_receive(m->head, &head, text), ERR_OK);
		(void)snprintf(text, sizeof text, "key %u", i);
		assert_true(m->count == 1 && m->items[0].task == answers[i].task && span_eq(head.key, span_str(text)));
		assert_true(head.key_window_ms == 9 && span_eq(head.headers[0].value, span_of(value, sizeof value)));
	}
	client_free(&c);
	client_free(&worker);
}

static void a_head_takes_a_key_of_any_length(void **state)
{
	static char key[LIMIT_KEY_BYTES];
	struct task_head head = { .type = span_str("t") };
	struct buf bytes = { NULL, 0, 0 };
	char text[128];
	(void)state;
	memset(key, 'k', sizeof key);
	task_head_encode(&bytes, &head);
	struct keyed_head keyed = keyed_head_new(buf_span(&bytes));
	for (size_t size = LIMIT_KEY_BYTES; size > 0; size--) {
		const struct span made = keyed_head_with(&keyed, span_of(key, size));
		assert_true(made.len % 8 == 0 && made.len <= bytes.len + size + KEYED_HEAD_EXTRA);
		assert_int_equal(task_head_decode(made, &head, text), ERR_OK);
		assert_true(span_eq(head.key, span_of(key, size)));
	}
	buf_free(&keyed.bytes);
	buf_free(&bytes);
}

static uint64_t projected_keys(struct world *w)
{
	struct shard_stat stats[SHARD_STATS_MAX];
	const uint32_t count = shard_stats(w->shard, stats, SHARD_STATS_MAX);
	for (uint32_t i = 0; i < count; i++)
		if (strcmp(stats[i].name, "keys_projected") == 0)
			return (uint64_t)stats[i].value;
	fail_msg("no keys_projected");
	return 0;
}

static void the_forecast_counts_the_window_of_each_task_for_five_minutes(void **state)
{
	struct client c;
	client_open(&c, *state, 1);
	number_items(0);
	submit(&c, (struct task_head){ .priority = 4 }, 1, 1);
	assert_in_range(projected_keys(*state), 59, 60); /* one key in the first minute, for the broker's hour */
	number_items(1);
	submit(&c, (struct task_head){ .key_window_ms = 3600000ull * 99 }, 2, 1);
	assert_in_range(projected_keys(*state), 5999, 6000);
	client_free(&c);
	world_run(*state, 300 * SIM_S);
	assert_in_range(projected_keys(*state), 1190, 1200); /* the same keys in five minutes */
	world_run(*state, 60 * SIM_S);
	assert_int_equal(projected_keys(*state), 0);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
	const struct CMUnitTest tests[] = {
		TEST(each_task_of_a_frame_is_new_or_a_duplicate_by_itself),
		TEST(keys_max_is_reached_within_a_frame_and_short_windows_make_room),
		TEST(a_full_queue_refuses_the_new_tasks_of_a_frame_and_keeps_no_key_of_them),
		TEST(the_worker_gets_each_key_with_all_other_options),
		TEST(the_forecast_counts_the_window_of_each_task_for_five_minutes),
		cmocka_unit_test(a_head_takes_a_key_of_any_length),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
