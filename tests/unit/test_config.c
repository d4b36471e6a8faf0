/* broker/settings/config.c and config_value.c: what a config file may say, and what is refused with which words. */
#include "broker/settings/config.h"
#include "broker/settings/config_value.h"
#include "storage/blob/blob_s3_built.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

struct fixture {
	struct config config;
	char text[CONFIG_TEXT];
};

static int set_up(void **state)
{
	struct fixture *f = calloc(1, sizeof *f);
	assert_non_null(f);
	config_init(&f->config);
	*state = f;
	return 0;
}

static int tear_down(void **state)
{
	struct fixture *f = *state;
	config_free(&f->config);
	free(f);
	return 0;
}

static enum err read_text(struct fixture *f, const char *content)
{
	enum err e = config_read(&f->config, "h.conf", span_str(content), f->text);
	return e == ERR_OK ? config_check(&f->config, f->text) : e;
}

/* The text must begin with the file's name and end as told. */
static void assert_refused(struct fixture *f, const char *content, const char *where_and_why)
{
	config_free(&f->config);
	config_init(&f->config);
	assert_int_equal(read_text(f, content), ERR_INVALID_INPUT);
	assert_memory_equal(f->text, "h.conf", 6);
	assert_string_equal(f->text + 6, where_and_why);
}

static void defaults_are_valid_and_listen_on_loopback(void **state)
{
	struct fixture *f = *state;
	assert_int_equal(config_check(&f->config, f->text), ERR_OK);
	assert_int_equal(f->config.listen_count, 1);
	assert_string_equal(f->config.listen[0], "tcp://127.0.0.1:4333");
}

static void values_with_units_are_taken(void **state)
{
	struct fixture *f = *state;
	assert_int_equal(read_text(f, "# a comment\nheartbeat = 2s\nsegment_size=128MiB\nspin = 2ms\n"
				      "auto_create = false\nnode = \"lab 1\"\nqueue_expires = 7d\nlog_level = debug\n"),
			 ERR_OK);
	assert_int_equal(f->config.heartbeat_ms, 2000);
	assert_int_equal(f->config.segment_bytes, 128 << 20);
	assert_int_equal(f->config.spin_us, 2000);
	assert_int_equal(f->config.auto_create, 0);
	assert_string_equal(f->config.node, "lab 1");
	assert_int_equal(f->config.queue_expires_ms, 7ull * 86400000);
	assert_int_equal(f->config.log_level, 3);
}

static void numbers_are_written_as_everywhere(void **state)
{
	struct fixture *f = *state;
	assert_int_equal(read_text(f, "heartbeat = 5 min # often\nsession_grace = 1h 30min\ncache_size=64 MB\nconns_max = 2k\n"
				      "segment_size = 134217728\nkey_window = \"1.5 h\"\nnode = \"1 lab\""), ERR_OK);
	assert_int_equal(f->config.heartbeat_ms, 300000);
	assert_int_equal(f->config.session_grace_ms, 5400000);
	assert_int_equal(f->config.cache_bytes, 64 << 20);
	assert_int_equal(f->config.conns_max, 2000);
	assert_int_equal(f->config.segment_bytes, 128 << 20);
	assert_int_equal(f->config.key_window_ms, 5400000);
	assert_string_equal(f->config.node, "1 lab");
	assert_refused(f, "conns_max = 1  000 \n", ":1: conns_max: '1  000': expected a number such as 100, 20k or 1M");
	assert_refused(f, "\nheartbeat = 5 lightyears", ":2: heartbeat: '5 lightyears': expected a duration such as 250ms, 5s, 10m, 2h or 1d");
	assert_int_equal(read_text(f, "conns_max = 5 sessions_max = 6"), ERR_OK);
}

static void words_are_taken_in_any_case_and_truth_in_any_of_its_usual_forms(void **state)
{
	struct fixture *f = *state;
	assert_int_equal(read_text(f, "auto_create = No\nsandbox = off\nopen = yes\ncore_dumps = 1\nlog_level = DEBUG"), ERR_OK);
	assert_int_equal(f->config.auto_create, 0);
	assert_int_equal(f->config.sandbox, 0);
	assert_int_equal(f->config.open, 1);
	assert_int_equal(f->config.core_dumps, 1);
	assert_int_equal(f->config.log_level, 3);
}

static void listen_takes_one_address_or_a_list_and_replaces_the_default(void **state)
{
	struct fixture *f = *state;
	assert_int_equal(read_text(f, "listen = {\"tcp://[::1]:9\", \"unix:///tmp/x\"}\n"), ERR_OK);
	assert_int_equal(f->config.listen_count, 2);
	assert_string_equal(f->config.listen[1], "unix:///tmp/x");
	assert_int_equal(read_text(f, "listen = \"tcp://127.0.0.1:0\"\n"), ERR_OK);
	assert_int_equal(f->config.listen_count, 1);
}

static void a_mistake_names_file_line_and_what_would_be_right(void **state)
{
	struct fixture *f = *state;
	assert_refused(f, "heartbeat = 1s\nbeat = 3\n", ":2: no such option 'beat'; hillockd --print-config lists all settings");
	assert_refused(f, "heartbeat = 1s\n\n\nqueue_leese = 3\n", ":4: no such option 'queue_leese'; did you mean queue_lease?");
	assert_refused(f, "[hillockd]\nnode = a\n", ":1: no such option '[hillockd]': this file has no sections; remove the line");
	assert_refused(f, "heartbeat =\nnode = a\n", ":1: heartbeat: '': expected a duration such as 250ms, 5s, 10m, 2h or 1d");
	assert_refused(f, "heartbeat = 1s\n\nheartbeat = 2s\n", ":3: heartbeat is set twice, first in line 1");
	assert_refused(f, "\nheartbeat = 1\n",
		       ":2: heartbeat: '1': expected a unit, too: ms, s, m, h or d");
	assert_refused(f, "cache_size = 64MX\n", ":1: cache_size: '64MX': expected a size such as 512, 20k or 64MiB");
	assert_refused(f, "auto_create = maybe\n", ":1: auto_create: 'maybe' is not false or true");
	assert_refused(f, "conns_max = 0\n", ":1: conns_max: '0' is out of range: 1 to 1000000");
	assert_refused(f, "conns_max = -1\n", ":1: conns_max: '-1': expected no sign, only a number such as 100, 20k or 1M");
	assert_refused(f, "conns_max = 99999999999999999999999\n",
		       ":1: conns_max: '99999999999999999999999': expected a smaller value, or fewer digits");
	assert_refused(f, "listen = \"http://x\"\n",
		       ":1: listen: 'http://x' is not tcp://HOST:PORT, tls://HOST:PORT or unix://PATH");
	assert_refused(f, "listen = {}\n", ": listen: at least one value is needed");
	assert_refused(f, "node = \"\"\n", ":1: node: must be 1 to 4096 bytes long");
	assert_refused(f, "node = \"never closed\n", ":2: premature end of file");
}

static void values_that_contradict_each_other_are_refused(void **state)
{
	struct fixture *f = *state;
	assert_refused(f, "batch_size = 8MiB\nsegment_size = 10MiB\n",
		       ":2: segment_size: 10MiB must be at least twice batch_size = 8MiB (h.conf:1)");
	assert_refused(f, "listen = {\"tcp://*:9\", \"tcp://127.0.0.1:9\"}\n",
		       ":1: listen: tcp://*:9 and tcp://127.0.0.1:9 are the same address; remove one");
	assert_refused(f, "recv_buffers = 1000\n", ":1: recv_buffers: must be a power of two");
	assert_refused(f, "segment_size = 67108865B\n", ":1: segment_size: must be a multiple of 4KiB");
	assert_refused(f, "queue_backoff_max = 10ms\nqueue_backoff_min = 11ms\n",
		       ":1: queue_backoff_max: 10ms must be at least queue_backoff_min = 11ms "
		       "(h.conf:2)");
}

static void a_default_gives_way_to_what_was_set(void **state)
{
	struct fixture *f = *state;
	struct config *c = &f->config;
	assert_int_equal(read_text(f, "segment_size = 10MiB\nconns_max = 40000\nqueue_backoff_min = 1h\nconn_out_soft = 128MiB\n"), ERR_OK);
	assert_int_equal(c->batch_bytes, 5 << 20);
	assert_true(c->sessions_max >= 40000);
	assert_int_equal(c->queue_backoff_max_ms, 3600 * 1000);
	assert_int_equal(c->conn_out_max_bytes, 128 << 20);
}

/* What config_settle has to say about this file, without which it would have no effect or none for ever. */
static const char *settled(struct fixture *f, const char *content)
{
	config_free(&f->config);
	config_init(&f->config);
	assert_int_equal(read_text(f, content), ERR_OK);
	config_settle(&f->config);
	buf_append(&f->config.warnings, "", 1);
	return (const char *)f->config.warnings.data;
}

static void the_thresholds_for_blobs_follow_what_was_set(void **state)
{
	static const struct { const char *file; uint32_t task_kib, message_kib; bool warns; } cases[] = {
		{ "", 1024, 256, false },
		{ "blob_threshold = 16KiB\n", 16, 16, false },
		{ "blob_threshold = 1MiB\n", 1024, 1024, true },
		{ "blob_threshold = 512KiB\n", 512, 512, false },
		{ "blob_message_threshold = 600KiB\n", 1024, 600, true },
		{ "blob_threshold = 1MiB\nblob_message_threshold = 256KiB\n", 1024, 256, false },
		{ "blob_message_threshold = 4KiB\n", 1024, 4, false },
		{ "payload_max = 500KiB\n", 500, 256, false },
		{ "payload_max = 100KiB\nblob_threshold = 256KiB\n", 100, 100, false },
		{ "blob_max = 8KiB\n", 1024, 1024, false },
		{ "memory_cap = 256MiB\n", 256, 256, false },
		{ "memory_cap = 256MiB\npayload_max = 100KiB\n", 100, 100, false },
		{ "memory_cap = 512MiB\n", 1024, 256, false },
		{ "blob_backend = s3\nblob_s3_bucket = b\n", 256, 256, false },
	};
	struct fixture *f = *state;

	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		if (strstr(cases[i].file, "s3") && !blob_s3_built())
			continue;
		const char *warnings = settled(f, cases[i].file);
		if (cases[i].warns)
			assert_non_null(strstr(warnings, "set blob_message_threshold to 512KiB or less"));
		else
			assert_string_equal(warnings, "");
		assert_int_equal(f->config.blob_threshold_bytes, cases[i].task_kib << 10);
		assert_int_equal(f->config.blob_message_threshold_bytes, cases[i].message_kib << 10);
	}
}

static void what_would_leave_something_without_effect_is_changed_and_said(void **state)
{
	struct fixture *f = *state;
	struct config *c = &f->config;
	assert_string_equal(settled(f, ""), "");
	assert_int_equal(c->frame_payload_max_bytes, LIMIT_FRAME_PAYLOAD);
	assert_int_equal(c->batch_bytes, LIMIT_BATCH_BYTES);

	assert_string_equal(settled(f, "batch_size = 64KiB\n"),
			    "batch_size = 64KiB (h.conf:1) is too small for payload_max = 1MiB (default), so the broker uses 2MiB; set "
			    "that value, or lower the payload limit\n");
	assert_non_null(strstr(settled(f, "batch_size = 64KiB\n\nsegment_size = 1MiB\n"),
			       "segment_size = 1MiB (h.conf:3) is too small for payload_max = 1MiB (default), so payloads above 416KiB "));
	assert_int_equal(c->payload_max_bytes, 416 << 10);
	assert_true(c->frame_payload_max_bytes + (64 << 10) < c->batch_bytes);

	assert_string_equal(settled(f, "payload_max = 100KiB\n"), ""); /* nobody has said where blobs begin */
	assert_int_equal(c->blob_threshold_bytes, 100 << 10);
	assert_non_null(strstr(settled(f, "blob_max = 1MiB\nblob_store_max = 8KiB\n"),
			       "blob_max = 1MiB (h.conf:1) is above blob_store_max = 8KiB"));
	assert_int_equal(c->blob_threshold_bytes, c->payload_max_bytes); /* what is no blob goes inline */

	assert_non_null(strstr(settled(f, "conn_out_max = 64KiB\n"), "conn_out_max = 64KiB (h.conf:1) is too small to deliver payload_max"));
	assert_true(c->conn_out_max_bytes > 2 * c->payload_max_bytes);
	assert_non_null(strstr(settled(f, "memory_cap = 256MiB\ncache_size = 8GiB\n"), "does not fit into memory_cap = 256MiB (h.conf:1)"));
	assert_true(config_memory_base(c) + c->cache_bytes / 8 < 192 << 20);
	assert_string_equal(settled(f, "\nblob_s3_bucket = b\n"), "h.conf:2: blob_s3_bucket: has no effect: blob_backend is not s3\n");
}

static void a_file_is_read_as_people_write_it(void **state)
{
	struct fixture *f = *state;
	struct config *c = &f->config;
	static const char *const forms[] = {
		"node = \"lab 1\"\nheartbeat = 2s\nlisten = {\"tcp://[::1]:9\", \"unix:///tmp/x\"}\n",
		"node = lab 1\nheartbeat=2s\nlisten = tcp://[::1]:9, unix:///tmp/x\n",
		"\xef\xbb\xbfnode: lab 1\r\nheartbeat:\t2s\t\r\nlisten: [tcp://[::1]:9, unix:///tmp/x]\r\n",
		("Node = \xe2\x80\x9clab 1\xe2\x80\x9d\n; a comment\nheartbeat\xc2\xa0= 2s // patient\n"
		 "listen = [\n  \"tcp://[::1]:9\", # one\n  \"unix:///tmp/x\",\n]\n"),
		"listen:\n  - tcp://[::1]:9\n\n  - unix:///tmp/x\nnode: lab 1\nheartbeat: 2s",
		"heartbeat = 2s node = \"lab 1\" listen = {tcp://[::1]:9}\nlisten += \"unix:///tmp/x\"",
	};
	for (size_t i = 0; i < COUNT_OF(forms); i++) {
		config_free(c);
		config_init(c);
		assert_int_equal(read_text(f, forms[i]), ERR_OK);
		assert_string_equal(c->node, "lab 1");
		assert_int_equal(c->heartbeat_ms, 2000);
		assert_int_equal(c->listen_count, 2);
		assert_string_equal(c->listen[0], "tcp://[::1]:9");
		assert_string_equal(c->listen[1], "unix:///tmp/x");
	}
	assert_int_equal(config_read(c, "h.conf", span_of("\xff\xfen\0o\0d\0e\0=\0\xe4\0b\0\r\0\n\0", 20), f->text), ERR_OK);
	assert_string_equal(c->node, "\xc3\xa4""b");
	assert_int_equal(read_text(f, "log-level = warn\ndata = /srv//a b\ntls_ca =\n"), ERR_OK);
	assert_string_equal(c->data, "/srv//a b");
	assert_int_equal(c->log_level, 1);
	assert_int_equal(read_text(f, "node = it's a+b (c) = {d}, \\e # 'f\nuser = 5\" x\ndata = ${HOME}\n"), ERR_OK);
	assert_string_equal(c->node, "it's a+b (c) = {d}, \\e");
	assert_string_equal(c->user, "5\" x");
}

static void a_list_that_is_set_twice_is_told(void **state)
{
	struct fixture *f = *state;
	assert_int_equal(read_text(f, "listen = tcp://127.0.0.1:1\n\nlisten = tcp://127.0.0.1:2\n"), ERR_OK);
	assert_int_equal(f->config.listen_count, 1);
	buf_append(&f->config.warnings, "", 1);
	assert_string_equal((const char *)f->config.warnings.data,
			    "h.conf:3: listen is set again, so line 1 is ignored; to use both values, write "
			    "{\"FIRST\", \"SECOND\"}\n");
}

static void home_is_where_a_shell_would_find_it(void **state)
{
	struct fixture *f = *state;
	struct config *c = &f->config;
	c->home = "/home/ann";
	assert_int_equal(read_text(f, "data = ~/hillock\nlisten = unix://~/socket\nnode = ~/a\ntls_ca = /x/~/y\n"), ERR_OK);
	assert_string_equal(c->data, "/home/ann/hillock");
	assert_string_equal(c->listen[0], "unix:///home/ann/socket");
	assert_string_equal(c->node, "~/a");
	assert_string_equal(c->tls_ca, "/x/~/y");
}

static void comments_do_not_shift_the_line_numbers(void **state)
{
	struct fixture *f = *state;
	assert_refused(f, "# one\n// two\nx = 1\n", ":3: no such option 'x'; hillockd --print-config lists all settings");
	assert_refused(f, "/* a\n # b */ node = a # c \"\n/**/x = 1\n", ":3: no such option 'x'; hillockd --print-config lists all settings");
	assert_refused(f, "/*/ still a comment\n*/x = 1\n", ":2: no such option 'x'; hillockd --print-config lists all settings");
	assert_refused(f, "node = \"a # b\\\" /* \"\nx = 1\n", ":2: no such option 'x'; hillockd --print-config lists all settings");
	assert_refused(f, "node = \"a\\\nb\"\n/* c\n", ":3: the comment that starts here is not closed");
	assert_int_equal(read_text(f, "# only\nnode = \"a # b\" // c"), ERR_OK);
	assert_string_equal(f->config.node, "a # b");
}

static void what_is_not_a_text_file_is_refused(void **state)
{
	struct fixture *f = *state;
	char *big = calloc(1, CONFIG_FILE_BYTES_MAX + 1);
	assert_non_null(big);
	const char *text = "h.conf: not a text file of at most 1MiB";
	assert_int_equal(config_read(&f->config, "h.conf", span_of("a\0b", 3), f->text), ERR_INVALID_INPUT);
	assert_string_equal(f->text, text);
	memset(big, ' ', CONFIG_FILE_BYTES_MAX + 1);
	assert_int_equal(config_read(&f->config, "h.conf", span_of(big, CONFIG_FILE_BYTES_MAX + 1), f->text),
			 ERR_INVALID_INPUT);
	assert_string_equal(f->text, text);
	free(big);
}

static void the_command_line_wins_and_its_first_listen_replaces(void **state)
{
	struct fixture *f = *state;
	struct config *c = &f->config;
	assert_int_equal(config_set(c, "listen", "tcp://127.0.0.1:1", true, f->text), ERR_OK);
	assert_int_equal(config_set(c, "listen", "tcp://127.0.0.1:2", false, f->text), ERR_OK);
	assert_int_equal(c->listen_count, 2);
	assert_int_equal(config_set(c, "data", "/d", false, f->text), ERR_OK);
	assert_string_equal(c->data, "/d");
	assert_int_equal(config_set(c, "log_level", "loud", false, f->text), ERR_INVALID_INPUT);
	assert_string_equal(f->text, "--log-level: log_level: 'loud' is not error, warn, info or debug");
}

static void the_printed_manual_reads_back_to_the_same_settings(void **state)
{
	struct fixture *f = *state;
	struct config *c = &f->config;
	assert_int_equal(config_set(c, "node", "a \"b\" \\ $x", false, f->text), ERR_OK);
	assert_int_equal(config_set(c, "heartbeat", "1500ms", false, f->text), ERR_OK);
	memset(c->lines, 0, sizeof c->lines); /* only the comments on where a value was set may differ */
	char *first = NULL, *second = NULL;
	size_t first_len, second_len;
	FILE *out = open_memstream(&first, &first_len);
	assert_non_null(out);
	config_print(c, out);
	assert_int_equal(fclose(out), 0);
	config_free(c);
	config_init(c);
	assert_int_equal(read_text(f, first), ERR_OK);
	memset(c->lines, 0, sizeof c->lines);
	out = open_memstream(&second, &second_len);
	assert_non_null(out);
	config_print(c, out);
	assert_int_equal(fclose(out), 0);
	assert_string_equal(first, second);
	assert_string_equal(c->node, "a \"b\" \\ $x");
	free(first);
	free(second);
}

static void every_number_is_formatted_so_that_it_parses_back(void **state)
{
	(void)state;
	static const enum config_type types[] = { CONFIG_INT, CONFIG_SIZE, CONFIG_MS, CONFIG_US };
	uint64_t value = 1;
	for (size_t step = 0; step < 2000; step++) {
		for (size_t i = 0; i < COUNT_OF(types); i++) {
			char form[32], text[256];
			uint64_t back = 0;
			uint64_t try = step % 2 ? value : value >> 20 << 20;
			config_value_format(types[i], try, form);
			assert_int_equal(config_value_parse(types[i], form, &back, text), ERR_OK);
			assert_true(back == try);
		}
		value = value * 6364136223846793005ull + 1442695040888963407ull;
	}
}

static void a_key_of_an_earlier_version_is_a_warning(void **state)
{
	struct fixture *f = *state;
	static const struct config_retired retired[] = { { "old_size", "the size follows from cache_size" }, { NULL, NULL } };
	f->config.retired = retired;
	assert_int_equal(read_text(f, "heartbeat = 2s\nold_size = 5 MB\nconns_max = 7\n"), ERR_OK);
	assert_int_equal(f->config.conns_max, 7);
	buf_append(&f->config.warnings, "", 1);
	assert_string_equal((const char *)f->config.warnings.data,
			    "h.conf:2: old_size has no effect any more: the size follows from cache_size\n");
	assert_refused(f, "old_size = 5 MB", ":1: no such option 'old_size'; hillockd --print-config lists all settings");
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		T(defaults_are_valid_and_listen_on_loopback),
		T(values_with_units_are_taken),
		T(numbers_are_written_as_everywhere),
		T(words_are_taken_in_any_case_and_truth_in_any_of_its_usual_forms),
		T(listen_takes_one_address_or_a_list_and_replaces_the_default),
		T(a_mistake_names_file_line_and_what_would_be_right),
		T(a_key_of_an_earlier_version_is_a_warning),
		T(values_that_contradict_each_other_are_refused),
		T(a_default_gives_way_to_what_was_set),
		T(the_thresholds_for_blobs_follow_what_was_set),
		T(what_would_leave_something_without_effect_is_changed_and_said),
		T(a_file_is_read_as_people_write_it),
		T(a_list_that_is_set_twice_is_told),
		T(home_is_where_a_shell_would_find_it),
		T(comments_do_not_shift_the_line_numbers),
		T(what_is_not_a_text_file_is_refused),
		T(the_command_line_wins_and_its_first_listen_replaces),
		T(the_printed_manual_reads_back_to_the_same_settings),
		T(every_number_is_formatted_so_that_it_parses_back),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
