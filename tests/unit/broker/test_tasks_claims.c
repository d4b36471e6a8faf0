/* tests/unit/broker/test_tasks_claims.c: after a crash, workers claim the leases that the log does not have. */
#include "tests/unit/claims_world.h"

#include "broker/tasks/edit/freeze.h"

static void a_young_lease_survives_two_crashes(void **state)
{
	struct fixture *f = *state;
	submit(f);
	const uint64_t waiting = submit(f);
	const struct task_ref ref = deliver(f, 1);

	for (int i = 0; i < 2; i++) {
		crash(f);
		assert_int_equal(next(f), 0);
		assert_true(come_back(f, 1, &ref));
		assert_int_equal(next(f), waiting);
	}
	assert_int_equal(report(f, 1, ref, REPORT_COMPLETE), ERR_OK);
	assert_int_equal(world_info(f->w, "q").done_total, 1);
}

static void only_old_tasks_of_the_missing_workers_queues_wait(void **state)
{
	struct fixture *f = *state;
	const uint64_t old = submit(f), other = submit_to(f, "other", (struct task_head){ 0 });
	(void)deliver(f, 1);
	enrol(f, 2, "other");
	crash(f);

	(void)come_back(f, 2, NULL);
	assert_int_equal(next_in(f, "other"), other);
	const uint64_t young = submit(f);
	assert_int_equal(next(f), young);

	pass(f, WAIT_MS - 1);
	assert_int_equal(next(f), young);
	pass(f, 1);
	assert_int_equal(next(f), old);
	assert_int_equal(tasks_takeover_count(f->w->t).missed, 1);
}

static void a_new_task_does_not_pass_a_backlog(void **state)
{
	struct fixture *f = *state;
	const uint64_t delivered = submit(f);
	submit(f);
	(void)deliver(f, 1);
	crash(f);

	const uint64_t young = submit(f);
	assert_int_equal(next(f), 0);
	assert_true(tasks_waits_for_claims(f->w->t, young));

	pass(f, WAIT_MS);
	assert_int_equal(next(f), delivered);
}

static void a_new_task_passes_as_many_tasks_as_the_missing_workers_can_hold(void **state)
{
	struct fixture *f = *state;
	for (int i = 0; i < 5; i++)
		submit(f);
	for (int i = 0; i < 4; i++)
		(void)deliver(f, 1);
	const struct task_ref claimed = deliver(f, 2);
	crash(f);

	const uint64_t young = submit(f);
	assert_int_equal(next(f), young);
	assert_true(come_back(f, 2, &claimed));
	assert_int_equal(next(f), young);

	crash(f); /* the young task is an old one now, and no worker has had it */
	submit(f);
	assert_true(come_back(f, 2, &claimed));
	assert_int_equal(next(f), 0);
}

static void a_late_worker_claims_nothing_from_a_later_leader(void **state)
{
	struct fixture *f = *state;
	submit(f);
	const struct task_ref late = deliver(f, 1);
	crash(f);
	pass(f, WAIT_MS);
	const struct task_ref current = deliver(f, 2);
	enrol(f, 1, "q");

	crash(f);
	assert_false(come_back(f, 1, &late));
	assert_true(come_back(f, 2, &current));
}

static void a_lease_that_was_taken_away_stays_lost(void **state)
{
	struct fixture *f = *state;
	submit(f);
	const struct task_ref lost = deliver(f, 1);
	lose(f, 1);
	tasks_unenrol(f->w->t, 1);
	assert_int_equal(next(f), 0); /* until the record is applied */
	commit(f);
	const struct task_ref current = deliver(f, 2);
	enrol(f, 1, "q");

	crash(f);
	assert_false(come_back(f, 1, &lost));
	assert_true(come_back(f, 2, &current));
}

static void the_newest_token_wins_in_either_order(void **state)
{
	struct fixture *f = *state;
	for (int newest_first = 0; newest_first < 2; newest_first++) {
		submit(f);
		const struct task_ref older = deliver(f, 1);
		assert_int_equal(report(f, 1, older, REPORT_RELEASE), ERR_OK);
		const struct task_ref newer = deliver(f, 2);

		crash(f);
		if (!newest_first)
			assert_true(come_back(f, 1, &older));
		assert_true(come_back(f, 2, &newer));
		assert_false(come_back(f, 1, &older));
		assert_int_equal(f->w->signals[0].signal, SIGNAL_LEASE_LOST);
		assert_int_equal(report(f, 1, older, REPORT_COMPLETE), ERR_STALE_LEASE);
		assert_int_equal(report(f, 2, newer, REPORT_COMPLETE), ERR_OK);
	}
}

static void a_session_claims_only_in_the_queues_that_it_has_served(void **state)
{
	struct fixture *f = *state;
	submit(f);
	submit_to(f, "other", (struct task_head){ 0 });
	const struct task_ref ref = deliver(f, 1);
	enrol(f, 2, "other");
	crash(f);

	assert_false(come_back(f, 2, &ref));
	assert_false(come_back(f, 3, &ref));
	assert_false(tasks_may_claim(session(f, 1), &(struct task_ref){ ref.task, 1, f->w->config.epoch }));
	assert_false(tasks_may_claim(session(f, 1), &(struct task_ref){ ref.task, 100000, ref.epoch }));
	assert_false(tasks_may_claim(session(f, 1), &(struct task_ref){ submit(f), 1, ref.epoch }));
	assert_true(come_back(f, 1, &ref));
}

static void expiry_waits_for_the_workers(void **state)
{
	struct fixture *f = *state;
	submit_to(f, "q", (struct task_head){ .expires_ms = 100 });
	const uint64_t unstarted = submit_to(f, "q", (struct task_head){ .expires_ms = 100 });
	const struct task_ref ref = deliver(f, 1);
	crash(f);
	pass(f, 300);
	assert_int_equal(world_info(f->w, "q").expired_total, 0);

	assert_true(come_back(f, 1, &ref));
	assert_true(tasks_is_overdue(f->w->t, unstarted, f->w->now_ms));

	/* The old leader has answered this Start, but the worker resends the frame that it was in. */
	const struct report_item start = { .ref = ref, .verb = REPORT_START, .flags = REPORT_FLAG_AWAIT };
	assert_int_equal(world_say(f->w, session(f, 1), start, NULL), ERR_OK);
	pass(f, 2000);
	assert_int_equal(world_state(f->w, unstarted), TASK_EXPIRED);
	assert_int_equal(report(f, 1, ref, REPORT_COMPLETE), ERR_OK);
}

static void limit(struct fixture *f, int64_t concurrency, int64_t key_concurrency)
{
	struct queue_settings settings = QUEUE_SETTINGS_UNSET;
	uint32_t records;
	char text[256];
	const bool is_new = tasks_queue_count(f->w->t) == 0;
	settings.concurrency = concurrency;
	settings.key_concurrency = key_concurrency;
	assert_int_equal(tasks_propose_queue(f->w->t, LOG(f->w), span_str("q"), &settings, is_new, &records, text), ERR_OK);
	commit(f);
}

static void a_limited_queue_waits_as_a_whole_and_counts_the_claims(void **state)
{
	struct fixture *f = *state;
	limit(f, 1, 0);
	submit(f);
	const struct task_ref ref = deliver(f, 1);

	crash(f);
	const uint64_t young = submit(f);
	assert_int_equal(next(f), 0);
	assert_true(come_back(f, 1, &ref));
	assert_int_equal(next(f), 0);
	assert_int_equal(report(f, 1, ref, REPORT_COMPLETE), ERR_OK);
	assert_int_equal(next(f), young);
}

static void a_claim_keeps_its_turn_before_a_redriven_task(void **state)
{
	struct fixture *f = *state;
	const struct task_head ordered = { .order_key = span_str("k") };
	uint32_t records;
	char text[256];
	const uint64_t first = submit_to(f, "q", ordered);
	submit_to(f, "q", ordered);
	assert_int_equal(report(f, 1, deliver(f, 1), REPORT_REJECT), ERR_OK);
	const struct task_ref second = deliver(f, 1);
	assert_int_equal(tasks_propose_retry(f->w->t, LOG(f->w), first, &records, text), ERR_OK);
	commit(f);

	crash(f);
	assert_true(come_back(f, 1, &second));
	assert_int_equal(next(f), 0);
	assert_int_equal(report(f, 1, second, REPORT_COMPLETE), ERR_OK);
	assert_int_equal(next(f), first);
}

static void a_cancellation_reaches_the_worker_or_ends_the_task(void **state)
{
	struct fixture *f = *state;
	uint32_t records;
	char text[256];
	submit(f);
	const uint64_t waiting = submit(f);
	const struct task_ref ref = deliver(f, 1);
	crash(f);

	for (uint64_t task = ref.task; task <= waiting; task++)
		assert_int_equal(tasks_propose_cancel(f->w->t, LOG(f->w), task, span_str("no"), f->w->now_ms, &records, text), ERR_OK);
	pass(f, 100);
	assert_int_equal(world_info(f->w, "q").cancelled_total, 0);

	assert_true(come_back(f, 1, &ref));
	assert_int_equal(f->w->signals[0].signal, SIGNAL_CANCEL);
	pass(f, 100);
	assert_int_equal(world_state(f->w, waiting), TASK_CANCELLED);
	assert_int_equal(report(f, 1, ref, REPORT_COMPLETE), ERR_OK);
}

static void a_running_latest_wins_task_is_not_replaced(void **state)
{
	struct fixture *f = *state;
	const struct task_head latest = { .dedup = DEDUP_LATEST, .dedup_key = span_str("k") };
	submit_to(f, "q", latest);
	const struct task_ref ref = deliver(f, 1);
	crash(f);

	const uint64_t newer = submit_to(f, "q", latest);
	pass(f, 100);
	assert_true(come_back(f, 1, &ref));
	assert_int_equal(f->w->signal_count, 0);
	assert_int_equal(next(f), 0);
	assert_int_equal(report(f, 1, ref, REPORT_COMPLETE), ERR_OK);
	assert_int_equal(next(f), newer);
}

static void a_purge_waits_and_spares_the_claimed_task(void **state)
{
	struct fixture *f = *state;
	struct purge_work work;
	uint32_t records;
	char text[256];
	submit(f);
	submit(f);
	const struct task_ref ref = deliver(f, 1);
	crash(f);

	assert_int_equal(tasks_purge_begin(f->w->t, span_str("q"), false, &work, text), ERR_OK);
	assert_int_equal(tasks_propose_purge(f->w->t, LOG(f->w), &work, &records, text), ERR_RESOURCE_EXHAUSTED);
	assert_true(come_back(f, 1, &ref));
	assert_int_equal(world_purge(f->w, "q", false), 1);
}

static void a_child_may_come_before_its_parent_is_listed(void **state)
{
	struct fixture *f = *state;
	uint64_t root;
	char text[256];
	submit(f);
	const struct task_ref ref = deliver(f, 1);
	crash(f);

	assert_int_equal(tasks_parent(f->w->t, ref.task, session(f, 1), &root, text), ERR_OK);
	assert_int_not_equal(tasks_parent(f->w->t, ref.task, session(f, 2), &root, text), ERR_OK);
}

static void an_unlisted_at_most_once_task_returns_only_after_a_complete_list(void **state)
{
	struct fixture *f = *state;
	submit(f);
	submit(f);
	const struct task_ref never_arrived = deliver_at_most_once(f, 1), forgotten = deliver_at_most_once(f, 2);
	crash(f);

	(void)come_back_with(f, 1, NULL, true);
	assert_false(tasks_losses_are_pending(session(f, 1)));
	(void)come_back_with(f, 2, NULL, false);
	assert_true(tasks_losses_are_pending(session(f, 2)));
	assert_true(tasks_end_is_pending(f->w->t, &forgotten));

	commit(f);
	assert_false(tasks_losses_are_pending(session(f, 2)));
	assert_int_equal(world_state(f->w, forgotten.task), TASK_LOST);
	assert_int_equal(next(f), never_arrived.task);
}

static void a_report_waits_while_its_at_most_once_lease_is_ending(void **state)
{
	struct fixture *f = *state;
	submit(f);
	const struct report_item item = { .ref = deliver_at_most_once(f, 1), .verb = REPORT_COMPLETE };
	const struct msg_report m = { .items = &item, .count = 1 };
	crash(f);

	assert_true(tasks_admit_report(session(f, 1), &m, f->w->now_ms)); /* it comes before the list */
	assert_int_equal(world_say(f->w, session(f, 1), item, NULL), ERR_OK);
	assert_false(tasks_admit_report(session(f, 1), &m, f->w->now_ms));
	commit(f);
	assert_true(tasks_admit_report(session(f, 1), &m, f->w->now_ms));
}

static void no_leader_waits_after_a_planned_stop_or_for_a_worker_that_has_left(void **state)
{
	struct fixture *f = *state;
	submit(f);
	const uint64_t waiting = submit(f);
	const struct task_ref ref = deliver(f, 1);
	tasks_hand_over(f->w->t, LOG(f->w), f->w->now_ms);
	commit(f);
	crash(f);
	assert_int_equal(next(f), waiting);
	assert_true(come_back(f, 1, &ref));

	const struct task_ref young = deliver(f, 2);
	assert_false(tasks_holder_is_logged(session(f, 2)));
	assert_int_equal(report(f, 2, young, REPORT_RELEASE), ERR_OK);
	assert_true(tasks_holder_is_logged(session(f, 2)));
	tasks_unenrol(f->w->t, 2);
	commit(f);
	crash(f);
	assert_int_equal(next(f), waiting);
}

static void a_planned_stop_keeps_the_workers_that_are_still_awaited(void **state)
{
	struct fixture *f = *state;
	submit(f);
	const struct task_ref ref = deliver(f, 1);
	crash(f);
	tasks_hand_over(f->w->t, LOG(f->w), f->w->now_ms);
	commit(f);
	crash(f);
	assert_true(come_back(f, 1, &ref));
}

static void the_checkpoint_has_the_roster_and_refuses_a_cut_one(void **state)
{
	struct fixture *f = *state;
	struct buf stored = { 0 }, again = { 0 };
	char text[256];
	submit(f);
	submit_to(f, "other", (struct task_head){ 0 });
	enrol(f, 2, "other");
	enrol(f, 2, "q");
	submit(f);
	(void)deliver(f, 1);
	(void)deliver(f, 1);
	commit(f);
	roster_checkpoint(f->w->t, &stored);

	struct tasks *restored = tasks_new(&f->w->config);
	assert_int_equal(roster_restore(restored, buf_span(&stored), text), ERR_OK);
	roster_checkpoint(restored, &again);
	assert_int_equal(stored.len, 8 + 3 * 16);
	assert_int_equal(stored.data[8 + 14], 2); /* the most leases of the first session */
	assert_true(span_eq(buf_span(&stored), buf_span(&again)));
	assert_int_equal(roster_restore(restored, span_of(stored.data, stored.len - 1), text), ERR_DAMAGED);

	tasks_free(restored);
	buf_free(&stored);
	buf_free(&again);
}

/* The worker answers every PING, and reports nothing. */
static void pass_blocked(struct fixture *f, uint64_t key, uint64_t ms)
{
	for (uint64_t passed = 0; passed < ms; passed += 50) {
		tasks_holder_answered(session(f, key), f->w->now_ms);
		pass(f, 50);
	}
}

static void a_listed_task_does_not_expire_until_its_worker_gives_it_back(void **state)
{
	struct fixture *f = *state;
	for (int variant = 0; variant < 4; variant++) {
		const bool is_at_most_once = variant & 1, is_running = variant & 2;
		submit_to(f, "q", (struct task_head){ .expires_ms = 100 });
		const struct task_ref ref = is_at_most_once ? deliver_at_most_once(f, 1) : deliver(f, 1);
		crash(f);

		assert_true(come_back(f, 1, &ref));
		pass_blocked(f, 1, 2000);
		assert_int_equal(f->w->signals[0].code, ERR_EXPIRED); /* the recall */
		assert_int_equal(world_state(f->w, ref.task), TASK_LEASED);

		const uint64_t expired = world_info(f->w, "q").expired_total;
		assert_int_equal(report(f, 1, ref, is_running ? REPORT_COMPLETE : REPORT_RELEASE), ERR_OK);
		pass(f, 100);
		assert_int_equal(world_info(f->w, "q").expired_total - expired, !is_running);
	}
}

/* The worker answers a recall or a cancellation that only the earlier leader knew of. It has dropped the task either way. */
static void a_task_that_was_stopped_for_the_earlier_leader_does_not_stay_leased(void **state)
{
	struct fixture *f = *state;
	const struct { struct task_head head; bool is_at_most_once, has_started; enum task_state next; } cases[] = {
		{ .head.expires_ms = 1, .next = TASK_DEAD }, /* it may have run, so it is not reported as expired */
		{ .head.max_attempts = 1, .next = TASK_DEAD },
		{ .is_at_most_once = true, .next = TASK_DEAD },
		{ .head.max_attempts = 2, .has_started = true, .next = TASK_SCHEDULED },
		{ .next = TASK_READY },
	};
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		submit_to(f, "q", cases[i].head);
		const struct task_ref ref = cases[i].is_at_most_once ? deliver_at_most_once(f, 1) : deliver(f, 1);
		crash(f);

		assert_true(come_back(f, 1, &ref));
		if (cases[i].has_started)
			(void)report(f, 1, ref, REPORT_START);
		assert_int_equal(report(f, 1, ref, REPORT_CANCELLED), ERR_OK);
		pass(f, 50);
		assert_int_equal(world_state(f->w, ref.task), cases[i].next);
	}
}

static void a_listed_task_times_out_without_a_repeated_start(void **state)
{
	struct fixture *f = *state;
	const struct lease_terms terms[] = { { .execution_ms = 1000 }, { .heartbeat_ms = 1000 }, { .silence_ms = 1000 } };
	for (size_t i = 0; i < COUNT_OF(terms); i++) {
		submit_to(f, "q", (struct task_head){ .expires_ms = i == 0 ? 100 : 0, .max_attempts = 1 });
		const struct task_ref ref = deliver(f, 1);
		crash(f);

		f->terms = terms[i];
		assert_true(come_back(f, 1, &ref));
		pass_blocked(f, 1, 950);
		assert_int_equal(world_state(f->w, ref.task), TASK_LEASED);
		pass_blocked(f, 1, 800);
		assert_int_equal(world_state(f->w, ref.task), TASK_DEAD);
	}
}

static void a_namespace_awaits_the_claims_of_its_own_queues(void **state)
{
	struct fixture *f = *state;
	const struct span own = span_str("default");
	submit(f);
	const struct task_ref ref = deliver(f, 1);
	crash(f);

	assert_true(tasks_awaits_claims_in(f->w->t, own));
	assert_false(tasks_awaits_claims_in(f->w->t, span_str("other")));
	assert_true(come_back(f, 1, &ref));
	assert_false(tasks_awaits_claims_in(f->w->t, own));
	assert_int_equal(tasks_leased_in(f->w->t, own), 1);
}

static void no_token_displaces_a_logged_run(void **state)
{
	struct fixture *f = *state;
	submit(f);
	const struct task_ref ref = deliver(f, 1), invented = { ref.task, ref.attempt + 1, ref.epoch };
	assert_int_equal(report(f, 1, ref, REPORT_START), ERR_OK);
	enrol(f, 2, "q");
	pass(f, 2000);
	crash(f);

	assert_false(tasks_may_claim(session(f, 2), &invented));
	assert_true(come_back(f, 1, &ref));
	assert_false(come_back(f, 2, &invented));
}

static void a_logged_run_that_is_released_can_be_claimed_by_its_next_worker(void **state)
{
	struct fixture *f = *state;
	submit(f);
	submit(f);
	const struct task_ref older = deliver(f, 1);
	assert_int_equal(report(f, 1, older, REPORT_START), ERR_OK);
	pass(f, 2000);
	assert_int_equal(report(f, 1, older, REPORT_RELEASE), ERR_OK);
	const struct task_ref newer = deliver(f, 2);
	assert_int_equal(newer.task, older.task);

	crash(f);
	assert_false(come_back(f, 1, &older));
	assert_true(come_back(f, 2, &newer));
}

static void a_claim_beyond_a_limit_is_refused(void **state)
{
	struct fixture *f = *state;
	for (int by_key = 0; by_key < 2; by_key++) {
		const struct task_head head = { .flow_key = span_str("k") };
		limit(f, !by_key, by_key);
		submit_to(f, "q", head);
		const uint64_t waiting = submit_to(f, "q", head);
		const struct task_ref ref = deliver(f, 1), invented = { waiting, 1, ref.epoch };
		enrol(f, 2, "q");
		crash(f);

		tasks_claim(session(f, 1), &ref, &f->terms, f->w->now_ms);
		assert_false(tasks_may_claim(session(f, 1), &invented));
		assert_true(come_back(f, 1, &ref));
		assert_true(tasks_may_claim(session(f, 2), &invented)); /* the first worker may be about to repeat a Release */
		assert_int_equal(report(f, 1, ref, REPORT_START), ERR_OK);
		assert_false(tasks_may_claim(session(f, 2), &invented));

		pass(f, 2000);
		enrol(f, 2, "q");
		crash(f);
		assert_false(come_back(f, 2, &(struct task_ref){ waiting, 1, f->w->config.epoch - 1 }));
		assert_true(come_back(f, 1, &ref));
		assert_int_equal(report(f, 1, ref, REPORT_COMPLETE), ERR_OK);
		assert_int_equal(report(f, 1, deliver(f, 1), REPORT_COMPLETE), ERR_OK);
	}
}

static void the_roster_rests_while_the_log_is_full(void **state)
{
	struct fixture *f = *state;
	submit(f);
	tasks_enrol(f->w->t, 1, world_queue(f->w, "q"));
	assert_int_equal(tasks_roster_next_ms(f->w->t, 1000), 0);

	f->w->full = true;
	tasks_propose_roster(f->w->t, LOG(f->w));
	assert_in_range(tasks_roster_next_ms(f->w->t, 1000), 1001, 1100);

	f->w->full = false;
	commit(f);
	assert_true(tasks_is_enrolled(f->w->t, 1, world_queue(f->w, "q")));
	assert_int_equal(tasks_roster_next_ms(f->w->t, 1000), UINT64_MAX);
}

static void a_claim_counts_against_the_rate_limit(void **state)
{
	struct fixture *f = *state;
	struct queue_settings settings = QUEUE_SETTINGS_UNSET;
	uint32_t records;
	char text[256];
	settings.rate = 1;
	assert_int_equal(tasks_propose_queue(f->w->t, LOG(f->w), span_str("q"), &settings, true, &records, text), ERR_OK);
	commit(f);
	submit(f);
	const struct task_ref ref = deliver(f, 1);
	crash(f);

	const uint64_t waiting = submit(f);
	assert_int_equal(next(f), 0); /* it would spend the token that the missing lease has spent */
	assert_true(come_back(f, 1, &ref));
	assert_int_equal(next(f), 0);
	pass(f, 1100);
	assert_int_equal(next(f), waiting);
}

static void a_higher_priority_passes_a_backlog(void **state)
{
	struct fixture *f = *state;
	const struct task_head urgent = { .priority = 9 };
	submit_to(f, "q", urgent); /* the missing worker may have this one */
	for (int i = 0; i < 5000; i++)
		submit_to(f, "q", (struct task_head){ .priority = 4, .flow_key = span_str(i % 2 ? "k" : NULL) });
	(void)deliver(f, 1);
	crash(f);

	const uint64_t behind = submit_to(f, "q", (struct task_head){ .priority = 4 }), below = submit(f);
	assert_int_equal(next(f), 0);
	assert_true(tasks_waits_for_claims(f->w->t, behind) && tasks_waits_for_claims(f->w->t, below));

	const uint64_t above = submit_to(f, "q", (struct task_head){ .priority = 5 }), beside = submit_to(f, "q", urgent);
	assert_false(tasks_waits_for_claims(f->w->t, above));
	assert_int_equal(deliver(f, 2).task, beside);
	assert_int_equal(deliver(f, 2).task, above);
	assert_int_equal(next(f), 0);
}

static void a_higher_priority_keeps_to_ordering_keys_and_limits(void **state)
{
	struct fixture *f = *state;
	limit(f, 0, 1);
	submit_to(f, "q", (struct task_head){ .order_key = span_str("o"), .flow_key = span_str("k") });
	submit(f);
	submit(f);
	(void)deliver(f, 1);
	crash(f);

	submit_to(f, "q", (struct task_head){ .priority = 9, .order_key = span_str("o") });
	const uint64_t limited = submit_to(f, "q", (struct task_head){ .priority = 9, .flow_key = span_str("k") });
	assert_int_equal(next(f), 0);
	assert_true(tasks_waits_for_claims(f->w->t, limited));

	const uint64_t unlimited = submit_to(f, "q", (struct task_head){ .priority = 9 });
	assert_int_equal(next(f), unlimited);
	limit(f, 10, 1);
	assert_int_equal(next(f), 0);
}

static void a_delay_that_ends_during_the_wait_needs_no_claim(void **state)
{
	struct fixture *f = *state;
	f->w->config.claim_wait_ms = LIMBO_MS;
	submit(f);
	const uint64_t delayed = submit_to(f, "q", (struct task_head){ .delay_ms = 1500 });
	(void)deliver(f, 1);
	crash(f);

	pass(f, 1600);
	assert_int_equal(tasks_takeover_count(f->w->t).awaited, 1);
	assert_int_equal(deliver(f, 2).task, delayed);
	assert_int_equal(next(f), 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		CASE(a_young_lease_survives_two_crashes),
		CASE(only_old_tasks_of_the_missing_workers_queues_wait),
		CASE(a_new_task_does_not_pass_a_backlog),
		CASE(a_new_task_passes_as_many_tasks_as_the_missing_workers_can_hold),
		CASE(a_late_worker_claims_nothing_from_a_later_leader),
		CASE(a_lease_that_was_taken_away_stays_lost),
		CASE(the_newest_token_wins_in_either_order),
		CASE(a_session_claims_only_in_the_queues_that_it_has_served),
		CASE(expiry_waits_for_the_workers),
		CASE(a_limited_queue_waits_as_a_whole_and_counts_the_claims),
		CASE(a_claim_keeps_its_turn_before_a_redriven_task),
		CASE(a_cancellation_reaches_the_worker_or_ends_the_task),
		CASE(a_running_latest_wins_task_is_not_replaced),
		CASE(a_purge_waits_and_spares_the_claimed_task),
		CASE(a_child_may_come_before_its_parent_is_listed),
		CASE(an_unlisted_at_most_once_task_returns_only_after_a_complete_list),
		CASE(a_report_waits_while_its_at_most_once_lease_is_ending),
		CASE(no_leader_waits_after_a_planned_stop_or_for_a_worker_that_has_left),
		CASE(a_planned_stop_keeps_the_workers_that_are_still_awaited),
		CASE(the_checkpoint_has_the_roster_and_refuses_a_cut_one),
		CASE(a_listed_task_does_not_expire_until_its_worker_gives_it_back),
		CASE(a_task_that_was_stopped_for_the_earlier_leader_does_not_stay_leased),
		CASE(a_listed_task_times_out_without_a_repeated_start),
		CASE(a_namespace_awaits_the_claims_of_its_own_queues),
		CASE(no_token_displaces_a_logged_run),
		CASE(a_logged_run_that_is_released_can_be_claimed_by_its_next_worker),
		CASE(a_claim_beyond_a_limit_is_refused),
		CASE(the_roster_rests_while_the_log_is_full),
		CASE(a_claim_counts_against_the_rate_limit),
		CASE(a_higher_priority_passes_a_backlog),
		CASE(a_higher_priority_keeps_to_ordering_keys_and_limits),
		CASE(a_delay_that_ends_during_the_wait_needs_no_claim),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
