/* tests/unit/broker/test_tasks_keys.c: the table of idempotency keys: its size, the windows of queues and tasks, and both layouts
 * of its checkpoint. */
#include "broker/tasks/dedup/dedup.h"
#include "broker/tasks/dedup/keys.h"
#include "broker/tasks/edit/forget.h"
#define order order_of_tasks /* the world has a struct of that name, too */
#include "broker/tasks/life.h"
#undef order
#include "storage/log/gap.h"
#include "tests/unit/tasks_world.h"
#include "wire/base/crc32c.h"

static uint64_t mix(uint64_t x)
{
	x = (x ^ x >> 30) * 0xbf58476d1ce4e5b9u + 1;
	x = (x ^ x >> 27) * 0x94d049bb133111ebu;
	return x ^ x >> 31;
}

static struct key_name name_of(uint64_t i)
{
	return (struct key_name){ { mix(i) | 1, mix(~i) } };
}

/* Columns of every width. */
static struct key_entry entry_of(uint64_t i)
{
	return (struct key_entry){ name_of(i), i, 1 + (mix(i) >> (1 + i / 256 % 63)), i % 7, mix(i + 1) >> i / 256 % 64, 0 };
}

static void test_the_table_returns_what_was_added_while_it_grows_and_shrinks(void **state)
{
	(void)state;
	enum { COUNT = 30000, DROPPED = 25100 };
	struct world *w = world_new();
	struct key_table *table = w->t->keys->table;
	for (uint64_t i = 0; i < COUNT; i++) {
		const struct key_entry e = entry_of(i);
		key_table_add(table, &e);
	}
	assert_int_equal(key_table_drop(table, 0, DROPPED - 1, UINT64_MAX), DROPPED);
	for (uint32_t swept = 0; swept < 2; swept++, (void)key_table_sweep(table, UINT32_MAX))
		for (uint64_t i = 0; i < COUNT; i++) {
			const struct key_entry e = entry_of(i), found = key_table_find(table, e.name);
			assert_int_equal(found.task, i < DROPPED ? 0 : e.task);
			assert_true(i < DROPPED || (found.time_ms == i && found.whose == e.whose && found.payload == e.payload));
		}
	assert_int_equal(key_table_owned(table, 3), (COUNT - DROPPED) / 7);
	world_free(w);
}

/* 1,000 principals, payloads of any size, and a thousand other tasks between two keys. */
static void test_a_key_takes_under_32_bytes_and_expires_in_pieces(void **state)
{
	(void)state;
	enum { COUNT = 200000 };
	struct world *w = world_new();
	struct tasks *t = w->t;
	const uint64_t empty = t->memory;
	apply_keys(t, &(struct log_record){ .body = span_of(&(uint64_t){ REC_VERSION }, 8) }, &w->last);
	for (uint64_t i = 1; i <= COUNT; i++, t->time_ms += 4)
		key_add(t, (struct key_entry){ .name = name_of(i), .task = 1000 * i, .whose = 1 + i % 1000, .payload = mix(i) >> 12 | 1ull << 61 }, 0);
	assert_in_range(t->memory - empty, 0, KEY_BYTES * COUNT);
	t->time_ms += w->config.key_window_ms;
	keys_expire(t);
	assert_int_equal(key_table_count(t->keys->table), COUNT - KEYS_EXPIRE_MAX);
	assert_int_equal(key_find(t, name_of(COUNT), t->time_ms).task, 0);
	while (keys_forget_ms(t) != UINT64_MAX || tasks_tend_keys(t, NULL))
		keys_expire(t);
	assert_in_range(t->memory - empty, 0, COUNT / 2);
	world_free(w);
}

static void add_keys(struct tasks *t, uint64_t from, uint64_t count)
{
	for (uint64_t i = from; i < from + count; i++, t->time_ms++)
		key_add(t, (struct key_entry){ .name = name_of(i), .task = i, .whose = i / 500, .payload = mix(i) }, t->keys->large ? i % 3 * 9000 : 0);
}

/* Meanwhile all of its keys expire, and others take their blocks' ids and their owners' numbers. */
static void test_a_gap_has_the_keys_of_the_moment_at_which_it_was_opened(void **state)
{
	(void)state;
	for (uint32_t large = 0; large < 2; large++) {
		struct world *w = world_new();
		struct tasks *t = w->t;
		struct buf whole = { NULL, 0, 0 }, around = { NULL, 0, 0 }, read = { NULL, 0, 0 };
		t->keys->large = large;
		add_keys(t, 1, 3000);
		assert_int_equal(key_table_drop(t->keys->table, 0, UINT64_MAX, 300), 300);
		tasks_once_put(t, &whole);
		struct gap *gap = tasks_keys_gap(t);
		gap_measure(gap);
		tasks_once_put_around(t, &around, gap);
		assert_int_equal(around.len + gap->bytes, whole.len);
		assert_int_equal(gap_crc(7, buf_span(&around), 0, around.len, gap), crc32c(7, buf_span(&whole)));

		add_keys(t, 4000, 1000);
		t->time_ms += w->config.key_window_ms + 20000;
		keys_expire(t);
		assert_int_equal(key_table_count(t->keys->table), 0);
		add_keys(t, 9000, 3000);
		struct gap_reader reader = { .around = buf_span(&around), .gap = gap };
		gap->rewind(gap);
		for (size_t len; (len = MIN_OF(whole.len - read.len, 1 + read.len % 1000)) > 0;)
			assert_int_equal(gap_read(&reader, buf_extend(&read, len), len), len);
		assert_memory_equal(read.data, whole.data, whole.len);

		const uint64_t held = t->memory;
		gap->close(gap);
		assert_true(tasks_tend_keys(t, NULL) && t->memory < held);
		buf_free(&reader.piece);
		buf_free(&whole);
		buf_free(&around);
		buf_free(&read);
		world_free(w);
	}
}

static void test_each_queue_has_its_window_over_restarts(void **state)
{
	(void)state;
	enum { KEYS = 12 };
	static const char *const queues[] = { "broker", "short", "long" };
	const uint64_t windows_ms[] = { 50000, 3000, 200000 };
	struct world *w = world_new();
	struct { uint64_t task, until_ms; } model[COUNT_OF(queues)][KEYS] = { 0 };
	for (uint64_t step = 1; step <= 1500; step++) {
		const uint64_t random = mix(step), queue = step < 200 ? 0 : random % 3, key = (random >> 8) % KEYS;
		char text[256];
		for (size_t q = 1; step == 200 && q < COUNT_OF(queues); q++) { /* until here, checkpoints have the plain layout */
			struct queue_settings settings = QUEUE_SETTINGS_UNSET;
			uint32_t records;
			settings.dedup_window_ms = (int64_t)windows_ms[q];
			assert_int_equal(tasks_propose_queue(w->t, LOG(w), span_str(queues[q]), &settings, true, &records, text), ERR_OK);
			world_flush(w);
		}
		w->now_ms += (random >> 16) % 3 * 500;
		(void)snprintf(text, sizeof text, "key %llu", (unsigned long long)key);
		const struct order o = { .queue = queues[queue], .seq = step, .resolved_below = step, .count = 1,
					 .head = { .type = span_str(queues[queue]), .key = span_str(text), .scope = key % 3 } };
		const uint64_t task = world_submit(w, &o);
		const bool known = w->now_ms < model[queue][key].until_ms;
		assert_int_equal(w->runs[0].duplicate, known ? DUPLICATE_DIFFERS : 0);
		assert_int_equal(task == model[queue][key].task, known);
		model[queue][key].task = task;
		model[queue][key].until_ms = known ? model[queue][key].until_ms : w->now_ms + windows_ms[queue];
		uint64_t remembered = 0;
		for (size_t i = 0; i < COUNT_OF(queues) * KEYS; i++)
			remembered += w->now_ms < model[i / KEYS][i % KEYS].until_ms;
		assert_int_equal(key_table_count(w->t->keys->table), remembered);
		if (step % 70 == 0)
			world_checkpoint(w);
		if (step % 90 == 0)
			world_restart(w);
	}
	world_free(w);
}

/* The record's version also has to carry the options that raise it to 3. */
static void test_the_window_of_the_first_submission_wins_over_restarts(void **state)
{
	(void)state;
	enum { KEYS = 12, QUEUE_MS = 20000 };
	const uint64_t windows_ms[] = { 0, 1, 3000, 200000 };
	struct world *w = world_new();
	struct { uint64_t task, until_ms; } model[KEYS] = { 0 };
	struct queue_settings settings = QUEUE_SETTINGS_UNSET;
	uint32_t records;
	char text[256];
	settings.dedup_window_ms = QUEUE_MS;
	assert_int_equal(tasks_propose_queue(w->t, LOG(w), span_str("q"), &settings, true, &records, text), ERR_OK);
	world_flush(w);
	for (uint64_t step = 1; step <= 1000; step++) {
		const uint64_t random = mix(step), window_ms = windows_ms[random % 4], key = (random >> 8) % KEYS;
		w->now_ms += (random >> 16) % 3 * 1500;
		(void)snprintf(text, sizeof text, "key %llu", (unsigned long long)key);
		const struct order o = { .queue = "q", .seq = step, .resolved_below = step, .count = 1,
					 .head = { .type = span_str("q"), .key = span_str(text), .key_window_ms = window_ms,
						   .flow_key = span_str(step % 3 ? "" : "acme") } };
		const uint64_t task = world_submit(w, &o);
		const bool known = w->now_ms < model[key].until_ms;
		assert_int_equal(task == model[key].task, known);
		model[key].task = task;
		model[key].until_ms = known ? model[key].until_ms : w->now_ms + (window_ms ? window_ms : QUEUE_MS);
		if (step % 70 == 0)
			world_checkpoint(w);
		if (step % 90 == 0)
			world_restart(w);
	}
	world_free(w);
}

/* world_restart compares the machine that has the forgotten rows with one from a checkpoint, which has not. */
static void test_the_keys_of_an_owner_are_forgotten_among_those_of_others(void **state)
{
	(void)state;
	enum { OWNERS = 3, KEYS = 300 };
	static const uint64_t scopes[OWNERS] = { 0, 3, 5 }, windows_ms[] = { 0, 20000 };
	struct tasks_config config = world_config(NULL);
	config.keys_max = 2000;
	struct world *w = world_new_with(&config);
	struct { uint64_t task, until_ms; } model[OWNERS][KEYS] = { 0 };
	for (uint64_t step = 1; step <= 3000; step++) {
		const uint64_t random = mix(step), owner = random % OWNERS, key = (random >> 8) % KEYS, window_ms = windows_ms[key % 2];
		char text[32];
		w->now_ms += 40;
		(void)snprintf(text, sizeof text, "key %llu", (unsigned long long)key);
		const struct order o = { .queue = "q", .seq = step, .resolved_below = step, .count = 1,
					 .head = { .key = span_str(text), .key_window_ms = window_ms, .scope = scopes[owner] } };
		const uint64_t task = world_submit(w, &o);
		const bool known = w->now_ms < model[owner][key].until_ms;
		assert_int_equal(task == model[owner][key].task, known);
		model[owner][key].task = task;
		model[owner][key].until_ms = known ? model[owner][key].until_ms : w->now_ms + (window_ms ? window_ms : config.key_window_ms);
		if (step % 470 == 0) {
			const uint64_t gone = step / 470 % OWNERS, before = key_table_count(w->t->keys->table);
			uint64_t had = 0;
			uint32_t records;
			for (size_t i = 0; i < KEYS; i++)
				had += w->now_ms < model[gone][i].until_ms;
			assert_true(tasks_propose_forget_keys(w->t, LOG(w), scopes[gone], &records) == ERR_OK && records == 1);
			world_flush(w);
			assert_true(had > 0 && key_table_count(w->t->keys->table) == before - had);
			assert_true(tasks_propose_forget_keys(w->t, LOG(w), scopes[gone], &records) == ERR_OK && records == 0);
			memset(model[gone], 0, sizeof model[gone]);
		}
		if (step % 500 == 0)
			world_checkpoint(w);
		if (step % 1400 == 0)
			world_restart(w);
	}
	world_free(w);
}

static void count_entry(void *ctx, const struct key_entry *e)
{
	*(uint64_t *)ctx += e->whose == 1;
}

/* One row in 50,000 is of the owner 1, and so is the first. Writes all rows, and drops them. */
static void pass_over_rows(uint64_t other_owners, bool forgotten)
{
	enum { COUNT = 200100, EVERY = 50000, KEPT = COUNT / EVERY + 1 };
	struct world *w = world_new();
	struct key_table *table = w->t->keys->table;
	uint64_t seen = 0;
	for (uint64_t i = 0; i < COUNT; i++)
		key_table_add(table, &(struct key_entry){ name_of(i), i, 1 + i, i % EVERY ? 2 + mix(i) % other_owners : 1, 0, 0 });
	for (uint64_t i = 0; forgotten && i < other_owners; i++)
		key_table_forget_owner(table, 2 + i);
	struct key_snapshot *snapshot = key_snapshot_new(table);
	while (key_snapshot_count_more(snapshot))
		continue;
	assert_int_equal(key_snapshot_count(snapshot, 0), forgotten ? KEPT : COUNT);
	for (key_snapshot_rewind(snapshot); key_snapshot_each(snapshot, 0, count_entry, &seen);)
		continue;
	key_snapshot_free(snapshot);
	assert_int_equal(key_table_drop(table, 0, UINT64_MAX, UINT64_MAX), forgotten ? KEPT : COUNT);
	assert_true(seen == KEPT && key_table_count(table) == 0 && key_table_ring_count(table, 0) == 0 && key_table_most_owned(table) == 0);
	world_free(w);
}

static void test_forgotten_keys_are_passed_over_in_blocks(void **state)
{
	(void)state;
	pass_over_rows(1, false);
	pass_over_rows(1, true);
	pass_over_rows(100, true);
}

static bool before_format_4(void *ctx, uint32_t format)
{
	(void)ctx;
	return format < 4;
}

static void test_a_window_is_refused_while_a_node_is_older(void **state)
{
	(void)state;
	struct world *w = world_new();
	struct order o = { .queue = "q", .seq = 1, .count = 1, .head = { .key = span_str("k"), .key_window_ms = 1000 } };
	w->config.hooks.may_write = before_format_4;
	world_restart(w);
	const struct submit_answer answer = world_propose(w, &o);
	assert_true(answer.records == 0 && answer.runs[0].code == ERR_UNSUPPORTED && strstr(answer.text, "0.4.0"));
	o.head.key_window_ms = 0;
	assert_int_equal(world_submit(w, &o), 1);
	world_free(w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_the_table_returns_what_was_added_while_it_grows_and_shrinks),
		cmocka_unit_test(test_a_key_takes_under_32_bytes_and_expires_in_pieces),
		cmocka_unit_test(test_a_gap_has_the_keys_of_the_moment_at_which_it_was_opened),
		cmocka_unit_test(test_each_queue_has_its_window_over_restarts),
		cmocka_unit_test(test_the_window_of_the_first_submission_wins_over_restarts),
		cmocka_unit_test(test_the_keys_of_an_owner_are_forgotten_among_those_of_others),
		cmocka_unit_test(test_forgotten_keys_are_passed_over_in_blocks),
		cmocka_unit_test(test_a_window_is_refused_while_a_node_is_older),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
