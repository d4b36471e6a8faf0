/* tests/unit/broker/test_shard_audit.c: every changing verb writes one line to the audit log, with its arguments and its real outcome. */
#include "tests/unit/access_world.h"

#include "broker/permit/verbs.h"
#include "broker/session/audit.h"
#include "broker/tasks/lease/roster.h"

struct realm { struct world w; struct client c; uint64_t read; struct buf lines; };

static int setup(void **state)
{
	struct realm *r = *state = calloc(1, sizeof *r);
	world_init(&r->w);
	world_open(&r->w);
	client_open(&r->c, &r->w, 1);
	return 0;
}

static int teardown(void **state)
{
	struct realm *r = *state;
	client_free(&r->c);
	world_close(&r->w);
	buf_free(&r->lines);
	free(r);
	return 0;
}

static void was_read(struct io_op *op, int64_t res)
{
	*(int64_t *)op->ctx = res;
}

/* The text of a file from `offset` on. */
static const char *read_from(struct realm *r, const char *name, uint64_t offset)
{
	struct io *io = r->w.io;
	world_run(&r->w, 100 * SIM_MS);
	int file = io->v->open(io, name, 0);
	assert_true(file >= 0);
	size_t size = (size_t)io->v->size(io, file) - offset;
	int64_t got = size ? -1 : 0;
	r->lines.len = 0;
	buf_reserve(&r->lines, size + 1);
	struct io_op op = { .kind = IO_READ, .file = file, .data = r->lines.data, .len = size, .offset = offset, .done = was_read, .ctx = &got };
	if (size > 0)
		io_submit(io, &op);
	while (got == -1)
		world_run(&r->w, SIM_MS);
	assert_int_equal(got, size);
	io->v->close(io, file);
	r->lines.data[size] = 0;
	return (const char *)r->lines.data;
}

static const char *new_lines(struct realm *r)
{
	const char *lines = read_from(r, "audit.log", r->read);
	r->read += strlen(lines);
	return lines;
}

static uint32_t occurrences(const char *text, const char *part)
{
	uint32_t count = 0;
	for (; (text = strstr(text, part)) != NULL; text++)
		count++;
	return count;
}

static void has(const char *lines, const char *part)
{
	if (!strstr(lines, part))
		fail_msg("no %s in: %.600s", part, lines);
}

static enum err ask(struct realm *r, enum verb verb, const char *name)
{
	return (enum err)client_ask(&r->c, (struct msg_request){ .verb = (uint16_t)verb, .name = span_str(name) })->code;
}

static uint64_t submit(struct realm *r, uint32_t count)
{
	client_submit(&r->c, (struct submit_args){ .type = "q", .producer = 9, .first_seq = 1, .count = count, .size = 8 });
	return client_expect(&r->c, FRAME_CONFIRMS)->confirms.runs[0].first_task;
}

static void log_in(struct realm *r, uint8_t id, const char *token)
{
	client_free(&r->c);
	hello_with(&r->c, &r->w, id, token, "");
	(void)client_expect(&r->c, FRAME_WELCOME);
}

static void walk_the_verbs(struct realm *r, const char *who)
{
	struct verb_rule rule;
	char code[64];
	(void)new_lines(r);
	for (uint32_t verb = 1; verb <= VERB_LAST; verb++) {
		if (!verb_rule(verb, &rule))
			continue;
		enum err e = ask(r, (enum verb)verb, "it");
		const char *lines = new_lines(r);
		if (occurrences(lines, "\"object\":\"it\"") != rule.changes || strstr(lines, "\"what\":\"request\""))
			fail_msg("verb %u needs one line of its own if it changes something, and none if not: %s", verb, lines);
		if (!rule.changes)
			continue;
		(void)snprintf(code, sizeof code, "\"code\":\"%s\"", err_name(e));
		has(lines, code);
		has(lines, who);
		assert_int_equal(occurrences(lines, "\"outcome\":\"ok\""), e == ERR_OK);
	}
}

static void every_changing_verb_has_one_line_with_the_code_of_its_reply(void **state)
{
	struct realm *r = *state;
	char ops[TOKEN_TEXT], ann[TOKEN_TEXT];
	make(&r->c, "ops", "*", true, ops);
	log_in(r, 2, ops);
	make(&r->c, "ann", "a", false, ann);
	const struct access_info nothing = { .verbs = ACCESS_ALL, .target = span_str("*"), .vnet = span_str("*"), .deny = true };
	assert_int_equal(access_ask(&r->c, VERB_RULE_ADD, "ann", nothing)->code, ERR_OK);
	walk_the_verbs(r, "\"who\":\"ops\"");
	log_in(r, 3, ann);
	walk_the_verbs(r, "\"vnet\":\"a\"");
}

static void a_line_says_what_was_changed_also_on_an_open_broker(void **state)
{
	struct realm *r = *state;
	uint64_t first = submit(r, 5), tasks[] = { first, first + 1000 };
	char ids[96];
	struct msg_request set = { .verb = VERB_QUEUE_SET, .name = span_str("q"), .settings = QUEUE_SETTINGS_UNSET };
	set.settings.max_attempts = 7;
	assert_int_equal(client_ask(&r->c, set)->code, ERR_OK);
	has(new_lines(r), "\"what\":\"queue set\",\"outcome\":\"ok\",\"detail\":\"q \",\"vnet\":\"default\",\"object\":\"q\","
			  "\"args\":{\"max_attempts\":7}");
	(void)client_ask(&r->c, (struct msg_request){ .verb = VERB_TASK_CANCEL, .tasks = { tasks, 2 }, .text = span_str("a\"\n\xff") });
	const char *lines = new_lines(r);
	(void)snprintf(ids, sizeof ids, "\"tasks\":[%llu,%llu]", (unsigned long long)tasks[0], (unsigned long long)tasks[1]);
	has(lines, ids);
	has(lines, "\"outcome\":\"partial\"");
	has(lines, "\"reason\":\"a\\\"\\u000a\\ufffd\"},\"code\":\"NOT_FOUND\",\"count\":1}\n");
	assert_int_equal(ask(r, VERB_QUEUE_PURGE, "q"), ERR_OK);
	has(new_lines(r), "\"code\":\"OK\",\"count\":4}");
}

static void rules_are_spelled_out_and_secrets_are_not(void **state)
{
	struct realm *r = *state;
	char ops[TOKEN_TEXT];
	make(&r->c, "ops", "*", true, ops);
	log_in(r, 2, ops);
	const struct access_info rule = { .verbs = 1 << ACCESS_SEE, .target = span_str("pay.*"), .vnet = span_str("a"), .deny = true };
	assert_int_equal(access_ask(&r->c, VERB_RULE_ADD, "ann", rule)->code, ERR_OK);
	assert_int_not_equal(ask(r, VERB_QUEUE_PAUSE, ops), ERR_OK);
	const char *lines = new_lines(r);
	has(lines, "\"object\":\"ann\",\"args\":{\"effect\":\"deny\",\"verbs\":[\"see\"],\"target\":\"pay.*\",\"vnet\":\"a\"}");
	has(lines, "\"admin\":true,\"principal\":\"ops\",\"new_token\":\"");
	assert_null(strstr(lines, "hlk1_"));
}

static void no_kind_of_secret_is_logged(void **state)
{
	struct realm *r = *state;
	static const char *const prefixes[] = { "hlk1_", "hla1_", "hls1_", "hlc1_" };
	char secret[64];
	for (size_t i = 0; i < COUNT_OF(prefixes); i++) {
		(void)snprintf(secret, sizeof secret, "%s0123456789abcdef_0123456789abcdef", prefixes[i]);
		assert_int_not_equal(ask(r, VERB_QUEUE_PAUSE, secret), ERR_OK);
		const char *lines = new_lines(r);
		has(lines, "\"object\":\"...\"");
		assert_null(strstr(lines, prefixes[i]));
	}
}

static void a_line_names_and_counts_the_object_and_not_its_records(void **state)
{
	struct realm *r = *state;
	char ops[TOKEN_TEXT];
	struct buf spec = { NULL, 0, 0 };
	make(&r->c, "ops", "*", true, ops);
	has(new_lines(r), "\"code\":\"OK\",\"count\":1}");
	log_in(r, 2, ops);
	const struct msg_request add = { .verb = VERB_SUBSCRIPTION_ADD, .name = span_str("q"), .text = span_str("crm.*") };
	assert_int_equal(client_ask(&r->c, add)->code, ERR_OK);
	has(new_lines(r), "\"args\":{\"pattern\":\"crm.*\"},\"code\":\"OK\",\"count\":1}");
	redrive_info_encode(&spec, &(struct redrive_info){ .queue = span_str("q"), .rate = 10 });
	(void)client_ask(&r->c, (struct msg_request){ .verb = VERB_REDRIVE_START, .spec = buf_span(&spec) });
	buf_free(&spec);
	has(new_lines(r), "\"object\":\"q\"");
	assert_int_equal(access_ask(&r->c, VERB_ACCESS_TOKEN, "", (struct access_info){ .lifetime_ms = 6000 })->code, ERR_OK);
	has(new_lines(r), "\"what\":\"access token\",\"outcome\":\"ok\",\"detail\":\"valid for 6000 ms\"");
}

static void a_new_principal_is_no_administrator_because_a_removed_one_of_its_name_was(void **state)
{
	struct realm *r = *state;
	char ops[TOKEN_TEXT], ann[TOKEN_TEXT];
	const struct access_info none = { .set = 0 };
	const struct access_info rule = { .verbs = 1 << ACCESS_SEE, .target = span_str("*"), .vnet = span_str("b") };
	make(&r->c, "ops", "*", true, ops);
	log_in(r, 2, ops);
	assert_int_equal(access_ask(&r->c, VERB_PRINCIPAL_REMOVE, "ops", none)->code, ERR_WRONG_STATE); /* the last one keeps its rule */
	make(&r->c, "ann", "a", true, ann);
	assert_int_equal(access_ask(&r->c, VERB_RULE_ADD, "ann", rule)->code, ERR_OK);
	assert_int_equal(access_ask(&r->c, VERB_PRINCIPAL_REMOVE, "ann", none)->code, ERR_OK);
	has(new_lines(r), "\"object\":\"ann\",\"args\":{\"admin\":true},\"code\":\"OK\",\"count\":1}");
	assert_int_equal(access_ask(&r->c, VERB_RULE_REMOVE, "ann", rule)->code, ERR_OK); /* it has stayed */
	make(&r->c, "ann", "a", false, ann);
	log_in(r, 3, ann);
	assert_int_equal(ask(r, VERB_RULE_LIST, ""), ERR_PERMISSION);
}

static void send_request(struct realm *r, enum verb verb, const char *name)
{
	const struct msg m = { .kind = FRAME_REQUEST, .request = { .verb = (uint16_t)verb, .name = span_str(name),
								   .settings = QUEUE_SETTINGS_UNSET } };
	client_send(&r->c, &m, 5, (struct span){ NULL, 0 });
}

static void the_outcome_is_that_of_the_record_whatever_else_has_the_same_correlation(void **state)
{
	struct realm *r = *state;
	char ops[TOKEN_TEXT];
	make(&r->c, "ops", "*", true, ops);
	log_in(r, 2, ops);
	(void)submit(r, 3);
	(void)new_lines(r);
	send_request(r, VERB_QUEUE_PURGE, "q");
	send_request(r, VERB_QUEUE_SHOW, "missing");
	send_request(r, VERB_PRINCIPAL_ADD, "twice");
	send_request(r, VERB_PRINCIPAL_ADD, "twice");
	const char *lines = new_lines(r);
	has(lines, "\"object\":\"q\",\"args\":{},\"code\":\"OK\",\"count\":3}");
	assert_int_equal(occurrences(lines, "\"what\":\"principal add\",\"outcome\":\"ok\""), 1);
	assert_int_equal(occurrences(lines, "\"what\":\"principal add\",\"outcome\":\"failed\""), 1);
}

static void a_change_is_logged_when_its_caller_has_gone(void **state)
{
	struct realm *r = *state;
	(void)submit(r, 3);
	send_request(r, VERB_QUEUE_PURGE, "q");
	const struct msg goodbye = { .kind = FRAME_GOODBYE };
	client_send(&r->c, &goodbye, 0, (struct span){ NULL, 0 });
	has(new_lines(r), "\"what\":\"queue purge\",\"outcome\":\"ok\"");
}

static void a_change_without_an_outcome_at_the_stop_is_unknown(void **state)
{
	struct realm *r = *state;
	struct conn *c = r->w.shard->conns.first;
	assert_true(audit_begin(c, &(struct audit_request){ .what = "queue purge", .object = span_str("q") }));
	c->refs++;
	audit_end(c, false);
	c->refs--;
	client_free(&r->c);
	shard_close(r->w.shard);
	r->w.io->v->free(r->w.io);
	r->w.io = sim_restart(r->w.sim, 0);
	world_open(&r->w);
	client_open(&r->c, &r->w, 2);
	has(new_lines(r), "\"what\":\"queue purge\",\"outcome\":\"unknown\"");
}

static void lines_wait_while_the_disk_is_full(void **state)
{
	struct realm *r = *state;
	sim_disk_limit(r->w.sim, 0, sim_disk_used(r->w.sim, 0));
	assert_int_equal(ask(r, VERB_QUEUE_PAUSE, "missing"), ERR_NOT_FOUND);
	assert_string_equal(new_lines(r), "");
	sim_disk_limit(r->w.sim, 0, UINT64_MAX);
	world_run(&r->w, 20 * SIM_S);
	has(new_lines(r), "\"object\":\"missing\"");
}

static void lines_about_tasks_fill_half_of_the_file_and_then_another(void **state)
{
	enum { IDS = 4000, DIGITS = 20 };
	struct realm *r = *state;
	uint64_t tasks[IDS];
	for (uint64_t i = 0; i < IDS; i++)
		tasks[i] = (UINT64_MAX >> 2) - i;
	assert_int_equal(ask(r, VERB_QUEUE_CREATE, "first"), ERR_OK);
	for (uint32_t i = 0; i < AUDIT_BYTES / 2 / (IDS * DIGITS) + 20; i++) {
		(void)client_ask(&r->c, (struct msg_request){ .verb = VERB_TASK_CANCEL, .tasks = { tasks, IDS } });
		world_run(&r->w, 10 * SIM_MS);
	}
	assert_int_equal(ask(r, VERB_QUEUE_CREATE, "last"), ERR_OK);
	const char *lines = new_lines(r);
	has(lines, "\"object\":\"first\"");
	has(lines, "\"object\":\"last\"");
	assert_in_range(r->read, AUDIT_BYTES / 2, AUDIT_BYTES / 2 + 2 * IDS * DIGITS);
	has(read_from(r, "audit-tasks.log", 0), "\"what\":\"task cancel\"");
}

static void equal_refusals_are_counted(void **state)
{
	struct realm *r = *state;
	for (int i = 0; i < 1000; i++)
		audit(r->w.shard, (struct actor){ "peer", "web", "" }, "submit", "refused", "default/mail");
	assert_int_equal(occurrences(new_lines(r), "\"refused\""), 10);
	world_run(&r->w, 11 * SIM_S);
	has(new_lines(r), "\"detail\":\"default/mail\",\"repeats\":990}");
}

static void different_refusals_push_no_change_out(void **state)
{
	struct realm *r = *state;
	assert_int_equal(ask(r, VERB_QUEUE_CREATE, "first"), ERR_OK);
	for (int i = 0; i < AUDIT_BYTES / 300; i++) {
		audit(r->w.shard, (struct actor){ "peer", "web", "" }, "submit", "refused", "%0250d", i);
		if (i % 200 == 0)
			world_run(&r->w, 10 * SIM_MS);
	}
	has(new_lines(r), "\"object\":\"first\"");
	assert_in_range(r->read, AUDIT_BYTES / 4, AUDIT_BYTES / 4 + 2000);
	has(read_from(r, "audit-access.log", 0), "\"refused\"");
}

static void a_hello_that_waits_for_the_roster_is_one_login(void **state)
{
	struct realm *r = *state;
	char ops[TOKEN_TEXT];
	make(&r->c, "ops", "*", true, ops);
	r->w.config.tasks.claim_wait_ms = 60000;
	world_stop_and_start(&r->w, false);
	log_in(r, 2, ops);
	r->w.shard->conns.first->session->features |= FEATURE_KEEPS;
	(void)submit(r, 1);
	client_serve(&r->c, "q", 1);
	(void)client_expect(&r->c, FRAME_DELIVER);

	/* Only the leader of a cluster counts a worker as absent by itself. */
	const uint64_t key = session_lease_key(r->w.shard->conns.first->session);
	world_stop_and_start(&r->w, true);
	struct member *worker = roster_member(r->w.shard->tasks, key);
	assert_non_null(worker);
	worker->absence.is_counted = true;

	(void)new_lines(r);
	log_in(r, 2, ops);
	assert_true(r->w.shard->counters.submits_paused_total > 0);
	assert_int_equal(occurrences(new_lines(r), "\"what\":\"login\""), 1);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(every_changing_verb_has_one_line_with_the_code_of_its_reply, setup, teardown),
		cmocka_unit_test_setup_teardown(a_line_says_what_was_changed_also_on_an_open_broker, setup, teardown),
		cmocka_unit_test_setup_teardown(rules_are_spelled_out_and_secrets_are_not, setup, teardown),
		cmocka_unit_test_setup_teardown(no_kind_of_secret_is_logged, setup, teardown),
		cmocka_unit_test_setup_teardown(a_line_names_and_counts_the_object_and_not_its_records, setup, teardown),
		cmocka_unit_test_setup_teardown(a_new_principal_is_no_administrator_because_a_removed_one_of_its_name_was, setup, teardown),
		cmocka_unit_test_setup_teardown(the_outcome_is_that_of_the_record_whatever_else_has_the_same_correlation, setup, teardown),
		cmocka_unit_test_setup_teardown(a_change_is_logged_when_its_caller_has_gone, setup, teardown),
		cmocka_unit_test_setup_teardown(a_change_without_an_outcome_at_the_stop_is_unknown, setup, teardown),
		cmocka_unit_test_setup_teardown(lines_wait_while_the_disk_is_full, setup, teardown),
		cmocka_unit_test_setup_teardown(lines_about_tasks_fill_half_of_the_file_and_then_another, setup, teardown),
		cmocka_unit_test_setup_teardown(a_hello_that_waits_for_the_roster_is_one_login, setup, teardown),
		cmocka_unit_test_setup_teardown(equal_refusals_are_counted, setup, teardown),
		cmocka_unit_test_setup_teardown(different_refusals_push_no_change_out, setup, teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
