/* tests/unit/storage/test_checkpoint_interval.c: large checkpoints are rarer, within bounds on the replay and on disk space. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "storage/log/checkpoint_interval.h"

static uint64_t interval_mib(uint64_t checkpoint_mib, uint64_t free_mib)
{
	return checkpoint_interval(checkpoint_mib << 20, free_mib << 20) >> 20;
}

static void only_a_large_checkpoint_on_a_disk_with_space_waits_longer(void **state)
{
	(void)state;
	assert_int_equal(interval_mib(10, 100000), 20);
	assert_int_equal(interval_mib(100, 100000), 400);
	assert_int_equal(interval_mib(100, 3000), 200);
}

static void the_extra_replay_does_not_grow_with_the_state(void **state)
{
	(void)state;
	assert_int_equal(interval_mib(5000, 1000000), 10256);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(only_a_large_checkpoint_on_a_disk_with_space_waits_longer),
		cmocka_unit_test(the_extra_replay_does_not_grow_with_the_state),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
