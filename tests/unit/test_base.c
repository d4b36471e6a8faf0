/* tests/unit/test_base.c: the heap, hash table, backoff and JSON escaping of wire/base, each against a simple model,
 * and what the code expects of its compiler. */
#include <jansson.h>
#include <setjmp.h>
#include <stdarg.h>

#include "wire/base/backoff.h"
#include "wire/base/hash_table.h"
#include "wire/base/heap.h"
#include "wire/base/json_escape.h"

#include <cmocka.h>

enum { ENTRIES = 300, STEPS = 20000 };

static uint32_t random_below(uint64_t *seed, uint32_t bound)
{
	*seed = *seed * 48271 % INT32_MAX;
	return (uint32_t)(*seed % bound);
}

struct item { uint32_t key, *position; };

static bool item_before(const void *a, const void *b)
{
	return ((const struct item *)a)->key < ((const struct item *)b)->key;
}

static void a_heap_keeps_its_order_and_every_position(void **state)
{
	(void)state;
	for (size_t arity = 2; arity <= 4; arity++) {
		const struct heap_kind kind = { sizeof(struct item), arity, item_before, true, offsetof(struct item, position), 0 };
		struct item items[ENTRIES];
		uint32_t keys[ENTRIES] = { 0 }, positions[ENTRIES] = { 0 }; /* key 0: not in the heap */
		uint64_t seed = arity;
		size_t count = 0;

		for (int step = 0; step < STEPS; step++) {
			uint32_t chosen = random_below(&seed, ENTRIES), position = positions[chosen];
			keys[chosen] = random_below(&seed, 3) ? 1 + random_below(&seed, 100) : 0;
			if (keys[chosen]) {
				size_t hole = position ? position - 1 : count++;
				heap_sift(&kind, items, count, hole, &(struct item){ keys[chosen], &positions[chosen] });
			} else if (position) {
				heap_remove(&kind, items, count--, position - 1);
			}

			for (size_t i = 0; i < ENTRIES; i++)
				assert_true(positions[i] <= count && keys[i] == (positions[i] ? items[positions[i] - 1].key : 0));
			for (size_t i = 1; i < count; i++)
				assert_true(items[(i - 1) / arity].key <= items[i].key && *items[i].position == i + 1);
		}
	}
}

static void a_hash_table_finds_equal_hashes_newest_first(void **state)
{
	struct entry { struct hash_node node; int added; } entries[ENTRIES] = { 0 }; /* added: at which step; 0: not in the table */
	struct hash_table table = { 0 };
	uint64_t seed = 1;
	(void)state;

	for (int step = 1; step < STEPS; step++) {
		/* There are 40 hashes. They share one bucket at first, and are split as the table grows. */
		struct entry *chosen = &entries[random_below(&seed, ENTRIES)];
		if (chosen->added)
			hash_table_remove(&table, &chosen->node);
		else
			hash_table_add(&table, &chosen->node, (uint64_t)random_below(&seed, 40) * 64);
		chosen->added = chosen->added ? 0 : step;

		uint64_t hash = (uint64_t)random_below(&seed, 40) * 64;
		uint32_t count = 0, expected = 0, found = 0;
		for (size_t i = 0; i < ENTRIES; i++) {
			count += entries[i].added != 0;
			expected += entries[i].added != 0 && entries[i].node.hash == hash;
		}

		int newer = step + 1;
		for (struct hash_node *at = NULL; (at = hash_table_find(&table, hash, at)) != NULL; found++) {
			int added = CONTAINER_OF(at, struct entry, node)->added;
			assert_true(at->hash == hash && added != 0 && added < newer);
			newer = added;
		}
		assert_int_equal(found, expected);
		assert_int_equal(table.count, count);
		assert_true(count <= table.bucket_count);
	}
	hash_table_free(&table);
}

static void a_backoff_doubles_up_to_its_limit_without_overflow(void **state)
{
	uint64_t seed = 1;
	(void)state;

	for (int step = 0; step < STEPS; step++) {
		uint64_t delay = random_below(&seed, 8), max = UINT64_MAX >> random_below(&seed, 64);
		delay <<= random_below(&seed, 62);
		max -= random_below(&seed, 2);

		uint64_t expected = MIN_OF(delay, max);
		for (uint64_t doublings = 0; doublings < 70; doublings++) {
			assert_int_equal(backoff_double(delay, doublings, max), expected);
			expected = expected > max - expected ? max : 2 * expected;
		}
		assert_int_equal(backoff_double(delay, UINT64_MAX, max), expected);
	}
}

static void escaped_text_is_read_back_by_a_json_parser(void **state)
{
	/* Each piece of input, and its form with JSON_KEEP_UTF8. No two pieces join to one character. */
	static const char *const pieces[][2] = {
		{ "a /~", "a /~" }, { "\"", "\\\"" }, { "\\", "\\\\" }, { "\n\x1f\x7f", "\\u000a\\u001f\\u007f" },
		{ "\xc2\x9f\xc2\xa0", "\\u009f\xc2\xa0" }, { "\xe2\x80\xa8\xe2\x80\xa9", "\\u2028\\u2029" },
		{ "\xf0\x9f\x98\x80\xf4\x8f\xbf\xbf", "\xf0\x9f\x98\x80\xf4\x8f\xbf\xbf" },
		/* Invalid: no such byte, cut short, overlong, a surrogate, above U+10FFFF. */
		{ "\xff", "\\ufffd" }, { "\xe2\x80", "\\ufffd\\ufffd" }, { "\xc0\xaf", "\\ufffd\\ufffd" },
		{ "\xed\xa0\x80", "\\ufffd\\ufffd\\ufffd" }, { "\xf4\x90\x80\x80", "\\ufffd\\ufffd\\ufffd\\ufffd" },
	};
	uint64_t seed = 1;
	(void)state;

	for (int step = 0; step < STEPS; step++) {
		enum json_escape_mode mode = (enum json_escape_mode)(step % 3);
		struct buf text = { 0 }, expected = { 0 }, escaped = { 0 };
		buf_append(&expected, "\"", 1);
		for (int i = 0; i < 3; i++) {
			const char *const *piece = pieces[random_below(&seed, COUNT_OF(pieces))];
			buf_append(&text, piece[0], strlen(piece[0]));
			if (mode != JSON_FROM_LATIN1)
				buf_append(&expected, piece[1], strlen(piece[1]));
		}
		for (size_t i = 0; mode == JSON_FROM_LATIN1 && i < text.len; i++) {
			char unit[8];
			buf_append(&expected, unit, (size_t)snprintf(unit, sizeof unit, "\\u%04x", text.data[i]));
		}
		buf_append(&expected, "\"", 1);

		buf_append(&escaped, "\"", 1);
		for (size_t at = 0; at < text.len;) {
			char scratch[JSON_ESCAPE_BYTES];
			struct span next = json_escape_next(buf_span(&text), &at, mode, scratch);
			buf_append(&escaped, next.data, next.len);
		}
		buf_append(&escaped, "\"", 1);

		json_t *got = json_loadb((const char *)escaped.data, escaped.len, JSON_DECODE_ANY, NULL);
		json_t *want = json_loadb((const char *)expected.data, expected.len, JSON_DECODE_ANY, NULL);
		assert_true(json_equal(got, want));
		if (mode == JSON_KEEP_UTF8)
			assert_true(span_eq(buf_span(&escaped), buf_span(&expected)));
		for (size_t i = 0; mode != JSON_KEEP_UTF8 && i < escaped.len; i++)
			assert_in_range(escaped.data[i], ' ', '~');

		json_decref(got);
		json_decref(want);
		buf_free(&text);
		buf_free(&expected);
		buf_free(&escaped);
	}
}

struct small_or_large { union { uint8_t small; uint64_t large[3]; }; };

__attribute__((noinline)) static void set_small(struct small_or_large *target) { *target = (struct small_or_large){ .small = 1 }; }

/* C does not promise this, and GCC does it only with an option that CMakeLists.txt sets. */
static void an_initializer_clears_the_rest_of_a_union(void **state)
{
	(void)state;
	struct small_or_large reused = { .large = { UINT64_MAX, UINT64_MAX, UINT64_MAX } };
	set_small(&reused);
	assert_int_equal(reused.large[0], 1);
	assert_int_equal(reused.large[1] | reused.large[2], 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_heap_keeps_its_order_and_every_position),
		cmocka_unit_test(a_hash_table_finds_equal_hashes_newest_first),
		cmocka_unit_test(a_backoff_doubles_up_to_its_limit_without_overflow),
		cmocka_unit_test(escaped_text_is_read_back_by_a_json_parser),
		cmocka_unit_test(an_initializer_clears_the_rest_of_a_union),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
