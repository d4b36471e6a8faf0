/* wire/base/file_watch.c on real files: when a change is reported, and when a failed load is tried again. */
#include "wire/base/file_watch.h"

#include <setjmp.h>
#include <stdarg.h>
#include <unistd.h>
#include <cmocka.h>

static void append(const char *path)
{
	FILE *file = fopen(path, "ae");
	assert_true(file && fputs("more", file) >= 0 && fclose(file) == 0);
}

static void a_change_is_reported_when_it_is_complete_and_a_failure_is_retried(void **state)
{
	(void)state;
	char path[] = "/tmp/hillock_watch_XXXXXX";
	assert_int_equal(close(mkstemp(path)), 0);
	struct file_watch w = { .paths = { "", NULL, path } };
	file_watch_loading(&w);
	for (int i = 0; i < 3; i++) { /* the writer is still at work */
		assert_int_equal(file_watch_look(&w), FILES_SAME);
		append(path);
	}
	assert_int_equal(file_watch_look(&w), FILES_SAME);
	assert_int_equal(file_watch_look(&w), FILES_CHANGED);

	file_watch_loading(&w);
	file_watch_failed(&w);
	for (int i = 1; i < FILE_WATCH_RETRY_LOOKS; i++)
		assert_int_equal(file_watch_look(&w), FILES_SAME);
	assert_int_equal(file_watch_look(&w), FILES_RETRY);

	file_watch_loading(&w);
	for (int i = 0; i < 2 * FILE_WATCH_RETRY_LOOKS; i++)
		assert_int_equal(file_watch_look(&w), FILES_SAME);
	assert_int_equal(unlink(path), 0);
	assert_int_equal(file_watch_look(&w), FILES_SAME);
	assert_int_equal(file_watch_look(&w), FILES_CHANGED);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(a_change_is_reported_when_it_is_complete_and_a_failure_is_retried) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
