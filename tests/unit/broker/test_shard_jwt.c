/* tests/unit/broker/test_shard_jwt.c: logins with a JWT: the choice of a principal, the person in the audit log, and renewal.
 *
 * The provider here believes every token. After TOKEN_START come a lifetime in seconds, the subject, and claims, each behind a |. */
#include "tests/unit/access_world.h"

#include "broker/oidc/grace.h"
#include "broker/session/audit.h"
#include "wire/base/token.h"

#define TOKEN_START "eyJ.long-enough-not-to-be-guessed|"
#define JWT(text) TOKEN_START text

struct realm {
	struct world w;
	struct providers providers;
	uint64_t answers_at_ns; /* until then the provider is being asked */
	uint32_t checks;
	char admin[TOKEN_TEXT];
	uint8_t sessions;
	bool resumes; /* HELLO names the last session again */
	struct client c;
	char audit[64 << 10];
};

static enum err verify(struct providers *providers, struct span token, struct vouched *out)
{
	struct realm *r = CONTAINER_OF(providers, struct realm, providers);
	char text[TOKEN_MAX + 1];
	char *rest;
	(void)snprintf(text, sizeof text, "%.*s", (int)(token.len - strlen(TOKEN_START)), (const char *)token.data + strlen(TOKEN_START));
	r->checks++;

	out->left_ms = 1000 * strtoull(strtok_r(text, "|", &rest), NULL, 10);
	out->is_no_guess = out->left_ms == 0;
	(void)snprintf(out->refusal, sizeof out->refusal, "%s", out->is_no_guess ? "the JWT has expired" : "the provider is being asked");
	if (out->is_no_guess)
		return ERR_PERMISSION;
	if (io_now_ns(r->w.io) < r->answers_at_ns)
		return ERR_AGAIN;

	for (const char *claim; (claim = strtok_r(NULL, "|", &rest)) != NULL;) {
		if (!out->person[0])
			(void)snprintf(out->person, sizeof out->person, "corp:%s", claim);
		buf_append(&out->claims, "corp:", strlen("corp:"));
		buf_append(&out->claims, claim, strlen(claim) + 1);
	}
	return ERR_OK;
}

static uint64_t down_ms(struct providers *providers, struct span name)
{
	(void)providers;
	(void)name;
	return 0;
}

static const char *name_at(struct providers *providers, uint32_t index)
{
	(void)providers;
	return index == 0 ? "corp" : NULL;
}

/* ---- helpers ---- */

static void has(struct span text, const char *part)
{
	if (!text.len || !memmem(text.data, text.len, part, strlen(part)))
		fail_msg("no \"%s\" in: %.*s", part, (int)text.len, (const char *)text.data);
}

static void is(struct span text, const char *expected)
{
	if (!span_eq(text, span_str(expected)))
		fail_msg("expected \"%s\", got \"%.*s\"", expected, (int)text.len, (const char *)text.data);
}

/* Unlike client_next, this does not let the clock run on to the broker's next timer. */
static struct msg *exchange(struct realm *r, const struct msg *m)
{
	client_send(&r->c, m, 1, span_of(NULL, 0));
	for (int waited_ms = 0; !client_poll(&r->c); waited_ms++) {
		assert_true(waited_ms < LIMIT_HANDSHAKE_MS);
		world_run(&r->w, SIM_MS);
	}
	return &r->c.msg;
}

/* Makes r->c a new session, and returns the broker's answer. */
static struct msg *hello(struct realm *r, const char *token, const char *principal, const char *vnet)
{
	struct msg m = { .kind = FRAME_HELLO };
	m.hello = (struct msg_hello){ .versions = { 1 }, .version_count = 1, .features = FEATURE_RENEW, .token = span_str(token),
				      .principal = span_str(principal), .vnet = span_str(vnet), .resume = r->resumes };
	memset(m.hello.session, r->resumes ? r->sessions : ++r->sessions, sizeof m.hello.session);

	client_free(&r->c);
	client_dial(&r->c, &r->w);
	return exchange(r, &m);
}

static struct msg_welcome *enter(struct realm *r, const char *token, const char *principal)
{
	struct msg *m = hello(r, token, principal, "");
	if (m->kind != FRAME_WELCOME)
		fail_msg("%s is refused: %.*s", token, (int)m->error.text.len, (const char *)m->error.text.data);
	return &m->welcome;
}

static struct span refusal(struct realm *r, const char *token, const char *principal)
{
	struct msg *m = hello(r, token, principal, "");
	assert_int_equal(m->kind, FRAME_ERROR);
	assert_int_equal(m->error.code, ERR_PERMISSION);
	return m->error.text;
}

static struct msg_reply *try_add(struct realm *r, const char *name, const char *claim)
{
	(void)enter(r, r->admin, "");
	return access_ask(&r->c, VERB_PRINCIPAL_ADD, name,
			  (struct access_info){ .vnets = { span_str(name) }, .vnet_count = 1, .claims = { span_str(claim) }, .claim_count = 1 });
}

static void add(struct realm *r, const char *name, const char *claim)
{
	assert_int_equal(try_add(r, name, claim)->code, ERR_OK);
}

static void disable(struct realm *r, const char *name)
{
	(void)enter(r, r->admin, "");
	const struct access_info change = { .set = ACCESS_SET_DISABLED, .disabled = true };
	assert_int_equal(access_ask(&r->c, VERB_PRINCIPAL_SET, name, change)->code, ERR_OK);
}

static struct msg_reply *renew(struct realm *r, const char *token)
{
	const struct msg m = { .kind = FRAME_REQUEST,
			       .request = { .verb = VERB_SESSION_RENEW, .token = span_str(token), .settings = QUEUE_SETTINGS_UNSET } };
	assert_int_equal(exchange(r, &m)->kind, FRAME_REPLY);
	return &r->c.msg.reply;
}

static void was_read(struct io_op *op, int64_t result)
{
	*(int64_t *)op->ctx = result;
}

/* The last line of the audit log that contains the text. */
static struct span audit_line(struct realm *r, const char *text)
{
	struct io *io = r->w.io;
	world_run(&r->w, 100 * SIM_MS);
	const int file = io->v->open(io, "audit.log", 0);
	int64_t size = -1;
	struct io_op op = { .kind = IO_READ, .file = file, .data = (uint8_t *)r->audit, .len = (size_t)io->v->size(io, file),
			    .done = was_read, .ctx = &size };
	assert_in_range(op.len, 1, sizeof r->audit - 1);
	io_submit(io, &op);
	while (*(int64_t *)op.ctx < 0)
		world_run(&r->w, SIM_MS);
	io->v->close(io, file);
	r->audit[size] = '\0';

	const char *found = "";
	char *rest;
	for (const char *line = strtok_r(r->audit, "\n", &rest); line; line = strtok_r(NULL, "\n", &rest))
		found = strstr(line, text) ? line : found;
	return span_str(found);
}

static void checkpoint(struct realm *r)
{
	(void)enter(r, r->admin, "");
	assert_int_equal(client_ask(&r->c, (struct msg_request){ .verb = VERB_CHECKPOINT })->code, ERR_OK);
	world_run(&r->w, SIM_S);
}

static void cut_power(struct realm *r)
{
	sim_crash(r->w.sim, 0, SIM_CRASH_DROP_ALL);
	sim_bury(r->w.sim, 0);
	shard_close(r->w.shard);
	r->w.io->v->free(r->w.io);
	r->w.io = sim_restart(r->w.sim, 0);
	world_open(&r->w);
}

static int setup(void **state)
{
	struct realm *r = *state = calloc(1, sizeof *r);
	r->providers = (struct providers){ verify, down_ms, down_ms, name_at };
	world_init(&r->w);
	r->w.config.providers = &r->providers;
	r->w.config.login_failures_max = 3;
	r->w.config.heartbeat_ms = 60000;
	world_open(&r->w);

	client_open(&r->c, &r->w, ++r->sessions);
	make(&r->c, "admin", "*", true, r->admin);
	add(r, "billing", "corp:groups=billing");
	add(r, "shop", "corp:groups=shop");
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

/* ---- which principal ---- */

static const char both[] = JWT("60|sub=ann|groups=shop|groups=billing");

static void a_person_chooses_among_their_principals(void **state)
{
	struct realm *r = *state;
	add(r, "others", "corp:groups=others");

	const struct msg_welcome *welcome = enter(r, both, "");
	is(welcome->principal, "billing");
	is(welcome->principals, "billing,shop");
	is(welcome->person, "corp:sub=ann");
	is(enter(r, both, "shop")->principal, "shop");

	has(hello(r, both, "", "shop")->error.text, "choose one of your principals (--as, HILLOCK_PRINCIPAL): billing,shop");
	static const char *const foreign[] = { "others", "admin", "unknown" };
	for (size_t i = 0; i < COUNT_OF(foreign); i++)
		is(refusal(r, both, foreign[i]), "the principal that was chosen is not one of yours, which are: billing,shop");

	is(enter(r, r->admin, "admin")->principal, "admin");
	has(refusal(r, r->admin, "shop"), "only those of admin");
}

static void a_disabled_best_match_refuses_every_choice(void **state)
{
	struct realm *r = *state;
	disable(r, "shop");
	is(enter(r, both, "")->principals, "billing");
	has(refusal(r, both, "shop"), "not one of yours");

	add(r, "ann", "corp:sub=ann");
	disable(r, "ann");
	has(refusal(r, both, ""), "its best match, ann, is disabled");
	has(refusal(r, both, "billing"), "its best match, ann, is disabled");
}

static void a_claim_can_have_parts_or_a_domain(void **state)
{
	struct realm *r = *state;
	add(r, "any", "corp:repo=acme/shop");
	add(r, "deploy", "corp:repo=acme/shop && corp:env=prod*");
	add(r, "research", "corp:groups=R && D");
	add(r, "staff", "corp:email=*@Example.com");

	for (int round = 0; round < 3; round++) {
		is(enter(r, JWT("60|sub=x|repo=acme/shop|env=production"), "")->principal, "deploy");
		is(enter(r, JWT("60|sub=x|repo=acme/shop|env=test"), "")->principals, "any");
		is(enter(r, JWT("60|sub=x|groups=R && D"), "")->principals, "research");
		is(enter(r, JWT("60|sub=x|email=ann@example.COM"), "")->principals, "staff");

		static const char *const strangers[] = {
			JWT("60|sub=x|env=prod"), JWT("60|sub=x|repo=acme/shop2|env=prod"), JWT("60|sub=x|email=a@bad-example.com"),
			JWT("60|sub=x|email=a@example.com.test"), JWT("60|sub=x|email=a@x.example.com"),
			JWT("60|sub=x|email=a@b.test@example.com"), JWT("60|sub=x|emails=a@example.com"),
		};
		for (size_t i = 0; i < COUNT_OF(strangers); i++)
			has(refusal(r, strangers[i], ""), "no enabled principal");

		if (round == 1)
			checkpoint(r);
		cut_power(r);
	}
	assert_int_equal(r->w.shard->state.format, FORMAT_CLAIMS_2); /* a node that gets this checkpoint raises its store too */
}

static void an_address_matches_in_any_case(void **state)
{
	struct realm *r = *state;
	add(r, "staff", "corp:email=*@example.com");
	add(r, "ann", "corp:email=ann.lee@example.com");
	add(r, "bob", "corp:email=Bob@Example.com && corp:env=prod");
	add(r, "bots", "corp:email=Robot-*");
	add(r, "eve", "corp:upn=eve@example.com");
	static const struct { const char *token, *principal; } people[] = {
		{ JWT("60|sub=x|email=Ann.Lee@Example.COM"), "ann" },
		{ JWT("60|sub=x|email=bob@example.com|env=prod"), "bob" },
		{ JWT("60|sub=x|email=rOBOT-1@other.test"), "bots" },
		{ JWT("60|sub=x|upn=EVE@example.com|email=e@example.com"), "eve" },
	};

	for (size_t i = 0; i < COUNT_OF(people); i++) {
		is(enter(r, people[i].token, "")->principal, people[i].principal);
		disable(r, people[i].principal);
	}
	checkpoint(r);
	cut_power(r);
	for (size_t i = 0; i < COUNT_OF(people); i++) {
		has(refusal(r, people[i].token, ""), "is disabled");
		has(refusal(r, people[i].token, "staff"), "is disabled");
	}

	is(enter(r, JWT("60|sub=x|email=Ann.Lee2@example.com"), "")->principals, "staff");
	is(enter(r, JWT("60|sub=x|email=bob@example.com|env=PROD"), "")->principals, "staff");
}

static void other_claims_in_another_case_can_only_refuse(void **state)
{
	struct realm *r = *state;
	add(r, "deploy", "corp:workflow=deploy.yml@main");
	add(r, "ann", "corp:sub=ann");
	add(r, "bob", "corp:preferred_username=bob");
	add(r, "mail", "corp:email=ann@example.com");
	has(refusal(r, JWT("60|sub=Ann|workflow=deploy.yml@Main|preferred_username=Bob|Email=ann@example.com"), ""), "claims with other values");

	add(r, "staff", "corp:mail=*@example.com");
	add(r, "eve", "corp:mail=eve@example.com");
	disable(r, "eve");
	has(refusal(r, JWT("60|sub=x|mail=Eve@example.com"), ""), "its best match, eve, is disabled");
}

static void capitals_do_not_turn_a_person_into_their_group(void **state)
{
	struct realm *r = *state;
	add(r, "eve", "corp:upn=eve@example.com");
	add(r, "staff", "corp:groups=ops");
	is(enter(r, JWT("60|sub=x|upn=Eve@example.com|groups=ops"), "")->principal, "eve");

	disable(r, "eve");
	has(refusal(r, JWT("60|sub=x|upn=Eve@example.com|groups=ops"), ""), "eve, is disabled");
	has(refusal(r, JWT("60|sub=x|upn=Eve@example.com|groups=ops"), "staff"), "eve, is disabled");
}

/* Up to version 0.5.0, these were different claims. */
static void principals_with_one_address_keep_their_spellings(void **state)
{
	struct realm *r = *state;
	add(r, "first", "corp:email=Ann@example.com");
	add(r, "second", "corp:email=ann@example.com");
	is(enter(r, JWT("60|sub=x|email=ann@example.com"), "")->principal, "second");

	disable(r, "second");
	is(enter(r, JWT("60|sub=x|email=Ann@example.com"), "")->principal, "first");
	has(refusal(r, JWT("60|sub=x|email=ann@example.com"), "first"), "second, is disabled");
	has(refusal(r, JWT("60|sub=x|email=ANN@example.com"), ""), "second, is disabled");

	add(r, "third", "corp:email=Ann@example.com && corp:env=prod");
	has(refusal(r, JWT("60|sub=x|email=ann@example.com|env=prod"), ""), "second, is disabled");
}

static void a_distinguished_name_can_contain_ampersands(void **state)
{
	struct realm *r = *state;
	add(r, "research", "corp:groups=cn=R && D,dc=example");
	is(enter(r, JWT("60|sub=x|groups=cn=R && D,dc=example"), "")->principal, "research");
}

static void a_wrong_claim_is_refused_with_its_cause(void **state)
{
	struct realm *r = *state;
	static const struct { const char *claim, *cause; } wrong[] = {
		{ "crop:groups=x", "provider \"crop\", but the setting oidc has only corp" },
		{ "corp:a=1 && b=2", "each with the same provider" },
		{ "corp:a=1 && crop:b=2", "each with the same provider" },
		{ "corp:a=1&&corp:b=2", "each with the same provider" },
		{ "corp:a=1 && corp:b", "PROVIDER:CLAIM=VALUE" },
		{ "corp:email=*@", "*@DOMAIN" },
		{ "corp:email=*@*.example.com", "*@DOMAIN" },
		{ "corp:email=a*@example.com", "*@DOMAIN" },
	};
	for (size_t i = 0; i < COUNT_OF(wrong); i++) {
		const struct msg_reply *reply = try_add(r, "new", wrong[i].claim);
		assert_int_equal(reply->code, ERR_INVALID_INPUT);
		has(reply->text, wrong[i].cause);
	}
	assert_int_equal(access_counts(r->w.shard->state.access).principals, 3);
}

static void a_refusal_names_the_claims_but_not_their_values(void **state)
{
	struct realm *r = *state;
	add(r, "deploy", "corp:repo=acme/shop && corp:env=prod");

	is(refusal(r, JWT("60|sub=x|repo=acme/shop|env=test"), ""),
	   "no enabled principal has a claim of corp:sub=x; missing claims: groups; claims with other values: env");
	has(audit_line(r, "\"refused\""), "missing claims: groups");
}

/* ---- the person ---- */

static void the_person_stays_known_through_logins_and_access_tokens(void **state)
{
	struct realm *r = *state;
	char derived[2][ACCESS_TEXT_MAX];
	char text[128];
	for (size_t i = 0; i < COUNT_OF(derived); i++) {
		struct access_info made;
		(void)enter(r, both, "shop");
		struct msg_reply *reply = client_ask(&r->c, (struct msg_request){ .verb = VERB_ACCESS_TOKEN, .text = span_str(i ? "login" : "") });
		assert_int_equal(access_info_decode(msg_reply_spec(reply, 0), &made, text), ERR_OK);
		(void)snprintf(derived[i], ACCESS_TEXT_MAX, "%.*s", (int)made.secret.len, (const char *)made.secret.data);
	}
	assert_true(token_begins(span_str(derived[0]), "hla1_") && token_begins(span_str(derived[1]), "hls1_"));

	checkpoint(r);
	cut_power(r);

	for (size_t i = 0; i < COUNT_OF(derived); i++) {
		const struct msg_welcome *welcome = enter(r, derived[i], "");
		is(welcome->principal, "shop");
		is(welcome->person, "corp:sub=ann");

		const char *queue = i ? "by-login" : "by-token";
		(void)client_ask(&r->c, (struct msg_request){ .verb = VERB_QUEUE_PURGE, .name = span_str(queue) });
		has(audit_line(r, queue), "\"person\":\"corp:sub=ann\"");
	}
}

/* ---- renewal ---- */

static void a_renewed_session_outlives_its_first_token(void **state)
{
	struct realm *r = *state;
	const struct msg_welcome *welcome = enter(r, JWT("2|sub=ann|groups=shop"), "");
	assert_true(welcome->features & FEATURE_RENEW);
	assert_int_equal(welcome->lifetime_ms, 2000);

	for (int i = 0; i < 10; i++) {
		world_run(&r->w, 1500 * SIM_MS);
		const struct msg_reply *reply = renew(r, JWT("2|sub=ann|groups=shop|groups=billing"));
		assert_int_equal(reply->code, ERR_OK);
		assert_int_equal(reply->count, 2000);
	}
	has(audit_line(r, "\"renew\""), "\"who\":\"shop\"");

	assert_int_equal(client_expect(&r->c, FRAME_GOODBYE)->goodbye.code, ERR_PERMISSION);
	has(audit_line(r, "\"ended\""), "\"person\":\"corp:sub=ann\"");
}

static void a_session_is_resumed_as_its_principal_after_the_person_joins_a_group(void **state)
{
	struct realm *r = *state;
	is(enter(r, JWT("60|sub=ann|groups=shop"), "")->principal, "shop");
	assert_int_equal(renew(r, both)->code, ERR_OK);

	sim_peer_close(r->c.peer, true);
	world_run(&r->w, 10 * SIM_MS);
	r->resumes = true;
	const struct msg_welcome *welcome = enter(r, both, "");
	is(welcome->principal, "shop");
	assert_true(welcome->resumed);
	is(renew(r, JWT("60|sub=ann|groups=billing"))->text, "the token does not match the session's principal; it matches: billing");
	is(renew(r, r->admin)->text, "the token does not match the session's principal; it matches: admin");
	is(refusal(r, JWT("60|sub=ann|groups=billing"), ""), "the token does not match the session's principal; it matches: billing");

	r->resumes = false;
	is(enter(r, both, "")->principal, "billing");
}

static void a_refused_renewal_changes_nothing(void **state)
{
	struct realm *r = *state;
	const char *const wrong[] = { JWT("0|sub=ann|groups=shop"), JWT("60|sub=ann|groups=billing"), r->admin, "short", "",
				      "a text that is long enough, but no token" };
	(void)enter(r, JWT("2|sub=ann|groups=shop"), "");
	const uint64_t start_ns = io_now_ns(r->w.io);

	for (size_t i = 0; i < COUNT_OF(wrong); i++)
		assert_int_equal(renew(r, wrong[i])->code, ERR_PERMISSION);
	r->answers_at_ns = UINT64_MAX;
	assert_int_equal(renew(r, both)->code, ERR_UNAVAILABLE);

	assert_int_equal(client_expect(&r->c, FRAME_GOODBYE)->goodbye.code, ERR_PERMISSION);
	assert_in_range(io_now_ns(r->w.io) - start_ns, 1900 * SIM_MS, 2200 * SIM_MS);
	assert_int_equal(r->w.shard->counters.logins_failed_total, 0);
}

static void expired_tokens_are_no_guesses(void **state)
{
	struct realm *r = *state;
	char stored[TOKEN_TEXT];
	(void)enter(r, r->admin, "");
	keep_secret(access_ask(&r->c, VERB_TOKEN_ADD, "shop", (struct access_info){ .lifetime_ms = 10 }), stored);
	world_run(&r->w, SIM_S);

	for (int i = 0; i < 10; i++) {
		has(refusal(r, JWT("0|sub=ann"), ""), "expired");
		(void)refusal(r, stored, "");
	}

	for (uint32_t i = 0; i <= r->w.config.login_failures_max; i++)
		(void)refusal(r, "a guess", "");
	assert_int_equal(hello(r, "a guess", "", "")->error.code, ERR_RESOURCE_EXHAUSTED);
	has(refusal(r, JWT("0|sub=ann"), ""), "expired");
	(void)enter(r, both, "");
}

static void the_grace_period_is_as_long_as_the_outage_but_at_most_five_minutes(void **state)
{
	(void)state;
	static const struct { uint64_t outage_ms, grace_ms; } cases[] = { { 4000, 4000 }, { 300000, 300000 }, { 3600000, 300000 } };
	struct grace g = { .is_down = false };
	uint64_t start = 1000;

	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		const uint64_t back = start + cases[i].outage_ms, end = back + cases[i].grace_ms;
		grace_update(&g, false, start, start + 10);
		grace_update(&g, true, start, back);
		grace_update(&g, true, back, back + 10);
		assert_int_equal(grace_elapsed_ms(&g, end - 1), end - 1 - start);
		assert_int_equal(grace_elapsed_ms(&g, end), 0);
		start = end;
	}

	/* A short second outage neither moves the start of the period nor shortens it. */
	grace_update(&g, false, start, start + 10);
	grace_update(&g, true, start, start + 1000);
	grace_update(&g, false, start + 1000, start + 1010);
	grace_update(&g, true, start + 1000, start + 1020);
	assert_int_equal(grace_elapsed_ms(&g, start + 1999), 1999);
}

/* ---- large tokens and slow providers ---- */

static void a_hello_waits_for_the_provider_but_not_beyond_its_deadline(void **state)
{
	struct realm *r = *state;
	r->answers_at_ns = io_now_ns(r->w.io) + 500 * SIM_MS;
	r->checks = 0;
	is(enter(r, both, "")->principal, "billing");
	assert_in_range(io_now_ns(r->w.io) - r->answers_at_ns, 0, 100 * SIM_MS);
	assert_in_range(r->checks, 2, 25);

	r->answers_at_ns = UINT64_MAX;
	const struct msg *m = hello(r, both, "", "");
	assert_int_equal(m->error.code, ERR_UNAVAILABLE);
	has(m->error.text, "being asked");
}

static void the_largest_token_logs_in(void **state)
{
	struct realm *r = *state;
	char token[TOKEN_MAX + 1];
	size_t size = (size_t)snprintf(token, sizeof token, JWT("60|sub=ann|groups=shop"));
	for (uint32_t i = 0; size < TOKEN_MAX; i++)
		size += (size_t)snprintf(token + size, sizeof token - size, "|groups=%08x", i * 2654435761u);

	is(enter(r, token, "")->principal, "shop");
	assert_int_equal(renew(r, token)->code, ERR_OK);
}

static void a_stranger_holds_no_more_than_a_handshake(void **state)
{
	enum { STRANGERS = 20, PIECE_BYTES = 1000 };
	struct realm *r = *state;
	static struct client strangers[STRANGERS];
	static const uint8_t zeros[PIECE_BYTES];
	const uint32_t size = LIMIT_HANDSHAKE_BYTES - LIMIT_FRAME_HEADER;
	const uint32_t header[] = { size, FRAME_HELLO, size, 1 };
	const uint64_t before = r->w.shard->conns.buffer_bytes;

	for (size_t i = 0; i < STRANGERS; i++) {
		client_dial(&strangers[i], &r->w);
		sim_peer_send(strangers[i].peer, span_of(header, sizeof header));
		for (size_t sent = 0; sent + PIECE_BYTES < size; sent += PIECE_BYTES) {
			sim_peer_send(strangers[i].peer, span_of(zeros, PIECE_BYTES));
			world_run(&r->w, SIM_MS);
		}
	}
	assert_in_range(r->w.shard->conns.buffer_bytes - before, STRANGERS * (size - PIECE_BYTES), STRANGERS * LIMIT_HANDSHAKE_BYTES);

	for (size_t i = 0; i < STRANGERS; i++)
		client_free(&strangers[i]);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(a_person_chooses_among_their_principals),
		TEST(a_disabled_best_match_refuses_every_choice),
		TEST(a_claim_can_have_parts_or_a_domain),
		TEST(an_address_matches_in_any_case),
		TEST(other_claims_in_another_case_can_only_refuse),
		TEST(capitals_do_not_turn_a_person_into_their_group),
		TEST(principals_with_one_address_keep_their_spellings),
		TEST(a_distinguished_name_can_contain_ampersands),
		TEST(a_wrong_claim_is_refused_with_its_cause),
		TEST(a_refusal_names_the_claims_but_not_their_values),
		TEST(the_person_stays_known_through_logins_and_access_tokens),
		TEST(a_renewed_session_outlives_its_first_token),
		TEST(a_session_is_resumed_as_its_principal_after_the_person_joins_a_group),
		TEST(a_refused_renewal_changes_nothing),
		TEST(expired_tokens_are_no_guesses),
		cmocka_unit_test(the_grace_period_is_as_long_as_the_outage_but_at_most_five_minutes),
		TEST(a_hello_waits_for_the_provider_but_not_beyond_its_deadline),
		TEST(the_largest_token_logs_in),
		TEST(a_stranger_holds_no_more_than_a_handshake),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
