/* tests/unit/broker/test_shard_tokens.c: a token that is made from another one never outlives it, however it is made. */
#include "tests/unit/access_world.h"

#include "broker/session/session.h"

enum { LONGEST_MS = 100000 };
struct realm { struct world w; char admin[TOKEN_TEXT]; uint8_t sessions; };
struct token { char text[ACCESS_TEXT_MAX]; uint64_t number, expires_ms; };

static void enter(struct client *c, struct realm *r, const char *token)
{
	hello_with(c, &r->w, ++r->sessions, token, "");
	(void)client_expect(c, FRAME_WELCOME);
}

static int setup(void **state)
{
	struct realm *r = *state = calloc(1, sizeof *r);
	struct client c;
	char ann[TOKEN_TEXT];
	world_init(&r->w);
	r->w.config.access_token_ms = LONGEST_MS;
	world_open(&r->w);
	client_open(&c, &r->w, ++r->sessions);
	make(&c, "ops", "*", true, r->admin);
	client_free(&c);
	enter(&c, r, r->admin);
	make(&c, "ann", "a", false, ann);
	client_free(&c);
	return 0;
}

static int teardown(void **state)
{
	struct realm *r = *state;
	world_close(&r->w);
	free(r);
	return 0;
}

/* One request on a new session that has logged in with `token`. */
static enum err ask_with(struct realm *r, const char *token, enum verb verb, const char *name, struct access_info spec, struct token *out)
{
	struct client c;
	struct access_info info;
	char text[128];
	enter(&c, r, token);
	const struct msg_reply *reply = access_ask(&c, verb, name, spec);
	enum err code = (enum err)reply->code;
	if (out && code == ERR_OK) {
		assert_int_equal(access_info_decode(msg_reply_spec(reply, 0), &info, text), ERR_OK);
		*out = (struct token){ .number = info.token, .expires_ms = info.expires_ms };
		memcpy(out->text, info.secret.data, info.secret.len);
	}
	client_free(&c);
	return code;
}

static struct token derive(struct realm *r, const char *from, enum verb verb, const char *name, struct access_info spec)
{
	struct token made = { .number = 0 };
	assert_int_equal(ask_with(r, from, verb, name, spec, &made), ERR_OK);
	return made;
}

static struct token exchange(struct realm *r, const char *from, uint64_t lifetime_ms)
{
	return derive(r, from, VERB_ACCESS_TOKEN, "", (struct access_info){ .lifetime_ms = lifetime_ms });
}

static bool accepted(const struct realm *r, const char *token)
{
	struct who who;
	const struct credentials shown = { .token = span_str(token), .uid = -1 };
	return access_login(r->w.shard->state.access, &shown, r->w.shard->clock.wall_ms, &who) == ERR_OK;
}

static void a_chain_of_exchanges_ends_with_its_first_token(void **state)
{
	struct realm *r = *state;
	struct client live;
	struct token first = exchange(r, r->admin, 60000), last = first;
	for (uint64_t i = 0; i < 4; i++) {
		last = exchange(r, last.text, i % 2 * 3600000);
		assert_int_equal(last.expires_ms, first.expires_ms);
	}
	world_run(&r->w, (first.expires_ms - r->w.shard->clock.date_ms - 5000) * SIM_MS);
	enter(&live, r, last.text);
	assert_int_equal(access_ask(&live, VERB_ACCESS_TOKEN, "", (struct access_info){ .set = 0 })->code, ERR_OK);
	assert_int_equal(client_expect(&live, FRAME_GOODBYE)->goodbye.code, ERR_PERMISSION);
	assert_in_range(r->w.shard->clock.date_ms, first.expires_ms, first.expires_ms + 1100);
	assert_false(accepted(r, last.text));
	client_free(&live);
}

static void a_lifetime_above_the_setting_is_reached_by_renewals(void **state)
{
	struct realm *r = *state;
	struct token token = exchange(r, r->admin, 253300);
	struct who first;
	const struct credentials shown = { .token = span_str(token.text), .uid = -1 };
	assert_int_equal(access_login(r->w.shard->state.access, &shown, r->w.shard->clock.wall_ms, &first), ERR_OK);
	assert_in_range(first.final_ms - r->w.shard->clock.wall_ms, 252000, 253300);
	for (int i = 0; i < 3; i++) {
		assert_true(token.expires_ms <= r->w.shard->clock.date_ms + LONGEST_MS);
		world_run(&r->w, 67891 * SIM_MS);
		token = exchange(r, token.text, 0);
	}
	assert_int_equal(token.expires_ms, shard_date(r->w.shard, first.final_ms));
}

static void a_token_without_a_lifetime_renews_and_a_short_one_leaves_its_session_alone(void **state)
{
	struct realm *r = *state;
	struct client c;
	struct token token = exchange(r, r->admin, 0);
	for (int i = 0; i < 3; i++) {
		world_run(&r->w, 70 * SIM_S);
		token = exchange(r, token.text, 0);
	}
	enter(&c, r, token.text);
	assert_int_equal(access_ask(&c, VERB_ACCESS_TOKEN, "", (struct access_info){ .lifetime_ms = 100 })->code, ERR_OK);
	world_run(&r->w, SIM_S);
	assert_int_equal(client_ask(&c, (struct msg_request){ .verb = VERB_QUEUE_LIST })->code, ERR_OK);
	client_free(&c);
}

static void an_administrator_cannot_extend_its_own_access(void **state)
{
	struct realm *r = *state;
	const struct access_info none = { .set = 0 }, hour = { .lifetime_ms = 3600000 };
	const struct access_info known = { .set = ACCESS_SET_CERTIFICATES, .certificates = { span_str("ann.example") }, .certificate_count = 1 };
	assert_int_equal(ask_with(r, r->admin, VERB_PRINCIPAL_SET, "ann", known, NULL), ERR_OK);
	const struct token sources[] = { exchange(r, r->admin, 50000),
					 derive(r, r->admin, VERB_TOKEN_ADD, "ops", (struct access_info){ .lifetime_ms = 50000 }) };
	for (const struct token *t = sources; t < sources + COUNT_OF(sources); t++) {
		struct token own = derive(r, t->text, VERB_TOKEN_ADD, "ops", none);
		assert_int_equal(own.expires_ms, t->expires_ms);
		assert_int_equal(exchange(r, t->text, 0).expires_ms, t->expires_ms);
		assert_int_equal(derive(r, t->text, VERB_CERTIFICATE_TOKEN, "ann.example", none).expires_ms, t->expires_ms);
		assert_int_equal(ask_with(r, t->text, VERB_TOKEN_ADD, "ops", hour, NULL), ERR_PERMISSION);
		assert_int_equal(ask_with(r, t->text, VERB_TOKEN_ROTATE, "", (struct access_info){ .token = own.number, .lifetime_ms = 90000 }, NULL),
				 ERR_PERMISSION);
		assert_int_equal(derive(r, t->text, VERB_TOKEN_ADD, "ann", none).expires_ms, 0);
	}
}

static void a_rotation_keeps_the_lifetime_but_not_the_overlap(void **state)
{
	struct realm *r = *state;
	for (uint64_t lifetime_ms = 0; lifetime_ms <= 60000; lifetime_ms += 60000) {
		struct token old = derive(r, r->admin, VERB_TOKEN_ADD, "ann", (struct access_info){ .lifetime_ms = lifetime_ms });
		const struct access_info rotation = { .token = old.number, .overlap_ms = 10000 };
		assert_int_equal(derive(r, r->admin, VERB_TOKEN_ROTATE, "", rotation).expires_ms, old.expires_ms);
		assert_int_equal(derive(r, r->admin, VERB_TOKEN_ROTATE, "", rotation).expires_ms, old.expires_ms);
	}
}

static void a_token_of_a_certificate_ends_when_the_principal_loses_that_name(void **state)
{
	struct realm *r = *state;
	struct access_info known = { .set = ACCESS_SET_CERTIFICATES, .certificates = { span_str("kept"), span_str("lost") },
				     .certificate_count = 2 };
	const struct access_info none = { .set = 0 };
	assert_int_equal(ask_with(r, r->admin, VERB_PRINCIPAL_SET, "ann", known, NULL), ERR_OK);
	struct token kept = derive(r, r->admin, VERB_CERTIFICATE_TOKEN, "kept", none);
	struct token lost = derive(r, r->admin, VERB_CERTIFICATE_TOKEN, "lost", none);
	lost = exchange(r, lost.text, 0);
	known.certificate_count = 1;
	assert_int_equal(ask_with(r, r->admin, VERB_PRINCIPAL_SET, "ann", known, NULL), ERR_OK);
	assert_true(accepted(r, kept.text));
	assert_false(accepted(r, lost.text));
	assert_int_equal(ask_with(r, r->admin, VERB_PRINCIPAL_REMOVE, "ann", none, NULL), ERR_OK);
	world_run(&r->w, 5 * SIM_MS);
	assert_int_equal(ask_with(r, r->admin, VERB_PRINCIPAL_ADD, "ann", known, NULL), ERR_OK);
	assert_false(accepted(r, kept.text));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(a_chain_of_exchanges_ends_with_its_first_token, setup, teardown),
		cmocka_unit_test_setup_teardown(a_lifetime_above_the_setting_is_reached_by_renewals, setup, teardown),
		cmocka_unit_test_setup_teardown(a_token_without_a_lifetime_renews_and_a_short_one_leaves_its_session_alone, setup, teardown),
		cmocka_unit_test_setup_teardown(an_administrator_cannot_extend_its_own_access, setup, teardown),
		cmocka_unit_test_setup_teardown(a_rotation_keeps_the_lifetime_but_not_the_overlap, setup, teardown),
		cmocka_unit_test_setup_teardown(a_token_of_a_certificate_ends_when_the_principal_loses_that_name, setup, teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
