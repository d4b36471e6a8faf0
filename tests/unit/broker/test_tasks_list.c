/* tests/unit/broker/test_tasks_list.c: listing tasks by state looks at a bounded part of a large backlog for each page, and misses
 * nothing. */
#include "tests/unit/tasks_world.h"

enum { FRAME = 4000, FRAMES = 150, BACKLOG = FRAME * FRAMES, PAGE = 2 };

/* One task ends in each of three states, or stays leased. Returns the number of the first of the four. */
static uint64_t four_tasks(struct world *w, struct holder *holder, uint64_t seq)
{
	uint64_t held[4];
	(void)world_submit(w, &(struct order){ "few", .producer = 2, .seq = seq, .count = 4, .head.retention_ms = 60000 });
	assert_int_equal(world_lease(w, "few", holder, 4, held), 4);
	world_report(w, holder, held[0], REPORT_REJECT, ERR_PERMANENT);
	world_report(w, holder, held[1], REPORT_COMPLETE, 0);
	world_report(w, holder, held[2], REPORT_START, 0);
	return held[0];
}

/* Pages through the list. Returns the number of pages. */
static uint32_t expect_listed(struct world *w, enum task_state state, const uint64_t *want, uint32_t count)
{
	uint64_t cursor = 0, page[PAGE];
	uint32_t pages = 0, found = 0;
	do {
		uint32_t got = tasks_list(w->t, world_queue(w, "few"), state, cursor, PAGE, page, &cursor);
		assert_in_range(found + got, 0, count);
		for (uint32_t i = 0; i < got; i++)
			assert_int_equal(page[i], want[found++]);
		pages++;
	} while (cursor != 0);
	assert_int_equal(found, count);
	return pages;
}

static void a_search_through_a_large_backlog_takes_several_pages(void **state)
{
	(void)state;
	struct world *w = world_new();
	struct holder *holder = tasks_holder_new(w->t, NULL);
	w->segment_bytes = 1 << 20;
	const uint64_t a = four_tasks(w, holder, 1);
	for (uint64_t seq = 1; seq <= BACKLOG; seq += FRAME)
		(void)world_submit(w, &(struct order){ "later", .seq = seq, .resolved_below = seq, .count = FRAME, .head.delay_ms = 3600000 });
	const uint64_t b = four_tasks(w, holder, 5);
	uint64_t first[PAGE], next;
	assert_int_equal(tasks_list(w->t, 0, TASK_DEAD, 0, PAGE, first, &next), 1);
	assert_in_range(next, a + 1, b - 1);
	(void)expect_listed(w, TASK_DEAD, (const uint64_t[]){ a, b }, 2);
	(void)expect_listed(w, TASK_DONE, (const uint64_t[]){ a + 1, b + 1 }, 2);
	(void)expect_listed(w, TASK_STARTED, (const uint64_t[]){ a + 2, b + 2 }, 2);
	(void)expect_listed(w, TASK_LEASED, (const uint64_t[]){ a + 3, b + 3 }, 2);
	(void)expect_listed(w, TASK_UNKNOWN, (const uint64_t[]){ a, a + 1, a + 2, a + 3, b, b + 1, b + 2, b + 3 }, 8);
	assert_int_equal(expect_listed(w, TASK_SCHEDULED, NULL, 0), 1); /* the counters of the queue answer that */
	tasks_holder_lost(w->t, LOG(w), holder, w->now_ms);
	world_free(w);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(a_search_through_a_large_backlog_takes_several_pages) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
