/* tests/unit/storage/test_io_suspend.c: the clock of the real io counts the time that the machine was suspended. A leader's lease depends
 * on that.
 *
 * This program has its own clock_gettime, which does to the clocks what a suspend does. */
#include "storage/io/io_os_impl.h"

#include <setjmp.h>
#include <stdarg.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include <cmocka.h>

static time_t suspended_s;

static int clock_with_suspends(clockid_t id, struct timespec *t)
{
	int res = (int)syscall(SYS_clock_gettime, id, t);
	t->tv_sec += id == CLOCK_BOOTTIME || id == CLOCK_REALTIME ? suspended_s : 0;
	return res;
}
int clock_gettime(clockid_t, struct timespec *) __attribute__((alias("clock_with_suspends")));

static void the_clock_runs_while_the_machine_is_suspended(void **state)
{
	(void)state;
	uint64_t before_ns = os_now();
	suspended_s += 3600;
	assert_true(os_now() - before_ns >= 3600 * 1000000000ull);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(the_clock_runs_while_the_machine_is_suspended) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
