/* tests/unit/test_local_address.c: which addresses count as local, for each question. Most answers guard access. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "wire/base/local_address.h"

/* Both lists end with NULL. */
static void expect_answers(bool (*is_local)(const char *), const char *const *accepted, const char *const *refused)
{
	for (; *accepted; accepted++)
		if (!is_local(*accepted))
			fail_msg("\"%s\" is refused", *accepted);

	for (; *refused; refused++)
		if (is_local(*refused))
			fail_msg("\"%s\" is accepted", *refused);
}

static void test_each_host_has_one_form(void **state)
{
	static const struct {
		const char *host;
		enum loopback_form form;
	} cases[] = {
		{ "127.0.0.1", LOOPBACK_IPV4_USUAL }, { "127.0.1.1", LOOPBACK_IPV4_OTHER }, { "127.255.255.255", LOOPBACK_IPV4_OTHER },
		{ "127.1", LOOPBACK_IPV4_LEGACY }, { "127.0.0.0x1", LOOPBACK_IPV4_LEGACY }, { "[::1]", LOOPBACK_IPV6 },
		{ "localhost", LOOPBACK_NAME }, { "LocalHost", LOOPBACK_NAME_UPPER },
		{ "127.", LOOPBACK_LOOKALIKE }, { "127.0.0.256", LOOPBACK_LOOKALIKE }, { "127.0.0.1.example.com", LOOPBACK_LOOKALIKE },
		{ "127.0.0.1 example.com", LOOPBACK_LOOKALIKE }, { "127.cafe", LOOPBACK_LOOKALIKE },
		{ "127.0.0.00000000000000000000000000000000000000000000000000000000001", LOOPBACK_LOOKALIKE },
		{ "", LOOPBACK_NONE }, { "127", LOOPBACK_NONE }, { "128.0.0.1", LOOPBACK_NONE }, { "0.0.0.0", LOOPBACK_NONE },
		{ "::1", LOOPBACK_NONE }, { "[::10]", LOOPBACK_NONE }, { "[::ffff:127.0.0.1]", LOOPBACK_NONE },
		{ "localhost.", LOOPBACK_NONE }, { "localhost.example.com", LOOPBACK_NONE }, { "a.localhost", LOOPBACK_NONE },
	};
	(void)state;

	for (size_t i = 0; i < COUNT_OF(cases); i++)
		if (loopback_form_of(span_str(cases[i].host)) != cases[i].form)
			fail_msg("\"%s\" has the form %d", cases[i].host, (int)loopback_form_of(span_str(cases[i].host)));
	assert_int_equal(loopback_form_of(span_of("127.0.0.1\0a", 11)), LOOPBACK_LOOKALIKE);
}

static void test_a_peer_is_a_numeric_address(void **state)
{
	static const char *const accepted[] = { "127.0.0.1:4711", "127.8.9.10:1", "[::1]:4711", NULL };
	static const char *const refused[] = { "", "?:?", "10.127.0.1:1", "[::10]:1", "[::ffff:127.0.0.1]:1", "localhost:1",
					       "unix:pid=1,uid=0", NULL };
	(void)state;

	expect_answers(peer_is_loopback, accepted, refused);
}

static void test_urls_of_listeners_and_nodes(void **state)
{
	static const char *const accepted[] = { "unix:///run/h", "tcp://127.0.0.1:1", "tls://127.0.1.1:1", "tcp://127.1:1", "tcp://127.0.0.1",
						"tcp://localhost:1", "tls://localhost:1", "tcp://[::1]:1", "tls://[::1]:1",
						"tcp://127.0.0.1.example.com:1", NULL };
	static const char *const refused[] = { "", "tcp://", "tcp://0.0.0.0:1", "tcp://[::]:1", "tcp://localhost", "tcp://[::1]",
					       "tcp://LOCALHOST:1", "tcp://localhost.example.com:1", "tcp://[::1:1", "http://127.0.0.1:1",
					       "127.0.0.1:1", NULL };
	(void)state;

	expect_answers(url_is_local, accepted, refused);
}

static void test_urls_that_may_get_a_secret(void **state)
{
	static const char *const accepted[] = { "https://example.com", "http://127.0.0.1", "http://127.0.0.1:80/a", "http://localhost/a",
						"http://localhost:", "http://[::1]", "http://[::1]:80/", NULL };
	static const char *const refused[] = { "", "https://", "http://", "HTTPS://example.com", "http://example.com/localhost",
					       "http://127.0.0.2", "http://127.0.0.10", "http://127.1", "http://127.0.0.1.example.com",
					       "http://LOCALHOST", "http://localhost.example.com", "http://localhost@example.com",
					       "http://localhost:80@example.com", "http://localhost?a", "http://[::1]a", "tcp://localhost:1", NULL };
	(void)state;

	expect_answers(url_is_https_or_loopback, accepted, refused);
}

static void test_every_url_of_a_client_counts(void **state)
{
	static const char *const accepted[] = { "unix:///run/h", "tcp://localhost", "tcp://LOCALHOST:1/", "tcp://127.1:1", "tcp://[::1]",
						"tcp://localhost,tcp://127.0.0.2:1,unix:///run/h", "tcp://127.0.0.1,tls://example.com", NULL };
	static const char *const refused[] = { "", "mock://", "tcp://localhost.example.com", "tcp://localhosting:1", "tcp://127.example.com",
					       "tcp://localhost:1,tcp://example.com", "tcp://example.com,tcp://127.0.0.1",
					       "unix:///run/h,tcp://example.com", "tcp://localhost,find://", NULL };
	(void)state;

	expect_answers(clear_text_stays_local, accepted, refused);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_each_host_has_one_form),
		cmocka_unit_test(test_a_peer_is_a_numeric_address),
		cmocka_unit_test(test_urls_of_listeners_and_nodes),
		cmocka_unit_test(test_urls_that_may_get_a_secret),
		cmocka_unit_test(test_every_url_of_a_client_counts),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
