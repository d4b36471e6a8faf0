/* tests/unit/storage/test_blob_s3_identity.c: which source of credentials the environment selects, and how responses are read. These
 * are pure functions: no test here sends a request. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "storage/blob/blob_s3_identity.h"

#define WEB "AWS_WEB_IDENTITY_TOKEN_FILE=/token", "AWS_ROLE_ARN=role"
#define FULL "AWS_CONTAINER_CREDENTIALS_FULL_URI="
#define RELATIVE "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI="
#define KEYS "{\"AccessKeyId\": \"id\", \"SecretAccessKey\": \"hush\\/\", \"Token\": \"hush\""

enum { VARIABLES = 5, NOW_S = 1700000000 }; /* 2023-11-14T22:13:20Z */

static const char *const *environment;

static char *lookup(const char *name)
{
	for (size_t i = 0; i < VARIABLES && environment[i]; i++)
		if (strncmp(environment[i], name, strlen(name)) == 0 && environment[i][strlen(name)] == '=')
			return strchr(environment[i], '=') + 1;
	return NULL;
}

static void test_the_environment_selects_a_source(void **state)
{
	static const struct { const char *url, *variables[VARIABLES]; } rows[] = {
		{ "", { NULL } },
		{ "", { "AWS_ACCESS_KEY_ID=id", WEB, FULL "http://localhost/" } },
		{ "https://sts.eu-west-1.amazonaws.com/", { "AWS_ACCESS_KEY_ID=", WEB, FULL "http://localhost/" } },
		{ "https://sts.cn-north-1.amazonaws.com.cn/", { WEB, "AWS_REGION=cn-north-1" } },
		{ "http://sts.example:9000", { WEB, "AWS_REGION=cn-north-1", "AWS_ENDPOINT_URL_STS=http://sts.example:9000" } },
		{ "http://169.254.170.2/v2/x", { RELATIVE "/v2/x", FULL "http://localhost/" } },
		{ "http://169.254.170.23/v1/credentials", { FULL "http://169.254.170.23/v1/credentials" } },
		{ "http://[fd00:ec2::23]/v1", { FULL "http://[fd00:ec2::23]/v1" } },
		{ "http://[::1]:81/", { FULL "http://[::1]:81/" } },
		{ "http://127.3.2.1:81/", { FULL "http://127.3.2.1:81/" } },
		{ "https://agent.example/", { FULL "https://agent.example/" } },
	};
	struct s3_source source;
	char text[S3_SOURCE_TEXT];
	(void)state;
	for (size_t i = 0; i < COUNT_OF(rows); i++) {
		environment = rows[i].variables;
		assert_true(s3_source_find(lookup, "eu-west-1", &source, text));
		assert_string_equal(source.url, rows[i].url);
		assert_int_equal(source.kind == S3_SOURCE_FIXED_KEYS, rows[i].url[0] == '\0');
	}
}

static void test_invalid_variables_are_refused(void **state)
{
	static const struct { const char *error, *variables[VARIABLES]; } rows[] = {
		{ "AWS_ROLE_ARN must be set", { "AWS_WEB_IDENTITY_TOKEN_FILE=/token" } },
		{ "AWS_REGION must consist", { WEB, "AWS_REGION=x.example/" } },
		{ "AWS_ENDPOINT_URL_STS does not give a valid", { WEB, "AWS_ENDPOINT_URL_STS=sts.example" } },
		{ "must begin with a slash", { RELATIVE ".example/hush" } },
		{ "must use https://", { FULL "http://agent.example/hush" } },
		{ "must use https://", { FULL "http://127.0.0.1.example/" } },
		{ "must use https://", { FULL "http://169.254.169.254/" } },
		{ "does not give a valid", { FULL "http://localhost:hush@agent.example/" } },
		{ "does not give a valid", { FULL "file:///hush" } },
	};
	struct s3_source source;
	char text[S3_SOURCE_TEXT];
	(void)state;
	for (size_t i = 0; i < COUNT_OF(rows); i++) {
		environment = rows[i].variables;
		assert_false(s3_source_find(lookup, "eu-west-1", &source, text));
		assert_non_null(strstr(text, rows[i].error));
		assert_null(strstr(text, "hush"));
	}
}

static void test_an_expiration_may_have_a_fraction_and_an_offset(void **state)
{
	static const char *const bodies[] = {
		KEYS ", \"Expiration\": \"2023-11-14T23:13:20Z\"}", KEYS ", \"Expiration\": \"2023-11-14T23:13:20.123456Z\"}",
		KEYS ", \"Expiration\": \"2023-11-15T00:43:20+01:30\", \"More\": [1]}",
	};
	struct s3_grant grant;
	char text[S3_SOURCE_TEXT];
	(void)state;
	for (size_t i = 0; i < COUNT_OF(bodies); i++) {
		assert_true(s3_grant_parse(S3_SOURCE_CONTAINER, 200, span_str(bodies[i]), NOW_S, &grant, text));
		assert_int_equal(grant.expires_s, NOW_S + 3600);
		assert_string_equal(grant.keys.secret, "hush/");
	}
}

static void test_a_bad_response_has_a_cause_without_secrets(void **state)
{
	static const struct { enum s3_source_kind kind; long status; const char *body, *error; } rows[] = {
		{ S3_SOURCE_CONTAINER, 200, "", "the response is not a JSON object" },
		{ S3_SOURCE_CONTAINER, 200, KEYS, "the response is not a JSON object" },
		{ S3_SOURCE_CONTAINER, 200, "[]", "the response is not a JSON object" },
		{ S3_SOURCE_CONTAINER, 200, "{\"AccessKeyId\": \"a\\r\\nb\"}", "the response has no valid AccessKeyId" },
		{ S3_SOURCE_CONTAINER, 200, "{\"AccessKeyId\": \"a\", \"SecretAccessKey\": 1}", "the response has no valid SecretAccessKey" },
		{ S3_SOURCE_CONTAINER, 200, "{\"AccessKeyId\": \"a\", \"SecretAccessKey\": \"b\"}", "the response has no valid session token" },
		{ S3_SOURCE_CONTAINER, 200, KEYS "}", "the response has no valid Expiration" },
		{ S3_SOURCE_CONTAINER, 200, KEYS ", \"Expiration\": \"2033-11-14T22:13:20\"}", "the response has no valid Expiration" },
		{ S3_SOURCE_CONTAINER, 200, KEYS ", \"Expiration\": \"2023-11-14T22:13:10Z\"}", "they expired 10 s ago; check the clock" },
		{ S3_SOURCE_CONTAINER, 400, "{\"code\": \"Denied\", \"message\": \"hush\"}", "HTTP 400 Denied" },
		{ S3_SOURCE_WEB_IDENTITY, 403, "<R><Error><Code>Denied</Code><Message>hush</Message></Error></R>", "HTTP 403 Denied" },
		{ S3_SOURCE_WEB_IDENTITY, 403, "<R><Code>hush.1</Code></R>", "HTTP 403" },
		{ S3_SOURCE_WEB_IDENTITY, 200, "<R>hush", "the response is not valid XML, or a value in it is too long" },
	};
	struct s3_grant grant;
	char text[S3_SOURCE_TEXT];
	(void)state;
	for (size_t i = 0; i < COUNT_OF(rows); i++) {
		assert_false(s3_grant_parse(rows[i].kind, rows[i].status, span_str(rows[i].body), NOW_S, &grant, text));
		assert_string_equal(text, rows[i].error);
		assert_string_equal(grant.keys.secret, "");
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_the_environment_selects_a_source),
		cmocka_unit_test(test_invalid_variables_are_refused),
		cmocka_unit_test(test_an_expiration_may_have_a_fraction_and_an_offset),
		cmocka_unit_test(test_a_bad_response_has_a_cause_without_secrets),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
