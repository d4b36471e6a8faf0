/* tests/unit/broker/test_shard_owners.c: bindings, durable subscriptions, schedules and redrives act only while their owner may.
 * Every kind of object meets every way of losing the permission, also over crashes and checkpoints. */
#include "tests/unit/access_world.h"

#include "storage/log/log_internal.h"

enum { HOUR_MS = 3600000, LETTERS = 400 };

struct realm {
	struct world w;
	struct client ops;
	char ops_token[TOKEN_TEXT], ann_token[TOKEN_TEXT];
	uint8_t sessions;
	uint64_t sequence;
};
/* As a list shows them. */
struct standing { char owner[PRINCIPAL_BYTES + 1], suspended[256]; };

static void enter(struct realm *r, struct client *c, const char *token)
{
	hello_with(c, &r->w, ++r->sessions, token, "shop");
	(void)client_expect(c, FRAME_WELCOME);
}

static int setup(void **state)
{
	struct realm *r = calloc(1, sizeof *r);
	struct client first;
	assert_non_null(r);
	world_init(&r->w);
	r->w.config.heartbeat_ms = HOUR_MS;
	r->w.config.segment_bytes = 2 << 20;
	r->w.config.batch_bytes = 1 << 20;
	r->w.config.tasks.defaults.max_attempts = 1;
	world_open(&r->w);
	client_open(&first, &r->w, ++r->sessions);
	make(&first, "ops", "*", true, r->ops_token);
	client_expect_closed(&first);
	client_free(&first);
	enter(r, &r->ops, r->ops_token);
	make(&r->ops, "ann", "shop", false, r->ann_token);
	*state = r;
	return 0;
}

static int teardown(void **state)
{
	struct realm *r = *state;
	client_free(&r->ops);
	world_close(&r->w);
	free(r);
	return 0;
}

static struct msg_reply *ask(struct client *c, enum verb verb, const char *name, const char *text, struct span spec)
{
	const struct msg_request request = { .verb = (uint16_t)verb, .name = span_str(name), .text = span_str(text), .spec = spec,
					     .settings = QUEUE_SETTINGS_UNSET };
	return client_ask(c, request);
}

static struct msg_reply *must(struct client *c, enum verb verb, const char *name, const char *text)
{
	struct msg_reply *reply = ask(c, verb, name, text, span_of(NULL, 0));
	assert_int_equal(reply->code, ERR_OK);
	return reply;
}

static void crash(struct realm *r, bool after_checkpoint)
{
	if (after_checkpoint)
		(void)must(&r->ops, VERB_CHECKPOINT, "", "");
	world_run(&r->w, SIM_S);
	sim_crash(r->w.sim, 0, SIM_CRASH_DROP_ALL);
	sim_bury(r->w.sim, 0);
	shard_close(r->w.shard);
	r->w.io->v->free(r->w.io);
	client_free(&r->ops);
	r->w.io = sim_restart(r->w.sim, 0);
	world_open(&r->w);
	enter(r, &r->ops, r->ops_token);
}

static void rule(struct realm *r, enum verb verb, const char *principal, bool deny, enum access_verb what, const char *target)
{
	const struct access_info info = { .verbs = 1u << what, .target = span_str(target), .vnet = span_str("*"), .deny = deny };
	assert_int_equal(access_ask(&r->ops, verb, principal, info)->code, ERR_OK);
}

static struct queue_info queue(struct realm *r, const char *name)
{
	struct queue_info info = { .ready = 0 };
	struct msg_reply *reply = ask(&r->ops, VERB_QUEUE_SHOW, name, "", span_of(NULL, 0));
	if (reply->code == ERR_OK)
		msg_reply_queue(reply, 0, &info);
	return info;
}

static struct standing standing_of(struct span owner, struct span suspended)
{
	struct standing s = { "", "" };
	assert_true(owner.len < sizeof s.owner && suspended.len < sizeof s.suspended);
	memcpy(s.owner, owner.len ? (const char *)owner.data : "", owner.len);
	memcpy(s.suspended, suspended.len ? (const char *)suspended.data : "", suspended.len);
	return s;
}

/* ---- the objects. Each of them fills the queue "mine" with what is below "crm" ---- */

static void submit(struct realm *r, const char *type, const char *to, uint32_t count)
{
	static const uint32_t sizes[LETTERS];
	struct buf head = { NULL, 0, 0 };
	task_head_encode(&head, &(struct task_head){ .type = span_str(type), .queue = span_str(to), .priority = 4 });
	struct msg m = { .kind = FRAME_SUBMIT };
	m.submit = (struct msg_submit){ .producer = 9, .first_seq = r->sequence + 1, .resolved_below = r->sequence + 1, .head = buf_span(&head),
					.sizes = { sizes, count } };
	r->sequence += count;
	client_send(&r->ops, &m, 0, span_of(NULL, 0));
	assert_int_equal(client_expect(&r->ops, FRAME_CONFIRMS)->confirms.runs[0].code, ERR_OK);
	buf_free(&head);
}

static void submit_one(struct realm *r, const char *type) { submit(r, type, "", 1); }

/* With `interest`: the broker would answer with a hint if it thought that the type had no subscriber. */
static void publish(struct realm *r, const char *type)
{
	static const uint32_t none = 0;
	struct buf head = { NULL, 0, 0 };
	event_head_encode(&head, &(struct event_head){ .type = span_str(type) });
	struct msg m = { .kind = FRAME_PUBLISH };
	r->sequence++;
	m.publish = (struct msg_publish){ .number = r->sequence, .id = { 1, r->sequence }, .origin = 1, .confirm = true, .interest = true,
					  .head = buf_span(&head), .sizes = { &none, 1 } };
	client_send(&r->ops, &m, 0, span_of(NULL, 0));
	assert_int_equal(client_expect(&r->ops, FRAME_PUBLISHED)->published.items[0].code, ERR_OK);
	buf_free(&head);
}

static void let_time_pass(struct realm *r, const char *type)
{
	(void)type;
	world_run(&r->w, 3 * SIM_S);
}

static void subscribe(struct client *c) { (void)must(c, VERB_SUBSCRIPTION_ADD, "mine", "crm.*"); }
static void bind_queue(struct client *c) { (void)must(c, VERB_QUEUE_BIND, "mine", "crm.*"); }

static struct standing show_topic(struct realm *r)
{
	struct topic_info info;
	struct msg_reply *reply = must(&r->ops, VERB_TOPIC_LIST, "mine", "");
	assert_int_equal(reply->topic_count, 1);
	msg_reply_topic(reply, 0, &info);
	return standing_of(info.owner, info.suspended);
}

static void ask_schedule(struct client *c, enum verb verb)
{
	struct buf head = { NULL, 0, 0 }, spec = { NULL, 0, 0 };
	task_head_encode(&head, &(struct task_head){ .type = span_str("crm.Note"), .queue = span_str("mine"), .priority = 4 });
	schedule_info_encode(&spec, &(struct schedule_info){ .every_ms = 1000, .head = buf_span(&head), .suspended = span_str("forged") });
	assert_int_equal(ask(c, verb, "mine", "", buf_span(&spec))->code, ERR_OK);
	buf_free(&head);
	buf_free(&spec);
}

static void add_schedule(struct client *c) { ask_schedule(c, VERB_SCHEDULE_ADD); }

static struct schedule_info schedule(struct realm *r)
{
	struct schedule_info info;
	char text[128];
	assert_int_equal(schedule_info_decode(msg_reply_spec(must(&r->ops, VERB_SCHEDULE_SHOW, "mine", ""), 0), &info, text), ERR_OK);
	return info;
}

static struct standing show_schedule(struct realm *r)
{
	const struct schedule_info info = schedule(r);
	return standing_of(info.principal, info.suspended);
}

static void make_dead_letters(struct realm *r, const char *type, uint32_t count)
{
	struct client worker;
	struct msg *serve = calloc(1, sizeof *serve);
	assert_non_null(serve);
	submit(r, type, "mine", count);
	enter(r, &worker, r->ops_token);
	serve->kind = FRAME_SERVE;
	serve->serve.count = 1;
	serve->serve.entries[0] = (struct wire_entry){ .id = 5, .service = span_str("mine"), .by_queue = true, .credit = count };
	client_send(&worker, serve, 0, span_of(NULL, 0));
	free(serve);
	for (uint32_t done = 0; done < count;) {
		client_next(&worker);
		const struct msg_deliver *d = &worker.msg.deliver;
		for (uint32_t i = 0; worker.msg.kind == FRAME_DELIVER && i < d->count; i++, done++)
			client_report(&worker, (struct task_ref){ d->items[i].task, d->items[i].attempt, d->epoch }, REPORT_FAIL, "");
	}
	world_run(&r->w, SIM_S);
	client_free(&worker);
	world_run(&r->w, 40 * SIM_S); /* its session is over */
}

static void start_redrive_at(struct client *c, uint32_t rate)
{
	struct buf spec = { NULL, 0, 0 };
	redrive_info_encode(&spec, &(struct redrive_info){ .queue = span_str("mine"), .rate = rate });
	assert_int_equal(ask(c, VERB_REDRIVE_START, "", "", buf_span(&spec))->code, ERR_OK);
	buf_free(&spec);
}

static void start_redrive(struct client *c) { start_redrive_at(c, 1); }

/* The newest one. */
static struct standing show_redrive(struct realm *r)
{
	struct redrive_info info;
	char text[128];
	struct msg_reply *reply = must(&r->ops, VERB_REDRIVE_LIST, "", "");
	assert_int_equal(redrive_info_decode(msg_reply_spec(reply, reply->spec_count - 1), &info, text), ERR_OK);
	assert_int_equal(info.state, REDRIVE_RUNNING);
	return standing_of(info.owner, info.suspended);
}

struct kind {
	void (*set_up)(struct client *c);
	void (*provoke)(struct realm *r, const char *type);
	struct standing (*show)(struct realm *r);
	enum access_verb needs;
	const char *on;
};
static const struct kind subscriptions = { subscribe, publish, show_topic, ACCESS_SUBSCRIBE, "crm.*" };
static const struct kind bindings = { bind_queue, submit_one, show_topic, ACCESS_SERVE, "crm.*" };
static const struct kind schedules = { add_schedule, let_time_pass, show_schedule, ACCESS_SUBMIT, "crm.*" };
static const struct kind redrives = { start_redrive, let_time_pass, show_redrive, ACCESS_CONTROL, "mine" };

static void set_up_as(struct realm *r, const struct kind *k, const char *token)
{
	struct client c;
	enter(r, &c, token);
	k->set_up(&c);
	client_free(&c);
}

static void begin(struct realm *r, const struct kind *k)
{
	(void)must(&r->ops, VERB_QUEUE_CREATE, "mine", "");
	if (k == &redrives)
		make_dead_letters(r, "crm.Note", LETTERS);
	set_up_as(r, k, r->ann_token);
}

static bool acts(struct realm *r, const struct kind *k, const char *type)
{
	world_run(&r->w, 50 * SIM_MS); /* what was proposed before is applied */
	uint64_t before = queue(r, "mine").ready;
	k->provoke(r, type);
	return queue(r, "mine").ready > before;
}

/* `reason`: a part of it; NULL if the object is not suspended. */
static void expect(struct realm *r, const struct kind *k, const char *owner, const char *reason)
{
	const struct standing s = k->show(r);
	assert_string_equal(s.owner, owner);
	if (reason ? !strstr(s.suspended, reason) : s.suspended[0])
		fail_msg("suspended: \"%s\", expected \"%s\"", s.suspended, reason ? reason : "");
	assert_int_equal(acts(r, k, "crm.Note"), !reason);
}

static void set_ann(struct realm *r, struct access_info info)
{
	assert_int_equal(access_ask(&r->ops, VERB_PRINCIPAL_SET, "ann", info)->code, ERR_OK);
}

static void end_token_of_ann(struct realm *r)
{
	struct access_info token;
	char text[128];
	struct msg_reply *reply = access_ask(&r->ops, VERB_TOKEN_LIST, "ann", (struct access_info){ .set = 0 });
	assert_int_equal(access_info_decode(msg_reply_spec(reply, 0), &token, text), ERR_OK);
	assert_int_equal(access_ask(&r->ops, VERB_TOKEN_ROTATE, "", (struct access_info){ .token = token.token, .overlap_ms = 1 })->code, ERR_OK);
	world_run(&r->w, SIM_S);
}

static void follows_its_owner(struct realm *r, const struct kind *k)
{
	begin(r, k);
	expect(r, k, "ann", NULL);
	rule(r, VERB_RULE_ADD, "ann", true, k->needs, k->on);
	expect(r, k, "ann", "principal ann may not");
	crash(r, false);
	expect(r, k, "ann", "principal ann may not");
	crash(r, true);
	expect(r, k, "ann", "principal ann may not");
	rule(r, VERB_RULE_REMOVE, "ann", true, k->needs, k->on);
	expect(r, k, "ann", NULL);

	rule(r, VERB_RULE_ADD, "ann", true, ACCESS_CONTROL, "mine");
	expect(r, k, "ann", "may not control mine");
	rule(r, VERB_RULE_REMOVE, "ann", true, ACCESS_CONTROL, "mine");
	set_ann(r, (struct access_info){ .set = ACCESS_SET_DISABLED, .disabled = true });
	expect(r, k, "ann", "is disabled");
	set_ann(r, (struct access_info){ .set = ACCESS_SET_DISABLED | ACCESS_SET_VNETS, .vnets = { span_str("lab") }, .vnet_count = 1 });
	expect(r, k, "ann", "not a member of namespace shop");
	set_ann(r, (struct access_info){ .set = ACCESS_SET_VNETS, .vnets = { span_str("shop") }, .vnet_count = 1 });
	end_token_of_ann(r);
	expect(r, k, "ann", NULL);

	assert_int_equal(access_ask(&r->ops, VERB_PRINCIPAL_REMOVE, "ann", (struct access_info){ .set = 0 })->code, ERR_OK);
	expect(r, k, "ann", "was removed");
	make(&r->ops, "ann", "shop", false, r->ann_token);
	crash(r, true);
	expect(r, k, "ann", "a new principal has its name");
	set_up_as(r, k, r->ann_token);
	expect(r, k, "ann", NULL);

	k->set_up(&r->ops); /* before it is suspended, so that nothing is missed */
	set_ann(r, (struct access_info){ .set = ACCESS_SET_DISABLED, .disabled = true });
	crash(r, false);
	expect(r, k, "ops", NULL);
}

static void a_subscription_follows_its_owner(void **state) { follows_its_owner(*state, &subscriptions); }
static void a_binding_follows_its_owner(void **state) { follows_its_owner(*state, &bindings); }
static void a_schedule_follows_its_owner(void **state) { follows_its_owner(*state, &schedules); }
static void a_redrive_follows_its_owner(void **state) { follows_its_owner(*state, &redrives); }

static void is_judged_for_each_type(struct realm *r, const struct kind *k)
{
	begin(r, k);
	rule(r, VERB_RULE_ADD, "ann", true, k->needs, "crm.hr.*");
	rule(r, VERB_RULE_ADD, "ann", false, k->needs, "crm.hr.Menu");
	assert_non_null(strstr(k->show(r).suspended, "a part of crm.*"));
	assert_true(acts(r, k, "crm.Note"));
	assert_false(acts(r, k, "crm.hr.Salary"));
	assert_true(acts(r, k, "crm.hr.Menu"));
	rule(r, VERB_RULE_REMOVE, "ann", true, k->needs, "crm.hr.*");
	assert_true(acts(r, k, "crm.hr.Salary"));

	rule(r, VERB_RULE_ADD, "*", true, k->needs, "crm.hr.*");
	assert_false(acts(r, k, "crm.hr.Salary"));
	rule(r, VERB_RULE_ADD, "ann", false, k->needs, "*"); /* a rule for the principal overrides one for all */
	assert_true(acts(r, k, "crm.hr.Salary"));
	expect(r, k, "ann", NULL);
}

static void a_subscription_is_judged_for_each_event(void **state) { is_judged_for_each_type(*state, &subscriptions); }
static void a_binding_is_judged_for_each_task(void **state) { is_judged_for_each_type(*state, &bindings); }

static void a_redrive_leaves_the_letters_that_its_owner_is_denied(void **state)
{
	struct realm *r = *state;
	struct client ann;
	(void)must(&r->ops, VERB_QUEUE_CREATE, "mine", "");
	make_dead_letters(r, "crm.Note", 20);
	make_dead_letters(r, "crm.hr.Salary", 7);
	make_dead_letters(r, "crm.Note", 3);
	enter(r, &ann, r->ann_token);
	start_redrive_at(&ann, 5);
	client_free(&ann);
	rule(r, VERB_RULE_ADD, "ann", true, ACCESS_CONTROL, "crm.hr.*");
	world_run(&r->w, 20 * SIM_S);
	assert_int_equal(queue(r, "mine").ready, 23);
	assert_int_equal(queue(r, "mine").dead, 7);
}

static void a_purge_stops_when_its_principal_is_denied(void **state)
{
	struct realm *r = *state;
	struct client ann;
	struct msg m = { .kind = FRAME_REQUEST };
	for (uint32_t i = 0; i < 100; i++)
		submit(r, "crm.Note", "mine", LETTERS);
	enter(r, &ann, r->ann_token);
	m.request = (struct msg_request){ .verb = VERB_QUEUE_PURGE, .name = span_str("mine"), .settings = QUEUE_SETTINGS_UNSET };
	client_send(&ann, &m, 1, span_of(NULL, 0));
	while (queue(r, "mine").ready == (uint64_t)100 * LETTERS)
		continue;
	rule(r, VERB_RULE_ADD, "ann", true, ACCESS_CONTROL, "mine");
	assert_int_equal(client_expect(&ann, FRAME_REPLY)->reply.code, ERR_PERMISSION);
	assert_true(queue(r, "mine").ready > 0);
	client_free(&ann);
}

static void tasks_of_a_suspended_binding_go_to_the_next_one(void **state)
{
	struct realm *r = *state;
	begin(r, &bindings);
	set_ann(r, (struct access_info){ .set = ACCESS_SET_DISABLED, .disabled = true });
	submit_one(r, "crm.Note");
	assert_int_equal(queue(r, "crm.Note").ready, 1);
	(void)must(&r->ops, VERB_QUEUE_CREATE, "rest", "");
	(void)must(&r->ops, VERB_QUEUE_BIND, "rest", "*");
	submit_one(r, "crm.Note");
	assert_int_equal(queue(r, "rest").ready, 1);
}

static void another_principal_takes_over_only_what_is_suspended(void **state)
{
	struct realm *r = *state;
	char bob[TOKEN_TEXT];
	make(&r->ops, "bob", "shop", false, bob);
	begin(r, &subscriptions);
	set_up_as(r, &schedules, r->ann_token);
	set_up_as(r, &subscriptions, bob);
	set_up_as(r, &schedules, bob);
	assert_string_equal(show_topic(r).owner, "ann");
	assert_string_equal(show_schedule(r).owner, "ann");

	set_ann(r, (struct access_info){ .set = ACCESS_SET_DISABLED, .disabled = true });
	world_run(&r->w, 5 * SIM_S);
	assert_int_equal(schedule(r).last_code, ERR_PERMISSION);
	assert_true(schedule(r).skipped_total >= 4);
	struct client c;
	enter(r, &c, bob);
	assert_int_equal(ask(&c, VERB_SCHEDULE_RUN, "mine", "", span_of(NULL, 0))->code, ERR_PERMISSION);
	client_free(&c);
	(void)must(&r->ops, VERB_SCHEDULE_RUN, "mine", "");
	set_up_as(r, &subscriptions, bob);
	expect(r, &subscriptions, "bob", NULL);
	ask_schedule(&r->ops, VERB_SCHEDULE_SET);
	expect(r, &schedules, "ops", NULL);
}

static void an_administrator_is_told_of_every_vnet(void **state)
{
	struct realm *r = *state;
	struct client c;
	struct stat_item item;
	char token[TOKEN_TEXT];
	begin(r, &subscriptions);
	make(&r->ops, "root", "default", true, token);
	hello_with(&c, &r->w, ++r->sessions, token, "");
	(void)client_expect(&c, FRAME_WELCOME);
	assert_int_equal(must(&c, VERB_VNET_LIST, "", "suspended")->count, 0);
	set_ann(r, (struct access_info){ .set = ACCESS_SET_DISABLED, .disabled = true });
	msg_reply_stat(must(&c, VERB_VNET_LIST, "", "suspended"), 0, &item);
	assert_true(span_eq(item.name, span_str("subscription mine crm.*: principal ann is disabled (namespace shop)")));
	rule(r, VERB_RULE_ADD, "root", true, ACCESS_SEE, "mine");
	const struct msg_reply *reply = must(&c, VERB_VNET_LIST, "", "suspended");
	assert_true(reply->count == 1 && reply->stat_count == 0);
	client_free(&c);
}

static uint32_t format_on_disk(const struct world *w)
{
	struct identity identity;
	char text[256];
	assert_int_equal(identity_read(w->io, LOG_FORMAT_NEWEST, &identity, text), ERR_OK);
	return identity.format;
}

static void the_format_rises_with_the_first_owner_of_a_topic(void **state)
{
	struct realm *r = *state;
	begin(r, &schedules);
	crash(r, true);
	assert_int_equal(format_on_disk(&r->w), 2);
	subscribe(&r->ops);
	assert_int_equal(format_on_disk(&r->w), 3);
}

static void objects_without_an_owner_keep_running(void **state)
{
	struct realm *r = calloc(1, sizeof *r);
	assert_non_null(r);
	(void)state;
	world_init(&r->w);
	r->w.config.heartbeat_ms = HOUR_MS;
	world_open(&r->w);
	enter(r, &r->ops, "");
	subscribe(&r->ops);
	add_schedule(&r->ops);
	make(&r->ops, "ops", "*", true, r->ops_token);
	client_expect_closed(&r->ops);
	client_free(&r->ops);
	enter(r, &r->ops, r->ops_token);
	rule(r, VERB_RULE_ADD, "*", true, ACCESS_SUBSCRIBE, "*");
	rule(r, VERB_RULE_ADD, "*", true, ACCESS_SUBMIT, "*");
	expect(r, &subscriptions, "", NULL);
	expect(r, &schedules, "", NULL);
	assert_int_equal(format_on_disk(&r->w), 2);
	subscribe(&r->ops);
	expect(r, &subscriptions, "ops", NULL);
	assert_int_equal(teardown(&(void *){ r }), 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(a_subscription_follows_its_owner, setup, teardown),
		cmocka_unit_test_setup_teardown(a_binding_follows_its_owner, setup, teardown),
		cmocka_unit_test_setup_teardown(a_schedule_follows_its_owner, setup, teardown),
		cmocka_unit_test_setup_teardown(a_redrive_follows_its_owner, setup, teardown),
		cmocka_unit_test_setup_teardown(a_subscription_is_judged_for_each_event, setup, teardown),
		cmocka_unit_test_setup_teardown(a_binding_is_judged_for_each_task, setup, teardown),
		cmocka_unit_test_setup_teardown(a_redrive_leaves_the_letters_that_its_owner_is_denied, setup, teardown),
		cmocka_unit_test_setup_teardown(a_purge_stops_when_its_principal_is_denied, setup, teardown),
		cmocka_unit_test_setup_teardown(tasks_of_a_suspended_binding_go_to_the_next_one, setup, teardown),
		cmocka_unit_test_setup_teardown(another_principal_takes_over_only_what_is_suspended, setup, teardown),
		cmocka_unit_test_setup_teardown(an_administrator_is_told_of_every_vnet, setup, teardown),
		cmocka_unit_test_setup_teardown(the_format_rises_with_the_first_owner_of_a_topic, setup, teardown),
		cmocka_unit_test(objects_without_an_owner_keep_running),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
