/* tests/unit/storage/test_raft_node.c: situations of a Raft group that chance meets too seldom, and how soon things happen. */
#include "raft_world.h"

static struct node *a, *b, *c; /* the leader, and two others */

static void group(uint64_t seed, uint32_t voters)
{
	world_begin(seed, voters, 4);
	a = leader_within(20 * ELECTION);
	assert_non_null(a);
	b = &w.nodes[1 + a->id % voters];
	c = &w.nodes[1 + b->id % voters];
	run(2 * BEAT);
}

static void commit(uint32_t count)
{
	for (; count > 0; count--) {
		assert_int_equal(submit(a), ERR_OK);
		run(2);
		assert_int_equal(a->applied, a->last);
	}
}

static void the_only_voter_leads_at_once_in_a_new_term(void **state)
{
	(void)state;
	group(1, 1);
	uint64_t term = a->hard_state.term;
	crash(a);
	start(a);
	assert_true(leads(a));
	assert_int_equal(a->hard_state.term, term + 1);
	assert_false(raft_node_has_lease(a->raft, clock_of(a)));
	assert_int_equal(change(a, RAFT_ADD, 2), ERR_AGAIN); /* before its barrier */
	assert_int_equal(raft_node_transfer(a->raft, clock_of(a), 0), ERR_NOT_FOUND);
}

static void an_entry_takes_one_round_trip_and_is_sent_once_also_after_lost_heartbeats(void **state)
{
	(void)state;
	group(1, 3);
	w.loss = 100;
	run(3 * BEAT);
	w.loss = 0;
	w.entries_sent = 0;
	commit(100);
	assert_int_equal(w.entries_sent, 200);
}

static void restart_with(struct node *x, uint32_t election_ms)
{
	crash(x);
	x->election_ms = election_ms;
	start(x);
}

/* Of three nodes with ten times the usual timeout. */
static void patient_group(void)
{
	group(1, 3);
	for (uint32_t id = 1; id <= 3; id++)
		restart_with(&w.nodes[id], 10 * ELECTION);
	a = leader_within(100 * ELECTION);
	assert_non_null(a);
	b = &w.nodes[1 + a->id % 3];
	c = &w.nodes[1 + b->id % 3];
	run(2 * BEAT);
}

/* In this test and the next, the world checks that the old leader has no lease when the new one is elected (K7). */
static void a_lease_is_as_short_as_the_timeout_of_the_followers(void **state)
{
	(void)state;
	patient_group();
	restart_with(b, ELECTION);
	restart_with(c, ELECTION);
	run(12 * ELECTION);
	assert_true(raft_node_has_lease(a->raft, clock_of(a)));
	isolate(a, true);
	run(5 * ELECTION);
	assert_true(leads(a) && (leads(b) || leads(c)));
}

static void a_restart_with_a_shorter_timeout_does_not_cut_a_lease_short(void **state)
{
	(void)state;
	patient_group();
	isolate(a, true);
	restart_with(b, ELECTION);
	restart_with(c, ELECTION);
	run(7 * ELECTION);
	assert_true(raft_node_has_lease(a->raft, clock_of(a)));
	run(8 * ELECTION);
	assert_true(leads(b) || leads(c));
}

static void the_longest_log_is_elected_although_it_has_missed_terms(void **state)
{
	(void)state;
	group(1, 3);
	crash(c);
	commit(1);
	crash(a);
	c->hard_state.term += 5;
	start(c);
	assert_ptr_equal(leader_within(8 * ELECTION), b);
}

static void a_standby_that_has_not_heard_of_its_promotion_votes(void **state)
{
	(void)state;
	group(1, 2);
	start(c = node_add());
	assert_int_equal(change(a, RAFT_ADD, c->id), ERR_OK);
	run(ELECTION);
	isolate(c, true);
	assert_int_equal(change(a, RAFT_PROMOTE, c->id), ERR_OK);
	run(BEAT);
	crash(a);
	isolate(c, false);
	assert_ptr_equal(leader_within(3 * ELECTION), b);
}

/* The promotion stays on its leader, which then needs the standby's vote. The next leader's barrier reaches only the standby. */
static void a_standby_with_the_longest_log_passes_it_to_a_voter(void **state)
{
	(void)state;
	for (uint64_t seed = 1; seed <= 20; seed++) {
		group(seed, 3);
		struct node *standby = node_add();
		start(standby);
		assert_int_equal(change(a, RAFT_ADD, standby->id), ERR_OK);
		run(ELECTION);
		isolate(a, true);
		assert_int_equal(change(a, RAFT_PROMOTE, standby->id), ERR_OK);
		while (!leads(b) && !leads(c))
			step();
		w.cut[b->id][c->id] = w.cut[c->id][b->id] = true;
		run(4 * BEAT);
		crash(leads(b) ? b : c);
		memset(w.cut, 0, sizeof w.cut);
		const struct node *next = leader_within(6 * ELECTION);
		HOLDS(next != NULL && next != standby);
	}
}

static void a_node_that_was_cut_off_or_removed_disturbs_nobody(void **state)
{
	(void)state;
	group(1, 5);
	uint64_t term = a->hard_state.term;
	assert_int_equal(change(a, RAFT_REMOVE, b->id), ERR_OK);
	isolate(c, true);
	run(10 * ELECTION);
	isolate(c, false);
	run(10 * ELECTION);
	assert_true(leads(a) && a->hard_state.term == term && c->applied == a->last);
}

static void a_leader_that_hears_nobody_makes_way(void **state)
{
	(void)state;
	group(1, 3);
	w.cut[b->id][a->id] = w.cut[c->id][a->id] = true;
	run(ELECTION + 2 * BEAT);
	assert_int_equal(submit(a), ERR_UNAVAILABLE);
	assert_non_null(leader_within(8 * ELECTION));
}

static void a_node_that_has_just_started_elects_nobody(void **state)
{
	(void)state;
	group(1, 3);
	w.cut[a->id][c->id] = true;
	run(3 * ELECTION);
	isolate(a, true);
	crash(b);
	start(b);
	run(ELECTION - 1);
	assert_false(leads(c));
	assert_non_null(leader_within(4 * ELECTION));
}

static void a_damaged_log_elects_nobody_who_has_less_than_it_had_and_is_mended(void **state)
{
	(void)state;
	group(1, 3);
	crash(c);
	commit(3);
	crash(b);
	damage(b, b->durable - 3);
	start(b);
	run(4 * BEAT);
	assert_true(leads(a) && b->durable == a->last && b->hard_state.lost_up_to.index == 0);
	crash(a);
	crash(b);
	run(BEAT);
	damage(b, b->durable - 3);
	start(b);
	start(c);
	assert_null(leader_within(20 * ELECTION));
	start(a);
	assert_ptr_equal(leader_within(3 * ELECTION), a);
}

static void a_transfer_waits_for_no_timeout_and_a_lost_connection_for_the_lease_only(void **state)
{
	(void)state;
	for (uint64_t seed = 1; seed <= 100; seed++) {
		group(seed, 3);
		assert_int_equal(submit(a), ERR_OK);
		assert_int_equal(raft_node_transfer(a->raft, clock_of(a), c->id), ERR_OK);
		assert_int_equal(submit(a), ERR_UNAVAILABLE);
		run(3 * BEAT);
		assert_ptr_equal(leader_within(1), c);
		crash(c);
		run(2);
		tell_gone(c);
		HOLDS(leader_within(ELECTION + 3 * BEAT) != NULL);
	}
}

static void no_leader_is_elected_while_one_behind_a_rejecting_firewall_has_its_lease(void **state)
{
	(void)state;
	group(1, 3);
	isolate(a, true);
	tell_gone(a);
	assert_true(raft_node_has_lease(a->raft, clock_of(a)));
	for (; raft_node_has_lease(a->raft, clock_of(a)); step())
		assert_false(leads(b) || leads(c));
	assert_non_null(leader_within(ELECTION / 2));
}

/* That member may run release 0.2.0, which votes at once when the leader's port refuses. */
static void a_lease_does_not_rest_on_a_member_whose_connection_has_ended(void **state)
{
	(void)state;
	group(1, 3);
	tell_gone(b);
	assert_true(raft_node_has_lease(a->raft, clock_of(a)));
	tell_gone(c);
	assert_false(raft_node_has_lease(a->raft, clock_of(a)));
	assert_ptr_equal(leader_within(2 * BEAT), a);
}

static void a_transfer_to_a_dead_node_is_given_up(void **state)
{
	(void)state;
	group(1, 3);
	crash(c);
	assert_int_equal(raft_node_transfer(a->raft, clock_of(a), c->id), ERR_OK);
	run(ELECTION + BEAT);
	commit(1);
}

static void no_change_is_made_that_would_stop_the_group(void **state)
{
	(void)state;
	group(1, 3);
	assert_int_equal(change(b, RAFT_ADD, 4), ERR_UNAVAILABLE);
	assert_int_equal(change(a, RAFT_REMOVE, a->id), ERR_INVALID_INPUT);
	assert_int_equal(change(a, RAFT_REMOVE, 4), ERR_NOT_FOUND);
	assert_int_equal(change(a, RAFT_ADD, b->id), ERR_EXISTS);
	assert_int_equal(change(a, RAFT_PROMOTE, b->id), ERR_EXISTS);
	assert_int_equal(change(a, RAFT_ADD, node_add()->id), ERR_OK);
	assert_int_equal(change(a, RAFT_REMOVE, c->id), ERR_AGAIN); /* one at a time */
	run(BEAT);
	assert_int_equal(change(a, RAFT_PROMOTE, 4), ERR_AGAIN); /* it is not there */
	crash(c);
	run(2 * ELECTION);
	assert_int_equal(change(a, RAFT_REMOVE, b->id), ERR_AGAIN);
	assert_int_equal(change(a, RAFT_REMOVE, c->id), ERR_OK);
	run(BEAT);
	commit(1);
}

static void nonsense_is_dropped_and_another_history_stops_the_node(void **state)
{
	(void)state;
	group(1, 3);
	uint64_t term = a->hard_state.term;
	struct raft_message m = { RAFT_APPEND, .from = a->id, .to = b->id, .term = term, .position = { a->last, term } };
	const struct raft_entry bad[] = { { RAFT_COMMAND, .term = term + 1 }, { RAFT_COMMAND, .term = term - 1 }, { RAFT_CHANGE, .term = term } };
	for (size_t i = 0; i < COUNT_OF(bad); i++) {
		m.entry = bad[i];
		assert_true(raft_node_receive(b->raft, clock_of(b), &m));
		assert_int_equal(b->writes, 0);
	}
	m.entry.type = RAFT_NO_ENTRY;
	m.term = m.position.term = term + 1;
	assert_false(raft_node_receive(b->raft, clock_of(b), &m));
}

static void ignore_hard_state(void *ctx, const struct raft_hard_state *hard_state) { (void)ctx, (void)hard_state; }
static void ignore_write(void *ctx, uint64_t index, const struct raft_entry *entry) { (void)ctx, (void)index, (void)entry; }
static void ignore_send(void *ctx, const struct raft_message *m) { (void)ctx, (void)m; }

/* No real leader does this. It must not make the follower commit beyond the end of its log, which an assertion would catch. */
static void a_leader_that_contradicts_itself_breaks_no_invariant(void **state)
{
	(void)state;
	group(1, 3);
	struct raft_node_hooks hooks = { .save_hard_state = ignore_hard_state, .write = ignore_write, .send = ignore_send };
	struct raft_node *n = raft_node_new(&(struct raft_node_config){ b->id, ELECTION, BEAT, 8, .members = *raft_node_members(b->raft),
									.hooks = hooks });
	raft_node_start(n, 1, &(struct raft_hard_state){ 0 });
	const struct raft_message sent[] = {
		{ .position = { 0, 0 }, .entry = { RAFT_COMMAND, .term = 1 } },
		{ .position = { 1, 1 }, .entry = { RAFT_COMMAND, .term = 1 } },
		{ .position = { 0, 0 }, .entry = { RAFT_COMMAND, .term = 2 }, .commit = 2 },
	};
	for (size_t i = 0; i < COUNT_OF(sent); i++) {
		struct raft_message m = sent[i];
		m.from = a->id;
		m.to = b->id;
		m.term = 2;
		assert_true(raft_node_receive(n, 1, &m));
	}
	assert_int_equal(raft_node_commit(n), 1);
	raft_node_free(n);
}

static void members_of_the_first_release_are_read_and_no_part_of_them(void **state)
{
	uint8_t bytes[] = { 1, 1, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 'n', 'o', 'd', 'e', 0, 1, 0 };
	struct raft_members members;
	(void)state;
	for (size_t len = 0; len <= sizeof bytes; len++)
		assert_int_equal(members_decode(span_of(bytes, len), &members), len >= 23);
	assert_true(members.count == 1 && members_is_voter(&members, 1));
	bytes[22] = 0;
	assert_false(members_decode(span_of(bytes, sizeof bytes), &members));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_only_voter_leads_at_once_in_a_new_term),
		cmocka_unit_test(an_entry_takes_one_round_trip_and_is_sent_once_also_after_lost_heartbeats),
		cmocka_unit_test(a_lease_is_as_short_as_the_timeout_of_the_followers),
		cmocka_unit_test(a_restart_with_a_shorter_timeout_does_not_cut_a_lease_short),
		cmocka_unit_test(the_longest_log_is_elected_although_it_has_missed_terms),
		cmocka_unit_test(a_standby_that_has_not_heard_of_its_promotion_votes),
		cmocka_unit_test(a_standby_with_the_longest_log_passes_it_to_a_voter),
		cmocka_unit_test(a_node_that_was_cut_off_or_removed_disturbs_nobody),
		cmocka_unit_test(a_leader_that_hears_nobody_makes_way),
		cmocka_unit_test(a_node_that_has_just_started_elects_nobody),
		cmocka_unit_test(a_damaged_log_elects_nobody_who_has_less_than_it_had_and_is_mended),
		cmocka_unit_test(a_transfer_waits_for_no_timeout_and_a_lost_connection_for_the_lease_only),
		cmocka_unit_test(no_leader_is_elected_while_one_behind_a_rejecting_firewall_has_its_lease),
		cmocka_unit_test(a_lease_does_not_rest_on_a_member_whose_connection_has_ended),
		cmocka_unit_test(a_transfer_to_a_dead_node_is_given_up),
		cmocka_unit_test(no_change_is_made_that_would_stop_the_group),
		cmocka_unit_test(nonsense_is_dropped_and_another_history_stops_the_node),
		cmocka_unit_test(a_leader_that_contradicts_itself_breaks_no_invariant),
		cmocka_unit_test(members_of_the_first_release_are_read_and_no_part_of_them),
	};
	return cmocka_run_group_tests(tests, NULL, world_end);
}
