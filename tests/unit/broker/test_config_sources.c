/* Settings from options, variables and the file: which one applies, and what is reported (broker/daemon/args.c, broker/settings). */
#include "broker/daemon/args.h"
#include "broker/settings/config_override.h"

#include <setjmp.h>
#include <stdarg.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cmocka.h>

struct fixture {
	struct args args;
	int file;
	char path[32], text[CONFIG_TEXT];
};

static int set_up(void **state)
{
	struct fixture *f = *state = calloc(1, sizeof *f);
	assert_non_null(f);
	f->file = memfd_create("settings", 0);
	(void)snprintf(f->path, sizeof f->path, "/proc/self/fd/%d", f->file);
	config_init(&f->args.config);
	return 0;
}

static int tear_down(void **state)
{
	struct fixture *f = *state;
	args_free(&f->args);
	(void)close(f->file);
	free(f);
	return 0;
}

#define WORDS(...) ((const char *const[]){ __VA_ARGS__, NULL })
#define NONE ((const char *const[]){ NULL })

/* Reads the settings as a start or a reload does. Leaves the error, or else the warnings, in f->text. */
static enum err load(struct fixture *f, const char *content, const char *const *variables, const char *const *options)
{
	char *argv[16] = { "hillockd", "--config", f->path }, **before = environ;
	int argc = 3;
	for (; *options; options++)
		argv[argc++] = (char *)(uintptr_t)*options;
	assert_int_equal(ftruncate(f->file, 0), 0);
	assert_int_equal(pwrite(f->file, content, strlen(content), 0), strlen(content));
	args_free(&f->args);
	environ = (char **)(uintptr_t)variables;
	enum err e = args_again(&(struct args){ .argc = argc, .argv = argv }, &f->args, f->text);
	environ = before;
	const struct buf *warnings = &f->args.config.warnings;
	if (e == ERR_OK)
		(void)snprintf(f->text, sizeof f->text, "%.*s", (int)warnings->len, warnings->len ? (const char *)warnings->data : "");
	return e;
}

static void check_text(const struct fixture *f, const char *part)
{
	if (!strstr(f->text, part))
		fail_msg("'%s' is not in '%s'", part, f->text);
}

static void loads_quietly(struct fixture *f, const char *content, const char *const *variables, const char *const *options)
{
	enum err e = load(f, content, variables, options);
	assert_string_equal(f->text, "");
	assert_int_equal(e, ERR_OK);
}

static void is_refused(struct fixture *f, const char *content, const char *const *variables, const char *const *options, const char *part)
{
	assert_int_equal(load(f, content, variables, options), ERR_INVALID_INPUT);
	check_text(f, part);
}

/* ---- every setting ---- */

/* Two values that the setting accepts. */
static void sample(const struct config_key *k, bool second, char out[32])
{
	if (config_is_number(k))
		config_value_format(k->type, second ? k->max : k->min, out);
	else
		(void)snprintf(out, 32, "tcp://127.0.0.1:%d", 1 + second);
}

/* The value is checked even if it does not fit the defaults of other settings. */
static void check_value(struct fixture *f, const struct config_key *k, const char *value, const char *origin)
{
	struct config *c = &f->args.config;
	char found[CONFIG_TEXT];
	assert_true(config_origin(c, k, found));
	assert_string_equal(found, origin);
	if (config_is_number(k))
		config_value_format(k->type, *config_number(c, k), found);
	assert_string_equal(config_is_number(k) ? found : *config_string(c, k), value);
	assert_true(k->type != CONFIG_LIST || *config_count(c, k) == 1);
}

static void every_setting_is_an_option_that_overrides_a_variable_that_overrides_the_file(void **state)
{
	struct fixture *f = *state;
	for (const struct config_key *k = config_keys; k < config_keys + config_key_count; k++) {
		char one[32], two[32], option[CONFIG_NAME_BYTES], name[CONFIG_NAME_BYTES], file[200], line[64], set[200], empty[200], joined[200];
		sample(k, false, one);
		sample(k, true, two);
		config_option_name(k, option);
		config_variable_name(k, name);
		(void)snprintf(file, sizeof file, "%s = \"%s\"\n", k->name, one);
		(void)snprintf(line, sizeof line, "%s:1", f->path);
		(void)snprintf(set, sizeof set, "%s=%s", name, two);
		(void)snprintf(empty, sizeof empty, "%s=", name);
		(void)snprintf(joined, sizeof joined, "%s=%s", option, one);
		(void)load(f, file, WORDS(empty), NONE);
		check_value(f, k, one, line);
		(void)load(f, file, WORDS(set), NONE);
		check_value(f, k, two, name);
		(void)load(f, file, NONE, WORDS(option, two));
		check_value(f, k, two, option);
		(void)load(f, "", WORDS(set), WORDS(joined));
		check_value(f, k, one, option);
	}
}

static void values_are_plain_text(void **state)
{
	struct fixture *f = *state;
	loads_quietly(f, "", WORDS("HILLOCKD_DATA=/a \"b\", ${C} #d\r\n", "C=c"), WORDS("--node", "--'x' = ${C}"));
	assert_string_equal(f->args.config.data, "/a \"b\", ${C} #d");
	assert_string_equal(f->args.config.node, "--'x' = ${C}");
}

static void lists_are_split_between_urls_but_not_inside_paths(void **state)
{
	struct fixture *f = *state;
	const struct config *c = &f->args.config;
	loads_quietly(f, "", WORDS("HILLOCKD_LISTEN=tcp://[::1]:1,unix:///a,b c/s, http://h:2\ntcp://h:3,"), NONE);
	assert_int_equal(c->listen_count, 4);
	assert_string_equal(c->listen[0], "tcp://[::1]:1");
	assert_string_equal(c->listen[1], "unix:///a,b c/s");
	assert_string_equal(c->listen[3], "tcp://h:3");
	loads_quietly(f, "", NONE, WORDS("--cluster", "a=tcp://h:1,b=tcp://h:2", "--cluster=c=tcp://h:3", "--cluster-plain", "--node=a",
					 "--cluster_key=k"));
	assert_int_equal(c->cluster_count, 3);
	assert_string_equal(c->cluster[2], "c=tcp://h:3");
	loads_quietly(f, "cluster = {\"a=tcp://h:1\"}\n", NONE, WORDS("--cluster="));
	assert_int_equal(c->cluster_count, 0);
	is_refused(f, "", NONE, WORDS("--listen="), "--listen: listen: at least one value");
	assert_int_equal(load(f, "", WORDS("HILLOCKD_LISTEN=tcp://h:1"), WORDS("--listen=tcp://h:2")), ERR_OK);
	check_text(f, "HILLOCKD_LISTEN is ignored");
}

static void released_options_keep_their_abbreviations_and_order(void **state)
{
	struct fixture *f = *state;
	loads_quietly(f, "", NONE, WORDS("--da", "/a", "--open", "fsck", "--blob", "--check", "--log=warn", "--data=/b", "--", "--dir"));
	assert_true(f->args.blobs && f->args.check_config && f->args.config.open && f->args.config.log_level == 1);
	assert_string_equal(f->args.config.data, "/b");
	assert_string_equal(f->args.command, "fsck");
	assert_string_equal(f->args.dir, "--dir");
	is_refused(f, "", NONE, WORDS("--print"), "ambiguous option '--print'");
	is_refused(f, "", NONE, WORDS("--data"), "--data needs a value");
	is_refused(f, "", NONE, WORDS("--accept-loss=false"), "--accept-loss takes no value");
	is_refused(f, "", NONE, WORDS("-x"), "unknown option '-x'");
}

static void errors_name_the_source_of_a_value(void **state)
{
	struct fixture *f = *state;
	is_refused(f, "", WORDS("HILLOCKD_HEARTBEAT=10"), NONE, "HILLOCKD_HEARTBEAT: heartbeat: '10'");
	is_refused(f, "", NONE, WORDS("--sandbox", "flase"), "--sandbox: sandbox: 'flase'");
	is_refused(f, "", WORDS("HILLOCKD_CONNS_MAX=9"), WORDS("--sessions-max=8"),
		   "--sessions-max: sessions_max: 8 must be at least conns_max = 9 (HILLOCKD_CONNS_MAX)");
	is_refused(f, "", WORDS("HILLOCKD_DATA="), NONE, "HILLOCKD_DATA is empty");
}

static void an_offline_command_runs_with_the_variables_of_a_node_but_without_its_options(void **state)
{
	struct fixture *f = *state;
	is_refused(f, "", WORDS("HILLOCKD_CLUSTER=a=tcp://127.0.0.1:1"), NONE, "is not in the list");
	assert_int_equal(load(f, "", WORDS("HILLOCKD_CLUSTER=a=tcp://127.0.0.1:1"), WORDS("fsck", "dir")), ERR_OK);
	check_text(f, "(fsck continues)");
}

static void unknown_names_get_a_hint_and_their_values_are_not_shown(void **state)
{
	struct fixture *f = *state;
	assert_int_equal(load(f, "", WORDS("HILLOCKD_HARTBEAT=secret", "HILLOCKD_PORT=secret"), NONE), ERR_OK);
	assert_string_equal(f->text, "HILLOCKD_HARTBEAT is not a setting and is ignored; did you mean HILLOCKD_HEARTBEAT?\n"
				     "HILLOCKD_PORT is not a setting and is ignored; see hillockd --help\n");
	assert_int_equal(load(f, "", NONE, WORDS("--hartbeat=secret")), ERR_INVALID_INPUT);
	assert_string_equal(f->text, "unknown option '--hartbeat'; did you mean --heartbeat?");
}

static void variables_of_kubernetes_and_systemd_are_ignored(void **state)
{
	loads_quietly(*state, "", WORDS("HILLOCKD_PORT=tcp://10.0.0.1:4333", "HILLOCKD_SERVICE_HOST=10.0.0.1", "HILLOCKD_SERVICE_PORT=4333",
					"HILLOCKD_SERVICE_PORT_TLS=4334", "HILLOCKD_PORT_4333_TCP=tcp://10.0.0.1:4333",
					"HILLOCKD_PORT_4333_TCP_PORT=4333", "HILLOCKD_CLUSTER_PORT=tcp://10.0.0.2:4335",
					"HILLOCKD_CLUSTER_PORT_4335_TCP_PROTO=tcp", "HILLOCKD_OPTIONS=--node a"), NONE);
}

/* ---- ${VAR} in the file ---- */

static void a_variable_that_the_file_uses_is_not_a_setting(void **state)
{
	struct fixture *f = *state;
	loads_quietly(f, "data = ${HILLOCKD_DATA}/store\nheartbeat = \"${HILLOCKD_HEARTBEAT:-1}s\"\nnode = ${HILLOCKD_SITE}\n",
		      WORDS("HILLOCKD_DATA=/srv", "HILLOCKD_HEARTBEAT=7", "HILLOCKD_SITE=lab"), NONE);
	assert_string_equal(f->args.config.data, "/srv/store");
	assert_int_equal(f->args.config.heartbeat_ms, 7000);
	assert_int_equal(load(f, "data = /srv/${HILLOCKD_NODE}\n", WORDS("HILLOCKD_NODE=a"), NONE), ERR_OK);
	check_text(f, "HILLOCKD_NODE does not set node");
}

static void a_missing_variable_is_an_error_in_the_location_of_the_store(void **state)
{
	struct fixture *f = *state;
	static const char *const spellings[] = { "data = \"/a/${SITE}\"", "DATA: /a/${SITE}/b c", "node = \"a\" data = \"${SITE}/a\"",
						 "\"data\" = \"/a/${SITE}\"", "data = \"/\\\"/${A}/${SITE}\"" };
	for (size_t i = 0; i < COUNT_OF(spellings); i++) {
		char file[100];
		(void)snprintf(file, sizeof file, "# ${OTHER}\r\n%s\r\n", spellings[i]);
		is_refused(f, file, WORDS("A=a"), NONE, ":2: data: the variable SITE is not set");
		is_refused(f, file, WORDS("A=a", "SITE="), WORDS("fsck", "dir"), ":2: data: the variable SITE is empty");
		loads_quietly(f, file, WORDS("A=a", "SITE=lab"), NONE);
		assert_int_equal(load(f, file, NONE, WORDS("--data", "/b")), ERR_OK);
	}
	is_refused(f, "data = ${SITE}\n", NONE, NONE, "the variable SITE is not set");
	is_refused(f, "data = /a/${SITE:-lab}\n", WORDS("SITE="), NONE, "its default applies only if it is not set");
	is_refused(f, "blob_s3_bucket = b${X}\n", NONE, WORDS("--blob-backend=s3"), ":1: blob_s3_bucket: the variable X");
	is_refused(f, "blob_s3_bucket = b\nblob_s3_prefix = ${X}\n", NONE, WORDS("--blob-backend=s3"), ":2: blob_s3_prefix: the variable X");
	is_refused(f, "blob_s3_bucket = b\nblob_s3_endpoint = ${X}\n", NONE, WORDS("--blob-backend=s3"), ":2: blob_s3_endpoint: the variable X");
}

static void a_missing_variable_is_a_warning_elsewhere(void **state)
{
	struct fixture *f = *state;
	assert_int_equal(load(f, "node = a${X}\nlisten = {\n\"tcp://h:1\",\n\"tcp://h:2${Y}\" }\nblob_s3_prefix = ${Z}\n", NONE, NONE), ERR_OK);
	check_text(f, ":1: node: the variable X is not set");
	check_text(f, ":4: listen: the variable Y is not set");
	check_text(f, ":5: blob_s3_prefix: the variable Z is not set");
}

static void defaults_and_escaped_variables_are_not_reported(void **state)
{
	struct fixture *f = *state;
	loads_quietly(f, "data = \"/${A:-a}/${B:-}/\\${C}\"\nnode = '${D}'\n", WORDS("B="), NONE);
	assert_string_equal(f->args.config.data, "/a//${C}");
	assert_string_equal(f->args.config.node, "${D}");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(every_setting_is_an_option_that_overrides_a_variable_that_overrides_the_file),
		TEST(values_are_plain_text),
		TEST(lists_are_split_between_urls_but_not_inside_paths),
		TEST(released_options_keep_their_abbreviations_and_order),
		TEST(errors_name_the_source_of_a_value),
		TEST(an_offline_command_runs_with_the_variables_of_a_node_but_without_its_options),
		TEST(unknown_names_get_a_hint_and_their_values_are_not_shown),
		TEST(variables_of_kubernetes_and_systemd_are_ignored),
		TEST(a_variable_that_the_file_uses_is_not_a_setting),
		TEST(a_missing_variable_is_an_error_in_the_location_of_the_store),
		TEST(a_missing_variable_is_a_warning_elsewhere),
		TEST(defaults_and_escaped_variables_are_not_reported),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
