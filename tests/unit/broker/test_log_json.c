/* The JSON log (wire/base/log_json.c, broker/daemon/log_lines.c): jansson must read every line, and find the text that went in. */
#include "broker/daemon/early_log.h"
#include "broker/session/sysevent.h"
#include "wire/base/log_json.h"

#include <jansson.h>
#include <setjmp.h>
#include <stdarg.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>
#include <cmocka.h>

struct world { struct note note; uint64_t now_ms; json_t *last; };

static uint64_t world_now(void *ctx) { return ((struct world *)ctx)->now_ms; }

static void world_write(void *ctx, const char *line, size_t len)
{
	struct world *w = ctx;
	assert_true(len <= LOG_JSON_BYTES && line[len - 1] == '\n');
	for (size_t i = 0; i + 1 < len; i++)
		assert_in_range((uint8_t)line[i], 0x20, 0x7e);
	json_decref(w->last);
	w->last = json_loadb(line, len, JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL, NULL);
	assert_non_null(w->last);
}

static int set_up(void **state)
{
	struct world *w = calloc(1, sizeof *w);
	assert_non_null(w);
	w->now_ms = 1795243200123;
	note_init(&w->note, &(struct note_config){ .level = NOTE_INFO, .json = true, .ctx = w, .wall_ms = world_now, .write = world_write });
	*state = w;
	return 0;
}

static int tear_down(void **state)
{
	json_decref(((struct world *)*state)->last);
	free(*state);
	return 0;
}

static const char *member(const struct world *w, const char *key) { return json_string_value(json_object_get(w->last, key)); }

static void expect(const struct world *w, const char *message, const char *fields)
{
	char *got = json_dumps(json_object_get(w->last, "fields"), JSON_COMPACT);
	assert_string_equal(member(w, "message"), message);
	assert_string_equal(got, fields);
	free(got);
}

static void a_line_has_time_level_message_and_fields(void **state)
{
	struct world *w = *state;
	NOTE(&w->note, NOTE_WARN, "session", "opened", NOTE_STR("peer", "127.0.0.1:4711"), NOTE_U64("conns", 3));
	assert_string_equal(member(w, "time"), "2026-11-21T06:40:00.123Z");
	assert_string_equal(member(w, "level"), "warn");
	assert_string_equal(member(w, "module"), "session");
	assert_string_equal(member(w, "event"), "opened");
	expect(w, "session opened", "{\"peer\":\"127.0.0.1:4711\",\"conns\":3}");
	NOTE(&w->note, NOTE_INFO, "m", "e", NOTE_STR("level", "high"), NOTE_STR("text", "a sentence"));
	expect(w, "a sentence", "{\"level\":\"high\"}");
}

static void formatted_lines_become_fields_and_free_text_adds_none(void **state)
{
	struct world *w = *state;
	note_line(&w->note, NOTE_INFO, "m", "e", "client=007 leases=007 why=x code=OK\"}\n");
	expect(w, "m e", "{\"client\":\"007\",\"leases\":7,\"why\":\"x code=OK\\\"}\\n\"}");
	note_line(&w->note, NOTE_INFO, "m", "e", "peer=a text=b peer=c");
	expect(w, "b peer=c", "{\"peer\":\"a\"}");
	note_line(&w->note, NOTE_INFO, "m", "e", "client=a leases=1 leases=2");
	expect(w, "client=a leases=1 leases=2", "{}");
	note_line(&w->note, NOTE_INFO, "m", "e", "a=b is a sentence");
	expect(w, "a=b is a sentence", "{}");
}

static void lines_that_were_held_back_are_counted(void **state)
{
	struct world *w = *state;
	for (int i = 0; i < NOTE_BURST + 4; i++) {
		w->now_ms += i == NOTE_BURST + 3 ? NOTE_INTERVAL_MS : 0;
		note_line(&w->note, NOTE_INFO, "m", "e", "again");
	}
	expect(w, "again", "{\"held_back\":3}");
}

static void valid_text_survives_and_invalid_bytes_are_replaced(void **state)
{
	static const char valid[] = "\"\\\n\x1b\x7f \xc3\xa4 \xe2\x80\xa8 \xf0\x9f\x98\x80";
	static const char *const invalid[] = { "\xff", "\x80", "\xc3", "\xc0\xaf", "\xed\xa0\x80", "\xf4\x90\x80\x80", "\xe2\x80" };
	struct world *w = *state;
	note_line(&w->note, NOTE_INFO, "m", "e", valid);
	expect(w, valid, "{}");
	for (size_t i = 0; i < COUNT_OF(invalid); i++) {
		note_line(&w->note, NOTE_INFO, "m", "e", invalid[i]);
		assert_int_equal(strlen(member(w, "message")), 3 * strlen(invalid[i]));
		assert_memory_equal(member(w, "message"), "\xef\xbf\xbd", 3);
	}
}

static void any_bytes_of_any_length_give_valid_json_also_in_the_audit_log(void **state)
{
	struct world *w = *state;
	uint8_t bytes[3000];
	uint32_t x = 1;
	for (size_t len = 0; len < sizeof bytes; len += 7) {
		for (size_t i = 0; i < len; i++) {
			x = x * 1664525 + 1013904223;
			bytes[i] = len % 2 ? (uint8_t)(x >> 24) : (uint8_t)"\xf0\x9f\x98\x80"[i % 4];
		}
		struct span s = span_of(bytes, len);
		w->now_ms += NOTE_INTERVAL_MS;
		NOTE(&w->note, NOTE_INFO, "m", "e", NOTE_SPAN("text", s), NOTE_SPAN("a", s), NOTE_SPAN("b", s), NOTE_U64("c", INT64_MAX),
		     NOTE_SPAN("d", s), NOTE_U64("e", INT64_MAX), NOTE_SPAN("f", s));
		struct sys_text quoted;
		char audit[sizeof quoted.at + 8];
		(void)snprintf(audit, sizeof audit, "[\"%s\"]", sys_quote(&quoted, s));
		json_t *read = json_loads(audit, JSON_ALLOW_NUL, NULL);
		assert_non_null(read);
		json_decref(read);
	}
}

static void a_failed_invariant_is_a_line_of_json(void **state)
{
	struct world *w = *state;
	char line[LOG_JSON_BYTES];
	int ends[2], status;
	assert_int_equal(pipe(ends), 0);
	pid_t child = fork();
	if (child == 0) {
		early_log_set_format(true);
		if (setrlimit(RLIMIT_CORE, &(struct rlimit){ 0, 0 }) == 0 && dup2(ends[1], STDERR_FILENO) >= 0)
			ENSURE(strlen("\"") == 0);
		_exit(0);
	}
	assert_true(close(ends[1]) == 0 && waitpid(child, &status, 0) == child && WIFSIGNALED(status));
	FILE *said = fdopen(ends[0], "r");
	assert_true(said && fgets(line, sizeof line, said) && fclose(said) == 0);
	world_write(w, line, strlen(line));
	assert_string_equal(member(w, "level"), "error");
	assert_non_null(strstr(member(w, "message"), "invariant broken: strlen("));
}

static void dates_are_those_of_the_c_library(void **state)
{
	(void)state;
	for (time_t seconds = 0; seconds < 4300000000; seconds += 86400 * 11 + 3671) {
		char want[LOG_TIME_BYTES], got[LOG_TIME_BYTES];
		struct tm tm;
		assert_true(strftime(want, sizeof want, "%Y-%m-%dT%H:%M:%S.042Z", gmtime_r(&seconds, &tm)) > 0);
		log_time((uint64_t)seconds * 1000 + 42, got);
		assert_string_equal(got, want);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(a_line_has_time_level_message_and_fields, set_up, tear_down),
		cmocka_unit_test_setup_teardown(formatted_lines_become_fields_and_free_text_adds_none, set_up, tear_down),
		cmocka_unit_test_setup_teardown(lines_that_were_held_back_are_counted, set_up, tear_down),
		cmocka_unit_test_setup_teardown(valid_text_survives_and_invalid_bytes_are_replaced, set_up, tear_down),
		cmocka_unit_test_setup_teardown(any_bytes_of_any_length_give_valid_json_also_in_the_audit_log, set_up, tear_down),
		cmocka_unit_test_setup_teardown(a_failed_invariant_is_a_line_of_json, set_up, tear_down),
		cmocka_unit_test(dates_are_those_of_the_c_library),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
