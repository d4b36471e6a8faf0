/* tests/unit/client/test_client_environment.c: a client without a URL takes its settings from the HILLOCK_* variables. */
#include "tests/unit/client_world.h"

#include "clientlib/client/environment.h"
#include "wire/base/base.h"

static int clear_environment(void **state)
{
	(void)state;
	return clearenv();
}

static void set(const char *name, const char *value)
{
	assert_int_equal(setenv(name, value, 1), 0);
}

static void expect_login(struct broker *b, struct hlk_options options, const char *token, const char *vnet)
{
	struct hlk *c;
	assert_int_equal(hlk_open(&options, &c, NULL), HLK_OK);
	hear(b, c, FRAME_HELLO);
	assert_true(span_eq(b->msg.hello.token, span_str(token)));
	assert_true(span_eq(b->msg.hello.vnet, span_str(vnet)));
	hlk_close(c, 0);
	broker_cut(b);
}

static void expect_error(struct hlk_options options, const char *cause, const char *variables)
{
	struct hlk *c;
	struct hlk_error error;
	assert_int_equal(hlk_open(&options, &c, &error), HLK_INVALID_INPUT);
	assert_non_null(strstr(error.text, cause));
	const char *named = strstr(error.text, "HILLOCK_");
	assert_string_equal(named ? named : "", variables);
	assert_int_equal(hlk_open(&options, &c, NULL), HLK_INVALID_INPUT);
}

static void options_come_before_the_token_file_and_that_before_the_token(void **state)
{
	struct broker *b = broker_tcp();
	char file[] = "/tmp/hillock_token_XXXXXX";
	int fd = mkstemp(file);
	(void)state;
	assert_int_equal(write(fd, "filed\n", 6), 6);
	set("HILLOCK_URL", b->url);
	set("HILLOCK_TOKEN", "variable");
	set("HILLOCK_VNET", "staging");
	expect_login(b, (struct hlk_options){ 0 }, "variable", "staging");
	expect_login(b, (struct hlk_options){ .token_file = "/nonexistent" }, "", "staging");
	set("HILLOCK_TOKEN_FILE", file);
	expect_login(b, (struct hlk_options){ 0 }, "filed", "staging");
	expect_login(b, (struct hlk_options){ .token = "own", .vnet = "test" }, "own", "test");
	expect_login(b, (struct hlk_options){ .peer = "192.0.2.7:4711" }, "", "staging");
	assert_int_equal(close(fd) | unlink(file), 0);
	broker_free(b);
}

static void a_program_that_gives_a_url_gets_nothing_from_the_environment(void **state)
{
	struct broker *b = broker_tcp();
	(void)state;
	set("HILLOCK_URL", "mock://");
	set("HILLOCK_TOKEN", "variable");
	set("HILLOCK_VNET", "staging");
	set("HILLOCK_TLS_CERT", "without-a-key");
	expect_login(b, (struct hlk_options){ .url = b->url }, "", "");
	expect_error((struct hlk_options){ .url = "" }, "URL", "");
	broker_free(b);
}

static void each_tls_variable_sets_its_option_unless_it_is_empty(void **state)
{
	struct hlk_options o = { .tls_crl = "own" }, empty = { 0 };
	const char *const names[] = { "HILLOCK_TLS_CA",  "HILLOCK_TLS_CERT",        "HILLOCK_TLS_KEY",
				      "HILLOCK_TLS_CRL", "HILLOCK_TLS_SERVER_NAME", "HILLOCK_TLS_OCSP_REQUIRED" };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(names); i++)
		set(names[i], "");
	set("HILLOCK_URL", "");
	environment_fill(&empty);
	assert_false(empty.url || empty.tls_ca || empty.tls_cert || empty.tls_key || empty.tls_crl || empty.tls_server_name);
	assert_false(empty.tls_ocsp_required);
	for (size_t i = 0; i < COUNT_OF(names); i++)
		set(names[i], names[i]);
	environment_fill(&o);
	environment_fill(&empty);
	assert_string_equal(o.tls_ca, names[0]);
	assert_string_equal(o.tls_cert, names[1]);
	assert_string_equal(o.tls_key, names[2]);
	assert_string_equal(empty.tls_crl, names[3]);
	assert_string_equal(o.tls_crl, "own");
	assert_string_equal(o.tls_server_name, names[4]);
	assert_true(o.tls_ocsp_required);
}

static void tls_variables_keep_a_token_from_a_tcp_url(void **state)
{
	struct broker *b = broker_tcp();
	(void)state;
	set("HILLOCK_URL", b->url);
	set("HILLOCK_TLS_CA", "ca.pem");
	expect_login(b, (struct hlk_options){ 0 }, "", "");
	expect_error((struct hlk_options){ .token = "own" }, "clear text", "HILLOCK_URL, HILLOCK_TLS_CA");
	set("HILLOCK_TOKEN", "variable");
	expect_error((struct hlk_options){ 0 }, "clear text", "HILLOCK_URL, HILLOCK_TOKEN, HILLOCK_TLS_CA");
	expect_login(b, (struct hlk_options){ .allow_clear_token = true }, "variable", "");
	broker_free(b);
}

static void the_principal_of_the_environment_is_not_that_of_a_gateways_caller(void **state)
{
	struct hlk_options plain = { 0 }, own = { .principal = "billing" }, remote = { .peer = "192.0.2.7:4711" };
	(void)state;
	set("HILLOCK_PRINCIPAL", "shop");
	environment_fill(&plain);
	environment_fill(&own);
	environment_fill(&remote);
	assert_string_equal(plain.principal, "shop");
	assert_string_equal(own.principal, "billing");
	assert_null(remote.principal);
}

static void an_error_names_the_variables_in_use(void **state)
{
	(void)state;
	set("HILLOCK_URL", "http://wrong");
	expect_error((struct hlk_options){ 0 }, "http://wrong", "HILLOCK_URL");
	/* The default URL appears in this refusal, which comes before any connection. */
	assert_int_equal(unsetenv("HILLOCK_URL"), 0);
	set("HILLOCK_TLS_OCSP_REQUIRED", "1");
	expect_error((struct hlk_options){ .token = "own" }, "tcp://127.0.0.1:4333 would send", "HILLOCK_TLS_OCSP_REQUIRED");
}

static void the_limit_for_downloads_is_a_number_and_gives_way_to_the_option(void **state)
{
	struct hlk_options off = { 0 }, limited = { 0 }, own = { .download_max = 7 }, empty = { 0 };
	(void)state;
	set("HILLOCK_DOWNLOAD_MAX", "0");
	assert_true(environment_download_max(&off, NULL) && off.download_max == HLK_NO_DOWNLOADS);
	assert_true(environment_download_max(&own, NULL) && own.download_max == 7);
	set("HILLOCK_DOWNLOAD_MAX", "1000");
	assert_true(environment_download_max(&limited, NULL) && limited.download_max == 1000);
	set("HILLOCK_DOWNLOAD_MAX", "");
	assert_true(environment_download_max(&empty, NULL) && empty.download_max == 0);

	const char *const invalid[] = { "-1", "1MiB", " 1", "off", "99999999999999999999" };
	for (size_t i = 0; i < COUNT_OF(invalid); i++) {
		struct hlk *c;
		struct hlk_error error;
		set("HILLOCK_DOWNLOAD_MAX", invalid[i]);
		assert_int_equal(hlk_open(&(struct hlk_options){ .url = "mock://" }, &c, &error), HLK_INVALID_INPUT);
		assert_null(c);
		assert_non_null(strstr(error.text, "HILLOCK_DOWNLOAD_MAX"));
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup(options_come_before_the_token_file_and_that_before_the_token, clear_environment),
		cmocka_unit_test_setup(a_program_that_gives_a_url_gets_nothing_from_the_environment, clear_environment),
		cmocka_unit_test_setup(each_tls_variable_sets_its_option_unless_it_is_empty, clear_environment),
		cmocka_unit_test_setup(tls_variables_keep_a_token_from_a_tcp_url, clear_environment),
		cmocka_unit_test_setup(the_principal_of_the_environment_is_not_that_of_a_gateways_caller, clear_environment),
		cmocka_unit_test_setup(an_error_names_the_variables_in_use, clear_environment),
		cmocka_unit_test_setup(the_limit_for_downloads_is_a_number_and_gives_way_to_the_option, clear_environment),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
