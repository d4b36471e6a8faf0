/* tests/unit/broker/test_shard_keyed.c: frames whose tasks have one idempotency key each. */
#include "tests/unit/access_world.h"

#include "broker/session/session.h"
#include "broker/tasks/tasks_impl.h"
#include "wire/msg/later.h"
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

static void log_in(struct client *c, struct world *w, uint8_t id, const char *token)
{
	hello_with(c, w, id, token, "");
	(void)client_expect(c, FRAME_WELCOME);
}

/* The keys of a list are hashed ahead, by other code than a single key. */
static void a_key_is_the_same_alone_and_in_a_list_but_only_for_its_principal(void **state)
{
	enum { COUNT = 70 };
	char ops[TOKEN_TEXT], ann[TOKEN_TEXT];
	struct client c;
	client_open(&c, *state, 1);
	make(&c, "ops", "*", true, ops);
	client_expect_closed(&c);
	client_free(&c);

	log_in(&c, *state, 2, ops);
	make(&c, "ann", "a", false, ann);
	number_items(0);
	submit(&c, (struct task_head){ .priority = 4 }, 1, COUNT);
	client_free(&c);

	log_in(&c, *state, 3, ann);
	for (uint32_t round = 0; round < 2; round++) { /* the second time it is the producer's resend */
		submit(&c, (struct task_head){ .priority = 4 }, 1, COUNT);
		for (uint32_t i = 0; i < COUNT; i++)
			assert_true(answers[i].task == COUNT + 1 + i && answers[i].duplicate == (round == 1));
	}
	for (uint32_t i = 0; i < COUNT; i++) {
		items[0].key = i;
		submit(&c, (struct task_head){ .priority = 4 }, 1 + COUNT + i, 1);
		assert_true(answers[0].duplicate && answers[0].task == COUNT + 1 + i);
	}
	client_free(&c);
}

/* Neighbours share an answer, which has only one text. */
static void each_refusal_in_a_frame_has_its_own_text(void **state)
{
	static const uint32_t sizes[] = { 0, 0, 0, 0 };
	static const char keys[] = "\1a\1\0\1b\1c";
	struct msg_request request = { .verb = VERB_QUEUE_CREATE, .name = span_str("t"), .settings = QUEUE_SETTINGS_UNSET };
	struct buf head = { NULL, 0, 0 };
	struct client c;
	client_open(&c, *state, 1);
	request.settings.length_max = 2;
	assert_int_equal(client_ask(&c, request)->code, ERR_OK);

	struct msg m = { .kind = FRAME_SUBMIT };
	task_head_encode(&head, &(struct task_head){ .type = span_str("t") });
	m.submit = (struct msg_submit){ .producer = 1, .first_seq = 1, .head = buf_span(&head), .sizes = { sizes, COUNT_OF(sizes) },
					.keys = span_of(keys, sizeof keys - 1) };
	client_send(&c, &m, 0, span_of(NULL, 0));

	const struct msg_confirms *got = &client_expect(&c, FRAME_CONFIRMS)->confirms;
	assert_true(got->run_count == 1 && got->runs[0].first_seq == 2 && got->runs[0].code == ERR_INVALID_INPUT);
	assert_true(span_eq(got->text, span_str("an idempotency key cannot start with a zero byte")));

	got = &client_expect(&c, FRAME_CONFIRMS)->confirms;
	assert_true(got->run_count == 1 && got->runs[0].first_seq == 4 && got->runs[0].code == ERR_QUEUE_FULL);
	assert_true(span_eq(got->text, span_str("queue \"t\" is full: its limit is 2 tasks")));

	got = &client_expect(&c, FRAME_CONFIRMS)->confirms;
	assert_true(got->run_count == 2 && got->runs[0].first_task == 1 && got->runs[1].first_task == 2 && got->runs[1].first_seq == 3);
	client_free(&c);
	buf_free(&head);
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

/* Expects the task of items[index], which the last `submit` has sent. */
static const struct msg_deliver *expect_item(struct client *worker, uint32_t index)
{
	const struct msg_deliver *m = &client_expect(worker, FRAME_DELIVER)->deliver;
	struct task_head head;
	char text[128];
	assert_int_equal(task_head_receive(m->head, &head, text), ERR_OK);
	(void)snprintf(text, sizeof text, "key %u", items[index].key);

	assert_true(m->count == 1 && m->items[0].task == answers[index].task && span_eq(head.key, span_str(text)));
	assert_int_equal(worker->frame.payload.data[0], items[index].payload);
	return m;
}

static void keyed_tasks_leave_in_order_within_the_credit_and_without_those_that_have_ended(void **state)
{
	enum { COUNT = 100, CREDIT = 45, DUPLICATE_AT = 20, CANCELLED_AT = 60 };
	struct world *w = *state;
	struct client c, worker;
	client_open(&c, w, 1);
	client_open(&worker, w, 2);
	for (uint32_t i = 0; i < COUNT; i++)
		items[i] = (struct item){ i == DUPLICATE_AT ? 0 : i, (char)i };
	submit(&c, (struct task_head){ .priority = 4 }, 1, COUNT);
	const struct msg_request cancel = { .verb = VERB_TASK_CANCEL, .tasks = { &answers[CANCELLED_AT].task, 1 },
					    .settings = QUEUE_SETTINGS_UNSET };
	assert_int_equal(client_ask(&c, cancel)->code, ERR_OK);

	client_serve(&worker, "t", CREDIT);
	world_run(w, SIM_S);
	assert_int_equal(w->shard->counters.delivered_total, CREDIT);

	client_credit(&worker, COUNT);
	for (uint32_t i = 0; i < COUNT; i++) {
		if (i == DUPLICATE_AT || i == CANCELLED_AT)
			continue;
		const struct msg_deliver *m = expect_item(&worker, i);
		assert_true(m->items[0].attempt == 1 && !m->last_attempt);
	}
	assert_int_equal(w->shard->counters.delivered_total, COUNT - 2);
	assert_int_equal(w->shard->counters.deliver_frames_total, COUNT - 2);
	client_free(&c);
	client_free(&worker);
}

/* The tasks of a frame without keys are dealt in the same way. */
static void the_tasks_of_a_frame_are_dealt_out_in_equal_portions(void **state)
{
	enum { WORKERS = 3, PORTION = 10, LEFT_OVER = 2 };
	struct client c, workers[WORKERS];
	client_open(&c, *state, 1);
	number_items(0);
	submit(&c, (struct task_head){ .priority = 4 }, 1, 1);
	for (uint32_t i = 0; i < WORKERS; i++) {
		client_open(&workers[i], *state, (uint8_t)(2 + i));
		client_serve(&workers[i], "t", 100);
		world_run(*state, SIM_S);
	}
	(void)expect_item(&workers[0], 0);

	number_items(1);
	submit(&c, (struct task_head){ .priority = 4 }, 2, WORKERS * PORTION + LEFT_OVER);
	for (uint32_t i = 0; i < WORKERS * PORTION; i++)
		(void)expect_item(&workers[i / PORTION], i);
	for (uint32_t i = 0; i < LEFT_OVER; i++)
		(void)expect_item(&workers[i], WORKERS * PORTION + i);
	client_free(&c);
	for (uint32_t i = 0; i < WORKERS; i++)
		client_free(&workers[i]);
}

/* They are neighbours in the queue, of one producer and one moment, and only their heads differ. */
static void keyed_neighbours_keep_their_own_terms(void **state)
{
	static const struct task_head heads[] = {
		{ .max_attempts = 3 }, { .max_attempts = 1 }, { .max_attempts = 1, .sender_retries = true }, { .max_attempts = 3 },
		{ .max_attempts = 3, .execution_ms = 100 }, { .max_attempts = 3 }, { .max_attempts = 3, .redelivery = REDELIVERY_NEVER },
	};
	enum { COUNT = COUNT_OF(heads), TIMED = 4, ONCE = 6 };
	struct world *w = *state;
	struct buf frames = { NULL, 0, 0 }, bytes = { NULL, 0, 0 };
	struct client c, worker;
	client_open(&c, w, 1);
	for (uint32_t i = 0; i < COUNT; i++) {
		const char key = (char)('a' + i);
		struct task_head head = heads[i];
		head.type = span_str("t");
		head.key = span_of(&key, 1);
		bytes.len = 0;
		task_head_encode(&bytes, &head);
		const struct msg_submit m = { .producer = 1, .first_seq = 1 + i, .head = buf_span(&bytes), .sizes = { &(uint32_t){ 0 }, 1 } };
		msg_encode_submit(&frames, &m, NULL, 0);
	}
	sim_peer_send(c.peer, buf_span(&frames));
	collect_answers(&c, 1, COUNT);

	client_dial(&worker, w);
	worker.features = FEATURE_START_FIRST;
	client_hello(&worker, 2);
	(void)client_expect(&worker, FRAME_WELCOME);
	client_serve(&worker, "t", COUNT);
	for (uint32_t i = 0; i < COUNT; i++) {
		const struct msg_deliver *m = &client_expect(&worker, FRAME_DELIVER)->deliver;
		assert_int_equal(m->items[0].task, 1 + i);
		assert_int_equal(m->once, i == ONCE);
		assert_int_equal(m->last_attempt, i == ONCE || (heads[i].max_attempts == 1 && !heads[i].sender_retries));
		assert_int_equal(hot_find(w->shard->tasks, 1 + i)->execution_ms, i == TIMED ? 100 : 0);
	}
	client_free(&c);
	client_free(&worker);
	buf_free(&frames);
	buf_free(&bytes);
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
		TEST(a_key_is_the_same_alone_and_in_a_list_but_only_for_its_principal),
		TEST(each_refusal_in_a_frame_has_its_own_text),
		TEST(the_worker_gets_each_key_with_all_other_options),
		TEST(keyed_tasks_leave_in_order_within_the_credit_and_without_those_that_have_ended),
		TEST(the_tasks_of_a_frame_are_dealt_out_in_equal_portions),
		TEST(keyed_neighbours_keep_their_own_terms),
		TEST(the_forecast_counts_the_window_of_each_task_for_five_minutes),
		cmocka_unit_test(a_head_takes_a_key_of_any_length),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
