/* tests/unit/broker/test_timekeeper.c: which time and which date a node of a cluster takes from the reports of its peers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "broker/clock/timekeeper.h"

#define HOUR 3600000LL
#define DAY (24 * HOUR)
#define DATE 1800000000000LL /* the right date at NOW */
#define SILENT INT64_MIN
enum { NOW = 1000000, FRESH = 2000 };

static void hear_time(struct timekeeper *k, uint64_t now_ms, uint64_t term, bool leads, uint64_t time_ms)
{
	timekeeper_hear(k, now_ms, &(struct time_report){ .id = 2, .wall_ms = DATE + 2 * DAY, .time_ms = time_ms, .term = term, .leads = leads });
}

static void the_time_of_an_idle_log_continues_by_the_monotonic_clock(void **state)
{
	(void)state;
	struct timekeeper k = { .fresh_ms = FRESH };
	assert_int_equal(timekeeper_time(&k, NOW), 0);
	hear_time(&k, NOW, 0, false, 0);
	assert_int_equal(timekeeper_time(&k, NOW), 0);
	hear_time(&k, NOW, 3, true, DATE);
	assert_int_equal(timekeeper_time(&k, NOW + 5 * HOUR), DATE + 5 * HOUR);
}

static void a_restarted_node_gets_the_time_from_a_follower_and_the_latest_term_counts(void **state)
{
	(void)state;
	struct timekeeper k = { .fresh_ms = FRESH };
	hear_time(&k, NOW, 3, false, DATE);
	hear_time(&k, NOW, 2, true, DATE + DAY);
	hear_time(&k, NOW, 3, false, DATE + DAY);
	assert_int_equal(timekeeper_time(&k, NOW), DATE);
	hear_time(&k, NOW, 4, false, DATE - 7);
	assert_int_equal(timekeeper_time(&k, NOW), DATE - 7);
}

static void reports_that_were_held_up_do_not_set_the_time_back(void **state)
{
	(void)state;
	struct timekeeper k = { .fresh_ms = FRESH };
	hear_time(&k, NOW, 3, true, DATE);
	for (uint64_t sent_ms = 10; sent_ms < 5000; sent_ms += 50) /* this process was stopped for an hour, and the leader for most of it */
		hear_time(&k, NOW + HOUR, 3, true, DATE + sent_ms);
	assert_int_equal(timekeeper_time(&k, NOW + HOUR), DATE + HOUR);
}

static void a_follower_whose_monotonic_clock_drifts_stays_with_the_leader(void **state)
{
	(void)state;
	for (uint64_t own_ms = 240; own_ms <= 260; own_ms += 20) {
		struct timekeeper k = { .fresh_ms = FRESH };
		for (uint64_t i = 0; i <= 1000; i++)
			hear_time(&k, NOW + i * own_ms, 3, true, DATE + i * 250);
		assert_int_equal(timekeeper_time(&k, NOW + 1000 * own_ms), DATE + 250000);
	}
}

static void hear_old_leader(struct timekeeper *k, uint64_t after_ms, int64_t off_ms, uint64_t index, uint64_t own_index)
{
	timekeeper_hear(k, NOW + after_ms, &(struct time_report){ .id = 2, .time_ms = (uint64_t)(DATE + off_ms) + after_ms, .term = 3,
								   .leads = true, .derived = true, .index = index, .own_index = own_index });
}

static void a_time_derived_from_the_wall_clock_of_an_old_leader_needs_two_reports(void **state)
{
	(void)state;
	struct timekeeper k = { .fresh_ms = FRESH };
	hear_old_leader(&k, 0, DAY, 50, 10); /* this node lacks a REC_CLOCK */
	hear_old_leader(&k, 250, DAY, 50, 20);
	assert_int_equal(timekeeper_time(&k, NOW), 0);
	hear_old_leader(&k, 500, 0, 60, 55);
	hear_old_leader(&k, 750, 0, 70, 65);
	assert_int_equal(timekeeper_time(&k, NOW), DATE);
	hear_old_leader(&k, 1000, DAY, 70, 70); /* its clock has jumped, and the record of that is on its way */
	assert_int_equal(timekeeper_time(&k, NOW), DATE);
}

/* How far the clock of each voter is ahead, this node's first. */
struct vote_case { uint32_t voters; int64_t off[5], log, want; };

static struct time_view hear_clocks(struct timekeeper *k, struct raft_members *members, const struct vote_case *c)
{
	members->count = c->voters + 1;
	for (uint32_t i = 0; i <= c->voters; i++) { /* the last one is a standby with a wrong clock */
		int64_t off = i < c->voters ? c->off[i] : 9 * DAY;
		members->at[i] = (struct raft_member){ .id = i + 1, .votes = i < c->voters };
		if (i > 0) /* a silent one had a wrong clock when it was last heard */
			timekeeper_hear(k, off == SILENT ? NOW - FRESH : NOW,
					&(struct time_report){ .id = i + 1, .wall_ms = (uint64_t)(DATE + (off == SILENT ? 2 * DAY : off)) });
	}
	return (struct time_view){ members, 1, NOW, (uint64_t)(DATE + c->off[0]) };
}

static void the_date_is_that_of_the_majority(void **state)
{
	(void)state;
	static const struct vote_case cases[] = { /* log: the date that follows from the log's time */
		{ 3, { 2 * DAY, 0, 0 }, 0, 0 },
		{ 3, { -2 * HOUR, 0, 0 }, 0, 0 },
		{ 3, { 2 * DAY, 0, SILENT }, 0, 0 },
		{ 3, { 0, 2 * DAY, SILENT }, 0, 0 },
		{ 3, { 2 * DAY, SILENT, SILENT }, 0, 0 },
		{ 3, { 3000, 0, 0 }, 0, 3000 },          /* near enough: its own clock is the more exact one */
		{ 3, { DAY, -30, -40 }, 0, 0 },          /* reports are late */
		{ 3, { 0, 0, SILENT }, DAY, 0 },         /* the clocks were corrected */
		{ 3, { DAY, 0, 0 }, DAY, 0 },
		{ 5, { DAY, DAY, 0, SILENT, SILENT }, 0, 0 },
		{ 2, { DAY, 0 }, 0, 0 },
		{ 1, { DAY }, 0, DAY },
	};
	for (const struct vote_case *c = cases; c < cases + COUNT_OF(cases); c++) {
		struct timekeeper k = { .fresh_ms = FRESH };
		struct raft_members members;
		const struct time_view view = hear_clocks(&k, &members, c);
		if (timekeeper_date(&k, &view, (uint64_t)(DATE + c->log)) != (uint64_t)(DATE + c->want))
			fail_msg("case %td", c - cases);
	}
}

static void a_clock_at_the_limit_does_not_move_the_date_back_and_forth(void **state)
{
	(void)state;
	struct timekeeper k = { .fresh_ms = FRESH };
	struct raft_members members;
	for (int64_t i = 0; i < 4; i++) {
		const struct time_view view = hear_clocks(&k, &members, &(struct vote_case){ 3, { CLOCK_OFF_MS + 1 - i % 2 * 2, 0, 0 }, 0, 0 });
		assert_int_equal(timekeeper_date(&k, &view, DATE), DATE);
	}
}

static void an_outage_of_all_nodes_is_measured_by_the_majority(void **state)
{
	(void)state;
	static const struct vote_case cases[] = { /* log: the date of the last entry */
		{ 3, { 0, 0, 0 }, -DAY, 0 },
		{ 3, { 0, 0, SILENT }, -DAY, 0 },
		{ 3, { 2 * DAY, 0, 0 }, -DAY, 0 },
		{ 3, { -2 * HOUR, 0, 0 }, -DAY, 0 },
		{ 3, { 2 * DAY, 0, SILENT }, -DAY, 0 },
		{ 3, { 0, 2 * DAY, SILENT }, -1000, 0 },
		{ 3, { 1000 - DATE, 0, SILENT }, -DAY, 0 },      /* it has started in 1970 */
		{ 3, { -2 * HOUR, 0, SILENT }, -1000, 0 },
		{ 3, { -2 * HOUR, 0, SILENT }, -DAY, -2 * HOUR }, /* either may be right: durations end late, not early */
		{ 3, { 2 * DAY, 0, SILENT }, 60000, 0 },          /* the right clock was set back meanwhile */
		{ 3, { 2 * DAY, 0, 0 }, 2 * DAY - 1000, 0 },
		{ 5, { DAY, DAY, 0, SILENT, SILENT }, -HOUR, 0 },
		{ 5, { DAY, -DAY, 0, SILENT, SILENT }, -HOUR, 0 },
		{ 1, { 0 }, -DAY, 0 },
	};
	for (const struct vote_case *c = cases; c < cases + COUNT_OF(cases); c++) {
		struct timekeeper k = { .fresh_ms = FRESH };
		struct raft_members members;
		const struct time_view view = hear_clocks(&k, &members, c);
		if (timekeeper_date_after_outage(&k, &view, (uint64_t)(DATE + c->log)) != (uint64_t)(DATE + c->want))
			fail_msg("case %td", c - cases);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_time_of_an_idle_log_continues_by_the_monotonic_clock),
		cmocka_unit_test(a_restarted_node_gets_the_time_from_a_follower_and_the_latest_term_counts),
		cmocka_unit_test(reports_that_were_held_up_do_not_set_the_time_back),
		cmocka_unit_test(a_follower_whose_monotonic_clock_drifts_stays_with_the_leader),
		cmocka_unit_test(a_time_derived_from_the_wall_clock_of_an_old_leader_needs_two_reports),
		cmocka_unit_test(the_date_is_that_of_the_majority),
		cmocka_unit_test(a_clock_at_the_limit_does_not_move_the_date_back_and_forth),
		cmocka_unit_test(an_outage_of_all_nodes_is_measured_by_the_majority),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
