/* tests/unit/broker/test_cluster_links.c: pacing on paths of many kinds, buffers, files of keys, and what differs between nodes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "broker/cluster/conflict.h"
#include "broker/links/keys.h"
#include "broker/links/link.h"
#include "broker/links/pace.h"

enum { ELECTION_MS = 500, STEP_US = 1000, ACKS_MAX = 4096 };

/* A sender that always has more, a queue that drains at `rate`, and a receiver whose ACKs come back after `delay_us`. */
struct path {
	struct pace pace;
	uint64_t rate, delay_us, now_us, drained_us;
	struct { struct node_piece piece; uint64_t at_us; } acks[ACKS_MAX];
	uint32_t first, end;
	uint64_t longest_queue_us, carried; /* of the latest run */
	struct buf out;
};

static void send_more(struct path *p)
{
	static const uint8_t zeros[256 << 10];
	struct node_msg m;
	char text[128];
	while (pace_queued(&p->pace, LANE_FILES) <= p->pace.window)
		pace_queue(&p->pace, LANE_FILES, &(struct node_msg){ .kind = NODE_DATA, .bytes = span_of(zeros, sizeof zeros) });
	p->out.len = 0;
	pace_send(&p->pace, p->now_us, &p->out);
	for (size_t at = 0, used; at < p->out.len; at += used) {
		assert_int_equal(node_decode(span_sub(buf_span(&p->out), at, p->out.len - at), SIZE_MAX, &m, &used, text), ERR_OK);
		p->drained_us = MAX_OF(p->drained_us, p->now_us) + used * 1000000 / p->rate;
		if (m.piece.sent_us == 0)
			continue;
		assert_true(p->end - p->first < ACKS_MAX);
		p->acks[p->end % ACKS_MAX].piece = m.piece;
		p->acks[p->end++ % ACKS_MAX].at_us = p->drained_us + p->delay_us;
	}
}

static void run(struct path *p, uint32_t seconds)
{
	uint64_t before = p->pace.acked;
	p->longest_queue_us = 0;
	for (uint64_t until_us = p->now_us + seconds * 1000000ull; p->now_us < until_us; p->now_us += STEP_US) {
		for (; p->first < p->end && p->acks[p->first % ACKS_MAX].at_us <= p->now_us; p->first++)
			assert_true(pace_acked(&p->pace, p->now_us, &p->acks[p->first % ACKS_MAX].piece));
		send_more(p);
		p->longest_queue_us = MAX_OF(p->longest_queue_us, p->drained_us - MIN_OF(p->drained_us, p->now_us));
	}
	p->carried = p->pace.acked - before;
}

static struct path *path_new(uint64_t mbits, uint64_t delay_ms, uint64_t first_round_trip_ms)
{
	struct path *p = calloc(1, sizeof *p);
	assert_non_null(p);
	p->rate = mbits * 1000000 / 8;
	p->delay_us = delay_ms * 1000;
	p->now_us = 1000000;
	pace_begin(&p->pace, ELECTION_MS, p->now_us, first_round_trip_ms * 1000);
	return p;
}

static void is_busy_with_a_short_queue(struct path *p, uint32_t seconds)
{
	run(p, seconds);
	assert_in_range(p->carried, p->rate * seconds * 3 / 4, p->rate * seconds * 11 / 10);
	assert_in_range(p->longest_queue_us, 0, ELECTION_MS * 1000 / 4);
}

static void path_free(struct path *p)
{
	pace_free(&p->pace);
	buf_free(&p->out);
	free(p);
}

static void slow_fast_and_long_paths_are_kept_busy_with_a_short_queue(void **state)
{
	static const uint64_t paths[][2] = { { 10, 1 }, { 30, 1 }, { 30, 100 }, { 300, 40 } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(paths); i++) {
		struct path *p = path_new(paths[i][0], paths[i][1], paths[i][1]);
		is_busy_with_a_short_queue(p, 3);
		path_free(p);
	}
}

static void the_window_follows_a_slower_and_a_longer_route(void **state)
{
	struct path *p = path_new(100, 1, 1);
	(void)state;
	run(p, 1);
	p->rate /= 10;
	run(p, 2);
	is_busy_with_a_short_queue(p, 2);
	p->delay_us = 150000;
	run(p, 22);
	is_busy_with_a_short_queue(p, 5);
	path_free(p);
}

static void a_first_round_trip_behind_a_queue_is_corrected(void **state)
{
	struct path *p = path_new(30, 1, 200);
	(void)state;
	run(p, 11);
	is_busy_with_a_short_queue(p, 2);
	path_free(p);
}

static void an_ack_of_bytes_that_were_not_sent_is_refused(void **state)
{
	struct path *p = path_new(30, 1, 1);
	(void)state;
	send_more(p);
	assert_false(pace_acked(&p->pace, p->now_us, &(struct node_piece){ .total = p->pace.sent + 1, .sent_us = p->now_us }));
	assert_false(pace_acked(&p->pace, p->now_us, &(struct node_piece){ .total = 8, .sent_us = p->now_us + 1 }));
	assert_false(pace_acked(&p->pace, p->now_us, &(struct node_piece){ .total = 8, .flight = UINT64_MAX, .sent_us = p->now_us }));
	path_free(p);
}

/* Makes a buffer that once held a burst, and now holds `rest`. */
static struct buf after_a_burst(const char *rest)
{
	struct buf b = { NULL, 0, 0 };
	buf_reserve(&b, 8 << 20);
	buf_append(&b, rest, strlen(rest));
	return b;
}

static void releasing_buffers_keeps_their_content_and_a_send_in_progress(void **state)
{
	(void)state;
	struct node_link link = { .in = after_a_burst("half a message"), .sending = after_a_burst("being sent"), .busy = true };
	link.pace.lanes[LANE_ENTRIES] = (struct lane){ .queue = after_a_burst("was sent|waits"), .at = strlen("was sent|") };
	struct links all = { .first = &link };
	const uint8_t *being_sent = link.sending.data;

	assert_in_range(links_release_buffers(&all), 15 << 20, 16 << 20);
	assert_true(span_eq(buf_span(&link.in), span_str("half a message")));
	assert_true(span_eq(buf_span(&link.pace.lanes[LANE_ENTRIES].queue), span_str("waits")));
	assert_int_equal(pace_queued(&link.pace, LANE_ENTRIES), strlen("waits"));
	assert_ptr_equal(link.sending.data, being_sent);
	assert_int_equal(links_release_buffers(&all), 0);

	buf_free(&link.in);
	buf_free(&link.sending);
	pace_free(&link.pace);
}

static void only_the_separator_makes_several_keys(void **state)
{
	struct keys keys;
	(void)state;
	assert_true(keys_read(span_str("\xef\xbb\xbf first line\n\n# second --- line\r\n \n"), &keys));
	assert_int_equal(keys.count, 1);
	assert_true(span_eq(keys.at[0], span_str(" first line\n\n# second --- line")));
	assert_true(keys_read(span_str("one\r\n" KEYS_SEPARATOR " \r\n\n two" KEYS_SEPARATOR "\n"), &keys));
	assert_int_equal(keys.count, 3);
	assert_true(span_eq(keys.at[0], span_str("one")) && span_eq(keys.at[1], span_str("\n two")) && keys.at[2].len == 0);
}

static void only_settings_that_both_nodes_report_can_conflict(void **state)
{
	char text[CONFLICT_TEXT], a[NODE_SETTINGS] = "", b[NODE_SETTINGS] = "";
	(void)state;
	assert_false(conflict_between("a", "x=1 xy=2", "old", "", text));
	assert_false(conflict_between("a", "x=1 xy=2", "later", "z=3 xy=2", text));
	assert_true(conflict_between("a", "x=1 xy=", "b", "xy=2 x=1", text));
	assert_string_equal(text, "xy is \"\" on a and \"2\" on b");
	conflict_setting(a, sizeof a, "prefix", "with space/one/");
	conflict_setting(b, sizeof b, "prefix", "with space/two/");
	assert_true(conflict_between("a", a, "b", b, text));
}

static void two_nodes_agree_wherever_they_are_in_the_list(void **state)
{
	uint32_t pair[2] = { 0 };
	(void)state;
	assert_false(conflict_find_equal_sums((const uint32_t[]){ 7, 8, 9 }, 3, pair));
	assert_false(conflict_find_equal_sums((const uint32_t[]){ 0, 0, 7 }, 3, pair));

	assert_true(conflict_find_equal_sums((const uint32_t[]){ 8, 7, 7 }, 3, pair));
	assert_true(pair[0] == 1 && pair[1] == 2);
	assert_true(conflict_find_equal_sums((const uint32_t[]){ 7, 8, 7 }, 3, pair));
	assert_true(pair[0] == 0 && pair[1] == 2);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(two_nodes_agree_wherever_they_are_in_the_list),
		cmocka_unit_test(slow_fast_and_long_paths_are_kept_busy_with_a_short_queue),
		cmocka_unit_test(the_window_follows_a_slower_and_a_longer_route),
		cmocka_unit_test(a_first_round_trip_behind_a_queue_is_corrected),
		cmocka_unit_test(an_ack_of_bytes_that_were_not_sent_is_refused),
		cmocka_unit_test(releasing_buffers_keeps_their_content_and_a_send_in_progress),
		cmocka_unit_test(only_the_separator_makes_several_keys),
		cmocka_unit_test(only_settings_that_both_nodes_report_can_conflict),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
