/* A store without principals: who may log in, and the first administrator from admin_token_file (broker/admin/first_admin.c). */
#include "tests/unit/access_world.h"

#include "broker/daemon/admin_token.h"

#define TOKEN "Zr7+kP0w/Qe3sT9xLm2Vb8=="
#define HEX16 "0123456789abcdef"
#define ISSUED "hlk1_" HEX16 "_" HEX16 HEX16 HEX16 HEX16

static void start(struct world *w, const char *url, const char *token)
{
	char text[256] = "";
	w->notes[0] = '\0';
	w->config.io = w->io;
	w->config.listen = &url;
	w->config.listen_count = 1;
	w->config.create = true;
	w->config.ctx = w;
	w->config.note = world_note;
	w->config.fatal = world_fatal;
	w->config.admin_token = token;
	w->config.admin_uid = -1;
	if (shard_open(&w->config, &w->shard, text) != ERR_OK)
		fail_msg("shard_open: %s", text);
}

static void restart(struct world *w, const char *url, const char *token)
{
	sim_crash(w->sim, 0, SIM_CRASH_SEEDED);
	sim_bury(w->sim, 0);
	shard_close(w->shard);
	w->io->v->free(w->io);
	w->io = sim_restart(w->sim, 0);
	start(w, url, token);
}

static void dial_from(struct world *w, const char *host)
{
	sim_link_default(w->sim, (struct sim_link){ .delay_min_ns = 1000, .delay_max_ns = 1000, .window = 1 << 18, .host = host });
}

/* Returns the principal ("" = anonymous), or the text of the refusal. */
static const char *log_in(struct world *w, const char *token, char out[200])
{
	static uint8_t id;
	struct client c;
	hello_with(&c, w, ++id, token, "");
	client_next(&c);
	assert_true(c.msg.kind == FRAME_WELCOME || (c.msg.kind == FRAME_ERROR && c.msg.error.code == ERR_PERMISSION));
	struct span text = c.msg.kind == FRAME_WELCOME ? c.msg.welcome.principal : c.msg.error.text;
	(void)snprintf(out, 200, "%.*s", (int)text.len, text.len ? (const char *)text.data : "");
	client_free(&c);
	return out;
}

#define LOGS_IN(w, token, principal) assert_string_equal(log_in(w, token, (char[200]){ "" }), principal)
#define IS_REFUSED(w, token, part) assert_non_null(strstr(log_in(w, token, (char[200]){ "" }), part))

static const char local[] = "tcp://127.0.0.1:7000", everywhere[] = "tcp://0.0.0.0:7000", not_accepted[] = "are not valid";

static void without_a_principal_other_machines_are_refused(void **state)
{
	struct world w;
	(void)state;
	world_init(&w);
	start(&w, local, NULL);
	LOGS_IN(&w, "", "");
	restart(&w, everywhere, NULL);
	assert_non_null(strstr(w.notes, "hillock principal add"));
	dial_from(&w, "192.0.2.7");
	IS_REFUSED(&w, "", "set admin_token_file, or use 'hillock principal add'");
	IS_REFUSED(&w, TOKEN, "there is no principal yet");
	dial_from(&w, "127.0.0.1");
	struct client own;
	char secret[TOKEN_TEXT];
	client_open(&own, &w, 200);
	make(&own, "ops", "*", true, secret);
	client_free(&own);
	dial_from(&w, "192.0.2.7");
	LOGS_IN(&w, secret, "ops");
	world_close(&w);
}

static void the_setting_open_admits_other_machines(void **state)
{
	struct world w;
	(void)state;
	world_init(&w);
	w.config.open = true;
	start(&w, everywhere, NULL);
	dial_from(&w, "192.0.2.7");
	LOGS_IN(&w, "", "");
	world_close(&w);
}

/* The first HELLO arrives before the disk has synced the principal. */
static void with_a_token_the_very_first_login_needs_it(void **state)
{
	static const char *const tokens[] = { "", TOKEN };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(tokens); i++) {
		struct world w;
		world_init(&w);
		w.config.open = true;
		start(&w, local, TOKEN);
		dial_from(&w, "127.0.0.1");
		assert_true(shard_is_open(w.shard));
		assert_non_null(strstr(log_in(&w, tokens[i], (char[200]){ "" }), i ? "admin" : not_accepted));
		IS_REFUSED(&w, TOKEN "x", not_accepted);
		LOGS_IN(&w, "Zr7+kP0w/Qe3\r\nsT9xLm2Vb8==", "admin");
		assert_null(strstr(w.notes, TOKEN));
		assert_null(strstr(w.notes, "admin_token_unused"));
		world_close(&w);
	}
}

static void a_crash_at_any_moment_of_the_first_start_leaves_one_working_token(void **state)
{
	(void)state;
	for (uint64_t turns = 0; turns < 12; turns++) {
		struct world w;
		struct client c;
		world_init_seeded(&w, turns + 1);
		w.config.segment_bytes = 1 << 20;
		w.config.batch_bytes = 256 << 10;
		start(&w, everywhere, ISSUED);
		for (uint64_t i = 0; i < turns; i++)
			shard_turn_until(w.shard, io_now_ns(w.io) + SIM_MS);
		restart(&w, everywhere, ISSUED);
		hello_with(&c, &w, 1, ISSUED, "another");
		(void)client_expect(&c, FRAME_WELCOME);
		assert_int_equal(access_ask(&c, VERB_TOKEN_LIST, "", (struct access_info){ .set = 0 })->count, 1);
		assert_int_equal(access_ask(&c, VERB_ACCESS_TOKEN, "", (struct access_info){ .set = 0 })->code, ERR_OK);
		client_free(&c);
		world_close(&w);
	}
}

static void a_changed_file_adds_no_token_and_a_revoked_token_stays_revoked(void **state)
{
	struct world w;
	struct client c;
	char ops[TOKEN_TEXT];
	(void)state;
	world_init(&w);
	start(&w, everywhere, ISSUED);
	LOGS_IN(&w, ISSUED, "admin");
	restart(&w, everywhere, TOKEN);
	IS_REFUSED(&w, TOKEN, not_accepted);
	assert_non_null(strstr(w.notes, "admin_token_unused"));
	hello_with(&c, &w, 200, ISSUED, "");
	(void)client_expect(&c, FRAME_WELCOME);
	make(&c, "ops", "*", true, ops);
	assert_int_equal(access_ask(&c, VERB_TOKEN_REMOVE, "", (struct access_info){ .token = 0x0123456789abcdef })->code, ERR_OK);
	client_free(&c);
	restart(&w, everywhere, ISSUED);
	IS_REFUSED(&w, ISSUED, not_accepted);
	assert_non_null(strstr(w.notes, "admin_token_unused"));
	hello_with(&c, &w, 201, ops, "");
	(void)client_expect(&c, FRAME_WELCOME);
	assert_int_equal(access_ask(&c, VERB_PRINCIPAL_REMOVE, "admin", (struct access_info){ .set = 0 })->code, ERR_OK);
	client_free(&c);
	restart(&w, everywhere, ISSUED);
	IS_REFUSED(&w, ISSUED, not_accepted);
	world_close(&w);
}

/* Stores keep these, so a change would lock their administrators out. */
static void the_number_and_hash_of_a_plain_token_never_change(void **state)
{
	uint8_t salt[16] = { 0 }, hash[32];
	uint64_t number;
	(void)state;
	assert_true(access_token_import(span_str(TOKEN), salt, &number, hash));
	assert_int_equal(number, 0xd8b507ced6b69919);
	assert_memory_equal(hash, "\x7e\x25\x50\xbd\x70\xde\xcb\x79", 8);
	assert_false(access_token_import(span_str("fifteen letters. "), salt, &number, hash));
}

#define BYTES(text) { (const uint8_t *)(text), sizeof(text) - 1 }

static void a_token_file_is_read_as_people_save_it(void **state)
{
	static const struct { struct span content; const char *token, *problem; } rows[] = {
		{ BYTES(TOKEN), TOKEN, NULL },
		{ BYTES("\xef\xbb\xbf\n  " TOKEN " \r\n\r\n"), TOKEN, NULL },
		{ BYTES(HEX16 "\n" HEX16 "\n"), HEX16 HEX16, NULL },
		{ BYTES("\xff\xfe" "a\0b\0c\0d\0e\0f\0g\0h\0i\0j\0k\0l\0m\0n\0o\0p\0\r\0\n\0"), "abcdefghijklmnop", NULL },
		{ BYTES("{\"name\": \"ops\",\n \"secret\": \"" ISSUED "\"}"), ISSUED, NULL },
		{ BYTES(" \n"), NULL, "is empty" },
		{ BYTES("0123456789abcde\n"), NULL, "too short" },
		{ BYTES("hlk1_" HEX16 "_" HEX16), NULL, "incomplete" },
		{ BYTES("hla1_" HEX16 "_" HEX16), NULL, "access token" },
		{ BYTES("# the token\n" TOKEN), NULL, "several lines" },
		{ BYTES(TOKEN "\x81"), NULL, "not printable" },
	};
	char token[CONFIG_TOKEN_BYTES], many[CONFIG_TOKEN_BYTES];
	(void)state;
	for (size_t i = 0; i < COUNT_OF(rows); i++) {
		const char *problem = admin_token_parse(rows[i].content, token);
		assert_string_equal(problem && rows[i].problem && strstr(problem, rows[i].problem) ? "" : problem ? problem : token,
				    rows[i].token ? rows[i].token : "");
		assert_int_equal(problem != NULL, rows[i].problem != NULL);
	}
	memset(many, 'a', sizeof many);
	assert_null(admin_token_parse(span_of(many, sizeof many - 1), token));
	assert_non_null(admin_token_parse(span_of(many, sizeof many), token));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(without_a_principal_other_machines_are_refused),
		cmocka_unit_test(the_setting_open_admits_other_machines),
		cmocka_unit_test(with_a_token_the_very_first_login_needs_it),
		cmocka_unit_test(a_crash_at_any_moment_of_the_first_start_leaves_one_working_token),
		cmocka_unit_test(a_changed_file_adds_no_token_and_a_revoked_token_stays_revoked),
		cmocka_unit_test(the_number_and_hash_of_a_plain_token_never_change),
		cmocka_unit_test(a_token_file_is_read_as_people_save_it),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
