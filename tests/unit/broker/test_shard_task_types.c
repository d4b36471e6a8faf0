/* tests/unit/broker/test_shard_task_types.c: a task is judged by its own type, in whatever queue it is: by verbs, results and delivery, and
 * also after a restart. In all tests ann is the restricted principal, and the queue "mixed" has tasks of hr.* and of mail.*. */
#include "task_types_world.h"

/* ---- verbs ---- */

static void a_denied_type_is_hidden_in_a_queue_of_another_name(void **state)
{
	static const enum verb by_id[] = { VERB_TASK_SHOW, VERB_TASK_PEEK, VERB_TASK_WHY, VERB_TASK_TREE, VERB_TASK_CANCEL, VERB_TASK_RETRY,
					   VERB_TASK_INTERRUPT, VERB_TASK_PAUSE, VERB_TASK_RESUME, VERB_TASK_STEP, VERB_DLQ_REDRIVE };
	struct realm *r = *state;
	uint64_t own = submit(r, "mixed"), hr = submit(r, "hr.Dismiss"), mail = submit(r, "mail.Send");
	deny(r, "hr.*");
	for (size_t i = 0; i < COUNT_OF(by_id); i++)
		assert_int_equal(ask_task(&r->ann, by_id[i], hr), ERR_NOT_FOUND);
	assert_int_equal(await(&r->ann, hr), ERR_NOT_FOUND);
	struct task_head after = mixed("mail.Send");
	after.after = span_of(&hr, sizeof hr);
	assert_int_equal(submit_as(r, &r->ann, after, 1, 8).code, ERR_NOT_FOUND);
	assert_int_equal(ask_queue(&r->ann, VERB_QUEUE_PEEK), 2);
	assert_int_equal(ask_queue(&r->ann, VERB_TASK_LIST), 2);
	assert_int_equal(ask_queue(&r->ann, VERB_TASK_FIND), 2);
	assert_int_equal(ask_queue(&r->ops, VERB_QUEUE_PEEK), 3);
	assert_int_equal(ask_task(&r->ann, VERB_TASK_PEEK, own), ERR_OK);
	assert_int_equal(ask_task(&r->ann, VERB_TASK_CANCEL, mail), ERR_OK);
	assert_int_equal(state_of(r, hr), TASK_READY);
}

static void a_task_that_may_only_be_seen_is_refused_with_its_type(void **state)
{
	struct realm *r = *state;
	uint64_t hr = submit(r, "hr.Dismiss");
	rule(r, VERB_RULE_ADD, true, 1 << ACCESS_CONTROL, "hr.*");
	assert_int_equal(ask_task(&r->ann, VERB_TASK_SHOW, hr), ERR_OK);
	assert_int_equal(ask_task(&r->ann, VERB_TASK_CANCEL, hr), ERR_PERMISSION);
	const struct who who = { .kind = WHO_PRINCIPAL, .name = "ann" };
	const struct asker ann = { .shard = r->w.shard, .who = &who, .vnet = span_str("default") };
	assert_true(asker_may(&ann, ACCESS_SEE, hr));
	assert_false(asker_may(&ann, ACCESS_CONTROL, hr));
}

static void unbinding_a_type_does_not_uncover_its_tasks(void **state)
{
	struct realm *r = *state;
	struct msg_request binding = { .verb = VERB_QUEUE_BIND, .name = span_str("mixed"), .text = span_str("hr.*") };
	(void)ask_queue(&r->ops, VERB_QUEUE_CREATE);
	(void)ask(&r->ops, binding);
	uint64_t hr = submit_head(r, (struct task_head){ .type = span_str("hr.Dismiss") }, 1);
	deny(r, "hr.*");
	binding.verb = VERB_QUEUE_UNBIND;
	(void)ask(&r->ops, binding);
	assert_int_equal(ask_queue(&r->ops, VERB_QUEUE_PEEK), 1);
	assert_int_equal(ask_queue(&r->ann, VERB_QUEUE_PEEK), 0);
	assert_int_equal(ask_task(&r->ann, VERB_TASK_PEEK, hr), ERR_NOT_FOUND);
}

static void a_denial_by_queue_is_audited_under_the_name_of_the_queue(void **state)
{
	struct realm *r = *state;
	const uint64_t mail = submit(r, "mail.Send");
	(void)ask(&r->ops, (struct msg_request){ .verb = VERB_QUEUE_BIND, .name = span_str("mixed"), .text = span_str("hr.*") });

	/* The binding extends this rule to the whole queue. Its pattern is not what ann has asked for. */
	rule(r, VERB_RULE_ADD, true, 1 << ACCESS_CONTROL, "hr.*");
	assert_int_equal(ask_task(&r->ann, VERB_TASK_CANCEL, mail), ERR_PERMISSION);
	world_run(&r->w, 100 * SIM_MS);

	struct buf lines = { NULL, 0, 0 };
	assert_int_equal(io_read_file(r->w.io, "audit.log", SIZE_MAX, &lines), 0);
	buf_append(&lines, "", 1);
	if (!strstr((const char *)lines.data, "\"what\":\"control\",\"outcome\":\"refused\",\"detail\":\"default/mixed\""))
		fail_msg("%s", (const char *)lines.data);
	buf_free(&lines);
}

static void register_type(struct realm *r, const char *name, const char *alias)
{
	struct buf spec = { NULL, 0, 0 };
	type_info_encode(&spec, &(struct type_info){ .name = span_str(name), .aliases = { span_str(alias) }, .alias_count = 1 });
	(void)ask(&r->ops, (struct msg_request){ .verb = VERB_TYPE_REGISTER, .name = span_str(name), .spec = buf_span(&spec) });
	buf_free(&spec);
}

static void a_task_keeps_the_type_that_its_alias_stood_for(void **state)
{
	struct realm *r = *state;
	register_type(r, "hr.Dismiss", "old.Fire");
	uint64_t elsewhere = submit(r, "old.Fire");
	uint64_t same_name = submit_head(r, (struct task_head){ .type = span_str("old.Fire"), .queue = span_str("old.Fire") }, 1);
	deny(r, "hr.*");
	(void)ask(&r->ops, (struct msg_request){ .verb = VERB_TYPE_REMOVE, .name = span_str("hr.Dismiss") });
	for (int i = 0; i < 2; i++) {
		assert_int_equal(ask_task(&r->ann, VERB_TASK_PEEK, elsewhere), ERR_NOT_FOUND);
		assert_int_equal(ask_task(&r->ann, VERB_TASK_PEEK, same_name), ERR_NOT_FOUND);
		restart(r);
	}
}

static void allowing_the_queue_by_name_wins_but_a_pattern_keeps_its_exception(void **state)
{
	struct realm *r = *state;
	uint64_t hr = submit(r, "hr.Dismiss"), secret = submit(r, "mix.Secret");
	deny(r, "hr.*");
	deny(r, "mix.Secret");
	rule(r, VERB_RULE_ADD, false, TASK_VERBS, "mix*");
	assert_int_equal(ask_task(&r->ann, VERB_TASK_PEEK, hr), ERR_OK);
	assert_int_equal(ask_task(&r->ann, VERB_TASK_PEEK, secret), ERR_NOT_FOUND);
	rule(r, VERB_RULE_ADD, false, TASK_VERBS, "mixed");
	assert_int_equal(ask_task(&r->ann, VERB_TASK_PEEK, secret), ERR_OK);
	client_serve(&r->ann, "mixed", 2);
	(void)expect_task(&r->ann, hr);
	(void)expect_task(&r->ann, secret);
}

static void a_purge_leaves_denied_tasks(void **state)
{
	struct realm *r = *state;
	uint64_t hr = submit_head(r, mixed("hr.Dismiss"), 3000);
	(void)submit_head(r, mixed("hr.Hire"), 3000);
	(void)submit_head(r, mixed("mail.Send"), 5);
	deny(r, "hr.*");
	assert_int_equal(ask_queue(&r->ann, VERB_QUEUE_PURGE), 5);
	assert_int_equal(state_of(r, hr), TASK_READY);
	assert_int_not_equal(client_ask(&r->ann, (struct msg_request){ .verb = VERB_QUEUE_REMOVE, .name = span_str("mixed") })->code, ERR_OK);
	assert_int_equal(ask_queue(&r->ops, VERB_QUEUE_PURGE), 6000);
}

static enum err change_queue(struct client *c, struct msg_request request)
{
	request.name = span_str("mixed");
	return (enum err)client_ask(c, request)->code;
}

static void a_queue_with_a_denied_task_cannot_be_changed(void **state)
{
	struct realm *r = *state;
	struct queue_settings one_attempt = QUEUE_SETTINGS_UNSET;
	one_attempt.max_attempts = 1;
	const struct msg_request set = { .verb = VERB_QUEUE_SET, .settings = one_attempt }, pause = { .verb = VERB_QUEUE_PAUSE },
				 weigh = { .verb = VERB_QUEUE_WEIGH, .text = span_str("ann"), .limit = 9 }, resume = { .verb = VERB_QUEUE_RESUME };
	const struct msg_request changes[] = { set, weigh, pause, resume };
	deny(r, "hr.*");
	(void)submit_head(r, mixed("mail.Send"), 100);
	(void)submit_head(r, (struct task_head){ .type = span_str("hr.Hire"), .queue = span_str("other") }, 1);
	(void)submit(r, "mail.Send");
	assert_int_equal(change_queue(&r->ann, pause), ERR_OK);
	assert_int_equal(change_queue(&r->ann, resume), ERR_OK);
	uint64_t hr = submit(r, "hr.Dismiss");
	restart(r);
	assert_int_equal(change_queue(&r->ann, (struct msg_request){ .verb = VERB_QUEUE_REMOVE }), ERR_PERMISSION);
	assert_int_equal(change_queue(&r->ann, (struct msg_request){ .verb = VERB_QUEUE_CREATE, .settings = set.settings }), ERR_EXISTS);
	assert_int_equal(change_queue(&r->ann, (struct msg_request){ .verb = VERB_QUEUE_CREATE }), ERR_OK);
	for (size_t i = 0; i < COUNT_OF(changes); i++) {
		assert_int_equal(change_queue(&r->ann, changes[i]), ERR_PERMISSION);
		assert_int_equal(change_queue(&r->ops, changes[i]), ERR_OK);
		assert_int_equal(change_queue(&r->ann, changes[i]), ERR_OK); /* it changes nothing now */
	}
	rule(r, VERB_RULE_ADD, false, TASK_VERBS, "mixed");
	assert_int_equal(change_queue(&r->ann, pause), ERR_OK);
	rule(r, VERB_RULE_REMOVE, false, TASK_VERBS, "mixed");
	assert_int_equal(change_queue(&r->ann, resume), ERR_PERMISSION);
	assert_int_equal(ask_task(&r->ops, VERB_TASK_CANCEL, hr), ERR_OK);
	assert_int_equal(change_queue(&r->ann, resume), ERR_OK);
}

static void the_search_of_a_queue_ends_with_its_steps(void **state)
{
	struct realm *r = *state;
	struct tasks *tasks = r->w.shard->tasks;
	for (uint32_t i = 0; i < 10; i++)
		(void)submit_head(r, (struct task_head){ .type = span_str(i % 2 ? "odd" : "even") }, 100);
	uint64_t task = submit(r, "hr.Dismiss");
	uint32_t queue = tasks_queue_find(tasks, span_str("mixed")), steps = 5;
	assert_int_equal(tasks_next_alive(tasks, queue, 1, &steps), 0);
	assert_int_equal(steps, 0);
	steps = 15;
	assert_int_equal(tasks_next_alive(tasks, queue, 1, &steps), task);
	assert_int_equal(tasks_next_alive(tasks, queue, task + 1, &steps), 0);
	assert_int_not_equal(steps, 0);
}

static void a_denied_parent_is_refused_like_one_that_does_not_exist(void **state)
{
	struct realm *r = *state;
	struct task_head delayed = mixed("hr.Dismiss"), child = mixed("mail.Send");
	delayed.delay_ms = 3600000;
	child.parent = submit_head(r, delayed, 1);
	assert_int_equal(submit_as(r, &r->ann, child, 1, 8).code, ERR_PERMISSION);
	deny(r, "hr.*");
	assert_int_equal(submit_as(r, &r->ann, child, 1, 8).code, ERR_WRONG_STATE);
	child.parent += 1000;
	assert_int_equal(submit_as(r, &r->ann, child, 1, 8).code, ERR_WRONG_STATE);
}

static void reject_next(struct client *worker, uint32_t count)
{
	static struct report_item items[1024];
	client_credit(worker, count);
	while (count > 0) {
		client_next(worker);
		const struct msg_deliver *d = &worker->msg.deliver;
		if (worker->msg.kind != FRAME_DELIVER)
			continue;
		for (uint32_t i = 0; i < d->count; i++)
			items[i] = (struct report_item){ .ref = { d->items[i].task, d->items[i].attempt, d->epoch }, .verb = REPORT_REJECT };
		struct msg m = { .kind = FRAME_REPORT };
		m.report = (struct msg_report){ .items = items, .count = d->count };
		count -= d->count;
		client_send(worker, &m, 0, span_of(NULL, 0));
	}
	world_run(worker->w, 100 * SIM_MS);
}

static void denied_dead_letters_are_not_listed_redriven_or_purged(void **state)
{
	struct realm *r = *state;
	struct client worker;
	uint64_t hr = submit_head(r, mixed("hr.Dismiss"), 3000);
	(void)submit_head(r, mixed("hr.Hire"), 3000); /* more than a purge looks at in one piece */
	uint64_t mail = submit_head(r, mixed("mail.Send"), 3);
	start_worker(&worker, r, r->ops_token, 0);
	reject_next(&worker, 6003);
	deny(r, "hr.*");
	assert_int_equal(ask_queue(&r->ann, VERB_DLQ_LIST), 0); /* the first page */
	assert_int_equal(ask(&r->ann, (struct msg_request){ .verb = VERB_DLQ_REDRIVE, .name = span_str("mixed"), .limit = 1 }), 1);
	assert_int_equal(state_of(r, mail), TASK_READY);
	struct buf spec = { NULL, 0, 0 };
	redrive_info_encode(&spec, &(struct redrive_info){ .queue = span_str("mixed"), .rate = 1000, .limit = 1 });
	(void)ask(&r->ann, (struct msg_request){ .verb = VERB_REDRIVE_START, .spec = buf_span(&spec) });
	buf_free(&spec);
	world_run(&r->w, 2 * SIM_S);
	assert_int_equal(state_of(r, mail + 1), TASK_READY);
	assert_int_equal(ask_queue(&r->ann, VERB_DLQ_PURGE), 1);
	assert_int_equal(state_of(r, hr), TASK_DEAD);
	assert_int_equal(ask_queue(&r->ops, VERB_DLQ_PURGE), 6000);
	client_free(&worker);
}

/* ---- delivery ---- */

static bool why_says(struct realm *r, uint64_t task, enum why_kind kind)
{
	const struct msg_reply *reply = client_ask(&r->ops, (struct msg_request){ .verb = VERB_TASK_WHY, .tasks = { &task, 1 } });
	struct why_reason reason = { .kind = WHY_NONE };
	char text[128];
	for (uint32_t i = 0; i < reply->spec_count && reason.kind != kind; i++)
		assert_int_equal(why_reason_decode(msg_reply_spec(reply, i), &reason, text), ERR_OK);
	return reason.kind == kind;
}

static void a_restricted_worker_gets_the_tasks_behind_denied_ones(void **state)
{
	struct realm *r = *state;
	struct client other;
	deny(r, "hr.*");
	deny(r, "pay.*");
	uint64_t hr = submit(r, "hr.Dismiss"), pay = submit(r, "pay.Raise"), mail = submit(r, "mail.Send"), hire = submit(r, "hr.Hire");
	client_serve(&r->ann, "mixed", 10);
	(void)expect_task(&r->ann, mail);
	expect_rest(&r->ann);
	assert_true(why_says(r, hr, WHY_DENIED));
	assert_false(why_says(r, hr, WHY_IN_LINE));
	assert_true(tasks_oldest_ready_ms(r->w.shard->tasks, tasks_queue_find(r->w.shard->tasks, span_str("mixed")),
					  r->w.shard->clock.wall_ms) >= 200);
	struct task_head hasty = mixed("hr.Dismiss");
	hasty.fail_fast = true;
	assert_int_equal(submit_as(r, &r->ops, hasty, 1, 8).code, ERR_NOT_DELIVERED);
	start_worker(&other, r, r->ops_token, 10);
	assert_int_equal(expect_task(&other, hr).attempt, 1);
	(void)expect_task(&other, pay);
	(void)expect_task(&other, hire);
	client_credit(&r->ann, 1000); /* it would be chosen for its credit */
	(void)expect_task(&other, submit(r, "hr.Dismiss"));
	expect_rest(&r->ann);
	client_free(&other);
}

static void a_denied_task_holds_back_only_its_own_ordering_key(void **state)
{
	struct realm *r = *state;
	struct task_head hr = mixed("hr.Dismiss"), mail = mixed("mail.Send");
	deny(r, "hr.*");
	hr.order_key = mail.order_key = span_str("k");
	uint64_t first = submit_head(r, hr, 1), second = submit_head(r, mail, 1), free_one = submit(r, "mail.Send");
	client_serve(&r->ann, "mixed", 10);
	(void)expect_task(&r->ann, free_one);
	expect_rest(&r->ann);
	finish(r, "mixed", first, 1, REPORT_COMPLETE);
	(void)expect_task(&r->ann, second);
}

static void a_change_of_rules_counts_for_the_next_delivery(void **state)
{
	struct realm *r = *state;
	client_serve(&r->ann, "mixed", 10);
	uint64_t held = submit(r, "hr.Dismiss"), done = submit(r, "hr.Dismiss");
	struct task_ref held_ref = expect_task(&r->ann, held), done_ref = expect_task(&r->ann, done);
	deny(r, "hr.*");
	report(&r->ann, done_ref, REPORT_COMPLETE); /* it has the payload already, and may finish */
	assert_int_equal(state_of(r, done), TASK_DONE);
	report(&r->ann, held_ref, REPORT_RELEASE);
	uint64_t dismiss = submit(r, "hr.Dismiss"), hire = submit(r, "hr.Hire");
	expect_rest(&r->ann);
	rule(r, VERB_RULE_ADD, false, TASK_VERBS, "hr.Hire"); /* it waits behind a task that was of its class until now */
	(void)expect_task(&r->ann, hire);
	expect_rest(&r->ann);
	rule(r, VERB_RULE_REMOVE, true, TASK_VERBS, "hr.*");
	(void)expect_task(&r->ann, held);
	(void)expect_task(&r->ann, dismiss);
}

static void a_large_denied_backlog_is_passed_over_once(void **state)
{
	enum { DENIED = 1500 };
	struct realm *r = *state;
	char type[32];
	deny(r, "hr.*");
	for (int i = 0; i < DENIED; i++) {
		(void)snprintf(type, sizeof type, "hr.employee%d", i);
		(void)submit(r, type);
	}
	uint64_t mail = submit(r, "mail.Send");
	reconnect_ann(r);
	client_serve(&r->ann, "mixed", 100);
	(void)expect_task(&r->ann, mail);
	uint64_t turns = r->w.shard->counters.turns_total, looks = r->w.shard->counters.looks_total;
	for (int i = 0; i < 10; i++)
		(void)expect_task(&r->ann, submit(r, "mail.Send"));
	assert_true(r->w.shard->counters.turns_total - turns < 200);
	assert_true(r->w.shard->counters.looks_total - looks < DENIED);
}

/* Random tasks (types, priorities, delays, requirements), cancellations and rule changes: ann gets exactly the allowed ones. */
static void random_tasks_reach_exactly_the_workers_that_may_have_them(void **state)
{
	enum { TASKS = 600 };
	static const char *const types[] = { "hr.Dismiss", "pay.Raise", "mail.Send", "mixed" };
	struct realm *r = *state;
	struct { uint8_t type; bool over; } tasks[TASKS + 1] = { { 0, false } };
	bool pay_denied = false;
	uint64_t random = 1;
	deny(r, "hr.*");
	client_serve_as(&r->ann, (struct serve_args){ .service = "mixed", .params = "gpu=1", .credit = TASKS });
	for (uint64_t task = 1; task <= TASKS; task++) {
		random = random * 6364136223846793005u + 1442695040888963407u;
		uint32_t dice = (uint32_t)(random >> 33);
		struct task_head head = mixed(types[tasks[task].type = dice % 4]);
		head.priority = (uint8_t)(dice / 4 % 3);
		head.delay_ms = dice / 12 % 3 == 0 ? 1 : 0;
		head.requirements = span_str(dice / 36 % 3 == 0 ? "gpu>0" : "");
		assert_int_equal(submit_head(r, head, 1), task);
		world_run(&r->w, 5 * SIM_MS);
		uint64_t victim = 1 + dice / 108 % task;
		if (dice / 7 % 4 == 0 && state_of(r, victim) == TASK_READY)
			tasks[victim].over = ask_task(&r->ops, VERB_TASK_CANCEL, victim) == ERR_OK;
		while (client_poll(&r->ann))
			for (uint32_t i = 0; r->ann.msg.kind == FRAME_DELIVER && i < r->ann.msg.deliver.count; i++) {
				uint64_t got = r->ann.msg.deliver.items[i].task;
				assert_true(!tasks[got].over && tasks[got].type > (pay_denied ? 1 : 0));
				tasks[got].over = true;
			}
		for (uint64_t k = 1; k <= task; k++)
			assert_true(tasks[k].over || tasks[k].type <= (pay_denied ? 1 : 0));
		if (task % 50 == 0) {
			pay_denied = !pay_denied;
			rule(r, pay_denied ? VERB_RULE_ADD : VERB_RULE_REMOVE, true, TASK_VERBS, "pay.*");
		}
	}
}

/* ---- restarts ---- */

/* Fills log segments with finished tasks, so that the broker forgets where the earlier finished ones were submitted. */
static void age_the_log(struct realm *r)
{
	const struct task_head bulk = { .type = span_str("bulk") };
	for (int i = 0; i < 16; i++)
		finish(r, "bulk", submit_as(r, &r->ops, bulk, 1, 200 << 10).first_task, 1, REPORT_COMPLETE);
	reconnect_ann(r);
}

static void expect_origin_gone(struct realm *r, uint64_t task)
{
	struct task_view view;
	assert_true(tasks_show(r->w.shard->tasks, task, &view));
	assert_int_equal(view.addr, 0);
}

static void a_result_keeps_its_type_after_its_payload_is_gone(void **state)
{
	struct realm *r = *state;
	uint64_t hr = submit(r, "hr.Dismiss"), mail = submit(r, "mail.Send");
	finish(r, "mixed", hr, 2, REPORT_COMPLETE);
	age_the_log(r);
	deny(r, "hr.*");
	for (int i = 0; i < 3; i++) {
		expect_origin_gone(r, hr);
		assert_int_equal(await(&r->ann, hr), ERR_NOT_FOUND);
		assert_int_equal(await(&r->ann, mail), ERR_OK);
		restart(r);
	}
}

static void types_are_read_from_the_log_when_the_first_rule_needs_them(void **state)
{
	struct realm *r = *state;
	uint64_t hr = submit_head(r, mixed("hr.Dismiss"), 4000);
	for (int i = 0; i < 5; i++)
		(void)submit_head(r, mixed("hr.Hire"), 4000);
	uint64_t mail = submit(r, "mail.Send");
	age_the_log(r);
	restart(r);
	assert_int_equal(r->w.shard->state.format, 2); /* without such a rule, nothing needs format 3 */
	uint64_t later = submit(r, "mail.Send");
	deny(r, "hr.*");
	assert_true(type_index_pending(r->w.shard->state.type_index));
	client_serve(&r->ann, "mixed", 0);
	assert_int_equal(ask_task(&r->ann, VERB_TASK_PEEK, mail), ERR_OK);
	assert_int_equal(ask_task(&r->ann, VERB_TASK_PEEK, hr), ERR_NOT_FOUND);
	client_credit(&r->ann, 10);
	(void)expect_task(&r->ann, mail);
	(void)expect_task(&r->ann, later);
	restart(r);
	assert_int_equal(r->w.shard->state.format, 3);
	assert_int_equal(ask_task(&r->ann, VERB_TASK_PEEK, mail), ERR_OK);
	assert_int_equal(ask_task(&r->ann, VERB_TASK_PEEK, hr), ERR_NOT_FOUND);
}

static void cancelling_a_tree_waits_for_the_types_of_its_children(void **state)
{
	enum { BATCH = 4000, CHILDREN = 6 * BATCH };
	struct realm *r = *state;
	struct task_head child = mixed("mail.Send");
	const uint64_t root = submit_head(r, (struct task_head){ .type = span_str("root") }, 1);
	client_serve(&r->ops, "root", 1); /* only a task's worker can give it children */
	(void)expect_task(&r->ops, root);
	child.parent = root;
	const uint64_t first = submit_head(r, child, BATCH);
	for (int i = 1; i < CHILDREN / BATCH; i++)
		(void)submit_head(r, child, BATCH);
	age_the_log(r);
	restart(r);

	/* A request that comes after the rule waits as a whole, so the rule has to come while the tree is being walked. */
	struct msg cancel = { .kind = FRAME_REQUEST };
	cancel.request = (struct msg_request){ .verb = VERB_TASK_CANCEL, .tasks = { &root, 1 }, .tree = true };
	client_send(&r->ann, &cancel, 1, span_of(NULL, 0));
	deny(r, "hr.*");
	assert_true(type_index_pending(r->w.shard->state.type_index));
	assert_int_equal(state_of(r, first), TASK_READY); /* the walk comes to the oldest child last */

	const struct msg_reply *reply = &client_expect(&r->ann, FRAME_REPLY)->reply;
	assert_int_equal(reply->code, ERR_OK);
	for (uint64_t task = first; task < first + CHILDREN; task++)
		assert_int_equal(state_of(r, task), TASK_CANCELLED);
}

static void serve_types(struct client *c, const char *types, uint32_t credit)
{
	client_serve_as(c, (struct serve_args){ .service = "mixed", .types = types, .credit = credit });
}

static void a_worker_gets_only_the_types_that_it_names_and_that_rules_allow(void **state)
{
	struct realm *r = *state;
	struct client other;
	deny(r, "hr.*");
	uint64_t own = submit(r, "mixed"), backlog = submit_head(r, mixed("new.Type"), 4000), hr = submit(r, "hr.Hire");
	uint64_t pay = submit(r, "pay.Raise"), mail = submit(r, "mail.Send");
	serve_types(&r->ann, "mail.Send\nhr.Hire", 10);
	(void)expect_task(&r->ann, mail);
	expect_rest(&r->ann);
	assert_true(why_says(r, backlog, WHY_NO_ENTRY));
	struct task_head hasty = mixed("new.Type");
	hasty.fail_fast = true;
	assert_int_equal(submit_as(r, &r->ops, hasty, 1, 8).code, ERR_NOT_DELIVERED);
	enter(&other, r, r->ops_token);
	serve_types(&other, "pay.Raise\nhr.Hire\nmixed", 10); /* their tasks were passed over together with the backlog */
	(void)expect_task(&other, own);
	(void)expect_task(&other, hr);
	(void)expect_task(&other, pay);
	expect_rest(&other);
	client_serve(&other, "mixed", 1);
	assert_int_equal(expect_task(&other, backlog).attempt, 1);
	client_free(&other);
}

static void types_are_read_from_the_log_when_a_worker_names_one(void **state)
{
	struct realm *r = *state;
	(void)submit_head(r, mixed("new.Type"), 4000);
	uint64_t mail = submit(r, "mail.Send");
	age_the_log(r);
	restart(r);
	serve_types(&r->ann, "mail.Send", 10);
	(void)expect_task(&r->ann, mail);
	expect_rest(&r->ann);
	assert_int_equal(r->w.shard->state.format, 2);
}

static void a_result_of_unknown_type_is_hidden_from_restricted_principals(void **state)
{
	struct realm *r = *state;
	uint64_t mail = submit(r, "mail.Send"), plain = submit_head(r, (struct task_head){ .type = span_str("plain") }, 1);
	finish(r, "mixed", mail, 1, REPORT_COMPLETE);
	finish(r, "plain", plain, 1, REPORT_COMPLETE);
	age_the_log(r);
	restart(r);
	expect_origin_gone(r, mail);
	assert_int_equal(await(&r->ann, mail), ERR_OK);
	deny(r, "hr.*");
	assert_int_equal(await(&r->ann, mail), ERR_NOT_FOUND);
	assert_int_equal(await(&r->ann, plain), ERR_OK); /* its queue has never had another type */
	assert_int_equal(await(&r->ops, mail), ERR_OK);
	rule(r, VERB_RULE_ADD, false, TASK_VERBS, "mixed");
	assert_int_equal(await(&r->ann, mail), ERR_OK);
}

static uint32_t state_sum(struct realm *r)
{
	struct buf bytes = { NULL, 0, 0 };
	parts_checkpoint(&r->w.shard->state, &bytes);
	uint32_t sum = parts_checkpoint_sum(&r->w.shard->state, buf_span(&bytes));
	buf_free(&bytes);
	return sum;
}

/* A node stops if its sum differs from that of two others. */
static void what_a_node_knows_of_types_is_not_in_the_sum_of_its_state(void **state)
{
	struct realm *r = *state;
	deny(r, "hr.*");
	(void)submit(r, "mail.Send");
	(void)submit_head(r, (struct task_head){ .type = span_str("plain") }, 1);
	assert_true(type_index_is_stored(r->w.shard->state.type_index));
	uint32_t sum = state_sum(r);
	tasks_set_mixed_from(r->w.shard->tasks, tasks_queue_find(r->w.shard->tasks, span_str("plain")), 0); /* as after version 0.2.0 */
	assert_int_equal(state_sum(r), sum);
	(void)submit(r, "mail.Send");
	assert_int_not_equal(state_sum(r), sum);
}

static void the_index_forgets_with_the_tasks(void **state)
{
	struct realm *r = *state;
	char type[32];
	uint64_t kept = submit(r, "mail.Send"), half_way = 0;
	finish(r, "mixed", kept, 1, REPORT_COMPLETE);
	deny(r, "hr.*");
	struct msg_request forgetful = { .verb = VERB_QUEUE_SET, .name = span_str("mixed"), .settings = QUEUE_SETTINGS_UNSET };
	forgetful.settings.retention_ms = 0;
	(void)ask(&r->ops, forgetful);
	for (int i = 1; i <= 8000; i++) {
		(void)snprintf(type, sizeof type, "hr.employee%d", i);
		(void)submit_as(r, &r->ops, mixed(type), 1, 2000);
		if (i % 200 == 0)
			(void)ask_queue(&r->ops, VERB_QUEUE_PURGE);
		half_way = i <= 4000 ? MAX_OF(half_way, type_index_memory(r->w.shard->state.type_index)) : half_way;
	}
	assert_true(type_index_memory(r->w.shard->state.type_index) < half_way + half_way / 2);
	reconnect_ann(r);
	assert_int_equal(await(&r->ann, kept), ERR_OK);
}

/* Pauses the flow key of the first of two tasks. Returns the second, which is not delivered yet. */
static uint64_t pause_first_of_two(struct realm *r, struct client *worker)
{
	struct task_head head = mixed("mail.send");
	head.flow_key = span_str("acme");
	uint64_t first = submit_head(r, head, 2);
	(void)submit(r, "hr.pay");
	start_worker(worker, r, r->ann_token, 1);
	struct report_item item = { .ref = expect_task(worker, first), .verb = REPORT_RELEASE, .delay_ms = 60000,
				    .flags = REPORT_FLAG_DELAY | REPORT_FLAG_PAUSE_KEY };
	struct msg m = { .kind = FRAME_REPORT };
	m.report = (struct msg_report){ .items = &item, .count = 1 };
	client_send(worker, &m, 0, span_of(NULL, 0));
	(void)client_expect(worker, FRAME_REPORTED);
	client_credit(worker, 1);
	return first + 1;
}

static void an_unrestricted_worker_pauses_a_key_of_a_mixed_queue(void **state)
{
	struct realm *r = *state;
	struct client worker;
	uint64_t second = pause_first_of_two(r, &worker);
	(void)expect_task(&worker, second + 1);
	assert_null(strstr(r->w.notes, "pause_denied"));
	client_free(&worker);
}

static void the_pause_of_a_restricted_worker_delays_only_its_task_and_is_logged(void **state)
{
	struct realm *r = *state;
	struct client worker;
	deny(r, "hr.*");
	(void)expect_task(&worker, pause_first_of_two(r, &worker));
	assert_non_null(strstr(r->w.notes, "pause_denied principal=ann"));
	client_free(&worker);
}

/* The levels of so many keys do not fit into one batch of the log. */
static void a_report_waits_until_the_levels_of_many_keys_are_in_the_log(void **state)
{
	enum { KEYS = 6000 };
	struct realm *r = *state;
	struct client worker;
	char key[16];
	struct msg_request create = { .verb = VERB_QUEUE_CREATE, .name = span_str("mixed"), .settings = QUEUE_SETTINGS_UNSET };
	create.settings.length_max = KEYS;
	create.settings.key_rate = 1;
	(void)ask(&r->ops, create);
	for (int i = 0; i < KEYS; i++) {
		struct task_head head = mixed("mail.send");
		(void)snprintf(key, sizeof key, "%d", i);
		head.flow_key = span_str(key);
		send_tasks(r, &r->ops, head, 1, 1);
		if (i % 200 == 199)
			world_run(&r->w, 20 * SIM_MS);
	}
	world_run(&r->w, 200 * SIM_MS);
	start_worker(&worker, r, r->ops_token, KEYS);
	const struct task_ref first = expect_task(&worker, 1);
	for (uint64_t task = 2; task <= KEYS; task++)
		(void)expect_task(&worker, task);
	client_report(&worker, first, REPORT_COMPLETE, "");
	assert_int_equal(client_expect(&worker, FRAME_REPORTED)->reported.items[0].code, ERR_OK);
	client_free(&worker);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(a_denied_type_is_hidden_in_a_queue_of_another_name),
		TEST(a_task_that_may_only_be_seen_is_refused_with_its_type),
		TEST(unbinding_a_type_does_not_uncover_its_tasks),
		TEST(a_denial_by_queue_is_audited_under_the_name_of_the_queue),
		TEST(a_task_keeps_the_type_that_its_alias_stood_for),
		TEST(allowing_the_queue_by_name_wins_but_a_pattern_keeps_its_exception),
		TEST(a_purge_leaves_denied_tasks),
		TEST(a_queue_with_a_denied_task_cannot_be_changed),
		TEST(the_search_of_a_queue_ends_with_its_steps),
		TEST(a_denied_parent_is_refused_like_one_that_does_not_exist),
		TEST(denied_dead_letters_are_not_listed_redriven_or_purged),
		TEST(a_restricted_worker_gets_the_tasks_behind_denied_ones),
		TEST(an_unrestricted_worker_pauses_a_key_of_a_mixed_queue),
		TEST(the_pause_of_a_restricted_worker_delays_only_its_task_and_is_logged),
		TEST(a_report_waits_until_the_levels_of_many_keys_are_in_the_log),
		TEST(a_denied_task_holds_back_only_its_own_ordering_key),
		TEST(a_change_of_rules_counts_for_the_next_delivery),
		TEST(a_large_denied_backlog_is_passed_over_once),
		TEST(random_tasks_reach_exactly_the_workers_that_may_have_them),
		TEST(a_result_keeps_its_type_after_its_payload_is_gone),
		TEST(types_are_read_from_the_log_when_the_first_rule_needs_them),
		TEST(cancelling_a_tree_waits_for_the_types_of_its_children),
		TEST(a_worker_gets_only_the_types_that_it_names_and_that_rules_allow),
		TEST(types_are_read_from_the_log_when_a_worker_names_one),
		TEST(a_result_of_unknown_type_is_hidden_from_restricted_principals),
		TEST(what_a_node_knows_of_types_is_not_in_the_sum_of_its_state),
		TEST(the_index_forgets_with_the_tasks),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
