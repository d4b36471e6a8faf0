/* Who makes synced writes, on made-up machines. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "storage/io/stint.h"

enum { WRITES = 100000, THREAD_US = 40 /* its two wake-ups */ };

struct machine {
	int64_t disk_us;
	uint32_t late_percent; /* writes that take up to 4 ms more, whoever makes them */
	uint32_t tick_percent; /* writes of the ring that wait for a tick */
	int64_t tick_us;
};

static uint32_t below(uint32_t limit)
{
	static uint64_t seed = 1;
	seed = seed * 6364136223846793005u + 1442695040888963407u;
	return (uint32_t)(seed >> 33) % limit;
}

/* The percentage of writes that the thread makes. */
static uint32_t share(struct stint *s, struct machine m)
{
	uint32_t by_thread = 0;
	for (int i = 0; i < WRITES; i++) {
		int64_t us = m.disk_us + (below(100) < m.late_percent ? below(4000) : 0);
		by_thread += s->left > 0;
		if (s->left > 0) {
			stint_thread_wrote(s, (us + THREAD_US) * 1000);
			continue;
		}

		us += below(100) < m.tick_percent ? m.tick_us : 0;
		s->slept_ns += (uint64_t)us * 1000;
		stint_ring_wrote(s, us * 1000);
	}
	return by_thread * 100 / WRITES;
}

static void test_the_ring_keeps_the_writes_where_the_thread_is_no_quicker(void **state)
{
	(void)state;
	assert_int_equal(share(&(struct stint){ 0 }, (struct machine){ .disk_us = 150 }), 0);
	assert_in_range(share(&(struct stint){ 0 }, (struct machine){ .disk_us = 250, .late_percent = 5 }), 0, 15);
	assert_in_range(share(&(struct stint){ 0 }, (struct machine){ .disk_us = 250, .late_percent = 20 }), 0, 33);
	assert_in_range(share(&(struct stint){ 0 }, (struct machine){ .disk_us = 8000 }), 0, 33);
}

static void test_the_thread_has_them_where_the_ring_waits_for_ticks(void **state)
{
	(void)state;
	assert_in_range(share(&(struct stint){ 0 }, (struct machine){ 150, 0, 100, 4000 }), 98, 100);
	assert_in_range(share(&(struct stint){ 0 }, (struct machine){ 150, 0, 100, 1000 }), 98, 100);
	assert_in_range(share(&(struct stint){ 0 }, (struct machine){ 150, 0, 30, 4000 }), 98, 100);
	assert_in_range(share(&(struct stint){ 0 }, (struct machine){ 250, 10, 50, 4000 }), 98, 100);
	assert_in_range(share(&(struct stint){ 0 }, (struct machine){ 2000, 0, 100, 4000 }), 98, 100);
}

static void test_what_is_over_is_forgotten(void **state)
{
	(void)state;
	struct stint s = { 0 };
	(void)share(&s, (struct machine){ .disk_us = 1000000 });
	assert_in_range(share(&s, (struct machine){ 150, 0, 100, 4000 }), 97, 100);
	assert_in_range(share(&s, (struct machine){ .disk_us = 150 }), 0, 5);
}

static void a_loop_that_is_late_itself_keeps_the_ring(void **state)
{
	struct stint s = { 0 };
	(void)state;
	for (int i = 0; i < 100; i++) {
		stint_begin_write(&s, 600000, 4096);
		assert_int_equal(s.left, 0);

		s.slept_ns += 200000;
		stint_ring_wrote(&s, 1500000);
		assert_int_equal(s.left, 0);
	}
}

static void begin_after_sleep(struct stint *s, uint64_t ns, uint64_t bytes)
{
	s->slept_ns += ns;
	stint_begin_write(s, ns, bytes);
}

static void a_light_load_gets_the_thread_and_a_heavy_one_does_not(void **state)
{
	struct stint s = { 0 };
	(void)state;
	begin_after_sleep(&s, 100000, 4096);   /* a producer that waits for each confirm */
	begin_after_sleep(&s, 1000000, 65536); /* a large batch */
	assert_int_equal(s.left, 0);
	begin_after_sleep(&s, 600000, 4096);
	assert_int_equal(s.left, 2);
	s.left = 100;
	begin_after_sleep(&s, 600000, 4096);
	assert_int_equal(s.left, 100);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_the_ring_keeps_the_writes_where_the_thread_is_no_quicker),
		cmocka_unit_test(test_the_thread_has_them_where_the_ring_waits_for_ticks),
		cmocka_unit_test(a_light_load_gets_the_thread_and_a_heavy_one_does_not),
		cmocka_unit_test(a_loop_that_is_late_itself_keeps_the_ring),
		cmocka_unit_test(test_what_is_over_is_forgotten),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
