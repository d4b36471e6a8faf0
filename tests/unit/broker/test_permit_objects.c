/* tests/unit/broker/test_permit_objects.c: blobs, groups, workers, schedules, redrives and types are authorized by what they hold, and a
 * list shows what `show` shows. ops may do everything. ann is denied "pay.*", unless a test gives her other rules. */
#include "tests/unit/access_world.h"
#include "tests/unit/blob_world.h"

#include "broker/session/session.h"

struct realm {
	struct world w;
	char ops_token[TOKEN_TEXT], ann_token[TOKEN_TEXT];
	struct client ops, ann;
	struct content secret, other;
	uint64_t serial; /* for producers, events, calls, uploads and reads */
	uint8_t sessions;
};

static void enter(struct realm *r, struct client *c, const char *token)
{
	hello_with(c, &r->w, ++r->sessions, token, "default");
	(void)client_expect(c, FRAME_WELCOME);
}

static void rule(struct realm *r, enum verb verb, bool deny, uint32_t verbs, const char *target)
{
	const struct access_info info = { .verbs = verbs, .target = span_str(target), .vnet = span_str("*"), .deny = deny };
	assert_int_equal(access_ask(&r->ops, verb, "ann", info)->code, ERR_OK);
}

/* Replaces ann's rule: she is denied everything but these verbs on "img.*". */
static void allow_only(struct realm *r, uint32_t verbs)
{
	rule(r, VERB_RULE_REMOVE, true, ACCESS_ALL, "pay.*");
	rule(r, VERB_RULE_ADD, true, ACCESS_ALL, "*");
	rule(r, VERB_RULE_ADD, false, verbs, "img.*");
}

static int setup(void **state)
{
	struct realm *r = calloc(1, sizeof *r);
	struct client first;
	assert_non_null(r);
	world_init(&r->w);
	world_open(&r->w);
	client_open(&first, &r->w, 200);
	make(&first, "ops", "*", true, r->ops_token);
	client_expect_closed(&first);
	client_free(&first);
	enter(r, &r->ops, r->ops_token);
	make(&r->ops, "ann", "default", false, r->ann_token);
	rule(r, VERB_RULE_ADD, true, ACCESS_ALL, "pay.*");
	enter(r, &r->ann, r->ann_token);
	r->secret = content_of(700, 1);
	r->other = content_of(900, 2);
	*state = r;
	return 0;
}

static int teardown(void **state)
{
	struct realm *r = *state;
	client_free(&r->ops);
	client_free(&r->ann);
	world_close(&r->w);
	free(r->secret.bytes);
	free(r->other.bytes);
	free(r);
	return 0;
}

/* ---- requests ---- */

static struct msg_reply *ask(struct client *c, enum verb verb, const char *name)
{
	return client_ask(c, (struct msg_request){ .verb = (uint16_t)verb, .name = span_str(name) });
}

static struct msg_reply *ask_with(struct client *c, enum verb verb, const char *name, struct buf *spec)
{
	struct msg_reply *reply = client_ask(c, (struct msg_request){ .verb = (uint16_t)verb, .name = span_str(name), .spec = buf_span(spec) });
	buf_free(spec);
	return reply;
}

static struct msg_reply *ask_blob(struct client *c, enum verb verb, const struct content *content, const char *pin)
{
	struct buf spec = { NULL, 0, 0 };
	blob_info_encode(&spec, &(struct blob_info){ .digest = span_of(content->digest, BLOB_DIGEST), .pin = span_str(pin) });
	return ask_with(c, verb, "", &spec);
}

static bool last_frame_has(const struct client *c, const char *text)
{
	return memmem(c->frame_bytes.data, c->frame_bytes.len, text, strlen(text)) != NULL;
}

/* One task. Its payload is this blob, or empty for NULL. */
static struct confirm_run submit(struct realm *r, struct client *c, struct task_head head, const struct content *blob)
{
	const struct blob_ref ref = blob ? ref_of(blob) : (struct blob_ref){ .size = 0 };
	const uint32_t size = blob ? sizeof ref : 0;
	struct buf bytes = { NULL, 0, 0 };
	struct msg m = { .kind = FRAME_SUBMIT };
	head.payload = blob ? PAYLOAD_BLOB : PAYLOAD_INLINE;
	task_head_encode(&bytes, &head);
	m.submit = (struct msg_submit){ .producer = ++r->serial, .first_seq = 1, .resolved_below = 1, .head = buf_span(&bytes),
					.sizes = { &size, 1 } };
	client_send(c, &m, 0, span_of(&ref, size));
	buf_free(&bytes);
	return client_expect(c, FRAME_CONFIRMS)->confirms.runs[0];
}

static struct task_head typed(const char *type) { return (struct task_head){ .type = span_str(type) }; }
static struct task_head member(const char *type, const char *group)
{
	return (struct task_head){ .type = span_str(type), .group = span_str(group) };
}
static struct task_head callback(const char *type, const char *group)
{
	return (struct task_head){ .type = span_str(type), .after_group = span_str(group) };
}

static void upload(struct realm *r, struct client *c, const struct content *content)
{
	(void)store(c, (uint32_t)++r->serial, content);
}

static enum err download(struct realm *r, struct client *c, const struct content *content)
{
	return fetch(c, (uint32_t)++r->serial, content, 0);
}

static void plant(struct realm *r)
{
	upload(r, &r->ops, &r->secret);
	assert_int_equal(submit(r, &r->ops, typed("pay.Run"), &r->secret).code, ERR_OK);
}

static enum err publish(struct realm *r, struct client *c, const char *type, const struct content *blob, bool retain)
{
	const struct blob_ref ref = ref_of(blob);
	const uint32_t size = sizeof ref;
	struct buf head = { NULL, 0, 0 };
	struct msg m = { .kind = FRAME_PUBLISH };
	event_head_encode(&head, &(struct event_head){ .type = span_str(type), .payload = PAYLOAD_BLOB });
	r->serial++;
	m.publish = (struct msg_publish){ .number = r->serial, .id = { 1, r->serial }, .origin = 1, .confirm = true, .retain = retain,
					  .head = buf_span(&head), .sizes = { &size, 1 } };
	client_send(c, &m, 0, span_of(&ref, size));
	buf_free(&head);
	return (enum err)client_expect(c, FRAME_PUBLISHED)->published.items[0].code;
}

static enum err add_schedule(struct client *c, const char *name, struct task_head head, const struct content *blob)
{
	const struct blob_ref ref = blob ? ref_of(blob) : (struct blob_ref){ .size = 0 };
	struct buf bytes = { NULL, 0, 0 }, spec = { NULL, 0, 0 };
	head.payload = blob ? PAYLOAD_BLOB : PAYLOAD_INLINE;
	task_head_encode(&bytes, &head);
	schedule_info_encode(&spec, &(struct schedule_info){ .every_ms = 3600000, .head = buf_span(&bytes),
							     .payload = span_of(&ref, blob ? sizeof ref : 0) });
	buf_free(&bytes);
	return (enum err)ask_with(c, VERB_SCHEDULE_ADD, name, &spec)->code;
}

static void send_call(struct realm *r, struct client *c, const char *service, const struct content *blob)
{
	const struct blob_ref ref = ref_of(blob);
	const uint32_t size = sizeof ref;
	struct buf head = { NULL, 0, 0 };
	struct msg m = { .kind = FRAME_CALL };
	event_head_encode(&head, &(struct event_head){ .type = span_str(service), .payload = PAYLOAD_BLOB });
	m.call = (struct msg_call){ .first = ++r->serial, .service = span_str(service), .deadline_ms = 60000, .head = buf_span(&head),
				    .sizes = { &size, 1 } };
	client_send(c, &m, 0, span_of(&ref, size));
	buf_free(&head);
}

static void send_answer(struct client *c, uint64_t call, const struct content *blob)
{
	const struct blob_ref ref = ref_of(blob);
	const struct answer_item item = { .call = call, .size = sizeof ref, .payload = PAYLOAD_BLOB };
	struct msg m = { .kind = FRAME_ANSWER };
	m.answer = (struct msg_answer){ .items = &item, .count = 1 };
	client_send(c, &m, 0, span_of(&ref, sizeof ref));
}

static struct task_ref take(struct client *c, const char *queue)
{
	client_serve(c, queue, 1);
	const struct msg_deliver *m = &client_expect(c, FRAME_DELIVER)->deliver;
	return (struct task_ref){ m->items[0].task, m->items[0].attempt, m->epoch };
}

static enum err report_blob(struct client *c, struct task_ref task, enum report_verb verb, const struct content *blob)
{
	const struct blob_ref ref = ref_of(blob);
	const struct report_item item = { .ref = task, .size = sizeof ref, .verb = (uint8_t)verb, .flags = REPORT_FLAG_BLOB };
	struct msg m = { .kind = FRAME_REPORT };
	m.report = (struct msg_report){ .items = &item, .count = 1 };
	client_send(c, &m, 0, span_of(&ref, sizeof ref));
	return (enum err)client_expect(c, FRAME_REPORTED)->reported.items[0].code;
}

static void restart(struct realm *r)
{
	assert_int_equal(ask(&r->ops, VERB_CHECKPOINT, "")->code, ERR_OK);
	world_run(&r->w, SIM_S);
	client_free(&r->ops);
	client_free(&r->ann);
	sim_crash(r->w.sim, 0, SIM_CRASH_DROP_ALL);
	sim_bury(r->w.sim, 0);
	shard_close(r->w.shard);
	r->w.io->v->free(r->w.io);
	r->w.io = sim_restart(r->w.sim, 0);
	world_open(&r->w);
	enter(r, &r->ops, r->ops_token);
	enter(r, &r->ann, r->ann_token);
}

/* ---- blobs ---- */

/* No verb, read or message of ann's reaches the secret. She has no other blob. */
static void expect_hidden(struct realm *r)
{
	static const enum verb verbs[] = { VERB_BLOB_SHOW, VERB_BLOB_PIN, VERB_BLOB_UNPIN, VERB_BLOB_REMOVE };
	struct client *ann = &r->ann;
	assert_int_equal(ask(ann, VERB_BLOB_LIST, "")->count, 0);
	for (size_t i = 0; i < COUNT_OF(verbs); i++)
		assert_int_equal(ask_blob(ann, verbs[i], &r->secret, "keep")->code, ERR_NOT_FOUND);
	assert_int_equal(download(r, ann, &r->secret), ERR_NOT_FOUND);
	assert_int_equal(submit(r, ann, typed("img.Copy"), &r->secret).code, ERR_NOT_FOUND);
	assert_int_equal(publish(r, ann, "img.Copied", &r->secret, true), ERR_NOT_FOUND);
	assert_int_equal(publish(r, ann, "img.Copied", &r->secret, false), ERR_NOT_FOUND);
	assert_int_equal(add_schedule(ann, "copy", typed("img.Copy"), &r->secret), ERR_NOT_FOUND);
	send_call(r, ann, "img.Echo", &r->secret);
	assert_int_equal(client_expect(ann, FRAME_ANSWER)->answer.items[0].code, ERR_NOT_FOUND);
	struct msg_blob_put put = { .upload = (uint32_t)++r->serial, .size = r->secret.len, .digest = span_of(r->secret.digest, BLOB_DIGEST),
				    .direct = true };
	send_put(ann, put);
	assert_int_equal(state_of(ann)->code, ERR_PERMISSION);
	put.direct = false;
	send_put(ann, put);
	assert_false(state_of(ann)->stored);
	send_end(ann, put.upload, 0, NULL);
	world_run(&r->w, 10 * SIM_MS);
	while (client_poll(ann))
		assert_false(ann->msg.kind == FRAME_BLOB_STATE && ann->msg.blob_state.stored);
	assert_int_equal(download(r, &r->ops, &r->secret), ERR_OK);
}

static void expect_visible(struct realm *r)
{
	assert_int_equal(ask(&r->ann, VERB_BLOB_LIST, "")->count, 1);
	assert_int_equal(ask_blob(&r->ann, VERB_BLOB_SHOW, &r->secret, "")->code, ERR_OK);
	assert_int_equal(download(r, &r->ann, &r->secret), ERR_OK);
}

static void a_denied_payload_is_hidden_while_its_task_exists_and_afterwards(void **state)
{
	struct realm *r = *state;
	plant(r);
	expect_hidden(r);
	restart(r);
	expect_hidden(r);
	assert_int_equal(ask(&r->ops, VERB_QUEUE_PURGE, "pay.Run")->code, ERR_OK);
	assert_int_equal(blob_in(&r->w, &r->secret)->references, 0);
	expect_hidden(r);
	restart(r);
	expect_hidden(r);
}

static void a_rule_on_see_alone_hides_the_payload(void **state)
{
	struct realm *r = *state;
	rule(r, VERB_RULE_REMOVE, true, ACCESS_ALL, "pay.*");
	rule(r, VERB_RULE_ADD, true, 1u << ACCESS_SEE, "pay.*");
	plant(r);
	expect_hidden(r);
}

static void a_principal_with_only_allow_rules_lists_what_it_may_show(void **state)
{
	struct realm *r = *state;
	allow_only(r, 1u << ACCESS_SEE);
	upload(r, &r->ops, &r->other);
	assert_int_equal(submit(r, &r->ops, typed("pay.Run"), &r->other).code, ERR_OK);
	upload(r, &r->ops, &r->secret);
	assert_int_equal(submit(r, &r->ops, typed("img.Copy"), &r->secret).code, ERR_OK);
	expect_visible(r);
	assert_int_equal(download(r, &r->ann, &r->other), ERR_NOT_FOUND);
	assert_int_equal(ask(&r->ann, VERB_WORKER_LIST, "")->code, ERR_OK);
}

static void a_denied_result_or_yield_is_hidden(void **state)
{
	struct realm *r = *state;
	assert_int_equal(submit(r, &r->ops, typed("pay.Run"), NULL).code, ERR_OK);
	struct task_ref task = take(&r->ops, "pay.Run");
	upload(r, &r->ops, &r->secret);
	assert_int_equal(report_blob(&r->ops, task, REPORT_YIELD, &r->secret), ERR_OK);
	expect_hidden(r);
	assert_int_equal(report_blob(&r->ops, task, REPORT_COMPLETE, &r->secret), ERR_OK);
	expect_hidden(r);
	rule(r, VERB_RULE_ADD, false, 1u << ACCESS_SEE, "pay.Run");
	expect_visible(r);
}

static void a_blob_follows_its_schedule(void **state)
{
	struct realm *r = *state;
	upload(r, &r->ops, &r->secret);
	assert_int_equal(add_schedule(&r->ops, "nightly", typed("pay.Run"), &r->secret), ERR_OK);
	expect_hidden(r);
	assert_int_equal(add_schedule(&r->ops, "hourly", typed("img.Copy"), &r->secret), ERR_OK);
	restart(r);
	expect_visible(r);
	assert_int_equal(ask(&r->ops, VERB_SCHEDULE_REMOVE, "hourly")->code, ERR_OK);
	expect_hidden(r);
}

static void a_blob_follows_its_last_value(void **state)
{
	struct realm *r = *state;
	upload(r, &r->ops, &r->secret);
	upload(r, &r->ops, &r->other);
	assert_int_equal(publish(r, &r->ops, "pay.Total", &r->secret, true), ERR_OK);
	expect_hidden(r);
	assert_int_equal(publish(r, &r->ops, "img.Latest", &r->secret, true), ERR_OK);
	restart(r);
	expect_visible(r);
	assert_int_equal(publish(r, &r->ops, "img.Latest", &r->other, true), ERR_OK);
	assert_int_equal(download(r, &r->ann, &r->secret), ERR_NOT_FOUND);
}

static void one_allowed_reference_or_the_content_itself_opens_a_blob(void **state)
{
	struct realm *r = *state;
	plant(r);
	assert_int_equal(submit(r, &r->ops, typed("img.Copy"), &r->secret).code, ERR_OK);
	expect_visible(r);
	assert_int_equal(ask(&r->ops, VERB_QUEUE_PURGE, "img.Copy")->code, ERR_OK);
	expect_hidden(r);
	upload(r, &r->ann, &r->secret);
	assert_int_equal(submit(r, &r->ann, typed("img.Copy"), &r->secret).code, ERR_OK);
}

static void a_pin_shares_a_blob_only_if_a_rule_names_it(void **state)
{
	struct realm *r = *state;
	plant(r);
	assert_int_equal(ask_blob(&r->ops, VERB_BLOB_PIN, &r->secret, "keep")->code, ERR_OK);
	assert_int_equal(ask_blob(&r->ops, VERB_BLOB_PIN, &r->secret, "pay.audit")->code, ERR_OK);
	expect_hidden(r);
	assert_int_equal(ask(&r->ops, VERB_QUEUE_PURGE, "pay.Run")->code, ERR_OK);
	expect_hidden(r);
	rule(r, VERB_RULE_ADD, false, 1u << ACCESS_SEE, "keep");
	expect_visible(r);
	assert_int_equal(ask_blob(&r->ann, VERB_BLOB_SHOW, &r->secret, "")->code, ERR_OK);
	assert_false(last_frame_has(&r->ann, "pay.audit"));
	assert_int_equal(ask_blob(&r->ann, VERB_BLOB_UNPIN, &r->secret, "pay.audit")->code, ERR_PERMISSION);
}

/* Programs pass the digest of an upload inside an ordinary payload. */
static void an_upload_that_no_message_has_carried_is_not_listed_but_opens_to_its_digest(void **state)
{
	struct realm *r = *state;
	upload(r, &r->ops, &r->secret);
	assert_int_equal(ask(&r->ann, VERB_BLOB_LIST, "")->count, 0);
	assert_int_equal(download(r, &r->ann, &r->secret), ERR_OK);
	assert_int_equal(publish(r, &r->ops, "pay.Total", &r->secret, false), ERR_OK);
	expect_hidden(r);
}

static void an_uploader_loses_its_blob_with_the_permission(void **state)
{
	struct realm *r = *state;
	upload(r, &r->ann, &r->secret);
	assert_int_equal(submit(r, &r->ann, typed("hr.Run"), &r->secret).code, ERR_OK);
	expect_visible(r);
	send_get(&r->ann, 999, &r->secret, 0, 0, 100);
	assert_int_equal(client_expect(&r->ann, FRAME_BLOB_DATA)->blob_data.code, ERR_OK);
	rule(r, VERB_RULE_ADD, true, ACCESS_ALL, "hr.*");
	assert_int_equal(client_expect(&r->ann, FRAME_BLOB_DATA)->blob_data.code, ERR_PERMISSION); /* the read that was under way */
	expect_hidden(r);
}

static void a_worker_reads_its_payload_without_see_and_cannot_report_a_denied_blob(void **state)
{
	struct realm *r = *state;
	allow_only(r, 1u << ACCESS_SERVE);
	plant(r);
	upload(r, &r->ops, &r->other);
	assert_int_equal(submit(r, &r->ops, typed("img.Copy"), &r->other).code, ERR_OK);
	assert_int_equal(download(r, &r->ann, &r->other), ERR_NOT_FOUND);
	struct task_ref task = take(&r->ann, "img.Copy");
	assert_int_equal(download(r, &r->ann, &r->other), ERR_OK);
	assert_int_equal(report_blob(&r->ann, task, REPORT_YIELD, &r->secret), ERR_NOT_FOUND);
	assert_int_equal(report_blob(&r->ann, task, REPORT_COMPLETE, &r->secret), ERR_NOT_FOUND);
	assert_int_equal(report_blob(&r->ann, task, REPORT_COMPLETE, &r->other), ERR_OK);
}

static void a_producer_uses_its_upload_and_its_group_through_a_binding_without_see(void **state)
{
	struct realm *r = *state;
	allow_only(r, 1u << ACCESS_SUBMIT);
	assert_int_equal(ask(&r->ops, VERB_QUEUE_CREATE, "work")->code, ERR_OK);
	const struct msg_request bind = { .verb = VERB_QUEUE_BIND, .name = span_str("work"), .text = span_str("*") };
	assert_int_equal(client_ask(&r->ops, bind)->code, ERR_OK);
	upload(r, &r->ann, &r->other);
	assert_int_equal(submit(r, &r->ann, member("img.Copy", "batch"), &r->other).code, ERR_OK);
	restart(r);
	assert_int_equal(submit(r, &r->ann, member("img.Copy", "batch"), &r->other).code, ERR_OK);
	assert_int_equal(submit(r, &r->ann, callback("img.Merge", "batch"), NULL).code, ERR_OK);
	assert_int_equal(submit(r, &r->ops, member("pay.Run", "january"), NULL).code, ERR_OK); /* in the same queue */
	assert_int_equal(submit(r, &r->ann, callback("img.Merge", "january"), NULL).code, ERR_PERMISSION);
}

static void a_subscriber_reads_the_blobs_of_its_events(void **state)
{
	struct realm *r = *state;
	struct msg m = { .kind = FRAME_SUBSCRIBE };
	plant(r);
	m.subscribe = (struct msg_subscribe){ .subscription = 1, .pattern = span_str("img.Ready"), .unlimited = true };
	client_send(&r->ann, &m, 0, span_of(NULL, 0));
	assert_int_equal(client_expect(&r->ann, FRAME_SUBSCRIBED)->subscribed.code, ERR_OK);
	assert_int_equal(publish(r, &r->ops, "img.Ready", &r->secret, false), ERR_OK);
	(void)client_expect(&r->ann, FRAME_EVENTS);
	assert_int_equal(download(r, &r->ann, &r->secret), ERR_OK);
}

static void a_call_passes_on_only_blobs_that_the_sender_has(void **state)
{
	struct realm *r = *state;
	plant(r);
	upload(r, &r->ops, &r->other);
	client_serve(&r->ann, "img.Echo", 0);
	client_serve(&r->ops, "img.Fetch", 0);
	world_run(&r->w, 10 * SIM_MS);
	send_call(r, &r->ops, "img.Echo", &r->other);
	uint64_t call = client_expect(&r->ann, FRAME_INVOKE)->invoke.items[0].call;
	assert_int_equal(download(r, &r->ann, &r->other), ERR_OK);
	send_answer(&r->ann, call, &r->secret);
	assert_int_equal(client_expect(&r->ops, FRAME_ANSWER)->answer.items[0].code, ERR_NOT_FOUND);
	(void)client_expect(&r->ann, FRAME_CALL_CANCEL);
	send_call(r, &r->ann, "img.Fetch", &r->other);
	send_answer(&r->ops, client_expect(&r->ops, FRAME_INVOKE)->invoke.items[0].call, &r->secret);
	assert_int_equal(client_expect(&r->ann, FRAME_ANSWER)->answer.items[0].code, ERR_OK);
	assert_int_equal(download(r, &r->ann, &r->secret), ERR_OK);
}

/* Cost units for ann to join a group of `count` members once more, and to read a blob that all of them refer to. */
static uint64_t cost_at(struct realm *r, uint32_t count)
{
	while (blob_in(&r->w, &r->other)->references < count)
		assert_int_equal(submit(r, &r->ann, member("img.Copy", "batch"), &r->other).code, ERR_OK);
	uint64_t before = r->w.shard->counters.looks_total;
	assert_int_equal(submit(r, &r->ann, member("img.Copy", "batch"), &r->other).code, ERR_OK);
	assert_int_equal(download(r, &r->ann, &r->other), ERR_OK);
	assert_int_equal(download(r, &r->ann, &r->secret), ERR_NOT_FOUND);
	return r->w.shard->counters.looks_total - before;
}

static void a_decision_does_not_cost_more_as_groups_and_references_grow(void **state)
{
	struct realm *r = *state;
	plant(r);
	upload(r, &r->ann, &r->other);
	uint64_t small = cost_at(r, 100), large = cost_at(r, 400);
	assert_in_range(large, 1, small + small / 4);
}

/* ---- groups ---- */

static void expect_group_closed(struct realm *r, const char *group)
{
	assert_int_equal(submit(r, &r->ann, member("img.Copy", group), NULL).code, ERR_PERMISSION);
	assert_int_equal(submit(r, &r->ann, callback("img.Copy", group), NULL).code, ERR_PERMISSION);
	assert_int_equal(ask(&r->ann, VERB_GROUP_CANCEL, group)->code, ERR_PERMISSION);
	assert_false(last_frame_has(&r->ann, "pay.Run"));
}

static void a_group_is_judged_by_its_name_its_members_and_its_callback(void **state)
{
	struct realm *r = *state;
	struct task_head early = callback("pay.Run", "closing");
	early.group_size = 2;
	assert_int_equal(submit(r, &r->ops, member("img.Copy", "pay.jan"), NULL).code, ERR_OK);
	assert_int_equal(submit(r, &r->ops, member("pay.Run", "january"), NULL).code, ERR_OK);
	assert_int_equal(submit(r, &r->ops, early, NULL).code, ERR_OK);
	static const char *const groups[] = { "pay.jan", "january", "closing" };
	for (size_t i = 0; i < COUNT_OF(groups); i++) {
		expect_group_closed(r, groups[i]);
		assert_int_equal(add_schedule(&r->ann, "join", member("img.Copy", groups[i]), NULL), ERR_PERMISSION);
		assert_int_equal(ask(&r->ann, VERB_GROUP_SHOW, groups[i])->code, ERR_PERMISSION);
		assert_int_equal(ask(&r->ann, VERB_GROUP_MEMBERS, groups[i])->code, ERR_PERMISSION);
	}
	assert_int_equal(ask(&r->ann, VERB_GROUP_LIST, "")->count, 0);
	allow_only(r, ACCESS_ALL & ~(1u << ACCESS_ADMIN));
	expect_group_closed(r, "january");
}

static void one_denied_member_closes_a_large_group_and_only_that_member_is_hidden(void **state)
{
	struct realm *r = *state;
	for (int i = 0; i < 70; i++)
		assert_int_equal(submit(r, &r->ann, member("img.Copy", "mixed"), NULL).code, ERR_OK);
	assert_int_equal(submit(r, &r->ops, member("pay.Run", "mixed"), NULL).code, ERR_OK);
	expect_group_closed(r, "mixed");
	expect_group_closed(r, "mixed");
	assert_int_equal(ask(&r->ann, VERB_GROUP_LIST, "")->count, 1);
	assert_int_equal(ask(&r->ann, VERB_GROUP_MEMBERS, "mixed")->count, 70);
	rule(r, VERB_RULE_REMOVE, true, ACCESS_ALL, "pay.*");
	rule(r, VERB_RULE_ADD, true, ACCESS_ALL, "img.Copy");
	assert_int_equal(submit(r, &r->ann, member("pay.Run", "mixed"), NULL).code, ERR_PERMISSION); /* the earlier members count again */
}

/* ---- workers, schedules, redrives, types ---- */

static void enter_worker(struct realm *r, struct client *c, const char *name, const char *service)
{
	struct msg m = { .kind = FRAME_HELLO };
	client_dial(c, &r->w);
	m.hello = (struct msg_hello){ .versions = { 1 }, .version_count = 1, .client = span_str(name), .token = span_str(r->ops_token),
				      .vnet = span_str("default") };
	memset(m.hello.session, ++r->sessions, sizeof m.hello.session);
	client_send(c, &m, 1, span_of(NULL, 0));
	(void)client_expect(c, FRAME_WELCOME);
	client_serve(c, service, 1);
	world_run(&r->w, 10 * SIM_MS);
}

static void a_worker_is_judged_by_what_it_serves(void **state)
{
	static const enum verb verbs[] = { VERB_WORKER_SHOW, VERB_WORKER_DRAIN, VERB_WORKER_STOP, VERB_WORKER_KICK };
	struct realm *r = *state;
	struct client by_service, by_name, allowed;
	struct msg m = { .kind = FRAME_WATCH };
	enter_worker(r, &by_service, "w1", "pay.Run");
	enter_worker(r, &by_name, "pay.w2", "img.Copy");
	enter_worker(r, &allowed, "w3", "img.Copy");
	assert_int_equal(ask(&r->ann, VERB_WORKER_LIST, "")->count, 1);
	assert_false(last_frame_has(&r->ann, "pay."));
	m.watch = (struct msg_watch){ .watch = 1, .once = true };
	client_send(&r->ann, &m, 0, span_of(NULL, 0));
	assert_int_equal(client_expect(&r->ann, FRAME_CHANGES)->changes.count, 1);
	for (size_t i = 0; i < COUNT_OF(verbs); i++) {
		assert_int_equal(ask(&r->ann, verbs[i], "w1")->code, ERR_PERMISSION);
		assert_false(last_frame_has(&r->ann, "pay."));
		assert_int_equal(ask(&r->ann, verbs[i], "pay.w2")->code, ERR_PERMISSION);
		assert_int_equal(ask(&r->ann, verbs[i], "w3")->code, ERR_OK);
	}
	while (client_poll(&by_service))
		assert_int_equal(by_service.msg.kind, FRAME_PING);
	client_free(&by_service);
	client_free(&by_name);
	client_free(&allowed);
}

static void an_allowed_task_does_not_name_its_denied_group_or_worker(void **state)
{
	struct realm *r = *state;
	struct client worker;
	enter_worker(r, &worker, "pay.w1", "img.Copy");
	const uint64_t tasks[] = { submit(r, &r->ops, member("img.Copy", "pay.jan"), NULL).first_task,
				   submit(r, &r->ops, callback("img.Copy", "pay.jan"), NULL).first_task };
	(void)client_expect(&worker, FRAME_DELIVER);
	for (size_t i = 0; i < 2 * COUNT_OF(tasks); i++) {
		const struct msg_request request = { .verb = i % 2 ? VERB_TASK_WHY : VERB_TASK_SHOW, .tasks = { &tasks[i / 2], 1 } };
		assert_int_equal(client_ask(&r->ops, request)->code, ERR_OK);
		assert_true(last_frame_has(&r->ops, "pay."));
		assert_int_equal(client_ask(&r->ann, request)->code, ERR_OK);
		assert_false(last_frame_has(&r->ann, "pay."));
	}
	client_free(&worker);
}

static void a_worker_that_holds_a_denied_task_cannot_be_stopped(void **state)
{
	struct realm *r = *state;
	struct client worker;
	struct task_head head = typed("pay.Run");
	head.queue = span_str("shared");
	enter_worker(r, &worker, "w1", "shared");
	assert_int_equal(submit(r, &r->ops, head, NULL).code, ERR_OK);
	(void)client_expect(&worker, FRAME_DELIVER);
	assert_int_equal(ask(&r->ann, VERB_WORKER_KICK, "w1")->code, ERR_PERMISSION);
	struct worker_show show;
	char why[128];
	assert_int_equal(worker_show_decode(msg_reply_spec(ask(&r->ann, VERB_WORKER_SHOW, "w1"), 0), &show, why), ERR_OK);
	assert_int_equal(show.lease_count, 0);
	client_free(&worker);
}

static void a_denied_type_in_an_allowed_queue_hides_its_blob_and_closes_its_group(void **state)
{
	struct realm *r = *state;
	struct task_head head = member("pay.Run", "january");
	head.queue = span_str("shared");
	upload(r, &r->ops, &r->secret);
	assert_int_equal(submit(r, &r->ops, head, &r->secret).code, ERR_OK);
	expect_hidden(r);
	expect_group_closed(r, "january");
	restart(r);
	expect_hidden(r);
	expect_group_closed(r, "january");
}

static void a_schedule_is_judged_by_its_task_in_the_list_too(void **state)
{
	static const enum verb verbs[] = { VERB_SCHEDULE_SHOW, VERB_SCHEDULE_RUN, VERB_SCHEDULE_PAUSE, VERB_SCHEDULE_RESUME, VERB_SCHEDULE_SET,
					   VERB_SCHEDULE_REMOVE };
	struct realm *r = *state;
	assert_int_equal(add_schedule(&r->ops, "nightly", typed("pay.Run"), NULL), ERR_OK);
	assert_int_equal(add_schedule(&r->ops, "hourly", typed("img.Copy"), NULL), ERR_OK);
	assert_int_equal(ask(&r->ann, VERB_SCHEDULE_LIST, "")->count, 1);
	for (size_t i = 0; i < COUNT_OF(verbs); i++) {
		assert_int_equal(ask(&r->ann, verbs[i], "nightly")->code, ERR_PERMISSION);
		assert_false(last_frame_has(&r->ann, "pay."));
	}
}

static void a_redrive_is_judged_by_the_type_that_it_selects(void **state)
{
	struct realm *r = *state;
	struct redrive_info info = { .queue = span_str("work"), .type = span_str("pay.Run"), .rate = 1 };
	struct buf spec = { NULL, 0, 0 };
	assert_int_equal(ask(&r->ops, VERB_QUEUE_CREATE, "work")->code, ERR_OK);
	redrive_info_encode(&spec, &info);
	assert_int_equal(ask_with(&r->ann, VERB_REDRIVE_START, "", &spec)->code, ERR_PERMISSION);
	redrive_info_encode(&spec, &info);
	info.number = ask_with(&r->ops, VERB_REDRIVE_START, "", &spec)->count;
	assert_int_equal(ask(&r->ops, VERB_REDRIVE_LIST, "")->count, 1);
	assert_int_equal(ask(&r->ann, VERB_REDRIVE_LIST, "")->count, 0);
	redrive_info_encode(&spec, &info);
	assert_int_equal(ask_with(&r->ann, VERB_REDRIVE_STOP, "", &spec)->code, ERR_NOT_FOUND);
}

static struct msg_reply *bind_queue(struct client *c, const char *queue, const char *pattern)
{
	assert_int_equal(ask(c, VERB_QUEUE_CREATE, queue)->code, ERR_OK);
	return client_ask(c, (struct msg_request){ .verb = VERB_QUEUE_BIND, .name = span_str(queue), .text = span_str(pattern) });
}

static void a_binding_takes_no_tasks_away_from_a_denied_queue(void **state)
{
	struct realm *r = *state;
	assert_int_equal(bind_queue(&r->ops, "pay.inbox", "scan.*")->code, ERR_OK);
	assert_int_equal(bind_queue(&r->ann, "same", "scan.*")->code, ERR_PERMISSION);
	assert_false(last_frame_has(&r->ann, "pay."));
	assert_int_equal(bind_queue(&r->ann, "narrower", "scan.v1.*")->code, ERR_PERMISSION);
	assert_int_equal(bind_queue(&r->ann, "unrelated", "img.*")->code, ERR_OK);
}

static void a_denied_alias_is_left_out_of_its_type(void **state)
{
	struct realm *r = *state;
	struct buf spec = { NULL, 0, 0 };
	type_info_encode(&spec, &(struct type_info){ .policy = TYPE_POLICY_UNSET });
	assert_int_equal(ask_with(&r->ops, VERB_TYPE_REGISTER, "img.Copy", &spec)->code, ERR_OK);
	type_info_encode(&spec, &(struct type_info){ .policy = TYPE_POLICY_UNSET, .aliases = { span_str("pay.Scan") }, .alias_count = 1 });
	assert_int_equal(ask_with(&r->ops, VERB_TYPE_REGISTER, "img.Copy", &spec)->code, ERR_OK);
	assert_int_equal(ask(&r->ops, VERB_TYPE_LIST, "")->count, 1);
	assert_true(last_frame_has(&r->ops, "pay.Scan"));
	assert_int_equal(ask(&r->ann, VERB_TYPE_LIST, "")->count, 1);
	assert_false(last_frame_has(&r->ann, "pay.Scan"));
	assert_int_equal(ask(&r->ann, VERB_TYPE_SHOW, "img.Copy")->code, ERR_OK);
	assert_false(last_frame_has(&r->ann, "pay.Scan"));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(a_denied_payload_is_hidden_while_its_task_exists_and_afterwards),
		TEST(a_rule_on_see_alone_hides_the_payload),
		TEST(a_principal_with_only_allow_rules_lists_what_it_may_show),
		TEST(a_denied_result_or_yield_is_hidden),
		TEST(a_blob_follows_its_schedule),
		TEST(a_blob_follows_its_last_value),
		TEST(one_allowed_reference_or_the_content_itself_opens_a_blob),
		TEST(a_pin_shares_a_blob_only_if_a_rule_names_it),
		TEST(an_upload_that_no_message_has_carried_is_not_listed_but_opens_to_its_digest),
		TEST(an_uploader_loses_its_blob_with_the_permission),
		TEST(a_worker_reads_its_payload_without_see_and_cannot_report_a_denied_blob),
		TEST(a_producer_uses_its_upload_and_its_group_through_a_binding_without_see),
		TEST(a_subscriber_reads_the_blobs_of_its_events),
		TEST(a_call_passes_on_only_blobs_that_the_sender_has),
		TEST(a_decision_does_not_cost_more_as_groups_and_references_grow),
		TEST(a_group_is_judged_by_its_name_its_members_and_its_callback),
		TEST(one_denied_member_closes_a_large_group_and_only_that_member_is_hidden),
		TEST(a_worker_is_judged_by_what_it_serves),
		TEST(an_allowed_task_does_not_name_its_denied_group_or_worker),
		TEST(a_worker_that_holds_a_denied_task_cannot_be_stopped),
		TEST(a_denied_type_in_an_allowed_queue_hides_its_blob_and_closes_its_group),
		TEST(a_schedule_is_judged_by_its_task_in_the_list_too),
		TEST(a_redrive_is_judged_by_the_type_that_it_selects),
		TEST(a_binding_takes_no_tasks_away_from_a_denied_queue),
		TEST(a_denied_alias_is_left_out_of_its_type),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
