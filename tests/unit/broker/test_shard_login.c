/* tests/unit/broker/test_shard_login.c: stored logins of gateways: how they end, and that they survive a power cut. */
#include "tests/unit/access_world.h"

#include "broker/admin/admin_login.h"

enum { MINUTE_MS = 60000 };

struct realm { struct world w; char ops[TOKEN_TEXT], ann[TOKEN_TEXT]; uint64_t ann_number; uint8_t sessions; struct client c; };

/* Makes r->c a new session with this token. Returns whether the broker has accepted it. */
static bool enter(struct realm *r, const char *token)
{
	client_free(&r->c);
	hello_with(&r->c, &r->w, ++r->sessions, token, "");
	client_next(&r->c);
	return r->c.msg.kind == FRAME_WELCOME;
}

static struct msg_reply *ask(struct realm *r, const char *operation, const char *certificate, const char *cookie)
{
	struct buf spec = { NULL, 0, 0 };
	access_info_encode(&spec, &(struct access_info){ .secret = span_str(cookie) });
	struct msg_reply *reply = client_ask(&r->c, (struct msg_request){ .verb = certificate ? VERB_CERTIFICATE_TOKEN : VERB_ACCESS_TOKEN,
									   .name = span_str(certificate), .text = span_str(operation),
									   .spec = buf_span(&spec) });
	buf_free(&spec);
	return reply;
}

static void log_in(struct realm *r, const char *token, char cookie[TOKEN_TEXT])
{
	assert_true(enter(r, token));
	keep_secret(ask(r, "login", NULL, ""), cookie);
}

static void as_ops(struct realm *r, enum verb verb, const char *name, struct access_info info)
{
	assert_true(enter(r, r->ops));
	assert_int_equal(access_ask(&r->c, verb, name, info)->code, ERR_OK);
}

static void pass(struct realm *r, uint64_t minutes) { world_run(&r->w, minutes * MINUTE_MS * SIM_MS); }
static uint32_t records(const struct realm *r) { return access_counts(r->w.shard->state.access).tokens; }

static uint64_t end_of(const struct realm *r, const char *cookie)
{
	const struct access *access = r->w.shard->state.access;
	struct access_info login;
	assert_true(access_token_find(access, access_login_number(access, span_str(cookie)), &login));
	return login.expires_ms;
}

static int setup(void **state)
{
	struct realm *r = *state = calloc(1, sizeof *r);
	world_init(&r->w);
	world_open(&r->w);
	client_open(&r->c, &r->w, ++r->sessions);
	make(&r->c, "ops", "*", true, r->ops);
	assert_true(enter(r, r->ops));
	make(&r->c, "ann", "a", false, r->ann);
	r->ann_number = strtoull(r->ann + 5, NULL, 16);
	return 0;
}

static int teardown(void **state)
{
	struct realm *r = *state;
	client_free(&r->c);
	world_close(&r->w);
	free(r);
	return 0;
}

static void a_login_ends_when_it_is_not_renewed(void **state)
{
	struct realm *r = *state;
	char used[TOKEN_TEXT], unused[TOKEN_TEXT];
	log_in(r, r->ann, used);
	log_in(r, r->ann, unused);
	uint64_t end_ms = end_of(r, used);
	assert_true(enter(r, used));
	assert_int_equal(ask(r, "renew", NULL, "")->code, ERR_OK);
	assert_int_equal(end_of(r, used), end_ms); /* too early to need a record */
	pass(r, 29);
	assert_true(enter(r, unused));
	assert_true(enter(r, used));
	assert_int_equal(ask(r, "renew", NULL, "")->code, ERR_OK);
	pass(r, 7);
	assert_false(enter(r, unused));
	assert_true(enter(r, used));
	log_in(r, r->ann, unused);
	assert_int_equal(records(r), 4); /* two tokens and two logins: the expired one is gone */
}

static void logins_change_no_rights_and_a_logout_ends_its_sessions(void **state)
{
	struct realm *r = *state;
	char cookie[TOKEN_TEXT];
	struct client page;
	uint64_t revision = access_counts(r->w.shard->state.access).revision;
	log_in(r, r->ann, cookie);
	uint64_t end_ms = end_of(r, cookie);
	pass(r, 6);
	assert_true(enter(r, cookie));
	assert_int_equal(ask(r, "renew", NULL, "")->code, ERR_OK);
	assert_true(end_of(r, cookie) > end_ms);
	hello_with(&page, &r->w, ++r->sessions, cookie, "");
	(void)client_expect(&page, FRAME_WELCOME);
	assert_true(enter(r, r->ann));
	assert_int_equal(ask(r, "logout", NULL, cookie)->code, ERR_OK);
	world_run(&r->w, 10 * SIM_MS);
	uint32_t left = 0;
	for (uint32_t i = 0; i < r->w.shard->sessions.slot_count; i++) {
		const struct session *session = r->w.shard->sessions.slots[i];
		left += session && session->who.token == access_login_number(r->w.shard->state.access, span_str(cookie));
	}
	assert_int_equal(left, 0);
	assert_int_equal(client_expect(&page, FRAME_GOODBYE)->goodbye.code, ERR_PERMISSION);
	client_free(&page);
	assert_int_equal(ask(r, NULL, NULL, "")->code, ERR_OK);
	assert_int_equal(access_counts(r->w.shard->state.access).revision, revision);
}

static void a_login_ends_with_its_token(void **state)
{
	struct realm *r = *state;
	char cookie[TOKEN_TEXT], brief[TOKEN_TEXT];
	assert_true(enter(r, r->ops));
	keep_secret(access_ask(&r->c, VERB_TOKEN_ADD, "ann", (struct access_info){ .lifetime_ms = (uint64_t)2 * MINUTE_MS }), brief);
	log_in(r, brief, cookie);
	pass(r, 1);
	assert_true(enter(r, cookie));
	assert_int_equal(ask(r, "renew", NULL, "")->code, ERR_OK);
	pass(r, 1);
	assert_false(enter(r, cookie));

	log_in(r, r->ann, cookie);
	assert_true(enter(r, cookie));
	assert_true(enter(r, r->ops));
	assert_int_equal(access_ask(&r->c, VERB_TOKEN_LIST, "ann", (struct access_info){ .set = 0 })->spec_count, 2);
	as_ops(r, VERB_TOKEN_REMOVE, "", (struct access_info){ .token = r->ann_number });
	assert_false(enter(r, cookie));
}

static void a_login_makes_no_login_that_outlives_it(void **state)
{
	struct realm *r = *state;
	char cookie[TOKEN_TEXT], derived[ACCESS_TEXT_MAX], text[128];
	struct access_info info;
	log_in(r, r->ann, cookie);
	assert_true(enter(r, cookie));
	assert_int_equal(access_info_decode(msg_reply_spec(ask(r, "login", NULL, ""), 0), &info, text), ERR_OK);
	(void)snprintf(derived, sizeof derived, "%.*s", (int)info.secret.len, (const char *)info.secret.data);
	assert_true(enter(r, derived));
	assert_int_equal(ask(r, "logout", NULL, cookie)->code, ERR_OK);
	assert_false(enter(r, derived));
}

static void a_renewal_behind_a_logout_does_not_undo_it(void **state)
{
	struct realm *r = *state;
	char cookie[TOKEN_TEXT];
	struct buf spec = { NULL, 0, 0 };
	log_in(r, r->ann, cookie);
	pass(r, 6);
	assert_true(enter(r, cookie));
	access_info_encode(&spec, &(struct access_info){ .secret = span_str(cookie) });
	struct msg m = { .kind = FRAME_REQUEST, .request = { .verb = VERB_ACCESS_TOKEN, .text = span_str("logout"), .spec = buf_span(&spec) } };
	struct buf both = { NULL, 0, 0 };
	msg_encode(&both, &m, 7, NULL, 0);
	m.request.text = span_str("renew");
	msg_encode(&both, &m, 8, NULL, 0);
	sim_peer_send(r->c.peer, buf_span(&both));
	assert_int_equal(client_expect(&r->c, FRAME_REPLY)->reply.code, ERR_OK);
	assert_false(enter(r, cookie));
	buf_free(&both);
	buf_free(&spec);
}

static void a_certificates_cookie_needs_its_certificate(void **state)
{
	struct realm *r = *state;
	char cookie[TOKEN_TEXT], token[TOKEN_TEXT];
	struct access_info names = { .set = ACCESS_SET_CERTIFICATES, .certificates = { span_str("one"), span_str("two") },
				     .certificate_count = 2 };
	as_ops(r, VERB_PRINCIPAL_SET, "ann", names);
	keep_secret(ask(r, "login", "two", ""), cookie);
	assert_int_equal(ask(r, "resume", "one", cookie)->code, ERR_PERMISSION);
	keep_secret(ask(r, "resume", "two", cookie), token);
	assert_true(enter(r, r->ann));
	assert_int_equal(ask(r, "resume", NULL, cookie)->code, ERR_PERMISSION);
	assert_int_equal(ask(r, "resume", "two", cookie)->code, ERR_PERMISSION);
	assert_false(enter(r, cookie));
	cookie[2] = 's';
	assert_false(enter(r, cookie));
	assert_true(enter(r, token));
	names.certificate_count = 1;
	as_ops(r, VERB_PRINCIPAL_SET, "ann", names);
	assert_false(enter(r, token));
}

static void a_principal_has_a_bounded_number_of_logins(void **state)
{
	struct realm *r = *state;
	char first[TOKEN_TEXT], last[TOKEN_TEXT];
	log_in(r, r->ann, first);
	keep_secret(ask(r, "login", NULL, first), last);
	assert_false(enter(r, first)); /* replaced */
	assert_int_equal(records(r), 3);
	memcpy(first, last, sizeof first);
	world_run(&r->w, 10 * SIM_MS);
	assert_true(enter(r, r->ann));
	for (int i = 0; i < PRINCIPAL_LOGINS_MAX; i++)
		keep_secret(ask(r, "login", NULL, ""), last);
	assert_int_equal(records(r), 2 + PRINCIPAL_LOGINS_MAX);
	assert_false(enter(r, first));
	assert_true(enter(r, last));
}

/* First from the log, then from a checkpoint. */
static void logins_renewals_and_logouts_survive_a_power_cut(void **state)
{
	struct realm *r = *state;
	char kept[TOKEN_TEXT], ended[TOKEN_TEXT];
	for (int checkpoint = 0; checkpoint < 2; checkpoint++) {
		log_in(r, r->ann, kept);
		pass(r, 20);
		log_in(r, r->ann, ended);
		assert_true(enter(r, kept));
		assert_int_equal(ask(r, "renew", NULL, "")->code, ERR_OK);
		assert_int_equal(ask(r, "logout", NULL, ended)->code, ERR_OK);
		if (checkpoint)
			as_ops(r, VERB_CHECKPOINT, "", (struct access_info){ .set = 0 });
		sim_crash(r->w.sim, 0, SIM_CRASH_DROP_ALL);
		sim_bury(r->w.sim, 0);
		shard_close(r->w.shard);
		r->w.io->v->free(r->w.io);
		r->w.io = sim_restart(r->w.sim, 0);
		world_open(&r->w);
		pass(r, 20);
		assert_false(enter(r, ended));
		assert_true(enter(r, kept));
	}
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(a_login_ends_when_it_is_not_renewed),
		TEST(logins_change_no_rights_and_a_logout_ends_its_sessions),
		TEST(a_login_ends_with_its_token),
		TEST(a_login_makes_no_login_that_outlives_it),
		TEST(a_renewal_behind_a_logout_does_not_undo_it),
		TEST(a_certificates_cookie_needs_its_certificate),
		TEST(a_principal_has_a_bounded_number_of_logins),
		TEST(logins_renewals_and_logouts_survive_a_power_cut),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
