/* tests/unit/broker/test_shard_drain.c: closed queues, redrives and resumed workflows in the simulator, also with crashes. */
#include "history_world.h"

#include "broker/session/session.h"
#include "broker/tasks/edit/dependents.h"

#define QUEUE "shop.Bill"

enum { TASKS = 12, MEMBERS = 3, SEEDS = 30 };
static const enum sim_crash_pattern patterns[] = { SIM_KILL, SIM_CRASH_DROP_ALL, SIM_CRASH_SEEDED };

static struct msg_request about_queue(enum verb verb)
{
	return (struct msg_request){ .verb = (uint8_t)verb, .name = span_str(QUEUE), .settings = QUEUE_SETTINGS_UNSET };
}

static struct queue_info queue_now(struct realm *r)
{
	struct queue_info info;
	tasks_queue_info(r->w.shard->tasks, tasks_queue_find(r->w.shard->tasks, span_str(QUEUE)), &info);
	return info;
}

static enum err submit_head(struct realm *r, struct task_head head)
{
	struct buf bytes = { NULL, 0, 0 };
	struct msg m = { .kind = FRAME_SUBMIT };
	const uint32_t size = 1;
	head.type = head.type.len > 0 ? head.type : span_str(QUEUE);
	head.retention_ms = HOUR_MS;
	task_head_encode(&bytes, &head);
	r->seq++;
	m.submit = (struct msg_submit){ .producer = 9, .first_seq = r->seq, .resolved_below = r->seq, .confirm = CONFIRM_DURABLE,
					.head = buf_span(&bytes), .sizes = { &size, 1 } };
	client_send(&r->c, &m, 0, span_str("x"));
	buf_free(&bytes);
	return (enum err)expect(r, FRAME_CONFIRMS)->confirms.runs[0].code;
}

static enum err submit_plain(struct realm *r)
{
	return submit_head(r, (struct task_head){ .priority = 4 });
}

static void a_queue_stays_closed_or_open_through_any_crash(void **state)
{
	(void)state;
	for (uint32_t round = 0; round < 2 * COUNT_OF(patterns); round++) {
		struct realm *r = realm_new(0);
		assert_int_equal(submit_plain(r), ERR_OK);
		for (uint32_t turn = 0; turn < 3; turn++) {
			const bool closes = turn != 1;
			assert_int_equal(client_ask(&r->c, about_queue(closes ? VERB_QUEUE_CLOSE : VERB_QUEUE_OPEN))->code, ERR_OK);
			if (round & 1)
				checkpoint(r);
			crash(r, patterns[round / 2]);
			start(r);
			assert_int_equal(submit_plain(r), closes ? ERR_QUEUE_FULL : ERR_OK);
		}

		/* A node that gets this state as a snapshot must raise the format of its store. */
		assert_int_equal(r->w.shard->state.format, FORMAT_CLOSED);
		assert_int_equal(queue_now(r).ready, 2);
		realm_free(r);
	}
}

static void no_task_gets_behind_the_record_that_closes_the_queue(void **state)
{
	struct realm *r = realm_new(0);
	(void)state;
	assert_int_equal(submit_plain(r), ERR_OK);
	send_request(&r->c, about_queue(VERB_QUEUE_CLOSE), 1);
	assert_int_equal(submit_plain(r), ERR_QUEUE_FULL);
	realm_free(r);
}

static void a_close_that_a_crash_interrupts_holds_wholly_or_not_at_all(void **state)
{
	uint32_t closed = 0;
	(void)state;
	for (uint32_t step = 0; step < 16; step++) {
		struct realm *r = realm_new(0);
		assert_int_equal(submit_plain(r), ERR_OK);
		send_request(&r->c, about_queue(VERB_QUEUE_CLOSE), 1);
		world_run(&r->w, (4ull << step) * SIM_US);
		crash(r, patterns[step % COUNT_OF(patterns)]);
		start(r);

		const enum err code = submit_plain(r);
		assert_int_equal(code, queue_now(r).closed ? ERR_QUEUE_FULL : ERR_OK);
		closed += code != ERR_OK;
		realm_free(r);
	}
	assert_in_range(closed, 1, 15);
}

/* ---- dependents that are not resumed ---- */

static struct realm *realm_for_workflows(void)
{
	struct realm *r = realm_new(0);
	crash(r, SIM_KILL);
	r->w.config.tasks.retained_max = 10000;
	start(r);
	return r;
}

static void assert_mentions(struct span text, const char *words)
{
	assert_non_null(memmem(text.data, text.len, words, strlen(words)));
}

/* Task 1 is retried alone. */
static void assert_repair_leaves(struct realm *r, uint64_t task, const char *reason)
{
	const struct msg_reply *reply = ask_about(r, VERB_TASK_RETRY_DEPENDENTS, 1);
	struct task_info row;
	assert_int_equal(reply->count, 1);
	assert_int_equal(reply->task_count, 1);
	msg_reply_task(reply, 0, &row);
	assert_int_equal(row.task, task);
	assert_mentions(row.reason, reason);
}

static void a_member_of_a_cancelled_and_forgotten_group_stays_cancelled(void **state)
{
	struct realm *r = realm_for_workflows();
	const struct span name = span_str("given-up");
	const uint64_t first = 1;
	struct group_info group;
	(void)state;
	assert_int_equal(submit_plain(r), ERR_OK);
	assert_int_equal(submit_head(r, (struct task_head){ .after = span_of(&first, sizeof first), .group = name }), ERR_OK);
	assert_int_equal(ask_about(r, VERB_TASK_CANCEL, first)->code, ERR_OK);
	world_run(&r->w, 100 * SIM_MS);
	assert_int_equal(client_ask(&r->c, (struct msg_request){ .verb = VERB_GROUP_CANCEL, .name = name })->code, ERR_OK);
	let_time_pass(r, HOUR_MS / 2);
	assert_false(tasks_group(r->w.shard->tasks, name, &group));

	/* A new group of that name is not the member's. */
	assert_int_equal(submit_head(r, (struct task_head){ .group = name }), ERR_OK);
	assert_repair_leaves(r, 2, "its group no longer exists");
	realm_free(r);
}

/* `count` tasks with one head, none of which is confirmed before the last has arrived. */
static void submit_many(struct realm *r, struct task_head head, uint32_t count, uint64_t resolved_below)
{
	struct buf bytes = { NULL, 0, 0 };
	struct msg m = { .kind = FRAME_SUBMIT };
	uint32_t *sizes = zalloc(count * sizeof *sizes);
	head.type = span_str(QUEUE);
	head.retention_ms = HOUR_MS;
	task_head_encode(&bytes, &head);
	m.submit = (struct msg_submit){ .producer = 9, .first_seq = r->seq + 1, .resolved_below = resolved_below,
					.confirm = CONFIRM_DURABLE, .head = buf_span(&bytes), .sizes = { sizes, count } };
	r->seq += count;
	client_send(&r->c, &m, 0, span_of(NULL, 0));
	assert_int_equal(expect(r, FRAME_CONFIRMS)->confirms.runs[0].code, ERR_OK);
	buf_free(&bytes);
	free(sizes);
}

static void a_join_by_sequence_says_why_it_is_left(void **state)
{
	struct realm *r = realm_for_workflows();
	const uint32_t both[] = { 1, 2 };
	(void)state;
	submit_many(r, (struct task_head){ .priority = 4 }, 2, 1);
	submit_many(r, (struct task_head){ .after_back = span_of(both, sizeof both) }, 1, 1);
	assert_int_equal(ask_about(r, VERB_TASK_CANCEL, 1)->code, ERR_OK);
	world_run(&r->w, 100 * SIM_MS);

	assert_repair_leaves(r, 3, "after_back");
	attempt(r, REPORT_COMPLETE, "x");
	attempt(r, REPORT_COMPLETE, "x");
	assert_int_equal(ask_about(r, VERB_TASK_RETRY_DEPENDENTS, 3)->count, 1);
	realm_free(r);
}

static void too_many_dependents_are_refused_by_their_count(void **state)
{
	enum { EACH = 200, SUBMITS = 13 }; /* one batch of 64 KiB has room for 2,560 */
	struct realm *r = realm_for_workflows();
	const uint64_t first = 1;
	(void)state;
	assert_int_equal(submit_plain(r), ERR_OK);
	for (uint32_t i = 0; i < SUBMITS; i++)
		submit_many(r, (struct task_head){ .after = span_of(&first, sizeof first) }, EACH, r->seq + 1);
	assert_int_equal(ask_about(r, VERB_TASK_CANCEL, first)->code, ERR_OK);
	world_run(&r->w, SIM_S);

	struct dependents found = dependents_find(r->w.shard->tasks, first, 10);
	assert_true(found.is_cut_short);
	assert_int_equal(found.visited, 10);
	buf_free(&found.links);

	const struct msg_reply *reply = ask_about(r, VERB_TASK_RETRY_DEPENDENTS, first);
	assert_int_equal(reply->code, ERR_TOO_BIG);
	assert_mentions(reply->text, "more than 2560 dependents");
	assert_int_equal(queue_now(r).ready, 0);
	realm_free(r);
}

/* ---- redrives ---- */

static uint64_t redrive(struct realm *r, const char *type, uint32_t limit)
{
	struct msg_request m = about_queue(VERB_DLQ_REDRIVE);
	m.type = span_str(type);
	m.limit = limit;
	return client_ask(&r->c, m)->count;
}

static void a_redrive_selects_by_type_also_after_a_restart(void **state)
{
	static const char *const types[] = { QUEUE, "mail", "sms", "mail", "mail.bulk", "mail" };
	struct realm *r = realm_new(0);
	(void)state;
	for (uint32_t i = 0; i < COUNT_OF(types); i++)
		assert_int_equal(submit_head(r, (struct task_head){ .type = span_str(types[i]), .queue = span_str(QUEUE) }), ERR_OK);
	for (uint32_t i = 0; i < COUNT_OF(types); i++)
		attempt(r, REPORT_REJECT, "broken");
	checkpoint(r);
	crash(r, SIM_KILL);
	start(r);

	assert_int_equal(redrive(r, "fax", 10), 0);
	assert_int_equal(redrive(r, "mail", 2), 2);
	assert_int_equal(redrive(r, "mail", 2), 1);
	assert_int_equal(redrive(r, "mail*", 10), 1);
	assert_int_equal(redrive(r, QUEUE, 10), 1);
	assert_int_equal(queue_now(r).dead, 1);
	assert_int_equal(redrive(r, "sms", 10), 1);
	realm_free(r);
}

/* ---- random workflows ---- */

struct workflow {
	struct realm *r;
	uint64_t random;
	uint32_t needs[TASKS + 1]; /* by task: a bit for each task that it comes after */
	uint32_t done, dead;
};

static uint32_t roll(struct workflow *f, uint32_t sides)
{
	f->random = f->random * 6364136223846793005u + 1442695040888963407u;
	return (uint32_t)(f->random >> 33) % sides;
}

/* Each task comes after about a third of the earlier ones. A few in the middle form a group, and the next one is its callback. */
static void submit_workflow(struct workflow *f)
{
	const uint32_t first_member = 1 + roll(f, TASKS - MEMBERS), callback = first_member + MEMBERS;
	for (uint32_t task = 1; task <= TASKS; task++) {
		uint64_t after[TASKS];
		uint32_t count = 0;
		for (uint32_t earlier = 1; earlier < task; earlier++) {
			if (roll(f, 3) > 0)
				continue;
			after[count++] = earlier;
			f->needs[task] |= 1u << earlier;
		}

		struct task_head head = { .after = span_of(after, count * sizeof *after) };
		if (task >= first_member && task < callback)
			head.group = span_str("parts");
		if (task == callback) {
			head.after_group = span_str("parts");
			f->needs[task] |= ((1u << MEMBERS) - 1) << first_member;
		}
		assert_int_equal(submit_head(f->r, head), ERR_OK);
	}
}

static void work_once(struct workflow *f)
{
	struct realm *r = f->r;
	if (r->serves)
		client_credit(&r->c, 1);
	else
		client_serve(&r->c, QUEUE, 1);
	r->serves = true;

	const struct msg_deliver *d = &expect(r, FRAME_DELIVER)->deliver;
	const struct task_ref ref = { d->items[0].task, d->items[0].attempt, d->epoch };
	assert_int_equal(f->needs[ref.task] & ~f->done, 0);
	assert_false(f->done >> ref.task & 1);

	const bool fails = roll(f, 3) == 0;
	client_report(&r->c, ref, fails ? REPORT_REJECT : REPORT_COMPLETE, "x");
	assert_int_equal(expect(r, FRAME_REPORTED)->reported.items[0].code, ERR_OK);
	*(fails ? &f->dead : &f->done) |= 1u << ref.task;
}

static void repair_once(struct workflow *f)
{
	struct realm *r = f->r;
	uint64_t task = 1 + roll(f, TASKS);
	while (!(f->dead >> task & 1))
		task = task % TASKS + 1;

	send_request(&r->c, (struct msg_request){ .verb = VERB_TASK_RETRY_DEPENDENTS, .tasks = { &task, 1 } }, 1);
	if (roll(f, 2) == 0) {
		assert_int_equal(expect(r, FRAME_REPLY)->reply.code, ERR_OK);
	} else {
		world_run(&r->w, (4ull << roll(f, 14)) * SIM_US);
		if (roll(f, 3) == 0)
			checkpoint(r);
		crash(r, patterns[roll(f, COUNT_OF(patterns))]);
		start(r);
		world_run(&r->w, 100 * SIM_MS);
	}

	struct task_view view;
	assert_true(tasks_show(r->w.shard->tasks, task, &view));
	if (view.state != TASK_DEAD)
		f->dead &= ~(1u << task);
}

static void each_task_of_a_repaired_workflow_succeeds_once_and_in_order(void **state)
{
	const uint32_t all = ((1u << TASKS) - 1) << 1;
	(void)state;
	for (uint64_t seed = 1; seed <= SEEDS; seed++) {
		struct workflow f = { .r = realm_for_workflows(), .random = seed };
		submit_workflow(&f);

		while (f.done != all) {
			const bool has_ready = queue_now(f.r).ready > 0;
			assert_true(has_ready || f.dead != 0);
			if (has_ready && (f.dead == 0 || roll(&f, 2) == 0))
				work_once(&f);
			else
				repair_once(&f);
		}

		char text[256];
		assert_int_equal(tasks_verify(f.r->w.shard->tasks, 0, text), ERR_OK);
		realm_free(f.r);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_queue_stays_closed_or_open_through_any_crash),
		cmocka_unit_test(no_task_gets_behind_the_record_that_closes_the_queue),
		cmocka_unit_test(a_close_that_a_crash_interrupts_holds_wholly_or_not_at_all),
		cmocka_unit_test(a_member_of_a_cancelled_and_forgotten_group_stays_cancelled),
		cmocka_unit_test(a_join_by_sequence_says_why_it_is_left),
		cmocka_unit_test(too_many_dependents_are_refused_by_their_count),
		cmocka_unit_test(a_redrive_selects_by_type_also_after_a_restart),
		cmocka_unit_test(each_task_of_a_repaired_workflow_succeeds_once_and_in_order),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
